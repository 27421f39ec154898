//! Tests of the namespace that an agent chooses for a token.

use model::acl::{AclIdentity, UNCHECKED_ACCESSOR};
use model::row::NamespaceV1;

use super::*;
use crate::acl::HomeLookup;

/// Returns servers on which every token gets the mark for `shop` once the flag is set.
fn fixture_with_mark(down_policy: DownPolicy) -> (Fixture, Arc<AtomicBool>) {
    let is_marked = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_marked);
    let fixture = fixture_of(false, down_policy, false, move |request, up| {
        let home = is_marked.load(Ordering::SeqCst);
        let rules =
            format!(r#"key "a" {{ policy = "read" }} namespace "shop" {{ home = {home} }}"#);
        let body = Body::Acl(Box::new(AclReply::Identity(identity(READER, &rules))));

        let meta = Meta::new(LogIndex(1), request.consistency);
        if up { Ok(Reply { meta, body }) } else { Err(RpcError::NoServers) }
    });
    (fixture, flag)
}

/// Returns the home of a token, or `None` if it is unavailable.
async fn namespace_of(fixture: &Fixture, secret: &str) -> Option<String> {
    match fixture.authorizer.home(&secret.into(), &Name::default()).await {
        HomeLookup::Known(home) => Some(home.namespace().to_owned()),
        HomeLookup::Unavailable(_) => None,
        HomeLookup::InvalidToken => panic!("{secret} is refused"),
    }
}

const ALL_POLICIES: [DownPolicy; 4] =
    [DownPolicy::Allow, DownPolicy::Deny, DownPolicy::ExtendCache, DownPolicy::AsyncCache];

/// Returns a server of a secondary datacenter, on which each token belongs to `shop`. [`Fixture::up`] says
/// whether it reaches the primary datacenter. `has_teams` says whether it hides namespaces from the token.
fn secondary(server: bool, down_policy: DownPolicy, has_teams: bool) -> Fixture {
    fixture_of(server, down_policy, false, move |request, up| {
        let meta = Meta::new(LogIndex(1), request.consistency);
        if matches!(request.op, Op::Namespaces { .. }) {
            let body = Body::Namespaces(vec![Arc::new(NamespaceV1::new("default".into()))]);
            return Ok(Reply { meta: Meta { filtered: has_teams, ..meta }, body });
        }

        let rules = r#"key "a" { policy = "read" } namespace "shop" { home = true }"#;
        let found = if up { identity(READER, rules) } else { unchecked(down_policy) };
        Ok(Reply { meta, body: Body::Acl(Box::new(AclReply::Identity(found))) })
    })
}

fn unchecked(down_policy: DownPolicy) -> AclIdentity {
    AclIdentity {
        policies: Vec::new(),
        default_allow: down_policy == DownPolicy::Allow,
        ..identity(UNCHECKED_ACCESSOR, "")
    }
}

#[tokio::test(start_paused = true)]
async fn without_the_primary_datacenter_a_token_keeps_its_home() {
    for (server, down_policy) in ALL_POLICIES.into_iter().flat_map(|it| [(false, it), (true, it)]) {
        let fixture = secondary(server, down_policy, true);
        assert_eq!(namespace_of(&fixture, "a").await.as_deref(), Some("shop"));
        let mut watch = fixture.authorizer.watch_home(&"a".into(), &"shop".into());

        fixture.up.store(false, Ordering::SeqCst);
        assert!(timeout(Duration::from_secs(100), watch.moved_from("shop")).await.is_err());
        assert_eq!(namespace_of(&fixture, "a").await.as_deref(), Some("shop"), "{down_policy:?}");
        assert_eq!(namespace_of(&fixture, "new").await, None, "{down_policy:?}");
        assert!(!fixture.authorizer.may_serve_without_home(&RpcError::remote_outage()));

        let may =
            async |key| fixture.require("a", Resource::Key, Access::Read, Some(key)).await.is_ok();
        let wanted = match down_policy {
            DownPolicy::Allow => [true, true],
            DownPolicy::Deny => [false, false],
            DownPolicy::ExtendCache | DownPolicy::AsyncCache => [!server, false],
        };
        assert_eq!([may("a").await, may("b").await], wanted, "{down_policy:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unchecked_identity_is_never_stored() {
    let fixture = secondary(false, DownPolicy::Allow, true);
    let authorizer = &fixture.authorizer;
    authorizer.known.with(|known| known.load(TokenFile::default()));
    namespace_of(&fixture, "a").await;
    let stored = || authorizer.known.with(|known| known.fingerprints());
    let before = stored();

    fixture.up.store(false, Ordering::SeqCst);
    authorizer.store_unless_known(&"new".into()).await;
    let verdict = TokenVerdict::Changed(unchecked(DownPolicy::Allow));
    authorizer.on_verdict(secret_hash("a"), verdict).await;

    assert_eq!(stored(), before);
    assert_eq!(namespace_of(&fixture, "a").await.as_deref(), Some("shop"));
}

#[tokio::test(start_paused = true)]
async fn where_only_default_exists_it_is_the_home_of_unchecked_tokens() {
    let fixture = secondary(false, DownPolicy::Allow, false);
    fixture.up.store(false, Ordering::SeqCst);

    assert_eq!(namespace_of(&fixture, "new").await.as_deref(), Some("default"));
    // The servers do not tell the anonymous token what they hide.
    assert_eq!(namespace_of(&fixture, "").await, None);
}

#[tokio::test(start_paused = true)]
async fn only_an_outage_lets_reads_go_on_without_a_home() {
    for (cause, may_serve) in [
        (RpcError::NoServers, true),
        (RpcError::remote_outage(), true),
        (RpcError::Busy, false),
        (RpcError::NotReady, false),
        (RpcError::NoPathToDatacenter, false),
        (RpcError::Protocol("cut off".into()), false),
    ] {
        let fixture = fixture_failing(false, DownPolicy::Allow, true, cause.clone());
        fixture.up.store(false, Ordering::SeqCst);

        let lookup = fixture.authorizer.home(&"new".into(), &Name::default()).await;
        assert_eq!(lookup, HomeLookup::Unavailable(cause.clone()));
        assert_eq!(fixture.authorizer.may_serve_without_home(&cause), may_serve, "{cause:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_answer_does_not_keep_a_token_in_default() {
    let (fixture, is_marked) = fixture_with_mark(DownPolicy::ExtendCache);
    let stays = || fixture.authorizer.stays_in_default(&"a".into());
    assert!(!stays(), "it is not known yet");
    assert_eq!(namespace_of(&fixture, "a").await.as_deref(), Some("default"));
    assert!(stays());

    is_marked.store(true, Ordering::SeqCst);
    sleep(Duration::from_secs(31)).await;
    assert!(!stays());
    assert_eq!(namespace_of(&fixture, "a").await.as_deref(), Some("shop"));
}

#[tokio::test(start_paused = true)]
async fn without_servers_known_permissions_choose_the_namespace_and_allow_nothing() {
    let (fixture, is_marked) = fixture_with_mark(DownPolicy::Deny);
    is_marked.store(true, Ordering::SeqCst);
    namespace_of(&fixture, "a").await;

    fixture.up.store(false, Ordering::SeqCst);
    sleep(Duration::from_secs(31)).await;
    assert_eq!(namespace_of(&fixture, "a").await.as_deref(), Some("shop"));
    assert_eq!(namespace_of(&fixture, "new").await, None);
    assert!(fixture.require("a", Resource::Key, Access::Read, Some("a")).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn waiting_reads_learn_of_a_move_within_the_ttl() {
    let (fixture, is_marked) = fixture_with_mark(DownPolicy::ExtendCache);
    namespace_of(&fixture, "a").await;
    let watch = || fixture.authorizer.watch_home(&"a".into(), &"default".into());
    let mut watches = [watch(), watch()];
    assert!(timeout(Duration::from_secs(100), watches[0].moved_from("default")).await.is_err());

    is_marked.store(true, Ordering::SeqCst);
    let moves = join_all(watches.iter_mut().map(|watch| watch.moved_from("default")));
    let moved = timeout(Duration::from_secs(30), moves).await.expect("in time");
    assert_eq!(moved, ["shop", "shop"].map(Name::from));
}
