//! Runs programs for the user. The agent runs a [`Child`], which has its own process group and no terminal.
//! A command runs a `Job`, which can use the terminal, and does not outlive the command.

mod job;
mod output;

pub use job::{GRACE, Job, JobOutcome, WaitingJob};
pub use output::ChildOutput;

use std::pin::pin;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use bytes::Bytes;
use rt::os::{self, CapturedGroup, OutputPipe, ProgramLaunch};
use tokio::io::AsyncWriteExt as _;
use tokio::process::ChildStdin;
use tokio::time::{Instant, sleep, timeout_at};

/// Pause between two checks of whether a process group has ended.
const LOOK: Duration = Duration::from_millis(20);

const NO_PROGRAM: &str = "name a program to run";

/// Standard input of a program.
pub enum ChildInput {
    /// No input.
    Empty,
    /// The standard input of this process.
    Ours,
    /// The program reads these bytes.
    Bytes(Bytes),
}

impl ChildInput {
    fn stdio(&self) -> Stdio {
        match self {
            Self::Empty => Stdio::null(),
            Self::Ours => Stdio::inherit(),
            Self::Bytes(_) => Stdio::piped(),
        }
    }
}

/// Input that a program has not read yet, with the pipe to write it to.
struct PendingInput(Option<(ChildStdin, Bytes)>);

impl PendingInput {
    fn new(input: ChildInput, pipe: Option<ChildStdin>) -> Self {
        Self(match input {
            ChildInput::Bytes(bytes) => pipe.map(|pipe| (pipe, bytes)),
            ChildInput::Empty | ChildInput::Ours => None,
        })
    }

    /// Writes input until `wait` has completed. Closes the pipe after the last byte.
    async fn write_during<T>(&mut self, wait: impl Future<Output = T>) -> T {
        let mut wait = pin!(wait);
        if let Some((pipe, bytes)) = &mut self.0 {
            tokio::select! {
                biased;
                result = &mut wait => return result,
                // Ignore a write error, because a program need not read all of its input.
                _ = pipe.write_all_buf(bytes) => {}
            }
            self.0 = None;
        }
        wait.await
    }
}

/// A running program.
pub struct Child {
    group: CapturedGroup,
    input: PendingInput,
}

/// How a program ended. `Err` describes a failure in the wording of Go's standard library.
pub type ChildExit = Result<(), String>;

/// Returns a program with its arguments. With `shell`, joins the words to one line that the shell runs.
fn program_words(words: &[String], shell: bool) -> Vec<String> {
    if shell { os::user_shell_words(&words.join(" ")) } else { words.to_vec() }
}

impl Child {
    /// Starts a program with further variables, and with this input. With `shell`, joins the words to one line
    /// that the shell runs.
    pub async fn start(
        words: &[String],
        shell: bool,
        variables: Vec<(String, Option<String>)>,
        input: Bytes,
    ) -> Result<(Self, OutputPipe), String> {
        let words = program_words(words, shell);
        let program = words.first().ok_or(NO_PROGRAM)?.clone();
        let started = ProgramLaunch { words, variables, has_input: true }.start().await;
        let (mut group, output) = started.map_err(|error| format!("{program}: {error}"))?;

        let input = PendingInput::new(ChildInput::Bytes(input), group.0.stdin.take());
        Ok((Self { group, input }, output))
    }

    /// Returns the program's process id, which is also the id of its process group.
    pub fn id(&self) -> u32 {
        self.group.handle().id()
    }

    /// Waits until the program has ended. The caller may drop the returned future and call this
    /// function again.
    pub async fn wait(&mut self) -> ChildExit {
        let ended = self.input.write_during(self.group.0.wait()).await;
        outcome(ended.map_err(|error| error.to_string())?)
    }

    /// Asks the process group to end, on Unix with SIGTERM, and waits until all its processes have
    /// ended.
    pub async fn terminate(&mut self) -> Result<(), String> {
        self.group
            .handle()
            .terminate()
            .map_err(|error| format!("cannot end {}: {error}", self.id()))?;
        let _ = self.wait().await;
        // A shell ends immediately, but processes that it has started may still run. Wait for them
        // too.
        while self.group.handle().is_alive() {
            sleep(LOOK).await;
        }
        Ok(())
    }

    /// Kills the process group, and waits until the program has ended.
    async fn kill(&mut self) -> Result<(), String> {
        self.group
            .handle()
            .kill()
            .map_err(|error| format!("cannot kill {}: {error}", self.id()))?;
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

fn outcome(status: ExitStatus) -> ChildExit {
    match (status.code(), os::ending_signal(status)) {
        (Some(0), _) => Ok(()),
        (Some(code), _) => Err(format!("exit status {code}")),
        (None, Some(signal)) => Err(format!("signal: {signal}")),
        (None, None) => Err(status.to_string()),
    }
}
