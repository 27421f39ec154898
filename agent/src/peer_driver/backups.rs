//! Keeps the changes that other agents have accepted without a leader, and writes them if these agents
//! are lost. The README of the crate `peers` describes the protocol and the file.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster::leases::BackupChange;
use cluster::record;
use cluster::view::is_outage;
use model::NodeId;
use model::gossip::members::Membership as _;
use model::rpc::Body;
use peers::PeerBackup;
use rt::Tasks;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::PeerDependencies;
use super::grants::may_ask;

/// Name of the file in the data directory. Its record has the [`Backups`].
pub(super) const FILE: &str = "peer-backups";

/// Maximum size of all backups, in bytes. Further ones are ignored.
const BYTES_MAX: usize = 12 << 20;

/// Maximum number of agents with a backup.
const OWNERS_MAX: usize = 4_096;

/// Age from which a change is dropped, in milliseconds. Its own agent would drop it too.
const AGE_MAX_MS: u64 = 72 * 3_600_000;

/// Time between two looks at the backups while there is a leader.
const LOOK_PAUSE: Duration = Duration::from_secs(1);

/// Number of looks after which the backup of a live agent is dropped. It repeats a current one every 40 s.
const UNRENEWED_LOOKS_MAX: u32 = 90;

/// For each agent, its backup and the number of looks since that has arrived.
type Backups = BTreeMap<NodeId, (PeerBackup, u32)>;

/// The backups of other agents.
#[derive(Default)]
pub(super) struct BackupKeeper {
    backups: Mutex<Backups>,
    arrived: Notify,
    unsaved: Arc<Notify>,
}

impl BackupKeeper {
    /// Stores the backup of an agent, unless there is a newer one.
    pub(super) fn store(&self, owner: NodeId, new: PeerBackup) {
        let mut backups = rt::lock(&self.backups);
        let others = backups.iter().filter(|(id, _)| **id != owner).map(|(_, (it, _))| it);
        let has_room = others.clone().count() < OWNERS_MAX
            && others.chain([&new]).map(|it| it.content.len()).sum::<usize>() <= BYTES_MAX;
        if has_room && backups.get(&owner).is_none_or(|(old, _)| !old.is_newer_than(&new)) {
            backups.insert(owner, (new, 0));
            self.unsaved.notify_one();
            self.arrived.notify_one();
        }
    }

    /// Runs until the future is dropped.
    pub(super) async fn run(
        self: Arc<Self>,
        sources: PeerDependencies,
        path: Option<PathBuf>,
        tasks: Tasks,
    ) {
        if let Some(path) = path {
            let saved: Backups = record::load(path.clone()).await.unwrap_or_default();
            saved.into_iter().for_each(|(owner, (backup, _))| self.store(owner, backup));
            let this = Arc::clone(&self);
            record::keep_saved(path, &self.unsaved, &tasks, move || {
                record::encode(&*rt::lock(&this.backups))
            });
        }
        loop {
            while rt::lock(&self.backups).is_empty() {
                self.arrived.notified().await;
            }
            // Servers that wait for a restore know no token, and would lose the changes.
            sources.contact.until(may_ask).await;
            for (owner, backup) in self.of_lost_owners(&sources) {
                let changes: Vec<BackupChange> =
                    record::decode(&backup.content).unwrap_or_default();
                for change in &changes {
                    write(&sources, change).await;
                }
                rt::lock(&self.backups)
                    .retain(|id, (it, _)| *id != owner || it.is_newer_than(&backup));
                self.unsaved.notify_one();
            }
            sleep(LOOK_PAUSE).await;
        }
    }

    /// Returns the backups whose agents are not alive, and drops those that their agents no longer need.
    fn of_lost_owners(&self, sources: &PeerDependencies) -> Vec<(NodeId, PeerBackup)> {
        let (members, mut backups) = (sources.gossip.members(), rt::lock(&self.backups));
        let mut lost = backups.clone();
        for member in members.alive() {
            let Some((backup, looks)) = lost.remove(&member.id) else { continue };
            if looks < UNRENEWED_LOOKS_MAX {
                backups.insert(member.id, (backup, looks + 1));
            } else {
                backups.remove(&member.id);
                self.unsaved.notify_one();
            }
        }
        lost.into_iter().map(|(owner, (backup, _))| (owner, backup)).collect()
    }
}

/// Sends a change until a leader has decided about it, or until it is too old.
async fn write(sources: &PeerDependencies, change: &BackupChange) {
    let PeerDependencies { backend, contact, clock, .. } = sources;
    while clock.wall_ms().saturating_sub(change.accepted_ms) <= AGE_MAX_MS {
        let error = match backend.ask(change.request(clock.wall_ms())).await.map(|it| it.body) {
            Ok(Body::Batch(results)) => results.into_iter().find_map(Result::err),
            other => other.err(),
        };
        let Some(error) = error else { return };
        if !is_outage(&error) && !error.is_disk_full() {
            tracing::warn!(%error,
                "the servers refuse a change of instances that a failed agent has accepted without them");
            return;
        }
        sleep(LOOK_PAUSE).await;
        contact.until(may_ask).await;
    }
}
