//! Applies random writes, deletions, undos and rollbacks, and compares the keys with a model that remembers
//! every state.

use std::collections::{BTreeMap, BTreeSet};

use model::LogIndex;
use model::command::{Command, KvCommandV1, Outcome};
use model::undo::{PastPointV1, RollbackV1, UndoCommandV1, UndoSettingsV1};
use proptest::prelude::*;
use proptest::sample::{Index, select};

use crate::tests::fixture::{Machine, NS, bytes, put};
use crate::tests::random::{KEYS, PREFIXES};

type Keys = BTreeMap<&'static str, String>;

#[derive(Debug, Clone)]
enum Step {
    Set(&'static str, u8),
    Delete(&'static str),
    DeleteTree(&'static str),
    TakeBack(Index),
    RollBack(&'static str, Index),
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (select(&KEYS[..]), 0_u8..4).prop_map(|(key, value)| Step::Set(key, value)),
        1 => select(&KEYS[..]).prop_map(Step::Delete),
        2 => select(&PREFIXES[..]).prop_map(Step::DeleteTree),
        3 => any::<Index>().prop_map(Step::TakeBack),
        2 => (select(&PREFIXES[..]), any::<Index>()).prop_map(|(prefix, at)| Step::RollBack(prefix, at)),
        1 => Just(Step::Restart),
    ]
}

/// The keys after each entry, with its index.
struct Model(Vec<(LogIndex, Keys)>);

impl Model {
    fn current(&self) -> Keys {
        self.0[self.0.len() - 1].1.clone()
    }

    /// Returns the keys that the entry at this position has changed.
    fn changed(&self, position: usize) -> BTreeSet<&'static str> {
        let before = &self.0[position.saturating_sub(1)].1;
        KEYS.into_iter().filter(|key| before.get(key) != self.0[position].1.get(key)).collect()
    }

    /// Returns the current keys, of which those that `is_wanted` have their values at this position.
    fn returned_to(&self, position: usize, is_wanted: impl Fn(&str) -> bool) -> Keys {
        let mut keys = self.current();
        keys.retain(|key, _| !is_wanted(key));
        keys.extend(self.0[position].1.clone().into_iter().filter(|(key, _)| is_wanted(key)));
        keys
    }

    /// Returns the command of a step, and the keys after it.
    fn plan(&self, step: &Step) -> (Command, Keys) {
        let mut keys = self.current();
        let undo = |command| Command::UndoV1(Box::new(command));

        let command = match *step {
            Step::Set(key, value) => {
                // Long values give some deletions an undo file.
                let value = value.to_string().repeat(usize::from(value) * 600);
                keys.insert(key, value.clone());
                Command::KvV1(KvCommandV1::Set(put(key, &value)))
            }
            Step::Delete(key) => {
                keys.remove(key);
                Command::KvV1(KvCommandV1::Delete(bytes(key)))
            }
            Step::DeleteTree(prefix) => {
                keys.retain(|key, _| !key.starts_with(prefix));
                Command::KvV1(KvCommandV1::DeleteTree(bytes(prefix)))
            }
            Step::TakeBack(ref at) => {
                let position = at.index(self.0.len());
                let later: BTreeSet<_> =
                    (position + 1..self.0.len()).flat_map(|it| self.changed(it)).collect();
                let changed = self.changed(position);
                keys = self.returned_to(position.saturating_sub(1), |key| {
                    changed.contains(key) && !later.contains(key)
                });
                undo(UndoCommandV1::TakeBack(self.0[position].0))
            }
            Step::RollBack(prefix, ref at) => {
                let position = at.index(self.0.len());
                keys = self.returned_to(position, |key| key.starts_with(prefix));
                let to = PastPointV1::Index(self.0[position].0);
                undo(UndoCommandV1::RollBack(RollbackV1 {
                    key: bytes(prefix),
                    is_prefix: true,
                    to,
                    cas: None,
                }))
            }
            Step::Restart => Command::TickV1,
        };
        (command, keys)
    }
}

fn keys_of(machine: &Machine) -> Keys {
    KEYS.into_iter().filter_map(|key| Some((key, machine.value(NS, key)?))).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn undo_does_what_the_model_says_or_nothing(
        steps in prop::collection::vec(step(), 1..60),
        history_bytes_max in select(&[6_000, u64::MAX][..]),
    ) {
        let mut machine = Machine::with_undo();
        machine.undo(NS, UndoCommandV1::Configure(UndoSettingsV1 { is_enabled: true, history_bytes_max }));
        let mut model = Model(vec![(machine.state.applied(), Keys::new())]);
        let has_all = history_bytes_max == u64::MAX;

        for step in &steps {
            let (command, mut expected) = model.plan(step);
            let before = machine.clone();
            if let Outcome::Rejected(why) = machine.run(command.clone()) {
                prop_assert!(!has_all || expected == model.current(), "{step:?}: {why}");
                expected = model.current();
            }
            prop_assert_eq!(keys_of(&machine), expected.clone(), "{:?}", step);
            model.0.push((machine.state.applied(), expected));

            // The undo file of an entry must lead to the same keys as the history.
            if !machine.state.lost_data.is_empty() {
                let file = machine.last_file();
                let mut copy = machine.clone();
                copy.undo_with_file(file);
                prop_assert_eq!(keys_of(&copy), keys_of(&before));
            }
            if matches!(step, Step::Restart) {
                machine.reload();
            }
        }

        for key in KEYS.into_iter().filter(|_| has_all) {
            let changes = (0..model.0.len()).rev().filter(|position| model.changed(*position).contains(key));
            let expected = changes.map(|it| (model.0[it].0, model.0[it].1.get(key).map(|value| bytes(value))));
            let found = machine.state.undo().versions(NS, key.as_bytes(), LogIndex(u64::MAX), usize::MAX);
            let found = found.versions.into_iter().map(|it| (it.index, it.row.map(|row| row.value.clone())));
            prop_assert_eq!(found.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
        }
    }
}
