//! Fake servers with a history of keys.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use model::LogIndex;
use model::history::{ChangeBatch, ChangeEntry, ChangesRead, HistoryOp, RowChange, RowVersions};
use model::range::{KeyRangeV1, RangeRejectionV1};
use model::row::KvV1;
use model::rpc::{Body, Meta, Op, Reply, Request, RpcError, RpcResult};

use super::FakeServers;

/// Number of entries after which a reply is cut short.
const BATCH_ENTRIES: usize = 100;

/// Servers that answer reads of changes. Their log indexes are even, so there are gaps.
#[derive(Clone)]
pub struct FakeHistory {
    /// The servers.
    pub servers: FakeServers,
    state: Arc<Mutex<HistoryState>>,
}

/// The data on the servers of a [`FakeHistory`].
#[derive(Default)]
pub struct HistoryState {
    /// The current revision.
    pub revision: u64,
    /// The lowest index after which changes can be read.
    pub oldest: u64,
    /// The error that all requests get.
    pub error: Option<RpcError>,
    /// A key that the token may not read.
    pub unreadable: Option<&'static str>,
    keys: BTreeMap<Bytes, Arc<KvV1>>,
    entries: Vec<ChangeEntry>,
}

impl FakeHistory {
    /// Creates servers whose history is on and empty, at revision 2.
    #[expect(clippy::new_without_default, reason = "only tests use it")]
    pub fn new() -> Self {
        let state = Arc::new(Mutex::new(HistoryState { revision: 2, ..HistoryState::default() }));
        let known = Arc::clone(&state);
        Self { servers: FakeServers::new(move |request| rt::lock(&known).answer(request)), state }
    }

    /// Changes the state, and wakes the reads that wait.
    pub fn change<T>(&self, change: impl FnOnce(&mut HistoryState) -> T) -> T {
        let result = change(&mut rt::lock(&self.state));
        self.servers.notify();
        result
    }

    /// Writes these keys in one entry, or deletes them if there is no value. Returns the index.
    pub fn write(&self, keys: &[&str], value: Option<Bytes>) -> LogIndex {
        self.change(|state| {
            state.revision += 2;
            let index = LogIndex(state.revision);
            let changes = keys.iter().map(|key| state.write(key, value.clone(), index)).collect();
            state.entries.push(ChangeEntry { index, changes });
            index
        })
    }

    /// Writes a small value to one key, and returns the index.
    pub fn put(&self, key: &str) -> LogIndex {
        self.write(&[key], Some(Bytes::from_static(b"v")))
    }
}

impl HistoryState {
    fn write(&mut self, key: &str, value: Option<Bytes>, index: LogIndex) -> RowChange {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let before = self.keys.remove(&key);
        let after = value.map(|value| {
            Arc::new(KvV1 {
                key: key.clone(),
                value,
                flags: 0,
                lock_index: 0,
                session: None,
                version: before.as_ref().map_or(1, |row| row.version + 1),
                lease: None,
                create_index: before.as_ref().map_or(index, |row| row.create_index),
                modify_index: index,
            })
        });
        self.keys.extend(after.clone().map(|row| (key, row)));
        RowChange::Key(RowVersions { before, after })
    }

    fn answer(&self, request: &Request) -> RpcResult {
        let Op::History(op) = &request.op else { return Err(RpcError::NotReady) };
        let HistoryOp::Changes(read) = &**op else { return Err(RpcError::NotReady) };
        self.error.clone().map_or(Ok(()), Err)?;
        let batch = self.changes(read)?;
        let has_news = read.ranges.is_empty() || !batch.entries.is_empty();
        let index =
            if has_news { batch.complete.max(request.min_index) } else { request.min_index };
        let meta = Meta::new(index, request.consistency);
        Ok(Reply { meta, body: Body::Changes(Box::new(batch)) })
    }

    fn changes(&self, read: &ChangesRead) -> Result<ChangeBatch, RpcError> {
        let wants = |key: &[u8]| {
            read.ranges.is_empty()
                || read.ranges.iter().any(|range| KeyRangeV1::contains(range, key))
        };
        if read.needs_whole_ranges && self.unreadable.is_some_and(|key| wants(key.as_bytes())) {
            return Err(RpcError::PermissionDenied("a key of the range".into()));
        }
        let revision = LogIndex(self.revision);
        let after = read.after.unwrap_or(revision);
        if after.0 < self.oldest {
            return Err(RangeRejectionV1::TooOld { oldest: LogIndex(self.oldest) }.into());
        }
        let is_wanted = |change: &&RowChange| match change {
            RowChange::Key(rows) => rows.latest().is_some_and(|row| wants(&row.key)),
            _ => false,
        };
        let later = &self.entries[self.entries.partition_point(|entry| entry.index <= after)..];
        let wanted = later.iter().map(|ChangeEntry { index, changes }| ChangeEntry {
            index: *index,
            changes: changes.iter().filter(is_wanted).cloned().collect(),
        });
        let entries: Vec<_> =
            wanted.filter(|entry| !entry.changes.is_empty()).take(BATCH_ENTRIES).collect();
        let complete = entries.get(BATCH_ENTRIES - 1).map_or(revision, |last| last.index);
        Ok(ChangeBatch { entries, complete, revision, applied: revision })
    }
}
