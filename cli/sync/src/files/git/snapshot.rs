//! Reads the default branch and the labels of a clone into the files of apps.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use model::appconfig::limits::{APP_FILES_MAX, BATCH_BYTES_MAX};
use spring::layout::{AppLayout, CURRENT_LABELS, label_variant};

use super::GitOptions;
use super::clone::{EntryKind, GitClone, TreeEntry};
use super::placement::PlacedFiles;
use super::references::{ChosenReferences, GitReference, LABELS_MAX, take_beyond_limit};
use crate::files::record::{FileId, SourceApp, SourceFile, SourceState};

/// Begins the small file that stands for one that is stored in Git LFS.
const LFS_POINTER: &[u8] = b"version https://git-lfs.github.com/spec/";
/// Maximum size of the files of the default branch in bytes, which is the usual budget of a namespace.
const BRANCH_BYTES_MAX: u64 = 256 << 20;
/// Labels leave room for the default branch and its history. This is their size together in bytes.
const LABEL_BYTES_MAX: u64 = 64 << 20;
/// For the same reason, this is the number of their files in one app.
const LABEL_FILES_MAX: usize = APP_FILES_MAX / 2;

/// The files of one commit, without their contents.
pub(super) struct CommitFiles {
    pub(super) id: String,
    pub(super) entries: Vec<TreeEntry>,
    pub(super) placed: PlacedFiles,
    submodules: Vec<String>,
}

impl CommitFiles {
    pub(super) async fn read(
        clone: &GitClone<'_>,
        options: &GitOptions,
        id: &str,
    ) -> Result<Self, String> {
        let mut entries = clone.tree(id, &options.folder).await?;
        entries.retain(|TreeEntry { path, .. }| {
            !path.split('/').any(|part| part.starts_with('.')) && !options.excluded.matches(path)
        });
        let submodules = entries
            .extract_if(.., |entry| entry.kind == EntryKind::Submodule)
            .map(|it| it.path)
            .collect();
        let paths: Vec<&str> = entries.iter().map(|entry| entry.path.as_str()).collect();
        let placed = options.placement.place(&paths);
        if let Some(layout) = placed.layout("") {
            AppLayout::parse(&layout.to_json()).map_err(|why| format!("-search-path: {why}"))?;
        }
        Ok(Self { id: id.to_owned(), entries, placed, submodules })
    }

    /// Returns the ids and sizes of the files that can be copied.
    fn contents(&self) -> impl Iterator<Item = (&str, u64)> {
        let entries = self.placed.apps.values().flat_map(|app| app.files.values());
        entries.filter_map(|at| match &self.entries[*at] {
            TreeEntry { id, kind: EntryKind::File(size), .. }
                if *size <= BATCH_BYTES_MAX as u64 =>
            {
                Some((&**id, *size))
            }
            _ => None,
        })
    }

    /// Returns the paths that can stand for folders whose files are elsewhere.
    fn hidden_folders(&self) -> impl Iterator<Item = String> {
        let links = self.entries.iter().filter(|entry| entry.kind == EntryKind::Link);
        links.map(|entry| &entry.path).chain(&self.submodules).map(|path| format!("{path}/"))
    }

    fn bytes(&self) -> u64 {
        self.contents().map(|(_, size)| size).sum()
    }
}

/// The state of the repository after one fetch.
#[derive(Default)]
pub(super) struct RepositorySnapshot {
    /// The default branch.
    pub(super) branch: String,
    /// By variant. The empty one has the default branch.
    pub(super) commits: BTreeMap<String, Rc<CommitFiles>>,
    pub(super) apps: BTreeMap<String, Rc<SourceApp>>,
    /// The labels that exist, but were not read.
    pub(super) unknown_variants: Rc<BTreeSet<String>>,
    pub(super) problems: Vec<String>,
    pub(super) notes: Vec<String>,
    /// By the ids that they have in git.
    contents: BTreeMap<String, Rc<SourceFile>>,
}

impl RepositorySnapshot {
    /// Reads the next state, and reuses what this one has.
    pub(super) async fn next(
        &self,
        clone: &GitClone<'_>,
        options: &GitOptions,
        chosen: &ChosenReferences,
    ) -> Result<Self, String> {
        let mut references = clone.references().await?;
        let default =
            references.extract_if(.., |it| it.full_name == chosen.default.full_name).next();
        let (name, id) =
            (chosen.default.name(), &default.ok_or("the default branch is no commit")?.id);
        let files = self.commit(clone, options, id).await?;
        if files.placed.apps.is_empty() {
            let place = if options.folder.is_empty() { "to copy" } else { "in the -folder" };
            return Err(format!("{name} has no files {place}; to remove all copies, use -cleanup"));
        }
        if files.bytes() > BRANCH_BYTES_MAX {
            return Err(format!("{name} has more than {BRANCH_BYTES_MAX} bytes; see -folder"));
        }
        let submodule = |path: &String| format!("{path} is not copied: it is a submodule");
        let (problems, notes) =
            (files.placed.problems.clone(), files.submodules.iter().map(submodule).collect());
        let mut next = Self { branch: name.to_owned(), problems, notes, ..Self::default() };
        next.commits.insert(String::new(), files);
        next.add_labels(self, clone, options, chosen, references).await;
        next.read_contents(self, clone).await?;
        next.assemble(options);
        Ok(next)
    }

    async fn commit(
        &self,
        clone: &GitClone<'_>,
        options: &GitOptions,
        id: &str,
    ) -> Result<Rc<CommitFiles>, String> {
        match self.commits.values().find(|commit| commit.id == id) {
            Some(commit) => Ok(Rc::clone(commit)),
            None => CommitFiles::read(clone, options, id).await.map(Rc::new),
        }
    }

    /// `fetched` has the labels that the clone has, the newest first.
    async fn add_labels(
        &mut self,
        previous: &Self,
        clone: &GitClone<'_>,
        options: &GitOptions,
        chosen: &ChosenReferences,
        mut fetched: Vec<GitReference>,
    ) {
        // A label that could not be fetched keeps its copies.
        let mut unknown: BTreeSet<String> =
            chosen.labels.iter().filter_map(|it| label_variant(it.name())).collect();
        for variant in fetched.iter().filter_map(|it| label_variant(it.name())) {
            unknown.remove(&variant);
        }
        if let beyond @ [newest, ..] = &take_beyond_limit(&mut fetched)[..] {
            let (count, name) = (beyond.len(), newest.name());
            self.notes.push(format!(
                "warning: only the newest {LABELS_MAX} branches and tags are labels; left out: {count}, such as {name}; see -label"
            ));
        }
        let mut room = LabelRoom::default();
        for label in &fetched {
            let not_copied = format!("warning: label {} is not copied", label.name());
            let Some(variant) = label_variant(label.name()) else {
                self.notes.push(format!("{not_copied}: its name is too long"));
                continue;
            };
            match previous
                .commit(clone, options, &label.id)
                .await
                .and_then(|files| room.take(files))
            {
                Ok(files) => _ = self.commits.insert(variant, files),
                Err(why) => {
                    self.notes.push(format!("{not_copied}: {why}; see -label"));
                    unknown.insert(variant);
                }
            }
        }
        self.unknown_variants = Rc::new(unknown);
    }

    async fn read_contents(&mut self, previous: &Self, clone: &GitClone<'_>) -> Result<(), String> {
        let all: BTreeSet<_> = self.commits.values().flat_map(|commit| commit.contents()).collect();
        let mut missing = Vec::new();
        for (id, size) in all {
            match previous.contents.get(id) {
                Some(file) => _ = self.contents.insert(id.to_owned(), Rc::clone(file)),
                None => missing.push((id, size)),
            }
        }
        for ((id, _), content) in missing.iter().zip(clone.contents(&missing).await?) {
            self.contents.insert((*id).to_owned(), Rc::new(SourceFile::new(content)));
            // Hashing takes time, in which the lock must be renewed.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn assemble(&mut self, options: &GitOptions) {
        let mut files = BTreeMap::<&str, BTreeMap<FileId, SourceState>>::new();
        let mut layouts = Vec::new();
        let usual = self.commits.get("").into_iter().flat_map(|commit| commit.placed.apps.keys());
        for (variant, commit) in &self.commits {
            for (app, placed) in &commit.placed.apps {
                files.entry(app).or_default().extend(placed.files.iter().map(|(name, at)| {
                    (FileId::new(variant, name), self.state_of(&commit.entries[*at]))
                }));
                layouts
                    .extend(commit.placed.layout(app).map(|layout| (app, variant.clone(), layout)));
            }
            // An app without any file in the variant would have its current files.
            for app in usual.clone().filter(|app| !commit.placed.apps.contains_key(*app)) {
                layouts.push((app, variant.clone(), commit.placed.layout(app).unwrap_or_default()));
            }
        }
        // The name of the default branch leads to the current files, so that it sees rollbacks too.
        if !CURRENT_LABELS.contains(&&*self.branch)
            && options.labels.matches(&self.branch)
            && let Some(variant) = label_variant(&self.branch)
        {
            let layout = AppLayout { is_current: true, ..AppLayout::default() };
            layouts.extend(usual.map(|app| (app, variant.clone(), layout.clone())));
        }
        for (app, variant, layout) in layouts {
            let file = SourceState::Present(Rc::new(SourceFile::new(layout.to_json().into())));
            files.entry(app).or_default().insert(FileId::new(&variant, AppLayout::FILE), file);
        }
        let apps = files
            .into_iter()
            .map(|(app, files)| (app.to_owned(), SourceApp { files, ..self.missing_app() }));
        let mut apps: BTreeMap<String, SourceApp> = apps.collect();
        for (variant, commit) in &self.commits {
            for folder in commit.hidden_folders() {
                let (app, beginnings) = options.placement.locate(&folder);
                let app = apps.entry(app.to_owned()).or_insert_with(|| self.missing_app());
                app.unknown_folders.extend(beginnings.iter().map(|it| FileId::new(variant, it)));
            }
        }
        self.apps = apps.into_iter().map(|(name, app)| (name, Rc::new(app))).collect();
    }

    fn state_of(&self, entry: &TreeEntry) -> SourceState {
        let why = match self.contents.get(&entry.id) {
            _ if entry.kind == EntryKind::Link => {
                "is a symbolic link, which is not followed".to_owned()
            }
            Some(file) if file.content.starts_with(LFS_POINTER) => {
                "is stored in Git LFS".to_owned()
            }
            Some(file) => return SourceState::Present(Rc::clone(file)),
            None => format!("has more than {BATCH_BYTES_MAX} bytes"),
        };
        SourceState::Unusable(why)
    }

    /// Returns the state of an app that the repository does not have.
    pub(super) fn missing_app(&self) -> SourceApp {
        SourceApp { unknown_variants: Rc::clone(&self.unknown_variants), ..SourceApp::empty() }
    }
}

/// What the labels have used so far.
#[derive(Default)]
struct LabelRoom {
    bytes: u64,
    files: BTreeMap<String, usize>,
}

impl LabelRoom {
    fn take(&mut self, commit: Rc<CommitFiles>) -> Result<Rc<CommitFiles>, String> {
        if self.bytes + commit.bytes() > LABEL_BYTES_MAX {
            return Err(format!("the labels would have more than {LABEL_BYTES_MAX} bytes"));
        }
        let apps = commit.placed.apps.iter();
        let counts = apps.map(|(name, app)| {
            (name.clone(), app.files.len() + self.files.get(name).unwrap_or(&0))
        });
        let counts: Vec<_> = counts.collect();
        if let Some((app, _)) = counts.iter().find(|(_, count)| *count > LABEL_FILES_MAX) {
            return Err(format!(
                "the labels would have more than {LABEL_FILES_MAX} files in {app}"
            ));
        }
        self.bytes += commit.bytes();
        self.files.extend(counts);
        Ok(commit)
    }
}
