//! The open API, and what clients see of its changes.

use support::process::cli;
use support::thread;

use super::*;
use crate::harness::{ACL, DevAgent, ROOT, admin, token};

/// The namespace `application` of the app `shop`, below `/openapi/v1`.
const MAIN: &str = "/envs/DEV/apps/shop/clusters/default/namespaces/application";
const CONFIG: &str = "shop/default/application";

#[derive(Clone)]
struct OpenApi(PortClient);

impl OpenApi {
    /// Creates the app `shop`.
    fn with_app(agent: &Muster) -> Self {
        let api = Self(apollo(agent).with("Authorization", "any token"));
        let app = json!({"appId": "shop", "name": "Shop", "orgId": "fx"});
        api.ok("POST", "/apps", json!({"app": app, "admins": [], "assignAppRoleToSelf": true}));
        api
    }

    fn status(&self, method: &str, path: &str, body: Value) -> u16 {
        self.0.send(method, &format!("/openapi/v1{path}"), body.to_string()).status
    }

    /// Returns the body of the response; `null` if it has none.
    #[track_caller]
    fn ok(&self, method: &str, path: &str, body: Value) -> Value {
        let answer = self.0.ok(method, &format!("/openapi/v1{path}"), body.to_string());
        if answer.body.is_empty() { Value::Null } else { answer.json() }
    }

    #[track_caller]
    fn get(&self, path: &str) -> Value {
        self.ok("GET", path, Value::Null)
    }

    #[track_caller]
    fn set(&self, namespace: &str, key: &str, value: &str) {
        let item = json!({"key": key, "value": value, "dataChangeLastModifiedBy": "ann"});
        self.ok("PUT", &format!("{namespace}/items/{key}?createIfNotExists=true"), item);
    }

    /// Sends the notes of a release to a path, and returns the release.
    #[track_caller]
    fn release(&self, path: &str) -> Value {
        self.ok(
            "POST",
            path,
            json!({"releaseTitle": "v", "releaseComment": "why", "releasedBy": "ann"}),
        )
    }
}

#[test]
fn items_are_published_and_rolled_back() {
    let agent = DevAgent::start(PORTS);
    let (api, client) = (OpenApi::with_app(&agent), apollo(&agent));
    assert_eq!(
        api.get("/apps?appIds=shop,web"),
        json!([{"appId": "shop", "name": "Shop", "orgId": "fx"}])
    );
    let item = json!({"key": "a/b", "value": "1", "comment": "why", "dataChangeCreatedBy": "ann"});
    let created = api.ok("POST", &format!("{MAIN}/items"), item.clone());
    // Java's client parses times with a numeric zone.
    assert!(created["dataChangeCreatedTime"].as_str().is_some_and(|it| it.ends_with("+0000")));
    assert_eq!(api.get(&format!("{MAIN}/encodedItems/YS9i"))["comment"], "why");
    assert_eq!(
        (values(&client, CONFIG), api.get(&format!("{MAIN}/releases/latest"))),
        (json!(404), Value::Null)
    );

    let mut releases = Vec::new();
    for value in ["1", "2", "2"] {
        api.set(MAIN, "n", value);
        releases.push(api.release(&format!("{MAIN}/releases")));
        assert_eq!(values(&client, CONFIG), json!({"a/b": "1", "n": value}));
    }
    let file = admin(&agent).get("file/shop/application.properties").text();
    assert_eq!(file, "# why\na/b=1\nn=2\n");
    let newest = &admin(&agent).ok("GET", "history/shop/application.properties", "")[0];
    assert_eq!([&newest["Protocol"], &newest["Comment"]], ["apollo", "v: why"]);

    let rollback =
        |n: usize| format!("/envs/DEV/releases/{}/rollback?operator=ann", releases[n]["id"]);
    assert_eq!(api.status("PUT", &rollback(1), Value::Null), 400, "it is not the latest");
    for n in [2, 1] {
        api.ok("PUT", &rollback(n), Value::Null);
        assert_eq!(api.get(&format!("{MAIN}/releases/latest")), releases[n - 1]);
    }
    assert_eq!(api.status("PUT", &rollback(0), Value::Null), 400, "it is the only one");
    assert_eq!(values(&client, CONFIG)["n"], "1");

    // Items that are edited at once, or while another protocol publishes, are all kept.
    let writers = ["p", "q", "r", "s"].map(|key| {
        let api = api.clone();
        thread(move || api.set(MAIN, key, "1"))
    });
    writers.into_iter().for_each(|writer| writer.join().expect("written"));
    api.ok("DELETE", &format!("{MAIN}/items/n?operator=ann"), Value::Null);
    admin(&agent).put("file/shop/application.properties", "n=1\nother=1\n");
    let wanted = json!({"other": "1", "p": "1", "q": "1", "r": "1", "s": "1"});
    assert_eq!(api.release(&format!("{MAIN}/releases"))["configurations"], wanted);
    let page = api.get(&format!("{MAIN}/items/?page=1&size=4"));
    assert_eq!((&page["total"], page["content"].as_array().map(Vec::len)), (&json!(5), Some(1)));

    for (method, path, body, status) in [
        ("POST", "/apps".to_owned(), json!({"app": {"appId": "shop"}}), 400),
        ("POST", "/apps".to_owned(), json!({"app": {"appId": "a b"}}), 400),
        ("POST", format!("{MAIN}/items"), json!({"key": "p", "value": "2"}), 400),
        ("POST", format!("{MAIN}/items"), json!({"key": "k".repeat(300), "value": "2"}), 400),
        ("POST", format!("{MAIN}/items"), json!([]), 400),
        ("POST", "/unknown".to_owned(), Value::from(vec![0; 100_001]), 400),
        ("PUT", format!("{MAIN}/items/new"), json!({"key": "new", "value": "2"}), 404),
        ("POST", format!("{MAIN}/releases"), json!({}), 400),
        ("POST", format!("{MAIN}2/items"), item.clone(), 404),
        ("POST", format!("{}/items", MAIN.replace("default", "eu")), item.clone(), 404),
        ("POST", format!("{}/items", MAIN.replace("shop", "web")), item, 404),
        ("PUT", "/envs/DEV/releases/1/rollback".to_owned(), Value::Null, 404),
    ] {
        assert_eq!(api.status(method, &path, body), status, "{method} {path}");
    }
    assert_eq!(api.get(MAIN)["items"].as_array().map(Vec::len), Some(5));
}

#[test]
fn a_batch_of_items_is_one_change_of_the_draft_or_none() {
    let agent = DevAgent::start(PORTS);
    let api = OpenApi::with_app(&agent);
    let send = |verb: &str, body: Value| {
        let method = if verb == "update" { "PUT" } else { "POST" };
        api.status(method, &format!("{MAIN}/items/batch-{verb}?operator=ann"), body)
    };
    let draft = || admin(&agent).ok("GET", "draft/shop/application.properties?meta", "");
    let item = |key: &str, value: &str| json!({"key": key, "value": value});

    let typed = json!({"key": "a", "value": "1", "type": 1, "comment": "why"});
    assert_eq!(send("create", json!([typed, item("b", "1"), item("c", "1"), item("d", "1")])), 200);
    let first = draft()["Revision"].as_u64().expect("a number");
    assert_eq!(send("update", json!([item("b", "0"), item("a", "2"), item("b", "2")])), 200);
    assert_eq!(send("delete", json!(["c", "d"])), 200);
    let before = draft();
    assert_eq!(before["Revision"], first + 2);

    for (verb, body, status) in [
        ("create", json!([item("e", "1"), item("a", "3")]), 400),
        ("create", json!([item("e", "1"), item("e", "2")]), 400),
        ("create", json!([item("e", "1"), {"key": "f"}]), 400),
        ("create", json!([item("e", "1"), null]), 400),
        ("create", item("e", "1"), 400),
        ("update", json!([item("a", "3"), item("c", "3")]), 404),
        ("update", json!([]), 400),
        ("delete", json!(["a", "c"]), 404),
        ("delete", json!(["a", ""]), 400),
        ("rename", json!(["a"]), 404),
    ] {
        assert_eq!(send(verb, body.clone()), status, "{verb} {body}");
    }
    assert_eq!(draft(), before);
    api.release(&format!("{MAIN}/releases"));
    let file = admin(&agent).get("file/shop/application.properties").text();
    assert_eq!(file, "# [type=number] why\na=2\nb=2\n");

    for key in ["batch-create", "batch-update"] {
        api.set(MAIN, key, "1");
        assert_eq!(api.get(&format!("{MAIN}/items/{key}"))["value"], "1");
    }
}

#[test]
fn clusters_namespaces_and_environments_are_created() {
    let settings = r#"apollo { envs { DEV = "default", PRO = "pro" }
        listeners = [{ port = 8081, namespace = "pro" }] }"#;
    let agent = DevAgent::start(&format!("{PORTS}{settings}"));
    admin(&agent).put("/v1/namespace", r#"{"Name": "pro"}"#);
    let (api, client) = (OpenApi::with_app(&agent), apollo(&agent));
    api.ok("POST", "/envs/DEV/apps/shop/clusters", json!({"name": "eu", "appId": "shop"}));
    assert_eq!(
        api.get("/apps/shop/envclusters"),
        json!([{"env": "DEV", "clusters": ["default", "eu"]}, {"env": "PRO", "clusters": ["default"]}])
    );
    let create =
        |namespace: Value| api.ok("POST", "/apps/shop/appnamespaces", namespace)["name"].clone();
    assert_eq!(create(json!({"name": "db", "format": "yml"})), "db.yml");
    assert_eq!(
        create(json!({"name": "common", "format": "properties", "isPublic": true})),
        "fx.common"
    );
    let listed = api.get("/envs/DEV/apps/shop/clusters/eu/namespaces");
    let listed = listed.as_array().expect("a list").iter();
    let listed: Value =
        listed.map(|it| json!([it["namespaceName"], it["format"], it["isPublic"]])).collect();
    assert_eq!(
        listed,
        json!([
            ["application", "properties", false],
            ["db.yml", "yml", false],
            ["fx.common", "properties", true]
        ])
    );

    let yaml = "/envs/PRO/apps/shop/clusters/default/namespaces/db.yml";
    api.set(yaml, "content", "a: [");
    assert_eq!(api.status("POST", &format!("{yaml}/releases"), json!({"releaseTitle": "v"})), 400);
    api.set(yaml, "content", "a: 1");
    api.release(&format!("{yaml}/releases"));
    assert_eq!(
        values(&PortClient::of(&agent, 8081), "shop/default/db.yml"),
        json!({"content": "a: 1"})
    );
    assert_eq!(values(&client, "shop/default/db.yml"), 404);
    assert_eq!(api.status("GET", &MAIN.replace("DEV", "UAT"), Value::Null), 400);

    // Another app replaces a value of the public namespace.
    let public = MAIN.replace("application", "fx.common");
    api.ok("POST", "/apps", json!({"app": {"appId": "web"}}));
    for (namespace, key) in [(&public, "a"), (&public.replace("shop", "web"), "b")] {
        api.set(namespace, key, "1");
        api.release(&format!("{namespace}/releases"));
    }
    assert_eq!(values(&client, "web/default/fx.common"), json!({"a": "1", "b": "1"}));
    assert_eq!(values(&client, "shop/default/fx.common"), json!({"a": "1"}));
}

#[test]
fn a_branch_reaches_only_its_clients_until_it_is_merged() {
    let agent = DevAgent::start(PORTS);
    let (api, client) = (OpenApi::with_app(&agent), apollo(&agent));
    api.set(MAIN, "a", "main");
    api.set(MAIN, "b", "main");
    api.release(&format!("{MAIN}/releases"));
    let seen = || {
        ["ip=10.0.0.1", "ip=10.0.0.2&label=blue", "ip=10.0.0.2"]
            .map(|query| values(&client, &format!("{CONFIG}?{query}"))["a"].clone())
    };
    for end in ["abandon", "merge"] {
        assert_eq!(api.get(&format!("{MAIN}/branches")), Value::Null);
        let created = api.ok("POST", &format!("{MAIN}/branches?operator=ann"), Value::Null);
        let name = created["clusterName"].as_str().expect("a name");
        let (branch, known) =
            (format!("{MAIN}/branches/{name}"), notified(&client, "application", -1));
        let set_rule = |ips: Value, labels: Value| {
            let rule =
                json!([{"clientAppId": "shop", "clientIpList": ips, "clientLabelList": labels}]);
            api.ok("PUT", &format!("{branch}/rules?operator=ann"), json!({"ruleItems": rule}));
            assert_eq!(api.get(&format!("{branch}/rules"))["ruleItems"], rule);
        };
        api.set(&MAIN.replace("default", name), "a", "grey");
        set_rule(json!(["10.0.0.1"]), json!([]));
        assert_eq!(seen(), ["main", "main", "main"]);
        let release = api.release(&format!("{branch}/releases"));
        assert_eq!(release["configurations"], json!({"a": "grey", "b": "main"}));
        assert!(notified(&client, "application", known) > known);
        assert_eq!(seen(), ["grey", "main", "main"]);
        set_rule(json!([]), json!(["blue"]));
        assert_eq!(seen(), ["main", "grey", "main"]);
        if end == "abandon" {
            api.ok("DELETE", &format!("{branch}?operator=ann"), Value::Null);
            assert_eq!(seen(), ["main", "main", "main"]);
        } else {
            api.release(&format!("{branch}/merge?deleteBranch=true"));
            assert_eq!(seen(), ["grey", "grey", "grey"]);
        }
    }
    assert_eq!(admin(&agent).ok("GET", "grey/shop/application.properties", ""), json!([]));
}

#[test]
fn the_clients_of_a_branch_get_later_releases_and_rollbacks() {
    let agent = DevAgent::start(PORTS);
    let (api, client) = (OpenApi::with_app(&agent), apollo(&agent));
    let set = |namespace: &str, keys: &[&str], value: &str| {
        keys.iter().for_each(|key| api.set(namespace, key, value));
    };
    set(MAIN, &["k", "db", "pinned", "gone"], "old");
    api.release(&format!("{MAIN}/releases"));
    api.ok("POST", &format!("{MAIN}/branches"), Value::Null);
    let (branch, items) =
        (format!("{MAIN}/branches/default@branch"), MAIN.replace("default", "default@branch"));
    let rule = json!({"clientAppId": "shop", "clientIpList": [], "clientLabelList": ["blue"]});
    api.ok("PUT", &format!("{branch}/rules"), json!({"ruleItems": [rule]}));
    api.set(&items, "k", "grey");
    api.set(&items, "pinned", "old");
    let first = api.release(&format!("{branch}/releases"))["configurations"].take();
    set(&items, &["k", "db"], "unpublished");

    set(MAIN, &["k", "db", "pinned"], "new");
    api.ok("DELETE", &format!("{MAIN}/items/gone"), Value::Null);
    let release = api.release(&format!("{MAIN}/releases"));
    let grey = || values(&client, &format!("{CONFIG}?label=blue"));
    assert_eq!(grey(), json!({"k": "grey", "db": "new", "pinned": "old"}));
    api.ok("PUT", &format!("/envs/DEV/releases/{}/rollback", release["id"]), Value::Null);
    assert_eq!(grey(), first);
}

#[test]
fn an_item_keeps_its_type() {
    let agent = DevAgent::start(PORTS);
    let (api, items) = (OpenApi::with_app(&agent), format!("{MAIN}/items"));
    let item =
        |number: i32| json!({"key": "on", "value": "true", "type": number, "comment": "why"});
    assert_eq!(api.status("POST", &items, item(4)), 400);
    assert_eq!(api.ok("POST", &items, item(2))["type"], 2);
    api.set(MAIN, "on", "false");
    assert_eq!(api.release(&format!("{MAIN}/releases"))["configurations"], json!({"on": "false"}));
    let found = api.get(&format!("{items}/on"));
    assert!(found["type"] == 2 && found["comment"] == "why", "{found}");
}

/// Starts an agent with a master key. Also returns a client that may read all but secret files.
fn agent_with_secrets() -> (DevAgent, PortClient) {
    let dir = tempfile::tempdir().expect("a directory");
    let key = dir.path().join("master-key");
    assert_eq!(cli(&["appconfig", "key", "create", &key.to_string_lossy()]).0, 0);
    let agent = DevAgent::start(&format!("{PORTS}{ACL}appconfig {{ master_key_file = {key:?} }}"));
    let secret = token(&agent, r#"appconfig_prefix "" { policy = "read" }"#);
    let reader = apollo(&agent).with("Authorization", &secret);
    (agent, reader)
}

#[test]
fn a_new_variant_of_a_secret_file_is_secret() {
    let (agent, reader) = agent_with_secrets();
    let (api, file) = (OpenApi(apollo(&agent).with("Authorization", ROOT)), "shop/db.properties");
    let publish = |query: &str| admin(&agent).put(&format!("file/{file}?force&{query}"), "pw=1");
    publish("");
    publish("variant=early");
    let (address, secret) = (format!("-http-addr={}", agent.address()), format!("-token={ROOT}"));
    let (code, _, error) = cli(&["appconfig", "secret", &address, &secret, "-variant=", file]);
    assert!(code == 0 && error.contains(r#"-variant="early", the file is not secret"#), "{error}");

    api.ok("POST", "/envs/DEV/apps/shop/clusters", json!({"name": "eu", "appId": "shop"}));
    let namespace = "/envs/DEV/apps/shop/clusters/eu/namespaces/db";
    api.set(namespace, "pw", "2");
    api.release(&format!("{namespace}/releases"));
    for query in ["variant=us", "variant=open&secret=false", "variant=early"] {
        publish(query);
    }
    let status = |cluster: &str| reader.get(&format!("/configs/shop/{cluster}/db")).status;
    assert_eq!(["eu", "us", "open", "early"].map(status), [403, 403, 200, 200]);
    let draft = format!("draft/{file}?variant=asia");
    admin(&agent).put(&draft, "pw=3");
    assert_eq!(admin(&agent).ok("GET", &format!("{draft}&meta"), "")["Secret"], true);
}

#[test]
fn an_unusable_public_file_leaves_a_client_its_own_values() {
    let (agent, reader) = agent_with_secrets();
    for (name, content, status) in [("secret", "b=1", 403), ("force", r"b=\uZ", 422)] {
        admin(&agent).put(&format!("file/shop/{name}.properties"), "a=1");
        admin(&agent).put(&format!("file/base/{name}.properties?public&{name}"), content);
        assert_eq!(values(&reader, &format!("shop/default/{name}")), json!({"a": "1"}));
        let without_own = reader.get(&format!("/configs/web/default/{name}"));
        assert_eq!(without_own.status, status);
        assert!(without_own.text().contains(&format!("base/{name}.properties")));
    }
}

#[test]
fn a_write_for_one_environment_never_replaces_the_values_of_another() {
    let agent = DevAgent::start("ports { apollo = 8080 }");
    let api = OpenApi::with_app(&agent);
    let production = MAIN.replace("DEV", "PRO");
    api.set(&production, "db", "old");
    api.release(&format!("{production}/releases"));
    api.set(&production.replace("PRO", "pro"), "db", "live");
    let release = api.release(&format!("{production}/releases"));

    for (method, path, body) in [
        ("PUT", format!("{MAIN}/items/db"), json!({"key": "db", "value": "test"})),
        ("POST", format!("{MAIN}/releases"), json!({"releaseTitle": "v"})),
        ("POST", format!("{MAIN}/branches"), json!({})),
        ("PUT", format!("/envs/DEV/releases/{}/rollback", release["id"]), json!({})),
    ] {
        let answer = api.0.send(method, &format!("/openapi/v1{path}"), body.to_string());
        assert!(answer.status == 400 && answer.text().contains("apollo.envs"), "{path}");
    }

    assert_eq!(values(&apollo(&agent), CONFIG), json!({"db": "live"}));
    assert_eq!(api.get("/apps")[0]["name"], "Shop", "the declaration keeps its other fields");
}
