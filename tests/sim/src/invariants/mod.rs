//! Invariants that must hold at all times, one per file. Each invariant is checked against regular
//! snapshots of every server.

mod committed;
mod completeness;
mod expiry;
mod leaders;
mod locks;
mod matching;
mod monotone;
mod order;
mod replicas;
pub(crate) mod restores;
mod streams;

use std::collections::BTreeMap;
use std::sync::Arc;

use server::sim::{LogPosition, LoggedEntry, RaftStatus};
use state::State;

pub(crate) use self::committed::Ledger;
pub(crate) use self::expiry::TtlHolder;
pub(crate) use self::replicas::Reference;
pub(crate) use self::streams::Claim;

/// A snapshot of one server.
pub(crate) struct Sight {
    pub(crate) server: u8,
    /// Number of times that the server has started.
    pub(crate) start: u64,
    pub(crate) now_us: u64,
    /// Whether the server's process is paused.
    pub(crate) stopped: bool,
    pub(crate) look: RaftStatus,
    /// The server's log entries, beginning at the index that [`Invariants::read_from`] returned.
    pub(crate) entries: Vec<LoggedEntry>,
    pub(crate) state: Arc<State>,
}

/// All invariants, with the data that they keep between checks.
#[derive(Default)]
pub(crate) struct Invariants {
    pub(crate) ledger: Ledger,
    pub(crate) reference: Reference,
    pub(crate) expiry: expiry::Expiry,
    pub(crate) restores: restores::Restores,
    pub(crate) streams: streams::Streams,
    leaders: leaders::Leaders,
    matching: matching::Matching,
    completeness: completeness::Completeness,
    monotone: monotone::Monotone,
    order: order::Order,
    /// For each start of a server, the index of the next log entry to check. Entries below this
    /// index need not be checked again. The map's key is the server and the number of the start.
    read: BTreeMap<(u8, u64), u64>,
}

fn index(at: Option<LogPosition>) -> u64 {
    at.map_or(0, |(_, index)| index)
}

fn next(at: Option<LogPosition>) -> u64 {
    at.map_or(0, |(_, index)| index + 1)
}

impl Invariants {
    /// Returns the index from which the server's log must be read for the next check.
    pub(crate) fn read_from(&self, server: u8, start: u64, look: &RaftStatus) -> u64 {
        // If nothing was purged yet, the log begins with index 0.
        let first = next(look.purged);
        if self.completeness.wants_all(server, look) {
            return first;
        }
        self.read.get(&(server, start)).copied().unwrap_or(0).max(first)
    }

    /// Forgets the recorded vote of a server that has lost its disk.
    pub(crate) fn forget(&mut self, server: u8) {
        self.monotone.forget(server);
    }

    /// Checks all invariants against a snapshot of one server.
    pub(crate) fn see(&mut self, sight: &Sight) -> Result<(), String> {
        let look = &sight.look;
        self.leaders.see(sight)?;
        self.monotone.see(sight)?;
        self.order.see(sight)?;
        self.matching.see(sight)?;
        self.completeness.see(sight, &self.ledger)?;
        let end = next(look.committed).min(next(look.last));
        // While a snapshot replaces the log, the log may still contain entries that were never
        // committed.
        let replaced = look.committed.map(|at| at.1) > look.last.map(|at| at.1);
        let end = if replaced { 0 } else { end };
        for entry in sight.entries.iter().filter(|entry| entry.at.1 < end) {
            if self.ledger.see(sight, entry)? {
                let committed = self.ledger.get(entry.at.1);
                if let Some(envelope) = committed.and_then(|known| known.envelope.as_ref()) {
                    locks::Locks::judge_time(envelope, sight.now_us)?;
                }
                self.expiry.see(entry, sight.now_us)?;
            }
        }
        let before = self.restores.happened().len();
        for change in self.reference.follow(&self.ledger, &mut self.restores)? {
            self.streams.see(&change);
            self.expiry.see_change(&change, sight.now_us)?;
        }
        self.streams.judge(self.reference.state())?;
        if self.restores.happened().len() > before {
            self.expiry.restored();
        }
        self.reference.see(sight)?;
        let read = self.read.entry((sight.server, sight.start)).or_default();
        *read = end.max(*read);
        Ok(())
    }
}
