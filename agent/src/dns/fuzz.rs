//! Properties that must hold for any packet and any name, however malformed.

use std::sync::LazyLock;

use hickory_proto::op::Message;
use model::row::Status;

use super::answer::lookup::{DnsLookup, address_label, parse};
use super::fake::{Catalog, TestClient, map, tagged};
use super::message::query::{
    DnsTransport, HEADER, NAME_MAX, ScreenedPacket, kind, reverse_address, screen,
};
use super::message::record::{DnsName, labels, wire_name};

/// The catalog that answers are built from. It contains services with many instances, host names
/// that refer to each other, tagged addresses, and metadata.
static CATALOG: LazyLock<Catalog> = LazyLock::new(|| {
    let catalog = (0..40).fold(Catalog::default(), |catalog, i| {
        let catalog = catalog.node(&format!("n{i}"), &format!("10.1.2.{i}")).service("web", i);
        if i % 3 == 0 { catalog.at(&format!("2001:db8::{i}")) } else { catalog }
    });
    let text = "x".repeat(300);
    let tags = map([("lan_ipv4", "10.0.0.4"), ("lan_ipv6", "2001:db8::4"), ("wan", "1.2.3.4")]);
    let catalog = catalog
        .node("foo", "10.1.2.3")
        .with_node(|node| {
            node.meta = Some(map([("a", "b"), ("rfc1035-c", &text), ("d", &text)]));
            node.tagged_addresses = Some(tags);
        })
        .service("consul", 8300)
        .service("db", 1)
        .tag("v1")
        .at("web.service.consul")
        .check(Status::Warning)
        .service("a", 1)
        .at("b.service.consul")
        .service("b", 1)
        .at("a.service.consul")
        .with(|service| {
            service.tagged_addresses.insert("wan".into(), tagged("198.18.0.1", 80));
        })
        .node("ext", "db.service.consul")
        .service("ext", 9)
        .service("out", 9)
        .at("www.example.com");
    let queries = [("db", ["db", "3s", "dc1"]), ("web", ["web", "", "dc2"])].into();
    Catalog { queries, ..catalog }
});

/// Answers a packet. The first byte selects the transport and settings. The answer must be
/// readable, and must not exceed the size that the client accepts.
pub fn packet(bytes: &[u8]) {
    let Some((choice, packet)) = bytes.split_first() else { return };
    let is = |bit: u8| choice & (1 << bit) != 0;
    let mut client = TestClient::new(CATALOG.clone());
    client.transport = if is(0) { DnsTransport::Tcp } else { DnsTransport::Udp };
    client.dns.enable_truncate = is(1);
    client.dns.only_passing = is(2);
    client.dns.udp_answer_limit = if is(3) { 8 } else { 3 };
    client.dns.a_record_limit = if is(4) { 2 } else { 0 };
    client.zone.alt_domain = if is(5) { "test.consul".into() } else { String::new() };
    client.zone.translate_wan_addrs = is(6);
    client.order = is(7).then_some(7);
    let answer = client.bytes(packet);
    let screened = screen(packet);
    let Some(answer) = answer else {
        assert_eq!(screened, ScreenedPacket::Silent);
        return;
    };
    assert_eq!(answer.get(..2), packet.get(..2), "the id is repeated");
    let is_readable = Message::from_vec(&answer).is_ok();
    let (ScreenedPacket::Query(query) | ScreenedPacket::UnknownVersion(query)) = screened else {
        assert!(is_readable && answer.len() == HEADER, "a refusal is a header: {answer:?}");
        return;
    };
    assert!(is_readable, "the answer is readable: {answer:?}");
    assert_eq!(answer.get(HEADER..HEADER + query.name.len()), Some(query.name));
    let most = match client.transport {
        DnsTransport::Tcp => usize::from(u16::MAX),
        DnsTransport::Udp => query.edns.map_or(0, |edns| usize::from(edns.size)).max(512),
    };
    assert!(answer.len() <= most, "{} bytes where {most} are accepted", answer.len());
}

/// Parses a text in three ways: as a name in our domain, as the name of a reverse lookup, and as a
/// registered host name.
pub fn name(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    if let Some(wire) = wire_name(&text) {
        assert!(wire.len() <= NAME_MAX);
        let labels: Vec<&[u8]> = labels(&wire).collect();
        assert_eq!(labels.join(&b'.'), text.as_bytes(), "encoding keeps the name");
    }
    if let Some(host) = DnsName::host(&text) {
        assert!(host.labels.len() < NAME_MAX);
    }
    let lower = text.to_ascii_lowercase();
    let parts: Vec<&str> = lower.split('.').collect();
    for question_kind in [kind::A, kind::SRV] {
        if let Some(DnsLookup::Addresses(addresses)) = parse(&parts, question_kind) {
            assert_eq!(parts.first(), Some(&&*address_label(&addresses)));
        }
    }
    let parts: Vec<&[u8]> = parts.iter().map(|part| part.as_bytes()).collect();
    reverse_address(&parts);
}
