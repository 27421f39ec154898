//! Tests `migrate prepare` on files like Consul's. Its ports are 1000 below the usual ones, so that Muster's
//! agent gets those.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::PathBuf;

use serde_json::{Value, json};
use support::process::{Muster, cli_with, command_without_cloud, program};
use support::{Network, eventually};
use tempfile::TempDir;

const RETIRED_KEY: &str = "AQEBAQEBAQEBAQEBAQEBAQ==";
const KEY: &str = "AgICAgICAgICAgICAgICAg==";
const OPERATOR: &str = "0a0a0a0a-0000-4000-8000-000000000001";

/// A machine with the files of a Consul server.
struct Machine {
    dir: TempDir,
    ip: String,
}

impl Machine {
    fn new(settings: &str) -> Self {
        let machine =
            Self { dir: tempfile::tempdir().expect("a directory"), ip: Network::new().ip(1) };
        let common = format!(
            r#"node_name = "app1"
            server = true
            bootstrap = true
            client_addr = "{}"
            encrypt = "{RETIRED_KEY}"
            pid_file = {:?}
            ports {{ http = 7500, dns = 7600, server = 7300, serf_lan = 7301, serf_wan = 7302 }}
            "#,
            machine.ip,
            machine.path("consul.pid"),
        );
        machine.write("consul.d/consul.hcl", common + settings);
        machine.write("consul/node-id", "");
        machine.write("consul/serf/local.keyring", json!([KEY]));
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, content: impl ToString) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("a folder")).expect("made");
        fs::write(path, content.to_string()).expect("written");
    }

    fn register(&self, id: &str, port: u16) {
        let service = json!({"ID": id, "Service": id, "Port": port});
        self.write(&format!("consul/services/{id}"), json!({"Token": "", "Service": service}));
    }

    fn flag(&self, name: &str, path: &str) -> String {
        format!("-{name}={}", self.path(path).display())
    }

    /// Returns the exit code and all output. The variable names an address at which nothing listens.
    fn try_prepare(&self, flags: &[&str]) -> (i32, String) {
        let own = [self.flag("to-config-dir", "muster.d"), self.flag("to-data-dir", "muster")];
        let consuls = [self.flag("config-dir", "consul.d"), self.flag("data-dir", "consul")];
        let bind = format!("-bind={}", self.ip);
        let line = ["--", "/usr/bin/consul", "agent", &consuls[0], &consuls[1], &bind];
        let args = [&["migrate", "prepare", &own[0], &own[1]][..], flags, &line].concat();

        let (code, out, err) = cli_with(&[("MUSTER_HTTP_ADDR", &format!("{}:1", self.ip))], &args);
        (code, out + &err)
    }

    #[track_caller]
    fn prepare(&self, flags: &[&str]) {
        let (code, said) = self.try_prepare(flags);
        assert_eq!(code, 0, "{said}");
    }

    fn settings(&self) -> Value {
        let text = fs::read(self.path("muster.d/muster_from_consul.json")).expect("written");
        serde_json::from_slice(&text).expect("JSON")
    }

    fn start(&self) -> Muster {
        let args = vec![self.flag("config-dir", "muster.d")];
        let mut agent = Muster::prepare(self.dir.path(), &self.ip, "muster", args);
        agent.start();
        agent.wait_for_leader();
        agent
    }
}

fn ids(agent: &Muster, kind: &str) -> Vec<String> {
    let all = agent.json(&format!("/v1/agent/{kind}"));
    all.as_object().expect("a map").keys().cloned().collect()
}

#[test]
fn machine_starts_with_consuls_services_and_follows_later_changes() {
    let machine = Machine::new(r#"service { name = "site", port = 80 }"#);
    machine.write("muster.d/muster.hcl", include_str!("../../packaging/muster.hcl"));
    machine.register("pay", 7001);
    machine.register("feed", 7002);
    let proxy = json!({"Kind": "connect-proxy", "ID": "pay-sidecar-proxy", "Service": "pay-sidecar-proxy",
        "Port": 21_004, "Address": machine.ip, "Proxy": {"DestinationServiceName": "pay"}});
    machine.write(
        "consul/services/proxy",
        json!({"Service": proxy, "LocallyRegisteredAsSidecar": true}),
    );
    let drain =
        json!({"CheckID": "_service_maintenance:site", "ServiceID": "site", "Notes": "paint"});
    machine.write("consul/checks/drain", json!({"Check": drain}));

    machine.prepare(&["-dry-run"]);
    assert!(!machine.path("muster").exists());
    machine.prepare(&[]);
    let agent = machine.start();
    assert_eq!(ids(&agent, "services"), ["feed", "pay", "pay-sidecar-proxy", "site"]);
    let checks =
        ["_service_maintenance:site", "service:pay-sidecar-proxy:1", "service:pay-sidecar-proxy:2"];
    assert_eq!(ids(&agent, "checks"), checks);
    let keys = eventually("the keyring", || agent.get("/v1/operator/keyring").try_json());
    assert_eq!(keys[0]["Keys"], json!({KEY: 1}));
    assert!(machine.path("muster/muster.pid").exists() && !machine.path("consul.pid").exists());

    machine.register("pay", 7003);
    for file in ["consul/services/feed", "consul/checks/drain"] {
        fs::remove_file(machine.path(file)).expect("removed");
    }
    machine.prepare(&["-final-ports"]);
    let services = agent.json("/v1/agent/services");
    assert_eq!(
        (&services["pay"]["Port"], &services["pay-sidecar-proxy"]["Port"]),
        (&json!(7003), &json!(21_004))
    );
    assert_eq!(ids(&agent, "checks"), checks[1..]);
    assert_eq!(machine.settings()["ports"]["http"], 7500);

    agent.put("/v1/agent/service/deregister/pay", "");
    machine.prepare(&["-final-ports"]);
    assert_eq!(ids(&agent, "services"), ["site"]);
}

#[test]
fn agent_gets_its_tokens_and_never_the_operators() {
    let machine = Machine::new(&format!(
        r#"acl {{
            enabled = true
            enable_token_persistence = true
            tokens {{ master = "{OPERATOR}", replication = "replaced" }}
        }}"#
    ));
    machine.write(
        "consul/acl-tokens.json",
        json!({"replication": "current", "agent_master": "rescue"}),
    );
    machine.prepare(&[]);
    let tokens = json!({"initial_management": OPERATOR, "replication": "current", "agent_recovery": "rescue"});
    assert_eq!(machine.settings()["acl"]["tokens"], tokens);
    let mode =
        fs::metadata(machine.path("muster.d/muster_from_consul.json")).expect("there").mode();
    assert_eq!(mode & 0o777, 0o600);

    let agent = machine.start();
    eventually("the token", || {
        agent.get(&format!("/v1/acl/token/self?token={OPERATOR}")).try_json()
    });
    let token = format!("-token={OPERATOR}");
    machine.register("pay", 7001);
    machine.prepare(&[&token]);
    machine.register("feed", 7002);
    let (code, _, err) =
        agent.command(&["migrate"], &[&token, &machine.flag("from-data-dir", "consul")]);
    assert_eq!(code, 0, "{err}");

    assert_eq!(ids(&agent, "services"), ["feed", "pay"]);
    let stored = fs::read(machine.path("muster/local.redb")).expect("there");
    assert!(!String::from_utf8_lossy(&stored).contains(OPERATOR));
}

#[test]
fn nothing_is_written_into_consuls_folders_or_from_unusable_settings() {
    let machine = Machine::new("");
    for flag in
        [machine.flag("to-config-dir", "consul.d"), machine.flag("to-data-dir", "consul/new")]
    {
        let (code, said) = machine.try_prepare(&[&flag]);
        assert!(code == 1 && said.contains("is Consul's"), "{said}");
    }

    // Watches would start only with the final ports.
    machine.write("consul.d/watch.json", json!({"watches": [{"type": "key", "args": ["true"]}]}));
    let (code, said) = machine.try_prepare(&[]);
    assert!(code == 1 && said.contains("nothing was written"), "{said}");
    assert!(said.contains("consul.d/watch.json"), "{said}");
    assert!(!machine.path("muster.d").exists() && !machine.path("muster").exists());
}

#[test]
fn files_belong_to_musters_user_and_unreadable_certificates_are_copied() {
    let machine = Machine::new("");
    if fs::metadata(machine.dir.path()).expect("there").uid() != 0 {
        return support::skip("only root can give files away");
    }
    let mut create = command_without_cloud(program());
    let created = create.args(["tls", "ca", "create"]).current_dir(&machine.dir).output();
    assert!(created.expect("it runs").status.success());
    let ca = machine.path("consul-agent-ca.pem");
    fs::set_permissions(&ca, fs::Permissions::from_mode(0o600)).expect("changed");
    machine.write("consul.d/tls.json", json!({"ca_file": ca}));

    machine.prepare(&["-owner=4321"]);
    let copy = "muster.d/from-consul/defaults.ca_file";
    assert_eq!(machine.settings()["tls"]["defaults"]["ca_file"], json!(machine.path(copy)));
    assert_eq!(fs::read(machine.path(copy)).ok(), fs::read(ca).ok());
    // The owner of the data directory is the default from now on.
    machine.prepare(&["-final-ports"]);
    for file in
        [copy, "muster.d/muster_from_consul.json", "muster/local.redb", "muster/serf/local.keyring"]
    {
        let about = fs::metadata(machine.path(file)).expect(file);
        assert_eq!((about.uid(), about.mode() & 0o077), (4321, 0), "{file}");
    }
}
