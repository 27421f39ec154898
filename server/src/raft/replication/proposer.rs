//! Proposes commands on the leader: limits the bytes in flight, adds time stamps and passes the
//! commands to openraft.
//!
//! A single task does all this, so the time stamps are in the same order as the log entries.
//! Cluster time (the clock that the leader advances through the log) therefore never goes back.
//!
//! The task runs on Raft's thread. Proposals thus do not wait behind the requests of other clients,
//! and all that arrive while this thread is busy become one append.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use metrics::{Counter, Histogram};
use model::LogIndex;
use model::command::{Command, EnvelopeV1, Outcome, Rejection};
use model::rpc::RpcError;
use model::wire::{self, WireKind};
use openraft::raft::ClientWriteResult;
use rt::Clock;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::backlog::{BacklogVerdict, COMMAND_BYTES_MIN, ProposalBacklog};
use crate::consensus::Proposal;
use crate::delays::{DelayCause, RecentDelays};
use crate::raft::encoding::ENTRY_BYTES_MAX;
use crate::raft::errors;
use crate::raft::membership::peer_stats::VersionGate;
use crate::raft::storage::disk_space::DiskSpace;
use crate::raft::storage::machine::{PublishedState, StateMachine};
use crate::raft::timing::RaftTiming;
use crate::raft::types::{EncodedCommand, ProposalResponder, TypeConfig};

/// Maximum bytes of commands that the leader has accepted but not applied yet, which limits their memory.
/// Above this limit, further writes are rejected. `backlog` limits their time.
const UNCOMMITTED_BYTES_MAX: usize = 64 << 20;

/// Maximum number of proposals that wait for the proposer's task. The task only encodes proposals,
/// so a full queue means overload.
const QUEUE_MAX: usize = 4_096;

/// Number of slots in the queue that only urgent commands may use (see [`is_urgent`]). Urgent
/// commands may also exceed [`UNCOMMITTED_BYTES_MAX`] by [`BYTES_RESERVED`]. This way, sessions can
/// still be created and ended, and the leader's own tasks can still write, while other writes are
/// rejected because of overload.
const QUEUE_RESERVED: usize = 512;
const BYTES_RESERVED: usize = 8 << 20;

/// Maximum number of proposals that the task takes from its queue at once.
const BATCH_MAX: usize = 1_024;

/// Size in bytes of a command after which Raft's other tasks may run, so that encoding many such
/// commands does not delay heartbeats.
const LARGE_BYTES: usize = 64 << 10;

/// See [`Proposer::commits_promptly`]. The deadlines of `muster lock` have a margin for this time.
const PROMPT_COMMIT: Duration = Duration::from_millis(200);

/// When the latest of the applied commands was proposed.
type LastCommit = Arc<Mutex<Option<Instant>>>;

/// Counts the bytes of commands in flight.
#[derive(Debug, Clone, Default)]
struct BytesInFlight(Arc<AtomicUsize>);

/// The size of an accepted command. Its bytes count as in flight until this value is dropped.
struct AdmittedBytes {
    bytes: usize,
    total: Arc<AtomicUsize>,
}

impl BytesInFlight {
    /// Counts a command of this size. Returns `None` if there are too many bytes in flight.
    fn admit(&self, bytes: usize, is_urgent: bool) -> Option<AdmittedBytes> {
        let bytes_max = UNCOMMITTED_BYTES_MAX + if is_urgent { BYTES_RESERVED } else { 0 };
        let add = |total: usize| {
            // If nothing else is in flight, accept a command of any size. Other code limits the
            // size of a single command.
            let after = total.checked_add(bytes)?;
            (total == 0 || after <= bytes_max).then_some(after)
        };
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
        Some(AdmittedBytes { bytes, total: Arc::clone(&self.0) })
    }
}

impl Drop for AdmittedBytes {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The commands that are in the log and not applied yet.
#[derive(Default)]
struct UncommittedEntries {
    bytes: AtomicUsize,
    /// Notified when `bytes` has fallen.
    shrunk: Notify,
}

/// Counts a command in [`UncommittedEntries`] until this value is dropped.
struct UncommittedEntry(Arc<UncommittedEntries>, usize);

impl UncommittedEntry {
    fn new(all: &Arc<UncommittedEntries>, bytes: usize) -> Self {
        all.bytes.fetch_add(bytes, Ordering::Relaxed);
        Self(Arc::clone(all), bytes)
    }
}

impl Drop for UncommittedEntry {
    fn drop(&mut self) {
        self.0.bytes.fetch_sub(self.1, Ordering::Relaxed);
        self.0.shrunk.notify_one();
    }
}

type ApplyResult = Result<(LogIndex, Outcome), RpcError>;

struct PendingProposal {
    envelope: EnvelopeV1,
    admitted: AdmittedBytes,
    answer: oneshot::Sender<ApplyResult>,
    queued: Instant,
    is_urgent: bool,
}

impl PendingProposal {
    fn counted_bytes(&self) -> usize {
        self.admitted.bytes.max(COMMAND_BYTES_MIN)
    }

    fn refuse(self, error: RpcError) {
        if error == RpcError::Busy {
            metrics::counter!("muster.rpc.refused", "class" => "write").increment(1);
        }
        let _ = self.answer.send(Err(error));
    }
}

/// Submits proposals to the proposer's task.
#[derive(Clone)]
pub(crate) struct Proposer {
    queue: mpsc::Sender<PendingProposal>,
    in_flight: BytesInFlight,
    last_commit: LastCommit,
    gate: VersionGate,
    disk_space: DiskSpace,
}

/// Everything that the proposer's task needs to add time stamps to commands and to pass them to
/// openraft.
pub(crate) struct StampingContext {
    pub(crate) raft: openraft::Raft<TypeConfig, StateMachine>,
    pub(crate) published: Arc<PublishedState>,
    pub(crate) clock: Clock,
    pub(crate) timing: RaftTiming,
    /// How long a client waits for the result of its write.
    pub(crate) write_timeout: Duration,
    pub(crate) delays: RecentDelays,
}

/// Metrics of proposals, with Consul's names.
struct ProposalMeters {
    proposed: Counter,
    commit_time: Histogram,
}

impl Proposer {
    /// Starts the proposer's task.
    pub(crate) fn start(
        stamping: StampingContext,
        gate: VersionGate,
        disk_space: DiskSpace,
        tasks: &rt::Tasks,
    ) -> Self {
        let (queue, pending) = mpsc::channel(QUEUE_MAX);
        let last_commit = LastCommit::default();
        tasks.spawn_until_stop("raft proposer", run(stamping, pending, Arc::clone(&last_commit)));
        Self { queue, in_flight: BytesInFlight::default(), last_commit, gate, disk_space }
    }

    /// Whether each command with a time stamp older than [`PROMPT_COMMIT`] is known to be applied.
    pub(crate) fn commits_promptly(&self) -> bool {
        rt::lock(&self.last_commit).is_some_and(|at| Clock::system().now() - at < PROMPT_COMMIT)
    }

    /// Returns the gate, which decides which commands the log may contain.
    pub(crate) fn gate(&self) -> &VersionGate {
        &self.gate
    }

    /// Proposes a command and waits until it is applied on this server.
    pub(crate) async fn propose(&self, proposal: Proposal) -> ApplyResult {
        let Proposal { namespace, retry, actor, reason, command } = proposal;
        let properties = command.properties();
        // A command that raises the state version is only proposed if all voters support the new one.
        if !matches!(command, Command::StateVersionV1(_)) {
            self.gate.admit(properties.state_version, properties.name).await?;
        }
        self.disk_space.admit(properties.growth)?;
        self.disk_space.on_proposal(properties.bytes as u64);
        let is_urgent = is_urgent(&command, retry.is_some());
        if !is_urgent && self.queue.capacity() <= QUEUE_RESERVED {
            return Err(RpcError::Busy);
        }
        let admitted = self.in_flight.admit(properties.bytes, is_urgent).ok_or(RpcError::Busy)?;
        let (cluster_time_ms, wall_ms) = (0, 0);
        let envelope =
            EnvelopeV1 { namespace, retry, actor, reason, cluster_time_ms, wall_ms, command };
        let (answer, applied) = oneshot::channel();
        let pending = PendingProposal {
            envelope,
            admitted,
            answer,
            queued: Clock::system().now(),
            is_urgent,
        };
        self.queue.try_send(pending).map_err(|refused| match refused {
            mpsc::error::TrySendError::Full(_) => RpcError::Busy,
            mpsc::error::TrySendError::Closed(_) => RpcError::Leaving,
        })?;
        applied.await.unwrap_or_else(|_| Err(errors::unknown_outcome()))
    }
}

/// Whether a command may use the reserved part of the queue, and need not wait in the backlog.
/// `is_stamped` says whether it has a retry stamp. The commands of the leader's own tasks have none.
fn is_urgent(command: &Command, is_stamped: bool) -> bool {
    match command {
        Command::SessionCreateV1(_)
        | Command::MarkedSessionCreateV1(_)
        | Command::SessionDestroyV1(_) => true,
        // These commands have no retry stamps either. They are not urgent, because there can be
        // many of them, and they can be large.
        Command::NodeWriteV1(_)
        | Command::RestoreChunkV1(_)
        | Command::InstancesV1(_)
        | Command::InstancesV2(_)
        | Command::ZnodeV1(_) => false,
        _ => !is_stamped,
    }
}

/// Computes cluster time within one term. The result is the state's cluster time when the term's
/// first entry was applied, plus the time that has passed since then on the monotonic clock.
struct TermClock {
    term: u64,
    base_ms: u64,
    since: tokio::time::Instant,
}

async fn run(
    stamping: StampingContext,
    mut pending: mpsc::Receiver<PendingProposal>,
    last_commit: LastCommit,
) {
    let mut current: Option<TermClock> = None;
    let (mut arrived, mut batch) = (Vec::new(), Vec::new());
    let mut backlog = ProposalBacklog::new(stamping.write_timeout);
    let uncommitted: Arc<UncommittedEntries> = Arc::default();
    let meters = ProposalMeters {
        proposed: metrics::counter!("raft.apply"),
        commit_time: metrics::histogram!("raft.commitTime"),
    };
    loop {
        let deadline = backlog.deadline();
        let backlog_due = async {
            let Some(deadline) = deadline else { return std::future::pending().await };
            tokio::select! {
                biased;
                () = uncommitted.shrunk.notified() => {}
                () = sleep_until(deadline) => {}
            }
        };
        tokio::select! {
            biased;
            count = pending.recv_many(&mut arrived, BATCH_MAX) => if count == 0 { return },
            () = backlog_due => {}
        }

        let now = Clock::system().now();
        let mut add = |proposal: PendingProposal| {
            batch.push((UncommittedEntry::new(&uncommitted, proposal.counted_bytes()), proposal));
        };
        let mut arrivals = arrived.drain(..);
        // Urgent commands overtake others only if these have to wait.
        loop {
            while let Some(verdict) = backlog.pop(uncommitted.bytes.load(Ordering::Relaxed), now) {
                match verdict {
                    BacklogVerdict::Submit(proposal) => add(proposal),
                    BacklogVerdict::Refuse(proposal) => {
                        PendingProposal::refuse(proposal, RpcError::Busy)
                    }
                }
            }
            let Some(proposal) = arrivals.next() else { break };
            let bytes = proposal.counted_bytes();
            if proposal.is_urgent {
                add(proposal);
            } else if let Some(refused) = backlog.push(proposal, bytes, now) {
                refused.refuse(RpcError::Busy);
            }
        }
        drop(arrivals);
        let Some(queued) = batch.first().map(|(_, first)| first.queued) else { continue };
        current = match stamping.term(current.take()).await {
            Ok(term) => {
                for (entry, pending) in batch.drain(..) {
                    let is_large = pending.admitted.bytes >= LARGE_BYTES;
                    stamping.submit(pending, entry, &term, &meters, Arc::clone(&last_commit)).await;
                    if is_large {
                        tokio::task::yield_now().await;
                    }
                }
                Some(term)
            }
            Err(refusal) => {
                batch.drain(..).for_each(|(_, pending)| pending.refuse(refusal.clone()));
                None
            }
        };
        stamping.delays.record(DelayCause::Queue, queued, Clock::system().now());
    }
}

impl StampingContext {
    /// Adds the time stamps to a proposal and passes it to openraft.
    async fn submit(
        &self,
        pending: PendingProposal,
        entry: UncommittedEntry,
        term: &TermClock,
        meters: &ProposalMeters,
        last_commit: LastCommit,
    ) {
        let PendingProposal { mut envelope, admitted, answer, .. } = pending;
        if answer.is_closed() {
            // The caller no longer waits for the result, so skip the proposal. Other proposals can
            // use the capacity.
            return;
        }
        let since = self.clock.now().saturating_duration_since(term.since);
        let since_ms = rt::millis(since);
        envelope.cluster_time_ms = term.base_ms.saturating_add(since_ms);
        envelope.wall_ms = self.clock.wall_ms();
        let bytes = wire::encode_exact(WireKind::Envelope, &envelope);
        if bytes.len() > ENTRY_BYTES_MAX {
            let text = format!("command of {} bytes exceeds {ENTRY_BYTES_MAX}", bytes.len());
            let _ = answer.send(Err(RpcError::Rejected(Rejection::Other(text))));
            return;
        }
        meters.proposed.increment(1);
        let (proposed, commit_time) = (Clock::system().now(), meters.commit_time.clone());
        let reply = ProposalResponder(Box::new(move |result: ClientWriteResult<TypeConfig>| {
            drop((admitted, entry));
            commit_time.record(Clock::system().now() - proposed);
            if result.is_ok() {
                *rt::lock(&last_commit) = Some(proposed);
            }
            let result = result.map(|written| written.data).map_err(errors::of_write);
            let _ = answer.send(result);
        }));
        // If the write fails, openraft drops the reply, and the caller gets the error "outcome
        // unknown".
        let write = self.raft.write(EncodedCommand(bytes.into())).with_leader(term.term);
        let _ = write.responder(reply).await;
    }

    /// Returns the term in which this server currently leads, together with the clock of that term.
    async fn term(&self, current: Option<TermClock>) -> Result<TermClock, RpcError> {
        let term = self.raft.as_leader().map_err(|_| RpcError::NoLeader)?.term();
        if let Some(current) = current.filter(|current| current.term == term) {
            return Ok(current);
        }

        // A new leader cannot compute cluster time before it has applied the entries of earlier terms.
        let mut applied = self.published.watch_applied();
        let reached = applied.until(|id| id.is_some_and(|id| id.leader_id.term >= term));
        match tokio::time::timeout(self.timing.read_timeout(), reached).await {
            Ok(Ok(_)) => {}
            Ok(Err(_)) => return Err(RpcError::Leaving),
            Err(_) => return Err(RpcError::NotReady),
        }
        let base_ms = self.published.state().cluster_time_ms();
        Ok(TermClock { term, base_ms, since: self.clock.now() })
    }
}

#[cfg(test)]
mod tests {
    use model::command::KvCommandV1;

    use super::*;

    #[test]
    fn bytes_in_flight_are_limited() {
        let in_flight = BytesInFlight::default();
        let first = in_flight.admit(UNCOMMITTED_BYTES_MAX, false).expect("nothing is in flight");
        assert!(in_flight.admit(1, false).is_none());
        let urgent = in_flight.admit(BYTES_RESERVED, true).expect("it may use the reserve");
        assert!(in_flight.admit(1, true).is_none());
        drop((first, urgent));
        let larger = in_flight.admit(UNCOMMITTED_BYTES_MAX * 2, false).expect("alone, it may go");
        assert!(in_flight.admit(1, true).is_none());
        drop(larger);
        assert!(in_flight.admit(1, false).is_some());
    }

    #[test]
    fn sessions_and_the_leaders_own_commands_are_urgent() {
        let session = || Command::SessionDestroyV1(model::SessionId::from_random([1; 16]));
        let key = || Command::KvV1(KvCommandV1::Delete("k".into()));
        for (command, is_stamped, urgent) in [
            (session(), true, true),
            (session(), false, true),
            (Command::TickV1, false, true),
            (key(), true, false),
        ] {
            assert_eq!(is_urgent(&command, is_stamped), urgent, "{command:?} {is_stamped}");
        }
    }
}
