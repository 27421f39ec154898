//! The agent that runs on every node: health checks, service definitions, and the HTTP and DNS
//! servers.
//!
//! It does not depend on the `server` crate; it sends requests to servers through
//! [`model::backend::Backend`].

mod checks;
pub mod config;
pub mod dns;
pub mod events;
#[cfg(test)]
mod fake;
mod file_shares;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
pub mod http;
mod lan_pool;
pub mod local;
mod remote_exec;
mod run;
pub mod telemetry;
mod token_backend;
mod wan_pool;

pub use checks::Trust;
pub use config::Config;
pub use file_shares::FileShares;
pub use run::{Agent, Outside, StartError, start};
