//! Finds the members whose release is older than the previous one. RPC connections to and from them
//! are refused, because this release has no code for their requests and answers.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::NodeId;
use model::command::STATE_VERSION_MIN;
use model::gossip::members::{Member, Members, Membership};
use rt::Tasks;
use tokio::sync::watch;

use crate::{NodeRole, problems};

/// Major and minor version of the oldest release that works together with this one.
const OLDEST_RELEASE: (u64, u64) = (0, 5);
/// Maximum number of members that the problem names.
const NAMED_MAX: usize = 10;

/// The name and the release of each old member, as one text.
type Descriptions = BTreeMap<NodeId, String>;

/// The live members whose gossip tag `build` names a release that is too old. A member whose release
/// is unknown is not among them. The default value is always empty.
#[derive(Debug, Clone)]
pub struct OldMembers(watch::Receiver<Descriptions>);

impl Default for OldMembers {
    fn default() -> Self {
        Self(watch::channel(Descriptions::new()).1)
    }
}

impl OldMembers {
    /// Starts a task that follows gossip, and reports the old members with which a node of this role has
    /// connections.
    pub fn follow(gossip: Arc<dyn Membership>, role: NodeRole, tasks: &Tasks) -> Self {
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
    let wan_pool = gossip.wan();
    loop {
        let lan = gossip.members();
        let wan = gossip.wan_members();
        let found = describe([&wan, &lan], role);

        if found != *publish.borrow() {
            for (_, member) in found.iter().filter(|(id, _)| !publish.borrow().contains_key(id)) {
                tracing::error!(%member,
                    "refusing RPC with a member whose release is too old; {}", problems::OLD_MEMBERS.remedy);
            }
            problem.set(summary(&found));
            publish.send_replace(found);
        }

        let wan_changed = async {
            match &wan_pool {
                Some(pool) => pool.changed(wan.sequence).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = gossip.changed(lan.sequence) => {}
            _ = wan_changed => {}
        }
    }
}

fn describe(pools: [&Members; 2], role: NodeRole) -> Descriptions {
    let alive = pools.into_iter().flat_map(Members::alive);
    let peers = alive.filter(|member| role == NodeRole::Server || member.is_server());
    peers.filter_map(|member| Some((member.id, describe_if_old(member)?))).collect()
}

fn describe_if_old(member: &Member) -> Option<String> {
    let (major, minor) = release(&member.tag("build")).filter(|it| *it < OLDEST_RELEASE)?;
    Some(format!("{} runs {major}.{minor}", member.name))
}

/// Returns Muster's major and minor version from a tag such as `1.21.4:0.6.0`.
fn release(build: &str) -> Option<(u64, u64)> {
    let (_, version) = build.split_once(':')?;
    let mut numbers = version.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

fn summary(members: &Descriptions) -> Option<String> {
    let named: Vec<&str> = members.values().take(NAMED_MAX).map(String::as_str).collect();
    match members.len() - named.len() {
        _ if named.is_empty() => None,
        0 => Some(named.join(", ")),
        more => Some(format!("{}, and {more} more", named.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_release_before_the_previous_one_is_old() {
        let own = format!("{}:{}", model::CONSUL_VERSION, model::MUSTER_VERSION);
        for (build, is_old) in [
            ("1.21.4:0.4.9", true),
            ("1.21.4:0.1.0", true),
            (&*own, false),
            ("1.21.4:0.5.0", false),
            ("1.21.4:0.10.0", false),
            ("1.21.4:1.0.0-rc1", false),
            ("1.21.4:0a1b2c3d", false),
            ("", false),
        ] {
            assert_eq!(release(build).is_some_and(|it| it < OLDEST_RELEASE), is_old, "{build}");
        }
    }

    #[test]
    fn summary_names_the_first_members() {
        let members = |count: u8| (0..count).map(|n| (NodeId([n; 16]), n.to_string())).collect();
        assert_eq!(summary(&members(0)), None);
        assert_eq!(summary(&members(2)).as_deref(), Some("0, 1"));
        assert!(summary(&members(12)).is_some_and(|text| text.ends_with("9, and 2 more")));
    }
}
