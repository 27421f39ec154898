//! Finds the members whose release is older than the previous one. RPC connections to and from them
//! are refused, because this release has no code for their requests and answers.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::NodeId;
use model::command::STATE_VERSION_MIN;
use model::gossip::members::{Member, MemberState, Membership};

use crate::releases::{GossipPools, release_of, summary};
use crate::{NodeRole, problems};

/// Major and minor version of the oldest release that works together with this one.
const OLDEST_RELEASE: (u64, u64) = (0, 6);

/// The name and the release of each old member, as one text.
type Descriptions = BTreeMap<NodeId, String>;

/// Whether a peer is too old. `state_version` is the one in its handshake.
pub(crate) fn is_too_old(state_version: u32) -> bool {
    state_version < STATE_VERSION_MIN
}

/// Follows gossip, and reports the old members with which a node of this role would have connections. A
/// member whose release is unknown is not among them.
pub(crate) async fn report(gossip: Arc<dyn Membership>, role: NodeRole) {
    let mut reported = Descriptions::new();
    let mut problem = problems::OLD_MEMBERS.handle();
    loop {
        let pools = GossipPools::of(&*gossip);
        let alive = pools.peers(role).filter(|member| member.state == MemberState::Alive);
        let found: Descriptions =
            alive.filter_map(|member| Some((member.id, describe_if_old(member)?))).collect();

        if found != reported {
            for (_, member) in found.iter().filter(|(id, _)| !reported.contains_key(id)) {
                tracing::error!(%member,
                    "refusing RPC with a member whose release is too old; {}", problems::OLD_MEMBERS.remedy);
            }
            problem.set(summary(found.values().map(String::as_str)));
            reported = found;
        }
        pools.changed(&*gossip).await;
    }
}

fn describe_if_old(member: &Member) -> Option<String> {
    let (major, minor) = release_of(member).filter(|it| *it < OLDEST_RELEASE)?;
    Some(format!("{} runs {major}.{minor}", member.name))
}
