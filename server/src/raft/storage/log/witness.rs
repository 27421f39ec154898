//! Stores the number of the last commit in a separate file, the witness. If the last commit is
//! damaged, redb may silently roll it back. A higher number in the witness then reveals the loss.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::path::Path;
use std::sync::{Arc, Mutex};

use crate::raft::fault::{release, release_text};

/// Size of the witness file in bytes. It contains a magic number, format, commit number, release,
/// and the CRC32 of these. The file fits into one sector, so it is never written partially.
pub(super) const WITNESS_BYTES: usize = 32;
const MAGIC: &[u8; 8] = b"MSTRSEQ\n";
pub(super) const FORMAT: u32 = 1;

/// Why a witness file is rejected.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum WitnessError {
    /// The file is not a witness file.
    #[error("it does not start with its magic number")]
    Magic,
    /// The file is intact, but written in an unknown format.
    #[error("it has format {format}, and this release reads {FORMAT}")]
    Newer {
        /// The format of the file.
        format: u32,
        /// The release that wrote the file.
        release: String,
    },
    /// The file's bytes have changed since they were written.
    #[error("its checksum does not match")]
    Checksum,
}

/// Encodes the number of the last commit.
pub(super) fn encode(sequence: u64) -> [u8; WITNESS_BYTES] {
    encode_as(FORMAT, sequence, release::<8>())
}

fn encode_as(format: u32, sequence: u64, release: [u8; 8]) -> [u8; WITNESS_BYTES] {
    let mut bytes = [0; WITNESS_BYTES];
    bytes[..8].copy_from_slice(MAGIC);
    bytes[8..12].copy_from_slice(&format.to_le_bytes());
    bytes[12..20].copy_from_slice(&sequence.to_le_bytes());
    bytes[20..28].copy_from_slice(&release);
    let crc = crc32fast::hash(&bytes[..28]);
    bytes[28..].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// Decodes the number of the last commit.
pub(super) fn decode(bytes: &[u8; WITNESS_BYTES]) -> Result<u64, WitnessError> {
    if bytes[..8] != MAGIC[..] {
        return Err(WitnessError::Magic);
    }
    // All formats have 32 bytes, with the format, release and checksum at the same offsets. So
    // these fields can be checked before the format is known.
    if crc32fast::hash(&bytes[..28]).to_le_bytes() != bytes[28..] {
        return Err(WitnessError::Checksum);
    }
    let mut format = [0; 4];
    format.copy_from_slice(&bytes[8..12]);
    match u32::from_le_bytes(format) {
        FORMAT => {}
        format => {
            let release = release_text(&bytes[20..28]);
            return Err(WitnessError::Newer { format, release });
        }
    }
    let mut sequence = [0; 8];
    sequence.copy_from_slice(&bytes[12..20]);
    Ok(u64::from_le_bytes(sequence))
}

/// Storage for the witness, which contains the number of the last commit. This is a file, or the
/// memory of a simulated disk.
pub(crate) trait Witness: Send + 'static {
    /// Writes the bytes at the beginning of the file, without waiting for the disk.
    fn write(&mut self, bytes: &[u8; WITNESS_BYTES]) -> io::Result<()>;
}

/// An open witness file.
pub(super) struct WitnessFile(File);

impl WitnessFile {
    /// Opens the file and reads its content. Fails if its length is wrong.
    pub(super) fn open(path: &Path) -> io::Result<(Self, [u8; WITNESS_BYTES])> {
        let mut file = OpenOptions::new().read(true).write(true).open(path)?;
        let mut bytes = [0; WITNESS_BYTES];
        if file.metadata()?.len() != WITNESS_BYTES as u64 {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "it is not 32 bytes long"));
        }
        file.read_exact(&mut bytes)?;
        Ok((Self(file), bytes))
    }

    /// Creates the file and syncs it to disk.
    pub(super) fn create(path: &Path, sequence: u64) -> io::Result<()> {
        let mut file = OpenOptions::new().write(true).create_new(true).open(path)?;
        file.write_all(&encode(sequence))?;
        file.sync_all()
    }
}

impl Witness for WitnessFile {
    fn write(&mut self, bytes: &[u8; WITNESS_BYTES]) -> io::Result<()> {
        rt::os::write_all_at(&self.0, bytes, 0)
    }
}

/// A witness in memory, for simulated disks.
#[derive(Clone, Default)]
pub(crate) struct WitnessMemory {
    content: Arc<Mutex<Option<[u8; WITNESS_BYTES]>>>,
    /// Called before each write. If it returns an error, the write is rejected.
    on_write: Option<Arc<OnWrite>>,
}

type OnWrite = dyn Fn(&[u8; WITNESS_BYTES]) -> io::Result<()> + Send + Sync;

impl WitnessMemory {
    /// Creates a witness with this content. It calls `on_write` before each write.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn new(content: Option<[u8; WITNESS_BYTES]>, on_write: Arc<OnWrite>) -> Self {
        Self { content: Arc::new(Mutex::new(content)), on_write: Some(on_write) }
    }

    /// Returns the content of the last write.
    pub(super) fn read(&self) -> Option<[u8; WITNESS_BYTES]> {
        *rt::lock(&self.content)
    }
}

impl std::fmt::Debug for WitnessMemory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("WitnessMemory")
    }
}

impl Witness for WitnessMemory {
    fn write(&mut self, bytes: &[u8; WITNESS_BYTES]) -> io::Result<()> {
        if let Some(on_write) = &self.on_write {
            on_write(bytes)?;
        }
        *rt::lock(&self.content) = Some(*bytes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sequence_comes_back_and_every_flipped_bit_is_noticed() {
        let good = encode(0x0123_4567_89ab_cdef);
        assert_eq!(decode(&good), Ok(0x0123_4567_89ab_cdef));
        for bit in 0..WITNESS_BYTES * 8 {
            let mut bad = good;
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&bad).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn a_newer_format_is_distinguished_from_damage() {
        let newer = encode_as(2, 7, *b"3.14.2\0\0");
        let said = WitnessError::Newer { format: 2, release: "3.14.2".to_owned() };
        assert_eq!(decode(&newer), Err(said));
    }
}
