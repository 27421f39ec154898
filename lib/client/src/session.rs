//! Requests about sessions, and a session that holds keys for this process: those of `lock`, of
//! `exec` and of a sync.

use std::cell::Cell;
use std::time::Duration;

use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};

use super::read::{nullable, or_empty};
use super::{ApiClient, ApiError, ApiRequest, ApiResult, Read, created_id, path};

/// Pause before a failed renewal is retried.
const RETRY: Duration = Duration::from_secs(1);

/// A session as the servers list it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[expect(missing_docs, reason = "the fields are those of the API")]
pub struct SessionEntry {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(default)]
    pub name: String,
    pub node: String,
    /// The lock-delay in nanoseconds.
    #[serde(default)]
    pub lock_delay: i64,
    #[serde(default)]
    pub behavior: String,
    #[serde(rename = "TTL", default)]
    pub ttl: String,
    #[serde(default, deserialize_with = "nullable")]
    pub node_checks: Vec<String>,
    #[serde(default, deserialize_with = "nullable")]
    pub service_checks: Vec<SessionCheck>,
    pub create_index: u64,
}

/// A check of a service that ends a session when it is critical.
#[derive(Debug, Deserialize)]
pub struct SessionCheck {
    /// The id of the check.
    #[serde(rename = "ID")]
    pub id: String,
}

impl ApiClient {
    /// Reads all sessions.
    pub fn sessions(&self) -> Read<'_, Vec<SessionEntry>> {
        self.typed("/v1/session/list", or_empty)
    }

    /// Reads the sessions of a node.
    pub fn sessions_of_node(&self, node: &str) -> Read<'_, Vec<SessionEntry>> {
        self.typed(&path("/v1/session/node", node), or_empty)
    }

    /// Reads one session.
    pub fn session(&self, id: &str) -> Read<'_, Option<SessionEntry>> {
        self.typed(
            &path("/v1/session/info", id),
            |response| Ok(or_empty::<Vec<_>>(response)?.pop()),
        )
    }

    /// Creates a session. [`created_id`] reads the response.
    pub fn create_session(&self, settings: &Value) -> ApiRequest<'_> {
        self.request(Method::PUT, "/v1/session/create").json(settings)
    }

    /// Renews a session. The response lists it, or has the status 404 if it has ended.
    pub fn renew_session(&self, id: &str) -> ApiRequest<'_> {
        self.request(Method::PUT, &path("/v1/session/renew", id)).body(Vec::new())
    }

    /// Ends a session.
    pub fn destroy_session(&self, id: &str) -> ApiRequest<'_> {
        self.request(Method::PUT, &path("/v1/session/destroy", id)).body(Vec::new())
    }
}

/// The effect of a session's end on its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionEndBehavior {
    /// The keys stay, without a holder.
    Release,
    /// The keys are deleted.
    Delete,
}

/// What a session is created with.
pub struct SessionSettings<'a> {
    /// The name that lists of sessions show.
    pub name: &'a str,
    /// Servers end a session after at most twice this time without a renewal, as Consul does.
    pub ttl: Duration,
    /// The effect of its end on its keys.
    pub behavior: SessionEndBehavior,
    /// The time for which its keys cannot be locked after its end; `None` for the servers' default.
    pub lock_delay: Option<Duration>,
    /// Whether to ask for a mark, with which the deletion of a held key starts the lock-delay too.
    pub wants_mark: bool,
    /// A node to which it belongs, whatever that node's health. Without one, the session ends when the
    /// agent's node becomes unhealthy.
    pub node: Option<&'a str>,
    /// Time limit of each of its requests.
    pub request_max: Duration,
}

impl<'a> SessionSettings<'a> {
    /// Returns the settings of `lock` and `exec`. The lock of a dead holder is free after 15 to 30 s.
    pub fn of_command(name: &'a str, behavior: SessionEndBehavior) -> Self {
        // While there is no leader, servers may hold a request for 7 s.
        let (ttl, request_max) = (Duration::from_secs(15), Duration::from_secs(12));
        Self { name, ttl, behavior, lock_delay: None, wants_mark: false, node: None, request_max }
    }
}

/// A session that this process has created.
pub struct Session {
    client: ApiClient,
    /// The id that the servers have chosen.
    pub id: String,
    /// Whether the servers have marked the session. Older ones and Consul cannot.
    pub is_marked: bool,
    ttl: Duration,
    request_max: Duration,
    /// Until this time, the session cannot have expired on the servers.
    safe_until: Cell<Instant>,
}

impl Session {
    /// Creates the session.
    pub async fn create(client: &ApiClient, settings: SessionSettings<'_>) -> ApiResult<Self> {
        let SessionSettings { name, ttl, behavior, lock_delay, wants_mark, node, request_max } =
            settings;
        let mut body = json!({"Name": name, "TTL": format!("{}s", ttl.as_secs())});
        if behavior == SessionEndBehavior::Delete {
            body["Behavior"] = json!("delete");
        }
        if let Some(delay) = lock_delay {
            body["LockDelay"] = json!(format!("{}ms", delay.as_millis()));
        }
        if let Some(node) = node {
            body["Node"] = json!(node);
            body["Checks"] = json!([]);
        }
        let safe_until = Cell::new(Instant::now() + ttl);
        let request =
            client.create_session(&body).query(if wants_mark { &[("marked", "")] } else { &[] });
        let response = request.within(request_max).await?.accepted()?;
        let id = created_id(&response.body).map_err(ApiError::Malformed)?;
        let is_marked = response.json::<Value>()?["Marked"] == true;
        Ok(Self { client: client.clone(), id, is_marked, ttl, request_max, safe_until })
    }

    /// Returns the TTL with which the session was created.
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Renews the session once. Returns false if it has ended.
    pub async fn renew(&self) -> ApiResult<bool> {
        let sent = Instant::now();
        let request = self.client.renew_session(&self.id);
        let is_alive = request.within(self.request_max).await?.found()?.is_some();
        self.safe_until.set(if is_alive { sent + self.ttl } else { sent });
        Ok(is_alive)
    }

    /// Returns whether the last successful renewal is too old to rule out that the session has expired.
    pub fn may_have_ended(&self) -> bool {
        Instant::now() >= self.safe_until.get()
    }

    /// Renews the session until it has ended, or may have ended because renewals failed. Returns the
    /// reason.
    pub async fn keep(&self) -> String {
        let Self { id, ttl, .. } = self;
        let mut pause = *ttl / 2;
        loop {
            sleep(pause).await;
            let why = match timeout_at(self.safe_until.get(), self.renew()).await {
                Ok(Ok(true)) => {
                    pause = *ttl / 2;
                    continue;
                }
                Ok(Ok(false)) => return format!("session {id} has ended"),
                Ok(Err(error)) => error.to_string(),
                Err(_) => "no response from the agent".to_owned(),
            };
            if self.may_have_ended() {
                return format!("session {id} could not be renewed for {ttl:?}: {why}");
            }
            pause = RETRY;
        }
    }

    /// Ends the session. If the request fails, the session expires because this process no longer
    /// renews it.
    pub async fn destroy(&self) -> ApiResult<()> {
        Self::destroy_by_id(&self.client, &self.id, self.request_max).await
    }

    /// Ends any session.
    pub async fn destroy_by_id(client: &ApiClient, id: &str, limit: Duration) -> ApiResult<()> {
        client.destroy_session(id).within(limit).await?.accepted().map(drop)
    }
}
