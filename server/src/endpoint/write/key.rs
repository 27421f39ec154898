//! Validates writes of keys and converts them to commands.

use model::SessionId;
use model::command::{KvCommandV1, KvPutV1, Rejection};
use model::range::KEY_BYTES_MAX;
use model::rpc::{KvWrite, RpcError};

use crate::acl::check_size;
use crate::endpoint::rejected;
use crate::planted::{Bug, planted};

/// Result of validating a write to a key.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CheckedWrite {
    Propose(KvCommandV1),
    /// The result is known already, so no log entry is needed.
    Answer(bool),
}

pub(super) fn check(write: &KvWrite, value_bytes_max: usize) -> Result<CheckedWrite, RpcError> {
    let several = || rejected("an import is not a write of one key");
    let (key, value) = match write {
        KvWrite::Import(_) => return Err(several()),
        KvWrite::Set { key, value, .. }
        | KvWrite::Cas { key, value, .. }
        | KvWrite::Acquire { key, value, .. }
        | KvWrite::AcquireOrWait { key, value, .. }
        | KvWrite::Release { key, value, .. } => (key, Some(value)),
        KvWrite::Delete { key } | KvWrite::DeleteCas { key, .. } => (key, None),
        KvWrite::DeleteTree { prefix } => {
            return Ok(CheckedWrite::Propose(KvCommandV1::DeleteTree(prefix.clone())));
        }
    };
    if key.is_empty() {
        return Err(rejected("Must provide key"));
    }
    check_size("key", key.len(), KEY_BYTES_MAX)?;
    check_size("value", value.map_or(0, |value| value.len()), value_bytes_max)?;
    let put = |key: &bytes::Bytes, value: &bytes::Bytes, flags: u64| KvPutV1 {
        key: key.clone(),
        value: value.clone(),
        flags,
    };
    Ok(CheckedWrite::Propose(match write {
        KvWrite::Set { key, value, flags } => KvCommandV1::Set(put(key, value, *flags)),
        KvWrite::Cas { key, value, flags, index } => {
            KvCommandV1::Cas(put(key, value, *flags), *index)
        }
        KvWrite::Acquire { key, value, flags, session } => {
            KvCommandV1::Acquire(put(key, value, *flags), parse_valid(session)?)
        }
        KvWrite::AcquireOrWait { key, value, flags, session } if planted(Bug::WaiterNotQueued) => {
            KvCommandV1::Acquire(put(key, value, *flags), parse_valid(session)?)
        }
        KvWrite::AcquireOrWait { key, value, flags, session } => {
            KvCommandV1::AcquireOrWait(put(key, value, *flags), parse_valid(session)?)
        }
        KvWrite::Release { key, value, flags, session } => {
            // As in Consul, it is no error to release a lock with an invalid session id. The result
            // is `false`, because no such session can hold the lock.
            let Some(session) = parse(session)? else { return Ok(CheckedWrite::Answer(false)) };
            KvCommandV1::Release(put(key, value, *flags), session)
        }
        KvWrite::Import(_) => return Err(several()),
        KvWrite::Delete { key } => KvCommandV1::Delete(key.clone()),
        KvWrite::DeleteCas { key, index } => KvCommandV1::DeleteCas(key.clone(), *index),
        KvWrite::DeleteTree { prefix } => KvCommandV1::DeleteTree(prefix.clone()),
    }))
}

/// Parses a session id. Returns `None` if the text is not a valid id.
fn parse(text: &str) -> Result<Option<SessionId>, RpcError> {
    if text.is_empty() {
        return Err(RpcError::Rejected(Rejection::MissingSession));
    }
    Ok(text.parse().ok())
}

fn parse_valid(text: &str) -> Result<SessionId, RpcError> {
    parse(text)?.ok_or_else(|| RpcError::Rejected(Rejection::InvalidSession(text.to_owned())))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const KEY: Bytes = Bytes::from_static(b"k");

    fn refusal(write: KvWrite) -> String {
        check(&write, 8).expect_err("refused").to_string()
    }

    #[test]
    fn invalid_writes_are_refused_with_consuls_text() {
        let acquire = |session: &str| KvWrite::Acquire {
            key: KEY,
            value: KEY,
            flags: 0,
            session: session.into(),
        };
        assert_eq!(refusal(acquire("")), "raft apply failed: missing session");
        assert_eq!(refusal(acquire("x\"y")), "raft apply failed: invalid session \"x\"y\"");
        let release = |session: &str| KvWrite::Release {
            key: KEY,
            value: KEY,
            flags: 0,
            session: session.into(),
        };
        assert_eq!(refusal(release("")), "raft apply failed: missing session");
        assert_eq!(check(&release("nonsense"), 8), Ok(CheckedWrite::Answer(false)));
        assert_eq!(refusal(KvWrite::Delete { key: Bytes::new() }), "Must provide key");
        let value = Bytes::from_static(b"123456789");
        let long = KvWrite::Set { key: KEY, value, flags: 0 };
        assert_eq!(refusal(long), "value of 9 bytes exceeds 8");
    }

    #[test]
    fn an_empty_prefix_means_all_keys() {
        let all = KvWrite::DeleteTree { prefix: Bytes::new() };
        assert_eq!(
            check(&all, 8),
            Ok(CheckedWrite::Propose(KvCommandV1::DeleteTree(Bytes::new())))
        );
    }
}
