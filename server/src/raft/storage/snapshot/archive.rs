//! Archives of the state that operators save and restore: a gzip-compressed tar file with
//! `meta.json`, `state.bin` (a snapshot in our own format) and `SHA256SUMS`, in this order. When an archive
//! is read, `SHA256SUMS` may have any place, because `tar` sorts it differently in each locale.
//!
//! An archive is untrusted input. The names in it are never used as paths, and each file in it has
//! a size limit. The state is checked block by block while it is decompressed. A small invalid
//! archive therefore cannot expand to gigabytes before it is rejected.

use std::io::{self, Read, Write};
use std::path::PathBuf;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use model::text::date::rfc3339;
use model::text::hex;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use state::State;

pub use super::consumers::{
    ArchiveContents, ArchiveSummary, BlockConsumer, ChecksumsOnly, RowCounter, TableLoader,
};
use super::format::{self, SnapshotSource};
use crate::raft::types::SnapshotMeta;

const META: &str = "meta.json";
const STATE: &str = "state.bin";
const SUMS: &str = "SHA256SUMS";

/// Maximum bytes of `meta.json` and of `SHA256SUMS`.
pub const SMALL_BYTES_MAX: u64 = 1 << 20;

/// Number of bytes that [`check_beginning`] needs to recognise a file that is not an archive.
pub const BEGINNING_BYTES: usize = 64 << 10;

/// First bytes of Consul's `state.bin`: a MessagePack map with the only key `LastIndex`.
const CONSUL_MAGIC: &[u8] = b"\x81\xa9LastIndex";

/// The content of `meta.json`, with Consul's fields.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ArchiveMeta {
    /// Version of the format of `meta.json`: 1.
    pub version: u32,
    /// Id of the archive: `<term>-<index>-<milliseconds>`.
    #[serde(rename = "ID")]
    pub id: String,
    /// Log index of the last entry that the state includes.
    pub index: u64,
    /// Term of the last entry that the state includes.
    pub term: u64,
    /// The list of servers in the form that older Consul releases use. Always empty.
    #[serde(default)]
    pub peers: String,
    /// The servers of the cluster when the archive was created.
    pub configuration: ArchiveServers,
    /// Log index of the configuration.
    pub configuration_index: u64,
    /// Size of `state.bin` in bytes.
    pub size: u64,
    /// The datacenter that has saved the archive. Consul and releases up to 0.4.0 leave it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub datacenter: Option<String>,
}

/// The servers listed in an archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ArchiveServers {
    /// All servers, voters and non-voters.
    pub servers: Vec<ArchiveServer>,
}

/// A server listed in an archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ArchiveServer {
    /// 0 for a voter, 1 for a non-voter.
    pub suffrage: u8,
    /// The server's node id.
    #[serde(rename = "ID")]
    pub id: String,
    /// Address of the server's RPC listener.
    pub address: String,
}

/// Why an archive is rejected. The error messages begin like those of Consul.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// The file is not a gzip file, or it is truncated.
    #[error("failed to decompress snapshot: {0}")]
    Compression(#[source] io::Error),
    /// The content is not a tar file with the three expected files, or one of these files has
    /// invalid content.
    #[error("failed to read snapshot file: {0}")]
    Content(String),
    /// The checksum of one of the archived files does not match.
    #[error("failed to read snapshot file: hash check failed for \"{0}\"")]
    Checksum(&'static str),
    /// Consul has written the archive. Its `state.bin` has another format.
    #[error(
        "this is a snapshot of Consul, which Muster cannot restore; copy its data with \
         `muster migrate -from=FILE`"
    )]
    Consul,
}

pub(super) fn content(cause: impl std::fmt::Display) -> ArchiveError {
    ArchiveError::Content(cause.to_string())
}

/// Reads a whole archive, verifies its checksums, and passes its blocks to `consumer`.
///
/// # Errors
/// The archive is damaged, or was not written by Muster.
pub fn inspect<C: BlockConsumer>(
    archive: impl Read,
    mut consumer: C,
) -> Result<C::Output, ArchiveError> {
    let meta = read(archive, |block| consumer.push(&block))?;
    consumer.finish(meta)
}

/// Checks the beginning of an archive, so that a wrong file is refused before all of it is sent
/// and stored.
///
/// # Errors
/// No archive of Muster begins with these bytes.
pub fn check_beginning(mut beginning: &[u8]) -> Result<(), ArchiveError> {
    match read(&mut beginning, |_| Ok(())) {
        // The decompression needs more bytes.
        Err(ArchiveError::Compression(_)) if beginning.is_empty() => Ok(()),
        checked => checked.map(drop),
    }
}

/// Returns whether a file that begins with these bytes is a bare `state.bin` of Muster or Consul,
/// which is not inside an archive.
pub fn is_state(beginning: &[u8]) -> bool {
    beginning.starts_with(format::MAGIC) || beginning.starts_with(CONSUL_MAGIC)
}

/// Like [`inspect`], but for a bare `state.bin` of `size` bytes, which is not inside an archive.
///
/// If the file was extracted from an archive, `description` is the content of the archive's
/// `meta.json`. A server's own snapshot has no such description.
///
/// # Errors
/// The file is damaged, or is not the one that `description` belongs to.
pub fn inspect_state<C: BlockConsumer>(
    state: impl Read,
    size: u64,
    description: Option<&[u8]>,
    mut consumer: C,
) -> Result<C::Output, ArchiveError> {
    let described = description.map(ArchiveMeta::read).transpose()?;
    described.iter().try_for_each(|meta| meta.must_fit(size))?;
    let mut source = state_source(state)?;
    let meta = source.meta().map_err(content)?;
    blocks(&mut source, &mut |block| consumer.push(&block))?;
    consumer.finish(described.unwrap_or_else(|| ArchiveMeta::of(&meta, size)))
}

impl ArchiveMeta {
    /// Reads the description from the first bytes of an archive, without verifying its checksum.
    pub fn from_beginning(beginning: &[u8]) -> Option<Self> {
        let mut tar = tar::Archive::new(GzDecoder::new(beginning));
        let mut members = MemberReader::new(&mut tar).ok()?;
        let description = small(members.next(META).ok()?, META).ok()?;
        Self::read(&description).ok()
    }

    /// Returns when the archive was saved, in the format of RFC 3339.
    pub fn time(&self) -> Option<String> {
        let unix_ms: u64 = self.id.split('-').nth(2)?.parse().ok()?;
        let seconds = u32::try_from(unix_ms / 1_000).ok()?;
        Some(rfc3339(u64::from(seconds) * 1_000))
    }

    fn read(description: &[u8]) -> Result<Self, ArchiveError> {
        let meta: Self = serde_json::from_slice(description)
            .map_err(|cause| content(format!("{META} cannot be parsed: {cause}")))?;
        match meta.version {
            1 => Ok(meta),
            other => Err(content(format!("{META} has version {other}, not 1"))),
        }
    }

    /// Fails unless this `meta.json` belongs to a `state.bin` of this size.
    fn must_fit(&self, size: u64) -> Result<(), ArchiveError> {
        if size == self.size {
            return Ok(());
        }
        Err(content(format!("{STATE} has {size} bytes, not {}", self.size)))
    }

    /// Creates the content of `meta.json` from a snapshot's header.
    fn of(meta: &SnapshotMeta, size: u64) -> Self {
        let (term, index) = meta.last_log_id.map_or((0, 0), |id| (id.leader_id.term, id.index));
        let members = &meta.last_membership;
        let votes = |id| members.voter_ids().any(|voter| voter == id);
        let servers = members.nodes().map(|(id, node)| ArchiveServer {
            suffrage: u8::from(!votes(*id)),
            id: id.to_string(),
            address: node.address.to_string(),
        });
        Self {
            version: 1,
            id: format!("{term}-{index}"),
            index,
            term,
            peers: String::new(),
            configuration: ArchiveServers { servers: servers.collect() },
            configuration_index: members.log_id().map_or(0, |id| id.index),
            size,
            datacenter: None,
        }
    }
}

/// Writes an archive of this state. The state is encoded twice. The first pass only determines the
/// size of `state.bin`, because the tar file contains the size before the content.
pub(crate) fn write(
    out: impl Write,
    mut archive: ArchiveMeta,
    meta: &SnapshotMeta,
    state: &State,
) -> io::Result<()> {
    let mut measured = Sha256::new();
    let mut size = 0;
    for part in format::parts(meta, state::snapshot::dump(state)) {
        let part = part?;
        measured.update(&part);
        size += part.len() as u64;
    }
    archive.size = size;
    let description = serde_json::to_vec(&archive).map_err(io::Error::other)?;
    let sums = format!(
        "{}  {META}\n{}  {STATE}\n",
        hex(&Sha256::digest(&description)),
        hex(&measured.finalize())
    );
    let mut tar = tar::Builder::new(GzEncoder::new(out, Compression::fast()));
    append(&mut tar, META, description.len() as u64, &description[..])?;
    let parts = PartReader {
        parts: format::parts(meta, state::snapshot::dump(state)),
        part: Vec::new(),
        at: 0,
    };
    append(&mut tar, STATE, size, parts)?;
    append(&mut tar, SUMS, sums.len() as u64, sums.as_bytes())?;
    tar.into_inner()?.finish()?.flush()
}

fn append<W: Write>(
    tar: &mut tar::Builder<W>,
    name: &str,
    size: u64,
    bytes: impl Read,
) -> io::Result<()> {
    let mut header = tar::Header::new_ustar();
    header.set_path(name)?;
    header.set_mode(0o600);
    header.set_size(size);
    header.set_cksum();
    tar.append(&header, bytes)
}

/// Reads consecutive parts as one stream.
struct PartReader<I> {
    parts: I,
    part: Vec<u8>,
    at: usize,
}

impl<I: Iterator<Item = io::Result<Vec<u8>>>> Read for PartReader<I> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.at == self.part.len() {
            match self.parts.next() {
                Some(part) => (self.part, self.at) = (part?, 0),
                None => return Ok(0),
            }
        }
        let count = (&self.part[self.at..]).read(out)?;
        self.at += count;
        Ok(count)
    }
}

/// Reads an archive to its end and passes the blocks of the state to `block`. The checksums are at
/// the end of the archive, so the blocks must not be used before this function has succeeded.
pub(crate) fn read(
    archive: impl Read,
    mut block: impl FnMut(Vec<u8>) -> Result<(), ArchiveError>,
) -> Result<ArchiveMeta, ArchiveError> {
    let mut archive = UnpackingReader { bytes: GzDecoder::new(archive), failed: None };
    let read = members(&mut archive, &mut block);
    // The tar reader reports a decompression error as its own error, with another text. Return the
    // original decompression error instead.
    match archive.failed {
        Some(cause) => Err(ArchiveError::Compression(cause)),
        None => read,
    }
}

/// Reads decompressed data and remembers the first decompression error.
struct UnpackingReader<R> {
    bytes: R,
    failed: Option<io::Error>,
}

impl<R: Read> Read for UnpackingReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.bytes.read(out).inspect_err(|cause| {
            if cause.kind() != io::ErrorKind::Interrupted {
                self.failed = Some(io::Error::new(cause.kind(), cause.to_string()));
            }
        })
    }
}

/// Reads the files of an archive, and keeps `SHA256SUMS` wherever it comes.
struct MemberReader<'a, R: Read> {
    entries: tar::Entries<'a, R>,
    sums: Option<Vec<u8>>,
}

impl<'a, R: Read> MemberReader<'a, R> {
    fn new(tar: &'a mut tar::Archive<R>) -> Result<Self, ArchiveError> {
        // In raw mode, tar extensions such as those for long names appear as separate files. Their
        // names are not among the expected ones, so they are rejected.
        Ok(Self { entries: tar.entries().map_err(content)?.raw(true), sums: None })
    }

    /// Returns the next file, which must have this name.
    fn next(&mut self, wanted: &str) -> Result<tar::Entry<'a, R>, ArchiveError> {
        let entry = self.next_except_sums()?;
        let entry = entry.ok_or_else(|| content(format!("it ends before {wanted}")))?;
        if is_file(&entry, wanted) { Ok(entry) } else { Err(unexpected(&entry)) }
    }

    /// Returns the content of `SHA256SUMS`. No other file may follow.
    fn finish(mut self) -> Result<Vec<u8>, ArchiveError> {
        if let Some(entry) = self.next_except_sums()? {
            return Err(unexpected(&entry));
        }
        self.sums.ok_or_else(|| content(format!("it ends before {SUMS}")))
    }

    fn next_except_sums(&mut self) -> Result<Option<tar::Entry<'a, R>>, ArchiveError> {
        loop {
            match self.entries.next().transpose().map_err(content)? {
                Some(entry) if self.sums.is_none() && is_file(&entry, SUMS) => {
                    self.sums = Some(small(entry, SUMS)?);
                }
                other => return Ok(other),
            }
        }
    }
}

fn is_file(entry: &tar::Entry<'_, impl Read>, name: &str) -> bool {
    entry.path_bytes() == name.as_bytes() && entry.header().entry_type().is_file()
}

fn unexpected(entry: &tar::Entry<'_, impl Read>) -> ArchiveError {
    let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
    content(format!(
        "unexpected file {name:?} in snapshot; pack it with \
         `tar --format=ustar -czf FILE {META} {STATE} {SUMS}`"
    ))
}

fn members<R: Read>(
    archive: &mut UnpackingReader<R>,
    block: &mut impl FnMut(Vec<u8>) -> Result<(), ArchiveError>,
) -> Result<ArchiveMeta, ArchiveError> {
    let mut tar = tar::Archive::new(&mut *archive);
    let mut members = MemberReader::new(&mut tar)?;
    let description = small(members.next(META)?, META)?;
    let meta = ArchiveMeta::read(&description)?;
    let entry = members.next(STATE)?;
    meta.must_fit(entry.size())?;
    let mut state = MeasuredStream { bytes: entry, sha256: Sha256::new() };
    let mut source = state_source(&mut state)?;
    source.meta().map_err(content)?;
    blocks(&mut source, block)?;
    let found = state.sha256.finalize();
    let sums = members.finish()?;
    let sums = std::str::from_utf8(&sums).map_err(content)?;
    for (name, found) in [(META, Sha256::digest(&description)), (STATE, found)] {
        let line = format!("{}  {name}", hex(&found));
        if !sums.lines().any(|said| said == line) {
            return Err(ArchiveError::Checksum(name));
        }
    }
    // Read the gzip data to its end, so that its checksum is verified too.
    io::copy(&mut archive.take(SMALL_BYTES_MAX), &mut io::sink()).map_err(content)?;
    Ok(meta)
}

/// A `state.bin` whose first bytes were read ahead.
type StateSource<R> = SnapshotSource<io::BufReader<io::Chain<io::Cursor<Vec<u8>>, R>>>;

/// Opens a `state.bin`. Fails if it has Consul's format.
fn state_source<R: Read>(mut state: R) -> Result<StateSource<R>, ArchiveError> {
    let mut magic = Vec::new();
    (&mut state).take(CONSUL_MAGIC.len() as u64).read_to_end(&mut magic).map_err(content)?;
    if magic == CONSUL_MAGIC {
        return Err(ArchiveError::Consul);
    }
    let bytes = io::BufReader::new(io::Cursor::new(magic).chain(state));
    Ok(SnapshotSource { bytes, path: PathBuf::from(STATE) })
}

/// Reads all blocks and passes them to `block`.
fn blocks(
    source: &mut SnapshotSource<impl Read>,
    block: &mut impl FnMut(Vec<u8>) -> Result<(), ArchiveError>,
) -> Result<(), ArchiveError> {
    let mut place = 0;
    while let Some(found) = source.block(place).map_err(content)? {
        place += 1;
        block(found)?;
    }
    Ok(())
}

fn small(mut entry: impl Read, name: &str) -> Result<Vec<u8>, ArchiveError> {
    let mut bytes = Vec::new();
    (&mut entry).take(SMALL_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(content)?;
    if bytes.len() as u64 > SMALL_BYTES_MAX {
        return Err(content(format!("{name} has more than {SMALL_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}

struct MeasuredStream<R> {
    bytes: R,
    sha256: Sha256,
}

impl<R: Read> Read for MeasuredStream<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.bytes.read(out)?;
        self.sha256.update(&out[..count]);
        Ok(count)
    }
}
