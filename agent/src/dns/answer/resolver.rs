//! Builds the records of an answer from a question and catalog rows. Encoding and record order come
//! later, in `render`.

use std::net::IpAddr;
use std::sync::Arc;

use cluster::addresses::CallerNetwork;
use cluster::traffic::ServiceRouter;
use cluster::view::{ViewAnswer, ViewError, ViewQuery};
use model::catalog::protection::{HealthyThreshold, ProtectionDecision};
use model::rpc::{AddressOwner, Body, Consistency, Instance, Op, RpcError};
use model::{DEFAULT_NAMESPACE, Name};

use super::lookup::{DnsLookup, LookupScope, address_label, parent_scope, parse};
use super::order::{FastRng, RecordShuffler};
use super::row_cache::{CachedRead, HostLookup, RowCache};
use super::{node, prepared, service, zone};
use crate::dns::failure;
use crate::dns::message::query::{DnsQuery, Rcode, is_reverse_parent, kind, reverse_address};
use crate::dns::message::record::{
    DnsName, DnsRecord, DnsResponse, NameSuffix, RecordData, RecordGroup, labels, name_text,
};
use crate::dns::message::spelling::NameSuffixes;
use crate::dns::settings::AnswerSettings;

/// Maximum number of host names in our domain to follow in a chain, where each name leads to the
/// next (Consul's limit). Ends loops between services whose addresses refer to each other.
const CHASE_DEPTH: u8 = 3;

/// Builds one answer. Contains the question and the catalog rows that have been read.
pub(crate) struct DnsResolver<'a> {
    pub(crate) settings: &'a AnswerSettings,
    pub(crate) row_cache: &'a mut RowCache,
    /// Question name in wire format, as the client spelled it.
    pub(crate) name: &'a [u8],
    pub(crate) kind: u16,
    /// True if the client sent an OPT record.
    pub(crate) edns: bool,
    /// Address of the client, or the subnet for which it asks.
    client: IpAddr,
    /// Type of records to look up for host names outside our domains: A or AAAA.
    host_kind: u16,
    /// Number of further host names that may be followed; see [`CHASE_DEPTH`].
    depth: u8,
    /// Seed for choosing among the records that a host name leads to.
    seed: u64,
    /// True if the answer depends on `seed`.
    varied: bool,
    /// True if a random choice decided which host name was looked up.
    brief: bool,
}

/// Builds the answer to a question from the catalog rows read so far. If `row_cache` has a list of
/// missing rows afterwards, the answer is incomplete.
///
/// `seed` decides which records are chosen when a host name leads to many. An answer that depends
/// on the seed is either not reused for other queries, or reused for only a second.
pub(crate) fn resolve(
    query: &DnsQuery<'_>,
    client: IpAddr,
    settings: &AnswerSettings,
    row_cache: &mut RowCache,
    seed: u64,
) -> DnsResponse {
    let subnet = query.edns.and_then(|edns| edns.subnet).map(|subnet| subnet.addr());
    let mut resolver = DnsResolver {
        client: subnet.unwrap_or(client),
        settings,
        row_cache,
        name: query.name,
        kind: query.kind,
        edns: query.edns.is_some(),
        host_kind: if query.kind == kind::AAAA { kind::AAAA } else { kind::A },
        depth: CHASE_DEPTH,
        seed,
        varied: false,
        brief: false,
    };
    let mut response = resolver.resolve();
    response.shareable &= !resolver.varied;
    response.brief |= resolver.brief;
    response
}

/// Instances of a service, as read through the view.
pub(crate) struct ServiceInstances {
    answer: Arc<ViewAnswer>,
    only_passing: bool,
    protection_threshold: HealthyThreshold,
    /// `None` if the service has no traffic rules.
    pub(crate) routing: Option<ServiceRouter>,
}

impl ServiceInstances {
    /// Returns the instances that are healthy enough to be in an answer, in catalog order. If there
    /// are too few of them, also returns the others.
    pub(crate) fn usable(&self) -> impl Iterator<Item = &Instance> {
        self.all().filter_map(|(instance, is_usable)| is_usable.then_some(instance))
    }

    /// Whether the checks of an instance let it be in an answer.
    pub(crate) fn is_healthy(&self, instance: &Instance) -> bool {
        service::is_usable(instance, self.only_passing)
    }

    /// Returns all instances, each with whether it is [usable](ServiceInstances::usable).
    pub(crate) fn all(&self) -> impl Iterator<Item = (&Instance, bool)> {
        let all = match &self.answer.reply.body {
            Body::Instances(instances) => &instances[..],
            _ => &[],
        };
        let only_passing = self.only_passing;
        let is_usable = move |instance: &Instance| service::is_usable(instance, only_passing);
        let protection = ProtectionDecision::decide(all, self.protection_threshold, is_usable);
        all.iter().map(move |instance| (instance, protection.admits(instance, is_usable(instance))))
    }
}

impl DnsResolver<'_> {
    fn resolve(&mut self) -> DnsResponse {
        let lower = self.name.to_ascii_lowercase();
        let labels: Vec<&[u8]> = labels(&lower).collect();
        let recurses = self.settings.recurses();
        // The DS records of a domain belong to its parent zone (RFC 4035 §2.4), so the recursors
        // answer queries for them.
        let zone = self.settings.zone(self.name).filter(|_| !(recurses && self.kind == kind::DS));
        let Some(zone_len) = zone.map(<[u8]>::len) else {
            if labels.last() == Some(&b"arpa".as_slice()) {
                return self.reverse(&labels);
            }
            if recurses {
                return DnsResponse::forwarded();
            }
            return DnsResponse {
                rcode: Rcode::Refused,
                authoritative: false,
                ..DnsResponse::empty()
            };
        };
        match self.kind {
            kind::SOA => return zone::soa(self),
            kind::NS => return zone::ns(self),
            kind::AXFR => return DnsResponse { rcode: Rcode::NotImp, ..DnsResponse::empty() },
            _ => {}
        }
        // The labels before each of our domains that the name ends with.
        let (settings, question_kind) = (self.settings, self.kind);
        let local_labels = || {
            settings.zones(&lower).filter_map(|zone| {
                let local = lower.get(..lower.len() - zone.len()).unwrap_or_default();
                // A label that is not UTF-8 cannot be the name of anything.
                let texts = self::labels(local).map(|label| std::str::from_utf8(label).ok());
                texts.collect::<Option<Vec<&str>>>()
            })
        };
        let response = match local_labels().find_map(|labels| parse(&labels, question_kind)) {
            None | Some(DnsLookup::Ingress) => self.no_such_name(),
            Some(DnsLookup::Node { node, scope }) => node::node(self, &node, &scope),
            Some(DnsLookup::Service { service, tag, port, connect, scope }) => {
                service::service(self, &service, tag.as_deref(), port.as_deref(), connect, &scope)
            }
            Some(DnsLookup::Query { name, scope }) => prepared::prepared(self, &name, &scope),
            Some(DnsLookup::Virtual) => DnsResponse::empty(),
            Some(DnsLookup::Addresses(addresses)) => {
                let local = lower.get(..lower.len() - zone_len).unwrap_or_default();
                self.addresses(local, &addresses)
            }
        };
        // NXDOMAIN also denies all names below the one that was asked for (RFC 8020).
        let mut scopes = local_labels().filter_map(|labels| parent_scope(&labels, question_kind));
        if response.rcode == Rcode::NxDomain
            && (settings.has_domain_in(&lower) || scopes.any(|scope| self.may_exist(&scope)))
        {
            return self.no_records();
        }
        response
    }

    /// Returns false if it is certain that there is no such datacenter, namespace or peer.
    fn may_exist(&mut self, scope: &LookupScope) -> bool {
        *self.datacenter(scope) == *self.settings.datacenter
            && matches!(scope, LookupScope::Datacenter(_))
            || !self.instances("consul", false, scope).is_err_and(|no| no.rcode == Rcode::NxDomain)
    }

    /// Answers a query for a name that encodes addresses. Those that match the question type are in the
    /// answer section. If none does, all are in the additional section.
    fn addresses(&self, local: &[u8], addresses: &[IpAddr]) -> DnsResponse {
        let owner = DnsName { labels: local.into(), tail: NameSuffix::Zone };
        let ttl = self.settings.node_ttl;
        let record =
            |ip: &IpAddr| DnsRecord { owner: owner.clone(), ttl, data: RecordData::Address(*ip) };

        let matches = |it: &DnsRecord| self.kind == kind::ANY || self.kind == it.data.kind();
        let (answers, others): (Vec<_>, Vec<_>) = addresses.iter().map(record).partition(matches);
        let additional = if answers.is_empty() { others } else { Vec::new() };
        DnsResponse { answers: answers.into(), additional, ..DnsResponse::empty() }
    }

    /// Answers a reverse lookup with the name of the node that has the address, or else with the
    /// name of the service that has it. If neither is found, or if the catalog cannot be read, the
    /// query is forwarded to the recursors, if there are any.
    fn reverse(&mut self, labels: &[&[u8]]) -> DnsResponse {
        let found = reverse_address(labels).map(|address| self.owner_of(address));
        let mut response = match found {
            Some(Ok(Some(target))) => {
                let ptr =
                    DnsRecord { owner: DnsName::question(), ttl: 0, data: RecordData::Ptr(target) };
                DnsResponse { answers: Box::new([ptr]), ..DnsResponse::empty() }
            }
            _ if self.settings.recurses() => return DnsResponse::forwarded(),
            Some(Err(response)) => return response,
            None if is_reverse_parent(labels) => self.no_records(),
            Some(Ok(None)) | None => self.no_such_name(),
        };
        if self.kind == kind::SOA && response.authority.is_empty() {
            response.authority.push(zone::soa_record(self.settings));
        }
        response
    }

    fn owner_of(&mut self, address: IpAddr) -> Result<Option<DnsName>, DnsResponse> {
        let op = Op::AddressOwner { address };
        let owner = match self.cached_read(op, &LookupScope::Datacenter(None))? {
            CachedRead::Known(answer) => match &answer.reply.body {
                Body::AddressOwner(owner) => owner.clone(),
                _ => None,
            },
            CachedRead::Failed(_) | CachedRead::Missing => return Err(failure()),
        };
        let (name, which) = match &owner {
            None => return Ok(None),
            Some(AddressOwner::Node(name)) => (name, "node"),
            Some(AddressOwner::Service(name)) => (name, "service"),
        };
        let labels = name.split('.').chain([which, &*self.settings.datacenter]);
        Ok(DnsName::new(labels, NameSuffix::Domain, self.settings.domain().len()))
    }

    /// Returns the catalog rows that `op` reads. `Err` holds the response to return instead: an
    /// error, or a placeholder while the rows have not been read yet.
    pub(crate) fn rows(
        &mut self,
        op: Op,
        scope: &LookupScope,
    ) -> Result<Arc<ViewAnswer>, DnsResponse> {
        match self.cached_read(op, scope)? {
            CachedRead::Known(answer) => Ok(answer),
            // Answer as if the name did not exist, so that clients do not learn of hidden objects.
            CachedRead::Failed(ViewError::Rpc(
                RpcError::NoPathToDatacenter
                | RpcError::NotFound(_)
                | RpcError::PermissionDenied(_),
            )) => Err(self.no_such_name()),
            CachedRead::Failed(ViewError::Rpc(error)) if error.is_missing_namespace() => {
                Err(self.no_such_name())
            }
            CachedRead::Failed(_) | CachedRead::Missing => Err(failure()),
        }
    }

    /// Returns the result of a read, if it is known. `Err` if the datacenter or peer in `scope`
    /// cannot be read at all.
    fn cached_read(&mut self, op: Op, scope: &LookupScope) -> Result<CachedRead, DnsResponse> {
        if *scope == LookupScope::Peer {
            // Cluster peering is not supported, so no service is imported from a peer.
            return Err(self.no_such_name());
        }
        let datacenter = scope.datacenter().filter(|name| **name != *self.settings.datacenter);
        let stale = self.settings.dns.allow_stale;
        let question = ViewQuery {
            client: matches!(op, Op::PreparedQueryExecute(_)).then_some(self.client),
            dc: datacenter.unwrap_or_default().into(),
            namespace: scope.namespace().unwrap_or(DEFAULT_NAMESPACE).into(),
            token: Name::clone(&self.settings.token),
            consistency: if stale { Consistency::Stale } else { Consistency::Default },
            ..ViewQuery::new(op)
        };
        Ok(self.row_cache.get(&question))
    }

    /// Reads the instances of a service with their checks.
    pub(crate) fn instances(
        &mut self,
        service: &str,
        connect: bool,
        scope: &LookupScope,
    ) -> Result<ServiceInstances, DnsResponse> {
        let op = Op::HealthService {
            service: service.into(),
            tags: Vec::new(),
            meta: Default::default(),
            connect,
        };
        let answer = self.rows(op, scope)?;
        if !matches!(answer.reply.body, Body::Instances(_)) {
            return Err(failure());
        }
        Ok(ServiceInstances {
            routing: self.row_cache.routing(&answer).cloned(),
            answer,
            only_passing: self.settings.dns.only_passing,
            protection_threshold: self.settings.protection_threshold,
        })
    }

    /// Returns NXDOMAIN, with the SOA record that limits how long resolvers may cache it.
    pub(crate) fn no_such_name(&self) -> DnsResponse {
        DnsResponse {
            rcode: Rcode::NxDomain,
            authority: vec![zone::soa_record(self.settings)],
            ..DnsResponse::empty()
        }
    }

    /// Returns the response for a name that exists, but has no records of the requested type.
    pub(crate) fn no_records(&self) -> DnsResponse {
        DnsResponse { rcode: Rcode::NoError, ..self.no_such_name() }
    }

    /// Returns the records of a host name. In our domain, these are the same as for a query of type
    /// ANY. For other domains, these are the addresses that the recursors return. Returns none on
    /// errors, and after [`CHASE_DEPTH`] host names.
    pub(crate) fn chase(&mut self, host: &DnsName) -> Vec<DnsRecord> {
        let mut name = host.labels.to_vec();
        name.push(0);
        if self.settings.zone(&name).is_none() {
            if !self.settings.recurses() {
                return Vec::new();
            }
            let host = HostLookup { name: name.into(), kind: self.host_kind };
            return self.row_cache.host(host).to_vec();
        }
        let Some(depth) = self.depth.checked_sub(1) else {
            tracing::warn!(
                name = name_text(&name).as_str(),
                "dns: host name not looked up, because the chain of host names that leads to it is \
                 too long; check whether addresses of services or nodes refer to each other"
            );
            return Vec::new();
        };
        let mut inner = DnsResolver {
            settings: self.settings,
            row_cache: &mut *self.row_cache,
            name: &name,
            kind: kind::ANY,
            edns: self.edns,
            client: self.client,
            host_kind: self.host_kind,
            depth,
            seed: self.seed.wrapping_add(u64::from(depth)),
            varied: false,
            brief: false,
        };
        let response = inner.resolve();
        self.varied |= inner.varied || response.alternatives.is_some() || response.groups.len() > 1;
        let response = response.take_turn();
        self.brief |= inner.brief;
        let (mut order, mut random) = (RecordShuffler::default(), FastRng::new(self.seed));
        let drawn = order.draw(response, response.limit, &mut |limit| random.below(limit));
        let groups = drawn.iter().filter_map(|group| response.groups.get(*group as usize));
        let spelling = NameSuffixes::new(&name, self.settings);
        let records = response.answers.iter().chain(groups.flat_map(RecordGroup::answers));
        records.map(|record| spelling.absolute(record.clone())).collect()
    }

    /// Returns a random number generator for a choice. The response is then reused for only a
    /// second, so that later queries get another choice.
    pub(crate) fn vary(&mut self) -> FastRng {
        self.brief = true;
        FastRng::new(self.seed)
    }

    /// Returns the network over which clients reach this datacenter.
    pub(crate) fn network_to(&self, datacenter: &str) -> CallerNetwork {
        let is_wan = self.settings.translate_wan_addrs && datacenter != &*self.settings.datacenter;
        if is_wan { CallerNetwork::Wan } else { CallerNetwork::Lan }
    }

    /// Returns the complete name in wire format and lower case.
    pub(crate) fn lower_name(&self, name: &DnsName) -> Box<[u8]> {
        let spelling = NameSuffixes::new(self.name, self.settings);
        spelling.wire(name).as_slice().to_ascii_lowercase().into()
    }

    /// Returns `<label>.addr.<datacenter>` under the domain that the client used.
    pub(crate) fn address_name(&self, addresses: &[IpAddr], datacenter: &str) -> Option<DnsName> {
        let label = address_label(addresses);
        DnsName::new([&*label, "addr", datacenter], NameSuffix::Zone, self.settings.zone_len_max())
    }

    /// Returns `<node>.node.<datacenter>` under the domain that the client used, with the node's
    /// name in its registered case. In a namespace, the name is
    /// `<node>.node.<namespace>.ns.<datacenter>.dc`.
    pub(crate) fn node_name(
        &self,
        node: &str,
        namespace: Option<&str>,
        datacenter: &str,
    ) -> Option<DnsName> {
        let place: &[&str] = match namespace {
            Some(namespace) => &["node", namespace, "ns", datacenter, "dc"],
            None => &["node", datacenter],
        };
        let labels = node.split('.').chain(place.iter().copied());
        DnsName::new(labels, NameSuffix::Zone, self.settings.zone_len_max())
    }

    /// Returns the name of the datacenter to look in. Names in the answer contain it.
    pub(crate) fn datacenter(&self, scope: &LookupScope) -> String {
        scope.datacenter().unwrap_or(&self.settings.datacenter).to_owned()
    }
}
