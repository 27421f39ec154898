//! Decides which addresses the machine has lost, and whether the agent may move to others (no I/O).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use template::InterfaceAddress;
use tokio::time::Instant;

/// How long an address must be missing before the agent moves. A renewal of DHCP or a restart of the
/// network takes less. This is also the time between two attempts.
const MOVE_AFTER: Duration = Duration::from_secs(30);
/// How long the other addresses of the interface must be unchanged. No socket can use a new IPv6 address
/// until the detection of duplicates has ended, which takes up to 2 s (RFC 4862 §5.4).
const SETTLED_AFTER: Duration = Duration::from_secs(3);

/// What the agent uses an address for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AddressUse {
    /// Members of the datacenter reach the agent there.
    Gossip,
    /// Any other socket listens there.
    Listener,
    /// It is only told to others.
    Advertised,
}

/// The addresses in the settings of an agent.
pub(super) type UsedAddresses = BTreeSet<(AddressUse, IpAddr)>;

/// Follows the addresses that the agent uses. One that the machine never had, as behind NAT, is never lost.
#[derive(Debug, Default)]
pub(super) struct AddressWatch {
    used: UsedAddresses,
    /// The addresses that the agent uses or has used, from the time at which the machine had them.
    known: BTreeMap<IpAddr, KnownAddress>,
    /// The addresses to which the agent might move, and the time of the next attempt.
    candidates: Option<(Vec<InterfaceAddress>, Instant)>,
}

#[derive(Debug)]
struct KnownAddress {
    interface: String,
    missing_since: Option<Instant>,
}

/// An address that the agent uses, and that the machine no longer has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LostAddress {
    pub(super) ip: IpAddr,
    pub(super) interface: String,
    pub(super) used_for: AddressUse,
    since: Instant,
}

impl AddressWatch {
    /// Sets the addresses of the agent, at its start or after a move.
    pub(super) fn set_used(&mut self, used: UsedAddresses) {
        // Only the addresses before the last move are remembered.
        self.known.retain(|ip, _| self.used.iter().any(|(_, it)| it == ip));
        self.used = used;
        self.candidates = None;
    }

    /// Whether the agent uses any address that a machine can lose.
    pub(super) fn is_needed(&self) -> bool {
        self.used.iter().any(|(_, ip)| !ip.is_loopback() && !ip.is_unspecified())
    }

    /// Records the addresses that the machine has now.
    pub(super) fn on_look(&mut self, present: &[InterfaceAddress], now: Instant) {
        for known in self.known.values_mut() {
            known.missing_since.get_or_insert(now);
        }

        for InterfaceAddress { ip, name, .. } in present {
            if self.known.contains_key(ip) || self.used.iter().any(|(_, it)| it == ip) {
                let known = KnownAddress { interface: name.clone(), missing_since: None };
                self.known.insert(*ip, known);
            }
        }
    }

    /// Returns the lost addresses, first those of gossip. An address is listed for each of its uses.
    pub(super) fn lost(&self) -> Vec<LostAddress> {
        let lost = |&(used_for, ip): &(AddressUse, IpAddr)| {
            let known = self.known.get(&ip)?;
            let since = known.missing_since?;
            Some(LostAddress { ip, interface: known.interface.clone(), used_for, since })
        };
        self.used.iter().filter_map(lost).collect()
    }

    /// Returns the lost addresses, and those that the agent has moved away from, unless they are back.
    pub(super) fn missing(&self) -> impl Iterator<Item = IpAddr> {
        self.known.iter().filter(|(_, known)| known.missing_since.is_some()).map(|(ip, _)| *ip)
    }

    /// Returns the addresses with which to evaluate the settings again, if an attempt to move is due.
    ///
    /// Only the interfaces that have lost an address differ from `at_start`, so that a bridge or a tunnel
    /// that has appeared since then has no influence.
    pub(super) fn due_move(
        &mut self,
        at_start: &[InterfaceAddress],
        present: &[InterfaceAddress],
        now: Instant,
    ) -> Option<Vec<InterfaceAddress>> {
        let lost = self.lost();
        let Some(since) = lost.iter().map(|it| it.since).min() else {
            self.candidates = None;
            return None;
        };

        let has_lost =
            |address: &&InterfaceAddress| lost.iter().any(|it| it.interface == address.name);
        let unchanged = at_start.iter().filter(|it| !has_lost(it));
        let current = present.iter().filter(has_lost).filter(|it| !is_self_assigned(it.ip));
        let candidates: Vec<InterfaceAddress> = unchanged.chain(current).cloned().collect();

        let earlier = self.candidates.take().filter(|(earlier, _)| *earlier == candidates);
        let due = earlier.map_or(now + SETTLED_AFTER, |(_, due)| due).max(since + MOVE_AFTER);
        let is_due = now >= due;
        self.candidates = Some((candidates.clone(), if is_due { now + MOVE_AFTER } else { due }));
        is_due.then_some(candidates)
    }

    /// Checks that these addresses of new settings replace lost ones by others of the same interface, and
    /// that the agent could listen on them. The error says why it must wait.
    pub(super) fn check_move(
        &self,
        new: &UsedAddresses,
        present: &[InterfaceAddress],
    ) -> Result<(), String> {
        let lost = self.lost();
        let is_kept = |it: &&LostAddress| new.contains(&(it.used_for, it.ip));
        let is_needed =
            |it: &&LostAddress| it.used_for != AddressUse::Advertised || *new == self.used;
        if let Some(kept) = lost.iter().filter(is_kept).find(is_needed) {
            return Err(format!("its settings name {}", kept.ip));
        }

        for (used_for, ip) in new.difference(&self.used) {
            let is_on = |name: &str| present.iter().any(|it| it.ip == *ip && it.name == name);
            if !lost.iter().any(|it| it.used_for == *used_for && is_on(&it.interface)) {
                return Err(format!(
                    "its settings now lead to {ip}, which is on another interface"
                ));
            }
        }

        if new.is_subset(&self.used) {
            return Err("the interface has no other address that its settings allow".to_owned());
        }
        Ok(())
    }
}

/// Whether a machine gives itself such an address when DHCP does not answer (RFC 3927), or always has one.
fn is_self_assigned(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::AddressUse::{Advertised, Gossip, Listener};
    use super::*;

    /// Reads addresses such as `eth0=10.0.0.1`.
    fn machine(text: &str) -> Vec<InterfaceAddress> {
        let address = |pair: &str| {
            let (name, ip) = pair.split_once('=').expect("a pair");
            let ip = ip.parse().expect("an address");
            InterfaceAddress { name: name.into(), ip, bits: 24, flags: 0, default: false }
        };
        text.split_whitespace().map(address).collect()
    }

    fn used(addresses: &[(AddressUse, &str)]) -> UsedAddresses {
        addresses.iter().map(|(used_for, ip)| (*used_for, ip.parse().expect(ip))).collect()
    }

    fn watching(addresses: &[(AddressUse, &str)], looks: &[&str]) -> AddressWatch {
        let mut watch = AddressWatch::default();
        watch.set_used(used(addresses));
        looks.iter().for_each(|text| watch.on_look(&machine(text), Instant::now()));
        watch
    }

    #[test]
    fn only_an_address_that_the_machine_had_is_lost() {
        for (looks, is_lost) in [
            (&["eth0=10.0.0.2", "eth0=10.0.0.3", ""][..], false),
            (&["eth0=10.0.0.1", "eth0=10.0.0.3"], true),
            (&["", "eth0=10.0.0.1", ""], true),
            (&["eth0=10.0.0.1", "", "eth0=10.0.0.1"], false),
            (&["eth0=10.0.0.1", "br0=10.0.0.1"], false),
        ] {
            let watch = watching(&[(Gossip, "10.0.0.1")], looks);
            assert_eq!(!watch.lost().is_empty(), is_lost, "{looks:?}");
        }
    }

    #[test]
    fn move_is_due_after_30_seconds_without_the_address_once_the_interface_has_settled() {
        let at_start = machine("eth0=10.0.0.1 eth1=192.0.2.1");
        let mut watch = watching(&[(Gossip, "10.0.0.1")], &["eth0=10.0.0.1"]);
        let start = Instant::now();

        let mut attempts = Vec::new();
        for second in 0..100 {
            let present = machine(match second {
                10 => "eth0=10.0.0.1",
                ..50 => "eth0=169.254.0.7 docker0=172.17.0.1",
                _ => "eth0=10.0.0.2 docker0=172.17.0.1",
            });
            let now = start + Duration::from_secs(second);
            watch.on_look(&present, now);
            attempts.extend(watch.due_move(&at_start, &present, now).map(|found| (second, found)));
        }

        let moved = machine("eth1=192.0.2.1 eth0=10.0.0.2");
        assert_eq!(attempts, [(41, machine("eth1=192.0.2.1")), (53, moved.clone()), (83, moved)]);
    }

    #[test]
    fn move_stays_on_the_interface_and_leaves_no_socket_on_a_lost_address() {
        let before = "eth0=10.0.0.1 eth0=fd00::1 eth1=10.1.0.1";
        let after = "eth0=10.0.0.2 eth1=10.1.0.1 lo=127.0.0.1";
        let old = (Gossip, "10.0.0.1");
        let new = (Gossip, "10.0.0.2");
        for (from, to, wanted) in [
            (&[old][..], &[new][..], ""),
            (&[old], &[old], "name 10.0.0.1"),
            (&[old], &[(Gossip, "10.1.0.1")], "another interface"),
            (&[old], &[(Gossip, "127.0.0.1")], "another interface"),
            (&[old, (Gossip, "198.51.100.1")], &[new, (Gossip, "198.51.100.1")], ""),
            (&[old, (Listener, "10.0.0.1")], &[new, (Listener, "10.0.0.1")], "name 10.0.0.1"),
            (&[old, (Advertised, "fd00::1")], &[new, (Advertised, "fd00::1")], ""),
            (&[(Advertised, "fd00::1")], &[(Advertised, "fd00::1")], "name fd00::1"),
            (&[(Listener, "10.0.0.1")], &[], "no other address"),
        ] {
            let result = watching(from, &[before, after]).check_move(&used(to), &machine(after));
            let reason = result.err().unwrap_or_default();
            assert!(
                reason.contains(wanted) && reason.is_empty() == wanted.is_empty(),
                "{to:?}: {reason}"
            );
        }
    }

    #[test]
    fn move_forgets_neither_the_old_address_nor_another_lost_one() {
        let second = (Advertised, "fd00::1");
        let looks = ["eth0=10.0.0.1 eth0=fd00::1", "eth0=10.0.0.2"];
        let mut watch = watching(&[(Gossip, "10.0.0.1"), second], &looks);

        watch.set_used(used(&[(Gossip, "10.0.0.2"), second]));
        watch.on_look(&machine("eth0=10.0.0.2"), Instant::now());

        assert_eq!(
            Vec::from_iter(watch.missing().map(|ip| ip.to_string())),
            ["10.0.0.1", "fd00::1"]
        );
        assert_eq!(Vec::from_iter(watch.lost().iter().map(|it| it.ip.to_string())), ["fd00::1"]);
    }
}
