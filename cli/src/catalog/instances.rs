//! `catalog instances`: lists the instances of a service with their health.

use std::net::SocketAddr;

use client::{BlockingClient, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, out, wants_json};
use model::row::Status;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::meta_pairs;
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

Exit code: 0; 1 after an error; 2 if there is no instance to show.",
    arguments: "<service>",
    flags: || [FLAGS, &[FORMAT]].concat(),
    client: true,
    run,
};

/// An instance as `/v1/health/service/:name` returns it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct HealthEntry {
    pub(crate) node: InstanceNode,
    pub(crate) service: InstanceService,
    checks: Option<Vec<InstanceCheck>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct InstanceNode {
    pub(crate) node: String,
    pub(crate) address: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct InstanceService {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    pub(crate) address: String,
    pub(crate) port: u16,
    socket_path: String,
    tags: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct InstanceCheck {
    #[serde(rename = "CheckID")]
    id: String,
    #[serde(rename = "Status")]
    status: String,
}

impl InstanceCheck {
    /// Returns the status. An unknown one counts as critical.
    fn status(&self) -> Status {
        Status::parse(&self.status).unwrap_or(Status::Critical)
    }
}

impl HealthEntry {
    fn health(&self) -> Status {
        self.checks.iter().flatten().map(InstanceCheck::status).max().unwrap_or(Status::Passing)
    }

    /// Returns the address at which clients reach the instance.
    fn address(&self) -> String {
        let InstanceService { address, port, socket_path, .. } = &self.service;
        let host = if address.is_empty() { &self.node.address } else { address };
        match host.parse() {
            _ if !socket_path.is_empty() => socket_path.clone(),
            _ if *port == 0 => host.clone(),
            Ok(ip) => SocketAddr::new(ip, *port).to_string(),
            Err(_) => format!("{host}:{port}"),
        }
    }

    fn row(&self) -> Vec<String> {
        let checks = self.checks.iter().flatten();
        let failing = checks.filter(|check| check.status() != Status::Passing);
        vec![
            self.node.node.clone(),
            self.service.id.clone(),
            self.address(),
            self.health().as_str().to_owned(),
            or_hyphen(self.service.tags.as_deref().unwrap_or_default().join(",")),
            or_hyphen(failing.map(|check| check.id.as_str()).collect::<Vec<_>>().join(",")),
        ]
    }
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
    let path = client::path("/v1/health/service", service);
    let needs = [("service", service), ("node", "")];
    let answer = BlockingClient::new(given)?.list(&needs, &path, &query)?.body;
    let instances: Vec<HealthEntry> = parse(&answer)?;
    if json {
        let mut entries: Vec<Map<String, Value>> = parse(&answer)?;
        for (entry, instance) in entries.iter_mut().zip(&instances) {
            entry.insert("AggregatedStatus".to_owned(), instance.health().as_str().into());
        }
        out::value(&Value::from(entries));
    } else if !instances.is_empty() {
        let head = ["Node", "Service ID", "Address", "Health", "Tags", "Failing checks"];
        out::print_table(&head, instances.iter().map(HealthEntry::row).collect());
    }
    if instances.is_empty() {
        out::error(format!("no instance of \"{service}\" matches, or your token may not read it"));
        return Err(Failure::Code(2));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn row_has_the_address_and_the_worst_status() {
        for (service, statuses, wanted) in [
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
            let node = json!({"Node": "n", "Address": "10.0.0.1"});
            let entry = json!({"Node": node, "Service": service, "Checks": checks});
            let instance: HealthEntry = serde_json::from_value(entry).expect("an instance");
            assert_eq!(instance.row()[2..].join(" "), wanted);
        }
    }
}
