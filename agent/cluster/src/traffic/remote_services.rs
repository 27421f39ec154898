//! Follows the instances that services have in other datacenters, but only while routing asks for them.
//!
//! Routing works on a [`RemoteSnapshot`], and demands what it needs. A demand starts a task, which adds the
//! instances to later snapshots. Callers keep the results of routing, and repeat no demand by themselves. So
//! the task regularly replaces the snapshot by an equal one, and ends if routing then demands nothing.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use model::Name;
use model::rpc::{Body, Op, RpcError};
use model::traffic::TrafficOp;
use model::traffic::remote::{RemoteRead, RemoteService, TargetState, mark_borrowed};
use rt::Tasks;
use tokio::sync::watch;
use tokio::time::sleep;

use super::rule_feeds::TrafficScope;
use crate::problems::FAILOVER_REFUSED;
use crate::view::{ASK_HOLD, View, ViewQuery, ViewSubscription};
use crate::wan_address;

/// Time in which routing must repeat a demand.
const DEMAND_TIME: Duration = Duration::from_secs(60);

/// How many times [`DEMAND_TIME`] a demand lasts while nothing is routed. Otherwise a rare caller would always
/// come before the read.
const IDLE_ROUNDS_MAX: u32 = 60;

/// Pause after a failed read.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Something that routing needs to know about other datacenters.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RemoteDemand {
    /// Their names, nearest first.
    Nearest,
    Instances(TargetKey),
}

/// Identifies a read of one service in another datacenter.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TargetKey {
    pub(super) datacenter: Name,
    pub(super) connect: bool,
    /// See [`RemoteRead::may_be_missing`].
    pub(super) may_be_missing: bool,
}

/// What an agent knows about one service in other datacenters at one time.
#[derive(Debug, Clone, Default)]
pub(super) struct RemoteSnapshot {
    /// Differs from that of every other snapshot of the agent; 0 if nothing was demanded.
    pub(super) version: u64,
    /// The names of all datacenters, nearest first. It may include ours.
    pub(super) nearest: Option<Vec<Name>>,
    /// The instances are marked with their datacenter, and have the addresses at which to call them.
    pub(super) targets: BTreeMap<TargetKey, Arc<RemoteService>>,
}

/// The services that may leave this datacenter, and that have callers.
pub(super) struct RemoteServices {
    view: Arc<View>,
    translates_addresses: bool,
    services: Mutex<HashMap<(TrafficScope, Name), Weak<ServiceTargets>>>,
    last_version: AtomicU64,
    tasks: Tasks,
}

/// The other datacenters of one service, for one token.
pub(super) struct ServiceTargets {
    all: Arc<RemoteServices>,
    key: (TrafficScope, Name),
    pub(super) snapshot: watch::Sender<Arc<RemoteSnapshot>>,
    /// The demands that have a task, each with whether it was repeated lately.
    demands: Mutex<BTreeMap<RemoteDemand, bool>>,
    /// Counts the lists that were routed.
    pub(super) routed: AtomicU64,
}

impl RemoteServices {
    pub(super) fn new(view: &Arc<View>, translates_addresses: bool, tasks: &Tasks) -> Arc<Self> {
        Arc::new(Self {
            view: Arc::clone(view),
            translates_addresses,
            services: Mutex::default(),
            last_version: AtomicU64::new(0),
            tasks: tasks.clone(),
        })
    }

    /// Returns the targets of a service. This reads nothing.
    pub(super) fn targets(
        self: &Arc<Self>,
        scope: &TrafficScope,
        service: &Name,
    ) -> Arc<ServiceTargets> {
        let key = (scope.clone(), Name::clone(service));
        let mut services = rt::lock(&self.services);
        if let Some(targets) = services.get(&key).and_then(Weak::upgrade) {
            return targets;
        }

        let targets = Arc::new(ServiceTargets {
            all: Arc::clone(self),
            key: key.clone(),
            snapshot: watch::Sender::default(),
            demands: Mutex::default(),
            routed: AtomicU64::new(0),
        });
        services.insert(key, Arc::downgrade(&targets));
        targets
    }
}

impl ServiceTargets {
    /// Makes sure that later snapshots have something. Never waits.
    pub(super) fn demand(self: &Arc<Self>, demand: RemoteDemand) {
        if rt::lock(&self.demands).insert(demand.clone(), true).is_some() {
            return;
        }

        let this = Arc::clone(self);
        self.all.tasks.spawn_until_stop("failover", async move {
            tokio::select! {
                biased;
                () = this.follow(&demand) => {}
                () = this.until_unneeded(&demand) => {}
            }
        });
    }

    async fn until_unneeded(&self, demand: &RemoteDemand) {
        let mut idle_rounds = 0;
        let mut routed = 0;
        loop {
            sleep(DEMAND_TIME).await;
            let mut demands = rt::lock(&self.demands);
            if demands.insert(demand.clone(), false) == Some(true) {
                idle_rounds = 0;
                routed = self.routed.load(Ordering::Relaxed);
                self.change(|_| ());
                continue;
            }
            if self.routed.load(Ordering::Relaxed) == routed && idle_rounds < IDLE_ROUNDS_MAX {
                idle_rounds += 1;
                continue;
            }

            demands.remove(demand);
            match demand {
                RemoteDemand::Nearest => self.change(|snapshot| snapshot.nearest = None),
                RemoteDemand::Instances(key) => {
                    self.end_refusal(key);
                    self.change(|snapshot| _ = snapshot.targets.remove(key));
                }
            }
            return;
        }
    }

    /// Keeps a part of the snapshot current. Never returns.
    async fn follow(&self, demand: &RemoteDemand) {
        loop {
            let Err(error) = self.publish_answers(demand).await;
            if let RemoteDemand::Instances(key) = demand {
                let is_known = self.snapshot.borrow().targets.contains_key(key);
                if !error.kind().is_temporary() {
                    let state = TargetState::Refused(error.to_string().into());
                    self.publish(key, RemoteService { state, instances: None });
                } else if !is_known {
                    self.publish(
                        key,
                        RemoteService { state: TargetState::Silent, instances: None },
                    );
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn publish_answers(&self, demand: &RemoteDemand) -> Result<!, RpcError> {
        let (scope, service) = &self.key;
        let question = match demand {
            RemoteDemand::Nearest => ViewQuery::new(Op::Datacenters),
            RemoteDemand::Instances(TargetKey { datacenter, connect, may_be_missing }) => {
                let service = Name::clone(service);
                let read =
                    RemoteRead { service, connect: *connect, may_be_missing: *may_be_missing };
                ViewQuery {
                    dc: Name::clone(datacenter),
                    ..scope.question(TrafficOp::Remote(read).into())
                }
            }
        };

        let mut subscription = ViewSubscription::new(&self.all.view, question, ASK_HOLD)?;
        loop {
            match (demand, &subscription.answer().await?.reply.body) {
                (RemoteDemand::Nearest, Body::Names(names)) => {
                    if self.snapshot.borrow().nearest.as_ref() != Some(names) {
                        self.change(|snapshot| snapshot.nearest = Some(names.clone()));
                    }
                }
                (RemoteDemand::Instances(key), Body::RemoteService(service)) => {
                    self.publish(key, RemoteService::clone(service));
                }
                _ => return Err(RpcError::unexpected_reply()),
            }
        }
    }

    fn publish(&self, key: &TargetKey, mut service: RemoteService) {
        for instance in service.instances.iter_mut().flatten() {
            mark_borrowed(&mut instance.rows, &key.datacenter);
            if self.all.translates_addresses {
                wan_address::translate_borrowed(&mut instance.rows);
            }
        }

        let old = self.snapshot.borrow().targets.get(key).cloned();
        // Another server, or one that has restarted, may never have reached the datacenter.
        if service.state == TargetState::Silent && service.instances.is_none() {
            service.instances = old.as_ref().and_then(|old| old.instances.clone());
        }
        if old.as_deref() == Some(&service) {
            return;
        }

        match &service.state {
            TargetState::Refused(reason) => _ = FAILOVER_REFUSED.fail(self.subject(key), reason),
            _ => self.end_refusal(key),
        }
        self.change(|snapshot| _ = snapshot.targets.insert(key.clone(), Arc::new(service)));
    }

    fn change(&self, change: impl FnOnce(&mut RemoteSnapshot)) {
        self.snapshot.send_modify(|snapshot| {
            let snapshot = Arc::make_mut(snapshot);
            change(snapshot);
            snapshot.version = self.all.last_version.fetch_add(1, Ordering::Relaxed) + 1;
        });
    }

    /// Withdraws the report if this token was refused. All tokens share it, so a working one must not.
    fn end_refusal(&self, key: &TargetKey) {
        let state = self.snapshot.borrow().targets.get(key).map(|service| service.state.clone());
        if matches!(state, Some(TargetState::Refused(_))) {
            FAILOVER_REFUSED.succeed(self.subject(key));
        }
    }

    fn subject(&self, key: &TargetKey) -> String {
        let (scope, service) = &self.key;
        format!("{}/{service} in {}", scope.namespace, key.datacenter)
    }
}

impl Drop for ServiceTargets {
    fn drop(&mut self) {
        let mut services = rt::lock(&self.all.services);
        if services.get(&self.key).is_some_and(|entry| entry.strong_count() == 0) {
            services.remove(&self.key);
        }
    }
}
