//! Chooses the address and port at which a caller reaches a node or an instance (no I/O).
//!
//! A row has a plain address, and may have the tagged addresses `lan_ipv4`, `lan_ipv6`, `wan`,
//! `wan_ipv4` and `wan_ipv6`. Agents fill in some of these with the plain address, as Consul's do.
//! So a tag for the WAN counts only if it differs from what an agent fills in.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use model::row::{NodeV1, ServiceV1};
use model::text::network::ip_address;

/// The network over which a caller connects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallerNetwork {
    /// The caller is in the same datacenter, or addresses are not translated.
    Lan,
    /// The caller is in another datacenter, and its agent has `translate_wan_addrs`.
    Wan,
}

/// A version of IP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IpFamily {
    /// IPv4, which includes IPv4-mapped IPv6 addresses.
    V4,
    /// IPv6.
    V6,
}

/// An address with its port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChosenAddress<'a> {
    /// The address as it was registered. It is never empty.
    pub text: &'a str,
    /// `None` for a host name.
    pub ip: Option<IpAddr>,
    /// The port; 0 for a node.
    pub port: u16,
    /// Whether it comes from the row of the node.
    pub is_of_node: bool,
}

/// The addresses that a caller gets, one for each family. A host name can stand for both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChosenAddresses<'a> {
    /// For callers with IPv4.
    pub ipv4: Option<ChosenAddress<'a>>,
    /// For callers with IPv6.
    pub ipv6: Option<ChosenAddress<'a>>,
    /// The family of the plain address; IPv4 for a host name.
    pub main_family: IpFamily,
    /// Whether these addresses were registered for the WAN.
    pub is_for_wan: bool,
}

/// Returns the addresses of an instance, or of its node if `service` is `None`.
///
/// If there is an address for the WAN, callers on the WAN get no local one, in either family. A service
/// without a plain address uses the addresses of its node where it has none.
pub fn choose<'a>(
    node: &'a NodeV1,
    service: Option<&'a ServiceV1>,
    network: CallerNetwork,
) -> ChosenAddresses<'a> {
    let port = service.map_or(0, |service| default_port(service, network));
    let of_node = AddressSource { node, service: None, network, port };
    let of_service = AddressSource { service, ..of_node };
    let inherited = service.filter(|service| service.address.is_empty()).map(|_| of_node);

    let plain = of_service.plain().or_else(|| of_node.plain());
    let main_family = plain.and_then(|it| it.ip).map_or(IpFamily::V4, IpFamily::of);

    if let Some([ipv4, ipv6]) = of_service.for_wan().or_else(|| inherited?.for_wan()) {
        return ChosenAddresses { ipv4, ipv6, main_family, is_for_wan: true };
    }

    let local = |family| of_service.local(family).or_else(|| inherited?.local(family));
    let [ipv4, ipv6] = IpFamily::BOTH.map(local);
    let mut chosen = ChosenAddresses { ipv4, ipv6, main_family, is_for_wan: false };
    // As in Consul, the port of a local tag does not apply to an instance with one address.
    if chosen.ips().is_none() {
        chosen.ipv4.iter_mut().chain(&mut chosen.ipv6).for_each(|address| address.port = port);
    }
    chosen
}

/// Returns the port that goes with addresses that have none. A tag `wan` without an address sets it.
pub(crate) fn default_port(service: &ServiceV1, network: CallerNetwork) -> u16 {
    let wan = service.tagged_addresses.get("wan").filter(|_| network == CallerNetwork::Wan);
    let only_port = wan.filter(|wan| wan.address.is_empty() && wan.port != 0);
    only_port.map_or(service.port, |wan| wan.port)
}

impl<'a> ChosenAddresses<'a> {
    /// Returns the address for callers with this family.
    pub fn of_family(&self, family: IpFamily) -> Option<ChosenAddress<'a>> {
        match family {
            IpFamily::V4 => self.ipv4,
            IpFamily::V6 => self.ipv6,
        }
    }

    /// Returns the address for answers that have room for only one.
    pub fn main(&self) -> Option<ChosenAddress<'a>> {
        self.of_family(self.main_family).or(self.ipv4).or(self.ipv6)
    }

    /// Returns both IP addresses, if there is one of each family.
    pub fn ips(&self) -> Option<(Ipv4Addr, Ipv6Addr)> {
        match (self.ipv4?.ip?, self.ipv6?.ip?) {
            (IpAddr::V4(ipv4), IpAddr::V6(ipv6)) => Some((ipv4, ipv6)),
            _ => None,
        }
    }
}

impl IpFamily {
    /// Both families, IPv4 first.
    pub const BOTH: [Self; 2] = [Self::V4, Self::V6];

    /// Returns the family of an address.
    pub fn of(ip: IpAddr) -> Self {
        if ip.to_canonical().is_ipv4() { Self::V4 } else { Self::V6 }
    }

    pub(crate) fn lan_tag(self) -> &'static str {
        if self == Self::V4 { "lan_ipv4" } else { "lan_ipv6" }
    }

    fn wan_tag(self) -> &'static str {
        if self == Self::V4 { "wan_ipv4" } else { "wan_ipv6" }
    }

    fn fits(self, address: &ChosenAddress<'_>) -> bool {
        address.ip.is_none_or(|ip| Self::of(ip) == self)
    }
}

/// The addresses of one row: that of `service`, or else that of `node`.
#[derive(Clone, Copy)]
struct AddressSource<'a> {
    node: &'a NodeV1,
    service: Option<&'a ServiceV1>,
    network: CallerNetwork,
    /// See [`default_port`].
    port: u16,
}

impl<'a> AddressSource<'a> {
    /// Returns an address for each family, if the caller is on the WAN and the row has any for it.
    fn for_wan(self) -> Option<[Option<ChosenAddress<'a>>; 2]> {
        if self.network == CallerNetwork::Lan {
            return None;
        }

        // Agents fill in `wan` only for nodes.
        let is_given = |it: &ChosenAddress<'_>| !it.is_of_node || it.text != self.plain_text();
        let general = self.tagged("wan").filter(is_given);
        let of_family = |family: IpFamily| {
            let own = self.tagged(family.wan_tag()).filter(|_| !self.is_filled_in(family));
            own.into_iter().chain(general).find(|it| family.fits(it))
        };

        let found = IpFamily::BOTH.map(of_family);
        found.iter().any(Option::is_some).then_some(found)
    }

    /// Whether the tag for the WAN repeats the plain address. Its port may be outdated, like that of the
    /// tag for the LAN, if a client has read the service and sent it back with another port.
    fn is_filled_in(self, family: IpFamily) -> bool {
        let wan = self.stored(family.wan_tag());
        let Some((_, port)) = wan.filter(|(text, _)| *text == self.plain_text()) else {
            return false;
        };
        let has_plain_port = self.service.is_none_or(|service| [0, service.port].contains(&port));
        has_plain_port || wan == self.stored(family.lan_tag())
    }

    /// Returns the address of a family for a caller that gets none for the WAN.
    fn local(self, family: IpFamily) -> Option<ChosenAddress<'a>> {
        let filled_in = (self.network == CallerNetwork::Wan).then(|| family.wan_tag());
        let tags = filled_in.into_iter().chain([family.lan_tag()]);
        let tagged = tags.filter_map(|tag| self.tagged(tag)).find(|it| family.fits(it));

        let other = tagged.filter(|it| it.text != self.plain_text());
        other.or_else(|| self.plain().filter(|it| family.fits(it)))
    }

    fn plain(self) -> Option<ChosenAddress<'a>> {
        self.address(self.plain_text(), 0)
    }

    fn tagged(self, tag: &str) -> Option<ChosenAddress<'a>> {
        self.stored(tag).and_then(|(text, port)| self.address(text, port))
    }

    fn plain_text(self) -> &'a str {
        self.service.map_or(&self.node.address, |service| &service.address)
    }

    /// Returns the address and port of a tag as the row has them.
    fn stored(self, tag: &str) -> Option<(&'a str, u16)> {
        match self.service {
            Some(service) => service.tagged_addresses.get(tag).map(|it| (&*it.address, it.port)),
            None => self.node.tagged_addresses.as_ref()?.get(tag).map(|it| (&**it, 0)),
        }
    }

    fn address(self, text: &'a str, port: u16) -> Option<ChosenAddress<'a>> {
        (!text.is_empty()).then(|| ChosenAddress {
            text,
            ip: ip_address(text).map(|ip| ip.to_canonical()),
            port: if port == 0 { self.port } else { port },
            is_of_node: self.service.is_none(),
        })
    }
}

#[cfg(test)]
mod tests;
