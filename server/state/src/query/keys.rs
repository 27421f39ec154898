//! Determines which changes wake a blocking read.

use std::sync::LazyLock;

use model::appconfig::AppOp;
use model::config_entry::{CHAIN_INPUTS, ConfigEntryRead};
use model::history::HistoryOp;
use model::instance::InstanceRead;
use model::row::NameMap;
use model::rpc::{CheckStateFilter, Op};
use model::{DEFAULT_NAMESPACE, Name, SessionId};

use super::acl::tables_of;
use crate::change::Table;
use crate::fold::fold;
use crate::table::id_prefix;
use crate::watch::{WatchKey, WatchedData};

/// Returns the keys whose changes wake a blocking read of this operation.
///
/// The list is empty for operations that do not block. It is also empty for a read of a session or
/// prepared query whose id is not a UUID, because no such object can exist. A blocking read of such
/// a session can only time out. A read of such a prepared query never waits.
pub fn watch_keys(namespace: &str, op: &Op) -> Vec<WatchKey> {
    // Nearly all reads are in the default namespace, so they share one copy of its name.
    static DEFAULT: LazyLock<Name> = LazyLock::new(|| DEFAULT_NAMESPACE.into());
    if matches!(op, Op::Namespaces { .. }) {
        return WatchKey::in_all_namespaces(Table::Namespaces).into();
    }
    if let Op::NamespaceLives { names, .. } = op {
        return super::namespace::watch_keys_of_lives(names);
    }
    let mut watched = watched(op);
    let namespace = if namespace == DEFAULT_NAMESPACE {
        Name::clone(&DEFAULT)
    } else {
        watched.push(WatchedData::NamespaceDeletion);
        Name::from(namespace)
    };
    let drain = matches!(op, Op::Traffic(_)).then(|| WatchKey {
        namespace: Name::clone(&DEFAULT),
        watched: WatchedData::Table(Table::DatacenterDrain),
    });
    watched
        .into_iter()
        .map(|w| WatchKey { namespace: Name::clone(&namespace), watched: w })
        .chain(drain)
        .collect()
}

fn watched(op: &Op) -> Vec<WatchedData> {
    match op {
        Op::KvGet { key } => vec![WatchedData::KvKey(key.clone())],
        Op::KvList { prefix } | Op::KvKeys { prefix, .. } => {
            vec![WatchedData::KvPrefix(prefix.clone())]
        }
        Op::LockedKeys { .. } => vec![WatchedData::Locks],
        Op::LockQueue { key, session } => {
            let queue = WatchedData::LockQueue(Box::new((key.clone(), *session)));
            let holder = session.is_none().then(|| WatchedData::KvKey(key.clone()));
            std::iter::once(queue).chain(holder).collect()
        }
        Op::EtcdAuth(_) => vec![WatchedData::Table(Table::EtcdAuth)],
        Op::SessionGet { id } => {
            id.parse::<SessionId>().map(WatchedData::Session).into_iter().collect()
        }
        Op::ConnectRoots => vec![WatchedData::Table(Table::ServiceCa)],
        Op::Connect(op) => super::connect::watched(op),
        Op::Coordinates => vec![WatchedData::Table(Table::Coordinates)],
        Op::CoordinatesOfNode { node } => vec![WatchedData::NodeCoordinates(fold(node))],
        // `Op::Nearest` wakes when the wrapped read would wake. It does not wake when only
        // distances have changed.
        Op::Nearest { op, .. } => watched(op),
        Op::Filtered(read) => watched(&read.op),
        Op::PreparedQueries => vec![WatchedData::Table(Table::PreparedQueries)],
        Op::PreparedQuery { id } => id.parse().map(WatchedData::PreparedQuery).into_iter().collect(),
        Op::AclRead(read) => tables_of(read).iter().map(|table| WatchedData::Table(*table)).collect(),
        Op::ConfigEntryRead(read) => match read {
            ConfigEntryRead::One { kind, name } => {
                vec![WatchedData::ConfigEntry(Name::clone(kind), fold(name))]
            }
            ConfigEntryRead::Kind(kind) => vec![WatchedData::ConfigKind(Name::clone(kind))],
            ConfigEntryRead::All => vec![WatchedData::Table(Table::ConfigEntries)],
            ConfigEntryRead::Chain(_) => {
                CHAIN_INPUTS.map(|kind| WatchedData::ConfigKind(kind.word().into())).into()
            }
        },
        Op::AppConfig(op) => match &**op {
            AppOp::Read { read, .. } => super::appconfig::watched(read),
            _ => Vec::new(),
        },
        Op::History(op) => match &**op {
            HistoryOp::Changes(read) => super::history::watched(read),
            HistoryOp::Status | HistoryOp::Write(_) | HistoryOp::EnableRecent(_) => Vec::new(),
        },
        Op::ClientInstances(_) => InstanceRead::of(op).map(super::clients::watched).unwrap_or_default(),
        Op::Traffic(_) => vec![WatchedData::Table(Table::TrafficRules)],
        Op::SessionList => vec![WatchedData::Table(Table::Sessions)],
        Op::SessionsOfNode { node } => vec![WatchedData::NodeSessions(fold(node))],
        Op::Nodes { .. } => vec![WatchedData::Table(Table::Nodes)],
        Op::Services { meta } => with_nodes(meta, WatchedData::Table(Table::Services)),
        // The responses to these reads contain or count nodes.
        Op::AllInstances { .. } | Op::Usage => {
            vec![WatchedData::Table(Table::Services), WatchedData::Table(Table::Nodes)]
        }
        Op::FullNodes { node: None } | Op::CatalogHealth | Op::CatalogSummary(_) => {
            [Table::Nodes, Table::Services, Table::Checks].map(WatchedData::Table).into()
        }
        Op::FullNodes { node: Some(node) } => {
            vec![WatchedData::Node(fold(node)), WatchedData::NodeChecks(fold(node))]
        }
        Op::AddressOwner { address } => {
            vec![WatchedData::Address(address.to_canonical()), WatchedData::FailedNodes]
        }
        Op::ServiceNodes { service, connect, .. } | Op::HealthService { service, connect, .. } => {
            let service = fold(service);
            vec![if *connect { WatchedData::Connect(service) } else { WatchedData::Service(service) }]
        }
        Op::NodeServices { node } => {
            let mut keys = vec![WatchedData::Node(fold(node))];
            keys.extend(id_prefix(node).map(WatchedData::NodeIdPrefix));
            keys
        }
        Op::HealthNode { node } => vec![WatchedData::NodeChecks(fold(node))],
        // If the read filters by metadata of nodes, the response has the index of the service.
        // Changes of the service's nodes raise this index too.
        Op::HealthChecks { service, meta } => {
            let service = fold(service);
            vec![match meta.is_empty() {
                true => WatchedData::ServiceChecks(service),
                false => WatchedData::Service(service),
            }]
        }
        Op::HealthState { state: None, meta } => with_nodes(meta, WatchedData::Table(Table::Checks)),
        Op::HealthState { state: Some(CheckStateFilter::Only(status)), meta } => {
            with_nodes(meta, WatchedData::Status(*status))
        }
        Op::HealthState { state: Some(CheckStateFilter::Nothing), .. }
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
        | Op::AgentAction(_)
        | Op::Timeline(_)
        | Op::AutopilotConfiguration
        | Op::AutopilotState
        | Op::AutopilotConfigure { .. }
        | Op::KvExport { .. }
        | Op::SnapshotSave
        | Op::SnapshotRestore
        | Op::Undo(_)
        | Op::CoordinateMaps
        | Op::CoordinateUpdate(_)
        | Op::AclWrite(_)
        | Op::ConfigEntryWrite(_)
        // `watch_keys` handles these reads, which belong to no namespace.
        | Op::NamespaceLives { .. }
        | Op::Namespaces { .. }
        | Op::NamespaceWrite(_)
        | Op::NodeCopies { .. }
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
        | Op::AtIndex { .. }
 | Op::RetiredInstanceDelta(_)
        // Transactions never block, not even if they only read.
        | Op::RangeTxn(_)
        | Op::Txn(_) => Vec::new(),
    }
}

/// Returns this key. Also returns the key of the nodes table if the read filters by metadata of
/// nodes.
fn with_nodes(meta: &NameMap, key: WatchedData) -> Vec<WatchedData> {
    match meta.is_empty() {
        true => vec![key],
        false => vec![key, WatchedData::Table(Table::Nodes)],
    }
}
