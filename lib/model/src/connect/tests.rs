//! Tests of decisions, of changes of single intentions, and of the settings of the authority.

use serde_json::{Value, json};

use super::*;
use crate::config_entry::ConfigEntry;

fn intentions(entries: &[Value]) -> Vec<Intention> {
    let stored = |entry| ConfigEntry::decode(entry).expect("decoded").checked().expect("valid");
    entries
        .iter()
        .flat_map(|it| Intention::of_entry(&stored(it).to_row().expect("a row")))
        .collect()
}

fn entry(name: &str, sources: Value) -> Value {
    json!({"Kind": "service-intentions", "Name": name, "Sources": sources})
}

#[test]
fn the_most_exact_intention_decides_and_rules_about_http_deny() {
    let http = json!([{"Action": "allow", "HTTP": {"PathPrefix": "/"}}]);
    let mut with_jwt = entry("login", json!([{"Name": "web", "Action": "allow"}]));
    with_jwt["JWT"] = json!({"Providers": [{"Name": "okta"}]});
    let all = intentions(&[
        entry("*", json!([{"Name": "*", "Action": "deny"}, {"Name": "admin", "Action": "allow"}])),
        entry("DB", json!([{"Name": "*", "Action": "deny"}, {"Name": "web", "Action": "allow"}])),
        entry("api", json!([{"Name": "web", "Permissions": http}])),
        entry("mail", json!([{"Name": "web", "Peer": "other", "Action": "allow"}])),
        with_jwt,
    ]);
    for (source, destination, is_allowed, precedence) in [
        ("web", "db", true, 9),
        ("Web", "db", false, 8),
        ("admin", "db", false, 8),
        ("admin", "api", true, 6),
        ("web", "api", false, 9),
        ("web", "login", false, 9),
        ("web", "mail", false, 5),
    ] {
        let decision = decide(&all, source, destination, !is_allowed);
        let found = (decision.is_allowed, decision.intention.map(Intention::precedence));
        assert_eq!(found, (is_allowed, Some(precedence)), "{source} => {destination}");
    }
    assert_eq!(
        decide(&all, "web", "api", true).to_string(),
        "Matched L7 intention: default/web => default/api (Precedence: 9, Permissions: 1)"
    );
    assert!(
        decide(&[], "web", "db", true).is_allowed && !decide(&[], "web", "db", false).is_allowed
    );

    // Proxies decide from the JSON, and must come to the same result.
    for intention in &all {
        let mut json = crate::api::json::Json::default();
        intention.write(&mut json);
        let parsed = serde_json::from_slice(&json.into_bytes()).expect("JSON");
        assert_eq!(Intention::from_json(&parsed).as_ref(), Some(intention));
    }
}

#[test]
fn a_change_of_one_intention_keeps_the_rest_of_its_entry() {
    let mut first = entry("db", json!([{"Name": "*", "Action": "deny", "LegacyID": "chosen"}]));
    first["Meta"] = json!({"owner": "shop"});
    let first = ConfigEntry::decode(&first).expect("decoded").checked().expect("valid");
    let new = Intention {
        id: "id".into(),
        source: "web".into(),
        destination: "db".into(),
        meta: json!({"a": "b"}),
        ..Intention::default()
    };
    let second = ConfigEntry::with_intention(Some(first.clone()), None, &new).expect("added");
    let listed = Intention::of_entry(&second.to_row().expect("a row"));
    assert_eq!((&listed[0], &*listed[1].id), (&new, ""));
    let twice = ConfigEntry::with_intention(Some(second.clone()), None, &new);
    assert!(twice.expect_err("a duplicate").0.contains("more than once"));
    assert_eq!(second.without_intention("web"), Ok(Some(first.clone())));
    assert_eq!(first.without_intention("*"), Ok(None));
}

#[test]
fn invalid_intentions_are_refused() {
    for (field, value, error) in [
        ("Action", json!("Allow"), "Action must be set"),
        ("Permissions", json!([{}]), "Action must be omitted"),
        ("SourceName", json!("w*"), "SourceName: wildcard"),
        ("DestinationName", json!(""), "DestinationName must be set"),
        ("SourceNS", json!("eng"), "SourceNS must be \"default\""),
        ("SourceNS", json!("*"), "SourceNS must be"),
        ("SourcePeer", json!("other"), "SourcePeer must be"),
        ("Meta", json!({"a": "b".repeat(513)}), "exceeds maximum length"),
    ] {
        let mut body = json!({"SourceName": "web", "DestinationName": "db", "Action": "allow"});
        body[field] = value;
        let found = Intention::from_request(&body).expect("decoded").and_then(|it| it.check());
        assert!(found.expect_err(error).contains(error), "{body}");
    }
}

#[test]
fn settings_of_the_authority_are_checked_and_come_back_without_the_key() {
    let parse = |config: &Value| {
        let fields = config.as_object().into_iter().flatten();
        CaConfig::parse(&fields.map(|(key, value)| (key.as_str(), value)).collect::<Vec<_>>())
    };
    let given = json!({"leaf_cert_ttl": "90m", "IntermediateCertTTL": 36_000_000_000_000_u64,
        "private_key_type": "rsa", "CSRMaxPerSecond": "0.5", "PrivateKey": "secret"});
    let config = parse(&given).expect("valid");
    let shown = json!({"IntermediateCertTTL": "10h", "LeafCertTTL": "1h30m0s",
        "RootCertTTL": "87600h", "PrivateKeyType": "rsa", "PrivateKeyBits": 2048, "CSRMaxPerSecond": 1});
    assert_eq!(config.settings.to_json(), shown);
    assert_eq!(parse(&shown).expect("valid").settings, config.settings);
    for (config, error) in [
        (json!({"LeafCertTTL": "1m"}), "greater or equal than 1h0m0s"),
        (json!({"LeafCertTTL": "-2h"}), "greater or equal than 1h0m0s"),
        (json!({"LeafCertTTL": "soon"}), "must be a duration"),
        (json!({"LeafCertTTL": "9000h"}), "less than 8760h"),
        (json!({"IntermediateCertTTL": "4h"}), "3 * LeafCertTTL (>=216h0m0s)"),
        (json!({"RootCertTTL": "100h"}), "not greater than intermediate"),
        (json!({"RootCert": "a"}), "must provide a private key"),
        (json!({"PrivateKeyBits": 224}), "EC key length"),
        (json!({"PrivateKeyType": "dsa"}), "either 'ec' or 'rsa'"),
        (json!({"PrivatKey": "secret"}), "did you mean \"PrivateKey\""),
    ] {
        let found = parse(&config).expect_err(error);
        assert!(found.contains(error) && !found.contains("secret"), "{found}");
    }
}
