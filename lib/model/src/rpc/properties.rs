//! The properties of an operation that agents and servers need without running it.

use super::{Op, TxnOp};
use crate::client_lease::LeaseOp;
use crate::config_entry::ConfigEntryRead;
use crate::history::HistoryOp;
use crate::instance::InstanceOp;
use crate::traffic::TrafficOp;
use crate::undo::UndoOp;
use crate::znode::ZnodeOp;

/// The properties of an [`Op`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpProperties {
    /// Whether the operation changes something. Such an operation must reach the leader and be
    /// applied only once.
    pub is_write: bool,
    /// Whether the operation finds services or nodes. Agents keep the last answers to these, for
    /// times in which no server can be reached.
    pub is_discovery: bool,
}

const DISCOVERY: OpProperties = OpProperties { is_write: false, is_discovery: true };
const WRITE: OpProperties = OpProperties { is_write: true, is_discovery: false };
const OTHER: OpProperties = OpProperties { is_write: false, is_discovery: false };

impl Op {
    /// Returns the properties of this operation. The match has no wildcard, so a new operation does
    /// not compile until it states them.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub fn properties(&self) -> OpProperties {
        match self {
            Op::Nodes { .. }
            | Op::Services { .. }
            | Op::AllInstances { .. }
            | Op::ServiceNodes { .. }
            | Op::NodeServices { .. }
            | Op::HealthService { .. }
            | Op::HealthNode { .. }
            | Op::HealthChecks { .. }
            | Op::HealthState { .. }
            | Op::FullNodes { .. }
            | Op::CatalogSummary(_)
            | Op::Filtered(_)
            | Op::Datacenters
            | Op::AddressOwner { .. }
            | Op::PreparedQueryExecute(_) => DISCOVERY,
            Op::ConfigEntryRead(ConfigEntryRead::Chain(_)) => DISCOVERY,
            // Servers refuse anything but a read inside this operation.
            Op::Nearest { op, .. } => OpProperties { is_write: false, ..op.properties() },
            Op::AppConfig(op) => OpProperties { is_write: op.is_write(), ..OTHER },
            Op::RangeTxn(txn) => OpProperties { is_write: txn.is_write(), ..OTHER },
            Op::History(op) => {
                let is_write = matches!(**op, HistoryOp::Write(_) | HistoryOp::EnableRecent(_));
                OpProperties { is_write, ..OTHER }
            }
            Op::ClientLease(op) => OpProperties { is_write: op.is_write(), ..OTHER },
            Op::ClientInstances(op) => match &**op {
                InstanceOp::Read { read, .. } if read.is_discovery() => DISCOVERY,
                InstanceOp::Read { .. } => OTHER,
                InstanceOp::Write(..) | InstanceOp::RetiredWriteFor(_) | InstanceOp::State(..) => {
                    WRITE
                }
            },
            Op::Connect(op) => OpProperties { is_write: op.is_write(), ..OTHER },
            Op::EtcdAuth(op) => OpProperties { is_write: op.is_write(), ..OTHER },
            Op::Znode(op) => OpProperties { is_write: op.is_write(), ..OTHER },
            Op::Traffic(op) => match **op {
                TrafficOp::List | TrafficOp::Rules(None) | TrafficOp::Remote(_) => DISCOVERY,
                TrafficOp::Write(_) => WRITE,
                TrafficOp::Read(_)
                | TrafficOp::Borrow(..)
                | TrafficOp::Rules(Some(_))
                | TrafficOp::Drain
                | TrafficOp::ForServer(..) => OTHER,
            },
            Op::Txn(ops) if ops.iter().any(TxnOp::is_write) => WRITE,
            Op::Register(_)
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
            | Op::AutopilotConfigure { .. }
            | Op::CoordinateUpdate(_)
            | Op::PreparedQueryWrite(_)
            | Op::AclWrite(_)
            | Op::ConfigEntryWrite(_)
            | Op::NamespaceWrite(_)
            | Op::LeaseCreate(_)
            | Op::LeaseRenew { .. }
            | Op::LeaseRevoke { .. }
            | Op::DeregisterEverywhere { .. } => WRITE,
            // None of these changes can be retried, so they need nothing that a write gets.
            Op::SnapshotRestore | Op::EventFire(_) | Op::Undo(_) => OTHER,
            Op::KvGet { .. }
            | Op::KvList { .. }
            | Op::KvKeys { .. }
            | Op::KvExport { .. }
            | Op::AtIndex { .. }
            | Op::RetiredInstanceDelta(_)
            | Op::LockedKeys { .. }
            | Op::LockQueue { .. }
            | Op::SessionGet { .. }
            | Op::SessionList
            | Op::SessionsOfNode { .. }
            | Op::StatusLeader
            | Op::StatusPeers
            | Op::ServerStatus
            | Op::Diagnosis(_)
            | Op::Primary(_)
            | Op::RaftConfiguration
            | Op::AutopilotConfiguration
            | Op::AutopilotState
            | Op::SnapshotSave
            | Op::Txn(_)
            | Op::ConnectRoots
            | Op::Coordinates
            | Op::CoordinatesOfNode { .. }
            | Op::CoordinateMaps
            | Op::Usage
            | Op::PreparedQueries
            | Op::PreparedQuery { .. }
            | Op::PreparedQueryExplain { .. }
            | Op::PreparedQueryRemote(_)
            | Op::AclRead(_)
            | Op::AgentCertificate(_)
            | Op::ConfigEntryRead(_)
            | Op::Namespaces { .. }
            | Op::NodeCopies { .. }
            | Op::NamespaceLives { .. }
            | Op::Timeline(_)
            | Op::CatalogHealth => OTHER,
        }
    }

    /// Whether only the reply has a body, so that the request can be sent again.
    pub fn is_download(&self) -> bool {
        matches!(self, Op::SnapshotSave | Op::KvExport { .. })
            || matches!(self, Op::Undo(op) if matches!(**op, UndoOp::Download(_) | UndoOp::CopyForServer(_)))
    }

    /// Whether the reply comes only after a whole archive may have been restored.
    pub fn may_restore(&self) -> bool {
        matches!(self, Op::SnapshotRestore)
            || matches!(self, Op::Undo(op) if matches!(**op, UndoOp::Run { .. }))
    }

    /// Whether the operation only restarts the timers of sessions or leases.
    pub fn is_renewal(&self) -> bool {
        matches!(self, Op::SessionRenew { .. } | Op::LeaseRenew { .. })
            || matches!(self, Op::ClientLease(op) if matches!(**op, LeaseOp::Renew(..)))
    }

    /// Returns the number of requests that the operation counts as in rate limits: one for each client
    /// that it is sent for.
    pub fn request_count(&self) -> usize {
        if let Op::Znode(op) = self
            && let ZnodeOp::Combined(batches) = &**op
        {
            return batches.len().max(1);
        }
        1
    }

    /// Short for [`OpProperties::is_write`].
    pub fn is_write(&self) -> bool {
        self.properties().is_write
    }
}
