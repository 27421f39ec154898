//! Logins, signatures and permissions.

use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;
use support::eventually;
use support::process::cli;

use super::client::{HttpClient, JavaClient, PORT, escaped, hosts, instance};
use crate::harness::{ACL, DevAgent, ROOT, ServerAndClient, admin, token};

const RULES: &str = r#"
service "web" { policy = "write" }
appconfig_prefix "shop/app" { policy = "write" }
namespace "dev" { service "web" { policy = "write" } }
"#;

#[test]
fn a_namespace_is_not_deleted_for_a_token_that_cannot_see_its_data() {
    let agent = DevAgent::start(&format!("{PORT}\n{ACL}"));
    admin(&agent).put("/v1/namespace", r#"{"Name": "dev"}"#);
    admin(&agent).put("/v1/kv/hidden?ns=dev", "1");
    let operator =
        token(&agent, r#"operator = "write" namespace "dev" { key "other" { policy = "read" } }"#);
    let delete = |secret: &str| {
        let line = format!("DELETE /v1/console/namespaces?namespaceId=dev&accessToken={secret}");
        HttpClient::of(&agent).send(&line).status
    };
    assert_eq!((delete(&operator), delete(ROOT)), (403, 400));
}

#[test]
fn a_login_gives_the_permissions_of_the_user() {
    let agent = DevAgent::start(&format!("{PORT}\n{ACL}"));
    let (http, mut client) = (HttpClient::of(&agent), JavaClient::of(&agent));
    admin(&agent).put("/v1/acl/policy", json!({"Name": "shop", "Rules": RULES}).to_string());
    let user = json!({"Name": "ann", "Password": "correct horse", "Policies": [{"Name": "shop"}]});
    admin(&agent).put("/v1/acl/user", user.to_string());
    assert_eq!(client.try_register("web", instance("10.0.0.1")), 403);
    assert_eq!(client.subscribe("web", "")["errorCode"], 403);
    assert_eq!(client.query("app.yml")["errorCode"], 403);
    assert_eq!(client.listen(&[("app.yml", "")])["errorCode"], 403);
    assert_eq!(
        http.send("PUT /v1/ns/instance/beat?serviceName=web&ip=10.0.0.1&port=80").status,
        403
    );

    let login = "POST /v1/auth/users/login?username=ann";
    let wrong = http.send_form(login, "password=wrong");
    assert_eq!((wrong.status, wrong.text().as_str()), (403, "unknown user!"));
    let session = http.send_form(login, "password=correct+horse").json();
    assert!(session["tokenTtl"].as_u64().is_some_and(|seconds| seconds <= 30));
    let access_token = session["accessToken"].as_str().expect("a token");
    client.set_header("accessToken", access_token);
    // Setting the same password again ends no login.
    admin(&agent).put("/v1/acl/user/ann", user.to_string());
    client.register("web", "10.0.0.1");
    assert_eq!(client.try_register("db", instance("10.0.0.1")), 403);
    assert_eq!(client.publish("other.yml", "a", json!({}))["errorCode"], 403);
    // A file that the client may not read does not hold up the others.
    assert_eq!(client.listen(&[("other.yml", ""), ("app.yml", "")])["errorCode"], 0);
    assert_eq!(client.publish("app.yml", "a", json!({}))["errorCode"], 0);
    assert_eq!(client.push("ConfigChangeNotifyRequest")["dataId"], "app.yml");

    // Only an operator can create a namespace.
    assert_eq!(client.try_register("dev/web", instance("10.0.0.2")), 403);
    let create = format!("POST /v1/console/namespaces?customNamespaceId=dev&accessToken={ROOT}");
    assert_eq!(http.text(&create), "true");
    client.register("dev/web", "10.0.0.2");

    let list = "GET /v1/ns/instance/list?serviceName=web";
    assert_eq!(http.send(list).status, 403);
    for credentials in
        [format!("accessToken={access_token}"), "username=ann&password=correct+horse".into()]
    {
        assert_eq!(hosts(&http.json(&format!("{list}&{credentials}"))), "10.0.0.1");
    }

    // A client whose token has ended must log in again.
    assert_eq!(admin(&agent).send("DELETE", "/v1/acl/user/ann", "").status, 200);
    client.wait_for_end();
}

#[test]
fn signatures_are_made_with_the_secret_of_a_token() {
    let agent = DevAgent::start(&format!("{PORT}\n{ACL}"));
    let secret = token(&agent, RULES);
    let own = admin(&agent).send("GET", "/v1/acl/tokens", "").json();
    let own = own.as_array().expect("a list").iter().find(|token| token["SecretID"] == *secret);
    let accessor = own.and_then(|token| token["AccessorID"].as_str()).expect("an accessor");
    let sign = |text: &str| {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
        BASE64_STANDARD.encode(hmac::sign(&key, text.as_bytes()))
    };
    #[expect(clippy::disallowed_methods, reason = "signatures contain the real time")]
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis();

    let mut client = JavaClient::of(&agent);
    client.set_header("Spas-AccessKey", accessor);
    client.set_header("Timestamp", &now.to_string());
    client.set_header("Spas-Signature", &sign(&format!("public+shop+{now}")));
    assert_eq!(client.publish("public/app.yml", "a", json!({}))["errorCode"], 0);
    assert_eq!(client.query("dev/app.yml")["errorCode"], 403);
    client.set_header("Spas-Signature", &sign(&now.to_string()));
    assert_eq!(client.listen(&[("app.yml", "")])["changedConfigs"][0]["dataId"], "app.yml");

    // Java's client 1.4 does not sign the tenant of a poll, and other clients do.
    for version in ["1.4.8", "other", "Nacos-Go-Client:v1.0.1"] {
        let poll = |signed: &str| {
            let http = HttpClient::of(&agent).with("Client-Version", version);
            let http = http.with("Spas-AccessKey", accessor).with("Timestamp", &now.to_string());
            let http = http.with("Spas-Signature", &sign(&format!("{signed}{now}")));
            let form = "tenant=public&Listening-Configs=app.yml%02shop%02%02public%01";
            http.send_form("POST /v1/cs/configs/listener", form).status
        };
        // Go's client also signs an empty group.
        let own = if version.contains("Go") { "public++" } else { "" };
        assert_eq!([own, "public+", "dev+", "dev++"].map(poll), [200, 200, 403, 403], "{version}");
    }

    let register = |signed: &str, data: &str| {
        let signature = format!("ak={accessor}&data={data}&signature={}", escaped(&sign(signed)));
        let line = format!("POST /v1/ns/instance?serviceName=web&ip=10.0.0.1&port=80&{signature}");
        HttpClient::of(&agent).send(&line).status
    };
    let (current, old) =
        (format!("{now}@@DEFAULT_GROUP@@web"), format!("{}@@web", now - 3_600_000));
    assert_eq!(
        [register(&old, &current), register(&old, &old), register(&current, &current)],
        [403, 403, 200]
    );
    let of_go = format!("{current}@@DEFAULT_GROUP");
    assert_eq!(register(&of_go, &of_go), 200);
}

#[test]
fn probes_need_no_login() {
    let agent = DevAgent::start(&format!("{PORT}\n{ACL}"));
    let http = HttpClient::of(&agent).with("accessToken", "unknown");
    for path in [
        "/",
        "/actuator/health",
        "/v1/cs/health",
        "/v2/core/cluster/node/self/health",
        "/v3/admin/core/state/liveness",
        "/v3/admin/core/state/readiness",
    ] {
        assert_eq!(http.send(&format!("GET {path}")).status, 200, "{path}");
    }
}

#[test]
fn a_search_leaves_out_the_secrets_that_the_token_may_not_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let key = dir.path().join("master-key");
    assert_eq!(cli(&["appconfig", "key", "create", &key.to_string_lossy()]).0, 0);
    let agent =
        DevAgent::start(&format!("{PORT}\n{ACL}\nappconfig {{ master_key_file = {key:?} }}"));
    admin(&agent).put("file/shop/app.txt", "plain");
    admin(&agent).put("file/shop/app-password.txt?secret", "hidden");
    let found = |secret: &str| {
        let search = "GET /v1/cs/configs?search=blur&dataId=&group=&pageNo=1&pageSize=5";
        let page = HttpClient::of(&agent).json(&format!("{search}&accessToken={secret}"));
        page["pageItems"].as_array().expect("a list").len()
    };
    assert_eq!((found(ROOT), found(&token(&agent, RULES))), (2, 1));
}

#[test]
fn a_swapped_login_is_counted_for_its_agent_and_logged_without_the_secret() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("audit.log");
    let audit = format!(r#"audit {{ enabled = true, sink "file" {{ path = {log:?} }} }}"#);
    let pair = ServerAndClient::start(&format!("{PORT}\n{ACL}\n{audit}"));
    let (http, login) = (HttpClient::of(&pair.client), format!("username={ROOT}&password=any"));
    let line = eventually("a login with the address of the agent", || {
        assert_ne!(http.send_form("POST /v1/auth/login", &login).status, 200);
        let text = std::fs::read_to_string(&log).unwrap_or_default();
        let mut logins = text.lines().filter(|line| line.contains("acl.login"));
        logins.find(|line| line.contains(&pair.client.ip)).map(str::to_owned).ok_or(text.clone())
    });
    assert!(line.contains("user:<hidden>") && !line.contains(ROOT), "{line}");
}

#[test]
fn public_is_the_home_of_a_token_without_rights_in_the_namespace_of_the_port() {
    let agent = DevAgent::start(&format!("{PORT}\n{ACL}"));
    admin(&agent).put("/v1/namespace", r#"{"Name": "dev"}"#);
    admin(&agent).put("file/shop/app.yml", "in: default");
    admin(&agent).put("file/shop/app.yml?ns=dev", "in: dev");
    let team = r#"namespace "dev" {
        home = true
        service "web" { policy = "write" }
        appconfig_prefix "" { policy = "read" }
    }"#;

    for (rules, namespace) in [(team.to_owned(), "dev"), (format!("{RULES}{team}"), "default")] {
        let (secret, mut client) = (token(&agent, &rules), JavaClient::of(&agent));
        client.set_header("accessToken", &secret);
        assert_eq!(client.query("app.yml")["content"], format!("in: {namespace}"));
        let read = format!(
            "GET /v1/cs/configs?group=shop&dataId=app.yml&tenant=public&accessToken={secret}"
        );
        assert_eq!(HttpClient::of(&agent).text(&read), format!("in: {namespace}"));

        client.register("web", "10.0.0.1");
        assert!(
            admin(&agent)
                .get(&format!("/v1/catalog/service/web?ns={namespace}"))
                .text()
                .contains("10.0.0.1")
        );
        client.listen(&[("app.yml", "")]);
        admin(&agent).subscribers(&format!("shop/app.yml?ns={namespace}"), 1);
    }
}
