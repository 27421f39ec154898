//! Requests from one datacenter to another while servers fail there.

use std::path::Path;

use serde_json::{Value, json};
use support::process::{PATIENT, cli};
use support::{Muster, Network, eventually, http, thread};

use crate::federation::Federation;

fn server(
    dir: &Path,
    network: &Network,
    n: u8,
    expect: u8,
    datacenter: &str,
    args: &[&str],
) -> Muster {
    let expect = format!("-bootstrap-expect={expect}");
    let datacenter = format!("-datacenter={datacenter}");
    let all = [&["-server", &*expect, &*datacenter][..], args].concat();
    Muster::member(dir, network, n, &format!("s{n}"), &all)
}

#[test]
fn requests_reach_the_other_datacenter_while_its_servers_fail() {
    let mut both =
        Federation::start_as(&[1, 3], Network::new(), |_, agent| agent.argument(PATIENT));
    assert_eq!(both.servers[0][0].json("/v1/catalog/datacenters"), json!(["dc1", "dc2"]));
    assert_eq!(both.servers[1][2].json("/v1/catalog/datacenters"), json!(["dc2", "dc1"]));
    eventually("a write to dc2", || both.write("1"));
    assert_eq!(both.client.get("/v1/kv/far").status, 404, "dc1 has keys of its own");
    for mode in ["", "&stale", "&consistent"] {
        // A stale read may be answered by a server that has not applied the write yet.
        eventually("the value", || {
            let text = both.ask("GET", &format!("/v1/kv/far?dc=dc2&raw{mode}"), "")?.text();
            if text == "1" { Ok(()) } else { Err(text) }
        });
    }
    // The servers know each other before the leader has registered all of them in the catalog.
    let services = eventually("all servers of dc2 are registered", || {
        let services = both.client.json("/v1/health/service/consul?dc=dc2");
        let count = services.as_array().map(Vec::len);
        if count == Some(3) { Ok(services) } else { Err(services.to_string()) }
    });
    assert_eq!(services[0]["Node"]["Datacenter"], "dc2");
    let archive = both.client.get("/v1/snapshot?dc=dc2");
    assert!(archive.status == 200 && archive.body.len() > 100, "{}", archive.text());
    let unknown = both.client.get("/v1/kv/far?dc=dc3");
    assert_eq!((unknown.status, &*unknown.text()), (500, "No path to datacenter"));

    // A blocking query waits in the other datacenter. It keeps waiting when the leader there fails.
    let index = both.client.get("/v1/kv/far?dc=dc2").index();
    let address = both.client.address();
    let waiting = thread(move || {
        let path = format!("/v1/kv/far?dc=dc2&raw&wait=10m&index={index}");
        http(&address, "GET", &path, b"").map(|answer| answer.text())
    });
    let at = both.leader_of_dc2();
    both.servers[1][at].kill();
    eventually("a write after the failure", || both.write("2"));
    assert_eq!(waiting.join().expect("no panic"), Ok("2".to_owned()));
    // The restarted server returns to both gossip pools by itself. After that, any other server may
    // fail.
    both.servers[1][at].start();
    both.servers[1][at].wait_for_leader();
    let next = (at + 1) % 3;
    both.servers[1][next].kill();
    eventually("a write after another failure", || both.write("3"));
}

#[test]
fn gossip_keys_are_replaced_in_all_datacenters() {
    const OLD: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
    const NEW: &str = "qxycTi/SsePj/TZzCBmNXw==";
    let dir = tempfile::tempdir().expect("a directory");
    let (one, two) = (Network::new(), Network::new());
    let [first, second] = ["dc1", "dc2"].map(|name| dir.path().join(name));
    for folder in [&first, &second] {
        std::fs::create_dir(folder).expect("a directory");
    }
    let encrypt = format!("-encrypt={OLD}");
    let near = server(&first, &one, 1, 1, "dc1", &[&encrypt]);
    let client = Muster::member(&first, &one, 2, "c2", &["-datacenter=dc1", &encrypt]);
    let join = format!("-retry-join-wan={}", one.ip(1));
    let far = server(&second, &two, 1, 1, "dc2", &[&encrypt, &join]);
    let keyring = |agent: &Muster, args: &[&str]| {
        let address = format!("-http-addr={}", agent.address());
        let (code, out, err) = cli(&[&["keyring", &address], args].concat());
        if code == 0 { Ok(out) } else { Err(err) }
    };
    let listed = |servers: &str, dc1: &str, dc2: &str| {
        format!(
            "==> Gathering installed encryption keys...\n\nWAN:\n{servers}\ndc1 (LAN):\n{dc1}\n\
             dc2 (LAN):\n{dc2}"
        )
    };
    let all = |key: &str| {
        let line = |count: u8| format!("  {key} [{count}/{count}]\n");
        listed(&line(2), &line(2), &line(1))
    };
    // The client agent asks a server, which asks the other datacenter.
    eventually("the agents of both datacenters are listed", || {
        match keyring(&client, &["-list"]) {
            Ok(out) if out == all(OLD) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    for args in [["-install", NEW], ["-use", NEW], ["-remove", OLD]] {
        keyring(&client, &args).expect(args[0]);
    }
    assert_eq!(
        keyring(&far, &["-list"]).map(|out| out.contains(NEW) && !out.contains(OLD)),
        Ok(true)
    );
    for (folder, name) in [(&first, "s1"), (&first, "c2"), (&second, "s1")] {
        let file = std::fs::read_to_string(folder.join(name).join("serf/local.keyring"));
        let keys: Value = serde_json::from_str(&file.expect("a keyring")).expect("JSON");
        assert_eq!(keys, json!([NEW]), "{name}");
    }
    let local = keyring(&near, &["-list", "-local-only"]).expect("listed");
    assert!(local.contains("dc1 (LAN)") && !local.contains("dc2"), "{local}");
}

#[test]
fn config_entries_are_those_of_the_primary_datacenter() {
    let dir = tempfile::tempdir().expect("a directory");
    let (one, two) = (Network::new(), Network::new());
    let [first, second] = ["dc1", "dc2"].map(|name| dir.path().join(name));
    for folder in [&first, &second] {
        std::fs::create_dir(folder).expect("a directory");
    }
    let primary = r#"-hcl=primary_datacenter = "dc1""#;
    let mut near = server(&first, &one, 1, 1, "dc1", &[primary]);
    near.wait_for_leader();
    let join = format!("-retry-join-wan={}", one.ip(1));
    let far = server(&second, &two, 1, 1, "dc2", &[primary, &join]);
    let write = |protocol: &str| {
        let entry = json!({"Kind": "service-defaults", "Name": "web", "Protocol": protocol});
        eventually("the entry is written", || {
            let answer = http(&far.address(), "PUT", "/v1/config", entry.to_string().as_bytes())?;
            if answer.text() == "true" { Ok(()) } else { Err(answer.text()) }
        });
    };
    let copied = |entries: &[&str]| {
        eventually("both datacenters have the entries", || {
            let found = [&near, &far].map(|server| {
                let all = server.json("/v1/config/service-defaults");
                let all = all.as_array().cloned().unwrap_or_default();
                all.iter().map(|entry| entry["Protocol"].clone()).collect::<Vec<_>>()
            });
            if found.iter().all(|found| found == entries) {
                Ok(())
            } else {
                Err(format!("{found:?}"))
            }
        });
    };
    write("http");
    copied(&["http"]);
    write("grpc");
    copied(&["grpc"]);
    let deleted = far.http("DELETE", "/v1/config/service-defaults/web", "");
    assert_eq!((deleted.status, &*deleted.text()), (200, "{}"));
    copied(&[]);

    // The primary datacenter starts empty. The copy stays until an operator accepts that.
    write("http");
    copied(&["http"]);
    near.kill();
    std::fs::remove_dir_all(first.join("s1")).expect("wiped");
    near.start();
    near.wait_for_leader();
    near.put("/v1/config", json!({"Kind": "service-defaults", "Name": "new"}).to_string());
    let names = || {
        let all = far.json("/v1/config/").as_array().cloned().unwrap_or_default();
        all.iter().map(|entry| entry["Name"].clone()).collect::<Vec<_>>()
    };
    eventually("the secondary datacenter holds its copies", || {
        http(&near.address(), "PUT", &format!("/v1/agent/join/{}?wan=1", far.ip), b"")?;
        // A forwarded write starts a round of the replication.
        http(&far.address(), "DELETE", "/v1/config/service-defaults/none", b"")?;
        if names() == ["new", "web"] { Ok(()) } else { Err(far.tail()) }
    });
    let held = far.json("/v1/operator/primary")["Differences"].to_string();
    assert!(held.contains(r#""web""#), "{held}");

    far.put("/v1/operator/primary/follow", "");
    assert_eq!(names(), ["new"]);
}
