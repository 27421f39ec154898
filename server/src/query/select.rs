//! Finds the instances for a prepared query in this datacenter, and sorts them by distance. All
//! functions are pure.

use std::sync::Arc;

use model::catalog::protection::{HealthyThreshold, ProtectionDecision, in_maintenance};
use model::gossip::coordinate::distance;
use model::instance::names::NODE_PREFIX;
use model::query::{InstanceSelector, NEAR_AGENT, NEAR_CLIENT, QueryExecution};
use model::row::{InstanceKeyV1, InstanceWeightV1, NameMap, QueryServiceV1};
use model::rpc::{AddressOwner, Body, Instance, Op};
use model::{DEFAULT_NAMESPACE, Name, rpc};
use state::State;

/// An instance on the node from which distances are measured is moved to the front, but only if it
/// is among this many nearest results (see [`sort`]).
const OWN_RESULT_DEPTH: usize = 10;

/// Returns the healthy instances that match, ordered by node and id. If too few instances of the
/// service are healthy, also returns the unhealthy instances that match. `default` is the
/// protection threshold of services that have none of their own. Instances with the weight 0 are left
/// out, unless all have it.
pub(super) fn instances(
    state: &State,
    namespace: &str,
    wanted: &QueryServiceV1,
    default: HealthyThreshold,
) -> Arc<[Instance]> {
    // Services are never imported from other clusters, so no peer has instances.
    if !wanted.peer.is_empty() {
        return Arc::default();
    }
    let on_nodes = |meta| on_nodes(state, namespace, wanted, meta);
    let node_meta = wanted.node_meta.clone().unwrap_or_default();
    let is_whole = node_meta.is_empty();
    let found = on_nodes(node_meta);
    let healthy = |instance: &Instance| wanted.is_healthy(instance);
    // Whether too few instances are healthy is decided for the whole service, and not only for the
    // instances on the selected nodes.
    let protection = if is_whole || !ProtectionDecision::is_possible(&found, default, healthy) {
        ProtectionDecision::decide(&found, default, healthy)
    } else {
        ProtectionDecision::decide(&on_nodes(NameMap::new()), default, healthy)
    };
    let selector = InstanceSelector::new(wanted);
    let is_wanted = |instance: &Instance| {
        protection.admits(instance, healthy(instance)) && selector.matches(instance)
    };
    let has_weight = |instance: &Instance| !is_weightless(state, namespace, instance);
    if found.iter().all(|instance| is_wanted(instance) && has_weight(instance)) {
        return found;
    }

    let mut usable: Vec<&Instance> = found.iter().filter(|it| is_wanted(it)).collect();
    if usable.iter().any(|it| has_weight(it)) {
        usable.retain(|it| has_weight(it));
    }
    usable.into_iter().cloned().collect()
}

/// Whether an instance of another protocol has the weight 0, which its row cannot show.
pub(super) fn is_weightless(state: &State, namespace: &str, instance: &Instance) -> bool {
    let service = &instance.service;
    if !service.node.starts_with(NODE_PREFIX) || service.weights.passing != 1 {
        return false;
    }

    let key = InstanceKeyV1 { node: Name::clone(&service.node), id: Name::clone(&service.id) };
    let details = state.clients(namespace).details(&key);
    details.is_some_and(|details| details.effective_weight() == InstanceWeightV1::ZERO)
}

/// Counts the instances that match in any health, without those in maintenance mode.
pub(super) fn registered(state: &State, namespace: &str, wanted: &QueryServiceV1) -> usize {
    let found = on_nodes(state, namespace, wanted, wanted.node_meta.clone().unwrap_or_default());
    let selector = InstanceSelector::new(wanted);
    found.iter().filter(|it| selector.matches(it) && !in_maintenance(it)).count()
}

/// Returns all instances of the service on the nodes with this metadata.
fn on_nodes(
    state: &State,
    namespace: &str,
    wanted: &QueryServiceV1,
    meta: NameMap,
) -> Arc<[Instance]> {
    let service = Name::clone(&wanted.service);
    let op = Op::HealthService { service, tags: Vec::new(), meta, connect: wanted.connect };
    match state::query(state, namespace, &op).map(|found| found.body) {
        Some(Body::Instances(found)) => found.into(),
        _ => Arc::default(),
    }
}

/// Returns the node from which the distances of the results are measured. Returns `None` if there
/// is no such node. In that case, the results stay in random order.
pub(super) fn source(
    state: &State,
    request: &rpc::Request,
    execution: &QueryExecution,
    near: &Name,
    datacenter: &str,
) -> Option<Name> {
    let source_dc = &execution.source_dc;
    if !source_dc.is_empty() && !source_dc.eq_ignore_ascii_case(datacenter) {
        return None;
    }
    let near = if execution.near.is_empty() { near } else { &execution.near };
    let node = match &**near {
        NEAR_AGENT => Name::clone(&execution.agent),
        NEAR_CLIENT => {
            let address = request.client?;
            node_with(state, &request.namespace, address)
                .or_else(|| node_with(state, DEFAULT_NAMESPACE, address))?
        }
        _ => Name::clone(near),
    };
    (!node.is_empty()).then_some(node)
}

fn node_with(state: &State, namespace: &str, address: std::net::IpAddr) -> Option<Name> {
    let found = state::query(state, namespace, &Op::AddressOwner { address })?;
    match found.body {
        Body::AddressOwner(Some(AddressOwner::Node(name))) => Some(name),
        _ => None,
    }
}

/// Sorts instances by their distance to a node, nearest first. Instances at the same distance keep
/// their order, and those without a coordinate come last. If one of the first [`OWN_RESULT_DEPTH`]
/// instances is on the node itself, it is moved to the front.
pub(super) fn sort(state: &State, to: &str, instances: &mut Vec<Instance>) {
    let own = state.coordinates_of_node(DEFAULT_NAMESPACE, to);
    if !own.is_empty() {
        let away = |instance: &Instance| {
            let other = state.coordinates_of_node(DEFAULT_NAMESPACE, &instance.node.name);
            let both = distance(own.iter().map(|row| &**row), other.iter().map(|row| &**row));
            both.unwrap_or(f64::INFINITY)
        };
        let mut measured: Vec<(f64, Instance)> =
            instances.drain(..).map(|instance| (away(&instance), instance)).collect();
        measured.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        instances.extend(measured.into_iter().map(|(_, instance)| instance));
    }
    let first = instances.iter().take(OWN_RESULT_DEPTH);
    let at =
        first.map(|instance| &instance.node.name).position(|name| name.eq_ignore_ascii_case(to));
    if let Some(at) = at {
        instances.swap(0, at);
    }
}
