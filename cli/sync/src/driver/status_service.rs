//! The instance of the service `muster-sync` with which a running sync reports its state. The agent's
//! metrics and the web UI read it, and its TTL check shows soonest that a process has died.
//!
//! The notes of the check have the report, because an agent sends a changed output only after
//! minutes. The output has the time of the last success, and keeps it when the TTL expires.

use client::health::{Check, HealthEntry};
use client::{ApiClient, ApiResult};
use model::diagnosis::SYNC_SERVICE;
use model::row::SERF_HEALTH;
use reqwest::Method;
use serde_json::json;

use super::status_record::{StatusRecord, SyncState, SyncStatus};
use super::{REQUEST_MAX, lock, request};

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
        all.sort_by_key(|it| (it.session() == session, it.0.service.modify_index));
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
        all.retain(|instance| *instance.0.service.id == self.id);
        Ok(all)
    }

    async fn deregister(&self, instances: &[StatusInstance]) -> ApiResult<()> {
        for instance in instances {
            let body = json!({"Node": instance.0.node.name, "ServiceID": self.id});
            let write = request(self.home, Method::PUT, "/v1/catalog/deregister");
            write.query(&[("everywhere", "")]).json(&body).await?.found()?;
        }
        Ok(())
    }
}

/// An instance of the service, as the catalog has it.
pub(super) struct StatusInstance(HealthEntry);

impl StatusInstance {
    /// Returns the session of the process that has registered it.
    pub(super) fn session(&self) -> &str {
        self.meta("session")
    }

    fn meta(&self, key: &str) -> &str {
        self.0.service.meta.as_ref().and_then(|meta| meta.get(key)).map_or("", |value| value)
    }

    fn own_check(&self) -> Option<&Check> {
        self.0.checks.iter().find(|check| check.id == self.0.service.id)
    }

    fn has_expired(&self) -> bool {
        self.own_check().is_some_and(|check| check.output.starts_with(EXPIRED))
    }

    /// Returns what the instance says about its sync.
    pub(super) fn status(&self) -> SyncStatus {
        let (notes, output) = self.own_check().map_or(("", ""), |it| (&*it.notes, &*it.output));
        let mut lines = notes.lines();
        let (state, summary) = lines.next().and_then(|it| it.split_once(": ")).unwrap_or_default();
        let time = output.split_once(LAST_SUCCESS).map(|(_, time)| time);
        let status = SyncStatus {
            name: self.meta("name").to_owned(),
            kind: self.meta("kind").to_owned(),
            address: self.meta("address").to_owned(),
            node: self.0.node.name.to_string(),
            state: SyncState::parse(state),
            summary: summary.to_owned(),
            last_success: time.filter(|time| *time != NEVER).map(str::to_owned),
            details: lines.map(str::to_owned).collect(),
        };
        let has_failed = |check: &Check| &*check.id == SERF_HEALTH && &*check.status == "critical";
        if self.has_expired() || self.0.checks.iter().any(has_failed) {
            status.stopped()
        } else {
            status
        }
    }
}

/// Returns the instances of all syncs.
pub(super) async fn instances(home: &ApiClient) -> ApiResult<Vec<StatusInstance>> {
    let entries = home.instances(SYNC_SERVICE).within(REQUEST_MAX).value().await?;
    Ok(entries.into_iter().map(StatusInstance).collect())
}

/// Whether the process with this session has stopped sending heartbeats.
pub(super) async fn has_expired(home: &ApiClient, session: &str) -> ApiResult<bool> {
    let mut own = instances(home).await?;
    own.retain(|instance| instance.session() == session);
    Ok(!own.is_empty() && own.iter().all(StatusInstance::has_expired))
}
