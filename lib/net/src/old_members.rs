//! Finds the members whose release is older than the previous one. RPC connections to and from them
//! are refused, because this release has no code for their requests and answers.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::NodeId;
use model::command::STATE_VERSION_MIN;
use model::gossip::members::{Member, MemberState, Membership};
use rt::Tasks;
use tokio::sync::watch;

use crate::releases::{GossipPools, release_of, summary};
use crate::{NodeRole, problems};

/// Major and minor version of the oldest release that works together with this one.
const OLDEST_RELEASE: (u64, u64) = (0, 5);

/// The name and the release of each old member, as one text.
type Descriptions = BTreeMap<NodeId, String>;

/// The live members whose gossip tag `build` names a release that is too old. A member whose release
/// is unknown is not among them. The default value is always empty.
#[derive(Debug, Clone)]
pub(crate) struct OldMembers(watch::Receiver<Descriptions>);

impl Default for OldMembers {
    fn default() -> Self {
        Self(watch::channel(Descriptions::new()).1)
    }
}

impl OldMembers {
    /// Starts a task that follows gossip, and reports the old members with which a node of this role has
    /// connections.
    pub(crate) fn follow(gossip: Arc<dyn Membership>, role: NodeRole, tasks: &Tasks) -> Self {
        let (publish, current) = watch::channel(Descriptions::new());
        tasks.spawn_until_stop("old members", run(gossip, role, publish));
        Self(current)
    }

    /// Whether a peer is too old. `state_version` is the one in its handshake.
    pub(crate) fn contains(&self, node: NodeId, role: NodeRole, state_version: u32) -> bool {
        let is_old_server = role == NodeRole::Server && state_version < STATE_VERSION_MIN;
        is_old_server || may_be_old(state_version) && self.0.borrow().contains_key(&node)
    }

    /// Waits until gossip reveals that a connected peer is too old.
    pub(crate) async fn until_listed(&self, node: NodeId, state_version: u32) {
        let mut members = self.0.clone();
        if !may_be_old(state_version)
            || members.wait_for(|members| members.contains_key(&node)).await.is_err()
        {
            std::future::pending().await
        }
    }
}

/// A newer handshake overrules gossip, which may still have the tags of the run before an upgrade.
fn may_be_old(state_version: u32) -> bool {
    state_version <= STATE_VERSION_MIN
}

async fn run(gossip: Arc<dyn Membership>, role: NodeRole, publish: watch::Sender<Descriptions>) {
    let mut problem = problems::OLD_MEMBERS.handle();
    loop {
        let pools = GossipPools::of(&*gossip);
        let alive = pools.peers(role).filter(|member| member.state == MemberState::Alive);
        let found: Descriptions =
            alive.filter_map(|member| Some((member.id, describe_if_old(member)?))).collect();

        if found != *publish.borrow() {
            for (_, member) in found.iter().filter(|(id, _)| !publish.borrow().contains_key(id)) {
                tracing::error!(%member,
                    "refusing RPC with a member whose release is too old; {}", problems::OLD_MEMBERS.remedy);
            }
            problem.set(summary(found.values().map(String::as_str)));
            publish.send_replace(found);
        }
        pools.changed(&*gossip).await;
    }
}

fn describe_if_old(member: &Member) -> Option<String> {
    let (major, minor) = release_of(member).filter(|it| *it < OLDEST_RELEASE)?;
    Some(format!("{} runs {major}.{minor}", member.name))
}
