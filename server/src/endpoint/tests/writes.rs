//! Tests of writes on the leader.

use model::Name;
use model::acl::Access;
use model::backend::{Backend, BackendControl as _};
use model::command::{Command, RegisterV1, Rejection};
use model::row::{CheckV1, CoordinateV1, NodeCoordinateV1, Status};
use model::rpc::{AutopilotWrite, CoordinateUpdate, KvWrite, NewSession, Registration, TxnOp};
use model::txn::{KvTxnV1, KvVerbV1, TxnOpV1};
use tokio::time::timeout;

use super::super::fake::rows;
use super::*;
use crate::acl::RequiredPermission;
use crate::consensus::Proposal;
use crate::endpoint::write::txn;

fn new_session(ttl: &str) -> Op {
    Op::SessionCreate(NewSession {
        name: "".into(),
        node: "n1".into(),
        lock_delay_ns: 0,
        behavior: "delete".into(),
        ttl: ttl.into(),
        node_checks: Some(vec![]),
        service_checks: None,
        checks: vec![],
    })
}

fn registration(name: &str, n: u8) -> Op {
    Op::Register(Box::new(Registration {
        node: rows::node(name, n),
        skip_node_update: false,
        services: vec![rows::service(name, "web", "web")],
        checks: vec![rows::check(name, "alive", "web")],
    }))
}

async fn backend() -> (TestEndpoint, LocalBackend) {
    let stage = TestEndpoint::leading();
    let backend = LocalBackend::new(Arc::clone(&stage.endpoint), NodeId([8; 16]));
    let registered = backend.ask(Request::new(registration("n1", 1))).await;
    assert!(matches!(registered, Ok(Reply { body: Body::Done, .. })), "{registered:?}");
    stage.duties.timers.begin(&[], Instant::now());
    (stage, backend)
}

async fn write(backend: &LocalBackend, op: Op) -> Result<Body, RpcError> {
    backend.ask(Request::new(op)).await.map(|reply| reply.body)
}

fn acquire(session: &str) -> Op {
    let (key, value) = (Bytes::from_static(b"my-key"), Bytes::copy_from_slice(session.as_bytes()));
    Op::Kv(KvWrite::Acquire { key, value, flags: 0, session: session.into() })
}

#[tokio::test(start_paused = true)]
async fn one_of_many_gets_the_lock() {
    let (_stage, backend) = backend().await;
    let mut held = Vec::new();
    for _ in 0..10 {
        let Ok(Body::Session(id)) = write(&backend, new_session("10s")).await else {
            panic!("a session is created");
        };
        held.push(write(&backend, acquire(&id.to_string())).await);
    }
    assert_eq!(held.iter().filter(|held| **held == Ok(Body::Bool(true))).count(), 1);
    assert_eq!(held.iter().filter(|held| **held == Ok(Body::Bool(false))).count(), 9);
    let invalid = write(&backend, acquire("nonsense")).await.expect_err("refused");
    assert_eq!(invalid, RpcError::Rejected(Rejection::InvalidSession("nonsense".into())));
}

#[tokio::test(start_paused = true)]
async fn a_retried_creation_makes_one_session_and_answers_with_its_id() {
    let (stage, backend) = backend().await;
    // The write is applied, but the reply is lost, twice.
    let lost = RpcError::Broken("cut".into());
    *stage.consensus.faults.lock().expect("no panic") = vec![(true, lost.clone()), (true, lost)];
    let Ok(Body::Session(id)) = write(&backend, new_session("10s")).await else {
        panic!("a session is created");
    };
    let sessions = stage.consensus.state().sessions_with_ttl();
    assert_eq!(sessions, [(id, 10_000)]);
}

/// A program that starts together with its agent may request a session before the leader has
/// registered the node.
#[tokio::test(start_paused = true)]
async fn a_session_waits_for_its_node_if_gossip_knows_it() {
    let stage = TestEndpoint::leading();
    let backend = LocalBackend::new(Arc::clone(&stage.endpoint), NodeId([8; 16]));
    let of = |node: &str, checks: &[&str]| {
        let Op::SessionCreate(new) = new_session("") else { panic!("it is one") };
        let checks = checks.iter().map(|check| (*check).into()).collect();
        Op::SessionCreate(NewSession { node: node.into(), node_checks: Some(checks), ..new })
    };
    let register = |health: Status| {
        let check = CheckV1 { status: health, ..rows::check("n1", "serfHealth", "") };
        let (services, checks) = (vec![], vec![check]);
        let node = rows::node("n1", 1);
        let register = RegisterV1 { node, skip_node_update: false, services, checks };
        stage.consensus.apply(proposal(Command::RegisterV1(register)));
    };
    let began = Instant::now();
    let refused = write(&backend, of("stranger", &[])).await;
    assert_eq!(refused, Err(RpcError::Rejected(Rejection::SessionNode)));
    assert_eq!(began.elapsed(), Duration::ZERO, "gossip knows no such member");

    let (plain, healthy) = (of("N1", &[]), of("n1", &["serfHealth"]));
    let mut plain = std::pin::pin!(write(&backend, plain));
    let mut healthy = std::pin::pin!(write(&backend, healthy));
    assert!(timeout(Duration::from_secs(1), &mut plain).await.is_err(), "it waits");
    // The agent has just returned, and the catalog may still list its node as failed.
    register(Status::Critical);
    assert!(matches!(plain.await, Ok(Body::Session(_))));
    assert!(timeout(Duration::from_secs(1), &mut healthy).await.is_err(), "it waits");
    register(Status::Passing);
    assert!(matches!(healthy.await, Ok(Body::Session(_))));

    // If the leader does not update the catalog in time, the client gets the catalog's error.
    register(Status::Critical);
    let refused = write(&backend, of("n1", &["serfHealth"])).await;
    assert!(matches!(refused, Err(RpcError::Rejected(_))), "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn sessions_are_renewed_and_unknown_ones_are_not_found() {
    let (_stage, backend) = backend().await;
    let Ok(Body::Session(id)) = write(&backend, new_session("10s")).await else {
        panic!("a session is created");
    };
    let renew = |id: &str| Op::SessionRenew { id: Name::from(id) };
    let before = backend.ask(Request::new(Op::SessionList)).await.expect("answers").meta.index;
    let upper = id.to_string().to_uppercase();
    let renewed = write(&backend, renew(&upper)).await.expect("renewed");
    assert!(matches!(&renewed, Body::Sessions(list) if list.len() == 1 && list[0].id == id));
    let after = backend.ask(Request::new(Op::SessionList)).await.expect("answers").meta.index;
    assert_eq!(before, after);
    for unknown in ["nonsense", "00000000-0000-4000-8000-000000000000"] {
        let error = write(&backend, renew(unknown)).await.expect_err("unknown");
        assert_eq!(error, RpcError::NotFound(format!("Session id '{unknown}' not found")));
    }
    for gone in [id.to_string(), id.to_string(), "nonsense".to_owned()] {
        let destroy = Op::SessionDestroy { id: gone.into() };
        assert_eq!(write(&backend, destroy).await, Ok(Body::Done));
    }
    assert!(matches!(write(&backend, renew(&id.to_string())).await, Err(RpcError::NotFound(_))));
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_applies_earlier_entries_before_it_refuses_a_write() {
    let (stage, backend) = backend().await;
    let registration = |services, service_id: &str| Registration {
        node: rows::node("n1", 1),
        skip_node_update: false,
        services,
        checks: vec![rows::check("n1", "lives", service_id)],
    };
    let committed = registration(vec![rows::service("n1", "db", "db")], "db");
    stage.consensus.unapplied.lock().expect("no panic").push(Proposal {
        namespace: "default".into(),
        retry: None,
        actor: "".into(),
        reason: "".into(),
        command: Command::RegisterV1(RegisterV1 {
            node: committed.node,
            skip_node_update: false,
            services: committed.services,
            checks: committed.checks,
        }),
    });
    let check = |id| Op::Register(Box::new(registration(vec![], id)));
    assert_eq!(write(&backend, check("db")).await, Ok(Body::Done));
    let refused = write(&backend, check("other")).await.expect_err("there is no such service");
    assert_eq!(refused.to_string(), "Unknown service ID 'other' for check ID 'lives'");
}

#[tokio::test(start_paused = true)]
async fn a_batch_applies_each_on_its_own() {
    let (stage, backend) = backend().await;
    let no_node = Op::Deregister { node: "".into(), service_id: None, check_id: None };
    let id = NodeId([2; 16]);
    let ops = vec![registration("n2", 2), no_node, registration("n2", 2)];
    let Ok(Body::Batch(results)) = write(&backend, Op::AgentWrites { id, ops }).await else {
        panic!("the batch is answered");
    };
    let ok: Vec<bool> = results.iter().map(Result::is_ok).collect();
    assert_eq!(ok, [true, false, true]);
    assert_eq!(stage.consensus.state().nodes("default").len(), 2);
    let long = Op::AgentWrites { id, ops: vec![registration("n2", 2); 2_000] };
    assert!(matches!(write(&backend, long).await, Err(RpcError::Rejected(_))));
}

/// The machine of a node hangs and is replaced by another machine with the same name. After that,
/// the first machine works again.
#[tokio::test(start_paused = true)]
async fn a_node_writes_only_while_its_name_is_its_own() {
    let (stage, backend) = backend().await;
    let health = |status| {
        let check = CheckV1 { status, ..rows::check("n1", "alive", "web") };
        Op::Register(Box::new(Registration {
            node: rows::node("n1", 1),
            skip_node_update: true,
            services: vec![],
            checks: vec![check],
        }))
    };
    let gone = Op::Deregister { node: "n1".into(), service_id: Some("web".into()), check_id: None };
    let write_as = async |id: u8, op: &Op| {
        let ops = vec![op.clone()];
        match write(&backend, Op::AgentWrites { id: NodeId([id; 16]), ops }).await {
            Ok(Body::Batch(mut results)) => results.pop().expect("one result"),
            other => panic!("{other:?}"),
        }
    };
    let status = || stage.consensus.state().check("default", "n1", "alive").map(|c| c.status);
    assert_eq!(write_as(1, &health(Status::Warning)).await, Ok(Body::Done));
    assert_eq!(status(), Some(Status::Warning));
    for op in [&health(Status::Critical), &gone] {
        let refused = write_as(9, op).await.expect_err("another node's").to_string();
        assert!(refused.starts_with("Node name n1 belongs to node 01010101-"), "{refused}");
    }
    assert_eq!(status(), Some(Status::Warning));
    assert_eq!(write_as(1, &gone).await, Ok(Body::Done));
    assert_eq!(status(), None);
    assert_eq!(write_as(1, &registration("n1", 1)).await, Ok(Body::Done));
    let other = Op::AgentWrites { id: NodeId([1; 16]), ops: vec![acquire("x")] };
    assert!(write(&backend, other).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_retried_as_a_whole_after_the_loss_of_the_leader() {
    let (stage, backend) = backend().await;
    *stage.consensus.faults.lock().expect("no panic") = vec![(false, RpcError::NoLeader)];
    let proposed = stage.consensus.proposed();
    let ops = vec![registration("n2", 2), registration("n2", 2)];
    assert_eq!(
        write(&backend, Op::AgentWrites { id: NodeId([2; 16]), ops }).await,
        Ok(Body::Batch(vec![Ok(Body::Done), Ok(Body::Done)]))
    );
    assert_eq!(stage.consensus.proposed(), proposed + 4);
}

#[tokio::test(start_paused = true)]
async fn status_and_configuration_are_answered() {
    let (stage, backend) = backend().await;
    stage.consensus.add_server(NodeId([2; 16]), "n2".into(), fake::address(2)).await.expect("ok");
    stage.consensus.promote(NodeId([2; 16])).await.expect("ok");
    let leader = Body::Address("127.0.0.1:8300".into());
    assert_eq!(write(&backend, Op::StatusLeader).await, Ok(leader));
    let peers = Body::Names(vec!["127.0.0.1:8300".into(), "127.0.0.2:8300".into()]);
    assert_eq!(write(&backend, Op::StatusPeers).await, Ok(peers));
    assert_eq!(write(&backend, Op::Datacenters).await, Ok(Body::Names(vec!["dc1".into()])));
    let Ok(Body::RaftServers { servers, .. }) = write(&backend, Op::RaftConfiguration).await else {
        panic!("the configuration is answered");
    };
    let names: Vec<&str> = servers.iter().map(|server| &*server.node).collect();
    assert_eq!(names, ["n1", "(unknown)"]);
    let unknown = Op::RemovePeer { id: NodeId([7; 16]) };
    let text = write(&backend, unknown).await.expect_err("unknown").to_string();
    assert!(text.ends_with("was not found in the Raft configuration"), "{text}");
    let id = NodeId([2; 16]);
    let counts_as_removed = || stage.duties.recently_removed.contains(id, stage.endpoint.now());
    let refusal = crate::endpoint::rejected("there would be no majority");
    stage.consensus.faults.lock().expect("no panic").push((false, refusal.clone()));
    assert_eq!(write(&backend, Op::RemovePeer { id }).await, Err(refusal));
    assert!(!counts_as_removed());
    assert_eq!(write(&backend, Op::RemovePeer { id }).await, Ok(Body::Done));
    assert!(counts_as_removed());
}

#[tokio::test(start_paused = true)]
async fn a_leaving_leader_hands_over_and_asks_to_be_removed() {
    let stage = TestEndpoint::new(FakePeers::new(|_, _| {
        Box::pin(async {
            let meta = Meta::new(LogIndex(1), Consistency::Default);
            Ok(Reply { meta, body: Body::Done })
        })
    }));
    stage.consensus.lead(Some(1));
    let backend = LocalBackend::new(Arc::clone(&stage.endpoint), NodeId([8; 16]));
    // A single server has no other server to transfer leadership to.
    assert_eq!(backend.leave().await, Ok(()));
    assert!(stage.peers.asked.lock().expect("no panic").is_empty());
    stage.consensus.add_server(NodeId([2; 16]), "n2".into(), fake::address(2)).await.expect("ok");
    stage.consensus.promote(NodeId([2; 16])).await.expect("ok");
    assert_eq!(backend.leave().await, Ok(()));
    let asked = stage.peers.asked.lock().expect("no panic");
    assert_eq!(asked[0].0, fake::address(2));
    assert_eq!(asked[0].1.op, Op::RemovePeer { id: fake::US });
    assert!(stage.endpoint.is_leaving());
}

#[tokio::test(start_paused = true)]
async fn the_link_reports_a_new_leader() {
    let stage = TestEndpoint::new(FakePeers::silent());
    let backend = LocalBackend::new(Arc::clone(&stage.endpoint), NodeId([8; 16]));
    let link = backend.link();
    let mut changed = backend.link_changed(link);
    assert!(!link.leader_known && futures_util::FutureExt::now_or_never(&mut changed).is_none());
    stage.consensus.lead(Some(2));
    changed.await;
    assert!(backend.link().leader_known);
    let stats = backend.stats();
    assert_eq!(stats["consul"]["leader"], "false");
    assert_eq!(stats["consul"]["leader_addr"], "127.0.0.2:8300");
}

fn txn_op(verb: KvVerbV1, key: &'static str) -> TxnOp {
    TxnOp::Do(TxnOpV1::Kv(KvTxnV1 {
        verb,
        key: Bytes::from_static(key.as_bytes()),
        value: Bytes::from_static(b"x"),
        flags: 0,
        index: LogIndex::ZERO,
        session: "".into(),
    }))
}

#[tokio::test(start_paused = true)]
async fn a_transaction_is_checked_completely_and_applied_once() {
    let (stage, backend) = backend().await;
    let applied = stage.consensus.state().applied();
    // All invalid operations are reported, and no log entry is written.
    let ops = vec![
        txn_op(KvVerbV1::Set, "a"),
        TxnOp::Wrong(false, "unknown KV operation: odd".into()),
        txn_op(KvVerbV1::Set, ""),
    ];
    let Ok(Body::Txn(Err(errors))) = write(&backend, Op::Txn(ops)).await else {
        panic!("refused");
    };
    let found: Vec<_> = errors.iter().map(|error| (error.op_index, &*error.what)).collect();
    assert_eq!(found, [(1, "unknown KV operation: odd"), (2, "Must provide key")]);
    assert_eq!(stage.consensus.state().applied(), applied);

    // The transaction is applied, but the reply is lost. The retry must return the first result
    // instead of failing on its own change.
    let lost = RpcError::Broken("cut".into());
    *stage.consensus.faults.lock().expect("no panic") = vec![(true, lost)];
    let ops = vec![txn_op(KvVerbV1::Cas, "a"), txn_op(KvVerbV1::Get, "a")];
    let done = write(&backend, Op::Txn(ops)).await;
    assert!(matches!(&done, Ok(Body::Txn(Ok(results))) if results.len() == 2), "{done:?}");
    let ops = vec![txn_op(KvVerbV1::Get, "a"), txn_op(KvVerbV1::CheckNotExists, "b")];
    let done = write(&backend, Op::Txn(ops)).await;
    assert!(matches!(&done, Ok(Body::Txn(Ok(results))) if results.len() == 1), "{done:?}");

    let many = vec![txn_op(KvVerbV1::Set, "a"); 129];
    let refused = write(&backend, Op::Txn(many)).await.expect_err("too many").to_string();
    assert_eq!(refused, "Transaction contains too many operations (129 > 128)");
}

#[tokio::test(start_paused = true)]
async fn a_lock_delay_is_reported_together_with_other_errors() {
    let (_stage, backend) = backend().await;
    let mut session = new_session("10s");
    if let Op::SessionCreate(session) = &mut session {
        session.lock_delay_ns = 15_000_000_000;
    }
    let Ok(Body::Session(id)) = write(&backend, session).await else {
        panic!("a session is created");
    };
    assert_eq!(write(&backend, acquire(&id.to_string())).await, Ok(Body::Bool(true)));
    write(&backend, Op::SessionDestroy { id: id.to_string().into() }).await.expect("destroyed");
    let delay = "failed to lock key \"my-key\" due to lock delay";
    for (other, wanted) in [
        (txn_op(KvVerbV1::Set, "a"), vec![(1, delay)]),
        (txn_op(KvVerbV1::Lock, ""), vec![(0, "Must provide key"), (1, delay)]),
    ] {
        let ops = vec![other, txn_op(KvVerbV1::Lock, "my-key")];
        let Ok(Body::Txn(Err(errors))) = write(&backend, Op::Txn(ops)).await else {
            panic!("refused");
        };
        let found: Vec<_> = errors.iter().map(|error| (error.op_index, &*error.what)).collect();
        assert_eq!(found, wanted);
    }
}

/// Allows reading everything, but writing only the key `mine`.
fn only_mine(need: &RequiredPermission<'_>) -> Result<(), RpcError> {
    match need {
        RequiredPermission::Permission(_, Access::Write, key) if *key != b"mine" => {
            Err(RpcError::PermissionDenied("lacks 'key:write'".into()))
        }
        _ => Ok(()),
    }
}

#[test]
fn each_operation_is_authorised_for_itself() {
    let mut ops = [
        txn_op(KvVerbV1::Set, "mine"),
        txn_op(KvVerbV1::Get, "other"),
        txn_op(KvVerbV1::Delete, "other"),
        txn_op(KvVerbV1::CheckNotExists, "other"),
    ];
    let errors =
        txn::check(&mut ops, 8, only_mine, &state::State::default(), "default").expect("a list");
    let found: Vec<_> = errors.iter().map(|error| (error.op_index, &*error.what)).collect();
    let denied = "Permission denied: lacks 'key:write'";
    assert_eq!(found, [(2, denied), (3, denied)]);
}

#[tokio::test(start_paused = true)]
async fn nodes_send_coordinates_and_learn_whether_they_are_registered() {
    let (stage, backend) = backend().await;
    let update = |node: &str, height| {
        let coordinate = CoordinateV1 { height, ..CoordinateV1::default() };
        let row = NodeCoordinateV1 { node: node.into(), segment: "".into(), coordinate };
        Op::CoordinateUpdate(Box::new(CoordinateUpdate { row, soon: false }))
    };
    assert_eq!(write(&backend, update("N1", 1.0)).await, Ok(Body::Bool(true)));
    assert_eq!(write(&backend, update("n2", 1.0)).await, Ok(Body::Bool(false)));
    let refused = write(&backend, update("n1", f64::NAN)).await.expect_err("no place");
    assert_eq!(refused.to_string(), "invalid coordinate");
    // The node is registered, but this new leader has not applied the log entry yet.
    let Op::Register(n2) = registration("n2", 2) else { panic!("a registration") };
    let register =
        RegisterV1 { node: n2.node, skip_node_update: false, services: vec![], checks: vec![] };
    let unapplied = proposal(Command::RegisterV1(register));
    stage.consensus.unapplied.lock().expect("no panic").push(unapplied);
    assert_eq!(write(&backend, update("n2", 1.0)).await, Ok(Body::Bool(true)));
    // A server has the initial coordinate until it sends its own.
    let Ok(Body::CoordinateMaps(maps)) = write(&backend, Op::CoordinateMaps).await else {
        panic!("maps")
    };
    assert_eq!((maps.len(), &*maps[0].datacenter, maps[0].servers.len()), (1, "dc1", 1));
    assert_eq!(maps[0].servers[0].coordinate, CoordinateV1::default());
}

#[tokio::test(start_paused = true)]
async fn operations_that_cannot_be_sorted_are_refused_and_not_executed() {
    let (stage, backend) = backend().await;
    let proposed = stage.consensus.proposed();
    for op in [Op::SessionDestroy { id: "x".into() }, Op::SnapshotRestore, Op::StatusLeader] {
        let near = Op::Nearest { to: "n1".into(), op: Box::new(op) };
        let refused = write(&backend, near).await.expect_err("refused");
        assert_eq!(refused.to_string(), "this operation does not read tables");
    }
    assert_eq!(stage.consensus.proposed(), proposed);
}

#[tokio::test(start_paused = true)]
async fn autopilots_configuration_can_be_replaced_as_read_before_the_leader_wrote_it() {
    let (_stage, backend) = backend().await;
    let read = write(&backend, Op::AutopilotConfiguration).await;
    let Ok(Body::Autopilot(Some(row))) = read else { panic!("a configuration: {read:?}") };
    assert_eq!(row.modify_index, LogIndex::ZERO);
    let configure = || Op::AutopilotConfigure {
        configuration: Box::new(AutopilotWrite((*row).clone())),
        cas: Some(row.modify_index),
    };
    assert_eq!(write(&backend, configure()).await, Ok(Body::Bool(true)));
    assert_eq!(write(&backend, configure()).await, Ok(Body::Bool(false)), "it is another one now");
}
