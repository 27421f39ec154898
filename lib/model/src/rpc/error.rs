//! Reasons why a request failed.

use serde::{Deserialize, Serialize};

use super::{ErrorCause, FailureKind};
use crate::command::Rejection;

/// Reasons why a request failed. The error texts are Consul's, because clients match them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RpcError {
    /// No leader was found within the hold time.
    #[error("No cluster leader")]
    NoLeader,
    /// The client agent does not know any server.
    #[error("No known Consul servers")]
    NoServers,
    /// The datacenter is unknown.
    #[error("No path to datacenter")]
    NoPathToDatacenter,
    /// The server cannot answer yet. Either it is a new leader that has not yet applied all entries
    /// from before its election, or it is still starting.
    #[error("Not ready to serve consistent reads")]
    NotReady,
    /// The server is overloaded and rejected the request. Another attempt may succeed later (status
    /// 429).
    #[error("rate limit exceeded, try again later or against a different server")]
    Busy,
    /// The token lacks a permission (status 403). This variant says which one.
    #[error("Permission denied: {0}")]
    PermissionDenied(String),
    /// The token is unknown (status 403).
    #[error("ACL not found")]
    AclNotFound,
    /// The request was rejected by validation or by the state (status 500). The error text is
    /// Consul's.
    #[error("{0}")]
    Rejected(Rejection),
    /// The requested object does not exist (status 404). The error text is Consul's.
    #[error("{0}")]
    NotFound(String),
    /// The request was sent, but then the connection broke or the time ran out. A write may have
    /// been applied.
    #[error("rpc error making call: {0}")]
    Broken(String),
    /// A message was damaged, cut off or too large, or its receiver does not know its operation or version.
    #[error("rpc error making call: {0}")]
    Protocol(String),
    /// The server is shutting down or leaving the cluster.
    #[error("No cluster leader")]
    Leaving,
    /// The request is not allowed (status 403), and Consul has a special text for this case. This
    /// variant contains the text.
    #[error("{0}")]
    Forbidden(String),
}

impl RpcError {
    /// Whether this is the error [`RpcError::disk_full`].
    pub fn is_disk_full(&self) -> bool {
        self.classify() == ErrorCause::DiskFull
    }

    /// Whether this is the error [`RpcError::needs_upgrade`].
    pub fn is_upgrade_needed(&self) -> bool {
        self.classify() == ErrorCause::UpgradeNeeded
    }

    /// Whether this is the error [`RpcError::without_namespaces`].
    pub fn is_without_namespaces(&self) -> bool {
        self.classify() == ErrorCause::WithoutNamespaces
    }

    /// Whether the namespace of the request does not exist.
    pub fn is_missing_namespace(&self) -> bool {
        matches!(self.classify(), ErrorCause::MissingNamespace | ErrorCause::WithoutNamespaces)
    }

    /// Translates a server's error for a login. Servers report too many wrong passwords as
    /// [`Rejection::TooManyOpen`].
    #[must_use]
    pub fn for_login(self) -> Self {
        match self {
            Self::Rejected(Rejection::TooManyOpen) => Self::passwords_limited(),
            other => other,
        }
    }

    /// Creates the error for a reply whose body does not fit the request.
    pub fn unexpected_reply() -> Self {
        Self::Protocol("the server sent an unexpected type of response".to_owned())
    }

    /// Whether this is the error [`RpcError::leader_limited`].
    pub fn is_leader_limited(&self) -> bool {
        self.classify() == ErrorCause::LeaderLimited
    }

    /// Whether the request was rejected because of too many requests. It had no effect, and should
    /// not be sent again at once.
    pub fn is_limited(&self) -> bool {
        matches!(self.kind(), FailureKind::Limited | FailureKind::Overloaded)
    }

    /// Whether the token is unknown, or may not do what was asked (status 403).
    pub fn is_denied(&self) -> bool {
        matches!(self, Self::PermissionDenied(_) | Self::Forbidden(_) | Self::AclNotFound)
    }

    /// Whether another attempt, possibly at another server, may succeed within the hold time.
    /// Writes carry a [`RetryV1`](crate::command::RetryV1), so a write that is sent twice is
    /// applied only once.
    pub fn may_retry(&self) -> bool {
        use FailureKind::{Broken, NoLeader, NotReady, Overloaded};
        matches!(self.kind(), NoLeader | NotReady | Overloaded | Broken)
    }
}
