//! Rules for each operation: which permission it needs, where it runs, how important it is, and
//! which rate limit applies to it. The matches are exhaustive, so a new operation without a rule or
//! without a permission does not compile.

use model::acl::{Access, AclRead, AclWrite, Resource};
use model::appconfig::AppOp;
use model::client_lease::LeaseOp;
use model::config_entry::ConfigEntryRead;
use model::connect::ConnectOp;
use model::diagnosis::DiagnosisOp;
use model::etcd_auth::{EtcdAuthOp, EtcdAuthRead};
use model::history::HistoryOp;
use model::primary::PrimaryOp;
use model::row::ObjectGroupV1;
use model::rpc::{KvWrite, LockHolders, Op};
use model::traffic::TrafficOp;
use model::undo::UndoOp;
use model::znode::ZnodeOp;

use super::admission::RequestClass;
use super::family::query;
use crate::acl::RequiredPermission;
use crate::client_limits::RequestKind;

/// Where an operation runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OpLocation {
    /// The operation reads tables, on the server that the consistency mode requires. It may be a
    /// blocking read.
    Tables,
    /// The operation runs on the server that receives the request, immediately and even without a
    /// leader.
    Here,
    /// The operation runs on the leader. In the consistency mode `stale`, it runs on the server
    /// that receives the request.
    LeaderUnlessStale,
    /// The operation runs on the leader.
    Leader,
    /// The server that receives the request passes the operation to gossip.
    Gossip,
    /// Like [`OpLocation::LeaderUnlessStale`], for operations with a body; see
    /// [`super::family::archive`].
    Archive,
}

/// Whether a request may be retried if its reply was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    /// The request may always be retried. It is a read, or a write that has no further effect when
    /// repeated.
    Harmless,
    /// The request may be retried if it has a retry stamp, by which the log detects repeated
    /// writes.
    Stamped,
    /// The request may never be retried. A repetition would have a second effect, and the log
    /// cannot detect it.
    Never,
}

/// How the endpoint handles an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OpRule {
    pub(crate) target: OpLocation,
    pub(crate) class: RequestClass,
    pub(crate) again: RetryPolicy,
    /// The kind of the operation for `limits.request_limits`.
    pub(crate) kind: RequestKind,
    /// Whether a stale read stays on a server that uses a relay. Its result could otherwise go back
    /// when the relay fails.
    pub(crate) is_stale_local: bool,
}

impl OpRule {
    fn read() -> Self {
        Self {
            target: OpLocation::Tables,
            class: RequestClass::Read,
            again: RetryPolicy::Harmless,
            kind: RequestKind::Read,
            is_stale_local: false,
        }
    }

    fn read_of_keys() -> Self {
        Self { is_stale_local: true, ..Self::read() }
    }

    /// The rule for cheap requests about the status. Agents choose their server by the responses,
    /// so the server must answer these requests even if it is overloaded.
    fn here() -> Self {
        Self { target: OpLocation::Here, class: RequestClass::Session, ..Self::read().exempt() }
    }

    /// Removes the rate limit. As in Consul, operators can inspect and repair a server that
    /// receives too many requests.
    fn exempt(self) -> Self {
        Self { kind: RequestKind::Exempt, ..self }
    }

    /// Allows retries, because repeating the operation has no further effect.
    fn harmless(self) -> Self {
        Self { again: RetryPolicy::Harmless, ..self }
    }

    fn write() -> Self {
        Self {
            target: OpLocation::Leader,
            class: RequestClass::Write,
            again: RetryPolicy::Stamped,
            kind: RequestKind::Write,
            is_stale_local: false,
        }
    }

    fn session() -> Self {
        Self { class: RequestClass::Session, ..Self::write() }
    }

    fn operator() -> Self {
        Self { again: RetryPolicy::Never, ..Self::session().exempt() }
    }

    fn archive() -> Self {
        Self { target: OpLocation::Archive, ..Self::operator() }
    }
}

pub(crate) fn rule(op: &Op) -> OpRule {
    match op {
        Op::KvGet { .. } | Op::KvList { .. } | Op::KvKeys { .. } => OpRule::read_of_keys(),
        Op::AtIndex { .. }
        | Op::RetiredInstanceDelta(_)
        | Op::SessionGet { .. }
        | Op::SessionList
        | Op::SessionsOfNode { .. }
        | Op::Nodes { .. }
        | Op::Services { .. }
        | Op::AllInstances { .. }
        | Op::ServiceNodes { .. }
        | Op::NodeServices { .. }
        | Op::HealthService { .. }
        | Op::HealthNode { .. }
        | Op::HealthChecks { .. }
        | Op::HealthState { .. }
        | Op::AddressOwner { .. }
        | Op::Coordinates
        | Op::CoordinatesOfNode { .. }
        | Op::PreparedQueries
        | Op::PreparedQuery { .. }
        | Op::PreparedQueryExecute(_)
        | Op::PreparedQueryRemote(_)
        | Op::PreparedQueryExplain { .. }
        | Op::ConfigEntryRead(_)
        | Op::FullNodes { .. }
        | Op::CatalogSummary(_)
        | Op::Filtered(_)
        | Op::CatalogHealth
        | Op::LockedKeys { .. }
        | Op::LockQueue { .. }
        | Op::Namespaces { .. }
        | Op::NodeCopies { .. }
        | Op::NamespaceLives { .. }
        | Op::Timeline(_)
        | Op::ConnectRoots => OpRule::read(),
        // Agents ask for the permissions of their clients' tokens. Without a response, they would
        // use old permissions or the default policy.
        Op::AclRead(AclRead::Identity | AclRead::IdentityWithout(_) | AclRead::Recheck(_))
        | Op::AutopilotConfiguration
        | Op::Usage => OpRule::read().exempt(),
        Op::AclRead(_) => OpRule::read(),
        Op::Connect(op) if op.is_write() => OpRule::write(),
        Op::Connect(op) if op.signs() => OpRule { target: OpLocation::Here, ..OpRule::read() },
        Op::Connect(_) => OpRule::read(),
        Op::EtcdAuth(op) if op.is_write() => OpRule::write(),
        Op::EtcdAuth(_) => OpRule::read(),
        // An inner operation that does not read tables is rejected later, when it runs.
        Op::Nearest { op, .. } => OpRule { target: OpLocation::Tables, ..rule(op) },
        // Only the leader has autopilot's state, which it keeps in memory.
        Op::AutopilotState => OpRule::session().exempt().harmless(),
        Op::AutopilotConfigure { .. } => OpRule::session().exempt(),
        Op::StatusLeader
        | Op::StatusPeers
        | Op::ServerStatus
        | Op::Datacenters
        | Op::CoordinateMaps
        | Op::AgentCertificate(_) => OpRule::here(),
        Op::Diagnosis(DiagnosisOp::Report | DiagnosisOp::OwnProblems) => OpRule::here(),
        // Only the leader has the reports, which it keeps in memory.
        Op::Diagnosis(DiagnosisOp::ReportProblems(_) | DiagnosisOp::AgentProblems) => {
            OpRule { target: OpLocation::Leader, ..OpRule::read() }
        }
        Op::Diagnosis(_) => OpRule { target: OpLocation::Here, ..OpRule::read() },
        Op::RaftConfiguration => {
            OpRule { target: OpLocation::LeaderUnlessStale, ..OpRule::read().exempt() }
        }
        Op::Register(_)
        | Op::Deregister { .. }
        | Op::Kv(_)
        | Op::PreparedQueryWrite(_)
        | Op::AclWrite(_)
        | Op::ConfigEntryWrite(_)
        | Op::NamespaceWrite(_)
        | Op::LeaseCreate(_)
        | Op::DeregisterEverywhere { .. } => OpRule::write(),
        Op::SessionCreate(_)
        | Op::MarkedSessionCreate(_)
        | Op::SessionDestroy { .. }
        | Op::LeaseRevoke { .. } => OpRule::session(),
        // Renewing a session or lease writes no log entry. Repeating the renewal only restarts the
        // timer again. These requests have no rate limit, because a client whose renewal is
        // rejected could lose its locks or services.
        Op::SessionRenew { .. } | Op::LeaseRenew { .. } => OpRule::session().exempt().harmless(),
        // Repeating the update is harmless: an unchanged coordinate is not written again.
        Op::CoordinateUpdate(_) => OpRule::write().harmless(),
        Op::TransferLeader { .. } | Op::RemovePeer { .. } => OpRule::operator(),
        // Agents recognise a repeated event by its id.
        Op::EventFire(_) => OpRule { target: OpLocation::Gossip, ..OpRule::write().harmless() },
        Op::KvExport { .. } => OpRule { target: OpLocation::Archive, ..OpRule::read_of_keys() },
        Op::SnapshotSave => OpRule::archive().harmless(),
        Op::SnapshotRestore => OpRule::archive(),
        Op::Undo(op) => match **op {
            UndoOp::List(_) | UndoOp::Versions { .. } | UndoOp::Room(_) | UndoOp::Gaps => {
                OpRule { target: OpLocation::Leader, ..OpRule::read() }
            }
            UndoOp::Snapshots | UndoOp::OwnFiles | UndoOp::Erasures(_) => {
                OpRule { target: OpLocation::Here, ..OpRule::read() }
            }
            UndoOp::Download(_) | UndoOp::CopyForServer(_) => OpRule::archive().harmless(),
            UndoOp::Run { .. } => {
                OpRule { target: OpLocation::Archive, again: RetryPolicy::Never, ..OpRule::write() }
            }
        },
        Op::AppConfig(op) => match **op {
            AppOp::Read { .. } | AppOp::Search(_) => OpRule::read(),
            AppOp::Write(_) | AppOp::RotateDataKey => OpRule::write(),
            AppOp::RewrapDataKeys
            | AppOp::RetiredReport(_)
            | AppOp::RetiredReportDeliveries(_)
            | AppOp::ReportPresence(_)
            | AppOp::WithdrawReport(_) => OpRule::write().harmless(),
            // Only the leader has the subscribers, which it keeps in memory.
            AppOp::Subscribers(_) | AppOp::RetiredDeliveries(_) | AppOp::Presence(_) => {
                OpRule { target: OpLocation::Leader, ..OpRule::read() }
            }
        },
        Op::History(op) if **op == HistoryOp::Status => OpRule::read().exempt(),
        Op::RangeTxn(_) | Op::History(_) if op.is_write() => OpRule::write(),
        Op::RangeTxn(_) => OpRule::read_of_keys(),
        Op::History(_) => OpRule::read(),
        Op::ClientLease(op) => match **op {
            LeaseOp::Grant { .. } => OpRule::write(),
            LeaseOp::Revoke(_) => OpRule::session(),
            LeaseOp::Renew(..) | LeaseOp::Disconnect(..) => OpRule::session().exempt().harmless(),
            // Only the leader has the timers.
            LeaseOp::Inspect { .. } | LeaseOp::List { .. } => {
                OpRule { target: OpLocation::Leader, ..OpRule::read() }
            }
        },
        Op::ClientInstances(_) if op.is_write() => OpRule::write().harmless(),
        Op::ClientInstances(_) => OpRule::read(),
        Op::Znode(op) => match **op {
            ZnodeOp::Open { .. } | ZnodeOp::Import(_) => OpRule::write(),
            // A client whose session cannot be attached would lose its locks.
            ZnodeOp::Attach { .. } => OpRule::session().exempt(),
            ZnodeOp::Close(_) => OpRule::session(),
            ZnodeOp::Write(_) | ZnodeOp::Combined(_) | ZnodeOp::Mixed(..) => {
                OpRule::write().harmless()
            }
            ZnodeOp::Read(_) => OpRule::read(),
        },
        Op::Traffic(op) => match **op {
            TrafficOp::List
            | TrafficOp::Read(_)
            | TrafficOp::Rules(_)
            | TrafficOp::Drain
            | TrafficOp::Remote(_)
            | TrafficOp::ForServer(..) => OpRule::read(),
            TrafficOp::Write(_) => OpRule::write(),
            // Only the leader has the buckets. Without a response, agents would stop limiting.
            TrafficOp::Borrow(..) => {
                OpRule { target: OpLocation::Leader, ..OpRule::read().exempt() }
            }
        },
        Op::Primary(op) => match **op {
            PrimaryOp::Promote { .. } | PrimaryOp::Follow { .. } => OpRule::operator(),
            _ => OpRule { target: OpLocation::Leader, ..OpRule::read().exempt() },
        },
        Op::Txn(_) if op.is_write() => OpRule::write(),
        Op::Txn(_) => OpRule::read(),
        // Agents write their services and the results of checks in batches. A batch may only
        // contain operations that have no further effect when repeated.
        Op::RetiredBatch(_) | Op::AgentWrites { .. } | Op::AgentAction(_) => OpRule {
            class: RequestClass::Agent,
            again: RetryPolicy::Harmless,
            kind: RequestKind::AgentWrite,
            ..OpRule::write()
        },
    }
}

/// Returns the permission that an operation needs. The server that handles the operation checks it.
pub(crate) fn need(op: &Op) -> RequiredPermission<'_> {
    let operator = |access| RequiredPermission::Permission(Resource::Operator, access, b"");
    match op {
        Op::KvGet { key } | Op::LockQueue { key, .. } => {
            RequiredPermission::Permission(Resource::Key, Access::Read, key)
        }
        Op::KvList { prefix } | Op::KvKeys { prefix, .. } | Op::KvExport { prefix } => {
            RequiredPermission::ListKeys(prefix)
        }
        // A token that may not read a service must not find the service's proxies either.
        Op::HealthService { service, connect: true, .. } => {
            RequiredPermission::Permission(Resource::Service, Access::Read, service.as_bytes())
        }
        Op::Nearest { op, .. } | Op::AtIndex { op, .. } => need(op),
        Op::Filtered(read) => need(&read.op),
        Op::RetiredBatch(never) | Op::RetiredInstanceDelta(never) => match *never {},
        Op::RangeTxn(txn) => RequiredPermission::RangeTxn(txn),
        Op::History(op) => RequiredPermission::History(op),
        // The response also shows which sessions the node has.
        Op::LockedKeys { holders: LockHolders::Node(node), .. } => {
            RequiredPermission::ReadOnNode(Resource::Session, node)
        }
        Op::SessionGet { .. }
        | Op::SessionList
        | Op::SessionsOfNode { .. }
        | Op::Nodes { .. }
        | Op::Services { .. }
        | Op::AllInstances { .. }
        | Op::ServiceNodes { .. }
        | Op::NodeServices { .. }
        | Op::HealthService { .. }
        | Op::HealthNode { .. }
        | Op::HealthChecks { .. }
        | Op::HealthState { .. }
        | Op::AddressOwner { .. }
        | Op::FullNodes { .. }
        | Op::CatalogSummary(_)
        | Op::LockedKeys { .. }
        | Op::Namespaces { .. }
        | Op::Coordinates
        | Op::CoordinatesOfNode { .. }
        | Op::PreparedQueries
        | Op::PreparedQuery { .. }
        | Op::PreparedQueryExecute(_)
        | Op::PreparedQueryRemote(_)
        | Op::PreparedQueryExplain { .. } => RequiredPermission::ValidToken,
        Op::ConfigEntryRead(ConfigEntryRead::One { kind, name }) => {
            RequiredPermission::ReadConfigEntry { kind, name }
        }
        Op::ConfigEntryRead(ConfigEntryRead::Chain(service)) => {
            RequiredPermission::Permission(Resource::Service, Access::Read, service.as_bytes())
        }
        // The permission for a write depends on the content of the entry.
        Op::ConfigEntryRead(_) | Op::ConfigEntryWrite(_) => RequiredPermission::ValidToken,
        // Each operation inside these is authorised separately and has its own error.
        Op::Txn(_) | Op::AgentWrites { .. } | Op::AgentAction(_) => RequiredPermission::ValidToken,
        Op::Timeline(_) => RequiredPermission::ValidToken,
        // These depend on what belongs to a lease, and are checked with `ClientPermissions`.
        Op::ClientLease(_) | Op::ClientInstances(_) => RequiredPermission::ValidToken,
        Op::Znode(op) if matches!(**op, ZnodeOp::Import(_)) => {
            RequiredPermission::Permission(Resource::Acl, Access::Write, b"")
        }
        // Each read and step is checked with `ZnodePermissions`, and has its own error.
        Op::Znode(_) => RequiredPermission::ValidToken,
        // Root certificates are public, and load balancers ask for the leader without a token.
        Op::ConnectRoots
        | Op::StatusLeader
        | Op::StatusPeers
        | Op::ServerStatus
        | Op::Datacenters
        | Op::CoordinateMaps => RequiredPermission::Nothing,
        Op::AutopilotConfiguration
        | Op::Usage
        | Op::CatalogHealth
        | Op::AutopilotState
        | Op::RaftConfiguration => operator(Access::Read),
        Op::Diagnosis(
            DiagnosisOp::Report
            | DiagnosisOp::Gossip
            | DiagnosisOp::Problems
            | DiagnosisOp::OwnProblems,
        ) => operator(Access::Read),
        Op::Diagnosis(DiagnosisOp::ReportProblems(report)) => {
            RequiredPermission::WriteOnNode(Resource::Node, &report.node)
        }
        // The reply has only what the token may read.
        Op::Diagnosis(_) => RequiredPermission::ValidToken,
        Op::Primary(op) => match &**op {
            // Only servers get this far with these.
            PrimaryOp::Status | PrimaryOp::Choice(_) => RequiredPermission::Nothing,
            PrimaryOp::Overview => operator(Access::Read),
            PrimaryOp::Objects(groups) if groups.contains(&ObjectGroupV1::Policies) => {
                RequiredPermission::Permission(Resource::Acl, Access::Read, b"")
            }
            // The handler checks each config entry, and the permission for secrets.
            PrimaryOp::Objects(_) | PrimaryOp::OwnToken => RequiredPermission::ValidToken,
            PrimaryOp::Promote { .. } | PrimaryOp::Follow { .. } | PrimaryOp::HandOver(_) => {
                RequiredPermission::MANAGEMENT
            }
        },
        Op::NamespaceWrite(_) => operator(Access::Write),
        Op::AutopilotConfigure { .. } | Op::TransferLeader { .. } | Op::RemovePeer { .. } => {
            operator(Access::Write)
        }
        Op::Register(registration) => RequiredPermission::Register(registration),
        Op::Deregister { node, service_id, check_id } => RequiredPermission::Deregister {
            node,
            service: service_id.as_deref().unwrap_or_default(),
            check: check_id.as_deref().unwrap_or_default(),
        },
        Op::LeaseCreate(new) => RequiredPermission::Register(&new.registration),
        Op::LeaseRenew { id } | Op::LeaseRevoke { id } => RequiredPermission::Lease(id),
        Op::DeregisterEverywhere { node, service_id } => {
            RequiredPermission::Deregister { node, service: service_id, check: "" }
        }
        Op::Kv(write) => match write {
            KvWrite::Set { key, .. }
            | KvWrite::Cas { key, .. }
            | KvWrite::Acquire { key, .. }
            | KvWrite::AcquireOrWait { key, .. }
            | KvWrite::Release { key, .. }
            | KvWrite::Delete { key }
            | KvWrite::DeleteCas { key, .. } => {
                RequiredPermission::Permission(Resource::Key, Access::Write, key)
            }
            KvWrite::Import(_) => RequiredPermission::MANAGEMENT,
            KvWrite::DeleteTree { prefix } => RequiredPermission::WriteKeysBelow(prefix),
        },
        Op::SessionCreate(session) | Op::MarkedSessionCreate(session) => {
            RequiredPermission::WriteOnNode(Resource::Session, &session.node)
        }
        Op::SessionDestroy { id } | Op::SessionRenew { id } => RequiredPermission::WriteSession(id),
        Op::NodeCopies { node, .. } | Op::NamespaceLives { node, .. } => {
            RequiredPermission::WriteOnNode(Resource::Node, node)
        }
        Op::CoordinateUpdate(update) => {
            RequiredPermission::WriteOnNode(Resource::Node, &update.row.node)
        }
        Op::AgentCertificate(request) => {
            RequiredPermission::WriteOnNode(Resource::Node, &request.node)
        }
        Op::EventFire(event) => RequiredPermission::FireEvent(&event.name),
        // Archives contain all secrets.
        Op::SnapshotSave | Op::SnapshotRestore => RequiredPermission::MANAGEMENT,
        Op::Traffic(op) => {
            let (access, service) = match &**op {
                TrafficOp::List | TrafficOp::Rules(None) | TrafficOp::Remote(_) => {
                    return RequiredPermission::ValidToken;
                }
                TrafficOp::Drain => return RequiredPermission::Nothing,
                // The handler replaces this operation if it accepts it.
                TrafficOp::ForServer(..) => return RequiredPermission::MANAGEMENT,
                TrafficOp::Read(service)
                | TrafficOp::Rules(Some(service))
                | TrafficOp::Borrow(service, _) => (Access::Read, service),
                TrafficOp::Write(command) => match command.service() {
                    Some(service) => (Access::Write, service),
                    None => {
                        return RequiredPermission::Permission(
                            Resource::Operator,
                            Access::Write,
                            b"",
                        );
                    }
                },
            };
            RequiredPermission::Permission(Resource::Service, access, service.as_bytes())
        }
        Op::PreparedQueryWrite(write) => query::need(write),
        Op::Undo(op) => crate::acl::undo::need(op),
        Op::Connect(op) => match &**op {
            ConnectOp::Roots => RequiredPermission::Nothing,
            ConnectOp::Settings
            | ConnectOp::Configure { .. }
            | ConnectOp::SignIntermediate { .. } => operator(Access::Write),
            ConnectOp::SignLeaf { service, .. } => {
                RequiredPermission::Permission(Resource::Service, Access::Write, service.as_bytes())
            }
            ConnectOp::Intentions(read) => RequiredPermission::ReadIntentions(read),
            // The permission can depend on the stored intention.
            ConnectOp::WriteIntention(_) => RequiredPermission::ValidToken,
        },
        Op::AppConfig(op) => RequiredPermission::AppConfig(op),
        Op::AclRead(AclRead::OwnToken { .. } | AclRead::Replication | AclRead::OidcMethods) => {
            RequiredPermission::Nothing
        }
        Op::AclRead(AclRead::Login { .. } | AclRead::Recheck(_)) => RequiredPermission::Nothing,
        // The reply contains the secret of a client's token, which only an agent may learn.
        Op::AclRead(AclRead::SigningToken { node, .. }) => {
            RequiredPermission::WriteOnNode(Resource::Node, node)
        }
        Op::EtcdAuth(op) => match **op {
            EtcdAuthOp::Authenticate(_) | EtcdAuthOp::Read(EtcdAuthRead::Status) => {
                RequiredPermission::Nothing
            }
            EtcdAuthOp::Read(EtcdAuthRead::OwnPermissions) => RequiredPermission::ValidToken,
            // Users and roles can lock all other etcd clients out of the namespace.
            _ => RequiredPermission::WriteKeysBelow(b""),
        },
        Op::AclRead(
            AclRead::Identity
            | AclRead::IdentityWithout(_)
            | AclRead::Grants(_)
            | AclRead::MayRegister { .. },
        ) => RequiredPermission::ValidToken,
        // The handlers of this and of `MemberSet` check whether the token owns the namespace.
        Op::AclRead(AclRead::Members { .. }) => RequiredPermission::ValidToken,
        Op::AclRead(AclRead::SignedInUser) => RequiredPermission::ValidToken,
        Op::AclRead(_) => RequiredPermission::Permission(Resource::Acl, Access::Read, b""),
        Op::AclWrite(write) => match **write {
            AclWrite::Bootstrap { .. }
            | AclWrite::Login { .. }
            | AclWrite::Logout
            | AclWrite::OidcStart(_)
            | AclWrite::OidcCallback(_)
            | AclWrite::PasswordChange { .. } => RequiredPermission::Nothing,
            AclWrite::MemberSet { .. } | AclWrite::SignIn => RequiredPermission::ValidToken,
            _ => RequiredPermission::MANAGEMENT,
        },
    }
}

/// Whether an operation may run in a namespace other than `default`. Coordinates, events, config
/// entries and the objects of access control exist only there.
pub(crate) fn is_namespaced(op: &Op) -> bool {
    matches!(
        op.unordered(),
        Op::KvGet { .. }
            | Op::KvList { .. }
            | Op::KvKeys { .. }
            | Op::KvExport { .. }
            | Op::LockedKeys { .. }
            | Op::Kv(_)
            | Op::Txn(_)
            | Op::RangeTxn(_)
            | Op::History(_)
            | Op::Nodes { .. }
            | Op::Services { .. }
            | Op::AllInstances { .. }
            | Op::ServiceNodes { .. }
            | Op::NodeServices { .. }
            | Op::FullNodes { .. }
            | Op::CatalogSummary(_)
            | Op::HealthService { .. }
            | Op::HealthNode { .. }
            | Op::HealthChecks { .. }
            | Op::HealthState { .. }
            | Op::CatalogHealth
            | Op::ServerStatus
            | Op::AclRead(AclRead::Grants(_) | AclRead::MayRegister { .. })
            | Op::AgentWrites { .. }
            | Op::SessionCreate(_)
            | Op::MarkedSessionCreate(_)
            | Op::SessionDestroy { .. }
            | Op::SessionRenew { .. }
            | Op::SessionGet { .. }
            | Op::SessionList
            | Op::SessionsOfNode { .. }
            | Op::LockQueue { .. }
            | Op::PreparedQueries
            | Op::PreparedQuery { .. }
            | Op::PreparedQueryWrite(_)
            | Op::PreparedQueryExecute(_)
            | Op::PreparedQueryExplain { .. }
            | Op::PreparedQueryRemote(_)
            | Op::Usage
            | Op::Register(_)
            | Op::Deregister { .. }
            | Op::DeregisterEverywhere { .. }
            | Op::LeaseCreate(_)
            | Op::LeaseRenew { .. }
            | Op::LeaseRevoke { .. }
            | Op::ClientLease(_)
            | Op::Traffic(_)
            | Op::ClientInstances(_)
            | Op::Znode(_)
            | Op::AppConfig(_)
            | Op::EtcdAuth(_)
            | Op::Undo(_)
            | Op::Timeline(_)
    )
}
