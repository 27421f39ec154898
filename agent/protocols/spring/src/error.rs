//! The errors that clients get.

use adapter::ErrorKind;
use adapter::http::{self, BodyError, HeaderValue, HttpResponse, StatusCode, header};
use cluster::acl::{AclError, LoginError};
use model::rpc::RpcError;
use serde_json::json;

/// A failed request. The message never contains a value from a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SpringError {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

pub(crate) type SpringResult<T> = Result<T, SpringError>;

impl SpringError {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// Creates the error for files that cannot be served as they are.
    pub(crate) fn broken(message: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }

    /// Returns the response with the fields that Spring Boot's errors have.
    pub(crate) fn response(&self, path: &str, now_ms: u64) -> HttpResponse {
        let body = json!({
            "timestamp": now_ms,
            "status": self.status.as_u16(),
            "error": self.status.canonical_reason(),
            "message": self.message,
            "path": path,
        });
        let mut response = http::json(self.status, &body);
        let (name, value) = match self.status.as_u16() {
            401 => (header::WWW_AUTHENTICATE, "Basic realm=\"Muster\""),
            429 | 503 => (header::RETRY_AFTER, "1"),
            _ => return response,
        };
        response.headers_mut().insert(name, HeaderValue::from_static(value));
        response
    }
}

impl From<RpcError> for SpringError {
    fn from(error: RpcError) -> Self {
        Self::new(ErrorKind::of(&error).status(), adapter::error_text(&error))
    }
}

impl From<LoginError> for SpringError {
    fn from(error: LoginError) -> Self {
        match error {
            LoginError::Rpc(error) => error.into(),
            refused => Self::new(StatusCode::UNAUTHORIZED, refused.to_string()),
        }
    }
}

impl From<AclError> for SpringError {
    fn from(error: AclError) -> Self {
        match error {
            AclError::Rpc(error) => error.into(),
            refused => Self::new(StatusCode::FORBIDDEN, refused.to_string()),
        }
    }
}

impl From<BodyError> for SpringError {
    fn from(error: BodyError) -> Self {
        Self::new(error.status(), error.to_string())
    }
}
