//! One request: its parts, and the agents at which it is tried.

use std::fs::File;
use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, stream};
use model::api::json::is_printable;
use percent_encoding::percent_decode_str;
use reqwest::{Body, Method, RequestBuilder, Response, StatusCode};
use serde_json::Value;
use tls::http::{ResponseBodyError, limited_body};
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout;

use super::{
    ANSWER_BYTES_MAX, ApiClient, ApiError, ApiResponse, ApiResult, ResponseStream, escape,
};

/// Largest request body in bytes, except for uploads. No agent accepts more. It would close the
/// connection while the body is sent, which looks as if it did not run.
const REQUEST_BYTES_MAX: usize = 16 << 20;
/// Bytes of a file that are read and sent at a time.
const UPLOAD_PART_BYTES: usize = 256 << 10;

/// A request that has not been sent yet. Awaiting it returns a response of any status.
///
/// If an agent does not respond, the request goes to the next one. A write does so only if it has
/// certainly not arrived. If the token is refused and its file has another one by now, the request is
/// sent again with that.
#[must_use = "a request is sent when it is awaited"]
pub struct ApiRequest<'a> {
    client: &'a ApiClient,
    method: Method,
    /// The path with the query.
    target: String,
    body: Option<Bytes>,
    bearer: Option<String>,
    time_max: Option<Duration>,
    /// The time for which the agent may hold a blocking query.
    wait: Duration,
    bytes_max: usize,
    is_stream: bool,
}

impl<'a> ApiRequest<'a> {
    pub(super) fn new(client: &'a ApiClient, method: Method, path: &str) -> Self {
        let request = Self {
            client,
            method,
            target: path.to_owned(),
            body: None,
            bearer: None,
            time_max: None,
            wait: Duration::ZERO,
            bytes_max: ANSWER_BYTES_MAX,
            is_stream: false,
        };
        client.query.iter().fold(request, |request, (name, value)| request.query(&[(name, value)]))
    }

    /// Adds parameters. One with an empty value is sent without `=`.
    pub fn query(mut self, parameters: &[(&str, &str)]) -> Self {
        for (name, value) in parameters {
            self.target.push(if self.target.contains('?') { '&' } else { '?' });
            self.target.push_str(&escape(name));
            if !value.is_empty() {
                self.target.push('=');
                self.target.push_str(&escape(value));
            }
        }
        self
    }

    /// Sets the body.
    pub fn body(self, body: impl Into<Option<Vec<u8>>>) -> Self {
        Self { body: body.into().map(Bytes::from), ..self }
    }

    /// Sets a body in JSON.
    pub fn json(self, body: &Value) -> Self {
        self.body(body.to_string().into_bytes())
    }

    /// Sends a token in the header `Authorization`.
    pub fn bearer(self, token: Option<&str>) -> Self {
        Self { bearer: token.map(str::to_owned), ..self }
    }

    /// Limits the time that one agent may take. For a stream, it limits each silence.
    pub fn within(self, limit: Duration) -> Self {
        Self { time_max: Some(limit), ..self }
    }

    /// Limits the size of the response's body.
    pub fn at_most(self, bytes_max: usize) -> Self {
        Self { bytes_max, ..self }
    }

    /// Makes this a blocking query, which waits until the data has changed since `index`. The time
    /// limit grows by the wait. With the index 0, the agent responds at once.
    pub fn after(self, index: u64, wait: Duration) -> Self {
        if index == 0 {
            return self;
        }
        let milliseconds = format!("{}ms", wait.as_millis().max(1));
        // Servers wait up to a sixteenth longer, so that their clients do not return together.
        Self { wait: wait + wait / 16, ..self }
            .query(&[("index", &index.to_string()), ("wait", &milliseconds)])
    }

    /// Sends the request, and returns its body as it arrives. Any status other than 200 is an error.
    pub async fn stream(self) -> ApiResult<ResponseStream> {
        let (head, body) = self.open().await?;
        body.ok_or_else(|| head.error())
    }

    /// Sends the request. With the status 200, returns the response without its body, and that body as it
    /// arrives. With any other, returns the whole response.
    pub async fn open(mut self) -> ApiResult<(ApiResponse, Option<ResponseStream>)> {
        self.is_stream = true;
        let (agent, response) = self.send().await?;
        if response.status() != StatusCode::OK {
            return Ok((self.receive(agent, response).await?, None));
        }

        let head = ApiResponse::new(StatusCode::OK, response.headers().clone(), Vec::new());
        self.print_hints(&head);
        Ok((head, Some(ResponseStream::new(response, self.time_max))))
    }

    /// Sends the request with a file as its body, whose `beginning` has been read already. `count` gets the
    /// size of each part.
    pub async fn upload(
        self,
        beginning: Vec<u8>,
        file: File,
        count: impl Fn(u64) + Send + 'static,
    ) -> ApiResult<ApiResponse> {
        let connections = &self.client.connections;
        // The file can be sent only once, so another request finds an agent that runs.
        if connections.count() > 1 {
            self.client.request(Method::GET, "/v1/status/leader").await?;
        }
        let parts = stream::try_unfold(tokio::fs::File::from_std(file), |mut file| async move {
            let mut part = BytesMut::with_capacity(UPLOAD_PART_BYTES);
            let read = file.read_buf(&mut part).await?;
            Ok::<_, io::Error>((read > 0).then(|| (part.freeze(), file)))
        });
        let parts = stream::iter([Ok(Bytes::from(beginning))]).chain(parts);
        let parts = parts.inspect(move |part| count(part.as_ref().map_or(0, |it| it.len() as u64)));
        let agent = connections.current();
        match self.build(agent).body(Body::wrap_stream(parts)).send().await {
            Ok(response) => self.receive(agent, response).await,
            Err(error) => Err(connections.on_failure(agent, &error).await),
        }
    }

    /// Returns the head of the response, and the agent that has sent it.
    async fn send(&self) -> ApiResult<(usize, Response)> {
        if let Some(length) =
            self.body.as_ref().map(Bytes::len).filter(|it| *it > REQUEST_BYTES_MAX)
        {
            let text = format!("the request is too large for an agent: {length} bytes");
            return Err(ApiError::Malformed(text));
        }
        let ApiClient { token, login, .. } = self.client;
        let credentials = || login.iter().map(|(_, password)| password).chain([token]);
        let sent: Vec<_> = credentials().map(|it| it.value()).collect();
        let (agent, response) = self.send_to_any().await?;
        if matches!(response.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            credentials().for_each(|it| it.reload());
            if credentials().map(|it| it.value()).ne(sent) {
                return self.send_to_any().await;
            }
        }
        Ok((agent, response))
    }

    async fn send_to_any(&self) -> ApiResult<(usize, Response)> {
        let connections = &self.client.connections;
        let (first, count) = match self.needs_first_agent() {
            true => (0, 1),
            false => (connections.current(), connections.count()),
        };
        let mut errors = Vec::new();
        for agent in (first..first + count).map(|agent| agent % connections.count()) {
            let sending = self.build(agent).send();
            let silence_max = self.time_max.filter(|_| self.is_stream).unwrap_or(Duration::MAX);
            let (error, may_have_arrived) = match timeout(silence_max, sending).await {
                Ok(Ok(response)) => return Ok((agent, response)),
                Ok(Err(error)) => {
                    (connections.on_failure(agent, &error).await, !error.is_connect())
                }
                Err(_) => {
                    connections.leave(agent);
                    (ApiError::Unreachable(connections.silence(agent)), true)
                }
            };
            if !error.is_outage() {
                return Err(error);
            }
            errors.push(String::from(error));
            if may_have_arrived && self.method != Method::GET {
                break;
            }
        }
        // The text stays the same wherever the round began, so that a log shows it once.
        errors.sort();
        Err(ApiError::Unreachable(errors.join("; ")))
    }

    /// Returns whether the request changes the agent that gets it, so that no other can stand in.
    fn needs_first_agent(&self) -> bool {
        let Some(route) = self.target.strip_prefix("/v1/agent/") else { return false };
        self.method != Method::GET
            && !route.starts_with("force-leave/")
            && !self.client.changes_any_agent
    }

    fn build(&self, agent: usize) -> RequestBuilder {
        let ApiClient { connections, token, login, headers, .. } = self.client;
        let url = format!("{}{}", connections.base(agent), self.target);
        let mut request = connections.pool().request(self.method.clone(), url);
        if let Some(token) = token.value() {
            request = request.header("X-Consul-Token", token);
        }
        if let Some((user, password)) = login {
            request = request.basic_auth(user, password.value());
        }
        if let Some(token) = &self.bearer {
            request = request.bearer_auth(token);
        }
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        if let Some(body) = &self.body {
            request = request.body(body.clone());
        }
        match self.time_max.filter(|_| !self.is_stream) {
            Some(limit) => request.timeout(limit + self.wait),
            None => request,
        }
    }

    /// Reads the whole response into memory.
    async fn receive(&self, agent: usize, mut response: Response) -> ApiResult<ApiResponse> {
        let connections = &self.client.connections;
        let bytes_max = self.bytes_max;
        let body = match limited_body(&mut response, bytes_max).await {
            Ok(body) => body,
            Err(ResponseBodyError::TooLarge) => {
                let why = format!("the agent's response is over {bytes_max} bytes");
                return Err(ApiError::Malformed(why));
            }
            Err(ResponseBodyError::Broken(error)) => {
                return Err(connections.on_failure(agent, &error).await);
            }
        };
        // As in Consul, the agent gives no reason for this refusal.
        if response.status() == StatusCode::BAD_REQUEST
            && body.is_empty()
            && let Some(why) = self.unprintable_character()
        {
            return Err(ApiError::Refused(StatusCode::BAD_REQUEST, why));
        }

        let mut response = ApiResponse::new(response.status(), response.headers().clone(), body);
        if self.client.names_missing_namespace
            && let Some(namespace) = self.client.named_namespace()
        {
            response.name_missing_namespace(namespace);
        }
        if response.is_unavailable() {
            connections.leave(agent);
        }
        self.print_hints(&response);
        Ok(response)
    }

    fn print_hints(&self, response: &ApiResponse) {
        if self.client.connections.is_of_command() {
            response.hint_at_namespaces();
        }
    }

    /// Describes the first character in the path that agents refuse, if there is one.
    fn unprintable_character(&self) -> Option<String> {
        let path = percent_decode_str(self.target.split('?').next()?).decode_utf8_lossy();
        let found = path.chars().find(|character| !is_printable(*character))?;

        let advice = if found == '\r' { "; does the script have Windows line ends?" } else { "" };
        Some(format!("the agent refuses the unprintable character {found:?} in {path:?}{advice}"))
    }
}

impl<'a> IntoFuture for ApiRequest<'a> {
    type Output = ApiResult<ApiResponse>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let (agent, response) = self.send().await?;
            self.receive(agent, response).await
        })
    }
}
