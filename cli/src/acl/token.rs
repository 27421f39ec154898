//! `acl token create|read|update|clone|delete|list`.

use client::{BlockingClient, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use reqwest::Method;
use serde_json::{Map, Value};

use super::moves;
use super::object::TOKEN;
use super::permissions::{self, OF_TOKENS, SHARED, TEMPLATES_OF_UPDATE};
use super::{
    Command, CommandResult, Failure, OUTPUT, OutputFormat, body, no_arguments, print_list,
    set_texts, show,
};

static ACCESSOR: [Flag; 2] = [
    flag(
        "accessor-id",
        Kind::Value,
        "Accessor id of the token, or its beginning; anonymous for the token of requests without one.",
    ),
    flag("id", Kind::Value, "Old name of -accessor-id."),
];
static DESCRIPTION: Flag = flag("description", Kind::Value, "Description of the token.");
static NAME: Flag = flag("name", Kind::Value, "Name of the token, for display.");
static CREATE: [Flag; 4] = [
    flag("accessor", Kind::Value, "Accessor id, a UUID. Default: random."),
    flag("secret", Kind::Value, "Secret, a UUID. Default: random."),
    flag("local", Kind::Bool, "Make the token valid only in this datacenter."),
    flag(
        "expires-ttl",
        Kind::Value,
        "Time after which the token expires, such as 12h. At least 1m.",
    ),
];
static READ: [Flag; 2] = [
    flag("self", Kind::Bool, "Show the token with which the command is run."),
    flag("expanded", Kind::Bool, "Also show the rules of all policies of the token."),
];
static APPEND: [Flag; 6] = [
    flag("append-policy-id", Kind::List, "Id of a policy to add."),
    flag("append-policy-name", Kind::List, "Name of a policy to add."),
    flag("append-role-id", Kind::List, "Id of a role to add."),
    flag("append-role-name", Kind::List, "Name of a role to add."),
    flag("append-service-identity", Kind::List, "Permissions of a service to add."),
    flag("append-node-identity", Kind::List, "Permissions of a node's agent to add."),
];
/// Flags that make an update add the given permissions instead of replacing the existing ones, each
/// with the field to which it applies.
const MERGE: [(&str, &str); 4] = [
    ("merge-policies", "Policies"),
    ("merge-roles", "Roles"),
    ("merge-service-identities", "ServiceIdentities"),
    ("merge-node-identities", "NodeIdentities"),
];

pub(super) const COMMANDS: [Command; 6] = [
    Command {
        name: "acl token create",
        summary: "Creates a token and prints it with its secret.
A token for a team's programs, with the role NAME-app, also gets the policy NAME-home.

    muster acl token create -description='web servers' -policy-name=web
    muster acl token create -service-identity=web -node-identity=n1:dc1 -expires-ttl=24h",
        arguments: "",
        flags: || [&[NAME, DESCRIPTION], &CREATE[..], &SHARED, &OF_TOKENS, &OUTPUT].concat(),
        client: true,
        run: create,
    },
    Command {
        name: "acl token read",
        summary: "Shows a token.",
        arguments: "",
        flags: || [&ACCESSOR[..], &READ, &OUTPUT].concat(),
        client: true,
        run: read,
    },
    Command {
        name: "acl token update",
        summary: "Changes a token.
Given permissions replace the existing ones of the same kind, such as policies. To add permissions, use
the flags that begin with -append.",
        arguments: "",
        flags: || {
            let merge = MERGE.map(|(name, _)| {
                flag(name, Kind::Bool, "Add the given permissions of this kind, as -append… does.")
            });
            let own = [&ACCESSOR[..], &[NAME, DESCRIPTION], &SHARED, &OF_TOKENS].concat();
            [&own[..], &APPEND, &TEMPLATES_OF_UPDATE, &merge, &[moves::YES], &OUTPUT].concat()
        },
        client: true,
        run: update,
    },
    Command {
        name: "acl token clone",
        summary: "Creates a token with the permissions of another one.",
        arguments: "",
        flags: || [&ACCESSOR[..], &[DESCRIPTION], &OUTPUT].concat(),
        client: true,
        run: clone,
    },
    Command {
        name: "acl token delete",
        summary: "Deletes a token. Requests with it are then rejected.",
        arguments: "",
        flags: || ACCESSOR.to_vec(),
        client: true,
        run: |given| {
            no_arguments(given)?;
            let agent = BlockingClient::new(given)?;
            TOKEN.delete(&agent, given, &accessor(&agent, given)?)
        },
    },
    Command {
        name: "acl token list",
        summary: "Lists the tokens.",
        arguments: "",
        flags: || OUTPUT.to_vec(),
        client: true,
        run: |given| print_list(given, TOKEN.all, &[], "\n", show::token),
    },
];

/// Returns the whole accessor id of the token that the flags select.
fn accessor(agent: &BlockingClient, given: &ParsedArgs) -> Result<String, Failure> {
    let id = given.get("accessor-id").or_else(|| given.get("id")).filter(|id| !id.is_empty());
    let id = id.ok_or("Missing required -accessor-id flag")?;
    TOKEN.whole_id(agent, id)
}

fn create(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    let agent = BlockingClient::new(given)?;
    let mut token = Map::new();
    let fields = [
        ("accessor", "AccessorID"),
        ("secret", "SecretID"),
        ("name", "Name"),
        ("description", "Description"),
        ("expires-ttl", "ExpirationTTL"),
    ];
    set_texts(&mut token, given, &fields);
    token.insert("Local".to_owned(), given.is("local").into());
    permissions::replace(&mut token, permissions::from_flags(&agent, given, "")?);
    moves::add_home_policy(&agent, "token", &mut token)?;
    output.print(&agent.put(TOKEN.one, &[], body(token))?, show::token)
}

fn read(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    let agent = BlockingClient::new(given)?;
    let path = match given.is("self") {
        true => TOKEN.path("self"),
        false => TOKEN.path(&accessor(&agent, given)?),
    };
    if given.is("expanded") {
        let answer = agent.ok(Method::GET, &path, &[("expanded", "")], None)?;
        return output.print(&answer, show::expanded_token);
    }
    output.print(&TOKEN.read(&agent, &path)?, show::token)
}

fn update(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    let agent = BlockingClient::new(given)?;
    let path = TOKEN.path(&accessor(&agent, given)?);
    let mut token: Map<String, Value> = parse(&TOKEN.read(&agent, &path)?)?;
    set_texts(&mut token, given, &[("name", "Name"), ("description", "Description")]);
    let merged = |field: &str| MERGE.iter().any(|(flag, of)| *of == field && given.is(flag));
    let lists = permissions::from_flags(&agent, given, "")?;
    let (added, replaced) = lists.into_iter().partition(|(field, _)| merged(field));
    permissions::replace(&mut token, replaced);
    permissions::replace(&mut token, permissions::replaced_templates(given)?);
    permissions::append(&mut token, added);
    permissions::append(&mut token, permissions::from_flags(&agent, given, "append-")?);
    output.print(&TOKEN.write_confirmed(&agent, given, token)?, show::token)
}

fn clone(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    let agent = BlockingClient::new(given)?;
    let path = format!("{}/clone", TOKEN.path(&accessor(&agent, given)?));
    let mut fields = Map::new();
    set_texts(&mut fields, given, &[("description", "Description")]);
    output.print(&agent.put(&path, &[], body(fields))?, show::token)
}
