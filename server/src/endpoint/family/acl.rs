//! Checks the tokens of requests, and handles reads and changes of tokens and policies.
//! [`crate::acl`] does the work.

use model::acl::{AclNames, AclRead, AclReply, AclWrite, KnownRules};
use model::command::{AclCommandV1, Command};
use model::connect::ConnectOp;
use model::etcd_auth::EtcdCaller;
use model::rpc::{Body, ErrorCause, Op, Request, RpcError, RpcResult};
use model::{AclId, LogIndex, Name};
use tokio::time::Instant;

use crate::acl::{
    self, AclChange, AclSubject, LoginClient, LoginKind, OwningDatacenter, RemoteAccess,
    RequiredPermission, ServiceNames, VerifiedLogin, WriteContext,
};
use crate::endpoint::route::TimeLimits;
use crate::endpoint::table::need;
use crate::endpoint::write::renewal::only_moves_timers;
use crate::endpoint::write::{WriteScope, session};
use crate::endpoint::{
    AdmittedRequest, Caller, Endpoint, ReadConfirmation, ReadProgress, WriteResult, rejected,
};
use crate::leader::ReplicationRounds;

/// Shortest time in milliseconds with which a change from another datacenter is passed on. With the
/// default of `rpc_hold_timeout`, this allows six steps.
const PASSED_ON_HOLD_MS_MIN: u64 = 100;

impl Endpoint {
    /// Checks the token of a request and the permission that its operation needs. Returns what the
    /// token may do in the namespace of the request.
    pub(in crate::endpoint) async fn authorize(
        &self,
        request: &Request,
    ) -> Result<AclSubject, RpcError> {
        if request.is_for_server || !self.has_rules_for(request) {
            return Ok(AclSubject::unlimited());
        }
        match self.authorize_once(request).await {
            Ok(subject) => Ok(subject),
            Err(refusal) => Box::pin(self.authorize_again(request, refusal)).await,
        }
    }

    /// Whether ACLs are enabled, or etcd's users and roles or the ACLs of znodes may apply to the request.
    pub(in crate::endpoint) fn has_rules_for(&self, request: &Request) -> bool {
        let has_acls = self.parts.config.acl.enabled;
        has_acls
            || EtcdCaller::decode(&request.token).is_some()
            || RemoteAccess::of(request, need(&request.op), has_acls).is_some()
    }

    async fn authorize_once(&self, request: &Request) -> Result<AclSubject, RpcError> {
        let need = need(&request.op);
        let secret = if matches!(need, RequiredPermission::Nothing) { "" } else { &*request.token };
        let subject = self.resolver.resolve(secret).await?.in_namespace(&request.namespace);
        let state = self.parts.consensus.state();
        if let Some(access) = RemoteAccess::of(request, need, self.parts.config.acl.enabled) {
            access.check(&state, &request.namespace)?;
        }

        match EtcdCaller::decode(&request.token) {
            Some(caller) => acl::etcd::authorize(subject, need, caller, request, &state),
            None => need.check(&subject, &state, &request.namespace).map(|()| subject),
        }
    }

    /// Called when a check has failed. Waits until this server has applied the newest log entries,
    /// and then repeats the check. The token or its policies may have been created a moment ago, on
    /// another server.
    async fn authorize_again(
        &self,
        request: &Request,
        refusal: RpcError,
    ) -> Result<AclSubject, RpcError> {
        let consensus = &self.parts.consensus;
        if self.leadership.get().is_leader {
            if consensus.lease_holds() {
                return Err(refusal);
            }
            consensus.confirm_lease().await?;
        } else {
            // Followers do this only for unknown tokens. Otherwise each request without permission
            // would need a response of the leader.
            if refusal.classify() != ErrorCause::UnknownToken {
                return Err(refusal);
            }
            let caught_up = async {
                let index =
                    self.rounds.ask_leader(&self.parts, ReadConfirmation::AskLeader).await?;
                consensus.applied(index).await
            };
            if let Err(error) = caught_up.await {
                return Err(match self.leadership.get().leader {
                    // Without a leader, no server knows more than this one.
                    None => refusal,
                    Some(_) if error.is_limited() => error,
                    // The leader did not answer in time, or this server has not caught up in time.
                    // So the token may exist. With this error, the request is tried again.
                    Some(_) => RpcError::NotReady,
                });
            }
        }
        self.authorize_once(request).await
    }

    /// Checks a request that this server is about to forward to the leader.
    ///
    /// The leader removes every server that asks for its own removal, without checking a token. If
    /// a client asks for the removal of this server, the forwarded request looks the same to the
    /// leader. So this server checks the client's token before it forwards the request.
    pub(in crate::endpoint) async fn authorize_forward(
        &self,
        request: &Request,
        caller: Caller,
    ) -> Result<(), RpcError> {
        let us = self.parts.config.node_id;
        if request.op == (Op::RemovePeer { id: us }) && caller.needs_token() {
            let refusal = self.authorize(request).await.err();
            if let Some(refusal) = refusal {
                self.end_audit(None, request, Err(&refusal));
                return Err(refusal);
            }
        }
        Ok(())
    }

    /// Like [`Endpoint::authorize`], for a write on the leader. A new leader first applies all
    /// earlier log entries, because the permission can depend on what they have written.
    pub(in crate::endpoint) async fn authorize_write(
        &self,
        request: &Request,
        caller: Caller,
    ) -> Result<AclSubject, RpcError> {
        if !self.has_rules_for(request) || !caller.needs_token() {
            return Ok(AclSubject::unlimited());
        }
        if only_moves_timers(&request.op) {
            self.confirm_for_renewal().await?;
        } else {
            self.confirm(ReadConfirmation::Lease).await?;
        }
        self.authorize(request).await
    }

    /// Handles a read of tokens, policies or another object of access control.
    pub(in crate::endpoint) async fn read_acl(
        &self,
        request: &mut Request,
        confirm: ReadConfirmation,
        wait_end: Instant,
        progress: &mut ReadProgress,
        entered: &mut AdmittedRequest,
    ) -> RpcResult {
        let config = &self.parts.config;
        let Op::AclRead(read) = &request.op else {
            return Err(rejected("this operation does not read tables"));
        };
        if !config.acl.enabled && !matches!(read, AclRead::Recheck(_)) {
            return Err(rejected(acl::DISABLED));
        }
        let reply = match read {
            AclRead::Recheck(known) => {
                self.confirm(confirm).await?;
                let checking = acl::recheck(known, &self.resolver, &*self.parts.consensus);
                AclReply::Recheck(Box::pin(checking).await?)
            }
            AclRead::Identity | AclRead::IdentityWithout(_) => {
                self.confirm(confirm).await?;
                let subject = self.authorize(request).await?;
                let mut identity = subject.identity().cloned().ok_or(RpcError::AclNotFound)?;
                if let AclRead::IdentityWithout(known) = read {
                    KnownRules::leave_out(known, &mut identity);
                }
                AclReply::Identity(identity)
            }
            AclRead::Login { .. } | AclRead::SigningToken { .. } => {
                self.confirm(confirm).await?;
                Box::pin(self.log_in(request, read)).await?
            }
            AclRead::Grants(wanted) => {
                self.confirm(confirm).await?;
                let subject = self.authorize(request).await?;
                let state = self.parts.consensus.state();
                let authority = state.connect().ok_or_else(|| match config.connect {
                    Some(_) => RpcError::NotReady,
                    None => rejected("the servers sign grants only if connect.enabled is true"),
                })?;
                let now_ms = self.parts.clock.wall_ms();
                let names = ServiceNames {
                    subject: &subject,
                    state: &state,
                    namespace: &request.namespace,
                };
                AclReply::Grants(acl::sign_grants(&authority, &names, wanted, now_ms)?)
            }
            AclRead::MayRegister { service } => {
                self.confirm(confirm).await?;
                let subject = self.authorize(request).await?;
                let state = self.parts.consensus.state();
                let names = ServiceNames {
                    subject: &subject,
                    state: &state,
                    namespace: &request.namespace,
                };
                // Other tokens must not learn from the refusal which services exist.
                if names.write(service).is_ok() {
                    names.register(service)?;
                }
                AclReply::Tokens(Vec::new(), AclNames::default())
            }
            AclRead::Replication => {
                self.confirm(confirm).await?;
                let state = self.parts.consensus.state();
                AclReply::Replication(self.parts.duties.replication.acl_status(self.role(&state)))
            }
            read => {
                let owner = acl::owner_of_read(read, self.role(&self.parts.consensus.state()))?;
                if let OwningDatacenter::Primary(primary) = owner {
                    if request.min_index > LogIndex::ZERO {
                        entered.park()?;
                    }
                    return self.parts.datacenters.ask(&primary, request.clone()).await;
                }
                // Programs test a token with this read, so it must not show a copy that may have been revoked.
                if matches!(read, AclRead::OwnToken { .. })
                    && self.role(&self.parts.consensus.state()).has_outdated_tokens()
                {
                    self.resolver.resolve(&request.token).await?;
                }
                if let AclRead::Members { namespace } = read {
                    self.confirm(confirm).await?;
                    // The read cannot block, but its index can be the condition of a write.
                    let index = self.parts.consensus.state().acl().index();
                    let members = Box::pin(self.read_members(request, namespace)).await?;
                    return self.reply(index, Body::Acl(Box::new(members)));
                }
                if *read == AclRead::SignedInUser {
                    self.confirm(confirm).await?;
                    self.authorize(request).await?;
                    let tables = self.parts.consensus.state().acl();
                    let user = tables.token_by_secret(&request.token).and_then(|own| {
                        tables.acting_token(&own.secret.0).and(tables.token(own.signed_in_user()?))
                    });
                    let reply = AclReply::Tokens(Vec::from_iter(user), AclNames::default());
                    return self.reply(LogIndex(1), Body::Acl(Box::new(reply)));
                }
                if let Err(malformed) = acl::check_id(read) {
                    self.confirm(confirm).await?;
                    return self.authorize(request).await.and(Err(malformed));
                }
                return self.read(request, confirm, wait_end, progress, entered).await;
            }
        };
        // These replies do not support blocking reads, so their index has no meaning.
        self.reply(LogIndex(1), Body::Acl(Box::new(reply)))
    }

    /// Carries out a change of access control, or has the primary datacenter do it.
    pub(in crate::endpoint) async fn write_acl(
        &self,
        frame: &WriteScope<'_>,
        request: &Request,
        write: &AclWrite,
    ) -> WriteResult {
        if !self.parts.config.acl.enabled {
            return Err(rejected(acl::DISABLED));
        }
        acl::check_sizes(write)?;
        let state = self.parts.consensus.state();
        let applied = state.applied();
        if deletes(write) && request.retry.is_some_and(|retry| state.was_applied(&retry)) {
            // An earlier attempt has deleted the object, but its reply was lost.
            return Ok((applied, deleted(true)));
        }
        drop(state);
        let context = self.write_context(request);
        if let OwningDatacenter::Primary(primary) = acl::owner_of_write(write, &context)? {
            let is_copied = context.role().replicates_tokens() || !changes_token(write);
            drop(context);
            let rounds = is_copied.then_some(&self.parts.duties.replication.acl);
            return self.write_in_primary(&primary, request, rounds).await;
        }
        let change = match write {
            AclWrite::Bootstrap { secret } => acl::bootstrap(secret, &context).await?,
            AclWrite::Login { auth_method, bearer, meta } => {
                let method = acl::method_of_login(auth_method, &context)?;
                drop(context);
                let now_ms = self.parts.clock.wall_ms();
                let attributes = acl::verify(&method, &bearer.0, now_ms).await?;
                let credentials = VerifiedLogin {
                    method: &method,
                    attributes: &attributes,
                    meta,
                    way: LoginKind::Credentials,
                };
                // Verifying the credentials can take seconds, so load the ACL tables again.
                acl::log_in(&credentials, &self.write_context(request))?
            }
            AclWrite::OidcStart(start) => {
                let method = acl::method_of_login(&start.auth_method, &context)?;
                drop(context);
                let client = LoginClient::of(request);
                let (rng, now_ms) = (&self.parts.rng, self.parts.clock.wall_ms());
                let url = self.oidc_logins.begin(&method, start, client, rng, now_ms).await?;
                return Ok((applied, Body::Acl(Box::new(AclReply::LoginUrl(url)))));
            }
            AclWrite::OidcCallback(callback) => {
                let method = acl::method_of_login(&callback.auth_method, &context)?;
                drop(context);
                let clock = &self.parts.clock;
                let (attributes, meta) = self.oidc_logins.finish(&method, callback, clock).await?;
                let credentials = VerifiedLogin {
                    method: &method,
                    attributes: &attributes,
                    meta: &meta,
                    way: LoginKind::Oidc,
                };
                acl::log_in(&credentials, &self.write_context(request))?
            }
            AclWrite::PasswordChange { login, new } => {
                drop(context);
                return Box::pin(self.change_password(frame, request, login, new)).await;
            }
            AclWrite::MemberSet { namespace, user, role } => {
                drop(context);
                return Box::pin(self.set_member(frame, namespace, user, *role)).await;
            }
            AclWrite::TeamDelete(team) => {
                let command = acl::delete_team(team, &context)?;
                drop(context);
                let (index, existed) = Box::pin(self.delete_team(frame, team, command)).await?;
                return Ok((index, deleted(existed == Body::Bool(true))));
            }
            AclWrite::UserCreate(input)
            | AclWrite::UserUpdate(input)
            | AclWrite::UserUpdateIf { input, .. } => {
                let stored =
                    context.tables.user_named(&input.name).map(|it| it.password_hash.clone());
                drop(context);
                let hash = self
                    .passwords
                    .hash_unless_same(&input.password, stored, &self.parts.rng)
                    .await?;
                match write {
                    AclWrite::UserCreate(_) => {
                        acl::create_user(input, hash, &self.write_context(request))?
                    }
                    AclWrite::UserUpdateIf { roles, .. } => {
                        match self.update_user_if(request, input, hash, roles)? {
                            Some(change) => change,
                            None => return Ok((applied, Body::Bool(false))),
                        }
                    }
                    _ => acl::update_user(input, hash, &self.write_context(request))?,
                }
            }
            AclWrite::Logout => acl::log_out(&context)?,
            write => acl::plan(write, &context)?,
        };
        match change {
            AclChange::Missing => Ok((applied, deleted(false))),
            AclChange::Delete(key) => {
                let command = Command::AclV1(AclCommandV1::Delete(vec![key]));
                let (index, _) = self.propose(frame, command).await?;
                // In a secondary datacenter, the object may have had a name that a copy needs.
                self.parts.duties.replication.acl.request();
                Ok((index, deleted(true)))
            }
            AclChange::Put(command, read) => {
                let (index, outcome) = self.propose(frame, Command::AclV1(command)).await?;
                if outcome == Body::Bool(false) {
                    return Ok((index, outcome));
                }
                // Return the stored object. For a retry, it is the object of the first attempt,
                // whose secret differs from the one in `command`.
                let state = self.parts.consensus.state();
                let found = acl::look(&state, &Op::AclRead(read), "");
                let found = found.ok_or_else(|| rejected("the new object cannot be read"))?;
                match found.body {
                    // Only a login reveals the secret of a user's token.
                    Body::Acl(reply) if matches!(*reply, AclReply::Users(..)) => {
                        let now_ms = self.parts.clock.wall_ms();
                        let reply = acl::present(frame.subject, &AclRead::Users, *reply, now_ms)?;
                        Ok((index, Body::Acl(Box::new(reply))))
                    }
                    body => Ok((index, body)),
                }
            }
        }
    }

    /// Has the primary datacenter carry out a write. If this datacenter has a copy of the object,
    /// then waits for one of the `rounds`, so that the client's next read shows the write.
    pub(in crate::endpoint) async fn write_in_primary(
        &self,
        primary: &Name,
        request: &Request,
        rounds: Option<&ReplicationRounds>,
    ) -> WriteResult {
        // A request from another datacenter may have been passed on already, because that takes ours for the
        // primary one. Each step halves the time, which ends such a circle.
        let hold_ms = if request.dc.is_empty() { request.hold_ms } else { request.hold_ms / 2 };
        if !request.dc.is_empty() && hold_ms < PASSED_ON_HOLD_MS_MIN {
            return Err(rejected(format!(
                "the change has not reached a primary datacenter: {} passes it on to {primary}; \
                 check that all servers have the same primary_datacenter",
                self.parts.config.datacenter
            )));
        }

        let end = self.now() + TimeLimits::new(0, hold_ms, self.now()).hold;
        let request = Request { hold_ms, ..request.clone() };
        let reply = self.parts.datacenters.ask(primary, request).await?;
        if let Some(rounds) = rounds {
            // Leave time for the reply, so that a slow round cannot turn it into an error. The write has
            // succeeded even if the round fails.
            let _ = rounds.catch_up(end.saturating_duration_since(self.now()) * 3 / 4).await;
        }
        Ok((reply.meta.index, reply.body))
    }

    /// Whether this datacenter passes a write on to the primary one.
    pub(in crate::endpoint) fn is_for_primary(&self, request: &Request) -> bool {
        match &request.op {
            Op::ConfigEntryWrite(_) => self.owner_of_entry(&request.op).is_some(),
            Op::Connect(op) if matches!(**op, ConnectOp::WriteIntention(_)) => {
                self.owner_of_entry(&request.op).is_some()
            }
            Op::AclWrite(write) => {
                let owner = acl::owner_of_write(write, &self.write_context(request));
                matches!(owner, Ok(OwningDatacenter::Primary(_)))
            }
            _ => false,
        }
    }

    pub(super) fn write_context<'a>(&'a self, request: &'a Request) -> WriteContext<'a> {
        let state = self.parts.consensus.state();
        let origins = |kind| state.config_entries_of_kind(model::DEFAULT_NAMESPACE, &kind);
        WriteContext {
            config: &self.parts.config,
            tables: state.acl(),
            has_copied: self.role(&state).relies_on_versions()
                || state.copy_origin_kind().is_some_and(|kind| !origins(kind).is_empty())
                || state.service_ca().is_some_and(|it| it.intermediate.is_some()),
            secret: &request.token,
            now_ms: self.parts.clock.wall_ms(),
            new_id: AclId(session::id(request.retry, &self.parts.rng).0),
            rng: &self.parts.rng,
        }
    }
}

fn changes_token(write: &AclWrite) -> bool {
    matches!(
        write,
        AclWrite::TokenCreate(_)
            | AclWrite::TokenUpdate(_)
            | AclWrite::TokenClone { .. }
            | AclWrite::TokenDelete { .. }
            | AclWrite::UserCreate(_)
            | AclWrite::UserUpdate(_)
            | AclWrite::UserUpdateIf { .. }
            | AclWrite::PasswordChange { .. }
            | AclWrite::MemberSet { .. }
            | AclWrite::UserDelete { .. }
            | AclWrite::TeamDelete(_)
            | AclWrite::SignIn
            | AclWrite::Logout
    )
}

fn deletes(write: &AclWrite) -> bool {
    matches!(
        write,
        AclWrite::TokenDelete { .. }
            | AclWrite::PolicyDelete { .. }
            | AclWrite::RoleDelete { .. }
            | AclWrite::AuthMethodDelete { .. }
            | AclWrite::BindingRuleDelete { .. }
            | AclWrite::UserDelete { .. }
            | AclWrite::TeamDelete(_)
            | AclWrite::Logout
    )
}

fn deleted(existed: bool) -> Body {
    Body::Acl(Box::new(AclReply::Deleted(existed)))
}

/// Returns the issuer of a command for the log: the accessor id of the token, or an empty name if
/// the request has no token.
pub(in crate::endpoint) fn actor(subject: &AclSubject) -> Name {
    match subject.identity().filter(|_| !subject.is_anonymous()) {
        Some(identity) => identity.accessor.to_string().into(),
        None => Name::default(),
    }
}
