//! The commands that need neither the agent's code nor the server's, and what all commands share.
//! Most of them send HTTP requests to an agent. Each command or group has its own file.
//!
//! The binary adds the other commands in `src/commands/`, and chooses the one to run.

mod acl;
mod appconfig;
pub mod batch;
mod catalog;
pub mod child;
pub mod client;
mod config_entry;
pub mod config_file;
mod connect;
pub mod console;
mod control;
mod debug;
pub mod doctor;
pub mod escape;
mod exec;
mod exports;
pub mod fields;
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
pub mod watch;
mod xds;

pub use self::appconfig::arguments::arguments;
use self::console::flags::{Flag, ParsedArgs};
pub use self::control::keyring::new_key;
use self::control::{event, info, keyring, maint, members, membership, monitor, rtt};
use self::kv::transfer;
use self::offline::{tls, version};
pub use self::session::{FORMAT, wants_json};

/// The reason why a command failed.
#[derive(Debug)]
pub enum Failure {
    /// Printed to stderr as `error: …`; exit code 1.
    Message(String),
    /// Printed to stderr without a prefix, in Consul's wording, which scripts may match; exit code 1.
    Verbatim(String),
    /// Exit code without a message.
    Code(u8),
}

impl From<console::flags::FlagError> for Failure {
    fn from(error: console::flags::FlagError) -> Self {
        Failure::Message(error.to_string())
    }
}

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Failure::Message(text)
    }
}

impl From<&str> for Failure {
    fn from(text: &str) -> Self {
        Failure::Message(text.to_owned())
    }
}

/// Returns an error in Consul's wording, which scripts match.
fn verbatim(text: impl Into<String>) -> Failure {
    Failure::Verbatim(text.into())
}

/// The result of running a command.
pub type CommandResult = Result<(), Failure>;

/// A command of the command line.
pub struct Command {
    /// Full name, such as `kv get`.
    pub name: &'static str,
    /// Description of the command. The list of commands shows only its first line, `-help` shows
    /// all of it.
    pub summary: &'static str,
    /// Arguments after the flags, for the usage line.
    pub arguments: &'static str,
    /// Flags of this command, without those of the HTTP client.
    pub flags: fn() -> Vec<Flag>,
    /// Whether the command sends requests to an agent. Such a command also accepts the flags of the
    /// HTTP client.
    pub client: bool,
    /// Runs the command.
    pub run: fn(&ParsedArgs) -> CommandResult,
}

/// Returns the commands of this crate.
pub fn commands() -> Vec<Command> {
    let mut commands = vec![info::COMMAND, members::COMMAND, version::COMMAND];
    commands.extend([event::COMMAND, lock::COMMAND, watch::command::COMMAND]);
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

/// Fails if there are arguments after the flags.
pub fn no_arguments(given: &ParsedArgs) -> CommandResult {
    if given.rest.is_empty() {
        return Ok(());
    }
    Err(format!("Unexpected extra arguments: {:?}", given.rest).into())
}
