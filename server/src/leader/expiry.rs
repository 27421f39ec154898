//! Ends sessions and catalog leases whose TTL has expired (runs the logic in `timers`).

use std::fmt::Display;
use std::time::Duration;

use futures_util::future::join_all;
use model::command::{Command, LeaseCommandV1};
use model::timeline::duty;
use model::{LeaseId, Name, SessionId};
use state::{State, Table, WatchKey};
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::timers::{ENDING_MAX, RenewableId, TICK, TtlTimers};
use super::{LeaderContext, LeaderState, NAMESPACE};

/// Minimum time between two comparisons of the timers with the table of sessions or leases. The
/// timer of a new session or lease may therefore start late, which only prolongs the life of the
/// session or lease.
const SYNC_GAP: Duration = Duration::from_secs(1);

/// Id of a session or catalog lease.
trait ExpiringId: RenewableId + Display {
    /// Name in log messages.
    const KIND: &'static str;
    /// Name of the leader's task in the Raft log entries that it proposes.
    const DUTY: &'static str;
    /// Table that contains the sessions or leases.
    const TABLE: Table;

    fn timers(duties: &LeaderState) -> &TtlTimers<Self>;

    /// Returns all sessions or leases that have a TTL, with their TTL in milliseconds.
    fn list(state: &State) -> Vec<(Self, u64)>;

    /// Returns the namespace of this session or lease, unless it has ended.
    fn namespace(self, state: &State) -> Option<Name>;

    /// Returns the command that ends this session or lease.
    fn end(self) -> Command;
}

impl ExpiringId for SessionId {
    const KIND: &'static str = "session";
    const DUTY: &'static str = duty::SESSION_TTL;
    const TABLE: Table = Table::Sessions;

    fn timers(duties: &LeaderState) -> &TtlTimers<Self> {
        &duties.timers
    }

    fn list(state: &State) -> Vec<(Self, u64)> {
        state.sessions_with_ttl()
    }

    fn namespace(self, state: &State) -> Option<Name> {
        state.namespace_of_session(self)
    }

    fn end(self) -> Command {
        Command::SessionDestroyV1(self)
    }
}

impl ExpiringId for LeaseId {
    const KIND: &'static str = "catalog lease";
    const DUTY: &'static str = duty::LEASE_TTL;
    const TABLE: Table = Table::Leases;

    fn timers(duties: &LeaderState) -> &TtlTimers<Self> {
        &duties.leases
    }

    fn list(state: &State) -> Vec<(Self, u64)> {
        state.leases_with_ttl()
    }

    fn namespace(self, state: &State) -> Option<Name> {
        state.namespace_of_lease(self)
    }

    fn end(self) -> Command {
        Command::LeaseV1(LeaseCommandV1::End(self))
    }
}

/// Gives all sessions and leases their full time again, after this server has become leader
/// or an archive was restored.
pub(super) fn begin(context: &LeaderContext) {
    let (state, now) = (context.consensus.state(), context.clock.now());
    context.duties.timers.begin(&SessionId::list(&state), now);
    context.duties.leases.begin(&LeaseId::list(&state), now);
    context.duties.client_leases.begin(&state, now);
}

/// Drops all timers after losing leadership.
pub(super) fn end(duties: &LeaderState) {
    duties.timers.end();
    duties.leases.end();
    duties.client_leases.end();
}

pub(super) async fn run(context: LeaderContext) {
    tokio::join!(follow::<SessionId>(&context), follow::<LeaseId>(&context), expire(&context));
}

/// Starts and removes timers when the table of sessions or leases changes.
async fn follow<Id: ExpiringId>(context: &LeaderContext) {
    // The deletion of a namespace also ends its sessions and leases.
    let keys = [Id::TABLE, Table::Namespaces].map(WatchKey::in_all_namespaces).concat();
    loop {
        let waiter = context.consensus.registry().register(&keys);
        let all = Id::list(&context.consensus.state());
        let now: Instant = context.clock.now();
        Id::timers(&context.duties).sync(&all, now);
        waiter.await;
        context.clock.sleep_until(now + SYNC_GAP).await;
    }
}

async fn expire(context: &LeaderContext) {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        tokio::join!(end_all::<SessionId>(context), end_all::<LeaseId>(context));
    }
}

/// Ends all expired sessions or leases, in batches. If that takes long, the timers' clock falls
/// behind real time, because each check of the timers advances their clock by at most 1 s. Sessions
/// and leases may then end late, but never early.
async fn end_all<Id: ExpiringId>(context: &LeaderContext) {
    while end_due::<Id>(context).await {}
}

/// Ends one batch. Returns true if another batch should follow at once: the batch was full, and all
/// proposals succeeded.
async fn end_due<Id: ExpiringId>(context: &LeaderContext) -> bool {
    let due = Id::timers(&context.duties).tick(context.clock.now());
    let is_full = due.len() == ENDING_MAX;
    let ended = join_all(due.into_iter().map(|id| end_one(context, id))).await;
    is_full && ended.into_iter().all(|ended| ended)
}

async fn end_one<Id: ExpiringId>(context: &LeaderContext, id: Id) -> bool {
    let namespace = id.namespace(&context.consensus.state()).unwrap_or_else(|| NAMESPACE.into());
    let ended = context.propose_in(namespace, Id::DUTY, id.end()).await;
    match &ended {
        Ok(_) => tracing::debug!(kind = Id::KIND, %id,
            "a session or catalog lease ended, because its TTL has expired"),
        Err(error) => tracing::warn!(kind = Id::KIND, %id, %error,
            "cannot end a session or catalog lease whose TTL has expired; retrying"),
    }
    Id::timers(&context.duties).ended(id, ended.is_ok());
    ended.is_ok()
}
