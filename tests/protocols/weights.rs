//! The weight 0, with which the users of Nacos and Polaris take an instance out of use.

use serde_json::{Value, json};
use support::{Muster, dns, eventually};

use crate::harness::{DevAgent, PortClient};

/// Waits until DNS, a prepared query and a routed read all have the addresses that end with these numbers.
#[track_caller]
fn wait_for_callers(agent: &Muster, wanted: &[u8]) {
    let wanted: Vec<String> = wanted.iter().map(|n| format!("127.0.8.{n}")).collect();
    eventually(&format!("callers get {wanted:?}"), || {
        let routed = agent.json("/v1/health/service/pay?routed");
        let address = |it: &Value| it["Service"]["Address"].as_str().map(str::to_owned);
        let mut lists = [
            dns::addresses(&agent.ip, "pay.service.consul").1,
            dns::addresses(&agent.ip, "pay.query.consul").1,
            routed.as_array().into_iter().flatten().filter_map(address).collect(),
        ];
        lists.iter_mut().for_each(|list| list.sort());
        if lists.iter().all(|list| *list == wanted) { Ok(()) } else { Err(format!("{lists:?}")) }
    });
}

#[test]
fn weight_zero_takes_an_instance_out_unless_all_have_it() {
    let agent = DevAgent::start("ports { nacos = 8848 }");
    let nacos = |method: &str, n: u8, weight: &str| {
        let query = format!("serviceName=pay&ip=127.0.8.{n}&port=80&weight={weight}");
        PortClient::of(&agent, 8848).ok(method, &format!("/nacos/v1/ns/instance?{query}"), "");
    };
    let set_override = |weight: Value| {
        let id = "nacos:127.0.8.2:80:pay";
        let body = json!({"Node": "external-127-0-8-2", "ServiceID": id, "Weight": weight});
        agent.put("/v1/catalog/override", body.to_string());
    };
    let query = json!({"Name": "pay", "Service": {"Service": "pay"}});
    assert_eq!(agent.http("POST", "/v1/query", query.to_string()).status, 200);

    for (n, weight) in [(1, "0"), (2, "1"), (3, "0.1")] {
        nacos("POST", n, weight);
    }
    wait_for_callers(&agent, &[2, 3]);
    assert_eq!(dns::short(&agent.ip, &["pay.service.consul", "SRV"]).len(), 2);
    assert_eq!(agent.json("/v1/health/service/pay?passing").as_array().map(Vec::len), Some(3));

    set_override(0.into());
    wait_for_callers(&agent, &[3]);
    nacos("DELETE", 3, "1");
    wait_for_callers(&agent, &[1, 2]);
    set_override(Value::Null);
    wait_for_callers(&agent, &[2]);
}
