//! Reads of namespaces (Consul API docs, /v1/namespaces).

use std::sync::Arc;

use model::row::NamespaceV1;
use model::rpc::Body;
use model::{DEFAULT_NAMESPACE, Name};

use super::QueryResult;
use crate::change::Table;
use crate::state::State;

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
