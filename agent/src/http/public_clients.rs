//! Decides what an unprotected port tells a client with a public address: only what load balancers ask.

use http::Method;

/// The paths that load balancers probe begin with one of these.
const PROBE_PATHS: [&[u8]; 3] =
    [b"/v1/status/leader", b"/v1/operator/autopilot/health", b"/v1/agent/health/service/"];

/// Returns the query with which a probe is answered, or `None` if the request is no probe. The health
/// of a service is given as one word, without its definition and the output of its checks.
pub(super) fn probe_query(method: &Method, path: &[u8], query: Option<&str>) -> Option<String> {
    let is_read = matches!(*method, Method::GET | Method::HEAD);
    let is_probe = is_read && PROBE_PATHS.iter().any(|start| path.starts_with(start));
    // Of two parameters with the same name, the first counts.
    is_probe.then(|| format!("format=text&{}", query.unwrap_or_default()))
}
