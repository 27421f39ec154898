//! Copies the files of a git repository.
//!
//! | module | contents |
//! |---|---|
//! | `program`, `clone` | runs git; fetches into a bare clone and reads it |
//! | `references` | chooses the default branch and the labels |
//! | `placement` | the app and the name of each path |
//! | `snapshot` | the files of the default branch and of the labels after one fetch |

mod clone;
mod placement;
mod program;
mod references;
mod snapshot;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use client::ApiResult;
use cmdline::CommandResult;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use model::appconfig::SHARED_APP;
use model::appconfig::limits::BATCH_FILES_MAX;
use spring::layout::{AppLayout, label_of_variant};

use self::clone::GitClone;
use self::placement::PlacementRules;
use self::program::GitProgram;
use self::references::{ChosenReferences, commits_in};
use self::snapshot::{CommitFiles, RepositorySnapshot};
use super::SharedOptions;
use super::mark::{SourceKind, SyncMark};
use super::plan::{FileChange, FilePlanner};
use super::record::{FileId, SourceApp};
use super::target::{FileSource, FileTarget};
use crate::driver::{SyncDescription, SyncDriver};
use crate::pattern::NamePatterns;

const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) static FLAGS: &[Flag] = &[
    flag(
        "branch",
        Kind::Value,
        "git: Branch or tag with the current files. Default: main, else master, else that of the repository.",
    ),
    flag("folder", Kind::Value, "git: Folder of the repository that counts as its top."),
    flag("exclude", Kind::List, "git: Pattern of paths below that folder that are left out."),
    flag("search-path", Kind::List, "git: One of the search-paths of Spring's Config Server."),
    flag("single-app", Kind::Value, "git: App that gets all files, with their whole paths."),
    flag(
        "label",
        Kind::List,
        "git: Pattern of the branches and tags that become labels for Spring. Default: *. An empty one means none.",
    ),
    flag("timeout", Kind::Value, "git: Time limit for each run of git. Default: 1m."),
];

/// The flags that select the files to copy.
const SELECTORS: [&str; 5] = ["branch", "folder", "exclude", "single-app", "label"];

struct GitOptions {
    branch: Option<String>,
    /// Empty, or with a final slash.
    folder: String,
    excluded: NamePatterns,
    labels: NamePatterns,
    placement: PlacementRules,
    /// Whether another sync of this repository could have apps or files that this one lacks.
    is_partial: bool,
}

impl GitOptions {
    fn read(given: &ParsedArgs) -> Result<Self, String> {
        let parts = given.get("folder").unwrap_or_default().split('/');
        let parts: Vec<&str> = parts.filter(|part| !matches!(*part, "" | ".")).collect();
        if parts.contains(&"..") {
            return Err("-folder cannot contain ..".into());
        }
        let labels = given.list("label");
        Ok(Self {
            branch: given.get("branch").map(Into::into),
            folder: parts.iter().map(|part| format!("{part}/")).collect(),
            excluded: NamePatterns::new(given.list("exclude")),
            labels: if labels.is_empty() {
                NamePatterns::new(&["*"])
            } else {
                NamePatterns::new(labels)
            },
            placement: PlacementRules::new(given.list("search-path"), given.get("single-app"))?,
            is_partial: !parts.is_empty()
                || given.get("exclude").or(given.get("single-app")).is_some(),
        })
    }
}

pub(super) async fn run(given: &ParsedArgs, address: &str, shared: SharedOptions) -> CommandResult {
    let git = GitProgram::new(given, address, given.duration("timeout")?.unwrap_or(TIMEOUT))?;
    let options = &GitOptions::read(given)?;
    let driver =
        SyncDriver::new(given, SyncDescription { kind: "files", address, selectors: &SELECTORS })
            .await?;
    let mark = SyncMark { sync: driver.name.clone(), source: SourceKind::Git };
    let planner = FilePlanner { mark, adopts: shared.adopts };
    let work = async || {
        let mut target = FileTarget::new(&driver, &planner);
        let mut source = GitSource::new(GitClone::open(&git, &driver.name)?, options);
        if driver.is_cleanup {
            return source.clean_up(&driver, &mut target).await;
        }
        loop {
            let result = source.round(&driver, &mut target).await;
            if driver.is_once {
                return result;
            }
            result.unwrap_or_else(|why| driver.report.fail(why));
            tokio::time::sleep(shared.interval).await;
        }
    };
    driver.run(work).await
}

struct GitSource<'a> {
    clone: GitClone<'a>,
    options: &'a GitOptions,
    /// The remote's references when the snapshot was read, once it is copied.
    fetched: Option<ChosenReferences>,
    snapshot: RepositorySnapshot,
    /// The earlier commits that comments name; `None` if the clone lacks one.
    earlier: BTreeMap<String, Option<CommitFiles>>,
}

impl<'a> GitSource<'a> {
    fn new(clone: GitClone<'a>, options: &'a GitOptions) -> Self {
        let snapshot = RepositorySnapshot::default();
        Self { clone, options, fetched: None, snapshot, earlier: BTreeMap::new() }
    }

    async fn chosen_references(&self) -> Result<ChosenReferences, String> {
        let GitOptions { branch, labels, .. } = self.options;
        ChosenReferences::new(&self.clone.remote_references().await?, branch.as_deref(), labels)
    }

    async fn clean_up(
        &mut self,
        driver: &SyncDriver,
        target: &mut FileTarget<'_>,
    ) -> Result<(), String> {
        // Only the history tells which copies are of this part. Without it, all of them are kept.
        if !driver.is_named
            && self.options.is_partial
            && let Ok(chosen) = self.chosen_references().await
        {
            self.clone.fetch(&chosen).await?;
        }
        target.clean_up(self).await?;
        if !driver.is_dry_run {
            self.clone.forget();
        }
        Ok(())
    }

    async fn round(
        &mut self,
        driver: &SyncDriver,
        target: &mut FileTarget<'_>,
    ) -> Result<(), String> {
        let chosen = self.chosen_references().await?;
        let (mut changed, mut label_failure) = (BTreeSet::new(), None);
        if self.fetched.take().as_ref() != Some(&chosen) {
            label_failure = self.clone.fetch(&chosen).await?;
            self.snapshot = self.snapshot.next(&self.clone, self.options, &chosen).await?;
            self.earlier.clear();
            let mut notes = self.snapshot.notes.clone();
            notes.extend(
                label_failure.iter().map(|why| format!("warning: cannot fetch all labels: {why}")),
            );
            driver.report.set_problems("repository", self.snapshot.problems.clone());
            driver.report.set_notes("repository", notes);
            changed.extend(self.snapshot.apps.keys().cloned().chain(target.copied_apps()));
        }
        target.round(self, changed).await?;
        self.fetched = label_failure.is_none().then_some(chosen);
        let RepositorySnapshot { branch, commits, .. } = &self.snapshot;
        let commit = commits.get("").map_or("", |commit| &commit.id);
        let labels = commits.len().saturating_sub(1);
        driver
            .report
            .succeed(format!("{branch} at {commit:.12}; {}, labels: {labels}", target.summary()));
        Ok(())
    }
}

impl FileSource for GitSource<'_> {
    async fn app(&mut self, app: &str) -> ApiResult<Rc<SourceApp>> {
        let found = self.snapshot.apps.get(app).cloned();
        Ok(found.unwrap_or_else(|| Rc::new(self.snapshot.missing_app())))
    }

    async fn describe(&self, app: &str, changes: &[FileChange], previous: &str) -> Vec<String> {
        let commit = changes.first().and_then(|it| self.snapshot.commits.get(&it.id.variant));
        let Some(commit) = commit else { return vec!["the label has changed".to_owned()] };
        let placed = commit.placed.apps.get(app);
        let usual = if app == SHARED_APP { String::new() } else { format!("{app}/") };
        let names =
            changes.iter().map(|change| &change.id.name).filter(|it| *it != AppLayout::FILE);
        let paths = names.take(BATCH_FILES_MAX).map(|name| {
            let path = match placed.and_then(|app| app.files.get(name)) {
                Some(at) => commit.entries[*at].path.clone(),
                None => format!("{}{name}", placed.map_or(&usual, |app| &app.folder)),
            };
            format!("{}{path}", self.options.folder)
        });
        self.clone.changes(&commit.id, &paths.collect::<Vec<_>>(), previous).await
    }

    /// A comment names the commits from which its copy has come. The copy is of this part of the
    /// repository if these options find it in one of them.
    async fn selects(&mut self, app: &str, id: &FileId, comment: &str) -> bool {
        if label_of_variant(&id.variant).is_some_and(|label| !self.options.labels.matches(&label)) {
            return false;
        }
        let is_layout = id.name == AppLayout::FILE;
        if !self.options.is_partial || (is_layout && self.snapshot.apps.contains_key(app)) {
            return true;
        }
        for commit in commits_in(comment) {
            if !self.earlier.contains_key(commit) {
                let files = CommitFiles::read(&self.clone, self.options, commit).await;
                self.earlier.insert(commit.to_owned(), files.ok());
            }
            let placed =
                self.earlier.get(commit).and_then(|files| files.as_ref()?.placed.apps.get(app));
            if placed.is_some_and(|placed| is_layout || placed.files.contains_key(&id.name)) {
                return true;
            }
        }
        false
    }
}
