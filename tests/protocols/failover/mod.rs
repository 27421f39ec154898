//! Calls that leave their datacenter. dc1 is the primary one, and the callers are at a client agent of dc2.
//!
//! | file | subject |
//! |---|---|
//! | `callers` | all protocols follow failures, routes and drains |
//! | `rules` | tags, the default of a namespace, addresses, and the reads that stay local |
//! | `tokens` | which tokens get instances of other datacenters |

mod callers;
mod rules;
mod tokens;

use serde_json::{Value, json};
use support::appconfig::AppClient;
use support::{Muster, Network, dns, eventually};

use crate::harness::{ROOT, admin, wait_until_ready};

const READ_ALL: &str =
    r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;

/// Three datacenters with one server each.
struct Regions {
    agent: Muster,
    servers: Vec<Muster>,
    _dir: tempfile::TempDir,
}

impl Regions {
    /// `of_dc3` has further settings for the server of dc3, and `of_agent` for the client agent.
    fn start(of_dc3: &str, of_agent: &str) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let networks = [Network::new(), Network::new(), Network::new()];
        let common = format!(
            r#"-hcl=primary_datacenter = "dc1"
            acl {{ enabled = true, default_policy = "deny", enable_token_replication = true,
              tokens {{ initial_management = "{ROOT}", agent = "{ROOT}", replication = "{ROOT}" }} }}"#
        );

        let start_server = |(at, network): (usize, &Network)| {
            let datacenter = format!("-datacenter=dc{}", at + 1);
            let join = format!("-retry-join-wan={}", networks[0].ip(1));
            let own = format!("-hcl={}", if at == 2 { of_dc3 } else { "" });
            let args = ["-server", "-bootstrap-expect=1", &datacenter, &join, &common, &own];
            let server = Muster::member(dir.path(), network, 1, &format!("s{}", at + 1), &args);
            wait_until_ready(&server);
            server
        };
        let servers: Vec<Muster> = networks.iter().enumerate().map(start_server).collect();

        let own = format!("-hcl={of_agent}");
        let agent =
            Muster::member(dir.path(), &networks[1], 2, "c2", &["-datacenter=dc2", &common, &own]);
        wait_until_ready(&agent);
        until("dc2 knows all datacenters", "3", || {
            admin(&agent)
                .ok("GET", "/v1/catalog/datacenters", "")
                .as_array()
                .map_or(0, Vec::len)
                .to_string()
        });
        Self { agent, servers, _dir: dir }
    }

    fn admin(&self, datacenter: u8) -> AppClient {
        admin(&self.servers[usize::from(datacenter) - 1])
    }

    /// Creates a token that only dc2 knows, makes it the agent's token for DNS, and returns its secret.
    fn local_token(&self, policies: &[Value]) -> String {
        let link = |policy: &Value| json!({"ID": self.admin(1).put("/v1/acl/policy", policy.to_string())["ID"]});
        let token =
            json!({"Local": true, "Policies": policies.iter().map(link).collect::<Value>()});
        let secret = eventually("dc2 has the policies", || {
            let answer = self.admin(2).send("PUT", "/v1/acl/token", token.to_string());
            answer.try_json().map(|token| token["SecretID"].as_str().expect("a secret").to_owned())
        });

        let set = admin(&self.agent).send(
            "PUT",
            "/v1/agent/token/dns",
            json!({"Token": secret}).to_string(),
        );
        assert_eq!(set.status, 200, "{}", set.text());
        secret
    }

    /// Registers an instance. 23 is the third one of dc2: it has the address 127.0.2.3 and the port 23. Nodes
    /// and ids are the same in all datacenters. `more` has further fields of the service.
    fn register(&self, service: &str, number: u8, status: &str, more: &Value) {
        let datacenter = number / 10;
        let n = number % 10;
        let mut fields = json!({"ID": service, "Service": service, "Port": number});
        fields
            .as_object_mut()
            .expect("an object")
            .extend(more.as_object().cloned().unwrap_or_default());
        let registration = json!({
            "Node": format!("n{n}"),
            "Address": format!("127.0.{datacenter}.{n}"),
            "Service": fields,
            "Check": {"CheckID": service, "Name": "up", "ServiceID": service, "Status": status},
        });
        self.admin(datacenter).put("/v1/catalog/register", registration.to_string());
    }

    fn set(&self, service: &str, numbers: &[u8], status: &str) {
        numbers.iter().for_each(|number| self.register(service, *number, status, &Value::Null));
    }

    fn write_rules(&self, service: &str, rules: &Value) {
        self.admin(2).put(&format!("/v1/traffic/rules/{service}"), rules.to_string());
    }

    fn caller(&self, token: &str) -> AppClient {
        AppClient::of(&self.agent).with("X-Consul-Token", token)
    }

    /// Returns the ports of the SRV records of a name, or else the response code.
    fn dns(&self, name: &str) -> String {
        let text =
            dns::dig(&self.agent.ip, &["+tcp", "+noall", "+comments", "+answer", name, "SRV"]);
        let records = text.lines().filter(|line| !line.starts_with(';'));
        let ports = sorted(records.filter_map(|line| line.split_whitespace().nth(6)));
        let code = text.split_once("status: ").and_then(|(_, rest)| rest.split(',').next());
        if ports.is_empty() { code.unwrap_or_default().to_owned() } else { ports }
    }
}

/// Returns the ports in a health read or in the result of a query, or else the status.
fn ports(caller: &AppClient, path: &str) -> String {
    let answer = caller.get(path);
    if answer.status != 200 {
        return answer.status.to_string();
    }
    let found = answer.json();
    let entries = found.get("Nodes").unwrap_or(&found).as_array().expect("a list");
    sorted(entries.iter().map(|entry| entry["Service"]["Port"].to_string()))
}

fn sorted(words: impl Iterator<Item = impl ToString>) -> String {
    let mut words: Vec<String> = words.map(|word| word.to_string()).collect();
    words.sort();
    words.join(" ")
}

/// Waits until `look` returns this text.
#[track_caller]
fn until(what: &str, wanted: &str, look: impl Fn() -> String) {
    eventually(&format!("{what}: {wanted}"), || {
        let found = look();
        if found == wanted { Ok(()) } else { Err(found) }
    });
}
