//! `appconfig subscribers`, and the list of a file's clients for other commands.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use archives::FileName;
use client::ApiResponse;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, out};
use model::appconfig::limits::REPORT_LIFETIME;
use reqwest::Method;
use rt::Clock;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::api::{self, AppConfigApi};
use super::arguments::{FILE, only_file};
use super::{VARIANT, display};
use crate::all_datacenters::{self, DatacenterResults};

/// Pause between two looks at the list. Agents report changes after a second.
pub(super) const LOOK_PAUSE: Duration = Duration::from_millis(500);

/// Longest wait for a complete list. After an election, that takes [`REPORT_LIFETIME`].
const COMPLETE_WITHIN: Duration = REPORT_LIFETIME.saturating_mul(2);

pub(super) const TIMEOUT: Flag = flag(
    "timeout",
    Kind::Value,
    "Time that clients get to receive the release, with -wait or -rollout. Default: 1m.",
);

pub(super) const COMMAND: Command = Command {
    name: "appconfig subscribers",
    summary: "Lists the clients and templates that follow a file, with the release that each has.

    muster appconfig subscribers -behind shop/db.yml
    muster appconfig subscribers -datacenter=all shop/db.yml",
    arguments: FILE,
    flags: || {
        let help = "Only list those that are not known to have their release.";
        vec![flag("behind", Kind::Bool, help), VARIANT, FORMAT]
    },
    client: true,
    run: list,
};

/// Says whether a client has the content that it should have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ClientState {
    Current,
    #[default]
    #[serde(other)]
    Behind,
}

/// Says why an entry may not stand for exactly one program.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ClientDoubt {
    Ended,
    #[serde(other)]
    Several,
}

/// An entry of the list.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Subscriber {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) app: String,
    pub(super) address: String,
    pub(super) node: String,
    pub(super) protocol: String,
    pub(super) release: u64,
    pub(super) rule: String,
    pub(super) state: ClientState,
    pub(super) doubt: Option<ClientDoubt>,
    pub(super) error: String,
}

/// Programs that describe themselves alike have the same identity.
pub(super) type ClientIdentity = [String; 4];

/// The clients of a file.
#[derive(Debug, Clone, Default)]
pub(super) struct Subscribers {
    pub(super) clients: Vec<Subscriber>,
    /// Why clients may be missing; `None` if the list is complete.
    pub(super) gap: Option<String>,
}

impl Subscriber {
    /// Returns what recognises the client, also after it has moved to another agent.
    pub(super) fn identity(&self) -> ClientIdentity {
        [&self.address, &self.id, &self.app, &self.protocol].map(String::clone)
    }

    /// Names the client, and says what is uncertain about it, if anything.
    pub(super) fn uncertainty(&self) -> Option<String> {
        Some(match self.doubt? {
            ClientDoubt::Ended => format!("{self} has not polled again"),
            ClientDoubt::Several => format!("{self} may have moved, or be a further program"),
        })
    }

    /// Names the client, and says what it has.
    pub(super) fn shortfall(&self) -> String {
        let error = if self.error.is_empty() { String::new() } else { format!(": {}", self.error) };
        match self.release {
            0 => format!("{self} has no known release{error}"),
            release => format!("{self} has release {release}{error}"),
        }
    }
}

impl fmt::Display for Subscriber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, address, protocol, node, .. } = self;
        let at = if id.is_empty() { "" } else { " at " };
        write!(f, "{id}{at}{address} ({protocol}, node {node})")
    }
}

impl Subscribers {
    pub(super) fn read(api: &AppConfigApi, file: &FileName) -> Result<Self, Failure> {
        let response = api.call_file(Method::GET, ("subscribers", file), &[], None)?;
        let gap = gap_of(&response);
        Ok(Self { clients: api::json(response)?, gap })
    }

    /// Waits until the list is complete. Call this before a change: a client that is missing now could
    /// never be missed later.
    pub(super) fn read_complete(api: &AppConfigApi, file: &FileName) -> Result<Self, Failure> {
        let clock = Clock::system();
        let deadline = clock.now() + COMPLETE_WITHIN;
        let mut list = Self::read(api, file)?;
        if let Some(gap) = &list.gap {
            out::error(format!("Waiting for a complete list of clients: {gap}"));
        }

        while let Some(gap) = &list.gap {
            if clock.now() >= deadline {
                let why = format!("the list of clients stays incomplete: {gap}");
                return Err(format!("{why}; nothing was published").into());
            }
            std::thread::sleep(LOOK_PAUSE);
            list = Self::read(api, file)?;
        }
        Ok(list)
    }
}

/// Counts clients although single ones keep changing their agents. A large list is then never without a
/// doubt, but each client soon is.
#[derive(Debug, Default)]
pub(super) struct SettledClients(BTreeMap<ClientIdentity, Vec<Subscriber>>);

impl SettledClients {
    /// Returns the clients of a list, each as it last was without a doubt. Fails with the doubts about
    /// those that have always had one.
    pub(super) fn on_list(&mut self, list: &Subscribers) -> Result<Vec<Subscriber>, Vec<String>> {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for client in &list.clients {
            groups.entry(client.identity()).or_default().push(client.clone());
        }

        let mut earlier = std::mem::take(&mut self.0);
        let mut doubts = Vec::new();
        for (identity, clients) in groups {
            let Some(doubt) = clients.iter().find_map(Subscriber::uncertainty) else {
                self.0.insert(identity, clients);
                continue;
            };
            match earlier.remove(&identity) {
                Some(clients) => _ = self.0.insert(identity, clients),
                None => doubts.push(doubt),
            }
        }
        if doubts.is_empty() {
            Ok(self.0.values().flatten().cloned().collect())
        } else {
            Err(doubts)
        }
    }
}

fn gap_of(response: &ApiResponse) -> Option<String> {
    let why =
        response.header("X-Muster-Incomplete-Because").unwrap_or("as for 30 s after an election");
    (response.header("X-Muster-Complete") != Some("true")).then(|| why.to_owned())
}

/// Returns the value of [`TIMEOUT`].
pub(super) fn timeout(given: &ParsedArgs) -> Result<Duration, Failure> {
    Ok(given.duration("timeout")?.unwrap_or(Duration::from_secs(60)))
}

/// The clients of a file in one datacenter, as the command prints them.
#[derive(Serialize)]
#[serde(transparent)]
struct ShownClients {
    clients: Vec<Value>,
    #[serde(skip)]
    gap: Option<String>,
}

impl ShownClients {
    fn read(api: &AppConfigApi, file: &FileName) -> Result<Self, Failure> {
        let response = api.call_file(Method::GET, ("subscribers", file), &[], None)?;
        let gap = gap_of(&response);

        let mut clients: Vec<Value> = api::json(response)?;
        clients.retain(|client| !api.given.is("behind") || client["State"] != "current");
        Ok(Self { clients, gap })
    }

    /// Adds the hash of each client's release, because each datacenter has its own numbers.
    fn with_hashes(mut self, api: &AppConfigApi, file: &FileName) -> Result<Self, Failure> {
        let numbers = self.clients.iter().filter_map(|client| client["Release"].as_u64());
        for number in BTreeSet::from_iter(numbers.filter(|number| *number > 0)) {
            let entry = api.release(file, number)?.unwrap_or_default();
            let Some(hash) = display::comparable_hash(&entry) else { continue };
            for client in self.clients.iter_mut().filter(|client| client["Release"] == number) {
                client["Hash"] = hash.into();
            }
        }
        Ok(self)
    }
}

fn list(given: &ParsedArgs) -> CommandResult {
    let file = only_file(given)?;
    if all_datacenters::are_wanted(given) {
        return list_everywhere(given, &file);
    }

    let ShownClients { clients, gap } = ShownClients::read(&AppConfigApi::new(given)?, &file)?;
    let columns = columns(&Vec::from_iter(&clients), &["Release"]);
    display::list(given, clients, &columns, |_| {})?;
    report_gaps(given, gap.as_slice())
}

fn list_everywhere(given: &ParsedArgs, file: &FileName) -> CommandResult {
    let all = DatacenterResults::read(given, |agent| {
        let api = AppConfigApi::with_agent(given, agent);
        ShownClients::read(&api, file)?.with_hashes(&api, file)
    })?;

    let clients = Vec::from_iter(all.answers().flat_map(|(_, list)| &list.clients));
    let columns = columns(&clients, &["Release", "Hash"]);
    all.print(&columns, |list| display::rows(&list.clients, &columns, display::shorten_hash))?;

    let gaps = all.answers().filter_map(|(name, it)| Some(format!("{name}: {}", it.gap.as_ref()?)));
    let complete = report_gaps(given, &Vec::from_iter(gaps));
    all.require_all().and(complete)
}

/// Returns the columns for these clients. Those in `content` say what a client has.
fn columns(clients: &[&Value], content: &[&'static str]) -> Vec<&'static str> {
    let mut columns =
        [&["ID", "App", "Address", "Node"], content, &["Rule", "Since", "Labels", "State"]]
            .concat();
    let is_used = |column: &&str| clients.iter().any(|client| client[column].is_string());
    columns.extend(["Doubt", "Error"].into_iter().filter(is_used));
    columns
}

/// Warns if clients may be missing. With `-behind` it fails, because an empty list would mean success.
fn report_gaps(given: &ParsedArgs, gaps: &[String]) -> CommandResult {
    if gaps.is_empty() {
        return Ok(());
    }

    let text = format!("clients may be missing: {}", gaps.join("; "));
    if given.is("behind") {
        return Err(text.into());
    }
    out::error(format!("warning: {text}"));
    Ok(())
}
