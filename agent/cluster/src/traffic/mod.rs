//! Applies traffic rules: routing, circuit breakers and rate limits. Where the agent lacks data, it
//! answers as if there were no rules.
//!
//! | module | contents |
//! |---|---|
//! | `labels` | describes a caller (no I/O) |
//! | `routing` | turns instances into a weighted list (no I/O) |
//! | `failover` | adds instances of other datacenters to it (no I/O) |
//! | `router`, `sequence` | the inputs of both for one service; spreads answers over shares |
//! | `remote_services` | follows the instances in other datacenters that routing asks for |
//! | `report`, `breaker` | the targets of calls, and the breaker of one instance (no I/O) |
//! | `quota`, `borrowed` | decides about calls, and keeps the tokens of global limits (no I/O) |
//! | `rule_feeds` | follows all rules of a namespace with one read |
//! | `routing_watch` | follows what the routed answers about one service depend on |
//! | `breakers`, `limiter` | the breakers and the limits of the agent, with their tasks |
//! | `refusals` | the streams of xDS that this agent has refused |
//! | `rejections` | the updates that clients of xDS have rejected |

mod borrowed;
mod breaker;
mod breakers;
mod failover;
mod labels;
mod limiter;
mod quota;
mod refusals;
mod rejections;
mod remote_services;
mod report;
mod router;
mod routing;
mod routing_watch;
mod rule_feeds;
mod sequence;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Name;
use model::backend::Backend;
use model::row::{NameMap, TrafficRulesV1};
use model::rpc::{Body, Op};
use model::traffic::CallReport;
use rt::{Clock, Rng, Tasks};
use tokio::sync::watch;

pub use self::breaker::BreakerState;
pub use self::breakers::BreakerStatus;
use self::breakers::Breakers;
pub use self::failover::{ConsultedTarget, RemoteSelection, RoutingGap};
pub use self::labels::{CallerLabels, LABELS_MAX, parse_label};
use self::limiter::QuotaLimiter;
pub use self::quota::QuotaDecision;
pub use self::refusals::{StreamInterest, StreamRefusals};
pub use self::rejections::{ClientRejection, ClientRejections};
use self::remote_services::RemoteServices;
pub use self::router::{RoutingVersion, ServiceRouter};
pub use self::routing::{
    ExclusionReason, RouteChoice, RoutedList, RoutingCandidate, RoutingDecision, property,
};
pub use self::routing_watch::{FailoverListWatch, RoutingWatch};
use self::routing_watch::{LocalRoutingInputs, RoutingSources};
use self::rule_feeds::RuleFeeds;
pub use self::rule_feeds::TrafficScope;
pub use self::sequence::EvenSequence;
use crate::settings::ClusterSettings;
use crate::view::View;

/// The traffic rules, breakers and quotas of an agent. It reads nothing until it is used.
pub struct Traffic {
    view: Arc<View>,
    feeds: Arc<RuleFeeds>,
    sources: RoutingSources,
    breakers: Arc<Breakers>,
    limiter: Arc<QuotaLimiter>,
    rejections: ClientRejections,
    refusals: StreamRefusals,
}

impl Traffic {
    /// Creates the state of an agent. Quota is borrowed through `backend`, which should not limit
    /// requests.
    pub fn new(
        config: &ClusterSettings,
        view: &Arc<View>,
        backend: Arc<dyn Backend>,
        clock: &Clock,
        rng: &Rng,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let local = watch::Sender::new(LocalRoutingInputs::default());
        Arc::new(Self {
            view: Arc::clone(view),
            feeds: RuleFeeds::new(view, config.acl.enabled, rng, tasks),
            breakers: Breakers::new(local.clone(), clock, tasks),
            limiter: QuotaLimiter::new(backend, clock, rng, tasks),
            rejections: ClientRejections::default(),
            refusals: StreamRefusals::default(),
            sources: RoutingSources {
                datacenter: Name::clone(&config.datacenter),
                local,
                remote_services: RemoteServices::new(view, config.translate_wan_addrs, tasks),
            },
        })
    }

    /// Sets the labels that all callers of this agent have: the metadata of its node.
    pub fn set_node_labels(&self, meta: &BTreeMap<String, String>) {
        let pairs = meta.iter().map(|(key, value)| (key.as_str().into(), value.as_str().into()));
        let labels: NameMap = pairs.collect();
        self.sources.local.send_if_modified(|local| local.set_labels(labels));
    }

    /// Returns the labels that all callers of this agent have.
    pub fn node_labels(&self) -> Arc<NameMap> {
        self.sources.local.borrow().labels()
    }

    /// Follows the routing of a service. The first call in a scope waits up to a second for the
    /// rules.
    pub async fn watch(&self, scope: &TrafficScope, service: &Name) -> RoutingWatch {
        let mut rules = self.feeds.subscribe(scope);
        // Fails only if the agent stops.
        let _ = rules.wait_for(Option::is_some).await;
        RoutingWatch::new(scope, service, rules, &self.sources)
    }

    /// Like [`Traffic::watch`], but returns `None` instead of waiting.
    pub fn watch_now(&self, scope: &TrafficScope, service: &Name) -> Option<RoutingWatch> {
        let rules = self.feeds.subscribe(scope);
        let is_known = rules.borrow().is_some();
        is_known.then(|| RoutingWatch::new(scope, service, rules, &self.sources))
    }

    /// Follows which services of a scope have a failover of their own. Waits like [`Traffic::watch`].
    pub async fn watch_failovers(&self, scope: &TrafficScope) -> FailoverListWatch {
        let mut rules = self.feeds.subscribe(scope);
        // Fails only if the agent stops.
        let _ = rules.wait_for(Option::is_some).await;
        FailoverListWatch(rules)
    }

    /// Returns the local part of a service's rules, whether or not they select instances, and the labels of
    /// the node.
    pub async fn rules(
        &self,
        scope: &TrafficScope,
        service: &Name,
    ) -> (Option<Arc<TrafficRulesV1>>, Arc<NameMap>) {
        let _watch = self.watch(scope, service).await;
        let rules = self.feeds.find(scope, service).map(|rules| Arc::clone(&rules.row));
        (rules, self.sources.local.borrow().labels())
    }

    /// Counts the results of calls to the instances of a service, or to their proxies. The caller
    /// must have checked that the token may read the service.
    pub async fn report(&self, scope: &TrafficScope, service: &Name, reports: &[CallReport]) {
        let watch = self.watch(scope, service).await;
        let Some(rules) = self.feeds.find(scope, service) else { return };
        let Some(settings) = rules.row.breaker else { return };
        let mut unmatched: Vec<&CallReport> = reports.iter().collect();
        for connect in [false, true] {
            if unmatched.is_empty() {
                return;
            }
            let (service, tags, meta) = (Name::clone(service), Vec::new(), NameMap::new());
            let question = scope.question(Op::HealthService { service, tags, meta, connect });
            if let Ok(answer) = self.view.ask(question).await
                && let Body::Instances(instances) = &answer.reply.body
            {
                unmatched = self.breakers.report(&rules, settings, instances, unmatched);
            }
        }
        if let Some((_, snapshot)) = watch.routing().and_then(|it| it.remote.as_ref()) {
            let borrowed = snapshot.targets.values().flat_map(|it| it.instances.iter().flatten());
            let instances: Vec<_> = borrowed.map(|instance| instance.rows.clone()).collect();
            unmatched = self.breakers.report(&rules, settings, &instances, unmatched);
        }
        metrics::counter!("muster.traffic.reports.ignored").increment(unmatched.len() as u64);
    }

    /// Lists the breakers of the instances in a datacenter and namespace that had reports lately.
    pub fn breakers(&self, dc: &str, namespace: &str) -> Vec<BreakerStatus> {
        self.breakers.list(dc, namespace)
    }

    /// Returns the updates that clients of this agent have rejected.
    pub fn rejections(&self) -> &ClientRejections {
        &self.rejections
    }

    /// Returns the streams of xDS that were refused.
    pub fn refusals(&self) -> &StreamRefusals {
        &self.refusals
    }

    /// Decides whether `count` calls may be made, and counts them if so. Never waits.
    ///
    /// Returns `None` if the agent knows no rules of the service that the token may read. The caller
    /// should then check the token, call [`Traffic::prepare`], and allow the calls.
    pub fn take_quota(
        &self,
        scope: &TrafficScope,
        service: &str,
        labels: &[(Name, Name)],
        count: u32,
    ) -> Option<QuotaDecision> {
        let rules = self.feeds.find(scope, service).filter(|_| !self.view.is_withheld())?;
        let node = self.sources.local.borrow().labels();
        Some(self.limiter.take(
            &rules,
            &scope.token,
            CallerLabels { given: labels, node: &node },
            count,
        ))
    }

    /// Returns the name of a service as its rules spell it, if the agent knows them.
    pub fn spelling(&self, scope: &TrafficScope, service: &str) -> Option<Name> {
        self.feeds.find(scope, service).map(|rules| Name::clone(&rules.row.service))
    }

    /// Begins to follow the rules of a scope, without waiting for them.
    pub fn prepare(&self, scope: &TrafficScope) {
        drop(self.feeds.subscribe(scope));
    }
}
