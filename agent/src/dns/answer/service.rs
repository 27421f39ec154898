//! Answers queries for services.

use std::collections::BTreeMap;
use std::net::IpAddr;

use cluster::addresses::{CallerNetwork, ChosenAddress, ChosenAddresses, choose};
use cluster::traffic::{RemoteSelection, RoutingGap, ServiceRouter};
use model::catalog::ports::NamedPort;
use model::row::{NodeV1, Status};
use model::rpc::Instance;
use model::traffic::remote::borrowed_from;

use super::address::for_question;
use super::lookup::LookupScope;
use super::resolver::DnsResolver;
use super::routed::routed;
use super::{hyphenated, node, zone};
use crate::dns::message::query::kind;
use crate::dns::message::record::{
    DnsName, DnsRecord, DnsResponse, RecordData, RecordGroup, wire_name,
};
use crate::dns::message::render::SRV_FIT_MAX;
use crate::exact_weights::ExactWeights;

/// Maximum number of addresses of one host name for a client without EDNS (Consul's limit).
const CHASED_MAX: usize = 5;

/// Answers `<service>.service` and `<service>.connect`.
pub(crate) fn service(
    resolver: &mut DnsResolver<'_>,
    name: &str,
    tag: Option<&str>,
    port: Option<&str>,
    connect: bool,
    scope: &LookupScope,
) -> DnsResponse {
    let instances = match hyphenated::instances(resolver, name, connect, scope) {
        Ok(instances) => instances,
        Err(response) => return response,
    };
    let is_wanted = |instance: &Instance| {
        let tags = &instance.service.tags;
        tag.is_none_or(|tag| tags.iter().any(|have| have.to_lowercase() == tag))
            && port.is_none_or(|name| named_port(instance, name).is_some())
    };
    let mut found: Vec<&Instance> = instances.usable().filter(|it| is_wanted(it)).collect();
    let datacenter = resolver.datacenter(scope);
    let context = AnswerContext {
        ttl: resolver.settings.service_ttl(name),
        network: resolver.network_to(&datacenter),
        datacenter,
        namespace: scope.namespace().map(str::to_owned),
        port: port.map(str::to_owned),
        ordered: false,
        may_have_borrowed: instances.routing.as_ref().is_some_and(ServiceRouter::may_leave),
        are_borrowed_translated: true,
    };

    // Without traffic rules, a single instance is in the answer whatever its weight.
    let needs_weights = instances.routing.is_some() || found.len() > 1;
    let read = ExactWeights::read(found.iter().copied()).filter(|_| needs_weights);
    let details = read.and_then(|op| resolver.rows(op, scope).ok());
    let weights = details.map(|answer| ExactWeights::of(&answer.reply.body)).unwrap_or_default();

    if let Some(routing) = &instances.routing {
        let wanted = instances.all().filter(|(instance, _)| is_wanted(instance));
        let candidates = wanted.map(|(instance, is_admitted)| {
            weights.candidate(instance, instances.is_healthy(instance)).admitted(is_admitted)
        });

        let list = if scope.datacenter().is_some() {
            routing.route_at_home(&routing.choose_at_home(&[]), candidates)
        } else {
            let selection = RemoteSelection {
                connect,
                is_by_tag: tag.is_some(),
                has_other_usable: instances
                    .all()
                    .any(|(it, _)| !is_wanted(it) && instances.is_healthy(it)),
                judge: &|it| {
                    is_wanted(&it.rows).then(|| (instances.is_healthy(&it.rows), it.weight()))
                },
            };
            routing.route(&routing.choose(&[]), candidates, selection)
        };

        if let Some(gap) = list.gap() {
            resolver.row_cache.awaits_remote |= gap == RoutingGap::Pending;
            return crate::dns::failure();
        }
        if list.included().next().is_some() && routing.shapes(&list) {
            let question_kind = resolver.kind;
            return routed(routing, &list, question_kind, &mut |some| {
                answer(resolver, some, &context)
            });
        }
        if !found.is_empty() && routing.shapes(&list) {
            return resolver.no_records();
        }
    }

    if found.is_empty() {
        // The name of the tag `v1.primary` lies below that of the tag `primary`.
        let end = tag.map(|tag| format!(".{tag}"));
        let mut tags = instances.usable().flat_map(|instance| &instance.service.tags);
        let is_parent = end.is_some_and(|end| tags.any(|have| have.to_lowercase().ends_with(&end)));
        return if is_parent { resolver.no_records() } else { resolver.no_such_name() };
    }

    weights.remove_weightless(&mut found);
    answer(resolver, &found, &context)
}

/// Answers with the records of these instances.
pub(crate) fn answer(
    resolver: &mut DnsResolver<'_>,
    instances: &[&Instance],
    context: &AnswerContext,
) -> DnsResponse {
    let mut response = if resolver.kind == kind::SRV {
        srv(resolver, instances, context)
    } else {
        addresses(resolver, instances, context)
    };
    // If an instance's address is the question name itself, the answer depends on how the client
    // spelled that name. Such an answer must not be reused for other spellings.
    response.shareable = !instances.iter().any(|instance| {
        let own = instance.service.address.trim_end_matches('.');
        // In wire format a name is two bytes longer than its text: a length byte and the final
        // zero.
        own.len() + 2 == resolver.name.len()
            && wire_name(own).is_some_and(|own| own.eq_ignore_ascii_case(resolver.name))
    });
    if response.groups.is_empty() {
        response.authority.push(zone::soa_record(resolver.settings));
    }
    response
}

/// True if the instance is healthy enough to be in an answer: no check of it or its node is
/// critical. With `only_passing`, all checks must be passing.
pub(crate) fn is_usable(instance: &Instance, only_passing: bool) -> bool {
    instance.checks.iter().all(|check| match check.status {
        Status::Passing => true,
        Status::Warning => !only_passing,
        Status::Critical => false,
    })
}

/// The properties that the records of all instances in an answer have in common.
pub(crate) struct AnswerContext {
    /// TTL in seconds.
    pub(crate) ttl: u32,
    /// Name of the instances' datacenter.
    pub(crate) datacenter: String,
    /// Name of the instances' namespace; `None` for `default`.
    pub(crate) namespace: Option<String>,
    /// Name of the port for SRV records; `None` for the default port.
    pub(crate) port: Option<String>,
    /// The network over which the client reaches `datacenter`.
    pub(crate) network: CallerNetwork,
    /// Whether the instances are in the order in which the client should use them.
    pub(crate) ordered: bool,
    /// Whether instances can be marked with another datacenter than `datacenter`.
    pub(crate) may_have_borrowed: bool,
    /// Whether such instances already have the addresses for our datacenter, as those of routing do.
    pub(crate) are_borrowed_translated: bool,
}

impl AnswerContext {
    /// Returns the datacenter from which an instance is borrowed.
    fn lender_of<'a>(&self, instance: &'a Instance) -> Option<&'a str> {
        self.may_have_borrowed.then(|| borrowed_from(instance))?.map(|name| &**name)
    }

    /// Returns the datacenter of an instance, and the network for which to choose its addresses.
    fn place<'a>(
        &'a self,
        resolver: &DnsResolver<'_>,
        instance: &'a Instance,
    ) -> (&'a str, CallerNetwork) {
        match self.lender_of(instance) {
            Some(datacenter) if self.are_borrowed_translated => (datacenter, CallerNetwork::Lan),
            Some(datacenter) => (datacenter, resolver.network_to(datacenter)),
            None => (&self.datacenter, self.network),
        }
    }
}

/// What the SRV record of an instance refers to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SrvTarget<'a> {
    datacenter: &'a str,
    port: u16,
    /// The address in the family of the plain one. HAProxy uses only the first of the additional records, so
    /// a second address must not displace it.
    first: ChosenAddress<'a>,
    /// The address of the other family, if both are IP addresses with the same port.
    second: Option<ChosenAddress<'a>>,
}

impl<'a> SrvTarget<'a> {
    /// Returns `None` if the instance has no address.
    fn of(
        resolver: &DnsResolver<'_>,
        instance: &'a Instance,
        context: &'a AnswerContext,
    ) -> Option<Self> {
        let (datacenter, network) = context.place(resolver, instance);
        let chosen = instance_addresses(resolver, instance, network);
        let main = chosen.main()?;

        // The ports of tagged addresses replace only the default port.
        let named = context.port.as_deref().and_then(|name| named_port(instance, name));
        let named = named.filter(|named| !named.is_default).map(|named| named.port);
        let port = named.unwrap_or(main.port);

        let other = chosen.ipv4.into_iter().chain(chosen.ipv6).find(|it| *it != main);
        let fits = |it: &ChosenAddress<'_>| named.is_some() || it.port == main.port;
        let second = chosen.ips().and(other).filter(fits);
        Some(Self { datacenter, port, first: main, second })
    }

    fn addresses(&self) -> impl Iterator<Item = ChosenAddress<'a>> {
        [self.first].into_iter().chain(self.second)
    }

    /// Whether the name of the node leads to these addresses, and one of them is its plain address.
    fn is_node(&self, node: &NodeV1) -> bool {
        self.addresses().all(|it| it.is_of_node && it.ip.is_some())
            && self.addresses().any(|it| it.text == &*node.address)
    }
}

fn named_port<'a>(instance: &'a Instance, name: &str) -> Option<NamedPort<'a>> {
    instance.service.ports().find(|named| named.name.eq_ignore_ascii_case(name))
}

/// Returns the addresses of an instance. If one is the question name itself, the IP address of the node
/// replaces it, because a CNAME record would point to itself.
fn instance_addresses<'a>(
    resolver: &DnsResolver<'_>,
    instance: &'a Instance,
    network: CallerNetwork,
) -> ChosenAddresses<'a> {
    let chosen = choose(&instance.node, Some(&instance.service), network);
    let is_circular = |it: &ChosenAddress<'_>| it.ip.is_none() && names_question(resolver, it.text);
    if !chosen.ipv4.iter().chain(&chosen.ipv6).any(is_circular) {
        return chosen;
    }

    let of_node = choose(&instance.node, None, network);
    if of_node.main().is_none_or(|main| main.ip.is_none()) {
        return chosen;
    }
    let replaced = |own: Option<ChosenAddress<'a>>, other: Option<ChosenAddress<'a>>| match own {
        Some(own) if is_circular(&own) => other.map(|it| ChosenAddress { port: own.port, ..it }),
        own => own,
    };
    ChosenAddresses {
        ipv4: replaced(chosen.ipv4, of_node.ipv4),
        ipv6: replaced(chosen.ipv6, of_node.ipv6),
        ..chosen
    }
}

fn names_question(resolver: &DnsResolver<'_>, host: &str) -> bool {
    wire_name(host.strip_suffix('.').unwrap_or(host)).is_some_and(|host| *host == *resolver.name)
}

/// Answers with the distinct addresses of the instances. If there are none, answers with one of
/// their host names.
fn addresses(
    resolver: &mut DnsResolver<'_>,
    instances: &[&Instance],
    context: &AnswerContext,
) -> DnsResponse {
    let (mut addresses, mut hosts) = (DistinctValues::default(), DistinctValues::default());
    for instance in instances {
        let (_, network) = context.place(resolver, instance);
        let chosen = instance_addresses(resolver, instance, network);
        for address in for_question(&chosen, resolver.kind) {
            match address.ip {
                Some(ip) => addresses.add(ip),
                None => hosts.add(address.text),
            };
        }
    }
    if addresses.distinct.is_empty() {
        // The answer contains only one host name. If recursors have to look up its addresses,
        // choose the host name now, so that only one is looked up.
        if resolver.settings.recurses() && hosts.distinct.len() > 1 {
            let count = u32::try_from(hosts.instances.len()).unwrap_or(u32::MAX);
            let chosen = if context.ordered { 0 } else { resolver.vary().below(count) };
            hosts = hosts.only(chosen);
        }
        let mut groups = RecordGroups::default();
        for host in &hosts.distinct {
            groups.add(alias(resolver, host, context));
        }
        return DnsResponse { limit: 1, ..groups.into_response(hosts) };
    }
    let mut groups = RecordGroups::default();
    for ip in &addresses.distinct {
        let data = RecordData::Address(*ip);
        let record = DnsRecord { owner: DnsName::question(), ttl: context.ttl, data };
        groups.add(Some(RecordGroup::new(vec![record], Vec::new())));
    }
    let limit = match resolver.settings.dns.a_record_limit {
        0 => usize::MAX,
        limit => limit,
    };
    DnsResponse { limit, ..groups.into_response(addresses) }
}

/// The different values of a service's instances, such as their addresses. Several instances can
/// share a value.
struct DistinctValues<T> {
    numbers: BTreeMap<T, u32>,
    /// Each value once, in the order of the instances.
    distinct: Vec<T>,
    /// For each instance, the index of its value in `distinct`.
    instances: Vec<u32>,
}

impl<T> Default for DistinctValues<T> {
    fn default() -> Self {
        Self { numbers: BTreeMap::new(), distinct: Vec::new(), instances: Vec::new() }
    }
}

impl<T: Copy + Ord> DistinctValues<T> {
    /// Adds an instance. True if its value is new.
    fn add(&mut self, value: T) -> bool {
        let next = self.distinct.len() as u32;
        let number = *self.numbers.entry(value).or_insert(next);
        self.instances.push(number);
        if number == next {
            self.distinct.push(value);
        }
        number == next
    }

    /// Keeps only the value of the instance with this number.
    fn only(self, instance: u32) -> Self {
        let number = self.instances.get(instance as usize);
        let mut chosen = Self::default();
        if let Some(value) = number.and_then(|number| self.distinct.get(*number as usize)) {
            chosen.add(*value);
        }
        chosen
    }
}

/// Groups of records, one for each distinct value of [`DistinctValues`].
#[derive(Default)]
struct RecordGroups {
    groups: Vec<RecordGroup>,
    /// For each value, the index of its group. `None` if no records can be built for the value.
    places: Vec<Option<u32>>,
}

impl RecordGroups {
    fn add(&mut self, group: Option<RecordGroup>) {
        self.places.push(group.is_some().then_some(self.groups.len() as u32));
        self.groups.extend(group);
    }

    fn into_response<T>(self, values: DistinctValues<T>) -> DnsResponse {
        let Self { groups, places } = self;
        let group_of = |number: &u32| *places.get(*number as usize)?;
        let shared = values.distinct.len() < values.instances.len();
        let instances = shared.then(|| values.instances.iter().filter_map(group_of).collect());
        DnsResponse { groups: groups.into(), instances, ..DnsResponse::empty() }
    }
}

/// Returns a CNAME record and the records of the host name it points to.
fn alias(
    resolver: &mut DnsResolver<'_>,
    host: &str,
    context: &AnswerContext,
) -> Option<RecordGroup> {
    let host = DnsName::host(host)?;
    let chased = chased(resolver, &host, context.ttl);
    let data = RecordData::Cname(host);
    let cname = DnsRecord { owner: DnsName::question(), ttl: context.ttl, data };
    Some(RecordGroup::new([cname].into_iter().chain(chased).collect(), Vec::new()))
}

/// Returns the CNAME and address records of a host name, with the service's TTL.
fn chased(resolver: &mut DnsResolver<'_>, host: &DnsName, ttl: u32) -> Vec<DnsRecord> {
    let most = if resolver.edns { usize::MAX } else { CHASED_MAX };
    let mut addresses = 0;
    let wanted = resolver.chase(host).into_iter().filter(|record| match record.data {
        RecordData::Cname(_) => true,
        RecordData::Address(_) => {
            addresses += 1;
            addresses <= most
        }
        _ => false,
    });
    wanted.map(|record| DnsRecord { ttl, ..record }).collect()
}

/// Answers with one SRV record for each node, address and port, and with the addresses of the
/// targets.
fn srv(
    resolver: &mut DnsResolver<'_>,
    instances: &[&Instance],
    context: &AnswerContext,
) -> DnsResponse {
    let metadata = resolver.settings.dns.node_meta_txt && instances.len() <= SRV_FIT_MAX;
    let (mut values, mut groups) = (DistinctValues::default(), RecordGroups::default());
    let mut targets = BTreeMap::new();
    for instance in instances {
        let Some(target) = SrvTarget::of(resolver, instance, context) else { continue };
        if values.add((&*instance.node.name, target)) {
            groups.add(srv_group(resolver, instance, &target, context, metadata, &mut targets));
        }
    }
    groups.into_response(values)
}

/// Builds the SRV record of an instance and its additional records. `targets` assigns a number to
/// each distinct target.
fn srv_group(
    resolver: &mut DnsResolver<'_>,
    instance: &Instance,
    chosen: &SrvTarget<'_>,
    context: &AnswerContext,
    metadata: bool,
    targets: &mut BTreeMap<Box<[u8]>, u32>,
) -> Option<RecordGroup> {
    let SrvTarget { datacenter, port, .. } = *chosen;
    // The name of a lender's node would resolve only while its datacenter answers, and never with a local token.
    let is_node = chosen.is_node(&instance.node) && context.lender_of(instance).is_none();
    let namespace = context.namespace.as_deref();
    let node_name = (is_node || metadata)
        .then(|| resolver.node_name(&instance.node.name, namespace, datacenter))
        .flatten();

    let ips: Vec<IpAddr> = chosen.addresses().filter_map(|address| address.ip).collect();
    let target = match ips.as_slice() {
        [] => DnsName::host(chosen.first.text)?,
        _ if is_node => node_name.clone()?,
        ips => resolver.address_name(ips, datacenter)?,
    };

    let record =
        |ip| DnsRecord { owner: target.clone(), ttl: context.ttl, data: RecordData::Address(ip) };
    let mut additional = if ips.is_empty() {
        chased(resolver, &target, context.ttl)
    } else {
        ips.into_iter().map(record).collect()
    };
    if metadata && let Some(owner) = &node_name {
        let node: &NodeV1 = &instance.node;
        additional.extend(node::metadata(node, owner, context.ttl));
    }

    let next = targets.len() as u32;
    let number = *targets.entry(resolver.lower_name(&target)).or_insert(next);
    let data = RecordData::Srv { weight: weight(instance), port, target };
    let record = DnsRecord { owner: DnsName::question(), ttl: context.ttl, data };
    Some(RecordGroup::srv(record, additional, number))
}

/// Returns the weight registered for the instance's current health.
fn weight(instance: &Instance) -> u16 {
    let weights = instance.service.weights;
    match instance.checks.iter().map(|check| check.status).max() {
        None | Some(Status::Passing) => weights.passing,
        Some(Status::Warning) => weights.warning,
        Some(Status::Critical) => 0,
    }
}
