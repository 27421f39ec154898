//! The part of a member table that one node sends in an exchange over a stream (README.md describes
//! the bytes). Each set of tags is sent only once, so that a member takes about sixty bytes.

use bytes::BufMut;
use model::NodeId;
use model::gossip::tags::Tags;

use crate::wire::buckets::DifferingBuckets;
use crate::wire::exchange::{SyncEntry, frame, put_entries, take_entries};
use crate::wire::identity::Id;
use crate::wire::record::{LeaveIntent, NAME_MAX, NodeRecord, put_tags, put_text, tags};
use crate::wire::{Malformed, WireReader};

/// Maximum number of shared tag sets. A shared set is sent once, and the entries of all members
/// with these tags refer to it. Any other member's tags are part of its own entry.
const SETS_MAX: usize = 64;
/// Index that means "the entry contains the member's tags", in place of the index of a shared tag
/// set.
const OWN_SET: u8 = u8::MAX;
/// Size of the smallest entry in bytes.
const ENTRY_MIN: usize = 31 + 2 + 1 + 4 + 1;

/// Flags for the optional parts of an entry.
mod has {
    pub(crate) const INTENT: u8 = 1;
    pub(crate) const RECORD: u8 = 2;
}

/// The part of a member table that one node sends to another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberTablePart {
    /// The sender's Lamport time.
    pub(crate) ltime: u64,
    /// The buckets (groups of members) of which this part contains all entries.
    pub(crate) buckets: DifferingBuckets,
    pub(crate) entries: Vec<SyncEntry>,
}

impl MemberTablePart {
    /// Encodes the frame's body. Entries that do not fit are sent in the next exchange.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let sets = self.sets();
        let mut out = Vec::with_capacity(1_024 + self.entries.len() * 64);
        out.put_u8(frame::SHARE);
        out.put_u64(self.ltime);
        self.buckets.put(&mut out);
        out.put_u8(u8::try_from(sets.len()).unwrap_or(OWN_SET));
        sets.iter().for_each(|set| put_tags(&mut out, set));
        put_entries(&mut out, &self.entries, |out, entry| put(out, entry, &sets));
        out
    }

    /// Returns the tag sets to share: the distinct sets in the entries, at most [`SETS_MAX`].
    fn sets(&self) -> Vec<Tags> {
        let mut sets: Vec<Tags> = Vec::new();
        for record in self.entries.iter().filter_map(|entry| entry.record.as_ref()) {
            if sets.len() == SETS_MAX {
                break;
            }
            if find(&sets, &record.node, &record.tags).is_none() {
                sets.push(record.tags.clone());
            }
        }
        sets
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = WireReader(bytes);
        if reader.u8()? != frame::SHARE {
            return Err(Malformed);
        }
        let ltime = reader.u64()?;
        let buckets = DifferingBuckets::take(&mut reader)?;
        let sets = usize::from(reader.u8()?);
        if sets > SETS_MAX {
            return Err(Malformed);
        }
        let sets = (0..sets).map(|_| tags(&mut reader)).collect::<Result<Vec<_>, _>>()?;
        let entries = take_entries(reader, ENTRY_MIN, |reader| take(reader, &sets))?;
        Ok(Self { ltime, buckets, entries })
    }
}

fn find(sets: &[Tags], node: &NodeId, tags: &Tags) -> Option<usize> {
    sets.iter().position(|set| set.of_node(*node) == *tags)
}

fn put(out: &mut Vec<u8>, entry: &SyncEntry, sets: &[Tags]) {
    entry.put_head(out);
    let intent = if entry.intent.is_some() { has::INTENT } else { 0 };
    let record = if entry.record.is_some() { has::RECORD } else { 0 };
    out.put_u8(intent | record);
    if let Some(intent) = &entry.intent {
        out.put_slice(&intent.encode());
    }
    if let Some(record) = &entry.record {
        out.put_u64(record.version);
        put_text(out, &record.name);
        match find(sets, &record.node, &record.tags).and_then(|set| u8::try_from(set).ok()) {
            Some(set) => out.put_u8(set),
            None => {
                out.put_u8(OWN_SET);
                put_tags(out, &record.tags);
            }
        }
    }
}

fn take(reader: &mut WireReader<'_>, sets: &[Tags]) -> Result<SyncEntry, Malformed> {
    let mut entry = SyncEntry::take_head(reader)?;
    let flags = reader.u8()?;
    if flags & !(has::INTENT | has::RECORD) != 0 {
        return Err(Malformed);
    }
    if flags & has::INTENT != 0 {
        let intent = LeaveIntent::decode(reader.take(LeaveIntent::LEN)?)?;
        if intent.node != entry.id.node {
            return Err(Malformed);
        }
        entry.intent = Some(intent);
    }
    if flags & has::RECORD != 0 {
        entry.record = Some(record(reader, &entry.id, sets)?);
    }
    Ok(entry)
}

fn record(reader: &mut WireReader<'_>, id: &Id, sets: &[Tags]) -> Result<NodeRecord, Malformed> {
    let version = reader.u64()?;
    let name = reader.text(NAME_MAX)?.into();
    let tags = match reader.u8()? {
        OWN_SET => tags(reader)?,
        set => sets.get(usize::from(set)).ok_or(Malformed)?.of_node(id.node),
    };
    let record = NodeRecord { node: id.node, version, name, tags };
    if record.too_large().is_some() { Err(Malformed) } else { Ok(record) }
}

#[cfg(test)]
mod tests {
    use model::gossip::members::MemberState;

    use super::*;
    use crate::wire::buckets::BucketHashes;

    fn share(count: u32, tags: impl Fn(u32, &NodeId) -> Tags) -> MemberTablePart {
        let entry = |number: u32| {
            let node = NodeId((u128::from(number) << 64 | 9).to_be_bytes());
            let id = Id::new(node, "10.0.0.1:8301".parse().expect("address"), 1_700_000_000_000);
            let left = number % 5 == 4;
            let intent =
                LeaveIntent { node, generation: 3, ltime: 4, by_itself: true, prune: false };
            SyncEntry {
                id,
                incarnation: 3,
                state: if left { MemberState::Left } else { MemberState::Alive },
                age: 77,
                intent: left.then_some(intent),
                record: (number % 7 != 6).then(|| NodeRecord {
                    node,
                    version: id.generation,
                    name: format!("web-{number}").into(),
                    tags: tags(number, &node),
                }),
            }
        };
        let buckets = BucketHashes::of(std::iter::empty(), 1).differing(std::iter::empty());
        MemberTablePart { ltime: 12, buckets, entries: (0..count).map(entry).collect() }
    }

    fn usual(node: &NodeId) -> Tags {
        let id = node.to_string();
        let tags = [("role", "node"), ("dc", "dc1"), ("id", id.as_str()), ("build", "1.21.4:abc")];
        tags.map(|(key, value)| (key.into(), value.into())).into()
    }

    #[test]
    fn shares_are_decoded_and_truncated_ones_are_rejected() {
        let many = share(300, |number, node| match number % 3 {
            0 => usual(node),
            1 => [("number".into(), number.to_string().into())].into(),
            _ => usual(&NodeId([7; 16])), // the id of another node
        });
        let bytes = many.encode();
        assert_eq!(MemberTablePart::decode(&bytes), Ok(many));
        for cut in (0..bytes.len()).step_by(7) {
            assert_eq!(MemberTablePart::decode(&bytes[..cut]), Err(Malformed), "{cut}");
        }
    }

    #[test]
    fn a_member_takes_about_sixty_bytes() {
        let bytes = share(1_000, |_, node| usual(node)).encode();
        assert!(bytes.len() < 65_000, "{}", bytes.len());
    }

    #[test]
    fn an_impossible_number_of_entries_is_refused() {
        let mut bytes = share(0, |_, node| usual(node)).encode();
        let at = bytes.len() - 4;
        bytes[at..].copy_from_slice(&60_000_u32.to_be_bytes());
        bytes.extend([0; 500]);
        assert_eq!(MemberTablePart::decode(&bytes), Err(Malformed));
    }
}
