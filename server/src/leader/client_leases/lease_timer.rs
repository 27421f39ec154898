//! The timer of one client lease (no I/O). Its times are milliseconds since this server became leader.

use std::collections::BTreeMap;

use model::LogIndex;
use model::client_lease::RECONNECT_GRACE;
use model::row::LeaseKeyV1;

/// The timers of one namespace.
pub(super) type TimersByKey = BTreeMap<LeaseKeyV1, LeaseTimer>;

#[derive(Debug, Clone, Copy)]
pub(super) struct LeaseTimer {
    /// Modify index of the row for which the timer runs.
    pub(super) stamp: LogIndex,
    pub(super) ttl_ms: u64,
    pub(super) deadline_ms: u64,
    /// When to look at the timer. A renewal only moves the deadline, which is cheaper.
    pub(super) queued_ms: u64,
    /// Time from which the lease is late.
    pub(super) late_ms: u64,
    /// When this leader last got a renewal or a registration of the client. `None` if it has had none.
    pub(super) heard_ms: Option<u64>,
    /// When its connection has closed. Renewals and writes that were still on their way add no time.
    pub(super) closed_ms: Option<u64>,
    pub(super) is_overdue: bool,
    /// Whether a command to expire the lease, or to mark it as kept, may have been proposed.
    pub(super) is_expiring: bool,
    /// The deadline that follows from the renewals and writes at this leader; 0 if it has had none.
    /// Only the time beyond it can be taken back.
    pub(super) promised_ms: u64,
}

impl LeaseTimer {
    pub(super) fn is_late(&self, now_ms: u64) -> bool {
        self.late_ms <= now_ms
    }

    /// Returns when the client was last heard, or `None` if it is late.
    pub(super) fn heard_unless_late(&self, now_ms: u64) -> Option<u64> {
        self.heard_ms.filter(|_| !self.is_late(now_ms))
    }

    /// Whether its connection has closed, and a running client may not have a new one yet.
    pub(super) fn has_just_closed(&self, now_ms: u64) -> bool {
        self.closed_ms.is_some_and(|closed_ms| now_ms < closed_ms + rt::millis(RECONNECT_GRACE))
    }
}
