//! Tests that every operation checks whether the token has the right permission.

use std::net::{IpAddr, Ipv4Addr};

use futures_util::stream;
use model::acl::{AclPolicyInput, AclRead};
use model::config_entry::{ConfigEntryRead, ConfigEntryWrite};
use model::diagnosis::DiagnosisOp;
use model::etcd_auth::{EtcdAuthEditV1, EtcdAuthOp};
use model::gossip::event::UserEvent;
use model::problem_report::ProblemReport;
use model::query::{QueryExecution, QueryWrite, RemoteExecution};
use model::row::{
    AutopilotV1, CoordinateV1, NodeCoordinateV1, PreparedQueryV1, QueryServiceV1, ServiceV1,
};
use model::rpc::{
    AutopilotWrite, CertificateRequest, CoordinateUpdate, KvWrite, LockHolders, NewLease,
    NewSession, Registration, TxnOp,
};
use model::traffic::{TrafficCommandV1, TrafficOp};
use model::txn::{CatalogVerbV1, KvTxnV1, KvVerbV1, TxnOpV1};
use model::undo::UndoOp;
use model::{EventId, Name, NodeId, QueryId};

use super::*;

/// The permissions that a token needs for an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Needs {
    /// Not even the token is checked.
    Nothing,
    /// The token must exist.
    Token,
    Read,
    Write,
}

fn text() -> Name {
    "n1".into()
}

fn registration() -> Registration {
    Registration {
        node: rows::node("n9", 9),
        skip_node_update: false,
        services: vec![rows::service("n9", "web", "web")],
        checks: vec![],
    }
}

fn session() -> NewSession {
    NewSession {
        name: "".into(),
        node: "n1".into(),
        lock_delay_ns: 0,
        behavior: "".into(),
        ttl: "".into(),
        node_checks: Some(vec![]),
        service_checks: None,
        checks: vec![],
    }
}

fn update() -> CoordinateUpdate {
    let coordinate = CoordinateV1::default();
    CoordinateUpdate {
        row: NodeCoordinateV1 { node: text(), segment: "".into(), coordinate },
        soon: true,
    }
}

fn event() -> UserEvent {
    UserEvent {
        id: EventId([3; 16]),
        name: "deploy".into(),
        payload: "".into(),
        node_filter: "".into(),
        service_filter: "".into(),
        tag_filter: "".into(),
    }
}

fn named_query() -> PreparedQueryV1 {
    PreparedQueryV1 { name: "geo".into(), ..PreparedQueryV1::new(QueryId([5; 16]), "web".into()) }
}

/// Returns what an operation needs, and an example of the next operation. Every operation must be
/// listed here, so these tests do not compile if a new operation is missing.
fn expected(op: &Op) -> (Needs, Option<Op>) {
    let (meta, tags, service) = (Default::default(), vec![], text());
    let (needs, next) = match op {
        Op::KvGet { .. } => (Needs::Read, Op::KvList { prefix: "".into() }),
        Op::KvList { .. } => {
            (Needs::Token, Op::KvKeys { prefix: "".into(), separator: "/".into() })
        }
        Op::KvKeys { .. } => (Needs::Token, Op::SessionGet { id: text() }),
        Op::SessionGet { .. } => (Needs::Token, Op::SessionList),
        Op::SessionList => (Needs::Token, Op::SessionsOfNode { node: text() }),
        Op::SessionsOfNode { .. } => (Needs::Token, Op::Nodes { meta }),
        Op::Nodes { .. } => (Needs::Token, Op::Services { meta }),
        Op::Services { .. } => (Needs::Token, Op::AllInstances { meta }),
        Op::AllInstances { .. } => {
            (Needs::Token, Op::ServiceNodes { service, tags, meta, connect: true })
        }
        Op::ServiceNodes { .. } => (Needs::Token, Op::NodeServices { node: text() }),
        Op::NodeServices { .. } => {
            (Needs::Token, Op::HealthService { service, tags, meta, connect: false })
        }
        Op::HealthService { connect: false, .. } => {
            (Needs::Token, Op::HealthService { service, tags, meta, connect: true })
        }
        Op::HealthService { .. } => (Needs::Read, Op::HealthNode { node: text() }),
        Op::HealthNode { .. } => (Needs::Token, Op::HealthChecks { service, meta }),
        Op::HealthChecks { .. } => (Needs::Token, Op::HealthState { state: None, meta }),
        Op::HealthState { .. } => (Needs::Token, Op::StatusLeader),
        Op::StatusLeader => (Needs::Nothing, Op::StatusPeers),
        Op::StatusPeers => (Needs::Nothing, Op::ServerStatus),
        Op::ServerStatus => (Needs::Nothing, DiagnosisOp::Survey.into()),
        Op::Diagnosis(DiagnosisOp::Survey) => (Needs::Token, DiagnosisOp::Namesakes(text()).into()),
        Op::Diagnosis(DiagnosisOp::Namesakes(_)) => {
            (Needs::Token, DiagnosisOp::BlockedNodes.into())
        }
        Op::Diagnosis(DiagnosisOp::BlockedNodes) => (Needs::Token, DiagnosisOp::Report.into()),
        Op::Diagnosis(DiagnosisOp::Report) => (Needs::Read, DiagnosisOp::Gossip.into()),
        Op::Diagnosis(DiagnosisOp::Gossip) => (Needs::Read, DiagnosisOp::Problems.into()),
        Op::Diagnosis(DiagnosisOp::Problems) => (Needs::Read, DiagnosisOp::OwnProblems.into()),
        Op::Diagnosis(DiagnosisOp::OwnProblems) => (Needs::Read, DiagnosisOp::AgentProblems.into()),
        Op::Diagnosis(DiagnosisOp::AgentProblems) => {
            let id = model::NodeId([1; 16]);
            let report = ProblemReport { node: text(), id, problems: Vec::new() };
            (Needs::Token, DiagnosisOp::ReportProblems(Box::new(report)).into())
        }
        Op::Diagnosis(DiagnosisOp::ReportProblems(_)) => (Needs::Write, Op::Datacenters),
        Op::Datacenters => (Needs::Nothing, Op::RaftConfiguration),
        Op::RaftConfiguration => (Needs::Read, Op::Register(Box::new(registration()))),
        Op::Register(_) => {
            (Needs::Write, Op::Deregister { node: text(), service_id: None, check_id: None })
        }
        Op::Deregister { .. } => (Needs::Write, Op::Kv(KvWrite::Delete { key: "a".into() })),
        Op::Kv(KvWrite::DeleteTree { .. }) => (Needs::Write, Op::SessionCreate(session())),
        Op::Kv(_) => (Needs::Write, Op::Kv(KvWrite::DeleteTree { prefix: "a".into() })),
        Op::SessionCreate(_) => (Needs::Write, Op::MarkedSessionCreate(session())),
        Op::MarkedSessionCreate(_) => (Needs::Write, Op::SessionDestroy { id: SESSION.into() }),
        Op::SessionDestroy { .. } => (Needs::Write, Op::SessionRenew { id: SESSION.into() }),
        Op::SessionRenew { .. } => (Needs::Write, Op::TransferLeader { to: None }),
        Op::TransferLeader { .. } => (Needs::Write, Op::RemovePeer { id: NodeId([7; 16]) }),
        Op::RemovePeer { .. } => (Needs::Write, Op::AutopilotConfiguration),
        Op::RetiredBatch(never) | Op::RetiredInstanceDelta(never) => match *never {},
        Op::AutopilotConfiguration => (Needs::Read, Op::AutopilotState),
        Op::AutopilotState => {
            let configuration = Box::new(AutopilotWrite(AutopilotV1::default()));
            (Needs::Read, Op::AutopilotConfigure { configuration, cas: None })
        }
        Op::AutopilotConfigure { .. } => (Needs::Write, Op::SnapshotSave),
        Op::SnapshotSave => (Needs::Write, Op::KvExport { prefix: "a".into() }),
        Op::KvExport { .. } => (Needs::Token, UndoOp::Snapshots.into()),
        Op::Undo(op) if **op == UndoOp::Snapshots => {
            (Needs::Write, UndoOp::Versions { key: "a".into(), up_to: None, limit: 1 }.into())
        }
        Op::Undo(op) if matches!(**op, UndoOp::Versions { .. }) => {
            (Needs::Write, UndoOp::List(None).into())
        }
        Op::Undo(_) => (Needs::Token, model::timeline::TimelineRead::default().into()),
        Op::Timeline(_) | Op::AgentAction(_) => (Needs::Token, Op::SnapshotRestore),
        Op::SnapshotRestore => (Needs::Write, Op::Txn(vec![])),
        Op::Txn(_) => (Needs::Token, Op::ConnectRoots),
        Op::ConnectRoots => (Needs::Nothing, Op::Coordinates),
        Op::Coordinates => (Needs::Token, Op::CoordinatesOfNode { node: text() }),
        Op::CoordinatesOfNode { .. } => (Needs::Token, Op::CoordinateMaps),
        Op::CoordinateMaps => (Needs::Nothing, Op::CoordinateUpdate(Box::new(update()))),
        Op::CoordinateUpdate(_) => {
            (Needs::Write, Op::Nearest { to: text(), op: Box::new(Op::Nodes { meta }) })
        }
        Op::Nearest { .. } => {
            let nodes = Op::Nodes { meta: Default::default() };
            let read = model::catalog::filtered::FilteredRead::new(&nodes, "Node == a", "dc1");
            (Needs::Token, Op::Filtered(Box::new(read.expect("supported"))))
        }
        Op::Filtered(_) => (Needs::Token, Op::EventFire(Box::new(event()))),
        Op::EventFire(_) => (Needs::Write, Op::Usage),
        Op::Usage => (Needs::Read, Op::AgentWrites { id: NodeId([1; 16]), ops: vec![] }),
        Op::AgentWrites { .. } => {
            (Needs::Token, Op::AddressOwner { address: IpAddr::V4(Ipv4Addr::LOCALHOST) })
        }
        Op::AddressOwner { .. } => (Needs::Token, Op::PreparedQueries),
        Op::PreparedQueries => (Needs::Token, Op::PreparedQuery { id: QUERY.into() }),
        Op::PreparedQuery { .. } => {
            let write = QueryWrite::Create(named_query());
            (Needs::Read, Op::PreparedQueryWrite(Box::new(write)))
        }
        Op::PreparedQueryWrite(_) => {
            let run = QueryExecution { query: "geo".into(), ..QueryExecution::default() };
            (Needs::Write, Op::PreparedQueryExecute(Box::new(run)))
        }
        Op::PreparedQueryExecute(_) => {
            (Needs::Token, Op::PreparedQueryExplain { query: "geo".into() })
        }
        Op::PreparedQueryExplain { .. } => {
            let service = QueryServiceV1 { service, ..QueryServiceV1::default() };
            let remote = RemoteExecution { service, dns_ttl: "".into(), limit: 0 };
            (Needs::Read, Op::PreparedQueryRemote(Box::new(remote)))
        }
        Op::PreparedQueryRemote(_) => {
            let request = CertificateRequest {
                node: text(),
                csr: Default::default(),
                dns_names: vec![],
                addresses: vec![],
            };
            (Needs::Token, Op::AgentCertificate(Box::new(request)))
        }
        Op::AclRead(read) => return expected_of_read(read),
        Op::AclWrite(_) => return (Needs::Write, None),
        Op::AgentCertificate(_) => {
            let (kind, name) = ("service-defaults".into(), "web".into());
            (Needs::Write, Op::ConfigEntryRead(ConfigEntryRead::One { kind, name }))
        }
        Op::ConfigEntryRead(ConfigEntryRead::One { .. }) => {
            (Needs::Read, Op::ConfigEntryRead(ConfigEntryRead::All))
        }
        Op::ConfigEntryRead(_) => {
            let json = SecretV1(r#"{"Kind":"service-defaults","Name":"web"}"#.into());
            let write = ConfigEntryWrite::Put { json, cas: None };
            (Needs::Token, Op::ConfigEntryWrite(Box::new(write)))
        }
        Op::ConfigEntryWrite(_) => {
            let new = NewLease { ttl_ms: 30_000, registration: registration() };
            (Needs::Write, Op::LeaseCreate(Box::new(new)))
        }
        Op::LeaseCreate(_) => (Needs::Write, Op::LeaseRenew { id: LEASE.into() }),
        Op::LeaseRenew { .. } => (Needs::Write, Op::LeaseRevoke { id: LEASE.into() }),
        Op::LeaseRevoke { .. } => {
            (Needs::Write, Op::DeregisterEverywhere { node: text(), service_id: "web".into() })
        }
        Op::DeregisterEverywhere { .. } => (Needs::Write, Op::FullNodes { node: Some(text()) }),
        Op::FullNodes { .. } => {
            (Needs::Token, Op::CatalogSummary(model::catalog::summary::SummaryScope::Health))
        }
        Op::CatalogSummary(_) => {
            (Needs::Token, Op::NodeCopies { node: "n1".into(), rows_of: None })
        }
        Op::NodeCopies { .. } => {
            (Needs::Write, Op::NamespaceLives { node: "n1".into(), names: Vec::new() })
        }
        Op::NamespaceLives { .. } => (Needs::Write, TrafficOp::List.into()),
        Op::Traffic(op) => match **op {
            TrafficOp::List => (Needs::Token, TrafficOp::Read(service).into()),
            TrafficOp::Read(_) => (Needs::Read, TrafficOp::Borrow(service, vec![]).into()),
            TrafficOp::Borrow(..) => {
                (Needs::Read, TrafficOp::Write(TrafficCommandV1::Delete(service, None)).into())
            }
            TrafficOp::Write(_) => (Needs::Write, TrafficOp::Rules(None).into()),
            TrafficOp::Rules(None) => (Needs::Token, TrafficOp::Rules(Some(service)).into()),
            TrafficOp::Rules(Some(_)) => (Needs::Read, Op::CatalogHealth),
            TrafficOp::Drain | TrafficOp::Remote(_) | TrafficOp::ForServer(..) => {
                unreachable!("they need other datacenters, and have tests of their own")
            }
        },
        Op::CatalogHealth => {
            (Needs::Read, Op::LockedKeys { holders: LockHolders::Node(text()), limit: 1 })
        }
        Op::LockedKeys { holders: LockHolders::Node(_), .. } => {
            (Needs::Read, Op::LockedKeys { holders: LockHolders::All, limit: 1 })
        }
        Op::LockedKeys { .. } => (Needs::Token, Op::LockQueue { key: "a".into(), session: None }),
        Op::LockQueue { .. } => (Needs::Read, EtcdAuthOp::Edit(EtcdAuthEditV1::Disable).into()),
        // The module `etcd` tests the other operations of this family.
        Op::EtcdAuth(_) => (Needs::Write, Op::Namespaces { name: None }),
        Op::Namespaces { .. } => {
            let delete = model::command::NamespaceCommandV1::Delete("dev".into());
            (Needs::Token, Op::NamespaceWrite(Box::new(delete)))
        }
        // `tests/api/permissions` has a request for each operation of this family.
        Op::Connect(_) => return (Needs::Token, None),
        // The module `clients` tests these, which the chain of examples leaves out.
        Op::ClientLease(_) | Op::ClientInstances(_) => return (Needs::Token, None),
        // `tests/api/permissions` and `tests/cluster/primary` test this family.
        Op::Primary(_) => return (Needs::Token, None),
        // The module `znodes` tests this family.
        Op::Znode(_) => return (Needs::Token, None),
        Op::NamespaceWrite(_) => {
            let put = model::range::RangeStepV1::Put(model::range::RangePutV1::new("a", "v"));
            (Needs::Write, Op::RangeTxn(model::range::RangeTxnV1::of(put).into()))
        }
        // The module `ranges` tests these families.
        Op::RangeTxn(_) => (Needs::Write, model::history::HistoryOp::Status.into()),
        Op::History(_) => {
            let op = Box::new(Op::KvGet { key: "a".into() });
            (Needs::Read, Op::AtIndex { index: LogIndex(1), op })
        }
        Op::AtIndex { .. } => (Needs::Read, model::appconfig::AppRead::DataKeys.into()),
        // The module `appconfig` tests each operation of this family.
        Op::AppConfig(_) => (Needs::Read, Op::AclRead(AclRead::Identity)),
    };
    (needs, Some(next))
}

fn expected_of_read(read: &AclRead) -> (Needs, Option<Op>) {
    let (needs, next) = match read {
        AclRead::Identity => {
            let request =
                model::acl::GrantRequest { node: model::NodeId([1; 16]), agent_key: [2; 32] };
            (Needs::Token, AclRead::Grants(Box::new(request)))
        }
        AclRead::Grants(_) => (Needs::Token, AclRead::Recheck(Box::default())),
        AclRead::Recheck(_) => (Needs::Nothing, AclRead::MayRegister { service: text() }),
        AclRead::MayRegister { .. } => (Needs::Token, AclRead::SignedInUser),
        AclRead::SignedInUser => (Needs::Token, AclRead::IdentityWithout(Vec::new())),
        AclRead::IdentityWithout(_) => (Needs::Token, AclRead::Replication),
        AclRead::Replication => {
            (Needs::Nothing, AclRead::Token { accessor: text(), expanded: true })
        }
        AclRead::Token { .. } => (Needs::Read, AclRead::Tokens(Default::default())),
        AclRead::Tokens(_) => (Needs::Read, AclRead::Policy { id: text() }),
        AclRead::Policy { .. } => (Needs::Read, AclRead::PolicyNamed { name: text() }),
        AclRead::PolicyNamed { .. } => (Needs::Read, AclRead::Policies),
        AclRead::Policies => (Needs::Read, AclRead::Role { id: text() }),
        AclRead::Role { .. } => (Needs::Read, AclRead::RoleNamed { name: text() }),
        AclRead::RoleNamed { .. } => (Needs::Read, AclRead::Roles { policy: "".into() }),
        AclRead::Roles { .. } => (Needs::Read, AclRead::AuthMethod { name: text() }),
        AclRead::AuthMethod { .. } => (Needs::Read, AclRead::AuthMethods),
        AclRead::AuthMethods => (Needs::Read, AclRead::BindingRule { id: text() }),
        AclRead::BindingRule { .. } => {
            (Needs::Read, AclRead::BindingRules { auth_method: "".into() })
        }
        AclRead::BindingRules { .. } => (Needs::Read, AclRead::User { name: text() }),
        AclRead::User { .. } => (Needs::Read, AclRead::Members { namespace: "shop".into() }),
        AclRead::Members { .. } => (Needs::Read, AclRead::Users),
        // The module `users` tests logins.
        AclRead::Users | AclRead::Login { .. } | AclRead::SigningToken { .. } => {
            (Needs::Read, AclRead::OidcMethods)
        }
        // These reads need no permission. The module `tokens` tests `OwnToken`.
        AclRead::OidcMethods | AclRead::OwnToken { .. } => {
            let write = AclWrite::PolicyCreate(AclPolicyInput::default());
            return (Needs::Nothing, Some(Op::AclWrite(Box::new(write))));
        }
    };
    (needs, Some(Op::AclRead(next)))
}

const SESSION: &str = "04040404-0404-0404-0404-040404040404";
const QUERY: &str = "05050505-0505-0505-0505-050505050505";
const LEASE: &str = "06060606-0606-0606-0606-060606060606";

/// A leader with the objects that the examples use.
pub(super) fn full_stage() -> TestEndpoint {
    use model::command::{LeaseCommandV1, PreparedQueryCommandV1};
    use model::row::SessionV1;
    use model::{LeaseId, SessionId};
    let stage = stage();
    register(&stage, 1, "web");
    let session = SessionV1::new(SessionId([4; 16]), "n1".into());
    apply(&stage, Command::SessionCreateV1(session));
    let query = PreparedQueryCommandV1::Create(Box::new(named_query()));
    apply(&stage, Command::PreparedQueryV1(query));
    let register = RegisterV1 {
        node: rows::node("n8", 8),
        skip_node_update: false,
        services: vec![rows::service("n8", "web", "web")],
        checks: vec![],
    };
    let lease = LeaseCommandV1::Create {
        id: LeaseId([6; 16]),
        ttl_ms: 30_000,
        owner: Some(id(50)),
        register: Box::new(register),
    };
    apply(&stage, Command::LeaseV1(lease));
    stage
}

fn is_refused(answer: &Result<(), RpcError>) -> bool {
    matches!(
        answer,
        Err(RpcError::PermissionDenied(_) | RpcError::AclNotFound | RpcError::Forbidden(_))
    )
}

#[tokio::test(start_paused = true)]
async fn every_operation_checks_the_token() {
    let mut next = Some(Op::KvGet { key: "a".into() });
    let mut count = 0;
    while let Some(op) = next {
        let (needs, after) = expected(&op);
        for (secret, refused) in [
            ("", matches!(needs, Needs::Read | Needs::Write)),
            ("unknown", needs != Needs::Nothing),
            (EXPIRED, needs != Needs::Nothing),
            (READER, needs == Needs::Write),
            (MANAGER, false),
        ] {
            let stage = full_stage();
            let request = Request { token: secret.into(), ..Request::new(op.clone()) };
            let answer = match op {
                Op::SnapshotSave | Op::SnapshotRestore | Op::KvExport { .. } => {
                    let body = Box::pin(stream::empty());
                    stage.endpoint.exchange(request, Caller::Agent, body).await.map(drop)
                }
                _ => stage.endpoint.ask(request, Caller::Agent, || None).await.map(drop),
            };
            assert_eq!(is_refused(&answer), refused, "{secret:?} {op:?}: {answer:?}");
        }
        (next, count) = (after, count + 1);
    }
    assert!(count > 60, "{count}");
}

fn kv(verb: KvVerbV1, key: &'static str) -> TxnOp {
    let (index, session) = (LogIndex::ZERO, "".into());
    let value = "x".into();
    TxnOp::Do(TxnOpV1::Kv(KvTxnV1 { verb, key: key.into(), value, flags: 0, index, session }))
}

fn service(verb: CatalogVerbV1, id: &str, name: &str) -> TxnOp {
    TxnOp::Do(TxnOpV1::Service(
        verb,
        ServiceV1 { name: name.into(), ..rows::service("n1", id, "") },
    ))
}

#[tokio::test(start_paused = true)]
async fn each_operation_of_a_transaction_needs_its_own_permission() {
    let stage = full_stage();
    let rules = "key_prefix \"a/\" { policy = \"write\" }
                 key \"a/no\" { policy = \"read\" }
                 service \"mine\" { policy = \"write\" }";
    grant(&stage, 9, "token", rules);
    set_key(&stage, "b");
    let ops = vec![
        kv(KvVerbV1::Set, "a/1"),
        kv(KvVerbV1::Set, "b"),
        kv(KvVerbV1::Get, "b"),
        kv(KvVerbV1::DeleteTree, "a/"),
        kv(KvVerbV1::CheckNotExists, "a/no"),
        service(CatalogVerbV1::Set, "mine", "mine"),
        // The instance with this id belongs to the service `web`.
        service(CatalogVerbV1::Set, "web", "mine"),
        service(CatalogVerbV1::Delete, "web", ""),
    ];
    let Body::Txn(Err(errors)) = body(&stage, "token", Op::Txn(ops)).await else {
        panic!("refused");
    };
    let found: Vec<u32> = errors.iter().map(|error| error.op_index).collect();
    assert_eq!(found, [1, 3, 4, 6, 7]);
    let text = format!(
        "Permission denied: token with AccessorID '{}' lacks permission 'key:write' on \"b\"",
        id(9)
    );
    assert_eq!(errors[0].what, text);
    // Unreadable results are left out, in transactions with and without writes.
    for ops in [
        vec![kv(KvVerbV1::Get, "b"), kv(KvVerbV1::Set, "a/1")],
        vec![kv(KvVerbV1::Get, "b"), kv(KvVerbV1::Get, "a/1")],
    ] {
        let Body::Txn(Ok(results)) = body(&stage, "token", Op::Txn(ops)).await else {
            panic!("permitted");
        };
        assert_eq!(results.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn listing_keys_needs_a_permission_if_configured() {
    use model::SessionId;
    use model::row::SessionV1;
    let id = SessionId([1; 16]);
    for (enabled, rules, allowed) in [
        (false, "key_prefix \"a/\" { policy = \"read\" }", true),
        (true, "key_prefix \"a/\" { policy = \"read\" }", false),
        (true, "key_prefix \"a/\" { policy = \"list\" }", true),
    ] {
        let stage = stage_with(|config| config.acl.key_list_policy = enabled);
        grant(&stage, 9, "token", rules);
        for op in [
            Op::KvList { prefix: "a/".into() },
            Op::KvKeys { prefix: "a/".into(), separator: "".into() },
        ] {
            let answer = ask(&stage, "token", op).await;
            assert_eq!(answer.is_ok(), allowed, "{enabled} {rules}: {answer:?}");
        }
        // A request for locked keys names no prefix, so no permission for a prefix can be checked.
        // Instead, the response leaves out the keys that the token may not list.
        register(&stage, 1, "web");
        apply(&stage, Command::SessionCreateV1(SessionV1::new(id, "n1".into())));
        let put = KvPutV1 { key: "a/x".into(), value: "".into(), flags: 0 };
        apply(&stage, Command::KvV1(KvCommandV1::Acquire(put, id)));
        let op = Op::LockedKeys { holders: LockHolders::All, limit: 9 };
        let Body::LockedKeys(rows) = body(&stage, "token", op).await else { panic!("a list") };
        assert_eq!(rows.len(), usize::from(allowed), "{enabled} {rules}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_leaves_without_a_token_but_is_removed_only_by_operators() {
    use crate::endpoint::LocalBackend;
    use model::backend::BackendControl as _;
    // This server is a follower, and forwards the request to the leader.
    let stage = stage();
    stage.consensus.add_server(NodeId([2; 16]), "n2".into(), fake::address(2)).await.expect("ok");
    stage.consensus.promote(NodeId([2; 16])).await.expect("ok");
    stage.consensus.lead(Some(2));
    let removal = Op::RemovePeer { id: fake::US };
    let refused = ask(&stage, "", removal.clone()).await;
    assert!(matches!(refused, Err(RpcError::PermissionDenied(_))), "{refused:?}");
    let asked = || stage.peers.asked.lock().expect("no panic").len();
    assert_eq!(asked(), 0);
    let backend = LocalBackend::new(Arc::clone(&stage.endpoint), NodeId([8; 16]));
    // The fake leader never responds.
    assert!(backend.leave().await.is_err());
    assert!(asked() > 0);

    // The leader removes a server that asks for its own removal.
    stage.consensus.lead(Some(1));
    let request = || Request::new(Op::RemovePeer { id: NodeId([2; 16]) });
    for (caller, removed) in [(Caller::Server, false), (Caller::Leaver, true)] {
        let answer = stage.endpoint.ask(request(), caller, || None).await;
        assert_eq!(answer.is_ok(), removed, "{caller:?} {answer:?}");
    }
}
