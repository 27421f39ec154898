//! Tests of the record of erasures, and of what agents learn from it.

use model::appconfig::{AppChangeV1, AppCommandV1, FileEditV1, OldReleasesV1};
use model::command::{
    Command, KvCommandV1, NamespaceCommandV1, NamespaceSettingsV1, Outcome, Rejection, RetryV1,
};
use model::erasure::{ErasureCheck, ValueId, ValueSource};
use model::history::{HistoryCommandV1, HistoryModeV1, TopicV1};
use model::range::{KeyRangeV1, RangeDeleteV1, RangeStepV1, RangeTxnV1};
use model::row::{AppContentV1, AppFileIdV1};
use model::undo::{ErasedKeysV1, FILE_AGE_MS, UndoCommandV1};
use model::{LogIndex, NodeId};

use super::fixture::{Machine, NS, bytes};
use super::restore::{commit, pieces};
use crate::snapshot::dump;

fn erase_all() -> Command {
    Command::UndoV1(Box::new(UndoCommandV1::Erase))
}

/// A key that ends with `/` stands for a prefix.
fn erase(key: &str) -> Command {
    let keys = ErasedKeysV1 { key: bytes(key), is_prefix: key.ends_with('/') };
    Command::UndoV1(Box::new(UndoCommandV1::EraseKeys(keys)))
}

/// Writes a key, and returns what an agent would store.
fn write(machine: &mut Machine, key: &str, value: &str) -> ValueId {
    machine.set(key, value);
    let source = ValueSource::Key(bytes(key));
    ValueId { namespace: NS.into(), source, index: machine.state.applied() }
}

fn verdicts(machine: &Machine, handled: LogIndex, values: &[ValueId]) -> Vec<bool> {
    machine.state.check_erasures(&ErasureCheck { handled, values: values.to_vec() }).are_erased
}

fn has_text(machine: &Machine, text: &str) -> bool {
    dump(&machine.state).any(|block| block.windows(text.len()).any(|it| it == text.as_bytes()))
}

#[test]
fn agents_drop_only_the_earlier_values_of_erased_keys() {
    let mut machine = Machine::with_undo();
    let mut values = Vec::new();
    for key in ["a/replaced", "a/deleted", "a/current", "b/replaced"] {
        values.push(write(&mut machine, key, "old"));
    }
    machine.set("a/replaced", "new");
    machine.set("b/replaced", "new");
    machine.kv(KvCommandV1::DeleteTree(bytes("a/deleted")));
    assert_eq!(verdicts(&machine, LogIndex::ZERO, &values), [false; 4]);

    machine.run(erase("a/"));
    let first = machine.state.last_erasure();
    assert_eq!(first, machine.state.applied());
    machine.reload();
    assert_eq!(verdicts(&machine, LogIndex::ZERO, &values), [true, true, false, false]);

    // This value was current at the erasure, which the agent has handled.
    machine.set("a/current", "new");
    machine.run(erase("other"));
    assert_eq!(verdicts(&machine, first, &values[2..]), [false, false]);

    values.push(write(&mut machine, "c", "current"));
    machine.run(erase_all());
    assert_eq!(verdicts(&machine, first, &values[2..]), [true, true, false]);
}

#[test]
fn pruning_erases_the_releases_that_are_gone() {
    let mut machine = Machine::with_undo();
    let file = AppFileIdV1::new("shop", "db.yml");
    let edit = |id: &AppFileIdV1, edit| {
        Command::AppConfigV1(Box::new(AppCommandV1::new(vec![AppChangeV1::File(id.clone(), edit)])))
    };
    let mut values = Vec::new();
    for (number, text) in [(1, "secret"), (2, "public")] {
        machine.run(edit(&file, FileEditV1::publish(AppContentV1::plain(bytes(text)))));
        let source = ValueSource::Release(file.clone(), number);
        values.push(ValueId { namespace: NS.into(), source, index: machine.state.applied() });
    }

    let prune = || FileEditV1::RemoveReleases(OldReleasesV1::Before(u64::MAX));
    machine.run(edit(&AppFileIdV1::new("shop", "missing"), prune()));
    assert_eq!(machine.state.last_erasure(), LogIndex::ZERO);

    machine.run(edit(&file, prune()));
    assert_eq!(machine.state.last_erasure(), machine.state.applied());
    assert_eq!(verdicts(&machine, LogIndex::ZERO, &values), [true, false]);
}

#[test]
fn the_record_is_bounded_and_keeps_what_undo_files_need() {
    let mut machine = Machine::with_undo();
    let settings = NamespaceSettingsV1 { name: "shop".into(), ..Default::default() };
    machine.run(Command::NamespaceV1(NamespaceCommandV1::Create(settings).into()));
    machine.run(Command::NamespaceV1(NamespaceCommandV1::Delete("shop".into()).into()));
    let file = machine.state.applied();
    let outdated = [write(&mut machine, "outdated", "old")];
    machine.set("outdated", "new");

    let is_refused = |outcome| matches!(outcome, Outcome::Rejected(_));
    assert!(is_refused(machine.run_there("typo", erase("k"))));
    for n in 0..9 {
        assert_eq!(is_refused(machine.run_there("shop", erase(&format!("db/{n}")))), n == 8);
    }
    for n in 0..100 {
        machine.run(erase(&format!("busy/{n}-key")));
    }
    let last = machine.state.last_erasure();
    assert!(!has_text(&machine, "busy/91-key") && has_text(&machine, "busy/99-key"));
    assert!(machine.state.undo.erasures.covers("shop", b"db/0", file));
    assert!(!machine.state.undo.erasures.covers("shop", b"db/8", file));

    // Only an agent that has missed a forgotten erasure drops more than was erased.
    assert_eq!(verdicts(&machine, LogIndex::ZERO, &outdated), [true]);
    assert_eq!(verdicts(&machine, LogIndex(last.0 - 2), &outdated), [false]);

    assert!(!is_refused(machine.run_there("shop", erase("db/"))));
    assert!(!is_refused(machine.run_there("shop", erase("other"))));

    let last = machine.state.last_erasure();
    machine.now_ms += 2 * FILE_AGE_MS;
    machine.run(Command::UndoV1(Box::new(UndoCommandV1::Expire)));
    assert!(!has_text(&machine, "busy/99-key") && !has_text(&machine, "db/"));
    assert_eq!((machine.state.last_erasure(), machine.state.undo().next_expiry_ms()), (last, None));
}

#[test]
fn a_restore_keeps_the_record_and_a_full_erasure_ends_one_that_is_under_way() {
    let mut machine = Machine::with_undo();
    let archive = pieces(&Machine::with_undo(), 4_000);
    let chunks = || archive.iter().cloned().map(Command::RestoreChunkV1).collect();
    let values = [write(&mut machine, "k", "old")];
    machine.set("k", "new");
    machine.run(erase("k"));
    let erasure = machine.state.last_erasure();

    machine.run_all(chunks());
    assert_eq!(machine.run(Command::RestoreCommitV1(commit(&archive))), Outcome::Done);
    assert_eq!(machine.state.last_erasure(), erasure);
    assert_eq!(verdicts(&machine, LogIndex::ZERO, &values), [true]);

    machine.run_all(chunks());
    machine.run(erase("k"));
    assert!(machine.state.restoring().is_some());
    machine.run(erase_all());
    assert_eq!(machine.state.restoring(), None);
}

#[test]
fn the_outcomes_for_retries_lose_only_erased_values() {
    let mut machine = Machine::with_undo();
    machine.run(Command::HistoryV1(HistoryCommandV1::Configure {
        topic: TopicV1::Kv,
        mode: Some(HistoryModeV1::Forbidden),
        age_ms_max: None,
        bytes_max: None,
    }));
    let mut delete = |seq, key: &str| {
        machine.set(key, &format!("value of {key}"));
        let step = RangeStepV1::Delete(RangeDeleteV1 {
            range: KeyRangeV1::key(bytes(key)),
            returns_previous: true,
        });
        let txn = RangeTxnV1 { success: vec![step], ..RangeTxnV1::default() };
        let command = Command::RangeTxnV1(Box::new(txn));
        let retry = Some(RetryV1 { origin: NodeId([1; 16]), seq, oldest_open: 1 });
        (machine.run_retry(command.clone(), retry), command, retry)
    };
    let erased = delete(1, "password");
    let other = delete(2, "limit");

    machine.run(erase("password"));
    assert!(!has_text(&machine, "value of password"));
    assert_eq!(machine.run_retry(erased.1, erased.2), Outcome::Rejected(Rejection::OutcomeUnknown));
    assert_eq!(machine.run_retry(other.1, other.2), other.0);

    machine.run(erase_all());
    assert!(!has_text(&machine, "value of limit"));
}
