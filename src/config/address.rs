//! Reads addresses from settings, which can contain IP addresses and templates. Also chooses the
//! default address to advertise.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use model::text::network::without_brackets;

use super::interface::InterfaceAddress;

/// Reads a setting that must give exactly one IP address.
pub(crate) fn single(
    setting: &str,
    text: &str,
    interfaces: &[InterfaceAddress],
) -> Result<IpAddr, String> {
    let expanded = expand(setting, text, interfaces)?;
    match expanded.split_whitespace().collect::<Vec<_>>().as_slice() {
        [one] => parse(setting, one),
        [] => Err(format!("{setting}: no address; give one IP address")),
        several => Err(format!(
            "{setting}: {} addresses where one is needed: {}",
            several.len(),
            several.join(" ")
        )),
    }
}

/// Reads a setting that gives IP addresses or `unix://` paths.
pub(crate) fn several(
    setting: &str,
    text: &str,
    interfaces: &[InterfaceAddress],
) -> Result<Vec<String>, String> {
    let expanded = expand(setting, text, interfaces)?;
    expanded
        .split_whitespace()
        .map(|one| {
            if one.starts_with("unix://") {
                Ok(one.to_owned())
            } else {
                Ok(parse(setting, one)?.to_string())
            }
        })
        .collect()
}

fn parse(setting: &str, text: &str) -> Result<IpAddr, String> {
    without_brackets(text)
        .parse()
        .map_err(|_| format!("{setting}: \"{text}\" is not an IP address"))
}

fn expand(setting: &str, text: &str, interfaces: &[InterfaceAddress]) -> Result<String, String> {
    template::expand_addresses(text, interfaces).map_err(|why| format!("{setting}: {why}"))
}

/// Splits the entries of a setting such as `retry_join` into addresses. An entry, or the result of
/// a template in it, may contain several addresses, separated by commas or whitespace. Entries of
/// the form `provider=…` and `exec=…` are left unchanged.
pub(crate) fn members(
    setting: &str,
    texts: &[String],
    interfaces: &[InterfaceAddress],
) -> Result<Vec<String>, String> {
    let mut found = Vec::new();
    for text in texts {
        let (text, provider) = split_at_provider(text);
        if text.contains("{{") {
            found.extend(words(&expand(setting, text, interfaces)?));
        } else if text.contains('=') {
            found.push(text.to_owned());
        } else {
            found.extend(words(text));
        }
        found.extend(provider.map(str::to_owned));
    }
    Ok(found)
}

/// Separates the parameters of a provider from the addresses that precede them in the same text.
/// The parameters are no template, because the errors of templates would quote their secrets.
fn split_at_provider(text: &str) -> (&str, Option<&str>) {
    let start = text.find("provider=").filter(|_| !text.trim_start().starts_with("exec="));
    let Some(start) = start else { return (text, None) };

    let (before, provider) = text.split_at(start);
    if before.contains('=') { ("", Some(text)) } else { (before, Some(provider)) }
}

/// Splits a text at commas and whitespace.
pub(super) fn words(text: &str) -> impl Iterator<Item = String> {
    let words = text.split(|c: char| c == ',' || c.is_whitespace());
    words.filter(|word| !word.is_empty()).map(str::to_owned)
}

/// Whether an entry of a setting such as `retry_join` certainly means this machine.
pub(crate) fn is_loopback_entry(entry: &str) -> bool {
    let ip = entry.parse::<SocketAddr>().map(|address| address.ip()).or_else(|_| parse("", entry));
    ip.map_or_else(|_| entry.split(':').next() == Some("localhost"), |ip| ip.is_loopback())
}

/// Returns the address to advertise if none is configured. This is the bind address, unless it is a
/// wildcard. For `::`, it is the only public IPv6 address. For `0.0.0.0`, it is the machine's only
/// private IPv4 address.
///
/// Without a private address, an agent that joins other machines (`joins`) gets the only public
/// IPv4 address, and any other agent gets loopback.
pub(crate) fn advertise(
    bind: IpAddr,
    interfaces: &[InterfaceAddress],
    joins: bool,
    warnings: &mut Vec<String>,
) -> Result<IpAddr, String> {
    if !bind.is_unspecified() {
        return Ok(bind);
    }
    let advice = "Please configure one with 'bind' and/or 'advertise'.";
    if bind.is_ipv6() {
        let public: Vec<IpAddr> = interfaces
            .iter()
            .map(|one| one.ip)
            .filter(|ip| match ip {
                IpAddr::V6(ip) => !ip.is_loopback() && !ip.is_unicast_link_local(),
                IpAddr::V4(_) => false,
            })
            .collect();
        return match public.as_slice() {
            [one] => Ok(*one),
            [] => Err(format!("No public IPv6 address found. {advice}")),
            _ => Err(format!("Multiple public IPv6 addresses found. {advice}")),
        };
    }
    match ipv4(interfaces, is_private).as_slice() {
        [one] => return Ok(*one),
        [] => {}
        _ => return Err(format!("Multiple private IPv4 addresses found. {advice}")),
    }
    let (none, loopback) = ("No private IPv4 address found", IpAddr::V4(Ipv4Addr::LOCALHOST));
    let public = ipv4(interfaces, |ip| !ip.is_loopback());
    match (joins, public.as_slice()) {
        (true, [one]) => {
            warnings.push(format!("{none}; advertising the public address {one}"));
            Ok(*one)
        }
        (true, []) => Err(format!(
            "{none}, and the members that this agent joins could not reach it at {loopback}. \
             {advice} For IPv6, bind to '::'."
        )),
        (true, _) => Err(format!("{none}, and multiple public ones. {advice}")),
        (false, _) if interfaces.iter().any(|one| one.ip == loopback) => {
            warnings.push(format!(
                "{none}; advertising {loopback}, which other machines cannot reach. To form a \
                 cluster with them, set bind_addr or advertise_addr"
            ));
            Ok(loopback)
        }
        (false, _) => Err(format!("{none}. {advice}")),
    }
}

/// Returns the machine's IPv4 addresses of one kind.
fn ipv4(interfaces: &[InterfaceAddress], is_wanted: fn(Ipv4Addr) -> bool) -> Vec<IpAddr> {
    let mut found: Vec<IpAddr> = interfaces
        .iter()
        .filter_map(|one| match one.ip {
            IpAddr::V4(ip) if is_wanted(ip) => Some(IpAddr::V4(ip)),
            _ => None,
        })
        .collect();
    found.sort();
    found.dedup();
    found
}

/// Checks whether an address is in one of the private ranges of RFC 6890, without loopback.
fn is_private(ip: Ipv4Addr) -> bool {
    let [a, b, c, _] = ip.octets();
    matches!(
        (a, b, c),
        (10, ..)
            | (100, 64..=127, _)
            | (169, 254, _)
            | (172, 16..=31, _)
            | (192, 168, _)
            | (192, 0, 0)
            | (192, 0, 2)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(ips: &[&str]) -> Vec<InterfaceAddress> {
        let interface = |(i, ip): (usize, &&str)| InterfaceAddress {
            name: format!("eth{i}"),
            ip: ip.parse().expect("ip"),
            bits: 24,
            flags: InterfaceAddress::UP,
            default: i == 0,
        };
        ips.iter().enumerate().map(interface).collect()
    }

    #[test]
    fn the_advertised_address_is_the_only_private_one() {
        let any = "0.0.0.0".parse().expect("ip");
        let found = |ips: &[&str]| {
            advertise(any, &machine(ips), false, &mut Vec::new()).map(|ip| ip.to_string())
        };
        assert_eq!(found(&["127.0.0.1", "10.0.0.7", "8.8.8.8"]), Ok("10.0.0.7".to_owned()));
        assert_eq!(found(&["127.0.0.1", "8.8.8.8"]), Ok("127.0.0.1".to_owned()));
        assert!(found(&["10.0.0.7", "192.168.1.1"]).expect_err("two").starts_with("Multiple"));
        let given = "127.0.0.5".parse().expect("ip");
        assert_eq!(advertise(given, &[], true, &mut Vec::new()), Ok(given));
    }

    #[test]
    fn an_agent_that_joins_other_machines_never_falls_back_to_loopback() {
        let any = "0.0.0.0".parse().expect("ip");
        for (ips, wanted) in [
            (&["127.0.0.1", "10.0.0.7", "203.0.113.7"][..], "10.0.0.7"),
            (&["127.0.0.1", "::1", "203.0.113.7"], "203.0.113.7"),
            (&["127.0.0.1", "203.0.113.7", "203.0.113.8"], "multiple public ones"),
            (&["127.0.0.1", "2001:db8::7"], "could not reach it"),
        ] {
            let found = advertise(any, &machine(ips), true, &mut Vec::new());
            let text = found.map_or_else(|error| error, |ip| ip.to_string());
            assert!(text.contains(wanted), "{ips:?}: {text}");
        }
        for entry in ["127.0.0.2", "127.0.0.1:8301", "::1", "[::1]", "[::1]:8301", "localhost:1"] {
            assert!(is_loopback_entry(entry), "{entry}");
        }
        for entry in ["10.0.0.1", "[2001:db8::1]:8301", "localhost.example", "exec=/bin/servers"] {
            assert!(!is_loopback_entry(entry), "{entry}");
        }
    }

    #[test]
    fn number_of_addresses_depends_on_the_setting() {
        let machine = machine(&["10.0.0.7", "10.0.0.8"]);
        let one = |text| single("bind_addr", text, &machine).map(|ip| ip.to_string());
        assert_eq!(one("{{ GetPrivateIP }}"), Ok("10.0.0.7".to_owned()));
        assert!(one("{{ GetPrivateIPs }}").expect_err("two").contains("where one is needed"));
        assert!(one("{{ GetPublicIP }}").expect_err("none").contains("bind_addr: no address"));
        assert!(one("{{ GetIt }}").expect_err("no function").starts_with("bind_addr: {{ GetIt }}"));
        assert!(one("nonsense").expect_err("bad").contains("not an IP address"));
        let list = several("client_addr", "127.0.0.1 {{ GetPrivateIP }} unix:///s", &machine);
        assert_eq!(list.expect("three"), ["127.0.0.1", "10.0.0.7", "unix:///s"]);
        let texts = ["{{ GetPrivateIPs }}", "exec=/bin/where are they", "host"].map(str::to_owned);
        let joined = members("retry_join", &texts, &machine).expect("valid");
        assert_eq!(joined, ["10.0.0.7", "10.0.0.8", "exec=/bin/where are they", "host"]);
        let texts =
            ["10.0.0.1, 10.0.0.2:8301,[::1]", "provider=srv name=a,b", ""].map(str::to_owned);
        let joined = members("retry_join", &texts, &machine).expect("valid");
        assert_eq!(joined, ["10.0.0.1", "10.0.0.2:8301", "[::1]", "provider=srv name=a,b"]);
        let texts = ["{{ GetPrivateIP }} provider=a b={{", "b={{ provider=a"].map(str::to_owned);
        let joined = members("retry_join", &texts, &machine).expect("valid");
        assert_eq!(joined, ["10.0.0.7", "provider=a b={{", "b={{ provider=a"]);
    }
}
