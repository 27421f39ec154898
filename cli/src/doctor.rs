//! `doctor`: shows the agent's findings about the cluster or about a service. Consul has no such
//! command.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::BlockingClient;
use cmdline::flags::{Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, out, wants_json};
use reqwest::{Method, StatusCode};
use serde::{Deserialize, Serialize};

use crate::all_datacenters::{self, DatacenterResults, TableRows};
use crate::traffic;

pub(crate) const CLUSTER: &str = "/v1/doctor/cluster";
/// The agent gives up on the servers well before this time.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// Exit code if a finding is a failure.
const FAILURE: u8 = 2;

pub(super) const COMMAND: Command = Command {
    name: "doctor",
    summary: "Checks whether the cluster is healthy and safe, or why a service gets no calls.
Without a service, it checks all servers and namespaces, and names the agents that have problems. With
one, run it on the caller's machine, with the caller's token and namespace. If its traffic rules name
other datacenters, the agent also tries a connection to one instance in each.

    muster doctor
    muster doctor -from=web db
    muster doctor -datacenter=all db
    muster doctor web.query.consul

Exit code: 2 for a failure, 1 for a warning or if something could not be checked, and else 0.",
    arguments: "[service]",
    flags: || {
        vec![
            flag("from", Kind::Value, "Name of the calling service, for the intentions."),
            flag("label", Kind::List, "Label of the caller, key=value."),
            flag("tag", Kind::List, "Consider only the instances with this tag."),
            FORMAT,
        ]
    },
    client: true,
    run,
};

/// The response of `/v1/doctor`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct DoctorReport {
    /// The level of the worst finding.
    level: String,
    pub(crate) findings: Vec<Finding>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Finding {
    /// `ok`, `unknown`, `warning` or `failure`.
    pub(crate) level: String,
    pub(crate) subject: String,
    pub(crate) code: String,
    pub(crate) message: String,
    pub(crate) advice: String,
    /// A topic of the manual.
    manual: String,
    arguments: BTreeMap<String, String>,
}

impl Finding {
    /// Returns an argument; empty if the finding has none with this name.
    pub(crate) fn argument(&self, name: &str) -> &str {
        self.arguments.get(name).map_or("", String::as_str)
    }
}

impl DoctorReport {
    /// Asks the agent. If it sends no findings, the only finding is the reason.
    fn read(agent: &BlockingClient, path: &str, query: &[(&str, &str)]) -> Self {
        let unknown =
            |message: String, advice| Self::only("unknown", "agent-refuses", message, advice);
        match agent.run(agent.request(Method::GET, path).query(query).within(ANSWER_MAX)) {
            Ok(response) if response.status == StatusCode::NOT_FOUND => {
                unknown("The agent's release cannot check this.".to_owned(), "Upgrade the agent.")
            }
            Ok(response) => {
                let advice = match response.status {
                    StatusCode::FORBIDDEN => {
                        "Give a valid token with this permission in MUSTER_HTTP_TOKEN."
                    }
                    StatusCode::TOO_MANY_REQUESTS => {
                        "Close idle connections. Or raise the agent's limit of open files, or \
                         limits.http_max_conns_per_client if one address has too many."
                    }
                    _ => "Remove this cause, and try again.",
                };
                let report = response.json::<Self>();
                report.unwrap_or_else(|error| {
                    unknown(format!("Nothing was checked: {error}"), advice)
                })
            }
            Err(error) => Self::only(
                "failure",
                "agent-unreachable",
                format!("Nothing was checked: {error}"),
                "Check the agent with `systemctl status muster`, or name another with -http-addr.",
            ),
        }
    }

    fn only(level: &str, code: &str, message: String, advice: &str) -> Self {
        let [level, subject, code, advice] = [level, "agent", code, advice].map(str::to_owned);
        let arguments = BTreeMap::new();
        let manual = String::new();
        let finding =
            Finding { level: level.clone(), subject, code, message, advice, manual, arguments };
        Self { level, findings: vec![finding] }
    }

    fn rows(&self) -> TableRows {
        let below = |text: String| vec![String::new(), String::new(), text];
        let mut topics = BTreeSet::from([""]);
        let mut rows = Vec::new();
        for it in &self.findings {
            rows.push(vec![it.level.clone(), it.subject.clone(), it.message.clone()]);
            if it.advice.is_empty() {
                continue;
            }

            rows.push(below(it.advice.clone()));
            if topics.insert(&it.manual) {
                rows.push(below(format!("More: muster docs {}", it.manual)));
            }
        }
        rows
    }

    fn exit_code(&self) -> u8 {
        match self.level.as_str() {
            "ok" => 0,
            "failure" => FAILURE,
            _ => 1,
        }
    }
}

fn run(given: &ParsedArgs) -> CommandResult {
    let (json, labels) = (wants_json(given)?, traffic::labels(given)?);
    let mut query: Vec<(&str, &str)> = labels.iter().map(|it| ("label", it.as_str())).collect();
    query.extend(given.list("tag").iter().map(|tag| ("tag", tag.as_str())));
    query.extend(given.get("from").map(|caller| ("from", caller)));
    let path = match given.rest.as_slice() {
        [] if query.is_empty() => {
            query.extend((!given.is("stale")).then_some(("consistent", "")));
            CLUSTER.to_owned()
        }
        [] => return Err("-from, -label and -tag need the name of a service".into()),
        [service] if !service.is_empty() => client::path("/v1/doctor/service", service),
        _ => return Err("name one service, or none to check the cluster".into()),
    };

    let code = if all_datacenters::are_wanted(given) && !given.rest.is_empty() {
        check_all_datacenters(given, &path, &query)?
    } else {
        let report = DoctorReport::read(&BlockingClient::new(given)?, &path, &query);
        match json {
            true => out::value(&serde_json::to_value(&report).map_err(|error| error.to_string())?),
            false => out::lines(out::table(&report.rows())),
        }
        report.exit_code()
    };

    out::written()?;
    if code == 0 { Ok(()) } else { Err(Failure::Code(code)) }
}

/// Prints the findings of each datacenter, and returns the worst exit code. Silence is a failure.
fn check_all_datacenters(
    given: &ParsedArgs,
    path: &str,
    query: &[(&str, &str)],
) -> Result<u8, Failure> {
    let read = |agent| Ok(DoctorReport::read(&agent, path, query));
    let checked = DatacenterResults::read(given, read).and_then(|all| {
        all.print(&["Level", "Subject", "Finding"], DoctorReport::rows)?;
        all.require_all()?;
        Ok(all.answers().map(|(_, report)| report.exit_code()).max().unwrap_or(0))
    });

    match checked {
        Err(Failure::Message(why)) => {
            out::error(format!("error: {why}"));
            Ok(FAILURE)
        }
        result => result,
    }
}

/// Makes an agent repeat the writes for which its token was refused, as each diagnosis does. It would
/// otherwise report that problem until its next attempt. An agent that does not answer is skipped.
pub(crate) fn retry_refused_writes(agent: &BlockingClient) {
    let request = agent.request(Method::GET, CLUSTER).query(&[("consistent", "")]);
    let _ = agent.run(request.within(ANSWER_MAX / 4));
}

/// Warns of each master key for which `is_wanted` is true, and that a server lacks. Returns whether
/// all servers could be checked.
pub fn warn_of_missing_master_keys(
    agent: &BlockingClient,
    is_wanted: impl Fn(&str) -> bool,
) -> bool {
    let query = (!agent.is_stale()).then_some(("consistent", ""));
    let DoctorReport { findings, .. } = DoctorReport::read(agent, CLUSTER, query.as_slice());
    let has = |code: &str| findings.iter().any(|finding| finding.code == code);
    for finding in findings.iter().filter(|finding| finding.code == "master-key-missing") {
        if is_wanted(finding.argument("key")) {
            out::error(format!("warning: {} {}", finding.message, finding.advice));
        }
    }
    has("master-keys-ok")
        || has("master-key-missing") && !has("server-unknown") && !has("server-too-old")
}
