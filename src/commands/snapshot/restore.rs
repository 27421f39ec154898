//! `snapshot restore` and `snapshot list`: restores all or a part of a file, or of a scheduled snapshot.

use std::fs::File;
use std::io::{self, IsTerminal as _, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use cli::undo::{self, Overview};
use client::agent::AgentIdentity;
use client::{ApiResponse, BlockingClient};
use cmdline::escape::quoted;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::progress::Progress;
use cmdline::{CommandResult, FORMAT, Failure, input, out};
use reqwest::Method;
use rt::os;
use serde::Deserialize;
use server::raft::archive::{self, ArchiveMeta, RowCounter};

use super::{ARCHIVE, STDIO, read, source, unusable};

const SCHEDULED: &str = "/v1/snapshot/scheduled";
const PART_QUESTION: &str = "Restore this?";

pub(super) static FLAGS: &[Flag] = &[
    flag("prefix", Kind::Value, "Bring back only the missing keys that begin with this."),
    flag("overwrite", Kind::Bool, "With -namespace or -prefix: also replace keys that exist."),
    flag("force", Kind::Bool, "Restore although the leader has no room for the undo file."),
    undo::DRY_RUN,
    FORMAT,
    input::YES,
];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SnapshotList {
    snapshots: Vec<ScheduledSnapshot>,
    unreachable: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ScheduledSnapshot {
    name: String,
    time: String,
    bytes: u64,
    origin: String,
    servers: Vec<String>,
}

pub(super) fn list(given: &ParsedArgs) -> CommandResult {
    cmdline::no_arguments(given)?;
    let body = BlockingClient::new(given)?.ok(Method::GET, SCHEDULED, &[], None)?;
    if cmdline::wants_json(given)? {
        out::value(&client::parse(&body)?);
        return Ok(());
    }

    let list: SnapshotList = client::parse(&body)?;
    let row = |it: ScheduledSnapshot| {
        vec![it.name, it.time, it.bytes.to_string(), it.origin, it.servers.join(",")]
    };
    match list.snapshots.is_empty() {
        true => out::error("No server has a scheduled snapshot."),
        false => {
            let rows = list.snapshots.into_iter().map(row).collect();
            out::print_table(&["Name", "Time", "Bytes", "Origin", "Servers"], rows);
        }
    }
    undo::warn_of_unreachable(&list.unreachable);
    Ok(())
}

pub(super) fn run(given: &ParsedArgs) -> CommandResult {
    let path = source(given)?;
    let name = path.to_str().filter(|name| server::is_scheduled_name(name) && !path.exists());
    if let Some(name) = name {
        return restore_scheduled(given, name);
    }

    let failed = |error: io::Error| format!("cannot open snapshot {}: {error}", path.display());
    let file = os::open_input(&path).map_err(failed)?;
    let beginning = input::beginning(&file, archive::BEGINNING_BYTES).map_err(failed)?;
    archive::check_beginning(&beginning).map_err(|error| unusable(&path, &error))?;

    let mut agent = BlockingClient::new(given)?;
    match part(given, &mut agent)? {
        Some(query) => restore_part(given, &agent, &borrowed(&query), (beginning, file)),
        None => restore_file(given, &agent, &path, (beginning, file)),
    }
}

/// Brings back a part of a file. On a terminal, the file is sent twice: for the preview, and for the change.
fn restore_part(
    given: &ParsedArgs,
    agent: &BlockingClient,
    query: &[(&str, &str)],
    (beginning, mut file): (Vec<u8>, File),
) -> CommandResult {
    if let Some(meta) = ArchiveMeta::from_beginning(&beginning) {
        warn_of_origin(&meta, datacenter(given, agent).as_deref(), Overview::of(agent, 0).as_ref());
    }

    let unreadable = |error: io::Error| format!("cannot read the snapshot again: {error}");
    let is_asked = !given.is("yes") && !given.is("dry-run") && has_terminal(given);
    if is_asked && file.stream_position().is_err() {
        file = spooled(&beginning, file).map_err(unreadable)?;
    }

    let send = |preview: &[(&str, &str)]| {
        if is_asked {
            file.seek(SeekFrom::Start(beginning.len() as u64)).map_err(unreadable)?;
        }
        let content = (beginning.clone(), file.try_clone().map_err(unreadable)?);
        Ok(upload(agent, "/v1/snapshot/part", &[query, preview].concat(), content)?.body)
    };
    undo::change_by(given, agent, send, is_asked.then_some(|| declines(given, PART_QUESTION)))
}

/// Copies what a pipe has into a file without a name, which can be read twice.
fn spooled(beginning: &[u8], rest: File) -> io::Result<File> {
    let mut copy = tempfile::tempfile()?;
    io::copy(&mut beginning.chain(rest), &mut copy)?;
    Ok(copy)
}

fn has_terminal(given: &ParsedArgs) -> bool {
    if given.rest == [STDIO] { io::stderr().is_terminal() } else { input::is_interactive() }
}

fn declines(given: &ParsedArgs, question: &str) -> bool {
    match given.rest == [STDIO] {
        true => input::user_declines_after_input(question),
        false => input::user_declines(question),
    }
}

/// Returns the parameters that choose a part of the snapshot. `None` stands for all of it.
fn part(
    given: &ParsedArgs,
    agent: &mut BlockingClient,
) -> Result<Option<Vec<(&'static str, String)>>, Failure> {
    // An empty variable in a script must not turn a partial restore into a whole one.
    if given.get("namespace") == Some("") {
        return Err("-namespace is empty".into());
    }
    if given.get("namespace").or(given.get("prefix")).is_none() {
        return match agent.pinned_namespace() {
            None => Ok(None),
            Some(name) => Err(format!(
                "MUSTER_NAMESPACE is {name}; give -namespace={} to restore only that one, or unset \
                 it to replace all data",
                quoted(name)
            )
            .into()),
        };
    }

    let mut query = vec![("part-of", agent.run(agent.namespace())?)];
    query.extend(
        given.get("prefix").map(|prefix| ("prefix", prefix.trim_start_matches('/').to_owned())),
    );
    query.extend(given.is("overwrite").then(|| ("overwrite", String::new())));
    // The namespace need not exist.
    agent.leave_namespace();
    Ok(Some(query))
}

fn borrowed<'a>(query: &'a [(&str, String)]) -> Vec<(&'a str, &'a str)> {
    query.iter().map(|(name, value)| (*name, value.as_str())).collect()
}

fn restore_scheduled(given: &ParsedArgs, name: &str) -> CommandResult {
    let mut agent = BlockingClient::new(given)?;
    let part = part(given, &mut agent)?;
    if part.is_none() && !given.is("dry-run") {
        require_room(given, Overview::of(&agent, 0).as_ref())?;
    }

    if part.is_none() {
        out::errors(cli::notice_of_restore(&agent));
    }

    let question = if part.is_some() { PART_QUESTION } else { "Replace all data of the cluster?" };
    let query = part.unwrap_or_default();
    undo::change(given, &agent, &client::path(SCHEDULED, name), &borrowed(&query), question)
}

/// Replaces all data. `content` is the beginning of the file, which has been read, and the rest.
fn restore_file(
    given: &ParsedArgs,
    agent: &BlockingClient,
    path: &Path,
    content: (Vec<u8>, File),
) -> CommandResult {
    if given.is("dry-run") {
        return Err(
            "-dry-run needs -namespace, -prefix or a scheduled snapshot; muster snapshot inspect \
                    shows what a file has"
                .into(),
        );
    }
    let overview = Overview::of(agent, 0);
    require_room(given, overview.as_ref())?;
    if let Some(meta) = ArchiveMeta::from_beginning(&content.0) {
        confirm_origin(given, agent, &meta, overview.as_ref())?;
    }

    out::errors(cli::notice_of_restore(agent));
    let response = upload(agent, ARCHIVE, &[], content)?;
    out::line("Restored snapshot");
    undo::hint(agent, &response);
    if !cli::doctor::warn_of_missing_master_keys(agent, |_| true) {
        warn_of_unchecked_keys(path);
    }
    Ok(())
}

fn upload(
    agent: &BlockingClient,
    path: &str,
    query: &[(&str, &str)],
    (beginning, file): (Vec<u8>, File),
) -> Result<ApiResponse, Failure> {
    // A pipe has no size.
    let size = file.metadata().ok().filter(|found| found.is_file()).map(|found| found.len());
    let progress = Progress::bytes("Restoring", size);

    let request = agent.request(Method::PUT, path).query(query);
    Ok(agent.run(request.upload(beginning, file, progress.counter()))?.accepted()?)
}

fn require_room(given: &ParsedArgs, overview: Option<&Overview>) -> CommandResult {
    if given.is("force") || !overview.is_some_and(|overview| overview.lacks_room) {
        return Ok(());
    }
    Err("the leader has no room for an undo file, so this restore could not be taken back; free up disk \
         space, raise undo.disk_max_bytes, or add -force"
        .into())
}

/// Asks on a terminal before a snapshot from elsewhere replaces all data.
fn confirm_origin(
    given: &ParsedArgs,
    agent: &BlockingClient,
    meta: &ArchiveMeta,
    overview: Option<&Overview>,
) -> CommandResult {
    let target = datacenter(given, agent);
    let is_foreign = warn_of_origin(meta, target.as_deref(), overview);

    let question =
        format!("Replace all data of {} with it?", target.as_deref().unwrap_or("this cluster"));
    if is_foreign && !given.is("yes") && declines(given, &question) {
        return Err("nothing was restored".into());
    }
    Ok(())
}

/// Warns if a snapshot is from another datacenter than `target`, or from another cluster while this one has
/// data. Returns whether it has warned.
fn warn_of_origin(meta: &ArchiveMeta, target: Option<&str>, overview: Option<&Overview>) -> bool {
    let is_foreign = |overview: &Overview| {
        let mut saved_by = meta.configuration.servers.iter();
        overview.has_data && !saved_by.any(|server| overview.servers.contains(&server.id))
    };

    match (&meta.datacenter, target) {
        (Some(origin), Some(target)) if !origin.eq_ignore_ascii_case(target) => {
            out::error(format!(
                "warning: the snapshot is from the datacenter {origin}, not from {target}"
            ));
        }
        _ if overview.is_some_and(is_foreign) => out::error(
            "warning: the snapshot is from another cluster: none of its servers is in this one, which \
             has data of its own",
        ),
        _ => return false,
    }
    true
}

/// Returns the datacenter that gets the snapshot.
fn datacenter(given: &ParsedArgs, agent: &BlockingClient) -> Option<String> {
    let named = given.get("datacenter").filter(|name| !name.is_empty()).map(str::to_owned);
    // The token may lack `agent:read`. This list needs no permission, and begins with the nearest.
    let nearest = || agent.read(agent.datacenters()).ok()?.into_iter().next();
    named.or_else(|| Some(AgentIdentity::of(agent).ok()?.datacenter)).or_else(nearest)
}

/// Says which master keys the servers need, if they could not be asked. That is usual, because the
/// restore has replaced all tokens.
fn warn_of_unchecked_keys(path: &Path) {
    // A pipe cannot be read a second time.
    let summary = path.is_file().then(|| read(path, RowCounter::new(|_, _| {})).ok()).flatten();
    let needed = match summary.map(|summary| summary.master_keys) {
        Some(ids) if ids.is_empty() => return,
        Some(ids) => format!("the master keys {}", ids.join(", ")),
        None => "their master keys".to_owned(),
    };
    out::error(format!(
        "warning: secret files of the snapshot need {needed}, and not all servers could be checked \
         for these; run muster doctor with a token from the snapshot"
    ));
}
