//! `kv get`, `kv put`, `kv delete`.

pub(super) mod history;
mod import;
mod json_list;
pub(super) mod queue;
pub(super) mod transfer;
mod tree;

use std::borrow::Cow;

use client::kv::{KvEntry, path};
use client::{ApiResponse, BlockingClient, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, escape, input, out, wants_json};
use reqwest::Method;
use serde_json::{Value, json};

use self::tree::KeyTree;
use super::verbatim;
use crate::undo::{Deletion, UndoRoom};

static GET: &[Flag] = &[
    flag("base64", Kind::Bool, "Print the value in base64."),
    flag("detailed", Kind::Bool, "Print all fields, not only the value."),
    flag("keys", Kind::Bool, "Print the keys that begin with the argument."),
    flag("recurse", Kind::Bool, "Print all keys that begin with the argument, and their values."),
    flag("separator", Kind::Value, "With -keys: list keys only up to this separator. Default /."),
];
static PUT: &[Flag] = &[
    flag("acquire", Kind::Bool, "Lock the key for -session."),
    flag("base64", Kind::Bool, "The value is given in base64."),
    flag("cas", Kind::Bool, "Write only if the key still has -modify-index."),
    flag("flags", Kind::Value, "Number to store with the value, up to 64 bits. Default 0."),
    flag("modify-index", Kind::Value, "Index for -cas; 0, the default: the key must not exist."),
    flag("release", Kind::Bool, "Release the lock of -session."),
    flag("session", Kind::Value, "Session for -acquire and -release."),
];
static DELETE: &[Flag] = &[
    flag("cas", Kind::Bool, "Delete only if the key still has -modify-index."),
    flag("force", Kind::Bool, "Do not ask before deleting all keys."),
    flag("modify-index", Kind::Value, "Index for -cas."),
    flag("recurse", Kind::Bool, "Delete all keys that begin with the argument."),
];

pub(super) const COMMANDS: [Command; 3] = [
    Command {
        name: "kv get",
        summary: "Prints the value of a key.
With -recurse or -keys the argument is a prefix, which may be left out to mean all keys.
With -format=json, values are in base64.

    muster kv get -detailed web/limit
    muster kv get -recurse web/
    muster kv get -keys -separator=/ web/",
        arguments: "[<key or prefix>]",
        flags: || [GET, &[FORMAT]].concat(),
        client: true,
        run: get,
    },
    Command {
        name: "kv put",
        summary: "Writes a key. The value is an argument, @file, or - for stdin.
Without a value, the key is written with an empty one.

    muster kv put web/limit 10
    muster kv put web/config @web.yaml
    muster kv put -cas -modify-index=844 web/limit 11
    muster kv put -acquire -session=ID web/leader me",
        arguments: "<key> [<value>]",
        flags: || PUT.to_vec(),
        client: true,
        run: put,
    },
    Command {
        name: "kv delete",
        summary: "Deletes a key, or all keys with a prefix.
With -recurse and no prefix, it deletes all keys. On a terminal, it asks first.",
        arguments: "<key or prefix>",
        flags: || DELETE.to_vec(),
        client: true,
        run: delete,
    },
];

fn print(entry: &KvEntry, base64: bool, detailed: bool, prefix: &[u8]) -> CommandResult {
    let text = entry.value.as_deref().unwrap_or("");
    let value = if base64 { text.as_bytes().to_vec() } else { decode_base64(text)? };
    if !detailed {
        out::raw(&[prefix, &value, b"\n"].concat());
        return Ok(());
    }
    let session = entry.session.as_deref().unwrap_or("-");
    for (name, text) in [
        ("CreateIndex", entry.create_index.to_string()),
        ("Flags", entry.flags.to_string()),
        ("Key", entry.key.clone()),
        ("LockIndex", entry.lock_index.to_string()),
        ("ModifyIndex", entry.modify_index.to_string()),
        ("Session", session.to_owned()),
    ] {
        out::line(format!("{name:<17}{text}"));
    }
    // Like Consul, print no spaces after the label if the value is empty.
    let name: &[u8] = if value.is_empty() { b"Value" } else { b"Value            " };
    out::raw(&[name, &value, b"\n"].concat());
    Ok(())
}

pub(super) fn key(given: &ParsedArgs) -> &str {
    let key = given.rest.first().map_or("", String::as_str);
    key.strip_prefix('/').unwrap_or(key)
}

/// Returns an error that begins with `Error!`, in Consul's wording, which scripts match.
pub(super) fn consul_error(text: impl std::fmt::Display) -> Failure {
    Failure::Verbatim(format!("Error! {text}"))
}

/// Returns the error for a read that the agent rejected or did not answer.
pub(super) fn not_answered(error: impl std::fmt::Display) -> Failure {
    verbatim(format!("Error querying Consul agent: {error}"))
}

/// Checks that there is at most one argument, a key or prefix.
pub(super) fn at_most_one(given: &ParsedArgs) -> CommandResult {
    match given.rest.len() {
        0 | 1 => Ok(()),
        count => Err(verbatim(format!("Too many arguments (expected 1, got {count})"))),
    }
}

fn get(given: &ParsedArgs) -> CommandResult {
    at_most_one(given)?;
    let key = key(given);
    if key.is_empty() && !given.is("recurse") && !given.is("keys") {
        return Err(consul_error("Missing KEY argument"));
    }
    let json = wants_json(given)?;
    let agent = BlockingClient::new(given)?;
    if given.is("keys") {
        return list_keys(given, &agent, key, json);
    }
    let (base64, detailed) = (given.is("base64"), given.is("detailed"));
    if given.is("recurse") {
        let tree = KeyTree::read(&agent, key, &[])?;
        if tree.is_partial(&agent, key)? {
            out::error(format!("warning: {}", agent.explanation_of_hidden()));
        }
        if json {
            return print_tree_as_json(tree);
        }

        let mut first = true;
        return tree.for_each(|entry| {
            if detailed && !std::mem::take(&mut first) {
                out::line("");
            }
            let prefix = format!("{}:", escape::except_tabs(&entry.key));
            print(&entry, base64, detailed, prefix.as_bytes())?;
            out::written()
        });
    }
    let answer = agent.call(Method::GET, &path(key), &[], None).map_err(not_answered)?;
    let Some(body) = answer.found().map_err(not_answered)? else {
        return Err(consul_error(format!("No key exists at: {key}{}", agent.namespace_note())));
    };
    let entries: Vec<KvEntry> = parse(body)?;
    if json {
        out::value(&json!(entries.first()));
        return Ok(());
    }
    entries.iter().try_for_each(|entry| print(entry, base64, detailed, b""))
}

/// Prints the entries as a JSON array, one per line.
fn print_tree_as_json(tree: KeyTree) -> CommandResult {
    out::line("[");
    // Hold back one entry, because the last one gets no comma.
    let mut last: Option<Value> = None;
    tree.for_each(|entry| {
        if let Some(previous) = last.replace(json!(entry)) {
            out::json(format!("    {previous},"));
        }
        out::written()
    })?;
    if let Some(last) = last {
        out::json(format!("    {last}"));
    }
    out::line("]");
    Ok(())
}

/// Prints the keys that begin with a prefix. With `-recurse`, prints whole keys. Without it, prints
/// each key only up to the next separator.
fn list_keys(
    given: &ParsedArgs,
    agent: &BlockingClient,
    prefix: &str,
    json: bool,
) -> CommandResult {
    let separator = given.get("separator").unwrap_or("/");
    let mut read = agent.key_names(prefix);
    if !given.is("recurse") && !separator.is_empty() {
        read = read.query(&[("separator", separator)]);
    }
    let keys = agent.read_list(&[("key", prefix)], read).map_err(not_answered)?.value;

    match json {
        true => out::value(&json!(keys)),
        false => out::lines(keys),
    }
    Ok(())
}

/// The condition of a write, or its lock operation.
enum WriteCondition<'a> {
    Nothing,
    Cas(u64),
    Acquire(&'a str),
    Release(&'a str),
}

impl<'a> WriteCondition<'a> {
    fn read(given: &'a ParsedArgs) -> Result<Self, Failure> {
        let (cas, acquire, release) = (given.is("cas"), given.is("acquire"), given.is("release"));
        let session = given.get("session").filter(|session| !session.is_empty());
        let index = given.number("modify-index")?.unwrap_or(0);
        if (acquire || release) && session.is_none() {
            return Err(consul_error("Missing -session (required with -acquire and -release)"));
        }
        match (cas, acquire, release, session) {
            (true, false, false, _) => Ok(WriteCondition::Cas(index)),
            (false, true, false, Some(session)) => Ok(WriteCondition::Acquire(session)),
            (false, false, true, Some(session)) => Ok(WriteCondition::Release(session)),
            (false, false, false, _) => Ok(WriteCondition::Nothing),
            _ => Err("only one of -cas, -acquire and -release can be given".into()),
        }
    }

    fn query(&self) -> Option<(&'static str, String)> {
        match self {
            WriteCondition::Nothing => None,
            WriteCondition::Cas(index) => Some(("cas", index.to_string())),
            WriteCondition::Acquire(session) => Some(("acquire", (*session).to_owned())),
            WriteCondition::Release(session) => Some(("release", (*session).to_owned())),
        }
    }
}

fn put(given: &ParsedArgs) -> CommandResult {
    let key = match &given.rest[..] {
        [] => return Err(consul_error("Missing KEY argument")),
        [key] | [key, _] => key.as_str(),
        more => {
            let count = more.len();
            return Err(consul_error(format!("Too many arguments (expected 1 or 2, got {count})")));
        }
    };
    if key.is_empty() {
        return Err(consul_error("Missing KEY argument"));
    }
    if key.starts_with('/') {
        let why = format!("Invalid key. Key must not begin with a '/': {key}");
        return Err(consul_error(format!("Failed writing data: {why}")));
    }
    let bound = WriteCondition::read(given)?;
    let mut value = value_argument(given.rest.get(1).map(String::as_str))?;
    if given.is("base64") {
        let text = String::from_utf8_lossy(&value).trim().to_owned();
        value = decode_base64(&text)
            .map_err(|error| consul_error(format!("Cannot base 64 decode data: {error}")))?;
    }
    let flags = given.number("flags")?.unwrap_or(0).to_string();
    let bound_by = bound.query();
    let mut query = vec![("flags", flags.as_str())];
    query.extend(bound_by.as_ref().map(|(name, value)| (*name, value.as_str())));
    let answer =
        BlockingClient::new(given)?.put(&path(key), &query, Some(value)).map_err(|error| {
            consul_error(match bound {
                WriteCondition::Cas(_) => format!("Did not write to {key}: {error}"),
                _ => format!("Failed writing data: {error}"),
            })
        })?;
    if !answer.starts_with(b"true") {
        return Err(consul_error(match bound {
            WriteCondition::Cas(0) => format!(
                "Did not write to {key}: CAS performed with index=0 and key already exists."
            ),
            WriteCondition::Acquire(_) => "Did not acquire lock".to_owned(),
            WriteCondition::Release(_) => "Did not release lock".to_owned(),
            WriteCondition::Cas(_) | WriteCondition::Nothing => {
                format!("Did not write to {key}: CAS failed")
            }
        }));
    }
    let what = match bound {
        WriteCondition::Acquire(_) => "Lock acquired on",
        WriteCondition::Release(_) => "Lock released on",
        WriteCondition::Cas(_) | WriteCondition::Nothing => "Data written to",
    };
    out::line(format!("Success! {what}: {key}"));
    Ok(())
}

/// Returns the value, given as text, `@file`, or `-` for stdin. No argument means an empty value.
pub(super) fn value_argument(argument: Option<&str>) -> Result<Vec<u8>, Failure> {
    match argument {
        None => Ok(Vec::new()),
        Some("-") => input::read(std::io::stdin().lock(), input::BYTES_MAX)
            .map_err(|error| consul_error(format!("Failed to read stdin: {error}"))),
        Some(text) => match text.strip_prefix('@') {
            Some(file) => input::file(file, input::BYTES_MAX)
                .map_err(|error| consul_error(format!("Failed to read file: {file}: {error}"))),
            None => Ok(text.as_bytes().to_vec()),
        },
    }
}

fn delete(given: &ParsedArgs) -> CommandResult {
    at_most_one(given)?;
    let key = key(given);
    let (cas, recurse) = (given.is("cas"), given.is("recurse"));
    if key.is_empty() && !recurse {
        return Err(consul_error("Missing KEY argument"));
    }
    let index = given.number("modify-index")?.unwrap_or(0);
    if cas && index == 0 {
        return Err(verbatim(
            "Cannot delete a key that does not exist. Provide a -modify-index greater than 0.",
        ));
    }
    if recurse && cas {
        return Err(verbatim("Cannot specify both -cas and -recurse!"));
    }
    let question = "There is no prefix. Delete ALL keys?";
    if key.is_empty() && !given.is("force") && input::user_declines(question) {
        return Err("not confirmed; no key was deleted".into());
    }
    let index = index.to_string();
    let query: &[(&str, &str)] = match (recurse, cas) {
        (true, _) => &[("recurse", "")],
        (_, true) => &[("cas", &index)],
        _ => &[],
    };
    let agent = BlockingClient::new(given)?;
    let confirm = || UndoRoom::confirm(&agent, Deletion::Keys(key), given.is("force"));
    let room = recurse.then(confirm).transpose()?;
    let answer =
        agent.call(Method::DELETE, &path(key), query, None).and_then(ApiResponse::accepted);
    let answer = answer.map_err(|error| {
        verbatim(match (recurse, cas) {
            (true, _) => format!("Error! Did not delete prefix {key}: {error}"),
            (_, true) => format!("Error! Did not delete key {key}: {error}"),
            _ => format!("Error deleting key {key}: {error}"),
        })
    })?;
    if !answer.body.starts_with(b"true") {
        return Err(consul_error(format!("Did not delete key {key}: CAS failed")));
    }
    if let Some(room) = room {
        out::line(format!("Success! Deleted keys with prefix: {key}"));
        room.hint(&agent, &answer);
    } else {
        out::line(format!("Success! Deleted key: {key}"));
    }
    Ok(())
}

/// Decodes standard base64 with padding (RFC 4648 §4). Ignores line ends, because the programs
/// `base64` and `openssl` wrap their output.
pub(super) fn decode_base64(text: &str) -> Result<Vec<u8>, String> {
    use base64::Engine as _;
    let line_end = ['\r', '\n'];
    let text = if text.contains(line_end) {
        text.replace(line_end, "").into()
    } else {
        Cow::Borrowed(text)
    };
    base64::engine::general_purpose::STANDARD
        .decode(text.as_bytes())
        .map_err(|error| format!("not base64: {error}"))
}
