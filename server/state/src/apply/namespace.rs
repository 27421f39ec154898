//! Creates, changes and deletes namespaces.
//!
//! Deleting a namespace drops its whole [`Space`], whichever tables that has. Reads and commands in
//! a namespace without a `Space` fail, so no client sees an index go back, and a write that was
//! proposed before the deletion cannot bring anything back. A new namespace with the same name
//! begins with all indexes at that of its creation, and with the lock-delays of marked sessions.
//!
//! A namespace that is brought back keeps its create index, which tells it from a new one.

use std::sync::Arc;

use model::command::{
    AclCommandV1, AclKeyV1, Command, NamespaceCommandV1, NamespaceSettingsV1, Outcome, Rejection,
};
use model::namespace::NAMESPACES_MAX;
use model::row::{DeletedNamespaceV1, NamespaceLimitsV1, NamespaceV1};
use model::{DEFAULT_NAMESPACE, LogIndex, Name};

use super::acl::apply_in_default;
use super::lock_delay::{keep_delays, return_delays};
use crate::change::{Change, Changes, Row, Table};
use crate::state::{Space, State};
use crate::versions;

pub(super) fn apply(
    state: &mut State,
    index: LogIndex,
    command: &NamespaceCommandV1,
) -> (Outcome, Changes) {
    match command {
        NamespaceCommandV1::DeleteTeam(name, objects) => {
            delete_team(state, index, name, objects).unwrap_or_else(|why| super::silent(Err(why)))
        }
        _ => change(state, index, command, index),
    }
}

/// Creates a namespace that has existed before, with the create index `created`.
pub(super) fn bring_back(
    state: &mut State,
    settings: NamespaceSettingsV1,
    created: LogIndex,
) -> (Outcome, Changes) {
    let index = state.applied;
    // A snapshot may be from another cluster.
    let created =
        if state.version >= versions::WHOLE_NAMESPACES { created.min(index) } else { index };
    change(state, index, &NamespaceCommandV1::Create(settings), created)
}

fn delete_team(
    state: &mut State,
    index: LogIndex,
    name: &Name,
    objects: &[AclKeyV1],
) -> Result<(Outcome, Changes), Rejection> {
    if &**name == DEFAULT_NAMESPACE {
        return Ok((Outcome::Bool(false), Vec::new()));
    }
    let deletion = AclCommandV1::Delete(objects.to_vec());
    super::primary::admit(state, &Command::AclV1(deletion.clone()))?;

    let of_objects = apply_in_default(state, &deletion)?;
    let (_, mut changes) = change(state, index, &NamespaceCommandV1::Delete(name.clone()), index);
    changes.extend(of_objects);
    Ok((Outcome::Bool(!changes.is_empty()), changes))
}

/// Changes only the namespace. If that is new, `created` is its create index.
fn change(
    state: &mut State,
    index: LogIndex,
    command: &NamespaceCommandV1,
    created: LogIndex,
) -> (Outcome, Changes) {
    let name = command.name();
    let exists = state.has_namespace(name);
    let before = state.space(name).namespace.clone();
    let unchanged = |outcome| (outcome, Vec::new());
    let mut delays = Vec::new();
    let after = match command {
        NamespaceCommandV1::Create(_) if exists => return unchanged(Outcome::Bool(false)),
        _ if command.deletes() && (!exists || &**name == DEFAULT_NAMESPACE) => {
            return unchanged(Outcome::Bool(false));
        }
        NamespaceCommandV1::Delete(_) | NamespaceCommandV1::DeleteTeam(..) => {
            delays = delete(state, name, index);
            None
        }
        _ if !exists && state.namespace_count() >= NAMESPACES_MAX => {
            let text = format!("there cannot be more than {NAMESPACES_MAX} namespaces");
            return unchanged(Outcome::Rejected(Rejection::Other(text)));
        }
        NamespaceCommandV1::Create(settings) | NamespaceCommandV1::Put(settings) => {
            let Some(row) = changed_row(before.as_deref(), settings, index, created) else {
                return unchanged(Outcome::Bool(true));
            };
            space_mut(state, &DEFAULT_NAMESPACE.into()).deleted_namespaces.remove(name);
            let space = space_mut(state, name);
            if !exists {
                space.indexes.raise_all(index);
            }
            space.indexes.raise(Table::Namespaces, index);
            Some(Arc::clone(space.namespace.insert(Arc::new(row))))
        }
    };
    if !exists {
        delays = return_delays(state, name);
    }
    // `default` is never deleted, so its index of this table serves the list of all namespaces.
    space_mut(state, &DEFAULT_NAMESPACE.into()).indexes.raise(Table::Namespaces, index);
    let change = Change {
        namespace: Name::clone(name),
        index,
        table: Table::Namespaces,
        before: before.map(Row::from),
        after: after.map(Row::from),
        raised: None,
    };
    (Outcome::Bool(true), [change].into_iter().chain(delays).collect())
}

/// Drops the tables of a namespace, and records that for the agents which have services in it. Returns
/// the lock-delays that are kept.
fn delete(state: &mut State, name: &Name, index: LogIndex) -> Changes {
    let Some(space) = state.spaces.remove(name) else { return Vec::new() };
    if state.version < versions::NODE_COPIES {
        return Vec::new();
    }
    for node in space.node_copies.keys() {
        state.copies_by_node.remove(&(Name::clone(node), Name::clone(name)));
    }

    let default = space_mut(state, &DEFAULT_NAMESPACE.into());
    default.indexes.raise(Table::DeletedNamespaces, index);
    let rows = &mut default.deleted_namespaces;
    if rows.len() >= NAMESPACES_MAX
        && let Some(oldest) = rows.values().min_by_key(|row| row.delete_index).cloned()
    {
        rows.remove(&oldest.name);
    }
    let row = DeletedNamespaceV1 { name: Name::clone(name), delete_index: index };
    rows.insert(Name::clone(name), Arc::new(row));

    if state.version < versions::DELETION_KEEPS_DELAYS {
        return Vec::new();
    }
    keep_delays(state, name, &space)
}

/// Returns the row with these settings, or `None` if the stored row already has them.
fn changed_row(
    before: Option<&NamespaceV1>,
    settings: &NamespaceSettingsV1,
    index: LogIndex,
    created: LogIndex,
) -> Option<NamespaceV1> {
    let old = before.map_or(NamespaceLimitsV1::DEFAULT, |row| row.limits);
    let file_bytes_max = settings.appconfig_file_bytes_max.unwrap_or(old.appconfig_file_bytes_max);
    let row = NamespaceV1 {
        name: Name::clone(&settings.name),
        description: Name::clone(&settings.description),
        meta: settings.meta.clone(),
        limits: NamespaceLimitsV1 {
            appconfig_bytes_max: settings.appconfig_bytes_max.unwrap_or(old.appconfig_bytes_max),
            appconfig_file_bytes_max: file_bytes_max,
        },
        create_index: before.map_or(created, |row| row.create_index),
        modify_index: before.map_or(index, |row| row.modify_index),
    };
    (before != Some(&row)).then_some(NamespaceV1 { modify_index: index, ..row })
}

fn space_mut<'a>(state: &'a mut State, name: &Name) -> &'a mut Space {
    Arc::make_mut(state.spaces.entry(Name::clone(name)).or_default())
}
