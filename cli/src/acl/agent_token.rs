//! `acl set-agent-token`: changes a token that the agent uses for its own requests.

use client::identity::TargetAgent;
use cmdline::flags::ParsedArgs;
use serde_json::{Map, json};

use super::{Command, CommandResult, body, out, text_argument};

/// Types of tokens, each with its name in the URL of the agent's API.
const KINDS: [(&str, &str); 6] = [
    ("default", "default"),
    ("agent", "agent"),
    ("recovery", "agent_recovery"),
    ("replication", "replication"),
    ("config_file_service_registration", "config_file_service_registration"),
    ("dns", "dns"),
];

pub(super) const COMMAND: Command = Command {
    name: "acl set-agent-token",
    summary: "Changes a token that the agent uses for its own requests.
The token is an argument, @file, or - for stdin. An empty argument removes the token. The agent keeps
the new token after a restart, until the one in its configuration changes.

    default      for requests that have no token
    agent        for the agent's own work, such as anti-entropy
    recovery     accepted by this agent alone, even if it cannot reach a server
    replication  for the replication from the primary datacenter
    dns          for DNS queries
    config_file_service_registration
                 for services from configuration files that have no token",
    arguments: "<type> <token>",
    flags: Vec::new,
    client: true,
    run: set,
};

fn set(given: &ParsedArgs) -> CommandResult {
    let [kind, token] = given.rest.as_slice() else {
        return Err(
            format!("expected 2 arguments, TYPE and TOKEN, got {}", given.rest.len()).into()
        );
    };
    let Some((_, name)) = KINDS.iter().find(|(word, name)| kind == word || kind == name) else {
        let known = KINDS.map(|(word, _)| word).join(", ");
        return Err(format!("unknown type of token \"{kind}\"; use one of {known}").into());
    };
    let token = text_argument(token)?;
    let fields = Map::from_iter([("Token".to_owned(), json!(token.trim()))]);
    let agent = TargetAgent::First.connect(given)?;
    agent.put(&client::path("/v1/agent/token", name), &[], body(fields))?;
    out::line(format!("ACL token \"{kind}\" set successfully"));

    if !agent.read(agent.agent_self()).is_ok_and(|it| it.debug_config.stores_tokens()) {
        out::error(format!(
            "warning: the agent stores no tokens, so it loses this change when it restarts. \
             Also set acl.tokens.{name} in its configuration."
        ));
    }
    Ok(())
}
