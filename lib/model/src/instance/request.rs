//! Requests about instances, and their replies.

use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{CatalogInstance, InstanceChangeV1, InstanceStatementV1};
use crate::id::{LogIndex, Name};
use crate::row::{ClientKindV1, InstanceKeyV1, LeaseKeyV1, ServiceSettingsV1};
use crate::rpc::{Body, Op, Retired, RpcError};

/// Maximum number of instances in a page, and of keys in [`InstanceRead::Selected`].
pub const PAGE_INSTANCES_MAX: usize = 1_000;

/// Body of [`Op::ClientInstances`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum InstanceOp {
    /// Reads instances of all protocols, as far as the token may
    /// ([`CatalogInstance::is_readable`]). Returns an [`InstanceReply`].
    Read {
        /// The data to read.
        read: InstanceRead,
        /// A server that has not applied this index first catches up with the leader. 0 for reads
        /// through the view.
        not_before: LogIndex,
    },
    /// Makes changes for a client of this protocol, or for an operator. Returns [`Body::Batch`]
    /// with a [`Body::Bool`] or an error for each change.
    Write(Option<ClientKindV1>, Vec<InstanceChangeV1>),
    /// See [`Retired`].
    RetiredWriteFor(Retired),
    /// Like `Write`, for statements, and with the address of the client of each for the audit log. A
    /// statement with an owner and a lease gets [`Body::Registrations`] with its registration, and one
    /// that is outdated gets false.
    State(ClientKindV1, Vec<InstanceStatementV1>, Vec<Option<IpAddr>>),
}

/// A read of instances. All can block.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum InstanceRead {
    /// The instances and the settings of a service. The view follows it, and it survives an outage.
    Service(Name),
    /// The names of all services that have instances or settings. The view follows it, and it
    /// survives an outage.
    ServiceNames,
    /// The instances that follow this one, by node and id; with `None`, the first ones. The view
    /// does not follow it, but stores it for an outage. Its index is that of the whole catalog.
    Page(Option<InstanceKeyV1>),
    /// These instances, if they exist. An empty id selects all instances of its node. Its index is
    /// that of the whole catalog.
    Selected(Vec<InstanceKeyV1>),
    /// The instances of a lease. Its index is that of the whole catalog.
    OfLease(LeaseKeyV1),
    /// The registrations of an owner that others have changed after an index, about
    /// [`PAGE_INSTANCES_MAX`] at most. Returns [`Body::Registrations`], with the index to pass next.
    ChangedFor {
        /// Name of the owner's node.
        owner: Name,
        /// The index up to which the owner has all changes.
        after: LogIndex,
    },
}

/// Content of [`Body::ClientInstances`]. The fields that a read does not name are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceReply {
    /// The instances.
    pub instances: Vec<CatalogInstance>,
    /// For [`InstanceRead::Service`], its settings.
    pub settings: Option<Arc<ServiceSettingsV1>>,
    /// For [`InstanceRead::ServiceNames`], the names in order.
    pub names: Vec<Name>,
    /// For [`InstanceRead::Page`], what to pass for the next page; `None` after the last one. A page
    /// can be empty although more follow.
    pub next: Option<InstanceKeyV1>,
}

impl InstanceRead {
    /// Whether agents keep the last answer for times in which no server can be reached.
    pub fn is_discovery(&self) -> bool {
        matches!(self, Self::Service(_) | Self::ServiceNames | Self::Page(_))
    }

    /// Whether the view keeps the answer current.
    pub fn is_followed(&self) -> bool {
        matches!(self, Self::Service(_) | Self::ServiceNames)
    }

    /// Returns the read that an operation is, if any.
    pub fn of(op: &Op) -> Option<&Self> {
        let Op::ClientInstances(op) = op else { return None };
        let InstanceOp::Read { read, .. } = &**op else { return None };
        Some(read)
    }
}

impl InstanceReply {
    /// Returns the content of the reply to a read.
    pub fn of(body: &Body) -> Result<&Self, RpcError> {
        match body {
            Body::ClientInstances(reply) => Ok(reply),
            _ => Err(RpcError::unexpected_reply()),
        }
    }
}

impl From<InstanceOp> for Op {
    fn from(op: InstanceOp) -> Self {
        Op::ClientInstances(Box::new(op))
    }
}

impl From<InstanceRead> for Op {
    fn from(read: InstanceRead) -> Self {
        InstanceOp::Read { read, not_before: LogIndex::ZERO }.into()
    }
}

impl From<InstanceReply> for Body {
    fn from(reply: InstanceReply) -> Self {
        Body::ClientInstances(Box::new(reply))
    }
}
