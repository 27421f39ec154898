//! Everything that a template can learn about the world: its reads, their answers, and facts about
//! the machine.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::catalog::protection::HealthyThreshold;
use model::connect::LeafCertificate;
use model::row::AppFileIdV1;
use model::rpc::{Body, Op};
use model::{LogIndex, Name};

use crate::interface::InterfaceAddress;
use crate::vault::{VaultAnswer, VaultRequest};

/// Data that a template needs.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
pub enum DataRequest {
    /// Keys, services, nodes, datacenters or a prepared query. `dc` is empty for our datacenter, and `namespace` for that
    /// of the token.
    Cluster { op: Op, dc: Name, namespace: Name },
    /// A file of the configuration centre, with the content that this node should have.
    AppFile { file: AppFileIdV1, namespace: Name },
    /// The certificate and the key of this service.
    Leaf(Name),
    /// The roots of the certificate authority.
    CaRoots,
    /// A file on this machine, which must be inside the folder `sandbox` if there is one.
    File { path: String, sandbox: Option<String> },
    /// Whether this path exists on this machine.
    FileExists(String),
    /// The IP addresses of a host.
    Addresses(String),
    /// The SRV records of a DNS name.
    SrvRecords(String),
    /// A secret, or a list of secrets.
    Vault(VaultRequest),
}

/// The result of a [`DataRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DataAnswer {
    /// For [`DataRequest::Cluster`].
    Rows(Arc<Body>),
    /// The last answer to a read that cannot be repeated now, for this reason. The template uses it.
    Outdated(Box<DataAnswer>, String),
    /// For [`DataRequest::AppFile`]; `None` if the file does not exist.
    AppFile(Option<AppFile>),
    /// For [`DataRequest::Leaf`].
    Leaf(Arc<LeafCertificate>),
    /// For [`DataRequest::CaRoots`].
    CaRoots(Vec<CaRoot>),
    /// For [`DataRequest::File`].
    File(Bytes),
    /// For [`DataRequest::FileExists`].
    FileExists(bool),
    /// For [`DataRequest::Addresses`].
    Addresses(Vec<IpAddr>),
    /// For [`DataRequest::SrvRecords`].
    SrvRecords(Vec<SrvRecord>),
    /// For [`DataRequest::Vault`].
    Vault(VaultAnswer),
    /// No server has answered so far, for this reason. The template waits.
    Unavailable(String),
    /// The read was refused or has failed, for this reason. So does the template.
    Failed(String),
}

impl DataAnswer {
    /// Returns the answer for rows from a server. `is_filtered` says whether rows were left out
    /// because the token may not read them. If that leaves none, the read has failed.
    pub fn of_rows(mut rows: Body, is_filtered: bool) -> Self {
        // Servers shuffle the result of a prepared query, which is no change.
        if let Body::PreparedQueryOutcome(outcome) = &mut rows {
            outcome.instances.sort_by_key(|row| (row.node.name.clone(), row.service.id.clone()));
        }

        let answer = Self::Rows(Arc::new(rows));
        match answer.is_empty_list() && is_filtered {
            true => Self::Failed("the token may read none of the results".into()),
            false => answer,
        }
    }

    /// Whether this is an answer without rows, of a kind that servers filter for the token.
    pub fn is_empty_list(&self) -> bool {
        let Self::Rows(rows) = self else { return false };
        match &**rows {
            Body::KvEntries(rows) => rows.is_empty(),
            Body::Nodes(rows) => rows.is_empty(),
            Body::Services(rows) => rows.is_empty(),
            Body::Instances(rows) => rows.is_empty(),
            Body::PreparedQueryOutcome(outcome) => outcome.instances.is_empty(),
            Body::Node(node) => node.is_none(),
            _ => false,
        }
    }

    /// Returns the service whose instances a prepared query has looked for, if this is its result.
    pub fn queried_service(&self) -> Option<&Name> {
        let Self::Rows(rows) = self else { return None };
        let Body::PreparedQueryOutcome(outcome) = &**rows else { return None };
        Some(&outcome.service)
    }
}

/// The content of a file of the configuration centre.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppFile {
    /// The bytes, as they were published.
    pub content: Bytes,
    /// Whether the format of the file is `properties`.
    pub is_properties: bool,
    /// Whether the content must stay out of messages.
    pub is_secret: bool,
    /// The release that has this content. An agent reports it as installed; rendering ignores it.
    pub origin: Option<AppFileOrigin>,
}

/// Names the release of an [`AppFile`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppFileOrigin {
    /// Namespace of the file.
    pub namespace: Name,
    /// Number of the release.
    pub release: u64,
    /// Hash of its content.
    pub hash: [u8; 32],
    /// Id of the grey rule that chose it; empty if none.
    pub rule: Name,
}

/// A root of the certificate authority.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "Consul's API defines the fields")]
pub struct CaRoot {
    pub id: Name,
    pub name: Name,
    pub cert_pem: Name,
    pub is_active: bool,
    pub create_index: LogIndex,
    pub modify_index: LogIndex,
}

/// A DNS record that names a server (RFC 2782).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "RFC 2782 defines the fields")]
pub struct SrvRecord {
    pub target: String,
    pub port: u16,
    pub priority: u16,
    pub weight: u16,
}

/// The answers that are known so far.
pub type KnownAnswers = HashMap<DataRequest, DataAnswer>;

/// Facts about the node that renders templates.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct HostFacts {
    /// Name of the node.
    pub node: String,
    /// Name of the node's datacenter.
    pub datacenter: String,
    /// The protection threshold of services that have none of their own.
    pub protection_threshold: HealthyThreshold,
    /// The environment variables.
    pub environment: BTreeMap<String, String>,
    /// The addresses of the machine.
    pub interfaces: Vec<InterfaceAddress>,
    /// Whether errors may quote secrets, because their reader would also get the output.
    pub shows_secrets: bool,
}

// The environment can contain secrets.
impl fmt::Debug for HostFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("node", &self.node).finish_non_exhaustive()
    }
}

/// The inputs of one rendering.
#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    /// The answers to earlier renderings' reads.
    pub answers: &'a KnownAnswers,
    /// The node.
    pub host: &'a HostFacts,
    /// The time since 1970.
    pub now: Duration,
    /// Tells whether the rendering has taken too long, and must stop.
    pub is_overdue: &'a dyn Fn() -> bool,
}
