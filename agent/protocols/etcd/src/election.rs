//! The services Lock and Election.
//!
//! Each candidate has the key `NAME/LEASE`, and the oldest key wins. Go's client library does the
//! same with plain keys, so its locks and these exclude each other. A candidate waits only for the
//! key before its own, so a release wakes one call.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use adapter::grpc::GrpcCode;
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use model::LogIndex;
use model::history::{ChangeBatch, ChangesRead, RowChange, TopicV1};
use model::range::{
    ComparedFieldV1, ComparisonV1, IndexBoundsV1, KeyRangeV1, PutLeaseV1, RangeContentV1,
    RangeDeleteV1, RangePutV1, RangeReadV1, RangeRejectionV1, RangeRowsV1, RangeStepV1,
    RangeTxnOutcomeV1, RangeTxnV1, RelationV1, SortFieldV1, StepResultV1,
};
use model::row::KvV1;
use model::rpc::{Consistency, Request};

use crate::call::{CallContext, MessageStream};
use crate::error::{EtcdError, EtcdResult, typed};
use crate::messages::{
    self, CampaignRequest, CampaignResponse, HeaderResponse, KeyValue, LeaderKey, LeaderRequest,
    LeaderResponse, LeaseGrantRequest, LockRequest, LockResponse, ProclaimRequest, UnlockRequest,
};
use crate::{kv, lease};

/// TTL of the lease that a candidate without one gets, in seconds. Nothing renews it.
const OWN_LEASE_TTL: i64 = 60;

/// Time after which a waiting call asks the servers again, in milliseconds.
const WAIT_MS: u64 = 60_000;

const NO_LEADER: EtcdError = EtcdError::fixed(GrpcCode::Unknown, "election: no leader");
const NOT_LEADER: EtcdError = EtcdError::fixed(GrpcCode::Unknown, "election: not leader");
const NO_LEADER_KEY: EtcdError =
    EtcdError::fixed(GrpcCode::Unknown, "\"leader\" field must be provided");
const EXPIRED: EtcdError = EtcdError::fixed(GrpcCode::Unknown, "mutex: session is expired");

pub(crate) async fn lock(call: CallContext, request: LockRequest) -> EtcdResult<LockResponse> {
    let (revision, own) = win(&call, request.name, request.lease, None).await?;
    Ok(LockResponse { header: call.header(revision), key: own.key })
}

pub(crate) async fn unlock(
    call: CallContext,
    request: UnlockRequest,
) -> EtcdResult<HeaderResponse> {
    let outcome = run(&call, RangeTxnV1::of(delete(request.key))).await?;
    Ok(HeaderResponse { header: call.header(outcome.revision) })
}

pub(crate) async fn campaign(
    call: CallContext,
    request: CampaignRequest,
) -> EtcdResult<CampaignResponse> {
    let (revision, own) = win(&call, request.name, request.lease, Some(request.value)).await?;
    Ok(CampaignResponse { header: call.header(revision), leader: Some(own) })
}

pub(crate) async fn proclaim(
    call: CallContext,
    request: ProclaimRequest,
) -> EtcdResult<HeaderResponse> {
    let own = request.leader.ok_or(NO_LEADER_KEY)?;
    let outcome = run(&call, while_candidate(&own, vec![put(&own, request.value)])).await?;
    let response = HeaderResponse { header: call.header(outcome.revision) };
    if outcome.succeeded { Ok(response) } else { Err(NOT_LEADER) }
}

pub(crate) async fn resign(
    call: CallContext,
    request: ProclaimRequest,
) -> EtcdResult<HeaderResponse> {
    let own = request.leader.ok_or(NO_LEADER_KEY)?;
    let outcome = run(&call, while_candidate(&own, vec![delete(own.key.clone())])).await?;
    Ok(HeaderResponse { header: call.header(outcome.revision) })
}

pub(crate) async fn leader(
    call: CallContext,
    request: LeaderRequest,
) -> EtcdResult<LeaderResponse> {
    let oldest = RangeReadV1 { limit: 1, ..by_age(candidates(&request.name)) };
    let found = last_rows(run(&call, RangeTxnV1::of(RangeStepV1::Read(oldest))).await?)?;
    let row = found.rows.first().ok_or(NO_LEADER)?;
    Ok(LeaderResponse { header: call.header(found.revision), kv: Some(KeyValue::from(&**row)) })
}

/// Sends the leader, each of its values, and each next leader.
pub(crate) fn observe(
    call: CallContext,
    requests: MessageStream<LeaderRequest>,
) -> MessageStream<LeaderResponse> {
    let observed = requests.take(1).map_ok(move |request| {
        let start = (call.clone(), candidates(&request.name), ElectionState::default());
        stream::try_unfold(start, |(call, range, mut state)| async move {
            let (revision, row) = next_leader(&call, &range, &mut state).await?;
            let kv = Some(KeyValue::from(&*row));
            let response = LeaderResponse { header: call.header(revision), kv };
            EtcdResult::Ok(Some((response, (call, range, state))))
        })
    });
    observed.try_flatten().boxed()
}

/// Creates the key of a candidate unless it exists, and waits until it is the oldest one. Returns
/// the revision at which it was.
async fn win(
    call: &CallContext,
    name: Bytes,
    mut lease: i64,
    value: Option<Bytes>,
) -> EtcdResult<(LogIndex, LeaderKey)> {
    if lease == 0 {
        let request = LeaseGrantRequest { ttl: OWN_LEASE_TTL, id: 0 };
        lease = lease::grant(call.clone(), request).await?.id;
    }
    let suffix = format!("/{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs());
    let key = Bytes::from([&name[..], suffix.as_bytes()].concat());
    let mut own = LeaderKey { name, key, rev: 0, lease };
    let read_own = RangeStepV1::Read(RangeReadV1::new(KeyRangeV1::key(own.key.clone())));
    let create = vec![put(&own, value.clone().unwrap_or_default()), read_own.clone()];
    let enter = RangeTxnV1 { failure: vec![read_own], ..while_candidate(&own, create) };
    let row = last_rows(run(call, enter).await?)?.rows.pop().ok_or(EXPIRED)?;
    own.rev = messages::revision(row.create_index);
    let mut candidacy = Candidacy { call, own: Some(&own) };
    if let Some(value) = value.filter(|value| *value != row.value) {
        run(call, while_candidate(&own, vec![put(&own, value)])).await?;
    }
    let result = tokio::select! {
        result = wait_for_older(call, &own) => result,
        () = call.member.context.tasks.stopping() => Err(EtcdError::STOPPED),
    };
    // After an outage, the client can call again with its lease, and keeps its place.
    if !result.as_ref().is_err_and(|error| error.code != GrpcCode::Unavailable) {
        candidacy.own = None;
    }
    drop(candidacy);
    Ok((result?, own))
}

/// Waits until no older candidate is left.
async fn wait_for_older(call: &CallContext, own: &LeaderKey) -> EtcdResult<LogIndex> {
    let next_older = RangeStepV1::Read(RangeReadV1 {
        limit: 1,
        descending: true,
        content: RangeContentV1::KeysOnly,
        created: IndexBoundsV1 { min: 0, max: own.rev - 1 },
        ..by_age(candidates(&own.name))
    });
    loop {
        let outcome = run(call, while_candidate(own, vec![next_older.clone()])).await?;
        if !outcome.succeeded {
            return Err(EXPIRED);
        }
        let found = last_rows(outcome)?;
        let Some(older) = found.rows.first() else { return Ok(found.revision) };
        let keys = [&older.key, &own.key].map(|key| KeyRangeV1::key(key.clone()));
        changes(call, keys.into(), found.revision).await?;
    }
}

/// Deletes the key of a candidate if its client gives up.
struct Candidacy<'a> {
    call: &'a CallContext,
    /// `None` if the key is to stay.
    own: Option<&'a LeaderKey>,
}

impl Drop for Candidacy<'_> {
    fn drop(&mut self) {
        let Some(own) = self.own else { return };
        let (call, txn) = (self.call.clone(), while_candidate(own, vec![delete(own.key.clone())]));
        self.call.member.context.tasks.spawn_until_stop("etcd withdrawal", async move {
            // If this fails, the key ends with its lease.
            let _ = run(&call, txn).await;
        });
    }
}

/// The state of an election, as an observer knows it.
#[derive(Default)]
struct ElectionState {
    /// The revision of `candidates`. `None` if they must be read.
    revision: Option<LogIndex>,
    /// The candidates, oldest first.
    candidates: BTreeMap<(LogIndex, Bytes), Arc<KvV1>>,
    /// The leader that was last added to `news`.
    leader: Option<Arc<KvV1>>,
    /// The leaders and values to send, each with its revision.
    news: VecDeque<(LogIndex, Arc<KvV1>)>,
}

impl ElectionState {
    fn place(row: &KvV1) -> (LogIndex, Bytes) {
        (row.create_index, row.key.clone())
    }

    fn load(&mut self, found: RangeRowsV1) {
        self.candidates = found.rows.into_iter().map(|row| (Self::place(&row), row)).collect();
        self.revision = Some(found.revision);
        self.note_leader(found.revision);
    }

    fn apply(&mut self, batch: ChangeBatch) {
        for entry in batch.entries {
            for change in entry.changes {
                let RowChange::Key(versions) = change else { continue };
                if let Some(row) = versions.before {
                    self.candidates.remove(&Self::place(&row));
                }
                self.candidates.extend(versions.after.map(|row| (Self::place(&row), row)));
            }
            self.note_leader(entry.index);
        }
        self.revision = self.revision.max(Some(batch.complete));
    }

    fn note_leader(&mut self, revision: LogIndex) {
        let leader = self.candidates.values().next().cloned();
        if leader != self.leader {
            self.news.extend(leader.clone().map(|row| (revision, row)));
            self.leader = leader;
        }
    }
}

async fn next_leader(
    call: &CallContext,
    range: &KeyRangeV1,
    state: &mut ElectionState,
) -> EtcdResult<(LogIndex, Arc<KvV1>)> {
    loop {
        if let Some(next) = state.news.pop_front() {
            return Ok(next);
        }
        let batch = match state.revision {
            Some(revision) => changes(call, vec![range.clone()], revision).await?,
            None => None,
        };
        if let Some(batch) = batch {
            state.apply(batch);
        } else {
            let all = RangeStepV1::Read(RangeReadV1::new(range.clone()));
            state.load(last_rows(run(call, RangeTxnV1::of(all)).await?)?);
        }
    }
}

/// Waits for changes after a revision. Returns `None` if the history does not have them, so that the
/// caller must read the keys again.
async fn changes(
    call: &CallContext,
    ranges: Vec<KeyRangeV1>,
    after: LogIndex,
) -> EtcdResult<Option<ChangeBatch>> {
    let first = ChangesRead::new(TopicV1::Kv, Some(after));
    let read = ChangesRead { ranges, continues: true, needs_whole_ranges: true, ..first };
    let Request { op, min_index, wait_ms, .. } = read.into_request(WAIT_MS);
    let consistency = Consistency::Default;
    let request = Request { min_index, wait_ms, consistency, ..call.request(op) };
    match call.member.context.send(request).await.map(|reply| reply.body) {
        Ok(body) => typed(body).map(Some),
        Err(error) => match error.range_rejection() {
            Some(RangeRejectionV1::TooOld { .. }) => Ok(None),
            Some(RangeRejectionV1::HistoryOff) => {
                Ok(kv::enable_history(call).await.map(|()| None)?)
            }
            _ => Err(error.into()),
        },
    }
}

async fn run(call: &CallContext, txn: RangeTxnV1) -> EtcdResult<RangeTxnOutcomeV1> {
    kv::run(call, txn, Consistency::Consistent).await
}

/// Returns the result of the read that is the last step of a transaction.
fn last_rows(mut outcome: RangeTxnOutcomeV1) -> EtcdResult<RangeRowsV1> {
    match outcome.results.pop() {
        Some(StepResultV1::Read(found)) => Ok(found),
        _ => Err(EtcdError::UNEXPECTED_REPLY),
    }
}

/// Returns a transaction that runs steps if the key was created at `own.rev`. With 0, it must not
/// exist.
fn while_candidate(own: &LeaderKey, success: Vec<RangeStepV1>) -> RangeTxnV1 {
    let comparison = ComparisonV1 {
        range: KeyRangeV1::key(own.key.clone()),
        relation: RelationV1::Equal,
        field: ComparedFieldV1::CreateIndex(own.rev),
    };
    RangeTxnV1 { comparisons: vec![comparison], success, failure: Vec::new() }
}

fn candidates(name: &[u8]) -> KeyRangeV1 {
    KeyRangeV1::prefix([name, b"/"].concat())
}

fn by_age(range: KeyRangeV1) -> RangeReadV1 {
    RangeReadV1 { sort: SortFieldV1::CreateIndex, ..RangeReadV1::new(range) }
}

fn put(own: &LeaderKey, value: Bytes) -> RangeStepV1 {
    let lease = match own.lease {
        0 => PutLeaseV1::Keep,
        id => PutLeaseV1::Attach(id.cast_unsigned()),
    };
    RangeStepV1::Put(RangePutV1 { lease, ..RangePutV1::new(own.key.clone(), value) })
}

fn delete(key: Bytes) -> RangeStepV1 {
    RangeStepV1::Delete(RangeDeleteV1 { range: KeyRangeV1::key(key), returns_previous: false })
}
