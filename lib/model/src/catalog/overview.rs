//! Nodes with everything on them, and numbers of healthy and unhealthy objects. Web UIs for Consul
//! show both (`/v1/internal/ui`).

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::Name;
use crate::row::{CheckV1, NodeV1, ServiceV1, Status};
use crate::rpc::Instance;

/// A node with its services and checks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FullNode {
    /// The node.
    pub node: Arc<NodeV1>,
    /// Services on the node, sorted by id.
    pub services: Vec<Arc<ServiceV1>>,
    /// Checks of the node and of its services, sorted by id.
    pub checks: Vec<Arc<CheckV1>>,
}

impl FullNode {
    /// Returns the service instances on this node. Each instance comes with the checks of the node,
    /// followed by its own checks.
    pub fn instances(&self) -> impl Iterator<Item = Instance> {
        let mut by_service: BTreeMap<String, Vec<&Arc<CheckV1>>> = BTreeMap::new();
        for check in &self.checks {
            by_service.entry(check.service_id.to_ascii_lowercase()).or_default().push(check);
        }
        self.services.iter().map(move |service| {
            let lists = [by_service.get(""), by_service.get(&service.id.to_ascii_lowercase())];
            Instance {
                node: Arc::clone(&self.node),
                service: Arc::clone(service),
                checks: lists.into_iter().flatten().flatten().copied().cloned().collect(),
            }
        })
    }
}

/// Numbers of objects with each status.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusCounts {
    /// Number of passing objects.
    pub passing: u64,
    /// Number of objects in warning state.
    pub warning: u64,
    /// Number of critical objects.
    pub critical: u64,
}

impl StatusCounts {
    /// Counts an object with this status.
    pub fn add(&mut self, status: Status) {
        match status {
            Status::Passing => self.passing += 1,
            Status::Warning => self.warning += 1,
            Status::Critical => self.critical += 1,
        }
    }

    /// Returns the number of all objects.
    pub fn total(&self) -> u64 {
        self.passing.saturating_add(self.warning).saturating_add(self.critical)
    }
}

/// Health of everything in the catalog. A node or a service instance has the worst status of its
/// checks. If it has no checks, it is passing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogHealth {
    /// Numbers of nodes with each status. Only checks of the nodes themselves count, not those of
    /// their services.
    pub nodes: StatusCounts,
    /// For each service, the numbers of its instances with each status. Only the checks of the
    /// instances themselves count, not those of their nodes. Sorted by the name of the service.
    pub services: Vec<(Name, StatusCounts)>,
    /// For each check name, the numbers of checks with each status. Sorted by the name of the
    /// check.
    pub checks: Vec<(Name, StatusCounts)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_have_the_checks_of_the_node_and_their_own() {
        let check = |id: &str, service: &str| {
            let service_id = service.into();
            Arc::new(CheckV1 { id: id.into(), service_id, ..CheckV1::default() })
        };
        let service = |id: &str| Arc::new(ServiceV1 { id: id.into(), ..ServiceV1::default() });
        let node = FullNode {
            node: Arc::default(),
            services: vec![service("db"), service("web")],
            checks: vec![check("a", "web"), check("b", "db"), check("c", ""), check("d", "WEB")],
        };
        let found: Vec<(String, Vec<String>)> = node
            .instances()
            .map(|row| {
                let checks = row.checks.iter().map(|check| check.id.to_string()).collect();
                (row.service.id.to_string(), checks)
            })
            .collect();
        let of = |id: &str, checks: &[&str]| {
            (id.to_owned(), checks.iter().map(|id| (*id).to_owned()).collect())
        };
        assert_eq!(found, [of("db", &["c", "b"]), of("web", &["c", "a", "d"])]);
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test is about time")]
    fn instances_of_a_full_node_take_linear_time() {
        let ids = || (0..50_000).map(|number| Name::from(format!("service-{number}")));
        let check = |service_id| Arc::new(CheckV1 { service_id, ..CheckV1::default() });
        let node = FullNode {
            node: Arc::default(),
            services: ids().map(|id| Arc::new(ServiceV1 { id, ..ServiceV1::default() })).collect(),
            checks: ids().map(check).collect(),
        };
        let began = std::time::Instant::now();
        for instance in node.instances() {
            assert_eq!(instance.checks.len(), 1);
            assert!(began.elapsed().as_secs() < 15, "comparing all pairs takes minutes");
        }
    }
}
