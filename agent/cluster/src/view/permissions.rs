//! Notices when the permissions of a token change.
//!
//! Servers leave out the rows that a token may not read, but only a change of the rows ends a
//! blocking read. So the view checks each token that it has answers for at short intervals. One
//! check serves all questions with this token.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::Name;
use model::acl::{AclRead, AclReply};
use model::backend::Backend;
use model::rpc::{Body, Op};
use rt::Tasks;
use tokio::sync::watch;

use super::{ASK_HOLD, ViewQuery};
use crate::last_known::names_hash;
use crate::settings::ClusterSettings;

/// A datacenter and the secret of a token. Each datacenter has its own copy of the policies.
type TokenKey = (Name, Name);

/// Checks the permissions of the tokens that cached questions use.
pub struct PermissionWatch {
    /// Time between two checks of a token.
    interval: Duration,
    backend: Arc<dyn Backend>,
    tasks: Tasks,
    /// For each token that a task checks, the channel on which the task reports changes.
    tokens: Mutex<BTreeMap<TokenKey, watch::Sender<()>>>,
}

impl PermissionWatch {
    /// Creates the watch; `None` if access control is disabled. Its tasks end with `tasks`.
    pub fn new(
        config: &ClusterSettings,
        backend: Arc<dyn Backend>,
        tasks: &Tasks,
    ) -> Option<Arc<Self>> {
        let interval = config.token_recheck_interval();
        let new = || Self { interval, backend, tasks: tasks.clone(), tokens: Mutex::default() };
        config.acl.enabled.then(|| Arc::new(new()))
    }

    /// Returns a receiver that is notified when the permissions for this question may have changed.
    /// The token is checked as long as any such receiver exists.
    pub(super) fn subscribe(self: &Arc<Self>, question: &ViewQuery) -> watch::Receiver<()> {
        let key = (Name::clone(&question.dc), Name::clone(&question.token));
        let mut tokens = rt::lock(&self.tokens);
        if let Some(changes) = tokens.get(&key) {
            return changes.subscribe();
        }
        let (changes, receiver) = watch::channel(());
        tokens.insert(key.clone(), changes.clone());
        drop(tokens);
        self.tasks.spawn_until_stop("view-permissions", Arc::clone(self).check(key, changes));
        receiver
    }

    /// Checks a token until no question uses it. The first result counts as a change, because the
    /// permissions at the time of the first read are unknown.
    async fn check(self: Arc<Self>, key: TokenKey, changes: watch::Sender<()>) {
        let mut known = None;
        loop {
            tokio::time::sleep(self.interval).await;
            {
                let mut tokens = rt::lock(&self.tokens);
                if changes.is_closed() {
                    tokens.remove(&key);
                    return;
                }
            }
            if let Some(current) = self.fingerprint(&key).await
                && known.replace(current) != Some(current)
            {
                changes.send_replace(());
            }
        }
    }

    /// Returns a number that changes with the permissions of a token; `None` if no server can
    /// answer. All tokens that the servers refuse have the same number.
    async fn fingerprint(&self, (dc, token): &TokenKey) -> Option<u64> {
        let (dc, token) = (Name::clone(dc), Name::clone(token));
        let question = ViewQuery { dc, token, ..ViewQuery::new(Op::AclRead(AclRead::Identity)) };
        let body = match self.backend.ask(question.request(ASK_HOLD)).await {
            Err(error) if error.kind().is_outage() => return None,
            answer => answer.map(|reply| reply.body),
        };
        let mut hasher = DefaultHasher::new();
        if let Ok(Body::Acl(reply)) = body
            && let AclReply::Identity(identity) = *reply
        {
            (identity.accessor, identity.default_allow).hash(&mut hasher);
            // Policies that are made from templates have no index, but their ids depend on their
            // rules.
            for policy in &identity.policies {
                (policy.id, policy.modify_index).hash(&mut hasher);
            }
        }
        Some(hasher.finish())
    }
}

/// Decides when a cache entry reads its rows again although they have not changed.
pub(super) struct RecheckSchedule {
    /// `None` if access control is disabled.
    changes: Option<watch::Receiver<()>>,
    interval_ms: u64,
    /// Time from which the rows must be read again, in milliseconds since the table was created.
    due_ms: Option<u64>,
    /// Hash of the names of the latest rows.
    names_hash: Option<u64>,
}

impl RecheckSchedule {
    /// Starts to follow the permissions for a question.
    pub(super) fn new(permissions: Option<&Arc<PermissionWatch>>, question: &ViewQuery) -> Self {
        Self {
            changes: permissions.map(|permissions| permissions.subscribe(question)),
            interval_ms: permissions.map_or(0, |permissions| rt::millis(permissions.interval)),
            due_ms: None,
            names_hash: None,
        }
    }

    /// Returns when the permissions may have changed. The caller must then call
    /// [`RecheckSchedule::on_change`].
    pub(super) async fn changed(&mut self) {
        if let Some(changes) = &mut self.changes
            && changes.changed().await.is_ok()
        {
            return;
        }
        std::future::pending().await
    }

    /// Makes the next read return at once.
    pub(super) fn on_change(&mut self) {
        self.due_ms = Some(0);
    }

    /// Records an answer. In two cases, the rows are read again after one interval:
    ///
    /// - Rows have appeared or disappeared. The cause may be a change of permissions that is undone
    ///   before the next check of the token.
    /// - The permissions have just changed. The answer may come from a server that lags behind.
    pub(super) fn on_answer(&mut self, now_ms: u64, rows: &Body) {
        if self.changes.is_none() {
            return;
        }
        let hash = names_hash(rows);
        if self.names_hash.replace(hash) != Some(hash) || self.due_ms == Some(0) {
            self.due_ms = Some(now_ms.saturating_add(self.interval_ms));
        } else {
            self.due_ms = self.due_ms.filter(|due_ms| now_ms < *due_ms);
        }
    }

    /// Returns the time at which the next read must return, in milliseconds since the table was
    /// created; `None` if it may wait for a change of the rows.
    pub(super) fn due_ms(&self) -> Option<u64> {
        self.due_ms
    }
}
