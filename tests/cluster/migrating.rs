//! Tests the parts of a migration that need no Consul. `scripts/test migration` moves a real
//! cluster.

use support::Network;
use support::process::{Muster, cli};

#[test]
fn an_agent_and_a_reset_leave_consuls_data_alone() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("consul");
    std::fs::create_dir_all(data.join("raft")).expect("made");
    std::fs::write(data.join("raft/raft.db"), "bolt").expect("written");
    let data_dir = format!("-data-dir={}", data.display());
    let ip = Network::new().ip(1);
    let bind = format!("-bind={ip}");
    for args in [
        &["agent", &data_dir, &bind][..],
        &["agent", "-server", "-bootstrap", &data_dir, &bind],
        &["operator", "raft", "reset", "-force", &data_dir],
    ] {
        let (code, _, err) = cli(args);
        assert_eq!(code, 1, "{err}");
        assert!(err.contains("raft/raft.db") && err.contains("migrating-from-consul"), "{err}");
    }
    let left = std::fs::read_dir(&data).expect("still there").count();
    assert_eq!(left, 1, "nothing was added");
}

#[test]
fn migrate_refuses_wrong_flags_and_the_same_cluster_on_both_sides() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Muster::dev(dir.path(), &Network::new().ip(1), &[]);
    agent.wait_for_leader();
    let [from, to] = ["from", "http-addr"].map(|flag| format!("-{flag}={}", agent.address()));
    let empty = format!("-from-data-dir={}", dir.path().join("empty").display());
    for (args, said) in [
        (&[from.as_str()][..], "name the same cluster"),
        (&[from.as_str(), "-follow", "-dry-run"], "cannot be used together"),
        (&[empty.as_str()], "is not the data directory of a Consul agent"),
        (&[], "name a Consul agent"),
    ] {
        let (code, _, err) = cli(&[&["migrate", to.as_str()][..], args].concat());
        assert!(code == 1 && err.contains(said), "{args:?}: {err}");
    }
}

/// The files are shortened from those of Consul 1.8.7.
#[test]
fn agent_takes_over_stored_services_despite_a_damaged_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("consul");
    let service = r#"{"Token":"","Service":{"ID":"w1","Service":"web","Tags":null,"Port":80,
        "Weights":{"Passing":3,"Warning":1},"Proxy":{"MeshGateway":{},"Expose":{}},"Connect":{}}}"#;
    let check = r#"{"Check":{"CheckID":"beat","Name":"beat","Status":"critical","ServiceID":"w1"},
        "ChkType":{"CheckID":"","ScriptArgs":null,"HTTP":"","Interval":0,"TTL":600000000000}}"#;
    let state = r#"{"CheckID":"beat","Output":"fine","Status":"passing","Expires":99999999999}"#;
    for folder in ["services", "checks/state"] {
        std::fs::create_dir_all(data.join(folder)).expect("made");
    }
    for (file, text) in [
        ("node-id", ""),
        ("services/a", service),
        ("services/damaged", "{"),
        ("checks/b", check),
        ("checks/state/b", state),
    ] {
        std::fs::write(data.join(file), text).expect("written");
    }
    let agent = Muster::dev(dir.path(), &Network::new().ip(1), &[]);
    agent.wait_for_leader();
    let from = format!("-from-data-dir={}", data.display());
    let (code, _, err) = cli(&["migrate", &from, &format!("-http-addr={}", agent.address())]);
    assert!(code == 1 && err.contains("services/damaged"), "{err}");
    assert_eq!(agent.json("/v1/agent/services")["w1"]["Weights"]["Passing"], 3, "{err}");
    let checks = agent.json("/v1/agent/checks");
    assert!(
        checks["beat"]["Status"] == "passing" && checks["beat"]["Output"] == "fine",
        "{checks}"
    );
}

#[test]
fn snapshot_of_consul_is_copied_and_compared() {
    let dir = tempfile::tempdir().expect("a directory");
    let token = "0b0b0b0b-0000-4000-8000-000000000001";
    let acl =
        format!(r#"-hcl=acl {{ enabled = true, tokens {{ initial_management = "{token}" }} }}"#);
    let agent = Muster::dev(dir.path(), &Network::new().ip(1), &[&acl]);
    agent.wait_for_leader();
    support::eventually("the token", || {
        agent.get(&format!("/v1/acl/token/self?token={token}")).try_json()
    });
    let recorded = concat!(env!("CARGO_MANIFEST_DIR"), "/cli/sync/src/migrate/snapshot/recorded");
    let from = format!("-from={recorded}/consul-1.16.3.snap");
    let migrate =
        |mode: &str| agent.command(&["migrate"], &[&from, &format!("-token={token}"), mode]);

    let (code, out, err) = migrate("-dry-run=false");
    assert!(code == 0 && out.contains("cluster peering"), "{out}{err}");
    assert_eq!(agent.get("/v1/kv/library/motto?raw").text(), "Bücher für alle");
    let reader = agent.json("/v1/acl/token/self?token=cccccccc-0000-4000-8000-000000000001");
    assert_eq!(reader["Policies"][0]["Name"], "readers");
    assert_eq!(agent.json("/v1/catalog/service/print")[0]["ServicePort"], 631);

    let (code, out, err) = migrate("-compare");
    assert_eq!(code, 0, "{out}{err}");
    let (code, _, err) = migrate("-follow");
    assert!(code == 1 && err.contains("needs a running Consul"), "{err}");
}
