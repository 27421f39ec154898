//! Decides whether the callers of a service or a query will leave a drained datacenter (no I/O).

use model::row::{FailoverV1, PreparedQueryV1, TrafficRulesV2, UsableMinimumV1};
use model::traffic::{LocalSupply, Shortfall};
use serde::Deserialize;

/// The instances of a service in one datacenter, without the drained ones. Its fields are named as in
/// `/v1/internal/ui/services`.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(default)]
pub(super) struct InstanceCounts {
    #[serde(rename = "InstancesPassing")]
    passing: usize,
    #[serde(rename = "InstancesWarning")]
    warning: usize,
    #[serde(rename = "InstancesCritical")]
    critical: usize,
}

/// A service or a prepared query with a failover.
pub(super) struct FailoverSubject {
    pub(super) name: String,
    pub(super) origin: FailoverOrigin,
    /// The service in lower case; `None` if a template takes it from the name that a caller asks for.
    pub(super) service: Option<String>,
    pub(super) failover: FailoverV1,
    /// Whether an instance with a warning is usable.
    pub(super) accepts_warnings: bool,
    /// Whether callers use only some of the instances, which a summary cannot count.
    pub(super) selects_some: bool,
}

/// Where a failover is defined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FailoverOrigin {
    Rules,
    NamespaceDefault,
    Query,
}

/// What a target has of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TargetSupply {
    Usable(usize),
    Drained,
    Silent,
    Unknown,
    /// The command's token may not read it, but those of callers may.
    Unreadable,
}

/// What the callers of a service or a query will do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CallerForecast {
    Leave,
    /// The targets have some usable instances, but too few, so the local ones get calls too.
    LeavePartly,
    Stay,
    Unknown,
}

impl InstanceCounts {
    pub(super) fn usable(self, accepts_warnings: bool) -> usize {
        self.passing + if accepts_warnings { self.warning } else { 0 }
    }

    pub(super) fn registered(self) -> usize {
        self.passing + self.warning + self.critical
    }
}

impl FailoverSubject {
    /// Returns `None` if no failover applies. `default` is that of the namespace.
    pub(super) fn of_service(
        name: &str,
        rules: Option<&TrafficRulesV2>,
        default: Option<&FailoverV1>,
    ) -> Option<Self> {
        let no_rules = TrafficRulesV2::default();
        let rules = rules.unwrap_or(&no_rules);
        let (failover, is_default) = rules.failover_or(default)?;

        Some(Self {
            name: name.to_owned(),
            origin: if is_default {
                FailoverOrigin::NamespaceDefault
            } else {
                FailoverOrigin::Rules
            },
            service: Some(name.to_lowercase()),
            failover: failover.clone(),
            accepts_warnings: false,
            selects_some: rules.groups().any(|it| !it.meta.is_empty()),
        })
    }

    /// Returns `None` if the query has no failover. `id` stands in for a missing name.
    pub(super) fn of_query(id: &str, query: &PreparedQueryV1) -> Option<Self> {
        let wanted = &query.service;
        if !wanted.failover.has_places() || !wanted.peer.is_empty() {
            return None;
        }

        let places = wanted.failover.places().into_iter().flatten();
        let places = places.filter(|it| it.peer.is_empty()).map(|it| &it.datacenter);
        let listed = wanted.failover.datacenters.iter().flatten().chain(places);
        let failover = FailoverV1 {
            nearest: u32::try_from(wanted.failover.nearest_n).unwrap_or(u32::MAX),
            datacenters: listed.map(|name| name.to_lowercase().into()).collect(),
            minimum: wanted.failover.minimum(),
        };

        let has_tags = wanted.tags.as_ref().is_some_and(|tags| !tags.is_empty());
        let maps = [&wanted.node_meta, &wanted.service_meta];
        let has_meta = maps.into_iter().flatten().any(|meta| !meta.is_empty());
        Some(Self {
            name: if query.name.is_empty() { id } else { &query.name }.to_owned(),
            origin: FailoverOrigin::Query,
            service: (!wanted.service.contains("${")).then(|| wanted.service.to_lowercase()),
            failover,
            accepts_warnings: !wanted.only_passing,
            selects_some: has_tags || has_meta || wanted.connect,
        })
    }
}

impl CallerForecast {
    pub(super) fn of(
        minimum: UsableMinimumV1,
        registered: usize,
        targets: &[TargetSupply],
    ) -> Self {
        let usable = |target: &TargetSupply| match target {
            TargetSupply::Usable(count) => *count,
            _ => 0,
        };
        let added: usize = targets.iter().map(usable).sum();

        let local = LocalSupply { registered, usable: 0, is_drained: true };
        let mut shortfall = Shortfall::new(minimum, local);
        shortfall.add(added);

        if !shortfall.keeps_local() {
            Self::Leave
        } else if targets.contains(&TargetSupply::Unreadable) {
            Self::Unknown
        } else if added > 0 {
            Self::LeavePartly
        } else {
            Self::Stay
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_leave_only_if_open_targets_have_enough() {
        use CallerForecast::{Leave, LeavePartly, Stay, Unknown};
        use TargetSupply::{Drained, Silent, Unreadable, Usable};
        let half = UsableMinimumV1 { share: 500_000, count: 0 };
        for (targets, wanted) in [
            (&[Usable(1), Usable(1)][..], Leave),
            (&[Unreadable, Usable(2)], Leave),
            (&[Drained, Usable(1)], LeavePartly),
            (&[Silent, Drained, Usable(0)], Stay),
            (&[Unreadable, Usable(1)], Unknown),
            (&[], Stay),
        ] {
            assert_eq!(CallerForecast::of(half, 4, targets), wanted, "{targets:?}");
        }
    }
}
