//! The record of a sync: a key with its last state. It outlasts processes and agents, until `-cleanup`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::kv::{self, KvEntry};
use client::{ApiClient, ApiResult};
use model::diagnosis::SYNC_RECORD_PREFIX;
use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{REQUEST_MAX, request};

/// How a sync is doing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum SyncState {
    Ok,
    Incomplete,
    Failing,
    Stopped,
    #[default]
    #[serde(other)]
    Starting,
}

impl SyncState {
    pub(super) fn parse(name: &str) -> Self {
        serde_json::from_value(name.into()).unwrap_or_default()
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Incomplete => "incomplete",
            Self::Failing => "failing",
            Self::Stopped => "stopped",
            Self::Starting => "starting",
        }
    }

    /// Returns the status of a check for this state.
    pub(super) fn health(self) -> &'static str {
        match self {
            Self::Ok => "passing",
            Self::Incomplete | Self::Starting => "warning",
            Self::Failing | Self::Stopped => "critical",
        }
    }
}

/// What `sync status` shows of one sync.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct SyncStatus {
    /// The name, with `@` and the namespace unless that is `default`.
    pub(super) name: String,
    pub(super) kind: String,
    pub(super) address: String,
    pub(super) node: String,
    pub(super) state: SyncState,
    pub(super) summary: String,
    /// In the format of RFC 3339.
    pub(super) last_success: Option<String>,
    pub(super) details: Vec<String>,
}

impl SyncStatus {
    pub(super) fn stopped(self) -> Self {
        Self { state: SyncState::Stopped, summary: "no process runs it".to_owned(), ..self }
    }
}

/// The value of the key. Later releases must be able to read it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct StatusRecord {
    #[serde(flatten)]
    pub(super) status: SyncStatus,
    /// The session of the process that has written it. The sync runs while this has the lock.
    pub(super) session: String,
    /// The flags with which that process selects what it copies.
    pub(super) selection: String,
}

impl StatusRecord {
    /// Returns the record of the sync with this title.
    pub(super) async fn read(home: &ApiClient, title: &str) -> ApiResult<Option<Self>> {
        let key = home.key(&key_name(title)).within(REQUEST_MAX).value().await?;
        Ok(key.as_ref().and_then(Self::of_key))
    }

    /// Returns the records that the token may read.
    pub(super) async fn read_all(home: &ApiClient) -> ApiResult<Vec<Self>> {
        let keys = home.keys(SYNC_RECORD_PREFIX).within(REQUEST_MAX).value().await?;
        Ok(keys.iter().filter_map(Self::of_key).collect())
    }

    /// Returns `None` for a key that a user has overwritten. A sync that runs writes it again.
    fn of_key(key: &KvEntry) -> Option<Self> {
        serde_json::from_slice(&key.bytes()?).ok()
    }

    /// Stores the record in one transaction with `condition`.
    pub(super) async fn write(&self, home: &ApiClient, condition: Value) -> ApiResult<()> {
        let key = key_name(&self.status.name);
        let value = STANDARD.encode(json!(self).to_string());
        let set = json!({"KV": {"Verb": "set", "Key": key, "Value": value}});
        let write = request(home, Method::PUT, "/v1/txn").json(&json!([condition, set]));
        write.await?.accepted().map(drop)
    }

    pub(super) async fn remove(home: &ApiClient, title: &str) -> ApiResult<()> {
        request(home, Method::DELETE, &kv::path(&key_name(title))).await?.accepted().map(drop)
    }
}

fn key_name(title: &str) -> String {
    format!("{SYNC_RECORD_PREFIX}{title}")
}
