//! Watches, and the order of their events.

use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use model::LogIndex;
use model::client_lease::RenewalResult;
use model::rpc::RpcError;
use model::znode::ZnodeEventKindV1::{ChildrenChanged, Created, DataChanged, Deleted};
use model::znode::{ZnodeAclV1, ZnodeCallerV1, ZnodeEventV1};

use super::{Fixture, delete, exists};
use crate::codec::{Request, WatchLists};
use crate::{CloseReason, DriverAction, LoginResult};

fn add_watch(path: &str, is_recursive: bool) -> Request {
    Request::AddWatch { path: path.into(), is_recursive }
}

/// Returns a session that has sent these requests for znodes that exist.
fn watching(requests: &[Request]) -> Fixture {
    let mut it = Fixture::open();
    it.send(requests);
    it.reads();
    it.answer(10, &vec![1; requests.len()]);
    it.received();
    it
}

#[test]
fn a_reply_waits_for_the_events_up_to_its_index() {
    let mut it = watching(&[exists("/a", true), exists("/b", true)]);
    it.send(&[delete("/a")]);
    it.op();
    it.written(&[12]);
    assert_eq!(it.received(), "");
    assert_eq!(it.table.poll_wanted(Waker::noop()), Poll::Ready(LogIndex(12)));
    assert_eq!(it.table.poll_wanted(Waker::noop()), Poll::Pending);
    it.publish(12, Deleted, "/a");
    it.publish(13, DataChanged, "/b");
    assert_eq!(it.received(), "2/a 3@12 3/b");

    it.send(&[exists("/b", false)]);
    assert_eq!(it.reads().not_before, LogIndex(13), "the client knows of that change");
    it.answer(20, &[13]);
    assert_eq!((it.received().as_str(), it.table.path_count()), ("4@20", 0));
}

#[test]
fn a_delayed_event_waits_until_its_time_or_until_something_must_follow_it() {
    let mut it = watching(&[add_watch("/a", false), exists("/b", true)]);
    let delay = |it: &mut Fixture, index| {
        it.session.delay_children_event("/a".into(), it.now + Duration::from_millis(500));
        it.publish(index, ChildrenChanged, "/a");
        assert_eq!(it.received(), "");
    };
    delay(&mut it, 11);
    assert_eq!(it.session.deadline(), it.now + Duration::from_millis(500));
    it.pass(500);
    assert_eq!(it.received(), "4/a");

    delay(&mut it, 12);
    it.publish(13, DataChanged, "/b");
    assert_eq!(it.received(), "4/a 3/b");

    delay(&mut it, 14);
    it.send(&[exists("/b", false)]);
    it.reads();
    it.answer(14, &[13]);
    assert_eq!(it.received(), "4/a 3@14");
}

#[test]
fn a_watch_fires_once_for_the_first_change_after_its_read() {
    // The table can be ahead of the reply to the read, or behind it.
    for early in 0..=3 {
        let mut it = Fixture::open();
        it.send(&[exists("/a", true)]);
        it.reads();
        let changes = [(11, Created), (12, DataChanged), (13, Deleted)];
        changes[..early].iter().for_each(|(index, kind)| it.publish(*index, *kind, "/a"));
        assert_eq!(it.received(), "");
        it.answer(11, &[11]);
        let first = it.received();
        changes[early..].iter().for_each(|(index, kind)| it.publish(*index, *kind, "/a"));
        assert_eq!(format!("{first} {}", it.received()).trim(), "1@11 3/a", "{early}");
    }
}

#[test]
fn a_watch_that_fires_while_it_is_set_again_stays() {
    let mut it = watching(&[exists("/a", true)]);
    it.send(&[exists("/a", true)]);
    it.reads();
    it.publish(11, DataChanged, "/a");
    it.answer(11, &[11]);
    assert_eq!(it.received(), "3/a 2@11");
    it.publish(12, Deleted, "/a");
    assert_eq!(it.received(), "2/a");
}

#[test]
fn the_first_watch_waits_until_the_table_follows_the_changes() {
    let mut it = Fixture { table: Arc::default(), ..Fixture::open() };
    it.send(&[Request::GetData { path: "/a".into(), watch: true }]);
    assert_eq!(it.received(), "");
    it.table.publish([], LogIndex(30));
    assert_eq!(it.reads().not_before, LogIndex(30));
    it.answer(30, &[0]);
    assert_eq!((it.received().as_str(), it.table.path_count()), ("1@30:-101", 0));

    it.table.fail(RpcError::AclNotFound);
    assert_eq!(
        it.action(),
        Some(DriverAction::Close(CloseReason::Unavailable(RpcError::AclNotFound)))
    );
}

#[test]
fn lasting_watches_fire_once_for_each_change_until_they_are_removed() {
    let mut it = watching(&[add_watch("/a", false), add_watch("/", true), exists("/a", true)]);
    it.publish(11, DataChanged, "/a");
    it.publish(12, ChildrenChanged, "/a");
    it.publish(13, Created, "/a/b/c");
    it.publish(14, ChildrenChanged, "/a/b");
    it.publish(15, Deleted, "/a");
    let acl = ZnodeAclV1::parse(&[(31, "digest", "u:h")], &ZnodeCallerV1::default());
    let secret = ZnodeEventV1 { kind: Created, path: "/s".into(), acl: acl.expect("valid") };
    it.table.publish([(LogIndex(16), &Arc::new(secret))], LogIndex(16));
    assert_eq!(it.received(), "3/a 4/a 1/a/b/c 2/a");

    let remove = |path: &str, kind| Request::RemoveWatches { path: path.into(), kind };
    let check = Request::CheckWatches { path: "/a".into(), kind: 4 };
    it.send(&[remove("/a", 2), check, remove("/", 3), remove("/", 3)]);
    assert_eq!(it.received(), "4@10:-121 5@10 6@10 7@10:-121");
    it.publish(17, Created, "/a");
    it.publish(18, Created, "/b");
    assert_eq!(it.received(), "1/a");
    drop(it.session);
    assert_eq!(it.table.path_count(), 0);
}

#[test]
fn watches_of_an_earlier_connection_get_the_events_that_they_have_missed() {
    let mut it = Fixture::open();
    let paths =
        |paths: &[&str]| -> Vec<model::Name> { paths.iter().map(|it| (*it).into()).collect() };
    it.send(&[Request::SetWatches(Box::new(WatchLists {
        last_zxid: 5,
        data: paths(&["/same", "/changed", "/gone"]),
        exist: paths(&["/new", "/missing"]),
        children: paths(&["/parent"]),
        lasting: Some((paths(&["/p"]), paths(&["/r"]))),
    }))]);
    it.reads();
    it.answer(10, &[5, 6, 0, 7, 0, 8, 9, 0]);
    assert_eq!(it.received(), "3/changed 2/gone 1/new 4/parent 1@0");
    let all = ["/same", "/changed", "/gone", "/new", "/missing", "/parent", "/p", "/r/a"];
    all.into_iter().zip(11..).for_each(|(path, index)| it.publish(index, Deleted, path));
    assert_eq!(it.received(), "2/same 2/missing 2/p 2/r/a");
}

#[test]
fn a_client_with_watches_reconnects_when_it_gets_another_token() {
    let mut it = watching(&[exists("/a", true)]);
    for (has_new_token, end) in
        [(false, None), (true, Some(DriverAction::Close(CloseReason::NewToken)))]
    {
        it.send(&[Request::Auth { scheme: "muster".into(), credentials: "secret".into() }]);
        assert!(matches!(it.action(), Some(DriverAction::Authenticate(..))));
        let accepted = LoginResult::Accepted {
            id: None,
            proof: None,
            has_new_token,
            is_super: false,
            means_rules: false,
        };
        it.session.on_authentication(accepted, it.now);
        assert_eq!(it.action(), end);
    }
    assert_eq!(it.last_received(), "2@0 3@0");
}

#[test]
fn a_client_that_does_not_read_its_events_is_closed() {
    let mut it = watching(&[add_watch("/", true)]);
    let path = format!("/{}", "a".repeat(32_000));
    let end = (11..2_000).find_map(|index| {
        it.publish(index, Created, &path);
        it.action().map(|action| (index > 1_000, action))
    });
    assert_eq!(end, Some((true, DriverAction::Close(CloseReason::TooManyEvents))));
    assert!(it.take_output().len() < 2 << 20);
}

#[test]
fn watches_beyond_the_limit_are_refused() {
    let mut it = Fixture::open();
    let long = "a".repeat(1_000_000);
    for number in 0..67 {
        it.send(&[exists(&format!("/{number}{long}"), true)]);
        it.reads();
        it.answer(10, &[0]);
        it.received();
    }
    it.send(&[exists(&format!("/{long}"), true)]);
    assert_eq!(it.received(), "68@10:-125");
}

#[test]
fn after_a_long_pause_events_and_replies_wait_for_a_renewal() {
    let mut it = watching(&[exists("/a", true)]);
    let renew = |it: &mut Fixture| {
        assert_eq!((it.action(), it.received()), (Some(DriverAction::Renew(77)), String::new()));
        it.session.on_renewal(Ok(RenewalResult::Renewed(12_000)), it.now);
    };
    it.pass(1_500);
    renew(&mut it);
    it.pass(5_000);
    it.publish(11, Deleted, "/a");
    assert_eq!(it.received(), "");
    it.pass(6_000);
    it.send(&[Request::Ping]);
    renew(&mut it);
    assert_eq!(it.received(), "2/a 2@10");
}
