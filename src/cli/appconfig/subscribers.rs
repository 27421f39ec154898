//! `appconfig subscribers`, and the wait of `appconfig publish -wait`.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use archives::FileName;
use model::appconfig::limits::REPORT_LIFETIME;
use reqwest::Method;
use rt::Clock;
use serde::Deserialize;
use serde_json::Value;

use super::api::{self, AppConfigApi};
use super::arguments::{FILE, only_file};
use super::{VARIANT, display};
use crate::console::flags::{Flag, Kind, ParsedArgs, flag};
use crate::console::out;
use crate::session::FORMAT;
use crate::{Command, CommandResult, Failure};

/// Pause between two looks at the list. Agents report changes after a second.
const LOOK_PAUSE: Duration = Duration::from_millis(500);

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

    muster appconfig subscribers -behind shop/db.yml",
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
    pub(super) error: String,
}

/// The clients of a file.
#[derive(Debug, Clone, Default)]
pub(super) struct Subscribers {
    pub(super) clients: Vec<Subscriber>,
    /// False if clients may be missing.
    pub(super) is_complete: bool,
}

impl Subscriber {
    /// Returns what recognises the client, also after it has moved to another agent.
    fn identity(&self) -> [&str; 4] {
        [&self.address, &self.id, &self.app, &self.protocol]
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
        let is_complete = response.header("X-Muster-Complete") == Some("true");
        Ok(Self { clients: api::json(response)?, is_complete })
    }

    /// Waits until the list is complete. Call this before a change: a client that is missing now could
    /// never be missed later.
    pub(super) fn read_complete(api: &AppConfigApi, file: &FileName) -> Result<Self, Failure> {
        let clock = Clock::system();
        let deadline = clock.now() + COMPLETE_WITHIN;
        let mut list = Self::read(api, file)?;
        if !list.is_complete {
            out::error(
                "Waiting for a complete list of clients, which takes 30 s after an election",
            );
        }

        while !list.is_complete {
            if clock.now() >= deadline {
                return Err("the list of clients stays incomplete; nothing was published".into());
            }
            std::thread::sleep(LOOK_PAUSE);
            list = Self::read(api, file)?;
        }
        Ok(list)
    }
}

/// Returns the value of [`TIMEOUT`].
pub(super) fn timeout(given: &ParsedArgs) -> Result<Duration, Failure> {
    Ok(given.duration("timeout")?.unwrap_or(Duration::from_secs(60)))
}

fn list(given: &ParsedArgs) -> CommandResult {
    let file = only_file(given)?;
    let api = AppConfigApi::new(given)?;
    let response = api.call_file(Method::GET, ("subscribers", &file), &[], None)?;
    let is_incomplete = response.header("X-Muster-Complete") == Some("false");

    let mut clients: Vec<Value> = api::json(response)?;
    clients.retain(|client| !given.is("behind") || client["State"] != "current");
    let mut columns =
        vec!["ID", "App", "Address", "Node", "Release", "Rule", "Since", "Labels", "State"];
    columns.extend(clients.iter().any(|client| client["Error"].is_string()).then_some("Error"));
    display::list(given, clients, &columns, |_| {})?;

    let doubt = "clients may be missing, as for 30 s after an election";
    if is_incomplete && given.is("behind") {
        return Err(doubt.into());
    }
    if is_incomplete {
        out::error(format!("warning: {doubt}"));
    }
    Ok(())
}

/// The clients of a file from before a publication, which all must receive it.
pub(super) struct AwaitedClients {
    noted: Vec<Subscriber>,
    timeout: Duration,
}

impl AwaitedClients {
    pub(super) fn note(api: &AppConfigApi, file: &FileName) -> Result<Self, Failure> {
        let timeout = timeout(api.given)?;
        Ok(Self { noted: Subscribers::read_complete(api, file)?.clients, timeout })
    }

    /// Returns once no client lacks its release, or fails and names those that do.
    pub(super) fn wait(mut self, api: &AppConfigApi, file: &FileName) -> CommandResult {
        let clock = Clock::system();
        let deadline = clock.now() + self.timeout;
        let reasons = loop {
            let reasons = match Subscribers::read(api, file) {
                Ok(list) => self.on_list(&list),
                Err(error) => vec![format!("the clients cannot be listed: {}", api::reason(error))],
            };
            if reasons.is_empty() {
                out::line(format!("No client of {file} is behind"));
                return Ok(());
            }
            if clock.now() >= deadline {
                break reasons;
            }
            std::thread::sleep(LOOK_PAUSE);
        };

        out::errors(&reasons);
        Err(format!("{file} is published, but not all of its clients are known to have it").into())
    }

    /// Returns all that stands in the way of success. Forgets the noted clients that have their release.
    fn on_list(&mut self, list: &Subscribers) -> Vec<String> {
        // Clients can describe themselves alike, so they are counted.
        let mut counts: BTreeMap<_, ClientCounts> = BTreeMap::new();
        for client in &list.clients {
            let counts = counts.entry(client.identity().map(str::to_owned)).or_default();
            counts.listed += 1;
            counts.current += usize::from(client.state == ClientState::Current);
        }

        let behind = list.clients.iter().filter(|client| client.state != ClientState::Current);
        let mut reasons: Vec<String> = behind.map(Subscriber::shortfall).collect();
        for client in &self.noted {
            let counts = counts.entry(client.identity().map(str::to_owned)).or_default();
            counts.noted += 1;
            if counts.noted > counts.listed {
                reasons.push(format!("{client} has vanished without confirming the release"));
            }
        }
        self.noted.retain(|client| {
            let counts = counts.get(&client.identity().map(str::to_owned));
            counts.is_none_or(|counts| counts.current < counts.noted)
        });

        reasons.extend((!list.is_complete).then(|| "the list of clients is incomplete".to_owned()));
        reasons
    }
}

/// Numbers of the clients with one identity.
#[derive(Default)]
struct ClientCounts {
    noted: usize,
    listed: usize,
    current: usize,
}

#[cfg(test)]
mod tests {
    use super::ClientState::{Behind, Current};
    use super::*;

    fn list(clients: &[(&str, ClientState)], is_complete: bool) -> Subscribers {
        let client = |(id, state): &(&str, ClientState)| Subscriber {
            id: (*id).to_owned(),
            state: *state,
            release: 1,
            ..Subscriber::default()
        };
        Subscribers { clients: clients.iter().map(client).collect(), is_complete }
    }

    #[test]
    fn the_wait_ends_only_when_each_noted_client_was_seen_with_its_release() {
        let all = [("a", Current), ("b", Current), ("b", Current)];
        for (lists, expected) in [
            (vec![list(&all, true)], ""),
            (vec![list(&all, false)], "incomplete"),
            (vec![list(&[("a", Behind), all[1], all[2]], true)], "has release 1"),
            (vec![list(&all[1..], true)], "vanished"),
            (vec![list(&all[..2], true), list(&all[..2], true)], "vanished"),
            (vec![list(&all[..1], false), list(&all[1..], true)], ""),
            (vec![list(&[all[0], all[1], all[2], ("new", Behind)], true)], "new at"),
        ] {
            let mut awaited =
                AwaitedClients { noted: list(&all, true).clients, timeout: Duration::ZERO };
            let mut reasons = Vec::new();
            for list in &lists {
                reasons = awaited.on_list(list);
            }
            assert_eq!(reasons.len(), usize::from(!expected.is_empty()), "{lists:?}: {reasons:?}");
            assert!(reasons.concat().contains(expected), "{reasons:?}");
        }
    }
}
