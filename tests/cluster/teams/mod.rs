//! Two teams that share an agent. The agent's tokens have the rules that `init` gives them.

mod agents;
mod commands;
mod deletion;
mod home_namespace;
mod isolation;
mod outages;
mod shared_agent;
mod sharing;

use serde_json::{Value, json};
use support::appconfig::AppClient;
use support::http::Answer;
use support::{Muster, Network, eventually};

const ROOT: &str = "00000000-0000-4000-8000-000000000001";
const AGENT: &str = "00000000-0000-4000-8000-000000000002";
const DNS: &str = "00000000-0000-4000-8000-000000000003";
/// Secrets of tokens with the roles `shop-app` and `pay-app`.
const SHOP: &str = "00000000-0000-4000-8000-000000000004";
const PAY: &str = "00000000-0000-4000-8000-000000000005";

const AGENT_RULES: &str = r#"
    service_prefix "" { policy = "read" }
    node_prefix "" { policy = "write" }
    node "s1" { policy = "read" }
"#;

const HOME: &str = "/v1/internal/acl/namespace";
const REGISTER: &str = "/v1/agent/service/register";

/// The server `s1` and the client agent `c2`, with the teams `shop` and `pay`.
struct TeamCluster {
    server: Muster,
    agent: Muster,
    /// Callers at the client agent. Those of the teams name their namespace.
    root: Caller,
    shop: Caller,
    pay: Caller,
    dir: tempfile::TempDir,
}

impl TeamCluster {
    fn start() -> Self {
        Self::with_acl(r#"default_policy = "deny""#)
    }

    /// Starts both agents with further settings in the block `acl`.
    fn with_acl(settings: &str) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let network = Network::new();
        let acl = |tokens: String| {
            format!(
                "-hcl=acl {{ enabled = true {settings} \
                 tokens {{ {tokens} }} }}"
            )
        };

        let of_server = acl(format!("initial_management = {ROOT:?} agent = {ROOT:?}"));
        let server =
            Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap", &of_server]);
        server.wait_for_leader();
        create_teams_and_tokens(&server);

        let file = dir.path().join("services.json");
        std::fs::write(&file, "{}").expect("written");
        let of_agent = acl(format!("agent = {AGENT:?} dns = {DNS:?}"));
        let mut agent = Muster::prepare_member(dir.path(), &network, 2, "c2", &[&of_agent])
            .argument("-enable-script-checks")
            .argument(&format!("-config-file={}", file.display()))
            .variable("DOCKER_HOST", &format!("unix://{}/docker.sock", dir.path().display()));
        agent.start();
        agent.wait_for_leader();

        let root = Caller::new(&agent, ROOT);
        root.wait_for("/v1/health/node/c2", "/0/Status", json!("passing"));
        let shop = Caller::new(&agent, SHOP).naming("shop");
        let pay = Caller::new(&agent, PAY).naming("pay");
        Self { server, agent, root, shop, pay, dir }
    }

    /// Replaces the services in the agent's file.
    #[track_caller]
    fn reload(&self, services: &[Value]) {
        let text = json!({"services": services}).to_string();
        std::fs::write(self.dir.path().join("services.json"), text).expect("written");
        self.root.put("/v1/agent/reload", "");
    }

    /// Kills the agent if it runs, and starts it again.
    fn restart_agent(&mut self) {
        self.agent.kill();
        self.agent.start();
        self.agent.wait_for_leader();
    }

    /// Runs a command at the client agent. `words` is its name, and `arguments` are separated by spaces.
    fn command(&self, token: &str, words: &str, arguments: &str) -> Output {
        let token = format!("-token={token}");
        let words: Vec<&str> = words.split(' ').collect();
        let arguments: Vec<&str> =
            [&*token].into_iter().chain(arguments.split_whitespace()).collect();

        let (code, stdout, stderr) = self.agent.command(&words, &arguments);
        Output { code, stdout, stderr }
    }

    /// Runs a command that must succeed, with the management token.
    #[track_caller]
    fn manage(&self, words: &str, arguments: &str) -> Output {
        let output = self.command(ROOT, words, arguments);
        assert_eq!(output.code, 0, "{words}: {output:?}");
        output
    }

    /// Creates a user with these roles, and returns the secret of its token.
    #[track_caller]
    fn create_user(&self, name: &str, roles: &[&str]) -> String {
        let roles: Vec<Value> = roles.iter().map(|role| json!({"Name": role})).collect();
        self.root.put("/v1/acl/user", json!({"Name": name, "Password": "first", "Roles": roles}));

        let login = json!({"Name": name, "Password": "first"});
        let token = Caller::anonymous(&self.agent).send("POST", "/v1/acl/login/password", login);
        token.json()["SecretID"].as_str().expect("a secret").to_owned()
    }

    /// Creates a token with these rules. Its caller names no namespace.
    fn caller_with(&self, policy: &str, rules: &str) -> Caller {
        self.root.put("/v1/acl/policy", json!({"Name": policy, "Rules": rules}));
        let token = self.root.put("/v1/acl/token", json!({"Policies": [{"Name": policy}]})).json();
        Caller::new(&self.agent, token["SecretID"].as_str().expect("a secret"))
    }
}

/// The result of a command.
#[derive(Debug)]
struct Output {
    code: i32,
    stdout: String,
    stderr: String,
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}

fn create_teams_and_tokens(server: &Muster) {
    let root = Caller::new(server, ROOT);
    root.0.wait_until_ready();
    root.put("/v1/acl/user", json!({"Name": "ann", "Password": "first"}));
    for team in ["shop", "pay"] {
        let (code, _, error) =
            server.command(&["team", "create"], &[&format!("-token={ROOT}"), "-user=ann", team]);
        assert_eq!(code, 0, "{error}");
    }

    root.put("/v1/acl/policy", json!({"Name": "agents", "Rules": AGENT_RULES}));
    for token in [
        json!({"SecretID": AGENT, "Policies": [{"Name": "agents"}]}),
        json!({"SecretID": DNS, "TemplatedPolicies": [{"TemplateName": "builtin/dns"}]}),
        json!({"SecretID": SHOP, "Roles": [{"Name": "shop-app"}]}),
        json!({"SecretID": PAY, "Roles": [{"Name": "pay-app"}]}),
    ] {
        root.put("/v1/acl/token", token);
    }
}

/// Sends requests to one agent with one token.
struct Caller(AppClient);

impl Caller {
    fn new(agent: &Muster, token: &str) -> Self {
        Self(AppClient::of(agent).with("X-Consul-Token", token))
    }

    fn anonymous(agent: &Muster) -> Self {
        Self(AppClient::of(agent))
    }

    fn naming(&self, namespace: &str) -> Self {
        Self(self.0.with("X-Consul-Namespace", namespace))
    }

    #[track_caller]
    fn send(&self, method: &str, path: &str, body: impl ToString) -> Answer {
        self.0.send(method, path, body.to_string())
    }

    #[track_caller]
    fn get(&self, path: &str) -> Answer {
        self.0.get(path)
    }

    /// Sends a PUT request that must succeed.
    #[track_caller]
    fn put(&self, path: &str, body: impl ToString) -> Answer {
        let answer = self.send("PUT", path, body);
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        answer
    }

    /// Creates a prepared query, and returns its id.
    #[track_caller]
    fn create_query(&self, definition: Value) -> String {
        let created = self.send("POST", "/v1/query", definition).json();
        created["ID"].as_str().expect("an id").to_owned()
    }

    /// Locks the key `job` with a new session, and returns the id of the session.
    #[track_caller]
    fn lock(&self) -> String {
        let session = self.put("/v1/session/create", json!({"LockDelay": "0s"})).json();
        let id = session["ID"].as_str().expect("an id");

        assert_eq!(self.put(&format!("/v1/kv/job?acquire={id}"), "").json(), true);
        id.to_owned()
    }

    /// Waits until a response has this value at a JSON pointer.
    #[track_caller]
    fn wait_for(&self, path: &str, pointer: &str, wanted: Value) {
        eventually(&format!("{wanted} at {pointer:?} of {path}"), || {
            let found = self.get(path).try_json()?;
            if found.pointer(pointer) == Some(&wanted) { Ok(()) } else { Err(found.to_string()) }
        });
    }

    /// Waits until the healthy instances of `cart` have exactly these ports.
    #[track_caller]
    fn wait_for_carts(&self, wanted: &[u64]) {
        eventually(&format!("carts with the ports {wanted:?}"), || {
            let found = self.get("/v1/health/service/cart?passing").try_json()?;
            if ports(&found) == wanted { Ok(()) } else { Err(found.to_string()) }
        });
    }
}

/// Returns a healthy service. The tests tell its instances apart by their ports.
fn cart(port: u16) -> Value {
    json!({"Name": "cart", "Port": port, "Check": {"TTL": "1h", "Status": "passing"}})
}

fn ports(instances: &Value) -> Vec<u64> {
    let rows = instances.as_array().expect("a list");
    rows.iter().filter_map(|row| row["Service"]["Port"].as_u64()).collect()
}

#[track_caller]
fn assert_refused(answer: Answer, reason: &str) {
    let text = answer.text();
    assert!(answer.status >= 400 && text.contains(reason), "{} {text}", answer.status);
}
