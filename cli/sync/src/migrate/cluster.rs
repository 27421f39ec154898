//! Connections to the two clusters, and the checks that make it safe to use them.

use std::time::Duration;

use client::{ApiClient, ApiError, ApiRequest, ApiResponse};
use cmdline::Failure;
use cmdline::flags::ParsedArgs;
use reqwest::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::address::{about_source, source_client};
use crate::fields::{list, text};

/// Time limit of a request, which may return all keys of a cluster.
const REQUEST_MAX: Duration = Duration::from_secs(120);
/// Time limit of a request for an index. While there is no leader, servers hold a request for 7 s.
const INDEX_REQUEST_MAX: Duration = Duration::from_secs(12);
/// Longest wait of a blocking query.
const WAIT: Duration = Duration::from_secs(60);
/// Id of the policy `global-management`.
const MANAGEMENT_POLICY: &str = "00000000-0000-0000-0000-000000000001";

/// The source and the target of a migration.
pub(super) struct ClusterPair {
    pub(super) source: ClusterClient,
    pub(super) target: ClusterClient,
}

impl ClusterPair {
    /// Connects to both clusters. Fails unless they are two different ones.
    pub(super) async fn connect(given: &ParsedArgs) -> Result<Self, Failure> {
        let source = ClusterClient::source(given).await?;
        let target = ClusterClient::target(given).await?;
        let leader =
            async |cluster: &ClusterClient| cluster.get::<String>("/v1/status/leader", &[]).await;
        let source_leader = leader(&source).await?;
        if !source_leader.is_empty() && source_leader == leader(&target).await? {
            return Err("-from and -http-addr name the same cluster".into());
        }
        Ok(Self { source, target })
    }
}

/// Client of one cluster.
pub(super) struct ClusterClient {
    /// `Consul` or `Muster`, for messages.
    pub(super) name: &'static str,
    agent: ApiClient,
    token_flag: &'static str,
}

impl ClusterClient {
    /// Connects to Consul. Ignores the environment, so that Muster's token is never sent there.
    pub(super) async fn source(given: &ParsedArgs) -> Result<Self, Failure> {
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
        let agent = source_client(given, "Consul", address).await?;
        let source = Self { name: "Consul", agent, token_flag: "-from-token" };
        source.management_secret().await?;
        Ok(source)
    }

    /// Connects to Muster. Fails if the agent is Consul's, which the environment often names.
    pub(super) async fn target(given: &ParsedArgs) -> Result<Self, Failure> {
        let target =
            Self { name: "Muster", agent: ApiClient::new(given).await?, token_flag: "-token" };
        target.management_secret().await?;
        require_muster(&target.get::<Value>("/v1/agent/self", &[]).await?)?;
        Ok(target)
    }

    /// Returns the client of a server of Muster that the command has started itself.
    pub(super) fn of_own_server(agent: ApiClient) -> Self {
        Self { name: "Muster", agent, token_flag: "-token" }
    }

    /// Returns the client of the HTTP API.
    pub(super) fn api(&self) -> &ApiClient {
        &self.agent
    }

    /// Returns the same client for another namespace.
    pub(super) fn in_namespace(&self, name: &str) -> Self {
        let mut agent = self.agent.clone();
        agent.enter_namespace(name);
        Self { agent, ..*self }
    }

    /// Returns the secret of the token in use, or `None` if the cluster has no ACLs.
    ///
    /// Fails unless the token has all permissions. A cluster silently leaves out what a token may
    /// not read, which would look as if it had been deleted.
    pub(super) async fn management_secret(&self) -> Result<Option<String>, ApiError> {
        let response = self
            .send(self.agent.request(Method::GET, "/v1/acl/token/self").within(REQUEST_MAX))
            .await?;
        let token: Value = match response.status {
            StatusCode::UNAUTHORIZED => return Ok(None),
            StatusCode::FORBIDDEN => Value::Null,
            _ => self.parsed(response)?,
        };
        if list(&token, "Policies").iter().any(|link| link["ID"] == MANAGEMENT_POLICY) {
            return Ok(Some(text(&token, "SecretID").to_owned()));
        }
        Err(ApiError::Refused(
            StatusCode::FORBIDDEN,
            format!(
                "{} uses ACLs: {} must be one of its tokens with the policy global-management",
                self.name, self.token_flag
            ),
        ))
    }

    /// Reads current data: a cluster without a leader fails instead of returning old data.
    pub(super) async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<T, ApiError> {
        self.parsed(self.read(path, query).await?)
    }

    /// Like [`ClusterClient::get`], but returns `None` if the object, or the whole feature, is missing.
    pub(super) async fn find<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<Option<T>, ApiError> {
        let response = self.read(path, query).await?;
        let is_missing = match response.status {
            StatusCode::OK => false,
            StatusCode::NOT_FOUND => true,
            // Old releases of Consul answer so for a deleted policy or token, but not for keys.
            StatusCode::FORBIDDEN => {
                path.starts_with("/v1/acl/") && says(&response, "ACL not found")
            }
            _ => lacks_feature(&response),
        };
        if is_missing { Ok(None) } else { self.parsed(response).map(Some) }
    }

    /// Reads a list, which is empty if its feature is missing.
    pub(super) async fn list(&self, path: &str) -> Result<Vec<Value>, ApiError> {
        Ok(self.find::<Option<Vec<Value>>>(path, &[]).await?.flatten().unwrap_or_default())
    }

    /// Returns the response to a read if its status is 200 or 404.
    pub(super) async fn found(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<ApiResponse, ApiError> {
        let response = self.read(path, query).await?;
        match response.status {
            StatusCode::NOT_FOUND => Ok(response),
            _ => self.accepted(response),
        }
    }

    /// Returns the body of a read, or `None` if its object is missing.
    pub(super) async fn find_bytes(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<Option<Vec<u8>>, ApiError> {
        let response = self.found(path, query).await?;
        Ok((response.status == StatusCode::OK).then_some(response.body))
    }

    /// Returns the index of a read, which changes whenever its data does.
    pub(super) async fn index(&self, path: &str, query: &[(&str, &str)]) -> Result<u64, ApiError> {
        Ok(self.accepted(self.read_after(path, query, 0).await?)?.index)
    }

    /// Returns the response to a read of any status, once its index is above `index` or some time
    /// has passed. With the index 0, it does not wait.
    pub(super) async fn read_after(
        &self,
        path: &str,
        query: &[(&str, &str)],
        index: u64,
    ) -> Result<ApiResponse, ApiError> {
        self.send(self.reading(path, query).within(INDEX_REQUEST_MAX).after(index, WAIT)).await
    }

    /// Sends a write with a body in JSON.
    pub(super) async fn write(
        &self,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Result<(), ApiError> {
        self.write_bytes(method, path, &[], body.to_string().into_bytes()).await
    }

    /// Sends a write, and returns its response.
    pub(super) async fn put<T: DeserializeOwned>(
        &self,
        path: &str,
        body: Vec<u8>,
    ) -> Result<T, ApiError> {
        self.parsed(
            self.send(self.agent.request(Method::PUT, path).body(body).within(REQUEST_MAX)).await?,
        )
    }

    pub(super) async fn write_bytes(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Result<(), ApiError> {
        self.accepted(
            self.send(self.agent.request(method, path).query(query).body(body).within(REQUEST_MAX))
                .await?,
        )
        .map(drop)
    }

    /// Returns the response to a read, of any status.
    pub(super) async fn read(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<ApiResponse, ApiError> {
        self.send(self.reading(path, query).within(REQUEST_MAX)).await
    }

    fn reading(&self, path: &str, query: &[(&str, &str)]) -> ApiRequest<'_> {
        self.agent.request(Method::GET, path).query(query).query(&[("consistent", "")])
    }

    /// Applies a transaction.
    pub(super) async fn commit(&self, operations: Vec<Value>) -> Result<(), ApiError> {
        self.agent.commit(operations).await.map_err(|error| self.named(error))
    }

    async fn send(&self, request: ApiRequest<'_>) -> Result<ApiResponse, ApiError> {
        request.await.map_err(|error| self.named(error))
    }

    fn accepted(&self, response: ApiResponse) -> Result<ApiResponse, ApiError> {
        response.accepted().map_err(|error| self.named(error))
    }

    fn parsed<T: DeserializeOwned>(&self, response: ApiResponse) -> Result<T, ApiError> {
        response.json().map_err(|error| self.named(error))
    }

    /// Says which of the two clusters an error is about.
    pub(super) fn named(&self, error: ApiError) -> ApiError {
        error.reworded(|why| match self.name {
            "Consul" => about_source("Consul", why),
            name => format!("{name}: {why}"),
        })
    }
}

/// Whether a read has failed because the cluster lacks a kind of config entry, or has the service mesh off.
pub(super) fn lacks_feature(response: &ApiResponse) -> bool {
    let texts = ["invalid config entry kind", "Connect must be enabled"];
    response.status != StatusCode::OK && texts.into_iter().any(|words| says(response, words))
}

fn says(response: &ApiResponse, words: &str) -> bool {
    String::from_utf8_lossy(&response.body).contains(words)
}

/// Fails unless this response of `/v1/agent/self` is from Muster.
pub(super) fn require_muster(agent: &Value) -> Result<(), Failure> {
    match agent["Config"].get("MusterVersion") {
        Some(_) => Ok(()),
        None => Err("the target is not Muster; name a Muster agent with -http-addr".into()),
    }
}
