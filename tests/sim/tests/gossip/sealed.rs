//! Tests what encryption guarantees against an attacker who can read and send packets but has no
//! key.

use std::collections::BTreeMap;

use gossip::sim::{Sim, config_with_keys};
use model::gossip::members::MemberState;

use crate::{SECOND, seeds};

/// Length of the fields at the start of an encrypted datagram: version and flags, sender, key,
/// epoch, counter.
const STAMP: usize = 1 + 8 + 4 + 8 + 4;

/// Checks that no sender uses a nonce twice with the same key. Two messages with the same nonce
/// would reveal their content, and would allow forgeries.
pub(crate) fn nonces(seed: u64) {
    let mut sim = Sim::joined_with_keys(seed, 5, &[1]);
    sim.overheard = Some(Vec::new());
    for node in 0..5 {
        sim.run(SECOND * 2);
        sim.kill(node);
        sim.restart_as(node, config_with_keys(node, &[1]), 1);
        sim.join(node, (node + 1) % 5);
    }
    sim.run(SECOND * 5);
    let mut stamps: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
    for (from, _, datagram) in sim.overheard.take().unwrap_or_default() {
        let stamp = datagram[..STAMP].to_vec();
        let before = stamps.insert(stamp, datagram.clone());
        assert!(before.is_none_or(|before| before == datagram), "n{from} used a nonce twice");
    }
    assert!(stamps.len() > 100);
}

/// A dead member is detected as quickly as usual, even if an attacker replays everything that the
/// member sent.
pub(crate) fn played_back(seed: u64) {
    let mut sim = Sim::joined_with_keys(seed, 8, &[1]);
    sim.overheard = Some(Vec::new());
    sim.run(SECOND * 10);
    let heard = sim.overheard.take().unwrap_or_default();
    let of_victim: Vec<_> = heard.into_iter().filter(|(from, ..)| *from == 3).collect();
    sim.kill(3);
    for round in 0..30 {
        for (_, to, datagram) in of_victim.iter().skip(round % 10).step_by(10) {
            sim.play(*to, datagram.clone());
        }
        sim.run(SECOND / 10);
    }
    assert!(sim.all_hold(3, MemberState::Failed), "replayed packets hide the death");
    sim.run(SECOND * 10);
    assert!(sim.all_hold(3, MemberState::Failed) && sim.false_failures(&[3]).is_empty());
}

#[test]
fn no_nonce_is_used_twice() {
    seeds("sealed::no_nonce_is_used_twice", 5, nonces);
}

#[test]
fn replayed_datagrams_do_not_revive_members() {
    seeds("sealed::replayed_datagrams_do_not_revive_members", 10, played_back);
}
