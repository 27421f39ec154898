//! Translates copies into a Service with EndpointSlices, and back.
//!
//! The Service is written once and outlasts its instances, so its address and port stay the same for its
//! callers. Only a cleanup deletes it. Each sync has its own slices, one or more for each pair of address
//! family and port.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::ObjectMeta;
use model::Name;
use model::instance::names::{dns_label, lease_id};
use model::row::InstanceStatusV1;

use super::import::{instance, without_duplicates};
use super::objects::{
    ACCEPT_ANNOTATION, EndpointRecord, MANAGER_LABEL, ORIGIN_ANNOTATION, OWNER_LABEL,
    SERVICE_LABEL, ServiceObjects, ServiceRecord, SliceRecord,
};
use crate::services::record::{CopyMark, Instance, ServiceChange};

/// As in Kubernetes's own controller. Each change sends a whole slice to all nodes.
const SLICE_ENDPOINTS_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 63;

/// Returns the name of the Service for a service: a label for DNS that begins with a letter.
pub(super) fn service_name(name: &str) -> Name {
    let mut label = dns_label(name, NAME_BYTES_MAX);
    // Names in other scripts would otherwise all become the same hyphens.
    if !name.is_ascii() || label.is_empty() {
        label = dns_label(&format!("{label}-{:08x}", lease_id("", name) >> 32), NAME_BYTES_MAX);
    }
    if !label.starts_with(|c: char| c.is_ascii_lowercase()) {
        label = format!("s-{}", dns_label(&label, NAME_BYTES_MAX - 2));
    }
    label.into()
}

/// Returns what Kubernetes keeps of a copy. Fails for those that the API server would refuse.
pub(super) fn stored_form(copy: &Instance) -> Result<Instance, String> {
    let (address, port) = (&copy.address, copy.port);
    let ip = address.parse::<IpAddr>().map(|ip| ip.to_canonical());
    let ip = ip.map_err(|_| format!("Kubernetes needs an IP address, not {address:?}"))?;
    let is_link_local = match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    if ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || is_link_local {
        return Err(format!("pods cannot reach the address {ip}"));
    }
    if port == 0 {
        return Err(format!("Kubernetes needs a port for the address {ip}"));
    }
    let endpoint = EndpointRecord { address: ip.to_string().into(), ..endpoint(copy) };
    Ok(instance(&template(copy.mark.as_ref()), &endpoint, port))
}

/// Returns the copies of all syncs in a Service.
///
/// The planner knows only instances, so two kinds of work are shown as instances that it will not
/// want: those of a slice that does not fit its Service have a tag. And in a cleanup, a Service without
/// any slice has an instance without an address.
pub(super) fn copies(objects: &ServiceObjects, is_cleanup: bool) -> Vec<Instance> {
    let mut copies = Vec::new();
    for slice in objects.slices.values().filter(|slice| slice.mark.is_some()) {
        let mut template = template(slice.mark.as_ref());
        if !objects.service.as_ref().is_some_and(|service| fits(slice, service)) {
            template.tags.push("detached".into());
        }
        copies.extend(slice.endpoints.iter().map(|it| instance(&template, it, port(slice))));
    }
    let mark = objects.service.as_ref().and_then(|service| service.mark.as_ref());
    if is_cleanup && mark.is_some() && objects.slices.is_empty() {
        copies.push(template(mark));
    }
    without_duplicates(copies)
}

/// The start of the id keeps the copies of different syncs apart.
fn template(mark: Option<&CopyMark>) -> Instance {
    let id = format!("{}/", mark.map_or("", |mark| &mark.owner));
    Instance { mark: mark.cloned(), ..Instance::new(id.into(), "".into(), 0) }
}

fn endpoint(copy: &Instance) -> EndpointRecord {
    EndpointRecord {
        address: copy.address.clone(),
        is_ready: copy.status == InstanceStatusV1::Up,
        zone: copy.metadata.get("zone").filter(|zone| !zone.is_empty()).cloned(),
        node: None,
    }
}

fn port(slice: &SliceRecord) -> u16 {
    slice.ports.first().map_or(0, |port| port.number)
}

/// Whether a slice of copies serves the first port of a Service that wants it.
fn fits(slice: &SliceRecord, service: &ServiceRecord) -> bool {
    let ports = slice.ports.first().zip(service.ports.first());
    service.accepts_copies
        && slice.service_uid == service.uid
        && ports.is_none_or(|(a, b)| (&a.name, &a.protocol) == (&b.name, &b.protocol))
}

/// A change of one EndpointSlice.
#[derive(Debug, PartialEq)]
pub(super) enum SliceWrite {
    /// Creates the slice, or replaces it if it has a `resourceVersion`.
    Put(Box<EndpointSlice>),
    Delete {
        name: Name,
        version: Name,
    },
}

/// The copies that one sync wants in one Service.
pub(super) struct ServiceExport<'a> {
    change: &'a ServiceChange,
    /// The endpoints by family and port, and by address.
    groups: BTreeMap<(Name, u16), BTreeMap<Name, EndpointRecord>>,
}

impl<'a> ServiceExport<'a> {
    pub(super) fn new(change: &'a ServiceChange) -> Self {
        let mut groups: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for copy in change.keep.iter().chain(&change.put).filter(|it| !it.address.is_empty()) {
            let family = if copy.address.contains(':') { "IPv6" } else { "IPv4" };
            let group = groups.entry((Name::from(family), copy.port)).or_default();
            group.insert(copy.address.clone(), endpoint(copy));
        }
        Self { change, groups }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Returns a Service without a selector, with the port that most copies have.
    pub(super) fn service(&self) -> Service {
        let most = self.groups.iter().max_by_key(|((_, port), all)| (all.len(), Reverse(*port)));
        let port = most.map_or(0, |((_, port), _)| *port).into();
        let has_ipv6 = self.groups.keys().any(|(family, _)| &**family == "IPv6");
        let mut metadata = self.metadata(&self.change.service);
        metadata.annotations.get_or_insert_default().extend([pair(ACCEPT_ANNOTATION, "true")]);
        let spec = ServiceSpec {
            ports: Some(vec![ServicePort { port, ..ServicePort::default() }]),
            ip_family_policy: has_ipv6.then(|| "PreferDualStack".to_owned()),
            ..ServiceSpec::default()
        };
        Service { metadata, spec: Some(spec), status: None }
    }

    /// Returns the writes that give the sync's slices the wanted endpoints, additions first. An
    /// endpoint never moves to another slice, because it could be in neither for a moment.
    pub(super) fn slice_writes(&self, objects: &ServiceObjects) -> Vec<SliceWrite> {
        let mark = &self.change.mark;
        let service = objects.service.as_ref().filter(|service| service.accepts_copies);
        let mut missing = if service.is_some() { self.groups.clone() } else { BTreeMap::new() };
        let mut own = Vec::new();
        for (name, slice) in &objects.slices {
            if slice.mark.as_ref().is_some_and(|it| it.owner == mark.owner) {
                let key = (slice.family.clone(), port(slice));
                let group = missing.entry(key.clone()).or_default();
                let kept = slice.endpoints.iter().filter_map(|it| group.remove(&it.address));
                own.push((name.clone(), Some(slice), key, kept.collect::<Vec<_>>()));
            }
        }
        for (key, group) in missing {
            let mut rest = group.into_values().peekable();
            for (.., endpoints) in own.iter_mut().filter(|slice| slice.2 == key) {
                let room = SLICE_ENDPOINTS_MAX.saturating_sub(endpoints.len());
                endpoints.extend(rest.by_ref().take(room));
            }
            let (family, port) = (key.0.to_lowercase(), key.1);
            let name = |n| format!("{}.{}.{family}-{port}-{n}", self.change.service, mark.owner);
            let mut names = (0_u32..).map(name).filter(|it| !objects.slices.contains_key(&**it));
            while rest.peek().is_some()
                && let Some(name) = names.next()
            {
                let endpoints = rest.by_ref().take(SLICE_ENDPOINTS_MAX).collect();
                own.push((name.into(), None, key.clone(), endpoints));
            }
        }
        let ready = |all: &[EndpointRecord]| all.iter().filter(|it| it.is_ready).count() as i64;
        own.sort_by_cached_key(|(_, old, _, new)| {
            (new.is_empty(), old.map_or(0, |old| ready(&old.endpoints)) - ready(new))
        });
        let writes = own.into_iter().filter_map(|(name, old, key, endpoints)| {
            let Some(service) = service.filter(|_| !endpoints.is_empty()) else {
                return Some(SliceWrite::Delete { name, version: old?.version.clone() });
            };
            if old.is_some_and(|old| {
                old.endpoints == endpoints && old.mark.as_ref() == Some(mark) && fits(old, service)
            }) {
                return None;
            }
            let mut slice = self.slice(&name, service, &key, endpoints);
            slice.metadata.resource_version = old.map(|old| old.version.to_string());
            Some(SliceWrite::Put(Box::new(slice)))
        });
        writes.collect()
    }

    fn slice(
        &self,
        name: &str,
        service: &ServiceRecord,
        (family, port): &(Name, u16),
        endpoints: Vec<EndpointRecord>,
    ) -> EndpointSlice {
        let mut metadata = self.metadata(name);
        metadata.labels.get_or_insert_default().extend([
            pair(SERVICE_LABEL, &self.change.service),
            pair(MANAGER_LABEL.0, MANAGER_LABEL.1),
        ]);
        // A later Service with the same name must not get old addresses.
        metadata.owner_references = Some(vec![OwnerReference {
            api_version: "v1".to_owned(),
            kind: "Service".to_owned(),
            name: self.change.service.to_string(),
            uid: service.uid.to_string(),
            ..OwnerReference::default()
        }]);
        let port = EndpointPort {
            name: service.ports.first().map(|port| port.name.to_string()),
            protocol: service.ports.first().map(|port| port.protocol.to_string()),
            port: Some((*port).into()),
            app_protocol: None,
        };
        let endpoints = endpoints.into_iter().map(|endpoint| {
            let (ready, terminating) = (Some(endpoint.is_ready), Some(false));
            Endpoint {
                addresses: vec![endpoint.address.to_string()],
                conditions: Some(EndpointConditions { ready, serving: ready, terminating }),
                zone: endpoint.zone.map(|zone| zone.to_string()),
                ..Endpoint::default()
            }
        });
        let (address_type, endpoints) = (family.to_string(), endpoints.collect());
        EndpointSlice { metadata, address_type, endpoints, ports: Some(vec![port]) }
    }

    fn metadata(&self, name: &str) -> ObjectMeta {
        let mark = &self.change.mark;
        ObjectMeta {
            name: Some(name.to_owned()),
            labels: Some([pair(OWNER_LABEL, &mark.owner)].into()),
            annotations: Some([pair(ORIGIN_ANNOTATION, &mark.origin)].into()),
            ..ObjectMeta::default()
        }
    }
}

fn pair(key: &str, value: &str) -> (String, String) {
    (key.to_owned(), value.to_owned())
}
