//! Addresses of this machine, with the properties that templates can query.

use std::net::IpAddr;

use model::text::network::Network;

/// Flags of a network interface, with Linux's values.
pub(super) mod flag {
    pub(crate) const UP: u32 = 0x1;
    pub(crate) const BROADCAST: u32 = 0x2;
    pub(crate) const LOOPBACK: u32 = 0x8;
    pub(crate) const POINT_TO_POINT: u32 = 0x10;
    pub(crate) const MULTICAST: u32 = 0x1000;
}

/// One address of an interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Interface {
    /// Name, such as `eth0`.
    pub(super) name: String,
    pub(super) ip: IpAddr,
    /// Prefix length of the interface's network.
    pub(super) bits: u8,
    /// Bits of [`flag`].
    pub(super) flags: u32,
    /// Whether the default route uses this interface.
    pub(super) default: bool,
}

/// Returns the addresses of this machine.
pub(crate) fn interfaces() -> Result<Vec<Interface>, String> {
    let found = if_addrs::get_if_addrs()
        .map_err(|error| format!("cannot list this machine's network interfaces: {error}"))?;
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let default = default_route(&read("/proc/net/route"), &read("/proc/net/ipv6_route"));
    Ok(found
        .into_iter()
        .map(|one| {
            let flags = read(&format!("/sys/class/net/{}/flags", one.name));
            let flags = flags.trim().strip_prefix("0x").map(|hex| u32::from_str_radix(hex, 16));
            let bits = match &one.addr {
                if_addrs::IfAddr::V4(v4) => v4.prefixlen,
                if_addrs::IfAddr::V6(v6) => v6.prefixlen,
            };
            Interface {
                ip: one.ip(),
                bits,
                // If the flags cannot be read, assume that the interface is up.
                flags: flags.and_then(Result::ok).unwrap_or(flag::UP),
                default: default.as_deref() == Some(one.name.as_str()),
                name: one.name,
            }
        })
        .collect())
}

/// Returns the interface of the default route. IPv4 routes take precedence over IPv6 routes. Among
/// routes of the same IP version, the one with the lowest metric is used.
fn default_route(v4: &str, v6: &str) -> Option<String> {
    let v4 = v4.lines().skip(1).filter_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [name, "00000000", _, _, _, _, metric, "00000000", ..] = fields[..] else {
            return None;
        };
        Some((metric.parse::<u32>().ok()?, name))
    });
    let v6 = v6.lines().filter_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [to, "00", _, _, _, metric, _, _, _, name] = fields[..] else { return None };
        let any = to.bytes().all(|digit| digit == b'0') && name != "lo";
        any.then_some((u32::from_str_radix(metric, 16).ok()?, name))
    });
    v4.min().or_else(|| v6.min()).map(|(_, name)| name.to_owned())
}

/// Special networks of RFC 6890. Columns: the network, whether routers forward packets to it, and
/// the RFCs that define it.
const SPECIAL: &[(&str, bool, &[u32])] = &[
    ("0.0.0.0/8", false, &[1122]),
    ("10.0.0.0/8", true, &[1918]),
    ("100.64.0.0/10", true, &[6598]),
    ("127.0.0.0/8", false, &[1122]),
    ("169.254.0.0/16", false, &[3927]),
    ("172.16.0.0/12", true, &[1918]),
    ("192.0.0.0/24", false, &[]),
    ("192.0.2.0/24", false, &[5737]),
    ("192.88.99.0/24", true, &[3068]),
    ("192.168.0.0/16", true, &[1918]),
    ("198.18.0.0/15", true, &[2544]),
    ("198.51.100.0/24", false, &[5737]),
    ("203.0.113.0/24", false, &[5737]),
    ("240.0.0.0/4", false, &[1112]),
    ("::/128", false, &[4291]),
    ("::1/128", false, &[4291]),
    ("64:ff9b::/96", true, &[6052]),
    ("100::/64", true, &[6666]),
    ("2001::/23", false, &[2928]),
    ("2001:db8::/32", false, &[3849]),
    ("fc00::/7", true, &[4193]),
    ("fe80::/10", false, &[4291]),
];

fn special(ip: IpAddr) -> impl Iterator<Item = &'static (&'static str, bool, &'static [u32])> {
    SPECIAL.iter().filter(move |(network, ..)| {
        network.parse::<Network>().is_ok_and(|network| network.contains(ip))
    })
}

impl Interface {
    /// Returns whether this RFC reserves the address. `None` means that the table does not contain
    /// the RFC.
    pub(super) fn is_in_rfc(&self, rfc: u32) -> Option<bool> {
        let known = rfc == 6890 || SPECIAL.iter().any(|(_, _, rfcs)| rfcs.contains(&rfc));
        known.then(|| special(self.ip).any(|(_, _, rfcs)| rfc == 6890 || rfcs.contains(&rfc)))
    }

    /// Returns whether routers forward packets to the address.
    pub(super) fn is_forwardable(&self) -> bool {
        !self.ip.is_multicast() && special(self.ip).all(|(_, forwardable, _)| *forwardable)
    }

    pub(super) fn is_up(&self) -> bool {
        self.flags & flag::UP != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_route_is_the_one_of_the_lowest_metric() {
        let v4 = "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT\n\
                  wlan0 00000000 0100A8C0 0003 0 0 600 00000000 0 0 0\n\
                  eth0 00000000 010200C0 0003 0 0 100 00000000 0 0 0\n\
                  br0 000200C0 00000000 0001 0 0 0 00FFFFFF 0 0 0\n";
        let zeros = "0".repeat(32);
        let v6 = format!(
            "{zeros} 00 {zeros} 00 {zeros} ffffffff 1 0 200200 lo\n\
             {zeros} 00 {zeros} 00 fe80{} 400 2 0 3 eth6\n",
            "0".repeat(28)
        );
        assert_eq!(default_route(v4, &v6).as_deref(), Some("eth0"));
        assert_eq!(default_route("", &v6).as_deref(), Some("eth6"));
        assert_eq!(default_route("", ""), None);
    }

    #[test]
    fn special_addresses_are_those_of_rfc_6890() {
        for (ip, private, forwardable) in [
            ("10.1.2.3", true, true),
            ("172.31.0.1", true, true),
            ("100.64.0.1", true, true),
            ("127.0.0.1", true, false),
            ("169.254.1.1", true, false),
            ("8.8.8.8", false, true),
            ("fd00::1", true, true),
            ("fe80::1", true, false),
            ("2a00::1", false, true),
        ] {
            let ip = ip.parse().expect("an address");
            let one = Interface { name: String::new(), ip, bits: 8, flags: 0, default: false };
            assert_eq!(
                (one.is_in_rfc(6890), one.is_forwardable()),
                (Some(private), forwardable),
                "{ip}"
            );
        }
    }
}
