//! Writes the copies of a service with transactions, so that none is ever seen without its check.

use std::collections::{BTreeMap, BTreeSet};

use cli::batch::batches;
use cli::client::{self, parse};
use reqwest::Method;
use serde_json::{Value, json};

use super::watch::get;
use super::{CatalogConnector, CopyLayout, node_and_id};
use crate::fields::{list, text};
use crate::services::connector::WRITE_MAX;
use crate::services::record::ServiceChange;

/// Most operations of a transaction, without its condition. Old releases of Consul accept 64.
const OPERATIONS_MAX: usize = 63;
/// Most bytes of a transaction, unless one copy has more. Agents accept 512 KiB by default.
const BYTES_MAX: usize = 400 << 10;

/// The operations for one copy, as JSON.
type Step = Vec<String>;

pub(super) async fn apply(
    catalog: &CatalogConnector<'_>,
    change: &ServiceChange,
) -> Result<(), String> {
    let ServiceChange { service, mark, put, remove, .. } = change;
    let nodes = put.iter().chain(remove).map(|copy| node_and_id(copy).0.to_owned()).collect();
    let _claim = NodeClaim::new(catalog, nodes).await;
    let read_node = async |name: &str| -> Result<Value, String> {
        parse(&get(&catalog.agent, &client::path("/v1/catalog/node", name), &[]).await?.body)
    };
    let is_own = |found: &Value| found["Node"]["Meta"][catalog.layout.owner_key()] == *mark.owner;
    let (mut steps, mut refusal) = (Vec::<Step>::new(), None);
    for copy in put {
        // The nodes of mirrors do not have their source in their names.
        if catalog.layout != CopyLayout::Sync {
            let (node, _) = node_and_id(copy);
            let found = read_node(node).await?;
            if !found.is_null() && !is_own(&found) {
                refusal = Some(format!("the node {node} is no mirror of this source"));
                continue;
            }
        }
        steps.push(
            catalog.layout.operations(service, copy, mark).iter().map(Value::to_string).collect(),
        );
    }
    let mut removed: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (node, id) in remove.iter().map(node_and_id) {
        removed.entry(node).or_default().insert(id);
    }
    let written: BTreeSet<&str> = put.iter().map(|copy| node_and_id(copy).0).collect();
    for (node, ids) in removed {
        let found = read_node(node).await?;
        let mut present = found["Services"].as_object().into_iter().flatten();
        if is_own(&found) && !written.contains(node) && present.all(|(id, _)| ids.contains(&**id)) {
            steps.push(vec![
                json!({"Node": {"Verb": "delete", "Node": {"Node": node}}}).to_string(),
            ]);
            continue;
        }
        for id in ids.into_iter().filter(|id| found["Services"][id]["Service"] == **service) {
            let row = json!({"ID": id, "Service": service});
            steps.push(vec![
                json!({"Service": {"Verb": "delete", "Node": node, "Service": row}}).to_string(),
            ]);
        }
    }
    let size = |step: &Step| (step.len(), step.iter().map(String::len).sum::<usize>());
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
    let condition =
        catalog.driver.and_then(|driver| driver.lock_condition()).map(|it| it.to_string());
    let operations: Vec<&str> =
        condition.iter().chain(steps.iter().flatten()).map(String::as_str).collect();
    let body = format!("[{}]", operations.join(",")).into_bytes();
    let response = catalog.agent.send(Method::PUT, "/v1/txn", &[], Some(body), WRITE_MAX).await?;
    match response.status.as_u16() {
        200 => Ok(None),
        409 => {
            let outcome: Value = parse(&response.body)?;
            let error = list(&outcome, "Errors").first().unwrap_or(&Value::Null);
            match condition.is_some() && error["OpIndex"] == 0 {
                true => Err("another process has the lock".to_owned()),
                false => Ok(Some(text(error, "What").to_owned())),
            }
        }
        400 | 413 => Ok(Some(response.refusal())),
        _ => Err(response.refusal()),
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
