mod homes;
mod known;
mod logins;

use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use model::acl::{
    ANONYMOUS_ACCESSOR, Access, AclRead, AclReply, AgentTokens, DownPolicy, Resource, TokenVerdict,
    secret_hash,
};
use model::id::{AclId, LogIndex, Name};
use model::row::SecretV1;
use model::rpc::{Body, Consistency, Meta, Op, Reply, Request, RpcError, RpcResult};
use rt::{Clock, Tasks};
use tokio::time::{sleep, timeout};

use super::{AclError, Authorizer, TokenFile, TokenKind, TokenStorage, TokenStore};
use crate::fake::{self, FakeServers, identity};
use crate::settings::{AclSettings, ClusterSettings};

const READER: AclId = AclId([7; 16]);

/// Answers a request about a token. Only the tokens `reader` and `writer` exist.
fn answer(request: &Request) -> RpcResult {
    assert_eq!(request.op, Op::AclRead(AclRead::Identity));
    let identity = match &*request.token {
        "" | "anonymous" => identity(ANONYMOUS_ACCESSOR, ""),
        "reader" => identity(READER, r#"agent_prefix "" { policy = "read" }"#),
        "writer" => identity(AclId([8; 16]), r#"agent_prefix "" { policy = "write" }"#),
        _ => return Err(RpcError::AclNotFound),
    };
    let meta = Meta::new(LogIndex(1), request.consistency);
    Ok(Reply { meta, body: Body::Acl(Box::new(AclReply::Identity(identity))) })
}

struct Fixture {
    authorizer: Arc<Authorizer>,
    servers: FakeServers,
    /// While this is false, no server responds.
    up: Arc<AtomicBool>,
    /// While this is true, each request takes as long as it may wait for a server.
    slow: Arc<AtomicBool>,
}

fn fixture(server: bool, down_policy: DownPolicy, default_allow: bool) -> Fixture {
    fixture_failing(server, down_policy, default_allow, RpcError::NoServers)
}

/// Like [`fixture`], but while the servers do not respond, requests fail with this error.
fn fixture_failing(
    server: bool,
    down_policy: DownPolicy,
    default_allow: bool,
    failure: RpcError,
) -> Fixture {
    fixture_of(server, down_policy, default_allow, move |request, up| match up {
        true => answer(request),
        false => Err(failure.clone()),
    })
}

/// Like [`fixture`], with servers that answer with this function. Its second argument is
/// [`Fixture::up`].
fn fixture_of(
    server: bool,
    down_policy: DownPolicy,
    default_allow: bool,
    answer: impl Fn(&Request, bool) -> RpcResult + Send + Sync + 'static,
) -> Fixture {
    let acl = AclSettings { enabled: true, down_policy, default_allow, ..AclSettings::default() };
    let config = ClusterSettings { server, acl, ..fake::settings() };
    let up = Arc::new(AtomicBool::new(true));
    let responding = Arc::clone(&up);
    let slow = Arc::new(AtomicBool::new(false));
    let is_slow = Arc::clone(&slow);
    let servers = FakeServers::delayed(
        move |request| match is_slow.load(Ordering::SeqCst) {
            true => sleep(Duration::from_millis(request.hold_ms)).boxed(),
            false => tokio::task::yield_now().boxed(),
        },
        move |request| answer(request, responding.load(Ordering::SeqCst)),
    );
    let tokens =
        AgentTokens { agent_recovery: SecretV1("recovery".into()), ..AgentTokens::default() };
    let tokens = Arc::new(TokenStore::open(tokens, None));
    let backend = servers.backend();
    let contact = crate::contact::Contact::start(servers.backend(), Clock::system(), &Tasks::new());
    let authorizer =
        Authorizer::new(&config, tokens, backend, contact, Clock::system(), &Tasks::new());
    Fixture { authorizer, servers, up, slow }
}

/// Awaits a request that must not wait long for the servers.
async fn promptly<T>(request: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(1), request).await.expect("an answer within a second")
}

impl Fixture {
    /// Lets the servers stay connected and answer nothing, and waits until no answer is fresh.
    async fn freeze(&self) {
        self.up.store(false, Ordering::SeqCst);
        self.slow.store(true, Ordering::SeqCst);
        sleep(Duration::from_secs(31)).await;
    }

    async fn require(
        &self,
        secret: &str,
        resource: Resource,
        access: Access,
        name: Option<&str>,
    ) -> Result<(), AclError> {
        self.authorizer.resolve(&secret.into()).await?.require(resource, access, name)
    }

    /// Asks whether a token may change the settings of the agent. Returns `ok` or the error.
    async fn write(&self, secret: &str) -> String {
        match self.require(secret, Resource::Agent, Access::Write, Some("n1")).await {
            Ok(()) => "ok".to_owned(),
            Err(AclError::Forbidden(text) | AclError::Unchecked(text)) => {
                format!("forbidden: {text}")
            }
            Err(AclError::Internal(text)) => format!("internal: {text}"),
            Err(AclError::Rpc(error)) => error.to_string(),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn permissions_and_errors_are_those_of_consul() {
    for server in [true, false] {
        let fixture = fixture(server, DownPolicy::ExtendCache, false);
        for (secret, result) in [
            ("writer", "ok"),
            ("recovery", "ok"),
            (
                "reader",
                "forbidden: Permission denied: token with AccessorID \
                 '07070707-0707-0707-0707-070707070707' lacks permission 'agent:write' on \"n1\"",
            ),
            (
                "",
                "forbidden: Permission denied: anonymous token lacks permission 'agent:write' on \
                 \"n1\". The anonymous token is used implicitly when a request does not specify a \
                 token.",
            ),
            ("other", "ACL not found"),
            ("manage", "internal: Cannot resolve root ACL"),
        ] {
            assert_eq!(fixture.write(secret).await, result, "{secret}");
        }
        let operator = fixture.require("recovery", Resource::Operator, Access::Read, None).await;
        assert_eq!(
            operator.expect_err("denied").to_string(),
            "Permission denied: the agent recovery token lacks permission 'operator:read'"
        );
        let node = fixture.require("recovery", Resource::Node, Access::Read, Some("x")).await;
        assert_eq!(node, Ok(()));
    }
}

#[tokio::test(start_paused = true)]
async fn client_agents_ask_once_for_all_callers_until_the_answer_is_too_old() {
    let client = fixture(false, DownPolicy::ExtendCache, false);
    let results = join_all((0..20).map(|_| client.write("writer"))).await;
    assert!(results.iter().all(|result| result == "ok"), "{results:?}");
    assert_eq!((client.write("writer").await.as_str(), client.servers.request_count()), ("ok", 1));
    tokio::time::advance(Duration::from_secs(31)).await;
    client.write("writer").await;
    assert_eq!(client.servers.request_count(), 2);
    // An unknown token could be new, so the leader is asked as well. The answer is kept for 5 s.
    for _ in 0..3 {
        client.write("other").await;
    }
    let modes: Vec<_> = client.servers.requests().iter().map(|r| r.consistency).collect();
    assert_eq!(modes[2..], [Consistency::Stale, Consistency::Default]);
    tokio::time::advance(Duration::from_secs(6)).await;
    client.write("other").await;
    assert_eq!(client.servers.request_count(), 6);

    let server = fixture(true, DownPolicy::ExtendCache, false);
    for _ in 0..3 {
        server.write("writer").await;
    }
    assert_eq!(server.servers.request_count(), 3, "a server sees changes at once");
}

#[tokio::test(start_paused = true)]
async fn down_policy_decides_while_no_server_responds() {
    let denied = "forbidden: Permission denied: no server responds to check the token, and \
                  acl.down_policy does not allow 'agent:write' on \"n1\"";
    let not_found = "ACL not found";
    for (policy, default_allow, known, unknown, never_seen) in [
        (DownPolicy::Allow, false, "ok", "ok", "ok"),
        (DownPolicy::Deny, true, denied, denied, denied),
        (DownPolicy::ExtendCache, false, "ok", not_found, denied),
        (DownPolicy::ExtendCache, true, "ok", not_found, "ok"),
        (DownPolicy::AsyncCache, false, "ok", not_found, denied),
    ] {
        let client = fixture(false, policy, default_allow);
        client.write("writer").await;
        client.write("other").await;
        client.up.store(false, Ordering::SeqCst);
        tokio::time::advance(Duration::from_secs(3_600)).await;
        let found =
            [client.write("writer").await, client.write("other").await, client.write("new").await];
        assert_eq!(found, [known, unknown, never_seen], "{policy:?} {default_allow}");
        let acl = client.require("new", Resource::Acl, Access::Read, None).await;
        assert!(acl.is_err(), "{policy:?}: only a rule can allow the management of ACLs");
    }
}

#[tokio::test(start_paused = true)]
async fn known_tokens_remain_valid_while_there_are_too_many_requests() {
    for failure in [RpcError::Busy, RpcError::agent_limited()] {
        let refused = failure.to_string();
        for (policy, known) in [
            (DownPolicy::ExtendCache, "ok"),
            (DownPolicy::AsyncCache, "ok"),
            (DownPolicy::Deny, refused.as_str()),
        ] {
            let client = fixture_failing(false, policy, true, failure.clone());
            client.write("writer").await;
            client.up.store(false, Ordering::SeqCst);
            tokio::time::advance(Duration::from_secs(3_600)).await;
            let found = [client.write("writer").await, client.write("new").await];
            assert_eq!(found, [known, refused.as_str()], "{policy:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn token_is_not_unknown_because_the_leader_is_busy() {
    // Columns: error of the leader, and the result for a token that only the leader has.
    for (error, refused) in [
        (RpcError::Busy, RpcError::Busy.to_string()),
        (RpcError::agent_limited(), RpcError::agent_limited().to_string()),
        (RpcError::NotReady, RpcError::NotReady.to_string()),
        (RpcError::NoLeader, "ACL not found".to_owned()),
    ] {
        let client = fixture_of(false, DownPolicy::ExtendCache, true, move |request, up| {
            match request.consistency {
                Consistency::Stale => Err(RpcError::AclNotFound),
                _ if up => answer(request),
                _ => Err(error.clone()),
            }
        });
        client.up.store(false, Ordering::SeqCst);
        assert_eq!(client.write("writer").await, refused);
        client.up.store(true, Ordering::SeqCst);
        let is_remembered = refused == "ACL not found";
        let expected = if is_remembered { refused.as_str() } else { "ok" };
        assert_eq!(client.write("writer").await, expected);
        // The token could have been deleted by now. So it must not stay valid if the leader cannot
        // say whether it exists.
        client.up.store(false, Ordering::SeqCst);
        tokio::time::advance(Duration::from_secs(3_600)).await;
        assert_eq!(client.write("writer").await, refused);
    }
}

#[tokio::test(start_paused = true)]
async fn async_cache_answers_before_the_servers_do() {
    let client = fixture(false, DownPolicy::AsyncCache, false);
    client.write("writer").await;
    tokio::time::advance(Duration::from_secs(31)).await;
    let secret: Name = "writer".into();
    let mut resolving = Box::pin(client.authorizer.resolve(&secret));
    assert!(futures_util::poll!(&mut resolving).is_ready());
    while client.servers.request_count() < 2 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn async_cache_forgets_a_deleted_token_although_the_leader_is_busy() {
    let client =
        fixture_of(false, DownPolicy::AsyncCache, true, |request, up| match request.consistency {
            _ if up => answer(request),
            Consistency::Stale => Err(RpcError::AclNotFound),
            _ => Err(RpcError::Busy),
        });
    client.write("writer").await;
    client.up.store(false, Ordering::SeqCst);
    tokio::time::advance(Duration::from_secs(31)).await;
    assert_eq!(client.write("writer").await, "ok", "the old result");
    // Wait until the request in the background has ended.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(client.write("writer").await, RpcError::Busy.to_string());
}

#[tokio::test(start_paused = true)]
async fn token_that_was_created_again_is_valid_in_the_next_outage() {
    let is_deleted = Arc::new(AtomicBool::new(false));
    let current = Arc::clone(&is_deleted);
    let client =
        fixture_of(false, DownPolicy::ExtendCache, false, move |request, up| {
            match current.load(Ordering::SeqCst) {
                _ if !up => Err(RpcError::NoServers),
                true => Err(RpcError::AclNotFound),
                false => answer(request),
            }
        });
    let (authorizer, secret) = (&client.authorizer, Name::from("writer"));
    authorizer.known.with(|known| known.load(TokenFile::default()));
    assert_eq!(client.write("writer").await, "ok");
    is_deleted.store(true, Ordering::SeqCst);
    authorizer.on_verdict(secret_hash(&secret), TokenVerdict::Gone).await;
    assert!(authorizer.is_invalid(&secret));
    is_deleted.store(false, Ordering::SeqCst);
    authorizer.store_unless_known(&secret).await;
    client.up.store(false, Ordering::SeqCst);
    assert!(!authorizer.is_invalid(&secret));
    assert_eq!(client.write("writer").await, "ok");
}

#[tokio::test(start_paused = true)]
async fn known_token_does_not_wait_for_frozen_servers() {
    let client = fixture(false, DownPolicy::ExtendCache, false);
    client.write("writer").await;
    client.freeze().await;
    for _ in 0..20 {
        assert_eq!(promptly(client.write("writer")).await, "ok");
        sleep(Duration::from_secs(1)).await;
    }
    assert!(client.servers.request_count() <= 5, "{}", client.servers.request_count());
}

#[tokio::test(start_paused = true)]
async fn slow_servers_decide_about_a_token_that_the_agent_does_not_know_as_valid() {
    for (policy, secret, answer) in
        [(DownPolicy::ExtendCache, "writer", "ok"), (DownPolicy::Deny, "other", "ACL not found")]
    {
        // Both tokens exist only before or only after the servers become slow.
        let client = fixture_of(false, policy, false, |request, up| match (&*request.token, up) {
            ("writer", true) => Err(RpcError::AclNotFound),
            ("other", true) => self::answer(&Request { token: "writer".into(), ..request.clone() }),
            _ => self::answer(request),
        });
        assert_ne!(client.write(secret).await, answer);
        client.freeze().await;
        assert_eq!(client.write(secret).await, answer, "{policy:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn late_answer_of_the_servers_ends_a_deleted_token() {
    let client = fixture_failing(false, DownPolicy::ExtendCache, false, RpcError::AclNotFound);
    client.write("writer").await;
    client.freeze().await;
    assert_eq!(promptly(client.write("writer")).await, "ok");
    // A server and then the leader are asked.
    sleep(Duration::from_secs(6)).await;
    assert_eq!(promptly(client.write("writer")).await, "ACL not found");
}

#[test]
fn stored_tokens_survive_a_restart_and_take_precedence() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("acl-tokens.json");
    let configured = || AgentTokens {
        default: SecretV1("d1".into()),
        agent: SecretV1("a1".into()),
        ..AgentTokens::default()
    };
    let storage = || TokenStorage { data_dir: dir.path().to_owned(), outlasts_configuration: true };
    let open = |stored: bool| TokenStore::open(configured(), stored.then(storage));
    let store = open(true);
    let mut changes = store.subscribe();
    changes.mark_unchanged();
    store.set(TokenKind::Default, SecretV1("d2".into())).expect("written");
    store.set(TokenKind::Dns, SecretV1("n2".into())).expect("written");
    assert!(changes.has_changed().expect("the store exists"));
    let secrets = |store: &TokenStore| {
        let AgentTokens { default, agent, dns, .. } = store.current();
        [default, agent, dns].map(|secret| secret.0.to_string())
    };
    assert_eq!(secrets(&store), ["d2", "a1", "n2"]);
    assert_eq!(store.default_token().as_deref(), Some("d2"));
    let text = std::fs::read_to_string(&path).expect("a file");
    assert!(text.contains(r#""default":"d2""#) && text.contains(r#""dns":"n2""#), "{text}");
    let mode = std::fs::metadata(&path).expect("a file").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    assert_eq!(secrets(&open(true)), ["d2", "a1", "n2"]);
    assert_eq!(
        secrets(&open(false)),
        ["d1", "a1", ""],
        "the file is used only if tokens are stored"
    );
    // An empty secret removes a token. After a restart, the configured one applies again.
    store.set(TokenKind::Default, SecretV1("".into())).expect("written");
    assert_eq!((secrets(&store), store.default_token()), (["", "a1", "n2"].map(Into::into), None));
    assert_eq!(secrets(&open(true)), ["d1", "a1", "n2"]);
    // The store reads a file of an older release of Consul, and ignores a damaged file.
    std::fs::write(&path, r#"{"agent_master":"r","agent":"a3"}"#).expect("written");
    let old = open(true).current();
    assert_eq!((&*old.agent_recovery.0, &*old.agent.0), ("r", "a3"));
    std::fs::write(&path, "{").expect("written");
    assert_eq!(secrets(&open(true)), ["d1", "a1", ""]);
}

#[test]
fn stored_token_outlasts_restarts_until_the_configured_one_changes() {
    let dir = tempfile::tempdir().expect("a directory");
    let open = |dns: &str, outlasts_configuration| {
        let storage = TokenStorage { data_dir: dir.path().to_owned(), outlasts_configuration };
        let configured = AgentTokens { dns: SecretV1(dns.into()), ..AgentTokens::default() };
        TokenStore::open(configured, Some(storage))
    };
    let used = |dns: &str, outlasts| open(dns, outlasts).current().dns.0.to_string();

    open("first", false).set(TokenKind::Dns, SecretV1("set".into())).expect("written");
    assert_eq!(used("first", false), "set");
    assert_eq!(used("second", true), "set");
    assert_eq!(used("second", false), "second");
    assert_eq!(used("first", false), "first", "a token that has ended does not come back");
}

#[test]
fn reloads_keep_tokens_that_were_set_over_http_unless_the_configured_one_changes() {
    let tokens = |default: &str, agent: &str| AgentTokens {
        default: SecretV1(default.into()),
        agent: SecretV1(agent.into()),
        ..AgentTokens::default()
    };
    let store = TokenStore::open(tokens("d1", "a1"), None);
    store.set(TokenKind::Default, SecretV1("d2".into())).expect("nothing to write");
    store.configure(tokens("d1", "a2"));
    assert_eq!(store.current(), tokens("d2", "a2"));
    store.configure(tokens("d3", "a2"));
    assert_eq!(store.current(), tokens("d3", "a2"));
}
