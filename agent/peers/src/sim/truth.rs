//! The real events of the scenario, and the answers that follow from them.

use std::time::Duration;

use super::membership::{DETECTION, GROUP_LAG, GROUPS, HEALING};
use crate::roles::NEVER;

/// A change of an instance must be in all answers after this time.
pub(super) const CHANGE_MAX: Duration = Duration::from_secs(3);

/// An agent that has started must answer, and its instances must be found, after this time.
pub(super) const START_MAX: Duration = Duration::from_secs(8);

/// The side of the agent that the partition leaves alone.
pub(super) const ALONE: u8 = 2;

/// The true state of an instance.
#[derive(Debug, Clone, Copy)]
pub(super) struct InstanceTruth {
    pub(super) owner: usize,
    /// The number of its service.
    pub(super) service: usize,
    /// Whether its check passes; `None` after its deregistration.
    pub(super) is_passing: Option<bool>,
    pub(super) changed: Duration,
    /// Whether its registration was not allowed.
    pub(super) is_forged: bool,
}

/// The true state of an agent.
#[derive(Debug, Clone, Copy)]
pub(super) struct AgentTruth {
    /// When its last start in the outage was.
    pub(super) started: Option<Duration>,
    pub(super) died: Duration,
    pub(super) side: u8,
}

/// The facts that answers are compared with.
#[derive(Debug)]
pub(super) struct Truth {
    pub(super) instances: Vec<InstanceTruth>,
    pub(super) agents: Vec<AgentTruth>,
    pub(super) split: Duration,
    pub(super) healed: Duration,
}

impl AgentTruth {
    pub(super) fn new(started: Option<Duration>) -> Self {
        Self { started, died: NEVER, side: 0 }
    }
}

impl Truth {
    /// Returns whether a reader's answer must have an instance as healthy. `None` while either answer
    /// is allowed.
    pub(super) fn expected(&self, reader: usize, instance: usize, now: Duration) -> Option<bool> {
        let instance = self.instances[instance];
        let (owner, side) = (self.agents[instance.owner], self.agents[reader].side);
        if instance.is_forged {
            return (reader != instance.owner).then_some(false);
        }
        let is_cut_off = owner.side != side && self.split <= now;
        let has_healed = self.healed.saturating_add(HEALING + lag() + CHANGE_MAX) <= now;
        if owner.died <= now {
            return (owner.died + DETECTION + lag() <= now).then_some(false);
        }
        if is_cut_off && !has_healed {
            return match side {
                ALONE if instance.changed + CHANGE_MAX <= self.split => {
                    Some(instance.is_passing == Some(true))
                }
                ALONE => None,
                _ => (self.split + DETECTION + lag() <= now && now < self.healed).then_some(false),
            };
        }
        let start_end = owner.started.map_or(Duration::ZERO, |started| started + START_MAX);
        let limit = self.limit(instance.changed).max(start_end);
        (limit <= now).then_some(instance.is_passing == Some(true))
    }

    /// Returns when the effect of a change or of a new subscription must be there. If the network
    /// splits meanwhile, all directories may be on the other side until gossip has noticed that.
    pub(super) fn limit(&self, time: Duration) -> Duration {
        let noticed = self.split.saturating_add(DETECTION + lag());
        let is_disturbed = self.split < time + CHANGE_MAX && time < noticed;
        if is_disturbed { noticed + CHANGE_MAX } else { time + CHANGE_MAX }
    }
}

/// Time in which news of gossip reaches all agents.
fn lag() -> Duration {
    GROUP_LAG * GROUPS
}
