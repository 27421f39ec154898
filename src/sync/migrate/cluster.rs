//! Connections to the two clusters, and the checks that make it safe to use them.

use std::fmt;
use std::time::Duration;

use cli::Failure;
use cli::client::{Agent, AgentResponse, parse};
use cli::console::flags::ParsedArgs;
use reqwest::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::address::{about_source, source_client};
use crate::fields::{list, text};

/// Time limit of a request, which may return all keys of a cluster.
const REQUEST_MAX: Duration = Duration::from_secs(120);
/// Time limit of a request for an index. While there is no leader, servers hold a request for 7 s.
const INDEX_REQUEST_MAX: Duration = Duration::from_secs(12);
/// Id of the policy `global-management`.
const MANAGEMENT_POLICY: &str = "00000000-0000-0000-0000-000000000001";

/// Failure of a request.
#[derive(Debug)]
pub(super) enum RequestError {
    /// The cluster does not work at the moment, so further requests are pointless.
    Unavailable(String),
    /// The cluster has refused this request.
    Refused(String),
}

impl fmt::Display for RequestError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Unavailable(text) | Self::Refused(text)) = self;
        formatter.write_str(text)
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        Failure::Message(error.to_string())
    }
}

/// The source and the target of a migration.
pub(super) struct ClusterPair {
    pub(super) source: ClusterClient,
    pub(super) target: ClusterClient,
}

impl ClusterPair {
    /// Connects to both clusters. Fails unless they are two different ones.
    pub(super) fn connect(given: &ParsedArgs) -> Result<Self, Failure> {
        let (source, target) = (ClusterClient::source(given)?, ClusterClient::target(given)?);
        let leader = |cluster: &ClusterClient| cluster.get::<String>("/v1/status/leader", &[]);
        let source_leader = leader(&source)?;
        if !source_leader.is_empty() && source_leader == leader(&target)? {
            return Err("-from and -http-addr name the same cluster".into());
        }
        Ok(Self { source, target })
    }
}

/// Client of one cluster.
pub(super) struct ClusterClient {
    /// `Consul` or `Muster`, for messages.
    pub(super) name: &'static str,
    agent: Agent,
    token_flag: &'static str,
}

impl ClusterClient {
    /// Connects to Consul. Ignores the environment, so that Muster's token is never sent there.
    pub(super) fn source(given: &ParsedArgs) -> Result<Self, Failure> {
        let address = given.get("from").unwrap_or_default();
        let scheme = address.split_once("://").map_or("http", |(scheme, _)| scheme);
        if address.is_empty() || !["http", "https", "unix"].contains(&scheme) {
            let others = super::SOURCES.iter().map(|source| format!(", {}://…", source.scheme));
            let others: String = others.collect();
            return Err(format!(
                "-from must be host:port, http://…, https://…{others} or unix://…"
            )
            .into());
        }
        let agent = source_client(given, "Consul", address)?;
        let source = Self { name: "Consul", agent, token_flag: "-from-token" };
        source.management_secret()?;
        Ok(source)
    }

    /// Connects to Muster. Fails if the agent is Consul's, which the environment often names.
    pub(super) fn target(given: &ParsedArgs) -> Result<Self, Failure> {
        let target = Self { name: "Muster", agent: Agent::new(given)?, token_flag: "-token" };
        target.management_secret()?;
        require_muster(&target.get::<Value>("/v1/agent/self", &[])?)?;
        Ok(target)
    }

    /// Runs a future to completion on the calling thread.
    pub(super) fn run<T>(&self, work: impl Future<Output = T>) -> T {
        self.agent.run(work)
    }

    /// Returns the secret of the token in use, or `None` if the cluster has no ACLs.
    ///
    /// Fails unless the token has all permissions. A cluster silently leaves out what a token may
    /// not read, which would look as if it had been deleted.
    pub(super) fn management_secret(&self) -> Result<Option<String>, RequestError> {
        let response = self.send(Method::GET, "/v1/acl/token/self", &[], None, REQUEST_MAX)?;
        let token: Value = match response.status {
            StatusCode::UNAUTHORIZED => return Ok(None),
            StatusCode::FORBIDDEN => Value::Null,
            _ => self.parsed(response)?,
        };
        if list(&token, "Policies").iter().any(|link| link["ID"] == MANAGEMENT_POLICY) {
            return Ok(Some(text(&token, "SecretID").to_owned()));
        }
        Err(RequestError::Refused(format!(
            "{} uses ACLs: {} must be one of its tokens with the policy global-management",
            self.name, self.token_flag
        )))
    }

    /// Reads current data: a cluster without a leader fails instead of returning old data.
    pub(super) fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<T, RequestError> {
        self.parsed(self.read(path, query, REQUEST_MAX)?)
    }

    /// Like [`ClusterClient::get`], but returns `None` if the object, or the whole feature, is missing.
    pub(super) fn find<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<Option<T>, RequestError> {
        let response = self.read(path, query, REQUEST_MAX)?;
        let says = |words: &str| String::from_utf8_lossy(&response.body).contains(words);
        let is_missing = match response.status {
            StatusCode::OK => false,
            StatusCode::NOT_FOUND => true,
            // Old releases of Consul answer so for a deleted policy or token, but not for keys.
            StatusCode::FORBIDDEN => path.starts_with("/v1/acl/") && says("ACL not found"),
            _ => says("invalid config entry kind"),
        };
        if is_missing { Ok(None) } else { self.parsed(response).map(Some) }
    }

    /// Returns the body of a read, or `None` if its object is missing.
    pub(super) fn find_bytes(&self, path: &str) -> Result<Option<Vec<u8>>, RequestError> {
        let response = self.read(path, &[], REQUEST_MAX)?;
        match response.status {
            StatusCode::NOT_FOUND => Ok(None),
            _ => self.accepted(response).map(|response| Some(response.body)),
        }
    }

    /// Returns the index of a read, which changes whenever its data does.
    pub(super) fn index(&self, path: &str, query: &[(&str, &str)]) -> Result<u64, RequestError> {
        let response = self.read(path, query, INDEX_REQUEST_MAX)?;
        match response.status {
            StatusCode::NOT_FOUND => Ok(response.index),
            _ => self.accepted(response).map(|response| response.index),
        }
    }

    /// Sends a write with a body in JSON.
    pub(super) fn write(
        &self,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Result<(), RequestError> {
        self.write_bytes(method, path, &[], body.to_string().into_bytes())
    }

    /// Sends a write, and returns its response.
    pub(super) fn put<T: DeserializeOwned>(
        &self,
        path: &str,
        body: Vec<u8>,
    ) -> Result<T, RequestError> {
        self.parsed(self.send(Method::PUT, path, &[], Some(body), REQUEST_MAX)?)
    }

    pub(super) fn write_bytes(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Result<(), RequestError> {
        self.accepted(self.send(method, path, query, Some(body), REQUEST_MAX)?).map(drop)
    }

    fn read(
        &self,
        path: &str,
        query: &[(&str, &str)],
        limit: Duration,
    ) -> Result<AgentResponse, RequestError> {
        let mut query = query.to_vec();
        query.push(("consistent", ""));
        self.send(Method::GET, path, &query, None, limit)
    }

    fn send(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        body: Option<Vec<u8>>,
        limit: Duration,
    ) -> Result<AgentResponse, RequestError> {
        let response = self.agent.run(self.agent.send(method, path, query, body, limit));
        response.map_err(|error| {
            RequestError::Unavailable(match self.name {
                "Consul" => about_source("Consul", &error),
                name => format!("{name}: {error}"),
            })
        })
    }

    fn accepted(&self, response: AgentResponse) -> Result<AgentResponse, RequestError> {
        if response.status == StatusCode::OK {
            return Ok(response);
        }
        let text = format!("{}: {}", self.name, response.refusal());
        let has_no_servers = text.contains("No cluster leader") || text.contains("No known Consul");
        match has_no_servers || response.status.as_u16() > 501 {
            true => Err(RequestError::Unavailable(text)),
            false => Err(RequestError::Refused(text)),
        }
    }

    fn parsed<T: DeserializeOwned>(&self, response: AgentResponse) -> Result<T, RequestError> {
        parse(&self.accepted(response)?.body)
            .map_err(|error| RequestError::Refused(format!("{}: {error}", self.name)))
    }
}

/// Fails unless this response of `/v1/agent/self` is from Muster.
pub(super) fn require_muster(agent: &Value) -> Result<(), Failure> {
    match agent["Config"].get("MusterVersion") {
        Some(_) => Ok(()),
        None => Err("the target is not Muster; name a Muster agent with -http-addr".into()),
    }
}
