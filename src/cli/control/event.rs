//! `event`: sends a user event to the agents of the datacenter.

use model::gossip::event::{EventError, UserEvent};
use model::{EventId, Name};
use reqwest::Method;

use crate::client::{self, Agent};
use crate::console::flags::{Flag, Kind, ParsedArgs, flag};
use crate::console::out;
use crate::{Command, CommandResult, Failure};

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
    let text = |flag: &str| given.get(flag).unwrap_or_default();
    let payload = match given.rest.as_slice() {
        [] => Vec::new(),
        [payload] => payload.as_bytes().to_vec(),
        _ => return Err("Too many command line arguments: quote the payload".into()),
    };
    let filter = |flag: &str| Name::from(text(flag));
    let event = UserEvent {
        // Send an empty id, because the agent assigns the real one.
        id: EventId([0; 16]),
        name: text("name").into(),
        payload: payload.clone().into(),
        node_filter: filter("node"),
        service_filter: filter("service"),
        tag_filter: filter("tag"),
    };
    event.check().map_err(|error| match error {
        EventError::MissingName => Failure::from("Event name (-name) must be specified"),
        error => Failure::from(error.to_string()),
    })?;
    let query: Vec<(&str, &str)> = ["node", "service", "tag"]
        .into_iter()
        .map(|flag| (flag, text(flag)))
        .filter(|(_, value)| !value.is_empty())
        .collect();
    let path = client::path("/v1/event/fire", text("name"));
    let answer = Agent::new(given)?.ok(Method::PUT, &path, &query, Some(payload))?;
    out::line(format!("Event ID: {}", client::created_id(&answer)?));
    Ok(())
}
