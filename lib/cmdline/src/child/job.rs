//! The program of a command in the foreground, with all its descendants.

use std::future::pending;
use std::io::{self, IsTerminal as _};
use std::time::Duration;

use futures_util::future::OptionFuture;
use rt::os::{self, JobDeadline, JobEvent, JobHandle, PreparedJob, Signal, SuspendCause};
use tokio::process::Command;
use tokio::sync::watch;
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
    /// The deadline in force, if the job has one.
    deadline: Option<JobDeadline>,
    /// Receives later deadlines.
    extensions: Option<watch::Receiver<JobDeadline>>,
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
    /// The job's deadline was not extended in time.
    Overdue,
}

/// A job that is ready to start. A command makes it while it waits, so that the start takes less time.
pub struct WaitingJob {
    prepared: PreparedJob,
    program: String,
    input: ChildInput,
}

impl WaitingJob {
    /// Takes the arguments of [`Job::start`].
    pub fn new<T>(
        words: &[String],
        shell: bool,
        input: ChildInput,
        prepare: impl FnOnce(&mut Command) -> Result<T, String>,
    ) -> Result<(Self, T), String> {
        let words = program_words(words, shell);
        let program = words.first().ok_or(NO_PROGRAM)?.clone();
        let mut command = os::job_command(&words).ok_or(NO_PROGRAM)?;
        let result = prepare(command.stdin(input.stdio()))?;

        let prepared = PreparedJob::new(command).map_err(|error| format!("{program}: {error}"))?;
        Ok((Self { prepared, program, input }, result))
    }

    /// Returns `None` if the job must be prepared again.
    pub fn if_usable(mut self) -> Option<Self> {
        self.prepared.can_start().then_some(self)
    }

    /// Starts the program with further variables. With `extensions`, the job must end at the deadline in that
    /// channel. [`Job::supervise`] passes later deadlines on to the guard.
    pub async fn start(
        self,
        variables: &[(String, String)],
        mut extensions: Option<watch::Receiver<JobDeadline>>,
    ) -> Result<Job, String> {
        let Self { prepared, program, input } = self;
        let deadline = extensions.as_mut().map(|it| *it.borrow_and_update());
        let handle = prepared.start(variables, deadline).await;
        let mut handle = handle.map_err(|error| format!("{program}: {error}"))?;
        if matches!(input, ChildInput::Ours) && io::stdin().is_terminal() {
            handle.lend_terminal();
        }

        let input = PendingInput::new(input, handle.take_stdin());
        Ok(Job { handle, input, deadline, extensions })
    }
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
        let (waiting, prepared) = WaitingJob::new(words, shell, input, prepare)?;
        Ok((waiting.start(&[], None).await?, prepared))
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
            let overdue = self.deadline.map(|it| os::sleep_until_boot_time(it.terminate_at));
            let extended = self.extensions.as_mut().map(watch::Receiver::changed);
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
                // A program that has finished while the command was paused has done its work.
                event = self.input.write_during(self.handle.next_event()) => match event {
                    JobEvent::Finished(status) => return JobOutcome::Finished(outcome(status)),
                    JobEvent::Interrupted(_) if self.handle.is_expired() => return JobOutcome::Overdue,
                    JobEvent::Interrupted(status) => return JobOutcome::Interrupted(outcome(status)),
                    JobEvent::Suspend(cause) => cause,
                },
                Some(()) = OptionFuture::from(overdue) => return JobOutcome::Overdue,
                why = &mut revoked => return JobOutcome::Revoked(why),
                Some(Ok(())) = OptionFuture::from(extended) => {
                    self.extend();
                    continue;
                }
            };

            let suspended = self.handle.suspend(cause).await;
            if let Err(why) = confirm().await {
                self.handle.kill();
                return JobOutcome::Revoked(why);
            }
            if !self.extend() {
                self.handle.kill();
                return JobOutcome::Overdue;
            }
            if let Err(error) = suspended {
                return JobOutcome::Interrupted(Err(error.to_string()));
            }
            self.handle.resume().await;
        }
    }

    /// Puts the newest deadline in force. Returns false if it is too late for that.
    fn extend(&mut self) -> bool {
        let (Some(deadline), Some(extensions)) = (&mut self.deadline, &mut self.extensions) else {
            return true;
        };
        if os::boot_time() >= deadline.terminate_at {
            return false;
        }

        *deadline = *extensions.borrow_and_update();
        self.handle.extend(*deadline);
        true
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
            JobOutcome::Overdue => Some(Err("its deadline has passed".to_owned())),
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

    /// Asks all processes to end. Kills them after [`GRACE`], at the deadline, or after another SIGINT or
    /// SIGTERM. Fails if some remain.
    pub async fn end(&mut self, signals: Option<&mut Signals>) -> Result<(), String> {
        let overdue = self.deadline.map(|it| os::sleep_until_boot_time(it.kill_at));
        self.handle.terminate();
        tokio::select! {
            biased;
            () = self.wait_until_gone() => return Ok(()),
            Some(()) = OptionFuture::from(signals.map(Signals::interrupt)) => {}
            Some(()) = OptionFuture::from(overdue) => {}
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
