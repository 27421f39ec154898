//! [`Gossip`]: the handle through which the rest of the process uses the gossip thread.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use model::backend::BoxFuture;
use model::gossip::event::GossipEvent;
use model::gossip::inspect::PoolInspection;
use model::gossip::keyring::{GossipKey, KeyringMember, KeyringOp};
use model::gossip::members::{
    FailureKind, LOST_ADDRESS_TAG, Member, Members, Membership, MembershipError,
};
use model::row::CoordinateV1;
use model::{Name, NodeId};
use rt::Rng;
use rt::net::{SourceFilter, TcpStream};
use tls::{KeyTls, KeyTlsSource};
use tokio::sync::{Notify, broadcast, mpsc, oneshot, watch};
use tokio::time::Instant;

use crate::discovery::JoinEntrySource;
use crate::events::DeliveredEvent;
use crate::io::messages::{MemberMessage, MessageInbox};
use crate::io::tunnel::{TunnelPlan, TunnelRequest};
use crate::io::views::LocalServer;
use crate::join::attempt::{AttemptResult, join_entries};
use crate::join::former::FormerMembers;
use crate::join::known::KnownPeers;
use crate::keyring::query::KeyringRequest;
use crate::keyring::relay::RelayRequest;
use crate::keyring::ring::{KeyFingerprint, KeyList, KeyringChange};
use crate::pool::PoolKind;
use crate::timing::Timing;

/// Maximum number of requests that wait for the gossip thread. A full queue means that the thread
/// is stuck or has stopped. While the queue is full, further requests wait, except requests to
/// check a member (`probe_now`), which are dropped.
pub(crate) const COMMANDS_MAX: usize = 256;
/// Maximum number of events that wait for the agent. If the agent falls behind, the oldest events
/// are dropped.
pub(crate) const EVENTS_MAX: usize = 512;
/// Maximum number of requests for tunnels that wait for the agent. Further ones are closed.
const TUNNELS_WAITING_MAX: usize = 32;

/// How long an agent waits before a restart, so that its announcement of the restart reaches some
/// members. These members pass the announcement on to the others.
const ANNOUNCE_TIME: Duration = Duration::from_millis(300);
/// How long a node with another gossip key is remembered. By default, it tries again within 30 s.
const WRONG_KEY_TIME: Duration = Duration::from_secs(60);
/// Maximum number of such nodes that are remembered.
const WRONG_KEYS_MAX: usize = 16;
/// Maximum number of addresses from `muster join` that are remembered.
const MANUAL_ENTRIES_MAX: usize = 16;
/// Maximum number of addresses at which another key is tried at once.
const FAILED_CONTACTS_MAX: usize = 32;

/// A running gossip pool. Its sockets are open from the start, but it answers no packets until
/// [`Gossip::open`] is called.
#[derive(Clone)]
pub struct Gossip {
    pub(crate) link: Arc<SharedState>,
    pub(crate) commands: mpsc::Sender<DriverCommand>,
    pub(crate) timing: watch::Sender<Timing>,
    pub(crate) remembered: watch::Sender<Option<Duration>>,
    /// Used only in a WAN pool: passes the keys of the server's LAN pool to the thread of the WAN
    /// pool, because both pools use the same keys.
    pub(crate) ring: watch::Sender<Arc<KeyList>>,
    pub(crate) members: watch::Receiver<Arc<Members>>,
    pub(crate) events: broadcast::Sender<DeliveredEvent>,
    pub(crate) pool: PoolKind,
    pub(crate) address: SocketAddr,
    /// Address at which other members are told to reach this node.
    pub(crate) advertised: IpAddr,
    pub(crate) is_server: bool,
    /// The members that the previous run of this node knew. Empty if that run left on purpose, unless
    /// the configuration says to rejoin.
    pub(crate) peers: KnownPeers,
    pub(crate) former: FormerMembers,
    /// See [`PoolSecurity::sources`](crate::PoolSecurity::sources).
    pub(crate) sources: SourceFilter,
    /// The keyring file, if this node keeps one.
    pub(crate) keyring_path: Option<PathBuf>,
    /// The key of the setting `encrypt`.
    pub(crate) configured_key: watch::Sender<Option<GossipKey>>,
    pub(crate) rng: Rng,
}

/// State that the gossip thread and the handles share.
#[derive(Default)]
pub(crate) struct SharedState {
    /// Notified when the pool may start to answer packets.
    pub(crate) open: Notify,
    /// Statistics for operators, updated by the gossip thread.
    pub(crate) stats: Mutex<BTreeMap<String, String>>,
    /// See [`Gossip::key_ids`]. Updated together with the statistics.
    pub(crate) key_ids: Mutex<Vec<u32>>,
    /// Our coordinate, updated together with the statistics.
    pub(crate) coordinate: Mutex<CoordinateV1>,
    /// In a WAN pool: the latest known coordinates of all members.
    pub(crate) coordinates: Mutex<Arc<BTreeMap<NodeId, CoordinateV1>>>,
    /// See [`Membership::deafness`].
    pub(crate) is_deaf: watch::Sender<bool>,
    /// See [`Membership::has_lost_address`].
    has_lost_address: AtomicBool,
    /// See [`Gossip::is_mute`].
    pub(crate) is_mute: std::sync::atomic::AtomicBool,
    /// Notified when a datagram arrives while this node knows no live member.
    pub(crate) sought: Notify,
    /// See [`Membership::join_failure`].
    pub(crate) join_failure: Mutex<Option<String>>,
    /// The addresses from `muster join` that have answered, the newest last.
    manual_entries: Mutex<Vec<String>>,
    /// Whether the last member that has answered a join has refused this node's id.
    is_id_refused: AtomicBool,
    /// Why this node neither joins nor lets others join until its restart. Not set while it does.
    pub(crate) stopped_joining: OnceLock<&'static str>,
    /// See [`Membership::wrong_keys`]. Each address has the time of its last attempt.
    wrong_keys: Mutex<BTreeMap<IpAddr, Instant>>,
    /// The keys that the pool uses.
    ring: Mutex<Arc<KeyList>>,
    /// The same keys, for RPC.
    rpc_keys: watch::Sender<Arc<KeyTls>>,
    /// The WAN pool that uses the keys of this pool. Set only in the LAN pool of a server.
    wan: OnceLock<Arc<Gossip>>,
    /// The LAN pool of the same server. Set only in a WAN pool.
    lan: OnceLock<Weak<Gossip>>,
    /// Set only in the LAN pool of a server.
    pub(crate) server: OnceLock<LocalServer>,
    /// Addresses that this node has lately failed to join. The nodes there may use another key.
    pub(crate) failed_contacts: Mutex<VecDeque<SocketAddr>>,
    /// Notified after each such failure.
    pub(crate) contact_failed: Notify,
    /// Set if the agent receives messages.
    inbox: OnceLock<MessageInbox>,
    /// Set if the agent continues tunnels.
    pub(crate) tunnels: OnceLock<mpsc::Sender<TunnelRequest>>,
}

impl SharedState {
    /// Returns the addresses from `muster join` that have answered.
    pub(crate) fn manual_entries(&self) -> Vec<String> {
        rt::lock(&self.manual_entries).clone()
    }

    /// Remembers addresses from `muster join`, and forgets the oldest ones if there are too many.
    pub(crate) fn add_manual_entries(&self, entries: Vec<String>) {
        let mut all = rt::lock(&self.manual_entries);
        all.retain(|known| !entries.contains(known));
        all.extend(entries);

        let surplus = all.len().saturating_sub(MANUAL_ENTRIES_MAX);
        all.drain(..surplus);
    }

    /// Remembers that a node with another gossip key has tried to join.
    pub(crate) fn note_wrong_key(&self, from: IpAddr) {
        let mut all = rt::lock(&self.wrong_keys);
        all.retain(|address, time| *address != from && time.elapsed() < WRONG_KEY_TIME);
        if all.len() < WRONG_KEYS_MAX {
            all.insert(from, Instant::now());
        }
    }

    fn note_failed_contact(&self, address: SocketAddr) {
        let mut all = rt::lock(&self.failed_contacts);
        all.retain(|known| *known != address);
        all.push_front(address);
        all.truncate(FAILED_CONTACTS_MAX);
        self.contact_failed.notify_one();
    }

    /// Passes a member's message to the agent, or drops it if the agent receives none.
    pub(crate) fn deliver(&self, from: NodeId, body: Vec<u8>) {
        if let Some(inbox) = self.inbox.get() {
            inbox.deliver(from, body);
        }
    }

    /// Stores the keys that the pool uses from now on, and passes them to the WAN pool.
    pub(crate) fn set_ring(&self, ring: Arc<KeyList>) {
        let mut held = rt::lock(&self.ring);
        *held = ring;
        self.rpc_keys.send_replace(Arc::new(held.rpc_tls()));
        if let Some(wan) = self.wan.get() {
            wan.ring.send_replace(Arc::clone(&held));
        }
    }

    /// Returns the keys that the pool uses.
    pub(crate) fn ring(&self) -> Arc<KeyList> {
        Arc::clone(&rt::lock(&self.ring))
    }

    /// Returns the WAN pool that uses the keys of this LAN pool.
    pub(crate) fn wan(&self) -> Option<Arc<Gossip>> {
        self.wan.get().cloned()
    }

    /// Returns the LAN pool of the same server. `None` if this is not a
    /// WAN pool, or if the LAN pool has stopped.
    pub(crate) fn lan(&self) -> Option<Arc<Gossip>> {
        self.lan.get().and_then(Weak::upgrade)
    }

    /// See [`Gossip::set_wan`].
    fn set_wan(&self, wan: Arc<Gossip>) {
        // Hold the lock, so that the keys cannot change until the WAN pool has them.
        let ring = rt::lock(&self.ring);
        let wan = self.wan.get_or_init(|| wan);
        wan.ring.send_replace(Arc::clone(&ring));
    }
}

/// A request to the gossip thread.
#[derive(Debug)]
pub(crate) enum DriverCommand {
    /// See [`Gossip::contact_node`].
    Join {
        address: SocketAddr,
        expected: Option<NodeId>,
        done: oneshot::Sender<Result<AnsweringNode, MembershipError>>,
    },
    /// Save the addresses from `muster join` for the next start.
    SaveManualEntries,
    /// Check whether the given node is still alive, because it may have failed.
    Probe(NodeId),
    /// See [`Membership::force_leave`].
    ForceLeave { name: String, prune: bool, done: oneshot::Sender<Result<(), MembershipError>> },
    /// See [`Membership::fire_event`].
    Fire { event: GossipEvent, done: oneshot::Sender<Result<(), MembershipError>> },
    /// Send a keyring request to all members; see [`Membership::keyring`].
    Keyring { request: KeyringRequest, done: oneshot::Sender<Vec<KeyringMember>> },
    /// See [`Gossip::announce_setting`].
    SetConfiguredKey(Option<KeyFingerprint>),
    /// Send a keyring request to this member. The member passes the request on to other
    /// datacenters, or handles it for its own datacenter. The result is the frame with the reply.
    Relay { to: Arc<Member>, request: RelayRequest, done: oneshot::Sender<Result<Vec<u8>, String>> },
    /// See [`Gossip::send_messages`].
    Send(Vec<(NodeId, Vec<u8>)>),
    /// See [`Gossip::open_tunnel`].
    Tunnel { via: NodeId, done: oneshot::Sender<Option<TunnelPlan>> },
    /// See [`Gossip::announce_restart`].
    AnnounceRestart,
    /// See [`Gossip::set_tag`].
    SetTag { name: &'static str, value: Option<Name> },
    /// See [`Membership::failures`].
    Failures { done: oneshot::Sender<BTreeMap<NodeId, FailureKind>> },
    /// See [`Gossip::confirmed_failures`].
    ConfirmedFailures { done: oneshot::Sender<BTreeSet<NodeId>> },
    /// See [`Gossip::failure_ages`].
    FailureAges { done: oneshot::Sender<BTreeMap<NodeId, Duration>> },
    /// See [`Membership::leave`].
    Leave { done: oneshot::Sender<()> },
    /// See [`Membership::inspect`].
    Inspect { done: oneshot::Sender<PoolInspection> },
}

/// The node that answered at an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AnsweringNode {
    /// A member with this name.
    Member(Name),
    /// This process itself.
    Ourselves,
    /// The node with this id, which is not the expected one. No members were exchanged with it.
    Stranger(NodeId),
}

impl Gossip {
    /// Starts to answer packets and streams of other nodes.
    pub fn open(&self) {
        self.link.open.notify_one();
    }

    /// Returns the public ids by which datagrams name our keys, first that of the primary key.
    pub fn key_ids(&self) -> Vec<u32> {
        rt::lock(&self.link.key_ids).clone()
    }

    /// Returns the keys in the form in which RPC proves them.
    pub fn rpc_keys(&self) -> KeyTlsSource {
        self.link.rpc_keys.subscribe()
    }

    /// Connects the LAN pool of a server with the WAN pool of the same server. The WAN pool then
    /// uses the keys of the LAN pool. Must be called once, before [`Gossip::open`] of the WAN pool
    /// and before the server and the agent start.
    pub fn set_wan(self: &Arc<Self>, wan: Arc<Gossip>) {
        // Ignore the error, which occurs only if the pools are already connected.
        let _ = wan.link.lan.set(Arc::downgrade(self));
        self.link.set_wan(wan);
    }

    /// Connects the LAN pool of a server with that server. Must be called once, before [`Gossip::open`].
    pub fn set_server(&self, server: LocalServer) {
        let _ = self.link.server.set(server);
    }

    /// Sets the key that this node confirms to the servers as its setting.
    pub(crate) async fn announce_setting(&self, key: Option<KeyFingerprint>) {
        // If gossip has stopped, no server can ask.
        let _ = self.commands.send(DriverCommand::SetConfiguredKey(key)).await;
    }

    /// Changes the timings of the protocol on this node. Other members may use different timings.
    pub fn set_timing(&self, timing: Timing) {
        self.timing.send_if_modified(|current| std::mem::replace(current, timing) != timing);
    }

    /// Replaces the timings of the WAN pool, if this node is in one.
    pub fn set_wan_timing(&self, timing: Timing) {
        if let Some(wan) = self.link.wan.get() {
            wan.set_timing(timing);
        }
    }

    /// Sets how long other members keep this node in their tables after it has failed. `None`
    /// stands for their default. The time is sent as one of this node's tags, so no new join is
    /// needed.
    pub fn set_remembered(&self, time: Option<Duration>) {
        self.remembered.send_replace(time);
    }

    /// Tells the other members that this process is about to restart. The leader then keeps the
    /// services of this node in use for a while. Returns when the process may stop.
    pub async fn announce_restart(&self) {
        let is_alone = self.members.borrow().alive().nth(1).is_none();
        if !is_alone && self.commands.send(DriverCommand::AnnounceRestart).await.is_ok() {
            tokio::time::sleep(ANNOUNCE_TIME).await;
        }
    }

    /// Sets or removes a tag of this node for the rest of this run. Each change reaches all members.
    pub async fn set_tag(&self, name: &'static str, value: Option<Name>) {
        // If gossip has stopped, this node has no tags any more.
        let _ = self.commands.send(DriverCommand::SetTag { name, value }).await;
    }

    /// Announces that the machine has lost this address of gossip. `None` takes that back.
    pub async fn set_lost_address(&self, address: Option<IpAddr>) {
        self.link.has_lost_address.store(address.is_some(), Ordering::Relaxed);
        self.set_tag(LOST_ADDRESS_TAG, address.map(|it| it.to_string().into())).await;
    }

    /// The address of the gossip sockets, with the actual port.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Whether the previous run of this node has left the cluster on purpose.
    pub fn has_left_before(&self) -> bool {
        self.former.members.is_some()
    }

    /// Subscribes to the events that arrive from now on.
    pub fn events(&self) -> broadcast::Receiver<DeliveredEvent> {
        self.events.subscribe()
    }

    /// Returns how long ago each failed member was marked, unless this node was isolated then.
    pub async fn failure_ages(&self) -> BTreeMap<NodeId, Duration> {
        self.ask(|done| DriverCommand::FailureAges { done }).await.unwrap_or_default()
    }

    /// Returns the failed members that another member could not reach either.
    pub async fn confirmed_failures(&self) -> BTreeSet<NodeId> {
        self.ask(|done| DriverCommand::ConfirmedFailures { done }).await.unwrap_or_default()
    }

    /// Whether the members answer this node only over TCP, so that its datagrams seem to get lost.
    pub fn is_mute(&self) -> bool {
        self.link.is_mute.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Returns a receiver that says whether this node is [deaf](Membership::deafness).
    pub fn watch_deafness(&self) -> watch::Receiver<bool> {
        self.link.is_deaf.subscribe()
    }

    /// Returns the messages that members send to this node from now on. Only the receiver of the
    /// first call gets any.
    pub fn messages(&self) -> mpsc::Receiver<MemberMessage> {
        let (inbox, messages) = MessageInbox::new();
        let _ = self.link.inbox.set(inbox);
        messages
    }

    /// Sends messages of at most 8 MiB to other members, with gossip's port and encryption. They may
    /// be lost or arrive in another order. Members that receive none drop them.
    pub fn send_messages(&self, messages: Vec<(NodeId, Vec<u8>)>) {
        if !messages.is_empty() && self.commands.try_send(DriverCommand::Send(messages)).is_err() {
            crate::wire::dropped("message");
        }
    }

    /// Returns the tunnels that members open to this node from now on. Only the receiver of the first
    /// call gets any.
    pub fn tunnel_requests(&self) -> mpsc::Receiver<TunnelRequest> {
        let (queue, requests) = mpsc::channel(TUNNELS_WAITING_MAX);
        let _ = self.link.tunnels.set(queue);
        requests
    }

    /// Connects to the member `via`, and asks it to continue the connection to a server. The caller
    /// must limit the time.
    pub fn open_tunnel(
        &self,
        via: NodeId,
        server: SocketAddr,
    ) -> BoxFuture<'static, io::Result<TcpStream>> {
        let plan = self.ask(|done| DriverCommand::Tunnel { via, done });
        Box::pin(async move {
            plan.await.ok().flatten().ok_or(io::ErrorKind::NotFound)?.open(server).await
        })
    }

    /// Contacts whichever node has this address, and merges both member tables.
    pub async fn contact(&self, address: SocketAddr) -> Result<AnsweringNode, MembershipError> {
        self.contact_node(address, None).await
    }

    /// Like [`Gossip::contact`]. If a node is `expected` and another one answers, nothing is merged.
    pub(crate) async fn contact_node(
        &self,
        address: SocketAddr,
        expected: Option<NodeId>,
    ) -> Result<AnsweringNode, MembershipError> {
        if let Some(reason) = self.link.stopped_joining.get() {
            return Err(MembershipError::Join((*reason).to_owned()));
        }
        if self.address.ip().is_unspecified() && !can_reach(address.ip(), self.advertised) {
            return Err(MembershipError::Join(format!(
                "this node advertises {}, which other machines cannot reach; restart it with {}",
                self.advertised,
                self.pool.advertise_flag()
            )));
        }

        self.sources.add_join_address(address.ip());
        let answer = self.ask(|done| DriverCommand::Join { address, expected, done }).await?;
        if let Ok(AnsweringNode::Member(_)) | Err(MembershipError::IdTaken(_)) = answer {
            self.link.is_id_refused.store(answer.is_err(), Ordering::Relaxed);
        }
        if let Err(MembershipError::Join(_)) = answer {
            self.link.note_failed_contact(address);
        }
        answer
    }

    /// Sends a command to the gossip thread, and waits for the answer.
    fn ask<T: Send + 'static>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> DriverCommand,
    ) -> BoxFuture<'static, Result<T, MembershipError>> {
        let (done, answer) = oneshot::channel();
        let (commands, command) = (self.commands.clone(), command(done));
        Box::pin(async move {
            commands.send(command).await.map_err(|_| MembershipError::Stopped)?;
            answer.await.map_err(|_| MembershipError::Stopped)
        })
    }
}

/// Whether a member at the address `member` may be able to reach our address `advertised`. Loopback
/// can only be reached from this machine, and only addresses of this machine can be bound.
fn can_reach(member: IpAddr, advertised: IpAddr) -> bool {
    !advertised.is_loopback() || member.is_loopback() || UdpSocket::bind((member, 0)).is_ok()
}

impl Membership for Gossip {
    fn members(&self) -> Arc<Members> {
        Arc::clone(&self.members.borrow())
    }

    fn changed(&self, after: u64) -> BoxFuture<'static, Arc<Members>> {
        let mut members = self.members.clone();
        Box::pin(async move {
            let found = members.wait_for(|members| members.sequence > after).await;
            let found = found.ok().map(|members| Arc::clone(&members));
            match found {
                Some(members) => members,
                // The gossip thread has stopped, so nothing will change any more.
                None => std::future::pending().await,
            }
        })
    }

    fn probe_now(&self, node: NodeId) {
        if self.commands.try_send(DriverCommand::Probe(node)).is_err() {
            metrics::counter!("serf.hint.dropped").increment(1);
        }
    }

    fn join(&self, addresses: Vec<String>) -> BoxFuture<'static, Result<usize, MembershipError>> {
        let gossip = self.clone();
        Box::pin(async move {
            let attempt = join_entries(&gossip, &addresses, JoinEntrySource::Client).await;
            attempt.publish(&gossip);

            if attempt.members > 0 {
                gossip.link.add_manual_entries(addresses);
                // If gossip has stopped, the next start has only the members of this run.
                let _ = gossip.commands.send(DriverCommand::SaveManualEntries).await;
            }
            attempt.answered()
        })
    }

    fn join_member(
        &self,
        node: NodeId,
        address: SocketAddr,
    ) -> BoxFuture<'static, Result<(), MembershipError>> {
        let gossip = self.clone();
        Box::pin(async move {
            let answer = gossip.contact_node(address, Some(node)).await;
            AttemptResult::of(address, answer).answered().map(drop)
        })
    }

    fn force_leave(
        &self,
        name: &str,
        prune: bool,
    ) -> BoxFuture<'static, Result<(), MembershipError>> {
        let answer =
            self.ask(|done| DriverCommand::ForceLeave { name: name.to_owned(), prune, done });
        Box::pin(async move { answer.await? })
    }

    fn failures(&self) -> BoxFuture<'static, BTreeMap<NodeId, FailureKind>> {
        let failures = self.ask(|done| DriverCommand::Failures { done });
        Box::pin(async move { failures.await.unwrap_or_default() })
    }

    fn deafness(&self) -> BoxFuture<'static, ()> {
        let link = Arc::clone(&self.link);
        // The future owns the sender, so waiting cannot fail.
        Box::pin(async move { drop(link.is_deaf.subscribe().wait_for(|is_deaf| *is_deaf).await) })
    }

    fn has_lost_address(&self) -> bool {
        self.link.has_lost_address.load(Ordering::Relaxed)
    }

    fn fire_event(&self, event: GossipEvent) -> BoxFuture<'static, Result<(), MembershipError>> {
        let answer = self.ask(|done| DriverCommand::Fire { event, done });
        Box::pin(async move { answer.await? })
    }

    fn leave(&self) -> BoxFuture<'static, Result<(), MembershipError>> {
        self.ask(|done| DriverCommand::Leave { done })
    }

    fn coordinate(&self) -> Option<CoordinateV1> {
        Some(*rt::lock(&self.link.coordinate))
    }

    fn keyring(
        &self,
        op: KeyringOp,
    ) -> BoxFuture<'static, Result<Vec<KeyringMember>, MembershipError>> {
        self.ask(|done| DriverCommand::Keyring { request: KeyringChange::of(op).into(), done })
    }

    fn wan(&self) -> Option<Arc<dyn Membership>> {
        self.link.wan.get().map(|wan| Arc::clone(wan) as Arc<dyn Membership>)
    }

    fn coordinates(&self) -> Arc<BTreeMap<NodeId, CoordinateV1>> {
        Arc::clone(&rt::lock(&self.link.coordinates))
    }

    fn inspect(&self) -> BoxFuture<'static, Result<PoolInspection, MembershipError>> {
        self.ask(|done| DriverCommand::Inspect { done })
    }

    fn join_failure(&self) -> Option<String> {
        match self.link.stopped_joining.get() {
            Some(reason) => Some((*reason).to_owned()),
            None => rt::lock(&self.link.join_failure).clone(),
        }
    }

    fn is_id_refused(&self) -> bool {
        self.link.is_id_refused.load(Ordering::Relaxed) && self.members().alive().nth(1).is_none()
    }

    fn wrong_keys(&self) -> Vec<IpAddr> {
        let (all, members) = (rt::lock(&self.link.wrong_keys).clone(), self.members());
        let recent = all.into_iter().filter(|(_, time)| time.elapsed() < WRONG_KEY_TIME);
        let has_joined = |address: &IpAddr| members.alive().any(|it| it.address.ip() == *address);
        recent.map(|(address, _)| address).filter(|address| !has_joined(address)).collect()
    }

    fn stats(&self) -> BTreeMap<String, String> {
        rt::lock(&self.link.stats).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_can_only_be_reached_from_this_machine() {
        let [loopback, other, ours] =
            [[127, 0, 0, 1], [203, 0, 113, 9], [10, 0, 0, 7]].map(IpAddr::from);
        assert!(can_reach(loopback, loopback) && can_reach(other, ours));
        assert!(!can_reach(other, loopback));
    }
}
