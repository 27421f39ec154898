//! Encodes keys and sessions as JSON, and parses the body of `/v1/session/create`.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;

use super::input::{InputError, ObjectReader};
use super::json::Json;
use crate::id::Name;
use crate::row::{KvV1, SERF_HEALTH, SessionBehavior, SessionV1};
use crate::rpc::NewSession;
use crate::text::duration::GoDuration;

/// Default lock-delay: 15 s.
const LOCK_DELAY_NS: i64 = 15_000_000_000;

/// Writes a key with its value.
pub fn entry(json: &mut Json, row: &KvV1) {
    entry_with(json, row, false);
}

fn entry_with(json: &mut Json, row: &KvV1, exact_key: bool) {
    json.object(|fields| {
        fields.number("LockIndex", row.lock_index);
        fields.name("Key").bytes_as_text(&row.key);
        if exact_key && String::from_utf8_lossy(&row.key).contains(char::REPLACEMENT_CHARACTER) {
            fields.name("KeyBase64").base64_or_null(&row.key);
        }
        fields.number("Flags", row.flags);
        fields.name("Value").base64_or_null(&row.value);
        if let Some(session) = row.session {
            fields.name("Session").plain(session);
        }
        fields.namespace_field();
        fields.number("CreateIndex", row.create_index.0);
        fields.number("ModifyIndex", row.modify_index.0);
    });
}

/// Encodes a list of keys with their values, into a buffer that is large enough from the start.
pub fn entries(rows: &[Arc<KvV1>], namespace: &Name) -> Vec<u8> {
    entries_with(rows, namespace, false)
}

/// Like [`entries`]. With `exact_keys`, a key whose text contains U+FFFD is also written in base64,
/// because this character replaces all bytes that are not UTF-8.
pub fn entries_with(rows: &[Arc<KvV1>], namespace: &Name, exact_keys: bool) -> Vec<u8> {
    // The field names, punctuation and numbers of an entry take less than 160 bytes.
    let size = rows.iter().map(|row| row.key.len() + row.value.len() * 4 / 3 + 160).sum::<usize>();
    let mut json = Json::with_capacity(size + 2).in_namespace(namespace);
    json.array(rows, |json, row| entry_with(json, row, exact_keys));
    json.into_bytes()
}

/// Encodes a list of keys.
pub fn keys(list: &[Bytes]) -> Vec<u8> {
    Json::build(|json| json.array(list, |json, key| json.bytes_as_text(key)))
}

/// Writes a session.
pub fn session(json: &mut Json, row: &SessionV1) {
    json.object(|fields| {
        fields.name("ID").plain(row.id);
        fields.text("Name", &row.name);
        fields.text("Node", &row.node);
        fields.number("LockDelay", row.lock_delay_ns);
        let behavior = match row.behavior {
            SessionBehavior::Release => "release",
            SessionBehavior::Delete => "delete",
        };
        fields.text("Behavior", behavior);
        fields.text("TTL", &row.ttl);
        match &row.node_checks {
            Some(checks) => fields.name("NodeChecks").texts(checks),
            None => fields.name("NodeChecks").null(),
        }
        match &row.service_checks {
            Some(checks) => fields.name("ServiceChecks").array(checks, |json, check| {
                json.object(|fields| {
                    fields.text("ID", &check.id);
                    fields.text("Namespace", &check.namespace);
                });
            }),
            None => fields.name("ServiceChecks").null(),
        }
        if !row.checks.is_empty() {
            fields.name("Checks").texts(&row.checks);
        }
        fields.number("CreateIndex", row.create_index.0);
        fields.number("ModifyIndex", row.modify_index.0);
    });
}

/// Encodes a list of sessions.
pub fn sessions(rows: &[Arc<SessionV1>]) -> Vec<u8> {
    Json::build(|json| json.array(rows, |json, row| session(json, row)))
}

/// Parses the body of `/v1/session/create`. `body` is `None` if the request has no body. Unknown
/// fields are ignored. Without a `Node` field, the session belongs to `node`, the name of this
/// agent's node. An empty name in the body stays empty.
pub fn new_session(body: Option<&Value>, node: &str) -> Result<NewSession, InputError> {
    let mut object = ObjectReader::new(body.unwrap_or(&Value::Null), "SessionRequest")?;
    let given_node = object.text_option(&["Node"])?;
    let behavior = object.text(&["Behavior"])?;
    let lock_delay = lock_delay(object.take(&["LockDelay"]))?;
    // If the client sends `null` for a list, the list counts as given but empty. Responses then
    // contain `null` for this list.
    let node_checks = texts_or_null(&mut object, "NodeChecks")?;
    let checks = texts_or_null(&mut object, "Checks")?;
    let (checks, node_checks) = merge_checks(checks, node_checks);
    let own = |list: Vec<&str>| list.into_iter().map(Into::into).collect::<Vec<_>>();
    Ok(NewSession {
        name: object.text(&["Name"])?.into(),
        node: given_node.unwrap_or(node).into(),
        lock_delay_ns: u64::try_from(lock_delay).unwrap_or(0),
        behavior: if behavior.is_empty() { "release" } else { behavior }.into(),
        ttl: object.text(&["TTL"])?.into(),
        node_checks: node_checks.map(own),
        service_checks: service_checks(&mut object)?,
        checks: own(checks),
    })
}

/// Reads a list of strings. Returns `None` if the field is absent, and `Some(None)` if it is
/// `null`.
fn texts_or_null<'a>(
    object: &mut ObjectReader<'a>,
    name: &str,
) -> Result<Option<Option<Vec<&'a str>>>, InputError> {
    let given = object.has(name);
    let texts = object.texts(&[name])?;
    Ok(given.then_some(texts))
}

/// Returns the lists `Checks` and `NodeChecks` that a new session gets, in this order. As in
/// Consul, each list can depend on what the client has sent for the other one.
fn merge_checks<'a>(
    checks: Option<Option<Vec<&'a str>>>,
    node_checks: Option<Option<Vec<&'a str>>>,
) -> (Vec<&'a str>, Option<Vec<&'a str>>) {
    let default = || vec![SERF_HEALTH];
    let checks = checks.unwrap_or_else(|| Some(default())).unwrap_or_default();
    if checks.is_empty() {
        return (Vec::new(), Some(Vec::new()));
    }
    let sent_empty = matches!(&node_checks, Some(list) if list.as_ref().is_none_or(Vec::is_empty));
    let node_checks = node_checks.unwrap_or_else(|| Some(default()));
    let dropped = checks == [SERF_HEALTH] || sent_empty;
    (if dropped { Vec::new() } else { checks }, node_checks)
}

fn service_checks(object: &mut ObjectReader<'_>) -> Result<Option<Vec<(Name, Name)>>, InputError> {
    let Some(items) = object.list(&["ServiceChecks"])? else { return Ok(None) };
    let mut list = Vec::with_capacity(items.len());
    for item in items {
        let mut check = ObjectReader::new(item, "ServiceCheck")?;
        list.push((check.text(&["ID"])?.into(), check.text(&["Namespace"])?.into()));
    }
    Ok(Some(list))
}

/// Parses a lock-delay and returns nanoseconds. As in Consul, a result below 1,000 ns is multiplied
/// by a billion, because the client probably meant seconds. A value that is neither text nor number
/// means no delay.
fn lock_delay(value: Option<&Value>) -> Result<i64, InputError> {
    let Some(value) = value.filter(|value| !value.is_null()) else { return Ok(LOCK_DELAY_NS) };
    let GoDuration(ns) = super::input::duration(value)?.unwrap_or(GoDuration(0));
    Ok(if ns < 1_000 { ns.saturating_mul(1_000_000_000) } else { ns })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::id::{LogIndex, SessionId};
    use crate::row::ServiceCheckRefV1;

    #[test]
    fn empty_values_are_null_and_free_keys_have_no_session() {
        let mut row = KvV1 {
            key: Bytes::from_static(b"web/leader"),
            value: Bytes::from_static(b"hello"),
            flags: u64::MAX,
            lock_index: 1,
            session: Some(SessionId([0x11; 16])),
            version: 3,
            lease: None,
            create_index: LogIndex(31),
            modify_index: LogIndex(57),
        };
        let full = r#"[{"LockIndex":1,"Key":"web/leader","Flags":18446744073709551615,"Value":"aGVsbG8=","Session":"11111111-1111-1111-1111-111111111111","CreateIndex":31,"ModifyIndex":57}]"#;
        assert_eq!(entries(&[Arc::new(row.clone())], &"default".into()), full.as_bytes());
        row.value = Bytes::new();
        row.session = None;
        let bare = r#"[{"LockIndex":1,"Key":"web/leader","Flags":18446744073709551615,"Value":null,"CreateIndex":31,"ModifyIndex":57}]"#;
        let rows = [Arc::new(row)];
        assert_eq!(entries(&rows, &"default".into()), bare.as_bytes());
        let named = bare.replace("null,", r#"null,"Namespace":"dev","#);
        assert_eq!(entries(&rows, &"dev".into()), named.as_bytes());
        assert_eq!(entries(&[], &"dev".into()), b"[]");
    }

    #[test]
    fn sessions_keep_nil_and_empty_lists_apart() {
        let mut row = SessionV1 {
            name: "web-lock".into(),
            lock_delay_ns: 15_000_000_000,
            behavior: SessionBehavior::Release,
            ttl: "30s".into(),
            ttl_ms: 30_000,
            node_checks: Some(vec![]),
            service_checks: None,
            checks: vec![],
            create_index: LogIndex(41),
            modify_index: LogIndex(41),
            ..SessionV1::new(SessionId([0x22; 16]), "node-a".into())
        };
        let text = r#"[{"ID":"22222222-2222-2222-2222-222222222222","Name":"web-lock","Node":"node-a","LockDelay":15000000000,"Behavior":"release","TTL":"30s","NodeChecks":[],"ServiceChecks":null,"CreateIndex":41,"ModifyIndex":41}]"#;
        assert_eq!(String::from_utf8_lossy(&sessions(&[Arc::new(row.clone())])), text);
        row.node_checks = None;
        row.service_checks = Some(vec![ServiceCheckRefV1 { id: "c".into(), namespace: "".into() }]);
        row.checks = vec!["old".into()];
        let text = String::from_utf8(sessions(&[Arc::new(row)])).expect("UTF-8");
        assert!(text.contains(
            r#""NodeChecks":null,"ServiceChecks":[{"ID":"c","Namespace":""}],"Checks":["old"],"#
        ));
    }

    #[test]
    fn lock_delays_follow_gos_odd_rule() {
        for (given, ns) in [
            (json!({}), 15_000_000_000),
            (json!({"LockDelay": null}), 15_000_000_000),
            (json!({"lockdelay": 15}), 15_000_000_000),
            (json!({"LockDelay": "15s"}), 15_000_000_000),
            (json!({"LockDelay": 15_000_000_000_i64}), 15_000_000_000),
            (json!({"LockDelay": 0}), 0),
            (json!({"LockDelay": "500ns"}), 500_000_000_000),
            (json!({"LockDelay": "15000ms"}), 15_000_000_000),
            (json!({"LockDelay": -5}), 0),
            (json!({"LockDelay": []}), 0),
            (json!({"LockDelay": true}), 0),
        ] {
            let session = new_session(Some(&given), "n").expect("valid");
            assert_eq!(session.lock_delay_ns, ns, "{given}");
        }
        for (given, text) in [
            (json!({"LockDelay": "1d"}), "time: unknown unit \"d\" in duration \"1d\""),
            (
                json!({"Name": 5}),
                "json: cannot unmarshal number into Go struct field SessionRequest.Name of type \
                 string",
            ),
        ] {
            assert_eq!(new_session(Some(&given), "n").expect_err("bad").to_string(), text);
        }
    }

    #[test]
    fn the_two_lists_of_checks_are_merged() {
        let list = |texts: &[&str]| texts.iter().map(|t| (*t).into()).collect::<Vec<Name>>();
        for (given, checks, node_checks) in [
            (json!({}), list(&[]), list(&["serfHealth"])),
            (json!({"Checks": []}), list(&[]), list(&[])),
            (json!({"Checks": null}), list(&[]), list(&[])),
            (json!({"Checks": ["serfHealth"], "NodeChecks": ["a"]}), list(&[]), list(&["a"])),
            (json!({"NodeChecks": []}), list(&[]), list(&[])),
            (json!({"NodeChecks": ["a"]}), list(&[]), list(&["a"])),
            (json!({"Checks": ["b"], "NodeChecks": []}), list(&[]), list(&[])),
            (json!({"Checks": ["b"]}), list(&["b"]), list(&["serfHealth"])),
            (json!({"Checks": ["b"], "NodeChecks": ["a"]}), list(&["b"]), list(&["a"])),
            (json!({"Checks": null, "NodeChecks": null}), list(&[]), list(&[])),
        ] {
            let session = new_session(Some(&given), "n").expect("valid");
            assert_eq!(session.checks, checks, "{given}");
            assert_eq!(session.node_checks, Some(node_checks), "{given}");
        }
        for given in [json!({"NodeChecks": null}), json!({"Checks": ["b"], "NodeChecks": null})] {
            let session = new_session(Some(&given), "n").expect("valid");
            assert_eq!((session.checks, session.node_checks), (list(&[]), None), "{given}");
        }
    }

    #[test]
    fn an_empty_body_is_all_defaults() {
        let session = new_session(None, "own").expect("valid");
        assert_eq!(&*session.node, "own");
        assert_eq!((&*session.behavior, &*session.ttl, &*session.name), ("release", "", ""));
        assert_eq!(session.service_checks, None);
        let body = json!({"Node": "x", "Behavior": "delete", "TTL": "10s", "Unknown": 1,
            "ServiceChecks": [{"ID": "c"}]});
        let session = new_session(Some(&body), "own").expect("valid");
        assert_eq!((&*session.node, &*session.behavior, &*session.ttl), ("x", "delete", "10s"));
        assert_eq!(session.service_checks, Some(vec![("c".into(), "".into())]));
        for (body, node) in [(json!({"Node": null}), "own"), (json!({"Node": ""}), "")] {
            let session = new_session(Some(&body), "own").expect("valid");
            assert_eq!(&*session.node, node, "{body}");
        }
    }
}
