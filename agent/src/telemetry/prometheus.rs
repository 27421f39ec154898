//! The metrics as text for Prometheus ("Exposition formats" in its documentation, version 0.0.4).

use std::collections::BTreeMap;
use std::fmt::Write as _;

use metrics::Key;

use super::distribution::MetricDistribution;
use super::naming;
use super::store::Telemetry;

/// Quantiles of summaries.
const QUANTILES: [f64; 7] = [0.0, 0.5, 0.9, 0.95, 0.99, 0.999, 1.0];

/// All series with the same name.
struct Family {
    kind: &'static str,
    lines: String,
}

/// The metrics, grouped by name, because Prometheus requires that all series with the same name
/// stand together.
#[derive(Default)]
struct Families(BTreeMap<String, Family>);

impl Families {
    /// Returns the lines of a metric.
    fn lines(&mut self, name: &str, kind: &'static str) -> &mut String {
        let new = || Family { kind, lines: String::new() };
        &mut self.0.entry(name.to_owned()).or_insert_with(new).lines
    }
}

impl Telemetry {
    /// Returns the metrics as text for Prometheus. The names of gauges never contain the name of
    /// the machine, because Prometheus adds it as a label. `more_gauges` belong to this response alone.
    pub(crate) fn prometheus(&self, more_gauges: &[(Key, f64)]) -> String {
        let settings = self.naming();
        let names = |key: &Key| {
            let names = settings.names(key.name());
            names.iter().map(|name| sanitized(name)).collect::<Vec<_>>()
        };
        // All three closures below change the families, so each borrows them only while it runs.
        let families = std::cell::RefCell::new(Families::default());
        self.visit(
            |key, value| {
                for name in names(key) {
                    line(families.borrow_mut().lines(&name, "counter"), &name, key, None, value);
                }
            },
            |key, value| {
                let kind = if naming::only_rises(key.name()) { "counter" } else { "gauge" };
                for name in names(key) {
                    let value = number(value);
                    line(families.borrow_mut().lines(&name, kind), &name, key, None, value);
                }
            },
            |key, values| {
                for name in names(key) {
                    distribution(&mut families.borrow_mut(), &name, key, values);
                }
            },
        );

        let mut families = families.into_inner();
        for (key, value) in more_gauges {
            for name in names(key) {
                line(families.lines(&name, "gauge"), &name, key, None, number(*value));
            }
        }

        let mut text = String::new();
        for (name, Family { kind, lines }) in families.0 {
            let _ = write!(text, "# TYPE {name} {kind}\n{lines}");
        }
        text
    }
}

fn distribution(families: &mut Families, name: &str, key: &Key, values: &MetricDistribution) {
    let kind = if values.buckets().is_some() { "histogram" } else { "summary" };
    let out = families.lines(name, kind);
    if let Some(buckets) = values.buckets() {
        let bucket = format!("{name}_bucket");
        for (bound, count) in buckets {
            line(out, &bucket, key, Some(("le", &number(bound))), count);
        }
        line(out, &bucket, key, Some(("le", "+Inf")), values.count);
    } else {
        let sketch = values.last_minute();
        for quantile in QUANTILES {
            let value = sketch.as_ref().and_then(|sketch| sketch.quantile(quantile));
            let label = Some(("quantile", quantile.to_string()));
            let label = label.as_ref().map(|(name, value)| (*name, value.as_str()));
            line(out, name, key, label, number(value.unwrap_or(f64::NAN)));
        }
    }
    line(out, &format!("{name}_sum"), key, None, number(values.sum));
    line(out, &format!("{name}_count"), key, None, values.count);
}

/// Writes one value. `more` is a label in addition to those of the metric.
fn line(
    out: &mut String,
    name: &str,
    key: &Key,
    more: Option<(&str, &str)>,
    value: impl std::fmt::Display,
) {
    out.push_str(name);
    let labels = key.labels().map(|label| (label.key(), label.value())).chain(more);
    let mut separator = '{';
    for (label, value) in labels {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let _ = write!(out, "{separator}{}=\"{value}\"", sanitized(label));
        separator = ',';
    }
    if separator == ',' {
        out.push('}');
    }
    let _ = writeln!(out, " {value}");
}

fn number(value: f64) -> String {
    if value.is_infinite() {
        return if value > 0.0 { "+Inf" } else { "-Inf" }.to_owned();
    }
    value.to_string()
}

/// Replaces the characters that Prometheus does not allow in names.
fn sanitized(name: &str) -> String {
    let valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | ':');
    name.chars().map(|c| if valid(c) { c } else { '_' }).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rt::Clock;

    use super::super::{MetricNaming, PrefixFilter};
    use super::*;

    #[test]
    fn names_and_units_are_those_that_dashboards_know() {
        let telemetry = Telemetry::new(Clock::system());
        metrics::with_local_recorder(&telemetry.recorder(), || {
            metrics::counter!("serf.member.failed", "a" => "b\"\n").increment(2);
            metrics::gauge!("autopilot.healthy").set(1.0);
            metrics::gauge!("muster.watch.parked").set(7.0);
            metrics::gauge!("process.cpu_seconds_total").set(1.5);
            metrics::histogram!("api.http", "method" => "GET").record(Duration::from_millis(250));
            metrics::histogram!("serf.queue.Event").record(3.0);
            metrics::histogram!("muster.raft.log.commit_seconds").record(0.25);
            metrics::histogram!("muster.endpoint.seconds", "class" => "read").record(0.002);
            let _ = metrics::histogram!("kvs.apply");
        });
        let text = telemetry.prometheus(&[]);
        for line in [
            "# TYPE consul_serf_member_failed counter\nconsul_serf_member_failed{a=\"b\\\"\\n\"} 2\n",
            "# TYPE consul_autopilot_healthy gauge\nconsul_autopilot_healthy 1\n",
            "\nmuster_watch_parked 7\n",
            "# TYPE process_cpu_seconds_total counter\nprocess_cpu_seconds_total 1.5\n",
            "\nconsul_rpc_queries_blocking 7\n",
            "# TYPE consul_api_http summary\n",
            "\nconsul_api_http{method=\"GET\",quantile=\"1\"} 250\n",
            "\nconsul_api_http_sum{method=\"GET\"} 250\n",
            "\nconsul_serf_queue_Event_sum 3\n",
            "\nmuster_raft_log_commit_seconds_sum 0.25\n",
            "# TYPE muster_endpoint_seconds histogram\n",
            "\nmuster_endpoint_seconds_bucket{class=\"read\",le=\"0.001\"} 0\n",
            "\nmuster_endpoint_seconds_bucket{class=\"read\",le=\"0.0025\"} 1\n",
            "\nmuster_endpoint_seconds_bucket{class=\"read\",le=\"+Inf\"} 1\n",
            "\nconsul_kvs_apply{quantile=\"0.99\"} NaN\n",
            "\nconsul_kvs_apply_count 0\n",
        ] {
            assert!(text.contains(line), "{line}: {text}");
        }
    }

    #[test]
    fn prefix_and_filter_apply() {
        let telemetry = Telemetry::new(Clock::system());
        metrics::with_local_recorder(&telemetry.recorder(), || {
            metrics::counter!("raft.apply").increment(1);
            metrics::counter!("rpc.request").increment(1);
        });
        telemetry.rename(MetricNaming {
            prefix: "east-1".to_owned(),
            host: Some("h".to_owned()),
            filter: PrefixFilter::parse(&["-east-1.rpc".to_owned()], true).0,
        });
        assert_eq!(
            telemetry.prometheus(&[]),
            "# TYPE east_1_raft_apply counter\neast_1_raft_apply 1\n"
        );
    }
}
