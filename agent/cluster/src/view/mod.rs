//! The agent's cache of recent reads. A read with its options is called a question. All requests
//! that ask the same question share one cache entry.
//!
//! The first request for a question creates a `CacheEntry` and its task (`follow`). The task asks
//! the servers once, then keeps the answer current with blocking reads. Further requests use the
//! same entry, even while its first read is still running. Errors are never cached.
//!
//! The number of entries and their memory are limited. The least recently used entries are evicted,
//! and entries without use are dropped after a while. An entry without a first answer is never
//! evicted, because requests that wait for it would fail although the servers are healthy.
//!
//! With access control, an answer also depends on the permissions of its token. When they change,
//! the entry reads its rows again (`permissions`).
//!
//! Only `stale` reads are cached, because a cached answer can be slightly out of date. All other
//! reads go to the servers each time.
//!
//! While the servers cannot be reached ([`Contact::is_unreachable`]), cached answers are still returned, with
//! their age ([`EntryHandle::age`]). None of them is dropped for lack of use. A question without a
//! cached answer gets the last answer that the agent has on disk ([`LastKnown`]), or fails at once.
//! [`OutagePolicy`] can change this. Reads of keys are stored on disk if they pass the
//! view, so use it only for keys that must survive an outage, such as those of templates.
//!
//! Answers about services and nodes are then also merged with what other agents say (`overlay`,
//! `merged_reads`).
//!
//! | module | contents |
//! |---|---|
//! | `client_read`, `read_plan`, `read_driver` | a read with its policy; chooses its sources and time limits (no I/O); asks them |
//! | `table`, `entry`, `size`, `missing_names` | the entries and their limits |
//! | `follow`, `permissions`, `subscription` | keep an entry current, and deliver its changes |
//! | `overlay`, `publication` | merge the answer of an entry; decide whether clients get the result (no I/O) |
//! | `merge_budget` | limits the processor time of these merges (no I/O) |
//! | `merged_reads` | merges reads that need the leader, and runs prepared queries on merged rows |
//! | `queries`, `failover` | read the inputs of such a query, in this datacenter and in others |
//! | `bound_keys` | finds the keys that are bound to configuration files |

mod bound_keys;
mod client_read;
mod entry;
mod failover;
mod follow;
mod merge_budget;
mod merged_reads;
mod missing_names;
mod overlay;
mod permissions;
mod publication;
mod queries;
mod read_driver;
mod read_plan;
mod size;
mod subscription;
mod table;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use model::backend::Backend;
use model::instance::InstanceRead;
use model::rpc::{Consistency, Op, Reply, Request, RpcError};
use model::{LogIndex, Name};
use rt::{Clock, MemoryShare, Rng, Tasks};
use tokio::sync::watch;

use entry::CacheEntry;
use table::EntryTable;

use crate::contact::Contact;
use crate::last_known::{LastKnown, OutagePolicy};
use crate::{Deadline, index_check};

pub use client_read::{
    AnswerSource, BlockingWait, ClientRead, ReadPolicy, RequestSender, ServerAttempt, SourcedAnswer,
};
pub use entry::EntryHandle;
pub use permissions::PermissionWatch;
pub(crate) use size::measured;
pub use subscription::ViewSubscription;

/// Maximum number of questions in the cache. For each of them, a blocking read waits at a server.
/// The limit is half of the 16,384 calls that a connection can carry. The other half is left for
/// all other requests of the agent.
pub const ENTRIES_MAX: usize = 8_192;

/// Maximum memory of all cached answers together, as estimated by `size`. This is enough
/// for [`ENTRIES_MAX`] questions with about five service instances each.
pub const HELD_MEMORY: MemoryShare = MemoryShare(128);

/// Time without use after which a question is dropped.
pub const IDLE_MAX: Duration = Duration::from_secs(300);

/// How long the first read of a question may look for a server. Shorter than the 5 s after which a
/// DNS resolver tries another server.
pub const ASK_HOLD: Duration = Duration::from_secs(3);

/// How long a blocking read waits in an outage if its index is higher than that of the merged answer.
/// Clients that never lower their index would otherwise ask without a pause.
const FOREIGN_INDEX_WAIT: Duration = Duration::from_secs(1);

/// A read that the view can answer. Equal questions share one cache entry.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ViewQuery {
    /// The read operation.
    pub op: Op,
    /// Datacenter to ask; empty for ours.
    pub dc: Name,
    /// Secret of the token to use; empty for an anonymous read.
    pub token: Name,
    /// Namespace of the data.
    pub namespace: Name,
    /// Address of the client that asks, for answers that depend on it.
    pub client: Option<IpAddr>,
    /// Consistency mode. Only [`Consistency::Stale`] answers are cached.
    pub consistency: Consistency,
}

impl ViewQuery {
    /// Creates a question to our datacenter, without a token. Stale answers are allowed.
    pub fn new(op: Op) -> Self {
        Self {
            op,
            dc: "".into(),
            token: "".into(),
            namespace: "default".into(),
            client: None,
            consistency: Consistency::Stale,
        }
    }

    /// Whether the answer is cached. The list of all instances in the catalog is not cached,
    /// because the whole list would be sent again after every change in the catalog. Results of
    /// prepared queries are not cached either: they have no index, so a blocking read cannot wait
    /// for changes.
    #[inline]
    pub fn is_held(&self) -> bool {
        self.consistency == Consistency::Stale
            && !self.op.is_write()
            && !matches!(self.op.unordered(), Op::AllInstances { .. } | Op::PreparedQueryExecute(_))
            && InstanceRead::of(&self.op).is_none_or(InstanceRead::is_followed)
    }

    fn request(&self, hold: Duration) -> Request {
        Request {
            token: self.token.clone(),
            dc: self.dc.clone(),
            namespace: self.namespace.clone(),
            client: self.client,
            consistency: self.consistency,
            hold_ms: rt::millis(hold),
            ..Request::new(self.op.clone())
        }
    }
}

/// Answer to a question.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ViewAnswer {
    /// Rows, index and age.
    pub reply: Reply,
    /// Whether other agents have confirmed or corrected the rows, during an outage or just after it.
    pub is_from_peers: bool,
}

impl ViewAnswer {
    /// Wraps a current or last known reply of a server.
    pub fn of_servers(reply: Reply) -> Self {
        Self { reply, is_from_peers: false }
    }
}

/// Why a question could not be answered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ViewError {
    /// No server can be reached, and there is no cached answer.
    #[error("no server can be reached, and there is no cached answer")]
    Outage,
    /// The agent is stopping.
    #[error("the agent is stopping")]
    Stopping,
    /// The servers refused to answer, or could not do so in time.
    #[error("{0}")]
    Rpc(#[from] RpcError),
}

impl From<ViewError> for RpcError {
    fn from(error: ViewError) -> Self {
        match error {
            ViewError::Outage => Self::NoServers,
            ViewError::Stopping => Self::Leaving,
            ViewError::Rpc(error) => error,
        }
    }
}

/// What a new entry does if its service or node does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MissingName {
    Follow,
    FollowIfRepeated,
}

/// How an agent's settings affect its view.
pub struct ViewSettings {
    /// What the view answers while no server can be reached.
    pub policy: OutagePolicy,
    /// Needed if access control is enabled.
    pub permissions: Option<Arc<PermissionWatch>>,
    /// Whether the agent is part of a server, which has all data of its datacenter.
    pub is_server: bool,
}

impl From<OutagePolicy> for ViewSettings {
    /// Returns the settings of a client agent without access control.
    fn from(policy: OutagePolicy) -> Self {
        Self { policy, permissions: None, is_server: false }
    }
}

/// The agent's cache for reads from its [`Backend`].
pub struct View {
    table: Arc<EntryTable>,
    tasks: Tasks,
}

impl View {
    /// Creates an empty view, which stores nothing on disk. The background tasks of its entries end
    /// with `tasks`.
    pub fn new(backend: Arc<dyn Backend>, clock: Clock, rng: Rng, tasks: &Tasks) -> Arc<Self> {
        let contact = Contact::start(Arc::clone(&backend), clock.clone(), tasks);
        Self::with_settings(OutagePolicy::Memory.into(), backend, contact, clock, rng, tasks)
    }

    /// Like [`View::new`], with settings and the agent's contact.
    pub fn with_settings(
        settings: ViewSettings,
        backend: Arc<dyn Backend>,
        contact: Contact,
        clock: Clock,
        rng: Rng,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let table = Arc::new(EntryTable::new(settings, backend, contact, clock, rng));
        Arc::new(Self { table, tasks: tasks.child() })
    }

    /// Returns the agent's contact with the servers.
    #[inline]
    pub fn contact(&self) -> &Contact {
        &self.table.contact
    }

    /// Returns the last known answers, if the agent stores those of its own datacenter.
    #[inline]
    pub fn last_known(&self) -> Option<&Arc<LastKnown>> {
        self.last_known_of_any().filter(|it| !it.is_on_server)
    }

    /// Like [`View::last_known`], also on a server, which stores only answers of other datacenters.
    #[inline]
    pub fn last_known_of_any(&self) -> Option<&Arc<LastKnown>> {
        self.table.last_known()
    }

    /// Returns the cached answer, or asks the servers. Looks for a server no longer than
    /// [`ASK_HOLD`].
    pub async fn ask(&self, question: ViewQuery) -> Result<Arc<ViewAnswer>, ViewError> {
        self.ask_until(question, self.deadline(ASK_HOLD)).await
    }

    /// Like [`View::ask`], but looks for a server no longer than `hold`.
    pub async fn ask_within(
        &self,
        question: ViewQuery,
        hold: Duration,
    ) -> Result<Arc<ViewAnswer>, ViewError> {
        self.ask_until(question, self.deadline(hold)).await
    }

    /// Returns the deadline of a request that arrives now.
    fn deadline(&self, hold: Duration) -> Deadline {
        Deadline::new(self.table.clock.now(), hold)
    }

    /// Like [`View::ask`], for a request that may have used a part of its time.
    pub async fn ask_until(
        &self,
        question: ViewQuery,
        deadline: Deadline,
    ) -> Result<Arc<ViewAnswer>, ViewError> {
        if question.is_held() {
            return self.hold(question, deadline).await.map(|(_, answer)| answer);
        }

        let read = ClientRead::available(question, deadline);
        let SourcedAnswer { answer, source } = Box::pin(self.read(&read, &*self.table)).await?;

        let answer = Arc::new(answer);
        if source != AnswerSource::Merged {
            self.update_cached(read.question, &answer);
        }
        Ok(answer)
    }

    /// Gives the cache an answer of the leader that is newer than its own. Its blocking read may wait at
    /// a server that has gone silent, and the client must not get the older rows next.
    fn update_cached(&self, question: ViewQuery, answer: &Arc<ViewAnswer>) {
        let (meta, cached) =
            (answer.reply.meta, ViewQuery { consistency: Consistency::Stale, ..question });
        if meta.known_leader
            && cached.is_held()
            && let Some(entry) = self.table.get(&cached)
            && entry.servers_answer().is_some_and(|old| old.reply.meta.index < meta.index)
        {
            entry.offer(&self.table, Some(Arc::clone(answer)));
        }
    }

    /// Returns the answer with a reference to its cache entry, for callers that store something
    /// derived from the rows. For questions that are not cached ([`ViewQuery::is_held`]), use
    /// [`View::ask`].
    pub async fn hold(
        &self,
        question: ViewQuery,
        deadline: Deadline,
    ) -> Result<(EntryHandle, Arc<ViewAnswer>), ViewError> {
        let entry = self.entry(question, deadline)?;
        let answer = entry.first_answer().await?;
        Ok((self.table.held(entry), answer))
    }

    /// Like [`View::hold`], for names of which many do not exist. The answer for such a name is cached only
    /// if it is asked for repeatedly.
    pub async fn look_up(
        &self,
        question: ViewQuery,
        deadline: Deadline,
    ) -> Result<(EntryHandle, Arc<ViewAnswer>), ViewError> {
        let entry = self.entry_with(question, deadline, MissingName::FollowIfRepeated)?;
        let answer = entry.first_answer().await?;
        Ok((self.table.held(entry), answer))
    }

    /// Like [`View::hold`], but waits for an answer with an index above `after`, as a blocking read
    /// does. Returns the cached answer when `wait` is over. All requests that wait share one
    /// blocking read to the servers.
    pub async fn hold_after(
        &self,
        question: ViewQuery,
        deadline: Deadline,
        mut after: LogIndex,
        wait: Duration,
    ) -> Result<(EntryHandle, Arc<ViewAnswer>), ViewError> {
        let mut end = self.table.clock.now() + wait;
        loop {
            let entry =
                self.entry(question.clone(), deadline.after_wait(self.table.clock.now()))?;
            let _watcher = entry.watcher();
            let index = entry.first_answer().await?.reply.meta.index;
            if index < after && entry.has_overlay() {
                // The client has its index from another agent, or from before our restart.
                (after, end) = (index, end.min(self.table.clock.now() + FOREIGN_INDEX_WAIT));
            }
            let ended = tokio::select! {
                biased;
                newer = entry.answer_above(after) => {
                    return Ok((self.table.held(Arc::clone(&entry)), newer?));
                }
                () = entry.ended() => true,
                () = self.table.clock.sleep_until(end) => false,
                () = self.until_gone_back(&entry, after) => false,
            };
            // If the entry was evicted, it gets no more answers, so continue with a new entry.
            // Otherwise, the time is over, so return the answer of this entry.
            if !ended || self.tasks.is_stopping() {
                if self.table.is_withheld() {
                    return Err(ViewError::Outage);
                }
                let answer = entry.first_answer().await?;
                return Ok((self.table.held(Arc::clone(&entry)), answer));
            }
        }
    }

    /// Returns once the index of the entry is below `after`, and so is the leader's.
    async fn until_gone_back(&self, entry: &CacheEntry, after: LogIndex) {
        if entry.answer_below(after).await.is_err() {
            return std::future::pending().await;
        }

        let EntryTable { backend, contact, rng, .. } = &*self.table;
        Box::pin(async {
            let request = Request { min_index: after, ..entry.question.request(Duration::ZERO) };
            index_check::until_gone_back(&**backend, contact, rng, &request).await;
        })
        .await;
    }

    /// Returns the cached answer, if there is one. Never waits.
    pub fn held(&self, question: &ViewQuery) -> Option<(EntryHandle, Arc<ViewAnswer>)> {
        if self.table.is_withheld() {
            return None;
        }
        let entry = self.table.get(question)?;
        let answer = entry.answer()?;
        Some((self.table.held(entry), answer))
    }

    /// Whether the question may have a last known answer. Never waits.
    pub fn may_be_stored(&self, question: &ViewQuery) -> bool {
        self.table.may_be_stored(question)
    }

    /// Returns the last known answer to a question, without asking the servers.
    pub async fn stored_reply(&self, question: &ViewQuery) -> Option<Reply> {
        let (last_known, read) = self.table.stored_read(question)?;
        last_known.find(&read, None).await
    }

    /// Whether no answer may be used now, because of an outage and `acl.down_policy`.
    pub fn is_withheld(&self) -> bool {
        self.table.is_withheld()
    }

    /// Returns a receiver that is notified when the permissions of the question's token may have
    /// changed. `None` without ACLs.
    pub fn permission_changes(&self, question: &ViewQuery) -> Option<watch::Receiver<()>> {
        self.table.permissions.as_ref().map(|permissions| permissions.subscribe(question))
    }

    /// Returns the number of questions in the cache.
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Returns the number of questions that have a [`ViewSubscription`]. They are never evicted.
    pub fn subscribed(&self) -> usize {
        self.table.subscribed()
    }

    /// Whether the token of a question may subscribe to one more, if all tokens share `max`.
    pub(crate) fn has_room(&self, question: &ViewQuery, max: usize) -> bool {
        self.table.has_room(question, max)
    }

    /// Whether the cache is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the question's entry. If there is none, creates it and starts its task.
    fn entry(&self, question: ViewQuery, deadline: Deadline) -> Result<Arc<CacheEntry>, ViewError> {
        self.entry_with(question, deadline, MissingName::Follow)
    }

    fn entry_with(
        &self,
        question: ViewQuery,
        deadline: Deadline,
        missing: MissingName,
    ) -> Result<Arc<CacheEntry>, ViewError> {
        // Check this while the table is not locked, because the check calls the backend.
        if self.table.is_withheld() {
            return Err(ViewError::Outage);
        }
        if let Some(entry) = self.table.get(&question) {
            return Ok(entry);
        }
        if self.has_no_source(&question, deadline) {
            return Err(ViewError::Outage);
        }
        let (entry, guard) = self.table.enter(question);
        if let Some(guard) = guard {
            self.tasks.spawn_until_stop("view", async move {
                follow::follow(&guard, deadline, missing).await;
            });
        }
        Ok(entry)
    }
}
