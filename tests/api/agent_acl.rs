//! Access control of the agent's own endpoints, and the tokens that the agent uses itself.

use std::path::Path;

use serde_json::{Value, json};
use support::dns::short;
use support::http::Answer;
use support::{Muster, Network, PATIENCE, eventually, http};

/// Token with all permissions.
const ROOT: &str = "11111111-1111-1111-1111-111111111111";
/// Token that may read everything about nodes, services and agents.
const READER: &str = "22222222-2222-2222-2222-222222222222";
/// Token that may read and change everything about nodes, services and agents.
const WRITER: &str = "33333333-3333-3333-3333-333333333333";
/// Token that may only register the service `web`.
const WEB: &str = "44444444-4444-4444-4444-444444444444";
/// Token that does not exist.
const UNKNOWN: &str = "55555555-5555-5555-5555-555555555555";

/// Writes a configuration file with these settings in the block `acl`. Returns the argument with
/// which an agent reads it.
fn settings(dir: &Path, name: &str, mut acl: Value) -> String {
    acl["enabled"] = json!(true);
    acl["default_policy"] = json!("deny");
    let file = dir.join(name);
    std::fs::write(&file, json!({ "acl": acl }).to_string()).expect("written");
    format!("-config-file={}", file.display())
}

/// Sends a request with a token. An empty token is not sent.
#[track_caller]
fn send(agent: &Muster, method: &str, path: &str, token: &str, body: &str) -> Answer {
    let separator = if path.contains('?') { '&' } else { '?' };
    let path = match token {
        "" => path.to_owned(),
        token => format!("{path}{separator}token={token}"),
    };
    agent.http(method, &path, body)
}

/// Starts a server with ACLs and creates the tokens above.
fn server(dir: &Path, network: &Network) -> Muster {
    let acl = json!({"tokens": {"initial_management": ROOT, "agent": ROOT}});
    let file = settings(dir, "server.json", acl);
    let server = Muster::member(dir, network, 1, "s1", &["-server", "-bootstrap", &file]);
    server.wait_for_leader();
    eventually("the first token", || {
        let answer = send(&server, "GET", "/v1/acl/token/self", ROOT, "");
        if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
    });
    let all = |level: &str| {
        let rules = ["agent", "node", "service", "event"]
            .map(|rule| format!("{rule}_prefix \"\" {{ policy = \"{level}\" }}\n"));
        format!("{}operator = \"{level}\"", rules.concat())
    };
    let web = "service \"web\" { policy = \"write\" }\nnode_prefix \"\" { policy = \"read\" }";
    for (name, secret, rules) in [
        ("reader", READER, all("read")),
        ("writer", WRITER, all("write")),
        ("web", WEB, web.into()),
    ] {
        let policy = json!({"Name": name, "Rules": rules}).to_string();
        let made = send(&server, "PUT", "/v1/acl/policy", ROOT, &policy);
        assert_eq!(made.status, 200, "{}", made.text());
        let token = json!({"SecretID": secret, "Policies": [{"Name": name}]}).to_string();
        let made = send(&server, "PUT", "/v1/acl/token", ROOT, &token);
        assert_eq!(made.status, 200, "{}", made.text());
    }
    server
}

#[test]
fn every_endpoint_of_the_agent_needs_its_permission() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = server(dir.path(), &Network::new());
    let web = r#"{"Name": "web", "Port": 80}"#;
    let mem = r#"{"Name": "mem", "TTL": "1h"}"#;
    let over = r#"{"Name": "other", "ID": "web"}"#;
    // Each row depends on the changes that the writer's requests made in the rows above it.
    for (method, path, body, [none, reader, writer]) in [
        ("GET", "/v1/agent/version", "", [200, 200, 200]),
        ("GET", "/v1/agent/self", "", [403, 200, 200]),
        ("GET", "/v1/agent/metrics", "", [403, 200, 200]),
        ("GET", "/v1/agent/host", "", [403, 200, 200]),
        ("GET", "/v1/agent/members", "", [200, 200, 200]),
        ("GET", "/v1/agent/services", "", [200, 200, 200]),
        ("GET", "/v1/agent/checks", "", [200, 200, 200]),
        ("PUT", "/v1/agent/service/register", web, [403, 403, 200]),
        ("PUT", "/v1/agent/service/register", over, [403, 403, 200]),
        ("PUT", "/v1/agent/service/register", web, [403, 403, 200]),
        ("GET", "/v1/agent/service/web", "", [403, 200, 200]),
        ("GET", "/v1/agent/health/service/id/web", "", [403, 200, 200]),
        ("GET", "/v1/agent/health/service/name/web", "", [403, 200, 200]),
        ("GET", "/v1/agent/health/service/name/none", "", [403, 404, 404]),
        ("PUT", "/v1/agent/service/maintenance/web?enable=true", "", [403, 403, 200]),
        ("PUT", "/v1/agent/service/maintenance/web?enable=false", "", [403, 403, 200]),
        ("PUT", "/v1/agent/check/register", mem, [403, 403, 200]),
        ("PUT", "/v1/agent/check/pass/mem", "", [403, 403, 200]),
        ("PUT", "/v1/agent/check/warn/mem", "", [403, 403, 200]),
        ("PUT", "/v1/agent/check/fail/mem", "", [403, 403, 200]),
        ("PUT", "/v1/agent/check/update/mem", r#"{"Status": "passing"}"#, [403, 403, 200]),
        ("PUT", "/v1/agent/check/deregister/mem", "", [403, 403, 200]),
        ("PUT", "/v1/agent/service/deregister/web", "", [403, 403, 200]),
        ("PUT", "/v1/agent/maintenance?enable=true", "", [403, 403, 200]),
        ("PUT", "/v1/agent/maintenance?enable=false", "", [403, 403, 200]),
        ("PUT", "/v1/agent/reload", "", [403, 403, 200]),
        ("PUT", "/v1/agent/force-leave/nobody", "", [403, 403, 500]),
        ("PUT", "/v1/agent/token/replication", r#"{"Token": ""}"#, [403, 403, 200]),
        ("PUT", "/v1/agent/token/bogus", r#"{"Token": ""}"#, [403, 403, 404]),
        ("PUT", "/v1/event/fire/deploy", "", [403, 403, 200]),
        ("GET", "/v1/event/list", "", [200, 200, 200]),
    ] {
        for (token, status) in [("", none), (READER, reader), (WRITER, writer)] {
            let answer = send(&server, method, path, token, body);
            assert_eq!(answer.status, status, "{method} {path} {token}: {}", answer.text());
        }
        if path != "/v1/agent/version" {
            let answer = send(&server, method, path, UNKNOWN, body);
            assert_eq!((answer.status, &*answer.text()), (403, "ACL not found"), "{path}");
        }
    }
    let refused = send(&server, "GET", "/v1/agent/self", "", "");
    assert_eq!(
        refused.text(),
        "Permission denied: anonymous token lacks permission 'agent:read' on \"s1\". The anonymous \
         token is used implicitly when a request does not specify a token."
    );
}

#[test]
fn dns_and_cached_reads_follow_a_change_of_permissions() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = server(dir.path(), &Network::new());
    let write = |method: &str, path: &str, body: Value| {
        let answer = send(&server, method, path, ROOT, &body.to_string());
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    };
    let instance = json!({"Node": "n", "Address": "10.0.0.7", "Service": {"Service": "web"}});
    write("PUT", "/v1/catalog/register", instance);
    write("POST", "/v1/query", json!({"Name": "q", "Service": {"Service": "web"}}));
    let shows_instance = |path: &str| {
        let headers = [("Cache-Control", "max-age=3600")];
        let answer = http::request(&server.address(), "GET", path, &headers, b"", PATIENCE);
        answer.expect("answered").text().contains("10.0.0.7")
    };
    for policies in [json!([]), json!([{"Name": "reader"}]), json!([])] {
        let is_allowed = policies != json!([]);
        let anonymous = "/v1/acl/token/00000000-0000-0000-0000-000000000002";
        write("PUT", anonymous, json!({ "Policies": policies }));
        eventually("the answers for the new permissions", || {
            let found = [
                !short(&server.ip, &["web.service.consul"]).is_empty(),
                shows_instance("/v1/health/service/web?cached"),
                shows_instance("/v1/query/q/execute?cached"),
            ];
            if found == [is_allowed; 3] { Ok(()) } else { Err(format!("{found:?}")) }
        });
    }
}

#[test]
fn lists_contain_only_what_the_token_may_see() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = server(dir.path(), &Network::new());
    for name in ["web", "db"] {
        let body = json!({"Name": name, "Check": {"TTL": "1h"}}).to_string();
        let made = send(&server, "PUT", "/v1/agent/service/register", WRITER, &body);
        assert_eq!(made.status, 200, "{}", made.text());
    }
    for (path, token, count, header) in [
        ("/v1/agent/services", "", 0, ""),
        ("/v1/agent/services", WEB, 1, "true"),
        ("/v1/agent/services", READER, 2, ""),
        ("/v1/agent/checks", "", 0, ""),
        ("/v1/agent/checks", WEB, 1, "true"),
        ("/v1/agent/checks", READER, 2, ""),
        ("/v1/agent/members", "", 0, ""),
        ("/v1/agent/members", READER, 1, ""),
    ] {
        let answer = send(&server, "GET", path, token, "");
        let found = match answer.json() {
            Value::Object(map) => map.len(),
            list => list.as_array().map_or(0, Vec::len),
        };
        let shown = answer.header("X-Consul-Results-Filtered-By-ACLs");
        assert_eq!((found, shown), (count, header), "{path} {token}");
        assert_eq!(answer.header("X-Consul-Default-ACL-Policy"), "deny");
    }
}

#[test]
fn the_default_token_is_used_for_requests_without_one_and_survives_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut server = server(dir.path(), &Network::new());
    let body = json!({ "Token": READER }).to_string();
    let set = send(&server, "PUT", "/v1/agent/token/default", WRITER, &body);
    assert_eq!((set.status, set.text().as_str()), (200, ""));
    let file = dir.path().join("s1/acl-tokens.json");
    let stored: Value =
        serde_json::from_slice(&std::fs::read(&file).expect("stored")).expect("JSON");
    assert_eq!(stored["default"], READER);
    for restarted in [false, true] {
        if restarted {
            server.kill();
            server.start();
            server.wait_for_leader();
        }
        eventually("an answer without a token", || {
            let answer = send(&server, "GET", "/v1/agent/self", "", "");
            if answer.status == 200 { Ok(()) } else { Err(answer.text()) }
        });
        let refused = send(&server, "PUT", "/v1/agent/reload", "", "");
        let text = refused.text();
        assert!(text.starts_with("Permission denied: token with AccessorID '"), "{text}");
        assert!(text.ends_with("used its default token, acl.tokens.default)"), "{text}");
        let own = send(&server, "PUT", "/v1/agent/reload", READER, "").text();
        assert!(own.ends_with("lacks permission 'agent:write' on \"s1\""), "{own}");
    }
}

#[test]
fn services_are_written_to_the_catalog_with_their_own_token_and_dns_needs_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = server(dir.path(), &Network::new());
    let body = r#"{"Name": "web", "Port": 80}"#;
    let made = send(&server, "PUT", "/v1/agent/service/register", WEB, body);
    assert_eq!(made.status, 200, "{}", made.text());
    let refused = send(&server, "PUT", "/v1/agent/service/register", WEB, r#"{"Name": "db"}"#);
    assert_eq!(refused.status, 403, "{}", refused.text());
    eventually("web in the catalog", || {
        let found = send(&server, "GET", "/v1/catalog/service/web", READER, "").json();
        if found[0]["ServicePort"] == 80 { Ok(()) } else { Err(found.to_string()) }
    });

    assert!(
        short(&server.ip, &["web.service.consul"]).is_empty(),
        "the anonymous token sees nothing"
    );
    let token = json!({ "Token": READER }).to_string();
    let set = send(&server, "PUT", "/v1/agent/token/dns", WRITER, &token);
    assert_eq!(set.status, 200, "{}", set.text());
    eventually("web in DNS", || {
        let found = short(&server.ip, &["web.service.consul"]);
        if found == [server.ip.as_str()] { Ok(()) } else { Err(format!("{found:?}")) }
    });
    let removed = send(&server, "PUT", "/v1/agent/token/dns", WRITER, r#"{"Token": ""}"#);
    assert_eq!(removed.status, 200, "{}", removed.text());
    eventually("web is hidden again", || {
        let found = short(&server.ip, &["web.service.consul"]);
        if found.is_empty() { Ok(()) } else { Err(format!("{found:?}")) }
    });
}

#[test]
fn a_client_agent_remembers_tokens_while_no_server_runs() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let mut server = server(dir.path(), &network);
    // With this TTL, the client agent asks the servers about the token of every request.
    let acl = json!({"token_ttl": "0s", "down_policy": "extend-cache", "tokens": {"agent": ROOT}});
    let file = settings(dir.path(), "client.json", acl);
    let client = Muster::member(dir.path(), &network, 2, "c2", &[&file]);
    let read = |token: &str| {
        let path = format!("/v1/agent/self?token={token}");
        let answer = http(&client.address(), "GET", &path, b"")?;
        Ok::<_, String>((answer.status, answer.text()))
    };
    eventually("the client agent knows the token", || match read(READER)? {
        (200, _) => Ok(()),
        (_, text) => Err(text),
    });
    server.kill();
    assert_eq!(read(READER).expect("an answer").0, 200);
    let (status, text) = read(WRITER).expect("an answer");
    assert_eq!(status, 403, "never seen before, so the default policy applies");
    assert!(text.starts_with("Permission denied: no server responds"), "{text}");
    server.start();
    server.wait_for_leader();
    eventually("the servers are asked again", || match read(WRITER)? {
        (200, _) => Ok(()),
        (_, text) => Err(text),
    });
}
