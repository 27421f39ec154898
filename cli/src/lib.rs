//! The commands that need neither the agent's code nor the server's.
//! Most of them send HTTP requests to an agent. Each command or group has its own file.
//!
//! The binary adds the other commands in `src/commands/`, and chooses the one to run.

mod acl;
mod all_datacenters;
mod appconfig;
mod catalog;
mod config_entry;
mod connect;
mod control;
mod debug;
pub mod doctor;
mod exec;
mod exports;
mod failover;
pub mod init;
mod kv;
mod lock;
mod namespace;
mod node_namespaces;
pub mod offline;
mod operator;
mod query;
mod search;
mod session;
mod top;
mod traffic;
pub mod undo;
mod unmatched;
mod watch;
mod xds;

use cmdline::{Command, Failure};

pub use self::appconfig::arguments::arguments;
pub use self::control::keyring::new_key;
use self::control::{event, info, keyring, maint, members, membership, monitor, rtt};
use self::kv::transfer;
use self::offline::{tls, version};
pub use self::operator::primary::notice_of_restore;

/// Returns an error in Consul's wording, which scripts match.
fn verbatim(text: impl Into<String>) -> Failure {
    Failure::Verbatim(text.into())
}

/// Returns the commands of this crate.
pub fn commands() -> Vec<Command> {
    let mut commands = vec![info::COMMAND, members::COMMAND, version::COMMAND];
    commands.extend([event::COMMAND, lock::COMMAND, watch::COMMAND]);
    commands.extend([debug::COMMAND, exec::COMMAND, maint::COMMAND, monitor::COMMAND]);
    commands.extend(acl::commands());
    commands.extend(appconfig::commands());
    commands.extend(catalog::COMMANDS);
    commands.extend(config_entry::COMMANDS);
    commands.extend(connect::commands());
    commands.extend(exports::COMMANDS);
    commands.extend(keyring::COMMANDS);
    commands.extend(kv::COMMANDS);
    commands.push(kv::queue::COMMAND);
    commands.extend(membership::COMMANDS);
    commands.extend(namespace::COMMANDS);
    commands.extend(operator::autopilot::COMMANDS);
    commands.extend(operator::history::COMMANDS);
    commands.extend(operator::primary::COMMANDS);
    commands.extend(operator::raft::COMMANDS);
    commands.extend([operator::usage::COMMAND, rtt::COMMAND]);
    commands.extend(query::COMMANDS);
    commands.push(search::COMMAND);
    commands.extend(session::COMMANDS);
    commands.extend(tls::COMMANDS);
    commands.extend(traffic::COMMANDS);
    commands.push(control::containers::COMMAND);
    commands.extend([top::COMMAND, doctor::COMMAND, undo::COMMAND]);
    commands.extend(transfer::COMMANDS);
    commands.push(xds::COMMAND);
    commands
}
