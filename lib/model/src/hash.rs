//! Short hashes that are stored or sent to other nodes, so they must never change.

use md5::Md5;
use sha2::{Digest as _, Sha256};

/// Returns the first eight bytes of a SHA-256 hash as a big-endian number.
pub fn short_hash(hash: Sha256) -> u64 {
    let [a, b, c, d, e, f, g, h, ..]: [u8; 32] = hash.finalize().into();
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

/// Returns the MD5 sum of some bytes in hexadecimal.
pub fn md5_text(bytes: &[u8]) -> String {
    format!("{:032x}", u128::from_be_bytes(Md5::digest(bytes).into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_hash_is_the_beginning_of_the_whole_one() {
        assert_eq!(short_hash(Sha256::new_with_prefix("abc")), 0xba78_16bf_8f01_cfea);
    }
}
