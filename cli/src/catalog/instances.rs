//! `catalog instances`: lists the instances of a service with their health.

use std::net::SocketAddr;

use client::health::{Check, HealthEntry};
use client::{BlockingClient, ReadOutcome, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, out, wants_json};
use model::row::Status;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::meta_pairs;
use crate::all_datacenters::{self, DatacenterResults, TableRows};
use crate::session::{only, or_hyphen};

static FLAGS: &[Flag] = &[
    flag("passing", Kind::Bool, "Only instances whose checks all pass."),
    flag("tag", Kind::List, "Only instances with this tag."),
    flag("near", Kind::Value, "Sort by distance from this node."),
    flag("node-meta", Kind::List, "Only instances on nodes with this metadata, key=value."),
    flag("filter", Kind::Value, "Filter expression."),
];

pub(super) const COMMAND: Command = Command {
    name: "catalog instances",
    summary: "Lists the instances of a service with their health.
The health of an instance is the worst status of its own checks and those of its node. JSON has the
entries of /v1/health/service, each with its health as AggregatedStatus.

    muster catalog instances web
    muster catalog instances -passing -tag=v2 -format=json web
    muster catalog instances -datacenter=all web

Exit code: 0; 1 after an error; 2 if there is no instance to show.",
    arguments: "<service>",
    flags: || [FLAGS, &[FORMAT]].concat(),
    client: true,
    run,
};

const TITLES: [&str; 6] = ["Node", "Service ID", "Address", "Health", "Tags", "Failing checks"];

/// The instances of a service in one datacenter, for JSON and for a table.
#[derive(Serialize)]
#[serde(transparent)]
struct InstanceList {
    entries: Vec<Map<String, Value>>,
    #[serde(skip)]
    rows: TableRows,
}

impl InstanceList {
    fn read(
        agent: &BlockingClient,
        service: &str,
        query: &[(&str, &str)],
    ) -> Result<Self, Failure> {
        let needs = [("service", service), ("node", "")];
        let ReadOutcome { value: instances, response } =
            agent.read_list(&needs, agent.instances(service).query(query))?;

        let mut entries: Vec<Map<String, Value>> = parse(&response.body)?;
        for (entry, instance) in entries.iter_mut().zip(&instances) {
            entry.insert("AggregatedStatus".to_owned(), health(instance).as_str().into());
        }
        Ok(Self { entries, rows: instances.iter().map(row).collect() })
    }
}

fn health(instance: &HealthEntry) -> Status {
    instance.checks.iter().map(Check::health).max().unwrap_or(Status::Passing)
}

/// Returns the address at which clients reach the instance.
fn address(HealthEntry { node, service, .. }: &HealthEntry) -> String {
    let host = service.host(node);
    let port = service.port;
    match (host.parse(), port.try_into()) {
        _ if !service.socket_path.is_empty() => service.socket_path.to_string(),
        _ if port == 0 => host.to_string(),
        (Ok(ip), Ok(port)) => SocketAddr::new(ip, port).to_string(),
        _ => format!("{host}:{port}"),
    }
}

fn row(instance: &HealthEntry) -> Vec<String> {
    let failing = instance.checks.iter().filter(|check| check.health() != Status::Passing);
    vec![
        instance.node.name.to_string(),
        instance.service.id.to_string(),
        address(instance),
        health(instance).as_str().to_owned(),
        or_hyphen(instance.service.tags.join(",")),
        or_hyphen(failing.map(|check| &*check.id).collect::<Vec<_>>().join(",")),
    ]
}

fn run(given: &ParsedArgs) -> CommandResult {
    let service = only(given, "SERVICE")?;
    let json = wants_json(given)?;
    let meta = meta_pairs(given)?;
    let mut query: Vec<(&str, &str)> =
        meta.iter().map(|pair| ("node-meta", pair.as_str())).collect();
    query.extend(given.list("tag").iter().map(|tag| ("tag", tag.as_str())));
    query.extend(["near", "filter"].into_iter().filter_map(|name| Some((name, given.get(name)?))));
    query.extend(given.is("passing").then_some(("passing", "")));

    let is_empty = if all_datacenters::are_wanted(given) {
        let all =
            DatacenterResults::read(given, |agent| InstanceList::read(&agent, service, &query))?;
        all.print(&TITLES, |list| list.rows.clone())?;
        all.require_all()?;
        all.answers().all(|(_, list)| list.entries.is_empty())
    } else {
        let list = InstanceList::read(&BlockingClient::new(given)?, service, &query)?;
        if json {
            out::value(&json!(list));
        } else if !list.rows.is_empty() {
            out::print_table(&TITLES, list.rows);
        }
        list.entries.is_empty()
    };

    if is_empty {
        out::error(format!("no instance of \"{service}\" matches, or your token may not read it"));
        return Err(Failure::Code(2));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_has_the_address_and_the_worst_status() {
        for (mut service, statuses, wanted) in [
            (
                json!({"Port": 80, "Tags": ["a", "b"]}),
                &["passing"][..],
                "10.0.0.1:80 passing a,b -",
            ),
            (json!({}), &[], "10.0.0.1 passing - -"),
            (json!({"Address": "::1", "Port": 80}), &["warning"], "[::1]:80 warning - c0"),
            (
                json!({"Address": "db", "Port": 1}),
                &["critical", "warning"],
                "db:1 critical - c0,c1",
            ),
            (json!({"SocketPath": "/run/a"}), &["passing", "unknown"], "/run/a critical - c1"),
        ] {
            let checks = statuses.iter().enumerate();
            let checks: Vec<Value> = checks
                .map(|(i, status)| json!({"CheckID": format!("c{i}"), "Status": status}))
                .collect();
            service["ID"] = json!("web-1");
            service["Service"] = json!("web");
            let node = json!({"Node": "n", "Address": "10.0.0.1"});
            let entry = json!({"Node": node, "Service": service, "Checks": checks});
            let instance: HealthEntry = serde_json::from_value(entry).expect("an instance");
            assert_eq!(row(&instance)[2..].join(" "), wanted);
        }
    }
}
