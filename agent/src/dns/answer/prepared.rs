//! Answers DNS queries for the names of prepared queries.

use model::Name;
use model::query::QueryExecution;
use model::rpc::{Body, Instance, Op};

use super::lookup::LookupScope;
use super::resolver::DnsResolver;
use super::service::{self, AnswerContext};
use crate::dns::message::record::DnsResponse;
use crate::dns::settings::seconds;

/// Answers `<name>.query`. The servers find the instances, and return them in the order in which
/// the client should use them.
pub(crate) fn prepared(
    resolver: &mut DnsResolver<'_>,
    name: &str,
    scope: &LookupScope,
) -> DnsResponse {
    let settings = resolver.settings;
    let execution = QueryExecution {
        query: name.into(),
        agent: settings.node_name.clone(),
        source_dc: Name::from(&*settings.datacenter),
        ..QueryExecution::default()
    };
    let op = Op::PreparedQueryExecute(Box::new(execution));
    let answer = match resolver.rows(op, scope) {
        Ok(answer) => answer,
        Err(response) => return response,
    };
    let Body::PreparedQueryOutcome(outcome) = &answer.reply.body else {
        return crate::dns::failure();
    };
    if outcome.instances.is_empty() {
        return resolver.no_such_name();
    }
    let context = AnswerContext {
        ttl: outcome.ttl().map_or_else(|| settings.service_ttl(&outcome.service), seconds),
        datacenter: outcome.datacenter.to_lowercase(),
        namespace: scope.namespace().map(str::to_owned),
        port: None,
        network: resolver.network_to(&outcome.datacenter),
        ordered: true,
        may_have_borrowed: outcome.failovers > 0,
        are_borrowed_translated: false,
    };
    let instances: Vec<&Instance> = outcome.instances.iter().collect();
    let response = service::answer(resolver, &instances, &context);
    DnsResponse { ordered: true, per_subnet: true, ..response }
}
