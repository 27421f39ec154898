//! Sends keyring requests to all datacenters, over streams between members. The module
//! `keyring::relay` describes which members pass a request on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::Name;
use model::gossip::keyring::{KeyringAnswer, KeyringDatacenter, KeyringMember, KeyringOp};
use model::gossip::members::{Member, MemberState, Membership as _, MembershipError};
use rt::ConnectionPermit;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::handle::{DriverCommand, Gossip, SharedState};
use crate::io::channel::{HandshakeParams, PeerStream};
use crate::io::stream::{self, IncomingPeer, IoStepFuture, IoStepResult};
use crate::keyring::relay::{self, RELAY_REPLY};
use crate::keyring::ring::KeyringChange;
use crate::pool::PoolKind;
use crate::wire::exchange::STATE_MAX;

/// Maximum time for connecting to a member.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Maximum time for the reply of another datacenter. A change takes two rounds of at most 10 s
/// each, and longer in a datacenter with tens of thousands of agents.
const DATACENTER_MAX: Duration = Duration::from_secs(60);
/// Maximum time for the reply of a server that asks the other datacenters. This is the slowest kind
/// of request, so the same limit is used for all requests to a member.
pub(crate) const SERVER_MAX: Duration = Duration::from_secs(75);
/// Maximum number of datacenters that are asked at the same time.
const AT_ONCE: usize = 16;
/// Name in the result that stands for all other datacenters, if no server could list them.
const UNKNOWN: &str = "other datacenters";
const NO_REPLY: &str = "no reply in time";

/// Sends a request to this member over a stream, and passes the reply to `done`. `limit` is the
/// time limit from connecting until the reply has arrived.
pub(crate) fn ask(
    to: Arc<Member>,
    change: Option<KeyringChange>,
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
            if change.is_some() && !stream.is_sealed() {
                return Err("gossip is not encrypted".to_owned());
            }
            let question = relay::question(&to.id, change.as_ref());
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
}

/// Handles the request of another member, and sends the reply on the stream on which the request
/// arrived. `limit` is the time limit for sending the reply.
pub(crate) fn answer(
    stream: PeerStream,
    from: IncomingPeer,
    change: Option<KeyringChange>,
    asked: ReceivingPool,
    permit: ConnectionPermit,
    limit: Duration,
) -> IoStepFuture {
    Box::pin(async move {
        let _until_done = permit;
        let ReceivingPool { link, pool, datacenter } = asked;
        let datacenters = match pool {
            PoolKind::Lan => match link.wan() {
                Some(wan) => wan.ask_datacenters(&datacenter, change.as_ref()).await,
                None => Vec::new(),
            },
            PoolKind::Wan => {
                let members = match link.lan() {
                    Some(lan) => ask_members(&lan, change).await,
                    None => Err(MembershipError::Stopped),
                };
                let members = members.map_err(|error| error.to_string());
                vec![KeyringDatacenter { name: datacenter.into(), members }]
            }
        };
        stream::answer(stream, from, vec![relay::reply(&datacenters)], limit).await
    })
}

impl Gossip {
    /// See [`Membership::keyring_everywhere`](model::gossip::members::Membership::keyring_everywhere).
    pub(crate) async fn ask_everywhere(
        &self,
        op: KeyringOp,
    ) -> Result<Vec<KeyringDatacenter>, MembershipError> {
        let change = KeyringChange::of(op);
        let (own, mut others) = match &change {
            None | Some(KeyringChange::Install(_)) => {
                let own = self.ask_own(change.clone());
                let (own, others) = tokio::join!(own, self.ask_others(change.as_ref()));
                (own?, others)
            }
            Some(change @ (KeyringChange::Use(_) | KeyringChange::Remove(_))) => {
                self.change_if_possible(change).await?
            }
        };
        if change.is_none() {
            // Leave out the error entry that stands for the other datacenters. The list of our own
            // datacenter's keys is useful without it.
            others.retain(|datacenter| &*datacenter.name != UNKNOWN);
        }
        relay::reveal(&mut others, &self.link.ring());
        Ok(std::iter::once(own).chain(others).collect())
    }

    /// Makes a change in all datacenters, or in none if a member cannot make it. If only some
    /// datacenters made it, they might no longer be able to communicate with the others. Each
    /// datacenter also checks its own members.
    async fn change_if_possible(
        &self,
        change: &KeyringChange,
    ) -> Result<(KeyringDatacenter, Vec<KeyringDatacenter>), MembershipError> {
        let mut others = self.ask_others(None).await;
        relay::object(&mut others, change);
        if !others.iter().all(succeeded) {
            let mut own = self.ask_own(None).await?;
            relay::object(std::slice::from_mut(&mut own), change);
            return Ok((own, others));
        }
        let own = self.ask_own(Some(change.clone())).await?;
        let others = match succeeded(&own) {
            true => self.ask_others(Some(change)).await,
            false => Vec::new(),
        };
        Ok((own, others))
    }

    /// Sends a request to all members of our datacenter.
    async fn ask_own(
        &self,
        change: Option<KeyringChange>,
    ) -> Result<KeyringDatacenter, MembershipError> {
        let members = ask_members(&self.commands, change).await?;
        let any = self.members();
        let first = any.list.first();
        let name = first.map_or_else(Name::default, |member| Name::from(&*member.tag("dc")));
        Ok(KeyringDatacenter { name, members: Ok(members) })
    }

    /// Sends a request to all members of the other datacenters. Only servers know the other
    /// datacenters, so a client agent sends the request to a server.
    async fn ask_others(&self, change: Option<&KeyringChange>) -> Vec<KeyringDatacenter> {
        let members = self.members();
        if let Some(wan) = self.link.wan() {
            let own = members.list.first().map(|member| member.tag("dc"));
            return wan.ask_datacenters(&own.unwrap_or_default(), change).await;
        }
        let servers: Vec<_> =
            members.alive().filter(|member| member.is_server()).cloned().collect();
        let asked = timeout(SERVER_MAX, self.ask_first(&servers, change)).await;
        asked.unwrap_or_else(|_| Err(NO_REPLY.to_owned())).unwrap_or_else(|why| {
            vec![KeyringDatacenter { name: UNKNOWN.into(), members: Err(why) }]
        })
    }

    /// Sends a request to one server of each datacenter except `own`. This pool must be a WAN pool.
    async fn ask_datacenters(
        &self,
        own: &str,
        change: Option<&KeyringChange>,
    ) -> Vec<KeyringDatacenter> {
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
        let servers: Vec<_> = servers.into_iter().collect();
        let mut found = Vec::new();
        for some in servers.chunks(AT_ONCE) {
            let mut asked = Vec::new();
            for (name, servers) in some {
                asked.push(self.ask_datacenter(name, servers, change));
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
        change: Option<&KeyringChange>,
    ) -> KeyringDatacenter {
        let asked = timeout(DATACENTER_MAX, self.ask_first(servers, change)).await;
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
        change: Option<&KeyringChange>,
    ) -> Result<Vec<KeyringDatacenter>, String> {
        let mut last = None;
        for server in servers {
            let (done, reply) = oneshot::channel();
            let (to, change) = (Arc::clone(server), change.cloned());
            let sent = self.commands.send(DriverCommand::Relay { to, change, done }).await;
            sent.map_err(|_| MembershipError::Stopped.to_string())?;
            let reply = reply.await.unwrap_or_else(|_| Err("too many open streams".to_owned()));
            match reply.as_deref().map(<[u8]>::split_first) {
                Ok(Some((&RELAY_REPLY, reply))) => {
                    return relay::decode_reply(reply).map_err(|error| error.to_string());
                }
                Ok(_) => last = Some(format!("{}: it has refused the request", server.name)),
                Err(why) => last = Some(format!("{}: {why}", server.name)),
            }
        }
        Err(last.unwrap_or_else(|| "no server can be reached".to_owned()))
    }
}

/// Sends a request to all members of the LAN pool. `lan` is the queue of commands for this pool.
async fn ask_members(
    lan: &mpsc::Sender<DriverCommand>,
    change: Option<KeyringChange>,
) -> Result<Vec<KeyringMember>, MembershipError> {
    let (done, answer) = oneshot::channel();
    let sent = lan.send(DriverCommand::Keyring { change, done }).await;
    sent.map_err(|_| MembershipError::Stopped)?;
    answer.await.map_err(|_| MembershipError::Stopped)
}

/// Whether all members of the datacenter were reached and have carried out the request.
fn succeeded(datacenter: &KeyringDatacenter) -> bool {
    let done = |member: &KeyringMember| matches!(member.answer, KeyringAnswer::Keys(_));
    datacenter.members.as_ref().is_ok_and(|members| members.iter().all(done))
}
