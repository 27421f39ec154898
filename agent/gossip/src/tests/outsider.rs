//! Tests that an attacker without the cluster's key learns nothing and changes nothing.

use std::time::Duration;

use model::gossip::keyring::KeyringOp;
use model::gossip::members::MemberState;

use super::sim::{Sim, config, config_with_keys, key, node_id};
use crate::context::DriverAction;
use crate::core::Core;
use crate::handle::AnsweringNode;
use crate::keyring::query::KeyringQuestion;
use crate::keyring::rekey::RequestOrigin;
use crate::keyring::ring::KeyringChange;
use crate::wire::envelope::ExtensionKind;

const SECOND: Duration = Duration::from_secs(1);

/// Creates four members with key 1, and records their datagrams for a while.
fn overheard() -> (Sim, Vec<(usize, usize, Vec<u8>)>) {
    let mut sim = Sim::joined_with_keys(1, 4, &[1]);
    sim.overheard = Some(Vec::new());
    let tags = [("role".into(), "consul".into()), ("secret".into(), "of-the-house".into())];
    sim.set_tags(0, tags.into());
    sim.run(SECOND * 10);
    let heard = sim.overheard.take().expect("listened");
    assert!(heard.len() > 100, "{}", heard.len());
    (sim, heard)
}

/// Returns how many datagrams and streams the core of a node sends in reaction to these bytes.
fn provoked(core: &mut Core, now: Duration, bytes: &[u8]) -> usize {
    while core.effect().is_some() {}
    core.on_datagram(now, now, bytes);
    let effects = std::iter::from_fn(|| core.effect());
    effects
        .filter(|effect| matches!(effect, DriverAction::Send { .. } | DriverAction::Dial { .. }))
        .count()
}

#[test]
fn nodes_without_the_right_key_cannot_join() {
    let mut sim = Sim::joined_with_keys(1, 3, &[1]);
    for (keys, said) in [(&[][..], "only one of the two"), (&[2], "have different keys")] {
        let stranger = sim.nodes.len();
        sim.add_as(config_with_keys(stranger, keys));
        for (from, to) in [(stranger, 0), (0, stranger)] {
            let token = sim.join(from, to);
            sim.run(SECOND);
            let error = sim.nodes[from].joins.remove(&token).expect("ended").expect_err("refused");
            let error = error.to_string();
            assert!(error.starts_with("wrong gossip key") && error.contains(said), "{error}");
        }
        sim.run(SECOND * 20);
        assert_eq!(sim.nodes[stranger].members.list.len(), 1, "it knows itself alone");
        for member in 0..3 {
            assert_eq!(sim.state(member, stranger), None);
        }
        sim.kill(stranger);
    }
    let friend = sim.add_as(config_with_keys(sim.nodes.len(), &[1]));
    let token = sim.join(friend, 0);
    sim.run_until(SECOND * 4, "who has it joins", |sim| sim.state(2, friend).is_some());
    assert!(matches!(sim.nodes[friend].joins[&token], Ok(AnsweringNode::Member(_))));
}

#[test]
fn an_eavesdropper_cannot_read_datagrams() {
    let (_, heard) = overheard();
    let plain = {
        let mut sim = Sim::joined(1, 4);
        sim.overheard = Some(Vec::new());
        let tags = [("secret".into(), "of-the-house".into())];
        sim.set_tags(0, tags.into());
        sim.run(SECOND * 5);
        sim.overheard.take().expect("listened")
    };
    let said = |heard: &[(usize, usize, Vec<u8>)], word: &[u8]| {
        heard.iter().any(|(_, _, bytes)| bytes.windows(word.len()).any(|part| part == word))
    };
    for word in [&b"of-the-house"[..], &node_id(2).0] {
        assert!(said(&plain, word) && !said(&heard, word));
    }
}

#[test]
fn replayed_and_forged_datagrams_cause_no_reaction() {
    let (mut sim, heard) = overheard();
    let before = sim.history.len();
    let now = sim.now;
    for (_, to, bytes) in &heard {
        // Replay the datagrams to the original receiver, to the sender, and to other members.
        for (at, node) in sim.nodes[..4].iter_mut().enumerate() {
            assert_eq!(provoked(&mut node.core, now, bytes), 0, "for {to}, to {at}");
        }
        let mut forged = bytes.clone();
        let last = forged.len() - 1;
        forged[last] ^= 1;
        assert_eq!(provoked(&mut sim.nodes[*to].core, now, &forged), 0);
    }
    // Send packets from members of a pool without keys.
    let mut stranger = Sim::joined(2, 4);
    stranger.overheard = Some(Vec::new());
    stranger.run(SECOND * 3);
    for (_, to, bytes) in stranger.overheard.take().expect("listened") {
        assert_eq!(provoked(&mut sim.nodes[to].core, now, &bytes), 0);
    }
    sim.run(SECOND * 30);
    assert!(sim.all_know_all());
    assert_eq!(sim.history.len(), before, "nobody changed its mind about anybody");
}

#[test]
fn datagrams_from_before_a_restart_are_rejected_after_it() {
    let (mut sim, heard) = overheard();
    sim.restart_as(1, config_with_keys(1, &[1]), 1_000);
    sim.join(1, 0);
    sim.run_until(SECOND * 4, "back", Sim::all_know_all);
    let now = sim.now;
    for (from, _, bytes) in &heard {
        // No member reacts to replayed packets from the node's earlier run, and the node ignores
        // packets that were meant for that run.
        for (at, node) in sim.nodes[..4].iter_mut().enumerate() {
            assert_eq!(provoked(&mut node.core, now, bytes), 0, "of {from} at {at}");
        }
    }
}

#[test]
fn the_same_seed_gives_the_same_run_with_keys() {
    let run = || {
        let mut sim = Sim::joined_with_keys(7, 8, &[1]);
        sim.overheard = Some(Vec::new());
        sim.loss = 0.1;
        sim.kill(3);
        sim.run(SECOND * 30);
        assert!(sim.all_hold(3, MemberState::Failed));
        (sim.history, sim.overheard)
    };
    assert!(run() == run());
}

#[test]
fn members_outside_the_allowed_networks_are_refused_by_all() {
    let mut sim = Sim::new(3);
    let allowed = vec!["10.0.0.0/30".parse().expect("a network")];
    for index in 0..3 {
        let mut config = config(index);
        config.security.allowed.clone_from(&allowed);
        sim.add_as(config);
    }
    sim.join(1, 0);
    sim.join(2, 0);
    sim.run_until(SECOND * 5, "all know all", Sim::all_know_all);
    let outside = sim.add();
    let token = sim.join(outside, 0);
    sim.run(SECOND);
    let error = sim.nodes[outside].joins.remove(&token).expect("ended").expect_err("refused");
    assert!(error.to_string().contains("10.0.0.4 are not allowed"), "{error}");
    // The member `careless` does not restrict addresses, so the node `outside` can join through it.
    // The members that restrict addresses still ignore `outside`.
    let careless = sim.add_as({
        let mut careless = config(4);
        careless.advertise = "10.0.0.0:8301".parse().expect("an address");
        careless
    });
    sim.join(careless, 0);
    sim.join(outside, careless);
    sim.run(SECOND * 20);
    assert_eq!(sim.state(careless, outside), Some(MemberState::Alive));
    for member in 0..3 {
        assert_eq!(sim.state(member, careless), Some(MemberState::Alive));
        assert_eq!(sim.state(member, outside), None);
    }
}

#[test]
fn unencrypted_datagrams_cannot_change_keys() {
    let mut sim = Sim::joined_with_keys(3, 3, &[1]);
    let (asker, now) = (node_id(1), Duration::from_secs(1_000_000));
    let keys = |core: &Core| core.context.seal.ring().iter().count();
    for (extension, taken) in
        [(ExtensionKind::KeysQuestion, false), (ExtensionKind::KeysChange, true)]
    {
        // Members accept `KeysQuestion` from unencrypted datagrams too, so it must not contain a
        // change. Only `KeysChange` may contain one.
        let question =
            KeyringQuestion { at: (7, asker), change: Some(KeyringChange::Install(key(9))) };
        let before = keys(&sim.nodes[0].core);
        let answer = sim.nodes[0].core.at(now, |core| {
            let (keyring, ctx) = (&mut core.keyring, &mut core.context);
            keyring.on_member_question(ctx, &asker, extension, &question.encode())
        });
        assert_eq!(answer.is_ok(), taken, "{extension:?}");
        sim.run(SECOND);
        assert_eq!(keys(&sim.nodes[0].core) > before, taken, "{extension:?}");
    }
    // A change with the highest possible Lamport time is refused too, because no later change could
    // replace it.
    let question =
        KeyringQuestion { at: (u64::MAX, asker), change: Some(KeyringChange::Install(key(8))) };
    let before = keys(&sim.nodes[0].core);
    sim.nodes[0].core.at(now, |core| {
        core.keyring.on_question(&mut core.context, RequestOrigin::Member(asker), question);
    });
    sim.run(SECOND);
    assert_eq!(keys(&sim.nodes[0].core), before);
}

#[test]
fn an_attacker_cannot_use_up_the_generations_of_a_node() {
    let mut sim = Sim::joined(4, 3);
    let own = sim.nodes[0].core.own();
    sim.with(0, |core, _| core.lifecycle.renew(&mut core.context, u64::MAX));
    assert_eq!(sim.nodes[0].core.own(), own);
}

#[test]
fn keys_are_not_sent_to_nodes_without_keys() {
    let mut sim = Sim::joined(5, 3);
    sim.overheard = Some(Vec::new());
    let said = sim.keyring(0, KeyringOp::Install(key(9)));
    assert_eq!(said.len(), 1, "nobody else is asked");
    let heard = sim.overheard.take().expect("listened");
    let secret = key(9).bytes().to_vec();
    assert!(heard.iter().all(|(_, _, bytes)| !bytes.windows(32).any(|part| part == secret)));
}
