//! Tests of several agents on virtual time.

mod evidence;
mod merging;
mod messages;
mod protocol;
mod sharing;

use std::time::Duration;

use model::instance::CatalogInstance;
use model::row::Status;
use model::{DEFAULT_NAMESPACE, Name};

use crate::sim::{Network, Role, catalog_row, healthy, local_service, node_row};
use crate::{DiscoveryMode, DiscoverySubject};

const SECOND: Duration = Duration::from_secs(1);

fn web() -> DiscoverySubject {
    DiscoverySubject::service(&DEFAULT_NAMESPACE.into(), "Web")
}

/// Returns client agents that still have a leader.
fn clients(count: usize, needs_evidence: bool) -> Network {
    Network::new(1, &vec![Role::Client; count], needs_evidence)
}

/// Registers an instance of `web`, and returns it as the catalog would have it.
fn register(network: &mut Network, agent: usize, id: &str) -> CatalogInstance {
    let local = local_service(agent, "web", id, Status::Passing);
    network.services(agent).push(local.clone());
    catalog_row(&node_row(agent), &local, Status::Passing)
}

/// Takes the servers from all agents, and lets agent 0 follow `web`.
fn begin_outage(network: &mut Network) {
    for agent in 0..network.size() {
        network.set_link(agent, false, false);
    }
    network.run(SECOND);
    assert!(network.core(0).watch(&web()));
}

/// Returns the instances that agent 0 has for `web` after some time.
fn merged(
    network: &mut Network,
    known: &[CatalogInstance],
    time: Duration,
) -> Vec<CatalogInstance> {
    network.report(0, &web(), known);
    network.run(time);
    network.report(0, &web(), known).merge(known)
}

/// Returns the ids of the healthy ones among them, separated by spaces.
fn answer(network: &mut Network, known: &[CatalogInstance], time: Duration) -> String {
    healthy(&merged(network, known, time)).join(" ")
}

fn modes(network: &Network) -> Vec<DiscoveryMode> {
    (0..network.size()).filter_map(|agent| Some(network.peek(agent)?.mode())).collect()
}

fn names(texts: &[&str]) -> Vec<Name> {
    texts.iter().copied().map(Name::from).collect()
}
