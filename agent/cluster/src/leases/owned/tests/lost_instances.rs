//! A connection whose instance the catalog no longer has.

use std::task::{Context, Waker};

use super::*;

/// Returns the fixture after a connection has registered [`stored`].
fn connected() -> (OwnerFixture, Arc<OpenConnection>) {
    let (mut owner, open) = (OwnerFixture::new(), Arc::new(OpenConnection::default()));
    let (change, connection) = (add("a", 1), Some(Arc::downgrade(&open)));
    let target = ChangeTarget { service: "Web".into(), connection, ..ChangeTarget::default() };
    let made =
        ClientChange { key: &key(&change), scope: &scope(""), change: &change, target: &target };
    owner.table.on_committed(&made, Some(stored(5)), owner.now);
    (owner, open)
}

fn vacant(index: u64) -> CatalogRegistration {
    CatalogRegistration { lease: None, instances: Vec::new(), ..stored(index) }
}

fn is_asked(open: &OpenConnection) -> bool {
    open.poll_question(&Context::from_waker(Waker::noop())).is_ready()
}

#[test]
fn lost_instance_is_repaired_only_after_an_answer_that_follows_the_loss() {
    let (mut owner, open) = connected();
    owner.table.on_sign_of_life(&open);
    assert!(!is_asked(&open));

    owner.table.on_foreign_change(&scope(""), vacant(6), owner.now);
    assert_eq!([is_asked(&open), is_asked(&open)], [true, false]);
    owner.run(TTL);
    assert_eq!(owner.need(), None);

    owner.table.on_sign_of_life(&open);
    assert_eq!(owner.need(), Some(CatalogNeed::Repair));
    owner.enter(LOST);
    assert_eq!(owner.run(TICK), (1, 0));
}

#[test]
fn lost_instance_of_a_mute_connection_reaches_no_peer_file_or_statement() {
    let (mut owner, open) = connected();
    owner.table.on_foreign_change(&scope(""), vacant(6), owner.now);
    owner.enter(LOST);
    assert_eq!(owner.run(TICK), (0, 0));
    assert!(owner.table.to_save(owner.now.wall_ms).is_empty());

    drop(open);
    assert_eq!(owner.run(TICK), (0, 0));
    owner.enter(ContactPhase::Returning);
    owner.compare(vacant(6), owner.now);
    assert_eq!(owner.statements(), []);
}

#[test]
fn instance_that_has_expired_during_an_outage_is_offered_while_its_client_is_asked() {
    let (mut owner, open) = connected();
    owner.enter(LOST);
    owner.enter(ContactPhase::Returning);
    owner.compare(vacant(6), owner.now);
    assert!(is_asked(&open));
    assert_eq!(owner.run(TICK), (1, 0));
}
