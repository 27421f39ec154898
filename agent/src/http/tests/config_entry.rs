//! Tests of `/v1/config`: what the agent asks the servers, and the status codes.

use std::sync::Arc;

use model::LogIndex;
use model::config_entry::{ConfigEntryRead, ConfigEntryWrite};
use model::row::{ConfigEntryV1, SecretV1};
use model::rpc::{Body, Op, Request, RpcError, RpcResult};

use super::fixture::{open, reply};

fn entry(name: &str, protocol: &str) -> Arc<ConfigEntryV1> {
    let json = format!(r#"{{"Kind":"service-defaults","Name":"{name}","Protocol":"{protocol}"}}"#);
    Arc::new(ConfigEntryV1 {
        kind: "service-defaults".into(),
        name: name.into(),
        json: SecretV1(json.into()),
        create_index: LogIndex(15),
        modify_index: LogIndex(35),
    })
}

/// Servers with two entries. A write with the parameter `cas` succeeds only if the value is 35.
fn servers(request: &Request) -> RpcResult {
    match &request.op {
        Op::ConfigEntryRead(ConfigEntryRead::One { name, .. }) if &**name == "a/b" => {
            reply(Body::ConfigEntries(vec![entry("a/b", "http")]))
        }
        Op::ConfigEntryRead(ConfigEntryRead::Kind(kind)) if &**kind == "service-defaults" => {
            reply(Body::ConfigEntries(vec![entry("a/b", "http"), entry("c", "tcp")]))
        }
        Op::ConfigEntryRead(_) => reply(Body::ConfigEntries(vec![])),
        Op::ConfigEntryWrite(write) => match &**write {
            ConfigEntryWrite::Put { cas, .. } | ConfigEntryWrite::Delete { cas, .. } => {
                reply(Body::Bool(cas.is_none_or(|index| index == LogIndex(35))))
            }
        },
        _ => Err(RpcError::NotReady),
    }
}

#[tokio::test]
async fn statuses_and_texts_are_consuls() {
    let server = open(servers).await;
    let ab = r#"{"Kind":"service-defaults","Name":"a/b","Protocol":"http","CreateIndex":15,"ModifyIndex":35}"#;
    let c = ab.replace("a/b", "c").replace("http", "tcp");
    let mesh = r#"{"Kind": "mesh"}"#;
    for (method, path, body, status, text) in [
        ("GET", "/service-defaults/a/b", "", 200, ab),
        (
            "GET",
            "/service-defaults/x",
            "",
            404,
            "Config entry not found for \"service-defaults\" / \"x\"",
        ),
        ("GET", "/service-defaults", "", 200, &format!("[{ab},{c}]")),
        ("GET", "/service-defaults?filter=Protocol==tcp", "", 200, &format!("[{c}]")),
        ("GET", "/mesh", "", 200, "[]"),
        ("GET", "/", "", 200, "[]"),
        (
            "GET",
            "/mesh?filter=Name==a",
            "",
            500,
            "filtering not supported for config entry kind=mesh",
        ),
        ("GET", "/x", "", 500, "invalid config entry kind: x"),
        ("GET", "/x/y", "", 500, "invalid config entry kind: x"),
        ("DELETE", "/x/y", "", 400, "invalid config entry kind: x"),
        ("DELETE", "/mesh", "", 404, "Must provide both a kind and name to delete"),
        ("DELETE", "/mesh/mesh", "", 200, "{}"),
        ("DELETE", "/mesh/mesh?cas=35", "", 200, "true"),
        ("DELETE", "/mesh/mesh?cas=34", "", 200, "false"),
        ("PUT", "", mesh, 200, "true"),
        ("PUT", "?cas=", mesh, 200, "true"),
        ("PUT", "?cas=0", mesh, 200, "false"),
        ("PUT", "?cas=x", mesh, 500, "strconv.ParseUint: parsing \"x\": invalid syntax"),
        (
            "PUT",
            "",
            "{}",
            400,
            "Request decoding failed: Payload does not contain a kind/Kind key at the top level",
        ),
        (
            "PUT",
            "",
            r#"{"Kind": "x"}"#,
            400,
            "Request decoding failed: invalid config entry kind: x",
        ),
        (
            "PUT",
            "",
            r#"{"Kind": "mesh", "x": 1}"#,
            400,
            "Request decoding failed: 1 error occurred:\n\t* invalid config key \"x\"\n\n",
        ),
    ] {
        let path = format!("/v1/config{path}");
        let seen = server.send(method, &path, "", body.as_bytes()).await;
        assert_eq!((seen.status, &*seen.text()), (status, text), "{method} {path}");
    }
}

#[tokio::test]
async fn requests_reach_the_servers() {
    let server = open(servers).await;
    let missing = server.get("/v1/config/mesh/mesh?index=5&dc=dc2").await;
    assert_eq!((missing.status, missing.header("x-consul-index")), (404, Some("42")));
    let asked = server.asked();
    let (kind, name) = ("mesh".into(), "mesh".into());
    assert_eq!(asked.op, Op::ConfigEntryRead(ConfigEntryRead::One { kind, name }));
    assert_eq!((asked.min_index.0, &*asked.dc), (5, "dc2"));
    server.put("/v1/config?cas=7&dc=dc2", r#"{"kind": "mesh"}"#).await;
    let asked = server.asked();
    let json = SecretV1(r#"{"kind":"mesh"}"#.into());
    let write = ConfigEntryWrite::Put { json, cas: Some(LogIndex(7)) };
    assert_eq!((asked.op, &*asked.dc), (Op::ConfigEntryWrite(Box::new(write)), "dc2"));
}
