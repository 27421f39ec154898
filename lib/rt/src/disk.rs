//! Helpers for disks that are full or fail.

use std::fs::File;
use std::io;
use std::path::Path;

/// Returns whether a write failed because the disk or quota is full. The same write may succeed
/// later.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Drops a file's pages from the kernel's cache, so that the next read comes from the disk. The
/// kernel keeps pages that it uses itself at this moment, for example to finish a write.
pub fn forget_cached(path: &Path) -> io::Result<()> {
    let file = File::open(path)?;
    Ok(rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?)
}

#[cfg(test)]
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
            // This file system has no disk, or does not support `NOWAIT`, so there is nothing to
            // test.
            return;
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
