//! `muster sync files`: copies configuration files from git or from another cluster.
//!
//! | module | contents |
//! |---|---|
//! | `git`, `cluster` | the two kinds of source, each with the loop that follows it |
//! | `record`, `mark` | the files of both sides; the end of a comment that marks a release as a copy |
//! | `plan` | decides what to write (no I/O) |
//! | `centre` | reads the configuration centre of a cluster |
//! | `target` | brings the apps of this cluster up to date, and reports what is left |

mod centre;
mod cluster;
mod git;
mod mark;
mod plan;
mod record;
mod target;

use std::time::Duration;

use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult};

use crate::driver::{self, SyncDriver};

const INTERVAL: Duration = Duration::from_secs(10);
const INTERVAL_RANGE: (Duration, Duration) =
    (Duration::from_millis(100), Duration::from_secs(86_400));

pub(crate) const COMMAND: Command = Command {
    name: "sync files",
    summary: "Keeps copies of the configuration files of a git repository or of another cluster.

The address is git+https://HOST/PATH, git+ssh://USER@HOST/PATH, git+file:///PATH or muster://HOST:PORT.
In a repository, the first folder of a path is the app, and files at the top belong to the app application.
If the address is that of -http-addr, as with -from-datacenter, the source gets the token of the command.",
    arguments: "ADDRESS",
    flags: || driver::flags(&[FLAGS, git::FLAGS, cluster::FLAGS].concat()),
    client: true,
    run: |given| client::run(run(given)),
};

static FLAGS: &[Flag] = &[
    flag("interval", Kind::Value, "Time between two comparisons with the source. Default: 10s."),
    flag(
        "adopt",
        Kind::Bool,
        "Take over the files and keys that exist here already, unless another sync has made them.",
    ),
];

/// The flags that both kinds of source have.
#[derive(Clone, Copy)]
struct SharedOptions {
    interval: Duration,
    adopts: bool,
}

async fn run(given: &ParsedArgs) -> CommandResult {
    let address = SyncDriver::address(given)?;
    let interval = given.duration("interval")?.unwrap_or(INTERVAL);
    if !(INTERVAL_RANGE.0..=INTERVAL_RANGE.1).contains(&interval) {
        return Err("-interval must be between 100ms and 24h".into());
    }
    let options = SharedOptions { interval, adopts: given.is("adopt") };
    let refuse = |others: &[Flag]| match others.iter().find(|it| given.get(it.name).is_some()) {
        Some(flag) => Err(format!("-{} cannot be used with this kind of address", flag.name)),
        None => Ok(()),
    };
    match address.split_once("://").map(|(scheme, _)| scheme) {
        Some("git+https" | "git+http" | "git+ssh" | "git+file") => {
            refuse(cluster::FLAGS)?;
            git::run(given, address, options).await
        }
        Some("muster" | "muster+https") => {
            refuse(git::FLAGS)?;
            cluster::run(given, address, options).await
        }
        _ => {
            Err("the address must begin with git+https://, git+ssh://, git+file:// or muster://"
                .into())
        }
    }
}
