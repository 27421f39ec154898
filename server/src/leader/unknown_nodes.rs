//! Follows the catalog nodes that gossip does not know (no I/O). That is so for a node that has died
//! before all others have restarted. The leader tests whether its agent accepts connections.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use model::gossip::members::Member;
use model::row::NodeV1;
use tokio::time::Instant;

use super::probing::{PortAddress, PortProbe, ProbeSchedule};

/// Time after which the health check of an unknown node becomes critical.
pub(super) const UNKNOWN_CRITICAL_AFTER: Duration = Duration::from_secs(60);
/// The same for an agent that does not answer the leader either.
pub(super) const SILENT_CRITICAL_AFTER: Duration = Duration::from_secs(8);
/// The times after which an agent is probed, unless it has accepted a connection. It is silent if all
/// these probes fail.
pub(super) const PROBE_TIMES: [Duration; 2] = [Duration::from_secs(4), Duration::from_secs(7)];
/// Time between two looks at a node whose probes are late.
const RESULT_PAUSE: Duration = Duration::from_secs(1);

/// The unknown nodes, by their names in lower case.
#[derive(Debug, Default)]
pub(super) struct UnknownNodes(pub(super) BTreeMap<String, UnknownNode>);

#[derive(Debug)]
pub(super) struct UnknownNode {
    pub(super) since: Instant,
    /// Whether gossip knew the node in the previous pass. If so, gossip has deliberately removed
    /// the node since then, and the leader deregisters it at once.
    pub(super) reaped: bool,
    /// Where its agent would listen for gossip. `None` if that is not known.
    address: Option<PortAddress>,
    started_probes: usize,
    failed_probes: usize,
    is_listening: bool,
}

impl UnknownNodes {
    /// Returns the next time after `now` at which a probe is due, or a node may become critical.
    pub(super) fn next_end(&self, now: Instant) -> Option<Instant> {
        let ends = |node: &UnknownNode| {
            let is_probed = node.address.is_some() && !node.is_listening && !node.is_silent();
            let is_late = is_probed
                && now >= node.since + SILENT_CRITICAL_AFTER
                && !node.has_failed(false, now);
            let verdicts =
                [SILENT_CRITICAL_AFTER, UNKNOWN_CRITICAL_AFTER].map(|it| node.since + it);
            let probes =
                PROBE_TIMES.map(|it| node.since + it).into_iter().filter(move |_| is_probed);
            probes.chain(verdicts).chain(is_late.then(|| now + RESULT_PAUSE))
        };
        self.0.values().flat_map(ends).filter(|end| *end > now).min()
    }
}

impl ProbeSchedule for UnknownNodes {
    type Target = String;

    fn start_probes(&mut self, limit: usize, now: Instant) -> Vec<PortProbe<String>> {
        let start = |(name, node): (&String, &mut UnknownNode)| {
            let is_due = now >= node.since + *PROBE_TIMES.get(node.started_probes)?;
            let address = node.address.clone().filter(|_| is_due && !node.is_listening)?;
            node.started_probes += 1;
            Some(PortProbe { target: name.clone(), address })
        };
        self.0.iter_mut().filter_map(start).take(limit).collect()
    }

    fn on_result(&mut self, probe: &PortProbe<String>, has_connected: bool, _: Instant) {
        if let Some(node) = self.0.get_mut(&probe.target) {
            node.is_listening |= has_connected;
            node.failed_probes += usize::from(!has_connected);
        }
    }
}

impl UnknownNode {
    pub(super) fn new(since: Instant, reaped: bool) -> Self {
        Self {
            since,
            reaped,
            address: None,
            started_probes: 0,
            failed_probes: 0,
            is_listening: false,
        }
    }

    /// Sets the address of the node's agent from its row and from the [`typical_address`].
    pub(super) fn locate(&mut self, row: &NodeV1, typical: Option<SocketAddr>) {
        let could_be_member = |member: &SocketAddr| {
            row.address
                .parse()
                .is_ok_and(|ip: IpAddr| ip.is_loopback() == member.ip().is_loopback())
        };
        let port = typical.filter(could_be_member).map(|it| it.port());
        self.address = port.map(|port| PortAddress { host: row.address.clone(), port });
    }

    /// Whether the node's health check must be critical. Raft knows of a silent server also if the
    /// port of its gossip is not known.
    pub(super) fn has_failed(&self, is_silent_server: bool, now: Instant) -> bool {
        let is_silent = is_silent_server || self.is_silent();
        now >= self.since + if is_silent { SILENT_CRITICAL_AFTER } else { UNKNOWN_CRITICAL_AFTER }
    }

    fn is_silent(&self) -> bool {
        self.failed_probes >= PROBE_TIMES.len()
    }
}

/// Returns the address of one member, if all use the same port. The catalog lacks the ports of its nodes.
pub(super) fn typical_address(members: &[&Member]) -> Option<SocketAddr> {
    let first = members.first()?.address;
    members.iter().all(|member| member.address.port() == first.port()).then_some(first)
}
