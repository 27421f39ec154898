//! Answers reverse lookups if the servers run an older release. Such servers cannot find the node
//! or service that has an address, so the agent builds an index of all addresses itself. Clients
//! can ask for any number of addresses, so the agent must not read the whole catalog for each of
//! them.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster::view::{View, ViewAnswer, ViewError, ViewQuery};
use model::Name;
use model::rpc::{AddressOwner, Body, Consistency, Meta, Op, Reply};
use rt::Clock;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Maximum age of an index. The next question after that reads the catalog again.
const AGE_MAX: Duration = Duration::from_secs(10);

/// The latest index. All sockets share it.
pub(super) struct AddressIndex {
    /// Held while the catalog is read, so that all questions that arrive meanwhile use one result.
    reading: Semaphore,
    latest: Mutex<Option<Arc<Index>>>,
}

/// An index of all addresses in the catalog.
struct Index {
    /// Token with which the catalog was read. Other tokens may have other permissions, and so need
    /// an index of their own.
    token: Name,
    read_at: Instant,
    meta: Meta,
    owners: HashMap<IpAddr, AddressOwner>,
}

impl Index {
    /// Returns the owner of an address, in the same form as the answer of a newer server.
    fn answer(&self, address: IpAddr) -> Arc<ViewAnswer> {
        let body = Body::AddressOwner(self.owners.get(&address.to_canonical()).cloned());
        Arc::new(ViewAnswer::of_servers(Reply { meta: self.meta, body }))
    }
}

impl AddressIndex {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { reading: Semaphore::new(1), latest: Mutex::default() })
    }

    /// Answers `question`, which asks for the owner of `address`. Reads the catalog if the index is
    /// too old, or if the question does not allow stale answers.
    pub(super) async fn ask(
        &self,
        view: &View,
        clock: &Clock,
        question: &ViewQuery,
        address: IpAddr,
    ) -> Result<Arc<ViewAnswer>, ViewError> {
        let _reading = self.reading.acquire().await;
        let latest = rt::lock(&self.latest).clone();
        let read_at = clock.now();
        let young = |index: &Arc<Index>| {
            index.token == question.token && read_at.duration_since(index.read_at) < AGE_MAX
        };
        if question.consistency == Consistency::Stale
            && let Some(index) = latest.filter(young)
        {
            return Ok(index.answer(address));
        }
        let ask = |op| view.ask(ViewQuery { op, ..question.clone() });
        let (nodes, instances) = tokio::join!(
            ask(Op::Nodes { meta: Default::default() }),
            ask(Op::AllInstances { meta: Default::default() }),
        );
        let (nodes, instances) = (nodes?, instances?);
        let owners = owners(&nodes.reply.body, &instances.reply.body);
        let token = Name::clone(&question.token);
        let index = Arc::new(Index { token, read_at, meta: instances.reply.meta, owners });
        *rt::lock(&self.latest) = Some(Arc::clone(&index));
        Ok(index.answer(address))
    }
}

/// Returns the owners of all addresses. If several nodes and services have the same address, the
/// owner is the first of the nodes. If no node has the address, the owner is the first of the
/// services.
fn owners(nodes: &Body, instances: &Body) -> HashMap<IpAddr, AddressOwner> {
    let mut owners = HashMap::new();
    let mut add = |address: &str, owner: AddressOwner| {
        if let Ok(address) = address.parse::<IpAddr>() {
            owners.entry(address.to_canonical()).or_insert(owner);
        }
    };
    if let Body::Nodes(nodes) = nodes {
        for node in nodes {
            add(&node.address, AddressOwner::Node(node.name.clone()));
        }
    }
    if let Body::Instances(instances) = instances {
        for instance in instances.iter() {
            let service = &instance.service;
            add(&service.address, AddressOwner::Service(service.name.clone()));
        }
    }
    owners
}
