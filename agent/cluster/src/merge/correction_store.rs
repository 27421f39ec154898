//! Keeps the corrections of an outage on disk, and uses those of the agent's last run.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::Name;
use model::instance::CatalogInstance;
use model::row::InstanceKeyV1;
use peers::{DiscoveryMode, DiscoverySubject, PeerHandle, PeerReport};
use rt::{Clock, Tasks};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::corrections::RowCorrections;
use crate::contact::Contact;
use crate::record;

/// Name of the file in the data directory. Its record has a time and the [`SubjectCorrections`].
pub(crate) const FILE: &str = "last-known-corrections";

/// Time that an agent needs after its start to notice an outage and to hear its peers.
const RESUME_TIME: Duration = Duration::from_secs(6);

/// Time after an outage in which the catalog gets the changes of all agents, from them or from their backups.
const CATCH_UP_TIME: Duration = Duration::from_secs(15);

/// An older file is ignored, because the outage may have ended long ago.
const AGE_MAX: Duration = Duration::from_secs(900);

/// Maximum number of corrected rows. A subject that does not fit has no corrections.
const ROWS_MAX: usize = 16_384;

type SubjectCorrections = BTreeMap<DiscoverySubject, RowCorrections>;

#[derive(Default)]
pub(super) struct CorrectionStore {
    tables: Mutex<CorrectionTables>,
    is_resuming: AtomicBool,
    unsaved: Arc<Notify>,
}

#[derive(Default)]
struct CorrectionTables {
    /// Those of the last run, as far as they still apply.
    inherited: SubjectCorrections,
    /// The instances that the last run has removed, for the subjects that this run has not merged yet. They
    /// outlast `inherited`, because a new leader gives their leases its full time.
    unused_removals: BTreeMap<DiscoverySubject, BTreeSet<InstanceKeyV1>>,
    /// Those for the next run.
    current: SubjectCorrections,
    /// Number of rows in `current`.
    rows: usize,
}

impl CorrectionTables {
    /// Forgets the instances that peers have described in this run. Returns whether there were any.
    fn clear_stated(&mut self) -> bool {
        let cleared: usize =
            self.current.values_mut().map(|it| std::mem::take(&mut it.stated).len()).sum();
        self.rows -= cleared;
        cleared > 0
    }
}

impl CorrectionStore {
    /// Reads the file. If the last run has ended in an outage, the agent uses its peers at once.
    pub(super) async fn open(
        path: PathBuf,
        peers: Arc<PeerHandle>,
        contact: &Contact,
        clock: Clock,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let store = Arc::new(Self::default());
        let (saved_ms, current): (u64, SubjectCorrections) =
            record::load(path.clone()).await.unwrap_or_default();
        if !current.is_empty() && clock.wall_ms().abs_diff(saved_ms) <= rt::millis(AGE_MAX) {
            let rows = current.values().map(RowCorrections::rows).sum();
            let (inherited, removals) = (current.clone(), current.iter());
            let unused_removals =
                removals.map(|(key, it)| (key.clone(), it.removed.clone())).collect();
            *rt::lock(&store.tables) =
                CorrectionTables { inherited, unused_removals, current, rows };
            store.is_resuming.store(true, Ordering::Relaxed);
            contact.on_catalog_doubted();
            tasks.spawn_until_stop("corrections", Arc::clone(&store).resume(Arc::clone(&peers)));
        }
        let saved = Arc::clone(&store);
        record::keep_saved(path, &store.unsaved, tasks, move || {
            record::encode(&(clock.wall_ms(), &rt::lock(&saved.tables).current))
        });
        tasks.spawn_until_stop("corrections", Arc::clone(&store).forget_stated(Arc::clone(&peers)));
        tasks.spawn_until_stop("corrections", Arc::clone(&store).follow_modes(peers));
        store
    }

    /// Whether the agent has just restarted in an outage.
    pub(super) fn is_resuming(&self) -> bool {
        self.is_resuming.load(Ordering::Relaxed)
    }

    /// Returns the names of the services that have inherited corrections.
    pub(super) fn services(&self, namespace: &Name) -> Vec<Name> {
        let tables = rt::lock(&self.tables);
        tables.inherited.keys().filter_map(|subject| subject.service_in(namespace)).collect()
    }

    /// Whether the last run has removed instances of a subject.
    pub(super) fn has_inherited_removals(&self, subject: &DiscoverySubject) -> bool {
        rt::lock(&self.tables).inherited.get(subject).is_some_and(|it| !it.removed.is_empty())
    }

    /// Applies the corrections of the last run.
    pub(super) fn apply<'a>(
        &self,
        subject: &DiscoverySubject,
        known: &'a [CatalogInstance],
    ) -> Cow<'a, [CatalogInstance]> {
        let tables = rt::lock(&self.tables);
        tables.inherited.get(subject).map_or(Cow::Borrowed(known), |it| it.apply(known).into())
    }

    /// Tells a report which instances the last run has removed, so that they stay out after the outage too.
    pub(super) fn pass_removals(
        &self,
        subject: &DiscoverySubject,
        report: &PeerReport,
        known: &[CatalogInstance],
    ) {
        let mut tables = rt::lock(&self.tables);
        if !known.is_empty()
            && let Some(removed) = tables.unused_removals.remove(subject)
        {
            report.give_up(&removed, known);
        }
        if let Some(inherited) = tables.inherited.get(subject) {
            report.give_up(&inherited.removed, known);
        }
    }

    /// Records that a report has turned the `known` rows into the `merged` ones. In an outage, one subject
    /// is recorded even without corrections, so that the next run does not trust the first catalog it gets.
    pub(super) fn on_merge(
        &self,
        subject: &DiscoverySubject,
        report: &PeerReport,
        known: &[CatalogInstance],
        merged: &[CatalogInstance],
    ) {
        let CorrectionTables { inherited, current, rows, .. } = &mut *rt::lock(&self.tables);
        if !current.contains_key(subject) && known == merged {
            if current.is_empty() && report.is_outage {
                current.insert(subject.clone(), RowCorrections::default());
                self.unsaved.notify_one();
            }
            return;
        }
        let old = current.remove(subject).unwrap_or_default();
        let mut new = old.clone();
        new.stated = report.preview(inherited.get(subject).map_or(&[][..], |it| &it.stated[..]));
        if report.is_outage && known.is_empty() {
            new.removed.extend(old.stated.iter().map(CatalogInstance::key));
        }
        new.on_merge(known, merged);
        *rows -= old.rows();
        if *rows + new.rows() > ROWS_MAX {
            new = RowCorrections::default();
        }
        if new != old {
            self.unsaved.notify_one();
        }
        if new.rows() > 0 || current.is_empty() {
            *rows += new.rows();
            current.insert(subject.clone(), new);
        }
    }

    /// Gives up the inherited corrections as soon as there is better knowledge.
    async fn resume(self: Arc<Self>, peers: Arc<PeerHandle>) {
        sleep(RESUME_TIME).await;
        self.is_resuming.store(false, Ordering::Relaxed);
        peers.wake_subscriptions();
        _ = peers.modes().wait_for(|mode| *mode != DiscoveryMode::Outage).await;
        rt::lock(&self.tables).inherited.clear();
        peers.wake_subscriptions();
    }

    /// Forgets the instances that peers have described, each time a leader has had the time to get them. The
    /// subjects that are still followed record theirs again; those of the others may be long gone.
    async fn forget_stated(self: Arc<Self>, peers: Arc<PeerHandle>) {
        let mut modes = peers.modes();
        loop {
            _ = modes.wait_for(|mode| *mode == DiscoveryMode::Returning).await;
            let has_ended = |mode: &DiscoveryMode| *mode != DiscoveryMode::Returning;
            let has_lasted = timeout(CATCH_UP_TIME, modes.wait_for(has_ended)).await.is_err();
            if has_lasted && rt::lock(&self.tables).clear_stated() {
                self.unsaved.notify_one();
                peers.wake_subscriptions();
            }
            _ = modes.wait_for(has_ended).await;
        }
    }

    /// Keeps the file young during each outage, and empties it afterwards.
    async fn follow_modes(self: Arc<Self>, peers: Arc<PeerHandle>) {
        let mut modes = peers.modes();
        loop {
            _ = modes.wait_for(|mode| *mode != DiscoveryMode::Normal).await;
            let normal = modes.wait_for(|mode| *mode == DiscoveryMode::Normal);
            let has_ended = timeout(AGE_MAX / 3, normal).await.is_ok();
            let mut tables = rt::lock(&self.tables);
            if !tables.current.is_empty() {
                self.unsaved.notify_one();
            }
            if has_ended {
                *tables = CorrectionTables::default();
            }
        }
    }
}
