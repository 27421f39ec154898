//! Turns the credentials of a client into an identity for the ACLs of znodes, and into a token.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use adapter::{AdapterContext, Sender};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use cluster::acl::{AclError, LoginError};
use model::Name;
use model::acl::{Access, Resource};
use model::rpc::RpcError;
use model::znode::{ID_BYTES_MAX, identity};
use sha1::{Digest as _, Sha1};
use tokio::time::Instant;
use zookeeper_core::LoginResult;

use crate::sasl::SaslUser;

/// Name of the setting with the names and passwords for SASL.
pub(crate) const SASL_USERS: &str = "sasl_users";

/// Name of the setting with which "only the creator", from a login of Muster, means all whom Muster's
/// rules allow.
pub(crate) const CREATOR_MEANS_RULES: &str = "creator_means_rules";

/// Time for which a digest is remembered that is no login of Muster, and the number of such digests.
const PLAIN_TIME: Duration = Duration::from_secs(60);
const PLAIN_MAX: usize = 4_096;

/// The token of a connection.
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) sender: Sender,
    is_super: bool,
    has_certificate: bool,
}

impl Login {
    /// Creates the login of a client that has sent no credentials.
    pub(crate) fn new(sender: Sender, has_certificate: bool) -> Self {
        Self { sender, is_super: false, has_certificate }
    }
}

/// Checks the credentials of the clients of a listener.
#[derive(Default)]
pub(crate) struct LoginChecker {
    /// Digests that only the ACLs of znodes know, with the time until which that is assumed. Otherwise
    /// each connection with one would count as a failed login, and soon be refused.
    plain: Mutex<BTreeMap<Name, Instant>>,
}

impl LoginChecker {
    /// Returns the result of an `auth` request, and the connection's login after it.
    pub(crate) async fn authenticate(
        &self,
        context: &AdapterContext,
        before: Login,
        scheme: &str,
        credentials: &[u8],
    ) -> (LoginResult, Login) {
        let text = String::from_utf8_lossy(credentials);
        let digest = (scheme == "digest").then(|| digest_id(&text));
        let found = match (scheme, &digest) {
            (_, Some(digest)) if digest.len() > ID_BYTES_MAX => Err(LoginError::Refused),
            ("ip", _) => Ok(None),
            ("x509", _) if before.has_certificate => Ok(None),
            ("digest" | "muster", _) if !context.agent.acl_enabled => Ok(None),
            (_, Some(digest)) => self.try_digest(context, &before, digest, &text).await,
            ("muster", _) => log_in(context, &before, &text).await.map(Some),
            _ => Err(LoginError::Refused),
        };
        // Without a name, the secret itself would become the name that ACLs show.
        let is_bare_secret = matches!(found, Ok(Some(_))) && !text.contains(':');
        let digest =
            digest.map(|id| if is_bare_secret { digest_id(&format!("token:{text}")) } else { id });
        outcome(context, found, before, digest, None)
    }

    /// Like [`LoginChecker::authenticate`], for a user that SASL has verified.
    pub(crate) async fn admit(
        &self,
        context: &AdapterContext,
        before: Login,
        user: SaslUser<'_>,
    ) -> (LoginResult, Login) {
        let text = format!("{}:{}", user.name, user.password);
        let found = match context.agent.acl_enabled {
            true => self.try_digest(context, &before, &digest_id(&text), &text).await,
            false => Ok(None),
        };
        outcome(context, found, before, Some(identity("sasl", user.name)), Some(user.proof.into()))
    }

    /// Returns the login for a digest, if it has one. ZooKeeper accepts all other digests too.
    async fn try_digest(
        &self,
        context: &AdapterContext,
        before: &Login,
        digest: &Name,
        credentials: &str,
    ) -> Result<Option<Login>, LoginError> {
        let now = context.clock.now();
        if rt::lock(&self.plain).get(digest).is_some_and(|end| now < *end) {
            return Ok(None);
        }
        match log_in(context, before, credentials).await {
            Err(LoginError::Refused) => {
                let mut plain = rt::lock(&self.plain);
                if plain.len() >= PLAIN_MAX {
                    plain.clear();
                }
                plain.insert(Name::clone(digest), now + PLAIN_TIME);
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}

fn outcome(
    context: &AdapterContext,
    found: Result<Option<Login>, LoginError>,
    before: Login,
    id: Option<Name>,
    proof: Option<Bytes>,
) -> (LoginResult, Login) {
    match found {
        Ok(found) => {
            let has_new_token = found.as_ref().is_some_and(|it| it.sender != before.sender);
            let means_rules =
                found.is_some() && context.settings.bool(CREATOR_MEANS_RULES) == Some(true);
            let login = found.unwrap_or(before);
            let is_super = login.is_super;
            (LoginResult::Accepted { id, proof, has_new_token, is_super, means_rules }, login)
        }
        Err(LoginError::Refused) => (LoginResult::Refused, before),
        Err(LoginError::Rpc(error)) => (LoginResult::Unavailable(error), before),
    }
}

/// Logs in with `name:password`, or with the secret of a token.
async fn log_in(
    context: &AdapterContext,
    before: &Login,
    credentials: &str,
) -> Result<Login, LoginError> {
    let (name, password) = credentials.split_once(':').unwrap_or(("token", credentials));
    let sender = context.log_in(name, password, before.sender.address).await?;
    match context.agent.cluster.authorizer.resolve(&sender.token).await {
        Ok(caller) => Ok(Login {
            is_super: caller.allows(Resource::Acl, Access::Write, ""),
            sender,
            ..*before
        }),
        Err(AclError::Rpc(error)) if error != RpcError::AclNotFound => Err(error.into()),
        Err(_) => Err(LoginError::Refused),
    }
}

/// Returns `user:base64(SHA-1(user:password))`.
fn digest_id(credentials: &str) -> Name {
    let user = credentials.split(':').next().unwrap_or_default();
    format!("{user}:{}", BASE64_STANDARD.encode(Sha1::digest(credentials))).into()
}
