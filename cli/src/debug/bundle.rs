//! Writes the files of `debug`, and packs them into an archive.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use rt::os;

/// Files of one run, in a directory of their own. Only the user who runs the command can read them.
pub(super) struct DebugBundle {
    dir: PathBuf,
    /// Path of the archive to make. `None` if the directory is the result.
    archive: Option<PathBuf>,
}

impl DebugBundle {
    /// Creates the directory. Fails if the directory or the archive exists already.
    pub(super) fn create(dir: &Path, archive: bool) -> Result<Self, String> {
        let archive = archive.then(|| {
            let mut path = dir.as_os_str().to_owned();
            path.push(".tar.gz");
            PathBuf::from(path)
        });
        if let Some(archive) = archive.as_ref().filter(|archive| archive.exists()) {
            return Err(format!("output already exists: {}", archive.display()));
        }
        os::create_private_folder(dir).map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => {
                format!("output directory already exists: {}", dir.display())
            }
            _ => format!("could not create output directory {}: {error}", dir.display()),
        })?;
        Ok(Self { dir: dir.to_owned(), archive })
    }

    /// Returns the path of the archive or directory that the command makes.
    pub(super) fn result(&self) -> &Path {
        self.archive.as_ref().unwrap_or(&self.dir)
    }

    /// Opens a new file.
    pub(super) fn file(&self, name: &str) -> Result<File, String> {
        let path = self.dir.join(name);
        new_file(&path).map_err(|error| format!("cannot create {}: {error}", path.display()))
    }

    /// Writes a whole file.
    pub(super) fn write(&self, name: &str, text: &str) -> Result<(), String> {
        let mut file = self.file(name)?;
        file.write_all(text.as_bytes()).map_err(|error| format!("cannot write {name}: {error}"))
    }

    /// Packs the files into the archive, if one is wanted, and removes the directory. Returns the
    /// path of the result.
    pub(super) fn finish(self) -> Result<PathBuf, String> {
        let Some(archive) = self.archive else { return Ok(self.dir) };
        pack(&self.dir, &archive)
            .map_err(|error| format!("cannot write {}: {error}", archive.display()))?;
        fs::remove_dir_all(&self.dir)
            .map_err(|error| format!("cannot remove {}: {error}", self.dir.display()))?;
        Ok(archive)
    }
}

fn new_file(path: &Path) -> io::Result<File> {
    os::create_new(path, os::PRIVATE)
}

fn pack(dir: &Path, archive: &Path) -> io::Result<()> {
    let encoder = GzEncoder::new(new_file(archive)?, Compression::default());
    let mut builder = tar::Builder::new(encoder);
    builder.append_dir_all(dir.file_name().unwrap_or(dir.as_os_str()), dir)?;
    builder.into_inner()?.finish()?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    #[test]
    fn files_end_in_the_archive() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("bundle");
        let bundle = DebugBundle::create(&path, true).expect("created");
        bundle.write("a.json", "{}").expect("written");
        let archive = bundle.finish().expect("packed");
        assert_eq!(archive, dir.path().join("bundle.tar.gz"));
        assert!(!path.exists(), "the directory is removed");
        let file = File::open(&archive).expect("the archive");
        let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(file));
        let mut found = Vec::new();
        for entry in archive.entries().expect("entries") {
            let mut entry = entry.expect("an entry");
            let (name, mut text) =
                (entry.path().expect("a path").display().to_string(), String::new());
            entry.read_to_string(&mut text).expect("text");
            found.push((name, text));
        }
        assert!(found.contains(&("bundle/a.json".to_owned(), "{}".to_owned())), "{found:?}");
        let again = DebugBundle::create(&path, true).err().expect("it exists");
        assert!(again.starts_with("output already exists: "), "{again}");
    }
}
