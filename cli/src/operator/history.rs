//! `operator history list|set`: shows and changes how recent changes are kept.

use client::{BlockingClient, parse};
use cmdline::flags::{Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, no_arguments, out, wants_json};
use model::text::duration::GoDuration;
use reqwest::Method;
use serde::Deserialize;
use serde_json::json;

use crate::namespace::{size, size_flag};
use crate::session::{indented, only};

const PATH: &str = "/v1/operator/history";

pub(crate) const COMMANDS: [Command; 2] = [
    Command {
        name: "operator history list",
        summary: "Lists the topics of the history, with their settings and sizes.
The history has the recent changes of a namespace, for streams, reads of the past and etcd's clients.",
        arguments: "",
        flags: || vec![FORMAT],
        client: true,
        run: list,
    },
    Command {
        name: "operator history set",
        summary: "Turns the history of a topic on or off, or changes how much it keeps.
The topic is kv, catalog or znodes. Settings that are not given keep their value.

    muster operator history set -mode=on -max-age=24h -max-bytes=1GiB kv",
        arguments: "<topic>",
        flags: || {
            vec![
                flag("mode", Kind::Value, "on, off (until a client needs it) or forbidden."),
                flag("max-age", Kind::Value, "Age at which changes are removed. At first 1h."),
                flag("max-bytes", Kind::Value, "Size above which they are removed. At first 256MiB."),
                FORMAT,
            ]
        },
        client: true,
        run: set,
    },
];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TopicStatus {
    topic: String,
    mode: String,
    max_age: String,
    max_bytes: u64,
    index: u64,
    oldest_index: u64,
    changes: u64,
    bytes: u64,
}

fn list(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let answer = BlockingClient::new(given)?.ok(Method::GET, PATH, &[], None)?;
    if json {
        return indented(&answer);
    }
    print(parse(&answer)?);
    Ok(())
}

fn set(given: &ParsedArgs) -> CommandResult {
    let (json, topic) = (wants_json(given)?, only(given, "TOPIC")?);
    let age = given.duration("max-age")?.map(|age| GoDuration::from_millis(rt::millis(age)));
    let (mode, bytes) = (given.get("mode"), size_flag(given, "max-bytes")?);
    if mode.is_none() && age.is_none() && bytes.is_none() {
        return Err("nothing to change: give -mode, -max-age or -max-bytes".into());
    }
    let body = json!({"Mode": mode, "MaxAge": age.map(|age| age.to_string()), "MaxBytes": bytes});
    let (path, body) = (client::path(PATH, topic), body.to_string().into_bytes());
    let answer = BlockingClient::new(given)?.put(&path, &[], Some(body))?;
    if json {
        return indented(&answer);
    }
    print(vec![parse(&answer)?]);
    Ok(())
}

fn print(topics: Vec<TopicStatus>) {
    let head = ["Topic", "Mode", "MaxAge", "MaxBytes", "OldestIndex", "Index", "Changes", "Bytes"];
    let mut rows = Vec::new();
    for status in topics {
        let numbers = [status.oldest_index, status.index, status.changes, status.bytes];
        let mut row = vec![status.topic, status.mode, status.max_age, size(status.max_bytes)];
        row.extend(numbers.map(|number| number.to_string()));
        rows.push(row);
    }
    out::print_table(&head, rows);
}
