//! Reads of tables. Blocking reads wait on this server until something that they depend on changes
//! (Consul API docs, "Blocking Queries").
//!
//! | module | purpose |
//! |---|---|
//! | `appconfig` | further steps of reads of the configuration centre |
//! | `rows` | finds and filters the rows |
//! | `rounds` | confirmations and read indexes that concurrent reads share |
//! | `wakes` | statistics of wake-ups |
//! | `znodes` | reads of znodes |

mod appconfig;
pub(super) mod rounds;
mod rows;
mod timeline;
pub(super) mod wakes;
pub(super) mod znodes;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::LogIndex;
use model::history::HistoryOp;
use model::instance::InstanceOp;
use model::rpc::{Body, Consistency, Meta, Op, Reply, Request, RpcError, RpcResult};
use model::znode::ZnodeOp;
use state::{QueryResult, State, is_large, query_changed, watch_keys};
use tokio::time::{Instant, sleep};

use self::rows::{FoundRows, look, look_for};
use super::family::range;
use super::{AdmittedRequest, Endpoint, ReadConfirmation, ReadProgress};
use crate::acl::{self, AclSubject};
use crate::lists::ListContext;

/// Time without a known leader after which this server sends the waiting `stale` reads of remote
/// agents to another server. A silent leader still counts as known for a while, and the time starts
/// after that. A normal election takes less time.
pub(super) const LEADERLESS: Duration = Duration::from_millis(500);

/// The waiting reads leave a server that lags within this time. If all followers lag, the leader gets
/// all these reads, and must not get them at once. With the second that it takes to notice a lag, this
/// stays below the two seconds in which the holder of a lock must hear of its loss.
const DEPARTURE_MAX: Duration = Duration::from_millis(400);

impl Endpoint {
    /// Reads from this server's state, after the confirmation of leadership that the consistency
    /// mode requires. Checks the token only after that, so that a new leader knows which tokens its
    /// predecessor has deleted.
    ///
    /// May raise `request.min_index`. If the request moves to another server, the caller must keep
    /// the raised value.
    pub(super) async fn read(
        &self,
        request: &mut Request,
        confirm: ReadConfirmation,
        wait_end: Instant,
        progress: &mut ReadProgress,
        entered: &mut AdmittedRequest,
    ) -> RpcResult {
        match self.missing_index(&request.op) {
            None => {}
            Some(index) if znodes::is_for_sessions(&request.op) => {
                Box::pin(self.catch_up_with(index)).await?;
            }
            Some(_) => Box::pin(self.catch_up()).await?,
        }
        if request.min_index == LogIndex::ZERO {
            self.confirm(confirm).await?;
            let subject = self.authorize(request).await?;
            self.require_usual_history(request)?;
            return self.answer_now(request, subject).await;
        }
        // After this, the state has all writes from before the request. So a change can be sent
        // without another message to the leader.
        let is_confirmed_first = confirm == ReadConfirmation::AskLease;
        if is_confirmed_first {
            // After a change, all its readers return at once, and wait for the leader here.
            entered.park()?;
            self.confirm(confirm).await?;
        }
        // Without permission, fail now and not after the wait.
        self.authorize(request).await?;
        let keys = watch_keys(&request.namespace, &request.op);
        let epoch = self.parts.consensus.state().epoch();
        let asked = request.min_index;
        let losses = self.leader_losses.load(Ordering::Relaxed);
        // Register before loading the state, so that changes in between wake this read.
        let mut waiter = Some(self.parts.consensus.registry().register(&keys));
        let mut woken = false;
        loop {
            let state = self.parts.consensus.state();
            let is_large = is_large(&state, &request.namespace, &request.op);
            let found = match is_large {
                true => Box::pin(index_of_large(&state, request)).await?,
                // An agent that has a list needs only the index for now.
                false => match request
                    .known
                    .and_then(|_| query_changed(&state, &request.namespace, &request.op, &[]))
                {
                    Some(found) => found,
                    None => look(&state, request, &request.op)?,
                },
            };
            if found.missing && progress.missing {
                // As in Consul, a blocking read of a missing object waits until the object exists.
                // An increase of the table's index alone does not end the wait.
                request.min_index = request.min_index.max(found.index);
            }
            progress.missing = found.missing;
            // Restoring an archive raises every index, so it normally ends the wait. There is one
            // exception: the reader may already have the restored state's index, from a server that
            // applied the restore earlier.
            let restored = state.epoch() != epoch && found.index > asked;
            // As in Consul, a read of a prepared query that does not exist never waits.
            let unknown_query = found.missing && matches!(request.op, Op::PreparedQuery { .. });
            let news = found.index > request.min_index || restored || unknown_query;
            if !news && let Err(error) = self.may_wait(confirm, progress, losses) {
                progress.has_waited = woken;
                if woken && self.is_lagging() {
                    drop((state, found));
                    let spread = entered.resume_time().min(DEPARTURE_MAX);
                    Box::pin(sleep(self.parts.rng.jitter(spread))).await;
                }
                return Err(error);
            }
            if std::mem::take(&mut woken) {
                self.wakes.count(news);
            }
            if news || self.now() >= wait_end {
                drop(waiter);
                if !(news && is_confirmed_first) {
                    self.confirm(confirm).await?;
                }
                // The token may have been deleted during the wait, or its policies have changed.
                let subject = self.authorize(request).await?;
                // The state may have advanced while leadership was being confirmed.
                let is_current = Arc::ptr_eq(&state, &self.parts.consensus.state());
                if is_current && !is_large && rows::is_same_for(&subject, request) {
                    return self.answer(
                        request,
                        &subject,
                        FoundRows { result: found, changes: None },
                    );
                }
                drop((state, found));
                return self.answer_now(request, subject).await;
            }
            let pause = range::skip_other_changes(&mut request.op, &found.body);
            let pause_end = pause.map_or(wait_end, |pause| wait_end.min(self.now() + pause));
            drop((state, found));
            // Most wake-ups end the read. If nothing has changed for this read, it registers again
            // and repeats the check.
            let Some(parked) = waiter.take() else {
                waiter = Some(self.parts.consensus.registry().register(&keys));
                continue;
            };
            entered.park()?;
            tokio::select! {
                biased;
                () = parked => woken = true,
                () = self.parts.clock.sleep_until(pause_end) => {}
            }
        }
    }

    /// Answers from the current state.
    async fn answer_now(&self, request: &Request, subject: AclSubject) -> RpcResult {
        let (mut found, process) = (None, self.process);
        self.parts.consensus.with_state(&mut |state| {
            if !is_large(state, &request.namespace, &request.op) {
                found = Some(look_for(&ListContext { state, subject: &subject, process }, request));
            }
        });
        match found {
            Some(found) => self.answer(request, &subject, found?),
            None => Box::pin(self.answer_large(request, subject)).await,
        }
    }

    /// Answers a read of a whole table.
    async fn answer_large(&self, request: &Request, subject: AclSubject) -> RpcResult {
        let (state, own, process) = (self.parts.consensus.state(), request.clone(), self.process);
        let reading = rt::large_work(move || {
            let FoundRows { result, changes } =
                look_for(&ListContext { state: &state, subject: &subject, process }, &own)?;
            rows::filtered(&subject, &own.op, result.body, changes).map(|it| (result.index, it))
        });
        let (index, (body, filtered)) = reading.await?;
        Ok(Reply { meta: self.read_meta(index, request, filtered), body })
    }

    /// Returns the index that this server must have applied for a read, if it has not.
    fn missing_index(&self, op: &Op) -> Option<LogIndex> {
        let not_before = match op {
            Op::AtIndex { index, .. } => *index,
            Op::History(op) => match &**op {
                HistoryOp::Changes(read) => read.not_before,
                HistoryOp::Status | HistoryOp::Write(_) | HistoryOp::EnableRecent(_) => {
                    LogIndex::ZERO
                }
            },
            Op::ClientInstances(op) => match **op {
                InstanceOp::Read { not_before, .. } => not_before,
                InstanceOp::Write(..) | InstanceOp::RetiredWriteFor(_) | InstanceOp::State(..) => {
                    LogIndex::ZERO
                }
            },
            Op::Znode(op) => match &**op {
                ZnodeOp::Read(reads) => reads.not_before,
                _ => LogIndex::ZERO,
            },
            op => appconfig::file_read(op).map_or(LogIndex::ZERO, |(_, not_before)| not_before),
        };
        Some(not_before)
            .filter(|it| *it > LogIndex::ZERO && *it > self.parts.consensus.state().applied())
    }

    pub(super) async fn confirm(&self, confirm: ReadConfirmation) -> Result<(), RpcError> {
        match confirm {
            ReadConfirmation::No => Ok(()),
            ReadConfirmation::Lease if self.parts.consensus.lease_holds() => Ok(()),
            ReadConfirmation::Lease => self.rounds.lease(&self.parts).await,
            ReadConfirmation::Round => self.rounds.read_index(&self.parts).await.map(drop),
            ReadConfirmation::AskLeader | ReadConfirmation::AskLease => {
                let index = self.rounds.ask_leader(&self.parts, confirm).await?;
                tokio::select! {
                    biased;
                    applied = self.parts.consensus.applied(index) => applied,
                    () = self.until_lagging() => Err(RpcError::NotReady),
                }
            }
        }
    }

    async fn until_lagging(&self) {
        let mut lags = self.lags.clone();
        // The box keeps the future of each read small, because few reads come here.
        _ = Box::pin(lags.until(|lags| *lags)).await;
    }

    /// Checks whether a read may keep waiting, which is of no use if changes do not reach this server.
    /// `losses` is the value that [`Endpoint::leader_losses`] had when the read arrived.
    ///
    /// [`Endpoint::wake_all_on_leadership_loss`] wakes the read when this changes.
    fn may_wait(
        &self,
        confirm: ReadConfirmation,
        progress: &mut ReadProgress,
        losses: u64,
    ) -> Result<(), RpcError> {
        if progress.may_use_relay && self.parts.search.result().relay.is_some() {
            return Err(RpcError::NoLeader);
        }

        // A read that arrived after the leader was lost stays here: no server may have one.
        let has_lost_leader = self.leader_losses.load(Ordering::Relaxed) != losses;
        if progress.may_go && (has_lost_leader || self.is_lagging()) {
            return Err(progress.send_away());
        }

        if self.parts.stop.is_cancelled() {
            return Err(RpcError::Leaving);
        }
        let has_leader = match confirm {
            ReadConfirmation::No => true,
            ReadConfirmation::Lease | ReadConfirmation::Round => self.leadership.get().is_leader,
            ReadConfirmation::AskLeader | ReadConfirmation::AskLease => {
                self.leadership.get().leader.is_some() && !self.is_lagging()
            }
        };
        if has_leader { Ok(()) } else { Err(RpcError::NoLeader) }
    }

    /// Wakes all waiting reads in four cases: this server loses leadership, has had no leader for
    /// at least [`LEADERLESS`], begins to lag, or stops.
    ///
    /// A single task watches leadership on behalf of all reads, because that costs less than one
    /// watcher for each read.
    pub(crate) async fn wake_all_on_leadership_loss(self: Arc<Self>) {
        let (mut leadership, mut known) = (self.leadership.clone(), self.leadership.clone());
        let registry = self.parts.consensus.registry();
        let losses = async {
            while leadership.until(|now| now.is_leader).await.is_ok()
                && leadership.until(|now| !now.is_leader).await.is_ok()
            {
                registry.wake_all();
            }
            // Raft has stopped, and the rest of the server is about to stop.
            std::future::pending::<()>().await;
        };
        let leaderless = async {
            while known.until(|now| now.leader.is_none()).await.is_ok() {
                let another = known.until(|now| now.leader.is_some());
                if tokio::time::timeout(LEADERLESS, another).await.is_ok() {
                    continue;
                }
                self.leader_losses.fetch_add(1, Ordering::Relaxed);
                registry.wake_all();
                if known.until(|now| now.leader.is_some()).await.is_err() {
                    break;
                }
            }
            std::future::pending::<()>().await;
        };
        let lags = async {
            let mut lags = self.lags.clone();
            let mut leadership = self.leadership.clone();
            loop {
                tokio::select! {
                    biased;
                    Ok(()) = lags.changed() => {}
                    Ok(()) = leadership.changed() => {}
                    else => std::future::pending().await,
                }
                if self.is_lagging() {
                    registry.wake_all();
                }
            }
        };

        tokio::select! {
            biased;
            () = self.parts.stop.cancelled() => registry.wake_all(),
            () = losses => {}
            () = leaderless => {}
            () = lags => {}
        }
    }

    fn answer(&self, request: &Request, subject: &AclSubject, found: FoundRows) -> RpcResult {
        let FoundRows { result: found, changes } = found;
        let index =
            if let Body::Changes(batch) = &found.body { batch.complete } else { found.index };
        let body = match (found.body, &request.op) {
            // No autopilot configuration has been written yet, so autopilot uses this server's
            // settings.
            (Body::Autopilot(None), _) => {
                Body::Autopilot(Some(self.parts.config.autopilot.clone().into()))
            }
            (Body::Acl(reply), Op::AclRead(read)) => {
                let now_ms = self.parts.clock.wall_ms();
                Body::Acl(Box::new(acl::present(subject, read, *reply, now_ms)?))
            }
            (found, Op::Connect(op)) => {
                let (body, filtered) = self.present_connect(subject, op, found)?;
                return Ok(Reply { meta: self.read_meta(index, request, filtered), body });
            }
            (Body::AppConfig(mut reply), _) => {
                let filtered = self.present_files(request, subject, &mut reply)?;
                let meta = self.read_meta(index, request, filtered);
                return Ok(Reply { meta, body: Body::AppConfig(reply) });
            }
            (body, _) => body,
        };
        let (body, filtered) = rows::filtered(subject, &request.op, body, changes)?;
        Ok(Reply { meta: self.read_meta(index, request, filtered), body })
    }

    /// Creates the metadata of a read. Once the leader has confirmed it, it is as current on any server.
    fn read_meta(&self, index: LogIndex, request: &Request, filtered: bool) -> Meta {
        match request.consistency {
            Consistency::Stale => Meta { filtered, ..self.meta(index, request.consistency) },
            mode => Meta { filtered, ..Meta::new(index, mode) },
        }
    }
}

/// Returns the result of a read of a whole table, without its rows.
async fn index_of_large(state: &Arc<State>, request: &Request) -> Result<QueryResult, RpcError> {
    let (state, request) = (Arc::clone(state), request.clone());
    let look = move || Ok(QueryResult { body: Body::Done, ..look(&state, &request, &request.op)? });
    rt::large_work(look).await
}
