//! Tests of the history of keys: its limits, locks, large trees, and restores.

use model::LogIndex;
use model::command::{
    AclCommandV1, AclPutModeV1, AclRowV1, Command, KvCommandV1, NamespaceCommandV1, Outcome,
};
use model::row::SessionBehavior;
use model::undo::{DAY_MS, EffectV1, PastPointV1, UndoCommandV1, UndoSettingsV1};

use super::{limit, report, roll_back, skipped};
use crate::tests::acl_rows::{aid, token};
use crate::tests::fixture::{Machine, NS, bytes, envelope, put, sid};
use crate::tests::namespaces::settings;
use crate::tests::restore::{commit, pieces, restore};

impl Machine {
    fn version_count(&self, namespace: &str, key: &str) -> usize {
        self.state
            .undo()
            .versions(namespace, key.as_bytes(), LogIndex(u64::MAX), usize::MAX)
            .versions
            .len()
    }

    pub(super) fn delete_tree(&mut self, prefix: &str) -> LogIndex {
        self.kv(KvCommandV1::DeleteTree(bytes(prefix)));
        self.state.applied()
    }
}

#[test]
fn nothing_is_kept_before_all_servers_support_it_or_while_it_is_off() {
    let mut old = Machine::default();
    old.run(Command::StateVersionV1(12));
    let mut off = Machine::with_undo();
    off.set("k", "0");
    off.undo(
        NS,
        UndoCommandV1::Configure(UndoSettingsV1 { is_enabled: false, ..Default::default() }),
    );

    for mut machine in [old, off] {
        machine.set("k", "1");
        machine.set("k", "2");
        machine.namespace(NamespaceCommandV1::Create(settings("a")));
        machine.namespace(NamespaceCommandV1::Delete("a".into()));
        assert_eq!(machine.version_count(NS, "k"), 1);
        assert!(machine.state.take_lost_data().is_empty());
    }
}

#[test]
fn the_largest_namespace_yields_first() {
    let mut machine = Machine::with_undo();
    machine.undo(NS, limit(10_000));
    machine.namespace(NamespaceCommandV1::Create(settings("quiet")));
    for value in ["1", "2", "3"] {
        machine.run_there("quiet", Command::KvV1(KvCommandV1::Set(put("k", value))));
    }

    (0..500).for_each(|value| machine.set("k", &value.to_string()));
    assert_eq!(machine.version_count("quiet", "k"), 3);
    assert!((60..80).contains(&machine.version_count(NS, "k")));
    assert!(machine.state.undo.bytes() <= 10_000);
}

#[test]
fn a_rollback_beyond_the_history_changes_nothing() {
    let mut machine = Machine::with_undo();
    machine.set("a/1", "old");
    let early = machine.state.applied();
    machine.set("a/2", "dropped from the history");
    machine.now_ms = 2 * DAY_MS;
    machine.set("a/1", "new");
    machine.run(Command::UndoV1(Box::new(UndoCommandV1::Expire)));

    let refused = machine.undo(NS, roll_back("a/", PastPointV1::Index(early)));
    assert!(
        matches!(refused, Outcome::Rejected(why) if why.to_string().contains("reaches back only"))
    );
    assert_eq!(machine.value(NS, "a/1").as_deref(), Some("new"));

    // The earlier row of one key says itself that it was current then.
    report(machine.undo(NS, roll_back("a/1", PastPointV1::Index(early))));
    assert_eq!(machine.value(NS, "a/1").as_deref(), Some("old"));
}

#[test]
fn the_keys_of_locks_are_skipped_and_listed() {
    let mut machine = Machine::with_undo();
    machine.with_session(1, SessionBehavior::Release);
    machine.kv(KvCommandV1::Acquire(put("a/leader", "me"), sid(1)));
    machine.set("a/plain", "1");
    let index = machine.delete_tree("a/");

    let done = report(machine.undo(NS, UndoCommandV1::TakeBack(index)));
    assert_eq!(skipped(&done), [("a/leader", EffectV1::Held)]);
    assert_eq!(machine.row("a/leader"), None);
    assert_eq!(machine.row("a/plain").map(|row| row.modify_index), Some(machine.state.applied()));
}

#[test]
fn only_a_large_tree_gets_a_file_which_outlasts_the_history() {
    let mut machine = Machine::with_undo();
    machine.with_session(1, SessionBehavior::Release);
    machine.kv(KvCommandV1::Acquire(put("large/lock", ""), sid(1)));
    (0..50).for_each(|n| machine.set(&format!("large/{n}"), "old"));
    (0..5).for_each(|n| machine.set(&format!("small/{n}"), "old"));
    machine.delete_tree("small/");
    assert!(machine.state.take_lost_data().is_empty());

    machine.undo(NS, limit(1_000));
    let index = machine.delete_tree("large/");
    let file = machine.last_file();
    assert_eq!(machine.state.undo().recent_event(index), None);
    machine.set("large/1", "later");
    machine.set("large/2", "later");
    machine.kv(KvCommandV1::Delete(bytes("large/2")));

    let done = machine.undo_with_file(file);
    let since = EffectV1::ChangedSince;
    assert_eq!(
        skipped(&done),
        [("large/1", since), ("large/2", since), ("large/lock", EffectV1::Held)]
    );
    assert_eq!(machine.state.sizes().keys, 49);
}

#[test]
fn erasing_drops_the_values_from_snapshots_and_archives_never_have_them() {
    let has_secret = |state: &crate::State| {
        crate::snapshot::dump(state).any(|block| block.windows(6).any(|bytes| bytes == b"secret"))
    };
    let mut machine = Machine::with_undo();
    machine.set("k", "secret");
    machine.set("k", "public");
    assert!(has_secret(&machine.state));
    assert!(!has_secret(&machine.state.for_archive()));

    machine.undo(NS, UndoCommandV1::Erase);
    assert!(!has_secret(&machine.state));
}

#[test]
fn a_removed_token_may_undo_its_restore_for_an_hour_and_until_it_is_back() {
    let mut machine = Machine::with_undo();
    let row = Box::new(token(1, "operator"));
    machine
        .run(Command::AclV1(AclCommandV1::Put(vec![AclRowV1::Token(row)], AclPutModeV1::Create)));
    machine.with_session(1, SessionBehavior::Release);
    machine.kv(KvCommandV1::Acquire(put("lock", "held"), sid(1)));

    let pieces = pieces(&Machine::with_undo(), 4_000);
    let mut last = envelope(Command::RestoreCommitV1(commit(&pieces)), None, 0);
    last.actor = aid(1).to_string().into();
    machine.run_all(pieces.into_iter().map(Command::RestoreChunkV1).collect());
    machine.index += 1;
    crate::apply(&mut machine.state, &[(LogIndex(machine.index), last)]);

    let (event, before) = machine.last_file();
    machine.reload();
    let may_undo =
        |machine: &Machine, secret, now_ms| machine.state.undo().restore_of_token(secret, now_ms);
    assert_eq!(may_undo(&machine, "operator", 3_599_999), Some(event.index));
    assert_eq!(may_undo(&machine, "operator", 3_600_000), None);
    assert_eq!(may_undo(&machine, "other", 0), None);

    let state = before.without_ended_sessions(&machine.state);
    restore(&mut machine, &Machine { state, ..Machine::default() });
    assert_eq!(machine.row("lock").map(|row| row.session), Some(None));
    assert_eq!(may_undo(&machine, "operator", 0), None);
    assert_eq!(machine.state.undo().filed_events().count(), 2);
}
