//! `init`: prepares a new cluster with TLS, encrypted gossip, and access control that denies by
//! default.
//!
//! Only a running cluster can create tokens. So `init` chooses their secrets and writes them into
//! the agents' configuration, and `init -finish` creates tokens with these secrets later.
//!
//! | module | contents |
//! |---|---|
//! | `cluster` | the servers and secrets of the new cluster, and the permissions of its tokens |
//! | `config` | the configuration of servers and client agents |
//! | `folders` | writes the configuration, the certificates and the administrator's files |
//! | `steps` | the commands that remain for the user |
//! | `finish` | creates the tokens in the running cluster |

mod cluster;
mod config;
mod finish;
mod folders;
mod steps;

use std::path::Path;
use std::time::Duration;

use self::cluster::NewCluster;
use super::console::flags::{Flag, Kind, ParsedArgs, flag};
use super::console::out;
use super::{Command, CommandResult, no_arguments};

/// Default of `-dir`.
const DIR: &str = "muster-cluster";
/// Default of `-wait`.
const WAIT: Duration = Duration::from_secs(60);

static FLAGS: &[Flag] = &[
    flag("dir", Kind::Value, "Directory for the folders. Default muster-cluster."),
    flag("datacenter", Kind::Value, "Name of the datacenter. Default dc1."),
    flag("finish", Kind::Bool, "Create the tokens of the agents, after the servers have started."),
    flag("wait", Kind::Value, "With -finish: how long to wait for the servers. Default 60s."),
];

pub(crate) const COMMAND: Command = Command {
    name: "init",
    summary: "Writes the files for a new cluster with TLS, a gossip key and access control.
The arguments are the IP addresses of the servers. The servers are named server-1, server-2 and so on,
unless a name precedes the address. The command creates a directory with a folder for each server, one
for client agents and one for the administrator, and prints the commands that remain.

    muster init 10.0.0.1 10.0.0.2 10.0.0.3
    muster init -datacenter=paris ada=10.0.0.1 bob=10.0.0.2 eve=10.0.0.3",
    arguments: "[<name>=]<address>…",
    flags: || FLAGS.to_vec(),
    client: false,
    run,
};

fn run(given: &ParsedArgs) -> CommandResult {
    let dir = given.get("dir").filter(|dir| !dir.is_empty()).unwrap_or(DIR);
    if given.is("finish") {
        no_arguments(given)?;
        return finish::run(Path::new(dir), given.duration("wait")?.unwrap_or(WAIT));
    }
    let cluster = NewCluster::new(given.get("datacenter").unwrap_or("dc1"), &given.rest)?;
    folders::create(Path::new(dir), &cluster)?;
    out::lines(steps::text(dir, &cluster).lines());
    Ok(())
}
