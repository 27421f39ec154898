//! Tests of the permissions for ranges of keys, and of the filters for changes and past keys.

use model::history::{ChangesRead, HistoryCommandV1, HistoryOp, RowChange, TopicV1};
use model::range::{KeyRangeV1, RangeDeleteV1, RangePutV1, RangeReadV1, RangeStepV1, RangeTxnV1};

use super::*;

const RULES: &str = r#"key_prefix "a/" { policy = "write" }
                       key "a/m" { policy = "read" }
                       key_prefix "a/s/" { policy = "deny" }
                       key_prefix "a0" { policy = "read" }
                       key "z" { policy = "read" }
                       node "n1" { policy = "read" }
                       service "web" { policy = "read" }"#;

fn range(start: &'static str, end: &'static str) -> KeyRangeV1 {
    KeyRangeV1::with_end(start.into(), end.into())
}

/// Returns a leader with a token for [`RULES`], and with all topics of the history turned on.
fn keeping() -> TestEndpoint {
    let stage = stage();
    grant(&stage, 9, "token", RULES);
    for topic in TopicV1::ALL {
        apply(&stage, Command::HistoryV1(HistoryCommandV1::Enable(topic)));
    }
    stage
}

async fn is_allowed(stage: &TestEndpoint, secret: &str, op: Op) -> bool {
    match ask(stage, secret, op).await {
        Err(RpcError::PermissionDenied(_)) => false,
        answer => answer.map(|_| true).expect("no other error"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_range_needs_the_permission_for_every_key_that_could_be_in_it() {
    let stage = keeping();
    for (start, end, reads, writes) in [
        ("a/x", "", true, true),
        ("a/m", "", true, false),
        ("a/", "a/m", true, true),
        ("a/", "a/m\0", true, false),
        ("a/m\0", "a/s/", true, true),
        ("a/", "a0", false, false),
        ("a/s0", "a1", true, false),
        ("a/s0", "a1\0", false, false),
        ("z", "z\0", true, false),
        ("z", "z\0\0", false, false),
        ("a/t", "\0", false, false),
    ] {
        let range = range(start, end);
        let read = RangeTxnV1::of(RangeStepV1::Read(RangeReadV1::new(range.clone())));
        let watch = ChangesRead {
            ranges: vec![range.clone()],
            needs_whole_ranges: true,
            ..ChangesRead::new(TopicV1::Kv, None)
        };
        // A branch that does not run needs its permissions too.
        let delete = RangeStepV1::Delete(RangeDeleteV1 { range, returns_previous: false });
        let nested = RangeTxnV1 { failure: vec![delete], ..RangeTxnV1::default() };
        let delete = RangeTxnV1::of(RangeStepV1::Txn(nested));
        let found = [
            is_allowed(&stage, "token", Op::RangeTxn(read.into())).await,
            is_allowed(&stage, "token", HistoryOp::Changes(watch).into()).await,
            is_allowed(&stage, "token", Op::RangeTxn(delete.into())).await,
        ];
        assert_eq!(found, [reads, reads, writes], "{start:?} {end:?}");
    }
    let put = RangeTxnV1::of(RangeStepV1::Put(RangePutV1::new("a/m", "v")));
    let refusal = ask(&stage, "token", Op::RangeTxn(put.into())).await.expect_err("read only");
    assert!(refusal.to_string().ends_with("'key:write' on \"a/m\""), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn readers_turn_the_history_on_but_do_not_shorten_it() {
    let stage = keeping();
    grant(&stage, 8, "all-keys", r#"key_prefix "" { policy = "write" }"#);
    let (topic, bytes_max) = (TopicV1::Kv, Some(1 << 20));
    let configure = HistoryCommandV1::Configure { topic, mode: None, age_ms_max: None, bytes_max };
    for (command, wanted) in [
        (HistoryCommandV1::Enable(TopicV1::Kv), [false, true, true, true]),
        (HistoryCommandV1::Enable(TopicV1::Catalog), [false, true, false, true]),
        (HistoryCommandV1::Compact(LogIndex::ZERO), [false, false, true, true]),
        (configure, [false, false, false, true]),
    ] {
        for (secret, allowed) in ["", "token", "all-keys", MANAGER].into_iter().zip(wanted) {
            let found = is_allowed(&stage, secret, HistoryOp::Write(command).into()).await;
            assert_eq!(found, allowed, "{secret:?} {command:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn changes_and_past_keys_are_filtered() {
    let stage = keeping();
    let after = Some(stage.consensus.state().applied());
    ["a/1", "a/s/1", "b", "z"].into_iter().for_each(|key| set_key(&stage, key));
    let index = stage.consensus.state().applied();
    let deleted = apply(&stage, Command::KvV1(KvCommandV1::DeleteTree("a/".into())));
    [(1, "web"), (1, "db"), (2, "web")].into_iter().for_each(|(n, name)| register(&stage, n, name));
    let mut seen = Vec::new();
    for topic in [TopicV1::Kv, TopicV1::Catalog] {
        let read = HistoryOp::Changes(ChangesRead::new(topic, after));
        let Body::Changes(batch) = body(&stage, "token", read.into()).await else {
            panic!("changes")
        };
        assert!(batch.complete >= deleted);
        let changes = batch.entries.iter().flat_map(|entry| &entry.changes);
        seen.extend(changes.map(|change| match change {
            RowChange::Key(rows) => {
                String::from_utf8_lossy(&rows.latest().expect("a row").key).into()
            }
            RowChange::Node(rows) => rows.latest().expect("a row").name.to_string(),
            RowChange::Service(rows) => rows.latest().expect("a row").name.to_string(),
            RowChange::Check(rows) => {
                format!("{} {}", rows.latest().expect("a row").id, rows.after.is_some())
            }
            RowChange::Details(_) | RowChange::Znode(_) => panic!("{change:?}"),
        }));
    }
    // The check `up` has moved to `db`, so for this token it is gone.
    assert_eq!(seen, ["a/1", "z", "a/1", "n1", "web", "alive true", "up true", "up false"]);

    let past = |op| Op::AtIndex { index, op: Box::new(op) };
    let folders = past(Op::KvKeys { prefix: "a/".into(), separator: "/".into() });
    assert_eq!(body(&stage, "token", folders).await, Body::Keys(vec!["a/1".into()]));
    let list = body(&stage, "token", past(Op::KvList { prefix: "".into() })).await;
    assert!(matches!(&list, Body::KvEntries(rows) if rows.len() == 2), "{list:?}");
    assert!(!is_allowed(&stage, "token", past(Op::KvGet { key: "a/s/1".into() })).await);
}

#[tokio::test(start_paused = true)]
async fn the_audit_log_names_ranges() {
    let (stage, lines) = audit::audited();
    let delete = |range| RangeStepV1::Delete(RangeDeleteV1 { range, returns_previous: true });
    let steps = vec![delete(KeyRangeV1::prefix("a/")), delete(range("b", "d"))];
    for (secret, op) in [
        (MANAGER, Op::RangeTxn(RangeTxnV1::of(RangeStepV1::Put(RangePutV1::new("k", "v"))).into())),
        (READER, Op::RangeTxn(RangeTxnV1 { success: steps, ..RangeTxnV1::default() }.into())),
        (MANAGER, HistoryOp::Write(HistoryCommandV1::Compact(LogIndex(1))).into()),
    ] {
        let _ = ask(&stage, secret, op).await;
    }
    let wanted = [
        "kv.write [key:k] ok",
        "txn [key-prefix:a/,key-range:b..d] denied",
        "history.compact [topic:kv] ok",
    ];
    assert_eq!(lines.summary(), wanted);
}
