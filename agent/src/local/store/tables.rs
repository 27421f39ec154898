//! Reads and writes the tables that the file has for each namespace.

use cluster::record::{decode, encode};
use model::{DEFAULT_NAMESPACE, Name};
use redb::{
    ReadTransaction, ReadableTable, ReadableTableMetadata, Table, TableDefinition, TableHandle,
    WriteTransaction,
};

use super::changes::{PendingEdits, RowEdit, StoreTable};
use super::{StoreContents, StoredNamespaces};
use crate::definition::{CheckDefinition, ServiceDefinition};

type Records<'a> = TableDefinition<'a, &'static str, &'static [u8]>;

pub(super) const SERVICES: TableDefinition<&str, &[u8]> = TableDefinition::new("services");
/// Ids of the services that are removed with another service, because they are its sidecar. A file
/// need not have this table.
pub(super) const SIDECARS: TableDefinition<&str, ()> = TableDefinition::new("sidecars");
/// The services and checks in `default` that await the home of their token, by the name of their table and
/// their id. A file need not have this table.
const UNPLACED: TableDefinition<(&str, &str), ()> = TableDefinition::new("unplaced");
pub(super) const CHECKS: TableDefinition<&str, &[u8]> = TableDefinition::new("checks");
/// Services of containers. A file need not have this table.
pub(super) const CONTAINERS: TableDefinition<&str, &[u8]> = TableDefinition::new("containers");
/// Named after the TTL checks, whose statuses were the first in this table.
pub(super) const STATUSES: TableDefinition<&str, &[u8]> = TableDefinition::new("ttl");

/// The given ids of checks that share them. A file need not have this table.
const SHARED: Records<'_> = TableDefinition::new("shared");
/// The commands for maintenance mode that the catalog lacks. A file need not have this table.
const COMMANDS: Records<'_> = TableDefinition::new("commands");

/// Returns the name of a table for a namespace.
fn name_in(namespace: &str, table: Records<'_>) -> String {
    match namespace {
        DEFAULT_NAMESPACE => table.name().to_owned(),
        other => format!("{}/{other}", table.name()),
    }
}

/// Reads all namespaces. The error describes the damage.
pub(super) fn read_all(read: &ReadTransaction) -> Result<StoredNamespaces, String> {
    let tables = read.list_tables().map_err(|cause| cause.to_string())?;
    let others = tables.filter_map(|table| table.name().strip_prefix("services/").map(Name::from));

    let mut all = StoredNamespaces::new();
    for namespace in others.chain([DEFAULT_NAMESPACE.into()]) {
        let contents = read_namespace(read, &namespace)?;
        all.insert(namespace, contents);
    }
    Ok(all)
}

fn read_namespace(read: &ReadTransaction, namespace: &str) -> Result<StoreContents, String> {
    let failed = |cause: redb::Error| cause.to_string();
    let table = |definition| records(read, &name_in(namespace, definition));
    let mut loaded = StoreContents::default();

    let sidecars = match read.open_table(SIDECARS) {
        _ if namespace != DEFAULT_NAMESPACE => None,
        Err(redb::TableError::TableDoesNotExist(_)) => None,
        opened => Some(opened.map_err(|cause| failed(cause.into()))?),
    };
    let unplaced = match read.open_table(UNPLACED) {
        _ if namespace != DEFAULT_NAMESPACE => None,
        Err(redb::TableError::TableDoesNotExist(_)) => None,
        opened => Some(opened.map_err(|cause| failed(cause.into()))?),
    };
    let awaits_home = |table: Records<'_>, id: &str| {
        let row = unplaced.as_ref().map_or(Ok(None), |it| it.get((table.name(), id)));
        row.map(|row| row.is_some()).map_err(|cause| failed(cause.into()))
    };

    for (id, bytes) in table(SERVICES).map_err(failed)? {
        let service = decode(&bytes).map_err(|e| format!("service {id}: {e}"))?;
        let row = sidecars.as_ref().map_or(Ok(None), |table| table.get(id.as_str()));
        let is_sidecar = row.map_err(|cause| failed(cause.into()))?.is_some();
        let awaits_home = awaits_home(SERVICES, &id)?;
        loaded.services.push(ServiceDefinition { is_sidecar, awaits_home, ..service });
    }

    for (id, bytes) in table(CHECKS).map_err(failed)? {
        let check = decode(&bytes).map_err(|e| format!("check {id}: {e}"))?;
        loaded.checks.push(CheckDefinition { awaits_home: awaits_home(CHECKS, &id)?, ..check });
    }

    let optional_table = |definition| match table(definition) {
        Err(redb::Error::TableDoesNotExist(_)) => Ok(Vec::new()),
        rows => rows.map_err(failed),
    };
    for (id, bytes) in optional_table(CONTAINERS)? {
        loaded.containers.push(decode(&bytes).map_err(|e| format!("service {id}: {e}"))?);
    }
    for (id, bytes) in optional_table(SHARED)? {
        let check = decode(&bytes).map_err(|e| format!("given id of {id}: {e}"))?;
        loaded.shared.push((id.into(), check));
    }
    for (id, bytes) in optional_table(COMMANDS)? {
        let given_ms = decode(&bytes).map_err(|e| format!("command for {id}: {e}"))?;
        loaded.commands.push((id.into(), given_ms));
    }

    for (id, bytes) in table(STATUSES).map_err(failed)? {
        let record = decode(&bytes).map_err(|e| format!("status of {id}: {e}"))?;
        loaded.statuses.insert(id.into(), record);
    }
    Ok(loaded)
}

fn records(read: &ReadTransaction, name: &str) -> Result<Vec<(String, Vec<u8>)>, redb::Error> {
    let table = read.open_table(Records::new(name))?;
    let rows = table.iter()?.map(|row| {
        let (key, value) = row?;
        Ok((key.value().to_owned(), value.value().to_vec()))
    });
    rows.collect()
}

/// Writes the changes of one namespace. Unless it is `default`, its tables go with its last definition.
pub(super) fn write_changes(
    write: &WriteTransaction,
    namespace: &str,
    changes: &PendingEdits,
) -> Result<(), redb::Error> {
    let open = |definition| write.open_table(Records::new(&name_in(namespace, definition)));
    let mut services = open(SERVICES)?;
    let mut checks = open(CHECKS)?;
    let mut statuses = open(STATUSES)?;
    let mut containers = open(CONTAINERS)?;
    let mut shared = open(SHARED)?;
    let mut commands = open(COMMANDS)?;
    let mut sidecars = write.open_table(SIDECARS)?;
    let mut unplaced = write.open_table(UNPLACED)?;
    let is_default = namespace == DEFAULT_NAMESPACE;

    for (table, id, edit) in changes.rows(namespace) {
        if matches!(edit, Some(RowEdit::PutService(definition)) if definition.is_sidecar) {
            sidecars.insert(&**id, ())?;
        } else if table == StoreTable::Services && is_default {
            sidecars.remove(&**id)?;
        }
        if is_default {
            mark_unplaced(&mut unplaced, table, id, edit)?;
        }
        let table = match table {
            StoreTable::Services => &mut services,
            StoreTable::Checks => &mut checks,
            StoreTable::Statuses => &mut statuses,
            StoreTable::Containers => &mut containers,
            StoreTable::Shared => &mut shared,
            StoreTable::Commands => &mut commands,
        };
        match edit.and_then(record_of) {
            Some(record) => table.insert(&**id, record.as_slice())?,
            None => table.remove(&**id)?,
        };
    }

    let tables = [services, checks, statuses, containers, shared, commands];
    let rows = tables.into_iter().map(|table| table.len()).sum::<Result<u64, _>>()?;
    if !is_default && rows == 0 {
        for definition in [SERVICES, CHECKS, STATUSES, CONTAINERS, SHARED, COMMANDS] {
            write.delete_table(Records::new(&name_in(namespace, definition)))?;
        }
    }
    Ok(())
}

/// Keeps the table [`UNPLACED`] in line with a changed row of `default`.
fn mark_unplaced(
    unplaced: &mut Table<'_, (&'static str, &'static str), ()>,
    table: StoreTable,
    id: &str,
    edit: Option<&RowEdit>,
) -> Result<(), redb::Error> {
    let definition = match table {
        StoreTable::Services => SERVICES,
        StoreTable::Checks => CHECKS,
        _ => return Ok(()),
    };
    let key = (definition.name(), id);

    match edit {
        Some(RowEdit::PutService(service)) if service.awaits_home => unplaced.insert(key, ())?,
        Some(RowEdit::PutCheck(check)) if check.awaits_home => unplaced.insert(key, ())?,
        _ => unplaced.remove(key)?,
    };
    Ok(())
}

/// Returns the record to store, or `None` if the edit deletes its row.
fn record_of(edit: &RowEdit) -> Option<Vec<u8>> {
    match edit {
        RowEdit::PutService(definition) => Some(encode(definition.as_ref())),
        RowEdit::PutCheck(definition) => Some(encode(definition.as_ref())),
        RowEdit::PutStatus(_, record) => Some(encode(record)),
        RowEdit::PutContainerService(container, service) => Some(encode(&(container, service))),
        RowEdit::PutShared(_, check) => Some(encode(check)),
        RowEdit::PutCommand(_, given_ms) => Some(encode(given_ms)),
        RowEdit::DropService(_)
        | RowEdit::DropCommand(_)
        | RowEdit::DropCheck(_)
        | RowEdit::DropStatus(_)
        | RowEdit::DropContainerService(_) => None,
    }
}
