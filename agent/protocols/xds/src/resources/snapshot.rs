//! A service at one time, which all its clients share.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;

use cluster::traffic::{RouteChoice, ServiceRouter};
use model::Name;
use model::catalog::protection::{HealthyThreshold, ProtectionDecision};
use model::instance::CatalogInstance;
use model::row::Status;
use model::rpc::Instance;

use super::endpoints::{ListedInstance, endpoints};
use super::{Resource, ResourceName};
use crate::messages::listed_endpoint::State;

/// Maximum number of lists of endpoints that are kept for one snapshot.
const LISTS_MAX: usize = 256;

/// Usual size of an encoded endpoint, in bytes.
const ENDPOINT_BYTES: usize = 28;

/// The instances and the rules of a service.
pub(crate) struct ServiceSnapshot {
    /// In the order of their addresses, which differ.
    instances: Vec<ListedInstance>,
    pub(crate) router: ServiceRouter,
    /// The lists of endpoints that clients have asked for, by the names of their clusters.
    lists: Mutex<BTreeMap<(Name, RouteChoice), Resource>>,
}

impl ServiceSnapshot {
    /// Leaves out instances without an IP address or a port, for which clients would reject the whole
    /// list. `threshold` applies unless the service has its own.
    pub(crate) fn new(
        found: &[CatalogInstance],
        router: ServiceRouter,
        threshold: HealthyThreshold,
    ) -> Self {
        let applications = || found.iter().filter(|it| it.is_application());
        let rows: Vec<Instance> = applications().map(|it| it.rows.clone()).collect();
        let passes = |it: &Instance| it.checks.iter().all(|it| it.status != Status::Critical);
        let is_protected = ProtectionDecision::decide(&rows, threshold, passes).active;
        let listed = applications().zip(rows).filter_map(|(instance, rows)| {
            let ip: IpAddr = instance.address().parse().ok().filter(|_| instance.port() != 0)?;
            let state = if instance.is_taken_out() {
                State::Draining
            } else if is_protected || instance.is_healthy() {
                State::Healthy
            } else {
                State::Unhealthy
            };
            let address = SocketAddr::new(ip, instance.port());
            Some(ListedInstance { rows, address, state, weight: instance.weight() })
        });
        let mut instances: Vec<ListedInstance> = listed.collect();
        // Clients also reject a list that has an address twice. A healthy instance comes first.
        instances.sort_by_key(|it| (it.address, it.state));
        instances.dedup_by_key(|it| it.address);
        Self { instances, router, lists: Mutex::default() }
    }

    /// Whether all clients would get the same from both snapshots. Without rules, the outputs of checks
    /// and the metadata make no difference.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let has_rules = self.router.rules().selects_instances();
        let is_equal = |(a, b): (&ListedInstance, &ListedInstance)| {
            (a.address, a.state, a.weight) == (b.address, b.state, b.weight)
                && (!has_rules || a.rows == b.rows)
        };
        self.router.version() == other.router.version()
            && self.instances.len() == other.instances.len()
            && self.instances.iter().zip(&other.instances).all(is_equal)
    }

    /// Returns about how many bytes a client gets for this snapshot.
    pub(crate) fn estimated_bytes(&self) -> usize {
        self.instances.len() * ENDPOINT_BYTES
    }

    /// Returns the endpoints of a cluster for a caller with these labels.
    ///
    /// A client can still have calls for a route that was deleted. Its cluster then gets the endpoints
    /// that the labels select.
    pub(crate) fn endpoints(&self, cluster: &Name, labels: &[(Name, Name)]) -> Resource {
        let mut choice = self.router.choose(labels);
        let wanted = ResourceName::parse(cluster).route;
        if wanted == ResourceName::NO_ROUTE {
            choice.route = None;
        } else {
            let routes = &self.router.rules().routes;
            choice.route = routes.iter().position(|it| *it.name == *wanted).or(choice.route);
        }
        let key = (Name::clone(cluster), choice);
        let mut lists = rt::lock(&self.lists);
        if let Some(list) = lists.get(&key) {
            return list.clone();
        }
        let list = Resource::encode(&endpoints(cluster, &self.instances, &self.router, &key.1));
        if lists.len() < LISTS_MAX {
            lists.insert(key, list.clone());
        }
        list
    }
}
