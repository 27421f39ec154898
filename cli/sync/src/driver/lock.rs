//! The lock that lets one of several processes with the same name work.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use client::{ApiClient, ApiResult, Session, SessionEndBehavior, SessionSettings};
use reqwest::Method;
use serde_json::{Value, json};

use super::team_lease::{LockKey, TeamLease};
use super::{REQUEST_MAX, key_name, key_path, request, status_service};

/// The shortest TTL that a session can have. Servers end it after twice this time.
pub(super) const TTL: Duration = Duration::from_secs(10);

/// A key with a session in the namespace `default`, or else with a lease in that of a team.
pub(super) struct SyncLock {
    home: ApiClient,
    /// The name of the sync with its namespace.
    title: String,
    holder: RefCell<Option<Rc<LockHolder>>>,
}

/// What keeps the lock for this process, and ends with it.
enum LockHolder {
    Session(Session),
    Lease(TeamLease),
}

/// The result of an attempt to get the lock.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LockAttempt {
    Acquired,
    /// Another process has the lock, with this session if it is known.
    Taken(Option<String>),
}

impl SyncLock {
    pub(super) fn new(home: &ApiClient, title: &str) -> Self {
        Self { home: home.clone(), title: title.to_owned(), holder: RefCell::default() }
    }

    fn holder(&self) -> Option<Rc<LockHolder>> {
        self.holder.borrow().clone()
    }

    /// Returns the id of the session, or of the instance that stands in for one.
    pub(super) fn session_id(&self) -> Option<String> {
        Some(match &*self.holder()? {
            LockHolder::Session(Session { id, .. }) | LockHolder::Lease(TeamLease { id, .. }) => {
                id.clone()
            }
        })
    }

    /// Tries to get the lock. Waiting in this way writes nothing.
    pub(super) async fn try_acquire(&self) -> ApiResult<LockAttempt> {
        self.release().await;
        match self.home.pinned_namespace() {
            Some(_) => self.acquire_with_lease().await,
            None => self.acquire_with_session().await,
        }
    }

    async fn acquire_with_lease(&self) -> ApiResult<LockAttempt> {
        let key = LockKey::read(&self.home, &self.title).await?;
        if key.holder.is_none()
            && let Some(lease) = TeamLease::acquire(&self.home, &self.title, &key).await?
        {
            self.holder.replace(Some(Rc::new(LockHolder::Lease(lease))));
            return Ok(LockAttempt::Acquired);
        }
        Ok(LockAttempt::Taken(key.holder))
    }

    async fn acquire_with_session(&self) -> ApiResult<LockAttempt> {
        if let Some(holder) = holder(&self.home, &self.title).await? {
            // The check of a dead process expires ten seconds before its session.
            if !status_service::has_expired(&self.home, &holder).await?
                || Session::destroy_by_id(&self.home, &holder, REQUEST_MAX).await.is_err()
            {
                return Ok(LockAttempt::Taken(Some(holder)));
            }
        }
        let settings = SessionSettings {
            name: &format!("muster sync {}", self.title),
            ttl: TTL,
            behavior: SessionEndBehavior::Delete,
            lock_delay: Some(Duration::from_millis(1)),
            wants_mark: false,
            node: None,
            request_max: REQUEST_MAX,
        };
        let session = Session::create(&self.home, settings).await?;
        let id = session.id.clone();
        self.holder.replace(Some(Rc::new(LockHolder::Session(session))));
        let write = request(&self.home, Method::PUT, &key_path(&self.title, "lock"));
        let response = write.query(&[("acquire", &id)]).json(&json!({})).await;
        let is_acquired = response.and_then(|response| response.json::<bool>());
        if is_acquired == Ok(true) {
            return Ok(LockAttempt::Acquired);
        }
        self.release().await;
        is_acquired.map(|_| LockAttempt::Taken(None))
    }

    /// Returns false if the session has ended. A failed request does not end the work, so that the
    /// heartbeats for copies continue while Muster is down.
    pub(super) async fn renew(&self) -> ApiResult<bool> {
        match self.holder().as_deref() {
            Some(LockHolder::Session(session)) => session.renew().await,
            Some(LockHolder::Lease(lease)) => lease.renew().await,
            None => Ok(false),
        }
    }

    /// Returns whether this process has taken the lock, but another may have it by now.
    pub(super) fn may_be_lost(&self) -> bool {
        match self.holder().as_deref() {
            Some(LockHolder::Session(session)) => session.may_have_ended(),
            Some(LockHolder::Lease(lease)) => lease.may_have_ended(),
            None => false,
        }
    }

    /// Returns the operation that makes a transaction fail unless this process has the lock.
    pub(super) fn condition(&self) -> Option<Value> {
        Some(match &*self.holder()? {
            LockHolder::Session(session) => {
                let key = key_name(&self.title, "lock");
                json!({"KV": {"Verb": "check-session", "Key": key, "Session": session.id}})
            }
            LockHolder::Lease(lease) => lease.condition.clone(),
        })
    }

    /// Asks the process with this session to give up the lock.
    pub(super) async fn ask_for_handover(&self, holder: &str) -> ApiResult<()> {
        let write = request(&self.home, Method::PUT, &key_path(&self.title, "handover"));
        write.json(&holder.into()).await?.accepted().map(drop)
    }

    /// Returns whether another process has asked this one to give up the lock.
    pub(super) async fn is_wanted_by_another(&self) -> ApiResult<bool> {
        let read = request(&self.home, Method::GET, &key_path(&self.title, "handover"));
        let asked: Option<String> = read.query(&[("raw", "")]).await?.optional()?;
        Ok(asked.is_some() && asked == self.session_id())
    }

    /// Ends the session. If the request fails, the session expires.
    pub(super) async fn release(&self) {
        let _ = match self.holder.take().as_deref() {
            Some(LockHolder::Session(session)) => session.destroy().await,
            Some(LockHolder::Lease(lease)) => lease.revoke().await,
            None => Ok(()),
        };
    }
}

/// Returns the session that has the lock of the sync with this title.
pub(super) async fn holder(home: &ApiClient, title: &str) -> ApiResult<Option<String>> {
    if home.pinned_namespace().is_some() {
        return Ok(LockKey::read(home, title).await?.holder);
    }
    let key = home.key(&key_name(title, "lock")).within(REQUEST_MAX).value().await?;
    Ok(key.and_then(|key| key.session))
}
