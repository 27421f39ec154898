//! Keys and values. They can be looked up by key, in byte order, by the session that holds the
//! lock, and by their client lease.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Bound;

use bytes::Bytes;
use imbl::OrdSet;
use model::range::KeyRangeV1;
use model::{LogIndex, Name, SessionId};

use super::record::{Rows, TableRecord, cap_both, reindex_key};
use crate::change::{Change, Row, Table};
use crate::hash::RunningHash;
use crate::kv_row::{KvNumbers, KvRow};
use crate::state::Space;
use crate::watch::{AffectedData, WatchedData};

/// Rows by key.
#[derive(Debug, Clone, Default)]
pub(crate) struct Kv {
    rows: OrdSet<ByKey>,
    /// Size of all keys and values.
    bytes: usize,
    /// Locked keys by session. The keys are copies, because keys that share a row's memory would
    /// keep replaced rows allocated.
    held: OrdSet<(SessionId, Bytes)>,
    /// Keys by their client lease, also as copies.
    leased: OrdSet<(u64, Bytes)>,
}

/// A row that compares by its key alone.
#[derive(Debug, Clone)]
struct ByKey(KvRow);

impl Ord for ByKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.key().cmp(other.0.key())
    }
}

impl PartialOrd for ByKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ByKey {
    fn eq(&self, other: &Self) -> bool {
        self.0.key() == other.0.key()
    }
}

impl Eq for ByKey {}

impl Borrow<[u8]> for ByKey {
    fn borrow(&self) -> &[u8] {
        self.0.key()
    }
}

impl Kv {
    pub(crate) fn get(&self, key: &[u8]) -> Option<&KvRow> {
        self.rows.get(key).map(|ByKey(row)| row)
    }

    /// Rows whose key starts with the prefix, in byte order.
    pub(crate) fn under<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = &'a KvRow> + 'a {
        self.under_from(prefix, prefix)
    }

    /// Like [`Kv::under`], without the rows before the key `start`.
    pub(crate) fn under_from<'a>(
        &'a self,
        prefix: &'a [u8],
        start: &[u8],
    ) -> impl Iterator<Item = &'a KvRow> + use<'a> {
        self.rows
            .range::<_, [u8]>((Bound::Included(start.max(prefix)), Bound::Unbounded))
            .map(|ByKey(row)| row)
            .take_while(move |row| row.key().starts_with(prefix))
    }

    /// Rows of a range, in byte order.
    pub(crate) fn in_range<'a>(
        &'a self,
        range: &KeyRangeV1,
    ) -> impl Iterator<Item = &'a KvRow> + use<'a> {
        // A search for one key is much cheaper than that for both ends of a range.
        let single = range.is_single().then(|| self.get(&range.start)).flatten();
        let several = (!range.is_single() && !range.is_empty())
            .then(|| self.rows.range::<_, [u8]>(range.bounds()));
        single.into_iter().chain(several.into_iter().flatten().map(|ByKey(row)| row))
    }

    /// Keys that a session has locked, in byte order.
    pub(crate) fn held_by(&self, session: SessionId) -> impl Iterator<Item = &Bytes> {
        self.held
            .range((session, Bytes::new())..)
            .take_while(move |(holder, _)| *holder == session)
            .map(|(_, key)| key)
    }

    /// All locked keys with the sessions that hold them, ordered by session, then by key.
    pub(crate) fn held(&self) -> impl Iterator<Item = &(SessionId, Bytes)> {
        self.held.iter()
    }

    /// Keys that belong to a client lease, in byte order.
    pub(crate) fn of_lease(&self, lease: u64) -> impl Iterator<Item = &Bytes> {
        let rest = self.leased.range((lease, Bytes::new())..);
        rest.take_while(move |(at, _)| *at == lease).map(|(_, key)| key)
    }

    /// The client lease of each key that has one.
    pub(crate) fn leases(&self) -> impl Iterator<Item = u64> {
        self.leased.iter().map(|(lease, _)| *lease)
    }

    pub(crate) fn put(&mut self, row: KvRow) -> Option<KvRow> {
        let KvNumbers { session, lease, .. } = row.numbers();
        let before = self.rows.insert(ByKey(row.clone())).map(|ByKey(row)| row);
        self.bytes = self.bytes + size(&row) - before.as_ref().map_or(0, size);
        let old = before.as_ref().map(KvRow::numbers);
        let (held_by, old_lease) = old.map_or((None, None), |old| (old.session, old.lease));
        if old_lease != lease {
            let leased = |id| (id, Bytes::copy_from_slice(row.key()));
            reindex_key(&mut self.leased, old_lease.map(leased), lease.map(leased));
        }
        if held_by != session {
            let held = |id| (id, Bytes::copy_from_slice(row.key()));
            reindex_key(&mut self.held, held_by.map(held), session.map(held));
        }
        before
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<KvRow> {
        let ByKey(row) = self.rows.remove(key)?;
        self.bytes -= size(&row);
        let KvNumbers { session, lease, .. } = row.numbers();
        if let Some(session) = session {
            self.held.remove(&(session, Bytes::copy_from_slice(key)));
        }
        if let Some(lease) = lease {
            self.leased.remove(&(lease, Bytes::copy_from_slice(key)));
        }
        Some(row)
    }

    pub(crate) fn count(&self) -> usize {
        self.rows.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Number of keys that are locked by a session.
    pub(crate) fn held_count(&self) -> usize {
        self.held.len()
    }

    /// All rows, in byte order of their keys.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &KvRow> {
        self.rows.iter().map(|ByKey(row)| row)
    }

    /// Returns all rows in byte order, from an O(1) copy.
    pub(crate) fn rows(&self) -> impl Iterator<Item = KvRow> + Send + use<> {
        self.rows.clone().into_iter().map(|ByKey(row)| row)
    }

    /// Invariant: secondary indexes match the rows.
    pub(super) fn verify(&self) -> Result<(), String> {
        let mut held = OrdSet::new();
        let mut last: Option<&[u8]> = None;
        for row in self.iter() {
            if last.is_some_and(|last| last >= row.key()) {
                return Err(format!("key {:?} is out of order", Bytes::copy_from_slice(row.key())));
            }
            last = Some(row.key());
            if let Some(session) = row.session() {
                held.insert((session, Bytes::copy_from_slice(row.key())));
            }
        }
        if self.iter().map(size).sum::<usize>() != self.bytes {
            return Err("size of the keys does not follow from the keys".into());
        }
        let leased = |row: &KvRow| Some((row.numbers().lease?, Bytes::copy_from_slice(row.key())));
        if self.iter().filter_map(leased).collect::<OrdSet<(u64, Bytes)>>() != self.leased {
            return Err("index of leased keys does not follow from the keys".into());
        }
        if held != self.held {
            return Err("index of held keys does not follow from the keys".into());
        }
        Ok(())
    }
}

fn size(row: &KvRow) -> usize {
    row.key().len() + row.value().len()
}

impl TableRecord for KvRow {
    fn type_name(&self) -> &'static str {
        "KVS"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(self.key());
    }

    fn snapshot_bytes(&self) -> usize {
        self.key().len() + self.value().len()
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let mut numbers = self.numbers();
        cap_both(&mut numbers.create_index, &mut numbers.modify_index, cap);
        *self = self.with_numbers(&numbers);
    }

    fn touch(&self, change: &Change, touched: &mut AffectedData) {
        let key = self.key_bytes();
        touched.key(change, WatchedData::KvKey(key.clone()));
        touched.kv.insert((Name::clone(&change.namespace), key));
        let [before, after] = [&change.before, &change.after].map(|row| match row {
            Some(Row::Kv(row)) => row.session(),
            _ => None,
        });
        if before != after {
            touched.key(change, WatchedData::Locks);
        }
    }

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        match self.session() {
            Some(id) if space.sessions.get(id).is_none() => {
                Err("a key is held by a session that does not exist")
            }
            _ => Ok(()),
        }
    }

    fn put(self, space: &mut Space) -> bool {
        space.kv.put(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.kv.rows().map(Into::into))
    }

    /// Invariant: the session that holds a key exists.
    fn verify(space: &Space) -> Result<(), String> {
        space.kv.verify()?;
        for row in space.kv.iter() {
            let numbers = row.numbers();
            let (create, modify) = (numbers.create_index, numbers.modify_index);
            space.indexes.verify_row(Table::Kv, create, modify)?;
            if numbers.session.is_some_and(|id| space.sessions.get(id).is_none()) {
                let key = row.key_bytes();
                return Err(format!("key {key:?} is held by a session that does not exist"));
            }
        }
        Ok(())
    }
}
