//! Tests of size limits, truncation and EDNS.

use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::RecordType;
use hickory_proto::rr::rdata::opt::{ClientSubnet, EdnsCode, EdnsOption};
use model::rpc::RpcError;

use crate::dns::message::query::DnsTransport;

use super::{Catalog, TestClient, ip, map, question, with_edns};

/// Creates instances of `web`, each on its own node. If `mixed`, every second one has an IPv6
/// address.
fn many(count: usize, mixed: bool) -> TestClient {
    TestClient::new((0..count).fold(Catalog::default(), |catalog, i| {
        let address = if mixed && i % 2 == 1 {
            format!("2001:db8::{i:x}")
        } else {
            format!("10.0.{}.{}", i / 250, i % 250)
        };
        catalog.node(&format!("node-{i}"), &address).service("web", 8080)
    }))
}

fn count(client: &TestClient, question: &Message) -> usize {
    client.send(question).answers.len()
}

#[test]
fn plain_datagrams_carry_the_answer_limit() {
    let mut client = many(30, false);
    for (limit, wanted) in [(0, 0), (1, 1), (3, 3), (8, 8), (30, 8)] {
        client.dns.udp_answer_limit = limit;
        for size in [None, Some(0), Some(100), Some(512)] {
            let mut asked = question("web.service.consul", RecordType::A);
            if let Some(size) = size {
                asked = with_edns(asked, 512);
                asked.edns.as_mut().expect("set above").set_max_payload(size.max(1));
            }
            assert_eq!(count(&client, &asked), wanted, "limit {limit} size {size:?}");
        }
    }
}

#[test]
fn answer_limit_counts_addresses_and_not_the_aliases_before_them() {
    let catalog = (0..9).fold(Catalog::default().node("n", "10.1.2.3"), |catalog, i| {
        catalog.service("d", i).at(&format!("10.0.0.{i}"))
    });
    let chain = [("a", "b"), ("b", "c"), ("c", "d")];
    let mut client = TestClient::new(chain.iter().fold(catalog, |catalog, (from, to)| {
        catalog.service(from, 1).at(&format!("{to}.service.consul"))
    }));
    for (limit, addresses) in [(1, 1), (3, 3), (8, 5)] {
        client.dns.udp_answer_limit = limit;
        let answers = client.ask("a.service.consul", RecordType::A).answers;
        let kinds: Vec<RecordType> = answers.iter().map(|record| record.record_type()).collect();
        assert_eq!(kinds, [vec![RecordType::CNAME; 3], vec![RecordType::A; addresses]].concat());
    }
}

#[test]
fn a_record_limit_counts_addresses_on_every_transport_but_not_srv() {
    for limit in 1..=6 {
        let mut client = many(30, false);
        client.dns.a_record_limit = limit;
        client.dns.udp_answer_limit = limit;
        let a = question("web.service.consul", RecordType::A);
        let srv = question("web.service.consul", RecordType::SRV);
        let any = question("web.service.consul", RecordType::ANY);
        for asked in [&a, &any] {
            assert_eq!(count(&client, asked), limit);
            assert_eq!(count(&client, &with_edns(asked.clone(), 8_192)), limit);
        }
        assert_eq!(count(&client, &with_edns(srv.clone(), 8_192)), 30);
        client.transport = DnsTransport::Tcp;
        assert_eq!(count(&client, &a), limit);
        assert_eq!(count(&client, &srv), 30);
    }
    let mut mixed = many(30, true);
    mixed.transport = DnsTransport::Tcp;
    for (kind, wanted) in [(RecordType::A, 15), (RecordType::AAAA, 15), (RecordType::ANY, 30)] {
        assert_eq!(count(&mixed, &question("web.service.consul", kind)), wanted);
    }
}

#[test]
fn a_datagram_is_never_larger_than_the_client_accepts() {
    let client = many(5_000, false);
    for size in [512_u16, 513, 600, 1_024, 1_232, 2_048, 4_096, 16_384, 65_535] {
        for kind in [RecordType::A, RecordType::SRV] {
            let asked = with_edns(question("web.service.consul", kind), size);
            let packet = asked.to_vec().expect("a question");
            let bytes = client.bytes(&packet).expect("answered");
            assert!(bytes.len() <= usize::from(size), "{} over {size}", bytes.len());
            let answer = Message::from_vec(&bytes).expect("readable");
            // The free space in the datagram is too small for another record.
            if size > 512 {
                assert!(bytes.len() + 200 > usize::from(size).min(65_467), "{size} {kind}");
            }
            // The additional section contains the address of each target that was kept, and nothing
            // else.
            if kind == RecordType::SRV {
                assert_eq!(answer.additionals.len(), answer.answers.len());
            }
            assert!(!answer.metadata.truncation);
            // If a client sends an OPT record and gets none back, it assumes that the server does
            // not support EDNS.
            assert_eq!(answer.edns.expect("an OPT record").max_payload(), size);
        }
    }
}

#[test]
fn as_many_instances_are_answered_as_fit() {
    let srv = |size| with_edns(question("web.service.consul", RecordType::SRV), size);
    let length = |client: &TestClient, size| {
        let packet = srv(size).to_vec().expect("a question");
        client.bytes(&packet).expect("answered").len()
    };
    for size in [600, 1_232, 4_096] {
        for instances in [2, 3, 12, 13, 20, 28, 40] {
            let client = many(instances, instances % 2 == 0);
            let kept = count(&client, &srv(size));
            assert!(length(&client, size) <= usize::from(size));
            if kept < instances {
                // In this test, an answer lists instances in catalog order, so it has the first
                // `kept` ones. A service with `kept + 1` instances therefore shows how long the
                // answer would be with one more.
                let more = length(&many(kept + 1, instances % 2 == 0), u16::MAX);
                assert!(more > usize::from(size) - 8, "{kept} of {instances} in {size}: {more}");
            }
        }
    }
}

#[test]
fn metadata_is_left_out_before_instances() {
    let text = "x".repeat(120);
    let node = |catalog: Catalog, name: &str, address: &str| {
        let meta = map([("a", &text), ("b", &text), ("c", &text)]);
        catalog.node(name, address).with_node(|node| node.meta = Some(meta)).service("web", 80)
    };
    let catalog = node(Catalog::default(), "one", "10.0.0.1");
    let one = TestClient::new(catalog.clone());
    let two = TestClient::new(node(catalog, "two", "10.0.0.2"));
    for asked in [
        question("web.service.consul", RecordType::SRV),
        with_edns(question("web.service.consul", RecordType::SRV), 700),
    ] {
        let answer = two.send(&asked);
        assert_eq!((answer.answers.len(), answer.additionals.len()), (2, 2));
        assert_eq!(answer.edns.is_some(), asked.edns.is_some());
    }
    let roomy = with_edns(question("web.service.consul", RecordType::SRV), 1_232);
    assert_eq!(two.send(&roomy).additionals.len(), 8);
    // This node has no IPv6 address, so the answer could contain only its metadata. The metadata
    // does not fit and is left out.
    let long = "x".repeat(250);
    let meta = map([("a", &long), ("b", &long), ("c", &long)]);
    let catalog =
        Catalog::default().node("big", "10.0.0.1").with_node(|node| node.meta = Some(meta));
    let answer = TestClient::new(catalog).ask("big.node.consul", RecordType::AAAA);
    assert_eq!((answer.answers.len(), answer.additionals.len()), (0, 0));
    // The metadata of a single node fits.
    let node = two.ask("one.node.consul", RecordType::A);
    assert_eq!((node.answers.len(), node.additionals.len()), (1, 3));
    assert_eq!(one.ask("web.service.consul", RecordType::SRV).additionals.len(), 4);
}

#[test]
fn the_cost_of_an_answer_does_not_grow_with_the_service() {
    let asked = with_edns(question("web.service.consul", RecordType::SRV), 1_232);
    let draws = [100, 5_000].map(|instances| {
        let client = many(instances, false);
        assert!(count(&client, &asked) > 20);
        client.draws.get()
    });
    assert!(draws[0] == draws[1] && draws[0] < 100, "{draws:?}");
}

/// Tests a service with three instances on one node and one on another.
#[test]
fn a_node_with_more_instances_comes_first_more_often() {
    let catalog = Catalog::default().node("big", "10.0.0.1");
    let catalog = (1..=3).fold(catalog, |catalog, port| catalog.service("web", port));
    let catalog = catalog.node("small", "10.0.0.2").service("web", 4);
    let mut client = TestClient::new(catalog);
    let first = |seed| {
        client.order = Some(seed);
        let answer = client.ask("web.service.consul", RecordType::A);
        assert_eq!(answer.answers.len(), 2);
        answer.answers[0].data.to_string() == "10.0.0.1"
    };
    let big = (0..1_000).map(first).filter(|big| *big).count();
    assert!((680..820).contains(&big), "{big} of 1000");
}

#[test]
fn the_truncation_bit_is_set_only_if_enabled_and_answers_are_missing() {
    let mut client = many(30, false);
    client.dns.enable_truncate = true;
    let asked = question("web.service.consul", RecordType::A);
    assert!(client.send(&asked).metadata.truncation);
    assert!(!client.send(&with_edns(asked.clone(), 4_096)).metadata.truncation);
    client.transport = DnsTransport::Tcp;
    assert!(!client.send(&asked).metadata.truncation);
    let mut few = many(3, false);
    few.dns.enable_truncate = true;
    assert!(!few.send(&asked).metadata.truncation);
}

#[test]
fn answers_over_tcp_are_limited_by_the_size_of_a_frame() {
    let mut client = many(5_000, false);
    client.transport = DnsTransport::Tcp;
    client.dns.enable_truncate = true;
    let a = client.send(&question("web.service.consul", RecordType::A));
    // Header and question take 36 bytes, each address record 16.
    assert_eq!((a.answers.len(), a.metadata.truncation), (4_092, true));
    let srv = question("web.service.consul", RecordType::SRV).to_vec().expect("a question");
    let bytes = client.bytes(&srv).expect("answered");
    assert!(bytes.len() <= 65_523);
    let srv = Message::from_vec(&bytes).expect("readable");
    assert!(srv.answers.len() <= 1_024 && srv.metadata.truncation);
}

#[test]
fn compression_can_be_turned_off() {
    let mut client = many(3, false);
    let packet = question("web.service.consul", RecordType::SRV).to_vec().expect("a question");
    let compressed = client.bytes(&packet).expect("answered");
    client.dns.disable_compression = true;
    let plain = client.bytes(&packet).expect("answered");
    assert!(plain.len() > compressed.len() + 60);
    let (plain, compressed) = (Message::from_vec(&plain), Message::from_vec(&compressed));
    let (plain, compressed) = (plain.expect("readable"), compressed.expect("readable"));
    assert_eq!(plain.answers, compressed.answers);
    assert_eq!(plain.additionals, compressed.additionals);
}

#[test]
fn a_malformed_subnet_is_a_format_error() {
    let client = many(2, false);
    // The family, the lengths of prefix and scope, and the address.
    for (option, is_echoed) in [
        (&[0, 1, 17, 0, 198, 18, 128][..], true),
        (&[0, 1, 0, 0], true),
        (&[0, 0, 0, 0], false),
        (&[0, 1, 17, 0, 198, 18], false),
        (&[0, 2, 1, 0], false),
        (&[0, 3, 0, 0], false),
    ] {
        let mut asked = with_edns(question("web.service.consul", RecordType::A), 1_232);
        let edns = asked.edns.as_mut().expect("set above");
        edns.options_mut().insert(EdnsOption::Unknown(EdnsCode::Subnet.into(), option.to_vec()));
        let answer = client.bytes(&asked.to_vec().expect("encoded")).expect("an answer");
        let echo = [&[0, 8, 0, option.len() as u8], option].concat();
        assert_eq!(answer.ends_with(&echo), is_echoed, "{option:?}");
        // RFC 7871 §7.2.1.
        let code = Message::from_vec(&answer).expect("readable").metadata.response_code;
        assert_eq!(code == ResponseCode::FormErr, !is_echoed, "{option:?}");
    }
}

#[test]
fn the_opt_record_echoes_size_subnet_and_do_bit() {
    let mut client = many(2, false);
    let mut asked = with_edns(question("web.service.consul", RecordType::A), 12_345);
    let subnet = ClientSubnet::new(ip("198.18.0.0"), 21, 0);
    let edns = asked.edns.as_mut().expect("set above");
    edns.options_mut().insert(EdnsOption::Subnet(subnet));
    edns.set_dnssec_ok(true);
    for down in [None, Some(RpcError::NoLeader)] {
        client.catalog.down = down;
        let answer = client.send(&asked).edns.expect("an OPT record");
        assert_eq!(answer.max_payload(), 12_345);
        assert!(answer.flags().dnssec_ok);
        assert_eq!(answer.version(), 0);
        let Some(EdnsOption::Subnet(echoed)) = answer.option(EdnsCode::Subnet) else {
            panic!("no subnet in {answer:?}");
        };
        assert_eq!(echoed.addr(), ip("198.18.0.0"));
        assert_eq!((echoed.source_prefix(), echoed.scope_prefix()), (21, 0));
    }
    assert!(client.ask("web.service.consul", RecordType::A).edns.is_none());

    let plain = with_edns(question("web.service.consul", RecordType::A), 1_232);
    assert!(!client.send(&plain).edns.expect("an OPT record").flags().dnssec_ok);
}

#[test]
fn unknown_version_of_edns_gets_badvers() {
    let client = many(2, false);
    for (name, version) in [("wEb.service.consul", 1), ("example.com", 255)] {
        let mut asked = with_edns(question(name, RecordType::A), 1_232);
        asked.edns.as_mut().expect("set above").set_version(version).set_dnssec_ok(true);

        let answer = client.send(&asked);
        assert_eq!(u16::from(answer.metadata.response_code), u16::from(ResponseCode::BADVERS));
        assert_eq!(answer.queries, asked.queries);
        assert!(answer.answers.is_empty() && answer.metadata.recursion_desired);

        let edns = answer.edns.expect("an OPT record");
        assert_eq!(edns.version(), 0);
        assert!(edns.flags().dnssec_ok);
    }
}
