//! Finds the service that a person means by a name, and reads what the servers know about it.

use std::sync::Arc;
use std::time::Duration;

use model::instance::aliases::dns_alias;
use model::instance::{InstanceRead, InstanceReply};
use model::query::{QueryExecution, QueryOutcome};
use model::row::{NameMap, PreparedQueryV1};
use model::rpc::{Body, Consistency, Op, RpcError};
use model::text::{case, suggest};
use model::timeline::TimelineRead;
use model::{DEFAULT_NAMESPACE, Name};
use tokio::time::timeout;

use crate::config::Config;
use crate::dns::{DnsLookup, LookupScope, SRV, parse_lookup};
use crate::doctor::HistoryEvidence;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::options::Options;

/// Maximum wait for each read. They add to the time of the diagnosis itself.
const READ_MAX: Duration = Duration::from_secs(2);
/// Longer names get no suggestion, because a comparison costs the product of both lengths.
const COMPARED_BYTES_MAX: usize = 128;

/// Returns the part of a name before the domain of this agent, in lower case.
pub(super) fn labels_in_domain(config: &Config, name: &str) -> Option<String> {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let domains = [&config.domain, &config.alt_domain].into_iter();
    let fronts = domains.filter_map(|domain| name.strip_suffix(domain.as_str())?.strip_suffix('.'));
    fronts.min_by_key(|front| front.len()).map(str::to_owned)
}

/// Parses the DNS name of a service or a query, and puts its datacenter and namespace into `options`.
pub(super) fn parse_dns_name(
    config: &Config,
    name: &str,
    options: &mut Options,
) -> Option<DnsLookup> {
    let labels = labels_in_domain(config, name)?;
    let lookup = parse_lookup(&labels.split('.').collect::<Vec<_>>(), SRV)?;

    let (datacenter, namespace) = match &lookup {
        DnsLookup::Service { scope, .. } | DnsLookup::Query { scope, .. }
            if *scope != LookupScope::Peer =>
        {
            (scope.datacenter(), scope.namespace())
        }

        _ => return None,
    };
    if let Some(datacenter) = datacenter {
        options.dc = if datacenter == config.datacenter { "" } else { datacenter }.into();
    }
    // DNS knows neither the token nor the namespace of the caller.
    options.namespace = namespace.unwrap_or(DEFAULT_NAMESPACE).into();
    Some(lookup)
}

/// Returns the prepared query that a name selects, with the values of its template.
pub(super) async fn find_query(
    call: &Call,
    options: &Options,
    name: &str,
) -> Result<Arc<PreparedQueryV1>, ApiError> {
    let op = Op::PreparedQueryExplain { query: name.into() };
    let mut rows: Vec<Arc<PreparedQueryV1>> = read(call, options, op).await?.try_into()?;
    Ok(rows.pop().ok_or_else(RpcError::unexpected_reply)?)
}

/// Executes a prepared query as the DNS of this agent would, with the caller's token.
pub(super) async fn execute_query(
    call: &Call,
    options: &Options,
    name: &str,
) -> Result<QueryOutcome, ApiError> {
    let agent = call.context.config.node_name.as_str().into();
    let execution = QueryExecution { query: name.into(), agent, ..QueryExecution::default() };
    match call.discover(options, Op::PreparedQueryExecute(Box::new(execution))).await?.0.body {
        Body::PreparedQueryOutcome(outcome) => Ok(*outcome),
        _ => Err(RpcError::unexpected_reply().into()),
    }
}

/// Whether the token can see an instance of this service.
pub(super) async fn has_instances(call: &Call, options: &Options, service: &Name) -> bool {
    let (service, tags, meta) = (Name::clone(service), Vec::new(), NameMap::new());
    let found = read(call, options, Op::ServiceNodes { service, tags, meta, connect: false }).await;
    matches!(found, Ok(Body::Instances(all)) if !all.is_empty())
}

/// Returns the service that DNS finds under a label. That can be one of Nacos, with hyphens for its dots.
pub(super) async fn aliased_service(call: &Call, options: &Options, label: &str) -> Name {
    let label = Name::from(label);
    if !label.contains('-') || has_instances(call, options, &label).await {
        return label;
    }

    let body = read(call, options, InstanceRead::ServiceNames.into()).await.ok();
    let mut names = body.iter().flat_map(InstanceReply::of).flat_map(|reply| &reply.names);
    names.find(|name| dns_alias(name).as_ref() == Some(&label)).cloned().unwrap_or(label)
}

/// Returns the newest events of a service. The diagnosis works without them.
pub(super) async fn read_history(
    call: &Call,
    options: &Options,
    service: &Name,
) -> Option<HistoryEvidence> {
    let service = Some(Name::clone(service));
    let wanted =
        TimelineRead { service, limit: TimelineRead::LIMIT_MAX, ..TimelineRead::default() };
    let timeline = timeout(READ_MAX, call.send_for(options, wanted.into())).await.ok()?.ok()?;
    Some(HistoryEvidence { timeline, now_ms: call.context.clock.wall_ms() })
}

/// Returns another service that the token may read, if its name is nearly this one.
pub(super) async fn similar_service(call: &Call, options: &Options, name: &Name) -> Option<Name> {
    if name.len() > COMPARED_BYTES_MAX {
        return None;
    }
    let Ok(Body::Services(services)) =
        read(call, options, Op::Services { meta: NameMap::new() }).await
    else {
        return None;
    };

    let name = Name::clone(name);
    let search = move || {
        let names = services.iter().map(|(service, _)| &**service);
        if names.clone().any(|service| case::same(service, &name)) {
            return None;
        }
        suggest::nearest(&name, names.filter(|it| it.len() <= COMPARED_BYTES_MAX)).map(Name::from)
    };
    call.computed(search).await.ok()?
}

async fn read(call: &Call, options: &Options, op: Op) -> Result<Body, ApiError> {
    let options = Options { consistency: Consistency::Stale, ..options.clone() };
    let late = |_| RpcError::Broken("no server has answered in time".to_owned());
    Ok(timeout(READ_MAX, call.send(&options, op)).await.map_err(late)??.body)
}
