//! `info`: shows status and statistics of the agent.

use std::collections::BTreeMap;

use client::identity::TargetAgent;
use cmdline::flags::ParsedArgs;
use cmdline::{Command, CommandResult, no_arguments, out};
use serde::Deserialize;

pub(crate) const COMMAND: Command = Command {
    name: "info",
    summary: "Shows status and statistics of the agent.",
    arguments: "",
    flags: Vec::new,
    client: true,
    run,
};

#[derive(Deserialize)]
struct Myself {
    #[serde(rename = "Stats")]
    stats: BTreeMap<String, BTreeMap<String, String>>,
}

fn run(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let myself: Myself =
        TargetAgent::FirstThatResponds.connect(given)?.get("/v1/agent/self", &[])?;
    for (group, facts) in &myself.stats {
        out::line(format!("{group}:"));
        for (name, value) in facts {
            out::line(format!("\t{name} = {value}"));
        }
    }
    Ok(())
}
