//! Reads the records of everything except keys and nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use client::ApiError;
use model::config_entry::ConfigKind;
use rt::Clock;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::Instant;

use crate::fields::text;
use crate::migrate::cluster::ClusterClient;
use crate::migrate::records::ObjectRecords;

const POLICIES: &str = "/v1/acl/policies";
const ROLES: &str = "/v1/acl/roles";
const TOKENS: &str = "/v1/acl/tokens";
const AUTH_METHODS: &str = "/v1/acl/auth-methods";
const BINDING_RULES: &str = "/v1/acl/binding-rules";
const QUERIES: &str = "/v1/query";
const INTENTIONS: &str = "/v1/connect/intentions";
pub(in crate::migrate) const AUTOPILOT_PATH: &str = "/v1/operator/autopilot/configuration";
pub(in crate::migrate) const AUTHORITY_PATH: &str = "/v1/connect/ca/configuration";

/// Time until a missing feature is asked for again. Consul logs each such request as an error.
const MISSING_PAUSE: Duration = Duration::from_secs(60);

/// Returns the paths whose responses change whenever an object does.
pub(in crate::migrate) fn object_paths() -> Vec<String> {
    let acls = [POLICIES, ROLES, TOKENS, AUTH_METHODS, BINDING_RULES];
    let others = [QUERIES, INTENTIONS, AUTOPILOT_PATH, AUTHORITY_PATH];
    acls.into_iter().chain(others).map(str::to_owned).chain(config_paths()).collect()
}

fn config_paths() -> impl Iterator<Item = String> {
    ConfigKind::ALL.into_iter().map(|kind| format!("/v1/config/{}", kind.word()))
}

/// Reads the objects of one cluster.
///
/// Lists lack rules, settings and in some releases secrets, so such objects are read singly. The
/// reader keeps them, and reads them again only after they have changed.
#[derive(Default)]
pub(in crate::migrate) struct ObjectReader {
    /// The objects of the last read, by their paths.
    known: BTreeMap<String, Value>,
    /// The paths of features that the cluster lacks, each with the time of its last refusal.
    missing: BTreeMap<String, Instant>,
}

impl ObjectReader {
    /// Leaves out the sessions.
    pub(in crate::migrate) async fn read(
        &mut self,
        cluster: &ClusterClient,
        with_acls: bool,
    ) -> Result<ObjectRecords, ApiError> {
        let mut records = ObjectRecords::default();
        if with_acls {
            self.read_acls(cluster, &mut records).await?;
        }
        for path in config_paths() {
            records
                .config_entries
                .extend(self.feature::<Vec<_>>(cluster, &path).await?.unwrap_or_default());
        }
        records.intentions = self.feature(cluster, INTENTIONS).await?.unwrap_or_default();
        records.queries = cluster.list(QUERIES).await?;
        records.autopilot = self.feature(cluster, AUTOPILOT_PATH).await?;
        records.authority = self.feature(cluster, AUTHORITY_PATH).await?;
        Ok(records)
    }

    /// Reads a path that a cluster may lack.
    async fn feature<T: DeserializeOwned>(
        &mut self,
        cluster: &ClusterClient,
        path: &str,
    ) -> Result<Option<T>, ApiError> {
        let now = Clock::system().now();
        if self.missing.get(path).is_some_and(|refused| now < *refused + MISSING_PAUSE) {
            return Ok(None);
        }
        let found: Option<Option<T>> = cluster.find(path, &[]).await?;
        if found.is_none() {
            self.missing.insert(path.to_owned(), now);
        }
        Ok(found.flatten())
    }

    async fn read_acls(
        &mut self,
        cluster: &ClusterClient,
        records: &mut ObjectRecords,
    ) -> Result<(), ApiError> {
        let mut known = std::mem::take(&mut self.known);
        let mut whole = async |folder: &str, id: &str, listed: &Value| {
            let path = client::path(folder, id);
            let is_current = |old: &Value| old["ModifyIndex"] == listed["ModifyIndex"];
            let object = match known.remove(&path).filter(is_current) {
                Some(old) => Some(old),
                None => cluster.find::<Value>(&path, &[]).await?,
            };
            self.known.extend(object.clone().map(|object| (path, object)));
            Ok::<_, ApiError>(object)
        };

        for listed in cluster.list(POLICIES).await? {
            records.policies.extend(whole("/v1/acl/policy", text(&listed, "ID"), &listed).await?);
        }
        records.roles = cluster.list(ROLES).await?;
        for mut listed in cluster.list(TOKENS).await? {
            let id = text(&listed, "AccessorID");
            let is_whole = listed.get("SecretID").is_some() && listed["Legacy"] != true;
            if !is_whole && !id.is_empty() && text(&listed, "AuthMethod").is_empty() {
                let Some(token) = whole("/v1/acl/token", id, &listed).await? else { continue };
                // Only the list has the current names of the token's policies and roles.
                listed["SecretID"] = token["SecretID"].clone();
                listed["Rules"] = token["Rules"].clone();
            }
            records.tokens.push(listed);
        }
        for listed in cluster.list(AUTH_METHODS).await? {
            let method = whole("/v1/acl/auth-method", text(&listed, "Name"), &listed).await?;
            records.auth_methods.extend(method);
        }
        records.binding_rules = cluster.list(BINDING_RULES).await?;
        Ok(())
    }
}
