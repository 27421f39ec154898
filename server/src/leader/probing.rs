//! Tests from the leader whether ports accept connections.

use std::future::pending;
use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use model::Name;
use model::backend::BoxFuture;
use model::instance::checker::{InstanceCheckKind, InstanceProber};
use rt::Clock;
use tokio::time::Instant;

/// Maximum number of probes of one schedule that run at once.
const RUNNING_MAX: usize = 128;

/// The running probes of one [`ProbeSchedule`].
pub(super) struct RunningProbes<S: ProbeSchedule> {
    prober: Option<Arc<dyn InstanceProber>>,
    running: FuturesUnordered<BoxFuture<'static, (PortProbe<S::Target>, bool)>>,
}

/// Decides which ports are probed, and uses the results.
pub(super) trait ProbeSchedule {
    /// Identifies the node or the instance that has a port.
    type Target: Send + 'static;

    /// Returns up to `limit` probes that are due, and marks them as running.
    fn start_probes(&mut self, limit: usize, now: Instant) -> Vec<PortProbe<Self::Target>>;

    fn on_result(&mut self, probe: &PortProbe<Self::Target>, has_connected: bool, now: Instant);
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
            let Some((probe, has_connected)) = self.running.next().await else { break };
            schedule.on_result(&probe, has_connected, clock.now());
            has_results = true;
        }
        if !has_results {
            pending().await
        }
    }
}

async fn connect<T>(prober: Arc<dyn InstanceProber>, probe: PortProbe<T>) -> (PortProbe<T>, bool) {
    let result =
        prober.probe(&InstanceCheckKind::Tcp, &probe.address.host, probe.address.port).await;
    (probe, result.is_ok())
}
