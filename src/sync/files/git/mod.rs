//! Copies the files of a git repository.
//!
//! | module | contents |
//! |---|---|
//! | `program`, `clone` | runs git; fetches into a bare clone and reads it |
//! | `placement` | the app and the name of each path |
//! | `snapshot` | the files of the default branch and of the labels after one fetch |

mod clone;
mod placement;
mod program;
mod snapshot;

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use cli::CommandResult;
use cli::console::flags::{Flag, Kind, ParsedArgs, flag};
use model::appconfig::SHARED_APP;
use model::appconfig::limits::BATCH_FILES_MAX;
use spring::layout::AppLayout;

use self::clone::{GitClone, head_of};
use self::placement::PlacementRules;
use self::program::GitProgram;
use self::snapshot::RepositorySnapshot;
use super::SharedOptions;
use super::centre::RequestResult;
use super::mark::{SourceKind, SyncMark};
use super::plan::{FileChange, FilePlanner};
use super::record::SourceApp;
use super::target::{FileSource, FileTarget};
use crate::driver::SyncDriver;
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

struct GitOptions {
    branch: Option<String>,
    /// Empty, or with a final slash.
    folder: String,
    excluded: NamePatterns,
    labels: NamePatterns,
    placement: PlacementRules,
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
        })
    }
}

pub(super) fn run(given: &ParsedArgs, address: &str, shared: SharedOptions) -> CommandResult {
    let git = GitProgram::new(given, address, given.duration("timeout")?.unwrap_or(TIMEOUT))?;
    let options = &GitOptions::read(given)?;
    let driver = SyncDriver::new(given, "files", address)?;
    let mark = SyncMark { sync: driver.name.clone(), source: SourceKind::Git };
    let planner = FilePlanner { mark, adopts: shared.adopts };
    driver.run(async || {
        let mut target = FileTarget::new(&driver, &planner);
        if driver.is_cleanup {
            if !driver.is_dry_run {
                GitClone::forget(&git, &driver.name);
            }
            return target.clean_up().await;
        }
        let clone = GitClone::open(&git, &driver.name)?;
        let mut source = GitSource { clone, options, fetched: None, snapshot: Default::default() };
        loop {
            let result = source.round(&driver, &mut target).await;
            if driver.is_once {
                return result;
            }
            result.unwrap_or_else(|why| driver.report.fail(why));
            tokio::time::sleep(shared.interval).await;
        }
    })
}

struct GitSource<'a> {
    clone: GitClone<'a>,
    options: &'a GitOptions,
    /// The remote's references when the snapshot was read, once it is copied.
    fetched: Option<String>,
    snapshot: RepositorySnapshot,
}

impl GitSource<'_> {
    async fn round(
        &mut self,
        driver: &SyncDriver,
        target: &mut FileTarget<'_>,
    ) -> Result<(), String> {
        let advertisement = self.clone.advertisement().await?;
        let mut changed = BTreeSet::new();
        if self.fetched.take().as_ref() != Some(&advertisement) {
            let copied = target.copied_variants().await?;
            if self.clone.fetch(&advertisement).await.is_err() {
                self.clone.clear();
                self.clone.fetch(&advertisement).await?;
            }
            let next =
                self.snapshot.next(&self.clone, self.options, head_of(&advertisement), &copied);
            self.snapshot = next.await?;
            driver.report.set_problems("repository", self.snapshot.problems.clone());
            driver.report.set_notes("repository", self.snapshot.notes.clone());
            changed.extend(self.snapshot.apps.keys().cloned().chain(target.copied_apps()));
        }
        target.round(self, changed).await?;
        self.fetched = Some(advertisement);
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
    async fn app(&mut self, app: &str) -> RequestResult<Rc<SourceApp>> {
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
}
