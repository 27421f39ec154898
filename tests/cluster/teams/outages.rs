//! The namespace of a token that cannot be checked.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;
use support::http::{Answer, request};
use support::process::BackgroundProcess;
use support::{Muster, Network, PATIENCE, eventually};

use super::{
    Caller, HOME, REGISTER, ROOT, SHOP, TeamCluster, assert_contains, assert_refused, cart,
};

/// Secrets of tokens with the mark for `shop`, and with rights in `default` too.
const MARKED: &str = "00000000-0000-4000-8000-000000000011";
const UNSEEN: &str = "00000000-0000-4000-8000-000000000012";
/// Secret of a token with rights only in `default`.
const PLAIN: &str = "00000000-0000-4000-8000-000000000013";

const RULES: &str = r#"
    key_prefix "" { policy = "write" }
    service_prefix "" { policy = "write" }
    node_prefix "" { policy = "read" }
"#;

/// An adapter prefers the namespace of its port, so the marked tokens may read no file there.
const FILES: &str = r#"appconfig_prefix "" { policy = "read" }"#;

const KEY: &str = "/v1/kv/k?raw";
const SPRING_PORT: u16 = 8888;

fn create_tokens(root: &Caller) {
    let marked = format!("{RULES} namespace \"shop\" {{ home = true {RULES} {FILES} }}");
    root.put("/v1/acl/policy", json!({"Name": "marked", "Rules": marked}));
    root.put("/v1/acl/policy", json!({"Name": "plain", "Rules": RULES}));

    for (secret, policy) in [(MARKED, "marked"), (UNSEEN, "marked"), (PLAIN, "plain")] {
        root.put("/v1/acl/token", json!({"SecretID": secret, "Policies": [{"Name": policy}]}));
    }
}

/// Gives a key and a file the name of their namespace as their content.
fn write_names(root: &Caller) {
    for namespace in ["default", "shop"] {
        root.naming(namespace).put(KEY, namespace);
        root.naming(namespace).put("/v1/appconfig/file/cart/cart.yml", format!("in: {namespace}"));
    }
}

/// Returns the settings of an agent that asks about each token soon again.
fn settings(down_policy: &str) -> String {
    format!(
        r#"-hcl=primary_datacenter = "dc1"
        ports {{ spring_config = {SPRING_PORT} }}
        spring_config {{ team_namespaces = true }}
        acl {{ enabled = true default_policy = "deny" down_policy = "{down_policy}" token_ttl = "0s"
          tokens {{ initial_management = "{ROOT}" agent = "{ROOT}" replication = "{ROOT}" }} }}"#
    )
}

fn start_server(dir: &Path, network: &Network, name: &str, args: &[&str]) -> Muster {
    let settings = settings("allow");
    let all = [&["-server", "-bootstrap", &settings], args].concat();
    let server = Muster::member(dir, network, 1, name, &all);
    server.wait_for_leader();
    server
}

/// Waits until a file exists, and has this text.
#[track_caller]
fn wait_for_file(path: &Path, text: &str) {
    eventually(&format!("{text:?} in {}", path.display()), || {
        let bytes = std::fs::read(path).map_err(|error| error.to_string())?;
        let content = String::from_utf8_lossy(&bytes);
        if content.contains(text) { Ok(()) } else { Err(content.into_owned()) }
    });
}

/// Reads the file as a client of Spring Cloud Config does.
fn spring_file(agent: &Muster, token: &str) -> Answer {
    let address = format!("{}:{SPRING_PORT}", agent.ip);
    let header = [("X-Config-Token", token)];
    let answer = request(&address, "GET", "/cart-default.yml", &header, b"", PATIENCE);
    answer.expect("a response")
}

/// A client agent with a template that renders the key with the marked token.
struct Client {
    agent: Muster,
    data: PathBuf,
    rendered: PathBuf,
}

impl Client {
    fn start(dir: &Path, network: &Network, n: u8, down_policy: &str) -> Self {
        let source = dir.join(format!("key-{n}.tpl"));
        std::fs::write(&source, r#"{{ key "k" }}"#).expect("written");
        let rendered = dir.join(format!("rendered-{n}"));
        let template = format!(
            "-hcl=template {{ source = {source:?} destination = {rendered:?} token = {MARKED:?} }}"
        );

        let args = ["-datacenter=dc2", &settings(down_policy), &template];
        let name = format!("c{n}");
        let agent = Muster::member(dir, network, n, &name, &args);
        Self { agent, data: dir.join(name), rendered }
    }

    /// Returns the namespace in which HTTP, an adapter and a command look for a token's data, or `none`.
    fn namespaces(&self, token: &str) -> [String; 3] {
        let name_in = |answer: Answer| {
            let text = if answer.status == 200 { answer.text() } else { String::new() };
            let mut names = ["shop", "default"].into_iter();
            names.find(|name| text.contains(name)).unwrap_or("none").to_owned()
        };

        // This command puts the namespace into its output, unless that is `default`.
        let token_flag = format!("-token={token}");
        let address = format!("-xds-addr={}:8502", self.agent.ip);
        let flags = [&*token_flag, "-client=grpc", &address];
        let (code, bootstrap, _) = self.agent.command(&["xds", "bootstrap"], &flags);
        let of_command = match code {
            0 if bootstrap.contains("shop") => "shop",
            0 => "default",
            _ => "none",
        };

        let key = Caller::new(&self.agent, token).get(KEY);
        [name_in(key), name_in(spring_file(&self.agent, token)), of_command.to_owned()]
    }
}

#[test]
fn with_each_down_policy_all_parts_keep_the_home_of_a_token() {
    let dir = tempfile::tempdir().expect("a directory");
    let networks = [Network::new(), Network::new()];
    let mut primary = start_server(dir.path(), &networks[0], "p1", &[]);
    let join = format!("-retry-join-wan={}", primary.ip);
    let mut server = start_server(dir.path(), &networks[1], "s1", &["-datacenter=dc2", &join]);

    let root = Caller::new(&server, ROOT);
    Caller::new(&primary, ROOT).0.wait_until_ready();
    create_tokens(&Caller::new(&primary, ROOT));
    eventually("a namespace in dc2", || {
        root.send("PUT", "/v1/namespace", json!({"Name": "shop"})).try_json()
    });
    write_names(&root);

    let policies = ["allow", "deny", "extend-cache", "async-cache"];
    let start = |(n, policy)| Client::start(dir.path(), &networks[1], n, policy);
    let mut clients: Vec<Client> = (2..).zip(policies).map(start).collect();
    for client in &clients {
        wait_for_file(&client.rendered, "shop");
        assert_eq!(client.namespaces(MARKED), ["shop"; 3]);
    }

    // The server now allows everything to each token, and knows none of them.
    primary.kill();
    server.kill();
    server.start();
    server.wait_for_leader();
    root.naming("shop").put(KEY, "shop, later");

    for (client, policy) in clients.iter().zip(policies) {
        wait_for_file(&client.rendered, "shop, later");
        assert_eq!(client.namespaces(MARKED), ["shop"; 3], "{policy}");
        assert_eq!(client.namespaces(UNSEEN), ["none"; 3], "{policy}");

        Caller::new(&client.agent, MARKED).put("/v1/kv/written", policy);
        assert_eq!(Caller::new(&client.agent, UNSEEN).send("DELETE", KEY, "").status, 500);
        assert_eq!(root.naming("shop").get("/v1/kv/written?raw").text(), policy);
    }
    assert_eq!(root.naming("default").get("/v1/kv/?keys").json(), json!(["k"]));

    for (client, policy) in clients.iter_mut().zip(policies) {
        // With `deny`, an agent stores no permissions.
        let remembered = if policy == "deny" { "none" } else { "shop" };
        if policy != "deny" {
            wait_for_file(&client.data.join("last-known-permissions"), "home = true");
        }

        client.agent.kill();
        client.agent.start();
        client.agent.wait_for_leader();
        assert_eq!(client.namespaces(MARKED), [remembered; 3], "{policy}");
    }
}

#[test]
fn without_servers_an_adapter_serves_the_last_file_of_the_home() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let mut server = start_server(dir.path(), &network, "s1", &[]);
    let root = Caller::new(&server, ROOT);
    root.0.wait_until_ready();
    create_tokens(&root);
    root.put("/v1/namespace", json!({"Name": "shop"}));
    write_names(&root);

    let agent = Muster::member(dir.path(), &network, 2, "c2", &[&settings("allow")]);
    agent.wait_for_leader();
    assert_contains(&spring_file(&agent, MARKED).text(), "in: shop");

    server.kill();
    eventually("the outage", || {
        let answer = Caller::new(&agent, MARKED).get("/v1/agent/self");
        if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
    });
    assert_contains(&spring_file(&agent, MARKED).text(), "in: shop");
}

#[test]
fn a_write_that_waits_through_an_outage_runs_in_its_home() {
    let mut cluster = TeamCluster::start();
    create_tokens(&cluster.root);
    write_names(&cluster.root);

    cluster.server.kill();
    let caller = Caller::new(&cluster.agent, MARKED);
    // This read waits until the agent has given up the servers.
    caller.get("/v1/agent/services");
    let deleting = support::thread(move || caller.send("DELETE", "/v1/kv/?recurse", "").status);
    cluster.server.start();

    let is_done = deleting.join().expect("no panic") == 200;
    cluster.root.wait_for("/v1/kv/k", "/0/Key", json!("k"));
    assert_eq!(cluster.shop.get(KEY).status, if is_done { 404 } else { 200 });
}

#[test]
fn an_agent_that_knows_of_teams_serves_no_unseen_token_in_default() {
    let mut cluster = TeamCluster::with_acl(r#"default_policy = "deny" down_policy = "allow""#);
    // The agent's own token sees no team.
    wait_for_file(&cluster.dir.path().join("c2/last-known-namespaces"), "");

    cluster.server.kill();
    cluster.agent.kill();
    cluster.agent.start();
    eventually("the agent responds", || support::http(&cluster.agent.address(), "GET", "/", b""));

    let caller = Caller::new(&cluster.agent, SHOP);
    assert_refused(caller.get("/v1/agent/services"), "No known Consul servers");
    assert_refused(caller.send("PUT", REGISTER, cart(80)), "No known Consul servers");
    caller.naming("shop").put(REGISTER, cart(80));
}

#[test]
fn a_sync_that_starts_in_an_outage_waits_for_its_namespace() {
    let mut cluster = TeamCluster::start();
    let owner = cluster.create_user("eve", &["shop-owner"]);
    let source = cluster.dir.path().join("source");
    std::fs::create_dir_all(source.join("cart")).expect("created");
    std::fs::write(source.join("cart/a.txt"), "1").expect("written");
    for line in ["init", "add .", "-c user.name=a -c user.email=a@example.com commit -m first"] {
        let git = Command::new("git").args(line.split(' ')).current_dir(&source).output();
        assert!(git.expect("git runs").status.success(), "{line}");
    }

    // Without its data, the agent knows neither the token nor the teams.
    cluster.server.kill();
    cluster.agent.kill();
    for file in ["last-known-permissions", "last-known-namespaces"] {
        _ = std::fs::remove_file(cluster.dir.path().join("c2").join(file));
    }
    cluster.agent.start();
    let refusal = eventually("the agent responds", || {
        support::http(&cluster.agent.address(), "GET", &format!("{HOME}?token={owner}"), b"")
    });
    assert_eq!(refusal.status, 500, "{}", refusal.text());

    let log = cluster.dir.path().join("sync.log");
    let address = format!("-http-addr={}", cluster.agent.address());
    let url = format!("git+file://{}", source.display());
    let args = ["sync", "files", &address, &format!("-token={owner}"), &url];
    let _sync = BackgroundProcess::with_stderr_file(&args, &log);
    wait_for_file(&log, "No known Consul servers");

    cluster.server.start();
    eventually("the copy", || {
        let answer = cluster.shop.get("/v1/appconfig/file/cart/a.txt");
        if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
    });
}

#[test]
fn registrations_from_an_outage_reach_the_catalog_in_their_home() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let mut server = start_server(dir.path(), &network, "s1", &[]);
    let root = Caller::new(&server, ROOT);
    root.0.wait_until_ready();
    create_tokens(&root);
    root.put("/v1/namespace", json!({"Name": "shop"}));
    server.kill();

    // This agent has never reached a server, so it knows of no teams.
    let mut agent = Muster::member(dir.path(), &network, 2, "c2", &[&settings("allow")]);
    eventually("the agent responds", || support::http(&agent.address(), "GET", "/", b""));
    let marked = Caller::new(&agent, MARKED);
    marked.put(REGISTER, cart(80));
    marked
        .put(REGISTER, json!({"ID": "named", "Name": "cart", "Port": 81, "Namespace": "default"}));
    Caller::new(&agent, PLAIN).put(REGISTER, json!({"ID": "plain", "Name": "cart", "Port": 82}));
    marked.put("/v1/agent/check/pass/service:cart", "");

    agent.kill();
    server.start();
    server.wait_for_leader();
    agent.start();

    root.naming("shop").wait_for_carts(&[80]);
    root.wait_for_carts(&[81, 82]);
    marked.put("/v1/agent/check/pass/service:cart", "");
    let in_default = Caller::new(&agent, ROOT).get("/v1/agent/services").json();
    assert!(in_default["cart"].is_null(), "{in_default}");
}
