//! Rows of nodes and instances for tests. Node `n3` has the number 3, which is also its id and its address.

use std::sync::Arc;

use model::catalog::serf_health;
use model::row::{CheckV1, NodeV1, ServiceV1, Status};
use model::rpc::Instance;
use model::{LogIndex, Name, NodeId};
use peers::LocalService;

pub(super) fn node_id(node: u8) -> NodeId {
    NodeId([node; 16])
}

pub(super) fn node_name(node: u8) -> Name {
    format!("n{node}").into()
}

pub(super) fn node_row(node: u8) -> Arc<NodeV1> {
    Arc::new(NodeV1 {
        name: node_name(node),
        id: Some(node_id(node)),
        address: format!("127.0.0.{node}").into(),
        ..NodeV1::default()
    })
}

/// Returns an instance with one check. The id `web-1` belongs to the service `web`, and has the tag `1`.
pub(super) fn local_service(node: u8, id: &str, status: Status) -> LocalService {
    let (name, tag) = id.split_once('-').expect("an id such as web-1");

    let service = ServiceV1 {
        node: node_name(node),
        id: id.into(),
        name: name.into(),
        tags: vec![tag.into()],
        port: 8080,
        ..ServiceV1::default()
    };
    let check = CheckV1 {
        node: node_name(node),
        id: format!("service:{id}").into(),
        status,
        service_id: id.into(),
        service_name: name.into(),
        service_tags: service.tags.clone(),
        ..CheckV1::default()
    };

    LocalService { service: Arc::new(service), checks: vec![Arc::new(check)] }
}

/// Returns an instance as the catalog has it after a write with this index.
pub(super) fn catalog_row(node: u8, local: &LocalService, index: LogIndex) -> Instance {
    let service =
        ServiceV1 { create_index: index, modify_index: index, ..ServiceV1::clone(&local.service) };
    let node_check = Arc::new(serf_health::check(&node_name(node), Status::Passing));
    let checks = std::iter::once(node_check).chain(local.checks.iter().cloned()).collect();

    Instance { node: node_row(node), service: Arc::new(service), checks }
}
