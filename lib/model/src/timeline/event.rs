//! The events of the timeline. They are part of snapshots, so released types never change.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::CauseV1;
use crate::catalog::protection::is_maintenance_check;
use crate::row::{CheckV1, Status};
use crate::{LogIndex, Name};

/// The health of a check, or the worst one among the checks of an instance and its node.
#[expect(missing_docs, reason = "the statuses of checks have the same names")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum HealthV1 {
    Passing,
    Warning,
    Critical,
    /// Taken out by an operator or by its client.
    Maintenance,
}

impl HealthV1 {
    /// All values, in the order of their numbers.
    pub const ALL: [Self; 4] = [Self::Passing, Self::Warning, Self::Critical, Self::Maintenance];

    /// Returns the worst health of these checks. Without any, it is passing.
    pub fn of<'a>(checks: impl IntoIterator<Item = &'a CheckV1>) -> Self {
        let of_check = |check: &CheckV1| match check.status {
            Status::Passing => Self::Passing,
            Status::Warning => Self::Warning,
            Status::Critical if is_maintenance_check(&check.id) => Self::Maintenance,
            Status::Critical => Self::Critical,
        };
        checks.into_iter().map(of_check).max().unwrap_or(Self::Passing)
    }

    /// Whether DNS returns such an instance by default.
    pub fn is_healthy(self) -> bool {
        self <= Self::Warning
    }

    /// Returns the name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
            Self::Maintenance => "maintenance",
        }
    }
}

/// What has happened.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventKindV1 {
    /// An instance is new, or has another address. The detail is its address, and this is its port.
    Registered(u16),
    /// An instance was removed.
    Deregistered(CauseV1),
    /// A check has this status now. Unless it passes, the detail is its output.
    Check(Status),
    /// A check that did not pass was removed.
    CheckRemoved,
    /// The detail is the reason.
    DrainBegan,
    /// Maintenance mode has ended.
    DrainEnded,
    /// The agent of a node has joined the cluster.
    NodeJoined,
    /// The agent of a node does not answer.
    NodeFailed,
    /// It answers again.
    NodeReturned,
    /// A node was removed.
    NodeRemoved(CauseV1),
    /// A session has ended while it held locks. The detail is the name of the session.
    LockLost {
        /// The first key.
        key: Bytes,
        /// The number of its other keys.
        others: u32,
        /// Why the session has ended.
        cause: CauseV1,
    },
    /// A snapshot has replaced the catalog.
    Restored,
}

impl EventKindV1 {
    /// Returns the name in JSON.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Registered(_) => "registered",
            Self::Deregistered(_) => "deregistered",
            Self::Check(_) => "check",
            Self::CheckRemoved => "check-removed",
            Self::DrainBegan => "drain-began",
            Self::DrainEnded => "drain-ended",
            Self::NodeJoined => "node-joined",
            Self::NodeFailed => "node-failed",
            Self::NodeReturned => "node-returned",
            Self::NodeRemoved(_) => "node-removed",
            Self::LockLost { .. } => "lock-lost",
            Self::Restored => "restored",
        }
    }

    /// Returns the cause of a removal or of a lost lock.
    pub fn cause(&self) -> Option<CauseV1> {
        match self {
            Self::Deregistered(cause) | Self::NodeRemoved(cause) | Self::LockLost { cause, .. } => {
                Some(*cause)
            }
            _ => None,
        }
    }
}

/// One event. An event of a node is repeated for each instance on it, so that the events of a service have
/// every change of its health.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimelineEventV1 {
    /// Index of the log entry.
    pub index: LogIndex,
    /// The leader's clock in Unix milliseconds.
    pub wall_ms: u64,
    /// What has happened.
    pub kind: EventKindV1,
    /// `None` for a restore.
    pub node: Option<Name>,
    /// The name of the service, and the id of the instance. `None` for the event of a node itself.
    pub instance: Option<(Name, Name)>,
    /// Whether the event has happened to the node, and not only to this instance.
    pub is_of_node: bool,
    /// Whether the node's agent has written it.
    pub is_from_agent: bool,
    /// The health of the instance or the node before the event. `None` if it did not exist.
    pub before: Option<HealthV1>,
    /// The same after it.
    pub after: Option<HealthV1>,
    /// The name of the check, or else its id.
    pub check: Option<Name>,
    /// The beginning of a text that depends on the kind.
    pub detail: Option<Name>,
    /// The accessor id of the token that has asked for a removal or a drain.
    pub accessor: Option<Name>,
}

impl TimelineEventV1 {
    /// Describes the event in one line.
    pub fn text(&self) -> String {
        let words = self.detail.iter().flat_map(|detail| detail.split_whitespace());
        let detail = words.collect::<Vec<_>>().join(" ");
        let with_detail = |text: &str| match detail.is_empty() {
            true => text.to_owned(),
            false => format!("{text}: {detail}"),
        };
        let owner = if self.is_of_node { "node " } else { "" };
        let check = self.check.as_deref().unwrap_or_default();

        let (text, implied) = match &self.kind {
            EventKindV1::Registered(port) => (self.registration(*port), Some(HealthV1::Passing)),
            EventKindV1::Deregistered(cause) => (format!("deregistered: {}", cause.text()), None),
            EventKindV1::Check(status) => {
                let health = HealthV1::of([&CheckV1 { status: *status, ..CheckV1::default() }]);
                (format!("{} ({owner}check: {check})", with_detail(status.as_str())), Some(health))
            }
            EventKindV1::CheckRemoved => {
                (format!("failing {owner}check removed: {check}"), Some(HealthV1::Passing))
            }
            EventKindV1::DrainBegan => (with_detail(&format!("{owner}maintenance")), None),
            EventKindV1::DrainEnded => {
                (format!("{owner}maintenance ended"), Some(HealthV1::Passing))
            }
            EventKindV1::NodeJoined => ("node joined".to_owned(), None),
            EventKindV1::NodeFailed => ("node failed: its agent does not answer".to_owned(), None),
            EventKindV1::NodeReturned => ("node is back".to_owned(), Some(HealthV1::Passing)),
            EventKindV1::NodeRemoved(cause) => (format!("node removed: {}", cause.text()), None),
            EventKindV1::LockLost { key, others, cause } => {
                let key = String::from_utf8_lossy(key);
                let more = if *others > 0 { format!(" and {others} more") } else { String::new() };
                let name = if detail.is_empty() { String::new() } else { format!(" \"{detail}\"") };
                (format!("lock lost: {key}{more}; the session{name} ended: {}", cause.text()), None)
            }
            EventKindV1::Restored => ("a snapshot was restored".to_owned(), None),
        };

        // Another check may keep the instance out of use.
        match implied.zip(self.after).filter(|(implied, after)| after > implied) {
            Some((_, after)) => format!("{text}; status: {}", after.name()),
            None => text,
        }
    }

    fn registration(&self, port: u16) -> String {
        let verb = if self.before.is_some() { "moved" } else { "registered" };
        match (self.detail.as_deref(), port) {
            (None, 0) => verb.to_owned(),
            (None, port) => format!("{verb}: port {port}"),
            (Some(address), 0) => format!("{verb}: {address}"),
            (Some(address), port) => format!("{verb}: {address} port {port}"),
        }
    }
}
