//! Passes arbitrary bytes to a core. Compiled only for the fuzz target in `tests/fuzz/` and for tests.

use std::time::Duration;

use bytes::Bytes;
use model::DEFAULT_NAMESPACE;
use model::row::Status;

use crate::sim::{Network, Role, catalog_row, local_service, node_row};
use crate::topic::{DiscoverySubject, Topic};
use crate::wire::{MessagePart, Statement, StatementVersion};

/// Gives the bytes to an agent in an outage: as a message, and as the content of a statement. Then
/// lets the agents react, and merges their reports.
pub fn message(bytes: &[u8]) {
    let mut network = Network::new(1, &[Role::Client; 2], bytes.len().is_multiple_of(2));
    let namespace = DEFAULT_NAMESPACE.into();
    let (service, node) = (DiscoverySubject::service(&namespace, "web"), node_row(1));
    let subjects = [service.clone(), DiscoverySubject::node(&node.name)];
    for agent in 0..2 {
        network.set_link(agent, false, false);
    }
    network.run(Duration::from_secs(1));
    for subject in &subjects {
        network.core(0).watch(subject);
    }
    network.run(Duration::from_millis(100));
    let Some(owner) = node.id else { return };
    network.core(0).on_message(owner, bytes);
    let version = StatementVersion { generation: 1, number: 1_000 };
    let statement =
        Statement { content: Bytes::copy_from_slice(bytes), ..Statement::empty(owner, version) };
    let publish = MessagePart::Publish { topic: Topic::of(service), statement, lease_ms: 60_000 };
    network.core(0).on_message(owner, &publish.encode());
    network.run(Duration::from_secs(1));
    let known =
        [catalog_row(&node, &local_service(1, "web", "web", Status::Passing), Status::Passing)];
    for subject in &subjects {
        let report = network.report(0, subject, &known);
        report.merge(&known);
        report.merge_node(None);
        report.merge_names(&[]);
    }
}
