//! Finds the services of Nacos whose names are no labels, such as `com.acme.pay`, by their names
//! with hyphens.

use model::instance::aliases::dns_alias;
use model::instance::names::nacos_service;
use model::instance::{InstanceRead, InstanceReply};
use model::rpc::Instance;

use super::lookup::LookupScope;
use super::resolver::{DnsResolver, ServiceInstances};
use crate::dns::message::record::DnsResponse;

/// Reads the instances of the service with this label. A service of that very name comes first, also
/// if none of its instances is healthy.
pub(super) fn instances(
    resolver: &mut DnsResolver<'_>,
    label: &str,
    connect: bool,
    scope: &LookupScope,
) -> Result<ServiceInstances, DnsResponse> {
    let exact = resolver.instances(label, connect, scope)?;
    if connect || !label.contains('-') || exact.all().next().is_some() {
        return Ok(exact);
    }
    let Ok(answer) = resolver.rows(InstanceRead::ServiceNames.into(), scope) else {
        return Ok(exact);
    };
    let names = InstanceReply::of(&answer.reply.body).into_iter().flat_map(|reply| &reply.names);
    // The name of a service leaves the catalog with its last instance.
    let with_failover = resolver.row_cache.services_with_failover.clone();
    for name in names.chain(&with_failover).filter(|name| dns_alias(name).as_deref() == Some(label))
    {
        let found = resolver.instances(name, false, scope)?;
        let is_of_nacos = |it: &Instance| nacos_service(&it.service.node, &it.service.id).is_some();
        let has_left = found.all().next().is_none() && with_failover.contains(name);
        if has_left || found.all().any(|(instance, _)| is_of_nacos(instance)) {
            return Ok(found);
        }
    }
    Ok(exact)
}
