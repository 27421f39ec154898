//! Notices when the permissions of a token change.
//!
//! Servers leave out the rows that a token may not read, but only a change of the rows ends a
//! blocking read. So the view checks each token that it has answers for at short intervals. One request
//! with the fingerprints of all tokens finds the unchanged ones, and only the others are read again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use model::Name;
use model::acl::{
    AclRead, RECHECK_ITEMS_MAX, RecheckReply, RecheckRequest, TokenFingerprint, TokenVerdict,
    secret_hash,
};
use model::backend::Backend;
use model::rpc::{Body, Op, Request, RpcError};
use rt::Tasks;
use tokio::sync::watch;

use super::{ASK_HOLD, ViewQuery};
use crate::acl::IdentityReader;
use crate::last_known::names_hash;
use crate::settings::ClusterSettings;

/// Maximum number of tokens of one datacenter whose permissions are read at once.
const READS_MAX: usize = 16;

/// Checks the permissions of the tokens that cached questions use.
pub struct PermissionWatch {
    /// Time between two checks of a token.
    interval: Duration,
    backend: Arc<dyn Backend>,
    identities: IdentityReader,
    tasks: Tasks,
    /// The tokens by their datacenter and their secret. Each datacenter has its own copy of the policies, and
    /// its own task.
    tokens: Mutex<BTreeMap<Name, BTreeMap<Name, WatchedToken>>>,
}

struct WatchedToken {
    changes: watch::Sender<()>,
    state: TokenState,
}

/// The result of the last check of a token.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TokenState {
    /// The first check counts as a change, because the permissions at the time of the first read are unknown.
    Unchecked,
    Refused,
    Valid(TokenFingerprint),
}

impl PermissionWatch {
    /// Creates the watch; `None` if access control is disabled. Its tasks end with `tasks`.
    pub fn new(
        config: &ClusterSettings,
        backend: Arc<dyn Backend>,
        tasks: &Tasks,
    ) -> Option<Arc<Self>> {
        let new = || Self {
            interval: config.token_recheck_interval(),
            identities: IdentityReader::new(Arc::clone(&backend), config.server),
            backend,
            tasks: tasks.clone(),
            tokens: Mutex::default(),
        };
        config.acl.enabled.then(|| Arc::new(new()))
    }

    /// Returns a receiver that is notified when the permissions for this question may have changed.
    /// The token is checked as long as any such receiver exists.
    pub(super) fn subscribe(self: &Arc<Self>, question: &ViewQuery) -> watch::Receiver<()> {
        let new = || WatchedToken { changes: watch::Sender::new(()), state: TokenState::Unchecked };
        let mut tokens = rt::lock(&self.tokens);
        let is_first = !tokens.contains_key(&question.dc);
        let of_datacenter = tokens.entry(Name::clone(&question.dc)).or_default();
        let receiver = of_datacenter
            .entry(Name::clone(&question.token))
            .or_insert_with(new)
            .changes
            .subscribe();
        drop(tokens);

        if is_first {
            let checking = Arc::clone(self).run(Name::clone(&question.dc));
            self.tasks.spawn_until_stop("view-permissions", checking);
        }
        receiver
    }

    /// Checks the tokens of a datacenter until no question uses any of them.
    async fn run(self: Arc<Self>, dc: Name) {
        loop {
            tokio::time::sleep(self.interval).await;
            let Some(tokens) = self.used_tokens(&dc) else { return };

            let doubtful = self.doubtful(&dc, tokens).await;
            let read = |secret| self.read(&dc, secret);
            stream::iter(doubtful).for_each_concurrent(READS_MAX, read).await;
        }
    }

    /// Forgets the tokens that no question uses, and returns the others. `None` if there are none.
    fn used_tokens(&self, dc: &Name) -> Option<Vec<(Name, TokenState)>> {
        let mut all = rt::lock(&self.tokens);
        let tokens = all.get_mut(dc)?;
        tokens.retain(|_, token| !token.changes.is_closed());
        if tokens.is_empty() {
            all.remove(dc);
            return None;
        }
        Some(tokens.iter().map(|(secret, token)| (Name::clone(secret), token.state)).collect())
    }

    /// Returns the secrets of the tokens that may have changed.
    async fn doubtful(&self, dc: &Name, tokens: Vec<(Name, TokenState)>) -> Vec<Name> {
        let mut doubtful = Vec::new();
        let mut valid = Vec::new();
        for (secret, state) in tokens {
            match state {
                TokenState::Valid(fingerprint) => valid.push((secret, fingerprint)),
                TokenState::Unchecked | TokenState::Refused => doubtful.push(secret),
            }
        }

        for batch in valid.chunks(RECHECK_ITEMS_MAX) {
            let verdicts = match self.verdicts(dc, batch).await {
                Err(error) if error.kind().is_outage() => continue,
                verdicts => verdicts.unwrap_or_default(),
            };
            for (at, (secret, _)) in batch.iter().enumerate() {
                if verdicts.get(at) != Some(&TokenVerdict::Unchanged) {
                    doubtful.push(Name::clone(secret));
                }
            }
        }
        doubtful
    }

    async fn verdicts(
        &self,
        dc: &Name,
        batch: &[(Name, TokenFingerprint)],
    ) -> Result<Vec<TokenVerdict>, RpcError> {
        let tokens = batch.iter().map(|(_, fingerprint)| *fingerprint).collect();
        let read =
            AclRead::Recheck(Box::new(RecheckRequest { tokens, ..RecheckRequest::default() }));
        let reply: RecheckReply =
            self.backend.ask(request(dc, Name::default(), read)).await?.body.try_into()?;
        Ok(reply.tokens)
    }

    /// Reads the permissions of a token, and reports if they have changed.
    async fn read(&self, dc: &Name, secret: Name) {
        let state =
            match self.identities.ask(request(dc, Name::clone(&secret), AclRead::Identity)).await {
                Ok(identity) => {
                    TokenState::Valid(TokenFingerprint::new(secret_hash(&secret), &identity))
                }
                Err(error) if error.kind().is_outage() => return,
                Err(_) => TokenState::Refused,
            };

        let mut all = rt::lock(&self.tokens);
        if let Some(token) = all.get_mut(dc).and_then(|tokens| tokens.get_mut(&secret))
            && std::mem::replace(&mut token.state, state) != state
        {
            token.changes.send_replace(());
        }
    }
}

fn request(dc: &Name, token: Name, read: AclRead) -> Request {
    ViewQuery { dc: Name::clone(dc), token, ..ViewQuery::new(Op::AclRead(read)) }.request(ASK_HOLD)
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
