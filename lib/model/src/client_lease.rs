//! Client leases: the command, requests and limits.
//!
//! etcd's clients grant their leases here. Leases of instances are created with their first
//! instance (see [`crate::instance`]). Renewals write no log entry: only the leader has the timers.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::id::{AclId, LogIndex};
use crate::row::{ClientKindV1, ClientLeaseV1, InstanceKeyV1, LeaseKeyV1};
use crate::rpc::{Body, Op};

/// The TTLs that a lease can have, in milliseconds. The highest is etcd's.
pub const TTL_MS: RangeInclusive<u64> = 1_000..=9_000_000_000_000;

/// Maximum number of leases of one kind in a namespace.
pub const LEASES_MAX: usize = 1_000_000;

/// Maximum number of leases in one [`LeaseOp::Renew`] or [`LeaseOp::Disconnect`].
pub const RENEWALS_MAX: usize = 8_192;

/// Maximum number of leases in one [`LeaseReply::Leases`].
pub const PAGE_LEASES_MAX: u32 = 10_000;

/// Time in which a running client registers again after its connection has closed, also if a load balancer
/// must restart or a leader must be elected first.
pub const RECONNECT_GRACE: Duration = Duration::from_secs(10);

/// Clients are many if they are at least [`MANY_MIN`], and more than this percentage of all.
const MANY_PERCENT: usize = 15;
const MANY_MIN: usize = 5;

/// Whether `some` of `all` clients are many, so that a shared fault explains their silence better than crashes do.
pub fn are_many(some: usize, all: usize) -> bool {
    some >= MANY_MIN && some * 100 > all * MANY_PERCENT
}

/// Like [`are_many`], but also true for all clients if they are at least two.
pub fn are_many_or_all(some: usize, all: usize) -> bool {
    are_many(some, all) || some >= all.max(2)
}

/// Body of [`Command::ClientLeaseV1`](crate::command::Command::ClientLeaseV1).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientLeaseCommandV1 {
    /// Create a lease of etcd. The outcome is false if it exists already.
    Grant {
        /// Id of the lease.
        id: u64,
        /// See [`ClientLeaseV1::ttl_ms`].
        ttl_ms: u64,
        /// See [`ClientLeaseV1::owner`].
        owner: Option<AclId>,
    },
    /// End a lease with its keys or instances. The outcome is false if it does not exist.
    Revoke(LeaseKeyV1),
    /// Make each lease overdue, or end it if it is overdue or has no grace. Skips a lease with
    /// another modify index, which was stored again after its timer ran out.
    Expire(Vec<(LeaseKeyV1, LogIndex)>),
    /// Store these leases again as not overdue, if they exist.
    Revive(Vec<LeaseKeyV1>),
    /// Say in the checks of their instances that the leader keeps these leases beyond their time. Skips
    /// a lease with another modify index. Storing a lease again removes the mark.
    MarkKept(Vec<(LeaseKeyV1, LogIndex)>),
}

/// Body of [`Op::ClientLease`]. The leader answers all of these. The index of each reply is the
/// revision of the namespace's keys.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LeaseOp {
    /// Creates a lease of etcd. Needs `key:write` for some key. Returns [`LeaseReply::Granted`].
    Grant {
        /// The id; with `None`, the leader chooses a positive one.
        id: Option<u64>,
        /// Time to live, within [`TTL_MS`].
        ttl_ms: u64,
    },
    /// Ends a lease. Needs the permission to write all that belongs to it. Returns
    /// [`LeaseReply::Revoked`].
    Revoke(LeaseKeyV1),
    /// Restarts the timers of at most [`RENEWALS_MAX`] leases. Each needs its owner's token, or the
    /// permission to revoke it. Returns [`LeaseReply::Renewed`].
    Renew(ClientKindV1, Vec<u64>),
    /// Reads one lease. Returns [`LeaseReply::Lease`].
    Inspect {
        /// The lease.
        key: LeaseKeyV1,
        /// Whether to list what belongs to it, which needs the permission to read all of that.
        with_attached: bool,
    },
    /// Lists leases by kind and id. Needs `operator:read`, or for etcd's leases `key:read` for some
    /// key. Returns [`LeaseReply::Leases`].
    List {
        /// Selects one kind.
        kind: Option<ClientKindV1>,
        /// The last lease of the previous page.
        after: Option<LeaseKeyV1>,
        /// Maximum number of leases, up to [`PAGE_LEASES_MAX`]. A shorter page is the last one.
        limit: u32,
    },
    /// Says that the clients of leases with instances have lost their connections. Needs the permissions
    /// of [`LeaseOp::Renew`]. Returns [`LeaseReply::Disconnected`].
    Disconnect(ClientKindV1, Vec<LeaseDisconnect>),
}

/// A lease whose connection has closed. It can no longer be renewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LeaseDisconnect {
    /// Id of the lease.
    pub id: u64,
    /// The time that it has left, in milliseconds.
    pub grace_ms: u64,
}

/// Content of [`Body::ClientLease`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseReply {
    /// The id of the new lease. `None` if a lease with the chosen id exists already.
    Granted(Option<u64>),
    /// Whether the lease existed.
    Revoked(bool),
    /// The result for each id of the request.
    Renewed(Vec<RenewalResult>),
    /// `None` if the lease does not exist.
    Lease(Option<LeaseStatus>),
    /// A page of leases, without what belongs to them.
    Leases(Vec<LeaseStatus>),
    /// For each lease of the request, whether it exists and the token may renew it.
    Disconnected(Vec<bool>),
}

/// The result of renewing one lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RenewalResult {
    /// The lease lasts for at least its TTL from now, which has this many milliseconds.
    Renewed(u64),
    /// The lease does not exist.
    Unknown,
    /// The token may not renew the lease.
    Denied,
}

/// A lease as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseStatus {
    /// The lease.
    pub row: Arc<ClientLeaseV1>,
    /// Milliseconds until it is overdue or ends; less than its TTL unless the leader is new.
    pub remaining_ms: u64,
    /// Its keys or the paths of its znodes in order, if the request asked for them.
    pub keys: Vec<Bytes>,
    /// Its instances, if the request asked for them.
    pub instances: Vec<InstanceKeyV1>,
}

impl LeaseOp {
    /// Whether the operation changes a lease or its timer.
    pub fn is_write(&self) -> bool {
        !matches!(self, Self::Inspect { .. } | Self::List { .. })
    }
}

impl From<LeaseOp> for Op {
    fn from(op: LeaseOp) -> Self {
        Op::ClientLease(Box::new(op))
    }
}

impl From<LeaseReply> for Body {
    fn from(reply: LeaseReply) -> Self {
        Body::ClientLease(Box::new(reply))
    }
}
