//! Files and folders. All functions block the thread.

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io::{self, Seek as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{
    DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::Path;

use rustix::fs::Access;

use crate::os::{DiskSpace, FileAccess, PRIVATE};

/// The path with which [`open_input`] opens the standard input.
pub const STDIN_PATH: &str = "/dev/stdin";
/// The path that stands for the standard output in messages.
pub const STDOUT_PATH: &str = "/dev/stdout";
/// A folder whose files are kept in memory. It may be missing.
pub const MEMORY_FOLDER: Option<&str> = Some("/dev/shm");

/// The mode of a folder that only its owner may enter.
const PRIVATE_FOLDER: u32 = 0o700;

/// Attributes of a file that differ after any change of its content, mode or owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileStamp {
    device: u64,
    inode: u64,
    length: u64,
    /// Time of the last change, in seconds and nanoseconds.
    changed: (i64, i64),
}

impl FileStamp {
    /// Returns the stamp of the file with this metadata.
    pub fn of(file: &Metadata) -> Self {
        let changed = (file.ctime(), file.ctime_nsec());
        Self { device: file.dev(), inode: file.ino(), length: file.len(), changed }
    }
}

/// Creates a file for writing, with this mode less the umask. Fails if the file exists.
pub fn create_new(path: &Path, mode: u32) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(mode).open(path)
}

/// Like [`create_new`], for a file that gets its owner and then, with [`set_mode`], this mode. It is
/// private until then.
pub fn create_draft(path: &Path, _mode: u32) -> io::Result<File> {
    create_new(path, PRIVATE)
}

/// Opens a file. If it is missing, creates it with this mode less the umask.
pub fn open_or_create(options: &mut OpenOptions, path: &Path, mode: u32) -> io::Result<File> {
    options.create(true).mode(mode).open(path)
}

/// Creates a folder that only its owner may enter. Fails if it exists.
pub fn create_private_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(PRIVATE_FOLDER).create(path)
}

/// Creates the missing folders of a path, so that only their owner may enter them.
pub fn create_private_folders(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(PRIVATE_FOLDER).create(path)
}

/// Returns the permissions that a temporary folder needs to be private.
pub fn private_folder_permissions() -> Option<Permissions> {
    Some(Permissions::from_mode(PRIVATE_FOLDER))
}

/// Lets only the owner use an existing file or folder.
pub fn make_private(path: &Path) -> io::Result<()> {
    let mode = if path.is_dir() { PRIVATE_FOLDER } else { PRIVATE };
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Gives a new file exactly this mode, whatever the umask is.
pub fn set_mode(file: &File, mode: u32) -> io::Result<()> {
    file.set_permissions(Permissions::from_mode(mode))
}

/// Changes the owner of a file, its group, or both.
pub fn set_owner(file: &File, user: Option<u32>, group: Option<u32>) -> io::Result<()> {
    std::os::unix::fs::fchown(file, user, group)
}

/// Gives a file that was created as private the permissions of another one.
pub fn copy_permissions(from: &File, to: &File) -> io::Result<()> {
    to.set_permissions(from.metadata()?.permissions())
}

/// Returns the mode and the owner of a file, if the system has such.
pub fn access_of(file: &Metadata) -> Option<FileAccess> {
    Some(FileAccess { mode: file.mode() & 0o7777, user: file.uid(), group: file.gid() })
}

/// Fails if this process may not create files in a folder. Changes nothing.
pub fn check_folder_is_writable(folder: &Path) -> io::Result<()> {
    Ok(rustix::fs::access(folder, Access::WRITE_OK | Access::EXEC_OK)?)
}

/// Locks a folder against other processes until the returned file is closed. Does not wait.
pub fn lock_folder(folder: &Path) -> io::Result<File> {
    let lock = File::open(folder)?;
    lock.try_lock()?;
    Ok(lock)
}

/// Renames a file or a folder, and replaces a file with the new name. Close the replaced file
/// first, or all files in the folder, because Windows needs that.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)
}

/// Syncs a folder, so that the names in it survive a power failure.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// Syncs a file, even if it is open only for reading.
pub fn sync_file(file: &File) -> io::Result<()> {
    file.sync_all()
}

/// Writes bytes at an offset. The file's position is unspecified afterwards.
pub fn write_all_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    file.write_all_at(bytes, offset)
}

/// Returns the position in a file. Fails for a pipe, in which a reader cannot go back.
pub fn position(file: &mut File) -> io::Result<u64> {
    file.stream_position()
}

/// Returns the standard input as a file, without a buffer.
pub fn stdin_file() -> io::Result<File> {
    io::stdin().as_fd().try_clone_to_owned().map(File::from)
}

/// Opens a file for reading, or the standard input if the path is [`STDIN_PATH`].
pub fn open_input(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Returns the size of the file system that contains an existing folder.
pub fn disk_space(folder: &Path) -> io::Result<DiskSpace> {
    let found = rustix::fs::statvfs(folder)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Ok(DiskSpace { total: bytes(found.f_blocks), free: bytes(found.f_bavail) })
}

/// Returns whether an error means that the disk cannot read or write the data.
pub fn is_device_error(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::EIO)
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

/// Allocates disk space for all of a file and for `extra` bytes after its end, so that it can be
/// written there when the disk is full. Its length stays. Shortening the file frees the extra space.
#[cfg(target_os = "linux")]
pub fn reserve_space(path: &Path, extra: u64) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(path)?;
    let length = file.metadata()?.len().saturating_add(extra);
    Ok(rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::KEEP_SIZE, 0, length)?)
}

/// Fails: space is only reserved on Linux.
#[cfg(not(target_os = "linux"))]
pub fn reserve_space(_path: &Path, _extra: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::io::{IoSliceMut, Write as _};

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
