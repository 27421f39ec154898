//! `rtt`: estimates the round-trip time between two nodes.

use client::agent::AgentIdentity;
use client::{BlockingClient, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, Failure, out};
use model::gossip::coordinate::distance;
use model::row::{CoordinateV1, NodeCoordinateV1};
use reqwest::Method;
use serde::Deserialize;

pub(crate) const COMMAND: Command = Command {
    name: "rtt",
    summary: "Estimates the round-trip time between two nodes.
The estimate comes from network coordinates, which nodes update all the time; the two nodes do not
contact each other. The second node defaults to the agent's.",
    arguments: "<node> [<node>]",
    flags: || FLAGS.to_vec(),
    client: true,
    run,
};

static FLAGS: &[Flag] =
    &[flag("wan", Kind::Bool, "Use WAN coordinates of servers, each given as node.datacenter.")];

#[derive(Deserialize)]
struct CoordinateEntry {
    #[serde(rename = "Node")]
    node: String,
    #[serde(rename = "Segment", default)]
    segment: String,
    #[serde(rename = "Coord")]
    coordinate: Coordinate,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Coordinate {
    #[serde(rename = "Vec")]
    position: [f64; 8],
    error: f64,
    adjustment: f64,
    height: f64,
}

impl From<&CoordinateEntry> for NodeCoordinateV1 {
    fn from(entry: &CoordinateEntry) -> Self {
        let Coordinate { position, error, adjustment, height } = entry.coordinate;
        Self {
            node: entry.node.as_str().into(),
            segment: entry.segment.as_str().into(),
            coordinate: CoordinateV1 { position, error, adjustment, height },
        }
    }
}

#[derive(Deserialize)]
struct Datacenter {
    #[serde(rename = "Datacenter")]
    name: String,
    #[serde(rename = "Coordinates")]
    servers: Vec<CoordinateEntry>,
}

fn run(given: &ParsedArgs) -> CommandResult {
    let wan = given.is("wan");
    let agent = BlockingClient::new(given)?;
    let (one, other) = match given.rest.as_slice() {
        [one] => {
            let AgentIdentity { node_name, datacenter, .. } = AgentIdentity::of(&agent)?;
            let own = if wan { format!("{node_name}.{datacenter}") } else { node_name };
            (one.clone(), own)
        }
        [one, other] => (one.clone(), other.clone()),
        _ => return Err("One or two node names must be specified".into()),
    };
    let (from, to, pool) = if wan {
        let all: Vec<Datacenter> = agent.get("/v1/coordinate/datacenters", &[])?;
        (server(&all, &one)?, server(&all, &other)?, "WAN")
    } else {
        (node(&agent, &one)?, node(&agent, &other)?, "LAN")
    };
    let seconds = distance(&from, &to).ok_or("the two nodes have no network segment in common")?;
    let ms = seconds * 1_000.0;
    out::line(format!("Estimated {one} <-> {other} rtt: {ms:.3} ms (using {pool} coordinates)"));
    Ok(())
}

fn unknown(name: &str) -> Failure {
    Failure::Verbatim(format!("Could not find a coordinate for node {name:?}"))
}

/// Returns all coordinates of a node in the agent's datacenter.
fn node(agent: &BlockingClient, name: &str) -> Result<Vec<NodeCoordinateV1>, Failure> {
    let path = client::path("/v1/coordinate/node", name);
    let answer = agent.call(Method::GET, &path, &[], None)?;
    let entries: Vec<CoordinateEntry> = parse(answer.found()?.ok_or_else(|| unknown(name))?)?;
    Ok(entries.iter().map(NodeCoordinateV1::from).collect())
}

/// Returns the coordinate of a server, given as `node.datacenter`. The node name may contain dots.
fn server(all: &[Datacenter], name: &str) -> Result<Vec<NodeCoordinateV1>, Failure> {
    let Some((node, dc)) = name.rsplit_once('.') else {
        return Err(format!("{name}: with -wan a node is given as node.datacenter").into());
    };
    let mut servers = all.iter().filter(|map| map.name == dc).flat_map(|map| &map.servers);
    let found = servers.find(|server| server.node == node).ok_or_else(|| unknown(name))?;
    Ok(vec![found.into()])
}
