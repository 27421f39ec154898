//! Decides which packets are lost or late.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// Most bytes that pass a link with a wrong MTU at once.
const SMALL_BYTES_MAX: usize = 1_400;
const SLOW_LINK_DELAY: Duration = Duration::from_millis(300);

/// The faults of the network. Each pair consists of a sender and a receiver.
#[derive(Debug, Default)]
pub(in crate::outage) struct Firewall {
    /// Machines that neither send nor receive.
    pub(in crate::outage) off: BTreeSet<IpAddr>,
    /// Addresses of ended programs, at which no new connection arrives. Open ones can still be closed.
    pub(in crate::outage) vacant: BTreeSet<IpAddr>,
    /// Directions in which all packets are lost.
    pub(in crate::outage) cut: BTreeSet<(IpAddr, IpAddr)>,
    /// Directions in which only the packets of open connections arrive.
    pub(in crate::outage) filtered: BTreeSet<(IpAddr, IpAddr)>,
    /// Directions in which the large packets of TCP are lost.
    pub(in crate::outage) narrow: BTreeSet<(IpAddr, IpAddr)>,
    /// Directions in which packets are late.
    pub(in crate::outage) slow: BTreeSet<(IpAddr, IpAddr)>,
    /// Machines that lose all packets of TCP, except those of one port.
    pub(in crate::outage) fenced: BTreeMap<IpAddr, Option<u16>>,
}

impl Firewall {
    /// Ends all faults. Machines that are off, and vacant addresses, stay so.
    pub(in crate::outage) fn heal(&mut self) {
        *self =
            Self { off: take(&mut self.off), vacant: take(&mut self.vacant), ..Self::default() };
    }

    /// Lets an address answer again, because a new program has it.
    pub(in crate::outage) fn occupy(&mut self, ip: IpAddr) {
        self.off.remove(&ip);
        self.vacant.remove(&ip);
    }

    /// Silences an address, and moves the faults of its links to the new one.
    pub(in crate::outage) fn readdress(&mut self, old: IpAddr, new: IpAddr) {
        self.off.insert(old);

        let moved = |ip| if ip == old { new } else { ip };
        for links in [&mut self.cut, &mut self.filtered, &mut self.narrow, &mut self.slow] {
            *links = links.iter().map(|(from, to)| (moved(*from), moved(*to))).collect();
        }
    }

    /// Returns the time that a packet needs in addition to its usual latency.
    pub(super) fn delay(&self, from: IpAddr, to: IpAddr) -> Duration {
        if self.slow.contains(&(from, to)) { SLOW_LINK_DELAY } else { Duration::ZERO }
    }

    /// Whether this many bytes of TCP are lost because of their ports or their size.
    pub(super) fn drops_segment(&self, from: SocketAddr, to: SocketAddr, bytes: usize) -> bool {
        let is_fenced = |end: SocketAddr| {
            self.fenced.get(&end.ip()).is_some_and(|open| *open != Some(end.port()))
        };
        let is_too_large = bytes > SMALL_BYTES_MAX && self.narrow.contains(&(from.ip(), to.ip()));
        is_fenced(from) || is_fenced(to) || is_too_large
    }

    /// Whether a packet of an open connection arrives.
    pub(super) fn passes(&self, from: IpAddr, to: IpAddr) -> bool {
        !(self.off.contains(&from) || self.off.contains(&to) || self.cut.contains(&(from, to)))
    }

    /// Whether a datagram or the first packet of a connection arrives.
    pub(super) fn admits(&self, from: IpAddr, to: IpAddr) -> bool {
        self.passes(from, to) && !self.filtered.contains(&(from, to)) && !self.vacant.contains(&to)
    }
}
