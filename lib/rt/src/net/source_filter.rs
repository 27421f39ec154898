//! Keeps public addresses away from ports that nothing else protects.
//!
//! This only catches mistakes, such as a port that was opened to the internet. A proxy or a load
//! balancer hides the source of a connection.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use if_addrs::IfAddr;
use ipnet::IpNet;
use tokio::time::Instant;

use crate::lock;

/// Maximum number of join addresses that are remembered.
const JOINED_MAX: usize = 4_096;
/// Minimum time between two readings of the machine's interfaces.
const INTERFACES_EVERY: Duration = Duration::from_secs(10);
/// Minimum time between two warnings about refusals.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Decides which source addresses may use an unprotected port. Clones share what they learn. The default
/// value admits all addresses.
#[derive(Debug, Clone, Default)]
pub struct SourceFilter(Option<Arc<FilterState>>);

/// The kind of a port. Each kind has its own means of protection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortKind {
    /// Gossip and RPC.
    Cluster,
    /// The HTTP API and the protocol adapters.
    Client,
}

#[derive(Debug)]
struct FilterState {
    /// The setting `trusted_networks`.
    trusted: Vec<IpNet>,
    learned: Mutex<LearnedSources>,
}

#[derive(Debug, Default)]
struct LearnedSources {
    interfaces: Vec<IpNet>,
    interfaces_read_at: Option<Instant>,
    /// The public addresses of the members of each gossip pool.
    members: BTreeMap<&'static str, BTreeSet<IpAddr>>,
    joined: BTreeSet<IpAddr>,
    warned_at: Option<Instant>,
}

impl SourceFilter {
    /// Creates a filter that admits these networks, private addresses, the networks of this machine's
    /// interfaces, members and join addresses.
    pub fn new(trusted: impl IntoIterator<Item = impl Into<IpNet>>) -> Self {
        let trusted = trusted.into_iter().map(Into::into).collect();
        Self(Some(Arc::new(FilterState { trusted, learned: Mutex::default() })))
    }

    /// Whether the operator has named a network. `0.0.0.0/0` and `::/0` do not count.
    pub fn has_named_network(&self) -> bool {
        self.trusted().is_some_and(|all| all.iter().any(|network| network.prefix_len() > 0))
    }

    /// Whether a peer with this address may use an unprotected port.
    pub fn admits(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        let Some(state) = self.0.as_ref().filter(|_| is_public(address)) else { return true };

        state.trusted.iter().any(|network| network.contains(&address))
            || lock(&state.learned).contains(address)
    }

    /// Logs that an address was refused, at a limited rate. Returns the explanation for its owner.
    pub fn refusal(&self, address: IpAddr, port: PortKind) -> String {
        let protection = match port {
            PortKind::Cluster => "give all agents a gossip key (encrypt)",
            PortKind::Client => {
                "turn on ACLs with default_policy = \"deny\" or client certificates"
            }
        };
        let text = format!(
            "{} is a public address, and nothing protects this port: {protection}, or add the \
             network to the setting trusted_networks",
            address.to_canonical()
        );

        if self.0.as_ref().is_some_and(|it| is_due(&mut lock(&it.learned).warned_at, WARN_EVERY)) {
            tracing::warn!(reason = %text, "refused a public address");
        }
        text
    }

    /// Admits an address that this agent joins, for the rest of this run.
    pub fn add_join_address(&self, address: IpAddr) {
        let address = address.to_canonical();
        let Some(state) = self.0.as_ref().filter(|_| is_public(address)) else { return };

        let joined = &mut lock(&state.learned).joined;
        if joined.len() >= JOINED_MAX && !joined.contains(&address) {
            joined.pop_first();
        }
        joined.insert(address);
    }

    /// Replaces the addresses of the members of one gossip pool.
    pub fn set_members(&self, pool: &'static str, addresses: impl Iterator<Item = IpAddr>) {
        let Some(state) = &self.0 else { return };
        let public = addresses.map(|it| it.to_canonical()).filter(|it| is_public(*it)).collect();
        lock(&state.learned).members.insert(pool, public);
    }

    fn trusted(&self) -> Option<&[IpNet]> {
        self.0.as_ref().map(|state| &*state.trusted)
    }
}

/// Compares the settings, and not what the filters have learned.
impl PartialEq for SourceFilter {
    fn eq(&self, other: &Self) -> bool {
        self.trusted() == other.trusted()
    }
}

impl Eq for SourceFilter {}

impl LearnedSources {
    fn contains(&mut self, address: IpAddr) -> bool {
        if self.joined.contains(&address) || self.members.values().any(|it| it.contains(&address)) {
            return true;
        }

        // Interfaces come and go, for example those of containers and VPNs.
        if is_due(&mut self.interfaces_read_at, INTERFACES_EVERY) {
            self.interfaces = interface_networks();
        }
        self.interfaces.iter().any(|network| network.contains(&address))
    }
}

/// Returns whether `period` has passed since `last`. If so, starts the next period.
fn is_due(last: &mut Option<Instant>, period: Duration) -> bool {
    let is_due = last.is_none_or(|at| at.elapsed() >= period);
    if is_due {
        *last = Some(Instant::now());
    }
    is_due
}

fn interface_networks() -> Vec<IpNet> {
    let network = |interface: if_addrs::Interface| {
        let bits = match &interface.addr {
            IfAddr::V4(address) => address.prefixlen,
            IfAddr::V6(address) => address.prefixlen,
        };
        // Some systems report 0 for an address without a mask.
        IpNet::new(interface.ip(), bits).ok().filter(|_| bits > 0)
    };
    if_addrs::get_if_addrs().unwrap_or_default().into_iter().filter_map(network).collect()
}

/// Whether an address is outside of loopback and the private, shared, link-local and reserved ranges (RFC 6890).
fn is_public(address: IpAddr) -> bool {
    let is_local = match address {
        IpAddr::V4(address) => {
            let is_shared = matches!(address.octets(), [100, 64..128, ..]);
            // The internet does not route these, so container networks and translators use them.
            let is_reserved =
                matches!(address.octets(), [192, 0, 0, _] | [198, 18 | 19, ..] | [240..=255, ..]);
            address.is_private() || address.is_link_local() || is_shared || is_reserved
        }
        IpAddr::V6(address) => address.is_unique_local() || address.is_unicast_link_local(),
    };
    !is_local && !address.is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filter(trusted: &[&str]) -> SourceFilter {
        SourceFilter::new(trusted.iter().map(|text| text.parse::<IpNet>().expect(text)))
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().expect(text)
    }

    #[test]
    fn only_addresses_outside_of_the_local_ranges_are_public() {
        let local = "127.9.0.1 10.1.2.3 172.31.0.1 192.168.0.9 100.64.0.1 100.127.255.1 169.254.3.4 \
                     198.18.0.1 198.19.249.3 240.10.0.7 192.0.0.4 ::1 fd00::1 fe80::1";
        assert!(local.split(' ').all(|text| !is_public(ip(text))));

        let public = "172.32.0.1 100.63.0.1 100.128.0.1 203.0.113.7 198.17.0.1 198.20.0.1 \
                      192.0.1.1 2001:db8::1";
        assert!(public.split(' ').all(|text| is_public(ip(text))));
    }

    #[test]
    fn a_public_address_needs_a_reason_to_be_admitted() {
        let filter = filter(&["198.51.100.0/24"]);
        assert!(filter.admits(ip("::ffff:198.51.100.3")) && filter.admits(ip("::ffff:10.0.0.1")));
        assert!(!filter.admits(ip("203.0.113.1")) && !filter.admits(ip("203.0.113.2")));
        assert!(SourceFilter::default().admits(ip("203.0.113.1")));

        filter.add_join_address(ip("203.0.113.1"));
        filter.set_members("a", [ip("203.0.113.2")].into_iter());
        filter.set_members("b", [].into_iter());
        assert!(filter.admits(ip("203.0.113.1")) && filter.admits(ip("203.0.113.2")));

        filter.set_members("a", [].into_iter());
        assert!(!filter.admits(ip("203.0.113.2")));
    }

    #[test]
    fn all_addresses_are_no_named_network() {
        assert!(!filter(&["0.0.0.0/0", "::/0"]).has_named_network());
        assert!(filter(&["0.0.0.0/0", "10.0.0.0/8"]).has_named_network());
    }
}
