//! The gossip keys of a pool: the first (primary) key encrypts, and every key decrypts.

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::aead::{AES_256_GCM, LessSafeKey, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, KeyType, Prk, Salt};
use model::gossip::keyring::GossipKey;
use serde::{Deserialize, Serialize};
use tls::{KeySeed, KeyTls};

/// Maximum number of keys. Replacing a key needs only two keys, and 32 keys fit into one answer.
pub(crate) const KEYS_MAX: usize = 32;

/// A fingerprint that names a key without revealing it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct KeyFingerprint(pub(crate) [u8; KeyFingerprint::LEN]);

impl KeyFingerprint {
    pub(crate) const LEN: usize = 16;

    /// Returns the fingerprint of a key. The key need not be in any ring.
    pub(crate) fn of(key: &GossipKey) -> Self {
        print(&extract(key))
    }

    /// Parses a fingerprint that was written with `Display`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let digits = text.strip_prefix("id:").filter(|digits| digits.len() == 2 * Self::LEN)?;
        u128::from_str_radix(digits, 16).ok().map(|number| Self(number.to_be_bytes()))
    }

    /// Returns the short form of the fingerprint, by which datagrams name the key.
    pub(crate) fn short(&self) -> u32 {
        let [a, b, c, d, ..] = self.0;
        u32::from_be_bytes([a, b, c, d])
    }
}

impl fmt::Display for KeyFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "id:{:032x}", u128::from_be_bytes(self.0))
    }
}

impl From<KeyFingerprint> for String {
    fn from(print: KeyFingerprint) -> Self {
        print.to_string()
    }
}

impl TryFrom<String> for KeyFingerprint {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::parse(&text).ok_or("not the fingerprint of a key")
    }
}

/// A key with the values derived from it.
#[derive(Debug)]
pub(crate) struct EncryptionKey {
    pub(crate) secret: GossipKey,
    pub(crate) print: KeyFingerprint,
    root: Prk,
}

impl EncryptionKey {
    fn new(secret: GossipKey) -> Self {
        let root = extract(&secret);
        Self { print: print(&root), secret, root }
    }

    /// Derives the cipher for one purpose. The cipher is AES-256, whatever the length of the key.
    pub(crate) fn cipher(&self, purpose: &[&[u8]]) -> LessSafeKey {
        let derived = self.root.expand(purpose, &AES_256_GCM);
        LessSafeKey::new(UnboundKey::from(derived.expect("HKDF gives more than 32 bytes")))
    }

    /// Derives the secret of the key pair with which RPC proves this key.
    fn rpc_seed(&self) -> KeySeed {
        let mut seed = KeySeed::default();
        let derived = self.root.expand(&[b"key pair of RPC"], HKDF_SHA256);
        derived.and_then(|bytes| bytes.fill(&mut seed)).expect("SHA-256 has 32 bytes");
        seed
    }
}

fn extract(secret: &GossipKey) -> Prk {
    Salt::new(HKDF_SHA256, b"muster gossip 1").extract(secret.bytes())
}

fn print(root: &Prk) -> KeyFingerprint {
    struct Length;
    impl KeyType for Length {
        fn len(&self) -> usize {
            KeyFingerprint::LEN
        }
    }
    let mut print = [0; KeyFingerprint::LEN];
    let derived = root.expand(&[b"name of the key"], Length);
    derived.and_then(|bytes| bytes.fill(&mut print)).expect("HKDF gives more than 16 bytes");
    KeyFingerprint(print)
}

/// A change of the keyring. Only a new key is sent in full; other changes name a key by its
/// fingerprint. So an attacker who has an old key and reads these other changes learns no further
/// key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum KeyringChange {
    Install(GossipKey),
    Use(KeyFingerprint),
    Remove(KeyFingerprint),
    /// The first step of a rotation. It changes nothing, and fails unless both the keyring and the
    /// setting `encrypt` have the key.
    CheckSetting(KeyFingerprint),
}

impl KeyringChange {
    /// Whether a member that misses this change can lose its cluster.
    pub(crate) fn can_cut_off(&self) -> bool {
        matches!(self, Self::Use(_) | Self::Remove(_))
    }
}

/// The gossip keys, the primary key first. Without keys, gossip is not encrypted.
#[derive(Debug, Clone, Default)]
pub(crate) struct KeyList(Vec<Arc<EncryptionKey>>);

impl KeyList {
    /// Creates a ring of these keys in this order, without duplicates.
    pub(crate) fn new(keys: &[GossipKey]) -> Result<Self, String> {
        let mut ring = Self::default();
        for key in keys {
            ring = ring.with(key)?.unwrap_or(ring);
        }
        Ok(ring)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &EncryptionKey> {
        self.0.iter().map(|key| &**key)
    }

    /// Returns the primary key, which encrypts.
    pub(crate) fn primary(&self) -> Option<&EncryptionKey> {
        self.iter().next()
    }

    /// Returns the TLS settings with which RPC proves these keys.
    pub(crate) fn rpc_tls(&self) -> KeyTls {
        KeyTls::new(&self.iter().map(EncryptionKey::rpc_seed).collect::<Vec<_>>())
    }

    /// Finds a key by the short form of its fingerprint.
    pub(crate) fn by_short(&self, short: u32) -> Option<&EncryptionKey> {
        self.iter().find(|key| key.print.short() == short)
    }

    fn with(&self, secret: &GossipKey) -> Result<Option<Self>, String> {
        let key = EncryptionKey::new(secret.clone());
        match self.by_short(key.print.short()) {
            Some(known) if known.print == key.print => return Ok(None),
            Some(_) => {
                return Err("this key has the same short name as another: make a new one \
                                   with muster keygen"
                    .to_owned());
            }
            None if self.0.len() >= KEYS_MAX => {
                return Err(format!("there are {KEYS_MAX} keys already: remove one first"));
            }
            None => {}
        }
        let mut keys = self.0.clone();
        keys.push(Arc::new(key));
        Ok(Some(Self(keys)))
    }

    /// Returns the ring after a change, or `None` if the change makes no difference. Errors have
    /// Consul's text if Consul has one for the case.
    pub(crate) fn changed(&self, change: &KeyringChange) -> Result<Option<Self>, String> {
        if self.is_empty() {
            return Err(EMPTY.to_owned());
        }
        let place = |print: &KeyFingerprint| self.iter().position(|key| key.print == *print);
        match change {
            KeyringChange::Install(secret) => self.with(secret),
            KeyringChange::CheckSetting(print) => {
                place(print).map(|_| None).ok_or_else(|| MISSING.to_owned())
            }
            KeyringChange::Use(print) => match place(print) {
                None => Err(MISSING.to_owned()),
                Some(0) => Ok(None),
                Some(at) => {
                    let mut keys = self.0.clone();
                    keys[..=at].rotate_right(1);
                    Ok(Some(Self(keys)))
                }
            },
            KeyringChange::Remove(print) => match place(print) {
                None => Ok(None),
                Some(0) => Err(PRIMARY.to_owned()),
                Some(at) => {
                    let mut keys = self.0.clone();
                    keys.remove(at);
                    Ok(Some(Self(keys)))
                }
            },
        }
    }
}

/// Consul's error text if there are no keys.
pub(crate) const EMPTY: &str = "Keyring is empty (encryption not enabled)";
/// Consul's error text if the key to use is not in the ring.
pub(crate) const MISSING: &str = "requested key is not in the keyring";
/// Consul's error text if the key to remove is still the primary key.
pub(crate) const PRIMARY: &str = "removing the primary key is not allowed";

#[cfg(test)]
mod tests {
    use super::*;

    fn key(n: u8) -> GossipKey {
        GossipKey::new(&[n; 16]).expect("16 bytes")
    }

    fn order(ring: &KeyList) -> Vec<u8> {
        ring.iter().map(|key| key.secret.bytes()[0]).collect()
    }

    #[test]
    fn a_ring_changes_by_consuls_rules() {
        let install = |n| KeyringChange::Install(key(n));
        let (using, remove) = (
            |n| KeyringChange::Use(KeyFingerprint::of(&key(n))),
            |n| KeyringChange::Remove(KeyFingerprint::of(&key(n))),
        );
        let ring = KeyList::new(&[key(1), key(2), key(1), key(3)]).expect("few");
        for (change, wanted) in [
            (install(4), Ok(Some(vec![1, 2, 3, 4]))),
            (install(3), Ok(None)),
            (using(3), Ok(Some(vec![3, 1, 2]))),
            (using(1), Ok(None)),
            (using(9), Err(MISSING)),
            (remove(2), Ok(Some(vec![1, 3]))),
            (remove(9), Ok(None)),
            (remove(1), Err(PRIMARY)),
        ] {
            let found = ring.changed(&change).map(|ring| ring.map(|ring| order(&ring)));
            assert_eq!(found, wanted.map_err(str::to_owned), "{change:?}");
            assert!(KeyList::default().changed(&change).is_err(), "nothing is encrypted");
        }
    }

    /// Another derivation would split a cluster during its upgrade.
    #[test]
    fn the_key_pair_of_rpc_never_changes() {
        let seed = EncryptionKey::new(key(1)).rpc_seed();
        assert_eq!(seed[..4], [49, 119, 156, 195]);
    }

    #[test]
    fn the_number_of_keys_is_bounded() {
        let keys: Vec<_> = (0..=KEYS_MAX as u8).map(key).collect();
        assert!(KeyList::new(&keys[..KEYS_MAX]).is_ok());
        assert!(KeyList::new(&keys).expect_err("one too many").contains("remove one first"));
    }

    #[test]
    fn keys_with_the_same_short_name_are_not_mixed_up() {
        // Among 2^18 keys, two almost always have the same 32-bit short name. Among the keys
        // generated here, two certainly do.
        let secret = |n: u32| {
            let mut bytes = [0; 16];
            bytes[..4].copy_from_slice(&n.to_be_bytes());
            GossipKey::new(&bytes).expect("16 bytes")
        };
        let mut seen = std::collections::BTreeMap::new();
        let twins = (0..1_u32 << 18)
            .find_map(|n| Some((seen.insert(KeyFingerprint::of(&secret(n)).short(), n)?, n)));
        let (one, other) = twins.expect("a pair");
        let error = KeyList::new(&[secret(one), secret(other)]).expect_err("twins");
        assert!(error.contains("keygen"), "{error}");
    }
}
