//! Instances over gRPC, and what Consul's API and DNS see of them.

use serde_json::{Value, json};
use support::dns::addresses;
use support::eventually;
use support::nacos::NacosConnection;

use super::client::{HttpClient, JavaClient, PORT, hosts, instance, naming, with};
use crate::harness::DevAgent;

#[test]
fn instances_belong_to_their_connection_and_reach_subscribers() {
    let agent = DevAgent::start(PORT);
    let (provider, consumer) = (JavaClient::of(&agent), JavaClient::of(&agent));
    assert_eq!(hosts(&consumer.subscribe("web", "")["serviceInfo"]), "");
    // After it has reconnected, Java ignores the response, and relies on this push.
    let first = consumer.wait_for_hosts("");

    assert_eq!(provider.try_register("web", with(instance("10.0.0.1"), json!({"weight": 0.5}))), 0);
    let record = consumer.wait_for_hosts("10.0.0.1");
    assert!(record["lastRefTime"].as_u64() > first["lastRefTime"].as_u64());
    let wanted = json!({"name": "web", "groupName": "DEFAULT_GROUP", "clusters": "",
        "allIPs": false, "cacheMillis": 10000, "checksum": "", "reachProtectionThreshold": false});
    assert_eq!(with(record.clone(), wanted), record);
    let named = json!({"instanceId": "10.0.0.1#80#DEFAULT#DEFAULT_GROUP@@web", "weight": 0.5,
        "serviceName": "DEFAULT_GROUP@@web"});
    assert_eq!(record["hosts"][0], with(instance("10.0.0.1"), named));
    assert_eq!(agent.json("/v1/health/service/web?passing")[0]["Service"]["Address"], "10.0.0.1");
    assert_eq!(addresses(&agent.ip, "web.service.consul").1, ["10.0.0.1"]);

    // A connection has one registration for each service, which can be a batch.
    provider.register("web", "10.0.0.2");
    consumer.wait_for_hosts("10.0.0.2");
    let batch = [instance("10.0.0.3"), instance("10.0.0.4"), instance("10.0.0.3")];
    let request = naming("web", json!({"type": "batchRegisterInstance", "instances": batch}));
    provider.ok("BatchInstanceRequest", "BatchInstanceResponse", request);
    consumer.wait_for_hosts("10.0.0.3 10.0.0.4");
    provider.deregister("web", "10.0.0.3");
    consumer.wait_for_hosts("");

    provider.register("web", "10.0.0.5");
    HttpClient::of(&agent).set_checker("serviceName=web", json!({"type": "NONE"}));
    let stays = json!({"type": "registerInstance", "instance": instance("127.0.0.6")});
    provider.ok("PersistentInstanceRequest", "InstanceResponse", naming("web", stays.clone()));
    consumer.wait_for_hosts("10.0.0.5 127.0.0.6");
    provider.connection.client.disconnect();
    assert_eq!(consumer.wait_for_hosts("127.0.0.6")["hosts"][0]["ephemeral"], false);
    let request = naming("web", with(stays, json!({"type": "deregisterInstance"})));
    consumer.ok("PersistentInstanceRequest", "InstanceResponse", request);
    consumer.wait_for_hosts("");
}

#[test]
fn providers_that_register_again_at_once_never_leave_an_empty_list() {
    let agent = DevAgent::start(PORT);
    let providers = ["10.0.0.1", "10.0.0.2"].map(|ip| (JavaClient::of(&agent), ip));
    let consumer = JavaClient::of(&agent);
    consumer.subscribe("web", "");
    providers.iter().for_each(|(provider, ip)| provider.register("web", ip));
    consumer.wait_for_hosts("10.0.0.1 10.0.0.2");
    for weight in [2.0, 3.0, 4.0] {
        let start = tokio::time::Instant::now();
        for (provider, ip) in &providers {
            provider.deregister("web", ip);
        }
        assert_eq!(agent.json("/v1/health/service/web"), json!([]));
        for (provider, ip) in &providers {
            assert_eq!(
                provider.try_register("web", with(instance(ip), json!({"weight": weight}))),
                0
            );
        }
        loop {
            let record = consumer.push("NotifySubscriberRequest")["serviceInfo"].take();
            // On a slow machine, the providers may really have been away for too long.
            assert!(!hosts(&record).is_empty() || start.elapsed().as_secs() >= 2);
            if record["hosts"][1]["weight"] == weight {
                break;
            }
        }
    }
}

#[test]
fn groups_clusters_and_namespaces_keep_instances_apart() {
    let agent = DevAgent::start(PORT);
    let (client, consumer) = (JavaClient::of(&agent), JavaClient::of(&agent));
    // The namespace does not exist yet.
    assert_eq!(hosts(&consumer.subscribe("Dev_1/web", "east,west")["serviceInfo"]), "");
    client.register("web", "10.0.0.1");
    client.register("G@@web", "10.0.0.2");
    let batch = [instance("10.0.0.3"), with(instance("10.0.0.4"), json!({"clusterName": "east"}))];
    let request = naming("Dev_1/web", json!({"type": "batchRegisterInstance", "instances": batch}));
    client.ok("BatchInstanceRequest", "BatchInstanceResponse", request);
    assert_eq!(consumer.wait_for_hosts("10.0.0.4")["clusters"], "east,west");

    for (service, wanted) in [
        ("web", "10.0.0.1"),
        ("G@@web", "10.0.0.2"),
        ("Dev_1/web", "10.0.0.3 10.0.0.4"),
        ("dev-1/web", ""),
    ] {
        let query = naming(service, json!({"cluster": "", "healthyOnly": false, "udpPort": 0}));
        let response = client.ok("ServiceQueryRequest", "QueryServiceResponse", query);
        assert_eq!(hosts(&response["serviceInfo"]), wanted, "{service}");
    }
    for group in ["DEFAULT_GROUP@@", "G@@"] {
        let request = naming(group, json!({"pageNo": 1, "pageSize": i32::MAX, "selector": null}));
        let list = client.ok("ServiceListRequest", "ServiceListResponse", request);
        assert_eq!((&list["count"], &list["serviceNames"]), (&json!(1), &json!(["web"])));
    }
    assert_eq!(addresses(&agent.ip, "web.service.consul").1, ["10.0.0.1"]);
    let namespaces = HttpClient::of(&agent).json("GET /v1/console/namespaces");
    assert_eq!(namespaces["data"][1]["namespace"], "Dev_1");

    // After it has unsubscribed, the next push is that of another service.
    let request = naming("Dev_1/web", json!({"subscribe": false, "clusters": "east,west"}));
    consumer.ok("SubscribeServiceRequest", "SubscribeServiceResponse", request);
    client.register("Dev_1/web", "10.0.0.9");
    consumer.subscribe("G@@web", "");
    assert_eq!(consumer.push("NotifySubscriberRequest")["serviceInfo"]["groupName"], "G");
}

#[test]
fn services_of_consul_are_listed_with_their_health_but_cannot_be_changed() {
    let agent = DevAgent::start(PORT);
    let (consumer, http) = (JavaClient::of(&agent), HttpClient::of(&agent));
    consumer.subscribe("db", "");
    let service = json!({"Name": "db", "Address": "10.0.0.7", "Port": 5432,
        "Meta": {"role": "main"}, "Check": {"CheckID": "alive", "TTL": "1h", "Status": "passing"}});
    agent.put("/v1/agent/service/register", service.to_string());
    assert_eq!(
        consumer.wait_for_hosts("10.0.0.7")["hosts"][0]["metadata"],
        json!({"role": "main"})
    );
    for method in ["PUT", "DELETE"] {
        let answer =
            http.send(&format!("{method} /v1/ns/instance?serviceName=db&ip=10.0.0.7&port=5432"));
        assert_eq!(answer.status, 403, "{}", answer.text());
    }
    agent.put("/v1/agent/check/fail/alive", "");
    consumer.wait_for_hosts("10.0.0.7!");
    agent.put("/v1/agent/service/maintenance/db?enable=true", "");
    consumer.wait_for_hosts("");
}

#[test]
fn bad_calls_get_errors_and_change_nothing() {
    let agent = DevAgent::start(PORT);
    let client = JavaClient::of(&agent);
    for wrong in [
        json!({"ip": ""}),
        json!({"port": 70_000}),
        json!({"weight": -1}),
        json!({"metadata": {"a": "x".repeat(70_000)}}),
    ] {
        assert_eq!(client.try_register("web", with(instance("10.0.0.1"), wrong)), 400);
    }
    assert_eq!(client.try_register("web", Value::Null), 400);
    assert_eq!(client.try_register("a b", instance("10.0.0.1")), 400);
    assert_eq!(client.call("InstanceRequest", "InstanceResponse", json!([1]))["errorCode"], 400);
    assert_eq!(client.call("QueryMcpServerRequest", "ErrorResponse", json!({}))["errorCode"], 302);
    let garbage = client.connection.client.call_bytes("/Request/request", b"\xff\xff");
    let answer = client.runtime.block_on(garbage).expect("the status OK");
    assert!(String::from_utf8_lossy(&answer).contains(r#""errorCode":502"#));
    client.ok("HealthCheckRequest", "HealthCheckResponse", json!({}));

    // These codes make a client without a stream connect again.
    for (request, code) in [("ServiceQueryRequest", 301), ("HealthCheckRequest", 503)] {
        let (kind, refusal) = client.runtime.block_on(async {
            let stranger =
                NacosConnection::connect((agent.ip.as_str(), 9848)).await.expect("it listens");
            stranger.call(request, &json!({})).await.expect("a response")
        });
        assert_eq!((kind.as_str(), &refusal["errorCode"]), ("ErrorResponse", &json!(code)));
    }
    eventually("only the servers' own service", || {
        let services = agent.json("/v1/catalog/services");
        if services == json!({"consul": []}) { Ok(()) } else { Err(services.to_string()) }
    });
}

#[test]
fn the_instance_of_an_open_connection_comes_back_after_its_removal() {
    let agent = DevAgent::start(PORT);
    let client = JavaClient::of(&agent);
    client.register("web", "10.0.0.1");
    agent.put("/v1/catalog/deregister", r#"{"Node": "external-10-0-0-1"}"#);
    HttpClient::of(&agent).wait_for_hosts("serviceName=web", "10.0.0.1");
    client.ok("HealthCheckRequest", "HealthCheckResponse", json!({}));
}

#[test]
fn instances_keep_their_own_ids_and_high_weights() {
    let agent = DevAgent::start(PORT);
    let (client, http) = (JavaClient::of(&agent), HttpClient::of(&agent));
    let listed = |service: &str, fields: Value| {
        assert_eq!(client.try_register(service, with(instance("10.0.0.1"), fields)), 0);
        http.wait_for_hosts(&format!("serviceName={service}"), "10.0.0.1")["hosts"][0].take()
    };
    assert_eq!(listed("a", json!({"instanceId": "mine-7"}))["instanceId"], "mine-7");
    assert_eq!(listed("b", json!({"weight": 20_000}))["weight"], 20_000.0);
    assert_eq!(listed("c", json!({"weight": 1e6}))["weight"], 1e6);
    let host = listed("d", json!({"metadata": {"preserved.instance.id.generator": "snowflake"}}));
    let number =
        host["instanceId"].as_str().and_then(|id| id.strip_suffix("#DEFAULT#DEFAULT_GROUP@@d"));
    assert!(number.is_some_and(|number| number.parse::<i64>().is_ok()), "{host}");
}

#[test]
fn traffic_rules_follow_the_labels_of_each_connection() {
    let agent = DevAgent::start(PORT);
    let (client, http) = (JavaClient::of(&agent), HttpClient::of(&agent));
    let tester = JavaClient::with_labels(&agent, json!({"module": "naming", "app_user": "ann"}));
    let batch = [("10.0.0.1", "1"), ("10.0.0.2", "2")]
        .map(|(ip, version)| with(instance(ip), json!({"metadata": {"version": version}})));
    let request = naming("web", json!({"type": "batchRegisterInstance", "instances": batch}));
    client.ok("BatchInstanceRequest", "BatchInstanceResponse", request);
    for subscriber in [&client, &tester] {
        subscriber.subscribe("web", "");
        subscriber.wait_for_hosts("10.0.0.1 10.0.0.2");
    }
    let to = |version: &str| json!([{"Meta": {"version": version}}]);
    let testers = json!({"Name": "testers", "When": {"user": "ann"}, "To": to("2")});
    let rules =
        json!({"Routes": [testers, {"Name": "rest", "To": to("1")}], "Breaker": {"Pause": "1h"}});
    agent.put("/v1/traffic/rules/web", rules.to_string());
    assert_eq!(tester.wait_for_hosts("10.0.0.2")["hosts"][0]["weight"], 100.0);
    client.wait_for_hosts("10.0.0.1");
    http.wait_for_hosts("serviceName=web", "10.0.0.1");
    let response =
        tester.ok("ServiceQueryRequest", "QueryServiceResponse", naming("web", json!({})));
    assert_eq!(hosts(&response["serviceInfo"]), "10.0.0.2");

    let report = r#"{"Address": "10.0.0.2", "Port": 80, "OK": false, "Count": 10}"#;
    assert_eq!(agent.http("PUT", "/v1/traffic/report/web", report).status, 204);
    tester.wait_for_hosts("10.0.0.1");
    assert_eq!(agent.http("DELETE", "/v1/traffic/rules/web", "").status, 200);
    assert_eq!(tester.wait_for_hosts("10.0.0.1 10.0.0.2")["hosts"][0]["weight"], 1.0);
}

#[test]
fn names_with_dots_or_colons_are_in_dns_with_hyphens() {
    let agent = DevAgent::start(PORT);
    let client = JavaClient::of(&agent);
    let resolves = |label: &str, wanted: &str| {
        eventually(label, || {
            let (code, found) = addresses(&agent.ip, &format!("{label}.service.consul"));
            let found = if found.is_empty() { code } else { found.join(" ") };
            if found == wanted { Ok(()) } else { Err(found) }
        });
    };
    let of_consul = json!({"Node": "x", "Address": "10.0.0.9", "Service": {"Service": "a.b"}});
    agent.put("/v1/catalog/register", of_consul.to_string());
    client.register("G@@a.b", "10.0.0.9");
    for label in ["a-b", "g--a-b", "a-pay"] {
        resolves(label, "NXDOMAIN");
    }
    client.register("a.pay", "10.0.0.1");
    resolves("a-pay", "10.0.0.1");
    client.register("p:a.B::", "10.0.0.2");
    resolves("p-a-b", "10.0.0.2");
    client.register("a-pay", "10.0.0.3");
    resolves("a-pay", "10.0.0.3");
}

#[test]
fn traffic_rules_use_fractions_of_weights_and_leave_out_the_weight_0() {
    let agent = DevAgent::start(PORT);
    let client = JavaClient::of(&agent);
    let batch = [("10.0.0.1", 1.0), ("10.0.0.2", 0.0), ("10.0.0.3", 0.25)]
        .map(|(ip, weight)| with(instance(ip), json!({"weight": weight})));
    let request = naming("web", json!({"type": "batchRegisterInstance", "instances": batch}));
    client.ok("BatchInstanceRequest", "BatchInstanceResponse", request);
    agent.put("/v1/traffic/rules/web", r#"{"Breaker": {}}"#);
    let explained = agent.json("/v1/traffic/explain/web");
    assert_eq!([0, 1, 2].map(|at| explained["Instances"][at]["Share"].clone()), [0.8, 0.0, 0.2]);
    let wait_for = |wanted: &[&str]| {
        eventually("DNS and routed reads follow the weights", || {
            let (_, mut found) = addresses(&agent.ip, "web.service.consul");
            found.sort();
            let routed = agent.json("/v1/health/service/web?routed");
            let agree = found == wanted && routed.as_array().map(Vec::len) == Some(wanted.len());
            if agree { Ok(()) } else { Err(format!("{found:?} {routed}")) }
        });
    };
    wait_for(&["10.0.0.1", "10.0.0.3"]);
    let drained =
        json!({"Node": "external-10-0-0-1", "ServiceID": "nacos:10.0.0.1:80:web", "Weight": 0});
    agent.put("/v1/catalog/override", drained.to_string());
    wait_for(&["10.0.0.3"]);
}

#[test]
fn metadata_gives_an_instance_its_tags() {
    let agent = DevAgent::start(PORT);
    let client = JavaClient::of(&agent);
    let too_many = format!("{},{}", "x".repeat(1_025), "a,".repeat(100));
    for (list, wanted) in [
        ("urlprefix-/ strip=/a, b,,cluster=west", vec!["urlprefix-/ strip=/a", "b"]),
        (r#"["a,b"]"#, vec!["a,b"]),
        (&too_many, vec!["a"; 63]),
        ("", vec![]),
    ] {
        let fields = json!({"clusterName": "east", "metadata": {"muster-tags": list}});
        assert_eq!(client.try_register("web", with(instance("127.0.0.1"), fields)), 0);

        let wanted = json!([vec!["cluster=east"], wanted].concat());
        assert_eq!(agent.json("/v1/catalog/service/web?consistent")[0]["ServiceTags"], wanted);
        assert_eq!(agent.json("/v1/health/checks/web?consistent")[0]["ServiceTags"], wanted);
    }
}
