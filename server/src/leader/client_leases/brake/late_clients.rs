//! The late clients whose ports the leader probes, and the queue of these probes (no I/O).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use model::Name;
use model::instance::checker::PortState;
use model::row::LeaseKeyV1;
use state::ClientTablesReader;

use super::context::BrakeContext;
use crate::leader::client_leases::lease_timer::LeaseTimer;
use crate::leader::probing::PortAddress;

/// Time between two probes of a port, in milliseconds.
const PROBE_GAP_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(super) struct LateClients {
    by_key: BTreeMap<LeaseKeyV1, LateClient>,
    /// The clients without a running probe, by [`LateClient::probe_ms`].
    probes: BTreeSet<(u64, LeaseKeyV1)>,
}

/// A client is one program, so the port of its first instance stands for all of them.
#[derive(Debug)]
pub(super) struct LateClient {
    pub(super) address: PortAddress,
    /// Whether all its instances have that host.
    pub(super) has_one_host: bool,
    pub(super) instances: Vec<LateInstance>,
    /// `None` until the first probe has ended.
    pub(super) port: Option<PortState>,
    /// Whether any probe has found its port silent.
    pub(super) was_silent: bool,
    /// Since when a heard client has had its address and port for a service of another name.
    pub(super) reused_since_ms: Option<u64>,
    /// When its next probe is due.
    probe_ms: u64,
    /// When its lease runs out, if its connection has closed.
    closed_end_ms: Option<u64>,
}

#[derive(Debug)]
pub(super) struct LateInstance {
    pub(super) service: Name,
    /// Since when that service has had a heard instance that callers may use.
    pub(super) heard_since_ms: Option<u64>,
}

impl LateClients {
    pub(super) fn get(&self, key: LeaseKeyV1) -> Option<&LateClient> {
        self.by_key.get(&key)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (LeaseKeyV1, &mut LateClient)> {
        self.by_key.iter_mut().map(|(key, client)| (*key, client))
    }

    /// Returns the clients with higher keys than `key`, or all.
    pub(super) fn after_mut(
        &mut self,
        key: Option<LeaseKeyV1>,
    ) -> impl Iterator<Item = (LeaseKeyV1, &mut LateClient)> {
        let start = key.map_or(Bound::Unbounded, Bound::Excluded);
        self.by_key.range_mut((start, Bound::Unbounded)).map(|(key, client)| (*key, client))
    }

    /// Begins to probe the port of a client, and returns that client. `None` if the probes have begun
    /// already, or if it has no port that this leader can probe.
    pub(super) fn add(
        &mut self,
        at: BrakeContext<'_>,
        key: LeaseKeyV1,
        timer: &LeaseTimer,
    ) -> Option<&LateClient> {
        if self.by_key.contains_key(&key) {
            return None;
        }
        let rows = || at.tables().instances_of(key);
        let mut addresses =
            rows().map(|row| PortAddress { host: Name::clone(&row.address), port: row.port });
        let address = addresses.find(|address| at.range.has(address))?;

        let instances = rows()
            .map(|row| LateInstance { service: Name::clone(&row.name), heard_since_ms: None });
        let client = LateClient {
            address,
            has_one_host: has_one_host(at.tables(), key),
            instances: instances.collect(),
            port: None,
            was_silent: false,
            reused_since_ms: None,
            // First probes go before repeated ones.
            probe_ms: 0,
            closed_end_ms: timer.closed_ms.map(|_| timer.deadline_ms),
        };
        self.probes.insert((client.probe_ms, key));
        Some(self.by_key.entry(key).or_insert(client))
    }

    /// Removes the clients for which `stays` is false, and returns them.
    pub(super) fn remove_unless(&mut self, stays: impl Fn(LeaseKeyV1) -> bool) -> Vec<LateClient> {
        let mut removed = Vec::new();
        for (key, client) in self.by_key.extract_if(.., |key, _| !stays(*key)) {
            self.probes.remove(&(client.probe_ms, key));
            removed.push(client);
        }
        removed
    }

    /// Returns the next port whose probe is due, and takes that probe for running.
    pub(super) fn start_probe(&mut self, now_ms: u64) -> Option<(LeaseKeyV1, PortAddress)> {
        self.probes.first().filter(|(due_ms, _)| *due_ms <= now_ms)?;
        let (_, key) = self.probes.pop_first()?;
        Some((key, self.by_key.get(&key)?.address.clone()))
    }

    /// Records the result of a probe, and schedules the next one.
    pub(super) fn on_probe(&mut self, key: LeaseKeyV1, port: PortState, now_ms: u64) {
        let Some(client) = self.by_key.get_mut(&key) else { return };
        client.port = Some(port);
        client.was_silent |= port == PortState::Silent;

        // A program that is stopping may close its port a moment after its connection.
        let closed_end_ms = client.closed_end_ms.filter(|end_ms| now_ms < *end_ms);
        let early_ms = closed_end_ms.filter(|_| port == PortState::Accepting);

        // The client may have returned and become late again while this probe ran.
        self.probes.remove(&(client.probe_ms, key));
        client.probe_ms = early_ms.unwrap_or(now_ms + PROBE_GAP_MS);
        self.probes.insert((client.probe_ms, key));
    }
}

/// Whether all instances of a lease have the same address. Those of a sync belong to many programs.
pub(super) fn has_one_host(tables: ClientTablesReader<'_>, key: LeaseKeyV1) -> bool {
    let mut hosts = tables.instances_of(key).map(|row| &row.address);
    let first = hosts.next();
    hosts.all(|host| Some(host) == first)
}
