//! The simulated files other than the log, on a disk that keeps only what was synced.
//!
//! A file that was created, renamed or removed may reappear or vanish in a power cut, unless its
//! directory was synced afterwards. Changes in one directory reach the disk in order, and changes
//! in different directories in any order. A rename between two directories is atomic.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fmt;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Component, Path};
use std::sync::Arc;
use std::time::Duration;

use rt::Rng;
use server::sim::{FileSystem, WritableFile, step};

use crate::disk::{Disk, Handle};
use crate::sectors::Sectors;

type Id = u64;
type Names = BTreeMap<OsString, Id>;
type Directories = BTreeMap<Id, Names>;

/// The root directory.
const ROOT: Id = 0;
/// Maximum time of an operation that needs no sync, in microseconds.
const LITTLE_US: u64 = 200;

/// All files and directories of a disk.
#[derive(Clone)]
pub(crate) struct Tree {
    contents: BTreeMap<Id, Content>,
    now: Directories,
    durable: Directories,
    /// Changes of directories that a power cut may lose.
    pending: Vec<Change>,
    next: Id,
}

#[derive(Clone, Default)]
struct Content {
    sectors: Sectors,
    /// Whether a sync has failed. If so, data that was written before the failed sync never reaches
    /// the disk.
    lost: bool,
}

#[derive(Debug, Clone)]
enum Change {
    MakeDirectory { directory: Id, name: OsString, id: Id },
    Create { directory: Id, name: OsString, id: Id },
    Rename { from: (Id, OsString), to: (Id, OsString) },
    Remove { directory: Id, name: OsString },
}

impl Change {
    fn directories(&self) -> [Id; 2] {
        match self {
            Self::MakeDirectory { directory, .. }
            | Self::Create { directory, .. }
            | Self::Remove { directory, .. } => [*directory; 2],
            Self::Rename { from, to } => [from.0, to.0],
        }
    }

    fn apply(&self, directories: &mut Directories) {
        fn within(directories: &mut Directories, id: Id) -> &mut Names {
            directories.entry(id).or_default()
        }
        match self {
            Self::MakeDirectory { directory, name, id } => {
                within(directories, *directory).insert(name.clone(), *id);
                within(directories, *id);
            }
            Self::Create { directory, name, id } => {
                within(directories, *directory).insert(name.clone(), *id);
            }
            Self::Rename { from, to } => {
                if let Some(id) = within(directories, from.0).remove(&from.1) {
                    within(directories, to.0).insert(to.1.clone(), id);
                }
            }
            Self::Remove { directory, name } => {
                within(directories, *directory).remove(name);
            }
        }
    }
}

impl Tree {
    pub(crate) fn new() -> Self {
        let mut tree = Self {
            contents: BTreeMap::new(),
            now: Directories::from([(ROOT, Names::new())]),
            durable: Directories::from([(ROOT, Names::new())]),
            pending: Vec::new(),
            next: ROOT + 1,
        };
        // This directory always exists, because it is created and synced together with the log.
        let id = tree.number();
        tree.change(Change::MakeDirectory { directory: ROOT, name: "snapshots".into(), id });
        tree.sync_names(ROOT);
        tree
    }

    fn number(&mut self) -> Id {
        self.next += 1;
        self.next
    }

    fn change(&mut self, change: Change) {
        change.apply(&mut self.now);
        self.pending.push(change);
    }

    fn sync_names(&mut self, directory: Id) {
        let mut synced = BTreeSet::from([directory]);
        let mut kept = Vec::new();
        let mut done = Vec::new();
        for change in std::mem::take(&mut self.pending).into_iter().rev() {
            let touched = change.directories();
            if touched.iter().any(|id| synced.contains(id)) {
                synced.extend(touched);
                done.push(change);
            } else {
                kept.push(change);
            }
        }
        done.iter().rev().for_each(|change| change.apply(&mut self.durable));
        kept.reverse();
        self.pending = kept;
    }

    /// Simulates a power cut. For each unsynced item, `choose` gets the number of its unsynced
    /// versions, and returns the number of the version that remains. 0 means that all unsynced
    /// versions are lost.
    pub(crate) fn lose(&mut self, mut choose: impl FnMut(usize) -> usize) {
        let mut cut = BTreeSet::new();
        for change in std::mem::take(&mut self.pending) {
            let touched = change.directories();
            if touched.iter().any(|id| cut.contains(id)) || choose(3) == 0 {
                cut.extend(touched);
            } else {
                change.apply(&mut self.durable);
            }
        }
        self.now.clone_from(&self.durable);
        let named: BTreeSet<Id> =
            self.now.values().flat_map(|names| names.values()).copied().collect();
        self.contents.retain(|id, _| named.contains(id));
        for content in self.contents.values_mut() {
            if content.lost {
                content.sectors.lose(|_| 0);
            } else {
                content.sectors.lose(&mut choose);
            }
        }
    }

    /// Returns a hash of all files and directories, for the trace.
    pub(crate) fn digest(&self) -> u32 {
        let mut digest = crc32fast::Hasher::new();
        for (id, names) in &self.now {
            digest.update(&id.to_le_bytes());
            for (name, id) in names {
                digest.update(name.as_encoded_bytes());
                let content = self.contents.get(id);
                digest.update(content.map_or(&[], |content| content.sectors.bytes()));
            }
        }
        digest.finalize()
    }

    /// Returns the directory that contains a path, and the last component of the path.
    fn place<'a>(&self, path: &'a Path) -> io::Result<(Id, &'a std::ffi::OsStr)> {
        let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
        let parent = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
        Ok((self.directory(parent)?, name))
    }

    fn directory(&self, path: &Path) -> io::Result<Id> {
        let id = self.find(path)?;
        if self.now.contains_key(&id) { Ok(id) } else { Err(io::ErrorKind::NotADirectory.into()) }
    }

    fn find(&self, path: &Path) -> io::Result<Id> {
        let mut at = ROOT;
        for part in path.components() {
            let Component::Normal(name) = part else { continue };
            let names = self.now.get(&at).ok_or(io::ErrorKind::NotADirectory)?;
            at = *names.get(name).ok_or(io::ErrorKind::NotFound)?;
        }
        Ok(at)
    }

    fn vacant(&self, path: &Path) -> io::Result<(Id, OsString)> {
        let (directory, name) = self.place(path)?;
        if self.now[&directory].contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        Ok((directory, name.to_owned()))
    }
}

/// Gives a server access to its files, from one start of the server until it stops.
pub(crate) struct SimFiles {
    handle: Arc<Handle>,
    disk: Disk,
    rng: Rng,
}

impl fmt::Debug for SimFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "files on {:?}", self.handle)
    }
}

impl SimFiles {
    pub(crate) fn new(handle: Arc<Handle>, disk: Disk, rng: Rng) -> Arc<Self> {
        Arc::new(Self { handle, disk, rng })
    }

    /// Lets a short virtual time pass, in which other tasks can run and faults can happen.
    fn little(&self) -> io::Result<()> {
        step(Duration::from_micros(1 + self.rng.below(LITTLE_US)))
    }

    fn open_file(&self, id: Id) -> Box<dyn WritableFile> {
        let files = Self {
            handle: Arc::clone(&self.handle),
            disk: self.disk.clone(),
            rng: self.rng.clone(),
        };
        Box::new(SimFile { files, id, at: 0 })
    }
}

fn full() -> io::Error {
    io::ErrorKind::StorageFull.into()
}

impl FileSystem for SimFiles {
    fn make_directory(&self, path: &Path) -> io::Result<()> {
        self.little()?;
        let mut inner = self.handle.alive()?;
        let (directory, name) = inner.tree.vacant(path)?;
        inner.changing()?;
        if inner.full {
            inner.excused = true;
            return Err(full());
        }
        let id = inner.tree.number();
        inner.tree.change(Change::MakeDirectory { directory, name, id });
        Ok(())
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<OsString>> {
        let inner = self.handle.alive()?;
        let id = inner.tree.directory(directory)?;
        let mut names: Vec<OsString> = inner.tree.now[&id].keys().cloned().collect();
        drop(inner);
        self.rng.shuffle(&mut names);
        Ok(names)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        self.little()?;
        let mut inner = self.handle.alive()?;
        let (directory, name) = inner.tree.vacant(path)?;
        inner.changing()?;
        if inner.full {
            inner.excused = true;
            return Err(full());
        }
        let id = inner.tree.number();
        inner.tree.contents.insert(id, Content::default());
        inner.tree.change(Change::Create { directory, name, id });
        Ok(self.open_file(id))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn WritableFile>> {
        let inner = self.handle.alive()?;
        let id = inner.tree.find(path)?;
        if !inner.tree.contents.contains_key(&id) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        Ok(self.open_file(id))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.little()?;
        let mut inner = self.handle.alive()?;
        let moved = inner.tree.find(from)?;
        let (directory, name) = inner.tree.place(from)?;
        let (target, target_name) = inner.tree.place(to)?;
        // As in POSIX, a directory can only replace another directory that is empty.
        if let Some(there) = inner.tree.now[&target].get(target_name)
            && let Some(names) = inner.tree.now.get(there)
        {
            match (inner.tree.now.contains_key(&moved), names.is_empty()) {
                (true, true) => {}
                (true, false) => return Err(io::ErrorKind::DirectoryNotEmpty.into()),
                (false, _) => return Err(io::ErrorKind::IsADirectory.into()),
            }
        }
        let change = Change::Rename {
            from: (directory, name.to_owned()),
            to: (target, target_name.to_owned()),
        };
        inner.changing()?;
        inner.tree.change(change);
        Ok(())
    }

    fn sync_names(&self, directory: &Path) -> io::Result<()> {
        step(self.disk.commit_time(&self.rng))?;
        let mut inner = self.handle.alive()?;
        let id = inner.tree.directory(directory)?;
        inner.changing()?;
        if std::mem::take(&mut inner.fail_file_sync) {
            inner.excused = true;
            return Err(io::Error::other("the disk says that it could not sync"));
        }
        inner.tree.sync_names(id);
        Ok(())
    }

    fn remove(&self, directory: &Path) -> io::Result<()> {
        let names: Vec<OsString> = {
            let inner = self.handle.alive()?;
            let id = inner.tree.directory(directory)?;
            inner.tree.now[&id].keys().cloned().collect()
        };
        // Remove the files one by one, so that a crash can happen in between.
        let within = names.iter().map(|name| directory.join(name));
        for path in within.chain([directory.to_owned()]) {
            self.little()?;
            let mut inner = self.handle.alive()?;
            let (directory, name) = inner.tree.place(&path)?;
            let name = name.to_owned();
            inner.changing()?;
            inner.tree.change(Change::Remove { directory, name });
        }
        Ok(())
    }
}

/// An open file.
struct SimFile {
    files: SimFiles,
    id: Id,
    at: u64,
}

impl SimFile {
    /// Changes the content of the file. This counts as a change of the disk, and may therefore make
    /// the disk fail.
    fn change<T>(&self, change: impl FnOnce(&mut Content) -> io::Result<T>) -> io::Result<T> {
        let mut inner = self.files.handle.alive()?;
        inner.changing()?;
        let content = inner.tree.contents.get_mut(&self.id);
        change(content.ok_or(io::ErrorKind::NotFound)?)
    }

    fn length(&self) -> io::Result<u64> {
        let inner = self.files.handle.alive()?;
        let content = inner.tree.contents.get(&self.id).ok_or(io::ErrorKind::NotFound)?;
        Ok(content.sectors.bytes().len() as u64)
    }
}

impl Read for SimFile {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let inner = self.files.handle.alive()?;
        let content = inner.tree.contents.get(&self.id).ok_or(io::ErrorKind::NotFound)?;
        let at = usize::try_from(self.at).map_err(io::Error::other)?;
        let rest = content.sectors.bytes().get(at..).unwrap_or_default();
        let count = rest.len().min(out.len());
        out[..count].copy_from_slice(&rest[..count]);
        self.at += count as u64;
        Ok(count)
    }
}

impl Seek for SimFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let at = match to {
            SeekFrom::Start(at) => Some(at),
            SeekFrom::End(by) => self.length()?.checked_add_signed(by),
            SeekFrom::Current(by) => self.at.checked_add_signed(by),
        };
        self.at = at.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.at)
    }
}

impl Write for SimFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.files.little()?;
        let mut count = bytes.len() as u64;
        {
            let mut inner = self.files.handle.alive()?;
            if inner.full {
                inner.excused = true;
                // The disk is full, so write only a part of the data.
                count = self.files.rng.below(count);
                if count == 0 {
                    return Err(full());
                }
            } else if count > 1 && self.files.rng.below(4) == 0 {
                // Write a random part, because a system may always write less data than it was
                // given.
                count = 1 + self.files.rng.below(count);
            }
        }
        let written = &bytes[..usize::try_from(count).map_err(io::Error::other)?];
        let at = self.at;
        self.change(|content| {
            let end = at + count;
            if (content.sectors.bytes().len() as u64) < end {
                content.sectors.set_len(end)?;
            }
            content.sectors.write(at, written)
        })?;
        self.at += count;
        Ok(written.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl WritableFile for SimFile {
    fn set_len(&mut self, bytes: u64) -> io::Result<()> {
        self.files.little()?;
        self.change(|content| content.sectors.set_len(bytes))
    }

    fn sync(&mut self) -> io::Result<()> {
        step(self.files.disk.commit_time(&self.files.rng))?;
        let failing = {
            let mut inner = self.files.handle.alive()?;
            let failing = std::mem::take(&mut inner.fail_file_sync);
            inner.excused |= failing;
            failing
        };
        self.change(|content| {
            content.lost |= failing;
            if failing {
                return Err(io::Error::other("the disk says that it could not sync"));
            }
            if !content.lost {
                content.sectors.sync();
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::disk::Death;

    fn open(disk: &Disk) -> Arc<SimFiles> {
        SimFiles::new(disk.open(CancellationToken::new()), disk.clone(), Rng::from_seed(2))
    }

    fn text(files: &SimFiles, path: &str) -> Option<String> {
        let mut text = String::new();
        files.open(Path::new(path)).ok()?.read_to_string(&mut text).ok()?;
        Some(text)
    }

    #[test]
    fn names_and_content_are_durable_once_synced() {
        let (disk, rng) = (Disk::new(), Rng::from_seed(1));
        let path = Path::new("/snapshots/a");
        for synced in [false, true] {
            let files = open(&disk);
            files.make_directory(path).expect("made");
            let mut file = files.create(&path.join("f")).expect("made");
            file.write_all(b"text").expect("written");
            file.sync().expect("synced");
            files.sync_names(path).expect("synced");
            let (to, moved) = (Path::new("/snapshots/b"), "/snapshots/b/f");
            files.rename(path, to).expect("renamed");
            if synced {
                files.sync_names(Path::new("/snapshots")).expect("synced");
            }
            disk.die(Death::LoseAll, &rng);
            assert!(files.list(Path::new("/snapshots")).is_err(), "a dead server sees nothing");
            assert_eq!(text(&open(&disk), moved).is_some_and(|text| text == "text"), synced);
        }
    }

    /// After a power cut, any unsynced change may have reached the disk. But changes of one
    /// directory reach the disk only in order.
    #[test]
    fn a_power_cut_loses_changes_of_one_directory_only_in_order() {
        let rng = Rng::from_seed(1);
        let mut seen = BTreeSet::new();
        for _ in 0..300 {
            let disk = Disk::new();
            let files = open(&disk);
            for (name, synced) in [("one", true), ("two", false)] {
                let directory = Path::new("/snapshots").join(name);
                files.make_directory(&directory).expect("made");
                let mut file = files.create(&directory.join("f")).expect("made");
                file.write_all(b"x").expect("written");
                if synced {
                    file.sync().expect("synced");
                    files.sync_names(&directory).expect("synced");
                    files.sync_names(Path::new("/snapshots")).expect("synced");
                }
            }
            files.remove(Path::new("/snapshots/one")).expect("removed");
            disk.die(Death::Tear, &rng);
            let files = open(&disk);
            let mut names = files.list(Path::new("/snapshots")).expect("there");
            names.sort();
            let one = text(&files, "/snapshots/one/f");
            seen.insert((names.len(), one, text(&files, "/snapshots/two/f")));
        }
        let none = seen.iter().any(|(names, ..)| *names == 0);
        assert!(!none, "the earlier creation of `two` is lost, but not the removal of `one`");
        for wanted in [
            (1, Some("x".to_owned()), None),
            (2, Some("x".to_owned()), Some(String::new())),
            (2, Some("x".to_owned()), Some("x".to_owned())),
            (1, None, None),
            (2, None, None),
        ] {
            assert!(seen.contains(&wanted), "{wanted:?} of {seen:?}");
        }
    }

    #[test]
    fn a_full_disk_accepts_a_part_and_a_failed_sync_loses_all_data() {
        let (disk, rng) = (Disk::new(), Rng::from_seed(1));
        let files = open(&disk);
        let mut file = files.create(Path::new("/snapshots/f")).expect("made");
        disk.set_full(true);
        assert!(!disk.is_doomed());
        assert!(file.write_all(&[1; 100]).is_err());
        assert!(disk.is_doomed(), "a full disk allows the server to stop");
        assert!(files.make_directory(Path::new("/snapshots/d")).is_err());
        disk.set_full(false);
        file.write_all(b"more").expect("written");
        files.sync_names(Path::new("/snapshots")).expect("synced");
        disk.fail_next_file_sync();
        assert!(file.sync().is_err());
        file.sync().expect("the next sync succeeds");
        disk.die(Death::LoseAll, &rng);
        assert_eq!(text(&open(&disk), "/snapshots/f"), Some(String::new()));
    }
}
