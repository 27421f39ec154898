//! `operator raft`: shows and changes the Raft configuration.

use client::BlockingClient;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, no_arguments, out, wants_json};
use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;

static ID: Flag = flag("id", Kind::Value, "Id of the server.");
static ADDRESS: Flag = flag("address", Kind::Value, "Address of the server, ip:port.");

pub(crate) const COMMANDS: [Command; 3] = [
    Command {
        name: "operator raft list-peers",
        summary: "Lists the servers of the Raft configuration.",
        arguments: "",
        flags: || vec![FORMAT],
        client: true,
        run: list_peers,
    },
    Command {
        name: "operator raft remove-peer",
        summary: "Removes a server from the Raft configuration.",
        arguments: "",
        flags: || vec![ID, ADDRESS],
        client: true,
        run: remove_peer,
    },
    Command {
        name: "operator raft transfer-leader",
        summary: "Transfers leadership to another server.",
        arguments: "",
        flags: || vec![ID],
        client: true,
        run: transfer_leader,
    },
];

#[derive(Deserialize)]
struct RaftConfiguration {
    #[serde(rename = "Servers")]
    servers: Vec<RaftServer>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
struct RaftServer {
    #[serde(rename = "ID")]
    id: String,
    node: String,
    address: String,
    leader: bool,
    voter: bool,
    protocol_version: String,
    #[serde(default)]
    last_index: u64,
}

fn list_peers(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let configuration: RaftConfiguration = BlockingClient::new(given)?
        .get("/v1/operator/raft/configuration", &[])
        .map_err(|error| Failure::Verbatim(format!("Error getting peers: {error}")))?;
    if json {
        out::value(&json!(configuration.servers));
        return Ok(());
    }
    let leader_index =
        configuration.servers.iter().find(|server| server.leader).map(|server| server.last_index);
    let header = [
        "Node",
        "ID",
        "Address",
        "State",
        "Voter",
        "RaftProtocol",
        "Commit Index",
        "Trails Leader By",
    ];
    let mut rows = Vec::new();
    for server in &configuration.servers {
        let trails = match leader_index {
            _ if server.leader => "-".to_owned(),
            None => "-".to_owned(),
            Some(index) => match index.saturating_sub(server.last_index) {
                1 => "1 commit".to_owned(),
                behind => format!("{behind} commits"),
            },
        };
        rows.push(vec![
            server.node.clone(),
            server.id.clone(),
            server.address.clone(),
            if server.leader { "leader" } else { "follower" }.to_owned(),
            server.voter.to_string(),
            server.protocol_version.clone(),
            server.last_index.to_string(),
            trails,
        ]);
    }
    out::print_table(&header, rows);
    Ok(())
}

fn unremoved(why: &str) -> Failure {
    Failure::Verbatim(format!("Error removing peer: {why}"))
}

fn remove_peer(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let (name, value) = match (given.get("id"), given.get("address")) {
        (Some(id), None) => ("id", id),
        (None, Some(address)) => ("address", address),
        (None, None) => {
            return Err(unremoved("an address or id is required for the peer to remove"));
        }
        (Some(_), Some(_)) => {
            return Err(unremoved("cannot give both an address and id"));
        }
    };
    BlockingClient::new(given)?
        .ok(Method::DELETE, "/v1/operator/raft/peer", &[(name, value)], None)
        .map_err(|error| unremoved(&error.to_string()))?;
    out::line(format!("Removed peer with {name} \"{value}\""));
    Ok(())
}

fn transfer_leader(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let query: Vec<(&str, &str)> = given.get("id").map(|id| ("id", id)).into_iter().collect();
    let agent = BlockingClient::new(given)?;
    agent
        .ok(Method::POST, "/v1/operator/raft/transfer-leader", &query, Some(Vec::new()))
        .map_err(|error| Failure::Verbatim(format!("Error transferring leadership: {error}")))?;
    out::line("Success");
    Ok(())
}
