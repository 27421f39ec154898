//! Finds the files to import in a folder or ZIP archive from Muster, Nacos or Apollo.

mod apollo;
mod archive;
mod nacos;

use std::path::{Path, PathBuf};

use tempfile::TempDir;

pub(super) use self::apollo::resembles_items;
use super::folder::{self, ManifestEntry};
use crate::console::input;

/// A folder, an archive or a single file to import.
pub(super) struct ImportSource<'a> {
    /// The path that the user has given.
    named: &'a Path,
    unpacked: Option<TempDir>,
    /// The files with their paths, sorted by their names.
    pub(super) files: Vec<(PathBuf, ManifestEntry)>,
}

impl<'a> ImportSource<'a> {
    /// Lists the files. `app` and `environment` are the flags `-app` and `-env`.
    pub(super) fn open(
        named: &'a Path,
        app: Option<&str>,
        environment: Option<&str>,
    ) -> Result<Self, String> {
        let unpacked = named.is_file().then(|| archive::unpack(named)).transpose();
        let unpacked =
            unpacked.map_err(|error| format!("cannot read {}: {error}", named.display()))?;
        let root = unpacked.as_ref().map_or(named, TempDir::path);
        let wrapped = unpacked.as_ref().and_then(|folder| wrapped_export(folder.path()));
        let files = list(wrapped.as_deref().unwrap_or(root), named, app, environment)
            .map_err(|error| error.replace(&*root.to_string_lossy(), &named.to_string_lossy()))?;
        Ok(Self { named, unpacked, files })
    }

    /// Returns the path by which the user knows a file, and the content to publish.
    pub(super) fn read(
        &self,
        path: &Path,
        entry: &ManifestEntry,
    ) -> Result<(PathBuf, Vec<u8>), String> {
        let inside = self.unpacked.as_ref().and_then(|folder| path.strip_prefix(folder).ok());
        let label = inside.map_or_else(|| path.to_owned(), |inside| self.named.join(inside));
        let content = input::file(path, input::BYTES_MAX)
            .map_err(|error| format!("cannot read {}: {error}", label.display()))?;
        // The exports of Muster and Nacos name the format, and have the contents as they are.
        if entry.format.is_some() {
            return Ok((label, content));
        }
        if resembles_items(&content) {
            apollo::check_items(path).map_err(|error| {
                error.replace(&*path.to_string_lossy(), &label.to_string_lossy())
            })?;
        }
        let converted = apollo::content(path, &content);
        Ok((label, converted.map_or(content, String::into_bytes)))
    }
}

/// Returns the only folder of an archive, if that is an export of Muster or Nacos. File managers add
/// this level when they pack a folder.
fn wrapped_export(root: &Path) -> Option<PathBuf> {
    let entries: Vec<_> = root.read_dir().ok()?.flatten().take(2).collect();
    let [only] = &entries[..] else { return None };
    let marks = [folder::MANIFEST, nacos::METADATA, nacos::OLD_METADATA];
    Some(only.path()).filter(|folder| marks.iter().any(|mark| folder.join(mark).is_file()))
}

/// `named` stands for `root` in warnings.
fn list(
    root: &Path,
    named: &Path,
    app: Option<&str>,
    environment: Option<&str>,
) -> Result<Vec<(PathBuf, ManifestEntry)>, String> {
    if app.is_none()
        && !root.join(folder::MANIFEST).exists()
        && let Some(files) = apollo::list(root, environment)?
    {
        return Ok(files);
    }
    if environment.is_some() {
        return Err("-env applies only to a whole export of Apollo".to_owned());
    }
    let items = nacos::listed_items(root)?;
    let mut files = folder::read(root, named, app, &nacos::listed_paths(&items))?;
    nacos::describe(&items, &mut files);
    Ok(files)
}
