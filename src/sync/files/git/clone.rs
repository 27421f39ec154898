//! A bare clone in the cache folder. Files are read from git's objects, and never checked out.
//!
//! Only ids of objects stand where git expects options or revisions. Paths follow `--`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::PathBuf;

use bytes::Bytes;
use tempfile::TempDir;

use super::program::GitProgram;
use crate::files::mark::{CHANGES_MAX, describe_change};
use crate::files::record::hash_of;

/// Maximum size of a list of references, of files or of commits, in bytes.
const LIST_BYTES_MAX: u64 = 16 << 20;
/// Maximum size of the line that git prints before each content, in bytes.
const HEADER_BYTES_MAX: u64 = 128;

/// A branch or a tag.
#[derive(Debug, Clone)]
pub(super) struct GitReference {
    pub(super) name: String,
    pub(super) id: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TreeEntry {
    /// Relative to the listed folder. Bytes that are not UTF-8 are replaced.
    pub(super) path: String,
    pub(super) id: String,
    /// `None` for a symbolic link or a submodule.
    pub(super) size: Option<u64>,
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
            let lock = File::open(&folder).ok().filter(|lock| lock.try_lock().is_ok())?;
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

    /// Deletes the clone of a sync from the cache.
    pub(super) fn forget(git: &GitProgram, sync: &str) {
        if let Some(folder) = cache_folder(git, sync) {
            let _ = fs::remove_dir_all(folder);
        }
    }

    /// Deletes the objects, so that the next fetch repairs what a killed git has left.
    pub(super) fn clear(&self) {
        let _ = fs::remove_dir_all(&self.folder);
    }

    async fn text(&self, args: &[&str]) -> Result<String, String> {
        let output = self.git.run(&self.folder, args, &[], LIST_BYTES_MAX).await?;
        Ok(String::from_utf8_lossy(&output).into_owned())
    }

    /// Returns the remote's list of references, which changes whenever there is something to fetch.
    pub(super) async fn advertisement(&self) -> Result<String, String> {
        let patterns = ["HEAD", "refs/heads/*", "refs/tags/*"];
        self.text(&[&["ls-remote", "--symref", "--", &self.git.url][..], &patterns].concat()).await
    }

    /// Makes branches and tags equal to those of the remote, also if their history was rewritten.
    pub(super) async fn fetch(&self, advertisement: &str) -> Result<(), String> {
        if !self.folder.exists() {
            let is_long =
                advertisement.lines().any(|line| line.find('\t') == Some(64) && is_id(&line[..64]));
            let format = if is_long { "--object-format=sha256" } else { "--object-format=sha1" };
            self.text(&["init", "--quiet", "--bare", "--template=", "--shared=0600", format])
                .await?;
        }
        let options = ["fetch", "--quiet", "--prune", "--no-tags", "--no-recurse-submodules", "--"];
        let wanted = [&self.git.url, "+refs/heads/*:refs/heads/*", "+refs/tags/*:refs/tags/*"];
        self.text(&[&options[..], &wanted].concat()).await.map(drop)
    }

    /// Returns the branches and then the tags, each the newest first.
    pub(super) async fn references(&self) -> Result<Vec<GitReference>, String> {
        let format = "--format=%(refname) %(objectname) %(objecttype)%(*objecttype)";
        let list = self.text(&["for-each-ref", "--sort=-creatordate", format]).await?;
        let of_kind = |kind: &'static str| {
            list.lines().filter_map(move |line| {
                let mut fields = line.strip_prefix(kind)?.split(' ');
                let (name, id, target) = (fields.next()?, fields.next()?, fields.next()?);
                let is_commit = target.ends_with("commit") || target == "tagtag";
                (is_commit && is_id(id)).then(|| GitReference { name: name.into(), id: id.into() })
            })
        };
        let mut all: Vec<GitReference> =
            of_kind("refs/heads/").chain(of_kind("refs/tags/")).collect();
        let mut names = BTreeSet::new();
        all.retain(|reference| names.insert(reference.name.clone()));
        Ok(all)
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
        let words = previous.split(|c: char| !c.is_ascii_alphanumeric());
        let known: Vec<String> =
            words.filter(|word| is_id(word)).map(|id| format!("^{id}")).collect();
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

/// Returns the branch that is the remote's `HEAD`.
pub(super) fn head_of(advertisement: &str) -> Option<&str> {
    advertisement
        .lines()
        .find_map(|line| line.strip_prefix("ref: refs/heads/")?.strip_suffix("\tHEAD"))
}

fn is_id(text: &str) -> bool {
    matches!(text.len(), 40 | 64) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Parses `MODE TYPE ID SIZE<tab>PATH`.
fn parse_entry(entry: &str, folder: &str) -> Option<TreeEntry> {
    let (fields, path) = entry.split_once('\t')?;
    let [mode, _, id, size] = fields.split_ascii_whitespace().collect::<Vec<_>>()[..] else {
        return None;
    };
    let size = if mode.starts_with("100") { Some(size.parse().ok()?) } else { None };
    let path = path.strip_prefix(folder)?.to_owned();
    is_id(id).then(|| TreeEntry { path, id: id.to_owned(), size })
}

#[expect(clippy::disallowed_methods, reason = "the environment of the command line is read here")]
fn cache_folder(git: &GitProgram, sync: &str) -> Option<PathBuf> {
    let folder = |name| std::env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
    let cache = folder("XDG_CACHE_HOME").or_else(|| Some(folder("HOME")?.join(".cache")))?;
    Some(cache.join("muster/sync").join(format!("{sync}-{:.12}", hash_of(git.url.as_bytes()))))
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
            prop_assert_eq!(found, Some(TreeEntry { path, id, size: Some(size) }));
            prop_assert_eq!(parse_entry(&noise, ""), None);
        }
    }
}
