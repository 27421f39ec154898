//! Tests of how far undo reaches: noisy keys, large entries, new namespaces, erasures, and wrong clocks.

use model::LogIndex;
use model::command::{Command, KvCommandV1, NamespaceCommandV1, Outcome};
use model::undo::{DAY_MS, EffectV1, ErasedKeysV1, PastPointV1, UndoCommandV1};

use super::{UndoFiles, limit, report, roll_back, skipped};
use crate::DeletionCost;
use crate::snapshot::dump;
use crate::tests::fixture::{Machine, NS, bytes, put};
use crate::tests::namespaces::settings;
use crate::tests::restore::restore;

const MINUTE_MS: u64 = 60_000;

fn expire() -> Command {
    Command::UndoV1(Box::new(UndoCommandV1::Expire))
}

fn write(key: &str, value: &str) -> Command {
    Command::KvV1(KvCommandV1::Set(put(key, value)))
}

fn erase(key: &str) -> UndoCommandV1 {
    UndoCommandV1::EraseKeys(ErasedKeysV1 { key: bytes(key), is_prefix: key.ends_with('/') })
}

#[track_caller]
fn refusal(outcome: Outcome) -> String {
    match outcome {
        Outcome::Rejected(why) => why.to_string(),
        other => panic!("{other:?}"),
    }
}

fn has_secret(state: &crate::State) -> bool {
    dump(state).any(|block| block.windows(6).any(|bytes| bytes == b"secret"))
}

impl Machine {
    fn with_limit(bytes: u64) -> Self {
        let mut machine = Self::with_undo();
        machine.undo(NS, limit(bytes));
        machine
    }

    /// Writes a tree whose keys have values of this length.
    fn put_tree(&mut self, prefix: &str, count: usize, length: usize) {
        let value = "x".repeat(length);
        self.run_all((0..count).map(|n| write(&format!("{prefix}{n}"), &value)).collect());
    }

    fn overwrite_often(&mut self, key: &str) {
        for n in 0..60 {
            self.now_ms += 1;
            self.set(key, &format!("{n:1000}"));
        }
    }

    fn let_pass(&mut self, ms: u64) {
        self.now_ms += ms;
        self.run(expire());
    }

    fn since_ms(&self, namespace: &str, key: &str) -> Option<u64> {
        self.state.undo().versions(namespace, key.as_bytes(), LogIndex(u64::MAX), 1).since_ms
    }
}

#[test]
fn a_noisy_key_yields_first_and_its_gap_stops_only_its_own_rollback() {
    let mut machine = Machine::with_limit(20_000);
    machine.put_tree("app/", 2, 10);
    let early = PastPointV1::Index(machine.state.applied());
    let index = machine.delete_tree("app/");
    machine.overwrite_often("tf/state");
    machine.reload();

    let gaps: Vec<_> =
        machine.state.undo().gaps(NS).map(|(key, _, up_to_ms)| (key, up_to_ms)).collect();
    assert_eq!(gaps, [(&b"tf/state"[..], machine.since_ms(NS, "tf/state").expect("undo is on"))]);
    assert!(gaps[0].1 > 30, "{gaps:?}");
    assert_eq!(machine.since_ms(NS, "app/0"), Some(0));
    assert_eq!(machine.state.undo().dropped_changes().count(), 0);

    assert!(refusal(machine.undo(NS, roll_back("tf/", early))).contains("the key \"tf/state\""));
    report(machine.clone().undo(NS, roll_back("app/", early)));
    report(machine.undo(NS, UndoCommandV1::TakeBack(index)));
    assert_eq!(machine.state.sizes().keys, 3);
}

#[test]
fn the_oldest_entries_go_if_no_key_is_noisy_or_the_state_version_is_old() {
    let mut quiet = Machine::with_limit(20_000);
    let mut old = Machine::default();
    old.run(Command::StateVersionV1(13));
    old.undo(NS, limit(20_000));

    quiet.put_tree("app/", 2, 10);
    let index = quiet.delete_tree("app/");
    quiet.put_tree("many/", 200, 10);
    assert_eq!(quiet.state.undo().recent_event(index), None);
    assert_eq!(quiet.state.undo().gaps(NS).count(), 0);

    old.put_tree("app/", 2, 10);
    let index = old.delete_tree("app/");
    old.overwrite_often("tf/state");
    assert_eq!(old.state.undo().recent_event(index), None);
}

#[test]
fn an_entry_with_a_file_pushes_out_no_other_change() {
    let mut machine = Machine::with_limit(20_000);
    machine.put_tree("small/", 2, 10);
    machine.put_tree("large/", 19, 850);
    let early = PastPointV1::Index(machine.state.applied());
    assert_eq!(machine.state.undo().deletion_cost(NS, b"small/"), DeletionCost::Fits);
    assert!(matches!(machine.state.undo().deletion_cost(NS, b"large/"), DeletionCost::File(_)));
    let small = machine.delete_tree("small/");
    let large = machine.delete_tree("large/");
    let mut files = UndoFiles::new();
    machine.save_files(&mut files);

    assert_eq!(machine.state.undo().recent_event(large), None);
    assert!(refusal(machine.undo(NS, roll_back("large/", early))).contains("reaches back only"));
    report(machine.take_back(small, &files));
    report(machine.take_back(large, &files));
    assert_eq!(machine.state.sizes().keys, 21);
}

#[test]
fn a_repeated_undo_skips_a_key_whose_deletion_has_left_the_history() {
    let losses: [fn(&mut Machine); 3] = [
        |machine| machine.put_tree("many/", 200, 10),
        |machine| machine.let_pass(2 * DAY_MS),
        |machine| {
            let archive = Machine { state: machine.state.for_archive(), ..Machine::default() };
            restore(machine, &archive);
        },
    ];

    for lose_history in losses {
        let (mut machine, mut files) = (Machine::with_limit(20_000), UndoFiles::new());
        machine.put_tree("large/", 5, 1_000);
        let index = machine.delete_tree("large/");
        machine.save_files(&mut files);
        report(machine.take_back(index, &files));
        machine.kv(KvCommandV1::Delete(bytes("large/3")));
        lose_history(&mut machine);
        machine.reload();

        let again = report(machine.take_back(index, &files));
        assert_eq!(skipped(&again), [("large/3", EffectV1::ChangedSince)]);
        machine.let_pass(8 * DAY_MS);
        assert_eq!(machine.state.undo.bytes(), 0);
    }
}

#[test]
fn merged_gaps_stay_within_the_limit_and_stop_only_the_undo_of_their_keys() {
    let (mut machine, mut files) = (Machine::with_limit(20_000), UndoFiles::new());
    let [churned, other] = ["app/tmp/", "app/conf/"].map(|prefix| {
        machine.put_tree(prefix, 5, 1_000);
        machine.delete_tree(prefix)
    });
    machine.save_files(&mut files);
    for round in 0..20 {
        machine.put_tree(&format!("app/tmp/0{round}"), 20, 1);
        machine.delete_tree("app/tmp/");
    }

    assert!(machine.state.undo.bytes() <= 20_000);
    report(machine.take_back(other, &files));
    machine.undo(NS, limit(0));
    assert_eq!(machine.state.undo.bytes(), 0);
    assert!(refusal(machine.take_back(churned, &files)).contains("no longer tells"));
    assert_eq!(machine.state.sizes().keys, 5);
}

#[test]
fn the_past_of_a_namespace_begins_with_its_return_also_from_before_the_upgrade() {
    for version in [13, 14] {
        let mut machine = Machine::default();
        machine.run(Command::StateVersionV1(version));
        machine.namespace(NamespaceCommandV1::Create(settings("shop")));
        machine.run_there("shop", write("app/a", "1"));
        let early = [PastPointV1::Index(machine.state.applied()), PastPointV1::Time(50)];
        machine.now_ms = 100;
        machine.namespace(NamespaceCommandV1::Delete("shop".into()));
        let file = machine.last_file();
        machine.undo_with_file(file);
        machine.now_ms = 200;
        machine.run(Command::StateVersionV1(14));
        machine.reload();

        for to in early {
            assert!(refusal(machine.undo("shop", roll_back("app/", to))).contains("reaches back"));
        }
        report(machine.undo("shop", roll_back("app/", PastPointV1::Time(100))));
        assert_eq!(machine.value("shop", "app/a").as_deref(), Some("1"));
        assert_eq!(machine.since_ms("shop", "app/a"), Some(100));
        let timeline = machine.state.read_timeline("shop", &Default::default(), &|_, _| true);
        assert_eq!(timeline.map(|it| it.kept_since_ms), Some(100));
    }
}

#[test]
fn erased_keys_lose_their_values_and_the_others_keep_their_past() {
    let mut machine = Machine::with_undo();
    machine.set("app/pw", "secret");
    machine.set("app/limit", "10");
    let early = PastPointV1::Index(machine.state.applied());
    let index = machine.delete_tree("app/");
    machine.undo(NS, erase("app/pw"));
    assert!(!has_secret(&machine.state));
    machine.reload();

    assert!(refusal(machine.undo(NS, roll_back("app/pw", early))).contains("erased"));
    for command in [roll_back("app/", early), UndoCommandV1::TakeBack(index)] {
        let mut machine = machine.clone();
        assert_eq!(skipped(&report(machine.undo(NS, command))), [("app/pw", EffectV1::Erased)]);
        assert_eq!(machine.value(NS, "app/limit").as_deref(), Some("10"));
        assert_eq!(machine.value(NS, "app/pw"), None);
    }
}

#[test]
fn the_undo_of_a_namespace_or_a_restore_leaves_out_erased_values() {
    let mut machine = Machine::with_undo();
    machine.namespace(NamespaceCommandV1::Create(settings("shop")));
    for (key, value) in [("pw/old", "secret"), ("pw/replaced", "secret"), ("limit", "10")] {
        machine.run_there("shop", write(key, value));
    }
    let losses: [fn(&mut Machine); 2] = [
        |machine| _ = machine.namespace(NamespaceCommandV1::Delete("shop".into())),
        |machine| _ = restore(machine, &Machine::default()),
    ];

    for (lose, is_restore) in losses.into_iter().zip([false, true]) {
        let mut machine = machine.clone();
        lose(&mut machine);
        let (event, saved) = machine.last_file();
        machine.namespace(NamespaceCommandV1::Create(settings("shop")));
        machine.run_there("shop", write("pw/replaced", "new"));
        machine.undo("shop", erase("pw/"));

        let (state, mut listed) = saved.without_erased_values(&event, &machine.state);
        assert!(!has_secret(&state));
        match is_restore {
            true => _ = restore(&mut machine, &Machine { state, ..Machine::default() }),
            false => listed = machine.undo_with_file((event, state)),
        }
        let effects: Vec<_> = skipped(&listed).into_iter().map(|(_, effect)| effect).collect();
        assert_eq!(effects, [EffectV1::Erased; 2]);
        let values = ["pw/old", "pw/replaced", "limit"].map(|key| machine.value("shop", key));
        assert_eq!(values, [None, Some("new".into()), Some("10".into())]);
    }
}

#[test]
fn a_wrong_clock_expires_nothing_and_its_entries_get_their_place_and_their_end() {
    const START_MS: u64 = 20 * DAY_MS;

    for wrong_ms in [START_MS + 9 * DAY_MS, START_MS - 9 * DAY_MS] {
        let mut machine = Machine { now_ms: START_MS, ..Machine::with_undo() };
        machine.put_tree("large/", 5, 1_000);
        machine.delete_tree("large/");
        machine.set("k", "before");
        machine.now_ms += MINUTE_MS;
        machine.run_at(wrong_ms + MINUTE_MS, expire());
        machine.run_at(wrong_ms + MINUTE_MS, write("k", "wrong"));
        machine.now_ms += MINUTE_MS;
        machine.set("k", "after");
        machine.reload();

        assert_eq!(machine.state.undo().filed_events().count(), 1);
        for (ms, value) in [(MINUTE_MS - 1, "before"), (MINUTE_MS, "wrong")] {
            let mut machine = machine.clone();
            report(machine.undo(NS, roll_back("k", PastPointV1::Time(START_MS + ms))));
            assert_eq!(machine.value(NS, "k").as_deref(), Some(value));
        }

        let due_ms = machine.state.undo().next_expiry_ms();
        assert_eq!(due_ms, Some(START_MS + DAY_MS + 10 * MINUTE_MS));
        machine.let_pass(DAY_MS + 10 * MINUTE_MS);
        assert_eq!(machine.state.undo.bytes(), 0);
        machine.let_pass(6 * DAY_MS);
        assert_eq!(machine.state.undo().next_expiry_ms(), None);
    }
}
