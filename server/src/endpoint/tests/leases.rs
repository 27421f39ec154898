//! Tests of catalog leases, and of services that are deregistered everywhere.

use std::sync::atomic::Ordering;

use model::backend::Backend;
use model::client_lease::LeaseOp;
use model::command::{LeaseCommandV1, RegisterV1};
use model::gossip::event::GossipEvent;
use model::row::{ClientKindV1, NodeV1};
use model::rpc::{CatalogLease, NewLease, Registration};
use model::{LeaseId, Name};
use tokio::time::timeout;

use super::super::fake::rows;
use super::*;

const TTL_MS: u64 = 30_000;

fn leading() -> (TestEndpoint, LocalBackend) {
    let stage = TestEndpoint::leading();
    stage.duties.leases.begin(&[], Instant::now());
    let backend = LocalBackend::new(Arc::clone(&stage.endpoint), NodeId([8; 16]));
    (stage, backend)
}

async fn write(backend: &LocalBackend, op: Op) -> Result<Body, RpcError> {
    backend.ask(Request::new(op)).await.map(|reply| reply.body)
}

/// Returns the request that registers service `web` on a node with a new lease.
fn create(node: &str, ttl_ms: u64) -> Op {
    create_on(rows::node(node, 6), ttl_ms)
}

fn create_on(node: NodeV1, ttl_ms: u64) -> Op {
    let name = node.name.to_string();
    let registration = Registration {
        node,
        skip_node_update: false,
        services: vec![rows::service(&name, "web", "web")],
        checks: vec![],
    };
    Op::LeaseCreate(Box::new(NewLease { ttl_ms, registration }))
}

fn renew(id: &str) -> Op {
    Op::LeaseRenew { id: id.into() }
}

async fn created(backend: &LocalBackend) -> LeaseId {
    match write(backend, create("external", TTL_MS)).await {
        Ok(Body::Lease(CatalogLease { id, ttl_ms: TTL_MS })) => id,
        other => panic!("{other:?}"),
    }
}

/// Registers service `web` on a node, directly in the state. The node has an agent if it has the
/// check `serfHealth`.
fn registered(stage: &TestEndpoint, node: &str, has_agent: bool) {
    let checks = if has_agent { vec![rows::check(node, "serfHealth", "")] } else { vec![] };
    let register = RegisterV1 {
        node: rows::node(node, 5),
        skip_node_update: false,
        services: vec![rows::service(node, "web", "web")],
        checks,
    };
    stage.consensus.apply(proposal(Command::RegisterV1(register)));
}

#[tokio::test(start_paused = true)]
async fn a_lease_lives_as_long_as_it_is_renewed() {
    let (stage, backend) = leading();
    let id = created(&backend).await;
    let text = id.to_string();
    let applied = stage.consensus.state().applied();
    for _ in 0..10 {
        sleep(Duration::from_secs(20)).await;
        assert_eq!(stage.duties.leases.tick(Instant::now()), []);
        let renewed = write(&backend, renew(&text.to_uppercase())).await;
        assert_eq!(renewed, Ok(Body::Lease(CatalogLease { id, ttl_ms: TTL_MS })));
    }
    assert_eq!(stage.consensus.state().applied(), applied, "a renewal writes no log entry");
    // The timers' clock advances only a little in each call of `tick`, so call it often.
    let mut ending = Vec::new();
    for _ in 0..61 {
        sleep(Duration::from_millis(500)).await;
        ending.extend(stage.duties.leases.tick(Instant::now()));
    }
    assert_eq!(ending, [id]);
    let unknown = Err(RpcError::NotFound(format!("Lease id '{text}' not found")));
    assert_eq!(write(&backend, renew(&text)).await, unknown, "its end has been proposed");
}

#[tokio::test(start_paused = true)]
async fn renewals_do_not_wait_for_a_long_entry_unless_another_server_may_lead() {
    let (stage, backend) = leading();
    stage.duties.client_leases.begin(&stage.consensus.state(), Instant::now());
    let id = created(&backend).await.to_string();
    stage.consensus.confirm_ms.store(5_000, Ordering::SeqCst);

    for (is_sole_leader, wait_ms) in [(true, 200), (false, 5_000)] {
        stage.consensus.is_sole_leader.store(is_sole_leader, Ordering::SeqCst);
        let of_client = Op::from(LeaseOp::Renew(ClientKindV1::Etcd, vec![1]));
        let closed = Op::from(LeaseOp::Disconnect(ClientKindV1::Nacos, Vec::new()));
        let of_session = Op::SessionRenew { id: "unknown".into() };

        for (op, is_found) in
            [(renew(&id), true), (of_client, true), (closed, true), (of_session, false)]
        {
            let began = Instant::now();
            assert_eq!(write(&backend, op).await.is_ok(), is_found);
            assert_eq!(began.elapsed(), Duration::from_millis(wait_ms));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_revoked_lease_and_its_service_are_gone() {
    let (stage, backend) = leading();
    let id = created(&backend).await.to_string();
    let there = || stage.consensus.state().node("default", "external").is_some();
    assert!(there());
    for id in ["nonsense", "00000000-0000-4000-8000-000000000000"] {
        assert_eq!(write(&backend, Op::LeaseRevoke { id: id.into() }).await, Ok(Body::Done));
        let refused = write(&backend, renew(id)).await;
        assert_eq!(refused, Err(RpcError::NotFound(format!("Lease id '{id}' not found"))));
    }
    assert!(there());
    for _ in 0..2 {
        let revoke = Op::LeaseRevoke { id: Name::from(&*id) };
        assert_eq!(write(&backend, revoke).await, Ok(Body::Done));
        assert!(!there());
    }
    assert!(matches!(write(&backend, renew(&id)).await, Err(RpcError::NotFound(_))));
}

#[tokio::test(start_paused = true)]
async fn a_retried_creation_answers_with_the_same_lease() {
    let (stage, backend) = leading();
    // The write is applied, but the reply is lost.
    let lost = RpcError::Broken("cut".into());
    *stage.consensus.faults.lock().expect("no panic") = vec![(true, lost)];
    let id = created(&backend).await;
    assert_eq!(stage.consensus.state().leases_with_ttl(), [(id, TTL_MS)]);
}

#[tokio::test(start_paused = true)]
async fn invalid_leases_are_refused() {
    let (stage, backend) = leading();
    registered(&stage, "n1", true);
    let agent = "node 'N1' has an agent, which would remove services that it does not know: \
                 register at this agent, or choose another node name";
    let ttl = "the TTL of a lease must be between 1s and 24h";
    let empty = Op::LeaseCreate(Box::new(NewLease {
        ttl_ms: TTL_MS,
        registration: Registration {
            node: rows::node("n2", 2),
            skip_node_update: false,
            services: vec![],
            checks: vec![],
        },
    }));
    for (op, refusal) in [
        (create("external", 1_000), None),
        (create("external", 86_400_000), None),
        (create("external", 999), Some(ttl)),
        (create("external", 86_400_001), Some(ttl)),
        (create("", TTL_MS), Some("Must provide node")),
        (create("N1", TTL_MS), Some(agent)),
        // This would rename node n1.
        (create_on(rows::node("other", 5), TTL_MS), Some(&agent.replace("N1", "n1"))),
        (empty, Some("a lease needs a service or a check")),
    ] {
        let shown = format!("{op:?}");
        let error = write(&backend, op).await.err().map(|error| error.to_string());
        assert_eq!(error.as_deref(), refusal, "{shown}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_leader_knows_the_time_of_a_lease() {
    let (stage, backend) = leading();
    let id = created(&backend).await;
    // A new leader that has not started its timers yet must not confirm a renewal.
    stage.duties.leases.end();
    let refused = stage.endpoint.renew_lease("default", &id.to_string().into()).await;
    assert!(matches!(refused, Err(RpcError::NotReady)), "{refused:?}");
    let ended = Command::LeaseV1(LeaseCommandV1::End(id));
    stage.consensus.apply(proposal(ended));
    assert!(matches!(write(&backend, renew(&id.to_string())).await, Err(RpcError::NotFound(_))));
}

#[tokio::test(start_paused = true)]
async fn the_agent_is_told_when_its_service_is_deregistered_everywhere() {
    let everywhere = |node: &str, service: &str| Op::DeregisterEverywhere {
        node: node.into(),
        service_id: service.into(),
    };
    // Columns: whether the node with service `web` has an agent, the request, and whether an event
    // follows.
    for (has_agent, op, is_told) in [
        (true, everywhere("N1", "Web"), true),
        (false, everywhere("external", "web"), false),
        (true, everywhere("none", "web"), false),
    ] {
        let (stage, backend) = leading();
        registered(&stage, if has_agent { "n1" } else { "external" }, has_agent);
        assert_eq!(write(&backend, op.clone()).await, Ok(Body::Done));
        let wanted = if is_told { vec![GossipEvent::CompareServices("n1".into())] } else { vec![] };
        assert_eq!(*stage.gossip.fired.lock().expect("no panic"), wanted, "{op:?}");
    }
    let (_stage, backend) = leading();
    for op in [everywhere("", "web"), everywhere("n1", "")] {
        let refused = write(&backend, op).await.expect_err("refused").to_string();
        assert_eq!(refused, "Must provide node and service ID");
    }
}

/// An agent may register its services before the leader has added the node's check `serfHealth`.
#[tokio::test(start_paused = true)]
async fn requests_wait_until_it_is_known_whether_a_member_has_an_agent() {
    let everywhere = Op::DeregisterEverywhere { node: "N1".into(), service_id: "web".into() };
    for op in [everywhere, create("n1", TTL_MS)] {
        let (stage, backend) = leading();
        registered(&stage, "n1", false);
        let mut answer = std::pin::pin!(write(&backend, op));
        assert!(timeout(Duration::from_secs(1), &mut answer).await.is_err(), "it waits");
        registered(&stage, "n1", true);
        match answer.await {
            Ok(Body::Done) => {
                let fired = stage.gossip.fired.lock().expect("no panic").clone();
                assert_eq!(fired, [GossipEvent::CompareServices("n1".into())]);
            }
            Err(RpcError::Rejected(why)) => assert!(why.to_string().contains("has an agent")),
            other => panic!("{other:?}"),
        }
    }
}
