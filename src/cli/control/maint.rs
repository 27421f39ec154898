//! `maint`: begins and ends the maintenance of the node, or of one of its services.

use std::collections::BTreeMap;

use model::row::{NODE_MAINTENANCE, SERF_HEALTH};
use model::text::duration::quote;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::client::identity::{AgentIdentity, TargetAgent};
use crate::client::{self, BlockingClient};
use crate::console::flags::{Flag, Kind, ParsedArgs, flag};
use crate::console::out;
use crate::session::{FORMAT, wants_json};
use crate::{Command, CommandResult, Failure, no_arguments, node_namespaces};

static FLAGS: &[Flag] = &[
    flag("enable", Kind::Bool, "Begin the maintenance."),
    flag("disable", Kind::Bool, "End the maintenance."),
    flag("reason", Kind::Value, "Reason for the maintenance, shown in the notes of the check."),
    flag("service", Kind::Value, "Id of a service of this node. Default: the whole node."),
    flag("node", Kind::Value, "Name of another node. Needs node:write for it, and a leader."),
];

pub(crate) const COMMAND: Command = Command {
    name: "maint",
    summary: "Takes the node or a service out of use for maintenance.
During maintenance, the node or service has an additional critical check. So DNS and queries for
healthy services leave it out. The maintenance continues after a restart of the agent, until it is
disabled.

Without flags, shows what is under maintenance.

    muster maint -enable -reason='new disk'
    muster maint -enable -node=app-7
    muster maint -disable -service=web-1",
    arguments: "",
    flags: || [FLAGS, &[FORMAT]].concat(),
    client: true,
    run,
};

fn run(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let (enable, disable) = (given.is("enable"), given.is("disable"));
    let (reason, service) = (given.get("reason"), given.get("service"));
    let wrong = |text: &str| Err(Failure::Verbatim(text.to_owned()));
    if enable && disable {
        return wrong("Only one of -enable or -disable may be provided");
    }
    if !enable && reason.is_some() {
        return wrong("Reason may only be provided with -enable");
    }
    if !enable && !disable && service.is_some() {
        return wrong("Service requires either -enable or -disable");
    }
    let json = wants_json(given)?;
    if json && (enable || disable) {
        return Err("-format=json is for the list; leave out -enable and -disable".into());
    }
    if let Some(node) = given.get("node") {
        if enable == disable || service.is_some() {
            return Err("-node needs -enable or -disable, and is for a whole node".into());
        }
        let agent = BlockingClient::new(given)?;
        return set_through_catalog(&agent, node, enable, reason.unwrap_or_default());
    }

    let target =
        if enable || disable { TargetAgent::First } else { TargetAgent::FirstThatResponds };
    let agent = target.connect(given)?;
    match enable || disable {
        true => set(&agent, enable, service, reason.unwrap_or_default())?,
        false => list(&agent, json)?,
    }

    if service.is_none()
        && !disable
        && let Ok(identity) = AgentIdentity::of(&agent)
    {
        node_namespaces::mention(&agent, &identity.node_name);
    }
    Ok(())
}

fn set(agent: &BlockingClient, enable: bool, service: Option<&str>, reason: &str) -> CommandResult {
    let path = match service {
        Some(id) => client::path("/v1/agent/service/maintenance", id),
        None => "/v1/agent/maintenance".to_owned(),
    };
    let what = if service.is_some() { "service" } else { "node" };
    let query = [("enable", if enable { "true" } else { "false" }), ("reason", reason)];
    let query = if reason.is_empty() { &query[..1] } else { &query[..] };
    agent.put(&path, query, None).map_err(|error| {
        let doing = if enable { "enabling" } else { "disabling" };
        Failure::Verbatim(format!("Error {doing} {what} maintenance: {error}"))
    })?;
    let state = if enable { "enabled" } else { "disabled" };
    out::line(match service {
        Some(id) => format!("Service maintenance is now {state} for {}", quote(id)),
        None => format!("Node maintenance is now {state}"),
    });
    Ok(())
}

/// Asks for the maintenance of any node. Its agent takes the request over from the catalog, and removes
/// the check when that is passing.
fn set_through_catalog(
    agent: &BlockingClient,
    node: &str,
    enable: bool,
    reason: &str,
) -> CommandResult {
    let found: Value = agent.get(&client::path("/v1/catalog/node", node), &[])?;
    if !found["Node"]["Node"].as_str().is_some_and(|name| name.eq_ignore_ascii_case(node)) {
        return Err(
            format!("the token sees no node {}; see `muster catalog nodes`", quote(node)).into()
        );
    }

    let checks: Vec<Value> = agent.get(&client::path("/v1/health/node", node), &[])?;
    let has_agent = checks.iter().any(|check| check["CheckID"] == SERF_HEALTH);
    let write = |path: &str, body: Value| agent.put(path, &[], Some(body.to_string().into_bytes()));
    if enable || has_agent {
        let status = if enable { "critical" } else { "passing" };
        let check = json!({"CheckID": NODE_MAINTENANCE, "Name": "Node Maintenance Mode",
            "Status": status, "Notes": reason});
        write(
            "/v1/catalog/register",
            json!({"Node": node, "SkipNodeUpdate": true, "Check": check}),
        )?;
    } else {
        write("/v1/catalog/deregister", json!({"Node": node, "CheckID": NODE_MAINTENANCE}))?;
    }

    let state = if enable { "enabled" } else { "disabled" };
    out::line(format!("Node maintenance is now {state} for {}", quote(node)));
    Ok(())
}

/// A check as `/v1/agent/checks` returns it.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Check {
    node: String,
    notes: String,
    #[serde(rename = "ServiceID")]
    service_id: String,
}

/// Shows what is under maintenance. As in Consul, a check with a certain id marks a maintenance.
fn list(agent: &BlockingClient, json: bool) -> CommandResult {
    let mut checks: BTreeMap<String, Check> = agent
        .get("/v1/agent/checks", &[])
        .map_err(|error| Failure::Verbatim(format!("Error getting checks: {error}")))?;
    checks.retain(|id, _| id == "_node_maintenance" || id.starts_with("_service_maintenance:"));
    if json {
        out::value(&json!(Vec::from_iter(checks.values())));
        return Ok(());
    }
    for (id, Check { node, notes, service_id }) in checks {
        let reason = format!("  Reason: {notes}");
        if id == "_node_maintenance" {
            out::lines(["Node:", &format!("  Name:   {node}"), &reason, ""]);
        } else {
            out::lines(["Service:", &format!("  ID:     {service_id}"), &reason, ""]);
        }
    }
    Ok(())
}
