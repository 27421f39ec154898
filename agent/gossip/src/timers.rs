//! Keeps all timers of a pool in a single queue. Timers that are due at the same time fire in the
//! order that the SWIM library needs.

use std::collections::BTreeMap;
use std::time::Duration;

use model::NodeId;

use crate::members::swim;
use crate::wire::identity::MemberSlot;

/// The action to take when a timer fires.
#[derive(Debug)]
pub(crate) enum TimerAction {
    /// Pass this timer to the SWIM core, which has set it.
    Swim(swim::Timer<MemberSlot>),
    /// Take the next step in the check of this member: ask it again, or decide whether it has
    /// failed.
    Check(NodeId),
    /// Start a probe that was postponed.
    Probe,
    /// Send a heartbeat to the neighbour that watches this node.
    Life,
    /// Check whether the neighbour that this node watches has sent something.
    NeighbourWatch,
    /// Report to this member that the probe with this number, made on its behalf, got no answer.
    Nack(NodeId, u8),
    /// Try to reach members that failed.
    Reconnect,
    /// Compare this node's member table with that of a second member after a join.
    SecondSync,
    /// Join through the members that have accepted this node's questions, since none has refused.
    JoinDecision,
    /// Decide whether another process has taken this node's id.
    IdVerdict,
    /// Remove expired members from the table.
    Sweep,
    /// Write the file of known peers.
    Persist,
    /// Take the next step of leaving.
    Leave,
    /// Relay events.
    Events,
    /// Repeat a keyring request to members that have not answered.
    Queries,
}

/// The timers, ordered by due time. Of timers that are due at the same time, some kinds come first.
/// The others fire in the order in which they were added.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    /// The actions by due time, rank of their kind, and sequence number.
    queue: BTreeMap<(Duration, u8, u64), TimerAction>,
    sequence: u64,
    /// The SWIM library's gossip timers that were due while there was nothing to send, each with
    /// its due time.
    resting: Vec<(Duration, swim::Timer<MemberSlot>)>,
}

impl Timers {
    pub(crate) fn push(&mut self, at: Duration, due: TimerAction) {
        // Use the order that the SWIM library requires for its timers: the indirect probe comes
        // before the end of the probe.
        let rank = match &due {
            TimerAction::Swim(swim::Timer::SendIndirectProbe { .. }) => 0,
            TimerAction::Swim(swim::Timer::ProbeRandomMember(_)) => 1,
            TimerAction::Swim(_) => 2,
            _ => 3,
        };
        self.sequence += 1;
        self.queue.insert((at, rank, self.sequence), due);
    }

    /// Sets the SWIM library's gossip timer aside until there is something to send. While nothing
    /// changes in a pool, this saves nine of ten wake-ups of the thread.
    pub(crate) fn rest(&mut self, at: Duration, timer: swim::Timer<MemberSlot>) {
        self.resting.push((at, timer));
    }

    /// Restarts the gossip timers that were set aside. They fire at the times at which they would
    /// have fired anyway.
    pub(crate) fn wake(&mut self, now: Duration, period: Duration) {
        for (since, timer) in std::mem::take(&mut self.resting) {
            let past = now.saturating_sub(since).as_nanos() % period.as_nanos().max(1);
            let left = period.saturating_sub(Duration::from_nanos(past as u64));
            self.push(now + left, TimerAction::Swim(timer));
        }
    }

    /// When the next timer is due.
    pub(crate) fn next(&self) -> Option<Duration> {
        self.queue.first_key_value().map(|((at, ..), _)| *at)
    }

    /// Removes a timer that is due, and returns it with its due time.
    pub(crate) fn pop(&mut self, now: Duration) -> Option<(Duration, TimerAction)> {
        if self.next()? > now {
            return None;
        }
        self.queue.pop_first().map(|((at, ..), due)| (at, due))
    }
}
