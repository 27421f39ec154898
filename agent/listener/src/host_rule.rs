//! Decides which names a request may have in its header `Host`, as a defence against DNS rebinding.
//!
//! A web page can point its own DNS name at 127.0.0.1. The browser then lets it use a port there as its
//! own origin, but still sends that name. So a plain listener on loopback refuses the names that a
//! stranger could own. TLS needs no such rule, and browsers use HTTP/2 only with TLS.

use std::net::Ipv4Addr;
use std::sync::LazyLock;

use hyper::{HeaderMap, Version, header};
use rt::MinuteGate;
use tokio::time::Instant;

use crate::hosts_file::HostsFile;

/// Domains in which no public name can be registered.
const RESERVED_DOMAINS: [&str; 6] =
    ["localhost", "local", "internal", "home.arpa", "svc", "localdomain"];

/// Maximum length of a name in the log, in bytes. No valid name is longer.
const LOGGED_BYTES_MAX: usize = 253;

static LOGGED_NAMES: MinuteGate = MinuteGate::new();

static HOSTS_FILE: LazyLock<HostsFile> = LazyLock::new(|| HostsFile::new(rt::os::HOSTS_FILE));

/// The names that listeners accept in addition to addresses, names without dots, reserved domains and
/// the hosts file. It applies where [`Listener::checks_host`](crate::Listener::checks_host) is true.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostRule {
    names: Vec<String>,
    /// All names below these are accepted.
    domains: Vec<String>,
    accepts_all: bool,
}

/// A name that the rule does not accept by itself, in lower case. The request may still pass, if the
/// hosts file has the name or if its token is valid.
#[derive(Debug, PartialEq, Eq)]
pub struct UnknownHost(String);

impl HostRule {
    /// Accepts a name, `*.` followed by a domain, or `*`. Fails for any other text.
    pub fn allow(&mut self, pattern: &str) -> Result<(), &'static str> {
        if pattern == "*" {
            self.accepts_all = true;
            return Ok(());
        }

        let (list, name) = match pattern.strip_prefix("*.") {
            Some(domain) => (&mut self.domains, domain),
            None => (&mut self.names, pattern),
        };
        let name = name.strip_suffix('.').unwrap_or(name);
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if !name.split('.').all(|label| !label.is_empty() && label.bytes().all(is_allowed)) {
            return Err("write a name without scheme and port, such as ui.example.com, \
                        *.example.com or *");
        }

        list.push(name.to_owned());
        Ok(())
    }

    /// Returns the host of a request, unless the rule accepts it. Allocates nothing for an accepted one.
    pub fn unknown_host(&self, version: Version, headers: &HeaderMap) -> Option<UnknownHost> {
        let host = headers.get(header::HOST).filter(|_| version != Version::HTTP_2)?.as_bytes();
        let name = host.split(|byte| *byte == b':').next()?;
        let name = name.strip_suffix(b".").unwrap_or(name);

        (!self.accepts(name)).then(|| UnknownHost(String::from_utf8_lossy(name).to_lowercase()))
    }

    /// `name` ends before the first colon, so an IPv6 address has no dot left.
    fn accepts(&self, name: &[u8]) -> bool {
        let is_below = |domain: &str| {
            let parts = name.split_at_checked(name.len().wrapping_sub(domain.len()));
            parts.is_some_and(|(start, end)| {
                start.ends_with(b".") && end.eq_ignore_ascii_case(domain.as_bytes())
            })
        };

        !name.contains(&b'.')
            || str::from_utf8(name).is_ok_and(|text| text.parse::<Ipv4Addr>().is_ok())
            || self.accepts_all
            || self.names.iter().any(|own| name.eq_ignore_ascii_case(own.as_bytes()))
            || self.domains.iter().map(String::as_str).chain(RESERVED_DOMAINS).any(is_below)
    }
}

impl UnknownHost {
    /// Logs that the name was refused, once a minute. Returns the explanation for the client.
    pub fn refusal(&self) -> &'static str {
        let host = &self.0[..self.0.floor_char_boundary(LOGGED_BYTES_MAX)];
        if LOGGED_NAMES.admits(host, Instant::now()) {
            tracing::warn!(
                host,
                "refused a request because of its header Host; if the name is yours, add it to \
                 http_config.allowed_hosts"
            );
        }

        "The name in the header Host is not known to belong to this machine, so the request may come \
         from a web page (DNS rebinding). If the name is yours, as that of a reverse proxy is, add it \
         to http_config.allowed_hosts"
    }

    /// Whether the machine's hosts file has the name, so that DNS has no say in its address.
    pub async fn is_in_hosts_file(&self) -> bool {
        HOSTS_FILE.names().await.contains(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;

    use super::*;

    fn unknown(rule: &HostRule, version: Version, host: &[u8]) -> Option<String> {
        let value = HeaderValue::from_bytes(host).expect("a header");
        let headers = HeaderMap::from_iter([(header::HOST, value)]);
        rule.unknown_host(version, &headers).map(|host| host.0)
    }

    #[test]
    fn only_names_that_a_stranger_could_own_are_unknown() {
        let mut rule = HostRule::default();
        for pattern in ["*.consul", "UI.example.com.", "*.corp.test"] {
            rule.allow(pattern).expect(pattern);
        }

        let accepted = "127.0.0.1:8500 10.0.0.1 [::1]:8500 [::ffff:127.0.0.1] localhost:8500 muster \
            localhost. a.localhost mac.LOCAL:1 host.docker.internal web.service.consul. ui.example.com:443 \
            a.b.corp.test";
        for host in accepted.split(' ') {
            assert_eq!(unknown(&rule, Version::HTTP_11, host.as_bytes()), None, "{host}");
        }

        let refused = "page.test 127.0.0.1.page.test localhost.page.test page.notlocal corp.test \
            xcorp.test a.ui.example.com consul.page.test 1.2.3.4.5";
        for host in refused.split(' ') {
            let found = unknown(&rule, Version::HTTP_10, host.as_bytes());
            assert_eq!(found.as_deref(), Some(host));
        }

        let found = unknown(&rule, Version::HTTP_11, b"Page.Test.:8500");
        assert_eq!(found.as_deref(), Some("page.test"));
        assert!(unknown(&rule, Version::HTTP_11, b"\xff.test").is_some());
        assert_eq!(unknown(&rule, Version::HTTP_2, b"page.test"), None);
        assert_eq!(rule.unknown_host(Version::HTTP_10, &HeaderMap::new()), None);

        rule.allow("*").expect("a pattern");
        assert_eq!(unknown(&rule, Version::HTTP_11, b"page.test"), None);
    }

    #[test]
    fn patterns_that_could_never_match_are_refused() {
        for pattern in ["", "*.", ".example.com", "a.*.com", "*a.com", "a.com:80", "http://a.com"] {
            assert!(HostRule::default().allow(pattern).is_err(), "{pattern}");
        }
    }
}
