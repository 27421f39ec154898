//! Handles status requests, changes of the Raft configuration by operators, and user events.

use std::sync::Arc;
use std::time::Duration;

use model::gossip::event::GossipEvent;
use model::gossip::members::{Member, MemberState, MembershipError};
use model::row::{CoordinateV1, NodeCoordinateV1};
use model::rpc::{Body, CoordinateMap, Op, Request, RpcError, RpcResult, ServerStatus};
use model::{LogIndex, Name, NodeId};
use state::{Table, WatchKey, WatchedData};
use tokio::time::{sleep, timeout};

use crate::endpoint::{Endpoint, WriteResult, rejected};

/// Namespace of the catalog's nodes.
const NAMESPACE: &str = "default";
/// Pause before another attempt to pass an event to gossip. Gossip rejects events while too many
/// are queued.
const BUSY_PAUSE: Duration = Duration::from_millis(100);
/// Longest wait for the id of a new cluster. A leader that cannot write never creates one.
const CLUSTER_ID_WAIT: Duration = Duration::from_secs(1);

impl Endpoint {
    /// Waits while the first leader creates the certificate authority. The cluster has its id by
    /// then, which clients must not see change.
    pub(in crate::endpoint) async fn wait_for_cluster_id(&self) {
        let consensus = &self.parts.consensus;
        let is_missing =
            || self.parts.config.connect.is_some() && consensus.state().connect().is_none();
        if !is_missing() {
            return;
        }

        let watched = WatchedData::Table(Table::ServiceCa);
        let created =
            consensus.registry().register(&[WatchKey { namespace: NAMESPACE.into(), watched }]);
        // It may have been created just before the watch began.
        if is_missing() {
            let _ = timeout(CLUSTER_ID_WAIT, created).await;
        }
    }

    /// Handles operations that this server can answer immediately.
    pub(in crate::endpoint) fn status(&self, request: &Request) -> RpcResult {
        let consensus = &self.parts.consensus;
        let body = match &request.op {
            Op::StatusLeader => {
                let leader = consensus.leadership().get().leader;
                Body::Address(leader.map_or("".into(), |(_, at)| at.to_string().into()))
            }
            Op::StatusPeers => {
                let (_, servers) = consensus.configuration();
                Body::Names(servers.into_iter().map(|server| server.address).collect())
            }
            Op::ServerStatus => Body::ServerStatus(Box::new(self.own_status(&request.namespace))),
            Op::Datacenters => Body::Names(self.datacenters()),
            Op::CoordinateMaps => Body::CoordinateMaps(self.coordinate_maps()),
            Op::RaftConfiguration => {
                let (index, mut servers) = consensus.configuration();
                let members = self.parts.gossip.members();
                for server in &mut servers {
                    let member = members.list.iter().find(|member| member.id == server.id);
                    // As in Consul, a server that gossip does not know is shown as `(unknown)`.
                    server.node = member.map_or("(unknown)".into(), |member| member.name.clone());
                }
                Body::RaftServers { index, servers }
            }
            Op::Connect(op) => return self.sign(op),
            Op::AgentCertificate(request) => {
                Body::AgentCertificate(Box::new(self.issue_certificate(request)?))
            }
            _ => return Err(rejected("this operation is not a status request")),
        };
        self.reply(LogIndex::ZERO, body)
    }

    fn own_status(&self, namespace: &str) -> ServerStatus {
        let consensus = &self.parts.consensus;
        let (state, leadership) = (consensus.state(), consensus.leadership().get());
        let (_, mut servers) = consensus.configuration();
        // The operation needs no permission, unlike reading the names of nodes.
        for server in &mut servers {
            server.node = Name::default();
        }

        // Patroni stops trusting a cluster whose term falls while its id stays.
        let (cluster_id, term) = match consensus.rising_term() {
            Some((lineage, term)) => (Some(lineage.to_string().into()), term),
            None => (state.connect().map(|it| Name::clone(&it.cluster_id)), leadership.term),
        };
        ServerStatus {
            cluster_id,
            term,
            leader: leadership.leader.map(|(id, _)| id),
            servers,
            applied: state.applied(),
            revision: state.table_index(namespace, Table::Kv).max(LogIndex(1)),
            kv_bytes: state.kv_bytes(namespace),
            is_disk_low: consensus.is_disk_low(),
        }
    }

    /// Passes a user event to gossip. If gossip has too many events, waits for up to `hold`, then
    /// rejects the event.
    pub(in crate::endpoint) async fn fire_event(&self, op: &Op, hold: Duration) -> RpcResult {
        let Op::EventFire(event) = op else {
            return Err(rejected("this operation is not an event"));
        };
        event.check().map_err(|error| rejected(error.to_string()))?;
        let end = self.now() + hold;
        loop {
            let told = self.parts.gossip.fire_event(GossipEvent::User((**event).clone())).await;
            match told {
                Ok(()) => return self.reply(LogIndex::ZERO, Body::Done),
                Err(MembershipError::Busy) if self.now() < end => sleep(BUSY_PAUSE).await,
                Err(MembershipError::Busy) => return Err(RpcError::Busy),
                Err(error) => return Err(rejected(error.to_string())),
            }
        }
    }

    /// Returns the names of all datacenters: this one first, then the others, nearest first.
    pub(in crate::endpoint) fn datacenters(&self) -> Vec<Name> {
        let ours: Name = self.parts.config.datacenter.as_str().into();
        std::iter::once(ours).chain(self.parts.datacenters.nearest_first()).collect()
    }

    /// Returns the network coordinates of the servers in each datacenter, as the WAN pool measures
    /// them. This datacenter comes first, then the others, nearest first. A server that has no
    /// coordinate yet gets the initial one.
    fn coordinate_maps(&self) -> Vec<CoordinateMap> {
        let Some(wan) = self.parts.gossip.wan() else { return vec![self.own_map()] };
        let (members, coordinates) = (wan.members(), wan.coordinates());
        let map = |datacenter: Name| {
            let suffix = format!(".{datacenter}");
            let servers = members.list.iter().filter(|member| {
                member.is_server()
                    && member.state != MemberState::Left
                    && member.tag("dc") == *datacenter
            });
            let servers = servers.map(|member| NodeCoordinateV1 {
                node: member.name.strip_suffix(&*suffix).unwrap_or(&member.name).into(),
                segment: Name::default(),
                coordinate: coordinates.get(&member.id).copied().unwrap_or_default(),
            });
            CoordinateMap { servers: servers.collect(), datacenter }
        };
        self.datacenters().into_iter().map(map).collect()
    }

    /// Returns the network coordinates of the servers in this datacenter. Takes them from the
    /// catalog, because this server has no WAN pool.
    fn own_map(&self) -> CoordinateMap {
        let (members, state) = (self.parts.gossip.members(), self.parts.consensus.state());
        let present =
            |member: &&Arc<Member>| member.is_server() && member.state != MemberState::Left;
        let place = |member: &Arc<Member>| {
            let known = state.coordinates_of_node(NAMESPACE, &member.name);
            let known = known.iter().find(|row| row.segment.is_empty());
            NodeCoordinateV1 {
                node: member.name.clone(),
                segment: Name::default(),
                coordinate: known.map_or_else(CoordinateV1::default, |row| row.coordinate),
            }
        };
        CoordinateMap {
            datacenter: self.parts.config.datacenter.as_str().into(),
            servers: members.list.iter().filter(present).map(place).collect(),
        }
    }

    pub(in crate::endpoint) async fn transfer(&self, to: Option<NodeId>) -> WriteResult {
        let done = self.parts.consensus.transfer(to).await;
        match done {
            Ok(()) => Ok((LogIndex::ZERO, Body::Done)),
            // Convert the error to a rejection, so that the request is not sent again to the next
            // leader.
            Err(RpcError::Broken(text)) => Err(rejected(text)),
            Err(error) => Err(error),
        }
    }

    pub(in crate::endpoint) async fn remove_peer(&self, id: NodeId) -> WriteResult {
        let consensus = &self.parts.consensus;
        let (_, servers) = consensus.configuration();
        if servers.iter().all(|server| server.id != id) {
            let text = format!("id \"{id}\" was not found in the Raft configuration");
            return Err(rejected(text));
        }
        // The removed server may still be alive. Prevent the leader's reconciliation from adding it
        // again immediately.
        self.parts.duties.recently_removed.add(id, self.now());
        match consensus.remove_server(id).await {
            Ok(()) => Ok((LogIndex::ZERO, Body::Done)),
            // After all other errors, the server may still be removed.
            Err(refusal @ RpcError::Rejected(_)) => {
                self.parts.duties.recently_removed.remove(id);
                Err(refusal)
            }
            Err(RpcError::Broken(text)) => Err(rejected(text)),
            Err(error) => Err(error),
        }
    }
}
