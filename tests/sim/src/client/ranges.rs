//! Clients that behave like those of etcd. They use transactions on ranges for the same registers
//! and groups as Consul's clients, follow changes, read the past, compact, and keep leases alive.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::LogIndex;
use model::client_lease::{LeaseOp, LeaseReply, RenewalResult};
use model::history::{ChangesRead, HistoryCommandV1, HistoryModeV1, HistoryOp, TopicV1};
use model::range::{
    ComparedFieldV1, ComparisonV1, KeyRangeV1, PutLeaseV1, RangeDeleteV1, RangePutV1, RangeReadV1,
    RangeRejectionV1, RangeStepV1, RangeTxnOutcomeV1, RangeTxnV1, RelationV1, StepResultV1,
};
use model::row::{ClientKindV1, KvV1};
use model::rpc::{Body, Consistency, Op, Reply, Request};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{Client, REGISTERS, Written, group_key, register_key};
use crate::history::parse;
use crate::invariants::{Claim, TtlHolder};
use crate::linear::Event;
use crate::objects::{GROUP, GroupOp, RegisterOp};

/// Stands for the revision among the keys whose indexes must never go back.
const REVISION: Bytes = Bytes::from_static(b"the revision");
/// Maximum time in milliseconds that a stream waits for a change.
const WAIT_MS: u64 = 1_500;

fn put(key: Bytes, value: u64) -> RangeStepV1 {
    RangeStepV1::Put(RangePutV1::new(key, value.to_string()))
}

fn delete(range: KeyRangeV1) -> RangeStepV1 {
    RangeStepV1::Delete(RangeDeleteV1 { range, returns_previous: false })
}

/// Runs the steps if a key still has this modify index, or does not exist without one.
fn if_unchanged(key: Bytes, index: Option<LogIndex>, success: Vec<RangeStepV1>) -> RangeTxnV1 {
    let field = ComparedFieldV1::ModifyIndex(index.unwrap_or_default().0.cast_signed());
    let unchanged =
        ComparisonV1 { range: KeyRangeV1::key(key), relation: RelationV1::Equal, field };
    RangeTxnV1 { comparisons: vec![unchanged], success, failure: Vec::new() }
}

fn rows_of(outcome: RangeTxnOutcomeV1) -> Vec<Arc<KvV1>> {
    match outcome.results.into_iter().next() {
        Some(StepResultV1::Read(found)) => found.rows,
        _ => Vec::new(),
    }
}

fn version(row: &Arc<KvV1>) -> (u64, LogIndex) {
    (parse(&row.value).unwrap_or(0), row.modify_index)
}

impl Client {
    /// Turns the history on, with the shortest retention. Waits until the cluster has the state
    /// version for that.
    pub(crate) async fn keep_history(self) {
        let (topic, mode, age_ms_max) = (TopicV1::Kv, Some(HistoryModeV1::On), Some(10_000));
        let command = HistoryCommandV1::Configure { topic, mode, age_ms_max, bytes_max: None };
        while !matches!(self.write(HistoryOp::Write(command).into()).await.0, Written::Yes(_)) {
            sleep(Duration::from_millis(200)).await;
        }
    }

    pub(super) async fn use_ranges(&mut self) {
        match self.world.rng.below(100) {
            0..55 => self.use_register_by_range().await,
            55..85 => self.use_group_by_range().await,
            85..98 => self.read_past().await,
            _ => {
                let revision = LogIndex(self.recent_revision(40));
                self.write(HistoryOp::Write(HistoryCommandV1::Compact(revision)).into()).await;
            }
        }
    }

    async fn use_register_by_range(&mut self) {
        let number = self.world.rng.below(REGISTERS);
        let (key, value, called) = (register_key(number), self.world.value(), self.world.event());
        let (expected, index) = self.known[number as usize].unzip();
        let (op, txn) = match self.world.rng.below(100) {
            0..40 => {
                let Some(rows) = self.read_range(KeyRangeV1::key(key.clone())).await else {
                    return;
                };
                self.known[number as usize] = rows.first().map(version);
                let op = RegisterOp::Get { found: rows.first().map(|row| version(row).0) };
                let event = Event { called, returned: Some(self.world.event()), op };
                return self.world.history().register(&key, event, None);
            }
            40..55 => (RegisterOp::Set(value), RangeTxnV1::of(put(key.clone(), value))),
            55..60 => (RegisterOp::Delete, RangeTxnV1::of(delete(KeyRangeV1::key(key.clone())))),
            _ => (
                RegisterOp::Cas { expected, value, held: None },
                if_unchanged(key.clone(), index, vec![put(key.clone(), value)]),
            ),
        };
        let (written, stamp) = self.write(Op::RangeTxn(txn.into())).await;
        let Some(outcome) = self.outcome_of(written) else { return };
        let held = outcome.as_ref().map(|outcome| outcome.succeeded);
        if let Some(outcome) = outcome.filter(|it| it.succeeded && op != RegisterOp::Delete) {
            self.known[number as usize] = Some((value, outcome.revision));
        }
        let op = match op {
            RegisterOp::Cas { .. } => RegisterOp::Cas { expected, value, held },
            op => op,
        };
        let returned = held.map(|_| self.world.event());
        self.note(format_args!("{key:?} by range {op:?} [{called}..{returned:?}]"));
        self.world.history().register(&key, Event { called, returned, op }, stamp);
    }

    async fn use_group_by_range(&mut self) {
        let (range, value) = (KeyRangeV1::prefix("group/"), self.world.value());
        let (called, (expected, index)) = (self.world.event(), self.first.unzip());
        let (op, txn) = match self.world.rng.below(100) {
            0..50 => {
                let Some(rows) = self.read_range(range).await else { return };
                let find = |at| rows.iter().find(|row| row.key == group_key(at)).map(version);
                self.first = find(0);
                let op = GroupOp::Get { found: std::array::from_fn(|at| Some(find(at)?.0)) };
                let event = Event { called, returned: Some(self.world.event()), op };
                return self.world.history().group(event, None);
            }
            50..60 => (GroupOp::Clear, RangeTxnV1::of(delete(range))),
            _ => {
                let puts = (0..GROUP).map(|at| put(group_key(at), value)).collect();
                let op = GroupOp::SetIf { expected, value, held: None };
                (op, if_unchanged(group_key(0), index, puts))
            }
        };
        let (written, stamp) = self.write(Op::RangeTxn(txn.into())).await;
        let Some(outcome) = self.outcome_of(written) else { return };
        let held = outcome.map(|outcome| outcome.succeeded);
        let op = match op {
            GroupOp::SetIf { .. } => GroupOp::SetIf { expected, value, held },
            op => op,
        };
        let returned = held.map(|_| self.world.event());
        self.note(format_args!("by range {op:?} [{called}..{returned:?}]"));
        self.world.history().group(Event { called, returned, op }, stamp);
    }

    /// Returns `None` if a write had no effect, and `Some(None)` if it may have had one.
    fn outcome_of(&self, written: Written) -> Option<Option<RangeTxnOutcomeV1>> {
        match written {
            Written::Yes(Reply { body: Body::RangeTxn(outcome), .. }) => {
                self.world.history().counts.transactions += 1;
                self.report(&REVISION, LogIndex::ZERO, outcome.revision);
                Some(Some(*outcome))
            }
            Written::Yes(reply) => {
                self.world.fail(format!("a transaction on ranges was answered by {reply:?}"));
                None
            }
            Written::Lost => Some(None),
            Written::Rejected(_) | Written::No => None,
        }
    }

    /// Reads linearizably. The revision must not be below one that any client was told before.
    async fn read_range(&self, range: KeyRangeV1) -> Option<Vec<Arc<KvV1>>> {
        let (server, floor) = (self.world.any()?, self.world.history().reported(&REVISION));
        let txn = RangeTxnV1::of(RangeStepV1::Read(RangeReadV1::new(range)));
        let mut request = Request::new(Op::RangeTxn(txn.into()));
        request.consistency = Consistency::Consistent;
        let Body::RangeTxn(outcome) = self.ask(&server, request).await?.ok()?.body else {
            return None;
        };
        self.world.history().counts.reads += 1;
        self.report(&REVISION, floor, outcome.revision);
        Some(rows_of(*outcome))
    }

    /// Returns a revision that is less than `back` below the highest one that a client was told.
    fn recent_revision(&self, back: u64) -> u64 {
        let newest = self.world.history().reported(&REVISION).0;
        newest.saturating_sub(self.world.rng.below(back)).max(1)
    }

    /// Reads all registers at an earlier revision, in etcd's way or in Consul's.
    async fn read_past(&self) {
        let Some(server) = self.world.any() else { return };
        let (index, range) = (LogIndex(self.recent_revision(60)), KeyRangeV1::prefix("register/"));
        let op = if self.world.rng.below(2) == 0 {
            let read = RangeReadV1 { revision: index, ..RangeReadV1::new(range.clone()) };
            Op::RangeTxn(RangeTxnV1::of(RangeStepV1::Read(read)).into())
        } else {
            Op::AtIndex { index, op: Box::new(Op::KvList { prefix: range.start.clone() }) }
        };
        let request = Request { consistency: Consistency::Stale, ..Request::new(op) };
        let rows = match self.ask(&server, request).await {
            Some(Ok(Reply { body: Body::RangeTxn(outcome), .. })) => rows_of(*outcome),
            Some(Ok(Reply { body: Body::KvEntries(rows), .. })) => rows,
            _ => return,
        };
        self.world.invariants().streams.claim(index, Claim::Past { index, range, rows });
    }

    /// Follows the changes of some keys, or of all, and asks another server each time. Now and then
    /// it starts again in the past.
    pub(crate) async fn follow_changes(self, ranges: Vec<KeyRangeV1>) {
        let mut read = ChangesRead { ranges, ..ChangesRead::new(TopicV1::Kv, None) };
        loop {
            let Some(server) = self.world.any() else {
                sleep(Duration::from_millis(50)).await;
                continue;
            };
            if self.world.rng.below(50) == 0 {
                (read.after, read.continues) = (Some(LogIndex(self.recent_revision(60))), false);
            }
            let mut request = read.clone().into_request(WAIT_MS);
            request.consistency = Consistency::Stale;
            let answer = self.ask(&server, request).await;
            match answer.map(|answer| answer.map_err(|error| error.range_rejection())) {
                Some(Ok(Reply { body: Body::Changes(batch), .. })) => {
                    let after = read.after.unwrap_or(batch.complete);
                    let complete = batch.complete.max(after);
                    self.note(format_args!("changes {after}..={complete} at {}", server.number));
                    self.world.history().counts.streamed += batch.entries.len() as u64;
                    let (stream, ranges) = (self.number, read.ranges.clone());
                    let claim = Claim::Changes { stream, ranges, after, batch: *batch };
                    self.world.invariants().streams.claim(complete, claim);
                    (read.after, read.continues) = (Some(complete), true);
                }
                Some(Err(Some(RangeRejectionV1::TooOld { .. }))) => {
                    let claim = Claim::TooOld(read.after.take().unwrap_or_default());
                    self.world.invariants().streams.claim(server.server.state().applied(), claim);
                }
                _ => sleep(Duration::from_millis(20)).await,
            }
        }
    }

    /// Repeatedly gets a lease, attaches a key, renews the lease for a while, and lets it expire.
    pub(crate) async fn keep_leases(self, stop: CancellationToken) {
        let rng = &self.world.rng;
        while !stop.is_cancelled() {
            sleep(Duration::from_millis(100 + rng.below(900))).await;
            if self.world.is_hushed() {
                continue;
            }
            let (id, ttl_ms) = (self.world.value(), 1_000 + rng.below(2_000));
            // The shortest real time in which the TTL can pass, on the fastest clock.
            let ttl_us = ttl_ms * (1_000 - self.world.drift_ppm() / 1_000);
            let asked_us = self.world.trace.now_us();
            let grant = LeaseOp::Grant { id: Some(id), ttl_ms };
            let Written::Yes(_) = self.write(grant.into()).await.0 else { continue };
            self.told(TtlHolder::Lease(id), asked_us, ttl_us);
            let key = RangePutV1::new(format!("leased/{id}"), "");
            let key = RangeStepV1::Put(RangePutV1 { lease: PutLeaseV1::Attach(id), ..key });
            self.write(Op::RangeTxn(RangeTxnV1::of(key).into())).await;
            for _ in 0..rng.below(5) {
                // Some renewals arrive just when the lease expires.
                sleep(Duration::from_millis(ttl_ms * (1 + rng.below(4)) / 4)).await;
                let Some(server) = self.world.any() else { continue };
                let asked_us = self.world.trace.now_us();
                let renew = Request::new(LeaseOp::Renew(ClientKindV1::Etcd, vec![id]).into());
                let Some(Ok(reply)) = self.ask(&server, renew).await else { continue };
                if reply.body
                    == Body::from(LeaseReply::Renewed(vec![RenewalResult::Renewed(ttl_ms)]))
                {
                    self.world.history().counts.renewals += 1;
                    self.told(TtlHolder::Lease(id), asked_us, ttl_us);
                }
            }
        }
    }
}
