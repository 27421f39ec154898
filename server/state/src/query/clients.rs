//! Reads of client leases, and of instances with their details.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use model::instance::owners::KEPT_OUTPUT;
use model::instance::{
    CatalogInstance, CatalogRegistration, InstanceChangeV1, InstanceLeaseV1, InstanceRead,
    InstanceReply, InstanceStatementV1, PAGE_INSTANCES_MAX,
};
use model::row::{
    CheckV1, ClientKindV1, InstanceDetailsV1, InstanceKeyV1, LeaseKeyV1, RegistrationSubjectV1,
    ServiceSettingsV1, ServiceV1, Status,
};
use model::rpc::Body;
use model::{LogIndex, Name};

use super::{QueryResult, catalog};
use crate::apply::{ChangeVerdict, StatementVerdict, judge, judge_statement};
use crate::change::Table;
use crate::fold::{fold, fold_str};
use crate::instances::instance;
use crate::state::{Space, State};
use crate::table::{ClientLeases, TableRecord, default_check_id};
use crate::watch::WatchedData;

/// The tables from which instances get their rows. Details only change together with these.
const CATALOG: [Table; 3] = [Table::Services, Table::Nodes, Table::Checks];

/// Size of its rows in bytes at which a page ends, even if it has room for more instances.
const PAGE_BYTES: usize = 4 << 20;

/// Reads the client leases and the instances with details of one namespace.
#[derive(Debug, Clone, Copy)]
pub struct ClientTablesReader<'a>(&'a Space);

impl State {
    /// Returns access to the client leases and the instances with details of a namespace.
    pub fn clients(&self, namespace: &str) -> ClientTablesReader<'_> {
        ClientTablesReader(self.space(namespace))
    }
}

impl<'a> ClientTablesReader<'a> {
    pub(crate) fn new(space: &'a Space) -> Self {
        Self(space)
    }

    /// Returns the client leases.
    pub fn leases(self) -> &'a ClientLeases {
        &self.0.clients.leases
    }

    /// Returns the keys of a lease, or the paths of its znodes, in order.
    pub fn keys_of(self, lease: LeaseKeyV1) -> impl Iterator<Item = &'a Bytes> {
        let id_if = |kind| (lease.kind == kind).then_some(lease.id);
        let keys = id_if(ClientKindV1::Etcd).map(|id| self.0.kv.of_lease(id));
        let paths = id_if(ClientKindV1::ZooKeeper).map(|id| self.0.znodes.ephemerals_of(id));
        keys.into_iter().flatten().chain(paths.into_iter().flatten())
    }

    /// Returns the instances of a lease.
    pub fn instances_of(self, lease: LeaseKeyV1) -> impl Iterator<Item = &'a Arc<ServiceV1>> {
        let keys = self.0.clients.details.of_lease(lease);
        keys.filter_map(move |key| self.0.services.get(&key.node, &key.id))
    }

    /// Returns the checks that show the status of a lease's instances.
    pub(crate) fn checks_of(self, lease: LeaseKeyV1) -> impl Iterator<Item = &'a Arc<CheckV1>> {
        let keys = self.0.clients.details.of_lease(lease);
        keys.filter_map(move |key| self.0.checks.get(&key.node, &default_check_id(&key.id)))
    }

    /// Whether the checks of a lease's instances say that the leader keeps it beyond its time.
    pub fn is_marked_kept(self, lease: LeaseKeyV1) -> bool {
        if !self.0.checks.has_marked_kept() {
            return false;
        }

        let first = self.checks_of(lease).find(|check| check.status == Status::Passing);
        first.is_some_and(|check| &*check.output == KEPT_OUTPUT)
    }

    /// Returns the number of instances with details.
    pub fn instance_count(self) -> usize {
        self.0.clients.details.count()
    }

    /// Returns the details of all instances that have some.
    pub fn all_details(self) -> impl Iterator<Item = &'a Arc<InstanceDetailsV1>> {
        self.0.clients.details.iter()
    }

    /// Returns the details of the instances that stay until they are deregistered.
    pub fn persistent_details(self) -> impl Iterator<Item = &'a Arc<InstanceDetailsV1>> {
        self.0.clients.details.without_lease()
    }

    /// Returns the details of an instance.
    pub fn details(self, key: &InstanceKeyV1) -> Option<&'a Arc<InstanceDetailsV1>> {
        self.0.clients.details.get(&key.folded())
    }

    /// Whether a node has an instance with details whose id begins with this text in lower case.
    pub fn has_id_with_prefix(self, node: &Name, prefix: &str) -> bool {
        let first = InstanceKeyV1 { node: fold(node), id: prefix.into() };
        let next = self.0.clients.details.next_key(&first);
        next.is_some_and(|next| next.node == first.node && next.id.starts_with(prefix))
    }

    /// Returns the settings of a service.
    pub fn settings(self, service: &str) -> Option<&'a Arc<ServiceSettingsV1>> {
        self.0.clients.settings.get(&fold_str(service))
    }

    /// Returns the number of services with settings.
    pub fn settings_count(self) -> usize {
        self.0.clients.settings.len()
    }

    /// Returns what a change for a client of this kind, or for an operator, would do.
    pub fn judge(self, kind: Option<ClientKindV1>, change: &InstanceChangeV1) -> ChangeVerdict {
        judge(self.0, kind, change)
    }

    /// Returns what a statement would do at this time, in Unix milliseconds.
    pub fn judge_statement(
        self,
        kind: Option<ClientKindV1>,
        statement: &InstanceStatementV1,
        wall_ms: u64,
    ) -> StatementVerdict {
        judge_statement(self.0, kind, statement, wall_ms)
    }

    /// Returns a registration for its owners.
    pub fn registration(
        self,
        service: &Name,
        subject: RegistrationSubjectV1,
    ) -> CatalogRegistration {
        let (clients, key) = (&self.0.clients, (fold(service), subject));
        let instances = self.0.instance_keys(&key).filter_map(|it| self.instance(it));
        let lease = match key.1 {
            RegistrationSubjectV1::Lease(lease) => clients.leases.get(lease),
            RegistrationSubjectV1::Instance(_) => None,
        };
        CatalogRegistration {
            service: Name::clone(service),
            index: clients.versions.get(&key).map_or(LogIndex::ZERO, |row| row.modify_index),
            lease: lease.map(|row| InstanceLeaseV1 {
                id: row.key.id,
                ttl_ms: row.ttl_ms,
                grace_ms: row.grace_ms,
            }),
            instances: instances.collect(),
            subject: key.1.clone(),
        }
    }

    /// Answers [`InstanceRead::ChangedFor`]. A page ends between two log entries, because the next one
    /// begins after an index.
    fn changed_for(self, owner: &Name, after: LogIndex) -> QueryResult {
        let (mut page, mut rows, mut index) = (Vec::new(), 0, after);
        for version in self.0.clients.versions.changed_for(owner, after) {
            if rows >= PAGE_INSTANCES_MAX && version.modify_index > index {
                break;
            }
            let registration = self.registration(&version.service, version.subject.clone());
            rows += registration.instances.len().max(1);
            index = version.modify_index;
            page.push(registration);
        }
        QueryResult::new(index, Body::Registrations(page))
    }

    /// Answers [`InstanceRead::Page`] with the instances for which `is_visible` holds. So the start
    /// of the next page is never an instance that the reader may not see.
    pub fn page(
        self,
        after: Option<&InstanceKeyV1>,
        is_visible: &dyn Fn(&CatalogInstance) -> bool,
    ) -> QueryResult {
        let after = after.map(InstanceKeyV1::folded).unwrap_or_default();
        let rows = self.0.services.after(&after.node, &after.id);
        let found = rows.filter_map(|(names, _)| self.instance(&names.instance_key()));
        let (mut reply, mut bytes) = (InstanceReply::default(), 0);
        for next in found.filter(is_visible) {
            if reply.instances.len() == PAGE_INSTANCES_MAX || bytes >= PAGE_BYTES {
                reply.next = reply.instances.last().map(CatalogInstance::key);
                break;
            }
            bytes += next.rows.service.snapshot_bytes()
                + next.rows.checks.iter().map(TableRecord::snapshot_bytes).sum::<usize>()
                + next.details.as_ref().map_or(0, TableRecord::snapshot_bytes);
            reply.instances.push(next);
        }
        QueryResult::new(self.0.indexes.max(&CATALOG), reply.into())
    }

    pub(super) fn read(self, read: &InstanceRead) -> QueryResult {
        let space = self.0;
        let keys: BTreeSet<InstanceKeyV1> = match read {
            InstanceRead::Service(name) => return self.service(&fold(name)),
            InstanceRead::ServiceNames => return self.service_names(),
            InstanceRead::Page(after) => return self.page(after.as_ref(), &|_| true),
            InstanceRead::ChangedFor { owner, after } => return self.changed_for(owner, *after),
            InstanceRead::OfLease(lease) => {
                space.clients.details.of_lease(*lease).cloned().collect()
            }
            InstanceRead::Selected(keys) => {
                let keys =
                    keys.iter().map(InstanceKeyV1::folded).collect::<BTreeSet<_>>().into_iter();
                let (nodes, mut keys): (BTreeSet<_>, BTreeSet<_>) =
                    keys.partition(|key| key.id.is_empty());
                for InstanceKeyV1 { node, .. } in &nodes {
                    let ids = space.services.on_node(node).map(|row| fold(&row.id));
                    keys.extend(ids.map(|id| InstanceKeyV1 { node: Name::clone(node), id }));
                }
                keys
            }
        };
        let instances = keys.iter().filter_map(|key| self.instance(key)).collect();
        let reply = InstanceReply { instances, ..InstanceReply::default() };
        QueryResult::new(space.indexes.max(&CATALOG), reply.into())
    }

    fn service(self, name: &Name) -> QueryResult {
        let (space, clients) = (self.0, &self.0.clients);
        let (rows, index) = catalog::instances(space, name, false, &CATALOG);
        // Both lists are ordered by node and id.
        let both = rows.iter().zip(space.services.named_with_keys(name));
        let instances = both.map(|(rows, (names, _))| CatalogInstance {
            rows: rows.clone(),
            details: clients.details.get(&names.instance_key()).cloned(),
        });
        self.with_settings(name, index, instances.collect())
    }

    /// Returns the reply about a service with this index and these instances.
    pub(super) fn with_settings(
        self,
        name: &Name,
        index: LogIndex,
        instances: Vec<CatalogInstance>,
    ) -> QueryResult {
        let settings = self.0.clients.settings.get(name).cloned();
        let of_settings: LogIndex = match &settings {
            Some(row) => row.modify_index,
            None => self.0.indexes.table(Table::ServiceSettings),
        };
        let reply = InstanceReply { instances, settings, ..InstanceReply::default() };
        QueryResult::new(index.max(of_settings), reply.into())
    }

    fn service_names(self) -> QueryResult {
        let space = self.0;
        let registered = space.services.names_and_tags().iter().map(|(name, _)| name);
        let all = registered.chain(space.clients.settings.values().map(|row| &row.name));
        let mut names: Vec<Name> = all.cloned().collect();
        // For Nacos, each spelling is a service of its own.
        names.sort_by_cached_key(|name| (fold(name), Name::clone(name)));
        names.dedup();
        let index = space.indexes.max(&[Table::Services, Table::ServiceSettings]);
        QueryResult::new(index, InstanceReply { names, ..InstanceReply::default() }.into())
    }

    /// Returns an instance by its key in lower case.
    pub fn instance(self, key: &InstanceKeyV1) -> Option<CatalogInstance> {
        let (space, InstanceKeyV1 { node, id }) = (self.0, key);
        let service = space.services.get(node, id)?;
        let rows = instance(space, node, service, space.checks.of_instance(node, id))?;
        Some(CatalogInstance { rows, details: space.clients.details.get(key).cloned() })
    }
}

/// Returns what wakes a blocking read of instances.
pub(super) fn watched(read: &InstanceRead) -> Vec<WatchedData> {
    match read {
        InstanceRead::Service(name) => {
            vec![WatchedData::Service(fold(name)), WatchedData::ServiceSettings(fold(name))]
        }
        InstanceRead::ChangedFor { owner, .. } => {
            vec![WatchedData::OwnedRegistrations(Name::clone(owner))]
        }
        InstanceRead::ServiceNames => {
            [Table::Services, Table::ServiceSettings].map(WatchedData::Table).into()
        }
        InstanceRead::Page(_) | InstanceRead::Selected(_) | InstanceRead::OfLease(_) => {
            CATALOG.map(WatchedData::Table).into()
        }
    }
}
