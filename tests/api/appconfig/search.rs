//! The search over services and files, and the labels of files.

use std::os::unix::fs::PermissionsExt as _;

use serde_json::{Value, json};
use support::appconfig::AppClient;
use support::process::cli;

use super::{column, start, start_with};
use crate::permissions::ROOT;

const READER: &str = "77777777-7777-7777-7777-777777777777";

/// Returns the names that a search finds, each with its matching addresses or lines.
fn found(api: &AppClient, query: &str) -> Vec<String> {
    let results = api.ok("GET", &format!("/v1/search?{query}"), "");
    let list = |value: &Value| value.as_array().cloned().expect("a list");
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    let services = list(&results["Services"]).into_iter();
    let services =
        services.map(|it| format!("{} {}", text(&it["Name"]), column(&it["Instances"], "Address")));
    let files = list(&results["Files"]).into_iter().map(|file| {
        let lines = list(&file["Lines"]).into_iter().map(|it| {
            let [before, found, after] = ["Before", "Match", "After"].map(|part| text(&it[part]));
            format!(" {}:{before}[{found}]{after}", it["Line"])
        });
        text(&file["Name"]) + &lines.collect::<String>()
    });
    services.chain(files).map(|line| line.trim().to_owned()).collect()
}

fn register(api: &AppClient, service: &str, address: &str) {
    let instance = json!({"Service": service, "Address": address, "Port": 80});
    let body = json!({"Node": "far", "Address": "10.9.9.9", "Service": instance});
    api.put("/v1/catalog/register", body.to_string());
}

#[test]
fn names_addresses_and_lines_are_found() {
    let (centre, api) = start();
    register(&api, "orders", "10.1.2.3");
    register(&api, "stock", "");
    api.put("file/shop/a.yml", "# first\r\ndb:\r\n  url: jdbc://10.1.2.3/Orders\r\n");
    api.put("file/shop/orders.properties", "title=\\u8BA2\\u5355\n");
    api.put("file/shop/wide", b"\xff\xfeo\0r\0d\0e\0r\0s\0");
    api.put("file/shop/binary", b"\x01\x02\0orders");
    api.put("file/shop/long", format!("{0}needle{0}\n", "é".repeat(81)).repeat(5));
    api.put("file/shop/old", "orders");
    api.ok("DELETE", "file/shop/old", "");

    let line = "a.yml 3:url: jdbc://10.1.2.3/[Orders]";
    assert_eq!(found(&api, "q=ORDERS"), ["orders", "orders.properties", line, "wide 1:[orders]"]);
    assert_eq!(found(&api, "q=10.1.2&kind=services"), ["orders 10.1.2.3:80"]);
    assert_eq!(found(&api, "q=10.9.9.9:80"), ["stock 10.9.9.9:80"]);
    assert_eq!(found(&api, "q=yml+shop"), ["a.yml"]);
    assert_eq!(found(&api, "q=%E8%AE%A2%E5%8D%95"), [r"orders.properties 1:title=[\u8BA2\u5355]"]);
    assert_eq!(found(&api, "q=.*"), [""; 0]);
    let long = |line| format!(" {line}:…{0}[needle]{0}…", "é".repeat(80));
    assert_eq!(found(&api, "q=needle"), [format!("long{}{}{}", long(1), long(2), long(3))]);

    for (limit, is_cut) in [(2, true), (3, false)] {
        let results = api.ok("GET", &format!("/v1/search?q=orders&limit={limit}"), "");
        assert_eq!((&results["Truncated"], &results["TimedOut"]), (&json!(is_cut), &json!(false)));
        assert_eq!(results["Files"].as_array().map(Vec::len), Some(limit));
    }
    let too_long = format!("q={}", "a".repeat(257));
    for query in [&too_long, "q=a%0Ab", "limit=0", "limit=1001", "kind=keys", "ns=missing"] {
        assert_eq!(api.get(&format!("/v1/search?{query}")).status, 400, "{query}");
    }
    api.put("/v1/namespace", r#"{"Name": "dev"}"#);
    api.put("file/shop/dev.yml?ns=dev", "orders: 1");
    assert_eq!(found(&api, "q=orders&ns=dev"), ["dev.yml 1:[orders]: 1"]);

    let address = format!("-http-addr={}", centre.agent.address());
    let (_, output, _) = cli(&["search", &address, "10.1.2.3"]);
    let lines =
        "service orders: 10.1.2.3:80 on far\nfile shop/a.yml:3: url: jdbc://10.1.2.3/Orders\n";
    assert_eq!(output, lines);
}

#[test]
fn results_say_whether_more_lines_or_instances_match() {
    let (_centre, api) = start();
    api.put("file/shop/complete", "needle\n".repeat(3));
    api.put("file/shop/cut", "needle\n".repeat(4));
    for (service, count) in [("complete", 5), ("cut", 6)] {
        for port in 1..=count {
            let id = format!("{service}-{port}");
            let instance = json!({"ID": id, "Service": service, "Port": port});
            let body = json!({"Node": "far", "Address": "10.9.9.9", "Service": instance});
            api.put("/v1/catalog/register", body.to_string());
        }
    }

    let files = api.ok("GET", "/v1/search?q=needle", "");
    let services = api.ok("GET", "/v1/search?q=10.9.9.9", "");
    for (at, has_more) in [(0_usize, false), (1, true)] {
        let file = &files["Files"][at];
        assert_eq!(file["Lines"].as_array().map(Vec::len), Some(3));
        assert_eq!(file["MoreLines"], has_more);

        let service = &services["Services"][at];
        assert_eq!(service["Instances"].as_array().map(Vec::len), Some(5));
        assert_eq!(service["MoreInstances"], has_more);
    }
}

#[test]
fn secrets_and_what_the_token_may_not_read_are_not_found() {
    let key = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&key, "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=").expect("written");
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o600)).expect("changed");
    let settings = format!(
        "acl {{ enabled = true, default_policy = \"deny\",
            tokens {{ initial_management = \"{ROOT}\", agent = \"{ROOT}\" }} }}
         appconfig {{ master_key_file = \"{}\" }}",
        key.path().display()
    );
    let (centre, root) = start_with(&settings, ROOT);
    register(&root, "web", "10.1.0.1");
    register(&root, "vault", "10.1.0.2");
    root.put("file/shop/plain", "abc1");
    root.put("file/shop/secret?secret", "abc2");
    root.put("file/shop/cipher-db", "abc3");
    root.put("file/shop/spring", "a={cipher}abc4\\\n  abc4\npass: '{cipher}abc5' # kept");
    root.put("draft/shop/plain", "abc6");
    root.put("draft/shop/planned", "abc7");
    root.put("file/base/public?public", "abc8");
    // The release stays unencrypted.
    root.put("file/bank/earlier", "abc9");
    root.put("policy/bank", r#"{"Secret": true}"#);
    assert_eq!(found(&root, "q=abc"), ["public 1:[abc]8", "plain 1:[abc]1"]);
    assert_eq!(found(&root, "q=pass"), ["spring 3:[pass]: '{cipher}…' # kept"]);
    assert_eq!(found(&root, "q=secret"), ["secret"]);
    assert_eq!(found(&root, "q=pla"), ["plain", "planned"]);
    assert_eq!(found(&root, "public"), ["public"]);

    let rules = r#"appconfig_prefix "shop/" { policy = "read" }
        service "web" { policy = "read" }
        node_prefix "" { policy = "read" }"#;
    root.put("/v1/acl/policy", json!({"Name": "reader", "Rules": rules}).to_string());
    let token = json!({"SecretID": READER, "Policies": [{"Name": "reader"}]});
    root.put("/v1/acl/token", token.to_string());
    let reader = AppClient::of(&centre.agent).with("X-Consul-Token", READER);
    assert_eq!(found(&reader, "q=abc"), ["plain 1:[abc]1"]);
    assert_eq!(found(&reader, "q=pla"), ["plain"]);
    assert_eq!(found(&reader, "q=10.1.0."), ["web 10.1.0.1:80"]);
    // Nor may the response reveal that something else matches.
    let response = reader.get("/v1/search?q=abc&limit=1");
    assert_eq!(response.json()["Truncated"], false);
    assert_eq!(response.header("x-consul-results-filtered-by-acls"), "");
    assert_eq!(found(&AppClient::of(&centre.agent), "q="), [""; 0]);
}

#[test]
fn labels_outlast_publications_and_select_files() {
    let (_centre, api) = start();
    let labels = || api.ok("GET", "file/shop/a?meta", "")["Labels"].clone();
    api.put("file/shop/a?labels=db,+pay%EF%BC%8Cdb", "1");
    api.put("file/shop/b?labels=dba", "1");
    assert_eq!(found(&api, "label=DB"), ["a"]);
    assert_eq!(found(&api, "q=pay"), ["a"]);
    assert_eq!(api.put("file/shop/a", "1")["Changed"], false);
    api.put("file/shop/a", "2");
    api.put("draft/shop/a", "3");
    api.put("file/shop/a?draft=1", "");
    api.put("grey/shop/a", r#"{"Match": [{"Percent": 1}], "Content": "4"}"#);
    api.put("promote/shop/a?rule=r1", "");
    assert_eq!(labels(), json!(["db", "pay"]));
    api.put("file/shop/a?labels=", "4");
    assert_eq!(labels(), Value::Null);
    assert_eq!(api.send("PUT", "file/shop/a?labels=a%0Ab", "4").status, 400);

    // What a client of Nacos has published belongs to its content.
    let data = r#"{"nacos":{"encryptedDataKey":"k","configTags":"old"}}"#;
    let file = json!({"App": "shop", "Name": "a", "Content": "5", "AdapterData": data});
    api.put("batch", json!({"Files": [file]}).to_string());
    assert_eq!(labels(), json!(["old"]));
    let stored = || {
        let history = api.ok("GET", "history/shop/a", "");
        serde_json::from_str::<Value>(history[0]["AdapterData"].as_str().expect("data")).ok()
    };
    api.put("file/shop/a?labels=new", "5");
    assert_eq!(stored(), Some(json!({"nacos": {"encryptedDataKey": "k", "configTags": "new"}})));
    api.put("file/shop/a", "6");
    assert_eq!(stored(), Some(json!({"nacos": {"configTags": "new"}})));
}

#[test]
fn a_property_is_only_removed_on_request() {
    let (_centre, api) = start();
    let send = |content: &str, change: Value| {
        api.send("POST", "properties", json!({"Content": content, "Changes": [change]}).to_string())
    };
    let removed = send("a=1\n#why\nb=2", json!({"Key": "a", "Value": null})).json();
    assert_eq!(removed["Properties"], json!([{"Key": "b", "Value": "2", "Comment": "why"}]));
    assert_eq!(send("a=1", json!({"Key": "a"})).status, 400);
    assert_eq!(send("a=\\u1", json!({"Key": "a", "Value": "1"})).status, 422);
    assert_eq!(send("", json!({"Key": "k".repeat(257), "Value": "1"})).status, 422);
}
