//! `operator raft reset`: moves the damaged Raft log of a stopped server aside.

use std::path::Path;

use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, no_arguments, out};

use crate::config::data_dir;

static DATA_DIR: Flag = flag("data-dir", Kind::Value, "Data directory of the stopped server.");
static FORCE: Flag = flag(
    "force",
    Kind::Bool,
    "Reset the log even if it is not damaged. Another server must have its data.",
);

pub(crate) const COMMAND: Command = Command {
    name: "operator raft reset",
    summary: "Moves a damaged Raft log aside, so that the server can rejoin as a new one.",
    arguments: "",
    flags: || vec![DATA_DIR, FORCE],
    client: false,
    run,
};

fn run(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let Some(dir) = given.get("data-dir").filter(|dir| !dir.is_empty()) else {
        return Err("give the data directory of the stopped server with -data-dir".into());
    };
    let dir = Path::new(dir);
    if !dir.is_dir() {
        return Err(format!("{} is not a directory", dir.display()).into());
    }
    // Keep the lock until the end, so that no agent can start in the meantime.
    let _lock = data_dir::lock(dir)?;
    let done = server::raft::reset(dir, given.is("force")).map_err(|error| error.to_string())?;
    match &done.damage {
        Some(damage) => out::line(format!("Damage found: {damage}")),
        None => out::line("No damage found; reset because of -force."),
    }
    out::line(format!("The log was moved to {}", done.aside.display()));
    if let Some(id) = done.retired {
        out::line(format!("Node id {id} is retired; the server gets a new id at its next start."));
    }
    out::line(
        "Start the agent again with -retry-join. The leader then adds this server under its old \
         name, sends it all data, and makes it a voter when it has caught up.",
    );
    out::line(
        "Until then, this server does not vote, and its old id counts as a server that is down: \
         the other servers must have a majority without it.",
    );
    Ok(())
}
