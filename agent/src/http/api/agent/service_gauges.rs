//! The numbers of instances by service and status. They are not in the registry of metrics, because their
//! names depend on the token that asks.

use std::sync::Arc;

use metrics::{Key, Label};
use model::acl::{Access, Resource};
use model::timeline::{HealthV1, ServiceCounts};

use crate::http::call::Call;

/// Maximum number of services in a response, each with four series.
const SERVICES_MAX: usize = 500;

/// Returns the gauges of the services that the caller may read. Only the leader has any.
pub(super) async fn for_caller(call: &Call) -> Vec<(Key, f64)> {
    let Some(all) = call.context.backend_control.service_counts().await else { return Vec::new() };
    let Ok(caller) = call.caller().await else { return Vec::new() };

    let mut readable = all.iter().filter(|it| {
        Arc::clone(&caller).in_namespace(&it.namespace).allows(
            Resource::Service,
            Access::Read,
            &it.service,
        )
    });
    let mut gauges: Vec<_> = readable.by_ref().take(SERVICES_MAX).flat_map(of_service).collect();
    gauges.push((Key::from_name("muster.services.omitted"), readable.count() as f64));
    gauges
}

fn of_service(counts: &ServiceCounts) -> impl Iterator<Item = (Key, f64)> {
    HealthV1::ALL.into_iter().zip(counts.by_health).map(|(health, count)| {
        let labels = vec![
            Label::new("ns", counts.namespace.to_string()),
            Label::new("service_name", counts.service.to_string()),
            Label::new("status", health.name()),
        ];
        (Key::from_parts("muster.service.instances", labels), f64::from(count))
    })
}
