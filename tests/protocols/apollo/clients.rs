//! The meta service and the config service, with files that Muster's own API has published.

use support::thread;

use super::*;
use crate::harness::{DevAgent, ServerAndClient, admin, wait_until_ready};

#[test]
fn a_client_finds_the_service_reads_and_is_notified() {
    let agent = DevAgent::start(PORTS);
    let (client, files) = (apollo(&agent), admin(&agent));
    let services = client.ok("GET", "/services/config?appId=shop&ip=10.0.0.5", "").json();
    assert_eq!(services[0]["homepageUrl"], format!("http://{}/", client.address));
    assert_eq!(values(&client, "shop/default/application"), 404);

    files.put("file/shop/application.properties", "z=ü\r\na\\:b = 1\r\n");
    let first = notified(&client, "application", -1);
    let answer = client.ok("GET", "/configs/shop/default/Application.properties?ip=10.0.0.5", "");
    assert_eq!(answer.header("Content-Type"), "application/json;charset=UTF-8");
    let config = answer.json();
    assert_eq!(config["configurations"].to_string(), r#"{"z":"ü","a:b":"1"}"#);
    assert_eq!(
        ["appId", "cluster", "namespaceName"].map(|field| config[field].clone()),
        ["shop", "default", "Application.properties"]
    );
    let key = config["releaseKey"].as_str().expect("a key");
    let path = format!("shop/default/application?releaseKey={key}");
    assert_eq!(values(&client, &path), 304);
    let text = client.get("/configfiles/shop/default/application").text();
    assert_eq!(text, "z=\\u00FC\na\\:b=1\n");
    let json = client.get("/configfiles/json/shop/default/application").json();
    assert_eq!(json, config["configurations"]);

    // A namespace without a release can be watched too.
    let (poller, poll) = (client.clone(), poll_path(&[("application", first), ("db.yml", -1)]));
    let waiting = thread(move || poller.ok("GET", &poll, "").json());
    assert_eq!(files.subscribers("shop/application.properties", 1)[0]["Protocol"], "apollo");
    files.put("file/shop/db.yml", "a: 1\n");
    let changes = waiting.join().expect("a response");
    let id = &changes[0]["notificationId"];
    let messages = json!({"details": {"shop+default+db.yml": id}});
    assert_eq!(
        changes,
        json!([{"namespaceName": "db.yml", "notificationId": id, "messages": messages}])
    );
    let yaml = format!("shop/default/db.yml?messages={}", escaped(&messages));
    assert_eq!(values(&client, &yaml), json!({"content": "a: 1\n"}));
    let raw = client.get("/configfiles/raw/shop/default/db.yml");
    assert_eq!(raw.text(), "a: 1\n");
    assert_eq!(raw.header("Content-Security-Policy"), "sandbox");

    // The client comes from a server whose ids are higher.
    assert_eq!(notified(&client, "application", 1 << 40), first);
    let single =
        client.ok("GET", "/notifications?appId=shop&cluster=default&notificationId=-1", "");
    assert_eq!(single.json()["notificationId"], first);

    let many: Vec<_> = (0..501).map(|_| ("a", -1)).collect();
    for (path, status) in [
        (poll_path(&many), 400),
        (poll_path(&[]), 400),
        ("/notifications/v2?appId=shop&cluster=default&notifications=%5B".to_owned(), 400),
        ("/configs/sh%20op/default/application".to_owned(), 400),
        ("/configs/shop/default/%2E%2E%2Fa".to_owned(), 400),
        ("/configs/shop".to_owned(), 404),
    ] {
        assert_eq!(client.get(&path).json()["status"], status);
    }
}

#[test]
fn clusters_and_public_namespaces_are_layered() {
    let agent = DevAgent::start(&format!("{PORTS}apollo {{ poll_timeout = \"1s\" }}"));
    let (client, files) = (apollo(&agent), admin(&agent));
    for (variant, content) in [("", "at=default"), ("eu", "at=eu"), ("idc1", "at=idc1")] {
        files.put(&format!("file/shop/application.properties?variant={variant}"), content);
    }
    for (cluster, center, used) in
        [("eu", "idc1", "eu"), ("us", "idc1", "idc1"), ("us", "", "default")]
    {
        let config =
            client.get(&format!("/configs/shop/{cluster}/application?dataCenter={center}"));
        let config = config.json();
        assert_eq!([&config["cluster"], &config["configurations"]["at"]], [used, used]);
    }

    files.put("file/web/fx.common.properties", "a=private");
    assert_eq!(values(&client, "shop/default/FX.common"), 404);
    files.put("file/base/fx.common.properties?public", "a=1\nb=1");
    wait_for_values(&client, "shop/default/FX.common", &json!({"a": "1", "b": "1"}));
    let first = notified(&client, "fx.common", -1);
    files.put("file/shop/fx.common.properties", "b=2");
    let second = notified(&client, "fx.common", first);
    files.put("file/base/fx.common.properties", "a=3\nb=3");
    let third = notified(&client, "fx.common", second);
    let config = client.get("/configs/shop/default/fx.common").json();
    assert_eq!(config["configurations"], json!({"a": "3", "b": "2"}));
    let key = config["releaseKey"].as_str().expect("a key");
    assert!(key.contains('+') && first < second && second < third, "{key}");
    assert_eq!(values(&client, &format!("shop/default/fx.common?releaseKey={key}")), 304);
    assert_eq!(values(&client, "ApolloNoAppIdPlaceHolder/default/fx.common")["b"], "3");
    let timeout = client.get(&poll_path(&[("fx.common", third)]));
    assert_eq!((timeout.status, timeout.body.len()), (304, 0));
}

#[test]
fn values_are_served_during_an_outage_and_polls_outlast_it() {
    let mut pair = ServerAndClient::start(PORTS);
    let (client, path) = (apollo(&pair.client), "shop/default/application");
    admin(&pair.server).put("file/shop/application.properties", "a=on-disk");
    let rule = json!({"Match": [{"Addresses": ["10.0.0.9"]}], "Content": "a=grey"});
    admin(&pair.server).put("grey/shop/application.properties", rule.to_string());
    let known = notified(&client, "application", -1);
    let file = pair.dir.path().join("c2/last-known.redb");
    eventually("the file is on disk", || {
        let bytes = std::fs::read(&file).map_err(|error| error.to_string())?;
        bytes.windows(9).find(|part| *part == b"a=on-disk").map(drop).ok_or("not yet".to_owned())
    });

    pair.server.kill();
    assert_eq!(values(&client, path), json!({"a": "on-disk"}));
    pair.client.signal(libc::SIGTERM);
    pair.client.wait(support::PATIENCE);
    pair.client.start();
    eventually("the port is open", || support::http(&client.address, "GET", "/health", b""));
    wait_for_values(&client, &format!("{path}?ip=10.0.0.9"), &json!({"a": "grey"}));
    assert_eq!(notified(&client, "application", -1), known);
    assert_eq!(values(&client, "shop/default/unknown"), 503);

    let poller = client.clone();
    let waiting = thread(move || notified(&poller, "application", known));
    pair.server.start();
    wait_until_ready(&pair.server);
    admin(&pair.server).put("file/shop/application.properties", "a=new");
    assert!(waiting.join().expect("a notification") > known);
    assert_eq!(values(&client, path), json!({"a": "new"}));
}

#[test]
fn a_client_is_listed_with_the_release_and_the_label_of_its_last_read() {
    let agent = DevAgent::start(PORTS);
    let (client, files) = (apollo(&agent), admin(&agent));
    let (file, path) =
        ("shop/application.properties", "shop/default/application?ip=10.0.0.5&label=canary");
    files.put(&format!("file/{file}"), "v=old");
    let first = notified(&client, "application", -1);
    files.wait_for_subscriber(file, &json!({"Release": 0, "State": "behind"}));
    wait_for_values(&client, path, &json!({"v": "old"}));

    let rule = json!({"Match": [{"Labels": {"label": ["canary"]}}], "Content": "v=grey"});
    files.put(&format!("grey/{file}"), rule.to_string());
    notified(&client, "application", first);
    let labels = json!({"label": "canary"});
    files.wait_for_subscriber(file, &json!({"Release": 1, "State": "behind", "Labels": labels}));

    wait_for_values(&client, path, &json!({"v": "grey"}));
    files.wait_for_subscriber(file, &json!({"Release": 2, "Rule": "r1", "State": "current"}));
    files.put(&format!("promote/{file}?rule=r1"), "");
    files.wait_for_subscriber(file, &json!({"Release": 3, "Rule": "", "State": "current"}));
}

#[test]
fn an_app_id_in_another_case_finds_the_only_app_that_matches() {
    let agent = DevAgent::start(PORTS);
    let client = apollo(&agent);
    let files = admin(&agent);
    let path = "shop/default/application";
    assert_eq!(values(&client, path), 404);

    files.put("file/Shop/application.properties", "a=1");
    wait_for_values(&client, path, &json!({"a": "1"}));
    let first = notified(&client, "application", -1);
    files.put("file/Shop/application.properties", "a=2");
    assert!(notified(&client, "application", first) > first);
    wait_for_values(&client, path, &json!({"a": "2"}));

    files.put("file/SHOP/other.properties", "b=1");
    wait_for_values(&client, path, &404.into());
    files.put("file/shop/application.properties", "a=3");
    wait_for_values(&client, path, &json!({"a": "3"}));
    assert_eq!(values(&client, "shop/default/other"), 404);
}
