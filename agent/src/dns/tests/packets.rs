//! Invalid packets: they are rejected by the rules of Consul's DNS library, and never cause a
//! panic.

use hickory_proto::op::{Message, OpCode};
use hickory_proto::rr::RecordType;
use proptest::prelude::*;

use crate::dns::fuzz;

use super::{Catalog, TestClient, question};

fn client() -> TestClient {
    let catalog = (0..40).fold(Catalog::default().node("foo", "10.1.2.3"), |catalog, i| {
        catalog.service("web", i).at(&format!("10.0.0.{i}"))
    });
    TestClient::new(catalog.service("db", 1).at("web.service.consul").service("consul", 8300))
}

fn packet() -> Vec<u8> {
    question("web.service.consul", RecordType::A).to_vec().expect("a question")
}

/// Returns response code, opcode and length of the response.
fn screened(packet: &[u8]) -> Option<(u8, u8, usize)> {
    let bytes = client().bytes(packet)?;
    assert_eq!(&bytes[..2], &packet[..2]);
    assert_eq!(bytes[2] & 0x80, 0x80);
    Some((bytes[3] & 0xf, (bytes[2] >> 3) & 0xf, bytes.len()))
}

#[test]
fn responses_and_packets_without_a_whole_header_are_not_answered() {
    let mut response = packet();
    response[2] |= 0x80;
    assert_eq!(screened(&response), None);
    // Malformed responses must not be answered either: two servers could send each other errors
    // forever.
    assert_eq!(screened(&response[..14]), None);
    for length in 0..12 {
        assert_eq!(client().bytes(&packet()[..length]), None);
    }
}

#[test]
fn invalid_queries_are_answered_with_a_header_only() {
    for (opcode, wanted) in [(1_u8, 4), (2, 4), (5, 4), (15, 4)] {
        let mut other = packet();
        other[2] |= opcode << 3;
        assert_eq!(screened(&other), Some((wanted, opcode, 12)), "opcode {opcode}");
    }
    // Each pair is an offset in the header and the value to write there. The offsets are the low
    // bytes of the record counts: questions, answers, authorities, additionals.
    for (at, count) in [(5, 0), (5, 2), (7, 2), (9, 2), (11, 3)] {
        let mut counted = packet();
        counted[at] = count;
        assert_eq!(screened(&counted), Some((1, 0, 12)), "count {count} at {at}");
    }
    for cut in 12..packet().len() {
        assert_eq!(screened(&packet()[..cut]), Some((1, 0, 12)), "cut at {cut}");
    }
    // A compression pointer with nothing to point to, and reserved label types.
    for byte in [0xc0, 0x40, 0x80] {
        let mut odd = packet();
        odd[12] = byte;
        assert_eq!(screened(&odd), Some((1, 0, 12)));
    }
    // The pointer leads to a zero in the header, which would be the root.
    let into_header = [&packet()[..12], &[0xc0, 4, 0, 1, 0, 1]].concat();
    assert_eq!(screened(&into_header), Some((1, 0, 12)));
}

#[test]
fn notify_is_answered_like_a_query_and_the_class_is_not_examined() {
    let mut notify = question("web.service.consul", RecordType::NS);
    notify.metadata.op_code = OpCode::Notify;
    let answer = client().send(&notify);
    assert_eq!(answer.metadata.op_code, OpCode::Notify);
    assert_eq!(answer.answers.len(), 1);
    let mut chaos = packet();
    let class_at = chaos.len() - 1;
    chaos[class_at] = 3;
    let bytes = client().bytes(&chaos).expect("answered");
    let answer = Message::from_vec(&bytes).expect("readable");
    assert_eq!(answer.answers.len(), 3);
}

/// Creates a query from labels, a type, and the size in an OPT record, if there is one.
fn packet_of(labels: &[String], kind: u16, size: Option<u16>) -> Vec<u8> {
    let mut packet = vec![0x12, 0x67, 1, 0, 0, 1, 0, 0, 0, 0, 0, u8::from(size.is_some())];
    for label in labels.iter().filter(|label| !label.is_empty()) {
        packet.push(label.len() as u8);
        packet.extend_from_slice(label.as_bytes());
    }
    packet.push(0);
    packet.extend_from_slice(&kind.to_be_bytes());
    packet.extend_from_slice(&[0, 1]);
    if let Some([high, low]) = size.map(u16::to_be_bytes) {
        packet.extend_from_slice(&[0, 0, 41, high, low, 0, 0, 0, 0, 0, 0]);
    }
    packet
}

/// Generates labels that often form a name in our domain.
fn labels() -> impl Strategy<Value = Vec<String>> {
    let word = prop_oneof![
        8 => proptest::sample::select(&[
            "service", "node", "addr", "query", "connect", "virtual", "web", "db", "a", "foo", "ext",
            "out", "consul", "test", "dc1", "dc2", "dc", "v1", "_web", "_tcp", "_db", "0a010203",
            "in-addr", "ip6", "arpa", "3", "10", "Web",
            "a-label-of-63-bytes-xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx",
        ][..]).prop_map(str::to_owned),
        1 => "[a-zA-Z0-9_-]{0,8}",
    ];
    (proptest::collection::vec(word, 0..10), 0..4_u8).prop_map(|(mut labels, end)| {
        let end = match end {
            0 => &[][..],
            1 => &["test", "consul"],
            _ => &["consul"],
        };
        labels.extend(end.iter().map(|label| (*label).to_owned()));
        labels
    })
}

proptest! {
    #[test]
    fn no_packet_panics_and_every_answer_can_be_read(
        mut bytes in proptest::collection::vec(any::<u8>(), 0..600),
        header in any::<bool>(),
    ) {
        if header && bytes.len() >= 13 {
            bytes[3] &= 0x7f;
            bytes[5..13].copy_from_slice(&[0, 1, 0, 0, 0, 0, 0, 1]);
        }
        fuzz::packet(&bytes);
    }

    #[test]
    fn no_name_panics_and_no_answer_is_too_long(
        labels in labels(),
        kind in prop_oneof![Just(1_u16), Just(2), Just(6), Just(12), Just(16), Just(28), Just(33),
            Just(255), Just(252), any::<u16>()],
        size in proptest::option::of(any::<u16>()),
        choice in any::<u8>(),
        flips in proptest::collection::vec((any::<usize>(), any::<u8>()), 0..3),
    ) {
        fuzz::name(labels.join(".").as_bytes());
        let mut packet = packet_of(&labels, kind, size);
        fuzz::packet(&[&[choice], &*packet].concat());
        for (at, bits) in flips {
            let at = 12 + at % (packet.len() - 12);
            packet[at] ^= bits;
        }
        fuzz::packet(&[&[choice], &*packet].concat());
    }

    #[test]
    fn no_text_panics_as_a_name(text in "([a-z0-9_-]|\\.|\\PC){0,300}") {
        fuzz::name(text.as_bytes());
    }
}
