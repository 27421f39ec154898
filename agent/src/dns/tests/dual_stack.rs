//! Answers for nodes and instances with an address of each family.

use std::collections::BTreeMap;

use hickory_proto::rr::RecordType;

use super::goldens::{NODATA, check};
use super::{Catalog, TestClient, lines, map, tagged};

const PAIR: &str = "0a000005fd000000000000000000000000000005.addr.dc1.consul.";

fn dual_node() -> Catalog {
    let tags = [("lan_ipv4", "10.0.0.3"), ("lan_ipv6", "fd00::3")];
    let node = Catalog::default().node("foo", "10.0.0.3");
    node.with_node(|node| node.tagged_addresses = Some(map(tags)))
}

/// Returns the catalog with the service `web` on port 80, and with one tagged address.
fn web(address: &str, tag: &str, other: &str, port: u16) -> Catalog {
    let service = dual_node().service("web", 80).at(address);
    service.with(|service| service.tagged_addresses = [(tag.into(), tagged(other, port))].into())
}

/// Checks the SRV record of `web`, and that its target has these addresses in this order in the
/// additional section, and in answers of its own.
#[track_caller]
fn check_srv(client: &TestClient, name: &str, port: u16, target: &str, addresses: &[&str]) {
    let srv = client.ask(name, RecordType::SRV);
    assert_eq!(lines(&srv.answers), [format!("{name}. 0 SRV 1 1 {port} {target}")]);

    let mut wanted: Vec<String> =
        addresses.iter().map(|data| format!("{target} 0 {data}")).collect();
    assert_eq!(lines(&srv.additionals), wanted);

    wanted.sort();
    let resolved =
        [RecordType::A, RecordType::AAAA].map(|it| lines(&client.ask(target, it).answers));
    assert_eq!(resolved.concat(), wanted);
    assert_eq!(lines(&client.ask(target, RecordType::ANY).answers), wanted);
}

#[test]
fn srv_record_has_one_target_with_both_addresses() {
    let name = "web.service.consul";
    let of_node = TestClient::new(dual_node().service("web", 80));
    check_srv(&of_node, name, 80, "foo.node.dc1.consul.", &["A 10.0.0.3", "AAAA fd00::3"]);

    let ipv4 = TestClient::new(web("10.0.0.5", "lan_ipv6", "fd00::5", 80));
    check_srv(&ipv4, name, 80, PAIR, &["A 10.0.0.5", "AAAA fd00::5"]);

    let ipv6 = TestClient::new(web("fd00::5", "lan_ipv4", "10.0.0.5", 0));
    check_srv(&ipv6, name, 80, PAIR, &["AAAA fd00::5", "A 10.0.0.5"]);
}

#[test]
fn different_ports_leave_the_family_of_the_plain_address() {
    let name = "web.service.consul";
    let ipv4 = TestClient::new(web("10.0.0.5", "lan_ipv6", "fd00::5", 81));
    check_srv(&ipv4, name, 80, "0a000005.addr.dc1.consul.", &["A 10.0.0.5"]);
    check(&ipv4, "web.service.consul AAAA", &["ok", "an web.service.consul. 0 AAAA fd00::5"]);

    let ipv6 = TestClient::new(web("fd00::5", "lan_ipv4", "10.0.0.5", 81));
    check_srv(&ipv6, name, 80, &PAIR[8..], &["AAAA fd00::5"]);
}

#[test]
fn alias_of_a_node_leads_to_both_of_its_addresses() {
    let client = TestClient::new(dual_node().service("web", 80).at("foo.node.consul"));
    let found = lines(&client.ask("web.service.consul", RecordType::A).answers);
    assert!(found.contains(&"foo.node.consul. 0 A 10.0.0.3".to_owned()), "{found:?}");

    check_srv(
        &client,
        "web.service.consul",
        80,
        "foo.node.consul.",
        &["A 10.0.0.3", "AAAA fd00::3"],
    );
}

#[test]
fn other_datacenter_gets_no_local_address_of_the_second_family() {
    let tags = [("lan_ipv6", "fd00::3"), ("wan", "198.51.100.3")];
    let remote = dual_node().with_node(|node| node.tagged_addresses = Some(map(tags)));
    let datacenters = BTreeMap::from([("dc2", remote.service("web", 80))]);
    let mut client = TestClient::new(Catalog { datacenters, ..Catalog::default() });
    client.zone.translate_wan_addrs = true;

    let name = "web.service.dc2.consul";
    check_srv(&client, name, 80, "c6336403.addr.dc2.consul.", &["A 198.51.100.3"]);
    check(&client, &format!("{name} AAAA"), NODATA);
    check(&client, "foo.node.dc2.consul AAAA", &["ok"]);
}
