//! Gives `init` the list of the adapters, which only the binary has.

use cli::init::{self, AdapterPort};
use cmdline::flags::ParsedArgs;
use cmdline::{Command, CommandResult};

use crate::protocols::ADAPTERS;

pub(super) const COMMAND: Command = init::command(run);

fn run(given: &ParsedArgs) -> CommandResult {
    let adapters: Vec<AdapterPort> = ADAPTERS
        .iter()
        .map(|it| AdapterPort { name: it.protocol().name(), port: it.usual_port() })
        .collect();
    init::run(given, &adapters)
}
