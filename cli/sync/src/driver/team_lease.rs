//! What holds the lock of a team's sync. A team's roles may lack the permission for sessions. So the
//! process registers an instance with a catalog lease in the team's namespace, and the lock is a key
//! that names that instance.

use std::cell::Cell;

use client::{ApiClient, ApiResult};
use model::diagnosis::SYNC_SERVICE;
use reqwest::Method;
use rt::Rng;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::lock::TTL;
use super::{REQUEST_MAX, key_name, key_path, request};

/// The lock as a team's namespace has it.
pub(super) struct LockKey {
    /// The id of the instance that the key names, if that instance still exists.
    pub(super) holder: Option<String>,
    /// 0 if there is no key.
    index: u64,
    value: String,
}

impl LockKey {
    pub(super) async fn read(home: &ApiClient, title: &str) -> ApiResult<Self> {
        let read = home.key(&key_name(title, "lock")).within(REQUEST_MAX);
        let Some(key) = read.value().await? else {
            return Ok(Self { holder: None, index: 0, value: String::new() });
        };
        let value = String::from_utf8_lossy(&key.bytes().unwrap_or_default()).into_owned();
        let instances = home.service_nodes(SYNC_SERVICE).within(REQUEST_MAX).value().await?;
        let holder = instances.iter().any(|it| *it.service_id == value).then(|| value.clone());
        Ok(Self { holder, index: key.modify_index, value })
    }
}

/// The instance of one process, with the lock that names it.
pub(super) struct TeamLease {
    home: ApiClient,
    /// The id of the instance.
    pub(super) id: String,
    lease: String,
    /// The operation that makes a transaction fail once the key has changed.
    pub(super) condition: Value,
    /// Until this time, the lease cannot have expired.
    safe_until: Cell<Instant>,
}

impl TeamLease {
    /// Takes a lock that has no holder. Returns `None` if another process was faster.
    pub(super) async fn acquire(
        home: &ApiClient,
        title: &str,
        free: &LockKey,
    ) -> ApiResult<Option<Self>> {
        #[derive(Deserialize)]
        struct CreatedLease {
            #[serde(rename = "ID")]
            id: String,
        }
        let id = format!("{SYNC_SERVICE}-{:016x}", Rng::from_os().u64());
        let instance = json!({"Node": id, "Address": "127.0.0.1",
            "Service": {"ID": id, "Service": SYNC_SERVICE, "Meta": {"name": title}}});
        let safe_until = Cell::new(Instant::now() + TTL);
        let register = request(home, Method::PUT, "/v1/catalog/register").json(&instance);
        let created: CreatedLease =
            register.query(&[("lease", &format!("{}s", TTL.as_secs()))]).await?.json()?;
        let mut lease =
            Self { home: home.clone(), id, lease: created.id, condition: Value::Null, safe_until };
        let write = request(home, Method::PUT, &key_path(title, "lock"))
            .body(lease.id.clone().into_bytes());
        write.query(&[("cas", &free.index.to_string())]).await?.accepted()?;
        let key = LockKey::read(home, title).await?;
        if key.value != lease.id {
            return lease.revoke().await.map(|()| None);
        }
        lease.condition = json!({"KV": {"Verb": "check-index", "Key": key_name(title, "lock"), "Index": key.index}});
        Ok(Some(lease))
    }

    /// Returns false if the lease has ended.
    pub(super) async fn renew(&self) -> ApiResult<bool> {
        let sent = Instant::now();
        let path = client::path("/v1/catalog/lease/renew", &self.lease);
        let is_alive = request(&self.home, Method::PUT, &path).await?.found()?.is_some();
        self.safe_until.set(if is_alive { sent + TTL } else { sent });
        Ok(is_alive)
    }

    pub(super) fn may_have_ended(&self) -> bool {
        Instant::now() >= self.safe_until.get()
    }

    pub(super) async fn revoke(&self) -> ApiResult<()> {
        let path = client::path("/v1/catalog/lease/revoke", &self.lease);
        request(&self.home, Method::PUT, &path).await?.found().map(drop)
    }
}
