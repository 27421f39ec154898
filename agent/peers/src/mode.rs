//! Where an agent gets its answers from. This follows from its contact with the servers.

use crate::contact::ContactPhase;
use crate::planted::{Bug, planted};

/// Where an agent gets its answers from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DiscoveryMode {
    /// From the servers alone.
    #[default]
    Normal,
    /// From the last known rows and the peers, because no server with a leader can be reached.
    Outage,
    /// From the servers again. Their catalog may be older than what the peers know, so their rows
    /// are still merged with the reports.
    Returning,
}

impl From<ContactPhase> for DiscoveryMode {
    fn from(phase: ContactPhase) -> Self {
        match phase {
            ContactPhase::Led | ContactPhase::Electing => Self::Normal,
            ContactPhase::Outage(_) => Self::Outage,
            ContactPhase::Returning if planted(Bug::NoReturnPhase) => Self::Normal,
            ContactPhase::Returning | ContactPhase::Replaced => Self::Returning,
        }
    }
}
