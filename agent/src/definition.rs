//! Definitions of services and checks, as files and HTTP clients write them.
//!
//! `local.redb` stores these types in encoded form, so changing them requires a new version of the
//! file format.

mod body;
mod check;
mod connect;
mod container;
mod fields;
mod kind;
mod proxy;
mod service;
mod sidecar;

use std::time::Duration;

use model::row::{CheckV1, ServiceV1};
use model::{DEFAULT_NAMESPACE, Name};
use serde::{Deserialize, Serialize};

pub(crate) use check::maintenance_check;
pub use check::{file_check, parse_api_check};
pub use container::ContainerId;
pub(crate) use container::{container_check, pause_check};
pub use fields::whole_number;
pub use model::text::remark::{DefinitionRemark, expected};
pub use service::{
    file_service, file_service_id, file_service_namespace, parse_api_service, tag_warning,
};
pub use sidecar::{NoSidecarPort, SidecarPorts, with_sidecars};
pub(crate) use sidecar::{sidecar_id, sidecar_parent};

/// Reasons why a definition is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DefinitionError {
    /// The body cannot be decoded. Contains the error message in the wording of Go's decoder
    /// (status 400).
    #[error("Request decode failed: {0}")]
    Decode(String),
    /// The definition violates a rule. Contains the error message that Consul returns for it, with
    /// status 400.
    #[error("{0}")]
    Invalid(String),
    /// The definition violates a rule for which Consul returns status 500. Contains the error
    /// message.
    #[error("{0}")]
    Internal(String),
}

/// A service of this node: the row for the catalog and its checks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceDefinition {
    /// Row for the catalog. Its node and its indexes are set when the row is sent to the servers.
    pub service: ServiceV1,
    /// Checks of the service, with their final ids and names.
    pub checks: Vec<CheckDefinition>,
    /// Token for the registration. If it is empty, the agent's token is used.
    pub token: String,
    /// The service in `connect.sidecar_service`. It may still lack its port, token and checks:
    /// [`with_sidecars`] completes it and makes it a definition of its own.
    #[serde(skip)]
    pub sidecar: Option<Box<ServiceDefinition>>,
    /// True if this is the sidecar of another service, and is removed with that service. Not part
    /// of the encoded form: `local.redb` has a table for it.
    #[serde(skip)]
    pub is_sidecar: bool,
    /// The namespace that a file names; empty if it names none. Not part of the encoded form.
    #[serde(skip)]
    pub namespace: Name,
    /// True if a client has registered this in `default` only because the home of its token was
    /// unavailable. Not part of the encoded form: `local.redb` has a table for it.
    #[serde(skip)]
    pub awaits_home: bool,
}

/// A check of this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckDefinition {
    /// Row for the catalog, with its initial status.
    pub check: CheckV1,
    /// How the status is determined.
    pub probe: Probe,
    /// Pause between the end of one probe and the start of the next.
    pub interval: Duration,
    /// Time limit of one probe.
    pub timeout: Duration,
    /// Consecutive successes needed before the status becomes passing.
    pub success_before_passing: u32,
    /// Consecutive failures needed before the status becomes warning.
    pub failures_before_warning: u32,
    /// Consecutive failures needed before the status becomes critical.
    pub failures_before_critical: u32,
    /// The service is deregistered after being critical for this long. Zero disables this.
    pub deregister_critical_after: Duration,
    /// Bytes of output to keep. 0 means the agent's limit.
    pub output_bytes_max: usize,
    /// Token for the registration. If it is empty, the agent's token is used.
    pub token: String,
    /// The namespace that a file names; empty if it names none. Not part of the encoded form.
    #[serde(skip)]
    pub namespace: Name,
    /// True if a client has registered this in `default` only because the home of its token was
    /// unavailable. Not part of the encoded form: `local.redb` has a table for it.
    #[serde(skip)]
    pub awaits_home: bool,
}

/// Returns the namespace of a definition in an agent's files, given the one that it names.
pub fn file_namespace(named: &str) -> &str {
    if named.is_empty() { DEFAULT_NAMESPACE } else { named }
}

impl CheckDefinition {
    /// Returns how many bytes of output to keep, given the agent's limit.
    pub fn output_limit(&self, agent_bytes_max: usize) -> usize {
        match self.output_bytes_max {
            0 => agent_bytes_max,
            own => own.min(agent_bytes_max),
        }
    }
}

/// How a check determines its status.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Probe {
    /// Clients report the status of the check. If there is no report for this long, the check
    /// becomes critical.
    Ttl(Duration),
    /// Opens a TCP connection.
    Tcp {
        /// `host:port`.
        address: String,
        /// Always false. Checks with TLS are [`Probe::Tls`].
        tls: bool,
    },
    /// Sends an HTTP request.
    Http {
        /// URL.
        url: String,
        /// Method.
        method: String,
        /// Headers in order.
        headers: Vec<(String, String)>,
        /// Body.
        body: String,
        /// Do not follow redirects.
        disable_redirects: bool,
        /// Do not verify certificates.
        tls_skip_verify: bool,
        /// Server name for SNI and for verifying the certificate. If it is empty, the host of the
        /// URL is used.
        tls_server_name: String,
    },
    /// Runs a program.
    Command(Vec<String>),
    /// Runs nothing. The check only marks maintenance mode.
    Maintenance,
    /// Opens a TCP connection and does a TLS handshake.
    Tls {
        /// `host:port`.
        address: String,
        /// Which certificates to accept.
        tls: ProbeTls,
    },
    /// Sends an empty UDP datagram to this `host:port`.
    Udp(String),
    /// Calls the health service of a gRPC server.
    Grpc {
        /// `host:port`, or `host:port/service` for one service of the server.
        target: String,
        /// Which certificates to accept. `None` if the server does not use TLS.
        tls: Option<ProbeTls>,
    },
    /// Sends an HTTP/2 ping.
    Http2Ping {
        /// `host:port`.
        address: String,
        /// Which certificates to accept. `None` if the server does not use TLS.
        tls: Option<ProbeTls>,
    },
    /// Runs a program in a Docker container.
    Docker {
        /// Id or name of the container.
        container: String,
        /// Program with its arguments.
        command: Vec<String>,
    },
    /// Reads the state of this systemd unit.
    OsService(String),
    /// Takes the worst status of other checks: those of a node, and those of one of its services.
    Alias {
        /// Name of the node. Empty means this node.
        node: String,
        /// Id of the service. If it is empty, only the checks of the node itself count.
        service: String,
    },
    /// Begins to log in to a database.
    Database {
        /// How to talk to the database.
        protocol: DatabaseKind,
        /// `host:port`.
        address: String,
    },
    /// Runs nothing. The definition has the status that Docker reports for a container.
    Container,
}

impl Probe {
    /// Returns whether the check runs a program that its definition names. Such checks are only
    /// allowed if script checks are enabled.
    pub fn runs_program(&self) -> bool {
        matches!(self, Self::Command(_) | Self::Docker { .. })
    }
}

/// Which certificates of a server a check accepts.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ProbeTls {
    /// Do not verify certificates.
    pub skip_verify: bool,
    /// Server name for SNI and for verifying the certificate. If it is empty, the host of the
    /// address is used.
    pub server_name: String,
}

/// The protocol of a database.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DatabaseKind {
    /// MySQL and MariaDB.
    MySql,
    /// PostgreSQL.
    PostgreSql,
    /// Redis and Valkey.
    Redis,
}

/// Calls [`file_service`] and ignores its warnings.
#[cfg(test)]
pub(crate) fn parse_file_service(
    value: &serde_json::Value,
) -> Result<ServiceDefinition, DefinitionRemark> {
    file_service(value, &mut Vec::new())
}

/// Calls [`file_check`] and ignores its warnings.
#[cfg(test)]
pub(crate) fn parse_file_check(
    value: &serde_json::Value,
) -> Result<CheckDefinition, DefinitionRemark> {
    file_check(value, &mut Vec::new())
}

#[cfg(test)]
mod tests;
