//! The registrations of Dubbo and Curator in the catalog and in DNS, and znodes in the HTTP API.

use serde_json::{Value, json};
use support::dns::addresses;
use support::zookeeper::{PORT, ZookeeperClient, create, set};
use support::{Muster, eventually};
use zookeeper_core::codec::{CreateRequest, Request};

use crate::harness::{ACL, DevAgent, PortClient, ROOT, token};

const SOURCES: &str = r#"znode_services = [
    { path = "/dubbo", format = "dubbo" },
    { path = "/services", format = "curator", prefix = "zk-" },
]"#;

fn log_in(secret: &str) -> Request {
    Request::Auth { scheme: "muster".into(), credentials: secret.to_owned().into() }
}

#[track_caller]
fn wait_for_addresses(agent: &Muster, service: &str, wanted: &[&str]) {
    eventually(service, || match addresses(&agent.ip, &format!("{service}.service.consul")) {
        (code, found) if !code.is_empty() && found == wanted => Ok(()),
        found => Err(format!("{found:?}")),
    });
}

#[test]
fn registrations_are_in_dns_for_as_long_as_their_session() {
    let dev = DevAgent::start(&format!("{PORT}\n{SOURCES}"));
    let provider = "/dubbo/org.shop.Orders/providers/\
        dubbo%3A%2F%2F192.0.2.1%3A20880%2Forg.shop.Orders%3Fapplication%3Dshop%26token%3Dsecret";
    let instance = |port: u16, enabled: bool| {
        json!({"name": "web", "address": "192.0.2.2", "port": port, "enabled": enabled}).to_string()
    };
    let mut client = ZookeeperClient::of(&dev);
    client.ok(&[
        create("/dubbo", 0),
        create("/dubbo/org.shop.Orders", 0),
        create("/dubbo/org.shop.Orders/providers", 0),
        create("/dubbo/org.shop.Orders/providers/nonsense", 1),
        create(provider, 1),
        create("/services", 0),
        create("/services/web", 0),
        create("/services/web/1", 1),
        set("/services/web/1", &instance(80, true)),
    ]);
    wait_for_addresses(&dev, "org-shop-orders", &["192.0.2.1"]);
    wait_for_addresses(&dev, "zk-web", &["192.0.2.2"]);
    let orders = &dev.json("/v1/catalog/instances/org-shop-orders")[0];
    let shown = json!([orders["Protocol"], orders["Port"], orders["Meta"]]);
    assert_eq!(shown, json!(["zookeeper", 20880, {"application": "shop"}]));
    let (code, _, error) = dev.command(&["maint"], &["-enable", "-service-name=org-shop-orders"]);
    assert!(code == 1 && error.contains("ZooKeeper would still call"), "{error}");

    client.ok(&[set("/services/web/1", &instance(80, false))]);
    wait_for_addresses(&dev, "zk-web", &[]);
    client.ok(&[Request::CloseSession]);
    assert_eq!(dev.json("/v1/catalog/service/org-shop-orders"), json!([]));
    assert_eq!(dev.json("/v1/catalog/service/zk-web"), json!([]));
    wait_for_addresses(&dev, "org-shop-orders", &[]);
}

#[test]
fn the_api_shows_a_token_its_znodes_in_pages() {
    let dev = DevAgent::start(&format!("{ACL}\n{PORT}"));
    let mut client = ZookeeperClient::of(&dev);
    client.ok(&[
        log_in(ROOT),
        Request::Create(CreateRequest::new("/shop", b"hi", 0)),
        create("/shop/a b", 1),
        create("/shop/c", 4),
        create("/bank", 0),
    ]);
    let secret = token(&dev, r#"znode_prefix "/shop" { policy = "read" }"#);
    let api = PortClient::of(&dev, 8500).with("X-Consul-Token", &secret);
    let read = |path: &str| api.ok("GET", &format!("/v1/znodes/{path}"), "").json();
    let page = |znode: &Value| {
        let children = znode["Children"].as_array().expect("a list").iter();
        let names: Vec<&Value> = children.map(|child| &child["Name"]).collect();
        json!([znode["Data"], names, znode["MoreChildren"]])
    };
    assert_eq!(page(&read("")), json!([null, ["shop"], false]));
    assert_eq!(page(&read("shop/?limit=1")), json!(["aGk=", ["a b"], true]));
    assert_eq!(page(&read("shop?after=a+b&stale")), json!(["aGk=", ["c"], false]));
    assert_eq!(read("shop/a%20b")["Session"], format!("{:#x}", client.session.session_id));
    for (path, status) in [("bank", 403), ("shop/x", 404), ("shop/%00", 400), ("shop?limit=0", 400)]
    {
        assert_eq!(api.get(&format!("/v1/znodes/{path}")).status, status, "{path}");
    }
}
