//! Tests of users, of logins with a password, and of signed requests.

use aws_lc_rs::hmac;
use model::acl::{AclLink, AclRead, AclTokenInput, AclUserInput, PasswordLogin, SignedText};

use super::audit::audited;
use super::*;
use crate::acl::{HIDDEN, login_refused};

/// Returns a user with all permissions.
pub(super) fn user(name: &str, password: &str) -> AclUserInput {
    let policies = vec![AclLink { name: "global-management".into(), ..AclLink::default() }];
    let token = AclTokenInput { policies, ..AclTokenInput::default() };
    AclUserInput { name: name.into(), password: SecretV1(password.into()), token }
}

async fn read(stage: &TestEndpoint, secret: &str, read: AclRead) -> Result<AclReply, RpcError> {
    match ask(stage, secret, Op::AclRead(read)).await?.body {
        Body::Acl(reply) => Ok(*reply),
        body => panic!("{body:?}"),
    }
}

async fn log_in(
    stage: &TestEndpoint,
    (name, password): (&str, &str),
    accepts_secret: bool,
) -> Result<AclReply, RpcError> {
    let login = Box::new(PasswordLogin { name: name.into(), password: SecretV1(password.into()) });
    read(stage, "unknown", AclRead::Login { login, accepts_secret }).await
}

#[tokio::test(start_paused = true)]
async fn a_password_yields_the_token_of_its_user_until_it_changes() {
    let (stage, lines) = audited();
    write(&stage, AclWrite::UserCreate(user("Ann", "first"))).await.expect("created");
    let first = one_token(log_in(&stage, ("ann", "first"), false).await);
    assert_eq!(log_in(&stage, ("ann", "First"), false).await, Err(login_refused()));
    assert_eq!(log_in(&stage, ("bob", "first"), false).await, Err(login_refused()));
    let token = format!("token:{}", first.accessor);
    assert_eq!(
        lines.summary(),
        [
            format!("acl.user.create [user:Ann,{token}] ok"),
            format!("acl.login [user:ann,{token}] ok"),
            "acl.login [user:ann] denied".to_owned(),
            "acl.login [user:bob] denied".to_owned(),
        ]
    );
    let delete = || Op::Kv(model::rpc::KvWrite::Delete { key: "a".into() });
    body(&stage, &first.secret.0, delete()).await;
    assert_eq!(lines.take()[0]["user"], "Ann");

    write(&stage, AclWrite::UserUpdate(user("ann", ""))).await.expect("changed");
    body(&stage, &first.secret.0, delete()).await;
    write(&stage, AclWrite::UserUpdate(user("ann", "second"))).await.expect("changed");
    assert_eq!(ask(&stage, &first.secret.0, delete()).await, Err(RpcError::AclNotFound));
    assert_eq!(log_in(&stage, ("ann", "first"), false).await, Err(login_refused()));
    let second = one_token(log_in(&stage, ("ann", "second"), false).await);
    assert_eq!(second.accessor, first.accessor);

    // An update that the leader prepared before the change must not bring back the old secret.
    let late = vec![AclRowV1::Token(Box::new((*first).clone()))];
    let command = Command::AclV1(AclCommandV1::Put(late, AclPutModeV1::Update));
    let (actor, reason) = ("".into(), "".into());
    let late = Proposal { namespace: "default".into(), retry: None, actor, reason, command };
    assert!(matches!(stage.consensus.apply(late).1, Outcome::Rejected(_)));

    let accessor = first.accessor.to_string().into();
    write(&stage, AclWrite::TokenDelete { accessor }).await.expect("deleted");
    assert!(stage.consensus.state().acl().users().is_empty());
}

#[tokio::test(start_paused = true)]
async fn invalid_users_are_refused_and_replies_contain_no_secrets() {
    let stage = stage();
    write(&stage, AclWrite::UserCreate(user("ann", "x"))).await.expect("created");
    let tokens = stage.consensus.state().acl().tokens().len();
    for (name, password, error) in [
        ("ANN", "x", "already exists"),
        ("a:b", "x", "the name must"),
        ("..", "", "the name must"),
        ("bob", "", "the password is empty"),
        ("bob", &*"x".repeat(1_025), "exceeds 1024 bytes"),
    ] {
        let refused = write(&stage, AclWrite::UserCreate(user(name, password))).await;
        assert!(refused.is_err_and(|found| found.to_string().contains(error)), "{name}");
    }
    assert_eq!(stage.consensus.state().acl().tokens().len(), tokens);
    for (secret, sees_hash) in [(READER, false), (MANAGER, true)] {
        let Ok(AclReply::Users(rows, _)) = read(&stage, secret, AclRead::Users).await else {
            panic!("a list")
        };
        assert_eq!(&*rows[0].token.secret.0, HIDDEN);
        assert_eq!(&*rows[0].user.password_hash.0 != HIDDEN, sees_hash);
    }
}

#[tokio::test(start_paused = true)]
async fn a_valid_secret_is_a_password_for_any_name_if_the_request_allows_it() {
    let stage = stage();
    assert_eq!(one_token(log_in(&stage, ("any", READER), true).await).accessor, id(102));
    assert_eq!(log_in(&stage, ("any", READER), false).await, Err(login_refused()));
    assert_eq!(log_in(&stage, ("any", EXPIRED), true).await, Err(login_refused()));
}

#[tokio::test(start_paused = true)]
async fn only_an_agent_learns_which_token_has_signed() {
    let stage = stage();
    grant(&stage, 1, "agent", r#"node "n1" { policy = "write" }"#);
    let key = |number, secret| {
        let row = token(number, secret, GLOBAL_READ_ONLY);
        AclRowV1::Token(Box::new(AclTokenV1 { description: "access-key:shop".into(), ..row }))
    };
    put(&stage, vec![key(2, "old-key"), key(3, "new-key")]);
    let signer = async |secret: &str, key_name: &str, key: &str| {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key.as_bytes());
        let signature = hmac::sign(&key, b"text").as_ref().to_vec().into();
        let signed = SignedText { key_name: key_name.into(), text: "text".into(), signature };
        let op = AclRead::SigningToken { node: "n1".into(), signed: Box::new(signed) };
        read(&stage, secret, op).await.map(|reply| one_token(Ok(reply)).accessor)
    };
    assert_eq!(signer("agent", "shop", "old-key").await, Ok(id(2)));
    assert_eq!(signer("agent", "shop", "newkey").await, Ok(id(3)));
    assert_eq!(signer("agent", &id(102).to_string(), READER).await, Ok(id(102)));
    assert_eq!(signer("agent", "shop", READER).await, Err(login_refused()));
    assert_eq!(signer("agent", &id(103).to_string(), EXPIRED).await, Err(login_refused()));
    let refused = signer(READER, "shop", "old-key").await;
    assert!(matches!(refused, Err(RpcError::PermissionDenied(_))), "{refused:?}");
}
