//! Simulated agents: the real client for servers, the services of the node, and their anti-entropy
//! with the schedule of real agents.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use model::backend::Backend as _;
use model::gossip::members::{Member, MemberState, Members, Membership};
use model::row::{CheckV1, NodeV1, ServiceV1, Status};
use model::rpc::{Body, Consistency, Op, Registration, Request, RpcError};
use model::{LogIndex, Name, NodeId};
use net::{Client, Identity, Limits, NodeRole, Pool};
use rt::{Clock, Rng};
use tls::RpcTls;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use self::sync_schedule::SyncSchedule;
use super::follower::{FOLLOWERS, followed_instance, start_followers};
use crate::gossip::{Gossip, View};
use crate::world::World;

#[allow(dead_code, reason = "the simulated agents use only a part of this module")]
#[path = "../../../../agent/src/local/sync/schedule.rs"]
mod sync_schedule;

/// Name of the service of which each agent has several instances.
pub(super) const SERVICE: &str = "storm";
/// Number of instances on each agent.
pub(super) const SERVICES: usize = 10;
/// Interval at which an agent checks whether it is connected to the servers.
const LOOK: Duration = Duration::from_secs(1);
/// Time between the starts of the programs on two agents.
const FOLLOWER_PAUSE: Duration = Duration::from_millis(1);

/// The data that all agents share.
pub(super) struct Crowd {
    gossip: Arc<Gossip>,
    agents: u16,
    /// Number of agents whose programs follow services.
    following: u16,
    /// Number of agents whose services have the current port.
    changing: AtomicU16,
    /// The port of their services, which [`Self::change_services`] changes.
    port: watch::Sender<u16>,
    /// Number of agents that have written the current port to the catalog.
    written: watch::Sender<usize>,
    /// Number of programs whose list has the current port.
    followed: watch::Sender<usize>,
}

impl Crowd {
    pub(super) fn new(world: &Arc<World>, agents: u16, following: u16) -> Arc<Self> {
        let gossip = Gossip::new();
        let crowd = Arc::new(Self {
            gossip: Arc::clone(&gossip),
            agents,
            following: following.min(agents),
            changing: AtomicU16::new(agents),
            port: watch::Sender::new(1),
            written: watch::Sender::new(0),
            followed: watch::Sender::new(0),
        });
        let others: Vec<Arc<Member>> = (0..agents).map(member).collect();
        let servers = View(Arc::clone(&world.gossip));
        let first = servers.members();
        let merged = move |servers: &Members| [&servers.list[..], &others].concat();
        gossip.replace(merged(&first));
        world.tasks.spawn_until_stop("gossip of agents", async move {
            let mut sequence = first.sequence;
            loop {
                let members = servers.changed(sequence).await;
                sequence = members.sequence;
                gossip.replace(merged(&members));
            }
        });
        crowd
    }

    pub(super) fn agents(&self) -> usize {
        self.agents.into()
    }

    pub(super) fn port(&self) -> u16 {
        *self.port.borrow()
    }

    pub(super) fn written(&self) -> usize {
        *self.written.borrow()
    }

    /// Changes the services of the first agents.
    pub(super) fn change_services(&self, agents: u16) {
        self.changing.store(agents, Ordering::Relaxed);
        self.written.send_replace(0);
        self.followed.send_replace(0);
        self.port.send_modify(|port| *port += 1);
    }

    /// Waits until all agents have written their services to the catalog.
    pub(super) async fn all_written(&self) {
        let (mut written, agents) = (self.written.subscribe(), self.agents());
        // Ignore the error. It could only occur if the sender were dropped, but `self` owns it.
        let _ = written.wait_for(|count| *count >= agents).await;
    }

    /// Waits until all programs know the changed instances of the service that they follow.
    pub(super) async fn all_followed(&self) {
        let (mut followed, programs) =
            (self.followed.subscribe(), usize::from(self.following) * FOLLOWERS);
        _ = followed.wait_for(|count| *count >= programs).await;
    }

    pub(super) fn note_followed(&self) {
        self.followed.send_modify(|count| *count += 1);
    }

    fn note_written(&self, port: u16) {
        if port == self.port() {
            self.written.send_modify(|count| *count += 1);
        }
    }
}

fn name(number: u16) -> Name {
    format!("a{number}").into()
}

fn id(number: u16) -> NodeId {
    let mut bytes = [0xa0; 16];
    bytes[14..].copy_from_slice(&number.to_be_bytes());
    NodeId(bytes)
}

fn member(number: u16) -> Arc<Member> {
    let [high, low] = number.to_be_bytes();
    let tags = [("role", "node"), ("dc", "dc1")];
    Arc::new(Member {
        id: id(number),
        generation: 1,
        name: name(number),
        address: SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 1, high, low)), 8301),
        tags: tags.map(|(key, value)| (key.into(), value.into())).into(),
        state: MemberState::Alive,
    })
}

/// An agent. `tried` is the last port of its services that the agent tried to write to the catalog.
/// `written` is the last port that it wrote successfully. Both are 0 at first.
struct Agent {
    number: u16,
    id: NodeId,
    name: Name,
    client: Arc<Client>,
    crowd: Arc<Crowd>,
    rng: Rng,
    port: watch::Receiver<u16>,
    schedule: SyncSchedule,
    link_up: bool,
    tried: u16,
    written: u16,
}

/// Starts an agent, which runs until the end of the simulation.
pub(super) fn start_agent(crowd: &Arc<Crowd>, number: u16, world: &World) {
    let (tasks, rng) = (world.tasks.child(), Rng::from_seed(world.rng.u64()));
    let (id, clock) = (id(number), Clock::system());
    let identity = Identity {
        node_id: id,
        role: NodeRole::Client,
        datacenter: "dc1".to_owned(),
        state_version: model::command::STATE_VERSION,
    };
    let limits = Limits::default();
    let pool = Pool::new(identity, limits, RpcTls::off(), clock.clone(), rng.clone(), &tasks);
    let gossip: Arc<dyn Membership> = Arc::new(View(Arc::clone(&crowd.gossip)));
    let boot_id = NodeId(rng.bytes16());
    let client = Client::start(gossip, pool, boot_id, rng.clone(), clock, &tasks);
    let agent = Agent {
        number,
        id,
        name: name(number),
        client: Arc::clone(&client),
        crowd: Arc::clone(crowd),
        rng: rng.clone(),
        port: crowd.port.subscribe(),
        schedule: SyncSchedule::new(Instant::now()),
        link_up: false,
        tried: 0,
        written: 0,
    };
    if number < crowd.following {
        let (crowd, client, rng) = (Arc::clone(crowd), Arc::clone(&client), rng.clone());
        let followers = tasks.child();
        tasks.spawn_until_stop("start of programs", async move {
            // Changes before the first outage are not measured, and would take long to simulate.
            crowd.all_written().await;
            sleep(FOLLOWER_PAUSE * number.into()).await;
            start_followers(&crowd, number, client, &rng, &followers);
        });
    }
    tasks.spawn_until_stop("watch", watch(client, name(number), rng));
    tasks.spawn_until_stop("anti-entropy", agent.run());
}

/// Watches the checks of this node with blocking queries.
async fn watch(client: Arc<Client>, node: Name, rng: Rng) {
    let mut index = LogIndex::ZERO;
    loop {
        let request = Request {
            min_index: index,
            wait_ms: 300_000,
            consistency: Consistency::Stale,
            ..Request::new(Op::HealthNode { node: node.clone() })
        };
        match client.ask(request).await {
            Ok(reply) => index = reply.meta.index,
            Err(_) => sleep(rng.jitter(Duration::from_secs(1))).await,
        }
    }
}

impl Agent {
    /// Keeps the catalog equal to the services of this agent.
    async fn run(mut self) {
        loop {
            let now = Instant::now();
            let link = self.client.link();
            let up = link.connected && link.leader_known;
            if up && !self.link_up {
                self.schedule.on_outage_end(now, self.crowd.agents(), self.rng.unit());
            }
            self.link_up = up;
            if up {
                self.round(now).await;
            }
            let look = Instant::now() + LOOK;
            let next = if up { look.min(self.schedule.next()) } else { look };
            tokio::select! {
                biased;
                _ = self.port.changed() => {}
                () = sleep_until(next) => {}
            }
        }
    }

    /// Compares the services with the catalog if a comparison is due. Then writes changed services.
    async fn round(&mut self, now: Instant) {
        let (is_full, count) = (self.schedule.full_due(now), self.crowd.agents());
        if !is_full && !self.schedule.may_push(now) {
            return;
        }
        if is_full {
            let compared = self.compare().await;
            let (now, draw) = (Instant::now(), self.rng.unit());
            if let Err(error) = compared {
                return self.schedule.on_full_failed(now, count, draw, error.is_limited());
            }
            self.schedule.on_full_done(now, count, draw);
            self.tried = 0;
        }
        let port = self.crowd.port();
        let is_changing = self.number < self.crowd.changing.load(Ordering::Relaxed);
        if !is_changing
            || port == self.written
            || (port == self.tried && !self.schedule.retry_due(now))
        {
            return;
        }
        self.tried = port;
        let pushed = self.push(port).await;
        self.schedule.on_pushed();
        match pushed {
            Ok(()) => {
                self.written = port;
                self.crowd.note_written(port);
            }
            Err(error) => {
                let (now, draw) = (Instant::now(), self.rng.unit());
                self.schedule.on_push_failed(now, count, draw, error.is_limited());
            }
        }
    }

    async fn compare(&self) -> Result<(), RpcError> {
        let node = || self.name.clone();
        self.client.ask(Request::new(Op::NodeServices { node: node() })).await?;
        self.client.ask(Request::new(Op::HealthNode { node: node() })).await.map(drop)
    }

    async fn push(&self, port: u16) -> Result<(), RpcError> {
        let own = std::iter::repeat_n((SERVICE.into(), port), SERVICES);
        let all = own.chain([followed_instance(self.number, port)]).enumerate();
        let ops = all.map(|(n, (name, port))| self.registration(name, n, port)).collect();
        let reply = self.client.ask(Request::new(Op::AgentWrites { id: self.id, ops })).await?;
        match reply.body {
            Body::Batch(results) => results.into_iter().try_for_each(|result| result.map(drop)),
            body => Err(RpcError::Protocol(format!("{body:?}"))),
        }
    }

    fn registration(&self, name: Name, number: usize, port: u16) -> Op {
        let id: Name = format!("{name}-{number}").into();
        let node = NodeV1 {
            name: self.name.clone(),
            id: Some(self.id),
            address: "10.0.0.1".into(),
            ..NodeV1::default()
        };
        let service = ServiceV1 {
            node: self.name.clone(),
            id: id.clone(),
            name,
            port,
            ..ServiceV1::default()
        };
        let check = CheckV1 {
            node: self.name.clone(),
            id: format!("service:{id}").into(),
            name: "alive".into(),
            status: Status::Passing,
            service_id: id,
            ..CheckV1::default()
        };
        let (services, checks) = (vec![service], vec![check]);
        Op::Register(Box::new(Registration { node, skip_node_update: false, services, checks }))
    }
}
