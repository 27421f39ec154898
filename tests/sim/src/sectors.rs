//! The content of a file on a disk that keeps only what was synced. After a power cut, each
//! 512-byte sector has either its last synced content or any version written since. The version of
//! each sector is chosen independently.

use std::collections::BTreeMap;
use std::io;

const SECTOR: usize = 512;

/// The content of one file.
#[derive(Clone, Default)]
pub(crate) struct Sectors {
    durable: Vec<u8>,
    now: Vec<u8>,
    /// The versions of each sector that were written since the last sync.
    dirty: BTreeMap<usize, Vec<[u8; SECTOR]>>,
}

impl Sectors {
    /// Returns the content as the process sees it.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.now
    }

    pub(crate) fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let from = usize::try_from(offset).map_err(io::Error::other)?;
        let bytes = self.now.get(from..from + out.len());
        out.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    pub(crate) fn set_len(&mut self, len: u64) -> io::Result<()> {
        let len = usize::try_from(len).map_err(io::Error::other)?;
        let was = self.now.len();
        self.now.resize(len, 0);
        // If the file grows, the new part reads as zeros once the new length is synced.
        for sector in was / SECTOR..len.div_ceil(SECTOR) {
            self.touch(sector);
        }
        Ok(())
    }

    /// Writes data. The data must lie within the current length of the file.
    pub(crate) fn write(&mut self, offset: u64, data: &[u8]) -> io::Result<()> {
        let from = usize::try_from(offset).map_err(io::Error::other)?;
        let to = from + data.len();
        if to > self.now.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.now[from..to].copy_from_slice(data);
        for sector in from / SECTOR..to.div_ceil(SECTOR) {
            self.touch(sector);
        }
        Ok(())
    }

    /// Simulates a power cut. For each unsynced sector, `choose` gets the number of its unsynced
    /// versions, and returns the number of the version that remains. 0 stands for the synced
    /// version.
    pub(crate) fn lose(&mut self, mut choose: impl FnMut(usize) -> usize) {
        let dirty = std::mem::take(&mut self.dirty);
        let end = if choose(1) == 0 { self.durable.len() } else { self.now.len() };
        let mut content = std::mem::take(&mut self.durable);
        content.resize(end, 0);
        for (sector, versions) in dirty {
            let from = sector * SECTOR;
            let chosen = choose(versions.len());
            let (Some(version), true) = (chosen.checked_sub(1), from < end) else { continue };
            let to = end.min(from + SECTOR);
            content[from..to].copy_from_slice(&versions[version][..to - from]);
        }
        self.now.clone_from(&content);
        self.durable = content;
    }

    pub(crate) fn sync(&mut self) {
        self.durable.resize(self.now.len(), 0);
        for sector in std::mem::take(&mut self.dirty).into_keys() {
            let from = sector * SECTOR;
            let to = self.now.len().min(from + SECTOR);
            // If the file was shortened and grows again, the new part reads as zeros.
            if from < to {
                self.durable[from..to].copy_from_slice(&self.now[from..to]);
            }
        }
    }

    /// Records a new unsynced version of a sector.
    fn touch(&mut self, sector: usize) {
        let (from, to) = (sector * SECTOR, self.now.len().min((sector + 1) * SECTOR));
        if from >= to {
            return;
        }
        let mut version = [0; SECTOR];
        version[..to - from].copy_from_slice(&self.now[from..to]);
        let versions = self.dirty.entry(sector).or_default();
        // Keep only a few versions. They are enough to test torn writes, and some sectors are
        // written very often.
        if versions.len() > 3 {
            versions.remove(0);
        }
        versions.push(version);
    }
}
