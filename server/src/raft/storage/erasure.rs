//! Removes erased values from the files of Raft.
//!
//! The log and the earlier snapshots still have what an erasure has dropped from the state. So each server takes
//! a snapshot, purges the log up to it, deletes its other snapshots, and rewrites the log's files. The new file
//! records the erasure, so a server that was off or has crashed meanwhile makes up for it.
//!
//! Servers take turns, so that a majority always has an idle disk. A server first claims the turn, and then asks
//! the others whether they do. Of two servers that reach each other, at least one sees the other's claim.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use net::Channel;
use rt::{Backoff, Clock};
use tokio::time::{Instant, sleep};

use super::machine::off_runtime;
use super::maintenance::{CoreStopped, index, take_snapshot, taken};
use super::snapshot::StoredSnapshot;
use crate::problems;
use crate::raft::encoding::{message, read_message};
use crate::raft::metrics::{self, RaftMetricsWatch};
use crate::raft::replication::inbound::RaftRequestHandler;
use crate::raft::replication::lag::FollowerLag;
use crate::raft::replication::transport::{RaftTransport, method};

/// Shortest time between two looks at the state.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Shortest pause between two rounds. It limits what a token that may only write keys can cause.
const PAUSE_MIN: Duration = Duration::from_secs(60);
/// The pause is also at least this many times as long as the work of the round before.
const PAUSE_FACTOR: u32 = 20;
/// The pause before the round for a full erasure, which needs `acl:write`.
const PAUSE_BEFORE_FULL: Duration = Duration::from_secs(2);

/// Time after which a claim no longer counts, so that a server with a full or hanging disk holds up no other.
const TURN_MAX: Duration = Duration::from_secs(60);
/// The pause before a claim, times the server's place in the configuration. Equal pauses could collide forever.
const CLAIM_STEP: Duration = Duration::from_millis(150);
/// Timeout of the question about a claim.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// Time in which followers get the entries that the snapshot covers. They would otherwise need the snapshot.
const FOLLOW_TIME: Duration = Duration::from_secs(1);
/// Time after which the purge no longer waits for a follower that does not acknowledge entries.
const PURGE_WAIT_MAX: Duration = Duration::from_secs(10);
/// Time between two looks at a purge that was requested.
const PURGE_LOOK: Duration = Duration::from_millis(100);

const RETRY: Backoff = Backoff::from_millis(1_000, 60_000);

/// Since when this server claims the turn. Clones share their content.
#[derive(Clone, Default)]
pub(in crate::raft) struct ErasureTurn(Arc<Mutex<Option<Instant>>>);

impl ErasureTurn {
    pub(in crate::raft) fn is_claimed(&self) -> bool {
        rt::lock(&self.0).is_some_and(|since| Clock::system().now() < since + TURN_MAX)
    }

    fn set_claimed(&self, is_claimed: bool) {
        *rt::lock(&self.0) = is_claimed.then(|| Clock::system().now());
    }
}

/// The task that removes erased values from this server's files.
pub(in crate::raft) struct LogEraser {
    pub(in crate::raft) inbound: RaftRequestHandler,
    pub(in crate::raft) transport: Arc<dyn RaftTransport>,
    pub(in crate::raft) lag: FollowerLag,
}

/// The erasures whose values the files may still have.
#[derive(Debug, Clone, Copy)]
struct PendingErasure {
    /// The index of the last one.
    index: u64,
    /// A position in the log at which the state no longer has their values.
    position: u64,
    /// Whether one of them has erased everything.
    is_full: bool,
    /// Whether the state has the pieces of a restore, which may contain the values.
    is_restoring: bool,
}

/// Why a round has failed.
enum RoundError {
    Stopped,
    Failed(String),
}

impl From<CoreStopped> for RoundError {
    fn from(_: CoreStopped) -> Self {
        Self::Stopped
    }
}

impl PendingErasure {
    /// Returns the pause after a round whose work has taken this long.
    fn pause_after(self, work: Duration) -> Duration {
        if self.is_full { PAUSE_BEFORE_FULL } else { PAUSE_MIN.max(work * PAUSE_FACTOR) }
    }
}

impl LogEraser {
    /// Runs until openraft's core stops.
    pub(in crate::raft) async fn run(self) {
        let mut applied = self.inbound.published.watch_applied();
        let mut retry = RETRY.retry(&problems::ERASED_VALUES);
        // The end of the last round, and the time that its work has taken.
        let mut last_round: Option<(Instant, Duration)> = None;

        loop {
            applied.get_new();
            let is_due = |pending: &PendingErasure| {
                !pending.is_restoring
                    && last_round
                        .is_none_or(|(end, work)| end.elapsed() >= pending.pause_after(work))
            };
            match self.pending() {
                Some(pending) if is_due(&pending) => match self.round(pending).await {
                    Ok(work) => {
                        retry.succeed();
                        last_round = Some((Instant::now(), work));
                    }
                    Err(RoundError::Failed(cause)) => {
                        tracing::warn!(%cause, "cannot remove erased values from the disk; retrying");
                        sleep(retry.fail(&cause)).await;
                    }
                    Err(RoundError::Stopped) => return,
                },
                Some(_) => {}
                None => {
                    let Ok(()) = applied.changed().await else { return };
                }
            }
            sleep(LOOK_EVERY).await;
        }
    }

    fn pending(&self) -> Option<PendingErasure> {
        let state = self.inbound.published.state();
        // It also counts the entries without a command.
        let last_entry = index(self.inbound.published.applied());
        let done = self.inbound.log.erased();

        let pending = PendingErasure {
            index: state.last_erasure().0,
            position: state.log_position(state.applied()).0.max(last_entry),
            is_full: state.undo().erased().index.0 > done,
            is_restoring: state.restoring().is_some(),
        };
        (pending.index > done).then_some(pending)
    }

    /// Waits for this server's turn, and removes the values. Returns the time that the disk was busy.
    async fn round(&self, pending: PendingErasure) -> Result<Duration, RoundError> {
        self.claim_turn().await;
        // The round also covers what was erased during the wait.
        let pending = self.pending().filter(|newer| !newer.is_restoring).unwrap_or(pending);
        let removed = self.remove_values(pending).await;
        self.inbound.erasure_turn.set_claimed(false);

        if removed.is_ok() {
            tracing::info!(index = pending.index, "removed erased values from Raft's files");
        }
        removed
    }

    async fn claim_turn(&self) {
        let RaftRequestHandler { raft, us, erasure_turn, .. } = &self.inbound;
        loop {
            let configuration = metrics::look(raft, |it| Arc::clone(&it.membership_config));
            let place = configuration.nodes().take_while(|(id, _)| id.0 != *us).count();
            sleep(CLAIM_STEP * (1 + place as u32)).await;

            erasure_turn.set_claimed(true);
            let others = configuration.nodes().filter(|(id, _)| id.0 != *us);
            let others = others.map(|(_, node)| node.address).collect();
            if !self.is_claimed_by_any(others).await {
                return;
            }
            erasure_turn.set_claimed(false);
        }
    }

    /// A server that is down, or runs the previous release, claims nothing.
    async fn is_claimed_by_any(&self, servers: Vec<SocketAddr>) -> bool {
        let mut answers = FuturesUnordered::new();
        for at in servers {
            let (channel, number) = (Channel::RaftControl, method::ERASURE_TURN);
            answers.push(self.transport.call(at, channel, number, message(&()), ANSWER_MAX));
        }

        while let Some(answer) = answers.next().await {
            if answer.is_ok_and(|bytes| matches!(read_message(&bytes), Ok(true))) {
                return true;
            }
        }
        false
    }

    async fn remove_values(&self, pending: PendingErasure) -> Result<Duration, RoundError> {
        let RaftRequestHandler { raft, log, snapshots, stepping, .. } = &self.inbound;
        let failed = |cause: &dyn std::fmt::Display| RoundError::Failed(cause.to_string());

        let began = Instant::now();
        let mut metrics = RaftMetricsWatch::of(raft);
        loop {
            let covered = metrics.look_new(taken);
            if covered >= pending.position {
                break;
            }
            self.require_room(covered)?;
            take_snapshot(raft, &mut metrics, covered).await?;
        }
        let snapshot_time = began.elapsed();

        self.purge(pending.position).await?;

        let began = Instant::now();
        let store = snapshots.clone();
        let removed = off_runtime(*stepping, "raft-erase", move || store.remove_older()).await;
        removed.map_err(|cause| failed(&cause))?.map_err(|cause| failed(&cause))?;
        log.rewrite(pending.position, pending.index).await.map_err(|cause| failed(&cause))?;
        Ok(snapshot_time + began.elapsed())
    }

    /// Fails if a snapshot might fill a disk whose space is low. `covered` is the index of the newest one.
    fn require_room(&self, covered: u64) -> Result<(), RoundError> {
        let RaftRequestHandler { log, snapshots, disk_space, .. } = &self.inbound;
        let newest = snapshots.current().as_ref().map_or(0, StoredSnapshot::bytes);
        let needed = newest.saturating_add(log.bytes_after(covered)).saturating_mul(2);

        match disk_space.free_if_low() {
            Some(free) if free < needed => {
                Err(RoundError::Failed("the disk has no room for a snapshot".to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Purges the log up to a position that the newest snapshot covers, and waits for that.
    async fn purge(&self, upto: u64) -> Result<(), RoundError> {
        sleep(FOLLOW_TIME).await;
        // A follower that receives an earlier snapshot needs the entries after it, or would start over.
        while self.lag.oldest_snapshot(Clock::system().now()).is_some_and(|covers| covers < upto) {
            sleep(FOLLOW_TIME).await;
        }

        let began = Instant::now();
        self.inbound.raft.trigger().purge_log(upto).await.map_err(|_| CoreStopped)?;
        while index(self.inbound.log.bounds().last_purged_log_id) < upto {
            // If a leader loses its role while a purge waits, openraft resumes that only after a new snapshot.
            if began.elapsed() >= PURGE_WAIT_MAX * 2 {
                return Err(RoundError::Failed("Raft has not purged its log".to_owned()));
            }
            if began.elapsed() >= PURGE_WAIT_MAX {
                self.lag.leave_behind(upto);
            }
            sleep(PURGE_LOOK).await;
        }
        Ok(())
    }
}
