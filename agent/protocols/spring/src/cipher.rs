//! Encrypts and decrypts `{cipher}` values with a symmetric key.
//!
//! | format | text |
//! |---|---|
//! | legacy, as Spring writes it | hexadecimal: 16 random bytes, then AES-256-CBC with PKCS #7 |
//! | Muster's | `{muster:ID}`, then URL-safe Base64: 12 random bytes, then AES-256-GCM |
//!
//! Spring derives its key with PBKDF2-HMAC-SHA1 and 1,024 rounds. Muster's key and its id are HMACs
//! with that key. The associated data of GCM is the namespace; values of release 0.2.0 have none.
//! Values stay in files for years, so none of this may change.

use std::num::NonZeroU32;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::cipher::{
    AES_256, DecryptionContext, EncryptionContext, PaddedBlockDecryptingKey,
    PaddedBlockEncryptingKey, UnboundCipherKey,
};
use aws_lc_rs::{hmac, pbkdf2};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use model::text::hex;

/// Begins an encrypted value in a file.
pub(crate) const MARK: &str = "{cipher}";

const ROUNDS: NonZeroU32 = NonZeroU32::new(1_024).expect("not zero");

/// The key for `{cipher}` values. It has no debug output.
#[derive(Clone)]
pub(crate) struct CipherKey {
    legacy: [u8; 32],
    own: hmac::Tag,
    /// `{muster:ID}`.
    prefix: String,
    namespace: String,
}

impl CipherKey {
    pub(crate) fn derive(password: &str, salt: &[u8]) -> Self {
        let mut legacy = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA1, ROUNDS, salt, password.as_bytes(), &mut legacy);
        let signing = hmac::Key::new(hmac::HMAC_SHA256, &legacy);
        let id = hex(&hmac::sign(&signing, b"muster key id").as_ref()[..4]);
        let own = hmac::sign(&signing, b"muster cipher values");
        Self { legacy, own, prefix: format!("{{muster:{id}}}"), namespace: String::new() }
    }

    /// Returns a key whose values in Muster's format cannot be decrypted in other namespaces.
    pub(crate) fn bound_to(self, namespace: &str) -> Self {
        Self { namespace: namespace.to_owned(), ..self }
    }

    /// Encrypts a text in Muster's format, which reveals any change of the result.
    pub(crate) fn encrypt(&self, plain: &str, random: [u8; 16]) -> Option<String> {
        let nonce = *random.first_chunk::<NONCE_LEN>()?;
        let mut sealed = plain.as_bytes().to_vec();
        let unique = Nonce::assume_unique_for_key(nonce);
        self.aes_gcm()?
            .seal_in_place_append_tag(unique, Aad::from(&self.namespace), &mut sealed)
            .ok()?;
        let encoded = BASE64_URL_SAFE_NO_PAD.encode([&nonce[..], &sealed[..]].concat());
        Some(format!("{}{encoded}", self.prefix))
    }

    /// Encrypts a text in Spring's format.
    pub(crate) fn encrypt_legacy(&self, plain: &str, random: [u8; 16]) -> Option<String> {
        let key = UnboundCipherKey::new(&AES_256, &self.legacy).ok()?;
        let key = PaddedBlockEncryptingKey::cbc_pkcs7(key).ok()?;
        let mut sealed = plain.as_bytes().to_vec();
        key.less_safe_encrypt(&mut sealed, EncryptionContext::Iv128(random.into())).ok()?;
        Some(hex(&[&random[..], &sealed[..]].concat()))
    }

    /// Decrypts a text in either format, with or without [`MARK`].
    pub(crate) fn decrypt(&self, text: &str) -> Option<String> {
        let text = text.trim();
        let text = text.strip_prefix(MARK).unwrap_or(text);
        let encoded = without_options(text);
        let plain = if text.contains(&self.prefix) {
            let bytes = BASE64_URL_SAFE_NO_PAD.decode(encoded).ok()?;
            let (key, (nonce, sealed)) = (self.aes_gcm()?, bytes.split_first_chunk::<NONCE_LEN>()?);
            [&*self.namespace, ""].into_iter().find_map(|namespace| {
                let (nonce, mut sealed) = (Nonce::assume_unique_for_key(*nonce), sealed.to_vec());
                Some(key.open_in_place(nonce, Aad::from(namespace), &mut sealed).ok()?.to_vec())
            })?
        } else {
            let mut bytes = hex::decode(encoded).ok()?;
            let (start, sealed) = bytes.split_first_chunk_mut::<16>()?;
            if sealed.is_empty() || !sealed.len().is_multiple_of(16) {
                return None;
            }
            let key = UnboundCipherKey::new(&AES_256, &self.legacy).ok()?;
            let key = PaddedBlockDecryptingKey::cbc_pkcs7(key).ok()?;
            key.decrypt(sealed, DecryptionContext::Iv128((*start).into())).ok()?.to_vec()
        };
        String::from_utf8(plain).ok()
    }

    fn aes_gcm(&self) -> Option<LessSafeKey> {
        UnboundKey::new(&AES_256_GCM, self.own.as_ref()).ok().map(LessSafeKey::new)
    }
}

/// Removes the options at the beginning of a text, such as `{key:alias}`. `{plain}` ends them, so
/// that a text which looks like an option can be encrypted.
pub(crate) fn without_options(mut text: &str) -> &str {
    while let Some((option, rest)) = text.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
        match option.split_once(':') {
            None if option == "plain" => return rest,
            // The beginning of a JSON object is not an option.
            Some((name, _)) if name.bytes().all(|byte| byte.is_ascii_alphanumeric()) => text = rest,
            _ => break,
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// `s3crét`, encrypted by `openssl enc -aes-256-cbc` with the key that Spring derives.
    const LEGACY: &str = "000102030405060708090a0b0c0d0e0fe5552b359852b74ce2108bd080be6d4d";

    fn key(password: &str) -> CipherKey {
        CipherKey::derive(password, &[0xde, 0xad, 0xbe, 0xef])
    }

    #[test]
    fn springs_format_is_read_and_written() {
        let key = key("test key");
        for text in [LEGACY.to_uppercase(), format!("{{cipher}}{{key:a}}{LEGACY}\n")] {
            assert_eq!(key.decrypt(&text).as_deref(), Some("s3crét"), "{text}");
        }
        let random = std::array::from_fn(|i| i as u8);
        assert_eq!(key.encrypt_legacy("s3crét", random).as_deref(), Some(LEGACY));
        for damaged in ["", "zz", &LEGACY[..32], &LEGACY[..62], &LEGACY[..63]] {
            assert_eq!(key.decrypt(damaged), None, "{damaged}");
        }
    }

    #[test]
    fn own_format_never_changes_and_reveals_other_keys_and_changes() {
        let sealed = key("test key").encrypt("s3crét", [7; 16]).expect("encrypted");
        assert_eq!(sealed, "{muster:2f2fb204}BwcHBwcHBwcHBwcH22un-latrClEAOTFt6z254VHCcMXpn4");
        assert_eq!(key("test key").decrypt(&sealed).as_deref(), Some("s3crét"));
        assert_eq!(key("other key").decrypt(&sealed), None);
        assert_eq!(key("test key").decrypt(&sealed.replace("}B", "}C")), None);
    }

    #[test]
    fn only_values_without_a_namespace_are_decrypted_in_all() {
        let keys = ["", "prod", "dev"].map(|namespace| key("test key").bound_to(namespace));
        for (writer, wanted) in keys.iter().zip([[true; 3], [false, true, false]]) {
            let sealed = writer.encrypt("a", [7; 16]).expect("encrypted");
            assert_eq!(keys.each_ref().map(|key| key.decrypt(&sealed).is_some()), wanted);
        }
    }

    #[test]
    fn options_end_with_plain_or_with_other_text() {
        for (text, wanted) in [
            ("{key:a}{secret:b}x", "x"),
            ("{key:a}{plain}{key:b}x", "{key:b}x"),
            ("{\"a\":1}", "{\"a\":1}"),
            ("{key:a", "{key:a"),
        ] {
            assert_eq!(without_options(text), wanted);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn any_text_is_decrypted_again(text in ".{0,40}", random in any::<[u8; 16]>()) {
            let key = key("test key");
            for sealed in [key.encrypt(&text, random), key.encrypt_legacy(&text, random)] {
                prop_assert_eq!(key.decrypt(&sealed.expect("encrypted")), Some(text.clone()));
            }
        }
    }
}
