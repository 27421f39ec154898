//! Servers that answer, but cannot help.

use std::process::Command;

use support::Network;
use support::disk::Disk;
use support::dns::addresses;
use support::process::Cluster;

use super::*;
use crate::harness::{ACL, PortClient, token, wait_until_ready};

/// Returns the id of the cluster. The first leader writes it a moment after its election.
fn cluster_id(server: &Muster) -> String {
    eventually("the id of the cluster", || {
        let roots = server.http("GET", "/v1/connect/ca/roots", "").try_json()?;
        let id = roots["TrustDomain"].as_str().and_then(|name| name.strip_suffix(".consul"));
        id.filter(|id| !id.is_empty()).map(str::to_owned).ok_or_else(|| roots.to_string())
    })
}

/// Returns a snapshot that has the id of the cluster, by which agents recognise its restore.
pub(crate) fn snapshot_of(server: &Muster) -> Vec<u8> {
    cluster_id(server);
    admin(server).get("/v1/snapshot").body
}

/// Replaces the server by an empty one, once the client agent has stored the id of the cluster.
pub(crate) fn empty_server(agents: &mut ServerAndClient) {
    until_stored(agents, "c2/last-known-permissions", &cluster_id(&agents.server));
    agents.server.kill();
    until_mode(&agents.client, "peers");
    std::fs::remove_dir_all(agents.dir.path().join("s1")).expect("removed");
    agents.server.start();
    wait_until_ready(&agents.server);
    until_stored(agents, "c2.log", "the servers are a new cluster");
}

/// Registers an external service with this address, and publishes a file that contains it.
fn publish(root: &AppClient, name: &str, address: &str) {
    let external = json!({"Node": name, "Address": address, "Service": {"Service": name}});
    put(root, "/v1/catalog/register", &external.to_string());
    put(root, &format!("file/shop/{name}"), address);
}

/// Returns the content of that file, and the addresses of that service in DNS.
fn published(nacos: &PortClient, ip: &str, name: &str) -> String {
    let file = nacos.get(&format!("/nacos/v1/cs/configs?group=shop&dataId={name}")).text();
    format!("{file} {}", addresses(ip, &format!("{name}.service.consul")).1.join(" "))
}

#[test]
fn empty_servers_delete_nothing_and_their_changes_count_at_once() {
    let mut agents = ServerAndClient::start("ports { nacos = 8848 }");
    let root = admin(&agents.server);
    (0..100).for_each(|n| put(&root, "/v1/kv/config/a", &n.to_string()));
    let (nacos, ip) = (PortClient::of(&agents.client, 8848), agents.client.ip.clone());
    let read = |name: &str| published(&nacos, &ip, name);
    for name in ["kept", "changed"] {
        publish(&root, name, "127.0.0.1");
        until("127.0.0.1 127.0.0.1", || read(name));
    }
    let local = admin(&agents.client);
    assert_eq!(text(&local, "/v1/kv/config/a?raw"), "99");
    empty_server(&mut agents);
    publish(&root, "changed", "127.0.0.2");
    until("127.0.0.2 127.0.0.2", || read("changed"));
    assert_eq!(read("kept"), "127.0.0.1 127.0.0.1");
    assert_eq!(text(&local, "/v1/kv/config/a?raw"), "99");
}

#[test]
fn blocking_query_with_an_index_of_the_lost_servers_gets_the_new_value_at_once() {
    let mut agents = ServerAndClient::start("log_level = \"info\"");
    let (root, api) = (admin(&agents.server), admin(&agents.client));
    (0..100).for_each(|n| put(&root, "/v1/kv/a", &n.to_string()));
    let old_index = &api.get("/v1/kv/a").json()[0]["ModifyIndex"];

    empty_server(&mut agents);
    put(&root, "/v1/kv/a", "new");

    // A query that waited for the old index would outlast the patience of the test.
    assert_eq!(text(&api, &format!("/v1/kv/a?raw&index={old_index}&wait=10m")), "new");
    assert_eq!(
        text(&api, &format!("/v1/config/service-defaults?index={old_index}&wait=10m")).trim(),
        "[]"
    );
}

#[test]
fn shorter_lists_of_empty_servers_keep_the_lost_rows_until_the_restore() {
    let mut agents = ServerAndClient::start("log_level = \"info\"");
    let (root, api) = (admin(&agents.server), admin(&agents.client));
    let add = |n: u8| {
        let service = json!({"Service": "web", "Address": format!("127.0.0.{n}")});
        let external = json!({"Node": format!("x{n}"), "Address": "127.0.0.1", "Service": service});
        put(&root, "/v1/catalog/register", &external.to_string());
        put(&root, &format!("/v1/kv/config/{n}"), "");
    };
    let keys = || api.get("/v1/kv/config/?keys").json();
    add(1);
    let snapshot = snapshot_of(&agents.server);
    add(2);
    assert_eq!(found(&api, WEB), "127.0.0.1 127.0.0.2");
    assert_eq!(keys(), json!(["config/1", "config/2"]));
    empty_server(&mut agents);
    add(1);
    add(3);
    until("127.0.0.1 127.0.0.2 127.0.0.3", || found(&api, WEB));
    assert_eq!(keys(), json!(["config/1", "config/2", "config/3"]));
    root.ok("DELETE", "/v1/kv/config/1", "");
    assert_eq!(keys(), json!(["config/2", "config/3"]));
    assert_eq!(root.send("PUT", "/v1/snapshot", snapshot).status, 200);
    until(r#"["config/1"]"#, || keys().to_string());
    until("127.0.0.1", || found(&api, WEB));
}

#[test]
fn other_datacenter_stays_in_answers_until_it_finds_the_restored_servers() {
    let mut agents = ServerAndClient::start("log_level = \"info\"");
    let (root, api) = (admin(&agents.server), admin(&agents.client));
    let join = format!("-retry-join-wan={}", agents.server.ip);
    let flags = ["-server", "-bootstrap", "-datacenter=dc2", &join];
    let mut far = Muster::member(agents.dir.path(), &agents.network, 3, "far", &flags);
    wait_until_ready(&far);
    let web = json!({"Service": "web", "Address": "127.0.0.7"});
    let web = json!({"Node": "x", "Address": "127.0.0.7", "Service": web});
    put(&admin(&far), "/v1/catalog/register", &web.to_string());
    let (remote, keys) = (format!("{WEB}&dc=dc2"), || api.get("/v1/kv/config/?keys").text());
    until("127.0.0.7", || found(&api, &remote));
    put(&root, "/v1/kv/config/old", "");
    let snapshot = snapshot_of(&agents.server);
    put(&root, "/v1/kv/config/lost", "");
    assert!(keys().contains("lost"));

    far.kill();
    empty_server(&mut agents);
    assert_eq!(root.send("PUT", "/v1/snapshot", snapshot).status, 200);
    until(r#"["config/old"]"#, keys);
    assert_eq!(found(&api, &remote), "127.0.0.7");
}

#[test]
fn cached_list_loses_the_lost_rows_with_the_restore() {
    let mut agents = ServerAndClient::start("log_level = \"info\"");
    let (root, ip) = (admin(&agents.server), agents.client.ip.clone());
    let add = |n: u8| {
        let node = json!({"Node": format!("x{n}"), "Address": format!("127.0.0.{n}"),
            "Service": {"Service": "web"}});
        put(&root, "/v1/catalog/register", &node.to_string());
    };
    let resolved = || addresses(&ip, "web.service.consul").1.len().to_string();
    add(1);
    let snapshot = snapshot_of(&agents.server);
    add(2);
    until("2", resolved);
    empty_server(&mut agents);
    add(3);
    until("3", resolved);
    assert_eq!(root.send("PUT", "/v1/snapshot", snapshot).status, 200);
    until("1", resolved);
}

#[test]
fn deployment_that_waits_with_empty_servers_outlasts_the_restore() {
    let mut agents = ServerAndClient::start("ports { nacos = 8848 }");
    let (root, api) = (admin(&agents.server), admin(&agents.client));
    let nacos = PortClient::of(&agents.client, 8848);
    let spaces = ["default", "staging"];
    root.put("/v1/namespace", r#"{"Name": "staging"}"#);
    let change = |method, n: u8| {
        for space in ["", "staging"] {
            let query = format!("serviceName=web&ip=127.0.0.{n}&port=80&namespaceId={space}");
            nacos.ok(method, &format!("/nacos/v1/ns/instance?{query}&{LASTING}"), "");
        }
    };
    let listed = |api: &AppClient, more: &str| {
        spaces.map(|it| found(api, &format!("{WEB}&ns={it}{more}"))).join(" ")
    };
    change("POST", 1);
    until("127.0.0.1 127.0.0.1", || listed(&api, ""));
    let snapshot = snapshot_of(&agents.server);
    empty_server(&mut agents);
    change("POST", 2);
    change("DELETE", 1);
    until("127.0.0.2 127.0.0.2", || listed(&api, ""));
    until("127.0.0.2", || found(&root, &format!("{WEB}&consistent")));
    assert_eq!(root.send("PUT", "/v1/snapshot", snapshot).status, 200);
    until("127.0.0.2 127.0.0.2", || {
        assert!(!listed(&api, "").contains("127.0.0.1"));
        listed(&root, "&consistent")
    });
}

#[test]
fn lone_server_follows_deregistrations_down_to_the_last_instance() {
    let cluster = Cluster::start_with(&[]);
    let api = admin(&cluster.servers[0]);
    register(&api, 1);
    register(&api, 2);
    until("127.0.0.1 127.0.0.2", || found(&api, &format!("{WEB}&stale")));
    cluster.servers[1..].iter().for_each(|other| other.signal(libc::SIGSTOP));
    until_mode(&cluster.servers[0], "peers");
    put(&api, "/v1/agent/service/deregister/web1", "");
    until("127.0.0.2", || found(&api, WEB));
    put(&api, "/v1/agent/service/deregister/web2", "");
    until("false", || text(&api, "/v1/catalog/node/s1").contains("web2").to_string());
    until("[]", || text(&api, WEB));
}

#[test]
fn tokens_outlast_empty_servers_until_the_restore() {
    let mut agents = ServerAndClient::start(
        &(ACL.replace("enabled = true", r#"enabled = true, token_ttl = "1ms""#)
            + "\nports { nacos = 8848 }"),
    );
    let root = admin(&agents.server);
    let snapshot = snapshot_of(&agents.server);
    let secret = token(&agents.server, WRITER);
    let app = AppClient::of(&agents.client).with("X-Consul-Token", &secret);
    register(&app, 1);
    until("127.0.0.1", || found(&app, WEB));
    empty_server(&mut agents);
    assert_eq!(found(&app, WEB), "127.0.0.1");
    put(&app, "/v1/agent/check/pass/service:web1", "");
    register(&app, 2);
    until_stored(&agents, "c2.log", "do not know this token");
    let path = format!("/nacos/v1/ns/instance?serviceName=web&ip=127.0.0.3&port=80&{LASTING}");
    PortClient::of(&agents.client, 8848).ok("POST", &format!("{path}&accessToken={secret}"), "");
    until("127.0.0.1 127.0.0.2 127.0.0.3", || found(&app, WEB));
    // The snapshot is older than the token.
    assert_eq!(root.send("PUT", "/v1/snapshot", snapshot).status, 200);
    until("403", || found(&app, WEB));
}

#[test]
fn deployment_is_followed_while_the_leader_has_no_disk_space() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let Some(disk) = Disk::small(dir.path(), 48) else { return };
    let data = format!("-data-dir={}", disk.path.join("data").display());
    let start = |n: u8, args: &[&str]| {
        let agent = Muster::member(dir.path(), &network, n, &format!("n{n}"), args);
        wait_until_ready(&agent);
        agent
    };
    let server =
        start(1, &["-server", "-bootstrap", "-hcl=limits { disk_reserve = 16000000 }", &data]);
    let [owner, mut reader] = [2, 3].map(|n| start(n, &["-hcl=ports { nacos = 8848 }"]));
    register(&admin(&owner), 1);
    until("127.0.0.1", || found(&admin(&reader), WEB));
    let filler = disk.fill_but(6_000_000);
    until("500", || server.http("PUT", "/v1/kv/a", "1").status.to_string());
    register(&admin(&owner), 2);
    owner.put("/v1/agent/service/deregister/web1", "");
    let path = format!("/nacos/v1/ns/instance?serviceName=web&ip=127.0.0.3&port=80&{LASTING}");
    let nacos = PortClient::of(&owner, 8848);
    nacos.ok("POST", &path, "");
    let publication = nacos.send("POST", "/nacos/v1/cs/configs?group=a&dataId=b&content=c", "");
    assert_eq!(publication.status, 503, "it is not the client's fault: {}", publication.text());
    until("127.0.0.3 127.0.0.2", || found(&admin(&reader), WEB));
    restart(&mut reader);
    assert_eq!(found(&admin(&reader), WEB), "127.0.0.3 127.0.0.2");
    std::fs::remove_file(filler).expect("removed");
    until("true", || {
        found(&admin(&server), &format!("{WEB}&consistent")).contains("127.0.0.3").to_string()
    });
}

#[test]
fn services_of_another_datacenter_outlast_its_servers() {
    let mut agents = ServerAndClient::start("log_level = \"info\"");
    let join = format!("-retry-join-wan={}", agents.server.ip);
    let args = ["-server", "-bootstrap", "-datacenter=dc2", &join];
    let mut far = Muster::member(agents.dir.path(), &Network::new(), 1, "far", &args);
    wait_until_ready(&far);
    register(&admin(&far), 1);
    let api = admin(&agents.client);
    let query = json!({"Name": "q", "Service": {"Service": "web", "Failover": {"NearestN": 1}}});
    api.ok("POST", "/v1/query", query.to_string());
    let path = format!("{WEB}&dc=dc2");
    until("127.0.0.1", || found(&api, &path));
    let resolved = || {
        ["web.service.dc2.consul", "q.query.consul"]
            .map(|name| addresses(&agents.client.ip, name).1.join(" "))
    };
    assert_eq!(resolved(), ["127.0.0.1"; 2]);
    far.kill();
    until("true", || api.get("/v1/kv/a?dc=dc2").text().contains("Remote DC").to_string());
    assert_eq!(found(&api, &path), "127.0.0.1");
    assert_eq!(resolved(), ["127.0.0.1"; 2]);
    // A server stores no answers, and must not claim that there are no instances.
    assert_eq!(found(&admin(&agents.server), "/v1/query/q/execute"), "500");
    restart(&mut agents.client);
    agents.client.wait_for_leader();
    assert_eq!(addresses(&agents.client.ip, "q.query.consul").1, ["127.0.0.1"]);
}

#[test]
fn read_of_another_datacenter_does_not_wait_long_for_frozen_servers() {
    let agents = ServerAndClient::start(r#"performance { rpc_hold_timeout = "60s" }"#);
    let join = format!("-retry-join-wan={}", agents.server.ip);
    let args = ["-server", "-bootstrap", "-datacenter=dc2", &join];
    let far = Muster::member(agents.dir.path(), &Network::new(), 1, "far", &args);
    wait_until_ready(&far);
    register(&admin(&far), 1);
    let (api, path) = (admin(&agents.client), format!("{WEB}&dc=dc2"));
    until("127.0.0.1", || found(&api, &path));
    far.signal(libc::SIGSTOP);
    let began = support::now();
    assert_eq!(found(&api, &path), "127.0.0.1");
    assert!(began.elapsed().as_secs() < 15, "{:?}", began.elapsed());
}

#[test]
fn waiting_reads_notice_servers_with_an_older_copy_of_their_disks() {
    let mut agents = ServerAndClient::start("ports { nacos = 8848 }");
    let (root, api) = (admin(&agents.server), admin(&agents.client));
    let [data, copy] = ["s1", "copy"].map(|name| agents.dir.path().join(name));
    agents.server.kill();
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().expect("cp").success());
    agents.server.start();
    wait_until_ready(&agents.server);
    (0..300).for_each(|n| put(&root, "/v1/kv/a", &n.to_string()));
    let (nacos, ip) = (PortClient::of(&agents.client, 8848), agents.client.ip.clone());
    publish(&root, "db", "127.0.0.1");
    until("127.0.0.1 127.0.0.1", || published(&nacos, &ip, "db"));
    register(&api, 1);
    until("127.0.0.1", || found(&api, WEB));
    let watcher = admin(&agents.client);
    let watching = support::thread(move || {
        let mut answer = watcher.get(WEB);
        while !answer.text().contains("web2") {
            let index = if answer.status == 200 { answer.index() } else { 0 };
            answer = watcher.get(&format!("{WEB}&wait=10m&index={index}"));
        }
    });

    agents.server.kill();
    // No disk is replaced in the half second for which an agent waits for a connection.
    until_mode(&agents.client, "peers");
    std::fs::remove_dir_all(&data).and_then(|()| std::fs::rename(&copy, &data)).expect("replaced");
    agents.server.start();
    wait_until_ready(&agents.server);
    publish(&root, "db", "127.0.0.2");
    until("127.0.0.2 127.0.0.2", || published(&nacos, &ip, "db"));
    register(&api, 2);
    watching.join().expect("the blocking query has returned in time");
}
