//! A [`Membership`] for the tests of all crates. The test chooses its members.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use model::backend::BoxFuture;
use model::gossip::event::GossipEvent;
use model::gossip::keyring::{KeyringMember, KeyringOp};
use model::gossip::members::{
    FailureKind, Member, MemberState, Members, Membership, MembershipError,
};
use model::gossip::tags::Tags;
use model::row::CoordinateV1;
use model::{Name, NodeId};
use tokio::sync::watch;

type PendingResult<T> = BoxFuture<'static, Result<T, MembershipError>>;

/// A pool whose members are set by the test. Records events and requests for probes.
#[derive(Debug, Default)]
pub struct FakeMembership {
    members: watch::Sender<Arc<Members>>,
    wan: Mutex<Option<Arc<Self>>>,
    keyring: Option<KeyringAnswers>,
    /// Network coordinates of the members.
    pub coordinates: Mutex<BTreeMap<NodeId, CoordinateV1>>,
    /// How the failures of members were noticed.
    pub failures: Mutex<BTreeMap<NodeId, FailureKind>>,
    /// The events that were fired.
    pub fired: Mutex<Vec<GossipEvent>>,
    /// Ids of the nodes that gossip was asked to probe.
    pub probed: Mutex<Vec<NodeId>>,
    /// Names of the members that gossip was asked to mark as left.
    pub forced_to_leave: Mutex<Vec<String>>,
    /// Whether to reject events as if too many were queued.
    pub busy: AtomicBool,
}

/// A function that answers operations on the encryption keys of this datacenter.
pub type KeyringAnswers = fn(&KeyringOp) -> Vec<KeyringMember>;

impl FakeMembership {
    /// Returns a pool with these members.
    pub fn new(list: Vec<Arc<Member>>) -> Arc<Self> {
        let pool = Self::default();
        pool.set(list);
        Arc::new(pool)
    }

    /// Returns a pool whose only member is the server `n1`.
    pub fn alone() -> Arc<Self> {
        Self::new(vec![member("n1", 1, MemberState::Alive)])
    }

    /// Returns a pool without members that answers operations on keys.
    pub fn with_keyring(answers: KeyringAnswers) -> Arc<Self> {
        Arc::new(Self { keyring: Some(answers), ..Self::default() })
    }

    /// Creates a WAN pool with these members.
    pub fn federate(&self, list: Vec<Arc<Member>>) -> Arc<Self> {
        let wan = Self::new(list);
        *self.wan.lock().expect("no panic") = Some(wan.clone());
        wan
    }

    /// Replaces the members.
    pub fn set(&self, list: Vec<Arc<Member>>) {
        self.members
            .send_modify(|now| *now = Arc::new(Members { sequence: now.sequence + 1, list }));
    }

    /// Adds a member.
    pub fn add_member(&self, member: Arc<Member>) {
        self.set(self.members().list.iter().cloned().chain([member]).collect());
    }

    /// Replaces the members by servers with these RPC addresses. Server `i` has the id `[i; 16]`.
    pub fn set_servers(&self, addresses: &[SocketAddr]) {
        let server = |(i, address): (u8, &SocketAddr)| {
            let mut server = Arc::unwrap_or_clone(member(&format!("s{i}"), i, MemberState::Alive));
            server.address.set_ip(address.ip());
            server.tags = server_tags(&address.port().to_string());
            Arc::new(server)
        };
        self.set((0..).zip(addresses).map(server).collect());
    }
}

impl Membership for FakeMembership {
    fn members(&self) -> Arc<Members> {
        self.members.borrow().clone()
    }

    fn changed(&self, after: u64) -> BoxFuture<'static, Arc<Members>> {
        let mut members = self.members.subscribe();
        Box::pin(async move {
            if let Ok(members) = members.wait_for(|members| members.sequence > after).await {
                return members.clone();
            }
            std::future::pending().await
        })
    }

    fn probe_now(&self, node: NodeId) {
        self.probed.lock().expect("no panic").push(node);
    }

    fn join(&self, addresses: Vec<String>) -> PendingResult<usize> {
        ready(match addresses.first() {
            Some(address) if address.starts_with("127.0.0.1") => Ok(1),
            _ => Err(MembershipError::Join("nobody answers there".into())),
        })
    }

    fn force_leave(&self, name: &str, _prune: bool) -> PendingResult<()> {
        self.forced_to_leave.lock().expect("no panic").push(name.to_owned());
        ready(match self.members().by_name(name) {
            Some(_) => Ok(()),
            None => Err(MembershipError::UnknownMember(name.to_owned())),
        })
    }

    fn fire_event(&self, event: GossipEvent) -> PendingResult<()> {
        if self.busy.load(Ordering::SeqCst) {
            return ready(Err(MembershipError::Busy));
        }
        self.fired.lock().expect("no panic").push(event);
        ready(Ok(()))
    }

    fn failures(&self) -> BoxFuture<'static, BTreeMap<NodeId, FailureKind>> {
        ready(self.failures.lock().expect("no panic").clone())
    }

    fn leave(&self) -> PendingResult<()> {
        ready(Ok(()))
    }

    fn wan(&self) -> Option<Arc<dyn Membership>> {
        let wan = self.wan.lock().expect("no panic").clone();
        wan.map(|wan| wan as Arc<dyn Membership>)
    }

    fn coordinates(&self) -> Arc<BTreeMap<NodeId, CoordinateV1>> {
        Arc::new(self.coordinates.lock().expect("no panic").clone())
    }

    fn keyring(&self, op: KeyringOp) -> PendingResult<Vec<KeyringMember>> {
        ready(self.keyring.map(|answers| answers(&op)).ok_or(MembershipError::Stopped))
    }

    fn stats(&self) -> BTreeMap<String, String> {
        [("members".to_owned(), self.members().list.len().to_string())].into()
    }
}

/// Returns a server with this name.
pub fn member(name: &str, id: u8, state: MemberState) -> Arc<Member> {
    Arc::new(Member {
        id: NodeId([id; 16]),
        generation: 1,
        name: name.into(),
        address: SocketAddr::from(([127, 0, 0, id], 8301)),
        tags: server_tags("8300"),
        state,
    })
}

fn server_tags(port: &str) -> Tags {
    let tags = [("role", "consul"), ("dc", "dc1"), ("port", port)];
    tags.map(|(key, value)| (Name::from(key), Name::from(value))).into()
}

fn ready<T: Send + 'static>(value: T) -> BoxFuture<'static, T> {
    Box::pin(std::future::ready(value))
}
