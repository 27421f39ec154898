//! Applies a retried write only once.
//!
//! Each process that accepts writes from clients is an *origin*. An origin gets a random id at each
//! start, and numbers its writes from 1. A write carries two numbers: its own number `seq`, which
//! is the same on every attempt, and `oldest_open`, the lowest number for which the origin still
//! awaits a response.
//!
//! For each origin the state keeps a *floor* and the outcomes of applied writes at or above it.
//!
//! | `seq` | response |
//! |---|---|
//! | at or above the floor, outcome known | the known outcome; nothing is applied |
//! | at or above the floor, no outcome | the write is applied and its outcome kept |
//! | below the floor | [`Rejection::OutcomeUnknown`]; nothing is applied |
//!
//! Each command raises the floor to its `oldest_open`. The origin has the responses to all writes
//! below this number, so a write below the floor can only be a late copy. If an origin sends no
//! command for [`ORIGIN_MS_MAX`] of cluster time, it becomes *idle*: its outcomes are dropped, and
//! its floor rises above the highest number that was ever applied for it.
//!
//! Invariant: a number at or above the floor without an outcome was never applied, because outcomes
//! are only dropped when the floor rises above them. So a write is applied at most once, however
//! late its copies arrive. A process that was silent for hours can still write, because its next
//! number is higher than every number that it has sent before. Treating `seq == oldest_open` as the
//! sign of a new write would not work: a late copy of the only open write looks the same.
//!
//! If an origin becomes idle while a write is in flight, and a higher number was applied before,
//! that write is rejected although it was never applied. The state cannot distinguish this write
//! from one that was applied.
//!
//! An idle origin costs a few dozen bytes. If there are more than [`ORIGINS_MAX`] origins, the one
//! that has been idle longest is forgotten entirely. A copy of one of its writes could then be
//! applied again, but only if [`ORIGINS_MAX`] newer origins have sent writes before the copy
//! arrives. If [`ORIGINS_MAX`] origins have all sent writes during the last minute, the writes of
//! any further origin are rejected.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::NodeId;
use model::command::{OPEN_RETRIES_MAX, Outcome, Rejection, RetryV1};
use model::range::{RangeTxnOutcomeV1, StepResultV1};
use model::row::KvV1;
use model::txn::{TxnOutcomeV1, TxnResultV1};
use model::wire::{self, WireKind};
use serde::de::DeserializeOwned;

use crate::hash::encoded_content;
use crate::state::State;

/// Time in milliseconds after which an origin without new commands is idle. Measured in cluster
/// time, the timestamps of the log entries.
pub(crate) const ORIGIN_MS_MAX: u64 = 60_000;
/// Maximum number of origins (processes that send writes), including idle ones.
pub(crate) const ORIGINS_MAX: usize = 65_536;

/// Maximum size in bytes of the outcomes kept for one origin (a process that sends writes). In a
/// snapshot, an origin must fit in one block, and results of transactions could exceed the block's
/// size.
///
/// Beyond this limit, the outcome of a write is stored as "unknown", and a retry of the write gets
/// that response. Even then no write is applied twice.
pub(crate) const OUTCOME_BYTES_MAX: usize = 8 << 20;

/// Decision about a write.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RetryDecision {
    /// Apply the write: it was not applied before.
    Apply,
    /// Do not apply the write; respond with this outcome.
    Answer(Outcome),
}

/// An origin: a process that accepts writes from clients and sends them to the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WriteOrigin {
    /// Lowest sequence number of a write that may still be applied, or whose outcome is kept.
    pub(crate) floor: u64,
    /// Cluster time (timestamp in the log) of the origin's last command, in milliseconds.
    pub(crate) last_ms: u64,
    /// Outcomes at or above the floor, by sequence number.
    pub(crate) outcomes: OrdMap<u64, KeptOutcome>,
    /// Estimated size of the outcomes, in bytes.
    pub(crate) bytes: usize,
    /// True after [`ORIGIN_MS_MAX`] without a command; the outcomes have been dropped.
    pub(crate) idle: bool,
}

/// The outcome of an applied write.
///
/// The results of a transaction are kept encoded, because they are hardly ever needed again. When
/// an outcome is added or removed, [`OrdMap`] also clones some of the others. Cloning encoded
/// results takes much less time than cloning each result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum KeptOutcome {
    Done,
    Bool(bool),
    /// The results or errors of a transaction, as [`encoded_content`].
    Txn(Arc<[u8]>),
    /// The results of a transaction on ranges, as [`encoded_content`].
    RangeTxn(Arc<[u8]>),
    /// The results of the configuration centre, as [`encoded_content`].
    AppConfig(Arc<[u8]>),
    /// The outcome of a command for znodes, as [`encoded_content`].
    Znode(Arc<[u8]>),
    Undo(Arc<[u8]>),
    /// The reason for a rejection, as [`encoded_content`].
    Rejected(Arc<[u8]>),
}

impl KeptOutcome {
    /// `content` is the [`encoded_content`] of the outcome.
    pub(crate) fn new(outcome: &Outcome, content: &[u8]) -> Self {
        match outcome {
            Outcome::Done => Self::Done,
            Outcome::Bool(held) => Self::Bool(*held),
            Outcome::Txn(_) => Self::Txn(content.into()),
            Outcome::RangeTxn(_) => Self::RangeTxn(content.into()),
            Outcome::AppConfig(_) => Self::AppConfig(content.into()),
            Outcome::Znode(_) => Self::Znode(content.into()),
            Outcome::Undo(_) => Self::Undo(content.into()),
            Outcome::Rejected(_) => Self::Rejected(content.into()),
        }
    }

    pub(crate) fn outcome(&self) -> Outcome {
        match self {
            Self::Done => Outcome::Done,
            Self::Bool(held) => Outcome::Bool(*held),
            Self::Txn(content) => Outcome::Txn(decoded(content)),
            Self::RangeTxn(content) => Outcome::RangeTxn(decoded(content)),
            Self::AppConfig(content) => Outcome::AppConfig(decoded(content)),
            Self::Znode(content) => Outcome::Znode(decoded(content)),
            Self::Undo(content) => Outcome::Undo(decoded(content)),
            Self::Rejected(content) => Outcome::Rejected(decoded(content)),
        }
    }

    /// Whether the outcome has the value of a key that meets a condition.
    fn has_value(&self, is_wanted: &dyn Fn(&[u8]) -> bool) -> bool {
        let is_wanted = |row: &KvV1| !row.value.is_empty() && is_wanted(&row.key);
        match self {
            Self::Txn(content) => {
                let results = decoded::<TxnOutcomeV1>(content).unwrap_or_default();
                results.iter().any(|it| matches!(it, TxnResultV1::Kv(row) if is_wanted(row)))
            }
            Self::RangeTxn(content) => has_row(&decoded(content), &is_wanted),
            _ => false,
        }
    }

    /// Returns the [`weight`] of the outcome.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Done | Self::Bool(_) => weight_of_content(&[]),
            Self::Txn(content)
            | Self::RangeTxn(content)
            | Self::AppConfig(content)
            | Self::Znode(content)
            | Self::Undo(content)
            | Self::Rejected(content) => weight_of_content(content),
        }
    }
}

impl From<Outcome> for KeptOutcome {
    fn from(outcome: Outcome) -> Self {
        Self::new(&outcome, &encoded_content(&outcome))
    }
}

fn has_row(outcome: &RangeTxnOutcomeV1, is_wanted: &dyn Fn(&KvV1) -> bool) -> bool {
    outcome.results.iter().any(|result| match result {
        StepResultV1::Read(read) => read.rows.iter().any(|row| is_wanted(row)),
        StepResultV1::Put { previous, .. } => previous.iter().any(|row| is_wanted(row)),
        StepResultV1::Delete { previous, .. } => previous.iter().any(|row| is_wanted(row)),
        StepResultV1::Txn(nested) => has_row(nested, is_wanted),
    })
}

/// Decodes [`encoded_content`].
fn decoded<T: DeserializeOwned>(content: &[u8]) -> T {
    let decoded = wire::decode(WireKind::SnapshotBlock, content, content.len());
    decoded.expect("this process has encoded it")
}

/// Estimates the size of an outcome in a snapshot, in bytes. The estimate may be too high, but not
/// much too low.
///
/// The estimate must be the same in all releases. It decides which outcomes are kept, and all
/// servers must keep the same ones.
pub(crate) fn weight(outcome: &Outcome) -> usize {
    weight_of_content(&encoded_content(outcome))
}

fn weight_of_content(content: &[u8]) -> usize {
    const ENTRY: usize = 32;
    // The outcome's type takes one more byte.
    if content.is_empty() { ENTRY } else { ENTRY + 1 + content.len() }
}

impl State {
    /// Whether the write with this origin and number was applied successfully. Also false if its
    /// outcome is no longer kept.
    pub fn was_applied(&self, retry: &RetryV1) -> bool {
        let origin = self.retries.origins.get(&retry.origin);
        let outcome = origin.and_then(|origin| origin.outcomes.get(&retry.seq));
        outcome.is_some_and(|kept| !matches!(kept, KeptOutcome::Rejected(_)))
    }
}

/// The origins of writes, with the outcomes kept for each.
#[derive(Debug, Clone, Default)]
pub(crate) struct RetryTable {
    origins: OrdMap<NodeId, WriteOrigin>,
    /// Times at which to check whether an active origin has become idle. A new command of the
    /// origin does not update its time here, so the check may come too early, but never too late.
    due: OrdSet<(u64, NodeId)>,
    /// Idle origins, ordered by the time of their last command.
    idle: OrdSet<(u64, NodeId)>,
}

impl RetryTable {
    /// Drops the outcomes of origins that have become idle.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        while let Some((at, id)) = self.due.get_min().copied() {
            if at > now_ms {
                break;
            }
            self.due.remove(&(at, id));
            let Some(origin) = self.origins.get_mut(&id) else { continue };
            let idle_at = origin.last_ms.saturating_add(ORIGIN_MS_MAX);
            if idle_at > now_ms {
                self.due.insert((idle_at, id));
                continue;
            }
            if let Some((highest, _)) = origin.outcomes.get_max() {
                origin.floor = origin.floor.max(highest.saturating_add(1));
            }
            origin.outcomes = OrdMap::new();
            origin.bytes = 0;
            origin.idle = true;
            self.idle.insert((origin.last_ms, id));
        }
    }

    /// Decides whether to apply a write. After [`RetryDecision::Apply`], the caller must record the
    /// write's outcome, unless the write had no effect and is meant to be sent again.
    pub(crate) fn admit(&mut self, retry: &RetryV1, now_ms: u64) -> RetryDecision {
        if !self.origins.contains_key(&retry.origin) && !self.open(retry.origin, now_ms) {
            return RetryDecision::Answer(Outcome::Rejected(Rejection::TooManyOpen));
        }
        let Some(origin) = self.origins.get_mut(&retry.origin) else {
            return RetryDecision::Answer(Outcome::Rejected(Rejection::TooManyOpen));
        };
        if origin.idle {
            self.idle.remove(&(origin.last_ms, retry.origin));
            self.due.insert((now_ms.saturating_add(ORIGIN_MS_MAX), retry.origin));
            origin.idle = false;
        }
        origin.last_ms = now_ms;
        // Never raise the floor (the lowest number that may be applied) above this write, even if a
        // faulty sender claims a higher `oldest_open`.
        origin.floor = origin.floor.max(retry.oldest_open.min(retry.seq));
        while let Some(lowest) = origin.outcomes.get_min().map(|(seq, _)| *seq) {
            if lowest >= origin.floor {
                break;
            }
            if let Some(gone) = origin.outcomes.remove(&lowest) {
                origin.bytes = origin.bytes.saturating_sub(gone.bytes());
            }
        }
        if retry.seq < origin.floor {
            return RetryDecision::Answer(Outcome::Rejected(Rejection::OutcomeUnknown));
        }
        if let Some(kept) = origin.outcomes.get(&retry.seq) {
            return RetryDecision::Answer(kept.outcome());
        }
        if origin.outcomes.len() >= OPEN_RETRIES_MAX {
            return RetryDecision::Answer(Outcome::Rejected(Rejection::TooManyOpen));
        }
        RetryDecision::Apply
    }

    /// Keeps the outcome of an applied write.
    pub(crate) fn record(&mut self, retry: &RetryV1, kept: KeptOutcome) {
        if let Some(origin) = self.origins.get_mut(&retry.origin) {
            let kept = match origin.bytes.saturating_add(kept.bytes()) > OUTCOME_BYTES_MAX {
                true => Outcome::Rejected(Rejection::OutcomeUnknown).into(),
                false => kept,
            };
            origin.bytes = origin.bytes.saturating_add(kept.bytes());
            origin.outcomes.insert(retry.seq, kept);
        }
    }

    /// Replaces the outcomes that have values of some keys by "unknown", as if they had been too large.
    pub(crate) fn drop_values(&mut self, is_erased: &dyn Fn(&[u8]) -> bool) {
        let mut found = Vec::new();
        for (_, id) in &self.due {
            let outcomes = self.origins.get(id).into_iter().flat_map(|origin| &origin.outcomes);
            let erased = outcomes.filter(|(_, kept)| kept.has_value(is_erased));
            found.extend(erased.map(|(seq, _)| (*id, *seq)));
        }

        let unknown = KeptOutcome::from(Outcome::Rejected(Rejection::OutcomeUnknown));
        for (id, seq) in found {
            let Some(origin) = self.origins.get_mut(&id) else { continue };
            let freed = origin.outcomes.insert(seq, unknown.clone()).map_or(0, |it| it.bytes());
            origin.bytes = origin.bytes.saturating_sub(freed).saturating_add(unknown.bytes());
        }
    }

    fn open(&mut self, id: NodeId, now_ms: u64) -> bool {
        if self.origins.len() >= ORIGINS_MAX {
            let Some((_, oldest)) = self.idle.remove_min() else { return false };
            self.origins.remove(&oldest);
        }
        let origin = WriteOrigin {
            floor: 0,
            last_ms: now_ms,
            outcomes: OrdMap::new(),
            bytes: 0,
            idle: false,
        };
        self.load(id, origin);
        true
    }

    /// Adds an origin (a process that sends writes), either a new one or one from a snapshot.
    /// Returns the previous origin with this id.
    pub(crate) fn load(&mut self, id: NodeId, origin: WriteOrigin) -> Option<WriteOrigin> {
        if origin.idle {
            self.idle.insert((origin.last_ms, id));
        } else {
            self.due.insert((origin.last_ms.saturating_add(ORIGIN_MS_MAX), id));
        }
        self.origins.insert(id, origin)
    }

    /// Returns all origins (processes that send writes) as an O(1) copy.
    pub(crate) fn rows(&self) -> OrdMap<NodeId, WriteOrigin> {
        self.origins.clone()
    }

    pub(crate) fn verify(&self) -> Result<(), String> {
        if self.origins.len() != self.due.len() + self.idle.len() {
            return Err(format!(
                "there are {} origins, but the lists have {} active and {} idle ones",
                self.origins.len(),
                self.due.len(),
                self.idle.len()
            ));
        }
        for (id, origin) in &self.origins {
            let below = origin.outcomes.get_min().is_some_and(|(seq, _)| *seq < origin.floor);
            if below || origin.outcomes.len() > OPEN_RETRIES_MAX {
                return Err(format!("origin {id} keeps outcomes that it should not"));
            }
            let weights = origin.outcomes.values().map(|kept| weight(&kept.outcome()));
            if origin.bytes != weights.sum::<usize>() {
                return Err(format!(
                    "the outcomes of origin {id} do not have {} bytes",
                    origin.bytes
                ));
            }
            if origin.idle
                && !(origin.outcomes.is_empty() && self.idle.contains(&(origin.last_ms, *id)))
            {
                return Err(format!("origin {id} is idle, but has outcomes or is not in the list"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use model::row::NodeV1;
    use model::txn::{TxnErrorV1, TxnResultV1};

    use super::*;

    const A: NodeId = NodeId([1; 16]);

    fn retry(seq: u64, oldest_open: u64) -> RetryV1 {
        RetryV1 { origin: A, seq, oldest_open }
    }

    fn unknown() -> RetryDecision {
        RetryDecision::Answer(Outcome::Rejected(Rejection::OutcomeUnknown))
    }

    /// Sends a write to `retries` as `apply` does: admits the write and, if it must be applied,
    /// records its outcome. The outcome says whether the sequence number is even.
    fn send(retries: &mut RetryTable, now_ms: u64, seq: u64, oldest_open: u64) -> RetryDecision {
        retries.expire(now_ms);
        let decision = retries.admit(&retry(seq, oldest_open), now_ms);
        if decision == RetryDecision::Apply {
            retries.record(&retry(seq, oldest_open), Outcome::Bool(seq.is_multiple_of(2)).into());
        }
        retries.verify().expect("consistent");
        decision
    }

    #[test]
    fn a_repeated_write_gets_the_first_outcome_until_the_origin_has_received_it() {
        let mut retries = RetryTable::default();
        assert_eq!(send(&mut retries, 0, 2, 1), RetryDecision::Apply);
        assert_eq!(send(&mut retries, 1, 1, 1), RetryDecision::Apply, "out of order is fine");
        assert_eq!(send(&mut retries, 2, 2, 1), RetryDecision::Answer(Outcome::Bool(true)));
        assert_eq!(send(&mut retries, 3, 3, 3), RetryDecision::Apply, "1 and 2 are answered");
        assert_eq!(send(&mut retries, 4, 2, 1), unknown(), "a stray copy");
    }

    #[test]
    fn a_late_copy_from_an_idle_origin_is_never_applied_but_its_next_write_is() {
        let mut retries = RetryTable::default();
        assert_eq!(send(&mut retries, 0, 7, 7), RetryDecision::Apply);
        let later = ORIGIN_MS_MAX;
        // This retry carries the same numbers as a new write would. Only the raised floor shows
        // that the write was applied before.
        assert_eq!(send(&mut retries, later, 7, 7), unknown());
        assert_eq!(send(&mut retries, later, 6, 6), unknown(), "may have been applied");
        assert_eq!(send(&mut retries, later, 8, 8), RetryDecision::Apply);
        assert_eq!(send(&mut retries, later, 8, 8), RetryDecision::Answer(Outcome::Bool(true)));
        assert_eq!(send(&mut retries, 9 * later, 8, 8), unknown());
        assert_eq!(send(&mut retries, 10 * later, 9, 9), RetryDecision::Apply);
    }

    #[test]
    fn outcomes_of_active_origins_are_kept() {
        let mut retries = RetryTable::default();
        assert_eq!(send(&mut retries, 0, 1, 1), RetryDecision::Apply);
        for i in 1..10 {
            assert_eq!(send(&mut retries, i * (ORIGIN_MS_MAX - 1), 1 + i, 1), RetryDecision::Apply);
        }
        let now = 10 * (ORIGIN_MS_MAX - 1);
        assert_eq!(send(&mut retries, now, 1, 1), RetryDecision::Answer(Outcome::Bool(false)));
    }

    #[test]
    fn too_many_open_writes_are_refused_and_may_come_again() {
        let mut retries = RetryTable::default();
        let max = OPEN_RETRIES_MAX as u64;
        for seq in 1..=max {
            assert_eq!(send(&mut retries, 0, seq, 1), RetryDecision::Apply);
        }
        let refused = RetryDecision::Answer(Outcome::Rejected(Rejection::TooManyOpen));
        assert_eq!(send(&mut retries, 0, max + 1, 1), refused);
        assert_eq!(send(&mut retries, 0, max + 1, 2), RetryDecision::Apply);
    }

    #[test]
    fn a_kept_outcome_is_returned_unchanged() {
        let node = NodeV1 { name: "n".into(), id: Some(A), ..NodeV1::default() };
        for outcome in [
            Outcome::Done,
            Outcome::Bool(false),
            Outcome::Txn(Ok(vec![TxnResultV1::Node(Arc::new(node))])),
            Outcome::Txn(Err(vec![TxnErrorV1::lock_delay(1, b"k")])),
            Outcome::AppConfig(Box::default()),
            Outcome::RangeTxn(Box::default()),
            Outcome::Rejected(Rejection::SessionCheck("c".into())),
        ] {
            let kept = KeptOutcome::from(outcome.clone());
            assert_eq!((kept.bytes(), kept.outcome()), (weight(&outcome), outcome));
        }
    }

    #[test]
    fn outcomes_count_as_many_bytes_as_in_earlier_releases() {
        for outcome in [
            Outcome::Rejected(Rejection::SessionNode),
            Outcome::Rejected(Rejection::Other("x".repeat(300))),
            Outcome::Txn(Ok(Vec::new())),
            Outcome::Txn(Err(vec![TxnErrorV1::lock_delay(1, b"k")])),
        ] {
            let bytes = wire::encode(WireKind::SnapshotBlock, &outcome).len();
            assert_eq!(weight(&outcome), 32 + bytes, "{outcome:?}");
        }
        assert_eq!((weight(&Outcome::Done), weight(&Outcome::Bool(true))), (32, 32));
    }

    #[test]
    fn large_outcomes_are_kept_within_a_limit_and_never_applied_twice() {
        let text = "x".repeat(3 << 20);
        let large = Outcome::Rejected(Rejection::Other(text));
        let mut retries = RetryTable::default();
        for seq in 1..=4 {
            assert_eq!(retries.admit(&retry(seq, 1), 0), RetryDecision::Apply);
            retries.record(&retry(seq, 1), large.clone().into());
            retries.verify().expect("consistent");
        }
        assert_eq!(retries.admit(&retry(2, 1), 0), RetryDecision::Answer(large.clone()));
        assert_eq!(retries.admit(&retry(3, 1), 0), unknown());
        // Outcomes that the origin has received are dropped, which makes space.
        assert_eq!(retries.admit(&retry(5, 5), 0), RetryDecision::Apply);
        retries.record(&retry(5, 5), large.clone().into());
        assert_eq!(retries.admit(&retry(5, 5), 0), RetryDecision::Answer(large));
        retries.verify().expect("consistent");
    }

    #[test]
    fn origins_are_bounded_and_idle_ones_go_first() {
        let mut retries = RetryTable::default();
        let id = |n: usize| {
            let mut bytes = [0; 16];
            bytes[..8].copy_from_slice(&(n as u64).to_be_bytes());
            NodeId(bytes)
        };
        let write = |n| RetryV1 { origin: id(n), seq: 1, oldest_open: 1 };
        for n in 0..ORIGINS_MAX {
            assert_eq!(retries.admit(&write(n), 0), RetryDecision::Apply);
            retries.record(&write(n), Outcome::Done.into());
        }
        let refused = RetryDecision::Answer(Outcome::Rejected(Rejection::TooManyOpen));
        assert_eq!(retries.admit(&write(ORIGINS_MAX), 1), refused);
        retries.expire(ORIGIN_MS_MAX);
        assert_eq!(retries.admit(&write(ORIGINS_MAX), ORIGIN_MS_MAX), RetryDecision::Apply);
        assert_eq!(retries.rows().len(), ORIGINS_MAX);
        retries.verify().expect("consistent");
    }
}
