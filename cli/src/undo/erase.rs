//! `undo -erase`: erases earlier values, and says where they may remain.

use client::{ApiResult, BlockingClient};
use cmdline::escape::quoted;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{CommandResult, input, out};
use reqwest::{Method, StatusCode};
use serde_json::Value;

use super::PATH;

const KEY_PATH: &str = "/v1/kv-history";

const STREAM_HISTORY: &str = "the history for streams";

/// The place that only a full erasure clears.
pub const SERVER_FILES: &str = "the default snapshots and undo files, for up to a week, or until muster undo -erase without a key";

pub(super) fn flags() -> Vec<Flag> {
    vec![
        flag(
            "erase",
            Kind::Bool,
            "Erase the earlier values of a key, or all that is kept for undo.",
        ),
        flag("recurse", Kind::Bool, "With -erase: all keys that begin with the argument."),
    ]
}

pub(super) fn run(given: &ParsedArgs, agent: &BlockingClient) -> CommandResult {
    if given.is("dry-run") {
        return Err(
            "-erase has no dry run; muster kv history and muster undo list what is kept".into()
        );
    }

    match (&given.rest[..], given.is("recurse")) {
        ([], false) => erase_all(given, agent),
        ([], true) => erase_keys(given, agent, "", true),
        ([index], false) if index.parse::<u64>().is_ok() => {
            Err(format!("-erase takes a key, not an index; for the key {index}, write /{index}")
                .into())
        }
        ([key], recurse) => match key.strip_prefix('/').unwrap_or(key) {
            "" if !recurse => Err("the key is empty; -recurse erases the past of all keys".into()),
            key => erase_keys(given, agent, key, recurse || key.ends_with('/')),
        },
        _ => Err("name one key, or one prefix".into()),
    }
}

fn confirm(given: &ParsedArgs, question: &str) -> CommandResult {
    if !given.is("yes") && input::user_declines(question) {
        return Err("nothing was erased".into());
    }
    Ok(())
}

fn erase_all(given: &ParsedArgs, agent: &BlockingClient) -> CommandResult {
    if given.get("namespace").is_some() {
        return Err(
            "-erase without a key erases in all namespaces; for the keys of one, add -recurse"
                .into(),
        );
    }
    confirm(given, "Erase the history of all keys, all undo files and the default snapshots?")?;

    agent.ok(Method::DELETE, PATH, &[], None)?;
    out::line(
        "Erased all that was kept for undo. Servers and agents clear their disks within two minutes.",
    );

    let mut places = vec![
        "the current values of keys: delete or overwrite them first, and then erase".to_owned(),
        "the releases of files, also those of bound keys, until muster appconfig prune".to_owned(),
    ];
    places.extend(stream_histories(BlockingClient::new(given)?));
    name_remains(places);
    Ok(())
}

fn erase_keys(
    given: &ParsedArgs,
    agent: &BlockingClient,
    key: &str,
    is_prefix: bool,
) -> CommandResult {
    let keys = match key {
        "" => "all keys".to_owned(),
        prefix if is_prefix => format!("the keys with the prefix {prefix}"),
        key => format!("the key {key}"),
    };
    let values = format!("the earlier values of {keys}{}", agent.namespace_note());
    confirm(given, &format!("Erase {values}?"))?;

    let query: &[_] = if is_prefix { &[("recurse", "")] } else { &[] };
    let response = agent.call(Method::DELETE, &client::path(KEY_PATH, key), query, None)?;
    if response.status == StatusCode::METHOD_NOT_ALLOWED {
        return Err("this agent cannot erase single keys; upgrade it, or use another one".into());
    }
    response.accepted()?;
    out::line(format!("Erased {values}. Servers and agents clear their disks within minutes."));

    let mut places = Vec::new();
    if is_prefix || may_exist(agent, key) {
        places
            .push(format!("the current value of {keys}: delete or overwrite it, and erase again"));
    }
    places.extend(bound_releases(agent, key, is_prefix));
    places.push(SERVER_FILES.to_owned());
    places.extend(stream_history(agent));
    name_remains(places);
    Ok(())
}

fn may_exist(agent: &BlockingClient, key: &str) -> bool {
    // A read of the key itself could put its value on the agent's disk.
    let page: ApiResult<Value> = agent.get(&client::path(KEY_PATH, key), &[("limit", "1")]);
    page.ok().is_none_or(|page| page["Versions"][0]["Deleted"] == false)
}

/// Describes the releases that have the earlier values of bound keys.
fn bound_releases(agent: &BlockingClient, key: &str, is_prefix: bool) -> Option<String> {
    if is_prefix {
        return Some(
            "the releases of files, if keys are bound to them, until muster appconfig prune".into(),
        );
    }

    let file: Value = agent.get(&client::path("/v1/appconfig/bound", key), &[]).ok()?;
    let file = quoted(&format!("{}/{}", file["App"].as_str()?, file["Name"].as_str()?));
    Some(format!(
        "the releases of the file that the key is bound to. To remove them:\n      \
         muster appconfig prune {}{file}",
        scope_flags(agent)
    ))
}

/// Like [`stream_history`], for all namespaces.
fn stream_histories(mut agent: BlockingClient) -> Vec<String> {
    agent.leave_namespace();
    let Ok(namespaces) = agent.read(agent.namespaces()) else {
        return vec![history_place(&agent, "in each namespace in which it is on")];
    };

    let mut places = Vec::new();
    for namespace in namespaces {
        agent.enter_namespace(&namespace.name);
        places.extend(stream_history(&agent));
    }
    places
}

/// Describes the history for streams of the client's namespace, unless that is known to be off.
pub fn stream_history(agent: &BlockingClient) -> Option<String> {
    // This needs `operator:read`.
    let Ok(topics) = agent.get::<Vec<Value>>("/v1/operator/history", &[]) else {
        return Some(history_place(agent, "if it is on"));
    };
    let is_on = topics.iter().any(|topic| topic["Topic"] == "kv" && topic["Mode"] == "on");
    is_on.then(|| history_place(agent, "which is on"))
}

fn history_place(agent: &BlockingClient, condition: &str) -> String {
    let set =
        |mode| format!("\n      muster operator history set {}-mode={mode} kv", scope_flags(agent));
    format!(
        "{STREAM_HISTORY}, {condition}. To empty it, run this, and then erase again:{}{}",
        set("off"),
        set("on")
    )
}

/// Returns the flags with which another command addresses the same datacenter and namespace. Each ends with a
/// space.
pub fn scope_flags(agent: &BlockingClient) -> String {
    let named = [("datacenter", agent.named_datacenter()), ("namespace", agent.named_namespace())];
    named
        .into_iter()
        .filter_map(|(flag, name)| Some(format!("-{flag}={} ", quoted(name?))))
        .collect()
}

/// Says on stderr what may still have an erased value: these places, and those that no command reaches.
pub fn name_remains(places: Vec<String>) {
    let has_history = places.iter().any(|place| place.starts_with(STREAM_HISTORY));
    let always = [
        "backups, exports, and the snapshots of a configured schedule",
        "the output of templates, and all programs that have read the value",
        "servers and agents that are off, until they return",
    ];

    out::error("If it was a secret, replace it. These may still have the value:");
    for place in places.iter().map(String::as_str).chain(always) {
        format!("  - {place}").lines().for_each(out::error);
    }
    if !has_history {
        out::error("The history for streams is off, so it has none.");
    }
}
