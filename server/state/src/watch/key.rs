//! Defines what a blocking read can depend on, and finds out what a change affects.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use model::row::{AppFileIdV1, Status};
use model::{DEFAULT_NAMESPACE, Name, NodeId, QueryId, SessionId};

use crate::change::{Change, Row, Table};
use crate::fold::{fold, ip};

/// A key that wakes a blocking read when the data behind it changes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WatchKey {
    /// The data that the read depends on. It is compared first, because most keys share their namespace.
    pub watched: WatchedData,
    /// Namespace that the read is in.
    pub namespace: Name,
}

/// Stands for all namespaces except `default` in a [`WatchKey`]. No namespace has this name.
const OTHER_NAMESPACES: &str = "*";

impl WatchKey {
    /// Returns the keys that wake a read after any change of a table, in whichever namespace.
    pub fn in_all_namespaces(table: Table) -> [Self; 2] {
        [DEFAULT_NAMESPACE, OTHER_NAMESPACES]
            .map(|name| Self { namespace: name.into(), watched: WatchedData::Table(table) })
    }
}

/// The data that a blocking read depends on, without its namespace. Names are in lower case,
/// except those of apps and their files.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WatchedData {
    /// Any change of a table.
    Table(Table),
    /// A single key of the key-value store.
    KvKey(Bytes),
    /// All keys of the key-value store that start with this prefix.
    KvPrefix(Bytes),
    /// The sessions that hold locks. A key that is locked or unlocked wakes the read, but other
    /// writes of keys do not.
    Locks,
    /// The sessions that wait for the lock on a key, or only one of them.
    LockQueue(Box<(Bytes, Option<SessionId>)>),
    /// The instances of a service, their nodes and checks.
    Service(Name),
    /// The mesh-capable instances that serve a service, their nodes and checks.
    Connect(Name),
    /// A node and its services, but not its checks.
    Node(Name),
    /// A node and its services. The node is given by the first hexadecimal digits of its id,
    /// without dashes.
    NodeIdPrefix(Name),
    /// All checks on a node.
    NodeChecks(Name),
    /// All checks of a service's instances.
    ServiceChecks(Name),
    /// The checks with this status. A check that gets or loses the status wakes the read.
    Status(Status),
    /// A single session.
    Session(SessionId),
    /// The sessions of a node.
    NodeSessions(Name),
    /// The coordinates of a node.
    NodeCoordinates(Name),
    /// The node or service that has this IP address.
    Address(IpAddr),
    /// The set of nodes whose check `serfHealth` is critical.
    FailedNodes,
    /// A single prepared query.
    PreparedQuery(QueryId),
    /// A single config entry, given by its kind and name.
    ConfigEntry(Name, Name),
    /// The config entries of a kind.
    ConfigKind(Name),
    /// The deletion of the namespace. It lists no changes of the namespace's other rows, so every
    /// read outside of `default` also waits for this.
    NamespaceDeletion,
    /// The rows that one configuration file has in this table.
    AppFile(Table, Arc<AppFileIdV1>),
    /// The rows that the app with this name has in this table. Releases do not wake such a read.
    App(Table, Name),
    /// The settings of a service.
    ServiceSettings(Name),
    /// The registrations of the owner with exactly this name, as far as others change them.
    OwnedRegistrations(Name),
}

/// Returns the table that stands for the group of this table. A change wakes only reads that depend
/// on the group of the changed table. Nodes, services and checks are one group, because a change of
/// one of them can affect reads of the others.
pub(crate) fn group(table: Table) -> Table {
    match table {
        Table::Services | Table::Checks => Table::Nodes,
        table => table,
    }
}

impl WatchedData {
    /// Returns the [`group`] of tables that the read depends on.
    pub(crate) fn group(&self) -> Table {
        match self {
            WatchedData::Table(table) => group(*table),
            WatchedData::KvKey(_) | WatchedData::KvPrefix(_) | WatchedData::Locks => Table::Kv,
            WatchedData::Service(_)
            | WatchedData::Connect(_)
            | WatchedData::Node(_)
            | WatchedData::NodeIdPrefix(_)
            | WatchedData::NodeChecks(_)
            | WatchedData::ServiceChecks(_)
            | WatchedData::Status(_)
            | WatchedData::FailedNodes
            | WatchedData::Address(_) => Table::Nodes,
            WatchedData::Session(_) | WatchedData::NodeSessions(_) => Table::Sessions,
            WatchedData::LockQueue(_) => Table::LockWaiters,
            WatchedData::NodeCoordinates(_) => Table::Coordinates,
            WatchedData::PreparedQuery(_) => Table::PreparedQueries,
            WatchedData::ConfigEntry(..) | WatchedData::ConfigKind(_) => Table::ConfigEntries,
            WatchedData::ServiceSettings(_) => Table::ServiceSettings,
            WatchedData::OwnedRegistrations(_) => Table::RegistrationVersions,
            WatchedData::NamespaceDeletion => Table::Namespaces,
            WatchedData::AppFile(table, _) | WatchedData::App(table, _) => *table,
        }
    }
}

/// Everything that a batch of changes affects. `keys` contains exact keys, which are looked up in
/// the registry. The other fields contain texts, and every read that watches a prefix of such a
/// text is woken.
#[derive(Debug, Default)]
pub(crate) struct AffectedData {
    pub(crate) keys: BTreeSet<WatchKey>,
    /// Changed keys of the key-value store, by namespace. They wake reads of all their prefixes.
    pub(crate) kv: BTreeSet<(Name, Bytes)>,
    pub(crate) ids: BTreeSet<(Name, NodeId)>,
}

impl AffectedData {
    pub(crate) fn by<'a>(changes: impl Iterator<Item = &'a Change>) -> Self {
        let mut touched = Self::default();
        changes.for_each(|change| touched.add(change));
        touched
    }

    fn add(&mut self, change: &Change) {
        self.key(change, WatchedData::Table(change.table));
        if &*change.namespace != DEFAULT_NAMESPACE {
            let watched = WatchedData::Table(change.table);
            self.keys.insert(WatchKey { namespace: OTHER_NAMESPACES.into(), watched });
        }
        if let Some(row) = change.rows().last() {
            row.record().touch(change, self);
        }
        if let Some(raised) = &change.raised {
            for name in &raised.services {
                self.key(change, WatchedData::Service(Name::clone(name)));
            }
            for name in &raised.connects {
                self.key(change, WatchedData::Connect(Name::clone(name)));
            }
        }
    }

    /// Adds the old IP address of the row and the new one. Does nothing if neither the row's address
    /// nor its name has changed.
    pub(crate) fn addresses(&mut self, change: &Change) {
        let [before, after] = [&change.before, &change.after].map(|row| match row {
            Some(Row::Node(row)) => Some((&row.address, &row.name)),
            Some(Row::Service(row)) => Some((&row.address, &row.name)),
            _ => None,
        });
        if before != after {
            let both = before.into_iter().chain(after);
            let addresses: BTreeSet<IpAddr> = both.filter_map(|(address, _)| ip(address)).collect();
            addresses.into_iter().for_each(|ip| self.key(change, WatchedData::Address(ip)));
        }
    }

    /// Adds the name of a node, and the ids that the node had before and after the change.
    pub(crate) fn node(&mut self, change: &Change, name: &Name) {
        self.key(change, WatchedData::Node(fold(name)));
        let mut ids = vec![change.raised.as_ref().and_then(|raised| raised.node_id)];
        for row in change.rows() {
            if let Row::Node(row) = row {
                ids.push(row.id);
            }
        }
        for id in ids.into_iter().flatten() {
            self.ids.insert((Name::clone(&change.namespace), id));
        }
    }

    pub(crate) fn key(&mut self, change: &Change, watched: WatchedData) {
        self.keys.insert(WatchKey { namespace: Name::clone(&change.namespace), watched });
    }
}
