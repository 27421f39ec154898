//! Replaces files safely, and deals with disks that are full or fail.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// Creates or replaces a file that only its owner may read. After an error or a crash, the file has
/// its old content or the new one, whole. Blocks the thread.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    FileReplacement::begin(path, "tmp")?.finish(content)
}

/// Removes a file if possible, without blocking the thread.
pub async fn discard(path: PathBuf) {
    let _ = crate::spawn_blocking(move || fs::remove_file(path)).await;
}

/// The two steps of [`replace`], for callers that must know that the file can be written before they
/// get its content.
#[derive(Debug)]
pub struct FileReplacement {
    /// The new file.
    pub file: File,
    draft: PathBuf,
    target: PathBuf,
}

impl FileReplacement {
    /// Creates a file whose name is that of `target` with `extension` added. Processes that may
    /// replace the same file at once need different extensions.
    pub fn begin(target: &Path, extension: &str) -> io::Result<Self> {
        let draft = target.with_added_extension(extension);
        // A file that an interrupted write has left would keep its owner and permissions.
        let _ = fs::remove_file(&draft);
        let file = File::options().write(true).create_new(true).mode(0o600).open(&draft)?;
        Ok(Self { file, draft, target: std::path::absolute(target)? })
    }

    /// Writes the content, and puts the file in the place of the target.
    pub fn finish(mut self, content: &[u8]) -> io::Result<()> {
        self.file.write_all(content)?;
        self.file.sync_all()?;
        fs::rename(&self.draft, &self.target)?;
        self.draft.clear();
        match self.target.parent().map(File::open) {
            Some(Ok(folder)) => folder.sync_all(),
            Some(Err(error)) if error.kind() != io::ErrorKind::PermissionDenied => Err(error),
            // A user may be allowed to write to a folder, but not to open it.
            _ => Ok(()),
        }
    }
}

impl Drop for FileReplacement {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.draft);
    }
}

/// Returns whether a write failed because the disk or quota is full. The same write may succeed
/// later.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Drops a file's pages from the kernel's cache, so that the next read comes from the disk. The
/// kernel keeps pages that it uses itself at this moment, for example to finish a write.
#[cfg(target_os = "linux")]
pub fn forget_cached(path: &Path) -> io::Result<()> {
    let file = File::open(path)?;
    Ok(rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?)
}

/// Only checks that the file can be opened: this system cannot drop the pages of one file.
#[cfg(not(target_os = "linux"))]
pub fn forget_cached(path: &Path) -> io::Result<()> {
    File::open(path).map(drop)
}

#[cfg(test)]
mod tests {
    use std::io::IoSliceMut;

    use rustix::io::{Errno, ReadWriteFlags, preadv2};

    use super::*;

    #[test]
    fn forgotten_pages_are_read_from_the_disk() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("file");
        let mut file = File::create_new(&path).expect("created");
        file.write_all(&[7; 65_536]).expect("written");
        file.sync_all().expect("synced");
        let file = File::open(&path).expect("there");
        // Reads from the cache only. With `NOWAIT`, the read fails instead of waiting for the disk.
        let cached = || {
            let mut bytes = [0; 4_096];
            preadv2(&file, &mut [IoSliceMut::new(&mut bytes)], 0, ReadWriteFlags::NOWAIT)
        };
        if cached() != Ok(4_096) {
            return support::skip("this file system has no disk, or does not support NOWAIT");
        }
        // Try again for a minute, because the kernel may still need the pages for its journal. ext4
        // ends a transaction of its journal every five seconds, and later if the disk is busy.
        let is_forgotten = (0..6_000).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(10));
            forget_cached(&path).expect("there");
            cached() == Err(Errno::AGAIN)
        });
        assert!(is_forgotten);
    }
}
