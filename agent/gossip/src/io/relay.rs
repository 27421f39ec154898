//! Sends keyring requests to all datacenters, over streams between members. The module
//! `keyring::relay` describes which members pass a request on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::Name;
use model::gossip::keyring::{KeyringDatacenter, KeyringMember};
use model::gossip::members::{Member, MemberState, Members, Membership as _, MembershipError};
use rt::ConnectionPermit;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::handle::{DriverCommand, Gossip, SharedState};
use crate::io::channel::{HandshakeParams, PeerStream};
use crate::io::stream::{self, IncomingPeer, IoStepFuture, IoStepResult};
use crate::keyring::query::KeyringRequest;
use crate::keyring::relay::{self, RELAY_REPLY, RelayRequest};
use crate::keyring::unreached::DatacenterView;
use crate::pool::PoolKind;
use crate::wire::exchange::STATE_MAX;

/// Maximum time for connecting to a member.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Maximum time for the reply of another datacenter. A change takes two rounds of at most 10 s
/// each, and longer in a datacenter with tens of thousands of agents.
pub(crate) const DATACENTER_MAX: Duration = Duration::from_secs(60);
/// Maximum time for the reply of a server that asks the other datacenters. This is the slowest kind
/// of request, so the same limit is used for all requests to a member.
pub(crate) const SERVER_MAX: Duration = Duration::from_secs(75);
/// Maximum number of datacenters that are asked at the same time.
pub(crate) const AT_ONCE: usize = 16;
/// Name in the result that stands for all other datacenters, if no server could list them.
pub(crate) const UNKNOWN: &str = "other datacenters";
pub(crate) const NO_REPLY: &str = "no reply in time";
pub(crate) const NO_SERVER: &str = "no server can be reached";

/// Sends a request to this member over a stream, and passes the reply to `done`. `limit` is the
/// time limit from connecting until the reply has arrived.
pub(crate) fn ask(
    to: Arc<Member>,
    request: RelayRequest,
    params: HandshakeParams,
    permit: ConnectionPermit,
    limit: Duration,
    done: oneshot::Sender<Result<Vec<u8>, String>>,
) -> IoStepFuture {
    Box::pin(async move {
        let _until_done = permit;
        let asked = async {
            let connecting = timeout(CONNECT_MAX, PeerStream::connect(to.address, &params));
            let connected = connecting.await.map_err(|_| "it does not respond".to_owned())?;
            let mut stream = connected.map_err(|error| error.to_string())?;
            if request.needs_encryption() && !stream.is_sealed() {
                return Err("gossip is not encrypted".to_owned());
            }
            let question = request.encode(&to.id);
            let sent = stream.write_frame(&question).await;
            sent.map_err(|error| error.to_string())?;
            stream.read_frame(STATE_MAX).await.map_err(|error| error.to_string())
        };
        // Without this limit, a member that never replies would occupy the stream forever.
        let reply = timeout(limit, asked).await.unwrap_or_else(|_| Err(NO_REPLY.to_owned()));
        // Ignore the error. Sending fails only if the caller has stopped waiting.
        let _ = done.send(reply);
        IoStepResult::Done
    })
}

/// The pool in which a request arrived.
pub(crate) struct ReceivingPool {
    pub(crate) link: Arc<SharedState>,
    pub(crate) pool: PoolKind,
    /// Datacenter of this node.
    pub(crate) datacenter: String,
    pub(crate) members: Arc<Members>,
}

impl ReceivingPool {
    async fn keys(&self, request: KeyringRequest) -> Vec<KeyringDatacenter> {
        let Self { link, pool, datacenter, .. } = self;
        match pool {
            PoolKind::Lan => match link.wan() {
                Some(wan) => wan.ask_datacenters(datacenter, &request).await,
                None => Vec::new(),
            },
            PoolKind::Wan => {
                let members = match link.lan() {
                    Some(lan) => ask_members(&lan.commands, request).await,
                    None => Err(MembershipError::Stopped),
                };
                let members = members.map_err(|error| error.to_string());
                vec![KeyringDatacenter { name: datacenter.as_str().into(), members }]
            }
        }
    }

    async fn views(&self) -> Vec<DatacenterView> {
        let own = Name::from(self.datacenter.as_str());
        match self.link.lan() {
            Some(lan) => vec![lan.link.own_view(own, lan.members()).await],
            None => self.link.views(own, Arc::clone(&self.members)).await,
        }
    }
}

/// Handles the request of another member, and sends the reply on the stream on which the request
/// arrived. `limit` is the time limit for sending the reply.
pub(crate) fn answer(
    stream: PeerStream,
    from: IncomingPeer,
    request: RelayRequest,
    asked: ReceivingPool,
    permit: ConnectionPermit,
    limit: Duration,
) -> IoStepFuture {
    Box::pin(async move {
        let _until_done = permit;
        let reply = match request {
            RelayRequest::Keys(request) => relay::reply(&asked.keys(request).await),
            RelayRequest::Views => relay::view_reply(&asked.views().await),
        };
        stream::answer(stream, from, vec![reply], limit).await
    })
}

impl Gossip {
    /// Sends a request to members of our datacenter.
    pub(crate) async fn ask_own(
        &self,
        request: KeyringRequest,
    ) -> Result<KeyringDatacenter, MembershipError> {
        let members = ask_members(&self.commands, request).await?;
        Ok(KeyringDatacenter { name: self.own_datacenter(), members: Ok(members) })
    }

    /// Returns the name of our datacenter. This pool must be a LAN pool.
    pub(crate) fn own_datacenter(&self) -> Name {
        datacenter_of(&self.members())
    }

    pub(crate) fn live_servers(&self) -> Vec<Arc<Member>> {
        self.members().alive().filter(|member| member.is_server()).cloned().collect()
    }

    /// Sends a request to all members of the other datacenters. Only servers know the other
    /// datacenters, so a client agent sends the request to a server.
    pub(crate) async fn ask_others(&self, request: &KeyringRequest) -> Vec<KeyringDatacenter> {
        if let Some(wan) = self.link.wan() {
            return wan.ask_datacenters(&self.own_datacenter(), request).await;
        }
        let asked = timeout(SERVER_MAX, self.ask_first(&self.live_servers(), request)).await;
        asked.unwrap_or_else(|_| Err(NO_REPLY.to_owned())).unwrap_or_else(|why| {
            vec![KeyringDatacenter { name: UNKNOWN.into(), members: Err(why) }]
        })
    }

    /// Returns the live servers of each datacenter except `own`. This pool must be a WAN pool.
    pub(crate) fn remote_servers(&self, own: &str) -> Vec<(Name, Vec<Arc<Member>>)> {
        let mut servers: BTreeMap<Name, Vec<Arc<Member>>> = BTreeMap::new();
        for member in &self.members().list {
            let name = member.tag("dc");
            let gone = matches!(member.state, MemberState::Leaving | MemberState::Left);
            if gone || name.is_empty() || *name == *own {
                continue;
            }
            let live = servers.entry(Name::from(&*name)).or_default();
            if member.state == MemberState::Alive {
                live.push(Arc::clone(member));
            }
        }
        servers.into_iter().collect()
    }

    /// Sends a request to one server of each datacenter except `own`. This pool must be a WAN pool.
    async fn ask_datacenters(&self, own: &str, request: &KeyringRequest) -> Vec<KeyringDatacenter> {
        let mut found = Vec::new();
        for some in self.remote_servers(own).chunks(AT_ONCE) {
            let mut asked = Vec::new();
            for (name, servers) in some {
                asked.push(self.ask_datacenter(name, servers, request));
            }
            found.extend(join_all(asked).await);
        }
        found
    }

    /// Sends a request to one of the live servers of a datacenter.
    async fn ask_datacenter(
        &self,
        name: &Name,
        servers: &[Arc<Member>],
        request: &KeyringRequest,
    ) -> KeyringDatacenter {
        let asked = timeout(DATACENTER_MAX, self.ask_first(servers, request)).await;
        let members = match asked.unwrap_or_else(|_| Err(NO_REPLY.to_owned())) {
            Ok(replies) => match replies.into_iter().next() {
                Some(reply) => reply.members,
                None => Err("its reply is empty".to_owned()),
            },
            Err(why) => Err(why),
        };
        KeyringDatacenter { name: Name::clone(name), members }
    }

    /// Sends a request to these servers in turn, until one of them replies.
    pub(crate) async fn ask_first(
        &self,
        servers: &[Arc<Member>],
        request: &KeyringRequest,
    ) -> Result<Vec<KeyringDatacenter>, String> {
        let mut last = None;
        for server in servers {
            let reply = self.ask_server(server, RelayRequest::Keys(request.clone())).await;
            match reply.as_deref().map(<[u8]>::split_first) {
                Ok(Some((&RELAY_REPLY, reply))) => {
                    return relay::decode_reply(reply).map_err(|error| error.to_string());
                }
                Ok(_) => last = Some(format!("{}: it has refused the request", server.name)),
                Err(why) => last = Some(format!("{}: {why}", server.name)),
            }
        }
        Err(last.unwrap_or_else(|| NO_SERVER.to_owned()))
    }

    /// Sends a request to one server, and returns the frame with its reply.
    pub(crate) async fn ask_server(
        &self,
        server: &Arc<Member>,
        request: RelayRequest,
    ) -> Result<Vec<u8>, String> {
        let (done, reply) = oneshot::channel();
        let command = DriverCommand::Relay { to: Arc::clone(server), request, done };
        self.commands.send(command).await.map_err(|_| MembershipError::Stopped.to_string())?;
        reply.await.unwrap_or_else(|_| Err("too many open streams".to_owned()))
    }
}

/// Sends a request to all members of the LAN pool. `lan` is the queue of commands for this pool.
async fn ask_members(
    lan: &mpsc::Sender<DriverCommand>,
    request: KeyringRequest,
) -> Result<Vec<KeyringMember>, MembershipError> {
    let (done, answer) = oneshot::channel();
    let sent = lan.send(DriverCommand::Keyring { request, done }).await;
    sent.map_err(|_| MembershipError::Stopped)?;
    answer.await.map_err(|_| MembershipError::Stopped)
}

/// Returns the datacenter of the members of a LAN pool.
fn datacenter_of(members: &Members) -> Name {
    let mut names = members.list.iter().map(|member| member.tag("dc"));
    names.find(|name| !name.is_empty()).map_or_else(Name::default, |name| Name::from(&*name))
}
