//! `acl auth-method create|read|update|delete|list`.

use client::{BlockingClient, parse};
use cmdline::config_file;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{
    Command, CommandResult, Failure, OUTPUT, OutputFormat, body, document_argument, no_arguments,
    out, print_list, required, set_texts, show, text_argument,
};

const ONE: &str = "/v1/acl/auth-method";

static NAME: Flag = flag("name", Kind::Value, "Name of the auth method.");
static TYPE: Flag =
    flag("type", Kind::Value, "Type of the auth method: jwt, kubernetes, ldap or oidc.");
static CONTENT: [Flag; 9] = [
    flag("display-name", Kind::Value, "Name for display."),
    flag("description", Kind::Value, "Description of the auth method."),
    flag(
        "max-token-ttl",
        Kind::Value,
        "Lifetime of the tokens, such as 1h. Default: 8h for ldap and oidc, otherwise no limit.",
    ),
    flag("token-locality", Kind::Value, "Where the tokens are valid: local or global."),
    flag("token-name-format", Kind::Value, "Name of the tokens, such as ci-${value.job}."),
    flag("kubernetes-host", Kind::Value, "URL of the Kubernetes API server."),
    flag(
        "kubernetes-ca-cert",
        Kind::Value,
        "Certificate of that server's CA: PEM, @file, or - for stdin.",
    ),
    flag(
        "kubernetes-service-account-jwt",
        Kind::Value,
        "Token of the service account that checks logins: as text, @file, or - for stdin.",
    ),
    flag(
        "config",
        Kind::Value,
        "All settings of the type as JSON: as text, @file, or - for stdin.",
    ),
];
static NO_MERGE: Flag =
    flag("no-merge", Kind::Bool, "Replace the whole auth method, not only the given fields.");

pub(super) const COMMANDS: [Command; 5] = [
    Command {
        name: "acl auth-method create",
        summary: "Creates an auth method, with which programs log in to get a token.
Binding rules say what the tokens may do.

    muster acl auth-method create -type=jwt -name=ci -max-token-ttl=1h -config=@ci.json",
        arguments: "",
        flags: || [&[TYPE, NAME], &CONTENT[..], &OUTPUT].concat(),
        client: true,
        run: create,
    },
    Command {
        name: "acl auth-method read",
        summary: "Shows an auth method.",
        arguments: "",
        flags: || [&[NAME], &OUTPUT[..]].concat(),
        client: true,
        run: |given| {
            let output = OutputFormat::new(given)?;
            output.print(&chosen(&BlockingClient::new(given)?, given)?, text)
        },
    },
    Command {
        name: "acl auth-method update",
        summary: "Changes an auth method.",
        arguments: "",
        flags: || [&[NAME, NO_MERGE], &CONTENT[..], &OUTPUT].concat(),
        client: true,
        run: update,
    },
    Command {
        name: "acl auth-method delete",
        summary: "Deletes an auth method, its binding rules and the tokens that it created.",
        arguments: "",
        flags: || vec![NAME],
        client: true,
        run: |given| {
            no_arguments(given)?;
            let name = required(given, "name")?;
            BlockingClient::new(given)?.ok(Method::DELETE, &client::path(ONE, name), &[], None)?;
            out::line(format!("Auth method \"{name}\" deleted successfully"));
            Ok(())
        },
    },
    Command {
        name: "acl auth-method list",
        summary: "Lists the auth methods.",
        arguments: "",
        flags: || OUTPUT.to_vec(),
        client: true,
        run: |given| {
            print_list(given, "/v1/acl/auth-methods", &[], "", |method: &AuthMethod, meta| {
                show::listed(&method.name, &fields(method, false, meta))
            })
        },
    },
];

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct AuthMethod {
    name: String,
    #[serde(rename = "Type")]
    kind: String,
    display_name: String,
    description: String,
    #[serde(rename = "MaxTokenTTL")]
    max_token_ttl: String,
    token_locality: String,
    token_name_format: String,
    config: Value,
    create_index: u64,
    modify_index: u64,
}

fn fields(method: &AuthMethod, named: bool, meta: bool) -> String {
    let mut lines = show::FieldLines::new(16);
    if named {
        lines.field("Name", &method.name);
    }
    lines.field("Type", &method.kind);
    lines.field("Description", &method.description);
    for (name, value) in [
        ("Display Name", &method.display_name),
        ("Max Token TTL", &method.max_token_ttl),
        ("Token Locality", &method.token_locality),
        ("Token Names", &method.token_name_format),
    ] {
        if !value.is_empty() {
            lines.field(name, value);
        }
    }
    if meta {
        lines.field("Create Index", method.create_index);
        lines.field("Modify Index", method.modify_index);
    }
    lines.text
}

fn text(method: &AuthMethod, meta: bool) -> String {
    let config = model::api::json::indented(method.config.to_string().as_bytes());
    let config = String::from_utf8_lossy(&config);
    format!("{}Config:\n{}", fields(method, true, meta), cmdline::escape::json(&config))
}

/// Reads the auth method that `-name` selects. Returns the agent's JSON.
fn chosen(agent: &BlockingClient, given: &ParsedArgs) -> Result<Vec<u8>, Failure> {
    let path = client::path(ONE, required(given, "name")?);
    let answer = agent.ok(Method::GET, &path, &[], None);
    answer.map_err(|error| format!("cannot read the auth method: {error}").into())
}

/// Copies the flags to the fields of an auth method.
fn set(method: &mut Map<String, Value>, given: &ParsedArgs) -> CommandResult {
    let texts = [
        ("name", "Name"),
        ("type", "Type"),
        ("display-name", "DisplayName"),
        ("description", "Description"),
        ("max-token-ttl", "MaxTokenTTL"),
        ("token-locality", "TokenLocality"),
        ("token-name-format", "TokenNameFormat"),
    ];
    set_texts(method, given, &texts);
    if let Some(argument) = given.get("config") {
        let config = config_file::text::parse(&document_argument("config", argument)?);
        let config = config.map_err(|error| format!("-config is not JSON: {error}"))?;
        method.insert("Config".to_owned(), config);
    }
    for (flag, setting) in [
        ("kubernetes-host", "Host"),
        ("kubernetes-ca-cert", "CACert"),
        ("kubernetes-service-account-jwt", "ServiceAccountJWT"),
    ] {
        let Some(argument) = given.get(flag) else { continue };
        let value = match setting {
            "Host" => argument.to_owned(),
            "CACert" => document_argument(flag, argument)?,
            _ => text_argument(argument)?.trim().to_owned(),
        };
        let config = method.entry("Config").or_insert(Value::Null);
        if !config.is_object() {
            *config = json!({});
        }
        config[setting] = value.into();
    }
    Ok(())
}

fn create(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    required(given, "type")?;
    required(given, "name")?;
    let mut method = Map::new();
    set(&mut method, given)?;
    output.print(&BlockingClient::new(given)?.put(ONE, &[], body(method))?, text)
}

fn update(given: &ParsedArgs) -> CommandResult {
    let output = OutputFormat::new(given)?;
    let agent = BlockingClient::new(given)?;
    let mut method: Map<String, Value> = parse(&chosen(&agent, given)?)?;
    if given.is("no-merge") {
        // Keep the type as well as the name, because the type of an auth method cannot be changed.
        method.retain(|field, _| matches!(field.as_str(), "Name" | "Type"));
    }
    set(&mut method, given)?;
    let path = client::path(ONE, required(given, "name")?);
    output.print(&agent.put(&path, &[], body(method))?, text)
}
