//! Examples of messages and log entries for ranges of keys and for the history.

use std::sync::Arc;

use model::LogIndex;
use model::command::{Command, KvCommandV1};
use model::history::{
    ChangeBatch, ChangeEntry, ChangesRead, HistoryCommandV1, HistoryModeV1, HistoryOp,
    HistorySettingsV1, HistoryStatus, RowChange, RowVersions, TopicV1,
};
use model::range::{
    ComparedFieldV1, ComparisonV1, ImportedKeyV1, IndexBoundsV1, KeyImport, KeyRangeV1, PutLeaseV1,
    RangeContentV1, RangeDeleteV1, RangePutV1, RangeReadV1, RangeRejectionV1, RangeRowsV1,
    RangeStepV1, RangeTxnOutcomeV1, RangeTxnV1, RelationV1, SortFieldV1, StepResultV1,
};
use model::row::KvV1;
use model::rpc::{Body, KvWrite, Op};

fn txn() -> RangeTxnV1 {
    let fields = [
        (RelationV1::Equal, ComparedFieldV1::Version(1)),
        (RelationV1::Greater, ComparedFieldV1::CreateIndex(2)),
        (RelationV1::Less, ComparedFieldV1::ModifyIndex(3)),
        (RelationV1::NotEqual, ComparedFieldV1::Value("v".into())),
        (RelationV1::Equal, ComparedFieldV1::Lease(-4)),
    ];
    let compare = |(relation, field)| ComparisonV1 { range: KeyRangeV1::key("k"), relation, field };
    let read = RangeStepV1::Read(RangeReadV1 {
        revision: LogIndex(300),
        limit: 5,
        sort: SortFieldV1::Value,
        descending: true,
        content: RangeContentV1::CountOnly,
        created: IndexBoundsV1 { min: 6, max: 7 },
        ..RangeReadV1::new(KeyRangeV1::prefix("p/"))
    });
    let put = RangePutV1 { lease: PutLeaseV1::Attach(8), ..RangePutV1::new("k", "v") };
    let delete = RangeDeleteV1 { range: KeyRangeV1::prefix(""), returns_previous: true };
    RangeTxnV1 {
        comparisons: fields.map(compare).into(),
        success: vec![read, RangeStepV1::Put(put)],
        failure: vec![RangeStepV1::Txn(RangeTxnV1::of(RangeStepV1::Delete(delete)))],
    }
}

fn configure() -> HistoryCommandV1 {
    let (topic, mode) = (TopicV1::Catalog, Some(HistoryModeV1::Forbidden));
    HistoryCommandV1::Configure { topic, mode, age_ms_max: Some(300), bytes_max: None }
}

fn imported() -> ImportedKeyV1 {
    ImportedKeyV1 {
        key: "k".into(),
        value: "v".into(),
        flags: 1,
        create_index: LogIndex(2),
        version: 3,
    }
}

pub(super) fn ops() -> Vec<(&'static str, Op)> {
    let changes = ChangesRead {
        ranges: vec![KeyRangeV1::key("k")],
        continues: true,
        not_before: LogIndex(9),
        ..ChangesRead::new(TopicV1::Kv, Some(LogIndex(300)))
    };
    let get = Box::new(Op::KvGet { key: "k".into() });
    vec![
        ("range transaction", Op::RangeTxn(Box::new(txn()))),
        ("history changes", HistoryOp::Changes(changes).into()),
        ("history status", HistoryOp::Status.into()),
        ("history write", HistoryOp::Write(configure()).into()),
        ("history enable recent", HistoryOp::EnableRecent(TopicV1::Catalog).into()),
        (
            "key import",
            Op::Kv(KvWrite::Import(KeyImport { revision: LogIndex(300), keys: vec![imported()] })),
        ),
        ("at index", Op::AtIndex { index: LogIndex(300), op: get }),
    ]
}

pub(super) fn bodies() -> Vec<(&'static str, Body)> {
    let (earlier, revision) = (LogIndex(3), LogIndex(300));
    let row = Arc::new(KvV1 {
        key: "k".into(),
        value: "v".into(),
        flags: 0,
        lock_index: 0,
        session: None,
        version: 2,
        lease: Some(8),
        create_index: earlier,
        modify_index: revision,
    });
    let rows = || vec![Arc::clone(&row)];
    let results = vec![
        StepResultV1::Read(RangeRowsV1 { revision, rows: rows(), more: true, count: 4 }),
        StepResultV1::Put { revision, previous: None },
        StepResultV1::Delete { revision, deleted: 1, previous: rows() },
        StepResultV1::Txn(RangeTxnOutcomeV1::default()),
    ];
    let changes = vec![
        RowChange::Key(RowVersions { before: rows().pop(), after: None }),
        RowChange::Node(RowVersions { before: None, after: Some(Arc::default()) }),
    ];
    let entries = vec![ChangeEntry { index: earlier, changes }];
    let status = HistoryStatus {
        topic: TopicV1::Kv,
        settings: HistorySettingsV1::DEFAULT,
        revision,
        oldest: earlier,
        compacted: LogIndex(2),
        changes: 5,
        bytes: 600,
    };
    let outcome = RangeTxnOutcomeV1 { revision, succeeded: true, results };
    let rejections =
        [RangeRejectionV1::TooOld { oldest: revision }, RangeRejectionV1::HistoryForbidden];
    vec![
        ("range transaction", Body::RangeTxn(Box::new(outcome))),
        (
            "changes",
            Body::Changes(Box::new(ChangeBatch {
                entries,
                complete: earlier,
                revision,
                applied: revision,
            })),
        ),
        ("history", Body::History(vec![status])),
        ("range rejections", Body::Batch(rejections.map(|reason| Err(reason.into())).into())),
    ]
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    vec![
        ("range transaction", Command::RangeTxnV1(Box::new(txn()))),
        ("history enable", Command::HistoryV1(HistoryCommandV1::Enable(TopicV1::Kv))),
        ("history configure", Command::HistoryV1(configure())),
        ("key import", Command::KvV1(KvCommandV1::Import(Box::new(imported())))),
        (
            "history continue above",
            Command::HistoryV1(HistoryCommandV1::ContinueAbove(TopicV1::Kv, LogIndex(300))),
        ),
        ("history compact", Command::HistoryV1(HistoryCommandV1::Compact(LogIndex(300)))),
    ]
}
