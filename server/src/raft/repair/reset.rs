//! Resets a server whose log is damaged, so that it rejoins as a new server.
//!
//! A voter that lost its log no longer knows its votes and entries. Under its old id, it could vote
//! twice in one term. It could also help to elect a leader that lacks committed entries, because
//! this server no longer has its copies of these entries (Raft §5.2, §5.4).
//!
//! Therefore the old id is never used again. The server is added as a learner with a new id, and
//! becomes a voter when it has caught up. Until the leader has removed the old id, the old id
//! counts as a voter that is down.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use model::NodeId;
use model::text::encoding::decode;
use rt::os;

use crate::raft::fault::StartError;
use crate::raft::storage::log::{self, OWNER};
use crate::raft::storage::open::must_meet;
use crate::raft::storage::snapshot::SnapshotStore;

/// File with the node ids that must not be used again, one per line. The file is next to the
/// directory `raft`.
const RETIRED: &str = "retired-ids";

/// Maximum number of old log directories that are kept from earlier resets.
const ASIDE_MAX: u32 = 1_000;

/// The reasons why a log cannot be reset.
#[derive(Debug, thiserror::Error)]
pub enum ResetError {
    /// There is no log to reset.
    #[error("{path} holds no Raft log: nothing to reset", path = path.display())]
    Nothing {
        /// Path at which the log was expected.
        path: PathBuf,
    },
    /// The log is not damaged.
    #[error(
        "{path} is not damaged; to remove this server from its cluster, run `muster leave`; to \
         reset its log anyway, if another server has the data, use -force",
        path = path.display()
    )]
    Whole {
        /// Directory of the log.
        path: PathBuf,
    },
    /// The log cannot be used, but the reason is not damage.
    #[error("{0}; nothing was reset")]
    NotDamage(StartError),
    /// Files cannot be moved or written.
    #[error("cannot {action} {path}: {cause}", path = path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause that the operating system reported.
        #[source]
        cause: io::Error,
    },
    /// A file has invalid content.
    #[error("{path} is damaged: {what}", path = path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The problem with the file.
        what: String,
    },
}

/// The result of a reset.
#[derive(Debug)]
pub struct ResetReport {
    /// Directory to which the log and its snapshots were moved.
    pub aside: PathBuf,
    /// The damage that was found, if any.
    pub damage: Option<String>,
    /// The id that must not be used again, if it was known.
    pub retired: Option<NodeId>,
}

/// Moves the log and the snapshots of a stopped server aside and retires its id. The caller must
/// hold the lock of the data directory.
pub fn reset(data_dir: &Path, force: bool) -> Result<ResetReport, ResetError> {
    let raft = log::raft_directory(data_dir);
    let owner_file = data_dir.join(OWNER);
    let empty = fs::read_dir(&raft).map_or(true, |mut files| files.next().is_none());
    if empty && !owner_file.exists() {
        return Err(ResetError::Nothing { path: raft });
    }
    let node_id_file = data_dir.join("node-id");
    // The id is stored in two files. If one of them is damaged, the other still has the id.
    let [ours, owner] = [&node_id_file, &owner_file].map(|path| read_id(path));
    let damage = match examine(data_dir, ours.or(owner).unwrap_or(NodeId([0; 16]))) {
        Ok(()) if !force => return Err(ResetError::Whole { path: raft }),
        Ok(()) => None,
        Err(error @ (StartError::InUse { .. } | StartError::OfConsul { .. })) => {
            return Err(ResetError::NotDamage(error));
        }
        Err(error) if is_damage(&error) || force => Some(error.to_string()),
        Err(error) => return Err(ResetError::NotDamage(error)),
    };
    // Before anything else, store that the old id must not be used again. Even if the rest of the
    // reset fails, the server can then no longer start with the old id.
    let gone: Vec<NodeId> = [ours, owner].into_iter().flatten().collect();
    retire(data_dir, &gone)?;
    remove(&node_id_file)?;
    if owner.is_none() {
        remove(&owner_file)?;
    }
    sync(data_dir)?;
    let aside = free_name(data_dir)?;
    if raft.exists() {
        os::rename(&raft, &aside).map_err(failed("move", &raft))?;
        sync(data_dir)?;
    }
    Ok(ResetReport { aside, damage, retired: owner.or(ours) })
}

/// Returns the ids that the server of this data directory must not use again. Returns `None` if the
/// server was never reset.
///
/// After a reset, the server must not create a cluster. It must wait until a leader adds it.
pub fn retired(data_dir: &Path) -> Result<Option<Vec<NodeId>>, ResetError> {
    let path = data_dir.join(RETIRED);
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(cause) => return Err(failed("read", &path)(cause)),
    };
    let damaged = |what| ResetError::Damaged { path: path.clone(), what };
    let text = decode(&bytes).map_err(damaged)?;
    let ids = text.lines().map(|line| {
        line.parse().map_err(|cause| {
            let line = line.escape_debug();
            damaged(format!("\"{line}\" is {cause}; write complete ids, one per line"))
        })
    });
    ids.collect::<Result<_, _>>().map(Some)
}

/// Opens the log and the snapshots in the same way as a starting server. Returns the error that
/// would prevent the start.
fn examine(data_dir: &Path, owner: NodeId) -> Result<(), StartError> {
    let purged = log::examine(data_dir, owner)?;
    let (_, loaded) = SnapshotStore::open(Some(data_dir))?;
    let covered = loaded.and_then(|(meta, _)| meta.last_log_id);
    must_meet(purged, covered, Some(data_dir))
}

/// Returns whether an error means that the log is damaged. This includes files that the disk can no
/// longer read.
fn is_damage(error: &StartError) -> bool {
    match error {
        StartError::Damaged { .. } => true,
        StartError::Io { cause, .. } => os::is_device_error(cause),
        _ => false,
    }
}

fn remove(path: &Path) -> Result<(), ResetError> {
    match fs::remove_file(path) {
        Err(cause) if cause.kind() != io::ErrorKind::NotFound => Err(failed("remove", path)(cause)),
        _ => Ok(()),
    }
}

fn read_id(path: &Path) -> Option<NodeId> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

fn retire(data_dir: &Path, ids: &[NodeId]) -> Result<(), ResetError> {
    let path = data_dir.join(RETIRED);
    let known = retired(data_dir)?.unwrap_or_default();
    let mut text = String::new();
    for id in ids.iter().filter(|id| !known.contains(id)) {
        let line = format!("{id}\n");
        if !text.contains(&line) {
            text.push_str(&line);
        }
    }
    // Create the file even if no old id is known. The existence of the file means that this server
    // waits to be added to a cluster.
    let mut file =
        OpenOptions::new().create(true).append(true).open(&path).map_err(failed("open", &path))?;
    file.write_all(text.as_bytes())
        .and_then(|()| file.sync_all())
        .map_err(failed("write", &path))?;
    sync(data_dir)
}

fn free_name(data_dir: &Path) -> Result<PathBuf, ResetError> {
    let names = (1..=ASIDE_MAX).map(|n| data_dir.join(format!("raft.reset-{n}")));
    names.into_iter().find(|path| !path.exists()).ok_or_else(|| ResetError::Damaged {
        path: data_dir.to_owned(),
        what: format!("it holds {ASIDE_MAX} directories raft.reset-N; remove unneeded ones"),
    })
}

fn sync(directory: &Path) -> Result<(), ResetError> {
    os::sync_folder(directory).map_err(failed("sync", directory))
}

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> ResetError {
    let path = path.to_owned();
    move |cause| ResetError::Io { action, path, cause }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::fault::StorageFaultHandler;
    use crate::raft::storage::log::{LogLocation, LogStore, ThreadMode};

    const OWNER_ID: NodeId = NodeId([7; 16]);

    fn server() -> tempfile::TempDir {
        let directory = tempfile::tempdir().expect("a directory");
        fs::write(directory.path().join("node-id"), OWNER_ID.to_string()).expect("written");
        log::examine(directory.path(), OWNER_ID).expect("made");
        directory
    }

    fn start(directory: &Path, id: NodeId) -> Result<(), StartError> {
        log::examine(directory, id).map(|_| ())
    }

    #[test]
    fn only_a_damaged_log_is_reset_without_force() {
        let directory = server();
        let dir = directory.path();
        assert!(matches!(reset(dir, false), Err(ResetError::Whole { .. })));
        assert!(dir.join("node-id").exists() && retired(dir).expect("none").is_none());
        fs::write(dir.join("raft/commit-seq"), b"short").expect("written");
        let done = reset(dir, false).expect("damaged");
        assert!(done.damage.is_some_and(|what| what.contains("commit-seq")));
        assert_eq!(done.retired, Some(OWNER_ID));
        assert!(done.aside.join("raft.redb").exists(), "nothing is thrown away");
        assert_eq!(retired(dir).expect("written"), Some(vec![OWNER_ID]));
        assert!(!dir.join("node-id").exists() && !dir.join("raft").exists());
        // After the reset, the data directory only works with a new node id, and not with the old
        // one.
        assert!(matches!(start(dir, OWNER_ID), Err(StartError::Damaged { .. })));
        start(dir, NodeId([8; 16])).expect("a new server");
        assert!(matches!(reset(dir, false), Err(ResetError::Whole { .. })));
        let again = reset(dir, true).expect("forced");
        assert!(again.damage.is_none() && again.aside != done.aside);
        assert_eq!(retired(dir).expect("written"), Some(vec![OWNER_ID, NodeId([8; 16])]));
    }

    #[test]
    fn a_missing_raft_directory_counts_as_damage() {
        let directory = server();
        let dir = directory.path();
        fs::remove_dir_all(dir.join("raft")).expect("removed");
        let text = start(dir, OWNER_ID).expect_err("refused").to_string();
        assert!(text.contains("raft is damaged") && text.contains("operator raft reset"), "{text}");
        fs::write(dir.join(OWNER), b"\xff").expect("written");
        let text = start(dir, OWNER_ID).expect_err("refused").to_string();
        assert!(text.contains("raft-owner is damaged"), "{text}");
        assert_eq!(reset(dir, false).expect("damaged").retired, Some(OWNER_ID));
        start(dir, NodeId([8; 16])).expect("a new server");
        let empty = tempfile::tempdir().expect("a directory");
        assert!(matches!(reset(empty.path(), true), Err(ResetError::Nothing { .. })));
    }

    #[test]
    fn the_log_of_a_consul_server_is_neither_opened_nor_moved() {
        let directory = tempfile::tempdir().expect("a directory");
        let (dir, log) = (directory.path(), directory.path().join("raft/raft.db"));
        fs::create_dir(dir.join("raft")).expect("made");
        fs::write(&log, "Consul's").expect("written");
        let refused = start(dir, OWNER_ID).expect_err("refused").to_string();
        assert!(refused.contains("Consul server") && !refused.contains("raft reset"), "{refused}");
        for force in [false, true] {
            let refused = reset(dir, force).expect_err("refused").to_string();
            assert!(refused.contains("nothing was reset"), "{refused}");
            assert_eq!(fs::read(&log).expect("still there"), b"Consul's");
        }
        assert!(retired(dir).expect("readable").is_none());
    }

    #[test]
    fn a_damaged_owner_file_is_rewritten_from_the_log() {
        let directory = server();
        let path = directory.path().join(OWNER);
        fs::write(&path, "half an id").expect("written");
        start(directory.path(), OWNER_ID).expect("the log is whole");
        assert_eq!(read_id(&path), Some(OWNER_ID));
    }

    #[tokio::test]
    async fn a_log_in_use_or_of_another_server_is_not_reset() {
        let directory = server();
        let dir = directory.path();
        let disk = LogLocation::Directory(dir.to_owned());
        let tasks = rt::Tasks::new();
        let opened = LogStore::open(
            disk,
            OWNER_ID,
            ThreadMode::Inline,
            StorageFaultHandler::fatal(),
            &tasks,
        );
        let (store, handle) = opened.expect("opens");
        let refused = reset(dir, false).expect_err("in use").to_string();
        assert!(refused.contains("in use"), "{refused}");
        handle.close().await.expect("closed");
        drop((store, handle));
        tasks.stop_and_wait(std::time::Duration::from_secs(5)).await;
        fs::write(dir.join("node-id"), NodeId([9; 16]).to_string()).expect("written");
        let refused = reset(dir, false).expect_err("foreign").to_string();
        assert!(refused.contains("belongs to server"), "{refused}");
        assert!(dir.join("raft").exists());
    }
}
