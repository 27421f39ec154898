//! All settings that DNS answers depend on, in one immutable value. Each query reads this value
//! once, so a reload cannot change the settings in the middle of an answer.

use std::time::Duration;

use model::Name;
use model::catalog::protection::HealthyThreshold;

use crate::config::DnsSettings;

use super::message::record::{labels, wire_name};

/// Domains and datacenter that we answer for. Fixed for the life of the process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DnsZone {
    /// Primary domain, such as `consul`. Case is ignored, and so are dots at the beginning and end.
    pub domain: String,
    /// Alternative domain; empty if there is none.
    pub alt_domain: String,
    /// Name of the local datacenter.
    pub datacenter: String,
    /// Name of this node.
    pub node_name: String,
    /// Whether answers about other datacenters contain the addresses for the WAN.
    pub translate_wan_addrs: bool,
}

impl DnsZone {
    /// Longest domain, in characters. In wire format, a domain has two bytes more.
    pub const DOMAIN_CHARS_MAX: usize = DOMAIN_MAX - 2;
}

/// Error for a domain that is malformed or too long to serve.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a valid DNS domain: use labels of 1 to 63 bytes, at most 148 in total")]
pub struct BadDomain(String);

/// Longest domain in wire format, in bytes. Leaves space for a node's name, `node` or `addr`, and
/// the datacenter.
const DOMAIN_MAX: usize = 150;

/// Settings converted for answering: domains in wire format, TTLs in seconds.
#[derive(Debug, Clone)]
pub(crate) struct AnswerSettings {
    /// All our domains in wire format and lower case, longest first.
    domains: Vec<Box<[u8]>>,
    domain: Box<[u8]>,
    pub(crate) datacenter: Box<str>,
    pub(crate) node_name: Name,
    pub(crate) translate_wan_addrs: bool,
    pub(crate) dns: DnsSettings,
    /// Secret of the token for all reads of the catalog; empty if they are anonymous.
    pub(crate) token: Name,
    /// The setting [`crate::config::ReloadableSettings::protection_threshold`].
    pub(crate) protection_threshold: HealthyThreshold,
    pub(crate) node_ttl: u32,
}

impl AnswerSettings {
    pub(crate) fn new(zone: &DnsZone, dns: &DnsSettings) -> Result<Self, BadDomain> {
        let wire = |text: &str| {
            let text = text.trim_matches('.').to_ascii_lowercase();
            wire_name(&text)
                .filter(|wire| wire.len() > 1 && wire.len() <= DOMAIN_MAX)
                .ok_or(BadDomain(text))
        };
        let domain = wire(&zone.domain)?;
        // An empty alternative domain means that there is none, and is not an error.
        let second = !zone.alt_domain.trim_matches('.').is_empty();
        let alt_domain = if second { Some(wire(&zone.alt_domain)?) } else { None };
        let mut domains: Vec<_> = alt_domain.iter().chain([&domain]).cloned().collect();
        domains.sort_by_key(|domain| std::cmp::Reverse(domain.len()));
        Ok(Self {
            domains,
            domain,
            datacenter: zone.datacenter.to_ascii_lowercase().into(),
            node_name: zone.node_name.as_str().into(),
            translate_wan_addrs: zone.translate_wan_addrs,
            node_ttl: seconds(dns.node_ttl),
            dns: dns.clone(),
            token: Name::default(),
            protection_threshold: HealthyThreshold::OFF,
        })
    }

    /// Whether there are recursors to ask about names outside our domains.
    pub(crate) fn recurses(&self) -> bool {
        !self.dns.recursors.is_empty()
    }

    /// Returns the primary domain in wire format.
    pub(crate) fn domain(&self) -> &[u8] {
        &self.domain
    }

    /// Returns the configured domain that `name` ends with, ignoring case. If both domains match,
    /// returns the longer one.
    pub(crate) fn zone(&self, name: &[u8]) -> Option<&[u8]> {
        self.zones(name).next()
    }

    /// Returns the configured domains that `name` ends with, ignoring case. The longer one comes
    /// first.
    pub(crate) fn zones(&self, name: &[u8]) -> impl Iterator<Item = &[u8]> {
        let domains = self.domains.iter().map(|domain| &**domain);
        domains.filter(move |domain| is_suffix(name, domain))
    }

    /// Whether one of our domains is `name` or lies below it.
    pub(crate) fn has_domain_in(&self, name: &[u8]) -> bool {
        self.domains.iter().any(|domain| is_suffix(domain, name))
    }

    /// Returns the length in bytes of our longest domain. Names in answers end with one of our
    /// domains, so this bounds their length.
    pub(crate) fn zone_len_max(&self) -> usize {
        self.domains.first().map_or(1, |domain| domain.len())
    }

    /// Returns the TTL of a service's records in seconds. An exact name takes precedence over
    /// prefixes (`web*`), and a longer prefix over a shorter one. Case does not matter, as everywhere
    /// in DNS.
    pub(crate) fn service_ttl(&self, service: &str) -> u32 {
        let precedence = |key: &str| match key.strip_suffix('*') {
            Some(prefix) => {
                let start = service.get(..prefix.len())?;
                start.eq_ignore_ascii_case(prefix).then_some(prefix.len())
            }
            None => key.eq_ignore_ascii_case(service).then_some(usize::MAX),
        };
        let ttls = self.dns.service_ttl.iter();
        let matching = ttls.filter_map(|(key, ttl)| Some((precedence(key)?, *ttl)));
        matching.max_by_key(|(precedence, _)| *precedence).map_or(0, |(_, ttl)| seconds(ttl))
    }
}

/// Converts to whole seconds, rounded down.
pub(super) fn seconds(time: Duration) -> u32 {
    u32::try_from(time.as_secs()).unwrap_or(u32::MAX)
}

/// True if `name` ends with `suffix` at a label boundary, ignoring case.
fn is_suffix(name: &[u8], suffix: &[u8]) -> bool {
    let Some(at) = name.len().checked_sub(suffix.len()) else { return false };
    let (mut start, mut rest) = (0, labels(name));
    while start < at {
        match rest.next() {
            Some(label) => start += label.len() + 1,
            None => return false,
        }
    }
    start == at && name.get(at..).is_some_and(|end| end.eq_ignore_ascii_case(suffix))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(domain: &str, alt_domain: &str, dns: &DnsSettings) -> AnswerSettings {
        let zone = DnsZone {
            domain: domain.into(),
            alt_domain: alt_domain.into(),
            ..super::super::tests::zone()
        };
        AnswerSettings::new(&zone, dns).expect("good domains")
    }

    #[test]
    fn domains_match_whole_labels_in_any_case_and_the_longer_wins() {
        let settings = settings("consul.", "test.consul", &DnsSettings::default());
        for (name, length) in [
            ("web.consul", Some(8)),
            ("web.CONSUL", Some(8)),
            ("web.Test.consul", Some(13)),
            ("consul", Some(8)),
            ("myconsul", None),
            ("web.myconsul", None),
            ("example.com", None),
            ("", None),
        ] {
            let wire = wire_name(name).expect("a name");
            assert_eq!(settings.zone(&wire).map(<[u8]>::len), length, "{name}");
        }
    }

    #[test]
    fn an_exact_ttl_beats_prefixes_and_the_longest_prefix_wins() {
        let ttl = |ms| Duration::from_millis(ms);
        let service_ttl = [
            ("DB".to_owned(), ttl(10_900)),
            ("db*".to_owned(), ttl(20_000)),
            ("d*".to_owned(), ttl(30_000)),
            ("*".to_owned(), ttl(900)),
            ("a*b".to_owned(), ttl(7_000)),
        ];
        let dns = DnsSettings { service_ttl: service_ttl.into(), ..DnsSettings::default() };
        let settings = settings("consul", "", &dns);
        for (service, seconds) in
            [("db", 10), ("dbx", 20), ("DBX", 20), ("dx", 30), ("web", 0), ("a*b", 7), ("axb", 0)]
        {
            assert_eq!(settings.service_ttl(service), seconds, "{service}");
        }
        assert_eq!(self::settings("consul", "", &DnsSettings::default()).service_ttl("db"), 0);
    }

    #[test]
    fn bad_domains_are_refused() {
        for domain in ["", ".", "a..b", &"x".repeat(64), &"a.".repeat(100)] {
            let zone = DnsZone { domain: domain.into(), ..super::super::tests::zone() };
            assert!(AnswerSettings::new(&zone, &DnsSettings::default()).is_err(), "{domain}");
        }
    }
}
