//! `config read|list|write|delete`: config entries.

use client::{ApiError, BlockingClient, parse};
use cmdline::config_file::EntryFile;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, no_arguments, out, wants_json};
use model::Name;
use model::config_entry::ConfigKind;
use reqwest::Method;
use serde_json::Value;

use super::acl::file_text;
use super::session::indented;
use super::verbatim;

static KIND: Flag = flag("kind", Kind::Value, "Kind of the entry, such as service-defaults.");
static NAME: Flag = flag("name", Kind::Value, "Name of the entry.");
static CAS: [Flag; 2] = [
    flag("cas", Kind::Bool, "Do nothing if the entry has another index than -modify-index."),
    flag("modify-index", Kind::Value, "Index that the entry must have; for write, 0 creates it."),
];
static FILTER: Flag = flag("filter", Kind::Value, "Filter expression, for service-defaults only.");
static FILE: Flag = flag("filename", Kind::Value, "File from which to read the kind and name.");

pub(super) const COMMANDS: [Command; 4] = [
    Command {
        name: "config read",
        summary: "Prints a config entry as JSON.",
        arguments: "",
        flags: || vec![KIND, NAME],
        client: true,
        run: read,
    },
    Command {
        name: "config list",
        summary: "Lists the names of the config entries of a kind.",
        arguments: "",
        flags: || vec![KIND, FILTER, FORMAT],
        client: true,
        run: list,
    },
    Command {
        name: "config write",
        summary: "Creates or replaces a config entry.
The file contains the entry as HCL or JSON. - stands for stdin.

    muster config write web.hcl
    muster config write -cas -modify-index=0 web.hcl",
        arguments: "<file>",
        flags: || CAS.to_vec(),
        client: true,
        run: write,
    },
    Command {
        name: "config delete",
        summary: "Deletes a config entry.",
        arguments: "",
        flags: || [&[KIND, NAME, FILE][..], &CAS].concat(),
        client: true,
        run: delete,
    },
];

fn required<'a>(given: &'a ParsedArgs, flag: &str) -> Result<&'a str, Failure> {
    let value = given.get(flag).filter(|value| !value.is_empty());
    value.ok_or_else(|| verbatim(format!("Must specify the -{flag} parameter")))
}

/// Returns the value of `-name`. The flag may be omitted if there can be only one entry of the
/// kind.
fn name(given: &ParsedArgs, kind: &str) -> Result<Name, Failure> {
    if given.get("name").is_none_or(str::is_empty) {
        let only = ConfigKind::parse(kind).ok().and_then(|kind| kind.stored_name("").ok());
        if let Some(only) = only.filter(|name| !name.is_empty()) {
            return Ok(only);
        }
    }
    required(given, "name").map(Name::from)
}

fn path(kind: &str, name: &str) -> String {
    client::path(&format!("/v1/config/{}", client::escape(kind)), name)
}

fn read(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let kind = required(given, "kind")?;
    let name = name(given, kind)?;
    let answer = BlockingClient::new(given)?.ok(Method::GET, &path(kind, &name), &[], None);
    let failed =
        |error: ApiError| verbatim(format!("Error reading config entry {kind}/{name}: {error}"));
    indented(&answer.map_err(failed)?)
}

fn list(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let kind = required(given, "kind")?;
    let json = wants_json(given)?;
    let path = format!("/v1/config/{}", client::escape(kind));
    let filter = given.get("filter").map(|filter| ("filter", filter));
    let answer = BlockingClient::new(given)?.list(&[("service", "")], &path, filter.as_slice());
    let failed = |error: ApiError| {
        verbatim(format!("Error listing config entries for kind \"{kind}\": {error}"))
    };
    let entries: Vec<Value> = parse(&answer.map_err(failed)?.body)?;
    if json {
        out::value(&Value::Array(entries));
        return Ok(());
    }
    for entry in entries {
        // The only entry of the kind `mesh` has no name.
        out::line(entry.get("Name").and_then(Value::as_str).unwrap_or(kind));
    }
    Ok(())
}

/// Reads an entry from a file or from stdin, and prints the warnings about it. Also returns its
/// kind and name.
fn from_file(path: &str) -> Result<(EntryFile, ConfigKind, Name), Failure> {
    let file = EntryFile::parse(if path == "-" { "stdin" } else { path }, &file_text(path)?)
        .map_err(|why| verbatim(format!("Failed to decode config entry input: {why}")))?;
    for warning in &file.warnings {
        out::error(format!("warning: {warning}"));
    }
    let (kind, name) = (file.entry.kind(), file.entry.name());
    let name = kind.stored_name(name).unwrap_or_else(|_| name.into());
    Ok((file, kind, name))
}

/// Returns the value of the query parameter `cas`, or `None` if the request has no condition.
fn cas(given: &ParsedArgs) -> Result<Option<String>, Failure> {
    let index = given.number("modify-index")?;
    match given.is("cas") {
        true => Ok(Some(index.unwrap_or(0).to_string())),
        false if index.is_some() => Err(verbatim("Cannot specify -modify-index without -cas")),
        false => Ok(None),
    }
}

fn write(given: &ParsedArgs) -> CommandResult {
    let [file] = &given.rest[..] else {
        let text =
            "Must provide exactly one positional argument to specify the config entry to write";
        return Err(verbatim(text));
    };
    let cas = cas(given)?;
    let (file, kind, name) = from_file(file)?;
    let query = cas.as_deref().map(|index| ("cas", index));
    let body = file.block.value().to_string().into_bytes();
    let answer = BlockingClient::new(given)?.put("/v1/config", query.as_slice(), Some(body));
    let failed = |error: String| {
        // The servers refuse an invalid entry with status 500 or 400.
        let cause = ["500", "400"]
            .iter()
            .find_map(|code| error.strip_prefix("Unexpected response code: ")?.strip_prefix(code));
        let place = cause.map(|cause| format!("; see {}", file.block.place_of(cause)));
        let place = place.unwrap_or_default();
        verbatim(format!("Error writing config entry {kind}/{name}: {error}{place}"))
    };
    if !parse::<bool>(&answer.map_err(|error| failed(error.into()))?)? {
        return Err(verbatim(format!("Config entry not updated: {kind}/{name}")));
    }
    out::line(format!("Config entry written: {kind}/{name}"));
    if !kind.has_effect() {
        out::error(format!("warning: entries of the kind {kind} are stored, but have no effect"));
    }
    Ok(())
}

fn delete(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let (kind, name) = match given.get("filename") {
        Some(_) if given.get("kind").is_some() || given.get("name").is_some() => {
            return Err(verbatim("filename can't be used with kind or name"));
        }
        Some(file) => {
            let (_, kind, name) = from_file(file)?;
            (kind.word().to_owned(), name)
        }
        None if given.get("kind").is_none() => {
            return Err(verbatim("Must specify the -kind or -filename parameter"));
        }
        None => {
            let kind = required(given, "kind")?;
            (kind.to_owned(), name(given, kind)?)
        }
    };
    let cas = cas(given)?;
    if cas.as_deref() == Some("0") {
        return Err(verbatim("Must specify a -modify-index greater than 0 with -cas"));
    }
    let query = cas.as_deref().map(|index| ("cas", index));
    let path = path(&kind, &name);
    let answer = BlockingClient::new(given)?.ok(Method::DELETE, &path, query.as_slice(), None);
    let failed =
        |error: ApiError| verbatim(format!("Error deleting config entry {kind}/{name}: {error}"));
    // Without -cas, the response is an empty object.
    if answer.map_err(failed)? == b"false" {
        return Err(verbatim(format!("Config entry not deleted: {kind}/{name}")));
    }
    out::line(format!("Config entry deleted: {kind}/{name}"));
    Ok(())
}
