//! Config entries. They can be looked up by kind and name, and by the services that they refer to.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::config_entry::referenced_services;
use model::row::ConfigEntryV1;
use model::{LogIndex, Name};

use super::record::{Rows, TableRecord, cap_both};
use crate::change::{Change, Table};
use crate::fold::{empty, fold};
use crate::hash::RunningHash;
use crate::intern::Interner;
use crate::state::Space;
use crate::watch::{AffectedData, WatchedData};

/// Rows by kind and lower-case name.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConfigEntries {
    rows: OrdMap<(Name, Name), Arc<ConfigEntryV1>>,
    references: OrdSet<ServiceReference>,
}

/// A service that an entry refers to, and the kind and name of the entry. Names are in lower case.
type ServiceReference = (Name, Name, Name);

fn references(row: &ConfigEntryV1) -> impl Iterator<Item = ServiceReference> {
    let (kind, name) = (Name::clone(&row.kind), fold(&row.name));
    let services = referenced_services(row).into_iter();
    services.map(move |service| (fold(&service), Name::clone(&kind), Name::clone(&name)))
}

impl ConfigEntries {
    /// Returns the entry with this name, without regard to case.
    pub(crate) fn get(&self, kind: &Name, name: &Name) -> Option<&Arc<ConfigEntryV1>> {
        self.rows.get(&(Name::clone(kind), fold(name)))
    }

    /// Removes the entry with this name, without regard to case.
    pub(crate) fn remove(&mut self, kind: &Name, name: &Name) -> Option<Arc<ConfigEntryV1>> {
        let row = self.rows.remove(&(Name::clone(kind), fold(name)))?;
        references(&row).for_each(|reference| _ = self.references.remove(&reference));
        Some(row)
    }

    pub(crate) fn put(&mut self, row: Arc<ConfigEntryV1>) -> Option<Arc<ConfigEntryV1>> {
        let before = self.remove(&row.kind, &row.name);
        self.references.extend(references(&row));
        self.rows.insert((Name::clone(&row.kind), fold(&row.name)), row);
        before
    }

    /// The entries of a kind that refer to a service, ordered by lower-case name. The name of the
    /// service must be in lower case.
    pub(crate) fn referring_to(
        &self,
        kind: &Name,
        service: &Name,
    ) -> impl Iterator<Item = &Arc<ConfigEntryV1>> {
        self.references
            .range((Name::clone(service), Name::clone(kind), empty())..)
            .take_while(move |(to, of, _)| to == service && of == kind)
            .filter_map(|(_, kind, name)| self.get(kind, name))
    }

    /// All rows, ordered by kind and lower-case name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<ConfigEntryV1>> {
        self.rows.values()
    }

    /// All entries of a kind, ordered by lower-case name.
    pub(crate) fn of_kind(&self, kind: &Name) -> impl Iterator<Item = &Arc<ConfigEntryV1>> {
        let from = self.rows.range((Name::clone(kind), empty())..);
        from.take_while(move |((of, _), _)| of == kind).map(|(_, row)| row)
    }
}

impl TableRecord for Arc<ConfigEntryV1> {
    fn type_name(&self) -> &'static str {
        "ConfigEntry"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(self.kind.as_bytes());
        hash.bytes(fold(&self.name).as_bytes());
    }

    fn snapshot_bytes(&self) -> usize {
        40 + self.kind.len() + self.name.len() + self.json.0.len()
    }

    fn intern(&mut self, names: &Interner) {
        let row = Arc::make_mut(self);
        names.name(&mut row.kind);
        names.name(&mut row.name);
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    fn touch(&self, change: &Change, touched: &mut AffectedData) {
        touched.key(change, WatchedData::ConfigKind(Name::clone(&self.kind)));
        touched.key(change, WatchedData::ConfigEntry(Name::clone(&self.kind), fold(&self.name)));
    }

    fn put(self, space: &mut Space) -> bool {
        space.config_entries.put(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.config_entries.rows.clone().into_iter().map(|(_, row)| row.into()))
    }

    fn verify(space: &Space) -> Result<(), String> {
        for ((kind, name), row) in &space.config_entries.rows {
            if *kind != row.kind || *name != fold(&row.name) {
                return Err(format!("config entry {}/{} is stored as {name}", row.kind, row.name));
            }
            space.indexes.verify_row(Table::ConfigEntries, row.create_index, row.modify_index)?;
        }
        let rebuilt: OrdSet<ServiceReference> =
            space.config_entries.iter().flat_map(|row| references(row)).collect();
        if rebuilt != space.config_entries.references {
            return Err("the references of config entries do not follow from their rows".into());
        }
        Ok(())
    }
}
