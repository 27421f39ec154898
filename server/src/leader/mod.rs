//! Tasks that only the leader runs. They start when this server becomes leader and stop when it
//! loses leadership.
//!
//! These tasks do not handle requests. They propose commands and change the Raft configuration.
//!
//! Tasks that observe servers (`membership`, `autopilot`) and scheduled snapshots run for the whole
//! term. Tasks that depend on the tables are also restarted whenever an archive is restored,
//! because that replaces the tables.
//!
//! | module | purpose |
//! |---|---|
//! | `timers`, `expiry` | TTLs of sessions and catalog leases: logic and its task |
//! | `client_leases/` | TTLs of the leases of etcd, Nacos, Eureka and ZooKeeper |
//! | `instance_checks` | health checks of Nacos's persistent instances |
//! | `znodes/` | deletes containers and expired znodes; shows Dubbo and Curator in the catalog |
//! | `catalog`, `absence`, `failed_node`, `unknown_nodes`, `reconcile` | registers gossip's members in the catalog |
//! | `blocked_gossip/` | keeps the services of a node in use while a firewall blocks only its gossip |
//! | `drain_notices` | tells agents about requests for their maintenance mode |
//! | `event_log` | logs lost locks, and the checks that have no agent |
//! | `probing` | tests whether ports accept connections |
//! | `servers`, `membership` | adds gossip's servers to Raft: logic and its task |
//! | `autopilot/` | health of the servers, promotion, removal of dead servers |
//! | `schedule` | scheduled snapshots |
//! | `primary/` | copies from the primary datacenter, learns of promotions, and starts the tasks of each role |
//! | `connect/` | creates roots of the certificate authority, removes replaced ones, copies from the primary datacenter |
//! | `coordinates` | writes network coordinates in batches |
//! | `acl` | creates the built-in policies and tokens, deletes expired tokens |
//! | `config_entry` | creates the config entries of the settings |
//! | `upkeep`, `retention` | reaps tombstones and advances cluster time; removes old releases of files, and expired rows |

mod absence;
mod acl;
mod autopilot;
mod blocked_gossip;
mod catalog;
mod client_leases;
mod config_entry;
mod connect;
mod coordinates;
mod drain_notices;
mod event_log;
mod expiry;
mod failed_node;
mod instance_checks;
mod lock_queue;
mod membership;
mod primary;
mod probing;
mod reconcile;
mod retention;
mod schedule;
mod servers;
mod timers;
mod unknown_nodes;
mod upkeep;
mod znodes;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt as _;
use model::backend::BoxFuture;
use model::command::{Command, Outcome, Rejection};
use model::gossip::event::GossipEvent;
use model::gossip::members::Membership;
use model::instance::checker::InstanceProber;
use model::rpc::{Op, Request, RpcError, RpcResult};
use model::{LeaseId, LogIndex, Name, SessionId};
use rt::{Clock, Rng, Tasks};
use tokio::time::{sleep, timeout};

pub(crate) use self::autopilot::AutopilotView;
use self::blocked_gossip::DeafReports;
pub(crate) use self::blocked_gossip::report_own_deafness;
pub(crate) use self::client_leases::BRAKED_KINDS;
use self::client_leases::LeaseTimers;
pub(crate) use self::coordinates::CoordinateQueue;
use self::drain_notices::DrainNotices;
use self::primary::ReplicationState;
pub(crate) use self::primary::{ReplicationRounds, new_period};
pub(crate) use self::servers::RecentlyRemoved;
use self::timers::TtlTimers;
#[cfg(any(test, fuzzing))]
pub(crate) use self::znodes::registration;
use crate::appconfig::SubscriberReports;
use crate::config::Config;
use crate::config_entry::ConfigEntryLock;
use crate::consensus::{Consensus, Proposal};
use crate::datacenters::Datacenters;
use crate::diagnosis::AgentReports;
use crate::primary::status::replication_token;
use crate::problems;

/// Pause before a new leader tries again to confirm its leadership.
const BARRIER_PAUSE: Duration = Duration::from_millis(50);
/// Time between two looks at whether there is a leader.
const LEADER_LOOK: Duration = Duration::from_secs(1);
/// Maximum time for the leader's tasks to stop. They can be cancelled at any await.
const STOP_MAX: Duration = Duration::from_secs(1);
/// Maximum time for proposing a command.
const PROPOSE_MAX: Duration = Duration::from_secs(10);
/// Maximum time for aborting an unfinished restore of an archive.
const ABORT_MAX: Duration = Duration::from_secs(2);
/// Namespace of the agents' nodes, and of everything else that the leader's tasks write unless they
/// name another one.
pub(crate) const NAMESPACE: &str = model::DEFAULT_NAMESPACE;

/// State shared by the endpoint and the leader's tasks.
#[derive(Debug, Default)]
pub(crate) struct LeaderState {
    /// TTL timers of sessions.
    pub(crate) timers: TtlTimers<SessionId>,
    /// TTL timers of catalog leases.
    pub(crate) leases: TtlTimers<LeaseId>,
    /// TTL timers of client leases.
    pub(crate) client_leases: LeaseTimers,
    /// Servers that an operator removed, which must not be added again immediately.
    pub(crate) recently_removed: RecentlyRemoved,
    /// Autopilot's view of the servers.
    pub(crate) autopilot: AutopilotView,
    /// Network coordinates that are not written yet.
    pub(crate) coordinates: CoordinateQueue,
    /// State of the replication from the primary datacenter.
    pub(crate) replication: ReplicationState,
    /// Lets only one config entry change at a time.
    pub(crate) config_changes: ConfigEntryLock,
    /// The clients that watch files of the configuration centre.
    pub(crate) subscribers: SubscriberReports,
    /// The problems that agents have reported.
    pub(crate) agent_reports: AgentReports,
    /// Why the last scheduled snapshot has failed, while this server leads.
    pub(crate) snapshot_error: std::sync::Mutex<Option<model::Name>>,
    /// The agents that receive no gossip.
    pub(crate) deaf_reports: DeafReports,
    /// The agents that must be told about a request for their maintenance mode.
    pub(crate) drain_notices: DrainNotices,
    /// Checks the ports of instances and nodes. `None` in simulations without sockets.
    pub(crate) prober: Option<Arc<dyn InstanceProber>>,
}

/// Everything that the leader's tasks depend on.
#[derive(Clone)]
pub(crate) struct LeaderContext {
    pub(crate) config: Arc<Config>,
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) gossip: Arc<dyn Membership>,
    pub(crate) datacenters: Arc<dyn Datacenters>,
    pub(crate) duties: Arc<LeaderState>,
    pub(crate) clock: Clock,
    pub(crate) rng: Rng,
}

/// The leader's tasks in the current term.
struct LeaderTasks {
    term: u64,
    /// Tasks that observe servers. They run for the whole term. They need not restart when an
    /// archive is restored, because that only replaces the tables.
    term_tasks: Tasks,
    epoch: u64,
    /// Tasks that depend on the tables. They restart whenever an archive is restored, because that
    /// replaces the tables.
    epoch_tasks: Tasks,
}

/// Starts and stops the leader's tasks when leadership changes, and restarts some of them after an
/// archive is restored.
pub(crate) async fn run(context: LeaderContext, tasks: Tasks) {
    let mut leadership = context.consensus.leadership();
    let mut epoch = context.consensus.epoch();
    let stop = tasks.token();
    let mut current: Option<LeaderTasks> = None;
    loop {
        let now = leadership.get_new();
        let epoch_now = epoch.get_new();
        if now.leader.is_some() {
            context.duties.client_leases.note_leader(context.clock.now());
        }
        let term = now.is_leader.then_some(now.term);
        if current.as_ref().map(|running| running.term) != term {
            if let Some(running) = current.take() {
                running.end(&context).await;
            }
            current = term.map(|term| LeaderTasks::begin(&context, &tasks, term, epoch_now));
        } else if let Some(running) = current.as_mut().filter(|one| one.epoch != epoch_now) {
            running.stop_epoch_tasks(&context).await;
            running.start_epoch_tasks(&context, &tasks, epoch_now);
        }
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            changed = leadership.changed() => if changed.is_err() { break },
            changed = epoch.changed() => if changed.is_err() { break },
            () = rt::sleep_until_tick(LEADER_LOOK) => {}
        }
    }
    if let Some(running) = current {
        running.end(&context).await;
    }
}

impl LeaderTasks {
    fn begin(context: &LeaderContext, tasks: &Tasks, term: u64, epoch: u64) -> Self {
        tracing::info!(term, restores = epoch, "this server is the leader: starting leader tasks");
        context.duties.subscribers.reset(context.clock.now());
        context.duties.agent_reports.reset(context.clock.now());
        let term_tasks = tasks.child();
        let duties = start_term_tasks(context.clone(), term_tasks.clone());
        term_tasks.spawn_until_stop("leader duties", duties);
        let mut running = Self { term, term_tasks, epoch, epoch_tasks: tasks.child() };
        running.start_epoch_tasks(context, tasks, epoch);
        running
    }

    fn start_epoch_tasks(&mut self, context: &LeaderContext, tasks: &Tasks, epoch: u64) {
        (self.epoch, self.epoch_tasks) = (epoch, tasks.child());
        let duties = start_epoch_tasks(context.clone(), self.epoch_tasks.clone());
        self.epoch_tasks.spawn_until_stop("leader duties", duties);
    }

    async fn end(self, context: &LeaderContext) {
        tracing::info!(
            term = self.term,
            "this server no longer leads or is stopping: stopping leader tasks"
        );
        self.term_tasks.stop();
        self.stop_epoch_tasks(context).await;
        wait_for(&self.term_tasks).await;
        // Clear autopilot's view only after its task has stopped. Otherwise the task could store a
        // new view afterwards.
        context.duties.autopilot.forget();
        context.duties.subscribers.reset(context.clock.now());
        context.duties.agent_reports.reset(context.clock.now());
    }

    async fn stop_epoch_tasks(&self, context: &LeaderContext) {
        wait_for(&self.epoch_tasks).await;
        expiry::end(&context.duties);
        context.duties.replication.reset();
        context.duties.coordinates.forget();
    }
}

/// Cancels these tasks and waits until they have stopped.
async fn wait_for(duties: &Tasks) {
    let stopped = duties.stop_and_wait(STOP_MAX).await;
    if !stopped.unfinished.is_empty() {
        let unfinished = stopped.names();
        tracing::warn!(%unfinished, "some leader tasks did not stop in time; not waiting for them");
    }
}

/// Waits until the leader has applied all entries from before its election. A leader that has regained its
/// quorum in the same term also waits for the entries that it could not commit meanwhile.
async fn caught_up(context: &LeaderContext) {
    let (consensus, last) = (&context.consensus, context.consensus.last_position());
    while let Err(error) = consensus.read_index().and_then(|_| consensus.applied(last)).await {
        tracing::debug!(%error, "new leader has not applied all earlier log entries yet; retrying");
        sleep(BARRIER_PAUSE).await;
    }
}

/// Starts the tasks that run for the whole term.
async fn start_term_tasks(context: LeaderContext, tasks: Tasks) {
    caught_up(&context).await;
    let left = context.consensus.state().restoring();
    if let Some(left) = left {
        // An earlier leader started this restore of an archive. Only that leader had the archive,
        // so the restore can never be completed.
        let abort = Command::RestoreAbortV1(left);
        if let Err(error) = applied_within(ABORT_MAX, context.propose("restore", abort)).await {
            tracing::debug!(%error,
                "cannot abort the restore of an archive that a former leader left unfinished; the \
                 restore will expire");
        }
    }
    tasks.spawn_until_stop("server membership", membership::run(context.clone()));
    tasks.spawn_until_stop("autopilot", autopilot::run(context.clone()));
    tasks.spawn_until_stop("scheduled snapshots", schedule::run(context));
}

/// Starts the tasks that run until a restored archive replaces the tables.
async fn start_epoch_tasks(context: LeaderContext, tasks: Tasks) {
    let position = context.consensus.last_position();
    caught_up(&context).await;
    let before_term = LogIndex(position.0.saturating_add(context.consensus.state().index_offset()));
    // This event makes agents compare their services with the catalog. An earlier leader may have
    // missed changes, or a restore may have replaced the catalog.
    let new_leader = GossipEvent::NewLeader(context.config.node_name.as_str().into());
    if let Err(error) = context.gossip.fire_event(new_leader).await {
        tracing::debug!(%error,
            "cannot announce the new leader to the agents; they compare their services with the \
             catalog on their own schedule");
    }
    expiry::begin(&context);
    tasks.spawn_until_stop("session expiry", expiry::run(context.clone()));
    tasks.spawn_until_stop("client leases", client_leases::run(context.clone()));
    tasks.spawn_until_stop("instance checks", instance_checks::run(context.clone()));
    tasks.spawn_until_stop("znode reaper", znodes::reap(context.clone()));
    tasks.spawn_until_stop("znode services", znodes::mirror(context.clone()));
    tasks.spawn_until_stop("lock queue", lock_queue::run(context.clone()));
    tasks.spawn_until_stop("member reconcile", reconcile::run(context.clone()));
    tasks.spawn_until_stop("event log", event_log::run(context.clone()));
    tasks.spawn_until_stop("drain notices", drain_notices::run(context.clone()));
    tasks.spawn_until_stop("autopilot seed", autopilot::seed(context.clone()));
    tasks.spawn_until_stop("root renewal", connect::renewal::run(context.clone()));
    tasks.spawn_until_stop("coordinates", coordinates::run(context.clone()));
    tasks.spawn_until_stop(
        "datacenter role",
        primary::run(context.clone(), tasks.clone(), before_term),
    );
    tasks.spawn_until_stop("promotions", primary::choice::run(context.clone()));
    tasks.spawn_until_stop("leader upkeep", upkeep::run(context));
}

impl LeaderContext {
    /// Proposes a command on behalf of one of the leader's tasks. Reports the result to the list of
    /// problems, so the task need not.
    pub(crate) async fn propose(
        &self,
        duty: &'static str,
        command: Command,
    ) -> Result<LogIndex, RpcError> {
        self.propose_in(NAMESPACE.into(), duty, command).await
    }

    /// Like [`LeaderContext::propose`], in any namespace.
    pub(crate) async fn propose_in(
        &self,
        namespace: Name,
        duty: &'static str,
        command: Command,
    ) -> Result<LogIndex, RpcError> {
        let proposal = Proposal {
            namespace,
            retry: None,
            actor: Name::from(duty),
            reason: Name::default(),
            command,
        };
        let applied = applied_within(PROPOSE_MAX, self.consensus.propose(proposal)).await;
        let result = applied.and_then(|applied| match applied {
            (
                index,
                Outcome::Done
                | Outcome::Bool(_)
                | Outcome::Txn(Ok(_))
                | Outcome::RangeTxn(_)
                | Outcome::Znode(_)
                | Outcome::Undo(_)
                | Outcome::AppConfig(_),
            ) => Ok(index),
            (_, Outcome::Rejected(rejection)) => Err(RpcError::Rejected(rejection)),
            (_, Outcome::Txn(Err(errors))) => {
                let what = errors.into_iter().next().map_or_else(String::new, |error| error.what);
                Err(RpcError::Rejected(Rejection::Other(what)))
            }
        });
        problems::LEADER_WRITE.note(duty, &result);
        result
    }

    /// Asks the primary datacenter with the replication token. If `after` is not zero, a read first
    /// waits for a change after this index, but at most for `wait`.
    fn ask_primary(
        &self,
        primary: &Name,
        op: Op,
        after: LogIndex,
        wait: Duration,
    ) -> BoxFuture<'static, RpcResult> {
        let token = replication_token(&self.config, &self.consensus.state()).0;
        let wait_ms = if after == LogIndex::ZERO { 0 } else { rt::millis(wait) };
        let request = Request { token, min_index: after, wait_ms, ..Request::new(op) };
        self.datacenters.ask(primary, request)
    }
}

async fn applied_within<T>(
    limit: Duration,
    proposing: impl Future<Output = Result<T, RpcError>>,
) -> Result<T, RpcError> {
    let proposed = timeout(limit, proposing).await;
    proposed.unwrap_or_else(|_| Err(RpcError::Broken("not applied in time".to_owned())))
}
