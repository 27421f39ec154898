//! Instances that clients of Nacos and Eureka register, and the view that these clients get of all
//! instances.
//!
//! Such an instance is an ordinary service with one check, on the node [`names::node_name`]. Its
//! [`InstanceDetailsV1`](crate::row::InstanceDetailsV1) holds the rest. Each change of the details
//! also changes the row of the service or of its check, so whatever follows the catalog notices it.
//!
//! Consul's API can remove such an instance, and change its service and checks. It then stays in
//! its lease, and the changes last until the client or an operator changes the details.
//!
//! | module | contents |
//! |---|---|
//! | `command` | registrations and other changes, with their limits |
//! | `statement` | changes with their age, as agents state them |
//! | [`owners`] | the agents that hear the client of an instance |
//! | `request` | reads and their replies |
//! | `view` | address, weight, metadata and health of any instance, the same for all protocols |
//! | [`aliases`] | further names and metadata under which Spring's callers find an instance |
//! | [`checker`] | the health checkers of Nacos's persistent instances |
//! | [`names`] | names of nodes and services, ids of instances and leases |

pub mod aliases;
pub mod checker;
mod command;
pub mod names;
pub mod owners;
mod request;
mod statement;
mod view;

pub use self::command::{
    CHANGES_MAX, InstanceChangeV1, InstanceCommandV1, InstanceEditV1, InstanceLeaseV1,
    InstanceRegistrationV1, METADATA_BYTES_MAX, NewInstanceV1, RECORD_BYTES_MAX,
    REGISTERED_AT_ONCE_MAX, metadata_bytes,
};
pub use self::request::{InstanceOp, InstanceRead, InstanceReply, PAGE_INSTANCES_MAX};
pub use self::statement::{
    CatalogRegistration, InstanceCommandV2, InstanceStatementV1, StatementContentV1,
};
pub use self::view::CatalogInstance;
