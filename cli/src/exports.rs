//! `services export` and `services exported-services`: change and show which services other
//! clusters, called peers, can use. The config entry `exported-services` contains this list.

use std::collections::{BTreeMap, BTreeSet};

use client::{BlockingClient, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, Failure, no_arguments, out};
use reqwest::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::offline::version::pretty_json;

static EXPORT: &[Flag] = &[
    flag("name", Kind::Value, "Name of the service. Required."),
    flag("consumer-peers", Kind::Value, "Names of peers, separated by commas. Required."),
];
static EXPORTED: &[Flag] = &[
    flag("consumerPeer", Kind::Value, "Only services for this peer."),
    flag("format", Kind::Value, "pretty or json. Default pretty."),
];

pub(crate) const COMMANDS: [Command; 2] = [
    Command {
        name: "services export",
        summary: "Exports a service to the clusters of peers.
Peers to which the service is exported already keep it.

    muster services export -name=web -consumer-peers=cluster-02,cluster-03",
        arguments: "",
        flags: || EXPORT.to_vec(),
        client: true,
        run: export,
    },
    Command {
        name: "services exported-services",
        summary: "Lists the exported services and the peers that can use them.",
        arguments: "",
        flags: || EXPORTED.to_vec(),
        client: true,
        run: exported,
    },
];

/// Path of the config entry. The entry is named after the only partition, `default`.
const ENTRY: &str = "/v1/config/exported-services/default";
/// Beginning of the agent's response if the entry does not exist.
const NO_ENTRY: &str = "Config entry not found";

/// Reads the config entry; `None` if it does not exist.
fn read(agent: &BlockingClient) -> Result<Option<Value>, String> {
    let answer = agent.call(Method::GET, ENTRY, &[], None)?;
    match answer.status {
        StatusCode::OK => Ok(Some(Value::Object(parse(&answer.body)?))),
        StatusCode::NOT_FOUND if answer.body.starts_with(NO_ENTRY.as_bytes()) => Ok(None),
        _ => Err(answer.error().into()),
    }
}

fn export(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let missing = |flag: &str| Failure::Verbatim(format!("Missing the required -{flag} flag"));
    let name = given.get("name").ok_or_else(|| missing("name"))?;
    let peers = given.get("consumer-peers").ok_or_else(|| missing("consumer-peers"))?;
    let peers: Vec<&str> = peers.split(',').collect();
    if peers.contains(&"") {
        return Err(Failure::Verbatim("Invalid peer \"\"".to_owned()));
    }
    let agent = BlockingClient::new(given)?;
    let entry = read(&agent).map_err(|error| {
        Failure::Verbatim(format!("Error reading config entry exported-services/default: {error}"))
    })?;
    let index = entry.as_ref().and_then(|entry| entry["ModifyIndex"].as_u64()).unwrap_or(0);
    let body = with_peers(entry, name, &peers).to_string().into_bytes();
    let written = agent.put("/v1/config", &[("cas", &index.to_string())], Some(body));
    let written = written
        .map_err(|error| Failure::Verbatim(format!("Error writing config entry: {error}")))?;
    if !written.starts_with(b"true") {
        let text = "Config entry was changed during update. Please try again";
        return Err(Failure::Verbatim(text.to_owned()));
    }
    out::line(format!("Successfully exported service {name:?} to peers {:?}", peers.join(",")));
    Ok(())
}

/// Returns the entry with these peers as consumers of the service. Leaves everything else in the
/// entry unchanged.
fn with_peers(entry: Option<Value>, service: &str, peers: &[&str]) -> Value {
    let mut entry = entry.unwrap_or_else(|| json!({}));
    if let Some(fields) = entry.as_object_mut() {
        for index in ["CreateIndex", "ModifyIndex"] {
            fields.remove(index);
        }
    }
    entry["Kind"] = json!("exported-services");
    entry["Name"] = json!("default");
    let mut services = entry["Services"].as_array().cloned().unwrap_or_default();
    let place = services.iter().position(|listed| listed["Name"] == service);
    let mut listed = match place {
        Some(place) => services.remove(place),
        None => json!({"Name": service}),
    };
    let mut consumers = listed["Consumers"].as_array().cloned().unwrap_or_default();
    for peer in peers {
        if !consumers.iter().any(|consumer| consumer["Peer"] == *peer) {
            consumers.push(json!({"Peer": peer}));
        }
    }
    listed["Consumers"] = consumers.into();
    services.insert(place.unwrap_or(services.len()), listed);
    entry["Services"] = services.into();
    entry
}

/// An exported service, as Consul's command prints it.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ExportedService {
    service: String,
    consumers: Consumers,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Consumers {
    #[serde(rename = "Peers")]
    peers: BTreeSet<String>,
}

/// The part of the config entry that says which peers may use which service.
#[derive(Debug, Default, Deserialize)]
struct ExportedServices {
    #[serde(rename = "Services", default)]
    services: Option<Vec<EntryService>>,
}

#[derive(Debug, Deserialize)]
struct EntryService {
    #[serde(rename = "Name", default)]
    name: String,
    #[serde(rename = "Consumers", default)]
    consumers: Option<Vec<Consumer>>,
}

#[derive(Debug, Deserialize)]
struct Consumer {
    #[serde(rename = "Peer", default)]
    peer: String,
}

fn exported(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let format = given.get("format").unwrap_or("pretty");
    if !matches!(format, "pretty" | "json") {
        return Err(Failure::Verbatim(
            "Invalid format, valid formats are {pretty|json}".to_owned(),
        ));
    }
    let agent = BlockingClient::new(given)?;
    let failed =
        |error: String| Failure::Verbatim(format!("Error reading exported services: {error}"));
    let entry = match read(&agent).map_err(failed)? {
        Some(entry) => {
            ExportedServices::deserialize(entry).map_err(|error| failed(error.to_string()))?
        }
        None => ExportedServices::default(),
    };
    let entries = entry.services.unwrap_or_default();
    // The name `*` stands for all services.
    let known = match entries.iter().any(|entry| entry.name == "*") {
        true => {
            let listed = agent.read_list(&[("service", "")], agent.services());
            listed.map_err(|error| failed(error.into()))?.value
        }
        false => BTreeMap::new(),
    };
    let known = known.keys().map(ToString::to_string).collect();
    let list = resolve(&entries, &known, given.get("consumerPeer"));
    if format == "json" {
        out::json(pretty_json(&list));
        return Ok(());
    }
    if list.is_empty() {
        out::line("No exported services found");
        return Ok(());
    }
    let mut rows = Vec::new();
    for ExportedService { service, consumers } in &list {
        let peers = consumers.peers.iter();
        rows.extend(peers.map(|peer| vec![service.clone(), format!("Peer: {peer}")]));
    }
    out::print_table(&["Service", "Consumer"], rows);
    Ok(())
}

/// Returns the services with their peers, sorted by name. `known` are the services for which the
/// name `*` stands. `only` selects the services of one peer.
fn resolve(
    entries: &[EntryService],
    known: &BTreeSet<String>,
    only: Option<&str>,
) -> Vec<ExportedService> {
    let mut found: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for entry in entries {
        let names: Vec<&str> = match entry.name.as_str() {
            "*" => known.iter().map(String::as_str).filter(|name| *name != "consul").collect(),
            name => vec![name],
        };
        let consumers = entry.consumers.iter().flatten().map(|consumer| consumer.peer.as_str());
        let peers: Vec<&str> = consumers
            .filter(|peer| !peer.is_empty() && only.is_none_or(|only| only == *peer))
            .collect();
        for name in names.into_iter().filter(|_| !peers.is_empty()) {
            found.entry(name).or_default().extend(peers.iter().map(|peer| (*peer).to_owned()));
        }
    }
    let exported = |(service, peers): (&str, _)| ExportedService {
        service: service.to_owned(),
        consumers: Consumers { peers },
    };
    found.into_iter().map(exported).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_are_added_and_the_rest_of_the_entry_is_kept() {
        let new = with_peers(None, "web", &["a", "b"]);
        let wanted = json!({"Kind": "exported-services", "Name": "default",
            "Services": [{"Name": "web", "Consumers": [{"Peer": "a"}, {"Peer": "b"}]}]});
        assert_eq!(new, wanted);
        let old = json!({"Kind": "exported-services", "Name": "default", "Meta": {"k": "v"},
            "Services": [{"Name": "web", "Consumers": [{"Peer": "a"}]}, {"Name": "db"}],
            "CreateIndex": 3, "ModifyIndex": 4});
        let changed = with_peers(Some(old), "web", &["a", "c"]);
        let wanted = json!({"Kind": "exported-services", "Name": "default", "Meta": {"k": "v"},
            "Services": [{"Name": "web", "Consumers": [{"Peer": "a"}, {"Peer": "c"}]},
                {"Name": "db"}]});
        assert_eq!(changed, wanted);
    }

    #[test]
    fn wildcard_stands_for_all_services_but_consul() {
        let entry = json!({"Services": [
            {"Name": "*", "Consumers": [{"Peer": "a"}]},
            {"Name": "web", "Consumers": [{"Peer": "b"}, {"Partition": "x"}]}]});
        let entries =
            ExportedServices::deserialize(entry).expect("an entry").services.expect("services");
        let known = ["consul", "db", "web"].map(str::to_owned).into();
        let shown = |only| -> Vec<String> {
            let found = resolve(&entries, &known, only).into_iter();
            let line = |found: ExportedService| {
                let peers: Vec<String> = found.consumers.peers.into_iter().collect();
                format!("{} {}", found.service, peers.join(","))
            };
            found.map(line).collect()
        };
        assert_eq!(shown(None), ["db a", "web a,b"]);
        assert_eq!(shown(Some("b")), ["web b"]);
        assert!(shown(Some("c")).is_empty());
    }
}
