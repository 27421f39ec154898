//! `operator autopilot`: shows the health of the servers, and shows and changes the settings by
//! which the leader manages them.

use std::collections::BTreeMap;

use client::BlockingClient;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag, invalid, parse_bool};
use cmdline::{Command, CommandResult, FORMAT, Failure, no_arguments, out, wants_json};
use model::text::duration::GoDuration;
use reqwest::Method;
use serde::{Deserialize, Serialize};

const CONFIGURATION: &str = "/v1/operator/autopilot/configuration";

static SET: [Flag; 8] = [
    flag(
        "cleanup-dead-servers",
        Kind::Value,
        "true or false: remove failed servers automatically.",
    ),
    flag(
        "max-trailing-logs",
        Kind::Value,
        "Maximum number of log entries by which a healthy server may trail the leader.",
    ),
    flag(
        "min-quorum",
        Kind::Value,
        "Minimum number of voters that must remain when failed servers are removed.",
    ),
    flag(
        "last-contact-threshold",
        Kind::Value,
        "Time without contact with the leader after which a server is unhealthy.",
    ),
    flag(
        "server-stabilization-time",
        Kind::Value,
        "How long a new server must be healthy before it becomes a voter.",
    ),
    flag("redundancy-zone-tag", Kind::Value, "Stored, but has no effect."),
    flag("disable-upgrade-migration", Kind::Value, "Stored, but has no effect."),
    flag("upgrade-version-tag", Kind::Value, "Stored, but has no effect."),
];

pub(crate) const COMMANDS: [Command; 3] = [
    Command {
        name: "operator autopilot get-config",
        summary: "Shows autopilot's configuration.",
        arguments: "",
        flags: Vec::new,
        client: true,
        run: get_config,
    },
    Command {
        name: "operator autopilot set-config",
        summary: "Changes the given settings of autopilot's configuration.",
        arguments: "",
        flags: || SET.to_vec(),
        client: true,
        run: set_config,
    },
    Command {
        name: "operator autopilot state",
        summary: "Shows the health of the servers, as autopilot sees it.",
        arguments: "",
        flags: || vec![FORMAT],
        client: true,
        run: state,
    },
];

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AutopilotConfiguration {
    cleanup_dead_servers: bool,
    last_contact_threshold: String,
    max_trailing_logs: u64,
    min_quorum: u64,
    server_stabilization_time: String,
    redundancy_zone_tag: String,
    disable_upgrade_migration: bool,
    upgrade_version_tag: String,
    modify_index: u64,
}

fn read(agent: &BlockingClient) -> Result<AutopilotConfiguration, Failure> {
    agent.get(CONFIGURATION, &[]).map_err(|error| {
        Failure::Verbatim(format!("Error querying Autopilot configuration: {error}"))
    })
}

fn get_config(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let found = read(&BlockingClient::new(given)?)?;
    out::line(format!("CleanupDeadServers = {}", found.cleanup_dead_servers));
    out::line(format!("LastContactThreshold = {}", found.last_contact_threshold));
    out::line(format!("MaxTrailingLogs = {}", found.max_trailing_logs));
    out::line(format!("MinQuorum = {}", found.min_quorum));
    out::line(format!("ServerStabilizationTime = {}", found.server_stabilization_time));
    out::line(format!("RedundancyZoneTag = {:?}", found.redundancy_zone_tag));
    out::line(format!("DisableUpgradeMigration = {}", found.disable_upgrade_migration));
    out::line(format!("UpgradeVersionTag = {:?}", found.upgrade_version_tag));
    Ok(())
}

/// Number of attempts at a change. An attempt fails if another client writes between our read and
/// our write.
const ATTEMPTS: usize = 3;

fn set_config(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let agent = BlockingClient::new(given)?;
    for _ in 0..ATTEMPTS {
        let mut row = read(&agent)?;
        change(given, &mut row)?;
        if write(&agent, &row)? {
            out::line("Configuration updated!");
            return Ok(());
        }
    }
    out::line("Configuration could not be atomically updated, please try again");
    Err(Failure::Code(1))
}

/// Applies the flags to the configuration.
fn change(given: &ParsedArgs, row: &mut AutopilotConfiguration) -> CommandResult {
    let bool = |name: &str, to: &mut bool| -> CommandResult {
        if let Some(text) = given.get(name) {
            *to = parse_bool(text).ok_or_else(|| invalid(text, name, "use true or false"))?;
        }
        Ok(())
    };
    let duration = |name: &str, to: &mut String| -> CommandResult {
        if let Some(text) = given.get(name) {
            let parsed = GoDuration::parse(text);
            *to = parsed.map_err(|error| invalid(text, name, &error.to_string()))?.to_string();
        }
        Ok(())
    };
    let text = |name: &str, to: &mut String| {
        if let Some(text) = given.get(name) {
            text.clone_into(to);
        }
    };
    bool("cleanup-dead-servers", &mut row.cleanup_dead_servers)?;
    bool("disable-upgrade-migration", &mut row.disable_upgrade_migration)?;
    duration("last-contact-threshold", &mut row.last_contact_threshold)?;
    duration("server-stabilization-time", &mut row.server_stabilization_time)?;
    text("redundancy-zone-tag", &mut row.redundancy_zone_tag);
    text("upgrade-version-tag", &mut row.upgrade_version_tag);
    row.max_trailing_logs = given.number("max-trailing-logs")?.unwrap_or(row.max_trailing_logs);
    row.min_quorum = given.number("min-quorum")?.unwrap_or(row.min_quorum);
    Ok(())
}

/// Writes the configuration if it has not changed since it was read. Returns whether it was
/// written.
fn write(agent: &BlockingClient, row: &AutopilotConfiguration) -> Result<bool, Failure> {
    let failed = |error: &dyn std::fmt::Display| {
        Failure::Verbatim(format!("Error setting Autopilot configuration: {error}"))
    };
    let index = row.modify_index.to_string();
    let body = serde_json::to_vec(row).map_err(|error| failed(&error))?;
    let answer =
        agent.put(CONFIGURATION, &[("cas", &index)], Some(body)).map_err(|error| failed(&error))?;
    Ok(client::parse(&answer)?)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AutopilotState {
    healthy: bool,
    failure_tolerance: u64,
    optimistic_failure_tolerance: u64,
    servers: BTreeMap<String, AutopilotServer>,
    leader: String,
    voters: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AutopilotServer {
    name: String,
    address: String,
    version: String,
    status: String,
    node_type: String,
    node_status: String,
    healthy: bool,
    last_contact: String,
    last_term: u64,
    last_index: u64,
    #[serde(default)]
    meta: BTreeMap<String, String>,
}

fn state(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let body = BlockingClient::new(given)?
        .ok(Method::GET, "/v1/operator/autopilot/state", &[], None)
        .map_err(|error| Failure::Verbatim(format!("Error querying Autopilot state: {error}")))?;
    if json {
        out::json(model::api::json::indented(&body));
        return Ok(());
    }
    out::lines(pretty(&client::parse(&body)?));
    Ok(())
}

fn pretty(state: &AutopilotState) -> Vec<String> {
    let mut lines = vec![format!("Healthy:                      {}", state.healthy)];
    lines.push(format!("Failure Tolerance:            {}", state.failure_tolerance));
    let optimistic = state.optimistic_failure_tolerance;
    lines.push(format!("Optimistic Failure Tolerance: {optimistic}"));
    lines.push(format!("Leader:                       {}", state.leader));
    lines.push("Voters:".to_owned());
    for voter in &state.voters {
        lines.push(format!("   {voter}"));
    }
    lines.push("Servers:".to_owned());
    for (id, server) in &state.servers {
        lines.push(format!("   {id}"));
        for (title, value) in [
            ("Name:", &server.name),
            ("Address:", &server.address),
            ("Version:", &server.version),
            ("Status:", &server.status),
            ("Node Type:", &server.node_type),
            ("Node Status:", &server.node_status),
            ("Healthy:", &server.healthy.to_string()),
            ("Last Contact:", &server.last_contact),
            ("Last Term:", &server.last_term.to_string()),
            ("Last Index:", &server.last_index.to_string()),
        ] {
            lines.push(format!("      {title:<16} {value}"));
        }
        if !server.meta.is_empty() {
            lines.push("      Meta".to_owned());
        }
        for (key, value) in &server.meta {
            lines.push(format!("         {key:?}: {value:?}"));
        }
    }
    lines
}
