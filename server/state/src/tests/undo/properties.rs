//! Applies random writes, deletions, undos, rollbacks and erasures in namespaces that come and go, and
//! compares the keys with a model that remembers every state.

use std::collections::{BTreeMap, BTreeSet};

use model::LogIndex;
use model::command::{Command, KvCommandV1, NamespaceCommandV1, Outcome};
use model::undo::{DAY_MS, ErasedKeysV1, PastPointV1, RollbackV1, UndoCommandV1};
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::{UndoFiles, limit};
use crate::snapshot::dump;
use crate::tests::fixture::{Machine, NS, bytes, put};
use crate::tests::namespaces::settings;
use crate::tests::random::{KEYS, PREFIXES};

const TEAM: &str = "team";

type Text = &'static str;
type Keys = BTreeMap<Text, String>;

/// One key, or a prefix.
#[derive(Debug, Clone, Copy)]
struct Range {
    key: Text,
    is_prefix: bool,
}

impl Range {
    fn contains(self, key: &str) -> bool {
        if self.is_prefix { key.starts_with(self.key) } else { key == self.key }
    }
}

#[derive(Debug, Clone)]
enum Step {
    Set(Text, Text, u8),
    Delete(Text, Range),
    /// Takes back one of the entries that have changed keys, or deleted the namespace.
    TakeBack(Index),
    /// Returns to the state after an entry; by its time if the flag is set, and otherwise by its index.
    RollBack(Text, Range, Index, bool),
    Erase(Text, Range),
    CreateOrDeleteTeam,
    /// Lets a day pass.
    Expire,
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let namespace = || select(&[NS, TEAM][..]);
    let range = || {
        prop_oneof![
            1 => select(&KEYS[..]).prop_map(|key| Range { key, is_prefix: false }),
            2 => select(&PREFIXES[..]).prop_map(|key| Range { key, is_prefix: true }),
        ]
    };
    let key = prop_oneof![3 => select(&KEYS[..]), 1 => Just("a/b")];

    prop_oneof![
        40 => (namespace(), key, 0_u8..5).prop_map(|(at, key, value)| Step::Set(at, key, value)),
        9 => (namespace(), range()).prop_map(|(at, range)| Step::Delete(at, range)),
        14 => any::<Index>().prop_map(Step::TakeBack),
        8 => (namespace(), range(), any::<Index>(), any::<bool>())
            .prop_map(|(at, range, to, is_time)| Step::RollBack(at, range, to, is_time)),
        2 => (namespace(), range()).prop_map(|(at, range)| Step::Erase(at, range)),
        4 => Just(Step::CreateOrDeleteTeam),
        1 => Just(Step::Expire),
        4 => Just(Step::Restart),
    ]
}

/// The state after one step.
#[derive(Debug, Clone)]
struct Past {
    index: LogIndex,
    wall_ms: u64,
    namespaces: BTreeMap<Text, Keys>,
    erased: Option<(Text, Range)>,
}

/// What a step must do, unless it is refused.
struct Expected {
    namespaces: BTreeMap<Text, Keys>,
    /// Whether an unlimited history would refuse it.
    must_refuse: bool,
    /// Keys that were written later, and then went with their namespace. They may return, or stay away.
    optional: BTreeSet<Text>,
}

struct Model(Vec<Past>);

impl Model {
    fn now(&self) -> usize {
        self.0.len() - 1
    }

    fn value(&self, position: usize, namespace: Text, key: Text) -> Option<&String> {
        self.0[position].namespaces.get(namespace)?.get(key)
    }

    fn exists(&self, position: usize, namespace: Text) -> bool {
        self.0[position].namespaces.contains_key(namespace)
    }

    /// Returns the steps after this one that have changed a key, other than with its whole namespace.
    fn changes(&self, after: usize, namespace: Text, key: Text) -> impl Iterator<Item = usize> {
        (after + 1..self.0.len()).filter(move |&it| {
            self.exists(it, namespace)
                && self.value(it - 1, namespace, key) != self.value(it, namespace, key)
        })
    }

    /// Whether the value that a key had before this step was erased.
    fn is_erased(&self, position: usize, namespace: Text, key: Text) -> bool {
        let mut erasures = self.0[position..].iter().filter_map(|past| past.erased);
        self.value(position - 1, namespace, key).is_some()
            && erasures.any(|(at, range)| at == namespace && range.contains(key))
    }

    /// Returns the steps that have changed keys or deleted a namespace, each with its namespace.
    fn mistakes(&self) -> Vec<(usize, Text)> {
        let all = (1..self.0.len()).flat_map(|it| [(it, NS), (it, TEAM)]);
        let has_changed = |&(it, namespace): &(usize, Text)| {
            self.exists(it - 1, namespace)
                && self.0[it - 1].namespaces.get(namespace) != self.0[it].namespaces.get(namespace)
        };
        all.filter(has_changed).collect()
    }

    fn unchanged(&self) -> Expected {
        let namespaces = self.0[self.now()].namespaces.clone();
        Expected { namespaces, must_refuse: false, optional: BTreeSet::new() }
    }

    fn edited(&self, namespace: Text, edit: impl FnOnce(&mut Keys)) -> Expected {
        let mut expected = self.unchanged();
        expected.must_refuse = expected.namespaces.get_mut(namespace).map(edit).is_none();
        expected
    }

    fn taken_back(&self, position: usize, namespace: Text) -> Expected {
        let mut expected = self.unchanged();
        let keys = expected.namespaces.entry(namespace).or_default();

        for key in KEYS {
            let before = self.value(position - 1, namespace, key);
            let later: Vec<_> = self.changes(position, namespace, key).collect();
            let stays = before == self.value(position, namespace, key)
                || self.is_erased(position, namespace, key)
                || later.iter().any(|it| self.value(*it, namespace, key).is_none())
                || !later.is_empty() && keys.contains_key(key);
            if !stays {
                set(keys, key, before);
                expected.optional.extend(later.first().map(|_| key));
            }
        }
        expected.must_refuse =
            self.exists(position, namespace) && !self.exists(self.now(), namespace);
        expected
    }

    fn rolled_back(&self, namespace: Text, range: Range, position: usize) -> Expected {
        let mut meets_erased = false;
        let mut expected = self.edited(namespace, |keys| {
            for key in KEYS.into_iter().filter(|key| range.contains(key)) {
                match self.changes(position, namespace, key).next() {
                    Some(first) if self.is_erased(first, namespace, key) => meets_erased = true,
                    _ => set(keys, key, self.value(position, namespace, key)),
                }
            }
        });

        expected.must_refuse |= meets_erased && !range.is_prefix;
        expected.must_refuse |= !(position..self.0.len()).all(|it| self.exists(it, namespace));
        expected
    }

    /// Returns what a step does in the model.
    fn expect(&self, step: &Step) -> Expected {
        match *step {
            Step::Set(namespace, key, value) => {
                self.edited(namespace, |keys| set(keys, key, Some(&long_value(value))))
            }
            Step::Delete(namespace, range) => {
                self.edited(namespace, |keys| keys.retain(|key, _| !range.contains(key)))
            }
            Step::TakeBack(ref which) => match self.mistake(which) {
                Some((position, namespace)) => self.taken_back(position, namespace),
                None => self.unchanged(),
            },
            Step::RollBack(namespace, range, ref to, _) => {
                self.rolled_back(namespace, range, to.index(self.0.len()))
            }
            Step::CreateOrDeleteTeam => {
                let mut expected = self.unchanged();
                if expected.namespaces.remove(TEAM).is_none() {
                    expected.namespaces.insert(TEAM, Keys::new());
                }
                expected
            }
            Step::Erase(..) | Step::Expire | Step::Restart => self.unchanged(),
        }
    }

    /// Prefers those that have changed several keys, so that these are often taken back twice.
    fn mistake(&self, which: &Index) -> Option<(usize, Text)> {
        let count = |(it, namespace): (usize, Text)| {
            let differs =
                |key: &Text| self.value(it - 1, namespace, key) != self.value(it, namespace, key);
            KEYS.into_iter().filter(differs).count()
        };
        let weighted = self.mistakes().into_iter().flat_map(|it| vec![it; count(it).pow(2) + 1]);
        let all: Vec<_> = weighted.collect();
        (!all.is_empty()).then(|| *which.get(&all))
    }
}

fn set(keys: &mut Keys, key: Text, value: Option<&String>) {
    match value {
        Some(value) => keys.insert(key, value.clone()),
        None => keys.remove(key),
    };
}

/// Long values give some deletions an undo file.
fn long_value(value: u8) -> String {
    value.to_string().repeat(usize::from(value) * 600)
}

#[derive(Clone)]
struct Replica {
    machine: Machine,
    files: UndoFiles,
}

impl Replica {
    /// Runs a step as a server would. Returns whether it was accepted.
    fn run(&mut self, step: &Step, model: &Model) -> bool {
        let Self { machine, files } = self;
        machine.now_ms += if matches!(step, Step::Expire) { DAY_MS + 600_000 } else { 10 };

        let outcome = match *step {
            Step::Set(namespace, key, value) => {
                let write = KvCommandV1::Set(put(key, &long_value(value)));
                machine.run_there(namespace, Command::KvV1(write))
            }
            Step::Delete(namespace, Range { key, is_prefix }) => {
                let delete = if is_prefix { KvCommandV1::DeleteTree } else { KvCommandV1::Delete };
                machine.run_there(namespace, Command::KvV1(delete(bytes(key))))
            }
            Step::TakeBack(ref which) => match model.mistake(which) {
                Some((position, _)) => machine.take_back(model.0[position].index, files),
                None => machine.run(Command::TickV1),
            },
            Step::RollBack(namespace, Range { key, is_prefix }, ref to, is_time) => {
                let Past { index, wall_ms, .. } = *to.get(&model.0);
                let to =
                    if is_time { PastPointV1::Time(wall_ms) } else { PastPointV1::Index(index) };
                let rollback = RollbackV1 { key: bytes(key), is_prefix, to, cas: None };
                machine.undo(namespace, UndoCommandV1::RollBack(rollback))
            }
            Step::Erase(namespace, _) if !machine.state.has_namespace(namespace) => {
                machine.run(Command::TickV1)
            }
            Step::Erase(namespace, Range { key, is_prefix }) => {
                let keys = ErasedKeysV1 { key: bytes(key), is_prefix };
                machine.undo(namespace, UndoCommandV1::EraseKeys(keys))
            }
            Step::CreateOrDeleteTeam => {
                let command = match machine.state.has_namespace(TEAM) {
                    true => NamespaceCommandV1::Delete(TEAM.into()),
                    false => NamespaceCommandV1::Create(settings(TEAM)),
                };
                machine.run(Command::NamespaceV1(Box::new(command)))
            }
            Step::Expire => machine.run(Command::UndoV1(Box::new(UndoCommandV1::Expire))),
            Step::Restart => machine.run(Command::TickV1),
        };

        machine.save_files(files);
        !matches!(outcome, Outcome::Rejected(_))
    }

    fn past(&self, erased: Option<(Text, Range)>) -> Past {
        let machine = &self.machine;
        let keys_of = |namespace: Text| -> Keys {
            KEYS.into_iter().filter_map(|key| Some((key, machine.value(namespace, key)?))).collect()
        };
        let names = [NS, TEAM].into_iter().filter(|name| machine.state.has_namespace(name));

        let namespaces = names.map(|name| (name, keys_of(name))).collect();
        Past { index: machine.state.applied(), wall_ms: machine.now_ms, namespaces, erased }
    }
}

/// Checks that the listed versions of a key are true, and that none is missing since the key's reach.
fn check_versions(machine: &Machine, model: &Model, namespace: Text, key: Text) {
    let found =
        machine.state.undo().versions(namespace, key.as_bytes(), LogIndex(u64::MAX), usize::MAX);

    for version in &found.versions {
        let position = model.0.iter().position(|past| past.index == version.index).expect("a step");
        let value = model.value(position, namespace, key).map(|value| bytes(value));
        assert_eq!(version.row.as_ref().map(|row| row.value.clone()), value, "{key}");

        let end = model.changes(position, namespace, key).next();
        assert!(!end.is_some_and(|end| model.is_erased(end, namespace, key)), "{key} was erased");
    }
    for past in model.changes(0, namespace, key).map(|position| &model.0[position]) {
        let is_listed = found.versions.iter().any(|version| version.index == past.index);
        assert!(is_listed || Some(past.wall_ms) <= found.since_ms, "{key} at {}", past.index);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn undo_does_what_the_model_says_or_nothing(
        steps in prop::collection::vec(step(), 1..80),
        bytes_max in select(&[300, 3_000, 8_000, 20_000, u64::MAX][..]),
    ) {
        let mut replica = Replica { machine: Machine::with_undo(), files: UndoFiles::new() };
        replica.machine.undo(NS, limit(bytes_max));
        replica.machine.namespace(NamespaceCommandV1::Create(settings(TEAM)));
        let mut restarted = replica.clone();
        let mut model = Model(vec![replica.past(None)]);
        let mut has_all = bytes_max == u64::MAX;

        for step in &steps {
            let mut expected = model.expect(step);
            let is_accepted = replica.run(step, &model);
            let erased = match *step {
                Step::Erase(at, range) if model.exists(model.now(), at) => Some((at, range)),
                _ => None,
            };
            let past = replica.past(erased);

            if is_accepted {
                prop_assert!(!expected.must_refuse, "{step:?} was accepted");
                let away = |key: &&Text| past.namespaces.get(TEAM).is_none_or(|it| !it.contains_key(*key));
                for key in expected.optional.iter().filter(away) {
                    expected.namespaces.entry(TEAM).or_default().remove(key);
                }
            } else {
                // The history of a deleted namespace has gone with it.
                let is_of_team = matches!(step, Step::TakeBack(_))
                    && !(0..model.0.len()).all(|it| model.exists(it, TEAM));
                prop_assert!(expected.must_refuse || !has_all || is_of_team, "{step:?} was refused");
                expected = model.unchanged();
            }
            prop_assert_eq!(&past.namespaces, &expected.namespaces, "{:?}", step);
            prop_assert!(replica.machine.state.undo.bytes() <= bytes_max);

            restarted.run(step, &model);
            if matches!(step, Step::Restart) {
                restarted.machine.reload();
            }
            has_all &= !matches!(step, Step::Expire);
            model.0.push(past);
        }

        prop_assert!(dump(&replica.machine.state).eq(dump(&restarted.machine.state)));
        for namespace in [NS, TEAM].into_iter().filter(|name| model.exists(model.now(), name)) {
            for key in KEYS {
                check_versions(&replica.machine, &model, namespace, key);
            }
        }
    }
}
