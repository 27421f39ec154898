//! Judges what callers really get for a prepared query, or for a name of DNS.

use std::collections::BTreeSet;

use model::Name;
use model::query::QueryOutcome;
use model::traffic::remote::borrowed_from;

use super::finding::{Finding, listed};
use super::kinds::*;

/// Returns the findings about a prepared query that leads to no service.
pub(crate) fn judge_missing_query(query: &str, reason: &str) -> Vec<Finding> {
    vec![NO_QUERY.with("query", query).with("reason", reason)]
}

/// Gives the verdict on a query. `found` are the findings about the local instances of its service, of which
/// only the reasons remain. `home` is the datacenter of the query.
pub(crate) fn judge_query(
    query: &str,
    outcome: &QueryOutcome,
    home: &str,
    found: &mut Vec<Finding>,
) {
    let is_served = !outcome.instances.is_empty();
    let is_overruled = |finding: &Finding| match is_served {
        true => [&GETS_CALLS, &NO_CALLS, &NO_INSTANCES, &NO_TAG].contains(&finding.kind),
        false => finding.kind == &GETS_CALLS,
    };
    found.retain(|finding| !is_overruled(finding) && finding.kind != &NO_DNS_NAME);

    let borrowed: BTreeSet<&Name> = outcome.instances.iter().filter_map(borrowed_from).collect();
    let verdict = match is_served {
        false => QUERY_EMPTY.found(),
        true if !borrowed.is_empty() => QUERY_SPILL_OVER.with("datacenter", listed(borrowed)),
        // A spill-over counts the datacenters that it has read, also if it has added nothing.
        true if outcome.failovers == 0 || *outcome.datacenter == *home => QUERY_TARGET.found(),
        true => QUERY_FAILOVER.with("datacenter", &outcome.datacenter),
    };
    let verdict = verdict.with("query", query).with("service", &outcome.service);
    found.insert(0, verdict.with("count", outcome.instances.len()));
}

/// Adds the response of this agent's DNS, which is an error if it has no records.
pub(crate) fn judge_dns_response(
    name: &str,
    response: Result<(), String>,
    found: &mut Vec<Finding>,
) {
    let is_explained = found.iter().any(Finding::is_failure);
    match response {
        Ok(()) => found.push(DNS_ANSWERS.with("name", name)),
        Err(_) if is_explained => {}
        Err(response) => {
            found.retain(|finding| ![&GETS_CALLS, &QUERY_TARGET].contains(&finding.kind));
            found.push(DNS_NO_ANSWER.with("name", name).with("response", response));
        }
    }
}

/// Returns the finding about a service that exists, if DNS cannot express its name.
pub(crate) fn judge_dns_label(service: &Name) -> Option<Finding> {
    const LABEL_BYTES_MAX: usize = 63;
    (service.contains('.') || service.len() > LABEL_BYTES_MAX)
        .then(|| NO_DNS_NAME.with("other", service))
}
