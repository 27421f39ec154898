//! Reads of the timeline.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{HealthV1, TimelineEventV1};
use crate::Name;
use crate::rpc::Op;

/// Body of [`Op::Timeline`]. Without a service and a node, it reads the whole namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TimelineRead {
    /// Only the events of this service.
    pub service: Option<Name>,
    /// Only the events on this node.
    pub node: Option<Name>,
    /// Leaves out earlier events; in Unix milliseconds.
    pub since_ms: u64,
    /// Leaves out later events.
    pub until_ms: Option<u64>,
    /// Number of the newest events to return, at most [`TimelineRead::LIMIT_MAX`]. For 0, see
    /// [`TimelineRead::gaps`].
    pub limit: u32,
}

impl TimelineRead {
    /// Maximum number of events in a reply.
    pub const LIMIT_MAX: u32 = 5_000;

    /// Returns the read of a namespace's [gaps](TimelineGap). A server of 0.6.0, whose timeline has none,
    /// replies with an empty [`Timeline`].
    pub fn gaps() -> Self {
        Self { limit: 0, ..Self::default() }
    }
}

impl From<TimelineRead> for Op {
    fn from(read: TimelineRead) -> Self {
        Op::Timeline(Box::new(read))
    }
}

/// The reply to a [`TimelineRead`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    /// Oldest first.
    pub entries: Vec<TimelineEntry>,
    /// Whether the limit has cut off older events.
    pub has_more: bool,
    /// Whether events were left out, because the token may not read them.
    pub is_filtered: bool,
    /// The time in Unix milliseconds from which the service has all its events. Without a service, it is that
    /// of the namespace, except for its [gaps](TimelineGap).
    pub kept_since_ms: u64,
    /// For a service, the number of its healthy instances before the first entry. Without entries, it is
    /// the number throughout the time that was asked for.
    pub healthy_before: Option<u32>,
}

/// A service that has had so many events that it has lost more of them than the rest of its namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimelineGap {
    /// Name of the service.
    pub service: Name,
    /// Whether the name is a prefix in lower case, which stands for several services.
    pub is_prefix: bool,
    /// The time from which it has all its events, in Unix milliseconds.
    pub kept_since_ms: u64,
}

impl TimelineGap {
    /// Maximum number of gaps in a reply.
    pub const LISTED_MAX: usize = 100;
}

/// An event, with what the server has added for the reader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimelineEntry {
    /// The event.
    pub event: Arc<TimelineEventV1>,
    /// For a service, the number of its healthy instances after the event's log entry, as far as the token
    /// may read them. `None` before a restore.
    pub healthy: Option<u32>,
    /// The user or the description of the event's token, or else its accessor id. Needs `acl:read`.
    pub by: Option<Name>,
}

/// The numbers of the instances of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceCounts {
    /// Name of the namespace.
    pub namespace: Name,
    /// Name of the service.
    pub service: Name,
    /// In the order of [`HealthV1::ALL`].
    pub by_health: [u32; HealthV1::ALL.len()],
}

impl ServiceCounts {
    /// Returns the numbers of the healthy instances, and of all.
    pub fn healthy_and_all(&self) -> (u32, u32) {
        let [passing, warning, critical, maintenance] = self.by_health;
        (passing + warning, passing + warning + critical + maintenance)
    }
}
