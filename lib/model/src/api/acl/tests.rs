//! Tests of parsing and writing JSON. The expected texts are written as Consul writes them, except
//! for the hashes, which are our own.

use std::sync::Arc;

use serde_json::{Value, json};

use super::encode::AgentAclSettings;
use super::{decode, encode};
use crate::acl::{
    AclLink, AclNames, AclPolicyInput, AclReplication, AclRoleInput, AclTokenInput, AclWrite,
    BindingRuleInput, ExpandedToken, OidcCallback, template,
};
use crate::api::input::{InputError, first_value};
use crate::id::{AclId, LogIndex};
use crate::row::{
    AclAuthMethodV1, AclBindingRuleV1, AclPolicyV1, AclRoleV1, AclTokenV1, NodeIdentityV1,
    SecretV1, ServiceIdentityV1, TemplatedPolicyV1,
};

const fn id(byte: u8) -> AclId {
    AclId([byte; 16])
}

fn service_identity() -> ServiceIdentityV1 {
    ServiceIdentityV1 { service: "web".into(), datacenters: vec!["dc1".into()] }
}

fn node_identity() -> NodeIdentityV1 {
    NodeIdentityV1 { node: "n1".into(), datacenter: "dc1".into() }
}

fn templated_policy() -> TemplatedPolicyV1 {
    let datacenters = vec!["dc2".into()];
    TemplatedPolicyV1 { template: "builtin/service".into(), name: "api".into(), datacenters }
}

/// The JSON of the three objects that the functions above return.
const GRANTS: &str = r#""ServiceIdentities":[{"ServiceName":"web","Datacenters":["dc1"]}],"NodeIdentities":[{"NodeName":"n1","Datacenter":"dc1"}],"TemplatedPolicies":[{"TemplateID":"00000000-0000-0000-0000-000000000003","TemplateName":"builtin/service","TemplateVariables":{"name":"api"},"Datacenters":["dc2"]}],"#;

fn token() -> AclTokenV1 {
    AclTokenV1 {
        accessor: id(0xaa),
        secret: SecretV1("s".into()),
        description: "<d>".into(),
        // Policy 9 does not exist.
        policies: vec![id(1), id(9), id(2)],
        roles: vec![id(3)],
        service_identities: vec![service_identity()],
        node_identities: vec![node_identity()],
        templated_policies: vec![templated_policy()],
        local: true,
        auth_method: "m".into(),
        expires_ms: 1_735_814_060_000,
        created_ms: 1_735_814_060_843,
        create_index: LogIndex(5),
        modify_index: LogIndex(6),
    }
}

fn empty_token() -> AclTokenV1 {
    AclTokenV1 {
        accessor: id(0xbb),
        secret: SecretV1("<hidden>".into()),
        description: "".into(),
        policies: vec![id(9)],
        roles: Vec::new(),
        service_identities: Vec::new(),
        node_identities: Vec::new(),
        templated_policies: Vec::new(),
        local: false,
        auth_method: "".into(),
        expires_ms: 0,
        created_ms: 0,
        create_index: LogIndex(7),
        modify_index: LogIndex(7),
    }
}

fn names() -> AclNames {
    AclNames {
        policies: [(id(1), "one".into()), (id(2), "two".into())].into(),
        roles: [(id(3), "ops".into())].into(),
    }
}

fn policy() -> AclPolicyV1 {
    AclPolicyV1 {
        id: id(1),
        name: "p".into(),
        description: "d".into(),
        rules: "acl = \"read\"".into(),
        datacenters: vec!["dc1".into()],
        create_index: LogIndex(8),
        modify_index: LogIndex(9),
    }
}

fn role() -> AclRoleV1 {
    AclRoleV1 {
        id: id(3),
        name: "ops".into(),
        description: "d".into(),
        policies: vec![id(1)],
        service_identities: vec![service_identity()],
        node_identities: vec![node_identity()],
        templated_policies: vec![templated_policy()],
        create_index: LogIndex(8),
        modify_index: LogIndex(9),
    }
}

fn auth_method() -> AclAuthMethodV1 {
    AclAuthMethodV1 {
        name: "m".into(),
        kind: "jwt".into(),
        display_name: "M".into(),
        description: "d".into(),
        max_token_ttl_ns: 260_000_000_000,
        token_locality: "global".into(),
        config: SecretV1(r#"{"BoundAudiences":["a"],"ClockSkewLeeway":0}"#.into()),
        create_index: LogIndex(8),
        modify_index: LogIndex(9),
    }
}

fn binding_rule() -> AclBindingRuleV1 {
    AclBindingRuleV1 {
        id: id(4),
        description: "d".into(),
        auth_method: "m".into(),
        selector: "value.a==b".into(),
        bind_type: "templated-policy".into(),
        bind_name: "builtin/service".into(),
        bind_vars: [("name".into(), "${value.a}".into())].into(),
        create_index: LogIndex(8),
        modify_index: LogIndex(9),
    }
}

/// Compares JSON texts. The order of the fields matters.
#[track_caller]
fn shows(found: Vec<u8>, expected: &str) {
    assert_eq!(String::from_utf8_lossy(&found), expected);
}

#[test]
fn tokens_show_the_names_of_what_they_link_to() {
    let full = format!(
        r#""AccessorID":"aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa","SecretID":"s","Description":"\u003cd\u003e","Policies":[{{"ID":"01010101-0101-0101-0101-010101010101","Name":"one"}},{{"ID":"02020202-0202-0202-0202-020202020202","Name":"two"}}],"Roles":[{{"ID":"03030303-0303-0303-0303-030303030303","Name":"ops"}}],{GRANTS}"Local":true,"AuthMethod":"m","ExpirationTime":"2025-01-02T10:34:20Z","CreateTime":"2025-01-02T10:34:20.843Z","Hash":"JHE3d9wINS2HF/XYoPJw+sBYMHUaoageJWFpf+UU+tU=","CreateIndex":5,"ModifyIndex":6"#
    );
    shows(encode::token(&token(), &names()), &format!("{{{full}}}"));
    shows(encode::first_token(&token(), &names()), &format!("{{\"ID\":\"s\",{full}}}"));
    // The field `Policies` is missing if a token has no policies, or only links to policies that do
    // not exist.
    let empty = r#"{"AccessorID":"bbbbbbbb-bbbb-bbbb-bbbb-bbbbbbbbbbbb","SecretID":"\u003chidden\u003e","Description":"","Local":false,"CreateTime":"0001-01-01T00:00:00Z","Hash":"HASH","CreateIndex":7,"ModifyIndex":7}"#;
    let row = AclTokenV1 { policies: Vec::new(), ..empty_token() };
    let hash = "v34bxEy3O/A2JnUPI3T32e9f+esKn7whSOoJFe63+Ak=";
    shows(encode::token(&row, &names()), &empty.replace("HASH", hash));
    let listed = first_value(&encode::tokens(&[token().into(), empty_token().into()], &names()));
    let listed = listed.expect("JSON");
    assert_eq!(listed[0], first_value(format!("{{{full}}}").as_bytes()).expect("JSON"));
    assert_eq!(listed[1].get("Policies"), None);
    shows(encode::tokens(&[], &names()), "[]");
}

#[test]
fn an_expanded_token_has_its_policies_and_roles() {
    let expanded = ExpandedToken {
        token: Arc::new(token()),
        names: names(),
        policies: vec![policy().into()],
        roles: vec![role().into()],
    };
    let agent =
        AgentAclSettings { node: "n1", default_policy: "deny", down_policy: "extend-cache" };
    let shown = String::from_utf8(encode::expanded_token(&expanded, agent)).expect("text");
    let plain = String::from_utf8(encode::token(&token(), &names())).expect("text");
    let policy = String::from_utf8(encode::policy(&policy())).expect("text");
    let role = String::from_utf8(encode::role(&role(), &names())).expect("text");
    let more = format!(
        r#","ExpandedPolicies":[{policy}],"ExpandedRoles":[{role}],"NamespaceDefaultPolicyIDs":null,"NamespaceDefaultRoleIDs":null,"AgentACLDefaultPolicy":"deny","AgentACLDownPolicy":"extend-cache","ResolvedByAgent":"n1"}}"#
    );
    assert_eq!(shown, plain.trim_end_matches('}').to_owned() + &more);
}

#[test]
fn lists_of_policies_omit_the_rules() {
    let head = r#"{"ID":"01010101-0101-0101-0101-010101010101","Name":"p","Description":"d","#;
    let tail = r#""Datacenters":["dc1"],"Hash":"c8pDCS4qxL54VWGFnPFoYp3z688tfv3w0fkNtY2K2c4=","CreateIndex":8,"ModifyIndex":9}"#;
    let rules = r#""Rules":"acl = \"read\"","#;
    shows(encode::policy(&policy()), &format!("{head}{rules}{tail}"));
    shows(encode::policies(&[policy().into()]), &format!("[{head}{tail}]"));
    // For a policy without datacenters, the response for one policy omits the field `Datacenters`,
    // and the list of policies contains `null`.
    let everywhere = AclPolicyV1 {
        description: "".into(),
        rules: "".into(),
        datacenters: Vec::new(),
        ..policy()
    };
    let head = r#"{"ID":"01010101-0101-0101-0101-010101010101","Name":"p","Description":"","#;
    let tail =
        r#""Hash":"6d8eiiM6mGbMh4z73PrLf81/dP6Endq2JhOSxrSslXg=","CreateIndex":8,"ModifyIndex":9}"#;
    shows(encode::policy(&everywhere), &format!(r#"{head}"Rules":"",{tail}"#));
    shows(encode::policies(&[everywhere.into()]), &format!(r#"[{head}"Datacenters":null,{tail}]"#));
    shows(encode::policies(&[]), "[]");
}

#[test]
fn roles_auth_methods_and_binding_rules_are_complete() {
    let full = format!(
        r#"{{"ID":"03030303-0303-0303-0303-030303030303","Name":"ops","Description":"d","Policies":[{{"ID":"01010101-0101-0101-0101-010101010101","Name":"one"}}],{GRANTS}"Hash":"wgqfr91BKr+z47QXExt0OLprDFpDdTEhnx61rXtboKY=","CreateIndex":8,"ModifyIndex":9}}"#
    );
    shows(encode::role(&role(), &names()), &full);
    shows(encode::roles(&[role().into()], &names()), &format!("[{full}]"));

    let head = r#"{"Name":"m","Type":"jwt","DisplayName":"M","Description":"d","MaxTokenTTL":"4m20s","TokenLocality":"global","#;
    let config = r#""Config":{"BoundAudiences":["a"],"ClockSkewLeeway":0},"#;
    let tail = r#""CreateIndex":8,"ModifyIndex":9}"#;
    shows(encode::auth_method(&auth_method()), &format!("{head}{config}{tail}"));
    shows(encode::auth_methods(&[auth_method().into()]), &format!("[{head}{tail}]"));

    let full = r#"{"ID":"04040404-0404-0404-0404-040404040404","Description":"d","AuthMethod":"m","BindType":"templated-policy","BindName":"builtin/service","BindVars":{"name":"${value.a}"},"Selector":"value.a==b","CreateIndex":8,"ModifyIndex":9}"#;
    shows(encode::binding_rule(&binding_rule()), full);
    shows(encode::binding_rules(&[binding_rule().into()]), &format!("[{full}]"));
}

#[test]
fn the_replication_has_times_even_if_it_is_off() {
    let zero = "0001-01-01T00:00:00Z";
    let text = format!(
        r#"{{"Enabled":false,"Running":false,"SourceDatacenter":"","ReplicationType":"","ReplicatedIndex":0,"ReplicatedRoleIndex":0,"ReplicatedTokenIndex":0,"LastSuccess":"{zero}","LastError":"{zero}","LastErrorMessage":""}}"#
    );
    shows(encode::replication(&AclReplication::default()), &text);
}

#[test]
fn templates_are_listed_by_name() {
    let all = first_value(&encode::policy_templates()).expect("JSON");
    let one = first_value(&encode::policy_template(template("builtin/dns").expect("exists")));
    assert_eq!(Ok(&all["builtin/dns"]), one.as_ref());
    assert_eq!(all["builtin/dns"]["Schema"], "");
    assert_eq!(all["builtin/node"]["TemplateName"], "builtin/node");
    let schema = all["builtin/node"]["Schema"].as_str().expect("text");
    assert_eq!(first_value(schema.as_bytes()).expect("JSON")["required"], json!(["name"]));
    assert_eq!(all.as_object().expect("an object").len(), 6);
}

/// Clients read an object, change a field and send the whole object back.
#[test]
fn objects_can_be_sent_back_as_they_were_read() {
    let link = |id: AclId, name: &str| AclLink { id: id.to_string().into(), name: name.into() };
    let sent = first_value(&encode::token(&token(), &names())).expect("JSON");
    let input = AclTokenInput {
        accessor: id(0xaa).to_string().into(),
        secret: SecretV1("s".into()),
        description: "<d>".into(),
        policies: vec![link(id(1), "one"), link(id(2), "two")],
        roles: vec![link(id(3), "ops")],
        service_identities: vec![service_identity()],
        node_identities: vec![node_identity()],
        templated_policies: vec![templated_policy()],
        local: true,
        auth_method: "m".into(),
        expires_ms: Some(1_735_814_060_000),
        ttl_ns: 0,
    };
    assert_eq!(decode::token(&sent), Ok(input));

    let sent = first_value(&encode::policy(&policy())).expect("JSON");
    let input = AclPolicyInput {
        id: id(1).to_string().into(),
        name: "p".into(),
        description: "d".into(),
        rules: "acl = \"read\"".into(),
        datacenters: vec!["dc1".into()],
    };
    assert_eq!(decode::policy(&sent), Ok(input));

    let sent = first_value(&encode::role(&role(), &names())).expect("JSON");
    let input = AclRoleInput {
        id: id(3).to_string().into(),
        name: "ops".into(),
        description: "d".into(),
        policies: vec![link(id(1), "one")],
        service_identities: vec![service_identity()],
        node_identities: vec![node_identity()],
        templated_policies: vec![templated_policy()],
    };
    assert_eq!(decode::role(&sent), Ok(input));

    let sent = first_value(&encode::auth_method(&auth_method())).expect("JSON");
    let zero = LogIndex::ZERO;
    let input = AclAuthMethodV1 { create_index: zero, modify_index: zero, ..auth_method() };
    assert_eq!(decode::auth_method(&sent), Ok(input));

    let sent = first_value(&encode::binding_rule(&binding_rule())).expect("JSON");
    let rule = binding_rule();
    let input = BindingRuleInput {
        id: id(4).to_string().into(),
        description: rule.description,
        auth_method: rule.auth_method,
        selector: rule.selector,
        bind_type: rule.bind_type,
        bind_name: rule.bind_name,
        bind_vars: rule.bind_vars,
    };
    assert_eq!(decode::binding_rule(&sent), Ok(input));
}

#[test]
fn missing_fields_and_other_spellings_are_accepted() {
    assert_eq!(decode::token(&json!({})), Ok(AclTokenInput::default()));
    // Go's client sends Go's zero time and the empty fields of Consul's enterprise edition.
    let sent = json!({"CreateTime": "0001-01-01T00:00:00Z", "Policies": null, "Namespace": "",
        "ExpirationTime": "0001-01-01T00:00:00Z", "Partition": "default"});
    assert_eq!(decode::token(&sent), Ok(AclTokenInput::default()));
    for (sent, ns) in [(json!("90s"), 90_000_000_000), (json!(60_000_000_000_i64), 60_000_000_000)]
    {
        let token = decode::token(&json!({"expirationttl": sent})).expect("valid");
        assert_eq!(token.ttl_ns, ns);
    }
    // The id identifies the template if there is no name.
    for sent in [
        json!({"TemplateName": "builtin/node", "TemplateVariables": {"Name": "n"}}),
        json!({"TemplateID": "00000000-0000-0000-0000-000000000004",
            "TemplateVariables": {"name": "n"}}),
    ] {
        let role = decode::role(&json!({"TemplatedPolicies": [sent]})).expect("valid");
        let expected = TemplatedPolicyV1 {
            template: "builtin/node".into(),
            name: "n".into(),
            datacenters: Vec::new(),
        };
        assert_eq!(role.templated_policies, [expected]);
    }
    assert_eq!(&*decode::auth_method(&json!({})).expect("valid").config.0, "{}");
    let login = json!({"AuthMethod": "m", "BearerToken": "b", "Meta": {"pod": "a/b"}});
    let expected = AclWrite::Login {
        auth_method: "m".into(),
        bearer: SecretV1("b".into()),
        meta: [("pod".into(), "a/b".into())].into(),
    };
    assert_eq!(decode::login(&login), Ok(expected));
    // Go's client sends no metadata with the callback.
    let callback = json!({"AuthMethod": "m", "State": "s", "Code": "c", "ClientNonce": "n"});
    let expected = OidcCallback {
        auth_method: "m".into(),
        state: SecretV1("s".into()),
        code: SecretV1("c".into()),
        client_nonce: SecretV1("n".into()),
        meta: Default::default(),
    };
    assert_eq!(decode::oidc_callback(&callback), Ok(AclWrite::OidcCallback(expected)));
    let secret = SecretV1("s".into());
    assert_eq!(
        decode::bootstrap(&json!({"BootstrapSecret": "s"})),
        Ok(AclWrite::Bootstrap { secret })
    );
}

#[test]
fn wrong_bodies_are_refused_as_by_go() {
    type Parse = fn(&Value) -> Result<(), InputError>;
    let token: Parse = |body| decode::token(body).map(drop);
    let policy: Parse = |body| decode::policy(body).map(drop);
    let role: Parse = |body| decode::role(body).map(drop);
    let auth_method: Parse = |body| decode::auth_method(body).map(drop);
    let binding_rule: Parse = |body| decode::binding_rule(body).map(drop);
    let oidc_start: Parse = |body| decode::oidc_start(body).map(drop);
    for (parse, body, text) in [
        (token, json!({"Rules": "x"}), "json: unknown field \"Rules\""),
        (
            token,
            json!({"Partition": "x"}),
            "json: unknown field \"Partition\" - Partitions are a Consul Enterprise feature",
        ),
        (token, json!({"Policies": [{"Id_": "x"}]}), "json: unknown field \"Id_\""),
        (
            token,
            json!({"Local": "yes"}),
            "json: cannot unmarshal string into Go struct field ACLToken.Local of type bool",
        ),
        (token, json!({"ExpirationTTL": "1d"}), "time: unknown unit \"d\" in duration \"1d\""),
        (
            token,
            json!({"ExpirationTime": "soon"}),
            "parsing time \"soon\" as \"2006-01-02T15:04:05Z07:00\": no such time",
        ),
        (policy, json!(["x"]), "json: cannot unmarshal array into Go value of type ACLPolicy"),
        (policy, json!({"Policies": []}), "json: unknown field \"Policies\""),
        (role, json!({"ServiceIdentities": [{"Name": "x"}]}), "json: unknown field \"Name\""),
        (
            auth_method,
            json!({"Config": []}),
            "json: cannot unmarshal array into Go struct field ACLAuthMethod.Config of type \
             map[string]interface {}",
        ),
        (auth_method, json!({"MaxTokenTTL": "-1s"}), "MaxTokenTTL -1s cannot be less than 1m0s"),
        (binding_rule, json!({"BindVars": {"x": "y"}}), "json: unknown field \"x\""),
        (oidc_start, json!({"State": "s"}), "json: unknown field \"State\""),
    ] {
        assert_eq!(parse(&body).expect_err("wrong").to_string(), text, "{body}");
    }
}
