//! Ends client leases whose time has run out (runs the logic in `timers`), unless `brake` keeps them.

mod brake;
mod lease_timer;
mod probes;
#[cfg(test)]
mod tests;
mod timers;

use std::future::pending;
use std::time::Duration;

use futures_util::future::join_all;
use model::command::Command;
use model::timeline::duty;
use rt::ProblemHandle;
use state::{Table, WatchKey};
use tokio::time::{sleep, timeout};

pub(crate) use self::brake::BRAKED_KINDS;
use self::probes::BrakeProbes;
use self::timers::DueLeases;
pub(crate) use self::timers::LeaseTimers;
use super::LeaderContext;
use super::probing::{ProbeRange, RunningProbes};
use crate::problems;

/// Minimum time between two looks at the timers, in which further leases become due.
const GAP: Duration = Duration::from_millis(25);

/// Runs the timers, and the probes of the brake. Sleeps until the table changes while there are no leases.
pub(super) async fn run(context: LeaderContext) {
    let keys = WatchKey::in_all_namespaces(Table::ClientLeases);
    let timers = &context.duties.client_leases;
    let range = match context.duties.prober {
        Some(_) => ProbeRange::of_leader(context.config.rpc_advertise.ip()),
        None => ProbeRange::Nothing,
    };
    let mut schedule = BrakeProbes::new(timers, context.clock.now());
    let mut probes = RunningProbes::new(context.duties.prober.clone());
    let mut report = BrakeReport(problems::SILENT_CLIENTS.handle());

    loop {
        let changed = context.consensus.registry().register(&keys);
        let due = timers.tick(&context.consensus.state(), range, context.clock.now());
        report.show(due.kept);

        let until_next_tick = async {
            let pause = due.pause;
            expire(&context, due).await;
            sleep(GAP).await;
            match pause {
                Some(pause) => _ = timeout(pause.saturating_sub(GAP), changed).await,
                None => changed.await,
            }
        };
        let probing = async {
            probes.run(&mut schedule, &context.clock).await;
            pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = until_next_tick => {}
            () = probing => {}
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
        context.propose_in(namespace, duty::CLIENT_LEASE_TTL, command)
    });
    if let Some(error) = join_all(proposals).await.into_iter().find_map(Result::err) {
        tracing::warn!(%error, "cannot end client leases whose TTL has expired; retrying");
    }
}

/// Tells operators how many leases the brakes keep, for as long as this server leads.
struct BrakeReport(ProblemHandle);

impl BrakeReport {
    fn show(&mut self, kept: usize) {
        if kept > 0 || self.0.is_failing() {
            metrics::gauge!("muster.client_leases.kept").set(kept as f64);
        }
        self.0.set((kept > 0).then(|| format!("{kept} leases are kept beyond their time")));
    }
}

impl Drop for BrakeReport {
    fn drop(&mut self) {
        self.show(0);
    }
}
