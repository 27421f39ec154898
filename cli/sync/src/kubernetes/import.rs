//! Translates Services into instances.

use std::collections::{BTreeMap, BTreeSet};

use cmdline::flags::parse_bool;
use model::Name;
use model::api::metadata::PAIRS_MAX;
use model::row::InstanceStatusV1;

use super::objects::{
    EndpointRecord, IMPORT_PREFIX, ObjectKey, PortRecord, ServiceKind, ServiceRecord, SliceRecord,
};
use crate::services::record::{Instance, ObservedInstances};

/// The key of metadata with the namespace from which an instance was imported.
pub(super) const NAMESPACE_KEY: &str = "external-k8s-ns";
/// Most tags, and most pairs of metadata, that annotations give an instance.
const ANNOTATED_MAX: usize = 48;
/// Most ports in the metadata. The zone, the namespace and the mark need four more pairs.
const PORTS_MAX: usize = PAIRS_MAX - ANNOTATED_MAX - 4;

/// The address of each node, by its name.
pub(super) type NodeAddresses = BTreeMap<Name, Name>;

#[derive(Debug, Clone)]
pub(super) struct ImportSettings {
    /// The namespace of the context.
    pub(super) home: Name,
    /// `None` stands for all.
    pub(super) namespaces: Option<BTreeSet<Name>>,
    pub(super) merges: bool,
    pub(super) is_external: bool,
}

impl ImportSettings {
    /// Returns the name under which a Service is imported, if it is.
    pub(super) fn import_name(&self, key: &ObjectKey, service: &ServiceRecord) -> Option<Name> {
        let is_allowed = |text: &Name| parse_bool(text) == Some(true);
        if self.namespaces.as_ref().is_some_and(|all| !all.contains(&key.namespace))
            || service.mark.is_some()
            || service.kind == ServiceKind::ExternalName
            || !service.annotations.get("sync").is_none_or(is_allowed)
        {
            return None;
        }
        Some(match annotated_name(service) {
            Some(name) => name.clone(),
            None if self.merges || key.namespace == self.home => key.name.clone(),
            None => format!("{}-{}", key.name, key.namespace).into(),
        })
    }
}

fn annotated_name(service: &ServiceRecord) -> Option<&Name> {
    service.annotations.get("name").filter(|name| !name.is_empty())
}

/// Returns the originals of a service. `rivals` are all Services whose name is `name` in any case.
pub(super) fn observe(
    name: &str,
    mut rivals: Vec<SourceService<'_>>,
    settings: &ImportSettings,
    nodes: &NodeAddresses,
) -> ObservedInstances {
    // The first one gets the name for its namespace. So an annotation never takes a name away.
    rivals.sort_by_key(|it| (annotated_name(it.service).is_some(), it.service.created_second));
    let (mut all, mut problems, mut is_known) = (Vec::new(), Vec::new(), true);
    for source in rivals.iter().filter(|source| &**source.name == name) {
        let (namespace, own) = (&source.key.namespace, &source.key.name);
        let mut report = |why: String| problems.push(format!("Service {namespace}/{own}: {why}"));
        let first = &rivals[0].key.namespace;
        if first != namespace && !settings.merges {
            report(format!("not imported, because the namespace {first} has the name {name}"));
            continue;
        }
        let template = source.template(&mut report);
        let found = match settings.is_external {
            true => source.external_instances(&template, nodes),
            false => source.pod_instances(&template),
        };
        match found {
            Ok(instances) => all.extend(instances),
            Err(why) => {
                report(why);
                is_known = false;
            }
        }
    }
    ObservedInstances { instances: is_known.then(|| without_duplicates(all)), problems }
}

/// Keeps one instance for each id, and prefers a healthy one. A pod can be in two slices at once.
pub(super) fn without_duplicates(mut instances: Vec<Instance>) -> Vec<Instance> {
    let is_down = |instance: &Instance| instance.status != InstanceStatusV1::Up;
    instances.sort_by(|a, b| (&a.id, is_down(a)).cmp(&(&b.id, is_down(b))));
    instances.dedup_by(|a, b| a.id == b.id);
    instances
}

/// Returns `template` with the address, readiness and zone of an endpoint.
pub(super) fn instance(template: &Instance, endpoint: &EndpointRecord, port: u16) -> Instance {
    let mut instance = Instance {
        id: format!("{}{}:{port}", template.id, endpoint.address).into(),
        address: endpoint.address.clone(),
        port,
        status: if endpoint.is_ready { InstanceStatusV1::Up } else { InstanceStatusV1::Down },
        ..template.clone()
    };
    if let Some(zone) = &endpoint.zone {
        instance.metadata.insert("zone".into(), zone.clone());
    }
    instance
}

/// A Service to import.
pub(super) struct SourceService<'a> {
    pub(super) key: &'a ObjectKey,
    /// The name of its instances.
    pub(super) name: &'a Name,
    pub(super) service: &'a ServiceRecord,
    pub(super) slices: &'a BTreeMap<Name, SliceRecord>,
}

impl SourceService<'_> {
    /// Returns what all instances share.
    fn template(&self, report: &mut impl FnMut(String)) -> Instance {
        let annotations = &self.service.annotations;
        let mut template = Instance::new("".into(), "".into(), 0);
        match annotations.get("weight").map(|weight| weight.parse()) {
            Some(Ok(weight @ 1..)) => template.weight = weight,
            Some(_) => report(format!("{IMPORT_PREFIX}weight must be from 1 to 65535")),
            None => {}
        }
        let tags = annotations.get("tags").map_or_else(Vec::new, |tags| split_tags(tags));
        let pairs: Vec<(Name, Name)> = annotations
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix("meta-")?.into(), value.clone())))
            .collect();
        if tags.len().max(pairs.len()) > ANNOTATED_MAX {
            report(format!("only {ANNOTATED_MAX} tags and pairs of metadata are imported"));
        }
        template.tags = vec!["k8s".into()];
        template.tags.extend(tags.into_iter().filter(|tag| &**tag != "k8s").take(ANNOTATED_MAX));
        template.metadata = pairs.into_iter().take(ANNOTATED_MAX).collect();
        template.metadata.insert(NAMESPACE_KEY.into(), self.key.namespace.clone());
        template
    }

    fn pod_instances(&self, template: &Instance) -> Result<Vec<Instance>, String> {
        let mut instances = Vec::new();
        let mut lacks_port = false;
        for slice in self.original_slices().filter(|slice| !slice.endpoints.is_empty()) {
            let ports = slice.ports.iter().map(|port| (&port.name, port.number));
            let Some((template, port)) = self.with_ports(template, ports)? else {
                lacks_port = true;
                continue;
            };
            instances.extend(slice.endpoints.iter().map(|it| instance(&template, it, port)));
        }
        // This is also the case for a moment after a port was renamed, until the slices follow.
        if lacks_port && instances.is_empty() {
            return Err("none of its endpoints has its port".to_owned());
        }
        Ok(instances)
    }

    fn external_instances(
        &self,
        template: &Instance,
        nodes: &NodeAddresses,
    ) -> Result<Vec<Instance>, String> {
        let service = self.service;
        let endpoints = || self.original_slices().flat_map(|slice| &slice.endpoints);
        let on_nodes =
            service.kind == ServiceKind::NodePort && service.external_addresses.is_empty();
        let number = |port: &PortRecord| if on_nodes { port.node_port } else { Some(port.number) };
        let ports = service.ports.iter().filter_map(|port| Some((&port.name, number(port)?)));
        let Some((template, port)) = self.with_ports(template, ports)? else { return Ok(vec![]) };
        let entrances: Vec<EndpointRecord> = if on_nodes {
            // Only the nodes of the pods work with each `externalTrafficPolicy`.
            let on_node = |pod: &EndpointRecord| {
                let address = nodes.get(pod.node.as_ref()?)?.clone();
                Some(EndpointRecord { address, ..pod.clone() })
            };
            endpoints().filter_map(on_node).collect()
        } else {
            let is_ready = endpoints().any(|endpoint| endpoint.is_ready);
            let entrance = |address| EndpointRecord { address, is_ready, zone: None, node: None };
            service.external_addresses.iter().cloned().map(entrance).collect()
        };
        Ok(entrances.iter().map(|entrance| instance(&template, entrance, port)).collect())
    }

    fn original_slices(&self) -> impl Iterator<Item = &SliceRecord> {
        let family = self.service.primary_family.as_ref();
        let slices = self.slices.values().filter(|slice| slice.mark.is_none());
        slices.filter(move |slice| family.is_none_or(|family| *family == slice.family))
    }

    /// Adds the named ports to the metadata, and chooses the port of the instances among them.
    /// Returns `None` if it is missing.
    fn with_ports<'a>(
        &self,
        template: &Instance,
        ports: impl Iterator<Item = (&'a Name, u16)> + Clone,
    ) -> Result<Option<(Instance, u16)>, String> {
        let known = &self.service.ports;
        let named = |name: &Name| ports.clone().find(|port| port.0 == name).map(|port| port.1);
        let port = match self.service.annotations.get("port") {
            Some(name) if known.iter().any(|port| port.name == *name) => named(name),
            Some(number) => Some(number.parse().map_err(|_| {
                format!("{IMPORT_PREFIX}port is neither a number nor the name of one of its ports")
            })?),
            // A headless Service needs no port.
            None => known.first().map_or(Some(0), |first| named(&first.name)),
        };
        let pairs = ports.clone().filter(|(name, _)| !name.is_empty()).take(PORTS_MAX);
        let pairs =
            pairs.map(|(name, port)| (format!("port-{name}").into(), port.to_string().into()));
        let mut template = template.clone();
        template.metadata.extend(pairs);
        Ok(port.map(|port| (template, port)))
    }
}

/// Splits a list at its commas. `\,` is a comma inside a tag.
fn split_tags(list: &str) -> Vec<Name> {
    let mut last = ' ';
    let tags = list.split(|c| std::mem::replace(&mut last, c) != '\\' && c == ',');
    tags.map(str::trim)
        .filter(|tag| !tag.is_empty())
        .map(|it| it.replace("\\,", ",").into())
        .collect()
}
