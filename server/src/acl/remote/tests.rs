use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures_util::future::join;
use model::acl::{Access, AclNames, Resource};
use model::backend::BoxFuture;
use model::row::{AclPolicyV1, AclTokenV1, SecretV1};
use model::rpc::{Meta, Reply, RpcResult};
use model::{AclId, LogIndex};
use tokio::time::{advance, sleep};

use super::*;
use crate::config::AclConfig;
use crate::endpoint::fake;

const TTL: Duration = Duration::from_secs(30);

/// A primary datacenter that knows the tokens `good`, `local` and `brief`.
#[derive(Default)]
struct Primary {
    asked: AtomicU64,
    is_down: AtomicBool,
    /// Whether `good` was deleted.
    is_deleted: AtomicBool,
    /// Whether the leader is not ready. In that case, the other servers answer, but have no tokens
    /// yet.
    is_not_ready: AtomicBool,
}

impl Datacenters for Primary {
    fn nearest_first(&self) -> Vec<Name> {
        vec!["dc1".into()]
    }

    fn ask(&self, dc: &Name, request: Request) -> BoxFuture<'static, RpcResult> {
        assert_eq!(
            (&**dc, &request.op),
            ("dc1", &Op::AclRead(AclRead::OwnToken { expanded: true }))
        );
        if self.is_not_ready.load(Ordering::SeqCst) {
            let none = AclReply::Tokens(Vec::new(), AclNames::default());
            return Box::pin(std::future::ready(match request.consistency {
                Consistency::Stale => Ok(reply(none)),
                _ => Err(RpcError::NotReady),
            }));
        }
        assert_eq!(request.consistency, Consistency::Default);
        self.asked.fetch_add(1, Ordering::SeqCst);
        let exists = match &*request.token {
            "good" => !self.is_deleted.load(Ordering::SeqCst),
            secret => matches!(secret, "local" | "brief"),
        };
        let answer = match (self.is_down.load(Ordering::SeqCst), exists) {
            (true, _) => Err(RpcError::NoPathToDatacenter),
            (false, false) => Err(RpcError::AclNotFound),
            (false, true) => Ok(expanded(&request.token)),
        };
        Box::pin(async move {
            sleep(Duration::from_millis(10)).await;
            answer
        })
    }
}

fn policy(name: &str, datacenters: &[&str]) -> Arc<AclPolicyV1> {
    Arc::new(AclPolicyV1 {
        id: AclId([1; 16]),
        name: name.into(),
        description: "".into(),
        rules: r#"operator = "read""#.into(),
        datacenters: datacenters.iter().map(|name| Name::from(*name)).collect(),
        create_index: LogIndex(1),
        modify_index: LogIndex(1),
    })
}

fn expanded(secret: &str) -> Reply {
    let token = AclTokenV1 {
        accessor: AclId([9; 16]),
        secret: SecretV1(secret.into()),
        description: "".into(),
        policies: Vec::new(),
        roles: Vec::new(),
        service_identities: Vec::new(),
        node_identities: Vec::new(),
        templated_policies: Vec::new(),
        local: secret == "local",
        auth_method: "".into(),
        expires_ms: if secret == "brief" { 5_000 } else { 0 },
        created_ms: 0,
        create_index: LogIndex(1),
        modify_index: LogIndex(1),
    };
    let found = ExpandedToken {
        token: Arc::new(token),
        names: AclNames::default(),
        policies: vec![policy("all", &[]), policy("first", &["dc1"]), policy("ours", &["DC2"])],
        roles: Vec::new(),
    };
    reply(AclReply::ExpandedToken(Box::new(found)))
}

fn reply(body: AclReply) -> Reply {
    let meta = Meta::new(LogIndex(1), Consistency::Default);
    Reply { meta, body: Body::Acl(Box::new(body)) }
}

/// Creates the `RemoteTokens` of a server in `dc2`. Also returns the fake primary datacenter, and
/// the server's wall time in milliseconds.
fn tokens() -> (Arc<Primary>, RemoteTokens, Arc<AtomicU64>) {
    tokens_with(|_| ())
}

fn tokens_with(
    change: impl FnOnce(&mut AclConfig),
) -> (Arc<Primary>, RemoteTokens, Arc<AtomicU64>) {
    let mut config = Config { datacenter: "dc2".to_owned(), ..fake::config() };
    config.acl.primary_datacenter = "dc1".to_owned();
    config.acl.token_ttl = TTL;
    change(&mut config.acl);
    let (primary, wall) = (Arc::new(Primary::default()), Arc::new(AtomicU64::new(1_000)));
    let clock = Clock::with_wall(Arc::clone(&wall));
    let tokens = RemoteTokens::new(RemoteParts {
        config: Arc::new(config),
        consensus: fake::FakeConsensus::new(),
        datacenters: primary.clone(),
        clock,
        tasks: Tasks::new(),
    });
    (primary, tokens, wall)
}

impl RemoteTokens {
    /// Resolves a token as the resolver does. Returns the names of its policies that have rules.
    async fn resolve(&self, secret: &str) -> Result<Vec<String>, RpcError> {
        let found = match self.known(secret, Instant::now()) {
            Some(found) => found,
            None => self.fetch(secret).await,
        };
        let subject = found?;
        let identity = subject.identity().expect("a token");
        let with_rules = identity.policies.iter().filter(|policy| !policy.rules.is_empty());
        Ok(with_rules.map(|policy| policy.name.to_string()).collect())
    }
}

#[tokio::test(start_paused = true)]
async fn responses_are_remembered_and_shared() {
    let (primary, tokens, _) = tokens();
    let ours = || Ok(vec!["all".to_owned(), "ours".to_owned()]);
    let both = join(tokens.resolve("good"), tokens.resolve("good")).await;
    assert_eq!(both, (ours(), ours()));
    assert_eq!(tokens.resolve("good").await, ours());
    assert_eq!(primary.asked.load(Ordering::SeqCst), 1);
    primary.is_deleted.store(true, Ordering::SeqCst);
    advance(TTL).await;
    assert_eq!(tokens.resolve("good").await, Err(RpcError::AclNotFound));
    assert_eq!(primary.asked.load(Ordering::SeqCst), 2);
}

#[tokio::test(start_paused = true)]
async fn tokens_that_are_not_valid_here_are_unknown() {
    let (primary, tokens, wall) = tokens();
    for _ in 0..3 {
        assert_eq!(tokens.resolve("local").await, Err(RpcError::AclNotFound));
        assert_eq!(tokens.resolve("guess").await, Err(RpcError::AclNotFound));
    }
    assert_eq!(primary.asked.load(Ordering::SeqCst), 2);
    assert!(tokens.resolve("brief").await.is_ok());
    wall.store(5_000, Ordering::SeqCst);
    assert_eq!(tokens.resolve("brief").await, Err(RpcError::AclNotFound));
}

#[tokio::test(start_paused = true)]
async fn known_tokens_stay_valid_during_an_outage() {
    let (primary, tokens, _) = tokens();
    assert!(tokens.resolve("good").await.is_ok());
    primary.is_down.store(true, Ordering::SeqCst);
    advance(TTL * 10).await;
    for _ in 0..3 {
        assert!(tokens.resolve("good").await.is_ok());
    }
    assert_eq!(primary.asked.load(Ordering::SeqCst), 2, "not asked at each request");
    primary.is_down.store(false, Ordering::SeqCst);
    primary.is_deleted.store(true, Ordering::SeqCst);
    advance(OUTAGE_PAUSE).await;
    assert_eq!(tokens.resolve("good").await, Err(RpcError::AclNotFound));
}

#[tokio::test(start_paused = true)]
async fn the_down_policy_decides_during_an_outage() {
    use DownPolicy::{Allow, Deny, ExtendCache};
    // The last column says whether a known and a new token may write a key.
    for (down_policy, default_allow, expected) in [
        (Allow, false, [true, true]),
        (Deny, true, [false, false]),
        (ExtendCache, false, [false, false]),
        (ExtendCache, true, [true, true]),
    ] {
        let (primary, tokens, _) =
            tokens_with(|acl| (acl.down_policy, acl.default_allow) = (down_policy, default_allow));
        assert!(tokens.resolve("good").await.is_ok());
        primary.is_down.store(true, Ordering::SeqCst);
        advance(TTL).await;
        for (secret, expected) in ["good", "new"].into_iter().zip(expected) {
            let subject = tokens.fetch(secret).await.expect("decided");
            let writes = subject.allows(Resource::Key, Access::Write, b"a");
            assert_eq!((writes, subject.manages()), (expected, false), "{down_policy:?} {secret}");
        }
        primary.is_down.store(false, Ordering::SeqCst);
        assert_eq!(tokens.resolve("new").await, Err(RpcError::AclNotFound));
    }
}

#[tokio::test(start_paused = true)]
async fn unchecked_tokens_get_nothing_without_an_outage_or_with_replicated_tokens() {
    let (primary, tokens, _) = tokens_with(|acl| acl.down_policy = DownPolicy::Allow);
    primary.is_not_ready.store(true, Ordering::SeqCst);
    assert_eq!(tokens.resolve("guess").await, Err(RpcError::NotReady));
    let (primary, tokens, _) =
        tokens_with(|acl| (acl.down_policy, acl.replicate_tokens) = (DownPolicy::Allow, true));
    primary.is_down.store(true, Ordering::SeqCst);
    assert_eq!(tokens.resolve("guess").await, Err(RpcError::NoPathToDatacenter));
}

#[tokio::test(start_paused = true)]
async fn async_cache_asks_in_the_background() {
    let (primary, tokens, _) = tokens_with(|acl| acl.down_policy = DownPolicy::AsyncCache);
    assert!(tokens.resolve("good").await.is_ok());
    primary.is_deleted.store(true, Ordering::SeqCst);
    advance(TTL).await;
    assert!(tokens.resolve("good").await.is_ok());
    sleep(Duration::from_secs(1)).await;
    assert_eq!(tokens.resolve("good").await, Err(RpcError::AclNotFound));
    assert_eq!(primary.asked.load(Ordering::SeqCst), 2);
}

#[tokio::test(start_paused = true)]
async fn new_token_is_not_unknown_because_the_leader_is_not_ready() {
    let (primary, tokens, _) = tokens();
    primary.is_not_ready.store(true, Ordering::SeqCst);
    assert_eq!(tokens.resolve("good").await, Err(RpcError::NotReady));
    primary.is_not_ready.store(false, Ordering::SeqCst);
    assert!(tokens.resolve("good").await.is_ok());
    // A token that was known before is not new, so it was deleted.
    advance(TTL).await;
    primary.is_not_ready.store(true, Ordering::SeqCst);
    assert_eq!(tokens.resolve("good").await, Err(RpcError::AclNotFound));
}

#[tokio::test(start_paused = true)]
async fn unknown_secrets_have_a_limit_and_displace_no_tokens() {
    let mut memory = ResponseCache::default();
    let start = Instant::now();
    let until = start + TTL;
    let token = RemoteToken { subject: AclSubject::unlimited(), version: None };
    memory.put(secret_hash("good"), token, until);
    for number in 0..10_000 {
        memory.put_unknown(secret_hash(&number.to_string()), RpcError::AclNotFound, until);
    }
    assert!(memory.fresh(&secret_hash("0"), start).is_none());
    assert!(matches!(memory.fresh(&secret_hash("good"), start), Some(Ok(_))));
}
