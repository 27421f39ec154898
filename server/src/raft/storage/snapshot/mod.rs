//! Snapshots of the state: their file format ([`mod@format`]), the store that keeps them
//! ([`SnapshotStore`]) on a file system ([`files`]), and the archives that operators save and
//! restore ([`archive`]).

pub mod archive;
mod consumers;
pub(crate) mod files;
mod format;
mod full_disk;
mod incoming;
mod store;

#[cfg(test)]
mod tests;

pub(crate) use self::files::ReadableFile;
pub(crate) use self::format::SnapshotError;
pub(crate) use self::incoming::{IncomingSnapshot, SnapshotAnnouncement};
pub(crate) use self::store::{SnapshotStore, StoredSnapshot};
