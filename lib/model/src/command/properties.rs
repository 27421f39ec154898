//! The properties of a command that the leader needs before it proposes it. The matches have no
//! wildcards, so a new command does not compile until it states its properties.
#![deny(clippy::wildcard_enum_match_arm)]

use super::{
    CatalogWriteV1, Command, ConfigEntryCommandV1, KvCommandV1, LeaseCommandV1, NamespaceCommandV1,
    NodeWriteV1, PreparedQueryCommandV1, RegisterV1, STATE_VERSION_MIN,
};
use crate::appconfig::AppCommandV1;
use crate::client_lease::ClientLeaseCommandV1;
use crate::instance::{InstanceChangeV1, InstanceStatementV1};
use crate::range::{RangeStepV1, RangeTxnV1};
use crate::traffic::TrafficCommandV1;
use crate::txn::{CatalogVerbV1, KvVerbV1, TxnOpV1};
use crate::undo::UndoCommandV1;
use crate::znode::{ZnodeCommandV1, ZnodeStepV1};

/// State version of the commands that the previous release has. A new command states a higher one.
const RELEASED: u32 = STATE_VERSION_MIN;

/// Estimated size in bytes of the small fields of a command. The same estimate is used for each
/// operation, service or check in the command.
const SMALL_FIELDS_BYTES: usize = 256;

/// The properties of a [`Command`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommandProperties {
    /// Name of the command for logs and diagnostic output.
    pub name: &'static str,
    /// Lowest state version at which the log may contain the command. All servers must support that
    /// version, because a server that reads an unknown command has to stop.
    pub state_version: u32,
    /// Estimated size in bytes: keys, values and check outputs, and a fixed amount for the rest.
    pub bytes: usize,
    /// Decides whether a server with little disk space accepts the command.
    pub growth: DataGrowth,
}

/// How a command makes the state grow. Servers that run out of disk space refuse the highest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataGrowth {
    /// The command removes data, or operators and the cluster itself depend on it. Never refused.
    Negligible,
    /// The command adds to the catalog, which discovery depends on.
    Catalog,
    /// The command adds other data of clients.
    ClientData,
}

/// The bytes that a command carries in addition to its small fields, and what it adds to the state.
type Payload = (usize, DataGrowth);

const NO_PAYLOAD: Payload = (0, DataGrowth::Negligible);

impl Command {
    /// Returns the properties of this command.
    pub fn properties(&self) -> CommandProperties {
        use DataGrowth::{ClientData, Negligible};
        let (name, state_version, (carried, growth)) = match self {
            Command::RegisterV1(register) => ("register", RELEASED, register.payload()),
            Command::DeregisterV1(_) => ("deregister", RELEASED, NO_PAYLOAD),
            Command::KvV1(write) => ("kv", RELEASED, write.payload()),
            Command::EtcdAuthV1(_) => ("etcd's users", RELEASED, NO_PAYLOAD),
            Command::SessionCreateV1(_) => ("session create", RELEASED, (0, ClientData)),
            Command::MarkedSessionCreateV1(_) => ("marked session create", 14, (0, ClientData)),
            Command::SessionDestroyV1(_) => ("session destroy", RELEASED, NO_PAYLOAD),
            Command::TombstoneReapV1(_) => ("tombstone reap", RELEASED, NO_PAYLOAD),
            Command::TickV1 => ("tick", RELEASED, NO_PAYLOAD),
            Command::RemoveExpiredV1 => ("removal of expired rows", RELEASED, NO_PAYLOAD),
            Command::StateVersionV1(to) => ("state version", *to, NO_PAYLOAD),
            Command::AutopilotV1(_) => ("autopilot configuration", RELEASED, NO_PAYLOAD),
            Command::RestoreChunkV1(chunk) => {
                ("restore chunk", RELEASED, (chunk.bytes.len(), ClientData))
            }
            Command::RestoreCommitV1(_) => ("restore commit", RELEASED, NO_PAYLOAD),
            Command::RestoreAbortV1(_) => ("restore abort", RELEASED, NO_PAYLOAD),
            Command::TxnV1(ops) => {
                let total = ops.iter().map(txn_payload).fold(NO_PAYLOAD, |sum, (bytes, growth)| {
                    (sum.0 + SMALL_FIELDS_BYTES + bytes, sum.1.max(growth))
                });
                ("transaction", RELEASED, total)
            }
            Command::ConnectCaSeedV1(_) => ("certificate authority", RELEASED, NO_PAYLOAD),
            Command::ConnectCaRenewV1(..) => ("renewal of the first root", 14, NO_PAYLOAD),
            Command::ServiceCaV1(_) => ("authority of services", RELEASED, NO_PAYLOAD),
            Command::CoordinatesV1(_) => ("coordinates", RELEASED, NO_PAYLOAD),
            Command::NodeWriteV1(NodeWriteV1 { write, .. }) => {
                let payload = match write {
                    CatalogWriteV1::Register(register) => register.payload(),
                    CatalogWriteV1::Deregister(_) => NO_PAYLOAD,
                };
                ("write for a node", RELEASED, payload)
            }
            Command::PreparedQueryV1(
                PreparedQueryCommandV1::Create(row) | PreparedQueryCommandV1::Update(row),
            ) if row.service.failover.has_minimum() => {
                ("prepared query with MinHealthy or MinInstances", 14, (0, ClientData))
            }
            Command::PreparedQueryV1(write) => {
                let is_deletion = matches!(write, PreparedQueryCommandV1::Delete(_));
                ("prepared query", RELEASED, (0, if is_deletion { Negligible } else { ClientData }))
            }
            Command::IfIndexV1(_, command) => return command.properties(),
            Command::AclV1(_) => ("access control", RELEASED, NO_PAYLOAD),
            Command::ConfigEntryV1(write) => ("config entry", RELEASED, write.payload()),
            Command::LeaseV1(write) => {
                let payload = match write {
                    LeaseCommandV1::Create { register, .. } => register.payload(),
                    LeaseCommandV1::End(_) => NO_PAYLOAD,
                };
                ("catalog lease", RELEASED, payload)
            }
            Command::TrafficV1(write) => {
                let (name, version, growth) = match **write {
                    TrafficCommandV1::Put(..) => ("traffic rules", RELEASED, DataGrowth::Catalog),
                    TrafficCommandV1::Delete(..) => ("traffic rules", RELEASED, Negligible),
                    TrafficCommandV1::PutV2(..) => {
                        ("traffic rules with other datacenters", 14, DataGrowth::Catalog)
                    }
                    TrafficCommandV1::Drain(_) => ("drain of a datacenter", 14, Negligible),
                };
                (name, version, (crate::wire::encoded_length(write), growth))
            }
            Command::DeregisterEverywhereV1(_) => ("deregister everywhere", RELEASED, NO_PAYLOAD),
            Command::RangeTxnV1(txn) => ("range transaction", RELEASED, txn.payload()),
            Command::HistoryV1(_) => ("history", RELEASED, NO_PAYLOAD),
            Command::ClientLeaseV1(write) => {
                let is_grant = matches!(**write, ClientLeaseCommandV1::Grant { .. });
                let growth = if is_grant { ClientData } else { Negligible };
                ("client lease", RELEASED, (crate::wire::encoded_length(write), growth))
            }
            Command::InstancesV1(write) => {
                let only_removes = write.changes.iter().all(InstanceChangeV1::only_removes);
                let growth = if only_removes { Negligible } else { DataGrowth::Catalog };
                let payload = (crate::wire::encoded_length(write), growth);
                ("instances", RELEASED, payload)
            }
            Command::InstancesV2(write) => {
                let only_removes = write.statements.iter().all(InstanceStatementV1::only_removes);
                let growth = if only_removes { Negligible } else { DataGrowth::Catalog };
                let payload = (crate::wire::encoded_length(write), growth);
                ("statements about instances", RELEASED, payload)
            }
            Command::ZnodeV1(write) => ("znodes", RELEASED, write.payload()),
            Command::UndoV1(command) => ("undo", command.state_version(), command.payload()),
            Command::PrimaryV1(write) => {
                ("primary datacenter", 14, (crate::wire::encoded_length(write), Negligible))
            }
            Command::NamespaceV1(write) => match **write {
                NamespaceCommandV1::DeleteTeam(..) => {
                    ("deletion of a team", 14, (crate::wire::encoded_length(write), Negligible))
                }
                NamespaceCommandV1::Create(_)
                | NamespaceCommandV1::Put(_)
                | NamespaceCommandV1::Delete(_) => ("namespace", RELEASED, NO_PAYLOAD),
            },
            Command::AppConfigV1(write) => ("application configuration", RELEASED, write.payload()),
        };
        CommandProperties { name, state_version, bytes: SMALL_FIELDS_BYTES + carried, growth }
    }
}

impl RegisterV1 {
    fn payload(&self) -> Payload {
        let outputs: usize = self.checks.iter().map(|check| check.output.len()).sum();
        let rows = self.services.len() + self.checks.len();
        (outputs + rows * SMALL_FIELDS_BYTES, DataGrowth::Catalog)
    }
}

impl KvCommandV1 {
    fn payload(&self) -> Payload {
        match self {
            Self::Set(put)
            | Self::Cas(put, _)
            | Self::Acquire(put, _)
            | Self::AcquireOrWait(put, _) => {
                (put.key.len() + put.value.len(), DataGrowth::ClientData)
            }
            Self::Import(new) => (new.key.len() + new.value.len(), DataGrowth::ClientData),
            Self::Release(put, _) => (put.key.len() + put.value.len(), DataGrowth::Negligible),
            Self::Delete(key)
            | Self::DeleteCas(key, _)
            | Self::DeleteTree(key)
            | Self::PassLock(key) => (key.len(), DataGrowth::Negligible),
        }
    }
}

impl ConfigEntryCommandV1 {
    fn payload(&self) -> Payload {
        match self {
            Self::Put(row, _) => (row.json.0.len(), DataGrowth::ClientData),
            Self::Delete(..) => NO_PAYLOAD,
            Self::Copy { stored, .. } => {
                let bytes = stored.iter().map(|row| SMALL_FIELDS_BYTES + row.json.0.len()).sum();
                (bytes, DataGrowth::ClientData)
            }
        }
    }
}

impl AppCommandV1 {
    fn payload(&self) -> Payload {
        let growth =
            if self.only_removes() { DataGrowth::Negligible } else { DataGrowth::ClientData };
        (crate::wire::encoded_length(self), growth)
    }
}

impl UndoCommandV1 {
    fn state_version(&self) -> u32 {
        if matches!(self, Self::EraseKeys(_)) { 14 } else { RELEASED }
    }

    fn payload(&self) -> Payload {
        match self {
            Self::Configure(_) | Self::Expire | Self::Erase | Self::Recover(..) => NO_PAYLOAD,
            Self::EraseKeys(keys) => (keys.key.len(), DataGrowth::Negligible),
            Self::TakeBack(_) => (0, DataGrowth::ClientData),
            Self::RollBack(rollback) => (rollback.key.len(), DataGrowth::ClientData),
        }
    }
}

impl RangeTxnV1 {
    fn payload(&self) -> Payload {
        let puts = self.any_step(&mut |step| matches!(step, RangeStepV1::Put(_)));
        let growth = if puts { DataGrowth::ClientData } else { DataGrowth::Negligible };
        (crate::wire::encoded_length(self), growth)
    }
}

impl ZnodeCommandV1 {
    fn payload(&self) -> Payload {
        let adds = match self {
            Self::Write { steps, .. } => steps.iter().any(ZnodeStepV1::adds_data),
            Self::Import(_) => true,
            Self::Open { .. }
            | Self::Attach { .. }
            | Self::Close(_)
            | Self::Reap(_)
            | Self::Bind(..) => false,
        };
        let growth = if adds { DataGrowth::ClientData } else { DataGrowth::Negligible };
        (crate::wire::encoded_length(self), growth)
    }
}

fn txn_payload(op: &TxnOpV1) -> Payload {
    let in_catalog = |verb: &CatalogVerbV1| {
        let stores = matches!(verb, CatalogVerbV1::Set | CatalogVerbV1::Cas);
        if stores { DataGrowth::Catalog } else { DataGrowth::Negligible }
    };
    match op {
        TxnOpV1::Kv(op) => {
            let stores = matches!(op.verb, KvVerbV1::Set | KvVerbV1::Cas | KvVerbV1::Lock);
            let growth = if stores { DataGrowth::ClientData } else { DataGrowth::Negligible };
            (op.key.len() + op.value.len(), growth)
        }
        TxnOpV1::Check(verb, row) => (row.output.len(), in_catalog(verb)),
        TxnOpV1::Node(verb, _) | TxnOpV1::Service(verb, _) => (0, in_catalog(verb)),
    }
}
