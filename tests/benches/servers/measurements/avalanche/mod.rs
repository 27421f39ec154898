//! Puts three servers with many applications of Nacos through the failures in which all clients move at once.
//!
//! The run fails if a subscriber or DNS ever misses a running instance, or if the renewal of a lock fails
//! while there is a leader.
//!
//! | module | contents |
//! |---|---|
//! | `evidence` | explains an answer of DNS that lacks instances |
//! | `observers` | the clients of DNS, and the holder of a lock |
//! | `report` | the figures of each event |

mod evidence;
mod observers;
mod report;

use std::path::Path;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use self::observers::Observers;
use self::report::EventReport;
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::clients::nacos::{Fleet, FleetPlan, JAVA_REDO_INTERVAL};
use crate::load::until_ready;
use crate::measurements::appconfig::connect;
use crate::programs::cluster::{Cluster, Extra, adapter_connections_max};
use crate::programs::program::Program;
use crate::protocols::zookeeper::text;

const SERVERS: usize = 3;
pub(crate) const SERVICE_SIZE: u64 = 50;
pub(crate) const SUBSCRIPTIONS: u64 = 5;

/// Time after which the run fails if it is not calm. The leader keeps silent instances for as long.
const CALM_WAIT: Duration = Duration::from_secs(600);
/// Pause between two checks of whether it is calm.
const LOOK: Duration = Duration::from_millis(200);

/// The size of a run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AvalancheSize {
    pub(crate) instances: u64,
    /// Maximum number of connections. The run opens no more than one server can accept.
    pub(crate) connections: u64,
    /// Shortest time for which each event is observed.
    pub(crate) observed: Duration,
}

#[derive(Debug, Clone, Copy)]
enum Event {
    Start,
    LeaderKilled,
    /// The remaining server is the one without clients, so that all of them move.
    TwoKilled,
    Return,
    ConnectionsBreak,
    Restore,
}

/// The servers with all their clients.
struct Avalanche {
    cluster: Cluster,
    fleet: Fleet,
    observers: Observers,
    observed: Duration,
}

pub(crate) async fn run(program: &Program, size: AvalancheSize, dir: &Path) -> Result<(), String> {
    let mut avalanche = Avalanche::start(program, size, dir).await?;
    let FleetPlan { instances, connections, .. } = *avalanche.fleet.plan();
    println!(
        "\n{instances} instances in services of {SERVICE_SIZE}, on {connections} connections with \
         {SUBSCRIPTIONS} subscriptions each\n\n{}",
        report::HEAD
    );

    let mut faults = Vec::new();
    for event in Event::ALL {
        let report = avalanche.play(event).await?;
        println!("{report}");
        report.evidence().for_each(|evidence| println!("{evidence}"));
        faults.extend(report.faults());
    }
    avalanche.cluster.stop();
    if faults.is_empty() { Ok(()) } else { Err(faults.join("; ")) }
}

impl Event {
    const ALL: [Self; 6] = [
        Self::Start,
        Self::LeaderKilled,
        Self::TwoKilled,
        Self::Return,
        Self::ConnectionsBreak,
        Self::Restore,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Start => "all applications start",
            Self::LeaderKilled => "the leader is killed",
            Self::TwoKilled => "two servers are killed",
            Self::Return => "they return",
            Self::ConnectionsBreak => "all connections break",
            Self::Restore => "a snapshot is saved and restored",
        }
    }
}

impl Avalanche {
    async fn start(program: &Program, size: AvalancheSize, dir: &Path) -> Result<Self, String> {
        let extra = Extra { protocol: Some("nacos"), ..Extra::default() };
        let cluster = Cluster::start_with(program, SERVERS, &dir.join("avalanche"), extra).await?;
        let observers = Observers::start(&cluster).await?;

        let instances = size.instances.next_multiple_of(SERVICE_SIZE);
        let connections = size.connections.min(adapter_connections_max());
        let fleet = Fleet::start(FleetPlan {
            servers: cluster.protocol_addresses(),
            connections: connections.clamp(SERVICE_SIZE, instances),
            first_instance: 0,
            instances,
            service_size: SERVICE_SIZE,
            subscriptions: SUBSCRIPTIONS,
            redo_interval: JAVA_REDO_INTERVAL,
        })?;
        Ok(Self { cluster, fleet, observers, observed: size.observed })
    }

    async fn play(&mut self, event: Event) -> Result<EventReport, String> {
        let victims = self.prepare(event).await?;
        let before = self.cluster.begin_usage();
        let began = Instant::now();

        self.cause(event, &victims).await?;
        let calm =
            self.observe(began).await.map_err(|cause| format!("{}: {cause}", event.name()))?;

        let mut fleet = self.fleet.take_events();
        if matches!(event, Event::Start) {
            // The lists were still growing.
            fleet.smallest_list = None;
            fleet.first_short_list = None;
            self.observers.follow_dns(&self.cluster, self.fleet.plan());
        }
        Ok(EventReport {
            name: event.name(),
            calm: calm - began,
            fleet,
            seen: self.observers.take(),
            servers: self.cluster.usage_since(&before),
        })
    }

    /// Brings the cluster into the state in which an event begins. Returns the servers that it kills.
    async fn prepare(&mut self, event: Event) -> Result<Vec<usize>, String> {
        match event {
            Event::LeaderKilled => Ok(vec![self.cluster.leader_number().await?]),
            Event::TwoKilled => {
                let victims = self.cluster.running().collect();
                self.cluster.restart_killed()?;
                self.cluster.leader().await?;
                self.until_caught_up().await?;
                Ok(victims)
            }
            _ => Ok(Vec::new()),
        }
    }

    async fn cause(&mut self, event: Event, victims: &[usize]) -> Result<(), String> {
        if !victims.is_empty() {
            self.observers.expect_renewals(Vec::new());
        }
        for victim in victims {
            self.cluster.kill(*victim)?;
        }

        match event {
            Event::Start | Event::LeaderKilled => {}
            Event::TwoKilled => return Ok(()),
            Event::Return => self.cluster.restart_killed()?,
            Event::ConnectionsBreak => self.fleet.break_connections().await,
            Event::Restore => {
                let mut http = connect(&self.cluster.target().await?).await?;
                let snapshot = asked(&mut http, "GET", "/v1/snapshot", b"").await?;
                asked(&mut http, "PUT", "/v1/snapshot", &snapshot).await?;
            }
        }
        self.cluster.leader().await?;
        let running = self.cluster.running().map(|n| self.cluster.address(n));
        self.observers.expect_renewals(running.collect());
        Ok(())
    }

    /// Waits until the event has been observed for long enough, and it is calm. Returns since when it is.
    async fn observe(&self, began: Instant) -> Result<Instant, String> {
        let mut calm_since = None;
        loop {
            sleep(LOOK).await;
            let is_calm = self.fleet.is_served() && self.has_catalog_everything().await;
            calm_since = is_calm.then(|| calm_since.unwrap_or_else(Instant::now));
            match calm_since {
                Some(since) if began.elapsed() >= self.observed => return Ok(since),
                None if began.elapsed() >= CALM_WAIT => return Err(self.fleet.progress()),
                _ => {}
            }
        }
    }

    /// Whether no server has a registration that it must still give to the leader, if there can be one.
    async fn has_catalog_everything(&self) -> bool {
        if self.cluster.running().count() <= SERVERS / 2 {
            return true;
        }
        for n in self.cluster.running() {
            let provisional = self.cluster.metric(n, "muster_peers_provisional").await;
            if provisional.is_err() || provisional.is_ok_and(|count| count > 0.0) {
                return false;
            }
        }
        true
    }

    /// Waits until each server has applied all that the leader has committed.
    async fn until_caught_up(&self) -> Result<(), String> {
        let path = "/v1/kv/caught-up";
        asked(&mut connect(&self.cluster.target().await?).await?, "PUT", path, b"").await?;
        for n in self.cluster.running() {
            let mut http = Http::connect(self.cluster.address(n)).await.map_err(text)?;
            until_ready(async || asked(&mut http, "GET", &format!("{path}?stale"), b"").await)
                .await?;
        }
        Ok(())
    }
}

#[tokio::test]
async fn small_avalanche_loses_no_instance_and_no_lock() {
    let kind = crate::programs::program::Kind::Muster;
    let program = Program { kind, path: support::process::program().into() };
    let size = AvalancheSize { instances: 300, connections: 100, observed: Duration::from_secs(2) };
    let dir = tempfile::tempdir().expect("a directory");
    assert_eq!(run(&program, size, dir.path()).await, Ok(()));
}
