//! Publishing and reading files.

use serde_json::{Value, json};
use support::thread;

use super::{column, start, start_with};

#[test]
fn a_file_goes_from_draft_to_grey_release_and_back() {
    let (_centre, api) = start();
    let saved = api.put("draft/shop/db.yml", "url: a");
    assert_eq!(saved, json!({"Revision": 1, "Base": 0, "Problems": []}));
    assert_eq!(api.get("file/shop/db.yml").status, 404);
    assert_eq!(api.ok("GET", "file/shop/db.yml?meta", "")["Draft"], 1);
    let first = api.put("file/shop/db.yml?draft=1&comment=start", "");
    assert_eq!(first, json!({"Release": 1, "Index": first["Index"], "Changed": true}));
    assert_eq!(api.put("file/shop/db.yml", "url: a")["Changed"], false);

    let conditions = json!([{"Labels": {"canary": ["true"]}}, {"Apps": ["cart"], "Percent": 5.25}]);
    let rule = json!({"Match": conditions, "Content": "url: b"}).to_string();
    assert_eq!(api.put("grey/shop/db.yml", rule), json!({"Rule": "r1", "Release": 2}));
    assert_eq!(api.ok("GET", "grey/shop/db.yml", "")[0]["Match"], conditions);
    let grey = api.with("X-Muster-Client", "id=i7;labels=canary=true").get("file/shop/db.yml");
    let headers =
        ["X-Muster-Release", "X-Muster-Rule", "X-Muster-Format"].map(|it| grey.header(it));
    assert_eq!((&*grey.text(), headers), ("url: b", ["2", "r1", "yaml"]));
    let plain = api.get("file/shop/db.yml");
    assert_eq!((&*plain.text(), plain.header("X-Muster-Rule")), ("url: a", ""));
    let cached = api.with("If-None-Match", plain.header("ETag"));
    assert_eq!(cached.get("file/shop/db.yml").status, 304);

    assert_eq!(api.put("promote/shop/db.yml?rule=r1", "")["Release"], 3);
    assert_eq!(cached.get("file/shop/db.yml").text(), "url: b");
    let diff = api.get("diff/shop/db.yml?from=1&to=current").text();
    assert!(diff.contains("\n-url: a\n") && diff.contains("\n+url: b\n"), "{diff}");
    assert_eq!(api.put("rollback/shop/db.yml?to=1", "")["Release"], 4);
    assert_eq!(api.ok("DELETE", "file/shop/db.yml?cas=4", "")["Release"], 5);
    let deleted = api.get("file/shop/db.yml");
    assert_eq!((deleted.status, deleted.header("X-Muster-Release")), (404, "5"));
    assert_eq!(api.get("file/shop/db.yml?release=3").text(), "url: b");

    let history = api.ok("GET", "history/shop/db.yml", "");
    assert_eq!(column(&history, "Kind"), "delete rollback promote grey publish");
    assert_eq!(
        (&history[4]["Comment"], &history[4]["Protocol"]),
        (&json!("start"), &json!("http"))
    );
    assert_eq!(api.ok("DELETE", "history/shop/db.yml?before=3", ""), json!({"Removed": 2}));
    assert_eq!(api.get("file/shop/db.yml?release=2").status, 404);
}

#[test]
fn whole_apps_are_listed_tagged_compared_and_rolled_back() {
    let (_centre, api) = start();
    let file = |name: &str, content: &str| json!({"App": "shop", "Name": name, "Content": content});
    let batch = json!({"Files": [file("a.properties", "x=1\ny=1\n"), file("dir/b c", "1"),
        {"App": "shop", "Name": "dir/b c", "Variant": "eu", "ContentBase64": "/w=="}]});
    assert_eq!(api.put("batch?dry-run", batch.to_string())["Releases"], 3);
    assert_eq!(api.ok("GET", "apps", ""), json!([]));
    assert_eq!(column(&api.put("batch", batch.to_string())["Files"], "Release"), "1 1 1");
    assert_eq!(api.get("file/shop/dir/b%20c?variant=eu").body, [255]);
    let (mut pages, mut query) = (Vec::new(), String::new());
    loop {
        let page = api.get(&format!("files/shop?limit=1{query}"));
        pages.push(column(&page.json(), "Name"));
        match page.header("X-Muster-Next") {
            "" => break,
            next => query = format!("&after={next}"),
        }
    }
    assert_eq!(pages, ["a.properties", "dir/b c", "dir/b c"]);

    api.put("tag/shop/normal", "");
    api.put("file/shop/a.properties", "y=2\nz=1\n");
    assert_eq!(api.get("file/shop/a.properties?tag=normal").text(), "x=1\ny=1\n");
    let keys = &api.ok("GET", "diff/shop/a.properties?from=tag:normal&to=2&json", "")["Properties"];
    assert_eq!(*keys, json!({"Added": ["z"], "Changed": ["y"], "Removed": ["x"]}));
    assert_eq!(api.ok("POST", "diff/shop/a.properties?json", "y=2\nz=1\n")["Changed"], false);
    api.put("/v1/namespace", r#"{"Name": "prod"}"#);
    api.put("file/shop/a.properties?ns=prod", "y=2\nz=9\n");
    assert!(api.get("diff/shop/a.properties?to-ns=prod").text().ends_with("\n-z=1\n+z=9\n"));
    assert_eq!(column(&api.put("tag/shop/normal?apply", "")["Files"], "Release"), "3");
    assert_eq!(api.get("file/shop/a.properties?ns=prod").text(), "y=2\nz=9\n");
    let emptied = api.put("rollback/shop?at=2001-01-01T02:00:00+02:00&prefix=dir/", "");
    assert_eq!(column(&emptied["Files"], "Deleted"), "true true");
    assert_eq!(column(&api.ok("GET", "apps", ""), "Files"), "1");
    // Paths of keys refuse a no-break space and an ideographic one.
    api.put("file/other/a%C2%A0b%E3%80%80c", "spaces");
    assert_eq!(api.get("file/other/a%C2%A0b%E3%80%80c").text(), "spaces");
}

#[test]
fn contents_come_back_byte_for_byte() {
    let (_centre, api) = start();
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let (text, bytes) = ("text/plain; charset=utf-8", "application/octet-stream");
    for (name, content, content_type) in [
        ("bom.json", b"\xef\xbb\xbf{\"a\":\t1}\r\n".to_vec(), text),
        ("powershell.yml", utf16("\u{feff}a: caf\u{e9}\r\n"), bytes),
        ("unmarked.txt", utf16("a = 1\r\n"), bytes),
        ("latin1.properties", b"a=caf\xe9 \\\r\n  b\\u00e9".to_vec(), bytes),
        ("page.html", b"<script>alert(1)</script>".to_vec(), text),
        ("empty", Vec::new(), text),
    ] {
        api.put(&format!("draft/shop/{name}"), &content);
        assert_eq!(api.get(&format!("draft/shop/{name}")).body, content, "{name}");
        api.put(&format!("file/shop/{name}?draft=1"), "");
        let answer = api.get(&format!("file/shop/{name}"));
        let headers = ["Content-Type", "X-Content-Type-Options", "Content-Security-Policy"];
        assert_eq!(headers.map(|it| answer.header(it)), [content_type, "nosniff", "sandbox"]);
        assert_eq!(answer.body, content, "{name}");
    }
}

#[test]
fn bad_input_gets_a_clear_error_and_changes_nothing() {
    let (_centre, api) = start();
    api.put("file/shop/db.yml", "a: 1");
    let state =
        || ["apps", "files/shop?deleted", "history/shop/db.yml"].map(|it| api.get(it).text());
    let before = state();
    let batch = |second: &str| {
        format!(r#"{{"Files": [{{"App": "shop", "Name": "new", "Content": "1"}}, {second}]}}"#)
    };
    let rule = |condition: &str| format!(r#"{{"Content": "a: 2", "Match": [{condition}]}}"#);
    for (request, body, status, words) in [
        ("PUT file/shop", "", 400, "APP/NAME"),
        ("PUT file/sh%20op/a", "", 400, "invalid app"),
        ("PUT file/shop/a%2F..%2Fb", "", 400, "invalid file name"),
        ("PUT file/shop/a?variant=e/u", "", 400, "invalid variant"),
        ("PUT file/shop/a?format=ini", "", 400, "invalid format"),
        ("PUT file/shop/a?cas=-1", "", 400, "invalid cas"),
        ("PUT file/shop/a?ns=none", "", 400, "none"),
        ("PUT file/shop/db.yml?cas=7", "a: 2", 409, "Expected"),
        ("PUT file/shop/db.yml?draft=1", "", 404, "no draft"),
        ("PUT file/shop/db.yml?draft=1", "a: 2", 400, "cannot have a body"),
        ("PUT file/shop/db.yml?force=false", "a: 1\na: 2", 422, "duplicate key"),
        ("PUT file/shop/big", &*"x".repeat((1 << 20) + 1), 413, "bytes"),
        ("PUT rollback/shop/db.yml?to=9", "", 404, "no release 9"),
        ("PUT rollback/shop?at=yesterday", "", 400, "invalid at"),
        ("PUT promote/shop/db.yml?rule=r1", "", 404, "no grey rule"),
        ("DELETE grey/shop/db.yml?rule=r1", "", 404, "no grey rule"),
        ("PUT grey/shop/db.yml", &rule("{}"), 400, "empty"),
        ("PUT grey/shop/db.yml", &rule(r#"{"Precent": 5}"#), 400, "unknown field"),
        ("PUT grey/shop/db.yml", &rule(r#"{"Percent": 101}"#), 400, "percentage"),
        ("PUT grey/shop/db.yml", &rule(r#"{"Addresses": ["web1"]}"#), 400, "IP address"),
        ("PUT grey/shop/db.yml", &rule(&["{}"; 6_000].join(",")), 400, "more than 5000"),
        ("PUT batch", &"[".repeat(10_000), 400, "decode"),
        ("PUT batch", &batch(r#"{"App": "shop", "Name": "a"}"#), 400, "exactly one"),
        ("PUT batch", &batch(r#"{"App": "a", "Name": "a", "Content": "\ud800"}"#), 400, "decode"),
        ("PUT batch", &batch(r#"{"App": "a", "Name": "a.json", "Content": "{"}"#), 422, "a.json"),
        (
            "PUT batch",
            &batch(r#"{"App": "a", "Name": "b", "Content": "", "CAS": 1}"#),
            409,
            "\"b\"",
        ),
        ("PUT policy/shop", r#"{"KeepFor": "-1h"}"#, 400, "invalid KeepFor"),
        ("PUT tag/shop/none?apply", "", 404, "no tag"),
        ("GET diff/shop/db.yml?to=newest", "", 400, "invalid to"),
        ("POST watch", "{}", 400, "neither"),
        ("POST watch", r#"{"Files": [{"App": "a", "Name": "b", "Hash": "c"}]}"#, 400, "Hash"),
        ("POST check", "", 400, "format"),
    ] {
        let (method, path) = request.split_once(' ').expect(request);
        let answer = api.send(method, path, body);
        let text = answer.text();
        assert!(
            answer.status == status && text.contains(words),
            "{request}: {} {text}",
            answer.status
        );
    }
    assert_eq!(state(), before);
    let conflict = api.send("PUT", "file/shop/db.yml?cas=7", "a: 2").json();
    assert_eq!(conflict, json!({"Expected": 7, "Current": 1}));
    let problem = &api.ok("POST", "check?name=config/app.yml", "a: 1\na: 2")["Problems"][0];
    assert_eq!((&problem["Line"], &problem["Column"]), (&json!(2), &json!(1)));
}

#[test]
fn eight_editors_with_check_and_set_lose_no_update() {
    let (_centre, api) = start();
    api.put("file/shop/log", "");
    let editors: Vec<_> = (0..8)
        .map(|editor| {
            let api = api.clone();
            thread(move || {
                let mut done = 0;
                while done < 5 {
                    let old = api.get("file/shop/log");
                    let path = format!("file/shop/log?cas={}", old.header("X-Muster-Release"));
                    let answer = api.send("PUT", &path, format!("{}{editor}-{done}\n", old.text()));
                    assert!(matches!(answer.status, 200 | 409), "{}", answer.text());
                    done += usize::from(answer.status == 200);
                }
            })
        })
        .collect();
    editors.into_iter().for_each(|editor| editor.join().expect("no panic"));
    let log = api.get("file/shop/log");
    let lines: std::collections::BTreeSet<String> = log.text().lines().map(str::to_owned).collect();
    assert_eq!((lines.len(), log.header("X-Muster-Release")), (40, "41"));
}

#[test]
fn grey_rules_see_the_node_and_the_address_behind_a_trusted_proxy() {
    for (settings, wanted) in
        [("", "node"), ("http_config { trusted_proxies = [\"127.0.0.0/8\"] }", "address")]
    {
        let (_centre, api) = start_with(settings, "");
        api.put("file/shop/a", "current");
        let rule = |rule: Value| api.put("grey/shop/a", rule.to_string());
        rule(json!({"Match": [{"Nodes": ["N1"]}], "Content": "node"}));
        rule(
            json!({"Match": [{"Addresses": ["192.0.2.0/24"]}], "Content": "address", "Priority": 1}),
        );
        assert_eq!(api.with("X-Forwarded-For", "192.0.2.7").get("file/shop/a").text(), wanted);
        assert_eq!(api.put("file/shop/a", "newer")["Rules"], json!(["r2", "r1"]));
    }
}

#[test]
fn bound_keys_get_a_history_and_behave_as_before() {
    let (centre, api) = start();
    let kv = &centre.agent;
    kv.put("/v1/kv/config/shop/db.yml?flags=7", "a: 1");
    assert_eq!(api.get("bound/config/shop/db.yml").status, 404);
    assert_eq!(api.put("policy/shop", r#"{"Prefix": "config/shop/"}"#)["Prefix"], "config/shop/");
    let bound = json!({"App": "shop", "Name": "db.yml", "Prefix": "config/shop/"});
    assert_eq!(api.ok("GET", "bound/config/shop/db.yml", ""), bound);

    let index = kv.get("/v1/kv/config/shop/db.yml").index();
    let reader = api.clone();
    let waiting = thread(move || reader.get(&format!("/v1/kv/config/shop/db.yml?index={index}")));
    api.put("file/shop/db.yml", "a: 2");
    let woken = waiting.join().expect("no panic").json();
    assert_eq!((&woken[0]["Value"], &woken[0]["Flags"]), (&json!("YTogMg=="), &json!(7)));
    assert_eq!(kv.put(&format!("/v1/kv/config/shop/db.yml?cas={index}"), "lost"), "false");
    assert_eq!(kv.put("/v1/kv/config/shop/db.yml", "not: [yaml"), "true");
    assert_eq!(api.get("file/shop/db.yml").text(), "not: [yaml");
    kv.http("DELETE", "/v1/kv/config/?recurse", "");
    api.put("rollback/shop/db.yml?to=1", "");
    assert_eq!(kv.get("/v1/kv/config/shop/db.yml?raw").text(), "a: 1");
    let kinds = column(&api.ok("GET", "history/shop/db.yml", ""), "Kind");
    assert_eq!(kinds, "rollback delete key publish import");
}
