//! Connects to the ports of the instances on blocked nodes.

use std::future::pending;
use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use model::backend::BoxFuture;
use model::instance::checker::{InstanceCheckKind, InstanceProber};
use rt::Clock;

use super::nodes::{BlockedNodes, PortProbe};

/// Maximum number of probes that run at once.
const RUNNING_MAX: usize = 128;

pub(in crate::leader) struct RunningProbes {
    prober: Option<Arc<dyn InstanceProber>>,
    running: FuturesUnordered<BoxFuture<'static, (PortProbe, bool)>>,
}

impl RunningProbes {
    pub(in crate::leader) fn new(prober: Option<Arc<dyn InstanceProber>>) -> Self {
        Self { prober, running: FuturesUnordered::new() }
    }

    /// Runs the probes that are due, and records their results. Never returns. Dropping the future
    /// keeps the running probes for the next call.
    pub(in crate::leader) async fn run(&mut self, nodes: &mut BlockedNodes, clock: &Clock) {
        let Some(prober) = &self.prober else { return pending().await };
        loop {
            // Looking for due probes visits all ports, so start many at a time.
            if self.running.len() <= RUNNING_MAX / 2 {
                for probe in nodes.start_probes(RUNNING_MAX - self.running.len(), clock.now()) {
                    self.running.push(Box::pin(connect(Arc::clone(prober), probe)));
                }
            }
            let Some((probe, has_connected)) = self.running.next().await else {
                return pending().await;
            };
            nodes.on_result(&probe, has_connected, clock.now());
        }
    }
}

async fn connect(prober: Arc<dyn InstanceProber>, probe: PortProbe) -> (PortProbe, bool) {
    let result =
        prober.probe(&InstanceCheckKind::Tcp, &probe.address.host, probe.address.port).await;
    (probe, result.is_ok())
}
