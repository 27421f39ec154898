//! Follows a catalog. Muster's stream names the services that have changed, and only these are read
//! again. Without streams, the whole catalog is read after each change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::health::{HealthEntry, NodeHealth};
use client::{ApiClient, ApiError, ApiResponse, Read, ReadOutcome, ResponseStream, parse};
use futures_util::{StreamExt as _, stream};
use model::Name;
use reqwest::Method;
use rt::Clock;
use serde::Deserialize;
use tokio::time::{sleep, timeout};

use super::rows::{self, DetailsRow, joined_id};
use crate::services::connector::{Observer, READ_MAX};
use crate::services::record::{Instance, ObservedInstances};

/// Number of services that are read at the same time.
const READS_AT_ONCE: usize = 8;
/// Most lines of a stream that are taken between two reads.
const LINES_AT_ONCE: usize = 256;
/// A stream has a heartbeat every 10 s, so after this time its connection is dead.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Longest wait for a change of the whole catalog.
const WAIT: Duration = Duration::from_secs(20);
/// Pause between two reads of what no stream reports: the details of instances, and whether another
/// datacenter still answers.
const DETAILS_INTERVAL: Duration = Duration::from_secs(5);
/// Shortest pause between two reads of the whole catalog.
const PAUSE_MIN: Duration = Duration::from_millis(200);
pub(super) const FILTERED: &str =
    "the token needs service:read and node:read for all services and nodes";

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

pub(super) async fn follow(agent: &ApiClient, observer: &dyn Observer) -> Result<!, String> {
    let mut reader =
        ServiceReader { agent, observer, services: BTreeMap::new(), detailed: BTreeSet::new() };
    // A stream turns on the history, and a dry run changes nothing.
    if !observer.follows() {
        observer.list(reader.read_all().await?);
        return std::future::pending().await;
    }
    let request = agent.request(Method::GET, "/v1/stream").query(&[("topic", "catalog")]);
    match request.within(SILENCE_MAX).stream().await {
        Ok(stream) => reader.follow(stream).await,
        // Consul has no streams, and in Muster they can be forbidden.
        Err(ApiError::Refused(status, _)) if status.is_client_error() => reader.poll().await,
        Err(error) => Err(error.into()),
    }
}

struct ServiceReader<'a> {
    agent: &'a ApiClient,
    observer: &'a dyn Observer,
    /// The service of each instance that was read, by the id from [`joined_id`].
    services: BTreeMap<Name, Name>,
    /// The services that have instances with details.
    detailed: BTreeSet<Name>,
}

impl ServiceReader<'_> {
    async fn follow(&mut self, mut stream: ResponseStream) -> Result<!, String> {
        let clock = Clock::system();
        let (mut is_listed, mut details_due) = (false, clock.now());
        loop {
            let mut changed = BTreeSet::new();
            let mut patience = DETAILS_INTERVAL;
            for _ in 0..LINES_AT_ONCE {
                let Ok(line) = timeout(patience, stream.json_line()).await else { break };
                let StreamLine { changes, error } = line?;
                error.map_or(Ok(()), Err)?;
                changes.into_iter().for_each(|change| self.note(change, &mut changed));
                // The stream has begun, so it has all that the list lacks.
                if !std::mem::replace(&mut is_listed, true) {
                    self.observer.list(self.read_all().await?);
                }
                // Take what else has arrived, so that several services are read at once.
                patience = Duration::from_millis(1);
            }
            if clock.now() >= details_due {
                if is_listed && self.agent.named_datacenter().is_some() {
                    self.agent.require_live_datacenter().await?;
                }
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
        let ReadOutcome { value: names, response } = current(self.agent.services()).await?;
        self.require_all(&response, names.contains_key("consul"))?;
        self.read(names.into_keys().collect()).await
    }

    /// A catalog leaves out what a token may not read, which would look as if it had been removed.
    /// Old releases of Consul do not say so, but every catalog has the service of its servers.
    fn require_all(&self, response: &ApiResponse, has_servers: bool) -> Result<(), String> {
        match response.is_filtered() || (!has_servers && self.agent.pinned_namespace().is_none()) {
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

    async fn poll(&self) -> Result<!, String> {
        let clock = Clock::system();
        loop {
            let start = clock.now();
            let ReadOutcome { value: nodes, response } =
                current(self.agent.health_of_nodes()).await?;
            let mut all = Listing::new();
            for NodeHealth { node, services, checks, .. } in
                nodes.into_iter().filter(|it| it.peer_name.is_empty())
            {
                for service in &services {
                    add(&mut all, &service.name, rows::instance(&node, service, &checks));
                }
            }
            self.require_all(&response, all.contains_key("consul"))?;
            for (name, seen) in all.iter_mut().filter(|(name, _)| self.observer.wants(name)) {
                add_details(self.agent, name, seen).await?;
            }
            self.observer.list(all);
            sleep((clock.now() - start).max(PAUSE_MIN)).await;
            // The filter keeps the response empty.
            let change = current(self.agent.health_of_nodes()).query(&[("filter", "Node == \"\"")]);
            change.after(response.index, WAIT).await?;
        }
    }
}

/// Returns the service, and those whose names differ from it only in case.
async fn read_service(
    agent: &ApiClient,
    observer: &dyn Observer,
    name: Name,
) -> Result<Listing, String> {
    let response = current(agent.instances(&name)).into_request().await?;
    let found = match response.status.as_u16() {
        200 if response.is_filtered() => Err(FILTERED.to_owned()),
        200 => parse::<Vec<HealthEntry>>(&response.body),
        400 | 404 | 414 => Err(response.error().into()),
        _ => return Err(response.error().into()),
    };
    let mut all = Listing::new();
    match found {
        Ok(found) => {
            add(&mut all, &name, None);
            for HealthEntry { node, service, checks } in found {
                add(&mut all, &service.name, rows::instance(&node, &service, &checks));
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
    agent: &ApiClient,
    service: &str,
    seen: &mut ObservedInstances,
) -> Result<(), String> {
    let mut instances = seen.instances.iter_mut().flatten().filter(|it| has_details(it)).peekable();
    if instances.peek().is_none() {
        return Ok(());
    }
    let request = agent.request(Method::GET, &client::path("/v1/catalog/instances", service));
    let response = request.query(&[("consistent", "")]).within(READ_MAX).await?;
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

/// Reads current data: a cluster without a leader fails instead of returning old data.
pub(super) fn current<'a, T: 'a>(read: Read<'a, T>) -> Read<'a, T> {
    read.query(&[("consistent", "")]).within(READ_MAX)
}
