//! Checks that a restore brings back exactly the state at the archive's index, except for the nodes
//! of live agents, which stay as they are, and for the sessions whose locks it would change, which end.
//!
//! A restore consists of several log entries. Nothing may change before the last of them is
//! applied. If the last entry never comes, nothing may change at all.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use model::command::{Command, RestoreId};
use model::row::{KvV1, NodeV1, SERF_HEALTH, SessionV1, Status};
use model::rpc::{Body, Op};
use model::{LogIndex, SessionId};
use state::State;
use state::snapshot::SnapshotLoader;

/// Size of the length field before each block of a restore, in bytes.
const LENGTH_BYTES: usize = 4;
/// State version from which a restore ends the sessions whose locks it would change.
const SETTLES_LOCKS: u32 = 13;

/// The tables of the replicated state that the simulated clients write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Tables {
    pub(super) keys: Vec<Arc<KvV1>>,
    pub(crate) sessions: Vec<Arc<SessionV1>>,
    nodes: Vec<Arc<NodeV1>>,
}

impl Tables {
    pub(super) fn of(state: &State) -> Self {
        let read = |op| state::query(state, "default", &op).map(|found| found.body);
        let keys = match read(Op::KvList { prefix: Bytes::new() }) {
            Some(Body::KvEntries(keys)) => keys,
            _ => Vec::new(),
        };
        let sessions = match read(Op::SessionList) {
            Some(Body::Sessions(sessions)) => sessions,
            _ => Vec::new(),
        };
        let nodes = match read(Op::Nodes { meta: Default::default() }) {
            Some(Body::Nodes(nodes)) => nodes,
            _ => Vec::new(),
        };
        Self { keys, sessions, nodes }
    }

    /// Returns these tables with the nodes that a restore keeps. `before` contains the tables before
    /// the restore, and `after` is the state after it. A restore also keeps the health checks of
    /// live agents, so `after` says which nodes these are.
    fn with_live_nodes(&self, before: &Self, after: &State) -> Self {
        let is_live = |node: &NodeV1| {
            let health = after.check("default", &node.name, SERF_HEALTH);
            health.is_some_and(|health| health.status != Status::Critical)
        };
        let live = before.nodes.iter().filter(|node| is_live(node));
        let nodes: BTreeMap<_, _> =
            self.nodes.iter().chain(live).map(|node| (&node.name, Arc::clone(node))).collect();
        Self { nodes: nodes.into_values().collect(), ..self.clone() }
    }

    /// Returns these tables without the sessions that a restore ends, and without their locks. `before`
    /// and `after` are the tables around the restore.
    fn with_settled_locks(&self, before: &Self, after: &Self) -> Self {
        let must_end = |id: SessionId| {
            let locks = self.locks_of(id);
            if before.has_session(id) {
                return locks != before.locks_of(id);
            }
            let is_taken = |key: &&Bytes| before.value(key).is_some_and(|it| it.session.is_some());
            // A running lock-delay ends the session too, but the tables do not show delays.
            locks.iter().any(is_taken) || !locks.is_empty() && !after.has_session(id)
        };
        let unlocked = |row: &Arc<KvV1>| match (row.session, after.value(&row.key)) {
            (Some(id), Some(&KvV1 { version, modify_index, .. })) if must_end(id) => {
                Arc::new(KvV1 { session: None, version, modify_index, ..KvV1::clone(row) })
            }
            _ => Arc::clone(row),
        };

        Self {
            keys: self.keys.iter().map(unlocked).collect(),
            sessions: self.sessions.iter().filter(|it| !must_end(it.id)).cloned().collect(),
            nodes: self.nodes.clone(),
        }
    }

    fn has_session(&self, id: SessionId) -> bool {
        self.sessions.iter().any(|session| session.id == id)
    }

    fn locks_of(&self, id: SessionId) -> Vec<&Bytes> {
        self.keys.iter().filter(|row| row.session == Some(id)).map(|row| &row.key).collect()
    }

    pub(crate) fn value(&self, key: &Bytes) -> Option<&KvV1> {
        self.keys.iter().find(|row| row.key == *key).map(|row| &**row)
    }
}

/// The restores that the log contains.
#[derive(Default)]
pub(crate) struct Restores {
    /// The tables as they were after each log entry. Kept only in scenarios with restores, because
    /// each entry needs a complete copy.
    kept: Option<BTreeMap<LogIndex, Tables>>,
    /// Received parts of unfinished restores. There can be several unfinished restores, because one
    /// may be refused while another is in progress.
    staged: BTreeMap<RestoreId, Vec<u8>>,
    happened: BTreeMap<LogIndex, LogIndex>,
}

impl Restores {
    /// From now on, keeps a copy of the tables as they are after each log entry.
    pub(crate) fn keep(&mut self) {
        self.kept.get_or_insert_default();
    }

    /// Returns the tables as of this index.
    pub(crate) fn tables(&self, index: LogIndex) -> Option<&Tables> {
        self.kept.as_ref()?.get(&index)
    }

    /// Returns the restores that were completed. Each has the index of the log entry that completed
    /// it, and the index of the restored archive.
    pub(crate) fn happened(&self) -> &BTreeMap<LogIndex, LogIndex> {
        &self.happened
    }

    /// Checks an applied entry. `swapped` says whether the entry replaced all tables, as the last
    /// entry of a restore does.
    pub(super) fn see(
        &mut self,
        index: LogIndex,
        command: &Command,
        state: &State,
        swapped: bool,
    ) -> Result<(), String> {
        let Some(kept) = &mut self.kept else { return Ok(()) };
        let now = Tables::of(state);
        let before = kept.last_key_value().map(|(_, tables)| tables);
        let wanted = match command {
            Command::RestoreChunkV1(chunk) => {
                let bytes = self.staged.entry(chunk.id).or_default();
                if bytes.len() as u64 == chunk.offset {
                    bytes.extend_from_slice(&chunk.bytes);
                }
                before.cloned()
            }
            Command::RestoreAbortV1(_) => before.cloned(),
            Command::RestoreCommitV1(_) if !swapped => before.cloned(),
            Command::RestoreCommitV1(commit) => {
                let staged = self.staged.remove(&commit.id);
                let bytes = staged.ok_or_else(|| format!("entry {index} restored nothing"))?;
                let archive = applied(&bytes)?;
                self.happened.insert(index, archive);
                let tables = kept
                    .get(&archive)
                    .ok_or_else(|| format!("an archive of index {archive} was restored"))?;
                Some(match before {
                    Some(old) if state.version() >= SETTLES_LOCKS => {
                        tables.with_live_nodes(old, state).with_settled_locks(old, &now)
                    }
                    Some(old) => tables.with_live_nodes(old, state),
                    None => tables.clone(),
                })
            }
            _ if swapped => {
                return Err(format!("entry {index} replaced all tables, but is no restore"));
            }
            _ => None,
        };
        if let Some(wanted) = wanted.filter(|wanted| *wanted != now) {
            let what = if swapped { "the restore" } else { "a part of a restore" };
            return Err(format!("{what} in entry {index} left {now:?}, not {wanted:?}"));
        }
        kept.insert(index, now);
        Ok(())
    }
}

/// Returns the applied index that an encoded state contains.
fn applied(mut bytes: &[u8]) -> Result<LogIndex, String> {
    let mut loader = SnapshotLoader::new();
    while let Some((length, rest)) = bytes.split_first_chunk::<LENGTH_BYTES>() {
        let length = u32::from_le_bytes(*length) as usize;
        let (block, rest) = rest.split_at_checked(length).ok_or("a block is cut short")?;
        loader.push(block).map_err(|cause| cause.to_string())?;
        bytes = rest;
    }
    Ok(loader.finish().map_err(|cause| cause.to_string())?.applied())
}
