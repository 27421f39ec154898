//! The state that the calls of one listener share. For its clients, a listener is a member of an
//! etcd cluster.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use adapter::AdapterContext;
use model::rpc::{Op, Reply, Request, ServerStatus};
use model::{LogIndex, NodeId};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::error::{EtcdResult, typed};
use crate::messages::{self, ResponseHeader};
use crate::read_turns::RangeReadQueues;

/// Age at which the term in headers is read again, in milliseconds.
const HEADER_AGE_MS: u64 = 500;

/// Time that a request for the status waits for a server, in milliseconds.
const STATUS_HOLD_MS: u64 = 2_000;

/// Time without a leader after which the streams end that require one. etcd waits for three election
/// timeouts.
const LEADERLESS_MAX: Duration = Duration::from_secs(3);

/// One listener, which serves one namespace. It has no task while it has no calls.
pub(crate) struct LocalMember {
    pub(crate) context: Arc<AdapterContext>,
    /// Whether the history of the keys was turned on since the start, or found to be forbidden.
    pub(crate) knows_history: AtomicBool,
    pub(crate) turns: RangeReadQueues,
    /// 0 until a server has answered.
    cluster_id: AtomicU64,
    id: AtomicU64,
    raft_term: AtomicU64,
    /// The highest revision in a response so far.
    revision: AtomicU64,
    started: Instant,
    /// Milliseconds from `started` to the last request for the status.
    refreshed_ms: AtomicU64,
    leader_loss: Mutex<Weak<CancellationToken>>,
}

impl LocalMember {
    pub(crate) fn new(context: Arc<AdapterContext>) -> Self {
        Self {
            started: context.clock.now(),
            context,
            knows_history: AtomicBool::new(false),
            turns: RangeReadQueues::new(),
            cluster_id: AtomicU64::new(0),
            id: AtomicU64::new(0),
            raft_term: AtomicU64::new(0),
            revision: AtomicU64::new(1),
            refreshed_ms: AtomicU64::new(0),
            leader_loss: Mutex::default(),
        }
    }

    /// Creates a request with the token and the namespace of the listener.
    pub(crate) fn request(&self, op: Op) -> Request {
        self.context.request(&self.context.sender(None, None), op)
    }

    /// Sends a request to the servers.
    pub(crate) async fn send(&self, request: Request) -> EtcdResult<Reply> {
        Ok(self.context.send(request).await?)
    }

    /// Returns the id by which clients know this agent.
    pub(crate) fn id(&self) -> u64 {
        self.id.load(Ordering::Relaxed)
    }

    /// Returns the header of a response with this revision.
    pub(crate) fn header(&self, revision: LogIndex) -> Option<ResponseHeader> {
        if revision.0 > self.revision.load(Ordering::Relaxed) {
            self.revision.fetch_max(revision.0, Ordering::Relaxed);
        }
        Some(ResponseHeader {
            cluster_id: self.cluster_id.load(Ordering::Relaxed),
            member_id: self.id(),
            revision: messages::revision(revision),
            raft_term: self.raft_term.load(Ordering::Relaxed),
        })
    }

    /// Returns the highest revision that this listener has seen.
    pub(crate) fn revision(&self) -> LogIndex {
        LogIndex(self.revision.load(Ordering::Relaxed))
    }

    /// Returns a header with the highest revision that this listener has seen.
    pub(crate) fn recent_header(&self) -> Option<ResponseHeader> {
        self.header(self.revision())
    }

    /// Asks a server for its status, and records what headers need of it.
    pub(crate) async fn status(&self) -> EtcdResult<ServerStatus> {
        let agent = &self.context.agent;
        if self.id() == 0 {
            let own = agent.members.members().by_name(&agent.node_name).map(|own| own.id);
            self.id.store(own.map_or(0, member_id), Ordering::Relaxed);
        }
        let request = Request { hold_ms: STATUS_HOLD_MS, ..self.request(Op::ServerStatus) };
        let status: ServerStatus = typed(self.send(request).await?.body)?;
        let name = status.cluster_id.as_ref().unwrap_or(&agent.datacenter);
        let cluster_id = u64::from(crc32fast::hash(name.as_bytes())) + 1;
        // Patroni stops trusting a member whose term goes back, unless the cluster is another one.
        if self.cluster_id.swap(cluster_id, Ordering::Relaxed) == cluster_id {
            self.raft_term.fetch_max(status.term, Ordering::Relaxed);
            self.revision.fetch_max(status.revision.0, Ordering::Relaxed);
        } else {
            self.raft_term.store(status.term, Ordering::Relaxed);
            self.revision.store(status.revision.0, Ordering::Relaxed);
        }
        Ok(status)
    }

    /// Keeps the ids and the term in headers current. Waits only if they are not known yet.
    pub(crate) async fn refresh_header(self: &Arc<Self>) {
        if self.cluster_id.load(Ordering::Relaxed) == 0 {
            // If no server answers, the call itself reports that.
            let _ = Box::pin(self.status()).await;
            return;
        }
        let now_ms = rt::millis(self.context.clock.now() - self.started);
        let is_due = |last_ms: u64| now_ms >= last_ms + HEADER_AGE_MS;
        if is_due(self.refreshed_ms.load(Ordering::Relaxed))
            && is_due(self.refreshed_ms.swap(now_ms, Ordering::Relaxed))
        {
            let this = Arc::clone(self);
            self.context.tasks.spawn_until_stop("etcd status", async move {
                let _ = this.status().await;
            });
        }
    }

    /// Whether this agent reaches a server that knows a leader.
    pub(crate) fn has_leader(&self) -> bool {
        self.context.agent.cluster.contact.has_leader()
    }

    /// Returns a token that is cancelled once there has been no leader for three seconds. All its
    /// holders share one task.
    pub(crate) fn leader_loss(self: &Arc<Self>) -> Arc<CancellationToken> {
        let mut current = rt::lock(&self.leader_loss);
        if let Some(token) = current.upgrade().filter(|token| !token.is_cancelled()) {
            return token;
        }
        let token = Arc::new(CancellationToken::new());
        *current = Arc::downgrade(&token);
        let (this, watched) = (Arc::clone(self), Arc::downgrade(&token));
        self.context.tasks.spawn_until_stop("etcd leader check", async move {
            this.context.agent.cluster.contact.until_leaderless(LEADERLESS_MAX).await;
            if let Some(token) = watched.upgrade() {
                token.cancel();
            }
        });
        token
    }
}

/// Returns the id by which clients know a node. It is never 0, which means "none".
pub(crate) fn member_id(node: NodeId) -> u64 {
    ((u128::from_be_bytes(node.0) >> 64) as u64).max(1)
}
