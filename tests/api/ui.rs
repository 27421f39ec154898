//! The web UI, and the endpoints below `/v1/internal/ui`, from which web UIs read their data.

use serde_json::{Value, json};
use support::{Muster, Network, eventually, http, now, thread};

#[test]
fn nodes_services_and_their_health_are_summarized() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]);
    dev.wait_for_leader();
    for (service, status) in [("web", "passing"), ("db", "critical")] {
        let body = json!({"Node": "other", "Address": "10.0.0.2", "Service": {"Service": service},
            "Check": {"Name": "up", "CheckID": format!("{service}-up"), "ServiceID": service,
                "Status": status}});
        assert_eq!(dev.put("/v1/catalog/register", body.to_string()), "true");
    }
    let nodes = eventually("the own node is in the catalog", || {
        let nodes = dev.json("/v1/internal/ui/nodes");
        match nodes.as_array().map(Vec::len) {
            Some(2) if nodes[0]["Checks"][0]["CheckID"] == "serfHealth" => Ok(nodes),
            _ => Err(nodes.to_string()),
        }
    });
    let names = |list: &Value, key: &str| -> Vec<String> {
        let items = list.as_array().expect("a list").iter();
        items.map(|item| item[key].as_str().unwrap_or_default().to_owned()).collect()
    };
    assert_eq!(names(&nodes, "Node"), ["n", "other"]);
    assert_eq!(names(&nodes[1]["Services"], "Service"), ["db", "web"]);
    assert_eq!(dev.json("/v1/internal/ui/node/OTHER"), nodes[1]);
    assert_eq!(dev.get("/v1/internal/ui/node/none").status, 404);

    let services = dev.json("/v1/internal/ui/services?filter=Node.Node==other");
    assert_eq!(names(&services, "Name"), ["db", "web"]);
    assert_eq!(
        (&services[0]["ChecksCritical"], &services[1]["ChecksPassing"]),
        (&json!(1), &json!(1))
    );

    let summary = dev.json("/v1/internal/ui/health-summary");
    assert_eq!(summary["Nodes"][1], json!({"Node": "other", "InstanceCount": 2}));
    assert_eq!(names(&summary["Checks"], "ServiceName"), ["db"]);

    let health = dev.json("/v1/internal/ui/catalog-overview");
    assert_eq!(health["Nodes"], json!([{"Total": 2, "Passing": 2, "Warning": 0, "Critical": 0}]));
    let db = json!({"Name": "db", "Total": 1, "Passing": 0, "Warning": 0, "Critical": 1});
    assert!(health["Services"].as_array().expect("a list").contains(&db), "{health}");
}

#[test]
fn list_of_services_can_be_watched() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]);
    dev.wait_for_leader();
    let index = dev.get("/v1/internal/ui/services").index();
    let body = json!({"Node": "other", "Address": "10.0.0.2", "Service": {"Service": "web"}});
    dev.put("/v1/catalog/register", body.to_string());
    let started = now();
    let answer = dev.get(&format!("/v1/internal/ui/services?index={index}&wait=60s"));
    assert!(answer.index() > index && started.elapsed().as_secs() < 30);
}

#[test]
fn locks_are_listed_and_can_be_watched() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n"]);
    dev.wait_for_leader();
    let node = r#"{"Node": "other", "Address": "10.0.0.2"}"#;
    assert_eq!(dev.put("/v1/catalog/register", node), "true");
    let session =
        dev.http("PUT", "/v1/session/create", r#"{"Node": "other", "Checks": []}"#).json();
    let session = session["ID"].as_str().expect("an id");
    dev.put("/v1/kv/free", "x");
    assert_eq!(dev.put(&format!("/v1/kv/jobs/%FF?acquire={session}"), "a value"), "true");
    let list = |locks: Value| json!({"Locks": locks, "Truncated": false});
    let first = json!({"Key": "jobs/\u{fffd}", "Session": session});
    for query in ["", "?stale", "?node=OTHER", &format!("?session={session}")] {
        let answer = dev.json(&format!("/v1/internal/ui/locks{query}"));
        assert_eq!(answer, list(json!([first])), "{query}");
    }
    assert_eq!(dev.json("/v1/internal/ui/locks?node=n"), list(json!([])));

    let index = dev.get("/v1/internal/ui/locks").index();
    let address = dev.address();
    let path = format!("/v1/internal/ui/locks?index={index}&wait=60s");
    let waiter = thread(move || http(&address, "GET", &path, b""));
    let second = json!({"Key": "leader", "Session": session});
    assert_eq!(dev.put(&format!("/v1/kv/leader?acquire={session}"), "x"), "true");
    let answer = waiter.join().expect("no panic").expect("an answer");
    assert_eq!(answer.json(), list(json!([first, second])));
}

#[test]
fn web_ui_is_served_with_dev_and_below_the_configured_path() {
    let dir = tempfile::tempdir().expect("a directory");
    let flags = ["-node=n", "-ui-content-path=tools/ui"];
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &flags);
    dev.wait_for_leader();
    let start = dev.get("/");
    assert_eq!((start.status, start.header("Location")), (301, "/tools/ui/"));
    let page = dev.get("/tools/ui/dc1/services");
    assert!(page.text().contains("data-node=\"n\""), "{}", page.text());
    assert_eq!(dev.get("/ui/").status, 404);
}
