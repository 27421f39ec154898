//! Clients that use several servers.

use support::process::Cluster;
use support::thread;

use super::*;
use crate::harness::{admin, wait_until_ready};

const FILE: &str = "shop/application.properties";

fn start() -> Cluster {
    let other = "apollo { listeners = [{ port = 8090, namespace = \"other\" }] }";
    let cluster = Cluster::start_as(3, support::Network::new(), |n, server| {
        server.argument(&format!("-hcl={PORTS}{}", if n == 1 { other } else { "" }))
    });
    cluster.servers.iter().for_each(wait_until_ready);
    cluster
}

#[track_caller]
fn wait_for_services(client: &PortClient, wanted: &[String]) {
    eventually("the config services", || {
        let found = client.get("/services/config").json();
        let urls =
            found.as_array().into_iter().flatten().filter_map(|it| it["homepageUrl"].as_str());
        let wanted = wanted.iter().map(|address| format!("http://{address}/"));
        if urls.eq(wanted) { Ok(()) } else { Err(found.to_string()) }
    });
}

#[test]
fn the_meta_service_names_the_live_servers_to_clients_that_come_directly() {
    let mut cluster = start();
    let all = Vec::from_iter(cluster.servers.iter().map(|server| apollo(server).address));
    let first = apollo(&cluster.servers[0]);
    wait_for_services(&first, &all);

    wait_for_services(
        &PortClient::of(&cluster.servers[0], 8090),
        &[all[0].replace(":8080", ":8090")],
    );
    wait_for_services(&first.with("Host", "127.0.0.1:18080"), &["127.0.0.1:18080".to_owned()]);
    let agent = cluster.client_with(4, &[&format!("-hcl={PORTS}")]);
    agent.wait_for_leader();
    wait_for_services(&apollo(&agent), &[apollo(&agent).address]);

    cluster.servers[2].kill();
    wait_for_services(&first, &all[..2]);
}

#[test]
fn a_client_counts_once_wherever_it_polls_and_reads() {
    let mut cluster = start();
    let leader = cluster.leader();
    let [near, far] = [1, 2].map(|step| (leader + step) % 3);
    let files = admin(&cluster.servers[leader]);
    let [at_leader, at_near, at_far] = [leader, near, far].map(|it| apollo(&cluster.servers[it]));
    let read = "shop/default/application?ip=10.0.0.5";
    let poll_at = |client: &PortClient, id| {
        let (address, path) = (client.address.clone(), poll_path(&[("application", id)]));
        thread(move || support::http(&address, "GET", &path, b"").map(|answer| answer.json()))
    };

    files.put(&format!("file/{FILE}"), "v=1");
    let first = notified(&at_near, "application", -1);
    wait_for_values(&at_leader, read, &json!({"v": "1"}));
    let polling = poll_at(&at_far, first);
    let node = format!("s{}", far + 1);
    files.wait_for_subscriber(FILE, &json!({"Node": node, "Release": 1, "Doubt": null}));

    // Its poll says that it was notified, but it has not read again.
    files.put(&format!("file/{FILE}"), "v=2");
    let second =
        polling.join().expect("a thread").expect("a notification")[0]["notificationId"].as_i64();
    let second = second.expect("an id");
    poll_at(&at_near, second);
    let node = format!("s{}", near + 1);
    files.wait_for_subscriber(FILE, &json!({"Node": node, "Release": 1, "State": "behind"}));
    wait_for_values(&at_near, read, &json!({"v": "2"}));
    files.wait_for_subscriber(FILE, &json!({"Release": 2, "State": "current"}));

    // The only agent that knows of this read stops.
    cluster.servers[near].signal(libc::SIGTERM);
    cluster.servers[near].wait(support::PATIENCE);
    let list = files.get(&format!("subscribers/{FILE}"));
    let why = list.header("X-Muster-Incomplete-Because");
    assert!(list.text().trim() == "[]" && why.contains(&format!("{node} has stopped")), "{why}");

    poll_at(&at_far, second);
    files.wait_for_subscriber(FILE, &json!({"Release": 2, "State": "current"}));
    poll_at(&at_leader, second);
    files.subscribers(FILE, 2);
}
