//! Turns the passwords and signatures of clients into tokens. The servers check them, and the agent
//! remembers those that were accepted.
//!
//! The agent also limits wrong attempts. Otherwise its cache would confirm guesses faster than the
//! servers allow. The limit is only for passwords that people choose. The secret of a token cannot be
//! guessed, and many programs share an address and a name, so it is never refused for their failures.
//! For the same reason, a wrong password counts only once, however often it is repeated.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::acl::{AclRead, AclReply, DownPolicy, PasswordLogin, SignedText};
use model::backend::{Backend, BoxFuture};
use model::rpc::{ClientProtocol, Consistency, ErrorCause, Op, Request, RpcError};
use model::{AclId, Name};
use rt::{AttemptLimit, Clock, SharedRequests};
use tokio::time::Instant;

use super::failed_credentials::FailedCredentials;
use super::login_cache::{AcceptedLogin, CredentialId, LoginCache, digest};
use super::{LoginError, SecretHash};
use crate::contact::Contact;
use crate::settings::{AclSettings, ClusterSettings};

/// How long a login may wait for a server, in milliseconds.
const HOLD_MS: u64 = 5_000;
/// Time for which remembered credentials count as confirmed after no server could check them.
const RETRY: Duration = Duration::from_secs(5);
/// Maximum number of different credentials that servers check at once for this agent.
const REQUESTS_MAX: usize = 1_024;
/// Number of wrong attempts that one address can make at once with one name.
const FAILURES_MAX: u32 = 20;
/// Time after which one more wrong attempt is possible.
const FAILURE_INTERVAL: Duration = Duration::from_secs(1);

/// The client that presents credentials, for the audit log and the limit of wrong attempts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LoginClient {
    /// Address of the client; `None` on a Unix socket.
    pub address: Option<IpAddr>,
    /// Protocol in which the client has asked.
    pub protocol: ClientProtocol,
}

/// The address of a client, and the name that it presents.
type AttemptKey = (Option<IpAddr>, Name);

pub(super) struct Logins {
    settings: AclSettings,
    node: Name,
    backend: Arc<dyn Backend>,
    contact: Contact,
    clock: Clock,
    cache: Mutex<LoginCache>,
    attempts: Mutex<AttemptLimit<AttemptKey>>,
    /// The passwords that `attempts` has counted, each with its name and the address of its client.
    counted: FailedCredentials,
    /// Running requests. Clients with the same credentials share one.
    requests: SharedRequests<CredentialId, Result<Name, LoginError>>,
}

impl Logins {
    pub(super) fn new(
        config: &ClusterSettings,
        backend: Arc<dyn Backend>,
        contact: Contact,
        clock: Clock,
    ) -> Self {
        Self {
            settings: config.acl,
            node: config.node_name.as_str().into(),
            backend,
            contact,
            clock,
            cache: Mutex::default(),
            attempts: Mutex::new(AttemptLimit::new(FAILURE_INTERVAL, FAILURES_MAX)),
            counted: FailedCredentials::new("failed_logins"),
            requests: SharedRequests::new(REQUESTS_MAX),
        }
    }

    pub(super) async fn with_password(
        self: &Arc<Self>,
        login: PasswordLogin,
        client: LoginClient,
    ) -> Result<Name, LoginError> {
        if login.password.0.is_empty() || !login.is_within_limits() {
            return Err(LoginError::Refused);
        }
        let (id, name) = (CredentialId::of_password(&login), Name::clone(&login.name));
        let mut known = rt::lock(&self.cache).get(&id);
        let secret = Name::clone(&login.password.0);
        let mut attempt = Some((client.address, name));
        let now = self.clock.now();
        if attempt.take_if(|attempt| !rt::lock(&self.attempts).allows(attempt, now)).is_some() {
            // A user's password can look like a secret. Then the limit of the servers applies.
            known = known.filter(|known| known.token == secret);
            if known.is_none() && secret.parse::<AclId>().is_err() {
                return Err(RpcError::passwords_limited().into());
            }
        }

        // The servers are still asked about a repeated password, because it may be right by now.
        let guess = (client.address, id.clone());
        let attempt = attempt.filter(|_| !self.counted.contains(&guess));
        let read = AclRead::Login { login: Box::new(login), accepts_secret: true };
        let checked = self.check(attempt.clone(), id.clone(), known, request(read, client)).await;
        let token = match checked {
            // Without servers, a secret gets what it would get as the token of a request.
            Err(LoginError::Rpc(error))
                if error.kind().is_unanswered() && secret.parse::<AclId>().is_ok() =>
            {
                self.forgive(attempt.as_ref());
                return Ok(secret);
            }
            Err(error) if attempt.is_some() => {
                self.counted.insert(&guess);
                return Err(error);
            }
            checked => checked?,
        };
        Ok(self.remember(id, token))
    }

    pub(super) async fn with_signature(
        self: &Arc<Self>,
        signed: SignedText,
        agent_token: Name,
        client: LoginClient,
    ) -> Result<Name, LoginError> {
        if !signed.is_within_limits() {
            return Err(LoginError::Refused);
        }
        let name = Name::clone(&signed.key_name);
        let known = self.signer(&signed);
        // The token of a signature may be unknown yet. Then only equal requests can be shared.
        let shared = known.as_ref().map_or_else(
            || {
                CredentialId::Digest(digest(&[
                    name.as_bytes(),
                    &signed.text[..],
                    &signed.signature[..],
                ]))
            },
            |known| known.id.clone(),
        );
        let read = AclRead::SigningToken { node: Name::clone(&self.node), signed: signed.into() };
        let request = Request { token: agent_token, ..request(read, client) };
        let token = self.check(None, shared, known, request).await?;
        Ok(self.remember(CredentialId::SigningKey(name, Name::clone(token.secret())), token))
    }

    /// Decides about credentials with what is `known` about them, or else with `request`. Callers
    /// with the same `shared` send one request together. A failure counts against `attempt`.
    async fn check(
        self: &Arc<Self>,
        attempt: Option<AttemptKey>,
        shared: CredentialId,
        known: Option<AcceptedLogin>,
        request: Request,
    ) -> Result<CheckedToken, LoginError> {
        let now = self.clock.now();
        if let Some(known) = known.as_ref().filter(|known| now < known.fresh_until) {
            return Ok(CheckedToken::Cached(Name::clone(&known.token)));
        }

        self.check_with_servers(attempt, shared, known, request, now).await
    }

    /// The slow path of [`Self::check`]. The future is boxed, so that it is not compiled again in
    /// each adapter.
    fn check_with_servers<'a>(
        self: &'a Arc<Self>,
        attempt: Option<AttemptKey>,
        shared: CredentialId,
        known: Option<AcceptedLogin>,
        request: Request,
        now: Instant,
    ) -> BoxFuture<'a, Result<CheckedToken, LoginError>> {
        Box::pin(async move {
            let guess = attempt.filter(|_| known.is_none());
            let running = self.requests.join(shared, || {
                if let Some(guess) = &guess {
                    rt::lock(&self.attempts).begin(guess, now);
                }
                let this = Arc::clone(self);
                Box::pin(async move {
                    let token = this.ask(request).await?;
                    this.forgive(guess.as_ref());
                    Ok(token)
                })
            });

            let extends = self.settings.down_policy != DownPolicy::Deny;
            match (running.ok_or(RpcError::Busy)?.await, known) {
                (Ok(token), _) => Ok(CheckedToken::Confirmed(token, self.settings.token_ttl)),
                (Err(LoginError::Rpc(error)), Some(known))
                    if extends && error.kind().is_temporary() =>
                {
                    Ok(CheckedToken::Confirmed(known.token, RETRY))
                }
                (Err(LoginError::Refused), Some(known)) => {
                    rt::lock(&self.cache).remove(&known.id);
                    Err(LoginError::Refused)
                }
                (Err(error), _) => Err(error),
            }
        })
    }

    fn forgive(&self, attempt: Option<&AttemptKey>) {
        if let Some(attempt) = attempt {
            rt::lock(&self.attempts).succeed(attempt, self.clock.now());
        }
    }

    fn remember(&self, id: CredentialId, checked: CheckedToken) -> Name {
        match checked {
            CheckedToken::Cached(token) => token,
            CheckedToken::Confirmed(token, time) => {
                let fresh_until = self.clock.now() + time;
                let login = AcceptedLogin { id, token: Name::clone(&token), fresh_until };
                rt::lock(&self.cache).put(login);
                token
            }
        }
    }

    /// Returns the token of credentials that the servers have accepted, however long ago.
    pub(super) fn accepted(&self, id: &CredentialId) -> Option<Name> {
        Some(rt::lock(&self.cache).get(id)?.token)
    }

    /// Returns the accepted key that has signed a text.
    pub(super) fn signer(&self, signed: &SignedText) -> Option<AcceptedLogin> {
        let keys = rt::lock(&self.cache).signing_keys(&signed.key_name);
        keys.into_iter().find(|key| tls::has_signed(&key.token, signed))
    }

    /// Accepts credentials for a short time, because the servers have done so before and do not
    /// answer now.
    pub(super) fn restore(&self, id: CredentialId, token: Name) -> Name {
        self.remember(id, CheckedToken::Confirmed(token, RETRY))
    }

    /// Remembers the token that a server has just given for a password, or forgets the password.
    pub(super) fn note(&self, login: &PasswordLogin, token: Option<&Name>) {
        let id = CredentialId::of_password(login);
        match token.cloned() {
            Some(token) => {
                self.remember(id, CheckedToken::Confirmed(token, self.settings.token_ttl));
            }
            None => rt::lock(&self.cache).remove(&id),
        }
    }

    /// Forgets the credentials that yield the secret with this hash.
    pub(super) fn forget(&self, hash: SecretHash) {
        rt::lock(&self.cache).remove_token(hash);
    }

    async fn ask(&self, request: Request) -> Result<Name, LoginError> {
        if self.contact.is_unreachable() {
            return Err(RpcError::NoServers.into());
        }
        let answer = self.contact.unless_unreachable(self.backend.ask(request)).await;
        let body = match answer {
            Err(error) if error.classify() == ErrorCause::LoginRefused => {
                return Err(LoginError::Refused);
            }
            answer => answer.map_err(RpcError::for_login)?.body,
        };
        if let AclReply::Tokens(tokens, _) = body.try_into()?
            && let Some(token) = tokens.first()
        {
            return Ok(Name::clone(&token.secret.0));
        }
        Err(RpcError::unexpected_reply().into())
    }
}

/// The secret of the token for valid credentials.
enum CheckedToken {
    /// The cache has the credentials already.
    Cached(Name),
    /// The credentials need no further check for this time.
    Confirmed(Name, Duration),
}

impl CheckedToken {
    fn secret(&self) -> &Name {
        let (Self::Cached(secret) | Self::Confirmed(secret, _)) = self;
        secret
    }
}

/// Any server can check credentials, also without a leader. It first catches up if it has one.
fn request(read: AclRead, client: LoginClient) -> Request {
    Request {
        consistency: Consistency::Stale,
        hold_ms: HOLD_MS,
        client: client.address,
        protocol: client.protocol,
        ..Request::new(Op::AclRead(read))
    }
}
