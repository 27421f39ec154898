//! `acl binding-rule create|read|update|delete|list`.

use client::{BlockingClient, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag, invalid};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::object::BINDING_RULE;
use super::{
    Command, CommandResult, Failure, OUTPUT, OutputFormat, body, no_arguments, pair, print_list,
    required, set_texts, show,
};

static ID: Flag = flag("id", Kind::Value, "Id of the binding rule, or the beginning of the id.");
static METHOD: Flag = flag("method", Kind::Value, "Name of the auth method.");
static CONTENT: [Flag; 5] = [
    flag("description", Kind::Value, "Description of the binding rule."),
    flag(
        "selector",
        Kind::Value,
        "Filter that selects the logins to which the rule applies. Default: all.",
    ),
    flag(
        "bind-type",
        Kind::Value,
        "Kind of permissions: service, node, role, policy or templated-policy. Default service.",
    ),
    flag(
        "bind-name",
        Kind::Value,
        "Name of this service, node, role and so on. Can contain variables of the login: ${a.b}.",
    ),
    flag("bind-vars", Kind::List, "Variable of a templated policy, such as name=api."),
];
static NO_MERGE: Flag =
    flag("no-merge", Kind::Bool, "Replace the whole rule, not only the given fields.");

pub(super) const COMMANDS: [Command; 5] = [
    Command {
        name: "acl binding-rule create",
        summary: "Creates a binding rule, which gives permissions to the tokens of an auth method.

    muster acl binding-rule create -method=ci -bind-type=role -bind-name=deploy \\
        -selector='value.branch == main'",
        arguments: "",
        flags: || [&[METHOD], &CONTENT[..], &OUTPUT].concat(),
        client: true,
        run: create,
    },
    Command {
        name: "acl binding-rule read",
        summary: "Shows a binding rule.",
        arguments: "",
        flags: || [&[ID], &OUTPUT[..]].concat(),
        client: true,
        run: |given| {
            let output = OutputFormat::new(given)?;
            output.print(&chosen(&BlockingClient::new(given)?, given)?, |rule, meta| {
                text(rule, true, meta)
            })
        },
    },
    Command {
        name: "acl binding-rule update",
        summary: "Changes a binding rule.",
        arguments: "",
        flags: || [&[ID, NO_MERGE], &CONTENT[..], &OUTPUT].concat(),
        client: true,
        run: update,
    },
    Command {
        name: "acl binding-rule delete",
        summary: "Deletes a binding rule. Existing tokens keep their permissions.",
        arguments: "",
        flags: || vec![ID],
        client: true,
        run: |given| {
            no_arguments(given)?;
            let agent = BlockingClient::new(given)?;
            let id = BINDING_RULE.whole_id(&agent, required(given, "id")?)?;
            BINDING_RULE.delete(&agent, given, &id)
        },
    },
    Command {
        name: "acl binding-rule list",
        summary: "Lists the binding rules, or only those of an auth method.",
        arguments: "",
        flags: || [&[METHOD], &OUTPUT[..]].concat(),
        client: true,
        run: |given| {
            let query = given.get("method").map(|method| ("authmethod", method));
            print_list(given, BINDING_RULE.all, query.as_slice(), "", |rule: &BindingRule, meta| {
                show::listed(&rule.id, &text(rule, false, meta))
            })
        },
    },
];

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct BindingRule {
    #[serde(rename = "ID")]
    id: String,
    description: String,
    auth_method: String,
    selector: String,
    bind_type: String,
    bind_name: String,
    bind_vars: Option<Map<String, Value>>,
    create_index: u64,
    modify_index: u64,
}

fn text(rule: &BindingRule, with_id: bool, meta: bool) -> String {
    let mut lines = show::FieldLines::new(14);
    if with_id {
        lines.field("ID", &rule.id);
    }
    lines.field("AuthMethod", &rule.auth_method);
    lines.field("Description", &rule.description);
    lines.field("BindType", &rule.bind_type);
    lines.field("BindName", &rule.bind_name);
    for (name, value) in rule.bind_vars.iter().flatten() {
        lines.field("BindVars", format_args!("{name}={}", value.as_str().unwrap_or_default()));
    }
    lines.field("Selector", &rule.selector);
    if meta {
        lines.field("Create Index", rule.create_index);
        lines.field("Modify Index", rule.modify_index);
    }
    lines.text
}

/// Reads the binding rule that `-id` selects. Returns the agent's JSON.
fn chosen(agent: &BlockingClient, given: &ParsedArgs) -> Result<Vec<u8>, Failure> {
    let id = BINDING_RULE.whole_id(agent, required(given, "id")?)?;
    BINDING_RULE.read(agent, &BINDING_RULE.path(&id))
}

/// Copies the flags to the fields of a binding rule.
fn set(rule: &mut Map<String, Value>, given: &ParsedArgs) -> CommandResult {
    let texts = [
        ("description", "Description"),
        ("selector", "Selector"),
        ("bind-type", "BindType"),
        ("bind-name", "BindName"),
    ];
    set_texts(rule, given, &texts);
    let mut variables = Map::new();
    for text in given.list("bind-vars") {
        let (name, value) =
            pair(text).ok_or_else(|| invalid(text, "bind-vars", "use name=value"))?;
        variables.insert(name.to_owned(), value.into());
    }
    if !variables.is_empty() {
        rule.insert("BindVars".to_owned(), variables.into());
    }
    rule.entry("BindType").or_insert(json!("service"));
    Ok(())
}

fn create(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    let mut rule = Map::new();
    rule.insert("AuthMethod".to_owned(), required(given, "method")?.into());
    required(given, "bind-name")?;
    set(&mut rule, given)?;
    let answer = BlockingClient::new(given)?.put(BINDING_RULE.one, &[], body(rule))?;
    output.print(&answer, |rule, meta| text(rule, true, meta))
}

fn update(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    let agent = BlockingClient::new(given)?;
    let mut rule: Map<String, Value> = parse(&chosen(&agent, given)?)?;
    if given.is("no-merge") {
        required(given, "bind-name")?;
        // Keep the auth method as well as the id, because a binding rule cannot be moved to another
        // auth method.
        rule.retain(|field, _| matches!(field.as_str(), "ID" | "AuthMethod"));
    }
    set(&mut rule, given)?;
    output.print(&BINDING_RULE.write(&agent, rule)?, |rule, meta| text(rule, true, meta))
}
