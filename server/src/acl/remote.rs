//! Tokens that only the primary datacenter knows.
//!
//! A secondary datacenter without replicated tokens asks the primary one what a token may do, and
//! remembers the response for a while (`token_ttl`). If the primary datacenter cannot be reached,
//! `down_policy` decides.
//!
//! A datacenter with replicated tokens asks only about those that it lacks. They may be new, or may have returned
//! with a restore. So it also asks for their versions, and refuses those whose end it has seen.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt as _;
use model::acl::{
    AclIdentity, AclRead, AclReply, DownPolicy, ExpandedToken, ParsedPolicyCache, RecheckRequest,
    TokenFingerprint, TokenVerdict, UNCHECKED_ACCESSOR, secret_hash,
};
use model::primary::{PrimaryOp, PrimaryReply};
use model::row::{ObjectGroupV1, ObjectVersionV1};
use model::rpc::{Body, Consistency, Op, Request, RpcError};
use model::{AclId, Name};
use rt::{BoundedCache, Clock, MemoryGauge, MemoryShare, SharedRequest, SharedRequests, Tasks};
use tokio::time::Instant;

use super::resolver::TOKEN_BYTES;
use super::{AclSubject, clear_foreign_rules};
use crate::config::Config;
use crate::consensus::Consensus;
use crate::datacenters::Datacenters;
use crate::primary::DatacenterRole;

/// Maximum time for which an unknown secret is remembered. It is short, because the secret may
/// belong to a token that was just created.
const UNKNOWN_TTL_MAX: Duration = Duration::from_secs(5);
/// Maximum number of requests to the primary datacenter at once.
const REQUESTS_MAX: usize = 256;
/// Maximum time for which the primary datacenter may look for its leader. The client's request
/// waits in the meantime.
const HOLD: Duration = Duration::from_secs(2);
/// Time for which an outdated response is used without asking again, after the primary datacenter
/// could not be reached.
const OUTAGE_PAUSE: Duration = Duration::from_secs(5);

/// SHA-256 of a secret. It has a fixed size, so that nobody can fill the memory with long invented
/// secrets.
type SecretHash = [u8; 32];

/// The permissions of tokens that only the primary datacenter has.
pub(crate) struct RemoteTokens(Arc<Inner>);

/// Everything that [`RemoteTokens`] depends on.
pub(crate) struct RemoteParts {
    pub(crate) config: Arc<Config>,
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) datacenters: Arc<dyn Datacenters>,
    pub(crate) clock: Clock,
    pub(crate) tasks: Tasks,
}

/// What the primary datacenter has said about a token.
#[derive(Clone)]
struct RemoteToken {
    subject: AclSubject,
    /// Its accessor id and its version, if this datacenter has copied tokens with their versions.
    version: Option<(AclId, ObjectVersionV1)>,
}

struct Inner {
    config: Arc<Config>,
    consensus: Arc<dyn Consensus>,
    datacenters: Arc<dyn Datacenters>,
    clock: Clock,
    /// Runs the requests for which no client waits.
    tasks: Tasks,
    memory: Mutex<ResponseCache>,
    /// The policies of the tokens in `memory`.
    rules: ParsedPolicyCache,
    requests: SharedRequests<SecretHash, Result<RemoteToken, RpcError>>,
}

impl RemoteTokens {
    pub(crate) fn new(parts: RemoteParts) -> Self {
        let RemoteParts { config, consensus, datacenters, clock, tasks } = parts;
        Self(Arc::new(Inner {
            config,
            consensus,
            datacenters,
            clock,
            tasks,
            memory: Mutex::default(),
            rules: ParsedPolicyCache::measured(
                MemoryShare::POLICIES.bytes(),
                MemoryGauge::setter("policies"),
            ),
            requests: SharedRequests::new(REQUESTS_MAX),
        }))
    }

    /// Returns the remembered response for a token. `None` if the primary datacenter must be asked
    /// first.
    pub(crate) fn known(&self, secret: &str, now: Instant) -> Option<Result<AclSubject, RpcError>> {
        let key = secret_hash(secret);
        let fresh = rt::lock(&self.0.memory).fresh(&key, now);
        let found = match fresh {
            Some(found) => found,
            None if self.0.config.acl.down_policy == DownPolicy::AsyncCache => {
                let outdated = rt::lock(&self.0.memory).extend(&key, now + OUTAGE_PAUSE)?;
                if let Some(request) = self.join_request(secret) {
                    self.0.tasks.spawn_until_stop("acl-refresh", request.map(drop));
                }
                Ok(outdated)
            }
            None => return None,
        };
        Some(found.and_then(|token| self.0.still_valid(token)))
    }

    /// Asks the primary datacenter about a token. Concurrent callers share one request.
    pub(crate) async fn fetch(&self, secret: &str) -> Result<AclSubject, RpcError> {
        let answer = match self.join_request(secret) {
            Some(request) => request.await,
            None => Err(RpcError::Busy),
        };
        let found = match answer {
            Err(error) if !error.is_denied() => self.0.without_answer(&secret_hash(secret), error),
            answer => answer,
        };
        found.and_then(|token| self.0.still_valid(token))
    }

    /// Uses a copy of a token for a while, because the primary datacenter cannot be reached.
    pub(super) fn substitute(&self, secret: &str, subject: AclSubject) {
        let until = self.0.clock.now() + OUTAGE_PAUSE;
        let token = RemoteToken { subject, version: None };
        rt::lock(&self.0.memory).put(secret_hash(secret), token, until);
    }

    /// Asks the primary datacenter which of these tokens it does not have, and forgets them.
    /// Returns `None` if it does not answer in time.
    pub(super) async fn gone(&self, tokens: Vec<TokenFingerprint>) -> Option<BTreeSet<SecretHash>> {
        let primary = self.0.primary()?;
        let known = RecheckRequest { tokens: tokens.clone(), ..RecheckRequest::default() };
        let op = Op::AclRead(AclRead::Recheck(known.into()));
        let request = Request { hold_ms: rt::millis(HOLD), ..Request::new(op) };
        let answer = tokio::time::timeout(HOLD, self.0.datacenters.ask(&primary, request)).await;
        let Body::Acl(reply) = answer.ok()?.ok()?.body else { return None };
        let AclReply::Recheck(reply) = *reply else { return None };
        let gone = tokens.iter().zip(reply.tokens).filter(|(_, it)| *it == TokenVerdict::Gone);
        let gone: BTreeSet<_> = gone.map(|(token, _)| token.secret_hash).collect();
        for hash in &gone {
            rt::lock(&self.0.memory).tokens.remove(hash);
        }
        Some(gone)
    }

    /// Returns the running request about a token, or starts one. `None` if too many are running.
    fn join_request(&self, secret: &str) -> Option<SharedRequest<Result<RemoteToken, RpcError>>> {
        self.0.requests.join(secret_hash(secret), || {
            let (inner, secret) = (Arc::clone(&self.0), Name::from(secret));
            Box::pin(async move { inner.ask(secret).await })
        })
    }
}

impl Inner {
    fn primary(&self) -> Option<Name> {
        DatacenterRole::new(&self.config, self.consensus.state().global()).source()
    }

    /// Applies `down_policy` to a token about which the primary datacenter has not decided.
    fn without_answer(&self, key: &SecretHash, error: RpcError) -> Result<RemoteToken, RpcError> {
        tracing::debug!(%error,
            "cannot ask the primary datacenter about a token; applying acl.down_policy");
        let acl = &self.config.acl;
        let state = self.consensus.state();
        let has_copies = DatacenterRole::new(&self.config, state.global()).replicates_tokens();
        // A former primary datacenter would otherwise turn to its copy of a token that it knows to be revoked.
        if has_copies && let Some(refusal) = rt::lock(&self.memory).unknown.get(key) {
            return Err(refusal.value.clone());
        }

        let default_allow = match acl.down_policy {
            DownPolicy::Allow => true,
            DownPolicy::Deny => false,
            DownPolicy::ExtendCache | DownPolicy::AsyncCache => {
                let mut memory = rt::lock(&self.memory);
                if let Some(known) = memory.extend(key, self.clock.now() + OUTAGE_PAUSE) {
                    return Ok(known);
                }
                if let Some(refusal) = memory.unknown.get(key) {
                    return Err(refusal.value.clone());
                }
                acl.default_allow
            }
        };
        // Only an outage gives permissions to an unchecked token, because any client can make the
        // primary datacenter busy. And if tokens are replicated, a missing one is hardly valid.
        let is_primary_down = error.kind().is_temporary() && !error.kind().is_undecided();
        if !is_primary_down || has_copies {
            return Err(error);
        }
        let identity = AclIdentity {
            accessor: UNCHECKED_ACCESSOR,
            policies: Vec::new(),
            default_allow,
            expires_ms: 0,
            local: false,
        };
        let subject = AclSubject::new(identity, &self.rules, acl.key_list_policy)?;
        Ok(RemoteToken { subject, version: None })
    }

    async fn ask(&self, secret: Name) -> Result<RemoteToken, RpcError> {
        let key = secret_hash(&secret);
        let asking = async {
            let subject = self.request(Name::clone(&secret)).await?;
            Ok(RemoteToken { subject, version: self.version(secret).await? })
        };
        let answer: Result<_, RpcError> = asking.await;
        let ttl = self.config.acl.token_ttl;
        let now = self.clock.now();
        let mut memory = rt::lock(&self.memory);
        match &answer {
            Ok(token) => {
                memory.free_memory(&self.rules);
                memory.put(key, token.clone(), now + ttl);
            }
            Err(error) if error.is_denied() => {
                memory.put_unknown(key, error.clone(), now + ttl.min(UNKNOWN_TTL_MAX));
            }
            Err(_) => {}
        }
        answer
    }

    /// Asks for the version of a token that this datacenter would have copied, if it were not new.
    async fn version(&self, token: Name) -> Result<Option<(AclId, ObjectVersionV1)>, RpcError> {
        let tables = self.consensus.state().acl();
        let has_versions = tables.global().row().is_some_and(|row| {
            row.choice.is_some() || row.group(ObjectGroupV1::Tokens).copied.is_some()
        });
        let role = DatacenterRole::new(&self.config, tables.global());
        let is_missing =
            has_versions && role.replicates_tokens() && tables.acting_token(&token).is_none();
        let Some(primary) = role.source().filter(|_| is_missing) else { return Ok(None) };

        let op = PrimaryOp::OwnToken.into();
        let request = Request { token, hold_ms: rt::millis(HOLD), ..Request::new(op) };
        match self.datacenters.ask(&primary, request).await?.body.try_into()? {
            PrimaryReply::Token(accessor, version) => Ok(Some((accessor, version))),
            _ => Err(RpcError::unexpected_reply()),
        }
    }

    async fn request(&self, token: Name) -> Result<AclSubject, RpcError> {
        let primary = self.primary().ok_or(RpcError::NotReady)?;
        // Do not use `AclRead::Identity`: its response only has the policies that are valid in the
        // primary datacenter.
        let op = Op::AclRead(AclRead::OwnToken { expanded: true });
        let is_known = rt::lock(&self.memory).tokens.get(&secret_hash(&token)).is_some();
        let mut request = Request { token, hold_ms: rt::millis(HOLD), ..Request::new(op) };
        let mut answer = self.datacenters.ask(&primary, request.clone()).await;
        // The error to return if the server that answers has no such token.
        let mut missing = RpcError::AclNotFound;
        if let Err(error @ (RpcError::NoLeader | RpcError::NotReady)) = answer {
            if error == RpcError::NotReady && !is_known {
                // The token may be so new that only the leader has it.
                missing = error;
            }
            request.consistency = Consistency::Stale;
            answer = self.datacenters.ask(&primary, request).await;
        }
        match answer?.body.try_into()? {
            AclReply::ExpandedToken(found) => self.subject(*found),
            // The list is empty, because the server that answered has no such token.
            AclReply::Tokens(..) => Err(missing),
            _ => Err(RpcError::unexpected_reply()),
        }
    }

    /// Returns what a token of the primary datacenter may do in this datacenter.
    fn subject(&self, found: ExpandedToken) -> Result<AclSubject, RpcError> {
        let ExpandedToken { token, mut policies, .. } = found;
        if token.local {
            return Err(RpcError::AclNotFound);
        }
        clear_foreign_rules(&mut policies, &self.config.datacenter);
        let identity = AclIdentity {
            accessor: token.accessor,
            policies,
            default_allow: self.config.acl.default_allow,
            expires_ms: token.expires_ms,
            local: false,
        };
        AclSubject::new(identity, &self.rules, self.config.acl.key_list_policy)
    }

    fn still_valid(&self, token: RemoteToken) -> Result<AclSubject, RpcError> {
        let is_revoked =
            |(accessor, version)| self.consensus.state().global().has_outlived(accessor, version);
        match token.version.is_some_and(is_revoked)
            || token.subject.has_expired(|| self.clock.wall_ms())
        {
            true => Err(RpcError::AclNotFound),
            false => Ok(token.subject),
        }
    }
}

/// The last responses. Does no I/O.
struct ResponseCache {
    /// Also contains outdated entries, which are used during outages.
    tokens: BoundedCache<SecretHash, RememberedResponse<RemoteToken>>,
    /// A cache of its own, so that guesses cannot displace tokens.
    unknown: BoundedCache<SecretHash, RememberedResponse<RpcError>>,
}

struct RememberedResponse<T> {
    value: T,
    /// Time from which the primary datacenter must be asked again.
    until: Instant,
}

impl Default for ResponseCache {
    fn default() -> Self {
        Self {
            tokens: BoundedCache::new("remote_tokens", MemoryShare(4)),
            unknown: BoundedCache::new("unknown_tokens", MemoryShare(2)),
        }
    }
}

impl ResponseCache {
    fn fresh(&mut self, key: &SecretHash, now: Instant) -> Option<Result<RemoteToken, RpcError>> {
        if let Some(found) = self.tokens.get(key).filter(|entry| entry.until > now) {
            return Some(Ok(found.value.clone()));
        }
        let unknown = self.unknown.get(key).filter(|entry| entry.until > now);
        unknown.map(|entry| Err(entry.value.clone()))
    }

    /// Returns the last response about a token, even if it is outdated, and marks it as valid until
    /// the given time.
    fn extend(&mut self, key: &SecretHash, until: Instant) -> Option<RemoteToken> {
        let entry = self.tokens.get(key)?;
        entry.until = entry.until.max(until);
        Some(entry.value.clone())
    }

    /// Removes the least recently used tokens while their policies need too much memory.
    fn free_memory(&mut self, rules: &ParsedPolicyCache) {
        while rules.is_full() && self.tokens.evict() {}
    }

    fn put(&mut self, key: SecretHash, value: RemoteToken, until: Instant) {
        self.unknown.remove(&key);
        self.tokens.put(key, RememberedResponse { value, until }, TOKEN_BYTES);
    }

    fn put_unknown(&mut self, key: SecretHash, value: RpcError, until: Instant) {
        self.tokens.remove(&key);
        self.unknown.put(key, RememberedResponse { value, until }, TOKEN_BYTES);
    }
}

#[cfg(test)]
mod tests;
