//! Replication from the primary datacenter, and its promotion. [`crate::row::PrimaryStateV1`] is what each
//! datacenter stores.
//!
//! | module | contents |
//! |---|---|
//! | `command` | the changes of that state |
//! | `object` | the global objects, as datacenters exchange them |
//! | `request` | the operations of operators and of other datacenters |

mod command;
mod object;
mod request;

pub use self::command::{HANDING_OVER, PrimaryCommandV1};
pub use self::object::{GlobalObject, ObjectList};
pub use self::request::{
    DatacenterStatus, Difference, DifferenceList, PrimaryOp, PrimaryOverview, PrimaryReply,
    PromotionKind, PromotionReport,
};
