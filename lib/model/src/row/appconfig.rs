//! The rows of the configuration centre. [`crate::appconfig`] has the rules about them.
//!
//! All times are Unix milliseconds of the leader's wall clock. Cluster time would not do, because
//! users name points in time, and because it has another origin after a restore.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::SortedMap;
use crate::id::{LogIndex, Name};

/// Identifies a file within a namespace. Names are compared exactly. Files are ordered by app, name
/// and variant.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AppFileIdV1 {
    /// The application that owns the file.
    pub app: Name,
    /// Name of the file; may contain `/`.
    pub name: Name,
    /// Distinguishes versions of the file for clusters or datacenters; usually empty.
    pub variant: Name,
}

/// Format of a file's content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants are the names of the formats")]
pub enum AppFormatV1 {
    Text,
    Properties,
    Yaml,
    Json,
    Toml,
    Xml,
}

/// A file. The row remains after a deletion, so that clients learn of the deletion and the numbers
/// of releases continue. It is removed with its last release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppFileV1 {
    /// Identity of the file.
    pub id: AppFileIdV1,
    /// Format of the current release.
    pub format: AppFormatV1,
    /// Description for people; may be empty.
    pub description: Name,
    /// Number of the release that clients get unless a grey rule matches. If the file is deleted,
    /// this is the release that records the deletion.
    pub current: u64,
    /// Number of the next release. The first release has number 1.
    pub next_release: u64,
    /// Number in the next id that is chosen for a grey rule: `r1`, `r2` and so on.
    pub next_rule: u64,
    /// Grey rules in the order of their evaluation: the highest priority first. A new rule comes
    /// after those of equal priority. A deleted file has none.
    pub rules: Vec<AppRuleV1>,
    /// Whether the current release records a deletion.
    pub deleted: bool,
    /// Whether the file is meant to be used by other apps too. This is not a permission.
    pub public: bool,
    /// Whether new content must be encrypted. Earlier releases stay as they were.
    pub secret: bool,
    /// Index of the log entry that created the row.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the row. Drafts, tags and the removal of old
    /// releases do not change it.
    pub modify_index: LogIndex,
}

/// A grey rule: says which clients get another release than the current one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppRuleV1 {
    /// Id of the rule, unique within its file.
    pub id: Name,
    /// Rules with a higher priority are evaluated first.
    pub priority: i32,
    /// The rule matches a client if any of these conditions does.
    pub conditions: Vec<AppConditionV1>,
    /// Number of the release that matching clients get.
    pub release: u64,
    /// Decides which clients belong to a percentage. It never changes, so a higher percentage
    /// includes all clients of a lower one.
    pub seed: u64,
    /// Reason for the rule; may be empty.
    pub comment: Name,
}

/// A condition of a grey rule. A client must match every part that is not empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AppConditionV1 {
    /// The client must have each of these labels, with one of the listed values.
    pub labels: SortedMap<Vec<Name>>,
    /// The client's address must be in one of these networks.
    pub addresses: Vec<AppNetworkV1>,
    /// The client must be one of these applications.
    pub apps: Vec<Name>,
    /// The client must ask the agent of one of these nodes, named in upper or lower case.
    pub nodes: Vec<Name>,
    /// Share of the clients in hundredths of a percent, from 0 to 10,000.
    pub basis_points: Option<u16>,
}

/// A network, or a single address if the prefix has its full length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AppNetworkV1 {
    /// An address of the network.
    pub address: IpAddr,
    /// Length of the network's prefix in bits.
    pub bits: u8,
}

/// The content of a release or draft, as it is stored.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AppContentV1 {
    /// The bytes that the client sent, or their ciphertext if there is a data key.
    pub bytes: Bytes,
    /// Id of the [`AppDataKeyV1`] with which the bytes are encrypted.
    pub data_key: Option<u32>,
    /// SHA-256 of the plain content, or an HMAC of it if the bytes are encrypted.
    pub hash: [u8; 32],
    /// Size of the plain content in bytes.
    pub size: u32,
}

/// The author of a change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppAuthorV1 {
    /// Accessor id of the token, or the name of a task of the leader. Empty if anonymous.
    pub accessor: Name,
    /// Name of the author for people; empty if unknown.
    pub user: Name,
    /// Protocol of the request, such as `http`. It is `kv` for writes of bound keys. The row has no
    /// field for the node that the client has asked, so `@` and its name may follow.
    pub protocol: Name,
    /// Address of the client, if known.
    pub address: Option<IpAddr>,
}

impl AppAuthorV1 {
    /// Returns the text for the field `protocol`.
    pub fn protocol_at(protocol: &str, node: Option<&str>) -> Name {
        node.map_or_else(|| protocol.into(), |node| format!("{protocol}@{node}").into())
    }

    /// Returns the protocol, and the node that the client has asked; empty if that is unknown.
    pub fn protocol_and_node(&self) -> (&str, &str) {
        self.protocol.split_once('@').unwrap_or((&self.protocol, ""))
    }
}

/// Says how a release was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AppReleaseKindV1 {
    /// Content or a draft was published.
    Publish,
    /// The content of an earlier release was restored.
    Rollback,
    /// The content belongs to a grey rule. Such a release never becomes the current one.
    Grey,
    /// The content of a grey rule was published for all clients.
    Promote,
    /// The content was imported from a folder.
    Import,
    /// The content is the value that a key had when its prefix was bound.
    Bind,
    /// A key below a bound prefix was written.
    Key,
    /// The file or its key was deleted. The content is empty.
    Delete,
}

/// A release of a file. It never changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppReleaseV1 {
    /// The file.
    pub file: AppFileIdV1,
    /// Number and origin of the release. Replies share it with the row.
    pub info: Arc<AppReleaseInfoV1>,
    /// The content.
    pub content: AppContentV1,
}

/// Describes a release, without its content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppReleaseInfoV1 {
    /// Number of the release within its file, from 1.
    pub number: u64,
    /// How the release was created.
    pub kind: AppReleaseKindV1,
    /// Format of the content.
    pub format: AppFormatV1,
    /// The release that was current when this one was created; 0 if none.
    pub previous: u64,
    /// The release that a rollback restored or that was promoted; otherwise 0.
    pub source: u64,
    /// Author of the release.
    pub author: AppAuthorV1,
    /// Time of the release.
    pub time_ms: u64,
    /// Reason for the release; may be empty.
    pub comment: Name,
    /// Facts that only clients of another protocol need; not interpreted. Rollbacks and promotions
    /// copy them with the content.
    pub adapter_data: Option<Arc<[u8]>>,
    /// Index of the log entry that created the release.
    pub create_index: LogIndex,
}

/// The draft of a file, which all editors share. The file need not exist.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppDraftV1 {
    /// The file.
    pub file: AppFileIdV1,
    /// `None` after the draft was published or dropped. The row then remains as long as the row of
    /// its file, so that the next draft does not repeat a revision that an editor may still have.
    pub content: Option<AppContentV1>,
    /// Format of the content.
    pub format: AppFormatV1,
    /// The release on which the draft is based; 0 if the file did not exist.
    pub base: u64,
    /// Counts the saves of the file's drafts, from 1.
    pub revision: u64,
    /// Author of the last save.
    pub author: AppAuthorV1,
    /// Time of the last save.
    pub time_ms: u64,
    /// Index of the log entry that created the row.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the row.
    pub modify_index: LogIndex,
}

/// A name for one release of each file of an app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppTagV1 {
    /// The app.
    pub app: Name,
    /// Name of the tag, unique within the app.
    pub name: Name,
    /// The files that existed when the tag was set, each with the number of its release. Ordered by
    /// file.
    pub releases: Vec<(AppFileIdV1, u64)>,
    /// Author of the tag.
    pub author: AppAuthorV1,
    /// Time at which the tag was last set.
    pub time_ms: u64,
    /// Reason for the tag; may be empty.
    pub comment: Name,
    /// Index of the log entry that created the tag.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the tag.
    pub modify_index: LogIndex,
}

/// Says how long old releases are kept. Current releases, and those that a tag or a grey rule
/// names, are always kept. All others are removed earlier if the namespace exceeds its budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppRetentionV1 {
    /// This many of the newest releases of a file are kept, whatever their age.
    pub releases_min: u32,
    /// Further releases are kept until they have this age in milliseconds.
    pub age_ms: u64,
    /// Maximum number of releases of a file, whatever their age.
    pub releases_max: u32,
}

impl Default for AppRetentionV1 {
    /// The retention of apps without a policy. All servers must agree on it, so it never changes.
    fn default() -> Self {
        Self { releases_min: 100, age_ms: 90 * 86_400_000, releases_max: 1_000 }
    }
}

/// The settings of an app. An app with the default settings has no row.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppPolicyV1 {
    /// The app.
    pub app: Name,
    /// How long old releases are kept.
    pub retention: AppRetentionV1,
    /// Whether new content of all files must be encrypted.
    pub secret: bool,
    /// The prefix of keys to which the app is bound; empty if none. The key of a file is this prefix
    /// followed by the file's name. Only files without a variant have keys.
    pub key_prefix: Name,
    /// Index of the log entry that created the policy.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the policy.
    pub modify_index: LogIndex,
}

/// A key that encrypts the secret files of a namespace. A key that is not active is removed with
/// the last release or draft that needs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppDataKeyV1 {
    /// Number of the key, from 1. After a restore, or if the namespace is created again, the same
    /// number can stand for another key.
    pub id: u32,
    /// The key, encrypted with the master key.
    pub wrapped: Bytes,
    /// Id of that master key.
    pub master_key: Name,
    /// Whether new content is encrypted with this key. Only the key with the highest id is active.
    pub active: bool,
    /// Number of contents that were stored with this key so far.
    pub encryptions: u64,
    /// Time of the key's creation.
    pub time_ms: u64,
    /// Index of the log entry that created the key.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the row.
    pub modify_index: LogIndex,
}
