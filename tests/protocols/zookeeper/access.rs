//! Tokens, the ACLs of znodes, and TLS.

use std::sync::Arc;

use support::certificates::Authority;
use support::eventually;
use support::process::cli;
use support::zookeeper::{
    PORT, ZookeeperClient, create, get, new_session, set, socket, sync, word,
};
use zookeeper_core::codec::{AclEntry, CreateRequest, Request, Response, WatchLists};

use crate::harness::{ACL, DevAgent, ROOT, ServerAndClient, admin, token};

fn auth(scheme: &str, credentials: &str) -> Request {
    Request::Auth { scheme: scheme.into(), credentials: credentials.to_owned().into() }
}

/// Creates a znode that only the digests of the connection may use.
fn create_private(path: &str) -> Request {
    Request::Create(CreateRequest {
        acl: vec![AclEntry::new(31, "auth", "")],
        ..CreateRequest::new(path, b"", 0)
    })
}

#[test]
fn the_token_is_the_outer_limit_and_the_acls_of_znodes_restrict_further() {
    let agents = ServerAndClient::start(&format!("{ACL}\n{PORT}"));
    let shop = token(&agents.server, r#"znode_prefix "/shop" { policy = "write" }"#);
    let connect = |requests: &[Request]| {
        let mut client = ZookeeperClient::of(&agents.client);
        client.ok(requests);
        client
    };
    // Passwords that Muster does not know are only digests, however often they are sent.
    let mut anonymous = connect(&vec![auth("digest", "u:p"); 50]);
    assert_eq!(anonymous.codes(&[create("/shop", 0), get("/shop", true)]), [-102, -102]);
    anonymous.ok(&[get("/zookeeper/config", true)]);

    let mut root = connect(&[auth("muster", ROOT)]);
    let mut owner = connect(&[auth("digest", &format!("any:{shop}")), auth("digest", "u:p")]);
    let everything = Request::AddWatch { path: "/".into(), is_recursive: true };
    let mut other = connect(&[auth("muster", &shop), everything]);
    owner.ok(&[create("/shop", 0), create_private("/shop/private")]);
    assert_eq!(owner.codes(&[create("/other", 0)]), [-102]);
    let acl = owner.call(Request::GetAcl { path: "/shop/private".into() });
    let Ok(Response::Acl(acl, _)) = acl else { panic!("{acl:?}") };
    assert_eq!(acl[1], AclEntry::new(31, "digest", "u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ="));
    root.ok(&[set("/shop/private", "1"), create("/other", 0)]);

    // These replies reflect changes of which the token gets no event.
    assert_eq!(other.codes(&[sync(), get("/shop/private", false)]), [0, -102]);
    assert_eq!(other.events(), ["1/shop"]);
    anonymous.ok(&[sync()]);

    assert_eq!(other.call(auth("muster", "wrong")), Err(-115));
    assert_eq!(other.frame(), None);
    assert_eq!(owner.call(auth("sasl", "")), Err(-115));
    eventually("a refusal", || match word(&agents.client, "cons") {
        text if text.contains("lacks agent:read") => Ok(()),
        text => Err(text),
    });
    let log = agents.client.wait_for_log("credentials were refused");
    assert!(!log.contains(&shop), "{log}");
}

/// Connects to the port 2281, with a certificate for `name` if there is one.
fn connect_with_tls(
    agent: &DevAgent,
    authority: &Authority,
    name: Option<&str>,
) -> ZookeeperClient {
    let own = name.map(|name| authority.issue(name));
    let config = Arc::new(crate::tls_client::config(&authority.file, own.as_ref()));
    let tls = rustls::ClientConnection::new(config, "localhost".try_into().expect("a name"));
    let stream = rustls::StreamOwned::new(tls.expect("a client"), socket(agent, 2281));
    ZookeeperClient::over(Box::new(stream), &new_session()).expect("a session")
}

#[test]
fn a_certificate_is_an_identity_and_others_do_not_even_get_the_stat() {
    let dir = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(dir.path(), "ca");
    let issued = authority.issue("localhost");
    let agent = DevAgent::start(&format!(
        r#"zookeeper {{ listeners = [{{ port = 2281, tls = true }}] }}
        tls {{ https {{ ca_file = {:?}, cert_file = {:?}, key_file = {:?}, verify_incoming = true }} }}"#,
        authority.file, issued.certificate, issued.key
    ));
    let [mut kafka, mut other] =
        ["kafka", "other"].map(|name| connect_with_tls(&agent, &authority, Some(name)));
    let exists = || Request::Exists { path: "/a".into(), watch: false };
    kafka.ok(&[create_private("/a"), auth("x509", ""), exists()]);
    assert_eq!(
        other.codes(&[auth("digest", "x509::CN=kafka"), exists(), set("/a", "")]),
        [0, -102, -102]
    );
    let (last_zxid, paths) = (other.session.last_zxid, || vec!["/a".into()]);
    for lists in [
        WatchLists { data: paths(), exist: paths(), ..WatchLists::default() },
        WatchLists { last_zxid, children: paths(), ..WatchLists::default() },
    ] {
        other.ok(&[Request::SetWatches(Box::new(lists))]);
    }
    other.ok(&[Request::CheckWatches { path: "/a".into(), kind: 1 }]);
    assert!(other.events().is_empty());
    // The znodes below one that is unreadable can still be watched.
    other.ok(&[Request::AddWatch { path: "/a".into(), is_recursive: true }]);
    kafka.ok(&[create("/a/b", 0)]);
    assert_eq!(other.next_event(), "1/a/b");

    let reader = AclEntry::new(1, "x509", "CN=other");
    let acl = vec![AclEntry::new(31, "auth", ""), reader.clone()];
    kafka.ok(&[Request::SetAcl { path: "/a".into(), acl, version: -1 }]);
    let acl = other.call(Request::GetAcl { path: "/a".into() });
    let Ok(Response::Acl(acl, _)) = acl else { panic!("{acl:?}") };
    assert_eq!(acl, [AclEntry::new(31, "x509", "CN=kafka"), reader]);
}

#[test]
fn a_listener_can_require_tls_and_serve_another_namespace() {
    let dir = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(dir.path(), "ca");
    let issued = authority.issue("localhost");
    let agent = DevAgent::start(&format!(
        r#"ports {{ zookeeper = 2181 }} tls {{ https {{ cert_file = {:?}, key_file = {:?} }} }}
        zookeeper {{ listeners = [{{ port = 2281, namespace = "dev", tls = true }}] }}"#,
        issued.certificate, issued.key
    ));
    admin(&agent).put("/v1/namespace/dev", "{}");
    let mut secure = connect_with_tls(&agent, &authority, None);

    let large = "x".repeat(1_000_000);
    secure.ok(&[create("/a", 1), set("/a", &large), get("/a", true), set("/a", "")]);
    assert_eq!(secure.events(), ["3/a"]);
    assert_eq!(ZookeeperClient::of(&agent).codes(&[get("/a", false)]), [-101]);
    assert!(ZookeeperClient::over(Box::new(socket(&agent, 2281)), &new_session()).is_none());
}

#[test]
fn a_refused_sasl_login_gets_an_answer_and_the_log_says_why() {
    let sasl = |token: &'static str| Request::Sasl { token: token.into() };
    let users = r#"zookeeper { sasl_users = { kafka = "pw" } }"#;
    for (settings, token, answer, reason) in [
        ("", "", Ok(Response::Token(None)), "sasl_users has no users"),
        (users, "ticket", Err(-115), "not Kerberos"),
    ] {
        let agent = DevAgent::start(&format!("ports {{ zookeeper = 2181 }}\n{settings}"));
        assert_eq!(ZookeeperClient::of(&agent).call(sasl(token)), answer);
        agent.wait_for_log(reason);
    }
}

#[test]
fn a_session_ends_with_its_login_and_acls_show_no_secret() {
    let agent = DevAgent::start(&format!("{ACL}\n{PORT}"));
    let user = r#"{"Name": "ann", "Password": "pw", "Policies": [{"Name": "global-management"}]}"#;
    admin(&agent).put("/v1/acl/user", user);
    let [mut root, mut writing, mut idle] = [(); 3].map(|()| ZookeeperClient::of(&agent));
    root.ok(&[auth("digest", ROOT), create_private("/a")]);
    let acl = format!("{:?}", root.call(Request::GetAcl { path: "/a".into() }));
    assert!(acl.contains("token:") && !acl.contains(ROOT), "{acl}");
    writing.ok(&[auth("digest", "ann:pw"), create("/writing", 1)]);
    idle.ok(&[auth("digest", "ann:pw"), create("/idle", 1)]);
    root.ok(&[get("/writing", true), get("/idle", true)]);

    let (address, token) = (format!("-http-addr={}", agent.address()), format!("-token={ROOT}"));
    assert_eq!(cli(&["acl", "user", "delete", "-name=ann", &address, &token]).0, 0);
    assert_eq!(writing.try_all(&[set("/writing", "")]), None);
    assert_eq!(root.next_event(), "2/writing");
    eventually("the end", || match idle.try_all(&[Request::Ping]) {
        Some(_) => Err("connected".to_owned()),
        None => Ok(()),
    });
    assert_eq!(root.next_event(), "2/idle");
    assert_eq!(ZookeeperClient::resume(&agent, &idle.session).session.timeout_ms, 0);
}

#[test]
fn a_deleted_user_cannot_keep_its_session_by_reconnecting() {
    let agent = DevAgent::start(&format!("{ACL}\n{PORT}"));
    let user = r#"{"Name": "ann", "Password": "pw", "Policies": [{"Name": "global-management"}]}"#;
    admin(&agent).put("/v1/acl/user", user);
    let [early, late] = ["/early", "/late"].map(|path| {
        let mut client = ZookeeperClient::of(&agent);
        client.ok(&[auth("digest", "ann:pw"), create(path, 1)]);
        client.session
    });
    let mut early = ZookeeperClient::resume(&agent, &early);
    early.ok(&[Request::Ping]);
    let (address, token) = (format!("-http-addr={}", agent.address()), format!("-token={ROOT}"));
    assert_eq!(cli(&["acl", "user", "delete", "-name=ann", &address, &token]).0, 0);
    assert_eq!(ZookeeperClient::resume(&agent, &late).session.timeout_ms, 0);
    eventually("the end", || match early.try_all(&[Request::Ping]) {
        Some(_) => Err("connected".to_owned()),
        None => Ok(()),
    });
    let reads = [auth("digest", ROOT), get("/early", false), get("/late", false)];
    assert_eq!(ZookeeperClient::of(&agent).codes(&reads), [0, -101, -101]);
}

#[test]
fn at_one_listener_the_creator_means_all_whom_the_rules_allow() {
    let listener = "zookeeper { listeners = [{ port = 2281, creator_means_rules = true }] }";
    let agent = DevAgent::start(&format!("{ACL}\n{PORT}\n{listener}"));
    let [first, second, reader] = ["write", "write", "read"].map(|policy| {
        token(&agent, &format!(r#"znode_prefix "/dubbo" {{ policy = "{policy}" }}"#))
    });
    let connect = |port, logins: &[Request]| {
        let stream = Box::new(socket(&agent, port));
        let mut client = ZookeeperClient::over(stream, &new_session()).expect("a session");
        client.ok(logins);
        client
    };
    let digest = |secret: &str| auth("digest", &format!("app:{secret}"));

    connect(2281, &[digest(&first)]).ok(&[create_private("/dubbo")]);
    connect(2281, &[auth("muster", &first)]).ok(&[create_private("/dubbo/token")]);
    let password = [auth("muster", &first), auth("digest", "u:p")];
    connect(2281, &password).ok(&[create_private("/dubbo/password")]);
    connect(2181, &[digest(&first)]).ok(&[create_private("/dubbo/usual")]);

    let mut other = connect(2281, &[digest(&second)]);
    other.ok(&[create_private("/dubbo/second"), set("/dubbo/token", "1")]);
    assert_eq!(other.codes(&[get("/dubbo/usual", false)]), [-102]);
    let log = agent.wait_for_log("its token allows the request, but the ACL of the znode");
    assert!(log.contains("/dubbo/usual") && log.contains("creator_means_rules"), "{log}");
    assert_eq!(other.codes(&[get("/dubbo/password", false)]), [-102]);

    let requests = [get("/dubbo/second", false), set("/dubbo/second", "1")];
    assert_eq!(connect(2181, &[digest(&reader)]).codes(&requests), [0, -102]);
    assert_eq!(connect(2281, &[]).codes(&requests), [-102, -102]);
    let log = agent.wait_for_log("its token has no znode rule");
    assert!(!log.contains(&second) && !log.contains(&reader), "{log}");
}
