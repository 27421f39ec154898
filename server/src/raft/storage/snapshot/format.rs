//! The format of a snapshot: header, blocks and trailer, each with a checksum. README.md describes
//! it byte by byte.

use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::sync::mpsc;

use model::command::STATE_VERSION;
use model::wire::{self, WireKind};
use sha2::{Digest as _, Sha256};
use state::State;
use state::snapshot::SnapshotLoader;

use crate::raft::encoding::SnapshotMetaV1;
use crate::raft::fault::{release, release_text};
use crate::raft::types::SnapshotMeta;

pub(super) const MAGIC: &[u8; 8] = b"MSTRSNP\n";
const FORMAT: u32 = 1;

/// Maximum bytes of the release version in the header.
const RELEASE_BYTES: usize = 16;

/// Maximum bytes of the encoded [`SnapshotMetaV1`].
const META_BYTES_MAX: u32 = 1 << 20;

/// Maximum bytes of a block. The state writes blocks of about 1 MiB, but a single stored object may
/// be larger.
const BLOCK_BYTES_MAX: u32 = 64 << 20;

/// Marks the end of the blocks. After the last block, this value is stored in place of a block
/// length.
const END: u32 = u32::MAX;

/// Number of bytes before each block. They contain the block's length and checksum.
const FRAME_BYTES: usize = 8;

/// Size up to which the memory for a block is allocated at once. Blocks are rarely larger, because
/// the state writes blocks of about 1 MiB.
const BLOCK_BYTES_USUAL: u32 = 2 << 20;

/// Maximum number of blocks in the queue between the thread that reads a snapshot and the thread
/// that inserts its blocks into the state. In addition, each of the two threads holds the block
/// that it works on. A longer queue would need more memory, which the process would keep after its
/// start.
const BLOCKS_AHEAD: usize = 1;

/// The hash that [`outline`] returns.
pub(crate) type SnapshotOutline = [u8; 32];

/// Why a snapshot file is rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotError {
    /// The file cannot be read or written.
    #[error("cannot {action} snapshot {path}: {cause}")]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        cause: io::Error,
    },
    /// The content of the file is not what was written.
    #[error("snapshot {path} is damaged: {what}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The problem with the file.
        what: String,
    },
    /// A newer release wrote the file.
    #[error(
        "snapshot {path} was written by release {release} in format {found}, and this release \
         reads format {known}"
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// The release that wrote the file.
        release: String,
        /// The format of the file.
        found: u32,
        /// The newest format that this release reads.
        known: u32,
    },
    /// The file is intact, but has the state of a newer release.
    #[error("snapshot {path} has {what}")]
    NewerState {
        /// The file.
        path: PathBuf,
        /// What is too new.
        what: String,
    },
}

/// The content of a snapshot file, and its path for error messages.
pub(crate) struct SnapshotSource<R> {
    pub(crate) bytes: R,
    pub(crate) path: PathBuf,
}

/// Writes a whole snapshot.
pub(super) fn write(
    out: &mut impl Write,
    meta: &SnapshotMeta,
    blocks: impl Iterator<Item = Vec<u8>>,
) -> io::Result<()> {
    for part in parts(meta, blocks) {
        out.write_all(&part?)?;
    }
    Ok(())
}

/// Returns a whole snapshot in parts. Each part is only created when it is requested.
pub(super) fn parts(
    meta: &SnapshotMeta,
    blocks: impl Iterator<Item = Vec<u8>>,
) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    let mut blocks = blocks;
    let mut count = 0_u64;
    let mut ended = false;
    let rest = std::iter::from_fn(move || {
        if ended {
            return None;
        }
        let mut part = Vec::new();
        let Some(block) = blocks.next() else {
            ended = true;
            part.extend_from_slice(&END.to_le_bytes());
            part.extend_from_slice(&checksum(count, b"end").to_le_bytes());
            part.extend_from_slice(&count.to_le_bytes());
            return Some(Ok(part));
        };
        let length = match length(&block) {
            Ok(length) => length,
            Err(cause) => return Some(Err(cause)),
        };
        part.reserve(block.len() + 8);
        part.extend_from_slice(&length.to_le_bytes());
        part.extend_from_slice(&checksum(count, &block).to_le_bytes());
        part.extend_from_slice(&block);
        count += 1;
        Some(Ok(part))
    });
    std::iter::once(head(meta)).chain(rest)
}

fn head(meta: &SnapshotMeta) -> io::Result<Vec<u8>> {
    let meta = wire::encode(WireKind::SnapshotBlock, &SnapshotMetaV1::from(meta));
    let mut head = Vec::with_capacity(meta.len() + 40);
    head.extend_from_slice(MAGIC);
    head.extend_from_slice(&FORMAT.to_le_bytes());
    head.extend_from_slice(&length(&meta)?.to_le_bytes());
    head.extend_from_slice(&release::<RELEASE_BYTES>());
    head.extend_from_slice(&meta);
    let crc = crc32fast::hash(&head);
    head.extend_from_slice(&crc.to_le_bytes());
    Ok(head)
}

fn length(bytes: &[u8]) -> io::Result<u32> {
    let length = u32::try_from(bytes.len()).ok().filter(|length| *length <= BLOCK_BYTES_MAX);
    length.ok_or_else(|| io::Error::other(format!("a block of {} bytes", bytes.len())))
}

/// Returns the checksum of a block. It covers the block's bytes and its position in the snapshot,
/// so it also reveals swapped blocks.
fn checksum(place: u64, bytes: &[u8]) -> u32 {
    crate::raft::storage::checksum(&place.to_le_bytes(), bytes)
}

impl<R: Read> SnapshotSource<R> {
    fn damaged(&self, what: impl Into<String>) -> SnapshotError {
        SnapshotError::Damaged { path: self.path.clone(), what: what.into() }
    }

    fn failed(&self, cause: io::Error) -> SnapshotError {
        if cause.kind() == io::ErrorKind::UnexpectedEof {
            return self.damaged("it is cut short");
        }
        SnapshotError::Io { action: "read", path: self.path.clone(), cause }
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], SnapshotError> {
        let mut bytes = [0; N];
        self.bytes.read_exact(&mut bytes).map_err(|cause| self.failed(cause))?;
        Ok(bytes)
    }

    /// Reads `length` bytes. The length comes from the file and may be wrong, so memory beyond
    /// [`BLOCK_BYTES_USUAL`] is only allocated for bytes that the file really contains.
    fn take_vec(&mut self, length: u32) -> Result<Vec<u8>, SnapshotError> {
        let mut bytes = Vec::with_capacity(length.min(BLOCK_BYTES_USUAL) as usize);
        let mut limited = (&mut self.bytes).take(length.into());
        limited.read_to_end(&mut bytes).map_err(|cause| self.failed(cause))?;
        if bytes.len() as u64 != u64::from(length) {
            return Err(self.damaged("it is cut short"));
        }
        Ok(bytes)
    }

    /// Reads the header of the snapshot. The blocks follow the header.
    pub(crate) fn meta(&mut self) -> Result<SnapshotMeta, SnapshotError> {
        let mut head = self.take::<{ 16 + RELEASE_BYTES }>()?.to_vec();
        if head[..8] != MAGIC[..] {
            return Err(self.damaged("it does not start with the magic number of a snapshot"));
        }
        let field = |at: usize| {
            let mut bytes = [0; 4];
            bytes.copy_from_slice(&head[at..at + 4]);
            u32::from_le_bytes(bytes)
        };
        // In all formats, the magic number, format, length and release are at the same offsets.
        // They are followed by `length` bytes of metadata and by the checksum.
        let (format, length) = (field(8), field(12));
        let release = release_text(&head[16..16 + RELEASE_BYTES]);
        if length > META_BYTES_MAX {
            return Err(self.damaged("its header is too long"));
        }
        let meta = self.take_vec(length)?;
        head.extend_from_slice(&meta);
        if crc32fast::hash(&head).to_le_bytes() != self.take::<4>()? {
            return Err(self.damaged("the checksum of its header does not match"));
        }
        if format > FORMAT {
            return Err(SnapshotError::Newer {
                path: self.path.clone(),
                release,
                found: format,
                known: FORMAT,
            });
        }
        let meta: SnapshotMetaV1 =
            wire::decode(WireKind::SnapshotBlock, &meta, META_BYTES_MAX as usize)
                .map_err(|cause| self.damaged(format!("its header is {cause}")))?;
        meta.try_into().map_err(|cause| self.damaged(format!("its header is {cause}")))
    }

    /// Reads the next block. Returns `None` after the last block. Fails if the file continues after
    /// its end mark.
    pub(super) fn block(&mut self, place: u64) -> Result<Option<Vec<u8>>, SnapshotError> {
        let length = u32::from_le_bytes(self.take()?);
        let crc = u32::from_le_bytes(self.take()?);
        if length == END {
            let count = u64::from_le_bytes(self.take()?);
            if count != place || crc != checksum(place, b"end") {
                return Err(self.damaged("its end does not match its blocks"));
            }
            let mut more = [0; 1];
            return match self.bytes.read(&mut more) {
                Ok(0) => Ok(None),
                Ok(_) => Err(self.damaged("bytes follow its end")),
                Err(cause) => Err(self.failed(cause)),
            };
        }
        if length > BLOCK_BYTES_MAX {
            return Err(self.damaged(format!("block {place} is too long")));
        }
        let block = self.take_vec(length)?;
        if checksum(place, &block) != crc {
            return Err(self.damaged(format!("the checksum of block {place} does not match")));
        }
        Ok(Some(block))
    }
}

/// Returns the SHA-256 of the header, the trailer, and the length and checksum of each block.
///
/// This hash is as reliable as a hash of all bytes, but faster, because it only needs a short read
/// per block.
pub(super) fn outline<R: Read + Seek>(
    mut source: SnapshotSource<R>,
) -> Result<SnapshotOutline, SnapshotError> {
    source.meta()?;
    let head = source.at()?;
    source.seek(SeekFrom::Start(0))?;
    let mut hash = Sha256::new();
    hash.update(source.take_vec(u32::try_from(head).unwrap_or(u32::MAX))?);
    loop {
        let frame: [u8; FRAME_BYTES] = source.take()?;
        hash.update(frame);
        let Some(length) = block_bytes(&frame) else { break };
        source.seek(SeekFrom::Current(length.into()))?;
    }
    hash.update(source.take::<8>()?);
    Ok(hash.finalize().into())
}

/// Returns how many of the first `came` bytes of an incomplete file can be kept. These are the
/// bytes of the header and of all complete blocks. Fails if one of these blocks is damaged.
pub(super) fn whole_bytes<R: Read + Seek>(
    mut source: SnapshotSource<R>,
    came: u64,
) -> Result<u64, SnapshotError> {
    source.meta()?;
    let (mut whole, mut place) = (source.at()?, 0);
    while came.saturating_sub(whole) >= FRAME_BYTES as u64 {
        let Some(length) = block_bytes(&source.take()?) else { break };
        let end = whole + FRAME_BYTES as u64 + u64::from(length);
        if end > came {
            break;
        }
        source.back(FRAME_BYTES as i64)?;
        source.block(place)?;
        (whole, place) = (end, place + 1);
    }
    Ok(whole)
}

/// Reads the length of a block from the bytes before it. Returns `None` if these bytes mark the end
/// of the blocks.
fn block_bytes(frame: &[u8; FRAME_BYTES]) -> Option<u32> {
    let [a, b, c, d, ..] = *frame;
    Some(u32::from_le_bytes([a, b, c, d])).filter(|length| *length != END)
}

impl<R: Seek> SnapshotSource<R> {
    fn at(&mut self) -> Result<u64, SnapshotError> {
        self.seek(SeekFrom::Current(0))
    }

    /// Moves the reading position back by this many bytes without discarding the reader's buffer.
    fn back(&mut self, bytes: i64) -> Result<(), SnapshotError> {
        let path = &self.path;
        self.bytes.seek_relative(-bytes).map_err(|cause| SnapshotError::Io {
            action: "read",
            path: path.clone(),
            cause,
        })
    }

    fn seek(&mut self, to: SeekFrom) -> Result<u64, SnapshotError> {
        let path = &self.path;
        self.bytes.seek(to).map_err(|cause| SnapshotError::Io {
            action: "read",
            path: path.clone(),
            cause,
        })
    }
}

/// Loads a snapshot. Another thread reads and checks the blocks while the calling thread inserts
/// them into the state.
pub(super) fn load<R: Read + Send>(
    mut source: SnapshotSource<R>,
) -> Result<(SnapshotMeta, State), SnapshotError> {
    let path = source.path.clone();
    let meta = source.meta()?;
    let state = std::thread::scope(|scope| {
        let (blocks, taken) = mpsc::sync_channel(BLOCKS_AHEAD);
        let reader = std::thread::Builder::new().name("raft-snapshot-read".to_owned());
        let reading = reader.spawn_scoped(scope, move || {
            let mut place = 0;
            while let Some(block) = source.block(place)? {
                place += 1;
                if blocks.send(block).is_err() {
                    break;
                }
            }
            Ok(())
        });
        let reading = reading.map_err(|cause| SnapshotError::Io {
            action: "start a thread for",
            path: path.clone(),
            cause,
        })?;
        let damaged = |cause: state::snapshot::SnapshotError| match cause {
            // The checksum of the block was right.
            state::snapshot::SnapshotError::Block { number, .. } => SnapshotError::NewerState {
                path: path.clone(),
                what: format!("rows of an unknown kind in block {number}"),
            },
            cause => SnapshotError::Damaged { path: path.clone(), what: cause.to_string() },
        };
        let mut loader = SnapshotLoader::new();
        let mut refused = None;
        for block in taken {
            if let Err(cause) = loader.push(&block) {
                refused = Some(damaged(cause));
                break;
            }
        }
        reading.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        match refused {
            Some(refused) => Err(refused),
            None => loader.finish().map_err(damaged),
        }
    })?;

    if state.version() > STATE_VERSION {
        let what = format!("state version {}", state.version());
        return Err(SnapshotError::NewerState { path, what });
    }
    Ok((meta, state))
}
