//! Client leases and the instances that belong to them, for the protocol adapters.
//!
//! Thousands of clients renew and register through one agent. Their requests wait in a queue for
//! each [`ClientScope`] while the previous request of that queue is on its way, and then go to the
//! leader together. A queue has a task only while it is not empty.
//!
//! | module | contents |
//! |---|---|
//! | `keeper` | renewals: confirmed, in the background, or for as long as a connection is open |
//! | `disconnects` | reports of closed connections |
//! | `writer` | registrations and other changes of instances |
//! | `registrar` | what adapters call: has the leader commit a change, or accepts it without one |
//! | `owned` | the registrations that this agent owns, and states to the catalog and the peers |
//! | `backup` | the copies of its unwritten changes that other agents keep |
//! | `queues` | the queues |

mod backup;
mod disconnects;
mod keeper;
mod owned;
mod queues;
mod registrar;
#[cfg(test)]
mod tests;
mod writer;

use std::sync::Weak;

use model::Name;
use model::row::{ClientKindV1, InstanceKeyV1};
use model::rpc::{ClientProtocol, Op, Request};

pub use self::backup::BackupChange;
pub use self::keeper::{HeldLease, LeaseKeeper, RenewalAnswer};
pub use self::owned::OpenConnection;
pub(crate) use self::owned::{INSTANCES_FILE, LEASES_FILE};
pub use self::registrar::{ConnectionEnd, HeartbeatAnswer, InstanceRegistrar};
pub use self::writer::InstanceWriter;

/// The properties that requests must have in common to be sent together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct ClientScope {
    /// The protocol of the clients.
    pub kind: ClientKindV1,
    /// Namespace of their leases and instances.
    pub namespace: Name,
    /// Secret of their token; empty if they are anonymous.
    pub token: Name,
}

/// The facts about a change that an agent needs to speak for it.
#[derive(Debug, Clone, Default)]
pub struct ChangeTarget {
    /// Name of the service in the catalog.
    pub service: Name,
    /// The instances that the lease has had so far, in case this agent is not its owner.
    pub replaced: Vec<InstanceKeyV1>,
    /// The connection for which the lease lasts, if it needs no heartbeats.
    pub connection: Option<Weak<OpenConnection>>,
}

impl ClientScope {
    fn request(&self, op: Op) -> Request {
        let protocol = match self.kind {
            ClientKindV1::Etcd => ClientProtocol::ETCD,
            ClientKindV1::Nacos => ClientProtocol::NACOS,
            ClientKindV1::Eureka => ClientProtocol::EUREKA,
            ClientKindV1::ZooKeeper => ClientProtocol::ZOOKEEPER,
            ClientKindV1::Polaris => ClientProtocol::POLARIS,
        };
        let (namespace, token) = (Name::clone(&self.namespace), Name::clone(&self.token));
        Request { namespace, token, protocol, ..Request::new(op) }
    }
}
