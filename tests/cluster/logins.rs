//! Tests logins at an OpenID Connect provider through several servers, and the configured token.

use std::time::Duration;

use serde_json::{Value, json};
use support::http::request;
use support::process::Cluster;
use support::provider::Provider;
use support::{Muster, Network, eventually};

/// Secret of a token with all permissions.
const ROOT: &str = "5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10";
const REDIRECT: &str = "https://muster.example/ui/oidc/callback";

/// Sends a request to a server. Returns the response if its status is 200.
fn ask(address: &str, method: &str, path: &str, body: &Value) -> Result<Value, String> {
    let (headers, body) = ([("X-Consul-Token", ROOT)], body.to_string());
    let limit = Duration::from_secs(75);
    let answer = request(address, method, path, &headers, body.as_bytes(), limit)?;
    if answer.status == 200 { Ok(answer.json()) } else { Err(answer.text()) }
}

/// A load balancer may send the two requests of a login to different servers.
#[test]
fn another_server_can_end_a_login() {
    let cluster = Cluster::start_as(3, Network::new(), |_, server| {
        let file = server.log.with_extension("json");
        let acl = json!({"enabled": true, "tokens": {"initial_management": ROOT}});
        std::fs::write(&file, json!({"acl": acl}).to_string()).expect("written");
        server.argument(&format!("-config-file={}", file.display()))
    });
    let provider = Provider::start(&cluster.network.ip(100));
    let addresses: Vec<String> = cluster.servers.iter().map(|server| server.address()).collect();
    let method = json!({"Name": "staff", "Type": "oidc", "Config": provider.settings(REDIRECT)});
    eventually("the auth method", || ask(&addresses[0], "PUT", "/v1/acl/auth-method", &method));
    let rule = json!({"AuthMethod": "staff", "BindType": "service", "BindName": "${value.team}"});
    ask(&addresses[0], "PUT", "/v1/acl/binding-rule", &rule).expect("a rule");

    for (i, address) in addresses.iter().enumerate() {
        let start = json!({"AuthMethod": "staff", "RedirectURI": REDIRECT});
        let page = ask(address, "POST", "/v1/acl/oidc/auth-url", &start).expect("a page");
        let back = provider.log_in(page["AuthURL"].as_str().expect("an address"));
        let value = |name: &str| {
            let found = back.query_pairs().find(|(key, _)| key == name);
            found.expect("a value").1.into_owned()
        };
        let callback =
            json!({"AuthMethod": "staff", "State": value("state"), "Code": value("code")});
        let other = &addresses[(i + 1) % 3];
        let token = ask(other, "POST", "/v1/acl/oidc/callback", &callback).expect("a token");
        assert_eq!(token["ServiceIdentities"], json!([{"ServiceName": "a"}]));
        let again = ask(address, "POST", "/v1/acl/oidc/callback", &callback);
        assert!(again.is_err_and(|why| why.contains("Expired or missing OAuth state.")));
    }
}

#[test]
fn a_deleted_management_token_stays_deleted_until_another_secret_is_configured() {
    const NEW: &str = "0c1d2e3f-0b7d-4c52-9a61-2d8e4f7b6a10";
    let settings = |secret: &str| {
        format!("-hcl=acl {{ enabled = true, tokens {{ initial_management = {secret:?} }} }}")
    };
    let dir = tempfile::tempdir().expect("a directory");
    let flags = ["-server", "-bootstrap", &settings(ROOT)];
    let mut server = Muster::member(dir.path(), &Network::new(), 1, "s1", &flags);
    let own_token =
        |server: &Muster, secret| server.get(&format!("/v1/acl/token/self?token={secret}"));

    server.wait_for_log("initial_management recorded");
    let token = own_token(&server, ROOT).json();
    let path = format!("/v1/acl/token/{}", token["AccessorID"].as_str().expect("an id"));
    // No token may delete itself.
    let copy = ask(&server.address(), "PUT", &format!("{path}/clone"), &json!({})).expect("a copy");
    let path = format!("{path}?token={}", copy["SecretID"].as_str().expect("a secret"));
    assert_eq!(server.http("DELETE", &path, "").status, 200);

    // This leader would create the token again, and the next one would keep it.
    server.kill();
    server.start();
    eventually("a write", || support::http(&server.address(), "PUT", "/v1/kv/a", b"")?.try_json());
    server.wait_for_node("s1");
    server.kill();
    server.replace_argument(&settings(ROOT), &settings(NEW));
    server.start();
    let path = format!("/v1/acl/token/self?token={NEW}");
    eventually("the new token", || support::http(&server.address(), "GET", &path, b"")?.try_json());
    assert_eq!(own_token(&server, ROOT).status, 403);
}
