//! The choice of addresses, and its translation into rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::row::{NodeV1, ServiceAddressV1, ServiceV1};
use model::rpc::Instance;

use super::CallerNetwork::{Lan, Wan};
use super::*;
use crate::wan_address::{translate_borrowed, translate_instance};

/// A tag with its address and port.
type Tag = (&'static str, &'static str, u16);

const NODE: &str = "10.2.0.3";
const NODE_TAGS: [Tag; 5] = [
    ("lan_ipv4", "10.2.0.4", 0),
    ("lan_ipv6", "fd00:2::3", 0),
    ("wan", "198.51.100.3", 0),
    ("wan_ipv4", "198.51.100.4", 0),
    ("wan_ipv6", "2001:db8::3", 0),
];
const SERVICE_TAGS: [Tag; 5] = [
    ("lan_ipv4", "10.2.0.6", 81),
    ("lan_ipv6", "fd00:2::6", 82),
    ("wan", "198.51.100.5", 8080),
    ("wan_ipv4", "198.51.100.6", 8081),
    ("wan_ipv6", "2001:db8::6", 8082),
];

/// Returns an instance on port 80 with these tags, and with those that an agent fills in.
fn instance(node_tags: &[Tag], address: &'static str, service_tags: &[Tag]) -> Instance {
    let filled = ["lan", "lan_ipv4", "wan", "wan_ipv4"].map(|tag| (tag, NODE, 0));
    let tags: BTreeMap<_, _> =
        filled.iter().chain(node_tags).map(|it| (it.0.into(), it.1.into())).collect();
    let tagged_addresses = Some(tags.into_iter().collect());
    let node = NodeV1 { address: NODE.into(), tagged_addresses, ..NodeV1::default() };

    let filled: &[Tag] = match address.parse() {
        Ok(IpAddr::V4(_)) => &[("lan_ipv4", address, 80), ("wan_ipv4", address, 80)],
        Ok(IpAddr::V6(_)) => &[("lan_ipv6", address, 80), ("wan_ipv6", address, 80)],
        Err(_) => &[],
    };
    let row = |&(tag, address, port): &Tag| {
        (tag.into(), ServiceAddressV1 { address: address.into(), port })
    };
    let tags: BTreeMap<_, _> = filled.iter().chain(service_tags).map(row).collect();
    let tagged_addresses = tags.into_iter().collect();
    let service =
        ServiceV1 { address: address.into(), port: 80, tagged_addresses, ..ServiceV1::default() };

    Instance { node: Arc::new(node), service: Arc::new(service), checks: Vec::new() }
}

fn chosen(instance: &Instance, network: CallerNetwork) -> ChosenAddresses<'_> {
    choose(&instance.node, Some(&instance.service), network)
}

/// Returns address and port for IPv4 and for IPv6.
fn by_family(instance: &Instance, network: CallerNetwork) -> [Option<(&str, u16)>; 2] {
    let found = chosen(instance, network);
    [found.ipv4, found.ipv6].map(|it| it.map(|it| (it.text, it.port)))
}

fn subsets(tags: [Tag; 5]) -> impl Iterator<Item = Vec<Tag>> {
    (0..32).map(move |bits| (0..5).filter(|at| bits >> at & 1 == 1).map(|at| tags[at]).collect())
}

/// Returns the first of these tags that was given, with its address and port.
fn first(given: &[Tag], names: &[&str]) -> Option<(&'static str, u16)> {
    let tag = names.iter().find_map(|name| given.iter().find(|it| it.0 == *name))?;
    Some((tag.1, if tag.2 == 0 { 80 } else { tag.2 }))
}

/// States the rules in terms of what the user has given, which the rows do not record.
fn wanted(
    node_tags: &[Tag],
    address: &'static str,
    service_tags: &[Tag],
    network: CallerNetwork,
) -> [Option<(&'static str, u16)>; 2] {
    let sources =
        if address.is_empty() { vec![service_tags, node_tags] } else { vec![service_tags] };
    let for_wan = |given| [first(given, &["wan_ipv4", "wan"]), first(given, &["wan_ipv6"])];
    let own = sources.iter().map(|given| for_wan(given)).find(|found| *found != [None, None]);
    if let Some(own) = own.filter(|_| network == Wan) {
        return own;
    }

    // On the WAN, the tag that the agent fills in comes before one that was given for the LAN.
    let local = |given: &[Tag], plain: &'static str, tag: &str| {
        let is_of_family = !plain.is_empty() && plain.contains(':') == (tag == "lan_ipv6");
        let plain = is_of_family.then_some((plain, 80));
        let tagged = first(given, &[tag]);
        if network == Wan { plain.or(tagged) } else { tagged.or(plain) }
    };
    let found = ["lan_ipv4", "lan_ipv6"].map(|tag| {
        let of_node = local(node_tags, NODE, tag).filter(|_| address.is_empty());
        local(service_tags, address, tag).or(of_node)
    });
    if found.contains(&None) { found.map(|it| it.map(|(text, _)| (text, 80))) } else { found }
}

#[test]
fn every_combination_of_tags_gives_addresses_with_their_own_ports() {
    for node_tags in subsets(NODE_TAGS) {
        for service_tags in subsets(SERVICE_TAGS) {
            for address in ["", "10.2.0.5", "fd00:2::5"] {
                let rows = instance(&node_tags, address, &service_tags);
                let case = format!("{node_tags:?} {address:?} {service_tags:?}");
                for network in [Lan, Wan] {
                    let wanted = wanted(&node_tags, address, &service_tags, network);
                    assert_eq!(by_family(&rows, network), wanted, "{network:?} {case}");
                }

                let remote = chosen(&rows, Wan);
                let plain = if address.is_empty() { NODE } else { address };
                let main = remote.main().filter(|_| remote.is_for_wan);
                let mut translated = rows.clone();
                translate_instance(&mut translated);
                let Instance { node, service, .. } = &translated;
                let shown =
                    if service.address.is_empty() { &node.address } else { &service.address };
                let wanted = main.map_or((plain, 80), |it| (it.text, it.port));
                assert_eq!((&**shown, service.port), wanted, "{case}");

                let mut borrowed = rows.clone();
                translate_borrowed(&mut borrowed);
                assert_eq!(by_family(&borrowed, Lan), by_family(&rows, Wan), "{case}");
            }
        }
    }
}

#[test]
fn unusual_tags_give_the_address_that_was_meant() {
    let own = "10.2.0.5";
    let cases: [(&str, &[Tag], &str); 10] = [
        (own, &[("wan", "198.51.100.5", 0)], "198.51.100.5:80"),
        (own, &[("wan", "2001:db8::5", 8080)], "2001:db8::5:8080"),
        (own, &[("wan", "db.example", 8080)], "db.example:8080"),
        (own, &[("wan", "", 8080)], "10.2.0.5:8080"),
        (own, &[("wan", "", 8080), ("wan_ipv4", "198.51.100.5", 0)], "198.51.100.5:8080"),
        (own, &[("wan_ipv4", own, 8080)], "10.2.0.5:8080"),
        (own, &[("lan_ipv4", own, 79), ("wan_ipv4", own, 79)], "10.2.0.5:80"),
        ("fd00::5", &[("wan", "198.51.100.5", 1), ("wan_ipv6", "2001:db8::5", 2)], "2001:db8::5:2"),
        ("db.example", &[("lan_ipv6", "fd00::5", 81)], "db.example:80"),
        ("[fd00::5]", &[("lan_ipv4", own, 81)], "[fd00::5]:80"),
    ];
    for (address, tags, wanted) in cases {
        let rows = instance(&[], address, tags);
        let main = chosen(&rows, Wan).main().expect("an address");
        assert_eq!(format!("{}:{}", main.text, main.port), wanted, "{address} {tags:?}");
    }
}
