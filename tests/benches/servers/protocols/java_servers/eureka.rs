//! The requests with which Muster is compared to Eureka's server.

use super::{Comparison, HttpRequests};
use crate::protocols::eureka::{HEADERS, registration, renewal_path};

const INSTANCES: u64 = 1_000;

pub(super) async fn run(comparison: &mut Comparison<'_>) -> Result<(), String> {
    let registrations = HttpRequests {
        method: "POST",
        headers: HEADERS,
        path_and_body: |n| registration(n % INSTANCES, n),
        response_bytes_min: 0,
    };
    comparison.fill(registrations, INSTANCES).await?;

    let path_and_body = |n| (renewal_path(n % INSTANCES), String::new());
    let renewals = HttpRequests { method: "PUT", path_and_body, ..registrations };
    comparison.measure_http("renewal", renewals).await?;

    let fetches = HttpRequests {
        method: "GET",
        headers: HEADERS,
        path_and_body: |_| ("/eureka/apps/".to_owned(), String::new()),
        response_bytes_min: 10 * INSTANCES as usize,
    };
    comparison.measure_http(&format!("fetch all {INSTANCES} instances"), fetches).await?;
    // This comes last, because Eureka keeps each change in memory for three minutes.
    comparison.measure_http("register a changed instance", registrations).await
}
