//! Describes the instances of all protocols as the clients of Polaris expect them (no I/O).

use std::collections::{BTreeMap, BTreeSet};

use cluster::traffic::property;
use model::catalog::protection::{HealthyThreshold, ProtectionDecision};
use model::instance::CatalogInstance;
use model::row::{ClientKindV1, InstanceDetailsV1, NameMap, Status, TrafficRulesV1};
use model::traffic::remote::borrowed_from;
use model::{Name, rpc};
use prost::Message as _;

use super::failover::ListedInstances;
use super::registration::{DEFAULT_WEIGHT, InstanceName};
use crate::messages::{Instance, Location, revision_of};

/// Describes the instances of a service, under the names by which a client has asked for it.
pub(super) fn describe(
    (namespace, service): (&str, &str),
    listed: &ListedInstances<'_>,
    rules: &TrafficRulesV1,
) -> Vec<Instance> {
    let groups = rules.routes.iter().flat_map(|route| &route.to);
    let routed_keys: BTreeSet<&Name> = groups.flat_map(|group| group.meta.keys()).collect();
    let describe = |&(found, is_drained): &(&CatalogInstance, bool)| {
        let mut metadata = texts(&found.metadata());
        // Clients only look at the instance, but a route can also name the metadata of its node.
        for (key, value) in routed_keys.iter().filter_map(|k| Some((k, property(&found.rows, k)?)))
        {
            metadata.entry(key.to_string()).or_insert_with(|| value.to_string());
        }
        let own = found.details_of(ClientKindV1::Polaris);
        let record = own.map(record).unwrap_or_default();
        let healthy = listed.is_protected || found.is_healthy();
        let host = found.address_for(ClientKindV1::Polaris).into_owned();
        let port = found.port();
        let name =
            InstanceName { namespace: namespace.into(), service: service.into(), host, port };
        let fields = Instance {
            protocol: record.protocol.clone().or_else(|| metadata.get("protocol").cloned()),
            version: record.version.clone().or_else(|| metadata.get("version").cloned()),
            weight: Some(weight(found.weight())),
            healthy: Some(healthy),
            isolate: Some(is_drained || found.is_taken_out()),
            // The Java library would stay in a zone that has only unhealthy instances.
            location: (healthy || rules.nearby.is_none()).then(|| location(found, &record)),
            metadata,
            ..record
        };
        let mut instance = named(&name, fields);
        if own.is_none() {
            instance.id = Some(format!("{}/{}", found.rows.node.name, found.rows.service.id));
        }
        if let Some(datacenter) = borrowed_from(&found.rows) {
            instance.id = instance.id.map(|id| format!("{datacenter}/{id}"));
        }
        Instance { revision: Some(revision_of(&instance)), ..instance }
    };
    listed.all.iter().map(describe).collect()
}

/// Whether the protection threshold of a service applies.
pub(super) fn is_protected(found: &[CatalogInstance]) -> bool {
    let rows: Vec<_> =
        found.iter().filter(|it| it.is_application()).map(|it| it.rows.clone()).collect();
    let passes = |it: &rpc::Instance| it.checks.iter().all(|it| it.status != Status::Critical);
    ProtectionDecision::decide(&rows, HealthyThreshold::OFF, passes).active
}

/// Whether clients send calls to an instance.
pub(super) fn is_usable(instance: &Instance) -> bool {
    instance.healthy == Some(true) && instance.isolate != Some(true) && instance.weight != Some(0)
}

/// Returns the request with which an instance would register again as healthy, without its names.
pub(super) fn as_registered(details: &InstanceDetailsV1) -> Instance {
    let (weight, metadata) = (Some(weight(details.weight.number())), texts(&details.metadata));
    Instance { weight, metadata, ..record(details) }
}

/// Adds the id and the names to the other fields of an instance.
pub(super) fn named(name: &InstanceName, fields: Instance) -> Instance {
    Instance {
        id: Some(name.id()),
        namespace: Some(name.namespace.clone()),
        service: Some(name.service.clone()),
        host: Some(name.host.clone()),
        port: Some(name.port.into()),
        ..fields
    }
}

fn record(details: &InstanceDetailsV1) -> Instance {
    Instance::decode(&details.record[..]).unwrap_or_default()
}

/// Converts one of Muster's weights. Only 0 becomes 0.
fn weight(own: f64) -> u32 {
    ((own * f64::from(DEFAULT_WEIGHT)).round() as u32).max(u32::from(own > 0.0))
}

fn location(found: &CatalogInstance, record: &Instance) -> Location {
    let own = record.location.clone().unwrap_or_default();
    let level = |own: Option<String>, key| {
        own.filter(|it| !it.is_empty()).or_else(|| property(&found.rows, key).map(Name::to_string))
    };
    Location {
        region: level(own.region, "region"),
        zone: level(own.zone, "zone"),
        campus: level(own.campus, "campus"),
    }
}

fn texts(pairs: &NameMap) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
}
