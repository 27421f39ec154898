//! Encrypts contents with data keys, and data keys with master keys.
//!
//! An encrypted value is the byte 1, a random nonce of 12 bytes, and the output of AES-256-GCM. Its
//! additional data names its purpose and its place, so it cannot be moved to another file or
//! namespace. Values stay in snapshots for years, so none of this may change.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use bytes::Bytes;
use model::Name;
use model::appconfig::WrappedKeyV1;
use model::row::{AppContentV1, AppDataKeyV1, AppFileIdV1};
use rt::Rng;

use crate::master_keys::{KEY_BYTES, MasterKey, MasterKeys};

/// First byte of an encrypted value.
const VERSION: u8 = 1;

type KeyBytes = [u8; KEY_BYTES];

/// Why a server cannot decrypt something.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CipherError {
    #[error("master key {0} is not available on this server; add it to appconfig.master_key_file")]
    MissingKey(Name),
    #[error(
        "master key {0} of this server is not the one that has encrypted the data key; give all \
         servers the same appconfig.master_key_file"
    )]
    WrongKey(Name),
    #[error("the content does not fit its data key {0}")]
    Damaged(u32),
}

/// A decrypted data key. It has no debug output.
pub(super) struct DataKey {
    id: u32,
    namespace: Name,
    cipher: KeyBytes,
    /// The key of the HMAC by which equal contents are recognised. The next data key inherits it.
    /// Otherwise a rotation would make all files look changed to publications and rollbacks.
    hash: KeyBytes,
}

impl DataKey {
    /// Creates a key, as the successor of `previous`.
    pub(super) fn generate(id: u32, namespace: &Name, previous: Option<&Self>, rng: &Rng) -> Self {
        let hash = previous.map_or_else(|| random_key(rng), |previous| previous.hash);
        Self { id, namespace: Name::clone(namespace), cipher: random_key(rng), hash }
    }

    /// Decrypts a stored key.
    pub(super) fn open(
        row: &AppDataKeyV1,
        namespace: &Name,
        master_keys: &MasterKeys,
    ) -> Result<Self, CipherError> {
        let name = || Name::clone(&row.master_key);
        let master = master_keys.get(&row.master_key);
        let master = master.ok_or_else(|| CipherError::MissingKey(name()))?;
        let plain = decrypt(&master.bytes, &key_place(namespace, row.id), &row.wrapped);
        match plain.as_deref().map(<[u8]>::as_chunks::<KEY_BYTES>) {
            Some((&[cipher, hash], [])) => {
                Ok(Self { id: row.id, namespace: Name::clone(namespace), cipher, hash })
            }
            _ => Err(CipherError::WrongKey(name())),
        }
    }

    /// Encrypts this key, so that it can be stored.
    pub(super) fn wrap(&self, master: &MasterKey, rng: &Rng) -> WrappedKeyV1 {
        let (place, plain) = (key_place(&self.namespace, self.id), [self.cipher, self.hash]);
        let wrapped = encrypt(&master.bytes, &place, plain.as_flattened(), rng);
        WrappedKeyV1 { id: self.id, wrapped, master_key: Name::clone(&master.id) }
    }

    pub(super) fn encrypt(&self, file: &AppFileIdV1, plain: &[u8], rng: &Rng) -> AppContentV1 {
        let place = self.file_place(file);
        // The hash covers the place, so that it does not show which files have equal contents.
        let mut signing = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, &self.hash));
        signing.update(&place);
        signing.update(plain);
        let mut hash = [0; 32];
        hash.copy_from_slice(signing.sign().as_ref());
        AppContentV1 {
            bytes: encrypt(&self.cipher, &place, plain, rng),
            data_key: Some(self.id),
            hash,
            size: u32::try_from(plain.len()).unwrap_or(u32::MAX),
        }
    }

    pub(super) fn decrypt(&self, file: &AppFileIdV1, stored: &[u8]) -> Result<Bytes, CipherError> {
        let plain = decrypt(&self.cipher, &self.file_place(file), stored);
        plain.map(Bytes::from).ok_or(CipherError::Damaged(self.id))
    }

    fn file_place(&self, file: &AppFileIdV1) -> Vec<u8> {
        place(&["muster file", &self.namespace, &file.app, &file.variant, &file.name])
    }
}

fn key_place(namespace: &str, id: u32) -> Vec<u8> {
    place(&["muster data key", namespace, &id.to_string()])
}

/// Joins texts, each after its length in eight big-endian bytes.
fn place(parts: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for part in parts {
        bytes.extend((part.len() as u64).to_be_bytes());
        bytes.extend(part.as_bytes());
    }
    bytes
}

fn random_key(rng: &Rng) -> KeyBytes {
    let mut key = [0; KEY_BYTES];
    key.copy_from_slice([rng.bytes16(), rng.bytes16()].as_flattened());
    key
}

fn aes(key: &KeyBytes) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).expect("the key has 32 bytes"))
}

fn encrypt(key: &KeyBytes, place: &[u8], plain: &[u8], rng: &Rng) -> Bytes {
    let mut nonce = [0; NONCE_LEN];
    nonce.copy_from_slice(&rng.bytes16()[..NONCE_LEN]);
    let mut stored = Vec::with_capacity(1 + NONCE_LEN + plain.len() + AES_256_GCM.tag_len());
    stored.push(VERSION);
    stored.extend(nonce);
    stored.extend_from_slice(plain);
    let (nonce, text) = (Nonce::assume_unique_for_key(nonce), &mut stored[1 + NONCE_LEN..]);
    let tag = aes(key).seal_in_place_separate_tag(nonce, Aad::from(place), text);
    stored.extend_from_slice(tag.expect("AES-GCM takes up to 64 GiB").as_ref());
    stored.into()
}

fn decrypt(key: &KeyBytes, place: &[u8], stored: &[u8]) -> Option<Vec<u8>> {
    let (nonce, text) = stored.strip_prefix(&[VERSION])?.split_first_chunk::<NONCE_LEN>()?;
    let (nonce, mut text) = (Nonce::assume_unique_for_key(*nonce), text.to_vec());
    let length = aes(key).open_in_place(nonce, Aad::from(place), &mut text).ok()?.len();
    text.truncate(length);
    Some(text)
}

#[cfg(test)]
mod tests {
    use model::LogIndex;

    use super::*;

    fn master_keys(letter: &str) -> MasterKeys {
        MasterKeys::parse(&format!("k1 {}A=", letter.repeat(42))).expect("valid")
    }

    fn stored(key: &DataKey, keys: &MasterKeys, rng: &Rng) -> AppDataKeyV1 {
        let WrappedKeyV1 { id, wrapped, master_key } = key.wrap(&keys.newest().expect("one"), rng);
        let (create_index, modify_index) = (LogIndex(1), LogIndex(1));
        let (active, encryptions, time_ms) = (true, 0, 0);
        AppDataKeyV1 {
            id,
            wrapped,
            master_key,
            active,
            encryptions,
            time_ms,
            create_index,
            modify_index,
        }
    }

    #[test]
    fn a_value_is_only_readable_unchanged_and_in_its_place() {
        let (rng, keys, dev) = (Rng::from_seed(1), master_keys("a"), Name::from("dev"));
        let (file, key) = (AppFileIdV1::new("shop", "db"), DataKey::generate(1, &dev, None, &rng));
        let (row, content) = (stored(&key, &keys, &rng), key.encrypt(&file, b"secret", &rng));
        let key = DataKey::open(&row, &dev, &keys).expect("the same master key");
        assert_eq!(key.decrypt(&file, &content.bytes), Ok(Bytes::from_static(b"secret")));

        let variant = AppFileIdV1 { variant: "eu".into(), ..file.clone() };
        for other in [AppFileIdV1::new("sho", "pdb"), variant] {
            assert_eq!(key.decrypt(&other, &content.bytes), Err(CipherError::Damaged(1)));
        }
        for at in 0..content.bytes.len() {
            let mut changed = content.bytes.to_vec();
            changed[at] ^= 1;
            assert!(key.decrypt(&file, &changed).is_err(), "{at}");
            assert!(key.decrypt(&file, &content.bytes[..at]).is_err(), "{at}");
        }
        for (namespace, keys, error) in [
            ("prod", keys, CipherError::WrongKey("k1".into())),
            ("dev", master_keys("b"), CipherError::WrongKey("k1".into())),
            ("dev", MasterKeys::default(), CipherError::MissingKey("k1".into())),
        ] {
            assert_eq!(DataKey::open(&row, &namespace.into(), &keys).err(), Some(error));
        }
    }

    #[test]
    fn equal_contents_of_a_file_have_one_hash_also_after_a_rotation() {
        let (rng, dev) = (Rng::from_seed(1), Name::from("dev"));
        let first = DataKey::generate(1, &dev, None, &rng);
        let second = DataKey::generate(2, &dev, Some(&first), &rng);
        let [a, b] = ["a", "b"].map(|name| AppFileIdV1::new("shop", name));
        let content = first.encrypt(&a, b"secret", &rng);
        assert_ne!(first.encrypt(&a, b"secret", &rng).bytes, content.bytes);
        assert_eq!(second.encrypt(&a, b"secret", &rng).hash, content.hash);
        assert!(second.decrypt(&a, &content.bytes).is_err());
        for other in [
            first.encrypt(&a, b"secreT", &rng),
            first.encrypt(&b, b"secret", &rng),
            AppContentV1::plain(Bytes::from_static(b"secret")),
        ] {
            assert_ne!(other.hash, content.hash);
        }
    }
}
