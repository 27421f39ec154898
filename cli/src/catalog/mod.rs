//! `catalog`: lists datacenters, nodes, services and their instances, and what has happened to them.

mod history;
mod instances;

use std::collections::{BTreeMap, BTreeSet};

use client::BlockingClient;
use client::catalog::{Node, OptionalPairs};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, no_arguments, out, wants_json};
use model::Name;
use serde_json::{Value, json};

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
    let agent = BlockingClient::new(given)?;
    let names = agent.read(agent.datacenters())?;
    match json {
        true => out::value(&json!(names)),
        false => out::lines(names),
    }
    Ok(())
}

fn nodes(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let meta = meta_pairs(given)?;
    let mut query: Vec<(&str, &str)> =
        meta.iter().map(|pair| ("node-meta", pair.as_str())).collect();
    query.extend(["near", "filter"].into_iter().filter_map(|name| Some((name, given.get(name)?))));
    let agent = BlockingClient::new(given)?;
    let needs = [("node", "")];
    let mut nodes = match given.get("service") {
        Some(service) => {
            let instances = agent.read_list(&needs, agent.service_nodes(service).query(&query))?;
            instances.value.into_iter().map(|instance| instance.node).collect()
        }
        None => agent.read_list(&needs, agent.nodes().query(&query))?.value,
    };
    // Keep only one entry per node if the node runs several instances. The servers have already
    // sorted the entries.
    let mut seen = BTreeSet::new();
    nodes.retain(|node| seen.insert(node.name.clone()));
    if json {
        out::value(&nodes.iter().map(node_json).collect());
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
        let id = if detailed { &*node.id } else { short };
        let mut row =
            [&*node.name, id, &node.address, &node.datacenter].map(str::to_owned).to_vec();
        if detailed {
            row.push(pairs(&node.tagged_addresses));
            row.push(pairs(&node.meta));
        }
        rows.push(row);
    }
    out::print_table(&header, rows);
    Ok(())
}

fn node_json(node: &Node) -> Value {
    json!({"ID": node.id, "Node": node.name, "Address": node.address, "Datacenter": node.datacenter,
        "TaggedAddresses": node.tagged_addresses, "Meta": node.meta})
}

fn pairs(map: &OptionalPairs) -> String {
    let pairs: Vec<String> =
        map.iter().flatten().map(|(name, value)| format!("{name}={value}")).collect();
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

fn services(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let agent = BlockingClient::new(given)?;
    let meta = meta_pairs(given)?;
    let query: Vec<(&str, &str)> = meta.iter().map(|pair| ("node-meta", pair.as_str())).collect();
    let mut services = match given.get("node") {
        Some(node) => {
            let needs = [("service", ""), ("node", node)];
            let found = agent.read_list(&needs, agent.node(node).query(&query))?.value;
            let mut services = BTreeMap::<Name, Vec<Name>>::new();
            for service in found.into_iter().flat_map(|found| found.services.into_values()) {
                services.entry(service.name).or_default().extend(service.tags);
            }
            services
        }
        None => agent.read_list(&[("service", "")], agent.services().query(&query))?.value,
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
        services.into_iter().map(|(name, tags)| vec![name.to_string(), tags.join(",")]).collect();
    out::lines(out::table_with_gap(&rows, TAGS_GAP));
    Ok(())
}
