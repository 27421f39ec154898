//! Tests of how far the history reaches: its beginning, retention, compaction and restores.

use model::command::KvCommandV1;
use model::range::RangeRejectionV1::{Future, HistoryForbidden, HistoryOff, TooOld};
use model::range::{RangePutV1, RangeStepV1};

use super::*;
use crate::tests::fixture::get;
use crate::tests::restore::restore;

const HOUR_MS: u64 = 3_600_000;

/// Returns the indexes of the entries that a read finds.
fn indexes(machine: &Machine, read: ChangesRead) -> RangeResult<Vec<u64>> {
    Ok(machine.read_changes(read)?.entries.iter().map(|entry| entry.index.0).collect())
}

fn too_old<T>(oldest: u64) -> RangeResult<T> {
    Err(TooOld { oldest: LogIndex(oldest) })
}

/// Returns a state whose history was turned on by entry 10.
fn keeping(age_ms: u64, bytes: u64) -> Machine {
    let mut machine = Machine::at(9);
    machine.run_history(retain(age_ms, bytes)).expect("configured");
    machine
}

#[test]
fn a_watch_can_start_at_the_revision_at_which_the_history_began() {
    let mut machine = Machine::at(9);
    machine.set("a", "1");
    machine.set("a", "2");
    assert_eq!(indexes(&machine, keys_after(11)), Err(HistoryOff));
    let past = |index| Op::AtIndex { index: LogIndex(index), op: Box::new(get("a")) };
    assert_eq!(machine.read_revisions(past(10)), Err(HistoryOff));
    assert!(machine.read_revisions(past(11)).is_ok(), "the present needs no history");
    assert_eq!(machine.read_revisions(past(12)), Err(Future { newest: LogIndex(11) }));
    machine.run_history(HistoryCommandV1::Enable(TopicV1::Kv)).expect("enabled");
    assert_eq!(machine.status().revision, LogIndex(12));
    assert_eq!(indexes(&machine, keys_after(11)), Ok(vec![]));
    assert_eq!(indexes(&machine, keys_after(10)), too_old(11));
}

#[test]
fn a_put_of_etcd_turns_the_history_on_unless_it_is_forbidden() {
    let put = || RangeTxnV1::of(RangeStepV1::Put(RangePutV1::new("a", "1")));
    let mut machine = Machine::at(9);
    machine.range_txn(put()).expect("written");
    assert_eq!(indexes(&machine, keys_after(0)), Ok(vec![10]));
    machine.run_history(set_mode(HistoryModeV1::Forbidden)).expect("configured");
    machine.range_txn(put()).expect("written");
    assert_eq!(machine.run_history(HistoryCommandV1::Enable(TopicV1::Kv)), Err(HistoryForbidden));
    assert_eq!(indexes(&machine, keys_after(10)), Err(HistoryForbidden));
    assert_eq!(machine.status().bytes, 0);
}

#[test]
fn changes_are_removed_at_their_age() {
    let mut machine = keeping(10_000, 1 << 20);
    for (now_ms, kept) in [(0, 1), (5_000, 2), (9_999, 3), (10_000, 3), (30_000, 1)] {
        machine.now_ms = now_ms;
        machine.set("a", &now_ms.to_string());
        assert_eq!(machine.status().changes, kept, "{now_ms}");
    }
    assert_eq!(indexes(&machine, keys_after(14)), Ok(vec![15]));
    assert_eq!(indexes(&machine, keys_after(13)), too_old(14));
}

#[test]
fn whole_entries_are_removed_above_the_size_but_never_the_last() {
    let mut machine = keeping(HOUR_MS, 500);
    (0..8).for_each(|number| machine.set(&format!("k{number}"), "value"));
    // A new key counts 96 bytes and its name.
    assert_eq!((machine.status().changes, machine.status().bytes), (5, 5 * 98));
    machine.kv(KvCommandV1::DeleteTree("k".into()));
    assert_eq!((machine.status().changes, machine.status().bytes), (8, 8 * 103));
    machine.set("a", "1");
    assert_eq!((machine.status().changes, machine.status().oldest), (1, LogIndex(19)));
}

#[test]
fn running_streams_outlive_a_compaction_for_a_minute() {
    let mut machine = keeping(HOUR_MS, 1 << 20);
    (0..4).for_each(|number| machine.set("a", &number.to_string()));
    let mut compact = |revision| machine.run_history(HistoryCommandV1::Compact(LogIndex(revision)));
    assert_eq!(compact(0), Ok(()));
    assert_eq!(compact(15), Err(Future { newest: LogIndex(14) }));
    assert_eq!([compact(13), compact(13), compact(0)], [Ok(()), too_old(14), too_old(14)]);
    let running = || ChangesRead { continues: true, ..keys_after(10) };
    assert_eq!(indexes(&machine, keys_after(11)), too_old(12));
    assert_eq!(indexes(&machine, keys_after(12)), Ok(vec![13, 14]));
    assert_eq!(indexes(&machine, running()), Ok(vec![11, 12, 13, 14]));
    machine.now_ms = 60_000;
    machine.set("b", "1");
    assert_eq!(indexes(&machine, running()), too_old(12));
    assert_eq!(indexes(&machine, keys_after(12)), Ok(vec![13, 14, 20]));
}

#[test]
fn a_long_reply_ends_after_a_whole_entry() {
    let mut machine = keeping(HOUR_MS, 64 << 20);
    let value = "x".repeat(1 << 20);
    (0..5).for_each(|number| machine.set(&format!("k{number}"), &value));
    machine.kv(KvCommandV1::DeleteTree("k".into()));
    machine.set("a", "1");
    let (mut after, mut batches) = (10, Vec::new());
    while after < 17 {
        let batch = machine.read_changes(keys_after(after)).expect("kept");
        batches.push(batch.entries.iter().map(|entry| entry.changes.len()).collect::<Vec<_>>());
        after = batch.complete.0;
    }
    assert_eq!(batches, [vec![1; 4], vec![1, 5], vec![1]]);
}

#[test]
fn a_restore_empties_the_history() {
    let mut archive = Machine::at(500);
    archive.run_history(retain(HOUR_MS, 1 << 20)).expect("configured");
    (0..7).for_each(|number| archive.set("a", &number.to_string()));
    archive.run_history(HistoryCommandV1::Compact(LogIndex(505))).expect("compacted");
    let mut machine = keeping(HOUR_MS, 500);
    machine.set("b", "1");
    assert_eq!(restore(&mut machine, &archive), Outcome::Done);
    let restored = machine.index;
    assert_eq!(indexes(&machine, keys_after(restored - 1)), too_old(restored));
    machine.set("a", "new");
    assert_eq!(indexes(&machine, keys_after(restored)), Ok(vec![restored + 1]));
    assert_eq!((machine.status().changes, machine.status().settings.bytes_max), (1, 1 << 20));
}

#[test]
fn replicas_that_keep_different_changes_have_different_hashes() {
    let mut one = keeping(HOUR_MS, 1 << 20);
    one.set("a", "1");
    let mut other = one.clone();
    let space = std::sync::Arc::make_mut(other.state.spaces.get_mut(NS).expect("a space"));
    std::sync::Arc::make_mut(&mut space.history).restored(LogIndex(11));
    [&mut one, &mut other].into_iter().for_each(|machine| machine.set("b", "1"));
    assert_ne!(one.state.hash(), other.state.hash());
}
