//! `migrate -from-data-dir`: registers with Muster's agent what clients had registered with the
//! Consul agent of the same machine. Only reads the directory, so that agent can keep running.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use client::{BlockingClient, Credential};
use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, input, out};
use rt::Clock;
use serde_json::{Value, json};

use super::cluster::require_muster;
use super::copy::report;
use super::inventory::SkippedItem;
use crate::fields::{compact, text, without};

/// Beginning of the id of a critical check that keeps a service out of use between its registration
/// and the request that turns on its maintenance mode.
const HOLD_PREFIX: &str = "migrate-hold:";

/// The files of a Consul agent, each parsed as JSON.
#[derive(Default)]
struct StoredFiles {
    services: Vec<Value>,
    checks: Vec<Value>,
    /// The last heartbeats of TTL checks, also of those from the configuration.
    heartbeats: Vec<Value>,
}

/// A request to Muster's agent.
#[derive(Debug)]
struct AgentRequest {
    what: String,
    path: String,
    /// With a reason, the request turns on maintenance mode.
    maintenance_reason: Option<String>,
    /// Id of a check to deregister once the request has succeeded.
    hold: Option<String>,
    body: Value,
    /// The token of the original registration. The agent goes on using it for the catalog.
    token: String,
}

impl AgentRequest {
    fn new(what: String, path: &str, body: Value, file: &Value) -> Self {
        let token = text(file, "Token").to_owned();
        Self { what, path: path.to_owned(), maintenance_reason: None, hold: None, body, token }
    }
}

pub(super) fn run(given: &ParsedArgs, dir: &str, dry_run: bool) -> CommandResult {
    let dir = Path::new(dir);
    std::fs::metadata(dir.join("node-id")).map_err(|error| {
        format!("{} is not the data directory of a Consul agent: node-id: {error}", dir.display())
    })?;
    let mut omissions = Vec::new();
    let files = StoredFiles {
        services: read_folder(&dir.join("services"), &mut omissions)?,
        checks: read_folder(&dir.join("checks"), &mut omissions)?,
        heartbeats: read_folder(&dir.join("checks/state"), &mut omissions)?,
    };
    if dir.join("acl-tokens.json").exists() {
        let why = "copy this file into Muster's data directory before its agent starts";
        omissions.push(SkippedItem::note("the agent's tokens in acl-tokens.json", why));
    }
    let mut agent = BlockingClient::new(given)?;
    require_muster(&agent.get::<Value>("/v1/agent/self", &[])?)?;
    let services: BTreeMap<String, Value> = agent.get("/v1/agent/services", &[])?;
    let checks: BTreeMap<String, Value> = agent.get("/v1/agent/checks", &[])?;
    let requests = files.requests(&services, &checks, Clock::system().wall().as_secs());
    let own_token = agent.replace_token(Credential::default());
    for AgentRequest { what, path, maintenance_reason, hold, body, token } in &requests {
        if dry_run {
            out::line(format!("take over {what}"));
            continue;
        }
        agent.replace_token(if token.is_empty() {
            own_token.clone()
        } else {
            Credential::fixed(token)
        });
        let query = maintenance_reason
            .iter()
            .flat_map(|reason| [("enable", "true"), ("reason", reason.as_str())]);
        let body = (!body.is_null()).then(|| body.to_string().into_bytes());
        let mut result = agent.put(path, &query.collect::<Vec<_>>(), body);
        if let Some(hold) = hold.as_ref().filter(|_| result.is_ok()) {
            result = agent.put(&client::path("/v1/agent/check/deregister", hold), &[], None);
        }
        match result {
            Ok(_) => out::line(format!("Took over {what}")),
            Err(why) => omissions.push(SkippedItem::error(what, why)),
        }
    }
    if requests.is_empty() {
        out::line("Nothing to take over");
    }
    match report(&omissions) {
        0 => Ok(()),
        errors => Err(format!("the agent is incomplete; errors above: {errors}").into()),
    }
}

/// Parses the files of a folder, which does not exist if nothing was ever stored in it.
fn read_folder(folder: &Path, omissions: &mut Vec<SkippedItem>) -> Result<Vec<Value>, String> {
    let failed = |error: io::Error| format!("cannot read {}: {error}", folder.display());
    let entries = match std::fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(failed)?,
    };
    let paths: io::Result<BTreeSet<_>> = entries.map(|entry| Ok(entry?.path())).collect();
    let mut files = Vec::new();
    for path in paths.map_err(failed)? {
        if !path.is_file() || path.extension().is_some_and(|end| end == "tmp") {
            continue;
        }
        let file = input::file(&path, input::BYTES_MAX);
        match file.and_then(|bytes| Ok(serde_json::from_slice::<Value>(&bytes)?)) {
            Ok(file) => files.push(file),
            Err(error) => {
                omissions.push(SkippedItem::error(path.display().to_string(), error.to_string()))
            }
        }
    }
    Ok(files)
}

impl StoredFiles {
    /// Returns the requests for an agent that has these services and checks already, by id. Those
    /// are kept, because they may be newer. `now` is in seconds since 1970.
    ///
    /// Checks start as critical, and heartbeats come last. So an instance that has checks gets no
    /// traffic before it is known to be healthy.
    fn requests(
        &self,
        services: &BTreeMap<String, Value>,
        checks: &BTreeMap<String, Value>,
        now: u64,
    ) -> Vec<AgentRequest> {
        let (maintenance, mut probes): (Vec<&Value>, Vec<&Value>) =
            self.checks.iter().partition(|file| is_maintenance(text(&file["Check"], "CheckID")));
        let (of_node, of_services): (Vec<&Value>, Vec<&Value>) =
            maintenance.into_iter().partition(|file| text(&file["Check"], "ServiceID").is_empty());
        probes.retain(|file| !checks.contains_key(text(&file["Check"], "CheckID")));
        let mut requests: Vec<AgentRequest> =
            of_node.into_iter().map(maintenance_request).collect();
        let node_checks =
            probes.extract_if(.., |file| text(&file["Check"], "ServiceID").is_empty());
        requests.extend(node_checks.map(check_request));
        let mut holds = BTreeSet::new();
        for file in &self.services {
            let id = text(&file["Service"], "ID");
            if services.contains_key(id) {
                continue;
            }
            let mut body =
                compact(&without(&file["Service"], &["Service", "LocallyRegisteredAsSidecar"]));
            body["Name"] = file["Service"]["Service"].clone();
            let own = probes.extract_if(.., |check| check["Check"]["ServiceID"] == id);
            let mut own: Vec<Value> = own.map(|check| check_body(check, "CheckID")).collect();
            if of_services.iter().any(|check| check["Check"]["ServiceID"] == id) {
                let hold = format!("{HOLD_PREFIX}{id}");
                own.push(json!({"CheckID": hold, "Name": "Awaits maintenance mode", "TTL": "1h"}));
                holds.insert(hold);
            }
            body["Checks"] = Value::Array(own);
            let what = format!("service \"{id}\"");
            requests.push(AgentRequest::new(what, "/v1/agent/service/register", body, file));
        }
        requests.extend(probes.into_iter().map(check_request));
        for file in of_services {
            let hold = format!("{HOLD_PREFIX}{}", text(&file["Check"], "ServiceID"));
            let hold = (holds.contains(&hold) || checks.contains_key(&hold)).then_some(hold);
            requests.push(AgentRequest { hold, ..maintenance_request(file) });
        }
        for heartbeat in &self.heartbeats {
            let id = text(heartbeat, "CheckID");
            let file = self.checks.iter().find(|file| file["Check"]["CheckID"] == id);
            let has_ttl = match (checks.get(id), file) {
                (Some(check), _) => check["Type"] == "ttl",
                (None, file) => file.is_some_and(|file| file["ChkType"]["TTL"].as_u64() > Some(0)),
            };
            if has_ttl && heartbeat["Expires"].as_u64() > Some(now) {
                let path = client::path("/v1/agent/check/update", id);
                let body = json!({"Status": heartbeat["Status"], "Output": heartbeat["Output"]});
                let what = format!("the status of check \"{id}\"");
                requests.push(AgentRequest::new(what, &path, body, file.unwrap_or(&Value::Null)));
            }
        }
        requests
    }
}

fn is_maintenance(check_id: &str) -> bool {
    check_id == "_node_maintenance" || check_id.starts_with("_service_maintenance:")
}

fn maintenance_request(file: &Value) -> AgentRequest {
    let (what, path) = match text(&file["Check"], "ServiceID") {
        "" => ("the maintenance of the node".to_owned(), "/v1/agent/maintenance".to_owned()),
        id => (
            format!("the maintenance of service \"{id}\""),
            client::path("/v1/agent/service/maintenance", id),
        ),
    };
    let maintenance_reason = Some(text(&file["Check"], "Notes").to_owned());
    AgentRequest { maintenance_reason, ..AgentRequest::new(what, &path, Value::Null, file) }
}

fn check_request(file: &Value) -> AgentRequest {
    let mut body = check_body(file, "ID");
    body["ServiceID"] = text(&file["Check"], "ServiceID").into();
    let what = format!("check \"{}\"", text(&file["Check"], "CheckID"));
    AgentRequest::new(what, "/v1/agent/check/register", body, file)
}

/// Returns the definition of a stored check. Its durations are nanoseconds, which the API accepts.
fn check_body(file: &Value, id_field: &str) -> Value {
    let (check, probe) = (&file["Check"], &file["ChkType"]);
    let mut body = without(probe, &["CheckID", "Status", "ProxyHTTP", "ProxyGRPC"]);
    body[id_field] = check["CheckID"].clone();
    body["Name"] = check["Name"].clone();
    body["Notes"] = check["Notes"].clone();
    let mut body = compact(&body);
    // This is the only field whose default is not empty.
    if body.get("H2PING").is_some() {
        body["H2PingUseTLS"] = (probe["H2PingUseTLS"] == true).into();
    }
    body
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(id: &str, service: &str, probe: Value) -> Value {
        json!({"Check": {"CheckID": id, "Name": id, "ServiceID": service, "Status": "passing"},
            "ChkType": probe, "Token": "t"})
    }

    fn files() -> StoredFiles {
        let heartbeat = |id: &str, expires: u64| json!({"CheckID": id, "Status": "passing", "Expires": expires});
        StoredFiles {
            services: vec![
                json!({"Token": "t", "Service": {"ID": "w1", "Service": "web", "Tags": null,
                "Weights": {"Passing": 3, "Warning": 0}, "CreateIndex": 0}}),
            ],
            checks: vec![
                check("_service_maintenance:w1", "w1", Value::Null),
                check(
                    "beat",
                    "w1",
                    json!({"TTL": 5_000_000_000_u64, "HTTP": "", "Status": "passing"}),
                ),
                check("late", "from-a-file", json!({"TTL": 1})),
                check("disk", "", json!({"ScriptArgs": ["true"], "Interval": 1})),
            ],
            heartbeats: vec![heartbeat("beat", 101), heartbeat("late", 99), heartbeat("gone", 101)],
        }
    }

    #[test]
    fn service_is_registered_with_its_checks_and_gets_healthy_last() {
        let requests = files().requests(&BTreeMap::new(), &BTreeMap::new(), 100);
        let wanted = [
            "check \"disk\"",
            "service \"w1\"",
            "check \"late\"",
            "the maintenance of service \"w1\"",
            "the status of check \"beat\"",
        ];
        assert_eq!(requests.iter().map(|request| &*request.what).collect::<Vec<_>>(), wanted);
        let service = json!({"ID": "w1", "Name": "web", "Weights": {"Passing": 3, "Warning": 0},
            "Checks": [{"CheckID": "beat", "Name": "beat", "TTL": 5_000_000_000_u64},
                {"CheckID": "migrate-hold:w1", "Name": "Awaits maintenance mode", "TTL": "1h"}]});
        assert_eq!(requests[3].hold.as_deref(), Some("migrate-hold:w1"));
        assert_eq!(requests[1].body, service);
        assert!(requests.iter().all(|request| request.token == "t"));
    }

    #[test]
    fn second_run_registers_nothing_again() {
        let known = |ids: &[&str]| -> BTreeMap<String, Value> {
            ids.iter().map(|id| ((*id).to_owned(), json!({"Type": "ttl"}))).collect()
        };
        let requests = files().requests(&known(&["w1"]), &known(&["beat", "late", "disk"]), 100);
        assert_eq!(requests.len(), 2);
        assert_eq!(requests[0].hold, None);
        assert!(requests.iter().all(|request| !request.path.ends_with("/register")));
    }
}
