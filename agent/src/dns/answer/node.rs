//! Answers queries for nodes.

use cluster::addresses::{CallerNetwork, choose};
use model::row::NodeV1;
use model::rpc::{Body, Op};

use super::address::for_question;
use super::lookup::LookupScope;
use super::resolver::DnsResolver;
use super::txt;
use crate::dns::message::query::kind;
use crate::dns::message::record::{DnsName, DnsRecord, DnsResponse, RecordData};

/// Answers `<node>.node`. If the question is for a record type that nodes never have, the answer is
/// empty, even if the node does not exist. Consul does the same.
pub(crate) fn node(resolver: &mut DnsResolver<'_>, name: &str, scope: &LookupScope) -> DnsResponse {
    if !matches!(resolver.kind, kind::A | kind::AAAA | kind::ANY | kind::TXT) {
        return DnsResponse::empty();
    }
    let answer = match resolver.rows(Op::NodeServices { node: name.into() }, scope) {
        Ok(answer) => answer,
        Err(response) => return response,
    };
    let Body::Node(Some((node, _))) = &answer.reply.body else { return resolver.no_such_name() };
    let (mut answers, mut additional) = (Vec::new(), Vec::new());
    if resolver.kind != kind::TXT {
        let network = resolver.network_to(&resolver.datacenter(scope));
        answers = addresses(resolver, node, network, &DnsName::question());
    }
    let owner = DnsName::question();
    let metadata = metadata(node, &owner, resolver.settings.node_ttl);
    match resolver.kind {
        kind::TXT | kind::ANY => answers.extend(metadata),
        _ if resolver.settings.dns.node_meta_txt => additional.extend(metadata),
        _ => {}
    }
    DnsResponse { answers: answers.into(), additional, ..DnsResponse::empty() }
}

/// Returns the address records of a node, with `owner` as their name. If the node's address is a
/// host name, returns a CNAME record and the records of that host name.
pub(crate) fn addresses(
    resolver: &mut DnsResolver<'_>,
    node: &NodeV1,
    network: CallerNetwork,
    owner: &DnsName,
) -> Vec<DnsRecord> {
    let ttl = resolver.settings.node_ttl;
    let record = |data| DnsRecord { owner: owner.clone(), ttl, data };
    let chosen = choose(node, None, network);

    let ips = for_question(&chosen, resolver.kind).filter_map(|address| address.ip);
    let records: Vec<DnsRecord> = ips.map(|ip| record(RecordData::Address(ip))).collect();
    let host = for_question(&chosen, resolver.kind).next().filter(|_| records.is_empty());
    let Some(host) = host.and_then(|host| DnsName::host(host.text)) else { return records };

    let chased = resolver.chase(&host);
    [record(RecordData::Cname(host))].into_iter().chain(chased).collect()
}

/// Returns one TXT record for each entry of a node's metadata.
pub(crate) fn metadata<'a>(
    node: &'a NodeV1,
    owner: &'a DnsName,
    ttl: u32,
) -> impl Iterator<Item = DnsRecord> + 'a {
    node.meta.iter().flatten().map(move |(key, value)| {
        let data = RecordData::Txt(txt::strings(key, value));
        DnsRecord { owner: owner.clone(), ttl, data }
    })
}
