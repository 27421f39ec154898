//! The configuration centre: files of applications with releases, drafts, tags and grey rules. Its
//! rows are in [`crate::row`], beginning with [`AppFileV1`](crate::row::AppFileV1).
//!
//! | module | contents |
//! |---|---|
//! | `names` | valid names of apps and files; names of formats and kinds of releases |
//! | `command` | the one command: a list of changes, which are applied all or not at all |
//! | `outcome` | what a command did, or why it was rejected |
//! | `request`, `reply` | the operations of RPC and their results |
//! | [`limits`] | the limits, and the check of a request against them |
//! | `review` | approvals of drafts |
//! | `grey` | chooses the grey rule for a client |
//! | `delivery` | the releases that clients have received |
//! | `presence` | the same with the times by which the leader counts each client once |
//! | `metadata` | the files that Dubbo's applications write about themselves |
//! | [`rollout`] | the marks of a rollout's grey rule |
//! | [`labels`], [`attributes`] | the labels of files, and what else a file keeps from release to release |
//! | `search` | the search over services and files |
//!
//! A write takes three steps:
//!
//! 1. The agent sends an [`AppWrite`]: changes with [`PlainText`].
//! 2. The leader calls [`AppWrite::validate`], and checks permissions, formats and the namespace's
//!    limit for the size of a file. With [`AppChangeV1::map_content`] it hashes or encrypts each
//!    content. It fills in the other fields of [`AppCommandV1`], and proposes it.
//! 3. The state checks existence, conditions, the numbers of files and the budget, and assigns numbers
//!    and times. It also finds the files that a tag or a rollback of a whole app concerns.

pub mod attributes;
mod command;
mod delivery;
mod grey;
pub mod labels;
pub mod limits;
mod metadata;
mod names;
mod outcome;
mod presence;
mod reply;
mod request;
mod review;
pub mod rollout;
mod search;

pub use command::{
    AppAttributesV1, AppChangeV1, AppCommandV1, AppEditV1, EncryptedCopyV1, FileEditV1,
    OldReleasesV1, PolicyUpdateV1, RuleUpdateV1, WrappedKeyV1,
};
pub use delivery::{DeliveryState, ListedClient};
pub use grey::AppClient;
pub use names::{
    SHARED_APP, check_file_name, check_short_name, check_tag_name, file_name_hash,
    has_cipher_prefix,
};
pub use outcome::{AppOutcomeV1, AppRejectionV1, ConflictKindV1, FileOutcomeV1, FormatProblemV1};
pub use presence::{
    ClientDoubt, ClientStay, LeftOutFiles, ListGap, PresenceList, PresenceReport, PresentClient,
    ReportedFile, StayState, UNLISTED_TAG,
};
pub use reply::{
    AppReply, AppSummary, ContentBody, ContentView, DataKeySummary, DraftView, FileSummary,
    FileView, NewRelease, ReleaseView, SubscriberList, TagSummary,
};
pub use request::{
    AppOp, AppRead, AppWrite, FileSubscriber, PlainText, ReleaseSelector, SubscribedFile,
};
pub use review::{ALL_APPS, ProposedChange, ReviewChangeV1, ReviewRefusalV1};
pub use search::{FileMatch, InstanceMatch, LineMatch, SearchQuery, SearchResults, ServiceMatch};
