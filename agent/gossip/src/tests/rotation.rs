//! Changing the keys of a running cluster.

use std::time::Duration;

use model::gossip::keyring::{KeyringAnswer, KeyringMember, KeyringOp};

use super::sim::{Sim, config_with_keys, key};

const SECOND: Duration = Duration::from_secs(1);

/// Returns the keys that each member reports. Each key is represented by its first byte.
fn lists(said: &[KeyringMember]) -> Vec<Vec<u8>> {
    said.iter()
        .map(|member| match &member.answer {
            KeyringAnswer::Keys(keys) => {
                let byte = |n: &u8| keys.iter().position(|text| **text == *key(*n).to_base64());
                let mut found: Vec<_> = (0..10).filter_map(|n| Some((byte(&n)?, n))).collect();
                found.sort_unstable();
                assert_eq!(found.len(), keys.len(), "{keys:?}");
                found.into_iter().map(|(_, n)| n).collect()
            }
            other => panic!("{}: {other:?}", member.name),
        })
        .collect()
}

/// Returns the members that refused or did not answer, with their reasons.
fn objections(said: &[KeyringMember]) -> Vec<(&str, &str)> {
    said.iter()
        .filter_map(|member| match &member.answer {
            KeyringAnswer::Keys(_) => None,
            KeyringAnswer::Refused(why) | KeyringAnswer::Silent(why) => {
                Some((&*member.name, &**why))
            }
        })
        .collect()
}

#[test]
fn a_key_is_replaced_without_failures_while_datagrams_are_lost() {
    for seed in 0..5 {
        let mut sim = Sim::joined_with_keys(seed, 12, &[1]);
        sim.loss = 0.2;
        for (at, op, wanted) in [
            (3, KeyringOp::List, &[1][..]),
            (0, KeyringOp::Install(key(2)), &[1, 2]),
            (0, KeyringOp::Install(key(2)), &[1, 2]),
            (5, KeyringOp::Use(key(2)), &[2, 1]),
            (5, KeyringOp::Use(key(2)), &[2, 1]),
            (7, KeyringOp::Remove(key(1)), &[2]),
            (1, KeyringOp::List, &[2]),
        ] {
            let said = sim.keyring(at, op.clone());
            assert_eq!(lists(&said), vec![wanted.to_vec(); 12], "seed {seed}: {op:?}");
            sim.run(SECOND * 2);
        }
        assert!(sim.nodes.iter().all(|node| node.keys == [key(2)]), "on every disk");
        sim.run(SECOND * 30);
        assert!(sim.false_failures(&[]).is_empty() && sim.all_know_all(), "seed {seed}");
        // A node with the old key is refused, and learns the reason. With the new key, the node can
        // join.
        let late = sim.add_as(config_with_keys(12, &[1]));
        let token = sim.join(late, 0);
        sim.run(SECOND);
        assert!(sim.nodes[late].joins[&token].is_err());
        sim.restart_as(late, config_with_keys(12, &[2]), 1);
        sim.join(late, 0);
        sim.run_until(SECOND * 20, "in", Sim::all_know_all);
    }
}

#[test]
fn a_key_is_used_only_if_all_have_it_and_removed_only_if_unused() {
    let mut sim = Sim::joined_with_keys(1, 3, &[1]);
    let all = |why| vec![("n0", why), ("n1", why), ("n2", why)];
    let said = sim.keyring(1, KeyringOp::Use(key(2)));
    assert_eq!(objections(&said), all("requested key is not in the keyring"));
    let said = sim.keyring(1, KeyringOp::Remove(key(1)));
    assert_eq!(objections(&said), all("removing the primary key is not allowed"));

    // A member that cannot write its keyring file is reported, and keeps using its old keys.
    sim.nodes[2].disk_full = true;
    let said = sim.keyring(0, KeyringOp::Install(key(2)));
    assert_eq!(objections(&said), [("n2", "cannot write the keyring: disk full")]);
    let said = sim.keyring(0, KeyringOp::Use(key(2)));
    assert_eq!(objections(&said), [("n2", "requested key is not in the keyring")]);
    assert_eq!(lists(&sim.keyring(0, KeyringOp::List)[..2]), [[1, 2], [1, 2]], "nothing was done");
    sim.nodes[2].disk_full = false;
    assert!(objections(&sim.keyring(0, KeyringOp::Install(key(2)))).is_empty());
    assert!(objections(&sim.keyring(0, KeyringOp::Use(key(2)))).is_empty());
}

#[test]
fn a_member_that_datagrams_do_not_reach_is_asked_by_stream() {
    let mut sim = Sim::joined_with_keys(2, 4, &[1]);
    sim.without_udp = [3].into();
    assert_eq!(lists(&sim.keyring(0, KeyringOp::Install(key(2)))), vec![vec![1, 2]; 4]);
    // A member that has failed is reported too, even if no other member has noticed the failure
    // yet.
    sim.without_udp.clear();
    sim.run(SECOND * 20);
    sim.kill(2);
    let said = sim.keyring(0, KeyringOp::Use(key(2)));
    assert_eq!(objections(&said), [("n2", "no answer: connection refused")]);
    assert_eq!(said.len(), 4);
}

#[test]
fn a_list_shows_only_the_names_of_keys_that_the_asking_node_lacks() {
    let mut sim = Sim::joined_with_keys(3, 2, &[1]);
    sim.nodes[0].disk_full = true;
    sim.keyring(1, KeyringOp::Install(key(2)));
    let said = sim.keyring(0, KeyringOp::List);
    let KeyringAnswer::Keys(keys) = &said[1].answer else { panic!("{said:?}") };
    assert_eq!(*keys[0], *key(1).to_base64());
    assert!(keys[1].starts_with("id:"), "{keys:?}");
}

#[test]
fn a_cluster_without_keys_says_so() {
    let mut sim = Sim::joined(4, 2);
    let empty = "Keyring is empty (encryption not enabled)";
    let said = sim.keyring(0, KeyringOp::List);
    assert_eq!(objections(&said), [("n0", empty), ("n1", empty)]);
    assert_eq!(objections(&sim.keyring(0, KeyringOp::Remove(key(1)))), [("n0", empty)]);
}

#[test]
fn encryption_is_switched_on_by_three_rolling_restarts() {
    let mut sim = Sim::joined(5, 6);
    for (verify_incoming, verify_outgoing) in [(false, false), (false, true), (true, true)] {
        for index in 0..6 {
            let mut config = config_with_keys(index, &[1]);
            config.security.verify_incoming = verify_incoming;
            config.security.verify_outgoing = verify_outgoing;
            sim.restart_as(index, config, 1_000);
            sim.join(index, (index + 1) % 6);
            sim.run_until(SECOND * 5, "back", Sim::all_know_all);
            sim.run(SECOND * 5);
        }
        // Operators can list and compare the keys before encryption is required. Keys are never
        // sent unencrypted.
        assert_eq!(lists(&sim.keyring(0, KeyringOp::List)), vec![vec![1]; 6]);
        if !verify_outgoing {
            let said = sim.keyring(0, KeyringOp::Install(key(2)));
            assert!(objections(&said)[0].1.contains("encrypt_verify_outgoing"), "{said:?}");
        }
    }
    assert!(sim.false_failures(&[]).is_empty(), "{:?}", sim.false_failures(&[]));
    let stranger = sim.add();
    let token = sim.join(stranger, 0);
    sim.run(SECOND);
    assert!(sim.nodes[stranger].joins[&token].is_err());
}
