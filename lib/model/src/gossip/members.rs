//! The members of a gossip pool, and the interface through which servers and request handlers use
//! gossip.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::backend::BoxFuture;
use crate::gossip::event::GossipEvent;
use crate::gossip::inspect::PoolInspection;
use crate::gossip::keyring::{KeyringMember, KeyringOp};
use crate::gossip::tags::Tags;
use crate::id::{Name, NodeId};
use crate::row::CoordinateV1;
use crate::text::case;

/// Name of the tag that a node has while its agent is restarting. The services on the node continue
/// to run.
pub const RESTARTING_TAG: &str = "restarting";

/// Name of the tag that a node has while its machine lacks the address at which members reach it.
/// The value is that address.
pub const LOST_ADDRESS_TAG: &str = "lost";

/// The interface through which servers and request handlers use gossip.
pub trait Membership: Send + Sync + 'static {
    /// All known members, including this node.
    fn members(&self) -> Arc<Members>;

    /// Waits until `Members::sequence` is above `after`, then returns the members.
    fn changed(&self, after: u64) -> BoxFuture<'static, Arc<Members>>;

    /// Reports that the connection between this process and `node` broke, so that gossip probes
    /// `node` immediately.
    fn probe_now(&self, node: NodeId);

    /// Contacts these members (`ip:port` or `host:port`) and exchanges state with them. Returns how
    /// many responded, or the first error if none did. The addresses are tried again whenever a server is
    /// missing.
    fn join(&self, addresses: Vec<String>) -> BoxFuture<'static, Result<usize, MembershipError>>;

    /// Exchanges state with the node that has this id. Fails if another one answers at its address.
    fn join_member(
        &self,
        _node: NodeId,
        _address: SocketAddr,
    ) -> BoxFuture<'static, Result<(), MembershipError>> {
        Box::pin(std::future::ready(Err(MembershipError::Stopped)))
    }

    /// Marks a failed member as left. With `prune`, removes it immediately.
    fn force_leave(
        &self,
        name: &str,
        prune: bool,
    ) -> BoxFuture<'static, Result<(), MembershipError>>;

    /// Returns how the failure of each failed member was noticed. Omits members for which this is
    /// not known.
    fn failures(&self) -> BoxFuture<'static, BTreeMap<NodeId, FailureKind>> {
        Box::pin(std::future::ready(BTreeMap::new()))
    }

    /// Waits until this node is deaf: it has other members, but their datagrams, or their answers to
    /// its own, have stopped. They may soon mark it failed. Returns at once while that lasts.
    fn deafness(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }

    /// Whether this node has the tag [`LOST_ADDRESS_TAG`]. No firewall is then the cause of its deafness.
    fn has_lost_address(&self) -> bool {
        false
    }

    /// Sends an event to every agent of the datacenter, including this one. Delivery is not
    /// guaranteed. The default implementation, for pools without events, ignores the event.
    fn fire_event(&self, _event: GossipEvent) -> BoxFuture<'static, Result<(), MembershipError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Announces that this node is leaving. Returns after the other members have had time to
    /// receive the announcement.
    fn leave(&self) -> BoxFuture<'static, Result<(), MembershipError>>;

    /// The WAN pool, whose members are the servers of all datacenters. `None` if this node is not a
    /// member of it.
    fn wan(&self) -> Option<Arc<dyn Membership>> {
        None
    }

    /// Network coordinate of this node; `None` if the pool does not measure coordinates.
    fn coordinate(&self) -> Option<CoordinateV1> {
        None
    }

    /// Latest known network coordinates of the members, including this node. Only WAN pools keep
    /// them; the coordinates of a LAN pool are in the catalog.
    fn coordinates(&self) -> Arc<BTreeMap<NodeId, CoordinateV1>> {
        Arc::default()
    }

    /// Lists or changes the encryption keys of all members of this datacenter. Returns each
    /// member's result.
    fn keyring(
        &self,
        _op: KeyringOp,
    ) -> BoxFuture<'static, Result<Vec<KeyringMember>, MembershipError>> {
        Box::pin(std::future::ready(Err(MembershipError::Stopped)))
    }

    /// Members of the WAN pool; empty if this node is not in a WAN pool.
    fn wan_members(&self) -> Arc<Members> {
        self.wan().map_or_else(Arc::default, |wan| wan.members())
    }

    /// Why the last attempt to join has failed; `None` if a member has answered.
    fn join_failure(&self) -> Option<String> {
        None
    }

    /// Whether this node is alone, because the members have refused it for an id that a live one has. It
    /// then probably runs on a copy of that member's data directory.
    fn is_id_refused(&self) -> bool {
        false
    }

    /// The addresses from which nodes with another gossip key have lately tried to join.
    fn wrong_keys(&self) -> Vec<std::net::IpAddr> {
        Vec::new()
    }

    /// Statistics for operators (`serf_lan` in `/v1/agent/self`), by name.
    fn stats(&self) -> BTreeMap<String, String>;

    /// Returns everything that this node knows about each member, and why the member is in its
    /// state. Used for diagnosis.
    fn inspect(&self) -> BoxFuture<'static, Result<PoolInspection, MembershipError>> {
        Box::pin(std::future::ready(Err(MembershipError::Stopped)))
    }
}

/// Reasons why a gossip operation failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// There is no member with this name. The error text is Consul's.
    #[error("agent: No node found with name '{0}'")]
    UnknownMember(String),
    /// The other member refused, or could not be reached.
    #[error("{0}")]
    Join(String),
    /// Too many events are waiting to be sent.
    #[error("too many events at once; try again")]
    Busy,
    /// Another live member has the name of this node, or the name or id of the contacted one. Gossip is
    /// probing that member. If the member turns out to be dead, another attempt succeeds within seconds.
    #[error("{0}")]
    Taken(String),
    /// Like [`MembershipError::Taken`], for the id of this node.
    #[error("{0}")]
    IdTaken(String),
    /// Gossip has stopped.
    #[error("gossip has stopped")]
    Stopped,
}

/// How the failure of a member was noticed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureKind {
    /// Nothing listens on the member's port, but its machine responds. So only the process has
    /// stopped.
    Process,
    /// The member does not respond at all. It had been silent for at least this long when it was
    /// marked as failed.
    Silence(Duration),
    /// This node has received nothing from any member. Its own network may be at fault.
    Isolation,
}

/// The members of a gossip pool at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Members {
    /// Number that increases with every change of the members.
    pub sequence: u64,
    /// Members, sorted by name.
    pub list: Vec<Arc<Member>>,
}

impl Members {
    /// Returns the member with this name, ignoring ASCII case.
    pub fn by_name(&self, name: &str) -> Option<&Arc<Member>> {
        self.list.iter().find(|member| member.name.eq_ignore_ascii_case(name))
    }

    /// Like [`Members::by_name`], for callers that look up many names. If several members have the name,
    /// returns any of them.
    pub fn binary_search(&self, name: &str) -> Option<&Arc<Member>> {
        let found = self.list.binary_search_by(|member| case::compare(&member.name, name));
        self.list.get(found.ok()?)
    }

    /// Members whose state is alive.
    pub fn alive(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.list.iter().filter(|member| member.state == MemberState::Alive)
    }
}

/// A member of a gossip pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Id of the member's node.
    pub id: NodeId,
    /// Identifies the member's run. It is higher after each start of its agent.
    pub generation: u64,
    /// Name, unique in the datacenter.
    pub name: Name,
    /// Address of the member's gossip listener.
    pub address: SocketAddr,
    /// Tags, with the names and values that Consul uses.
    pub tags: Tags,
    /// State of the member as this node sees it.
    pub state: MemberState,
}

impl Member {
    /// Returns the value of a tag; empty if it does not exist.
    pub fn tag(&self, key: &str) -> Cow<'_, str> {
        self.tags.get(key).unwrap_or_default()
    }

    /// Whether the member has announced that its agent is restarting.
    pub fn is_restarting(&self) -> bool {
        self.tags.contains_key(RESTARTING_TAG)
    }

    /// Whether the member has announced that its address no longer leads to it.
    pub fn has_lost_address(&self) -> bool {
        self.tags.contains_key(LOST_ADDRESS_TAG)
    }

    /// Whether the member is a server, according to its tags.
    pub fn is_server(&self) -> bool {
        self.tag("role") == "consul"
    }

    /// Address of the member's RPC listener. `None` if the member is not a server or has no valid
    /// `port` tag.
    pub fn rpc_address(&self) -> Option<SocketAddr> {
        if !self.is_server() {
            return None;
        }
        let port = self.tag("port").parse().ok().filter(|port| *port > 0_u16)?;
        Some(SocketAddr::new(self.address.ip(), port))
    }
}

/// State of a member. The numbers are those of Consul's `/v1/agent/members`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum MemberState {
    /// Responds to probes, or is suspected but not yet failed.
    Alive = 1,
    /// Has announced that it is leaving.
    Leaving = 2,
    /// Has left.
    Left = 3,
    /// Has stopped responding.
    Failed = 4,
}

impl MemberState {
    /// Consul's name of the state.
    pub fn as_str(self) -> &'static str {
        match self {
            MemberState::Alive => "alive",
            MemberState::Leaving => "leaving",
            MemberState::Left => "left",
            MemberState::Failed => "failed",
        }
    }
}
