//! Decides which server creates the first Raft configuration, and which servers are its voters.
//! This module does no I/O.
//!
//! Servers with the same `bootstrap_expect` form the cluster. Once enough of them are known, the
//! server with the lowest id asks all others to promise that they support its configuration. A
//! server that has given this promise gives it to no other server for a while. This prevents two
//! servers from each creating a configuration.

use std::net::SocketAddr;

use model::gossip::members::{MemberState, Members};
use model::rpc::RpcError;
use model::{Name, NodeId};

use crate::peers::ServerInfo;

/// A server that may become a voter of the first configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct BootstrapCandidate {
    pub(super) id: NodeId,
    pub(super) name: Name,
    pub(super) address: SocketAddr,
}

/// This server's conclusion from gossip's members: whether enough servers are known, and which of
/// them creates the first Raft configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum BootstrapReadiness {
    /// Too few servers are known. Contains the number of known servers.
    Known(usize),
    /// Another server has bootstrap settings that contradict those of this server. `theirs` is its
    /// setting, such as `bootstrap_expect=5`.
    Contradiction { server: Name, theirs: String },
    /// Enough servers are known. This server waits, because the named one has the lowest id and
    /// creates the cluster.
    WaitFor(Name),
    /// Enough servers are known, and this server has the lowest id. It therefore asks all
    /// candidates for a promise. The candidates with the lowest ids become voters, as many as
    /// `bootstrap_expect` says.
    Ask(Vec<BootstrapCandidate>),
}

/// Decides from gossip's current members whether this server should create the Raft configuration.
pub(super) fn view(
    us: NodeId,
    datacenter: &str,
    expect: u32,
    members: &Members,
) -> BootstrapReadiness {
    let servers = members
        .list
        .iter()
        .filter(|member| member.is_server() && member.tag("dc") == datacenter)
        .filter(|member| member.state == MemberState::Alive);
    let mut candidates = Vec::new();
    for member in servers {
        if member.tags.contains_key("nonvoter") {
            continue;
        }
        let theirs = member.tag("expect");
        if member.tags.contains_key("bootstrap") {
            return BootstrapReadiness::Contradiction {
                server: member.name.clone(),
                theirs: "bootstrap=true".into(),
            };
        }
        // A server that announces no expected number of servers waits to be added to a cluster.
        if theirs.is_empty() {
            continue;
        }
        if theirs.parse() != Ok(expect) {
            return BootstrapReadiness::Contradiction {
                server: member.name.clone(),
                theirs: format!("bootstrap_expect={theirs}"),
            };
        }
        if let Some(address) = member.rpc_address() {
            candidates.push(BootstrapCandidate {
                id: member.id,
                name: member.name.clone(),
                address,
            });
        }
    }
    let needed = usize::try_from(expect).unwrap_or(usize::MAX);
    if candidates.len() < needed {
        return BootstrapReadiness::Known(candidates.len());
    }
    // If there are more candidates than needed, choose those with the lowest ids. This way, most
    // servers choose the same candidates. If some choose others, the promises still prevent a
    // second cluster.
    candidates.sort_by_key(|candidate| candidate.id);
    match candidates.first() {
        Some(first) if first.id == us => BootstrapReadiness::Ask(candidates),
        Some(first) => BootstrapReadiness::WaitFor(first.name.clone()),
        None => BootstrapReadiness::Known(0),
    }
}

/// The next step after all candidates, including this server, have been asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum BootstrapDecision {
    /// Create the first Raft configuration now.
    Initialize,
    /// A cluster exists already. This server waits until the cluster adds it.
    Joined(Name),
    /// Ask the candidates again later. Contains the reason.
    Later(String),
}

/// Evaluates the candidates' responses. If there are more candidates than expected voters, only the
/// future voters have to respond. But any candidate can report an existing cluster.
pub(super) fn decide(
    expect: u32,
    answers: &[(BootstrapCandidate, Result<ServerInfo, RpcError>)],
) -> BootstrapDecision {
    // First check all responses for an existing cluster. One server with a log or a configuration
    // is enough to show that a cluster exists.
    let settled = answers.iter().find(|(_, answer)| {
        answer.as_ref().is_ok_and(|info| !info.is_uninitialized || info.leader.is_some())
    });
    if let Some((candidate, _)) = settled {
        return BootstrapDecision::Joined(candidate.name.clone());
    }
    for (candidate, answer) in answers.iter().take(usize::try_from(expect).unwrap_or(usize::MAX)) {
        let name = &candidate.name;
        match answer {
            Err(error) => {
                return BootstrapDecision::Later(format!("{name} does not answer: {error}"));
            }
            Ok(info) if info.id != candidate.id => {
                return BootstrapDecision::Later(format!(
                    "{name} at {} has node id {}, but gossip says {}",
                    candidate.address, info.id, candidate.id
                ));
            }
            Ok(info) if info.expect != expect => {
                return BootstrapDecision::Later(format!(
                    "{name} has bootstrap_expect={}, this server {expect}",
                    info.expect
                ));
            }
            Ok(info) if !info.bootstrap_promised => {
                return BootstrapDecision::Later(format!(
                    "{name} has promised another server to let it bootstrap, or its log names \
                     another obstacle"
                ));
            }
            Ok(_) => {}
        }
    }
    BootstrapDecision::Initialize
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::endpoint::fake::member;

    type Row = (u8, MemberState, &'static [(&'static str, &'static str)]);

    const EXPECT: &[(&str, &str)] = &[("expect", "3")];

    fn seen(us: u8, list: &[Row]) -> BootstrapReadiness {
        let list = list.iter().map(|(n, state, tags)| member(*n, *state, true, tags)).collect();
        view(NodeId([us; 16]), "dc1", 3, &Members { sequence: 1, list })
    }

    #[test]
    fn the_server_with_the_lowest_id_asks_the_others() {
        use MemberState::{Alive, Failed};
        let three: Vec<Row> = vec![(3, Alive, EXPECT), (1, Alive, EXPECT), (2, Alive, EXPECT)];
        let ids = |view: BootstrapReadiness| match view {
            BootstrapReadiness::Ask(all) => all.into_iter().map(|c| c.id.0[0]).collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        };
        assert_eq!(ids(seen(1, &three)), [1, 2, 3]);
        assert_eq!(seen(2, &three), BootstrapReadiness::WaitFor("n1".into()));
        assert_eq!(seen(1, &three[1..]), BootstrapReadiness::Known(2));
        // If the server with the lowest id fails, the server with the next lowest id takes over.
        let mut four = three.clone();
        four.push((4, Alive, EXPECT));
        assert_eq!(ids(seen(1, &four)), [1, 2, 3, 4]);
        assert_eq!(seen(4, &four), BootstrapReadiness::WaitFor("n1".into()));
        four[1].1 = Failed;
        assert_eq!(ids(seen(2, &four)), [2, 3, 4]);
        // Servers that wait to be added, or are in another datacenter, do not count.
        let mut other = three.clone();
        other[0].2 = &[];
        assert_eq!(seen(1, &other), BootstrapReadiness::Known(2));
        other[0].2 = &[("expect", "3"), ("dc", "dc2")];
        assert_eq!(seen(1, &other), BootstrapReadiness::Known(2));
        other[0].2 = &[("expect", "3"), ("nonvoter", "1")];
        assert_eq!(seen(1, &other), BootstrapReadiness::Known(2));
    }

    #[test]
    fn contradicting_settings_prevent_bootstrapping() {
        use MemberState::Alive;
        let row =
            |tags| -> Vec<Row> { vec![(1, Alive, EXPECT), (2, Alive, EXPECT), (3, Alive, tags)] };
        let contradiction = |theirs: &str| BootstrapReadiness::Contradiction {
            server: "n3".into(),
            theirs: theirs.into(),
        };
        assert_eq!(seen(1, &row(&[("expect", "5")])), contradiction("bootstrap_expect=5"));
        assert_eq!(seen(1, &row(&[("bootstrap", "1")])), contradiction("bootstrap=true"));
    }

    fn answer(
        n: u8,
        change: fn(&mut ServerInfo),
    ) -> (BootstrapCandidate, Result<ServerInfo, RpcError>) {
        let id = NodeId([n; 16]);
        let candidate = BootstrapCandidate {
            id,
            name: format!("n{n}").into(),
            address: SocketAddr::from(([127, 0, 0, n], 8300)),
        };
        let mut info = ServerInfo {
            id,
            expect: 3,
            is_uninitialized: true,
            bootstrap_promised: true,
            leader: None,
            ready: false,
        };
        change(&mut info);
        (candidate, Ok(info))
    }

    #[test]
    fn a_cluster_needs_three_empty_servers_with_promises() {
        let decision = |third| decide(3, &[answer(1, |_| {}), answer(2, |_| {}), third]);
        assert_eq!(decision(answer(3, |_| {})), BootstrapDecision::Initialize);
        assert_eq!(
            decision(answer(3, |i| i.is_uninitialized = false)),
            BootstrapDecision::Joined("n3".into())
        );
        let led = |i: &mut ServerInfo| i.leader = "127.0.0.8:8300".parse().ok();
        assert_eq!(decision(answer(3, led)), BootstrapDecision::Joined("n3".into()));
        for third in [
            answer(3, |i| i.expect = 5),
            answer(3, |i| i.bootstrap_promised = false),
            answer(3, |i| i.id = NodeId([7; 16])),
            (answer(3, |_| {}).0, Err(RpcError::NoLeader)),
        ] {
            assert!(matches!(decision(third), BootstrapDecision::Later(_)));
        }
        // The first server does not respond. This must not hide that another server reports an
        // existing cluster.
        let silent = (answer(1, |_| {}).0, Err(RpcError::NoLeader));
        let old = answer(3, |i| i.is_uninitialized = false);
        let old = [silent.clone(), answer(2, |_| {}), old];
        assert_eq!(decide(3, &old), BootstrapDecision::Joined("n3".into()));
        // Three servers are expected, but a fourth one must not be ignored either. It may be the
        // last survivor of an existing cluster.
        let fourth = |last| [answer(1, |_| {}), answer(2, |_| {}), answer(3, |_| {}), last];
        let old = fourth(answer(4, |i| i.is_uninitialized = false));
        assert_eq!(decide(3, &old), BootstrapDecision::Joined("n4".into()));
        assert_eq!(
            decide(3, &fourth((answer(4, |_| {}).0, silent.1))),
            BootstrapDecision::Initialize
        );
    }
}
