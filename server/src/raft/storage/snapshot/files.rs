//! The file system operations that [`SnapshotStore`](super::SnapshotStore) needs, and their
//! implementation by the operating system. A simulation has its own implementation, so that it can
//! crash the server between any two operations.

#![cfg_attr(not(feature = "sim"), expect(unreachable_pub, reason = "public for the simulator"))]

use std::ffi::OsString;
use std::fs;
use std::io::{self, Read, Seek, Write};
use std::path::Path;

use rt::os;

/// Content of a snapshot that can be read from any position.
pub trait ReadableFile: Read + Seek + Send {}

impl<T: Read + Seek + Send> ReadableFile for T {}

/// A file that can be written.
pub trait WritableFile: ReadableFile + Write {
    /// Truncates the file, or extends it with zeros, to this many bytes.
    ///
    /// # Errors
    /// The error of the operating system.
    fn set_len(&mut self, bytes: u64) -> io::Result<()>;

    /// Syncs the content of the file. The file's name is only durable after the directory was
    /// synced too.
    ///
    /// # Errors
    /// The error of the operating system. Data that was not synced may then be lost, even if a
    /// later sync succeeds.
    fn sync(&mut self) -> io::Result<()>;
}

impl WritableFile for fs::File {
    fn set_len(&mut self, bytes: u64) -> io::Result<()> {
        fs::File::set_len(self, bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        os::sync_file(self)
    }
}

/// A file system. Its methods block the calling thread.
pub trait FileSystem: std::fmt::Debug + Send + Sync + 'static {
    /// Creates a directory in an existing one.
    ///
    /// # Errors
    /// The error of the operating system; `AlreadyExists` if the directory exists.
    fn make_directory(&self, path: &Path) -> io::Result<()>;

    /// Returns the names in a directory, in no particular order.
    ///
    /// # Errors
    /// The error of the operating system.
    fn list(&self, directory: &Path) -> io::Result<Vec<OsString>>;

    /// Creates a file that does not exist yet.
    ///
    /// # Errors
    /// The error of the operating system.
    fn create(&self, path: &Path) -> io::Result<Box<dyn WritableFile>>;

    /// Opens a file. The opened file stays readable when it is renamed or removed.
    ///
    /// # Errors
    /// The error of the operating system.
    fn open(&self, path: &Path) -> io::Result<Box<dyn WritableFile>>;

    /// Renames a directory. The new name must not exist.
    ///
    /// # Errors
    /// The error of the operating system.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Syncs a directory, so that the names in it are durable.
    ///
    /// # Errors
    /// The error of the operating system.
    fn sync_names(&self, directory: &Path) -> io::Result<()>;

    /// Removes a directory with its content.
    ///
    /// # Errors
    /// The error of the operating system; `NotFound` if the directory does not exist.
    fn remove(&self, directory: &Path) -> io::Result<()>;
}

/// The file system of the operating system.
#[derive(Debug)]
pub(crate) struct SystemFiles;

impl FileSystem for SystemFiles {
    fn make_directory(&self, path: &Path) -> io::Result<()> {
        fs::create_dir(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<OsString>> {
        fs::read_dir(directory)?.map(|item| item.map(|item| item.file_name())).collect()
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        Ok(Box::new(fs::File::create_new(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        Ok(Box::new(fs::File::open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        os::rename(from, to)
    }

    fn sync_names(&self, directory: &Path) -> io::Result<()> {
        os::sync_folder(directory)
    }

    fn remove(&self, directory: &Path) -> io::Result<()> {
        fs::remove_dir_all(directory)
    }
}
