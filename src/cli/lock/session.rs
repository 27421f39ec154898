//! The session that holds a lock. It is created before the lock is acquired, renewed while the lock
//! is held, and destroyed afterwards. The keys of `exec` have such a session too.

use std::cell::Cell;
use std::time::Duration;

use reqwest::{Method, StatusCode};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout_at};

use super::super::client::{Agent, created_id};
use super::REQUEST_MAX;

/// TTL of the session. Servers end a session after at most twice its TTL, as Consul does. So the
/// servers release the lock of a dead holder after 15 to 30 s.
const TTL: Duration = Duration::from_secs(15);
/// Pause before a failed renewal is retried.
const RETRY: Duration = Duration::from_secs(1);

/// The effect of a session's end on its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionEndBehavior {
    Release,
    Delete,
}

/// A session that this process has created.
pub(crate) struct LockSession<'a> {
    agent: &'a Agent,
    pub(crate) id: String,
    /// Until this time, the session cannot have expired on the servers.
    safe_until: Cell<Instant>,
}

impl<'a> LockSession<'a> {
    /// Creates the session. It ends when the agent's node becomes unhealthy. With `node`, it belongs
    /// to that node, and does not depend on its health.
    pub(crate) async fn create(
        agent: &'a Agent,
        name: &str,
        behavior: SessionEndBehavior,
        node: Option<&str>,
    ) -> Result<Self, String> {
        let mut body = json!({"Name": name, "TTL": format!("{}s", TTL.as_secs())});
        if behavior == SessionEndBehavior::Delete {
            body["Behavior"] = json!("delete");
        }
        if let Some(node) = node {
            body["Node"] = json!(node);
            body["Checks"] = json!([]);
        }
        let sent = Instant::now();
        let body = Some(body.to_string().into_bytes());
        let answer = agent.send(Method::PUT, "/v1/session/create", &[], body, REQUEST_MAX).await?;
        let id = created_id(&answer.accepted()?.body)?;
        Ok(Self { agent, id, safe_until: Cell::new(sent + TTL) })
    }

    /// Renews the session until the session has ended, or may have ended because renewals failed.
    /// Returns the reason.
    pub(crate) async fn keep(&self) -> String {
        let path = format!("/v1/session/renew/{}", self.id);
        let mut pause = TTL / 2;
        loop {
            sleep(pause).await;
            let sent = Instant::now();
            let renew = self.agent.send(Method::PUT, &path, &[], Some(Vec::new()), REQUEST_MAX);
            let why = match timeout_at(self.safe_until.get(), renew).await {
                Ok(Ok(answer)) if answer.status == StatusCode::OK => {
                    self.safe_until.set(sent + TTL);
                    pause = TTL / 2;
                    continue;
                }
                Ok(Ok(answer)) if answer.status == StatusCode::NOT_FOUND => {
                    return format!("session {} has ended", self.id);
                }
                Ok(Ok(answer)) => answer.refusal(),
                Ok(Err(error)) => error,
                Err(_) => "no response from the agent".to_owned(),
            };
            if Instant::now() >= self.safe_until.get() {
                return format!("session {} could not be renewed for {TTL:?}: {why}", self.id);
            }
            pause = RETRY;
        }
    }

    /// Ends the session. If the request fails, the session expires because this process no longer
    /// renews it.
    pub(crate) async fn destroy(&self) -> Result<(), String> {
        let path = format!("/v1/session/destroy/{}", self.id);
        let answer =
            self.agent.send(Method::PUT, &path, &[], Some(Vec::new()), REQUEST_MAX).await?;
        answer.accepted().map(drop)
    }
}
