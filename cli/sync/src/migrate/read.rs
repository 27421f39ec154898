//! Reads the contents of a cluster through Consul's HTTP API, which Muster has too.

use std::collections::BTreeMap;

use client::ApiError;
use client::kv::KvEntry;
use model::config_entry::ConfigKind;
use model::connect::precedence;
use model::row::SERF_HEALTH;
use model::text::date::{parse_rfc3339, rfc3339_millis};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::task::spawn_blocking;

use super::cluster::ClusterClient;
use super::inventory::{
    COPY_MARK, CatalogNode, KeyContent, KeyInventory, MIRROR_MARK, MigratedObject, NodeInventory,
    NodeOwner, ObjectInventory, ObjectType, SkippedItem,
};
use crate::fields::{compact, list, only, select, text, without};

/// Returns all nodes with their services and checks. It is the only read that returns them as of
/// one moment, so that no instance is seen without its checks.
const NODES_PATH: &str = "/v1/internal/ui/nodes";
/// Beginning of the ids of built-in policies.
const BUILT_IN: &str = "00000000-0000-0000-0000-";
/// Node metadata that every agent sets.
const AGENT_META: &str = "consul-network-segment";

/// A node with the fields that must not be missing, or else its mirrors would be removed.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedNode {
    node: String,
    #[serde(deserialize_with = "Option::deserialize")]
    services: Option<Vec<Map<String, Value>>>,
    #[serde(deserialize_with = "Option::deserialize")]
    checks: Option<Vec<Map<String, Value>>>,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

impl ListedNode {
    fn into_json(self) -> Value {
        let mut json = Value::from(self.rest);
        json["Node"] = self.node.into();
        json["Services"] = self.services.unwrap_or_default().into();
        json["Checks"] = self.checks.unwrap_or_default().into();
        json
    }
}

pub(super) async fn keys(cluster: &ClusterClient) -> Result<KeyInventory, ApiError> {
    let Some(body) = cluster.find_bytes("/v1/kv/", &[("recurse", "")]).await? else {
        return Ok(KeyInventory::new());
    };
    // Many keys take seconds, in which the health of instances must still be mirrored.
    let parsed =
        spawn_blocking(move || keys_of(&body)).await.unwrap_or_else(|error| Err(error.to_string()));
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

/// Returns a number that changes whenever a key does. The response lists only the top level.
pub(super) async fn keys_index(cluster: &ClusterClient) -> Result<u64, ApiError> {
    cluster.index("/v1/kv/", &[("keys", ""), ("separator", "/")]).await
}

pub(super) async fn nodes(cluster: &ClusterClient) -> Result<NodeInventory, ApiError> {
    let listed: Vec<ListedNode> = cluster.get(NODES_PATH, &[]).await?;
    Ok(nodes_of(&listed.into_iter().map(ListedNode::into_json).collect::<Vec<_>>()))
}

/// Returns a number that changes whenever the catalog does. The filter keeps the response empty.
pub(super) async fn nodes_index(cluster: &ClusterClient) -> Result<u64, ApiError> {
    cluster.index(NODES_PATH, &[("filter", "Node == \"\"")]).await
}

/// Converts a response of [`NODES_PATH`]. Leaves out the nodes that were imported from a peer.
pub(super) fn nodes_of(listed: &[Value]) -> NodeInventory {
    let own = listed.iter().filter(|node| text(node, "PeerName").is_empty()).map(node_of);
    own.map(|node| (node.name().to_lowercase(), node)).collect()
}

fn node_of(listed: &Value) -> CatalogNode {
    let mut row = only(listed, &["ID", "Node", "Address", "TaggedAddresses"]);
    row["Meta"] = select(&listed["Meta"], |name| name != AGENT_META && name != "consul-version");
    let services = list(listed, "Services").iter().filter(|service| service["ID"] != "consul");
    let services = services.map(|listed| {
        let mut service = without(listed, &[]);
        // Next to `Ports`, Muster always shows the default port, and Consul does not.
        if let Some(default) = list(listed, "Ports").iter().find(|port| port["Default"] == true) {
            service["Port"] = default["Port"].clone();
        }
        // Each cluster assigns virtual addresses itself.
        service["TaggedAddresses"] =
            select(&listed["TaggedAddresses"], |name| !name.starts_with("consul-virtual"));
        (text(listed, "ID").to_owned(), compact(&service))
    });
    let checks = list(listed, "Checks").iter().filter(|check| check["ServiceID"] != "consul");
    let checks = checks.map(|check| {
        let body = without(check, &["Node", "ServiceName", "ServiceTags"]);
        (text(check, "CheckID").to_owned(), compact(&body))
    });
    CatalogNode {
        owner: owner_of(listed),
        row: compact(&row),
        services: services.collect(),
        checks: checks.collect(),
    }
}

/// An agent that takes over the name of a mirror leaves the mark in place for a moment, so the
/// signs of an agent take precedence.
fn owner_of(listed: &Value) -> NodeOwner {
    let has_meta = |name: &str| listed["Meta"].get(name).is_some();
    let is_member = list(listed, "Checks").iter().any(|check| check["CheckID"] == SERF_HEALTH);
    if list(listed, "Services").iter().any(|service| service["ID"] == "consul") {
        NodeOwner::Server
    } else if is_member || has_meta(AGENT_META) {
        NodeOwner::Client
    } else if has_meta(MIRROR_MARK) {
        NodeOwner::Mirror
    } else if has_meta(COPY_MARK) {
        NodeOwner::Copy
    } else {
        NodeOwner::External
    }
}

/// The objects of a cluster, and those that no other cluster can hold.
#[derive(Default)]
pub(super) struct ObjectListing {
    pub(super) objects: ObjectInventory,
    pub(super) omissions: Vec<SkippedItem>,
}

impl ObjectListing {
    /// Reads everything except keys and nodes.
    pub(super) async fn read(cluster: &ClusterClient, with_acls: bool) -> Result<Self, ApiError> {
        let mut listing = Self::default();
        if with_acls {
            listing.read_acls(cluster).await?;
        }
        for query in all(cluster, "/v1/query").await? {
            listing.add_query(&query);
        }
        // Consul's controller derives the entries of the kind that is left out.
        for kind in ConfigKind::ALL.into_iter().filter(|kind| *kind != ConfigKind::BoundApiGateway)
        {
            for entry in all(cluster, &format!("/v1/config/{}", kind.word())).await? {
                let name = format!("{}/{}", kind.word(), text(&entry, "Name"));
                let mut body = without(&entry, &["Status"]);
                // No cluster accepts the ids of intentions.
                for source in
                    body.get_mut("Sources").and_then(Value::as_array_mut).into_iter().flatten()
                {
                    *source = select(source, |field| !field.starts_with("Legacy"));
                }
                listing.add(ObjectType::ConfigEntry, &name, "", body);
            }
        }
        for session in all(cluster, "/v1/session/list").await? {
            let what = format!("a session of node \"{}\"", text(&session, "Node"));
            listing.omissions.push(SkippedItem::note(what, "its program must create a new one"));
        }
        listing.add_intentions(&all(cluster, "/v1/connect/intentions").await?);
        Ok(listing)
    }

    /// Adds the config entries for intentions that have none, as before Consul 1.9.
    fn add_intentions(&mut self, intentions: &[Value]) {
        let mut sources = BTreeMap::<&str, Vec<Value>>::new();
        for intention in intentions {
            let [from, to] = ["SourceName", "DestinationName"].map(|name| text(intention, name));
            let is_in_default = |(field, name)| {
                matches!((text(intention, field), name), ("" | "default", _) | ("*", "*"))
            };
            if ![("SourceNS", from), ("DestinationNS", to)].into_iter().all(is_in_default) {
                let what = format!("intention \"{from} => {to}\"");
                self.omissions
                    .push(SkippedItem::error(what, "it names a namespace other than default"));
                continue;
            }
            sources.entry(to).or_default().push(json!({
                "Name": from,
                "Action": intention["Action"],
                "Description": intention["Description"],
                "Precedence": precedence(from, to),
                "Type": "consul",
            }));
        }
        let kind = ConfigKind::ServiceIntentions.word();
        for (to, mut sources) in sources {
            // This is the order in which the target will store them.
            sources.sort_by_key(|source| source["Name"] == "*");
            let body = json!({"Kind": kind, "Name": to, "Sources": sources});
            let key = (ObjectType::ConfigEntry, format!("{kind}/{to}"));
            self.objects.entry(key).or_insert(MigratedObject { id: String::new(), body });
        }
    }

    /// Lists lack rules, settings and in some releases secrets, so this reads such objects singly.
    async fn read_acls(&mut self, cluster: &ClusterClient) -> Result<(), ApiError> {
        let one = async |folder: &str, id: &str| {
            cluster.find::<Value>(&client::path(folder, id), &[]).await
        };
        for listed in all(cluster, "/v1/acl/policies").await? {
            let id = text(&listed, "ID");
            if !id.starts_with(BUILT_IN)
                && let Some(policy) = one("/v1/acl/policy", id).await?
            {
                self.add(ObjectType::Policy, text(&policy, "Name"), id, without(&policy, &["ID"]));
            }
        }
        for role in all(cluster, "/v1/acl/roles").await? {
            let body = with_portable_links(without(&role, &["ID"]));
            self.add(ObjectType::Role, text(&role, "Name"), text(&role, "ID"), body);
        }
        for listed in all(cluster, "/v1/acl/tokens").await? {
            let id = text(&listed, "AccessorID");
            if id.is_empty() || (listed.get("SecretID").is_some() && listed["Legacy"] != true) {
                self.add_token(&listed);
            } else if let Some(token) = one("/v1/acl/token", id).await? {
                self.add_token(&token);
            }
        }
        for listed in all(cluster, "/v1/acl/auth-methods").await? {
            let name = text(&listed, "Name");
            if let Some(method) = one("/v1/acl/auth-method", name).await? {
                self.add(ObjectType::AuthMethod, name, name, without(&method, &[]));
            }
        }
        for rule in all(cluster, "/v1/acl/binding-rules").await? {
            let parts =
                ["AuthMethod", "BindType", "BindName", "Selector"].map(|part| text(&rule, part));
            let mut name = parts.join(" ").trim_end().to_owned();
            if let Some(variables) = compact(&rule).get("BindVars") {
                name = format!("{name} {variables}");
            }
            self.add(ObjectType::BindingRule, &name, text(&rule, "ID"), without(&rule, &["ID"]));
        }
        Ok(())
    }

    fn add_token(&mut self, token: &Value) {
        let id = text(token, "AccessorID");
        let what = ObjectType::Token.describe(id);
        let omission = if !text(token, "AuthMethod").is_empty() {
            SkippedItem::note(what, "it comes from a login; its program must log in again")
        } else if id.is_empty() || !text(token, "Rules").is_empty() {
            let why =
                "it is a legacy token; convert it with consul acl token update -upgrade-legacy";
            SkippedItem::error(what, why)
        } else if matches!(text(token, "SecretID"), "" | "<hidden>") {
            SkippedItem::error(what, "its secret cannot be read")
        } else {
            let mut body = with_portable_links(without(token, &["Legacy", "Rules", "Type"]));
            // Muster keeps milliseconds, in UTC.
            let expiry = parse_rfc3339(text(token, "ExpirationTime"));
            if let Some(ms) = expiry.and_then(|ms| u64::try_from(ms).ok()) {
                body["ExpirationTime"] = rfc3339_millis(ms).into();
            }
            return self.add(ObjectType::Token, id, id, body);
        };
        self.omissions.push(omission);
    }

    /// A query without a name is the template for all names, or belongs to a session. No cluster
    /// accepts an id for a new query.
    fn add_query(&mut self, query: &Value) {
        let (id, name) = (text(query, "ID"), text(query, "Name"));
        let what = ObjectType::Query.describe(if name.is_empty() { id } else { name });
        if !text(query, "Session").is_empty() {
            self.omissions.push(SkippedItem::note(what, "it belongs to a session"));
            return;
        }
        if text(&query["Template"], "Type").is_empty() {
            self.omissions.push(SkippedItem::note(format!("the id of {what}"), "use its name"));
        }
        self.add(ObjectType::Query, name, id, without(query, &["ID"]));
    }

    fn add(&mut self, kind: ObjectType, name: &str, id: &str, body: Value) {
        self.objects.insert((kind, name.to_owned()), MigratedObject { id: id.to_owned(), body });
    }
}

async fn all(cluster: &ClusterClient, path: &str) -> Result<Vec<Value>, ApiError> {
    Ok(cluster.find::<Option<Vec<Value>>>(path, &[]).await?.flatten().unwrap_or_default())
}

/// Makes links refer to names, because ids differ between clusters. Built-in policies are the
/// exception: they have fixed ids, and can be renamed. Sorts lists whose order has no meaning.
fn with_portable_links(mut body: Value) -> Value {
    let portable = |link: &Value| match text(link, "ID") {
        id if id.starts_with(BUILT_IN) => json!({"ID": id}),
        _ => json!({"Name": link["Name"]}),
    };
    for field in ["Policies", "Roles", "ServiceIdentities", "NodeIdentities"] {
        let Some(items) = body.get_mut(field).and_then(Value::as_array_mut) else { continue };
        if matches!(field, "Policies" | "Roles") {
            *items = items.iter().map(portable).collect();
        }
        items.sort_by_cached_key(Value::to_string);
    }
    body
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intentions_of_old_releases_become_config_entries() {
        let intention = |namespace: &str, source: &str| json!({"SourceNS": namespace, "SourceName": source, "DestinationName": "db", "Action": "deny"});
        let mut listing = ObjectListing::default();
        listing.add_intentions(&[
            intention("*", "*"),
            intention("default", "web"),
            intention("eng", "api"),
        ]);
        let entry =
            &listing.objects[&(ObjectType::ConfigEntry, "service-intentions/db".to_owned())];
        let names: Vec<_> =
            list(&entry.body, "Sources").iter().map(|it| text(it, "Name")).collect();
        assert_eq!((names, listing.omissions.len()), (vec!["web", "*"], 1));
    }

    #[test]
    fn token_without_a_usable_secret_is_named_and_not_copied() {
        for (token, is_error) in [
            (json!({"AccessorID": "a"}), true),
            (json!({"AccessorID": "a", "SecretID": "<hidden>"}), true),
            (json!({"AccessorID": "", "Legacy": true}), true),
            (json!({"AccessorID": "a", "SecretID": "s", "Rules": "key \"\" {}"}), true),
            (json!({"AccessorID": "a", "SecretID": "s", "AuthMethod": "jwt"}), false),
        ] {
            let mut listing = ObjectListing::default();
            listing.add_token(&token);
            assert!(listing.objects.is_empty(), "{token}");
            assert_eq!(listing.omissions[0].is_error, is_error, "{token}");
        }
    }

    #[test]
    fn token_keeps_its_ids_and_refers_to_policies_by_name() {
        let management = "00000000-0000-0000-0000-000000000001";
        let mut listing = ObjectListing::default();
        listing.add_token(&json!({"AccessorID": "a", "SecretID": "s", "Hash": "x",
            "ExpirationTime": "2030-01-01T02:00:00.123456789+02:00",
            "Policies": [{"ID": "7", "Name": "app"}, {"ID": management, "Name": "renamed"}]}));
        let wanted = json!({"AccessorID": "a", "SecretID": "s",
            "ExpirationTime": "2030-01-01T00:00:00.123Z",
            "Policies": [{"ID": management}, {"Name": "app"}]});
        assert_eq!(listing.objects[&(ObjectType::Token, "a".to_owned())].body, wanted);
    }
}
