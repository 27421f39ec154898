//! Encodes the records in the agent's files. A record begins with a CRC-32 (little endian) of all
//! bytes that follow. These bytes are the value, encoded by [`wire`].

use model::wire::{self, Kind};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Maximum size of a record that is read: far above any definition that HTTP accepts.
pub const RECORD_BYTES_MAX: usize = 16 << 20;

/// Encodes a record with its checksum.
pub fn encode<T: Serialize>(record: &T) -> Vec<u8> {
    let body = wire::encode(Kind::AgentRecord, record);
    let mut bytes = crc32fast::hash(&body).to_le_bytes().to_vec();
    bytes.extend_from_slice(&body);
    bytes
}

/// Decodes a record. Returns an error text if it is damaged.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let (sum, body) = bytes.split_first_chunk::<4>().ok_or("shorter than its checksum")?;
    let (expected, found) = (u32::from_le_bytes(*sum), crc32fast::hash(body));
    if expected != found {
        return Err(format!("checksum {found:x}, expected {expected:x}"));
    }
    wire::decode(Kind::AgentRecord, body, RECORD_BYTES_MAX).map_err(|e| e.to_string())
}
