//! Writes files for the account that runs Muster's agent, and for no other.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use cmdline::{input, out};
use rt::disk::FileReplacement;
use rt::os::{self, AccountKind};
use serde_json::Value;

/// The account of the package's service.
const USUAL_ACCOUNT: &str = "muster";

/// The ids of the user and the group that get the files. Both are `None` for those of this process.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct FileOwner {
    user: Option<u32>,
    group: Option<u32>,
}

impl FileOwner {
    /// Returns the account with this name. Without one, root chooses the account that the agent seems to have.
    pub(super) fn choose(name: Option<&str>, data_dir: &Path) -> Result<Self, String> {
        if let Some(name) = name {
            return Self::named(name).ok_or_else(|| format!("-owner: there is no user {name:?}"));
        }
        if os::own_account(AccountKind::User) != Some(0) {
            return Ok(Self::default());
        }

        let access = fs::metadata(data_dir).ok().and_then(|about| os::access_of(&about));
        let existing = access.map(|it| Self { user: Some(it.user), group: Some(it.group) });
        Ok(existing.or_else(|| Self::named(USUAL_ACCOUNT)).unwrap_or_default())
    }

    fn named(name: &str) -> Option<Self> {
        let id = |kind| os::account_id(kind, name).ok().flatten();
        Some(Self { user: Some(id(AccountKind::User)?), group: id(AccountKind::Group) })
    }

    /// Creates or replaces a private file.
    pub(super) fn write(self, path: &Path, content: &[u8]) -> Result<(), String> {
        let write = || {
            let draft = FileReplacement::begin(path, "tmp")?;
            if self.user.is_some() {
                os::set_owner(&draft.file, self.user, self.group)?;
            }
            draft.finish(content)
        };
        write().map_err(|error| format!("cannot write {}: {error}", path.display()))
    }

    /// Creates the missing folders of a path as private ones.
    pub(super) fn create_folders(self, path: &Path) -> Result<(), String> {
        let missing: Vec<&Path> = path.ancestors().take_while(|it| !it.exists()).collect();
        for folder in missing.into_iter().rev() {
            os::create_private_folder(folder)
                .map_err(|error| format!("cannot create {}: {error}", folder.display()))?;
            self.adopt(folder)?;
        }
        Ok(())
    }

    /// Hands over a file or folder that this process has created.
    pub(super) fn adopt(self, path: &Path) -> Result<(), String> {
        if self.user.is_none() {
            return Ok(());
        }
        let changed = File::open(path).and_then(|file| os::set_owner(&file, self.user, self.group));
        changed.map_err(|error| format!("cannot change the owner of {}: {error}", path.display()))
    }

    /// Makes the paths in the block `tls` absolute, and replaces those that the account cannot read by copies
    /// in `folder`. The others are kept, so that renewed certificates still reach the agent.
    pub(super) fn provide_certificates(
        self,
        settings: &mut Value,
        folder: &Path,
    ) -> Result<(), String> {
        let blocks = settings.get_mut("tls").and_then(Value::as_object_mut).into_iter().flatten();
        for (block, fields) in blocks {
            for name in ["ca_file", "ca_path", "cert_file", "key_file"] {
                let Some(path) = fields[name].as_str().filter(|path| !path.is_empty()) else {
                    continue;
                };
                let failed = |error: io::Error| format!("tls.{block}.{name} {path}: {error}");
                let mut source = std::path::absolute(path).map_err(failed)?;
                let files = files_at(&source).map_err(failed)?;

                if !files.iter().all(|file| self.may_read(file)) {
                    let copy = folder.join(format!("{block}.{name}"));
                    for file in &files {
                        let inner = file.file_name().filter(|_| *file != source);
                        let target = inner.map_or_else(|| copy.clone(), |name| copy.join(name));
                        self.create_folders(os::folder_of(&target))?;
                        self.write(&target, &input::file(file, input::BYTES_MAX).map_err(failed)?)?;
                    }
                    out::line(format!(
                        "Copied {path} to {}, because Muster's user cannot read it; repeat this \
                         command after you have renewed it",
                        copy.display()
                    ));
                    source = copy;
                }
                fields[name] = source.to_string_lossy().into();
            }
        }
        Ok(())
    }

    /// Whether the modes of a file and of the folders above it let the account read it. Its further groups do
    /// not count.
    fn may_read(self, file: &Path) -> bool {
        let Some(user) = self.user.filter(|user| *user != 0) else { return true };
        let allows = |path: &Path| {
            let Ok(about) = fs::metadata(path) else { return false };
            let Some(access) = os::access_of(&about) else { return true };
            let needed = if about.is_dir() { 0o1 } else { 0o4 };
            let shift = match (access.user == user, Some(access.group) == self.group) {
                (true, _) => 6,
                (false, true) => 3,
                (false, false) => 0,
            };
            (access.mode >> shift) & needed != 0
        };
        file.ancestors().all(allows)
            && file.canonicalize().is_ok_and(|it| it.ancestors().all(allows))
    }
}

/// Returns a file, or the files of a folder.
fn files_at(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files =
        fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    files.retain(|file| file.is_file());
    Ok(files)
}
