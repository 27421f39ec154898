//! The contents of an agent's statements about its instances.

use std::sync::Arc;

use bytes::Bytes;
use model::Name;
use model::catalog::compare::{IgnoredCheckFields, same_check};
use model::instance::CatalogInstance;
use model::row::{CheckV1, InstanceKeyV1, NodeV1, ServiceV1};
use serde::{Deserialize, Serialize};

use crate::wire::StatementVersion;

/// Maximum length of a check's output in a statement, in bytes.
const OUTPUT_BYTES_MAX: usize = 256;

/// Everything that is registered on this agent's node in one namespace.
#[derive(Debug, Clone, Default)]
pub struct LocalOffer {
    /// The namespace.
    pub namespace: Name,
    /// The node.
    pub node: Arc<NodeV1>,
    /// The checks of the node itself, without `serfHealth`.
    pub checks: Vec<Arc<CheckV1>>,
    /// The services.
    pub services: Vec<LocalService>,
}

/// A service on an agent's node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalService {
    /// The service.
    pub service: Arc<ServiceV1>,
    /// Its own checks.
    pub checks: Vec<Arc<CheckV1>>,
}

/// The changes that clients of Nacos and Eureka have made to one service through this agent, and
/// that the catalog does not know yet, and the instances whose clients this agent hears.
///
/// If several agents or the catalog know the same instance, the latest change counts: `updated_ms`
/// of the details, or `removed_ms`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientOffer {
    /// The instances that were registered or changed, or are heard. Each has details.
    pub instances: Vec<CatalogInstance>,
    /// The instances that were removed.
    pub removed: Vec<RemovedInstance>,
}

/// An instance of Nacos or Eureka that was removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedInstance {
    /// The instance.
    pub key: InstanceKeyV1,
    /// Name of its service.
    pub service: Name,
    /// Time of the removal, in Unix milliseconds, or one of the three times that stand for no removal.
    pub removed_ms: u64,
}

/// What another agent wants this one to keep, in case it is lost before a leader is back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerBackup {
    pub(crate) version: StatementVersion,
    /// The bytes of [`PeerHandle::offer_backup`](crate::PeerHandle::offer_backup).
    pub content: Bytes,
}

/// Names of services with their tags, both sorted.
pub(crate) type ServiceNames = Vec<(Name, Vec<Name>)>;

/// All that one agent says about one topic. A statement without services means that the agent has
/// none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StatementBody {
    /// The agent's node. `None` in the list of names.
    pub(crate) node: Option<Arc<NodeV1>>,
    pub(crate) node_checks: Vec<Arc<CheckV1>>,
    pub(crate) services: Vec<LocalService>,
    pub(crate) clients: ClientOffer,
    /// In the list of names: the services of which the agent is a directory.
    pub(crate) names: ServiceNames,
}

impl RemovedInstance {
    /// The time of [`RemovedInstance::silent`].
    pub(crate) const SILENT_MS: u64 = 0;
    /// The time of [`RemovedInstance::unconfirmed`].
    pub(crate) const UNCONFIRMED_MS: u64 = 1;

    /// Whether a client has removed the instance. Otherwise, this only says how well it is heard.
    pub(crate) fn is_removal(&self) -> bool {
        self.removed_ms > Self::UNCONFIRMED_MS
    }

    /// Says of an offered instance that this agent expects no heartbeats just now, so that it may have
    /// ended unnoticed.
    pub fn unconfirmed(instance: &CatalogInstance) -> Self {
        Self { removed_ms: Self::UNCONFIRMED_MS, ..Self::silent(instance) }
    }

    /// Says that an instance's heartbeats no longer reach this agent. This removes it only if no other
    /// agent hears it.
    pub fn silent(instance: &CatalogInstance) -> Self {
        Self {
            key: instance.key(),
            service: Name::clone(instance.service()),
            removed_ms: Self::SILENT_MS,
        }
    }
}

impl PeerBackup {
    /// Compares two backups of the same agent.
    pub fn is_newer_than(&self, other: &Self) -> bool {
        self.version > other.version
    }
}

impl ClientOffer {
    /// Whether there are no changes.
    pub fn is_empty(&self) -> bool {
        self.instances.is_empty() && self.removed.is_empty()
    }
}

impl StatementBody {
    /// Returns the rows of all services, including those of clients.
    pub(crate) fn service_rows(&self) -> impl Iterator<Item = &ServiceV1> {
        let clients = self.clients.instances.iter().map(|it| &*it.rows.service);
        self.services.iter().map(|it| &*it.service).chain(clients)
    }

    /// Cuts long outputs of checks, so that most statements fit into a datagram.
    pub(crate) fn shorten_outputs(&mut self) {
        let of_services = self.services.iter_mut().flat_map(|it| &mut it.checks);
        for check in self.node_checks.iter_mut().chain(of_services) {
            if check.output.len() > OUTPUT_BYTES_MAX {
                let end = check.output.floor_char_boundary(OUTPUT_BYTES_MAX);
                let output = Name::from(&check.output[..end]);
                Arc::make_mut(check).output = output;
            }
        }
    }
}

/// Whether two rows of a check are equal except for their outputs, which may change at every run.
pub(crate) fn same_result(one: &CheckV1, other: &CheckV1) -> bool {
    same_check(one, other, IgnoredCheckFields { output: true, ..IgnoredCheckFields::default() })
}

/// Like [`same_result`], for lists in the same order.
pub(crate) fn same_results(one: &[Arc<CheckV1>], other: &[Arc<CheckV1>]) -> bool {
    one.len() == other.len() && one.iter().zip(other).all(|(one, other)| same_result(one, other))
}

/// Returns the names for which a token needs `service:write` to register a service: its own, and
/// that of the service to which it forwards.
pub(crate) fn names_of(service: &ServiceV1) -> impl Iterator<Item = Name> + use<> {
    let destination = service.proxy_destination().map(Name::from);
    std::iter::once(Name::clone(&service.name)).chain(destination)
}
