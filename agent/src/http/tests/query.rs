//! Tests of `/v1/query`: what the agent asks the servers, and cached results.

use std::sync::atomic::{AtomicU32, Ordering};

use model::QueryId;
use model::query::{QueryExecution, QueryOutcome, QueryWrite};
use model::rpc::{Body, Consistency, Op, Request, RpcError, RpcResult};

use super::fixture::{open, reply};

/// Returns fake servers. Each result of a prepared query contains the number of earlier executions.
fn servers() -> impl Fn(&Request) -> RpcResult {
    let executions = AtomicU32::new(0);
    move |request| match &request.op {
        Op::PreparedQueryExecute(execution) if &*execution.query == "q" => {
            reply(Body::PreparedQueryOutcome(Box::new(QueryOutcome {
                service: "web".into(),
                instances: Vec::new(),
                dns_ttl: "".into(),
                datacenter: "dc1".into(),
                peer: "".into(),
                failovers: executions.fetch_add(1, Ordering::SeqCst),
                protected: false,
            })))
        }
        Op::PreparedQueryExecute(_) => Err(RpcError::NotFound("Query not found".into())),
        Op::PreparedQueryWrite(_) => reply(Body::PreparedQueryId(QueryId([7; 16]))),
        Op::PreparedQuery { .. } => reply(Body::PreparedQueries(Vec::new())),
        _ => Err(RpcError::NotReady),
    }
}

#[tokio::test]
async fn parameters_of_an_execution_reach_the_servers() {
    let server = open(servers()).await;
    let plain = || QueryExecution { query: "q".into(), agent: "own".into(), ..Default::default() };
    for (path, execution) in [
        ("execute", plain()),
        ("execute?limit=3&connect=true", QueryExecution { limit: 3, connect: true, ..plain() }),
        ("execute?limit=-1&connect=false&near=", plain()),
        ("execute?near=_ip", QueryExecution { near: "_ip".into(), ..plain() }),
    ] {
        let answer = server.get(&format!("/v1/query/q/{path}")).await;
        assert_eq!(answer.status, 200, "{path}");
        assert_eq!(server.asked().op, Op::PreparedQueryExecute(Box::new(execution)), "{path}");
    }
    // Executing a prepared query never blocks, even if the request has an index.
    server.get("/v1/query/q/execute?index=5&stale").await;
    let asked = server.asked();
    assert_eq!((asked.min_index.0, asked.consistency), (0, Consistency::Stale));
    assert_eq!(asked.client, Some([127, 0, 0, 1].into()));
    let proxied = "X-Forwarded-For: 10.0.0.7, 10.0.0.8\r\n";
    for query in ["", "?index=5&near=_ip"] {
        server.send("GET", &format!("/v1/query/q/execute{query}"), proxied, b"").await;
        assert_eq!(server.asked().client, Some([10, 0, 0, 7].into()), "{query}");
    }
    let unknown = server.get("/v1/query/none/execute").await;
    assert_eq!((unknown.status, &*unknown.text()), (404, "Query not found"));
}

#[tokio::test]
async fn writes_use_the_id_in_the_path() {
    let server = open(servers()).await;
    let body = br#"{"Name": "q", "ID": "00000000-0000-0000-0000-000000000009"}"#;
    let id = QueryId([7; 16]);
    let path = format!("/v1/query/{id}");
    assert_eq!(server.put(&path, body).await.text(), "");
    let Op::PreparedQueryWrite(write) = server.asked().op else { panic!("{:?}", server.asked()) };
    assert!(matches!(&*write, QueryWrite::Update(row) if row.id == id && &*row.name == "q"));
    let created = server.send("POST", "/v1/query", "", br#"{"Name": "q"}"#).await;
    assert_eq!(created.text(), format!(r#"{{"ID":"{id}"}}"#));
    server.send("DELETE", &path, "", b"").await;
    assert_eq!(server.asked().op, Op::PreparedQueryWrite(Box::new(QueryWrite::Delete(id))));
    let missing = server.get(&path).await;
    assert_eq!((missing.status, &*missing.text()), (404, "Query not found"));
    assert_eq!(missing.header("x-consul-index"), Some("42"));
}

#[tokio::test]
async fn a_cached_result_is_used_if_the_client_says_how_old_it_may_be() {
    let server = open(servers()).await;
    let run = async |query: &str, control: &str| {
        let header = format!("Cache-Control: {control}\r\n");
        let path = format!("/v1/query/q/execute{query}");
        let answer = server.send("GET", &path, &header, b"").await;
        let text = answer.text();
        let number = text.split("\"Failovers\":").nth(1).and_then(|rest| rest.chars().next());
        (answer.header("x-cache").unwrap_or("").to_owned(), number)
    };
    let seen = |cache: &str, number| (cache.to_owned(), Some(number));
    assert_eq!(run("?cached", "max-age=600").await, seen("MISS", '0'));
    assert_eq!(run("?cached", "max-age=600").await, seen("HIT", '0'));
    assert_eq!(run("", "max-age=600").await, seen("", '1'));
    assert_eq!(run("?cached&limit=1", "max-age=600").await, seen("MISS", '2'));
    assert_eq!(run("?cached", "no-cache").await, seen("MISS", '3'));
    assert_eq!(run("?cached", "max-age=600").await, seen("HIT", '3'));
}
