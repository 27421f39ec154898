//! `maint`: begins, ends and lists the maintenance of nodes, instances and datacenters.
//!
//! | module | contents |
//! |---|---|
//! | `remote` | finds the nodes and instances that the flags name, and reports their changes |
//! | `request` | asks the agent to change one of them |
//! | `confirmation` | waits until their agents have confirmed that |
//! | `datacenter` | shows what the drain of a whole datacenter does, and begins or ends it |
//! | `drains` | lists the drains of the cluster |
//! | `catalog` | the reads that these share |

mod catalog;
mod confirmation;
mod datacenter;
mod drains;
mod remote;
mod request;

use std::collections::BTreeMap;

use client::BlockingClient;
use client::agent::AgentIdentity;
use client::identity::TargetAgent;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::input::YES;
use cmdline::{Command, CommandResult, FORMAT, Failure, no_arguments, out, wants_json};
use model::text::duration::quote;
use serde::{Deserialize, Serialize};
use serde_json::json;

use self::remote::InstanceChoice;
use self::request::MaintenanceChange;
use crate::node_namespaces;

static FLAGS: &[Flag] = &[
    flag("enable", Kind::Bool, "Begin the maintenance."),
    flag("disable", Kind::Bool, "End the maintenance."),
    flag("reason", Kind::Value, "Reason for the maintenance, shown in the notes of the check."),
    flag("service", Kind::Value, "Id of an instance. Default: the whole node."),
    flag("node", Kind::Value, "Name of any node. Default: that of the agent."),
    flag(
        "service-name",
        Kind::Value,
        "Name of a service, for its instances on all nodes. -node and -service choose among them.",
    ),
    flag("whole-datacenter", Kind::Bool, "Send the callers with a failover to other datacenters."),
    flag("dry-run", Kind::Bool, "With -whole-datacenter: only show which callers would leave."),
    flag("list", Kind::Bool, "List the drains of the datacenter, and of all nodes and instances."),
];

pub(crate) const COMMAND: Command = Command {
    name: "maint",
    summary: "Takes nodes, instances or a datacenter out of use for maintenance.
During maintenance, the node or instance has an additional critical check. So DNS and queries for
healthy services leave it out. The maintenance continues after a restart of the agent, until it is
disabled. The last command wins, wherever it was given.

Without -node and -service-name, the command is for this agent, and needs no server. With them, it
needs a leader, and waits until the agents concerned have confirmed the change. The exit code is 2
if one has not: the change holds in the catalog, and that agent follows when it can.

-whole-datacenter adds no checks, and needs operator:write. Each service and prepared query with a
failover sends its callers to other datacenters, if those have enough instances. The command first
shows these numbers and the callers that stay, and asks.

Without flags, shows what is under maintenance at this agent.

    muster maint -enable -reason='new disk'
    muster maint -disable -service=web-1
    muster maint -enable -node=app-7
    muster maint -enable -node=app-7 -service=web-1
    muster maint -enable -service-name=web
    muster maint -enable -whole-datacenter -reason='power work'
    muster maint -list",
    arguments: "",
    flags: || [FLAGS, &[YES, FORMAT]].concat(),
    client: true,
    run,
};

fn run(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    check_flags(given)?;
    let enable = given.is("enable");
    let disable = given.is("disable");
    let service = given.get("service");
    let reason = given.get("reason").unwrap_or_default();
    let json = wants_json(given)?;

    if given.is("list") {
        return drains::list(given, json);
    }
    let change = MaintenanceChange { enable, reason };
    if given.is("whole-datacenter") {
        return change.of_datacenter(given);
    }
    let choice = InstanceChoice { node: given.get("node"), id: service };
    match (given.get("service-name"), choice.node, service) {
        (Some(name), ..) => return change.of_service(&BlockingClient::new(given)?, name, &choice),
        (None, Some(node), Some(id)) => {
            return change.of_instance(&BlockingClient::new(given)?, node, id);
        }
        (None, Some(node), None) => return change.of_node(&BlockingClient::new(given)?, node),
        (None, None, _) => {}
    }

    let target =
        if enable || disable { TargetAgent::First } else { TargetAgent::FirstThatResponds };
    let agent = target.connect(given)?;
    if enable || disable {
        set(&agent, enable, service, reason)?;
    } else {
        list(&agent, json)?;
    }

    if service.is_none()
        && !disable
        && let Ok(identity) = AgentIdentity::of(&agent)
    {
        node_namespaces::mention(&agent, &identity.node_name);
    }
    Ok(())
}

/// Refuses flags that contradict each other, or that would have no effect.
fn check_flags(given: &ParsedArgs) -> CommandResult {
    let enable = given.is("enable");
    let disable = given.is("disable");
    let is_change = enable || disable;
    let has = |name: &str| given.get(name).is_some();

    let wrong = |text: &str| Err(Failure::Verbatim(text.to_owned()));
    if enable && disable {
        return wrong("Only one of -enable or -disable may be provided");
    }
    if !enable && has("reason") {
        return wrong("Reason may only be provided with -enable");
    }
    if !is_change && has("service") {
        return wrong("Service requires either -enable or -disable");
    }
    if is_change && wants_json(given)? {
        return Err("-format=json is for the list; leave out -enable and -disable".into());
    }
    if is_change && given.is("list") {
        return Err("-list changes nothing; leave out -enable and -disable".into());
    }

    let is_whole = given.is("whole-datacenter");
    if is_whole && !is_change {
        return Err("-whole-datacenter needs -enable or -disable; -list shows all drains".into());
    }
    if is_whole && ["node", "service", "service-name"].into_iter().any(has) {
        return Err("-whole-datacenter cannot be used with -node, -service or -service-name".into());
    }
    if given.is("dry-run") && !(is_whole && enable) {
        return Err("-dry-run needs -enable and -whole-datacenter".into());
    }

    for name in ["node", "service-name"] {
        if !is_change && has(name) {
            return Err(format!("-{name} needs -enable or -disable; -list shows all drains").into());
        }
    }
    // An unset variable in a script must not widen the command to a whole node or service.
    match ["node", "service", "service-name"].into_iter().find(|it| given.get(it) == Some("")) {
        Some(name) => Err(format!("-{name} is empty").into()),
        None => Ok(()),
    }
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
