//! Applies traffic rules to the instances that a query selects (no I/O).

use std::collections::BTreeSet;

use cluster::traffic::{RemoteSelection, RouteChoice, RoutingCandidate, RoutingGap, ServiceRouter};
use model::instance::{CatalogInstance, InstanceReply};

use super::hosts::{ServiceQuery, cluster_of, distinct, is_protected, weight_and_metadata};

/// The local instances that a query selects, apart from those that are taken out.
pub(crate) struct LocalHosts<'a> {
    query: &'a ServiceQuery,
    pub(super) listed: Vec<&'a CatalogInstance>,
    pub(super) is_protected: bool,
    /// Whether instances in other clusters take calls.
    has_other_usable: bool,
}

impl<'a> LocalHosts<'a> {
    pub(crate) fn new(reply: &'a InstanceReply, query: &'a ServiceQuery) -> Self {
        let mut listed = distinct(reply.instances.iter().filter(|it| query.selects(it)));
        listed.retain(|instance| !instance.is_taken_out());
        let is_protected = is_protected(&listed, reply.settings.as_deref());

        let is_other =
            |it: &CatalogInstance| !query.selects(it) && it.is_healthy() && !it.is_taken_out();
        let has_other_usable = !query.clusters.is_empty() && reply.instances.iter().any(is_other);
        Self { query, listed, is_protected, has_other_usable }
    }

    /// Whether a router can give clients another list than they would get without it.
    pub(crate) fn are_routed_by(&self, router: &ServiceRouter) -> bool {
        router.rules().selects_instances()
            || self.with_selection(|selection| {
                router.fail_over(self.candidates(), selection).has_targets()
            })
    }

    /// Returns why clients must not get a list yet.
    pub(crate) fn gap(&self, router: &ServiceRouter) -> Option<RoutingGap> {
        self.with_selection(|selection| router.gap(&self.candidates(), selection))
    }

    /// Whether the list for a choice lacks no read, so that it may be kept.
    pub(crate) fn is_settled(&self, router: &ServiceRouter, choice: &RouteChoice) -> bool {
        self.with_selection(|selection| {
            router.route(choice, self.candidates(), selection).is_settled()
        })
    }

    fn candidates(&self) -> impl Iterator<Item = RoutingCandidate<'a>> + Clone {
        self.listed.iter().map(|it| {
            let candidate = RoutingCandidate::new(&it.rows, it.is_healthy());
            candidate.with_weight(weight_and_metadata(it).0).admitted(self.is_protected)
        })
    }

    fn with_selection<T>(&self, route: impl FnOnce(RemoteSelection<'_>) -> T) -> T {
        route(RemoteSelection {
            has_other_usable: self.has_other_usable,
            judge: &|it| {
                let is_wanted = self.query.selects(it) && it.is_application() && !it.is_taken_out();
                is_wanted.then(|| (it.is_healthy(), weight_and_metadata(it).0))
            },
            ..RemoteSelection::APPLICATIONS
        })
    }

    /// Returns the instances that a client should call, with their shares in percent. `None` if the router
    /// makes no difference.
    pub(super) fn routed(
        &self,
        router: &'a ServiceRouter,
        choice: &RouteChoice,
    ) -> Option<Vec<(&'a CatalogInstance, Option<f64>)>> {
        let list =
            self.with_selection(|selection| router.route(choice, self.candidates(), selection));
        let mut places = BTreeSet::new();
        let hosts = list.entries.iter().enumerate().filter_map(|(at, (candidate, placement))| {
            let instance = candidate.borrowed.or_else(|| self.listed.get(at).copied())?;
            // For clients of Nacos, the weight 0 always means that an instance gets no calls.
            let is_called = placement.exclusion.is_none() && weight_and_metadata(instance).0 > 0.0;
            let place = (instance.address(), instance.port(), cluster_of(instance));
            let is_listed = is_called && (places.insert(place) || candidate.borrowed.is_none());
            is_listed.then_some((instance, Some(f64::from(placement.weight) / 100.0)))
        });
        router.shapes(&list).then(|| hosts.collect())
    }
}
