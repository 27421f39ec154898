//! Runs the program of a command in a job object, which has all its descendants. All processes of a console can
//! use it, and none is ever suspended.

use std::io;
use std::os::windows::process::ExitStatusExt as _;
use std::process::ExitStatus;

use tokio::process::{Child, ChildStdin, Command};

use super::process::{GroupHandle, command};
use super::unsupported;
use crate::os::{JobDeadline, JobEvent, Signal, SuspendCause};

/// Builds the command for a program and its arguments. It needs no guard.
pub fn job_command(words: &[String]) -> Option<Command> {
    command(words)
}

/// Does nothing.
pub fn suspend_process() {}

/// A running job. Dropping this value kills it, and so does the death of this process.
pub struct JobHandle {
    program: Child,
    group: GroupHandle,
    is_released: bool,
}

/// A job that has not started. There is nothing to prepare.
pub struct PreparedJob(Command);

impl PreparedJob {
    /// Keeps a command from [`job_command`].
    pub fn new(command: Command) -> io::Result<Self> {
        Ok(Self(command))
    }

    /// Returns true.
    pub fn can_start(&mut self) -> bool {
        true
    }

    /// Ignores the deadline, because there is no guard. The command alone enforces it.
    pub async fn start(
        mut self,
        variables: &[(String, String)],
        _deadline: Option<JobDeadline>,
    ) -> io::Result<JobHandle> {
        let (program, group) = GroupHandle::spawn_tied(self.0.envs(variables.iter().cloned()))?;
        Ok(JobHandle { program, group, is_released: false })
    }
}

impl JobHandle {
    /// Does nothing.
    pub fn extend(&mut self, _deadline: JobDeadline) {}

    /// Returns false, because there is no guard.
    pub fn is_expired(&self) -> bool {
        false
    }

    /// Returns the process id of the program.
    pub fn id(&self) -> u32 {
        self.group.id()
    }

    /// Returns the pipe to the program's standard input, if it has one.
    pub fn take_stdin(&mut self) -> Option<ChildStdin> {
        self.program.stdin.take()
    }

    /// Returns true, because the job shares the console.
    pub fn lend_terminal(&mut self) -> bool {
        true
    }

    /// Waits until the program has ended. A killed program looks like one that has failed.
    pub async fn next_event(&mut self) -> JobEvent {
        match self.program.wait().await {
            Ok(status) => JobEvent::Finished(status),
            Err(_) => JobEvent::Interrupted(ExitStatus::from_raw(1)),
        }
    }

    /// Fails, because there are no signals.
    pub fn signal_program(&mut self, _signal: Signal) -> io::Result<()> {
        Err(unsupported("Windows has no signals"))
    }

    /// Does nothing.
    pub async fn suspend(&mut self, _cause: SuspendCause) -> io::Result<()> {
        Ok(())
    }

    /// Does nothing.
    pub async fn resume(&mut self) {}

    /// Sends Ctrl-Break to all processes. [`JobHandle::is_alive`] shows a failure.
    pub fn terminate(&self) {
        let _ = self.group.terminate();
    }

    /// Kills all processes. [`JobHandle::is_alive`] shows a failure.
    pub fn kill(&self) {
        let _ = self.group.kill();
    }

    /// Returns whether the job still has a process.
    pub fn is_alive(&mut self) -> bool {
        self.group.is_alive()
    }

    /// Lets the processes that the program has left behind keep running.
    pub async fn release(mut self) {
        self.is_released = true;
    }
}

impl Drop for JobHandle {
    fn drop(&mut self) {
        if !self.is_released {
            self.kill();
        }
    }
}
