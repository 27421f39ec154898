//! Logins: programs exchange credentials of another system for a token (Consul API docs,
//! /v1/acl/login).
//!
//! An auth method says which credentials are accepted. Verifying them gives the attributes of the
//! login, such as the name of a Kubernetes service account. Binding rules then say which
//! permissions the token gets. `acl::write` creates the token.
//!
//! | module | purpose |
//! |---|---|
//! | `settings` | reads the configuration of a method |
//! | `jwt` | JSON Web Tokens |
//! | `token_rules`, `claims` | which JSON Web Tokens are valid, and what they say about the caller |
//! | `signature` | the parts of a JSON Web Token, and its signature |
//! | `keys`, `provider` | public keys, and the servers that publish them |
//! | `oidc` | users who log in at an OpenID Connect provider, with a browser |
//! | `kubernetes` | service accounts of Kubernetes |
//! | `ldap` | people with a password in an LDAP directory |
//! | `directory_trials` | tries the accounts with which these directories are searched |
//! | `aws` | AWS identities: only the configuration |
//! | `attributes` | what is known about a login |
//! | `binding` | binding rules |
//! | `http` | requests to the servers that a method names |

mod attributes;
mod aws;
mod binding;
mod claims;
mod directory_trials;
#[cfg(test)]
mod fake;
mod http;
mod jwt;
mod keys;
mod kubernetes;
mod ldap;
mod oidc;
mod provider;
mod settings;
mod signature;
#[cfg(test)]
mod tests;
mod token_name;
mod token_rules;

use std::sync::Arc;
use std::time::Duration;

use model::row::{AclAuthMethodV1, AclBindingRuleV1, SecretV1};
use model::rpc::RpcError;
use model::text::duration::{GoDuration, quote};
use serde_json::{Map, Value};

pub(crate) use self::attributes::LoginAttributes;
pub(crate) use self::binding::{BoundPermissions, bind};
pub(crate) use self::directory_trials::try_directories;
use self::jwt::JwtMethod;
use self::kubernetes::KubernetesMethod;
use self::ldap::LdapMethod;
use self::oidc::OidcMethod;
pub(crate) use self::oidc::{LoginClient, OidcLogins};
pub(crate) use self::token_name::token_name;
use super::names::is_word;
use super::{HIDDEN, check_size, rejected};

/// Maximum length of the name of an auth method.
const NAME_BYTES_MAX: usize = 128;
/// Minimum of `MaxTokenTTL`. Zero is also valid, and means that the tokens of the method do not
/// expire.
const TOKEN_TTL_MIN: Duration = Duration::from_secs(60);
/// Maximum size of the credentials in a login, in bytes.
const BEARER_BYTES_MAX: usize = 64 << 10;

/// A method with its parsed configuration.
enum Method {
    Jwt(Box<JwtMethod>),
    Oidc(Box<OidcMethod>),
    Kubernetes(KubernetesMethod),
    Ldap(Box<LdapMethod>),
    /// Contains the variables that the method's binding rules can use.
    Aws(Vec<String>),
}

impl Method {
    fn parse(row: &AclAuthMethodV1) -> Result<Self, String> {
        let config = &row.config.0;
        match &*row.kind {
            "jwt" => JwtMethod::parse(config).map(|method| Self::Jwt(Box::new(method))),
            "oidc" => OidcMethod::parse(config).map(|method| Self::Oidc(Box::new(method))),
            "kubernetes" => KubernetesMethod::parse(config).map(Self::Kubernetes),
            "ldap" => LdapMethod::parse(config).map(|method| Self::Ldap(Box::new(method))),
            "aws-iam" => aws::parse(config).map(Self::Aws),
            _ => Err("Type should be one of: [aws-iam jwt kubernetes ldap oidc]".to_owned()),
        }
    }

    /// Returns the attributes of an imaginary login, with which new binding rules are checked.
    fn sample(&self) -> LoginAttributes {
        match self {
            Self::Jwt(method) => method.sample(),
            Self::Oidc(method) => method.sample(),
            Self::Kubernetes(_) => kubernetes::sample(),
            Self::Ldap(_) => ldap::sample(),
            Self::Aws(variables) => aws::sample(variables),
        }
    }
}

/// Checks a new or changed auth method. Sends no requests, so a method can be stored before its
/// servers can be reached.
pub(crate) fn check_method(row: &AclAuthMethodV1) -> Result<(), RpcError> {
    if row.name.is_empty() {
        return Err(rejected("Invalid Auth Method: no Name is set"));
    }
    if row.name.len() > NAME_BYTES_MAX || !is_word(&row.name) {
        return Err(rejected(
            "Invalid Auth Method: invalid Name. Only alphanumeric characters, '-' and '_' are \
             allowed",
        ));
    }
    let ttl = Duration::from_nanos(row.max_token_ttl_ns);
    if !ttl.is_zero() && ttl < TOKEN_TTL_MIN {
        let ttl = GoDuration(i64::try_from(row.max_token_ttl_ns).unwrap_or(i64::MAX));
        let least = GoDuration::from_millis(rt::millis(TOKEN_TTL_MIN));
        return Err(rejected(format!("MaxTokenTTL {ttl} cannot be less than {least}")));
    }
    if !matches!(&*row.token_locality, "" | "local" | "global") {
        return Err(rejected(
            "Invalid Auth Method: TokenLocality should be one of 'local' or 'global'",
        ));
    }

    let checked = Method::parse(row).and_then(|method| {
        token_name(row, &method.sample()).map_err(|why| format!("TokenNameFormat: {why}"))?;
        match method {
            Method::Ldap(method) => method.check_account(),
            _ => Ok(()),
        }
    });
    checked.map_err(|why| rejected(format!("Invalid Auth Method: {why}")))
}

/// Hides the secret with which an auth method identifies itself to a provider or a directory.
pub(crate) fn hide_client_secret(row: &mut Arc<AclAuthMethodV1>) {
    let secret = match &*row.kind {
        "oidc" => "OIDCClientSecret",
        "ldap" => "BindPassword",
        _ => return,
    };
    let mut settings: Map<String, Value> = serde_json::from_str(&row.config.0).unwrap_or_default();
    for (key, value) in &mut settings {
        if key.eq_ignore_ascii_case(secret) {
            *value = HIDDEN.into();
        }
    }
    Arc::make_mut(row).config = SecretV1(Value::Object(settings).to_string().into());
}

/// Checks a new or changed binding rule of this auth method.
pub(crate) fn check_rule(
    method: &AclAuthMethodV1,
    rule: &AclBindingRuleV1,
) -> Result<(), RpcError> {
    let method = Method::parse(method).map_err(rejected)?;
    binding::check(rule, &method.sample()).map_err(rejected)
}

/// Verifies the credentials of a login, and returns what is known about the caller. May send
/// requests to the servers that the method names. `now_ms` is Unix time in milliseconds.
pub(crate) async fn verify(
    method: &AclAuthMethodV1,
    bearer: &str,
    now_ms: u64,
) -> Result<LoginAttributes, RpcError> {
    check_size("bearer token", bearer.len(), BEARER_BYTES_MAX)?;
    // Tokens that are read from files often end with a line break.
    let bearer = bearer.trim();
    let attributes = match Method::parse(method).map_err(rejected)? {
        Method::Jwt(jwt) => jwt.login(&method.name, bearer, now_ms).await,
        Method::Oidc(_) => {
            let name = quote(&method.name);
            Err(format!("auth method {name} needs a browser; see /v1/acl/oidc/auth-url"))
        }
        Method::Kubernetes(method) => method.login(bearer).await,
        Method::Ldap(ldap) => Ok(Box::pin(ldap.login(&method.name, bearer)).await?),
        Method::Aws(_) => {
            let kind = quote(&method.kind);
            Err(format!("logins with auth methods of type {kind} are not supported"))
        }
    };
    attributes.map(|attributes| attributes.of(&method.name)).map_err(rejected)
}
