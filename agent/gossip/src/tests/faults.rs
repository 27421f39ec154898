//! Tests how members see each other during network faults.

use std::time::Duration;

use model::gossip::members::MemberState;

use super::sim::{Sim, node_id};
use crate::members::swim::{State, Update};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_cut_between_two_heals() {
    let mut sim = Sim::joined(1, 2);
    sim.cut = [1].into();
    sim.run_until(SECOND * 10, "both failed", |sim| {
        sim.state(0, 1) == Some(MemberState::Failed) && sim.state(1, 0) == Some(MemberState::Failed)
    });
    sim.run(SECOND * 60);
    sim.cut.clear();
    sim.run_until(SECOND * 45, "healed", Sim::all_know_all);
    sim.run(SECOND * 30);
    assert!(sim.all_know_all());
}

#[test]
fn a_member_that_has_restarted_behind_a_cut_is_found_within_seconds() {
    for seconds in (60..90).step_by(5) {
        let mut sim = Sim::joined(1, 2);
        sim.cut = [1].into();
        sim.run(SECOND * 20);
        sim.kill(1);
        sim.restart(1);
        sim.run(SECOND * seconds);
        sim.cut.clear();
        sim.run_until(SECOND * 15, "healed", Sim::all_know_all);
    }
}

#[test]
fn a_cut_through_ten_heals_within_seconds_of_the_first_contact() {
    for seed in 0..5 {
        let mut sim = Sim::joined(seed, 10);
        sim.cut = (5..10).collect();
        sim.run_until(SECOND * 20, "sides failed", |sim| {
            (0..5).all(|a| {
                (5..10).all(|b| {
                    sim.state(a, b) == Some(MemberState::Failed)
                        && sim.state(b, a) == Some(MemberState::Failed)
                })
            })
        });
        sim.run(SECOND * 90);
        sim.cut.clear();
        let took = sim.run_until(SECOND * 30, &format!("seed {seed}: healed"), Sim::all_know_all);
        assert!(took < SECOND * 25, "seed {seed}: {took:?}");
        let before = sim.history.len();
        sim.run(SECOND * 60);
        assert!(sim.all_know_all());
        assert_eq!(sim.history.len(), before, "seed {seed}: nobody flaps afterwards");
    }
}

#[test]
fn ten_percent_loss_for_five_minutes_marks_no_member_failed() {
    for seed in 0..3 {
        let mut sim = Sim::joined(seed, 20);
        sim.loss = 0.1;
        sim.run(SECOND * 300);
        assert!(sim.false_failures(&[]).is_empty(), "seed {seed}: {:?}", sim.false_failures(&[]));
        assert!(sim.all_know_all());
        sim.kill(3);
        sim.run_until(SECOND * 20, "the dead are still found", |sim| {
            sim.all_hold(3, MemberState::Failed)
        });
    }
}

#[test]
fn a_node_cut_off_for_a_moment_is_alive_again_soon() {
    let mut sim = Sim::joined(4, 10);
    sim.cut = [9].into();
    sim.run(SECOND * 15);
    assert!((0..9).all(|by| sim.state(by, 9) == Some(MemberState::Failed)));
    sim.cut.clear();
    let took = sim.run_until(SECOND * 20, "alive again", Sim::all_know_all);
    assert!(took < SECOND * 15, "{took:?}");
    sim.run(SECOND * 30);
    assert!(sim.all_know_all());
}

#[test]
fn a_node_takes_a_new_identity_only_if_two_members_declare_it_down() {
    let mut sim = Sim::joined(5, 5);
    let own = sim.nodes[0].core.own();
    let voice = |sim: &mut Sim, of: usize| {
        let id = sim.nodes[of].core.own();
        sim.with(0, |core, _| core.lifecycle.on_turn_undead(&mut core.context, &id, 0));
    };
    voice(&mut sim, 1);
    voice(&mut sim, 1);
    assert_eq!(sim.nodes[0].core.own(), own, "the same voice twice is one");
    assert!(sim.with(0, |core, _| core.context.own_incarnation()) > 0, "but it refutes");
    sim.run(SECOND * 11);
    voice(&mut sim, 2);
    assert_eq!(sim.nodes[0].core.own(), own, "too late for the first to count");
    voice(&mut sim, 3);
    assert_eq!(sim.nodes[0].core.own().generation, own.generation + 1);
    sim.run(SECOND * 10);
    assert!(sim.all_know_all());
    assert!(sim.false_failures(&[]).is_empty(), "a new identity is no failure");
}

#[test]
fn in_a_cluster_of_two_one_member_is_enough() {
    let mut sim = Sim::joined(6, 2);
    let (own, other) = (sim.nodes[0].core.own(), sim.nodes[1].core.own());
    sim.with(0, |core, _| core.lifecycle.on_turn_undead(&mut core.context, &other, 0));
    assert_eq!(sim.nodes[0].core.own().generation, own.generation + 1);
}

#[test]
fn outdated_down_updates_are_ignored_and_current_ones_can_be_refuted() {
    let mut sim = Sim::joined(7, 4);
    let victim = sim.nodes[2].core.own();
    // The node has refuted once, and all members know the refutation.
    sim.with(2, |core, _| core.context.refute(None));
    sim.run(SECOND * 3);
    let admit = |sim: &mut Sim, incarnation, broadcast| {
        sim.with(0, |core, _| {
            let down = Update::new(victim, incarnation, State::Down);
            let down = core.context.table.admit(&down, None);
            core.context.apply(vec![down], broadcast);
        });
    };
    admit(&mut sim, 0, true);
    assert_eq!(sim.state(0, 2), Some(MemberState::Alive), "stale");
    // Declare the node down on a single member only. Then only this member tells the node that it
    // is considered down (message TurnUndead).
    admit(&mut sim, 1, false);
    assert_eq!(sim.state(0, 2), Some(MemberState::Failed));
    sim.run_until(SECOND * 10, "refuted", Sim::all_know_all);
    sim.run(SECOND * 20);
    assert!(sim.all_know_all());
    assert_eq!(sim.nodes[2].core.own().generation, victim.generation, "by incarnation alone");
}

#[test]
fn a_node_that_is_declared_down_refutes() {
    let mut sim = Sim::joined(8, 3);
    let own = sim.nodes[1].core.own();
    sim.with(1, |core, _| {
        let down = Update::new(own, 0, State::Down);
        let heard = core.context.table.admit(&down, None);
        assert_eq!((*heard.id(), heard.state()), (own, State::Suspect));
        core.context.apply(vec![heard], true);
    });
    assert_eq!(sim.with(1, |core, _| core.context.own_incarnation()), 1);
    assert_eq!(sim.nodes[1].core.own(), own);
}

#[test]
fn a_suspect_that_refutes_keeps_its_identity() {
    // Version 2.0.0 of foca, the SWIM library, tells a member that it is considered down (message
    // TurnUndead) when the timer of a refuted suspicion fires. This must not make the member change
    // its identity.
    let mut sim = Sim::joined(9, 6);
    let id = sim.nodes[3].core.own();
    sim.with(1, |core, _| {
        core.context.apply(vec![Update::new(id, 0, State::Suspect)], true);
        core.failure.on_suspect(&mut core.context, &id, 0);
    });
    sim.run(SECOND * 30);
    assert!(sim.all_know_all());
    assert!(sim.false_failures(&[]).is_empty());
    assert_eq!(sim.nodes[3].core.own(), id);
    assert_eq!(sim.with(3, |core, _| core.context.own_incarnation()), 1, "told, and refuted, once");
}

#[test]
fn names_are_known_even_if_all_their_broadcasts_are_lost() {
    let mut sim = Sim::joined(10, 6);
    sim.loss = 0.5;
    let new = sim.add();
    sim.join(new, 0);
    sim.run_until(SECOND * 30, "known", |sim| {
        (0..6).all(|by| sim.nodes[by].members.list.iter().any(|m| m.id == node_id(new)))
    });
}

#[test]
fn a_frozen_node_returns_soon_although_all_others_have_restarted_meanwhile() {
    let mut sim = Sim::joined(11, 6);
    sim.freeze(5);
    sim.run(SECOND * 20);
    (0..5).for_each(|index| sim.kill(index));
    (0..5).for_each(|index| sim.restart(index));
    (1..5).for_each(|index| _ = sim.join(index, 0));
    sim.run(SECOND * 10);
    assert_eq!(sim.state(0, 5), None);
    sim.thaw(5);
    sim.run_until(SECOND * 8, "known again", Sim::all_know_all);
}
