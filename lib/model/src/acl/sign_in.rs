//! Sign-ins: short-lived tokens with which users work in a browser.
//!
//! A sign-in has no permissions of its own, and stands for the token of its user. Its row names that token
//! in place of an auth method, whose names cannot contain a colon.

use crate::id::{AclId, Name};
use crate::row::AclTokenV1;

const METHOD_PREFIX: &str = "password:";

/// Position of the digit for the version in the text of a UUID.
const VERSION_PLACE: usize = 14;

/// Returns the auth method of all sign-ins of the user whose token has this accessor id.
pub fn sign_in_method(user: AclId) -> Name {
    format!("{METHOD_PREFIX}{user}").into()
}

/// Returns the secret of a new sign-in: a UUID of version 8.
pub fn sign_in_secret(random: [u8; 16]) -> Name {
    let AclId(mut bytes) = AclId::from_random(random);
    bytes[6] = 0x80 | bytes[6] & 0x0f;
    AclId(bytes).to_string().into()
}

/// Whether a secret has the form of [`sign_in_secret`]. Agents ask the servers only about such secrets.
pub fn may_be_sign_in(secret: &str) -> bool {
    secret.len() == 36 && secret.as_bytes()[VERSION_PLACE] == b'8'
}

impl AclTokenV1 {
    /// Returns the accessor id of the user's token, if this token is a sign-in.
    pub fn signed_in_user(&self) -> Option<AclId> {
        self.auth_method.strip_prefix(METHOD_PREFIX)?.parse().ok()
    }
}
