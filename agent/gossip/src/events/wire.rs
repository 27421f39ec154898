//! The wire format of events (README.md describes the bytes).

use std::time::Duration;

use bytes::{BufMut, Bytes};
use model::gossip::event::{EVENT_BYTES_MAX, GossipEvent, UserEvent};
use model::{EventId, Name, NodeId};

use crate::wire::{Malformed, WireReader, put_block};

/// Size of an event's header in bytes.
pub(crate) const HEADER: usize = 16 + 8 + 4 + 2;
/// Maximum size of an event without the header.
const BODY_MAX: usize = EVENT_BYTES_MAX - HEADER;

const USER: u8 = 1;
const NEW_LEADER: u8 = 2;
const COMPARE_SERVICES: u8 = 3;
const COMPARE_SERVICES_OF_NODES: u8 = 4;

/// Identifies an event by the node that sent it and its Lamport time. This pair is unique, and it
/// stays the same whatever path the event takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EventStamp {
    pub(crate) ltime: u64,
    pub(crate) node: NodeId,
}

/// An event with its header, as it is sent between members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EventFrame {
    pub(crate) stamp: EventStamp,
    /// Time since the event was sent.
    pub(crate) age: Duration,
    pub(crate) body: Bytes,
}

impl EventFrame {
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        out.put_slice(&self.stamp.node.0);
        out.put_u64(self.stamp.ltime);
        out.put_u32(u32::try_from(self.age.as_millis()).unwrap_or(u32::MAX));
        put_block(out, &self.body);
    }

    pub(crate) fn take(reader: &mut WireReader<'_>) -> Result<Self, Malformed> {
        let node = reader.node()?;
        let ltime = reader.u64()?;
        let age = Duration::from_millis(reader.u32()?.into());
        let body = Bytes::copy_from_slice(reader.block(BODY_MAX)?);
        Ok(Self { stamp: EventStamp { ltime, node }, age, body })
    }
}

/// Encodes an event. The caller must have validated the event, so that it does not exceed the
/// maximum size.
pub(crate) fn encode(event: &GossipEvent) -> Bytes {
    let mut out = Vec::with_capacity(BODY_MAX);
    match event {
        GossipEvent::User(event) => {
            out.put_u8(USER);
            out.put_slice(&event.id.0);
            put_block(&mut out, event.name.as_bytes());
            put_block(&mut out, &event.payload);
            for filter in [&event.node_filter, &event.service_filter, &event.tag_filter] {
                put_block(&mut out, filter.as_bytes());
            }
        }
        GossipEvent::NewLeader(node) => {
            out.put_u8(NEW_LEADER);
            put_block(&mut out, node.as_bytes());
        }
        GossipEvent::CompareServices(node) => {
            out.put_u8(COMPARE_SERVICES);
            put_block(&mut out, node.as_bytes());
        }
        GossipEvent::CompareServicesOfNodes(nodes) => {
            out.put_u8(COMPARE_SERVICES_OF_NODES);
            let mut names = Vec::new();
            nodes.iter().for_each(|node| put_block(&mut names, node.as_bytes()));
            put_block(&mut out, &names);
        }
    }
    out.into()
}

/// Decodes an event; `None` if its kind belongs to a later release. Such events are still relayed.
pub(crate) fn decode(bytes: &[u8]) -> Result<Option<GossipEvent>, Malformed> {
    let mut reader = WireReader(bytes);
    let event = match reader.u8()? {
        USER => {
            let mut id = [0; 16];
            id.copy_from_slice(reader.take(16)?);
            let name = reader.text(BODY_MAX)?.into();
            let payload = Bytes::copy_from_slice(reader.block(BODY_MAX)?);
            let mut filter = || reader.text(BODY_MAX).map(Name::from);
            GossipEvent::User(UserEvent {
                id: EventId(id),
                name,
                payload,
                node_filter: filter()?,
                service_filter: filter()?,
                tag_filter: filter()?,
            })
        }
        NEW_LEADER => GossipEvent::NewLeader(reader.text(BODY_MAX)?.into()),
        COMPARE_SERVICES => GossipEvent::CompareServices(reader.text(BODY_MAX)?.into()),
        COMPARE_SERVICES_OF_NODES => {
            let mut names = WireReader(reader.block(BODY_MAX)?);
            let mut nodes = Vec::new();
            while !names.is_empty() {
                nodes.push(names.text(BODY_MAX)?.into());
            }
            GossipEvent::CompareServicesOfNodes(nodes)
        }
        _ => return Ok(None),
    };
    if reader.is_empty() { Ok(Some(event)) } else { Err(Malformed) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn event() -> impl Strategy<Value = GossipEvent> {
        let text = "\\PC{0,20}".prop_map(Name::from);
        let user = (
            any::<[u8; 16]>(),
            prop::collection::vec(any::<u8>(), 0..60),
            prop::array::uniform4(text.clone()),
        );
        prop_oneof![
            user.prop_map(|(id, payload, [name, node_filter, service_filter, tag_filter])| {
                GossipEvent::User(UserEvent {
                    id: EventId(id),
                    name,
                    payload: payload.into(),
                    node_filter,
                    service_filter,
                    tag_filter,
                })
            }),
            text.clone().prop_map(GossipEvent::NewLeader),
            text.clone().prop_map(GossipEvent::CompareServices),
            prop::collection::vec(text, 0..5).prop_map(GossipEvent::CompareServicesOfNodes),
        ]
    }

    proptest! {
        #[test]
        fn events_are_decoded_and_truncated_ones_are_rejected(
            event in event(),
            node in any::<[u8; 16]>(),
            ltime in any::<u64>(),
            age in any::<u32>(),
        ) {
            let body = encode(&event);
            prop_assert_eq!(decode(&body), Ok(Some(event)));
            for cut in 0..body.len() {
                prop_assert_eq!(decode(&body[..cut]), Err(Malformed));
            }
            let stamp = EventStamp { ltime, node: NodeId(node) };
            let frame = EventFrame { stamp, age: Duration::from_millis(age.into()), body };
            let mut bytes = Vec::new();
            frame.put(&mut bytes);
            prop_assert_eq!(bytes.len(), HEADER + frame.body.len());
            let mut reader = WireReader(&bytes);
            prop_assert_eq!(EventFrame::take(&mut reader), Ok(frame));
            prop_assert!(reader.is_empty());
            prop_assert!(EventFrame::take(&mut WireReader(&bytes[..bytes.len() - 1])).is_err());
        }

        #[test]
        fn random_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..600)) {
            let _ = decode(&bytes);
            let _ = EventFrame::take(&mut WireReader(&bytes));
        }
    }

    #[test]
    fn the_largest_allowed_event_fits_into_a_frame() {
        let event = UserEvent {
            id: EventId([1; 16]),
            name: "n".into(),
            payload: vec![7; 447].into(),
            node_filter: "".into(),
            service_filter: "".into(),
            tag_filter: "".into(),
        };
        assert_eq!(event.check(), Ok(()));
        let body = encode(&GossipEvent::User(event.clone()));
        let stamp = EventStamp { ltime: 1, node: NodeId([1; 16]) };
        let mut bytes = Vec::new();
        EventFrame { stamp, age: Duration::ZERO, body }.put(&mut bytes);
        assert!(bytes.len() <= EVENT_BYTES_MAX, "{}", bytes.len());
        let frame = EventFrame::take(&mut WireReader(&bytes)).expect("within the limit");
        assert_eq!(decode(&frame.body), Ok(Some(GossipEvent::User(event))));
        assert_eq!(decode(&[9, 1, 2, 3]), Ok(None), "a kind of a later release");
    }
}
