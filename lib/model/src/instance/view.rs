//! One view of every instance, whichever protocol has registered it. Adapters take address, weight,
//! metadata and health only from here, so that all protocols agree with Consul's API and DNS.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::acl::Resource;
use crate::catalog::protection::{self, METADATA_KEY};
use crate::id::Name;
use crate::row::{
    ClientKindV1, InstanceDetailsV1, InstanceKeyV1, InstanceStatusV1, InstanceWeightV1, NameMap,
    Status,
};
use crate::rpc::Instance;

/// An instance of the catalog with everything that is known about it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogInstance {
    /// Its node, service and checks, as Consul's API shows them.
    pub rows: Instance,
    /// `None` if it was registered through Consul's API.
    pub details: Option<Arc<InstanceDetailsV1>>,
}

impl CatalogInstance {
    /// Returns its node and id.
    pub fn key(&self) -> InstanceKeyV1 {
        let service = &self.rows.service;
        InstanceKeyV1 { node: Name::clone(&service.node), id: Name::clone(&service.id) }
    }

    /// Returns its details if a client of this protocol has registered it.
    pub fn details_of(&self, kind: ClientKindV1) -> Option<&InstanceDetailsV1> {
        self.details.as_deref().filter(|details| details.kind == kind)
    }

    /// Whether an agent has accepted it from a client, and the catalog does not have it in this form.
    pub fn is_provisional(&self) -> bool {
        self.details.as_ref().is_some_and(|details| details.modify_index.0 == 0)
    }

    /// Returns the name of its service.
    pub fn service(&self) -> &Name {
        &self.rows.service.name
    }

    /// Returns its own address, or else that of its node.
    pub fn address(&self) -> &Name {
        let own = &self.rows.service.address;
        if own.is_empty() { &self.rows.node.address } else { own }
    }

    /// Returns its port; 0 if it has none.
    pub fn port(&self) -> u16 {
        self.rows.service.port
    }

    /// Returns its weight in DNS, or the fraction from which that was rounded.
    pub fn weight(&self) -> f64 {
        let weights = self.rows.service.weights;
        let has_warning = self.rows.checks.iter().any(|check| check.status == Status::Warning);
        let whole = if has_warning { weights.warning } else { weights.passing };
        let exact = self.details.as_ref().map(|details| details.effective_weight());
        exact.filter(|it| it.rounded() == whole).map_or(whole.into(), InstanceWeightV1::number)
    }

    /// Returns the metadata of its service, and the pairs that Consul's rules forbid there.
    pub fn metadata(&self) -> NameMap {
        let shared = self.rows.service.meta.clone().unwrap_or_default();
        let Some(details) = &self.details else { return shared };
        let (own, hidden) = details.split_metadata();
        // A threshold from the settings of the service is not metadata of the instance.
        let is_shown = |key: &str| key != METADATA_KEY || own.contains_key(key);
        hidden.into_iter().chain(shared.into_iter().filter(|(key, _)| is_shown(key))).collect()
    }

    /// Whether no check is critical, apart from those of maintenance mode.
    pub fn is_healthy(&self) -> bool {
        let mut critical = self.rows.checks.iter().filter(|it| it.status == Status::Critical);
        critical.all(|check| protection::is_maintenance_check(&check.id))
    }

    /// Whether it or its node is in maintenance mode.
    pub fn is_taken_out(&self) -> bool {
        protection::in_maintenance(&self.rows)
    }

    /// Returns health and maintenance as one status. Maintenance comes first, as in Consul.
    pub fn status(&self) -> InstanceStatusV1 {
        if self.is_taken_out() {
            InstanceStatusV1::OutOfService
        } else if self.is_healthy() {
            InstanceStatusV1::Up
        } else {
            self.details.as_ref().and_then(|it| it.failure()).unwrap_or(InstanceStatusV1::Down)
        }
    }

    /// Whether it belongs to an application, and neither to the mesh nor to the servers.
    pub fn is_application(&self) -> bool {
        self.rows.service.kind.is_empty()
            && (&**self.service() != "consul" || self.details.is_some())
    }

    /// Whether a token may see it. `reads` says whether the token may read an object. The node of
    /// an instance with details only stands for its address, and needs no permission.
    pub fn is_readable(&self, reads: impl Fn(Resource, &str) -> bool) -> bool {
        reads(Resource::Service, self.service())
            && (self.details.is_some() || reads(Resource::Node, &self.rows.node.name))
    }
}
