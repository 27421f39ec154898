//! Reads of namespaces (Consul API docs, /v1/namespaces).

use std::sync::Arc;

use model::namespace::{NamespaceLife, NamespaceState, WATCHED_NAMES_MAX};
use model::row::NamespaceV1;
use model::rpc::Body;
use model::{DEFAULT_NAMESPACE, Name};

use super::QueryResult;
use crate::change::Table;
use crate::state::State;
use crate::watch::{WatchKey, WatchedData};

/// Returns all namespaces, or only the one with this name.
pub(super) fn list(state: &State, name: Option<&Name>) -> QueryResult {
    let default = state.space(DEFAULT_NAMESPACE);
    let mut rows: Vec<_> = state.spaces.values().filter_map(|one| one.namespace.clone()).collect();
    if default.namespace.is_none() {
        rows.push(Arc::new(NamespaceV1::new(DEFAULT_NAMESPACE.into())));
        rows.sort_by(|one, other| one.name.cmp(&other.name));
    }
    rows.retain(|row| name.is_none_or(|name| row.name == *name));
    let index = default.indexes.table(Table::Namespaces);
    QueryResult { missing: rows.is_empty(), ..QueryResult::new(index, Body::Namespaces(rows)) }
}

/// Tells an agent about the namespaces in which it has services.
pub(super) fn lives(state: &State, names: &[Name]) -> QueryResult {
    let lives = names.iter().take(WATCHED_NAMES_MAX).map(|name| life(state, name)).collect();
    let index = state.space(DEFAULT_NAMESPACE).indexes.table(Table::Namespaces);
    QueryResult::new(index, Body::NamespaceLives(lives))
}

/// Returns the keys that wake [`lives`]. So a change of a namespace wakes only the agents that use it.
pub(super) fn watch_keys_of_lives(names: &[Name]) -> Vec<WatchKey> {
    let key = |name: &Name| WatchKey {
        namespace: Name::clone(name),
        watched: WatchedData::Table(Table::Namespaces),
    };
    names.iter().take(WATCHED_NAMES_MAX).map(key).collect()
}

fn life(state: &State, name: &Name) -> NamespaceLife {
    let undoable: Vec<_> = state.undoable_deletions(name).collect();
    let deleted = state.space(DEFAULT_NAMESPACE).deleted_namespaces.get(name);

    let now = match (&state.space(name).namespace, deleted) {
        (Some(row), _) => {
            NamespaceState::Present { created: row.create_index, modified: row.modify_index }
        }
        (None, Some(row)) => {
            let last = undoable.iter().find(|(index, _)| *index == row.delete_index);
            NamespaceState::Deleted(last.map(|(_, deletion)| *deletion))
        }
        (None, None) => NamespaceState::Unknown,
    };
    let undoable = undoable.into_iter().map(|(_, deletion)| deletion).collect();
    NamespaceLife { name: Name::clone(name), state: now, undoable }
}
