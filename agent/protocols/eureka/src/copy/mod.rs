//! The agent's copies of the registry.
//!
//! All callers that may read every service and node share one copy. Each other token gets its own,
//! which the servers filter. A copy is loaded at the first request, and dropped when it is unused.
//!
//! | module | contents |
//! |---|---|
//! | `table` | finds the copy for a caller |
//! | `follower` | the task that keeps a copy current |
//! | `outage` | the part of that task that follows other agents while there is no leader |
//! | `failover` | the part that adds instances of other datacenters |
//! | `catalog_rows` | the rows from the servers, merged with what these agents say (no I/O) |
//! | `shared` | a copy as requests use it: waits for their writes, and encodes each response once |
//! | `registry` | the instances of a copy, its recent changes and its hash (no I/O) |

mod catalog_rows;
mod failover;
mod follower;
mod outage;
mod registry;
mod shared;
mod table;

pub(crate) use self::registry::InstanceFilter;
pub(crate) use self::shared::{RegistryCopy, WriteSlot};
pub(crate) use self::table::CopyTable;
