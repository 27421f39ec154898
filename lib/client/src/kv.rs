//! Reads of the KV store. The status 404 means that there is no such key.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::{ApiClient, ApiResponse, Read};

/// A key with its value. `kv get -format=json` prints these fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
#[expect(missing_docs, reason = "the fields are those of the API")]
pub struct KvEntry {
    pub key: String,
    /// The bytes of a key that is not text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    /// The value in base64; `None` if it is empty.
    pub value: Option<String>,
    #[serde(default)]
    pub flags: u64,
    #[serde(default)]
    pub lock_index: u64,
    pub create_index: u64,
    pub modify_index: u64,
    pub session: Option<String>,
}

impl KvEntry {
    /// Returns the bytes of the value, or `None` if it is not base64.
    pub fn bytes(&self) -> Option<Vec<u8>> {
        STANDARD.decode(self.value.as_deref().unwrap_or_default()).ok()
    }
}

/// Returns the URL path of a key or a prefix.
pub fn path(key: &str) -> String {
    super::path("/v1/kv", key)
}

impl ApiClient {
    /// Reads one key.
    pub fn key(&self, key: &str) -> Read<'_, Option<KvEntry>> {
        self.typed(&path(key), |response| Ok(response.list()?.into_iter().next()))
    }

    /// Reads the keys that begin with a prefix.
    pub fn keys(&self, prefix: &str) -> Read<'_, Vec<KvEntry>> {
        self.typed(&path(prefix), ApiResponse::list).query(&[("recurse", "")])
    }

    /// Reads only the names of the keys that begin with a prefix.
    pub fn key_names(&self, prefix: &str) -> Read<'_, Vec<String>> {
        self.typed(&path(prefix), ApiResponse::list).query(&[("keys", "")])
    }
}
