//! A `GET` whose response has a type.
//!
//! The types read the responses of Consul and of earlier releases too: a list may be `null`, and
//! most fields may be missing. They have only the fields that a caller uses, so whatever is written
//! back or passed on as JSON must be taken from the body.

use std::time::Duration;

use futures_util::future::BoxFuture;
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};

use super::{ApiClient, ApiRequest, ApiResponse, ApiResult};

/// Turns a response of any status into a value or an error.
type Decoder<T> = fn(&ApiResponse) -> ApiResult<T>;

/// A read that has not been sent yet. Awaiting it returns a [`ReadOutcome`].
#[must_use = "a read is sent when it is awaited"]
pub struct Read<'a, T> {
    request: ApiRequest<'a>,
    decode: Decoder<T>,
}

/// The result of a successful read.
pub struct ReadOutcome<T> {
    /// The parsed body.
    pub value: T,
    /// The response, for its `index`, `is_filtered`, other headers and unparsed body.
    pub response: ApiResponse,
}

impl ApiClient {
    pub(super) fn typed<T>(&self, path: &str, decode: Decoder<T>) -> Read<'_, T> {
        Read { request: self.request(Method::GET, path), decode }
    }
}

impl<'a, T: 'a> Read<'a, T> {
    /// See [`ApiRequest::query`].
    pub fn query(self, parameters: &[(&str, &str)]) -> Self {
        Self { request: self.request.query(parameters), ..self }
    }

    /// See [`ApiRequest::within`].
    pub fn within(self, limit: Duration) -> Self {
        Self { request: self.request.within(limit), ..self }
    }

    /// See [`ApiRequest::after`].
    pub fn after(self, index: u64, wait: Duration) -> Self {
        Self { request: self.request.after(index, wait), ..self }
    }

    /// Sends the read, and returns only its value.
    pub async fn value(self) -> ApiResult<T> {
        Ok(self.await?.value)
    }

    /// Returns the plain request, for a caller that has its own rules for statuses.
    pub fn into_request(self) -> ApiRequest<'a> {
        self.request
    }
}

impl<'a, T: 'a> IntoFuture for Read<'a, T> {
    type Output = ApiResult<ReadOutcome<T>>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { request, decode } = self;
        Box::pin(async move {
            let response = request.await?;
            Ok(ReadOutcome { value: decode(&response)?, response })
        })
    }
}

/// Parses a response with status 200 whose body may be `null` if it is empty.
pub(super) fn or_empty<T: DeserializeOwned + Default>(response: &ApiResponse) -> ApiResult<T> {
    response.json().map(Option::unwrap_or_default)
}

/// Deserializes a field that may be `null` if it is empty, as Go writes lists and maps.
pub(super) fn nullable<'de, T: Deserialize<'de> + Default, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}
