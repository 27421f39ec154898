//! Drains of the instances that clients of Nacos and Eureka have registered.

use serde_json::json;
use support::http::request;
use support::{Muster, Network, PATIENCE, eventually, http};

use super::{counts, listed, maint, wait_for_counts};

const ADDRESS_NODE: &str = "external-10-0-0-7";

fn start() -> (tempfile::TempDir, Muster) {
    let dir = tempfile::tempdir().expect("a directory");
    let ports = "-hcl=ports { nacos = 8848, eureka = 8761 }";
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n", ports]);
    dev.wait_for_node("n");
    (dir, dev)
}

/// Registers or deregisters the instance of `orders` at 10.0.0.7, as a client of Nacos.
fn nacos(dev: &Muster, method: &str, query: &str) {
    let path = format!("/nacos/v1/ns/instance?serviceName=orders&ip=10.0.0.7&port=80{query}");
    eventually(&path, || {
        let answer = http(&format!("{}:8848", dev.ip), method, &path, b"")?;
        if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
    });
}

/// Registers another instance there, as a client of Eureka.
fn eureka(dev: &Muster) {
    let instance = json!({"instanceId": "h7:orders:81", "app": "ORDERS", "hostName": "h7",
        "ipAddr": "10.0.0.7", "status": "UP", "port": {"$": 81, "@enabled": "true"},
        "dataCenterInfo": {"name": "MyOwn"}});
    let body = json!({"instance": instance}).to_string();
    let address = format!("{}:8761", dev.ip);
    eventually("Eureka has the instance", || {
        let headers = [("Content-Type", "application/json")];
        let answer =
            request(&address, "POST", "/eureka/apps/ORDERS", &headers, body.as_bytes(), PATIENCE)?;
        if answer.status == 204 { Ok(()) } else { Err(answer.text()) }
    });
}

/// Runs the command that `doctor` advises for a service.
fn follow_advice(dev: &Muster, flags: &[&str]) {
    let (_, report, _) = dev.command(&["doctor"], flags);
    let advice = report.split_once("`muster maint ").and_then(|(_, rest)| rest.split_once('`'));
    maint(dev, &Vec::from_iter(advice.expect(&report).0.split_whitespace()));
}

#[test]
fn instances_are_drained_whatever_their_clients_report() {
    let (_dir, dev) = start();
    nacos(&dev, "POST", "");
    eureka(&dev);
    wait_for_counts(&dev, "orders", (2, 2));

    maint(&dev, &["-enable", &format!("-node={ADDRESS_NODE}"), "-service=h7:orders:81"]);
    assert_eq!(counts(&dev, "orders"), Ok((2, 1)));
    maint(&dev, &["-enable", "-service-name=orders", "-reason=move"]);
    for status in ["&enabled=false", "&enabled=true", "&enabled=false"] {
        nacos(&dev, "POST", status);
        eureka(&dev);
        assert_eq!(counts(&dev, "orders"), Ok((2, 0)));
        assert_eq!(
            listed(&dev).iter().filter(|row| row.ends_with("orders drained move")).count(),
            2
        );
    }

    // What remains is the client's own status.
    let (code, _, error) = dev.command(&["maint"], &["-disable", "-service-name=orders"]);
    assert!(code == 0 && error.contains("stays out of use: Taken out by its client"), "{error}");
    assert_eq!((counts(&dev, "orders"), listed(&dev).len()), (Ok((2, 1)), 0));
    assert!(dev.command(&["doctor"], &["orders"]).1.contains("has taken itself out"));
    nacos(&dev, "POST", "&enabled=true");
    wait_for_counts(&dev, "orders", (2, 2));

    // The web UI also overrules that status, and a later command leaves this as it is.
    nacos(&dev, "POST", "&enabled=false");
    wait_for_counts(&dev, "orders", (2, 1));
    let id = &dev.json("/v1/health/state/critical")[0]["ServiceID"];
    let end =
        json!({"Node": ADDRESS_NODE, "ServiceID": id, "Enable": false, "OverruleClient": true});
    dev.put("/v1/catalog/drain", end.to_string());
    maint(&dev, &["-disable", "-service-name=orders"]);
    assert_eq!(counts(&dev, "orders"), Ok((2, 2)));
}

#[test]
fn advice_of_doctor_brings_back_an_instance_that_stays_out_after_its_restart() {
    let (_dir, dev) = start();
    nacos(&dev, "POST", "");
    nacos(&dev, "PUT", "&enabled=false");
    nacos(&dev, "DELETE", "");
    nacos(&dev, "POST", "");
    wait_for_counts(&dev, "orders", (1, 0));

    follow_advice(&dev, &["orders"]);
    assert_eq!(counts(&dev, "orders"), Ok((1, 1)));
}

#[test]
fn drain_of_a_node_includes_the_instances_at_its_address() {
    let (_dir, dev) = start();
    let add_node = |name: &str| {
        dev.put("/v1/catalog/register", json!({"Node": name, "Address": "10.0.0.7"}).to_string());
    };
    let remove_node = || dev.put("/v1/catalog/deregister", r#"{"Node": "app-7"}"#);
    dev.put("/v1/namespace/shop", "{}");
    add_node("app-7");
    eureka(&dev);

    let out = maint(&dev, &["-enable", "-node=app-7", "-reason=disk"]);
    assert!(out.ends_with(&format!("  h7:orders:81 on {ADDRESS_NODE}\n")), "{out}");
    assert_eq!(counts(&dev, "orders"), Ok((1, 0)));
    let (code, _, error) = dev.command(&["maint"], &["-disable", &format!("-node={ADDRESS_NODE}")]);
    assert!(code == 1 && error.contains("-disable -node=app-7"), "{error}");

    // The machine reboots, and a program is back before its node.
    remove_node();
    nacos(&dev, "POST", "&namespaceId=shop");
    assert_eq!(counts(&dev, "orders?ns=shop"), Ok((1, 0)));
    assert_eq!(
        listed(&dev),
        ["default", "shop"].map(|it| format!("{it} {ADDRESS_NODE} - - with app-7 disk"))
    );
    follow_advice(&dev, &["-namespace=shop", "orders"]);
    assert_eq!([counts(&dev, "orders"), counts(&dev, "orders?ns=shop")], [Ok((1, 1)), Ok((1, 1))]);

    add_node("app-7");
    maint(&dev, &["-enable", "-node=app-7"]);
    remove_node();
    assert_eq!(counts(&dev, "orders"), Ok((1, 0)));
    add_node("app-8");
    assert_eq!(counts(&dev, "orders"), Ok((1, 1)));
}
