//! Tests of the permissions that a token gets.

use std::sync::atomic::Ordering;
use std::time::Duration;

use model::acl::AclRead;
use model::command::{AclKeyV1, RetryV1};
use model::row::{AclRoleV1, NodeIdentityV1, ServiceIdentityV1, TemplatedPolicyV1};
use model::rpc::{AddressOwner, Consistency, KvWrite};
use model::{Name, NodeId};
use tokio::time::timeout;

use super::*;

fn get(key: &'static str) -> Op {
    Op::KvGet { key: key.into() }
}

async fn error(stage: &TestEndpoint, secret: &str, op: Op) -> Option<String> {
    ask(stage, secret, op).await.err().map(|error| error.to_string())
}

#[tokio::test(start_paused = true)]
async fn unknown_tokens_are_refused_with_consuls_texts() {
    let stage = stage();
    let unknown = Some("ACL not found".to_owned());
    assert_eq!(error(&stage, "unknown", get("a")).await, unknown);
    assert_eq!(error(&stage, EXPIRED, get("a")).await, unknown);
    for root in ["allow", "deny", "manage"] {
        let text = Some("Cannot resolve root ACL".to_owned());
        assert_eq!(error(&stage, root, get("a")).await, text);
    }
    let anonymous = "Permission denied: anonymous token lacks permission 'key:read' on \"a\". The \
                     anonymous token is used implicitly when a request does not specify a token.";
    for secret in ["", ANONYMOUS_SECRET] {
        assert_eq!(error(&stage, secret, get("a")).await.as_deref(), Some(anonymous));
    }

    let mut config = fake::config();
    config.acl.enabled = true;
    let stage = TestEndpoint::with(config, FakePeers::silent());
    stage.consensus.lead(Some(1));
    let text = "ACL system must be bootstrapped before making any requests that require \
                authorization: ACL not found";
    assert_eq!(error(&stage, "unknown", get("a")).await.as_deref(), Some(text));
    assert_eq!(error(&stage, "", get("a")).await.as_deref(), Some(anonymous));
}

#[tokio::test(start_paused = true)]
async fn the_default_policy_decides_where_there_is_no_rule() {
    let stage = stage_with(|config| config.acl.default_allow = true);
    grant(&stage, 9, "token", "key \"a\" { policy = \"deny\" }");
    assert!(error(&stage, "token", get("a")).await.is_some());
    for secret in ["token", ""] {
        assert_eq!(error(&stage, secret, get("b")).await, None);
        assert!(error(&stage, secret, Op::AclRead(AclRead::Policies)).await.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn changed_permissions_apply_immediately() {
    let stage = stage();
    let rules = |level: &str| format!("key \"a\" {{ policy = \"{level}\" }}");
    grant(&stage, 9, "token", &rules("read"));
    assert_eq!(error(&stage, "token", get("a")).await, None);
    // A change of the token `other` has no effect on the token `token`.
    grant(&stage, 8, "other", &rules("read"));
    assert_eq!(error(&stage, "token", get("a")).await, None);
    put(&stage, vec![AclRowV1::Policy(Box::new(policy(9, &rules("deny"))))]);
    assert!(error(&stage, "token", get("a")).await.is_some());
    put(&stage, vec![AclRowV1::Policy(Box::new(policy(9, &rules("read"))))]);
    assert_eq!(error(&stage, "token", get("a")).await, None);
    apply(&stage, Command::AclV1(AclCommandV1::Delete(vec![AclKeyV1::Policy(id(9))])));
    assert!(error(&stage, "token", get("a")).await.is_some());
    apply(&stage, Command::AclV1(AclCommandV1::Delete(vec![AclKeyV1::Token(id(9))])));
    assert_eq!(error(&stage, "token", get("a")).await.as_deref(), Some("ACL not found"));
}

#[tokio::test(start_paused = true)]
async fn a_waiting_read_returns_nothing_to_a_token_that_was_deleted() {
    let stage = stage();
    set_key(&stage, "a");
    grant(&stage, 9, "token", "key \"a\" { policy = \"read\" }");
    let min_index = ask(&stage, "token", get("a")).await.expect("permitted").meta.index;
    let request =
        Request { token: "token".into(), min_index, wait_ms: 60_000, ..Request::new(get("a")) };
    let mut waiting = std::pin::pin!(stage.endpoint.ask(request, Caller::Agent, || None));
    assert!(timeout(Duration::from_secs(1), &mut waiting).await.is_err(), "it waits");
    apply(&stage, Command::AclV1(AclCommandV1::Delete(vec![AclKeyV1::Token(id(9))])));
    let set = KvPutV1 { key: "a".into(), value: "new".into(), flags: 0 };
    apply(&stage, Command::KvV1(KvCommandV1::Set(set)));
    assert_eq!(waiting.await, Err(RpcError::AclNotFound));
}

#[tokio::test(start_paused = true)]
async fn follower_waits_for_a_token_that_it_has_not_applied_yet() {
    let stage = stage();
    stage.consensus.lead(Some(2));
    let applied = stage.consensus.state().applied();
    stage.peers.read_index.store(applied.0 + 1, Ordering::SeqCst);
    let request =
        Request { token: "new".into(), consistency: Consistency::Stale, ..Request::new(get("a")) };
    let mut waiting = std::pin::pin!(stage.endpoint.ask(request, Caller::Agent, || None));
    assert!(timeout(Duration::from_secs(1), &mut waiting).await.is_err(), "it waits");
    let created = token(9, "new", GLOBAL_MANAGEMENT);
    put(&stage, vec![AclRowV1::Token(Box::new(created))]);
    assert_eq!(waiting.await.map(drop), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn follower_says_that_a_token_is_unknown_only_if_the_leader_can_confirm_it() {
    // Columns: leader, its error, and the result for an unknown token.
    for (leader, error, result) in [
        (Some(2), None, RpcError::AclNotFound),
        (Some(2), Some(RpcError::Busy), RpcError::Busy),
        (Some(2), Some(RpcError::Broken("no answer in time".into())), RpcError::NotReady),
        (None, None, RpcError::AclNotFound),
    ] {
        let stage = stage();
        stage.consensus.lead(leader);
        *stage.peers.read_index_error.lock().expect("no panic") = error;
        let consistency = Consistency::Stale;
        let request = Request { token: "x".into(), consistency, ..Request::new(get("a")) };
        let answer = stage.endpoint.ask(request, Caller::Agent, || None).await;
        assert_eq!(answer, Err(result), "{leader:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_knows_the_tokens_of_its_predecessor() {
    let stage = stage();
    let (created, deleted) = (token(9, "new", GLOBAL_MANAGEMENT), AclKeyV1::Token(id(102)));
    let put = AclCommandV1::Put(vec![AclRowV1::Token(Box::new(created))], AclPutModeV1::Any);
    for command in [put, AclCommandV1::Delete(vec![deleted])] {
        stage.consensus.unapplied.lock().expect("no panic").push(Proposal {
            namespace: "default".into(),
            retry: None,
            actor: "".into(),
            reason: "".into(),
            command: Command::AclV1(command),
        });
    }
    assert_eq!(error(&stage, READER, get("a")).await.as_deref(), Some("ACL not found"));
    assert_eq!(error(&stage, "new", get("a")).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_saves_no_archive_for_a_deleted_token() {
    for (consistency, answer) in
        [(Consistency::Default, Err(RpcError::AclNotFound)), (Consistency::Stale, Ok(()))]
    {
        let stage = stage();
        stage.consensus.unapplied.lock().expect("no panic").push(Proposal {
            namespace: "default".into(),
            retry: None,
            actor: "".into(),
            reason: "".into(),
            command: Command::AclV1(AclCommandV1::Delete(vec![AclKeyV1::Token(id(101))])),
        });
        let request =
            Request { token: MANAGER.into(), consistency, ..Request::new(Op::SnapshotSave) };
        let body = Box::pin(futures_util::stream::empty());
        let saved = stage.endpoint.exchange(request, Caller::Agent, body).await;
        assert_eq!(saved.map(drop), answer, "{consistency:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn roles_identities_and_templates_give_permissions() {
    let stage = stage();
    register(&stage, 1, "web");
    let dc1 = || vec![Name::from("DC1")];
    let dc2 = || vec![Name::from("dc2")];
    let service = |datacenters| vec![ServiceIdentityV1 { service: "web".into(), datacenters }];
    let node = |datacenter: &str| {
        vec![NodeIdentityV1 { node: "n1".into(), datacenter: datacenter.into() }]
    };
    let template = |datacenters| {
        let (template, name) = ("builtin/service".into(), "web".into());
        vec![TemplatedPolicyV1 { template, name, datacenters }]
    };
    let empty = || AclRoleV1 {
        id: id(8),
        name: "role".into(),
        description: "".into(),
        policies: vec![],
        service_identities: vec![],
        node_identities: vec![],
        templated_policies: vec![],
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    let limited = |datacenters| AclPolicyV1 {
        datacenters,
        ..policy(7, "service_prefix \"\" { policy = \"read\" }")
    };
    let linked = || AclRoleV1 { policies: vec![id(7)], ..empty() };
    for (role, limit, readable) in [
        (empty(), vec![], false),
        (linked(), vec![], true),
        (linked(), dc1(), true),
        (linked(), dc2(), false),
        (AclRoleV1 { service_identities: service(vec![]), ..empty() }, vec![], true),
        (AclRoleV1 { service_identities: service(dc2()), ..empty() }, vec![], false),
        (AclRoleV1 { node_identities: node("dc1"), ..empty() }, vec![], true),
        (AclRoleV1 { node_identities: node("dc2"), ..empty() }, vec![], false),
        (AclRoleV1 { templated_policies: template(vec![]), ..empty() }, vec![], true),
        (AclRoleV1 { templated_policies: template(dc2()), ..empty() }, vec![], false),
    ] {
        let shown = format!("{role:?} {limit:?}");
        // The same identities, once as those of a role and once as those of the token itself.
        let direct = AclTokenV1 {
            policies: role.policies.clone(),
            service_identities: role.service_identities.clone(),
            node_identities: role.node_identities.clone(),
            templated_policies: role.templated_policies.clone(),
            ..token(9, "direct", id(200))
        };
        let indirect = AclTokenV1 {
            policies: vec![],
            roles: vec![id(8), id(201)],
            ..token(10, "role", id(200))
        };
        put(
            &stage,
            vec![
                AclRowV1::Policy(Box::new(limited(limit))),
                AclRowV1::Role(Box::new(role)),
                AclRowV1::Token(Box::new(direct)),
                AclRowV1::Token(Box::new(indirect)),
            ],
        );
        for secret in ["direct", "role"] {
            let Body::Services(found) =
                body(&stage, secret, Op::Services { meta: Default::default() }).await
            else {
                panic!("services");
            };
            assert_eq!(!found.is_empty(), readable, "{secret} {shown}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn agents_learn_what_a_token_may_do() {
    let stage = stage();
    grant(&stage, 9, "token", "key \"a\" { policy = \"read\" }");
    let identity = async |secret: &str| match ask(&stage, secret, Op::AclRead(AclRead::Identity))
        .await
    {
        Ok(reply) => match reply.body {
            Body::Acl(reply) => match *reply {
                AclReply::Identity(identity) => Ok((identity.accessor, identity.policies.len())),
                reply => panic!("{reply:?}"),
            },
            body => panic!("{body:?}"),
        },
        Err(error) => Err(error),
    };
    assert_eq!(identity("token").await, Ok((id(9), 1)));
    assert_eq!(identity("").await, Ok((ANONYMOUS_ACCESSOR, 0)));
    assert_eq!(identity("unknown").await, Err(RpcError::AclNotFound));
}

#[tokio::test(start_paused = true)]
async fn a_token_without_permissions_can_read_itself() {
    let stage = stage();
    grant(&stage, 9, "token", "");
    let own = |expanded| Op::AclRead(AclRead::OwnToken { expanded });
    let Body::Acl(reply) = body(&stage, "token", own(false)).await else { panic!("a token") };
    assert_eq!(one_token(Ok(*reply)).accessor, id(9));
    let Body::Acl(reply) = body(&stage, "token", own(true)).await else { panic!("a token") };
    let AclReply::ExpandedToken(found) = *reply else { panic!("{reply:?}") };
    assert_eq!((found.policies.len(), found.names.policies.len()), (1, 1));
    for secret in ["", "unknown"] {
        let Body::Acl(reply) = body(&stage, secret, own(true)).await else { panic!("a reply") };
        assert!(matches!(&*reply, AclReply::Tokens(rows, _) if rows.is_empty()), "{reply:?}");
    }
    let expired = error(&stage, EXPIRED, own(false)).await;
    assert_eq!(expired.as_deref(), Some("token has expired: ACL not found"));
}

#[tokio::test(start_paused = true)]
async fn the_log_names_the_token_that_wrote() {
    let stage = stage();
    let set = || Op::Kv(KvWrite::Set { key: "a".into(), value: "x".into(), flags: 0 });
    body(&stage, MANAGER, set()).await;
    let actor = stage.consensus.proposals.lock().expect("no panic")[0].actor.clone();
    assert_eq!(*actor, *id(101).to_string());
}

#[tokio::test(start_paused = true)]
async fn tokens_are_ignored_if_acls_are_disabled() {
    let stage = TestEndpoint::leading();
    register(&stage, 1, "web");
    let owner = Op::AddressOwner { address: std::net::Ipv4Addr::new(127, 0, 0, 1).into() };
    let found = Body::AddressOwner(Some(AddressOwner::Node("n1".into())));
    assert_eq!(body(&stage, "unknown", owner).await, found);
    for op in [
        Op::AclRead(AclRead::Policies),
        Op::AclWrite(Box::new(AclWrite::Bootstrap { secret: SecretV1::default() })),
    ] {
        assert_eq!(error(&stage, "", op).await.as_deref(), Some("ACL support disabled"));
    }
    let retry = RetryV1 { origin: NodeId([1; 16]), seq: 1, oldest_open: 1 };
    assert!(!stage.consensus.state().was_applied(&retry));
}
