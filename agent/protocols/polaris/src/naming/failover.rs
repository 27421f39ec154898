//! Applies a failover to the instances of a service as a whole, because clients route by themselves (no I/O).

use cluster::traffic::{
    ExclusionReason, RemoteSelection, RoutedList, RoutingCandidate, ServiceRouter,
};
use model::instance::CatalogInstance;

use super::listing::is_protected;

/// The instances that a client gets.
pub(super) struct ListedInstances<'a> {
    /// Each with whether it is isolated, because the datacenter is drained.
    pub(super) all: Vec<(&'a CatalogInstance, bool)>,
    /// Whether all are listed as healthy, because too few are.
    pub(super) is_protected: bool,
}

impl<'a> ListedInstances<'a> {
    pub(super) fn new(found: &'a [CatalogInstance], router: Option<&'a ServiceRouter>) -> Self {
        let local = || found.iter().filter(|it| it.is_application());
        let Some(list) =
            router.map(|router| fail_over(found, router)).filter(RoutedList::has_borrowed)
        else {
            return Self {
                all: local().map(|it| (it, false)).collect(),
                is_protected: is_protected(found),
            };
        };

        let placed = local().zip(&list.entries);
        let own = placed.map(|(it, (_, at))| (it, at.exclusion == Some(ExclusionReason::Drained)));
        let borrowed =
            list.included().filter_map(|(candidate, _)| Some((candidate.borrowed?, false)));
        Self { all: own.chain(borrowed).collect(), is_protected: false }
    }
}

pub(super) fn fail_over<'a>(
    found: &'a [CatalogInstance],
    router: &'a ServiceRouter,
) -> RoutedList<'a> {
    let is_protected = is_protected(found);
    let candidates = found.iter().filter(|it| it.is_application()).map(|it| {
        let candidate = RoutingCandidate::new(&it.rows, it.is_healthy() && !it.is_taken_out());
        candidate.with_weight(it.weight()).admitted(is_protected && !it.is_taken_out())
    });
    router.fail_over(candidates, RemoteSelection::APPLICATIONS)
}
