//! `info`: shows status and statistics of the agent.

use client::identity::TargetAgent;
use cmdline::flags::ParsedArgs;
use cmdline::{Command, CommandResult, no_arguments, out};

pub(crate) const COMMAND: Command = Command {
    name: "info",
    summary: "Shows status and statistics of the agent.",
    arguments: "",
    flags: Vec::new,
    client: true,
    run,
};

fn run(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let agent = TargetAgent::FirstThatResponds.connect(given)?;
    for (group, facts) in agent.read(agent.agent_self())?.stats {
        out::line(format!("{group}:"));
        for (name, value) in facts {
            out::line(format!("\t{name} = {value}"));
        }
    }
    Ok(())
}
