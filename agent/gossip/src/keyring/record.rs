//! Decides what a change of the setting `encrypt` does to the keyring (no I/O).
//!
//! Only a change of the setting starts a rotation. A setting that merely differs from the primary key
//! does not, because that would turn back each rotation by `muster keyring`.

use model::gossip::keyring::GossipKey;
use serde::{Deserialize, Serialize};

use crate::keyring::ring::{KeyFingerprint, KeyringChange};

/// Maximum number of removed keys that are remembered. That is five years of monthly rotations.
const REMOVED_MAX: usize = 64;

/// What an agent remembers about its keys, as fingerprints. It is stored next to the keyring.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyRecord {
    /// The key of the setting.
    setting: Option<KeyFingerprint>,
    /// The keyring as it was last seen, the primary key first.
    keys: Vec<KeyFingerprint>,
    pending: Option<PendingRotation>,
    /// The keys that were removed from the keyring, the oldest first.
    removed: Vec<KeyFingerprint>,
}

/// A rotation that a changed setting has started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PendingRotation {
    pub(crate) key: KeyFingerprint,
    /// Whether the keyring has the key only because of the setting.
    is_added: bool,
    /// The keys to remove. There are several if an earlier rotation was interrupted.
    pub(crate) replaces: Vec<KeyFingerprint>,
}

impl KeyRecord {
    /// Creates the first record of an agent, for which the setting counts as unchanged.
    pub(crate) fn new(setting: Option<&GossipKey>, keys: Vec<KeyFingerprint>) -> Self {
        Self { setting: setting.map(KeyFingerprint::of), keys, pending: None, removed: Vec::new() }
    }

    pub(crate) fn setting(&self) -> Option<KeyFingerprint> {
        self.setting
    }

    pub(crate) fn primary(&self) -> Option<KeyFingerprint> {
        self.keys.first().copied()
    }

    pub(crate) fn pending(&self) -> Option<&PendingRotation> {
        self.pending.as_ref()
    }

    /// Whether the setting has a key that the keyring lacks.
    pub(crate) fn is_outdated(&self) -> bool {
        self.setting.is_some_and(|key| !self.keys.contains(&key))
    }

    /// Returns the key to try if the cluster refuses the primary one.
    pub(crate) fn other_key(&self) -> Option<KeyFingerprint> {
        let PendingRotation { key, replaces, .. } = self.pending.as_ref()?;
        if self.primary() == Some(*key) { replaces.last().copied() } else { Some(*key) }
    }

    /// Records the current keyring. A rotation ends when the old keys are gone, and also when an
    /// operator has removed its key or made a third one primary.
    pub(crate) fn on_keys(&mut self, keys: Vec<KeyFingerprint>) {
        self.removed.append(&mut self.keys);
        self.removed.retain(|key| !keys.contains(key));
        self.removed.drain(..self.removed.len().saturating_sub(REMOVED_MAX));

        self.pending.take_if(|PendingRotation { key, replaces, .. }| {
            replaces.retain(|old| keys.contains(old));
            let is_overruled = keys.first().is_none_or(|it| it != key && !replaces.contains(it));
            replaces.is_empty() || !keys.contains(key) || is_overruled
        });
        self.keys = keys;
    }

    /// Records the current setting. Returns the changes to make in this node's keyring; the record is
    /// true only after them.
    pub(crate) fn on_setting(&mut self, setting: Option<&GossipKey>) -> Vec<KeyringChange> {
        let print = setting.map(KeyFingerprint::of);
        let mut changes = Vec::new();
        let Some(primary) = self.primary().filter(|_| print != self.setting) else {
            return changes;
        };
        self.setting = print;

        let earlier = self.pending.take();
        let unused =
            earlier.as_ref().filter(|it| it.is_added && it.key != primary).map(|it| it.key);
        let mut replaces = earlier.map(|earlier| earlier.replaces).unwrap_or_default();
        if !replaces.contains(&primary) {
            replaces.push(primary);
        }

        if let Some((secret, key)) = setting.zip(print).filter(|it| !self.removed.contains(&it.1)) {
            let is_added = !self.keys.contains(&key);
            if is_added {
                self.keys.push(key);
                changes.push(KeyringChange::Install(secret.clone()));
            }
            replaces.retain(|old| *old != key);
            self.pending =
                (!replaces.is_empty()).then_some(PendingRotation { key, is_added, replaces });
        }

        // This key has never been used, so it does not count as removed, and may be configured again.
        self.keys.retain(|key| Some(*key) != unused);
        changes.extend(unused.map(KeyringChange::Remove));
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(n: u8) -> GossipKey {
        GossipKey::new(&[n; 16]).expect("16 bytes")
    }

    fn prints(digits: &str) -> Vec<KeyFingerprint> {
        digits.bytes().map(|digit| KeyFingerprint::of(&key(digit))).collect()
    }

    /// Starts with the key 1. `=2` sets the setting, `=` removes it, and `21` is a new keyring.
    fn after(events: &str) -> KeyRecord {
        let mut record = KeyRecord::new(Some(&key(b'1')), prints("1"));
        for event in events.split_whitespace() {
            let Some(setting) = event.strip_prefix('=') else {
                record.on_keys(prints(event));
                continue;
            };

            let mut keys = record.keys.clone();
            for change in record.on_setting(setting.bytes().next().map(key).as_ref()) {
                match change {
                    KeyringChange::Install(new) => keys.push(KeyFingerprint::of(&new)),
                    KeyringChange::Remove(old) => keys.retain(|key| *key != old),
                    other => panic!("{other:?}"),
                }
            }
            assert_eq!(keys, record.keys, "{events}");
        }
        record
    }

    #[test]
    fn only_a_changed_setting_starts_a_rotation() {
        // The last column has the new key of the rotation, and then the old ones.
        for (events, keys, pending) in [
            ("=1", "1", ""),
            ("=2", "12", "21"),
            ("=2 =2 21", "21", "21"),
            ("=2 21 2", "2", ""),
            // The setting changes again before its key is used.
            ("=2 =3", "13", "31"),
            ("=2 =1", "1", ""),
            ("=2 =", "1", ""),
            ("=2 =1 =2", "12", "21"),
            ("12 =2 =3", "123", "31"),
            // It changes while both keys are in use.
            ("=2 21 =3", "213", "312"),
            ("=2 21 =1", "21", "12"),
            // An operator changes the keyring.
            ("12 21 =1", "21", ""),
            ("12 21 2 =2", "2", ""),
            ("=2 1", "1", ""),
            ("=2 123 312", "312", ""),
            // A removed key returns only by a command.
            ("=2 21 2 =1", "2", ""),
            ("=2 21 2 21 =1", "21", "12"),
        ] {
            let record = after(events);
            let found = record.pending().map(|it| [&[it.key][..], &it.replaces].concat());
            assert_eq!(record.keys, prints(keys), "{events}");
            assert_eq!(found.unwrap_or_default(), prints(pending), "{events}");
        }
    }

    #[test]
    fn the_first_setting_counts_as_unchanged() {
        let mut record = KeyRecord::new(Some(&key(b'2')), prints("1"));
        assert_eq!(record.on_setting(Some(&key(b'2'))), []);
        assert!(record.is_outdated() && record.pending().is_none());
    }

    #[test]
    fn either_key_of_a_rotation_can_be_tried() {
        assert_eq!(after("=2").other_key(), prints("2").pop());
        assert_eq!(after("=2 21").other_key(), prints("1").pop());
        assert_eq!(after("12").other_key(), None);
    }

    #[test]
    fn the_number_of_removed_keys_is_bounded() {
        let mut record = after("");
        (0..=200).for_each(|n| record.on_keys(vec![KeyFingerprint::of(&key(n))]));
        assert_eq!(record.removed.len(), REMOVED_MAX);
        assert_eq!(record.removed.last(), Some(&KeyFingerprint::of(&key(199))));
    }
}
