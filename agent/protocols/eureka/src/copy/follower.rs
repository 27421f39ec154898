//! Keeps a copy of the registry current.
//!
//! The change feed says which instances have changed, and the follower then reads these from the
//! leader. It is the only writer of its copy and sends one read at a time, so the copy never goes back.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use adapter::{AdapterContext, Sender};
use cluster::acl::Caller;
use cluster::feed::{ChangeSubscription, FeedUpdate};
use cluster::merge::unconfirmed_age;
use cluster::problems::SERVER_REQUESTS;
use cluster::view::{ViewAnswer, ViewQuery};
use model::acl::{AclRead, AclReply, Resource};
use model::catalog::blocked_gossip::is_blocked;
use model::history::{RowChange, TopicV1};
use model::instance::aliases::is_url_safe;
use model::instance::{CatalogInstance, InstanceRead, InstanceReply};
use model::row::InstanceKeyV1;
use model::rpc::{Body, Consistency, Op, Request, RpcError};
use model::text::case::fold;
use model::{LogIndex, Name};
use rt::Backoff;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::catalog_rows::{CatalogRows, RowUpdate, key_of};
use super::failover::FailoverEffects;
use super::shared::RegistryCopy;
use crate::catalog::{InstanceOrigin, ListedInstance};

/// Time for which a change stays in the delta, unless a setting names another.
const DELTA_RETENTION: Duration = Duration::from_secs(180);
/// How often old changes are removed in that time. Each stays in memory for up to one such step longer.
const TIDY_STEPS: u32 = 18;
/// Time without a request after which a copy is dropped.
const IDLE_MAX: Duration = Duration::from_secs(600);
/// Longest time that a read looks for a server.
const HOLD: Duration = Duration::from_secs(1);
/// Pauses after failed reads.
const RETRY: Backoff = Backoff::from_millis(50, 1_000);
/// Time after a read in which further changes are collected, unless a request waits for one. Both the
/// request and the feed name a written instance, and in this way it is read only once.
const READ_PAUSE: Duration = Duration::from_millis(10);
/// Maximum number of keys in one read.
const KEYS_MAX: usize = 256;
/// A client agent reads the whole registry again some time after a change, so that its last known
/// answers on disk stay recent. That time is this much for each instance, and a second more.
const REREAD_PAUSE: Duration = Duration::from_millis(10);
/// Maximum number of instances for which it does so. More would not fit on its disk.
const REREAD_INSTANCES_MAX: u32 = 20_000;

/// Whether a caller may see every instance.
pub(super) fn reads_all(caller: &Caller) -> bool {
    [Resource::Service, Resource::Node].into_iter().all(|it| caller.authority().allows_read_all(it))
}

/// The task of one copy.
pub(super) struct CatalogFollower {
    pub(super) context: Arc<AdapterContext>,
    /// The caller whose request has created the copy.
    pub(super) sender: Sender,
    pub(super) copy: Arc<RegistryCopy>,
    /// Whether other callers use the copy too, so that the token must be able to read everything.
    pub(super) is_complete: bool,
    pub(super) rows: Mutex<CatalogRows>,
    /// Whether the rows have once had all that peers say.
    pub(super) has_heard_peers: watch::Sender<bool>,
    pub(super) failovers: FailoverEffects,
}

impl CatalogFollower {
    /// Runs until the copy is unused or the servers refuse the token. Returns the error for the
    /// requests that still wait for the copy.
    pub(super) async fn run(&self) -> RpcError {
        tokio::select! {
            error = self.keep_current() => error,
            error = self.follow_peers() => error,
            never = self.follow_failovers() => never,
            () = self.tidy_until_idle() => RpcError::NotReady,
        }
    }

    async fn tidy_until_idle(&self) {
        let AdapterContext { settings, clock, agent, .. } = &*self.context;
        let retention = settings.duration("delta_retention").unwrap_or(DELTA_RETENTION);
        let mut used = clock.now();
        let memory = rt::MemoryGauge::new("eureka");
        while clock.now() < used + IDLE_MAX {
            sleep(retention.min(DELTA_RETENTION) / TIDY_STEPS).await;
            self.copy.tidy(clock.now(), retention);
            memory.set(self.copy.memory());

            // During an outage, the copy could not be loaded again.
            let is_leaderless = !agent.cluster.contact.has_leader();
            if self.copy.is_used.swap(false, Ordering::Relaxed) || is_leaderless {
                used = clock.now();
            }
        }
    }

    async fn keep_current(&self) -> RpcError {
        let question = self.context.question(&self.sender, InstanceRead::Page(None).into());
        let mut permissions = self.context.agent.cluster.view.permission_changes(&question);
        let (mut pause, patience_end) = (RETRY.first, self.context.clock.now() + HOLD);
        loop {
            match self.follow(&mut permissions, patience_end).await {
                Ok(()) => {}
                Err(error) if !error.kind().is_outage() => return error,
                Err(error) => {
                    SERVER_REQUESTS.fail("Eureka", &error);
                    tracing::debug!(%error, "cannot load the instances for Eureka; retrying");
                    // The next load covers all writes. Requests must not wait for it.
                    self.copy.on_handled(self.copy.take_written(&mut BTreeSet::new()));
                    // Requests need not wait for the next attempt, unless the cluster is starting.
                    if !self.copy.registry().is_loaded
                        && self.context.agent.cluster.contact.is_unreachable()
                    {
                        self.load_from_peers(error).await;
                    }
                }
            }
            self.context.agent.cluster.contact.pause_reads(self.context.rng.spread(pause)).await;
            pause = RETRY.after(pause);
        }
    }

    /// Loads the copy and applies the changes, until it must be loaded again. Without a history of
    /// the catalog, it only loads the copy. The first load looks for a leader until `patience_end`.
    async fn follow(
        &self,
        permissions: &mut Option<watch::Receiver<()>>,
        patience_end: Instant,
    ) -> Result<(), RpcError> {
        let cluster = &self.context.agent.cluster;
        let is_first = !self.has_catalog() && self.context.clock.now() < patience_end;
        tokio::select! {
            biased;
            checked = self.check_token() => checked?,
            // The request that has created the copy has just had these permissions.
            () = sleep_until(patience_end), if is_first => {}
        }
        let is_late = self.context.clock.now() >= patience_end;
        if !self.has_catalog() && (is_late || !cluster.view.contact().has_leader()) {
            return self.load(Consistency::Stale).await;
        }
        let mut client = self.context.feed_client(self.sender.clone(), TopicV1::Catalog, false);
        client.hold_ms = rt::millis(HOLD);
        client.needs_past = false;
        let subscribed = tokio::select! {
            biased;
            subscribed = client.subscribe(None, None) => subscribed,
            () = sleep_until(patience_end), if !self.has_catalog() => Err(RpcError::NoLeader),
        };
        let mut changes = match subscribed {
            Ok(changes) => changes,
            Err(error) if !error.kind().is_outage() => {
                return self.load(Consistency::Default).await;
            }
            Err(error) if self.has_catalog() => return Err(error),
            Err(_) => return self.load(Consistency::Stale).await,
        };
        self.load(Consistency::Default).await?;
        let (mut keys, mut reread_at) = (BTreeSet::new(), None);
        let mut pause_end = self.context.clock.now();
        loop {
            let reread = async {
                match reread_at {
                    Some(at) => self.context.clock.sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            let mut is_reread_due = false;
            tokio::select! {
                update = changes.next_update() => match update {
                    Ok(update) => keys.extend(changed_keys(&update)),
                    Err(_) => return Ok(()),
                },
                () = self.copy.wake.notified() => {}
                () = changed(permissions) => match self.is_complete {
                    true => self.check_token().await?,
                    false => return Ok(()),
                },
                () = reread => is_reread_due = true,
            }
            if is_reread_due {
                reread_at = None;
                self.reread().await;
            }

            if self.collect_changes(&mut changes, &mut keys, pause_end).await.is_err() {
                return Ok(());
            }
            pause_end = self.context.clock.now() + READ_PAUSE;
            if self.refresh(&mut keys).await? && cluster.view.last_known().is_some() {
                let count = u32::try_from(self.copy.registry().len()).unwrap_or(u32::MAX);
                let pause = (count <= REREAD_INSTANCES_MAX).then(|| REREAD_PAUSE * (100 + count));
                reread_at = reread_at.or(pause.map(|pause| self.context.clock.now() + pause));
            }
        }
    }

    /// Adds the keys that the feed names until this time, or until a request waits for the copy.
    async fn collect_changes(
        &self,
        changes: &mut ChangeSubscription,
        keys: &mut BTreeSet<InstanceKeyV1>,
        end: Instant,
    ) -> Result<(), RpcError> {
        while self.context.clock.now() < end {
            tokio::select! {
                biased;
                update = changes.next_update() => keys.extend(changed_keys(&update?)),
                () = self.copy.awaited.notified() => break,
                () = sleep_until(end) => {}
            }
        }
        Ok(())
    }

    /// Whether a server has filled the copy, and not only peers.
    fn has_catalog(&self) -> bool {
        let has_rows = rt::lock(&self.rows).index > LogIndex::ZERO;
        has_rows && self.copy.registry().is_loaded
    }

    /// Fails if the copy is for all callers, but its token may no longer read everything.
    async fn check_token(&self) -> Result<(), RpcError> {
        let AdapterContext { agent, .. } = &*self.context;
        if !self.is_complete || !agent.acl_enabled || !agent.cluster.view.contact().has_leader() {
            return Ok(());
        }
        let request = self.request(Op::AclRead(AclRead::Identity));
        let request = Request { namespace: model::DEFAULT_NAMESPACE.into(), ..request };
        let reply = match self.context.send(request).await {
            Err(error) if error.kind().is_outage() => return Ok(()),
            reply => reply?,
        };
        if let Body::Acl(reply) = reply.body
            && let AclReply::Identity(identity) = *reply
            && let Ok(caller) = Caller::new(&identity)
            && reads_all(&Arc::new(caller).in_namespace(&self.sender.namespace))
        {
            return Ok(());
        }
        Err(RpcError::Forbidden("the permissions of the token have changed".to_owned()))
    }

    fn request(&self, op: Op) -> Request {
        Request { hold_ms: rt::millis(HOLD), ..self.context.request(&self.sender, op) }
    }

    /// Reads a page through the view, which keeps it for an outage.
    async fn page(
        &self,
        after: Option<InstanceKeyV1>,
        consistency: Consistency,
    ) -> Result<Arc<ViewAnswer>, RpcError> {
        let question = self.context.question(&self.sender, InstanceRead::Page(after).into());
        let view = &self.context.agent.cluster.view;
        Ok(view.ask_within(ViewQuery { consistency, ..question }, HOLD).await?)
    }

    /// Reads all instances. An answer that no leader has confirmed is only used for the first load,
    /// and then yields an error, so that the load is repeated.
    async fn load(&self, consistency: Consistency) -> Result<(), RpcError> {
        let writes = self.copy.take_written(&mut BTreeSet::new());
        let mut unseen = BTreeSet::from_iter(rt::lock(&self.rows).keys(&InstanceKeyV1::default()));
        let was_loaded = self.has_catalog();
        let mut after = None;
        let mut is_confirmed = true;
        let mut age = None;
        loop {
            let answer = self.page(after, consistency).await?;
            is_confirmed &= answer.reply.meta.known_leader;
            // The page of a leader that waits for a restore is unconfirmed, but not stale.
            if was_loaded && !is_confirmed && answer.reply.meta.consistency == Consistency::Stale {
                return Err(RpcError::NoLeader);
            }
            let page = InstanceReply::of(&answer.reply.body)?;
            age = age.max(unconfirmed_age(&answer.reply.meta));
            rt::lock(&self.rows).age = age;

            after = page.next.clone();
            if after.is_none() {
                self.replace(unseen, &page.instances, answer.reply.meta.index);
                break;
            }
            let updates = additions(&page.instances, &mut unseen);
            // The rows of later pages are still the old ones, and so is the index.
            self.apply(answer.reply.meta.index, |rows| rows.update(updates, rows.index));
            tokio::task::yield_now().await;
        }
        if !was_loaded {
            tokio::join!(self.wait_for_peers(), self.wait_for_failovers());
        }
        self.copy.registry().is_loaded = true;
        self.copy.on_handled(writes);
        self.copy.progress.send_modify(|it| it.loaded = Some(Ok(())));
        if is_confirmed { Ok(()) } else { Err(RpcError::NoLeader) }
    }

    /// Reads all pages only so that the view stores them.
    async fn reread(&self) {
        let mut after = None;
        while let Ok(answer) = self.page(after, Consistency::Default).await {
            after = InstanceReply::of(&answer.reply.body).ok().and_then(|page| page.next.clone());
            if after.is_none() {
                break;
            }
        }
    }

    /// Reads the instances with the `pending` keys, and those that requests have written. Waits for the end
    /// of an outage. Returns whether there were any.
    async fn refresh(&self, pending: &mut BTreeSet<InstanceKeyV1>) -> Result<bool, RpcError> {
        let writes = self.copy.take_written(pending);
        let all = Vec::from_iter(std::mem::take(pending));
        for keys in all.chunks(KEYS_MAX) {
            let reply = loop {
                let read = InstanceRead::Selected(keys.to_vec());
                match self.context.send(self.request(read.into())).await {
                    Err(error) if error.kind().is_outage() => {
                        // Requests must not wait for the end of the outage.
                        SERVER_REQUESTS.fail("Eureka", &error);
                        self.copy.on_handled(self.copy.take_written(pending));
                        self.context.agent.cluster.contact.pause_reads(RETRY.longest / 4).await;
                    }
                    reply => break reply?,
                }
            };
            let old: BTreeSet<InstanceKeyV1> = {
                let rows = rt::lock(&self.rows);
                keys.iter().flat_map(|key| rows.keys(key)).collect()
            };
            self.replace(old, &InstanceReply::of(&reply.body)?.instances, reply.meta.index);
        }
        self.copy.on_handled(writes);
        Ok(!all.is_empty())
    }

    /// Replaces the instances with the `old` keys in one step. In an outage, other readers of a service
    /// take over these rows, and must not get a removed instance together with the new index.
    fn replace(
        &self,
        mut old: BTreeSet<InstanceKeyV1>,
        found: &[CatalogInstance],
        index: LogIndex,
    ) {
        let mut updates = additions(found, &mut old);
        updates.extend(old.into_iter().map(RowUpdate::Remove));
        self.apply(index, |rows| rows.update(updates, index));
    }

    /// Returns an instance as clients see it, or else its key.
    pub(super) fn listed(&self, found: &CatalogInstance) -> Result<ListedInstance, InstanceKeyV1> {
        let listed = ListedInstance::new(found);
        let lists_others = || self.context.settings.bool("list_other_services").unwrap_or(true);
        // Spring Cloud Gateway does not start if one name makes no URL.
        let is_shown = listed.origin != InstanceOrigin::Other
            || (lists_others() && is_url_safe(&listed.instance.app));
        if is_shown && found.is_application() { Ok(listed) } else { Err(listed.key) }
    }

    /// Changes the rows, and passes the resulting changes on to the registry.
    pub(super) fn apply(
        &self,
        index: LogIndex,
        change: impl FnOnce(&mut CatalogRows) -> Vec<RowUpdate>,
    ) {
        let updates = change(&mut rt::lock(&self.rows));
        let translate = |update| match update {
            RowUpdate::Remove(key) => Err(key),
            RowUpdate::Put(found) => self.listed(&found),
        };
        let updates: Vec<_> = updates.into_iter().map(translate).collect();
        let (mut registry, now) = (self.copy.registry(), self.context.clock.now());
        for update in updates {
            match update {
                Ok(listed) => registry.put(listed, index, now),
                Err(key) => registry.remove(&key, index, now),
            }
        }
    }
}

/// Returns the updates for the instances that are listed, and takes their keys out of `unseen`.
fn additions(found: &[CatalogInstance], unseen: &mut BTreeSet<InstanceKeyV1>) -> Vec<RowUpdate> {
    let listed = || found.iter().filter(|found| found.is_application());
    listed().for_each(|instance| _ = unseen.remove(&key_of(instance)));
    listed().cloned().map(RowUpdate::Put).collect()
}

/// Waits until the permissions of the token have changed. Never returns without ACLs.
async fn changed(permissions: &mut Option<watch::Receiver<()>>) {
    if let Some(changes) = permissions
        && changes.changed().await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

/// Returns the instances that an update concerns. A key without an id stands for a whole node.
fn changed_keys(update: &FeedUpdate) -> Vec<InstanceKeyV1> {
    let folded_key = |node: &Name, id: &Name| InstanceKeyV1 { node: fold(node), id: fold(id) };
    let mut keys = Vec::new();
    for change in &update.changes {
        match &change.row {
            RowChange::Node(rows) => {
                keys.extend(rows.latest().map(|it| folded_key(&it.name, &Name::default())))
            }
            RowChange::Service(rows) => {
                keys.extend(rows.latest().map(|it| folded_key(&it.node, &it.id)));
            }
            RowChange::Check(rows) => {
                // Most changes of checks only concern their output. Merging with peers needs one of these.
                let [before, after] = [&rows.before, &rows.after].map(|row| {
                    row.as_ref().map(|it| (it.status, &it.service_id, &it.notes, is_blocked(it)))
                });
                let rows = rows.before.iter().chain(&rows.after).filter(|_| before != after);
                keys.extend(rows.map(|it| folded_key(&it.node, &it.service_id)));
            }
            // A token that may not read the node gets only this change.
            RowChange::Details(rows) => {
                keys.extend(rows.latest().map(|it| folded_key(&it.key.node, &it.key.id)));
            }
            RowChange::Key(_) | RowChange::Znode(_) => {}
        }
    }
    keys
}
