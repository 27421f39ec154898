//! Lends the terminal of a command to its job.
//!
//! Only one process group can use a terminal. The command's group may also have a script that has started
//! it, or a pager that reads its output. So the job gets the terminal only when it needs it.

use std::fs::File;
use std::future::pending;
use std::io;

use rustix::process::{Pid, Signal, getpgrp, kill_current_process_group, test_kill_process_group};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr, tcsetpgrp};
use tokio::signal::unix;

use super::super::signals::{SignalOverride, listen_unless_ignored};
use super::super::terminal::open_keyboard;
use super::processes::Descendants;

/// The controlling terminal. While this value exists, the terminal does not stop this process.
pub(super) struct SharedTerminal {
    file: File,
    /// The job's process group.
    group: Pid,
    job: Descendants,
    /// The settings from before the job got the terminal for the first time.
    settings: Option<Termios>,
    is_lent: bool,
    /// Receives SIGTTIN, which says that another process of our group wants to read.
    readers: Option<unix::Signal>,
    _writes: SignalOverride,
}

impl SharedTerminal {
    /// Returns `None` if this process has no terminal. Call this after the job has started, because it would
    /// inherit an ignored signal.
    pub(super) fn open(group: Pid, job: Descendants) -> io::Result<Option<Self>> {
        let Ok(file) = open_keyboard() else { return Ok(None) };
        Ok(Some(Self {
            file,
            group,
            job,
            settings: None,
            is_lent: false,
            readers: listen_unless_ignored(Signal::TTIN)?,
            _writes: SignalOverride::ignore(Signal::TTOU),
        }))
    }

    /// Gives the terminal to the job. Returns false if this process runs in the background.
    pub(super) fn lend(&mut self) -> bool {
        if tcgetpgrp(&self.file) == Ok(getpgrp()) {
            self.settings = self.settings.take().or_else(|| tcgetattr(&self.file).ok());
            self.is_lent = tcsetpgrp(&self.file, self.group).is_ok();
        }
        self.is_with_job()
    }

    /// Whether the job has ever had the terminal.
    pub(super) fn was_lent(&self) -> bool {
        self.settings.is_some()
    }

    /// Takes the terminal from the job. Returns false if the job does not have it.
    pub(super) fn take_back(&mut self) -> bool {
        let is_taken = self.is_with_job() && tcsetpgrp(&self.file, getpgrp()).is_ok();
        self.is_lent = false;
        if is_taken {
            // Continue the processes that have been stopped for using the terminal meanwhile.
            let _ = kill_current_process_group(Signal::CONT);
        }
        is_taken
    }

    /// Restores the settings, which a killed program cannot do.
    pub(super) fn restore_settings(&self) {
        if let Some(settings) = &self.settings
            && tcgetpgrp(&self.file) == Ok(getpgrp())
        {
            // If this fails, the terminal is gone.
            let _ = tcsetattr(&self.file, OptionalActions::Now, settings);
        }
    }

    /// Takes the terminal back whenever another process of our group wants to read. Never returns.
    pub(super) async fn serve_own_group(&mut self) {
        while let Some(readers) = &mut self.readers
            && readers.recv().await.is_some()
        {
            self.take_back();
        }
        pending().await
    }

    /// The job may have passed the terminal on to another of its groups, which may have ended since.
    fn is_with_job(&self) -> bool {
        let Ok(owner) = tcgetpgrp(&self.file) else { return false };
        let is_member =
            || self.job.list().into_iter().flatten().any(|it| it.group == owner.as_raw_pid());
        let has_ended = || test_kill_process_group(owner) == Err(rustix::io::Errno::SRCH);
        owner == self.group || self.is_lent && (has_ended() || is_member())
    }
}
