//! Versions of registrations. They can be looked up by service and subject, by their owners, and by
//! their ends.

use std::cmp::Ordering;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::row::{InstanceDetailsV1, InstanceKeyV1, RegistrationSubjectV1, RegistrationVersionV1};
use model::{LogIndex, Name};

use crate::change::Change;
use crate::fold::{empty, fold};
use crate::hash::RunningHash;
use crate::intern::Interner;
use crate::state::Space;
use crate::table::record::{Rows, TableRecord};
use crate::watch::{AffectedData, WatchedData};

/// A service and a registration in it, both in lower case.
pub(crate) type RegistrationKey = (Name, RegistrationSubjectV1);

/// An owner, the index of a change that others have made, and the registration.
type OwnedChange = (Name, LogIndex, RegistrationKey);

/// A row without instances, ordered by the time of its removal and then by its key. There can be many, so
/// it refers to the row and has no copy of the key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VersionEnd {
    pub(crate) until_ms: u64,
    row: Arc<RegistrationVersionV1>,
}

impl VersionEnd {
    fn of(row: &Arc<RegistrationVersionV1>) -> Option<Self> {
        Some(Self { until_ms: row.until_ms?, row: Arc::clone(row) })
    }

    pub(crate) fn key(&self) -> RegistrationKey {
        key_of(&self.row)
    }
}

impl Ord for VersionEnd {
    fn cmp(&self, other: &Self) -> Ordering {
        self.until_ms.cmp(&other.until_ms).then_with(|| self.key().cmp(&other.key()))
    }
}

impl PartialOrd for VersionEnd {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct RegistrationVersions {
    rows: OrdMap<RegistrationKey, Arc<RegistrationVersionV1>>,
    by_owner: OrdSet<OwnedChange>,
    /// The rows without instances: those of leases, and those of single instances.
    by_end: [OrdSet<VersionEnd>; 2],
}

/// Returns the registration to which an instance belongs.
pub(crate) fn registration_of(details: &InstanceDetailsV1) -> RegistrationKey {
    let subject = match details.lease_key() {
        Some(lease) => RegistrationSubjectV1::Lease(lease),
        None => RegistrationSubjectV1::Instance(details.key.folded()),
    };
    (fold(&details.service), subject)
}

fn key_of(row: &RegistrationVersionV1) -> RegistrationKey {
    (fold(&row.service), row.subject.clone())
}

/// Returns the owners that have yet to learn of the latest change.
fn uninformed(row: &RegistrationVersionV1) -> impl Iterator<Item = &Name> {
    row.owners.iter().filter(|owner| row.writer.as_ref() != Some(*owner))
}

fn owned_changes(row: &RegistrationVersionV1) -> impl Iterator<Item = OwnedChange> {
    uninformed(row).map(|owner| (Name::clone(owner), row.modify_index, key_of(row)))
}

impl RegistrationVersions {
    pub(crate) fn count(&self) -> usize {
        self.rows.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(crate) fn get(&self, key: &RegistrationKey) -> Option<&Arc<RegistrationVersionV1>> {
        self.rows.get(key)
    }

    /// The rows of an owner that others have changed after an index, in the order of these changes.
    pub(crate) fn changed_for<'a>(
        &'a self,
        owner: &'a Name,
        after: LogIndex,
    ) -> impl Iterator<Item = &'a Arc<RegistrationVersionV1>> {
        let lowest = (empty(), RegistrationSubjectV1::Instance(InstanceKeyV1::default()));
        let first = (Name::clone(owner), LogIndex(after.0.saturating_add(1)), lowest);
        let changes = self.by_owner.range(first..).take_while(move |(of, ..)| of == owner);
        changes.filter_map(|(.., key)| self.rows.get(key))
    }

    /// For each kind of subject, the number of rows without instances, and the one that ends first.
    pub(crate) fn first_ended(&self) -> impl Iterator<Item = (usize, &VersionEnd)> {
        self.by_end.iter().filter_map(|ends| Some((ends.len(), ends.get_min()?)))
    }

    pub(crate) fn first_end_ms(&self) -> Option<u64> {
        self.first_ended().map(|(_, end)| end.until_ms).min()
    }

    pub(crate) fn put(
        &mut self,
        row: Arc<RegistrationVersionV1>,
    ) -> Option<Arc<RegistrationVersionV1>> {
        let before = self.rows.insert(key_of(&row), Arc::clone(&row));
        if let Some(before) = &before {
            self.unindex(before);
        }
        self.by_owner.extend(owned_changes(&row));
        self.ends_of(&row.subject).extend(VersionEnd::of(&row));
        before
    }

    pub(crate) fn remove(&mut self, key: &RegistrationKey) -> Option<Arc<RegistrationVersionV1>> {
        let row = self.rows.remove(key)?;
        self.unindex(&row);
        Some(row)
    }

    fn ends_of(&mut self, subject: &RegistrationSubjectV1) -> &mut OrdSet<VersionEnd> {
        let [leases, instances] = &mut self.by_end;
        match subject {
            RegistrationSubjectV1::Lease(_) => leases,
            RegistrationSubjectV1::Instance(_) => instances,
        }
    }

    fn unindex(&mut self, row: &Arc<RegistrationVersionV1>) {
        for change in owned_changes(row) {
            self.by_owner.remove(&change);
        }
        if let Some(end) = VersionEnd::of(row) {
            self.ends_of(&row.subject).remove(&end);
        }
    }
}

impl TableRecord for Arc<RegistrationVersionV1> {
    fn type_name(&self) -> &'static str {
        "RegistrationVersion"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(fold(&self.service).as_bytes());
        match &self.subject {
            RegistrationSubjectV1::Instance(key) => {
                hash.bytes(key.node.as_bytes());
                hash.bytes(key.id.as_bytes());
            }
            RegistrationSubjectV1::Lease(key) => {
                hash.number(key.kind as u64);
                hash.number(key.id);
            }
        }
    }

    fn snapshot_bytes(&self) -> usize {
        let subject = match &self.subject {
            RegistrationSubjectV1::Instance(key) => key.node.len() + key.id.len(),
            RegistrationSubjectV1::Lease(_) => 0,
        };
        let owners = self.owners.iter().chain(&self.writer).map(|owner| owner.len());
        self.service.len() + subject + owners.sum::<usize>()
    }

    fn intern(&mut self, names: &Interner) {
        let RegistrationVersionV1 { service, subject, owners, writer, .. } = Arc::make_mut(self);
        if let RegistrationSubjectV1::Instance(key) = subject {
            names.copied_name(&mut key.node);
        }
        for name in owners.iter_mut().chain(writer).chain([service]) {
            names.copied_name(name);
        }
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        row.modify_index = row.modify_index.min(cap);
    }

    fn touch(&self, change: &Change, touched: &mut AffectedData) {
        for owner in uninformed(self) {
            touched.key(change, WatchedData::OwnedRegistrations(Name::clone(owner)));
        }
    }

    fn put(self, space: &mut Space) -> bool {
        space.clients_mut().versions.put(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.clients.versions.rows.clone().into_iter().map(|(_, row)| row.into()))
    }

    /// Invariant: the indexes match the rows.
    fn verify(space: &Space) -> Result<(), String> {
        let versions = &space.clients.versions;
        let mut rebuilt = RegistrationVersions::default();
        for row in versions.rows.values() {
            rebuilt.put(Arc::clone(row));
        }
        match rebuilt.by_owner == versions.by_owner && rebuilt.by_end == versions.by_end {
            true => Ok(()),
            false => Err("the indexes of registrations do not follow from their rows".into()),
        }
    }
}
