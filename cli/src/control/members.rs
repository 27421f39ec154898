//! `members`: lists the members of the cluster as this agent sees them.

use std::io::{self, IsTerminal as _};

use client::agent::Member;
use client::{BlockingClient, ReadOutcome};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, no_arguments, out, wants_json};
use model::text::regexp;
use regex::Regex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Maximum memory for the expression of `-status`, in bytes.
const REGEX_BYTES_MAX: usize = 1 << 20;

pub(crate) const COMMAND: Command = Command {
    name: "members",
    summary: "Lists the members of the cluster, servers first.
With ACLs, it shows only members for which your token has node:read.
Build is the release of Consul whose interface a member has. A terminal also shows that of Muster.

Exit code: 0; 1 after an error; 2 if there is no member to show.",
    arguments: "",
    flags: || [FLAGS, &[FORMAT]].concat(),
    client: true,
    run,
};

static FLAGS: &[Flag] = &[
    flag("detailed", Kind::Bool, "Show all tags."),
    flag("wan", Kind::Bool, "Show the servers of all datacenters."),
    flag(
        "status",
        Kind::Value,
        "Show only members whose status (alive, leaving, left, failed) matches this regular expression.",
    ),
    flag(
        "debug",
        Kind::Bool,
        "Show the gossip state of each member, and why the agent considers it alive or failed.",
    ),
    flag("segment", Kind::Value, "Accepted and ignored."),
    flag("filter", Kind::Value, "Filter expression over members."),
];

fn kind(member: &Member) -> &'static str {
    match member.tag("role") {
        "consul" => "server",
        "node" => "client",
        _ => "unknown",
    }
}

fn to_json(member: &Member) -> Value {
    json!({
        "Name": member.name, "Addr": member.address, "Port": member.port,
        "Status": member.status(), "Type": kind(member), "Tags": member.tags,
    })
}

fn place(member: &Member) -> String {
    match member.address.parse() {
        Ok(ip) => std::net::SocketAddr::new(ip, member.port).to_string(),
        Err(_) => format!("{}:{}", member.address, member.port),
    }
}

/// A member as `/v1/agent/gossip` returns it.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
struct InspectedMember {
    name: String,
    #[serde(rename = "ID")]
    id: String,
    address: String,
    status: String,
    since_ms: u64,
    generation: u64,
    incarnation: u64,
    heard_ms: Option<u64>,
    #[serde(rename = "RTTMicroseconds")]
    rtt_us: Option<u64>,
    suspected_ms: Option<u64>,
    suspected_by: Vec<String>,
    why: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Inspection {
    members: Vec<InspectedMember>,
}

impl InspectedMember {
    fn row(&self) -> Vec<String> {
        let ago = |ms: Option<u64>| ms.map_or("-".to_owned(), age);
        let rtt = self.rtt_us.map_or("-".to_owned(), |us| format!("{:.2}ms", us as f64 / 1_000.0));
        let why = match self.suspected_ms {
            Some(ms) => format!("suspected for {} by {}", age(ms), self.suspected_by.join(", ")),
            None => self.why.clone(),
        };
        let name = if self.name.is_empty() { &self.id } else { &self.name };
        vec![
            name.clone(),
            self.address.clone(),
            self.status.clone(),
            age(self.since_ms),
            ago(self.heard_ms),
            rtt,
            format!("{}/{}", self.generation, self.incarnation),
            why,
        ]
    }
}

/// Formats a duration in its largest suitable unit, rounded down.
pub(crate) fn age(ms: u64) -> String {
    match ms / 1_000 {
        0 => format!("{ms}ms"),
        seconds @ 1..120 => format!("{seconds}s"),
        seconds @ 120..7_200 => format!("{}m", seconds / 60),
        seconds @ 7_200..172_800 => format!("{}h", seconds / 3_600),
        seconds => format!("{}d", seconds / 86_400),
    }
}

/// Returns the failure for an empty list. Says why it is empty, unless a filter is the reason.
fn nothing_to_show(agent: &BlockingClient) -> Failure {
    // An agent is always a member itself, so only access control can empty the whole list.
    if agent.read(agent.members()).is_ok_and(|all| all.is_some_and(|all| all.is_empty())) {
        out::error(
            "access control hides all members; give a token with node:read by -token or \
             MUSTER_HTTP_TOKEN",
        );
    }
    Failure::Code(2)
}

fn debug(agent: &BlockingClient, wanted: Option<&Regex>, json: bool) -> CommandResult {
    let mut seen: Inspection = agent.get("/v1/agent/gossip", &[])?;
    seen.members.retain(|member| wanted.is_none_or(|wanted| wanted.is_match(&member.status)));
    if json {
        out::value(&json!(seen.members));
    }
    if seen.members.is_empty() {
        return Err(nothing_to_show(agent));
    }
    if json {
        return Ok(());
    }
    let names = ["Node", "Address", "Status", "For", "Heard", "RTT", "Run", "Why"];
    out::print_table(&names, seen.members.iter().map(InspectedMember::row).collect());
    Ok(())
}

fn run(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    // Accept the syntax of the crate `regex`, which scripts may rely on, and that of Go.
    let compile = |text| Regex::new(text).or_else(|_| regexp::compile(text, REGEX_BYTES_MAX));
    let wanted = given.get("status").map(compile).transpose();
    let wanted = wanted.map_err(|cause| format!("Failed to compile status regexp: {cause}"))?;
    let agent = &BlockingClient::new(given)?;
    if given.is("debug") {
        return debug(agent, wanted.as_ref(), json);
    }
    let mut query = Vec::new();
    if given.is("wan") {
        query.push(("wan", "1"));
    }
    if let Some(filter) = given.get("filter") {
        query.push(("filter", filter));
    }
    let ReadOutcome { value: members, response } = agent.run(agent.members().query(&query))?;
    match response.header("X-Muster-Discovery") {
        Some("peers") => out::error(
            "warning: no server with a leader can be reached; agents tell each other about services",
        ),
        Some("returning") => out::error(
            "note: the servers are back; agents still correct their answers until the catalog is current",
        ),
        _ => {}
    }
    let Some(mut members) = members else {
        if given.is("wan") {
            out::error("only servers know the members of the WAN pool; ask one with -http-addr");
        }
        if json {
            out::json("[]");
        }
        return Err(Failure::Code(2));
    };
    // An empty list has an explanation of its own.
    if !members.is_empty() {
        agent.warn_if_hidden(&[("node", "")], &response);
    }
    if let Some(wanted) = wanted {
        members.retain(|member| wanted.is_match(member.status()));
    }
    members.sort_by(|a, b| (!a.is_server(), &a.name).cmp(&(!b.is_server(), &b.name)));
    if json {
        out::value(&members.iter().map(to_json).collect());
    }
    if members.is_empty() {
        return Err(nothing_to_show(agent));
    }
    if json {
        return Ok(());
    }
    let detailed = given.is("detailed");
    let names: &[&str] = if detailed {
        &["Node", "Address", "Status", "Tags"]
    } else {
        &["Node", "Address", "Status", "Type", "Build", "Protocol", "DC", "Partition", "Segment"]
    };
    let mut names = names.to_vec();
    let mut rows: Vec<_> = members.iter().map(|member| row(member, detailed)).collect();

    // Scripts expect Consul's columns, in which Build is the release of Consul's interface.
    if !detailed && io::stdout().is_terminal() {
        names.push("Muster");
        for (row, member) in rows.iter_mut().zip(&members) {
            row.push(member.tag("build").split(':').nth(1).unwrap_or_default().to_owned());
        }
    }
    out::print_table(&names, rows);
    Ok(())
}

fn row(member: &Member, detailed: bool) -> Vec<String> {
    let mut row = vec![member.name.clone(), place(member), member.status().to_owned()];
    if detailed {
        let tags: Vec<String> =
            member.tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
        row.push(tags.join(","));
        return row;
    }
    let build = member.tag("build").split(':').next().unwrap_or("");
    let segment = if member.is_server() { "<all>" } else { "<default>" };
    let build = if build.is_empty() { "< 0.3" } else { build };
    let cells = [kind(member), build, member.tag("vsn"), member.tag("dc"), "default", segment];
    row.extend(cells.map(str::to_owned));
    row
}
