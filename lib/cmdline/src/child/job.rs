//! The program of a command in the foreground, with all its descendants.

use std::future::pending;
use std::io::{self, IsTerminal as _};
use std::time::Duration;

use futures_util::future::OptionFuture;
use rt::os::{self, JobEvent, JobHandle, Signal, SuspendCause};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use super::{ChildExit, ChildInput, LOOK, NO_PROGRAM, PendingInput, outcome, program_words};
use crate::out;
use crate::signals::{SignalMeaning, Signals};

/// Time between SIGTERM and SIGKILL.
pub const GRACE: Duration = Duration::from_secs(5);

/// Time after SIGKILL in which the system must have removed the processes.
const KILL_TIME: Duration = Duration::from_secs(2);

/// A running job. Dropping it kills all its processes.
pub struct Job {
    handle: JobHandle,
    input: PendingInput,
}

/// The reason why a command no longer waits for its job.
#[derive(Debug, PartialEq, Eq)]
pub enum JobOutcome {
    /// The program has ended by itself. It may leave a daemon behind, with [`Job::release`].
    Finished(ChildExit),
    /// A signal has ended the program. The other processes must end too.
    Interrupted(ChildExit),
    /// The command has got a signal that stops it.
    Stopped,
    /// The job must not run any longer, for this reason.
    Revoked(String),
}

impl Job {
    /// Starts a program with its arguments. With `shell`, joins the words to one line that the shell runs.
    /// `prepare` can set the environment and the output.
    pub async fn start<T>(
        words: &[String],
        shell: bool,
        input: ChildInput,
        prepare: impl FnOnce(&mut Command) -> Result<T, String>,
    ) -> Result<(Self, T), String> {
        let words = program_words(words, shell);
        let program = words.first().ok_or(NO_PROGRAM)?;
        let mut command = os::job_command(&words).ok_or(NO_PROGRAM)?;
        let prepared = prepare(command.stdin(input.stdio()))?;

        let handle = JobHandle::spawn(command).await;
        let mut handle = handle.map_err(|error| format!("{program}: {error}"))?;
        if matches!(input, ChildInput::Ours) && io::stdin().is_terminal() {
            handle.lend_terminal();
        }

        let input = PendingInput::new(input, handle.take_stdin());
        Ok((Self { handle, input }, prepared))
    }

    /// Returns the process id of the program.
    pub fn id(&self) -> u32 {
        self.handle.id()
    }

    /// Waits until the program has ended, or must end. Forwards signals to it, and suspends the job together with
    /// the command.
    ///
    /// `revoked` completes when the job must end. After a suspension, the job continues only if `confirm`
    /// succeeds. Otherwise it is killed without running again.
    pub async fn supervise(
        &mut self,
        mut signals: Option<&mut Signals>,
        mut revoked: impl Future<Output = String> + Unpin,
        confirm: impl AsyncFn() -> Result<(), String>,
    ) -> JobOutcome {
        loop {
            let cause = tokio::select! {
                biased;
                Some(signal) = OptionFuture::from(signals.as_deref_mut().map(Signals::next)) => {
                    match signal {
                        SignalMeaning::Stop => return JobOutcome::Stopped,
                        SignalMeaning::Forward(Signal::Suspend) => SuspendCause::SignalToCommand,
                        SignalMeaning::Forward(signal) => {
                            if let Err(error) = self.handle.signal_program(signal) {
                                out::error(format!("Warning, could not forward signal: {error}"));
                            }
                            continue;
                        }
                    }
                }
                why = &mut revoked => return JobOutcome::Revoked(why),
                event = self.input.write_during(self.handle.next_event()) => match event {
                    JobEvent::Finished(status) => return JobOutcome::Finished(outcome(status)),
                    JobEvent::Interrupted(status) => return JobOutcome::Interrupted(outcome(status)),
                    JobEvent::Suspend(cause) => cause,
                },
            };

            let suspended = self.handle.suspend(cause).await;
            if let Err(why) = confirm().await {
                self.handle.kill();
                return JobOutcome::Revoked(why);
            }
            if let Err(error) = suspended {
                return JobOutcome::Interrupted(Err(error.to_string()));
            }
            self.handle.resume().await;
        }
    }

    /// Runs a job that may run at any time, and ends the processes that must not remain. Returns `None` if a
    /// signal has stopped the command.
    pub async fn run(mut self, mut signals: Option<&mut Signals>) -> Option<ChildExit> {
        let exit = match self.supervise(signals.as_deref_mut(), pending(), async || Ok(())).await {
            JobOutcome::Finished(exit) => {
                self.release().await;
                return Some(exit);
            }
            JobOutcome::Interrupted(exit) => Some(exit),
            JobOutcome::Revoked(why) => Some(Err(why)),
            JobOutcome::Stopped => None,
        };

        if let Err(error) = self.end(signals).await {
            out::error(error);
        }
        exit
    }

    /// Lets the processes that the program has left behind keep running.
    pub async fn release(self) {
        self.handle.release().await;
    }

    /// Asks all processes to end. Kills them after [`GRACE`], or after another SIGINT or SIGTERM. Fails if some
    /// remain.
    pub async fn end(&mut self, signals: Option<&mut Signals>) -> Result<(), String> {
        self.handle.terminate();
        tokio::select! {
            biased;
            () = self.wait_until_gone() => return Ok(()),
            Some(()) = OptionFuture::from(signals.map(Signals::interrupt)) => {}
            () = sleep(GRACE) => {}
        }

        self.handle.kill();
        timeout(KILL_TIME, self.wait_until_gone()).await.map_err(|_| {
            let id = self.id();
            format!(
                "Processes that {id} has started cannot be killed; they may belong to another user"
            )
        })
    }

    /// Waits until the job has no process left.
    pub async fn wait_until_gone(&mut self) {
        while self.handle.is_alive() {
            sleep(LOOK).await;
        }
    }
}
