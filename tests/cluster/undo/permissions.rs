//! Undo shows and writes nothing that a token could not write itself.

use serde_json::json;
use support::Muster;

use super::{ROOT, ask, hinted_index, put, put_large_tree, run, run_as, start, value};

/// Creates a token with these rules, and returns its secret.
fn token(agent: &Muster, name: &str, rules: &str) -> String {
    put(agent, "/v1/acl/policy", &json!({"Name": name, "Rules": rules}).to_string());
    let token = put(agent, "/v1/acl/token", &json!({"Policies": [{"Name": name}]}).to_string());
    token["SecretID"].as_str().expect("a secret").to_owned()
}

#[test]
fn the_past_needs_the_permission_to_write() {
    let cluster = start(1, ROOT);
    let agent = &cluster.servers[0];
    let reader = token(agent, "reader", r#"key_prefix "" { policy = "read" }"#);
    let writer = token(agent, "writer", r#"key_prefix "app/" { policy = "write" }"#);
    put(agent, "/v1/kv/app/password", "leaked");
    let leaked_at = ask(agent, ROOT, "GET", "/v1/kv/app/password", "").index();
    put(agent, "/v1/kv/app/password", "replaced");

    for token in ["", &reader] {
        assert_eq!(ask(agent, token, "GET", "/v1/kv-history/app/password", "").status, 403);
    }
    assert_eq!(
        ask(agent, &writer, "GET", "/v1/kv-history/app/password", "").json()["Versions"][1]["Index"],
        leaked_at
    );
    let past =
        ask(agent, &reader, "GET", &format!("/v1/kv/app/password?raw&at-index={leaked_at}"), "");
    assert!(!past.text().contains("leaked"), "{}", past.text());

    put(agent, "/v1/kv/apple/private", "1");
    let index = hinted_index(&run(agent, "kv delete", &["-recurse", "app"]));
    for token in ["", &reader, &writer] {
        assert_eq!(ask(agent, token, "GET", "/v1/undo", "").json()["Events"], json!([]));
        let refused = ask(agent, token, "PUT", &format!("/v1/undo/{index}?dry-run"), "");
        assert!(refused.status == 403 && !refused.text().contains("apple"), "{}", refused.text());
    }
}

#[test]
fn a_namespace_needs_the_permissions_for_its_data_and_a_new_owner_gets_none_of_it() {
    let cluster = start(1, ROOT);
    let agent = &cluster.servers[0];
    let keys = r#"namespace "shop" { key_prefix "" { policy = "write" } }"#;
    let operator = token(agent, "operator", r#"operator = "write""#);
    let team = token(agent, "team", keys);
    let both = token(agent, "both", &format!("operator = \"write\"\n{keys}"));
    run(agent, "namespace create", &["shop"]);
    put(agent, "/v1/kv/k?ns=shop", "kept");
    (0..12)
        .for_each(|n| _ = put(agent, &format!("/v1/kv/large/{n}?ns=shop"), &"x".repeat(100_000)));
    let tree = hinted_index(&run(agent, "kv delete", &["-namespace=shop", "-recurse", "large/"]));
    assert_eq!(run_as(agent, &team, "undo", &["-dry-run", &tree]).0, 0);
    let namespace = hinted_index(&run(agent, "namespace delete", &["shop"]));
    run(agent, "namespace create", &["shop"]);

    for (token, index) in [(&operator, &namespace), (&team, &namespace), (&team, &tree)] {
        assert_eq!(ask(agent, token, "PUT", &format!("/v1/undo/{index}"), "").status, 403);
    }
    assert_eq!(
        ask(agent, &team, "GET", "/v1/kv-history/k?ns=shop", "").json()["Versions"],
        json!([])
    );
    for index in [&namespace, &tree] {
        assert_eq!(run_as(agent, &both, "undo", &[index]).0, 0);
    }
    assert_eq!(value(agent, "k", "&ns=shop").as_deref(), Some("kept"));
    assert!(value(agent, "large/0", "&ns=shop").is_some());
}

#[test]
fn only_management_lists_snapshots_or_erases() {
    let cluster = start(1, ROOT);
    let agent = &cluster.servers[0];
    let operator =
        token(agent, "operator", "operator = \"write\"\nkey_prefix \"\" { policy = \"write\" }");
    put_large_tree(agent, 1);

    for (method, path) in [("GET", "/v1/snapshot/scheduled"), ("DELETE", "/v1/undo")] {
        assert_eq!(ask(agent, &operator, method, path, "").status, 403);
        assert_eq!(ask(agent, ROOT, method, path, "").status, 200);
    }
}
