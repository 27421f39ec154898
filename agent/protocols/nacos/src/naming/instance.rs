//! Turns the instances of requests into registrations (no I/O).
//!
//! An instance is identified by its service, address and port. Its cluster is a tag, because some
//! clients name another cluster in heartbeats and removals than in their registration.

use std::collections::{BTreeMap, BTreeSet};

use model::Name;
use model::api::input::BodyValue;
use model::instance::checker::CHECKED_RECORD;
pub(crate) use model::instance::checker::{CLUSTER_TAG, DEFAULT_CLUSTER};
use model::instance::names::{lease_id, nacos_alias, nacos_id, nacos_key};
use model::instance::{
    CatalogInstance, InstanceChangeV1, InstanceLeaseV1, InstanceRegistrationV1, NewInstanceV1,
};
use model::row::ClientKindV1;
use model::row::{InstanceKeyV1, InstanceStatusV1, InstanceWeightV1, NameMap};
use serde_json::{Map, Value};

use crate::error::{NacosError, NacosResult};
use crate::fields::RequestFields;
use crate::names::{SHORT_NAME_BYTES_MAX, ServiceName, is_word};

/// Maximum size of the id that a client gives its instance, in bytes.
const ID_BYTES_MAX: usize = 1_024;

/// The highest weight in Nacos's HTTP API. Over gRPC, there is none.
const WEIGHT_MAX: f64 = 10_000.0;

/// Address and port of an instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct InstanceAddress {
    pub(crate) ip: Name,
    pub(crate) port: u16,
}

impl InstanceAddress {
    pub(crate) fn parse(fields: RequestFields<'_>) -> NacosResult<Self> {
        let ip = fields.required("ip")?;
        let is_allowed = |c: u8| c.is_ascii_alphanumeric() || b".:-_[]%".contains(&c);
        if ip.len() > 253 || !ip.bytes().all(is_allowed) {
            return Err(NacosError::illegal("ip", "an IP address or a host name"));
        }
        let port = fields.number("port")?.ok_or_else(|| NacosError::missing("port"))?;
        Ok(Self { ip: ip.into(), port })
    }

    /// Returns the usual key of the instance.
    pub(crate) fn key(&self, service: &ServiceName) -> InstanceKeyV1 {
        nacos_key(&service.catalog, &self.ip, self.port)
    }

    /// Returns the id of the lease that the heartbeats of the instance renew. Each spelling of the
    /// service has its own.
    pub(crate) fn lease_id(&self, service: &ServiceName) -> u64 {
        let name = &service.catalog;
        match name.chars().any(char::is_uppercase) {
            true => lease_id(name, &format!("{}:{} {name}", self.ip, self.port)),
            false => lease_id(name, &format!("{}:{}", self.ip, self.port)),
        }
    }

    /// Whether a lease is from [`with_heartbeats`], and so not that of a connection.
    pub(crate) fn has_heartbeat_lease(&self, service: &ServiceName, id: u64) -> bool {
        self.lease_id(service) | 1 == id | 1
    }

    pub(crate) fn is_of(&self, instance: &CatalogInstance) -> bool {
        instance.port() == self.port && *instance.address_for(ClientKindV1::Nacos) == *self.ip
    }
}

/// The times of heartbeats in milliseconds, which the metadata of an instance can change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HeartbeatTimes {
    pub(crate) interval: u64,
    /// Time without a heartbeat after which the instance is unhealthy.
    pub(crate) timeout: u64,
    /// Time without a heartbeat after which it is removed.
    pub(crate) removal: u64,
}

impl HeartbeatTimes {
    pub(crate) const DEFAULT: Self = Self { interval: 5_000, timeout: 15_000, removal: 30_000 };

    pub(crate) fn of(metadata: &NameMap) -> Self {
        let time = |key: &str, default: u64| {
            let given = metadata.get(key).and_then(|text| text.parse::<u32>().ok());
            given.map_or(default, u64::from)
        };
        Self {
            interval: time("preserved.heart.beat.interval", Self::DEFAULT.interval),
            timeout: time("preserved.heart.beat.timeout", Self::DEFAULT.timeout),
            removal: time("preserved.ip.delete.timeout", Self::DEFAULT.removal),
        }
    }
}

/// Reads an instance of a service.
pub(crate) fn parse(
    fields: RequestFields<'_>,
    service: &ServiceName,
) -> NacosResult<NewInstanceV1> {
    if service.catalog.eq_ignore_ascii_case("consul") {
        return Err(NacosError::invalid("the service consul is reserved for Muster's servers"));
    }
    let endpoint = InstanceAddress::parse(fields)?;
    let id = nacos_id(&service.catalog, &endpoint.ip, endpoint.port);
    let mut instance = NewInstanceV1::new(id, endpoint.ip, endpoint.port);
    let cluster = fields.any(&["clusterName", "cluster"]);
    if let Some(cluster) = cluster.as_deref().filter(|cluster| *cluster != DEFAULT_CLUSTER) {
        check_cluster_name(cluster)?;
        instance.tags = vec![format!("{CLUSTER_TAG}{cluster}").into()];
    }
    instance.status = match (enabled(fields)?, fields.flag(&["healthy"])?) {
        (Some(false), _) => InstanceStatusV1::OutOfService,
        (_, Some(false)) => InstanceStatusV1::Down,
        _ => InstanceStatusV1::Up,
    };
    instance.metadata = fields.metadata()?;
    let tags = adapter::tags_in_metadata(&instance.metadata);
    instance.tags.extend(tags.into_iter().filter(|tag| !tag.starts_with(CLUSTER_TAG)));
    // The record has what the other fields cannot hold.
    let mut record = Map::new();
    instance.weight = match (fields, fields.number::<f64>("weight")?) {
        (RequestFields::Json(_), Some(number)) if number > WEIGHT_MAX && number.is_finite() => {
            record.insert("weight".to_owned(), number.into());
            InstanceWeightV1::new(number).unwrap_or(InstanceWeightV1::MAX)
        }
        (_, Some(number)) => checked_weight(number)?,
        (_, None) => InstanceWeightV1::ONE,
    };
    if let (RequestFields::Json(_), Some(id)) = (fields, fields.text("instanceId")) {
        if id.len() > ID_BYTES_MAX {
            return Err(NacosError::illegal("instanceId", "at most 1024 bytes long"));
        }
        record.insert("instanceId".to_owned(), id.into());
    }
    // See `CHECKED_RECORD`.
    if !record.is_empty() || fields.flag(&["ephemeral"])? == Some(false) {
        instance.record = Value::Object(record).to_string().into();
    }
    Ok(instance)
}

/// Reads the instances of a batch. Those with the same address and port get keys of their own if
/// they differ in cluster or metadata. Otherwise, the last one counts.
pub(crate) fn parse_batch(
    given: &[BodyValue<'_>],
    service: &ServiceName,
) -> NacosResult<Vec<NewInstanceV1>> {
    if let [only] = given {
        return Ok(vec![parse(RequestFields::Json(only), service)?]);
    }
    let (mut instances, mut seen) = (Vec::new(), BTreeMap::<_, BTreeSet<_>>::new());
    for one in given.iter().rev() {
        let mut instance = parse(RequestFields::Json(one), service)?;
        let variants = seen.entry(instance.key.id.to_lowercase()).or_default();
        if variants.insert((instance.tags.clone(), Vec::from_iter(instance.metadata.clone()))) {
            if variants.len() > 1 {
                instance.key = nacos_alias(&instance.key, variants.len() as u64);
            }
            instances.push(instance);
        }
    }
    Ok(instances)
}

pub(crate) fn check_cluster_name(name: &str) -> NacosResult<()> {
    if !is_word(name, SHORT_NAME_BYTES_MAX) || name.contains(',') {
        return Err(NacosError::illegal("clusterName", "1 to 128 bytes without spaces and commas"));
    }
    Ok(())
}

pub(crate) fn enabled(fields: RequestFields<'_>) -> NacosResult<Option<bool>> {
    fields.flag(&["enabled", "enable"])
}

pub(crate) fn weight(fields: RequestFields<'_>) -> NacosResult<Option<InstanceWeightV1>> {
    fields.number("weight")?.map(checked_weight).transpose()
}

fn checked_weight(number: f64) -> NacosResult<InstanceWeightV1> {
    let weight = InstanceWeightV1::new(number).filter(|_| number <= WEIGHT_MAX);
    weight.ok_or_else(|| NacosError::illegal("weight", "from 0 to 10000").with_code(21_001))
}

/// Returns the registration of instances. Without a lease, they are persistent.
pub(crate) fn registration(
    service: &ServiceName,
    lease: Option<InstanceLeaseV1>,
    mut instances: Vec<NewInstanceV1>,
) -> InstanceChangeV1 {
    for instance in instances.iter_mut().filter(|it| lease.is_none() && it.record.is_empty()) {
        instance.record = CHECKED_RECORD.into();
    }
    let service = Name::clone(&service.catalog);
    InstanceChangeV1::Register(InstanceRegistrationV1 { service, lease, instances })
}

/// Returns the registration of an instance that stays for as long as it sends heartbeats.
pub(crate) fn with_heartbeats(
    service: &ServiceName,
    instance: NewInstanceV1,
) -> NacosResult<InstanceChangeV1> {
    let times = HeartbeatTimes::of(&instance.metadata);
    if times.timeout.min(times.removal) < times.interval {
        return Err(NacosError::invalid(
            "Instance 'heart beat interval' must less than 'heart beat timeout' and 'ip delete \
             timeout'.",
        ));
    }
    let endpoint = InstanceAddress { ip: Name::clone(&instance.address), port: instance.port };
    // A heartbeat must make an unhealthy instance healthy, but reads nothing. So such an instance
    // gets a lease that the heartbeat does not find, which makes it register again.
    let id = endpoint.lease_id(service) ^ u64::from(instance.status.is_failure());
    let ttl_ms = times.timeout.min(times.removal).max(1_000);
    let lease = InstanceLeaseV1 { id, ttl_ms, grace_ms: times.removal.saturating_sub(ttl_ms) };
    Ok(registration(service, Some(lease), vec![instance]))
}

#[cfg(test)]
mod tests {
    use adapter::http::HttpParams;
    use proptest::prelude::*;

    use super::*;

    fn lease(query: &str) -> NacosResult<InstanceLeaseV1> {
        let params =
            HttpParams::parse(format!("{query}&serviceName=web&ip=10.0.0.1&port=80").as_bytes());
        let service = ServiceName::parse(RequestFields::Form(&params))?;
        match with_heartbeats(&service, parse(RequestFields::Form(&params), &service)?)? {
            InstanceChangeV1::Register(InstanceRegistrationV1 { lease: Some(it), .. }) => Ok(it),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn metadata_sets_the_times_of_the_lease() {
        for (metadata, wanted) in [
            ("", Some((15_000, 15_000))),
            ("preserved.heart.beat.timeout=soon", Some((15_000, 15_000))),
            ("preserved.heart.beat.timeout=6000", Some((6_000, 24_000))),
            ("preserved.ip.delete.timeout=9000", Some((9_000, 0))),
            (
                "preserved.heart.beat.interval=1,preserved.heart.beat.timeout=2",
                Some((1_000, 29_000)),
            ),
            ("preserved.heart.beat.interval=16000", None),
        ] {
            let found = lease(&format!("metadata={metadata}")).ok();
            assert_eq!(found.map(|lease| (lease.ttl_ms, lease.grace_ms)), wanted, "{metadata}");
        }
    }

    #[test]
    fn heartbeats_find_the_lease_in_any_cluster_unless_the_instance_is_unhealthy() {
        assert_eq!(lease("clusterName=None&enable=False"), lease(""));
        assert_ne!(lease("healthy=False"), lease(""));
    }

    #[test]
    fn invalid_instances_are_refused() {
        for query in [
            "serviceName=Consul",
            "ip=a%20b",
            "port=65536",
            "port=-1",
            "weight=10001",
            "weight=NaN",
            "weight=-1",
            "healthy=maybe",
            "clusterName=a,b",
        ] {
            assert!(lease(query).is_err(), "{query}");
        }
    }

    proptest! {
        #[test]
        fn the_servers_accept_each_instance_that_is_parsed(
            query in "serviceName=[a@]{1,4}&ip=[1.:]{1,4}&port=[0-9]{1,5}&weight=[0-9.e]{0,3}\
                      &metadata=(preserved.ip.delete.timeout=[0-9]{1,12})?",
        ) {
            crate::fuzz(query.as_bytes());
        }
    }
}
