//! The client of the HTTP API, with Consul's flags and environment variables. A `MUSTER_…` variable
//! takes precedence over the `CONSUL_…` one of the same name.
//!
//! | module | contents |
//! |---|---|
//! | `request`, `response`, `stream`, `error` | one request, and what can come of it |
//! | `read` | a request whose response has a type |
//! | [`agent`], [`catalog`], [`health`], [`kv`], [`namespace`], `session`, `transaction` | the parts of the API that several commands share |
//! | `address`, `connections`, `https`, `credential` | where requests go, and what proves who sends them |
//! | `datacenter` | the datacenter that requests name, and whether it answers |
//! | `variables` | reads the environment variables |
//! | `namespace_id`, `token_namespace` | the namespace that a user means, and the one that a token chooses |
//! | `blocking` | the same client for commands that send one request after the other |
//! | [`batch`], [`fields`] | batches of writes; fields of JSON that has no type |
//! | [`watch`] | the logic of watches |

pub mod address;
pub mod agent;
pub mod batch;
mod blocking;
pub mod catalog;
mod connections;
mod credential;
mod datacenter;
mod error;
pub mod fields;
pub mod health;
pub mod https;
pub mod identity;
pub mod kv;
pub mod namespace;
mod namespace_id;
mod read;
mod request;
mod response;
mod session;
mod stream;
mod token_namespace;
mod transaction;
#[cfg(test)]
mod type_tests;
mod variables;
pub mod watch;

use std::path::Path;
use std::sync::Arc;

use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use percent_encoding::utf8_percent_encode;
use reqwest::Method;
use rustls::ClientConfig;

pub use self::blocking::{BlockingClient, BodyReader, CONCURRENT_MAX, run};
use self::connections::AgentConnections;
pub use self::credential::Credential;
pub use self::datacenter::means_all_datacenters;
pub use self::error::{ApiError, ApiResult, per_object};
pub use self::read::{Read, ReadOutcome};
pub use self::request::ApiRequest;
pub use self::response::created_id;
pub use self::response::{ApiResponse, parse};
pub use self::session::{Session, SessionCheck, SessionEndBehavior, SessionEntry, SessionSettings};
pub use self::stream::ResponseStream;
pub use self::transaction::OperationError;
pub use self::variables::environment;

/// Flags of every command that talks to an agent.
pub static FLAGS: &[Flag] = &[
    flag(
        "http-addr",
        Kind::Value,
        "Address of the agent: host:port, http://…, https://… or unix://…. Several addresses with commas between them are tried in turn. Default: MUSTER_HTTP_ADDR, else 127.0.0.1:8500.",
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
        "Namespace to use, or its id in Nacos. Default: MUSTER_NAMESPACE, else the token's.",
    ),
    flag("partition", Kind::Value, "Only the partition default exists; others are rejected."),
];

/// Largest response body accepted, in bytes.
pub const ANSWER_BYTES_MAX: usize = 1 << 30;

/// Returns the value of a variable, as [`environment`] does.
pub type VariableLookup = fn(&str) -> Option<String>;

/// Returns the address of the agent as the user has written it.
pub fn given_address(given: &ParsedArgs, environment: VariableLookup) -> String {
    let address = given.get("http-addr").map(str::to_owned).or_else(|| environment("HTTP_ADDR"));
    address.unwrap_or_else(|| "127.0.0.1:8500".to_owned())
}

/// An asynchronous client of one cluster. Its clones share the connections and the token.
#[derive(Clone)]
pub struct ApiClient {
    connections: Arc<AgentConnections>,
    token: Credential,
    /// User and password for HTTP's basic authentication.
    login: Option<(String, Credential)>,
    query: Vec<(String, String)>,
    headers: Vec<(&'static str, String)>,
    /// Whether a request that changes an agent itself may go to another than the first.
    changes_any_agent: bool,
    /// Whether the error for a missing namespace says so, where the agent sends Consul's text.
    names_missing_namespace: bool,
}

impl ApiClient {
    /// Creates a client from the flags and the environment.
    pub async fn new(given: &ParsedArgs) -> Result<Self, String> {
        Self::with_environment(given, environment).await
    }

    /// Like [`ApiClient::new`], but looks up variables with this function.
    pub async fn with_environment(
        given: &ParsedArgs,
        environment: VariableLookup,
    ) -> Result<Self, String> {
        let connections = Arc::new(AgentConnections::new(given, environment).await?);
        let mut query = Vec::new();
        if given.is("stale") {
            query.push(("stale".to_owned(), String::new()));
        }
        // Pass the values on unchecked: the agent rejects unknown namespaces and partitions.
        let value = |flag, name| given.get(flag).map(str::to_owned).or_else(|| environment(name));
        query.extend(value("partition", "PARTITION").map(|name| ("partition".to_owned(), name)));
        let login = environment("HTTP_AUTH").map(|text| {
            let (user, password) = text.split_once(':').unwrap_or((&text, ""));
            (user.to_owned(), Credential::fixed(password))
        });
        let token = Credential::token(given, environment)?;
        let mut client = Self {
            connections,
            token,
            login,
            query,
            headers: Vec::new(),
            changes_any_agent: false,
            names_missing_namespace: false,
        };

        if let Some(datacenter) = given.get("datacenter") {
            client.refuse_all_datacenters(datacenter).await?;
            client.enter_datacenter(datacenter);
        }
        if let Some(namespace) = value("namespace", "NAMESPACE") {
            let name = client.namespace_for(&namespace).await?;
            client.enter_namespace(&name);
        }
        Ok(client)
    }

    /// Creates a client without a token for the agent at the URL `base`, reached through `socket` if
    /// there is one. It reads no flags or variables and prints no hints, so an agent can use it.
    pub fn without_flags(
        base: &str,
        socket: Option<&Path>,
        tls: Option<&ClientConfig>,
    ) -> Result<Self, String> {
        Ok(Self {
            connections: Arc::new(AgentConnections::without_flags(base, socket, tls)?),
            token: Credential::default(),
            login: None,
            query: Vec::new(),
            headers: Vec::new(),
            changes_any_agent: false,
            names_missing_namespace: false,
        })
    }

    /// Begins a request, which is sent when it is awaited. `path` is already escaped, see [`path`].
    pub fn request(&self, method: Method, path: &str) -> ApiRequest<'_> {
        ApiRequest::new(self, method, path)
    }

    /// Returns whether the user has named more than one agent.
    pub fn has_several_addresses(&self) -> bool {
        self.connections.count() > 1
    }

    /// Returns whether the user has named the agent with this base URL.
    pub fn has_address(&self, base: &str) -> bool {
        let mut agents = 0..self.connections.count();
        agents.any(|agent| self.connections.base(agent).eq_ignore_ascii_case(base))
    }

    /// Returns the URL of the agent that gets the next request.
    pub fn current_address(&self) -> &str {
        self.connections.base(self.connections.current())
    }

    /// Adds a header to the following requests.
    pub fn add_header(&mut self, name: &'static str, value: String) {
        self.headers.push((name, value));
    }

    /// Returns the namespace that the requests name, unless it is `default`. See [`ApiClient::pin_namespace`].
    pub fn pinned_namespace(&self) -> Option<&str> {
        self.named_namespace().filter(|name| !name.eq_ignore_ascii_case(model::DEFAULT_NAMESPACE))
    }

    /// Returns the namespace that the requests name. Without one, their token may choose it.
    pub fn named_namespace(&self) -> Option<&str> {
        let (_, name) = self.query.iter().find(|(parameter, _)| parameter == "ns")?;
        (!name.is_empty()).then_some(name.as_str())
    }

    /// Sends the following requests to the namespace with this name.
    pub fn enter_namespace(&mut self, name: &str) {
        self.leave_namespace();
        self.query.push(("ns".to_owned(), name.to_owned()));
    }

    /// Sends the following requests without a namespace.
    pub fn leave_namespace(&mut self) {
        self.query.retain(|(parameter, _)| parameter != "ns");
    }

    /// Lets the error for a missing namespace name it. While a cluster has only `default`, its agents
    /// say that namespaces are an enterprise feature, which only scripts for Consul's commands expect.
    pub fn name_missing_namespace(&mut self) {
        self.names_missing_namespace = true;
    }

    /// Returns whether requests have the value of `-stale`.
    pub fn is_stale(&self) -> bool {
        self.query.iter().any(|(parameter, _)| parameter == "stale")
    }

    /// Lets requests that change an agent itself go to whichever of the addresses works. Without
    /// this, `muster leave` could stop the second server because the first one is down.
    pub fn change_any_agent(&mut self) {
        self.changes_any_agent = true;
    }

    /// Returns whether requests carry a token.
    pub fn has_token(&self) -> bool {
        self.token.value().is_some()
    }

    /// Returns the token of the requests.
    pub fn token(&self) -> &Credential {
        &self.token
    }

    /// Sets the token of the following requests, and returns the previous one.
    pub fn replace_token(&mut self, token: Credential) -> Credential {
        std::mem::replace(&mut self.token, token)
    }

    /// Sends a user and a password with the following requests.
    pub fn set_login(&mut self, user: &str, password: Credential) {
        self.login = Some((user.to_owned(), password));
    }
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
    utf8_percent_encode(text, model::text::percent::RESERVED).to_string()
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
