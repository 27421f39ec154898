//! Keys that a migration or an import writes.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{KEY_BYTES_MAX, REQUEST_BYTES_MAX, RangeRejectionV1};
use crate::id::LogIndex;

/// Body of [`KvWrite::Import`](crate::rpc::KvWrite::Import).
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyImport {
    /// The revision of the source, above which the indexes continue; 0 for none.
    pub revision: LogIndex,
    /// The keys. Each becomes a log entry of its own, so their modify indexes have this order.
    pub keys: Vec<ImportedKeyV1>,
}

/// A key with the numbers that it had in its source.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ImportedKeyV1 {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The flags.
    pub flags: u64,
    /// The revision of its creation. With 0, the key gets the numbers of a plain write.
    pub create_index: LogIndex,
    /// Number of its writes.
    pub version: u64,
}

impl KeyImport {
    /// Maximum number of keys.
    pub const KEYS_MAX: usize = 512;
    /// Maximum size of a value in bytes. No port for etcd can accept a larger one.
    pub const VALUE_BYTES_MAX: usize = 8 << 20;

    /// Checks the limits.
    pub fn validate(&self) -> Result<(), RangeRejectionV1> {
        if self.keys.len() > Self::KEYS_MAX {
            return Err(RangeRejectionV1::TooManySteps);
        }
        if crate::wire::encoded_length(self) > REQUEST_BYTES_MAX {
            return Err(RangeRejectionV1::RequestTooLarge);
        }
        self.keys.iter().try_for_each(|it| Self::validate_key(&it.key, &it.value))
    }

    /// Checks the limits of one key.
    pub fn validate_key(key: &[u8], value: &[u8]) -> Result<(), RangeRejectionV1> {
        if key.len() > KEY_BYTES_MAX || value.len() > Self::VALUE_BYTES_MAX {
            return Err(RangeRejectionV1::RequestTooLarge);
        }
        if key.is_empty() { Err(RangeRejectionV1::EmptyKey) } else { Ok(()) }
    }
}
