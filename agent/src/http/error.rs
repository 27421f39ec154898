//! Errors of HTTP requests, and the only place that chooses their status codes.

use bytes::Bytes;
use cluster::acl::AclError;
use cluster::view::ViewError;
use http::StatusCode;
use model::api::json::Json;
use model::command::Rejection;
use model::range::RangeRejectionV1;
use model::rpc::{ErrorCause, FailureKind, RpcError};

/// An error response. The text is the response body, byte for byte: clients match on it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApiError {
    /// The request is invalid.
    #[error("{0}")]
    BadRequest(String),
    /// The endpoint exists only in the namespace `default`.
    #[error(
        "This endpoint exists only in the namespace \"default\"; send the request without a namespace"
    )]
    OnlyInDefault,
    /// The endpoint needs ACLs, which are off.
    #[error("{0}")]
    Unauthorized(String),
    /// The caller's token lacks the permission.
    #[error("{0}")]
    Forbidden(String),
    /// The object does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The requested part of the history is not available.
    #[error("{0}")]
    Gone(String),
    /// 409: the condition of a write does not hold.
    #[error("{0}")]
    Conflict(String),
    /// The path exists, but not with this method.
    #[error("method {method} not allowed")]
    Method {
        /// Method of the request.
        method: String,
        /// Allowed methods: the value of the header `Allow`.
        allow: String,
    },
    /// The announced length of the body exceeds the endpoint's limit.
    #[error(
        "Request body({found} bytes) too large, max size: {limit} bytes. See `muster docs reference/limits#http`."
    )]
    TooLarge {
        /// Bytes announced.
        found: u64,
        /// Bytes allowed.
        limit: u64,
    },
    /// More bytes arrived than the endpoint allows.
    #[error(
        "Request body too large, max size: {limit} bytes. See `muster docs reference/limits#http`."
    )]
    TooLong {
        /// Bytes allowed.
        limit: u64,
    },
    /// The request exceeds another limit, such as the number of operations.
    #[error("{0}")]
    TooMuch(String),
    /// The body did not arrive in time.
    #[error("Request body did not arrive in time")]
    SlowBody,
    /// The body ended early or was malformed.
    #[error("Request decode failed: {0}")]
    BrokenBody(String),
    /// A server answered with an error, or none could be reached.
    #[error("{}", rpc_text(.0))]
    Rpc(#[from] RpcError),
    /// Any error for which Consul answers 500. Some of them are mistakes of the client.
    #[error("{0}")]
    Internal(String),
}

impl ApiError {
    /// Returns the HTTP status of this error.
    pub fn status(&self) -> StatusCode {
        match self {
            ApiError::BadRequest(_) | ApiError::OnlyInDefault | ApiError::BrokenBody(_) => {
                StatusCode::BAD_REQUEST
            }
            ApiError::Unauthorized(_) => StatusCode::UNAUTHORIZED,
            ApiError::Forbidden(_) => StatusCode::FORBIDDEN,
            ApiError::NotFound(_) => StatusCode::NOT_FOUND,
            ApiError::Gone(_) => StatusCode::GONE,
            ApiError::Conflict(_) => StatusCode::CONFLICT,
            ApiError::Method { .. } => StatusCode::METHOD_NOT_ALLOWED,
            ApiError::TooLarge { .. } | ApiError::TooLong { .. } | ApiError::TooMuch(_) => {
                StatusCode::PAYLOAD_TOO_LARGE
            }
            ApiError::SlowBody => StatusCode::REQUEST_TIMEOUT,
            ApiError::Rpc(error) => rpc_status(error),
            ApiError::Internal(text) => text_status(text),
        }
    }

    /// Returns the line with which this error ends a stream of JSON lines.
    pub(crate) fn last_line(&self) -> Bytes {
        let mut json = Json::with_capacity(128);
        json.object(|fields| {
            fields.text("Error", &self.to_string());
            fields.number("Status", self.status().as_u16());
        });
        json.raw("\n");
        json.into_bytes().into()
    }

    /// Adds a note in parentheses to a refusal, or to the error for a missing object.
    pub(crate) fn with_note(mut self, note: &str) -> Self {
        if let ApiError::Forbidden(text)
        | ApiError::NotFound(text)
        | ApiError::Rpc(RpcError::PermissionDenied(text) | RpcError::NotFound(text)) = &mut self
        {
            text.push_str(&format!(" ({note})"));
        }
        self
    }

    /// If the agent's default token was refused, adds a note about this token to the text. Without
    /// the note, the client could not know which token was refused, because it sent none.
    pub(crate) fn of_default_token(self) -> Self {
        let text = self.to_string();
        let of_token = text.starts_with("Permission denied") || text.starts_with("ACL ");
        if self.status() != StatusCode::FORBIDDEN || !of_token {
            return self;
        }

        let text = format!(
            "{text} (the request had no token; the agent used its default token, \
             acl.tokens.default)"
        );
        match self {
            ApiError::Rpc(_) => ApiError::Rpc(RpcError::Forbidden(text)),
            _ => ApiError::Forbidden(text),
        }
    }
}

impl From<AclError> for ApiError {
    fn from(error: AclError) -> Self {
        match error {
            AclError::Forbidden(text) | AclError::Unchecked(text) => ApiError::Forbidden(text),
            AclError::Rpc(error) => ApiError::Rpc(error),
            AclError::Internal(text) => ApiError::Internal(text),
        }
    }
}

impl From<ViewError> for ApiError {
    fn from(error: ViewError) -> Self {
        ApiError::Rpc(error.into())
    }
}

/// Returns the text of an error from the servers. If the error may mean that an older release does
/// not know the operation, the text also says to upgrade.
fn rpc_text(error: &RpcError) -> String {
    match error.kind() == FailureKind::Protocol {
        true => format!("{error}; if a server runs an older release, upgrade it"),
        false => error.to_string(),
    }
}

/// Returns the status for an error from the servers. Invalid requests that a server detects get 500
/// as in Consul, because clients decide by the status whether to retry.
fn rpc_status(error: &RpcError) -> StatusCode {
    match error {
        RpcError::PermissionDenied(_) | RpcError::AclNotFound | RpcError::Forbidden(_) => {
            StatusCode::FORBIDDEN
        }
        RpcError::Busy | RpcError::Rejected(Rejection::TooManyOpen) => {
            StatusCode::TOO_MANY_REQUESTS
        }
        RpcError::Rejected(_) if error.classify() == ErrorCause::PasswordsLimited => {
            StatusCode::TOO_MANY_REQUESTS
        }
        RpcError::NotFound(_) => StatusCode::NOT_FOUND,
        RpcError::Rejected(Rejection::Changed(_)) => StatusCode::CONFLICT,
        // With the status 404, clients would conclude that the key or service does not exist.
        RpcError::Rejected(_) if error.is_missing_namespace() => StatusCode::BAD_REQUEST,
        RpcError::Rejected(Rejection::AppConfig(reason)) => {
            StatusCode::from_u16(reason.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
        }
        RpcError::Rejected(Rejection::Range(reason)) => match reason {
            RangeRejectionV1::TooOld { .. } | RangeRejectionV1::HistoryOff => StatusCode::GONE,
            RangeRejectionV1::HistoryForbidden => StatusCode::CONFLICT,
            _ => StatusCode::BAD_REQUEST,
        },
        RpcError::Rejected(rejection) => text_status(&rejection.to_string()),
        RpcError::NoLeader
        | RpcError::NoServers
        | RpcError::NoPathToDatacenter
        | RpcError::NotReady
        | RpcError::Broken(_)
        | RpcError::Protocol(_)
        | RpcError::Leaving => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// Returns the status of an untyped error. Like Consul, chooses it by the text; the first match
/// wins.
fn text_status(text: &str) -> StatusCode {
    if text.contains("Permission denied") || text.contains("ACL not found") {
        StatusCode::FORBIDDEN
    } else if text.contains("RPC rate limit exceeded")
        || text.contains("rate limit exceeded, try again later or against a different server")
    {
        StatusCode::TOO_MANY_REQUESTS
    } else if text.contains(
        "rate limit exceeded for operation that can only be performed by the leader, try again later",
    ) {
        StatusCode::SERVICE_UNAVAILABLE
    } else if text.starts_with("Bad request: ") {
        StatusCode::BAD_REQUEST
    } else {
        StatusCode::INTERNAL_SERVER_ERROR
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rpc_error_has_consuls_status_and_text() {
        for (error, status, text) in [
            (RpcError::NoLeader, 500, "No cluster leader"),
            (RpcError::NoServers, 500, "No known Consul servers"),
            (RpcError::NoPathToDatacenter, 500, "No path to datacenter"),
            (RpcError::NotReady, 500, "Not ready to serve consistent reads"),
            (
                RpcError::Busy,
                429,
                "rate limit exceeded, try again later or against a different server",
            ),
            (
                RpcError::Rejected(Rejection::TooManyOpen),
                429,
                "rate limit exceeded, try again later or against a different server",
            ),
            (RpcError::agent_limited(), 429, "RPC rate limit exceeded"),
            (
                RpcError::leader_limited(),
                503,
                "rate limit exceeded for operation that can only be performed by the leader, \
                 try again later",
            ),
            (RpcError::PermissionDenied("x".into()), 403, "Permission denied: x"),
            (RpcError::AclNotFound, 403, "ACL not found"),
            (
                RpcError::Rejected(Rejection::InvalidSession("s".into())),
                500,
                "raft apply failed: invalid session \"s\"",
            ),
            (RpcError::NotFound("gone".into()), 404, "gone"),
            (RpcError::Broken("reset".into()), 500, "rpc error making call: reset"),
            (
                RpcError::Rejected(Rejection::Other("x: Permission denied: y".into())),
                403,
                "x: Permission denied: y",
            ),
            (RpcError::Leaving, 500, "No cluster leader"),
            (
                RpcError::Protocol("malformed: not a value of this kind".into()),
                500,
                "rpc error making call: malformed: not a value of this kind; if a server runs an \
                 older release, upgrade it",
            ),
        ] {
            let error = ApiError::from(error);
            assert_eq!(error.status().as_u16(), status, "{text}");
            assert_eq!(error.to_string(), text);
        }
    }

    #[test]
    fn every_acl_error_has_consuls_status_and_text() {
        for (error, status, text) in [
            (AclError::Forbidden("Permission denied: x".into()), 403, "Permission denied: x"),
            (AclError::Rpc(RpcError::AclNotFound), 403, "ACL not found"),
            (AclError::Rpc(RpcError::agent_limited()), 429, "RPC rate limit exceeded"),
            (AclError::Internal("Cannot resolve root ACL".into()), 500, "Cannot resolve root ACL"),
        ] {
            let error = ApiError::from(error);
            assert_eq!(error.status().as_u16(), status, "{text}");
            assert_eq!(error.to_string(), text);
        }
    }

    #[test]
    fn errors_say_if_the_token_was_the_default_one() {
        let note = " (the request had no token; the agent used its default token, \
                    acl.tokens.default)";
        for (error, explained) in [
            (ApiError::Rpc(RpcError::AclNotFound), true),
            (ApiError::Rpc(RpcError::PermissionDenied("x".into())), true),
            (ApiError::Forbidden("Permission denied".into()), true),
            (
                ApiError::Rpc(RpcError::Forbidden("token does not exist: ACL not found".into())),
                false,
            ),
            (ApiError::NotFound("ACL x".into()), false),
            (ApiError::Rpc(RpcError::NoLeader), false),
        ] {
            let (text, status) = (error.to_string(), error.status());
            let shown = error.of_default_token();
            let note = if explained { note } else { "" };
            assert_eq!((shown.to_string(), shown.status()), (format!("{text}{note}"), status));
        }
    }

    #[test]
    fn an_untyped_error_gets_its_status_from_its_text() {
        for (text, status) in [
            ("Permission denied", 403),
            ("rpc error making call: ACL not found", 403),
            ("RPC rate limit exceeded", 429),
            (
                "rate limit exceeded for operation that can only be performed by the leader, \
                 try again later",
                503,
            ),
            ("Must provide node", 500),
        ] {
            assert_eq!(ApiError::Internal(text.into()).status().as_u16(), status, "{text}");
        }
    }
}
