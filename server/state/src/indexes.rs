//! The indexes that blocking reads compare. Each table, service and node has an index. It is the
//! index of the log entry that last changed the table, service or node.
//!
//! A service without instances has no index of its own. Blocking reads of it use the extinction
//! index, which is the index of the last log entry that removed the last instance of any service. A
//! read that waits for changes of a service therefore wakes when the last instance of that service
//! is removed. After that, writes to other services do not wake it. Nodes have an extinction index
//! too.

use imbl::OrdMap;
use model::{LogIndex, Name};

use crate::change::Table;
use crate::instance_log::{ChangedInstance, InstanceLog};
use crate::instances::InstanceCache;

/// The index of a service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServiceIndex {
    pub(crate) index: LogIndex,
    pub(crate) instances: InstanceCache,
    pub(crate) log: InstanceLog,
}

impl ServiceIndex {
    fn new(index: LogIndex) -> Self {
        Self { index, ..Self::default() }
    }

    /// Raises the index of one of these services. `changed` is `None` while a snapshot is loaded.
    fn raise(
        all: &mut OrdMap<Name, Self>,
        name: &Name,
        index: LogIndex,
        changed: Option<&ChangedInstance>,
    ) {
        let Some((service, changed)) = all.get_mut(name).zip(changed) else {
            all.insert(Name::clone(name), Self::new(index));
            return;
        };
        let before = std::mem::replace(&mut service.index, index);
        // A log entry often changes several rows of a service, but only the first change must
        // replace the cache of instances. No read sees the state between two changes of one entry,
        // so the new cache is still empty.
        if before != index {
            service.instances = InstanceCache::default();
        }
        service.log.add(before, before == index, changed);
    }
}

/// The index of each table, by its number.
#[derive(Debug, Clone, PartialEq, Eq)]
struct TableIndexes([LogIndex; Table::ALL.len()]);

// Only arrays of up to 32 elements have a default of their own.
impl Default for TableIndexes {
    fn default() -> Self {
        Self([LogIndex::ZERO; Table::ALL.len()])
    }
}

/// All indexes of a namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Indexes {
    tables: TableIndexes,
    /// Index of the last restore or migration. No response has a lower index.
    pub(crate) floor: LogIndex,
    /// Index of the last entry that removed the last instance of a service.
    pub(crate) service_extinction: LogIndex,
    /// Index of the last entry that removed a node.
    pub(crate) node_extinction: LogIndex,
    /// Index of the last entry that removed the row of a configuration file; 0 if there was none
    /// since the last restore.
    pub(crate) file_extinction: LogIndex,
    /// Index of each service, by lower-case name.
    services: OrdMap<Name, ServiceIndex>,
    /// Index of the mesh-capable instances (such as proxies) that serve a service, by the
    /// lower-case name of the served service.
    ///
    /// This index is never below the indexes of the services under which these instances are
    /// registered. It also rises when an instance starts or stops serving the service.
    connects: OrdMap<Name, ServiceIndex>,
    /// Index of each node, by lower-case name.
    nodes: OrdMap<Name, LogIndex>,
}

impl Indexes {
    pub(crate) fn table(&self, table: Table) -> LogIndex {
        self.tables.0[table as usize]
    }

    pub(crate) fn raise(&mut self, table: Table, index: LogIndex) {
        let at = &mut self.tables.0[table as usize];
        *at = index.max(*at);
    }

    /// Sets every index to that of a log entry, such as the one that completes a restore.
    pub(crate) fn raise_all(&mut self, index: LogIndex) {
        self.tables.0.fill(index);
        self.floor = index;
        (self.service_extinction, self.node_extinction) = (index, index);
        self.file_extinction = LogIndex::ZERO;
        for all in [&mut self.services, &mut self.connects] {
            *all = all.keys().map(|name| (Name::clone(name), ServiceIndex::new(index))).collect();
        }
        self.nodes = self.nodes.keys().map(|name| (Name::clone(name), index)).collect();
    }

    /// Returns the highest index of these tables.
    pub(crate) fn max(&self, tables: &[Table]) -> LogIndex {
        tables.iter().map(|table| self.table(*table)).max().unwrap_or(LogIndex::ZERO)
    }

    /// Checks an invariant of each row: create index <= modify index <= index of the table.
    pub(crate) fn verify_row(
        &self,
        table: Table,
        create: LogIndex,
        modify: LogIndex,
    ) -> Result<(), String> {
        let top = self.table(table);
        if create == LogIndex::ZERO || create > modify || modify > top {
            return Err(format!(
                "a row of {table:?} has create index {create} and modify index {modify}, but the \
                 index of the table is {top}"
            ));
        }
        Ok(())
    }

    pub(crate) fn service(&self, name: &str) -> Option<LogIndex> {
        self.service_entry(name).map(|service| service.index)
    }

    /// Returns the index of a service together with the cache of its instances. `None` if the
    /// service has no instances.
    pub(crate) fn service_entry(&self, name: &str) -> Option<&ServiceIndex> {
        self.services.get(name)
    }

    pub(crate) fn raise_service(
        &mut self,
        name: &Name,
        index: LogIndex,
        changed: Option<&ChangedInstance>,
    ) {
        ServiceIndex::raise(&mut self.services, name, index, changed);
    }

    pub(crate) fn service_extinct(&mut self, name: &str, index: LogIndex) {
        self.services.remove(name);
        self.service_extinction = index;
    }

    pub(crate) fn connect(&self, target: &str) -> Option<LogIndex> {
        self.connects.get(target).map(|connect| connect.index)
    }

    pub(crate) fn raise_connect(
        &mut self,
        target: &Name,
        index: LogIndex,
        changed: Option<&ChangedInstance>,
    ) {
        ServiceIndex::raise(&mut self.connects, target, index, changed);
    }

    pub(crate) fn connect_extinct(&mut self, target: &str, index: LogIndex) {
        self.connects.remove(target);
        self.service_extinction = index;
    }

    pub(crate) fn node(&self, name: &str) -> Option<LogIndex> {
        self.nodes.get(name).copied()
    }

    pub(crate) fn raise_node(&mut self, name: &Name, index: LogIndex) {
        self.nodes.insert(Name::clone(name), index);
    }

    pub(crate) fn node_extinct(&mut self, name: &str, index: LogIndex) {
        self.nodes.remove(name);
        self.node_extinction = index;
    }

    pub(crate) fn services(&self) -> &OrdMap<Name, ServiceIndex> {
        &self.services
    }

    pub(crate) fn connects(&self) -> &OrdMap<Name, ServiceIndex> {
        &self.connects
    }

    pub(crate) fn nodes(&self) -> &OrdMap<Name, LogIndex> {
        &self.nodes
    }
}
