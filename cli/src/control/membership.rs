//! `join`, `leave`, `force-leave` and `reload`: control the agent.

use client::BlockingClient;
use client::identity::TargetAgent;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, input, no_arguments, out};
use reqwest::Method;

static WAN: Flag = flag("wan", Kind::Bool, "Use the WAN pool instead of the LAN pool.");
static PRUNE: Flag = flag("prune", Kind::Bool, "Also remove the member from the list immediately.");

pub(crate) const COMMANDS: [Command; 4] = [
    Command {
        name: "join",
        summary: "Makes the agent join the cluster at the given addresses.",
        arguments: "<address>…",
        flags: || vec![WAN],
        client: true,
        run: join,
    },
    Command {
        name: "leave",
        summary: "Makes the agent leave the cluster and stop.
Of several addresses, it uses the first. On a terminal, it names the node and asks.",
        arguments: "",
        flags: || vec![input::YES],
        client: true,
        run: leave,
    },
    Command {
        name: "force-leave",
        summary: "Marks a failed member as left.",
        arguments: "<node>",
        flags: || vec![PRUNE, WAN],
        client: true,
        run: force_leave,
    },
    Command {
        name: "reload",
        summary: "Makes the agent reload its configuration.",
        arguments: "",
        flags: Vec::new,
        client: true,
        run: reload,
    },
];

fn join(given: &ParsedArgs) -> CommandResult {
    if given.rest.is_empty() {
        return Err("give at least one address to join".into());
    }
    let agent = TargetAgent::First.connect(given)?;
    let query: &[(&str, &str)] = if given.is("wan") { &[("wan", "1")] } else { &[] };
    let mut joined = 0_usize;
    for address in &given.rest {
        let path = client::path("/v1/agent/join", address);
        match agent.put(&path, query, None) {
            Ok(_) => joined += 1,
            Err(error) => out::error(format!("Error joining address '{address}': {error}")),
        }
    }
    if joined == 0 {
        return Err("Failed to join any nodes.".into());
    }
    out::line(format!("Successfully joined cluster by contacting {joined} nodes."));
    Ok(())
}

fn leave(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let agent = TargetAgent::First.connect(given)?;
    if input::is_interactive() && !given.is("yes") {
        let target = TargetAgent::First.describe(&agent);
        if input::user_declines(&format!("Take {target} out of the cluster, and stop it?")) {
            return Err("the agent was not stopped".into());
        }
    }

    agent.put("/v1/agent/leave", &[], None)?;
    out::line("Graceful leave complete");
    Ok(())
}

fn force_leave(given: &ParsedArgs) -> CommandResult {
    let [name] = given.rest.as_slice() else {
        return Err("name exactly one node".into());
    };
    let mut query = Vec::new();
    if given.is("prune") {
        query.push(("prune", ""));
    }
    if given.is("wan") {
        query.push(("wan", ""));
    }
    let path = client::path("/v1/agent/force-leave", name);
    BlockingClient::new(given)?.put(&path, &query, None)?;
    Ok(())
}

fn reload(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let response = TargetAgent::First.connect(given)?.call(
        Method::PUT,
        "/v1/agent/reload",
        &[],
        Some(Vec::new()),
    );
    let response = response?.accepted()?;
    out::line("Configuration reload triggered");
    if let Some(settings) = response.header("X-Muster-Needs-Restart") {
        out::error(format!("warning: these settings take effect only after a restart: {settings}"));
    }
    Ok(())
}
