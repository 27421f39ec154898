//! Access keys, tokens and secret files.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use support::http::Answer;
use support::process::cli;

use super::*;
use crate::harness::{ACL, ROOT, ServerAndClient, admin, token};

/// The secret of an access key, as Apollo makes them.
const SECRET: &str = "df23df3f59884980844ff3dada30fa97";

/// Sends a request as a client of the app `shop` whose clock is this many milliseconds slow.
fn signed(client: &PortClient, path: &str, secret: &str, slow_ms: u64) -> Answer {
    let time = (rt::Clock::system().wall_ms() - slow_ms).to_string();
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
    let signature = BASE64_STANDARD.encode(hmac::sign(&key, format!("{time}\n{path}").as_bytes()));
    client
        .with("Timestamp", &time)
        .with("Authorization", &format!("Apollo shop:{signature}"))
        .get(path)
}

#[test]
fn the_token_limits_what_access_keys_and_the_open_api_reach() {
    let dir = tempfile::tempdir().expect("a directory");
    let master_key = dir.path().join("master-key");
    assert_eq!(cli(&["appconfig", "key", "create", &master_key.to_string_lossy()]).0, 0);
    let secrets = format!("appconfig {{ master_key_file = {master_key:?} }}\n");
    let mut pair = ServerAndClient::start(&format!("{PORTS}{secrets}{ACL}"));
    let (client, root) = (apollo(&pair.client), admin(&pair.server));
    let rules = r#"appconfig_prefix "shop/" { policy = "read" } appconfig_prefix "base/" { policy = "read" }"#;
    root.put("/v1/acl/policy", json!({"Name": "shop", "Rules": rules}).to_string());
    let key = json!({"Description": "access-key:shop", "Policies": [{"Name": "shop"}],
        "SecretID": "df23df3f-5988-4980-844f-f3dada30fa97"});
    root.put("/v1/acl/token", key.to_string());
    for file in [
        "shop/application.properties",
        "shop/password.properties?secret",
        "base/common.properties?public",
        "pay/cards.properties?public",
        "pay/application.properties",
    ] {
        root.put(&format!("file/{file}"), "a=1");
    }
    let path = "/configs/shop/default/application?ip=10.0.0.5&label=a%2Bb";
    assert_eq!(signed(&client, path, SECRET, 0).json()["configurations"], json!({"a": "1"}));
    assert_eq!(client.get(path).status, 401);
    assert_eq!(signed(&client, path, "wrong", 0).json()["message"], "Unauthorized");
    assert_eq!(signed(&client, path, SECRET, 61_000).json()["message"], "RequestTimeTooSkewed");
    // The agent has encoded the secret for another client.
    assert_eq!(
        values(&client.with("Authorization", ROOT), "shop/default/password"),
        json!({"a": "1"})
    );
    for (path, status) in [
        ("shop/default/common", 200),
        ("shop/default/none", 404),
        ("shop/default/cards", 403),
        ("shop/default/password", 403),
        ("pay/default/application", 403),
        ("pay/default/none", 403),
    ] {
        assert_eq!(
            signed(&client, &format!("/configs/{path}"), SECRET, 0).status,
            status,
            "{path}"
        );
    }
    let poll = signed(&client, &poll_path(&[("cards", -1), ("common", -1)]), SECRET, 0).json();
    assert_eq!(
        (poll.as_array().map(Vec::len), &poll[0]["namespaceName"]),
        (Some(1), &json!("common"))
    );

    let namespace = "/openapi/v1/envs/DEV/apps/shop/clusters/default/namespaces/application";
    let editor = r#"appconfig_prefix "shop/" { policy = "read" } appconfig_draft_prefix "shop/" { policy = "write" }"#;
    let (item, notes) = (r#"{"key": "b", "value": "2"}"#, r#"{"releaseTitle": "v"}"#);
    for (token, wanted) in [
        (String::new(), [401, 401]),
        ("unknown".to_owned(), [401, 401]),
        (token(&pair.server, rules), [403, 403]),
        (token(&pair.server, editor), [200, 403]),
        (ROOT.to_owned(), [400, 200]),
    ] {
        let send = |(path, body): (&str, &str)| {
            client
                .with("Authorization", &token)
                .send("POST", &format!("{namespace}/{path}"), body)
                .status
        };
        assert_eq!([("items", item), ("releases", notes)].map(send), wanted, "{token}");
    }

    eventually("the release", || {
        let values = signed(&client, path, SECRET, 0).json()["configurations"].clone();
        if values["b"] == "2" { Ok(()) } else { Err(values.to_string()) }
    });
    pair.server.kill();
    assert_eq!(signed(&client, path, SECRET, 0).json()["configurations"]["b"], "2");
    assert_ne!(signed(&client, path, "wrong", 0).status, 200);
}

#[test]
fn credentials_of_a_team_choose_its_namespace_for_apollo_and_spring() {
    let settings = r#"ports { apollo = 8080, spring_config = 8888 }
        apollo { team_namespaces = true }
        spring_config { team_namespaces = true }
        "#;
    let mut pair = ServerAndClient::start(&format!("{settings}{ACL}"));
    let root = admin(&pair.server);
    for namespace in ["default", "red", "blue"] {
        if namespace != "default" {
            root.put("/v1/namespace", json!({"Name": namespace}).to_string());
            let rules = format!(
                r#"namespace "{namespace}" {{ appconfig_prefix "" {{ policy = "read" }} }}"#
            );
            root.put("/v1/acl/policy", json!({"Name": namespace, "Rules": rules}).to_string());
        }
        root.put(
            &format!("file/shop/application.properties?ns={namespace}"),
            format!("team={namespace}"),
        );
    }
    let keys = ["red", "blue"].map(|team| {
        let key = json!({"Description": "access-key:shop", "Policies": [{"Name": team}]});
        (
            team,
            root.put("/v1/acl/token", key.to_string())["SecretID"]
                .as_str()
                .expect("a secret")
                .to_owned(),
        )
    });
    let user = json!({"Name": "app", "Password": "first", "Policies": [{"Name": "red"}]});
    root.put("/v1/acl/user", user.to_string());
    let (client, address) = (apollo(&pair.client), format!("{}:8888", pair.client.ip));
    let spring = |header: (&str, &str)| {
        let path = "/shop-dev.properties";
        let response =
            support::http::request(&address, "GET", path, &[header], b"", support::PATIENCE);
        response.expect("a response").text()
    };
    let path = "/configs/shop/default/application";
    for (team, secret) in &keys {
        assert_eq!(
            signed(&client, path, secret, 0).json()["configurations"],
            json!({"team": team})
        );
    }
    assert_eq!(
        values(&client.with("Authorization", ROOT), "shop/default/application")["team"],
        "default"
    );
    assert_eq!(spring(("X-Config-Token", ROOT)), "team: default");
    assert_eq!(
        spring(("Authorization", &format!("Basic {}", BASE64_STANDARD.encode("app:first")))),
        "team: red"
    );

    let expect_own_files = || {
        for (team, secret) in &keys {
            assert_eq!(spring(("X-Config-Token", secret)), format!("team: {team}"));
            assert_eq!(
                values(&client.with("Authorization", secret), "shop/default/application")["team"],
                *team
            );
        }
    };
    expect_own_files();
    pair.server.kill();
    expect_own_files();
}
