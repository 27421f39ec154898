//! Starts the programs of an agent, such as checks and handlers, and captures their output.

use std::io;
use std::process::Stdio;

use tokio::process::Command;

use super::{OutputPipe, ProcessGroup};

cfg_select! {
    target_os = "linux" => {
        pub use super::unix::vfork::CapturedLeader;
        use super::unix::vfork::start;
    }
    _ => {
        /// The first process of a [`CapturedGroup`].
        pub type CapturedLeader = tokio::process::Child;

        async fn start(launch: ProgramLaunch) -> io::Result<(CapturedGroup, OutputPipe)> {
            let runtime = tokio::runtime::Handle::current();
            let started = crate::on_thread("programs", move || {
                let _runtime = runtime.enter();
                let (command, output) = launch.command(super::command)?;
                Ok((ProcessGroup::start(command)?, output))
            });
            started.await?
        }
    }
}

/// A running program that [`ProgramLaunch::start`] has started.
pub type CapturedGroup = ProcessGroup<CapturedLeader>;

/// A program to start. Both its outputs go into one pipe.
#[derive(Debug, Clone, Default)]
pub struct ProgramLaunch {
    /// The program and its arguments.
    pub words: Vec<String>,
    /// Variables that are set in its environment, or removed if they have no value.
    pub variables: Vec<(String, Option<String>)>,
    /// Whether its input is a pipe. Otherwise the input is empty.
    pub has_input: bool,
}

impl ProgramLaunch {
    /// Describes a program without input, which inherits the environment.
    pub fn new(words: Vec<String>) -> Self {
        Self { words, ..Self::default() }
    }

    /// Starts the program as the leader of a group without a terminal. That happens on a separate thread,
    /// because the start blocks as long as the program's disk does not respond.
    ///
    /// The caller must limit how many programs run at once.
    pub async fn start(self) -> io::Result<(CapturedGroup, OutputPipe)> {
        start(self).await
    }

    /// Returns the command that `build` makes of the words, with the variables, the input and the output.
    pub fn command(
        self,
        build: fn(&[String]) -> Option<Command>,
    ) -> io::Result<(Command, OutputPipe)> {
        let mut command = build(&self.words).ok_or_else(no_program)?;
        for (name, value) in self.variables {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }

        command.stdin(if self.has_input { Stdio::piped() } else { Stdio::null() });
        let output = OutputPipe::attach(&mut command)?;
        Ok((command, output))
    }
}

pub(super) fn no_program() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, "no program is given")
}
