//! `acl role create|read|update|delete|list`.

use client::{BlockingClient, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use serde_json::Map;

use super::moves;
use super::object::ROLE;
use super::permissions::{self, SHARED, TEMPLATES_OF_UPDATE};
use super::{
    Command, CommandResult, OUTPUT, OutputFormat, body, no_arguments, print_list, required,
    set_texts, show,
};

static ID: Flag = flag("id", Kind::Value, "Id of the role, or the beginning of the id.");
static NAME: Flag = flag("name", Kind::Value, "Name of the role.");
static DESCRIPTION: Flag = flag("description", Kind::Value, "Description of the role.");
static NO_MERGE: Flag = flag(
    "no-merge",
    Kind::Bool,
    "Replace the whole role, instead of adding the given permissions to it.",
);

const FIELDS: [(&str, &str); 2] = [("name", "Name"), ("description", "Description")];

pub(super) const COMMANDS: [Command; 5] = [
    Command {
        name: "acl role create",
        summary: "Creates a role: permissions that several tokens can share.

    muster acl role create -name=ops -policy-name=web -service-identity=web:dc1",
        arguments: "",
        flags: || [&[NAME, DESCRIPTION], &SHARED[..], &OUTPUT].concat(),
        client: true,
        run: create,
    },
    Command {
        name: "acl role read",
        summary: "Shows a role.",
        arguments: "",
        flags: || [&[ID, NAME], &OUTPUT[..]].concat(),
        client: true,
        run: |given| {
            let output = OutputFormat::new(given)?;
            output.print(&ROLE.chosen(&BlockingClient::new(given)?, given)?, show::role)
        },
    },
    Command {
        name: "acl role update",
        summary: "Changes a role. The given permissions are added to the existing ones.
Select the role by -id, and give -name to rename it. Without -id, -name selects it.",
        arguments: "",
        flags: || {
            let own = [ID, NAME, DESCRIPTION, NO_MERGE, moves::YES];
            [&own, &SHARED[..], &TEMPLATES_OF_UPDATE, &OUTPUT].concat()
        },
        client: true,
        run: update,
    },
    Command {
        name: "acl role delete",
        summary: "Deletes a role. Tokens lose its permissions.",
        arguments: "",
        flags: || vec![ID, NAME, moves::YES],
        client: true,
        run: |given| {
            no_arguments(given)?;
            ROLE.delete_chosen(&BlockingClient::new(given)?, given)
        },
    },
    Command {
        name: "acl role list",
        summary: "Lists the roles.",
        arguments: "",
        flags: || OUTPUT.to_vec(),
        client: true,
        run: |given| print_list(given, ROLE.all, &[], "", show::listed_role),
    },
];

fn create(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    required(given, "name")?;
    let agent = BlockingClient::new(given)?;
    let mut role = Map::new();
    set_texts(&mut role, given, &FIELDS);
    permissions::replace(&mut role, permissions::from_flags(&agent, given, "")?);
    output.print(&agent.put(ROLE.one, &[], body(role))?, show::role)
}

fn update(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    let agent = BlockingClient::new(given)?;
    let mut role = ROLE.base(given, parse(&ROLE.chosen(&agent, given)?)?)?;
    set_texts(&mut role, given, &FIELDS);
    permissions::replace(&mut role, permissions::replaced_templates(given)?);
    permissions::append(&mut role, permissions::from_flags(&agent, given, "")?);
    permissions::append(&mut role, permissions::from_flags(&agent, given, "append-")?);
    output.print(&ROLE.write_confirmed(&agent, given, role)?, show::role)
}
