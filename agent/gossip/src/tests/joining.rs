//! Joining, and conflicts over names, ids and addresses.

use std::time::Duration;

use model::gossip::members::{FailureKind, MemberState, MembershipError};

use super::sim::{Sim, config, node_id};
use crate::context::DriverAction;
use crate::handle::AnsweringNode;
use crate::sync::dial;
use crate::wire::buckets::BucketHashes;
use crate::wire::exchange::{HelloRefusal, RefusalKind, frame};
use crate::wire::identity::Id;

const SECOND: Duration = Duration::from_secs(1);

/// Lets a node join the first one, and returns the result.
fn join(sim: &mut Sim, index: usize) -> Result<AnsweringNode, MembershipError> {
    let token = sim.join(index, 0);
    sim.run(SECOND / 10);
    sim.nodes[index].joins.remove(&token).expect("ended")
}

/// Tries to join every second until an attempt succeeds. Returns how many attempts were refused.
fn insist(sim: &mut Sim, index: usize) -> u32 {
    for refused in 0..20 {
        match join(sim, index) {
            Ok(_) => return refused,
            Err(MembershipError::Taken(_) | MembershipError::IdTaken(_)) => sim.run(SECOND),
            Err(other) => panic!("{other}"),
        }
    }
    panic!("never let in");
}

#[test]
fn a_node_without_its_data_rejoins_at_once_at_the_same_address() {
    let mut sim = Sim::joined(21, 4);
    sim.kill(3);
    let index = sim.add();
    let mut settings = config(3);
    settings.node_id = node_id(index);
    sim.restart_as(index, settings, 1);
    assert_eq!(insist(&mut sim, index), 0);
    sim.run_until(SECOND * 9, "it has its old name", |sim| {
        (0..3).all(|by| {
            sim.state(by, index) == Some(MemberState::Alive) && sim.state(by, 3).is_none()
        })
    });
    assert!(sim.false_failures(&[3]).is_empty());
}

#[test]
fn a_node_with_a_new_address_rejoins_once_its_old_address_is_silent() {
    let mut sim = Sim::joined(22, 4);
    sim.kill(3);
    let mut settings = config(3);
    settings.advertise = "10.9.9.9:8301".parse().expect("an address");
    sim.restart_as(3, settings.clone(), 1);
    assert_eq!(insist(&mut sim, 3), 1, "the holder of the id is asked first");
    let took = sim.run_until(SECOND, "known at its new address", |sim| {
        (0..3).all(|by| {
            let members = &sim.nodes[by].members;
            members.by_name("n3").is_some_and(|member| member.address == settings.advertise)
        })
    });
    assert!(sim.history.iter().all(|seen| seen.state != MemberState::Failed), "{took:?}");
}

#[test]
fn a_living_node_keeps_its_name_and_its_id() {
    let mut sim = Sim::joined(23, 4);
    for has_same_id in [false, true] {
        let index = sim.add();
        let mut settings = config(index);
        match has_same_id {
            true => settings.node_id = node_id(3),
            false => settings.node_name = "N3".to_owned(),
        }
        sim.restart_as(index, settings, 1);
        for _ in 0..15 {
            match (join(&mut sim, index), has_same_id) {
                (Err(MembershipError::IdTaken(_)), true)
                | (Err(MembershipError::Taken(_)), false) => {}
                (other, _) => panic!("{other:?}"),
            }
            sim.run(SECOND);
        }
        sim.kill(index);
    }
    assert!((0..3).all(|by| sim.state(by, 3) == Some(MemberState::Alive)));
    assert!(sim.false_failures(&[]).is_empty());
}

#[test]
fn two_processes_with_one_id_raise_its_generation_only_slowly() {
    let mut sim = Sim::joined(24, 3);
    let own = sim.nodes[1].core.own();
    let elsewhere = "10.9.9.9:8301".parse().expect("an address");
    let contest = |sim: &mut Sim| {
        let above = sim.nodes[1].core.own().generation + 1;
        let other = Id::new(own.node, elsewhere, above);
        sim.with(1, |core, _| core.lifecycle.superseded(&mut core.context, other));
    };
    for _ in 0..20 {
        contest(&mut sim);
        sim.run(SECOND * 2);
    }
    assert_eq!(sim.nodes[1].core.own().generation, own.generation + 2, "once in a minute");
    sim.run(SECOND * 30);
    contest(&mut sim);
    assert_eq!(sim.nodes[1].core.own().generation, own.generation + 4);
}

#[test]
fn separate_pools_merge_after_a_single_join() {
    let mut sim = Sim::new(25);
    for _ in 0..4 {
        sim.add();
    }
    sim.join(1, 0);
    sim.join(3, 2);
    sim.run(SECOND);
    // This is the only contact between the two pairs of nodes.
    sim.join(3, 1);
    let took = sim.run_until(SECOND * 4, "all know all", Sim::all_know_all);
    assert!(took <= SECOND * 3, "{took:?}");
}

#[test]
fn a_difference_of_one_member_transfers_little_data() {
    let mut sim = Sim::joined(26, 60);
    sim.run(SECOND * 5);
    // Add a member that only the first node knows.
    let index = sim.add();
    let hello = sim.with(index, |core, now| {
        core.join(now, config(0).advertise, None);
        std::iter::from_fn(|| core.effect()).find_map(|effect| match effect {
            DriverAction::Dial { hello, state, .. } => Some((hello, state)),
            _ => None,
        })
    });
    let (hello, state) = hello.expect("dials");
    sim.with(0, |core, now| core.on_state(now, &hello, &state).map(drop)).expect("merged");
    let (hello, state) = sim
        .with(1, |core, now| {
            core.join(now, config(0).advertise, None);
            std::iter::from_fn(|| core.effect()).find_map(|effect| match effect {
                DriverAction::Dial { hello, state, .. } => Some((hello, state)),
                _ => None,
            })
        })
        .expect("dials");
    let answer = sim.with(0, |core, now| core.on_state(now, &hello, &state)).expect("merged");
    let moved = hello.len() + state.len() + answer.0.len() + answer.1.len();
    assert!(moved < 2_000, "{moved} bytes");
}

#[test]
fn a_node_can_set_how_long_it_is_remembered() {
    let mut sim = Sim::joined(28, 3);
    sim.with(2, |core, _| core.set_remembered(Some(SECOND * 60)));
    sim.run(SECOND * 3);
    sim.kill(1);
    sim.kill(2);
    sim.run(SECOND * 50);
    assert_eq!(sim.state(0, 2), Some(MemberState::Failed));
    sim.run(SECOND * 40);
    assert_eq!((sim.state(0, 1), sim.state(0, 2)), (Some(MemberState::Failed), None));
}

#[test]
fn restart_is_announced_until_the_node_is_back() {
    let mut sim = Sim::joined(31, 5);
    let known_by = |sim: &Sim| {
        [0, 1, 2, 3].map(|by| sim.members(by).by_name("n4").is_some_and(|n4| n4.is_restarting()))
    };
    assert_eq!(known_by(&sim), [false; 4]);
    sim.with(4, |core, _| core.announce_restart());
    // The process stops before all other members have received the announcement of the restart.
    sim.run(SECOND / 4);
    sim.kill(4);
    sim.run_until(SECOND * 5, "it failed", |sim| sim.all_hold(4, MemberState::Failed));
    assert_eq!(known_by(&sim), [true; 4]);
    sim.run(SECOND);
    let failures = sim.with(0, |core, _| core.failures());
    assert_eq!(failures, [(node_id(4), FailureKind::Process)].into());
    sim.restart(4);
    sim.join(4, 0);
    sim.run_until(SECOND * 5, "it is back", |sim| {
        sim.all_hold(4, MemberState::Alive) && known_by(sim) == [false; 4]
    });
}

#[test]
fn the_first_contact_after_a_partition_reunites_all_members() {
    let mut sim = Sim::joined(29, 40);
    sim.cut = (20..40).collect();
    sim.run(SECOND * 70);
    assert_eq!(sim.state(0, 30), Some(MemberState::Failed));
    sim.cut.clear();
    let took = sim.run_until(SECOND * 10, "whole", Sim::all_know_all);
    assert!(took < SECOND * 10, "{took:?}");
}

#[test]
fn other_versions_of_the_exchange_are_refused_with_the_reason() {
    let mut sim = Sim::joined(20, 2);
    let mut hello =
        sim.with(1, |core, _| dial::hello(&core.context, BucketHashes::NONE).encode(frame::HELLO));
    hello[1] = 9;
    let refusal = sim.with(0, |core, now| core.on_hello(now, &hello)).expect_err("refused");
    let text = "gossip version 9 is not supported".to_owned();
    let wanted = HelloRefusal { kind: RefusalKind::Version, text: text.clone() };
    assert_eq!(HelloRefusal::decode(&refusal), Ok(wanted));
    let token = sim.with(1, |core, now| {
        let token = core.join(now, config(0).advertise, None);
        core.on_dialed(now, token, Ok((refusal, None)));
        token
    });
    assert_eq!(sim.nodes[1].joins.remove(&token), Some(Err(MembershipError::Join(text))));
}

#[test]
fn a_stranger_at_the_address_of_a_failed_member_is_not_merged() {
    let mut sim = Sim::joined(31, 4);
    sim.kill(3);
    let stranger = sim.add();
    let mut settings = config(stranger);
    settings.advertise = config(3).advertise;
    sim.restart_as(stranger, settings, 1);

    sim.run(SECOND * 120);
    assert!((0..3).all(|by| sim.state(by, 3) == Some(MemberState::Failed)));
    assert!(
        (0..3).all(|by| sim.state(by, stranger).is_none() && sim.state(stranger, by).is_none())
    );

    let token = sim.contact_node(0, config(3).advertise, node_id(3));
    sim.run(SECOND);
    assert_eq!(sim.nodes[0].joins[&token], Ok(AnsweringNode::Stranger(node_id(stranger))));
}
