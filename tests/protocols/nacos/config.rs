//! Configuration files over gRPC and HTTP, and what Muster's own API sees of them.

use serde_json::{Value, json};
use support::nacos::CLIENT_IP;
use support::thread;

use super::client::{HttpClient, JavaClient, PORT, config, escaped};
use crate::harness::{DevAgent, admin};

/// The MD5 sums of `a` and `b`.
const MD5_A: &str = "0cc175b9c0f1b6a831c399e269772661";
const MD5_B: &str = "92eb5ffee6ae2fec3ad71c777531578f";

const FILE: &str = "dataId=app.yml&group=shop";
const CHANGE: &str = "ConfigChangeNotifyRequest";

fn names(push: &Value) -> Value {
    json!({"dataId": push["dataId"], "group": push["group"], "tenant": push["tenant"]})
}

#[test]
fn listeners_learn_of_releases_from_any_protocol() {
    let agent = DevAgent::start(PORT);
    let client = JavaClient::of(&agent);
    assert_eq!(client.query("app.yml")["errorCode"], 300);
    assert_eq!(client.publish("app.yml", "a", json!({"type": "yaml"}))["resultCode"], 200);
    let found = client.query("public/app.yml");
    assert_eq!((&found["content"], &found["md5"]), (&json!("a"), &json!(MD5_A)));
    assert!(found["contentType"] == "yaml" && found["lastModified"].is_u64(), "{found}");
    assert_eq!(admin(&agent).get("file/shop/app.yml").text(), "a");
    assert_eq!(admin(&agent).get("history/shop/app.yml").json()[0]["Protocol"], "nacos");

    // Java finds the file by the tenant that it has sent. The namespace `dev` does not exist yet.
    let own = json!({"dataId": "app.yml", "group": "shop", "tenant": "public"});
    let changed = client.listen(&[("public/app.yml", ""), ("dev/app.yml", ""), ("none", "")]);
    assert_eq!(changed["changedConfigs"], json!([own]));
    assert_eq!(client.listen(&[("public/app.yml", MD5_A)])["changedConfigs"], json!([]));
    admin(&agent).subscribers("shop/app.yml", 1);
    let listeners = HttpClient::of(&agent).json(&format!("GET /v1/cs/configs/listener?{FILE}"));
    assert_eq!(listeners["lisentersGroupkeyStatus"], json!({CLIENT_IP: MD5_A}));

    // UTF-16 becomes the text whose sum the client computes.
    admin(&agent).put("file/shop/app.yml", b"\xff\xfeb\0");
    assert_eq!(names(&client.push(CHANGE)), own);
    assert_eq!(client.query("app.yml")["md5"], MD5_B);
    assert_eq!(client.publish("dev/app.yml", "not: [yaml", json!({}))["resultCode"], 200);
    assert_eq!(client.push(CHANGE)["tenant"], "dev");
    client.ok(
        "ConfigRemoveRequest",
        "ConfigRemoveResponse",
        config("app.yml", json!({"tag": null})),
    );
    assert_eq!(names(&client.push(CHANGE)), own);
    assert_eq!(client.query("app.yml")["errorCode"], 300);

    let request = json!({"listen": false, "configListenContexts": [own]});
    client.ok("ConfigBatchListenRequest", "ConfigChangeBatchListenResponse", request);
    admin(&agent).subscribers("shop/app.yml", 0);
}

#[test]
fn check_and_set_needs_the_current_sum_and_history_has_the_earlier_content() {
    let agent = DevAgent::start(PORT);
    let (client, http) = (JavaClient::of(&agent), HttpClient::of(&agent));
    assert_eq!(client.publish("app.yml", "a", json!({"casMd5": MD5_B}))["resultCode"], 200);
    let refused = client.publish("app.yml", "c", json!({"casMd5": MD5_B}));
    assert!(refused["errorCode"] == 500 && refused["success"] == false, "{refused}");
    let publish = format!("POST /v1/cs/configs?{FILE}&content=b");
    assert_eq!(http.with("casMd5", MD5_B).send(&publish).status, 500);
    assert_eq!(http.with("casMd5", MD5_A).text(&publish), "true");
    assert_eq!(http.text(&format!("DELETE /v1/cs/configs?{FILE}")), "true");
    assert_eq!(client.publish("app.yml", "d", json!({"encryptedDataKey": "k"}))["resultCode"], 200);
    assert_eq!(client.query("app.yml")["encryptedDataKey"], "k");

    let page = http.json(&format!("GET /v1/cs/history?search=accurate&{FILE}&pageNo=1&pageSize=9"));
    let entries = page["pageItems"].as_array().expect("a list").iter().map(|entry| {
        let id = entry["id"].as_str().expect("an id");
        let whole = http.json(&format!("GET /v1/cs/history?nid={id}&{FILE}"));
        assert_eq!(whole["opType"], entry["opType"]);
        format!("{}{}", entry["opType"].as_str().expect("a text").trim(), whole["content"])
    });
    assert_eq!(entries.collect::<Vec<_>>(), [r#"I"d""#, r#"D"b""#, r#"U"a""#, r#"I"a""#]);
}

#[test]
fn beta_and_tag_releases_reach_only_their_clients() {
    let agent = DevAgent::start(PORT);
    let (beta, http) = (JavaClient::of(&agent), HttpClient::of(&agent));
    assert_eq!(beta.publish("app.yml", "b", json!({"betaIps": CLIENT_IP}))["errorCode"], 400);
    beta.publish("app.yml", "a", json!({}));
    beta.listen(&[("app.yml", MD5_A)]);
    let publish = format!("POST /v1/cs/configs?{FILE}&content=");
    http.with("betaIps", &format!("10.1.1.1,{CLIENT_IP}")).text(&format!("{publish}b"));
    beta.push(CHANGE);
    let found = beta.query("app.yml");
    assert_eq!((&found["content"], &found["beta"]), (&json!("b"), &json!(true)));
    let in_gbk = http.send_form(&format!("POST /v1/cs/configs?{FILE}"), "content=%D6%D0%CE%C4");
    assert_eq!(in_gbk.status, 400);
    assert_eq!(http.text(&format!("GET /v1/cs/configs?{FILE}&beta=false")), "a");
    assert_eq!(http.text(&format!("GET /v1/cs/configs?{FILE}")), "a");
    let described = http.json(&format!("GET /v1/cs/configs?beta=true&{FILE}"));
    assert_eq!(described["data"]["betaIps"], format!("10.1.1.1,{CLIENT_IP}"));
    assert_eq!(http.json(&format!("DELETE /v1/cs/configs?beta=true&{FILE}"))["data"], true);
    beta.push(CHANGE);
    assert_eq!(beta.query("app.yml")["content"], "a");

    http.text(&format!("{publish}t&tag=blue"));
    let tagged = JavaClient::with_labels(&agent, json!({"Vipserver-Tag": "blue"}));
    assert_eq!(tagged.query("app.yml")["content"], "t");
    assert_eq!(http.with("Vipserver-Tag", "blue").text(&format!("GET /v1/cs/configs?{FILE}")), "t");
    assert_eq!(http.text(&format!("GET /v1/cs/configs?{FILE}&tag=blue")), "t");
    assert_eq!(http.send(&format!("GET /v1/cs/configs?{FILE}&tag=red")).status, 404);
    http.text(&format!("DELETE /v1/cs/configs?{FILE}&tag=blue"));
    assert_eq!(tagged.query("app.yml")["content"], "a");

    // Muster's own rules see the labels that users set.
    let rule = json!({"Match": [{"Labels": {"ring": ["1"]}, "Apps": ["web"]}], "Content": "r"});
    admin(&agent).put("grey/shop/app.yml", rule.to_string());
    let labelled = JavaClient::with_labels(&agent, json!({"app_ring": "1", "AppName": "web"}));
    if labelled.listen(&[("app.yml", MD5_A)])["changedConfigs"] == json!([]) {
        labelled.push(CHANGE);
    }
    assert_eq!(labelled.query("app.yml")["content"], "r");
}

#[test]
fn a_long_poll_names_the_files_that_have_changed() {
    let agent = DevAgent::start(PORT);
    let http = HttpClient::of(&agent);
    let form =
        format!("{FILE}&tenant=&type=yaml&appName=web&content={}", escaped("größe: 1 + 1\r\n"));
    assert_eq!(http.send_form("POST /v1/cs/configs", &form).text(), "true");
    let found = http.send(&format!("GET /v1/cs/configs?{FILE}"));
    assert_eq!((found.text().as_str(), found.header("Config-Type")), ("größe: 1 + 1\r\n", "yaml"));

    let poll = |http: &HttpClient, md5: &str| {
        let entries = format!("app.yml\u{2}shop\u{2}{md5}\u{1}new\u{2}shop\u{2}\u{2}dev\u{1}");
        let form = format!("Listening-Configs={}", escaped(&entries));
        http.with("Long-Pulling-Timeout", "300000")
            .send_form("POST /v1/cs/configs/listener", &form)
            .text()
    };
    assert_eq!(poll(&http, ""), "app.yml%02shop%01\n");
    let md5 = found.header("Content-MD5").to_owned();
    assert_eq!(poll(&http.with("Long-Pulling-Timeout-No-Hangup", "true"), &md5), "");
    let own = http.clone();
    let waiting = thread(move || poll(&own, &md5));
    admin(&agent).subscribers("shop/app.yml", 1);
    http.text("POST /v1/cs/configs?dataId=new&group=shop&tenant=dev&content=a");
    assert_eq!(waiting.join().expect("an answer"), "new%02shop%02dev%01\n");

    let found = http
        .json("GET /v1/cs/configs?search=blur&dataId=*.yml&group=&appName=web&pageNo=1&pageSize=5");
    assert_eq!(
        (&found["totalCount"], &found["pageItems"][0]["group"]),
        (&json!(1), &json!("shop"))
    );
    assert_eq!(http.send("DELETE /v1/console/namespaces?namespaceId=dev").status, 400);
    http.text("DELETE /v1/cs/configs?dataId=new&group=shop&tenant=dev");
    assert_eq!(http.text("DELETE /v1/console/namespaces?namespaceId=dev"), "true");
}

#[test]
fn bad_requests_about_files_change_nothing() {
    let agent = DevAgent::start(PORT);
    let http = HttpClient::of(&agent);
    let many = "Listening-Configs=".to_owned() + &"d%02G%02%01".repeat(10_001);
    let blank = format!("{FILE}&content=a&tenant={}", "+".repeat(129));
    let large = format!("{FILE}&content={}", "x".repeat((1 << 20) + 1));
    for (line, form, part) in [
        ("POST /v1/cs/configs", "dataId=a&content=a", "'group' is required"),
        ("POST /v1/cs/configs", "dataId=a&group=G&content=", "'content' is required"),
        ("POST /v1/cs/configs", "dataId=a%20b&group=G&content=a", "'dataId' is illegal"),
        ("POST /v1/cs/configs", "dataId=a&group=..&content=a", "reserved"),
        (
            "POST /v1/cs/configs",
            "dataId=a&group=G&content=a&tenant=a%0Ab",
            "'namespaceId' is illegal",
        ),
        ("POST /v1/cs/configs", "dataId=a&group=G&content=a&betaIps=host", "'betaIps' is illegal"),
        ("POST /v1/cs/configs", "dataId=cipher-a&group=G&content=a", "master key"),
        ("POST /v1/cs/configs", blank.as_str(), "'namespaceId' is illegal"),
        ("POST /v1/cs/configs", large.as_str(), "at most 1048576"),
        ("POST /v1/cs/configs/listener", "Listening-Configs=a%01", "invalid probeModify"),
        ("POST /v1/cs/configs/listener", many.as_str(), "at most 10000 files"),
    ] {
        let answer = http.send_form(line, form);
        assert!(answer.status == 400 && answer.text().contains(part), "{part}: {}", answer.text());
    }
    let client = JavaClient::of(&agent);
    for blank in [" \n", "\u{feff}\r\n"] {
        assert_eq!(client.publish("app.yml", blank, json!({}))["errorCode"], 400);
    }
    assert_eq!(http.json("GET /v1/cs/history/configs"), json!([]));
}

#[test]
fn a_listener_is_listed_with_the_sum_that_it_has_sent() {
    let agent = DevAgent::start(PORT);
    let (client, files) = (JavaClient::of(&agent), admin(&agent));
    files.put("file/shop/app.yml", "a");
    client.listen(&[("app.yml", MD5_A)]);
    files.wait_for_subscriber("shop/app.yml", &json!({"Release": 1, "State": "current"}));

    files
        .put("grey/shop/app.yml", json!({"Match": [{"Percent": 100}], "Content": "b"}).to_string());
    files.put("promote/shop/app.yml?rule=r1", "");
    client.push(CHANGE);
    client.listen(&[("app.yml", MD5_A)]);
    // The report with this second file is newer than the push.
    client.listen(&[("later", "")]);
    files.subscribers("shop/later", 1);
    files.wait_for_subscriber("shop/app.yml", &json!({"Release": 1, "State": "behind"}));
    let listeners = HttpClient::of(&agent).json(&format!("GET /v1/cs/configs/listener?{FILE}"));
    assert_eq!(listeners["lisentersGroupkeyStatus"], json!({CLIENT_IP: MD5_A}));

    client.listen(&[("app.yml", MD5_B)]);
    files.wait_for_subscriber("shop/app.yml", &json!({"Release": 3, "State": "current"}));
}

#[test]
fn attributes_survive_each_kind_of_publication_and_an_export() {
    let agent = DevAgent::start(PORT);
    let (http, files) = (HttpClient::of(&agent), admin(&agent));
    http.text(
        "POST /v1/cs/configs?group=g&dataId=a&appName=cart&type=html&config_tags=pay&content=1",
    );
    let described = |namespace| {
        let file = files.get(&format!("file/g/a?meta&ns={namespace}")).json();
        json!([file["Labels"], file["Attributes"]])
    };
    let expected = json!([["pay"], {"appName": "cart", "type": "html"}]);

    files.put("file/g/a", "2");
    files.put("draft/g/a", "3");
    files.put("file/g/a?draft=1", "");
    files.put("grey/g/a", json!({"Match": [{"Percent": 1}], "Content": "4"}).to_string());
    files.put("promote/g/a?rule=r1", "");
    assert_eq!(described("default"), expected);

    let path = |name| agent.dir.path().join(name).display().to_string();
    assert_eq!(agent.command(&["appconfig", "export"], &[&path("folder")]).0, 0);
    let wanted = json!({"Files": [{"App": "g", "Name": "a"}]}).to_string();
    std::fs::write(path("own"), files.send("POST", "export", wanted).body).expect("written");
    let of_nacos = http.send("GET /v1/cs/configs?exportV2=true&appName=cart&tenant=");
    std::fs::write(path("nacos"), of_nacos.body).expect("written");
    let of_v3 = http.send("GET /v3/admin/cs/config/export?appName=cart");
    std::fs::write(path("v3"), of_v3.body).expect("written");
    for source in ["folder", "own", "nacos", "v3"] {
        files.put(&format!("/v1/namespace/{source}"), "{}");
        for said in ["Published 1", "0 of 1 file would change"] {
            let rest = [&*format!("-namespace={source}"), &path(source)];
            let (_, out, err) = agent.command(&["appconfig", "import"], &rest);
            assert!(out.contains(said), "{source}: {out}{err}");
        }
        // An export of version 1 of Nacos's API has no tags.
        let labels = if source == "nacos" { json!(null) } else { expected[0].clone() };
        assert_eq!(described(source), json!([labels, expected[1]]), "{source}");
    }
}
