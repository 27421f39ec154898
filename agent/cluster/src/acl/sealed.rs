//! Encrypts the secret of a token with the credential that yields it, so that the disk has neither.

use std::num::NonZeroU32;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::{pbkdf2, rand};
use model::Name;
use serde::{Deserialize, Serialize};

/// Rounds of PBKDF2 for a password (OWASP, Password Storage Cheat Sheet).
const PASSWORD_ROUNDS: u32 = 600_000;

/// The name under which a client logs in.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum LoginName {
    /// Its token is encrypted with the user's password.
    User(Name),
    /// Its token is encrypted with the agent's token, with which the servers have handed it out.
    AccessKey(Name),
}

/// An encrypted secret. Its functions block the thread.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct SealedSecret {
    salt: [u8; 16],
    ciphertext: Vec<u8>,
}

impl SealedSecret {
    pub(super) fn new(name: &LoginName, passphrase: &str, secret: &str) -> Option<Self> {
        let mut sealed = Self { salt: [0; 16], ciphertext: secret.into() };
        rand::fill(&mut sealed.salt).ok()?;
        let (key, nonce) = sealed.key(name, passphrase)?;
        key.seal_in_place_append_tag(nonce, Aad::empty(), &mut sealed.ciphertext).ok()?;
        Some(sealed)
    }

    /// Returns the secret, if the passphrase is right.
    pub(super) fn open(mut self, name: &LoginName, passphrase: &str) -> Option<Name> {
        let (key, nonce) = self.key(name, passphrase)?;
        let plain = key.open_in_place(nonce, Aad::empty(), &mut self.ciphertext).ok()?;
        str::from_utf8(plain).ok().map(Name::from)
    }

    /// The nonce is constant, because the random salt gives each secret a key of its own.
    fn key(&self, name: &LoginName, passphrase: &str) -> Option<(LessSafeKey, Nonce)> {
        let rounds = if matches!(name, LoginName::User(_)) { PASSWORD_ROUNDS } else { 1 };
        let (rounds, mut key) = (NonZeroU32::new(rounds)?, [0; 32]);
        pbkdf2::derive(
            pbkdf2::PBKDF2_HMAC_SHA256,
            rounds,
            &self.salt,
            passphrase.as_bytes(),
            &mut key,
        );
        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).ok()?);
        Some((key, Nonce::assume_unique_for_key([0; 12])))
    }
}
