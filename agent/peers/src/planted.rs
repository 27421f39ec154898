//! Deliberate bugs in the protocol, which the simulation in tests/sim must find.
//!
//! Each thread selects at most one bug. Without the feature `planted`, the function `planted`
//! always returns `false`, and the compiler leaves the bugs out.

#[cfg(feature = "planted")]
use std::cell::Cell;

/// A planted bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// A reader does not name the owners that it has heard nothing from.
    SilenceAccepted,
    /// A message that is not acknowledged is never sent again.
    NoRetries,
    /// An owner keeps its first directories when the members change.
    NoHandover,
    /// The instances of failed members stay healthy.
    FailuresIgnored,
    /// An agent that hears from very few members believes that the others have failed.
    IsolationIgnored,
    /// The protocol ends as soon as a server has a leader.
    NoReturnPhase,
    /// New instances are believed without a grant.
    EvidenceIgnored,
}

#[cfg(feature = "planted")]
thread_local! {
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// Selects the bug of this thread; `None` for no bug.
#[cfg(feature = "planted")]
pub fn plant(bug: Option<Bug>) {
    PLANTED.set(bug);
}

/// Returns whether this bug is selected on this thread.
#[cfg(feature = "planted")]
pub(crate) fn planted(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}

/// Always false, because this build contains no planted bugs.
#[cfg(not(feature = "planted"))]
pub(crate) const fn planted(_: Bug) -> bool {
    false
}
