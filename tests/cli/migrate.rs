//! `muster migrate` from Consul. Another Muster stands for Consul, whose API it has.
//! `scripts/test migration` moves a real cluster.

use serde_json::{Value, json};
use support::process::{BackgroundProcess, cli, cli_with};
use support::{Muster, Network, eventually};
use tempfile::TempDir;

const ROOT: &str = "0a0a0a0a-0000-4000-8000-000000000001";
const WITH_ACLS: &str = r#"-hcl=acl { enabled = true, default_policy = "deny",
    tokens { initial_management = "0a0a0a0a-0000-4000-8000-000000000001",
        agent = "0a0a0a0a-0000-4000-8000-000000000001" } }"#;
const MESH_OFF: &str = "-hcl=connect { enabled = false }";

/// A cluster of one server.
struct Server {
    agent: Muster,
    dir: TempDir,
}

impl Server {
    fn start(name: &str, args: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let node = format!("-node={name}");
        let args = [&[node.as_str(), WITH_ACLS], args].concat();
        let server = Self { agent: Muster::dev(dir.path(), &Network::new().ip(1), &args), dir };
        server.agent.wait_for_leader();
        server.wait_for(&format!("health/node/{name}"), |checks| checks[0]["Status"] == "passing");
        server
    }

    fn send(&self, method: &str, path: &str, body: &Value) -> support::http::Answer {
        let separator = if path.contains('?') { '&' } else { '?' };
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.agent.http(method, &format!("/v1/{path}{separator}token={ROOT}"), body)
    }

    #[track_caller]
    fn write(&self, method: &str, path: &str, body: Value) -> Value {
        let answer = self.send(method, path, &body);
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        answer.try_json().unwrap_or_default()
    }

    /// Returns `null` for a missing object.
    fn read(&self, path: &str) -> Value {
        self.send("GET", path, &Value::Null).try_json().unwrap_or_default()
    }

    #[track_caller]
    fn wait_for(&self, path: &str, is_wanted: impl Fn(&Value) -> bool) {
        eventually(path, || {
            Some(self.read(path)).filter(&is_wanted).ok_or_else(|| self.read(path).to_string())
        });
    }

    /// Returns the path of a new token.
    fn create_token(&self, body: Value) -> String {
        format!(
            "acl/token/{}",
            self.write("PUT", "acl/token", body)["AccessorID"].as_str().expect("an id")
        )
    }

    fn lock(&self, key: &str, behavior: &str) {
        let session = self.write("PUT", "session/create", json!({"Behavior": behavior}));
        let id = session["ID"].as_str().expect("an id");
        self.write("PUT", &format!("kv/{key}?acquire={id}"), json!(1));
    }

    fn as_source(&self) -> [String; 2] {
        [format!("-from={}", self.agent.address()), format!("-from-token={ROOT}")]
    }

    /// Returns the arguments of `migrate` from `consul` to this server.
    fn arguments(&self, consul: &Self, mode: &[&str]) -> Vec<String> {
        let own = [format!("-http-addr={}", self.agent.address()), format!("-token={ROOT}")];
        let words = ["migrate"].iter().chain(mode).map(|word| (*word).to_owned());
        words.chain(consul.as_source()).chain(own).collect()
    }

    /// Returns the exit code and all output.
    fn migrate(&self, consul: &Self, mode: &[&str]) -> (i32, String) {
        let arguments = self.arguments(consul, mode);
        let (code, out, err) = cli(&arguments.iter().map(String::as_str).collect::<Vec<_>>());
        (code, out + &err)
    }

    fn follow(&self, consul: &Self) -> BackgroundProcess {
        let arguments = self.arguments(consul, &["-follow"]);
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        BackgroundProcess::with_stdout_file(&arguments, &self.dir.path().join("follow"))
    }

    #[track_caller]
    fn wait_for_comparison(&self, consul: &Self, wanted: &str) {
        eventually(wanted, || match self.migrate(consul, &["-compare"]).1 {
            said if said.trim_end() == wanted => Ok(()),
            said => Err(said),
        });
    }
}

#[test]
fn copy_works_without_the_mesh_continues_the_index_and_leaves_out_keys_of_sessions() {
    let consul = Server::start("old", &[MESH_OFF]);
    let muster = Server::start("new", &[]);
    for number in 0..50 {
        consul.write("PUT", "kv/colour", json!(number));
    }
    consul.lock("leader", "delete");
    consul.lock("kept", "release");
    let (_, said) = muster.migrate(&consul, &["-compare"]);
    assert!(said.contains("different: the index"), "{said}");

    let (code, said) = muster.migrate(&consul, &[]);
    assert!(code == 0 && said.contains("not copied: key \"leader\""), "{said}");
    assert_eq!(muster.read("kv/?keys"), json!(["colour", "kept"]));
    let newest = consul.send("GET", "kv/kept", &Value::Null).index();
    for path in ["kv/colour", "catalog/services", "health/service/unwritten"] {
        assert!(muster.send("GET", path, &Value::Null).index() > newest, "{path}");
    }
    muster.wait_for_comparison(&consul, "No differences");
}

#[test]
fn settings_and_the_metadata_of_intentions_are_compared_and_copied() {
    let consul = Server::start("old", &[]);
    let muster = Server::start("new", &[]);
    let meta = json!({"owner": "shop"});
    let intention =
        json!({"SourceName": "web", "DestinationName": "db", "Action": "deny", "Meta": meta});
    consul.write("POST", "connect/intentions", intention);
    consul.write("PUT", "operator/autopilot/configuration", json!({"MinQuorum": 3}));
    let config = json!({"LeafCertTTL": "24h", "PrivateKeyBits": 384});
    consul.write(
        "PUT",
        "connect/ca/configuration",
        json!({"Provider": "consul", "Config": config}),
    );
    let root = muster.read("connect/ca/roots")["ActiveRootID"].clone();

    let (_, said) = muster.migrate(&consul, &["-compare"]);
    for line in ["of autopilot: MinQuorum", "of the certificate authority: LeafCertTTL"] {
        assert!(said.contains(line), "{said}");
    }
    assert_eq!(muster.migrate(&consul, &[]).0, 0);
    assert_eq!(muster.read("operator/autopilot/configuration")["MinQuorum"], 3);
    assert_eq!(muster.read("connect/ca/configuration")["Config"]["LeafCertTTL"], "24h");
    assert_eq!(muster.read("connect/ca/roots")["ActiveRootID"], root);
    assert_eq!(muster.read("connect/intentions")[0]["Meta"], meta);
    muster.wait_for_comparison(&consul, "No differences");
}

#[test]
fn report_needs_no_muster_and_names_tokens_that_lose_sight() {
    let consul = Server::start("old", &[]);
    let rules = r#"node "old" { policy = "read" } service "web" { policy = "read" }"#;
    consul.write("PUT", "acl/policy", json!({"Name": "one", "Rules": rules}));
    consul.create_token(json!({"Description": "till", "Policies": [{"Name": "one"}]}));
    consul.write("PUT", "agent/service/register", json!({"Name": "web"}));
    consul.wait_for("catalog/service/web", |found| found[0].is_object());

    let [from, token] = consul.as_source();
    let nobody = format!("{}:1", Network::new().ip(1));
    let (code, out, err) =
        cli_with(&[("MUSTER_HTTP_ADDR", &nobody)], &["migrate", &from, &token, "-dry-run"]);
    assert_eq!(code, 0, "{out}{err}");
    for line in [
        "is for an empty one",
        "create policy \"one\"",
        "(till) cannot read the mirrors of \"old\"",
    ] {
        assert!(out.contains(line), "{out}");
    }
    assert!(!out.contains("stores other values"), "{out}");

    let (code, _, err) =
        cli(&["migrate", &from, &token, "-dry-run", &format!("-http-addr={nobody}")]);
    assert!(code == 1 && err.contains("cannot reach"), "{err}");
}

#[test]
fn tokens_and_keys_follow_also_after_a_restart() {
    let consul = Server::start("old", &[MESH_OFF]);
    let muster = Server::start("new", &[MESH_OFF]);
    let [revoked, deleted, later] = [(); 3].map(|()| consul.create_token(json!({})));
    let own = muster.create_token(json!({}));
    for key in ["a/1", "a/2", "b"] {
        consul.write("PUT", &format!("kv/{key}"), "x".repeat(200_000).into());
    }
    consul.lock("leader", "delete");
    let follower = muster.follow(&consul);
    for token in [&revoked, &deleted, &later] {
        muster.wait_for(token, Value::is_object);
    }
    muster.wait_for("kv/leader", Value::is_array);

    muster.write("DELETE", &deleted, Value::Null);
    consul.write("PUT", &deleted, json!({"Description": "changed"}));
    consul.write("DELETE", &revoked, Value::Null);
    consul.write("PUT", "acl/policy", json!({"Name": "new"}));
    consul.write("DELETE", "kv/a/1", Value::Null);
    consul.write("PUT", "kv/a/3", json!(3));
    muster.wait_for(&revoked, Value::is_null);
    muster.wait_for("acl/policy/name/new", Value::is_object);
    muster.wait_for("kv/a/?keys", |keys| *keys == json!(["a/2", "a/3"]));

    drop(follower);
    consul.write("DELETE", &later, Value::Null);
    consul.write("DELETE", "kv/b", Value::Null);
    let last = consul.create_token(json!({}));
    let follower = muster.follow(&consul);
    muster.wait_for(&last, Value::is_object);
    muster.wait_for("kv/b", Value::is_null);
    assert_eq!(
        [&later, &deleted, &own].map(|token| muster.read(token).is_object()),
        [false, false, true]
    );

    drop(follower);
    assert_eq!(muster.migrate(&consul, &["-cleanup"]).0, 0);
    assert_eq!(muster.read("kv/?keys"), json!(["a/2", "a/3"]));
}

#[test]
fn comparison_sees_through_the_mirrors_where_both_agents_run() {
    let consul = Server::start("app1", &[]);
    let muster = Server::start("app1", &[]);
    let register = |server: &Server, name: &str, status: &str| {
        let service = json!({"Name": name, "Check": {"TTL": "1h", "Status": status}});
        server.write("PUT", "agent/service/register", service);
    };
    register(&consul, "feed", "passing");
    register(&consul, "pay", "passing");
    register(&muster, "feed", "critical");
    let _follower = muster.follow(&consul);

    // The two servers have different addresses.
    let node = "different: node \"app1\": Address, TaggedAddresses";
    let instances = "different: instance \"feed\" of node \"app1\": Health\n\
        only in Consul: instance \"pay\" of node \"app1\"";
    muster.wait_for_comparison(&consul, &format!("{node}\n{instances}"));
    register(&muster, "pay", "passing");
    muster.write("PUT", "agent/check/pass/service:feed", Value::Null);
    muster.wait_for_comparison(&consul, node);
}
