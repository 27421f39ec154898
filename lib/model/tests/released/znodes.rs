//! Examples of messages and log entries for znodes and ZooKeeper's sessions.

use std::sync::Arc;

use model::command::Command;
use model::history::{ChangeBatch, ChangeEntry, RowChange};
use model::row::{ZnodeKindV1, ZnodeStatV1, ZnodeV1};
use model::rpc::{Body, Op};
use model::znode::{
    SessionErrorV1, SessionLoginV1, SessionTicketV1, StepFailureV1, WriteOutcomeV1, ZnodeAclV1,
    ZnodeAnswer, ZnodeCallerV1, ZnodeCommandV1, ZnodeCreateV1, ZnodeErrorV1, ZnodeEventKindV1,
    ZnodeEventV1, ZnodeOp, ZnodePage, ZnodeRead, ZnodeReads, ZnodeReply, ZnodeResultV1,
    ZnodeStepV1, ZnodeTotals, ZnodeWrites, password_hash,
};
use model::{AclId, LogIndex, Name};

const SESSION: SessionTicketV1 = SessionTicketV1 { id: 300, generation: 2 };

const STAT: ZnodeStatV1 = ZnodeStatV1 {
    kind: ZnodeKindV1::Ephemeral(300),
    create_index: LogIndex(1),
    modify_index: LogIndex(2),
    children_index: LogIndex(3),
    create_ms: 4,
    modify_ms: 5,
    version: 6,
    acl_version: 7,
    creations: 8,
    children: 9,
    data_bytes: 10,
};

fn path() -> Name {
    "/a".into()
}

fn caller() -> ZnodeCallerV1 {
    ZnodeCallerV1 { address: "10.0.0.1".parse().ok(), digests: vec!["u:h".into()], is_super: true }
}

fn acl() -> ZnodeAclV1 {
    let entries = [(1, "world", "anyone"), (2, "auth", ""), (4, "ip", "10.0.0.0/8")];
    ZnodeAclV1::parse(&entries, &caller()).expect("valid")
}

fn steps() -> Vec<ZnodeStepV1> {
    let (data, kind) = (Some("x".into()), ZnodeKindV1::Ttl(5));
    vec![
        ZnodeStepV1::Create(ZnodeCreateV1 {
            path: path(),
            data,
            acl: acl(),
            kind,
            is_sequential: true,
        }),
        ZnodeStepV1::Delete { path: path(), version: -1 },
        ZnodeStepV1::SetData { path: path(), data: None, version: 1 },
        ZnodeStepV1::SetAcl { path: path(), acl: ZnodeAclV1::default(), version: 2 },
        ZnodeStepV1::Check { path: path(), version: 3 },
        ZnodeStepV1::Fail(ZnodeErrorV1::QuotaExceeded),
    ]
}

fn whole() -> Vec<ZnodeV1> {
    vec![ZnodeV1 { path: path(), data: None, acl: acl(), stat: STAT }]
}

pub(super) fn ops() -> Vec<(&'static str, Op)> {
    let (timeout_ms, password_hash) = (4_000, password_hash(b"p"));
    let writes =
        ZnodeWrites { session: SESSION, first: 3, caller: caller(), writes: vec![steps()] };
    let reads = vec![
        ZnodeRead::Exists(path()),
        ZnodeRead::Data(path()),
        ZnodeRead::Children(path()),
        ZnodeRead::Acl(path()),
        ZnodeRead::Descendants(path()),
        ZnodeRead::Ephemerals(300, path()),
        ZnodeRead::Totals,
        ZnodeRead::Browse { path: path(), after: "b".into(), limit: 9 },
    ];
    let reads = ZnodeReads { caller: caller(), not_before: LogIndex(4), reads };
    let export = ZnodeReads { reads: vec![ZnodeRead::Export(path())], ..ZnodeReads::default() };
    let only =
        |read| Op::from(ZnodeOp::Read(ZnodeReads { reads: vec![read], ..ZnodeReads::default() }));
    vec![
        ("znode session open", ZnodeOp::Open { timeout_ms, password_hash }.into()),
        ("znode session attach", ZnodeOp::Attach { id: 300, timeout_ms, password_hash }.into()),
        ("znode session close", ZnodeOp::Close(SESSION).into()),
        ("znode writes", ZnodeOp::Write(writes.clone()).into()),
        (
            "znode writes mixed",
            ZnodeOp::Mixed(writes.clone(), vec![vec![ZnodeRead::Data(path())]]).into(),
        ),
        ("znode writes combined", ZnodeOp::Combined(vec![writes]).into()),
        ("znode reads", ZnodeOp::Read(reads).into()),
        ("znode export", ZnodeOp::Read(export).into()),
        ("znode stat", only(ZnodeRead::Stat(path()))),
        ("znode reads together", only(ZnodeRead::Together(vec![(path(), true)]))),
        ("znode import", ZnodeOp::Import(whole()).into()),
    ]
}

pub(super) fn bodies() -> Vec<(&'static str, Body)> {
    let done = vec![
        ZnodeResultV1::Created(path(), STAT),
        ZnodeResultV1::Changed(STAT),
        ZnodeResultV1::Done,
    ];
    let failure = StepFailureV1 { position: 1, error: ZnodeErrorV1::NotEmpty };
    let written =
        [Ok(done), Err(failure)].map(|results| WriteOutcomeV1 { revision: LogIndex(4), results });
    let znode = ZnodeV1 { path: path(), data: Some("x".into()), acl: acl(), stat: STAT };
    let children = vec![("b".into(), STAT)];
    let page = ZnodePage { znode, is_data_hidden: false, children, has_more: true };
    let answers = vec![
        Ok(ZnodeAnswer::Stat(STAT)),
        Ok(ZnodeAnswer::Data(Some("x".into()), STAT)),
        Ok(ZnodeAnswer::Children(vec!["b".into()], STAT)),
        Ok(ZnodeAnswer::Acl(acl(), STAT)),
        Ok(ZnodeAnswer::Count(3)),
        Ok(ZnodeAnswer::Paths(vec![path()])),
        Ok(ZnodeAnswer::Totals(ZnodeTotals { znodes: 1, ephemerals: 2, bytes: 3, sessions: 4 })),
        Ok(ZnodeAnswer::Page(Box::new(page))),
        Err(ZnodeErrorV1::NoAuth),
    ];
    let event = ZnodeEventV1 { kind: ZnodeEventKindV1::ChildrenChanged, path: path(), acl: acl() };
    let entry =
        ChangeEntry { index: LogIndex(4), changes: vec![RowChange::Znode(Arc::new(event))] };
    let batch = ChangeBatch { entries: vec![entry], ..ChangeBatch::default() };
    vec![
        ("znode session attached", ZnodeReply::Attached(SESSION).into()),
        ("znode session closed", ZnodeReply::Closed.into()),
        ("znode session lost", ZnodeReply::Lost(SessionErrorV1::OutOfOrder).into()),
        (
            "znodes mixed",
            ZnodeReply::Mixed(vec![(written[0].clone(), vec![Ok(ZnodeAnswer::Count(3))])]).into(),
        ),
        ("znodes written", ZnodeReply::Written(written.into()).into()),
        ("znodes read", ZnodeReply::Answers(answers).into()),
        ("znodes exported", ZnodeReply::Answers(vec![Ok(ZnodeAnswer::Znodes(whole()))]).into()),
        ("znodes imported", ZnodeReply::Imported(vec![failure]).into()),
        ("znode events", Body::Changes(Box::new(batch))),
    ]
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let (timeout_ms, password_hash, owner) = (4_000, [1; 32], Some(AclId([7; 16])));
    let write =
        ZnodeCommandV1::Write { session: SESSION, number: 3, caller: caller(), steps: steps() };
    let all = [
        ("znode session open", ZnodeCommandV1::Open { timeout_ms, password_hash, owner }),
        (
            "znode session attach",
            ZnodeCommandV1::Attach { id: 300, timeout_ms, password_hash, owner },
        ),
        ("znode session close", ZnodeCommandV1::Close(SESSION)),
        (
            "znode session bind",
            ZnodeCommandV1::Bind(
                SESSION,
                SessionLoginV1 { accessor: AclId([7; 16]), secret_hash: [2; 32] },
            ),
        ),
        ("znode write", write),
        ("znode reap", ZnodeCommandV1::Reap(vec![(path(), LogIndex(4))])),
        ("znode import", ZnodeCommandV1::Import(whole())),
    ];
    all.map(|(name, command)| (name, Command::ZnodeV1(Box::new(command)))).into()
}
