//! The rows that concern other datacenters: traffic rules that name some, and the drain of this one.

use serde::{Deserialize, Serialize};

use super::{
    CircuitBreakerV1, InstanceGroupV1, LabelConditionV1, NameMap, NearbyRoutingV1, TrafficLimitV1,
    TrafficRouteV1, TrafficRulesV1,
};
use crate::id::{LogIndex, Name};

/// Like [`TrafficRulesV1`], with other datacenters. It is stored only if it is
/// [regional](Self::is_regional), and then next to its [local part](Self::local_part).
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TrafficRulesV2 {
    /// Name of the service, which need not exist, or [`Self::NAMESPACE_DEFAULT`].
    pub service: Name,
    /// The first route that matches the caller applies.
    pub routes: Vec<TrafficRouteV2>,
    /// `None` if the place of the caller makes no difference.
    pub nearby: Option<NearbyRoutingV1>,
    /// All limits that match the caller apply.
    pub limits: Vec<TrafficLimitV1>,
    /// `None` if reports about calls are ignored.
    pub breaker: Option<CircuitBreakerV1>,
    /// `None` if the default of the namespace applies.
    pub failover: Option<FailoverV1>,
    /// Index of the log entry that created the row. Set when the command is applied.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the row. Set when the command is applied.
    pub modify_index: LogIndex,
}

/// Like [`TrafficRouteV1`], with groups in any datacenter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TrafficRouteV2 {
    /// Name, unique among the routes of the service.
    pub name: Name,
    /// The callers; empty for all.
    pub when: LabelConditionV1,
    /// The groups.
    pub to: Vec<InstanceGroupV2>,
    /// Whether callers get no instance if no group has one. Otherwise they get the other instances.
    pub is_strict: bool,
}

/// The instances with certain metadata in one datacenter.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InstanceGroupV2 {
    /// The pairs that an instance or its node must have.
    pub meta: NameMap,
    /// Groups of the same priority share the calls in proportion to this. With 0, it gets none.
    pub weight: u32,
    /// Of the groups that have instances, only those with the lowest number get calls.
    pub priority: u32,
    /// In lower case. Empty for the caller's datacenter with its failover.
    pub datacenter: Name,
}

/// Says which datacenters get calls when too few local instances are usable.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FailoverV1 {
    /// Number of nearest datacenters that come first.
    pub nearest: u32,
    /// The datacenters that come next, in this order and in lower case.
    pub datacenters: Vec<Name>,
    /// How many usable instances are enough.
    pub minimum: UsableMinimumV1,
}

/// How many usable instances are enough. With the default, one is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct UsableMinimumV1 {
    /// A share of the local instances that are registered and not drained, in millionths.
    pub share: u32,
    /// A number of instances.
    pub count: u32,
}

/// Marks this datacenter as drained. Only the namespace `default` has this row, and it holds for all.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DatacenterDrainV1 {
    /// The operator's reason; may be empty.
    pub reason: Name,
    /// Beginning of the drain in Unix milliseconds. The leader sets it.
    pub since_ms: u64,
}

impl TrafficRulesV2 {
    /// The share 1.
    pub const WHOLE: u32 = TrafficRulesV1::WHOLE;

    /// The name of the rules whose failover is the default of their namespace.
    pub const NAMESPACE_DEFAULT: &str = "*";

    /// Whether the rules can change which local instances a caller gets.
    pub fn selects_instances(&self) -> bool {
        !self.routes.is_empty() || self.nearby.is_some() || self.breaker.is_some()
    }

    /// Returns the failover that applies, and whether it is `default`, that of the namespace.
    pub fn failover_or<'a>(
        &'a self,
        default: Option<&'a FailoverV1>,
    ) -> Option<(&'a FailoverV1, bool)> {
        if self.nearby.as_ref().is_some_and(|nearby| nearby.is_strict) {
            return None;
        }

        let failover = self.failover.as_ref().or(default)?;
        failover.has_targets().then_some((failover, self.failover.is_none()))
    }

    /// Returns the groups of all routes.
    pub fn groups(&self) -> impl Iterator<Item = &InstanceGroupV2> {
        self.routes.iter().flat_map(|route| &route.to)
    }

    /// Whether the rules have more than their [local part](Self::local_part).
    pub fn is_regional(&self) -> bool {
        self.failover.is_some() || self.groups().any(|group| !group.datacenter.is_empty())
    }

    /// Returns the rules without the failover, and without the groups that name a datacenter.
    pub fn local_part(&self) -> TrafficRulesV1 {
        let route = |route: &TrafficRouteV2| {
            let local = route.to.iter().filter(|group| group.datacenter.is_empty());
            let group = |it: &InstanceGroupV2| InstanceGroupV1 {
                meta: it.meta.clone(),
                weight: it.weight,
                priority: it.priority,
            };
            let to: Vec<_> = local.map(group).collect();

            // The route must not leave its callers without instances because it has lost groups.
            let has_lost_all = to.len() < route.to.len() && to.iter().all(|it| it.weight == 0);
            let to = if has_lost_all { Vec::new() } else { to };
            let is_strict = route.is_strict && !has_lost_all;
            TrafficRouteV1 {
                name: Name::clone(&route.name),
                when: route.when.clone(),
                to,
                is_strict,
            }
        };

        TrafficRulesV1 {
            service: Name::clone(&self.service),
            routes: self.routes.iter().map(route).collect(),
            nearby: self.nearby.clone(),
            limits: self.limits.clone(),
            breaker: self.breaker,
            create_index: self.create_index,
            modify_index: self.modify_index,
        }
    }
}

impl From<&TrafficRulesV1> for TrafficRulesV2 {
    fn from(rules: &TrafficRulesV1) -> Self {
        let group = |it: &InstanceGroupV1| InstanceGroupV2 {
            meta: it.meta.clone(),
            weight: it.weight,
            priority: it.priority,
            datacenter: Name::default(),
        };
        let route = |route: &TrafficRouteV1| TrafficRouteV2 {
            name: Name::clone(&route.name),
            when: route.when.clone(),
            to: route.to.iter().map(group).collect(),
            is_strict: route.is_strict,
        };

        Self {
            service: Name::clone(&rules.service),
            routes: rules.routes.iter().map(route).collect(),
            nearby: rules.nearby.clone(),
            limits: rules.limits.clone(),
            breaker: rules.breaker,
            failover: None,
            create_index: rules.create_index,
            modify_index: rules.modify_index,
        }
    }
}

impl FailoverV1 {
    /// Whether it names any datacenter. Otherwise it only turns off the default of the namespace.
    pub fn has_targets(&self) -> bool {
        self.nearest > 0 || !self.datacenters.is_empty()
    }

    /// Returns the targets in their order, without `home`. `known` has the datacenters, nearest first.
    pub fn targets<'a>(&'a self, home: &str, known: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
        let others = known.filter(|name| *name != home);
        let mut names = Vec::from_iter(others.take(self.nearest as usize));

        for name in self.datacenters.iter().map(|name| &**name) {
            if name != home && !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }
}
