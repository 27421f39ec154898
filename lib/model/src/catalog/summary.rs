//! Sums up the catalog for web UIs. A server does this, so that the bytes of a reply follow the size of
//! the summary and not that of the catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::overview::{FullNode, StatusCounts};
use super::protection::in_maintenance;
use crate::id::Name;
use crate::row::{CheckV1, ServiceV1, Status};
use crate::rpc::Instance;

/// The metadata key with which other systems mark the services that they register.
const EXTERNAL_SOURCE: &str = "external-source";

/// The service that the leader registers for each server.
const SERVER_SERVICE: &str = "consul";

/// The part of the summary that a read asks for.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SummaryScope {
    /// All services.
    Services,
    /// A service, those that it calls and those that call it, with the connections between them.
    Neighbours(Name),
    /// All services without their tags, all nodes, and the checks that are not passing. A service lists
    /// only those of its nodes whose own checks are not passing, unless it is that of the servers.
    Health,
}

/// Content of [`Body::CatalogSummary`](crate::rpc::Body::CatalogSummary). The lists that a
/// [`SummaryScope`] does not name are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogSummary {
    /// Sorted by name.
    pub services: Vec<ServiceSummary>,
    /// Pairs of services. The proxies of the first service connect it to the second one.
    pub upstreams: Vec<(Name, Name)>,
    /// The name of each node, with the number of its instances.
    pub nodes: Vec<(Name, u64)>,
    /// The checks that are not passing.
    pub failing: Vec<Arc<CheckV1>>,
}

/// Summary of all instances of a service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSummary {
    /// Name of the service.
    pub name: Name,
    /// Kind of its instances.
    pub kind: Name,
    /// The tags of all instances.
    pub tags: BTreeSet<Name>,
    /// Name of the node of each instance.
    pub nodes: Vec<Name>,
    /// The systems that have registered instances.
    pub external_sources: BTreeSet<Name>,
    /// Numbers of checks, with those of the nodes and of the service's proxies.
    pub checks: StatusCounts,
    /// Numbers of instances that are not in maintenance mode, by the status of their worst check.
    pub health: StatusCounts,
    /// Number of the other instances.
    pub in_maintenance: u64,
    /// Whether an instance joins the mesh without a proxy.
    pub connect_native: bool,
    /// Number of the service's sidecar proxies.
    pub proxies: u64,
    /// Number of those that are transparent.
    pub transparent_proxies: u64,
}

/// The parts of a proxy's settings that say which services it connects.
#[derive(Debug, Deserialize)]
struct ProxyLinks {
    #[serde(rename = "DestinationServiceName", default)]
    destination: String,
    #[serde(rename = "Mode", default)]
    mode: String,
    #[serde(rename = "Upstreams", default)]
    upstreams: Vec<Upstream>,
}

#[derive(Debug, Deserialize)]
struct Upstream {
    #[serde(rename = "DestinationType", default)]
    kind: String,
    #[serde(rename = "DestinationName", default)]
    name: String,
}

#[derive(Default)]
struct SummaryBuilder {
    services: BTreeMap<Name, ServiceSummary>,
    upstreams: BTreeSet<(Name, Name)>,
    /// The node of the last instance, and its checks that each service has counted.
    counted: (Name, BTreeSet<(Name, Name)>),
}

impl CatalogSummary {
    /// Sums up these nodes, with the instances for which `is_selected` holds.
    pub fn of(
        nodes: &[FullNode],
        scope: &SummaryScope,
        is_selected: &dyn Fn(&Instance) -> bool,
    ) -> Self {
        let mut builder = SummaryBuilder::default();
        nodes
            .iter()
            .flat_map(FullNode::instances)
            .filter(is_selected)
            .for_each(|it| builder.add(&it));
        let mut summary =
            Self { services: builder.services.into_values().collect(), ..Self::default() };
        match scope {
            SummaryScope::Services => {}
            SummaryScope::Neighbours(name) => summary.keep_neighbours(name, builder.upstreams),
            SummaryScope::Health => summary.keep_health(nodes),
        }
        summary
    }

    /// Returns the summary of a service.
    pub fn service(&self, name: &str) -> Option<&ServiceSummary> {
        let at = self.services.binary_search_by(|service| (*service.name).cmp(name));
        self.services.get(at.ok()?)
    }

    /// Returns the size of the summary as a number of rows. Sixteen names count as one.
    pub fn row_count(&self) -> usize {
        let names: usize = self.services.iter().map(|service| service.nodes.len()).sum();
        self.services.len() + self.failing.len() + (names + self.nodes.len()).div_ceil(16)
    }

    fn keep_neighbours(&mut self, name: &Name, upstreams: BTreeSet<(Name, Name)>) {
        self.upstreams
            .extend(upstreams.into_iter().filter(|(from, to)| from == name || to == name));
        let named: BTreeSet<&Name> =
            self.upstreams.iter().flat_map(|(from, to)| [from, to]).collect();
        self.services.retain(|service| service.name == *name || named.contains(&service.name));
    }

    fn keep_health(&mut self, nodes: &[FullNode]) {
        let mut unhealthy = BTreeSet::new();
        for full in nodes {
            self.nodes.push((Name::clone(&full.node.name), full.services.len() as u64));
            for check in full.checks.iter().filter(|check| check.status != Status::Passing) {
                unhealthy.extend(check.service_id.is_empty().then_some(&full.node.name));
                self.failing.push(Arc::clone(check));
            }
        }
        for service in &mut self.services {
            service.tags.clear();
            if &*service.name != SERVER_SERVICE {
                service.nodes.retain(|node| unhealthy.contains(node));
            }
        }
    }
}

impl ServiceSummary {
    /// Returns the number of instances.
    pub fn instance_count(&self) -> u64 {
        self.health.total().saturating_add(self.in_maintenance)
    }

    /// Whether the service has proxies, and all of them are transparent. Web UIs warn if one is not.
    pub fn is_transparent(&self) -> bool {
        self.proxies > 0 && self.transparent_proxies == self.proxies
    }
}

impl ProxyLinks {
    /// Returns the links of a sidecar proxy; `None` for all other instances.
    fn of(service: &ServiceV1) -> Option<Self> {
        let json = service.proxy_json.as_deref().filter(|_| &*service.kind == "connect-proxy")?;
        serde_json::from_str(json).ok()
    }
}

impl SummaryBuilder {
    /// Adds an instance. Those of one node must follow each other.
    fn add(&mut self, instance: &Instance) {
        let service = &*instance.service;
        if self.counted.0 != instance.node.name {
            self.counted = (Name::clone(&instance.node.name), BTreeSet::new());
        }
        if let Some(proxy) = ProxyLinks::of(service) {
            let destination = Name::from(proxy.destination);
            // Leave out upstreams that are prepared queries, because only the execution of a query
            // shows which service it selects.
            let services = proxy.upstreams.into_iter().filter(|to| to.kind != "prepared_query");
            self.upstreams.extend(services.map(|to| (Name::clone(&destination), to.name.into())));
            let summary = self.count_checks(&destination, instance);
            summary.proxies += 1;
            summary.transparent_proxies += u64::from(proxy.mode == "transparent");
        }
        let summary = self.count_checks(&service.name, instance);
        summary.kind.clone_from(&service.kind);
        summary.tags.extend(service.tags.iter().cloned());
        summary.nodes.push(Name::clone(&instance.node.name));
        let source = service.meta.as_ref().and_then(|meta| meta.get(EXTERNAL_SOURCE));
        summary.external_sources.extend(source.cloned());
        summary.connect_native |= service.connect_native;
        if in_maintenance(instance) {
            summary.in_maintenance += 1;
        } else {
            let worst = instance.checks.iter().map(|check| check.status).max();
            summary.health.add(worst.unwrap_or(Status::Passing));
        }
    }

    /// Adds the checks of an instance to a service, and returns its summary. A check of the node counts
    /// once, however many instances are on the node.
    fn count_checks(&mut self, name: &Name, instance: &Instance) -> &mut ServiceSummary {
        let new = || ServiceSummary { name: Name::clone(name), ..ServiceSummary::default() };
        let summary = self.services.entry(Name::clone(name)).or_insert_with(new);
        for check in &instance.checks {
            if self.counted.1.insert((Name::clone(name), Name::clone(&check.id))) {
                summary.checks.add(check.status);
            }
        }
        summary
    }
}
