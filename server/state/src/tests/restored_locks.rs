//! Tests of what a restore does to the locks of a running cluster.

use model::command::KvCommandV1::{Acquire, AcquireOrWait, PassLock, Release};
use model::command::{Command, NamespaceCommandV1, Outcome};
use model::row::{SessionBehavior, SessionV1};

use super::fixture::{Machine, NS, put, session, sid};
use super::namespaces::settings;
use super::restore::restore;
use crate::versions::RESTORE_SETTLES_LOCKS;

/// The default lock-delay.
const DELAY_MS: u64 = 15_000;

/// Returns a state with the sessions 1 and 2.
fn machine(version: u32) -> Machine {
    let mut machine = Machine { now_ms: 1_000, ..Machine::at(10) };
    machine.run(Command::StateVersionV1(version));
    machine.with_session(1, SessionBehavior::Release);
    machine.with_session(2, SessionBehavior::Release);
    machine
}

impl Machine {
    fn lock(&mut self, key: &str, session: u8) -> bool {
        self.kv(Acquire(put(key, ""), sid(session)))
    }

    fn holder_of(&self, key: &str) -> Option<u8> {
        self.row(key)?.session.map(|session| session.0[0])
    }

    fn has_session(&self, id: u8) -> bool {
        self.state.session(NS, sid(id)).is_some()
    }

    /// Checks that a new session can lock the key after exactly this time.
    #[track_caller]
    fn expect_delay(&self, key: &str, delay_ms: u64) {
        let mut machine = self.clone();
        machine.with_session(9, SessionBehavior::Release);
        machine.now_ms += delay_ms - 1;
        assert!(!machine.lock(key, 9), "{key} is free too early");
        machine.now_ms += 1;
        assert!(machine.lock(key, 9), "{key} is free too late");
    }
}

#[test]
fn a_holder_that_loses_a_lock_ends_and_its_keys_get_its_delay() {
    let mut machine = machine(RESTORE_SETTLES_LOCKS);
    assert!(machine.lock("old", 1) && machine.lock("same", 2));
    let snapshot = machine.clone();
    machine.now_ms += 100_000;
    let brief = SessionV1 { lock_delay_ns: 2_000_000_000, ..session(3, "n1", &[]) };
    assert_eq!(machine.run(Command::SessionCreateV1(brief)), Outcome::Done);
    assert!(machine.lock("new", 1) && machine.lock("newest", 3));

    assert_eq!(restore(&mut machine, &snapshot), Outcome::Done);
    assert_eq!([1, 2, 3].map(|id| machine.has_session(id)), [false, true, false]);
    assert_eq!(machine.holder_of("same"), Some(2));
    assert!(!machine.state.lock_delayed(NS, b"same"));
    machine.expect_delay("old", DELAY_MS);
    machine.expect_delay("new", DELAY_MS);
    machine.expect_delay("newest", 2_000);
}

#[test]
fn an_entry_of_a_lower_state_version_frees_the_lock_at_once() {
    let mut machine = machine(RESTORE_SETTLES_LOCKS - 1);
    let snapshot = machine.clone();
    assert!(machine.lock("job", 1));

    assert_eq!(restore(&mut machine, &snapshot), Outcome::Done);
    assert!(machine.has_session(1) && machine.lock("job", 2));
}

#[test]
fn a_lock_does_not_return_to_an_earlier_holder() {
    let release = || Command::KvV1(Release(put("job", ""), sid(1)));
    let destroy = || Command::SessionDestroyV1(sid(1));
    // Columns: how the holder gives up the lock, the time until the restore, and whether another
    // session has the lock by then.
    for (end, pause_ms, is_taken) in [
        (release(), 0, true),
        (release(), 0, false),
        (destroy(), DELAY_MS, true),
        (destroy(), 1_000, false),
    ] {
        let mut machine = machine(RESTORE_SETTLES_LOCKS);
        assert!(machine.lock("job", 1));
        let snapshot = machine.clone();
        machine.run(end);
        machine.now_ms += pause_ms;
        assert!(!is_taken || machine.lock("job", 2));

        assert_eq!(restore(&mut machine, &snapshot), Outcome::Done);
        assert_eq!([machine.has_session(1), machine.has_session(2)], [false, !is_taken]);
        machine.expect_delay("job", DELAY_MS);
    }
}

#[test]
fn holders_and_waiters_return_in_a_new_cluster() {
    let mut lost = machine(RESTORE_SETTLES_LOCKS);
    assert!(lost.lock("job", 1) && !lost.kv(AcquireOrWait(put("job", ""), sid(2))));
    let mut machine = Machine::default();
    machine.run(Command::StateVersionV1(RESTORE_SETTLES_LOCKS));
    machine.set("other", "");

    assert_eq!(restore(&mut machine, &lost), Outcome::Done);
    assert_eq!(machine.holder_of("job"), Some(1));
    assert!(machine.kv(Release(put("job", ""), sid(1))));
    assert_eq!(machine.holder_of("job"), Some(2));
}

#[test]
fn a_running_delay_keeps_its_end() {
    let mut machine = machine(RESTORE_SETTLES_LOCKS);
    let snapshot = machine.clone();
    assert!(machine.lock("job", 1));
    machine.run(Command::SessionDestroyV1(sid(1)));
    machine.now_ms += 4_000;

    assert_eq!(restore(&mut machine, &snapshot), Outcome::Done);
    machine.expect_delay("job", DELAY_MS - 4_000);
}

#[test]
fn a_namespace_that_the_snapshot_lacks_stays_for_its_delays() {
    let mut machine = machine(RESTORE_SETTLES_LOCKS);
    let snapshot = machine.clone();
    for (id, name) in [(3, "held"), (4, "delayed"), (5, "idle")] {
        assert!(machine.namespace(NamespaceCommandV1::Create(settings(name))));
        let created = machine.apply_in(name, Command::SessionCreateV1(session(id, "n1", &[])));
        assert_eq!(created, Outcome::Done);
    }
    machine.apply_in("held", Command::KvV1(Acquire(put("job", ""), sid(3))));
    machine.apply_in("delayed", Command::KvV1(Acquire(put("job", ""), sid(4))));
    machine.apply_in("delayed", Command::SessionDestroyV1(sid(4)));

    assert_eq!(restore(&mut machine, &snapshot), Outcome::Done);
    assert!(["held", "delayed"].iter().all(|name| machine.state.lock_delayed(name, b"job")));
    assert!(!machine.state.has_namespace("idle"));
}

#[test]
fn a_queue_keeps_those_who_still_wait_and_obeys_the_delay() {
    let mut machine = machine(RESTORE_SETTLES_LOCKS);
    machine.with_session(3, SessionBehavior::Release);
    machine.with_session(4, SessionBehavior::Release);
    for id in 1..=4 {
        machine.kv(AcquireOrWait(put("job", ""), sid(id)));
    }
    let snapshot = machine.clone();
    // A waiter leaves the queue. Then the holder releases the lock, which passes to the first waiter.
    assert!(machine.kv(Release(put("job", ""), sid(3))));
    assert!(machine.kv(Release(put("job", ""), sid(1))));

    assert_eq!(restore(&mut machine, &snapshot), Outcome::Done);
    assert_eq!([1, 2, 3, 4].map(|id| machine.has_session(id)), [false, false, true, true]);
    assert!(!machine.kv(PassLock("job".into())));
    machine.now_ms += DELAY_MS;
    assert!(machine.kv(PassLock("job".into())));
    assert_eq!(machine.holder_of("job"), Some(4));
}
