//! Parses a name in our domain. As in Consul, one label is a keyword such as `service` or `node`;
//! the labels before it say what to look up, and those after it say where.

use std::net::IpAddr;

use model::DEFAULT_NAMESPACE;
use model::namespace::check_name;

use crate::dns::message::query::kind;

/// The object that a name refers to. All strings are in lower case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DnsLookup {
    /// A node, by its name, its id, or a prefix of its id.
    Node { node: String, scope: LookupScope },
    /// Instances of a service. `port` is the name of one of their ports.
    Service {
        service: String,
        tag: Option<String>,
        port: Option<String>,
        connect: bool,
        scope: LookupScope,
    },
    /// Ingress gateways of a service. There are none, because service mesh is not supported.
    Ingress,
    /// Virtual address of a service. There is none, because service mesh is not supported.
    Virtual,
    /// A prepared query, by its name or id.
    Query { name: String, scope: LookupScope },
    /// One address, or one of each family, which are encoded in the name itself.
    Addresses(Vec<IpAddr>),
}

/// Where to look: a datacenter, a namespace or a cluster peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LookupScope {
    /// The namespace `default` of a datacenter; `None` for the local one.
    Datacenter(Option<String>),
    /// Another namespace. `datacenter` is `None` for the local one.
    Namespace { name: String, datacenter: Option<String> },
    /// Services imported from a cluster peer. There are none, because peering is not supported.
    Peer,
}

impl LookupScope {
    /// Returns the datacenter, if the name has one.
    pub(crate) fn datacenter(&self) -> Option<&str> {
        match self {
            Self::Datacenter(datacenter) | Self::Namespace { datacenter, .. } => {
                datacenter.as_deref()
            }
            Self::Peer => None,
        }
    }

    /// Returns the namespace, unless it is `default`.
    pub(crate) fn namespace(&self) -> Option<&str> {
        match self {
            Self::Namespace { name, .. } => Some(name),
            Self::Datacenter(_) | Self::Peer => None,
        }
    }
}

/// Parses the labels before our domain. The labels must be in lower case. `None` if no such name
/// can exist.
pub(crate) fn parse(labels: &[&str], question_kind: u16) -> Option<DnsLookup> {
    let mut found = None;
    for (at, label) in labels.iter().enumerate().rev() {
        match *label {
            _ if is_value(labels, at) => continue,
            label if is_keyword(label) => {
                found = Some((label, labels.get(..at)?, labels.get(at + 1..)?));
            }
            // SRV queries for RFC 2782 names may omit `.service`.
            label if question_kind == kind::SRV && label.starts_with('_') => {
                found = Some(("service", labels.get(..=at)?, labels.get(at + 1..)?));
            }
            _ => continue,
        }
        break;
    }
    let (kind, parts, suffixes) = found?;
    let (last, earlier) = parts.split_last()?;
    let connect = |service: &str, scope| DnsLookup::Service {
        service: service.to_owned(),
        tag: None,
        port: port_name(suffixes),
        connect: true,
        scope,
    };
    match kind {
        "node" => Some(DnsLookup::Node { node: parts.join("."), scope: scope(suffixes)? }),
        "service" => {
            let scope = scope(suffixes)?;
            let (service, tag) = service_parts(earlier, last);
            Some(DnsLookup::Service {
                service,
                tag,
                port: port_name(suffixes),
                connect: false,
                scope,
            })
        }
        "connect" => Some(connect(last, scope(suffixes)?)),
        "ingress" => scope(suffixes).map(|_| DnsLookup::Ingress),
        "virtual" => scope(suffixes).map(|_| DnsLookup::Virtual),
        "query" if port_name(suffixes).is_some() => None,
        "query" => Some(DnsLookup::Query { name: query_name(parts), scope: scope(suffixes)? }),
        // The keyword is `addr`. Labels after it are ignored.
        _ => earlier.is_empty().then(|| hex_addresses(last)).flatten().map(DnsLookup::Addresses),
    }
}

fn is_keyword(label: &str) -> bool {
    matches!(label, "service" | "connect" | "virtual" | "ingress" | "node" | "query" | "addr")
}

/// Whether the label at this position names a namespace or a port, and so may equal a keyword. In
/// `web.service.ns`, `service` is none, because `ns` can also be the name of a datacenter.
fn is_value(labels: &[&str], at: usize) -> bool {
    matches!(labels.get(at + 1), Some(&("ns" | "port")))
        && labels.iter().take(at).any(|label| is_keyword(label))
}

/// Recognises the labels of a name that has no records for this type of question, but that other
/// names end with, such as `service.dc1` or `_tcp`. Returns where these other names are looked up.
pub(crate) fn parent_scope(labels: &[&str], question_kind: u16) -> Option<LookupScope> {
    let underscores = labels.iter().take_while(|label| label.starts_with('_')).count();
    match (underscores, labels.get(underscores..)?) {
        (0, [keyword, suffixes @ ..]) if is_keyword(keyword) => scope(suffixes),
        (0, ["dc" | "ns" | "ap" | "port", pairs @ ..]) if pairs.len().is_multiple_of(2) => {
            scope(pairs)
        }
        (1, ["service" | "query", suffixes @ ..]) => scope(suffixes),
        (_, rest) if rest.iter().any(|label| is_keyword(label)) => None,
        (0 | 1, suffixes) => scope(suffixes),
        // `_web._tcp` has only SRV records.
        (2, suffixes) if question_kind != kind::SRV => scope(suffixes),
        _ => None,
    }
}

/// Returns service and tag. In an RFC 2782 name, `_name._tag`, the tag `_tcp` means no tag. As in
/// Consul, any other protocol is an ordinary tag, including `_udp`.
fn service_parts(earlier: &[&str], last: &str) -> (String, Option<String>) {
    if let ([service], Some(tag)) = (earlier, last.strip_prefix('_'))
        && let Some(service) = service.strip_prefix('_')
    {
        return (service.to_owned(), (tag != "tcp").then(|| tag.to_owned()));
    }
    (last.to_owned(), (!earlier.is_empty()).then(|| earlier.join(".")))
}

/// Returns the name of a prepared query. In an RFC 2782 name, `_name._protocol`, the protocol is
/// ignored.
fn query_name(parts: &[&str]) -> String {
    if let [earlier @ .., last] = parts
        && last.starts_with('_')
        && let Some(name) = earlier.join(".").strip_prefix('_')
    {
        return name.to_owned();
    }
    parts.join(".")
}

/// Parses the labels after the keyword. `None` if no such name can exist.
///
/// They are a datacenter, a namespace and a datacenter, or pairs in any order, such as
/// `dev.ns.dc1.dc` (Consul docs, "DNS syntax reference"). `ap` stands for a partition.
fn scope(suffixes: &[&str]) -> Option<LookupScope> {
    let (mut datacenter, mut namespace, mut is_peer) = (None, None, false);
    let set = |known: &mut Option<String>, value: &str| {
        (known.get_or_insert_with(|| value.to_owned()) == value).then_some(())
    };
    match *suffixes {
        [only] => set(&mut datacenter, only)?,
        [first, last] if !matches!(last, "dc" | "ns" | "ap" | "peer" | "port") => {
            set(&mut namespace, first)?;
            set(&mut datacenter, last)?;
        }
        _ => {
            for pair in suffixes.chunks(2) {
                match *pair {
                    [value, "dc"] => set(&mut datacenter, value)?,
                    [value, "ns"] => set(&mut namespace, value)?,
                    [_, "peer"] => is_peer = true,
                    ["default", "ap"] | [_, "port"] => {}
                    _ => return None,
                }
            }
        }
    }
    if is_peer {
        return datacenter.is_none().then_some(LookupScope::Peer);
    }
    match namespace.filter(|name| name != DEFAULT_NAMESPACE) {
        Some(name) => check_name(&name).ok().map(|()| LookupScope::Namespace { name, datacenter }),
        None => Some(LookupScope::Datacenter(datacenter)),
    }
}

/// Returns the name in the pair `<name>.port` among the labels after the keyword.
fn port_name(suffixes: &[&str]) -> Option<String> {
    suffixes.chunks(2).find_map(|pair| match *pair {
        [name, "port"] => Some(name.to_owned()),
        _ => None,
    })
}

/// Parses 8 hexadecimal digits as an IPv4 address, 32 as an IPv6 address, and 40 as both in this order.
fn hex_addresses(label: &str) -> Option<Vec<IpAddr>> {
    if !label.bytes().all(|b| b.is_ascii_hexdigit()) {
        return None;
    }

    let ipv4 = |text| u32::from_str_radix(text, 16).ok().map(|bits| bits.to_be_bytes().into());
    let ipv6 = |text| u128::from_str_radix(text, 16).ok().map(|bits| bits.to_be_bytes().into());
    match label.len() {
        8 => Some(vec![ipv4(label)?]),
        32 => Some(vec![ipv6(label)?]),
        40 => Some(vec![ipv4(label.get(..8)?)?, ipv6(label.get(8..)?)?]),
        _ => None,
    }
}

/// Encodes addresses as a label that [`hex_addresses`] can parse.
pub(crate) fn address_label(addresses: &[IpAddr]) -> String {
    let digits = |address: &IpAddr| match *address {
        IpAddr::V4(v4) => format!("{:08x}", u32::from(v4)),
        IpAddr::V6(v6) => format!("{:032x}", u128::from(v6)),
    };
    let ipv4 = addresses.iter().filter(|address| address.is_ipv4());
    let ipv6 = addresses.iter().filter(|address| address.is_ipv6());
    ipv4.chain(ipv6).map(digits).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(name: &str, kind: u16) -> Option<DnsLookup> {
        parse(&name.split('.').collect::<Vec<_>>(), kind)
    }

    fn service(service: &str, tag: Option<&str>, datacenter: Option<&str>) -> Option<DnsLookup> {
        Some(DnsLookup::Service {
            service: service.to_owned(),
            tag: tag.map(str::to_owned),
            port: None,
            connect: false,
            scope: LookupScope::Datacenter(datacenter.map(str::to_owned)),
        })
    }

    #[test]
    fn services_tags_and_rfc_2782() {
        for (name, wanted) in [
            ("web.service", service("web", None, None)),
            ("v1.web.service", service("web", Some("v1"), None)),
            ("v1.primary.db.service", service("db", Some("v1.primary"), None)),
            ("web.service.dc2", service("web", None, Some("dc2"))),
            ("web.service.dc2.dc", service("web", None, Some("dc2"))),
            ("_web._tcp.service", service("web", None, None)),
            ("_web._v1.service", service("web", Some("v1"), None)),
            ("_web._udp.service.dc1", service("web", Some("udp"), Some("dc1"))),
            ("_a._b._c.service", service("_c", Some("_a._b"), None)),
            ("_web.tcp.service", service("tcp", Some("_web"), None)),
            ("service", None),
            ("web.service.dc1.extra.more", None),
            ("web.service.default.ns", service("web", None, None)),
            ("web.service.a.dc.b.peer", None),
            ("web", None),
        ] {
            assert_eq!(parsed(name, kind::A), wanted, "{name}");
        }
        assert_eq!(parsed("_web._v1", kind::SRV), service("web", Some("v1"), None));
        assert_eq!(parsed("_web._tcp.dc2", kind::SRV), service("web", None, Some("dc2")));
        assert_eq!(parsed("_web._v1", kind::A), None);
    }

    #[test]
    fn namespaces_have_several_forms() {
        let place = |name: &str| match parsed(name, kind::A)? {
            DnsLookup::Service { service, scope, .. } if service == "web" => {
                Some(format!("{}/{}", scope.namespace()?, scope.datacenter().unwrap_or_default()))
            }
            other => panic!("{other:?}"),
        };
        for (name, wanted) in [
            ("web.service.dev.ns", Some("dev/")),
            ("web.service.dev.ns.dc2.dc", Some("dev/dc2")),
            ("web.service.dc2.dc.default.ap.dev.ns", Some("dev/dc2")),
            ("web.service.dev.dc2", Some("dev/dc2")),
            ("web.service.ingress.ns", Some("ingress/")),
            ("web.service.dev.ns.dc2", None),
            ("web.service.dev.ns.prod.ns", None),
            ("web.service.dev.ns.other.ap", None),
            ("web.service.*.ns", None),
        ] {
            assert_eq!(place(name).as_deref(), wanted, "{name}");
        }
    }

    #[test]
    fn the_kind_is_the_first_from_the_right() {
        let node = |node: &str, dc: Option<&str>| {
            let scope = LookupScope::Datacenter(dc.map(str::to_owned));
            Some(DnsLookup::Node { node: node.to_owned(), scope })
        };
        let query = |name: &str, datacenter: Option<&str>| {
            Some(DnsLookup::Query {
                name: name.into(),
                scope: LookupScope::Datacenter(datacenter.map(Into::into)),
            })
        };
        for (name, wanted) in [
            ("foo.node", node("foo", None)),
            ("my.foo.node.dc1", node("my.foo", Some("dc1"))),
            ("web.service.node", node("web.service", None)),
            (
                "foo.node.p.peer",
                Some(DnsLookup::Node { node: "foo".into(), scope: LookupScope::Peer }),
            ),
            ("node", None),
            ("foo.node.dc1.extra.more", None),
            ("q.query", query("q", None)),
            ("q.query.dc1", query("q", Some("dc1"))),
            ("a.b.query", query("a.b", None)),
            ("_q._tcp.query", query("q", None)),
            ("_a.b._x.query.dc1", query("a.b", Some("dc1"))),
            ("_q.query", query("_q", None)),
            ("q._tcp.query", query("q._tcp", None)),
            ("q.query.dc1.dc", query("q", Some("dc1"))),
            ("web.ingress", Some(DnsLookup::Ingress)),
            ("web.virtual.p.peer", Some(DnsLookup::Virtual)),
        ] {
            assert_eq!(parsed(name, kind::A), wanted, "{name}");
        }
    }

    #[test]
    fn address_names_have_8_or_32_or_40_digits() {
        for (label, text) in [
            ("7f000001", "127.0.0.1"),
            ("20010db8000000000000000000000001", "2001:db8::1"),
            ("7f00000120010db8000000000000000000000001", "127.0.0.1 2001:db8::1"),
        ] {
            let addresses: Vec<IpAddr> = text.split(' ').map(|ip| ip.parse().expect(ip)).collect();
            assert_eq!(address_label(&addresses), label);
            let name = format!("{label}.addr.dc1.what.ever");
            assert_eq!(parsed(&name, kind::A), Some(DnsLookup::Addresses(addresses)));
        }
        for name in [
            "addr",
            "7f00000.addr",
            "7f0000011.addr",
            "7f00000g.addr",
            "+f000001.addr",
            "a.7f000001.addr",
        ] {
            assert_eq!(parsed(name, kind::A), None, "{name}");
        }
    }
}
