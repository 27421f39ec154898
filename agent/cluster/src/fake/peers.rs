//! Client agents that speak the real protocol between peers with the agent under test, without sockets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::gossip::members::{FailureKind, Member, MemberState, Members};
use model::row::Status;
use model::{DEFAULT_NAMESPACE, Name, NodeId};
use peers::{LocalOffer, LocalService, MemberRing, PeerCore, PeerHandle, PeerSettings, TAG};
use rt::{Clock, Rng, Tasks};

use super::member;
use super::rows::{local_service, node_id, node_name, node_row};
use crate::contact::Contact;

/// Time that a message needs, and after which all agents act again.
const STEP: Duration = Duration::from_millis(10);

/// The agents `n1`, `n2` and so on. `n1` is the agent under test, and the others lose the servers with it.
pub struct FakePeers {
    agents: Mutex<BTreeMap<u8, FakeAgent>>,
    contact: Contact,
}

struct FakeAgent {
    handle: Arc<PeerHandle>,
    services: BTreeMap<Name, LocalService>,
    state: MemberState,
    /// Whether its messages are lost, although gossip lists it as alive.
    is_silent: bool,
    /// Whether its core has the present members and services.
    is_current: bool,
}

impl FakePeers {
    /// Starts this many agents, and connects the first one to `contact`.
    pub fn start(count: u8, contact: &Contact, tasks: &Tasks) -> Arc<Self> {
        let agents = (1..=count).map(|node| (node, FakeAgent::new(node))).collect();
        let peers = Arc::new(Self { agents: Mutex::new(agents), contact: contact.clone() });
        contact.connect_peers(peers.own_handle());

        let running = Arc::clone(&peers);
        tasks.spawn_until_stop("fake peers", async move {
            loop {
                running.step();
                tokio::time::sleep(STEP).await;
            }
        });
        peers
    }

    /// Returns the handle of the agent under test.
    pub fn own_handle(&self) -> Arc<PeerHandle> {
        Arc::clone(&rt::lock(&self.agents)[&1].handle)
    }

    /// Registers an instance such as `web-1` at an agent, or changes its status.
    pub fn register(&self, node: u8, id: &str, status: Status) {
        let service = local_service(node, id, status);
        self.change(node, |agent| _ = agent.services.insert(id.into(), service));
    }

    /// Removes an instance from its agent.
    pub fn deregister(&self, node: u8, id: &str) {
        self.change(node, |agent| _ = agent.services.remove(id));
    }

    /// Stops an agent with its machine. Gossip notices that at once.
    pub fn fail(&self, node: u8) {
        self.change(node, |agent| agent.state = MemberState::Failed);
    }

    /// Drops all messages of an agent from now on.
    pub fn silence(&self, node: u8) {
        self.change(node, |agent| agent.is_silent = true);
    }

    fn change(&self, node: u8, change: impl FnOnce(&mut FakeAgent)) {
        let mut agents = rt::lock(&self.agents);
        change(agents.get_mut(&node).expect("a known node"));
        agents.values_mut().for_each(|agent| agent.is_current = false);
    }

    /// Lets each agent do what is due, and delivers the messages.
    fn step(&self) {
        let mut agents = rt::lock(&self.agents);
        let members = members_of(&agents);
        let contact = self.contact.status();

        let mut messages = Vec::new();
        for (node, agent) in agents.iter_mut().filter(|(_, it)| it.state == MemberState::Alive) {
            agent.handle.set_contact(&contact);
            agent.update_core(*node, &members);

            let sent = agent.handle.drive(PeerCore::turn);
            if !agent.is_silent {
                messages.extend(sent.into_iter().map(|(to, body)| (node_id(*node), to, body)));
            }
        }

        for (from, NodeId([to, ..]), body) in messages {
            agents[&to].handle.drive(|core| core.on_message(from, &body));
        }
    }
}

impl FakeAgent {
    fn new(node: u8) -> Self {
        let settings = PeerSettings { node: node_id(node), needs_evidence: false };
        Self {
            handle: PeerHandle::new(settings, Clock::system(), Rng::from_seed(node.into())),
            services: BTreeMap::new(),
            state: MemberState::Alive,
            is_silent: false,
            is_current: false,
        }
    }

    /// Passes on the members and the services, as the agent's driver does.
    fn update_core(&mut self, node: u8, members: &Arc<Members>) {
        let is_active = self.handle.drive(|core| core.is_active());
        let was_current = std::mem::replace(&mut self.is_current, is_active);
        if was_current || !is_active {
            return;
        }

        let failed = members.list.iter().filter(|it| it.state == MemberState::Failed);
        let confirmed: BTreeSet<NodeId> = failed.map(|it| it.id).collect();
        let failures = confirmed.iter().map(|id| (*id, FailureKind::Silence(STEP))).collect();
        let ring =
            MemberRing::new(Arc::clone(members), &failures, BTreeMap::new(), confirmed, None);
        let offer = LocalOffer {
            namespace: DEFAULT_NAMESPACE.into(),
            node: node_row(node),
            checks: Vec::new(),
            services: self.services.values().cloned().collect(),
        };

        self.handle.drive(|core| {
            core.set_roster(Arc::new(ring));
            core.set_local(vec![offer]);
        });
    }
}

fn members_of(agents: &BTreeMap<u8, FakeAgent>) -> Arc<Members> {
    let client = |(node, agent): (&u8, &FakeAgent)| {
        let tags = [("role", "node"), TAG].map(|(key, value)| (key.into(), value.into())).into();
        Arc::new(Member { tags, ..Member::clone(&member(&node_name(*node), *node, agent.state)) })
    };
    Arc::new(Members { sequence: 1, list: agents.iter().map(client).collect() })
}
