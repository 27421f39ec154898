//! Tests of the rule language and of decisions.

mod home;
mod namespaces;
mod properties;
mod shared;

use super::rules::RULES_BYTES_MAX;
use super::*;
use crate::id::Name;

const READ: Access = Access::Read;
const LIST: Access = Access::List;
const WRITE: Access = Access::Write;

fn rules(text: &str) -> PolicyRules {
    PolicyRules::parse(text).unwrap_or_else(|error| panic!("{text}\n{error}"))
}

fn authority(default_allow: bool, policies: &[&str]) -> Authority {
    let named = policies.iter().enumerate();
    Authority::new(named.map(|(i, text)| (Name::from(format!("p{i}")), rules(text))), default_allow)
}

#[test]
fn equivalent_notations_give_equal_rules() {
    let wanted = rules(
        "operator = \"read\"\nkey_prefix \"app/\" { policy = \"write\" }\n\
         key_prefix \"\" { policy = \"read\" }",
    );
    for text in [
        "key_prefix \"\" { policy = \"read\" } operator = \"read\" key_prefix \"app/\" { policy = \
         \"write\" }",
        "OPERATOR = \"Read\"\r\nKey_Prefix { \"app/\" { Policy = \"WRITE\" }, \"\" { policy = \
         \"read\" } }\r\n",
        "# one\nkey_prefix = { \"app/\" = { policy = \"write\" }, \"\" = { policy = \"read\" } }\n\
         operator = \"read\" // two\n",
        r#"{"operator":"read","key_prefix":{"app/":{"policy":"write"},"":{"policy":"read"}}}"#,
        r#" {"operator":"read","key_prefix":[{"":{"policy":"read"}},{"app/":{"policy":"write"}}]}"#,
        r#"{"operator":"read","key_prefix":[{"":[{"policy":"read"}],"app/":[{"policy":"write"}]}]}"#,
        r#"{"operator":"read","key_prefix":{"app/":{"policy":"write"}},"key_prefix":{"":{"policy":"read"}}}"#,
        r#"{"operator":"read","acl":"","mesh":null,"key":null,"service":[],
            "key_prefix":{"app/":{"policy":"write"},"":{"policy":"read"}}}"#,
    ] {
        assert_eq!(rules(text), wanted, "{text}");
    }
}

#[test]
fn json_may_have_trailing_commas() {
    for (json, hcl) in [
        (r#"{"key": {"a": {"policy": "read"}},}"#, r#"key "a" { policy = "read" }"#),
        ("{\"key\": [{\"a\": {\"policy\": \"read\",\n}}, ]}", r#"key "a" { policy = "read" }"#),
        (r#"{"key": {"\",}\\": {"policy": "deny",}}}"#, r#"key "\",}\\" { policy = "deny" }"#),
    ] {
        assert_eq!(rules(json), rules(hcl), "{json}");
    }
    assert!(PolicyRules::parse(r#"{"acl": "read",,}"#).is_err());
}

#[test]
fn empty_text_and_unknown_rules_are_no_rules() {
    for text in [
        "",
        " \r\n",
        "# nothing",
        "{}",
        "acl = \"\"",
        "partition \"a\" { policy = \"x\" }\nnamespace_prefix \"\" { policy = \"x\" }\n\
         identity \"i\" { policy = \"read\" }\nidentity_prefix \"\" {}\nfoo = 1",
        r#"{"sentinel": [1], "intention": {"a": {"policy": "read"}}, "operator_prefix": 1}"#,
    ] {
        assert_eq!(rules(text), PolicyRules::default(), "{text}");
    }
    assert_eq!(
        rules("key \"a\" { policy = \"read\" sentinel { code = \"x\" } }"),
        rules("key \"a\" { policy = \"read\" }")
    );
}

#[test]
fn unknown_rules_and_settings_give_warnings_that_name_the_place() {
    let warnings = |text: &str| PolicyRules::parse_with_warnings(text).expect("valid").1;
    assert_eq!(
        warnings("key_prefix \"\" { policy = \"read\" }\nkey_prefx \"a\" { policy = \"deny\" }"),
        ["line 2: the unknown rule \"key_prefx\" has no effect"]
    );
    assert_eq!(
        warnings(r#"{"service": {"a": {"policy": "read", "intention": "deny"}}, "x\n": 1}"#),
        [
            "service \"a\": the unknown setting \"intention\" has no effect",
            "the unknown rule \"x\\n\" has no effect"
        ]
    );
    assert!(warnings(r#"Service "a" { Policy = "read", Intentions = "deny" }"#).is_empty());
    let many = warnings(&(0..1_000).map(|n| format!("x{n} = 1\n")).collect::<String>());
    assert_eq!(many[20..], ["980 more unknown rules or settings have no effect"]);
}

#[test]
fn invalid_rules_are_rejected_with_consuls_texts() {
    for (text, said) in [
        ("acl = \"x\"", "Invalid acl policy: \"x\""),
        ("operator = \"list\"", "Invalid operator policy: \"list\""),
        ("keyring = 1", "Invalid keyring policy: \"1\""),
        ("key \"a\" { policy = \"rw\" }", "Invalid key policy: \"rw\" on \"a\""),
        ("key_prefix \"\" {}", "Invalid key_prefix policy: \"\" on \"\""),
        ("agent \"n\" { policy = \"list\" }", "Invalid agent policy: \"list\" on \"n\""),
        (
            r#"{"event_prefix": {"e": {"policy": null}}}"#,
            "Invalid event_prefix policy: \"\" on \"e\"",
        ),
        (
            "service \"a\" { policy = \"read\" intentions = \"list\" }",
            "Invalid service intentions policy: \"list\" on \"a\"",
        ),
        ("service \"a\" { intentions = \"read\" }", "Invalid service policy: \"\" on \"a\""),
        ("acl = ", "Failed to parse ACL rules: line 1: "),
        ("{", "Failed to parse ACL rules: "),
        ("acl = [\"read\"]", "Failed to parse ACL rules: acl: expected a text"),
        ("acl \"a\" { policy = \"read\" }", "Failed to parse ACL rules: acl: expected a text"),
        ("key = \"read\"", "Failed to parse ACL rules: key: expected a block"),
        ("key { policy = \"read\" }", "Failed to parse ACL rules: key: expected a block"),
        (
            "key \"a\" { policy = true }",
            "Failed to parse ACL rules: key \"a\": policy must be a text",
        ),
    ] {
        for read in [PolicyRules::parse, PolicyRules::parse_stored] {
            let error = read(text).expect_err(text).to_string();
            assert!(error.starts_with(said), "{text}: {error}");
        }
    }
    let long = "#".repeat(RULES_BYTES_MAX + 1);
    assert!(matches!(PolicyRules::parse(&long), Err(RulesError::Syntax(_))));
}

#[test]
fn repeated_settings_are_rejected_in_new_rules_and_accepted_in_stored_ones() {
    for (text, last) in [
        ("acl = \"read\"\nacl = \"write\"", "acl = \"write\""),
        ("acl = \"write\"\nACL = \"read\"", "acl = \"read\""),
        (r#"{"acl": "write", "acl": "read"}"#, "acl = \"read\""),
        ("key \"a\" { policy = \"deny\" policy = \"read\" }", "key \"a\" { policy = \"read\" }"),
        (
            r#"{"key": {"a": {"policy": "deny", "Policy": "read"}}}"#,
            "key \"a\" { policy = \"read\" }",
        ),
    ] {
        let error = PolicyRules::parse(text).expect_err(text).to_string();
        assert!(error.starts_with("Failed to parse ACL rules: "), "{error}");
        let end = " was already set. Each argument can only be defined once";
        assert!(error.ends_with(end), "{error}");
        assert_eq!(PolicyRules::parse_stored(text), Ok(rules(last)), "{text}");
    }
    // The same block may be given twice, in HCL and in JSON. The stronger level counts, and `deny`
    // is stronger than `write`.
    for text in [
        "key \"a\" { policy = \"deny\" }\nkey \"a\" { policy = \"write\" }",
        r#"{"key": {"a": {"policy": "deny"}, "a": {"policy": "write"}}}"#,
        r#"{"key": {"a": {"policy": "deny"}}, "key": {"a": {"policy": "write"}}}"#,
    ] {
        assert_eq!(rules(text), rules("key \"a\" { policy = \"deny\" }"), "{text}");
    }
}

#[test]
fn the_strongest_rule_of_all_policies_counts() {
    let levels = ["read", "list", "write", "deny"];
    for (strong, word) in levels.iter().enumerate() {
        for weak in &levels[..=strong] {
            let text = |level: &str| format!("key \"a\" {{ policy = \"{level}\" }}");
            let (a, b) = (text(word), text(weak));
            for policies in [[&*a, &*b], [&*b, &*a]] {
                let decision = authority(true, &policies).decide(Resource::Key, READ, b"a");
                assert_eq!(decision.rule.as_deref(), Some(&*a), "{policies:?}");
            }
        }
    }
}

#[test]
fn decisions_follow_consuls_rules() {
    const POLICY: &str = r#"
        key_prefix "" { policy = "read" }
        key_prefix "app/" { policy = "write" }
        key_prefix "app/secret/" { policy = "deny" }
        key "app/secret/one" { policy = "read" }
        key_prefix "list/" { policy = "list" }
        service_prefix "" { policy = "read" }
        service "web" { policy = "write" }
        service "db" { policy = "deny" intentions = "write" }
        service "old" { policy = "deny" }
        operator = "write"
        peering = "deny"
        node "n1" { policy = "write" }
    "#;
    let given = authority(true, &[POLICY]);
    for (resource, access, name, allowed) in [
        (Resource::Key, READ, "x", true),
        (Resource::Key, LIST, "x", false),
        (Resource::Key, WRITE, "x", false),
        (Resource::Key, WRITE, "app/", true),
        (Resource::Key, WRITE, "app", false),
        (Resource::Key, READ, "app/secret/two", false),
        (Resource::Key, READ, "app/secret/one", true),
        (Resource::Key, WRITE, "app/secret/one", false),
        (Resource::Key, READ, "app/secret/one/more", false),
        (Resource::Key, LIST, "list/a", true),
        (Resource::Key, WRITE, "list/a", false),
        (Resource::Service, WRITE, "web", true),
        (Resource::Service, WRITE, "web2", false),
        (Resource::Intention, READ, "web", true),
        (Resource::Intention, WRITE, "web", false),
        (Resource::Intention, WRITE, "db", true),
        (Resource::Intention, READ, "old", false),
        (Resource::Intention, READ, "*", true),
        (Resource::Intention, WRITE, "*", false),
        (Resource::Mesh, WRITE, "", true),
        (Resource::Peering, READ, "", false),
        (Resource::Keyring, WRITE, "", true),
        (Resource::Node, WRITE, "n2", true),
        (Resource::Acl, READ, "", false),
        (Resource::Acl, WRITE, "", false),
    ] {
        let decision = given.decide(resource, access, name.as_bytes());
        assert_eq!(decision.allowed, allowed, "{resource:?} {access:?} {name}");
        assert_eq!(given.allows(resource, access, name.as_bytes()), allowed);
        assert_eq!(decision.rule.is_some(), &*decision.policy == "p0");
    }
    assert!(authority(false, &["acl = \"write\""]).allows(Resource::Acl, WRITE, b""));
    assert!(Authority::unlimited().allows(Resource::Acl, WRITE, b""));
    assert!(Authority::unlimited().allows_write_below(Resource::Key, b""));
    assert!(Authority::unlimited().decide(Resource::Acl, WRITE, b"").allowed);
}

#[test]
fn writing_below_a_prefix_needs_write_for_everything_there() {
    for (default_allow, policy, prefix, allowed) in [
        (false, "", "a", false),
        (true, "", "a", true),
        (false, "key_prefix \"a/\" { policy = \"write\" }", "a/", true),
        (false, "key_prefix \"a/\" { policy = \"write\" }", "a/b", true),
        (false, "key_prefix \"a/\" { policy = \"write\" }", "a", false),
        (true, "key_prefix \"a/\" { policy = \"write\" }", "a", true),
        (true, "key \"a/b\" { policy = \"list\" }", "a", false),
        (true, "key \"a/b\" { policy = \"list\" }", "a/b/", true),
        (
            true,
            "key_prefix \"\" { policy = \"read\" } key_prefix \"a\" { policy = \"write\" }",
            "a",
            true,
        ),
        (true, "key_prefix \"a\" { policy = \"read\" }", "a/b", false),
    ] {
        let given = authority(default_allow, &[policy]);
        let name = prefix.as_bytes();
        assert_eq!(given.allows_write_below(Resource::Key, name), allowed, "{policy} {prefix}");
        assert_eq!(given.decide_write_below(Resource::Key, name).allowed, allowed);
    }
}

#[test]
fn reading_all_objects_needs_a_rule_for_all_and_no_rule_that_denies() {
    for (default_allow, policy, allowed) in [
        (false, "", false),
        (true, "", true),
        (false, "node_prefix \"\" { policy = \"read\" }", true),
        (false, "node \"\" { policy = \"read\" }", false),
        (true, "node_prefix \"\" { policy = \"read\" } node \"a\" { policy = \"deny\" }", false),
        (true, "node_prefix \"a\" { policy = \"read\" }", true),
        (false, "node_prefix \"a\" { policy = \"read\" }", false),
    ] {
        let given = authority(default_allow, &[policy]);
        assert_eq!(given.allows_read_all(Resource::Node), allowed, "{policy}");
    }
}

#[test]
fn one_allowed_object_is_sufficient_for_access_to_some() {
    for (default_allow, policy, allowed) in [
        (false, "", false),
        (true, "", true),
        (false, "service \"a\" { policy = \"write\" }", true),
        (false, "service_prefix \"a\" { policy = \"read\" }", false),
        (true, "service_prefix \"\" { policy = \"deny\" }", false),
        (true, "service \"a\" { policy = \"deny\" }", true),
        (
            true,
            "service_prefix \"\" { policy = \"deny\" } service \"a\" { policy = \"write\" }",
            true,
        ),
    ] {
        let given = authority(default_allow, &[policy]);
        assert_eq!(given.allows_some(Resource::Service, WRITE), allowed, "{policy}");
    }
    assert!(Authority::unlimited().allows_some(Resource::Service, WRITE));
}

#[test]
fn decision_names_the_rule_and_its_policy() {
    let given = authority(
        false,
        &[
            "key_prefix \"a\\\"b\" { policy = \"list\" } operator = \"read\"",
            "service_prefix \"\" { policy = \"write\" }",
            "service \"db\" { policy = \"read\" intentions = \"deny\" }",
        ],
    );
    for (resource, name, rule, policy) in [
        (Resource::Key, "a\"bc", Some("key_prefix \"a\\\"b\" { policy = \"list\" }"), "p0"),
        (Resource::Mesh, "", Some("operator = \"read\""), "p0"),
        (Resource::Intention, "web", Some("service_prefix \"\" { policy = \"write\" }"), "p1"),
        (Resource::Intention, "db", Some("service \"db\" { intentions = \"deny\" }"), "p2"),
        (Resource::Node, "n", None, ""),
    ] {
        let decision = given.decide(resource, READ, name.as_bytes());
        assert_eq!((decision.rule.as_deref(), &*decision.policy), (rule, policy), "{name}");
    }
}

#[test]
fn refusals_have_consuls_texts() {
    let accessor = Some(GLOBAL_MANAGEMENT);
    for (accessor, resource, access, name, text) in [
        (
            accessor,
            Resource::Key,
            WRITE,
            Some("foo/bar"),
            "token with AccessorID '00000000-0000-0000-0000-000000000001' lacks permission \
             'key:write' on \"foo/bar\"",
        ),
        (
            accessor,
            Resource::Key,
            LIST,
            Some(""),
            "token with AccessorID '00000000-0000-0000-0000-000000000001' lacks permission 'key:list'",
        ),
        (
            None,
            Resource::Acl,
            READ,
            None,
            "anonymous token lacks permission 'acl:read'. The anonymous token is used implicitly \
             when a request does not specify a token.",
        ),
        (
            None,
            Resource::Node,
            READ,
            Some("n"),
            "anonymous token lacks permission 'node:read' on \"n\". The anonymous token is used \
             implicitly when a request does not specify a token.",
        ),
    ] {
        let name = name.map(str::as_bytes);
        assert_eq!(authority(false, &[]).denied(accessor, resource, access, name), text);
    }
}

#[test]
fn builtin_policies_cover_every_resource() {
    let [management, read_only] = builtin_policies();
    for namespace in ["default", "dev"] {
        let all = |rules: &str| authority(false, &[rules]).in_namespace(&namespace.into());
        let (management, read_only) = (all(&management.rules), all(&read_only.rules));
        // `appconfig:write` includes all that the permission for metadata allows.
        for resource in Resource::ALL.into_iter().filter(|it| *it != Resource::AppConfigMetadata) {
            assert!(management.allows(resource, WRITE, b"x"), "{resource:?}");
            let is_secret = resource == Resource::AppConfigSecret;
            assert_eq!(read_only.allows(resource, READ, b"x"), !is_secret, "{resource:?}");
            assert!(!read_only.allows(resource, WRITE, b"x"), "{resource:?}");
            assert_eq!(Resource::parse(resource.word()), Some(resource));
        }
        assert!(management.allows_write_below(Resource::Key, b""));
    }
}

#[test]
fn templates_are_rendered_and_checked() {
    for template in templates() {
        let policy = template.policy("api-1", &["dc1".into()]).expect("a valid name");
        rules(&policy.rules);
        assert_eq!(super::template(template.name).map(PolicyTemplate::id), Some(template.id()));
        assert_eq!(template.schema().is_empty(), !template.has_name());
        assert_eq!(template.render("").is_ok(), !template.has_name(), "{}", template.name);
    }
    let service = super::template("builtin/service").expect("it exists");
    for name in ["A", "-a", "a-", "a b", "a\"b", "\u{e9}"] {
        assert!(matches!(service.render(name), Err(TemplateError::InvalidName(_))), "{name}");
    }
    assert_eq!(
        service.render("").expect_err("no name").to_string(),
        "validation error for templated policy \"builtin/service\": (root): name is required"
    );
    assert_ne!(
        service.policy("a", &[]).map(|a| a.id),
        service.policy("a", &["dc1".into()]).map(|a| a.id)
    );
}

#[test]
fn writable_services_are_exactly_those_that_the_rules_allow() {
    let policies = [
        r#"service_prefix "web" { policy = "write" } service "web-admin" { policy = "read" }
           service_prefix "web-db" { policy = "deny" } service "web-db-2" { policy = "write" }"#,
        r#"service "api" { policy = "write" } service_prefix "web-db-new" { policy = "write" }
           service "web" { policy = "deny" } service_prefix "api" { policy = "read" }"#,
    ];
    let names = "a api api2 we web web1 web-admin web-admin2 web-db web-db-2 web-db-new1 Web1";
    for default_allow in [false, true] {
        let authority = authority(default_allow, &policies);
        for name in names.split(' ') {
            let is_covered = authority.writable_services().any(|(services, exceptions)| {
                services.matches(name) && !exceptions.iter().any(|it| it.matches(name))
            });
            let is_allowed = authority.allows(Resource::Service, WRITE, name.as_bytes());
            assert_eq!(is_covered, is_allowed, "{name} {default_allow}");
        }
    }
}
