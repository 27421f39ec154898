//! Tells the user of a deletion whether it can be taken back, and how.

use client::{ApiResponse, BlockingClient};
use cmdline::escape::quoted;
use cmdline::{Failure, input, out};
use serde::Deserialize;

use super::Overview;

const NO_UNDO: &str = "There is no undo for this, because the servers have no room for it.";

/// What a command is about to delete.
#[derive(Clone, Copy)]
pub(crate) enum Deletion<'a> {
    /// The keys with this prefix, in the namespace of the client.
    Keys(&'a str),
    Namespace(&'a str),
}

/// What the leader has said before a deletion.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct UndoRoom {
    lacks_room: bool,
}

impl UndoRoom {
    /// Asks the leader for room. If there is none, a terminal must confirm, unless `is_forced`.
    pub(crate) fn confirm(
        agent: &BlockingClient,
        deletion: Deletion<'_>,
        is_forced: bool,
    ) -> Result<Self, Failure> {
        let query = match deletion {
            Deletion::Keys(prefix) => ("prefix", prefix),
            Deletion::Namespace(name) => ("ns", name),
        };
        // The deletion reports a missing permission better, and does not depend on this answer.
        let room: Self = agent.get("/v1/undo-room", &[query]).unwrap_or_default();

        let question = "The servers may have no room to keep this for undo. Delete it anyway?";
        if room.lacks_room && !is_forced && input::user_declines(question) {
            return Err("nothing was deleted".into());
        }
        Ok(room)
    }

    /// Like [`hint`], and also speaks of a deletion that was too large for the history.
    pub(crate) fn hint(self, agent: &BlockingClient, response: &ApiResponse) {
        let is_told = write_index(response).is_some_and(|index| hint_at(agent, index));
        if self.lacks_room && !is_told {
            out::error(NO_UNDO);
        }
    }
}

/// Says on stderr how to take back the write with this response, or that no server has its undo file.
pub fn hint(agent: &BlockingClient, response: &ApiResponse) {
    UndoRoom::default().hint(agent, response);
}

/// Returns whether the servers know the write, and so whether anything was said.
pub(super) fn hint_at(agent: &BlockingClient, index: u64) -> bool {
    let events = Overview::of(agent, index).map(|overview| overview.events).unwrap_or_default();
    let Some(event) = events.first() else { return false };

    let datacenter = agent.named_datacenter().map(|name| format!("-datacenter={} ", quoted(name)));
    let way_back = match event.available {
        true => format!("To take this back: muster undo {}{index}", datacenter.unwrap_or_default()),
        false => NO_UNDO.to_owned(),
    };
    out::error(format!("{}. {way_back}", event.summary()));
    true
}

fn write_index(response: &ApiResponse) -> Option<u64> {
    response.header("x-muster-write-index")?.parse().ok()
}
