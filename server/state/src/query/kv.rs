//! Reads of the key-value store (Consul API docs, /v1/kv). The index of a list also depends on the
//! tombstones (records of deleted keys) below its prefix.

use bytes::Bytes;
use model::rpc::{Body, LockHolders, LockedKey};
use model::{LogIndex, SessionId};

use super::QueryResult;
use crate::change::Table;
use crate::fold::fold;
use crate::kv_row::KvRow;
use crate::state::{Space, State};
use crate::table::Kv;

const TABLES: [Table; 2] = [Table::Kv, Table::Tombstones];

/// Number of rows of a folder after which a search for the next folder is cheaper than walking on.
const WALKED_MAX: usize = 8;

/// The keys with a prefix, as one state has them. It keeps no other table of that state in memory.
#[derive(Debug, Clone)]
pub struct KeyListing {
    table: Kv,
    prefix: Bytes,
}

impl State {
    /// Returns the keys with a prefix, for a reader that takes its time.
    pub fn key_listing(&self, namespace: &str, prefix: Bytes) -> KeyListing {
        KeyListing { table: self.space(namespace).kv.clone(), prefix }
    }
}

impl KeyListing {
    /// Returns the rows in byte order, except those before the key `start`.
    pub fn rows_from<'a>(&'a self, start: &[u8]) -> impl Iterator<Item = &'a KvRow> + use<'a> {
        self.table.under_from(&self.prefix, start)
    }
}

pub(super) fn get(space: &Space, key: &Bytes) -> QueryResult {
    match space.kv.get(key) {
        Some(row) => {
            let index = row.modify_index().max(space.indexes.floor);
            QueryResult::new(index, Body::KvEntry(Some(row.unpack_shared())))
        }
        None => QueryResult {
            missing: true,
            ..QueryResult::new(space.indexes.max(&TABLES), Body::KvEntry(None))
        },
    }
}

pub(super) fn list(space: &Space, prefix: &Bytes) -> QueryResult {
    let rows: Vec<_> = space.kv.under(prefix).map(KvRow::unpack_shared).collect();
    let newest = rows.iter().map(|row| row.modify_index).max();
    QueryResult::new(index(space, prefix, newest), Body::KvEntries(rows))
}

pub(super) fn keys(space: &Space, prefix: &Bytes, separator: &Bytes) -> QueryResult {
    // Only the top has the index of the table. That of another prefix depends on all its rows.
    if prefix.is_empty() && !separator.is_empty() {
        let keys = fold_keys(top_rows(&space.kv, separator), prefix, separator);
        return QueryResult::new(index(space, prefix, None), Body::Keys(keys));
    }

    let mut newest: Option<LogIndex> = None;
    let note = |row: &&KvRow| newest = newest.max(Some(row.modify_index()));
    let keys = fold_keys(space.kv.under(prefix).inspect(note), prefix, separator);
    QueryResult::new(index(space, prefix, newest), Body::Keys(keys))
}

/// Returns the rows outside of folders, and at most [`WALKED_MAX`] rows of each folder at the top.
fn top_rows<'a>(table: &'a Kv, separator: &'a [u8]) -> impl Iterator<Item = &'a KvRow> {
    let mut rows = Some(table.under_from(b"", b""));
    let mut folder: &[u8] = b"";
    let mut walked = 0;
    std::iter::from_fn(move || {
        let row = rows.as_mut()?.next()?;
        let folded = fold_key(row.key(), 0, separator);
        walked = if folded == folder { walked + 1 } else { 1 };
        folder = folded;

        if walked == WALKED_MAX {
            rows = first_key_after(folder).map(|next| table.under_from(b"", &next));
        }
        Some(row)
    })
}

/// Returns the lowest key above all that begin with a prefix, if there is one.
fn first_key_after(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}

/// Returns the keys of sorted rows, each up to the first separator after the prefix.
pub(super) fn fold_keys<'a>(
    rows: impl Iterator<Item = &'a KvRow>,
    prefix: &[u8],
    separator: &[u8],
) -> Vec<Bytes> {
    let mut keys: Vec<Bytes> = Vec::new();
    for row in rows {
        let key = fold_key(row.key(), prefix.len(), separator);
        // Keys that are truncated to the same text share all bytes up to the separator, so they are
        // adjacent. Comparing with the last key therefore removes all duplicates.
        if keys.last().is_none_or(|last| last != key) {
            keys.push(Bytes::copy_from_slice(key));
        }
    }
    keys
}

/// Returns the locked keys. The store lists them separately, so other keys do not slow down the
/// read.
///
/// Returns all of them even if the client wants only a few, because its token may not be allowed to
/// read the first ones. The endpoint applies the client's limit afterwards.
///
/// The index of the response is that of the table, which also rises when a value is written. Such a
/// write does not wake the read.
pub(super) fn locked(space: &Space, holders: &LockHolders) -> QueryResult {
    let by = |session: SessionId| {
        let keys = space.kv.held_by(session);
        keys.map(move |key| LockedKey { key: key.clone(), session })
    };
    let rows = match holders {
        LockHolders::All => {
            let row = |(session, key): &(SessionId, Bytes)| LockedKey {
                key: key.clone(),
                session: *session,
            };
            space.kv.held().map(row).collect()
        }
        LockHolders::Session(session) => by(*session).collect(),
        LockHolders::Node(node) => {
            let node = fold(node);
            space.sessions.on_node(&node).flat_map(|session| by(session.id)).collect()
        }
    };
    QueryResult::new(space.indexes.table(Table::Kv), Body::LockedKeys(rows))
}

/// Truncates the key after the first separator that follows the prefix.
fn fold_key<'a>(key: &'a [u8], prefix_len: usize, separator: &[u8]) -> &'a [u8] {
    let rest = key.get(prefix_len..).unwrap_or_default();
    if separator.is_empty() {
        return key;
    }
    match rest.windows(separator.len()).position(|part| part == separator) {
        Some(at) => &key[..prefix_len + at + separator.len()],
        None => key,
    }
}

fn index(space: &Space, prefix: &[u8], newest: Option<LogIndex>) -> LogIndex {
    if prefix.is_empty() {
        return space.indexes.max(&TABLES);
    }
    let deleted = space.tombstones.max_under(prefix);
    match (newest, deleted) {
        (None, LogIndex::ZERO) => space.indexes.max(&TABLES),
        // A recursive delete of a shorter prefix may have removed these keys. It wrote a single
        // tombstone at the shorter prefix, so look for tombstones of shorter prefixes too. Consul
        // does not look for them, so it does not wake the readers of this prefix.
        (None, deleted) => deleted.max(space.tombstones.max_above(prefix)),
        (Some(newest), deleted) => newest.max(deleted).max(space.indexes.floor),
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::kv_row::KvNumbers;

    fn table(keys: impl IntoIterator<Item = Vec<u8>>) -> Kv {
        let numbers = KvNumbers {
            flags: 0,
            lock_index: 0,
            session: None,
            version: 1,
            lease: None,
            create_index: LogIndex::ZERO,
            modify_index: LogIndex::ZERO,
        };
        let mut table = Kv::default();
        for key in keys {
            table.put(KvRow::new(&key, b"", &numbers));
        }
        table
    }

    #[test]
    fn folders_at_the_top_cost_few_rows_each() {
        let table = table((0..10_000).map(|n| format!("{}/{n}", n % 2).into_bytes()));
        assert_eq!(top_rows(&table, b"/").count(), 2 * WALKED_MAX);
    }

    proptest! {
        #[test]
        fn skipping_rows_loses_no_folder(
            keys in vec(vec(prop::sample::select(&b"a/0\xff"[..]), 1..6), 0..300),
            separator in vec(prop::sample::select(&b"/\xff"[..]), 1..3),
        ) {
            let table = table(keys);
            let wanted = fold_keys(table.iter(), b"", &separator);
            prop_assert_eq!(fold_keys(top_rows(&table, &separator), b"", &separator), wanted);
        }
    }
}
