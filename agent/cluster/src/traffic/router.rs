//! Routes the calls to one service, by its state at one time.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::Name;
use model::row::{FailoverV1, NameMap, TrafficRulesV2, UsableMinimumV1};

use super::breaker::TrippedBreakers;
use super::failover::{FailoverRouting, RemoteSelection, RoutingGap};
use super::labels::CallerLabels;
use super::remote_services::{RemoteSnapshot, ServiceTargets};
use super::routing::{RouteChoice, RoutedList, RoutingCandidate, is_local};
use super::rule_feeds::ServiceRules;
use super::sequence::EvenSequence;

/// Differs for each state of a service's [`ServiceRouter`]. The default stands for no rules.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RoutingVersion(pub(super) [u64; 6]);

impl RoutingVersion {
    /// Returns a number to add to the index of a routed answer. It can go back.
    pub fn index(self) -> u64 {
        self.0.iter().sum()
    }
}

/// Routes the calls to a service, by its state at one time. The default has no rules.
#[derive(Clone, Default)]
pub struct ServiceRouter {
    pub(super) rules: Arc<ServiceRules>,
    /// The default of the namespace, if it applies.
    pub(super) default: Option<Arc<ServiceRules>>,
    pub(super) node_labels: Arc<NameMap>,
    pub(super) tripped: Option<Arc<TrippedBreakers>>,
    /// Name of the datacenter of the local instances.
    pub(super) home: Name,
    pub(super) is_drained: bool,
    /// `None` if calls never leave the datacenter.
    pub(super) remote: Option<(Arc<ServiceTargets>, Arc<RemoteSnapshot>)>,
    pub(super) version: RoutingVersion,
}

impl ServiceRouter {
    /// Creates the router of a node without labels and breakers, for the tests of other crates.
    #[cfg(any(test, feature = "fake"))]
    pub fn fake(rules: TrafficRulesV2) -> Self {
        let version = RoutingVersion([rules.modify_index.0, 0, 0, 0, 0, 0]);
        let rules = Arc::new(ServiceRules { whole: Arc::new(rules), ..ServiceRules::default() });
        Self { rules, version, ..Self::default() }
    }

    /// Returns the service's own rules.
    pub fn rules(&self) -> &TrafficRulesV2 {
        &self.rules.whole
    }

    /// Returns the failover that applies, and whether it is the default of the namespace.
    pub fn failover(&self) -> Option<(&FailoverV1, bool)> {
        let default = self.default.as_ref().and_then(|rules| rules.whole.failover.as_ref());
        self.rules().failover_or(default)
    }

    /// Whether this datacenter is drained. It is false for a service whose calls never leave it.
    pub fn is_drained(&self) -> bool {
        self.is_drained
    }

    /// Whether calls can go to other datacenters.
    pub fn may_leave(&self) -> bool {
        self.remote.is_some()
    }

    /// Whether all calls stay at home if any one local instance is healthy and has a weight. Finding one costs
    /// far less than routing, and the default of a namespace applies to all its services.
    pub fn needs_only_one(&self) -> bool {
        let is_minimal =
            |(failover, _): (&FailoverV1, bool)| failover.minimum == UsableMinimumV1::default();
        !self.is_drained
            && !self.rules().selects_instances()
            && self.failover().is_none_or(is_minimal)
    }

    /// Whether a list of this router makes a difference. If not, callers get the answer of a service without
    /// rules, with its own weights.
    pub fn shapes(&self, list: &RoutedList<'_>) -> bool {
        self.rules().selects_instances() || list.has_borrowed()
    }

    /// Returns the number of this state.
    pub fn version(&self) -> RoutingVersion {
        self.version
    }

    /// Returns the rotation of the service, for answers that cannot carry weights.
    pub fn rotation(&self) -> &EvenSequence {
        let has_own = self.rules.whole.modify_index.0 > 0;
        &self.default.as_ref().filter(|_| !has_own).unwrap_or(&self.rules).rotation
    }

    /// Returns all labels of a caller on this node whose request has these labels.
    pub fn caller<'a>(&'a self, given: &'a [(Name, Name)]) -> CallerLabels<'a> {
        CallerLabels { given, node: &self.node_labels }
    }

    /// Finds the route and the place of a caller on this node whose request has these labels.
    pub fn choose(&self, given: &[(Name, Name)]) -> RouteChoice {
        RouteChoice::new(self.rules(), self.caller(given))
    }

    /// Like [`ServiceRouter::choose`], for a caller that has named this datacenter. A route that sends all
    /// calls elsewhere does not apply to it.
    pub fn choose_at_home(&self, given: &[(Name, Name)]) -> RouteChoice {
        let mut choice = self.choose(given);
        choice.route.take_if(|at| {
            let to = &self.rules().routes[*at].to;
            to.iter().any(|it| !is_local(it, &self.home))
                && to.iter().all(|it| it.weight == 0 || !is_local(it, &self.home))
        });
        choice
    }

    /// Returns the name of the chosen route.
    pub fn route_name(&self, choice: &RouteChoice) -> Option<&Name> {
        Some(&self.rules().routes.get(choice.route?)?.name)
    }

    /// Decides which of the local candidates get which share of a caller's calls.
    pub fn route_at_home<'a>(
        &self,
        choice: &RouteChoice,
        mut candidates: impl Iterator<Item = RoutingCandidate<'a>>,
    ) -> RoutedList<'a> {
        RoutedList::new(
            self.rules(),
            (choice, &self.home),
            self.tripped.as_deref(),
            &mut candidates,
        )
    }

    /// Like [`ServiceRouter::route_at_home`], but adds instances of other datacenters as the rules say. It
    /// begins to read those that it lacks, and never waits for them.
    pub fn route<'a>(
        &'a self,
        choice: &RouteChoice,
        mut candidates: impl Iterator<Item = RoutingCandidate<'a>>,
        selection: RemoteSelection<'_>,
    ) -> RoutedList<'a> {
        self.route_by(self.rules(), choice, &mut candidates, selection)
    }

    /// Applies only the failover, to the service as a whole. It is for clients that route by themselves.
    pub fn fail_over<'a>(
        &'a self,
        mut candidates: impl Iterator<Item = RoutingCandidate<'a>>,
        selection: RemoteSelection<'_>,
    ) -> RoutedList<'a> {
        self.route_by(
            &TrafficRulesV2::default(),
            &RouteChoice::default(),
            &mut candidates,
            selection,
        )
    }

    /// Returns why no list may be pushed yet to clients with any labels: the whole service has a gap, or a
    /// strict route waits for a read.
    pub fn gap<'a>(
        &'a self,
        candidates: &(impl Iterator<Item = RoutingCandidate<'a>> + Clone),
        selection: RemoteSelection<'_>,
    ) -> Option<RoutingGap> {
        if !self.may_leave() {
            return None;
        }

        let strict = self.rules().routes.iter().enumerate().filter(|(_, route)| route.is_strict);
        let mut choices = strict.map(|(at, _)| RouteChoice { route: Some(at), place: Vec::new() });
        let is_pending = |choice: RouteChoice| {
            self.route(&choice, candidates.clone(), selection).gap() == Some(RoutingGap::Pending)
        };
        if choices.any(is_pending) {
            return Some(RoutingGap::Pending);
        }

        let own = self.route(&self.choose(&[]), candidates.clone(), selection).gap()?;
        let is_served = candidates.clone().any(|it| it.is_healthy);
        (own == RoutingGap::Pending || !is_served).then_some(own)
    }

    fn route_by<'a>(
        &'a self,
        rules: &TrafficRulesV2,
        choice: &RouteChoice,
        candidates: &mut dyn Iterator<Item = RoutingCandidate<'a>>,
        selection: RemoteSelection<'_>,
    ) -> RoutedList<'a> {
        let tripped = self.tripped.as_deref();
        let Some((targets, snapshot)) = &self.remote else {
            return RoutedList::new(rules, (choice, &self.home), tripped, candidates);
        };

        targets.routed.fetch_add(1, Ordering::Relaxed);
        let routing = FailoverRouting {
            rules,
            choice,
            tripped,
            failover: self.failover(),
            home: &self.home,
            is_drained: self.is_drained,
            selection,
            snapshot,
            demand: &|demand| targets.demand(demand),
        };
        routing.route(candidates)
    }
}
