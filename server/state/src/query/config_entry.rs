//! Reads of config entries. A read returns the index of the whole table, even if it reads a single
//! entry.

use std::sync::Arc;

use model::Name;
use model::config_entry::{ConfigEntryRead, chain_entries};
use model::row::ConfigEntryV1;
use model::rpc::Body;

use super::QueryResult;
use crate::change::Table;
use crate::fold::fold_str;
use crate::state::{Space, State};
use crate::versions;

/// Kind of the rows in which a secondary datacenter notes where its copies come from. They are no
/// config entries: clients cannot name this kind, and lists leave it out.
const COPY_ORIGIN: &str = "copy-origin";

pub(super) fn all(space: &Space) -> Vec<Arc<ConfigEntryV1>> {
    space.config_entries.iter().filter(|row| &*row.kind != COPY_ORIGIN).cloned().collect()
}

pub(super) fn read(space: &Space, read: &ConfigEntryRead) -> QueryResult {
    let entries = &space.config_entries;
    let rows: Vec<Arc<ConfigEntryV1>> = match read {
        ConfigEntryRead::One { kind, name } => {
            entries.get(kind, name).cloned().into_iter().collect()
        }
        ConfigEntryRead::Kind(kind) => entries.of_kind(kind).cloned().collect(),
        ConfigEntryRead::All => all(space),
        ConfigEntryRead::Chain(service) => {
            chain_entries(service, &|kind, name| entries.get(&kind.word().into(), name).cloned())
        }
    };
    let missing = matches!(read, ConfigEntryRead::One { .. }) && rows.is_empty();
    let index = space.indexes.table(Table::ConfigEntries);
    QueryResult { missing, ..QueryResult::new(index, Body::ConfigEntries(rows)) }
}

impl State {
    /// Returns a config entry, without regard to the case of its name.
    pub fn config_entry(
        &self,
        namespace: &str,
        kind: &Name,
        name: &Name,
    ) -> Option<Arc<ConfigEntryV1>> {
        self.space(namespace).config_entries.get(kind, name).cloned()
    }

    /// Returns the config entries of a kind, ordered by name.
    pub fn config_entries_of_kind(&self, namespace: &str, kind: &Name) -> Vec<Arc<ConfigEntryV1>> {
        self.space(namespace).config_entries.of_kind(kind).cloned().collect()
    }

    /// Returns the config entries of a kind that refer to a service, ordered by name. See
    /// [`model::config_entry::referenced_services`].
    pub fn config_entries_referring_to(
        &self,
        namespace: &str,
        kind: &Name,
        service: &str,
    ) -> Vec<Arc<ConfigEntryV1>> {
        let service = fold_str(service);
        self.space(namespace).config_entries.referring_to(kind, &service).cloned().collect()
    }

    /// Returns all config entries, ordered by kind and name.
    pub fn config_entries(&self, namespace: &str) -> Vec<Arc<ConfigEntryV1>> {
        all(self.space(namespace))
    }

    /// Returns the kind of the rows that note the origin of copies from the primary datacenter. `None`
    /// while some servers would take these rows for config entries.
    pub fn copy_origin_kind(&self) -> Option<Name> {
        (self.version >= versions::COPY_ORIGINS).then(|| COPY_ORIGIN.into())
    }
}
