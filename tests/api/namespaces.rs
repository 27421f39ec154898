//! Namespaces on one server: their API, and that their data never mixes.

use serde_json::{Value, json};
use support::dns::{addresses, short};
use support::http::{Answer, request};
use support::{Muster, Network, PATIENCE, eventually, http, thread};

/// Path of a configuration file.
const FILE: &str = "/v1/appconfig/file/shop/a.txt";

/// Starts a server that has these namespaces.
fn server(namespaces: &[&str]) -> (tempfile::TempDir, Muster) {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]);
    dev.wait_for_leader();
    dev.wait_for_node("n");
    for name in namespaces {
        dev.put("/v1/namespace", json!({"Name": name}).to_string());
    }
    (dir, dev)
}

/// Returns the registration of the service `web` on the node `ext`.
fn web(address: &str) -> String {
    json!({"Node": "ext", "Address": address, "Service": {"Service": "web", "Port": 80},
        "Check": {"Name": "c", "ServiceID": "web", "Status": "passing"}})
    .to_string()
}

fn names(dev: &Muster) -> Value {
    let all = dev.json("/v1/namespaces");
    all.as_array().expect("a list").iter().map(|namespace| namespace["Name"].clone()).collect()
}

#[track_caller]
fn refused(answer: &Answer, status: u16, part: &str) {
    let text = answer.text();
    assert!(answer.status == status && text.contains(part), "{} {text}", answer.status);
}

#[test]
fn namespaces_are_created_changed_and_deleted() {
    let (_dir, dev) = server(&[]);
    assert_eq!(names(&dev), json!(["default"]));
    for path in ["/v1/kv/a?ns=dev", "/v1/session/list?ns=dev", "/v1/agent/services?ns=dev"] {
        refused(&dev.get(path), 400, "Namespaces are a Consul Enterprise feature");
    }

    let body = json!({"Name": "Dev", "Meta": {"a": "b"}, "Limits": {"AppConfigBytes": 1000}});
    let created = dev.http("PUT", "/v1/namespace", body.to_string()).json();
    assert_eq!(created, dev.json("/v1/namespace/dev"));
    // Terraform's provider reads these lists without a test.
    assert_eq!(created["ACLs"], json!({"PolicyDefaults": [], "RoleDefaults": []}));
    assert_eq!(created["Limits"], json!({"AppConfigBytes": 1000, "AppConfigFileBytes": 1 << 20}));
    refused(&dev.http("PUT", "/v1/namespace", body.to_string()), 400, "already exists");
    let changed = dev.http("PUT", "/v1/namespace/dev", r#"{"Description": "d"}"#).json();
    assert_eq!((&changed["Description"], &changed["Meta"]), (&json!("d"), &Value::Null));
    for field in ["Limits", "CreateIndex"] {
        assert_eq!(changed[field], created[field]);
    }
    assert_eq!(names(&dev), json!(["default", "dev"]));

    for (method, path, body, status, text) in [
        ("PUT", "/v1/namespace", r#"{"Name": "a_b"}"#, 400, "Invalid namespace name"),
        ("PUT", "/v1/namespace/dev", r#"{"Name": "other"}"#, 400, "do not match"),
        ("PUT", "/v1/namespace/dev", r#"{"Limits": {"AppConfigBytes": -1}}"#, 400, "between"),
        ("DELETE", "/v1/namespace/default", "", 400, "cannot be deleted"),
        ("DELETE", "/v1/namespace/none", "", 404, "does not exist"),
        ("GET", "/v1/namespace/none", "", 404, "does not exist"),
        ("GET", "/v1/kv/a?ns=none", "", 400, "Namespace \"none\" does not exist"),
        ("PUT", "/v1/kv/a?ns=none", "1", 400, "Namespace \"none\" does not exist"),
        ("PUT", "/v1/agent/service/register?ns=none", r#"{"Name": "a"}"#, 400, "does not exist"),
        ("GET", "/v1/kv/a?ns=*", "", 400, "amespace"),
    ] {
        refused(&dev.http(method, path, body), status, text);
    }
    assert_eq!(dev.http("DELETE", "/v1/namespace/dev", "").json(), true);
    assert_eq!(names(&dev), json!(["default"]));
}

#[test]
fn keys_files_and_instances_belong_to_one_namespace() {
    let (_dir, dev) = server(&["a", "b"]);
    let all = [("default", "10.0.0.1"), ("a", "10.0.0.2"), ("b", "10.0.0.3")];
    for (namespace, address) in all {
        dev.put(&format!("/v1/kv/k?ns={namespace}"), namespace);
        dev.put(&format!("{FILE}?ns={namespace}"), namespace);
        dev.put(&format!("/v1/catalog/register?ns={namespace}"), web(address));
    }
    // Answers that are read repeatedly come from caches.
    for (namespace, address) in all.repeat(4) {
        let headers = [("X-Consul-Namespace", namespace)];
        let key = request(&dev.address(), "GET", "/v1/kv/k?raw", &headers, b"", PATIENCE);
        assert_eq!(key.expect("an answer").text(), namespace);
        let field = if namespace == "default" { Value::Null } else { json!(namespace) };
        assert_eq!(dev.json(&format!("/v1/kv/?recurse&ns={namespace}"))[0]["Namespace"], field);
        for mode in ["", "&stale", "&cached"] {
            assert_eq!(dev.get(&format!("{FILE}?ns={namespace}{mode}")).text(), namespace);
            let found = dev.json(&format!("/v1/health/service/web?ns={namespace}{mode}"));
            assert_eq!(found.as_array().map(Vec::len), Some(1), "{found}");
            assert_eq!(found[0]["Node"]["Address"], address);
            assert_eq!(found[0]["Service"]["Namespace"], field);
        }
        assert_eq!(short(&dev.ip, &[&format!("web.service.{namespace}.ns.consul")]), [address]);
    }
    assert_eq!(short(&dev.ip, &["web.service.consul"]), ["10.0.0.1"]);
    let target = "ext.node.a.ns.dc1.dc.consul.";
    assert_eq!(short(&dev.ip, &["web.service.a.dc1.consul", "SRV"]), [format!("1 1 80 {target}")]);
    assert_eq!(short(&dev.ip, &[target]), ["10.0.0.2"]);
    assert_eq!(addresses(&dev.ip, "web.service.none.ns.consul").0, "NXDOMAIN");
    assert_eq!(dev.json("/v1/catalog/services?ns=a"), json!({"web": []}));

    let set = |namespace: &str| json!({"KV": {"Verb": "set", "Key": "t", "Namespace": namespace}});
    let done = dev.http("PUT", "/v1/txn", json!([set("a")]).to_string()).json();
    assert_eq!(done["Results"][0]["KV"]["Namespace"], "a", "{done}");
    refused(&dev.http("PUT", "/v1/txn", json!([set("a"), set("b")]).to_string()), 400, "both");
    assert_eq!(dev.http("DELETE", "/v1/kv/?recurse&ns=b", "").json(), true);
    dev.put("/v1/catalog/deregister", r#"{"Node": "ext", "Namespace": "b"}"#);
    assert_eq!(dev.json("/v1/kv/?keys&ns=a"), json!(["k", "t"]));
    assert_eq!(dev.json("/v1/kv/?keys"), json!(["k"]));
    assert_eq!(dev.json("/v1/catalog/nodes?ns=b"), json!([]));
    assert_eq!(dev.json("/v1/catalog/nodes?ns=a")[0]["Node"], "ext");
}

#[test]
fn what_exists_only_in_default_is_refused() {
    let (_dir, dev) = server(&["a"]);
    let session = dev.http("PUT", "/v1/session/create", "").json();
    let session = session["ID"].as_str().expect("an id");
    let with_sidecar = r#"{"Name": "web", "Port": 80, "Connect": {"SidecarService": {}}}"#;
    for (method, path, body) in [
        ("PUT", "/v1/agent/service/register?ns=a", with_sidecar),
        ("PUT", "/v1/event/fire/deploy?ns=a", ""),
        ("GET", "/v1/config/service-defaults?ns=a", ""),
        ("GET", "/v1/snapshot?ns=a", ""),
    ] {
        refused(&dev.http(method, path, body), 400, "only in the namespace \"default\"");
    }
    // A session holds locks only in its own namespace.
    assert_ne!(dev.http("PUT", &format!("/v1/kv/k?ns=a&acquire={session}"), "").status, 200);
    let lock = json!([{"KV": {"Verb": "lock", "Key": "k", "Session": session}}]).to_string();
    assert_ne!(dev.http("PUT", "/v1/txn?ns=a", lock).status, 200);
    assert_eq!([dev.get("/v1/kv/k").status, dev.get("/v1/kv/k?ns=a").status], [404; 2]);
    for path in ["/v1/status/leader", "/v1/agent/self", "/v1/catalog/datacenters"] {
        dev.json(&format!("{path}?ns=a"));
    }
}

#[test]
fn blocking_reads_follow_their_own_namespace_until_it_is_deleted() {
    let (_dir, dev) = server(&["a", "b"]);
    dev.put("/v1/kv/k?ns=a", "old");
    dev.put("/v1/kv/k?ns=b", "old");
    let wait = |path: String, index: u64| {
        let address = dev.address();
        let path = format!("{path}&index={index}&wait=1m");
        thread(move || http(&address, "GET", &path, b"").expect("an answer"))
    };
    let index = dev.get("/v1/kv/k?ns=b").index();
    // Equal requests share their reads and their responses.
    let waiters = [("a", ""), ("b", ""), ("a", "&stale"), ("b", "&stale")].repeat(3);
    let waiters: Vec<_> = (waiters.into_iter())
        .map(|(name, mode)| (name, wait(format!("/v1/kv/k?raw&ns={name}{mode}"), index)))
        .collect();
    dev.put("/v1/kv/k", "default");
    dev.put("/v1/kv/k?ns=a", "a");
    dev.put("/v1/kv/k?ns=b", "b");
    for (name, waiter) in waiters {
        assert_eq!(waiter.join().expect("no panic").text(), name);
    }

    dev.put("/v1/catalog/register?ns=a", web("10.0.0.2"));
    assert_eq!(short(&dev.ip, &["web.service.a.ns.consul"]), ["10.0.0.2"]);
    let file = format!("{FILE}?ns=a");
    dev.put(&file, "1");
    let paths = ["/v1/kv/k?ns=a", "/v1/kv/?keys&ns=a", "/v1/health/service/web?ns=a&cached", &file];
    let index = dev.get(&file).index();
    let waiters = paths.map(|path| wait(path.to_owned(), dev.get(path).index()));
    assert_eq!(dev.http("DELETE", "/v1/namespace/a", "").json(), true);
    for waiter in waiters {
        refused(&waiter.join().expect("no panic"), 400, "Namespace \"a\" does not exist");
    }
    eventually("DNS forgets the service", || match addresses(&dev.ip, "web.service.a.ns.consul") {
        (code, _) if code == "NXDOMAIN" => Ok(()),
        found => Err(format!("{found:?}")),
    });

    dev.put("/v1/namespace/a", "{}");
    let again = dev.get("/v1/kv/k?ns=a");
    assert!(again.status == 404 && again.index() > index, "{again:?}");
    for list in ["/v1/catalog/nodes?ns=a", "/v1/appconfig/apps?ns=a"] {
        assert_eq!(dev.json(list), json!([]));
    }
    assert_eq!(dev.get("/v1/kv/k?raw&ns=b").text(), "b");
}

#[test]
fn leases_are_renewed_and_end_in_their_namespace() {
    let (_dir, dev) = server(&["a"]);
    let lease = dev.http("PUT", "/v1/catalog/register?ns=a&lease=1h", web("10.0.0.2")).json();
    let renew = format!("/v1/catalog/lease/renew/{}", lease["ID"].as_str().expect("an id"));
    assert_eq!(dev.http("PUT", &format!("{renew}?ns=a"), "").json(), lease);
    assert_eq!(dev.http("PUT", &renew, "").status, 404);
    dev.put("/v1/catalog/register", web("10.0.0.1"));
    dev.put("/v1/catalog/register?ns=a&lease=1s", web("10.0.0.2"));
    eventually("the lease ends", || match dev.json("/v1/catalog/services?ns=a") {
        found if found == json!({}) => Ok(()),
        found => Err(found.to_string()),
    });
    assert_eq!(dev.json("/v1/catalog/service/web")[0]["Address"], "10.0.0.1");
}

#[test]
fn a_restore_brings_back_the_namespaces_of_the_snapshot() {
    let (_dir, dev) = server(&["a"]);
    dev.put("/v1/kv/k?ns=a", "saved");
    dev.put(&format!("{FILE}?ns=a"), "saved");
    dev.put("/v1/catalog/register?ns=a", web("10.0.0.2"));
    let archive = dev.get("/v1/snapshot").body;
    dev.http("DELETE", "/v1/namespace/a", "");
    for name in ["later", "leased"] {
        dev.put(&format!("/v1/namespace/{name}"), "{}");
        dev.put(&format!("/v1/kv/k?ns={name}"), "lost");
    }
    dev.put("/v1/catalog/register?ns=leased&lease=1h", web("10.0.0.3"));
    dev.put("/v1/snapshot", archive);
    assert_eq!(names(&dev), json!(["a", "default", "leased"]));
    assert_eq!(dev.get("/v1/kv/k?raw&ns=a").text(), "saved");
    assert_eq!(dev.get(&format!("{FILE}?ns=a")).text(), "saved");
    assert_eq!(dev.get("/v1/kv/k?ns=leased").status, 404);
    for (name, address) in [("a", "10.0.0.2"), ("leased", "10.0.0.3")] {
        assert_eq!(dev.json(&format!("/v1/catalog/service/web?ns={name}"))[0]["Address"], address);
    }
}
