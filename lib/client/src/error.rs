//! The ways in which a request can fail.

use std::fmt;

use cmdline::Failure;
use reqwest::StatusCode;

/// The failure of a request, with the text for users.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ApiError {
    /// There is no response. The request may or may not have taken effect.
    Unreachable(String),
    /// The agent responds, but its cluster has no leader.
    NoLeader(String),
    /// The agent responds, but its servers are out of reach, not ready or overloaded.
    Unavailable(String),
    /// The cluster works, and has refused this request with this status.
    Refused(StatusCode, String),
    /// The request or its response is too large, or has the wrong form.
    Malformed(String),
}

/// The result of a request.
pub type ApiResult<T> = Result<T, ApiError>;

impl ApiError {
    /// Returns whether other requests would fail now too, and this one may succeed later.
    pub fn is_outage(&self) -> bool {
        matches!(self, Self::Unreachable(_) | Self::NoLeader(_) | Self::Unavailable(_))
    }

    /// Returns whether the cluster has refused the request with this status.
    pub fn is_refusal(&self, wanted: StatusCode) -> bool {
        matches!(self, Self::Refused(status, _) if *status == wanted)
    }

    /// Returns the same error with another text.
    pub fn reworded(mut self, rewrite: impl FnOnce(&str) -> String) -> Self {
        let (Self::Unreachable(text)
        | Self::NoLeader(text)
        | Self::Unavailable(text)
        | Self::Refused(_, text)
        | Self::Malformed(text)) = &mut self;
        *text = rewrite(text);
        self
    }
}

/// Separates an outage, which ends a round of work, from an error that concerns only one object.
pub fn per_object<T>(result: ApiResult<T>) -> ApiResult<Result<T, String>> {
    match result {
        Err(error) if error.is_outage() => Err(error),
        result => Ok(result.map_err(String::from)),
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Unreachable(text)
        | Self::NoLeader(text)
        | Self::Unavailable(text)
        | Self::Refused(_, text)
        | Self::Malformed(text)) = self;
        formatter.write_str(text)
    }
}

impl From<ApiError> for String {
    fn from(error: ApiError) -> Self {
        error.to_string()
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        Failure::Message(error.into())
    }
}
