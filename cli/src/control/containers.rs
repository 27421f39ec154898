//! `containers status`: shows what an agent has registered for the containers of its node.

use client::identity::TargetAgent;
use cmdline::flags::ParsedArgs;
use cmdline::{Command, CommandResult, FORMAT, no_arguments, out, wants_json};
use serde::Deserialize;
use serde_json::Value;

pub(crate) const COMMAND: Command = Command {
    name: "containers status",
    summary: "Shows the services of each container, or why it has none.

The exit code is 1 if the agent registers no containers, or cannot reach Docker.",
    arguments: "",
    flags: || vec![FORMAT],
    client: true,
    run,
};

/// Number of digits by which Docker's own commands show the id of a container.
const ID_DIGITS: usize = 12;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Registration {
    enabled: bool,
    error: String,
    containers: Vec<Container>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Container {
    #[serde(rename = "ID")]
    id: String,
    name: String,
    status: String,
    services: Vec<Service>,
    reasons: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Service {
    name: String,
    address: std::net::IpAddr,
    port: u16,
}

fn run(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let body: Value =
        TargetAgent::FirstThatResponds.connect(given)?.get("/v1/agent/containers", &[])?;
    let found = Registration::deserialize(&body)
        .map_err(|error| format!("unexpected response of the agent: {error}"))?;
    if json {
        out::value(&body);
    } else if !found.containers.is_empty() {
        print(&found.containers);
    } else if found.enabled && found.error.is_empty() {
        out::notice(["No container runs."]);
    }
    if !found.enabled {
        return Err("this agent registers no containers; set containers { enabled = true }".into());
    }
    if !found.error.is_empty() {
        return Err(format!("{}; the services stay as they are", found.error).into());
    }
    Ok(())
}

/// Prints a table with one line for each service and each reason.
fn print(containers: &[Container]) {
    let mut rows = Vec::new();
    for container in containers {
        let services = container.services.iter().map(|service| {
            let address = std::net::SocketAddr::new(service.address, service.port);
            format!("{} at {address}", service.name)
        });
        let id = container.id.chars().take(ID_DIGITS).collect();
        let mut head = [container.name.clone(), id, container.status.clone()];
        for detail in services.chain(container.reasons.iter().cloned()) {
            rows.push(std::mem::take(&mut head).into_iter().chain([detail]).collect());
        }
    }
    out::print_table(&["Container", "ID", "Status", "Details"], rows);
}
