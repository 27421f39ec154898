//! The names in the machine's hosts file. It is read only when a request needs it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rt::os::FileStamp;
use tokio::time::Instant;

/// Time after which the file is checked for changes again.
const CHECK_AFTER: Duration = Duration::from_secs(1);

/// Number of bytes that are read. Larger files block advertisements, and have their own names first.
const BYTES_MAX: u64 = 1 << 20;

/// A hosts file, and its content at the last check.
pub(crate) struct HostsFile {
    path: PathBuf,
    last_check: Mutex<Option<(Instant, HostsContent)>>,
}

/// The default stands for a file that cannot be read.
#[derive(Clone, Default)]
struct HostsContent {
    stamp: Option<FileStamp>,
    names: Arc<BTreeSet<String>>,
}

impl HostsFile {
    pub(crate) fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), last_check: Mutex::default() }
    }

    /// Returns the names in lower case, and without a final dot.
    pub(crate) async fn names(&self) -> Arc<BTreeSet<String>> {
        let last_check = rt::lock(&self.last_check).clone();
        let known = match last_check {
            Some((time, content)) if time.elapsed() < CHECK_AFTER => return content.names,
            Some((_, content)) => content,
            None => HostsContent::default(),
        };

        let path = self.path.clone();
        let reading = rt::spawn_blocking(move || known.renewed(&path).unwrap_or_default());
        let content = reading.await.unwrap_or_default();
        *rt::lock(&self.last_check) = Some((Instant::now(), content.clone()));
        content.names
    }
}

impl HostsContent {
    /// Reads the file again if it has changed. Blocks the thread.
    fn renewed(self, path: &Path) -> io::Result<Self> {
        let stamp = Some(FileStamp::of(&fs::metadata(path)?));
        if stamp == self.stamp {
            return Ok(self);
        }

        let mut bytes = Vec::new();
        File::open(path)?.take(BYTES_MAX).read_to_end(&mut bytes)?;
        if bytes.len() as u64 == BYTES_MAX {
            // The beginning of a name is another name.
            bytes.truncate(bytes.iter().rposition(|byte| *byte == b'\n').unwrap_or(0));
        }
        Ok(Self { stamp, names: Arc::new(names_in(&String::from_utf8_lossy(&bytes))) })
    }
}

/// Each line has an address, its names, and perhaps a comment.
fn names_in(text: &str) -> BTreeSet<String> {
    let entries = text.lines().flat_map(|line| line.split('#').next());
    let names = entries.flat_map(|entry| entry.split_whitespace().skip(1));
    names.map(|name| name.trim_end_matches('.').to_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn changes_of_the_file_are_noticed() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = HostsFile::new(folder.path().join("hosts"));
        assert!(file.names().await.is_empty());

        for (text, wanted) in [
            ("\u{feff}127.0.0.1\tA.test b.test. # c.test\r\n# ::1 d.test\r\n", "a.test b.test"),
            ("\n  ::1 e.test#f.test", "e.test"),
        ] {
            fs::write(&file.path, text).expect("written");
            tokio::time::advance(CHECK_AFTER).await;
            assert!(file.names().await.iter().eq(wanted.split(' ')), "{text}");
        }
    }
}
