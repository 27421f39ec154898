//! `namespace create|list|read|update|write|delete`, with the flags of Consul Enterprise.

use std::collections::BTreeMap;

use client::namespace::{Namespace, path};
use client::{BlockingClient, parse};
use cmdline::config_file::ConfigBlock;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag, invalid};
use cmdline::{Command, CommandResult, FORMAT, Failure, input, no_arguments, out, wants_json};
use model::api::namespace::settings;
use model::command::NamespaceCommandV1;
use model::namespace::nacos;
use reqwest::Method;
use serde_json::{Map, Value, json};

use super::acl::file_text;
use super::session::{indented, only, or_hyphen};
use crate::undo::{Deletion, UndoRoom};

const PATH: &str = "/v1/namespace";

/// The flag of each limit, and its field in the API.
const LIMITS: [(&str, &str); 2] =
    [("appconfig-bytes", "AppConfigBytes"), ("appconfig-file-bytes", "AppConfigFileBytes")];

/// The units of sizes, each with its number of bytes.
const UNITS: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];

static SETTINGS: &[Flag] = &[
    flag("name", Kind::Value, "Name of the namespace. It may also be given as the argument."),
    flag("description", Kind::Value, "What the namespace is for."),
    flag("meta", Kind::List, "Metadata, key=value."),
    flag(
        "appconfig-bytes",
        Kind::Value,
        "Limit for all releases and drafts of configuration files together, such as 1GiB. At first 256MiB.",
    ),
    flag(
        "appconfig-file-bytes",
        Kind::Value,
        "Limit for the content of one configuration file, at most 8MiB. At first 1MiB.",
    ),
];
static MERGE: Flag =
    flag("merge-meta", Kind::Bool, "Add -meta to the metadata, and keep the rest.");
static OUTPUT: [Flag; 2] = [flag("show-meta", Kind::Bool, "Also print the indexes."), FORMAT];

pub(super) const COMMANDS: [Command; 6] = [
    Command {
        name: "namespace create",
        summary: "Creates a namespace.
A namespace has its own keys, configuration files and instances without an agent. Other commands
select it with -namespace or MUSTER_NAMESPACE. For an id of Nacos that is not a name in lower case,
such as UAT or dev_1, the name gets a checksum.

    muster namespace create -description='Tests of the shop' dev
    muster kv put -namespace=dev shop/limit 10",
        arguments: "[<name>]",
        flags: || [SETTINGS, &OUTPUT].concat(),
        client: true,
        run: create,
    },
    Command {
        name: "namespace list",
        summary: "Lists the namespaces.",
        arguments: "",
        flags: || OUTPUT.to_vec(),
        client: true,
        run: list,
    },
    Command {
        name: "namespace read",
        summary: "Shows a namespace.",
        arguments: "<name>",
        flags: || OUTPUT.to_vec(),
        client: true,
        run: read,
    },
    Command {
        name: "namespace update",
        summary: "Changes the description, metadata or limits of a namespace.
Settings that are not given keep their value.

    muster namespace update -appconfig-bytes=1GiB default",
        arguments: "[<name>]",
        flags: || [SETTINGS, &[MERGE], &OUTPUT].concat(),
        client: true,
        run: update,
    },
    Command {
        name: "namespace write",
        summary: "Creates or changes a namespace as a file in HCL or JSON describes it.
The file - is the standard input. Limits that the file omits keep their value.

    name        = \"dev\"
    description = \"Tests of the shop\"
    meta   { team = \"shop\" }
    limits { appconfig_bytes = 67108864 }",
        arguments: "<file>",
        flags: || OUTPUT.to_vec(),
        client: true,
        run: write,
    },
    Command {
        name: "namespace delete",
        summary: "Deletes a namespace with everything in it.
On a terminal, the command asks first.",
        arguments: "<name>",
        flags: Vec::new,
        client: true,
        run: delete,
    },
];

/// Returns the title and the text of each field.
fn fields(namespace: Namespace, with_indexes: bool) -> Vec<(&'static str, String)> {
    let meta: Vec<_> = namespace.meta.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let mut fields = vec![
        ("Name", namespace.name),
        ("Description", or_hyphen(namespace.description)),
        ("Meta", or_hyphen(meta.join(", "))),
    ];
    fields.extend(LIMITS.map(|(_, field)| {
        (field, or_hyphen(namespace.limits.get(field).copied().map(size).unwrap_or_default()))
    }));
    if with_indexes {
        fields.push(("CreateIndex", namespace.create_index.to_string()));
        fields.push(("ModifyIndex", namespace.modify_index.to_string()));
    }
    fields
}

fn create(given: &ParsedArgs) -> CommandResult {
    wants_json(given)?;
    let id = name(given)?;
    let agent = BlockingClient::new(given)?;
    let (name, meta) = name_and_meta(&agent, id)?;
    print(given, &agent.put(PATH, &[], Some(body(given, &name, "", meta)?))?)
}

/// Returns the name and the metadata for a namespace that clients of Nacos find under this id. Says so
/// if the name differs, or if they will not find it.
pub(super) fn name_and_meta(
    agent: &BlockingClient,
    id: &str,
) -> Result<(String, BTreeMap<String, String>), Failure> {
    let Some(settings) = nacos::namespace_settings(id, "", "") else {
        out::error(format!("warning: for clients of Nacos, {id} means the namespace default"));
        return Ok((id.to_owned(), BTreeMap::new()));
    };
    let (name, meant) = (settings.name.to_string(), agent.run(agent.namespace_for(id))?);
    if meant != name && agent.call(Method::GET, &path(&meant), &[], None)?.found()?.is_some() {
        return Err(format!(
            "the namespace {meant} already exists, and clients of Nacos do not find it under {id}: \
             write {meant}, or choose another name"
        )
        .into());
    }
    if name != id {
        out::error(format!(
            "note: commands and clients of Nacos find this namespace under {id}; policies, DNS and \
             the HTTP API need its name {name}"
        ));
    }
    Ok((name, settings.meta.iter().map(|(key, it)| (key.to_string(), it.to_string())).collect()))
}

fn list(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let agent = BlockingClient::new(given)?;
    let answer = agent.read_list(&[("operator", "")], agent.namespaces())?;
    if json {
        return indented(&answer.response.body);
    }
    let mut rows: Vec<Vec<String>> = Vec::new();
    for namespace in answer.value {
        let fields = fields(namespace, given.is("show-meta"));
        if rows.is_empty() {
            rows.push(fields.iter().map(|(title, _)| (*title).to_owned()).collect());
        }
        rows.push(fields.into_iter().map(|(_, text)| text).collect());
    }
    out::lines(out::table(&rows));
    Ok(())
}

fn read(given: &ParsedArgs) -> CommandResult {
    let (id, agent) = (only(given, "NAME")?, BlockingClient::new(given)?);
    let path = path(&agent.run(agent.namespace_for(id))?);
    print(given, &agent.ok(Method::GET, &path, &[], None)?)
}

fn update(given: &ParsedArgs) -> CommandResult {
    wants_json(given)?;
    let agent = BlockingClient::new(given)?;
    let name = &agent.run(agent.namespace_for(name(given)?))?;
    let mut before = agent.read(agent.namespace_named(name))?;
    if !given.list("meta").is_empty() && !given.is("merge-meta") {
        before.meta.clear();
    }
    let body = body(given, name, &before.description, before.meta)?;
    print(given, &agent.put(&path(name), &[], Some(body))?)
}

fn write(given: &ParsedArgs) -> CommandResult {
    wants_json(given)?;
    let file = only(given, "FILE")?;
    let text = file_text(file)?;
    let (block, warnings) = ConfigBlock::of_file(if file == "-" { "stdin" } else { file }, &text)?;
    out::errors(warnings.iter().map(|warning| format!("warning: {warning}")));
    let in_file = |cause: String| format!("{}: {cause}", block.place_of(&cause));
    let command = settings(block.value()).map(NamespaceCommandV1::Put);
    let command = command.map_err(|error| in_file(error.to_string()))?;
    if command.name().is_empty() {
        return Err(in_file("the setting name is missing".to_owned()).into());
    }
    command.check().map_err(in_file)?;
    let mut fields = block.value().as_object().into_iter().flatten();
    let written = fields.find(|(key, _)| key.eq_ignore_ascii_case("name"));
    if written.is_some_and(|(_, written)| written.as_str() != Some(&**command.name())) {
        let name = command.name();
        out::error(format!("warning: clients of Nacos find this namespace only under {name}"));
    }
    let path = path(command.name());
    let body = block.value().to_string();
    print(given, &BlockingClient::new(given)?.put(&path, &[], Some(body.into_bytes()))?)
}

fn delete(given: &ParsedArgs) -> CommandResult {
    let id = only(given, "NAME")?;
    let mut agent = BlockingClient::new(given)?;
    let name = agent.run(agent.namespace_for(id))?;
    let path = path(&name);
    let question = format!(
        "Delete the namespace {name} with all its keys, configuration files, znodes and instances?"
    );
    if input::user_declines(&question) {
        return Err("nothing was deleted".into());
    }
    agent.leave_namespace();
    let room = UndoRoom::confirm(&agent, Deletion::Namespace(&name), false)?;
    let response = agent.call(Method::DELETE, &path, &[], None)?.accepted()?;
    out::line(format!("Namespace deleted: {name}"));
    room.hint(&agent, &response);
    Ok(())
}

/// Returns the name from `-name` or from the argument.
fn name(given: &ParsedArgs) -> Result<&str, Failure> {
    match given.get("name").filter(|name| !name.is_empty()) {
        Some(name) => no_arguments(given).map(|()| name),
        None => only(given, "NAME"),
    }
}

/// Returns the body of a request: `description` and `meta`, changed by the flags.
fn body(
    given: &ParsedArgs,
    name: &str,
    description: &str,
    mut meta: BTreeMap<String, String>,
) -> Result<Vec<u8>, String> {
    for pair in given.list("meta") {
        let (key, value) = pair.split_once('=').ok_or(format!("-meta {pair}: use key=value"))?;
        meta.insert(key.to_owned(), value.to_owned());
    }
    let mut limits = Map::new();
    for (flag, field) in LIMITS {
        let Some(bytes) = size_flag(given, flag)? else { continue };
        limits.insert(field.to_owned(), Value::from(bytes));
    }
    let description = given.get("description").unwrap_or(description);
    let body = json!({"Name": name, "Description": description, "Meta": meta, "Limits": limits});
    Ok(body.to_string().into_bytes())
}

/// Prints the namespace in a response.
fn print(given: &ParsedArgs, answer: &[u8]) -> CommandResult {
    if wants_json(given)? {
        return indented(answer);
    }
    let fields = fields(parse::<Namespace>(answer)?, given.is("show-meta"));
    out::lines(fields.iter().map(|(title, text)| format!("{title:<20}{text}")));
    Ok(())
}

/// Formats a number of bytes in the largest unit that needs no fraction.
pub(super) fn size(bytes: u64) -> String {
    let unit = UNITS.into_iter().find(|(_, unit)| bytes >= *unit && bytes.is_multiple_of(*unit));
    unit.map_or_else(|| bytes.to_string(), |(name, unit)| format!("{}{name}", bytes / unit))
}

/// Returns the value of a flag that takes a number of bytes.
pub(super) fn size_flag(given: &ParsedArgs, flag: &str) -> Result<Option<u64>, String> {
    let Some(text) = given.get(flag) else { return Ok(None) };
    let advice = "use a number of bytes, or one such as 64MiB";
    parse_size(text).map(Some).ok_or_else(|| invalid(text, flag, advice))
}

fn parse_size(text: &str) -> Option<u64> {
    let with_unit = UNITS.iter().find_map(|(name, unit)| Some((text.strip_suffix(name)?, *unit)));
    let (number, unit) = with_unit.unwrap_or((text, 1));
    number.trim_end().parse::<u64>().ok()?.checked_mul(unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_sizes_can_be_given_again() {
        for (bytes, text) in
            [(0, "0"), (1_000, "1000"), (1_536 << 10, "1536KiB"), (1 << 30, "1GiB")]
        {
            assert_eq!((size(bytes).as_str(), parse_size(text)), (text, Some(bytes)));
        }
        for wrong in ["", "MiB", "1.5MiB", "-1", "1MB", "18446744073709551615GiB"] {
            assert_eq!(parse_size(wrong), None, "{wrong}");
        }
    }
}
