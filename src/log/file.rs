//! `log_file`: a log file that is replaced when it has become too large or too old. As in Consul,
//! `consul.log` is then renamed to `consul-<time>.log`, and a new `consul.log` is created.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use agent::problems::process as problems;
use rt::{Clock, ProblemHandle, os};
use tracing::Level;

use super::outputs::LogOutput;

/// Name of the log file if `log_file` is a directory.
const NAME: &str = "consul.log";

/// Pause after a failed attempt to replace the file. During the pause, the agent keeps writing the
/// log without another attempt.
const RETRY_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FileSettings {
    /// Path of the file, or of a directory if it ends with `/`.
    pub(crate) path: String,
    /// Permissions of a new file.
    pub(crate) mode: u32,
    /// Size in bytes at which the file is replaced. `None` if there is no limit.
    pub(crate) bytes_max: Option<u64>,
    /// Age at which the file is replaced.
    pub(crate) age_max: Duration,
    /// Number of replaced files to keep. `None` if all are kept.
    pub(crate) keep: Option<usize>,
}

impl FileSettings {
    /// Returns the directory, and the name of the file in two parts: without the extension, and the
    /// extension with its dot.
    fn parts(&self) -> (PathBuf, String, String) {
        let (directory, name) = match self.path.rsplit_once(std::path::is_separator) {
            Some((directory, name)) => (format!("{directory}/"), name),
            None => ("./".to_owned(), self.path.as_str()),
        };
        let name = if name.is_empty() { NAME } else { name };
        let (stem, extension) = match name.rsplit_once('.') {
            Some((stem, extension)) if !stem.is_empty() => (stem, format!(".{extension}")),
            _ => (name, ".log".to_owned()),
        };
        (directory.into(), stem.to_owned(), extension)
    }

    /// Returns the path of the file to which lines are written.
    pub(crate) fn file(&self) -> PathBuf {
        let (directory, stem, extension) = self.parts();
        directory.join(format!("{stem}{extension}"))
    }
}

pub(super) struct LogFile {
    settings: FileSettings,
    clock: Clock,
    open: Option<OpenFile>,
    /// After a failure, the file is not replaced before this time.
    retry_at: Duration,
    /// Whether the last attempt to delete old files has failed. A failure is logged only once,
    /// because its line in the log could cause the next rotation, and so the next failure.
    cannot_delete: bool,
    rotation: ProblemHandle,
}

struct OpenFile {
    file: File,
    bytes: u64,
    /// Time since 1970 at which the file was created.
    created: Duration,
}

impl LogFile {
    pub(super) fn new(settings: FileSettings, clock: Clock) -> Self {
        Self {
            settings,
            clock,
            open: None,
            retry_at: Duration::ZERO,
            cannot_delete: false,
            rotation: problems::LOG_ROTATION.handle(),
        }
    }

    fn open(&self) -> io::Result<OpenFile> {
        let (path, mode) = (self.settings.file(), self.settings.mode);
        let file = os::open_or_create(OpenOptions::new().append(true), &path, mode)?;
        let about = file.metadata()?;
        // Some file systems do not know when a file was created.
        let created = about.created().or_else(|_| about.modified());
        let created = created.ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        let created = created.unwrap_or_else(|| self.clock.wall());
        Ok(OpenFile { file, bytes: about.len(), created })
    }

    /// Returns whether the file must be replaced before the next line is written.
    fn is_due(&self, open: &OpenFile, now: Duration) -> bool {
        let too_large = self.settings.bytes_max.is_some_and(|max| open.bytes >= max);
        let too_old = now.saturating_sub(open.created) >= self.settings.age_max;
        open.bytes > 0 && (too_large || too_old) && now >= self.retry_at
    }

    /// Renames the file, so that the next line creates a new one.
    fn rename(&self, now: Duration) -> io::Result<()> {
        let (directory, stem, extension) = self.settings.parts();
        let renamed = directory.join(format!("{stem}-{}{extension}", now.as_nanos()));
        os::rename(&self.settings.file(), &renamed)
    }

    /// Deletes the oldest renamed files if there are too many. If some cannot be deleted, deletes
    /// the others, and returns the first error.
    fn delete_old(&self) -> io::Result<()> {
        let Some(keep) = self.settings.keep else { return Ok(()) };
        let (directory, stem, extension) = self.settings.parts();
        let mut old = Vec::new();
        for entry in fs::read_dir(&directory)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let time = name
                .strip_prefix(&format!("{stem}-"))
                .and_then(|rest| rest.strip_suffix(&extension)?.parse::<u128>().ok());
            old.extend(time.map(|time| (time, entry.path())));
        }
        old.sort();
        let surplus = old.len().saturating_sub(keep);
        let deleted = old.iter().take(surplus).map(|(_, path)| fs::remove_file(path));
        deleted.fold(Ok(()), Result::and)
    }

    /// Replaces the file with a new one. If this fails, logs the reason, and the agent keeps writing
    /// to the old one.
    fn rotate(&mut self, now: Duration) {
        if let Err(error) = self.rename(now) {
            if self.retry_at.is_zero() {
                tracing::warn!(%error, path = self.place(),
                    "cannot rotate the log file; the agent keeps writing the log, and tries again \
                     every minute");
            }
            self.retry_at = now + RETRY_AFTER;
            self.rotation.fail(format!("{}: {error}", self.place()));
            return;
        }
        self.retry_at = Duration::ZERO;
        let deleted = self.delete_old();
        if let Err(error) = &deleted
            && !self.cannot_delete
        {
            tracing::warn!(%error, path = self.place(),
                "cannot delete old log files; the agent tries again after each rotation of the log \
                 file");
        }
        self.cannot_delete = deleted.is_err();
        let error = deleted.err().map(|error| format!("{}: {error}", self.place()));
        self.rotation.set(error);
    }
}

impl LogOutput for LogFile {
    fn write(&mut self, _: Level, line: &str) -> io::Result<()> {
        let now = self.clock.wall();
        let mut open = match self.open.take() {
            Some(open) => open,
            None => self.open()?,
        };
        if self.is_due(&open, now) {
            self.rotate(now);
            open = self.open()?;
        }
        open.file.write_all(line.as_bytes())?;
        open.bytes += line.len() as u64;
        self.open = Some(open);
        Ok(())
    }

    fn reopen(&mut self) {
        self.open = None;
    }

    fn place(&self) -> String {
        self.settings.file().display().to_string()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    fn settings(path: &str) -> FileSettings {
        FileSettings {
            path: path.to_owned(),
            mode: 0o640,
            bytes_max: None,
            age_max: Duration::from_secs(24 * 3600),
            keep: None,
        }
    }

    fn names(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).expect("a directory");
        let mut names: Vec<String> = entries
            .map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned())
            .collect();
        names.sort();
        names
    }

    #[test]
    fn names_are_consuls() {
        for (path, file) in [
            ("/var/log/", "/var/log/consul.log"),
            ("/var/log/agent", "/var/log/agent.log"),
            ("/var/log/agent.txt", "/var/log/agent.txt"),
            ("agent.log", "./agent.log"),
            ("/var/log/.hidden", "/var/log/.hidden.log"),
        ] {
            assert_eq!(settings(path).file(), Path::new(file), "{path}");
        }
    }

    #[test]
    fn file_is_replaced_by_size_and_the_newest_are_kept() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = format!("{}/", dir.path().display());
        for (keep, files) in [(Some(2), 3), (Some(0), 1), (None, 5)] {
            let settings = FileSettings { bytes_max: Some(10), keep, ..settings(&path) };
            let ms = Arc::new(AtomicU64::new(1_700_000_000_000));
            let mut file = LogFile::new(settings, Clock::with_wall(Arc::clone(&ms)));
            for number in 0..5 {
                ms.fetch_add(1, Ordering::Relaxed);
                file.write(Level::INFO, &format!("line {number} is long\n")).expect("written");
            }
            let names = names(dir.path());
            assert_eq!(names.len(), files, "{names:?}");
            assert_eq!(names.last().map(String::as_str), Some("consul.log"));
            let newest = fs::read_to_string(dir.path().join("consul.log")).expect("text");
            assert_eq!(newest, "line 4 is long\n");
            if keep == Some(2) {
                let wanted = ["consul-1700000000004000000.log", "consul-1700000000005000000.log"];
                assert_eq!(names[..2], wanted);
            }
            for name in names {
                fs::remove_file(dir.path().join(name)).expect("removed");
            }
        }
    }

    #[test]
    fn file_is_replaced_although_an_old_one_cannot_be_deleted() {
        let dir = tempfile::tempdir().expect("a directory");
        // A directory cannot be deleted like a file.
        fs::create_dir(dir.path().join("consul-1.log")).expect("created");
        let path = format!("{}/", dir.path().display());
        let settings = FileSettings { bytes_max: Some(1), keep: Some(1), ..settings(&path) };
        let ms = Arc::new(AtomicU64::new(1_700_000_000_000));
        let mut file = LogFile::new(settings, Clock::with_wall(Arc::clone(&ms)));
        for line in ["1\n", "2\n", "3\n", "4\n"] {
            ms.fetch_add(1, Ordering::Relaxed);
            file.write(Level::INFO, line).expect("written");
            let newest = fs::read_to_string(dir.path().join("consul.log")).expect("text");
            assert_eq!(newest, line);
        }
        let wanted = ["consul-1.log", "consul-1700000000004000000.log", "consul.log"];
        assert_eq!(names(dir.path()), wanted, "the other old files are deleted");
    }

    #[test]
    fn file_is_replaced_by_age_and_continued_after_a_restart() {
        let dir = tempfile::tempdir().expect("a directory");
        let settings = settings(&dir.path().join("a").display().to_string());
        let now = Clock::system().wall_ms();
        let ms = Arc::new(AtomicU64::new(now));
        for (later, files) in [(0, 1), (60_000, 1), (25 * 3_600_000, 2)] {
            ms.store(now + later, Ordering::Relaxed);
            let mut file = LogFile::new(settings.clone(), Clock::with_wall(Arc::clone(&ms)));
            file.write(Level::INFO, "a\n").expect("written");
            assert_eq!(names(dir.path()).len(), files, "{later}");
        }
        assert_eq!(fs::read_to_string(dir.path().join("a.log")).expect("text"), "a\n");
    }

    #[test]
    fn full_disk_is_an_error_of_the_line_and_not_of_the_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("full.log");
        std::os::unix::fs::symlink("/dev/full", &path).expect("linked");
        let mut file = LogFile::new(settings(&path.display().to_string()), Clock::system());
        for _ in 0..2 {
            let error = file.write(Level::INFO, "a\n").expect_err("full");
            assert!(rt::disk::is_full(&error), "{error}");
        }
    }
}
