//! Tests of blocking reads of changes, and of turning the history on.

use model::history::{
    ChangeBatch, ChangesRead, HistoryCommandV1, HistoryModeV1, HistoryOp, TopicV1,
};
use model::range::{KeyRangeV1, RangePutV1, RangeRejectionV1, RangeStepV1, RangeTxnV1};

use super::*;

fn configure(stage: &TestEndpoint, mode: HistoryModeV1) -> LogIndex {
    let (topic, mode, bytes_max) = (TopicV1::Kv, Some(mode), Some(500));
    let command = HistoryCommandV1::Configure { topic, mode, age_ms_max: None, bytes_max };
    stage.consensus.apply(proposal(Command::HistoryV1(command))).0
}

/// Starts a read of the changes below a prefix, which waits for a minute.
async fn follow(
    stage: &TestEndpoint,
    prefix: &'static str,
    after: LogIndex,
) -> JoinHandle<RpcResult> {
    let ranges = vec![KeyRangeV1::prefix(prefix)];
    let read = ChangesRead { ranges, ..ChangesRead::new(TopicV1::Kv, Some(after)) };
    let parked = spawn(stage, read.into_request(60_000), Caller::Agent);
    settle().await;
    parked
}

async fn batch(parked: JoinHandle<RpcResult>) -> ChangeBatch {
    match parked.await.expect("no panic").expect("answers") {
        Reply { body: Body::Changes(batch), meta } if meta.index == batch.complete => *batch,
        reply => panic!("{reply:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_quiet_prefix_is_not_woken_and_not_left_behind_by_other_writes() {
    let stage = TestEndpoint::leading();
    let begun = configure(&stage, HistoryModeV1::On);
    let (woken, silent) = (follow(&stage, "a/", begun).await, follow(&stage, "c/", begun).await);
    // The history has room for five of these changes.
    for _ in 0..30 {
        put(&stage.consensus, "b");
        sleep(Duration::from_millis(700)).await;
    }
    assert!(stage.consensus.state().history_status("default", TopicV1::Kv).oldest > begun);
    assert_eq!(stage.endpoint.wakes.counts(), (0, 0));
    let (written, at) = (put(&stage.consensus, "a/1"), Instant::now());
    let found = batch(woken).await;
    assert_eq!((found.entries.len(), found.complete, Instant::now()), (1, written, at));
    assert_eq!(batch(silent).await, ChangeBatch { entries: Vec::new(), ..found });
}

#[tokio::test(start_paused = true)]
async fn forbidding_the_history_ends_waiting_reads() {
    let stage = TestEndpoint::leading();
    let parked = follow(&stage, "a/", configure(&stage, HistoryModeV1::On)).await;
    let at = Instant::now();
    configure(&stage, HistoryModeV1::Forbidden);
    let answer = parked.await.expect("no panic");
    assert_eq!((answer, Instant::now()), (Err(RangeRejectionV1::HistoryForbidden.into()), at));
}

#[tokio::test(start_paused = true)]
async fn only_the_first_stream_and_no_invalid_request_writes_a_log_entry() {
    let stage = TestEndpoint::leading();
    let before = put(&stage.consensus, "a");
    for _ in 0..3 {
        let enable = HistoryOp::Write(HistoryCommandV1::Enable(TopicV1::Kv));
        let reply = ask(&stage, Request::new(enable.into())).await.expect("enabled");
        assert_eq!(reply.meta.index.0, before.0 + 1);
    }
    let (topic, age_ms_max) = (TopicV1::Kv, Some(0));
    let too_short = HistoryCommandV1::Configure { topic, mode: None, age_ms_max, bytes_max: None };
    let empty_key = RangeTxnV1::of(RangeStepV1::Put(RangePutV1::new("", "v")));
    for op in [HistoryOp::Write(too_short).into(), Op::RangeTxn(empty_key.into())] {
        assert!(matches!(ask(&stage, Request::new(op)).await, Err(RpcError::Rejected(_))));
    }
    assert_eq!(stage.consensus.state().applied().0, before.0 + 1);
}
