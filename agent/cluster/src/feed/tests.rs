use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use bytes::Bytes;
use model::LogIndex;
use model::history::{HistoryOp, TopicV1};
use model::range::{KeyRangeV1, RangeRejectionV1};
use model::rpc::{ClientProtocol, Op, RpcError};
use rt::{Rng, Tasks};
use tokio::time::{sleep, timeout};

use super::distributor::RANGES_MAX;
use super::{ChangeFeed, ChangeSubscription, FeedClient, FeedScope, FeedUpdate};
use crate::fake::FakeHistory;

/// A time that is shorter than the wait of a shared read.
const SOON: Duration = Duration::from_secs(3);

fn fixture() -> (FakeHistory, FeedClient) {
    let history = FakeHistory::new();
    let feed = ChangeFeed::new(history.servers.backend(), Rng::from_seed(1), &Tasks::new());
    let scope = FeedScope {
        dc: "".into(),
        namespace: "default".into(),
        topic: TopicV1::Kv,
        token: "".into(),
        protocol: ClientProtocol::HTTP,
        is_remote: false,
        needs_whole_ranges: true,
    };
    (history, FeedClient::new(&feed, scope))
}

/// Subscribes as another client with the same scope.
async fn subscribe(
    client: &FeedClient,
    prefix: &str,
    after: Option<LogIndex>,
) -> ChangeSubscription {
    let range = KeyRangeV1::prefix(prefix.to_owned());
    let own = FeedClient::new(&client.feed, FeedScope::clone(&client.scope));
    own.subscribe(Some(&range), after).await.expect("subscribed")
}

async fn next(subscription: &mut ChangeSubscription) -> Result<FeedUpdate, RpcError> {
    timeout(SOON * 10, subscription.next_update()).await.expect("an update or an error")
}

/// Returns the indexes of all changes that come soon.
async fn drain(subscription: &mut ChangeSubscription) -> Result<Vec<LogIndex>, RpcError> {
    let mut indexes = Vec::new();
    while let Ok(update) = timeout(SOON, subscription.next_update()).await {
        indexes.extend(update?.changes.iter().map(|change| change.index));
    }
    Ok(indexes)
}

fn waiting_reads(history: &FakeHistory) -> usize {
    *history.servers.waiting().borrow()
}

/// Counts how often it is woken.
#[derive(Default)]
struct WakeCount(AtomicUsize);

impl Wake for WakeCount {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[tokio::test(start_paused = true)]
async fn random_subscribers_get_exactly_their_changes() {
    static LARGE: [u8; 300_000] = [0; 300_000];
    for seed in 0..12 {
        let ((history, client), rng) = (fixture(), Rng::from_seed(seed));
        // With many folders, the narrow read is replaced by one of the whole topic, or by several.
        let folders = if seed % 3 == 0 { 4 } else { 200 };
        history.change(|state| state.unreadable = (seed % 3 == 1).then_some("secret"));
        let (mut log, mut subscribers) = (Vec::new(), Vec::new());
        for _ in 0..1_500 {
            let folder = format!("{}/", rng.below(folders));
            match rng.below(20) {
                0..=9 => {
                    let value =
                        Bytes::from_static(&LARGE[..[1, LARGE.len()][rng.below(2) as usize]]);
                    let keys = [format!("{folder}a"), format!("{}/b", rng.below(4))];
                    let index = history.write(&[&keys[0], &keys[1]], Some(value));
                    log.extend(keys.map(|key| (index, key)));
                }
                10..=12 => {
                    let revision = history.change(|state| state.revision);
                    let after = (rng.below(2) == 0).then(|| LogIndex(1 + rng.below(revision + 20)));
                    let subscription = subscribe(&client, &folder, after).await;
                    subscribers.push((folder, subscription, Vec::new()));
                }
                13..=17 if !subscribers.is_empty() => {
                    let at = rng.below(subscribers.len() as u64) as usize;
                    let (folder, subscription, got) = &mut subscribers[at];
                    if let Ok(update) =
                        timeout(Duration::from_millis(5), subscription.next_update()).await
                    {
                        got.extend(
                            update.expect("no error").changes.iter().map(|change| change.index),
                        );
                    }
                    let due = wanted(&log, folder, subscription.after(), subscription.complete());
                    assert_eq!(*got, due, "seed {seed}");
                    if rng.below(10) == 0 {
                        subscribers.swap_remove(at);
                    }
                }
                18 => {
                    history.change(|state| state.error = Some(RpcError::NoLeader));
                    sleep(Duration::from_millis(rng.below(100))).await;
                    history.change(|state| state.error = None);
                }
                _ => sleep(Duration::from_millis(rng.below(200))).await,
            }
        }
        for (folder, mut subscription, mut got) in subscribers {
            got.extend(drain(&mut subscription).await.expect("no error"));
            let all = wanted(&log, &folder, subscription.after(), LogIndex(u64::MAX));
            assert_eq!(got, all, "seed {seed}");
        }
    }
}

fn wanted(
    log: &[(LogIndex, String)],
    folder: &str,
    after: LogIndex,
    upto: LogIndex,
) -> Vec<LogIndex> {
    let own = log.iter().filter(|(_, key)| key.starts_with(folder)).map(|(index, _)| *index);
    own.filter(|index| after < *index && *index <= upto).collect()
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_quiet_subscribers_share_one_read_and_are_never_woken() {
    let (history, client) = fixture();
    let mut busy = subscribe(&client, "busy/", None).await;
    let mut quiet = Vec::new();
    for number in 0..10_000 {
        quiet.push(subscribe(&client, &format!("quiet/{number}/"), None).await);
    }
    // The first subscribers move from the narrow read to that of the whole topic.
    let wakes = Arc::new(WakeCount::default());
    let waker = Waker::from(Arc::clone(&wakes));
    for _ in 0..3 {
        for subscription in quiet.iter_mut().chain([&mut busy]) {
            assert!(subscription.poll_update(&mut Context::from_waker(&waker)).is_pending());
        }
        sleep(SOON).await;
    }
    assert_eq!(waiting_reads(&history), 1);
    let (woken, requests) = (wakes.0.load(Ordering::Relaxed), history.servers.request_count());
    let mut last = LogIndex::ZERO;
    for _ in 0..1_000 {
        last = history.put("busy/key");
        assert_eq!(next(&mut busy).await.expect("a change").complete, last);
    }
    assert_eq!(wakes.0.load(Ordering::Relaxed), woken);
    assert!(history.servers.request_count() <= requests + 1_001);
    assert!(quiet.iter().all(|subscription| subscription.complete() == last));

    drop((busy, quiet));
    sleep(SOON * 4).await;
    assert_eq!(waiting_reads(&history), 0);
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_that_does_not_read_holds_no_changes_and_catches_up_later() {
    let (history, client) = fixture();
    let mut slow = subscribe(&client, "k", None).await;
    let mut fast = subscribe(&client, "k", None).await;
    let (value, mut written, mut seen) = (Bytes::from(vec![0; 100_000]), Vec::new(), Vec::new());
    for _ in 0..300 {
        written.push(history.write(&["k"], Some(value.clone())));
        seen.extend(next(&mut fast).await.expect("a change").changes.iter().map(Arc::downgrade));
    }
    assert_eq!(seen.len(), 300);
    assert!(seen.iter().filter(|change| change.strong_count() > 0).count() < 30);
    assert_eq!(drain(&mut slow).await, Ok(written));

    let mut last = LogIndex::ZERO;
    for _ in 0..50 {
        last = history.write(&["k"], Some(value.clone()));
        next(&mut fast).await.expect("a change");
    }
    history.change(|state| state.oldest = last.0);
    assert_eq!(drain(&mut slow).await, Err(RangeRejectionV1::TooOld { oldest: last }.into()));
    assert_eq!(drain(&mut fast).await, Ok(Vec::new()));
}

#[tokio::test(start_paused = true)]
async fn progress_needs_no_write_and_follows_the_changes_before_it() {
    let (history, client) = fixture();
    let mut subscription = subscribe(&client, "a", None).await;
    sleep(SOON).await;
    let Op::History(op) = history.servers.last_request().op else { panic!("another operation") };
    assert!(matches!(*op, HistoryOp::Changes(read) if read.ranges == [KeyRangeV1::prefix("a")]));

    for keys in [&["b"][..], &["a", "b"]] {
        let written: Vec<LogIndex> = keys.iter().map(|key| history.put(key)).collect();
        let revision = client.revision(subscription.range()).await.expect("a revision");
        subscription.request_progress(revision);
        let update = timeout(SOON, subscription.next_update()).await.expect("soon").expect("ok");
        assert_eq!(
            (update.changes.len(), Some(&update.complete)),
            (keys.len() - 1, written.last())
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_permission_ends_only_the_subscriptions_that_need_it() {
    for count in [2, 3 * RANGES_MAX] {
        let (history, client) = fixture();
        let mut all = Vec::new();
        for number in 0..count {
            all.push(subscribe(&client, &format!("{number}/"), None).await);
        }
        history.change(|state| state.unreadable = Some("0/secret"));
        let index = history.write(&["0/secret", "1/open"], Some("v".into()));
        assert!(matches!(drain(&mut all[0]).await, Err(RpcError::PermissionDenied(_))));
        assert_eq!(drain(&mut all[1]).await, Ok(vec![index]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_replaced_cluster_and_a_deleted_token_end_a_subscription() {
    let (history, client) = fixture();
    history.put("a");
    let mut subscription = subscribe(&client, "a", None).await;
    sleep(SOON).await;
    history.change(|state| state.revision = 2);
    let newest = LogIndex(2);
    assert_eq!(
        next(&mut subscription).await.err(),
        Some(RangeRejectionV1::Future { newest }.into())
    );

    let mut subscription = subscribe(&client, "b", None).await;
    history.change(|state| state.error = Some(RpcError::AclNotFound));
    assert_eq!(next(&mut subscription).await.err(), Some(RpcError::AclNotFound));
}

#[tokio::test(start_paused = true)]
async fn a_change_leaves_the_memory_once_all_subscribers_have_taken_it() {
    let (history, client) = fixture();
    let mut fast = subscribe(&client, "a/", None).await;
    let mut slow = subscribe(&client, "a/", None).await;
    assert_eq!(drain(&mut fast).await, drain(&mut slow).await);

    let index = history.write(&["a/key"], Some(Bytes::new()));
    let change = Arc::downgrade(&next(&mut fast).await.expect("an update").changes[0]);
    sleep(SOON * 10).await;
    assert_eq!(change.strong_count(), 1, "the slow subscriber needs it");

    assert_eq!(drain(&mut slow).await, Ok(vec![index]));
    sleep(SOON * 10).await;
    assert_eq!(change.strong_count(), 0);
}
