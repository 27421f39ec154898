//! Runs the leader's tasks that depend on whether this datacenter is the primary one, and starts them again when
//! a promotion changes that. [`crate::primary`] makes the decisions.
//!
//! | module | purpose |
//! |---|---|
//! | `choice` | learns of promotions from the other datacenters |
//! | `replication` | copies the global objects from the primary datacenter |
//! | `previous_release`, `origin` | the same while either datacenter has servers of 0.6.0 |
//! | `rounds` | lets requests wait for a round of replication |

pub(super) mod choice;
pub(super) mod origin;
mod previous_release;
mod replication;
mod rounds;
#[cfg(test)]
mod tests;

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use model::acl::AclReplication;
use model::primary::PrimaryCommandV1;
use model::row::PeriodId;
use model::rpc::RpcError;
use model::{LogIndex, Name};
use rt::{Backoff, Tasks};
use state::{GlobalTables, State};
use tokio::time::sleep;

use self::replication::ObjectStream;
pub(crate) use self::rounds::ReplicationRounds;
use super::{LeaderContext, acl, config_entry, connect, wait_for};
use crate::config::Config;
use crate::primary::DatacenterRole;
use crate::primary::status::LeaderFacts;

/// Pause after the first error. Each further error doubles it.
pub(super) const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The pauses of all tasks that copy from the primary datacenter.
pub(super) const RETRY: Backoff = Backoff { first: PAUSE_MIN, longest: Duration::from_secs(60) };
/// Pause before another attempt to begin or end a period.
const TURN_PAUSE: Duration = Duration::from_millis(200);

/// The state of replication that the endpoint shares with the leader's tasks.
#[derive(Debug, Default)]
pub(crate) struct ReplicationState {
    /// Rounds for policies, roles, tokens and users.
    pub(crate) acl: ReplicationRounds,
    /// Rounds for config entries.
    pub(crate) entries: ReplicationRounds,
    /// Rounds for the certificate authority.
    pub(crate) authority: ReplicationRounds,
    /// Whether the roots of another certificate authority are held back.
    pub(super) holds_authority: AtomicBool,
    /// Whether the periods are right for this leader, so that other datacenters may copy from it.
    is_settled: AtomicBool,
    /// The state of the replication of access control, for clients.
    status: Mutex<AclReplication>,
}

impl ReplicationState {
    pub(crate) fn is_settled(&self) -> bool {
        self.is_settled.load(Ordering::SeqCst)
    }

    /// Forgets what belongs to one leader in one role.
    pub(super) fn reset(&self) {
        self.is_settled.store(false, Ordering::SeqCst);
        self.holds_authority.store(false, Ordering::SeqCst);
        rt::lock(&self.status).running = false;
        for rounds in [&self.acl, &self.entries, &self.authority] {
            rounds.reset();
        }
    }

    pub(crate) fn facts(&self, config: &Config) -> LeaderFacts {
        let acl = config.acl.enabled.then(|| self.acl.confirmed_ms());
        LeaderFacts {
            confirmed_ms: acl.into_iter().chain([self.entries.confirmed_ms()]).min().flatten(),
            holds_authority: self.holds_authority.load(Ordering::SeqCst),
        }
    }

    /// Returns the state of the replication of access control.
    pub(crate) fn acl_status(&self, role: DatacenterRole<'_>) -> AclReplication {
        let Some(source) = role.source() else { return AclReplication::default() };
        let kind = if role.replicates_tokens() { "tokens" } else { "policies" };
        AclReplication {
            enabled: true,
            source,
            kind: kind.into(),
            ..rt::lock(&self.status).clone()
        }
    }
}

/// Returns the id for a new period.
pub(crate) fn new_period(rng: &rt::Rng) -> PeriodId {
    PeriodId(rng.u64().max(1))
}

/// Runs the tasks of each role in turn. `before_term` is the last index before this leader's first change.
pub(super) async fn run(context: LeaderContext, tasks: Tasks, before_term: LogIndex) {
    let mut is_new_leader = true;
    loop {
        let source = context.source();
        // Servers may have returned from older disks, and would then use the indexes of their period again.
        let after = std::mem::take(&mut is_new_leader).then_some(before_term);
        while let Err(error) = settle_periods(&context, after).await {
            tracing::debug!(%error, "cannot begin or end a period of global changes; retrying");
            sleep(TURN_PAUSE).await;
        }
        context.duties.replication.is_settled.store(true, Ordering::SeqCst);

        let running = tasks.child();
        start_tasks(&context, &running, source.as_ref());
        context.until_state(|state| context.role(state).source() != source).await;

        wait_for(&running).await;
        context.duties.replication.reset();
        let primary = context.role(&context.consensus.state()).primary();
        tracing::info!(%primary, "the primary datacenter has changed");
    }
}

/// Makes sure that only a primary datacenter has an open period. With `after`, it also gets a new one from there.
async fn settle_periods(context: &LeaderContext, after: Option<LogIndex>) -> Result<(), RpcError> {
    let state = context.consensus.state();
    let Some(row) = state.global().row() else { return Ok(()) };
    let is_primary = context.role(&state).is_primary();
    let is_due = match row.open_period() {
        Some(_) => !is_primary || after.is_some(),
        None => is_primary && row.handover.is_none(),
    };
    let after = after.unwrap_or(state.applied());
    drop(state);

    if is_due {
        let turn = PrimaryCommandV1::Turn { id: new_period(&context.rng), is_primary, after };
        context.propose("primary", turn.into()).await?;
    }
    Ok(())
}

fn start_tasks(context: &LeaderContext, tasks: &Tasks, source: Option<&Name>) {
    tasks.spawn_until_stop("certificate authority", connect::run(context.clone(), source.cloned()));
    tasks.spawn_until_stop("acl upkeep", acl::run(context.clone(), source.is_none()));
    let Some(primary) = source else {
        return tasks.spawn_until_stop("config entries", config_entry::run(context.clone()));
    };

    let copy = |stream| replication::run(context.clone(), Name::clone(primary), stream);
    tasks.spawn_until_stop("config replication", copy(ObjectStream::Entries));
    if context.config.acl.enabled {
        tasks.spawn_until_stop("acl replication", copy(ObjectStream::Acl));
    }
}

impl LeaderContext {
    pub(super) fn role<'a>(&'a self, state: &'a State) -> DatacenterRole<'a> {
        DatacenterRole::new(&self.config, state.global())
    }

    /// Returns the datacenter from which this one copies now.
    pub(super) fn source(&self) -> Option<Name> {
        self.role(&self.consensus.state()).source()
    }

    /// Waits for a condition on this datacenter's part in replication.
    async fn until_state(&self, is_reached: impl Fn(&State) -> bool) {
        loop {
            let changed = self.consensus.registry().register(&GlobalTables::watch_keys(&[]));
            if is_reached(&self.consensus.state()) {
                return;
            }
            changed.await;
        }
    }
}
