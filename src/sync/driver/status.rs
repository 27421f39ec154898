//! The status of a sync: an instance of the service `muster-sync` with a TTL check, and the command
//! `sync status`.
//!
//! The notes of the check have the report, because an agent sends a changed output only after
//! minutes. The output has the time of the last success, and keeps it when the TTL expires.

use cli::client::Agent;
use cli::console::flags::ParsedArgs;
use cli::console::out;
use cli::{Command, CommandResult, FORMAT, Failure, no_arguments, wants_json};
use model::diagnosis::SYNC_SERVICE;
use model::text::date::{parse_rfc3339, rfc3339};
use model::text::duration::GoDuration;
use reqwest::Method;
use rt::Clock;
use serde_json::{Value, json};

use super::{SyncDriver, lock, request};
use crate::fields::{list, text};

/// Stands before the time in the output of the check.
const LAST_SUCCESS: &str = "last success: ";
const NEVER: &str = "never";
/// Begins the output of a check whose TTL has expired.
const EXPIRED: &str = "TTL expired";

pub(crate) const COMMAND: Command = Command {
    name: "sync status",
    summary: "Shows the state of all syncs, and the age of their last success.

The exit code is 2 if a sync fails or has stopped.",
    arguments: "",
    flags: || vec![FORMAT],
    client: true,
    run,
};

/// Keeps the status of a sync at the agent, for the time of one session.
pub(super) struct StatusService<'a> {
    driver: &'a SyncDriver,
    /// The notes with which the agent has the check.
    registered: Option<String>,
    /// The time of the last success of an earlier process.
    earlier_success: Option<String>,
}

impl<'a> StatusService<'a> {
    pub(super) async fn new(driver: &'a SyncDriver) -> Self {
        let mut status = Self { driver, registered: None, earlier_success: None };
        let earlier = status.instances().await.unwrap_or_default();
        status.earlier_success = earlier.iter().filter_map(last_success).max().map(str::to_owned);
        status
    }

    fn id(&self) -> String {
        format!("{SYNC_SERVICE}:{}", self.driver.title)
    }

    /// Sends a heartbeat, and the report if it has changed.
    pub(super) async fn publish(&mut self, status: &str, notes: &str) -> Result<(), String> {
        let SyncDriver { home, title, kind, address, report, lock, .. } = self.driver;
        let time = report.last_success_ms().map(rfc3339).or_else(|| self.earlier_success.clone());
        let time = time.unwrap_or_else(|| NEVER.to_owned());
        let update = json!({"Status": status, "Output": format!("{LAST_SUCCESS}{time}")});
        let path = format!("/v1/agent/check/update/{}", self.id());
        let beat = || request(home, Method::PUT, &path, &[], Some(&update));
        let is_known = beat().await?.is_some();
        if !is_known || self.registered.as_deref() != Some(notes) {
            let address = &address[..address.floor_char_boundary(512)];
            let body = json!({"ID": self.id(), "Name": SYNC_SERVICE,
                "Meta": {"name": title, "kind": kind, "address": address, "session": lock.session()},
                "Check": {"CheckID": self.id(), "Name": format!("Sync {title}"), "Notes": notes,
                    "Status": status, "TTL": format!("{}s", lock::TTL.as_secs())}});
            request(home, Method::PUT, "/v1/agent/service/register", &[], Some(&body)).await?;
            self.registered = Some(notes.to_owned());
            beat().await?;
        }
        Ok(())
    }

    /// Removes what other processes have left in the catalog, or undoes what they have overwritten.
    pub(super) async fn displace_others(&mut self) -> Result<(), String> {
        let (mut all, session) = (self.instances().await?, json!(self.driver.lock.session()));
        let is_own = |it: &Value| it["Service"]["Meta"]["session"] == session;
        all.sort_by_key(|it| (is_own(it), it["Service"]["ModifyIndex"].as_u64()));
        // Until the catalog has the own instance, an old one at this agent looks like any other.
        if all.pop().is_some_and(|newest| is_own(&newest)) {
            return self.deregister(&all).await;
        }
        self.registered = None;
        Ok(())
    }

    /// Removes the status, at whichever agent it is.
    pub(super) async fn remove(&self) -> Result<(), String> {
        let path = format!("/v1/agent/service/deregister/{}", self.id());
        request(&self.driver.home, Method::PUT, &path, &[], None).await?;
        self.deregister(&self.instances().await?).await
    }

    async fn instances(&self) -> Result<Vec<Value>, String> {
        let mut all = instances(&self.driver.home).await?;
        all.retain(|instance| instance["Service"]["ID"] == self.id());
        Ok(all)
    }

    async fn deregister(&self, instances: &[Value]) -> Result<(), String> {
        for instance in instances {
            let body = json!({"Node": instance["Node"]["Node"], "ServiceID": self.id()});
            let (path, query) = ("/v1/catalog/deregister", [("everywhere", "")]);
            request(&self.driver.home, Method::PUT, path, &query, Some(&body)).await?;
        }
        Ok(())
    }
}

async fn instances(agent: &Agent) -> Result<Vec<Value>, String> {
    let path = format!("/v1/health/service/{SYNC_SERVICE}");
    match request(agent, Method::GET, &path, &[], None).await? {
        Some(Value::Array(all)) => Ok(all),
        _ => Err("the agent has sent no list of instances".to_owned()),
    }
}

fn own_check(instance: &Value) -> &Value {
    let is_own = |check: &&Value| check["CheckID"] == instance["Service"]["ID"];
    list(instance, "Checks").iter().find(is_own).unwrap_or(&Value::Null)
}

fn last_success(instance: &Value) -> Option<&str> {
    let (_, time) = text(own_check(instance), "Output").split_once(LAST_SUCCESS)?;
    (time != NEVER).then_some(time)
}

/// Whether the process with this session has stopped sending heartbeats.
pub(super) async fn has_expired(agent: &Agent, session: &str) -> Result<bool, String> {
    let mut own = instances(agent).await?;
    own.retain(|instance| instance["Service"]["Meta"]["session"] == session);
    Ok(!own.is_empty() && own.iter().all(|it| text(own_check(it), "Output").starts_with(EXPIRED)))
}

fn run(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let (is_json, mut agent) = (wants_json(given)?, Agent::new(given)?);
    agent.leave_namespace();
    let mut syncs: Vec<Value> = agent.run(instances(&agent))?.iter().map(describe).collect();
    syncs.sort_by(|a, b| text(a, "Name").cmp(text(b, "Name")));
    let is_failure = syncs.iter().any(|it| matches!(text(it, "State"), "failing" | "stopped"));
    match (is_json, syncs.is_empty()) {
        (true, _) => out::value(&syncs.into()),
        (false, true) => out::line("No syncs"),
        (false, false) => print(&syncs),
    }
    if is_failure { Err(Failure::Code(2)) } else { Ok(()) }
}

fn describe(instance: &Value) -> Value {
    let (meta, check) = (&instance["Service"]["Meta"], own_check(instance));
    let mut lines = text(check, "Notes").lines();
    let (mut state, mut summary) =
        lines.next().and_then(|it| it.split_once(": ")).unwrap_or_default();
    let has_failed = |it: &Value| it["CheckID"] == "serfHealth" && it["Status"] == "critical";
    if text(check, "Output").starts_with(EXPIRED) || list(instance, "Checks").iter().any(has_failed)
    {
        (state, summary) = ("stopped", "no process runs it");
    }
    json!({"Name": meta["name"], "Kind": meta["kind"], "Address": meta["address"],
        "Node": instance["Node"]["Node"], "State": state, "Summary": summary,
        "LastSuccess": last_success(instance), "Details": lines.collect::<Vec<_>>()})
}

fn print(syncs: &[Value]) {
    let titles = ["Name", "Kind", "Address", "Node", "State", "Last success"];
    let mut rows = Vec::new();
    let mut details = vec![String::new()];
    for sync in syncs {
        let time = parse_rfc3339(text(sync, "LastSuccess")).and_then(|ms| u64::try_from(ms).ok());
        let age = match (text(sync, "State"), time) {
            // The catalog gets the time of a working sync only every few minutes.
            ("ok" | "incomplete", _) => "now".to_owned(),
            (_, None) => NEVER.to_owned(),
            (_, Some(ms)) => {
                let seconds = Clock::system().wall_ms().saturating_sub(ms) / 1_000;
                format!("{} ago", GoDuration::from_millis(seconds * 1_000))
            }
        };
        rows.push(titles[..5].iter().map(|it| text(sync, it).to_owned()).chain([age]).collect());
        let lines = [&sync["Summary"]].into_iter().chain(list(sync, "Details"));
        let lines = lines.filter_map(Value::as_str);
        details.extend(lines.map(|line| format!("{}: {line}", text(sync, "Name"))));
    }
    out::print_table(&titles, rows);
    out::lines(details);
}
