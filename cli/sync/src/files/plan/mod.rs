//! Decides what a sync writes, without I/O.
//!
//! - A sync changes only its own copies, and creates those whose names are free.
//! - It writes when the source differs from the sync's last write. So a change that is made here, such
//!   as a rollback, lasts until the source changes that file or key.
//! - It removes only what the source has certainly removed.

pub(super) mod keys;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::rc::Rc;

use model::appconfig::SHARED_APP;
use model::row::AppFormatV1;
use spring::layout::LABEL_PREFIX;

use super::mark::{SourceKind, SyncMark};
use super::record::{
    FileId, SourceApp, SourceFile, SourceState, StoredApp, StoredFile, variant_suffix,
};

/// Plans the changes of one sync.
pub(super) struct FilePlanner {
    pub(super) mark: SyncMark,
    /// Whether it takes over what no sync has made.
    pub(super) adopts: bool,
}

/// A release or a draft to make.
#[derive(Debug, Clone)]
pub(super) struct FileChange {
    pub(super) id: FileId,
    /// `None` deletes the file.
    pub(super) file: Option<Rc<SourceFile>>,
    pub(super) is_secret: bool,
    /// The release and the revision of the draft on which the decision is based.
    pub(super) release: u64,
    pub(super) draft: u64,
}

#[derive(Debug, Default)]
pub(super) struct AppPlan {
    /// One list for each variant, with its deletions last. With approvals, these are drafts.
    pub(super) changes: Vec<Vec<FileChange>>,
    /// Drafts of this sync that the source has made obsolete, with their revisions.
    pub(super) dropped_drafts: Vec<(FileId, u64)>,
    pub(super) problems: Vec<String>,
    /// Differences that remain on purpose.
    pub(super) notes: Vec<String>,
}

/// How a stored file relates to that of the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Standing {
    Current,
    Outdated,
    /// It was changed here, and the source has not changed since.
    ChangedHere,
    /// The name belongs to a user or to another sync.
    Foreign,
}

impl FilePlanner {
    pub(super) fn plan(&self, app: &str, source: &SourceApp, stored: &StoredApp) -> AppPlan {
        let ids: BTreeSet<&FileId> = source.files.keys().chain(stored.files.keys()).collect();
        let ids: Vec<&FileId> = ids.into_iter().collect();
        let mut plan = AppPlan { problems: source.problems.clone(), ..AppPlan::default() };
        for ids in ids.chunk_by(|one, next| one.variant == next.variant) {
            let of_variant = self.plan_variant(app, ids, source, stored);
            plan.changes.extend(of_variant.changes);
            plan.dropped_drafts.extend(of_variant.dropped_drafts);
            plan.notes.extend(of_variant.notes);
            for problem in of_variant.problems {
                self.add_problem(&mut plan, &ids[0].variant, problem);
            }
        }
        plan
    }

    /// Adds a problem of a variant. Any branch of a repository can have unfinished work, so a problem
    /// of a label is only a warning.
    pub(super) fn add_problem(&self, plan: &mut AppPlan, variant: &str, problem: String) {
        match self.mark.source == SourceKind::Git && variant.starts_with(LABEL_PREFIX) {
            true => plan.notes.push(format!("warning: {problem}")),
            false => plan.problems.push(problem),
        }
    }

    /// The files of an app belong together, so a faulty one holds back all. But the shared app has the
    /// files of unrelated applications.
    fn plan_variant(
        &self,
        app: &str,
        ids: &[&FileId],
        source: &SourceApp,
        stored: &StoredApp,
    ) -> AppPlan {
        let mut plan = AppPlan::default();
        let (mut changes, mut faulty) = (Vec::new(), BTreeSet::new());
        let consequence =
            if app == SHARED_APP { "it is held back" } else { "its app is held back" };
        for id in ids {
            match self.plan_file(app, id, source, stored, &mut plan) {
                Ok(change) => changes.extend(change),
                Err(fault) => {
                    plan.problems.push(format!("{fault}; {consequence}"));
                    faulty.insert(stem(&id.name));
                }
            }
        }
        if app != SHARED_APP && !faulty.is_empty() {
            changes.clear();
        }
        // A faulty file may be the new name of one that is gone, as `pay.yaml` is of `pay.yml`.
        changes.retain(|it| it.file.is_some() || !faulty.contains(stem(&it.id.name)));
        changes.sort_by_key(|change| change.file.is_none());
        if !changes.is_empty() {
            plan.changes.push(changes);
        }
        plan
    }

    /// Returns an error if the file is faulty.
    fn plan_file(
        &self,
        app: &str,
        id: &FileId,
        source: &SourceApp,
        stored_app: &StoredApp,
        plan: &mut AppPlan,
    ) -> Result<Option<FileChange>, String> {
        let (title, missing) = (id.title(app), Ok(StoredFile::default()));
        let state = source.state(id);
        let stored = match stored_app.files.get(id).unwrap_or(&missing) {
            Ok(stored) => stored,
            Err(why) => return Err(format!("{title}: {why}")),
        };
        let file = match state {
            Some(SourceState::Present(file)) => Some(file),
            Some(SourceState::Removed) => None,
            Some(SourceState::Unusable(why)) => return Err(format!("{title} {why}")),
            None => {
                if stored.hash.is_some() && self.owns(stored) {
                    plan.problems.push(kept(&title));
                }
                return Ok(None);
            }
        };
        // A branch must not reveal what is secret in the current file.
        let inherits = id.variant.starts_with(LABEL_PREFIX)
            && matches!(stored_app.files.get(&FileId::new("", &id.name)), Some(Ok(it)) if it.is_secret);
        let is_secret = file.is_some_and(|file| file.is_secret || inherits);
        let hash = file.map(|file| &file.hash);
        let standing =
            self.standing(file.map(|it| &**it), is_secret, stored, stored_app.needs_approvals);
        match standing {
            Standing::Current | Standing::Outdated => {}
            Standing::ChangedHere => {
                plan.notes.push(format!("{title} differs from the source: it was changed here"));
            }
            Standing::Foreign => {
                let is_equal = stored.hash.as_ref() == hash;
                let owner = stored.copy.as_ref().map(|copy| &*copy.mark.sync);
                let lines = if is_equal { &mut plan.notes } else { &mut plan.problems };
                lines.push(foreign(&title, owner));
            }
        }
        // An approved draft with unchanged content leaves no release, and so no mark. A file that was
        // changed here may therefore have a change in the source, which reviewers must be offered.
        let writes = standing == Standing::Outdated
            || (standing == Standing::ChangedHere && stored_app.needs_approvals);
        match &stored.draft {
            Some(draft) if !writes && draft.is_own => {
                plan.dropped_drafts.push((id.clone(), draft.revision));
            }
            Some(draft) if writes && !draft.is_own => {
                plan.problems
                    .push(format!("{title} has a draft by another author; publish or drop it"));
                return Ok(None);
            }
            Some(draft)
                if writes
                    && (draft.hash.as_ref(), draft.base) == (hash, stored.release)
                    && (draft.is_secret || !is_secret) =>
            {
                plan.notes
                    .push(format!("{title} has a draft that waits to be approved and published"));
                return Ok(None);
            }
            _ => {}
        }
        if !writes {
            return Ok(None);
        }
        // Another cluster has accepted its files already, perhaps by force.
        if let Some(file) = file.filter(|_| self.mark.source == SourceKind::Git) {
            check_format(app, id, file, stored)?;
        }
        let draft = stored.draft.as_ref().map_or(0, |draft| draft.revision);
        let (id, file, release) = (id.clone(), file.cloned(), stored.release);
        Ok(Some(FileChange { id, file, is_secret, release, draft }))
    }

    pub(super) fn owns(&self, stored: &StoredFile) -> bool {
        stored.copy.as_ref().is_some_and(|copy| copy.mark.sync == self.mark.sync)
    }

    fn standing(
        &self,
        file: Option<&SourceFile>,
        is_secret: bool,
        stored: &StoredFile,
        needs_approvals: bool,
    ) -> Standing {
        let hash = file.map(|file| &file.hash);
        let is_equal = stored.hash.as_ref() == hash;
        // An equal content is written again for the sake of the mark, where that makes a release.
        let outdated = match is_equal && (file.is_none() || needs_approvals) {
            true => Standing::Current,
            false => Standing::Outdated,
        };
        let Some(copy) = stored.copy.as_ref().filter(|_| self.owns(stored)) else {
            let is_free = stored.hash.is_none() || (self.adopts && stored.copy.is_none());
            return match (file, is_free) {
                (None, _) => Standing::Current,
                (Some(_), true) => outdated,
                (Some(_), false) => Standing::Foreign,
            };
        };
        let attributes = file.and_then(|file| file.attributes.as_ref());
        if is_secret && !stored.is_secret {
            Standing::Outdated
        } else if copy.hash.as_ref() != hash {
            outdated
        } else if !is_equal {
            Standing::ChangedHere
        } else if attributes.is_some_and(|attributes| *attributes != stored.attributes) {
            outdated
        } else {
            Standing::Current
        }
    }
}

/// Returns the name of a file without its folders and its extension.
fn stem(name: &str) -> &str {
    let name = name.rsplit('/').next().unwrap_or(name);
    name.rsplit_once('.').map_or(name, |(stem, _)| stem)
}

/// Returns the line about a copy whose original is missing without a sign that it was deleted.
fn kept(title: &str) -> String {
    format!("{title} is kept, but the source does not show it; delete it here if it is obsolete")
}

/// Returns the line about a file or key that is not a copy of this sync.
fn foreign(title: &str, owner: Option<&str>) -> String {
    match owner {
        Some(sync) => format!("{title} is not copied: it belongs to the sync {sync}"),
        None => format!("{title} is not copied: it exists here already; see -adopt"),
    }
}

fn check_format(
    app: &str,
    id: &FileId,
    file: &SourceFile,
    stored: &StoredFile,
) -> Result<(), String> {
    let format = AppFormatV1::parse(&stored.attributes.format);
    let format = format.unwrap_or_else(|| AppFormatV1::of_file_name(&id.name));
    match formats::check(format, &file.content).first() {
        Some(it) => {
            let variant = variant_suffix(&id.variant);
            Err(format!("{app}/{}:{}:{}{variant}: {}", id.name, it.line, it.column, it.text))
        }
        None => Ok(()),
    }
}
