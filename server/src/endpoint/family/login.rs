//! Turns passwords and signatures into tokens. This writes nothing, so any server can do it.

use std::sync::Arc;
use std::time::Duration;

use model::acl::{AclRead, AclReply, PasswordLogin};
use model::row::AclTokenV1;
use model::rpc::{Op, Request, RpcError};

use crate::acl::{self, OwningDatacenter, login_refused};
use crate::endpoint::{Endpoint, rejected};

/// Longest time for which a login waits until this server has the newest users and tokens.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);

impl Endpoint {
    /// Handles [`AclRead::Login`] and [`AclRead::SigningToken`], here or in the primary datacenter.
    pub(in crate::endpoint) async fn log_in(
        &self,
        request: &Request,
        read: &AclRead,
    ) -> Result<AclReply, RpcError> {
        let owner = acl::owner_of_read(read, self.role(&self.parts.consensus.state()))?;
        if let OwningDatacenter::Primary(primary) = owner {
            return self.parts.datacenters.ask(&primary, request.clone()).await?.body.try_into();
        }
        // The password may have been set a moment ago. Without a leader, use what this server has.
        let _ = tokio::time::timeout(CATCH_UP_MAX, self.catch_up()).await;
        let token = match read {
            AclRead::Login { login, accepts_secret } => {
                self.token_of_password(login, *accepts_secret, request).await?
            }
            AclRead::SigningToken { signed, .. } => {
                self.authorize(request).await?;
                let tables = self.parts.consensus.state().acl();
                acl::signing_token(&tables, signed, self.parts.clock.wall_ms())
                    .ok_or_else(login_refused)?
            }
            _ => return Err(rejected("this operation is not a login")),
        };
        let names = self.parts.consensus.state().acl().names(&token.policies, &token.roles);
        Ok(AclReply::Tokens(vec![token], names))
    }

    /// Like [`Endpoint::log_in`], for the client of another kind of request.
    pub(super) async fn log_in_for(
        &self,
        request: &Request,
        login: &PasswordLogin,
        accepts_secret: bool,
    ) -> Result<Arc<AclTokenV1>, RpcError> {
        let read = AclRead::Login { login: Box::new(login.clone()), accepts_secret };
        let Request { client, protocol, hold_ms, .. } = *request;
        let own = Request { client, protocol, hold_ms, ..Request::new(Op::AclRead(read.clone())) };
        match self.log_in(&own, &read).await? {
            AclReply::Tokens(mut tokens, _) => tokens.pop().ok_or_else(login_refused),
            _ => Err(RpcError::unexpected_reply()),
        }
    }

    pub(super) async fn token_of_password(
        &self,
        login: &PasswordLogin,
        accepts_secret: bool,
        request: &Request,
    ) -> Result<Arc<AclTokenV1>, RpcError> {
        // Take hash and token from one state, so that an old password never gets a new secret.
        let (hash, token) = {
            let tables = self.parts.consensus.state().acl();
            let user = tables.user_named(&login.name);
            match tables.acting_token(&login.password.0).filter(|_| accepts_secret) {
                Some(token) => (None, Some(token)),
                None if acl::is_being_created(&login.password.0, &self.parts.config, &tables) => {
                    return Err(RpcError::NotReady);
                }
                None => (
                    Some(user.as_ref().map(|user| user.password_hash.clone()).unwrap_or_default()),
                    user.and_then(|user| tables.token(user.accessor)),
                ),
            }
        };
        if let Some(hash) = hash {
            self.passwords.verify(login, hash, request.client).await?;
        }
        let now_ms = self.parts.clock.wall_ms();
        token.filter(|token| !acl::is_expired(token, now_ms)).ok_or_else(login_refused)
    }
}
