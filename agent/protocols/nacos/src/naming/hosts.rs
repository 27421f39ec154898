//! Selects and encodes the instances that a client gets (no I/O).

use cluster::traffic::{RouteChoice, ServiceRouter};
use model::Name;
use model::api::json::Json;
use model::catalog::protection::{HealthyThreshold, ProtectionDecision};
use model::instance::names::lease_id;
use model::instance::{CatalogInstance, InstanceReply};
use model::row::{ClientKindV1, InstanceDetailsV1, NameMap, ServiceSettingsV1, ServiceV1, Status};
use model::rpc::Instance;
use model::traffic::remote::borrowed_from;
use serde_json::Value;

use super::instance::{CLUSTER_TAG, DEFAULT_CLUSTER, HeartbeatTimes};
use super::local_hosts::LocalHosts;
use super::mirror::MirrorNotes;
use crate::error::{NacosError, NacosResult};
use crate::fields::{RequestFields, write_pairs};
use crate::names::ServiceName;

/// Time after which clients ask for a list again, in milliseconds.
pub(crate) const CACHE_MS: u64 = 10_000;

/// Maximum size of the list of clusters in a query, in bytes.
const CLUSTERS_BYTES_MAX: usize = 1_024;

/// Usual size of an encoded instance, in bytes. A list that has to grow leaves partly used memory behind.
const HOST_BYTES: usize = 448;

/// Key in the metadata of an instance that selects the form of its id.
const ID_GENERATOR_KEY: &str = "preserved.instance.id.generator";

/// Selects instances of a service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ServiceQuery {
    pub(crate) service: ServiceName,
    /// Names of clusters with commas between them, as the client wrote them. Empty for all.
    pub(crate) clusters: Name,
    pub(crate) healthy_only: bool,
}

impl ServiceQuery {
    pub(crate) fn parse(fields: RequestFields<'_>) -> NacosResult<Self> {
        let clusters = fields.any(&["clusters", "cluster", "clusterName"]).unwrap_or_default();
        if clusters.len() > CLUSTERS_BYTES_MAX {
            return Err(NacosError::illegal("clusters", "at most 1024 bytes long"));
        }
        // The second spelling is that of the client for Python.
        let healthy_only = fields.flag(&["healthyOnly", "healthOnly"])?.unwrap_or(false);
        Ok(Self { service: ServiceName::parse(fields)?, clusters: clusters.into(), healthy_only })
    }

    pub(crate) fn selects(&self, instance: &CatalogInstance) -> bool {
        let own = cluster_of(instance);
        is_in_service(instance, &self.service.catalog)
            && (self.clusters.is_empty() || self.clusters.split(',').any(|name| name.trim() == own))
    }
}

/// The two spellings of a service's record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordStyle {
    /// HTTP and UDP, where the name includes the group.
    V1,
    /// gRPC.
    V2,
}

/// The instances that a query selects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HostList {
    /// A JSON array.
    pub(crate) hosts: String,
    /// Whether so few instances are healthy that all are listed as healthy.
    is_protected: bool,
}

impl HostList {
    /// Selects the instances. With traffic rules, lists only those that the client should call, with
    /// their shares in percent as weights.
    pub(crate) fn new(
        reply: &InstanceReply,
        query: &ServiceQuery,
        route: Option<(&ServiceRouter, &RouteChoice)>,
    ) -> Self {
        let local = LocalHosts::new(reply, query);
        let routed = route.and_then(|(router, choice)| local.routed(router, choice));
        let hosts = routed.unwrap_or_else(|| {
            let is_shown = |it: &&&CatalogInstance| {
                !query.healthy_only || local.is_protected || it.is_healthy()
            };
            local.listed.iter().filter(is_shown).map(|instance| (*instance, None)).collect()
        });

        let is_protected =
            local.is_protected && hosts.iter().all(|(it, _)| borrowed_from(&it.rows).is_none());
        let service = query.service.to_string();
        let mut json = Json::with_capacity(hosts.len() * HOST_BYTES);
        json.array(hosts, |json, (instance, weight)| {
            write_weighted_host(json, instance, &service, is_protected, weight);
        });
        Self { hosts: String::from_utf8(json.into_bytes()).unwrap_or_default(), is_protected }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.hosts == "[]"
    }

    /// Encodes the record of the service. Clients ignore it unless `time_ms` is later than in the
    /// record that they have.
    pub(crate) fn write_record(
        &self,
        json: &mut Json,
        query: &ServiceQuery,
        time_ms: u64,
        style: RecordStyle,
    ) {
        json.object(|record| {
            match style {
                RecordStyle::V1 => record.text("name", &query.service.to_string()),
                RecordStyle::V2 => record.text("name", &query.service.name),
            }
            record.text("groupName", &query.service.group);
            record.text("clusters", &query.clusters);
            record.number("cacheMillis", CACHE_MS);
            record.name("hosts").raw(&self.hosts);
            record.number("lastRefTime", time_ms);
            record.text("checksum", "");
            record.bool("allIPs", false);
            record.bool("reachProtectionThreshold", self.is_protected);
            record.bool("valid", true);
        });
    }

    /// Like [`HostList::write_record`], into a new buffer.
    pub(crate) fn record(&self, query: &ServiceQuery, time_ms: u64, style: RecordStyle) -> Vec<u8> {
        let mut json = Json::with_capacity(self.hosts.len() + 512);
        self.write_record(&mut json, query, time_ms, style);
        json.into_bytes()
    }
}

/// Whether two states of a service certainly have the same lists. A client that connects again changes only
/// the lease, the owner and the times of its instance, and this costs far less than encoding a list.
pub(crate) fn have_same_lists([old, new]: [&InstanceReply; 2]) -> bool {
    old.settings == new.settings
        && old.instances.len() == new.instances.len()
        && old.instances.iter().zip(&new.instances).all(|(old, new)| is_listed_alike(old, new))
}

fn is_listed_alike(old: &CatalogInstance, new: &CatalogInstance) -> bool {
    if old == new {
        return true;
    }
    let [Some(old_details), Some(details)] =
        [old, new].map(|it| it.details_of(ClientKindV1::Nacos))
    else {
        return false;
    };

    let same_details = InstanceDetailsV1 {
        lease: old_details.lease,
        registered_ms: old_details.registered_ms,
        updated_ms: old_details.updated_ms,
        create_index: old_details.create_index,
        modify_index: old_details.modify_index,
        ..details.clone()
    };
    let ServiceV1 { create_index, modify_index, .. } = *old.rows.service;
    let same_service =
        ServiceV1 { create_index, modify_index, ..ServiceV1::clone(&new.rows.service) };
    same_details == *old_details
        && details.lease.is_some() == old_details.lease.is_some()
        && same_service == *old.rows.service
        && old.address() == new.address()
        && statuses(old).eq(statuses(new))
        && MirrorNotes::of(new).is_none()
}

fn statuses(instance: &CatalogInstance) -> impl Iterator<Item = (&Name, Status)> {
    instance.rows.checks.iter().map(|check| (&check.id, check.status))
}

/// Whether an instance belongs to this spelling of its service. The catalog ignores case, and so do
/// the other protocols, but Nacos does not.
pub(crate) fn is_in_service(instance: &CatalogInstance, name: &Name) -> bool {
    match instance.details_of(ClientKindV1::Nacos) {
        Some(details) => details.service == *name,
        None => instance.service() == name || MirrorNotes::of(instance).is_none(),
    }
}

/// Returns a field of the record of an instance of Nacos.
fn recorded(instance: &CatalogInstance, field: &str) -> Option<Value> {
    let details = instance.details_of(ClientKindV1::Nacos).filter(|it| !it.record.is_empty())?;
    serde_json::from_slice::<Value>(&details.record).ok()?.get_mut(field).map(Value::take)
}

/// Returns the id that clients see for an instance of the service `group@@name`.
pub(crate) fn instance_id(instance: &CatalogInstance, metadata: &NameMap, service: &str) -> String {
    let cluster = cluster_of(instance);
    match recorded(instance, "instanceId") {
        Some(Value::String(id)) => id,
        // A hash is the same on all agents, which would each need a number for real snowflake ids.
        _ if id_generator(metadata) == "snowflake" => {
            let row = &instance.rows.service;
            format!("{}#{cluster}#{service}", lease_id(&row.node, &row.id) >> 1)
        }
        _ => format!("{}#{}#{cluster}#{service}", instance.address(), instance.port()),
    }
}

fn id_generator(metadata: &NameMap) -> &str {
    metadata.get(ID_GENERATOR_KEY).map_or("simple", |name| name)
}

/// Returns the cluster of any instance.
pub(crate) fn cluster_of(instance: &CatalogInstance) -> &str {
    let tagged = instance.rows.service.tags.iter().find_map(|tag| tag.strip_prefix(CLUSTER_TAG));
    tagged.or_else(|| Some(MirrorNotes::of(instance)?.cluster)).unwrap_or(DEFAULT_CLUSTER)
}

/// Returns the weight of any instance, and its metadata.
pub(crate) fn weight_and_metadata(instance: &CatalogInstance) -> (f64, NameMap) {
    let mirrored = MirrorNotes::of(instance).and_then(|notes| notes.weight_and_metadata());
    mirrored.unwrap_or_else(|| {
        let weight = instance.weight();
        let higher =
            (weight >= f64::from(u16::MAX)).then(|| recorded(instance, "weight")?.as_f64());
        (higher.flatten().unwrap_or(weight), instance.metadata())
    })
}

/// Returns instances by address, port and cluster. If several protocols have registered the same
/// one, that of Nacos counts, or else one that takes requests. Those of Nacos all count if their
/// metadata differs.
pub(crate) fn distinct<'a>(
    instances: impl IntoIterator<Item = &'a CatalogInstance>,
) -> Vec<&'a CatalogInstance> {
    fn place(instance: &CatalogInstance) -> (&Name, u16, &str) {
        (instance.address(), instance.port(), cluster_of(instance))
    }
    fn variant(instance: &CatalogInstance) -> Option<Vec<(&Name, &Name)>> {
        Some(instance.details_of(ClientKindV1::Nacos)?.metadata.iter().collect())
    }
    let rank = |it: &'a CatalogInstance| {
        let variant = variant(it);
        (variant.is_none(), variant, it.is_taken_out(), !it.is_healthy())
    };
    let mut all: Vec<_> = instances.into_iter().filter(|it| it.is_application()).collect();
    all.sort_by(|a, b| place(a).cmp(&place(b)).then_with(|| rank(a).cmp(&rank(b))));
    all.dedup_by(|next, kept| {
        place(next) == place(kept) && variant(next).is_none_or(|own| Some(own) == variant(kept))
    });
    all
}

/// Applies the rule of Nacos if the service has settings. Otherwise the threshold in the metadata
/// of its instances counts, as in DNS.
pub(super) fn is_protected(
    listed: &[&CatalogInstance],
    settings: Option<&ServiceSettingsV1>,
) -> bool {
    let healthy = listed.iter().filter(|instance| instance.is_healthy()).count();
    if let Some(threshold) =
        settings.and_then(|it| HealthyThreshold::parse(&it.protection_threshold))
    {
        let all = listed.len() as u64;
        return all > 0 && healthy as u64 * 1_000_000 <= all * threshold.millionths();
    }
    healthy < listed.len() && {
        let rows: Vec<Instance> = listed.iter().map(|instance| instance.rows.clone()).collect();
        let is_healthy = |it: &Instance| it.checks.iter().all(|it| it.status != Status::Critical);
        ProtectionDecision::decide(&rows, HealthyThreshold::OFF, is_healthy).active
    }
}

/// Encodes an instance of the service `group@@name`.
pub(crate) fn write_host(
    json: &mut Json,
    instance: &CatalogInstance,
    service: &str,
    is_protected: bool,
) {
    write_weighted_host(json, instance, service, is_protected, None);
}

/// Like [`write_host`]. `routed_weight` replaces the weight of the instance.
fn write_weighted_host(
    json: &mut Json,
    instance: &CatalogInstance,
    service: &str,
    is_protected: bool,
    routed_weight: Option<f64>,
) {
    let (weight, metadata) = weight_and_metadata(instance);
    let times = HeartbeatTimes::of(&metadata);
    json.object(|host| {
        host.text("instanceId", &instance_id(instance, &metadata, service));
        host.text("ip", &instance.address_for(ClientKindV1::Nacos));
        host.number("port", instance.port());
        host.name("weight").raw(&format!("{:?}", routed_weight.unwrap_or(weight)));
        host.bool("healthy", is_protected || instance.is_healthy());
        host.bool("enabled", !instance.is_taken_out());
        host.bool("ephemeral", instance.details.as_ref().is_some_and(|it| it.lease.is_some()));
        host.text("clusterName", cluster_of(instance));
        host.text("serviceName", service);
        write_pairs(host.name("metadata"), &metadata);
        host.number("instanceHeartBeatInterval", times.interval);
        host.number("instanceHeartBeatTimeOut", times.timeout);
        host.number("ipDeleteTimeout", times.removal);
        host.text("instanceIdGenerator", id_generator(&metadata));
    });
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;

    use model::LogIndex;
    use model::catalog::protection::METADATA_KEY;
    use model::row::{CheckV1, InstanceStatusV1, InstanceWeightV1, NodeV1};
    use serde_json::{Value, json};

    use super::*;

    /// Makes an instance from a word such as `3-b`: its port, whether it is healthy (`+`), critical
    /// (`-`) or in maintenance (`m`), and its cluster. `t` is critical with a threshold of 0.9.
    pub(crate) fn instance(word: &str) -> CatalogInstance {
        let (state, cluster) = (&word[1..2], &word[2..]);
        let service = ServiceV1 {
            name: "web".into(),
            address: "10.0.0.1".into(),
            port: word[..1].parse().expect("a digit"),
            tags: cluster.chars().map(|name| Name::from(format!("cluster={name}"))).collect(),
            meta: (state == "t").then(|| [(METADATA_KEY.into(), "0.9".into())].into()),
            ..ServiceV1::default()
        };
        let id = if state == "m" { "_service_maintenance:web" } else { "c" }.into();
        let status = if state == "+" { Status::Passing } else { Status::Critical };
        let checks = [Arc::new(CheckV1 { id, status, ..CheckV1::default() })].into_iter().collect();
        let rows = Instance { node: Arc::new(NodeV1::default()), service: service.into(), checks };
        CatalogInstance { rows, details: None }
    }

    #[test]
    fn only_a_new_lease_of_an_equal_instance_leaves_the_lists_as_they_are() {
        let reply = |word: &str, lease: Option<u64>, weight: u64, index: u64| {
            let mut instance = instance(word);
            Arc::make_mut(&mut instance.rows.service).modify_index = LogIndex(index);
            instance.details = Some(Arc::new(InstanceDetailsV1 {
                key: instance.key(),
                service: "web".into(),
                kind: ClientKindV1::Nacos,
                lease,
                status: InstanceStatusV1::Up,
                weight: InstanceWeightV1(weight),
                metadata: NameMap::default(),
                record: Default::default(),
                version: 0,
                overrides: None,
                registered_ms: index,
                updated_ms: index,
                create_index: LogIndex(index),
                modify_index: LogIndex(index),
            }));
            InstanceReply { instances: vec![instance], ..InstanceReply::default() }
        };

        let old = reply("1+", Some(1), 1, 5);
        for (new, are_same) in [
            (reply("1+", Some(2), 1, 6), true),
            (reply("1+", None, 1, 6), false),
            (reply("1+", Some(2), 2, 6), false),
            (reply("1-", Some(2), 1, 6), false),
            (reply("1+a", Some(2), 1, 6), false),
            (reply("2+", Some(2), 1, 6), false),
            (InstanceReply::default(), false),
        ] {
            assert_eq!(have_same_lists([&old, &new]), are_same, "{new:?}");
            assert_eq!(have_same_lists([&new, &old]), are_same, "{new:?}");
        }
    }

    #[test]
    fn lists_follow_clusters_health_and_the_threshold() {
        for (instances, threshold, clusters, healthy_only, wanted) in [
            ("2- 1+ 3m", None, "", false, "1+ 2-"),
            ("2- 1+ 3m", None, "", true, "1+"),
            ("1- 1+ 1m", None, "", false, "1+"),
            ("1+ 2+a 3+b", None, "DEFAULT,b", false, "1+ 3+"),
            ("1- 2-", None, "", false, "1- 2-"),
            ("1- 2-", Some("0"), "", true, "1+ 2+"),
            ("1+ 2-", Some("0.5"), "", true, "1+ 2+"),
            ("1+ 2- 3m", Some("0.49"), "", false, "1+ 2-"),
            ("1+a 2-b", Some("0.1"), "b", true, "2+"),
            ("1+ 2t", None, "", true, "1+ 2+"),
        ] {
            let settings = threshold.map(|text: &str| {
                Arc::new(ServiceSettingsV1 {
                    protection_threshold: text.into(),
                    ..Default::default()
                })
            });
            let all = instances.split(' ').map(instance).collect();
            let reply = InstanceReply { instances: all, settings, ..InstanceReply::default() };
            let asked =
                json!({"serviceName": "web", "clusters": clusters, "healthyOnly": healthy_only});
            let query = ServiceQuery::parse(RequestFields::Json(&asked.into())).expect("valid");
            let hosts: Vec<Value> =
                serde_json::from_str(&HostList::new(&reply, &query, None).hosts).expect("an array");
            let word = |host: &Value| {
                format!("{}{}", host["port"], if host["healthy"] == true { '+' } else { '-' })
            };
            assert_eq!(hosts.iter().map(word).collect::<Vec<_>>().join(" "), wanted, "{instances}");
        }
    }
}
