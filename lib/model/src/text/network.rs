//! Networks in CIDR notation, such as those from which members or clients are allowed to connect, and
//! addresses of the form `host:port`.

use std::borrow::Cow;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use ipnet::IpNet;

/// A network: an address and the length of its prefix in bits, as in `10.0.0.0/8`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IpNetwork(IpNet);

/// The text is not a network in CIDR notation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("\"{0}\" is not a network in CIDR notation, such as 10.0.0.0/8")]
pub struct ParseNetworkError(String);

impl IpNetwork {
    /// Creates a network. Returns `None` if the prefix is longer than the address.
    pub fn new(address: IpAddr, bits: u32) -> Option<Self> {
        IpNet::new(address, bits.try_into().ok()?).ok().map(Self)
    }

    /// Whether a list of allowed networks contains an address. An empty list allows all.
    pub fn allow(networks: &[IpNetwork], address: IpAddr) -> bool {
        networks.is_empty() || networks.iter().any(|network| network.contains(address))
    }

    /// Whether the network contains an address. An IPv4-mapped IPv6 address counts as IPv4.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }
}

impl From<IpNetwork> for IpNet {
    fn from(network: IpNetwork) -> Self {
        network.0
    }
}

impl FromStr for IpNetwork {
    type Err = ParseNetworkError;

    // The parser of ipnet accepts leading zeros in addresses, which other programs read as octal.
    fn from_str(text: &str) -> Result<Self, ParseNetworkError> {
        let bad = || ParseNetworkError(text.to_owned());
        let (address, bits) = text.split_once('/').ok_or_else(bad)?;
        let address: IpAddr = address.parse().map_err(|_| bad())?;
        let digits = !bits.is_empty() && bits.bytes().all(|b| b.is_ascii_digit());
        let bits = bits.parse().ok().filter(|_| digits);
        bits.and_then(|bits| Self::new(address, bits)).ok_or_else(bad)
    }
}

/// The parts of `host:port` or `[host]:port`. Neither is validated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HostPort<'a> {
    /// The host, without brackets.
    pub host: &'a str,
    /// All that follows the last colon.
    pub port: &'a str,
    /// Whether the host has a colon but no brackets. The text may then be an IPv6 address without a port.
    pub lacks_brackets: bool,
}

impl<'a> HostPort<'a> {
    /// Splits an address at its last colon. Returns `None` if it has none outside of brackets.
    pub fn split(address: &'a str) -> Option<Self> {
        let (written, port) = address.rsplit_once(':').filter(|_| !address.ends_with(']'))?;
        let host = without_brackets(written);
        Some(Self { host, port, lacks_brackets: host == written && host.contains(':') })
    }

    /// Returns the port if it is a number from 1 to 65535.
    pub fn valid_port(&self) -> Option<u16> {
        self.port.parse().ok().filter(|port| *port != 0)
    }
}

/// Removes the brackets around a host, if it has them.
pub fn without_brackets(host: &str) -> &str {
    host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host)
}

/// Parses an IP address that may be in brackets. An IPv6 address may have a zone, as Java writes it. The
/// zone is dropped, because it names an interface of the machine that has written it.
pub fn ip_address(host: &str) -> Option<IpAddr> {
    let host = without_brackets(host);
    match host.split_once('%') {
        Some((ipv6, zone)) if !zone.is_empty() => ipv6.parse().ok().map(IpAddr::V6),
        _ => host.parse().ok(),
    }
}

/// Returns an [`ip_address`] in its plain spelling (RFC 5952), and a host name as it is. An IPv4-mapped
/// IPv6 address becomes IPv4.
pub fn plain_host(host: &str) -> Cow<'_, str> {
    // Without brackets, an IPv4 address has only one spelling.
    let may_differ = host.starts_with('[') || host.contains(':');
    let ip = may_differ.then(|| ip_address(host)).flatten();
    ip.map_or(Cow::Borrowed(host), |ip| Cow::Owned(ip.to_canonical().to_string()))
}

/// Returns whether the host of a URL is this machine: `localhost`, a name that ends in `.localhost`,
/// a loopback address, `0.0.0.0` or `::`. Requests to such a host use no proxy.
pub fn is_this_machine(host: &str) -> bool {
    let host = host.trim_end_matches('.');
    if host == "localhost" || host.ends_with(".localhost") {
        return true;
    }
    let address = without_brackets(host).parse::<IpAddr>();
    address.is_ok_and(|ip| ip.to_canonical().is_loopback() || ip.is_unspecified())
}

/// Returns the client's address. Each proxy appends that of its own peer to `X-Forwarded-For`, so
/// the list can be believed from its end up to the first address that is not a trusted proxy.
pub fn forwarded_client(peer: IpAddr, forwarded: &[u8], proxies: &[IpNetwork]) -> IpAddr {
    let mut client = peer;
    for entry in forwarded.rsplit(|byte| *byte == b',') {
        if !proxies.iter().any(|network| network.contains(client)) {
            break;
        }
        let text = String::from_utf8_lossy(entry.trim_ascii());
        match text.parse::<IpAddr>().or_else(|_| text.parse::<SocketAddr>().map(|it| it.ip())) {
            Ok(earlier) => client = earlier,
            Err(_) => break,
        }
    }
    client.to_canonical()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarded_addresses_count_only_from_trusted_proxies() {
        let proxies: [IpNetwork; 1] = ["192.0.2.0/24".parse().expect("a network")];
        for (peer, forwarded, wanted) in [
            ("198.51.100.1", "203.0.113.1", "198.51.100.1"),
            ("192.0.2.1", "", "192.0.2.1"),
            ("192.0.2.1", "unknown", "192.0.2.1"),
            ("192.0.2.1", "203.0.113.1:4711", "203.0.113.1"),
            ("192.0.2.1", "203.0.113.9, 203.0.113.1, 192.0.2.2", "203.0.113.1"),
            ("::ffff:198.51.100.1", "", "198.51.100.1"),
        ] {
            let found = forwarded_client(peer.parse().expect(peer), forwarded.as_bytes(), &proxies);
            assert_eq!(found.to_string(), wanted, "{peer} {forwarded}");
        }
    }

    #[test]
    fn usual_spellings_are_ip_addresses() {
        for (host, plain) in [
            ("2001:db8::8", "2001:db8::8"),
            ("[2001:DB8:0:0:0:0:0:8]", "2001:db8::8"),
            ("2001:0db8::0008%eth0", "2001:db8::8"),
            ("[fe80::1%252]", "fe80::1"),
            ("::ffff:10.0.0.1", "10.0.0.1"),
            ("[10.0.0.1]", "10.0.0.1"),
            ("10.0.0.1", "10.0.0.1"),
        ] {
            assert!(ip_address(host).is_some(), "{host}");
            assert_eq!(plain_host(host), plain);
        }
        for host in
            ["", "[]", "web", "[::1", "[[::1]]", "[::1]:80", "::1%", "10.0.0.1%1", "010.0.0.1"]
        {
            assert_eq!(ip_address(host), None, "{host}");
            assert_eq!(plain_host(host), host);
        }
    }

    #[test]
    fn hosts_of_this_machine_are_recognized() {
        for host in
            ["127.8.9.1", "[::1]", "[::ffff:7f00:1]", "localhost", "a.localhost.", "0.0.0.0"]
        {
            assert!(is_this_machine(host), "{host}");
        }
        for host in ["10.0.0.1", "localhost.example", "[fe80::1]", ""] {
            assert!(!is_this_machine(host), "{host}");
        }
    }

    #[test]
    fn networks_contain_their_addresses() {
        for (network, address, inside) in [
            ("10.0.0.0/8", "10.200.3.4", true),
            ("10.0.0.0/8", "11.0.0.1", false),
            ("10.0.0.0/8", "::ffff:10.1.1.1", true),
            ("10.1.2.3/32", "10.1.2.3", true),
            ("10.1.2.3/32", "10.1.2.2", false),
            ("0.0.0.0/0", "1.2.3.4", true),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "::1", true),
            ("fd00::/8", "fd12::1", true),
            ("fd00::/8", "fe80::1", false),
            ("::1/128", "::1", true),
        ] {
            let network: IpNetwork = network.parse().expect(network);
            assert_eq!(network.contains(address.parse().expect(address)), inside, "{address}");
        }
        for text in [
            "",
            "10.0.0.0",
            "10.0.0.0/33",
            "10.0.0.0/",
            "10.0.0.0/+8",
            "x/8",
            "010.0.0.0/8",
            "::/129",
        ] {
            assert!(text.parse::<IpNetwork>().is_err(), "{text}");
        }
    }

    #[test]
    fn addresses_are_split_at_the_last_colon_outside_of_brackets() {
        for (address, wanted) in [
            ("db:80", Some(("db", Some(80), false))),
            (":0", Some(("", None, false))),
            ("[::1]:80", Some(("::1", Some(80), false))),
            ("::1:80", Some(("::1", Some(80), true))),
            ("[::1:x", Some(("[::1", None, true))),
            ("[::1]", None),
            ("db", None),
        ] {
            let parts = HostPort::split(address);
            assert_eq!(parts.map(|it| (it.host, it.valid_port(), it.lacks_brackets)), wanted);
        }
    }
}
