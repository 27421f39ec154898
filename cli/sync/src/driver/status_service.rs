//! The instance of the service `muster-sync` with which a running sync reports its state. The agent's
//! metrics and the web UI read it, and its TTL check shows soonest that a process has died.
//!
//! The notes of the check have the report, because an agent sends a changed output only after
//! minutes. The output has the time of the last success, and keeps it when the TTL expires.

use std::collections::BTreeMap;

use client::{ApiClient, ApiResult};
use model::diagnosis::SYNC_SERVICE;
use model::row::SERF_HEALTH;
use reqwest::Method;
use serde::Deserialize;
use serde_json::json;

use super::status_record::{StatusRecord, SyncState, SyncStatus};
use super::{lock, request};

/// Stands before the time in the output of the check.
const LAST_SUCCESS: &str = "last success: ";
const NEVER: &str = "never";
/// Begins the output of a check whose TTL has expired.
const EXPIRED: &str = "TTL expired";
/// Maximum size of a value of metadata, in bytes.
const META_BYTES_MAX: usize = 512;

/// Keeps the instance of a sync at the agent, for the time of one session.
pub(super) struct StatusService<'a> {
    home: &'a ApiClient,
    id: String,
    /// The notes with which the agent has the check.
    registered: Option<String>,
}

impl<'a> StatusService<'a> {
    /// Returns `None` for the sync of a team, because agents have services only in `default`.
    pub(super) fn new(home: &'a ApiClient, title: &str) -> Option<Self> {
        let id = format!("{SYNC_SERVICE}:{title}");
        home.pinned_namespace().is_none().then_some(Self { home, id, registered: None })
    }

    /// Sends a heartbeat, and the report if it has changed.
    pub(super) async fn publish(&mut self, record: &StatusRecord) -> ApiResult<()> {
        let SyncStatus { name, kind, address, state, summary, last_success, details, .. } =
            &record.status;
        let (id, health) = (&self.id, state.health());
        let time = last_success.as_deref().unwrap_or(NEVER);
        let update = json!({"Status": health, "Output": format!("{LAST_SUCCESS}{time}")});
        let path = format!("/v1/agent/check/update/{id}");
        let beat = || request(self.home, Method::PUT, &path).json(&update);
        let is_known = beat().await?.found()?.is_some();
        let notes = [&[format!("{}: {summary}", state.name())], &details[..]].concat().join("\n");
        if !is_known || self.registered.as_ref() != Some(&notes) {
            let address = &address[..address.floor_char_boundary(META_BYTES_MAX)];
            let body = json!({"ID": id, "Name": SYNC_SERVICE,
                "Meta": {"name": name, "kind": kind, "address": address, "session": record.session},
                "Check": {"CheckID": id, "Name": format!("Sync {name}"), "Notes": notes,
                    "Status": health, "TTL": format!("{}s", lock::TTL.as_secs())}});
            let register = request(self.home, Method::PUT, "/v1/agent/service/register");
            register.json(&body).await?.accepted()?;
            self.registered = Some(notes);
            beat().await?.found()?;
        }
        Ok(())
    }

    /// Removes what other sessions have left in the catalog, or undoes what they have overwritten.
    pub(super) async fn displace_others(&mut self, session: &str) -> ApiResult<()> {
        let mut all = self.instances().await?;
        all.sort_by_key(|it| (it.session() == session, it.service.modify_index));
        // Until the catalog has the own instance, an old one at this agent looks like any other.
        if all.pop().is_some_and(|newest| newest.session() == session) {
            return self.deregister(&all).await;
        }
        self.registered = None;
        Ok(())
    }

    /// Removes the instance, at whichever agent it is.
    pub(super) async fn remove(&self) -> ApiResult<()> {
        let path = format!("/v1/agent/service/deregister/{}", self.id);
        request(self.home, Method::PUT, &path).await?.found()?;
        self.deregister(&self.instances().await?).await
    }

    pub(super) async fn instances(&self) -> ApiResult<Vec<StatusInstance>> {
        let mut all = instances(self.home).await?;
        all.retain(|instance| instance.service.id == self.id);
        Ok(all)
    }

    async fn deregister(&self, instances: &[StatusInstance]) -> ApiResult<()> {
        for instance in instances {
            let body = json!({"Node": instance.node.node, "ServiceID": self.id});
            let write = request(self.home, Method::PUT, "/v1/catalog/deregister");
            write.query(&[("everywhere", "")]).json(&body).await?.found()?;
        }
        Ok(())
    }
}

/// An instance of the service, as the catalog has it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct StatusInstance {
    node: NodeRow,
    service: ServiceRow,
    checks: Vec<CheckRow>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeRow {
    node: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ServiceRow {
    #[serde(rename = "ID")]
    id: String,
    meta: Option<BTreeMap<String, String>>,
    modify_index: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CheckRow {
    #[serde(rename = "CheckID")]
    id: String,
    status: String,
    notes: String,
    output: String,
}

impl StatusInstance {
    /// Returns the session of the process that has registered it.
    pub(super) fn session(&self) -> &str {
        self.meta("session")
    }

    fn meta(&self, key: &str) -> &str {
        self.service.meta.as_ref().and_then(|meta| meta.get(key)).map_or("", String::as_str)
    }

    fn own_check(&self) -> Option<&CheckRow> {
        self.checks.iter().find(|check| check.id == self.service.id)
    }

    fn has_expired(&self) -> bool {
        self.own_check().is_some_and(|check| check.output.starts_with(EXPIRED))
    }

    /// Returns what the instance says about its sync.
    pub(super) fn status(&self) -> SyncStatus {
        let (notes, output) = self.own_check().map_or(("", ""), |it| (&it.notes, &it.output));
        let mut lines = notes.lines();
        let (state, summary) = lines.next().and_then(|it| it.split_once(": ")).unwrap_or_default();
        let time = output.split_once(LAST_SUCCESS).map(|(_, time)| time);
        let status = SyncStatus {
            name: self.meta("name").to_owned(),
            kind: self.meta("kind").to_owned(),
            address: self.meta("address").to_owned(),
            node: self.node.node.clone(),
            state: SyncState::parse(state),
            summary: summary.to_owned(),
            last_success: time.filter(|time| *time != NEVER).map(str::to_owned),
            details: lines.map(str::to_owned).collect(),
        };
        let has_failed = |check: &CheckRow| check.id == SERF_HEALTH && check.status == "critical";
        if self.has_expired() || self.checks.iter().any(has_failed) {
            status.stopped()
        } else {
            status
        }
    }
}

/// Returns the instances of all syncs.
pub(super) async fn instances(home: &ApiClient) -> ApiResult<Vec<StatusInstance>> {
    request(home, Method::GET, &format!("/v1/health/service/{SYNC_SERVICE}")).await?.json()
}

/// Whether the process with this session has stopped sending heartbeats.
pub(super) async fn has_expired(home: &ApiClient, session: &str) -> ApiResult<bool> {
    let mut own = instances(home).await?;
    own.retain(|instance| instance.session() == session);
    Ok(!own.is_empty() && own.iter().all(StatusInstance::has_expired))
}
