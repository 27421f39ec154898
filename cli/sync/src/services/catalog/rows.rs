//! Translates between instances and the objects of Consul's API (no I/O).

use client::catalog::{Node, OptionalPairs, Service};
use client::health::Check;
use model::Name;
use model::api::metadata::{PAIRS_MAX, ReservedKeys, validate};
use model::catalog::protection::is_maintenance_check;
use model::instance::checker::{CLUSTER_TAG, DEFAULT_CLUSTER};
use model::instance::names::{MIRROR_CHECK, dns_label, instance_id, node_name};
use model::row::{InstanceStatusV1, NameMap, SERVICE_MAINTENANCE};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::migrate::{MIRROR_MARK, SOURCE_MARK};
use crate::services::nacos::NacosRecord;
use crate::services::record::{CopyMark, Instance, ORIGIN_KEY, OWNER_KEY};

/// An element of Muster's `/v1/catalog/instances`, which has what Consul's API cannot show.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct DetailsRow {
    node: String,
    #[serde(rename = "ServiceID")]
    id: String,
    protocol: String,
    weight: f64,
    meta: OptionalPairs,
    /// Only instances of Eureka have it.
    eureka: Option<serde_json::Map<String, Value>>,
}

impl DetailsRow {
    pub(super) fn id(&self) -> Name {
        joined_id(&self.node, &self.id)
    }

    pub(super) fn add_to(self, instance: &mut Instance) {
        instance.metadata = self.meta.into_iter().flatten().collect();
        if self.protocol == "nacos" {
            let cluster = instance.tags.iter().find_map(|tag| tag.strip_prefix(CLUSTER_TAG));
            let (cluster, weight) = (cluster.unwrap_or(DEFAULT_CLUSTER), self.weight);
            instance.record = NacosRecord { cluster, weight }.encode(&instance.marked_metadata());
        }
        if let Some(mut record) = self.eureka {
            record.insert("metadata".to_owned(), instance.marked_metadata());
            instance.record = Value::from(record).to_string();
        }
    }
}

/// Returns the id of an instance, which is unique in the whole catalog.
pub(super) fn joined_id(node: &str, id: &str) -> Name {
    [node, ":", id].concat().into()
}

/// Returns the node and the service id of a copy. The nodes of copies have no colon in their names.
pub(crate) fn node_and_id(copy: &Instance) -> (&str, &str) {
    copy.id.split_once(':').unwrap_or_default()
}

/// Returns `None` for proxies and gateways, which only work in their own cluster.
pub(super) fn instance(node: &Node, row: &Service, checks: &[Check]) -> Option<Instance> {
    if !row.kind.is_empty() {
        return None;
    }
    let address = Name::clone(row.host(node));
    let base =
        Instance::new(joined_id(&node.name, &row.id), address, row.port.try_into().unwrap_or(0));
    let mut found = base.with_marked_metadata(row.meta.clone().into_iter().flatten().collect());
    let of_node = |key: &str| node.meta.as_ref()?.get(key).cloned();
    let mirrored = || of_node(SOURCE_MARK).or_else(|| of_node(MIRROR_MARK));
    found.mark =
        found.mark.or_else(|| mirrored().map(|it| CopyMark { owner: it.clone(), origin: it }));
    let mut checks: Vec<&Check> =
        checks.iter().filter(|it| it.service_id.is_empty() || it.service_id == row.id).collect();
    if found.mark.is_some() {
        // Checks that others have added to a copy are no reason to write it again.
        checks
            .retain(|it| it.id.starts_with(MIRROR_CHECK) || it.id.starts_with(SERVICE_MAINTENANCE));
        match checks.iter().find(|check| check.id.starts_with(MIRROR_CHECK)) {
            Some(check) => found.record = check.notes.to_string(),
            None => found.status = InstanceStatusV1::Unknown,
        }
    }
    if checks.iter().any(|check| is_maintenance_check(&check.id)) {
        found.status = InstanceStatusV1::OutOfService;
    } else if checks.iter().any(|check| &*check.status == "critical") {
        found.status = InstanceStatusV1::Down;
    }
    let has_warning = checks.iter().any(|check| &*check.status == "warning");
    let weight = if has_warning { row.weights.warning } else { row.weights.passing };
    found.has_warning = has_warning && found.status == InstanceStatusV1::Up;
    found.weight = weight.max(1).try_into().unwrap_or(u16::MAX);
    found.tags = row.tags.clone();
    Some(found)
}

/// How copies are named and marked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CopyLayout {
    /// Nodes are named after the sync. Nodes and instances have its mark.
    Sync,
    /// The mirrors of `migrate -follow`. Nodes are named after this scheme, and only they are marked.
    Mirror(&'static str),
}

impl CopyLayout {
    /// Returns the key of a node's metadata that names its owner.
    pub(super) fn owner_key(self) -> &'static str {
        if self == Self::Sync { OWNER_KEY } else { SOURCE_MARK }
    }

    fn label(self, mark: &CopyMark) -> String {
        match self {
            Self::Sync => dns_label(&mark.owner, usize::MAX),
            Self::Mirror(scheme) => scheme.to_owned(),
        }
    }

    pub(super) fn stored_form(self, service: &str, mut copy: Instance) -> Result<Instance, String> {
        let mark = copy.mark.as_ref().ok_or("it has no mark")?;
        if copy.address.is_empty() {
            return Err("it has no address".to_owned());
        }
        let host = node_name(&copy.address);
        let node = format!("{}-via-{}", host.trim_start_matches("external-"), self.label(mark));
        copy.id = joined_id(&node, &instance_id(service, &copy.id));
        let allowed = copy.metadata.into_iter().filter(|(key, value)| {
            &**key != ORIGIN_KEY
                && validate([(&**key, &**value)].into_iter(), ReservedKeys::Refused).is_ok()
        });
        let room = PAIRS_MAX - if self == Self::Sync { mark.pairs().count() } else { 0 };
        copy.metadata = allowed.take(room).collect::<NameMap>();
        if copy.status.is_failure() {
            copy.status = InstanceStatusV1::Down;
        }
        if self == Self::Sync {
            copy.record = marked_record(&copy.record, mark).unwrap_or_default();
        }
        Ok(copy)
    }

    /// Returns the operations of a transaction that write a copy with its node.
    pub(super) fn operations(self, service: &str, copy: &Instance, mark: &CopyMark) -> Vec<Value> {
        let (node, id) = node_and_id(copy);
        let Instance { address, port, status, has_warning, weight, tags, record, .. } = copy;
        let meta = match self {
            Self::Sync => copy.marked_metadata(),
            Self::Mirror(_) => {
                copy.metadata.iter().map(|(key, value)| (&**key, &**value)).collect()
            }
        };
        let check = |verb: &str, prefix: &str, name: &str, status: &str, notes: &str| {
            json!({"Check": {"Verb": verb, "Check": {"Node": node, "CheckID": format!("{prefix}{id}"),
                "Name": name, "Status": status,
                "Notes": notes, "ServiceID": id}}})
        };
        let name =
            format!("Status in {}", if let Self::Mirror(it) = self { it } else { &*mark.origin });
        let health = match (status.is_failure(), has_warning) {
            (true, _) => "critical",
            (false, true) => "warning",
            (false, false) => "passing",
        };
        let maintenance = if *status == InstanceStatusV1::OutOfService { "set" } else { "delete" };
        vec![
            json!({"Node": {"Verb": "set", "Node":
                {"Node": node, "Address": address, "Meta": {self.owner_key(): mark.owner}}}}),
            json!({"Service": {"Verb": "set", "Node": node, "Service": {"ID": id, "Service": service,
                "Address": address, "Port": port, "Tags": tags, "Meta": meta,
                "Weights": {"Passing": weight, "Warning": weight}}}}),
            check("set", MIRROR_CHECK, &name, health, record),
            check(maintenance, SERVICE_MAINTENANCE, "Service Maintenance Mode", "critical", ""),
        ]
    }
}

/// Muster's adapters take the metadata of a copy from its record. With the mark in it, a sync that
/// reads such an adapter knows the copy too.
fn marked_record(record: &str, mark: &CopyMark) -> Option<String> {
    let (prefix, json) = record.split_at(record.find('{')?);
    let mut json: Value = serde_json::from_str(json).ok()?;
    let metadata = if prefix.is_empty() { json.get_mut("metadata")? } else { &mut json };
    metadata
        .as_object_mut()?
        .extend(mark.pairs().map(|(key, value)| (key.to_owned(), value.into())));
    Some(format!("{prefix}{json}"))
}
