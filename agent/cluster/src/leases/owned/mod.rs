//! The registrations that this agent owns: those whose clients it hears, and the changes that it has
//! accepted without a leader.
//!
//! One table has their whole state, in and outside outages. The catalog and the peers are two ways to
//! carry it: the catalog gets what it lacks, and the peers get each service's whole state when they ask.
//!
//! | module | contents |
//! |---|---|
//! | `entry` | one registration (no I/O) |
//! | `table` | all of them (no I/O) |
//! | `changes` | what the requests of clients change in it (no I/O) |
//! | `connection` | asks the client of a connection for a sign of life (no I/O) |
//! | `rows` | translates between registrations and rows (no I/O) |
//! | `statements` | what the catalog must be told about one registration (no I/O) |
//! | `saved` | the part that outlasts a restart (no I/O) |
//! | `reconcile` | makes the catalog agree with the table |
//! | `follower` | brings the changes of others into the table |

mod changes;
mod connection;
mod entry;
mod follower;
mod reconcile;
mod rows;
mod saved;
mod statements;
mod table;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use model::Name;
use model::instance::owners;
use model::rpc::RpcError;
use rt::MemoryGauge;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

pub(super) use self::changes::{ClientChange, entry_key};
pub use self::connection::OpenConnection;
use self::follower::ChangeFollowers;
pub(crate) use self::saved::{FILE as INSTANCES_FILE, SECOND_FILE as LEASES_FILE};
use self::saved::{SavedChange, SavedInstances};
use self::table::TICK;
pub(super) use self::table::{EntryKey, HeartbeatEffect, OwnedTable};
use super::BackupChange;
use super::writer::{InstanceWriter, WriteOutcome};
use crate::contact::Contact;
use crate::merge::PeerSource;
use crate::record::{self, RecordSaver};

/// Time between two looks at all registrations while nothing depends on the time, so that a look only
/// frees memory.
const IDLE_LOOK: Duration = Duration::from_secs(60);

/// Shortest time between two backups.
const BACKUP_PAUSE: Duration = Duration::from_millis(500);

/// A time on both clocks.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    instant: Instant,
    /// Unix milliseconds.
    wall_ms: u64,
}

/// The table with everything that its tasks need.
pub(super) struct OwnedInstances {
    pub(super) writer: Arc<InstanceWriter>,
    pub(super) contact: Contact,
    /// `None` if the agent does not use its peers.
    pub(super) source: Option<Arc<PeerSource>>,
    /// Name of this agent's node, if the catalog can store it.
    pub(super) owner: Option<Name>,
    table: Mutex<OwnedTable>,
    followers: ChangeFollowers,
    /// Whether other agents ask this one, although it may have a leader itself.
    is_asked: AtomicBool,
    /// Notified when a request is due.
    work: Notify,
    /// Notified when the first file must be written.
    unsaved: Arc<Notify>,
    /// The same for the second file.
    second_unsaved: Arc<Notify>,
    /// Whether the second file may have any content.
    has_second_file: AtomicBool,
    memory: MemoryGauge,
    /// Notified when the backup at other agents may be outdated.
    backup_due: Notify,
    /// Writes the first file. Empty if there is none.
    saver: OnceLock<RecordSaver>,
}

impl OwnedInstances {
    pub(super) fn start(
        node: Name,
        writer: Arc<InstanceWriter>,
        source: Option<Arc<PeerSource>>,
    ) -> Arc<Self> {
        let keeper = Arc::clone(&writer.keeper);
        let owned = Arc::new(Self {
            writer,
            contact: keeper.contact.clone(),
            source,
            owner: owners::is_valid(&node).then(|| Name::clone(&node)),
            table: Mutex::new(OwnedTable::new(node)),
            followers: ChangeFollowers::default(),
            is_asked: AtomicBool::new(false),
            work: Notify::new(),
            unsaved: Arc::default(),
            second_unsaved: Arc::default(),
            has_second_file: AtomicBool::new(false),
            memory: MemoryGauge::new("owned_instances"),
            backup_due: Notify::new(),
            saver: OnceLock::new(),
        });
        keeper.tasks.spawn_until_stop("owned instances", reconcile::run(Arc::clone(&owned)));
        keeper.tasks.spawn_until_stop("owned instances", Arc::clone(&owned).follow_time());
        keeper.tasks.spawn_until_stop("owned instances", Arc::clone(&owned).keep_backup());
        owned
    }

    pub(super) fn now(&self) -> Moment {
        let clock = &self.writer.keeper.clock;
        Moment { instant: clock.now(), wall_ms: clock.wall_ms() }
    }

    /// Reads or changes the table, and passes on what has changed.
    pub(super) fn change<T>(&self, act: impl FnOnce(&mut OwnedTable) -> T) -> T {
        let table = &mut *rt::lock(&self.table);
        let unwritten = table.unwritten();
        let (status, now) = (self.contact.status(), self.writer.keeper.clock.now());
        let phase = status.phase;
        let is_speaking =
            self.source.is_some() && (!phase.is_normal() || self.is_asked.load(Ordering::Relaxed));
        table.on_status(phase, status.may_be_cut_off(), is_speaking, now);
        let result = act(table);
        for ((namespace, service), offer) in table.take_offers() {
            if let Some(source) = &self.source {
                source.peers.offer_clients(&namespace, &service, offer);
                self.on_unsaved(table);
            }
        }
        if table.unwritten() != unwritten {
            metrics::gauge!("muster.peers.provisional").set(table.unwritten() as f64);
            self.writer.keeper.has_unwritten.store(table.unwritten() > 0, Ordering::Relaxed);
            self.on_unsaved(table);
        }
        if !table.due.is_empty() {
            self.work.notify_one();
        }
        result
    }

    fn on_unsaved(&self, table: &OwnedTable) {
        if !table.is_small() || self.has_second_file.load(Ordering::Relaxed) {
            self.second_unsaved.notify_one();
        }
        self.unsaved.notify_one();
        self.backup_due.notify_one();
    }

    /// Records a change of a client that the leader has committed.
    pub(super) fn on_committed(self: &Arc<Self>, made: &ClientChange<'_>, outcome: WriteOutcome) {
        let now = self.now();
        self.change(|table| {
            self.followers.follow(self, made.scope, &outcome);
            table.on_committed(made, outcome.registration, now);
        });
    }

    /// Records whether other agents ask this one. The peers have all offers when this returns.
    pub(super) fn set_asked(&self, is_asked: bool) {
        if self.is_asked.swap(is_asked, Ordering::Relaxed) != is_asked {
            self.change(|_| ());
        }
    }

    /// Takes over what the last run has saved, and saves the table from now on.
    pub(super) async fn restore(self: &Arc<Self>, data_dir: &Path) {
        let token = self.source.as_ref().filter(|it| !it.has_acls()).map(|_| Name::default());
        let [path, second_path] = [saved::FILE, saved::SECOND_FILE].map(|it| data_dir.join(it));
        // The first file is the newer one, so its changes are made last.
        for (path, unsaved) in [(&second_path, &self.second_unsaved), (&path, &self.unsaved)] {
            let loading = record::load_up_to(path.clone(), saved::FILE_BYTES_MAX);
            let saved: SavedInstances = loading.await.unwrap_or_default();
            if !saved.is_empty() {
                // The tokens of old changes must leave the disk too.
                unsaved.notify_one();
            }
            if self.change(|table| table.restore(saved, token.as_ref(), self.now())) {
                // The servers may return before this run notices the outage.
                self.contact.on_catalog_doubted();
            }
        }

        let tasks = &self.writer.keeper.tasks;
        let this = Arc::clone(self);
        record::keep_saved(second_path, &self.second_unsaved, tasks, move || {
            record::encode(&this.change(|table| {
                let saved = table.to_save_second(this.now().wall_ms);
                this.has_second_file.store(!saved.is_empty(), Ordering::Relaxed);
                saved
            }))
        });
        let this = Arc::clone(self);
        let saver = record::keep_saved(path, &self.unsaved, tasks, move || {
            record::encode(&this.change(|table| table.to_save(this.now().wall_ms)))
        });
        _ = self.saver.set(saver);
    }

    /// Waits until the first file is current.
    pub(super) async fn until_saved(&self) -> Result<(), RpcError> {
        match self.saver.get() {
            Some(saver) => saver.save_now().await,
            None => Ok(()),
        }
    }

    /// Gives other agents the changes that would otherwise be lost together with this one.
    async fn keep_backup(self: Arc<Self>) {
        let Some(source) = &self.source else { return };
        loop {
            self.backup_due.notified().await;
            let (node, changes) = self.change(|table| (table.node.clone(), table.to_back_up()));
            let mut backup = Vec::new();
            for SavedChange { scope, service, change, accepted_ms, .. } in changes {
                backup.push(BackupChange::new(source, scope, service, change, accepted_ms).await);
            }
            let content = if backup.is_empty() { Vec::new() } else { record::encode(&backup) };
            source.peers.offer_backup(&node, content.into());
            sleep(BACKUP_PAUSE).await;
        }
    }

    async fn follow_time(self: Arc<Self>) {
        let clock = &self.writer.keeper.clock;
        let mut look_due = clock.now() + IDLE_LOOK;
        loop {
            let (phase, now) = (self.contact.phase(), clock.now());
            let may_miss_servers =
                self.source.as_ref().is_some_and(|it| it.peers.may_miss_servers());
            self.change(|table| {
                if may_miss_servers {
                    table.doubt_silence(now);
                }
                if now >= look_due {
                    look_due = now + IDLE_LOOK;
                    table.on_time(now);
                    self.followers.retain(&table.scopes());
                }
                table.on_tick(now);
                self.memory.set(table.bytes());
            });
            _ = timeout(TICK, self.contact.until(|status| status.phase != phase)).await;
        }
    }
}
