//! Tests of what the model leaves out: errors, limits, and what Consul's clients see.

use model::command::{KvCommandV1, KvPutV1};
use model::range::{
    KeyRangeV1, PutLeaseV1, RangeDeleteV1, RangePutV1, RangeReadV1, RangeStepV1, StepResultV1,
};
use model::row::SessionBehavior;

use super::*;
use crate::tests::fixture::{list, sid};

fn put(key: &str, value: impl Into<bytes::Bytes>) -> RangeStepV1 {
    RangeStepV1::Put(RangePutV1::new(key.to_owned(), value))
}

fn steps(success: Vec<RangeStepV1>) -> RangeTxnV1 {
    RangeTxnV1 { success, ..RangeTxnV1::default() }
}

#[test]
fn a_rejected_step_leaves_everything_unchanged() {
    use RangeRejectionV1::{Future, KeyNotFound, LeaseNotFound, TooOld};
    let mut machine = Machine::at(10);
    machine.set("old", "1");
    machine.range_txn(steps(vec![put("old", "2")])).expect("written");
    machine.run_history(HistoryCommandV1::Compact(LogIndex(12))).expect("compacted");
    let odd = |value: Option<&'static str>, lease| {
        let value = value.map(Into::into);
        RangeStepV1::Put(RangePutV1 { value, lease, ..RangePutV1::new("k", "") })
    };
    let read = |revision| {
        let revision = LogIndex(revision);
        RangeStepV1::Read(RangeReadV1 { revision, ..RangeReadV1::new(KeyRangeV1::key("k")) })
    };
    for (failing, wanted) in [
        (vec![odd(None, PutLeaseV1::Detach)], KeyNotFound),
        (vec![odd(Some("v"), PutLeaseV1::Keep)], KeyNotFound),
        (vec![read(13), odd(Some("v"), PutLeaseV1::Attach(7))], LeaseNotFound),
        (vec![read(13)], Future { newest: LogIndex(12) }),
        (vec![read(11)], TooOld { oldest: LogIndex(12) }),
    ] {
        let txn = steps([vec![put("new", "v")], failing].concat());
        assert_eq!(machine.range_txn(txn), Err(wanted));
        assert_eq!((machine.row("new"), machine.status().revision), (None, LogIndex(12)));
    }
}

#[test]
fn a_write_whose_results_are_too_large_is_undone() {
    let mut machine = Machine::at(10);
    machine.range_txn(steps(vec![put("large", vec![7_u8; 3 << 19])])).expect("1.5 MiB fit");
    let reads = vec![RangeStepV1::Read(RangeReadV1::new(KeyRangeV1::key("large"))); 22];
    assert_eq!(machine.range_txn(steps(reads.clone())).map(|done| done.results.len()), Ok(22));
    let txn = steps([vec![put("new", "v")], reads].concat());
    assert_eq!(machine.range_txn(txn).err(), Some(RangeRejectionV1::ResultTooLarge));
    assert_eq!((machine.row("new"), machine.status().revision), (None, LogIndex(11)));
}

#[test]
fn a_put_keeps_flags_and_lock_and_always_counts() {
    let mut machine = Machine::default();
    machine.with_session(1, SessionBehavior::Release);
    let locked = KvPutV1 { key: "k".into(), value: "v".into(), flags: 9 };
    assert!(machine.kv(KvCommandV1::Acquire(locked, sid(1))));
    machine.range_txn(steps(vec![put("k", "v")])).expect("written");
    let row = machine.row("k").expect("a row");
    assert_eq!((row.flags, row.session, row.version), (9, Some(sid(1)), 2));
    assert_eq!(row.modify_index.0, machine.index);
}

#[test]
fn a_deleted_range_raises_the_indexes_of_consuls_lists() {
    for range in [KeyRangeV1::prefix("a/b/"), KeyRangeV1::with_end("a/b/0".into(), "a/b/5".into())]
    {
        let mut machine = Machine::at(10);
        ["a/b/1", "a/b/2", "a/c"].into_iter().for_each(|key| machine.set(key, "v"));
        let delete = RangeStepV1::Delete(RangeDeleteV1 { range, returns_previous: false });
        machine.range_txn(steps(vec![delete])).expect("deleted");
        assert_eq!(["a/", "a/b/", "a/b/1"].map(|prefix| machine.index_of(&list(prefix))), [14; 3]);
    }
}

#[test]
fn pages_of_the_past_have_exact_counts_while_the_keys_change() {
    let mut machine = Machine::at(10);
    let key = |number: usize| format!("pods/{number:03}");
    let all = (0..120).map(|number| put(&key(number), "old")).collect();
    let revision = machine.range_txn(steps(all)).expect("written").revision;
    let mut start = bytes::Bytes::from("pods/");
    for page in 0..12 {
        machine.kv(KvCommandV1::Delete(key(page * 17 % 120).into()));
        machine.set(&key(page * 11), "new");
        machine.set(&format!("{}+", key(page * 10 + 3)), "new");
        let range = KeyRangeV1::with_end(start, "pods0".into());
        let read = RangeReadV1 { revision, limit: 10, ..RangeReadV1::new(range) };
        let results =
            machine.range_txn(steps(vec![RangeStepV1::Read(read)])).expect("read").results;
        let [StepResultV1::Read(found)] = &results[..] else { panic!("{results:?}") };
        assert_eq!((found.count, found.more), (120 - 10 * page as u64, page < 11));
        let wanted = (page * 10..page * 10 + 10).map(|number| (key(number).into(), "old".into()));
        let wanted: Vec<(bytes::Bytes, bytes::Bytes)> = wanted.collect();
        assert!(found.rows.iter().map(|row| (row.key.clone(), row.value.clone())).eq(wanted));
        start = format!("{}\0", key(page * 10 + 9)).into();
    }
}
