//! Changes one part of a user and keeps the rest: its password, or its role in a team.
//!
//! Each command has the condition that the user's token is still the one that the leader has read.
//! Otherwise, it could bring back a permission that an administrator has just taken away.

use std::collections::BTreeSet;

use model::acl::{Access, AclNames, AclReply, AclUserInput, PasswordLogin, Resource, TeamRole};
use model::command::{AclCommandV1, AclPutModeV1, Command};
use model::row::SecretV1;
use model::rpc::{Body, Request, RpcError};
use model::{AclId, LogIndex, Name};

use crate::acl::{self, AclChange, Team, login_refused};
use crate::endpoint::write::WriteScope;
use crate::endpoint::{Endpoint, WriteResult, rejected};

/// Number of concurrent changes of the same user after which a request gives up.
const ATTEMPTS_MAX: usize = 64;

impl Endpoint {
    /// Handles [`AclRead::Members`](model::acl::AclRead::Members).
    pub(super) async fn read_members(
        &self,
        request: &Request,
        namespace: &Name,
    ) -> Result<AclReply, RpcError> {
        let (subject, team) = (self.authorize(request).await?, self.team(namespace));
        if !subject.allows(Resource::Acl, Access::Read, b"") {
            team.require_owner(&subject)?;
        }
        team.members().map(AclReply::Members)
    }

    /// Handles [`AclWrite::MemberSet`](model::acl::AclWrite::MemberSet).
    pub(super) async fn set_member(
        &self,
        frame: &WriteScope<'_>,
        namespace: &Name,
        user: &str,
        role: Option<TeamRole>,
    ) -> WriteResult {
        for _ in 0..ATTEMPTS_MAX {
            let command = self.team(namespace).set_member(frame.subject, user, role)?;
            let index = match command {
                Some(command) => self.propose_if_unchanged(frame, command).await?,
                None => Some(self.parts.consensus.state().applied()),
            };
            if let Some(index) = index {
                return Ok((index, body(AclReply::Members(self.team(namespace).members()?))));
            }
        }
        Err(RpcError::Busy)
    }

    /// Handles [`AclWrite::PasswordChange`](model::acl::AclWrite::PasswordChange).
    pub(super) async fn change_password(
        &self,
        frame: &WriteScope<'_>,
        request: &Request,
        login: &PasswordLogin,
        new: &SecretV1,
    ) -> WriteResult {
        if new.0.is_empty() || *new == login.password {
            return Err(rejected("the new password is empty, or the same as the old one"));
        }
        let new_login = PasswordLogin { name: Name::clone(&login.name), password: new.clone() };
        let consensus = &self.parts.consensus;
        let is_done = request.retry.is_some_and(|retry| consensus.state().was_applied(&retry));
        let index = if is_done {
            consensus.state().applied()
        } else {
            let checked = self.token_of_password(login, false, request).await?;
            let hash = self.passwords.hash(new, &self.parts.rng).await?;
            // Hashing takes a while. If the password has changed since, so has the secret.
            let tables = consensus.state().acl();
            let found =
                tables.user_of(checked.accessor).zip(tables.token_by_secret(&checked.secret.0));
            let (user, token) = found.ok_or_else(login_refused)?;
            let command = acl::change_password(&user, &token, hash, &self.parts.rng);
            match self.propose(frame, Command::AclV1(command)).await? {
                (_, Body::Bool(false)) => {
                    return Err(rejected("the user has just changed: try again"));
                }
                (index, _) => index,
            }
        };
        // Only the current password may reveal the current secret.
        let token = self.token_of_password(&new_login, false, request).await?;
        let names = consensus.state().acl().names(&token.policies, &token.roles);
        Ok((index, body(AclReply::Tokens(vec![token], names))))
    }

    /// Validates a change of a user who must still have these `roles`. Returns `None` if it has
    /// others.
    pub(super) fn update_user_if(
        &self,
        request: &Request,
        input: &AclUserInput,
        password_hash: SecretV1,
        roles: &[AclId],
    ) -> Result<Option<AclChange>, RpcError> {
        let context = self.write_context(request);
        let mut change = acl::update_user(input, password_hash, &context)?;
        let tables = &context.tables;
        let token = tables.user_named(&input.name).and_then(|user| tables.token(user.accessor));
        let Some(token) = token else { return Ok(None) };
        let state = self.parts.consensus.state();
        let AclNames { roles: held, .. } = tables.names([], &token.roles);
        // The first attempt of a retried request may have changed the roles itself.
        if !held.keys().eq(roles.iter().collect::<BTreeSet<_>>())
            && !request.retry.is_some_and(|retry| state.was_applied(&retry))
        {
            return Ok(None);
        }
        if let AclChange::Put(AclCommandV1::Put(_, mode), _) = &mut change {
            *mode = AclPutModeV1::UpdateAt(token.modify_index);
        }
        Ok(Some(change))
    }

    /// Proposes a command that may be repeated. Returns `None` if its condition does not hold.
    async fn propose_if_unchanged(
        &self,
        frame: &WriteScope<'_>,
        command: AclCommandV1,
    ) -> Result<Option<LogIndex>, RpcError> {
        let (index, outcome) =
            self.propose(&frame.without_retry(), Command::AclV1(command)).await?;
        Ok((outcome != Body::Bool(false)).then_some(index))
    }

    fn team<'a>(&self, namespace: &'a Name) -> Team<'a> {
        let state = self.parts.consensus.state();
        let has_approvals = state.appconfig(namespace).has_approvals();
        Team { namespace, tables: state.acl(), has_approvals, now_ms: self.parts.clock.wall_ms() }
    }
}

fn body(reply: AclReply) -> Body {
    Body::Acl(Box::new(reply))
}
