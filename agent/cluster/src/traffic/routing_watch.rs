//! Follows what the routed answers about a service depend on: its rules, its breakers, the
//! labels of the node, and its instances in other datacenters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::Name;
use model::row::NameMap;
use model::rpc::RpcError;
use tokio::sync::watch;
use tokio::time::timeout;

use super::breaker::TrippedBreakers;
use super::failover::RoutingGap;
use super::remote_services::{RemoteServices, RemoteSnapshot};
use super::router::{RoutingVersion, ServiceRouter};
use super::rule_feeds::{LatestRuleSet, RuleSet, ServiceKey, TrafficScope};

/// Longest time that an answer without instances waits for other datacenters.
const REMOTE_WAIT: Duration = Duration::from_secs(4);

/// The inputs of routing that only this agent has.
#[derive(Default)]
pub(super) struct LocalRoutingInputs {
    labels: Arc<NameMap>,
    /// How often `labels` was replaced by other labels.
    label_changes: u64,
    /// Each with the value of `breaker_changes` after its last change.
    tripped: BTreeMap<ServiceKey, (u64, Arc<TrippedBreakers>)>,
    breaker_changes: u64,
}

impl LocalRoutingInputs {
    pub(super) fn labels(&self) -> Arc<NameMap> {
        Arc::clone(&self.labels)
    }

    /// Returns whether the labels have changed.
    pub(super) fn set_labels(&mut self, labels: NameMap) -> bool {
        let is_new = *self.labels != labels;
        self.label_changes += u64::from(is_new);
        self.labels = Arc::new(labels);
        is_new
    }

    pub(super) fn set_tripped(&mut self, service: &ServiceKey, tripped: TrippedBreakers) {
        self.breaker_changes += 1;
        match tripped.is_empty() {
            true => self.tripped.remove(service),
            false => self.tripped.insert(service.clone(), (self.breaker_changes, tripped.into())),
        };
    }
}

/// Has the routing of a service, and notices when that is outdated. While it exists, the agent
/// follows the rules.
pub struct RoutingWatch {
    scope: TrafficScope,
    service: Name,
    /// Name of the datacenter of the scope.
    home: Name,
    rules: watch::Receiver<LatestRuleSet>,
    local: watch::Receiver<LocalRoutingInputs>,
    remote_services: Arc<RemoteServices>,
    /// `None` unless calls can leave the datacenter.
    remote: Option<watch::Receiver<Arc<RemoteSnapshot>>>,
    routing: Option<ServiceRouter>,
}

/// What all watches of an agent read, apart from the rules.
pub(super) struct RoutingSources {
    /// Name of the agent's datacenter.
    pub(super) datacenter: Name,
    pub(super) local: watch::Sender<LocalRoutingInputs>,
    pub(super) remote_services: Arc<RemoteServices>,
}

impl RoutingWatch {
    pub(super) fn new(
        scope: &TrafficScope,
        service: &Name,
        rules: watch::Receiver<LatestRuleSet>,
        sources: &RoutingSources,
    ) -> Self {
        let mut watch = Self {
            scope: scope.clone(),
            service: Name::clone(service),
            home: Name::clone(if scope.dc.is_empty() { &sources.datacenter } else { &scope.dc }),
            rules,
            local: sources.local.subscribe(),
            remote_services: Arc::clone(&sources.remote_services),
            remote: None,
            routing: None,
        };
        watch.routing = watch.load();
        watch
    }

    /// Returns the routing; `None` if no rules can change which instances a caller gets.
    pub fn routing(&self) -> Option<&ServiceRouter> {
        self.routing.as_ref()
    }

    /// Returns the version of [`RoutingWatch::routing`].
    pub fn version(&self) -> RoutingVersion {
        self.routing().map(ServiceRouter::version).unwrap_or_default()
    }

    /// Returns the names of all services of the scope that have a failover of their own.
    pub fn services_with_failover(&self) -> Vec<Name> {
        self.rules.borrow().as_ref().map(RuleSet::with_failover).unwrap_or_default()
    }

    /// Returns false if the routing may have changed. Without rules, it reads one number.
    #[inline]
    pub fn is_current(&self) -> bool {
        let is_remote_same =
            || self.remote.as_ref().is_none_or(|it| matches!(it.has_changed(), Ok(false)));
        matches!(self.rules.has_changed(), Ok(false))
            && (self.routing.is_none()
                || matches!(self.local.has_changed(), Ok(false)) && is_remote_same())
    }

    /// Waits until the routing has changed, and loads the new one. Cancelling it loses nothing.
    pub async fn changed(&mut self) {
        let before = self.version();
        while self.version() == before {
            let remote = async { self.remote.as_mut()?.changed().await.ok() };
            tokio::select! {
                biased;
                Ok(()) = self.rules.changed() => {}
                Ok(()) = self.local.changed(), if self.routing.is_some() => {}
                Some(()) = remote => {}
                else => std::future::pending::<()>().await,
            }
            self.routing = self.load();
        }
    }

    /// Waits for a limited time until `gap` finds none in the routing. Fails if one remains.
    pub async fn close_gap(
        &mut self,
        gap: impl Fn(&ServiceRouter) -> Option<RoutingGap>,
    ) -> Result<(), RpcError> {
        let closing = async {
            loop {
                match self.routing().filter(|it| it.may_leave()).and_then(&gap) {
                    None => return Ok(()),
                    Some(RoutingGap::Failed(error)) => return Err(error),
                    Some(RoutingGap::Pending) => self.changed().await,
                }
            }
        };
        timeout(REMOTE_WAIT, closing).await.unwrap_or_else(|_| Err(RpcError::remote_outage()))
    }

    /// Like [`RoutingWatch::close_gap`], for subscribers that keep their last list. It goes on waiting after each
    /// failure that `on_failure` accepts.
    pub async fn outlast_gap(
        &mut self,
        gap: impl Fn(&ServiceRouter) -> Option<RoutingGap>,
        on_failure: impl Fn(RpcError) -> Result<(), RpcError>,
    ) -> Result<(), RpcError> {
        while let Err(error) = self.close_gap(&gap).await {
            on_failure(error)?;
            self.changed().await;
        }
        Ok(())
    }

    fn load(&mut self) -> Option<ServiceRouter> {
        self.remote = None;
        let latest = self.rules.borrow_and_update();
        let set = latest.as_ref()?;
        let is_ours = self.scope.dc.is_empty();
        let own = set.get(&self.service);
        let default = set.default_for(&self.service).filter(|_| is_ours).cloned();
        if own.is_none() && default.is_none() {
            return None;
        }

        let drained_ms = set.drained_ms;
        drop(latest);
        let service = Name::clone(own.as_ref().map_or(&self.service, |own| &own.whole.service));
        let rules = own.unwrap_or_default();
        let mut router = ServiceRouter {
            rules,
            default,
            home: Name::clone(&self.home),
            ..ServiceRouter::default()
        };
        let names_datacenter = router.rules().groups().any(|group| !group.datacenter.is_empty());

        let may_leave = is_ours && (names_datacenter || router.failover().is_some());
        if may_leave {
            let targets = self.remote_services.targets(&self.scope, &service);
            let snapshot =
                Arc::clone(&self.remote.insert(targets.snapshot.subscribe()).borrow_and_update());
            router.remote = Some((targets, snapshot));
            router.is_drained = drained_ms.is_some();
        } else if !router.rules().selects_instances() {
            return None;
        }

        let local = self.local.borrow_and_update();
        let (changes, tripped) = local.tripped.get(&router.rules.key).cloned().unzip();
        let version = RoutingVersion([
            router.rules().modify_index.0,
            local.label_changes,
            changes.unwrap_or(0),
            router.default.as_ref().filter(|_| may_leave).map_or(0, |it| it.whole.modify_index.0),
            router.remote.as_ref().map_or(0, |(_, snapshot)| snapshot.version),
            // Any number that is not 0 would do, but the same one could cancel another change in the sum.
            drained_ms.filter(|_| may_leave).map_or(0, |ms| 1_000_000 + ms % 1_000_000),
        ]);
        Some(ServiceRouter { node_labels: local.labels(), tripped, version, ..router })
    }
}

/// Follows which services have a failover in their own rules.
pub struct FailoverListWatch(pub(super) watch::Receiver<LatestRuleSet>);

impl FailoverListWatch {
    /// Returns the names of these services, in order.
    pub fn services(&mut self) -> Vec<Name> {
        self.0.borrow_and_update().as_ref().map(RuleSet::with_failover).unwrap_or_default()
    }

    /// Waits until they differ from `known`.
    pub async fn changed(&mut self, known: &[Name]) {
        while self.services() == known {
            if self.0.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}
