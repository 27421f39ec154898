//! How traffic rules apply to clients of xDS. The adapter and the command line share this.

use crate::row::TrafficRulesV1;

/// Name of the routes that choose a service by the host name of a call. Envoy's bootstrap file has it.
pub const ALL_ROUTES: &str = "~all";

/// Maximum number of a caller's labels in one route that a header can override. Each one doubles the
/// routes that the client gets.
pub const OVERRIDDEN_LABELS_MAX: usize = 4;

/// The highest share of instances that a breaker leaves out, in millionths. With more, gRPC could leave out
/// the last one.
pub const EXCLUDED_MAX: u32 = TrafficRulesV1::WHOLE / 2;

/// Returns the header that a key of `When` is compared with. `None` if gRPC allows no header with text
/// under this name.
pub fn header_name(key: &str) -> Option<String> {
    let name = key.to_ascii_lowercase();
    let is_allowed =
        name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    (is_allowed && !name.ends_with("-bin") && !name.starts_with("grpc-")).then_some(name)
}

/// Returns one sentence for each part of the rules that these clients cannot follow. It begins with the
/// path of the field.
pub fn warnings(rules: &TrafficRulesV1) -> Vec<String> {
    let mut found = Vec::new();
    for (at, route) in rules.routes.iter().enumerate() {
        for key in route.when.keys().filter(|key| header_name(key).is_none()) {
            found.push(format!(
                "Routes[{at}].When: {key:?} cannot be a header, so only the labels of clients of xDS count"
            ));
        }
    }
    if !rules.limits.is_empty() {
        found.push("Limits: clients of xDS do not apply them".to_owned());
    }
    let Some(breaker) = rules.breaker else { return found };
    found.push("Breaker: over xDS, gRPC for Java does not get it".to_owned());
    if breaker.consecutive > 0 {
        let text = "Breaker.Consecutive: over xDS, gRPC does not count errors in a row, and looks at \
                    their rate once in each Window or Pause, whichever is shorter";
        found.push(text.to_owned());
    }
    if breaker.slow_ms > 0 {
        found.push("Breaker.Slow: clients of xDS do not count slow calls as errors".to_owned());
    }
    if breaker.excluded_max > EXCLUDED_MAX {
        found.push("Breaker.MaxExcluded: for clients of xDS, it is at most 0.5".to_owned());
    }
    found
}
