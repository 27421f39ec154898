//! Keeps the changes that other agents have accepted without a leader, and writes them if these agents
//! are lost. The README of the crate `peers` describes the protocol and the file.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster::leases::BackupChange;
use cluster::problems::SERVER_REQUESTS;
use cluster::record;
use model::NodeId;
use model::gossip::members::Membership as _;
use model::instance::owners::CHANGE_AGE_MAX_MS;
use model::rpc::Body;
use peers::PeerBackup;
use rt::Tasks;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::PeerDependencies;
use super::grants::may_ask;

/// Name of the file in the data directory. Its record has the [`Backups`].
pub(crate) const FILE: &str = "peer-backups";

/// Maximum size of all backups, in bytes. Further ones are ignored.
const BYTES_MAX: usize = 12 << 20;

/// Maximum number of agents with a backup.
const OWNERS_MAX: usize = 4_096;

/// Time between two looks at the backups while there is a leader.
const LOOK_PAUSE: Duration = Duration::from_secs(1);

/// Number of looks after which the backup of a live agent is dropped. It repeats a current one every 40 s.
const UNRENEWED_LOOKS_MAX: u32 = 90;

/// The backup of each agent.
type Backups = BTreeMap<NodeId, KeptBackup>;

#[derive(Clone, Serialize, Deserialize)]
struct KeptBackup {
    backup: PeerBackup,
    /// The number of looks since its agent has last sent it.
    #[serde(skip)]
    looks: u32,
}

/// The backups of other agents.
#[derive(Default)]
pub(super) struct BackupKeeper {
    backups: Mutex<Backups>,
    /// Whether a backup has found no room since there last were none.
    is_full: AtomicBool,
    arrived: Notify,
    unsaved: Arc<Notify>,
}

impl BackupKeeper {
    /// Stores the backup of an agent, unless there is a newer one.
    pub(super) fn store(&self, owner: NodeId, new: PeerBackup) {
        let mut backups = rt::lock(&self.backups);
        if let Some(old) = backups.get_mut(&owner).filter(|old| !new.is_newer_than(&old.backup)) {
            old.looks = 0;
            return;
        }
        let others = backups.iter().filter(|(id, _)| **id != owner).map(|(_, it)| &it.backup);
        let has_room = others.clone().count() < OWNERS_MAX
            && others.chain([&new]).map(|it| it.content.len()).sum::<usize>() <= BYTES_MAX;
        if has_room {
            backups.insert(owner, KeptBackup { backup: new, looks: 0 });
            self.unsaved.notify_one();
            self.arrived.notify_one();
        } else if !self.is_full.swap(true, Ordering::Relaxed) {
            tracing::warn!(%owner,
                "no room for more copies of the changes that other agents have accepted without a leader");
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
            saved.into_iter().for_each(|(owner, kept)| self.store(owner, kept.backup));
            let this = Arc::clone(&self);
            record::keep_saved(path, &self.unsaved, &tasks, move || {
                record::encode(&*rt::lock(&this.backups))
            });
        }
        loop {
            while rt::lock(&self.backups).is_empty() {
                self.is_full.store(false, Ordering::Relaxed);
                self.arrived.notified().await;
            }
            // Servers that wait for a restore know no token, and would lose the changes.
            sources.contact.until(may_ask).await;
            for (owner, backup) in self.of_lost_owners(&sources) {
                for change in &changes_in(owner, &backup) {
                    write(&sources, change).await;
                }
                rt::lock(&self.backups)
                    .retain(|id, it| *id != owner || it.backup.is_newer_than(&backup));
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
            let Some(KeptBackup { backup, looks }) = lost.remove(&member.id) else { continue };
            if looks < UNRENEWED_LOOKS_MAX {
                backups.insert(member.id, KeptBackup { backup, looks: looks + 1 });
            } else {
                backups.remove(&member.id);
                self.unsaved.notify_one();
            }
        }
        lost.into_iter().map(|(owner, kept)| (owner, kept.backup)).collect()
    }
}

/// Decodes a backup. One without content has withdrawn an earlier one.
fn changes_in(owner: NodeId, backup: &PeerBackup) -> Vec<BackupChange> {
    if backup.content.is_empty() {
        return Vec::new();
    }
    record::decode(&backup.content).unwrap_or_else(|error| {
        tracing::warn!(%owner, %error,
            "cannot read the changes of instances that a failed agent has accepted without a leader");
        Vec::new()
    })
}

/// Sends a change until a leader has decided about it, or until it is too old.
async fn write(sources: &PeerDependencies, change: &BackupChange) {
    let PeerDependencies { backend, contact, clock, .. } = sources;
    let mut problem = SERVER_REQUESTS.handle();
    while clock.wall_ms().saturating_sub(change.accepted_ms) <= CHANGE_AGE_MAX_MS {
        let error = match backend.ask(change.request(clock.wall_ms())).await.map(|it| it.body) {
            Ok(Body::Batch(results)) => results.into_iter().find_map(Result::err),
            other => other.err(),
        };
        let Some(error) = error else { return };
        if !error.kind().is_outage() && !error.is_disk_full() {
            tracing::warn!(%error,
                "the servers refuse a change of instances that a failed agent has accepted without them");
            return;
        }
        problem.fail(&error);
        sleep(LOOK_PAUSE).await;
        contact.until(may_ask).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backup(number: u64, bytes: usize) -> PeerBackup {
        let fields = ((1_u64, number), bytes::Bytes::from(vec![7; bytes]));
        record::decode(&record::encode(&fields)).expect("a backup")
    }

    #[test]
    fn a_backup_replaces_an_older_one_if_there_is_room() {
        let keeper = BackupKeeper::default();
        for (owner, number, bytes, total) in [
            (1, 2, 10, 10),
            (1, 1, 20, 10),
            (2, 1, BYTES_MAX - 10, BYTES_MAX),
            (1, 3, 11, BYTES_MAX),
            (2, 2, 0, 10),
            (1, 3, 11, 11),
        ] {
            keeper.store(NodeId([owner; 16]), backup(number, bytes));
            let backups = rt::lock(&keeper.backups);
            assert_eq!(backups.values().map(|it| it.backup.content.len()).sum::<usize>(), total);
        }
    }

    #[test]
    fn the_file_has_owner_version_and_content() {
        let backups =
            Backups::from([(NodeId([9; 16]), KeptBackup { backup: backup(3, 2), looks: 5 })]);
        assert!(
            record::encode(&backups).ends_with(&[&[1][..], &[9; 16], &[1, 3, 2, 7, 7]].concat())
        );
    }
}
