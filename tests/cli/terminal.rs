//! A shell that takes one command at a time, so that a test can wait between commands.

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use regex::Regex;
use support::process::program;
use support::{PATIENCE, eventually};
use tempfile::TempDir;

/// Pause before the output of a command is checked again.
const PAUSE: Duration = Duration::from_millis(100);

/// A shell in a temporary directory that has the program as `target/debug/muster`, like a clone.
///
/// The shell stops its background jobs when its input closes. That happens on drop, and also when
/// the process of the test is killed.
pub(crate) struct Terminal {
    shell: Child,
    dir: TempDir,
    /// Number of commands so far. It names the files of the latest command.
    count: usize,
}

impl Terminal {
    /// Starts a shell with these environment variables.
    pub(crate) fn open(variables: &[(&str, &str)]) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let build = dir.path().join("target/debug");
        let scripts = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts");
        fs::create_dir_all(&build).expect("a folder");
        std::os::unix::fs::symlink(program(), build.join("muster")).expect("a link");
        std::os::unix::fs::symlink(scripts, dir.path().join("scripts")).expect("a link");

        // On a real terminal, curl shows no progress meter for small responses.
        fs::write(dir.path().join(".curlrc"), "silent\nshow-error\n").expect("written");

        // If a command hangs, `timeout` ends the whole process group.
        let shell = Command::new("timeout")
            .args(["--kill-after=30", "600", "bash"])
            .current_dir(dir.path())
            .env_clear()
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("PATH", "/usr/local/bin:/usr/bin:/bin")
            .env("HOME", dir.path())
            .env("TMPDIR", dir.path())
            .envs(variables.iter().copied())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("bash runs");

        let mut terminal = Self { shell, dir, count: 0 };
        terminal.run("trap 'kill $(jobs -pr); wait' EXIT");
        terminal
    }

    /// Enters a command, and waits until the shell is ready for the next one.
    pub(crate) fn run(&mut self, command: &str) {
        self.count += 1;
        let count = self.count;
        let text = format!("{{\n{command}\n}} >{count}.out 2>&1 </dev/null; : >{count}.done\n");
        let input = self.shell.stdin.as_mut().expect("a pipe");
        input.write_all(text.as_bytes()).expect("the shell reads");

        let done = self.file("done");
        eventually(command, || if done.exists() { Ok(()) } else { Err(self.output()) });
    }

    /// Enters a command of the manual, and returns the last result of `check` for its output.
    ///
    /// A person types slower than a change spreads. So a read is repeated until the check passes,
    /// and a background job gets time to print. All other commands run once, and are checked once.
    pub(crate) fn run_and_check(
        &mut self,
        command: &str,
        mut check: impl FnMut(&str) -> Result<(), String>,
    ) -> Result<(), String> {
        self.run(command);

        let is_job = command.trim_end().ends_with('&') || command.contains(" & ");
        let mut waited = Duration::ZERO;
        while let Err(why) = check(&self.output()) {
            if waited > PATIENCE || !(is_job || only_reads(command)) {
                return Err(why);
            }

            std::thread::sleep(PAUSE);
            waited += PAUSE;
            if !is_job {
                self.run(command);
            }
        }
        Ok(())
    }

    /// Returns the output of the latest command so far. A background job can still add to it.
    pub(crate) fn output(&self) -> String {
        fs::read_to_string(self.file("out")).unwrap_or_default()
    }

    fn file(&self, extension: &str) -> PathBuf {
        self.dir.path().join(format!("{}.{extension}", self.count))
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        drop(self.shell.stdin.take());
        let _ = self.shell.wait();
    }
}

/// Returns true for a single known read, whose output may pass through `grep`. Any other command
/// counts as a write.
fn only_reads(command: &str) -> bool {
    let argument = r#"( [-A-Za-z0-9@+./:=$]+| '[^']*'| "[^"(`]*")"#;
    let reader = "(dig|cat|head|tail|muster (members|catalog|rtt))";
    let pattern = format!(r"^({reader}{argument}*|curl( -s)?{argument})( \| grep{argument}+)?$");
    Regex::new(&pattern).expect("a pattern").is_match(command.trim_end())
}

#[test]
fn only_reads_are_repeated() {
    for (command, expected) in [
        ("dig +short @127.0.0.1 -p 8600 web.service.consul SRV\n", true),
        ("curl -s \"$H?passing&tag=v2\" | grep 'ID'", true),
        ("muster members -status=failed", true),
        ("curl -X PUT $H", false),
        ("curl $H -d 1", false),
        ("curl \"$(muster kv put a 1)\"", false),
        ("muster kv put a 1", false),
        ("muster members; muster leave", false),
        ("muster members\nmuster leave", false),
        ("cat a >> b", false),
        ("cat a | muster kv import -", false),
    ] {
        assert_eq!(only_reads(command), expected, "{command}");
    }
}
