//! Runs the asynchronous client for commands that send one request after the other.

use std::io::{self, Read};
use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

use super::{ApiClient, ApiResponse, ApiResult, ResponseStream};
use crate::console::flags::ParsedArgs;
use crate::console::out;

/// Runs the whole work of an asynchronous command on the calling thread.
pub fn run<T, E: From<String>>(work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    runtime()?.block_on(Box::pin(work))
}

fn runtime() -> Result<Runtime, String> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| format!("cannot start: {error}"))
}

/// An [`ApiClient`] with a runtime of its own. Its methods wait for their responses without a time
/// limit, and must not be called from asynchronous code.
pub struct BlockingClient {
    client: ApiClient,
    runtime: Runtime,
}

impl BlockingClient {
    /// Creates a client from the flags and the environment.
    pub fn new(given: &ParsedArgs) -> Result<Self, String> {
        let runtime = runtime()?;
        Ok(Self { client: runtime.block_on(ApiClient::new(given))?, runtime })
    }

    /// Runs a request, or any future, to completion on the calling thread.
    pub fn run<T>(&self, work: impl IntoFuture<Output = T>) -> T {
        self.runtime.block_on(work.into_future())
    }

    /// Sends a request, and returns a response of any status.
    pub fn call(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        body: Option<Vec<u8>>,
    ) -> ApiResult<ApiResponse> {
        self.run(self.request(method, path).query(query).body(body))
    }

    /// Like [`BlockingClient::call`], but any status other than 200 is an error.
    pub fn ok(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        body: Option<Vec<u8>>,
    ) -> ApiResult<Vec<u8>> {
        Ok(self.call(method, path, query, body)?.accepted()?.body)
    }

    /// Sends a GET and parses the JSON response.
    pub fn get<T: DeserializeOwned>(&self, path: &str, query: &[(&str, &str)]) -> ApiResult<T> {
        self.call(Method::GET, path, query, None)?.json()
    }

    /// Sends a PUT. Any status other than 200 is an error.
    pub fn put(
        &self,
        path: &str,
        query: &[(&str, &str)],
        body: Option<Vec<u8>>,
    ) -> ApiResult<Vec<u8>> {
        self.ok(Method::PUT, path, query, Some(body.unwrap_or_default()))
    }

    /// Sends a GET and returns the response body as a reader.
    pub fn open(&self, path: &str) -> ApiResult<BodyReader<'_>> {
        let stream = self.run(self.request(Method::GET, path).stream())?;
        Ok(BodyReader { runtime: &self.runtime, stream, part: Bytes::new() })
    }

    /// Returns whether the agent says that the token may not read what has this name.
    pub fn denies_read(
        &self,
        resource: &str,
        name: &str,
        query: &[(&str, &str)],
    ) -> ApiResult<bool> {
        let question = json!([{"Resource": resource, "Segment": name, "Access": "read"}]);
        let body = Some(question.to_string().into_bytes());
        let response = self.call(Method::POST, "/v1/internal/acl/authorize", query, body)?;
        let answers: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        Ok(answers[0]["Allow"] == false)
    }

    /// Returns the end of a message about a missing object, which names the namespace unless it is `default`.
    pub(crate) fn namespace_note(&self) -> String {
        match self.run(self.shown_namespace()).as_str() {
            model::DEFAULT_NAMESPACE => String::new(),
            namespace => format!(" (namespace {namespace})"),
        }
    }

    /// Explains an empty list on stderr, if the token may not read all objects of this kind.
    pub fn explain_empty_list(&self, resource: &str) {
        // Unlike the list, this question stays in `default` unless it names a namespace.
        let namespace = self.run(self.shown_namespace());
        let in_namespace = [("ns", &*namespace)];
        let query = if self.named_namespace().is_none() { &in_namespace[..] } else { &[] };

        if self.denies_read(resource, "", query) == Ok(true) {
            out::error(match self.has_token() {
                true => {
                    format!("The list has only what your token may read, with {resource}:read.")
                }
                false => {
                    "You may need a token: give it with -token or MUSTER_HTTP_TOKEN.".to_owned()
                }
            });
        }
    }
}

impl Deref for BlockingClient {
    type Target = ApiClient;

    fn deref(&self) -> &ApiClient {
        &self.client
    }
}

impl DerefMut for BlockingClient {
    fn deref_mut(&mut self) -> &mut ApiClient {
        &mut self.client
    }
}

/// A response body that is still being received, as a reader.
pub struct BodyReader<'a> {
    runtime: &'a Runtime,
    stream: ResponseStream,
    /// Received bytes that have not been read yet.
    part: Bytes,
}

impl Read for BodyReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.part.is_empty() {
            let part = self.runtime.block_on(self.stream.part());
            match part.map_err(|error| io::Error::other(error.to_string()))? {
                Some(part) => self.part = part,
                None => return Ok(0),
            }
        }
        let length = into.len().min(self.part.len());
        into[..length].copy_from_slice(&self.part.split_to(length));
        Ok(length)
    }
}
