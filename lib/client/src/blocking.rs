//! Runs the asynchronous client for commands that send one request after the other.

use std::io;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cmdline::flags::ParsedArgs;
use cmdline::out;
use futures_util::{StreamExt as _, stream};
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

use super::{ApiClient, ApiResponse, ApiResult, Read, ReadOutcome, ResponseStream};

/// Maximum number of requests that a command has under way at once. Each may need a connection, of which
/// an agent allows each client 200 by default.
pub const CONCURRENT_MAX: usize = 32;

/// Longest wait for the agent's verdict about a permission.
const VERDICT_MAX: Duration = Duration::from_secs(30);

/// Runs the whole work of an asynchronous command on the calling thread.
pub fn run<T, E: From<String>>(work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    runtime()?.block_on(Box::pin(work))
}

fn runtime() -> Result<Runtime, String> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| format!("cannot start: {error}"))
}

/// The resources that a token must read to see a whole list, each with a name or the empty one.
type ReadPermissions<'a> = &'a [(&'a str, &'a str)];

/// An [`ApiClient`] with a runtime of its own. Its methods wait for their responses without a time
/// limit, and must not be called from asynchronous code.
pub struct BlockingClient {
    client: ApiClient,
    /// Clients that share connections must share the runtime that drives them.
    runtime: Arc<Runtime>,
    /// Whether the command uses other datacenters too, so that warnings must name this one.
    is_one_of_several: bool,
}

impl BlockingClient {
    /// Creates a client from the flags and the environment.
    pub fn new(given: &ParsedArgs) -> Result<Self, String> {
        let runtime = Arc::new(runtime()?);
        let client = runtime.block_on(ApiClient::new(given))?;
        Ok(Self { client, runtime, is_one_of_several: false })
    }

    /// Returns a client for one of the datacenters of a command that uses several. It has the same
    /// connections and token, and may be used on another thread.
    pub fn in_datacenter(&self, name: &str) -> Self {
        let mut client = self.client.clone();
        client.enter_datacenter(name);
        client.name_missing_namespace();
        Self { client, runtime: Arc::clone(&self.runtime), is_one_of_several: true }
    }

    /// Prints a warning about a response.
    pub fn warn(&self, text: &str) {
        out::error(match self.named_datacenter().filter(|_| self.is_one_of_several) {
            Some(datacenter) => format!("warning: {datacenter}: {text}"),
            None => format!("warning: {text}"),
        });
    }

    /// Runs a request, or any future, to completion on the calling thread.
    pub fn run<T>(&self, work: impl IntoFuture<Output = T>) -> T {
        self.runtime.block_on(work.into_future())
    }

    /// Runs up to [`CONCURRENT_MAX`] requests at once, so that few of them wait for a round trip of their
    /// own. Returns the results in the order of the requests.
    pub fn run_all<T>(&self, requests: impl IntoIterator<Item: IntoFuture<Output = T>>) -> Vec<T> {
        let requests = stream::iter(requests).map(IntoFuture::into_future);
        self.run(requests.buffered(CONCURRENT_MAX).collect::<Vec<T>>())
    }

    /// Sends a read, and returns its value.
    pub fn read<T>(&self, read: Read<'_, T>) -> ApiResult<T> {
        self.run(read.value())
    }

    /// Sends a read of a list for the user, and warns if the list may be incomplete.
    pub fn read_list<T>(
        &self,
        needs: ReadPermissions<'_>,
        read: Read<'_, T>,
    ) -> ApiResult<ReadOutcome<T>> {
        self.run(read).inspect(|outcome| self.warn_if_hidden(needs, &outcome.response))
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
        self.run(self.is_read_denied(resource, name, query))
    }

    /// Returns the end of a message about a missing object, which names the namespace unless it is `default`.
    pub fn namespace_note(&self) -> String {
        match self.run(self.shown_namespace()).as_str() {
            model::DEFAULT_NAMESPACE => String::new(),
            namespace => format!(" (namespace {namespace})"),
        }
    }

    /// Reads a list for the user, and warns if it may be incomplete. Any status other than 200 is an error.
    pub fn list(
        &self,
        needs: ReadPermissions<'_>,
        path: &str,
        query: &[(&str, &str)],
    ) -> ApiResult<ApiResponse> {
        let response = self.call(Method::GET, path, query, None)?.accepted()?;
        self.warn_if_hidden(needs, &response);
        Ok(response)
    }

    /// Says on stderr if access control has hidden a part of a list. A caller without a token is never told
    /// that, so it is warned if it lacks one of the permissions.
    pub fn warn_if_hidden(&self, needs: ReadPermissions<'_>, response: &ApiResponse) {
        let lacks =
            |(resource, name): &(&str, &str)| self.denies_read(resource, name, &[]) == Ok(true);
        let may_be_hidden = !self.has_token()
            && response.header("X-Consul-Default-Acl-Policy") == Some("deny")
            && needs.iter().any(lacks);

        if response.is_filtered() || may_be_hidden {
            self.warn(self.explanation_of_hidden());
        }
    }

    /// Returns why a list may be incomplete.
    pub fn explanation_of_hidden(&self) -> &'static str {
        match self.has_token() {
            true => "the list has only what your token may read",
            false => {
                "the list has only what may be read without a token. You may need a token: give it \
                 with -token or MUSTER_HTTP_TOKEN"
            }
        }
    }
}

impl ApiClient {
    /// Like [`BlockingClient::denies_read`], for asynchronous code.
    pub async fn is_read_denied(
        &self,
        resource: &str,
        name: &str,
        query: &[(&str, &str)],
    ) -> ApiResult<bool> {
        let question = json!([{"Resource": resource, "Segment": name, "Access": "read"}]);
        let request = self.request(Method::POST, "/v1/internal/acl/authorize").within(VERDICT_MAX);
        let response = request.query(query).json(&question).await?;

        let answers: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        Ok(answers[0]["Allow"] == false)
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

impl io::Read for BodyReader<'_> {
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
