//! The row with the traffic rules of a service. Shares are in millionths.

use serde::{Deserialize, Serialize};

use super::{NameMap, SortedMap};
use crate::id::{LogIndex, Name};

/// Selects callers. For each key, the caller's label must have one of the values.
pub type LabelConditionV1 = SortedMap<Vec<Name>>;

/// The traffic rules of a service. Identified by its name, without regard to case.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TrafficRulesV1 {
    /// Name of the service, which need not exist.
    pub service: Name,
    /// The first route that matches the caller applies.
    pub routes: Vec<TrafficRouteV1>,
    /// `None` if the place of the caller makes no difference.
    pub nearby: Option<NearbyRoutingV1>,
    /// All limits that match the caller apply.
    pub limits: Vec<TrafficLimitV1>,
    /// `None` if reports about calls are ignored.
    pub breaker: Option<CircuitBreakerV1>,
    /// Index of the log entry that created the row. Set when the command is applied.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the row. Set when the command is applied.
    pub modify_index: LogIndex,
}

/// Sends the calls of some callers to groups of instances.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TrafficRouteV1 {
    /// Name, unique among the routes of the service.
    pub name: Name,
    /// The callers; empty for all.
    pub when: LabelConditionV1,
    /// The groups.
    pub to: Vec<InstanceGroupV1>,
    /// Whether callers get no instance if no group has one. Otherwise they get the other instances.
    pub is_strict: bool,
}

/// The instances with certain metadata.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InstanceGroupV1 {
    /// The pairs that an instance or its node must have.
    pub meta: NameMap,
    /// Groups of the same priority share the calls in proportion to this. With 0, it gets none.
    pub weight: u32,
    /// Of the groups that have instances, only those with the lowest number get calls.
    pub priority: u32,
}

/// Keeps calls near their caller.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NearbyRoutingV1 {
    /// Keys of metadata that name a place, the narrowest first.
    pub levels: Vec<Name>,
    /// The share of a place's instances that must be healthy. Otherwise the next level applies.
    pub healthy_min: u32,
    /// Whether calls never leave the widest place.
    pub is_strict: bool,
}

/// Limits the rate of calls.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TrafficLimitV1 {
    /// Name, unique among the limits of the service.
    pub name: Name,
    /// The callers; empty for all.
    pub when: LabelConditionV1,
    /// Each value of this label is counted separately. Empty if all calls count together.
    pub per: Name,
    /// Number of calls in each period.
    pub rate: u32,
    /// Length of the period in milliseconds.
    pub period_ms: u64,
    /// Whether the calls of all agents of the datacenter count together.
    pub is_global: bool,
    /// For a global limit: the rate of each agent while it reaches no leader. `None` for no limit.
    pub fallback: Option<u32>,
}

/// Says when agents leave out an instance whose calls fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CircuitBreakerV1 {
    /// Number of errors in a row that open the breaker; 0 for none.
    pub consecutive: u32,
    /// The share of errors within the window that opens the breaker; 0 for none.
    pub error_rate: u32,
    /// The share counts only if the window has at least this many calls.
    pub calls_min: u32,
    /// Length of the window in milliseconds.
    pub window_ms: u64,
    /// A call that takes at least this many milliseconds is an error; 0 if none is.
    pub slow_ms: u64,
    /// Time for which the breaker stays open, in milliseconds.
    pub pause_ms: u64,
    /// The highest share of the healthy instances that is left out.
    pub excluded_max: u32,
}

impl TrafficRulesV1 {
    /// The share 1.
    pub const WHOLE: u32 = 1_000_000;
}

impl TrafficLimitV1 {
    /// Returns the length of the period in seconds.
    pub fn period_seconds(&self) -> f64 {
        self.period_ms as f64 / 1_000.0
    }
}
