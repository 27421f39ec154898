//! Applies the SWIM library's notifications to the member table.

use std::time::Duration;

use model::NodeId;
use model::gossip::members::MemberState;

use crate::members::entry::MemberEntry;
use crate::members::table::MemberTable;
use crate::wire::failure_reason::FailureReason;

/// A member counts as flapping if it returns within this time after it failed. Serf: `FlapTimeout`.
const FLAP_TIME: Duration = Duration::from_secs(60);

impl MemberTable {
    /// Records that a member is up. It was unknown or down before.
    pub(crate) fn on_up(&mut self, now: Duration, node: &NodeId) {
        let flaps = |entry: &MemberEntry| entry.is_failed() && now < entry.since() + FLAP_TIME;
        if self.get(node).is_some_and(flaps) {
            metrics::counter!("serf.member.flap").increment(1);
        }
        metrics::counter!("serf.member.join").increment(1);
        self.update(node, |entry| entry.go_up(now));
    }

    /// Records that a member is down, because it has left or failed.
    pub(crate) fn on_down(&mut self, now: Duration, node: &NodeId, why: Option<FailureReason>) {
        let state = self.update(node, |entry| {
            entry.go_down(now, why);
            entry.state()
        });
        match state {
            Some(MemberState::Left) => metrics::counter!("serf.member.left").increment(1),
            _ => metrics::counter!("serf.member.failed").increment(1),
        }
    }

    /// Records that a member has a new identity, without having been down in between.
    pub(crate) fn on_renamed(&mut self, node: &NodeId) {
        self.update(node, |entry| {
            if entry.is_live() && entry.state() == MemberState::Leaving && !entry.leaves() {
                entry.set_state(MemberState::Alive);
            }
        });
    }
}
