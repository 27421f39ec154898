//! Replaces the file of redb by a copy without the purged entries. redb leaves deleted records in its free
//! pages, even after a compaction, so only a new file has nothing of them.
//!
//! The copy is complete and synced before it gets the file's name. So a crash leaves one of two files with
//! the same log.

use std::path::{Path, PathBuf};
use std::sync::PoisonError;
use std::{fs, io};

use redb::backends::InMemoryBackend;
use redb::{Database, ReadableDatabase as _, ReadableTable as _};

use super::file::{self, LOG, META, meta};
use super::writer::WriteFailure;
use super::{Shared, record};

/// The result of a rewrite that has left the log usable. After an error, the log has its former file.
pub(super) type RewriteOutcome = Result<(), String>;

/// Returns the name that the copy of a file has until it is complete.
pub(super) fn draft_path(path: &Path) -> PathBuf {
    path.with_added_extension("tmp")
}

/// Replaces the file at `path` by one with the entries from index `first` on, which also records that it has
/// nothing of the erasure with this index. redb must have taken over all commits.
pub(super) fn replace_file(
    shared: &Shared,
    path: &Path,
    first: u64,
    erasure: u64,
) -> Result<RewriteOutcome, WriteFailure> {
    let draft = draft_path(path);
    // An existing file would be opened with its contents.
    _ = fs::remove_file(&draft);

    let copied = copy(&shared.db(), &draft, first, erasure);
    let outcome = match copied {
        Ok(()) => switch_file(shared, &draft, path)?,
        Err(cause) => Err(format!("cannot write {}: {cause}", draft.display())),
    };
    _ = fs::remove_file(&draft);
    Ok(outcome)
}

fn copy(old: &Database, draft: &Path, first: u64, erasure: u64) -> Result<(), redb::Error> {
    let new = file::builder().create(draft)?;
    let read = old.begin_read()?;

    let write = new.begin_write()?;
    {
        let mut entries = write.open_table(LOG)?;
        for row in read.open_table(LOG)?.range(first..)? {
            let (index, record) = row?;
            entries.insert(index.value(), record.value())?;
        }

        let mut rows = write.open_table(META)?;
        for row in read.open_table(META)?.iter()? {
            let (key, value) = row?;
            rows.insert(key.value(), value.value())?;
        }
        rows.insert(meta::ERASED, record::seal(meta::ERASED.as_bytes(), &erasure).as_slice())?;
    }
    write.commit()?;
    Ok(new.close()?)
}

/// Gives the copy the file's name, and continues with the file that then has this name.
fn switch_file(shared: &Shared, draft: &Path, path: &Path) -> Result<RewriteOutcome, WriteFailure> {
    let placeholder = file::builder().create_with_backend(InMemoryBackend::new())?;
    // Readers wait for this lock, so none of them sees the placeholder.
    let mut db = shared.db.write().unwrap_or_else(PoisonError::into_inner);
    std::mem::replace(&mut *db, placeholder).close()?;

    // Closing the last handle frees the blocks, which can take long. But Windows may refuse to replace an open file.
    let mut former = shared.space.remove_file(path);
    let renamed = rt::os::rename(draft, path).or_else(|_| {
        drop(former.take());
        rt::os::rename(draft, path)
    });
    rt::os::sync_folder(rt::os::folder_of(path))?;

    let (opened, file) =
        file::open_database(path).map_err(|cause| io::Error::other(cause.to_string()))?;
    *db = opened;
    shared.space.add_file(file);

    // If the thread cannot start, the blocks are freed here.
    _ = std::thread::Builder::new().name("raft-free".to_owned()).spawn(|| drop(former));
    Ok(renamed.map_err(|cause| format!("cannot replace {}: {cause}", path.display())))
}
