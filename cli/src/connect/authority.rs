//! `connect ca get-config|set-config|rotate`: the certificate authority of services.

use client::{ApiError, BlockingClient};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, Failure, no_arguments, out};
use serde_json::Value;

use crate::acl::file_text;
use crate::verbatim;

const PATH: &str = "/v1/connect/ca/configuration";

static FILE: Flag = flag("config-file", Kind::Value, "JSON file with the settings; - is stdin.");
static FORCE: Flag = flag(
    "force-without-cross-signing",
    Kind::Bool,
    "Do not sign a new root with the old one. Connections fail until all services know it.",
);

pub(super) const COMMANDS: [Command; 3] = [
    Command {
        name: "connect ca get-config",
        summary: "Prints the settings of the certificate authority as JSON.",
        arguments: "",
        flags: Vec::new,
        client: true,
        run: get_config,
    },
    Command {
        name: "connect ca set-config",
        summary: "Replaces the settings of the certificate authority.
The file has the form that get-config prints. Another key or type of key replaces the root.

    muster connect ca set-config -config-file=ca.json",
        arguments: "",
        flags: || vec![FILE, FORCE],
        client: true,
        run: set_config,
    },
    Command {
        name: "connect ca rotate",
        summary: "Replaces the root of the certificate authority by one with a new key.
Agents then replace the certificates of their services. No connection fails.",
        arguments: "",
        flags: || vec![FORCE],
        client: true,
        run: rotate,
    },
];

fn current(agent: &BlockingClient) -> Result<Value, Failure> {
    let failed = |error: ApiError| verbatim(format!("Error querying CA configuration: {error}"));
    agent.get(PATH, &[]).map_err(failed)
}

fn store(
    given: &ParsedArgs,
    agent: &BlockingClient,
    mut body: Value,
    query: &[(&str, &str)],
) -> CommandResult {
    if let Some(fields) = body.as_object_mut().filter(|_| given.is(FORCE.name)) {
        fields.insert("ForceWithoutCrossSigning".into(), true.into());
    }
    let stored = agent.put(PATH, query, Some(body.to_string().into_bytes()));
    stored.map(drop).map_err(|error| verbatim(format!("Error setting CA configuration: {error}")))
}

fn get_config(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    out::value(&current(&BlockingClient::new(given)?)?);
    Ok(())
}

fn set_config(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let file = given.get(FILE.name).filter(|file| !file.is_empty());
    let file = file.ok_or_else(|| verbatim("The -config-file flag is required"))?;
    let body = serde_json::from_str(&file_text(file)?)
        .map_err(|error| verbatim(format!("Error parsing config file {file}: {error}")))?;
    store(given, &BlockingClient::new(given)?, body, &[])?;
    out::line("Configuration updated!");
    Ok(())
}

fn rotate(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let agent = BlockingClient::new(given)?;
    store(given, &agent, current(&agent)?, &[("rotate", "true")])?;
    let roots: Value = agent.get("/v1/connect/ca/roots", &[])?;
    out::line(format!("Active root: {}", roots["ActiveRootID"].as_str().unwrap_or_default()));
    Ok(())
}
