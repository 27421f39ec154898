//! The anti-entropy task: pushes changes to the catalog at once, and compares the whole local state
//! with the catalog from time to time.
//!
//! | module | contents |
//! |---|---|
//! | `unsynced` | services and checks whose catalog copy may be outdated (no I/O) |
//! | `diff` | compares the local state with the catalog and builds the writes (no I/O) |
//! | `new_check` | keeps healthy services in use while they get new checks (no I/O) |
//! | `node_checks` | keeps a new service out of use while a check of its node fails (no I/O) |
//! | `refused_checks` | reports the health of checks whose tokens the servers refuse (no I/O) |
//! | `requests` | confirms requests for maintenance mode before each comparison |
//! | `actions` | tells the leader who has asked for removals and drains |
//! | `copy` | reads the catalog for a namespace other than `default` |
//! | `everywhere` | services that a client has deregistered everywhere |
//! | `schedule` | schedule of full comparisons and retries (no I/O) |

mod actions;
mod copy;
pub(super) mod diff;
pub(super) mod everywhere;
mod last_error;
pub(super) mod new_check;
pub(super) mod node_checks;
pub(super) mod refused_checks;
mod requests;
pub(super) mod schedule;
pub(super) mod unsynced;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::backend::{Backend, ServerLinkState};
use model::gossip::members::{Members, Membership};
use model::row::CheckV1;
use model::rpc::{Body, ErrorCause, FailureKind, NodeWithServices, Op, Reply, Request, RpcError};
use model::{Name, NodeId};
use rt::{Clock, Rng};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use self::diff::{BATCH_OPS_MAX, CatalogCopy, CatalogPush, PushOutcome};
use self::everywhere::{RefusedServices, acceptance, refused_service};
use self::refused_checks::written_checks;
use self::schedule::SyncSchedule;
use self::unsynced::SyncTarget;
use super::LocalRegistry;

use crate::problems;

/// How often the connection to the servers is checked.
const LOOK: Duration = Duration::from_secs(1);
/// How often the connection to the servers is checked until the first full comparison has
/// succeeded.
const LOOK_AT_START: Duration = Duration::from_millis(100);

/// Pause after the first refusal for lack of disk space. The leader still takes removals, so the other
/// agents must first learn of the new instances from their peers.
const ALARM_TIME: Duration = Duration::from_secs(2);

/// The anti-entropy task of this node, which keeps the catalog equal to the local state.
pub(crate) struct CatalogSyncer {
    local: Arc<LocalRegistry>,
    backend: Arc<dyn Backend>,
    gossip: Arc<dyn Membership>,
    waiters: mpsc::Receiver<oneshot::Sender<()>>,
    node: Name,
    node_id: NodeId,
    hold_ms: u64,
    clock: Clock,
    rng: Rng,
    schedule: SyncSchedule,
    /// Whether a full comparison has ever succeeded.
    compared: bool,
    /// Version of the local state at the last push.
    pushed: u64,
    members: Arc<Members>,
    link_up: bool,
    /// Whether the leader has refused the last push for lack of disk space.
    is_catalog_full: bool,
}

impl CatalogSyncer {
    pub(crate) fn new(
        local: Arc<LocalRegistry>,
        backend: Arc<dyn Backend>,
        gossip: Arc<dyn Membership>,
        waiters: mpsc::Receiver<oneshot::Sender<()>>,
    ) -> Self {
        let (clock, rng) = (local.clock().clone(), local.rng().clone());
        let schedule = SyncSchedule::new(clock.now());
        let members = gossip.members();
        Self {
            node: Name::clone(&local.node().name),
            node_id: local.shared.node_id,
            hold_ms: rt::millis(local.shared.hold),
            local,
            backend,
            waiters,
            clock,
            rng,
            schedule,
            compared: false,
            pushed: u64::MAX,
            members,
            link_up: false,
            is_catalog_full: false,
            gossip,
        }
    }

    /// Keeps the catalog equal to the local state. Returns only when the namespace is gone.
    pub(crate) async fn run(mut self) {
        let local = Arc::clone(&self.local);
        let gossip = Arc::clone(&self.gossip);
        let mut waiting = Vec::new();
        let mut problem = problems::CATALOG_SYNC.handle();
        loop {
            local.resumed().await;
            let link = self.look_at_link();
            self.round().await;
            local.end_attempt_at_commands();
            local.log_activity(&mut local.state());
            if local.state().is_closed {
                return;
            }
            problem.set(local.last_sync_error());
            waiting.clear();
            let members = gossip.changed(self.members.sequence);
            let next_look = self.next_look();
            tokio::select! {
                biased;
                count = self.waiters.recv_many(&mut waiting, 64) => {
                    if count == 0 {
                        return;
                    }
                    self.schedule.on_client();
                }
                () = local.full_wanted.notified() => self.schedule.on_demand(self.clock.now()),
                () = local.leader_changed.notified() => self.compare_soon(),
                () = local.push_wanted.notified() => {}
                members = members => self.see_members(members),
                () = self.backend.link_changed(link) => {}
                () = tokio::time::sleep_until(next_look) => {}
            }
        }
    }

    /// Runs a full comparison if one is due, then pushes outstanding changes.
    async fn round(&mut self) {
        if !self.link_up {
            return;
        }
        if !self.local.is_default() {
            // The node and its failing checks must be in the catalog before any service.
            let mut comparisons = self.local.comparisons();
            if tokio::time::timeout(LOOK, comparisons.changed()).await.is_err() {
                return;
            }
        }

        let is_full = self.schedule.full_due(self.clock.now());
        self.synchronize(is_full).await;
        if is_full && self.local.is_default() {
            self.local.shared.comparisons.send_modify(|count| *count += 1);
        }
    }

    async fn synchronize(&mut self, is_full: bool) {
        let now = self.clock.now();
        let count = self.members.list.len();
        if !is_full && !self.schedule.may_push(now) {
            return;
        }
        if is_full {
            match self.compare().await {
                Ok(()) => {
                    self.compared = true;
                    self.pushed = u64::MAX;
                    let now = self.clock.now();
                    self.schedule.on_full_done(now, count, self.rng.unit());
                }
                Err(_) if self.local.state().is_closed => return,
                Err(error) => {
                    tracing::warn!(
                        namespace = self.local.logged_namespace(), %error,
                        "cannot compare local services and checks with the catalog; retrying"
                    );
                    let now = self.clock.now();
                    let (draw, is_limited) = (self.rng.unit(), error.is_limited());
                    self.schedule.on_full_failed(now, count, draw, is_limited);
                    *rt::lock(&self.local.sync_error) = Some(error);
                    return;
                }
            }
        }
        let version = {
            let mut state = self.local.state();
            state.due_deferred(now);
            state.version()
        };
        if version == self.pushed && !self.schedule.retry_due(now) {
            return;
        }
        self.pushed = version;
        let needs_requests = self.local.state().needs_requests(is_full);
        let compared = if needs_requests { self.compare().await } else { Ok(()) };
        let pushed = match compared {
            Err(error) if stops_all_pushes(&error) => Err(error),
            _ => self.push().await,
        };
        let is_refused = pushed.as_ref().is_err_and(RpcError::is_disk_full);
        let was_refused = std::mem::replace(&mut self.is_catalog_full, is_refused);
        if is_refused {
            self.local.shared.catalog_full.notify_one();
            if !was_refused {
                tokio::time::sleep(ALARM_TIME).await;
            }
        }
        match pushed {
            Ok(permitted) => {
                // Only a full comparison sends a refused change again.
                rt::lock(&self.local.sync_error)
                    .take_if(|it| permitted && (is_full || !it.is_denied()));
                self.schedule.on_pushed();
                if !permitted {
                    self.schedule.on_denied(self.clock.now(), count, self.rng.unit());
                } else if is_full {
                    self.schedule.on_all_permitted();
                }
            }
            Err(error) => {
                tracing::warn!(namespace = self.local.logged_namespace(), %error,
                    "not all changes of local services and checks were written to the catalog; \
                     retrying");
                *rt::lock(&self.local.sync_error) = Some(error.clone());
                let now = self.clock.now();
                self.schedule.on_pushed();
                if error.kind().is_temporary() {
                    let (draw, is_limited) = (self.rng.unit(), error.is_limited());
                    self.schedule.on_push_failed(now, count, draw, is_limited);
                } else if is_missing(&error) && !is_full {
                    // The comparison finds out whether it was deleted, or registers it again.
                    self.schedule.on_demand(now);
                } else {
                    self.schedule.on_push_refused(now, count, self.rng.unit());
                }
            }
        }
    }

    async fn compare(&self) -> Result<(), RpcError> {
        let catalog = self.read_after_requests().await?;
        self.local.state().compare(&catalog);
        Ok(())
    }

    async fn read_catalog(&self) -> Result<CatalogCopy, RpcError> {
        if self.local.is_default() {
            self.read_node().await
        } else {
            self.local.read_own_copy(&*self.backend).await
        }
    }

    async fn read_node(&self) -> Result<CatalogCopy, RpcError> {
        let token = Name::clone(&self.local.state().tokens.for_agent().0);
        let services = self.ask(Op::NodeServices { node: Arc::clone(&self.node) }, &token).await?;
        let checks = self.ask(Op::HealthNode { node: Arc::clone(&self.node) }, &token).await?;
        let node: Option<NodeWithServices> = services.try_into()?;
        let checks: Vec<Arc<CheckV1>> = checks.try_into()?;
        let (node, services) = node.map_or((None, Vec::new()), |(node, s)| (Some(node), s));
        Ok(CatalogCopy { node, services, checks })
    }

    /// Sends outstanding changes to the catalog until none is left, except those that failed in
    /// this call. Returns whether the servers permitted all of them.
    async fn push(&self) -> Result<bool, RpcError> {
        let mut failed = BTreeSet::new();
        let mut first_error = None;
        let mut permitted = true;
        let mut unreported = BTreeSet::new();
        loop {
            let pushes = self.local.state().pending(&failed);
            if pushes.is_empty() {
                if let Err(error) = self.report_health(&unreported).await {
                    tracing::warn!(namespace = self.local.logged_namespace(), %error,
                        "cannot report the health of checks with the agent's token; retrying");
                }
                self.report_actions().await?;
                return first_error.map_or(Ok(permitted), Err);
            }
            let results = self.send(&pushes).await?;
            let mut refused = RefusedServices::default();
            for (push, result) in pushes.iter().zip(results) {
                if let Some(service) = refused_service(push, &result)
                    && self.resolve_refusal(push, service, &mut refused).await
                {
                    continue;
                }
                match self.settle(push, result, &mut failed) {
                    Ok(PushOutcome::Refused) => {
                        permitted = false;
                        unreported.extend(written_checks(push));
                    }
                    Ok(_) => {}
                    Err(error) => {
                        first_error.get_or_insert(error);
                    }
                }
            }
            self.local.save_refused(refused).await;
        }
    }

    /// Writes the health of checks whose own tokens were refused, see [`self::refused_checks`].
    /// If this fails, the next full comparison finds these checks again.
    async fn report_health(&self, refused: &BTreeSet<Name>) -> Result<(), RpcError> {
        if refused.is_empty() {
            return Ok(());
        }
        let (catalog, is_filtered): (Vec<Arc<CheckV1>>, bool) = if self.local.is_default() {
            let token = Name::clone(&self.local.state().tokens.for_agent().0);
            let reply =
                self.request(Op::HealthNode { node: Arc::clone(&self.node) }, &token).await?;
            (reply.body.try_into()?, reply.meta.filtered)
        } else {
            (self.local.read_copies(&*self.backend).await?.checks, false)
        };

        let reports = self.local.state().health_reports(refused, &catalog, is_filtered);
        for batch in reports.chunks(BATCH_OPS_MAX) {
            for (report, result) in batch.iter().zip(self.send(batch).await?) {
                let check = written_checks(report).next().unwrap_or_default();
                match result {
                    Ok(()) => tracing::debug!(namespace = self.local.logged_namespace(), %check,
                        "check reported with the agent's token, because its own token is refused"),
                    Err(error) => tracing::debug!(namespace = self.local.logged_namespace(),
                        %check, %error,
                        "check not reported with the agent's token"),
                }
            }
        }
        Ok(())
    }

    /// Handles a service that the catalog refuses, because a client has deregistered it everywhere.
    /// Removes the service, or makes the catalog accept it if a client has registered it again
    /// since. The next push follows at once. Returns false if the catalog still refuses the
    /// service.
    async fn resolve_refusal(
        &self,
        push: &CatalogPush,
        service: Name,
        refused: &mut RefusedServices,
    ) -> bool {
        if self.local.remove_refused(&service, refused) {
            return true;
        }
        let accept = acceptance(push, &self.node, Name::clone(&service));
        let is_accepted = matches!(self.write(&[accept]).await.as_deref(), Ok([Ok(())]));
        if is_accepted {
            self.local.state().unsynced.unclaim(&service);
        }
        is_accepted
    }

    /// Records the outcome of a push. Returns the outcome, or the error if the push must be
    /// retried.
    fn settle(
        &self,
        push: &CatalogPush,
        result: Result<(), RpcError>,
        failed: &mut BTreeSet<SyncTarget>,
    ) -> Result<PushOutcome, RpcError> {
        let outcome = PushOutcome::of(&push.op, &result);
        self.local.state().settle(push, outcome);
        let Err(error) = result else {
            tracing::debug!(namespace = self.local.logged_namespace(),
                changes = %push.changes(), "changes written to the catalog");
            return Ok(outcome);
        };
        match outcome {
            PushOutcome::Done => {}
            PushOutcome::Refused => {
                tracing::warn!(namespace = self.local.logged_namespace(),
                    changes = %push.changes(), %error,
                    "changes not written to the catalog: their ACL token lacks the permission");
                *rt::lock(&self.local.sync_error) = Some(error);
            }
            PushOutcome::Failed => {
                tracing::warn!(namespace = self.local.logged_namespace(),
                    changes = %push.changes(), %error,
                    "changes not written to the catalog: the servers rejected them; retrying");
                failed.extend(push.covers.iter().map(|(target, _)| target.clone()));
                return Err(error);
            }
        }
        Ok(outcome)
    }

    /// Sends the operations in one batch. If the servers refuse the batch as a whole, sends each
    /// operation separately, so that an invalid one does not block the others.
    async fn send(&self, pushes: &[CatalogPush]) -> Result<Vec<Result<(), RpcError>>, RpcError> {
        match self.write(pushes).await {
            Err(error) if !stops_all_pushes(&error) && pushes.len() > 1 => {
                tracing::warn!(namespace = self.local.logged_namespace(), %error,
                    "the servers rejected a batch of catalog changes; sending them one by one");
            }
            Err(error) if !stops_all_pushes(&error) => return Ok(vec![Err(error)]),
            answer => return answer,
        }
        let mut results = Vec::with_capacity(pushes.len());
        for push in pushes {
            match self.write(std::slice::from_ref(push)).await {
                Err(error) if !stops_all_pushes(&error) => results.push(Err(error)),
                answer => results.extend(answer?),
            }
        }
        Ok(results)
    }

    /// Sends one request. The servers ignore the request if the node's name now belongs to another
    /// node id. Otherwise, a machine that hung and was replaced in the meantime could overwrite the
    /// entries of its replacement.
    async fn write(&self, pushes: &[CatalogPush]) -> Result<Vec<Result<(), RpcError>>, RpcError> {
        let token = pushes.first().map_or("", |push| push.token.as_str());
        let ops: Vec<Op> = pushes.iter().map(|push| push.op.clone()).collect();
        let results = self.write_with_actions(ops, token).await?;
        Ok(results.into_iter().map(|result| result.map(drop)).collect())
    }

    async fn ask(&self, op: Op, token: &str) -> Result<Body, RpcError> {
        self.request(op, token).await.map(|reply| reply.body)
    }

    async fn request(&self, op: Op, token: &str) -> Result<Reply, RpcError> {
        let mut request = Request::new(op);
        request.token = token.into();
        request.namespace = Name::clone(self.local.namespace());
        request.hold_ms = self.hold_ms;
        self.backend.ask(request).await
    }

    fn look_at_link(&mut self) -> ServerLinkState {
        let link = self.backend.link();
        let up = link.connected && link.leader_known;
        if up && !self.link_up {
            let (count, draw) = (self.members.list.len(), self.rng.unit());
            self.schedule.on_outage_end(self.clock.now(), count, draw);
        }
        if up != self.link_up {
            self.local.state().unsynced.set_offline(!up);
        }
        self.link_up = up;
        link
    }

    fn see_members(&mut self, members: Arc<Members>) {
        let servers = |members: &Members| -> BTreeSet<_> {
            members.alive().filter(|member| member.is_server()).map(|member| member.id).collect()
        };
        let more = !servers(&members).is_subset(&servers(&self.members));
        self.members = members;
        if more {
            self.compare_soon();
        }
    }

    /// Schedules a full comparison within seconds, because a server joined or the leader changed.
    fn compare_soon(&mut self) {
        let (count, draw) = (self.members.list.len(), self.rng.unit());
        self.schedule.on_server_up(self.clock.now(), count, draw);
    }

    fn next_look(&self) -> Instant {
        let now = self.clock.now();
        let look = rt::tick_within(now, if self.compared { LOOK } else { LOOK_AT_START });
        if !self.link_up {
            return look;
        }
        let deferred = self.local.state().next_deferred().map(|due| self.schedule.push_time(due));
        look.min(self.schedule.next()).min(deferred.unwrap_or(look)).max(now)
    }
}

/// Whether a push has failed because the catalog lacks its namespace, or the service of its checks.
fn is_missing(error: &RpcError) -> bool {
    error.is_missing_namespace() || error.classify() == ErrorCause::UnknownServiceOrCheck
}

/// Whether other pushes would fail in the same way. An outage of the primary datacenter concerns only
/// the tokens that the servers have to look up there.
fn stops_all_pushes(error: &RpcError) -> bool {
    error.kind().is_temporary() && error.kind() != FailureKind::RemoteUnreachable
}
