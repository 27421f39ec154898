//! The bytes of messages.

use proptest::prelude::*;

use super::*;
use crate::offer::StatementBody;
use crate::sim::credentials;
use crate::topic::Topic;
use crate::wire::{
    self, DirectoryUpdate, MessagePart, StatementVersion, SubscribeRequest, TopicCursor,
};

/// Returns one part of each kind.
fn parts() -> Vec<MessagePart> {
    let (topic, node) = (Topic::of(web()), node_row(1));
    let (owner, version) =
        (node.id.expect("an id"), StatementVersion { generation: 1, number: 300 });
    let services = vec![local_service(1, "web", "a", Status::Passing)];
    let content = StatementBody { node: Some(node), services, ..StatementBody::default() };
    let statement = credentials(1, "w", 0, 9).statement(&topic, owner, version, &content);
    let cursor = TopicCursor { epoch: 5, sequence: 6 };
    let request = SubscribeRequest { cursor, digest: 7, missing: vec![owner] };
    let (is_current, is_complete, is_abridged) = (true, false, true);
    let statements = vec![statement.clone()];
    let update =
        DirectoryUpdate { after: 4, cursor, is_current, is_complete, is_abridged, statements };
    vec![
        MessagePart::Alarm,
        MessagePart::Stored { topic: topic.clone(), version },
        MessagePart::Ask { topic: topic.clone() },
        MessagePart::Subscribe { topic: topic.clone(), request },
        MessagePart::Unsubscribe { topic: topic.clone() },
        MessagePart::Publish { topic: topic.clone(), statement, lease_ms: 60_000 },
        MessagePart::Update { topic, update },
    ]
}

/// Agents of different releases must agree on these bytes, and on the directories of a name.
#[test]
fn the_format_does_not_change() {
    let parts = parts();
    assert_eq!(parts[0].encode(), [0, 0, 0, 3, 10, 1, 0]);
    assert_eq!(parts[1].encode(), b"\0\0\0\x14\x0a\x01\x02\0\x07default\x03web\0\x01\xac\x02");
    let all: Vec<u8> = parts.iter().flat_map(MessagePart::encode).collect();
    assert_eq!((all.len(), crate::topic::hash(&[&all])), (1_254, 9_531_216_525_323_106_564));
    let (node, message) = (model::NodeId([7; 16]), bytes::Bytes::from_static(b"hi"));
    let forward = MessagePart::Forward { to: node, message: message.clone() };
    for (kind, part) in [(7, forward), (8, MessagePart::Forwarded { from: node, message })] {
        assert_eq!(part.encode(), [&[0, 0, 0, 22, 10, 1, kind][..], &[7; 16], b"\x02hi"].concat());
    }
    assert_eq!(Topic::of(web()).position(), 0xbf13_91bd_2c91_b722);
}

#[test]
fn unknown_and_incomplete_parts_are_skipped() {
    let parts = parts();
    let mut message = vec![0, 0, 0, 4, 10, 1, 99, 1];
    message.extend(parts.iter().flat_map(MessagePart::encode));
    message.extend([0, 0, 0, 3, 10, 1]);
    assert_eq!(wire::decode(&message).collect::<Vec<_>>(), parts);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_changed_message_panics(part in 0..8_usize, changes in any::<[(prop::sample::Index, u8); 2]>()) {
        let parts = parts();
        let mut bytes = match (parts.get(part), &parts[5]) {
            (None, MessagePart::Publish { statement, .. }) => statement.content.to_vec(),
            (part, _) => part.map(MessagePart::encode).unwrap_or_default(),
        };
        for (at, byte) in changes {
            *at.get_mut(&mut bytes) = byte;
        }
        crate::fuzz::message(&bytes);
    }
}
