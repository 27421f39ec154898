//! Writes the copies of a service with transactions, so that none is ever seen without its check.

use std::collections::{BTreeMap, BTreeSet};

use client::ApiError;
use client::batch::batches;
use client::catalog::NodeServices;
use reqwest::StatusCode;
use serde_json::{Value, json};

use super::watch::current;
use super::{CatalogConnector, CopyLayout, node_and_id};
use crate::services::record::ServiceChange;

/// Most operations of a transaction, without its condition. Old releases of Consul accept 64.
const OPERATIONS_MAX: usize = 63;
/// Most bytes of a transaction, unless one copy has more. Agents accept 512 KiB by default.
const BYTES_MAX: usize = 400 << 10;

/// The operations for one copy.
type Step = Vec<Value>;

pub(super) async fn apply(
    catalog: &CatalogConnector<'_>,
    change: &ServiceChange,
) -> Result<(), String> {
    let ServiceChange { service, mark, put, remove, .. } = change;
    let nodes = put.iter().chain(remove).map(|copy| node_and_id(copy).0.to_owned()).collect();
    let _claim = NodeClaim::new(catalog, nodes).await;
    let read_node = |name: &str| current(catalog.agent.node(name)).value();
    let is_own = |found: &NodeServices| {
        found.node.meta.as_ref().and_then(|meta| meta.get(catalog.layout.owner_key()))
            == Some(&mark.owner)
    };
    let (mut steps, mut refusal) = (Vec::<Step>::new(), None);
    for copy in put {
        // The nodes of mirrors do not have their source in their names.
        if catalog.layout != CopyLayout::Sync {
            let (node, _) = node_and_id(copy);
            if read_node(node).await?.is_some_and(|found| !is_own(&found)) {
                refusal = Some(format!("the node {node} is no mirror of this source"));
                continue;
            }
        }
        steps.push(catalog.layout.operations(service, copy, mark));
    }
    let mut removed: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (node, id) in remove.iter().map(node_and_id) {
        removed.entry(node).or_default().insert(id);
    }
    let written: BTreeSet<&str> = put.iter().map(|copy| node_and_id(copy).0).collect();
    for (node, ids) in removed {
        let Some(found) = read_node(node).await? else { continue };
        let loses_all = found.services.keys().all(|id| ids.contains(&**id));
        if is_own(&found) && !written.contains(node) && loses_all {
            steps.push(vec![json!({"Node": {"Verb": "delete", "Node": {"Node": node}}})]);
            continue;
        }
        let is_present = |id: &&str| found.services.get(*id).is_some_and(|it| it.name == *service);
        for id in ids.into_iter().filter(is_present) {
            let row = json!({"ID": id, "Service": service});
            steps.push(vec![json!({"Service": {"Verb": "delete", "Node": node, "Service": row}})]);
        }
    }
    let size = |step: &Step| (step.len(), step.iter().map(|it| it.to_string().len()).sum());
    for batch in batches(&steps, OPERATIONS_MAX, BYTES_MAX, size) {
        // One copy that is refused must not hold back the others.
        match transact(catalog, batch).await? {
            Some(_) if batch.len() > 1 => {
                for step in batch.chunks(1) {
                    refusal = refusal.or(transact(catalog, step).await?);
                }
            }
            why => refusal = refusal.or(why),
        }
    }
    refusal.map_or(Ok(()), Err)
}

/// Returns the reason if the transaction is refused. Fails if the cluster does not work.
async fn transact(
    catalog: &CatalogConnector<'_>,
    steps: &[Step],
) -> Result<Option<String>, String> {
    let condition = catalog.driver.and_then(|driver| driver.lock_condition());
    let operations = condition.iter().chain(steps.iter().flatten()).cloned().collect();
    match catalog.agent.transaction(operations).await.map(|errors| errors.into_iter().next()) {
        Ok(Some(error)) if condition.is_some() && error.op_index == 0 => {
            Err("another process has the lock".to_owned())
        }
        Ok(error) => Ok(error.map(|error| error.what)),
        Err(ApiError::Refused(StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE, why)) => {
            Ok(Some(why))
        }
        Err(error) => Err(error.into()),
    }
}

/// Keeps other writes away from nodes until it is dropped.
struct NodeClaim<'a> {
    catalog: &'a CatalogConnector<'a>,
    nodes: BTreeSet<String>,
}

impl<'a> NodeClaim<'a> {
    async fn new(catalog: &'a CatalogConnector<'a>, nodes: BTreeSet<String>) -> Self {
        while !catalog.busy_nodes.borrow().is_disjoint(&nodes) {
            catalog.nodes_freed.notified().await;
        }
        catalog.busy_nodes.borrow_mut().extend(nodes.iter().cloned());
        Self { catalog, nodes }
    }
}

impl Drop for NodeClaim<'_> {
    fn drop(&mut self) {
        self.catalog.busy_nodes.borrow_mut().retain(|node| !self.nodes.contains(node));
        self.catalog.nodes_freed.notify_waiters();
    }
}
