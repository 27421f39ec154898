//! HTTP client for the commands, with Consul's flags and environment variables. A `MUSTER_…`
//! variable takes precedence over the `CONSUL_…` one of the same name.

pub mod address;
pub mod https;
pub mod identity;
mod namespace_id;

use std::fs::File;
use std::io::{self, Read};
use std::sync::Once;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt as _, stream};
use model::text::encoding::decode;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Body, Client, Method, RequestBuilder, Response, StatusCode, header, redirect};
use rustls::ClientConfig;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;

use super::Failure;
use super::console::flags::{Flag, Kind, ParsedArgs, flag};
use super::console::{input, out};

/// Flags of every command that talks to an agent.
pub static FLAGS: &[Flag] = &[
    flag(
        "http-addr",
        Kind::Value,
        "Address of the agent: host:port, http://…, https://… or unix://…. Default: MUSTER_HTTP_ADDR, else 127.0.0.1:8500.",
    ),
    flag("token", Kind::Value, "Token to send. Default: MUSTER_HTTP_TOKEN."),
    flag("token-file", Kind::Value, "File that holds the token. Default: MUSTER_HTTP_TOKEN_FILE."),
    flag(
        "ca-file",
        Kind::Value,
        "File with the authorities that are trusted for HTTPS. Default: MUSTER_CACERT, else those of the system.",
    ),
    flag(
        "ca-path",
        Kind::Value,
        "Directory with files like that of -ca-file. Default: MUSTER_CAPATH.",
    ),
    flag(
        "client-cert",
        Kind::Value,
        "File with the certificate to show to the agent. Default: MUSTER_CLIENT_CERT.",
    ),
    flag(
        "client-key",
        Kind::Value,
        "File with the key of that certificate. Default: MUSTER_CLIENT_KEY.",
    ),
    flag(
        "tls-server-name",
        Kind::Value,
        "Name that the agent's certificate must have, if it is not the host in the address. Default: MUSTER_TLS_SERVER_NAME.",
    ),
    flag("datacenter", Kind::Value, "Datacenter to query."),
    flag("stale", Kind::Bool, "Allow any server to answer, possibly with stale data."),
    flag(
        "namespace",
        Kind::Value,
        "Namespace to use, or its id in Nacos. Default: MUSTER_NAMESPACE, else default.",
    ),
    flag("partition", Kind::Value, "Only the partition default exists; others are rejected."),
];

/// Largest response body accepted, in bytes.
pub const ANSWER_BYTES_MAX: usize = 1 << 30;
/// Largest request body in bytes, except for uploads. No agent accepts more. It would close the
/// connection while the body is sent, which looks as if it did not run.
const REQUEST_BYTES_MAX: usize = 16 << 20;
/// Maximum size of a file with a token, in bytes.
const TOKEN_FILE_BYTES_MAX: u64 = 1 << 20;
/// Bytes of a file that are read and sent at a time.
const UPLOAD_PART_BYTES: usize = 256 << 10;

/// Returns the value of a variable, as [`environment`] does.
pub type VariableLookup = fn(&str) -> Option<String>;

/// Returns the address of the agent as the user has written it.
pub fn given_address(given: &ParsedArgs, environment: VariableLookup) -> String {
    let address = given.get("http-addr").map(str::to_owned).or_else(|| environment("HTTP_ADDR"));
    address.unwrap_or_else(|| "127.0.0.1:8500".to_owned())
}

/// HTTP client for the requests of one command.
pub struct Agent {
    client: Client,
    base: String,
    token: Option<String>,
    auth: Option<(String, Option<String>)>,
    query: Vec<(String, String)>,
    headers: Vec<(&'static str, String)>,
    runtime: tokio::runtime::Runtime,
}

/// Response of the agent, with its whole body.
pub struct AgentResponse {
    /// The HTTP status.
    pub status: StatusCode,
    /// Value of `X-Consul-Index`, or 0 if the header is missing.
    pub index: u64,
    headers: header::HeaderMap,
    /// The whole body.
    pub body: Vec<u8>,
}

impl Agent {
    /// Creates a client from the flags and the environment.
    pub fn new(given: &ParsedArgs) -> Result<Self, String> {
        Self::with_environment(given, environment)
    }

    /// Like [`Agent::new`], but looks up variables with this function.
    pub fn with_environment(
        given: &ParsedArgs,
        environment: VariableLookup,
    ) -> Result<Self, String> {
        let address = given_address(given, environment);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| format!("cannot start: {error}"))?;
        let builder = Client::builder().connect_timeout(Duration::from_secs(10));
        let (builder, base) = match address.strip_prefix("unix://") {
            Some(path) => (builder.unix_socket(path), "http://localhost".to_owned()),
            None => (builder, address::base(&address, https::is_wanted(environment))),
        };
        let builder = match base.starts_with("https://") {
            true => {
                let tls = runtime.block_on(https::settings(given, environment))?;
                builder.tls_backend_preconfigured(ClientConfig::clone(&tls))
            }
            // Plain HTTP needs no certificates, and small containers have none to load.
            false => builder.tls_certs_only([]),
        };
        let client = builder
            .no_proxy()
            // Do not follow redirects, because a redirected request could write to a wrong key.
            .redirect(redirect::Policy::none())
            .build()
            .map_err(|error| format!("cannot make an HTTP client: {error}"))?;
        let mut query = Vec::new();
        if let Some(dc) = given.get("datacenter") {
            query.push(("dc".to_owned(), dc.to_owned()));
        }
        if given.is("stale") {
            query.push(("stale".to_owned(), String::new()));
        }
        // Pass the values on unchecked: the agent rejects unknown namespaces and partitions.
        let value = |flag, name| given.get(flag).map(str::to_owned).or_else(|| environment(name));
        query.extend(value("partition", "PARTITION").map(|name| ("partition".to_owned(), name)));
        let auth = environment("HTTP_AUTH").map(|text| match text.split_once(':') {
            Some((user, password)) => (user.to_owned(), Some(password.to_owned())),
            None => (text, None),
        });
        let token = token(given, environment)?;
        let mut agent = Self { client, base, token, auth, query, headers: Vec::new(), runtime };
        if let Some(namespace) = value("namespace", "NAMESPACE") {
            let name = agent.namespace_for(&namespace)?;
            agent.query.push(("ns".to_owned(), name));
        }
        Ok(agent)
    }

    /// Adds a header to the following requests.
    pub fn add_header(&mut self, name: &'static str, value: String) {
        self.headers.push((name, value));
    }

    /// Returns the namespace that the requests name, unless it is `default`.
    pub fn namespace(&self) -> Option<&str> {
        let (_, name) = self.query.iter().find(|(parameter, _)| parameter == "ns")?;
        (!name.is_empty() && !name.eq_ignore_ascii_case(model::DEFAULT_NAMESPACE))
            .then_some(name.as_str())
    }

    /// Sends the following requests without a namespace.
    pub fn leave_namespace(&mut self) {
        self.query.retain(|(parameter, _)| parameter != "ns");
    }

    /// Sends the following requests without the values of `-datacenter` and `-stale`.
    pub fn leave_datacenter(&mut self) {
        self.query.retain(|(parameter, _)| parameter != "dc" && parameter != "stale");
    }

    /// Returns whether requests have the value of `-stale`.
    pub(crate) fn is_stale(&self) -> bool {
        self.query.iter().any(|(parameter, _)| parameter == "stale")
    }

    /// Returns whether requests carry a token.
    pub fn has_token(&self) -> bool {
        self.token.is_some()
    }

    /// Sets the token of the following requests, and returns the previous one.
    pub fn replace_token(&mut self, token: Option<String>) -> Option<String> {
        std::mem::replace(&mut self.token, token)
    }

    /// Sends a request and waits for the response. `path` begins with `/v1/` and is already
    /// escaped, see [`path`].
    pub fn call(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        body: Option<Vec<u8>>,
    ) -> Result<AgentResponse, String> {
        let request = self.request(method, path, query);
        self.runtime.block_on(self.finish(request, body))
    }

    /// Returns whether the agent says that the token may not read what has this name.
    pub fn denies_read(
        &self,
        resource: &str,
        name: &str,
        query: &[(&str, &str)],
    ) -> Result<bool, String> {
        let question = json!([{"Resource": resource, "Segment": name, "Access": "read"}]);
        let body = Some(question.to_string().into_bytes());
        let response = self.call(Method::POST, "/v1/internal/acl/authorize", query, body)?;
        let answers: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        Ok(answers[0]["Allow"] == false)
    }

    /// Explains an empty list on stderr, if the token may not read all objects of this kind.
    pub fn explain_empty_list(&self, resource: &str) {
        if self.denies_read(resource, "", &[]) == Ok(true) {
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

    /// Checks that the agent responds. Used by commands that later tolerate failed requests.
    pub(super) async fn greet(&self, limit: Duration) -> Result<(), Failure> {
        let answer = self.send(Method::GET, "/v1/agent/self", &[], None, limit).await;
        let refused = match answer {
            Ok(answer) if answer.status == StatusCode::OK => return Ok(()),
            // The command itself needs no `agent:read`.
            Ok(answer) if answer.body.starts_with(b"Permission denied") => return Ok(()),
            Ok(answer) => answer.refusal(),
            Err(error) => error,
        };
        Err(Failure::Verbatim(format!("Error querying Consul agent: {refused}")))
    }

    /// Runs a future to completion on the calling thread.
    pub fn run<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(work)
    }

    /// Like [`Agent::call`], for use inside [`Agent::run`]. Fails if there is no response within
    /// `limit`. After an error, the request may or may not have taken effect.
    pub fn send<'a>(
        &'a self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        body: Option<Vec<u8>>,
        limit: Duration,
    ) -> impl Future<Output = Result<AgentResponse, String>> + use<'a> {
        self.finish(self.request(method, path, query).timeout(limit), body)
    }

    /// Like [`Agent::send`], with a token in the header `Authorization`.
    pub async fn send_as(
        &self,
        bearer: Option<&str>,
        (method, path): (Method, &str),
        query: &[(&str, &str)],
        body: Option<Vec<u8>>,
        limit: Duration,
    ) -> Result<AgentResponse, String> {
        let request = self.request(method, path, query).timeout(limit);
        self.finish(bearer.into_iter().fold(request, RequestBuilder::bearer_auth), body).await
    }

    /// Sends a GET without a time limit, for use inside [`Agent::run`]. A response with more than
    /// `bytes_max` bytes is an error.
    pub(super) async fn get_now(
        &self,
        path: &str,
        query: &[(&str, &str)],
        bytes_max: usize,
    ) -> Result<AgentResponse, String> {
        let response = self.request(Method::GET, path, query).send().await;
        self.whole(response.map_err(|error| self.unreachable(&error))?, bytes_max).await
    }

    async fn finish(
        &self,
        mut request: RequestBuilder,
        body: Option<Vec<u8>>,
    ) -> Result<AgentResponse, String> {
        if let Some(body) = body {
            if body.len() > REQUEST_BYTES_MAX {
                let length = body.len();
                return Err(format!("the request is too large for an agent: {length} bytes"));
            }
            request = request.body(body);
        }
        let response = request.send().await.map_err(|error| self.unreachable(&error))?;
        self.whole(response, ANSWER_BYTES_MAX).await
    }

    fn request(&self, method: Method, path: &str, query: &[(&str, &str)]) -> RequestBuilder {
        let mut request = self.client.request(method, self.url(path, query));
        if let Some(token) = &self.token {
            request = request.header("X-Consul-Token", token);
        }
        if let Some((user, password)) = &self.auth {
            request = request.basic_auth(user, password.as_ref());
        }
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        request
    }

    /// Reads the whole response into memory, unless it has more than `bytes_max` bytes.
    async fn whole(
        &self,
        mut response: Response,
        bytes_max: usize,
    ) -> Result<AgentResponse, String> {
        let (status, headers) = (response.status(), response.headers().clone());
        if status.is_redirection() {
            let to = response.headers().get(header::LOCATION);
            let to =
                to.map_or("an unknown URL".into(), |to| String::from_utf8_lossy(to.as_bytes()));
            let body = format!("redirected to {to}, which is not followed").into_bytes();
            return Ok(AgentResponse { status, index: 0, headers, body });
        }
        let header = response.headers().get("X-Consul-Index");
        let index = header.and_then(|value| value.to_str().ok()?.parse().ok()).unwrap_or(0);
        let too_large = || Err(format!("the agent's response is over {bytes_max} bytes"));
        if response.content_length().is_some_and(|length| length > bytes_max as u64) {
            return too_large();
        }
        let mut body = Vec::new();
        while let Some(part) = response.chunk().await.map_err(|error| self.unreachable(&error))? {
            if body.len() + part.len() > bytes_max {
                return too_large();
            }
            body.extend_from_slice(&part);
        }
        Ok(AgentResponse { status, index, headers, body })
    }

    /// Sends a GET and returns the response body as a stream.
    pub fn open(&self, path: &str) -> Result<BodyReader<'_>, String> {
        let response = self.runtime.block_on(self.begin(path, &[]))?;
        Ok(BodyReader { runtime: &self.runtime, response, part: Bytes::new() })
    }

    /// Sends a GET and returns the response before its body has been received, for use inside
    /// [`Agent::run`]. Any status other than 200 is an error.
    pub async fn begin(&self, path: &str, query: &[(&str, &str)]) -> Result<Response, String> {
        let request = self.request(Method::GET, path, query);
        let response = request.send().await.map_err(|error| self.unreachable(&error))?;
        match response.status() {
            StatusCode::OK => Ok(response),
            _ => Err(self.whole(response, ANSWER_BYTES_MAX).await?.refusal()),
        }
    }

    /// Like [`Agent::begin`], for a POST. It returns a response of any status.
    pub async fn begin_post(
        &self,
        path: &str,
        query: &[(&str, &str)],
        body: String,
    ) -> Result<Response, String> {
        let request = self.request(Method::POST, path, query).body(body);
        request.send().await.map_err(|error| self.unreachable(&error))
    }

    /// Sends a request whose body is streamed from a file, whose `beginning` has been read already.
    /// Any status other than 200 is an error.
    pub fn upload(
        &self,
        method: Method,
        path: &str,
        beginning: Vec<u8>,
        file: File,
    ) -> Result<(), String> {
        let parts = stream::try_unfold(tokio::fs::File::from_std(file), |mut file| async move {
            let mut part = BytesMut::with_capacity(UPLOAD_PART_BYTES);
            let read = file.read_buf(&mut part).await?;
            Ok::<_, io::Error>((read > 0).then(|| (part.freeze(), file)))
        });
        let parts = stream::iter([Ok(Bytes::from(beginning))]).chain(parts);
        let request = self.request(method, path, &[]).body(Body::wrap_stream(parts));
        self.runtime.block_on(async {
            let response = request.send().await.map_err(|error| self.unreachable(&error))?;
            self.whole(response, ANSWER_BYTES_MAX).await?.accepted().map(drop)
        })
    }

    fn url(&self, path: &str, query: &[(&str, &str)]) -> String {
        let own = self.query.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let mut url = format!("{}{path}", self.base);
        for (i, (name, value)) in own.chain(query.iter().copied()).enumerate() {
            url.push(if i == 0 { '?' } else { '&' });
            url.push_str(&escape(name));
            if !value.is_empty() {
                url.push('=');
                url.push_str(&escape(value));
            }
        }
        url
    }

    fn unreachable(&self, error: &reqwest::Error) -> String {
        let address = address::without_login(&self.base);
        if error.is_timeout() && !error.is_connect() {
            return format!("the agent at {address} did not respond in time; is it overloaded?");
        }
        if error.is_builder() {
            return format!("cannot make a request to {address}: {}", root(error));
        }
        match https::explain(error) {
            Some(why) => format!("cannot use the agent at {address}: {why}"),
            None => format!("cannot reach the agent at {address}: {}; is it running?", root(error)),
        }
    }

    /// Like [`Agent::call`], but any status other than 200 is an error with the agent's text.
    pub fn ok(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        body: Option<Vec<u8>>,
    ) -> Result<Vec<u8>, String> {
        Ok(self.call(method, path, query, body)?.accepted()?.body)
    }

    /// Sends a GET and parses the JSON response.
    pub fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<T, String> {
        parse(&self.ok(Method::GET, path, query, None)?)
    }

    /// Sends a PUT. Any status other than 200 is an error.
    pub fn put(
        &self,
        path: &str,
        query: &[(&str, &str)],
        body: Option<Vec<u8>>,
    ) -> Result<Vec<u8>, String> {
        self.ok(Method::PUT, path, query, Some(body.unwrap_or_default()))
    }
}

/// A response body that is still being received, as a reader.
pub struct BodyReader<'a> {
    runtime: &'a tokio::runtime::Runtime,
    response: Response,
    /// Received bytes that have not been read yet.
    part: Bytes,
}

impl Read for BodyReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.part.is_empty() {
            let part = self.runtime.block_on(self.response.chunk());
            match part.map_err(|error| io::Error::other(broke_off(&error)))? {
                Some(part) => self.part = part,
                None => return Ok(0),
            }
        }
        let length = into.len().min(self.part.len());
        into[..length].copy_from_slice(&self.part.split_to(length));
        Ok(length)
    }
}

fn broke_off(error: &reqwest::Error) -> String {
    format!("the agent's response was cut off: {}; try again", root(error))
}

/// Returns the innermost cause of an error.
pub fn root(error: &reqwest::Error) -> &dyn std::error::Error {
    let mut cause: &dyn std::error::Error = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause
}

impl AgentResponse {
    /// Returns the value of a header, if the response has it.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns the response if its status is 200, and else the agent's error text.
    pub fn accepted(self) -> Result<Self, String> {
        if self.status == StatusCode::OK { Ok(self) } else { Err(self.refusal()) }
    }

    /// Returns the body if the status is 200, `None` if it is 404, and else the agent's error text.
    pub fn found(&self) -> Result<Option<&[u8]>, String> {
        match self.status {
            StatusCode::OK => Ok(Some(self.body.as_slice())),
            StatusCode::NOT_FOUND => Ok(None),
            _ => Err(self.refusal()),
        }
    }

    /// Parses the body as a list. The status 404 means that the list is empty.
    pub fn list<T: DeserializeOwned>(&self) -> Result<Vec<T>, String> {
        self.found()?.map_or(Ok(Vec::new()), parse)
    }

    /// Returns the agent's error text in the wording of Consul's Go client.
    pub fn refusal(&self) -> String {
        // A list of errors has a line for each, but a command prints its error as one line.
        let text = String::from_utf8_lossy(&self.body).replace("\n\t* ", " * ");
        let advice = match text.contains("Namespaces are a Consul Enterprise feature") {
            true => "; create it with muster namespace create, or upgrade the agent",
            false => "",
        };
        format!("Unexpected response code: {} ({}){advice}", self.status.as_u16(), text.trim())
    }
}

/// Parses JSON from the agent.
pub fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    serde_json::from_slice(body)
        .map_err(|error| format!("cannot parse the agent's response: {error}"))
}

/// Returns the id from the response to a request that has created something.
pub(crate) fn created_id(body: &[u8]) -> Result<String, String> {
    #[derive(Deserialize)]
    struct Created {
        #[serde(rename = "ID")]
        id: String,
    }
    Ok(parse::<Created>(body)?.id)
}

/// Returns the escaped URL path of a name below a folder such as `/v1/kv`.
///
/// A segment of the path that is empty, `.` or `..` needs special care: agents redirect such
/// requests, and URLs cannot contain `.` and `..` as segments at all. If the name has such a
/// segment, all its slashes are written as `%2F`, which makes the name one segment. If the name is
/// only `.` or `..`, the slash before it is escaped too.
pub fn path(folder: &str, name: &str) -> String {
    let escaped = escape(name);
    let inner = name.strip_suffix('/').unwrap_or(name);
    let odd = |segment: &str| matches!(segment, "" | "." | "..");
    match name {
        "" => format!("{folder}/"),
        "." | ".." => format!("{folder}%2F{escaped}"),
        _ if inner.split('/').any(odd) => format!("{folder}/{escaped}"),
        _ => format!("{folder}/{}", escaped.replace("%2F", "/")),
    }
}

/// Percent-encodes a query parameter or a path segment.
pub fn escape(text: &str) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// Returns the token from the flags or the environment.
pub fn token(given: &ParsedArgs, environment: VariableLookup) -> Result<Option<String>, String> {
    let read = |path: &str| {
        let fail = |why: String| format!("cannot read token file {path}: {why}");
        let bytes =
            input::file(path, TOKEN_FILE_BYTES_MAX).map_err(|error| fail(error.to_string()))?;
        Ok::<_, String>(decode(&bytes).map_err(fail)?.trim().to_owned())
    };
    let (file, secret, why) = match (given.get("token-file"), given.get("token")) {
        (None, None) => (
            environment("HTTP_TOKEN_FILE"),
            environment("HTTP_TOKEN"),
            "MUSTER_HTTP_TOKEN_FILE overrides MUSTER_HTTP_TOKEN; unset it, or use -token",
        ),
        (file, secret) => {
            (file.map(str::to_owned), secret.map(str::to_owned), "-token-file overrides -token")
        }
    };
    let token = file.as_deref().map(read).transpose()?.or_else(|| secret.clone());
    let is_overridden = secret != token && secret.is_some_and(|secret| !secret.is_empty());
    if let Some(file) = file.filter(|_| is_overridden) {
        // A command can create several clients.
        static WARNED: Once = Once::new();
        WARNED.call_once(|| {
            out::error(format!("warning: using the token in {file}, because {why}"));
        });
    }
    if token.as_deref().is_some_and(|token| header::HeaderValue::from_str(token).is_err()) {
        return Err("the token contains a line break or another control character".to_owned());
    }
    Ok(token.filter(|token| !token.is_empty()))
}

/// Returns the variable `MUSTER_<name>`, or `CONSUL_<name>` if the first one is not set. An empty
/// variable counts as not set.
#[expect(clippy::disallowed_methods, reason = "the environment of the command line is read here")]
pub fn environment(name: &str) -> Option<String> {
    ["MUSTER_", "CONSUL_"]
        .iter()
        .filter_map(|prefix| std::env::var(format!("{prefix}{name}")).ok())
        .find(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::{escape, path};

    #[test]
    fn special_characters_are_escaped() {
        assert_eq!(escape("\u{e9}/ a.b"), "%C3%A9%2F%20a.b");
    }

    #[test]
    fn each_key_has_a_path_of_its_own() {
        for (name, wanted) in [
            ("", "/v1/kv/"),
            ("a/b c?", "/v1/kv/a/b%20c%3F"),
            ("a/b/", "/v1/kv/a/b/"),
            ("a%2Fb/..c", "/v1/kv/a%252Fb/..c"),
            ("a//b", "/v1/kv/a%2F%2Fb"),
            ("a//", "/v1/kv/a%2F%2F"),
            ("/", "/v1/kv/%2F"),
            ("/a", "/v1/kv/%2Fa"),
            ("a/../", "/v1/kv/a%2F..%2F"),
            ("./a", "/v1/kv/.%2Fa"),
            ("./", "/v1/kv/.%2F"),
            (".", "/v1/kv%2F."),
            ("..", "/v1/kv%2F.."),
        ] {
            assert_eq!(path("/v1/kv", name), wanted, "{name}");
            let url = reqwest::Url::parse(&format!("http://a{wanted}")).expect("a URL");
            assert_eq!(url.path(), wanted, "URLs leave it as it is");
        }
    }
}
