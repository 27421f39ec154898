//! Keeps the peers and the disk current with what this agent knows about its clients' instances.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::wire;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::InstanceWriter;
use super::heard::{HeardLeases, SavedLease};
use super::provisional::{ProvisionalChanges, SavedChange};
use crate::merge::PeerSource;
use crate::record::{self, RECORD_BYTES_MAX};

/// Name of the file in the data directory. It has one record: [`SavedInstances`].
const FILE: &str = "provisional-instances";

/// Age from which saved data is dropped at the start, in milliseconds.
const SAVED_AGE_MAX_MS: u64 = 72 * 3_600_000;

/// Longest time between two reports that the servers wait for a restore.
const RESTORE_REPORTS: Duration = Duration::from_secs(8);

/// The knowledge of an agent that uses its peers, shared by the registrar and its tasks.
pub(super) struct InstanceOffers {
    pub(super) writer: Arc<InstanceWriter>,
    pub(super) source: Arc<PeerSource>,
    /// Notified when the file must be written.
    pub(super) unsaved: Arc<Notify>,
    /// Notified when a service gets its first heard lease.
    pub(super) new_service: Notify,
    state: Mutex<OutageInstances>,
}

#[derive(Default)]
pub(super) struct OutageInstances {
    pub(super) provisional: ProvisionalChanges,
    /// Whether the task that writes the provisional changes runs.
    pub(super) is_writing: bool,
    pub(super) heard: HeardLeases,
}

#[derive(Default, Serialize, Deserialize)]
struct SavedInstances {
    changes: Vec<SavedChange>,
    leases: Vec<SavedLease>,
    saved_ms: u64,
}

impl InstanceOffers {
    pub(super) fn new(writer: Arc<InstanceWriter>, source: Arc<PeerSource>) -> Arc<Self> {
        let (unsaved, new_service) = (Arc::default(), Notify::new());
        Arc::new(Self { writer, source, unsaved, new_service, state: Mutex::default() })
    }

    /// Whether the servers may wait for a restore, which would undo what is written to them now.
    pub(super) fn awaits_restore(&self) -> bool {
        self.source.peers.was_catalog_missing(RESTORE_REPORTS)
    }

    /// Reads or changes the state, and passes on what has changed.
    pub(super) fn change<T>(&self, act: impl FnOnce(&mut OutageInstances) -> T) -> T {
        let state = &mut *rt::lock(&self.state);
        let result = act(state);
        state.provisional.changed.append(&mut state.heard.changed);
        for (service, mut offer) in state.provisional.take_offers() {
            state.heard.add_to(&service, &mut offer);
            self.source.peers.offer_clients(&service.0, &service.1, offer);
            self.unsaved.notify_one();
        }
        if state.heard.has_new_services() {
            self.new_service.notify_one();
        }
        result
    }

    /// Takes over the leases of the last run, gives its changes to `accept`, and saves both from now on.
    pub(super) async fn restore(self: &Arc<Self>, data_dir: &Path, accept: impl Fn(SavedChange)) {
        let (keeper, path) = (&self.writer.keeper, data_dir.join(FILE));
        let saved: SavedInstances = record::load(path.clone()).await.unwrap_or_default();
        let is_recent = |ms: u64| keeper.clock.wall_ms().saturating_sub(ms) < SAVED_AGE_MAX_MS;
        if is_recent(saved.saved_ms) && !saved.leases.is_empty() {
            // The servers may return before this run notices the outage.
            self.source.peers.catalog_is_missing();
            self.change(|it| it.heard.restore(saved.leases, keeper.clock.now()));
        }
        if !saved.changes.is_empty() {
            // The tokens of old changes must leave the disk too.
            self.unsaved.notify_one();
        }
        saved.changes.into_iter().filter(|it| is_recent(it.accepted_ms)).for_each(accept);
        let this = Arc::clone(self);
        record::keep_saved(path, &self.unsaved, &keeper.tasks, move || {
            let saved_ms = this.writer.keeper.clock.wall_ms();
            record::encode(&this.change(|it| {
                let changes = it.provisional.to_save();
                let room = RECORD_BYTES_MAX.saturating_sub(wire::encoded_length(&changes));
                SavedInstances { changes, leases: it.heard.to_save(room), saved_ms }
            }))
        });
    }
}
