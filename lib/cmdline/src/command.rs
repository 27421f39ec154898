//! A command, its result, and the checks of arguments that most commands share.

use crate::flags::{Flag, FlagError, Kind, ParsedArgs, flag};

/// The flag that chooses between a table and JSON.
pub static FORMAT: Flag = flag("format", Kind::Value, "pretty or json. Default pretty.");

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

impl Failure {
    /// Returns the reason as a text, for a message that contains it.
    pub fn into_text(self) -> String {
        match self {
            Failure::Message(text) | Failure::Verbatim(text) => text,
            Failure::Code(code) => format!("exit code {code}"),
        }
    }
}

impl From<FlagError> for Failure {
    fn from(error: FlagError) -> Self {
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

/// Fails if there are arguments after the flags.
pub fn no_arguments(given: &ParsedArgs) -> CommandResult {
    if given.rest.is_empty() {
        return Ok(());
    }
    Err(format!("Unexpected extra arguments: {:?}", given.rest).into())
}

/// Returns whether [`FORMAT`] asks for JSON.
pub fn wants_json(given: &ParsedArgs) -> Result<bool, Failure> {
    match given.get("format").unwrap_or("pretty") {
        "pretty" => Ok(false),
        "json" => Ok(true),
        other => Err(format!("Invalid format: {other}, choose pretty or json").into()),
    }
}
