//! `catalog history`: shows what has happened to instances, nodes and locks.

use std::collections::BTreeSet;

use client::{BlockingClient, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag, invalid};
use cmdline::{Command, CommandResult, FORMAT, out, wants_json};
use jiff::Timestamp;
use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use serde::Deserialize;

use crate::{node_namespaces, unmatched};

static FLAGS: &[Flag] = &[
    flag("node", Kind::Value, "Only the events on this node."),
    flag("since", Kind::Value, "Only the events after this: 8h, 03:00, or 2026-01-02T03:00."),
    flag("until", Kind::Value, "Only the events before this, in the same forms."),
    flag("limit", Kind::Value, "Number of the newest events to show; by default 1000."),
];

pub(super) const COMMAND: Command = Command {
    name: "catalog history",
    summary: "Shows what has happened to a service or a node, and why.
It lists registrations, removals, changes of checks, drains, failures of nodes and lost locks. Without
a service and a node, it shows those of the whole namespace. Times are in this machine's time zone.

    muster catalog history -since=8h orders
    muster catalog history -node=app-7
    muster catalog history -since=03:00 -until=03:30",
    arguments: "[service]",
    flags: || [FLAGS, &[FORMAT]].concat(),
    client: true,
    run,
};

/// The response of `/v1/catalog/history`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedTimeline {
    events: Vec<ListedEvent>,
    more: bool,
    kept_since: String,
    /// Agents of 0.6.0 list none.
    #[serde(default)]
    gaps: Vec<ListedGap>,
    healthy_before: Option<u32>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedGap {
    service: String,
    prefix: bool,
    kept_since: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedEvent {
    index: u64,
    time: String,
    text: String,
    node: String,
    service: String,
    #[serde(rename = "ServiceID")]
    service_id: String,
    healthy: Option<u32>,
    by: Option<String>,
}

/// The present in a time zone.
struct LocalClock {
    zone: TimeZone,
    now: Timestamp,
}

fn run(given: &ParsedArgs) -> CommandResult {
    let service = match &given.rest[..] {
        [] => None,
        [service] => Some(service.as_str()),
        _ => return Err("give at most one service".into()),
    };
    let now = i64::try_from(rt::Clock::system().wall_ms()).unwrap_or(0);
    let clock = LocalClock {
        zone: TimeZone::system(),
        now: Timestamp::from_millisecond(now).unwrap_or_default(),
    };
    let node = given.get("node");
    let [since, until] =
        ["since", "until"].map(|name| given.get(name).map(|it| clock.parse(name, it)));
    let (since, until) = (since.transpose()?, until.transpose()?);

    let values = [service, node, since.as_deref(), until.as_deref(), given.get("limit")];
    let query = ["service", "node", "since", "until", "limit"].into_iter().zip(values);
    let query: Vec<_> = query.filter_map(|(name, value)| Some((name, value?))).collect();
    let needs = [("service", service.unwrap_or_default()), ("node", node.unwrap_or_default())];
    let agent = BlockingClient::new(given)?;
    let body = agent.list(&needs, "/v1/catalog/history", &query)?.body;
    if wants_json(given)? {
        out::value(&parse(&body)?);
        return Ok(());
    }

    let timeline: ListedTimeline = parse(&body)?;
    if timeline.events.is_empty() {
        out::error(format!("No events{}.", agent.namespace_note()));
        unmatched::mistyped_services(&agent, service.as_slice());
    } else {
        out::lines(out::table(&rows(&timeline, service.is_none(), &clock)));
    }
    if timeline.more {
        out::error("There are older events. Raise -limit, or go back with -until.");
    }
    out::error(format!(
        "The history reaches back to {}.",
        clock.format(&timeline.kept_since, "%F %T %Z")
    ));
    for ListedGap { service, prefix, kept_since } in &timeline.gaps {
        let name = format!("{}{}", service.escape_debug(), if *prefix { "*" } else { "" });
        let since = clock.format(kept_since, "%F %T %Z");
        out::error(format!(
            "{name} had so many events that its history reaches back only to {since}."
        ));
    }
    if let Some(node) = node {
        node_namespaces::mention(&agent, node);
    }
    Ok(())
}

/// Returns the table with its titles.
fn rows(timeline: &ListedTimeline, has_services: bool, clock: &LocalClock) -> Vec<Vec<String>> {
    let today = clock.format(&clock.now.to_string(), "%F");
    let is_of_today = timeline.events.iter().all(|event| clock.format(&event.time, "%F") == today);
    let time_format = if is_of_today { "%T" } else { "%F %T" };
    let row = |time: &str, [service, instance, node, event]: [&str; 4]| {
        let cells = [time]
            .into_iter()
            .chain(has_services.then_some(service))
            .chain([instance, node, event]);
        cells.map(str::to_owned).collect::<Vec<_>>()
    };

    let mut rows = vec![row("Time", ["Service", "Instance", "Node", "Event"])];
    let mut was_down = timeline.healthy_before == Some(0);
    for entry in timeline.events.chunk_by(|one, next| one.index == next.index) {
        let time = clock.format(&entry[0].time, time_format);
        for ListedEvent { service, service_id, node, text, by, .. } in entry {
            let by = by.as_ref().map(|by| format!(" (by {by})")).unwrap_or_default();
            rows.push(row(&time, [service, service_id, node, &format!("{text}{by}")]));
        }

        let down = entry.iter().filter(|event| event.healthy == Some(0));
        let down = BTreeSet::from_iter(down.map(|event| &*event.service));
        // In a list of several services, only the events that begin an outage have a number.
        if has_services || !was_down {
            rows.extend(down.iter().map(|name| row(&time, [name, "", "", "no healthy instance"])));
        }
        was_down = !down.is_empty();
    }
    rows
}

impl LocalClock {
    /// Turns a local time into RFC 3339. A time of day means its last occurrence. The agent reads durations.
    fn parse(&self, flag: &str, text: &str) -> Result<String, String> {
        if model::text::duration::GoDuration::parse(text).is_ok() {
            return Ok(text.to_owned());
        }

        let of_day = |time: Time| {
            let now = self.zone.to_datetime(self.now);
            let day = if time <= now.time() { now.date() } else { now.date().yesterday()? };
            Ok(day.to_datetime(time))
        };
        let local = || text.parse::<DateTime>().or_else(|_| text.parse().and_then(of_day));
        let time = text.parse::<Timestamp>().or_else(|_| self.zone.to_timestamp(local()?));
        let forms = "give a duration such as 8h, or a time such as 03:00 or 2026-01-02T03:00";
        time.map(|time| time.to_string()).map_err(|_| invalid(text, flag, forms))
    }

    /// Formats a time that is given in RFC 3339.
    fn format(&self, time: &str, format: &str) -> String {
        match time.parse::<Timestamp>() {
            Ok(time) => time.to_zoned_datetime(self.zone.clone()).strftime(format).to_string(),
            Err(_) => time.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_local_and_a_time_of_day_lies_in_the_past() {
        let zone = TimeZone::posix("CST-8").expect("a zone");
        let clock = LocalClock { zone, now: "2026-01-02T01:00:00Z".parse().expect("a time") };

        for (text, wanted) in [
            ("8h", Some("8h")),
            ("03:10", Some("2026-01-01T19:10:00Z")),
            ("23:00:30", Some("2026-01-01T15:00:30Z")),
            ("2026-01-01 12:00", Some("2026-01-01T04:00:00Z")),
            ("2026-01-01", Some("2025-12-31T16:00:00Z")),
            ("2026-01-01T12:00:00+01:00", Some("2026-01-01T11:00:00Z")),
            ("yesterday", None),
            ("", None),
        ] {
            assert_eq!(clock.parse("since", text).ok().as_deref(), wanted, "{text}");
        }
        assert_eq!(clock.format("2026-01-01T19:10:00.5Z", "%F %T %Z"), "2026-01-02 03:10:00 CST");
    }
}
