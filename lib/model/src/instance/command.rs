//! The command that registers, changes and removes instances.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::names::{is_node_of, nacos_service, node_name};
use crate::catalog::protection::HealthyThreshold;
use crate::client_lease::TTL_MS;
use crate::id::{AclId, Name};
use crate::row::{
    ClientKindV1, InstanceKeyV1, InstanceStatusV1, InstanceWeightV1, NameMap, ServiceSettingsV1,
};

/// Maximum number of changes in one request.
pub const CHANGES_MAX: usize = 1_024;

/// Maximum number of instances in one registration.
pub const REGISTERED_AT_ONCE_MAX: usize = 20_000;

/// Maximum of [`metadata_bytes`] for the client's metadata, and for the operator's. Applying
/// commands depends on this number.
pub const METADATA_BYTES_MAX: usize = 256 << 10;

/// Maximum size of a protocol's record, in bytes.
pub const RECORD_BYTES_MAX: usize = 256 << 10;

/// Maximum size of a name, id, address or tag, in bytes.
const NAME_BYTES_MAX: usize = 1_024;

/// Maximum number of tags of an instance, and of edits in one change.
const PARTS_MAX: usize = 64;

/// Body of [`Command::InstancesV1`](crate::command::Command::InstancesV1). Each change is applied
/// or skipped by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceCommandV1 {
    /// The protocol of the client, which can only change its own instances. `None` for an operator,
    /// who can change those of all protocols, but register none.
    pub kind: Option<ClientKindV1>,
    /// The owner of the leases that the changes store.
    pub owner: Option<AclId>,
    /// The changes, in order.
    pub changes: Vec<InstanceChangeV1>,
}

/// A change of instances. It needs `service:write` for the services that it concerns, and repeating
/// it has no further effect. Its result is false if its object does not exist. It fails with
/// [`RpcError::Forbidden`](crate::rpc::RpcError::Forbidden) if another protocol has registered the
/// instance.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum InstanceChangeV1 {
    /// Register instances of one service. If nothing changes, this only renews the lease.
    Register(InstanceRegistrationV1),
    /// Remove an instance.
    Deregister(InstanceKeyV1),
    /// End the lease with this id, and remove its instances.
    EndLease(u64),
    /// Change the details of an instance.
    Edit(InstanceKeyV1, Vec<InstanceEditV1>),
    /// Create or replace the settings of a service.
    PutSettings(ServiceSettingsV1),
    /// Delete the settings of the service with this name.
    DeleteSettings(Name),
    /// Like [`InstanceChangeV1::Edit`], for an instance of Nacos that need not exist. It gets the
    /// override if it registers within a minute. Needs state version 10.
    PrepareOverride(InstanceKeyV1, Vec<InstanceEditV1>),
}

/// Body of [`InstanceChangeV1::Register`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InstanceRegistrationV1 {
    /// Name of the service in the catalog.
    pub service: Name,
    /// The lease, which is created if it is missing. The instances **replace** all that it has of
    /// this service, so an empty list removes these. Instances of other leases move to this one.
    /// With `None`, the instances stay until they are deregistered, and replace no others. A session of
    /// ZooKeeper must exist and keeps its TTL, and its instances replace no others either.
    pub lease: Option<InstanceLeaseV1>,
    /// The instances.
    pub instances: Vec<NewInstanceV1>,
}

/// The lease of a registration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InstanceLeaseV1 {
    /// A random number for a connection, or else [`lease_id`](super::names::lease_id).
    pub id: u64,
    /// Time without a renewal after which the instances are critical, within [`TTL_MS`].
    pub ttl_ms: u64,
    /// Further time after which they are removed. With 0, they are removed at once.
    pub grace_ms: u64,
}

/// An instance to register. See [`InstanceDetailsV1`](crate::row::InstanceDetailsV1) and
/// [`ServiceV1`](crate::row::ServiceV1) for the fields.
#[expect(missing_docs, reason = "the rows have them")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NewInstanceV1 {
    pub key: InstanceKeyV1,
    pub address: Name,
    pub port: u16,
    pub tags: Vec<Name>,
    pub status: InstanceStatusV1,
    pub weight: InstanceWeightV1,
    pub metadata: NameMap,
    pub record: Bytes,
    pub version: u64,
}

/// A change of the details of an instance. The client's next registration undoes all but those of
/// the override.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum InstanceEditV1 {
    /// Set the client's status.
    Status(InstanceStatusV1),
    /// Add to the client's metadata.
    AddMetadata(NameMap),
    /// Raise the version to at least this number.
    RaiseVersion(u64),
    /// Set or remove the operator's status.
    OverrideStatus(Option<InstanceStatusV1>),
    /// Set or remove the operator's weight.
    OverrideWeight(Option<InstanceWeightV1>),
    /// Add to the operator's metadata.
    AddOverrideMetadata(NameMap),
    /// Remove these keys from the operator's metadata; with `None`, all keys.
    RemoveOverrideMetadata(Option<Vec<Name>>),
}

impl NewInstanceV1 {
    /// Creates an instance that is up and has the weight 1, on the node for its address.
    pub fn new(id: Name, address: Name, port: u16) -> Self {
        Self {
            key: InstanceKeyV1 { node: node_name(&address), id },
            address,
            port,
            tags: Vec::new(),
            status: InstanceStatusV1::Up,
            weight: InstanceWeightV1::ONE,
            metadata: NameMap::new(),
            record: Bytes::new(),
            version: 0,
        }
    }

    fn check(&self) -> Result<(), String> {
        check_name("the id of an instance", &self.key.id)?;
        check_name("the address of an instance", &self.address)?;
        if !is_node_of(&self.key.node, &self.address) {
            return Err("the node of an instance must be the one for its address".to_owned());
        }
        at_most("the number of tags", self.tags.len(), PARTS_MAX)?;
        self.tags.iter().try_for_each(|tag| check_name("a tag", tag))?;
        check_weight(self.weight)?;
        check_metadata(&self.metadata)?;
        at_most("the size of an instance", self.record.len(), RECORD_BYTES_MAX)
    }
}

impl InstanceChangeV1 {
    /// Fails if the change must not be proposed. The error is for the client.
    pub fn check(&self) -> Result<(), String> {
        match self {
            Self::Register(InstanceRegistrationV1 { service, lease, instances }) => {
                check_name("the name of a service", service)?;
                let is_valid = |it: InstanceLeaseV1| {
                    TTL_MS.contains(&it.ttl_ms) && it.grace_ms <= *TTL_MS.end()
                };
                if !lease.is_none_or(is_valid) {
                    return Err("a lease must last for 1 to 9,000,000,000 seconds".to_owned());
                }
                at_most("the number of instances", instances.len(), REGISTERED_AT_ONCE_MAX)?;
                instances.iter().try_for_each(NewInstanceV1::check)
            }
            Self::PrepareOverride(key, _)
                if key.id.len() > NAME_BYTES_MAX || nacos_service(&key.node, &key.id).is_none() =>
            {
                Err("only an instance of Nacos can have an override in advance".to_owned())
            }
            Self::Edit(_, edits) | Self::PrepareOverride(_, edits) => {
                at_most("the number of edits", edits.len(), PARTS_MAX)?;
                edits.iter().try_for_each(|edit| match edit {
                    InstanceEditV1::OverrideWeight(Some(weight)) => check_weight(*weight),
                    InstanceEditV1::AddMetadata(added)
                    | InstanceEditV1::AddOverrideMetadata(added) => check_metadata(added),
                    _ => Ok(()),
                })
            }
            Self::PutSettings(row) => {
                check_name("the name of a service", &row.name)?;
                let text = &row.protection_threshold;
                if !text.is_empty() && (text.len() > 32 || HealthyThreshold::parse(text).is_none())
                {
                    return Err("the protection threshold must be a number from 0 to 1".to_owned());
                }
                at_most("the size of the settings", row.record.len(), RECORD_BYTES_MAX)
            }
            Self::Deregister(_) | Self::EndLease(_) | Self::DeleteSettings(_) => Ok(()),
        }
    }

    /// Whether the change can only make the state smaller.
    pub fn only_removes(&self) -> bool {
        match self {
            Self::Register(registration) => registration.instances.is_empty(),
            Self::Deregister(_) | Self::EndLease(_) | Self::DeleteSettings(_) => true,
            Self::Edit(..) | Self::PutSettings(_) | Self::PrepareOverride(..) => false,
        }
    }
}

/// Returns the size of metadata in bytes. Each pair counts 32 bytes in addition to its texts.
pub fn metadata_bytes(metadata: &NameMap) -> usize {
    metadata.iter().map(|(key, value)| 32 + key.len() + value.len()).sum()
}

fn check_metadata(metadata: &NameMap) -> Result<(), String> {
    at_most("the size of the metadata", metadata_bytes(metadata), METADATA_BYTES_MAX)
}

fn check_weight(weight: InstanceWeightV1) -> Result<(), String> {
    match weight.0 <= InstanceWeightV1::MAX.0 {
        true => Ok(()),
        false => Err("the weight must be between 0 and 65535".to_owned()),
    }
}

fn check_name(what: &str, name: &str) -> Result<(), String> {
    match (1..=NAME_BYTES_MAX).contains(&name.len()) {
        true => Ok(()),
        false => Err(format!("{what} must have 1 to {NAME_BYTES_MAX} bytes, not {}", name.len())),
    }
}

fn at_most(what: &str, found: usize, limit: usize) -> Result<(), String> {
    if found <= limit {
        Ok(())
    } else {
        Err(format!("{what} is {found}, but the limit is {limit}"))
    }
}
