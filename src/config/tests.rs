//! Tests what users see of their files: which ones are accepted, and where messages point.

use std::sync::Arc;

use model::NodeId;

use super::block::SettingsSource;
use super::keys::{self, SettingType};
use super::text::ConfigFormat;
use super::*;

const BASE: &str = "data_dir = \"/x\"\nbind_addr = \"127.0.0.1\"";

/// Builds the settings from [`BASE`] and these files, which are named `a.hcl` and `b.hcl`.
fn built(files: &[&str]) -> Result<Settings, String> {
    let mut tree = SettingsTree::default();
    for (name, text) in ["base.hcl", "a.hcl", "b.hcl"].into_iter().zip([BASE].iter().chain(files)) {
        let (source, value) = SettingsSource::parse(name, text, ConfigFormat::Hcl)?;
        tree.merge(&Arc::new(source), &value)?;
    }
    build(&tree, false, &MachineFacts::fake(), |_| Ok(NodeId([1; 16])))
}

#[track_caller]
fn valid(text: &str) -> Settings {
    built(&[text]).unwrap_or_else(|error| panic!("{text}: {error}"))
}

#[test]
fn refusal_of_any_setting_names_file_and_line() {
    let mut refused = 0;
    for key in keys::current_paths().filter_map(keys::find) {
        let values: &[&str] = match key.kind {
            SettingType::Text => {
                &["\"\"", "\"? ?\"", "\"/no/such/file\"", "\"unix:///no/such/file\""]
            }
            SettingType::Bool => &["true", "false"],
            SettingType::Int => &["-7", "8301", "99999999999"],
            SettingType::Number => &["-7.5"],
            SettingType::Duration => &["\"1ns\"", "\"99999h\""],
            SettingType::Texts => &["[\"?:?\"]", "[\"{{ x }}\"]"],
            SettingType::TextMap | SettingType::Object => {
                &["{ \"?\" = \"?\", cluster_id = \"?\" }"]
            }
            SettingType::Objects => &["[{}]"],
        };
        for (value, server) in values.iter().flat_map(|value| [(value, false), (value, true)]) {
            let blocks = key.path.matches('.').count();
            let text =
                format!("\n\n{} = {value}{}", key.path.replace('.', " { "), "}".repeat(blocks));
            if let Err(error) = built(&[&format!("server = {server}"), &text]) {
                assert!(error.contains("b.hcl: line 3"), "{text}: {error}");
                refused += 1;
            }
        }
    }
    assert!(refused > 100, "{refused}");
}

#[test]
fn conflict_names_the_places_of_both_settings() {
    for (files, said) in [
        (
            ["server = true\nbootstrap = true", "bootstrap_expect = 3"],
            "b.hcl: line 1: 'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive \
             (bootstrap is set at a.hcl: line 2)",
        ),
        (
            ["ports {\nhttp = 53 }", "ports { dns = 53 }"],
            "b.hcl: line 1: DNS address 127.0.0.1:53 already configured for HTTP (ports.http is \
             set at a.hcl: line 2)",
        ),
    ] {
        assert_eq!(built(&files).expect_err(said), said);
    }
}

#[test]
fn error_points_to_the_value_that_causes_it() {
    for (files, place) in [
        (["bind_addr = \"::\"", ""], "a.hcl: line 1: No public IPv6 address"),
        (["log_level = \"x\"", "\nlog_level = \"y\""], "b.hcl: line 2: log_level"),
        (["\nacl_default_policy = \"x\"", ""], "a.hcl: line 2: Unsupported default ACL policy"),
        (["advertise_addr = \"{{ GetInterfaceIP `eth7` }}\"", ""], "a.hcl: line 1: advertise_addr"),
        (
            ["recursors = [\n\"192.0.2.1\",\n\"0.0.0.0\"]", "recursors = [\"192.0.2.2\"]"],
            "a.hcl: line 3: recursors",
        ),
        (
            ["server = true", "node_meta { a = \"1\" }\nnode_meta {\n\"b c\" = \"2\" }"],
            "b.hcl: line 3: Couldn't",
        ),
        (["server = true", "{\r\"log_level\":\r\"x\"}"], "b.hcl: line 2: log_level"),
        (
            ["service {\nname = \"a\"\nweights {\npassing = 0 } }", ""],
            "a.hcl: line 4: service \"a\": Invalid",
        ),
        (
            ["watches = [{\nargs = [\"a\"]\ntype = \"x\" }]", ""],
            "a.hcl: line 3: watches[0]: Unsupported",
        ),
    ] {
        let error = built(&files).expect_err(place);
        assert!(error.starts_with(place) && !error.contains("is set at"), "{error}");
    }
}

#[test]
fn mistyped_keys_get_a_suggestion() {
    for (text, meant) in [
        ("retry_jion = []", "retry_join"),
        ("prots { http = 1 }", "ports"),
        ("acl { tokens { defualt = \"x\" } }", "default"),
        ("default_policy = \"deny\"", "acl.default_policy"),
        ("ports { data_dir = \"/x\" }", "data_dir"),
        ("service { name = \"a\", check { intervall = \"1s\" } }", "interval"),
        ("watches { type = \"key\", kye = \"a\", args = [\"a\"] }", "key"),
        ("config_entries { bootstrap { kind = \"mesh\", tsl {} } }", "TLS"),
    ] {
        let error = built(&[text]).expect_err(text);
        assert!(error.contains(&format!("did you mean \"{meant}\"")), "{error}");
    }
    assert!(!built(&["zzz = 1"]).expect_err("unknown").contains("did you mean"));
}

#[test]
fn repeated_blocks_are_merged() {
    let settings = valid(
        "ports { http = 1, dns = 2 }\nports { dns = 3 }\n\
         node_meta { a = \"1\" }\nnode_meta { b = \"2\" }\n\
         acl { tokens { agent = \"a\" } }\nacl { tokens { dns = \"d\" } tokens { default = \"e\" } }\n\
         service { name = \"s\"\n meta { a = \"0\" } meta { b = \"2\", a = \"1\" }\n\
         weights { passing = 5 } weights { warning = 4 } }",
    );
    let agent = &settings.agent;
    assert_eq!((agent.dns[0].port(), agent.http.len()), (3, 1));
    assert_eq!(agent.reloadable.node_meta.len(), 2);
    let tokens = &agent.reloadable.tokens;
    assert_eq!([&*tokens.agent.0, &*tokens.dns.0, &*tokens.default.0], ["a", "d", "e"]);
    let service = agent.reloadable.services[0].to_api_body();
    assert_eq!(service["Meta"], serde_json::json!({"a": "1", "b": "2"}));
    assert_eq!(service["Weights"], serde_json::json!({"Passing": 5, "Warning": 4}));
    let twice = "a.hcl: line 2: ports.dns is set twice, and only the last value counts";
    assert_eq!(settings.warnings, [twice]);
}

#[test]
fn only_the_first_of_many_mistakes_are_listed() {
    let unknown: String = (0..45_000).map(|i| format!("k{i} = 1\n")).collect();
    let error = built(&[&unknown]).expect_err("unknown keys");
    assert!(error.len() < 2_000, "{} bytes", error.len());
    assert!(error.contains("k19 (line 20)") && error.ends_with("and 44980 more"), "{error}");
    assert_eq!(valid(&"server = false\n".repeat(1_000)).warnings.len(), LISTED_MAX);
    assert!(built(&[&format!("{} = 1", "k".repeat(100_000))]).expect_err("long").len() < 400);
}

#[test]
fn special_values_mean_what_they_do_in_consul() {
    let both = valid("server = true\nbootstrap = true\nbootstrap_expect = 1");
    assert_eq!((both.agent.bootstrap, both.agent.bootstrap_expect), (true, 0));
    for limit in [0, -1] {
        let text = format!(
            "limits {{ http_max_conns_per_client = {limit}, rpc_max_conns_per_client = {limit} }}"
        );
        let settings = valid(&text);
        assert_eq!(settings.agent.reloadable.http_max_conns_per_client, usize::MAX);
        assert_eq!(settings.client_limit_settings.connections_per_address, usize::MAX);
    }
    let empty = valid("node_name = \"\"\nlog_level = \"\"\nretry_max = -1\nraft_trailing_logs = 0");
    assert_eq!((&*empty.agent.node_name, &*empty.agent.reloadable.log_level), ("host", "info"));
    assert_eq!(empty.agent.join.attempts_max, 0);
    let socket = valid("telemetry { dogstatsd_addr = \"unix:///run/dsd.socket\" }");
    assert_eq!(socket.metrics_destinations[0].address, "unix:///run/dsd.socket");
}

#[test]
fn unsupported_provider_is_a_warning_if_something_is_left_to_join() {
    for text in [
        "retry_join = [\"10.0.0.1\"]\nretry_join_wan = [\"provider=other tag_key=a\"]",
        "\nretry_join = [\"10.0.0.1, provider=other tag_key=a\"]",
        "\nretry_join = [\"10.0.0.1\", \"tag_key=a provider=other\"]",
    ] {
        let settings = valid(text);
        assert_eq!(settings.agent.join.addresses, ["10.0.0.1"]);
        let warned = |one: &str| one.starts_with("a.hcl: line 2: ") && one.contains("exec=");
        assert!(matches!(&settings.warnings[..], [one] if warned(one)), "{:?}", settings.warnings);
    }
}

#[test]
fn deny_without_enabled_causes_a_warning() {
    let warnings = valid("acl {\ndefault_policy = \"deny\" }").warnings;
    let said = "a.hcl: line 2: acl.default_policy \"deny\" has no effect";
    assert!(matches!(&warnings[..], [one] if one.starts_with(said)), "{warnings:?}");
    for enabled in [true, false] {
        let text = format!("acl {{ default_policy = \"deny\", enabled = {enabled} }}");
        assert_eq!(valid(&text).warnings, [""; 0]);
    }
}

#[test]
fn single_backslashes_in_a_path_cause_a_warning() {
    let has_hint = |text: &str| {
        valid(text).warnings.iter().any(|warning| {
            warning.starts_with("a.hcl: line 1: data_dir ") && warning.ends_with(r"is written \\")
        })
    };

    assert!(has_hint(r#"data_dir = "D:\temp\new""#));
    assert!(!has_hint(r#"data_dir = "D:\\temp\\new""#));
}
