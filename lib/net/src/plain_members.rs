//! The one exception to the rule that peers prove the gossip key: members of release 0.5.0 cannot.
//!
//! Their connections stay plain for as long as gossip lists them as alive, so the port closes with the
//! last upgrade. The release after this one deletes this module, and `PeerProof::PlainMember`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use model::gossip::members::{Member, MemberState, Membership};
use rt::Tasks;
use tls::RpcTlsSource;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::handshake::Hello;
use crate::releases::{GossipPools, release_of, summary};
use crate::{NodeRole, problems};

/// Major and minor version of the release.
const RELEASE: (u64, u64) = (0, 5);
/// The state version in its handshakes.
const STATE_VERSION: u32 = 12;
/// How long a handshake waits for gossip to list its peer. The peer gives up after 2 s.
const LISTING_WAIT: Duration = Duration::from_secs(1);

/// The members by their ids. A server is in both pools, and can have another address in each.
type MemberList = BTreeMap<NodeId, Vec<Arc<Member>>>;

/// The live members that cannot prove the gossip key. The default value is always empty.
#[derive(Debug, Clone)]
pub(crate) struct PlainMembers(watch::Receiver<MemberList>);

impl Default for PlainMembers {
    fn default() -> Self {
        Self(watch::channel(MemberList::new()).1)
    }
}

impl PlainMembers {
    /// Starts a task that follows gossip. `port` has the TLS settings of an RPC port that would
    /// otherwise require the key; the task reports the members that keep it open.
    pub(crate) fn follow(
        gossip: Arc<dyn Membership>,
        role: NodeRole,
        port: Option<RpcTlsSource>,
        tasks: &Tasks,
    ) -> Self {
        let (publish, current) = watch::channel(MemberList::new());
        tasks.spawn_until_stop("plain members", run(gossip, role, port, publish));
        Self(current)
    }

    /// Whether a peer says that it has this release.
    pub(crate) fn is_claimed_by(hello: &Hello) -> bool {
        hello.state_version <= STATE_VERSION
    }

    /// Whether a node is one of the members. Waits a moment, because either side may just have started.
    pub(crate) async fn contains(&self, node: NodeId) -> bool {
        let mut members = self.0.clone();
        let listed = members.wait_for(|members| members.contains_key(&node));
        matches!(timeout(LISTING_WAIT, listed).await, Ok(Ok(_)))
    }

    /// Returns the member whose RPC port has this address.
    pub(crate) fn server_at(&self, address: SocketAddr) -> Option<NodeId> {
        let members = self.0.borrow();
        members.values().flatten().find(|it| it.rpc_address() == Some(address)).map(|it| it.id)
    }

    /// Waits until a member has been upgraded, or has failed or left.
    pub(crate) async fn until_gone(&self, node: NodeId) {
        let mut members = self.0.clone();
        if members.wait_for(|members| !members.contains_key(&node)).await.is_err() {
            std::future::pending().await
        }
    }
}

async fn run(
    gossip: Arc<dyn Membership>,
    role: NodeRole,
    port: Option<RpcTlsSource>,
    publish: watch::Sender<MemberList>,
) {
    let mut problem = problems::PLAIN_MEMBERS.handle();
    loop {
        let pools = GossipPools::of(&*gossip);
        let mut found = MemberList::new();
        for member in pools.peers(role) {
            let is_running = matches!(member.state, MemberState::Alive | MemberState::Leaving);
            if is_running && release_of(member) == Some(RELEASE) {
                found.entry(member.id).or_default().push(Arc::clone(member));
            }
        }

        let tls = port.as_ref().map(tls::current);
        let is_open = tls.is_some_and(|tls| !tls.rejects_plain() || tls.issues_certificates());
        let names = found.values().filter_map(|entries| Some(&*entries.last()?.name));
        problem.set(summary(names).filter(|_| is_open));

        if found != *publish.borrow() {
            publish.send_replace(found);
        }
        pools.changed(&*gossip).await;
    }
}
