//! Carries out planned changes. A refused change does not stop the others, but a cluster that is
//! unavailable does.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::batch::batches;
use client::{ApiError, per_object};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use model::Name;
use model::acl::MOVE_TOKENS;
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};

use super::cluster::ClusterClient;
use super::inventory::{AUTHORITY, COPY_MARK, MIRROR_MARK, ObjectType, SOURCE_MARK, SkippedItem};
use super::plan::keys::KeyChange;
use super::plan::nodes::{NodeChange, NodeStep};
use super::plan::objects::{ObjectAction, ObjectWrite};
use super::read::{AUTHORITY_PATH, AUTOPILOT_PATH};
use crate::fields::{only, text};

/// Maximum number of keys in one transaction.
const BATCH_KEYS_MAX: usize = 64;
/// Maximum size of the names and values in one transaction, in bytes, before base64.
pub(super) const BATCH_BYTES_MAX: usize = 128 << 10;
/// Number of nodes that are written at a time, so that the servers can sync their writes together.
const NODES_AT_ONCE: usize = 16;
/// Number of writes that Consul may take after its index was read.
const INDEX_MARGIN: u64 = 1_000_000;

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

/// Writes objects, and returns those that were refused with the reasons. Config entries can depend on
/// each other, so refused objects are tried again as long as others succeed.
pub(super) async fn objects<'a>(
    cluster: &ClusterClient,
    writes: &'a [ObjectWrite],
    on_written: impl Fn(&ObjectWrite),
) -> Result<Vec<(&'a ObjectWrite, String)>, ApiError> {
    let mut pending: Vec<&ObjectWrite> = writes.iter().collect();
    loop {
        let mut refused = Vec::new();
        for write in &pending {
            match refusal(object(cluster, write).await)? {
                Some(why) => refused.push((*write, why)),
                None => on_written(write),
            }
        }
        if refused.len() == pending.len() {
            return Ok(refused);
        }
        pending = refused.into_iter().map(|(write, _)| write).collect();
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
        ObjectType::ConfigEntry => "/v1/config",
        ObjectType::Settings if write.name == AUTHORITY => AUTHORITY_PATH,
        ObjectType::Settings => AUTOPILOT_PATH,
    };
    let (method, path, body) = match (&write.action, write.kind) {
        (ObjectAction::Delete(id), _) => (Method::DELETE, client::path(folder, id), None),
        (ObjectAction::Update(_, body), ObjectType::Settings) if write.name == AUTHORITY => {
            return authority(cluster, body).await;
        }
        (ObjectAction::Create(body), ObjectType::Query) => {
            (Method::POST, folder.to_owned(), Some(body))
        }
        (ObjectAction::Create(body), _)
        | (ObjectAction::Update(_, body), ObjectType::ConfigEntry | ObjectType::Settings) => {
            (Method::PUT, folder.to_owned(), Some(body))
        }
        (ObjectAction::Update(id, body), _) => (Method::PUT, client::path(folder, id), Some(body)),
    };

    // The source has made this edit already, and the copy must follow it.
    let may_move_tokens = write.kind <= ObjectType::Token;
    let query = if may_move_tokens { &[(MOVE_TOKENS, "")][..] } else { &[] };
    let body = body.map(|body| body.to_string().into_bytes()).unwrap_or_default();
    cluster.write_bytes(method, &path, query, body).await
}

/// Changes the settings of the certificate authority, and keeps the type of its key.
async fn authority(cluster: &ClusterClient, settings: &Value) -> Result<(), ApiError> {
    let stored: Value = cluster.get(AUTHORITY_PATH, &[]).await?;
    let mut config = settings.clone();
    for name in ["PrivateKeyType", "PrivateKeyBits"] {
        config[name] = stored["Config"][name].clone();
    }
    let body = json!({"Provider": stored["Provider"], "Config": config});
    cluster.write(Method::PUT, AUTHORITY_PATH, &body).await
}

/// Makes each read of Muster answer with an index above this one of Consul, so that watchers notice
/// changes and fencing tokens rise. Does nothing if that is so already.
pub(super) async fn index_above(muster: &ClusterClient, index: u64) -> Result<(), ApiError> {
    let body = json!({"Revision": index.saturating_add(INDEX_MARGIN)});
    muster.write(Method::PUT, "/v1/operator/keys", &body).await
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

/// Changes several nodes at a time, and returns what was refused.
pub(super) async fn nodes(
    cluster: &ClusterClient,
    changes: &[NodeChange],
    progress: impl Fn(u64),
) -> Result<Vec<SkippedItem>, ApiError> {
    let writes: Vec<_> = changes.iter().map(|change| node(cluster, change)).collect();
    let mut writes = stream::iter(writes).buffered(NODES_AT_ONCE);

    let mut refused = Vec::new();
    while let Some(items) = writes.try_next().await? {
        refused.extend(items);
        progress(1);
    }
    Ok(refused)
}

/// Changes one node, and returns what was refused.
pub(super) async fn node(
    cluster: &ClusterClient,
    change: &NodeChange,
) -> Result<Vec<SkippedItem>, ApiError> {
    let mut refused = Vec::new();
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
