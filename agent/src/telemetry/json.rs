//! The metrics as Consul's JSON.

use model::api::json::{Json, ObjectWriter};
use model::text::date;

use super::distribution::SampleStatistics;
use super::store::{INTERVAL_MS, MetricsInterval, Telemetry, labels};

/// A metric with its name and labels.
type NamedMetric<T> = (String, Vec<(String, String)>, T);

impl Telemetry {
    /// Returns the values of an interval in the form of `/v1/agent/metrics`. An interval keeps the names
    /// with which it was first shown.
    pub(crate) fn json(&self, interval: &MetricsInterval) -> Vec<u8> {
        interval.json.get_or_init(|| self.encode(interval)).clone()
    }

    fn encode(&self, interval: &MetricsInterval) -> Vec<u8> {
        let naming = self.naming();
        Json::build_object(|top| {
            top.text("Timestamp", &timestamp(interval.start_ms));
            let gauges = interval.gauges.iter().filter(|(_, value)| value.is_finite());
            let gauges = gauges.flat_map(|(key, value)| {
                let names = naming.names(key.name()).into_iter();
                names.map(|name| (naming.on_host(&name), labels(key), *value)).collect::<Vec<_>>()
            });
            top.name("Gauges").array(sorted(gauges), |out, (name, labels, value)| {
                out.object(|fields| {
                    fields.text("Name", &name);
                    fields.name("Value").float(value);
                    write_labels(fields, &labels);
                });
            });
            top.name("Points").raw("[]");
            for (list, values) in
                [("Counters", &interval.counters), ("Samples", &interval.distributions)]
            {
                let named = values.iter().flat_map(|(key, values)| {
                    let names = naming.names(key.name()).into_iter();
                    names.map(|name| (name, labels(key), *values)).collect::<Vec<_>>()
                });
                top.name(list).array(sorted(named), |out, (name, labels, values)| {
                    out.object(|fields| {
                        fields.text("Name", &name);
                        write_statistics(fields, &values);
                        write_labels(fields, &labels);
                    });
                });
            }
        })
    }
}

fn sorted<T>(metrics: impl Iterator<Item = NamedMetric<T>>) -> Vec<NamedMetric<T>> {
    let mut metrics: Vec<_> = metrics.collect();
    metrics.sort_by(|(name, labels, _), (other, others, _)| (name, labels).cmp(&(other, others)));
    metrics
}

#[expect(clippy::cast_precision_loss, reason = "the length of an interval is small")]
fn write_statistics(fields: &mut ObjectWriter<'_>, values: &SampleStatistics) {
    fields.number("Count", values.count);
    for (name, value) in [
        ("Rate", values.sum / (INTERVAL_MS / 1_000) as f64),
        ("Sum", values.sum),
        ("Min", values.min),
        ("Max", values.max),
        ("Mean", values.mean()),
        ("Stddev", values.deviation()),
    ] {
        fields.name(name).float(value);
    }
}

fn write_labels(fields: &mut ObjectWriter<'_>, labels: &[(String, String)]) {
    fields.name("Labels").object(|object| {
        for (name, value) in labels {
            object.key(name).text(value);
        }
    });
}

/// Formats a time like `2025-02-20 10:00:10 +0000 UTC`.
fn timestamp(unix_ms: u64) -> String {
    let whole_seconds = unix_ms / 1_000 * 1_000;
    date::rfc3339(whole_seconds).replace('T', " ").replace('Z', " +0000 UTC")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicU64;

    use rt::Clock;
    use serde_json::{Value, json};

    use super::super::MetricNaming;
    use super::*;

    #[test]
    fn times_are_written_as_go_does() {
        assert_eq!(timestamp(0), "1970-01-01 00:00:00 +0000 UTC");
        assert_eq!(timestamp(1_740_045_610_999), "2025-02-20 10:00:10 +0000 UTC");
        assert_eq!(timestamp(1_709_164_800_000), "2024-02-29 00:00:00 +0000 UTC");
    }

    #[test]
    fn values_have_consuls_form() {
        let clock = Clock::with_wall(Arc::new(AtomicU64::new(1_740_045_612_000)));
        let telemetry = Telemetry::new(clock);
        telemetry
            .rename(MetricNaming { host: Some("host1".to_owned()), ..MetricNaming::default() });
        metrics::with_local_recorder(&telemetry.recorder(), || {
            metrics::gauge!("runtime.alloc_bytes").set(7_365_816.0);
            metrics::gauge!("autopilot.healthy").set(f64::NAN);
            metrics::counter!("rpc.request").increment(5);
            let _ = metrics::counter!("rpc.request_error");
            for seconds in [0.001, 0.003] {
                metrics::histogram!("api.http", "method" => "GET").record(seconds);
            }
        });
        let text = telemetry.json(&telemetry.last_interval());
        let found: Value = serde_json::from_slice(&text).expect("JSON");
        let wanted = json!({
            "Timestamp": "2025-02-20 10:00:10 +0000 UTC",
            "Gauges": [
                {"Name": "consul.host1.runtime.alloc_bytes", "Value": 7_365_816, "Labels": {}}
            ],
            "Points": [],
            "Counters": [{"Name": "consul.rpc.request", "Count": 5, "Rate": 0.5, "Sum": 5,
                "Min": 1, "Max": 1, "Mean": 1, "Stddev": 0, "Labels": {}}],
            "Samples": [{"Name": "consul.api.http", "Count": 2, "Rate": 0.4, "Sum": 4,
                "Min": 1, "Max": 3, "Mean": 2, "Stddev": 2_f64.sqrt(), "Labels": {"method": "GET"}}],
        });
        assert_eq!(found, wanted);
    }
}
