//! `kv queue`: shows who holds a lock and who waits for it.

use std::collections::BTreeMap;

use client::{BlockingClient, parse};
use cmdline::escape::quoted;
use cmdline::flags::ParsedArgs;
use cmdline::{Command, CommandResult, FORMAT, out, wants_json};
use reqwest::Method;
use serde::Deserialize;

use super::super::session::{indented, only, or_hyphen};

pub(crate) const COMMAND: Command = Command {
    name: "kv queue",
    summary: "Shows the session that holds the lock on a key, and those that wait for it.
The key of muster lock is its prefix followed by /.lock.

    muster kv queue deploy/web/.lock",
    arguments: "<key>",
    flags: || vec![FORMAT],
    client: true,
    run,
};

/// The sessions at a lock, as the agent lists them.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct LockQueue {
    holder: Option<String>,
    pub(crate) waiters: Vec<String>,
}

/// Returns the URL path of the queue of a key.
pub(crate) fn path(key: &str) -> String {
    client::path("/v1/lock/queue", key)
}

fn run(given: &ParsedArgs) -> CommandResult {
    let (key, is_json) = (only(given, "key")?, wants_json(given)?);
    let agent = BlockingClient::new(given)?;
    let answer = agent.ok(Method::GET, &path(key.strip_prefix('/').unwrap_or(key)), &[], None)?;
    if is_json {
        return indented(&answer);
    }
    let queue: LockQueue = parse(&answer)?;
    let sessions = agent.read(agent.sessions())?;
    let sessions: BTreeMap<_, _> = sessions.iter().map(|one| (&one.id, one)).collect();
    let holder = queue.holder.into_iter().map(|id| ("holder".to_owned(), id));
    let waiters = queue.waiters.into_iter().zip(1_u32..).map(|(id, at)| (at.to_string(), id));
    let mut rows = Vec::new();
    for (place, id) in holder.chain(waiters) {
        let (node, name) =
            sessions.get(&id).map(|it| (it.node.clone(), it.name.clone())).unwrap_or_default();
        rows.push(vec![place, id, or_hyphen(node), or_hyphen(name)]);
    }
    if rows.is_empty() && !key.ends_with("/.lock") {
        let lock = quoted(&format!("{}/.lock", key.trim_end_matches('/')));
        out::error(format!("nobody holds this key; for muster lock, name {lock}"));
    }
    out::print_table(&["Place", "Session", "Node", "Name"], rows);
    Ok(())
}
