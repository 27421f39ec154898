//! Reads the registrations in the data directory of a Consul agent.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::time::UNIX_EPOCH;

use cmdline::input;
use model::text::hex;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::fields::{compact, text, without};

/// Follows the id of a service in that of its sidecar.
pub(super) const SIDECAR_SUFFIX: &str = "-sidecar-proxy";

/// What clients have registered with a Consul agent, by id.
#[derive(Debug, Default)]
pub struct StoredRegistrations {
    pub(super) services: BTreeMap<String, Registration>,
    /// The ids of those services that were registered as the sidecar of another.
    pub(super) sidecars: BTreeSet<String>,
    /// With those that stand for maintenance mode.
    pub(super) checks: BTreeMap<String, Registration>,
    /// The last heartbeats of TTL checks, also of those from the configuration.
    pub(super) heartbeats: Vec<Value>,
    /// What could not be read, and why.
    pub(super) failures: Vec<String>,
}

/// A service or a check.
#[derive(Debug)]
pub(super) struct Registration {
    /// Its definition for the HTTP API. That of a check lacks its id and its service.
    pub(super) body: Value,
    /// Id of the service that it is or belongs to. Empty for a check of the node.
    pub(super) service: String,
    /// The token of the original request, with which the agent writes to the catalog. It may be empty.
    pub(super) token: String,
}

impl StoredRegistrations {
    /// Reads a data directory. Files that are damaged are reported at the end of a takeover.
    pub fn read(dir: &Path) -> Result<Self, String> {
        std::fs::metadata(dir.join("node-id")).map_err(|error| {
            let dir = dir.display();
            format!("{dir} is not the data directory of a Consul agent: node-id: {error}")
        })?;

        let mut failures = Vec::new();
        let services = read_folder(&dir.join("services"), "/Service/ID", &mut failures)?;
        let checks = read_folder(&dir.join("checks"), "/Check/CheckID", &mut failures)?;
        let heartbeats = read_folder(&dir.join("checks/state"), "/CheckID", &mut failures)?;

        let mut stored = Self::of_files(&services, &checks, heartbeats);
        stored.failures.append(&mut failures);
        Ok(stored)
    }

    pub(super) fn of_files(services: &[Value], checks: &[Value], heartbeats: Vec<Value>) -> Self {
        let mut stored = Self { heartbeats, ..Self::default() };
        for file in services {
            let id = text(&file["Service"], "ID");
            stored.services.insert(id.to_owned(), Registration::of_service(file));
            if file["LocallyRegisteredAsSidecar"] == true {
                stored.sidecars.insert(id.to_owned());
            }
        }
        let reported: BTreeSet<String> =
            stored.heartbeats.iter().map(|it| text(it, "CheckID").to_owned()).collect();
        for file in checks {
            let id = text(&file["Check"], "CheckID");
            if !reported.contains(id) {
                stored.heartbeats.extend(initial_status(file));
            }
            stored.checks.insert(id.to_owned(), Registration::of_check(file));
        }

        for id in &stored.sidecars {
            let parent = id.strip_suffix(SIDECAR_SUFFIX);
            if parent.is_none_or(|parent| !stored.services.contains_key(parent)) {
                let why = "it is the sidecar of a service that was not registered over HTTP";
                stored.failures.push(format!("service \"{id}\": {why}"));
            }
        }
        stored
    }
}

impl Registration {
    fn of_service(file: &Value) -> Self {
        let service = &file["Service"];
        let mut body = compact(&without(service, &["Service", "LocallyRegisteredAsSidecar"]));
        body["Name"] = service["Service"].clone();
        // Zero and false have a meaning in the settings of a proxy.
        if body.get("Proxy").is_some() {
            body["Proxy"] = service["Proxy"].clone();
        }
        Self {
            body,
            service: text(service, "ID").to_owned(),
            token: text(file, "Token").to_owned(),
        }
    }

    /// Durations stay nanoseconds, which the API accepts.
    fn of_check(file: &Value) -> Self {
        let check = &file["Check"];
        let probe = &file["ChkType"];
        let mut body = without(probe, &["CheckID", "Status", "ProxyHTTP", "ProxyGRPC"]);
        body["Name"] = check["Name"].clone();
        body["Notes"] = check["Notes"].clone();

        let mut body = compact(&body);
        // This is the only field whose default is not empty.
        if body.get("H2PING").is_some() {
            body["H2PingUseTLS"] = (probe["H2PingUseTLS"] == true).into();
        }
        let service = text(check, "ServiceID").to_owned();
        Self { body, service, token: text(file, "Token").to_owned() }
    }

    /// Returns a hash that changes with the registration, and does not reveal its token.
    pub(super) fn fingerprint(&self) -> String {
        hex(&Sha256::digest(format!("{:?} {:?} {}", self.service, self.token, self.body)))
    }
}

/// Returns the healthy status with which a TTL check was registered, as a heartbeat of that moment.
fn initial_status(file: &Value) -> Option<Value> {
    let check = &file["Check"];
    let ttl_seconds = file["ChkType"]["TTL"].as_u64()? / 1_000_000_000;
    let expires = file["Written"].as_u64()?.saturating_add(ttl_seconds);

    let is_healthy = matches!(text(check, "Status"), "passing" | "warning");
    let heartbeat =
        json!({"CheckID": check["CheckID"], "Status": check["Status"], "Expires": expires});
    is_healthy.then_some(heartbeat)
}

/// Returns when a file was written, in seconds since 1970.
fn written(path: &Path) -> Option<u64> {
    let modified = path.metadata().ok()?.modified().ok()?;
    Some(modified.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

/// Parses the files of a folder, which does not exist if nothing was ever stored in it. Each must have a
/// text at the JSON pointer `id`, and gets its time in the field `Written`.
fn read_folder(folder: &Path, id: &str, failures: &mut Vec<String>) -> Result<Vec<Value>, String> {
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
            Ok(mut file) if file.pointer(id).is_some_and(Value::is_string) => {
                file["Written"] = written(&path).into();
                files.push(file);
            }
            Ok(_) => failures.push(format!("{}: it has no id", path.display())),
            // Consul has removed it meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => failures.push(format!("{}: {error}", path.display())),
        }
    }
    Ok(files)
}
