//! The actions that a connection asks of its driver.

use bytes::Bytes;
use model::Name;
use model::acl::Access;
use model::rpc::{Consistency, RpcError};
use model::znode::ZnodeOp;

/// Work for the driver of a [`Session`](crate::Session). A renewal can run next to one other action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DriverAction {
    /// Send this operation with the connection's token, and pass the result to
    /// [`Session::on_reply`](crate::Session::on_reply).
    Send(ZnodeOp, Consistency),
    /// Renew the lease with this id, and pass the result to
    /// [`Session::on_renewal`](crate::Session::on_renewal).
    Renew(u64),
    /// Check a scheme and its credentials, and pass the result to
    /// [`Session::on_authentication`](crate::Session::on_authentication).
    Authenticate(Name, Bytes),
    /// Answer the next message of SASL, and pass the result on in the same way.
    Sasl(Bytes),
    /// Pass the table of the connection's token to [`Session::on_table`](crate::Session::on_table).
    JoinTable,
    /// Send the rest of the output, and close the connection.
    Close(CloseReason),
}

/// The result of [`DriverAction::Authenticate`] and [`DriverAction::Sasl`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoginResult {
    /// The credentials are accepted.
    Accepted {
        /// The digest or [`identity`](model::znode::identity) that they stand for.
        id: Option<Name>,
        /// The last message of SASL, which shows that the server knows the password too.
        proof: Option<Bytes>,
        /// Whether the connection has another token from now on.
        has_new_token: bool,
        /// Whether the ACLs of znodes do not apply to the connection's token.
        is_super: bool,
        /// Whether this login, as the creator of a znode, stands for all whom Muster's rules allow.
        means_rules: bool,
    },
    /// The next message of SASL, or `None` if SASL is not offered.
    Challenge(Option<Bytes>),
    /// The scheme is unknown, or the credentials are wrong. Clients do not try again.
    Refused,
    /// The credentials cannot be checked now.
    Unavailable(RpcError),
}

/// A request that has got `NoAuth`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedRequest {
    /// The path that it names.
    pub path: Name,
    /// The access to that path that Muster's rules must allow.
    pub access: Access,
}

/// Why a connection ends. Only the first two end its session too.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the texts describe the variants")]
pub enum CloseReason {
    #[error("the client has closed its session")]
    SessionClosed,
    #[error("the session has expired, or its password is wrong")]
    Expired,
    #[error("the client has closed the connection")]
    Disconnected,
    #[error("the session has moved to another connection")]
    Moved,
    #[error("the client has sent nothing for too long")]
    Silent,
    #[error("the leader has not confirmed the session in time")]
    Unconfirmed,
    #[error("a packet is malformed, or larger than zookeeper.max_packet_bytes")]
    Malformed,
    #[error("the client has seen a zxid that this cluster has not reached; restart the client")]
    FromFuture,
    #[error("the client's credentials were refused")]
    AuthFailed,
    #[error("the client has got another token, and must set its watches again")]
    NewToken,
    #[error("the client has too many watches")]
    TooManyWatches,
    #[error("the client does not read its events")]
    TooManyEvents,
    #[error("a request to the servers has failed: {0}")]
    Unavailable(RpcError),
}

impl CloseReason {
    /// Returns the name for metrics.
    pub fn label(&self) -> &'static str {
        match self {
            Self::SessionClosed | Self::Disconnected => "client",
            Self::Expired => "expired",
            Self::Moved | Self::NewToken => "moved",
            Self::Silent => "silent",
            Self::Unconfirmed | Self::Unavailable(_) => "unavailable",
            Self::Malformed | Self::FromFuture | Self::AuthFailed => "refused",
            Self::TooManyWatches | Self::TooManyEvents => "limit",
        }
    }
}
