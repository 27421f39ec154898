//! Reads keys.

use std::collections::BTreeSet;

use client::ApiError;
use client::kv::KvEntry;
use serde_json::Value;
use tokio::task::spawn_blocking;

use crate::fields::text;
use crate::migrate::cluster::ClusterClient;
use crate::migrate::inventory::{KeyContent, KeyInventory, KeyRange};

/// The query that lists the names below a prefix up to their next slash.
pub(in crate::migrate) const ONE_LEVEL: &[(&str, &str)] = &[("keys", ""), ("separator", "/")];

pub(in crate::migrate) async fn keys(
    cluster: &ClusterClient,
    range: &KeyRange,
) -> Result<KeyInventory, ApiError> {
    let (name, query) = match range {
        KeyRange::Prefix(prefix) => (prefix, &[("recurse", "")][..]),
        KeyRange::Single(name) => (name, &[][..]),
    };
    let Some(body) = cluster.find_bytes(&client::kv::path(name), query).await? else {
        return Ok(KeyInventory::new());
    };

    // Many keys take seconds, in which the health of instances must still be mirrored.
    let parsed = spawn_blocking(move || keys_of(&body)).await;
    let parsed = parsed.unwrap_or_else(|error| Err(error.to_string()));
    parsed.map_err(|why| cluster.named(ApiError::Malformed(why)))
}

fn keys_of(body: &[u8]) -> Result<KeyInventory, String> {
    let mut keys = KeyInventory::new();
    for entry in client::parse::<Option<Vec<KvEntry>>>(body)?.unwrap_or_default() {
        let value = entry.bytes();
        let KvEntry { key, flags, session, .. } = entry;
        let value = value.ok_or_else(|| format!("the value of \"{key}\" is not base64"))?;
        let session = session.filter(|session| !session.is_empty());
        keys.insert(key, KeyContent { flags, value, session });
    }
    Ok(keys)
}

/// Returns the index of the last change below a prefix, and the names of its next level.
pub(in crate::migrate) async fn key_names(
    cluster: &ClusterClient,
    prefix: &str,
) -> Result<(u64, Vec<String>), ApiError> {
    let response = cluster.found(&client::kv::path(prefix), ONE_LEVEL).await?;
    let names: Option<Option<Vec<String>>> = response.optional().map_err(|it| cluster.named(it))?;
    Ok((response.index, names.flatten().unwrap_or_default()))
}

pub(in crate::migrate) async fn sessions(cluster: &ClusterClient) -> Result<Vec<Value>, ApiError> {
    cluster.list("/v1/session/list").await
}

/// Returns the names of the keys that are deleted when their session ends. A session that is not
/// listed has ended since the keys were read, and may have deleted them.
pub(in crate::migrate) fn session_keys(
    keys: &KeyInventory,
    sessions: &[Value],
) -> BTreeSet<String> {
    let releasing = sessions.iter().filter(|session| session["Behavior"] != "delete");
    let releasing: BTreeSet<&str> = releasing.map(|session| text(session, "ID")).collect();
    let ends = |key: &KeyContent| key.session.as_deref().is_some_and(|id| !releasing.contains(id));
    keys.iter().filter(|(_, key)| ends(key)).map(|(name, _)| name.clone()).collect()
}
