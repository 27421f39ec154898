//! Gives free locks to their first waiters, when a lock-delay has ended or an archive was restored.
//! In all other cases, the log entry that frees a lock passes it on.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use model::Name;
use model::command::{Command, KvCommandV1};
use state::{State, Table, WatchKey};

use super::LeaderContext;

/// Minimum time between two searches for free locks.
const ROUND_GAP: Duration = Duration::from_millis(50);
/// Maximum number of locks that one round passes on.
const ROUND_MAX: usize = 1_024;

pub(super) async fn run(context: LeaderContext) {
    let (consensus, clock) = (&context.consensus, &context.clock);
    // The cluster time in the state advances only with log entries. So count from the moment at
    // which this task first saw the current value.
    let mut seen = (consensus.state().cluster_time_ms(), clock.now());
    loop {
        let waiters =
            consensus.registry().register(&WatchKey::in_all_namespaces(Table::LockWaiters));
        if !has_waiters(&consensus.state()) {
            waiters.await;
            continue;
        }
        // A lock-delay begins only when a session ends, or a marked one loses a key.
        let causes = [Table::Sessions, Table::MarkedDelays].map(WatchKey::in_all_namespaces);
        let delays = consensus.registry().register(&causes.concat());
        let (state, now) = (consensus.state(), clock.now());
        if state.cluster_time_ms() != seen.0 {
            seen = (state.cluster_time_ms(), now);
        }
        let locks = unclaimed_locks(&state);
        drop(state);
        let due_at = |left_ms: u64| seen.1 + Duration::from_millis(left_ms);
        let next = locks.iter().map(|(.., left_ms)| due_at(*left_ms)).min();
        let due = locks.into_iter().filter(|(.., left_ms)| due_at(*left_ms) <= now);
        let passes = due.take(ROUND_MAX).map(|(namespace, key, _)| {
            context.propose_in(namespace, "lock-queue", Command::KvV1(KvCommandV1::PassLock(key)))
        });
        let results = join_all(passes).await;
        if let Some(error) = results.into_iter().find_map(Result::err) {
            tracing::debug!(%error, "cannot give a lock to its next waiter; retrying");
        }
        clock.sleep_until(now + ROUND_GAP).await;
        tokio::select! {
            biased;
            () = waiters => {}
            () = delays => {}
            () = clock.sleep_until(next.unwrap_or(now)), if next.is_some() => {}
        }
    }
}

fn has_waiters(state: &State) -> bool {
    state.namespaces().any(|namespace| state.has_lock_waiters(namespace))
}

/// Returns the free locks that have waiters: the namespace, the key, and the rest of the lock-delay in
/// milliseconds.
fn unclaimed_locks(state: &State) -> Vec<(Name, Bytes, u64)> {
    let all = state.namespaces().flat_map(|namespace| {
        let locks = state.unclaimed_locks(namespace).into_iter();
        locks.map(move |(key, left_ms)| (Name::clone(namespace), key, left_ms))
    });
    all.collect()
}
