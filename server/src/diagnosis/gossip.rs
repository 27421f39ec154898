//! The servers that gossip knows, for a comparison with those of Raft.

use model::Name;
use model::diagnosis::{GossipFacts, GossipServer, LISTED_MAX};
use model::gossip::members::{Member, MemberState, Membership};

/// Maximum number of servers in the facts.
const SERVERS_MAX: usize = 10 * LISTED_MAX;

/// Returns the servers of the pool of this datacenter, and the others of the pool between datacenters.
pub(crate) fn gossip_facts(gossip: &dyn Membership, datacenter: &str) -> GossipFacts {
    let (lan, wan) = (gossip.members(), gossip.wan_members());
    let near: Vec<&Member> = lan.list.iter().map(|it| &**it).filter(|it| it.is_server()).collect();
    let far = wan.list.iter().map(|it| &**it).filter(|far| near.iter().all(|it| it.id != far.id));
    let describe = |member: &Member| GossipServer {
        id: member.id,
        name: Name::clone(&member.name),
        datacenter: member.tag("dc").into(),
        is_alive: member.state == MemberState::Alive,
        has_left: matches!(member.state, MemberState::Leaving | MemberState::Left),
    };
    let alive = near.iter().filter(|member| member.state == MemberState::Alive);
    GossipFacts {
        datacenter: datacenter.into(),
        servers: near.iter().copied().chain(far).take(SERVERS_MAX).map(describe).collect(),
        expected_servers: alive.filter_map(|it| it.tag("expect").parse().ok()).max().unwrap_or(0),
        wrong_keys: gossip.wrong_keys().iter().map(|address| address.to_string().into()).collect(),
    }
}
