//! Decides from the probes of an instance's port whether the instance is in use (no I/O).

use std::time::Duration;

use model::Name;
use model::row::{NodeV1, ServiceV1};
use model::text::network::ip_address;
use tokio::time::Instant;

use crate::leader::probing::PortAddress;

/// Time between the end of a probe and the next one.
const PAUSE: Duration = Duration::from_secs(1);
/// Number of equal results in a row that change an earlier decision.
const RESULTS_NEEDED: u8 = 3;
/// How long an instance stays in use while it waits for its first probe. It exceeds the time limit
/// of a probe, so it only ends if many are waiting.
pub(super) const UNPROBED_MAX: Duration = Duration::from_secs(5);

impl PortAddress {
    /// Returns the address to which callers of an instance connect.
    ///
    /// Returns `None` if a connection from the leader would prove nothing: the instance has no
    /// port, or its address would lead to the leader's own machine.
    pub(super) fn of(service: &ServiceV1, node: &NodeV1) -> Option<Self> {
        let is_local = |host: &str| {
            let ip = ip_address(host).map(|ip| ip.to_canonical());
            ip.map_or(host.eq_ignore_ascii_case("localhost"), |ip| {
                ip.is_loopback() || ip.is_unspecified()
            })
        };
        let host = if service.address.is_empty() { &node.address } else { &service.address };
        let is_useful = service.port != 0 && (!is_local(host) || is_local(&node.address));
        is_useful.then(|| Self { host: Name::clone(host), port: service.port })
    }
}

#[derive(Debug)]
pub(super) struct WatchedPort {
    pub(super) address: PortAddress,
    /// When the next probe is due. `None` while one runs.
    pub(super) due: Option<Instant>,
    is_reachable: bool,
    /// Until the first result: the time up to which `is_reachable` is assumed.
    assumed_until: Option<Instant>,
    /// Number of results in a row that contradict `is_reachable`.
    contradictions: u8,
}

impl WatchedPort {
    /// `is_in_use` says whether callers get the instance now. That stays so until the first result.
    pub(super) fn new(address: PortAddress, is_in_use: bool, now: Instant) -> Self {
        let assumed_until = Some(now + UNPROBED_MAX);
        Self { address, due: Some(now), is_reachable: is_in_use, assumed_until, contradictions: 0 }
    }

    pub(super) fn is_reachable(&self, now: Instant) -> bool {
        self.is_reachable && self.assumed_until.is_none_or(|end| now < end)
    }

    pub(super) fn on_result(&mut self, has_connected: bool, now: Instant) {
        self.due = Some(now + PAUSE);
        self.contradictions += 1;
        let is_first = self.assumed_until.take().is_some();
        if is_first || has_connected == self.is_reachable || self.contradictions >= RESULTS_NEEDED {
            (self.is_reachable, self.contradictions) = (has_connected, 0);
        }
    }
}
