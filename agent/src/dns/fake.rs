//! A DNS server without sockets: packets go in, and responses come out. The catalog and the answers
//! of the recursors are in memory. For tests and fuzz targets.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use cluster::view::{ViewAnswer, ViewError, ViewQuery};
use model::id::LogIndex;
use model::query::QueryOutcome;
use model::row::{CheckV1, NameMap, NodeV1, ServiceAddressV1, ServiceV1, Status};
use model::rpc::{AddressOwner, Body, Consistency, Instance, Meta, Op, Reply, RpcError};

use crate::config::DnsSettings;

use super::answer::order::FastRng;
use super::answer::resolver::resolve;
use super::answer::row_cache::{HostLookup, RowCache};
use super::message::query::{DnsTransport, ScreenedPacket, screen};
use super::message::record::{DnsName, DnsRecord, RecordData, wire_name};
use super::message::render::{EncodingBuffers, SendOptions, render};
use super::message::write;
use super::settings::{AnswerSettings, DnsZone};

/// A client with this address, or with a subnet that begins with it, gets the instances of prepared
/// queries in reverse order.
pub(super) const FAR_CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 18, 0, 0));

/// The catalog that the servers hold.
#[derive(Clone, Default)]
pub(super) struct Catalog {
    pub(super) nodes: Vec<Arc<NodeV1>>,
    pub(super) instances: Vec<Instance>,
    /// Error that every read returns.
    pub(super) down: Option<RpcError>,
    /// Prepared queries by name. Each value contains the service that the query finds, the TTL, and
    /// the datacenter that answers.
    pub(super) queries: BTreeMap<&'static str, [&'static str; 3]>,
    /// Catalogs of the other datacenters.
    pub(super) datacenters: BTreeMap<&'static str, Catalog>,
    /// Catalogs of the namespaces other than `default`.
    pub(super) namespaces: BTreeMap<&'static str, Catalog>,
}

pub(super) fn map<const N: usize>(pairs: [(&str, &str); N]) -> NameMap {
    pairs.into_iter().map(|(key, value)| (key.into(), value.into())).collect()
}

fn node(name: &str, address: &str) -> NodeV1 {
    NodeV1 { name: name.into(), address: address.into(), ..NodeV1::default() }
}

fn service(node: &str, id: &str, name: &str, port: u16) -> ServiceV1 {
    ServiceV1 { node: node.into(), id: id.into(), name: name.into(), port, ..ServiceV1::default() }
}

fn check(service: &ServiceV1, status: Status) -> CheckV1 {
    CheckV1 {
        node: service.node.clone(),
        id: "check".into(),
        status,
        service_id: service.id.clone(),
        service_name: service.name.clone(),
        ..CheckV1::default()
    }
}

impl Catalog {
    pub(super) fn node(mut self, name: &str, address: &str) -> Self {
        self.nodes.push(Arc::new(node(name, address)));
        self
    }

    /// Changes the last node.
    pub(super) fn with_node(mut self, change: impl FnOnce(&mut NodeV1)) -> Self {
        change(Arc::make_mut(self.nodes.last_mut().expect("a node")));
        self
    }

    /// Adds a service to the last node.
    pub(super) fn service(mut self, name: &str, port: u16) -> Self {
        let node = self.nodes.last().expect("a node").clone();
        let id = format!("{name}-{}", self.instances.len());
        let service = Arc::new(service(&node.name, &id, name, port));
        self.instances.push(Instance { node, service, checks: Vec::new() });
        self
    }

    /// Changes the last service.
    pub(super) fn with(mut self, change: impl FnOnce(&mut ServiceV1)) -> Self {
        let last = self.instances.last_mut().expect("a service");
        change(Arc::make_mut(&mut last.service));
        self
    }

    pub(super) fn tag(self, tag: &str) -> Self {
        self.with(|service| service.tags.push(tag.into()))
    }

    pub(super) fn at(self, address: &str) -> Self {
        self.with(|service| service.address = address.into())
    }

    /// Adds a check to the last service.
    pub(super) fn check(mut self, status: Status) -> Self {
        let last = self.instances.last_mut().expect("a service");
        last.checks.push(Arc::new(check(&last.service, status)));
        self
    }

    fn owner_of(&self, address: IpAddr) -> Option<AddressOwner> {
        let is = |text: &str| text.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical() == address);
        let node = self.nodes.iter().find(|node| is(&node.address));
        let service = || self.instances.iter().find(|instance| is(&instance.service.address));
        node.map(|node| AddressOwner::Node(node.name.clone())).or_else(|| {
            service().map(|instance| AddressOwner::Service(instance.service.name.clone()))
        })
    }

    /// Returns what servers with this catalog would answer.
    pub(super) fn answer(&self, question: &ViewQuery) -> Result<Reply, RpcError> {
        if let Some(error) = &self.down {
            return Err(error.clone());
        }
        if !question.dc.is_empty() {
            let other = self.datacenters.get(&*question.dc).ok_or(RpcError::NoPathToDatacenter)?;
            return other.answer(&ViewQuery { dc: "".into(), ..question.clone() });
        }
        if &*question.namespace != "default" {
            let other = self.namespaces.get(&*question.namespace);
            let other = other.ok_or_else(|| RpcError::without_namespaces(&question.namespace))?;
            return other.answer(&ViewQuery { namespace: "default".into(), ..question.clone() });
        }
        let body = match &question.op {
            Op::HealthService { service, connect: false, .. } => {
                let of_name = |i: &&Instance| i.service.name.eq_ignore_ascii_case(service);
                Body::Instances(self.instances.iter().filter(of_name).cloned().collect())
            }
            // The proxies of a service are registered as `<service>-proxy`.
            Op::HealthService { service, .. } => {
                let proxy = format!("{service}-proxy");
                let of_name = |i: &&Instance| i.service.name.eq_ignore_ascii_case(&proxy);
                Body::Instances(self.instances.iter().filter(of_name).cloned().collect())
            }
            Op::AddressOwner { address } => Body::AddressOwner(self.owner_of(*address)),
            Op::AllInstances { .. } => Body::Instances(self.instances.clone().into()),
            Op::ClientInstances(_) => Body::ClientInstances(Box::default()),
            Op::Nodes { .. } => Body::Nodes(self.nodes.clone()),
            Op::NodeServices { node } => {
                let found = self.nodes.iter().find(|have| {
                    let id = have.id.map(|id| id.to_string()).unwrap_or_default();
                    have.name.eq_ignore_ascii_case(node)
                        || node.len() >= 8 && id.starts_with(&**node)
                });
                Body::Node(found.map(|node| (Arc::clone(node), Vec::new())))
            }
            Op::PreparedQueryExecute(execution) => {
                assert_eq!((&*execution.agent, &*execution.source_dc), ("asker", "dc1"));
                let query = self.queries.get(&*execution.query);
                let [service, ttl, datacenter] =
                    *query.ok_or_else(|| RpcError::NotFound("Query not found".to_owned()))?;
                let of_name = |instance: &&Instance| &*instance.service.name == service;
                let mut instances: Vec<_> =
                    self.instances.iter().filter(of_name).cloned().collect();
                // Real servers sort the instances by their distance from the client.
                if question.client.expect("an address") == FAR_CLIENT {
                    instances.reverse();
                }
                Body::PreparedQueryOutcome(Box::new(QueryOutcome {
                    service: service.into(),
                    instances,
                    dns_ttl: ttl.into(),
                    datacenter: datacenter.into(),
                    peer: "".into(),
                    failovers: 0,
                    protected: false,
                }))
            }
            op => panic!("DNS never sends this operation: {op:?}"),
        };
        let meta = Meta::new(LogIndex(7), Consistency::Stale);
        Ok(Reply { meta, body })
    }
}

pub(super) fn zone() -> DnsZone {
    DnsZone {
        domain: "consul".into(),
        alt_domain: String::new(),
        datacenter: "dc1".into(),
        node_name: "asker".into(),
        translate_wan_addrs: false,
    }
}

/// A DNS client for tests, with everything that the answers to its queries depend on.
pub(super) struct TestClient {
    pub(super) catalog: Catalog,
    pub(super) zone: DnsZone,
    pub(super) dns: DnsSettings,
    pub(super) transport: DnsTransport,
    /// Address that the packets come from.
    pub(super) address: IpAddr,
    /// Address records that the recursors return, by name.
    pub(super) outside: BTreeMap<&'static str, Vec<IpAddr>>,
    pub(super) seed: u64,
    /// Seed for the order of instances. `None` means catalog order, so that tests know what to
    /// expect.
    pub(super) order: Option<u64>,
    /// Number of random numbers that were needed for the last answer.
    pub(super) draws: Cell<usize>,
}

impl TestClient {
    pub(super) fn new(catalog: Catalog) -> Self {
        let (zone, dns) = (zone(), DnsSettings::default());
        let (order, draws) = (None, Cell::new(0));
        let (transport, outside) = (DnsTransport::Udp, BTreeMap::new());
        let address = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7));
        Self { catalog, zone, dns, transport, address, outside, seed: 0, order, draws }
    }

    /// Answers a packet. `None` if it must not be answered.
    pub(super) fn bytes(&self, packet: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        let query = match screen(packet) {
            ScreenedPacket::Silent => return None,
            ScreenedPacket::Refused { id, flags, rcode } => {
                write::header_only(&mut out, id, flags, rcode);
                return Some(out);
            }
            ScreenedPacket::UnknownVersion(query) => {
                write::bad_version(&mut out, &query);
                return Some(out);
            }
            ScreenedPacket::Query(query) => query,
        };
        let settings = AnswerSettings::new(&self.zone, &self.dns).expect("good domains");
        let mut row_cache = RowCache::default();
        let response = loop {
            let response = resolve(&query, self.address, &settings, &mut row_cache, self.seed);
            let missing = row_cache.take_missing();
            if missing.is_empty() {
                break response;
            }
            for host in missing.hosts {
                let records = self.look_up(&host);
                row_cache.insert_host(host, records.into());
            }
            for question in missing.questions {
                let reply = self.catalog.answer(&question);
                let result = reply
                    .map(|reply| Arc::new(ViewAnswer::of_servers(reply)))
                    .map_err(ViewError::Rpc);
                row_cache.insert(question, result);
            }
        };
        let mut random = self.order.map(FastRng::new);
        self.draws.set(0);
        let below = &mut |limit| {
            self.draws.set(self.draws.get() + 1);
            random.as_mut().map_or(0, |random| random.below(limit))
        };
        let mut sending = SendOptions { transport: self.transport, now_unix: 1_700_000_000, below };
        render(
            &response,
            &query,
            &settings,
            &mut sending,
            &mut EncodingBuffers::default(),
            &mut out,
        );
        Some(out)
    }

    /// Returns what the recursors answer: the addresses of the type that was asked for.
    fn look_up(&self, host: &HostLookup) -> Vec<DnsRecord> {
        let known =
            self.outside.iter().find(|(name, _)| wire_name(name).as_ref() == Some(&host.name));
        let Some((name, addresses)) = known else { return Vec::new() };
        let record = |address: &IpAddr| {
            let owner = DnsName::host(name).expect("a name");
            DnsRecord { owner, ttl: 60, data: RecordData::Address(*address) }
        };
        let records = addresses.iter().map(record);
        records.filter(|record| record.data.kind() == host.kind).collect()
    }
}

#[cfg(test)]
pub(super) fn ip(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

pub(super) fn tagged(address: &str, port: u16) -> ServiceAddressV1 {
    ServiceAddressV1 { address: address.into(), port }
}
