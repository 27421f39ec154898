//! Collects the values of all metrics, and divides time into intervals of 10 s, as Consul does.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use metrics_util::registry::{AtomicStorage, Registry};
use rt::Clock;
use tokio::sync::watch;

use super::distribution::{MetricDistribution, SampleStatistics};
use super::machine;
use super::naming::MetricNaming;

/// Length of an interval in milliseconds.
pub(super) const INTERVAL_MS: u64 = 10_000;

/// How often recorded values are collected. Each value needs memory until it is collected.
const COLLECT_EVERY: Duration = Duration::from_secs(1);

/// Number of collections after which the values in [`machine`] are read again. Once per interval is
/// enough.
const MACHINE_EVERY: u64 = 8;

/// The metrics of this process.
pub struct Telemetry {
    registry: Registry<Key, AtomicStorage>,
    clock: Clock,
    naming: Mutex<Arc<MetricNaming>>,
    collected: Mutex<CollectedValues>,
    finished: watch::Sender<FinishedInterval>,
}

/// The last finished interval.
#[derive(Debug, Clone, Default)]
pub(crate) struct FinishedInterval {
    /// `None` during the first interval after the start.
    pub(crate) interval: Option<Arc<MetricsInterval>>,
    /// True if the agent is stopping, so that no further interval will follow.
    pub(crate) last: bool,
}

/// The values of all metrics in one interval.
#[derive(Debug, Default)]
pub(crate) struct MetricsInterval {
    /// Unix time of its beginning, in milliseconds.
    pub(super) start_ms: u64,
    pub(super) gauges: Vec<(Key, f64)>,
    pub(super) counters: Vec<(Key, SampleStatistics)>,
    pub(super) distributions: Vec<(Key, SampleStatistics)>,
    /// The values as JSON, which all readers share.
    pub(super) json: OnceLock<Vec<u8>>,
}

/// Values that were collected from the registry.
#[derive(Debug, Default)]
struct CollectedValues {
    /// Number of the running interval, counted from 1970.
    interval: u64,
    /// Values of the counters at the beginning of the running interval. Missing ones were 0.
    counters: BTreeMap<Key, u64>,
    distributions: BTreeMap<Key, MetricDistribution>,
    /// Values of the counters when they were last sent to another system. `None` if they are never
    /// sent.
    sent: Option<BTreeMap<Key, u64>>,
}

/// A change of a metric that is sent to another system.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct MetricUpdate {
    /// The name with dots, without the name of the machine.
    pub(super) name: String,
    pub(super) labels: Vec<(String, String)>,
    pub(super) value: MetricValue,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum MetricValue {
    /// How much a counter has increased.
    Count(u64),
    /// The current value of a gauge, and its name with the name of the machine.
    Gauge { value: f64, on_host: String },
    /// Values of a distribution, and their share of all values that were not sent yet.
    Values(Vec<f64>, f64),
}

impl Telemetry {
    /// Creates a [`Telemetry`] without metrics.
    pub fn new(clock: Clock) -> Arc<Self> {
        let interval = clock.wall_ms() / INTERVAL_MS;
        Arc::new(Self {
            registry: Registry::atomic(),
            clock,
            naming: Mutex::default(),
            collected: Mutex::new(CollectedValues { interval, ..CollectedValues::default() }),
            finished: watch::Sender::new(FinishedInterval::default()),
        })
    }

    /// Returns the recorder that passes the values from the crate `metrics` to this [`Telemetry`].
    pub fn recorder(self: &Arc<Self>) -> TelemetryRecorder {
        TelemetryRecorder(Arc::clone(self))
    }

    /// Replaces the settings for names. They also apply to metrics that exist already.
    pub fn rename(&self, naming: MetricNaming) {
        *rt::lock(&self.naming) = Arc::new(naming);
    }

    pub(super) fn naming(&self) -> Arc<MetricNaming> {
        Arc::clone(&rt::lock(&self.naming))
    }

    /// Collects recorded values regularly, until this future is dropped.
    pub async fn run(self: Arc<Self>) {
        let _end = EndOfIntervals(Arc::clone(&self));
        for round in (0..MACHINE_EVERY).cycle() {
            if round == 0 {
                self.observe_machine().await;
            }
            self.collect();
            rt::sleep_until_tick(COLLECT_EVERY).await;
        }
    }

    /// Reads memory, files and processor time of this process.
    pub(crate) async fn observe_machine(&self) {
        let tasks = tokio::runtime::Handle::current().metrics().num_alive_tasks();
        // The result is missing only if the runtime stops.
        let _ = rt::spawn_blocking(move || machine::observe(tasks)).await;
    }

    /// Collects recorded values, and finishes the running interval if its time is over.
    pub(super) fn collect(&self) {
        let interval = self.clock.wall_ms() / INTERVAL_MS;
        let mut collected = rt::lock(&self.collected);
        let CollectedValues { distributions, sent, .. } = &mut *collected;
        let is_sent = sent.is_some();
        self.registry.visit_histograms(|key, recorded| {
            // There are more than a hundred histograms, and most of them have no new values.
            // Looking up the distribution of each of them would take most of the time.
            if recorded.is_empty() {
                return;
            }
            add_missing(distributions, key);
            if let Some(distribution) = distributions.get_mut(key) {
                recorded.clear_with(|values| distribution.record(values, is_sent));
            }
        });
        if interval == collected.interval {
            return;
        }
        let finished = Arc::new(self.interval(&collected));
        self.registry.visit_counters(|key, counter| {
            collected.counters.insert(key.clone(), counter.load(Ordering::Relaxed));
        });
        collected.distributions.values_mut().for_each(MetricDistribution::next_interval);
        collected.interval = interval;
        drop(collected);
        self.finished.send_modify(|newest| newest.interval = Some(finished));
    }

    /// Returns the values of the running interval.
    fn interval(&self, collected: &CollectedValues) -> MetricsInterval {
        let mut interval = MetricsInterval {
            start_ms: collected.interval * INTERVAL_MS,
            ..MetricsInterval::default()
        };
        self.registry.visit_gauges(|key, gauge| {
            let value = f64::from_bits(gauge.load(Ordering::Relaxed));
            interval.gauges.push((key.clone(), value));
        });
        self.registry.visit_counters(|key, counter| {
            let before = collected.counters.get(key).copied().unwrap_or(0);
            let count = counter.load(Ordering::Relaxed).saturating_sub(before);
            if count > 0 {
                interval.counters.push((key.clone(), SampleStatistics::of_counter(count)));
            }
        });
        let distributions = collected.distributions.iter();
        let running = distributions.map(|(key, values)| (key.clone(), values.running));
        interval.distributions.extend(running.filter(|(_, values)| values.count > 0));
        interval
    }

    /// Returns the last finished interval. Returns the running one if none is finished yet.
    pub(crate) fn last_interval(&self) -> Arc<MetricsInterval> {
        self.collect();
        let finished = self.finished.borrow().interval.clone();
        finished.unwrap_or_else(|| Arc::new(self.interval(&rt::lock(&self.collected))))
    }

    /// Whether [`Telemetry::last_interval`] returns the running interval.
    pub(crate) fn is_in_first_interval(&self) -> bool {
        self.finished.borrow().interval.is_none()
    }

    /// Watches the finished intervals.
    pub(crate) fn intervals(&self) -> watch::Receiver<FinishedInterval> {
        self.finished.subscribe()
    }

    /// Calls `counter`, `gauge` and `distribution` with the current values. The keys contain the
    /// names that the code uses.
    pub(super) fn visit(
        &self,
        mut counter: impl FnMut(&Key, u64),
        mut gauge: impl FnMut(&Key, f64),
        mut distribution: impl FnMut(&Key, &MetricDistribution),
    ) {
        self.collect();
        self.registry.visit_counters(|key, value| counter(key, value.load(Ordering::Relaxed)));
        self.registry.visit_gauges(|key, value| {
            gauge(key, f64::from_bits(value.load(Ordering::Relaxed)));
        });
        let mut collected = rt::lock(&self.collected);
        // Add the histograms that never had a value, so that they are shown too.
        self.registry.visit_histograms(|key, _| add_missing(&mut collected.distributions, key));
        collected.distributions.iter().for_each(|(key, values)| distribution(key, values));
    }

    /// Begins to keep recorded values for [`Telemetry::updates`].
    pub(super) fn keep_updates(&self) {
        rt::lock(&self.collected).sent.get_or_insert_default();
    }

    /// Returns everything that has changed since the last call, and all gauges. Returns at most
    /// `values_max` values of each distribution.
    pub(super) fn updates(&self, values_max: usize) -> Vec<MetricUpdate> {
        self.collect();
        let (naming, mut updates) = (self.naming(), Vec::new());
        let mut add = |key: &Key, value: MetricValue| {
            let labels = labels(key);
            updates.extend(naming.names(key.name()).into_iter().map(|name| MetricUpdate {
                labels: labels.clone(),
                value: match &value {
                    MetricValue::Gauge { value, .. } => {
                        MetricValue::Gauge { value: *value, on_host: naming.on_host(&name) }
                    }
                    value => value.clone(),
                },
                name,
            }));
        };
        self.registry.visit_gauges(|key, gauge| {
            let value = f64::from_bits(gauge.load(Ordering::Relaxed));
            if value.is_finite() {
                add(key, MetricValue::Gauge { value, on_host: String::new() });
            }
        });
        let mut collected = rt::lock(&self.collected);
        let CollectedValues { distributions, sent: Some(sent), .. } = &mut *collected else {
            return updates;
        };
        self.registry.visit_counters(|key, counter| {
            let now = counter.load(Ordering::Relaxed);
            let before = sent.insert(key.clone(), now).unwrap_or(0);
            if now > before {
                add(key, MetricValue::Count(now - before));
            }
        });
        for (key, distribution) in distributions {
            if let Some((values, share)) = distribution.take_unsent(values_max) {
                add(key, MetricValue::Values(values, share));
            }
        }
        updates
    }
}

/// Adds an empty distribution for a histogram that has none.
#[expect(clippy::mutable_key_type, reason = "the order of keys never changes")]
fn add_missing(distributions: &mut BTreeMap<Key, MetricDistribution>, key: &Key) {
    if !distributions.contains_key(key) {
        distributions.insert(key.clone(), MetricDistribution::new(key.name()));
    }
}

/// Returns the labels of a metric.
pub(super) fn labels(key: &Key) -> Vec<(String, String)> {
    key.labels().map(|label| (label.key().to_owned(), label.value().to_owned())).collect()
}

/// When this value is dropped, the responses that wait for further intervals end.
struct EndOfIntervals(Arc<Telemetry>);

impl Drop for EndOfIntervals {
    fn drop(&mut self) {
        self.0.finished.send_modify(|newest| newest.last = true);
    }
}

/// Passes the values of the crate `metrics` to a [`Telemetry`].
pub struct TelemetryRecorder(Arc<Telemetry>);

impl Recorder for TelemetryRecorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        self.0.registry.get_or_create_counter(&key.to_retained(), |counter| {
            Counter::from_arc(Arc::clone(counter) as _)
        })
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        self.0.registry.get_or_create_gauge(&key.to_retained(), |gauge| {
            Gauge::from_arc(Arc::clone(gauge) as _)
        })
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        self.0.registry.get_or_create_histogram(&key.to_retained(), |values| {
            Histogram::from_arc(Arc::clone(values) as _)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use super::*;

    #[test]
    fn intervals_follow_the_clock() {
        let ms = Arc::new(AtomicU64::new(25_000));
        let telemetry = Telemetry::new(Clock::with_wall(Arc::clone(&ms)));
        let counts = |telemetry: &Telemetry| {
            let interval = telemetry.last_interval();
            let counters = interval.counters.iter();
            let counters: Vec<_> =
                counters.map(|(key, values)| (key.name().to_owned(), values.count)).collect();
            (interval.start_ms, counters)
        };
        metrics::with_local_recorder(&telemetry.recorder(), || {
            metrics::counter!("raft.apply").increment(2);
            // There is no finished interval yet, so the running one is returned.
            assert_eq!(counts(&telemetry), (20_000, vec![("raft.apply".to_owned(), 2)]));
            ms.store(30_000, Ordering::Relaxed);
            metrics::counter!("raft.apply").increment(1);
            assert_eq!(counts(&telemetry), (20_000, vec![("raft.apply".to_owned(), 3)]));
            metrics::counter!("raft.apply").increment(5);
            assert_eq!(counts(&telemetry).0, 20_000, "the finished one remains");
            ms.store(41_000, Ordering::Relaxed);
            assert_eq!(counts(&telemetry), (30_000, vec![("raft.apply".to_owned(), 5)]));
            ms.store(51_000, Ordering::Relaxed);
            assert_eq!(counts(&telemetry), (40_000, vec![]), "nothing was counted");
        });
    }

    #[test]
    fn updates_contain_each_change_once() {
        let telemetry = Telemetry::new(Clock::with_wall(Arc::default()));
        metrics::with_local_recorder(&telemetry.recorder(), || {
            metrics::counter!("raft.apply").increment(2);
            metrics::histogram!("kvs.apply").record(1.0);
            assert_eq!(telemetry.updates(10), [], "nothing was asked for");
            telemetry.keep_updates();
            metrics::histogram!("kvs.apply", "a" => "b").record(0.5);
            let update = |name: &str, value| MetricUpdate {
                name: name.to_owned(),
                labels: Vec::new(),
                value,
            };
            let timer = MetricUpdate {
                labels: vec![("a".to_owned(), "b".to_owned())],
                ..update("consul.kvs.apply", MetricValue::Values(vec![500.0], 1.0))
            };
            let first = [update("consul.raft.apply", MetricValue::Count(2)), timer];
            assert_eq!(telemetry.updates(10), first);
            assert_eq!(telemetry.updates(10), []);
            metrics::gauge!("server.isLeader").set(1.0);
            metrics::gauge!("autopilot.healthy").set(f64::NAN);
            let gauge =
                MetricValue::Gauge { value: 1.0, on_host: "consul.server.isLeader".to_owned() };
            for _ in 0..2 {
                let wanted = [update("consul.server.isLeader", gauge.clone())];
                assert_eq!(telemetry.updates(10), wanted, "gauges are always sent");
            }
        });
    }
}
