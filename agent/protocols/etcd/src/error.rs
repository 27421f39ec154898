//! The errors that etcd's clients get. Clients compare the texts, so they are exactly etcd's.

use std::borrow::Cow;

use model::command::Rejection;
use model::rpc::RpcError;
use tonic::Code;

/// The result of a method.
pub(crate) type EtcdResult<T> = Result<T, EtcdError>;

/// A gRPC status code with its text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub(crate) struct EtcdError {
    pub(crate) code: Code,
    pub(crate) text: Cow<'static, str>,
}

impl EtcdError {
    pub(crate) const COMPACTED: Self =
        Self::fixed(Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted");
    pub(crate) const FUTURE_REVISION: Self =
        Self::fixed(Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision");
    pub(crate) const LEASE_NOT_FOUND: Self =
        Self::fixed(Code::NotFound, "etcdserver: requested lease not found");
    pub(crate) const PERMISSION_DENIED: Self =
        Self::fixed(Code::PermissionDenied, "etcdserver: permission denied");
    pub(crate) const INVALID_TOKEN: Self =
        Self::fixed(Code::Unauthenticated, "etcdserver: invalid auth token");
    pub(crate) const TOO_LARGE: Self =
        Self::fixed(Code::InvalidArgument, "etcdserver: request is too large");
    pub(crate) const TOO_MANY_REQUESTS: Self =
        Self::fixed(Code::ResourceExhausted, "etcdserver: too many requests");
    pub(crate) const NO_LEADER: Self = Self::fixed(Code::Unavailable, "etcdserver: no leader");
    /// Also the error for a write whose outcome is unknown.
    pub(crate) const TIMED_OUT: Self =
        Self::fixed(Code::Unavailable, "etcdserver: request timed out");
    pub(crate) const STOPPED: Self = Self::fixed(Code::Unavailable, "etcdserver: server stopped");
    /// A server has answered an operation with the reply of another one.
    pub(crate) const UNEXPECTED_REPLY: Self =
        Self::fixed(Code::Internal, "muster: the server sent an unexpected reply");

    /// Creates an error with a constant text.
    pub(crate) const fn fixed(code: Code, text: &'static str) -> Self {
        Self { code, text: Cow::Borrowed(text) }
    }

    pub(crate) fn new(code: Code, text: String) -> Self {
        Self { code, text: Cow::Owned(text) }
    }
}

impl From<RpcError> for EtcdError {
    fn from(error: RpcError) -> Self {
        match error {
            _ if error.is_limited() => Self::TOO_MANY_REQUESTS,
            RpcError::NoLeader | RpcError::NoServers | RpcError::Leaving => Self::NO_LEADER,
            RpcError::NotReady
            | RpcError::Broken(_)
            | RpcError::Rejected(Rejection::OutcomeUnknown) => Self::TIMED_OUT,
            RpcError::PermissionDenied(_) | RpcError::Forbidden(_) => Self::PERMISSION_DENIED,
            RpcError::AclNotFound => Self::INVALID_TOKEN,
            RpcError::Protocol(_) => Self::fixed(
                Code::Unavailable,
                "muster: etcd's API is available once all servers have been upgraded",
            ),
            _ => Self::new(Code::FailedPrecondition, format!("muster: {error}")),
        }
    }
}
