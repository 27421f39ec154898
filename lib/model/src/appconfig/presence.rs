//! Reports and lists that say when each client was at its agent. With these times, the leader tells a
//! client that has moved from several programs that describe themselves alike.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::delivery::ListedClient;
use super::grey::AppClient;
use super::limits::{REPORT_FILES_MAX, REPORT_LIFETIME};
use super::reply::SubscriberList;
use super::request::{FileSubscriber, SubscribedFile};
use crate::hash::short_hash;
use crate::id::{LogIndex, Name};
use crate::row::AppFileIdV1;

/// Name of the gossip tag of an agent that has clients of files, and cannot report them.
pub const UNLISTED_TAG: &str = "unlisted";

/// The clients of one agent, in all namespaces. A report replaces the previous one of the same run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PresenceReport {
    /// Name of the agent's node.
    pub node: Name,
    /// Differs after each start of the agent.
    pub run: u64,
    /// The clients. Their [`ReportedFile::rows`] are at most [`REPORT_FILES_MAX`] in all.
    pub clients: Vec<PresentClient>,
    /// The files whose clients are missing because of a limit.
    pub left_out: LeftOutFiles,
    /// Whether a limit has left out reads.
    pub lacks_reads: bool,
}

/// The files that a report leaves out.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LeftOutFiles {
    /// Those with these values of [`LeftOutFiles::hash`].
    Hashes(Vec<u64>),
    /// Too many to name, so any file may be among them.
    Any,
}

/// The programs with one description in a [`PresenceReport`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PresentClient {
    /// The description.
    pub client: AppClient,
    /// See [`AppClient::loopback`].
    pub loopback: Option<IpAddr>,
    /// A label that the client sends only with its reads.
    pub read_label: Option<(Name, Name)>,
    /// Protocol of the client, such as `http`.
    pub protocol: Name,
    /// Namespace of the files.
    pub namespace: Name,
    /// Why a template has not installed its file; empty if it has, and for other clients.
    pub error: Name,
    /// The files that it follows or has read.
    pub files: Vec<ReportedFile>,
}

/// What an agent knows about a client and one file.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReportedFile {
    /// The file with the client's release.
    pub held: SubscribedFile,
    /// Milliseconds since the client has read that release, if it reads in requests of their own. These
    /// can go to another agent than its polls.
    pub read_age_ms: Option<u64>,
    /// Index of the last change of which the client says that it was notified; 0 if it does not say.
    pub notified: LogIndex,
    /// One entry for each program. None if the client has only read here.
    pub stays: Vec<ClientStay>,
}

/// A time in which one program has waited for changes at one agent, without a noticeable pause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ClientStay {
    /// Milliseconds since its beginning.
    pub age_ms: u64,
    /// Milliseconds since its end; 0 while it lasts.
    pub end_age_ms: u64,
    /// Whether and how it has ended.
    pub state: StayState,
}

/// Says whether and how a [`ClientStay`] has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum StayState {
    /// A request or a connection of the program is open.
    Waiting,
    /// Its poll was answered. The next one can go to any agent.
    Answered,
    /// It has hung up.
    HungUp,
}

/// The clients of a file, each program once.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PresenceList {
    /// The clients, ordered by the nodes of their agents.
    pub clients: Vec<(ListedClient, Option<ClientDoubt>)>,
    /// The first few reasons why clients may be missing.
    pub gaps: Vec<ListGap>,
}

/// Reasons why an entry of a [`PresenceList`] may not stand for exactly one program.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientDoubt {
    /// The client has probably moved, but its former agent has not yet said that it has gone.
    Several,
    /// Its next poll is late.
    Ended,
}

/// Reasons why a [`PresenceList`] may lack clients. A name is that of an agent's node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListGap {
    /// Not all agents have repeated their reports since the election.
    NewLeader,
    /// The file has more clients than a list can have.
    TooLong,
    /// The agent has left the file out of its report.
    LeftOut(Name),
    /// The leader has no room for the agent's report.
    LeaderFull(Name),
    /// The agent says in gossip that it cannot report.
    CannotReport(Name),
    /// The agent has stopped, and not all of its clients have turned up again.
    Stopped(Name),
}

impl Default for LeftOutFiles {
    fn default() -> Self {
        Self::Hashes(Vec::new())
    }
}

impl LeftOutFiles {
    /// Maximum number of hashes.
    pub const HASHES_MAX: usize = 50_000;

    /// Names the files with these hashes, unless they are too many.
    pub fn new(mut hashes: Vec<u64>) -> Self {
        hashes.sort_unstable();
        hashes.dedup();
        if hashes.len() > Self::HASHES_MAX { Self::Any } else { Self::Hashes(hashes) }
    }

    /// Returns the number that stands for a file. It must never change.
    pub fn hash(namespace: &str, file: &AppFileIdV1) -> u64 {
        let parts = [namespace, &file.app, &file.variant, &file.name];
        short_hash(Sha256::new_with_prefix(parts.join("/")))
    }

    /// Whether no file is left out.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether the file with this hash is left out.
    pub fn contains(&self, hash: u64) -> bool {
        match self {
            Self::Hashes(hashes) => hashes.binary_search(&hash).is_ok(),
            Self::Any => true,
        }
    }
}

impl PresenceReport {
    /// Returns the number that counts against [`REPORT_FILES_MAX`].
    pub fn rows(&self) -> usize {
        self.clients.iter().flat_map(|client| &client.files).map(ReportedFile::rows).sum()
    }
}

impl ReportedFile {
    /// Returns the number that counts against [`REPORT_FILES_MAX`].
    pub fn rows(&self) -> usize {
        self.stays.len().max(1)
    }
}

impl PresentClient {
    /// Describes one of the programs with these files.
    pub fn subscriber(&self, files: Vec<SubscribedFile>) -> FileSubscriber {
        let mut client = AppClient { loopback: self.loopback, ..self.client.clone() };
        client.labels.extend(self.read_label.clone());

        let protocol = Name::clone(&self.protocol);
        FileSubscriber { client, protocol, namespace: Name::clone(&self.namespace), files }
    }
}

impl ClientDoubt {
    /// Returns the name in the HTTP API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Several => "several",
            Self::Ended => "ended",
        }
    }
}

impl fmt::Display for ListGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = REPORT_LIFETIME.as_secs();
        match self {
            Self::NewLeader => write!(f, "the agents get {seconds} s to report after an election"),
            Self::TooLong => write!(f, "the file has more clients than a list can have"),
            Self::LeftOut(node) => write!(
                f,
                "the agent {node} has left this file out, because it can report at most \
                 {REPORT_FILES_MAX} subscriptions"
            ),
            Self::LeaderFull(node) => write!(f, "the leader has no room for the report of {node}"),
            Self::CannotReport(node) => {
                write!(f, "the agent {node} cannot report its clients; see muster doctor")
            }
            Self::Stopped(node) => {
                write!(f, "the agent {node} has stopped, and its clients get {seconds} s to move")
            }
        }
    }
}

impl From<PresenceList> for SubscriberList {
    fn from(PresenceList { clients, gaps }: PresenceList) -> Self {
        let subscribers = clients.into_iter().map(|(client, _)| client.subscriber).collect();
        Self { subscribers, complete: gaps.is_empty() }
    }
}
