//! Answers queries of type SOA and NS.

use cluster::addresses::CallerNetwork;

use super::lookup::LookupScope;
use super::node;
use super::resolver::DnsResolver;
use crate::dns::message::query::kind;
use crate::dns::message::record::{
    DnsName, DnsRecord, DnsResponse, NameSuffix, RecordData, RecordGroup,
};
use crate::dns::settings::AnswerSettings;

/// Maximum number of name servers in one answer (Consul's limit).
const NAME_SERVERS_MAX: usize = 3;

/// Returns the SOA record. Its fields are filled in from the settings during encoding.
pub(crate) fn soa_record(settings: &AnswerSettings) -> DnsRecord {
    let owner = DnsName { labels: [].into(), tail: NameSuffix::ZoneLower };
    DnsRecord { owner, ttl: settings.dns.soa.3, data: RecordData::Soa }
}

/// Answers a query of type SOA for any name in our domain.
pub(crate) fn soa(resolver: &mut DnsResolver<'_>) -> DnsResponse {
    DnsResponse {
        answers: Box::new([soa_record(resolver.settings)]),
        groups: name_servers(resolver).into(),
        limit: NAME_SERVERS_MAX,
        groups_in_authority: true,
        ..DnsResponse::empty()
    }
}

/// Answers a query of type NS for any name in our domain.
pub(crate) fn ns(resolver: &mut DnsResolver<'_>) -> DnsResponse {
    DnsResponse {
        groups: name_servers(resolver).into(),
        limit: NAME_SERVERS_MAX,
        ..DnsResponse::empty()
    }
}

/// Returns the healthy servers with their addresses, or none if they cannot be read.
fn name_servers(resolver: &mut DnsResolver<'_>) -> Vec<RecordGroup> {
    let ttl = resolver.settings.node_ttl;
    let scope = LookupScope::Datacenter(None);
    let Ok(instances) = resolver.instances("consul", false, &scope) else { return Vec::new() };
    let datacenter = resolver.datacenter(&scope);
    let tail_max = resolver.settings.zone_len_max();
    // The additional section gets all addresses of a node, as in an answer to a question of type
    // ANY.
    let asked = std::mem::replace(&mut resolver.kind, kind::ANY);
    let mut groups = Vec::new();
    for instance in instances.usable() {
        let name = instance.node.name.to_ascii_lowercase();
        if !name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'\\')) {
            tracing::warn!(node = %name,
                "dns: server omitted from NS records: its node name is not a valid DNS label");
            continue;
        }
        let labels = [&*name, "node", &*datacenter];
        let Some(target) = DnsName::new(labels, NameSuffix::ZoneLower, tail_max) else { continue };
        let additional = node::addresses(resolver, &instance.node, CallerNetwork::Lan, &target);
        let owner = DnsName { labels: [].into(), tail: NameSuffix::Zone };
        let answers = vec![DnsRecord { owner, ttl, data: RecordData::Ns(target) }];
        groups.push(RecordGroup::new(answers, additional));
    }
    resolver.kind = asked;
    groups
}
