//! Identifies the reads whose answers are stored.

use std::sync::{Arc, LazyLock};

use model::acl::secret_hash;
use model::appconfig::AppRead;
use model::rpc::Op;
use model::wire::{self, WireKind};
use model::{DEFAULT_NAMESPACE, Name};

use super::app_files::{content_read, wider_reads};
use super::share::AnswerBudget;

/// Maximum size of a key in bytes. Answers to reads with a longer key are not stored.
const KEY_BYTES_MAX: usize = 1_024;

/// Length of the part of a key that is the same for all reads with one token: the kind and version
/// of the encoding, and the hash of the token.
const TOKEN_PART: usize = 2 + 32;

/// Stands for the token of clients beyond loopback while ACLs are off.
pub(super) static REMOTE_READER: LazyLock<Name> = LazyLock::new(|| "\0remote".into());

/// A read and its token. Equal reads have equal keys, also in later runs and releases.
#[derive(Debug, Clone)]
pub struct ReadKey {
    pub(super) bytes: Arc<[u8]>,
    /// Secret of the token. The key has only its hash, because keys are stored on disk.
    pub(super) token: Name,
    pub(super) namespace: Name,
    /// Whether the read is for our datacenter.
    pub(super) is_local: bool,
    /// Whether an answer without rows stays as long as any other. Applications read many optional
    /// keys when they start, and an error for one of them costs the whole configuration.
    pub(super) keeps_empty: bool,
    /// For a configuration file: the read with its datacenter.
    file: Option<Arc<(AppRead, String)>>,
}

impl ReadKey {
    /// Returns the key of a read. `None` if its answers are not stored. `dc` is empty for our
    /// datacenter. Without access control (`acl`), only [`REMOTE_READER`] differs from other tokens.
    pub(super) fn new(
        op: &Op,
        dc: &str,
        namespace: &Name,
        token: &Name,
        acl: bool,
    ) -> Option<Self> {
        let share = AnswerBudget::of(op)?;
        let hash: [u8; 32] =
            if acl || *token == *REMOTE_READER { secret_hash(token) } else { [0; 32] };
        let mut bytes = wire::encode(WireKind::AgentRecord, &(hash, dc, op));
        // The keys for `default` are those that releases without namespaces have stored.
        if &**namespace != DEFAULT_NAMESPACE {
            bytes.extend_from_slice(namespace.as_bytes());
        }
        (bytes.len() <= KEY_BYTES_MAX).then(|| Self {
            bytes: [share.prefix(), &bytes].concat().into(),
            token: Name::clone(token),
            namespace: Name::clone(namespace),
            keeps_empty: matches!(op, Op::KvGet { .. } | Op::KvList { .. } | Op::KvKeys { .. })
                || content_read(op) == Some(&AppRead::BoundPrefixes),
            is_local: dc.is_empty(),
            file: content_read(op).map(|read| Arc::new((read.clone(), dc.into()))),
        })
    }

    /// Returns the read, if it is one of configuration files.
    pub(super) fn file_read(&self) -> Option<&AppRead> {
        self.file.as_deref().map(|(read, _)| read)
    }

    /// Returns this key, followed by those of the answers that may contain its answer.
    pub(super) fn with_wider(&self, acl: bool) -> Vec<Arc<[u8]>> {
        let wider = self.file_read().map(wider_reads).unwrap_or_default();
        let wider = wider.into_iter().filter_map(|read| self.of_other_read(read, acl));
        std::iter::once(Arc::clone(&self.bytes)).chain(wider).collect()
    }

    /// Returns the key of another read of files with the same token, datacenter and namespace.
    pub(super) fn of_other_read(&self, read: AppRead, acl: bool) -> Option<Arc<[u8]>> {
        let (_, dc) = self.file.as_deref()?;
        Self::new(&read.into(), dc, &self.namespace, &self.token, acl).map(|key| key.bytes)
    }

    pub(super) fn share(&self) -> AnswerBudget {
        AnswerBudget::of_key(&self.bytes)
    }

    /// Returns the part that follows the prefix of the share in the keys of all reads with this
    /// token.
    pub(super) fn token_part(&self) -> &[u8] {
        let start = self.share().prefix().len();
        self.bytes.get(start..start + TOKEN_PART).unwrap_or(&self.bytes)
    }
}

/// Returns the bytes with which all keys of a token begin in a share.
pub(super) fn token_prefix(share: AnswerBudget, hash: &[u8; 32]) -> Vec<u8> {
    [share.prefix(), &wire::encode(WireKind::AgentRecord, hash)].concat()
}

/// Returns the namespace in a key, unless it is `default` or belongs to another datacenter.
pub(super) fn namespace_of(key: &[u8]) -> Option<String> {
    let (dc, namespace) = scope_of(key)?;
    (dc.is_empty() && !namespace.is_empty()).then_some(namespace)
}

/// Returns the datacenter and the namespace in a key. They are empty for ours and for `default`.
pub(super) fn scope_of(key: &[u8]) -> Option<(String, String)> {
    DecodedRead::of(key).map(|read| (read.dc, read.namespace))
}

/// The parts of a key. The datacenter and the namespace are empty for ours and for `default`.
pub(super) struct DecodedRead {
    /// All zeros without access control.
    pub(super) token_hash: [u8; 32],
    pub(super) dc: String,
    pub(super) op: Op,
    pub(super) namespace: String,
}

impl DecodedRead {
    pub(super) fn of(key: &[u8]) -> Option<Self> {
        let read = key.get(AnswerBudget::of_key(key).prefix().len()..)?;
        let ((token_hash, dc, op), rest) =
            wire::decode_start::<([u8; 32], String, Op)>(WireKind::AgentRecord, read).ok()?;
        Some(Self { token_hash, dc, op, namespace: str::from_utf8(rest).ok()?.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(op: &Op, dc: &str, token: &str, acl: bool) -> Option<Arc<[u8]>> {
        ReadKey::new(op, dc, &"default".into(), &token.into(), acl).map(|read| read.bytes)
    }

    #[test]
    fn reads_differ_by_operation_datacenter_and_token() {
        let node = |name: &str| Op::HealthNode { node: name.into() };
        let first = key(&node("a"), "", "t", true);
        assert!(first.is_some());
        assert_eq!(first, key(&node("a"), "", "t", true));
        for other in [
            key(&node("b"), "", "t", true),
            key(&node("a"), "dc2", "t", true),
            key(&node("a"), "", "u", true),
            // Answers that were stored without access control are not used after it is enabled.
            key(&node("a"), "", "", false),
        ] {
            assert_ne!(first, other);
        }
        assert_eq!(key(&node("a"), "", "t", false), key(&node("a"), "", "u", false));
        let text = String::from_utf8_lossy(&key(&node("a"), "", "secret", true).expect("a key"))
            .into_owned();
        assert!(!text.contains("secret"), "{text}");
    }

    #[test]
    fn only_other_namespaces_are_part_of_the_key() {
        let op = Op::HealthNode { node: "a".into() };
        let key = |namespace: &str| {
            ReadKey::new(&op, "", &namespace.into(), &"".into(), false).expect("a key").bytes
        };
        assert_eq!(*key("default"), *wire::encode(WireKind::AgentRecord, &([0_u8; 32], "", &op)));
        assert!(key("dev") != key("default") && key("dev") != key("prod"));
    }

    #[test]
    fn token_part_is_shared_by_all_reads_of_a_token() {
        let read = |op: &Op, token: &str| {
            ReadKey::new(op, "", &"default".into(), &token.into(), true).expect("a discovery read")
        };
        let nodes = Op::Nodes { meta: Default::default() };
        let (first, second) = (read(&nodes, "t"), read(&Op::Datacenters, "t"));
        assert!(second.bytes.starts_with(first.token_part()));
        assert!(!read(&nodes, "u").bytes.starts_with(first.token_part()));
    }

    #[test]
    fn only_short_reads_of_discovery_and_configuration_are_stored() {
        let near = |op| Op::Nearest { to: "n1".into(), op: Box::new(op) };
        let checks = |node: &str| Op::HealthNode { node: node.into() };
        for (op, stored) in [
            (checks("a"), true),
            (near(checks("a")), true),
            (checks(&"a".repeat(KEY_BYTES_MAX)), false),
            (Op::KvGet { key: "a".into() }, true),
            (Op::SessionList, false),
            (near(Op::Coordinates), false),
            (Op::PreparedQueries, false),
        ] {
            assert_eq!(key(&op, "", "", true).is_some(), stored, "{op:?}");
        }
    }
}
