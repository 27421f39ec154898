//! DNS: domains, `dns_config`, recursors, and the certificate for DNS over TLS and HTTPS.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::time::Duration;

use agent::config::{DnsSettings, RecursorStrategy};
use agent::dns::DnsZone;
use model::text::duration::GoDuration;
use model::text::network::without_brackets;
use tls::{Credentials, Settings};

use crate::config::tree::SettingsTree;
use crate::config::{address, interface};

/// Default port of recursors.
const DNS_PORT: u16 = 53;

/// Maximum number of recursors. The agent asks them one after the other, and clients do not wait for
/// more than a few.
const RECURSORS_MAX: usize = 16;

/// Reads `domain`.
pub(super) fn domain(tree: &SettingsTree) -> Result<String, String> {
    let domain = normalized("domain", tree.text("domain").unwrap_or("consul"))?;
    if domain.is_empty() {
        return Err("domain cannot be empty".to_owned());
    }
    Ok(domain)
}

/// Reads `alt_domain`, which is empty if there is no second domain. Refuses a domain that begins
/// with one of the words below. For example, if the domains were `consul` and `service.consul`, the
/// name `web.service.consul` would be ambiguous.
pub(super) fn alt_domain(tree: &SettingsTree, datacenter: &str) -> Result<String, String> {
    let domain = normalized("alt_domain", tree.text("alt_domain").unwrap_or(""))?;
    let first = domain.split('.').next().unwrap_or_default();
    if ["service", "connect", "node", "query", "addr", datacenter].contains(&first) {
        return Err(format!(
            "alt_domain cannot start with {{service,connect,node,query,addr,{datacenter}}}"
        ));
    }
    Ok(domain)
}

/// Returns a domain in lower case, without dots at its ends.
fn normalized(setting: &str, text: &str) -> Result<String, String> {
    let domain = text.trim_matches('.').to_lowercase();
    let valid = |label: &str| {
        !label.is_empty()
            && label.len() <= 63
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'))
    };
    if !(domain.is_empty() || domain.split('.').all(valid)) {
        return Err(format!("{setting} \"{text}\" is not a DNS domain"));
    }
    if domain.len() > DnsZone::DOMAIN_CHARS_MAX {
        return Err(format!(
            "{setting} has {} characters; at most {} leave space for the names of nodes and \
             services",
            domain.len(),
            DnsZone::DOMAIN_CHARS_MAX
        ));
    }
    Ok(domain)
}

/// Reads the settings that can change while the agent runs.
pub(super) fn read(tree: &SettingsTree, warnings: &mut Vec<String>) -> Result<DnsSettings, String> {
    let default = DnsSettings::default();
    let bool = |path: &str, default: bool| tree.bool(path).unwrap_or(default);
    let duration = |path: &str, default: Duration| tree.duration(path).unwrap_or(default);
    let count = |path: &str, default: usize| match tree.int(path) {
        None => Ok(default),
        Some(value) => {
            usize::try_from(value).map_err(|_| format!("{path} {value} must be 0 or more"))
        }
    };
    let seconds = |path: &str, default: u32| match tree.int(path) {
        None => Ok(default),
        Some(value) => {
            u32::try_from(value).map_err(|_| format!("{path} {value} must be 0 to 4294967295"))
        }
    };
    Ok(DnsSettings {
        allow_stale: bool("dns_config.allow_stale", default.allow_stale),
        max_stale: duration("dns_config.max_stale", default.max_stale),
        node_ttl: duration("dns_config.node_ttl", default.node_ttl),
        service_ttl: service_ttl(tree)?,
        only_passing: bool("dns_config.only_passing", default.only_passing),
        enable_truncate: bool("dns_config.enable_truncate", default.enable_truncate),
        udp_answer_limit: count("dns_config.udp_answer_limit", default.udp_answer_limit)?,
        a_record_limit: count("dns_config.a_record_limit", default.a_record_limit)?,
        disable_compression: bool("dns_config.disable_compression", default.disable_compression),
        node_meta_txt: bool("dns_config.enable_additional_node_meta_txt", default.node_meta_txt),
        soa: (
            seconds("dns_config.soa.refresh", default.soa.0)?,
            seconds("dns_config.soa.retry", default.soa.1)?,
            seconds("dns_config.soa.expire", default.soa.2)?,
            seconds("dns_config.soa.min_ttl", default.soa.3)?,
        ),
        recursors: recursors(tree, look_up, warnings)?,
        recursor_strategy: match tree.filled("dns_config.recursor_strategy") {
            None | Some("sequential") => RecursorStrategy::Sequential,
            Some("random") => RecursorStrategy::Random,
            Some(other) => {
                return Err(format!(
                    "dns_config.recursor_strategy \"{other}\" is neither sequential nor random"
                ));
            }
        },
        recursor_timeout: tree
            .nonzero_duration("dns_config.recursor_timeout", default.recursor_timeout),
        certificate: certificate(tree)?,
    })
}

/// An entry of `recursors`.
#[derive(PartialEq)]
enum Recursor {
    Address(SocketAddr),
    Host(String, u16),
}

/// Reads `recursors`: IP addresses and host names, each with an optional port, and templates.
///
/// A name that cannot be resolved is left out with a warning, so that an outage of DNS does not
/// prevent the start.
fn recursors(
    tree: &SettingsTree,
    look_up: impl Fn(&str, u16) -> io::Result<Vec<SocketAddr>>,
    warnings: &mut Vec<String>,
) -> Result<Vec<SocketAddr>, String> {
    let mut found = Vec::new();
    for recursor in recursor_entries(tree)? {
        let address = match recursor {
            Recursor::Address(address) => address,
            Recursor::Host(host, port) => {
                // As in Consul, a name stands for one address, preferably of IPv4.
                let first = look_up(&host, port).and_then(|all| {
                    let usable = all.into_iter().filter(|one| !one.ip().is_unspecified());
                    usable.min_by_key(SocketAddr::is_ipv6).ok_or(io::ErrorKind::NotFound.into())
                });
                match first {
                    Ok(address) => address,
                    Err(error) => {
                        warnings.push(tree.locate(format!(
                            "recursors: \"{host}\" is left out until the next reload, because it \
                             cannot be resolved: {error}"
                        )));
                        continue;
                    }
                }
            }
        };
        if !found.contains(&address) {
            found.push(address);
        }
    }
    Ok(found)
}

/// Resolves a host name with the resolver of the system. Blocks the thread.
fn look_up(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    (host, port).to_socket_addrs().map(Iterator::collect)
}

/// Returns the different entries of `recursors`.
fn recursor_entries(tree: &SettingsTree) -> Result<Vec<Recursor>, String> {
    let mut found = Vec::new();
    for text in tree.texts("recursors") {
        let expanded = if text.contains("{{") {
            template::expand_addresses(&text, &interface::interfaces()?)
                .map_err(|why| format!("recursors: {why}"))?
        } else {
            text
        };
        for word in address::words(&expanded) {
            let recursor = parse_recursor(&word)?;
            if found.contains(&recursor) {
                continue;
            }
            if found.len() == RECURSORS_MAX {
                return Err(format!(
                    "recursors: \"{word}\" is one too many; at most {RECURSORS_MAX} are allowed"
                ));
            }
            found.push(recursor);
        }
    }
    Ok(found)
}

fn parse_recursor(text: &str) -> Result<Recursor, String> {
    let address = without_brackets(text).parse::<IpAddr>().map(|ip| SocketAddr::new(ip, DNS_PORT));
    if let Ok(address) = address.or_else(|_| text.parse()) {
        if address.ip().is_unspecified() || address.port() == 0 {
            return Err(format!("recursors: \"{text}\" is not the address of a DNS server"));
        }
        return Ok(Recursor::Address(address));
    }
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, port.parse().ok().filter(|port| *port > 0)),
        None => (text, Some(DNS_PORT)),
    };
    // Without a letter, the text is a mistyped IP address.
    let is_name = host.contains(|c: char| c.is_ascii_alphabetic())
        && host.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.'));
    port.filter(|_| is_name).map(|port| Recursor::Host(host.to_owned(), port)).ok_or_else(|| {
        format!("recursors: \"{text}\" is not an IP address or a host name, with an optional port")
    })
}

/// Reads `tls.dns`. The certificate is required if a port for DNS over TLS or HTTPS is set.
fn certificate(tree: &SettingsTree) -> Result<Option<Credentials>, String> {
    let files = (tree.filled("tls.dns.cert_file"), tree.filled("tls.dns.key_file"));
    let port = |path: &&str| tree.int(path).is_some_and(|port| port > 0);
    match files {
        (Some(certificate), Some(key)) => {
            let settings = Settings {
                cert_file: Some(certificate.into()),
                key_file: Some(key.into()),
                ..Settings::default()
            };
            Credentials::load(&settings).map(Some).map_err(|error| format!("tls.dns: {error}"))
        }
        (None, None) => match ["ports.dns_tls", "ports.dns_https"].into_iter().find(port) {
            None => Ok(None),
            Some(port) => Err(format!("{port} needs tls.dns.cert_file and tls.dns.key_file")),
        },
        _ => Err("tls.dns needs both cert_file and key_file".to_owned()),
    }
}

fn service_ttl(tree: &SettingsTree) -> Result<BTreeMap<String, Duration>, String> {
    let parse = |(name, text): (String, String)| match GoDuration::parse(&text) {
        Ok(ttl) => Ok((name, ttl.to_std())),
        Err(error) => Err(format!("dns_config.service_ttl.{name}: {error}")),
    };
    tree.text_map("dns_config.service_ttl").into_iter().map(parse).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn settings(object: &Value) -> Result<DnsSettings, String> {
        let mut tree = SettingsTree::default();
        tree.merge_object("test", object)?;
        read(&tree, &mut Vec::new())
    }

    #[test]
    fn domains_leave_space_for_names() {
        let domain = |length: usize| {
            let text = "a.".repeat(length / 2) + &"b".repeat(length % 2);
            normalized("domain", &text)
        };
        assert_eq!(domain(147).expect("valid").len(), 147);
        let error = domain(149).expect_err("too long");
        assert!(error.contains("at most 148"), "{error}");
    }

    #[test]
    fn recursors_have_port_53_unless_they_name_one() {
        let texts = [
            "192.0.2.1",
            "192.0.2.1:5353",
            "[2001:db8::1]:54",
            "2001:db8::1",
            "[2001:db8::2]",
            "192.0.2.1:53",
        ];
        let found = settings(&json!({"recursors": texts})).expect("valid").recursors;
        let found: Vec<String> = found.iter().map(ToString::to_string).collect();
        let wanted = [
            "192.0.2.1:53",
            "192.0.2.1:5353",
            "[2001:db8::1]:54",
            "[2001:db8::1]:53",
            "[2001:db8::2]:53",
        ];
        assert_eq!(found, wanted);
        for text in [
            "192.0.2.1::53",
            "0.0.0.0",
            "[::]:53",
            "unix:///dns",
            "192.0.2.999",
            "192.0.2.1:0",
            "a:0",
        ] {
            let error = settings(&json!({"recursors": [text]})).expect_err("refused");
            assert!(error.contains(text), "{error}");
        }
        let many: Vec<String> = (0..17).map(|i| format!("192.0.2.{i}")).collect();
        assert!(settings(&json!({"recursors": many})).is_err());
    }

    #[test]
    fn recursors_may_be_host_names() {
        let mut tree = SettingsTree::default();
        let texts = json!({"recursors": ["a.example", "gone.example", "b.example:5353"]});
        tree.merge_object("a.json", &texts).expect("valid");
        let look_up = |host: &str, port: u16| match host {
            "a.example" => Ok(vec![([1; 16], port).into(), ([192, 0, 2, 1], port).into()]),
            "b.example" => Ok(vec![([192, 0, 2, 2], port).into()]),
            _ => Err(io::ErrorKind::NotFound.into()),
        };
        let mut warnings = Vec::new();
        let found = recursors(&tree, look_up, &mut warnings).expect("valid");
        let found: Vec<String> = found.iter().map(ToString::to_string).collect();
        assert_eq!(found, ["192.0.2.1:53", "192.0.2.2:5353"]);
        let said = "a.json: recursors: \"gone.example\" is left out";
        assert!(matches!(&warnings[..], [one] if one.starts_with(said)), "{warnings:?}");
    }

    #[test]
    fn an_alternative_domain_does_not_start_with_a_word_of_dns_names() {
        let read = |domain: &str| {
            let mut tree = SettingsTree::default();
            tree.merge_object("test", &json!({"alt_domain": domain})).expect("valid");
            alt_domain(&tree, "dc1")
        };
        for (domain, wanted) in
            [("", ""), ("Test.consul.", "test.consul"), ("service-x", "service-x"), ("dc2", "dc2")]
        {
            assert_eq!(read(domain).as_deref(), Ok(wanted), "{domain}");
        }
        for domain in
            ["service.consul", "Node.consul", "query", "addr.x", "connect.x", "dc1.consul"]
        {
            let error = read(domain).expect_err("refused");
            assert!(error.contains("alt_domain cannot start with"), "{domain}: {error}");
        }
    }

    #[test]
    fn each_timer_of_soa_records_has_its_own_default() {
        let soa =
            |value: Value| settings(&json!({"dns_config": {"soa": value}})).expect("valid").soa;
        assert_eq!(soa(json!({})), (3_600, 600, 86_400, 0));
        assert_eq!(soa(json!({"min_ttl": 5, "retry": 6})), (3_600, 6, 86_400, 5));
    }

    #[test]
    fn strategy_and_timeout_of_recursors() {
        let config = json!({"recursor_strategy": "random", "recursor_timeout": "500ms"});
        let found = settings(&json!({"dns_config": config})).expect("valid");
        assert_eq!(found.recursor_strategy, RecursorStrategy::Random);
        assert_eq!(found.recursor_timeout, Duration::from_millis(500));
        let error = settings(&json!({"dns_config": {"recursor_strategy": "best"}}));
        assert!(error.expect_err("refused").contains("neither sequential nor random"));
    }

    #[test]
    fn error_of_an_unusable_key_says_what_to_do() {
        let dir = tempfile::tempdir().expect("a directory");
        let (certificate, key) = (dir.path().join("crt"), dir.path().join("key"));
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]);
        let made = made.expect("a certificate");
        std::fs::write(&certificate, made.cert.pem()).expect("written");
        let files = json!({"tls": {"dns": {"cert_file": certificate, "key_file": key}}});
        let text = made.signing_key.serialize_pem();
        std::fs::write(&key, &text).expect("written");
        assert!(settings(&files).expect("valid").certificate.is_some());
        std::fs::write(&key, text.replace(" PRIVATE", " ENCRYPTED PRIVATE")).expect("written");
        let error = settings(&files).expect_err("refused");
        assert!(error.starts_with("tls.dns: ") && error.contains("has a password"), "{error}");
    }

    #[test]
    fn encrypted_ports_need_a_certificate() {
        for (object, wanted) in [
            (json!({"ports": {"dns_tls": 853}}), "ports.dns_tls needs tls.dns.cert_file"),
            (json!({"ports": {"dns_https": 443}}), "ports.dns_https needs"),
            (json!({"tls": {"dns": {"cert_file": "/a"}}}), "needs both"),
            (
                json!({"tls": {"dns": {"cert_file": "/no/a", "key_file": "/no/b"}}}),
                "/no/a: No such",
            ),
        ] {
            let error = settings(&object).expect_err("refused");
            assert!(error.contains(wanted), "{error}");
        }
        assert!(settings(&json!({"ports": {"dns_tls": -1}})).expect("valid").certificate.is_none());
    }
}
