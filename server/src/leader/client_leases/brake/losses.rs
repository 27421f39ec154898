//! Counts for each service how many of its instances have silent ports (no I/O).

use std::collections::BTreeMap;

use model::Name;
use model::instance::checker::PortState;

use super::context::BrakeContext;
use super::late_clients::LateClient;
use super::trigger::KEPT_MAX_MS;

/// The services with late clients. Empty while the brake does not hold.
#[derive(Debug, Default)]
pub(super) struct ServiceLosses(BTreeMap<Name, InstanceCounts>);

/// Numbers of instances of one service.
#[derive(Debug, Default)]
struct InstanceCounts {
    /// All that it had before the brake has let any of them leave.
    size: usize,
    /// Those whose ports have been silent. It does not fall when their clients return, because the last
    /// ones to return would then be removed.
    silent: usize,
    /// Those that wait for their first probe.
    unprobed: usize,
    /// When these numbers are forgotten, so that a long brake does not collect names without end.
    end_ms: u64,
}

impl ServiceLosses {
    pub(super) fn add(&mut self, at: BrakeContext<'_>, client: &LateClient) {
        for instance in &client.instances {
            let counts = self.0.entry(Name::clone(&instance.service)).or_insert_with(|| {
                let size = at.state.instances(at.namespace, &instance.service).len();
                InstanceCounts { size, ..InstanceCounts::default() }
            });
            counts.unprobed += usize::from(client.port.is_none());
            counts.silent += usize::from(client.was_silent);
            counts.end_ms = at.now_ms + 2 * KEPT_MAX_MS;
        }
    }

    /// Records the result of a probe, which `client` does not have yet.
    pub(super) fn on_probe(&mut self, client: &LateClient, port: PortState) {
        self.end_first_probe(client);
        if port == PortState::Silent && !client.was_silent {
            self.change(client, |counts| counts.silent += 1);
        }
    }

    /// Lets the services of a client no longer wait for its first probe.
    pub(super) fn end_first_probe(&mut self, client: &LateClient) {
        if client.port.is_none() {
            self.change(client, |counts| counts.unprobed = counts.unprobed.saturating_sub(1));
        }
    }

    pub(super) fn forget_old(&mut self, now_ms: u64) {
        self.0.retain(|_, counts| now_ms < counts.end_ms);
    }

    /// Whether over half of a service's instances have silent ports, or may turn out to have them.
    pub(super) fn are_most_silent(&self, service: &Name) -> bool {
        self.0.get(service).is_some_and(|it| (it.silent + it.unprobed) * 2 > it.size)
    }

    fn change(&mut self, client: &LateClient, change: fn(&mut InstanceCounts)) {
        for instance in &client.instances {
            if let Some(counts) = self.0.get_mut(&instance.service) {
                change(counts);
            }
        }
    }
}
