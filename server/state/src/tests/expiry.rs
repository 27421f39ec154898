//! Tests of the removal of expired rows from a namespace without writes.

use model::command::{Command, KvCommandV1};
use model::history::{HistoryCommandV1, TopicV1};
use model::instance::{InstanceChangeV1, InstanceStatementV1};
use model::row::SessionBehavior;

use super::clients::{NACOS, OPERATOR, instance, registration, take_out};
use super::fixture::{Machine, NS, put, sid};

/// Runs the command just before and at each time that the state names. Returns these times in seconds.
fn expire_all(machine: &mut Machine) -> Vec<u64> {
    let mut seconds = Vec::new();
    while let Some(due_ms) = machine.state.next_expiry_ms(NS) {
        for (now_ms, stays) in [(due_ms - 1, true), (due_ms, false)] {
            machine.now_ms = now_ms;
            machine.run(Command::RemoveExpiredV1);
            assert_eq!(machine.state.next_expiry_ms(NS) == Some(due_ms), stays, "at {now_ms}");
        }
        seconds.push(due_ms / 1_000);
    }
    seconds
}

#[test]
fn lock_delay_override_and_version_each_leave_at_their_own_time() {
    let mut machine = Machine::default();
    machine.with_session(1, SessionBehavior::Delete);
    machine.kv(KvCommandV1::Acquire(put("lock", ""), sid(1)));
    machine.run(Command::SessionDestroyV1(sid(1)));

    let statement = |change| InstanceStatementV1::new("web".into(), change);
    machine.state_as(NACOS, statement(registration("web", 1, vec![instance(1, "gone")])));
    machine.state_as(NACOS, statement(registration("web", 2, vec![instance(1, "running")])));
    machine.change(OPERATOR, take_out(instance(1, "gone").key));
    machine.state_as(NACOS, statement(InstanceChangeV1::EndLease(1)));

    assert_eq!(expire_all(&mut machine), [15, 60, 600]);
    assert_eq!(machine.state.space(NS).clients.versions.count(), 1, "that of the running instance");
}

#[test]
fn history_loses_its_old_changes_only_while_it_is_large() {
    let mut machine = Machine::default();
    machine.run(Command::HistoryV1(HistoryCommandV1::Enable(TopicV1::Kv)));
    machine.set("large", &"x".repeat(2 << 20));
    machine.set("large", "");
    machine.now_ms = 1_000;
    machine.set("small", "");

    assert_eq!(expire_all(&mut machine), [3_600]);
    assert_eq!(machine.state.space(NS).history.topic(TopicV1::Kv).log.len(), 1);
}
