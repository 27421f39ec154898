//! Reads of the tables. Each read also returns its index: a blocking read waits until this index
//! exceeds the one that the client sent. [`watch_keys`] returns the changes that wake the read.
//!
//! Invariant: a change that matches one of the [`watch_keys`] of a read also raises the index that
//! [`query()`] returns for the read. A woken read therefore rarely has to wait again.

mod acl;
mod appconfig;
mod catalog;
mod clients;
mod config_entry;
mod connect;
mod coordinate;
mod etcd_auth;
mod health;
mod history;
mod keys;
mod kv;
mod lists;
mod lock_queue;
mod namespace;
mod node_copies;
mod overview;
mod prepared_query;
mod primary;
mod session;
mod traffic;

use model::LogIndex;
use model::appconfig::AppOp;
use model::instance::InstanceRead;
use model::row::{NameMap, NodeV1};
use model::rpc::{Body, Op};

use crate::change::Table;
use crate::fold::fold;
use crate::state::{Space, State};

pub use acl::AclTables;
pub use appconfig::{AppTables, AppUsage, ListVisibility};
pub use clients::ClientTablesReader;
pub use history::query_revisions;
pub use keys::watch_keys;
pub use kv::KeyListing;
pub use lists::{all_spellings, changed_children, changed_instances, is_large, query_changed};
pub use primary::GlobalTables;

/// Result of a read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueryResult {
    /// Index of the response, at least 1.
    pub index: LogIndex,
    /// Content of the response.
    pub body: Body,
    /// True if the requested object does not exist. As in Consul, a blocking read continues to wait
    /// if the object was missing before and is still missing, even if the index rose.
    pub missing: bool,
}

impl QueryResult {
    fn new(index: LogIndex, body: Body) -> Self {
        // As in Consul, the index is never 0. A client that sends index 0 gets an immediate
        // response, so it would poll without pause. 1 stands for "never changed".
        Self { index: index.max(LogIndex(1)), body, missing: false }
    }
}

/// Runs an operation that reads tables. Returns `None` for all other operations, and for those of
/// [`query_revisions`].
pub fn query(state: &State, namespace: &str, op: &Op) -> Option<QueryResult> {
    let space = state.space(namespace);
    Some(match op {
        Op::KvGet { key } => kv::get(space, key),
        Op::KvList { prefix } => kv::list(space, prefix),
        Op::KvKeys { prefix, separator } => kv::keys(space, prefix, separator),
        Op::LockedKeys { holders, .. } => kv::locked(space, holders),
        Op::LockQueue { key, session } => {
            lock_queue::read(space, key, *session, state.cluster_time_ms)
        }
        Op::EtcdAuth(op) => etcd_auth::read(space, op)?,
        Op::SessionGet { id } => session::get(space, id),
        Op::SessionList => session::list(space),
        Op::SessionsOfNode { node } => session::of_node(space, &fold(node)),
        Op::Nodes { meta } => catalog::nodes(space, meta),
        Op::Services { meta } => catalog::services(space, meta),
        Op::AllInstances { meta } => catalog::all_instances(space, meta),
        Op::Usage => catalog::usage(space),
        Op::AddressOwner { address } => catalog::address_owner(space, *address),
        Op::FullNodes { node } => overview::full_nodes(space, node.as_ref()),
        // The endpoint sums up what is left after it has filtered the rows.
        Op::CatalogSummary(_) => overview::full_nodes(space, None),
        Op::NodeCopies { node, rows_of } => node_copies::read(state, node, rows_of.as_ref()),
        Op::CatalogHealth => overview::health(space),
        Op::ServiceNodes { service, tags, meta, connect } => {
            catalog::service_nodes(space, &fold(service), tags, meta, *connect)
        }
        Op::NodeServices { node } => catalog::node_services(space, node),
        Op::HealthService { service, tags, meta, connect } => {
            health::service(space, &fold(service), tags, meta, *connect)
        }
        Op::HealthNode { node } => health::node(space, &fold(node)),
        Op::HealthChecks { service, meta } => health::checks(space, &fold(service), meta),
        Op::HealthState { state, meta } => health::state(space, *state, meta),
        Op::Txn(ops) if !op.is_write() => {
            QueryResult::new(state.applied, Body::Txn(crate::txn::read(space, ops)))
        }
        Op::AutopilotConfiguration => {
            let row = state.autopilot();
            let index = row.as_ref().map_or(LogIndex::ZERO, |row| row.modify_index);
            QueryResult::new(index, Body::Autopilot(row))
        }
        Op::ConnectRoots => {
            let (index, roots) = connect::roots(state);
            QueryResult::new(index, Body::ConnectRoots(roots.map(|roots| roots.trusted.into())))
        }
        Op::Connect(op) => connect::read(state, op)?,
        Op::Coordinates => coordinate::list(space),
        Op::CoordinatesOfNode { node } => coordinate::of_node(space, &fold(node)),
        Op::PreparedQueries => prepared_query::list(space),
        Op::PreparedQuery { id } => prepared_query::get(space, id),
        Op::AclRead(read) => acl::read(space, read)?,
        Op::ConfigEntryRead(read) => config_entry::read(space, read),
        Op::Traffic(op) => traffic::read(state, space, op)?,
        Op::Namespaces { name } => namespace::list(state, name.as_ref()),
        Op::NamespaceLives { names, .. } => namespace::lives(state, names),
        Op::AppConfig(op) => match &**op {
            AppOp::Read { read, .. } => appconfig::read(space, read),
            _ => return None,
        },
        Op::ClientInstances(_) => state.clients(namespace).read(InstanceRead::of(op)?),
        Op::Nearest { to, op } => {
            let mut answered = query(state, namespace, op)?;
            // Only the nodes of agents have coordinates.
            coordinate::sort(state.space(model::DEFAULT_NAMESPACE), &fold(to), &mut answered.body);
            answered
        }
        // The endpoint evaluates the expression, after it has removed what the token may not read.
        Op::Filtered(read) if read.is_supported() => {
            let mut answered = query(state, namespace, &read.op)?;
            if let Some(to) = &read.near {
                coordinate::sort(
                    state.space(model::DEFAULT_NAMESPACE),
                    &fold(to),
                    &mut answered.body,
                );
            }
            answered
        }
        Op::Filtered(_)
        | Op::StatusLeader
        | Op::StatusPeers
        | Op::ServerStatus
        | Op::Diagnosis(_)
        | Op::Primary(_)
        | Op::Datacenters
        | Op::RaftConfiguration
        | Op::Register(_)
        | Op::Deregister { .. }
        | Op::Kv(_)
        | Op::SessionCreate(_)
        | Op::MarkedSessionCreate(_)
        | Op::SessionDestroy { .. }
        | Op::SessionRenew { .. }
        | Op::TransferLeader { .. }
        | Op::RemovePeer { .. }
        | Op::RetiredBatch(_)
        | Op::AgentWrites { .. }
        | Op::AutopilotState
        | Op::AutopilotConfigure { .. }
        | Op::KvExport { .. }
        | Op::SnapshotSave
        | Op::SnapshotRestore
        | Op::Undo(_)
        | Op::Timeline(_)
        | Op::AgentAction(_)
        | Op::CoordinateMaps
        | Op::CoordinateUpdate(_)
        | Op::EventFire(_)
        | Op::AgentCertificate(_)
        | Op::ClientLease(_)
        | Op::Znode(_)
        | Op::LeaseCreate(_)
        | Op::LeaseRenew { .. }
        | Op::LeaseRevoke { .. }
        | Op::DeregisterEverywhere { .. }
        | Op::PreparedQueryWrite(_)
        | Op::PreparedQueryExecute(_)
        | Op::PreparedQueryExplain { .. }
        | Op::PreparedQueryRemote(_)
        | Op::AclWrite(_)
        | Op::ConfigEntryWrite(_)
        | Op::NamespaceWrite(_)
        | Op::RangeTxn(_)
        | Op::History(_)
        | Op::AtIndex { .. }
        | Op::RetiredInstanceDelta(_)
        | Op::Txn(_) => return None,
    })
}

/// Returns whether a node has all of this metadata.
fn carries(node: &NodeV1, meta: &NameMap) -> bool {
    meta.is_empty()
        || node
            .meta
            .as_ref()
            .is_some_and(|has| meta.iter().all(|(key, value)| has.get(key) == Some(value)))
}

/// Returns whether the named node exists and has all of this metadata.
fn node_carries(space: &Space, node: &model::Name, meta: &NameMap) -> bool {
    meta.is_empty() || space.nodes.get(&fold(node)).is_some_and(|node| carries(node, meta))
}

/// Returns the index of a read of a service that has no instances. This is the extinction index:
/// the index of the last log entry that removed the last instance of any service. If there was no
/// such entry, returns the highest index of `tables` instead.
///
/// As in Consul, writes to other services therefore do not wake a blocking read of a missing
/// service.
fn missing_service(space: &Space, tables: &[Table]) -> LogIndex {
    match space.indexes.service_extinction {
        LogIndex::ZERO => space.indexes.max(tables),
        extinction => extinction,
    }
}
