//! This datacenter's part in replication, and its records of global objects. Only the namespace `default`
//! has these rows.

use std::sync::Arc;

use imbl::OrdMap;
use model::LogIndex;
use model::row::{CopyRecordV1, ObjectKeyV1, PrimaryStateV1};
use model::wire::{self, WireKind, encoded_length};

use super::record::{Rows, TableRecord, count_down, count_up};
use crate::hash::RunningHash;
use crate::state::Space;

/// Both tables.
#[derive(Debug, Clone, Default)]
pub(crate) struct PrimaryTables {
    pub(crate) row: Option<Arc<PrimaryStateV1>>,
    records: OrdMap<ObjectKeyV1, Arc<CopyRecordV1>>,
    /// The records that hold a difference back.
    held: OrdMap<ObjectKeyV1, Arc<CopyRecordV1>>,
    /// The hashes of the secrets that these refuse, each with its number of records.
    refused: OrdMap<[u8; 32], u64>,
}

fn refused_secret(record: &CopyRecordV1) -> Option<[u8; 32]> {
    record.held.as_ref()?.refused_secret
}

impl PrimaryTables {
    pub(crate) fn record(&self, key: &ObjectKeyV1) -> Option<&Arc<CopyRecordV1>> {
        self.records.get(key)
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = &Arc<CopyRecordV1>> {
        self.records.values()
    }

    pub(crate) fn held(&self) -> impl Iterator<Item = &Arc<CopyRecordV1>> {
        self.held.values()
    }

    pub(crate) fn refuses(&self, secret_hash: &[u8; 32]) -> bool {
        self.refused.contains_key(secret_hash)
    }

    pub(crate) fn remove(&mut self, key: &ObjectKeyV1) -> Option<Arc<CopyRecordV1>> {
        let record = self.records.remove(key)?;
        self.held.remove(key);
        if let Some(hash) = refused_secret(&record) {
            count_down(&mut self.refused, &hash);
        }
        Some(record)
    }

    pub(crate) fn put(&mut self, record: Arc<CopyRecordV1>) -> Option<Arc<CopyRecordV1>> {
        let before = self.remove(&record.key);
        if record.held.is_some() {
            self.held.insert(record.key.clone(), Arc::clone(&record));
        }
        if let Some(hash) = refused_secret(&record) {
            count_up(&mut self.refused, hash);
        }
        self.records.insert(record.key.clone(), record);
        before
    }
}

impl TableRecord for Arc<PrimaryStateV1> {
    fn type_name(&self) -> &'static str {
        "PrimaryState"
    }

    /// Adds nothing, because there is only one row.
    fn hash_key(&self, _hash: &mut RunningHash) {}

    fn snapshot_bytes(&self) -> usize {
        encoded_length(&**self)
    }

    fn cap_indexes(&mut self, _cap: LogIndex) {}

    fn put(self, space: &mut Space) -> bool {
        Arc::make_mut(&mut space.primary).row.replace(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.primary.row.clone().into_iter().map(Into::into))
    }

    fn verify(space: &Space) -> Result<(), String> {
        let periods = space.primary.row.as_ref().map_or(&[][..], |row| &row.periods);
        let is_ordered =
            periods.is_sorted_by(|one, next| one.until.is_some_and(|it| it <= next.after));
        if is_ordered { Ok(()) } else { Err("the periods of this datacenter overlap".into()) }
    }
}

impl TableRecord for Arc<CopyRecordV1> {
    fn type_name(&self) -> &'static str {
        "CopyRecord"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(&wire::encode(WireKind::SnapshotBlock, &self.key));
    }

    fn snapshot_bytes(&self) -> usize {
        encoded_length(&**self)
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let record = Arc::make_mut(self);
        record.index = record.index.min(cap);
    }

    fn put(self, space: &mut Space) -> bool {
        Arc::make_mut(&mut space.primary).put(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.primary.records.clone().into_iter().map(|(_, record)| record.into()))
    }

    fn verify(space: &Space) -> Result<(), String> {
        let mut rebuilt = PrimaryTables::default();
        space.primary.records().for_each(|record| _ = rebuilt.put(Arc::clone(record)));

        match rebuilt.held == space.primary.held && rebuilt.refused == space.primary.refused {
            true => Ok(()),
            false => Err("the held differences do not follow from the records of copies".into()),
        }
    }
}
