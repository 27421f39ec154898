//! Ends client leases whose time has run out (runs the logic in `timers`).

#[cfg(test)]
mod tests;
mod timers;

use std::time::Duration;

use futures_util::future::join_all;
use model::command::Command;
use state::{Table, WatchKey};
use tokio::time::{sleep, timeout};

use self::timers::DueLeases;
pub(crate) use self::timers::LeaseTimers;
use super::LeaderContext;

/// Minimum time between two looks at the timers, in which further leases become due.
const GAP: Duration = Duration::from_millis(25);

/// Runs the timers. Sleeps until the table changes while there are no leases.
pub(super) async fn run(context: LeaderContext) {
    let keys = WatchKey::in_all_namespaces(Table::ClientLeases);
    let timers = &context.duties.client_leases;
    loop {
        let changed = context.consensus.registry().register(&keys);
        let due = timers.tick(&context.consensus.state(), context.clock.now());
        let pause = due.pause;
        expire(&context, due).await;
        sleep(GAP).await;
        match pause {
            Some(pause) => _ = timeout(pause.saturating_sub(GAP), changed).await,
            None => changed.await,
        }
    }
}

/// Proposes the commands. The timers return the leases of a failed one again.
async fn expire(context: &LeaderContext, due: DueLeases) {
    // Without a quorum, no renewal was accepted, and a command would take effect when it returns.
    if due.commands.is_empty() || context.consensus.confirm_lease().await.is_err() {
        return;
    }
    metrics::counter!("muster.client_leases.expired").increment(due.count as u64);
    let proposals = due.commands.into_iter().map(|(namespace, command)| {
        let command = Command::ClientLeaseV1(Box::new(command));
        context.propose_in(namespace, "client-lease-ttl", command)
    });
    if let Some(error) = join_all(proposals).await.into_iter().find_map(Result::err) {
        tracing::warn!(%error, "cannot end client leases whose TTL has expired; retrying");
    }
}
