//! Watches. They belong to connections, and the servers do not know them.
//!
//! An agent follows all changes of znodes. Its [`WatchTable`] only routes each change to the
//! connections that may need it. A connection then decides in the order of its replies whether one of
//! its [`Watches`] fires.

mod table;
mod watches;

pub use self::table::WatchTable;
pub(crate) use self::watches::{WatchKind, Watches};
