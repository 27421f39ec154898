//! Replaces the file of a template. All functions block the thread.
//!
//! Two hidden files can stand next to the file `NAME`. `.NAME.muster-new` has the new content until
//! it is renamed. `.NAME.muster-reload` is created before that, and removed after the reload command
//! has succeeded. So a reload that a crash has prevented is still known at the next start.

use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, ErrorKind, Seek as _, Write as _};
use std::path::{Path, PathBuf};

use rt::os::{self, AccountKind};

use crate::config::TemplateDestination;

/// Permissions of a new file, unless its template names others.
const DEFAULT_MODE: u32 = 0o644;

/// The permissions of the file's group, and those of all other users.
const GROUP_READS: u32 = 0o040;
const OTHER_USERS: u32 = 0o007;

/// Most symbolic links that are followed.
const LINKS_MAX: usize = 16;

/// A new file that is not in place yet. Dropping this value removes the file.
#[derive(Debug)]
pub(super) struct StagedFile {
    pub(super) path: PathBuf,
    /// Whether the file stays when this value is dropped.
    pub(super) is_kept: bool,
    target: PathBuf,
    /// The mode of a secret whose template names none.
    secret_mode: Option<u32>,
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        if !self.is_kept {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Returns `Ok(None)` if an operation has failed because its file does not exist.
fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Follows symbolic links. Returns the path of the file itself, and its metadata if it exists.
fn resolve(path: &Path) -> io::Result<(PathBuf, Option<Metadata>)> {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        match if_exists(fs::symlink_metadata(&path))? {
            Some(link) if link.is_symlink() => {
                // Otherwise, a user who may write to the folder could choose which file is replaced.
                let owner = os::access_of(&link).map(|link| link.user);
                if owner != Some(0) && owner != os::own_account(AccountKind::User) {
                    return Err(io::Error::other(
                        "it is a symbolic link that belongs to another user",
                    ));
                }
                path = folder(&path).join(fs::read_link(&path)?);
            }
            Some(other) if !other.is_file() => {
                return Err(io::Error::other("it is not a regular file"));
            }
            found => return Ok((path, found)),
        }
    }
    Err(io::Error::other("too many levels of symbolic links"))
}

fn folder(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

fn hidden_sibling(path: &Path, purpose: &str) -> PathBuf {
    path.with_file_name(format!(
        ".{}.muster-{purpose}",
        path.file_name().unwrap_or_default().display()
    ))
}

/// Creates a file that only we can read, in place of one that an earlier run has left.
fn create(path: &Path) -> io::Result<File> {
    if_exists(fs::remove_file(path))?;
    os::create_new(path, os::PRIVATE)
}

/// Returns the mode with which other users cannot read a secret. A template that names a group lets
/// that read it.
fn secret_mode(destination: &TemplateDestination, old: Option<&Metadata>) -> Option<u32> {
    match old {
        Some(old) => os::access_of(old).map(|it| it.mode & !OTHER_USERS),
        None if destination.group.is_some() => Some(os::PRIVATE | GROUP_READS),
        None => Some(os::PRIVATE),
    }
}

/// Writes the content to a new file next to the destination, whose name ends with `purpose`.
/// Returns `None` if the destination has this content, mode and owner already.
pub(super) fn stage(
    destination: &TemplateDestination,
    content: &[u8],
    is_secret: bool,
    purpose: &str,
) -> io::Result<Option<StagedFile>> {
    let (target, old) = resolve(&destination.path)?;
    let access = old.as_ref().and_then(os::access_of);
    let secret_mode =
        secret_mode(destination, old.as_ref()).filter(|_| is_secret && destination.mode.is_none());
    let usual_mode = access.map(|it| it.mode).or(old.is_none().then_some(DEFAULT_MODE));
    // The mode stays unknown only for an old file on Windows, which has other permissions.
    let mode = destination.mode.or(secret_mode).or(usual_mode);
    let has_attributes = access.is_none_or(|old| {
        mode == Some(old.mode)
            && destination.user.is_none_or(|user| user == old.user)
            && destination.group.is_none_or(|group| group == old.group)
    });
    if has_attributes
        && old.is_some_and(|old| old.len() == content.len() as u64)
        && fs::read(&target)? == content
    {
        return Ok(None);
    }
    if destination.creates_folders {
        fs::create_dir_all(folder(&target))?;
    }
    let staged =
        StagedFile { path: hidden_sibling(&target, purpose), is_kept: false, target, secret_mode };
    if_exists(fs::remove_file(&staged.path))?;
    let mut file = os::create_draft(&staged.path, mode.unwrap_or(os::PRIVATE))?;
    file.write_all(content)?;
    if let Some(old) = access {
        // An agent that is not root may be able to keep the group, or neither id.
        let _ = os::set_owner(&file, Some(old.user), None);
        let _ = os::set_owner(&file, None, Some(old.group));
    }
    if mode.is_none() {
        os::copy_permissions(&File::open(&staged.target)?, &file)?;
    }
    set_attributes(&file, destination, mode)?;
    file.sync_all()?;
    Ok(Some(staged))
}

fn set_attributes(
    file: &File,
    destination: &TemplateDestination,
    mode: Option<u32>,
) -> io::Result<()> {
    if destination.user.is_some() || destination.group.is_some() {
        os::set_owner(file, destination.user, destination.group).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot set the owner: {error}"))
        })?;
    }
    mode.map_or(Ok(()), |mode| os::set_mode(file, mode))
}

impl StagedFile {
    /// Puts the file in place. `needs_reload` records first that a reload command must follow.
    pub(super) fn commit(
        self,
        destination: &TemplateDestination,
        needs_reload: bool,
    ) -> io::Result<()> {
        if destination.keeps_backup {
            self.back_up()?;
        }
        if needs_reload {
            create(&hidden_sibling(&self.target, "reload"))?;
        }
        match os::rename_durably(&self.path, &self.target) {
            // The file is a mount point, as in a container into which one file is mounted.
            Err(error) if error.kind() == ErrorKind::ResourceBusy => self.overwrite(destination),
            renamed => renamed,
        }
    }

    fn back_up(&self) -> io::Result<()> {
        let Some(mut old) = if_exists(File::open(&self.target))? else { return Ok(()) };
        let mut backup = create(&self.target.with_added_extension("bak"))?;
        io::copy(&mut old, &mut backup)?;
        match self.secret_mode {
            Some(mode) => os::set_mode(&backup, mode),
            None => os::copy_permissions(&old, &backup),
        }
    }

    fn overwrite(&self, destination: &TemplateDestination) -> io::Result<()> {
        // The file is shortened afterwards, so that readers never find it empty.
        let mut file = OpenOptions::new().write(true).open(&self.target)?;
        set_attributes(&file, destination, destination.mode.or(self.secret_mode))?;
        io::copy(&mut File::open(&self.path)?, &mut file)?;
        let length = file.stream_position()?;
        file.set_len(length)?;
        file.sync_all()
    }
}

/// Whether the file was replaced, and its reload command has not succeeded since.
pub(super) fn needs_reload(destination: &Path) -> bool {
    resolve(destination).is_ok_and(|(target, _)| hidden_sibling(&target, "reload").exists())
}

/// Records that the reload command has succeeded.
pub(super) fn finish_reload(destination: &Path) -> io::Result<()> {
    if_exists(fs::remove_file(hidden_sibling(&resolve(destination)?.0, "reload"))).map(|_| ())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, symlink};

    use super::*;

    /// Returns whether the file has changed.
    fn write(destination: &TemplateDestination, content: &str) -> io::Result<bool> {
        let staged = stage(destination, content.as_bytes(), false, "new")?;
        staged
            .map(|staged| staged.commit(destination, false))
            .transpose()
            .map(|done| done.is_some())
    }

    fn state(path: &Path) -> (String, u32) {
        (
            fs::read_to_string(path).expect("readable"),
            fs::metadata(path).expect("it exists").mode() & 0o7777,
        )
    }

    #[test]
    fn file_is_replaced_only_if_content_or_mode_differ() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("new/a.conf");
        let mut destination =
            TemplateDestination { path: path.clone(), ..TemplateDestination::default() };
        write(&destination, "1").expect_err("the folder is missing");
        (destination.creates_folders, destination.keeps_backup) = (true, true);
        assert!(write(&destination, "1").expect("written"));
        assert!(!write(&destination, "1").expect("compared"));
        assert_eq!(state(&path), ("1".into(), 0o644));
        assert!(
            write(&TemplateDestination { mode: Some(0o600), ..destination.clone() }, "1")
                .expect("written")
        );
        let reader = File::open(&path).expect("opened");
        assert!(write(&destination, "2").expect("written"));
        assert_eq!(state(&path), ("2".into(), 0o600), "the mode is kept");
        assert_eq!(state(&dir.path().join("new/a.conf.bak")), ("1".into(), 0o600));
        assert_eq!(
            io::read_to_string(reader).expect("readable"),
            "1",
            "a reader keeps the old file"
        );
        drop(stage(&destination, b"3", false, "new").expect("staged"));
        assert_eq!(
            fs::read_dir(folder(&path)).expect("a folder").count(),
            2,
            "nothing is left behind"
        );
    }

    #[test]
    fn other_users_cannot_read_a_secret_unless_the_template_says_so() {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |name: &str| TemplateDestination {
            path: dir.path().join(name),
            keeps_backup: true,
            ..TemplateDestination::default()
        };
        let mode_of_secret = |destination: &TemplateDestination| {
            let staged = stage(destination, b"secret", true, "new").expect("staged");
            staged.expect("changed").commit(destination, false).expect("written");
            state(&destination.path).1
        };

        assert_eq!(mode_of_secret(&at("new")), 0o600);
        let group = os::own_account(AccountKind::Group);
        assert_eq!(mode_of_secret(&TemplateDestination { group, ..at("shared") }), 0o640);
        assert_eq!(mode_of_secret(&TemplateDestination { mode: Some(0o644), ..at("open") }), 0o644);

        write(&at("old"), "secret").expect("written");
        assert_eq!(mode_of_secret(&at("old")), 0o640);
        assert_eq!(state(&at("old.bak").path), ("secret".into(), 0o640));
    }

    #[test]
    fn links_are_followed_and_other_kinds_of_files_are_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |name: &str| TemplateDestination {
            path: dir.path().join(name),
            ..TemplateDestination::default()
        };
        symlink("real", at("link").path).expect("linked");
        symlink("circle", at("circle").path).expect("linked");
        fs::create_dir(at("folder").path).expect("created");
        assert!(write(&at("link"), "1").expect("written"));
        assert!(at("link").path.is_symlink());
        assert_eq!(state(&at("real").path).0, "1");
        for (name, cause) in [("circle", "too many levels"), ("folder", "not a regular file")] {
            let error = write(&at(name), "1").expect_err(name).to_string();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn mount_point_is_overwritten_in_place() {
        let dir = tempfile::tempdir().expect("a directory");
        let destination =
            TemplateDestination { path: dir.path().join("a"), ..TemplateDestination::default() };
        write(&destination, "a longer text").expect("written");
        let reader = File::open(&destination.path).expect("opened");
        let staged = stage(&destination, b"short", false, "new").expect("staged").expect("changed");
        staged.overwrite(&destination).expect("written");
        assert_eq!(io::read_to_string(reader).expect("readable"), "short");
    }
}
