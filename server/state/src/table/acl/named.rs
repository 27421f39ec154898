//! A table of rows that have an id and a unique name: policies, roles and users.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use model::{AclId, Name};

use crate::fold::fold;

/// A row with an id and a name.
pub(crate) trait NamedRow: Clone {
    fn id(&self) -> AclId;

    fn name(&self) -> &Name;
}

/// Rows by id. Names are unique without regard to case.
#[derive(Debug, Clone)]
pub(crate) struct NamedRows<R: Clone> {
    rows: OrdMap<AclId, Arc<R>>,
    /// Ids by lower-case name.
    by_name: OrdMap<Name, AclId>,
}

impl<R: Clone> Default for NamedRows<R> {
    fn default() -> Self {
        Self { rows: OrdMap::new(), by_name: OrdMap::new() }
    }
}

impl<R: NamedRow> NamedRows<R> {
    pub(crate) fn get(&self, id: AclId) -> Option<&Arc<R>> {
        self.rows.get(&id)
    }

    /// Returns the row with this lower-case name.
    pub(crate) fn named(&self, name: &str) -> Option<&Arc<R>> {
        self.rows.get(self.by_name.get(name)?)
    }

    pub(super) fn put(&mut self, row: Arc<R>) -> Option<Arc<R>> {
        let before = self.remove(row.id());
        self.by_name.insert(fold(row.name()), row.id());
        self.rows.insert(row.id(), row);
        before
    }

    pub(super) fn remove(&mut self, id: AclId) -> Option<Arc<R>> {
        let row = self.rows.remove(&id)?;
        self.by_name.remove(&fold(row.name()));
        Some(row)
    }

    /// All rows, ordered by lower-case name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<R>> {
        self.by_name.values().filter_map(|id| self.rows.get(id))
    }

    /// All rows, ordered by id.
    pub(super) fn rows(&self) -> &OrdMap<AclId, Arc<R>> {
        &self.rows
    }

    /// Returns the names of the rows with these ids. Leaves out ids without a row.
    pub(super) fn names<'a>(
        &self,
        ids: impl IntoIterator<Item = &'a AclId>,
    ) -> BTreeMap<AclId, Name> {
        let rows = ids.into_iter().filter_map(|id| self.rows.get(id));
        rows.map(|row| (row.id(), Name::clone(row.name()))).collect()
    }

    /// Invariant: the index of names matches the rows, and no two rows have the same name.
    pub(super) fn verify(&self) -> Result<(), String> {
        let mut rebuilt = Self::default();
        for row in self.rows.values() {
            rebuilt.put(Arc::clone(row));
        }
        if rebuilt.by_name != self.by_name || self.by_name.len() != self.rows.len() {
            return Err(
                "the names of policies, roles or users do not follow from their rows".into()
            );
        }
        Ok(())
    }
}
