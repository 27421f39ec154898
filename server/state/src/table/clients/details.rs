//! Details of instances. They can be looked up by node and id, and by lease and service.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::instance::metadata_bytes;
use model::row::{ClientKindV1, InstanceDetailsV1, InstanceKeyV1, LeaseKeyV1};
use model::{LogIndex, Name};

use crate::change::{Change, Table};
use crate::fold::{empty, fold};
use crate::hash::RunningHash;
use crate::intern::Interner;
use crate::state::Space;
use crate::table::record::{Rows, TableRecord, cap_both, reindex_key};
use crate::watch::AffectedData;

/// A lease, the name of a service, and an instance.
type LeasedInstance = (LeaseKeyV1, Name, InstanceKeyV1);

/// Rows by node and id. All keys are in lower case.
#[derive(Debug, Clone, Default)]
pub(crate) struct InstanceDetailsTable {
    rows: OrdMap<InstanceKeyV1, Arc<InstanceDetailsV1>>,
    by_lease: OrdSet<LeasedInstance>,
    without_lease: OrdSet<InstanceKeyV1>,
    /// For each kind, the highest version of a row since the table was loaded.
    version_bounds: [u64; ClientKindV1::ALL.len()],
}

fn leased(key: &InstanceKeyV1, row: &InstanceDetailsV1) -> Option<LeasedInstance> {
    Some((row.lease_key()?, fold(&row.service), key.clone()))
}

impl InstanceDetailsTable {
    pub(crate) fn count(&self) -> usize {
        self.rows.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<InstanceDetailsV1>> {
        self.rows.values()
    }

    pub(crate) fn get(&self, key: &InstanceKeyV1) -> Option<&Arc<InstanceDetailsV1>> {
        self.rows.get(key)
    }

    /// Returns a version that no row of this kind exceeds. It differs between servers, so use it only to
    /// skip a search.
    pub(crate) fn version_bound(&self, kind: ClientKindV1) -> u64 {
        self.version_bounds[kind as usize]
    }

    /// Returns the first key that is not below this one.
    pub(crate) fn next_key(&self, key: &InstanceKeyV1) -> Option<&InstanceKeyV1> {
        self.rows.get_next(key).map(|(key, _)| key)
    }

    pub(crate) fn without_lease(&self) -> impl Iterator<Item = &Arc<InstanceDetailsV1>> {
        self.without_lease.iter().filter_map(|key| self.rows.get(key))
    }

    /// The instances of a lease, ordered by service, node and id.
    pub(crate) fn of_lease(&self, lease: LeaseKeyV1) -> impl Iterator<Item = &InstanceKeyV1> {
        let rest = self.by_lease.range((lease, empty(), InstanceKeyV1::default())..);
        rest.take_while(move |(at, ..)| *at == lease).map(|(.., key)| key)
    }

    /// The instances that a lease has of one service, ordered by node and id.
    pub(crate) fn of_registration(
        &self,
        lease: LeaseKeyV1,
        service: Name,
    ) -> impl Iterator<Item = &InstanceKeyV1> {
        let rest = self.by_lease.range((lease, Name::clone(&service), InstanceKeyV1::default())..);
        rest.take_while(move |(at, of, _)| *at == lease && *of == service).map(|(.., key)| key)
    }

    pub(crate) fn put(&mut self, row: Arc<InstanceDetailsV1>) -> Option<Arc<InstanceDetailsV1>> {
        let bound = &mut self.version_bounds[row.kind as usize];
        *bound = row.version.max(*bound);

        let key = row.key.folded();
        let before = self.rows.insert(key.clone(), Arc::clone(&row));
        let old = before.as_deref();
        if old.is_none_or(|old| old.lease_key() != row.lease_key() || old.service != row.service) {
            self.reindex(&key, old, Some(&row));
        }
        before
    }

    pub(crate) fn remove(&mut self, key: &InstanceKeyV1) -> Option<Arc<InstanceDetailsV1>> {
        let row = self.rows.remove(key)?;
        self.reindex(key, Some(&row), None);
        Some(row)
    }

    fn reindex(
        &mut self,
        key: &InstanceKeyV1,
        old: Option<&InstanceDetailsV1>,
        new: Option<&InstanceDetailsV1>,
    ) {
        let with_lease = |row| leased(key, row);
        reindex_key(&mut self.by_lease, old.and_then(with_lease), new.and_then(with_lease));

        let persistent = |row: &InstanceDetailsV1| row.lease.is_none().then(|| key.clone());
        reindex_key(&mut self.without_lease, old.and_then(persistent), new.and_then(persistent));
    }
}

impl TableRecord for Arc<InstanceDetailsV1> {
    fn type_name(&self) -> &'static str {
        "InstanceDetails"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(fold(&self.key.node).as_bytes());
        hash.bytes(fold(&self.key.id).as_bytes());
    }

    fn snapshot_bytes(&self) -> usize {
        let names = self.key.node.len() + self.key.id.len() + self.service.len();
        let overrides = self.overrides.as_ref().map_or(0, |set| metadata_bytes(&set.metadata));
        names + self.record.len() + metadata_bytes(&self.metadata) + overrides
    }

    fn intern(&mut self, names: &Interner) {
        let row = Arc::make_mut(self);
        names.copied_name(&mut row.key.node);
        names.copied_name(&mut row.service);
        names.name(&mut row.key.id);
        names.map(&mut row.metadata);
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    /// Does nothing, because the service or its check changes in the same log entry.
    fn touch(&self, _: &Change, _: &mut AffectedData) {}

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        if space.services.get(&fold(&self.key.node), &fold(&self.key.id)).is_none() {
            return Err("details belong to an instance that does not exist");
        }
        if self.lease_key().is_some_and(|lease| space.clients.leases.get(lease).is_none()) {
            return Err("an instance belongs to a lease that does not exist");
        }
        Ok(())
    }

    fn put(self, space: &mut Space) -> bool {
        space.clients_mut().details.put(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.clients.details.rows.clone().into_iter().map(|(_, row)| row.into()))
    }

    /// Invariants: the index matches the rows, and the instance and the lease of each row exist.
    fn verify(space: &Space) -> Result<(), String> {
        let details = &space.clients.details;
        let by_lease: OrdSet<LeasedInstance> =
            details.rows.iter().filter_map(|(key, row)| leased(key, row)).collect();
        let without_lease = details.rows.iter().filter(|(_, row)| row.lease.is_none());
        if by_lease != details.by_lease
            || without_lease.map(|(key, _)| key).ne(&details.without_lease)
        {
            return Err("the index of details does not follow from their rows".into());
        }
        for (key, row) in &details.rows {
            space.indexes.verify_row(Table::InstanceDetails, row.create_index, row.modify_index)?;
            row.admit(space).map_err(|what| format!("{key:?}: {what}"))?;
        }
        Ok(())
    }
}
