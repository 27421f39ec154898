//! `session create|list|node|info|renew|destroy`: manage sessions, which hold locks. Consul has no
//! such commands.

use client::{BlockingClient, Read, SessionEntry, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag, invalid};
use cmdline::{Command, CommandResult, FORMAT, Failure, no_arguments, out, wants_json};
use model::text::duration::GoDuration;
use serde_json::{Map, Value, json};

use super::kv::consul_error;
use super::node_namespaces;

static CREATE: &[Flag] = &[
    flag(
        "behavior",
        Kind::Value,
        "What happens to its keys when the session ends: release or delete. Default release.",
    ),
    flag(
        "lock-delay",
        Kind::Value,
        "How long its keys stay locked after the session ends without releasing them, at most 60s. Default 15s.",
    ),
    flag("name", Kind::Value, "Human-readable name."),
    flag("no-checks", Kind::Bool, "Do not end the session when its node becomes unhealthy."),
    flag("node", Kind::Value, "Node that the session belongs to. Default: the agent's."),
    flag(
        "node-check",
        Kind::List,
        "Id of a node check that ends the session when it is critical. Default serfHealth.",
    ),
    flag(
        "service-check",
        Kind::List,
        "Id of a service check on the node that ends the session when it is critical.",
    ),
    flag(
        "ttl",
        Kind::Value,
        "End the session if it is not renewed for this long, 10s to 24h. It may take twice as long. Default: no limit.",
    ),
];

pub(super) const COMMANDS: [Command; 6] = [
    Command {
        name: "session create",
        summary: "Creates a session and prints its id.
Use it to lock keys with kv put -acquire -session=ID. It ends when its node becomes unhealthy, or
when it has a TTL and is not renewed.

    muster session create -name=worker -ttl=15s -behavior=delete",
        arguments: "",
        flags: || [CREATE, &[FORMAT]].concat(),
        client: true,
        run: create,
    },
    Command {
        name: "session list",
        summary: "Lists all sessions.",
        arguments: "",
        flags: || vec![FORMAT],
        client: true,
        run: |given| {
            no_arguments(given)?;
            let agent = BlockingClient::new(given)?;
            list(given, &agent, agent.sessions())
        },
    },
    Command {
        name: "session node",
        summary: "Lists the sessions of a node.",
        arguments: "<node>",
        flags: || vec![FORMAT],
        client: true,
        run: |given| {
            let node = only(given, "NODE")?;
            let agent = BlockingClient::new(given)?;
            list(given, &agent, agent.sessions_of_node(node))?;
            node_namespaces::mention(&agent, node);
            Ok(())
        },
    },
    Command {
        name: "session info",
        summary: "Shows a session.",
        arguments: "<id>",
        flags: || vec![FORMAT],
        client: true,
        run: info,
    },
    Command {
        name: "session renew",
        summary: "Renews a session that has a TTL, for the whole TTL.",
        arguments: "<id>",
        flags: || vec![FORMAT],
        client: true,
        run: renew,
    },
    Command {
        name: "session destroy",
        summary: "Ends a session, and releases or deletes its keys according to its behavior.",
        arguments: "<id>",
        flags: Vec::new,
        client: true,
        run: destroy,
    },
];

fn create(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let mut body = Map::new();
    for (name, field) in [("name", "Name"), ("node", "Node"), ("behavior", "Behavior")] {
        if let Some(text) = given.get(name) {
            body.insert(field.to_owned(), json!(text));
        }
    }
    if let Some(behavior) =
        given.get("behavior").filter(|text| !matches!(*text, "release" | "delete"))
    {
        return Err(invalid(behavior, "behavior", "use release or delete").into());
    }
    for (name, field) in [("ttl", "TTL"), ("lock-delay", "LockDelay")] {
        if let Some(text) = given.get(name) {
            given.duration(name)?;
            body.insert(field.to_owned(), json!(text));
        }
    }
    let node_checks = given.list("node-check");
    match (given.is("no-checks"), node_checks.is_empty()) {
        (true, false) => return Err("give either -no-checks or -node-check".into()),
        (false, true) => {}
        _ => _ = body.insert("NodeChecks".to_owned(), json!(node_checks)),
    }
    let service_checks: Vec<Value> =
        given.list("service-check").iter().map(|id| json!({"ID": id})).collect();
    if !service_checks.is_empty() {
        body.insert("ServiceChecks".to_owned(), json!(service_checks));
    }
    let agent = BlockingClient::new(given)?;
    let answer = agent.run(agent.create_session(&body.into()))?.accepted()?.body;
    if json {
        return indented(&answer);
    }
    out::line(client::created_id(&answer)?);
    Ok(())
}

fn list(
    given: &ParsedArgs,
    agent: &BlockingClient,
    read: Read<'_, Vec<SessionEntry>>,
) -> CommandResult {
    let json = wants_json(given)?;
    let answer = agent.read_list(&[("session", "")], read)?;
    if json {
        return indented(&answer.response.body);
    }
    let sessions = answer.value;
    if sessions.is_empty() {
        return Ok(());
    }
    let head = ["ID", "Name", "Node", "TTL", "Behavior", "LockDelay"];
    let rows = sessions.into_iter().map(|session| {
        let delay = GoDuration(session.lock_delay).to_string();
        let (name, ttl) = (or_hyphen(session.name), or_hyphen(session.ttl));
        vec![session.id, name, session.node, ttl, session.behavior, delay]
    });
    out::print_table(&head, rows.collect());
    Ok(())
}

fn info(given: &ParsedArgs) -> CommandResult {
    let id = only(given, "ID")?;
    let json = wants_json(given)?;
    let agent = BlockingClient::new(given)?;
    let answer = agent.run(agent.session(id))?;
    let Some(session) = answer.value else {
        let note = agent.namespace_note();
        return Err(consul_error(format!("No session exists with id: {id}{note}")));
    };
    if json {
        return indented(&answer.response.body);
    }
    let service_checks = session.service_checks.into_iter().map(|check| check.id);
    let listed = |checks: Vec<String>| or_hyphen(checks.join(", "));
    for (name, text) in [
        ("ID", session.id),
        ("Name", or_hyphen(session.name)),
        ("Node", session.node),
        ("TTL", or_hyphen(session.ttl)),
        ("Behavior", session.behavior),
        ("LockDelay", GoDuration(session.lock_delay).to_string()),
        ("NodeChecks", listed(session.node_checks)),
        ("ServiceChecks", listed(service_checks.collect())),
        ("CreateIndex", session.create_index.to_string()),
    ] {
        out::line(format!("{name:<19}{text}"));
    }
    Ok(())
}

fn renew(given: &ParsedArgs) -> CommandResult {
    let id = only(given, "ID")?;
    let json = wants_json(given)?;
    let agent = BlockingClient::new(given)?;
    let answer = agent.run(agent.renew_session(id))?;
    let Some(body) = answer.found()? else {
        let note = agent.namespace_note();
        let text = format!("No session exists with id: {id}{note}; it has ended, create a new one");
        return Err(consul_error(text));
    };
    if json {
        return indented(body);
    }
    let ttl = parse::<Vec<SessionEntry>>(body)?.into_iter().next().map(|session| session.ttl);
    out::line(match ttl.filter(|ttl| !ttl.is_empty()) {
        Some(ttl) => format!("Session renewed: {id} (TTL {ttl})"),
        None => format!("Session renewed: {id} (it has no TTL)"),
    });
    Ok(())
}

fn destroy(given: &ParsedArgs) -> CommandResult {
    let id = only(given, "ID")?;
    let agent = BlockingClient::new(given)?;
    agent.run(agent.destroy_session(id))?.accepted()?;
    out::line(format!("Session destroyed: {id}"));
    Ok(())
}

/// Returns the only argument of the command. Error messages call the argument `what`.
pub(super) fn only<'a>(given: &'a ParsedArgs, what: &str) -> Result<&'a str, Failure> {
    match &given.rest[..] {
        [one] if !one.is_empty() => Ok(one),
        [] | [_] => Err(consul_error(format!("Missing {what} argument"))),
        more => Err(consul_error(format!("Too many arguments (expected 1, got {})", more.len()))),
    }
}

pub(super) fn or_hyphen(text: String) -> String {
    if text.is_empty() { "-".to_owned() } else { text }
}

/// Prints the agent's JSON, always indented.
pub(super) fn indented(answer: &[u8]) -> CommandResult {
    out::value(&parse(answer)?);
    Ok(())
}
