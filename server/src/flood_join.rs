//! Brings all servers of this datacenter into the WAN pool. The operator has to join only one of
//! them to a server of another datacenter. The other servers then join automatically ("flood join"
//! in Consul).

#![cfg_attr(not(feature = "sim"), expect(unreachable_pub, reason = "public for the simulator"))]

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::NodeId;
use model::gossip::members::{Members, Membership};
use rt::Backoff;
use tokio::time::timeout;

use crate::config::Config;
use crate::planted::{Bug, planted};
use crate::problems;

/// Interval at which the WAN pool is compared with the LAN pool, even if neither has changed.
const INTERVAL: Duration = Duration::from_secs(60);
/// Pause before the first retry, if a server could not be contacted. The pause doubles each time up
/// to [`INTERVAL`].
const RETRY: Backoff = Backoff { first: Duration::from_secs(1), longest: INTERVAL };

/// Contacts the servers of this datacenter that are missing in the WAN pool. Runs until it is
/// dropped. If there is no WAN pool, returns immediately.
pub(crate) async fn run(config: Arc<Config>, lan: Arc<dyn Membership>) {
    let Some(wan) = lan.wan() else { return };
    let mut core = FloodJoin::new(config.node_id, config.datacenter.clone());
    let mut problem = problems::WAN_POOL.handle();
    loop {
        let members = lan.members();
        let missing = core.missing(&members, &wan.members());
        let contacts = missing.into_iter().map(|(node, address)| {
            let contact = wan.join_member(node, address);
            async move {
                contact.await.inspect_err(|error| {
                    tracing::debug!(%address, %error,
                        "cannot add a server of this datacenter to the WAN pool; retrying");
                })
            }
        });
        problem.set(join_all(contacts).await.into_iter().find_map(Result::err));
        // Either pool may have changed while servers were being contacted. Missing such a change is
        // harmless, because another round always follows soon.
        let _ = timeout(core.pause(problem.is_failing()), lan.changed(members.sequence)).await;
    }
}

/// Decides which servers to contact, and when to compare the two pools again.
#[derive(Debug)]
pub struct FloodJoin {
    node: NodeId,
    datacenter: String,
    /// The pause after the next round in which a server cannot be contacted.
    retry: Duration,
}

impl FloodJoin {
    /// `node` is the id of this server.
    pub fn new(node: NodeId, datacenter: String) -> Self {
        Self { node, datacenter, retry: RETRY.first }
    }

    /// Returns the ids and WAN addresses of the servers of this datacenter that are alive in the LAN
    /// pool, but not in the WAN pool. Leaves out servers without a WAN pool, which announce no WAN port.
    pub fn missing(&self, lan: &Members, wan: &Members) -> Vec<(NodeId, SocketAddr)> {
        if planted(Bug::FloodJoinOff) {
            return Vec::new();
        }
        let joined: BTreeSet<NodeId> = wan.alive().map(|member| member.id).collect();
        let ours = lan.alive().filter(|member| {
            member.is_server()
                && member.id != self.node
                && member.tag("dc") == self.datacenter
                && !joined.contains(&member.id)
        });
        ours.filter_map(|member| {
            let port = member.tag("wan_join_port").parse().ok().filter(|port| *port > 0)?;
            Some((member.id, SocketAddr::new(member.address.ip(), port)))
        })
        .collect()
    }

    /// Returns how long to wait before the next round, unless the LAN pool changes earlier.
    /// `failed` says whether a server could not be contacted in this round.
    pub fn pause(&mut self, failed: bool) -> Duration {
        let pause = if failed { self.retry } else { INTERVAL };
        self.retry = if failed { RETRY.after(self.retry) } else { RETRY.first };
        pause
    }
}

#[cfg(test)]
mod tests {
    use model::gossip::members::MemberState::{Alive, Failed};

    use super::*;
    use crate::endpoint::fake::{config, member};

    #[test]
    fn live_servers_of_our_datacenter_with_a_wan_port_are_missing_until_they_joined() {
        let port = ("wan_join_port", "8302");
        let members = |list| Members { sequence: 1, list };
        let lan = members(vec![
            member(1, Alive, true, &[port]),
            member(2, Alive, true, &[port]),
            member(3, Alive, true, &[port]),
            member(4, Alive, true, &[port]),
            member(5, Alive, true, &[]),
            member(6, Failed, true, &[port]),
            member(7, Alive, false, &[port]),
            member(8, Alive, true, &[port, ("dc", "dc2")]),
        ]);
        let wan = members(vec![member(3, Alive, true, &[]), member(4, Failed, true, &[])]);
        let Config { node_id, datacenter, .. } = config();
        let found = FloodJoin::new(node_id, datacenter).missing(&lan, &wan);
        let wanted = [2, 4].map(|n| (NodeId([n; 16]), SocketAddr::from(([127, 0, 0, n], 8302))));
        assert_eq!(found, wanted);
    }

    #[test]
    fn pauses_double_while_a_server_cannot_be_contacted() {
        let mut core = FloodJoin::new(config().node_id, "dc1".to_owned());
        let rounds = [(false, 60), (true, 1), (true, 2), (true, 4), (false, 60), (true, 1)];
        for (failed, seconds) in rounds {
            assert_eq!(core.pause(failed), Duration::from_secs(seconds));
        }
        let pauses: Vec<Duration> = (0..7).map(|_| core.pause(true)).collect();
        assert_eq!(pauses[4..], [32, 60, 60].map(Duration::from_secs));
    }
}
