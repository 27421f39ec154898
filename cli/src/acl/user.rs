//! `acl user create|read|update|password|delete|list`.

use client::{BlockingClient, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::out;
use reqwest::{Method, StatusCode};
use serde_json::{Map, Value, json};

use super::moves::{self, EditPreview};
use super::object::USER;
use super::permissions::{self, OF_TOKENS, SHARED};
use super::{
    Command, CommandResult, Failure, OUTPUT, OutputFormat, body, no_arguments, password,
    print_list, required, set_texts, show,
};

static NAME: Flag = flag("name", Kind::Value, "Name of the user.");
static DESCRIPTION: Flag = flag("description", Kind::Value, "Description of the user.");
static UPDATE: [Flag; 3] = [
    flag("change-password", Kind::Bool, "Ask for a new password on the terminal."),
    flag("password-file", Kind::Value, "File with a new password. - for stdin."),
    flag("no-merge", Kind::Bool, "Replace all permissions, instead of adding the given ones."),
];
static CHANGE: [Flag; 2] = [
    flag("old-password-file", Kind::Value, "File with the old password. Default: ask for it."),
    flag("password-file", Kind::Value, "File with the new password. Default: ask for it."),
];

/// Number of times that an update is tried while others change the roles of the user.
const ATTEMPTS_MAX: usize = 20;

const FIELDS: [(&str, &str); 2] = [("name", "Name"), ("description", "Description")];

pub(super) const COMMANDS: [Command; 6] = [
    Command {
        name: "acl user create",
        summary: "Creates a user: a name and a password for a new token.
Users log in with muster login, in the web UI, and with the clients of other protocols.
A user for a team's programs, with the role NAME-app, also gets the policy NAME-home.

    muster acl user create -name=ann -role-name=ops
    muster acl user create -name=shop -policy-name=shop -password-file=shop.password",
        arguments: "",
        flags: || [&[NAME, DESCRIPTION, password::FILE], &SHARED[..], &OF_TOKENS, &OUTPUT].concat(),
        client: true,
        run: create,
    },
    Command {
        name: "acl user read",
        summary: "Shows a user.",
        arguments: "",
        flags: || [&[NAME], &OUTPUT[..]].concat(),
        client: true,
        run: |given| {
            let output = OutputFormat::new(given)?;
            let path = USER.path(required(given, "name")?);
            output.print(&USER.read(&BlockingClient::new(given)?, &path)?, show::user)
        },
    },
    Command {
        name: "acl user update",
        summary: "Changes a user. The given permissions are added to the existing ones.
A new password gives the user's token a new secret, which ends all earlier logins.

    muster acl user update -name=ann -change-password
    muster acl user update -name=ann -no-merge -role-name=readers",
        arguments: "",
        flags: || {
            [&[NAME, DESCRIPTION, moves::YES], &UPDATE[..], &SHARED, &OF_TOKENS, &OUTPUT].concat()
        },
        client: true,
        run: update,
    },
    Command {
        name: "acl user password",
        summary: "Changes a user's password. It needs the old password, and no token.
The user's token gets a new secret, which ends all earlier logins.

    muster acl user password -name=ann",
        arguments: "",
        flags: || [&[NAME], &CHANGE[..]].concat(),
        client: true,
        run: change_password,
    },
    Command {
        name: "acl user delete",
        summary: "Deletes a user and its token.",
        arguments: "",
        flags: || vec![NAME],
        client: true,
        run: |given| {
            no_arguments(given)?;
            USER.delete(&BlockingClient::new(given)?, given, required(given, "name")?)?;
            Ok(())
        },
    },
    Command {
        name: "acl user list",
        summary: "Lists the users.",
        arguments: "",
        flags: || OUTPUT.to_vec(),
        client: true,
        run: |given| print_list(given, USER.all, &[], "\n", show::user),
    },
];

fn create(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    required(given, "name")?;
    let agent = BlockingClient::new(given)?;
    let mut user = Map::new();
    set_texts(&mut user, given, &FIELDS);
    permissions::replace(&mut user, permissions::from_flags(&agent, given, "")?);
    moves::add_home_policy(&agent, "user", &mut user)?;
    user.insert("Password".to_owned(), password::read(given, true)?.into());
    output.print(&agent.put(USER.one, &[], body(user))?, show::user)
}

fn update(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    let agent = BlockingClient::new(given)?;
    let name = required(given, "name")?;
    let changes_password = given.is("change-password") || given.get("password-file").is_some();
    let password = changes_password.then(|| password::read(given, true)).transpose()?;

    output.print(&write_update(&agent, given, name, password.as_deref())?, show::user)
}

/// Applies the flags to the user with this name. Returns the agent's JSON.
fn write_update(
    agent: &BlockingClient,
    given: &ParsedArgs,
    name: &str,
    password: Option<&str>,
) -> Result<Vec<u8>, Failure> {
    let path = &USER.path(name);
    for _ in 0..ATTEMPTS_MAX {
        let mut user: Map<String, Value> = parse(&USER.read(agent, path)?)?;
        let roles = user.get("Roles").and_then(Value::as_array).into_iter().flatten();
        let roles = roles.filter_map(|role| role["ID"].as_str()).collect::<Vec<_>>().join(",");
        if given.is("no-merge") {
            user.retain(|field, _| field == "Description");
        }
        set_texts(&mut user, given, &FIELDS);
        permissions::append(&mut user, permissions::from_flags(agent, given, "")?);

        let edit = moves::edit("user", name, user.clone().into());
        let preview = EditPreview::confirmed(agent, given, edit)?;

        user.extend(password.map(|text| ("Password".to_owned(), Value::from(text))));
        // The owner of a namespace may give or take a role in the meantime.
        let query = [&[("if-roles", &*roles)], preview.query()].concat();
        let answer = agent.call(Method::PUT, path, &query, body(user))?;
        if answer.status != StatusCode::CONFLICT {
            let written = answer.accepted()?.body;
            preview.warn();
            return Ok(written);
        }
    }
    Err("others keep changing the roles of this user: try again".into())
}

fn change_password(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let (name, agent) = (required(given, "name")?, BlockingClient::new(given)?);
    let old = password::read_from(given, "old-password-file", "Old password:", false)?;
    let new = password::read_from(given, "password-file", "New password:", true)?;
    let change = json!({"Name": name, "Password": old, "NewPassword": new});
    agent.put("/v1/acl/password", &[], Some(change.to_string().into_bytes()))?;
    out::line(format!("Password of {name} changed. All earlier logins have ended."));
    Ok(())
}
