//! A service at one time, which all its clients share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use cluster::traffic::{RouteChoice, RoutingGap, ServiceRouter, property};
use model::Name;
use model::catalog::protection::{HealthyThreshold, ProtectionDecision};
use model::instance::CatalogInstance;
use model::row::Status;
use model::rpc::Instance;

use super::endpoints::{ListedInstance, REMOTE, endpoints};
use super::{Resource, ResourceName};
use crate::caller::{CallerTraits, ClientProgram};

/// Maximum number of lists of endpoints that are kept for one snapshot.
const LISTS_MAX: usize = 256;

/// Usual size of an encoded endpoint, in bytes.
const ENDPOINT_BYTES: usize = 28;

/// The instances and the rules of a service.
pub(crate) struct ServiceSnapshot {
    /// In the order of their addresses.
    instances: Vec<ListedInstance>,
    pub(crate) router: ServiceRouter,
    /// The lists of endpoints that clients have asked for.
    lists: Mutex<BTreeMap<ListKey, Resource>>,
}

/// Clients with equal keys get the same list of endpoints.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ListKey {
    cluster: Name,
    choice: RouteChoice,
    program: ClientProgram,
}

impl ServiceSnapshot {
    /// `threshold` applies unless the service has its own.
    pub(crate) fn new(
        found: &[CatalogInstance],
        router: ServiceRouter,
        threshold: HealthyThreshold,
    ) -> Self {
        let applications = || found.iter().filter(|it| it.is_application());
        let rows: Vec<Instance> = applications().map(|it| it.rows.clone()).collect();
        let passes = |it: &Instance| it.checks.iter().all(|it| it.status != Status::Critical);
        let is_protected = ProtectionDecision::decide(&rows, threshold, passes).active;

        let listed =
            applications().filter_map(|instance| ListedInstance::new(instance, is_protected));
        let mut instances: Vec<ListedInstance> = listed.collect();
        instances.sort_by_key(|it| it.address);
        Self { instances, router, lists: Mutex::default() }
    }

    /// Whether all clients would get the same from both snapshots. The outputs of checks make no
    /// difference, nor does metadata that no rule reads.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let rules = self.router.rules();
        let groups = rules.routes.iter().flat_map(|route| &route.to);
        let levels = rules.nearby.iter().flat_map(|nearby| &nearby.levels);
        let keys: BTreeSet<&Name> = groups.flat_map(|it| it.meta.keys()).chain(levels).collect();

        let is_routed_alike = |a: &Instance, b: &Instance| {
            // The agent's breakers know an instance by these names.
            let is_named_alike = a.node.name == b.node.name && a.service.id == b.service.id;
            is_named_alike && keys.iter().all(|key| property(a, key) == property(b, key))
        };
        let listed = |it: &ListedInstance| {
            (it.address, it.second_address, it.grpc_port, it.state, it.is_protected, it.weight)
        };
        let is_equal = |(a, b): (&ListedInstance, &ListedInstance)| {
            listed(a) == listed(b) && is_routed_alike(&a.rows, &b.rows)
        };

        self.router.version() == other.router.version()
            && self.instances.len() == other.instances.len()
            && self.instances.iter().zip(&other.instances).all(is_equal)
    }

    /// Returns why clients must not get these instances with this router yet.
    pub(crate) fn gap(&self, router: &ServiceRouter) -> Option<RoutingGap> {
        router.gap(&self.instances.iter().map(ListedInstance::candidate), REMOTE)
    }

    /// Returns about how many bytes a client gets for this snapshot.
    pub(crate) fn estimated_bytes(&self) -> usize {
        self.instances.len() * ENDPOINT_BYTES
    }

    /// Returns the endpoints of a cluster for a caller.
    ///
    /// A client can still have calls for a route that was deleted. Its cluster then gets the endpoints
    /// that the labels select.
    pub(crate) fn endpoints(&self, cluster: &Name, caller: &CallerTraits) -> Resource {
        let mut choice = self.router.choose(&caller.labels);
        let wanted = ResourceName::parse(cluster).route;
        if wanted == ResourceName::NO_ROUTE {
            choice.route = None;
        } else {
            let routes = &self.router.rules().routes;
            choice.route = routes.iter().position(|it| *it.name == *wanted).or(choice.route);
        }

        let key = ListKey { cluster: Name::clone(cluster), choice, program: caller.program };
        let mut lists = rt::lock(&self.lists);
        if let Some(list) = lists.get(&key) {
            return list.clone();
        }

        let list = endpoints(cluster, &self.instances, &self.router, &key.choice, key.program);
        let list = Resource::encode(&list);
        if lists.len() < LISTS_MAX {
            lists.insert(key, list.clone());
        }
        list
    }
}
