//! Client leases and the instances of Nacos and Eureka, with the permissions that they need.

use model::client_lease::{LeaseOp, LeaseReply, RenewalResult};
use model::instance::{
    InstanceChangeV1, InstanceEditV1, InstanceLeaseV1, InstanceOp, InstanceRead,
    InstanceRegistrationV1, InstanceReply, InstanceStatementV1, NewInstanceV1,
};
use model::range::{PutLeaseV1, RangePutV1, RangeStepV1, RangeTxnV1};
use model::row::{ClientKindV1, LeaseKeyV1};

use super::*;

const NACOS: Option<ClientKindV1> = Some(ClientKindV1::Nacos);

/// A leader with its timers. The tokens `a` and `b` may write the keys and the service with their
/// names, and `none` may do nothing.
fn stage_with_clients() -> TestEndpoint {
    let stage = stage();
    for (number, name) in [(1, "a"), (2, "b")] {
        let rule = |resource: &str| format!("{resource} \"{name}\" {{ policy = \"write\" }}\n");
        grant(&stage, number, name, &(rule("key_prefix") + &rule("service")));
    }
    grant(&stage, 3, "none", "");
    stage.duties.client_leases.begin(&stage.consensus.state(), tokio::time::Instant::now());
    stage
}

fn is_denied<T>(result: &Result<T, RpcError>) -> bool {
    matches!(result, Err(RpcError::PermissionDenied(_)))
}

async fn on_lease(stage: &TestEndpoint, secret: &str, op: LeaseOp) -> Result<LeaseReply, RpcError> {
    ask(stage, secret, op.into()).await?.body.try_into()
}

fn register_in(lease: u64, service: &str) -> InstanceChangeV1 {
    InstanceChangeV1::Register(InstanceRegistrationV1 {
        service: service.into(),
        lease: Some(InstanceLeaseV1 { id: lease, ttl_ms: 5_000, grace_ms: 0 }),
        instances: vec![instance_of(service)],
    })
}

fn instance_of(service: &str) -> NewInstanceV1 {
    NewInstanceV1::new(service.into(), "10.0.0.1".into(), 80)
}

/// Returns a letter for the result of each change: done, missing, denied or refused.
async fn change(stage: &TestEndpoint, secret: &str, changes: Vec<InstanceChangeV1>) -> String {
    let op = InstanceOp::Write(NACOS, changes).into();
    let Body::Batch(results) = body(stage, secret, op).await else { panic!("not a batch") };
    let letter = |result: &Result<Body, RpcError>| match result {
        Ok(Body::Bool(true)) => '+',
        Ok(_) => 'm',
        Err(_) if is_denied(result) => 'd',
        Err(_) => 'r',
    };
    results.iter().map(letter).collect()
}

#[tokio::test(start_paused = true)]
async fn a_lease_needs_the_permissions_for_its_keys() {
    let (stage, key) = (stage_with_clients(), LeaseKeyV1::etcd(5));
    let grant = |id| LeaseOp::Grant { id, ttl_ms: 5_000 };
    assert!(is_denied(&on_lease(&stage, "none", grant(None)).await));
    assert_eq!(on_lease(&stage, "a", grant(Some(5))).await, Ok(LeaseReply::Granted(Some(5))));
    assert_eq!(on_lease(&stage, "b", grant(Some(5))).await, Ok(LeaseReply::Granted(None)));
    let chosen = on_lease(&stage, "b", grant(None)).await;
    assert!(matches!(chosen, Ok(LeaseReply::Granted(Some(id))) if id.cast_signed() > 0));
    let put = |key: &'static str| {
        let put = RangePutV1 { lease: PutLeaseV1::Attach(5), ..RangePutV1::new(key, "") };
        Op::RangeTxn(Box::new(RangeTxnV1::of(RangeStepV1::Put(put))))
    };
    body(&stage, "a", put("a/secret")).await;
    assert!(is_denied(&ask(&stage, "b", put("b/1")).await), "it would keep `a` from revoking");

    let inspect = |with_attached| LeaseOp::Inspect { key, with_attached };
    let list = |kind| LeaseOp::List { kind, after: None, limit: 9 };
    for (secret, op, is_allowed) in [
        ("b", inspect(false), true),
        ("b", inspect(true), false),
        ("b", LeaseOp::Revoke(key), false),
        ("b", list(Some(ClientKindV1::Etcd)), true),
        ("b", list(None), false),
        ("none", inspect(false), false),
        (READER, list(None), true),
        (READER, inspect(true), true),
        (READER, LeaseOp::Revoke(key), false),
    ] {
        let result = on_lease(&stage, secret, op.clone()).await;
        assert_eq!(is_denied(&result), !is_allowed, "{secret} {op:?}: {result:?}");
        assert!(result.is_ok() || !format!("{result:?}").contains("a/secret") || secret == READER);
    }
    let proposed = stage.consensus.proposed();
    let renewed = RenewalResult::Renewed(5_000);
    for (secret, result) in [("a", renewed), (MANAGER, renewed), ("b", RenewalResult::Denied)] {
        let found = on_lease(&stage, secret, LeaseOp::Renew(key.kind, vec![5, 6])).await;
        assert_eq!(found, Ok(LeaseReply::Renewed(vec![result, RenewalResult::Unknown])));
    }
    assert_eq!(stage.consensus.proposed(), proposed, "renewals write nothing");
    let revoked = ask(&stage, "a", LeaseOp::Revoke(key).into()).await.expect("allowed");
    assert_eq!(
        revoked.meta.index,
        stage.consensus.state().applied(),
        "the revision of the deletion"
    );
}

#[tokio::test(start_paused = true)]
async fn changes_of_instances_are_checked_one_by_one_and_share_an_entry() {
    let stage = stage_with_clients();
    let proposed = stage.consensus.proposed();
    let changes = vec![register_in(1, "a"), register_in(2, "b"), register_in(3, "")];
    assert_eq!(change(&stage, "a", changes).await, "+dr");
    assert_eq!(stage.consensus.proposed(), proposed + 1);
    let key = instance_of("a").key;
    let foreign = vec![
        register_in(1, "b"),
        InstanceChangeV1::EndLease(1),
        InstanceChangeV1::Edit(key.clone(), vec![InstanceEditV1::OverrideWeight(None)]),
        InstanceChangeV1::Deregister(key),
        InstanceChangeV1::DeleteSettings("a".into()),
        InstanceChangeV1::EndLease(9),
        register_in(2, "b"),
    ];
    assert_eq!(change(&stage, "b", foreign).await, "dddddm+");

    // The instance of Consul's API also needs the permission for its node.
    register(&stage, 1, "a");
    for (secret, counts) in [("a", [1, 1, 1]), ("none", [0; 3]), (READER, [2, 3, 2])] {
        let reads = [
            InstanceRead::Service("a".into()),
            InstanceRead::Page(None),
            InstanceRead::ServiceNames,
        ];
        for (read, count) in reads.into_iter().zip(counts) {
            let found = body(&stage, secret, read.into()).await;
            let found = InstanceReply::of(&found).expect("instances");
            assert_eq!(found.instances.len() + found.names.len(), count, "{secret}: {found:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_signed_change_has_the_permissions_of_its_token_and_allows_nothing_else() {
    let (stage, kind) = (stage_with_clients(), ClientKindV1::Nacos);
    let persistent = |service: &str| {
        let instances = vec![instance_of(service)];
        InstanceChangeV1::Register(InstanceRegistrationV1 {
            service: service.into(),
            lease: None,
            instances,
        })
    };
    let now_ms = rt::Clock::system().wall_ms();
    let accessor = stage.consensus.state().acl().token_by_secret("a").expect("a token").accessor;
    let sign = |secret, service, accepted_ms| {
        let change = &persistent(service);
        tls::SignedChange { accessor, accepted_ms, kind, namespace: "default", service, change }
            .token(secret)
    };
    let state = async |token: &str, service: &str, change| {
        let statements = vec![InstanceStatementV1::new(service.into(), change)];
        match ask(&stage, token, InstanceOp::State(kind, statements, vec![None]).into()).await?.body
        {
            Body::Batch(mut results) => results.remove(0),
            other => panic!("{other:?}"),
        }
    };
    let (token, removal) =
        (sign("a", "a", now_ms - 5_000), InstanceChangeV1::Deregister(instance_of("a").key));
    let redated = token.replace(&(now_ms - 5_000).to_string(), &now_ms.to_string());
    for wrong in [sign("b", "a", now_ms), sign("a", "a", now_ms - 73 * 3_600_000), redated] {
        assert_eq!(state(&wrong, "a", persistent("a")).await, Err(RpcError::AclNotFound));
    }
    assert_eq!(state(&token, "a", removal).await, Err(RpcError::AclNotFound));
    assert!(is_denied(&state(&sign("a", "b", now_ms), "b", persistent("b")).await));
    assert_eq!(state(&token, "a", persistent("a")).await, Ok(Body::Bool(true)));

    let with_age = |age_ms| {
        let statement =
            InstanceStatementV1 { age_ms, ..InstanceStatementV1::new("a".into(), persistent("a")) };
        Op::from(InstanceOp::State(kind, vec![statement], vec![None]))
    };
    let mut request = Request { token: token.into(), ..Request::new(with_age(Some(0))) };
    crate::acl::accept_signed_change(&mut request, &stage.consensus.state(), now_ms);
    assert_eq!(request.op, with_age(Some(5_000)), "the sender cannot make the change younger");
}
