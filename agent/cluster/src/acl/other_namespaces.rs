//! Finds out whether the servers have namespaces besides `default`.
//!
//! Any token can ask for the list of namespaces. It sees only its own ones, but the reply says whether
//! others were left out. Only the anonymous token does not learn that.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::acl::ANONYMOUS_SECRET;
use model::backend::Backend;
use model::rpc::{Body, Consistency, Op, Reply, Request};
use model::{DEFAULT_NAMESPACE, LogIndex, Name};
use rt::{Backoff, Tasks};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::{SharedTokens, TokenStore};
use crate::contact::Contact;
use crate::problems::SERVER_REQUESTS;
use crate::record;

/// Name of the file in the data directory. It exists once the agent has known of another namespace.
pub(crate) const FILE: &str = "last-known-namespaces";

/// How long one read waits for a change of the list, in milliseconds.
const WAIT_MS: u64 = 300_000;

/// Pauses between two reads. They grow while the reads fail.
const PAUSE: Backoff = Backoff::from_millis(100, 30_000);

/// What the agent last learned about the namespaces of its datacenter.
pub(super) struct OtherNamespaces {
    are_known: AtomicBool,
    /// Notified when the file lacks a change.
    unsaved: Arc<Notify>,
    /// Whether the anonymous token sees all namespaces.
    default_allow: bool,
}

/// Keeps [`OtherNamespaces`] current with a blocking read, so that it is right when an outage begins.
pub(super) struct NamespaceFollower {
    pub(super) namespaces: Arc<OtherNamespaces>,
    pub(super) backend: Arc<dyn Backend>,
    pub(super) contact: Contact,
    pub(super) tokens: Arc<TokenStore>,
    pub(super) known: Arc<SharedTokens>,
}

impl OtherNamespaces {
    pub(super) fn new(default_allow: bool) -> Arc<Self> {
        Arc::new(Self { are_known: AtomicBool::new(false), unsaved: Arc::default(), default_allow })
    }

    /// Returns the request for the list of namespaces.
    pub(super) fn request(token: &Name) -> Request {
        Request { token: Name::clone(token), ..Request::new(Op::Namespaces { name: None }) }
    }

    /// Whether the agent knows of a namespace besides `default`. If not, there may still be one.
    pub(super) fn are_known(&self) -> bool {
        self.are_known.load(Ordering::Relaxed)
    }

    /// Returns whether there are other namespaces, or `None` if the reply to this token cannot tell.
    pub(super) fn exist_in(&self, reply: &Reply, token: &str) -> Option<bool> {
        let Body::Namespaces(rows) = &reply.body else { return None };
        if reply.meta.filtered || rows.iter().any(|row| &*row.name != DEFAULT_NAMESPACE) {
            return Some(true);
        }

        let is_anonymous = matches!(token, "" | ANONYMOUS_SECRET);
        (!is_anonymous || self.default_allow).then_some(false)
    }

    pub(super) fn set(&self, exist: bool) {
        if self.are_known.swap(exist, Ordering::Relaxed) != exist {
            self.unsaved.notify_one();
        }
    }

    /// Reads the file, and from now on writes each change to it.
    pub(super) async fn keep_in(self: &Arc<Self>, path: PathBuf, tasks: &Tasks) {
        let exist = record::load(path.clone()).await.unwrap_or(false);
        self.are_known.store(exist, Ordering::Relaxed);

        let this = Arc::clone(self);
        record::keep_saved(path, &self.unsaved, tasks, move || record::encode(&this.are_known()));
    }
}

impl NamespaceFollower {
    /// Never returns.
    pub(super) async fn run(self) {
        let mut tokens = self.tokens.subscribe();
        loop {
            self.contact.until_leader().await;
            let token = Name::clone(&tokens.borrow_and_update().for_agent().0);

            tokio::select! {
                biased;
                Ok(()) = tokens.changed() => {}
                _ = self.contact.until(|status| !status.link.leader_known) => {}
                () = self.follow(&token) => {}
            }
        }
    }

    async fn follow(&self, token: &Name) {
        let mut min_index = LogIndex::ZERO;
        let mut pause = PAUSE.first;
        let mut problem = SERVER_REQUESTS.handle();
        loop {
            let request = Request {
                consistency: Consistency::Stale,
                min_index,
                wait_ms: WAIT_MS,
                ..OtherNamespaces::request(token)
            };
            let answer = self.backend.ask(request).await;

            // Anti-entropy reports it if the servers refuse the agent's token.
            let failure = answer.as_ref().err().filter(|error| !error.is_denied());
            problem.set(failure.map(|error| format!("namespaces: {error}")));

            (min_index, pause) = match answer {
                Ok(reply) => {
                    self.on_reply(&reply, token);
                    (reply.meta.index, PAUSE.first)
                }
                Err(_) => (LogIndex::ZERO, PAUSE.after(pause)),
            };
            sleep(pause).await;
        }
    }

    fn on_reply(&self, reply: &Reply, token: &str) {
        // Servers that may wait for a restore lack the namespaces only for now.
        let is_replaced = self.known.with(|known| known.origin.is_replaced());
        match self.namespaces.exist_in(reply, token) {
            Some(exist) if exist || !is_replaced => self.namespaces.set(exist),
            _ => {}
        }
    }
}
