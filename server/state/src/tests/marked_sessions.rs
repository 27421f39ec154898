//! Tests of the lock-delays of marked sessions.

use bytes::Bytes;
use model::command::KvCommandV1::{
    Acquire, AcquireOrWait, Delete, DeleteCas, DeleteTree, PassLock, Release,
};
use model::command::{Command, NamespaceCommandV1, Outcome};
use model::range::{KeyRangeV1, RangeDeleteV1, RangeStepV1, RangeTxnV1};
use model::row::SessionV1;
use model::txn::{KvTxnV1, KvVerbV1, TxnOpV1};

use super::fixture::{Machine, NS, put, session, sid};
use super::namespaces::settings;
use super::restore::restore;
use crate::Table;

const DELAY_MS: u64 = 15_000;
const KEY: Bytes = Bytes::from_static(b"jobs/a");
const SHOP: &str = "shop";

fn row(id: u8) -> SessionV1 {
    SessionV1 { ttl_ms: 15_000, ..session(id, "n1", &[]) }
}

fn namespace(command: NamespaceCommandV1) -> Command {
    Command::NamespaceV1(Box::new(command))
}

/// Returns a state in which a new session holds the key.
fn holding(name: &str, create: fn(SessionV1) -> Command) -> Machine {
    let mut machine = Machine::with_undo();
    machine.run(namespace(NamespaceCommandV1::Create(settings(SHOP))));
    assert_eq!(machine.run_there(name, create(row(1))), Outcome::Done);
    assert!(acquires(&mut machine, name, 1));
    machine
}

fn acquires(machine: &mut Machine, name: &str, id: u8) -> bool {
    let acquire = Command::KvV1(Acquire(put("jobs/a", ""), sid(id)));
    machine.run_there(name, acquire) == Outcome::Bool(true)
}

/// Checks that a new session can lock the key after exactly this time, also after a restart.
#[track_caller]
fn expect_delay(machine: &Machine, name: &str, delay_ms: u64) {
    let mut machine = machine.clone();
    machine.reload();
    machine.run_there(name, Command::SessionCreateV1(row(9)));
    if delay_ms > 0 {
        machine.now_ms += delay_ms - 1;
        assert!(!acquires(&mut machine, name, 9), "the key is free too early");
        machine.now_ms += 1;
    }
    assert!(acquires(&mut machine, name, 9), "the key is free too late");
}

fn operation(verb: KvVerbV1, id: u8) -> TxnOpV1 {
    let session = sid(id).to_string().into();
    let index = model::LogIndex::ZERO;
    TxnOpV1::Kv(KvTxnV1 { verb, key: KEY, value: Bytes::new(), flags: 0, index, session })
}

#[test]
fn every_deletion_starts_the_delay_of_a_marked_holder_only() {
    let marked = holding(NS, Command::MarkedSessionCreateV1);
    let plain = holding(NS, Command::SessionCreateV1);
    let index = marked.row("jobs/a").expect("locked").modify_index;
    let delete = RangeDeleteV1 { range: KeyRangeV1::prefix(KEY), returns_previous: false };
    let success = vec![RangeStepV1::Delete(delete)];
    let of_etcd = RangeTxnV1 { comparisons: Vec::new(), success, failure: Vec::new() };

    for deletion in [
        Command::KvV1(Delete(KEY)),
        Command::KvV1(DeleteCas(KEY, index)),
        Command::KvV1(DeleteTree("jobs/".into())),
        Command::TxnV1(vec![operation(KvVerbV1::Delete, 1)]),
        Command::RangeTxnV1(of_etcd.into()),
    ] {
        for (mut machine, delay_ms) in [(marked.clone(), DELAY_MS), (plain.clone(), 0)] {
            machine.run(deletion.clone());
            expect_delay(&machine, NS, delay_ms);
        }
    }
}

#[test]
fn release_starts_no_delay_and_the_mark_ends_with_its_session() {
    let mut machine = holding(NS, Command::MarkedSessionCreateV1);
    assert!(machine.kv(Release(put("jobs/a", ""), sid(1))) && machine.kv(Delete(KEY)));
    machine.run(Command::SessionDestroyV1(sid(1)));

    expect_delay(&machine, NS, 0);
    assert!(machine.state.space(NS).session_marks.is_empty());
}

#[test]
fn transaction_cannot_delete_a_marked_lock_and_take_it() {
    let mut machine = holding(NS, Command::MarkedSessionCreateV1);
    machine.run(Command::SessionCreateV1(row(2)));

    let both = vec![operation(KvVerbV1::Delete, 2), operation(KvVerbV1::Lock, 2)];
    assert!(matches!(machine.run(Command::TxnV1(both)), Outcome::Txn(Err(_))));
    assert_eq!(machine.row("jobs/a").and_then(|row| row.session), Some(sid(1)));
    assert!(!machine.state.lock_delayed(NS, &KEY));
}

#[test]
fn queue_waits_for_the_delay_after_a_deletion() {
    let mut machine = holding(NS, Command::MarkedSessionCreateV1);
    machine.run(Command::SessionCreateV1(row(2)));
    assert!(!machine.kv(AcquireOrWait(put("jobs/a", ""), sid(2))));

    machine.kv(Delete(KEY));
    assert!(machine.changes.iter().any(|change| change.table == Table::MarkedDelays));
    assert_eq!(machine.state.unclaimed_locks(NS), [(KEY, DELAY_MS)]);
    assert!(!machine.kv(PassLock(KEY)));
    machine.now_ms += DELAY_MS;
    assert!(machine.kv(PassLock(KEY)));
}

#[test]
fn marked_delays_outlast_their_namespace() {
    let earlier_losses = [
        (Command::TickV1, DELAY_MS - 2_000),
        (Command::SessionDestroyV1(sid(1)), DELAY_MS - 3_000),
        (Command::KvV1(Delete(KEY)), DELAY_MS - 3_000),
    ];
    let returns: [fn(&mut Machine); 3] = [
        |machine| _ = machine.run(namespace(NamespaceCommandV1::Create(settings(SHOP)))),
        |machine| {
            let file = machine.last_file();
            machine.undo_with_file(file);
        },
        |machine| {
            let mut snapshot = Machine::with_undo();
            snapshot.run(namespace(NamespaceCommandV1::Create(settings(SHOP))));
            assert_eq!(restore(machine, &snapshot), Outcome::Done);
        },
    ];

    for (loss, left_ms) in earlier_losses {
        let marked = holding(SHOP, Command::MarkedSessionCreateV1);
        let plain = holding(SHOP, Command::SessionCreateV1);
        for (mut machine, left_ms) in [(marked, left_ms), (plain, 0)] {
            machine.run_there(SHOP, loss.clone());
            machine.now_ms += 1_000;
            machine.run(namespace(NamespaceCommandV1::Delete(SHOP.into())));
            machine.now_ms += 2_000;
            expect_delay(&machine, NS, 0);

            for bring_back in returns {
                let mut machine = machine.clone();
                bring_back(&mut machine);
                expect_delay(&machine, SHOP, left_ms);
            }
        }
    }
}

#[test]
fn delay_that_a_restore_starts_outlasts_the_namespace() {
    let mut machine = holding(SHOP, Command::MarkedSessionCreateV1);
    assert_eq!(restore(&mut machine, &Machine::with_undo()), Outcome::Done);

    machine.run(namespace(NamespaceCommandV1::Delete(SHOP.into())));
    machine.reload();
    machine.run(namespace(NamespaceCommandV1::Create(settings(SHOP))));
    expect_delay(&machine, SHOP, DELAY_MS);
}

#[test]
fn delays_of_a_deleted_namespace_expire() {
    let mut machine = holding(SHOP, Command::MarkedSessionCreateV1);
    machine.run(namespace(NamespaceCommandV1::Delete(SHOP.into())));
    assert_eq!(machine.state.next_expiry_ms(NS), Some(DELAY_MS));

    machine.now_ms += DELAY_MS;
    machine.run(Command::RemoveExpiredV1);
    assert_eq!(machine.state.next_expiry_ms(NS), None);
}
