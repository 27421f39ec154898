//! States the result of routing as localities.
//!
//! gRPC ignores the weights of endpoints, but follows those of localities. So the instances that have the
//! same group and the same share form a locality. If a client cannot reach a whole locality, it divides
//! those calls among the others. With a weighted cluster for each group, the calls would fail.
//!
//! The first priority has the instances that routing chooses. Each further one has those that routing
//! would choose without the earlier ones, so a client fails over before any check has noticed the fault.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use cluster::traffic::{RouteChoice, RoutingCandidate, ServiceRouter};
use model::rpc::Instance;

use crate::messages::listed_endpoint::State;
use crate::messages::{
    Endpoint, EndpointAddress, EndpointList, IpAndPort, ListedEndpoint, Locality, LocalityEndpoints,
};

/// Maximum number of priorities with usable instances. Each one costs a pass over the instances.
const PRIORITIES_MAX: u32 = 8;

/// The weights of the localities of one priority add up to about this.
const WEIGHT_SUM: f64 = 1_000_000.0;

/// An instance that clients can connect to.
pub(super) struct ListedInstance {
    pub(super) rows: Instance,
    pub(super) address: SocketAddr,
    pub(super) state: State,
    pub(super) weight: f64,
}

pub(super) fn endpoints(
    cluster: &str,
    instances: &[ListedInstance],
    router: &ServiceRouter,
    choice: &RouteChoice,
) -> EndpointList {
    let mut localities = Vec::new();
    let mut remaining: Vec<&ListedInstance> = instances.iter().collect();
    let mut priority = 0;
    while priority < PRIORITIES_MAX {
        let candidates = remaining.iter().map(|it| RoutingCandidate {
            rows: &it.rows,
            is_healthy: it.state == State::Healthy,
            weight: it.weight,
        });
        let decisions = router.route(choice, candidates).entries;
        // The bits of positive numbers have the order of the numbers.
        let mut by_group_and_share: BTreeMap<_, Vec<&ListedInstance>> = BTreeMap::new();
        for (instance, (_, decision)) in std::mem::take(&mut remaining).into_iter().zip(decisions) {
            if decision.exclusion.is_none() {
                let key = (decision.group, decision.share.to_bits());
                by_group_and_share.entry(key).or_default().push(instance);
            } else if instance.weight > 0.0 {
                remaining.push(instance);
            }
        }
        if by_group_and_share.is_empty() {
            break;
        }
        for (position, ((_, share), members)) in by_group_and_share.into_iter().enumerate() {
            let weight = f64::from_bits(share) * members.len() as f64 * WEIGHT_SUM;
            localities.push(locality(priority, position, weight.round() as u32, &members));
        }
        priority += 1;
    }
    // Envoy would count them when it decides whether outlier detection may take the last healthy one.
    if router.rules().breaker.is_none() {
        let unusable: Vec<_> = instances.iter().filter(|it| it.state != State::Healthy).collect();
        // In an earlier priority, they would make Envoy move calls to the next one.
        if !unusable.is_empty() {
            localities.push(locality(priority, 0, 1, &unusable));
        }
    }
    EndpointList { cluster: cluster.to_owned(), localities }
}

fn locality(
    priority: u32,
    position: usize,
    weight: u32,
    members: &[&ListedInstance],
) -> LocalityEndpoints {
    let endpoint = |it: &&ListedInstance| {
        let socket = IpAndPort { ip: it.address.ip().to_string(), port: it.address.port().into() };
        let address = Some(EndpointAddress { socket: Some(socket) });
        ListedEndpoint { endpoint: Some(Endpoint { address }), state: it.state.into() }
    };
    LocalityEndpoints {
        locality: Some(Locality {
            sub_zone: format!("{priority}.{position}"),
            ..Locality::default()
        }),
        endpoints: members.iter().map(endpoint).collect(),
        weight: Some(weight.max(1)),
        priority,
    }
}
