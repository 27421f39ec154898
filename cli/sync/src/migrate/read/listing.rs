//! Converts the records of a cluster into objects that any cluster accepts (no I/O).

use std::collections::BTreeMap;

use model::acl::RESERVED_PREFIX;
use model::config_entry::ConfigKind;
use model::connect::{CaConfig, precedence};
use model::text::date::rfc3339_millis;
use serde_json::{Value, json};

use crate::fields::{compact, select, text, without};
use crate::migrate::inventory::{
    AUTHORITY, AUTOPILOT, MigratedObject, ObjectInventory, ObjectType, SkippedItem, expiry_ms,
};
use crate::migrate::plan::rules;
use crate::migrate::records::ObjectRecords;

/// The settings of an authority that are copied, in lower case and without underscores. Another
/// type of key would replace the root.
const AUTHORITY_SETTINGS: [&str; 4] =
    ["leafcertttl", "intermediatecertttl", "rootcertttl", "csrmaxpersecond"];

/// The objects of a cluster, and those that no other cluster can hold.
#[derive(Default)]
pub(in crate::migrate) struct ObjectListing {
    pub(in crate::migrate) objects: ObjectInventory,
    pub(in crate::migrate) omissions: Vec<SkippedItem>,
}

impl ObjectListing {
    /// `now_ms` is the time in milliseconds since 1970.
    pub(in crate::migrate) fn new(records: &ObjectRecords, now_ms: u64) -> Self {
        let mut listing = Self::default();
        listing.add_acls(records, now_ms);
        records.queries.iter().for_each(|query| listing.add_query(query));
        records.config_entries.iter().for_each(|entry| listing.add_config_entry(entry));
        listing.add_intentions(&records.intentions);

        if let Some(autopilot) = &records.autopilot {
            listing.add(ObjectType::Settings, AUTOPILOT, "", without(autopilot, &[]));
        }
        if let Some(authority) = &records.authority {
            listing.add_authority(authority);
        }
        for session in &records.sessions {
            let what = format!("a session of node \"{}\"", text(session, "Node"));
            listing.omissions.push(SkippedItem::note(what, "its program must create a new one"));
        }
        listing
    }

    fn add_config_entry(&mut self, entry: &Value) {
        // Consul's controller derives the entries of this kind.
        if entry["Kind"] == ConfigKind::BoundApiGateway.word() {
            return;
        }
        let kind = text(entry, "Kind");
        // The only entry of the kind `mesh` has no field for its name.
        let name = entry["Name"].as_str().unwrap_or(kind);

        let mut body = without(entry, &["Status"]);
        // No cluster accepts the ids and times of intentions.
        for source in body.get_mut("Sources").and_then(Value::as_array_mut).into_iter().flatten() {
            *source = select(source, |field| field == "LegacyMeta" || !field.starts_with("Legacy"));
        }
        let id = format!("{kind}/{name}");
        self.add(ObjectType::ConfigEntry, &id, &id, body);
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
                "LegacyMeta": intention["Meta"],
                "Precedence": precedence(from, to),
                "Type": "consul",
            }));
        }
        let kind = ConfigKind::ServiceIntentions.word();
        for (to, mut sources) in sources {
            // This is the order in which the target will store them.
            sources.sort_by_key(|source| source["Name"] == "*");
            let body = json!({"Kind": kind, "Name": to, "Sources": sources});
            let id = format!("{kind}/{to}");
            let key = (ObjectType::ConfigEntry, id.clone());
            self.objects.entry(key).or_insert(MigratedObject { id, body });
        }
    }

    fn add_authority(&mut self, authority: &Value) {
        let what = ObjectType::Settings.describe(AUTHORITY);
        let provider = text(authority, "Provider");
        if provider != "consul" {
            let why =
                format!("Muster signs certificates itself, not with the provider \"{provider}\"");
            self.omissions.push(SkippedItem::changed(&what, why));
        }
        let why = "Muster has its own, unless it has got Consul's from a snapshot";
        self.omissions.push(SkippedItem::note("the root certificate and the type of its key", why));

        let is_copied = |name: &str| {
            let letters = name.replace('_', "").to_lowercase();
            AUTHORITY_SETTINGS.contains(&letters.as_str())
        };
        let fields = authority["Config"].as_object().into_iter().flatten();
        let fields = fields.map(|(name, value)| (name.as_str(), value));
        let fields: Vec<_> =
            fields.filter(|(name, value)| is_copied(name) && *value != "").collect();
        match CaConfig::parse(&fields) {
            Ok(config) => self.add(ObjectType::Settings, AUTHORITY, "", config.settings.to_json()),
            Err(why) => self.omissions.push(SkippedItem::error(what, why)),
        }
    }

    fn add_acls(&mut self, records: &ObjectRecords, now_ms: u64) {
        let own = records.policies.iter().filter(|it| !text(it, "ID").starts_with(RESERVED_PREFIX));
        own.for_each(|policy| self.add_policy(policy));
        for role in &records.roles {
            let body = with_portable_links(without(role, &["ID"]));
            self.add(ObjectType::Role, text(role, "Name"), text(role, "ID"), body);
        }
        records.tokens.iter().for_each(|token| self.add_token(token, now_ms));
        for method in &records.auth_methods {
            let name = text(method, "Name");
            self.add(ObjectType::AuthMethod, name, name, without(method, &[]));
        }
        for rule in &records.binding_rules {
            let parts =
                ["AuthMethod", "BindType", "BindName", "Selector"].map(|part| text(rule, part));
            let mut name = parts.join(" ").trim_end().to_owned();
            if let Some(variables) = compact(rule).get("BindVars") {
                name = format!("{name} {variables}");
            }
            self.add(ObjectType::BindingRule, &name, text(rule, "ID"), without(rule, &["ID"]));
        }
    }

    fn add_policy(&mut self, policy: &Value) {
        let name = text(policy, "Name");
        let mut body = without(policy, &["ID"]);
        if let Some(rules) = rules::without_repetitions(text(policy, "Rules")) {
            body["Rules"] = rules.into();
            let why = "its rules repeat a setting; the copy has only the last one, which counts in Consul";
            self.omissions.push(SkippedItem::changed(ObjectType::Policy.describe(name), why));
        }
        self.add(ObjectType::Policy, name, text(policy, "ID"), body);
    }

    fn add_token(&mut self, token: &Value, now_ms: u64) {
        let expiry = expiry_ms(token);
        if expiry.is_some_and(|ms| ms <= now_ms) {
            return;
        }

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
            if let Some(ms) = expiry {
                body["ExpirationTime"] = rfc3339_millis(ms).into();
            }
            return self.add(ObjectType::Token, id, id, body);
        };
        self.omissions.push(omission);
    }

    /// A query without a name is the template for all names, or belongs to a session. No cluster
    /// accepts an id for a new query.
    fn add_query(&mut self, query: &Value) {
        let id = text(query, "ID");
        let name = text(query, "Name");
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

/// Makes links refer to names, because ids differ between clusters. Built-in policies are the
/// exception: they have fixed ids, and can be renamed. Sorts lists whose order has no meaning.
fn with_portable_links(mut body: Value) -> Value {
    let portable = |link: &Value| match text(link, "ID") {
        id if id.starts_with(RESERVED_PREFIX) => json!({"ID": id}),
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
    use crate::fields::list;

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
            listing.add_token(&token, 0);
            assert!(listing.objects.is_empty(), "{token}");
            assert_eq!(listing.omissions[0].is_error(), is_error, "{token}");
        }
    }

    #[test]
    fn token_keeps_its_ids_and_refers_to_policies_by_name() {
        let management = "00000000-0000-0000-0000-000000000001";
        let mut listing = ObjectListing::default();
        listing.add_token(
            &json!({"AccessorID": "a", "SecretID": "s", "Hash": "x",
            "ExpirationTime": "2030-01-01T02:00:00.123456789+02:00",
            "Policies": [{"ID": "7", "Name": "app"}, {"ID": management, "Name": "renamed"}]}),
            0,
        );
        let wanted = json!({"AccessorID": "a", "SecretID": "s",
            "ExpirationTime": "2030-01-01T00:00:00.123Z",
            "Policies": [{"ID": management}, {"Name": "app"}]});
        assert_eq!(listing.objects[&(ObjectType::Token, "a".to_owned())].body, wanted);
    }

    #[test]
    fn intentions_keep_their_metadata_and_lose_their_ids() {
        let meta = json!({"owner": "shop"});
        let entry = json!({"Kind": "service-intentions", "Name": "db",
            "Sources": [{"Name": "web", "LegacyID": "7", "LegacyMeta": meta}]});
        let records = ObjectRecords {
            config_entries: vec![entry],
            intentions: vec![json!({"SourceName": "web", "DestinationName": "pay", "Meta": meta})],
            ..ObjectRecords::default()
        };
        let listing = ObjectListing::new(&records, 0);
        assert_eq!(listing.objects.len(), 2);
        for entry in listing.objects.values() {
            let source = &entry.body["Sources"][0];
            assert_eq!((&source["LegacyMeta"], source.get("LegacyID")), (&meta, None));
        }
    }

    #[test]
    fn authority_has_only_the_settings_that_leave_its_root_alone() {
        let config =
            json!({"leaf_cert_ttl": "24h0m0s", "PrivateKeyType": "rsa", "Token": "secret"});
        let mut listing = ObjectListing::default();
        listing.add_authority(&json!({"Provider": "vault", "Config": config}));
        let wanted =
            json!({"LeafCertTTL": "24h", "IntermediateCertTTL": "8760h", "RootCertTTL": "87600h"});
        assert_eq!(listing.objects[&(ObjectType::Settings, AUTHORITY.to_owned())].body, wanted);
        let lines: Vec<String> = listing.omissions.iter().map(SkippedItem::line).collect();
        assert!(lines.iter().any(|line| line.contains("provider \"vault\"")), "{lines:?}");
    }

    #[test]
    fn expired_token_does_not_exist() {
        let token =
            json!({"AccessorID": "a", "SecretID": "s", "ExpirationTime": "1970-01-01T00:00:01Z"});
        for (now_ms, count) in [(999, 1), (1_000, 0)] {
            let mut listing = ObjectListing::default();
            listing.add_token(&token, now_ms);
            assert_eq!((listing.objects.len(), listing.omissions.len()), (count, 0));
        }
    }
}
