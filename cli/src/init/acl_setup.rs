//! The file with the policies and tokens that `init -finish` creates.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The objects to create, as bodies of requests to the HTTP API.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct AclSetup {
    /// HTTPS addresses of the servers of the primary datacenter.
    pub(super) servers: Vec<SocketAddr>,
    pub(super) policies: Vec<Value>,
    pub(super) tokens: Vec<Value>,
    /// Accessor ids of the tokens to delete.
    #[serde(default)]
    pub(super) retired_tokens: Vec<String>,
    #[serde(default)]
    pub(super) old_secrets: OldSecrets,
}

/// The secrets of earlier tokens. Accessor ids would not do, because the token of `initial_management`
/// gets another one when a restored cluster creates it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct OldSecrets {
    /// Agents may still use these.
    pub(super) replaced: Vec<String>,
    /// `init -finish` deletes these, also after a restore has brought them back.
    pub(super) revoked: Vec<String>,
}
