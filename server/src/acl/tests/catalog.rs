//! Tests of the permissions for writes to the catalog. These permissions depend on what is stored
//! there.

use model::NodeId;
use model::catalog::agent_action::{AgentAction, AgentActionKind};
use model::row::{CheckV1, ServiceV1};
use model::rpc::{Registration, TxnOp};
use model::timeline::CauseV1;
use model::txn::{CatalogVerbV1, TxnOpV1};

use super::permissions::full_stage;
use super::*;

#[tokio::test(start_paused = true)]
async fn permissions_for_the_catalog_depend_on_what_is_overwritten() {
    let stage = full_stage();
    register(&stage, 2, "db");
    let web = "service \"web\" { policy = \"write\" }";
    let n1 = "node \"n1\" { policy = \"write\" }";
    let of = |node: u8, id: &str, name: &str| {
        let node_name = format!("n{node}");
        Op::Register(Box::new(Registration {
            node: rows::node(&node_name, node),
            skip_node_update: false,
            services: vec![rows::service(&node_name, id, name)],
            checks: vec![],
        }))
    };
    let check = |service: &str| {
        Op::Register(Box::new(Registration {
            node: rows::node("n1", 1),
            skip_node_update: true,
            services: vec![],
            checks: vec![rows::check("n1", if service.is_empty() { "n" } else { "c" }, service)],
        }))
    };
    let replaced = |id: &str, name: &str, service: &str| {
        let check = CheckV1 { name: name.into(), ..rows::check("n1", id, service) };
        Op::Register(Box::new(Registration {
            node: rows::node("n1", 1),
            skip_node_update: true,
            services: vec![],
            checks: vec![check],
        }))
    };
    let n9 = "node \"n9\" { policy = \"write\" }";
    let n9_and_n2 = "node \"n9\" { policy = \"write\" } node \"n2\" { policy = \"write\" }";
    let renamed = |id: u8| {
        Op::Register(Box::new(Registration {
            node: rows::node("n9", id),
            skip_node_update: false,
            services: vec![],
            checks: vec![],
        }))
    };
    let gone = |node: &str, service: &str, check: &str| Op::Deregister {
        node: node.into(),
        service_id: Some(service.into()),
        check_id: Some(check.into()),
    };
    let lacks = |what: &str| {
        Some(format!(
            "Permission denied: token with AccessorID '{}' lacks permission {what}",
            id(9)
        ))
    };
    for (rules, op, refusal) in [
        (web, of(1, "web", "web"), None),
        (web, of(1, "web-2", "web"), None),
        (web, of(3, "web", "web"), lacks("'node:write' on \"n3\"")),
        (web, of(1, "web", "db"), lacks("'service:write' on \"db\"")),
        // The instance `db` on node `n2` would become an instance of `web`.
        (web, of(2, "db", "web"), lacks("'service:write' on \"db\"")),
        (n1, of(1, "web", "web"), lacks("'service:write' on \"web\"")),
        (web, check("web"), None),
        (web, check(""), lacks("'node:write' on \"n1\"")),
        (n1, check(""), None),
        (n1, check("web"), lacks("'service:write' on \"web\"")),
        // The stored check belongs to the node.
        (web, replaced("alive", "", "web"), lacks("'node:write' on \"n1\"")),
        (web, replaced("", "ALIVE", "web"), lacks("'node:write' on \"n1\"")),
        (web, replaced("up", "", "web"), None),
        (n1, replaced("up", "", ""), lacks("'service:write' on \"web\"")),
        // The registration renames the node `n2`, which removes the old record.
        (n9, renamed(9), None),
        (n9, renamed(2), lacks("'node:write' on \"n2\"")),
        (web, check("other"), Some("Unknown service ID 'other' for check ID 'c'".to_owned())),
        (web, gone("n1", "web-2", ""), None),
        (web, gone("n2", "db", ""), lacks("'service:write' on \"db\"")),
        (web, gone("n1", "other", ""), Some("Unknown service ID 'other'".to_owned())),
        (web, gone("n1", "", "other"), Some("Unknown check ID 'other'".to_owned())),
        (web, gone("n1", "", "alive"), lacks("'node:write' on \"n1\"")),
        (web, gone("n1", "", "up"), None),
        (web, gone("N1", "", ""), lacks("'node:write' on \"N1\"")),
        (n1, gone("n1", "other", ""), None),
        (n1, gone("n1", "", ""), None),
        (n9_and_n2, renamed(2), None),
    ] {
        grant(&stage, 9, "token", rules);
        let error = ask(&stage, "token", op.clone()).await.err().map(|error| error.to_string());
        assert_eq!(error, refusal, "{rules} {op:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_proxy_needs_the_permission_for_its_destination() {
    let stage = full_stage();
    grant(&stage, 9, "token", "service_prefix \"web\" { policy = \"write\" }");
    for (destination, is_allowed) in [("web", true), ("db", false)] {
        let proxy = ServiceV1 {
            kind: "connect-proxy".into(),
            port: 21_000,
            proxy_json: Some(format!(r#"{{"DestinationServiceName":"{destination}"}}"#).into()),
            ..rows::service("n1", "web-proxy", "web-proxy")
        };
        let register = Op::Register(Box::new(Registration {
            node: rows::node("n1", 1),
            skip_node_update: true,
            services: vec![proxy.clone()],
            checks: vec![],
        }));
        let txn = |verb| Op::Txn(vec![TxnOp::Do(TxnOpV1::Service(verb, proxy.clone()))]);
        for op in [register, txn(CatalogVerbV1::Set), txn(CatalogVerbV1::Cas)] {
            let error = match ask(&stage, "token", op.clone()).await.map(|reply| reply.body) {
                Ok(Body::Txn(Err(errors))) => errors[0].what.clone(),
                Ok(_) => String::new(),
                Err(error) => error.to_string(),
            };
            assert_eq!(error.contains("Permission denied"), !is_allowed, "{op:?}: {error}");
            assert_eq!(error.ends_with("'service:write' on \"db\""), !is_allowed, "{error}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rule_that_denies_a_node_applies_to_its_name_in_any_case() {
    let stage = full_stage();
    let rules = "node_prefix \"\" { policy = \"write\" }
                 node \"n1\" { policy = \"deny\" }";
    grant(&stage, 9, "token", rules);
    let gone = Op::Deregister { node: "N1".into(), service_id: None, check_id: None };
    assert!(matches!(ask(&stage, "token", gone).await, Err(RpcError::PermissionDenied(_))));
}

/// An operation needs the permissions for the stored check or node that it replaces, and not only
/// for the names that it contains.
#[tokio::test(start_paused = true)]
async fn a_transaction_needs_permissions_for_what_it_replaces() {
    use CatalogVerbV1::{Cas, Delete, DeleteCas, Set};
    let check = |verb, id: &str, name: &str, service: &str| {
        let row = CheckV1 { name: name.into(), ..rows::check("n1", id, service) };
        TxnOp::Do(TxnOpV1::Check(verb, row))
    };
    let node = |verb, name: &str, id| TxnOp::Do(TxnOpV1::Node(verb, rows::node(name, id)));
    let mine = "service \"mine\" { policy = \"write\" }";
    let web = "service \"web\" { policy = \"write\" }";
    let n1 = "node \"n1\" { policy = \"write\" }";
    let n9 = "node \"n9\" { policy = \"write\" }";
    for (rules, op, missing) in [
        // `alive` belongs to the node, `up` to the service `web`.
        (mine, check(Delete, "alive", "", "unknown"), Some("'node:write' on \"n1\"")),
        (mine, check(DeleteCas, "alive", "", "unknown"), Some("'node:write' on \"n1\"")),
        (mine, check(Delete, "", "alive", "unknown"), Some("'node:write' on \"n1\"")),
        (mine, check(Delete, "up", "", "unknown"), Some("'service:write' on \"web\"")),
        (mine, check(Set, "up", "", "mine"), Some("'service:write' on \"web\"")),
        (mine, check(Cas, "alive", "", "mine"), Some("'node:write' on \"n1\"")),
        (mine, check(Set, "new", "", "mine"), None),
        (web, check(Set, "up", "", "web"), None),
        (web, check(Delete, "up", "", "web"), None),
        (n1, check(Delete, "alive", "", ""), None),
        (n1, check(Delete, "up", "", ""), Some("'service:write' on \"web\"")),
        // The node id of `n1` under another name.
        (n9, node(Set, "n9", 1), Some("'node:write' on \"n1\"")),
        (n9, node(Cas, "n9", 1), Some("'node:write' on \"n1\"")),
        (n9, node(Set, "n9", 9), None),
        (n1, node(Delete, "n1", 1), None),
    ] {
        let stage = full_stage();
        apply(
            &stage,
            Command::RegisterV1(RegisterV1 {
                node: rows::node("n1", 1),
                skip_node_update: true,
                services: vec![rows::service("n1", "mine", "mine")],
                checks: vec![],
            }),
        );
        grant(&stage, 9, "token", rules);
        let shown = format!("{rules} {op:?}");
        let errors = match body(&stage, "token", Op::Txn(vec![op])).await {
            Body::Txn(Ok(_)) => None,
            Body::Txn(Err(errors)) => errors.first().map(|error| error.what.to_string()),
            body => panic!("{body:?}"),
        };
        let refusal = missing.map(|what| {
            format!("Permission denied: token with AccessorID '{}' lacks permission {what}", id(9))
        });
        assert_eq!(errors, refusal, "{shown}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_agent_reports_callers_only_for_its_own_node() {
    let stage = stage();
    register(&stage, 2, "web");
    register(&stage, 3, "web");
    grant(&stage, 11, "agent", r#"node "n2" { policy = "write" }"#);
    let action = Op::AgentAction(Box::new(AgentAction {
        kind: AgentActionKind::DeregisterService,
        id: "web".into(),
        cause: CauseV1::AgentRequest,
        accessor: Some(id(12)),
        client: None,
        trace_id: 0,
    }));

    for (node, is_accepted) in [(2, true), (3, false), (4, false)] {
        let batch = Op::AgentWrites { id: NodeId([node; 16]), ops: vec![action.clone()] };
        let Body::Batch(results) = body(&stage, "agent", batch).await else { panic!("a batch") };
        assert_eq!(results[0].is_ok(), is_accepted, "n{node}: {results:?}");
    }
    assert!(ask(&stage, "agent", action).await.is_err(), "outside a batch, it has no node");
}
