//! Tests of `/v1/acl`: the requests that the agent sends to the servers, and the status codes.

mod servers;

use model::acl::{
    AclLink, AclPolicyInput, AclRead, AclRoleInput, AclTokenInput, AclWrite, BindingRuleInput,
    OidcStart, TokenFilter,
};
use model::rpc::{Consistency, Op};

use self::servers::{ID, OTHER, auth_method, servers, with_acls};
use super::fixture::open;

#[tokio::test]
async fn reads_reach_the_servers() {
    let server = with_acls().await;
    let filter = TokenFilter::default;
    for (path, read) in [
        ("tokens", AclRead::Tokens(filter())),
        ("tokens?policy=p", AclRead::Tokens(TokenFilter { policy: "p".into(), ..filter() })),
        (
            "tokens?role=r&authmethod=m&servicename=s",
            AclRead::Tokens(TokenFilter {
                role: "r".into(),
                auth_method: "m".into(),
                service: "s".into(),
                ..filter()
            }),
        ),
        (
            "token/07070707-0707-0707-0707-070707070707",
            AclRead::Token { accessor: ID.into(), expanded: false },
        ),
        ("token/x?expanded", AclRead::Token { accessor: "x".into(), expanded: true }),
        ("token/self?token=s", AclRead::OwnToken { expanded: false }),
        ("token/self?expanded=false", AclRead::OwnToken { expanded: true }),
        ("policies", AclRead::Policies),
        ("policy/07070707-0707-0707-0707-070707070707", AclRead::Policy { id: ID.into() }),
        ("policy/name/a/b", AclRead::PolicyNamed { name: "a/b".into() }),
        ("policy/name/a%2Fb", AclRead::PolicyNamed { name: "a/b".into() }),
        ("policy/name/a%252Fb", AclRead::PolicyNamed { name: "a/b".into() }),
        ("roles", AclRead::Roles { policy: "".into() }),
        ("roles?policy=p", AclRead::Roles { policy: "p".into() }),
        ("role/07070707-0707-0707-0707-070707070707", AclRead::Role { id: ID.into() }),
        ("role/name/r", AclRead::RoleNamed { name: "r".into() }),
        ("auth-methods", AclRead::AuthMethods),
        ("auth-method/m", AclRead::AuthMethod { name: "m".into() }),
        ("binding-rules", AclRead::BindingRules { auth_method: "".into() }),
        ("binding-rules?authmethod=m", AclRead::BindingRules { auth_method: "m".into() }),
        (
            "binding-rule/07070707-0707-0707-0707-070707070707",
            AclRead::BindingRule { id: ID.into() },
        ),
        ("replication", AclRead::Replication),
    ] {
        let answer = server.get(&format!("/v1/acl/{path}")).await;
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        assert_eq!(server.asked().op, Op::AclRead(read), "{path}");
        assert_eq!(answer.header("x-consul-index"), Some("42"), "{path}");
        // The fake servers return empty lists.
        if path.split('?').next().is_some_and(|path| path.ends_with('s')) {
            assert_eq!(answer.text(), "[]", "{path}");
        }
    }
    server.get("/v1/acl/tokens?index=5&stale&dc=dc2").await;
    let asked = server.asked();
    assert_eq!((asked.min_index.0, asked.consistency), (5, Consistency::Stale));
    assert_eq!(&*asked.dc, "dc2");
}

#[tokio::test]
async fn writes_reach_the_servers() {
    let server = with_acls().await;
    let id = || ID.into();
    let by_id = |path: &str| format!("{path}/{ID}");
    let named = AclPolicyInput { name: "p".into(), ..Default::default() };
    for (method, path, body, write) in [
        (
            "PUT",
            "token".to_owned(),
            r#"{"Policies": [{"Name": "p"}]}"#,
            AclWrite::TokenCreate(AclTokenInput {
                policies: vec![AclLink { id: "".into(), name: "p".into() }],
                ..Default::default()
            }),
        ),
        (
            "PUT",
            by_id("token"),
            "{}",
            AclWrite::TokenUpdate(AclTokenInput { accessor: id(), ..Default::default() }),
        ),
        (
            "PUT",
            by_id("token") + "/clone",
            r#"{"Description": "copy"}"#,
            AclWrite::TokenClone { accessor: id(), description: "copy".into() },
        ),
        (
            "PUT",
            by_id("token") + "/clone",
            "",
            AclWrite::TokenClone { accessor: id(), description: "".into() },
        ),
        ("DELETE", by_id("token"), "", AclWrite::TokenDelete { accessor: id() }),
        ("PUT", "policy".to_owned(), r#"{"Name": "p"}"#, AclWrite::PolicyCreate(named.clone())),
        (
            "PUT",
            by_id("policy"),
            r#"{"Name": "p", "ID": "07070707-0707-0707-0707-070707070707"}"#,
            AclWrite::PolicyUpdate(AclPolicyInput { id: id(), ..named }),
        ),
        ("DELETE", by_id("policy"), "", AclWrite::PolicyDelete { id: id() }),
        ("PUT", "role".to_owned(), "{}", AclWrite::RoleCreate(AclRoleInput::default())),
        (
            "PUT",
            by_id("role"),
            "{}",
            AclWrite::RoleUpdate(AclRoleInput { id: id(), ..Default::default() }),
        ),
        ("DELETE", by_id("role"), "", AclWrite::RoleDelete { id: id() }),
        (
            "PUT",
            "auth-method".to_owned(),
            r#"{"Name": "m", "Type": "jwt"}"#,
            AclWrite::AuthMethodPut(auth_method()),
        ),
        (
            "PUT",
            "auth-method/m".to_owned(),
            r#"{"Type": "jwt"}"#,
            AclWrite::AuthMethodPut(auth_method()),
        ),
        ("DELETE", "auth-method/m".to_owned(), "", AclWrite::AuthMethodDelete { name: "m".into() }),
        (
            "PUT",
            "binding-rule".to_owned(),
            "{}",
            AclWrite::BindingRuleCreate(BindingRuleInput::default()),
        ),
        (
            "PUT",
            by_id("binding-rule"),
            "{}",
            AclWrite::BindingRuleUpdate(BindingRuleInput { id: id(), ..Default::default() }),
        ),
        ("DELETE", by_id("binding-rule"), "", AclWrite::BindingRuleDelete { id: id() }),
    ] {
        let path = format!("/v1/acl/{path}?token=t");
        let answer = server.send(method, &path, "", body.as_bytes()).await;
        assert_eq!(answer.status, 200, "{method} {path}: {}", answer.text());
        let asked = server.asked();
        assert_eq!(asked.op, Op::AclWrite(Box::new(write)), "{method} {path}");
        assert_eq!(&*asked.token, "t");
        if method == "DELETE" {
            assert_eq!(answer.text(), "true", "{path}");
        }
    }
}

#[tokio::test]
async fn absent_objects_have_the_status_of_their_kind() {
    let server = with_acls().await;
    for (method, path, status, text) in [
        ("GET", format!("token/{OTHER}"), 403, "token does not exist: ACL not found"),
        ("GET", "token/self".to_owned(), 403, "token does not exist: ACL not found"),
        ("DELETE", format!("token/{OTHER}"), 404, "Cannot find token to delete"),
        ("GET", format!("policy/{OTHER}"), 404, "Requested policy does not exist: ACL not found"),
        ("GET", "policy/name/x".into(), 404, "Requested policy does not exist: ACL not found"),
        ("DELETE", format!("policy/{OTHER}"), 404, "Cannot find policy to delete"),
        ("GET", format!("role/{OTHER}"), 404, "Requested role does not exist: ACL not found"),
        ("GET", "role/name/x".into(), 404, "Requested role does not exist: ACL not found"),
        ("DELETE", format!("role/{OTHER}"), 404, "Cannot find role to delete"),
        ("GET", "auth-method/x".into(), 404, "Requested auth method does not exist: ACL not found"),
        ("DELETE", "auth-method/x".into(), 404, "Cannot find auth method to delete"),
        (
            "GET",
            format!("binding-rule/{OTHER}"),
            404,
            "Requested binding rule does not exist: ACL not found",
        ),
        ("DELETE", format!("binding-rule/{OTHER}"), 404, "Cannot find binding rule to delete"),
    ] {
        let answer = server.send(method, &format!("/v1/acl/{path}"), "", b"").await;
        assert_eq!((answer.status, &*answer.text()), (status, text), "{method} {path}");
        // The response to a read has an index, with which a client can wait until the object
        // exists.
        let index = (method == "GET").then_some("42");
        assert_eq!(answer.header("x-consul-index"), index, "{method} {path}");
    }
}

#[tokio::test]
async fn wrong_requests_are_refused_before_a_server_is_asked() {
    let server = with_acls().await;
    let other = format!(r#"{{"ID": "{OTHER}"}}"#);
    let many = format!("[{}]", vec!["{}"; 65].join(","));
    let by_id = |path: &str| format!("acl/{path}/{ID}");
    for (method, path, body, text) in [
        ("GET", "acl/token/".into(), "", "Missing token AccessorID"),
        ("DELETE", "acl/token/".into(), "", "Missing token AccessorID"),
        ("GET", "acl/policy/".into(), "", "Missing policy ID"),
        ("GET", "acl/policy/name/".into(), "", "Missing policy Name"),
        ("GET", "acl/role/".into(), "", "Missing role ID"),
        ("GET", "acl/role/name/".into(), "", "Missing role Name"),
        ("DELETE", "acl/auth-method/".into(), "", "Missing auth method name"),
        ("GET", "acl/binding-rule/".into(), "", "Missing binding rule ID"),
        ("GET", "acl/templated-policy/name/".into(), "", "Missing templated policy Name"),
        (
            "PUT",
            by_id("token"),
            r#"{"AccessorID": "x"}"#,
            "Token Accessor ID in URL and payload do not match",
        ),
        ("PUT", by_id("policy"), &other, "Policy ID in URL and payload do not match"),
        ("PUT", "acl/policy".into(), &other, "Cannot specify the ID when creating a new policy"),
        ("PUT", by_id("role"), &other, "Role ID in URL and payload do not match"),
        ("PUT", "acl/role".into(), &other, "Role ID in URL and payload do not match"),
        ("PUT", by_id("binding-rule"), &other, "BindingRule ID in URL and payload do not match"),
        (
            "PUT",
            "acl/binding-rule".into(),
            &other,
            "BindingRule ID in URL and payload do not match",
        ),
        (
            "PUT",
            "acl/auth-method/m".into(),
            r#"{"Name": "M"}"#,
            "AuthMethod Name in URL and payload do not match",
        ),
        ("PUT", "acl/token".into(), "", "Token decoding failed: EOF"),
        ("PUT", "acl/policy".into(), "{", "Policy decoding failed: unexpected EOF"),
        ("PUT", "acl/role".into(), "{\"x\":1}", "Role decoding failed: json: unknown field \"x\""),
        (
            "PUT",
            "acl/auth-method".into(),
            r#"{"MaxTokenTTL": "soon"}"#,
            "AuthMethod decoding failed: time: invalid duration \"soon\"",
        ),
        (
            "PUT",
            "acl/binding-rule".into(),
            r#"{"Namespace": "x"}"#,
            "BindingRule decoding failed: the field \"Namespace\" must be empty or \"default\": \
             objects of this kind exist only there",
        ),
        ("POST", "acl/login".into(), "", "Failed to decode request body: EOF"),
        (
            "PUT",
            "acl/bootstrap".into(),
            "{\"x\":1}",
            "Request decoding failed: json: unknown field \"x\"",
        ),
        (
            "POST",
            "internal/acl/authorize".into(),
            &many,
            "Refusing to process more than 64 authorizations at once",
        ),
        (
            "GET",
            "acl/tokens?partition=x".into(),
            "",
            "Invalid query parameter: \"partition\" - Partitions are a Consul Enterprise feature",
        ),
        ("GET", "acl/templated-policy/name/x".into(), "", "Invalid templated policy Name: x"),
        (
            "POST",
            "acl/templated-policy/preview/x".into(),
            "{}",
            "templated policy \"x\" does not exist",
        ),
    ] {
        let answer = server.send(method, &format!("/v1/{path}"), "", body.as_bytes()).await;
        assert_eq!((answer.status, &*answer.text()), (400, text), "{method} {path}");
    }
    assert_eq!(server.asked_count(), 0);
}

#[tokio::test]
async fn bootstrap_and_login_ignore_the_token_of_the_request() {
    let server = with_acls().await;
    let first = server.put("/v1/acl/bootstrap?token=x", "").await;
    assert!(first.text().starts_with("{\"ID\":\"s\",\"AccessorID\":"), "{}", first.text());
    assert_eq!(&*server.asked().token, "");
    let login = br#"{"AuthMethod": "m", "BearerToken": "b"}"#;
    let answer = server.send("POST", "/v1/acl/login?token=x&dc=dc2", "", login).await;
    assert!(answer.text().starts_with("{\"AccessorID\":"), "{}", answer.text());
    assert_eq!((&*server.asked().token, &*server.asked().dc), ("", "dc2"));

    let count = server.asked_count();
    let answer = server.send("POST", "/v1/acl/logout", "", b"").await;
    assert_eq!((answer.status, &*answer.text()), (401, "Supplied token does not exist"));
    assert_eq!(server.asked_count(), count);
    let answer = server.send("POST", "/v1/acl/logout?token=t", "", b"").await;
    assert_eq!((answer.status, &*answer.text()), (200, "true"));
    assert_eq!(&*server.asked().token, "t");
}

#[tokio::test]
async fn users_log_in_at_a_provider_without_a_token() {
    let server = with_acls().await;
    let answer = server.get("/v1/internal/ui/oidc-auth-methods?token=x").await;
    assert_eq!(answer.text(), r#"[{"Name":"m","DisplayName":""}]"#);
    assert_eq!(server.asked().op, Op::AclRead(AclRead::OidcMethods));

    let start = br#"{"AuthMethod": "m", "RedirectURI": "r", "Meta": {"a": "b"}}"#;
    let answer = server.send("POST", "/v1/acl/oidc/auth-url?token=x&dc=dc2", "", start).await;
    let text = answer.text();
    let url: serde_json::Value = serde_json::from_str(&text).expect(&text);
    assert_eq!(url["AuthURL"], "https://idp/?a=1&b=2");
    let asked = server.asked();
    assert_eq!((&*asked.token, &*asked.dc, asked.hold_ms), ("", "dc2", 20_000));
    let expected = OidcStart {
        auth_method: "m".into(),
        redirect_uri: "r".into(),
        meta: [("a".into(), "b".into())].into(),
        ..OidcStart::default()
    };
    assert_eq!(asked.op, Op::AclWrite(Box::new(AclWrite::OidcStart(expected))));

    let callback = br#"{"AuthMethod": "m", "State": "s", "Code": "c"}"#;
    let answer = server.send("POST", "/v1/acl/oidc/callback", "", callback).await;
    assert!(answer.text().starts_with("{\"AccessorID\":"), "{}", answer.text());
}

#[tokio::test]
async fn an_expanded_token_names_the_settings_of_the_agent() {
    let server = with_acls().await;
    let text = server.get("/v1/acl/token/self?expanded").await.text();
    let settings = "\"AgentACLDefaultPolicy\":\"deny\",\"AgentACLDownPolicy\":\"extend-cache\",\
                    \"ResolvedByAgent\":\"own\"}";
    assert!(text.ends_with(settings), "{text}");
}

#[tokio::test]
async fn the_agent_answers_about_templates_and_permissions() {
    let server = with_acls().await;
    let anonymous = "Permission denied: anonymous token lacks permission 'acl:read'. The anonymous \
                     token is used implicitly when a request does not specify a token.";
    for (method, path) in [
        ("GET", "templated-policies"),
        ("GET", "templated-policy/name/builtin/dns"),
        ("POST", "templated-policy/preview/builtin/dns"),
    ] {
        let path = format!("/v1/acl/{path}");
        let answer = server.send(method, &path, "", b"").await;
        assert_eq!((answer.status, &*answer.text()), (403, anonymous), "{path}");
        let answer = server.send(method, &format!("{path}?token=x"), "", b"").await;
        assert_eq!((answer.status, &*answer.text()), (403, "ACL not found"), "{path}");
        let answer = server.send(method, &format!("{path}?token=reader"), "", b"").await;
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    }
    let preview = "/v1/acl/templated-policy/preview/builtin/node?token=reader";
    let answer = server.send("POST", preview, "", br#"{"name": "n1"}"#).await;
    assert!(answer.text().contains(r#""Rules":"node \"n1\" {"#), "{}", answer.text());
    let answer = server.send("POST", preview, "", b"").await;
    assert_eq!(answer.status, 400);
    assert!(answer.text().contains("name is required"), "{}", answer.text());

    let questions = br#"[{"Resource": "key", "Segment": "a/b", "Access": "write"},
        {"Resource": "acl", "Access": "write"}]"#;
    let answers = r#"[{"Resource":"key","Access":"write","Segment":"a/b","Allow":true},{"Resource":"acl","Access":"write","Allow":false}]"#;
    for path in ["authorize?token=reader", "authorize?token=reader&dc=dc2"] {
        let path = format!("/v1/internal/acl/{path}");
        let answer = server.send("POST", &path, "", questions).await;
        assert_eq!((answer.status, &*answer.text()), (200, answers), "{path}");
    }
    assert_eq!(&*server.asked().dc, "dc2");
    let answer = server.send("POST", "/v1/internal/acl/authorize?token=x", "", questions).await;
    assert_eq!((answer.status, &*answer.text()), (403, "ACL not found"));
    let answer = server.send("POST", "/v1/internal/acl/authorize", "", b"[]").await;
    assert_eq!((answer.status, &*answer.text()), (200, "[]"));
}

#[tokio::test]
async fn without_acls_every_endpoint_answers_401() {
    let server = open(servers).await;
    for (method, paths) in [
        (
            "GET",
            "acl/replication acl/tokens acl/token/self acl/token/x acl/policies acl/policy/x \
             acl/policy/name/x acl/roles acl/role/x acl/role/name/x acl/auth-methods \
             acl/auth-method/x acl/binding-rules acl/binding-rule/x acl/templated-policies \
             acl/templated-policy/name/x internal/ui/oidc-auth-methods",
        ),
        (
            "PUT",
            "acl/bootstrap acl/token acl/token/x acl/token/x/clone acl/policy acl/policy/x \
             acl/role acl/role/x acl/auth-method acl/auth-method/x acl/binding-rule \
             acl/binding-rule/x",
        ),
        (
            "POST",
            "acl/login acl/logout acl/oidc/auth-url acl/oidc/callback \
             acl/templated-policy/preview/x internal/acl/authorize",
        ),
        ("DELETE", "acl/token/x acl/policy/x acl/role/x acl/auth-method/x acl/binding-rule/x"),
    ] {
        for path in paths.split_whitespace() {
            let answer = server.send(method, &format!("/v1/{path}"), "", b"").await;
            assert_eq!((answer.status, &*answer.text()), (401, "ACL support disabled"), "{path}");
        }
    }
    assert_eq!(server.asked_count(), 0);
}
