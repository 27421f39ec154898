//! Unpacks a ZIP archive within limits.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::Path;

use rt::os;
use tempfile::TempDir;
use zip::ZipArchive;

use crate::console::input;

/// Most entries of an archive, which is more than a namespace has files.
const ENTRIES_MAX: usize = 250_000;
/// Most bytes of an archive, both packed and unpacked.
const BYTES_MAX: u64 = 1 << 30;
/// Most parts of the path of an entry.
const DEPTH_MAX: usize = 32;

/// Returns a private folder with the files of an archive, or with a copy of any other file.
pub(super) fn unpack(path: &Path) -> io::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    if let Some(permissions) = os::private_folder_permissions() {
        builder.permissions(permissions);
    }
    let folder = builder.tempdir()?;
    let file = File::open(path)?;
    if !matches!(input::beginning(&file, 4)?[..], [b'P', b'K', 3 | 5, 4 | 6]) {
        let name = path.file_name().unwrap_or_default();
        fs::write(folder.path().join(name), input::file(path, input::BYTES_MAX)?)?;
        return Ok(folder);
    }
    let too_large = || {
        io::Error::other(format!(
            "it has more than {ENTRIES_MAX} entries or {} MiB",
            BYTES_MAX >> 20
        ))
    };
    if file.metadata()?.len() > BYTES_MAX {
        return Err(too_large());
    }
    let mut archive = ZipArchive::new(BufReader::new(file))?;
    let mut bytes = 0;
    for index in 0..archive.len() {
        bytes += unpack_entry(&mut archive, index, folder.path())?;
        if bytes > BYTES_MAX || archive.len() > ENTRIES_MAX {
            return Err(too_large());
        }
    }
    Ok(folder)
}

/// Writes an entry if it is a file, and returns its size. The size that the archive claims is ignored.
fn unpack_entry(
    archive: &mut ZipArchive<BufReader<File>>,
    index: usize,
    root: &Path,
) -> io::Result<u64> {
    let entry = archive.by_index(index)?;
    // Apollo on Windows separates folders with backslashes.
    let name = String::from_utf8_lossy(entry.name_raw()).replace('\\', "/");
    let failed = |why: &dyn std::fmt::Display| io::Error::other(format!("{name:?}: {why}"));
    if entry.is_dir() || name.starts_with("__MACOSX/") {
        return Ok(0);
    }
    if entry.is_symlink() || name.starts_with('/') || name.split('/').any(|part| part == "..") {
        return Err(failed(&"it is a link, or its path leaves the archive"));
    }
    if !os::is_literal_path(&name) {
        return Err(failed(
            &"Windows cannot store a file with this path; import it on Linux or macOS",
        ));
    }
    if name.contains('\u{fffd}') || name.split('/').count() > DEPTH_MAX {
        return Err(failed(&format!("its path is not UTF-8, or has more than {DEPTH_MAX} parts")));
    }
    let content = input::read(entry, input::BYTES_MAX).map_err(|error| failed(&error))?;
    let path = root.join(&name);
    fs::create_dir_all(path.parent().unwrap_or(root))
        .and_then(|()| io::copy(&mut &*content, &mut File::create_new(&path)?))
        .map_err(|error| failed(&error))
}
