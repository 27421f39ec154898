//! Fake servers with one object of each kind.

use std::sync::Arc;

use model::acl::{
    AclIdentity, AclNames, AclRead, AclReplication, AclReply, AclWrite, ExpandedToken,
    builtin_policies,
};
use model::row::{AclAuthMethodV1, AclBindingRuleV1, AclPolicyV1, AclRoleV1, AclTokenV1, SecretV1};
use model::rpc::{Body, Op, Request, RpcError, RpcResult};
use model::{AclId, LogIndex};

use super::super::fixture::{TestServer, config, open_with, reply};
use crate::config::{AclSettings, Config};

/// Id of the objects that the fake servers have.
pub(super) const ID: &str = "07070707-0707-0707-0707-070707070707";
/// An id that no object has.
pub(super) const OTHER: &str = "08080808-0808-0808-0808-080808080808";

fn token() -> Arc<AclTokenV1> {
    Arc::new(AclTokenV1 {
        accessor: AclId([7; 16]),
        secret: SecretV1("s".into()),
        description: "".into(),
        policies: Vec::new(),
        roles: Vec::new(),
        service_identities: Vec::new(),
        node_identities: Vec::new(),
        templated_policies: Vec::new(),
        local: false,
        auth_method: "".into(),
        expires_ms: 0,
        created_ms: 0,
        create_index: LogIndex(1),
        modify_index: LogIndex(1),
    })
}

fn policy() -> Arc<AclPolicyV1> {
    let [management, _] = builtin_policies();
    Arc::new(AclPolicyV1 { id: AclId([7; 16]), ..management })
}

fn role() -> Arc<AclRoleV1> {
    Arc::new(AclRoleV1 {
        id: AclId([7; 16]),
        name: "r".into(),
        description: "".into(),
        policies: Vec::new(),
        service_identities: Vec::new(),
        node_identities: Vec::new(),
        templated_policies: Vec::new(),
        create_index: LogIndex(1),
        modify_index: LogIndex(1),
    })
}

pub(super) fn auth_method() -> AclAuthMethodV1 {
    AclAuthMethodV1 {
        name: "m".into(),
        kind: "jwt".into(),
        display_name: "".into(),
        description: "".into(),
        max_token_ttl_ns: 0,
        token_locality: "".into(),
        config: SecretV1("{}".into()),
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    }
}

fn binding_rule() -> Arc<AclBindingRuleV1> {
    Arc::new(AclBindingRuleV1 {
        id: AclId([7; 16]),
        description: "".into(),
        auth_method: "m".into(),
        selector: "".into(),
        bind_type: "role".into(),
        bind_name: "r".into(),
        bind_vars: Default::default(),
        create_index: LogIndex(1),
        modify_index: LogIndex(1),
    })
}

/// Answers a request like servers that have one object of each kind. Each object has the id [`ID`]
/// or the name `m`.
pub(super) fn servers(request: &Request) -> RpcResult {
    let names = AclNames::default;
    let tokens = |exists: bool| AclReply::Tokens(exists.then(token).into_iter().collect(), names());
    let policies = |exists: bool| AclReply::Policies(exists.then(policy).into_iter().collect());
    let roles = |exists: bool| AclReply::Roles(exists.then(role).into_iter().collect(), names());
    let methods = |exists: bool| {
        AclReply::AuthMethods(exists.then(|| Arc::new(auth_method())).into_iter().collect())
    };
    let rules =
        |exists: bool| AclReply::BindingRules(exists.then(binding_rule).into_iter().collect());
    let found = match &request.op {
        Op::AclRead(read) => match read {
            AclRead::Token { accessor, expanded: false } => tokens(&**accessor == ID),
            AclRead::OwnToken { expanded: false } => tokens(!request.token.is_empty()),
            AclRead::Token { .. } | AclRead::OwnToken { .. } => {
                AclReply::ExpandedToken(Box::new(ExpandedToken {
                    token: token(),
                    names: names(),
                    policies: Vec::new(),
                    roles: Vec::new(),
                }))
            }
            AclRead::Tokens(_) => tokens(false),
            AclRead::Policy { id } => policies(&**id == ID),
            AclRead::PolicyNamed { name } => policies(&**name == "a/b"),
            AclRead::Policies => policies(false),
            AclRead::Role { id } => roles(&**id == ID),
            AclRead::RoleNamed { name } => roles(&**name == "r"),
            AclRead::Roles { .. } => roles(false),
            AclRead::AuthMethod { name } => methods(&**name == "m"),
            AclRead::AuthMethods => methods(false),
            AclRead::OidcMethods => {
                let row =
                    |kind: &str| Arc::new(AclAuthMethodV1 { kind: kind.into(), ..auth_method() });
                AclReply::AuthMethods(vec![row("oidc"), row("ldap")])
            }
            AclRead::BindingRule { id } => rules(&**id == ID),
            AclRead::BindingRules { .. } => rules(false),
            AclRead::User { .. } | AclRead::Users => AclReply::Users(Vec::new(), names()),
            AclRead::Login { .. } | AclRead::SigningToken { .. } => tokens(true),
            AclRead::Recheck(_) => return Err(RpcError::unexpected_reply()),
            AclRead::MayRegister { .. } | AclRead::SignedInUser => tokens(false),
            AclRead::Members { .. } => AclReply::Members(Vec::new()),
            AclRead::Grants(_) => AclReply::Grants(Default::default()),
            AclRead::Identity | AclRead::IdentityWithout(_) => return identity(request),
            AclRead::Replication => AclReply::Replication(AclReplication::default()),
        },
        Op::AclWrite(write) => match &**write {
            AclWrite::Bootstrap { .. }
            | AclWrite::TokenCreate(_)
            | AclWrite::TokenUpdate(_)
            | AclWrite::TokenClone { .. }
            | AclWrite::Login { .. }
            | AclWrite::PasswordChange { .. }
            | AclWrite::SignIn
            | AclWrite::OidcCallback(_) => tokens(true),
            AclWrite::PolicyCreate(_) | AclWrite::PolicyUpdate(_) => policies(true),
            AclWrite::RoleCreate(_) | AclWrite::RoleUpdate(_) => roles(true),
            AclWrite::AuthMethodPut(_) => methods(true),
            AclWrite::BindingRuleCreate(_) | AclWrite::BindingRuleUpdate(_) => rules(true),
            AclWrite::TokenDelete { accessor: id }
            | AclWrite::PolicyDelete { id }
            | AclWrite::RoleDelete { id }
            | AclWrite::BindingRuleDelete { id } => AclReply::Deleted(&**id == ID),
            AclWrite::AuthMethodDelete { name } => AclReply::Deleted(&**name == "m"),
            AclWrite::MemberSet { .. } => AclReply::Members(Vec::new()),
            AclWrite::UserCreate(_) | AclWrite::UserUpdate(_) | AclWrite::UserUpdateIf { .. } => {
                AclReply::Users(Vec::new(), names())
            }
            AclWrite::UserDelete { .. } => AclReply::Deleted(false),
            AclWrite::Logout | AclWrite::TeamDelete(_) => AclReply::Deleted(true),
            AclWrite::OidcStart(_) => AclReply::LoginUrl(SecretV1("https://idp/?a=1&b=2".into())),
        },
        _ => return Err(RpcError::NotReady),
    };
    reply(Body::Acl(Box::new(found)))
}

/// The token `reader` may read ACLs, and write keys below `a/`. Other tokens do not exist.
fn identity(request: &Request) -> RpcResult {
    let rules = match &*request.token {
        "" => "",
        "reader" => "acl = \"read\"\nkey_prefix \"a/\" { policy = \"write\" }",
        _ => return Err(RpcError::AclNotFound),
    };
    reply(Body::Acl(Box::new(AclReply::Identity(AclIdentity {
        accessor: match &*request.token {
            "" => model::acl::ANONYMOUS_ACCESSOR,
            _ => AclId([7; 16]),
        },
        policies: vec![Arc::new(AclPolicyV1 { rules: rules.into(), ..(*policy()).clone() })],
        default_allow: false,
        expires_ms: 0,
        local: false,
    }))))
}

/// Starts an agent that uses these servers and has ACLs enabled.
pub(super) async fn with_acls() -> TestServer {
    let acl = AclSettings { enabled: true, default_allow: false, ..AclSettings::default() };
    open_with(Config { acl, ..config() }, vec![], servers).await
}
