//! What all commands share, and what the agent's process shares with them.
//!
//! | module | contents |
//! |---|---|
//! | `command` | a command, and why it can fail |
//! | [`flags`], [`input`], [`out`], [`progress`], [`signals`] | the terminal |
//! | [`escape`] | keeps users' text from controlling a terminal or forging a line |
//! | [`child`] | programs that run for the user |
//! | [`config_file`] | files in HCL or JSON |

pub mod child;
mod command;
pub mod config_file;
pub mod escape;
pub mod flags;
pub mod input;
pub mod out;
pub mod progress;
pub mod signals;

pub use self::command::{Command, CommandResult, FORMAT, Failure, no_arguments, wants_json};
