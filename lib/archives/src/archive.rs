//! Packs ZIP archives, and unpacks them within limits.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Cursor, Read, Seek, SeekFrom, Write as _};
use std::path::Path;

use rt::os;
use zip::write::SimpleFileOptions;
use zip::{ZipArchive, ZipWriter};

use crate::folder::{MANIFEST, Manifest, ManifestEntry, natural_path, renamed_path};
use crate::tree::{FILE_BYTES_MAX, FileTree, read_bounded};

/// Most parts of the path of an entry.
const DEPTH_MAX: usize = 32;
/// Most bytes of the path of an entry.
const PATH_BYTES_MAX: usize = 4096;

/// The size up to which an archive is unpacked.
#[derive(Clone, Copy)]
pub struct ArchiveLimits {
    /// Most entries, including folders.
    pub entries: usize,
    /// Most bytes, both packed and unpacked.
    pub bytes: u64,
}

impl ArchiveLimits {
    /// The limits of a command, which suffice for all files of a namespace.
    pub const OF_COMMANDS: Self = Self { entries: 250_000, bytes: 1 << 30 };
    /// The limits of a request, which uses the memory of an agent.
    pub const OF_REQUESTS: Self = Self { entries: 10_000, bytes: 16 << 20 };
}

/// Returns a ZIP archive with the layout of an exported folder.
pub fn pack(files: Vec<(ManifestEntry, Vec<u8>)>) -> io::Result<Vec<u8>> {
    let mut writer = ArchiveWriter::new();
    for (entry, content) in files {
        writer.add(entry, &content)?;
    }
    writer.add_manifest()?;
    writer.finish()
}

/// A ZIP archive that is being exported.
pub(crate) struct ArchiveWriter {
    zip: ZipWriter<Cursor<Vec<u8>>>,
    pub(crate) manifest: Manifest,
    taken: BTreeSet<String>,
}

impl ArchiveWriter {
    pub(crate) fn new() -> Self {
        let zip = ZipWriter::new(Cursor::new(Vec::new()));
        Self { zip, manifest: Manifest::new(), taken: BTreeSet::new() }
    }

    /// Writes a file, and notes it for the manifest.
    pub(crate) fn add(&mut self, entry: ManifestEntry, content: &[u8]) -> io::Result<()> {
        let natural = natural_path(&entry.file).filter(|path| is_usable(path, &self.taken));
        let path = natural.unwrap_or_else(|| renamed_path(&self.manifest, &entry.file));
        let mode = if entry.secret { 0o600 } else { 0o644 };
        self.zip.start_file(path.as_str(), SimpleFileOptions::default().unix_permissions(mode))?;
        self.zip.write_all(content)?;

        self.taken.insert(path.to_lowercase());
        self.manifest.insert(path, entry);
        Ok(())
    }

    /// Writes an entry that describes the files.
    pub(crate) fn add_metadata(&mut self, name: &str, content: &[u8]) -> io::Result<()> {
        self.zip.start_file(name, SimpleFileOptions::default())?;
        self.zip.write_all(content)
    }

    pub(crate) fn add_manifest(&mut self) -> io::Result<()> {
        self.add_metadata(MANIFEST, &serde_json::to_vec_pretty(&self.manifest)?)
    }

    pub(crate) fn finish(self) -> io::Result<Vec<u8>> {
        Ok(self.zip.finish()?.into_inner())
    }
}

/// Whether a path can be unpacked next to the `taken` ones, which are in lower case because many
/// file systems ignore the case.
fn is_usable(path: &str, taken: &BTreeSet<String>) -> bool {
    let lower = path.to_lowercase();
    let folder = format!("{lower}/");
    let is_folder = taken.range(folder.clone()..).next().is_some_and(|it| it.starts_with(&folder));
    let meets_file = folder.match_indices('/').any(|(end, _)| taken.contains(&folder[..end]));
    let is_misread = path.contains(['\\', '\u{fffd}']) || path.starts_with("__MACOSX/");
    !is_folder && !meets_file && !is_misread && path.split('/').count() <= DEPTH_MAX
}

/// Returns the files of an archive below `root`. Any other content becomes the only file, with the
/// name of `root`.
pub(crate) fn unpack(
    mut source: impl Read + Seek,
    root: &Path,
    limits: ArchiveLimits,
) -> io::Result<FileTree> {
    let mut beginning = Vec::new();
    source.by_ref().take(4).read_to_end(&mut beginning)?;
    let packed_bytes = source.seek(SeekFrom::End(0))?;
    source.rewind()?;

    let mut files = BTreeMap::new();
    if !matches!(beginning[..], [b'P', b'K', 3 | 5, 4 | 6]) {
        let path = root.join(root.file_name().unwrap_or_default());
        files.insert(path, read_bounded(source, FILE_BYTES_MAX)?);
        return Ok(FileTree::Memory(files));
    }

    let too_large = || {
        let mebibytes = limits.bytes >> 20;
        io::Error::other(format!("it has more than {} entries or {mebibytes} MiB", limits.entries))
    };
    if packed_bytes > limits.bytes {
        return Err(too_large());
    }
    let mut archive = ZipArchive::new(source)?;
    if archive.len() > limits.entries {
        return Err(too_large());
    }

    let mut bytes = 0;
    for index in 0..archive.len() {
        let Some((name, content)) = unpack_entry(&mut archive, index)? else { continue };
        bytes += content.len() as u64;
        if bytes > limits.bytes {
            return Err(too_large());
        }
        if files.insert(root.join(&name), content).is_some() {
            return Err(io::Error::other(format!("{name:?}: another entry has the same path")));
        }
    }
    Ok(FileTree::Memory(files))
}

/// Returns the path and content of an entry if it is a file. The size that the archive claims is ignored.
fn unpack_entry<R: Read + Seek>(
    archive: &mut ZipArchive<R>,
    index: usize,
) -> io::Result<Option<(String, Vec<u8>)>> {
    let entry = archive.by_index(index)?;
    // Apollo on Windows separates folders with backslashes.
    let name = decode_name(entry.name_raw()).replace('\\', "/");
    if name.len() > PATH_BYTES_MAX {
        return Err(io::Error::other(format!("a path has more than {PATH_BYTES_MAX} bytes")));
    }
    let failed = |why: &dyn std::fmt::Display| io::Error::other(format!("{name:?}: {why}"));
    if entry.is_dir() || name.starts_with("__MACOSX/") {
        return Ok(None);
    }
    if entry.is_symlink() || name.starts_with('/') || name.split('/').any(|part| part == "..") {
        return Err(failed(&"it is a link, or its path leaves the archive"));
    }
    if !os::is_literal_path(&name) {
        return Err(failed(
            &"Windows cannot store a file with this path; import it on Linux or macOS",
        ));
    }
    if name.contains('\u{fffd}') || name.split('/').count() > DEPTH_MAX {
        return Err(failed(&format!(
            "its path is not UTF-8 or GBK, or has more than {DEPTH_MAX} parts"
        )));
    }
    let content = read_bounded(entry, FILE_BYTES_MAX).map_err(|error| failed(&error))?;
    Ok(Some((name, content)))
}

/// Decodes the path of an entry. A Windows in Chinese writes paths in GBK, and does not say so.
fn decode_name(bytes: &[u8]) -> Cow<'_, str> {
    match str::from_utf8(bytes) {
        Ok(name) => name.into(),
        Err(_) => encoding_rs::GBK.decode_without_bom_handling(bytes).0,
    }
}
