//! The agent that runs on every node: health checks, service definitions, and the HTTP and DNS
//! servers.
//!
//! It does not depend on the `server` crate; it sends requests to servers through
//! [`model::backend::Backend`]. The parts that other protocols can use, too, are in the crates
//! `cluster` and `listener`.
//!
//! A module imports only modules that are listed below it.
//!
//! | module | contents |
//! |---|---|
//! | `run` | starts the other modules and connects them |
//! | [`http`] | Consul's HTTP API and the web UI |
//! | `doctor` | judges whether the cluster is healthy and safe, and why a service gets no calls |
//! | [`problems`], `problem_reports` | the kinds of work that can fail; tells the leader which of them do |
//! | [`dns`] | the DNS server |
//! | [`events`] | user events that this node has received |
//! | `remote_exec` | runs programs for `muster exec` |
//! | [`templates`] | renders templates into files |
//! | [`leaves`] | the certificates of services |
//! | `containers` | registers the containers of this node |
//! | `peer_driver` | connects the protocol between agents with gossip, and gets its grants |
//! | `placement` | gives the registrations from an outage the namespace of their token |
//! | [`registries`] | starts `local` and `checks` for each namespace in which this node has something |
//! | `checks` | runs health checks |
//! | [`local`] | services and checks of this node, and anti-entropy |
//! | `lan_pool`, `wan_pool` | the configurations of the gossip pools |
//! | [`config`] | the settings |
//! | [`definition`] | definitions of services and checks, as files and clients write them |
//! | [`telemetry`] | metrics and profiles of the process |
//! | `token_backend` | asks the servers about tokens before the agent has a certificate |
//! | `exact_weights` | the weights that routing and DNS use for instances of other protocols |
//! | `file_shares` | divides the open files among the parts of the agent |

mod checks;
pub mod config;
mod containers;
pub mod definition;
pub mod dns;
mod doctor;
pub mod events;
mod exact_weights;
#[cfg(test)]
mod fake;
mod file_shares;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
pub mod http;
mod lan_pool;
pub mod leaves;
pub mod local;
mod peer_driver;
mod placement;
mod problem_reports;
pub mod problems;
pub mod registries;
mod remote_exec;
mod run;
pub mod telemetry;
pub mod templates;
mod token_backend;
mod wan_pool;

pub use checks::InstanceProbes;
pub use config::Config;
pub use file_shares::OpenFileLimits;
pub use run::{Agent, AgentDependencies, StartError, start};

/// Returns the agent's files in the data directory whose contents hold only in its datacenter.
pub fn datacenter_files() -> impl Iterator<Item = &'static str> {
    let own = [leaves::CERTIFICATES_FILE, peer_driver::BACKUPS_FILE, peer_driver::GRANTS_FILE];
    cluster::DATACENTER_FILES.into_iter().chain(own)
}
