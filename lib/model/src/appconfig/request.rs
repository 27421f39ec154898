//! Requests to the configuration centre.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::command::AppChangeV1;
use super::grey::AppClient;
use super::presence::PresenceReport;
use super::search::SearchQuery;
use crate::id::{LogIndex, Name};
use crate::row::AppFileIdV1;
use crate::rpc::Op;
use crate::rpc::Retired;

/// Body of [`Op::AppConfig`]. Each operation names its variant of [`AppReply`](super::AppReply).
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AppOp {
    /// Reads tables, and can block.
    Read {
        /// The data to read.
        read: AppRead,
        /// The server first waits until it has applied the log up to this index; 0 if it need not.
        /// So a stale read sees a change that the client has already heard of.
        not_before: LogIndex,
    },
    /// Changes files and apps. Reply: `Written`.
    Write(AppWrite),
    /// Creates a data key, which encrypts all new content. Reply: `DataKeys`.
    RotateDataKey,
    /// Encrypts the data keys of all namespaces with the newest master key. Reply: `DataKeys`.
    RewrapDataKeys,
    /// Lists the clients of a file, from the leader's memory. Never blocks. Reply: `Subscribers`.
    Subscribers(AppFileIdV1),
    /// See [`Retired`].
    RetiredReport(Retired),
    /// Searches services and files. Never blocks. Reply: `Search`.
    Search(SearchQuery),
    /// See [`Retired`].
    RetiredDeliveries(Retired),
    /// See [`Retired`].
    RetiredReportDeliveries(Retired),
    /// Like `Subscribers`, and says which clients lack their release, and what is uncertain about the list.
    /// Reply: `Presence`.
    Presence(AppFileIdV1),
    /// Tells the leader about an agent's clients, and replaces the agent's previous report. Writes no log
    /// entry. Reply: [`Body::Done`](crate::rpc::Body::Done).
    ReportPresence(PresenceReport),
    /// Ends the last report of the agent on this node, which is stopping. Reply as for a report.
    WithdrawReport(Name),
}

impl AppOp {
    /// See [`OpProperties::is_write`](crate::rpc::OpProperties::is_write).
    pub fn is_write(&self) -> bool {
        match self {
            Self::Read { .. }
            | Self::Subscribers(_)
            | Self::Search(_)
            | Self::RetiredDeliveries(_)
            | Self::Presence(_) => false,
            Self::Write(_)
            | Self::RotateDataKey
            | Self::RewrapDataKeys
            | Self::RetiredReport(_)
            | Self::RetiredReportDeliveries(_)
            | Self::ReportPresence(_)
            | Self::WithdrawReport(_) => true,
        }
    }
}

impl From<AppOp> for Op {
    fn from(op: AppOp) -> Self {
        Self::AppConfig(Box::new(op))
    }
}

impl From<AppRead> for Op {
    fn from(read: AppRead) -> Self {
        AppOp::Read { read, not_before: LogIndex::ZERO }.into()
    }
}

impl From<AppWrite> for Op {
    fn from(write: AppWrite) -> Self {
        AppOp::Write(write).into()
    }
}

/// A read of the tables. Its reply is the variant of [`AppReply`](super::AppReply) with the same
/// name.
///
/// The state ignores the `limit` of `Apps` and `List`. The server applies it after it has removed
/// what the token may not read.
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AppRead {
    /// One file with its current and grey contents.
    File(AppFileIdV1),
    /// Files of an app from one state, like `File`, including deleted ones: those with these
    /// `names`, or all. `variant` selects one variant, or all. Contents above `content_bytes_max`
    /// are omitted, and so are those that would take the reply above
    /// [`REPLY_CONTENT_BYTES_MAX`](super::limits::REPLY_CONTENT_BYTES_MAX). Releases never change,
    /// so `Release` can fetch them afterwards.
    Files { app: Name, variant: Option<Name>, names: Option<Vec<Name>>, content_bytes_max: u32 },
    /// The apps that have files, drafts, tags or a policy, and whose names come after `after`.
    Apps { after: Name, limit: u32 },
    /// The files and drafts of an app that come after the file `after`, without contents. `variant`
    /// selects one variant, or all. Deleted files without a draft are only listed with `deleted`.
    List { app: Name, variant: Option<Name>, deleted: bool, after: Option<AppFileIdV1>, limit: u32 },
    /// The releases of a file with numbers below `before`, newest first, without contents.
    History { file: AppFileIdV1, before: Option<u64>, limit: u32 },
    /// One release of a file with its content.
    Release(AppFileIdV1, ReleaseSelector),
    /// The draft of a file.
    Draft(AppFileIdV1),
    /// The tags of an app, without their lists of releases.
    Tags { app: Name },
    /// One tag.
    Tag { app: Name, name: Name },
    /// The policy of an app.
    Policy { app: Name },
    /// The policy of the app whose bound prefix this key begins with. The rest of the key is the
    /// name of its file.
    Binding { key: Bytes },
    /// The data keys of the namespace, without the keys themselves.
    DataKeys,
    /// The files of an app that have this name in upper or lower case, followed by the public files
    /// of other apps that have it, all in one of the `variants`. Includes deleted files. Reply:
    /// `Files`. A blocking read does not wake when a file ceases to be public.
    /// If the app has no files at all, the only one with its name in another case takes its place.
    Layers { app: Name, name: Name, variants: Vec<Name> },
    /// The files of an app, or of one of its tags, that have no variant and that the token may not
    /// read. The state answers as for `Files` or `Tag`, and the server reduces that to hashes. The tag `+NAME`
    /// stands for the current files of the variant `NAME`.
    Withheld { app: Name, tag: Option<Name> },
    /// The bound prefixes below which the token may read keys.
    BoundPrefixes,
    /// The drafts of the apps that need approvals, or only those with this `app` and `name`.
    Proposals { app: Option<Name>, name: Option<Name> },
    /// The number of approvals that an app needs.
    RequiredApprovals { app: Name },
    /// The reviews of the releases with these numbers.
    ReleaseReviews { file: AppFileIdV1, numbers: Vec<u64> },
    /// Like `Proposals`, but only the drafts whose files have had a release since they were saved.
    OutdatedProposals { app: Option<Name>, name: Option<Name> },
    /// The releases that log entries after the index `after` have created, or else the latest ones, in
    /// all files or in those with this `app` and `name`.
    NewReleases { app: Option<Name>, name: Option<Name>, after: Option<LogIndex> },
}

/// Selects a release of a file.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ReleaseSelector {
    /// The current release, which may be a deletion.
    Current,
    /// The release with this number.
    Number(u64),
    /// The release that the tag with this name has for the file.
    Tag(Name),
    /// The release of the grey rule with this id.
    Rule(Name),
}

/// Changes that a client requests. They are applied all or not at all. The author follows from the
/// token, client address and protocol of the [`Request`](crate::rpc::Request).
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AppWrite {
    /// The changes, in order.
    pub changes: Vec<AppChangeV1<PlainText>>,
    /// Reason for the changes; may be empty.
    pub comment: Name,
    /// Whether to publish content that violates its format.
    pub ignore_problems: bool,
    /// Whether only to report what would change.
    pub dry_run: bool,
}

impl AppWrite {
    /// Creates a request without comment and options.
    pub fn new(changes: Vec<AppChangeV1<PlainText>>) -> Self {
        Self { changes, comment: Name::default(), ignore_problems: false, dry_run: false }
    }
}

/// Content that is not encrypted. It may be a secret, so debug output shows only its size.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PlainText(pub Bytes);

impl fmt::Debug for PlainText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({} bytes)", self.0.len())
    }
}

/// A client that waits for changes of files.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FileSubscriber {
    /// The client, as grey rules see it.
    pub client: AppClient,
    /// Protocol of the client, such as `http`.
    pub protocol: Name,
    /// Namespace of the files.
    pub namespace: Name,
    /// The files that the client watches.
    pub files: Vec<SubscribedFile>,
}

/// A file that a client watches.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SubscribedFile {
    /// The file.
    pub file: AppFileIdV1,
    /// Number of the release that the client has; 0 if none.
    pub release: u64,
    /// Id of the grey rule that chose the release; empty if none.
    pub rule: Name,
    /// Time since which the client has this release, in Unix milliseconds.
    pub since_ms: u64,
}
