//! Carries out planned changes. A refused change does not stop the others, but a cluster that is
//! unavailable does.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::batch::batches;
use client::{ApiError, per_object};
use model::Name;
use model::acl::MOVE_TOKENS;
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};

use super::cluster::ClusterClient;
use super::inventory::{COPY_MARK, MIRROR_MARK, ObjectType, SOURCE_MARK, SkippedItem};
use super::plan::keys::KeyChange;
use super::plan::nodes::{NodeChange, NodeStep};
use super::plan::objects::ObjectWrite;
use crate::fields::{only, text};

/// Maximum number of keys in one transaction.
const BATCH_KEYS_MAX: usize = 64;
/// Maximum size of the names and values in one transaction, in bytes, before base64.
const BATCH_BYTES_MAX: usize = 128 << 10;

/// The reply of `/v1/catalog/node`, unless the node is missing.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct FoundNode {
    node: NodeRow,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeRow {
    #[serde(rename = "ID")]
    id: String,
    node: String,
    meta: Option<BTreeMap<Name, Name>>,
    modify_index: u64,
}

/// Separates a refusal, which is returned as `Some`, from an unavailable cluster.
pub(super) fn refusal(result: Result<(), ApiError>) -> Result<Option<String>, ApiError> {
    per_object(result).map(Result::err)
}

/// Writes objects and returns those that were refused. Config entries can depend on each other, so
/// refused objects are tried again as long as others succeed.
pub(super) async fn objects(
    cluster: &ClusterClient,
    writes: &[ObjectWrite],
    progress: impl Fn(u64),
) -> Result<Vec<SkippedItem>, ApiError> {
    let mut pending: Vec<&ObjectWrite> = writes.iter().collect();
    loop {
        let (mut again, mut refused) = (Vec::new(), Vec::new());
        for write in &pending {
            match refusal(object(cluster, write).await)? {
                Some(why) => {
                    again.push(*write);
                    refused.push(SkippedItem::error(write.kind.describe(&write.name), why));
                }
                None => progress(1),
            }
        }
        if again.len() == pending.len() {
            return Ok(refused);
        }
        pending = again;
    }
}

async fn object(cluster: &ClusterClient, write: &ObjectWrite) -> Result<(), ApiError> {
    let folder = match write.kind {
        ObjectType::Policy => "/v1/acl/policy",
        ObjectType::Role => "/v1/acl/role",
        ObjectType::Token => "/v1/acl/token",
        ObjectType::AuthMethod => "/v1/acl/auth-method",
        ObjectType::BindingRule => "/v1/acl/binding-rule",
        ObjectType::Query => "/v1/query",
        ObjectType::ConfigEntry => {
            return cluster.write(Method::PUT, "/v1/config", &write.body).await;
        }
    };
    let may_move_tokens =
        matches!(write.kind, ObjectType::Policy | ObjectType::Role | ObjectType::Token);
    match &write.existing {
        // The source has made this edit already, and the copy must follow it.
        Some(id) if may_move_tokens => {
            let path = client::path(folder, id);
            let body = write.body.to_string().into_bytes();
            cluster.write_bytes(Method::PUT, &path, &[(MOVE_TOKENS, "")], body).await
        }
        Some(id) => cluster.write(Method::PUT, &client::path(folder, id), &write.body).await,
        None if write.kind == ObjectType::Query => {
            cluster.write(Method::POST, folder, &write.body).await
        }
        None => cluster.write(Method::PUT, folder, &write.body).await,
    }
}

/// Changes keys, many in each transaction. Returns the refused ones with the reasons.
pub(super) async fn keys<'a>(
    cluster: &ClusterClient,
    changes: &[KeyChange<'a>],
    progress: impl Fn(u64),
) -> Result<Vec<(&'a str, String)>, ApiError> {
    let mut refused = Vec::new();
    let all = batches(changes, BATCH_KEYS_MAX, BATCH_BYTES_MAX, |(name, content)| {
        (1, name.len() + content.map_or(0, |content| content.value.len()))
    });
    for batch in all {
        if batch.len() == 1 || refusal(key_transaction(cluster, batch).await)?.is_some() {
            for change in batch {
                refused.extend(refusal(key(cluster, *change).await)?.map(|why| (change.0, why)));
            }
        }
        progress(batch.len() as u64);
    }
    Ok(refused)
}

/// A transaction accepts any name, but only a plain write accepts the largest values.
async fn key(cluster: &ClusterClient, change: KeyChange<'_>) -> Result<(), ApiError> {
    match change {
        (name, Some(content)) if content.value.len() > BATCH_BYTES_MAX => {
            let (path, flags) = (client::path("/v1/kv", name), content.flags.to_string());
            cluster
                .write_bytes(
                    Method::PUT,
                    &path,
                    &[("flags", flags.as_str())],
                    content.value.clone(),
                )
                .await
        }
        _ => key_transaction(cluster, &[change]).await,
    }
}

async fn key_transaction(
    cluster: &ClusterClient,
    changes: &[KeyChange<'_>],
) -> Result<(), ApiError> {
    let operations = changes.iter().map(|(name, content)| match content {
        Some(content) => json!({"KV": {"Verb": "set", "Key": name, "Flags": content.flags,
            "Value": STANDARD.encode(&content.value)}}),
        None => json!({"KV": {"Verb": "delete", "Key": name}}),
    });
    cluster.commit(operations.collect()).await
}

/// Changes nodes and returns what was refused.
pub(super) async fn nodes(
    cluster: &ClusterClient,
    changes: &[NodeChange],
    progress: impl Fn(u64),
) -> Result<Vec<SkippedItem>, ApiError> {
    let mut refused = Vec::new();
    for change in changes {
        for step in &change.steps {
            let Some(why) = refusal(node_step(cluster, &change.row, step).await)? else { continue };
            let NodeStep::SetService(service, _) = step else {
                // The later steps rely on this one.
                refused.push(SkippedItem::error(change.what(), why));
                break;
            };
            let what = format!("instance \"{}\" of {}", text(service, "ID"), change.what());
            refused.push(SkippedItem::error(what, why));
        }
        progress(1);
    }
    Ok(refused)
}

async fn node_step(cluster: &ClusterClient, row: &Value, step: &NodeStep) -> Result<(), ApiError> {
    let register = async |service: &Value, checks: &[Value]| {
        // The fields of the node count only if it has just been removed. It then keeps its mark.
        let mut body = only(row, &["ID", "Node", "Address", "TaggedAddresses"]);
        body["NodeMeta"] = row["Meta"].clone();
        body["SkipNodeUpdate"] = true.into();
        body["Service"] = service.clone();
        body["Checks"] = checks.into();
        cluster.write(Method::PUT, "/v1/catalog/register", &body).await
    };
    let deregister = async |field: &str, id: &str| {
        cluster
            .write(Method::PUT, "/v1/catalog/deregister", &json!({"Node": row["Node"], field: id}))
            .await
    };
    match step {
        NodeStep::SetRow => change_own_node(cluster, row, "cas").await,
        NodeStep::RemoveNode => change_own_node(cluster, row, "delete-cas").await,
        NodeStep::SetChecks(checks) => register(&Value::Null, checks).await,
        NodeStep::SetService(service, checks) => register(service, checks).await,
        NodeStep::RemoveService(id) => deregister("ServiceID", id).await,
        NodeStep::RemoveCheck(id) => deregister("CheckID", id).await,
    }
}

/// Writes or deletes a node, unless an agent has taken its name since the change was planned.
async fn change_own_node(cluster: &ClusterClient, row: &Value, verb: &str) -> Result<(), ApiError> {
    let name = text(row, "Node");
    let found: Option<FoundNode> =
        cluster.get(&client::path("/v1/catalog/node", name), &[]).await?;
    // The lookup also finds a node by the beginning of its id.
    let old = found.map(|found| found.node).filter(|old| old.node.eq_ignore_ascii_case(name));
    let is_ours = |old: &NodeRow| {
        let has = |mark: &str| old.meta.as_ref().is_some_and(|meta| meta.contains_key(mark));
        has(COPY_MARK) || ((has(MIRROR_MARK) || has(SOURCE_MARK)) && old.id.is_empty())
    };
    let index = match old {
        Some(old) if is_ours(&old) => old.modify_index,
        None if verb == "cas" => 0,
        Some(_) if verb == "cas" => {
            let why = format!("{} has just got its own node of this name", cluster.name);
            return Err(ApiError::Refused(StatusCode::CONFLICT, why));
        }
        _ => return Ok(()),
    };
    let mut node = row.clone();
    node["ModifyIndex"] = index.into();
    cluster.commit(vec![json!({"Node": {"Verb": verb, "Node": node}})]).await
}
