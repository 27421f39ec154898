//! The callers of all protocols follow failures, routes and drains, with a local token.

use serde_json::{Value, json};
use support::appconfig::AppClient;

use super::{READ_ALL, Regions, ports, sorted, until};
use crate::harness::PortClient;
use crate::nacos::client::{JavaClient, hosts};
use crate::polaris::client::PolarisClient;
use crate::xds::client::{self as xds, XdsClient};

const ROUTED: &str = "/v1/health/service/stock?routed";
const QUERY: &str = "/v1/query/stock/execute";

struct Callers<'a> {
    regions: &'a Regions,
    http: AppClient,
    eureka: PortClient,
    nacos: JavaClient,
    polaris: PolarisClient,
    xds: XdsClient,
}

impl Callers<'_> {
    /// Waits until all callers get the instances with these numbers. `of_polaris` also has the local ones that
    /// take no calls, and `backups` are the further ones of xDS.
    #[track_caller]
    fn expect(&mut self, in_order: &str, of_polaris: &str, backups: &str) {
        let wanted = &*sorted(in_order.split(' '));
        until("DNS", wanted, || self.regions.dns("stock.service.consul"));
        until("a routed read", wanted, || ports(&self.http, ROUTED));
        until("a query", wanted, || ports(&self.http, QUERY));
        until("a query over DNS", wanted, || self.regions.dns("stock.query.consul"));
        until("Eureka", wanted, || self.of_eureka());

        self.polaris.expect_hosts("stock", &addresses(of_polaris));
        self.xds.expect(xds::ports, format!("{in_order} {backups}").trim());
        let has_borrowed = wanted.split(' ').any(|number| !number.starts_with('2'));
        let of_nacos = if has_borrowed { in_order } else { of_polaris };
        self.nacos.wait_for_hosts(&addresses(of_nacos).replace(":down", "!"));
    }

    fn of_eureka(&self) -> String {
        let app = self.eureka.ok("GET", "/eureka/apps/STOCK", "").json();
        let all = app["application"]["instance"].as_array().expect("a list").iter();
        sorted(all.filter(|it| it["status"] == "UP").map(|it| it["port"]["$"].to_string()))
    }
}

/// Turns `21 32:down` into `127.0.2.1 127.0.3.2:down`.
fn addresses(numbers: &str) -> String {
    let address = |word: &str| format!("127.0.{}.{}", &word[..1], &word[1..]);
    numbers.split(' ').map(address).collect::<Vec<_>>().join(" ")
}

#[test]
fn all_callers_follow_failures_and_drains() {
    let mut regions =
        Regions::start("", "ports { nacos = 8848, eureka = 8761, polaris = 8091, xds = 8502 }");
    let rules = format!(r#"{READ_ALL} query_prefix "" {{ policy = "read" }}"#);
    let token = regions.local_token(&[json!({"Name": "read", "Rules": rules})]);
    regions.set("stock", &[11, 12, 21, 22, 23, 24, 31, 32], "passing");

    let failover =
        json!({"Datacenters": ["dc9", "dc3", "dc1"], "MinHealthy": 0.5, "MinInstances": 2});
    regions.write_rules("stock", &json!({"Failover": failover}));
    let query = json!({"Name": "stock", "Service": {"Service": "stock", "Failover": failover}});
    regions.admin(2).ok("POST", "/v1/query", query.to_string());
    let stored = regions.admin(2).ok("GET", "/v1/query", "")[0]["Service"]["Failover"].take();
    assert_eq!((&stored["MinHealthy"], &stored["Targets"]), (&json!(0.5), &Value::Null));

    let mut dc3 = regions.servers.pop().expect("a server");
    let in_dc3 = crate::harness::admin(&dc3);
    let mut nacos = JavaClient::of(&regions.agent);
    nacos.set_header("accessToken", &token);
    let first = nacos.subscribe("stock", "");
    assert_eq!(hosts(&first["serviceInfo"]), addresses("21 22 23 24"));
    assert_eq!(
        first["serviceInfo"]["hosts"][0]["weight"], 1.0,
        "at home, the weights are their own"
    );

    let mut callers = Callers {
        regions: &regions,
        http: regions.caller(&token),
        eureka: PortClient::of(&regions.agent, 8761)
            .with("X-Consul-Token", &token)
            .with("Accept", "application/json"),
        nacos,
        polaris: PolarisClient::of(&regions.agent).with_token(&token),
        xds: XdsClient::following(&regions.agent, "stock", &[("token", &token)]),
    };

    regions.set("stock", &[23, 24], "critical");
    callers.expect("21 22", "21 22 23:down 24:down", "");
    let received = || {
        let metrics = regions.admin(2).get("/v1/agent/metrics?format=prometheus").text();
        metrics.contains("muster_failover_received_bytes")
    };
    assert!(!received(), "nothing is read for a service that stays at home");

    regions.set("stock", &[22], "critical");
    callers.expect("21 31 32", "21 22:down 23:down 24:down 31 32", "");
    assert!(received());

    in_dc3.put("/v1/traffic/drain", "");
    callers.expect("21 11 12", "11 12 21 22:down 23:down 24:down", "");
    in_dc3.ok("DELETE", "/v1/traffic/drain", "");
    callers.expect("21 31 32", "21 22:down 23:down 24:down 31 32", "");

    regions.admin(2).put("/v1/traffic/drain?reason=move", "");
    regions.set("stock", &[22, 23, 24], "passing");
    callers.expect("31 32", "21:isolated 22:isolated 23:isolated 24:isolated 31 32", "21 22 23 24");

    dc3.kill();
    callers.expect("11 12", "11 12 21:isolated 22:isolated 23:isolated 24:isolated", "21 22 23 24");
    let explained = callers.http.ok("GET", "/v1/traffic/explain/stock", "");
    let states = [1, 2].map(|at| explained["Targets"][at]["State"].as_str().expect("a state"));
    assert_eq!((states, &explained["Drained"]), (["silent", "open"], &json!(true)));

    regions.admin(2).ok("DELETE", "/v1/traffic/drain", "");
    callers.expect("21 22 23 24", "21 22 23 24", "");
}
