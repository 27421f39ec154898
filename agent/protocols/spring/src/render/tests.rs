use std::collections::BTreeMap;

use adapter::AdapterSettings;
use formats::flat;
use model::row::AppFormatV1;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::fuzz::{rendered, spring_config};

fn with_settings(
    target: &str,
    files: &[(&str, &str)],
    own: AdapterSettings,
) -> SpringResult<String> {
    let files: Vec<_> = files.iter().map(|(name, text)| (*name, text.as_bytes())).collect();
    let body = rendered(target, &files, &SpringSettings::read(&own).expect("valid"))?;
    Ok(String::from_utf8(body.to_vec()).expect("text"))
}

fn get(target: &str, files: &[(&str, &str)]) -> SpringResult<String> {
    with_settings(target, files, AdapterSettings::default())
}

fn sources(environment: SpringResult<String>) -> Vec<Value> {
    let all: Value = serde_json::from_str(&environment.expect("rendered")).expect("JSON");
    all["propertySources"].as_array().expect("a list").clone()
}

#[test]
fn later_active_documents_rank_above_earlier_ones() {
    let text =
        "n: 0\n---\nspring.config.activate.on-profile: dev\n---\nspring.profiles: prod\n---\nn: 3";
    let found = sources(get("/a/dev", &[("my-dev/my-shop.yml", text)]));
    let name = |n| format!("muster:default/my%2Dshop/my%2Ddev/my-shop.yml (document #{n})");
    let names: Vec<_> = found.iter().map(|source| source["name"].clone()).collect();
    assert_eq!(names, [name(3), name(1), name(0)]);
}

#[test]
fn profile_expressions_are_evaluated() {
    let deep = format!("'{}dev'", "!".repeat(100));
    for (expression, wanted) in [
        ("prod, eu", Some(1)),
        ("[prod, us]", Some(0)),
        ("'!prod'", Some(1)),
        ("dev & !(eu | us)", Some(0)),
        ("prod | (dev & eu)", Some(1)),
        ("dev & eu | us", None),
        ("(dev", None),
        (&deep, None),
    ] {
        let text = format!("spring.config.activate.on-profile: {expression}");
        let found = get("/a/dev,eu", &[("a.yml", &text)]).ok().map(|it| sources(Ok(it)).len());
        assert_eq!(found, wanted, "{expression}");
    }
}

#[test]
fn merged_formats_replace_lists_as_a_whole() {
    let files = [
        ("a-p.properties", "list[0]=z\nport=81\nlog=on\nlog.level=info"),
        ("a.yml", "a: {b: 1}\nlist: [x, y]\nport: 80\nspring.profiles: p\nrows: [{k: 1, v: [2]}]"),
    ];
    for (extension, wanted) in [
        (
            "properties",
            "a.b: 1\nlist[0]: z\nport: 81\nrows[0].k: 1\nrows[0].v[0]: 2\nlog: on\nlog.level: info",
        ),
        (
            "json",
            r#"{"a":{"b":1},"list":["z"],"port":"81","rows":[{"k":1,"v":[2]}],"log":"on","log.level":"info"}"#,
        ),
        (
            "yml",
            "a:\n  b: 1\nlist:\n- z\nport: '81'\nrows:\n- k: 1\n  v:\n  - 2\nlog: 'on'\nlog.level: info\n",
        ),
    ] {
        assert_eq!(get(&format!("/a-p.{extension}"), &files).as_deref(), Ok(wanted));
    }
    assert_eq!(get("/a-p.yml", &[("a.yml", "[1, b]")]).as_deref(), Ok("- 1\n- b\n"));
    for text in ["a..b=1", "a[].b=1", "a.=1", "a[0=1", "a[999999999]=1", "a.b=1\na[0]=2"] {
        let error = get("/a-p.json", &[("a.properties", text)]).expect_err(text);
        assert_eq!(error.status, 400, "{text}");
    }
}

#[test]
fn deep_keys_cannot_create_any_number_of_maps() {
    let text: String = (0..1_000).map(|n| format!("k{n}{}=1\n", ".a".repeat(120))).collect();
    let error = get("/a-p.json", &[("a.properties", &text)]).expect_err("too many");
    assert!(error.message.contains("maps and lists"), "{}", error.message);
}

#[test]
fn placeholders_are_replaced_except_in_environments() {
    let values = ("a.yml", "host: db\nport: 5\nkey: host\nurl: ${host}:${port}\nself: ${self}");
    for (text, wanted) in [
        ("${url}/${none}", "db:5/${none}"),
        ("${none:${host}} ${none:} ${none:a:{b}} ${port:1}", "db  a:{b} 5"),
        (r"${${key}} \${host} $host ${host", "db ${host} $host ${host"),
    ] {
        let files = [("a.properties", &*format!("#{text}")), values];
        assert_eq!(get("/a/p/main/a", &files), Ok(format!("#{wanted}")));
    }
    assert_eq!(sources(get("/a/p", &[values]))[0]["source"]["url"], "${host}:${port}");
    let unresolved = get("/a-p.properties?resolvePlaceholders=false", &[values]);
    assert!(unresolved.is_ok_and(|text| text.contains("url: ${host}:${port}")));
    let doubling: String = (0..25).map(|n| format!("a{n}=${{a{0}}}${{a{0}}}\n", n + 1)).collect();
    let doubling = format!("{doubling}a25={}", "x".repeat(10_000));
    for file in [values, ("a.properties", &*doubling)] {
        assert_eq!(get("/a-p.json", &[file]).expect_err("too much").status, 400);
    }
}

#[test]
fn encrypted_values_are_decrypted_or_marked_as_invalid() {
    let good = "{cipher}000102030405060708090a0b0c0d0e0fe5552b359852b74ce2108bd080be6d4d";
    let text = format!("a={good}\nb={{cipher}}00");
    let source = |name: &'static str, value: Value| {
        let settings = AdapterSettings(BTreeMap::from([(name, value)]));
        sources(with_settings("/a/p", &[("a.properties", &text)], settings))[0]["source"].clone()
    };
    assert_eq!(
        source("encrypt_key", json!("test key")),
        json!({"a": "s3crét", "invalid.b": "<n/a>"})
    );
    assert_eq!(source("decrypt", json!(true)), json!({"invalid.a": "<n/a>", "invalid.b": "<n/a>"}));
    assert_eq!(source("decrypt", json!(false)), json!({"a": good, "b": "{cipher}00"}));
    assert_eq!(source("overrides", json!({"a": "1"})), json!({"a": "1"}));
}

#[test]
fn a_broken_file_fails_the_request_with_its_name_and_line() {
    let error =
        get("/a/p", &[("a.yml", "a: 1"), ("b.yml", "a: 1\nsecret: [")]).expect_err("broken");
    assert_eq!(error.status, 500);
    assert!(error.message.starts_with("my-shop/b.yml: line 2"), "{}", error.message);
}

proptest! {
    #[test]
    fn written_values_are_read_back_unchanged(
        key in "[a-z :=#!'é-]{1,6}",
        value in "[a-zA-Z0-9 \\n\\r\\t\\\\:=#!'\"{}$é\u{85}\u{2028}.~-]{0,8}",
    ) {
        let file = json!({"a": [{ &key: &value }]}).to_string();
        for (extension, format) in
            [("properties", AppFormatV1::Properties), ("yml", AppFormatV1::Yaml), ("json", AppFormatV1::Json)]
        {
            let target = format!("/a-p.{extension}?resolvePlaceholders=false");
            let text = get(&target, &[("a.json", &file)]).expect("rendered");
            let read = flat::documents(format, text.as_bytes()).expect("valid").concat();
            let read: Vec<_> = read.into_iter().map(|it| (it.key, it.value)).collect();
            prop_assert_eq!(read, vec![(format!("a[0].{key}"), json!(value))], "{}", text);
        }
    }

    #[test]
    fn no_file_causes_a_panic(text in r"([ab0]|\.|\[|\]|: |=|\n|\$\{|\}|- |&|\*|/|é|,|spring\.config\.import){0,30}") {
        spring_config(text.as_bytes());
    }
}
