//! The member table: one entry for each member, this node included.
//!
//! The SWIM library has a list of members, too. Every update passes through the table first
//! (`admission`), and the library then reports which members are up or down (`notes`).

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use model::gossip::members::MemberState;
use model::gossip::tags::TagSets;
use model::text::network::IpNetwork;

use crate::members::admission::MemberAdmission;
use crate::members::entry::{MemberEntry, PeerState};
use crate::members::list::MemberList;
use crate::members::removed::RemovedMembers;
use crate::members::slots::MemberSlots;
use crate::members::swim::{State, Update};
use crate::wire::buckets::MemberSummary;
use crate::wire::identity::{Id, Incarnation, MemberSlot};
use crate::wire::record::{BriefRecord, NodeRecord};

/// Digest of the live members. Tables with the same live members have equal digests, in whatever
/// order the members were added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct MembersDigest {
    /// Number of live members.
    pub(crate) live: u32,
    /// The combined hash of all live members: XOR of the hashes of (node, generation, record
    /// version).
    pub(crate) hash: u64,
}

impl MembersDigest {
    /// Encodes the digest in the format in which acks contain it.
    pub(crate) fn encode(&self) -> [u8; 12] {
        let mut bytes = [0; 12];
        bytes[..4].copy_from_slice(&self.live.to_be_bytes());
        bytes[4..].copy_from_slice(&self.hash.to_be_bytes());
        bytes
    }

    fn toggle(&mut self, entry: &MemberEntry, count: impl FnOnce(u32) -> u32) {
        if entry.is_live() {
            self.live = count(self.live);
            self.hash ^= entry.hash();
        }
    }
}

/// The member table. Except for [`PeerState`], entries change only through
/// [`MemberTable::update`], which keeps `digest` and `list` up to date.
#[derive(Debug)]
pub(crate) struct MemberTable {
    entries: BTreeMap<NodeId, MemberEntry>,
    slots: MemberSlots,
    digest: MembersDigest,
    /// Highest number of members that were ever live at the same time.
    most_live: u32,
    pub(super) list: MemberList,
    tag_sets: TagSets,
    /// Number of entries when the maps were last rebuilt to save memory.
    tidied: usize,
    pub(crate) removed: RemovedMembers,
    pub(super) admission: MemberAdmission,
    /// This node's current identity. This node's own entry contains the same identity.
    pub(crate) own: Id,
    own_slot: MemberSlot,
    /// This node's previous identity, if it had to take a new one since the process started.
    pub(crate) own_before: Option<Id>,
    /// Whether this node has declared itself down because it leaves. If so, a Down update about
    /// this node is true.
    pub(crate) own_down: bool,
    /// A run of this node that is later than the current run, if an update has mentioned one.
    pub(crate) superseded_by: Option<Id>,
    /// Time of the current event.
    pub(crate) now: Duration,
}

impl MemberTable {
    /// Creates a table whose only member is this node. The addresses of other members must lie in
    /// the `allowed` networks. An empty list allows all addresses.
    pub(crate) fn new(own: Id, allowed: Vec<IpNetwork>, now: Duration) -> Self {
        let own_slot = MemberSlot { index: MemberSlot::OWN, run: 0 };
        let mut table = Self {
            entries: BTreeMap::new(),
            slots: MemberSlots::default(),
            digest: MembersDigest::default(),
            most_live: 0,
            list: MemberList::default(),
            tag_sets: TagSets::default(),
            tidied: 0,
            removed: RemovedMembers::default(),
            admission: MemberAdmission::new(allowed),
            own,
            own_slot,
            own_before: None,
            own_down: false,
            superseded_by: None,
            now,
        };
        table.insert(MemberEntry::new(own, own_slot, 0, now));
        table
    }

    pub(crate) fn get(&self, node: &NodeId) -> Option<&MemberEntry> {
        self.entries.get(node)
    }

    /// Returns the entry of another member. `None` for this node.
    pub(crate) fn other(&self, node: &NodeId) -> Option<&MemberEntry> {
        self.get(node).filter(|_| *node != self.own.node)
    }

    /// Returns the other member with this hash. Datagrams name their sender by such a hash.
    pub(crate) fn by_short(&self, short: u64) -> Option<&MemberEntry> {
        self.get(self.slots.by_short(short)?)
    }

    /// Returns an entry of which only `peer` may be changed. For other changes, use
    /// [`MemberTable::update`].
    pub(super) fn entry_mut(&mut self, node: &NodeId) -> Option<&mut MemberEntry> {
        self.entries.get_mut(node)
    }

    pub(crate) fn peer_mut(&mut self, node: &NodeId) -> Option<&mut PeerState> {
        self.entry_mut(node).map(|entry| &mut entry.peer)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NodeId, &MemberEntry)> {
        self.entries.iter()
    }

    /// Returns the live members without this node, ordered by id.
    pub(crate) fn live_others(&self) -> impl Iterator<Item = &MemberEntry> {
        self.entries.values().filter(|entry| entry.is_live() && entry.id().node != self.own.node)
    }

    /// Returns the next live member after `node` in the order of ids. After the last id, the order
    /// continues with the first. Never returns `node` itself.
    pub(crate) fn live_after(&self, node: &NodeId) -> Option<&MemberEntry> {
        let behind = self.entries.range((Bound::Excluded(node), Bound::Unbounded));
        let mut round = behind.chain(self.entries.range(..node));
        round.find(|(_, entry)| entry.is_live()).map(|(_, entry)| entry)
    }

    /// Returns the live member before `node` in the order of ids. Before the first id, the order
    /// continues with the last.
    pub(crate) fn live_before(&self, node: &NodeId) -> Option<&MemberEntry> {
        let before = self.entries.range(..node).rev();
        let mut round =
            before.chain(self.entries.range((Bound::Excluded(node), Bound::Unbounded)).rev());
        round.find(|(_, entry)| entry.is_live()).map(|(_, entry)| entry)
    }

    /// Number of members, including this node and the members that are gone.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns a summary of each member. The tables of two nodes count as equal if their summaries
    /// are equal.
    pub(crate) fn summaries(&self) -> impl ExactSizeIterator<Item = MemberSummary> {
        self.entries.values().map(MemberEntry::summary)
    }

    /// Returns whether there are live members whose record (name and tags) has not arrived.
    pub(crate) fn has_nameless(&self) -> bool {
        self.list.len() < self.entries.len()
            && self.entries.values().any(|entry| entry.is_live() && entry.name().is_none())
    }

    pub(crate) fn digest(&self) -> MembersDigest {
        self.digest
    }

    /// Highest number of members that were ever live at the same time.
    pub(crate) fn most_live(&self) -> usize {
        self.most_live as usize
    }

    /// Number of members in this state.
    pub(crate) fn count(&self, state: MemberState) -> usize {
        self.entries.values().filter(|entry| entry.state() == state).count()
    }

    fn insert(&mut self, entry: MemberEntry) {
        self.digest.toggle(&entry, |live| live + 1);
        self.most_live = self.most_live.max(self.digest.live);
        self.list.add(entry.member());
        self.entries.insert(entry.id().node, entry);
    }

    pub(crate) fn remove(&mut self, node: &NodeId) {
        if let Some(entry) = self.entries.remove(node) {
            self.digest.toggle(&entry, |live| live - 1);
            self.list.remove(entry.member());
            self.slots.remove(node, entry.peer.slot);
        }
    }

    /// Changes an entry and returns the result of `change`. `None` if there is no such entry.
    pub(crate) fn update<T>(
        &mut self,
        node: &NodeId,
        change: impl FnOnce(&mut MemberEntry) -> T,
    ) -> Option<T> {
        let entry = self.entries.get_mut(node)?;
        self.digest.toggle(entry, |live| live - 1);
        let before = Arc::clone(entry.member());
        let result = change(entry);
        self.digest.toggle(entry, |live| live + 1);
        self.most_live = self.most_live.max(self.digest.live);
        self.list.replace(&before, entry.member());
        Some(result)
    }

    /// Stores the identity of a node that is new or has restarted. Returns false if the node cannot
    /// be a member, because another member has the same hash.
    pub(crate) fn register(&mut self, id: Id, incarnation: Incarnation) -> bool {
        self.register_as(id, incarnation, |_| {})
    }

    /// Like [`MemberTable::register`]. `change` completes the entry before it counts as live.
    pub(super) fn register_as(
        &mut self,
        id: Id,
        incarnation: Incarnation,
        change: impl Fn(&mut MemberEntry),
    ) -> bool {
        let now = self.now;
        let renew = |entry: &mut MemberEntry| {
            entry.start_run(id, incarnation, now);
            change(entry);
        };
        if self.update(&id.node, renew).is_some() {
            return true;
        }
        let Some(slot) = self.slots.add(id.node) else { return false };
        let mut entry = MemberEntry::new(id, slot, incarnation, now);
        change(&mut entry);
        self.insert(entry);
        true
    }

    /// Stores a record if it is newer than the known one. Returns whether the record was stored.
    pub(crate) fn set_record(&mut self, mut record: NodeRecord) -> bool {
        let newer =
            |entry: &MemberEntry| entry.name().is_none() || entry.version() < record.version;
        if !self.get(&record.node).is_some_and(newer) {
            return false;
        }
        self.tag_sets.share(&mut record.tags);
        let node = record.node;
        self.update(&node, |entry| entry.set_record(record));
        true
    }

    /// Whether several members have the same tags as this record.
    pub(crate) fn has_common_tags(&self, record: &NodeRecord) -> bool {
        self.tag_sets.is_common(&record.tags)
    }

    /// Adds the tags to a brief record, which contains only their fingerprint. `None` if this node
    /// does not know these tags.
    pub(crate) fn complete(&self, brief: BriefRecord) -> Option<NodeRecord> {
        let BriefRecord { node, version, tags, name } = brief;
        Some(NodeRecord { node, version, name, tags: self.tag_sets.find(tags, node)? })
    }

    /// Returns whether this member has shown that it knows this node's identity.
    pub(crate) fn is_known_to(&self, node: &NodeId) -> bool {
        self.get(node).is_some_and(|entry| entry.peer.knows_us)
    }

    /// Returns the slot by which the SWIM library knows this node.
    pub(crate) fn own_slot(&self) -> MemberSlot {
        self.own_slot
    }

    /// Records this node's incarnation. The SWIM library chooses the incarnation, and shows it only
    /// in the headers that it writes.
    pub(crate) fn set_own_incarnation(&mut self, incarnation: Incarnation) {
        let own = self.own.node;
        if let Some(peer) = self.peer_mut(&own) {
            peer.incarnation = incarnation;
        }
    }

    /// Sets this node's new identity. Returns the slot, which is the number by which the SWIM
    /// library knows the identity.
    pub(crate) fn set_own(&mut self, own: Id) -> MemberSlot {
        self.own_before = Some(std::mem::replace(&mut self.own, own));
        self.own_slot = self.own_slot.next();
        self.entries.values_mut().for_each(|entry| entry.peer.knows_us = false);
        self.register(own, 0);
        self.own_slot
    }

    /// Returns the identity that belongs to a slot, the number by which the SWIM library knows a
    /// member.
    pub(crate) fn id(&self, slot: MemberSlot) -> Option<Id> {
        if slot.index == MemberSlot::OWN {
            return Some(self.own);
        }
        self.get(self.slots.by_index(slot)?).map(MemberEntry::id)
    }

    /// Returns the slot by which the SWIM library knows this run. `None` if the run is not the
    /// latest one of its node.
    pub(crate) fn slot(&self, id: &Id) -> Option<MemberSlot> {
        if id.node == self.own.node {
            return (id.generation == self.own.generation).then_some(self.own_slot);
        }
        let entry = self.get(&id.node)?;
        (id.generation == entry.id().generation).then_some(entry.peer.slot)
    }

    /// Translates an update for the SWIM library. If the update is not about the latest known run
    /// of its node, returns an update that the library ignores.
    pub(crate) fn by_slot(&self, update: &Update<Id>) -> Update<MemberSlot> {
        match self.slot(update.id()) {
            Some(slot) => Update::new(slot, update.incarnation(), update.state()),
            None => Update::new(self.own_slot, 0, State::Alive),
        }
    }

    /// Frees unused sets of tags, and memory that the maps do not need.
    pub(crate) fn tidy(&mut self) {
        self.tag_sets.forget_unused();
        // Rebuild the maps to save memory. If keys were added to a B-tree in ascending order, its
        // nodes are half empty. If the tree is built at once, they are full.
        if self.entries.len() != self.tidied {
            self.tidied = self.entries.len();
            self.entries = std::mem::take(&mut self.entries).into_iter().collect();
            self.slots.tidy();
            self.list.shrink();
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use model::gossip::tags::Tags;

    use super::*;

    /// A table whose only member is this node, which has no name.
    pub(crate) fn table() -> MemberTable {
        MemberTable::new(id(255, 1), Vec::new(), Duration::ZERO)
    }

    pub(crate) fn id(node: u8, generation: u64) -> Id {
        Id::new(NodeId([node; 16]), "10.0.0.1:1".parse().expect("address"), generation)
    }

    pub(crate) fn record(node: u8, version: u64, name: &str) -> NodeRecord {
        NodeRecord { node: NodeId([node; 16]), version, name: name.into(), tags: Tags::default() }
    }

    /// Adds a live member.
    pub(crate) fn up(table: &mut MemberTable, node: u8, generation: u64) {
        assert!(table.register(id(node, generation), 0));
        table.on_up(table.now, &NodeId([node; 16]));
    }

    /// Marks a member as failed.
    pub(crate) fn down(table: &mut MemberTable, node: u8) {
        table.on_down(table.now, &NodeId([node; 16]), None);
    }

    #[test]
    fn the_digest_depends_only_on_live_members() {
        let (mut one, mut other) = (table(), table());
        for node in [1, 2, 3] {
            up(&mut one, node, 5);
            up(&mut other, 4 - node, 5);
        }
        up(&mut one, 4, 1);
        down(&mut one, 4);
        assert_eq!(one.digest(), other.digest());
        assert!(one.set_record(record(2, 7, "b")));
        assert_ne!(one.digest(), other.digest());
        assert!(other.set_record(record(2, 7, "b")) && !other.set_record(record(2, 7, "c")));
        assert_eq!(one.digest(), other.digest());
        down(&mut one, 3);
        other.remove(&NodeId([3; 16]));
        assert_eq!(one.digest(), other.digest());
        assert_eq!((one.most_live(), other.most_live()), (5, 4));
    }

    #[test]
    fn members_are_found_by_hash_and_slot_until_they_are_removed() {
        let mut table = table();
        up(&mut table, 1, 5);
        let (node, old) = (NodeId([1; 16]), table.slot(&id(1, 5)).expect("a member"));
        assert!(table.register(id(1, 6), 0));
        assert_eq!(table.slot(&id(1, 5)), None, "only the latest run has a slot");
        assert_eq!(table.id(old), Some(id(1, 6)));
        let short = crate::wire::identity::short(&node);
        assert_eq!(table.by_short(short).map(MemberEntry::id), Some(id(1, 6)));
        table.remove(&node);
        assert!(table.by_short(short).is_none() && table.id(old).is_none());
        up(&mut table, 1, 7);
        assert_ne!(table.slot(&id(1, 7)).map(|slot| slot.index), Some(old.index));
    }
}
