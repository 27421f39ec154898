//! Compares keys.

use std::collections::{BTreeMap, BTreeSet};

use super::record::CopyRecord;
use super::{DifferenceKind, stable_hash};
use crate::migrate::inventory::{KeyContent, KeyInventory, SkippedItem};

/// The reason why a key of [`take_locked`] is not written.
pub(crate) const LOCKED: &str = "a session in Muster holds it";
/// Is combined with the recorded hash of a key that ends with its session.
const SESSION_MARK: u64 = 1;

/// A key with its new content, or with `None` to delete it.
pub(crate) type KeyChange<'a> = (&'a str, Option<&'a KeyContent>);

/// The states of some of Consul's keys. `None` stands for a key that Consul does not have.
pub(crate) type KeyStates = BTreeMap<String, Option<KeyState>>;

/// A key of Consul, with the hash by which the record knows its content.
#[derive(Debug, Clone)]
pub(crate) struct KeyState {
    content: KeyContent,
    hash: u64,
}

impl KeyState {
    pub(crate) fn new(content: KeyContent, ends_with_session: bool) -> Self {
        let mark = if ends_with_session { SESSION_MARK } else { 0 };
        Self { hash: content_hash(&content) ^ mark, content }
    }
}

/// Returns the changes that these keys have had in Consul since the record. A key that Muster's
/// clients have changed stays until it changes in Consul, and is not deleted.
pub(crate) fn follow<'a>(
    record: &CopyRecord,
    source: &'a KeyStates,
    target: &KeyInventory,
) -> Vec<KeyChange<'a>> {
    let change = |(name, state): (&'a String, &'a Option<KeyState>)| {
        let copied = record.get(name_hash(name));
        let old = target.get(name);
        let is_due = match state {
            Some(KeyState { content, hash }) => {
                copied != Some(*hash) && old.is_none_or(|old| !old.same_as(content))
            }
            None => copied? | SESSION_MARK == content_hash(old?) | SESSION_MARK,
        };
        is_due.then(|| (name.as_str(), state.as_ref().map(|state| &state.content)))
    };
    source.iter().filter_map(change).collect()
}

/// Records that these states have been copied.
pub(crate) fn remember(record: &mut CopyRecord, copied: &KeyStates) {
    for (name, state) in copied {
        record.set(name_hash(name), state.as_ref().map(|state| state.hash));
    }
}

/// Returns the deletions of the unchanged copies of keys that would end with their session in Consul.
pub(crate) fn session_copies<'a>(
    record: &CopyRecord,
    target: &'a KeyInventory,
) -> Vec<KeyChange<'a>> {
    let copies = target.iter().filter(|(name, content)| {
        content.session.is_none()
            && record.get(name_hash(name)) == Some(content_hash(content) ^ SESSION_MARK)
    });
    copies.map(|(name, _)| (name.as_str(), None)).collect()
}

pub(crate) fn name_hash(name: &str) -> u64 {
    stable_hash(name.as_bytes())
}

fn content_hash(content: &KeyContent) -> u64 {
    stable_hash(content.flags.to_be_bytes().iter().chain(&content.value))
}

/// Returns the changes that give the target all keys of the source, except those in `left_out`.
pub(crate) fn copies<'a>(
    source: &'a KeyInventory,
    left_out: &BTreeSet<String>,
    target: &KeyInventory,
) -> Vec<KeyChange<'a>> {
    let due = source.iter().filter(|(name, content)| {
        !left_out.contains(*name) && target.get(*name).is_none_or(|old| !old.same_as(content))
    });
    due.map(|(name, content)| (name.as_str(), Some(content))).collect()
}

/// Removes the changes of keys that a session holds in the target, and returns their names. The
/// value of such a key belongs to the holder of the lock.
pub(crate) fn take_locked<'a>(
    changes: &mut Vec<KeyChange<'a>>,
    target: &KeyInventory,
) -> Vec<&'a str> {
    let locked = changes
        .extract_if(.., |(name, _)| target.get(*name).is_some_and(|old| old.session.is_some()));
    locked.map(|(name, _)| name).collect()
}

/// Returns one line for each difference. The target may lack the keys in `optional`.
pub(crate) fn differences(
    source: &KeyInventory,
    optional: &BTreeSet<String>,
    target: &KeyInventory,
) -> Vec<String> {
    let changed = source.iter().filter_map(|(name, content)| {
        let Some(old) = target.get(name) else {
            return (!optional.contains(name)).then_some((name, DifferenceKind::OnlyInSource));
        };
        let fields = [("Flags", old.flags != content.flags), ("Value", old.value != content.value)];
        Some((name, DifferenceKind::in_marked(&fields)?))
    });
    let extra = target.keys().filter(|name| !source.contains_key(*name));
    let all = changed.chain(extra.map(|name| (name, DifferenceKind::OnlyInTarget)));
    all.map(|(name, difference)| difference.line(&describe(name))).collect()
}

/// Returns the omission for a key that was not written, with the reason.
pub(crate) fn refusal((name, why): (&str, impl Into<String>)) -> SkippedItem {
    SkippedItem::error(describe(name), why)
}

pub(crate) fn describe(name: &str) -> String {
    format!("key \"{name}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the key `k` with this value, or no key if the value is empty.
    fn keys(value: &str) -> KeyInventory {
        let content = KeyContent { value: value.into(), ..KeyContent::default() };
        (!value.is_empty()).then(|| ("k".to_owned(), content)).into_iter().collect()
    }

    fn states(value: &str, ends_with_session: bool) -> KeyStates {
        let state = keys(value).remove("k").map(|it| KeyState::new(it, ends_with_session));
        [("k".to_owned(), state)].into()
    }

    fn record_of(source: &KeyStates) -> CopyRecord {
        let mut record = CopyRecord::default();
        remember(&mut record, source);
        record
    }

    #[test]
    fn only_changes_in_consul_are_mirrored() {
        for (mirrored, consul, muster, wanted) in [
            ("", "a", "", "write"),
            ("", "a", "b", "write"),
            ("", "a", "a", ""),
            ("", "", "b", ""),
            ("a", "b", "a", "write"),
            ("a", "b", "c", "write"),
            ("a", "a", "b", ""),
            ("a", "a", "", ""),
            ("a", "", "a", "delete"),
            ("a", "", "b", ""),
        ] {
            for ends_with_session in [false, true] {
                let record = record_of(&states(mirrored, ends_with_session));
                let source = states(consul, ends_with_session);
                let changes = follow(&record, &source, &keys(muster));
                let verb = |(_, content): &KeyChange<'_>| content.map_or("delete", |_| "write");
                assert_eq!(
                    changes.first().map_or("", verb),
                    wanted,
                    "{mirrored}/{consul}/{muster}"
                );
            }
        }
    }

    #[test]
    fn cleanup_deletes_only_unchanged_copies_of_keys_that_end_with_a_session() {
        for (ends_with_session, muster, count) in [(true, "a", 1), (true, "b", 0), (false, "a", 0)]
        {
            let record = record_of(&states("a", ends_with_session));
            assert_eq!(session_copies(&record, &keys(muster)).len(), count);
        }
    }

    #[test]
    fn locked_key_is_left_alone() {
        let source = keys("b");
        let mut target = keys("a");
        target.values_mut().for_each(|content| content.session = Some("s".to_owned()));
        let mut changes = copies(&source, &BTreeSet::new(), &target);
        assert_eq!(take_locked(&mut changes, &target), ["k"]);
        assert!(changes.is_empty());
    }
}
