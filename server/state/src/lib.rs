//! The state machine of a datacenter: tables, commands, queries, wake-ups of blocking reads, and
//! snapshots.
//!
//! The state machine reads no clock, file, socket or random source and does not depend on an async
//! runtime. Everything it needs is in the command, so replicas that apply the same log are equal
//! byte for byte ([`State::hash`]).
//!
//! | module | purpose |
//! |---|---|
//! | [`State`] | one value that holds everything; a clone is O(1) and serves as a snapshot |
//! | `table/` | typed tables on persistent ordered maps, each with its indexes and invariants |
//! | [`KvRow`] | a key with its value in one allocation, to save memory |
//! | `indexes` | the indexes that blocking reads compare: of tables, services and nodes |
//! | `instances` | caches the instances of each service with their nodes and checks |
//! | `instance_log` | the instances of each service that have changed recently |
//! | `retries` | applies a retried write only once; explains and proves the rule |
//! | [`apply()`] | turns log entries into outcomes and changes |
//! | [`change`] | the rows that a log entry changed, before and after the change |
//! | [`query()`], [`watch_keys`] | reads with their indexes, and what wakes blocking reads |
//! | `range` | comparisons and reads of ranges of keys, now and in the past |
//! | [`watch`] | registry of blocking reads; the cost of a write depends on the reads it wakes |
//! | [`snapshot`] | writes the state as sorted blocks and reads it back |
//! | [`stage`] | receives a restore in pieces before it replaces the state |
//! | `retained` | the limit, the gaps and the clock that the timeline and undo have in common |
//! | `timeline` | what has happened to instances, nodes and locks |
//! | `undo` | the recent changes of all keys, and the entries that have an undo file |
//! | `versions` | the state versions at which the effect of a command has changed |
//! | `invariant` | checks that the state is consistent ([`State::verify`]) |
//!
//! To lose no wake-up, a reader must register, then load the state, then wait. The writer must
//! publish the state, then wake.

mod apply;
pub mod change;
mod fold;
mod hash;
mod indexes;
mod instance_log;
mod instances;
mod intern;
mod invariant;
mod kv_row;
mod locked_keys;
mod memory;
mod person;
mod query;
mod range;
mod retained;
mod retries;
pub mod snapshot;
pub mod stage;
mod state;
mod table;
#[cfg(test)]
mod tests;
mod timeline;
mod txn;
mod undo;
mod versions;
pub mod watch;

pub use apply::{ChangeVerdict, StatementVerdict, apply};
pub use change::{Change, Changes, RaisedIndexes, Row, Table};
pub use kv_row::{KvNumbers, KvRow};
pub use person::accessor_of_person;
pub use query::{
    AclTables, AppTables, AppUsage, ClientTablesReader, GlobalTables, KeyListing, ListVisibility,
    QueryResult, all_spellings, changed_children, changed_instances, is_large, query,
    query_changed, query_revisions, watch_keys,
};
pub use state::{State, TableSizes};
pub use table::{AppWriteTarget, ClientLeases, EtcdAuthTables};
pub use table::{HistoryRowV1, HistoryTopicV1, ZnodeRow, ZnodeTree};
pub use undo::{DeletionCost, LogPointV1, LostData, UndoReader};
pub use watch::{Waiter, WatchKey, WatchRegistry, WatchedData};
