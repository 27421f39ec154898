//! Names and units of the metrics.
//!
//! A metric that Consul has too has Consul's name and unit, so that existing dashboards and alerts
//! work. The code leaves out `consul.` at the beginning of these names: it records `raft.apply`,
//! and operators see `consul.raft.apply`. The names of Muster's own metrics begin with `muster.`.

use std::borrow::Cow;

use super::filter::PrefixFilter;

/// Beginnings of the names that are not Consul's. All other names get the prefix `consul.`.
const OWN: [&str; 2] = ["muster.", "process."];

/// Beginnings of the names of distributions whose values are counts or shares. These names are Consul's. All
/// other distributions with Consul's names are timers.
const NUMBERS: [&str; 3] =
    ["consul.raft.thread.", "consul.serf.queue.", "consul.memberlist.queue."];

/// Timers that are exported with buckets, so that the values of several agents can be added.
const WITH_BUCKETS: [&str; 1] = ["muster.endpoint.seconds"];

/// Gauges that only rise while the process runs. Prometheus gets them as counters. In the code they
/// are gauges, because counters there can only be whole numbers.
const RISING: [&str; 1] = ["process.cpu_seconds_total"];

/// Metrics that have a second name, which is Consul's.
const SECOND_NAMES: [(&str, &str); 1] = [("muster.watch.parked", "consul.rpc.queries_blocking")];

/// Settings for the names of metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetricNaming {
    /// Replaces `consul` at the beginning of names (`telemetry.metrics_prefix`).
    pub prefix: String,
    /// Name of the machine, which is part of the names of gauges. `None` with
    /// `telemetry.disable_hostname`.
    pub host: Option<String>,
    /// Decides which metrics are shown and sent.
    pub filter: PrefixFilter,
}

impl Default for MetricNaming {
    fn default() -> Self {
        Self { prefix: "consul".to_owned(), host: None, filter: PrefixFilter::default() }
    }
}

impl MetricNaming {
    /// Returns the names that operators see for a metric, without the name of the machine. Leaves
    /// out names that the filter hides.
    pub(super) fn names(&self, recorded: &str) -> Vec<String> {
        let second = SECOND_NAMES.iter().find(|(name, _)| *name == recorded);
        let names = [Some(full(recorded)), second.map(|(_, name)| Cow::Borrowed(*name))];
        let shown = |name: Cow<'_, str>| {
            let name = match name.strip_prefix("consul.") {
                Some(rest) => format!("{}.{rest}", self.prefix),
                None => name.into_owned(),
            };
            self.filter.allows(&name).then_some(name)
        };
        names.into_iter().flatten().filter_map(shown).collect()
    }

    /// Adds the name of the machine to the name of a gauge, after the prefix.
    pub(super) fn on_host(&self, name: &str) -> String {
        let Some(host) = &self.host else { return name.to_owned() };
        let prefix = match name.strip_prefix(&self.prefix) {
            Some(rest) if rest.starts_with('.') => self.prefix.as_str(),
            _ => name.split('.').next().unwrap_or_default(),
        };
        let rest = name.get(prefix.len()..).unwrap_or_default();
        format!("{prefix}.{host}{rest}")
    }
}

/// Returns the complete name of a metric, with `consul.` if it is Consul's.
fn full(recorded: &str) -> Cow<'_, str> {
    match OWN.iter().any(|own| recorded.starts_with(own)) {
        true => recorded.into(),
        false => format!("consul.{recorded}").into(),
    }
}

/// Returns the factor by which the recorded values of a distribution are multiplied for export. All
/// timers are recorded in seconds. Those with Consul's names are exported in milliseconds.
pub(super) fn scale(recorded: &str) -> f64 {
    let name = full(recorded);
    let is_timer = !NUMBERS.iter().any(|prefix| name.starts_with(prefix));
    if name.starts_with("consul.") && is_timer { 1_000.0 } else { 1.0 }
}

/// Returns whether a distribution is exported with buckets instead of quantiles.
pub(super) fn has_buckets(recorded: &str) -> bool {
    WITH_BUCKETS.contains(&recorded)
}

/// Returns whether a gauge only rises while the process runs.
pub(super) fn only_rises(recorded: &str) -> bool {
    RISING.contains(&recorded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_consuls_where_consul_has_the_metric() {
        let naming = MetricNaming::default();
        for (recorded, names) in [
            ("raft.apply", vec!["consul.raft.apply"]),
            ("dns.stale_queries", vec!["consul.dns.stale_queries"]),
            ("muster.rpc.held", vec!["muster.rpc.held"]),
            ("muster.watch.parked", vec!["muster.watch.parked", "consul.rpc.queries_blocking"]),
        ] {
            assert_eq!(naming.names(recorded), names);
        }
    }

    #[test]
    fn prefix_host_and_filter_apply_to_all_names() {
        let rules = ["-a.b.raft".to_owned()];
        let naming = MetricNaming {
            prefix: "a.b".to_owned(),
            host: Some("h1.example".to_owned()),
            filter: PrefixFilter::parse(&rules, true).0,
        };
        let gauge = |name| {
            let names = naming.names(name);
            names.iter().map(|name| naming.on_host(name)).collect::<Vec<_>>()
        };
        assert_eq!(gauge("runtime.alloc_bytes"), ["a.b.h1.example.runtime.alloc_bytes"]);
        assert_eq!(gauge("muster.http.connections"), ["muster.h1.example.http.connections"]);
        assert_eq!(gauge("raft.last_index"), [""; 0]);
    }

    #[test]
    fn only_consuls_timers_are_in_milliseconds() {
        for (recorded, factor) in [
            ("api.http", 1_000.0),
            ("memberlist.probeNode", 1_000.0),
            ("serf.queue.Event", 1.0),
            ("memberlist.queue.broadcasts", 1.0),
            ("muster.raft.log.commit_seconds", 1.0),
        ] {
            assert!((scale(recorded) - factor).abs() < f64::EPSILON, "{recorded}");
        }
    }
}
