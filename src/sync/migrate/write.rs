//! Carries out planned changes. A refused change does not stop the others, but a cluster that is
//! unavailable does.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cli::batch::batches;
use cli::client;
use reqwest::Method;
use serde_json::{Value, json};

use super::cluster::{ClusterClient, RequestError};
use super::inventory::{COPY_MARK, MIRROR_MARK, ObjectType, SOURCE_MARK, SkippedItem};
use super::plan::keys::KeyChange;
use super::plan::nodes::{NodeChange, NodeStep};
use super::plan::objects::ObjectWrite;
use crate::fields::{only, text};

/// Maximum number of keys in one transaction.
const BATCH_KEYS_MAX: usize = 64;
/// Maximum size of the names and values in one transaction, in bytes, before base64.
const BATCH_BYTES_MAX: usize = 128 << 10;

/// Separates a refusal, which is returned as `Some`, from an unavailable cluster.
pub(super) fn refusal(result: Result<(), RequestError>) -> Result<Option<String>, RequestError> {
    match result {
        Ok(()) => Ok(None),
        Err(RequestError::Refused(why)) => Ok(Some(why)),
        Err(unavailable) => Err(unavailable),
    }
}

/// Writes objects and returns those that were refused. Config entries can depend on each other, so
/// refused objects are tried again as long as others succeed.
pub(super) fn objects(
    cluster: &ClusterClient,
    writes: &[ObjectWrite],
    progress: impl Fn(u64),
) -> Result<Vec<SkippedItem>, RequestError> {
    let mut pending: Vec<&ObjectWrite> = writes.iter().collect();
    loop {
        let (mut again, mut refused) = (Vec::new(), Vec::new());
        for write in &pending {
            match refusal(object(cluster, write))? {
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

fn object(cluster: &ClusterClient, write: &ObjectWrite) -> Result<(), RequestError> {
    let folder = match write.kind {
        ObjectType::Policy => "/v1/acl/policy",
        ObjectType::Role => "/v1/acl/role",
        ObjectType::Token => "/v1/acl/token",
        ObjectType::AuthMethod => "/v1/acl/auth-method",
        ObjectType::BindingRule => "/v1/acl/binding-rule",
        ObjectType::Query => "/v1/query",
        ObjectType::ConfigEntry => return cluster.write(Method::PUT, "/v1/config", &write.body),
    };
    match &write.existing {
        Some(id) => cluster.write(Method::PUT, &client::path(folder, id), &write.body),
        None if write.kind == ObjectType::Query => cluster.write(Method::POST, folder, &write.body),
        None => cluster.write(Method::PUT, folder, &write.body),
    }
}

/// Changes keys, many in each transaction. Returns the refused ones with the reasons.
pub(super) fn keys<'a>(
    cluster: &ClusterClient,
    changes: &[KeyChange<'a>],
    progress: impl Fn(u64),
) -> Result<Vec<(&'a str, String)>, RequestError> {
    let mut refused = Vec::new();
    let all = batches(changes, BATCH_KEYS_MAX, BATCH_BYTES_MAX, |(name, content)| {
        (1, name.len() + content.map_or(0, |content| content.value.len()))
    });
    for batch in all {
        if batch.len() == 1 || refusal(key_transaction(cluster, batch))?.is_some() {
            for change in batch {
                refused.extend(refusal(key(cluster, *change))?.map(|why| (change.0, why)));
            }
        }
        progress(batch.len() as u64);
    }
    Ok(refused)
}

/// A transaction accepts any name, but only a plain write accepts the largest values.
fn key(cluster: &ClusterClient, change: KeyChange<'_>) -> Result<(), RequestError> {
    match change {
        (name, Some(content)) if content.value.len() > BATCH_BYTES_MAX => {
            let (path, flags) = (client::path("/v1/kv", name), content.flags.to_string());
            cluster.write_bytes(
                Method::PUT,
                &path,
                &[("flags", flags.as_str())],
                content.value.clone(),
            )
        }
        _ => key_transaction(cluster, &[change]),
    }
}

fn key_transaction(cluster: &ClusterClient, changes: &[KeyChange<'_>]) -> Result<(), RequestError> {
    let operations = changes.iter().map(|(name, content)| match content {
        Some(content) => json!({"KV": {"Verb": "set", "Key": name, "Flags": content.flags,
            "Value": STANDARD.encode(&content.value)}}),
        None => json!({"KV": {"Verb": "delete", "Key": name}}),
    });
    cluster.write(Method::PUT, "/v1/txn", &operations.collect::<Value>())
}

/// Changes nodes and returns what was refused.
pub(super) fn nodes(
    cluster: &ClusterClient,
    changes: &[NodeChange],
    progress: impl Fn(u64),
) -> Result<Vec<SkippedItem>, RequestError> {
    let mut refused = Vec::new();
    for change in changes {
        for step in &change.steps {
            let Some(why) = refusal(node_step(cluster, &change.row, step))? else { continue };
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

fn node_step(cluster: &ClusterClient, row: &Value, step: &NodeStep) -> Result<(), RequestError> {
    let register = |service: &Value, checks: &[Value]| {
        // The fields of the node count only if it has just been removed. It then keeps its mark.
        let mut body = only(row, &["ID", "Node", "Address", "TaggedAddresses"]);
        body["NodeMeta"] = row["Meta"].clone();
        body["SkipNodeUpdate"] = true.into();
        body["Service"] = service.clone();
        body["Checks"] = checks.into();
        cluster.write(Method::PUT, "/v1/catalog/register", &body)
    };
    let deregister = |field: &str, id: &str| {
        cluster.write(
            Method::PUT,
            "/v1/catalog/deregister",
            &json!({"Node": row["Node"], field: id}),
        )
    };
    match step {
        NodeStep::SetRow => change_own_node(cluster, row, "cas"),
        NodeStep::RemoveNode => change_own_node(cluster, row, "delete-cas"),
        NodeStep::SetChecks(checks) => register(&Value::Null, checks),
        NodeStep::SetService(service, checks) => register(service, checks),
        NodeStep::RemoveService(id) => deregister("ServiceID", id),
        NodeStep::RemoveCheck(id) => deregister("CheckID", id),
    }
}

/// Writes or deletes a node, unless an agent has taken its name since the change was planned.
fn change_own_node(cluster: &ClusterClient, row: &Value, verb: &str) -> Result<(), RequestError> {
    let name = text(row, "Node");
    let found: Value = cluster.get(&client::path("/v1/catalog/node", name), &[])?;
    // The lookup also finds a node by the beginning of its id.
    let old = Some(&found["Node"]).filter(|old| text(old, "Node").eq_ignore_ascii_case(name));
    let is_ours = |old: &Value| {
        let has = |mark: &str| old["Meta"].get(mark).is_some();
        has(COPY_MARK) || ((has(MIRROR_MARK) || has(SOURCE_MARK)) && text(old, "ID").is_empty())
    };
    let index = match old {
        Some(old) if is_ours(old) => old["ModifyIndex"].clone(),
        None if verb == "cas" => 0.into(),
        Some(_) if verb == "cas" => {
            let why = format!("{} has just got its own node of this name", cluster.name);
            return Err(RequestError::Refused(why));
        }
        _ => return Ok(()),
    };
    let mut node = row.clone();
    node["ModifyIndex"] = index;
    cluster.write(Method::PUT, "/v1/txn", &json!([{"Node": {"Verb": verb, "Node": node}}]))
}
