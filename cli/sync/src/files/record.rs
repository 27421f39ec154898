//! The files of one app, as the source has them and as they are stored in a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use super::mark::SyncMark;

/// Identifies a file within its app. Files are ordered by variant, so the usual ones come first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct FileId {
    #[serde(default)]
    pub(super) variant: String,
    pub(super) name: String,
}

impl FileId {
    pub(super) fn new(variant: &str, name: &str) -> Self {
        Self { variant: variant.to_owned(), name: name.to_owned() }
    }

    /// Returns the name for users.
    pub(super) fn title(&self, app: &str) -> String {
        format!("{app}/{}{}", self.name, variant_suffix(&self.variant))
    }
}

/// Returns the text that follows the name of a file or an app in this variant.
pub(super) fn variant_suffix(variant: &str) -> String {
    if variant.is_empty() { String::new() } else { format!(" (variant {variant})") }
}

/// The SHA-256 of a content in hexadecimal, as the API shows it for files that are not secret.
pub(super) type ContentHash = String;

pub(super) fn hash_of(content: &[u8]) -> ContentHash {
    model::text::hex(&Sha256::digest(content))
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct FileAttributes {
    pub(super) format: String,
    pub(super) description: String,
    pub(super) public: bool,
}

/// A file of the source.
#[derive(Debug, Default)]
pub(super) struct SourceFile {
    pub(super) content: Bytes,
    pub(super) hash: ContentHash,
    pub(super) is_secret: bool,
    /// `None` leaves them to the users of this cluster.
    pub(super) attributes: Option<FileAttributes>,
    pub(super) adapter_data: Option<String>,
}

impl SourceFile {
    pub(super) fn new(content: Bytes) -> Self {
        Self { hash: hash_of(&content), content, ..Self::default() }
    }
}

#[derive(Debug, Clone)]
pub(super) enum SourceState {
    Present(Rc<SourceFile>),
    Removed,
    /// The source has something under this name that cannot be copied. The text continues a sentence
    /// about the file.
    Unusable(String),
}

/// What is known about an app of the source. The default is that nothing is known.
#[derive(Debug, Clone, Default)]
pub(super) struct SourceApp {
    pub(super) files: BTreeMap<FileId, SourceState>,
    /// Whether the files that are not listed are certainly removed, except in the two kinds of unknown places.
    pub(super) is_complete: bool,
    pub(super) unknown_variants: Rc<BTreeSet<String>>,
    /// Folders whose contents are unknown, each as a variant and the beginning of names.
    pub(super) unknown_folders: Vec<FileId>,
    /// Parts that could not be read.
    pub(super) problems: Vec<String>,
}

impl SourceApp {
    /// Returns an app that certainly has no files.
    pub(super) fn empty() -> Self {
        Self { is_complete: true, ..Self::default() }
    }

    /// Returns `None` if the state of the file is unknown.
    pub(super) fn state(&self, id: &FileId) -> Option<&SourceState> {
        let contains_it =
            |folder: &FileId| folder.variant == id.variant && id.name.starts_with(&folder.name);
        let is_removed = self.is_complete
            && !self.unknown_variants.contains(&id.variant)
            && !self.unknown_folders.iter().any(contains_it);
        self.files.get(id).or(is_removed.then_some(&SourceState::Removed))
    }
}

/// A file in a cluster. The default is one that has never existed. A hash of `None` always stands
/// for a deletion.
#[derive(Debug, Clone, Default)]
pub(super) struct StoredFile {
    /// The current release, or 0 if the file is deleted.
    pub(super) release: u64,
    pub(super) hash: Option<ContentHash>,
    pub(super) is_secret: bool,
    pub(super) attributes: FileAttributes,
    /// The newest release that a sync has made.
    pub(super) copy: Option<CopiedRelease>,
    /// Only in an app that needs approvals.
    pub(super) draft: Option<StoredDraft>,
}

#[derive(Debug, Clone)]
pub(super) struct CopiedRelease {
    pub(super) mark: SyncMark,
    pub(super) hash: Option<ContentHash>,
    pub(super) comment: String,
    /// Index of the log entry.
    pub(super) index: u64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct StoredDraft {
    pub(super) revision: u64,
    /// Whether only this sync has saved it. If not, the further fields are empty.
    pub(super) is_own: bool,
    pub(super) comment: String,
    pub(super) base: u64,
    pub(super) hash: Option<ContentHash>,
    pub(super) is_secret: bool,
}

/// An app in this cluster.
#[derive(Debug, Clone, Default)]
pub(super) struct StoredApp {
    /// The error says why a file cannot be read.
    pub(super) files: BTreeMap<FileId, Result<StoredFile, String>>,
    pub(super) needs_approvals: bool,
}
