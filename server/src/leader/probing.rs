//! Tests from the leader whether ports accept connections.

use std::future::pending;
use std::net::IpAddr;
use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use model::Name;
use model::backend::BoxFuture;
use model::instance::checker::{InstanceProber, PortState};
use model::text::network::ip_address;
use rt::Clock;
use tokio::time::Instant;

/// Maximum number of probes of one schedule that run at once.
const RUNNING_MAX: usize = 128;

/// The running probes of one [`ProbeSchedule`].
pub(super) struct RunningProbes<S: ProbeSchedule> {
    prober: Option<Arc<dyn InstanceProber>>,
    running: FuturesUnordered<BoxFuture<'static, (PortProbe<S::Target>, PortState)>>,
}

/// Decides which ports are probed, and uses the results.
pub(super) trait ProbeSchedule {
    /// Identifies the node or the instance that has a port.
    type Target: Send + 'static;

    /// Returns up to `limit` probes that are due, and marks them as running.
    fn start_probes(&mut self, limit: usize, now: Instant) -> Vec<PortProbe<Self::Target>>;

    fn on_result(&mut self, probe: &PortProbe<Self::Target>, port: PortState, now: Instant);
}

/// One connection that the leader must try.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PortProbe<T> {
    pub(super) target: T,
    pub(super) address: PortAddress,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PortAddress {
    pub(super) host: Name,
    pub(super) port: u16,
}

/// The addresses of clients that a leader can probe. A loopback address of another machine would lead to
/// the leader's own, and a leader on a loopback address must send nothing to the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProbeRange {
    /// The leader has no prober.
    Nothing,
    Loopback,
    Network,
}

impl<S: ProbeSchedule> RunningProbes<S> {
    pub(super) fn new(prober: Option<Arc<dyn InstanceProber>>) -> Self {
        Self { prober, running: FuturesUnordered::new() }
    }

    /// Runs the probes that are due, and records their results. Returns after the last result, and never
    /// if there is none. Dropping the future keeps the running probes for the next call.
    pub(super) async fn run(&mut self, schedule: &mut S, clock: &Clock) {
        let Some(prober) = &self.prober else { return pending().await };
        let mut has_results = false;
        loop {
            // Looking for due probes visits all ports, so start many at a time.
            if self.running.len() <= RUNNING_MAX / 2 {
                for probe in schedule.start_probes(RUNNING_MAX - self.running.len(), clock.now()) {
                    self.running.push(Box::pin(connect(Arc::clone(prober), probe)));
                }
            }
            let Some((probe, port)) = self.running.next().await else { break };
            schedule.on_result(&probe, port, clock.now());
            has_results = true;
        }
        if !has_results {
            pending().await
        }
    }
}

impl ProbeRange {
    /// Returns the range of a leader with this address.
    pub(super) fn of_leader(address: IpAddr) -> Self {
        if address.to_canonical().is_loopback() { Self::Loopback } else { Self::Network }
    }

    pub(super) fn has(self, address: &PortAddress) -> bool {
        let host = &address.host;
        let is_loopback = match ip_address(host).map(|ip| ip.to_canonical()) {
            Some(ip) => ip.is_loopback() || ip.is_unspecified(),
            None => host.is_empty() || host.eq_ignore_ascii_case("localhost"),
        };
        address.port != 0 && self == if is_loopback { Self::Loopback } else { Self::Network }
    }
}

async fn connect<T>(
    prober: Arc<dyn InstanceProber>,
    probe: PortProbe<T>,
) -> (PortProbe<T>, PortState) {
    let port = prober.connect(&probe.address.host, probe.address.port).await;
    (probe, port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leader_on_loopback_probes_loopback_and_it_probes_nothing_else() {
        let on_loopback = ProbeRange::of_leader([127, 0, 0, 2].into());
        let on_network = ProbeRange::of_leader([10, 0, 0, 2].into());
        let probed_by = |host: &str, port| {
            let address = PortAddress { host: host.into(), port };
            [on_loopback, on_network, ProbeRange::Nothing].map(|range| range.has(&address))
        };

        for host in ["127.1.2.3", "::1", "[::1]", "::ffff:127.0.0.1", "0.0.0.0", "LocalHost", ""] {
            assert_eq!(probed_by(host, 80), [true, false, false], "{host}");
        }
        for host in ["10.0.0.1", "fd00::1", "orders.example"] {
            assert_eq!(probed_by(host, 80), [false, true, false], "{host}");
        }
        assert_eq!(probed_by("10.0.0.1", 0), [false; 3]);
    }
}
