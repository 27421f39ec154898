//! Answers queries for services that have traffic rules. The caller is the agent's node.

use std::collections::BTreeMap;

use cluster::traffic::{BreakerState, RoutedList, ServiceRouter};
use model::rpc::Instance;

use crate::dns::message::query::kind;
use crate::dns::message::record::{AlternatingResponses, DnsResponse};

/// Builds the response from the routed instances. `answer` builds one for some instances.
///
/// SRV records carry the computed weights. Address records have none, so each group of the route
/// gets a response of its own, and these take turns. So do the instances that are on trial, and those of
/// other datacenters: resolvers sort addresses, and would put the local ones first.
pub(crate) fn routed(
    routing: &ServiceRouter,
    list: &RoutedList<'_>,
    question_kind: u16,
    answer: &mut dyn FnMut(&[&Instance]) -> DnsResponse,
) -> DnsResponse {
    if question_kind == kind::SRV {
        return answer(&list.weighted_instances().iter().collect::<Vec<_>>());
    }
    let mut cohorts: BTreeMap<_, (f64, Vec<&Instance>)> = BTreeMap::new();
    for (candidate, placement) in list.included() {
        let is_on_trial = placement.breaker == BreakerState::HalfOpen;
        let key = (placement.group, is_on_trial, candidate.borrowed.is_some());
        let (share, instances) = cohorts.entry(key).or_default();
        *share += placement.share;
        instances.push(candidate.rows);
    }
    let mut responses: Vec<(f64, DnsResponse)> =
        cohorts.into_values().map(|(share, instances)| (share, answer(&instances))).collect();
    // A group without addresses of the type that was asked for passes its turn.
    if responses.iter().any(|(_, response)| !response.groups.is_empty()) {
        responses.retain(|(_, response)| !response.groups.is_empty());
    }
    if responses.len() < 2 {
        return responses.pop().map_or_else(DnsResponse::empty, |(_, response)| response);
    }
    let shareable = responses.iter().all(|(_, response)| response.shareable);
    let alternatives = AlternatingResponses { rotation: routing.rotation().clone(), responses };
    DnsResponse { alternatives: Some(Box::new(alternatives)), shareable, ..DnsResponse::empty() }
}
