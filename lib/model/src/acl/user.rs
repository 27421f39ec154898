//! Requests and replies for users, logins with a password, and signed requests.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::AclTokenInput;
use crate::id::Name;
use crate::row::{AclTokenV1, AclUserV1, SecretV1};

/// Maximum length of the name of a user or an access key, in bytes.
pub const USER_NAME_BYTES_MAX: usize = 256;
/// Maximum length of a password, in bytes.
pub const PASSWORD_BYTES_MAX: usize = 1_024;
/// Text of [`RpcError::Forbidden`](crate::rpc::RpcError::Forbidden) for a wrong name, password or
/// signature. It does not say which of them is wrong.
pub const LOGIN_REFUSED: &str = "Permission denied: invalid name or credentials";
/// A token whose description is this text followed by a name is an access key with that name.
pub const ACCESS_KEY_PREFIX: &str = "access-key:";

/// A user as the client wrote it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclUserInput {
    /// Name of the user.
    pub name: Name,
    /// The password. If it is empty in an update, the user keeps the current one.
    pub password: SecretV1,
    /// Description and permissions of the user's token.
    pub token: AclTokenInput,
}

/// A user with its token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclUser {
    /// The user. The hash is `<hidden>` if the caller may not write tokens.
    pub user: Arc<AclUserV1>,
    /// The token. Its secret is always `<hidden>`.
    pub token: Arc<AclTokenV1>,
}

/// A name and a password with which a client logs in.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PasswordLogin {
    /// Name of the user.
    pub name: Name,
    /// The user's password.
    pub password: SecretV1,
}

impl PasswordLogin {
    /// Whether name and password are short enough to belong to a user.
    pub fn is_within_limits(&self) -> bool {
        self.name.len() <= USER_NAME_BYTES_MAX && self.password.0.len() <= PASSWORD_BYTES_MAX
    }
}

/// A text that a client has signed with HMAC-SHA1. The key is the secret of a token.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SignedText {
    /// Selects the tokens that may have signed: the one with this accessor id, and those with the
    /// description `access-key:` followed by this name.
    pub key_name: Name,
    /// The bytes that were signed.
    pub text: Bytes,
    /// The signature, already decoded from Base64.
    pub signature: Bytes,
}

/// Leaves out the signature, which could be used again, and the text, which can be a query string.
impl std::fmt::Debug for SignedText {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SignedText").field("key_name", &self.key_name).finish_non_exhaustive()
    }
}

impl SignedText {
    /// Maximum length of the text, in bytes.
    pub const TEXT_BYTES_MAX: usize = 256 << 10;

    /// Whether the parts have the lengths that a valid signature can have.
    pub fn is_within_limits(&self) -> bool {
        self.key_name.len() <= USER_NAME_BYTES_MAX
            && self.text.len() <= Self::TEXT_BYTES_MAX
            && self.signature.len() == 20
    }

    /// Returns the keys with which the holder of a secret can sign: the secret, and the secret
    /// without dashes. Apollo's secrets are UUIDs without dashes, so a token can take one over.
    pub fn keys_of(secret: &str) -> [String; 2] {
        [secret.to_owned(), secret.replace('-', "")]
    }
}
