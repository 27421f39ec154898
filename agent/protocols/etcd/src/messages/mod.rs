//! The messages of etcd's API. `scripts/generate-etcd-messages` creates them from the files in
//! `proto/`.

#[rustfmt::skip]
#[allow(missing_docs, clippy::all, reason = "generated code")]
mod generated;

use bytes::Bytes;
use model::LogIndex;
use model::row::KvV1;

pub use self::generated::*;

/// Returns a log index as a revision.
pub fn revision(index: LogIndex) -> i64 {
    i64::try_from(index.0).unwrap_or(i64::MAX)
}

/// Returns the `range_end` that selects all keys with this prefix.
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let Some(last) = prefix.iter().rposition(|byte| *byte < u8::MAX) else {
        return Bytes::from_static(&[0]);
    };
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    end.into()
}

impl From<&KvV1> for KeyValue {
    fn from(row: &KvV1) -> Self {
        Self {
            key: row.key.clone(),
            create_revision: revision(row.create_index),
            mod_revision: revision(row.modify_index),
            version: row.version.cast_signed(),
            value: row.value.clone(),
            lease: row.lease.unwrap_or(0).cast_signed(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_after_its_last_key() {
        assert_eq!(prefix_end(b"app/"), &b"app0"[..]);
        assert_eq!(prefix_end(b"a\xff\xff"), &b"b"[..]);
        assert_eq!(prefix_end(b"\xff"), &b"\0"[..]);
        assert_eq!(prefix_end(b""), &b"\0"[..]);
    }
}
