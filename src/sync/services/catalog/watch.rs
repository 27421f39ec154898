//! Follows a catalog. Muster's stream names the services that have changed, and only these are read
//! again. Without streams, the whole catalog is read after each change.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use cli::client::{self, Agent, AgentResponse, parse};
use cli::console::out::take_lines;
use futures_util::{StreamExt as _, stream};
use model::Name;
use reqwest::{Method, Response};
use rt::Clock;
use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::time::{sleep, timeout};

use super::rows::{self, DetailsRow, HealthRow, NodeRow, joined_id};
use crate::services::connector::{Observer, READ_MAX, WRITE_MAX};
use crate::services::record::{Instance, ObservedInstances};

const NODES_PATH: &str = "/v1/internal/ui/nodes";
/// Number of services that are read at the same time.
const READS_AT_ONCE: usize = 8;
/// Most parts of a stream that are taken between two reads.
const PARTS_AT_ONCE: usize = 64;
/// A stream has a heartbeat every 10 s, so after this time its connection is dead.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Longest line of a stream, in bytes.
const LINE_BYTES_MAX: usize = 64 << 20;
/// Pause between two reads of the details of instances, whose changes no stream reports.
const DETAILS_INTERVAL: Duration = Duration::from_secs(5);
/// Shortest pause between two reads of the whole catalog.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const FILTERED: &str = "the token needs service:read and node:read for all services and nodes";

type Listing = BTreeMap<Name, ObservedInstances>;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct StreamLine {
    changes: Vec<StreamChange>,
    error: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct StreamChange {
    verb: String,
    kind: String,
    node: String,
    #[serde(rename = "ID")]
    id: String,
    object: ChangedObject,
}

/// The service of an instance, or that of a check.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ChangedObject {
    #[serde(alias = "ServiceName")]
    service: Name,
}

pub(super) async fn follow(agent: &Agent, observer: &dyn Observer) -> Result<Infallible, String> {
    let mut reader =
        ServiceReader { agent, observer, services: BTreeMap::new(), detailed: BTreeSet::new() };
    // A stream turns on the history, and a dry run changes nothing.
    if !observer.follows() {
        observer.list(reader.read_all().await?);
        return std::future::pending().await;
    }
    let opening = timeout(WRITE_MAX, agent.begin("/v1/stream", &[("topic", "catalog")])).await;
    match opening.map_err(|_| "the agent did not respond in time")? {
        Ok(stream) => reader.follow(stream).await,
        // Consul has no streams, and in Muster they can be forbidden.
        Err(why) if why.starts_with("Unexpected response code: 40") => reader.poll().await,
        Err(why) => Err(why),
    }
}

struct ServiceReader<'a> {
    agent: &'a Agent,
    observer: &'a dyn Observer,
    /// The service of each instance that was read, by the id from [`joined_id`].
    services: BTreeMap<Name, Name>,
    /// The services that have instances with details.
    detailed: BTreeSet<Name>,
}

impl ServiceReader<'_> {
    async fn follow(&mut self, mut stream: Response) -> Result<Infallible, String> {
        let clock = Clock::system();
        let (mut received, mut is_listed) = (Vec::new(), false);
        let (mut heard, mut details_due) = (clock.now(), clock.now());
        loop {
            let mut changed = BTreeSet::new();
            match timeout(DETAILS_INTERVAL, stream.chunk()).await {
                Ok(Ok(Some(part))) => {
                    received.extend_from_slice(&part);
                    // Take what else has arrived, so that several services are read at once.
                    for _ in 1..PARTS_AT_ONCE {
                        let next = timeout(Duration::from_millis(1), stream.chunk()).await;
                        let Ok(Ok(Some(part))) = next else { break };
                        received.extend_from_slice(&part);
                    }
                    for line in take_lines(&mut received, LINE_BYTES_MAX).lines() {
                        let StreamLine { changes, error } = parse(line.as_bytes())?;
                        error.map_or(Ok(()), Err)?;
                        changes.into_iter().for_each(|change| self.note(change, &mut changed));
                    }
                    // The stream has begun, so it has all that the list lacks.
                    if !std::mem::replace(&mut is_listed, true) {
                        self.observer.list(self.read_all().await?);
                    }
                    heard = clock.now();
                }
                Err(_) if clock.now() < heard + SILENCE_MAX => {}
                _ => return Err("the stream of changes has ended".to_owned()),
            }
            if clock.now() >= details_due {
                changed.append(&mut self.detailed);
                details_due = clock.now() + DETAILS_INTERVAL;
            }
            for (name, seen) in self.read(changed).await? {
                self.observer.update(name, seen);
            }
        }
    }

    /// Adds the services that a change concerns.
    fn note(&mut self, change: StreamChange, changed: &mut BTreeSet<Name>) {
        let StreamChange { verb, kind, node, id, object } = change;
        if object.service.is_empty() {
            let prefix = joined_id(&node, "");
            let after = self.services.range(Name::clone(&prefix)..);
            let on_node = after.take_while(|(id, _)| id.starts_with(&*prefix));
            changed.extend(on_node.map(|(_, service)| Name::clone(service)));
            return;
        }
        changed.insert(object.service);
        if kind == "service" {
            // The id may have belonged to another service.
            let id = joined_id(&node, &id);
            changed.extend(if verb == "delete" {
                self.services.remove(&id)
            } else {
                self.services.get(&id).cloned()
            });
        }
    }

    async fn read_all(&mut self) -> Result<Listing, String> {
        let response = get(self.agent, "/v1/catalog/services", &[]).await?;
        let names: BTreeMap<Name, IgnoredAny> = parse(&response.body)?;
        self.require_all(&response, names.contains_key("consul"))?;
        self.read(names.into_keys().collect()).await
    }

    /// A catalog leaves out what a token may not read, which would look as if it had been removed.
    /// Old releases of Consul do not say so, but every catalog has the service of its servers.
    fn require_all(&self, response: &AgentResponse, has_servers: bool) -> Result<(), String> {
        match is_filtered(response) || (!has_servers && self.agent.namespace().is_none()) {
            true => Err(FILTERED.to_owned()),
            false => Ok(()),
        }
    }

    async fn read(&mut self, mut names: BTreeSet<Name>) -> Result<Listing, String> {
        let (agent, observer, mut all) = (self.agent, self.observer, Listing::new());
        names.retain(|name| observer.is_target() || observer.wants(name));
        let reads = stream::iter(names).map(|name| read_service(agent, observer, name));
        let mut reads = reads.buffer_unordered(READS_AT_ONCE);
        while let Some(listing) = reads.next().await {
            all.extend(listing?);
        }
        for (name, seen) in &all {
            for instance in seen.instances.iter().flatten() {
                self.services.insert(Name::clone(&instance.id), Name::clone(name));
                if has_details(instance) && observer.wants(name) {
                    self.detailed.insert(Name::clone(name));
                }
            }
        }
        Ok(all)
    }

    async fn poll(&self) -> Result<Infallible, String> {
        let clock = Clock::system();
        loop {
            let start = clock.now();
            let response = get(self.agent, NODES_PATH, &[]).await?;
            let mut all = Listing::new();
            let nodes: Vec<NodeRow> = parse(&response.body)?;
            for node in nodes.iter().filter(|node| node.peer_name.is_empty()) {
                let checks = node.checks.as_deref().unwrap_or_default();
                for row in node.services.iter().flatten() {
                    add(&mut all, &row.service, rows::instance(node, row, checks));
                }
            }
            self.require_all(&response, all.contains_key("consul"))?;
            for (name, seen) in all.iter_mut().filter(|(name, _)| self.observer.wants(name)) {
                add_details(self.agent, name, seen).await?;
            }
            self.observer.list(all);
            sleep((clock.now() - start).max(PAUSE_MIN)).await;
            // The filter keeps the response empty.
            let index = response.index.to_string();
            let query = [("index", &*index), ("wait", "20s"), ("filter", "Node == \"\"")];
            get(self.agent, NODES_PATH, &query).await?;
        }
    }
}

/// Returns the service, and those whose names differ from it only in case.
async fn read_service(
    agent: &Agent,
    observer: &dyn Observer,
    name: Name,
) -> Result<Listing, String> {
    let response = send(agent, &client::path("/v1/health/service", &name), &[]).await?;
    let found = match response.status.as_u16() {
        200 if is_filtered(&response) => Err(FILTERED.to_owned()),
        200 => parse::<Vec<HealthRow>>(&response.body),
        400 | 404 | 414 => Err(response.refusal()),
        _ => return Err(response.refusal()),
    };
    let mut all = Listing::new();
    match found {
        Ok(found) => {
            add(&mut all, &name, None);
            for HealthRow { node, service, checks } in found {
                add(
                    &mut all,
                    &service.service,
                    rows::instance(&node, &service, &checks.unwrap_or_default()),
                );
            }
        }
        Err(why) => drop(all.insert(
            name.clone(),
            ObservedInstances::unknown(format!("cannot read {name}: {why}")),
        )),
    }
    for (name, seen) in all.iter_mut().filter(|(name, _)| observer.wants(name)) {
        add_details(agent, name, seen).await?;
    }
    Ok(all)
}

fn add(all: &mut Listing, service: &Name, instance: Option<Instance>) {
    let seen =
        all.entry(Name::clone(service)).or_insert_with(|| ObservedInstances::known(Vec::new()));
    seen.instances.get_or_insert_default().extend(instance);
}

/// Whether an original may come from a client of Nacos or Eureka.
fn has_details(instance: &Instance) -> bool {
    instance.mark.is_none() && instance.id.starts_with("external-")
}

async fn add_details(
    agent: &Agent,
    service: &str,
    seen: &mut ObservedInstances,
) -> Result<(), String> {
    let mut instances = seen.instances.iter_mut().flatten().filter(|it| has_details(it)).peekable();
    if instances.peek().is_none() {
        return Ok(());
    }
    let response = send(agent, &client::path("/v1/catalog/instances", service), &[]).await?;
    let rows: Vec<DetailsRow> = response.list()?;
    let mut rows: BTreeMap<Name, DetailsRow> =
        rows.into_iter().map(|row| (row.id(), row)).collect();
    for instance in instances {
        if let Some(row) = rows.remove(&instance.id) {
            row.add_to(instance);
        }
    }
    Ok(())
}

fn is_filtered(response: &AgentResponse) -> bool {
    response.header("x-consul-results-filtered-by-acls") == Some("true")
}

/// Reads current data: a cluster without a leader fails instead of returning old data.
async fn send(agent: &Agent, path: &str, query: &[(&str, &str)]) -> Result<AgentResponse, String> {
    agent.send(Method::GET, path, &[query, &[("consistent", "")]].concat(), None, READ_MAX).await
}

/// Like [`send`], but any status other than 200 is an error.
pub(super) async fn get(
    agent: &Agent,
    path: &str,
    query: &[(&str, &str)],
) -> Result<AgentResponse, String> {
    send(agent, path, query).await?.accepted()
}
