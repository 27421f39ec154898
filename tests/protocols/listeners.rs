//! The features that the listeners of all adapters share: namespaces, tokens, TLS, limits and metrics.

use std::io::Write as _;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;
use support::certificates::Authority;
use support::http::{exchange, http};
use support::process::cli;
use support::{Network, PATIENCE, eventually};

use crate::harness::{ACL, DevAgent, PortClient, ROOT, admin};

#[test]
fn each_listener_has_its_namespace_and_token_and_the_token_is_never_shown() {
    let token = "22222222-2222-2222-2222-222222222222";
    let agent = DevAgent::start(&format!(
        r#"{ACL} ports {{ spring_config = 8888 }} limits {{ http_max_conns_per_client = 20 }}
        spring_config {{ listeners = [{{ port = 8889, namespace = "dev", token = "{token}" }}] }}"#
    ));
    let admin = admin(&agent);
    admin.put("/v1/namespace/dev", "{}");
    admin.put("file/shop/shop.yml", "place: default");
    admin.put("file/shop/shop.yml?ns=dev", "place: dev");
    let rules = r#"namespace "dev" { appconfig_prefix "" { policy = "read" } }"#;
    admin.put("/v1/acl/policy", json!({"Name": "dev", "Rules": rules}).to_string());
    let created = json!({"SecretID": token, "Policies": [{"Name": "dev"}]});
    admin.put("/v1/acl/token", created.to_string());

    let (first, second) = (PortClient::of(&agent, 8888), PortClient::of(&agent, 8889));
    let path = "/shop-default.properties";
    assert_eq!(first.get(path).status, 401);
    assert_eq!(first.with_password("any", ROOT).get(path).text(), "place: default");
    assert_eq!(first.with_password("any", token).get(path).status, 403);
    assert_eq!(second.get(path).text(), "place: dev");

    let metrics = admin.get("/v1/agent/metrics?format=prometheus").text();
    assert!(
        metrics.contains("muster_protocol_requests{protocol=\"spring_config\"} 4"),
        "{metrics}"
    );
    let log = agent.wait_for_log("Log data will now stream in");
    assert!(log.contains(&format!("http://{} (namespace dev)", second.address)), "{log}");
    assert!(!log.contains(token) && !admin.get("/v1/agent/self").text().contains(token));

    // The limit counts the connections of all adapters, and those of Consul's API separately.
    let mut open: Vec<_> =
        (0..20).map(|_| TcpStream::connect(&first.address).expect("open")).collect();
    eventually("a refusal", || {
        open.extend(TcpStream::connect(&first.address));
        let status = http(&second.address, "GET", path, b"")?.status;
        if status == 429 { Ok(()) } else { Err(status.to_string()) }
    });
    assert_eq!(admin.get("/v1/status/leader").status, 200);
}

#[test]
fn a_web_page_cannot_write_through_the_browser_of_its_visitor() {
    let agent = DevAgent::start("ports { nacos = 8848 }");
    let client = PortClient::of(&agent, 8848);
    let path = "/nacos/v1/cs/configs?dataId=a&group=G&content=a";
    assert_eq!(client.with("Origin", "http://page.test").send("POST", path, "").status, 403);
    assert_eq!(client.get(path).status, 404);
    assert_eq!(client.send("POST", path, "").status, 200);
}

#[test]
fn tls_needs_a_client_certificate_and_a_reload_replaces_the_certificate() {
    let dir = tempfile::tempdir().expect("a directory");
    let (old, new) = (Authority::new(dir.path(), "old"), Authority::new(dir.path(), "new"));
    let (server, client) = (old.issue("localhost"), old.issue("client"));
    let agent = DevAgent::start(&format!(
        "ports {{ spring_config = 8888 }} spring_config {{ tls = true }} tls {{ https {{
            cert_file = {:?}, key_file = {:?}, ca_file = {:?}, verify_incoming = true }} }}",
        server.certificate, server.key, old.file
    ));
    let curl = |authority: &Path, version: &str, shows_certificate: bool| {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--noproxy", "*", version, "--write-out", " %{http_version}"]);
        curl.args(["--resolve", &format!("localhost:8888:{}", agent.ip), "--cacert"])
            .arg(authority);
        if shows_certificate {
            curl.arg("--cert").arg(&client.certificate).arg("--key").arg(&client.key);
        }
        let output = curl.arg("https://localhost:8888/actuator/health").output().expect("curl");
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    };
    assert_eq!(curl(&old.file, "--http2", true).as_deref(), Some(r#"{"status":"UP"} 2"#));
    assert_eq!(curl(&old.file, "--http1.1", true).as_deref(), Some(r#"{"status":"UP"} 1.1"#));
    assert_eq!(curl(&old.file, "--http2", false), None);
    assert_eq!(PortClient::of(&agent, 8888).get("/actuator/health").status, 400);

    let renewed = new.issue("localhost");
    std::fs::copy(renewed.certificate, &server.certificate).expect("copied");
    std::fs::copy(renewed.key, &server.key).expect("copied");
    agent.put("/v1/agent/reload", "");
    assert!(curl(&new.file, "--http2", true).is_some());
}

#[test]
fn a_port_that_is_in_use_prevents_the_start() {
    let ip = Network::new().ip(1);
    let _other = std::net::TcpListener::bind((ip.as_str(), 9848)).expect("a free port");
    let (bind, client) = (format!("-bind={ip}"), format!("-client={ip}"));
    let (code, _, error) = cli(&["agent", "-dev", &bind, &client, "-nacos-port=8848"]);
    let said = format!("cannot listen for clients of Nacos on {ip}:9848");
    assert!(code == 1 && error.contains(&said) && error.contains("ports.nacos"), "{error}");
}

/// Returns whether a port refuses a request because of its header `Host`. `more` has further headers.
fn refuses_host(agent: &DevAgent, port: u16, path: &str, host: &str, more: &str) -> bool {
    let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{more}\r\n");
    let response = exchange(&format!("{}:{port}", agent.ip), request.as_bytes(), PATIENCE);
    let response = String::from_utf8(response.expect("a response")).expect("text");
    response.starts_with("HTTP/1.1 403 ") && response.contains("http_config.allowed_hosts")
}

const HTTP_PORTS: &str =
    "ports { nacos = 8848, eureka = 8761, apollo = 8080, spring_config = 8888, etcd = 2379 }";

#[test]
fn ports_on_loopback_refuse_names_that_a_stranger_could_own() {
    let allowed = r#"http_config { allowed_hosts = ["*.ours.test"] }"#;
    let agent = DevAgent::start(&format!("{HTTP_PORTS} {allowed}"));
    // Without ACLs, any text would count as a token.
    let token = format!("Authorization: Bearer {ROOT}\r\n");

    for port in [8500, 8848, 8761, 8080, 8888, 2379] {
        assert!(refuses_host(&agent, port, "/", "page.test:8500", &token), "{port}");
        let own = ["localhost:1", "ui.ours.test", "consul.service.consul", &rt::os::host_name()];
        let reserved = ["consul.home.arpa", "muster.default.svc", "localhost.localdomain"];
        for host in own.into_iter().chain(reserved) {
            assert!(!refuses_host(&agent, port, "/", host, ""), "{port} {host}");
        }
    }

    assert!(refuses_host(&agent, 8848, "/", "last.test", ""));
    let log = agent.wait_for_log("host=last.test");
    assert_eq!(log.matches("host=page.test").count(), 1, "{log}");
}

#[test]
fn only_a_valid_token_of_the_client_allows_any_name() {
    let agent = DevAgent::start(&format!(
        r#"{ACL} {HTTP_PORTS} acl {{ tokens {{ default = "{ROOT}" }} }}
        nacos {{ token = "{ROOT}" }} etcd {{ token = "{ROOT}" }} eureka {{ token = "{ROOT}" }}"#
    ));
    let bearer = |secret: &str| format!("Authorization: Bearer {secret}\r\n");

    for port in [8500, 8848, 8761, 8080, 8888, 2379] {
        let refuses = |more: &str| refuses_host(&agent, port, "/", "page.test", more);
        assert!(!refuses(&bearer(ROOT)), "{port}");
        for more in [String::new(), bearer("anonymous"), bearer("guessed")] {
            assert!(refuses(&more), "{port} {more}");
        }
    }

    let basic = |password: &str| {
        format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("any:{password}")))
    };
    for port in [8761, 8888] {
        assert!(!refuses_host(&agent, port, "/", "page.test", &basic(ROOT)), "{port}");
        assert!(refuses_host(&agent, port, "/", "page.test", &basic("guessed")), "{port}");
    }
    assert!(!refuses_host(&agent, 8500, &format!("/?token={ROOT}"), "page.test", ""));
    assert!(!refuses_host(&agent, 8848, &format!("/?accessToken={ROOT}"), "page.test", ""));
}

#[test]
fn a_url_as_the_authority_of_http2_is_explained_in_the_log() {
    let agent = DevAgent::start("ports { etcd = 2379 }");
    // `:method: POST`, `:scheme: http`, `:path: /`, and the literal `:authority` (RFC 7541 §6.2.2).
    let headers = b"\x83\x86\x84\x01\x08http://a";
    let preface_and_settings = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    let frame_head = [0, 0, headers.len() as u8, 1, 5, 0, 0, 0, 1];

    let mut stream = TcpStream::connect((&*agent.ip, 2379)).expect("listening");
    stream.write_all(&[&preface_and_settings[..], &frame_head, headers].concat()).expect("sent");
    agent.wait_for_log("write the endpoint without http://");
}
