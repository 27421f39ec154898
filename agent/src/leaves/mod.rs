//! The certificates of services (leaves). The agent creates each key, has a server sign it, and
//! keeps both for all clients with the same service and token.
//!
//! A task for each leaf replaces it after 60 to 90 % of its life, and after a rotation of the root.
//! While no server signs, clients get the last leaf until it expires.

mod store;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use cluster::view::{ASK_HOLD, View, ViewQuery, ViewSubscription};
use model::backend::Backend;
use model::connect::{ConnectOp, ConnectReply, LeafCertificate, SignedCertificate};
use model::rpc::{Request, RpcError};
use model::{LogIndex, Name};
use rt::{Backoff, Clock, Rng, Tasks, millis};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

pub(crate) use self::store::FILE as CERTIFICATES_FILE;
use self::store::LeafStore;
use crate::problems;

/// Maximum number of leaves. A further one replaces the one that was not used for the longest time.
const LEAVES_MAX: usize = 4_096;
/// After a rotation, agents ask for new leaves at random times within this time.
const ROTATION_SPREAD: Duration = Duration::from_secs(10);
/// Pauses after failed renewals.
const RETRY: Backoff = Backoff::from_millis(1_000, 30_000);
/// Maximum time between two looks at the wall clock, which also runs while a machine is suspended.
const LOOK_MAX: Duration = Duration::from_secs(300);

/// A service and a token.
type LeafKey = (Name, Name);

/// The leaves of an agent.
pub struct Leaves {
    backend: Arc<dyn Backend>,
    view: Arc<View>,
    clock: Clock,
    rng: Rng,
    tasks: Tasks,
    entries: Mutex<BTreeMap<LeafKey, LeafEntry>>,
    /// Empty if the agent stores nothing for an outage.
    store: OnceLock<LeafStore>,
}

struct LeafEntry {
    /// Has a receiver for each client that waits.
    state: watch::Sender<LeafState>,
    used: Instant,
    /// Ends the task when the entry is evicted.
    evicted: CancellationToken,
}

#[derive(Clone, Default)]
struct LeafState {
    leaf: Option<Arc<LeafCertificate>>,
    /// Why the last attempt to get a leaf has failed.
    failure: Option<RpcError>,
}

/// A new leaf, and where it comes from.
struct IssuedLeaf {
    leaf: LeafCertificate,
    root_id: Name,
}

impl Leaves {
    /// Creates an empty list. The tasks of its leaves end with `tasks`.
    pub fn new(
        backend: Arc<dyn Backend>,
        view: Arc<View>,
        clock: Clock,
        rng: Rng,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let (tasks, entries) = (tasks.clone(), Mutex::default());
        Arc::new(Self { backend, view, clock, rng, tasks, entries, store: OnceLock::new() })
    }

    /// Keeps the leaves on disk, if the agent does so with the answers of the servers.
    pub(crate) async fn restore(&self, data_dir: &Path) {
        match self.view.last_known() {
            Some(_) => drop(self.store.set(LeafStore::open(data_dir, &self.tasks).await)),
            None => rt::disk::discard(data_dir.join(store::FILE)).await,
        }
    }

    /// Returns a valid leaf. If its index is not above `after`, waits up to `wait` for the next.
    ///
    /// Servers check the token only when they sign, so the caller must check it each time.
    pub(crate) async fn get(
        self: &Arc<Self>,
        service: &Name,
        token: &Name,
        after: LogIndex,
        wait: Duration,
    ) -> Result<Arc<LeafCertificate>, RpcError> {
        let mut state = self.subscribe((Name::clone(service), Name::clone(token)))?;
        let valid = |state: &LeafState| {
            state.leaf.clone().filter(|leaf| self.clock.wall_ms() < leaf.not_after_ms)
        };
        let is_known = |state: &LeafState| state.leaf.is_some() || state.failure.is_some();
        let is_news = |state: &LeafState| valid(state).is_none_or(|leaf| leaf.index > after);
        if state.wait_for(is_known).await.is_ok() {
            let _ = timeout(wait, state.wait_for(is_news)).await;
        }
        let state = state.borrow();
        valid(&state).ok_or_else(|| match (&state.failure, &state.leaf) {
            (Some(failure), _) => failure.clone(),
            (None, Some(_)) => rejected("the certificate has expired; check this machine's clock"),
            (None, None) => RpcError::Leaving,
        })
    }

    /// Finds the entry. If there is none, creates it and starts its task.
    fn subscribe(self: &Arc<Self>, key: LeafKey) -> Result<watch::Receiver<LeafState>, RpcError> {
        let (mut entries, used) = (rt::lock(&self.entries), self.clock.now());
        if let Some(entry) = entries.get_mut(&key) {
            entry.used = used;
            return Ok(entry.state.subscribe());
        }
        if entries.len() >= LEAVES_MAX {
            let unwatched = entries.iter().filter(|(_, entry)| entry.state.is_closed());
            let oldest = unwatched.min_by_key(|(_, entry)| entry.used).map(|(key, _)| key.clone());
            oldest.and_then(|key| entries.remove(&key)).ok_or(RpcError::Busy)?.evicted.cancel();
        }
        let ((state, receiver), evicted) =
            (watch::channel(LeafState::default()), CancellationToken::new());
        let entry = LeafEntry { state: state.clone(), used, evicted: evicted.clone() };
        entries.insert(key.clone(), entry);
        let leaves = Arc::clone(self);
        self.tasks.spawn_until_stop("leaf certificate", async move {
            evicted.run_until_cancelled(leaves.keep(&key, &state)).await;
        });
        Ok(receiver)
    }

    /// Keeps a leaf valid. Ends if the first attempt fails, if the token is refused, or if no client
    /// has asked for the leaf during its life.
    async fn keep(&self, key: &LeafKey, state: &watch::Sender<LeafState>) {
        let mut index = LogIndex::ZERO;
        let mut issued_at = self.clock.now();
        let mut retry = RETRY.retry(&problems::SERVICE_CERTIFICATE);
        loop {
            match self.new_or_stored(key, index == LogIndex::ZERO).await {
                Ok(IssuedLeaf { mut leaf, root_id }) => {
                    let life_ms = leaf.not_after_ms.saturating_sub(leaf.not_before_ms);
                    let due_ms =
                        leaf.not_before_ms + life_ms / 10 * 6 + self.rng.below(life_ms / 10 * 3);
                    let signed_at = leaf.index;
                    index = signed_at.max(LogIndex(index.0 + 1));
                    leaf.index = index;
                    state.send_replace(LeafState { leaf: Some(Arc::new(leaf)), failure: None });
                    retry.succeed();
                    issued_at = self.clock.now();
                    sleep(RETRY.first).await;
                    tokio::select! {
                        biased;
                        () = self.rotation(&root_id, signed_at) => {
                            sleep(self.rng.jitter(ROTATION_SPREAD)).await;
                        }
                        () = self.sleep_until_wall(due_ms) => {
                            if self.remove_if_unused(key, issued_at) {
                                return;
                            }
                        }
                    }
                }
                Err(error) if index == LogIndex::ZERO || error.is_denied() => {
                    rt::lock(&self.entries).remove(key);
                    state.send_replace(LeafState { leaf: None, failure: Some(error) });
                    return;
                }
                Err(error) => {
                    if !retry.is_failing() {
                        tracing::warn!(service = %key.0, %error,
                            "cannot renew the certificate of a service; retrying");
                    }
                    let pause = retry.fail(&error);
                    state.send_modify(|state| state.failure = Some(error));
                    let end_ms = state.borrow().leaf.as_ref().map_or(0, |leaf| leaf.not_after_ms);
                    if end_ms <= self.clock.wall_ms() && self.remove_if_unused(key, issued_at) {
                        return;
                    }
                    sleep(self.rng.spread(pause)).await;
                }
            }
        }
    }

    /// Removes the entry, unless a client waits for it or has used it after `since`.
    fn remove_if_unused(&self, key: &LeafKey, since: Instant) -> bool {
        let mut entries = rt::lock(&self.entries);
        let is_unused = |entry: &LeafEntry| entry.state.is_closed() && entry.used <= since;
        let ends = entries.get(key).is_none_or(is_unused);
        if ends {
            entries.remove(key);
        }
        ends
    }

    /// Returns a new leaf. If no server signs the first one, returns that of the agent's last run.
    async fn new_or_stored(&self, key: &LeafKey, is_first: bool) -> Result<IssuedLeaf, RpcError> {
        let Some(store) = self.store.get() else { return self.request(key).await };
        let stored = store.get(key, self.clock.wall_ms()).filter(|_| is_first);
        let issued = match stored {
            Some(_) => self.view.contact().unless_unreachable(self.request(key)).await,
            None => self.request(key).await,
        };
        match issued {
            Err(error) if error.kind().is_outage() => stored.ok_or(error),
            issued => issued.inspect(|leaf| store.put(&key.1, leaf, self.clock.wall_ms())),
        }
    }

    /// Creates a key, and has a server sign it.
    async fn request(&self, (service, token): &LeafKey) -> Result<IssuedLeaf, RpcError> {
        let (key_pem, csr) = tls::authority::signing_request().map_err(|text| rejected(&text))?;
        let op = ConnectOp::SignLeaf { service: Name::clone(service), csr: csr.into() };
        let request = Request { token: Name::clone(token), ..Request::new(op.into()) };
        let reply = self.backend.ask(request).await?;
        let signed = SignedCertificate::try_from(reply.body)?;
        let leaf = LeafCertificate {
            serial: Name::clone(&signed.serial),
            cert_pem: Name::clone(&signed.cert_pem),
            key_pem,
            service: Name::clone(service),
            uri: Name::clone(&signed.uri),
            not_before_ms: signed.not_before_ms,
            not_after_ms: signed.not_after_ms,
            index: reply.meta.index,
        };
        Ok(IssuedLeaf { leaf, root_id: Name::clone(&signed.root_id) })
    }

    /// Returns when the servers have begun to sign with another root, after the index `after`.
    async fn rotation(&self, root_id: &Name, after: LogIndex) {
        loop {
            let question = ViewQuery::new(ConnectOp::Roots.into());
            if let Ok(mut roots) = ViewSubscription::new(&self.view, question, ASK_HOLD) {
                while let Ok(answer) = roots.answer().await {
                    if let Some(ConnectReply::Roots(roots)) = answer.reply.body.connect()
                        && answer.reply.meta.index > after
                        && roots.signing_root != *root_id
                    {
                        return;
                    }
                }
            }
            sleep(ROTATION_SPREAD).await;
        }
    }

    async fn sleep_until_wall(&self, due_ms: u64) {
        while let left_ms @ 1.. = due_ms.saturating_sub(self.clock.wall_ms()) {
            sleep(Duration::from_millis(left_ms.min(millis(LOOK_MAX)))).await;
        }
    }
}

fn rejected(text: &str) -> RpcError {
    RpcError::Rejected(model::command::Rejection::Other(text.to_owned()))
}
