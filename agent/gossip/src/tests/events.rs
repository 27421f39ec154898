//! Events over a network: which nodes receive them, how often, and how they affect membership
//! updates.

use std::collections::BTreeMap;
use std::time::Duration;

use model::EventId;
use model::gossip::event::{GossipEvent, UserEvent};
use model::gossip::members::{MemberState, MembershipError};

use super::sim::{Sim, node_id};

const SECOND: Duration = Duration::from_secs(1);

fn event(n: u64, payload: usize) -> GossipEvent {
    GossipEvent::User(UserEvent {
        id: EventId(u128::from(n).to_be_bytes()),
        name: "deploy".into(),
        payload: vec![7; payload].into(),
        node_filter: "".into(),
        service_filter: "".into(),
        tag_filter: "".into(),
    })
}

fn fire(sim: &mut Sim, by: usize, n: u64) {
    assert_eq!(sim.with(by, |core, now| core.fire(now, event(n, 20))), Ok(()));
}

/// Returns the numbers of the events that were delivered on a node, in order.
fn heard(sim: &Sim, node: usize) -> Vec<u64> {
    let numbers = sim.nodes[node].heard.iter().map(|heard| match &heard.event {
        GossipEvent::User(event) => event.index(),
        _ => 0,
    });
    numbers.collect()
}

fn all_heard(sim: &Sim, numbers: &[u64]) -> bool {
    (0..sim.nodes.len()).all(|node| {
        let mut found = heard(sim, node);
        found.sort_unstable();
        found == numbers
    })
}

#[test]
fn every_member_receives_an_event_once_and_at_once() {
    for (seed, loss, limit) in [(1, 0.0, 300), (2, 0.0, 300), (3, 0.3, 15_000), (4, 0.3, 15_000)] {
        let mut sim = Sim::joined(seed, 20);
        sim.run(SECOND * 5);
        sim.loss = loss;
        fire(&mut sim, 3, 1);
        assert_eq!(heard(&sim, 3), [1], "whoever fires hears it too");
        let limit = Duration::from_millis(limit);
        sim.run_until(limit, &format!("seed {seed}"), |sim| all_heard(sim, &[1]));
        fire(&mut sim, 3, 2);
        fire(&mut sim, 9, 3);
        sim.run(SECOND * 60);
        assert!(all_heard(&sim, &[1, 2, 3]), "seed {seed}: each of them once");
        let times: Vec<u64> = sim.nodes[0].heard.iter().map(|heard| heard.ltime).collect();
        assert!(times.windows(2).all(|two| two[0] <= two[1]), "{times:?}");
    }
}

#[test]
fn new_members_do_not_receive_earlier_events() {
    let mut sim = Sim::joined(5, 5);
    (1..=300).for_each(|n| {
        fire(&mut sim, 0, n);
        sim.run(Duration::from_millis(200));
    });
    let new = sim.add();
    // An event that a node sends before it joins is delivered only on that node.
    fire(&mut sim, new, 999);
    sim.join(new, 2);
    sim.run_until(SECOND * 60, "the same events are known", |sim| {
        let digest = |node: usize| sim.nodes[node].core.context.events_digest;
        (0..sim.nodes.len()).all(|node| digest(node) == digest(0))
    });
    assert_eq!(heard(&sim, new), [999]);
    fire(&mut sim, new, 301);
    fire(&mut sim, 1, 302);
    sim.run(SECOND * 2);
    assert_eq!(heard(&sim, new), [999, 301, 302]);
    assert_eq!(heard(&sim, 0).len(), 302);
}

#[test]
fn members_receive_missed_events_after_a_partition() {
    let mut sim = Sim::joined(6, 8);
    sim.cut = [6, 7].into();
    let apart = |sim: &Sim| sim.state(0, 7) == Some(MemberState::Failed);
    sim.run_until(SECOND * 12, "apart", apart);
    (1..=20).for_each(|n| fire(&mut sim, 0, n));
    fire(&mut sim, 6, 21);
    sim.run(SECOND * 40);
    assert_eq!((heard(&sim, 7), heard(&sim, 5).len()), (vec![21], 20));
    sim.cut.clear();
    sim.run_until(SECOND * 90, "all heard all", |sim| {
        all_heard(sim, &(1..=21).collect::<Vec<_>>())
    });
    sim.run(SECOND * 30);
    assert!(all_heard(&sim, &(1..=21).collect::<Vec<_>>()), "once");
}

#[test]
fn many_events_do_not_delay_updates_about_members_and_are_refused_in_time() {
    let mut sim = Sim::joined(7, 10);
    sim.run(SECOND * 5);
    let (mut fired, mut refused) = (0, 0);
    let mut flood = |sim: &mut Sim| {
        for by in 0..3 {
            match sim.with(by, |core, now| core.fire(now, event(1 + fired, 440))) {
                Ok(()) => fired += 1,
                Err(error) => {
                    assert_eq!(error, MembershipError::Busy);
                    refused += 1;
                }
            }
        }
        sim.run(Duration::from_millis(5));
    };
    (0..400).for_each(|_| flood(&mut sim));
    let tags = BTreeMap::from([("role".into(), "consul".into())]);
    sim.set_tags(8, tags);
    sim.kill(4);
    let (start, mut failed, mut tagged) = (sim.now, None, None);
    while failed.is_none() && sim.now < start + SECOND * 10 {
        flood(&mut sim);
        let knows = |by: usize| {
            let members = &sim.nodes[by].members.list;
            by == 4 || members.iter().any(|member| member.id == node_id(8) && member.is_server())
        };
        let now = sim.now - start;
        tagged = tagged.or((0..10).all(knows).then_some(now));
        failed = failed.or(sim.all_hold(4, MemberState::Failed).then_some(now));
    }
    assert!(tagged.is_some_and(|took| took < SECOND), "{tagged:?}");
    assert!(failed.is_some_and(|took| took < SECOND * 9), "{failed:?}");
    assert!(sim.false_failures(&[4]).is_empty());
    assert!(refused > 0, "{fired} were fired");
    // A single event of another node is still delivered in spite of the flood.
    fire(&mut sim, 5, 1_000_000);
    sim.run_until(SECOND * 3, "heard", |sim| {
        (0..10).filter(|by| *by != 4).all(|by| heard(sim, by).contains(&1_000_000))
    });
}

#[test]
fn announcements_of_a_new_leader_are_delivered() {
    let mut sim = Sim::joined(8, 4);
    sim.with(2, |core, now| core.fire(now, GossipEvent::NewLeader("n2".into()))).expect("told");
    sim.run(SECOND);
    for node in &sim.nodes {
        assert_eq!(node.heard.len(), 1);
        assert_eq!(node.heard[0].event, GossipEvent::NewLeader("n2".into()));
    }
}
