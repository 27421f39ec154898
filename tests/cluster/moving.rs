//! Tests a client agent that starts again with its data directory, in the same datacenter or in another.

use std::time::Duration;

use serde_json::json;
use support::dns::addresses;
use support::{Muster, Network, eventually};

use crate::outage::until_responding;

const BILLING: &str = "/v1/health/service/billing?stale";
const FILE: &str = "/v1/appconfig/file/shop/db.yml";

/// A client agent that has left the datacenter `dc1`, after it has read a service and a file there.
struct FormerClient {
    client: Muster,
    server: Muster,
    network: Network,
    dir: tempfile::TempDir,
}

impl FormerClient {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let network = Network::new();
        let server = Muster::server(dir.path(), &network, 1, 1);
        let mut client = Muster::member(dir.path(), &network, 3, "c3", &["-datacenter=dc1"]);
        client.wait_for_node("c3");

        let instance =
            json!({"Node": "n1", "Address": "10.0.0.1", "Service": {"Service": "billing"}});
        server.put("/v1/catalog/register", instance.to_string());
        server.put(FILE, "host: dc1");
        client.put("/v1/agent/service/register", json!({"Name": "own"}).to_string());
        assert_eq!(client.json(BILLING)[0]["Node"]["Node"], "n1");
        assert_eq!(addresses(&client.ip, "billing.service.consul").1.len(), 1);
        assert_eq!(client.get(FILE).text(), "host: dc1");

        // Only an agent that knows the id of its cluster can take other servers for a new one.
        let id = server.json("/v1/connect/ca/roots")["TrustDomain"].to_string();
        let permissions = dir.path().join("c3/last-known-permissions");
        eventually("the id of the cluster is stored", || {
            let stored = std::fs::read(&permissions).unwrap_or_default();
            String::from_utf8_lossy(&stored).contains(&id[1..37]).then_some(()).ok_or(id.clone())
        });

        assert_eq!(client.command(&["leave"], &[]).0, 0);
        client.wait(Duration::from_secs(30));
        Self { client, server, network, dir }
    }
}

#[test]
fn agent_that_moves_to_another_datacenter_serves_nothing_of_the_former_one() {
    let FormerClient { mut client, server: _former, network, dir } = FormerClient::new();
    let args = ["-server", "-bootstrap", "-datacenter=dc2"];
    let mut server = Muster::prepare_member(dir.path(), &network, 2, "s2", &args);
    let [former_join, join] = [1, 2].map(|n| format!("-retry-join={}", network.ip(n)));
    server.replace_argument(&former_join, "-retry-max=0");
    server.start();
    server.wait_for_leader();

    client.replace_argument("-datacenter=dc1", "-datacenter=dc2");
    client.replace_argument(&former_join, &join);
    client.start();
    client.wait_for_node("c3");

    assert_eq!(client.get(FILE).status, 404);
    assert_eq!(client.json(BILLING), json!([]));
    assert_eq!(addresses(&client.ip, "billing.service.consul").0, "NXDOMAIN");
    eventually("its own service moves with it", || {
        let found = server.json("/v1/catalog/service/own");
        if found[0]["Node"] == "c3" { Ok(()) } else { Err(found.to_string()) }
    });

    let (_, findings, _) = client.command(&["doctor"], &[]);
    assert!(findings.contains("dc2") || findings.contains("s2"), "{findings}");
    assert!(
        !findings.contains("new cluster") && !findings.contains("snapshot restore"),
        "{findings}"
    );
}

/// Release 0.5.0 has not recorded the name.
#[test]
fn last_known_answers_survive_in_a_directory_without_the_name_of_its_datacenter() {
    let FormerClient { mut client, mut server, network: _network, dir } = FormerClient::new();
    server.kill();
    std::fs::remove_file(dir.path().join("c3/datacenter")).expect("it was recorded");

    // The second start finds the name that the first has recorded.
    for _ in 0..2 {
        client.start();
        until_responding(&client);
        assert_eq!(client.json(BILLING)[0]["Node"]["Node"], "n1");
        assert_eq!(client.get(FILE).text(), "host: dc1");
        client.kill();
    }
}
