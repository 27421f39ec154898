//! Examples of messages and log entries for undo.

use model::command::{Command, RestoreCommitV1};
use model::rpc::{Body, Op};
use model::undo::{
    EffectV1, ErasedKeysV1, ItemKindV1, KeyGap, KeyGaps, KeyVersion, KeyVersions, PastPointV1,
    RecoveryV1, RollbackV1, SavedFile, SavedSnapshot, ServerFiles, SnapshotList, SnapshotOrigin,
    SnapshotPart, UndoAction, UndoCommandV1, UndoCountV1, UndoEventV1, UndoItemV1, UndoKindV1,
    UndoOp, UndoOverview, UndoReply, UndoReportV1, UndoRoom, UndoSettingsV1,
};
use model::{LogIndex, NodeId};

const INDEX: LogIndex = LogIndex(300);

fn rollback(to: PastPointV1) -> RollbackV1 {
    RollbackV1 { key: "app/".into(), is_prefix: true, to, cas: Some(INDEX) }
}

pub(super) fn ops() -> Vec<(&'static str, Op)> {
    let run = |action| UndoOp::Run { action, is_preview: true }.into();
    let part =
        SnapshotPart { namespace: "shop".into(), prefix: Some("a".into()), overwrites: true };
    let restore = UndoAction::Restore { scheduled: Some("s".into()), part: Some(part) };
    vec![
        ("undo list", UndoOp::List(Some(INDEX)).into()),
        (
            "undo versions",
            UndoOp::Versions { key: "k".into(), up_to: Some(INDEX), limit: 2 }.into(),
        ),
        ("undo snapshots", UndoOp::Snapshots.into()),
        ("undo own files", UndoOp::OwnFiles.into()),
        ("undo download", UndoOp::Download(SavedFile::Snapshot("s".into())).into()),
        ("undo take back", run(UndoAction::TakeBack(INDEX))),
        ("undo roll back", run(UndoAction::RollBack(rollback(PastPointV1::Time(5))))),
        ("undo restore", run(restore)),
        ("undo erase", run(UndoAction::Erase)),
        (
            "undo erase keys",
            run(UndoAction::EraseKeys(ErasedKeysV1 { key: "a".into(), is_prefix: true })),
        ),
        ("undo copy for server", UndoOp::CopyForServer(INDEX).into()),
        ("undo room", UndoOp::Room(Some("a".into())).into()),
        ("undo gaps", UndoOp::Gaps.into()),
    ]
}

pub(super) fn bodies() -> Vec<(&'static str, Body)> {
    let event = UndoEventV1 {
        index: INDEX,
        wall_ms: 5,
        kind: UndoKindV1::Restore,
        namespace: "shop".into(),
        prefix: "a".into(),
        deleted_keys: 2,
        written_keys: 1,
    };
    let overview =
        UndoOverview { events: vec![event], files_since_ms: 4, ..UndoOverview::default() };
    let versions = vec![KeyVersion { index: INDEX, wall_ms: Some(5), row: None }];
    let origin = SnapshotOrigin::EarlierCluster;
    let saved = SavedSnapshot { name: "s".into(), wall_ms: 5, index: INDEX, bytes: 9, origin };
    let snapshots = vec![(saved.clone(), vec!["s1".into()])];
    let item = UndoItemV1 { kind: ItemKindV1::Token, effect: EffectV1::Conflict, name: "k".into() };
    let counts = vec![UndoCountV1 { kind: item.kind, effect: item.effect, count: 1 }];

    let gap = KeyGap { namespace: "shop".into(), key: "k".into(), is_prefix: true, since_ms: 5 };

    let replies = [
        ("undo room reply", UndoReply::Room(UndoRoom { is_lacking: true })),
        ("undo gaps reply", UndoReply::Gaps(KeyGaps { newest: vec![gap], count: 2 })),
        ("undo overview", UndoReply::Overview(overview)),
        (
            "undo versions",
            UndoReply::Versions(KeyVersions { versions, has_more: true, since_ms: Some(4) }),
        ),
        (
            "undo snapshots",
            UndoReply::Snapshots(SnapshotList { snapshots, unreachable: vec!["s2".into()] }),
        ),
        (
            "undo files",
            UndoReply::Files(ServerFiles { undo_files: vec![INDEX], snapshots: vec![saved] }),
        ),
        (
            "undo report",
            UndoReply::Report(UndoReportV1 { counts, changed: vec![], skipped: vec![item] }),
        ),
    ];
    replies.map(|(name, reply)| (name, reply.into())).into()
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let commit = || RestoreCommitV1 { id: NodeId([1; 16]), length: 9, sha256: [2; 32] };
    let from_file = RecoveryV1::UndoFile { index: INDEX, prefix: "a".into() };

    let commands = [
        ("undo configure", UndoCommandV1::Configure(UndoSettingsV1::default())),
        ("undo expire", UndoCommandV1::Expire),
        ("undo erase", UndoCommandV1::Erase),
        ("undo take back", UndoCommandV1::TakeBack(INDEX)),
        ("undo roll back", UndoCommandV1::RollBack(rollback(PastPointV1::Index(INDEX)))),
        ("undo from a file", UndoCommandV1::Recover(commit(), from_file)),
        (
            "undo from a snapshot",
            UndoCommandV1::Recover(commit(), RecoveryV1::Snapshot { overwrites: true }),
        ),
    ];
    commands.map(|(name, command)| (name, Command::UndoV1(Box::new(command)))).into()
}
