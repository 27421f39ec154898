//! Instances, their health and their maintenance look the same through all protocols.

use support::dns::addresses;

use super::*;
use crate::harness::DevAgent;

/// Waits until Eureka shows the only instance of `orders` with this status, and the other protocols
/// agree.
#[track_caller]
fn all_show(agent: &Muster, status: &str) {
    let nacos = PortClient::of(agent, 8848);
    eventually(status, || {
        let app = eureka(agent).get("/eureka/apps/ORDERS").try_json()?;
        let checks = agent.json("/v1/health/service/orders")[0]["Checks"].to_string();
        let hosts = nacos.get("/nacos/v1/ns/instance/list?serviceName=orders&healthyOnly=true");
        let found = (
            app["application"]["instance"][0]["status"].clone(),
            !checks.contains("critical"),
            checks.contains("_maintenance"),
            addresses(&agent.ip, "orders.service.consul").1 == ["10.0.0.1"],
            hosts.try_json()?["hosts"][0]["ip"] == "10.0.0.1",
        );
        let is_up = status == "UP";
        let wanted = (json!(status), is_up, status == "OUT_OF_SERVICE", is_up, is_up);
        if found == wanted { Ok(()) } else { Err(format!("{found:?}")) }
    });
}

#[test]
fn all_protocols_agree_about_an_instance() {
    let agent = DevAgent::start("ports { eureka = 8761, nacos = 8848 }");
    let (client, mut record) = (eureka(&agent), instance("orders", 1));
    for status in ["DOWN", "UP"] {
        record["status"] = status.into();
        assert_eq!(register(&client, &record), 204);
        all_show(&agent, status);
    }
    let found = &agent.json("/v1/health/service/orders")[0];
    assert_eq!(
        (&found["Service"]["Port"], &found["Service"]["Meta"]),
        (&json!(8080), &json!({"management-port": "8080", "zone": "a"}))
    );
    client.ok("PUT", &format!("{}/status?value=OUT_OF_SERVICE", path_of("orders", 1)), "");
    all_show(&agent, "OUT_OF_SERVICE");
    let back =
        json!({"Node": found["Node"]["Node"], "ServiceID": "h1:orders:8080", "TakenOut": null});
    agent.put("/v1/catalog/override", back.to_string());
    all_show(&agent, "UP");
    client.ok("DELETE", &path_of("orders", 1), "");

    let service = json!({"Name": "orders", "Address": "10.0.0.1", "Port": 80,
        "Meta": {"secure": "true"}, "Check": {"TTL": "10m", "Status": "passing"}});
    agent.put("/v1/agent/service/register", service.to_string());
    wait_for_statuses(&client, "UP_1_ n1:orders=UP");
    all_show(&agent, "UP");
    let path = "/eureka/apps/ORDERS/n1:orders";
    let found = &client.get(path).json()["instance"];
    assert_eq!(found["securePort"], json!({"$": 80, "@enabled": "true"}));
    assert_eq!((&found["vipAddress"], &found["hostName"]), (&json!("orders"), &json!("10.0.0.1")));
    assert_eq!(["PUT", "DELETE"].map(|method| client.send(method, path, "").status), [200, 403]);
    for (change, status) in [
        ("maintenance?enable=true", "OUT_OF_SERVICE"),
        ("maintenance?enable=false", "UP"),
        ("check/fail/service:orders", "DOWN"),
    ] {
        agent.put(&format!("/v1/agent/{change}"), "");
        all_show(&agent, status);
    }
    agent.put("/v1/agent/service/deregister/orders", "");
    wait_for_statuses(&client, "");

    let nacos = PortClient::of(&agent, 8848);
    let unchecked = "clusterName=DEFAULT&healthChecker=%7B%22type%22:%22NONE%22%7D";
    nacos.ok("PUT", &format!("/nacos/v1/ns/cluster?serviceName=orders&{unchecked}"), "");
    let query = "serviceName=orders&ip=10.0.0.1&port=80&ephemeral=false";
    nacos.ok("POST", &format!("/nacos/v1/ns/instance?{query}"), "");
    all_show(&agent, "UP");
    nacos.ok("PUT", &format!("/nacos/v1/ns/instance?{query}&enabled=false"), "");
    all_show(&agent, "OUT_OF_SERVICE");
}

#[test]
fn the_copy_for_eureka_needs_only_two_minutes_of_history() {
    let agent = DevAgent::start("ports { eureka = 8761 }");
    eventually("a short history", || {
        eureka(&agent).get("/eureka/apps");
        let catalog = &agent.json("/v1/operator/history")[1];
        let is_short = catalog["Mode"] == "on" && catalog["MaxAge"] == "2m0s";
        if is_short { Ok(()) } else { Err(catalog.to_string()) }
    });
}
