//! Why an instance, a node or a session has ended.

use serde::{Deserialize, Serialize};

/// The names under which tasks of the leader write log entries. The state derives causes from them, so
/// they must never change.
pub mod duty {
    /// Follows the members of gossip.
    pub const RECONCILE: &str = "reconcile";
    /// Ends sessions.
    pub const SESSION_TTL: &str = "session-ttl";
    /// Ends catalog leases.
    pub const LEASE_TTL: &str = "lease-ttl";
    /// Ends the leases of the clients of other protocols.
    pub const CLIENT_LEASE_TTL: &str = "client-lease-ttl";
    /// Shows the providers among the znodes in the catalog.
    pub const ZNODE_SERVICES: &str = "znode-services";
}

/// Why an instance, a node or a session has ended.
#[expect(missing_docs, reason = "`words` describes each")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CauseV1 {
    Request,
    Agent,
    AgentRequest,
    CriticalTooLong,
    Reload,
    ContainerGone,
    UnknownToAgent,
    TtlExpired,
    ClientSilent,
    ClientRequest,
    ZnodeGone,
    NodeLeft,
    NodeReaped,
    NodeFailed,
    CheckFailed,
}

impl CauseV1 {
    /// The causes that only an agent knows. The reason of its log entry is their name.
    pub const OF_AGENTS: [Self; 5] = [
        Self::AgentRequest,
        Self::CriticalTooLong,
        Self::Reload,
        Self::ContainerGone,
        Self::UnknownToAgent,
    ];

    /// Returns the name in JSON and in log entries, which never changes.
    pub fn name(self) -> &'static str {
        self.words().0
    }

    /// Returns the explanation for people.
    pub fn text(self) -> &'static str {
        self.words().1
    }

    fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Request => ("request", "a request to the servers"),
            Self::Agent => ("agent", "its agent removed it"),
            Self::AgentRequest => ("agent-request", "a request at its agent"),
            Self::CriticalTooLong => {
                ("critical-too-long", "critical for longer than deregister_critical_service_after")
            }
            Self::Reload => ("reload", "the files of its agent no longer define it"),
            Self::ContainerGone => ("container-gone", "its container stopped or changed"),
            Self::UnknownToAgent => ("unknown-to-agent", "the agent of its node does not have it"),
            Self::TtlExpired => ("ttl-expired", "its TTL expired"),
            Self::ClientSilent => ("client-silent", "its client disconnected or fell silent"),
            Self::ClientRequest => {
                ("client-request", "a request through Nacos's, Eureka's or Polaris's API")
            }
            Self::ZnodeGone => ("znode-gone", "its znode was deleted"),
            Self::NodeLeft => ("node-left", "the node left the cluster"),
            Self::NodeReaped => ("node-reaped", "the node had failed, and did not return"),
            Self::NodeFailed => ("node-failed", "the node failed, or its agent stopped"),
            Self::CheckFailed => ("check-failed", "one of its checks failed or was removed"),
        }
    }
}
