//! `catalog`: lists datacenters, nodes, services and their instances, and what has happened to them.

mod history;
pub(super) mod instances;

use std::collections::{BTreeMap, BTreeSet};

use client::BlockingClient;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, no_arguments, out, wants_json};
use serde::{Deserialize, Serialize};
use serde_json::json;

static NODES: &[Flag] = &[
    flag("detailed", Kind::Bool, "Show tagged addresses and metadata too."),
    flag("near", Kind::Value, "Sort by distance from this node."),
    flag("node-meta", Kind::List, "Only nodes with this metadata, key=value."),
    flag("service", Kind::Value, "Only nodes that run this service."),
    flag("filter", Kind::Value, "Filter expression."),
];
static SERVICES: &[Flag] = &[
    flag("node", Kind::Value, "Only services of this node."),
    flag("node-meta", Kind::List, "Only services on nodes with this metadata, key=value."),
    flag("tags", Kind::Bool, "Show tags too."),
];

/// Spaces between the columns of names and tags, as Consul prints them.
const TAGS_GAP: usize = 6;

pub(super) const COMMANDS: [Command; 5] = [
    history::COMMAND,
    instances::COMMAND,
    Command {
        name: "catalog datacenters",
        summary: "Lists the datacenters, nearest first.",
        arguments: "",
        flags: || vec![FORMAT],
        client: true,
        run: datacenters,
    },
    Command {
        name: "catalog nodes",
        summary: "Lists the nodes.",
        arguments: "",
        flags: || [NODES, &[FORMAT]].concat(),
        client: true,
        run: nodes,
    },
    Command {
        name: "catalog services",
        summary: "Lists the services.",
        arguments: "",
        flags: || [SERVICES, &[FORMAT]].concat(),
        client: true,
        run: services,
    },
];

fn datacenters(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let names: Vec<String> = BlockingClient::new(given)?.get("/v1/catalog/datacenters", &[])?;
    match json {
        true => out::value(&json!(names)),
        false => out::lines(names),
    }
    Ok(())
}

/// A node as `/v1/catalog/nodes` or `/v1/catalog/service/:name` returns it.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Node {
    #[serde(rename = "ID", default)]
    id: String,
    node: String,
    address: String,
    datacenter: String,
    #[serde(default)]
    tagged_addresses: Option<BTreeMap<String, String>>,
    #[serde(alias = "NodeMeta", default)]
    meta: Option<BTreeMap<String, String>>,
}

fn nodes(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let meta = meta_pairs(given)?;
    let mut query: Vec<(&str, &str)> =
        meta.iter().map(|pair| ("node-meta", pair.as_str())).collect();
    query.extend(["near", "filter"].into_iter().filter_map(|name| Some((name, given.get(name)?))));
    let path = match given.get("service") {
        Some(service) => client::path("/v1/catalog/service", service),
        None => "/v1/catalog/nodes".to_owned(),
    };
    let agent = BlockingClient::new(given)?;
    let mut nodes: Vec<Node> = agent.list(&[("node", "")], &path, &query)?.json()?;
    // Keep only one entry per node if the node runs several instances. The servers have already
    // sorted the entries.
    let mut seen = BTreeSet::new();
    nodes.retain(|node| seen.insert(node.node.clone()));
    if json {
        out::value(&json!(nodes));
        return Ok(());
    }
    if nodes.is_empty() {
        out::error("No nodes match the given query - try expanding your search.");
        return Ok(());
    }
    let detailed = given.is("detailed");
    let mut header = vec!["Node", "ID", "Address", "DC"];
    if detailed {
        header.extend(["TaggedAddresses", "Meta"]);
    }
    let mut rows = Vec::new();
    for node in &nodes {
        let short = node.id.split('-').next().unwrap_or("");
        let id = if detailed { &node.id } else { short };
        let mut row =
            vec![node.node.clone(), id.to_owned(), node.address.clone(), node.datacenter.clone()];
        if detailed {
            row.push(pairs(node.tagged_addresses.as_ref()));
            row.push(pairs(node.meta.as_ref()));
        }
        rows.push(row);
    }
    out::print_table(&header, rows);
    Ok(())
}

fn pairs(map: Option<&BTreeMap<String, String>>) -> String {
    let pairs: Vec<String> =
        map.into_iter().flatten().map(|(name, value)| format!("{name}={value}")).collect();
    pairs.join(", ")
}

fn meta_pairs(given: &ParsedArgs) -> Result<Vec<String>, String> {
    given
        .list("node-meta")
        .iter()
        .map(|pair| match pair.split_once('=') {
            Some((name, value)) => Ok(format!("{name}:{value}")),
            None => Err(format!("-node-meta {pair}: use key=value")),
        })
        .collect()
}

#[derive(Deserialize)]
struct NodeServices {
    #[serde(rename = "Services", default)]
    services: Option<BTreeMap<String, NodeService>>,
}

#[derive(Deserialize)]
struct NodeService {
    #[serde(rename = "Service")]
    name: String,
    #[serde(rename = "Tags", default)]
    tags: Option<Vec<String>>,
}

fn services(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let agent = BlockingClient::new(given)?;
    let meta = meta_pairs(given)?;
    let query: Vec<(&str, &str)> = meta.iter().map(|pair| ("node-meta", pair.as_str())).collect();
    let mut services: BTreeMap<String, Vec<String>> = match given.get("node") {
        Some(node) => {
            let path = client::path("/v1/catalog/node", node);
            let answer: Option<NodeServices> =
                agent.list(&[("service", ""), ("node", node)], &path, &query)?.json()?;
            let mut services = BTreeMap::<String, Vec<String>>::new();
            for (_, service) in answer.and_then(|answer| answer.services).into_iter().flatten() {
                services.entry(service.name).or_default().extend(service.tags.unwrap_or_default());
            }
            services
        }
        None => agent.list(&[("service", "")], "/v1/catalog/services", &query)?.json()?,
    };
    if let Some(node) = given.get("node") {
        crate::node_namespaces::mention(&agent, node);
    }
    for tags in services.values_mut() {
        tags.sort();
        tags.dedup();
    }
    if json {
        out::value(&json!(services));
        return Ok(());
    }
    if !given.is("tags") {
        out::lines(services.keys());
        return Ok(());
    }
    let rows: Vec<Vec<String>> =
        services.into_iter().map(|(name, tags)| vec![name, tags.join(",")]).collect();
    out::lines(out::table_with_gap(&rows, TAGS_GAP));
    Ok(())
}
