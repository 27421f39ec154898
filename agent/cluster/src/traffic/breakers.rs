//! The circuit breakers of an agent, and the task that ends their pauses.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::Name;
use model::row::CircuitBreakerV1;
use model::rpc::Instance;
use model::text::network::plain_host;
use model::traffic::CallReport;
use rt::{Clock, Tasks};
use tokio::sync::watch;
use tokio::time::Instant;

use super::breaker::{Breaker, BreakerState, InstanceKey, instance_key};
use super::report::find_targets;
use super::routing_watch::LocalRoutingInputs;
use super::rule_feeds::{ServiceKey, ServiceRules};

/// Maximum number of breakers. Reports about further instances are ignored.
const BREAKERS_MAX: usize = 100_000;

/// Longest sleep of the task. No pause is shorter, so a breaker that opens need not wake it.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// The breaker of an instance, as operators see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BreakerStatus {
    /// Name of the service that has the rules.
    pub service: Name,
    /// Name of the instance's node.
    pub node: Name,
    /// Id of the instance.
    pub id: Name,
    /// Whether it gets calls.
    pub state: BreakerState,
    /// Number of calls that were reported within the window.
    pub calls: u64,
    /// Number of errors among them.
    pub errors: u64,
}

/// The breakers of all services.
pub(super) struct Breakers {
    table: Mutex<BreakerTable>,
    /// Gets the breakers that are not closed.
    local: watch::Sender<LocalRoutingInputs>,
    clock: Clock,
    started: Instant,
    tasks: Tasks,
}

/// The task runs as long as `services` is not empty.
#[derive(Default)]
struct BreakerTable {
    services: BTreeMap<ServiceKey, ServiceBreakers>,
    count: usize,
}

struct ServiceBreakers {
    /// Name of the service as the rules spell it.
    name: Name,
    /// The rule at the time of the last report.
    rule: CircuitBreakerV1,
    instances: BTreeMap<InstanceKey, Breaker>,
}

impl Breakers {
    pub(super) fn new(
        local: watch::Sender<LocalRoutingInputs>,
        clock: &Clock,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let (clock, started, tasks) = (clock.clone(), clock.now(), tasks.clone());
        Arc::new(Self { table: Mutex::default(), local, clock, started, tasks })
    }

    /// Counts the reports about these instances, and returns the others.
    pub(super) fn report<'a>(
        self: &Arc<Self>,
        rules: &ServiceRules,
        rule: CircuitBreakerV1,
        instances: &[Instance],
        mut reports: Vec<&'a CallReport>,
    ) -> Vec<&'a CallReport> {
        let (targets, now) = (find_targets(&reports, instances), self.now());
        let BreakerTable { services, count } = &mut *rt::lock(&self.table);
        if services.is_empty() {
            self.tasks.spawn_until_stop("traffic-breakers", Arc::clone(self).run());
        }
        let service = services.entry(rules.key.clone()).or_insert_with(|| ServiceBreakers {
            name: Name::clone(&rules.row.service),
            rule,
            instances: BTreeMap::new(),
        });
        service.rule = rule;
        let mut has_changed = false;
        reports.retain(|report| {
            let target = (plain_host(&report.address), report.port);
            let Some(instance) = targets.get(&target) else { return true };
            let key = instance_key(instance);
            if !service.instances.contains_key(&key) {
                if *count >= BREAKERS_MAX {
                    return true;
                }
                *count += 1;
            }
            let breaker = service.instances.entry(key.clone()).or_default();
            let before = breaker.state;
            breaker.on_report(report, rule, now);
            has_changed |= announce(&service.name, &key, before, breaker.state);
            false
        });
        if has_changed {
            self.publish(&rules.key, service);
        }
        reports
    }

    pub(super) fn list(&self, dc: &str, namespace: &str) -> Vec<BreakerStatus> {
        let (table, now, mut list) = (rt::lock(&self.table), self.now(), Vec::new());
        let is_wanted = |key: &ServiceKey| *key.dc == *dc && *key.namespace == *namespace;
        for (_, service) in table.services.iter().filter(|(key, _)| is_wanted(key)) {
            for ((node, id), breaker) in &service.instances {
                let (calls, errors) = breaker.calls_and_errors(service.rule, now);
                let [service, node, id] = [&service.name, node, id].map(Name::clone);
                list.push(BreakerStatus { service, node, id, state: breaker.state, calls, errors });
            }
        }
        list
    }

    async fn run(self: Arc<Self>) {
        while let Some(next) = self.tick() {
            self.clock.sleep_until(self.started + next).await;
        }
    }

    /// Takes the steps that are due. Returns the time of the next call; `None` without breakers.
    fn tick(&self) -> Option<Duration> {
        let now = self.now();
        let mut next = now + SLEEP_MAX;
        let BreakerTable { services, count } = &mut *rt::lock(&self.table);
        services.retain(|key, service| {
            let mut has_changed = false;
            service.instances.retain(|instance, breaker| {
                let before = breaker.state;
                if !breaker.on_tick(service.rule, now) {
                    *count -= 1;
                    return false;
                }
                has_changed |= announce(&service.name, instance, before, breaker.state);
                next = next.min(breaker.deadline(service.rule));
                true
            });
            if has_changed {
                self.publish(key, service);
            }
            !service.instances.is_empty()
        });
        (!services.is_empty()).then_some(next)
    }

    fn publish(&self, key: &ServiceKey, service: &ServiceBreakers) {
        let tripped = service.instances.iter().filter(|(_, it)| it.state != BreakerState::Closed);
        let tripped = tripped.map(|(key, it)| (key.clone(), (it.state, it.since))).collect();
        self.local.send_modify(|local| local.set_tripped(key, tripped));
    }

    fn now(&self) -> Duration {
        self.clock.now() - self.started
    }
}

/// Writes a change of a breaker to the log and the metrics. Returns whether there was one.
fn announce(service: &str, key: &InstanceKey, before: BreakerState, after: BreakerState) -> bool {
    if before == after {
        return false;
    }
    let (node, id) = (&*key.0, &*key.1);
    let open = metrics::gauge!("muster.traffic.breakers.open");
    match after {
        BreakerState::Open => {
            tracing::warn!(service, node, id, "circuit breaker opened: calls to an instance fail");
            metrics::counter!("muster.traffic.breakers.opened").increment(1);
            open.increment(1.0);
        }
        BreakerState::HalfOpen => open.decrement(1.0),
        BreakerState::Closed => tracing::info!(service, node, id, "circuit breaker closed"),
    }
    true
}
