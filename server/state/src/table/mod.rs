//! Typed tables on persistent ordered maps. Each table keeps its secondary indexes consistent with
//! its rows. [`TableRecord`] describes each table to the rest of the crate. To save memory, the keys of
//! services and checks only refer to their names (`row_names`).

mod acl;
mod appconfig;
mod checks;
mod clients;
mod config_entries;
mod coordinates;
mod deleted_namespaces;
mod etcd_auth;
mod filler;
mod history;
mod kv;
mod leases;
mod lock_delays;
mod lock_waiters;
mod marked_delays;
mod namespace;
mod node_copies;
mod nodes;
mod prepared_queries;
mod primary;
mod record;
mod removed_services;
mod row_names;
mod service_ca;
mod services;
mod session_marks;
mod sessions;
mod tag_index;
mod tombstones;
mod traffic;
mod znodes;

pub(crate) use acl::Acl;
pub use appconfig::AppWriteTarget;
pub(crate) use appconfig::{AppConfig, AppRows, FileHistory, ReviewKey, public_files_id};
pub(crate) use checks::{Checks, default_check_id};
pub use clients::ClientLeases;
pub(crate) use clients::{ClientTables, RegistrationKey, registration_of};
pub(crate) use config_entries::ConfigEntries;
pub(crate) use coordinates::Coordinates;
pub(crate) use deleted_namespaces::DeletedNamespaces;
pub use etcd_auth::EtcdAuthTables;
pub(crate) use filler::BulkInserter;
pub(crate) use history::{
    ChangeLog, DroppedChanges, DroppedChangesV1, History, LoggedChange, TopicHistory,
    link_loaded_history, topic_tables,
};
pub use history::{HistoryRowV1, HistoryTopicV1};
pub(crate) use kv::Kv;
pub(crate) use leases::{LeasedRow, Leases};
pub(crate) use lock_delays::LockDelays;
pub(crate) use lock_waiters::LockWaiters;
pub(crate) use marked_delays::MarkedDelays;
pub(crate) use node_copies::NodeCopyMarks;
pub(crate) use nodes::{Nodes, id_prefix};
pub(crate) use prepared_queries::PreparedQueries;
pub(crate) use primary::PrimaryTables;
pub(crate) use record::{Rows, TableRecord};
#[cfg(test)]
pub(crate) use removed_services::REMOVED_SERVICES_MAX;
pub(crate) use removed_services::RemovedServices;
pub(crate) use services::{Services, connect_target};
pub(crate) use session_marks::SessionMarks;
pub(crate) use sessions::Sessions;
pub(crate) use tombstones::Tombstones;
pub(crate) use traffic::TrafficTable;
pub use znodes::{ZnodeRow, ZnodeTree};
pub(crate) use znodes::{disposable_from, is_built_in};
