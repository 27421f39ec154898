//! `muster sync` and `muster migrate`: copy data between Muster and other systems.
//!
//! Both are clients of the HTTP API. So a slow system on the other side cannot harm an agent, and
//! servers hold no credentials of other systems.
//!
//! | module | contents |
//! |---|---|
//! | `address`, `pattern` | the address of the other system with its credentials; patterns of names |
//! | `driver` | what all kinds of sync share: flags, lock, retries, rate of writes and status |
//! | `services` | `sync services`: records, planner and connectors |
//! | `kubernetes` | the connector of `services` for Kubernetes |
//! | `files` | `sync files`: configuration files from git or from another cluster |
//! | `migrate` | `migrate`, which uses `services` for the instances of Eureka and Nacos |
//! | [`takeover`] | copies the services of a Consul agent, for `migrate` and `migrate prepare` |

mod address;
mod driver;
mod fields;
mod files;
mod kubernetes;
mod migrate;
mod pattern;
mod services;
pub mod takeover;

use cmdline::Command;

#[cfg(fuzzing)]
pub use self::migrate::snapshot::fuzz as fuzz_snapshot;

/// Returns the commands of this crate.
pub fn commands() -> Vec<Command> {
    vec![migrate::COMMAND, services::COMMAND, files::COMMAND, driver::status::COMMAND]
}
