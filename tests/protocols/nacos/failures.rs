//! Clients of an agent whose servers are dead, and of an agent that stops.

use serde_json::json;
use support::dns::addresses;
use support::{PATIENCE, eventually};

use super::client::{HttpClient, JavaClient, PORT, hosts, instance, naming};
use crate::harness::{ServerAndClient, wait_until_ready};

const GET_FILE: &str = "GET /v1/cs/configs?dataId=app.yml&group=shop";
const SECOND: &str = "serviceName=web&ip=10.0.0.2&port=80";

#[test]
fn clients_keep_their_data_and_their_instances_through_an_outage() {
    let mut agents = ServerAndClient::start(PORT);
    let (http, client) = (HttpClient::of(&agents.client), JavaClient::of(&agents.client));
    client.register("web", "10.0.0.1");
    let lasting = "metadata=preserved.heart.beat.timeout=600000,preserved.ip.delete.timeout=600000";
    http.text(&format!("POST /v1/ns/instance?{SECOND}&{lasting}"));
    client.publish("app.yml", "a", json!({}));
    let (consumer, reader) = (JavaClient::of(&agents.client), JavaClient::of(&agents.client));
    consumer.subscribe("web", "");
    consumer.wait_for_hosts("10.0.0.1 10.0.0.2");
    let md5 = reader.query("app.yml")["md5"].take();
    reader.listen(&[("app.yml", md5.as_str().expect("a sum")), ("new.yml", "")]);

    agents.server.kill();
    // No error may look like a missing file, or clients would delete their own copy.
    assert_eq!(client.publish("app.yml", "b", json!({}))["errorCode"], 503);
    assert_eq!(client.query("unknown.yml")["errorCode"], 503);
    assert_eq!(http.send(&format!("PUT /v1/ns/instance?{SECOND}&weight=2")).status, 503);
    assert_eq!(http.json(&format!("PUT /v1/ns/instance/beat?{SECOND}"))["code"], 10_200);
    assert_eq!(http.text(GET_FILE), "a");
    let newcomer = JavaClient::of(&agents.client);
    // Dubbo starts only if it can read the first of these services.
    for (service, code) in [("Dubbo-Nacos-Test", 0), ("unknown", 503)] {
        let query = naming(service, json!({}));
        let response = newcomer.call("ServiceQueryRequest", "QueryServiceResponse", query);
        assert_eq!(response["errorCode"], code, "{response}");
    }
    assert_eq!(hosts(&newcomer.subscribe("web", "")["serviceInfo"]), "10.0.0.1 10.0.0.2");
    assert_eq!(reader.listen(&[("unknown.yml", "0")])["changedConfigs"], json!([]));

    agents.server.start();
    wait_until_ready(&agents.client);
    // The file that could not be read is followed now, and it does not have the client's sum.
    assert_eq!(reader.push("ConfigChangeNotifyRequest")["dataId"], "unknown.yml");
    eventually("a registration", || match newcomer.try_register("web", instance("10.0.0.3")) {
        code if code == 0 => Ok(()),
        code => Err(code.to_string()),
    });
    let record = &consumer.push("NotifySubscriberRequest")["serviceInfo"];
    assert_eq!(hosts(record), "10.0.0.1 10.0.0.2 10.0.0.3");
    assert_eq!(client.publish("app.yml", "b", json!({}))["errorCode"], 0);
    assert_eq!(reader.push("ConfigChangeNotifyRequest")["dataId"], "app.yml");

    // An agent that stops leaves the instances to their clients, which move to another agent.
    agents.client.signal(libc::SIGTERM);
    client.wait_for_end();
    agents.client.wait(PATIENCE);
    HttpClient::of(&agents.server).wait_for_hosts("serviceName=web", "10.0.0.1 10.0.0.2 10.0.0.3");
    JavaClient::of(&agents.server).register("web", "10.0.0.1");
    HttpClient::of(&agents.server).wait_for_hosts("serviceName=web", "10.0.0.2 10.0.0.3");

    // An agent that starts during an outage has the last known data on its disk.
    agents.server.kill();
    agents.client.start();
    eventually("the agent listens", || {
        std::net::TcpStream::connect(&http.0.address).map_err(|error| error.to_string())
    });
    http.wait_for_text(GET_FILE, "b");
    http.wait_for_hosts("serviceName=web", "10.0.0.1 10.0.0.2 10.0.0.3");
}

#[test]
fn instances_come_and_go_without_servers() {
    let mut agents = ServerAndClient::start(PORT);
    let other = agents.another_client(3, PORT);
    let (old, consumer) = (JavaClient::of(&agents.client), JavaClient::of(&other));
    old.register("web", "10.0.0.1");
    consumer.subscribe("web", "");
    consumer.wait_for_hosts("10.0.0.1");

    agents.server.kill();
    let (new, http) = (JavaClient::of(&agents.client), HttpClient::of(&agents.client));
    new.register("web", "10.0.0.2");
    consumer.wait_for_hosts("10.0.0.1 10.0.0.2");
    drop(old);
    consumer.wait_for_hosts("10.0.0.2");
    let (db, lasting) = (
        "serviceName=db&ip=10.0.0.3&port=80",
        "metadata=preserved.heart.beat.timeout=600000,preserved.ip.delete.timeout=600000",
    );
    http.text(&format!("POST /v1/ns/instance?{db}&{lasting}"));
    let (beat, elsewhere) = (format!("PUT /v1/ns/instance/beat?{db}"), HttpClient::of(&other));
    assert_eq!(http.json(&beat)["code"], 10_200);
    eventually("the instance is in DNS", || match addresses(&other.ip, "db.service.consul") {
        (_, found) if found == ["10.0.0.3"] => Ok(()),
        (code, _) => Err(code),
    });
    // A client whose heartbeats reach another agent must register there.
    assert_eq!(elsewhere.json(&beat)["code"], 20_404);

    agents.server.start();
    wait_until_ready(&agents.server);
    eventually("the catalog has the changes", || {
        assert_eq!(hosts(&elsewhere.json("GET /v1/ns/instance/list?serviceName=web")), "10.0.0.2");
        let nodes = agents.server.get("/v1/catalog/nodes?consistent").text();
        let has = |n: u8| nodes.contains(&format!("external-10-0-0-{n}"));
        (!has(1) && has(2) && has(3)).then_some(()).ok_or(nodes.clone())
    });
    // The connection has lasted, and still owns its instance.
    new.register("web", "10.0.0.4");
    consumer.wait_for_hosts("10.0.0.4");
}
