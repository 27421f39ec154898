//! `/v1/query`: prepared queries. The rules of definitions, templates and selection have tests of
//! their own in `server/src/query`.

use serde_json::{Value, json};
use support::{Muster, Network, eventually};

fn register(dev: &Muster, node: &str, address: &str, status: &str) {
    let body = json!({"Node": node, "Address": address, "SkipNodeUpdate": false,
        "Service": {"Service": "redis", "Port": 8000, "Tags": ["v1"]},
        "Check": {"Node": node, "CheckID": "alive", "ServiceID": "redis", "Status": status}});
    assert_eq!(dev.put("/v1/catalog/register", body.to_string()), "true");
}

/// Creates a query and returns its id.
fn create(dev: &Muster, definition: &Value) -> String {
    let created = dev.http("POST", "/v1/query", definition.to_string());
    assert_eq!(created.status, 200, "{}", created.text());
    created.json()["ID"].as_str().expect("an id").to_owned()
}

fn nodes(found: &Value) -> Vec<&str> {
    let list = found["Nodes"].as_array().expect("a list");
    list.iter().filter_map(|entry| entry["Node"]["Node"].as_str()).collect()
}

/// Returns the index of all results. An agent would drop a last known one that is older than its namespace.
fn result_index(dev: &Muster, namespace: Option<&str>) -> u64 {
    let Some(name) = namespace else { return 1 };
    dev.json(&format!("/v1/namespace/{name}"))["ModifyIndex"].as_u64().expect("an index")
}

support::test_in_namespaces!(
    a_query_lives_from_its_creation_to_its_deletion,
    lists_and_names_come_back_as_they_were_sent,
    templates_answer_all_names_with_their_prefix,
    wrong_requests_have_consuls_errors,
);

fn a_query_lives_from_its_creation_to_its_deletion(namespace: Option<&str>) {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]).enter(namespace);
    dev.wait_for_leader();
    assert_eq!(dev.get("/v1/query").json(), json!([]));
    register(&dev, "a", "10.0.0.1", "passing");
    register(&dev, "b", "10.0.0.2", "critical");

    // Fields that were not sent stay `null`.
    let id = create(&dev, &json!({"Name": "cache", "Service": {"Service": "redis"}}));
    let path = format!("/v1/query/{id}");
    let shown = dev.get(&path);
    let definition = shown.json()[0].clone();
    assert_eq!((&definition["ID"], &definition["Name"]), (&json!(id), &json!("cache")));
    assert_eq!(definition["Service"]["Tags"], Value::Null);
    assert_eq!(dev.get("/v1/query").json(), json!([definition]));
    assert_eq!(shown.index(), definition["ModifyIndex"].as_u64().expect("an index"));

    let found = dev.get("/v1/query/Cache/execute");
    let index = result_index(&dev, namespace);
    assert_eq!(found.index(), index);
    let found = found.json();
    assert_eq!(nodes(&found), ["a"]);
    assert_eq!(
        (&found["Service"], &found["Datacenter"], &found["Failovers"], &found["Index"]),
        (&json!("redis"), &json!("dc1"), &json!(0), &json!(index))
    );
    assert_eq!(found["Nodes"][0]["Checks"][0]["CheckID"], "alive");

    // A blocking query for the definition returns when the definition changes.
    let index = shown.index();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| dev.get(&format!("{path}?index={index}&wait=60s")));
        let mut changed = definition.clone();
        changed["Service"]["IgnoreCheckIDs"] = json!(["alive"]);
        let updated = dev.http("PUT", &path, changed.to_string());
        assert_eq!((updated.status, &*updated.text()), (200, ""));
        let seen = waiting.join().expect("no panic");
        assert!(seen.index() > index);
        assert_eq!(seen.json()[0]["Service"]["IgnoreCheckIDs"], json!(["alive"]));
    });
    let found = dev.get(&format!("{path}/execute")).json();
    assert_eq!(nodes(&found).len(), 2);
    assert_eq!(nodes(&dev.get(&format!("{path}/execute?limit=1")).json()).len(), 1);

    let deleted = dev.http("DELETE", &path, "");
    assert_eq!((deleted.status, &*deleted.text()), (200, ""));
    for path in [&*path, "/v1/query/cache/execute", "/v1/query/cache/explain"] {
        let gone = dev.get(path);
        assert_eq!((gone.status, gone.text()), (404, dev.missing("Query not found")), "{path}");
    }

    // A blocking query for the list of definitions returns when a definition is added.
    let index = dev.get("/v1/query").index();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| dev.get(&format!("/v1/query?index={index}&wait=60s")));
        let id = create(&dev, &json!({"Name": "new", "Service": {"Service": "redis"}}));
        assert_eq!(waiting.join().expect("no panic").json()[0]["ID"], id);
        dev.http("DELETE", &format!("/v1/query/{id}"), "");
    });

    // A prepared query without a name is deleted together with its session.
    let session = eventually("a session", || {
        let made = dev.http("PUT", "/v1/session/create", r#"{"NodeChecks": []}"#);
        if made.status == 200 { Ok(made.json()["ID"].clone()) } else { Err(made.text()) }
    });
    let id = create(&dev, &json!({"Session": session, "Service": {"Service": "redis"}}));
    assert_eq!(dev.get(&format!("/v1/query/{id}/execute")).status, 200);
    dev.put(&format!("/v1/session/destroy/{}", session.as_str().expect("an id")), "");
    assert_eq!(dev.get("/v1/query").json(), json!([]));
}

fn lists_and_names_come_back_as_they_were_sent(namespace: Option<&str>) {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]).enter(namespace);
    dev.wait_for_leader();
    // Empty lists stay empty. In JSON keys, upper and lower case do not matter.
    let id = create(
        &dev,
        &json!({"name": "empty", "SERVICE": {"service": "x", "Tags": [], "ignorecheckids": [],
            "NodeMeta": {}, "ServiceMeta": {}, "Failover": {"Datacenters": [], "Targets": []}}}),
    );
    let service = dev.json(&format!("/v1/query/{id}"))[0]["Service"].clone();
    for (field, empty) in [
        ("/Tags", json!([])),
        ("/IgnoreCheckIDs", json!([])),
        ("/NodeMeta", json!({})),
        ("/ServiceMeta", json!({})),
        ("/Failover/Datacenters", json!([])),
        ("/Failover/Targets", json!([])),
    ] {
        assert_eq!(service.pointer(field), Some(&empty), "{field}");
    }
    for (name, path) in [
        ("with space", "with%20space"),
        ("a/b.c", "a/b.c"),
        ("50% + more?", "50%25%20+%20more%3F"),
        ("caf\u{e9}", "CAF%C3%89"),
        ("execute", "execute"),
        // This name has the form of an id, but no query has this id.
        ("8f246b77-f3e1-ff88-5b48-8ec93abf3e05", "8F246B77-f3e1-ff88-5b48-8ec93abf3e05"),
    ] {
        let id = create(&dev, &json!({"Name": name, "Service": {"Service": "x"}}));
        assert_eq!(dev.json(&format!("/v1/query/{id}"))[0]["Name"], name);
        let explained = dev.get(&format!("/v1/query/{path}/explain"));
        assert_eq!(
            (explained.status, explained.index()),
            (200, result_index(&dev, namespace)),
            "{name}"
        );
        assert_eq!(explained.json()["Query"]["ID"], id, "{name}");
        assert_eq!(dev.json(&format!("/v1/query/{path}/execute"))["Service"], "x", "{name}");
    }
}

fn templates_answer_all_names_with_their_prefix(namespace: Option<&str>) {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]).enter(namespace);
    dev.wait_for_leader();
    register(&dev, "a", "10.0.0.1", "passing");
    create(
        &dev,
        &json!({"Name": "geo-", "Template": {"Type": "name_prefix_match", "Regexp": "^geo-(.*?)-(.*)$"},
            "Service": {"Service": "${match(1)}", "Tags": ["${match(2)}"]}, "DNS": {"TTL": "10s"}}),
    );
    let explained = dev.get("/v1/query/geo-redis-v1/explain").json();
    assert_eq!(explained["Query"]["Service"]["Service"], "redis");
    assert_eq!(explained["Query"]["Service"]["Tags"], json!(["v1"]));
    let found = dev.get("/v1/query/geo-redis-v1/execute").json();
    assert_eq!((nodes(&found), &found["DNS"]["TTL"]), (vec!["a"], &json!("10s")));
    // If no instance is found, the result is an empty list and not an error.
    let none = dev.get("/v1/query/geo-redis-v2/execute");
    assert_eq!((none.status, &none.json()["Nodes"]), (200, &json!([])));
    // Templates support Go's regular expressions and Consul's conditions.
    create(
        &dev,
        &json!({"Name": "", "Template": {"Type": "name_prefix_match",
                "Regexp": "^(?P<tag>\\w+)\\Q.\\E(.+)\\z|^(.+)$", "RemoveEmptyTags": true},
            "Service": {"Service": "${match(1) == \"\" ? name.full : match(2)}",
                "Tags": ["${match(1)}"]}}),
    );
    for (name, service, tags) in
        [("v1.redis", "redis", json!(["v1"])), ("redis", "redis", json!([]))]
    {
        let explained = dev.json(&format!("/v1/query/{name}/explain"))["Query"]["Service"].clone();
        assert_eq!((&explained["Service"], &explained["Tags"]), (&json!(service), &tags));
        assert_eq!(nodes(&dev.json(&format!("/v1/query/{name}/execute"))), ["a"]);
    }
}

fn wrong_requests_have_consuls_errors(namespace: Option<&str>) {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]).enter(namespace);
    dev.wait_for_leader();
    let id = "8f246b77-f3e1-ff88-5b48-8ec93abf3e05";
    let query = |name: &str| json!({"Name": name, "Service": {"Service": "x"}});
    let mine = create(&dev, &query("taken"));
    let with = |field: &str, value: Value| {
        let mut query = query("q");
        query[field] = value;
        query.to_string()
    };
    let by_id = format!("/v1/query/{id}");
    let template = |service: &str, regexp: &str| {
        let template = json!({"Type": "name_prefix_match", "Regexp": regexp});
        json!({"Name": "t", "Template": template, "Service": {"Service": service}}).to_string()
    };
    let stored = dev.http("POST", "/v1/query", template("x", "")).json()["ID"].clone();
    let template_by_id = format!("/v1/query/{}/execute", stored.as_str().expect("an id"));
    for (method, path, body, status, text) in [
        ("POST", "/v1/query", String::new(), 400, "Request decode failed: EOF".to_owned()),
        (
            "POST",
            "/v1/query",
            with("Servise", json!({})),
            400,
            "Request decode failed: json: unknown field \"Servise\"".to_owned(),
        ),
        (
            "POST",
            "/v1/query",
            with("ID", json!(id)),
            500,
            "ID must be empty when creating a new prepared query".to_owned(),
        ),
        (
            "POST",
            "/v1/query",
            with("Service", json!({})),
            500,
            "Invalid prepared query: Must provide a Service name to query".to_owned(),
        ),
        (
            "POST",
            "/v1/query",
            with("Template", json!({"Type": "x"})),
            500,
            "raft apply failed: failed compiling template: Bad Template.Type 'x'".to_owned(),
        ),
        (
            "POST",
            "/v1/query",
            template("${nam}", ""),
            500,
            "raft apply failed: failed compiling template: Bad evaluation for '${nam}' in \
             Service.Service: At column 3, line 1: unknown variable accessed: nam"
                .to_owned(),
        ),
        (
            "POST",
            "/v1/query",
            template("x", "a{1001}"),
            500,
            "raft apply failed: failed compiling template: Bad Regexp: error parsing regexp: \
             invalid repeat count: `{1001}`"
                .to_owned(),
        ),
        (
            "POST",
            "/v1/query",
            with("DNS", json!({"TTL": "soon"})),
            500,
            "Invalid prepared query: Bad DNS TTL 'soon': time: invalid duration \"soon\""
                .to_owned(),
        ),
        (
            "POST",
            "/v1/query",
            with("Service", json!({"Service": "x", "Failover": {"NearestN": -1}})),
            500,
            "Invalid prepared query: Bad NearestN '-1', must be >= 0".to_owned(),
        ),
        (
            "POST",
            "/v1/query",
            with("Session", json!(id)),
            500,
            format!("raft apply failed: invalid session \"{id}\""),
        ),
        (
            "POST",
            "/v1/query",
            query("TAKEN").to_string(),
            500,
            "raft apply failed: name 'TAKEN' aliases an existing query name".to_owned(),
        ),
        (
            "POST",
            "/v1/query",
            query(&mine).to_string(),
            500,
            format!("raft apply failed: name '{mine}' aliases an existing query ID"),
        ),
        (
            "PUT",
            &by_id,
            query("q").to_string(),
            500,
            format!("Cannot modify non-existent prepared query: '{id}'"),
        ),
        (
            "DELETE",
            "/v1/query/x",
            String::new(),
            500,
            "Cannot modify non-existent prepared query: 'x'".to_owned(),
        ),
        ("GET", &by_id, String::new(), 404, "Query not found".to_owned()),
        (
            "GET",
            "/v1/query/x",
            String::new(),
            500,
            "failed prepared query lookup: index error: UUID must be 36 characters".to_owned(),
        ),
        (
            "GET",
            "/v1/query/taken/execute?limit=x",
            String::new(),
            500,
            "Bad limit: strconv.Atoi: parsing \"x\": invalid syntax".to_owned(),
        ),
        (
            "GET",
            "/v1/query/taken/execute?connect=maybe",
            String::new(),
            500,
            "Error parsing 'connect' value: strconv.ParseBool: parsing \"maybe\": invalid syntax"
                .to_owned(),
        ),
        (
            "GET",
            &template_by_id,
            String::new(),
            500,
            "prepared query templates can only be resolved up by name, not by ID".to_owned(),
        ),
        ("GET", "/v1/query/%2Fexplain", String::new(), 500, "Missing Query ID".to_owned()),
        ("PUT", "/v1/query/x/execute", String::new(), 405, "method PUT not allowed".to_owned()),
        ("PUT", "/v1/query", String::new(), 405, "method PUT not allowed".to_owned()),
    ] {
        let answer = dev.http(method, path, &body);
        let text = if status == 404 { dev.missing(&text) } else { text };
        assert_eq!((answer.status, answer.text()), (status, text), "{method} {path} {body}");
    }
}
