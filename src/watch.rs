//! Runs the watches of the agent's setting `watches`. Each watch has its own task, and uses the
//! agent's HTTP API like any other client.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use agent::config::{Config, HttpListen};
use agent::problems::process as problems;
use bytes::Bytes;
use client::watch::{
    ANSWER_MAX, WAIT, WatchDefinition, WatchError, WatchHandler, WatchHttpCall, WatchSource,
    WatchSpec, WatchState, encode, next_change,
};
use client::{ApiClient, ApiResponse, Credential};
use cmdline::child::{Child, ChildOutput};
use listener::HttpsTls;
use model::Name;
use model::acl::AgentTokens;
use model::text::network::is_this_machine;
use reqwest::{Client, Method, StatusCode};
use rt::{Backoff, ProblemHandle, Rng, Tasks};
use serde_json::Value;
use tls::ClientTls;
use tls::http::client_builder;
use tokio::sync::watch;

/// Time between SIGTERM and SIGKILL for a handler that still runs when the agent stops.
const GRACE: Duration = Duration::from_secs(2);
/// Maximum number of bytes of a handler's output that are logged. If the output is longer, only its
/// end is logged.
const OUTPUT_BYTES_MAX: usize = 4 << 10;
/// Maximum size of a response, in bytes.
const ANSWER_BYTES_MAX: usize = 256 << 20;
/// Wait of a blocking query for events if the watch has two tokens. The query does not end for an
/// event that only the second token may read, so it must end by itself.
const EVENT_WAIT: Duration = Duration::from_secs(1);
/// Pauses before an HTTP handler gets the same data again.
const REPEAT_PAUSES: Backoff = Backoff::from_millis(1_000, 60_000);

/// All watches of the current settings.
pub(crate) struct Watches {
    agent: Arc<AgentClient>,
    tasks: Tasks,
    /// Each watch with the handle that stops it.
    running: Vec<(WatchDefinition, Tasks)>,
}

/// Client of the agent's HTTP API.
struct AgentClient {
    client: Mutex<ApiClient>,
    base: String,
    /// Path of the agent's Unix socket, if it is used.
    socket: Option<PathBuf>,
    /// Tokens of the agent, for watches that have none of their own.
    tokens: watch::Receiver<AgentTokens>,
    /// TLS settings for handlers whose URL begins with `https://`.
    trust: ClientTls,
    rng: Rng,
}

impl Watches {
    /// Creates an empty set of watches. They use HTTPS only if the agent does not listen for HTTP.
    pub(crate) fn new(
        config: &Config,
        tokens: watch::Receiver<AgentTokens>,
        rng: Rng,
        tasks: &Tasks,
    ) -> Result<Self, String> {
        let (scheme, listen) = match config.http.first() {
            Some(listen) => ("http", Some(listen)),
            None => ("https", config.tls.https.first()),
        };
        let (base, socket) = match listen {
            Some(HttpListen::Tcp(address)) => (format!("{scheme}://{}", reachable(*address)), None),
            Some(HttpListen::Unix(path)) => (format!("{scheme}://localhost"), Some(path.clone())),
            None => (String::new(), None),
        };
        let https = config.reloadable.https.as_ref().filter(|_| scheme == "https");
        let client = Mutex::new(client(&base, socket.as_deref(), https)?);
        let trust = ClientTls::default();
        let agent = Arc::new(AgentClient { client, base, socket, tokens, trust, rng });
        Ok(Self { agent, tasks: tasks.clone(), running: Vec::new() })
    }

    /// Uses a new certificate for requests to the agent over HTTPS. Requests that wait for a
    /// response are not interrupted.
    pub(crate) fn use_certificate(&mut self, https: &HttpsTls) {
        if !self.agent.base.starts_with("https:") {
            return;
        }
        match client(&self.agent.base, self.agent.socket.as_deref(), Some(https)) {
            Ok(client) => *rt::lock(&self.agent.client) = client,
            Err(error) => tracing::error!(%error,
                "cannot use the new certificate for the agent's own watches; they keep using the \
                 old one"),
        }
    }

    /// Replaces the watches. Unchanged watches continue without interruption. If a removed watch
    /// has a running handler, the handler may finish.
    pub(crate) fn set(&mut self, wanted: Vec<WatchDefinition>) {
        let mut before = std::mem::take(&mut self.running);
        for definition in wanted {
            if let Some(i) = before.iter().position(|(known, _)| *known == definition) {
                self.running.push(before.swap_remove(i));
                continue;
            }
            let over = self.tasks.child();
            let watch = WatchTask {
                problem: Mutex::new(problems::WATCH.handle()),
                definition: definition.clone(),
                agent: Arc::clone(&self.agent),
                over: over.clone(),
                stop: self.tasks.clone(),
            };
            self.tasks.spawn("watch", async move { watch.run().await });
            self.running.push((definition, over));
        }
        for (_, over) in before {
            over.stop();
        }
    }
}

/// Creates a client for requests to this agent.
fn client(
    base: &str,
    socket: Option<&Path>,
    https: Option<&HttpsTls>,
) -> Result<ApiClient, String> {
    // Accept every certificate, because the port belongs to this process. The agent may require a
    // certificate from its clients, so show the agent's own certificate.
    let tls = https.map(|https| ClientTls::new(https.credentials().clone(), None).unverified());
    ApiClient::without_flags(base, socket, tls.as_deref())
        .map_err(|error| format!("cannot watch: {error}"))
}

/// Returns an address at which a listener can be reached from this machine.
fn reachable(mut address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(ip) if ip.is_unspecified() => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    address
}

struct WatchTask {
    definition: WatchDefinition,
    problem: Mutex<ProblemHandle>,
    agent: Arc<AgentClient>,
    /// Tasks that stop when the watch is removed. A handler that is already running may finish.
    over: Tasks,
    /// Tasks that stop when the agent stops.
    stop: Tasks,
}

/// Why a handler has failed.
#[derive(Debug)]
struct HandlerFailure {
    text: String,
    /// Whether the same call may succeed later: after a failed connection, 429 or 5xx.
    is_temporary: bool,
}

impl From<String> for HandlerFailure {
    fn from(text: String) -> Self {
        Self { text, is_temporary: false }
    }
}

impl WatchTask {
    async fn run(&self) {
        let spec = &self.definition.spec;
        let mut state = WatchState::new(spec);
        let mut handler_problem = problems::WATCH_HANDLER.handle();
        // The result that the handler has not taken, and the number of its failures.
        let (mut refused, mut failures) = (None, 0);

        loop {
            let pause = self.agent.rng.spread(REPEAT_PAUSES.nth(failures));
            // A list of releases is not part of the next one, so it cannot be replaced.
            let takes_newer = refused.is_none() || !spec.is_of_releases();
            let newer = tokio::select! {
                biased;
                () = self.over.stopping() => return,
                Ok(change) = next_change(self, &mut state), if takes_newer => Some(change),
                () = tokio::time::sleep(pause), if refused.is_some() => None,
            };
            failures = if newer.is_some() { 0 } else { failures.saturating_add(1) };
            let Some((index, data)) = newer.or(refused.take()) else { continue };

            let Err(failure) = self.handle(index, &data).await else {
                handler_problem.succeed();
                continue;
            };
            let (watch, error) = (&spec.path, failure.text);
            handler_problem.fail(format!("{watch}: {error}"));
            if failure.is_temporary && !spec.is_of_events() {
                tracing::error!(%watch, %error, "the handler of this watch failed; retrying");
                refused = Some((index, data));
            } else {
                tracing::error!(%watch, %error,
                    "the handler of this watch failed; it runs again after the next change");
            }
        }
    }

    async fn handle(&self, index: u64, data: &Value) -> Result<(), HandlerFailure> {
        match &self.definition.handler {
            WatchHandler::Program { words, shell } => {
                Ok(program(&self.definition.spec.path, words, *shell, index, data, &self.stop)
                    .await?)
            }
            WatchHandler::Http(call) => {
                request(call, &self.agent.trust, index, data, &self.stop).await
            }
        }
    }

    /// Returns the token for the watch's requests, and another one to use if it is refused.
    fn tokens(&self) -> (Name, Option<Name>) {
        if let Some(token) = &self.definition.token {
            return (token.as_str().into(), None);
        }
        let tokens = self.agent.tokens.borrow();
        let (default, agent) = (&tokens.default.0, &tokens.for_agent().0);
        match default.is_empty() || default == agent {
            true => (Name::clone(agent), None),
            false => (Name::clone(default), Some(Name::clone(agent))),
        }
    }

    async fn get(
        &self,
        spec: &WatchSpec,
        token: &str,
        index: Option<u64>,
        wait: Duration,
    ) -> Result<ApiResponse, WatchError> {
        let mut query = spec.query.clone();
        if let Some(index) = index {
            query.extend([("index", index.to_string()), ("wait", format!("{}s", wait.as_secs()))]);
        }
        query.extend(self.definition.datacenter.clone().map(|name| ("dc", name)));
        let query: Vec<(&str, &str)> =
            query.iter().map(|(name, value)| (*name, value.as_str())).collect();

        let mut client = rt::lock(&self.agent.client).clone();
        client.replace_token(Credential::fixed(token));

        let request = client.request(Method::GET, &spec.path).query(&query);
        let response = request.within(ANSWER_MAX).at_most(ANSWER_BYTES_MAX).await;
        response.map_err(|error| WatchError::Temporary(error.into()))
    }
}

impl WatchSource for WatchTask {
    type Error = !;

    /// A token counts as refused after status 403, and if all of the data is hidden from it. Lists
    /// are refused only in the second way.
    async fn look(&self, state: &WatchState) -> Result<(u64, Value), WatchError> {
        let index = state.index();
        let mut spec = self.definition.spec.clone();
        spec.query.extend(state.continuation());
        let spec = &spec;
        let data = |found: ApiResponse| {
            let answer = spec.answered(found.status.as_u16(), found.index, &found.body);
            answer.inspect(|_| rt::lock(&self.problem).succeed())
        };
        let (token, fallback) = self.tokens();
        let Some(fallback) = fallback else {
            return data(self.get(spec, &token, index, WAIT).await?);
        };
        let wait = if spec.is_of_events() { EVENT_WAIT } else { WAIT };
        let response = self.get(spec, &token, index, wait).await?;
        if response.status == StatusCode::FORBIDDEN {
            return data(self.get(spec, &fallback, index, WAIT).await?);
        }
        let is_filtered = response.is_filtered();
        let (first_index, first) = data(response)?;
        if !is_filtered || !is_empty(&first) {
            return Ok((first_index, first));
        }
        let response = self.get(spec, &fallback, None, WAIT).await?;
        if response.status == StatusCode::FORBIDDEN {
            return Ok((first_index, first));
        }
        let (second_index, second) = data(response)?;
        // Continue at the older index, so that a change between both requests is not missed. The
        // indexes of events have no order.
        Ok((if spec.is_of_events() { second_index } else { first_index }, second))
    }

    fn on_failure(&self, error: WatchError, pause: Duration) -> Result<Duration, !> {
        let (WatchError::Temporary(why) | WatchError::Permanent(why)) = error;
        // After an outage, the watches of all agents fail at the same time. The random part keeps
        // them from reading the data again at the same time.
        let pause = pause + self.agent.rng.jitter(pause / 4);
        rt::lock(&self.problem).fail(&why);
        tracing::error!(watch = %self.definition.spec.path, error = %why, retry_in = ?pause,
            "watch failed; retrying");
        Ok(pause)
    }
}

/// Returns whether the data of a watch contains nothing.
fn is_empty(data: &Value) -> bool {
    match data {
        Value::Array(list) => list.is_empty(),
        Value::Object(map) => map.is_empty(),
        other => other.is_null(),
    }
}

/// Runs a program with the data on its stdin, and logs its output. `watch` is the name of the watch
/// in the log.
async fn program(
    watch: &str,
    words: &[String],
    shell: bool,
    index: u64,
    data: &Value,
    stop: &Tasks,
) -> Result<(), String> {
    let variables = vec![("CONSUL_INDEX".to_owned(), Some(index.to_string()))];
    let input = Bytes::from([&encode(data)[..], b"\n"].concat());
    let (mut child, pipe) = Child::start(words, shell, variables, input).await?;
    let mut output = ChildOutput::new(pipe, OUTPUT_BYTES_MAX);
    let ended = tokio::select! {
        biased;
        () = stop.stopping() => {
            child.end(GRACE).await?;
            return Ok(());
        }
        ended = output.read_beside(child.wait()) => ended,
    };
    let text = output.text();
    if !text.is_empty() {
        tracing::info!(%watch, output = %text, "the handler of a watch has written this output");
    }
    ended
}

/// Returns the HTTP client for one call of an HTTP handler.
///
/// A handler on this machine is reached directly. For handlers on other machines, the environment's
/// proxy variables apply. Certificates are verified as for HTTP checks. If the system has no
/// trusted certificates, only `https://` handlers fail.
async fn handler_client(call: &WatchHttpCall, trust: &ClientTls) -> Result<Client, String> {
    let builder = match trust.settings(call.tls_skip_verify).await {
        Ok(tls) => client_builder(Some(&tls)),
        Err(_) if call.url.scheme() == "http" => client_builder(None),
        Err(error) => return Err(error),
    };
    let is_direct = call.url.host_str().is_some_and(is_this_machine);
    let builder = if is_direct { builder.no_proxy() } else { builder };
    builder.build().map_err(|error| chain(&error))
}

/// Formats an error with all its causes.
fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    if let Some(cause) = tls::explain_server(error) {
        return format!("TLS with the server failed: {cause}");
    }
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text.push_str(&format!(": {error}"));
        cause = error.source();
    }
    text
}

/// Sends the data to an HTTP handler. Errors name only the host and port of the handler, because
/// the rest of its URL may contain a password or a token.
async fn request(
    call: &WatchHttpCall,
    trust: &ClientTls,
    index: u64,
    data: &Value,
    stop: &Tasks,
) -> Result<(), HandlerFailure> {
    let origin = call.url.origin().ascii_serialization();
    let method = Method::from_bytes(call.method.as_bytes()).map_err(|error| error.to_string())?;
    let client = handler_client(call, trust).await.map_err(|why| format!("{origin}: {why}"))?;
    let mut request = client
        .request(method, call.url.clone())
        .timeout(call.timeout)
        .header("Content-Type", "application/json")
        .header("X-Consul-Index", index)
        .body(encode(data));
    for (name, value) in &call.headers {
        request = request.header(name, value);
    }
    let answer = tokio::select! {
        biased;
        () = stop.stopping() => return Ok(()),
        answer = request.send() => answer,
    };
    let answer = answer.map_err(|error| HandlerFailure {
        is_temporary: error.is_connect(),
        text: format!("{origin}: {}", chain(&error.without_url())),
    })?;

    let status = answer.status();
    if status.is_success() {
        return Ok(());
    }
    let is_temporary = status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error();
    Err(HandlerFailure { text: format!("{origin} answered {status}"), is_temporary })
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};

    use serde_json::json;

    use super::*;

    async fn call(url: &str) -> String {
        let watch = json!({"type": "key", "key": "k", "handler_type": "http",
            "http_handler_config": {"path": url}});
        let WatchHandler::Http(call) = WatchDefinition::new(&watch).expect("valid").handler else {
            panic!("an HTTP handler");
        };
        let (trust, stop) = (ClientTls::default(), Tasks::default());
        request(&call, &trust, 1, &Value::Null, &stop).await.expect_err("it fails").text
    }

    #[tokio::test]
    async fn errors_of_http_handlers_do_not_contain_their_secrets() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        let url = format!("http://me:s3cret@127.0.0.1:{port}/s3cret?token=s3cret");
        let server = tokio::task::spawn_blocking(move || {
            let (mut stream, _) = listener.accept().expect("a client");
            assert!(stream.read(&mut [0; 4096]).expect("a request") > 0);
            stream.write_all(b"HTTP/1.1 500 No\r\nContent-Length: 0\r\n\r\n").expect("written");
        });
        let error = call(&url).await;
        server.await.expect("served");
        assert!(error.contains("answered 500") && !error.contains("s3cret"), "{error}");
        let error = call(&url).await;
        assert!(error.contains(&port.to_string()) && !error.contains("s3cret"), "{error}");
    }
}
