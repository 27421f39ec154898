//! `acl …`, `team …`, `login` and `logout`: manage tokens and the other objects of access control.
//!
//! | module | contents |
//! |---|---|
//! | `bootstrap`, `token`, `user`, `policy`, `role`, `auth_method`, `binding_rule`, `templated_policy`, `agent_token` | the commands for one kind of object |
//! | `login` | logs in with a password or with credentials of another system, and out |
//! | `team` | gives a team its namespace and roles, and chooses its members |
//! | `team_objects`, `team_deletion` | finds what belongs to a team; plans and carries out its removal |
//! | `accounts` | reads and names all users and tokens |
//! | `moves` | asks and warns if an edit moves tokens to another namespace; gives new accounts their team's mark |
//! | `password` | reads passwords from a file or the terminal |
//! | `oidc` | waits for a browser in which the user logs in |
//! | `explain` | says which rule gives or denies a token a permission |
//! | `object` | finds objects by id, by the beginning of an id, and by name |
//! | `permissions` | flags for the policies, roles and identities of tokens and roles |
//! | `templates` | flags for templated policies |
//! | `show` | the objects as text |

mod accounts;
mod agent_token;
mod auth_method;
mod binding_rule;
mod bootstrap;
mod explain;
mod login;
mod moves;
mod object;
mod oidc;
mod password;
mod permissions;
mod policy;
mod role;
mod show;
mod team;
mod team_deletion;
mod team_objects;
mod templated_policy;
mod templates;
mod token;
mod user;

use std::path::Path;

use client::{BlockingClient, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, input, no_arguments, out, wants_json};
use model::text::encoding;
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

pub(crate) use self::login::write_secret;
pub(crate) use self::team_objects::warn_of_programs_that_edit;
use super::kv::value_argument;
use super::session::indented;

static META: Flag = flag("meta", Kind::Bool, "Also print the hash and the indexes.");
/// Flags of all commands that print objects.
static OUTPUT: [Flag; 2] = [FORMAT, META];

pub(super) fn commands() -> Vec<Command> {
    let mut commands = vec![agent_token::COMMAND, bootstrap::COMMAND, explain::COMMAND];
    commands.extend(auth_method::COMMANDS);
    commands.extend(binding_rule::COMMANDS);
    commands.extend(login::COMMANDS);
    commands.extend(policy::COMMANDS);
    commands.extend(role::COMMANDS);
    commands.extend(team::COMMANDS);
    commands.extend(templated_policy::COMMANDS);
    commands.extend(token::COMMANDS);
    commands.extend(user::COMMANDS);
    commands
}

/// The form in which a command prints objects.
#[derive(Debug, Clone, Copy)]
struct OutputFormat {
    json: bool,
    /// Whether the text contains the hash and the indexes.
    meta: bool,
}

impl OutputFormat {
    /// Reads the flags, and fails if the command has arguments.
    fn new(given: &ParsedArgs) -> Result<Self, Failure> {
        no_arguments(given)?;
        Ok(Self { json: wants_json(given)?, meta: given.is("meta") })
    }

    /// Prints the agent's response, either as JSON or as the text that `show` returns.
    fn print<T: DeserializeOwned>(
        self,
        answer: &[u8],
        show: impl FnOnce(&T, bool) -> String,
    ) -> CommandResult {
        if self.json {
            return indented(answer);
        }
        out::lines(show(&parse(answer)?, self.meta).lines());
        Ok(())
    }
}

/// Reads and prints a list of objects. As text, they are separated by `between`.
fn print_list<T: DeserializeOwned>(
    given: &ParsedArgs,
    path: &str,
    query: &[(&str, &str)],
    between: &str,
    show: fn(&T, bool) -> String,
) -> CommandResult {
    let output = OutputFormat::new(given)?;
    let answer = BlockingClient::new(given)?.ok(Method::GET, path, query, None)?;
    output.print(&answer, |all: &Vec<T>, meta| {
        let all: Vec<String> = all.iter().map(|one| show(one, meta)).collect();
        all.join(between)
    })
}

/// Returns the text that an argument stands for: the content of a file for `@file`, the standard
/// input for `-`, or otherwise the argument itself.
fn text_argument(argument: &str) -> Result<String, Failure> {
    let bytes = value_argument(Some(argument))?;
    let text = encoding::decode(&bytes).map_err(|error| match argument.strip_prefix('@') {
        Some(file) => format!("{file}: {error}"),
        None => error,
    })?;
    Ok(text.into_owned())
}

/// Like [`text_argument`], for a flag whose text is a document, and so is never a path.
fn document_argument(flag: &str, argument: &str) -> Result<String, Failure> {
    let is_word = argument.chars().all(|c| c.is_alphanumeric() || "/._-~".contains(c));
    let has_extension = [".hcl", ".json", ".pem", ".crt"].iter().any(|end| argument.ends_with(end));
    if argument != "-" && (Path::new(argument).is_file() || (is_word && has_extension)) {
        return Err(format!("write -{flag}=@{argument} to read this file").into());
    }
    text_argument(argument)
}

/// Returns the text in a file. `-` stands for stdin.
pub(super) fn file_text(file: &str) -> Result<String, Failure> {
    input::refuse_at_sign(file)?;
    match file {
        "-" => text_argument("-"),
        file => text_argument(&format!("@{file}")),
    }
}

/// Returns the value of a flag, or an error that names the flag.
fn required<'a>(given: &'a ParsedArgs, name: &str) -> Result<&'a str, Failure> {
    match given.get(name) {
        Some(value) if !value.is_empty() => Ok(value),
        _ => Err(format!("Missing required -{name} flag").into()),
    }
}

/// Stores the values of flags in an object. `fields` contains pairs of a flag and the field for its
/// value. Flags that were not given are skipped.
fn set_texts(object: &mut Map<String, Value>, given: &ParsedArgs, fields: &[(&str, &str)]) {
    for (flag, field) in fields {
        if let Some(text) = given.get(flag) {
            object.insert((*field).to_owned(), text.into());
        }
    }
}

/// Encodes an object as the body of a request.
fn body(object: Map<String, Value>) -> Option<Vec<u8>> {
    Some(Value::Object(object).to_string().into_bytes())
}

/// Splits `name=value` or `name:value` at the first separator.
fn pair(text: &str) -> Option<(&str, &str)> {
    text.split_once(['=', ':']).filter(|(name, _)| !name.is_empty())
}
