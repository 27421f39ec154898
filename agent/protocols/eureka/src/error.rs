//! Refusals and failures. Eureka sends them as plain text.

use adapter::ErrorKind;
use adapter::http::{BodyError, HeaderValue, HttpResponse, StatusCode, empty, header, text};
use cluster::acl::{AclError, LoginError};
use model::rpc::RpcError;

pub(crate) type EurekaResult<T> = Result<T, EurekaError>;

/// The status and the text of a response that is no success.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EurekaError(pub(crate) StatusCode, pub(crate) String);

impl EurekaError {
    /// It has no text, because Java's clients would parse one as an instance.
    pub(crate) const NOT_FOUND: Self = Self(StatusCode::NOT_FOUND, String::new());

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self(StatusCode::BAD_REQUEST, message.into())
    }

    pub(crate) fn forbidden(message: impl Into<String>) -> Self {
        Self(StatusCode::FORBIDDEN, message.into())
    }

    pub(crate) fn into_response(self) -> HttpResponse {
        let Self(status, message) = self;
        let mut response = if message.is_empty() { empty(status) } else { text(status, message) };
        let (name, value) = match status {
            StatusCode::UNAUTHORIZED => (header::WWW_AUTHENTICATE, "Basic realm=\"Muster\""),
            StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => {
                (header::RETRY_AFTER, "1")
            }
            _ => return response,
        };
        response.headers_mut().insert(name, HeaderValue::from_static(value));
        response
    }
}

impl From<RpcError> for EurekaError {
    fn from(error: RpcError) -> Self {
        Self(ErrorKind::of(&error).status(), adapter::error_text(&error))
    }
}

impl From<AclError> for EurekaError {
    fn from(error: AclError) -> Self {
        match error {
            AclError::Rpc(error) => error.into(),
            other => Self::forbidden(other.to_string()),
        }
    }
}

impl From<LoginError> for EurekaError {
    fn from(error: LoginError) -> Self {
        match error {
            LoginError::Rpc(error) => error.into(),
            LoginError::Refused => Self(StatusCode::UNAUTHORIZED, error.to_string()),
        }
    }
}

impl From<BodyError> for EurekaError {
    fn from(error: BodyError) -> Self {
        Self(error.status(), error.to_string())
    }
}
