//! Deliberate bugs that the simulator in `tests/sim` must find. They only have an effect in builds
//! with the feature `planted`. There, each thread selects at most one bug.

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// A read does not wait until its server has the earlier writes of the connection.
    ReadOvertakesWrite,
    /// A reply does not wait for the events before it.
    ReplyOvertakesEvent,
    /// A new connection reads from any server, however far behind it is.
    PastAfterReconnect,
    /// A renewal that has not reached the leader counts as confirmed.
    RenewalAssumed,
}

#[cfg(feature = "planted")]
thread_local! {
    static SELECTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Makes the calling thread run with this bug, or with none.
#[cfg(feature = "planted")]
pub fn plant(bug: Option<Bug>) {
    SELECTED.set(bug);
}

/// Returns whether the calling thread has selected this bug.
#[cfg(feature = "planted")]
pub(crate) fn planted(bug: Bug) -> bool {
    SELECTED.get() == Some(bug)
}

/// Returns false, so that the compiler removes the code of the bugs.
#[cfg(not(feature = "planted"))]
pub(crate) const fn planted(_bug: Bug) -> bool {
    false
}
