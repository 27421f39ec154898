//! A lineage as servers store and send it, and the rules that compare two of them (no I/O).

use model::NodeId;
use net::{LineageId, LineageV1};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::raft::types::LogId;

/// A recovery raises the term by this much. Servers that were left out may have used the next terms for
/// other entries, which Raft would take for the same ones. Never change this number.
pub(in crate::raft) const RECOVERY_TERM_GAP: u64 = 1_000_000;

/// Maximum number of predecessors that a lineage names.
const PREDECESSORS_MAX: usize = 8;

/// The lineage to which a log belongs. This format is released and must never be edited.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LineageRecordV1 {
    pub(crate) lineage: LineageV1,
    /// Index of the log entry from which the cluster's first id was derived.
    pub(super) first_entry: u64,
    /// Time of the recovery in Unix milliseconds; 0 for a first lineage. It can differ between the
    /// servers that have applied the same file.
    recovered_ms: u64,
    /// The servers in `peers.json`.
    listed: Vec<NodeId>,
}

/// The row `history` of the log's file. This format is released and must never be edited.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredLineageV1 {
    /// `None` until the cluster's state version has ids.
    pub(crate) own: Option<LineageRecordV1>,
    /// A recovery that has left this server out.
    pub(crate) replaced_by: Option<LineageRecordV1>,
}

impl LineageRecordV1 {
    /// Returns the lineage that begins with this log entry. Its command has a random part.
    pub(in crate::raft) fn first(index: u64, command: &[u8]) -> Self {
        let id = id_of(Sha256::new_with_prefix(index.to_le_bytes()).chain_update(command));
        let lineage = LineageV1 { id, predecessors: Vec::new() };
        Self { lineage, first_entry: index, recovered_ms: 0, listed: Vec::new() }
    }

    pub(crate) fn id(&self) -> LineageId {
        self.lineage.id
    }

    /// Returns the id that the cluster had before its first recovery.
    pub(super) fn first_id(&self) -> LineageId {
        self.lineage.predecessors.first().copied().unwrap_or(self.id())
    }

    /// Whether this is a recovery of `other` that continues with this server.
    pub(super) fn continues_with(&self, server: NodeId, other: &Self) -> bool {
        self.descends_from(other) && self.listed.contains(&server)
    }

    /// Whether this is a later recovery of the same cluster as `other`.
    pub(super) fn replaces(&self, other: &Self) -> bool {
        let is_later = self.first_id() == other.first_id()
            && self.id() != other.id()
            && !other.descends_from(self)
            && self.recovered_ms > other.recovered_ms;
        self.descends_from(other) || is_later
    }

    fn descends_from(&self, other: &Self) -> bool {
        self.lineage.predecessors.contains(&other.id())
    }

    /// Whether a lineage from another server is small enough to store, and to send with each message.
    pub(super) fn is_within_limits(&self) -> bool {
        self.lineage.predecessors.len() <= PREDECESSORS_MAX
            && self.listed.len() <= crate::raft::encoding::SERVERS_MAX
    }
}

impl StoredLineageV1 {
    pub(in crate::raft) fn of(own: Option<LineageRecordV1>) -> Self {
        Self { own, replaced_by: None }
    }

    pub(crate) fn id(&self) -> Option<LineageId> {
        self.own.as_ref().map(LineageRecordV1::id)
    }

    /// Returns the lineage after a recovery with these servers, which are sorted. The id depends only on
    /// them and on the present id, so that all servers with the same file arrive at the same one.
    pub(in crate::raft) fn recovered(
        &self,
        listed: Vec<NodeId>,
        now_ms: u64,
    ) -> Option<LineageRecordV1> {
        let before = self.own.as_ref()?;
        let mut digest = Sha256::new_with_prefix(before.id().0.to_le_bytes());
        listed.iter().for_each(|server| digest.update(server.0));

        let mut predecessors = before.lineage.predecessors.clone();
        predecessors.push(before.id());
        if predecessors.len() > PREDECESSORS_MAX {
            predecessors.remove(1);
        }

        // This recovery must count as the latest one, even if the clock is wrong.
        let latest = self.replaced_by.as_ref().unwrap_or(before);
        Some(LineageRecordV1 {
            lineage: LineageV1 { id: id_of(digest), predecessors },
            first_entry: before.first_entry,
            recovered_ms: now_ms.max(latest.recovered_ms.saturating_add(1)),
            listed,
        })
    }
}

fn id_of(digest: Sha256) -> LineageId {
    LineageId(short_digest(digest))
}

/// Returns the first 8 bytes of a digest.
pub(super) fn short_digest(digest: Sha256) -> u64 {
    let bytes: [u8; 32] = digest.finalize().into();
    u64::from_le_bytes(std::array::from_fn(|at| bytes[at]))
}

/// Whether a log with the entry `theirs` certainly lacks the entry `applied`. Terms never fall in a log.
pub(super) fn contradicts(theirs: LogId, applied: LogId) -> bool {
    let is_too_early = theirs.index <= applied.index && theirs.leader_id > applied.leader_id;
    let is_too_late = theirs.index >= applied.index && theirs.leader_id < applied.leader_id;
    is_too_early || is_too_late
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::log_id;

    fn recovered(before: &LineageRecordV1, servers: &[u8], now_ms: u64) -> LineageRecordV1 {
        let listed = servers.iter().map(|number| NodeId([*number; 16])).collect();
        StoredLineageV1::of(Some(before.clone())).recovered(listed, now_ms).expect("it had an id")
    }

    #[test]
    fn recovery_makes_a_new_id_from_the_predecessor_and_the_servers() {
        let first = LineageRecordV1::first(2, b"a");
        let once = recovered(&first, &[1, 2], 10);

        assert_eq!(recovered(&first, &[1, 2], 99).id(), once.id());
        for other in [&first, &recovered(&first, &[1], 10), &recovered(&once, &[1, 2], 10)] {
            assert_ne!(other.id(), once.id());
        }
        assert!(once.continues_with(NodeId([2; 16]), &first));
        assert!(!once.continues_with(NodeId([3; 16]), &first));
    }

    #[test]
    fn later_recovery_replaces_all_other_lineages_of_its_cluster() {
        let first = LineageRecordV1::first(2, b"a");
        let early = recovered(&first, &[1], 10);
        let early_again = recovered(&early, &[1], 5);
        let late = recovered(&first, &[2], 20);
        let in_order = [&first, &early, &early_again, &late];

        for (one, lineage) in in_order.iter().enumerate() {
            for (other, compared) in in_order.iter().enumerate() {
                assert_eq!(lineage.replaces(compared), one > other, "{one} and {other}");
            }
        }
        let unrelated = LineageRecordV1::first(2, b"b");
        assert!(!late.replaces(&unrelated) && !unrelated.replaces(&late));
    }

    #[test]
    fn recovery_follows_the_one_that_has_left_its_server_out_despite_a_wrong_clock() {
        let first = LineageRecordV1::first(2, b"a");
        let other = recovered(&first, &[1], 1_000);
        let stored = StoredLineageV1 { own: Some(first), replaced_by: Some(other.clone()) };

        let own = stored.recovered(vec![NodeId([2; 16])], 5).expect("it had an id");
        assert!(own.replaces(&other) && !other.replaces(&own));
    }

    #[test]
    fn many_recoveries_keep_the_first_id_and_the_limit() {
        let first = LineageRecordV1::first(2, b"a");
        let last = (1..30).fold(first.clone(), |before, time| recovered(&before, &[1], time));
        assert!(last.is_within_limits() && last.first_id() == first.id());
    }

    #[test]
    fn only_entries_that_cannot_share_a_log_contradict_each_other() {
        let applied = log_id(5, 100);
        for (term, index, is_contradiction) in [
            (5, 100, false),
            (5, 90, false),
            (4, 90, false),
            (6, 101, false),
            (6, 100, true),
            (6, 90, true),
            (4, 100, true),
            (4, 110, true),
        ] {
            assert_eq!(
                contradicts(log_id(term, index), applied),
                is_contradiction,
                "{term} {index}"
            );
        }
    }

    #[test]
    fn stored_lineage_keeps_its_bytes() {
        let first = LineageRecordV1::first(2, b"a");
        let stored =
            StoredLineageV1 { replaced_by: Some(recovered(&first, &[1], 7)), own: Some(first) };
        let bytes = model::wire::encode(model::wire::WireKind::RaftRecord, &stored);
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let recorded = "04010191908da6939cd19a410002000001e1bbb7fb939f8dd99f010191908da6939cd19a41\
                        02070101010101010101010101010101010101";
        assert_eq!(hex, recorded);
    }
}
