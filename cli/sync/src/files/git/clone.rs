//! A bare clone in the cache folder. Files are read from git's objects, and never checked out.
//!
//! Only ids of objects stand where git expects options or revisions. Paths follow `--`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use rt::os;
use tempfile::TempDir;

use super::program::{GitError, GitProgram};
use super::references::{ChosenReferences, GitReference, commits_in, is_id};
use crate::files::mark::{CHANGES_MAX, describe_change};
use crate::files::record::hash_of;

/// Maximum size of a list of references, of files or of commits, in bytes.
const LIST_BYTES_MAX: u64 = 16 << 20;
/// Maximum size of the line that git prints before each content, in bytes.
const HEADER_BYTES_MAX: u64 = 128;
/// Number of labels that one run of git fetches, so that a time limit loses little work.
const LABELS_AT_ONCE: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TreeEntry {
    /// Relative to the listed folder. Bytes that are not UTF-8 are replaced.
    pub(super) path: String,
    pub(super) id: String,
    pub(super) kind: EntryKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EntryKind {
    /// A file with this many bytes.
    File(u64),
    Link,
    Submodule,
}

pub(super) struct GitClone<'a> {
    git: &'a GitProgram,
    folder: PathBuf,
    /// Keeps other processes out of the cache folder.
    _lock: Option<File>,
    _temporary: Option<TempDir>,
}

impl<'a> GitClone<'a> {
    /// Uses a temporary folder if the cache cannot be written, or if another process has it.
    pub(super) fn open(git: &'a GitProgram, sync: &str) -> Result<Self, String> {
        if let Some((folder, lock)) = cache_folder(git, sync).and_then(|folder| {
            fs::create_dir_all(&folder).ok()?;
            let lock = os::lock_folder(&folder).ok()?;
            Some((folder, lock))
        }) {
            let folder = folder.join("clone.git");
            return Ok(Self { git, folder, _lock: Some(lock), _temporary: None });
        }
        let cannot = |error| format!("cannot create a folder for the clone: {error}");
        let temporary =
            tempfile::Builder::new().prefix("muster-sync-").tempdir().map_err(cannot)?;
        let folder = temporary.path().join("clone.git");
        Ok(Self { git, folder, _lock: None, _temporary: Some(temporary) })
    }

    /// Deletes the clone together with the folder around it.
    pub(super) fn forget(&self) {
        if let Some(folder) = self.folder.parent() {
            let _ = fs::remove_dir_all(folder);
        }
    }

    /// Deletes the objects, so that the next fetch repairs a damaged clone.
    pub(super) fn clear(&self) {
        let _ = fs::remove_dir_all(&self.folder);
    }

    async fn text(&self, args: &[&str]) -> Result<String, String> {
        let output = self.git.run(&self.folder, args, &[], LIST_BYTES_MAX).await?;
        Ok(String::from_utf8_lossy(&output).into_owned())
    }

    /// Returns the output of `git ls-remote`.
    pub(super) async fn remote_references(&self) -> Result<String, String> {
        let patterns = ["HEAD", "refs/heads/*", "refs/tags/*"];
        self.text(&[&["ls-remote", "--symref", "--", &self.git.url][..], &patterns].concat()).await
    }

    /// Makes the references equal to the chosen ones of the remote, also if their history was rewritten.
    /// Fails if the default branch cannot be fetched. Returns the reason if only labels cannot.
    pub(super) async fn fetch(&self, chosen: &ChosenReferences) -> Result<Option<String>, String> {
        match self.fetch_default(chosen).await {
            Err(GitError::Failed(_)) => {
                self.clear();
                self.fetch_default(chosen).await?;
            }
            result => result?,
        }
        let present: BTreeSet<GitReference> = self.references().await?.into_iter().collect();
        let outdated: Vec<_> = chosen.labels.iter().filter(|it| !present.contains(it)).collect();
        for labels in outdated.chunks(LABELS_AT_ONCE) {
            if let Err(error) = self.fetch_references(labels).await {
                return Ok(Some(error.into()));
            }
        }
        Ok(None)
    }

    async fn fetch_default(&self, chosen: &ChosenReferences) -> Result<(), GitError> {
        if !self.folder.exists() {
            let is_long = chosen.default.id.len() == 64;
            let format = if is_long { "--object-format=sha256" } else { "--object-format=sha1" };
            self.text(&["init", "--quiet", "--bare", "--template=", "--shared=0600", format])
                .await?;
        }
        remove_leftovers(&self.folder);
        // An old reference could be in the way of a new one, as `a` is of `a/b`.
        let wanted: BTreeSet<&str> =
            chosen.labels.iter().chain([&chosen.default]).map(|it| &*it.full_name).collect();
        let present = self.text(&["for-each-ref", "--format=%(refname)"]).await?;
        let old = present
            .lines()
            .filter(|name| !wanted.contains(name) && !name.contains(char::REPLACEMENT_CHARACTER));
        let deletions: String = old.map(|name| format!("delete {name}\n")).collect();
        self.git
            .run(&self.folder, &["update-ref", "--stdin"], deletions.as_bytes(), LIST_BYTES_MAX)
            .await?;
        self.fetch_references(&[&chosen.default]).await
    }

    async fn fetch_references(&self, references: &[&GitReference]) -> Result<(), GitError> {
        let refspecs: String =
            references.iter().map(|it| format!("+{0}:{0}\n", it.full_name)).collect();
        let args = [
            "fetch",
            "--quiet",
            "--no-tags",
            "--no-recurse-submodules",
            "--stdin",
            "--",
            &self.git.url,
        ];
        self.git.run(&self.folder, &args, refspecs.as_bytes(), LIST_BYTES_MAX).await.map(drop)
    }

    /// Returns the references that lead to commits, the newest first.
    pub(super) async fn references(&self) -> Result<Vec<GitReference>, String> {
        let format = "--format=%(refname) %(objectname) %(objecttype)%(*objecttype)";
        // The last key counts most. Of two tags from the same second, `v10` is newer than `v9`.
        let list = self
            .text(&["for-each-ref", "--sort=-version:refname", "--sort=-creatordate", format])
            .await?;
        let references = list.lines().filter_map(|line| {
            let mut fields = line.split(' ');
            let (name, id, target) = (fields.next()?, fields.next()?, fields.next()?);
            GitReference::new(name, id).filter(|_| target.ends_with("commit") || target == "tagtag")
        });
        Ok(references.collect())
    }

    /// Lists the files below a folder, which is empty or ends with a slash.
    pub(super) async fn tree(&self, commit: &str, folder: &str) -> Result<Vec<TreeEntry>, String> {
        let mut args = vec!["ls-tree", "-r", "-l", "-z", "--full-tree", commit, "--"];
        args.extend(Some(folder).filter(|folder| !folder.is_empty()));
        let list = self.text(&args).await?;
        let entries = list.split_terminator('\0').map(|entry| parse_entry(entry, folder));
        entries
            .collect::<Option<_>>()
            .ok_or_else(|| "cannot parse the output of git ls-tree".into())
    }

    /// Returns the contents of files with these ids and sizes.
    pub(super) async fn contents(&self, files: &[(&str, u64)]) -> Result<Vec<Bytes>, String> {
        let input: String = files.iter().map(|(id, _)| format!("{id}\n")).collect();
        let most = files.iter().map(|(_, size)| size + HEADER_BYTES_MAX).sum();
        let output = self.git.run(&self.folder, &["cat-file", "--batch"], input.as_bytes(), most);
        let output = output.await?;
        let mut rest = &output[..];
        let contents = files.iter().map(|(id, size)| {
            let body = rest.strip_prefix(format!("{id} blob {size}\n").as_bytes())?;
            let (content, end) = body.split_at_checked(usize::try_from(*size).ok()?)?;
            rest = end.strip_prefix(b"\n")?;
            Some(Bytes::copy_from_slice(content))
        });
        contents.collect::<Option<_>>().ok_or_else(|| {
            self.clear();
            "the clone lacks a file".into()
        })
    }

    /// Describes the commits that have changed these paths, the newest first. `previous` is the
    /// comment with the commits that are copied already.
    pub(super) async fn changes(
        &self,
        commit: &str,
        paths: &[String],
        previous: &str,
    ) -> Vec<String> {
        let known: Vec<String> = commits_in(previous).map(|id| format!("^{id}")).collect();
        // After a rewrite of the history, no new commit may have changed the paths.
        let attempts = [(&known[..], paths, CHANGES_MAX), (&[], paths, 1), (&[], &[], 1)];
        for (known, paths, most) in attempts.into_iter().skip(usize::from(known.is_empty())) {
            let most = format!("--max-count={most}");
            let mut args = vec!["rev-list", "--ignore-missing", "--encoding=UTF-8", &most];
            args.extend(["--format=%H%x00%an <%ae>%x00%s", commit]);
            args.extend(known.iter().map(String::as_str).chain(["--"]));
            args.extend(paths.iter().map(String::as_str));
            let log = self.text(&args).await.unwrap_or_default();
            let commits = log.split('\n').filter_map(|line| {
                let (id, rest) = line.split_once('\0')?;
                let (author, subject) = rest.split_once('\0')?;
                Some(describe_change(subject, author, id))
            });
            let commits: Vec<String> = commits.collect();
            if !commits.is_empty() {
                return commits;
            }
        }
        vec![describe_change("", "", commit)]
    }
}

/// Deletes the locks and unfinished downloads of a git that was killed. No other git runs here.
fn remove_leftovers(folder: &Path) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_leftovers(&entry.path());
        } else if name.ends_with(".lock")
            || (name.starts_with("tmp_") && folder.ends_with("objects/pack"))
        {
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// Parses `MODE TYPE ID SIZE<tab>PATH`.
fn parse_entry(entry: &str, folder: &str) -> Option<TreeEntry> {
    let (fields, path) = entry.split_once('\t')?;
    let [mode, _, id, size] = fields.split_ascii_whitespace().collect::<Vec<_>>()[..] else {
        return None;
    };
    let kind = match mode {
        "120000" => EntryKind::Link,
        "160000" => EntryKind::Submodule,
        _ => EntryKind::File(size.parse().ok()?),
    };
    let path = path.strip_prefix(folder)?.to_owned();
    is_id(id).then(|| TreeEntry { path, id: id.to_owned(), kind })
}

#[expect(clippy::disallowed_methods, reason = "the environment of the command line is read here")]
fn cache_folder(git: &GitProgram, sync: &str) -> Option<PathBuf> {
    let folder = |name| std::env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
    let cache =
        folder("XDG_CACHE_HOME").or_else(|| Some(folder(os::HOME_VARIABLE)?.join(".cache")))?;
    let name = format!("{sync}-{:.12}", hash_of(git.url.as_bytes()));
    os::is_literal_name(&name).then(|| cache.join("muster/sync").join(name))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn paths_are_read_as_they_are(path in r"[^\x00]{1,20}", size: u64, noise in ".*") {
            let id = "a".repeat(40);
            let found = parse_entry(&format!("100644 blob {id} {size:7}\tconf/{path}"), "conf/");
            prop_assert_eq!(found, Some(TreeEntry { path, id, kind: EntryKind::File(size) }));
            prop_assert_eq!(parse_entry(&noise, ""), None);
        }
    }
}
