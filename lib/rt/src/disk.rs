//! Replaces files safely, and deals with disks that are full or fail.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use crate::os;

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
        let file = os::create_new(&draft, os::PRIVATE)?;
        Ok(Self { file, draft, target: std::path::absolute(target)? })
    }

    /// Writes the content, and puts the file in the place of the target.
    pub fn finish(mut self, content: &[u8]) -> io::Result<()> {
        self.file.write_all(content)?;
        self.file.sync_all()?;
        os::rename(&self.draft, &self.target)?;
        self.draft.clear();
        match os::sync_folder(os::folder_of(&self.target)) {
            // A user may be allowed to write to a folder, but not to open it.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
            synced => synced,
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
