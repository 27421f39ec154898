//! Tests `query`. The examples of `docs/using/prepared-queries.md` are tests, too.

use serde_json::{Value, json};

use crate::{dev_in, run};

/// Encodes a text as Windows PowerShell's `>` does.
fn utf16(text: &str) -> Vec<u8> {
    std::iter::once(0xfeff).chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
}

support::test_in_namespaces!(definitions_are_read_from_files_of_any_editor, mistakes_are_explained,);

fn definitions_are_read_from_files_of_any_editor(namespace: Option<&str>) {
    let (dir, dev) = dev_in(namespace);
    let put = |text: &[u8]| {
        let path = dir.path().join("query.json");
        std::fs::write(&path, text).expect("written");
        run(&dev, &["query", "put"], &[&format!("@{}", path.display())])
    };
    let definition = |service: &str| {
        json!({"Name": "caf\u{e9} 1/2", "Service": {"Service": service}}).to_string()
    };
    let (code, id, err) = put(definition("a").as_bytes());
    assert_eq!(code, 0, "{err}");
    // A definition with the same name replaces the query. The encoding of the file and the case of
    // the name do not matter.
    for (service, text) in [
        ("b", format!("\u{feff}{}\r\n", definition("b")).into_bytes()),
        ("c", utf16(&definition("c"))),
        ("d", definition("d").replace("caf\u{e9}", "CAF\u{c9}").into_bytes()),
    ] {
        let (code, replaced, err) = put(&text);
        assert_eq!((code, &replaced), (0, &id), "{service}: {err}");
        let found = dev.json("/v1/query");
        assert_eq!(found.as_array().map(Vec::len), Some(1));
        assert_eq!(found[0]["Service"]["Service"], service);
    }
    let explained = run(&dev, &["query", "explain"], &["caf\u{e9} 1/2"]).1;
    assert!(explained.contains("\"Service\": \"d\""), "{explained}");

    // The output of `query list` can restore all queries.
    run(&dev, &["query", "put"], &["-name=other", "-service=x"]);
    let saved = run(&dev, &["query", "list"], &["-format=json"]).1;
    let definitions = |text: &str| {
        let mut list: Vec<Value> = serde_json::from_str(text).expect("a list");
        list.sort_by_key(|definition| definition["Name"].to_string());
        list.into_iter()
            .map(|definition| (definition["Name"].clone(), definition["Service"].clone()))
            .collect::<Vec<_>>()
    };
    for name in ["OTHER", id.trim()] {
        assert_eq!(run(&dev, &["query", "delete"], &[name]).0, 0);
    }
    assert_eq!(dev.json("/v1/query"), json!([]));
    assert_eq!(put(saved.as_bytes()).0, 0);
    let restored = run(&dev, &["query", "list"], &["-format=json"]).1;
    assert_eq!(definitions(&restored), definitions(&saved));
}

fn mistakes_are_explained(namespace: Option<&str>) {
    let (dir, dev) = dev_in(namespace);
    let file = dir.path().join("web.json");
    std::fs::write(&file, "{}").expect("written");
    let file = file.to_str().expect("text");
    let two = r#"[{"Name": "a", "Service": {"Service": "a"}}, {"Name": "b"}]"#;
    for (words, rest, said) in [
        ("get", "none", "there is no prepared query with the id or name \"none\""),
        ("execute", "none", "no prepared query matches \"none\""),
        ("put", file, &*format!("write @{file} to read the definition from this file")),
        (
            "put",
            "{\n\"Name\": 'x'}",
            "the definition is not JSON: line 2: a string must be between \" and \", not between '",
        ),
        ("put", r#"{"Nam": "x"}"#, "json: unknown field \"Nam\""),
        (
            "put",
            two,
            "query \"b\": Unexpected response code: 500 (Invalid prepared query: Must provide a \
             Service name to query)",
        ),
    ] {
        let (code, _, err) = run(&dev, &["query", words], &[rest]);
        assert_eq!(code, 1, "{rest}");
        assert!(err.contains(said), "{err}");
    }
}

#[test]
fn template_without_a_name_is_replaced() {
    let (_dir, dev) = dev_in(None);
    let put = |definition: Value| {
        let (code, id, err) = run(&dev, &["query", "put"], &[&definition.to_string()]);
        assert_eq!(code, 0, "{err}");
        id
    };
    let template = |service: &str| json!({"Name": "", "Template": {"Type": "name_prefix_match"}, "Service": {"Service": service}});

    assert_eq!(put(template("a")), put(template("b")));
    let all = dev.json("/v1/query");
    assert_eq!((&all[0]["Service"]["Service"], &all[1]), (&json!("b"), &Value::Null));
}
