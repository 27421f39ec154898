//! The subjects of statements and subscriptions.

use model::text::case::{fold_str, same};
use model::{DEFAULT_NAMESPACE, Name};
use serde::{Deserialize, Serialize};

/// Number of topics among which the service names of a namespace are divided, so that no directory
/// has the whole list.
const NAME_SHARDS: u8 = 16;

/// Maximum length of the name in a subject, and of its namespace, in bytes.
const NAME_BYTES_MAX: usize = 1_024;

/// The data that a reader can subscribe to. Case does not matter in the names of services and nodes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DiscoverySubject {
    pub(crate) kind: SubjectKind,
    pub(crate) namespace: Name,
    /// In lower case; empty for the list of names.
    pub(crate) name: Name,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum SubjectKind {
    Service,
    ServiceNames,
    Node,
    /// The unwritten changes of one agent. Its directories keep them, and it has no readers.
    Backup,
}

/// The part of a subject that has its own directories.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Topic {
    pub(crate) subject: DiscoverySubject,
    /// 0, except in the list of names.
    shard: u8,
}

impl DiscoverySubject {
    /// The instances of a service, and the proxies that forward to it.
    pub fn service(namespace: &Name, service: &str) -> Self {
        Self {
            kind: SubjectKind::Service,
            namespace: Name::clone(namespace),
            name: fold_str(service),
        }
    }

    /// The names and tags of all services in a namespace.
    pub fn service_names(namespace: &Name) -> Self {
        let namespace = Name::clone(namespace);
        Self { kind: SubjectKind::ServiceNames, namespace, name: Name::default() }
    }

    /// The services and checks of one agent's node.
    pub fn node(node: &str) -> Self {
        Self { kind: SubjectKind::Node, namespace: DEFAULT_NAMESPACE.into(), name: fold_str(node) }
    }

    /// Returns the name in lower case, if the subject is a service of this namespace.
    pub fn service_in(&self, namespace: &Name) -> Option<Name> {
        (self.kind == SubjectKind::Service && self.namespace == *namespace)
            .then(|| Name::clone(&self.name))
    }

    /// Returns the namespace.
    pub fn namespace(&self) -> &Name {
        &self.namespace
    }

    /// Whether the names are short enough for messages.
    pub(crate) fn is_valid(&self) -> bool {
        self.name.len().max(self.namespace.len()) <= NAME_BYTES_MAX
    }

    /// Whether the subject is about the service or node with this name.
    pub(crate) fn has_name(&self, name: &str) -> bool {
        same(name, &self.name)
    }

    /// Returns the topics that together make up the subject.
    pub(crate) fn topics(&self) -> impl Iterator<Item = Topic> {
        let shards = if self.kind == SubjectKind::ServiceNames { NAME_SHARDS } else { 1 };
        (0..shards).map(|shard| Topic { subject: self.clone(), shard })
    }
}

impl Topic {
    /// Returns the only topic of a service or node.
    pub(crate) fn of(subject: DiscoverySubject) -> Self {
        Self { subject, shard: 0 }
    }

    /// Returns the topic for the backup of the agent on this node.
    pub(crate) fn backup(node: &str) -> Self {
        Self::of(DiscoverySubject { kind: SubjectKind::Backup, ..DiscoverySubject::node(node) })
    }

    /// Returns the part of the list of names that contains this topic's service.
    pub(crate) fn listed_in(&self) -> Self {
        let shard = (self.position() % u64::from(NAME_SHARDS)) as u8;
        Self { subject: DiscoverySubject::service_names(&self.subject.namespace), shard }
    }

    pub(crate) fn kind(&self) -> SubjectKind {
        self.subject.kind
    }

    /// Returns the position of the topic on the ring of directories.
    pub(crate) fn position(&self) -> u64 {
        let DiscoverySubject { kind, namespace, name } = &self.subject;
        hash(&[&[*kind as u8, self.shard], namespace.as_bytes(), &[0], name.as_bytes()])
    }
}

/// Hashes the concatenation of `parts`: FNV-1a, followed by the finalizer of SplitMix64. Agents of
/// all releases must get the same results.
pub(crate) fn hash(parts: &[&[u8]]) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for byte in parts.iter().copied().flatten() {
        hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    }
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}
