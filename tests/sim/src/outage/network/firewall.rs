//! Decides which packets are lost.

use std::collections::BTreeSet;
use std::net::IpAddr;

/// The faults of the network. Each pair consists of a sender and a receiver.
#[derive(Debug, Default)]
pub(in crate::outage) struct Firewall {
    /// Machines that neither send nor receive.
    pub(in crate::outage) off: BTreeSet<IpAddr>,
    /// Directions in which all packets are lost.
    pub(in crate::outage) cut: BTreeSet<(IpAddr, IpAddr)>,
    /// Directions in which only the packets of open connections arrive.
    pub(in crate::outage) filtered: BTreeSet<(IpAddr, IpAddr)>,
}

impl Firewall {
    /// Whether a packet of an open connection arrives.
    pub(super) fn passes(&self, from: IpAddr, to: IpAddr) -> bool {
        !(self.off.contains(&from) || self.off.contains(&to) || self.cut.contains(&(from, to)))
    }

    /// Whether a datagram or the first packet of a connection arrives.
    pub(super) fn admits(&self, from: IpAddr, to: IpAddr) -> bool {
        self.passes(from, to) && !self.filtered.contains(&(from, to))
    }
}
