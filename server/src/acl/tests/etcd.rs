//! Tests of etcd's users and roles, without ACLs and with them.

use model::Name;
use model::acl::PasswordLogin;
use model::client_lease::{ClientLeaseCommandV1, LeaseOp};
use model::etcd_auth::{
    EtcdAuthEditV1, EtcdAuthErrorV1, EtcdAuthOp, EtcdAuthRead, EtcdAuthReply, EtcdCaller,
    EtcdProof, EtcdToken,
};
use model::history::{ChangesRead, HistoryCommandV1, HistoryOp, TopicV1};
use model::range::{KeyRangeV1, PutLeaseV1, RangePutV1, RangeReadV1, RangeStepV1, RangeTxnV1};
use model::row::{EtcdPermissionV1, LeaseKeyV1};

use super::*;
use crate::acl::login_refused;

/// Returns the token of a client whose certificate names this user.
fn certified(user: &str, secret: &str) -> Name {
    EtcdCaller { secret, proof: EtcdProof::Certificate(user) }.encode()
}

fn presenting(token: &str, secret: &str) -> Name {
    EtcdCaller { secret, proof: EtcdProof::Token(token) }.encode()
}

fn edit(edit: EtcdAuthEditV1) -> Op {
    EtcdAuthOp::Edit(edit).into()
}

fn set_password(user: &str, password: &str, is_new: bool) -> Op {
    EtcdAuthOp::SetPassword { user: user.into(), password: SecretV1(password.into()), is_new }
        .into()
}

fn txn(step: RangeStepV1) -> Op {
    Op::RangeTxn(Box::new(RangeTxnV1::of(step)))
}

fn list(prefix: &'static str) -> RangeStepV1 {
    RangeStepV1::Read(RangeReadV1::new(KeyRangeV1::prefix(prefix)))
}

fn store(key: &'static str, lease: PutLeaseV1) -> Op {
    txn(RangeStepV1::Put(RangePutV1 { lease, ..RangePutV1::new(key, "x") }))
}

/// Creates `root` and `bob` without passwords, and makes clients log in. `bob` may read the keys
/// below `app/`, and write `foo`.
async fn enable(stage: &TestEndpoint) {
    let permit = |key: &'static str, end: &'static str, write: bool| {
        let permission =
            EtcdPermissionV1 { key: key.into(), range_end: end.into(), read: !write, write };
        edit(EtcdAuthEditV1::GrantPermission { role: "r".into(), permission })
    };
    for op in [
        set_password("root", "", true),
        set_password("bob", "", true),
        edit(EtcdAuthEditV1::AddRole { role: "r".into() }),
        permit("app/", "app0", false),
        permit("foo", "", true),
        edit(EtcdAuthEditV1::GrantRole { user: "root".into(), role: "root".into() }),
        edit(EtcdAuthEditV1::GrantRole { user: "bob".into(), role: "r".into() }),
        edit(EtcdAuthEditV1::Enable),
    ] {
        body(stage, MANAGER, op).await;
    }
}

async fn is_allowed(stage: &TestEndpoint, token: &str, op: Op) -> bool {
    match ask(stage, token, op).await {
        Ok(_) => true,
        Err(RpcError::PermissionDenied(_)) => false,
        Err(error) => panic!("{error}"),
    }
}

async fn authenticate(stage: &TestEndpoint, name: &str, password: &str) -> Result<Name, RpcError> {
    let login = PasswordLogin { name: name.into(), password: SecretV1(password.into()) };
    match ask(stage, "", EtcdAuthOp::Authenticate(login).into()).await?.body {
        Body::EtcdAuth(reply) => match *reply {
            EtcdAuthReply::Token(token) => Ok(token.0),
            reply => panic!("{reply:?}"),
        },
        body => panic!("{body:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn roles_restrict_every_kind_of_request() {
    for has_acls in [false, true] {
        let stage = stage_with(|config| config.acl.enabled = has_acls);
        enable(&stage).await;
        let (root, bob) = (certified("root", MANAGER), certified("bob", MANAGER));
        apply(
            &stage,
            Command::ClientLeaseV1(Box::new(ClientLeaseCommandV1::Grant {
                id: 7,
                ttl_ms: 60_000,
                owner: None,
            })),
        );
        body(&stage, &root, store("other", PutLeaseV1::Attach(7))).await;
        let unread = RangeTxnV1 { failure: vec![list("other")], ..RangeTxnV1::of(list("app/")) };
        let with_previous = RangePutV1 { returns_previous: true, ..RangePutV1::new("foo", "x") };
        let watch = |prefix: &'static str| {
            let ranges = vec![KeyRangeV1::prefix(prefix)];
            let read = ChangesRead::new(TopicV1::Kv, None);
            Op::from(HistoryOp::Changes(ChangesRead { ranges, needs_whole_ranges: true, ..read }))
        };
        let read = |read| Op::from(EtcdAuthOp::Read(read));
        let lease = LeaseKeyV1::etcd(7);
        let revision = stage.consensus.state().applied();
        for (op, is_for_bob) in [
            (txn(list("app/")), true),
            (txn(list("app")), false),
            (txn(list("foo")), false),
            (store("foo", PutLeaseV1::Detach), true),
            (store("app/x", PutLeaseV1::Detach), false),
            (store("foo", PutLeaseV1::Attach(7)), false),
            (txn(RangeStepV1::Put(with_previous)), false),
            (Op::RangeTxn(Box::new(unread)), false),
            (watch("app/"), true),
            (watch(""), false),
            (HistoryOp::Write(HistoryCommandV1::Compact(revision)).into(), false),
            (LeaseOp::Revoke(lease).into(), false),
            (read(EtcdAuthRead::RolesOfUser("bob".into())), true),
            (read(EtcdAuthRead::RolesOfUser("root".into())), false),
            (read(EtcdAuthRead::PermissionsOfRole("r".into())), true),
            (read(EtcdAuthRead::Users), false),
            (set_password("bob", "", false), false),
            (edit(EtcdAuthEditV1::AddRole { role: "new".into() }), false),
        ] {
            assert_eq!(is_allowed(&stage, &bob, op.clone()).await, is_for_bob, "{op:?}");
            assert!(is_allowed(&stage, &root, op.clone()).await, "{op:?}");
        }
        let nobody = EtcdCaller { secret: MANAGER, proof: EtcdProof::Missing }.encode();
        let refusal = ask(&stage, &nobody, txn(list("app/"))).await;
        assert_eq!(refusal, Err(EtcdAuthErrorV1::UserEmpty.into()));
        assert!(!is_allowed(&stage, &certified("ann", MANAGER), txn(list("app/"))).await);
        assert!(is_allowed(&stage, MANAGER, txn(list(""))).await, "no client of etcd");
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_stream_gets_only_what_the_roles_allow_now() {
    let stage = stage_with(|config| config.acl.enabled = false);
    enable(&stage).await;
    body(&stage, "", store("start", PutLeaseV1::Detach)).await;
    let after = Some(stage.consensus.state().applied());
    set_key(&stage, "app/a");
    set_key(&stage, "other");
    let entries = async || {
        let op = HistoryOp::Changes(ChangesRead::new(TopicV1::Kv, after)).into();
        match body(&stage, &certified("bob", ""), op).await {
            Body::Changes(batch) => batch.entries.len(),
            body => panic!("{body:?}"),
        }
    };
    assert_eq!(entries().await, 1);
    body(&stage, "", edit(EtcdAuthEditV1::DeleteRole { role: "r".into() })).await;
    assert_eq!(entries().await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_token_ends_with_its_password() {
    let stage = stage_with(|config| config.acl.enabled = false);
    assert_eq!(authenticate(&stage, "bob", "pw").await, Err(EtcdAuthErrorV1::NotEnabled.into()));
    enable(&stage).await;
    assert_eq!(authenticate(&stage, "bob", "").await, Err(login_refused()));
    body(&stage, "", set_password("bob", "pw", false)).await;
    assert_eq!(authenticate(&stage, "bob", "bad").await, Err(login_refused()));
    let token = authenticate(&stage, "bob", "pw").await.expect("right");
    assert!(is_allowed(&stage, &presenting(&token, ""), txn(list("app/"))).await);
    let renamed = EtcdToken { user: "root".into(), ..EtcdToken::decode(&token).expect("valid") };
    let answer = ask(&stage, &presenting(&renamed.encode(), ""), txn(list("app/"))).await;
    assert_eq!(answer, Err(RpcError::AclNotFound));
    body(&stage, "", set_password("bob", "another", false)).await;
    let answer = ask(&stage, &presenting(&token, ""), txn(list("app/"))).await;
    assert_eq!(answer, Err(RpcError::AclNotFound));
}

#[tokio::test(start_paused = true)]
async fn the_acl_token_is_the_outer_limit_even_for_root() {
    let stage = stage();
    grant(&stage, 1, "listener", r#"key_prefix "app/" { policy = "write" }"#);
    write(&stage, AclWrite::UserCreate(users::user("bob", "own"))).await.expect("created");
    let secret = authenticate(&stage, "bob", "own").await.expect("one of Muster's users");
    assert_eq!(authenticate(&stage, "any", &secret).await.as_ref(), Ok(&secret));
    let anyone = EtcdCaller { secret: "listener", proof: EtcdProof::Missing }.encode();
    assert!(!is_allowed(&stage, &anyone, set_password("root", "", true)).await);

    let before = stage.consensus.state().acl().index();
    enable(&stage).await;
    let root = certified("root", "listener");
    assert!(is_allowed(&stage, &root, store("app/x", PutLeaseV1::Detach)).await);
    assert!(!is_allowed(&stage, &root, store("foo", PutLeaseV1::Detach)).await);
    assert!(!is_allowed(&stage, &root, edit(EtcdAuthEditV1::Disable)).await);

    // etcd's `bob` has no password, so Muster's `bob` is that user, with its own ACL token.
    assert_eq!(authenticate(&stage, "root", MANAGER).await, Err(login_refused()));
    let token = authenticate(&stage, "bob", "own").await.expect("right");
    assert!(
        is_allowed(&stage, &presenting(&token, &secret), store("foo", PutLeaseV1::Detach)).await
    );
    assert!(!is_allowed(&stage, &presenting(&token, &secret), txn(list(""))).await);
    let answer = ask(&stage, &presenting(&token, "listener"), txn(list("app/"))).await;
    assert_eq!(answer, Err(RpcError::AclNotFound));

    // A password that etcd's root sets leads to no ACL token, and changes none.
    body(&stage, &certified("root", MANAGER), set_password("bob", "other", false)).await;
    let token = authenticate(&stage, "bob", "other").await.expect("right");
    assert_eq!(EtcdToken::decode(&token).expect("valid").secret, "");
    assert_eq!(stage.consensus.state().acl().index(), before);
}
