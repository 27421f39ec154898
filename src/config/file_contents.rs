//! Reads the files of the configuration and of its secrets. A pipe has its text only once, so the text of
//! anything but a regular file is kept for reloads.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use cmdline::input;

/// The texts that cannot be read again. They belong to the process, as the pipes do.
static KEPT: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());

/// Returns the content of a file, which may have at most `bytes_max` bytes.
pub(super) fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    // Opening a named pipe again would wait for another writer.
    if let Some(bytes) = rt::lock(&KEPT).get(path) {
        return Ok(bytes.clone());
    }

    let file = File::open(path)?;
    let is_regular = file.metadata()?.is_file();
    let bytes = input::read(file, bytes_max)?;
    if !is_regular {
        rt::lock(&KEPT).insert(path.to_owned(), bytes.clone());
    }
    Ok(bytes)
}

/// Whether [`read`] no longer needs this file.
pub(super) fn is_kept(path: &Path) -> bool {
    rt::lock(&KEPT).contains_key(path)
}
