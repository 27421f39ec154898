//! Metrics of a server that are measured at regular intervals, with Consul's names.

use std::sync::Arc;
use std::time::Duration;

use metrics::{Gauge, Histogram};
use model::NodeId;
use model::gossip::members::Membership;
use rt::{Clock, MemoryGauge};

use crate::appconfig::FileMonitor;
use crate::consensus::Consensus;
use crate::diagnosis::orphaned_syncs;
use crate::master_keys::MasterKeys;
use crate::time_gauges::TimeGauges;

/// Interval between two measurements. The leader collects the servers' reports at the same
/// interval.
const MEASURE_EVERY: Duration = Duration::from_secs(2);

/// The metrics that [`measure`] records.
struct Gauges {
    is_leader: Gauge,
    applied_index: Gauge,
    last_index: Gauge,
    last_contact: Histogram,
    servers: Gauge,
    clients: Gauge,
    nodes: Gauge,
    services: Gauge,
    instances: Gauge,
    keys: Gauge,
    locks: Gauge,
    history_bytes: Gauge,
    namespaces: Gauge,
    sessions: Gauge,
    orphaned_syncs: Gauge,
}

impl Gauges {
    fn new(datacenter: &str) -> Self {
        let datacenter = || datacenter.to_owned();
        Self {
            is_leader: metrics::gauge!("server.isLeader"),
            applied_index: metrics::gauge!("raft.applied_index"),
            last_index: metrics::gauge!("raft.last_index"),
            last_contact: metrics::histogram!("raft.leader.lastContact"),
            servers: metrics::gauge!("members.servers", "datacenter" => datacenter()),
            clients: metrics::gauge!("members.clients", "datacenter" => datacenter()),
            nodes: metrics::gauge!("state.nodes", "datacenter" => datacenter()),
            services: metrics::gauge!("state.services", "datacenter" => datacenter()),
            instances: metrics::gauge!("state.service_instances", "datacenter" => datacenter()),
            keys: metrics::gauge!("state.kv_entries", "datacenter" => datacenter()),
            locks: metrics::gauge!("muster.state.locks", "datacenter" => datacenter()),
            history_bytes: metrics::gauge!("muster.state.history_bytes", "datacenter" => datacenter()),
            namespaces: metrics::gauge!("muster.state.namespaces", "datacenter" => datacenter()),
            sessions: metrics::gauge!("session_ttl.active"),
            orphaned_syncs: metrics::gauge!("muster.sync.failing", "agent" => "gone"),
        }
    }
}

/// Measures until this future is dropped. `us` is the id of this server.
pub(crate) async fn run(
    consensus: Arc<dyn Consensus>,
    gossip: Arc<dyn Membership>,
    datacenter: String,
    us: NodeId,
    master_keys: MasterKeys,
    clock: Clock,
) {
    let (gauges, mut files) = (Gauges::new(&datacenter), FileMonitor::default());
    let tables = consensus.state().memory().map(|(name, _)| MemoryGauge::new(name));
    let mut times = TimeGauges::new();
    loop {
        times.measure(consensus.as_ref(), clock.wall_ms()).await;
        measure(&gauges, consensus.as_ref(), gossip.as_ref(), us);
        for (gauge, (_, bytes)) in tables.iter().zip(consensus.state().memory()) {
            gauge.set(bytes);
        }
        files.look(&consensus.state(), &master_keys);
        rt::sleep_until_tick(MEASURE_EVERY).await;
    }
}

#[expect(clippy::cast_precision_loss, reason = "a gauge need not be exact past 2^53")]
fn measure(gauges: &Gauges, consensus: &dyn Consensus, gossip: &dyn Membership, us: NodeId) {
    let is_leader = consensus.leadership().get().is_leader;
    gauges.is_leader.set(if is_leader { 1.0 } else { 0.0 });
    let state = consensus.state();
    gauges.applied_index.set(state.log_position(state.applied()).0 as f64);
    let stats = consensus.stats();
    let last = stats.iter().find(|(name, _)| name == "last_log_index");
    if let Some(index) = last.and_then(|(_, index)| index.parse::<u64>().ok()) {
        gauges.last_index.set(index as f64);
    }
    let members = gossip.members();
    let servers = members.alive().filter(|member| member.is_server()).count();
    gauges.servers.set(servers as f64);
    gauges.clients.set((members.alive().count() - servers) as f64);
    let sizes = state.sizes();
    for (gauge, size) in [
        (&gauges.nodes, sizes.nodes),
        (&gauges.history_bytes, sizes.history_bytes),
        (&gauges.services, sizes.services),
        (&gauges.instances, sizes.instances),
        (&gauges.keys, sizes.keys),
        (&gauges.locks, sizes.locks),
        (&gauges.namespaces, state.namespace_count()),
    ] {
        gauge.set(size as f64);
    }
    gauges.sessions.set(if is_leader { state.sessions_with_ttl().len() as f64 } else { 0.0 });
    gauges.orphaned_syncs.set(if is_leader { orphaned_syncs(&state).len() as f64 } else { 0.0 });
    if is_leader {
        // The reports say how long ago each server has heard from this leader.
        let reports = consensus.peer_stats().get();
        let fresh = reports.reports.iter().filter(|(id, report)| **id != us && report.fresh);
        for ms in fresh.filter_map(|(_, report)| report.stats.contact_ms) {
            gauges.last_contact.record(Duration::from_millis(ms).as_secs_f64());
        }
    }
}
