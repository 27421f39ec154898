//! Gives Muster's agent the services of Consul's: over HTTP if it runs, and in its data directory otherwise.
//! So a drained service is drained from the agent's first moment.

use std::fs::{File, TryLockError};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent::config::HttpListen;
use agent::definition::{parse_api_check, parse_api_service};
use agent::local::{DefinitionSource, LocalRegistry, Requester};
use client::BlockingClient;
use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, input};
use model::row::Status;
use rt::Tasks;
use serde_json::Value;
use sync::takeover::{
    self, AgentChange, AgentContents, RunningAgent, StoredRegistrations, TakeoverRecord,
    TargetAgent,
};
use tokio::runtime::{Builder, Runtime};

use super::owner::FileOwner;
use crate::config::{Settings, data_dir};

/// The file in Muster's data directory with the [`TakeoverRecord`].
const RECORD_FILE: &str = "from-consul.json";
/// Longest wait for the last write to the data directory.
const WRITE_WAIT: Duration = Duration::from_secs(30);

/// Muster's agent on this machine.
pub(super) struct PreparedAgent<'a> {
    pub(super) data_dir: &'a Path,
    pub(super) owner: FileOwner,
    /// The settings that it is about to get.
    pub(super) chosen: Settings,
    /// The settings with the other ports, which it may still have.
    pub(super) other: Settings,
    pub(super) is_final: bool,
}

impl PreparedAgent<'_> {
    /// Prints what [`Self::take_over`] would do. An agent that does not run counts as empty.
    pub(super) fn rehearse(
        &self,
        given: &ParsedArgs,
        stored: &StoredRegistrations,
    ) -> CommandResult {
        let contents = if self.is_running() {
            self.connect(given)?.contents()?
        } else {
            AgentContents::default()
        };
        takeover::rehearse(stored, &contents, Some(&self.record()?))
    }

    pub(super) fn take_over(
        &self,
        given: &ParsedArgs,
        stored: &StoredRegistrations,
    ) -> CommandResult {
        let mut record = self.record()?;
        let result = if self.is_running() {
            takeover::run(stored, &mut self.connect(given)?, Some(&mut record))
        } else {
            self.write_directly(stored, &mut record)
        };

        record.has_moved |= self.is_final && result.is_ok();
        let text = serde_json::to_vec(&record).map_err(|error| error.to_string())?;
        self.owner.write(&self.data_dir.join(RECORD_FILE), &text)?;
        result
    }

    fn record(&self) -> Result<TakeoverRecord, String> {
        let path = self.data_dir.join(RECORD_FILE);
        let read = input::file(&path, input::BYTES_MAX);
        let mut record = match read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Err(error) if error.kind() == ErrorKind::NotFound => TakeoverRecord::default(),
            read => read.map_err(|error| format!("cannot read {}: {error}", path.display()))?,
        };
        // Without the final ports, programs use Consul's agent again.
        record.has_moved &= self.is_final;
        Ok(record)
    }

    fn is_running(&self) -> bool {
        let lock = File::open(self.data_dir.join("lock"));
        lock.is_ok_and(|lock| matches!(lock.try_lock(), Err(TryLockError::WouldBlock)))
    }

    /// Finds the running agent at its own ports or at the final ones. The environment may name any other agent
    /// of the cluster, so its address does not count.
    fn connect(&self, given: &ParsedArgs) -> Result<RunningAgent, String> {
        let in_order =
            if self.is_final { [&self.other, &self.chosen] } else { [&self.chosen, &self.other] };
        let addresses: Vec<String> = match given.get("http-addr") {
            Some(address) => vec![address.to_owned()],
            None => in_order.into_iter().filter_map(address).collect(),
        };

        let mut failures = Vec::new();
        for address in addresses {
            let client = BlockingClient::new(&given.with("http-addr", &address))?;
            let name = self.chosen.agent.node_name.as_str();
            let is_ours = |it: &Value| it.get("MusterVersion").is_some() && it["NodeName"] == name;
            match client.get::<Value>("/v1/agent/self", &[]) {
                Ok(agent) if is_ours(&agent["Config"]) => return Ok(RunningAgent(client)),
                Ok(_) => failures.push(format!("{address} is another agent")),
                Err(error) => failures.push(error.to_string()),
            }
        }
        let why = failures.first().map_or("it has no port for HTTP", String::as_str);
        Err(format!("Muster's agent runs, but cannot be given the services: {why}"))
    }

    fn write_directly(
        &self,
        stored: &StoredRegistrations,
        record: &mut TakeoverRecord,
    ) -> CommandResult {
        let mut new_files = Vec::from(["lock", "local.redb"].map(|name| self.data_dir.join(name)));
        new_files.retain(|file| file.symlink_metadata().is_err());
        let _lock = data_dir::lock(self.data_dir)?;

        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| format!("cannot start: {error}"))?;
        let tasks = Tasks::new();
        let opened = runtime.block_on(LocalRegistry::offline(&self.chosen.agent, &tasks));
        for file in new_files.iter().filter(|file| file.exists()) {
            self.owner.adopt(file)?;
        }

        let registry = opened.map_err(|error| error.to_string())?;
        let result =
            takeover::run(stored, &mut StoppedAgent { registry, runtime: &runtime }, Some(record));
        runtime.block_on(tasks.stop_and_wait(WRITE_WAIT));
        result
    }
}

/// Returns the address at which an agent with these settings serves its own machine.
fn address(settings: &Settings) -> Option<String> {
    let plain = settings.agent.http.iter().map(|listener| ("http", listener));
    let secure = settings.agent.tls.https.iter().map(|listener| ("https", listener));
    Some(match plain.chain(secure).next()? {
        (_, HttpListen::Unix(path)) => format!("unix://{}", path.display()),
        (scheme, HttpListen::Tcp(address)) if address.ip().is_unspecified() => {
            format!("{scheme}://{}", SocketAddr::from((Ipv4Addr::LOCALHOST, address.port())))
        }
        (scheme, HttpListen::Tcp(address)) => format!("{scheme}://{address}"),
    })
}

/// The stored registrations of an agent that does not run. The servers check their tokens after its start.
struct StoppedAgent<'a> {
    registry: Arc<LocalRegistry>,
    runtime: &'a Runtime,
}

impl TargetAgent for StoppedAgent<'_> {
    fn contents(&mut self) -> Result<AgentContents, String> {
        let checks = self.registry.checks().into_iter();
        Ok(AgentContents {
            services: self.registry.services().iter().map(|it| it.id.to_string()).collect(),
            checks: checks.map(|it| (it.id.to_string(), &*it.kind == "ttl")).collect(),
        })
    }

    fn apply(&mut self, change: &AgentChange, token: Option<&str>) -> Result<(), String> {
        let by = Requester { token: token.unwrap_or_default().to_owned(), ..Requester::default() };
        self.runtime.block_on(self.store(change, &by)).map_err(|error| error.to_string())
    }
}

impl StoppedAgent<'_> {
    async fn store(
        &self,
        change: &AgentChange,
        by: &Requester,
    ) -> Result<(), Box<dyn std::error::Error>> {
        let registry = &self.registry;
        match change {
            AgentChange::RegisterService(body) => {
                let mut service = parse_api_service(body.to_string().as_bytes())?;
                service.token.clone_from(&by.token);
                service.checks.iter_mut().for_each(|check| check.token.clone_from(&by.token));
                registry.add_service(service, DefinitionSource::Api, false).await?;
            }
            AgentChange::RegisterCheck(body) => {
                let mut check = parse_api_check(body.to_string().as_bytes())?;
                check.token.clone_from(&by.token);
                registry.add_check(check, DefinitionSource::Api).await?;
            }
            AgentChange::DeregisterService(id) => registry.remove_service(id, by).await?,
            AgentChange::DeregisterCheck(id) => registry.remove_check(id, by).await?,
            AgentChange::Maintenance { service, reason } => {
                let service = Some(service.as_str()).filter(|id| !id.is_empty());
                registry.set_maintenance(service, reason.as_deref(), by).await?;
            }
            AgentChange::Heartbeat { check, status, output } => {
                let status = Status::parse(status).ok_or("its status is invalid")?;
                registry.ttl_update(check, status, output).await?;
            }
        }
        Ok(())
    }
}
