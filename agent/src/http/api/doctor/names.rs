//! Finds the service that a person means by a name.

use std::sync::Arc;
use std::time::Duration;

use model::row::{NameMap, PreparedQueryV1};
use model::rpc::{Body, Consistency, Op, RpcError};
use model::text::{case, suggest};
use model::{DEFAULT_NAMESPACE, Name};
use tokio::time::timeout;

use crate::config::Config;
use crate::dns::{DnsLookup, LookupScope, SRV, parse_lookup};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::options::Options;

/// Maximum wait for each read. They add to the time of the diagnosis itself.
const READ_MAX: Duration = Duration::from_secs(2);
/// Longer names get no suggestion, because a comparison costs the product of both lengths.
const COMPARED_BYTES_MAX: usize = 128;

/// Parses the DNS name of a service or a query, and puts its datacenter and namespace into `options`.
pub(super) fn parse_dns_name(
    config: &Config,
    name: &str,
    options: &mut Options,
) -> Option<DnsLookup> {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let domains = [&config.domain, &config.alt_domain].into_iter();
    let fronts = domains.filter_map(|domain| name.strip_suffix(domain.as_str())?.strip_suffix('.'));
    let labels: Vec<&str> = fronts.min_by_key(|front| front.len())?.split('.').collect();
    let lookup = parse_lookup(&labels, SRV)?;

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
