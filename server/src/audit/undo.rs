//! Describes the operations of undo for the audit log.

use model::undo::{SavedFile, UndoAction, UndoOp};

use super::operation::{AuditedOperation, object};

pub(super) fn describe(op: &UndoOp) -> AuditedOperation {
    match op {
        UndoOp::List(_) | UndoOp::Snapshots | UndoOp::OwnFiles | UndoOp::Room(_) | UndoOp::Gaps => {
            ("undo.read", Vec::new())
        }
        UndoOp::Versions { key, .. } => ("undo.read", vec![object("key", key)]),
        UndoOp::Download(SavedFile::Undo(index)) | UndoOp::CopyForServer(index) => {
            ("undo.read", vec![object("index", index.to_string())])
        }
        UndoOp::Download(SavedFile::Snapshot(name)) => {
            ("undo.read", vec![object("snapshot", &**name)])
        }
        UndoOp::Erasures(_) => ("undo.read", Vec::new()),
        UndoOp::Run { action, .. } => describe_action(action),
    }
}

fn describe_action(action: &UndoAction) -> AuditedOperation {
    match action {
        UndoAction::TakeBack(index) => ("undo.take-back", vec![object("index", index.to_string())]),
        UndoAction::RollBack(rollback) => {
            let kind = if rollback.is_prefix { "prefix" } else { "key" };
            ("undo.roll-back", vec![object(kind, &rollback.key)])
        }
        UndoAction::Restore { scheduled, part } => {
            let mut objects =
                Vec::from_iter(scheduled.as_deref().map(|name| object("snapshot", name)));
            if let Some(part) = part {
                objects.push(object("namespace", &*part.namespace));
                objects.extend(part.prefix.as_ref().map(|prefix| object("prefix", prefix)));
            }
            ("snapshot.restore", objects)
        }
        UndoAction::Erase => ("undo.erase", Vec::new()),
        UndoAction::EraseKeys(keys) => {
            ("undo.erase", vec![object(if keys.is_prefix { "prefix" } else { "key" }, &keys.key)])
        }
    }
}
