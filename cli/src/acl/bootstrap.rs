//! `acl bootstrap`: creates the first token.

use client::BlockingClient;
use cmdline::flags::ParsedArgs;
use serde_json::{Map, json};

use super::{Command, CommandResult, OUTPUT, OutputFormat, body, file_text, show};

pub(super) const COMMAND: Command = Command {
    name: "acl bootstrap",
    summary: "Creates the first token, which has all permissions, and prints it.
This works only once. The secret of the token is random, or the content of a file (- for stdin).",
    arguments: "[<file or ->]",
    flags: || OUTPUT.to_vec(),
    client: true,
    run: bootstrap,
};

fn bootstrap(given: &ParsedArgs) -> CommandResult {
    let mut fields = Map::new();
    let mut flags = given.clone();
    if let [file] = &*std::mem::take(&mut flags.rest) {
        let secret = file_text(file.strip_prefix('@').unwrap_or(file))?;
        fields.insert("BootstrapSecret".to_owned(), json!(secret.trim()));
    } else if given.rest.len() > 1 {
        return Err("Too many arguments (expected 1): the file with the secret".into());
    }
    let output = OutputFormat::new(&flags)?;
    let answer = BlockingClient::new(given)?.put("/v1/acl/bootstrap", &[], body(fields))?;
    output.print(&answer, show::token)
}
