//! The agent's copies of the registry.
//!
//! All callers that may read every service and node share one copy. Each other token gets its own,
//! which the servers filter. A copy is loaded at the first request, and dropped when it is unused.
//!
//! | module | contents |
//! |---|---|
//! | `table` | finds the copy for a caller |
//! | `follower` | the task that keeps a copy current |
//! | `shared` | a copy as requests use it: waits for their writes, and encodes each response once |
//! | `registry` | the instances of a copy, its recent changes and its hash (no I/O) |

mod follower;
mod registry;
mod shared;
mod table;

pub(crate) use self::registry::Selection;
pub(crate) use self::shared::RegistryCopy;
pub(crate) use self::table::CopyTable;
