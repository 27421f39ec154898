//! Replies of the configuration centre.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::grey::AppClient;
use super::outcome::{AppOutcomeV1, FormatProblemV1};
use super::presence::PresenceList;
use super::request::{FileSubscriber, PlainText};
use super::review::ProposedChange;
use super::search::SearchResults;
use crate::id::{LogIndex, Name};
use crate::row::{
    AppAuthorV1, AppDataKeyV1, AppFileIdV1, AppFileV1, AppFormatV1, AppPolicyV1, AppReleaseInfoV1,
    AppRuleV1, AppTagV1, ReleaseReviewV1,
};
use crate::rpc::Body;

/// Content of [`Body::AppConfig`]. `None` means that the object does not exist.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AppReply {
    /// A file, which may be deleted.
    File(Option<FileView>),
    /// Files ordered by name and variant.
    Files(Vec<FileView>),
    /// Apps ordered by name.
    Apps(Vec<AppSummary>),
    /// Files and drafts ordered by name and variant.
    List(Vec<FileSummary>),
    /// A file with some of its releases, newest first.
    History(Option<(Arc<AppFileV1>, Vec<ReleaseView>)>),
    /// A file with the selected release.
    Release(Option<(Arc<AppFileV1>, ReleaseView)>),
    /// A draft.
    Draft(Option<DraftView>),
    /// Tags ordered by name.
    Tags(Vec<TagSummary>),
    /// A tag.
    Tag(Option<Arc<AppTagV1>>),
    /// The policy of an app. If it has none, the default policy with indexes of 0.
    Policy(Arc<AppPolicyV1>),
    /// The policy that binds a key.
    Binding(Option<Arc<AppPolicyV1>>),
    /// Data keys ordered by id.
    DataKeys(Vec<DataKeySummary>),
    /// The result of a write or of its dry run.
    Written {
        /// The changes that the write made.
        outcome: AppOutcomeV1,
        /// Problems of contents that were accepted nevertheless, such as drafts.
        problems: Vec<FormatProblemV1>,
    },
    /// The clients of a file.
    Subscribers(SubscriberList),
    /// The [`file_name_hash`](super::file_name_hash) of each withheld file, in ascending order. So an
    /// agent can test the names that it needs, but gets no list of names.
    Withheld(Option<Vec<u64>>),
    /// Bound prefixes, in order.
    BoundPrefixes(Vec<Name>),
    /// Drafts that need approvals, ordered by file.
    Proposals(Vec<ProposedChange>),
    /// A number of approvals; 0 if the app needs none.
    RequiredApprovals(u32),
    /// The review of each requested release, if it has one.
    ReleaseReviews(Vec<Option<ReleaseReviewV1>>),
    /// The results of a search.
    Search(SearchResults),
    /// Releases in the order of their creation.
    NewReleases(Vec<NewRelease>),
    /// See [`Retired`](crate::rpc::Retired).
    RetiredDeliveries(crate::rpc::Retired),
    /// The clients of a file, whether they have their releases, and what is uncertain.
    Presence(PresenceList),
}

/// A release of any file, without its content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewRelease {
    /// Its file.
    pub file: AppFileIdV1,
    /// Its description, without the adapter's data.
    pub info: AppReleaseInfoV1,
    /// Whether the file is secret, or this release or the one that it follows is encrypted.
    pub is_secret: bool,
    /// The review that has allowed it, if it has needed one.
    pub review: Option<ReleaseReviewV1>,
}

impl From<AppReply> for Body {
    fn from(reply: AppReply) -> Self {
        Self::AppConfig(Box::new(reply))
    }
}

impl AppReply {
    /// Calls `visit` for each content in the reply, with its file. Servers use this to decrypt or
    /// hide secret contents.
    pub fn for_each_content(&mut self, visit: &mut dyn FnMut(&AppFileIdV1, &mut ContentView)) {
        let mut of_file = |view: &mut FileView| {
            for release in std::iter::once(&mut view.current).chain(&mut view.grey) {
                visit(&view.file.id, &mut release.content);
            }
        };
        match self {
            Self::File(view) => view.iter_mut().for_each(&mut of_file),
            Self::Files(views) => views.iter_mut().for_each(&mut of_file),
            Self::List(rows) => rows.iter_mut().flat_map(|row| &mut row.file).for_each(of_file),
            Self::History(Some((file, releases))) => {
                releases.iter_mut().for_each(|release| visit(&file.id, &mut release.content));
            }
            Self::Release(Some((file, release))) => visit(&file.id, &mut release.content),
            Self::Draft(Some(draft)) => visit(&draft.file, &mut draft.content),
            Self::History(None)
            | Self::Release(None)
            | Self::Draft(None)
            | Self::Apps(_)
            | Self::Tags(_)
            | Self::Tag(_)
            | Self::Policy(_)
            | Self::Binding(_)
            | Self::BoundPrefixes(_)
            | Self::Proposals(_)
            | Self::RequiredApprovals(_)
            | Self::ReleaseReviews(_)
            | Self::DataKeys(_)
            | Self::Written { .. }
            | Self::Subscribers(_)
            | Self::RetiredDeliveries(_)
            | Self::Presence(_)
            | Self::Search(_)
            | Self::NewReleases(_)
            | Self::Withheld(_) => {}
        }
    }
}

/// A file with all releases that its clients can get. The agent chooses one for each client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileView {
    /// The file with its grey rules.
    pub file: Arc<AppFileV1>,
    /// The current release. If the file is deleted, it records the deletion.
    pub current: ReleaseView,
    /// The release of each grey rule, in the order of the rules.
    pub grey: Vec<ReleaseView>,
}

impl FileView {
    /// Returns the release for a client, with the grey rule that chose it.
    pub fn choose(&self, client: &AppClient) -> (&ReleaseView, Option<&AppRuleV1>) {
        let mut rules = self.file.rules.iter().zip(&self.grey);
        match rules.find(|(rule, _)| rule.matches(client)) {
            Some((rule, release)) => (release, Some(rule)),
            None => (&self.current, None),
        }
    }

    /// Whether any of the contents is secret.
    pub fn is_secret(&self) -> bool {
        self.current.content.secret || self.grey.iter().any(|release| release.content.secret)
    }
}

/// A release in a reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseView {
    /// Number and origin of the release.
    pub info: Arc<AppReleaseInfoV1>,
    /// Content of the release.
    pub content: ContentView,
}

/// Content in a reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentView {
    /// See [`AppContentV1::hash`](crate::row::AppContentV1::hash). It is all zeros if the token may
    /// not read the content, because a hash would let it test guesses.
    pub hash: [u8; 32],
    /// Size of the plain content in bytes.
    pub size: u32,
    /// Whether reading the content needs the permission for secrets: it is encrypted, or its file is
    /// secret.
    pub secret: bool,
    /// Whether the content is stored encrypted.
    pub encrypted: bool,
    /// The bytes, or the reason for their absence.
    pub body: ContentBody,
}

/// The bytes of a content, or the reason for their absence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ContentBody {
    /// The bytes that the client sent.
    Plain(PlainText),
    /// The read asked for no content, or for none of this size.
    Omitted,
    /// The content is secret, and the token may not read it. Contains the text of the refusal.
    Hidden(String),
    /// The server cannot decrypt the content. Contains the reason.
    Unavailable(String),
    /// The ciphertext with its data key. The state returns this to the server, which replaces it by
    /// another variant before it replies.
    Encrypted(Bytes, Arc<AppDataKeyV1>),
}

/// A draft in a reply. See [`AppDraftV1`](crate::row::AppDraftV1) for the fields.
#[expect(missing_docs, reason = "the row has them")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DraftView {
    pub file: AppFileIdV1,
    pub content: ContentView,
    pub format: AppFormatV1,
    pub base: u64,
    pub revision: u64,
    pub author: AppAuthorV1,
    pub time_ms: u64,
}

/// An entry of the list of apps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppSummary {
    /// Name of the app.
    pub name: Name,
    /// Number of files that are not deleted.
    pub files: u64,
    /// Number of drafts.
    pub drafts: u64,
    /// Number of tags.
    pub tags: u64,
    /// The policy, unless the app has the default one.
    pub policy: Option<Arc<AppPolicyV1>>,
}

/// An entry of the list of an app's files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSummary {
    /// Identity of the file.
    pub id: AppFileIdV1,
    /// The file without contents. `None` if there is only a draft.
    pub file: Option<FileView>,
    /// Revision of the file's draft; 0 if there is none.
    pub draft_revision: u64,
}

/// An entry of the list of an app's tags. See [`AppTagV1`] for the other fields.
#[expect(missing_docs, reason = "the row has them")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagSummary {
    pub name: Name,
    /// Number of files that the tag has.
    pub files: u64,
    pub author: AppAuthorV1,
    pub time_ms: u64,
    pub comment: Name,
    pub modify_index: LogIndex,
}

/// Describes a data key. See [`AppDataKeyV1`] for the other fields.
#[expect(missing_docs, reason = "the row has them")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataKeySummary {
    pub id: u32,
    pub master_key: Name,
    pub active: bool,
    pub encryptions: u64,
    pub time_ms: u64,
    /// Number of releases and drafts that need the key.
    pub contents: u64,
}

/// The clients of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscriberList {
    /// The clients. Each lists only the requested file.
    pub subscribers: Vec<FileSubscriber>,
    /// False if clients may be missing, because the leader is new or a limit was reached.
    pub complete: bool,
}
