//! Applies the command of the configuration centre, and creates releases for writes of bound keys.
//!
//! | module | purpose |
//! |---|---|
//! | `release` | publishes, deletes and rolls back a file |
//! | `draft`, `rule` | drafts and grey rules |
//! | `app` | tags, policies, and the rollback of a whole app |
//! | `review` | which apps need approvals, and the votes on their drafts |
//! | `approval` | refuses the releases that lack approval |
//! | `binding` | keeps bound keys and their files equal |
//! | `retention` | removes releases: on request, by retention, and for the budget |
//! | `recovery` | brings back the files of an earlier state |
//! | `data_key` | the keys that encrypt secret files |

mod app;
mod approval;
mod binding;
mod data_key;
mod draft;
mod recovery;
mod release;
mod retention;
mod review;
mod rule;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Name;
use model::appconfig::limits::BATCH_FILES_MAX;
use model::appconfig::{
    AppChangeV1, AppCommandV1, AppOutcomeV1, AppRejectionV1, ConflictKindV1, EncryptedCopyV1,
    FileEditV1, FileOutcomeV1,
};
use model::command::{Outcome, Rejection};
use model::row::{AppFileIdV1, AppReleaseKindV1};

use self::release::NewRelease;
use super::ApplyContext;
use crate::change::Table;
use crate::table::AppConfig;
use crate::versions;

/// Result of a step of a command.
type EditResult<T = ()> = Result<T, AppRejectionV1>;

impl ApplyContext<'_> {
    /// `wall_ms` is the wall time of the log entry, and `version` that of the state.
    pub(super) fn appconfig(
        &mut self,
        command: &AppCommandV1,
        wall_ms: u64,
        version: u32,
    ) -> Result<Outcome, Rejection> {
        // Cloning the tables is cheap, because a clone shares its data with the original.
        let before = self.space.clone();
        let ends_old_approvals = version >= versions::RELEASE_ENDS_APPROVALS;
        let counts_people = version >= versions::APPROVALS_COUNT_PEOPLE;
        let editor = AppEditor::new(self, command, wall_ms);
        match (AppEditor { ends_old_approvals, counts_people, version, ..editor }).run() {
            Ok(outcome) => Ok(Outcome::AppConfig(Box::new(outcome))),
            Err(rejection) => {
                *self.space = before;
                self.changes.clear();
                Err(rejection.into())
            }
        }
    }
}

/// Applies the changes of one command.
struct AppEditor<'a, 'b> {
    context: &'a mut ApplyContext<'b>,
    command: &'a AppCommandV1,
    wall_ms: u64,
    /// Size that the tables may have afterwards. If the budget was lowered below their size, the
    /// command only makes room for what it adds, so that it does not take long.
    bytes_max: u64,
    /// Whether the approvals of a draft end when its file gets another release.
    ends_old_approvals: bool,
    /// Whether all logins of a person count as one editor or reviewer.
    counts_people: bool,
    /// The version of the state; 0 for a recovery, which brings back rules and releases as they were.
    version: u32,
    /// The reason for which an operator allows releases without approval.
    override_reason: Option<&'a Name>,
    /// The contents of [`AppChangeV1::PrepareRestore`]; `None` if the command has no such change.
    encrypted_copies: Option<BTreeMap<&'a AppFileIdV1, &'a EncryptedCopyV1>>,
    outcome: AppOutcomeV1,
}

impl<'a, 'b> AppEditor<'a, 'b> {
    fn new(context: &'a mut ApplyContext<'b>, command: &'a AppCommandV1, wall_ms: u64) -> Self {
        let bytes_max =
            context.space.limits().appconfig_bytes_max.max(context.space.appconfig.bytes());
        Self {
            context,
            command,
            wall_ms,
            bytes_max,
            ends_old_approvals: false,
            counts_people: false,
            version: 0,
            override_reason: None,
            encrypted_copies: None,
            outcome: AppOutcomeV1::default(),
        }
    }

    fn run(mut self) -> EditResult<AppOutcomeV1> {
        let command = self.command;
        for change in &command.changes {
            let has_approvals = self.tables().has_review_policies();
            let before = has_approvals.then(|| Arc::clone(&self.context.space.appconfig));
            let start = self.context.changes.len();
            match change {
                AppChangeV1::File(id, edit) => self.edit_file(id, edit)?,
                AppChangeV1::App(app, edit) => self.edit_app(app, edit)?,
                AppChangeV1::AddDataKey(key) => self.add_data_key(key)?,
                AppChangeV1::RewrapDataKey(key) => self.rewrap_data_key(key),
                AppChangeV1::Trim => self.trim(),
                AppChangeV1::Review(change) => self.edit_review(change)?,
                AppChangeV1::PrepareRestore(copies) => {
                    self.encrypted_copies = Some(copies.iter().map(|it| (&it.file, it)).collect());
                }
            }
            if let Some(before) = before {
                self.admit_releases(change, &before, start)?;
            }
        }
        if !self.make_room() && !command.only_removes() {
            let budget = self.context.space.limits().appconfig_bytes_max;
            return Err(AppRejectionV1::OverBudget { budget });
        }
        Ok(AppOutcomeV1 { changed: self.has_changed_since(0), ..self.outcome })
    }

    fn edit_file(&mut self, id: &AppFileIdV1, edit: &FileEditV1) -> EditResult {
        let start = self.start_of(id);
        let target = self.tables().write_target(id, edit);
        let mut set_rule = None;
        match edit {
            FileEditV1::SaveDraft { content, base, cas, .. } => {
                self.expect_draft(id, *cas)?;
                let content = self.accept(id, content, target.secret)?;
                self.restart_review(id, false)?;
                // Reviewers see the difference from the current release, whatever the editor began with.
                let is_reviewed =
                    self.ends_old_approvals && self.tables().review_policy(&id.app).is_some();
                let base = if is_reviewed { Some(self.live_release(id)) } else { *base };
                self.save_draft(id, content, target.format, base);
            }
            FileEditV1::DropDraft { cas } => {
                self.expect_draft(id, *cas)?;
                self.end_draft(id);
            }
            FileEditV1::Publish { content, attributes, import, force, cas } => {
                self.expect_release(id, *cas)?;
                let kind =
                    if *import { AppReleaseKindV1::Import } else { AppReleaseKindV1::Publish };
                let content = self.accept(id, content, target.secret)?;
                let release = NewRelease::new(kind, content, target.format);
                self.publish_with(id, release, attributes, *force)?;
            }
            FileEditV1::PublishDraft { revision, cas, .. } if self.tables().draft_deletes(id) => {
                self.publishable_draft(id, *revision, *cas)?;
                self.delete(id);
                self.end_draft(id);
            }
            FileEditV1::PublishDraft { revision, content, attributes, force, cas } => {
                let saved = self.publishable_draft(id, *revision, *cas)?;
                let content = match content {
                    Some(content) => self.accept(id, content, target.secret)?,
                    None if target.secret && saved.data_key.is_none() => {
                        return Err(AppRejectionV1::NotEncrypted(id.clone()));
                    }
                    None => saved,
                };
                let release = NewRelease::new(AppReleaseKindV1::Publish, content, target.format);
                self.publish_with(id, release, attributes, *force)?;
                self.end_draft(id);
            }
            FileEditV1::Delete { cas } => {
                self.expect_release(id, *cas)?;
                self.delete(id);
            }
            FileEditV1::Rollback { to, cas } => {
                self.expect_release(id, *cas)?;
                self.roll_back(id, *to)?;
            }
            FileEditV1::SetRule(update) => set_rule = Some(self.set_rule(id, update, target)?),
            FileEditV1::EndRule { id: rule } => self.end_rule(id, rule.as_ref()),
            FileEditV1::Promote { id: rule, cas } => {
                self.expect_release(id, *cas)?;
                self.promote(id, rule)?;
            }
            FileEditV1::RemoveReleases(old) => self.remove_old_releases(id, *old)?,
        }
        if let (Some(entry), Some((rule, release))) = (self.report(id, start), set_rule) {
            (entry.rule, entry.release) = (rule, release);
        }
        Ok(())
    }

    fn tables(&self) -> &AppConfig {
        &self.context.space.appconfig
    }

    fn tables_mut(&mut self) -> &mut AppConfig {
        Arc::make_mut(&mut self.context.space.appconfig)
    }

    /// Whether a row has changed after this many earlier changes. Data keys do not count, because
    /// they count an encryption even if its content equals the current one and is not stored.
    fn has_changed_since(&self, changes: usize) -> bool {
        self.context.changes[changes..].iter().any(|change| change.table != Table::AppDataKeys)
    }

    /// Returns the number of the current release; 0 if the file is deleted or does not exist.
    fn live_release(&self, id: &AppFileIdV1) -> u64 {
        self.tables().live_file(id).map_or(0, |file| file.row.current)
    }

    /// Checks a condition on the current release. For a deleted file, it accepts both 0 and the
    /// number of the deletion.
    fn expect_release(&self, id: &AppFileIdV1, cas: Option<u64>) -> EditResult {
        let is_newest =
            |number: u64| self.tables().file(id).is_some_and(|it| it.row.current == number);
        match cas.filter(|expected| !is_newest(*expected)) {
            Some(expected) => expect(id, ConflictKindV1::Release, expected, self.live_release(id)),
            None => Ok(()),
        }
    }

    fn start_of(&self, id: &AppFileIdV1) -> EditStart {
        EditStart { changes: self.context.changes.len(), release: self.live_release(id) }
    }

    /// Adds the result for a file to the outcome, unless that is full. Returns the new entry.
    fn report(&mut self, id: &AppFileIdV1, start: EditStart) -> Option<&mut FileOutcomeV1> {
        if self.outcome.files.len() >= BATCH_FILES_MAX {
            return None;
        }
        let file = self.tables().file(id);
        let draft = self.tables().draft(id).map(|(row, _)| row);
        let live = file.filter(|file| !file.row.deleted);
        let created = live.filter(|file| file.row.current != start.release);
        let rules = file.into_iter().flat_map(|file| &file.row.rules);
        let entry = FileOutcomeV1 {
            file: id.clone(),
            changed: self.has_changed_since(start.changes),
            release: file.map_or(0, |file| file.row.current),
            previous: start.release,
            source: created.and_then(|file| file.current()).map_or(0, |row| row.info.source),
            deleted: live.is_none(),
            rule: Name::default(),
            active_rules: rules.map(|rule| Name::clone(&rule.id)).collect(),
            draft_revision: draft.map_or(0, |row| row.revision),
            draft_base: draft.map_or(0, |row| row.base),
            unencrypted_releases: file.filter(|it| it.row.secret).map_or(0, |it| it.unencrypted),
        };
        self.outcome.files.push(entry);
        self.outcome.files.last_mut()
    }

    /// Like [`AppEditor::report`], for the files that a change of a whole app has changed.
    fn report_if_changed(&mut self, id: &AppFileIdV1, start: EditStart) {
        if self.has_changed_since(start.changes) {
            self.report(id, start);
        }
    }
}

/// The situation before a change of a file.
#[derive(Clone, Copy)]
struct EditStart {
    /// Number of changed rows so far.
    changes: usize,
    /// See [`AppEditor::live_release`].
    release: u64,
}

fn expect(id: &AppFileIdV1, kind: ConflictKindV1, expected: u64, current: u64) -> EditResult {
    if expected == current {
        return Ok(());
    }
    Err(AppRejectionV1::Conflict { file: id.clone(), kind, expected, current })
}
