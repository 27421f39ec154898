//! Several datacenters that are joined by the WAN pool. Some of their servers fail, and clients must
//! still get right answers.
//!
//! | file | what fails |
//! |---|---|
//! | `cut_off` | the links of a datacenter, in both directions or in one |
//! | `restarts` | the leader of a datacenter, then all of its servers |
//! | `addresses` | a server, which returns with another address |
//! | `failover` | the instances of a service, in one datacenter after the other; a server that is asked for them |
//! | `commands` | a datacenter that commands for several of them use, and that syncs read |
//! | `locks` | the link to the datacenter of a lock |
//! | `templates` | the local instances of a prepared query; a datacenter that a template reads |
//! | `writes` | nothing: writes must reach the datacenter that they name |

mod addresses;
mod clients;
mod commands;
mod cut_off;
mod failover;
mod locks;
mod restarts;
mod templates;
mod writes;

use std::path::Path;

use serde_json::{Value, json};
use support::http::Answer;
use support::{Muster, Network, PATIENCE, eventually, http, within};

use crate::secondary::ROOT;

/// Consul's error text for a known datacenter without a reachable server.
const UNREACHABLE: &str = "Remote DC has no server currently reachable";

/// The datacenters `dc1`, `dc2` and so on.
pub(crate) struct Federation {
    /// A client agent of dc1. This field and the next are declared before the directory, because
    /// fields are dropped in this order. So the processes end before their directory is removed.
    pub(crate) client: Muster,
    /// The servers of each datacenter.
    pub(crate) servers: Vec<Vec<Muster>>,
    pub(crate) network: Network,
    _dir: tempfile::TempDir,
}

impl Federation {
    /// Starts datacenters with these numbers of servers, and waits until all servers are in the WAN
    /// pool.
    pub(crate) fn start(sizes: &[u8]) -> Self {
        Self::start_as(sizes, Network::new(), |_, agent| agent)
    }

    /// Like [`Self::start`], but in the given network. The servers have the addresses 1, 2 and so
    /// on, in the order of the datacenters, and the client agent has the next one. `change` can
    /// modify each agent before it starts.
    ///
    /// In each other datacenter, only the first server is configured with the address of a server
    /// of dc1.
    pub(crate) fn start_as(
        sizes: &[u8],
        network: Network,
        change: impl Fn(u8, Muster) -> Muster,
    ) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let start = |n, datacenter, lan, args: &[String]| {
            let mut agent = change(n, agent(dir.path(), &network, n, datacenter, lan, args));
            agent.start();
            agent
        };
        let (mut next, mut servers) = (1, Vec::new());
        for (datacenter, size) in (1..).zip(sizes) {
            let first = next;
            next += size;
            let start_server = |n| {
                let mut args = vec!["-server".to_owned(), format!("-bootstrap-expect={size}")];
                if n == first && datacenter > 1 {
                    args.push(format!("-retry-join-wan={}", network.ip(1)));
                }
                start(n, datacenter, first, &args)
            };
            servers.push((first..next).map(start_server).collect());
        }
        let client = start(next, 1, 1, &[]);
        let federation = Self { client, servers, network, _dir: dir };
        federation.wait_until_joined();
        federation
    }

    fn wait_until_joined(&self) {
        self.client.wait_for_leader();
        let count = self.servers.iter().flatten().count();
        // Only datacenters with access control need the token.
        let path = format!("/v1/agent/members?wan=1&token={ROOT}");
        for server in self.servers.iter().flatten() {
            server.wait_for_leader();
            within(2 * PATIENCE, "all servers are in the WAN pool", || {
                let members = http(&server.address(), "GET", &path, b"")?.try_json()?;
                let alive = |member: &&Value| member["Status"] == 1;
                let found = members.as_array().map_or(0, |all| all.iter().filter(alive).count());
                if found == count { Ok(()) } else { Err(members.to_string()) }
            });
        }
    }

    /// Waits until dc2 has a leader. Returns the index of this server.
    pub(crate) fn leader_of_dc2(&self) -> usize {
        let servers = &self.servers[1];
        eventually("a leader of dc2", || {
            let leader = servers[0].wait_for_leader();
            let leads = |server: &Muster| leader.contains(&format!("{}:", server.ip));
            servers.iter().position(leads).ok_or(leader)
        })
    }

    /// Sends a request through the client agent of dc1.
    pub(crate) fn ask(&self, method: &str, path: &str, body: &str) -> Result<Answer, String> {
        http(&self.client.address(), method, path, body.as_bytes())
    }

    /// Writes the key `far` in dc2 through the client agent of dc1.
    pub(crate) fn write(&self, value: &str) -> Result<(), String> {
        let answer = self.ask("PUT", "/v1/kv/far?dc=dc2", value)?;
        if answer.text() == "true" { Ok(()) } else { Err(answer.text()) }
    }

    /// Registers the service `web` on all servers of dc2 and dc3, and waits until both datacenters
    /// have all instances. Creates a prepared query `web` in dc1, which fails over to dc2 and then
    /// to dc3.
    fn register_web(&self) {
        for (datacenter, servers) in (1..).zip(&self.servers).skip(1) {
            for server in servers {
                server.put("/v1/agent/service/register", r#"{"Name": "web", "Port": 80}"#);
            }
            let path = format!("/v1/health/service/web?passing&dc=dc{datacenter}");
            eventually("all instances are healthy", || {
                let found = self.ask("GET", &path, "")?.try_json()?;
                let count = found.as_array().map_or(0, Vec::len);
                if count == servers.len() { Ok(()) } else { Err(found.to_string()) }
            });
        }
        let query = json!({"Name": "web",
            "Service": {"Service": "web", "Failover": {"Datacenters": ["dc2", "dc3"]}}});
        let created = self.client.http("POST", "/v1/query", query.to_string());
        assert_eq!(created.status, 200, "{}", created.text());
    }

    /// Runs the query `web` through the client agent of dc1.
    fn run_query(&self) -> Result<Found, String> {
        run_query(&self.client.address())
    }

    /// Returns the result that the query `web` must have if it finds the instances of this
    /// datacenter.
    fn web_of(&self, datacenter: usize) -> Found {
        let mut addresses: Vec<String> =
            self.servers[datacenter - 1].iter().map(|server| server.ip.clone()).collect();
        addresses.sort();
        Found { datacenter: format!("dc{datacenter}"), addresses }
    }

    /// Waits until the query `web` has this result.
    #[track_caller]
    fn wait_for_web(&self, wanted: &Found) {
        eventually(&format!("{wanted:?}"), || {
            let found = self.run_query()?;
            if found == *wanted { Ok(()) } else { Err(format!("{found:?}")) }
        });
    }
}

/// Prepares agent `n` without starting it. The agent joins agent `lan`, which belongs to the same
/// datacenter.
fn agent(dir: &Path, network: &Network, n: u8, datacenter: u8, lan: u8, args: &[String]) -> Muster {
    let (ip, name) = (network.ip(n), format!("n{n}"));
    let mut all = vec![
        format!("-node={name}"),
        format!("-datacenter=dc{datacenter}"),
        format!("-bind={ip}"),
        format!("-client={ip}"),
        format!("-data-dir={}", dir.join(&name).display()),
        format!("-retry-join={}", network.ip(lan)),
        "-retry-interval=2s".to_owned(),
    ];
    all.extend_from_slice(args);
    Muster::prepare(dir, &ip, &name, all)
}

/// The result of a prepared query.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Found {
    datacenter: String,
    /// Addresses of the instances' nodes, sorted.
    addresses: Vec<String>,
}

/// Runs the query `web` through the agent at this address.
fn run_query(address: &str) -> Result<Found, String> {
    let answer = http(address, "GET", "/v1/query/web/execute", b"")?;
    if answer.status != 200 {
        return Err(format!("{} {}", answer.status, answer.text()));
    }
    let outcome = answer.json();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let nodes = outcome["Nodes"].as_array().into_iter().flatten();
    let mut addresses: Vec<String> = nodes.map(|node| text(&node["Node"]["Address"])).collect();
    addresses.sort();
    Ok(Found { datacenter: text(&outcome["Datacenter"]), addresses })
}
