//! Gives access to openraft's metrics through functions, so that no caller can hold the lock of the
//! metrics. [`crate::watched`] explains why this matters.

use ::metrics::Counter;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver as _;
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::alias::WatchReceiverOf;

use super::Core;
use super::types::{LogId, RaftId, TypeConfig, Vote};
use crate::watched::SenderDropped;

/// All of openraft's metrics.
pub(crate) type RaftMetrics = openraft::RaftMetrics<TypeConfig>;

/// Watches the metrics of one Raft core.
///
/// openraft publishes its metrics several times for each write, and also for each heartbeat.
/// Each time, all tasks are woken that wait for a change. A task that only needs to know about
/// elections and configurations uses [`RoleMetrics`] instead.
pub(crate) struct RaftMetricsWatch(WatchReceiverOf<TypeConfig, RaftMetrics>);

impl RaftMetricsWatch {
    /// Watches the metrics of this core.
    #[expect(clippy::disallowed_methods, reason = "wrapped here")]
    pub(crate) fn of(core: &Core) -> Self {
        Self(core.metrics())
    }

    /// Returns what `find` reads from the current metrics. `find` is a plain function that captures
    /// no variables, so it cannot take another lock while the metrics are locked.
    pub(crate) fn look<R>(&self, find: fn(&RaftMetrics) -> R) -> R {
        find(&self.0.borrow_watched())
    }

    /// Like [`RaftMetricsWatch::look`], but also marks the current metrics as seen, so that
    /// [`RaftMetricsWatch::changed`] waits for newer ones.
    pub(crate) fn look_new<R>(&mut self, find: fn(&RaftMetrics) -> R) -> R {
        find(&self.0.borrow_and_update())
    }

    /// Waits until the current metrics are newer than those that were last marked as seen.
    ///
    /// # Errors
    /// The core has stopped, so there will be no further change.
    pub(crate) async fn changed(&mut self) -> Result<(), SenderDropped> {
        self.0.changed().await.map_err(|_| SenderDropped)
    }
}

/// Like [`RaftMetricsWatch`], but waits only for rare changes: of this server's role, its vote, the leader
/// or the Raft configuration.
pub(crate) struct RoleMetrics {
    all: RaftMetricsWatch,
    /// The part of the metrics that openraft only publishes after such a change.
    rare: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    /// The role that was last marked as seen.
    seen: Role,
}

/// The role of this server, its vote, the leader, and the log id of the Raft configuration.
type Role = (ServerState, Vote, Option<RaftId>, Option<LogId>);

impl RoleMetrics {
    /// Watches the metrics of this core.
    #[expect(clippy::disallowed_methods, reason = "wrapped here")]
    pub(crate) fn of(core: &Core) -> Self {
        let all = RaftMetricsWatch::of(core);
        Self { seen: all.look(role), rare: core.server_metrics(), all }
    }

    /// Returns what `find` reads from the current metrics, and marks their role as seen.
    pub(crate) fn look_new<R>(&mut self, find: fn(&RaftMetrics) -> R) -> R {
        let metrics = self.all.0.borrow_and_update();
        self.seen = role(&metrics);
        find(&metrics)
    }

    /// Waits until the role, vote, leader or configuration differs from what was last marked as
    /// seen. Then marks the new values as seen.
    ///
    /// # Errors
    /// The core has stopped, so there will be no further change.
    pub(crate) async fn changed(&mut self) -> Result<(), SenderDropped> {
        loop {
            // openraft publishes `rare` first, and `all` right after it. So read `all` before
            // `rare`. If they differ, `all` was outdated. The next value of `all` is then already
            // there, or will be in a moment.
            let now = self.all.look_new(role);
            if now != self.seen {
                self.seen = now;
                return Ok(());
            }
            if now == self.published_role() {
                self.rare.changed().await.map_err(|_| SenderDropped)?;
            } else {
                self.all.changed().await?;
            }
        }
    }

    /// Waits until any of the metrics has changed, see [`RaftMetricsWatch::changed`].
    pub(crate) async fn any_changed(&mut self) -> Result<(), SenderDropped> {
        self.all.changed().await
    }

    fn published_role(&mut self) -> Role {
        let rare = self.rare.borrow_and_update();
        (rare.state, rare.vote, rare.current_leader, *rare.membership_config.log_id())
    }
}

fn role(metrics: &RaftMetrics) -> Role {
    let configuration = *metrics.membership_config.log_id();
    (metrics.state, metrics.vote, metrics.current_leader, configuration)
}

/// Counts how often this server has become leader, candidate or follower. The metrics have Consul's
/// names.
pub(crate) struct StateCounters {
    last: Option<ServerState>,
    leader: Counter,
    candidate: Counter,
    follower: Counter,
}

impl StateCounters {
    pub(crate) fn new() -> Self {
        Self {
            last: None,
            leader: ::metrics::counter!("raft.state.leader"),
            candidate: ::metrics::counter!("raft.state.candidate"),
            follower: ::metrics::counter!("raft.state.follower"),
        }
    }

    /// Counts this state if it is a new one.
    pub(crate) fn look(&mut self, state: ServerState) {
        if self.last.replace(state) == Some(state) {
            return;
        }
        match state {
            ServerState::Leader => self.leader.increment(1),
            ServerState::Candidate => self.candidate.increment(1),
            ServerState::Follower => self.follower.increment(1),
            ServerState::Learner | ServerState::Shutdown => {}
        }
    }
}

/// Returns what `find` reads from the core's current metrics.
pub(crate) fn look<R>(core: &Core, find: fn(&RaftMetrics) -> R) -> R {
    RaftMetricsWatch::of(core).look(find)
}
