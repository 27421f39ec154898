//! `intention create|check|list|match|get|delete`: which service may call which.

use client::{BlockingClient, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, no_arguments, out, wants_json};
use model::connect::{Intention, IntentionAction};
use reqwest::Method;
use serde_json::{Map, Value, json};

use crate::acl::file_text;
use crate::session::indented;
use crate::verbatim;

const ALL: &str = "/v1/connect/intentions";
const EXACT: &str = "/v1/connect/intentions/exact";

static CREATE: &[Flag] = &[
    flag("allow", Kind::Bool, "Allow the connections. This is the default."),
    flag("deny", Kind::Bool, "Deny the connections."),
    flag("description", Kind::Value, "Why the intention exists."),
    flag(
        "file",
        Kind::Bool,
        "The arguments are files with one intention each, as JSON. - is stdin.",
    ),
    flag("meta", Kind::List, "Metadata, as key=value."),
    flag("replace", Kind::Bool, "Replace an intention with the same source and destination."),
];
static MATCH: &[Flag] = &[
    flag("destination", Kind::Bool, "List those for calls of the service. This is the default."),
    flag("source", Kind::Bool, "List those for calls by the service."),
];

pub(super) const COMMANDS: [Command; 6] = [
    Command {
        name: "intention create",
        summary: "Allows or denies the connections from one service to another.
* stands for all services. An intention with exact names takes precedence.

    muster intention create -deny '*' db
    muster intention create web db",
        arguments: "<source> <destination>",
        flags: || CREATE.to_vec(),
        client: true,
        run: create,
    },
    Command {
        name: "intention check",
        summary: "Says whether one service may connect to another.
The exit code is 0 if it may, 1 if it may not, and 2 after an error.",
        arguments: "<source> <destination>",
        flags: Vec::new,
        client: true,
        run: check,
    },
    Command {
        name: "intention list",
        summary: "Lists all intentions, in the order of their precedence.
The exit code is 2 if there are none, except with -format=json.",
        arguments: "",
        flags: || vec![FORMAT],
        client: true,
        run: list,
    },
    Command {
        name: "intention match",
        summary: "Lists the intentions that apply to a service, in the order of their precedence.",
        arguments: "<service>",
        flags: || [MATCH, &[FORMAT]].concat(),
        client: true,
        run: matching,
    },
    Command {
        name: "intention get",
        summary: "Shows an intention.",
        arguments: "<source> <destination> | <id>",
        flags: || vec![FORMAT],
        client: true,
        run: get,
    },
    Command {
        name: "intention delete",
        summary: "Deletes an intention.",
        arguments: "<source> <destination> | <id>",
        flags: Vec::new,
        client: true,
        run: delete,
    },
];

fn create(given: &ParsedArgs) -> CommandResult {
    if given.is("allow") && given.is("deny") {
        return Err(verbatim("Only one of -allow or -deny may be specified."));
    }
    let bodies = match &given.rest[..] {
        [_, ..] if given.is("file") => given.rest.iter().map(|file| of_file(file)).collect(),
        [source, destination] => of_flags(given, source, destination).map(|body| vec![body]),
        _ => Err(verbatim("Error: Must specify two arguments: source and destination")),
    }?;
    let agent = BlockingClient::new(given)?;
    for body in bodies {
        let intention = read(&body)?;
        let failed = |error: String| {
            verbatim(format!("Error creating intention \"{}\": {error}", summary(&intention)))
        };
        let names = [("source", &*intention.source), ("destination", &*intention.destination)];
        let old = match given.is("replace") {
            true => existing(&agent, &names).map_err(failed)?,
            false => None,
        };
        let body = Some(body.to_string().into_bytes());
        let sent = match &old {
            None => agent.ok(Method::POST, ALL, &[], body),
            Some(old) if old.id.is_empty() => agent.put(EXACT, &names, body),
            Some(old) => agent.put(&client::path(ALL, &old.id), &[], body),
        };
        if let Err(error) = sent {
            let may_exist = old.is_none() && matches!(error, client::ApiError::Refused(..));
            let exists = may_exist && existing(&agent, &names).is_ok_and(|found| found.is_some());
            let advice = if exists { "; use -replace" } else { "" };
            return Err(failed(format!("{error}{advice}")));
        }

        let done = if old.is_some() { "Replaced" } else { "Created" };
        out::line(format!("{done}: {}", summary(&intention)));
        let services = names.iter().map(|(_, name)| *name).filter(|name| *name != "*");
        crate::unmatched::mistyped_services(&agent, &services.collect::<Vec<_>>());
    }
    Ok(())
}

fn of_flags(given: &ParsedArgs, source: &str, destination: &str) -> Result<Value, Failure> {
    let mut meta = Map::new();
    for pair in given.list("meta") {
        let invalid = || format!("invalid value \"{pair}\" for flag -meta: it must be key=value");
        let (key, value) = pair.split_once('=').ok_or_else(invalid)?;
        meta.insert(key.to_owned(), value.into());
    }
    let mut body = json!({
        "Action": if given.is("deny") { "deny" } else { "allow" },
        "Description": given.get("description").unwrap_or_default(),
        "Meta": (!meta.is_empty()).then_some(meta),
    });
    for (part, text) in [("Source", source), ("Destination", destination)] {
        let (namespace, name) = text.split_once('/').unwrap_or(("default", text));
        body[format!("{part}NS")] = namespace.into();
        body[format!("{part}Name")] = name.into();
    }
    Ok(body)
}

fn of_file(file: &str) -> Result<Value, Failure> {
    let body: Value = serde_json::from_str(&file_text(file)?)
        .map_err(|error| format!("{file} is not valid JSON: {error}"))?;
    match Intention::from_json(&body) {
        Some(_) => Ok(body),
        None => Err(format!("{file} must have the fields SourceName and DestinationName").into()),
    }
}

fn existing(agent: &BlockingClient, names: &[(&str, &str)]) -> Result<Option<Intention>, String> {
    let answer = agent.call(Method::GET, EXACT, names, None)?;
    answer.found()?.map(|body| read(&parse(body)?)).transpose()
}

fn check(given: &ParsedArgs) -> CommandResult {
    let ask = || {
        let [source, destination] = &given.rest[..] else {
            return Err("Error: command requires exactly two arguments: src and dst".to_owned());
        };
        let query = [("source", source.as_str()), ("destination", destination.as_str())];
        let answer =
            BlockingClient::new(given)?.get::<Value>("/v1/connect/intentions/check", &query);
        answer.map_err(|error| format!("Error checking the connection: {error}"))
    };
    let answer = ask().map_err(|error| {
        out::error(error);
        Failure::Code(2)
    })?;
    let is_allowed = answer["Allowed"] == true;
    out::line(if is_allowed { "Allowed" } else { "Denied" });
    if is_allowed { Ok(()) } else { Err(Failure::Code(1)) }
}

fn list(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let failed = |error| verbatim(format!("Failed to retrieve the intentions list: {error}"));
    let answer =
        BlockingClient::new(given)?.list(&[("intention", "")], ALL, &[]).map_err(failed)?.body;
    if json {
        return indented(&answer);
    }
    let mut rows = Vec::new();
    for found in parse::<Vec<Value>>(&answer)? {
        let found = read(&found)?;
        let precedence = found.precedence().to_string();
        let row = [&*found.id, &found.source, &action(&found), &found.destination, &precedence];
        rows.push(row.map(str::to_owned).to_vec());
    }
    if rows.is_empty() {
        out::error("There are no intentions.");
        return Err(Failure::Code(2));
    }
    out::print_table(&["ID", "Source", "Action", "Destination", "Precedence"], rows);
    Ok(())
}

fn matching(given: &ParsedArgs) -> CommandResult {
    let [name] = &given.rest[..] else {
        return Err(verbatim("Error: command requires exactly one argument: src or dst"));
    };
    if given.is("source") && given.is("destination") {
        return Err(verbatim("Error: only one of -source or -destination may be specified"));
    }
    let json = wants_json(given)?;
    let by = if given.is("source") { "source" } else { "destination" };
    let query = [("by", by), ("name", name.as_str())];
    let answer = BlockingClient::new(given)?.get::<Value>("/v1/connect/intentions/match", &query);
    let answer =
        answer.map_err(|error| verbatim(format!("Error matching the connection: {error}")))?;
    if json {
        out::value(&answer[name]);
        return Ok(());
    }
    for found in answer[name].as_array().into_iter().flatten() {
        out::line(summary(&read(found)?));
    }
    Ok(())
}

/// Sends a request about the intention that the arguments name.
fn send_for_one(given: &ParsedArgs, method: Method, doing: &str) -> Result<Vec<u8>, Failure> {
    let (path, query) = match &given.rest[..] {
        [id] => (client::path(ALL, id), Vec::new()),
        [source, destination] => {
            (EXACT.to_owned(), vec![("source", &**source), ("destination", &**destination)])
        }
        _ => return Err(verbatim("Error: command requires exactly 1 or 2 arguments")),
    };
    let answer = BlockingClient::new(given)?.ok(method, &path, &query, None);
    answer.map_err(|error| verbatim(format!("Error {doing} the intention: {error}")))
}

fn get(given: &ParsedArgs) -> CommandResult {
    let json = wants_json(given)?;
    let answer = send_for_one(given, Method::GET, "reading")?;
    if json {
        return indented(&answer);
    }
    let found = read(&parse(&answer)?)?;
    let row = |name: &str, value: &str| vec![format!("{name}:"), value.to_owned()];
    let mut rows = vec![
        row("Source", &found.source),
        row("Destination", &found.destination),
        row("Action", &action(&found)),
        row("ID", &found.id),
        row("Description", &found.description),
    ];
    for (key, value) in found.meta.as_object().into_iter().flatten() {
        rows.push(row(&format!("Meta[{key}]"), value.as_str().unwrap_or_default()));
    }
    rows.push(row("Created At", &found.created_at));
    rows.retain(|row| row.iter().all(|cell| !cell.is_empty()));
    out::lines(out::table(&rows));
    Ok(())
}

fn delete(given: &ParsedArgs) -> CommandResult {
    // The agent also reports success for names without an intention, which would hide a typo.
    if given.rest.len() == 2 {
        send_for_one(given, Method::GET, "deleting")?;
    }
    send_for_one(given, Method::DELETE, "deleting")?;
    out::line("Intention deleted.");
    Ok(())
}

fn read(json: &Value) -> Result<Intention, String> {
    Intention::from_json(json).ok_or_else(|| "the agent's response is no intention".to_owned())
}

fn action(intention: &Intention) -> String {
    match intention.action {
        IntentionAction::HttpRules => {
            format!("{} permissions", intention.permissions.as_array().map_or(0, Vec::len))
        }
        action => action.word().to_owned(),
    }
}

/// Returns Consul's text, such as `web => db (allow)`.
fn summary(intention: &Intention) -> String {
    format!("{} => {} ({})", intention.source, intention.destination, action(intention))
}
