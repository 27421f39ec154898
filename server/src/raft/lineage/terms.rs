//! The terms of the entries that a server has applied, and the rule that compares two such lists (no I/O).
//!
//! A majority that returns from older disk images keeps its lineage, but forgets entries and writes other
//! ones. It may even use the same terms again. The list reveals that, also after both logs were purged.

use model::command::EnvelopeV1;
use model::wire::{self, WireKind};
use net::LineageId;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::record::short_digest;
use crate::raft::types::{LogId, log_id};

/// State version from which all servers can read the list in the stamp of a message.
pub(in crate::raft) const TERMS_STATE_VERSION: u32 = 14;

/// Maximum number of terms in a list. Each heartbeat carries the list, with about 25 bytes for each term.
const SPANS_MAX: usize = 32;

/// The row `terms` of the log's file. This format is released and must never be edited.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredTermsV1 {
    pub(crate) applied: AppliedTermsV1,
    /// The lineage in which a working majority has contradicted this log.
    pub(crate) diverged_in: Option<LineageId>,
}

/// The latest terms in which a server has applied entries, oldest first. This format is released and must
/// never be edited.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AppliedTermsV1(Vec<TermSpanV1>);

/// Entries that are known to have one term. The term may have further entries that a snapshot has skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct TermSpanV1 {
    term: u64,
    first: u64,
    last: u64,
    opening: TermOpeningV1,
}

/// What a server knows about the first command of a term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum TermOpeningV1 {
    /// A snapshot may have skipped it.
    Unknown,
    /// The term has had no command so far.
    NoCommand,
    Command(FirstCommandV1),
}

/// The first command of a term. It has the leader's time, so it tells two terms with one number apart. A
/// server never leads a term again after its restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FirstCommandV1 {
    index: u64,
    digest: u64,
    /// Its wall-clock time in Unix milliseconds. Terms can follow each other faster than seconds do.
    time_ms: u64,
}

impl AppliedTermsV1 {
    /// Records an applied entry. `command` is its content, unless it is one of Raft's own.
    pub(in crate::raft) fn on_entry(&mut self, id: LogId, command: Option<&[u8]>) {
        if let Some(span) = self.extend_to(id)
            && let (TermOpeningV1::NoCommand, Some(command)) = (span.opening, command)
        {
            span.opening = TermOpeningV1::Command(FirstCommandV1::of(id.index, command));
        }
    }

    /// Records a snapshot that ends with this entry.
    pub(in crate::raft) fn on_snapshot(&mut self, id: LogId) {
        if let Some(span) = self.extend_to(id)
            && span.opening == TermOpeningV1::NoCommand
        {
            span.opening = TermOpeningV1::Unknown;
        }
    }

    /// Returns the span that now ends with the entry, or `None` if the entry was recorded before.
    fn extend_to(&mut self, id: LogId) -> Option<&mut TermSpanV1> {
        let term = id.leader_id.term;
        let index = id.index;
        let before = self.0.last().copied();
        if before.is_some_and(|span| span.last >= index) {
            return None;
        }

        if before.is_none_or(|span| span.term != term) {
            let begins_term = before.is_some_and(|span| span.last + 1 == index);
            let opening =
                if begins_term { TermOpeningV1::NoCommand } else { TermOpeningV1::Unknown };
            self.0.drain(..self.0.len().saturating_sub(SPANS_MAX - 1));
            self.0.push(TermSpanV1 { term, first: index, last: index, opening });
        }

        let span = self.0.last_mut()?;
        span.last = index;
        Some(span)
    }

    /// Takes over the first commands that snapshots have skipped. Returns whether there were any.
    pub(super) fn learn_from(&mut self, other: &Self) -> bool {
        let mut has_learned = false;
        for span in self.0.iter_mut().filter(|span| span.opening == TermOpeningV1::Unknown) {
            if let Some((_, command)) = other.first_commands().find(|(term, _)| *term == span.term)
            {
                span.opening = TermOpeningV1::Command(command);
                has_learned = true;
            }
        }
        has_learned
    }

    /// Whether no log can have the entries of both lists.
    pub(super) fn contradicts(&self, other: &Self) -> bool {
        self.0.iter().any(|ours| other.0.iter().any(|theirs| ours.contradicts(theirs)))
    }

    /// Returns the first command of each term, where it is known.
    pub(super) fn first_commands(&self) -> impl Iterator<Item = (u64, FirstCommandV1)> {
        self.0.iter().filter_map(|span| match span.opening {
            TermOpeningV1::Command(command) => Some((span.term, command)),
            TermOpeningV1::Unknown | TermOpeningV1::NoCommand => None,
        })
    }

    /// Returns the last applied entry.
    pub(in crate::raft) fn last(&self) -> Option<LogId> {
        self.0.last().map(|span| log_id(span.term, span.last))
    }

    /// See [`crate::consensus::Consensus::rising_term`]. The maximum keeps it from falling if a leader's clock
    /// is behind that of an earlier one.
    pub(in crate::raft) fn rising_term(&self) -> Option<u64> {
        self.first_commands().map(|(term, command)| term.saturating_add(command.time_ms)).max()
    }

    /// Whether a list from another server is small enough to compare.
    pub(super) fn is_within_limits(&self) -> bool {
        self.0.len() <= SPANS_MAX
    }
}

impl StoredTermsV1 {
    /// Whether this has anything that a start could not derive from `stored` and the newest snapshot.
    pub(in crate::raft) fn adds_to(&self, stored: &Self) -> bool {
        let outline = |span: &TermSpanV1| (span.term, span.opening);
        self.diverged_in != stored.diverged_in
            || !self.applied.0.iter().map(outline).eq(stored.applied.0.iter().map(outline))
    }
}

impl TermSpanV1 {
    fn contradicts(&self, other: &Self) -> bool {
        use std::cmp::Ordering::{Equal, Greater, Less};

        // Terms never fall in a log.
        match (self.term.cmp(&other.term), self.opening, other.opening) {
            (Less, ..) => self.last >= other.first,
            (Greater, ..) => other.last >= self.first,
            (Equal, TermOpeningV1::Command(ours), TermOpeningV1::Command(theirs)) => ours != theirs,
            (Equal, ..) => false,
        }
    }
}

impl FirstCommandV1 {
    pub(super) fn of(index: u64, command: &[u8]) -> Self {
        let envelope = wire::decode::<EnvelopeV1>(WireKind::Envelope, command, command.len());
        let time_ms = envelope.map_or(0, |envelope| envelope.wall_ms);
        Self { index, digest: short_digest(Sha256::new_with_prefix(command)), time_ms }
    }

    pub(super) fn index(self) -> u64 {
        self.index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies a log in which each word is a term with its entries: `-` for one of Raft's own, or a
    /// letter for a command.
    fn applied(log: &str) -> AppliedTermsV1 {
        let mut terms = AppliedTermsV1::default();
        terms.on_entry(log_id(0, 0), None);

        let mut indexes = 1..;
        for word in log.split(' ') {
            let (term, entries) = word.split_once(':').expect("a term");
            for (entry, index) in entries.bytes().zip(&mut indexes) {
                let id = log_id(term.parse().expect("a number"), index);
                terms.on_entry(id, (entry != b'-').then_some(&[entry]));
            }
        }
        terms
    }

    #[test]
    fn only_logs_that_have_forked_contradict_each_other() {
        for (one, other, is_fork) in [
            ("1:-abc", "1:-abc", false),
            ("1:-a", "1:-abc 2:-d", false),
            ("1:-a 2:-", "1:-a 2:-b 5:-c", false),
            ("1:-abc", "1:-a 2:-", true),
            ("1:-a 5:-bc", "1:-a 2:-x", true),
            ("1:-a 2:-bc", "1:-a 2:-xyz", true),
            ("1:-a 2:-b", "1:-a 2:--b", true),
            ("1:-a 2:-b 4:-c", "1:-a 2:-x 4:-c", true),
        ] {
            assert_eq!(applied(one).contradicts(&applied(other)), is_fork, "{one} and {other}");
            assert_eq!(applied(other).contradicts(&applied(one)), is_fork, "{other} and {one}");
        }
    }

    #[test]
    fn a_command_after_a_snapshot_is_not_taken_for_the_first_of_its_term() {
        let whole = applied("1:-a 2:-bcde");
        for before in ["1:-", "1:-a", "1:-a 2:-"] {
            let mut skipping = applied(before);
            skipping.on_snapshot(log_id(2, 4));
            skipping.on_entry(log_id(2, 5), Some(b"c"));
            assert!(!skipping.contradicts(&whole), "{before}");

            assert!(skipping.learn_from(&whole) && !skipping.learn_from(&whole));
            assert!(skipping.contradicts(&applied("1:-a 2:-xcde")), "{before}");
        }
    }

    #[test]
    fn a_replay_changes_nothing_and_old_terms_are_dropped() {
        let mut terms = applied("1:-a 2:-bc");
        terms.on_snapshot(log_id(1, 2));
        terms.on_entry(log_id(2, 3), None);
        assert_eq!(terms, applied("1:-a 2:-bc"));

        (6..100).for_each(|index| terms.on_entry(log_id(index, index), None));
        assert_eq!((terms.0.len(), terms.last()), (SPANS_MAX, Some(log_id(99, 99))));
    }

    #[test]
    fn stored_terms_keep_their_bytes() {
        let command = FirstCommandV1 { index: 4, digest: 5, time_ms: 6 };
        let openings =
            [TermOpeningV1::Unknown, TermOpeningV1::NoCommand, TermOpeningV1::Command(command)];
        let spans = openings.map(|opening| TermSpanV1 { term: 1, first: 2, last: 3, opening });
        let stored = StoredTermsV1 {
            applied: AppliedTermsV1(spans.into()),
            diverged_in: Some(LineageId(7)),
        };

        let recorded = [4, 1, 3, 1, 2, 3, 0, 1, 2, 3, 1, 1, 2, 3, 2, 4, 5, 6, 1, 7];
        assert_eq!(wire::encode(WireKind::RaftRecord, &stored), recorded);
    }
}
