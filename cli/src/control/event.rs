//! `event`: sends a user event to the agents of the datacenter.

use client::BlockingClient;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, Failure, out};
use model::gossip::event::{EventError, UserEvent};
use model::{EventId, Name};
use reqwest::Method;

static FLAGS: &[Flag] = &[
    flag("name", Kind::Value, "Name of the event. Required."),
    flag("node", Kind::Value, "Only for nodes whose name this regular expression matches."),
    flag(
        "service",
        Kind::Value,
        "Only for nodes with a service whose id or name this regular expression matches.",
    ),
    flag(
        "tag",
        Kind::Value,
        "Only for nodes where such a service has a tag that this regular expression matches. Needs \
         -service.",
    ),
];

pub(crate) const COMMAND: Command = Command {
    name: "event",
    summary: "Sends a user event to the agents of the datacenter.
Agents list the last 256 events at /v1/event/list and pass them to watches of type event. Name,
payload and filters may have 448 bytes in total. Events are not stored: an agent that is offline may
miss one.

    muster event -name=deploy -service=web 1.4.2",
    arguments: "[<payload>]",
    flags: || FLAGS.to_vec(),
    client: true,
    run,
};

fn run(given: &ParsedArgs) -> CommandResult {
    let name = given.get("name").unwrap_or_default();
    let payload = match given.rest.as_slice() {
        [] => Vec::new(),
        [payload] => payload.as_bytes().to_vec(),
        _ => return Err("Too many command line arguments: quote the payload".into()),
    };
    let event = from_flags(given, name, payload.clone());
    event.check().map_err(|error| match error {
        EventError::MissingName => Failure::from("Event name (-name) must be specified"),
        error => Failure::from(error.to_string()),
    })?;
    let query = filters(&event);
    let path = client::path("/v1/event/fire", name);
    let answer = BlockingClient::new(given)?.ok(Method::PUT, &path, &query, Some(payload))?;
    out::line(format!("Event ID: {}", client::created_id(&answer)?));
    Ok(())
}

/// Returns an event with the filters `-node`, `-service` and `-tag`.
pub(crate) fn from_flags(given: &ParsedArgs, name: &str, payload: Vec<u8>) -> UserEvent {
    let filter = |flag: &str| Name::from(given.get(flag).unwrap_or_default());
    UserEvent {
        // Send an empty id, because the agent assigns the real one.
        id: EventId([0; 16]),
        name: name.into(),
        payload: payload.into(),
        node_filter: filter("node"),
        service_filter: filter("service"),
        tag_filter: filter("tag"),
    }
}

/// Returns the filters of an event as the query of the request that fires it.
pub(crate) fn filters(event: &UserEvent) -> Vec<(&str, &str)> {
    let UserEvent { node_filter, service_filter, tag_filter, .. } = event;
    let all = [("node", &**node_filter), ("service", &**service_filter), ("tag", &**tag_filter)];
    all.into_iter().filter(|(_, filter)| !filter.is_empty()).collect()
}
