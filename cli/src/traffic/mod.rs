//! `traffic list|read|write|delete|explain`: the traffic rules of services.

mod eureka;
mod explanation;
mod instances;
mod preview;
mod target;
mod xds;

use client::{BlockingClient, parse};
use cmdline::config_file::ConfigBlock;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, no_arguments, out, wants_json};
use model::row::{FailoverV1, TrafficRulesV2};
use model::traffic::{document, polaris};
use reqwest::Method;
use serde_json::Value;

use self::preview::RulesPreview;
use super::acl::file_text;
use super::session::{indented, only, or_hyphen};
use crate::failover::{KnownDatacenters, listed, old_agents};
use crate::unmatched;

const RULES: &str = "/v1/traffic/rules";

static CAS: Flag = flag(
    "modify-index",
    Kind::Value,
    "Do nothing unless the rules have this ModifyIndex; 0 stands for no rules.",
);
static DRY_RUN: Flag =
    flag("dry-run", Kind::Bool, "Check the rules and print their shares, but write nothing.");
static EXPLAIN: [Flag; 4] = [
    flag("label", Kind::List, "Label of the caller, key=value."),
    flag("tag", Kind::List, "Consider only the instances with this tag."),
    flag("connect", Kind::Bool, "Explain the choice among the service's sidecar proxies."),
    FORMAT,
];

pub(super) const COMMANDS: [Command; 5] = [
    Command {
        name: "traffic list",
        summary: "Lists the services that have traffic rules.
The service * stands for the default Failover of the namespace.",
        arguments: "",
        flags: || vec![FORMAT],
        client: true,
        run: list,
    },
    Command {
        name: "traffic read",
        summary: "Prints the traffic rules of a service as JSON.",
        arguments: "<service>",
        flags: Vec::new,
        client: true,
        run: read,
    },
    Command {
        name: "traffic write",
        summary: "Creates or replaces the traffic rules of a service.
The file has the rules as HCL or JSON. - stands for stdin. The command prints the share of each group
to stderr, without regard to the caller's place and breakers, and warns of rules that match nothing.
It also prints the usable instances in each datacenter of the failover.

    Routes = [{ Name = \"canary\", To = [
      { Meta = { version = \"1\" }, Weight = 95 },
      { Meta = { version = \"2\" }, Weight = 5 },
    ] }]
    Nearby  = { Levels = [\"zone\", \"region\"] }
    Limits  = [{ Name = \"all\", Rate = 100, Period = \"1s\" }]
    Breaker = { Consecutive = 10, Pause = \"30s\" }

Failover adds other datacenters while too few local instances are usable, and a group can name one:

    Failover = { Datacenters = [\"dc2\", \"dc3\"], MinHealthy = 0.5, MinInstances = 2 }
    Routes   = [{ Name = \"shift\", To = [{ Weight = 90 }, { Datacenter = \"dc2\", Weight = 10 }] }]

The service '*' stands for the default Failover of the namespace. It applies to a service without one
of its own, while no local instance is usable.",
        arguments: "<service> <file>",
        flags: || vec![CAS, DRY_RUN],
        client: true,
        run: write,
    },
    Command {
        name: "traffic delete",
        summary: "Deletes the traffic rules of a service.",
        arguments: "<service>",
        flags: || vec![CAS],
        client: true,
        run: delete,
    },
    Command {
        name: "traffic explain",
        summary: "Shows why each instance of a service does or does not get calls.
The caller is on the agent's node, and has its metadata as labels. If the calls need other
datacenters now, it also shows their state, their share and their instances.

    muster traffic explain -label user=ann web",
        arguments: "<service>",
        flags: || EXPLAIN.to_vec(),
        client: true,
        run: explain,
    },
];

fn list(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let answer = BlockingClient::new(given)?.list(&[("service", "")], RULES, &[])?.body;
    if json {
        return indented(&answer);
    }
    let row = |rules: &Value| {
        let names = |field: &str| joined(items(&rules[field]).iter().map(|it| text(&it["Name"])));
        let levels = joined(items(&rules["Nearby"]["Levels"]).iter().map(text));
        let breaker = if rules["Breaker"].is_null() { "no" } else { "yes" }.to_owned();
        let failover = failover_targets(&rules["Failover"]);
        vec![text(&rules["Service"]), names("Routes"), levels, names("Limits"), breaker, failover]
    };
    let all: Vec<Value> = parse(&answer)?;
    let head = ["Service", "Routes", "Nearby", "Limits", "Breaker", "Failover"];
    out::print_table(&head, all.iter().map(row).collect());
    Ok(())
}

fn failover_targets(failover: &Value) -> String {
    let nearest = failover["NearestN"].as_u64().filter(|count| *count > 0);
    let named = items(&failover["Datacenters"]);
    if failover.is_object() && nearest.is_none() && named.is_empty() {
        return "off".to_owned();
    }
    let nearest = nearest.map(|count| format!("{count} nearest"));
    joined(nearest.into_iter().chain(named.iter().map(text)))
}

fn read(given: &ParsedArgs) -> CommandResult {
    let path = client::path(RULES, only(given, "service")?);
    indented(&BlockingClient::new(given)?.ok(Method::GET, &path, &[], None)?)
}

fn write(given: &ParsedArgs) -> CommandResult {
    let [service, file] = &given.rest[..] else {
        return Err("expected two arguments: the name of a service, and a file or -".into());
    };
    let (block, warnings) =
        ConfigBlock::of_file(if file == "-" { "stdin" } else { file }, &file_text(file)?)?;
    out::errors(warnings.iter().map(|warning| format!("warning: {warning}")));
    let rules = document::parse(service, block.value())
        .map_err(|error| format!("{}: {error}", block.place_of(&error.field)))?;
    let agent = BlockingClient::new(given)?;
    let preview = if given.is("dry-run") {
        let preview = RulesPreview::read(&agent, &rules)?;
        out::line(format!("Traffic rules are valid, and were not written: {service}"));
        out::lines(preview.tables());
        Some(preview)
    } else {
        change(given, service, Some(block.value().to_string().into_bytes()))?;
        out::line(format!("Traffic rules written: {service}"));
        // The rules are written, so a failed read must not fail the command.
        RulesPreview::read(&agent, &rules).ok().inspect(|preview| out::errors(preview.tables()))
    };
    warn_of_protocols(&agent, &rules);
    if let Some(preview) = preview {
        let placed = |(field, text): (String, String)| {
            format!("{}: {field}: {text}", block.place_of(&field))
        };
        unmatched::warn(preview.warnings().into_iter().map(placed));
        if preview.lacks_service() {
            unmatched::services(&agent, &[service]);
        }
        warn_of_old_agents(&agent, &rules, &preview.datacenters);
    }
    Ok(())
}

/// Warns of the parts of rules that the clients of a protocol cannot follow, if it is in use.
fn warn_of_protocols(agent: &BlockingClient, rules: &TrafficRulesV2) {
    let warn = |warnings: Vec<String>, is_used: &dyn Fn() -> bool| {
        if !warnings.is_empty() && is_used() {
            out::errors(warnings.iter().map(|warning| format!("warning: {warning}")));
        }
    };
    warn(polaris::warnings(rules), &|| uses(agent, "polaris", &rules.service));
    warn(eureka::warnings(rules), &|| uses(agent, "eureka", &rules.service));
    warn(xds::warnings(rules), &|| serves_xds(agent));
}

fn warn_of_old_agents(agent: &BlockingClient, rules: &TrafficRulesV2, known: &KnownDatacenters) {
    let may_leave = rules.failover.as_ref().is_some_and(FailoverV1::has_targets)
        || rules.groups().any(|group| !group.datacenter.is_empty());
    if !may_leave {
        return;
    }

    let names = old_agents(agent, known).unwrap_or_default();
    if !names.is_empty() {
        out::error(format!(
            "warning: agents before 0.7.0 ignore Failover and the groups that name a datacenter: {}",
            listed(&names)
        ));
    }
}

/// Whether the token can see a sign of a protocol: its port at this agent, or one of its instances.
fn uses(agent: &BlockingClient, protocol: &str, service: &str) -> bool {
    let get =
        |path: &str, query: &[(&str, &str)]| agent.get::<Value>(path, query).unwrap_or_default();
    let instances = || get(&client::path("/v1/catalog/instances", service), &[]);
    let settings = agent.read(agent.agent_self()).unwrap_or_default().debug_config;
    settings.protocol_adapters.iter().any(|name| name == protocol)
        || items(&instances()).iter().any(|instance| instance["Protocol"] == protocol)
        || !items(&get("/v1/client-leases", &[("protocol", protocol), ("limit", "1")])).is_empty()
}

/// Whether this agent has a port for xDS. Its clients leave no trace in the catalog.
fn serves_xds(agent: &BlockingClient) -> bool {
    matches!(crate::xds::agent_port(agent), Ok(Some(_)))
}

fn delete(given: &ParsedArgs) -> CommandResult {
    let service = only(given, "service")?;
    change(given, service, None)?;
    out::line(format!("Traffic rules deleted: {service}"));
    Ok(())
}

/// Stores a document, or deletes the rules if there is none.
fn change(given: &ParsedArgs, service: &str, body: Option<Vec<u8>>) -> CommandResult {
    let index = given.number("modify-index")?.map(|index| index.to_string());
    let query = index.as_deref().map(|index| ("cas", index));
    let method = if body.is_some() { Method::PUT } else { Method::DELETE };
    let path = client::path(RULES, service);
    match parse::<bool>(&BlockingClient::new(given)?.ok(method, &path, query.as_slice(), body)?)? {
        true => Ok(()),
        false => {
            Err(format!("nothing was changed: the rules of {service} have another index").into())
        }
    }
}

/// Returns the values of `-label` in the form of the API.
pub(crate) fn labels(given: &ParsedArgs) -> Result<Vec<String>, String> {
    let label = |pair: &String| match pair.find(['=', ':']) {
        Some(at) => Ok(format!("{}:{}", &pair[..at], &pair[at + 1..])),
        None => Err(format!("-label {pair:?} must have the form key=value")),
    };
    given.list("label").iter().map(label).collect()
}

fn explain(given: &ParsedArgs) -> CommandResult {
    let (service, json) = (only(given, "service")?, wants_json(given)?);
    let labels = labels(given)?;
    let mut query: Vec<(&str, &str)> = labels.iter().map(|it| ("label", it.as_str())).collect();
    query.extend(given.list("tag").iter().map(|tag| ("tag", tag.as_str())));
    query.extend(given.is("connect").then_some(("connect", "true")));
    let path = client::path("/v1/traffic/explain", service);
    let answer = BlockingClient::new(given)?.ok(Method::GET, &path, &query, None)?;
    if json {
        return indented(&answer);
    }
    explanation::print(service, &parse(&answer)?);
    Ok(())
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn joined(texts: impl Iterator<Item = String>) -> String {
    or_hyphen(texts.collect::<Vec<_>>().join(", "))
}
