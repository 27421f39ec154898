//! Runs many applications, and collects what they see.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep};

use super::application::Application;
use super::ports;
use crate::programs::cluster::PATIENCE;

/// Time between two looks of the client for Java for registrations and subscriptions that it must repeat.
pub(crate) const JAVA_REDO_INTERVAL: Duration = Duration::from_secs(3);

/// The address before that of the first instance.
const ADDRESS_BASE: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 0);

/// Pause between two checks of whether all applications are served.
const LOOK: Duration = Duration::from_millis(10);

/// Describes the applications. Each instance has an address of its own.
#[derive(Debug, Clone)]
pub(crate) struct FleetPlan {
    /// The addresses for gRPC. The applications begin at all of them in turn.
    pub(crate) servers: Vec<SocketAddr>,
    /// Number of applications, each with one connection.
    pub(crate) connections: u64,
    /// The number of the first instance, so that two fleets can share a server.
    pub(crate) first_instance: u64,
    /// Number of instances of all applications together.
    pub(crate) instances: u64,
    /// Number of instances of a service. At most `connections`, which can each have only one of them.
    pub(crate) service_size: u64,
    /// Number of services to which each application subscribes.
    pub(crate) subscriptions: u64,
    /// Time between two looks for what must be sent again. With zero, a new connection sends it at once.
    pub(crate) redo_interval: Duration,
}

/// Running applications. They end when this value is dropped.
pub(crate) struct Fleet {
    shared: Arc<SharedState>,
    _tasks: JoinSet<()>,
}

pub(super) struct SharedState {
    pub(super) plan: FleetPlan,
    /// Changes when all connections must break.
    pub(super) breaks: watch::Sender<()>,
    seen: Mutex<FleetObservations>,
}

/// The state of all applications.
#[derive(Debug, Default)]
pub(super) struct FleetObservations {
    /// Number of applications whose present connection has all their registrations and subscriptions.
    pub(super) served: u64,
    /// Number of subscriptions whose latest list lacks instances.
    pub(super) short_lists: u64,
    pub(super) events: FleetEvents,
}

/// What has happened to the applications in some time.
#[derive(Debug, Default)]
pub(crate) struct FleetEvents {
    /// The lowest number of healthy instances in a list that a subscriber got.
    pub(crate) smallest_list: Option<u64>,
    /// Describes the first list that lacked an instance.
    pub(crate) first_short_list: Option<String>,
    /// Number of connections that were set up.
    pub(crate) connections: u64,
    /// Number of requests that were refused, or not answered in time.
    pub(crate) failures: u64,
    pub(crate) last_failure: Option<String>,
    /// The time of each registration.
    pub(crate) latencies: Vec<Duration>,
}

impl FleetPlan {
    /// Returns the plan for applications that send their requests at once, and subscribe to nothing.
    pub(crate) fn new(
        server: SocketAddr,
        connections: u64,
        instances: u64,
        service_size: u64,
    ) -> Self {
        Self {
            servers: vec![server],
            connections,
            first_instance: 0,
            instances,
            service_size: service_size.min(connections),
            subscriptions: 0,
            redo_interval: Duration::ZERO,
        }
    }

    /// Returns the number of services that have all their instances.
    pub(crate) fn services(&self) -> u64 {
        self.instances / self.service_size
    }

    /// Returns the addresses of the instances of a service.
    pub(crate) fn addresses(&self, service: u64) -> impl Iterator<Item = Ipv4Addr> + use<> {
        (service * self.service_size..(service + 1) * self.service_size).map(address_of)
    }

    fn application(&self, number: u64, port: u16) -> Application {
        let end = self.first_instance + self.instances;
        let instances = (self.first_instance + number..end).step_by(self.connections as usize);
        let instances = instances
            .map(|instance| (instance / self.service_size, (address_of(instance), port).into()));

        let first_service = self.first_instance / self.service_size;
        let subscriptions = (0..self.subscriptions.min(self.services()))
            .map(|nth| first_service + (number * self.subscriptions + nth) % self.services());
        Application::new(number, instances.collect(), subscriptions.collect())
    }
}

fn address_of(instance: u64) -> Ipv4Addr {
    Ipv4Addr::from_bits(ADDRESS_BASE.to_bits() + 1 + instance as u32)
}

impl SharedState {
    pub(super) fn seen(&self) -> MutexGuard<'_, FleetObservations> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Fleet {
    /// Lets all applications connect at once.
    pub(crate) fn start(plan: FleetPlan) -> Result<Self, String> {
        assert!(plan.service_size <= plan.connections && plan.connections <= plan.instances);
        let mut tasks = JoinSet::new();
        let port =
            ports::open(&mut tasks).map_err(|cause| format!("cannot open a port: {cause}"))?;

        let breaks = watch::Sender::new(());
        let shared = Arc::new(SharedState { plan, breaks, seen: Mutex::default() });
        for number in 0..shared.plan.connections {
            tasks.spawn(shared.plan.application(number, port).run(Arc::clone(&shared)));
        }
        Ok(Self { shared, _tasks: tasks })
    }

    pub(crate) fn plan(&self) -> &FleetPlan {
        &self.shared.plan
    }

    /// Closes all sockets, as the restart of a load balancer does. Returns when an application has noticed it.
    pub(crate) async fn break_connections(&self) {
        self.shared.breaks.send_replace(());
        while self.is_served() {
            yield_now().await;
        }
    }

    /// Whether the servers have confirmed all requests, and each subscriber has all instances.
    pub(crate) fn is_served(&self) -> bool {
        let seen = self.shared.seen();
        seen.served == self.shared.plan.connections && seen.short_lists == 0
    }

    /// Describes what keeps [`Fleet::is_served`] from being true.
    pub(crate) fn progress(&self) -> String {
        let seen = self.shared.seen();
        let failure = seen.events.last_failure.as_deref().unwrap_or("none");
        format!(
            "{} of {} applications are served, {} lists lack instances; the last failure: {failure}",
            seen.served, self.shared.plan.connections, seen.short_lists
        )
    }

    /// Waits for [`Fleet::is_served`].
    pub(crate) async fn until_served(&self) -> Result<(), String> {
        let end = Instant::now() + PATIENCE;
        while !self.is_served() {
            if Instant::now() > end {
                return Err(self.progress());
            }
            sleep(LOOK).await;
        }
        Ok(())
    }

    /// Returns what has happened since the last call.
    pub(crate) fn take_events(&self) -> FleetEvents {
        std::mem::take(&mut self.shared.seen().events)
    }
}
