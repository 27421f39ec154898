//! Tests of cluster-wide commands.

use model::LogIndex;
use model::command::{AclCommandV1, AclPutModeV1, AclRowV1, AutopilotCommandV1, Command, Outcome};
use model::row::{AutopilotV1, CaSettingsV1, ServiceCaV1};
use model::rpc::{Body, Op};

use super::acl_rows::token;
use super::fixture::{Machine, NS, authority};
use crate::query;
use crate::snapshot::{SnapshotLoader, dump};

fn row(min_quorum: u64) -> AutopilotV1 {
    AutopilotV1 { min_quorum, ..AutopilotV1::default() }
}

#[test]
fn autopilot_is_seeded_once_set_and_compared() {
    let mut machine = Machine::at(10);
    let mut run = |command| machine.run(Command::AutopilotV1(command)) == Outcome::Bool(true);
    assert!(!run(AutopilotCommandV1::Cas(row(9), LogIndex(0))), "there is nothing to replace");
    assert!(run(AutopilotCommandV1::Seed(row(1)))); // log index 12
    assert!(!run(AutopilotCommandV1::Seed(row(9))));
    assert!(run(AutopilotCommandV1::Set(row(2)))); // log index 14
    assert!(!run(AutopilotCommandV1::Cas(row(9), LogIndex(12))));
    assert!(run(AutopilotCommandV1::Cas(row(3), LogIndex(14)))); // log index 16
    let answered = query(&machine.state, NS, &Op::AutopilotConfiguration).expect("a read");
    let Body::Autopilot(Some(found)) = answered.body else { panic!("{:?}", answered.body) };
    let (create_index, modify_index) = (LogIndex(12), LogIndex(16));
    assert_eq!(*found, AutopilotV1 { create_index, modify_index, ..row(3) });
    assert_eq!(answered.index, modify_index);
}

#[test]
fn the_first_certificate_authority_stays_and_shows_no_key() {
    let mut machine = Machine::at(10);
    let roots = |machine: &Machine| query(&machine.state, NS, &Op::ConnectRoots).expect("a read");
    let none = roots(&machine);
    assert_eq!((none.index, none.body), (LogIndex(1), Body::ConnectRoots(None)));
    let seed = |n| Command::ConnectCaSeedV1(Box::new(authority(n)));
    assert_eq!(machine.run(seed(1)), Outcome::Bool(true)); // log index 11
    assert_eq!(machine.run(seed(2)), Outcome::Bool(false));
    let found = roots(&machine);
    let shown = format!("{:?}", found.body);
    assert!(!shown.contains("key 1") && shown.contains("certificate 1"), "{shown}");
    let Body::ConnectRoots(Some(ca)) = found.body else { panic!("{shown}") };
    assert_eq!((found.index, &*ca.cluster_id), (LogIndex(11), "c1"));
    assert_eq!((ca.create_index, ca.modify_index), (LogIndex(11), LogIndex(11)));
}

#[test]
fn the_authority_of_services_replaces_the_first_root_and_refuses_outdated_changes() {
    let mut machine = Machine::at(10);
    machine.run(Command::ConnectCaSeedV1(Box::new(authority(1))));
    let store = |n, expected| {
        let row = ServiceCaV1::of_first_root(&authority(n), CaSettingsV1::default());
        Command::ServiceCaV1(Box::new(ServiceCaV1 { modify_index: LogIndex(expected), ..row }))
    };
    for (command, holds) in [(store(2, 0), true), (store(3, 0), false), (store(4, 12), true)] {
        assert_eq!(machine.run(command), Outcome::Bool(holds));
    }
    let found = query(&machine.state, NS, &Op::ConnectRoots).expect("a read");
    let Body::ConnectRoots(Some(ca)) = found.body else { panic!("no roots") };
    assert_eq!((found.index, ca.create_index, &*ca.cluster_id), (LogIndex(14), LogIndex(12), "c4"));
    assert_eq!(machine.state.connect().map(|first| first.cluster_id.clone()), Some("c1".into()));
}

#[test]
fn a_renewal_of_the_first_root_is_hashed_and_refused_if_it_is_outdated() {
    let renewed = |n| {
        let mut machine = Machine::at(10);
        let renew = |seen| Command::ConnectCaRenewV1(LogIndex(seen), authority(n).roots);
        assert_eq!(machine.run(renew(0)), Outcome::Bool(false));
        machine.run(Command::ConnectCaSeedV1(Box::new(authority(1)))); // log index 12
        assert_eq!(machine.run(renew(12)), Outcome::Bool(true));
        assert_eq!(machine.run(renew(12)), Outcome::Bool(false));
        machine.state
    };

    let state = renewed(2);
    let first = state.connect().expect("an authority");
    assert_eq!((&*first.cluster_id, &first.roots), ("c1", &authority(2).roots));
    assert_eq!(query(&state, NS, &Op::ConnectRoots).expect("a read").index, LogIndex(13));
    assert_ne!(state.hash(), renewed(3).hash());
}

#[test]
fn the_state_version_only_rises() {
    let mut machine = Machine::default();
    assert_eq!(machine.state.version(), 1);
    for (to, is) in [(2, 2), (5, 5), (3, 5)] {
        machine.run(Command::StateVersionV1(to));
        assert_eq!(machine.state.version(), is);
    }
}

#[test]
fn all_cluster_settings_are_part_of_the_hash_and_of_snapshots() {
    let with = |commands: &[Command]| {
        let mut machine = Machine::default();
        commands.iter().for_each(|command| {
            machine.run(command.clone());
        });
        machine.state
    };
    let set = |quorum| Command::AutopilotV1(AutopilotCommandV1::Set(row(quorum)));
    let token = Box::new(token(1, "s1"));
    let rows = vec![AclRowV1::Token(token.clone())];
    let bootstrap = AclCommandV1::Bootstrap { token, reset: LogIndex::ZERO };
    let states = [
        with(&[set(1)]),
        with(&[set(2)]),
        with(&[Command::StateVersionV1(2)]),
        with(&[Command::StateVersionV1(3)]),
        with(&[Command::ConnectCaSeedV1(Box::new(authority(1)))]),
        with(&[Command::ConnectCaSeedV1(Box::new(authority(2)))]),
        // The next two states differ only in the index of the bootstrap.
        with(&[Command::AclV1(AclCommandV1::Put(rows, AclPutModeV1::Create))]),
        with(&[Command::AclV1(bootstrap)]),
    ];
    for (i, state) in states.iter().enumerate() {
        assert!(states[..i].iter().all(|other| other.hash() != state.hash()));
        let mut loader = SnapshotLoader::new();
        dump(state).for_each(|block| loader.push(&block).expect("a good block"));
        let loaded = loader.finish().expect("a good snapshot");
        assert_eq!(loaded.autopilot(), state.autopilot());
        assert_eq!(loaded.version(), state.version());
        assert_eq!(loaded.connect(), state.connect());
        assert_eq!(loaded.acl().bootstrap_index(), state.acl().bootstrap_index());
        assert_eq!(loaded.hash(), state.hash());
    }
}
