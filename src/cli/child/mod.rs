//! Runs programs for the user. Each program has its own process group. A signal to the group
//! reaches all processes that the program has started, and Ctrl-C in the terminal reaches only the
//! `muster` command.

mod output;

pub use output::ChildOutput;
pub use rt::os::OrphanPolicy;

use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use bytes::Bytes;
use rt::os::{self, GroupHandle, Signal};
use tokio::io::AsyncWriteExt as _;
use tokio::process::{ChildStdin, Command};
use tokio::time::{Instant, sleep, timeout_at};

/// Pause between two checks of whether a process group has ended.
const LOOK: Duration = Duration::from_millis(20);

/// Standard input of a program.
pub enum ChildInput {
    /// No input.
    Empty,
    /// The standard input of this process.
    Ours,
    /// The program reads these bytes.
    Bytes(Bytes),
}

/// A running program.
pub struct Child {
    process: tokio::process::Child,
    group: GroupHandle,
    /// Input that the program has not read yet, with the pipe to write it to.
    input: Option<(ChildStdin, Bytes)>,
}

/// How a program ended. `Err` describes a failure in the wording of Go's standard library.
pub type ChildExit = Result<(), String>;

/// Builds a command from a program and its arguments. With `shell`, joins the words to one line
/// that the shell runs.
pub fn command(words: &[String], shell: bool) -> Result<Command, String> {
    let words = if shell { &os::user_shell_words(&words.join(" ")) } else { words };
    os::command(words).ok_or_else(|| "name a program to run".to_owned())
}

impl Child {
    /// Starts the program.
    pub fn start(
        mut command: Command,
        input: ChildInput,
        tie: OrphanPolicy,
    ) -> Result<Self, String> {
        let stdin = match &input {
            ChildInput::Empty => Stdio::null(),
            ChildInput::Ours => Stdio::inherit(),
            ChildInput::Bytes(_) => Stdio::piped(),
        };
        let (mut process, group) = GroupHandle::spawn(command.stdin(stdin), tie)
            .map_err(|error| format!("{}: {error}", command.as_std().get_program().display()))?;
        let input = match (input, process.stdin.take()) {
            (ChildInput::Bytes(bytes), Some(pipe)) => Some((pipe, bytes)),
            _ => None,
        };
        Ok(Self { process, group, input })
    }

    /// Returns the program's process id, which is also the id of its process group.
    pub fn id(&self) -> u32 {
        self.group.id()
    }

    /// Waits until the program has ended. The caller may drop the returned future and call this
    /// function again.
    pub async fn wait(&mut self) -> ChildExit {
        if let Some((pipe, bytes)) = &mut self.input {
            tokio::select! {
                biased;
                ended = self.process.wait() => return outcome(ended),
                // Ignore a write error, because a program need not read all of its input.
                _ = pipe.write_all_buf(bytes) => {}
            }
            self.input = None;
        }
        outcome(self.process.wait().await)
    }

    /// Forwards a signal to the program, but not to the rest of its group.
    pub(crate) fn forward(&self, signal: Signal) -> Result<(), String> {
        self.group.signal_leader(signal).map_err(|error| error.to_string())
    }

    /// Asks the process group to end, on Unix with SIGTERM, and waits until all its processes have
    /// ended.
    pub async fn terminate(&mut self) -> Result<(), String> {
        self.group.terminate().map_err(|error| format!("cannot end {}: {error}", self.id()))?;
        let _ = self.wait().await;
        // A shell ends immediately, but processes that it has started may still run. Wait for them
        // too.
        while self.group.is_alive() {
            sleep(LOOK).await;
        }
        Ok(())
    }

    /// Kills the process group, and waits until the program has ended.
    pub(crate) async fn kill(&mut self) -> Result<(), String> {
        self.group.kill().map_err(|error| format!("cannot kill {}: {error}", self.id()))?;
        let _ = self.wait().await;
        Ok(())
    }

    /// Calls [`Child::terminate`], and `Child::kill` if that takes longer than `grace`.
    pub async fn end(&mut self, grace: Duration) -> Result<(), String> {
        match timeout_at(Instant::now() + grace, self.terminate()).await {
            Ok(ended) => ended,
            Err(_) => self.kill().await,
        }
    }
}

fn outcome(ended: std::io::Result<ExitStatus>) -> ChildExit {
    let status = ended.map_err(|error| error.to_string())?;
    match (status.code(), os::ending_signal(status)) {
        (Some(0), _) => Ok(()),
        (Some(code), _) => Err(format!("exit status {code}")),
        (None, Some(signal)) => Err(format!("signal: {signal}")),
        (None, None) => Err(status.to_string()),
    }
}
