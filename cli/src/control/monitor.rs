//! `monitor`: shows the log of the agent while it is written.

use std::pin::pin;

use client::BlockingClient;
use client::identity::TargetAgent;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, Failure, no_arguments, out, signals};
use reqwest::Method;

static FLAGS: &[Flag] = &[
    flag("log-level", Kind::Value, "trace, debug, info, warn or error. Default info."),
    flag("log-json", Kind::Bool, "Show one JSON object per line."),
];

pub(crate) const COMMAND: Command = Command {
    name: "monitor",
    summary: "Shows the log of the agent while it is written.
The level may be more detailed than that of the agent's own log. If lines are written faster than
this command can show them, some are left out.

    muster monitor -log-level=debug

Exit code: 0 after an interrupt, 1 if the agent ended the connection.",
    arguments: "",
    flags: || FLAGS.to_vec(),
    client: true,
    run,
};

/// Message at the end of the log, in Consul's wording.
const ENDED: [&str; 2] = [
    "Remote side ended the monitor! This usually means that the",
    "remote side has exited or crashed.",
];

fn run(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let agent = TargetAgent::FirstThatResponds.connect(given)?;
    agent.run(follow(&agent, given))
}

/// Copies the log to the standard output until a signal arrives or the agent closes the connection.
async fn follow(agent: &BlockingClient, given: &ParsedArgs) -> CommandResult {
    let mut query = vec![("loglevel", given.get("log-level").unwrap_or("INFO"))];
    if given.is("log-json") {
        query.push(("logjson", ""));
    }
    let mut interrupted = pin!(signals::interrupted());
    let started = tokio::select! {
        biased;
        listening = &mut interrupted => return listening.map_err(Failure::Message),
        started = agent.request(Method::GET, "/v1/agent/monitor").query(&query).stream() => started,
    };
    let mut log =
        started.map_err(|error| Failure::Verbatim(format!("Error starting monitor: {error}")))?;
    loop {
        let line = tokio::select! {
            biased;
            listening = &mut interrupted => return listening.map_err(Failure::Message),
            line = log.line() => line,
        };
        let Ok(line) = line else {
            out::errors(ENDED);
            return Err(Failure::Code(1));
        };
        // Escape the log here too, because not every agent does. This needs whole lines.
        let lines = String::from_utf8_lossy(&line).into_owned();
        match given.is("log-json") {
            true => out::json(lines),
            false => out::lines(lines.lines()),
        }
        out::written()?;
    }
}
