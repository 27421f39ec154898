//! `acl policy create|read|update|delete|list`.

use client::{BlockingClient, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::out;
use model::acl::PolicyRules;
use serde_json::{Map, Value, json};

use super::moves;
use super::object::POLICY;
use super::{
    Command, CommandResult, Failure, OUTPUT, OutputFormat, body, document_argument, no_arguments,
    print_list, required, set_texts, show,
};
use crate::unmatched;

static ID: Flag = flag("id", Kind::Value, "Id of the policy, or the beginning of the id.");
static NAME: Flag = flag("name", Kind::Value, "Name of the policy.");
static CONTENT: [Flag; 3] = [
    flag("description", Kind::Value, "Description of the policy."),
    flag("rules", Kind::Value, "The rules in HCL or JSON: as text, @file, or - for stdin."),
    flag(
        "valid-datacenter",
        Kind::List,
        "Datacenter in which the policy is valid. Default: all datacenters.",
    ),
];
static NO_MERGE: Flag =
    flag("no-merge", Kind::Bool, "Replace the whole policy, not only the given fields.");

pub(super) const COMMANDS: [Command; 5] = [
    Command {
        name: "acl policy create",
        summary: "Creates a policy.

    muster acl policy create -name=web -rules='key_prefix \"web/\" { policy = \"write\" }'
    muster acl policy create -name=web -rules=@web.hcl",
        arguments: "",
        flags: || [&[NAME], &CONTENT[..], &OUTPUT].concat(),
        client: true,
        run: create,
    },
    Command {
        name: "acl policy read",
        summary: "Shows a policy and its rules.",
        arguments: "",
        flags: || [&[ID, NAME], &OUTPUT[..]].concat(),
        client: true,
        run: read,
    },
    Command {
        name: "acl policy update",
        summary: "Changes a policy.
Select the policy by -id, and give -name to rename it. Without -id, -name selects it.",
        arguments: "",
        flags: || [&[ID, NAME, NO_MERGE, moves::YES], &CONTENT[..], &OUTPUT].concat(),
        client: true,
        run: update,
    },
    Command {
        name: "acl policy delete",
        summary: "Deletes a policy. Tokens and roles lose its permissions.",
        arguments: "",
        flags: || vec![ID, NAME, moves::YES],
        client: true,
        run: |given| {
            no_arguments(given)?;
            POLICY.delete_chosen(&BlockingClient::new(given)?, given)
        },
    },
    Command {
        name: "acl policy list",
        summary: "Lists the policies.",
        arguments: "",
        flags: || OUTPUT.to_vec(),
        client: true,
        run: |given| print_list(given, POLICY.all, &[], "", show::listed_policy),
    },
];

/// Copies the flags to the fields of a policy.
fn set(
    agent: &BlockingClient,
    policy: &mut Map<String, Value>,
    given: &ParsedArgs,
) -> Result<(), Failure> {
    set_texts(policy, given, &[("name", "Name"), ("description", "Description")]);
    if let Some(rules) = given.get("rules") {
        policy.insert("Rules".to_owned(), json!(document_argument("rules", rules)?));
    }
    let datacenters = given.list("valid-datacenter");
    if !datacenters.is_empty() {
        policy.insert("Datacenters".to_owned(), json!(datacenters));
        unmatched::datacenters(agent, &datacenters.iter().map(String::as_str).collect::<Vec<_>>());
    }
    Ok(())
}

fn create(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    required(given, "name")?;
    let (agent, mut policy) = (BlockingClient::new(given)?, Map::new());
    set(&agent, &mut policy, given)?;
    let answer = agent.put(POLICY.one, &[], body(policy))?;
    print_written(output, &answer)
}

/// Prints a policy that was written, and warns about the parts of its rules that have no effect.
fn print_written(output: OutputFormat, answer: &[u8]) -> CommandResult {
    output.print(answer, show::policy)?;
    let policy: Value = parse(answer)?;
    let parsed = PolicyRules::parse_with_warnings(policy["Rules"].as_str().unwrap_or_default());
    for warning in parsed.map(|(_, warnings)| warnings).unwrap_or_default() {
        out::error(format!("Warning: {warning}"));
    }
    Ok(())
}

fn read(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    output.print(&POLICY.chosen(&BlockingClient::new(given)?, given)?, show::policy)
}

fn update(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    let agent = BlockingClient::new(given)?;
    let mut policy = POLICY.base(given, parse(&POLICY.chosen(&agent, given)?)?)?;
    set(&agent, &mut policy, given)?;
    print_written(output, &POLICY.write_confirmed(&agent, given, policy)?)
}
