use proptest::prelude::*;
use serde_json::json;

use super::*;

fn read(text: &str) -> Value {
    parse(text).unwrap_or_else(|error| panic!("{text}\n{error}")).root.to_json()
}

#[test]
fn a_configuration_reads_as_users_write_it() {
    let text = r#"
        # A server.
        server           = true
        bootstrap_expect = 3 // of three
        "node_name"      = "s1"
        bind_addr        = "{{ GetInterfaceIP \"eth0\" }}"
        retry_join       = [
          "10.0.0.1", # first
          "10.0.0.2:8301",
        ]
        performance { raft_multiplier = 1 }
        autopilot   { cleanup_dead_servers = true, last_contact_threshold = "200ms" }
        dns_config {
          service_ttl  = { "web" = "5s", "db-*" = "10s" }
          soa { min_ttl = 30 }
        }
        /* Two services,
           each in a block of its own. */
        service { name = "web" port = 80 }
        service {
          name = "db"
          check = { ttl = "10s" }
        }
        limits = { rpc_rate = -1.5e3 } ports { http = 0x1F90 dns = 010 }
    "#;
    let wanted = json!({
        "server": true, "bootstrap_expect": 3, "node_name": "s1",
        "bind_addr": "{{ GetInterfaceIP \"eth0\" }}",
        "retry_join": ["10.0.0.1", "10.0.0.2:8301"],
        "performance": {"raft_multiplier": 1},
        "autopilot": {"cleanup_dead_servers": true, "last_contact_threshold": "200ms"},
        "dns_config": {"service_ttl": {"web": "5s", "db-*": "10s"}, "soa": {"min_ttl": 30}},
        "service": [{"name": "web", "port": 80}, {"name": "db", "check": {"ttl": "10s"}}],
        "limits": {"rpc_rate": -1500.0}, "ports": {"http": 8080, "dns": 8},
    });
    assert_eq!(read(text), wanted);
    assert_eq!(read(&text.replace('\n', "\r\n")), wanted, "line ends of Windows");
}

#[test]
fn carriage_return_ends_a_line() {
    let text = "# first\ra = 1 // second\r/* third\r */ b = 2\r";
    // Editors and `echo >>` append a line end of their own.
    for text in [text.to_owned(), format!("{text}\n")] {
        assert_eq!(read(&text), json!({"a": 1, "b": 2}));
        assert_eq!(parse(&text.replace("b =", "b :")).expect_err("a colon").line, 4);
    }
    assert_eq!(read("a = <<END\rone\rEND\r"), json!({"a": "one\n"}));
    assert_eq!(read("a = \"x\ry\"\n"), json!({"a": "x\ry"}));
}

#[test]
fn labels_become_nested_objects_and_equal_blocks_a_list() {
    assert_eq!(
        read(
            "service \"web\" { policy = \"read\" } acl = \"read\" key_prefix \"\" { policy = \"list\" }"
        ),
        json!({"service": {"web": {"policy": "read"}}, "acl": "read", "key_prefix": {"": {"policy": "list"}}})
    );
    assert_eq!(
        read("key \"a\" \"b\" { x = 1 } key \"a\" {} key = {}"),
        json!({"key": [{"a": {"b": {"x": 1}}}, {"a": {}}, {}]})
    );
}

#[test]
fn lists_and_blocks_with_the_same_key_are_joined() {
    let text = r#"
        retry_join = ["a"]
        service { name = "a" }
        retry_join = ["b", "c"]
        service = [{ name = "b" }, { name = "c" }]
        service { name = "d" }
    "#;
    let document = parse(text).expect("valid");
    assert_eq!(
        document.root.to_json(),
        json!({
            "retry_join": ["a", "b", "c"],
            "service": [{"name": "a"}, {"name": "b"}, {"name": "c"}, {"name": "d"}],
        })
    );
    assert!(document.repeated.is_empty(), "{:?}", document.repeated);
}

#[test]
fn lists_may_have_commas_without_an_element() {
    assert_eq!(read("a = [, 1,, 2, ,] b = [,]"), json!({"a": [1, 2], "b": []}));
}

#[test]
fn later_values_replace_earlier_ones_and_are_reported() {
    let document = parse("a = 1\nb = [{}]\na = 2\nb {}\nb {}\nb = 3").expect("valid");
    assert_eq!(document.root.to_json(), json!({"a": 2, "b": 3}));
    let repeated = [(3, "a"), (6, "b")].map(|(line, key)| (line, key.to_owned()));
    assert_eq!(document.repeated, repeated);
}

#[test]
fn strings_and_heredocs_keep_their_text() {
    for (text, wanted) in [
        (r#"a = "tab\t \"q\" \\ \x41\u00e9\U0001F600\101""#, "tab\t \"q\" \\ A\u{e9}\u{1f600}A"),
        (r#"a = "${ f("x", { b = "}" }) } \n""#, "${ f(\"x\", { b = \"}\" }) } \n"),
        ("a = <<EOF\n one\ntwo \"q\" \\n\nEOF\nb = 1", " one\ntwo \"q\" \\n\n"),
        ("a = <<-EOF\n    one\n      two\n    EOF", "one\n  two\n"),
        ("a = <<-EOF\n one\n    two\n    EOF", " one\n    two\n"),
        ("a = <<EOF\nEOF2\n  EOF\n", "EOF2\n"),
        ("a = <<EOF\r\none\r\nEOF\r\n", "one\n"),
    ] {
        assert_eq!(read(text)["a"], wanted, "{text}");
    }
}

#[test]
fn mistakes_name_line_and_remedy() {
    let deep = format!("a = {}{}", "[".repeat(DEPTH_MAX + 1), "]".repeat(DEPTH_MAX + 1));
    let blocks = "a { ".repeat(DEPTH_MAX + 2);
    let labels = format!("a {} {{}}", "b ".repeat(DEPTH_MAX + 1));
    for (text, line, cause) in [
        ("a = 1\nb: 2", 2, "write key = value"),
        ("a = web", 1, "a string must be between"),
        ("a = 'web'", 1, "not between '"),
        ("a = \u{201c}web\u{201d}", 1, "not between \u{201c}"),
        ("a = 10s", 1, "write a string in quotes"),
        ("a = 10.0.0.1", 1, "write a string in quotes"),
        ("a = 08", 1, "not a valid number"),
        ("a = --1", 1, "not a valid number"),
        ("\n\na = \"web\nb = 1", 3, "no closing \""),
        ("a = \"C:\\data\"", 1, "written \\\\"),
        ("a = \"\\ud800\"", 1, "is not a character"),
        ("a {\n b = 1", 1, "no closing }"),
        ("a = 1\n}", 2, "without an opening {"),
        ("a = [1,\n2", 1, "no closing ]"),
        ("a = [1\n2]", 2, "a comma is missing"),
        ("a = [=]", 1, "expected a value"),
        ("a =", 1, "ends before a value"),
        ("a", 1, "ends after a key"),
        ("a b = 1", 1, "an = after two keys"),
        ("a = 1,, b = 2", 1, "a comma without a value"),
        ("a\u{a0}= 1", 1, "U+00A0"),
        ("/* a", 1, "no closing */"),
        ("a = <<EOF\nb", 1, "repeat its name"),
        ("a = << EOF\nEOF", 1, "expected a name"),
        (&*deep, 1, "nested at most"),
        (&*blocks, 1, "nested at most"),
        (&*labels, 1, "nested at most"),
    ] {
        let error = parse(text).expect_err(text);
        assert!(error.line == line && error.cause.contains(cause), "{text:?}: {error}");
    }
}

#[test]
fn errors_do_not_quote_the_text() {
    for text in ["encrypt = c2VjcmV0", "encrypt = \"c2VjcmV0", "encrypt \"c2VjcmV0\" = 1"] {
        let error = parse(text).expect_err(text).to_string();
        assert!(!error.contains("c2V"), "{error}");
    }
}

/// Writes JSON as HCL. `style` selects one of the equivalent notations.
fn write(value: &Value, style: usize, out: &mut String) {
    match value {
        Value::Object(members) => {
            out.push_str("{ ");
            write_members(members, style, out);
            out.push('}');
        }
        Value::Array(items) => {
            out.push('[');
            for item in items {
                write(item, style, out);
                out.push_str(if style.is_multiple_of(2) { ", " } else { ",\n" });
            }
            out.push(']');
        }
        other => out.push_str(&other.to_string()),
    }
}

fn write_members(members: &Map<String, Value>, style: usize, out: &mut String) {
    for (key, value) in members {
        out.push_str(&Value::from(key.as_str()).to_string());
        out.push_str(if value.is_object() && style.is_multiple_of(2) { " " } else { " = " });
        write(value, style, out);
        out.push_str(["\n", ", ", " # end\n", " /* end */ "][style % 4]);
    }
}

fn any_object() -> impl Strategy<Value = Value> {
    let text = "[a-z0-9 \\\\\"{}#\u{e9}\t-]{0,8}";
    let leaf = prop_oneof![
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        (-1e9..1e9_f64).prop_map(Value::from),
        text.prop_map(Value::from),
    ];
    let value = leaf.prop_recursive(4, 32, 4, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            prop::collection::btree_map(text, inner, 0..4)
                .prop_map(|members| members.into_iter().collect::<Value>()),
        ]
    });
    prop::collection::btree_map(text, value, 0..5)
        .prop_map(|members| members.into_iter().collect::<Value>())
}

proptest! {
    #[test]
    fn hcl_reads_as_json_of_the_same_content(object in any_object(), style in 0..12_usize) {
        let mut text = String::new();
        write_members(object.as_object().expect("an object"), style, &mut text);
        prop_assert_eq!(read(&text), object, "{}", text);
    }

    #[test]
    fn no_text_makes_the_parser_panic(text in "[a-c0-9.eE<_=,\"\\\\\\[\\]{}$#/* \n\r\u{e9}-]{0,60}") {
        if let Ok(document) = parse(&text) {
            document.root.to_json();
        }
    }
}
