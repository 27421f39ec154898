//! Errors in the form of Spring, on which Apollo is built.

use adapter::ErrorKind;
use adapter::http::{BodyError, HeaderValue, HttpResponse, StatusCode, header, response};
use model::appconfig::AppRejectionV1;
use model::command::Rejection;
use model::rpc::RpcError;
use serde_json::json;

/// The content type of all JSON. Java's client of the open API assumes Latin-1 without the charset.
pub(crate) const JSON: &str = "application/json;charset=UTF-8";

pub(crate) type ApolloResult<T> = Result<T, ApolloError>;

/// The refusal or failure of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ApolloError {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

impl ApolloError {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// Whether the token lacks a permission.
    pub(crate) fn is_denied(&self) -> bool {
        self.status == StatusCode::FORBIDDEN
    }

    /// Whether another request has changed the same file meanwhile.
    pub(crate) fn is_conflict(&self) -> bool {
        self.status == StatusCode::CONFLICT
    }

    pub(crate) fn response(&self, path: &str, now_ms: u64) -> HttpResponse {
        let body = json!({
            "timestamp": date(now_ms),
            "status": self.status.as_u16(),
            "error": self.status.canonical_reason(),
            "message": self.message,
            "path": path,
        });
        let mut response = response(self.status, JSON, body.to_string());
        if matches!(self.status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS) {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

impl From<RpcError> for ApolloError {
    fn from(error: RpcError) -> Self {
        let RpcError::Rejected(Rejection::AppConfig(rejection)) = &error else {
            return Self::new(ErrorKind::of(&error).status(), adapter::error_text(&error));
        };
        let status = match **rejection {
            // A draft that was read just before is missing if another request has published it.
            AppRejectionV1::Conflict { .. } | AppRejectionV1::NoDraft(_) => StatusCode::CONFLICT,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, rejection.to_string())
    }
}

impl From<BodyError> for ApolloError {
    fn from(error: BodyError) -> Self {
        Self::new(error.status(), error.to_string())
    }
}

/// Formats a time as Java's pattern `yyyy-MM-dd'T'HH:mm:ss.SSSZ` does.
pub(crate) fn date(unix_ms: u64) -> String {
    model::text::date::rfc3339_millis(unix_ms).replace('Z', "+0000")
}
