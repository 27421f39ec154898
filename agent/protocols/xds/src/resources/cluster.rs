//! Creates clusters. gRPC and Envoy get the same one, and each ignores the fields of the other.

use model::row::{CircuitBreakerV1, TrafficRulesV1};
use model::traffic::xds::EXCLUDED_MAX;

use super::Resource;
use crate::messages::{
    Balancing, CallLimits, CallThresholds, CallerProtocols, Cluster, EndpointsReference,
    HttpOptions, Marker, OutlierDetection, Period, ResourceSource, TypedMessage,
};

const HTTP_OPTIONS: &str = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";

/// The share 1 % in the unit of traffic rules.
const PERCENT: u32 = TrafficRulesV1::WHOLE / 100;

pub(crate) fn cluster(name: &str, breaker: Option<CircuitBreakerV1>) -> Resource {
    // By default, clients fail each call beyond 1,024 concurrent ones.
    let unlimited = Some(i32::MAX.unsigned_abs());
    let thresholds = CallThresholds {
        connections: unlimited,
        waiting_calls: unlimited,
        calls: unlimited,
        retries: unlimited,
    };
    let on = Some(Marker {});
    let options = HttpOptions { as_the_caller: Some(CallerProtocols { http1: on, http2: on }) };
    let options = (HTTP_OPTIONS.to_owned(), TypedMessage::pack(HTTP_OPTIONS, &options));
    Resource::encode(&Cluster {
        name: name.to_owned(),
        discovery: 3,
        endpoints: Some(EndpointsReference { source: Some(ResourceSource::SAME_STREAM) }),
        limits: Some(CallLimits { thresholds: vec![thresholds] }),
        outliers: breaker.map(outlier_detection),
        balancing: Some(Balancing { panic_threshold: on, uses_locality_weights: on }),
        protocol_options: [options].into(),
    })
}

fn outlier_detection(breaker: CircuitBreakerV1) -> OutlierDetection {
    // gRPC does not count errors in a row. The nearest test is that all calls of an interval have failed.
    let (error_percent, calls_min) = match breaker.error_rate {
        0 => (100, breaker.consecutive),
        rate => (rate.div_ceil(PERCENT), breaker.calls_min),
    };
    let pause = Some(Period::from_millis(breaker.pause_ms));
    OutlierDetection {
        consecutive: Some(breaker.consecutive.max(1)),
        enforce_consecutive: Some(if breaker.consecutive > 0 { 100 } else { 0 }),
        // Clients also end a pause only at the end of an interval.
        interval: Some(Period::from_millis(breaker.window_ms.min(breaker.pause_ms))),
        pause,
        pause_max: pause,
        excluded_percent_max: Some(breaker.excluded_max.min(EXCLUDED_MAX) / PERCENT),
        enforce_deviation: Some(0),
        // gRPC needs more errors than this, where the rules need as many.
        error_percent: Some(error_percent - 1),
        enforce_error_percent: Some(100),
        // gRPC would otherwise leave out the only instance.
        endpoints_min: Some(2),
        calls_min: Some(calls_min),
    }
}
