//! The parts of Kubernetes's objects that the sync keeps in memory.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Node, Service};
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointSlice};
use kube::api::ObjectMeta;
use model::Name;
use model::row::NameMap;

use crate::services::record::CopyMark;

/// Label with the sync that has created an object.
pub(super) const OWNER_LABEL: &str = "muster/sync";
/// Annotation with the system that has the originals.
pub(super) const ORIGIN_ANNOTATION: &str = "muster/origin";
/// Annotation with which a Service lets syncs add EndpointSlices to it.
pub(super) const ACCEPT_ANNOTATION: &str = "muster/accept-copies";
/// Label with the Service to which an EndpointSlice belongs.
pub(super) const SERVICE_LABEL: &str = "kubernetes.io/service-name";
/// Label with the program that maintains an EndpointSlice, and its value for those of a sync.
pub(super) const MANAGER_LABEL: (&str, &str) =
    ("endpointslice.kubernetes.io/managed-by", "muster-sync");
/// Begins the annotations that control the import.
pub(super) const IMPORT_PREFIX: &str = "consul.hashicorp.com/service-";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ObjectKey {
    pub(super) namespace: Name,
    pub(super) name: Name,
}

impl ObjectKey {
    pub(super) fn of(meta: &ObjectMeta) -> Self {
        Self { namespace: text(&meta.namespace), name: text(&meta.name) }
    }
}

#[derive(Debug, Clone)]
pub(super) struct ServiceRecord {
    pub(super) uid: Name,
    pub(super) version: Name,
    pub(super) created_second: i64,
    pub(super) kind: ServiceKind,
    /// The address type of the EndpointSlices that count, if each pod is in two of them.
    pub(super) primary_family: Option<Name>,
    pub(super) ports: Vec<PortRecord>,
    /// The addresses of its load balancer, or else its `externalIPs`.
    pub(super) external_addresses: Vec<Name>,
    /// The annotations that begin with [`IMPORT_PREFIX`], without it.
    pub(super) annotations: NameMap,
    /// Set if a sync has created the Service, and it has not been given pods since.
    pub(super) mark: Option<CopyMark>,
    pub(super) accepts_copies: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ServiceKind {
    ClusterIp,
    NodePort,
    LoadBalancer,
    ExternalName,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PortRecord {
    /// Can be empty if there is no other port.
    pub(super) name: Name,
    pub(super) protocol: Name,
    pub(super) number: u16,
    pub(super) node_port: Option<u16>,
}

impl From<Service> for ServiceRecord {
    fn from(service: Service) -> Self {
        let (meta, spec) = (service.metadata, service.spec.unwrap_or_default());
        let has_pods = spec.selector.is_some_and(|selector| !selector.is_empty());
        let balancer = service.status.and_then(|status| status.load_balancer?.ingress);
        let mut addresses: Vec<String> =
            balancer.into_iter().flatten().filter_map(|it| it.ip.or(it.hostname)).collect();
        if addresses.is_empty() {
            addresses = spec.external_ips.unwrap_or_default();
        }
        let ports = spec.ports.into_iter().flatten().filter_map(|port| {
            Some(PortRecord {
                name: text(&port.name),
                protocol: text(&port.protocol),
                number: port.port.try_into().ok()?,
                node_port: port.node_port.and_then(|port| port.try_into().ok()),
            })
        });
        let annotations = meta.annotations.iter().flatten().filter_map(|(key, value)| {
            Some((Name::from(key.strip_prefix(IMPORT_PREFIX)?), Name::from(value.trim())))
        });
        let family = spec.ip_families.as_ref().and_then(|families| families.first());
        Self {
            uid: text(&meta.uid),
            version: text(&meta.resource_version),
            created_second: meta.creation_timestamp.as_ref().map_or(0, |it| it.0.as_second()),
            kind: match spec.type_.as_deref() {
                Some("NodePort") => ServiceKind::NodePort,
                Some("LoadBalancer") => ServiceKind::LoadBalancer,
                Some("ExternalName") => ServiceKind::ExternalName,
                _ => ServiceKind::ClusterIp,
            },
            primary_family: family.filter(|_| has_pods).map(|family| family.as_str().into()),
            ports: ports.collect(),
            external_addresses: addresses.into_iter().map(Name::from).collect(),
            annotations: annotations.collect(),
            mark: mark(&meta).filter(|_| !has_pods),
            accepts_copies: value(&meta.annotations, ACCEPT_ANNOTATION) == Some("true"),
        }
    }
}

#[derive(Debug, Clone)]
pub(super) struct SliceRecord {
    pub(super) service: Name,
    /// The Service with whose deletion Kubernetes deletes the slice.
    pub(super) service_uid: Name,
    pub(super) version: Name,
    /// `IPv4`, `IPv6` or `FQDN`.
    pub(super) family: Name,
    pub(super) ports: Vec<PortRecord>,
    pub(super) endpoints: Vec<EndpointRecord>,
    /// Set if the endpoints are copies.
    pub(super) mark: Option<CopyMark>,
}

impl SliceRecord {
    /// Returns `None` if the slice belongs to no Service.
    pub(super) fn new(slice: EndpointSlice) -> Option<Self> {
        let meta = slice.metadata;
        let ports = slice.ports.into_iter().flatten().filter_map(|port| {
            let (name, protocol) = (text(&port.name), text(&port.protocol));
            Some(PortRecord {
                name,
                protocol,
                number: port.port?.try_into().ok()?,
                node_port: None,
            })
        });
        // Kubernetes copies the labels of a Service to the slices of its pods, also the mark of a sync.
        let is_of_sync = value(&meta.labels, MANAGER_LABEL.0) == Some(MANAGER_LABEL.1);
        let owner = meta.owner_references.iter().flatten().next();
        Some(Self {
            service: value(&meta.labels, SERVICE_LABEL)?.into(),
            service_uid: owner.map_or("", |owner| &owner.uid).into(),
            version: text(&meta.resource_version),
            family: slice.address_type.into(),
            ports: ports.collect(),
            endpoints: slice.endpoints.into_iter().filter_map(EndpointRecord::new).collect(),
            mark: mark(&meta).filter(|_| is_of_sync),
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EndpointRecord {
    pub(super) address: Name,
    pub(super) is_ready: bool,
    pub(super) zone: Option<Name>,
    pub(super) node: Option<Name>,
}

impl EndpointRecord {
    /// Like kube-proxy, uses only the first address, and takes unknown readiness as ready.
    fn new(endpoint: Endpoint) -> Option<Self> {
        Some(Self {
            address: endpoint.addresses.first()?.as_str().into(),
            is_ready: endpoint.conditions.and_then(|it| it.ready).unwrap_or(true),
            zone: endpoint.zone.filter(|zone| !zone.is_empty()).map(Name::from),
            node: endpoint.node_name.map(Name::from),
        })
    }
}

/// A Service with its EndpointSlices by name. Each kind has its own watch, so either can come first.
#[derive(Debug, Clone, Default)]
pub(super) struct ServiceObjects {
    pub(super) service: Option<ServiceRecord>,
    pub(super) slices: BTreeMap<Name, SliceRecord>,
}

/// Returns the external address of a node, or else its internal one.
pub(super) fn node_address(node: Node) -> Option<Name> {
    let addresses = node.status?.addresses?;
    let of_type = |wanted: &str| addresses.iter().find(|address| address.type_ == wanted);
    Some(of_type("ExternalIP").or(of_type("InternalIP"))?.address.as_str().into())
}

fn mark(meta: &ObjectMeta) -> Option<CopyMark> {
    let origin = value(&meta.annotations, ORIGIN_ANNOTATION).unwrap_or_default();
    Some(CopyMark { owner: value(&meta.labels, OWNER_LABEL)?.into(), origin: origin.into() })
}

fn value<'a>(map: &'a Option<BTreeMap<String, String>>, key: &str) -> Option<&'a str> {
    Some(map.as_ref()?.get(key)?)
}

fn text(field: &Option<String>) -> Name {
    field.as_deref().unwrap_or_default().into()
}
