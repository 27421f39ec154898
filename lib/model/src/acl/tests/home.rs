//! Tests of the choice of a token's namespace.

use std::sync::Arc;

use proptest::prelude::*;

use super::shared::identity;
use super::*;

const NAMESPACES: [&str; 3] = ["shop", "pay", "mail"];

fn compile(mut identity: AclIdentity) -> (TokenHome, Authority) {
    let authority = ParsedPolicyCache::default().compile(&mut identity).expect("valid");
    (TokenHome::of(&identity, &authority), authority)
}

fn home_of(policies: &[String]) -> TokenHome {
    compile(identity(policies, false)).0
}

fn role(namespace: &str, role: TeamRole) -> String {
    role.rules(namespace, TeamEdition::CURRENT)
}

fn mark(namespace: &str) -> String {
    HomePolicy { namespace }.rules()
}

fn limit_first_policy_to_a_datacenter(identity: &mut AclIdentity) {
    if let Some(policy) = identity.policies.first_mut() {
        Arc::make_mut(policy).datacenters.push("dc1".into());
    }
}

#[test]
fn a_mark_decides_and_otherwise_the_right_to_run_programs() {
    let marked = |name: &str| TokenHome::Marked(name.into());
    let derived = |name: &str| TokenHome::Derived(name.into());
    let both = TokenHome::Missing { named: vec!["pay".into(), "shop".into()] };
    let app = |namespace| role(namespace, TeamRole::App);
    let reader = |namespace| role(namespace, TeamRole::Reader);
    let in_default = || r#"key "a" { policy = "read" }"#.to_owned();

    for (policies, wanted) in [
        (vec![reader("shop")], derived("shop")),
        (vec![app("shop"), role("pay", TeamRole::Publisher)], derived("shop")),
        (vec![app("shop"), app("pay")], both.clone()),
        (vec![reader("shop"), reader("pay")], both),
        (vec![app("shop"), in_default()], TokenHome::NONE),
        (vec![mark("shop")], marked("shop")),
        (vec![mark("shop"), mark("Shop"), app("pay"), in_default()], marked("shop")),
        (vec![mark("default"), app("shop")], marked("default")),
        (vec![mark("pay"), mark("mail"), app("shop")], derived("shop")),
        (vec![mark("pay"), mark("mail")], TokenHome::NONE),
        (vec![r#"{"namespace": {"pay": {"home": true}}}"#.to_owned()], marked("pay")),
        (vec![r#"namespace "pay" { home = false }"#.to_owned()], TokenHome::NONE),
    ] {
        assert_eq!(home_of(&policies), wanted, "{policies:?}");
    }
}

#[test]
fn marks_of_the_anonymous_token_and_of_single_datacenters_do_not_count() {
    let marked = identity(&[mark("shop")], false);
    let anonymous = AclIdentity { accessor: ANONYMOUS_ACCESSOR, ..marked.clone() };
    assert_eq!(compile(anonymous).0, TokenHome::NONE);

    let mut limited = marked;
    limit_first_policy_to_a_datacenter(&mut limited);
    assert_eq!(compile(limited).0, TokenHome::NONE);

    let mut other_is_limited = identity(&[role("pay", TeamRole::App), mark("shop")], false);
    limit_first_policy_to_a_datacenter(&mut other_is_limited);
    assert_eq!(compile(other_is_limited).0.namespace(), "shop");
}

#[test]
fn a_mark_neither_grants_nor_hides_a_permission() {
    let by_prefix = r#"namespace_prefix "" { key "a" { policy = "read" } }"#;
    let shop = authority(false, &[&mark("shop"), by_prefix]).in_namespace(&"shop".into());

    assert!(shop.allows(Resource::Key, READ, b"a"));
    assert!(!shop.allows(Resource::Key, READ, b"b"));
}

#[test]
fn invalid_marks_are_refused_unless_they_are_stored() {
    for text in [r#"namespace_prefix "s" { home = true }"#, r#"namespace "s" { home = "yes" }"#] {
        assert!(PolicyRules::parse(text).is_err(), "{text}");
        assert_eq!(PolicyRules::parse_stored(text), Ok(PolicyRules::default()), "{text}");
    }

    let (_, warnings) = PolicyRules::parse_with_warnings(&(mark("a") + &mark("b"))).expect("valid");
    assert_eq!(warnings, ["home = true in more than one namespace has no effect"]);
}

#[test]
fn adapters_prefer_the_port_and_then_the_home() {
    let reader = |namespace| role(namespace, TeamRole::Reader);
    let shared = vec![role("shop", TeamRole::App), reader("pay")];

    for (policies, port, wanted) in [
        (shared.clone(), "pay", "pay"),
        (shared, "default", "shop"),
        (vec![mark("mail"), reader("pay")], "default", "pay"),
        (vec![mark("pay"), reader("pay"), reader("shop")], "default", "pay"),
        (vec![reader("pay"), reader("shop")], "mail", "mail"),
    ] {
        let (home, authority) = compile(identity(&policies, false));
        assert_eq!(&*home.for_files(&authority, &port.into()), wanted, "{policies:?}");
    }
}

#[test]
fn refusals_name_default_only_for_tokens_of_other_namespaces() {
    let denied = |rules: &str| authority(false, &[rules]).denied(None, Resource::Key, READ, None);

    assert!(denied(&role("shop", TeamRole::App)).contains("in namespace \"default\""));
    assert!(
        !denied(r#"namespace_prefix "" { key "a" { policy = "read" } }"#).contains("namespace")
    );
}

#[test]
fn rights_are_compared_by_their_effect() {
    let keys =
        |prefix: &str, level: &str| format!("key_prefix {prefix:?} {{ policy = {level:?} }}");
    let block = |kind: &str, name: &str, rule: String| format!("{kind} {name:?} {{ {rule} }}");
    let everywhere = |level| block("namespace_prefix", "", keys("", level));
    let in_shop = |level| block("namespace", "shop", keys("", level));

    // In each row, the first rules allow more than the second ones, and these nothing else.
    for (more, less) in [
        (keys("", "write"), keys("", "read")),
        (keys("", "write"), keys("app/", "write")),
        (keys("", "write"), format!("{} {}", keys("", "write"), keys("app/", "read"))),
        (keys("a", "read"), r#"key "a" { policy = "read" }"#.to_owned()),
        (everywhere("read"), format!("{} {}", keys("", "read"), in_shop("read"))),
        (everywhere("write"), format!("{} {}", everywhere("write"), in_shop("deny"))),
        (r#"operator = "read""#.to_owned(), mark("shop")),
    ] {
        let first = authority(false, &[&more]);
        let second = authority(false, &[&less]);
        assert!(first.allows_more_than(&second), "{more} and {less}");
        assert!(!second.allows_more_than(&first), "{less} and {more}");
    }
}

/// Returns a policy with one rule and no mark.
fn any_rule() -> impl Strategy<Value = String> {
    let resource = prop::sample::select(&["service", "key", "session", "node", "appconfig"][..]);
    let level = prop::sample::select(&["read", "write", "deny"][..]);
    let rule = (resource, "(_prefix)?", "a?", level).prop_map(|(resource, kind, name, level)| {
        format!("{resource}{kind} \"{name}\" {{ policy = \"{level}\" }}")
    });
    let in_block = (prop::sample::select(&NAMESPACES[..]), rule.clone());

    prop_oneof![
        12 => in_block.prop_map(|(name, rule)| format!("namespace \"{name}\" {{ {rule} }}")),
        1 => rule.clone().prop_map(|rule| format!("namespace_prefix \"sh\" {{ {rule} }}")),
        2 => rule,
        1 => "(operator|acl) = \"(read|deny)\"",
    ]
}

fn has_files(authority: &Authority, namespace: &Name) -> bool {
    authority.in_namespace(namespace).allows_some(Resource::AppConfig, READ)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn no_token_is_moved_away_from_its_rights(
        policies in prop::collection::vec(any_rule(), 0..6),
        default_allow in prop::bool::weighted(0.1),
        is_limited in prop::bool::weighted(0.1),
    ) {
        let mut identity = identity(&policies, default_allow);
        if is_limited {
            limit_first_policy_to_a_datacenter(&mut identity);
        }
        let (home, authority) = compile(identity);

        if home.chosen().is_some() {
            prop_assert!(!authority.allows_reading_something() && !is_limited);
        }

        for port in ["default", "pay"].map(Name::from) {
            let chosen = home.for_files(&authority, &port);
            prop_assert!(chosen == port || !has_files(&authority, &port), "{port} to {chosen}");
            prop_assert!(chosen == port || has_files(&authority, &chosen), "{port} to {chosen}");
        }
    }
}
