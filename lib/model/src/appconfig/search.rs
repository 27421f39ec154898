//! The search over the services and files of a namespace: its request, results and limits.

use serde::{Deserialize, Serialize};

use crate::id::Name;
use crate::row::AppFileIdV1;

/// Body of [`AppOp::Search`](super::AppOp::Search). Upper and lower case count as the same.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SearchQuery {
    /// A name must have all words of this text, and a line of a file the whole text. An empty text
    /// matches all names.
    pub text: Name,
    /// Whether to search the names of services and the addresses of their instances.
    pub services: bool,
    /// Whether to search files.
    pub files: bool,
    /// Selects the files with this label; empty for all.
    pub label: Name,
    /// Whether to select only public files.
    pub only_public: bool,
    /// Maximum number of services, and of files.
    pub limit: u32,
}

impl SearchQuery {
    /// Maximum size of the text, and of the label, in bytes.
    pub const TEXT_BYTES_MAX: usize = 256;
    /// Highest value of `limit`.
    pub const RESULTS_MAX: u32 = 1_000;

    /// Checks the limits.
    pub fn validate(&self) -> Result<(), String> {
        let is_wrong =
            |text: &str| text.len() > Self::TEXT_BYTES_MAX || text.contains(['\n', '\r']);
        if is_wrong(&self.text) || is_wrong(&self.label) {
            return Err(format!("search for one line of at most {} bytes", Self::TEXT_BYTES_MAX));
        }
        if !(1..=Self::RESULTS_MAX).contains(&self.limit) {
            return Err(format!("the limit must be from 1 to {}", Self::RESULTS_MAX));
        }
        Ok(())
    }
}

/// The results of a search.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SearchResults {
    /// Services, ordered by name.
    pub services: Vec<ServiceMatch>,
    /// First the files whose names match, and then those whose contents do.
    pub files: Vec<FileMatch>,
    /// Whether more services or files match than the limit allows.
    pub truncated: bool,
    /// Whether the server's time for a search ended before it had seen everything.
    pub timed_out: bool,
}

/// A service whose name matches, or the address of an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceMatch {
    /// Name of the service.
    pub name: Name,
    /// The first instances whose addresses match. One more than [`Self::INSTANCES_SHOWN`] means that
    /// the list is incomplete.
    pub instances: Vec<InstanceMatch>,
}

impl ServiceMatch {
    /// Maximum number of instances that a client gets for a service.
    pub const INSTANCES_SHOWN: usize = 5;
}

/// An instance whose address matches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceMatch {
    /// Name of its node.
    pub node: Name,
    /// Id of the instance on that node.
    pub id: Name,
    /// Its host, followed by its port if it has one.
    pub address: String,
}

/// A file that matches.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileMatch {
    /// Identity of the file.
    pub id: AppFileIdV1,
    /// Whether the file is public.
    pub public: bool,
    /// Whether the file is secret, so that its content was not searched.
    pub secret: bool,
    /// The labels of the file.
    pub labels: Vec<String>,
    /// The first lines of the current release that match. One more than [`Self::LINES_SHOWN`] means
    /// that the list is incomplete.
    pub lines: Vec<LineMatch>,
}

impl FileMatch {
    /// Maximum number of lines that a client gets for a file.
    pub const LINES_SHOWN: usize = 3;
}

/// A line that matches. The parts around the match are shortened.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineMatch {
    /// Number of the line, from 1.
    pub number: u64,
    /// The text before the match.
    pub before: String,
    /// The match, as the file spells it.
    pub matched: String,
    /// The text after the match.
    pub after: String,
}
