//! The task of a cache entry: asks the servers once, then keeps the answer current.

use std::sync::Arc;
use std::time::Duration;

use model::catalog::delta;
use model::id::LogIndex;
use model::rpc::{Body, Consistency, Op, Reply, Request, RpcResult};
use rt::Backoff;

use super::entry::CacheEntry;
use super::overlay::follow_peers;
use super::permissions::RecheckSchedule;
use super::size::measured;
use super::table::{EntryGuard, EntryTable};
use super::{AnswerSource, IDLE_MAX, MissingName, SourcedAnswer, ViewAnswer, ViewError};
use crate::Deadline;
use crate::contact::ContactPhase;
use crate::last_known::is_configuration;
use crate::problems::SERVER_REQUESTS;

/// Maximum time that a blocking read waits for a change. Up to a quarter of this time is added at
/// random, so that the reads of all entries do not end together.
const WAIT: Duration = Duration::from_secs(120);

/// Waits end at multiples of this time, in milliseconds. So reads without changes are renewed in
/// groups, and an idle agent wakes up once for each group instead of once for each read.
const WAIT_STEP_MS: u64 = 2_000;

/// How long an update may look for a server before the update counts as failed.
const RENEW_HOLD: Duration = Duration::from_secs(7);

/// Minimum pause between two updates. If the rows of a question change all the time, this pause
/// limits the number of reads to a hundred per second.
const RENEW_PAUSE: Duration = Duration::from_millis(10);

/// Time without a change after which the next one is not followed by a [`RENEW_PAUSE`].
const QUIET: Duration = Duration::from_millis(100);

/// Maximum network traffic in bytes per second for one question whose rows change all the time.
/// The pause after an update grows with the bytes that it has taken. Changes during a pause are sent
/// together. Of a long list of instances, only the changed parts are sent.
const BYTES_PER_SECOND: usize = 64 << 10;

/// Each instance of a list counts as at least this many bytes, because the agent has to copy it.
/// So a list of 5,000 is read at most every 0.4 s, apart from a [`BURST`].
const COPIED_BYTES: usize = 5;

/// Pauses that an entry may skip after a quiet time. So a short series of changes arrives without
/// delay, also in a large service.
pub(super) const BURST: Duration = Duration::from_secs(20);

/// Like [`BYTES_PER_SECOND`], for configuration files and keys. They are often large, change
/// seldom, and people wait for their changes.
const CONFIGURATION_BYTES_PER_SECOND: usize = 16 << 20;

/// Maximum pause after an update with a large answer. Changes are delayed by at most this time.
pub(super) const SIZE_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Time in which the protocol between peers starts, and gets this node's own services.
const MERGE_START: Duration = Duration::from_millis(100);

/// Like [`IDLE_MAX`], for a service or node that does not exist. The names of pods and jobs never return,
/// and each entry costs a task here and a blocking read on a server.
pub(super) const MISSING_IDLE_MAX: Duration = Duration::from_secs(30);

/// Pauses after updates that failed, or that returned early without a change.
const RETRY: Backoff = Backoff::from_millis(100, 5_000);

/// Updates the entry. Returns when the entry has ended, when it has been idle for too long, or when
/// the servers refuse to answer.
pub(super) async fn follow(guard: &EntryGuard, deadline: Deadline, missing: MissingName) {
    tokio::select! {
        // In an outage, the overlay must exist before the first rows arrive.
        biased;
        error = follow_peers(guard, deadline) => guard.entry.fail(error),
        () = follow_servers(guard, deadline, missing) => {}
    }
}

async fn follow_servers(guard: &EntryGuard, deadline: Deadline, missing: MissingName) {
    let EntryGuard { table, entry } = guard;
    // Box this large future, so that its memory is freed when it ends. The task runs much longer.
    let asking = Box::pin(table.ask(&entry.question, deadline));
    let first = tokio::select! {
        biased;
        () = entry.ended() => return,
        first = asking => first,
    };
    let mut index = match first {
        Ok(SourcedAnswer { answer, source: AnswerSource::LastKnown }) => {
            let status = table.contact.status();
            let is_starting = status.phase == ContactPhase::Electing && !status.has_had_leader;
            if is_starting && !status.link.connected && table.peers_for(&entry.question).is_some() {
                // The stored rows can lack the last changes of this agent's own services.
                table.contact.on_alarm();
                tokio::time::sleep(MERGE_START).await;
            }
            let (_, memory) = measured(&answer.reply.body);
            entry.set_broken(table.now_ms());
            entry.offer(table, Some(Arc::new(answer)));
            guard.resize(memory);
            // The next read does not wait for a change, because the answer may be outdated.
            LogIndex::ZERO
        }
        Ok(SourcedAnswer { answer, source: AnswerSource::Servers })
            if missing == MissingName::FollowIfRepeated && is_one_off(guard, &answer) =>
        {
            return entry.end_with(Arc::new(answer));
        }
        Ok(SourcedAnswer { answer, .. }) => keep(guard, LogIndex::ZERO, answer.reply).0,
        Err(error) if error.kind().is_unanswered() && entry.has_overlay() => {
            entry.set_broken(table.now_ms());
            entry.offer(table, None);
            guard.resize(0);
            LogIndex::ZERO
        }
        Err(error) => return entry.fail(ViewError::Rpc(error)),
    };
    let (mut confirmed_ms, mut pause) = (table.now_ms(), shortest_pause(&entry.question.op));
    let mut budget = TrafficBudget::default();
    let mut problem = SERVER_REQUESTS.handle();
    let mut recheck = RecheckSchedule::new(table.permissions.as_ref(), &entry.question);
    if let Some(first) = entry.answer() {
        recheck.on_answer(confirmed_ms, &first.reply.body);
    }
    loop {
        let due_ms = recheck.due_ms();
        let renewed = tokio::select! {
            biased;
            () = entry.ended() => return,
            () = idle(table, entry) => return,
            () = recheck.changed() => {
                recheck.on_change();
                pause = RENEW_PAUSE;
                continue;
            }
            renewed = renew(table, entry, index, pause, due_ms) => renewed,
        };
        match Box::pin(table.accepted(&entry.question, renewed)).await {
            Ok(reply) => {
                problem.succeed();
                let source = table.peers_for(&entry.question).filter(|_| !entry.has_overlay());
                if source.is_some_and(|source| source.is_taken_for_failed(&reply.body)) {
                    // This agent still receives, but its own packets are lost. It must not wait until it notices.
                    table.contact.on_catalog_doubted();
                    tokio::time::sleep(MERGE_START).await;
                }
                if entry.is_broken() {
                    // The entry may have been idle during the outage. Start its idle time again, so
                    // that it is not dropped at once.
                    entry.touch(table.now_ms());
                }
                let changed = reply.meta.index != index;
                let since_last = Duration::from_millis(table.now_ms().saturating_sub(confirmed_ms));
                let early = since_last < Duration::from_secs(1);
                let waited = since_last.saturating_sub(pause);
                confirmed_ms = table.now_ms();
                recheck.on_answer(confirmed_ms, &reply.body);
                let size;
                (index, size) = keep(guard, index, reply);
                pause = match (changed, early) {
                    (true, _) => match budget.on_change(confirmed_ms, size, &entry.question.op) {
                        // A single change needs no pause, which would wake the agent once more.
                        RENEW_PAUSE if waited >= QUIET => Duration::ZERO,
                        pause => pause,
                    },
                    (false, true) => RETRY.after(pause),
                    (false, false) => Duration::ZERO,
                };
            }
            Err(error) if error.kind().is_outage() => {
                if !entry.is_broken() {
                    tracing::debug!(request = %subject(&entry.question.op), %error,
                        "cannot update cached catalog data; retrying");
                }
                problem.fail(&error);
                entry.set_broken(confirmed_ms);
                // The servers may return with lower indexes.
                if !error.is_limited() {
                    index = LogIndex::ZERO;
                }
                pause = RETRY.after(pause);
            }
            // The servers refuse to answer, so the cached answer must not be used either.
            Err(error) => return entry.fail(ViewError::Rpc(error)),
        }
    }
}

/// Returns once the entry has been unused for too long. Never returns while the servers
/// cannot be asked, because a dropped answer could not be fetched again until they are back. Nor could
/// what peers have said during an outage.
async fn idle(table: &EntryTable, entry: &CacheEntry) {
    loop {
        let is_missing = entry.answer().is_some_and(|answer| is_missing(&answer.reply.body));
        let idle_max = if is_missing { MISSING_IDLE_MAX } else { IDLE_MAX };
        let left = idle_max.saturating_sub(entry.idle(table.now_ms()));
        let is_outage = || !table.contact.is_connected() || table.contact.phase().is_outage();
        if !left.is_zero() {
            tokio::time::sleep(left).await;
        } else if entry.answer().is_some() && (entry.is_broken() || is_outage()) {
            tokio::time::sleep(RETRY.longest).await;
        } else {
            return;
        }
    }
}

/// Whether a first answer is about a name that does not exist, and that is unlikely to be asked for again.
fn is_one_off(EntryGuard { table, entry }: &EntryGuard, answer: &ViewAnswer) -> bool {
    is_missing(&answer.reply.body)
        && answer.reply.meta.known_leader
        && !entry.is_watched()
        && !entry.has_overlay()
        && !rt::lock(&table.missing_names).on_read(&entry.question)
}

/// Whether an answer says that a service or node does not exist.
fn is_missing(body: &Body) -> bool {
    match body {
        Body::Instances(rows) => rows.is_empty(),
        Body::ClientInstances(reply) => reply.instances.is_empty() && reply.names.is_empty(),
        Body::RemoteService(service) => service.instances.as_ref().is_some_and(Vec::is_empty),
        Body::Node(found) => found.is_none(),
        _ => false,
    }
}

/// Sends one blocking read, after a pause. The read waits for a change no longer than until
/// `due_ms` (see [`RecheckSchedule::due_ms`]).
async fn renew(
    table: &EntryTable,
    entry: &CacheEntry,
    index: LogIndex,
    pause: Duration,
    due_ms: Option<u64>,
) -> RpcResult {
    if !pause.is_zero() {
        entry.set_paused(Some(table.now_ms()));
        table.contact.pause_reads(pause + table.rng.jitter(pause / 4)).await;
    }
    entry.set_paused(None);
    let now_ms = table.now_ms();
    let end_ms = now_ms + rt::millis(WAIT + table.rng.jitter(WAIT / 4));
    let end_ms = (end_ms - end_ms % WAIT_STEP_MS).min(due_ms.unwrap_or(u64::MAX));
    let wait_ms = end_ms.saturating_sub(now_ms);
    let min_index = if wait_ms == 0 { LogIndex::ZERO } else { index };
    let request = Request { min_index, wait_ms, ..entry.question.request(RENEW_HOLD) };
    let reply = table.backend.ask(request).await?;
    let is_older =
        entry.servers_answer().is_some_and(|held| reply.meta.index < held.reply.meta.index);
    if !is_older {
        return Ok(reply);
    }
    // An answer must not go back because a server lags. The leader has no older data either,
    // unless a snapshot was restored.
    let consistency = Consistency::Default;
    table.backend.ask(Request { consistency, ..entry.question.request(RENEW_HOLD) }).await
}

/// Stores the reply. Returns the index for the next read, and the cost of the reply in bytes. If
/// the index went back, the next read starts at 0 (Consul API docs, "Blocking Queries").
fn keep(guard: &EntryGuard, asked: LogIndex, reply: Reply) -> (LogIndex, usize) {
    let index = reply.meta.index;
    let (size, memory) = measured(&reply.body);
    let size =
        guard.entry.servers_answer().map_or(size, |old| cost(&old.reply.body, &reply.body, size));
    guard.entry.set_working();
    guard.entry.offer(&guard.table, Some(Arc::new(ViewAnswer::of_servers(reply))));
    // Record the new size last, because this may evict the entry. Requests that wait for the answer
    // can still read it from the evicted entry.
    guard.resize(memory);
    (if index < asked { LogIndex::ZERO } else { index }, size)
}

/// Returns the bytes that an update counts as. `size` is that of the whole new answer.
fn cost(old: &Body, new: &Body, size: usize) -> usize {
    match delta::row_count(new) {
        Some(rows @ 1..) => (size / rows * delta::new_row_count(old, new)).max(rows * COPIED_BYTES),
        Some(_) | None => size,
    }
}

/// Limits the traffic of one entry to its rate, apart from a [`BURST`].
#[derive(Default)]
struct TrafficBudget {
    /// The time until which the answers so far use up the rate.
    used_until_ms: u64,
}

impl TrafficBudget {
    /// Records an update with an answer of this size in bytes, and returns the pause after it.
    fn on_change(&mut self, now_ms: u64, size: usize, op: &Op) -> Duration {
        let rate =
            if is_configuration(op) { CONFIGURATION_BYTES_PER_SECOND } else { BYTES_PER_SECOND };
        let cost_ms = u64::try_from(size.saturating_mul(1_000) / rate).unwrap_or(u64::MAX);
        let cost_ms = cost_ms.max(rt::millis(RENEW_PAUSE - shortest_pause(op)));
        self.used_until_ms =
            self.used_until_ms.max(now_ms) + cost_ms.min(rt::millis(SIZE_PAUSE_MAX));
        let ahead = Duration::from_millis(self.used_until_ms - now_ms);
        ahead.saturating_sub(BURST).clamp(shortest_pause(op), SIZE_PAUSE_MAX)
    }
}

/// Returns the shortest pause after an update. Configuration files have none during a [`BURST`],
/// because people read a file right after they have published it.
fn shortest_pause(op: &Op) -> Duration {
    if matches!(op, Op::AppConfig(_)) { Duration::ZERO } else { RENEW_PAUSE }
}

/// Names the data that a read asks for, for the log.
fn subject(op: &Op) -> String {
    match op.unordered() {
        Op::HealthService { service, .. } | Op::ServiceNodes { service, .. } => {
            format!("instances of {service}")
        }
        Op::NodeServices { node } => format!("services of {node}"),
        Op::AllInstances { .. } => "all instances".to_owned(),
        Op::Services { .. } => "services".to_owned(),
        Op::Nodes { .. } => "nodes".to_owned(),
        _ => "other data".to_owned(),
    }
}
