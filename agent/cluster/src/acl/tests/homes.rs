//! Tests of the namespace that an agent chooses for a token.

use super::*;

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

async fn namespace_of(fixture: &Fixture, secret: &str) -> Option<String> {
    let home = fixture.authorizer.home(&secret.into()).await.expect("no refusal");
    home.map(|home| home.namespace().to_owned())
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
