//! The instances that a datacenter borrows from another one, and the reads for them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::Name;
use crate::instance::{CatalogInstance, InstanceRead};
use crate::row::NameMap;
use crate::rpc::{Instance, Op, RpcError};

/// Key in the metadata of a borrowed instance. Its value is the datacenter of the instance.
pub const DATACENTER_KEY: &str = "muster-datacenter";

/// Returns the datacenter of a borrowed instance.
pub fn borrowed_from(instance: &Instance) -> Option<&Name> {
    instance.service.meta.as_ref()?.get(DATACENTER_KEY)
}

/// Marks an instance as borrowed from a datacenter.
pub fn mark_borrowed(instance: &mut Instance, datacenter: &Name) {
    let meta = Arc::make_mut(&mut instance.service).meta.get_or_insert_default();
    meta.insert(DATACENTER_KEY.into(), Name::clone(datacenter));
}

/// Returns the error for a caller that has no instances because a datacenter has refused its token.
pub fn refusal(datacenter: &str, reason: &str) -> RpcError {
    RpcError::Forbidden(format!(
        "Permission denied: failover to {datacenter} was refused: {reason}"
    ))
}

/// An agent's read of a service in the datacenter that its request names. The first server answers it from a
/// read that it shares among all agents. It waits while its index equals that of the request.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RemoteRead {
    /// Name of the service.
    pub service: Name,
    /// Whether the mesh-capable instances are meant.
    pub connect: bool,
    /// Whether the service may well not exist there. The server then looks at the names of the services
    /// first, so that a mistyped name causes no read of its own.
    pub may_be_missing: bool,
}

/// The reply to a [`RemoteRead`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteService {
    /// Whether the datacenter can take calls.
    pub state: TargetState,
    /// The instances that the token may read, in any health. For a silent datacenter, they are the last
    /// known ones. `None` if they are not known.
    pub instances: Option<Vec<CatalogInstance>>,
}

/// The state of another datacenter as a target of calls.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TargetState {
    /// It answers, with or without a leader.
    Open,
    /// It answers, but an operator has drained it.
    Drained,
    /// It is dead or cut off.
    Silent,
    /// There is no such datacenter.
    Unknown,
    /// It does not show the service to the token, for this reason.
    Refused(Name),
}

impl TargetState {
    /// Returns the word for the state in responses.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Drained => "drained",
            Self::Silent => "silent",
            Self::Unknown => "unknown",
            Self::Refused(_) => "refused",
        }
    }
}

/// What one server reads of another datacenter for a failover.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CatalogPart {
    /// The names of all services.
    Names,
    /// The instances of a service.
    Instances(Name),
    /// The mesh-capable instances of a service.
    MeshInstances(Name),
}

impl CatalogPart {
    /// Returns the read that a client would send for it.
    pub fn op(&self) -> Op {
        match self {
            Self::Names => InstanceRead::ServiceNames.into(),
            Self::Instances(service) => InstanceRead::Service(Name::clone(service)).into(),
            Self::MeshInstances(service) => Op::HealthService {
                service: Name::clone(service),
                tags: Vec::new(),
                meta: NameMap::new(),
                connect: true,
            },
        }
    }
}

/// The settings that two datacenters must share, so that one can apply the other's access control.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AclDomain {
    /// Name of the primary datacenter, in lower case.
    pub primary: Name,
    /// Whether the default policy is `allow`.
    pub default_allow: bool,
}
