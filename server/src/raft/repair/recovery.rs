//! Recovers a cluster that has permanently lost its majority. The cluster continues with the
//! servers that an operator lists in `raft/peers.json`.
//!
//! The file is read at start, before Raft runs. First, all entries in the log are applied. Some of
//! these entries may never have been committed, but only the lost servers could tell which. Then a
//! snapshot with the new configuration is written, the log is purged up to it, and the file is
//! renamed. If the process crashes in between, the next start repeats these steps.
//!
//! The cluster gets a new lineage id and a much higher term (see module `lineage`), so that the servers
//! which the file leaves out cannot return with their data.
//!
//! The log is empty afterwards. If another listed server lags behind, it therefore receives the
//! snapshot, and no entry with an old configuration.
//!
//! As in Consul, `peers.info` is created at the first start of a data directory. If `peers.info`
//! does not exist, `peers.json` may be outdated and is ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::net::ToSocketAddrs as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use futures_util::{StreamExt as _, TryStreamExt as _};
use model::api::peers::{self, PeersFileEntry};
use openraft::storage::{
    RaftLogReader as _, RaftLogStorage as _, RaftSnapshotBuilder as _, RaftStateMachine as _,
};

use crate::raft::RaftConfig;
use crate::raft::encoding::VotePermissionV1;
use crate::raft::fault::StartError;
use crate::raft::lineage::{RECOVERY_TERM_GAP, StoredLineageV1};
use crate::raft::storage::log::{ThreadMode, raft_directory};
use crate::raft::storage::machine::off_runtime;
use crate::raft::storage::open::OpenedStorage;
use crate::raft::types::{RaftId, RaftMembership, RaftNode, Vote};

const FILE: &str = "peers.json";
const FILE_DONE: &str = "peers.json.done";
const FILE_IGNORED: &str = "peers.json.ignored";
const INFO: &str = "peers.info";

/// Maximum size of `peers.json` in bytes, far more than any cluster needs.
const FILE_BYTES_MAX: u64 = 1 << 20;

const INFO_TEXT: &str = "\
This directory holds the Raft log and snapshots of a Muster server.

If so many servers are permanently lost that no majority is left, stop the remaining servers, create
the file peers.json in this directory, and start them again. The file lists the servers that form
the cluster from then on:

[
  {\"id\": \"<the server's node-id>\", \"address\": \"10.0.0.1:8300\", \"non_voter\": false}
]

It is best to list only the server with the most log entries, and to let all others join with empty
data directories. Do not list a server that has lost its data: it cannot vote until a leader has
sent it all data. A server that is not listed keeps its data, but can join again only without it. The
next start applies the file and renames it.
";

/// The content of `peers.json`.
pub(in crate::raft) struct PeersFile {
    path: PathBuf,
    peers: Vec<PeersFileEntry>,
}

/// Reads `peers.json`, if there is one, before the log is opened.
pub(in crate::raft) async fn read(
    data_dir: Option<&Path>,
    stepping: ThreadMode,
) -> Result<Option<PeersFile>, StartError> {
    let Some(data_dir) = data_dir.map(Path::to_owned) else { return Ok(None) };
    on_thread(stepping, move || read_in(&raft_directory(&data_dir))).await
}

fn read_in(directory: &Path) -> Result<Option<PeersFile>, StartError> {
    let (path, info) = (directory.join(FILE), directory.join(INFO));
    let length = match fs::metadata(&path) {
        Ok(found) => found.len(),
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(cause) => return Err(StartError::io("read", &path, cause)),
    };
    let refused = |what: String| StartError::Recovery { path: path.clone(), what };
    if !directory.join("raft.redb").exists() {
        return Err(refused("there is no Raft data here to recover from".to_owned()));
    }
    if !info.exists() {
        let ignored = directory.join(FILE_IGNORED);
        move_away(directory, &path, &ignored)?;
        tracing::warn!(
            file = %ignored.display(),
            "peers.json may be outdated, so it was renamed and not applied; to apply it anyway, \
             rename it back to peers.json and restart"
        );
        return Ok(None);
    }
    if length > FILE_BYTES_MAX {
        return Err(refused(format!("{length} bytes are more than {FILE_BYTES_MAX}")));
    }
    let text = fs::read(&path).map_err(|cause| StartError::io("read", &path, cause))?;
    let resolve = |name: &str| {
        name.to_socket_addrs().map(Iterator::collect).map_err(|cause| cause.to_string())
    };
    let peers = peers::parse(&text, &resolve).map_err(refused)?;
    Ok(Some(PeersFile { path, peers }))
}

/// Applies `peers.json` to the opened log and state machine.
pub(in crate::raft) async fn apply(
    file: PeersFile,
    opened: &mut OpenedStorage,
    config: &RaftConfig,
    now_ms: u64,
    stepping: ThreadMode,
) -> Result<(), StartError> {
    let OpenedStorage { store, log, machine, .. } = opened;
    let refused = |what: String| StartError::Recovery { path: file.path.clone(), what };
    let failed = |cause: io::Error| StartError::io("apply", &file.path, cause);
    let last = log.bounds().last_log_id;
    let (Some(last), Some(vote)) = (last.max(machine.reached().0), log.vote()) else {
        return Err(refused("there is no Raft data here to recover from".to_owned()));
    };
    let begin = machine.reached().0.map_or(0, |applied| applied.index + 1);
    let mut reader = store.get_log_reader().await;
    let entries = reader.entries_stream(begin..last.index + 1).await;
    let entries = entries.map_ok(|entry| (entry, None)).boxed();
    machine.apply(entries).await.map_err(failed)?;

    let (applied, found) = machine.reached();
    let membership = membership(&file.peers, found.membership(), config).map_err(refused)?;

    // The new id comes first, so that the new configuration is never used with the old one. If this is
    // repeated after a crash, the other listed servers adopt the id that results then.
    let listed = membership.nodes().map(|(id, _)| id.0).collect();
    let lineage = log.lineage().recovered(listed, now_ms);
    log.store_lineage(StoredLineageV1::of(lineage)).await.map_err(failed)?;
    let term = vote.leader_id.term.saturating_add(RECOVERY_TERM_GAP);
    let vote = Vote::new(term, RaftId(config.node_id));

    // The process may have crashed just before it renamed `peers.json`. In that case the snapshot
    // is already complete.
    let done = found.membership() == &membership && log.bounds().last_purged_log_id == applied;
    if !done {
        machine.replace_membership(membership);
        let mut builder = machine.get_snapshot_builder().await;
        builder.build_snapshot().await.map_err(failed)?;
        store.purge(last).await.map_err(failed)?;
    }
    // The purge of the log is written together with the vote, so both are on disk when `save_vote`
    // returns.
    store.save_vote(&vote).await.map_err(failed)?;
    // An earlier leader may have permitted this server to vote only for certain candidates. The new
    // permission has no such restriction.
    log.permit_vote(VotePermissionV1::New).await.map_err(failed)?;
    let PeersFile { path, peers } = file;
    let servers = peers.len();
    on_thread(stepping, move || {
        let directory = path.parent().unwrap_or(&path);
        move_away(directory, &path, &directory.join(FILE_DONE))
    })
    .await?;
    tracing::warn!(
        servers,
        last_index = last.index,
        "applied peers.json: the cluster now consists of the servers in that file"
    );
    Ok(())
}

/// Returns the configuration that `peers.json` describes. The file contains no names and may omit
/// ids. Names and missing ids are taken from the previous configuration.
fn membership(
    peers: &[PeersFileEntry],
    before: &RaftMembership,
    config: &RaftConfig,
) -> Result<RaftMembership, String> {
    let us = RaftId(config.node_id);
    let (mut voters, mut nodes) = (BTreeSet::new(), BTreeMap::new());
    for peer in peers {
        let known = before.nodes().find(|(_, node)| node.address == peer.address);
        let id = match (peer.id, known) {
            (Some(id), _) => RaftId(id),
            (None, Some((id, _))) => *id,
            (None, None) if peer.address == config.advertise => us,
            (None, None) => {
                let address = peer.address;
                return Err(format!("no server is known at {address}; add its id"));
            }
        };
        let name = if id == us { Some(&config.node_name) } else { None };
        let name = name.or_else(|| before.get_node(&id).map(|node| &node.name));
        let name = name.cloned().unwrap_or_else(|| "".into());
        if nodes.insert(id, RaftNode { name, address: peer.address }).is_some() {
            return Err(format!("it names server {id} twice"));
        }
        if !peer.non_voter {
            voters.insert(id);
        }
    }
    if !nodes.contains_key(&us) {
        return Err(format!("it does not name this server, {us}"));
    }
    RaftMembership::new(vec![voters], nodes).map_err(|error| error.to_string())
}

/// Creates `peers.info` at the first start of a data directory.
pub(in crate::raft) async fn write_info(
    data_dir: Option<&Path>,
    stepping: ThreadMode,
) -> Result<(), StartError> {
    let Some(data_dir) = data_dir.map(Path::to_owned) else { return Ok(()) };
    on_thread(stepping, move || {
        let path = raft_directory(&data_dir).join(INFO);
        if path.exists() {
            return Ok(());
        }
        match fs::write(&path, INFO_TEXT) {
            Err(cause) if rt::disk::is_full(&cause) => Ok(()),
            written => written.map_err(|cause| StartError::io("write", &path, cause)),
        }
    })
    .await
}

fn move_away(directory: &Path, from: &Path, to: &Path) -> Result<(), StartError> {
    rt::os::rename(from, to).map_err(|cause| StartError::io("move", from, cause))?;
    rt::os::sync_folder(directory).map_err(|cause| StartError::io("sync", directory, cause))
}

async fn on_thread<T: Send + 'static>(
    stepping: ThreadMode,
    work: impl FnOnce() -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    off_runtime(stepping, "raft-recovery", work)
        .await
        .map_err(|cause| StartError::Raft(cause.to_string()))?
}
