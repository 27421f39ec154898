//! If no server can be reached, the agent still answers requests for services and nodes, and
//! executes prepared queries. For this, it uses the last answers that it got from the servers. The
//! same holds for configuration files, for the keys of templates, and for the keys that hold the
//! configuration of applications.
//!
//! Each answer of a server is passed to `LastKnown::accepted`. A background task writes new
//! answers to disk, so that they survive a restart. A read that may be answered in this way passes
//! its request to `LastKnown::or_last_known`, which waits for the servers only as long as they
//! can be reached.
//!
//! | module | contents |
//! |---|---|
//! | `answer_records` | encodes answers, and long lists as differences (no I/O) |
//! | `app_files` | finds files in the answers about their apps, and removes secrets (no I/O) |
//! | `departed`, `listings` | leave out the instances that later answers lack (the second has no I/O) |
//! | `erasure` | decides when erased values, and files that have become secret, leave the disk (no I/O) |
//! | `values` | finds the values of keys and files in answers, and removes the erased ones (no I/O) |
//! | `erasure_check` | asks the servers which stored values they have erased |
//! | `lost_rows` | adds the rows of a replaced cluster to lists (no I/O) |
//! | `premature` | recognises wrong answers just after an outage (no I/O) |
//! | `read_key` | identifies the reads whose answers are stored (no I/O) |
//! | `row_names` | tells apart answers that were filtered for other permissions (no I/O) |
//! | `share` | separates configuration from discovery, each with its own limits (no I/O) |
//! | `stored_answers` | decides which answers are stored, written and deleted (no I/O) |
//! | `file` | the file `last-known.redb` |
//! | `on_server` | what a server stores: the instances of other datacenters |
//! | `recheck` | saves permissions, and removes the data of deleted tokens and namespaces |
//! | `restore` | keeps what servers lack that wait for a restore |
//! | `writer` | the task that writes the file |

mod answer_records;
mod app_files;
mod departed;
mod erasure;
mod erasure_check;
mod file;
mod listings;
mod lost_rows;
mod on_server;
mod premature;
mod read_key;
mod recheck;
mod restore;
mod row_names;
mod share;
mod stored_answers;
#[cfg(test)]
mod tests;
mod values;
mod writer;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::future::{Future, pending};
use std::net::IpAddr;
use std::pin::pin;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use model::acl::DownPolicy;
use model::appconfig::{AppRead, AppReply, ContentBody, ReleaseSelector};
use model::backend::Backend;
use model::connect::ConnectReply;
use model::gossip::members::{Members, Membership};
use model::row::SecretV1;
use model::rpc::{
    Body, Consistency, FailureKind, Meta, Op, Reply, RpcError, RpcResult, is_restricted_client,
};
use model::{LogIndex, Name};
use peers::TAG;
use rt::{Clock, Tasks};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep};

pub use self::app_files::STREAM_CONTENT_BYTES_MAX;
pub use self::app_files::app_read;
use self::erasure::ErasureSchedule;
use self::file::AnswerFile;
use self::lost_rows::RecreatedRows;
use self::premature::{is_premature, is_premature_result};
use self::read_key::REMOTE_READER;
pub use self::read_key::ReadKey;
pub(crate) use self::recheck::FILE as PERMISSIONS_FILE;
pub use self::recheck::start_rechecks;
pub(crate) use self::row_names::names_hash;
use self::share::AnswerBudget;
pub(crate) use self::share::is_configuration;
use self::stored_answers::{AnswerInfo, ROW_BYTES, StoredAnswers};
use crate::acl::Authorizer;
use crate::contact::{Contact, ContactPhase, OutageCause};
use crate::link::SilenceTimeout;
use crate::settings::ClusterSettings;

/// Name of the file in the data directory.
pub(crate) const FILE: &str = "last-known.redb";

/// While a request waits for the servers, the agent checks its connection to them repeatedly. This
/// is the minimum pause between two checks.
const LOOK: Duration = Duration::from_millis(25);

/// Time that the servers need after an outage to find all members again.
const MEMBERS_RETURN: Duration = Duration::from_secs(30);

/// Time that gossip on this node needs after an outage to find nearly all members again.
const GOSSIP_RETURN: Duration = Duration::from_secs(10);

/// Time after an outage in which most peers are found again, and speak for their instances.
const PEERS_RETURN: Duration = Duration::from_millis(2_500);

/// How long a request waits for an answer from disk.
const FIND_MAX: Duration = Duration::from_secs(2);

/// After its start, the agent may need this long to find a server. Until this time has passed, the
/// agent returns no answers that are older than [`RECENT`].
const SEARCH_TIME: Duration = Duration::from_secs(2);

/// Maximum age of an answer that is returned while a server may still respond.
const RECENT: Duration = Duration::from_secs(600);

/// The answers that the agent gives while no server can be reached.
#[derive(Clone)]
pub enum OutagePolicy {
    /// Answers that are still in memory from recent requests.
    Memory,
    /// The last known answers, also after a restart.
    LastKnown(Arc<LastKnown>),
    /// Nothing, because `acl.down_policy` is `deny`.
    Nothing,
}

/// An answer with its origin.
#[derive(Debug, PartialEq, Eq)]
pub enum AnswerWithOrigin<T> {
    /// The servers.
    Servers(T),
    /// The agent itself. No server can be reached.
    LastKnown(Reply),
}

/// The conditions that a last known answer must meet for a read.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ReadBounds {
    /// For a blocking read: an answer with an index above this one is returned at once.
    pub(crate) after: LogIndex,
    /// For a blocking read: how long it waits for such an answer.
    pub(crate) wait: Duration,
    /// Maximum age of the answer; `None` if there is no limit.
    pub(crate) age_max: Option<Duration>,
    /// How long the read waits for a server that is connected but does not respond. After that, a
    /// recent answer is returned. `None` if the read waits as long as necessary.
    pub(crate) silence: Option<SilenceTimeout>,
}

/// The last known answers of the servers.
pub struct LastKnown {
    backend: Arc<dyn Backend>,
    gossip: Arc<dyn Membership>,
    authorizer: Arc<Authorizer>,
    /// Whether access control is enabled.
    acl: bool,
    /// Whether the agent is part of a server, which has all data of its own datacenter.
    pub(crate) is_on_server: bool,
    /// Whether the contents of secret files are written to disk.
    cache_secrets: bool,
    clock: Clock,
    /// End of [`SEARCH_TIME`].
    search_end: Instant,
    contact: Contact,
    /// The answers of each [`AnswerBudget`].
    shares: [Mutex<StoredAnswers>; 2],
    file: Arc<AnswerFile>,
    erasures: Mutex<ErasureSchedule>,
    /// The namespaces of the answers, each with the index of its creation once that is known.
    namespaces: Mutex<BTreeMap<Name, LogIndex>>,
    /// For the stored lists of a replaced cluster, by their keys.
    recreated: Mutex<BTreeMap<Arc<[u8]>, RecreatedRows>>,
    /// When the agent last noticed the restore of its cluster, in Unix milliseconds; 0 if never.
    restored_ms: AtomicU64,
    /// Whether the answers of earlier runs have been read from disk.
    loaded: watch::Sender<bool>,
    /// Lets one read at a time load a listing from disk.
    listing_turn: Semaphore,
    /// Wakes the writer.
    unsaved: Notify,
}

impl OutagePolicy {
    /// Chooses the policy by the settings, and starts to read and write the stored answers if they
    /// are needed.
    pub fn start(
        config: &ClusterSettings,
        backend: Arc<dyn Backend>,
        contact: Contact,
        gossip: Arc<dyn Membership>,
        authorizer: Arc<Authorizer>,
        clock: Clock,
        tasks: &Tasks,
    ) -> Self {
        let denied = config.acl.enabled && config.acl.down_policy == DownPolicy::Deny;
        let unused = if denied && !config.server { Self::Nothing } else { Self::Memory };
        let Some(path) = config.data_dir.as_ref().map(|folder| folder.join(FILE)) else {
            return unused;
        };
        if denied || config.last_known_good_max_age.is_zero() {
            // Do not leave the answers of an earlier run on disk.
            tasks.spawn("last-known", async move {
                rt::disk::discard(path.with_file_name(recheck::FILE)).await;
                rt::disk::discard(path).await;
            });
            return unused;
        }
        let age_max_ms = rt::millis(config.last_known_good_max_age);
        let empty =
            |share: AnswerBudget| StoredAnswers::new(age_max_ms, share.limits(&config.last_known));
        let last_known = Arc::new(LastKnown {
            backend,
            gossip,
            authorizer,
            acl: config.acl.enabled,
            is_on_server: config.server,
            cache_secrets: config.last_known.cache_secrets,
            search_end: clock.now() + SEARCH_TIME,
            clock,
            contact,
            shares: AnswerBudget::ALL.map(empty).map(Mutex::new),
            file: Arc::new(AnswerFile::new(path)),
            erasures: Mutex::new(ErasureSchedule::new()),
            namespaces: Mutex::default(),
            recreated: Mutex::default(),
            restored_ms: AtomicU64::new(0),
            loaded: watch::Sender::new(false),
            listing_turn: Semaphore::new(1),
            unsaved: Notify::new(),
        });
        tasks.spawn("last-known", writer::run(Arc::clone(&last_known), tasks.token()));
        if !config.server {
            tasks.spawn_until_stop("last-known outages", Arc::clone(&last_known).follow_outages());
        }
        Self::LastKnown(last_known)
    }
}

impl LastKnown {
    /// Returns the key of a read. `None` if its answers are not stored. `dc` is empty for our
    /// datacenter.
    pub fn key(&self, op: &Op, dc: &str, namespace: &Name, token: &Name) -> Option<ReadKey> {
        if self.is_on_server && !on_server::may_store(op, dc) {
            return None;
        }
        ReadKey::new(op, dc, namespace, token, self.acl)
    }

    /// Returns the token under which the answer to a client's read is stored. Without ACLs, the servers
    /// refuse some keys and files only to remote clients, so these have answers of their own.
    pub(crate) fn reader<'a>(&self, op: &Op, token: &'a Name, client: Option<IpAddr>) -> &'a Name {
        let has_keys = matches!(
            op,
            Op::KvGet { .. } | Op::KvList { .. } | Op::KvKeys { .. } | Op::AppConfig(_)
        );
        if has_keys && is_restricted_client(client, self.acl) { &REMOTE_READER } else { token }
    }

    /// Like [`LastKnown::accepted`], once it is clear that no rows of a replaced cluster are missing.
    fn checked(&self, read: &ReadKey, answer: RpcResult) -> RpcResult {
        match &answer {
            Ok(reply) if self.is_worse(read, reply) => return Err(RpcError::NotReady),
            Ok(reply) if self.is_on_server && is_local_result(&reply.body) => {
                self.forget_failover(read, &reply.body)?;
            }
            Ok(reply) => self.store(read, reply),
            Err(RpcError::AclNotFound) => {
                for share in AnswerBudget::ALL {
                    self.answers(share).remove_all(&[share.prefix(), read.token_part()].concat());
                }
                // Wake the writer, which then deletes the answers from the disk, too.
                self.unsaved.notify_one();
            }
            Err(error) if is_refusal(error) => {
                self.answers(read.share()).remove(&read.bytes);
                self.unsaved.notify_one();
            }
            // Servers that have just started do not know the other datacenters yet.
            Err(RpcError::NoPathToDatacenter)
                if self.may_lack_datacenters() && self.may_have(read) =>
            {
                return Err(RpcError::NotReady);
            }
            // A query has tried to fail over, so its local instances have failed.
            Err(error) if read.is_local && error.kind() == FailureKind::RemoteUnreachable => {
                self.answers(read.share()).remove_if(&read.bytes, &|_, it| it.is_local_result);
                self.unsaved.notify_one();
            }
            Err(_) => {}
        }
        answer
    }

    /// Removes the stored result of a prepared query, unless it is from one of the `silent` datacenters.
    /// The others have just answered that they have no instances.
    async fn forget_result_unless_from(&self, read: &ReadKey, silent: &[&str]) {
        let known = self.answers(read.share()).get(&read.bytes, self.clock.wall_ms());
        let Some((_, held)) = known else { return };
        let body = self.rows_in_memory(&read.bytes, held).await;

        if let Some(Body::PreparedQueryOutcome(outcome)) = body.as_deref()
            && !silent.contains(&&*outcome.datacenter)
        {
            self.answers(read.share()).remove(&read.bytes);
            self.unsaved.notify_one();
        }
    }

    /// Whether the servers are away, or have been back too briefly to know the other datacenters.
    fn may_lack_datacenters(&self) -> bool {
        self.lost_ms().is_some()
            || self.is_just_restored()
            || self.is_on_new_server()
            || self.contact.has_no_server(Duration::MAX)
            || self.since_return().is_some()
    }

    /// Returns for how long the servers have been back, while they may still consider live nodes failed.
    fn since_return(&self) -> Option<Duration> {
        let back = self.contact.status().servers_back?;
        Some(self.contact.elapsed(back)).filter(|elapsed| *elapsed < MEMBERS_RETURN)
    }

    /// Whether a server has answered although it knows less than this agent. This happens in two
    /// cases: it has lost its leader before it got the newest data, or it has not found all members
    /// again after an outage.
    fn is_worse(&self, read: &ReadKey, reply: &Reply) -> bool {
        let has_leader = reply.meta.known_leader;
        let since_return = self.since_return();
        if has_leader && since_return.is_none() {
            return false;
        }
        let known = self.answers(read.share()).get(&read.bytes, self.clock.wall_ms());
        let Some((known, _)) = known.filter(|_| read.is_local) else { return false };
        if !has_leader {
            return has_index(&reply.body) && reply.meta.index < known.index;
        }
        let has_peers = self.contact.is_corrected_by_peers()
            && since_return.is_some_and(|since| since >= PEERS_RETURN);
        let members = self.gossip.members();
        let is_corrected = |node: &str| {
            has_peers && members.binary_search(node).is_some_and(|it| it.tag(TAG.0) == TAG.1)
        };
        self.may_be_better(&known, reply)
            && is_premature(&reply.body, self.returned_members().as_deref(), is_corrected)
    }

    /// Like [`LastKnown::is_worse`], for the result of a prepared query, which needs the known rows.
    async fn lacks_live_nodes(&self, read: &ReadKey, reply: &Reply) -> bool {
        let known = self.answers(read.share()).get(&read.bytes, self.clock.wall_ms());
        let is_comparable = |info: &AnswerInfo| self.may_be_better(info, reply);
        let Some((_, held)) = known.filter(|(info, _)| read.is_local && is_comparable(info)) else {
            return false;
        };
        let Some(known) = self.rows_in_memory(&read.bytes, held).await else { return false };
        is_premature_result(&reply.body, &known, self.returned_members().as_deref())
    }

    /// Whether a known answer is from before the servers' return, and for the same permissions as a reply.
    fn may_be_better(&self, known: &AnswerInfo, reply: &Reply) -> bool {
        let age_ms = self.clock.wall_ms().saturating_sub(known.confirmed_ms);
        self.since_return().is_some_and(|since| age_ms >= rt::millis(since))
            && (known.filtered || !reply.meta.filtered)
    }

    /// Returns the members, once gossip has had the time to find them after an outage.
    fn returned_members(&self) -> Option<Arc<Members>> {
        self.since_return().filter(|it| *it >= GOSSIP_RETURN).map(|_| self.gossip.members())
    }

    fn store(&self, read: &ReadKey, reply: &Reply) {
        let Some(rows) = rows(&reply.body) else { return };
        let now_ms = self.clock.wall_ms().saturating_sub(reply.meta.last_contact_ms);
        let index = has_index(&reply.body).then_some(reply.meta.index);
        let may_lag = reply.meta.consistency == Consistency::Stale;
        let hash = if self.acl || index.is_none() { names_hash(&reply.body) } else { 0 };
        // A change of permissions changes the rows, but not their index.
        let names_hash = if self.acl { hash } else { 0 };
        let unindexed_hash = if index.is_none() { hash } else { 0 };
        let mut answers = self.answers(read.share());
        let replaced = self.acl.then(|| answers.with_other_rows(&read.bytes, names_hash)).flatten();
        // A server without a leader may have older data than the last known answer. Its answer only
        // replaces one with a lower index, or rows that the token may have lost the permission for.
        let is_news = |(known, _): (AnswerInfo, _)| index.is_some_and(|index| index > known.index);
        let may_store = reply.meta.known_leader
            || replaced.is_some()
            || answers.get(&read.bytes, self.clock.wall_ms()).map_or(rows > 0, is_news);
        if !may_store
            || may_lag && answers.has_newer(&read.bytes, index, now_ms)
            || answers.confirm(&read.bytes, index, rows, now_ms)
                && replaced.is_none()
                && (index.is_some() || answers.has_unindexed_hash(&read.bytes, unindexed_hash))
        {
            return;
        }
        drop(answers);
        let info = AnswerInfo {
            index: reply.meta.index,
            confirmed_ms: replaced.map_or(now_ms, |replaced| replaced.confirmed_ms.max(now_ms)),
            names_hash,
            unindexed_hash,
            is_local_result: is_local_result(&reply.body),
            has_secrets: !self.cache_secrets && app_files::secret_bytes(&reply.body).is_some(),
            filtered: reply.meta.filtered,
            rows: u32::try_from(rows).unwrap_or(u32::MAX),
            ..AnswerInfo::default()
        };
        // Copy the rows before taking the lock, because there may be thousands.
        let mut body = reply.body.clone();
        if let Body::PreparedQueries(queries) = &mut body {
            queries.iter_mut().for_each(|query| Arc::make_mut(query).token = SecretV1::default());
        }
        self.answers(read.share()).put(read, info, Arc::new(body));
        if !reply.meta.known_leader {
            rt::lock(&self.erasures).on_lagging_answer(&read.bytes, now_ms);
        }
        self.unsaved.notify_one();
    }

    /// Waits for `asking`, a request to the servers. If no server can be reached, returns the last
    /// known answer instead. If there is none, continues to wait for the servers.
    ///
    /// `is_outage` says whether an error of `asking` may be replaced by the last known answer.
    pub(crate) async fn or_last_known<T, E>(
        &self,
        read: &ReadKey,
        bounds: ReadBounds,
        asking: impl Future<Output = Result<T, E>>,
        is_outage: impl Fn(&E) -> bool,
    ) -> Result<AnswerWithOrigin<T>, E> {
        if let Some(reply) = self.without_asking(read, bounds).await {
            return Ok(self.counted(reply));
        }
        let first_look = self.clock.now() + bounds.wait;
        let answered = tokio::select! {
            biased;
            answered = asking => answered,
            reply = self.once_lost(read, bounds, first_look) => return Ok(self.counted(reply)),
        };
        match answered {
            Ok(answer) => Ok(AnswerWithOrigin::Servers(answer)),
            Err(error) if is_outage(&error) => {
                let found = Box::pin(self.find(read, bounds.age_max)).await;
                found.map(|reply| self.counted(reply)).ok_or(error)
            }
            Err(error) => Err(error),
        }
    }

    fn counted<T>(&self, reply: Reply) -> AnswerWithOrigin<T> {
        metrics::counter!("muster.last_known.answers").increment(1);
        AnswerWithOrigin::LastKnown(reply)
    }

    /// Returns the last known answer if it is certain that no server can answer now.
    async fn without_asking(&self, read: &ReadKey, bounds: ReadBounds) -> Option<Reply> {
        if self.contact.is_connected() || !self.contact.has_no_server(Duration::ZERO) {
            return None;
        }
        let reply = Box::pin(self.find(read, self.age_max(bounds))).await?;
        (bounds.wait.is_zero() || reply.meta.index > bounds.after).then_some(reply)
    }

    /// Returns the last known answer as soon as the servers are lost, or [`ReadBounds::silence`]
    /// has passed, but not before `first_look`. Never returns if there is no last known answer.
    async fn once_lost(&self, read: &ReadKey, bounds: ReadBounds, first_look: Instant) -> Reply {
        self.clock.sleep_until(first_look + LOOK).await;
        // Nearly all reads are answered by now, and need no memory for the rest.
        Box::pin(self.look_until_lost(read, bounds, first_look)).await
    }

    async fn look_until_lost(
        &self,
        read: &ReadKey,
        bounds: ReadBounds,
        first_look: Instant,
    ) -> Reply {
        let mut silence = pin!(async {
            match bounds.silence {
                Some(timeout) => timeout.elapse(&*self.backend, first_look).await,
                None => pending().await,
            }
        });
        let mut is_silent = false;
        loop {
            let waited = self.clock.now() - first_look;
            if (self.contact.has_no_server(waited) || is_silent)
                && let Some(reply) = Box::pin(self.find(read, self.age_max(bounds))).await
            {
                return reply;
            }
            // The servers may be electing a leader. Check the connection less and less often.
            tokio::select! {
                biased;
                () = &mut silence, if !is_silent => is_silent = true,
                () = sleep(LOOK.max(waited / 4)) => {}
            }
        }
    }

    /// Returns how old the last known answer may be if the agent returns it now, and does not wait
    /// for the servers any longer.
    fn age_max(&self, bounds: ReadBounds) -> Option<Duration> {
        let is_certain =
            self.contact.has_no_server(Duration::MAX) && self.clock.now() >= self.search_end;
        match bounds.age_max {
            age_max if is_certain => age_max,
            age_max => Some(age_max.map_or(RECENT, |most| most.min(RECENT))),
        }
    }

    /// Logs when the answers come into use and when the servers are back.
    async fn follow_outages(self: Arc<Self>) {
        _ = self.loaded.subscribe().wait_for(|loaded| *loaded).await;
        loop {
            let has_no_server = ContactPhase::Outage(OutageCause::NoServer);
            self.contact
                .until(|status| status.phase == has_no_server || status.is_unreachable)
                .await;
            let is_used = !self.is_empty();
            if is_used {
                tracing::warn!(
                    "no server can be reached: answering requests for services and nodes from the \
                     last known data"
                );
                // After a start, the outage would begin later, and peers would not correct these answers.
                if self.contact.phase() == ContactPhase::Electing {
                    self.contact.on_alarm();
                }
            }
            self.contact.until_leader().await;
            if is_used {
                tracing::info!(
                    "a server responds again: requests for services and nodes go to the servers again"
                );
            }
            for share in AnswerBudget::ALL {
                self.answers(share).forget_saved();
            }
        }
    }

    fn answers(&self, share: AnswerBudget) -> MutexGuard<'_, StoredAnswers> {
        rt::lock(&self.shares[share as usize])
    }

    fn is_empty(&self) -> bool {
        AnswerBudget::ALL.into_iter().all(|share| self.answers(share).is_empty())
    }

    /// Returns the index of the last known answer, if that has no rows.
    pub(crate) fn index_of_empty(&self, read: &ReadKey) -> Option<LogIndex> {
        let (known, _) = self.answers(read.share()).get(&read.bytes, self.clock.wall_ms())?;
        (known.rows == 0).then_some(known.index)
    }

    /// Whether there may be a last known answer.
    pub(crate) fn may_have(&self, read: &ReadKey) -> bool {
        let (keys, now_ms) = (read.with_wider(self.acl), self.clock.wall_ms());
        !*self.loaded.borrow()
            || keys
                .iter()
                .any(|key| self.answers(read.share()).find(key, now_ms, read.keeps_empty).is_some())
    }

    /// Returns the last known answer, unless it is older than `age_max`. Returns `None` if the
    /// agent knows that the token is invalid.
    ///
    /// Callers box this future, because it is large, and nearly no request needs it.
    pub(crate) async fn find(&self, read: &ReadKey, age_max: Option<Duration>) -> Option<Reply> {
        if self.acl && self.authorizer.is_invalid(&read.token) {
            return None;
        }
        let reply = tokio::time::timeout(FIND_MAX, self.look_up(read)).await.ok()??;
        let young = age_max.is_none_or(|most| reply.meta.last_contact_ms <= rt::millis(most));
        (young && (!self.is_on_server || self.may_read(read, &reply.body).await)).then_some(reply)
    }

    async fn look_up(&self, read: &ReadKey) -> Option<Reply> {
        if self.loaded.subscribe().wait_for(|loaded| *loaded).await.is_err() {
            return None;
        }
        let (share, now_ms) = (read.share(), self.clock.wall_ms());
        let mut stored = Vec::new();
        for key in read.with_wider(self.acl) {
            let found = self.answers(share).find(&key, now_ms, read.keeps_empty);
            stored.extend(found.map(|(info, body)| (key, info, body)));
        }
        stored.sort_by_key(|(_, info, _)| Reverse(info.confirmed_ms));
        for (key, info, body) in stored {
            let Some(body) = self.rows_in_memory(&key, body).await else { continue };
            let found = match read.file_read().filter(|_| key != read.bytes) {
                Some(file) => match app_files::narrowed(file, &body) {
                    None => self.completed(read, &body).await,
                    found => found,
                },
                None => Some((info.index, Body::clone(&body))),
            };
            let Some((index, body)) = found else { continue };
            let meta = Meta {
                index,
                known_leader: false,
                last_contact_ms: now_ms.saturating_sub(info.confirmed_ms),
                consistency: Consistency::Stale,
                filtered: info.filtered && key == read.bytes,
            };
            let mut reply = Reply { meta, body };
            self.remove_departed(&key, info, &mut reply).await;
            return Some(reply);
        }
        None
    }

    /// Answers the read of a file from the answer about its app, which lacks large contents. The
    /// clients of streams have read these by their numbers, so they are in other answers.
    async fn completed(&self, read: &ReadKey, of_app: &Body) -> Option<(LogIndex, Body)> {
        let AppRead::File(file) = read.file_read()? else { return None };
        let mut view = app_files::files(of_app).iter().find(|view| view.file.id == *file)?.clone();
        for release in std::iter::once(&mut view.current).chain(&mut view.grey) {
            if release.content.body != ContentBody::Omitted {
                continue;
            }
            let number = ReleaseSelector::Number(release.info.number);
            let key = read.of_other_read(AppRead::Release(file.clone(), number), self.acl)?;
            let (_, held) = self.answers(read.share()).get(&key, self.clock.wall_ms())?;
            let body = self.rows_in_memory(&key, held).await?;
            // After a restore, the same number can stand for another content.
            let content = app_files::contents(&body).find(|it| it.hash == release.content.hash)?;
            release.content = content.clone();
        }
        Some((view.file.modify_index, AppReply::File(Some(view)).into()))
    }

    /// Returns the rows of an answer. Reads them from disk unless they are `held` in memory.
    async fn rows_in_memory(&self, key: &Arc<[u8]>, held: Option<Arc<Body>>) -> Option<Arc<Body>> {
        if held.is_some() {
            return held;
        }
        let (file, wanted) = (Arc::clone(&self.file), Arc::clone(key));
        let body = Arc::new(rt::spawn_blocking(move || file.read(&wanted)).await.ok()??);
        self.answers(AnswerBudget::of_key(key)).remember(key, &body);
        Some(body)
    }
}

/// Whether an error says that the data does not exist, or that the token may not read it.
fn is_refusal(error: &RpcError) -> bool {
    matches!(error, RpcError::PermissionDenied(_) | RpcError::Forbidden(_) | RpcError::NotFound(_))
        || error.is_missing_namespace()
}

/// Whether an answer is the result of a prepared query that has not failed over.
fn is_local_result(body: &Body) -> bool {
    matches!(body, Body::PreparedQueryOutcome(outcome) if outcome.failovers == 0)
}

/// Returns the number of rows of an answer. `None` if the body does not belong to a stored read.
fn rows(body: &Body) -> Option<usize> {
    Some(match body {
        Body::Nodes(rows) => rows.len(),
        Body::Services(rows) => rows.len(),
        Body::Instances(rows) => rows.len(),
        Body::ClientInstances(reply) => reply.instances.len() + reply.names.len(),
        Body::TrafficRules(rows) => rows.len(),
        Body::RuleList(list) => list.local.len() + usize::from(list.drain.is_some()),
        Body::RemoteService(service) => service.instances.as_ref()?.len(),
        Body::Checks(rows) => rows.len(),
        Body::Names(rows) => rows.len(),
        Body::PreparedQueries(rows) => rows.len(),
        Body::ConfigEntries(rows) => rows.iter().map(|row| rows_of(row.json.0.len())).sum(),
        Body::Node(found) => found.as_ref().map_or(0, |(_, services)| 1 + services.len()),
        Body::FullNodes(nodes) => nodes.iter().map(|node| 1 + node.services.len()).sum(),
        Body::CatalogSummary(summary) => summary.row_count(),
        Body::AddressOwner(owner) => usize::from(owner.is_some()),
        Body::PreparedQueryOutcome(outcome) => outcome.instances.len(),
        Body::KvEntry(row) => row.iter().map(|row| rows_of(row.value.len())).sum(),
        Body::KvEntries(rows) => rows.iter().map(|row| rows_of(row.value.len())).sum(),
        Body::Keys(keys) => keys.iter().map(|key| key.len()).sum::<usize>().div_ceil(ROW_BYTES),
        Body::Connect(reply) => match &**reply {
            ConnectReply::Roots(roots) => roots.trusted.roots.len(),
            ConnectReply::Intentions(all, _) => all.len(),
            _ => return None,
        },
        Body::AppConfig(_) => {
            let mut rows = 0;
            for content in app_files::contents(body) {
                // An earlier answer is better than that of a server without the master key.
                if matches!(content.body, ContentBody::Unavailable(_)) {
                    return None;
                }
                rows += rows_of(app_files::carried_bytes(content));
            }
            rows
        }
        _ => return None,
    })
}

/// Returns the number of rows that a key or file with this many bytes counts as.
fn rows_of(bytes: usize) -> usize {
    1 + bytes / ROW_BYTES
}

/// Whether the index of an answer tells if its rows have changed.
fn has_index(body: &Body) -> bool {
    !matches!(body, Body::Names(_) | Body::PreparedQueryOutcome(_) | Body::PreparedQueries(_))
}
