//! Renews client leases at the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::backend::{Backend, BoxFuture};
use model::client_lease::{LEASES_MAX, LeaseOp, LeaseReply, RENEWALS_MAX, RenewalResult};
use model::row::LeaseKeyV1;
use model::rpc::{Request, RpcError};
use model::{LogIndex, Name};
use rt::{Clock, Tasks};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep};

use super::ClientScope;
use super::queues::ScopeQueues;
use crate::contact::Contact;
use crate::problems::SERVER_REQUESTS;

/// Time for which renewals in the background are collected.
const COLLECT_TIME: Duration = Duration::from_millis(100);

/// Pause after a renewal that no server has answered.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Time after the return of a leader in which this agent registers the instances of open connections
/// again. Until then, a held lease that the leader lacks does not count as lost.
const REPAIR_TIME: Duration = Duration::from_secs(20);

/// Age from which a renewal in the background is dropped. It could revive a client that has died.
const RENEWAL_AGE_MAX: Duration = Duration::from_secs(7);

/// Longest time that one request with such renewals looks for the leader, in milliseconds.
const BACKGROUND_HOLD_MS: u64 = 3_000;

/// Maximum number of scopes with renewals in the background. Renewals of further ones are dropped.
/// Only an outage, in which tokens cannot be checked, lets that many accumulate.
const SCOPES_MAX: usize = 20_000;

/// Maximum number of lost leases whose clients have not learnt of it yet. Beyond it, all are
/// forgotten; the next renewal finds them again.
const LOST_MAX: usize = 100_000;

/// The id of a lease, and where to send the answer to its renewal.
type WaitingRenewal = (u64, oneshot::Sender<Result<RenewalAnswer, RpcError>>);

/// Renews leases for the clients of this agent.
pub struct LeaseKeeper {
    pub(super) backend: Arc<dyn Backend>,
    pub(super) contact: Contact,
    pub(super) tasks: Tasks,
    pub(super) clock: Clock,
    /// Whether this agent has accepted registrations that the leader does not have yet.
    pub(super) has_unwritten: AtomicBool,
    /// Number of leases that [`LeaseKeeper::hold`] renews.
    pub(super) held: AtomicUsize,
    started: Instant,
    confirmed: Mutex<ScopeQueues<WaitingRenewal>>,
    /// The leases to renew in the background, with the times of their heartbeats. Each scope in this
    /// map has a task.
    background: Mutex<BTreeMap<ClientScope, BTreeMap<u64, Instant>>>,
    /// Leases, with their namespace, that the leader did not renew in the background.
    lost: Mutex<BTreeSet<(LeaseKeyV1, Name)>>,
}

/// The leader's answer to a renewal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RenewalAnswer {
    /// Whether the lease was renewed.
    pub result: RenewalResult,
    /// The revision of the namespace's keys before the renewal.
    pub revision: LogIndex,
}

/// Keeps a lease alive until it is dropped. That does not end the lease: if the client has left,
/// send [`InstanceChangeV1::EndLease`](model::instance::InstanceChangeV1::EndLease).
pub struct HeldLease {
    losses: watch::Receiver<()>,
}

impl LeaseKeeper {
    /// Creates a keeper. It has no task while it has nothing to renew.
    pub fn new(
        backend: Arc<dyn Backend>,
        contact: Contact,
        clock: Clock,
        tasks: &Tasks,
    ) -> Arc<Self> {
        Arc::new(Self {
            backend,
            contact,
            tasks: tasks.clone(),
            started: clock.now(),
            clock,
            has_unwritten: AtomicBool::new(false),
            held: AtomicUsize::new(0),
            confirmed: Mutex::default(),
            background: Mutex::default(),
            lost: Mutex::default(),
        })
    }

    /// Renews a lease, and returns the leader's answer. The renewal is queued by this call, so a
    /// caller may start many before it waits for the first.
    pub fn renew(
        self: &Arc<Self>,
        scope: &ClientScope,
        id: u64,
    ) -> BoxFuture<'static, Result<RenewalAnswer, RpcError>> {
        let (sender, answer) = oneshot::channel();
        let queued = rt::lock(&self.confirmed).push(scope, (id, sender));
        if queued == Ok(true) {
            let task = Arc::clone(self).send_confirmed(scope.clone());
            self.tasks.spawn_until_stop("lease renewals", task);
        }
        Box::pin(async move {
            queued?;
            answer.await.unwrap_or(Err(RpcError::Leaving))
        })
    }

    /// Renews a lease in the background, within about 100 ms or after an election. Returns false
    /// instead if the leader did not know the lease or refused the token at the previous renewal.
    /// The client must then register again.
    pub fn renew_later(self: &Arc<Self>, scope: &ClientScope, id: u64) -> bool {
        if self.forget_loss(scope, id) {
            return false;
        }
        let mut background = rt::lock(&self.background);
        if let Some(ids) = background.get_mut(scope) {
            if ids.len() < LEASES_MAX {
                ids.insert(id, self.clock.now());
            }
        } else if background.len() < SCOPES_MAX {
            background.insert(scope.clone(), [(id, self.clock.now())].into());
            drop(background);
            let task = Arc::clone(self).send_background(scope.clone());
            self.tasks.spawn_until_stop("lease renewals", task);
        }
        true
    }

    /// Renews a lease three times in each `ttl`, for as long as the result exists.
    pub fn hold(self: &Arc<Self>, scope: ClientScope, id: u64, ttl: Duration) -> HeldLease {
        let (report, losses) = watch::channel(());
        let keeper = Arc::clone(self);
        self.tasks.spawn_until_stop("held lease", async move {
            let renewing = async {
                let mut pause = ttl / 3;
                loop {
                    keeper.clock.sleep_until(keeper.aligned(pause)).await;
                    let is_early = keeper.has_unwritten.load(Ordering::Relaxed);
                    let answer = keeper.renew(&scope, id).await;
                    pause = ttl / 3;
                    match answer.map(|renewal| renewal.result) {
                        Ok(RenewalResult::Renewed(_)) => {}
                        Err(error) if error.kind().is_outage() => pause = RETRY_PAUSE,
                        Ok(RenewalResult::Unknown) if keeper.contact.link_age() < REPAIR_TIME => {
                            pause = RETRY_PAUSE;
                        }
                        Ok(_) | Err(_) if is_early => pause = RETRY_PAUSE,
                        Ok(_) | Err(_) => report.send_replace(()),
                    }
                }
            };

            keeper.held.fetch_add(1, Ordering::Relaxed);
            tokio::select! {
                () = report.closed() => {}
                () = renewing => {}
            }
            keeper.held.fetch_sub(1, Ordering::Relaxed);
        });
        HeldLease { losses }
    }

    /// Forgets that a lease was lost, and returns whether it was.
    pub(super) fn forget_loss(&self, scope: &ClientScope, id: u64) -> bool {
        let mut lost = rt::lock(&self.lost);
        !lost.is_empty() && lost.remove(&scope.lease(id))
    }

    /// Returns the end of a pause, rounded up so that many held leases are renewed together.
    fn aligned(&self, pause: Duration) -> Instant {
        let end_ms = rt::millis(self.clock.now() + pause - self.started);
        self.started + Duration::from_millis(end_ms.next_multiple_of(rt::millis(COLLECT_TIME)))
    }

    async fn send_confirmed(self: Arc<Self>, scope: ClientScope) {
        let take = || rt::lock(&self.confirmed).take(&scope, RENEWALS_MAX, |_| 1);
        while let Some(mut batch) = take() {
            match self.send(&scope, batch.iter().map(|(id, _)| *id).collect(), None).await {
                Ok((revision, results)) => {
                    for ((_, sender), result) in batch.into_iter().zip(results) {
                        let _ = sender.send(Ok(RenewalAnswer { result, revision }));
                    }
                }
                Err(error) => {
                    // The others would only wait for the same error.
                    batch.extend(rt::lock(&self.confirmed).take_all(&scope));
                    for (_, sender) in batch {
                        let _ = sender.send(Err(error.clone()));
                    }
                }
            }
        }
    }

    async fn send_background(self: Arc<Self>, scope: ClientScope) {
        let mut problem = SERVER_REQUESTS.handle();
        loop {
            sleep(COLLECT_TIME).await;
            let Some(all) = self.take_background(&scope) else { return };
            for (sent, ids) in all.chunks(RENEWALS_MAX).enumerate() {
                let asked = ids.iter().map(|(id, _)| *id).collect();
                let results = match self.send(&scope, asked, Some(BACKGROUND_HOLD_MS)).await {
                    Ok((_, results)) => results,
                    Err(error) if error.kind().is_outage() => {
                        problem.fail(&error);
                        self.put_back(&scope, &all[sent * RENEWALS_MAX..]);
                        sleep(RETRY_PAUSE).await;
                        break;
                    }
                    Err(_) => vec![RenewalResult::Denied; ids.len()],
                };
                problem.succeed();
                let mut lost = rt::lock(&self.lost);
                if lost.len() > LOST_MAX {
                    lost.clear();
                }
                let failed = ids.iter().zip(results);
                let failed = failed.filter(|(_, it)| !matches!(it, RenewalResult::Renewed(_)));
                lost.extend(failed.map(|((id, _), _)| scope.lease(*id)));
            }
        }
    }

    /// Queues renewals again, unless their leases have had newer heartbeats.
    fn put_back(&self, scope: &ClientScope, unsent: &[(u64, Instant)]) {
        if let Some(waiting) = rt::lock(&self.background).get_mut(scope) {
            for (id, heard) in unsent {
                waiting.entry(*id).or_insert(*heard);
            }
        }
    }

    /// Takes the leases to renew in the background. If there is none, removes the scope.
    fn take_background(&self, scope: &ClientScope) -> Option<Vec<(u64, Instant)>> {
        let mut background = rt::lock(&self.background);
        let ids = std::mem::take(background.get_mut(scope)?);
        if ids.is_empty() {
            background.remove(scope);
            return None;
        }
        drop(background);
        let now = self.clock.now();
        Some(ids.into_iter().filter(|(_, heard)| now - *heard < RENEWAL_AGE_MAX).collect())
    }

    async fn send(
        &self,
        scope: &ClientScope,
        ids: Vec<u64>,
        hold_ms: Option<u64>,
    ) -> Result<(LogIndex, Vec<RenewalResult>), RpcError> {
        let count = ids.len();
        let request = scope.request(LeaseOp::Renew(scope.kind, ids).into());
        let hold_ms = hold_ms.unwrap_or(request.hold_ms);
        let began = self.clock.now();
        let reply =
            self.backend.ask(Request { hold_ms, ..request }).await.inspect_err(|error| {
                // A server whose own packets are lost still hears the leader for a while. Its leases are
                // running out, so it must not also wait for an election.
                if error.kind().is_unanswered()
                    && rt::millis(self.clock.now() - began) >= BACKGROUND_HOLD_MS
                {
                    self.contact.on_alarm();
                }
            })?;
        match LeaseReply::try_from(reply.body)? {
            LeaseReply::Renewed(results) if results.len() == count => {
                Ok((reply.meta.index, results))
            }
            _ => Err(RpcError::unexpected_reply()),
        }
    }
}

impl ClientScope {
    fn lease(&self, id: u64) -> (LeaseKeyV1, Name) {
        (LeaseKeyV1 { kind: self.kind, id }, Name::clone(&self.namespace))
    }
}

impl HeldLease {
    /// Returns each time the leader does not know the lease or refuses the token. The holder should
    /// then register its instances again. A lease also ends with its last instance, also if that
    /// has moved to another lease. Cancelling the call loses nothing.
    pub async fn lost(&mut self) {
        if self.losses.changed().await.is_err() {
            // The agent is stopping.
            std::future::pending().await
        }
    }
}
