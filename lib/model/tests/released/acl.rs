//! Examples of messages and log entries for access control.

use std::sync::Arc;

use model::acl::{
    AclIdentity, AclLink, AclNames, AclPolicyInput, AclRead, AclReplication, AclReply,
    AclRoleInput, AclTokenInput, AclWrite, BindingRuleInput, ExpandedToken, OidcCallback,
    OidcStart, TokenFilter,
};
use model::command::{AclCommandV1, AclKeyV1, AclPutModeV1, AclRowV1, Command};
use model::row::{
    AclAuthMethodV1, AclBindingRuleV1, AclPolicyV1, AclRoleV1, AclTokenV1, NodeIdentityV1,
    SecretV1, ServiceIdentityV1, TemplatedPolicyV1,
};
use model::rpc::{Body, Op};
use model::{AclId, LogIndex, Name};

use super::map;

const ID: AclId = AclId([6; 16]);

fn services() -> Vec<ServiceIdentityV1> {
    vec![ServiceIdentityV1 { service: "web".into(), datacenters: vec!["dc1".into()] }]
}

fn nodes() -> Vec<NodeIdentityV1> {
    vec![NodeIdentityV1 { node: "n1".into(), datacenter: "dc1".into() }]
}

fn templated() -> Vec<TemplatedPolicyV1> {
    let (template, name) = ("builtin/service".into(), "api".into());
    vec![TemplatedPolicyV1 { template, name, datacenters: vec!["dc2".into()] }]
}

pub(super) fn token() -> AclTokenV1 {
    AclTokenV1 {
        accessor: ID,
        secret: SecretV1("secret".into()),
        description: "d".into(),
        policies: vec![AclId([1; 16])],
        roles: vec![AclId([2; 16])],
        service_identities: services(),
        node_identities: nodes(),
        templated_policies: templated(),
        local: true,
        auth_method: "k8s".into(),
        expires_ms: 2_000,
        created_ms: 1_000,
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    }
}

fn policy() -> AclPolicyV1 {
    AclPolicyV1 {
        id: AclId([1; 16]),
        name: "ops".into(),
        description: "d".into(),
        rules: "acl = \"read\"".into(),
        datacenters: vec!["dc1".into()],
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    }
}

fn role() -> AclRoleV1 {
    AclRoleV1 {
        id: AclId([2; 16]),
        name: "dev".into(),
        description: "d".into(),
        policies: vec![AclId([1; 16])],
        service_identities: services(),
        node_identities: nodes(),
        templated_policies: templated(),
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    }
}

fn auth_method() -> AclAuthMethodV1 {
    AclAuthMethodV1 {
        name: "k8s".into(),
        kind: "kubernetes".into(),
        display_name: "K8s".into(),
        description: "d".into(),
        max_token_ttl_ns: 300,
        token_locality: "global".into(),
        config: SecretV1("{}".into()),
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    }
}

fn binding_rule() -> AclBindingRuleV1 {
    AclBindingRuleV1 {
        id: ID,
        description: "d".into(),
        auth_method: "k8s".into(),
        selector: "a==b".into(),
        bind_type: "templated-policy".into(),
        bind_name: "builtin/service".into(),
        bind_vars: map(),
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    }
}

fn names() -> AclNames {
    AclNames {
        policies: [(AclId([1; 16]), "ops".into())].into(),
        roles: [(AclId([2; 16]), "dev".into())].into(),
    }
}

pub(super) fn ops() -> Vec<(&'static str, Op)> {
    let reads = reads().into_iter().map(|(name, read)| (name, Op::AclRead(read)));
    let writes = writes().into_iter().map(|(name, write)| (name, Op::AclWrite(Box::new(write))));
    reads.chain(writes).collect()
}

fn reads() -> Vec<(&'static str, AclRead)> {
    let text = || Name::from("x");
    let filter = TokenFilter {
        policy: "p".into(),
        role: "r".into(),
        auth_method: "m".into(),
        service: "s".into(),
    };
    vec![
        ("acl token", AclRead::Token { accessor: text(), expanded: true }),
        ("acl own token", AclRead::OwnToken { expanded: true }),
        ("acl tokens", AclRead::Tokens(filter)),
        ("acl policy", AclRead::Policy { id: text() }),
        ("acl policy named", AclRead::PolicyNamed { name: text() }),
        ("acl policies", AclRead::Policies),
        ("acl role", AclRead::Role { id: text() }),
        ("acl role named", AclRead::RoleNamed { name: text() }),
        ("acl roles", AclRead::Roles { policy: text() }),
        ("acl auth method", AclRead::AuthMethod { name: text() }),
        ("acl auth methods", AclRead::AuthMethods),
        ("acl binding rule", AclRead::BindingRule { id: text() }),
        ("acl binding rules", AclRead::BindingRules { auth_method: text() }),
        ("acl identity", AclRead::Identity),
        ("acl replication", AclRead::Replication),
        ("acl oidc methods", AclRead::OidcMethods),
    ]
}

fn writes() -> Vec<(&'static str, AclWrite)> {
    let text = || Name::from("x");
    let links = || vec![AclLink { id: "i".into(), name: "n".into() }];
    let token = AclTokenInput {
        accessor: "a".into(),
        secret: SecretV1("s".into()),
        description: "d".into(),
        policies: links(),
        roles: links(),
        service_identities: services(),
        node_identities: nodes(),
        templated_policies: templated(),
        local: true,
        auth_method: "m".into(),
        expires_ms: Some(2_000),
        ttl_ns: 300,
    };
    let policy = AclPolicyInput {
        id: "i".into(),
        name: "n".into(),
        description: "d".into(),
        rules: "r".into(),
        datacenters: vec!["dc1".into()],
    };
    let role = AclRoleInput {
        id: "i".into(),
        name: "n".into(),
        description: "d".into(),
        policies: links(),
        service_identities: services(),
        node_identities: nodes(),
        templated_policies: templated(),
    };
    let rule = BindingRuleInput {
        id: "i".into(),
        description: "d".into(),
        auth_method: "m".into(),
        selector: "s".into(),
        bind_type: "t".into(),
        bind_name: "n".into(),
        bind_vars: map(),
    };
    let login =
        AclWrite::Login { auth_method: "m".into(), bearer: SecretV1("b".into()), meta: map() };
    let start = OidcStart {
        auth_method: "m".into(),
        redirect_uri: "r".into(),
        client_nonce: SecretV1("n".into()),
        meta: map(),
    };
    let callback = OidcCallback {
        auth_method: "m".into(),
        state: SecretV1("s".into()),
        code: SecretV1("c".into()),
        client_nonce: SecretV1("n".into()),
        meta: map(),
    };
    vec![
        ("acl bootstrap", AclWrite::Bootstrap { secret: SecretV1("s".into()) }),
        ("acl token create", AclWrite::TokenCreate(token.clone())),
        ("acl token update", AclWrite::TokenUpdate(token)),
        ("acl token clone", AclWrite::TokenClone { accessor: text(), description: "d".into() }),
        ("acl token delete", AclWrite::TokenDelete { accessor: text() }),
        ("acl policy create", AclWrite::PolicyCreate(policy.clone())),
        ("acl policy update", AclWrite::PolicyUpdate(policy)),
        ("acl policy delete", AclWrite::PolicyDelete { id: text() }),
        ("acl role create", AclWrite::RoleCreate(role.clone())),
        ("acl role update", AclWrite::RoleUpdate(role)),
        ("acl role delete", AclWrite::RoleDelete { id: text() }),
        ("acl auth method put", AclWrite::AuthMethodPut(auth_method())),
        ("acl auth method delete", AclWrite::AuthMethodDelete { name: text() }),
        ("acl binding rule create", AclWrite::BindingRuleCreate(rule.clone())),
        ("acl binding rule update", AclWrite::BindingRuleUpdate(rule)),
        ("acl binding rule delete", AclWrite::BindingRuleDelete { id: text() }),
        ("acl login", login),
        ("acl logout", AclWrite::Logout),
        ("acl oidc start", AclWrite::OidcStart(start)),
        ("acl oidc callback", AclWrite::OidcCallback(callback)),
    ]
}

pub(super) fn bodies() -> Vec<(&'static str, Body)> {
    let expanded = ExpandedToken {
        token: Arc::new(token()),
        names: names(),
        policies: vec![Arc::new(policy())],
        roles: vec![Arc::new(role())],
    };
    let identity = AclIdentity {
        accessor: ID,
        policies: vec![Arc::new(policy())],
        default_allow: true,
        expires_ms: 2_000,
        local: true,
    };
    let replication = AclReplication {
        enabled: true,
        running: true,
        source: "dc1".into(),
        kind: "tokens".into(),
        policies_index: 1,
        roles_index: 2,
        tokens_index: 3,
        success_ms: 4,
        error_ms: 5,
        error: "e".into(),
    };
    let replies = [
        ("acl tokens", AclReply::Tokens(vec![Arc::new(token())], names())),
        ("acl expanded token", AclReply::ExpandedToken(expanded.into())),
        ("acl policies", AclReply::Policies(vec![Arc::new(policy())])),
        ("acl roles", AclReply::Roles(vec![Arc::new(role())], names())),
        ("acl auth methods", AclReply::AuthMethods(vec![Arc::new(auth_method())])),
        ("acl binding rules", AclReply::BindingRules(vec![Arc::new(binding_rule())])),
        ("acl identity", AclReply::Identity(identity)),
        ("acl replication", AclReply::Replication(replication)),
        ("acl deleted", AclReply::Deleted(true)),
        ("acl login url", AclReply::LoginUrl(SecretV1("u".into()))),
    ];
    replies.into_iter().map(|(name, reply)| (name, Body::Acl(Box::new(reply)))).collect()
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let rows = vec![
        AclRowV1::Token(token().into()),
        AclRowV1::Policy(policy().into()),
        AclRowV1::Role(role().into()),
        AclRowV1::AuthMethod(auth_method().into()),
        AclRowV1::BindingRule(binding_rule().into()),
    ];
    let keys = vec![
        AclKeyV1::Token(ID),
        AclKeyV1::Policy(ID),
        AclKeyV1::Role(ID),
        AclKeyV1::AuthMethod("k8s".into()),
        AclKeyV1::BindingRule(ID),
    ];
    let bootstrap = AclCommandV1::Bootstrap { token: token().into(), reset: LogIndex(300) };
    let commands = [
        ("acl bootstrap", bootstrap),
        ("acl create", AclCommandV1::Put(rows, AclPutModeV1::Create)),
        ("acl update", AclCommandV1::Put(vec![], AclPutModeV1::Update)),
        ("acl put", AclCommandV1::Put(vec![], AclPutModeV1::Any)),
        ("acl delete", AclCommandV1::Delete(keys)),
        ("acl record secret", AclCommandV1::RecordSecret { hash: [5; 32], epoch: 2 }),
    ];
    commands.into_iter().map(|(name, command)| (name, Command::AclV1(command))).collect()
}
