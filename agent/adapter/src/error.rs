//! Sorts the errors of the servers into the kinds that all protocols have.

use http::StatusCode;
use model::command::Rejection;
use model::rpc::{FailureKind, RpcError};

/// The kind of an [`RpcError`], from which an adapter chooses the error of its protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The token does not exist.
    UnknownToken,
    /// The token lacks a permission.
    Denied,
    /// There are too many requests. This one had no effect.
    Busy,
    /// No server could answer, or the servers lack disk space or run an older release. A write may have
    /// been applied.
    Unavailable,
    /// The object does not exist.
    NotFound,
    /// The servers have refused the request, and would do so again.
    Refused,
}

impl ErrorKind {
    /// Returns the kind of an error.
    pub fn of(error: &RpcError) -> Self {
        match error {
            _ if error.is_limited() => Self::Busy,
            RpcError::AclNotFound => Self::UnknownToken,
            RpcError::PermissionDenied(_) | RpcError::Forbidden(_) => Self::Denied,
            RpcError::NotFound(_) => Self::NotFound,
            RpcError::Rejected(Rejection::OutcomeUnknown) => Self::Unavailable,
            _ if error.is_upgrade_needed() || error.is_disk_full() => Self::Unavailable,
            _ if error.kind() == FailureKind::Refused => Self::Refused,
            _ => Self::Unavailable,
        }
    }

    /// Returns the usual status of HTTP for this kind.
    pub fn status(self) -> StatusCode {
        match self {
            Self::UnknownToken => StatusCode::UNAUTHORIZED,
            Self::Denied => StatusCode::FORBIDDEN,
            Self::Busy => StatusCode::TOO_MANY_REQUESTS,
            Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::Refused => StatusCode::BAD_REQUEST,
        }
    }
}

/// Returns the text of an error for a client. If the error may mean that the servers do not know the
/// request, the text also says to upgrade.
pub fn error_text(error: &RpcError) -> String {
    match error.kind() == FailureKind::Protocol {
        true => format!("{error}; if a server runs an older release, upgrade it"),
        false => error.to_string(),
    }
}
