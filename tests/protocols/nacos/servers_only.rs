//! Three servers without client agents, of which some die or are cut off.

use serde_json::json;
use support::dns::addresses;
use support::namespaces::Namespaces;
use support::process::Cluster;
use support::{Muster, Network, eventually};

use super::client::{HttpClient, JavaClient};
use super::heartbeats::{beat, listed, register, restart, until};
use crate::harness::{ACL, PortClient, ROOT, admin, wait_until_ready};

const PORTS: &str = "-hcl=ports { nacos = 8848, eureka = 8761 }";
const READY: &str = "GET /v1/console/health/readiness";
const FILE: &str = "/v1/cs/configs?group=shop&dataId=db";

pub(super) fn start(args: &[&str]) -> Cluster {
    let cluster = Cluster::start_with(&[&[PORTS], args].concat());
    cluster.servers.iter().for_each(wait_until_ready);
    cluster
}

/// Starts servers whose links can be cut. Returns `None` if this machine does not allow that.
fn start_apart() -> Option<(Cluster, Namespaces)> {
    let namespaces = Namespaces::new(3)?;
    namespaces.enter();
    let wrap = |n, server: Muster| server.argument(PORTS).wrapped(namespaces.wrap(n));
    let cluster = Cluster::start_as(3, Network::apart(), wrap);
    cluster.servers.iter().for_each(wait_until_ready);
    Some((cluster, namespaces))
}

/// Drops all packets between the servers with these indexes.
fn cut(namespaces: &Namespaces, one: usize, other: usize) {
    let [one, other] = [one, other].map(|index| u8::try_from(index + 1).expect("few servers"));
    namespaces.cut(one, other);
    namespaces.cut(other, one);
}

fn eureka(server: &Muster) -> PortClient {
    PortClient::of(server, 8761).with("Content-Type", "application/json")
}

fn register_cart(server: &Muster) {
    let record = json!({"instance": {"instanceId": "a", "app": "CART", "hostName": "a",
        "ipAddr": "10.0.0.9", "status": "UP", "dataCenterInfo": {"name": "MyOwn"}}});
    assert_eq!(eureka(server).send("POST", "/eureka/apps/CART", record.to_string()).status, 204);
}

/// Registers or removes an instance of `web` that needs no heartbeats.
fn change_persistent(server: &Muster, method: &str, n: u8) {
    let query = format!("serviceName=web&ip=10.0.0.{n}&port=80&ephemeral=false");
    HttpClient::of(server).text(&format!("{method} /v1/ns/instance?{query}"));
}

/// Returns the addresses of a service in the leader's catalog.
pub(super) fn in_catalog(server: &Muster, service: &str) -> String {
    let answer = admin(server).get(&format!("/v1/catalog/service/{service}?consistent"));
    let Ok(rows) = answer.try_json() else { return answer.text() };
    let rows = rows.as_array().into_iter().flatten();
    rows.filter_map(|row| row["ServiceAddress"].as_str()).collect::<Vec<_>>().join(" ")
}

fn until_outage(server: &Muster) {
    until("peers", || admin(server).get("/v1/agent/members").header("X-Muster-Discovery").into());
}

#[test]
fn server_that_may_be_cut_off_sends_each_client_away_and_serves_it_when_it_returns() {
    let cluster = start(&[]);
    let (server, others) = cluster.servers.split_first().expect("three");
    let (nacos, provider) = (HttpClient::of(server), JavaClient::of(server));
    let caller = JavaClient::of(server);
    register_cart(server);
    register(&nacos, 1, 600_000);
    provider.register("web", "10.0.0.2");
    caller.subscribe("web", "");
    let answers = || {
        let renewal = eureka(server).send("PUT", "/eureka/apps/CART/a", "").status;
        format!("{} {renewal} {}", beat(&nacos, 1), nacos.send(READY).status)
    };
    assert_eq!(answers(), "10200 200 200");

    others.iter().for_each(|other| other.signal(libc::SIGSTOP));
    provider.wait_for_end();
    caller.wait_for_end();
    assert_eq!(answers(), "503 503 200");
    assert_eq!(answers(), "10200 200 200");
    assert_eq!([(); 3].map(|()| nacos.send(&format!("GET {FILE}")).status), [404, 503, 404]);
    // The instance lasts only as long as this connection.
    let returned = JavaClient::of(server);
    returned.register("web", "10.0.0.2");
    until("10.0.0.1 10.0.0.2", || listed(&nacos));
    others.iter().for_each(|other| other.signal(libc::SIGCONT));
    until("10.0.0.1 10.0.0.2", || in_catalog(server, "web"));
}

#[test]
fn last_server_serves_heartbeats_and_drops_an_instance_that_crashes() {
    let mut cluster = start(&[]);
    let (server, others) = cluster.servers.split_first_mut().expect("three");
    let nacos = HttpClient::of(server);
    register(&HttpClient::of(&others[0]), 1, 600_000);
    until("10.0.0.1", || listed(&nacos));
    others.iter_mut().for_each(Muster::kill);
    until_outage(server);
    until("20404", || beat(&nacos, 1));
    register(&nacos, 1, 600_000);
    register(&nacos, 2, 5_000);
    until("10.0.0.1 10.0.0.2", || listed(&nacos));
    until("10.0.0.1", || {
        assert_eq!((&*beat(&nacos, 1), nacos.send(READY).status), ("10200", 200));
        listed(&nacos)
    });
}

#[test]
fn server_that_starts_alone_answers_from_its_disk_at_once() {
    let mut cluster = start(&[&format!("-hcl={ACL}")]);
    let nacos = HttpClient::of(&cluster.servers[0]);
    let file = format!("{FILE}&accessToken={ROOT}");
    nacos.text(&format!("POST {file}&content=stored"));
    register(&nacos, 1, 600_000);
    // A follower learns a moment later that the registration is committed.
    eventually("the instance in the server's own data", || {
        let own = admin(&cluster.servers[0]).get("/v1/catalog/service/web?stale").text();
        if own.contains("10.0.0.1") { Ok(()) } else { Err(own) }
    });
    cluster.servers[1..].iter_mut().for_each(Muster::kill);
    restart(&mut cluster.servers[0]);
    assert_eq!(nacos.text(&format!("GET {file}")), "stored");
    assert_eq!(listed(&nacos), "10.0.0.1");
    register(&nacos, 2, 600_000);
    assert_eq!(nacos.send(READY).status, 200);
}

#[test]
fn instance_that_has_stopped_at_the_last_server_does_not_return_with_the_others() {
    let mut cluster = start(&[]);
    let (server, others) = cluster.servers.split_first_mut().expect("three");
    let nacos = HttpClient::of(server);
    register(&nacos, 1, 600_000);
    let first = JavaClient::of(&others[0]);
    first.register("web", "10.0.0.2");
    until("10.0.0.1 10.0.0.2", || listed(&nacos));
    others.iter_mut().for_each(Muster::kill);
    until_outage(server);
    JavaClient::of(server).register("web", "10.0.0.2");
    until("10.0.0.1", || listed(&nacos));
    restart(server);
    others.iter_mut().for_each(Muster::start);
    eventually("a catalog without the instance", || {
        assert_eq!(listed(&nacos), "10.0.0.1");
        Some(in_catalog(server, "web")).filter(|it| it == "10.0.0.1").ok_or_else(String::new)
    });
    assert_eq!(listed(&nacos), "10.0.0.1");
}

#[test]
fn cut_off_server_keeps_the_instances_of_others_and_sends_clients_away_in_short_rounds() {
    let Some((cluster, namespaces)) = start_apart() else { return };
    let leader = cluster.leader();
    let [near, far] = [1, 2].map(|step| (leader + step) % 3);
    let majority = &cluster.servers[near];
    let alone = &cluster.servers[far];
    let nacos = HttpClient::of(alone);
    let all = "10.0.0.1 10.0.0.2 10.0.0.3";
    let _providers = ["10.0.0.2", "10.0.0.3"].map(|ip| {
        let provider = JavaClient::of(majority);
        provider.register("web", ip);
        provider
    });
    register(&nacos, 1, 600_000);
    until(all, || listed(&nacos));

    [leader, near].into_iter().for_each(|other| cut(&namespaces, far, other));
    until_outage(alone);

    // One program keeps coming back, as behind a load balancer. Each round refuses one heartbeat.
    let mut rounds = 0;
    eventually("four rounds", || {
        rounds += usize::from(beat(&nacos, 1) == "503");
        assert_eq!(addresses(&alone.ip, "web.service.consul").1.len(), 3);
        if rounds >= 4 { Ok(()) } else { Err(format!("{rounds} rounds")) }
    });
}

#[test]
fn healed_partition_keeps_the_later_changes() {
    let Some((cluster, namespaces)) = start_apart() else { return };
    let leader = cluster.leader();
    let [near, far] = [1, 2].map(|step| (leader + step) % 3);
    let (majority, alone) = (&cluster.servers[near], &cluster.servers[far]);
    HttpClient::of(majority).text("POST /v1/ns/service?serviceName=web");
    change_persistent(majority, "POST", 5);
    register_cart(majority);
    until("10.0.0.9", || in_catalog(alone, "cart"));
    [leader, near].into_iter().for_each(|other| cut(&namespaces, far, other));
    until_outage(alone);
    change_persistent(alone, "DELETE", 5);
    change_persistent(alone, "POST", 6);
    eureka(alone).ok("DELETE", "/eureka/apps/CART/a", "");
    change_persistent(alone, "POST", 7);
    // A registration that repeats one of the last second counts as that one.
    let began = support::now();
    while began.elapsed().as_secs() < 2 {
        register_cart(majority);
    }
    change_persistent(majority, "POST", 5);
    change_persistent(majority, "DELETE", 6);

    namespaces.mend();
    until("10.0.0.5 10.0.0.7", || in_catalog(alone, "web"));
    until("false", || {
        let gauges = admin(alone).get("/v1/agent/metrics").json()["Gauges"].take();
        let gauges = gauges.as_array().into_iter().flatten();
        let mut unwritten =
            gauges.filter(|it| it["Name"].to_string().contains("peers.provisional"));
        unwritten.any(|gauge| gauge["Value"] != 0.0).to_string()
    });
    assert_eq!(in_catalog(alone, "web"), "10.0.0.5 10.0.0.7");
    assert_eq!(in_catalog(alone, "cart"), "10.0.0.9");
}

#[test]
fn server_that_lacks_only_the_leader_reads_and_writes_through_another_server() {
    let Some((cluster, namespaces)) = start_apart() else { return };
    let leader = cluster.leader();
    let [near, far] = [1, 2].map(|step| (leader + step) % 3);
    let (writer, reader) = (HttpClient::of(&cluster.servers[near]), &cluster.servers[far]);
    let nacos = HttpClient::of(reader);
    let answers = || {
        let resolved = addresses(&reader.ip, "web.service.consul").1.join(" ");
        format!("{} {resolved} {}", listed(&nacos), nacos.send(&format!("GET {FILE}")).text())
    };
    register(&writer, 1, 600_000);
    writer.text(&format!("POST {FILE}&content=old"));
    until("10.0.0.1 10.0.0.1 old", answers);
    cut(&namespaces, far, leader);
    register(&writer, 2, 600_000);
    writer.text("DELETE /v1/ns/instance?serviceName=web&ip=10.0.0.1&port=80");
    writer.text(&format!("POST {FILE}&content=new"));
    until("10.0.0.2 10.0.0.2 new", answers);
    nacos.text(&format!("POST {FILE}&content=relayed"));
    writer.wait_for_text(&format!("GET {FILE}"), "relayed");
    assert_eq!(cluster.leader(), leader);
}
