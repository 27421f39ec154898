//! Runs the program of a check or reload command, for the agent or for `muster template render`.

use std::io;
use std::process::ExitStatus;

use rt::os::{
    self, CapturedGroup, JobEvent, JobHandle, OutputPipe, PreparedJob, ProgramLaunch, Signal,
    SignalListener, SuspendCause,
};

use crate::checks;
use crate::local::status::output::OutputTail;

/// The kind of process that runs the commands of a template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommandParent {
    /// The agent. Its programs have no terminal.
    Agent,
    /// A command of the user. Its programs can use the terminal, and end with it.
    Foreground,
}

/// A running program. Dropping it kills the program with the processes that it has started.
pub(super) enum RunningProgram {
    OfAgent(Box<CapturedGroup>),
    Foreground(Box<JobHandle>),
}

impl RunningProgram {
    /// Starts a program. `variables` are set in its environment, or removed if they have no value.
    pub(super) async fn start(
        parent: CommandParent,
        words: &[String],
        variables: Vec<(String, Option<String>)>,
    ) -> io::Result<(Self, OutputPipe)> {
        let launch = ProgramLaunch { words: words.to_vec(), variables, has_input: false };
        if parent == CommandParent::Agent {
            let (group, output) = launch.start().await?;
            return Ok((Self::OfAgent(Box::new(group)), output));
        }

        let (command, output) = launch.command(os::job_command)?;
        let job = PreparedJob::new(command)?.start(&[], None).await?;
        Ok((Self::Foreground(Box::new(job)), output))
    }

    /// Reads the output until the program has ended.
    pub(super) async fn wait(
        self,
        output: &mut OutputPipe,
        tail: &mut OutputTail,
    ) -> io::Result<ExitStatus> {
        match self {
            Self::OfAgent(mut group) => checks::wait_for_exit(&mut group, output, tail).await,
            Self::Foreground(job) => {
                checks::read_until_exit(wait_for_job(*job), output, tail).await
            }
        }
    }
}

async fn wait_for_job(mut job: JobHandle) -> io::Result<ExitStatus> {
    let mut signals = SignalListener::unless_ignored(&[Signal::Suspend])?;
    loop {
        let event = tokio::select! {
            biased;
            _ = signals.next() => JobEvent::Suspend(SuspendCause::SignalToCommand),
            event = job.next_event() => event,
        };

        match event {
            JobEvent::Finished(status) => {
                job.release().await;
                return Ok(status);
            }
            JobEvent::Interrupted(status) => return Ok(status),
            JobEvent::Suspend(cause) => job.suspend(cause).await?,
        }
        job.resume().await;
    }
}
