//! Says which rules about other datacenters the clients of Eureka cannot follow.

use model::row::{FailoverV1, TrafficRulesV2};

/// Returns one sentence for each such part of the rules. It begins with the path of the field.
pub(super) fn warnings(rules: &TrafficRulesV2) -> Vec<String> {
    let mut found = Vec::new();
    for (at, route) in rules.routes.iter().enumerate() {
        if route.to.iter().any(|group| !group.datacenter.is_empty()) {
            found.push(format!(
                "Routes[{at}].To: clients of Eureka follow no routes, so no group sends them to \
                 another datacenter"
            ));
        }
    }

    if rules.failover.as_ref().is_some_and(FailoverV1::has_targets) {
        if &*rules.service == TrafficRulesV2::NAMESPACE_DEFAULT {
            let text = "Failover: clients of Eureka follow only a service's own Failover, and not \
                        the default of the namespace";
            found.push(text.to_owned());
        } else if !rules.routes.is_empty() {
            let text = "Failover: for clients of Eureka, the service fails over as a whole, and not \
                        each group";
            found.push(text.to_owned());
        }
    }
    found
}
