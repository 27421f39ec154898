//! Applies the commands for the clients of etcd, Nacos and Eureka.
//!
//! | module | contents |
//! |---|---|
//! | `lease` | creates and ends client leases |
//! | `plan` | decides what a change of instances would do, and which rows follow from details |
//! | `instance` | changes instances and the settings of services |
//! | `restore` | keeps instances with a lease when a snapshot is restored |

mod instance;
mod lease;
mod plan;
mod restore;

pub use self::plan::ChangeVerdict;
pub(crate) use self::plan::judge;
