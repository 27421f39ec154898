//! The errors that etcd's clients get. Clients compare the texts, so they are exactly etcd's.

use std::borrow::Cow;

use adapter::ErrorKind;
use adapter::grpc::{GrpcCode, GrpcStatus};
use model::command::Rejection;
use model::range::RangeRejectionV1;
use model::rpc::{Body, RpcError};

/// The result of a method.
pub(crate) type EtcdResult<T> = Result<T, EtcdError>;

/// A gRPC status code with its text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub(crate) struct EtcdError {
    pub(crate) code: GrpcCode,
    pub(crate) text: Cow<'static, str>,
}

impl EtcdError {
    pub(crate) const COMPACTED: Self =
        Self::fixed(GrpcCode::OutOfRange, "etcdserver: mvcc: required revision has been compacted");
    pub(crate) const FUTURE_REVISION: Self = Self::fixed(
        GrpcCode::OutOfRange,
        "etcdserver: mvcc: required revision is a future revision",
    );
    pub(crate) const EMPTY_KEY: Self =
        Self::fixed(GrpcCode::InvalidArgument, "etcdserver: key is not provided");
    pub(crate) const KEY_NOT_FOUND: Self =
        Self::fixed(GrpcCode::InvalidArgument, "etcdserver: key not found");
    pub(crate) const LEASE_NOT_FOUND: Self =
        Self::fixed(GrpcCode::NotFound, "etcdserver: requested lease not found");
    pub(crate) const PERMISSION_DENIED: Self =
        Self::fixed(GrpcCode::PermissionDenied, "etcdserver: permission denied");
    pub(crate) const INVALID_TOKEN: Self =
        Self::fixed(GrpcCode::Unauthenticated, "etcdserver: invalid auth token");
    pub(crate) const TOO_LARGE: Self =
        Self::fixed(GrpcCode::InvalidArgument, "etcdserver: request is too large");
    pub(crate) const TOO_MANY_REQUESTS: Self =
        Self::fixed(GrpcCode::ResourceExhausted, "etcdserver: too many requests");
    pub(crate) const NO_LEADER: Self = Self::fixed(GrpcCode::Unavailable, "etcdserver: no leader");
    /// Also the error for a write whose outcome is unknown.
    pub(crate) const TIMED_OUT: Self =
        Self::fixed(GrpcCode::Unavailable, "etcdserver: request timed out");
    pub(crate) const STOPPED: Self =
        Self::fixed(GrpcCode::Unavailable, "etcdserver: server stopped");
    /// A server has answered an operation with the reply of another one.
    pub(crate) const UNEXPECTED_REPLY: Self =
        Self::fixed(GrpcCode::Internal, "muster: the server sent an unexpected reply");

    /// Creates an error with a constant text.
    pub(crate) const fn fixed(code: GrpcCode, text: &'static str) -> Self {
        Self { code, text: Cow::Borrowed(text) }
    }

    /// Whether a request has read more than a response can hold. It then had no effect.
    pub(crate) fn is_result_too_large(&self) -> bool {
        *self == Self::from(RangeRejectionV1::ResultTooLarge)
    }

    pub(crate) fn new(code: GrpcCode, text: String) -> Self {
        Self { code, text: Cow::Owned(text) }
    }
}

/// Converts the body of a reply into the type that its operation returns.
pub(crate) fn typed<T: TryFrom<Body>>(body: Body) -> Result<T, EtcdError> {
    body.try_into().map_err(|_| EtcdError::UNEXPECTED_REPLY)
}

impl From<RpcError> for EtcdError {
    fn from(error: RpcError) -> Self {
        match (&error, ErrorKind::of(&error)) {
            (RpcError::Rejected(Rejection::Range(reason)), _) => (*reason).into(),
            (RpcError::Rejected(Rejection::EtcdAuth(reason)), _) => (*reason).into(),
            _ if error.is_disk_full() => Self::fixed(
                GrpcCode::ResourceExhausted,
                "etcdserver: mvcc: database space exceeded",
            ),
            (RpcError::NoLeader | RpcError::NoServers | RpcError::Leaving, _) => Self::NO_LEADER,
            (
                RpcError::Protocol(_) | RpcError::Rejected(Rejection::Other(_)),
                ErrorKind::Unavailable,
            ) => {
                Self::new(GrpcCode::Unavailable, format!("muster: {}", adapter::error_text(&error)))
            }
            (_, ErrorKind::Unavailable) => Self::TIMED_OUT,
            (_, ErrorKind::Busy) => Self::TOO_MANY_REQUESTS,
            (_, ErrorKind::Denied) => Self::PERMISSION_DENIED,
            (_, ErrorKind::UnknownToken) => Self::INVALID_TOKEN,
            (_, ErrorKind::NotFound | ErrorKind::Refused) => {
                Self::new(GrpcCode::FailedPrecondition, format!("muster: {error}"))
            }
        }
    }
}

impl From<RangeRejectionV1> for EtcdError {
    fn from(reason: RangeRejectionV1) -> Self {
        let invalid = |text| Self::fixed(GrpcCode::InvalidArgument, text);
        match reason {
            RangeRejectionV1::EmptyKey => Self::EMPTY_KEY,
            RangeRejectionV1::TooManySteps => {
                invalid("etcdserver: too many operations in txn request")
            }
            RangeRejectionV1::DuplicateKey => {
                invalid("etcdserver: duplicate key given in txn request")
            }
            RangeRejectionV1::RequestTooLarge => Self::TOO_LARGE,
            RangeRejectionV1::KeyNotFound => Self::KEY_NOT_FOUND,
            RangeRejectionV1::LeaseNotFound => Self::LEASE_NOT_FOUND,
            RangeRejectionV1::TooOld { .. } | RangeRejectionV1::HistoryOff => Self::COMPACTED,
            RangeRejectionV1::Future { .. } => Self::FUTURE_REVISION,
            RangeRejectionV1::ResultTooLarge => {
                Self::new(GrpcCode::ResourceExhausted, format!("muster: {reason}"))
            }
            RangeRejectionV1::HistoryForbidden => {
                Self::new(GrpcCode::FailedPrecondition, format!("muster: {reason}"))
            }
        }
    }
}

impl From<GrpcStatus> for EtcdError {
    fn from(status: GrpcStatus) -> Self {
        Self { code: status.code, text: status.message }
    }
}

impl From<prost::DecodeError> for EtcdError {
    fn from(error: prost::DecodeError) -> Self {
        GrpcStatus::from(error).into()
    }
}

impl From<EtcdError> for GrpcStatus {
    fn from(error: EtcdError) -> Self {
        Self::new(error.code, error.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_tell_clients_whether_to_try_again() {
        let other = |text: &str| RpcError::Rejected(Rejection::Other(text.to_owned()));
        for (error, code, text) in [
            (RpcError::NoServers, GrpcCode::Unavailable, "no leader"),
            (RpcError::Broken("lost".into()), GrpcCode::Unavailable, "timed out"),
            (RpcError::Rejected(Rejection::OutcomeUnknown), GrpcCode::Unavailable, "timed out"),
            (RpcError::Protocol("unknown".into()), GrpcCode::Unavailable, "upgrade it"),
            (RpcError::remote_outage(), GrpcCode::Unavailable, "Remote DC"),
            (RpcError::agent_limited(), GrpcCode::ResourceExhausted, "too many requests"),
            (other("disk space exhausted: …"), GrpcCode::ResourceExhausted, "space exceeded"),
            (other("no such thing"), GrpcCode::FailedPrecondition, "muster: no such thing"),
        ] {
            let found = EtcdError::from(error);
            assert!(found.code == code && found.text.contains(text), "{found:?}");
        }
    }
}
