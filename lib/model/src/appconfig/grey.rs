//! Decides whether a grey rule matches a client. Agents of all releases must decide alike, so that
//! a client gets the same content from each of them.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::hash::short_hash;
use crate::id::Name;
use crate::row::{AppConditionV1, AppNetworkV1, AppRuleV1};
use crate::text::network::IpNetwork;

/// A client as grey rules see it. Clients describe themselves, so a grey rule is not a permission.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AppClient {
    /// The id that the client has chosen; empty if none.
    pub id: Name,
    /// The application that the client belongs to; empty if unknown.
    pub app: Name,
    /// Names and values of the client's labels.
    pub labels: Vec<(Name, Name)>,
    /// Address of the client, if known.
    pub address: Option<IpAddr>,
    /// Node of the agent that the client asks.
    pub node: Name,
    /// The loopback address in whose place `address` stands. Rules for it still match the client.
    /// The released encoding has no room for it, so [`PresentClient`](super::PresentClient) repeats it.
    #[serde(skip)]
    pub loopback: Option<IpAddr>,
}

impl AppClient {
    /// Completes a client's description of itself at the agent of `node`, for all protocols.
    ///
    /// The client counts with the address that it has reported, or else with `peer`, the address of
    /// its connection. A loopback address is the same on all machines, so it gives way to the next
    /// one, and at last to the address that the agent advertises.
    pub fn located(self, peer: Option<IpAddr>, node: &Name, advertised: IpAddr) -> Self {
        let is_loopback = |address: &IpAddr| address.to_canonical().is_loopback();
        let distinct = self.address.into_iter().chain(peer).find(|it| !is_loopback(it));

        Self {
            address: Some(distinct.unwrap_or(advertised)),
            loopback: self.address.or(peer).filter(is_loopback),
            node: Name::clone(node),
            ..self
        }
    }

    /// Returns the client's position among all clients, from 0 to 9,999. `None` if the client has
    /// neither an id nor an address.
    ///
    /// The position is the first eight bytes of a SHA-256 hash, modulo 10,000. The hash covers the
    /// seed, followed by the id or else the text of the address. Numbers are big-endian.
    fn position(&self, seed: u64) -> Option<u64> {
        let mut hash = Sha256::new_with_prefix(seed.to_be_bytes());
        if self.id.is_empty() {
            hash.update(self.address?.to_canonical().to_string());
        } else {
            hash.update(self.id.as_bytes());
        }
        Some(short_hash(hash) % u64::from(AppConditionV1::ALL_CLIENTS))
    }
}

impl AppRuleV1 {
    /// Whether any condition of the rule matches the client.
    pub fn matches(&self, client: &AppClient) -> bool {
        self.conditions.iter().any(|condition| condition.matches(client, self.seed))
    }
}

impl AppConditionV1 {
    /// The value of `basis_points` that stands for 100 %.
    pub const ALL_CLIENTS: u16 = 10_000;

    fn matches(&self, client: &AppClient, seed: u64) -> bool {
        let has_label = |(name, values): (&Name, &Vec<Name>)| {
            client.labels.iter().any(|(own, value)| own == name && values.contains(value))
        };
        let has_address = |network: &AppNetworkV1| {
            let mut own = client.address.into_iter().chain(client.loopback);
            network.checked().is_some_and(|network| own.any(|own| network.contains(own)))
        };
        let is_on_node = |node: &Name| node.eq_ignore_ascii_case(&client.node);
        let is_in_share = |share: u16| {
            share >= Self::ALL_CLIENTS
                || client.position(seed).is_some_and(|at| at < u64::from(share))
        };
        // The hash costs most, so it comes last.
        self.labels.iter().all(has_label)
            && (self.apps.is_empty() || self.apps.contains(&client.app))
            && (self.nodes.is_empty() || self.nodes.iter().any(is_on_node))
            && (self.addresses.is_empty() || self.addresses.iter().any(has_address))
            && self.basis_points.is_none_or(is_in_share)
    }
}

impl AppNetworkV1 {
    fn single(address: IpAddr) -> Self {
        Self { address, bits: if address.is_ipv4() { 32 } else { 128 } }
    }

    /// Returns `None` if the prefix is longer than the address.
    pub(super) fn checked(&self) -> Option<IpNetwork> {
        IpNetwork::new(self.address, self.bits.into())
    }
}

impl FromStr for AppNetworkV1 {
    type Err = String;

    /// Parses an IP address, or a network in CIDR notation.
    fn from_str(text: &str) -> Result<Self, String> {
        let network = match text.split_once('/') {
            None => text.parse().ok().map(|address: IpAddr| Self::single(address.to_canonical())),
            Some((address, bits)) => {
                let parts = address.parse().ok().zip(bits.parse().ok());
                parts.map(|(address, bits)| Self { address, bits })
            }
        };
        network.filter(|network| network.checked().is_some()).ok_or_else(|| {
            format!("{text:?} is neither an IP address nor a network such as 10.0.0.0/8")
        })
    }
}

impl fmt::Display for AppNetworkV1 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::single(self.address) {
            write!(f, "{}", self.address)
        } else {
            write!(f, "{}/{}", self.address, self.bits)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEED: u64 = 7;

    fn rule(conditions: Vec<AppConditionV1>) -> AppRuleV1 {
        let (id, comment) = ("r1".into(), Name::default());
        AppRuleV1 { id, priority: 0, conditions, release: 2, seed: SEED, comment }
    }

    fn percent(percent: u16) -> AppConditionV1 {
        AppConditionV1 { basis_points: Some(percent * 100), ..Default::default() }
    }

    fn named(id: &str) -> AppClient {
        AppClient { id: id.into(), ..Default::default() }
    }

    fn at(address: IpAddr) -> AppClient {
        AppClient { address: Some(address), ..Default::default() }
    }

    #[test]
    fn a_client_must_match_all_parts_of_one_condition() {
        let all = AppConditionV1 {
            labels: [("ring".into(), vec!["a".into(), "b".into()])].into_iter().collect(),
            addresses: vec!["10.1.0.0/16".parse().expect("valid")],
            apps: vec!["web".into()],
            nodes: vec!["Node-1".into()],
            basis_points: Some(AppConditionV1::ALL_CLIENTS),
        };
        let batch = AppConditionV1 { apps: vec!["batch".into()], ..Default::default() };
        let rule = rule(vec![all, batch]);
        let client = || AppClient {
            id: Name::default(),
            app: "web".into(),
            labels: vec![("zone".into(), "a".into()), ("ring".into(), "b".into())],
            address: "::ffff:10.1.2.3".parse().ok(),
            node: "node-1".into(),
            loopback: None,
        };
        for (client, matches) in [
            (client(), true),
            (AppClient { app: "api".into(), ..client() }, false),
            (AppClient { labels: vec![("zone".into(), "a".into())], ..client() }, false),
            (AppClient { labels: vec![("ring".into(), "c".into())], ..client() }, false),
            (AppClient { address: "10.2.0.1".parse().ok(), ..client() }, false),
            (AppClient { address: None, ..client() }, false),
            (AppClient { node: "node-2".into(), ..client() }, false),
            (AppClient { app: "batch".into(), ..Default::default() }, true),
        ] {
            assert_eq!(rule.matches(&client), matches, "{client:?}");
        }
    }

    #[test]
    fn a_local_client_counts_with_its_agents_address_and_still_matches_its_own() {
        let matches = |client: &AppClient, address: &str| {
            let addresses = vec![address.parse().expect("valid")];
            rule(vec![AppConditionV1 { addresses, ..Default::default() }]).matches(client)
        };
        for (reported, peer, counted, matches_loopback) in [
            ("", "127.0.0.1", "10.0.0.1", true),
            ("", "::ffff:127.0.0.1", "10.0.0.1", true),
            ("", "::1", "10.0.0.1", false),
            ("", "", "10.0.0.1", false),
            ("", "10.0.0.2", "10.0.0.2", false),
            ("10.0.0.3", "127.0.0.1", "10.0.0.3", false),
            ("127.0.0.1", "10.0.0.2", "10.0.0.2", true),
            ("127.0.1.1", "127.0.0.1", "10.0.0.1", false),
        ] {
            let client = AppClient { address: reported.parse().ok(), ..Default::default() };
            let client = client.located(peer.parse().ok(), &"n1".into(), [10, 0, 0, 1].into());

            assert_eq!(client.address, counted.parse().ok(), "{reported} from {peer}");
            assert!(matches(&client, counted));
            assert_eq!(matches(&client, "127.0.0.1"), matches_loopback, "{reported} from {peer}");
        }
    }

    #[test]
    fn raising_the_percentage_removes_no_client_and_each_share_is_right() {
        let by_id: Vec<_> = (0..10_000).map(|n| named(&format!("instance-{n}"))).collect();
        let address = |n: u32| IpAddr::from((0x0a00_0000 + n).to_be_bytes());
        let by_address: Vec<_> = (0..10_000).map(|n| at(address(n))).collect();
        for clients in [by_id, by_address] {
            let mut before = vec![false; clients.len()];
            for share in [0, 5, 25, 100] {
                let rule = rule(vec![percent(share)]);
                let now: Vec<bool> = clients.iter().map(|client| rule.matches(client)).collect();
                assert!(before.iter().zip(&now).all(|(before, now)| *now || !*before), "{share} %");
                let count = now.iter().filter(|matches| **matches).count();
                let allowed = if matches!(share, 0 | 100) { 0 } else { 100 };
                assert!(count.abs_diff(usize::from(share) * 100) <= allowed, "{share} %: {count}");
                before = now;
            }
        }
    }

    #[test]
    fn positions_are_the_same_in_all_releases() {
        let mapped = "::ffff:10.0.0.1".parse().expect("valid");
        assert_eq!(named("i7").position(SEED), Some(3_760));
        assert_eq!(named("i7").position(SEED + 1), Some(1_116));
        assert_eq!(at([10, 0, 0, 1].into()).position(SEED), Some(9_820));
        assert_eq!(at(mapped).position(SEED), Some(9_820));
        assert!(!rule(vec![percent(99)]).matches(&AppClient::default()));
        assert!(rule(vec![percent(100)]).matches(&AppClient::default()));
    }

    #[test]
    fn addresses_and_networks_are_written_as_they_are_parsed() {
        for text in ["10.0.0.1", "10.0.0.0/8", "0.0.0.0/0", "fd00::1", "fd00::/32"] {
            assert_eq!(text.parse::<AppNetworkV1>().map(|it| it.to_string()).as_deref(), Ok(text));
        }
        for text in ["", "host", "10.0.0.0/33", "10.0.0.0/", "::/129", "10.0.0.0/8/8"] {
            assert!(text.parse::<AppNetworkV1>().is_err(), "{text}");
        }
    }
}
