//! Permissions of the configuration centre. Rules name a file as `app/name`, whatever its variant.
//!
//! | rule | allows |
//! |---|---|
//! | `appconfig` `read` | everything about a file except its draft and secret content |
//! | `appconfig` `write` | all changes of a file; changes of a whole app if it covers all its files |
//! | `appconfig_draft` | reading or editing the draft |
//! | `appconfig_metadata` `write` | publishing and deleting those readable files that are Dubbo's metadata |
//! | `appconfig_secret` `read` | secret content, which [`crate::appconfig`] checks as it decrypts |
//! | `operator` | policies of apps, overrides of approvals, pruning where approvals are required, and data keys |

use std::sync::Arc;

use model::Name;
use model::acl::{Access, Resource};
use model::appconfig::limits::{LATEST_RELEASES, LISTED_REVIEWS_MAX, NEW_RELEASES_MAX};
use model::appconfig::{
    AppChangeV1, AppEditV1, AppOp, AppRead, AppReply, AppSummary, FileEditV1, FileSummary,
    PlainText, PresenceReport, ReviewChangeV1, SHARED_APP, file_name_hash,
};
use model::row::{AppFileIdV1, AppFileV1, AppTagV1};
use model::rpc::{Body, RpcError};
use state::{ListVisibility, State, query};

use super::AclSubject;

/// A token's permissions for the files of one namespace.
pub(crate) struct AppPermissions<'a> {
    pub(crate) subject: &'a AclSubject,
    pub(crate) state: &'a State,
    pub(crate) namespace: &'a str,
}

impl AppPermissions<'_> {
    /// Fails if the token may not run an operation. Lists are filtered afterwards.
    pub(super) fn check(&self, op: &AppOp) -> Result<(), RpcError> {
        let checked = match op {
            AppOp::Read { read, .. } => self.check_read(read),
            AppOp::Write(write) => write.changes.iter().try_for_each(|it| self.check_change(it)),
            AppOp::RotateDataKey | AppOp::RewrapDataKeys => self.operator(Access::Write),
            AppOp::Subscribers(file) | AppOp::Presence(file) => self.file(Access::Read, file),
            AppOp::Search(_) => Ok(()),
            AppOp::RetiredReport(never)
            | AppOp::RetiredDeliveries(never)
            | AppOp::RetiredReportDeliveries(never) => match *never {},
            AppOp::ReportPresence(PresenceReport { node, .. }) | AppOp::WithdrawReport(node) => {
                self.subject.require(Resource::Node, Access::Write, node.as_bytes())
            }
        };
        checked.inspect_err(|_| {
            metrics::counter!("muster.appconfig.refusals", "reason" => "permission").increment(1);
        })
    }

    fn check_read(&self, read: &AppRead) -> Result<(), RpcError> {
        match read {
            AppRead::File(file)
            | AppRead::History { file, .. }
            | AppRead::Release(file, _)
            | AppRead::ReleaseReviews { file, .. } => self.file(Access::Read, file),
            AppRead::Draft(file) => self.draft(Access::Read, file),
            // A client that watches files would take their absence for a deletion.
            AppRead::Files { app, names: Some(names), .. } => names.iter().try_for_each(|name| {
                self.file(Access::Read, &AppFileIdV1::new(Name::clone(app), Name::clone(name)))
            }),
            AppRead::Policy { .. } | AppRead::RequiredApprovals { .. }
                if self.operator(Access::Read).is_ok() =>
            {
                Ok(())
            }
            AppRead::Withheld { app, .. }
                if &**app == SHARED_APP
                    && self.subject.allows_some(Resource::AppConfig, Access::Read) =>
            {
                Ok(())
            }
            AppRead::Files { app, names: None, .. }
            | AppRead::Withheld { app, .. }
            | AppRead::Tags { app }
            | AppRead::Tag { app, .. }
            | AppRead::RequiredApprovals { app }
            | AppRead::Policy { app } => {
                let names = prefix(app, "");
                match self.subject.reads_some_below(Resource::AppConfig, &names) {
                    true => Ok(()),
                    false => Err(self.subject.refusal(Resource::AppConfig, Access::Read, &names)),
                }
            }
            AppRead::DataKeys => self.operator(Access::Read),
            AppRead::Apps { .. }
            | AppRead::List { .. }
            | AppRead::Binding { .. }
            | AppRead::BoundPrefixes
            | AppRead::Proposals { .. }
            | AppRead::OutdatedProposals { .. }
            | AppRead::NewReleases { .. }
            | AppRead::Layers { .. } => Ok(()),
        }
    }

    fn check_change(&self, change: &AppChangeV1<PlainText>) -> Result<(), RpcError> {
        let all_files = |app: &str, names: &str| {
            self.subject.require_write_below(Resource::AppConfig, &prefix(app, names))
        };
        match change {
            AppChangeV1::File(
                file,
                FileEditV1::SaveDraft { .. } | FileEditV1::DropDraft { .. },
            ) => self.draft(Access::Write, file),
            // The history is the record of approvals, and what an emergency returns to.
            AppChangeV1::File(file, FileEditV1::RemoveReleases(_))
                if self.state.appconfig(self.namespace).needs_approvals(&file.app) =>
            {
                self.file(Access::Write, file).and_then(|()| self.operator(Access::Write))
            }
            AppChangeV1::File(file, edit)
                if edit.suits_metadata() && self.writes_metadata(file) =>
            {
                Ok(())
            }
            AppChangeV1::File(file, _) => self.file(Access::Write, file),
            AppChangeV1::App(app, edit) => match edit {
                AppEditV1::Rollback { name_prefix, .. } => all_files(app, name_prefix),
                AppEditV1::SetTag(_) | AppEditV1::DeleteTag(_) | AppEditV1::ApplyTag(_) => {
                    all_files(app, "")
                }
                AppEditV1::SetPolicy(update) => {
                    self.operator(Access::Write)?;
                    // A binding copies keys to files and files to keys.
                    match update.key_prefix.as_deref() {
                        None | Some("") => Ok(()),
                        Some(keys) => all_files(app, "").and_then(|()| {
                            self.subject.require_write_below(Resource::Key, keys.as_bytes())
                        }),
                    }
                }
                AppEditV1::DeletePolicy => self.operator(Access::Write),
            },
            AppChangeV1::Review(change) => match change {
                ReviewChangeV1::ProposeDeletion { file, .. } => self.draft(Access::Write, file),
                ReviewChangeV1::Vote { file, .. } => self.file(Access::Write, file),
                ReviewChangeV1::Require { .. } | ReviewChangeV1::Override { .. } => {
                    self.operator(Access::Write)
                }
            },
            AppChangeV1::AddDataKey(_)
            | AppChangeV1::RewrapDataKey(_)
            | AppChangeV1::Trim
            | AppChangeV1::PrepareRestore(_) => self.operator(Access::Write),
        }
    }

    /// Removes from a reply what the token may not read, and then cuts lists off at their limit.
    /// Returns whether the response must say that it has removed something.
    pub(crate) fn filter(&self, read: &AppRead, reply: &mut AppReply) -> Result<bool, RpcError> {
        let limit = match read {
            AppRead::Apps { limit, .. } | AppRead::List { limit, .. } => *limit as usize,
            AppRead::Proposals { .. } | AppRead::OutdatedProposals { .. } => LISTED_REVIEWS_MAX,
            _ => usize::MAX,
        };
        let mut removed = false;
        match (reply, read) {
            (reply, AppRead::Withheld { .. }) => *reply = AppReply::Withheld(self.withheld(reply)),
            (AppReply::Files(views), AppRead::Files { app, .. }) if !self.reads_all(app) => {
                removed = retain(views, limit, |view| self.reads(&view.file.id));
            }
            (AppReply::Files(views), AppRead::Layers { app, name, .. }) => {
                // Without its own files, an app would get the public values that they replace.
                let is_own = |file: &AppFileV1| {
                    file.id.app == *app || !file.public && file.id.app.eq_ignore_ascii_case(app)
                };
                let mut own = views.iter().filter(|view| is_own(&view.file));
                own.try_for_each(|view| self.file(Access::Read, &view.file.id))?;
                let first = views.first().map(|view| view.file.id.clone());
                removed = retain(views, limit, |view| self.reads(&view.file.id));
                if views.is_empty() {
                    let missing = || AppFileIdV1::new(Name::clone(app), Name::clone(name));
                    self.file(Access::Read, &first.unwrap_or_else(missing))?;
                }
            }
            (AppReply::Apps(apps), _) => removed = retain(apps, limit, |app| self.recount(app)),
            (AppReply::List(rows), AppRead::List { deleted, .. }) => {
                removed = retain(rows, limit, |row| self.reduce(row, *deleted));
            }
            (AppReply::Tag(Some(tag)), _) if !self.reads_all(&tag.app) => {
                let AppTagV1 { releases, .. } = Arc::make_mut(tag);
                removed = retain(releases, limit, |(file, _)| self.reads(file));
            }
            (AppReply::Tags(tags), AppRead::Tags { app }) if !self.reads_all(app) => {
                for tag in tags {
                    let read = AppRead::Tag { app: Name::clone(app), name: Name::clone(&tag.name) };
                    let Some(AppReply::Tag(Some(row))) = self.look(read) else { continue };
                    let files = row.releases.iter().filter(|(file, _)| self.reads(file));
                    tag.files = files.count() as u64;
                }
            }
            (AppReply::Proposals(changes), _) => {
                removed = retain(changes, limit, |it| self.may_use_draft(Access::Read, &it.file));
            }
            (AppReply::NewReleases(releases), AppRead::NewReleases { after, .. }) => {
                removed = retain(releases, limit, |release| self.reads(&release.file));
                if after.is_none() {
                    releases.drain(..releases.len().saturating_sub(LATEST_RELEASES));
                }
                // A client continues after the index of the last release, so no log entry is split.
                if let Some(last) =
                    releases.get(NEW_RELEASES_MAX - 1).map(|it| it.info.create_index)
                {
                    releases.retain(|release| release.info.create_index <= last);
                }
            }
            (AppReply::BoundPrefixes(prefixes), _) => {
                // An agent uses a whole list for all tokens, so this holds without a token too.
                return Ok(retain(prefixes, limit, |prefix| {
                    self.subject.reads_some_below(Resource::Key, prefix.as_bytes())
                }));
            }
            (AppReply::Binding(policy), AppRead::Binding { key }) => {
                let path = policy.as_ref().and_then(|policy| {
                    let name = key.get(policy.key_prefix.len()..)?;
                    Some([policy.app.as_bytes(), name].join(&b'/'))
                });
                let reads =
                    |path: Vec<u8>| self.subject.allows(Resource::AppConfig, Access::Read, &path);
                if !path.is_some_and(reads) {
                    self.subject.require(Resource::Key, Access::Read, key)?;
                }
            }
            _ => {}
        }
        Ok(removed && !self.subject.is_anonymous())
    }

    /// Returns the hashes of the unreadable files in a list or a tag.
    fn withheld(&self, listing: &AppReply) -> Option<Vec<u64>> {
        let mut files: Vec<&AppFileIdV1> = match listing {
            AppReply::Files(views) => {
                views.iter().filter(|it| !it.file.deleted).map(|it| &it.file.id).collect()
            }
            AppReply::Tag(Some(tag)) => tag
                .releases
                .iter()
                .map(|(file, _)| file)
                .filter(|it| it.variant.is_empty())
                .collect(),
            _ => return None,
        };
        files.retain(|file| !self.reads(file));
        let mut hashes: Vec<u64> = files.iter().map(|file| file_name_hash(&file.name)).collect();
        hashes.sort_unstable();
        Some(hashes)
    }

    /// Leaves only what the token may read in an entry of a list. Returns whether anything is left.
    fn reduce(&self, row: &mut FileSummary, with_deleted: bool) -> bool {
        if !self.reads(&row.id) {
            row.file = None;
        }
        if row.draft_revision > 0 && !self.may_use_draft(Access::Read, &row.id) {
            row.draft_revision = 0;
        }
        row.draft_revision > 0
            || row.file.as_ref().is_some_and(|view| with_deleted || !view.file.deleted)
    }

    /// Counts only what the token may read in an app. Returns whether the token may see the app.
    fn recount(&self, app: &mut AppSummary) -> bool {
        let names = prefix(&app.name, "");
        let reads_some = |resource| self.subject.reads_some_below(resource, &names);
        let reads_files = reads_some(Resource::AppConfig);
        if !reads_files && !reads_some(Resource::AppConfigDraft) {
            return false;
        }
        let reads_all = self.reads_all(&app.name);
        if reads_all
            && (app.drafts == 0 || self.subject.reads_all_below(Resource::AppConfigDraft, &names))
        {
            return true;
        }
        let (name, limit) = (Name::clone(&app.name), u32::MAX);
        let read = AppRead::List { app: name, variant: None, deleted: false, after: None, limit };
        let Some(AppReply::List(rows)) = self.look(read) else { return false };
        (app.files, app.drafts) = (0, 0);
        for mut row in rows {
            self.reduce(&mut row, false);
            app.files += u64::from(row.file.is_some_and(|view| !view.file.deleted));
            app.drafts += u64::from(row.draft_revision > 0);
        }
        if !reads_files {
            (app.tags, app.policy) = (0, None);
        }
        reads_all || app.files + app.drafts > 0
    }

    fn look(&self, read: AppRead) -> Option<AppReply> {
        match query(self.state, self.namespace, &read.into())?.body {
            Body::AppConfig(reply) => Some(*reply),
            _ => None,
        }
    }

    fn reads(&self, file: &AppFileIdV1) -> bool {
        self.subject.is_unlimited() || self.subject.reads(Resource::AppConfig, &file.path())
    }

    fn writes_metadata(&self, file: &AppFileIdV1) -> bool {
        let row = self.state.appconfig(self.namespace).live_file(file);
        file.is_metadata()
            && row.is_none_or(|row| !row.public)
            && self.reads(file)
            && self.subject.allows(
                Resource::AppConfigMetadata,
                Access::Write,
                file.path().as_bytes(),
            )
    }

    fn reads_all(&self, app: &str) -> bool {
        self.subject.reads_all_below(Resource::AppConfig, &prefix(app, ""))
    }

    pub(crate) fn may_use_draft(&self, access: Access, file: &AppFileIdV1) -> bool {
        let path = file.path();
        self.subject.allows(Resource::AppConfigDraft, access, path.as_bytes())
            || self.subject.allows(Resource::AppConfig, Access::Write, path.as_bytes())
    }

    fn draft(&self, access: Access, file: &AppFileIdV1) -> Result<(), RpcError> {
        match self.may_use_draft(access, file) {
            true => Ok(()),
            false => self.subject.require(Resource::AppConfigDraft, access, file.path().as_bytes()),
        }
    }

    fn file(&self, access: Access, file: &AppFileIdV1) -> Result<(), RpcError> {
        self.subject.require(Resource::AppConfig, access, file.path().as_bytes())
    }

    fn operator(&self, access: Access) -> Result<(), RpcError> {
        self.subject.require(Resource::Operator, access, b"")
    }
}

impl ListVisibility for AppPermissions<'_> {
    fn shows_summary(&self, row: &FileSummary, with_deleted: bool) -> bool {
        let is_listed = row.file.as_ref().is_some_and(|view| with_deleted || !view.file.deleted);
        (is_listed && self.reads(&row.id))
            || (row.draft_revision > 0 && self.may_use_draft(Access::Read, &row.id))
    }

    fn shows_releases(&self, file: &AppFileIdV1) -> bool {
        self.reads(file)
    }
}

/// Returns how rules name the files of an app whose names begin with `names`.
fn prefix(app: &str, names: &str) -> Vec<u8> {
    [app, names].join("/").into_bytes()
}

/// Keeps the first `limit` rows for which `is_visible` is true. Returns whether it has rejected one.
fn retain<T>(rows: &mut Vec<T>, limit: usize, mut is_visible: impl FnMut(&mut T) -> bool) -> bool {
    let (mut kept, mut removed) = (0, false);
    rows.retain_mut(|row| {
        if kept == limit {
            return false;
        }
        let keep = is_visible(row);
        kept += usize::from(keep);
        removed |= !keep;
        keep
    });
    removed
}
