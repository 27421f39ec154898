//! `undo`: lists what can be taken back, takes it back, or erases it.

mod change;
pub mod erase;
mod promise;
mod report;

use client::{BlockingClient, parse};
use cmdline::flags::ParsedArgs;
use cmdline::{Command, CommandResult, FORMAT, input, out, wants_json};
use model::DEFAULT_NAMESPACE;
use reqwest::Method;
use serde::Deserialize;

pub use self::change::{DRY_RUN, change, change_by};
pub use self::promise::hint;
use self::promise::hint_at;
pub(crate) use self::promise::{Deletion, UndoRoom};
pub use self::report::Report;
use self::report::counted;

const PATH: &str = "/v1/undo";
/// Number of keys with a shorter history that the list names.
const GAPS_SHOWN: usize = 10;

pub(super) const COMMAND: Command = Command {
    name: "undo",
    summary: "Takes back a deletion of keys or of a namespace, or the restore of a snapshot.
Without an index, it lists what can be taken back. With one, it shows what will change, and asks on a
terminal. Keys that were written since then stay, and so do those of locks.
With -erase, it erases the earlier values of a key or a prefix, or else all that is kept.

    muster undo
    muster undo 48211
    muster undo -erase config/web/password",
    arguments: "[<index> | -erase [<key>]]",
    flags: || [vec![DRY_RUN, FORMAT, input::YES], erase::flags()].concat(),
    client: true,
    run,
};

/// What can be taken back, and what a restore would meet.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Overview {
    enabled: bool,
    events: Vec<Event>,
    keys_since: Option<String>,
    shorter_histories: Vec<ShorterHistory>,
    files_since: Option<String>,
    snapshots_since: Option<String>,
    unreachable: Vec<String>,
    /// Whether the cluster has data of its users.
    pub has_data: bool,
    /// Whether the leader could not save the undo file of a restore.
    pub lacks_room: bool,
    /// The ids of the servers.
    pub servers: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Event {
    index: u64,
    time: String,
    kind: String,
    namespace: String,
    prefix: String,
    deleted_keys: u64,
    written_keys: u64,
    #[serde(default, rename = "DeletedACLObjects")]
    deleted_acl_objects: u64,
    available: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ShorterHistory {
    namespace: String,
    since: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct KeyGaps {
    gaps: Vec<KeyGap>,
    count: usize,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct KeyGap {
    namespace: String,
    key: String,
    prefix: bool,
    since: String,
}

impl KeyGap {
    fn description(&self) -> String {
        let Self { namespace, key, .. } = self;
        match (self.prefix, key.is_empty()) {
            (true, true) => format!("Keys in {namespace}"),
            (true, false) => format!("Keys with the prefix {key} in {namespace}"),
            (false, _) => format!("The key {key} in {namespace}"),
        }
    }
}

impl Overview {
    /// Asks for the event with this index alone. Returns `None` if the agent or the servers know no undo.
    pub fn of(agent: &BlockingClient, index: u64) -> Option<Self> {
        agent.get(PATH, &[("of", &index.to_string())]).ok()
    }
}

impl Event {
    /// Describes the event as a sentence without its full stop.
    fn summary(&self) -> String {
        let deleted = counted(self.deleted_keys, "key");
        match &*self.kind {
            "restore" => format!("Replaced all data, with {deleted}"),
            "namespace" if self.deleted_acl_objects > 0 => format!(
                "Deleted the team {} with {deleted} and {} users, roles, policies and tokens",
                self.namespace, self.deleted_acl_objects
            ),
            "namespace" => format!("Deleted the namespace {} with {deleted}", self.namespace),
            _ if self.written_keys == 0 => format!("Deleted {deleted}"),
            _ if self.deleted_keys == 0 => format!("Wrote {}", counted(self.written_keys, "key")),
            _ => format!("Deleted {deleted}, and wrote {}", counted(self.written_keys, "key")),
        }
    }

    /// Like [`Event::summary`], and says which keys.
    fn description(&self) -> String {
        let mut text = self.summary();
        if !self.prefix.is_empty() {
            text += &format!(" with the prefix {}", self.prefix);
        }
        if self.kind == "keys" && self.namespace != DEFAULT_NAMESPACE {
            text += &format!(" in {}", self.namespace);
        }
        if !self.available {
            text += " (no server has its undo file)";
        }
        text
    }
}

/// Warns of the servers whose files are missing in a list.
pub fn warn_of_unreachable(servers: &[String]) {
    if !servers.is_empty() {
        let names = servers.join(", ");
        out::error(format!("warning: these servers did not answer, and may have more: {names}"));
    }
}

fn run(given: &ParsedArgs) -> CommandResult {
    let agent = BlockingClient::new(given)?;

    match (&given.rest[..], given.is("erase")) {
        ([], false) => list(given, &agent),
        (_, true) => erase::run(given, &agent),
        ([index], false) => {
            let index = index
                .parse()
                .map_err(|_| format!("{index} is not an index; muster undo lists them"))?;
            take_back(given, &agent, index)
        }
        (_, false) => Err("name one index".into()),
    }
}

fn list(given: &ParsedArgs, agent: &BlockingClient) -> CommandResult {
    let body = agent.ok(Method::GET, PATH, &[], None)?;
    if wants_json(given)? {
        out::value(&parse(&body)?);
        return Ok(());
    }

    let overview: Overview = parse(&body)?;
    if !overview.enabled {
        return Err("undo is off: the setting undo.enabled is false".into());
    }
    let rows = overview
        .events
        .iter()
        .map(|it| vec![it.index.to_string(), it.time.clone(), it.description()]);
    match overview.events.is_empty() {
        true => out::line("There is no deletion or restore to take back."),
        false => out::print_table(&["Index", "Time", "Change"], rows.collect()),
    }

    out::line("");
    // A cluster that is being upgraded may not know gaps yet.
    let gaps = agent.get("/v1/undo-gaps", &[]).unwrap_or_default();
    out::lines(out::table(&reach(&overview, &gaps)));
    warn_of_unreachable(&overview.unreachable);
    Ok(())
}

/// Returns the rows that say how far back each kind reaches.
fn reach(overview: &Overview, gaps: &KeyGaps) -> Vec<Vec<String>> {
    let row = |what: String, time: &String| vec![what, format!("since {time}")];

    let keys = overview.keys_since.iter().map(|time| row("Keys and small trees".into(), time));
    let shorter = overview.shorter_histories.iter();
    let shorter = shorter.map(|it| row(format!("Keys in {}", it.namespace), &it.since));
    let more = gaps.count.saturating_sub(GAPS_SHOWN);
    let gaps = gaps.gaps.iter().take(GAPS_SHOWN);
    let gaps = gaps.map(|it| row(it.description(), &it.since));
    let more =
        (more > 0).then(|| vec![format!("{more} more keys"), "see muster kv history".into()]);
    let files = overview.files_since.iter();
    let files = files.map(|time| row("Large trees, namespaces and restores".into(), time));
    let snapshots =
        overview.snapshots_since.iter().map(|time| row("Periodic snapshots".into(), time));
    keys.chain(shorter).chain(gaps).chain(more).chain(files).chain(snapshots).collect()
}

fn take_back(given: &ParsedArgs, agent: &BlockingClient, index: u64) -> CommandResult {
    let events = Overview::of(agent, index).map(|overview| overview.events).unwrap_or_default();
    if let Some(event) = events.first().filter(|_| given.get("format") != Some("json")) {
        out::line(format!("At {}: {}", event.time, event.description()));
    }

    change(given, agent, &format!("{PATH}/{index}"), &[], "Take this back?")
}
