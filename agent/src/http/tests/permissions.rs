//! Tests of the permissions for the agent's own endpoints.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cluster::fake::identity;
use model::EventId;
use model::acl::{ANONYMOUS_ACCESSOR, AclReply, AgentTokens};
use model::gossip::event::UserEvent;
use model::id::AclId;
use model::query::QueryOutcome;
use model::row::SecretV1;
use model::rpc::{Body, Meta, Op, Reply, Request, RpcError, RpcResult};
use rt::{Clock, Rng, Tasks};

use super::fixture::{TestServer, config, meta, open_with, reply};
use crate::config::{AclSettings, Config, ReloadableSettings};
use crate::events::{RecentUserEvents, StoredEvent};
use crate::fake::{CatalogServers, FakeMembership};
use crate::http::{agent, event};
use crate::registries::LocalRegistries;

/// Rules of the tokens, by secret.
fn rules(secret: &str) -> Option<&'static str> {
    Some(match secret {
        "" | "anonymous" => "",
        "reader" => {
            r#"agent_prefix "" { policy = "read" } node_prefix "" { policy = "read" }
            service_prefix "" { policy = "read" } event_prefix "" { policy = "read" }"#
        }
        "writer" => {
            r#"agent_prefix "" { policy = "write" } node_prefix "" { policy = "write" }
            service_prefix "" { policy = "write" } operator = "write""#
        }
        "web" => r#"service "web" { policy = "write" } event "web" { policy = "read" }"#,
        _ => return None,
    })
}

fn answer(request: &Request) -> RpcResult {
    match &request.op {
        Op::AclRead(_) => {
            let rules = rules(&request.token).ok_or(RpcError::AclNotFound)?;
            let anonymous = matches!(&*request.token, "" | "anonymous");
            let accessor = if anonymous { ANONYMOUS_ACCESSOR } else { AclId([7; 16]) };
            reply(Body::Acl(Box::new(AclReply::Identity(identity(accessor, rules)))))
        }
        // The servers leave out a node that the token may not see.
        Op::Nodes { .. } => {
            Ok(Reply { meta: Meta { filtered: true, ..meta() }, body: Body::Nodes(Vec::new()) })
        }
        _ => Err(RpcError::NotReady),
    }
}

/// Starts an agent with ACLs and this default token.
async fn server(default: &str, events: &Arc<RecentUserEvents>) -> TestServer {
    let tokens = AgentTokens { default: SecretV1(default.into()), ..AgentTokens::default() };
    let acl = AclSettings { enabled: true, default_allow: false, ..AclSettings::default() };
    let reloadable = ReloadableSettings { tokens, ..config().reloadable };
    let config = Config { acl, reloadable, ..config() };
    // Give the anti-entropy of this agent separate servers, because these tests do not check its
    // requests.
    let tasks = Tasks::new();
    let local = LocalRegistries::start(
        &config,
        CatalogServers::new(true),
        FakeMembership::alone(),
        Clock::system(),
        Rng::from_seed(1),
        &tasks,
    );
    let local = local.await.expect("it starts");
    let routes = [agent::routes(&local), event::routes(events)].concat();
    open_with(config, routes, answer).await
}

async fn send(
    server: &TestServer,
    method: &str,
    path: &str,
    token: &str,
    body: &str,
) -> (u16, String) {
    let header = match token {
        "" => String::new(),
        token => format!("X-Consul-Token: {token}\r\n"),
    };
    let seen = server.send(method, path, &header, body.as_bytes()).await;
    (seen.status, seen.text())
}

#[tokio::test]
async fn deleted_token_gets_no_cached_answer() {
    for path in ["/v1/health/service/web?cached", "/v1/query/q/execute?cached"] {
        let deleted = Arc::new(AtomicBool::new(false));
        let is_deleted = Arc::clone(&deleted);
        let acl = AclSettings { enabled: true, default_allow: false, ..AclSettings::default() };
        let server = open_with(Config { acl, ..config() }, vec![], move |request| {
            if is_deleted.load(Ordering::SeqCst) {
                return Err(RpcError::AclNotFound);
            }
            match request.op {
                Op::AclRead(_) => answer(request),
                Op::PreparedQueryExecute(_) => {
                    reply(Body::PreparedQueryOutcome(Box::new(QueryOutcome {
                        service: "web".into(),
                        instances: Vec::new(),
                        dns_ttl: "".into(),
                        datacenter: "dc1".into(),
                        peer: "".into(),
                        failovers: 0,
                        protected: false,
                    })))
                }
                _ => reply(Body::Instances([].into())),
            }
        });
        let server = server.await;
        let headers = "X-Consul-Token: reader\r\nCache-Control: max-age=600\r\n";
        for cache in ["MISS", "HIT"] {
            let seen = server.send("GET", path, headers, b"").await;
            assert_eq!((seen.status, seen.header("x-cache")), (200, Some(cache)), "{path}");
        }
        deleted.store(true, Ordering::SeqCst);
        let seen = server.send("GET", path, headers, b"").await;
        assert_eq!((seen.status, &*seen.text()), (403, "ACL not found"), "{path}");
    }
}

#[tokio::test]
async fn a_service_cannot_take_over_the_check_of_another_owner() {
    let server = server("", &Arc::default()).await;
    let path = "/v1/agent/service/register";
    let db = r#"{"Name":"db","Check":{"TTL":"1h"}}"#;
    assert_eq!(send(&server, "PUT", path, "writer", db).await.0, 200);
    let mem = r#"{"Name":"mem","TTL":"1h"}"#;
    assert_eq!(send(&server, "PUT", "/v1/agent/check/register", "writer", mem).await.0, 200);
    let check = async |id: &str| {
        let all = send(&server, "GET", "/v1/agent/checks", "writer", "").await.1;
        serde_json::from_str::<serde_json::Value>(&all).expect("JSON")[id].take()
    };

    for (id, needed) in [("service:db", "'service:write' on \"db\""), ("mem", "'node:write'")] {
        let before = check(id).await;
        let web = format!(r#"{{"Name":"web","Check":{{"CheckID":"{id}","TTL":"1h"}}}}"#);
        assert_eq!(send(&server, "PUT", path, "web", &web).await.0, 200, "{id}");

        // The token reaches only its own check with this id.
        let change = async |verb: &str| {
            send(&server, "PUT", &format!("/v1/agent/check/{verb}/{id}"), "web", "").await
        };
        assert_eq!((change("pass").await.0, change("deregister").await.0), (200, 200), "{id}");
        let found = change("deregister").await;
        assert!(found.0 == 403 && found.1.contains(needed), "{id}: {found:?}");
        assert!(before.is_object() && check(id).await == before, "{id}");
    }
}

#[tokio::test]
async fn each_endpoint_needs_its_permission() {
    let server = server("", &Arc::default()).await;
    let web = r#"{"Name":"web"}"#;
    let proxy = r#"{"Name":"web","Kind":"connect-proxy","Port":1,
        "Proxy":{"DestinationServiceName":"db"}}"#;
    let mem = r#"{"Name":"mem","TTL":"1h"}"#;
    let own = r#"{"Name":"beat","TTL":"1h","ServiceID":"web"}"#;
    // Each row builds on the rows before it. It expects four status codes: without a token, and
    // with the tokens `reader`, `web` and `writer`.
    for (method, path, body, expected) in [
        ("GET", "/v1/agent/version", "", [200, 200, 200, 200]),
        ("GET", "/v1/agent/self", "", [403, 200, 403, 200]),
        ("GET", "/v1/agent/host", "", [403, 403, 403, 200]),
        ("GET", "/v1/agent/service/web", "", [404, 404, 404, 404]),
        ("PUT", "/v1/agent/service/register", proxy, [403, 403, 403, 200]),
        ("PUT", "/v1/agent/service/register", web, [403, 403, 200, 200]),
        ("PUT", "/v1/agent/service/register", r#"{"Name":"db","ID":"web"}"#, [403, 403, 403, 200]),
        // The previous request has changed the name of the service `web` to `db`.
        ("PUT", "/v1/agent/service/register", web, [403, 403, 403, 200]),
        ("GET", "/v1/agent/service/web", "", [403, 200, 200, 200]),
        ("GET", "/v1/agent/health/service/id/web", "", [403, 200, 200, 200]),
        ("GET", "/v1/agent/health/service/name/none", "", [403, 404, 403, 404]),
        ("PUT", "/v1/agent/check/register", own, [403, 403, 200, 200]),
        ("PUT", "/v1/agent/check/pass/beat", "", [403, 403, 200, 200]),
        ("PUT", "/v1/agent/check/register", mem, [403, 403, 403, 200]),
        ("PUT", "/v1/agent/check/fail/mem", "", [403, 403, 403, 200]),
        ("PUT", "/v1/agent/check/deregister/mem", "", [403, 403, 403, 200]),
        ("PUT", "/v1/agent/check/deregister/mem", "", [404, 404, 404, 404]),
        ("PUT", "/v1/agent/service/maintenance/web?enable=false", "", [403, 403, 200, 200]),
        ("PUT", "/v1/agent/maintenance?enable=false", "", [403, 403, 403, 200]),
        ("PUT", "/v1/agent/token/dns", r#"{"Token":"x"}"#, [403, 403, 403, 200]),
        ("PUT", "/v1/agent/token/x", r#"{"Token":"x"}"#, [403, 403, 403, 404]),
        ("PUT", "/v1/agent/token/dns", "{", [403, 403, 403, 400]),
        ("PUT", "/v1/agent/service/deregister/web", "", [403, 403, 200, 404]),
    ] {
        for (token, status) in ["", "reader", "web", "writer"].into_iter().zip(expected) {
            let found = send(&server, method, path, token, body).await;
            assert_eq!(found.0, status, "{method} {path} {token}: {}", found.1);
        }
        if path != "/v1/agent/version" {
            let found = send(&server, method, path, "unknown", body).await;
            assert_eq!(found, (403, "ACL not found".to_owned()), "{path}");
        }
    }
}

#[tokio::test]
async fn only_clients_with_a_token_learn_that_results_are_hidden() {
    let events = Arc::<RecentUserEvents>::default();
    let server = server("", &events).await;
    for name in ["web", "db"] {
        let body = format!(r#"{{"Name":"{name}","Check":{{"TTL":"1h"}}}}"#);
        let made = send(&server, "PUT", "/v1/agent/service/register", "writer", &body).await;
        assert_eq!(made.0, 200, "{}", made.1);
        let mut id = [0; 16];
        id[0] = name.len() as u8;
        let event = UserEvent {
            id: EventId(id),
            name: name.into(),
            payload: bytes::Bytes::new(),
            node_filter: "".into(),
            service_filter: "".into(),
            tag_filter: "".into(),
        };
        events.keep(StoredEvent { ltime: 1, event });
    }
    for path in ["services", "checks", "event", "nodes"] {
        let path = match path {
            "event" => "/v1/event/list".to_owned(),
            "nodes" => "/v1/catalog/nodes".to_owned(),
            name => format!("/v1/agent/{name}"),
        };
        for (token, header) in [("", None), ("anonymous", None), ("web", Some("true"))] {
            let seen = server.get(&format!("{path}?token={token}")).await;
            let found = seen.header("x-consul-results-filtered-by-acls");
            assert_eq!((seen.status, found), (200, header), "{path} {token}");
            assert!(!seen.text().contains("db"), "{path} {token}: {}", seen.text());
            assert_eq!(seen.header("x-consul-default-acl-policy"), Some("deny"));
        }
    }
}

#[tokio::test]
async fn errors_name_a_token_that_the_client_did_not_send() {
    let server = server("reader", &Arc::default()).await;
    assert_eq!(send(&server, "GET", "/v1/agent/self", "", "").await.0, 200);
    let denied = "Permission denied: token with AccessorID '07070707-0707-0707-0707-070707070707' \
                  lacks permission 'agent:write' on \"own\"";
    let note = " (the request had no token; the agent used its default token, acl.tokens.default)";
    let without = send(&server, "PUT", "/v1/agent/leave", "", "").await;
    assert_eq!(without, (403, format!("{denied}{note}")));
    let with = send(&server, "PUT", "/v1/agent/leave", "reader", "").await;
    assert_eq!(with, (403, denied.to_owned()));
    // The default token goes to the servers too.
    server.get("/v1/catalog/nodes").await;
    assert_eq!(&*server.asked().token, "reader");
    // A token that is set over HTTP applies at once.
    let body = r#"{"Token":"gone"}"#;
    let set = send(&server, "PUT", "/v1/agent/token/acl_token", "writer", body).await;
    assert_eq!(set, (200, String::new()));
    let gone = send(&server, "GET", "/v1/agent/self", "", "").await;
    assert_eq!(gone, (403, format!("ACL not found{note}")));
}
