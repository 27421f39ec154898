//! Tests of the commands that the leader proposes for given members in gossip and nodes in the
//! catalog.

use std::sync::Arc;

use model::instance::checker::PortState;
use model::row::CheckV1;

use super::*;
use crate::endpoint::fake::{envelope, member, rows};
use crate::leader::probing::ProbeSchedule as _;
use crate::leader::unknown_nodes::{
    FIRST_PROBE_AFTER, PROBE_INTERVAL, SILENT_CRITICAL_AFTER, UNKNOWN_CRITICAL_AFTER,
};

fn members(list: Vec<Arc<Member>>) -> Members {
    Members { sequence: 1, list }
}

fn reconcile() -> CatalogReconcile {
    with_reconnect_timeout(72 * 3_600)
}

fn with_reconnect_timeout(seconds: u64) -> CatalogReconcile {
    CatalogReconcile::new(
        NodeId([1; 16]),
        "dc1".into(),
        Duration::from_secs(seconds),
        Duration::ZERO,
    )
}

fn apply(state: &mut State, commands: Vec<Command>) {
    for command in commands {
        let index = LogIndex(state.applied().0 + 1);
        state::apply(state, &[(index, envelope(command))]);
    }
}

/// Applies the commands that the leader proposes for these members, and returns the resulting
/// state.
fn caught_up(list: &[Arc<Member>]) -> State {
    let mut state = State::default();
    let plan = reconcile().plan(&members(list.to_vec()), &[], &state, Instant::now());
    apply(&mut state, plan);
    state
}

/// Formats commands as `name status`, or as `name gone` for a deregistration.
fn said(plan: &[Command]) -> Vec<String> {
    plan.iter()
        .map(|command| match command {
            Command::NodeWriteV1(guarded) => guarded.write.clone().into(),
            other => other.clone(),
        })
        .map(|command| match command {
            Command::RegisterV1(r) => format!("{} {}", r.node.name, r.checks[0].status.as_str()),
            Command::DeregisterV1(d) => format!("{} gone", d.node),
            other => format!("{other:?}"),
        })
        .collect()
}

use MemberState::{Alive, Failed, Leaving, Left};

#[tokio::test(start_paused = true)]
async fn each_member_state_changes_each_catalog_as_needed() {
    let now = Instant::now();
    let alive = caught_up(&[member(2, Alive, false, &[])]);
    let failed = {
        let mut state = alive.clone();
        let plan =
            reconcile().plan(&members(vec![member(2, Failed, false, &[])]), &[], &state, now);
        apply(&mut state, plan);
        state
    };
    let external = {
        let mut state = State::default();
        let node = NodeV1 { id: None, ..rows::node("n2", 2) };
        let (skip_node_update, services, checks) = (false, vec![], vec![]);
        let register = RegisterV1 { node, skip_node_update, services, checks };
        apply(&mut state, vec![Command::RegisterV1(register)]);
        state
    };
    let replaced = caught_up(&[{
        let mut other = (*member(2, Alive, false, &[])).clone();
        other.id = NodeId([9; 16]);
        Arc::new(other)
    }]);
    let none = State::default();
    for (number, (state, catalog, wanted)) in [
        (Alive, &none, vec!["n2 passing"]),
        (Alive, &alive, vec![]),
        (Alive, &failed, vec!["n2 passing"]),
        (Alive, &external, vec!["n2 passing"]),
        (Leaving, &alive, vec![]),
        (Failed, &none, vec![]),
        (Failed, &alive, vec!["n2 critical"]),
        (Failed, &failed, vec![]),
        (Failed, &external, vec![]),
        (Failed, &replaced, vec![]),
        (Left, &none, vec![]),
        (Left, &alive, vec!["n2 gone"]),
        (Left, &failed, vec!["n2 gone"]),
        (Left, &external, vec![]),
        (Left, &replaced, vec![]),
    ]
    .into_iter()
    .enumerate()
    {
        let plan =
            reconcile().plan(&members(vec![member(2, state, false, &[])]), &[], catalog, now);
        assert_eq!(said(&plan), wanted, "case {number}: {state:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_gets_the_consul_service_and_nothing_is_written_twice() {
    let list = [member(1, Alive, true, &[("raft_vsn", "3"), ("grpc_port", "8502")])];
    let mut state = caught_up(&list);
    let service = state.service(NAMESPACE, "n1", "consul").expect("there");
    let meta = service.meta.clone().expect("there");
    assert_eq!((service.port, &*meta["version"], &*meta["non_voter"]), (8300, "1.21.4", "false"));
    assert_eq!((&*meta["grpc_port"], meta.len()), ("8502", 9));
    let check = state.check(NAMESPACE, "n1", SERF_HEALTH).expect("there");
    assert_eq!((&*check.output, check.status), ("Agent alive and reachable", Status::Passing));
    let now = Instant::now();
    assert_eq!(reconcile().plan(&members(list.to_vec()), &[], &state, now), []);

    // The agent has registered more details of its node. A change of the address must keep them.
    let node = NodeV1 {
        tagged_addresses: Some([("wan".into(), "10.0.0.1".into())].into()),
        meta: Some([("rack".into(), "7".into())].into()),
        ..rows::node("n1", 1)
    };
    let (skip_node_update, services, checks) = (false, vec![], vec![]);
    let register = RegisterV1 { node, skip_node_update, services, checks };
    apply(&mut state, vec![Command::RegisterV1(register)]);
    let moved = [member(1, Alive, true, &[("port", "8400"), ("grpc_port", "8502")])];
    let plan = reconcile().plan(&members(moved.to_vec()), &[], &state, now);
    assert_eq!(said(&plan), ["n1 passing"]);
    apply(&mut state, plan);
    let node = state.node(NAMESPACE, "n1").expect("there");
    assert_eq!(&*node.meta.clone().expect("kept")["rack"], "7");
    assert!(node.tagged_addresses.is_some());
    assert_eq!(state.service(NAMESPACE, "n1", "consul").map(|s| s.port), Some(8400));
    assert_eq!(reconcile().plan(&members(moved.to_vec()), &[], &state, now), []);
}

/// The agent registers itself after the leader has read the catalog, but before the leader's
/// commands are applied.
#[tokio::test(start_paused = true)]
async fn a_concurrent_registration_by_the_agent_is_kept() {
    let now = Instant::now();
    let own = |rack: &str, address: u8| {
        let meta = Some([("rack".into(), rack.into())].into());
        let node = NodeV1 { meta, ..rows::node("n2", address) };
        let node = NodeV1 { id: Some(NodeId([2; 16])), ..node };
        let (skip_node_update, services, checks) = (false, vec![], vec![]);
        Command::RegisterV1(RegisterV1 { node, skip_node_update, services, checks })
    };
    let rack = |state: &State| {
        let node = state.node(NAMESPACE, "n2").expect("there");
        (node.meta.clone().expect("kept")["rack"].to_string(), node.address.to_string())
    };
    let list = members(vec![member(2, Alive, false, &[])]);
    // The cases are a new member, a member that has returned, and one that has returned with
    // another address.
    let mut failed = State::default();
    apply(&mut failed, vec![own("old", 2)]);
    let back = reconcile().plan(&list, &[], &failed, now);
    let mut moved = caught_up(&[member(2, Alive, false, &[])]);
    apply(&mut moved, vec![own("old", 9)]);
    let at_another = reconcile().plan(&list, &[], &moved, now);
    let new = reconcile().plan(&list, &[], &State::default(), now);
    for (mut state, plan) in [(State::default(), new), (failed, back), (moved.clone(), at_another)]
    {
        assert!(!plan.is_empty());
        apply(&mut state, vec![own("new", 2)]);
        apply(&mut state, plan);
        assert_eq!(rack(&state), ("new".to_owned(), "127.0.0.2".to_owned()));
        assert_eq!(reconcile().plan(&list, &[], &state, now), []);
    }
    // If the agent does not register itself, the leader registers the address known to gossip.
    let plan = reconcile().plan(&list, &[], &moved, now);
    apply(&mut moved, plan);
    assert_eq!(rack(&moved), ("old".to_owned(), "127.0.0.2".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn no_tag_of_a_moved_node_keeps_its_old_address() {
    let tags = |lan: &str| {
        Some([("lan_ipv4".into(), lan.into()), ("wan".into(), "198.51.100.1".into())].into())
    };
    let mut state = caught_up(&[member(2, Alive, false, &[])]);
    let node = NodeV1 {
        address: "127.0.0.9".into(),
        tagged_addresses: tags("127.0.0.9"),
        ..rows::node("n2", 2)
    };
    let register = RegisterV1 { node, skip_node_update: false, services: vec![], checks: vec![] };
    apply(&mut state, vec![Command::RegisterV1(register)]);

    let list = members(vec![member(2, Alive, false, &[])]);
    let plan = reconcile().plan(&list, &[], &state, Instant::now());
    apply(&mut state, plan);

    assert_eq!(state.node(NAMESPACE, "n2").expect("there").tagged_addresses, tags("127.0.0.2"));
}

#[tokio::test(start_paused = true)]
async fn the_leader_ignores_itself_and_other_datacenters() {
    let now = Instant::now();
    let state = caught_up(&[member(1, Alive, true, &[])]);
    let left = members(vec![member(1, Left, true, &[])]);
    assert_eq!(reconcile().plan(&left, &[], &state, now), []);
    let foreign =
        members(vec![member(1, Alive, true, &[]), member(3, Alive, false, &[("dc", "dc2")])]);
    assert_eq!(reconcile().plan(&foreign, &[], &state, now), []);
}

#[tokio::test(start_paused = true)]
async fn a_left_member_is_not_deregistered_if_its_name_is_in_use() {
    let now = Instant::now();
    let state = caught_up(&[member(2, Alive, false, &[])]);
    let both = members(vec![member(2, Alive, false, &[]), member(2, Left, false, &[])]);
    assert_eq!(reconcile().plan(&both, &[], &state, now), []);
}

#[tokio::test(start_paused = true)]
async fn unknown_nodes_are_removed_only_after_some_time() {
    let start = Instant::now();
    let known = caught_up(&[member(1, Alive, true, &[]), member(2, Alive, false, &[])]);
    let alone = members(vec![member(1, Alive, true, &[])]);
    // Columns: `reconnect_timeout` in seconds, and what happens to node n2 in which second.
    for (reconnect_timeout, wanted) in [
        (72 * 3_600, &[(60, "n2 critical"), (600, "n2 gone")][..]),
        (120, &[(60, "n2 critical"), (120, "n2 gone")]),
        (60, &[(60, "n2 gone")]),
    ] {
        let mut state = known.clone();
        let mut reconcile = with_reconnect_timeout(reconnect_timeout);
        let mut history = Vec::new();
        for second in (0..700).step_by(10) {
            let plan = reconcile.plan(&alone, &[], &state, start + Duration::from_secs(second));
            history.extend(said(&plan).into_iter().map(|what| (second, what)));
            apply(&mut state, plan);
        }
        let history: Vec<_> = history.iter().map(|(second, what)| (*second, &**what)).collect();
        assert_eq!(history, wanted, "{reconnect_timeout}");
    }
}

#[tokio::test(start_paused = true)]
async fn unknown_server_that_does_not_answer_raft_fails_sooner() {
    let (start, gone) = (Instant::now(), member(2, Alive, true, &[]));
    let state = caught_up(&[member(1, Alive, true, &[]), Arc::clone(&gone)]);
    let (alone, mut reconcile) = (members(vec![member(1, Alive, true, &[])]), reconcile());
    assert_eq!(reconcile.plan(&alone, &[], &state, start), []);
    let later = reconcile.next_end(start + FIRST_PROBE_AFTER).expect("a time");
    assert_eq!(
        (later - start, reconcile.plan(&alone, &[], &state, later)),
        (SILENT_CRITICAL_AFTER, vec![])
    );
    reconcile.silent_servers = vec![gone.id];
    assert_eq!(said(&reconcile.plan(&alone, &[], &state, later)), ["n2 critical"]);
}

#[tokio::test(start_paused = true)]
async fn unknown_node_fails_sooner_if_its_agent_accepts_no_connection() {
    let (start, leader) = (Instant::now(), member(1, Alive, true, &[]));
    let state = caught_up(&[
        Arc::clone(&leader),
        member(2, Alive, false, &[]),
        member(3, Alive, false, &[]),
    ]);
    let (alone, mut reconcile) = (members(vec![Arc::clone(&leader)]), reconcile());
    assert_eq!(reconcile.plan(&alone, &[], &state, start), []);
    assert_eq!(reconcile.unknown.start_probes(9, start), []);

    let first = start + FIRST_PROBE_AFTER;
    let second = first + PROBE_INTERVAL;
    assert_eq!(reconcile.next_end(start), Some(first));
    let elsewhere = Member { address: (leader.address.ip(), 1).into(), ..(*leader).clone() };
    reconcile.plan(&members(vec![leader, Arc::new(elsewhere)]), &[], &state, first);
    assert_eq!(reconcile.unknown.start_probes(9, first), [], "the port is not known");

    for (now, listening) in [(first, ""), (second, "n3")] {
        assert_eq!(reconcile.plan(&alone, &[], &state, now), []);
        for probe in reconcile.unknown.start_probes(9, now) {
            let is_open = probe.target == listening;
            let port = if is_open { PortState::Accepting } else { PortState::Silent };
            reconcile.unknown.on_result(&probe, port, now);
        }
    }
    let later = start + SILENT_CRITICAL_AFTER;
    assert_eq!(said(&reconcile.plan(&alone, &[], &state, later)), ["n2 critical"]);
    assert_eq!(reconcile.unknown.start_probes(9, later), []);
    assert_eq!(reconcile.next_end(later), Some(start + UNKNOWN_CRITICAL_AFTER));
}

#[tokio::test(start_paused = true)]
async fn late_probes_of_an_unknown_node_keep_their_distance() {
    let (start, leader) = (Instant::now(), member(1, Alive, true, &[]));
    let state = caught_up(&[Arc::clone(&leader), member(2, Alive, false, &[])]);
    let (alone, mut reconcile) = (members(vec![leader]), reconcile());
    reconcile.plan(&alone, &[], &state, start);

    let late = start + SILENT_CRITICAL_AFTER * 2;
    let first = reconcile.unknown.start_probes(9, late).remove(0);
    assert_eq!(reconcile.unknown.start_probes(9, late), [], "the first one still runs");
    reconcile.unknown.on_result(&first, PortState::Silent, late);
    assert_eq!(reconcile.unknown.start_probes(9, late), []);
    reconcile.unknown.on_result(&first, PortState::Silent, late);
    assert_eq!(reconcile.plan(&alone, &[], &state, late), [], "only a running probe counts");
    assert_eq!(reconcile.next_end(late), Some(late + PROBE_INTERVAL));
}

#[tokio::test(start_paused = true)]
async fn failed_node_with_services_stays_critical_for_a_moment_after_its_return() {
    let (now, before) = (Instant::now(), member(2, Alive, false, &[]));
    let mut state = caught_up(std::slice::from_ref(&before));
    let (node, web) = (rows::node("n2", 2), Name::from("web"));
    let (name, id) = (Name::clone(&node.name), Name::clone(&web));
    let service = ServiceV1 { node: name.clone(), id, name: web.clone(), ..ServiceV1::default() };
    let check = CheckV1 { node: name, id: web.clone(), service_id: web, ..CheckV1::default() };
    let (services, checks) = (vec![service], vec![check]);
    let register = RegisterV1 { node, skip_node_update: true, services, checks };
    apply(&mut state, vec![Command::RegisterV1(register)]);
    // The same holds for a member that was only cut off, and so keeps its generation.
    for restarts in [0, 1] {
        let (mut state, mut reconcile) = (state.clone(), reconcile());
        let plan = reconcile.plan(&members(vec![member(2, Failed, false, &[])]), &[], &state, now);
        apply(&mut state, plan);
        let generation = before.generation + restarts;
        let back = members(vec![Arc::new(Member { generation, ..(*before).clone() })]);
        assert_eq!(reconcile.plan(&back, &[], &state, now), []);
        let later = reconcile.next_end(now).unwrap_or(now);
        assert_eq!(said(&reconcile.plan(&back, &[], &state, later)), ["n2 passing"]);
    }
}

#[tokio::test(start_paused = true)]
async fn node_stays_healthy_when_its_agent_gets_a_new_id() {
    let now = Instant::now();
    let before = caught_up(&[member(2, Alive, false, &[])]);
    // The second case is another machine with the same name.
    for (address, healthy) in [([127_u8, 0, 0, 2], true), ([127, 0, 0, 9], false)] {
        let renewed = Member {
            id: NodeId([7; 16]),
            address: (address, 8301).into(),
            ..(*member(2, Alive, false, &[])).clone()
        };
        let list = members(vec![Arc::new(renewed)]);
        let (mut state, mut reconcile) = (before.clone(), reconcile());
        let plan = reconcile.plan(&list, &[], &state, now);
        assert_eq!(plan.len(), 1, "{plan:?}");
        apply(&mut state, plan);
        let status = state.check(NAMESPACE, "n2", SERF_HEALTH).map(|check| check.status);
        assert_eq!(status == Some(Status::Passing), healthy, "{address:?}");
        let id = state.node(NAMESPACE, "n2").and_then(|node| node.id);
        assert_eq!(id == Some(NodeId([7; 16])), healthy, "{address:?}");
        assert_eq!(reconcile.plan(&list, &[], &state, now), [], "{address:?}");
    }
}

/// Members match catalog nodes by id, not only by name. The machine that a catalog node describes
/// may be gone for good, while another machine has its name.
#[tokio::test(start_paused = true)]
async fn a_dead_member_does_not_keep_the_node_of_another_machine() {
    let start = Instant::now();
    let other = Member { id: NodeId([9; 16]), ..(*member(2, Alive, false, &[])).clone() };
    let mut state = caught_up(&[Arc::new(other)]);
    let list = members(vec![member(2, Failed, false, &[])]);
    let mut reconcile = reconcile();
    let mut history = Vec::new();
    for second in (0..700).step_by(10) {
        let plan = reconcile.plan(&list, &[], &state, start + Duration::from_secs(second));
        history.extend(said(&plan).into_iter().map(|what| (second, what)));
        apply(&mut state, plan);
    }
    assert_eq!(history, [(60, "n2 critical".to_owned()), (600, "n2 gone".to_owned())]);
}

#[tokio::test(start_paused = true)]
async fn nodes_that_gossip_has_removed_are_deregistered_at_once() {
    let now = Instant::now();
    let state = caught_up(&[member(1, Alive, true, &[]), member(2, Alive, false, &[])]);
    let mut reconcile = reconcile();
    let both = members(vec![member(1, Alive, true, &[]), member(2, Alive, false, &[])]);
    assert_eq!(reconcile.plan(&both, &[], &state, now), []);
    let one = members(vec![member(1, Alive, true, &[])]);
    // The deregistration is proposed again in each pass until it has been applied.
    for _ in 0..2 {
        assert_eq!(said(&reconcile.plan(&one, &[], &state, now)), ["n2 gone"]);
    }
}

/// A leader is in contact with a quorum. If gossip nevertheless reports most servers as failed,
/// only the gossip of this server has lost contact.
#[tokio::test(start_paused = true)]
async fn without_a_quorum_in_gossip_no_node_is_marked_failed() {
    let start = Instant::now();
    let voters = [1, 2, 3].map(|number| NodeId([number; 16]));
    let all = [
        member(1, Alive, true, &[]),
        member(2, Alive, true, &[]),
        member(3, Alive, true, &[]),
        member(4, Alive, false, &[]),
    ];
    let mut state = caught_up(&all);
    let mut reconcile = reconcile();
    let cut_off = members(vec![
        member(1, Alive, true, &[]),
        member(2, Failed, true, &[]),
        member(4, Failed, false, &[]),
        member(5, Alive, false, &[]),
    ]);
    let plan = reconcile.plan(&cut_off, &voters, &state, start);
    assert_eq!(said(&plan), ["n5 passing"], "live members are still registered");
    apply(&mut state, plan);
    let later = start + UNKNOWN_GONE_AFTER * 2;
    assert_eq!(reconcile.plan(&cut_off, &voters, &state, later), []);
    // One server is alive again, so gossip is trusted again. The time for which nodes have been
    // unknown starts from zero.
    let seeing = members(vec![
        member(1, Alive, true, &[]),
        member(2, Alive, true, &[]),
        member(4, Failed, false, &[]),
        member(5, Alive, false, &[]),
    ]);
    let plan = reconcile.plan(&seeing, &voters, &state, later);
    assert_eq!(said(&plan), ["n4 critical"]);
    let much_later = later + UNKNOWN_GONE_AFTER;
    apply(&mut state, plan);
    assert_eq!(said(&reconcile.plan(&seeing, &voters, &state, much_later)), ["n3 gone"]);
}
