//! The file of the audit log. It has a queue and a thread, and is rotated, like the log file.

use std::fmt;
use std::io;
use std::sync::Arc;

use agent::problems::process as problems;
use cmdline::escape;
use rt::Clock;
use server::AuditSink;
use tracing::Level;

use super::file::{FileSettings, LogFile};
use super::outputs::{self, FINISH_MAX};
use super::queue::LogQueue;

/// Puts the server's lines into the queue of the file.
pub(super) struct AuditFile(Arc<LogQueue>);

impl AuditFile {
    /// Starts the thread that writes the file.
    pub(super) fn start(settings: FileSettings) -> io::Result<Self> {
        outputs::start("audit", &problems::AUDIT_LOG, LogFile::new(settings, Clock::system()))
            .map(Self)
    }

    /// Opens the file again, because a program such as logrotate may have renamed it.
    pub(super) fn reopen(&self) {
        self.0.reopen();
    }

    /// Waits for a limited time until all lines are written, and ends the thread.
    pub(super) fn finish(&self) {
        self.0.close();
        self.0.wait_until_written(FINISH_MAX);
    }
}

impl AuditSink for AuditFile {
    fn write(&self, line: &str) {
        if self.0.push(Level::INFO, &format!("{}\n", escape::json(line))) {
            tracing::warn!(
                "the audit log is written too slowly, so lines are missing there; the metric \
                 `muster_log_lost` counts them"
            );
        }
    }
}

impl fmt::Debug for AuditFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("AuditFile").finish_non_exhaustive()
    }
}
