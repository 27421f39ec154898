//! Tests that responses only contain what the token may read.

use model::acl::AclRead;
use model::command::PreparedQueryCommandV1;
use model::query::QueryExecution;
use model::row::{AclAuthMethodV1, PreparedQueryV1, SessionV1};
use model::rpc::LockHolders;
use model::{QueryId, SessionId};

use super::*;

/// Rules that allow reading node `n1`, service `web`, the sessions of `n1`, and some keys.
const SOME: &str = "node \"n1\" { policy = \"read\" }
                    service \"web\" { policy = \"read\" }
                    session \"n1\" { policy = \"read\" }
                    key \"b/x/1\" { policy = \"read\" }
                    key_prefix \"a/\" { policy = \"read\" }
                    query_prefix \"geo\" { policy = \"read\" }";

fn full_stage() -> TestEndpoint {
    let stage = stage();
    register(&stage, 1, "web");
    register(&stage, 2, "web");
    register(&stage, 3, "db");
    for (number, node) in [(1, "n1"), (2, "n2")] {
        let session = SessionV1::new(SessionId([number; 16]), node.into());
        apply(&stage, Command::SessionCreateV1(session));
    }
    for key in ["a/x", "a/y", "b/x/1", "b/x/2", "c/z"] {
        set_key(&stage, key);
    }
    for (key, session) in [("b/x/2", 1), ("c/z", 1), ("a/x", 2), ("b/x/1", 2)] {
        let put = KvPutV1 { key: key.into(), value: "x".into(), flags: 0 };
        apply(&stage, Command::KvV1(KvCommandV1::Acquire(put, SessionId([session; 16]))));
    }
    grant(&stage, 9, "some", SOME);
    stage
}

/// Returns the number of rows in a response.
fn count(body: &Body) -> usize {
    match body {
        Body::KvEntries(rows) => rows.len(),
        Body::Keys(rows) => rows.len(),
        Body::LockedKeys(rows) => rows.len(),
        Body::Sessions(rows) => rows.len(),
        Body::Nodes(rows) => rows.len(),
        Body::Services(rows) => rows.len(),
        Body::Instances(rows) => rows.len(),
        Body::Checks(rows) => rows.len(),
        Body::Node(row) => row.as_ref().map_or(0, |(_, services)| 1 + services.len()),
        Body::AddressOwner(row) => usize::from(row.is_some()),
        Body::FullNodes(rows) => {
            rows.iter().map(|row| 1 + row.services.len() + row.checks.len()).sum()
        }
        Body::PreparedQueryOutcome(outcome) => outcome.instances.len(),
        body => panic!("{body:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn unreadable_objects_are_left_out() {
    let stage = full_stage();
    let meta = Default::default;
    let of = |service: &str, connect| Op::ServiceNodes {
        service: service.into(),
        tags: vec![],
        meta: meta(),
        connect,
    };
    let node = |name: &str| Op::NodeServices { node: name.into() };
    let locked = |limit| Op::LockedKeys { holders: LockHolders::All, limit };
    let owner = |n| Op::AddressOwner { address: std::net::Ipv4Addr::new(127, 0, 0, n).into() };
    // Columns: operation, number of rows that exist, number of rows that the token may read.
    for (op, all, readable) in [
        (Op::KvList { prefix: "".into() }, 5, 3),
        (Op::KvKeys { prefix: "".into(), separator: "".into() }, 5, 3),
        (Op::KvKeys { prefix: "".into(), separator: "/".into() }, 3, 2),
        (Op::KvKeys { prefix: "b/x/".into(), separator: "/".into() }, 2, 1),
        (Op::KvKeys { prefix: "c/".into(), separator: "/".into() }, 1, 0),
        (locked(9), 4, 2),
        // The token may read only the last two keys, so the limit must not count the others.
        (locked(3), 3, 2),
        (Op::SessionList, 2, 1),
        (Op::SessionGet { id: SessionId([2; 16]).to_string().into() }, 1, 0),
        (Op::Nodes { meta: meta() }, 3, 1),
        (Op::Nearest { to: "n1".into(), op: Box::new(Op::Nodes { meta: meta() }) }, 3, 1),
        (Op::Services { meta: meta() }, 2, 1),
        (Op::AllInstances { meta: meta() }, 3, 1),
        (of("web", false), 2, 1),
        (of("db", false), 1, 0),
        (node("n1"), 2, 2),
        (node("n3"), 2, 0),
        (Op::HealthNode { node: "n1".into() }, 2, 2),
        (Op::HealthNode { node: "n2".into() }, 2, 0),
        (Op::HealthState { state: None, meta: meta() }, 6, 2),
        (Op::FullNodes { node: None }, 12, 4),
        (Op::FullNodes { node: Some("n2".into()) }, 4, 0),
        (owner(1), 1, 1),
        (owner(2), 1, 0),
    ] {
        for (secret, rows) in [(MANAGER, all), (READER, all), ("some", readable), ("", 0)] {
            let reply = ask(&stage, secret, op.clone()).await.expect("permitted");
            assert_eq!(count(&reply.body), rows, "{secret:?} {op:?}");
            // Clients without a token do not learn that something was removed.
            let told = rows < all && !secret.is_empty();
            assert_eq!(reply.meta.filtered, told, "{secret:?} {op:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn locked_keys_of_a_node_need_the_permission_to_see_its_sessions() {
    let stage = full_stage();
    let rules = "session_prefix \"\" { policy = \"read\" }
                 session \"n1\" { policy = \"deny\" }";
    grant(&stage, 10, "others", rules);
    for (node, permitted) in [("n1", false), ("N1", false), ("n2", true)] {
        let op = Op::LockedKeys { holders: LockHolders::Node(node.into()), limit: 9 };
        assert_eq!(ask(&stage, "others", op).await.is_ok(), permitted, "{node}");
    }
}

#[tokio::test(start_paused = true)]
async fn readable_rows_are_not_copied() {
    let stage = full_stage();
    let Body::Nodes(rows) = body(&stage, "some", Op::Nodes { meta: Default::default() }).await
    else {
        panic!("nodes");
    };
    let stored = stage.consensus.state().node("default", "n1").expect("registered");
    assert!(Arc::ptr_eq(&rows[0], &stored));
}

#[tokio::test(start_paused = true)]
async fn prepared_queries_hide_their_tokens_and_those_without_a_name() {
    let stage = full_stage();
    let query = |number: u8, name: &str, token: &str| PreparedQueryV1 {
        name: name.into(),
        token: SecretV1(token.into()),
        session: Some(SessionId([1; 16])),
        ..PreparedQueryV1::new(QueryId([number; 16]), "web".into())
    };
    for row in [query(1, "geo-web", MANAGER), query(2, "other", ""), query(3, "", "")] {
        let create = PreparedQueryCommandV1::Create(Box::new(row));
        apply(&stage, Command::PreparedQueryV1(create));
    }
    let list = async |secret: &str, op: Op| match ask(&stage, secret, op).await {
        Ok(reply) => match reply.body {
            Body::PreparedQueries(rows) => {
                let show = |row: &Arc<PreparedQueryV1>| format!("{}:{}", row.name, row.token.0);
                Ok(rows.iter().map(show).collect::<Vec<_>>())
            }
            body => panic!("{body:?}"),
        },
        Err(error) => Err(error.to_string()),
    };
    let by_id = |number: u8| Op::PreparedQuery { id: QueryId([number; 16]).to_string().into() };
    let hidden = || Ok(vec!["geo-web:<hidden>".to_owned()]);
    let denied = || Err("Permission denied".to_owned());
    let all = ["geo-web:manager", "other:", ":"].map(str::to_owned).to_vec();
    assert_eq!(list(MANAGER, Op::PreparedQueries).await, Ok(all));
    assert_eq!(list("some", Op::PreparedQueries).await, hidden());
    assert_eq!(list("some", by_id(1)).await, hidden());
    assert_eq!(list("some", by_id(2)).await, denied());
    assert_eq!(list("some", by_id(3)).await, Ok(vec![":".to_owned()]));
    let explain = |query: &str| Op::PreparedQueryExplain { query: query.into() };
    assert_eq!(list("some", explain("geo-web")).await, hidden());
    assert_eq!(list("some", explain("other")).await, denied());
    // A query runs with its own token. If it has none, it runs with the caller's token.
    let run = |query: &str| {
        let query = query.into();
        Op::PreparedQueryExecute(Box::new(QueryExecution { query, ..QueryExecution::default() }))
    };
    assert_eq!(count(&body(&stage, "some", run("geo-web")).await), 2);
    assert_eq!(count(&body(&stage, "some", run("other")).await), 1);
    assert_eq!(count(&body(&stage, "", run("other")).await), 0);
}

#[tokio::test(start_paused = true)]
async fn secrets_are_only_shown_to_tokens_that_may_change_tokens() {
    let stage = full_stage();
    let secrets = async |secret: &str, read: AclRead| match ask(&stage, secret, Op::AclRead(read))
        .await
        .expect("permitted")
        .body
    {
        Body::Acl(reply) => match *reply {
            AclReply::Tokens(rows, _) => {
                rows.iter().map(|row| row.secret.0.to_string()).collect::<Vec<_>>()
            }
            AclReply::ExpandedToken(found) => vec![found.token.secret.0.to_string()],
            reply => panic!("{reply:?}"),
        },
        body => panic!("{body:?}"),
    };
    let all = || AclRead::Tokens(Default::default());
    // The expired token is left out.
    assert_eq!(secrets(MANAGER, all()).await, ["anonymous", "some", MANAGER, READER]);
    assert_eq!(secrets(READER, all()).await, ["<hidden>"; 4]);
    let one = |expanded| AclRead::Token { accessor: id(9).to_string().into(), expanded };
    for expanded in [false, true] {
        assert_eq!(secrets(MANAGER, one(expanded)).await, ["some"]);
        assert_eq!(secrets(READER, one(expanded)).await, ["<hidden>"]);
        assert_eq!(secrets("some", AclRead::OwnToken { expanded }).await, ["some"]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_secret_of_an_oidc_client_is_only_shown_to_tokens_that_may_change_it() {
    let stage = stage();
    let method = |kind: &str, config: &str| AclAuthMethodV1 {
        name: kind.into(),
        kind: kind.into(),
        display_name: "".into(),
        description: "".into(),
        max_token_ttl_ns: 0,
        token_locality: "".into(),
        config: SecretV1(config.into()),
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    let jwt = r#"{"BoundIssuer":"idp"}"#;
    let oidc = r#"{"OIDCClientID":"muster","oidcClientSecret":"hush"}"#;
    for row in [method("jwt", jwt), method("oidc", oidc)] {
        put(&stage, vec![AclRowV1::AuthMethod(Box::new(row))]);
    }
    let hidden = oidc.replace("hush", "<hidden>");
    for (secret, shown) in [(MANAGER, oidc), (READER, hidden.as_str())] {
        let one = |name: &str| AclRead::AuthMethod { name: name.into() };
        for (read, configs) in [
            (AclRead::AuthMethods, vec![jwt, shown]),
            (one("jwt"), vec![jwt]),
            (one("oidc"), vec![shown]),
        ] {
            let rows = match body(&stage, secret, Op::AclRead(read)).await {
                Body::Acl(reply) => match *reply {
                    AclReply::AuthMethods(rows) => rows,
                    reply => panic!("{reply:?}"),
                },
                body => panic!("{body:?}"),
            };
            let found: Vec<&str> = rows.iter().map(|row| &*row.config.0).collect();
            assert_eq!(found, configs);
        }
    }
}
