//! Tests that invalid objects are rejected with Consul's texts.

use model::acl::{
    AclLink, AclPolicyInput, AclRead, AclRoleInput, AclTokenInput, BindingRuleInput, TokenFilter,
};
use model::row::{NodeIdentityV1, ServiceIdentityV1, TemplatedPolicyV1};

use super::*;

const UUID: &str = "6a1253d2-1785-24fd-91c2-f8e78c745511";

async fn refusal(stage: &TestEndpoint, change: AclWrite) -> String {
    let shown = format!("{change:?}");
    match write(stage, change).await {
        Ok(reply) => panic!("{shown} was accepted: {reply:?}"),
        Err(error) => error.to_string(),
    }
}

#[tokio::test(start_paused = true)]
async fn malformed_ids_are_errors_and_not_missing_objects() {
    let stage = stage();
    let id = || model::Name::from("unknown");
    for (kind, read, change) in [
        ("policy", AclRead::Policy { id: id() }, AclWrite::PolicyDelete { id: id() }),
        ("role", AclRead::Role { id: id() }, AclWrite::RoleDelete { id: id() }),
        (
            "binding rule",
            AclRead::BindingRule { id: id() },
            AclWrite::BindingRuleDelete { id: id() },
        ),
        (
            "token",
            AclRead::Token { accessor: id(), expanded: false },
            AclWrite::TokenClone { accessor: id(), description: "".into() },
        ),
    ] {
        let text = format!("failed acl {kind} lookup: index error: UUID must be 36 characters");
        let error = ask(&stage, READER, Op::AclRead(read)).await.expect_err("malformed");
        assert_eq!(error.to_string(), text);
        assert_eq!(refusal(&stage, change).await, text);
    }
}

#[tokio::test(start_paused = true)]
async fn free_texts_have_a_limit() {
    let stage = stage();
    let text = |bytes: usize| model::Name::from("x".repeat(bytes));
    let long = || text(65_537);
    let policy =
        |description| AclPolicyInput { name: "p".into(), description, ..Default::default() };
    let datacenters = vec![text(0); 65_537];
    let role = AclRoleInput { name: "r".into(), description: long(), ..Default::default() };
    let token = AclTokenInput { description: long(), ..Default::default() };
    let rule = BindingRuleInput { selector: long(), ..Default::default() };
    let meta = [(text(1), text(65_534))].into();
    for (field, change) in [
        ("Description", AclWrite::PolicyCreate(policy(long()))),
        ("Datacenters", AclWrite::PolicyCreate(AclPolicyInput { datacenters, ..policy(text(0)) })),
        ("Description", AclWrite::RoleCreate(role)),
        ("Description", AclWrite::TokenCreate(token)),
        ("Selector", AclWrite::BindingRuleCreate(rule)),
        ("Meta", AclWrite::Login { auth_method: "m".into(), bearer: SecretV1::default(), meta }),
    ] {
        assert_eq!(refusal(&stage, change).await, format!("{field} of 65537 bytes exceeds 65536"));
    }
    assert!(write(&stage, AclWrite::PolicyCreate(policy(text(65_536)))).await.is_ok());
}

type Spoil<T> = fn(&mut T);

fn service(name: &str, datacenters: &[&str]) -> ServiceIdentityV1 {
    let datacenters = datacenters.iter().map(|dc| (*dc).into()).collect();
    ServiceIdentityV1 { service: name.into(), datacenters }
}

fn node(name: &str, datacenter: &str) -> NodeIdentityV1 {
    NodeIdentityV1 { node: name.into(), datacenter: datacenter.into() }
}

fn templated(template: &str, name: &str) -> TemplatedPolicyV1 {
    TemplatedPolicyV1 { template: template.into(), name: name.into(), datacenters: vec![] }
}

fn link(id: &str, name: &str) -> AclLink {
    AclLink { id: id.into(), name: name.into() }
}

#[tokio::test(start_paused = true)]
async fn new_tokens_are_checked() {
    let stage = stage();
    put(&stage, vec![AclRowV1::Token(Box::new(token(9, UUID, GLOBAL_READ_ONLY)))]);
    let cases: &[(Spoil<AclTokenInput>, &str)] = &[
        (|t| t.accessor = "x".into(), "Invalid Token: AccessorID - not a valid UUID"),
        (
            |t| t.accessor = "00000000-0000-0000-0000-0000000000AA".into(),
            "Invalid Token: AccessorID - UUIDs with the prefix \
             \"00000000-0000-0000-0000-0000000000\" are reserved",
        ),
        (|t| t.accessor = id(9).to_string().into(), "Invalid Token: AccessorID is already in use"),
        (|t| t.accessor = UUID.into(), "Invalid Token: AccessorID is already in use"),
        (|t| t.secret.0 = "x".into(), "Invalid Token: SecretID - not a valid UUID"),
        (|t| t.secret.0 = UUID.into(), "Invalid Token: SecretID is already in use"),
        (|t| t.ttl_ns = -1, "Token Expiration TTL '-1ns' should be > 0"),
        (
            |t| t.ttl_ns = 59_000_000_000,
            "ExpirationTime cannot be less than 1m0s in the future (was 59s)",
        ),
        (|t| t.expires_ms = Some(1), "ExpirationTime cannot be before CreateTime"),
        (
            |t| (t.expires_ms, t.ttl_ns) = (Some(u64::MAX), 60_000_000_000),
            "Token Expiration TTL and Expiration Time cannot both be set",
        ),
        (|t| t.auth_method = "m".into(), "AuthMethod field is disallowed outside of login"),
        (|t| t.policies = vec![link("", "p")], "No such ACL policy with name \"p\""),
        (|t| t.policies = vec![link(UUID, "")], &format_id("policy")),
        (|t| t.roles = vec![link("", "r")], "No such ACL role with name \"r\""),
        (|t| t.roles = vec![link(UUID, "x")], &format_id("role")),
        (
            |t| t.service_identities = vec![service("", &[])],
            "Service identity is missing the service name field on this token",
        ),
        (
            |t| t.service_identities = vec![service("Web", &[])],
            "Service identity \"Web\" has an invalid name. Only lowercase alphanumeric characters, \
             '-' and '_' are allowed",
        ),
        (
            |t| (t.local, t.service_identities) = (true, vec![service("web", &["dc1"])]),
            "Service identity \"web\" cannot specify a list of datacenters on a local token",
        ),
        (
            |t| t.node_identities = vec![node("n1", "")],
            "Node identity is missing the datacenter field on this token",
        ),
        (
            |t| t.node_identities = vec![node("", "dc1")],
            "Node identity is missing the node name field on this token",
        ),
        (
            |t| t.templated_policies = vec![templated("x", "")],
            "no such ACL templated policy with Name \"x\"",
        ),
        (
            |t| t.templated_policies = vec![templated("builtin/service", "")],
            "validation error for templated policy \"builtin/service\": (root): name is required",
        ),
    ];
    for (spoil, text) in cases {
        let mut input = AclTokenInput::default();
        spoil(&mut input);
        assert_eq!(refusal(&stage, AclWrite::TokenCreate(input)).await, *text);
    }
}

/// Returns the error for a link to an id that does not exist.
fn format_id(kind: &str) -> String {
    format!("No such ACL {kind} with ID \"{UUID}\"")
}

#[tokio::test(start_paused = true)]
async fn changes_of_tokens_are_checked() {
    let stage = stage();
    let accessor = id(102).to_string();
    let text = |text: &str| text.replace("<id>", &accessor);
    let cases: &[(Spoil<AclTokenInput>, &str)] = &[
        (|t| t.accessor = "x".into(), "AccessorID is not a valid UUID"),
        (
            |t| t.accessor = UUID.into(),
            "Cannot find token \"6a1253d2-1785-24fd-91c2-f8e78c745511\"",
        ),
        (|t| t.secret.0 = UUID.into(), "Changing a token's SecretID is not permitted"),
        (|t| t.local = true, "Cannot toggle local mode of <id>"),
        (|t| t.ttl_ns = 60_000_000_000, "Cannot change expiration time of <id>"),
        (|t| t.expires_ms = Some(5), "Cannot change expiration time of <id>"),
        (|t| t.auth_method = "m".into(), "Cannot change AuthMethod of <id>"),
    ];
    for (spoil, error) in cases {
        let accessor = accessor.as_str().into();
        let mut input = AclTokenInput { accessor, ..AclTokenInput::default() };
        spoil(&mut input);
        assert_eq!(refusal(&stage, AclWrite::TokenUpdate(input)).await, text(error));
    }
    let delete = |accessor: &str| AclWrite::TokenDelete { accessor: accessor.into() };
    let clone =
        |accessor: &str| AclWrite::TokenClone { accessor: accessor.into(), description: "".into() };
    let anonymous = ANONYMOUS_ACCESSOR.to_string();
    for (change, error) in [
        (delete("x"), "Accessor ID is missing or an invalid UUID"),
        (delete(&anonymous), "Delete operation not permitted on the anonymous token"),
        (
            delete(&id(101).to_string()),
            "Deletion of the request's authorization token is not permitted",
        ),
        (clone(UUID), "token does not exist: ACL not found"),
        (clone(&id(103).to_string()), "token does not exist: ACL not found"),
    ] {
        assert_eq!(refusal(&stage, change).await, error);
    }
}

#[tokio::test(start_paused = true)]
async fn policies_are_checked() {
    let stage = stage();
    grant(&stage, 9, "token", "");
    let characters = "Invalid Policy: invalid Name. Only alphanumeric characters, a single '/', '-' \
                      and '_' are allowed";
    let prefix = "Invalid Policy: invalid Name. Names cannot be prefixed with '/' or 'builtin/'";
    for (name, error) in [
        ("", "Invalid Policy: no Name is set"),
        (
            &*"x".repeat(129),
            "Invalid Policy: invalid Name. Length must be greater than 0 and less than 128",
        ),
        ("/x", prefix),
        ("builtin/x", prefix),
        ("a b", characters),
        ("a/b/c", characters),
        ("POLICY-9", "Invalid Policy: A Policy with Name \"POLICY-9\" already exists"),
    ] {
        let input = AclPolicyInput { name: name.into(), ..AclPolicyInput::default() };
        assert_eq!(refusal(&stage, AclWrite::PolicyCreate(input)).await, error);
    }
    let rules = AclPolicyInput {
        name: "x".into(),
        rules: "key \"a\" { policy = \"x\" }".into(),
        ..AclPolicyInput::default()
    };
    let error = refusal(&stage, AclWrite::PolicyCreate(rules)).await;
    assert_eq!(error, "Invalid key policy: \"x\" on \"a\"");

    let [management, _] = builtin_policies();
    let builtin = AclPolicyInput {
        id: GLOBAL_MANAGEMENT.to_string().into(),
        name: "admin".into(),
        rules: management.rules,
        ..AclPolicyInput::default()
    };
    let cases: &[(Spoil<AclPolicyInput>, &str)] = &[
        (|p| p.id = "x".into(), "Policy ID invalid UUID"),
        (|p| p.id = UUID.into(), "cannot find policy 6a1253d2-1785-24fd-91c2-f8e78c745511"),
        (
            |p| p.rules = "".into(),
            "Changing the Rules for the builtin global-management policy is not permitted",
        ),
        (
            |p| p.datacenters = vec!["dc1".into()],
            "Changing the Datacenters of the global-management policy is not permitted",
        ),
        (
            |p| p.name = "policy-9".into(),
            "Invalid Policy: A policy with name \"policy-9\" already exists",
        ),
    ];
    for (spoil, error) in cases {
        let mut input = builtin.clone();
        spoil(&mut input);
        assert_eq!(refusal(&stage, AclWrite::PolicyUpdate(input)).await, *error);
    }
    write(&stage, AclWrite::PolicyUpdate(builtin)).await.expect("it can be renamed");
    let delete = AclWrite::PolicyDelete { id: GLOBAL_READ_ONLY.to_string().into() };
    let error = "Delete operation not permitted on the builtin builtin/global-read-only policy";
    assert_eq!(refusal(&stage, delete).await, error);
}

#[tokio::test(start_paused = true)]
async fn roles_binding_rules_and_filters_are_checked() {
    let stage = stage();
    let characters =
        "Invalid Role: invalid Name. Only alphanumeric characters, '-' and '_' are allowed";
    let cases: &[(Spoil<AclRoleInput>, &str)] = &[
        (|r| r.name = "".into(), "Invalid Role: no Name is set"),
        (|r| r.name = "a/b".into(), characters),
        (|r| r.policies = vec![link("", "p")], "No such ACL policy with name \"p\""),
        (
            |r| r.service_identities = vec![service("", &[])],
            "Service identity is missing the service name field on this role",
        ),
        (
            |r| r.node_identities = vec![node("n1", "")],
            "Node identity is missing the datacenter field on this role",
        ),
    ];
    for (spoil, error) in cases {
        let mut input = AclRoleInput { name: "r".into(), ..AclRoleInput::default() };
        spoil(&mut input);
        assert_eq!(refusal(&stage, AclWrite::RoleCreate(input)).await, *error);
    }
    let role = AclRoleInput { id: UUID.into(), name: "r".into(), ..AclRoleInput::default() };
    let error = refusal(&stage, AclWrite::RoleUpdate(role)).await;
    assert_eq!(error, format!("cannot find role {UUID}"));

    let rule = |method: &str| BindingRuleInput {
        id: UUID.into(),
        auth_method: method.into(),
        ..BindingRuleInput::default()
    };
    for (change, error) in [
        (
            AclWrite::BindingRuleCreate(rule("")),
            "Invalid Binding Rule: no AuthMethod is set".to_owned(),
        ),
        (
            AclWrite::BindingRuleCreate(rule("m")),
            "cannot find auth method with name \"m\"".to_owned(),
        ),
        (AclWrite::BindingRuleUpdate(rule("m")), format!("cannot find binding rule {UUID}")),
        (
            AclWrite::Login {
                auth_method: "m".into(),
                bearer: SecretV1::default(),
                meta: Default::default(),
            },
            "ACL not found: auth method \"m\" not found".to_owned(),
        ),
        (AclWrite::Logout, "Permission denied: token wasn't created via login".to_owned()),
    ] {
        assert_eq!(refusal(&stage, change).await, error);
    }

    let filter = TokenFilter { policy: "x".into(), role: "x".into(), ..TokenFilter::default() };
    let error = ask(&stage, READER, Op::AclRead(AclRead::Tokens(filter))).await.expect_err("two");
    assert!(error.to_string().starts_with("can only filter by one of"), "{error}");
}
