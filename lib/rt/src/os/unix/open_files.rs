//! Changes the limit of open files. The limit is raised for this process, and reset for the
//! programs that this process starts.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::OnceLock;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The limit of open files with which this process started. Unset if the process has not raised its
/// limit.
static GIVEN: OnceLock<Rlimit> = OnceLock::new();

/// The limit that every release of macOS accepts (`OPEN_MAX`). It reports no maximum, but refuses to
/// remove the limit.
const MACOS_MAX: u64 = 10_240;

/// Raises this process's limit of open files as far as the system allows. Returns the new limit.
pub fn raise_open_files() -> usize {
    let given = getrlimit(Resource::Nofile);
    let highest = if cfg!(target_os = "macos") {
        given.current.map(|now| given.maximum.unwrap_or(u64::MAX).min(MACOS_MAX).max(now))
    } else {
        given.maximum
    };
    let raised = Rlimit { current: highest, maximum: given.maximum };
    let mut now = given.current;
    if given.current != highest && setrlimit(Resource::Nofile, raised).is_ok() {
        GIVEN.get_or_init(|| given);
        now = highest;
    }
    count(now)
}

/// Converts a limit to a number. `None` means that there is no limit, and is converted to about a
/// million.
fn count(limit: Option<u64>) -> usize {
    limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(1 << 20)
}

/// Returns how many files this process may have open at the same time.
pub fn open_files() -> usize {
    count(getrlimit(Resource::Nofile).current)
}

/// Returns the number of open files and their limit, if the system reports both.
pub fn open_file_usage() -> Option<(u64, u64)> {
    const FOLDER: &str = "/proc/self/fd";
    // Since Linux 6.2, the size of the folder is the number of open files.
    let used = match fs::metadata(FOLDER).ok()?.len() {
        0 => fs::read_dir(FOLDER).ok()?.count() as u64,
        size => size,
    };
    Some((used, getrlimit(Resource::Nofile).current?))
}

/// Returns the limit with which this process started, if it has raised that.
pub(super) fn given_open_files() -> Option<Rlimit> {
    GIVEN.get().copied()
}

/// Sets the limit of open files for a program that will be started. The program gets the limit with
/// which this process started.
///
/// A higher limit harms some programs. Programs that use select(2) break with file numbers above
/// 1,023. Other programs close every file number up to the limit before they begin.
pub(super) fn with_given_open_files(command: &mut Command) {
    let Some(given) = given_open_files() else { return };
    // SAFETY: the hook runs between fork and exec. It makes one system call, allocates no memory
    // and takes no lock.
    #[expect(unsafe_code, reason = "the standard library cannot set a limit for a child")]
    unsafe {
        command.pre_exec(move || Ok(setrlimit(Resource::Nofile, given)?));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::{ProgramLaunch, shell_words};

    #[tokio::test]
    async fn started_program_gets_the_original_limit() {
        let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
        let low = Rlimit { current: Some(64), maximum };
        setrlimit(Resource::Nofile, low).expect("lowered");
        let raised = raise_open_files();
        assert!(raised > 64, "{raised}");
        assert_eq!(raise_open_files(), raised, "a second call changes nothing");
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "ulimit -n"]);
        with_given_open_files(&mut command);
        let said = command.output().expect("it runs");
        assert_eq!(String::from_utf8_lossy(&said.stdout).trim(), "64");

        let launch = ProgramLaunch::new(shell_words("exit $(ulimit -n)"));
        let (mut group, _output) = launch.start().await.expect("started");
        assert_eq!(group.0.wait().await.expect("ended").code(), Some(64));
    }
}
