//! Names the operations and objects of the configuration centre.

use model::appconfig::{
    AppChangeV1, AppEditV1, AppOp, AppRead, AppReply, ContentBody, ContentView, FileEditV1,
    FileView, PlainText, PresenceReport, ReviewChangeV1,
};
use model::row::AppFileIdV1;

use super::operation::{AuditedOperation, combine, object};

pub(super) fn is_audited_write(op: &AppOp) -> bool {
    match op {
        AppOp::Write(write) => !write.dry_run,
        AppOp::RotateDataKey | AppOp::RewrapDataKeys => true,
        AppOp::Read { .. }
        | AppOp::Subscribers(_)
        | AppOp::RetiredDeliveries(_)
        | AppOp::RetiredReport(_)
        | AppOp::RetiredReportDeliveries(_)
        | AppOp::Presence(_)
        | AppOp::ReportPresence(_)
        | AppOp::WithdrawReport(_)
        | AppOp::Search(_) => false,
    }
}

pub(super) fn describe(op: &AppOp) -> AuditedOperation {
    match op {
        AppOp::Read { read, .. } => describe_read(read),
        AppOp::Write(write) => {
            let mixed = match write.changes.first() {
                Some(AppChangeV1::Review(ReviewChangeV1::Override { .. })) => "appconfig.override",
                _ => "appconfig.batch",
            };
            combine(mixed, write.changes.iter().map(describe_change))
        }
        AppOp::RotateDataKey => ("appconfig.key.rotate", Vec::new()),
        AppOp::RewrapDataKeys => ("appconfig.key.rewrap", Vec::new()),
        // The text is left out, because people search for passwords.
        AppOp::Search(_) => ("search", Vec::new()),
        AppOp::Subscribers(id) | AppOp::Presence(id) => {
            ("appconfig.subscribers.read", vec![file(id)])
        }
        AppOp::RetiredReport(never)
        | AppOp::RetiredDeliveries(never)
        | AppOp::RetiredReportDeliveries(never) => match *never {},
        AppOp::ReportPresence(PresenceReport { node, .. }) | AppOp::WithdrawReport(node) => {
            ("appconfig.subscribers.report", vec![object("node", &**node)])
        }
    }
}

fn describe_read(read: &AppRead) -> AuditedOperation {
    match read {
        AppRead::File(id)
        | AppRead::Release(id, _)
        | AppRead::History { file: id, .. }
        | AppRead::ReleaseReviews { file: id, .. } => ("appconfig.read", vec![file(id)]),
        AppRead::Draft(id) => ("appconfig.draft.read", vec![file(id)]),
        AppRead::Files { app, .. }
        | AppRead::Layers { app, .. }
        | AppRead::List { app, .. }
        | AppRead::Tags { app }
        | AppRead::Tag { app, .. }
        | AppRead::Withheld { app, .. }
        | AppRead::RequiredApprovals { app }
        | AppRead::Policy { app } => ("appconfig.read", vec![object("app", &**app)]),
        AppRead::Binding { key } => ("appconfig.read", vec![object("key", key)]),
        AppRead::Apps { .. }
        | AppRead::DataKeys
        | AppRead::BoundPrefixes
        | AppRead::NewReleases { .. }
        | AppRead::OutdatedProposals { .. }
        | AppRead::Proposals { .. } => ("appconfig.read", Vec::new()),
    }
}

fn describe_change(change: &AppChangeV1<PlainText>) -> AuditedOperation {
    match change {
        AppChangeV1::File(id, edit) => {
            let name = match edit {
                FileEditV1::SaveDraft { .. } => "appconfig.draft.save",
                FileEditV1::DropDraft { .. } => "appconfig.draft.drop",
                FileEditV1::Publish { .. } | FileEditV1::PublishDraft { .. } => "appconfig.publish",
                FileEditV1::Delete { .. } => "appconfig.delete",
                FileEditV1::Rollback { .. } => "appconfig.rollback",
                FileEditV1::SetRule(_) => "appconfig.grey.set",
                FileEditV1::EndRule { .. } => "appconfig.grey.end",
                FileEditV1::Promote { .. } => "appconfig.grey.promote",
                FileEditV1::RemoveReleases(_) => "appconfig.history.remove",
            };
            (name, vec![file(id)])
        }
        AppChangeV1::App(app, edit) => {
            let tag = |name: &str| Some(object("tag", name));
            let (name, more) = match edit {
                AppEditV1::Rollback { .. } => ("appconfig.rollback", None),
                AppEditV1::SetTag(name) => ("appconfig.tag.set", tag(name)),
                AppEditV1::DeleteTag(name) => ("appconfig.tag.delete", tag(name)),
                AppEditV1::ApplyTag(name) => ("appconfig.tag.apply", tag(name)),
                AppEditV1::SetPolicy(update) => {
                    let prefix = update.key_prefix.as_deref();
                    ("appconfig.policy.write", prefix.map(|prefix| object("key-prefix", prefix)))
                }
                AppEditV1::DeletePolicy => ("appconfig.policy.delete", None),
            };
            (name, std::iter::once(object("app", &**app)).chain(more).collect())
        }
        AppChangeV1::Review(change) => describe_review(change),
        // Clients cannot request these.
        AppChangeV1::AddDataKey(_)
        | AppChangeV1::RewrapDataKey(_)
        | AppChangeV1::Trim
        | AppChangeV1::PrepareRestore(_) => ("appconfig.batch", Vec::new()),
    }
}

fn describe_review(change: &ReviewChangeV1) -> AuditedOperation {
    match change {
        ReviewChangeV1::Require { app, approvals } => (
            "appconfig.policy.write",
            vec![object("app", &**app), object("approvals", approvals.to_string())],
        ),
        ReviewChangeV1::ProposeDeletion { file: id, .. } => {
            ("appconfig.draft.save", vec![file(id)])
        }
        ReviewChangeV1::Vote { file: id, revision, approves } => {
            let name = if *approves { "appconfig.approve" } else { "appconfig.reject" };
            (name, vec![file(id), object("revision", revision.to_string())])
        }
        ReviewChangeV1::Override { reason } => {
            ("appconfig.override", vec![object("reason", &**reason)])
        }
    }
}

fn file(id: &AppFileIdV1) -> String {
    object("file", id.to_string())
}

/// Returns the files whose secret content is in a reply.
pub(super) fn revealed_files(reply: &AppReply) -> Vec<String> {
    let is_revealed = |content: &ContentView| {
        content.secret && content.size > 0 && matches!(content.body, ContentBody::Plain(_))
    };
    let revealed = contents(reply).into_iter().filter(|(_, content)| is_revealed(content));
    revealed.take(super::OBJECTS_MAX).map(|(id, _)| file(id)).collect()
}

/// Whether a reply withholds secret content from its token, and reveals none.
pub(super) fn is_withheld(reply: &AppReply) -> bool {
    contents(reply).iter().any(|(_, content)| matches!(content.body, ContentBody::Hidden(_)))
        && revealed_files(reply).is_empty()
}

/// Returns the contents of the replies that can have bytes.
fn contents(reply: &AppReply) -> Vec<(&AppFileIdV1, &ContentView)> {
    let views: &[FileView] = match reply {
        AppReply::File(view) => view.as_slice(),
        AppReply::Files(views) => views,
        AppReply::Release(Some((row, release))) => return vec![(&row.id, &release.content)],
        AppReply::Draft(Some(draft)) => return vec![(&draft.file, &draft.content)],
        _ => &[],
    };
    let mut found = Vec::new();
    for view in views {
        let releases = std::iter::once(&view.current).chain(&view.grey);
        found.extend(releases.map(|release| (&view.file.id, &release.content)));
    }
    found
}
