//! Runs the health checks of this node. The definitions and results of the checks, and the TTL
//! checks, belong to [`crate::local`].
//!
//! | module | what |
//! |---|---|
//! | `threshold` | counts consecutive results before a status changes (no I/O) |
//! | `first_runs` | decides how soon a new check runs again (no I/O) |
//! | `schedule` | decides when each check runs next (no I/O) |
//! | `queues` | limits how many checks run at once (no I/O) |
//! | `interruptions` | interrupts probes that seem to hang while other checks wait (no I/O) |
//! | `tcp`, `udp`, `http`, `http2`, `grpc`, `database` | probes of servers |
//! | `command`, `docker`, `os_service` | probes that run a program |
//! | `dial`, `stream` | name lookups and connections, with or without TLS |
//! | `alias` | watches the targets of alias checks |
//! | `instances` | lends the probes to the leader, for Nacos's persistent instances |
//! | `runner` | schedules and runs all checks of the node |

mod alias;
mod command;
mod database;
mod dial;
mod docker;
#[cfg(test)]
mod fake;
mod first_runs;
mod grpc;
mod http;
mod http2;
mod instances;
mod interruptions;
mod os_service;
mod queues;
mod runner;
mod schedule;
mod stream;
mod tcp;
mod threshold;
mod udp;
mod unit_limits;

pub(crate) use command::{read_until_exit, wait_for_exit};
pub(crate) use docker::{DockerClient, DockerError, DockerStream};
pub use instances::InstanceProbes;
pub(crate) use queues::ProbeFiles;
pub(crate) use runner::run;

use model::row::Status;
use tokio::time::error::Elapsed;

use crate::local::status::output;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProbeResult {
    /// Status that the probe found, before thresholds are applied.
    pub(crate) status: Status,
    /// Output of the check, already truncated to its limit.
    pub(crate) output: String,
    /// True if the result takes effect immediately, whatever the thresholds are.
    pub(crate) final_word: bool,
}

impl ProbeResult {
    pub(crate) fn new(status: Status, output: String) -> Self {
        Self { status, output, final_word: false }
    }

    /// Like [`Self::new`], but keeps only the first `limit` bytes of the output.
    fn cut(status: Status, output: &str, limit: usize) -> Self {
        Self::new(status, output::head(output, limit).to_owned())
    }
}

/// Returns the error of a probe that has reached its time limit.
fn late<T>(_: Elapsed) -> Result<T, String> {
    Err("i/o timeout".to_owned())
}
