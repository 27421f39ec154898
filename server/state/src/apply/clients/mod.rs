//! Applies the commands for the clients of etcd, Nacos and Eureka.
//!
//! | module | contents |
//! |---|---|
//! | `lease` | creates and ends client leases |
//! | `plan` | decides what a change of instances would do, and which rows follow from details |
//! | `instance` | changes instances and the settings of services |
//! | `statement_plan` | decides whether a statement of an agent is outdated |
//! | `statement` | applies statements, and keeps the versions and owners of registrations |
//! | `restore` | keeps instances with a lease when a snapshot is restored |

mod instance;
mod lease;
mod plan;
mod restore;
mod statement;
mod statement_plan;

pub use self::plan::ChangeVerdict;
pub(crate) use self::plan::judge;
pub use self::statement_plan::StatementVerdict;
pub(crate) use self::statement_plan::judge_statement;
