//! `appconfig`: the commands of the configuration centre, and the history of keys.
//!
//! | module | contents |
//! |---|---|
//! | `arguments` | names of files and contents, as users write them |
//! | `api` | requests, and the explanations of refusals |
//! | `display` | prints lists, differences, problems and outcomes |
//! | `list` | `list` |
//! | `files` | `get`, `check`, `publish`, `delete` |
//! | `publication` | one publication for all clients of a datacenter |
//! | `datacenters` | `publish -datacenters` |
//! | `draft` | `edit`, `draft save`, `draft drop` |
//! | `approval` | `approvals`, `approve`, `reject` |
//! | `history` | `history`, `diff` and `rollback`, also those of `kv` |
//! | `grey`, `tag` | grey rules, and tags |
//! | `policy` | `policy`, `bind`, `unbind` |
//! | `secret` | `secret`, `prune`, and the keys that encrypt files |
//! | `watch` | `watch` |
//! | `subscribers` | `subscribers` |
//! | `wait` | `publish -wait` |
//! | `rollout` | `publish -rollout` |
//! | `transfer` | `export` and `import` |

mod api;
mod approval;
pub(crate) mod arguments;
mod datacenters;
mod display;
mod draft;
mod files;
mod grey;
mod history;
mod list;
mod policy;
mod publication;
mod rollout;
mod secret;
mod subscribers;
mod tag;
mod transfer;
mod wait;
mod watch;

use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::input::{self, YES};
use cmdline::{Command, CommandResult};

const VARIANT: Flag =
    flag("variant", Kind::Value, "Variant of the file, such as a cluster. Default: the empty one.");
const COMMENT: Flag = flag("comment", Kind::Value, "Reason for the change, for the history.");
const CAS: Flag =
    flag("cas", Kind::Value, "Only if this release is current; 0: if the file does not exist.");
const FORCE: Flag = flag("force", Kind::Bool, "Accept content that does not have its format.");
const OVERRIDE: Flag =
    flag("override", Kind::Value, "Do without approvals, for this reason. Needs operator:write.");
const DRY_RUN: Flag = flag("dry-run", Kind::Bool, "Only show what would change.");
const TYPE: Flag = flag(
    "type",
    Kind::Value,
    "Format: text, properties, yaml, json, toml or xml. The default follows from the extension.",
);

const NOT_CONFIRMED: &str = "not confirmed; nothing was changed";

pub(super) fn commands() -> Vec<Command> {
    let mut commands = Vec::from(files::COMMANDS);
    commands.extend(approval::COMMANDS);
    commands.extend(draft::COMMANDS);
    commands.extend(grey::COMMANDS);
    commands.extend(history::COMMANDS);
    commands.extend(policy::COMMANDS);
    commands.extend(secret::COMMANDS);
    commands.extend(tag::COMMANDS);
    commands.extend(transfer::COMMANDS);
    commands.extend([list::COMMAND, subscribers::COMMAND, watch::COMMAND]);
    commands
}

/// Returns whether [`confirm`] will ask, so that it is worth showing the change first.
fn will_ask(given: &ParsedArgs) -> bool {
    !given.is("yes") && input::is_interactive()
}

/// Asks a question on a terminal, and fails unless the answer is yes.
fn confirm(given: &ParsedArgs, question: &str) -> CommandResult {
    match will_ask(given) && input::user_declines(question) {
        true => Err(NOT_CONFIRMED.into()),
        false => Ok(()),
    }
}
