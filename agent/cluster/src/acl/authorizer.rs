//! Asks the servers what tokens may do. While no server responds, `acl.down_policy` decides.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use model::acl::{
    Access, AclIdentity, AclRead, Authority, DownPolicy, PasswordLogin, Resource, SignedText,
    TokenHome, TokenVerdict, UNKNOWN_SECRET, secret_hash,
};
use model::backend::Backend;
use model::command::Rejection;
use model::row::SecretV1;
use model::rpc::{Consistency, FailureKind, Op, Request, RpcError};
use model::{AclId, Name};
use rt::{Clock, SharedRequest, SharedRequests, Tasks};
use tokio::time::{Instant, timeout_at};

use super::confirmation::ConfirmationWait;
use super::homes::{HomeLookup, HomeWatch, WatchedHomes};
use super::identity_reader::IdentityReader;
use super::known::{ENTRIES_MAX, SECRET_BYTES_MAX};
use super::login::{LoginClient, Logins};
use super::login_archive::LoginArchive;
use super::login_cache::CredentialId;
use super::other_namespaces::{self, NamespaceFollower, OtherNamespaces};
use super::resolution::{TokenPermissions, TokenResolution};
use super::sealed::LoginName;
use super::sign_ins::SignIns;
use super::{AclError, Caller, LoginError, SecretHash, SharedTokens, TokenStore, WriterTokens};
use crate::contact::Contact;
use crate::settings::{AclSettings, ClusterSettings};

/// How long a request about a token may wait for a server, in milliseconds.
const HOLD_MS: u64 = 3_000;

/// How long a registration at this agent waits for the leader to check its name.
const NAME_CHECK_MAX: Duration = Duration::from_secs(1);

type ResolvedToken = Result<Arc<Caller>, AclError>;

/// Resolves the tokens of requests that the agent answers itself.
///
/// A client agent remembers for `token_ttl` what a server said about a token. An agent whose
/// process also runs a server asks that server every time, which costs little and shows changes at
/// once.
pub struct Authorizer {
    settings: AclSettings,
    server: bool,
    /// Time between two checks of a token that has waiting reads.
    recheck_interval: Duration,
    tokens: Arc<TokenStore>,
    backend: Arc<dyn Backend>,
    identities: IdentityReader,
    contact: Contact,
    clock: Clock,
    tasks: Tasks,
    pub(crate) known: Arc<SharedTokens>,
    /// Running requests about tokens, by the secret of the token. All callers with the same token
    /// share one request.
    requests: SharedRequests<Name, ResolvedToken>,
    unlimited: Arc<Caller>,
    recovery: Arc<Caller>,
    logins: Arc<Logins>,
    archive: LoginArchive,
    sign_ins: SignIns,
    confirmation: ConfirmationWait,
    writers: WriterTokens,
    homes: WatchedHomes,
    namespaces: Arc<OtherNamespaces>,
}

impl Authorizer {
    /// Creates an authorizer. Its background requests are cancelled when `tasks` is stopped.
    pub fn new(
        config: &ClusterSettings,
        tokens: Arc<TokenStore>,
        backend: Arc<dyn Backend>,
        contact: Contact,
        clock: Clock,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let recheck_interval = config.token_recheck_interval();
        // A server uses what it remembers only for `stays_in_default`.
        let ttl = if config.server { recheck_interval } else { config.acl.token_ttl };
        let known = SharedTokens::new(ttl);
        Arc::new(Self {
            settings: config.acl,
            server: config.server,
            recheck_interval,
            logins: Arc::new(Logins::new(
                config,
                Arc::clone(&backend),
                contact.clone(),
                clock.clone(),
            )),
            sign_ins: SignIns::new(Arc::clone(&backend), contact.clone()),
            identities: IdentityReader::new(Arc::clone(&backend), config.server),
            tokens,
            backend,
            contact,
            clock,
            tasks: tasks.clone(),
            archive: LoginArchive::new(Arc::clone(&known)),
            known,
            confirmation: ConfirmationWait {
                down_policy: config.acl.down_policy,
                tasks: tasks.clone(),
            },
            requests: SharedRequests::new(ENTRIES_MAX),
            unlimited: Arc::new(Caller::unlimited()),
            writers: WriterTokens::default(),
            homes: WatchedHomes::default(),
            namespaces: OtherNamespaces::new(config.acl.default_allow),
            recovery: Arc::new(Caller::recovery(&config.node_name)),
        })
    }

    /// Lets a client agent learn whether other namespaces than `default` exist, and remember that in its
    /// data directory. `backend` must not count towards the limits for clients. Call this before the
    /// agent answers requests.
    pub async fn follow_namespaces(&self, backend: Arc<dyn Backend>, data_dir: Option<&Path>) {
        if !self.settings.enabled || self.server {
            return;
        }
        if let Some(folder) = data_dir {
            self.namespaces.keep_in(folder.join(other_namespaces::FILE), &self.tasks).await;
        }

        let follower = NamespaceFollower {
            namespaces: Arc::clone(&self.namespaces),
            backend,
            contact: self.contact.clone(),
            tokens: Arc::clone(&self.tokens),
            known: Arc::clone(&self.known),
        };
        self.tasks.spawn_until_stop("acl-namespaces", follower.run());
    }

    /// Returns the tokens of the agent itself.
    #[inline]
    pub fn tokens(&self) -> &Arc<TokenStore> {
        &self.tokens
    }

    /// Whether the servers are a new cluster, for whose restore this agent waits.
    pub fn awaits_restore(&self) -> bool {
        self.known.with(|known| known.origin.is_replaced())
    }

    /// Returns the tokens of clients that may register services.
    pub fn writers(&self) -> &WriterTokens {
        &self.writers
    }

    /// Returns what a token may do. An unknown token is an error. If ACLs are disabled, this
    /// function neither waits nor allocates.
    pub async fn resolve(self: &Arc<Self>, secret: &Name) -> ResolvedToken {
        match self.at_once(secret) {
            Some(resolved) => resolved,
            // Do not put a long secret into the list of running requests: it could stay there after
            // its client has gone.
            None if self.server || secret.len() > SECRET_BYTES_MAX => {
                Box::pin(self.ask(secret)).await
            }
            None => match self.request(secret) {
                Some(request) => {
                    let known = async { self.last_valid(secret) };
                    Box::pin(self.confirmation.or_known(request.boxed(), known)).await
                }
                None => Err(RpcError::Busy.into()),
            },
        }
    }

    /// Whether ACLs are enabled, and this is the secret of a valid token other than the anonymous one.
    pub async fn is_valid_secret(self: &Arc<Self>, secret: &Name) -> bool {
        !secret.is_empty() && self.resolve(secret).await.is_ok_and(|it| it.is_authenticated())
    }

    /// Returns the secret of the token for a user's name and password. The password can also be the
    /// secret of a token; the name is then ignored. While ACLs are disabled, every name and password
    /// is accepted, and the secret is empty.
    ///
    /// An accepted password is remembered for `token_ttl`, and for as long as no server responds. So
    /// callers can ask for each request of their clients.
    pub async fn log_in(
        self: &Arc<Self>,
        name: &str,
        password: &str,
        client: LoginClient,
    ) -> Result<Name, LoginError> {
        if !self.settings.enabled {
            return Ok(Name::default());
        }
        let login = PasswordLogin { name: name.into(), password: SecretV1(password.into()) };
        let asking = Arc::clone(self).check_password(login.clone(), client).boxed();
        let known = async { self.known_password(&login).await.map(Ok) };
        self.confirmation.or_known(asking, known).await
    }

    async fn check_password(
        self: Arc<Self>,
        login: PasswordLogin,
        client: LoginClient,
    ) -> Result<Name, LoginError> {
        let (user, secret) =
            (LoginName::User(Name::clone(&login.name)), Name::clone(&login.password.0));
        match self.logins.with_password(login.clone(), client).await {
            Ok(token) => Ok(self.store_login(user, secret, token)),
            Err(LoginError::Refused) => {
                self.note_login(&login, None);
                Err(LoginError::Refused)
            }
            Err(LoginError::Rpc(error)) if error.kind().is_unanswered() => {
                Ok(self.stored_password(&login).await.ok_or(error)?)
            }
            result => result,
        }
    }

    /// Returns the token for a password without the servers. It then counts as confirmed for a
    /// short time.
    async fn known_password(&self, login: &PasswordLogin) -> Option<Name> {
        let (id, password) = (CredentialId::of_password(login), &login.password.0);
        match self.logins.accepted(&id) {
            Some(token) => Some(self.logins.restore(id, token)),
            None if password.parse::<AclId>().is_ok() => {
                let is_valid = self.known.with(|known| known.has_permissions(password));
                is_valid.then(|| self.logins.restore(id, Name::clone(password)))
            }
            None => self.stored_password(login).await,
        }
    }

    /// Like [`Authorizer::known_password`], for a login that is only in the file.
    async fn stored_password(&self, login: &PasswordLogin) -> Option<Name> {
        let user = LoginName::User(Name::clone(&login.name));
        let token =
            Box::pin(self.archive.open(user, Name::clone(&login.password.0))).await.pop()?;
        Some(self.logins.restore(CredentialId::of_password(login), token))
    }

    /// Records what a server has said about a password that the caller sent it: the secret of its
    /// token, or `None` if it is not valid. [`Authorizer::log_in`] then knows it during an outage.
    pub fn note_login(self: &Arc<Self>, login: &PasswordLogin, token: Option<&Name>) {
        self.logins.note(login, token);
        let (user, password) = (LoginName::User(Name::clone(&login.name)), &login.password.0);
        match token {
            Some(token) => _ = self.store_login(user, password.clone(), token.clone()),
            None => self.archive.on_refusal(&user, password),
        }
    }

    /// Returns the secret of the token that has signed a request. The caller must check that the
    /// time in the signed text is recent. While ACLs are disabled, every signature is accepted, and
    /// the secret is empty.
    ///
    /// The agent remembers secrets as [`Authorizer::log_in`] remembers passwords, and checks further
    /// signatures itself. Its own token needs `node:write` for its node.
    pub async fn verify_signature(
        self: &Arc<Self>,
        signed: SignedText,
        client: LoginClient,
    ) -> Result<Name, LoginError> {
        if !self.settings.enabled {
            return Ok(Name::default());
        }
        let asking = Arc::clone(self).check_signature(signed.clone(), client).boxed();
        let known = async { self.known_signature(&signed).await.map(Ok) };
        self.confirmation.or_known(asking, known).await
    }

    async fn check_signature(
        self: Arc<Self>,
        signed: SignedText,
        client: LoginClient,
    ) -> Result<Name, LoginError> {
        let agent_token = Name::clone(&self.tokens.current().for_agent().0);
        let key = LoginName::AccessKey(Name::clone(&signed.key_name));
        match self.logins.with_signature(signed.clone(), Name::clone(&agent_token), client).await {
            Ok(token) => Ok(self.store_login(key, agent_token, token)),
            Err(LoginError::Rpc(error)) if error.kind().is_unanswered() => {
                Ok(self.stored_signature(&signed).await.ok_or(error)?)
            }
            Err(error) => Err(error),
        }
    }

    /// Like [`Authorizer::known_password`], for a signature.
    async fn known_signature(&self, signed: &SignedText) -> Option<Name> {
        match self.logins.signer(signed) {
            Some(login) => Some(self.logins.restore(login.id, login.token)),
            None => self.stored_signature(signed).await,
        }
    }

    async fn stored_signature(&self, signed: &SignedText) -> Option<Name> {
        let agent_token = Name::clone(&self.tokens.current().for_agent().0);
        let key = LoginName::AccessKey(Name::clone(&signed.key_name));
        let tokens = Box::pin(self.archive.open(key, agent_token)).await;
        let token = tokens.into_iter().find(|token| tls::has_signed(token, signed))?;
        let id = CredentialId::SigningKey(Name::clone(&signed.key_name), Name::clone(&token));
        Some(self.logins.restore(id, token))
    }

    /// Returns the secret under which the agent keeps registrations and answers for a token: that of the
    /// user for a sign-in of the web UI, and otherwise the same one. It must never reach a client.
    pub async fn lasting_secret(self: &Arc<Self>, secret: &Name) -> Result<Name, RpcError> {
        let user = if self.settings.enabled { self.sign_ins.user_of(secret).await? } else { None };
        let Some(user) = user else { return Ok(Name::clone(secret)) };

        // Without servers, only the agent's own record shows that the sign-in has expired.
        self.store_unless_known(secret).await;
        if self.is_invalid(secret) { Err(RpcError::AclNotFound) } else { Ok(user) }
    }

    /// Fails if the leader says that a new service would take over a name of another one. Without
    /// its answer, the name is checked when the service is copied to the catalog.
    pub async fn check_new_service(
        &self,
        token: Name,
        namespace: Name,
        service: Name,
    ) -> Result<(), AclError> {
        if !self.contact.has_leader() {
            return Ok(());
        }
        let request = Request {
            token,
            namespace,
            ..Request::new(Op::AclRead(AclRead::MayRegister { service }))
        };
        match tokio::time::timeout(NAME_CHECK_MAX, self.backend.ask(request)).await {
            Ok(Err(error @ (RpcError::PermissionDenied(_) | RpcError::Forbidden(_)))) => {
                Err(error.into())
            }
            _ => Ok(()),
        }
    }

    /// Stores a new login in the background, and returns its token.
    fn store_login(self: &Arc<Self>, name: LoginName, passphrase: Name, token: Name) -> Name {
        if !passphrase.is_empty()
            && passphrase != token
            && self.known.with(|known| known.has_file())
            && self.archive.on_login(&name, &passphrase, &token)
        {
            let (this, token) = (Arc::clone(self), Name::clone(&token));
            self.tasks.spawn_until_stop("acl-login", async move {
                this.store_unless_known(&token).await;
                this.archive.seal(name, passphrase, token).await;
            });
        }
        token
    }

    /// Stores the permissions of a token before a request needs them.
    pub(crate) async fn store_unless_known(&self, secret: &Name) {
        if self.known.with(|known| known.has_permissions(secret)) {
            return;
        }
        match self.identity(secret, Consistency::Default).await {
            Ok(identity) if identity.is_checked() => {
                self.known.with(|known| known.put(secret, &identity, self.clock.wall_ms()));
            }
            Err(RpcError::AclNotFound) => self.on_missing(secret),
            Ok(_) | Err(_) => {}
        }
    }

    /// Follows the leader's verdict on a stored token.
    pub(crate) async fn on_verdict(&self, hash: SecretHash, verdict: TokenVerdict) {
        let (secret, now_ms) = (self.known.with(|known| known.secret(hash)), self.clock.wall_ms());
        match &verdict {
            TokenVerdict::Unchanged => self.known.with(|known| known.confirm(hash, None, now_ms)),
            TokenVerdict::Changed(new) if new.is_checked() => {
                self.known.with(|known| known.confirm(hash, Some(new), now_ms));
            }
            TokenVerdict::Gone => {
                self.known.with(|known| known.remove(hash));
                self.logins.forget(hash);
            }
            TokenVerdict::Changed(_) | TokenVerdict::Undecided => {}
        }
        if let Some(secret) = secret.filter(|_| verdict != TokenVerdict::Unchanged) {
            _ = self.ask(&secret).await;
        }
    }

    /// Records that a token does not exist, and removes its logins. This covers old passwords, as a
    /// new one changes the secret.
    fn on_missing(&self, secret: &Name) {
        if self.known.with(|known| known.put_missing(secret, self.clock.now())) {
            self.logins.forget(secret_hash(secret));
        }
    }

    /// Returns what the servers last said about a token, also before the agent's restart. It then
    /// counts as fresh for a short time.
    fn last_known(&self, secret: &Name) -> Option<TokenResolution> {
        self.stored_resolution(secret)?;
        self.known.with(|known| known.extend(secret, self.clock.now()))
    }

    /// Like [`Authorizer::last_known`], but the answer does not become fresh.
    fn stored_resolution(&self, secret: &Name) -> Option<TokenResolution> {
        self.resolution(secret).or_else(|| {
            let identity = self.known.with(|known| known.saved_identity(secret))?;
            let permissions = self.compiled(secret, identity).ok()?;
            self.homes.publish(secret, permissions.home.namespace());
            self.known.with(|known| known.restore(secret, permissions, self.clock.now()));
            self.resolution(secret)
        })
    }

    /// Like [`Authorizer::last_known`], but not for a missing token, which may be new by now.
    fn last_valid(&self, secret: &Name) -> Option<ResolvedToken> {
        let is_valid = self.known.with(|known| known.has_permissions(secret));
        Some(is_valid.then(|| self.last_known(secret))??.caller(self.clock.wall_ms()))
    }

    /// Returns what the servers last said about a token, if a request has needed that.
    fn resolution(&self, secret: &Name) -> Option<TokenResolution> {
        self.known.with(|known| Some(known.get(secret, self.clock.now())?.0))
    }

    /// Returns the time at which a token expires, in Unix milliseconds; 0 if it never does. Asks the
    /// servers only if [`Authorizer::known_expiry`] has no answer. Returns `None` if the token is
    /// invalid, or if no server responds.
    ///
    /// # Errors
    /// The servers respond, but cannot answer now.
    pub(crate) async fn expiry(self: &Arc<Self>, secret: &Name) -> Result<Option<u64>, RpcError> {
        if let Some(expires_ms) = self.known_expiry(secret) {
            return Ok(Some(expires_ms));
        }
        match self.resolve(secret).await {
            Ok(_) => Ok(self.known_expiry(secret)),
            Err(AclError::Rpc(error)) if error.kind().is_undecided() => Err(error),
            Err(_) => Ok(None),
        }
    }

    /// Like [`Authorizer::expiry`], without asking the servers.
    pub(crate) fn known_expiry(&self, secret: &Name) -> Option<u64> {
        match self.resolution(secret)? {
            TokenResolution::Valid(permissions) => Some(permissions.identity.expires_ms),
            TokenResolution::Missing => None,
        }
    }

    /// Whether a token is known to be invalid or expired. Does not ask the servers.
    pub(crate) fn is_invalid(&self, secret: &Name) -> bool {
        self.resolution(secret).is_some_and(|it| it.caller(self.clock.wall_ms()).is_err())
    }

    /// Looks up the namespace for a token's requests that name none. `dc` is the datacenter of the request,
    /// and empty for ours.
    ///
    /// If the token cannot be checked, its last known permissions decide, whatever `down_policy` then allows.
    pub async fn home(self: &Arc<Self>, secret: &Name, dc: &Name) -> HomeLookup {
        self.look_up_home(secret, dc, |home, _| Arc::clone(home)).await
    }

    /// Like [`Authorizer::home`], for a request that can wait for the end of an outage until `deadline`.
    pub async fn home_before(
        self: &Arc<Self>,
        secret: &Name,
        dc: &Name,
        deadline: Instant,
    ) -> HomeLookup {
        let lookup = self.home(secret, dc).await;
        let is_outage =
            matches!(&lookup, HomeLookup::Unavailable(cause) if cause.kind().is_unreachable());
        if !is_outage || timeout_at(deadline, self.contact.until_leader()).await.is_err() {
            return lookup;
        }
        timeout_at(deadline, self.home(secret, dc)).await.unwrap_or(lookup)
    }

    /// Like [`Authorizer::home`], for a client of an adapter that only reads configuration files. `port` is
    /// the namespace of the adapter's port; see [`TokenHome::for_files`].
    pub async fn home_for_files(self: &Arc<Self>, secret: &Name, port: &Name) -> HomeLookup {
        let choose = |home: &Arc<TokenHome>, authority: &Authority| {
            Arc::new(TokenHome::Derived(home.for_files(authority, port)))
        };
        self.look_up_home(secret, &Name::default(), choose).await
    }

    /// Decides about a read, or a registration at this agent, whose home is unavailable because of `cause`.
    ///
    /// It fails if the agent knows of other namespaces. Otherwise it goes on as if it had no home, so that a
    /// cluster without teams loses nothing in an outage.
    pub fn may_serve_without_home(&self, cause: &RpcError) -> bool {
        let kind = cause.kind();
        let is_outage = kind.is_unreachable() || kind == FailureKind::RemoteUnreachable;
        is_outage && !self.namespaces.are_known()
    }

    /// `choose` gets the home that a token's rules name, and its permissions in `default`.
    async fn look_up_home(
        self: &Arc<Self>,
        secret: &Name,
        dc: &Name,
        choose: impl Fn(&Arc<TokenHome>, &Authority) -> Arc<TokenHome>,
    ) -> HomeLookup {
        let of_caller =
            |caller: &Caller| Some(HomeLookup::Known(choose(caller.home()?, caller.authority())));
        let without_rules =
            || HomeLookup::Known(choose(&Arc::new(TokenHome::NONE), &Authority::new([], false)));

        let resolved = match self.resolution(secret) {
            // The token may have been created since.
            Some(TokenResolution::Missing) if self.contact.has_leader() => {
                Box::pin(self.ask(secret)).await
            }
            _ => self.resolve(secret).await,
        };
        let cause = match resolved {
            Ok(caller) => match of_caller(&caller) {
                Some(known) => return known,
                None if caller.lacks_primary() => RpcError::remote_outage(),
                None => RpcError::NoServers,
            },
            Err(AclError::Rpc(error)) if error.is_denied() => return HomeLookup::InvalidToken,
            // The servers have no access control yet.
            Err(AclError::Rpc(error)) if error.kind() == FailureKind::Refused => {
                return without_rules();
            }
            Err(AclError::Rpc(error)) => error,
            Err(error) => {
                let cause = RpcError::Rejected(Rejection::Other(error.to_string()));
                return HomeLookup::Unavailable(cause);
            }
        };

        let lacks_primary = cause.kind() == FailureKind::RemoteUnreachable;
        match self.stored_caller(secret) {
            Some(Ok(caller)) => of_caller(&caller).unwrap_or(HomeLookup::Unavailable(cause)),
            Some(Err(_)) => HomeLookup::InvalidToken,
            None if lacks_primary && Box::pin(self.has_only_default(secret, dc)).await => {
                without_rules()
            }
            None => HomeLookup::Unavailable(cause),
        }
    }

    /// Whether the leader says now that `default` is its only namespace. An earlier answer is not enough
    /// for a write.
    async fn has_only_default(&self, secret: &Name, dc: &Name) -> bool {
        let request =
            Request { dc: Name::clone(dc), hold_ms: HOLD_MS, ..OtherNamespaces::request(secret) };
        let Ok(reply) = self.backend.ask(request).await else { return false };
        let Some(exist) = self.namespaces.exist_in(&reply, secret) else { return false };

        if dc.is_empty() {
            self.namespaces.set(exist);
        }
        !exist
    }

    fn stored_caller(&self, secret: &Name) -> Option<ResolvedToken> {
        Some(self.stored_resolution(secret)?.caller(self.clock.wall_ms()))
    }

    /// Whether a fresh answer of the servers says that a token belongs in `default`, so that a request need
    /// not wait for [`Authorizer::home`]. Does not allocate.
    pub fn stays_in_default(&self, secret: &Name) -> bool {
        match self.known.with(|known| known.get(secret, self.clock.now())) {
            Some((TokenResolution::Valid(it), true)) => *it.home == TokenHome::NONE,
            _ => false,
        }
    }

    /// Returns the namespace that a token has chosen last, without asking the servers. It may be outdated.
    pub fn last_home(&self, secret: &Name) -> Option<Name> {
        self.resolution(secret)?.caller(self.clock.wall_ms()).ok()?.home()?.chosen().cloned()
    }

    /// Follows a token for which [`Authorizer::home`] has just returned `namespace`. One task checks the token
    /// regularly while any read follows it. Every other answer of the servers about it counts too.
    pub fn watch_home(self: &Arc<Self>, secret: &Name, namespace: &Name) -> HomeWatch {
        let (watch, is_new) = self.homes.subscribe(secret, namespace);
        if is_new {
            let recheck = Arc::clone(self).recheck_while_watched(Name::clone(secret));
            self.tasks.spawn_until_stop("acl-homes", recheck);
        }
        watch
    }

    async fn recheck_while_watched(self: Arc<Self>, secret: Name) {
        loop {
            tokio::time::sleep(self.recheck_interval).await;
            if self.homes.remove_if_unused(&secret) {
                return;
            }
            _ = self.ask(&secret).await;
        }
    }

    /// Resolves a token without waiting, if that is possible.
    fn at_once(self: &Arc<Self>, secret: &Name) -> Option<ResolvedToken> {
        if !self.settings.enabled {
            return Some(Ok(Arc::clone(&self.unlimited)));
        }
        if matches!(&**secret, "allow" | "deny" | "manage") {
            // Old releases of Consul had built-in tokens with these names.
            return Some(Err(AclError::Internal("Cannot resolve root ACL".to_owned())));
        }
        if &**secret == UNKNOWN_SECRET {
            return Some(Err(RpcError::AclNotFound.into()));
        }
        if self.tokens.is_recovery(secret) {
            return Some(Ok(Arc::clone(&self.recovery)));
        }
        if self.server {
            return None;
        }
        let (state, fresh) = self.known.with(|known| known.get(secret, self.clock.now()))?;
        if !fresh {
            if self.settings.down_policy != DownPolicy::AsyncCache {
                return None;
            }
            // Let the entry count as fresh for a short time, so that other callers do not also
            // start a task that refreshes it.
            self.known.with(|known| known.extend(secret, self.clock.now()));
            if let Some(request) = self.request(secret) {
                self.tasks.spawn_until_stop("acl-refresh", request.map(drop));
            }
        }
        Some(state.caller(self.clock.wall_ms()))
    }

    /// Returns the running request about this token, or starts one. Returns `None` if too many are
    /// running.
    fn request(self: &Arc<Self>, secret: &Name) -> Option<SharedRequest<ResolvedToken>> {
        self.requests.join(Name::clone(secret), || {
            let (this, own) = (Arc::clone(self), Name::clone(secret));
            Box::pin(async move { this.ask(&own).await })
        })
    }

    /// Asks the servers about a token, and records their answer.
    async fn ask(&self, secret: &Name) -> ResolvedToken {
        let mut answer = match self.contact.is_unreachable() {
            true => Err(RpcError::NoServers),
            false => self.identity(secret, Consistency::Stale).await,
        };
        if !self.server && matches!(answer, Err(RpcError::AclNotFound)) {
            // Ask the leader, because the token may be so new that this server does not have it
            // yet.
            answer = match self.identity(secret, Consistency::Default).await {
                // The leader cannot say now whether there is such a token. Forget what is known
                // about it, because it may have been deleted.
                Err(error) if error.kind().is_undecided() => {
                    self.known.with(|known| known.doubt(secret));
                    return Err(error.into());
                }
                Err(error) if error.kind().is_unreachable() => Err(RpcError::AclNotFound),
                answer => answer,
            };
        }
        match answer {
            Ok(identity) if !identity.is_checked() => self.without_primary(secret, &identity),
            Ok(identity) => {
                let permissions = self.compiled(secret, identity)?;
                // This comes first, so that a read in the new namespace never sees the old one as a move.
                self.homes.publish(secret, permissions.home.namespace());
                let (now, now_ms) = (self.clock.now(), self.clock.wall_ms());
                self.known.with(|known| {
                    known.put_compiled(secret, Arc::clone(&permissions), (now, now_ms))
                });
                TokenResolution::Valid(permissions).caller(now_ms)
            }
            Err(RpcError::AclNotFound) => {
                self.on_missing(secret);
                Err(RpcError::AclNotFound.into())
            }
            Err(error) if !self.server && error.kind().is_undecided() => {
                self.while_undecided(secret, error)
            }
            Err(error) if !self.server && error.kind().is_unreachable() => {
                self.without_servers(secret)
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn identity(
        &self,
        secret: &Name,
        consistency: Consistency,
    ) -> Result<AclIdentity, RpcError> {
        let request = Request {
            token: Name::clone(secret),
            consistency,
            hold_ms: HOLD_MS,
            ..Request::new(Op::AclRead(AclRead::Identity))
        };
        self.contact.unless_unreachable(Box::pin(self.identities.ask(request))).await
    }

    /// Compiles the policies of a token. If they have not changed, reuses the earlier result.
    fn compiled(
        &self,
        secret: &Name,
        identity: AclIdentity,
    ) -> Result<Arc<TokenPermissions>, AclError> {
        if let Some(TokenResolution::Valid(before)) = self.resolution(secret)
            && before.identity == identity
        {
            return Ok(before);
        }
        let permissions =
            TokenPermissions::compile(identity, &self.known.with(|known| known.rules()))?;
        self.writers.on_new_permissions(secret);
        let caller = &permissions.caller;
        let home = Name::from(permissions.home.namespace());
        if caller.authority().in_namespace(&home).allows_some(Resource::Service, Access::Write) {
            self.writers.note(secret, &home);
        }
        Ok(permissions)
    }

    /// Decides about a token after an error that says that the servers cannot answer now. A token
    /// that was valid before remains valid, so that services can renew their TTL checks. For other
    /// tokens, returns the error, so that the client tries again. The default policy, which applies
    /// in an outage, must not apply here, because any client can cause this error.
    fn while_undecided(&self, secret: &Name, error: RpcError) -> ResolvedToken {
        self.extended(secret).unwrap_or_else(|| Err(error.into()))
    }

    /// Decides about a token about which a server could not ask the primary datacenter. `granted` is what
    /// that server's `down_policy` allows. It says nothing about the token, so it is never stored.
    fn without_primary(&self, secret: &Name, granted: &AclIdentity) -> ResolvedToken {
        // A server has just looked into its own cache, which is more recent.
        let known = if self.server { None } else { self.extended(secret) };
        known.unwrap_or_else(|| Caller::new(granted).map(Arc::new))
    }

    /// Returns the last known answer about a token, if `down_policy` says to use it.
    fn extended(&self, secret: &Name) -> Option<ResolvedToken> {
        match self.settings.down_policy {
            DownPolicy::Allow | DownPolicy::Deny => None,
            DownPolicy::ExtendCache | DownPolicy::AsyncCache => {
                Some(self.last_known(secret)?.caller(self.clock.wall_ms()))
            }
        }
    }

    /// Decides about a token while no server responds.
    fn without_servers(&self, secret: &Name) -> ResolvedToken {
        let allows = match self.settings.down_policy {
            DownPolicy::Allow => true,
            DownPolicy::Deny => false,
            DownPolicy::ExtendCache | DownPolicy::AsyncCache => self.settings.default_allow,
        };
        self.extended(secret).unwrap_or_else(|| Ok(Arc::new(Caller::unchecked(allows))))
    }
}
