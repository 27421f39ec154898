//! Parses definitions of prepared queries, and encodes definitions and results (Consul API docs,
//! /v1/query).

use std::sync::Arc;

use serde_json::Value;

use super::catalog::health_entry;
use super::catalog::name_map_or_null;
use super::input::{InputError, ObjectReader};
use super::json::{Json, ObjectWriter};
use super::registration::{names, refuse_partition};
use crate::id::{LogIndex, Name, QueryId};
use crate::query::QueryOutcome;
use crate::row::{
    PreparedQueryV1, QueryFailoverV1, QueryServiceV1, QueryTargetV1, QueryTemplateV1, SecretV1,
    TrafficRulesV1, UsableMinimumV1,
};
use crate::rpc::Meta;
use crate::traffic::remote::borrowed_from;

/// Reasons why a definition is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QueryDefinitionError {
    /// The body cannot be parsed (status 400).
    #[error("Request decode failed: {0}")]
    Decode(#[from] InputError),
    /// A field has a value that cannot be stored (status 500 in Consul).
    #[error("Invalid prepared query: {0}")]
    Invalid(String),
    /// The session cannot exist, because its id is not a UUID (status 500 in Consul).
    #[error("raft apply failed: invalid session {}", crate::text::duration::quote(.0))]
    Session(String),
}

/// Parses a definition. Returns the text of its id, which may be empty, and the query with its `id`
/// field unset. Checks only the types of the fields and the form of the session's id. The server
/// checks the rest.
/// `namespace` is that of the query, which can find no services of another one.
pub fn definition<'a>(
    body: &'a Value,
    namespace: &str,
) -> Result<(&'a str, PreparedQueryV1), QueryDefinitionError> {
    let mut object = ObjectReader::new(body, "PreparedQuery")?;
    let id = object.text(&["ID"])?;
    let name = object.text(&["Name"])?;
    let session = object.text(&["Session"])?;
    let token = object.text(&["Token"])?;
    let template = template(object.take(&["Template"]))?;
    let service = service(object.take(&["Service"]), namespace)?;
    let dns_ttl = match object.take(&["DNS"]) {
        None => "",
        Some(value) => {
            let mut dns = ObjectReader::new(value, "QueryDNSOptions")?;
            let ttl = dns.text(&["TTL"])?;
            dns.finish()?;
            ttl
        }
    };
    object.ignore(&["CreateIndex", "ModifyIndex"]);
    object.finish()?;
    let session = match session {
        "" => None,
        id => Some(id.parse().map_err(|_| QueryDefinitionError::Session(id.to_owned()))?),
    };
    let query = PreparedQueryV1 {
        id: QueryId([0; 16]),
        name: name.into(),
        session,
        token: SecretV1(token.into()),
        template,
        service,
        dns_ttl: dns_ttl.into(),
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    Ok((id, query))
}

fn template(value: Option<&Value>) -> Result<QueryTemplateV1, InputError> {
    let mut object = ObjectReader::new(value.unwrap_or(&Value::Null), "QueryTemplateOptions")?;
    let read = QueryTemplateV1 {
        kind: object.text(&["Type"])?.into(),
        regexp: object.text(&["Regexp"])?.into(),
        remove_empty_tags: object.bool(&["RemoveEmptyTags"])?,
    };
    object.finish()?;
    Ok(read)
}

fn service(value: Option<&Value>, namespace: &str) -> Result<QueryServiceV1, QueryDefinitionError> {
    let mut object = ObjectReader::new(value.unwrap_or(&Value::Null), "ServiceQuery")?;
    let group = object.text(&["SamenessGroup"])?;
    let read = QueryServiceV1 {
        service: object.text(&["Service"])?.into(),
        failover: failover(object.take(&["Failover"]), namespace)?,
        only_passing: object.bool(&["OnlyPassing"])?,
        ignore_check_ids: list(object.texts(&["IgnoreCheckIDs"])?),
        near: object.text(&["Near"])?.into(),
        tags: list(object.texts(&["Tags"])?),
        node_meta: names(object.text_map(&["NodeMeta"])?),
        service_meta: names(object.text_map(&["ServiceMeta"])?),
        connect: object.bool(&["Connect"])?,
        peer: object.text(&["Peer"])?.into(),
    };
    refuse_other_tenants(&mut object, namespace)?;
    object.finish()?;
    if !group.is_empty() {
        let text = "sameness-groups are an enterprise-only feature";
        return Err(QueryDefinitionError::Invalid(text.to_owned()));
    }
    Ok(read)
}

fn failover(
    value: Option<&Value>,
    namespace: &str,
) -> Result<QueryFailoverV1, QueryDefinitionError> {
    let mut object = ObjectReader::new(value.unwrap_or(&Value::Null), "QueryFailoverOptions")?;
    let nearest = object.int(&["NearestN"])?;
    let datacenters = list(object.texts(&["Datacenters"])?);
    let targets = object.list(&["Targets"])?;
    let minimum = minimum(object.float("MinHealthy")?, object.int(&["MinInstances"])?)?;
    object.finish()?;
    let nearest_n = u64::try_from(nearest).map_err(|_| {
        QueryDefinitionError::Invalid(format!("Bad NearestN '{nearest}', must be >= 0"))
    })?;
    let read = |value| target(value, namespace);
    let targets = targets.map(|targets| targets.iter().map(read).collect()).transpose()?;
    Ok(QueryFailoverV1 { nearest_n, datacenters, targets }.with_minimum(minimum))
}

fn minimum(share: f64, count: i64) -> Result<UsableMinimumV1, QueryDefinitionError> {
    if !(0.0..=1.0).contains(&share) {
        let text = format!("Bad MinHealthy '{share}', must be from 0 to 1");
        return Err(QueryDefinitionError::Invalid(text));
    }
    let count = u32::try_from(count).map_err(|_| {
        let text = format!("Bad MinInstances '{count}', must be from 0 to {}", u32::MAX);
        QueryDefinitionError::Invalid(text)
    })?;
    Ok(UsableMinimumV1 { share: (share * f64::from(TrafficRulesV1::WHOLE)).round() as u32, count })
}

fn target(value: &Value, namespace: &str) -> Result<QueryTargetV1, InputError> {
    let mut object = ObjectReader::new(value, "QueryFailoverTarget")?;
    let read = QueryTargetV1 {
        peer: object.text(&["Peer"])?.into(),
        datacenter: object.text(&["Datacenter"])?.into(),
    };
    refuse_other_tenants(&mut object, namespace)?;
    object.finish()?;
    Ok(read)
}

fn refuse_other_tenants(
    object: &mut ObjectReader<'_, Value>,
    namespace: &str,
) -> Result<(), InputError> {
    let named = object.text(&["Namespace"])?;
    if !named.is_empty() && !named.eq_ignore_ascii_case(namespace) {
        return Err(InputError::Syntax(format!(
            "the field \"Namespace\" must be empty or \"{namespace}\": a prepared query finds only \
             the services of its own namespace"
        )));
    }
    refuse_partition(object)
}

fn list(texts: Option<Vec<&str>>) -> Option<Vec<Name>> {
    Some(texts?.into_iter().map(Into::into).collect())
}

/// Encodes a list of definitions.
pub fn definitions(rows: &[Arc<PreparedQueryV1>]) -> Vec<u8> {
    let mut json = Json::with_capacity(2 + rows.len() * 600);
    json.array(rows, |json, row| query(json, row));
    json.into_bytes()
}

/// Encodes the response to `/explain`: the definition, rendered if it is a template.
pub fn explanation(row: &PreparedQueryV1, meta: &Meta) -> Vec<u8> {
    Json::build_object(|fields| {
        query(fields.name("Query"), row);
        query_meta(fields, meta);
    })
}

/// Encodes the response to `/execute`.
pub fn outcome(outcome: &QueryOutcome, meta: &Meta) -> Vec<u8> {
    let mut json = Json::with_capacity(400 + outcome.instances.len() * 1_600);
    json.object(|fields| {
        fields.text("Service", &outcome.service);
        fields.name("Nodes").array(&outcome.instances, |json, instance| {
            health_entry(json, instance, borrowed_from(instance).unwrap_or(&outcome.datacenter));
        });
        dns(fields, &outcome.dns_ttl);
        fields.text("Datacenter", &outcome.datacenter);
        fields.text("PeerName", &outcome.peer);
        fields.number("Failovers", outcome.failovers);
        query_meta(fields, meta);
    });
    json.into_bytes()
}

fn query(json: &mut Json, row: &PreparedQueryV1) {
    json.object(|fields| {
        fields.name("ID").plain(row.id);
        fields.text("Name", &row.name);
        match row.session {
            Some(session) => fields.name("Session").plain(session),
            None => fields.text("Session", ""),
        }
        fields.text("Token", &row.token.0);
        fields.name("Template").object(|fields| {
            fields.text("Type", &row.template.kind);
            fields.text("Regexp", &row.template.regexp);
            fields.bool("RemoveEmptyTags", row.template.remove_empty_tags);
        });
        fields.name("Service").object(|fields| service_fields(fields, &row.service));
        dns(fields, &row.dns_ttl);
        fields.number("CreateIndex", row.create_index.0);
        fields.number("ModifyIndex", row.modify_index.0);
    });
}

fn service_fields(fields: &mut ObjectWriter<'_>, service: &QueryServiceV1) {
    fields.text("Service", &service.service);
    fields.text("SamenessGroup", "");
    fields.name("Failover").object(|fields| {
        let failover = &service.failover;
        fields.number("NearestN", failover.nearest_n);
        texts_or_null(fields.name("Datacenters"), failover.datacenters.as_deref());
        match failover.places() {
            None => fields.name("Targets").null(),
            Some(targets) => fields.name("Targets").array(targets, |json, target| {
                json.object(|fields| {
                    fields.text("Peer", &target.peer);
                    fields.text("Datacenter", &target.datacenter);
                });
            }),
        }
        if failover.has_minimum() {
            let UsableMinimumV1 { share, count } = failover.minimum();
            fields.name("MinHealthy").float(f64::from(share) / f64::from(TrafficRulesV1::WHOLE));
            fields.number("MinInstances", count);
        }
    });
    fields.bool("OnlyPassing", service.only_passing);
    texts_or_null(fields.name("IgnoreCheckIDs"), service.ignore_check_ids.as_deref());
    fields.text("Near", &service.near);
    texts_or_null(fields.name("Tags"), service.tags.as_deref());
    name_map_or_null(fields.name("NodeMeta"), service.node_meta.as_ref());
    name_map_or_null(fields.name("ServiceMeta"), service.service_meta.as_ref());
    fields.bool("Connect", service.connect);
    fields.text("Peer", &service.peer);
}

fn dns(fields: &mut ObjectWriter<'_>, ttl: &str) {
    fields.name("DNS").object(|fields| fields.text("TTL", ttl));
}

fn texts_or_null(json: &mut Json, texts: Option<&[Name]>) {
    match texts {
        Some(texts) => json.texts(texts),
        None => json.null(),
    }
}

/// Writes the metadata of the reply, such as its index. Consul repeats this metadata in the body of
/// some responses.
fn query_meta(fields: &mut ObjectWriter<'_>, meta: &Meta) {
    fields.number("Index", meta.index.0.max(1));
    // Go encodes durations in nanoseconds.
    fields.number("LastContact", i128::from(meta.last_contact_ms) * 1_000_000);
    fields.bool("KnownLeader", meta.known_leader);
    fields.text("ConsistencyLevel", meta.consistency.label());
    fields.bool("NotModified", false);
    fields.number("Backend", 0);
    fields.bool("ResultsFilteredByACLs", meta.filtered);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::input::first_value;

    /// A definition with every field.
    fn full() -> Value {
        json!({
            "ID": "00000000-0000-0000-0000-000000000000", "Name": "geo-db",
            "Session": "8f246b77-f3e1-ff88-5b48-8ec93abf3e05", "Token": "secret",
            "Template": {"Type": "name_prefix_match", "Regexp": "^a(.*)$", "RemoveEmptyTags": true},
            "Service": {
                "Service": "mysql-${match(1)}", "SamenessGroup": "",
                "Failover": {"NearestN": 3, "Datacenters": ["dc2"],
                    "Targets": [{"Peer": "p", "Datacenter": ""}]},
                "OnlyPassing": true, "IgnoreCheckIDs": ["c"], "Near": "_agent", "Tags": ["a", "!b"],
                "NodeMeta": {"k": "v"}, "ServiceMeta": {"x": "<y>"}, "Connect": true, "Peer": "p"},
            "DNS": {"TTL": "10s"}, "CreateIndex": 0, "ModifyIndex": 0})
    }

    #[test]
    fn a_definition_comes_back_as_it_was_sent() {
        // In this definition, every field that can be `null` is `null`. The response must also
        // contain `null` there.
        let empty = json!({
            "ID": "00000000-0000-0000-0000-000000000000", "Name": "", "Session": "", "Token": "",
            "Template": {"Type": "", "Regexp": "", "RemoveEmptyTags": false},
            "Service": {
                "Service": "", "SamenessGroup": "",
                "Failover": {"NearestN": 0, "Datacenters": null, "Targets": null},
                "OnlyPassing": false, "IgnoreCheckIDs": null, "Near": "", "Tags": null,
                "NodeMeta": null, "ServiceMeta": null, "Connect": false, "Peer": ""},
            "DNS": {"TTL": ""}, "CreateIndex": 0, "ModifyIndex": 0});
        for sent in [full(), empty.clone()] {
            let (id, row) = definition(&sent, "default").expect("valid");
            assert_eq!(id, "00000000-0000-0000-0000-000000000000");
            let shown = first_value(&definitions(&[row.into()])).expect("JSON");
            assert_eq!(shown, json!([sent]));
        }
        // Go's client also sends the empty fields of Consul's enterprise edition.
        let target = json!({"Peer": "", "Datacenter": "dc2", "Partition": "", "Namespace": ""});
        let sent = json!({"Service": {"Namespace": "", "Partition": "",
            "Failover": {"Targets": [target]}}});
        let (_, row) = definition(&sent, "default").expect("valid");
        let targets = row.service.failover.targets.unwrap_or_default();
        assert_eq!(targets, [QueryTargetV1 { datacenter: "dc2".into(), ..Default::default() }]);
        let nothing = json!({});
        let (id, row) = definition(&nothing, "default").expect("valid");
        assert_eq!((id, first_value(&definitions(&[row.into()]))), ("", Ok(json!([empty]))));
        assert_eq!(definitions(&[]), b"[]");
    }

    #[test]
    fn wrong_definitions_are_refused_in_consuls_words() {
        for (body, text) in [
            (json!({"Nam": "x"}), "Request decode failed: json: unknown field \"Nam\""),
            (
                json!({"Service": {"OnlyPasing": true}}),
                "Request decode failed: json: unknown field \"OnlyPasing\"",
            ),
            (
                json!({"Template": {"Regex": "x"}}),
                "Request decode failed: json: unknown field \"Regex\"",
            ),
            (json!({"DNS": {"Ttl_": "x"}}), "Request decode failed: json: unknown field \"Ttl_\""),
            (
                json!({"Service": {"Failover": {"Nearest": 1}}}),
                "Request decode failed: json: unknown field \"Nearest\"",
            ),
            (
                json!({"Service": {"Failover": {"Targets": [{"DC": "x"}]}}}),
                "Request decode failed: json: unknown field \"DC\"",
            ),
            (
                json!({"Service": {"Tags": "x"}}),
                "Request decode failed: json: cannot unmarshal string into Go struct field \
                 ServiceQuery.Tags of type []string",
            ),
            (
                json!({"Service": {"Failover": {"NearestN": -1}}}),
                "Invalid prepared query: Bad NearestN '-1', must be >= 0",
            ),
            (
                json!({"Service": {"SamenessGroup": "x"}}),
                "Invalid prepared query: sameness-groups are an enterprise-only feature",
            ),
            (json!({"Session": "x"}), "raft apply failed: invalid session \"x\""),
        ] {
            assert_eq!(definition(&body, "default").expect_err("wrong").to_string(), text);
        }
    }

    #[test]
    fn results_have_their_fields_at_the_top() {
        let meta = Meta {
            index: LogIndex::ZERO,
            known_leader: true,
            last_contact_ms: 2,
            consistency: crate::rpc::Consistency::Stale,
            filtered: false,
        };
        let found = QueryOutcome {
            service: "web".into(),
            instances: Vec::new(),
            dns_ttl: "10s".into(),
            datacenter: "dc2".into(),
            peer: "".into(),
            failovers: 1,
            protected: false,
        };
        let about = r#""Index":1,"LastContact":2000000,"KnownLeader":true,"ConsistencyLevel":"stale","NotModified":false,"Backend":0,"ResultsFilteredByACLs":false}"#;
        let text = format!(
            r#"{{"Service":"web","Nodes":[],"DNS":{{"TTL":"10s"}},"Datacenter":"dc2","PeerName":"","Failovers":1,{about}"#
        );
        assert_eq!(String::from_utf8_lossy(&outcome(&found, &meta)), text);
        let (_, row) = definition(&full(), "default").expect("valid");
        let explained = String::from_utf8(explanation(&row, &meta)).expect("text");
        assert!(explained.starts_with(r#"{"Query":{"ID":"#), "{explained}");
        assert!(explained.ends_with(about), "{explained}");
    }
}
