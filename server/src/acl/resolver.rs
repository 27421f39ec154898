//! Finds the token of a request and caches its permissions.

use std::sync::{Arc, LazyLock, Mutex};

use metrics::Histogram;
use model::acl::{
    ANONYMOUS_ACCESSOR, ANONYMOUS_SECRET, AclIdentity, ParsedPolicyCache, secret_hash,
};
use model::etcd_auth::EtcdCaller;
use model::row::AclTokenV1;
use model::rpc::RpcError;
use model::traffic::remote::AclDomain;
use model::{AclId, LogIndex, Name};
use rt::{BoundedCache, Clock, MemoryGauge, MemoryShare, Tasks};
use state::AclTables;

use super::expansion::TokenExpansion;
use super::read::is_expired;
use super::remote::{RemoteParts, RemoteTokens};
use super::{AclSubject, clear_foreign_rules, rejected};
use crate::config::Config;
use crate::consensus::Consensus;
use crate::datacenters::Datacenters;
use crate::primary::DatacenterRole;

/// Estimated memory of a cached token in bytes. [`ParsedPolicyCache`] counts that of its policies.
pub(super) const TOKEN_BYTES: usize = 400;
/// Names of built-in tokens in old releases of Consul. They are not accepted as secrets.
const ROOT_SECRETS: [&str; 3] = ["allow", "deny", "manage"];
/// Consul's reason for an unknown token if nobody has created the cluster's first token yet.
const NOT_BOOTSTRAPPED: &str = "ACL system must be bootstrapped before making any requests that \
                                require authorization";

/// Maximum number of characters of a token's description that stand for its user.
const USER_CHARS_MAX: usize = 128;

/// The sender of a request, for the audit log and the history of releases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TokenHolder {
    pub(crate) accessor: AclId,
    /// The name of the token's user, or else the beginning of its description. Empty if it has
    /// neither, or if only the primary datacenter has the token.
    pub(crate) user: Name,
}

impl TokenHolder {
    /// Returns [`Self::user`] of the token with this accessor id, unless it is gone or has no name.
    pub(crate) fn name_of(state: &state::State, accessor: &str) -> Option<Name> {
        let tables = state.acl();
        let token = tables.token(accessor.parse().ok()?)?;
        Some(Self::of(&token, &tables).user).filter(|name| !name.is_empty())
    }

    pub(crate) fn of(token: &AclTokenV1, tables: &AclTables) -> Self {
        let user = match tables.user_of(token.accessor) {
            Some(user) => Name::clone(&user.name),
            None => {
                let title = model::acl::AclLabel::of(&token.description).title();
                title.chars().take(USER_CHARS_MAX).collect::<String>().into()
            }
        };
        Self { accessor: token.accessor, user }
    }
}

/// Finds out what the tokens of requests may do.
#[derive(Default)]
pub(crate) struct TokenResolver(
    /// `None` if ACLs are disabled, so that everything is allowed.
    Option<Box<EnabledResolver>>,
);

struct EnabledResolver {
    config: Arc<Config>,
    consensus: Arc<dyn Consensus>,
    clock: Clock,
    /// Tokens of the primary datacenter. Its caches are made only if this one ever is a secondary one.
    remote: LazyLock<RemoteTokens, Box<dyn FnOnce() -> RemoteTokens + Send>>,
    /// Permissions by secret. Has only tokens that exist, so invented secrets cannot fill it.
    cache: Mutex<BoundedCache<Name, CachedGrant>>,
    /// The policies of the tokens in `cache`.
    rules: ParsedPolicyCache,
    timer: Histogram,
}

impl TokenResolver {
    pub(crate) fn new(
        config: &Arc<Config>,
        consensus: &Arc<dyn Consensus>,
        datacenters: &Arc<dyn Datacenters>,
        clock: &Clock,
        tasks: &Tasks,
    ) -> Self {
        let parts = RemoteParts {
            config: Arc::clone(config),
            consensus: Arc::clone(consensus),
            datacenters: Arc::clone(datacenters),
            clock: clock.clone(),
            tasks: tasks.clone(),
        };
        let enabled = || EnabledResolver {
            config: Arc::clone(config),
            consensus: Arc::clone(consensus),
            clock: clock.clone(),
            remote: LazyLock::new(Box::new(|| RemoteTokens::new(parts))),
            cache: Mutex::new(BoundedCache::new("tokens", MemoryShare(4))),
            rules: ParsedPolicyCache::measured(
                MemoryShare::POLICIES.bytes(),
                MemoryGauge::setter("policies"),
            ),
            timer: metrics::histogram!("acl.ResolveToken"),
        };
        Self(config.acl.enabled.then(|| Box::new(enabled())))
    }

    /// Returns what the token with this secret may do. An empty secret stands for the anonymous
    /// token.
    pub(crate) async fn resolve(&self, secret: &str) -> Result<AclSubject, RpcError> {
        let Some(enabled) = &self.0 else { return Ok(AclSubject::unlimited()) };
        let began = enabled.clock.now();
        let secret = secret_in(secret);
        let found = match enabled.known(secret) {
            Some(found) => found,
            // Boxed, because this future is large and most requests do not need it.
            None => Box::pin(enabled.fetch(secret)).await,
        };
        enabled.timer.record(enabled.clock.now() - began);
        found
    }

    /// Returns the settings that decide what tokens mean here. `None` if ACLs are disabled.
    pub(crate) fn domain(&self) -> Option<AclDomain> {
        let EnabledResolver { config, consensus, .. } = &**self.0.as_ref()?;
        let primary = DatacenterRole::new(config, consensus.state().global()).primary();
        Some(AclDomain { primary, default_allow: config.acl.default_allow })
    }

    /// Returns what a token may do in another datacenter, if that has the same domain, which it returns too.
    /// `None` if ACLs are disabled, or if only the primary datacenter has the token.
    pub(crate) fn resolve_in(
        &self,
        secret: &str,
        datacenter: &str,
    ) -> Result<Option<(AclDomain, AclSubject)>, RpcError> {
        let Some((enabled, domain)) = self.0.as_ref().zip(self.domain()) else { return Ok(None) };
        let tables = enabled.consensus.state().acl();
        let Some(token) = tables.acting_token(secret_in(secret)) else { return Ok(None) };

        let identity = enabled.identity_in(&token, &tables, datacenter);
        let subject =
            AclSubject::new(identity, &enabled.rules, enabled.config.acl.key_list_policy)?;
        Ok(Some((domain, subject)))
    }

    /// Returns the tokens of the primary datacenter, if this is a secondary one.
    pub(super) fn remote(&self) -> Option<&RemoteTokens> {
        let enabled = self.0.as_ref()?;
        let tables = enabled.consensus.state().acl();
        (!enabled.role(&tables).is_primary()).then(|| &*enabled.remote)
    }

    /// Returns who holds the token with this secret, even if it has expired. Returns `None` if ACLs
    /// are disabled or this server does not know the token.
    pub(crate) fn holder(&self, secret: &str) -> Option<TokenHolder> {
        let enabled = self.0.as_ref()?;
        let secret = secret_in(secret);
        let tables = enabled.consensus.state().acl();
        if let Some(token) = tables.acting_token(secret) {
            return Some(TokenHolder::of(&token, &tables));
        }
        let subject = enabled.known(secret)?.ok()?;
        Some(TokenHolder { accessor: subject.identity()?.accessor, user: Name::default() })
    }
}

impl EnabledResolver {
    fn role<'a>(&'a self, tables: &'a AclTables) -> DatacenterRole<'a> {
        DatacenterRole::new(&self.config, tables.global())
    }

    /// Resolves a token without a request to the primary datacenter. Returns `None` if a request is
    /// necessary.
    fn known(&self, secret: &str) -> Option<Result<AclSubject, RpcError>> {
        let tables = self.consensus.state().acl();
        // A former primary datacenter would otherwise accept the tokens that its successor has revoked.
        if self.role(&tables).has_outdated_tokens()
            && tables.acting_token(secret).is_some_and(|token| !token.local)
        {
            return self.remote.known(secret, self.clock.now());
        }
        self.stored(secret, &tables)
    }

    /// Like [`Self::known`], and trusts the copies of global tokens.
    fn stored(&self, secret: &str, tables: &AclTables) -> Option<Result<AclSubject, RpcError>> {
        let index = tables.index();
        let cached = rt::lock(&self.cache)
            .get(secret)
            .filter(|cached| cached.index == Some(index))
            .map(|cached| cached.subject.clone());
        let now_ms = || self.clock.wall_ms();
        if let Some(subject) = cached.filter(|subject| !subject.has_expired(now_ms)) {
            return Some(Ok(subject));
        }
        if ROOT_SECRETS.contains(&secret) {
            return Some(Err(rejected("Cannot resolve root ACL")));
        }
        if let Some(token) = tables.acting_token(secret) {
            if is_expired(&token, self.clock.wall_ms()) {
                return Some(Err(RpcError::AclNotFound));
            }
            let identity = self.identity_in(&token, tables, &self.config.datacenter);
            return Some(self.remember(secret, identity, Some(index)));
        }
        if !self.role(tables).is_primary() {
            if tables.global().refuses(&secret_hash(secret)) {
                return Some(Err(RpcError::AclNotFound));
            }
            let found = self.remote.known(secret, self.clock.now())?;
            return Some(self.or_anonymous(secret, found));
        }
        Some(match secret {
            ANONYMOUS_SECRET => self.anonymous(Some(index)),
            _ if is_being_created(secret, &self.config, tables) => Err(RpcError::NotReady),
            _ => Err(unknown(tables)),
        })
    }

    /// Returns a token with the rules that hold in a datacenter.
    fn identity_in(&self, token: &AclTokenV1, tables: &AclTables, datacenter: &str) -> AclIdentity {
        let mut policies = TokenExpansion::of(token, tables).policies;
        clear_foreign_rules(&mut policies, datacenter);
        AclIdentity {
            accessor: token.accessor,
            policies,
            default_allow: self.config.acl.default_allow,
            expires_ms: token.expires_ms,
            local: token.local,
        }
    }

    async fn fetch(&self, secret: &str) -> Result<AclSubject, RpcError> {
        let found = self.remote.fetch(secret).await;
        let tables = self.consensus.state().acl();
        if found.as_ref().is_err_and(|error| !error.is_denied())
            && tables.acting_token(secret).is_some()
            && let Some(Ok(copy)) = self.stored(secret, &tables)
        {
            self.remote.substitute(secret, copy.clone());
            return Ok(copy);
        }
        self.or_anonymous(secret, found)
    }

    /// Requests without a token must work even if the primary datacenter cannot answer.
    fn or_anonymous(
        &self,
        secret: &str,
        found: Result<AclSubject, RpcError>,
    ) -> Result<AclSubject, RpcError> {
        match found {
            Err(_) if secret == ANONYMOUS_SECRET => self.anonymous(None),
            found => found,
        }
    }

    /// Returns an anonymous token without policies. It is used while the stored anonymous token
    /// does not exist or cannot be read.
    fn anonymous(&self, index: Option<LogIndex>) -> Result<AclSubject, RpcError> {
        let identity = AclIdentity {
            accessor: ANONYMOUS_ACCESSOR,
            policies: Vec::new(),
            default_allow: self.config.acl.default_allow,
            expires_ms: 0,
            local: false,
        };
        self.remember(ANONYMOUS_SECRET, identity, index)
    }

    /// Returns the permissions of a token, and caches them. If the token and its policies have not
    /// changed, keeps the cached permissions, so that the rules are not parsed again.
    fn remember(
        &self,
        secret: &str,
        identity: AclIdentity,
        index: Option<LogIndex>,
    ) -> Result<AclSubject, RpcError> {
        if let Some(cached) = rt::lock(&self.cache).get(secret)
            && cached.subject.identity() == Some(&identity)
        {
            cached.index = index;
            return Ok(cached.subject.clone());
        }
        let subject = AclSubject::new(identity, &self.rules, self.config.acl.key_list_policy)?;
        let cached = CachedGrant { subject: subject.clone(), index };
        let tables = self.consensus.state().acl();
        let exists = |accessor| accessor == ANONYMOUS_ACCESSOR || tables.token(accessor).is_some();
        put_token(&mut rt::lock(&self.cache), &self.rules, secret.into(), cached, exists);
        Ok(subject)
    }
}

/// Returns the secret of the ACL token for the token of a request.
fn secret_in(token: &str) -> &str {
    match EtcdCaller::secret_in(token) {
        "" => ANONYMOUS_SECRET,
        secret => secret,
    }
}

/// Whether this is the secret of `initial_management`, which the first leader is about to create.
pub(crate) fn is_being_created(secret: &str, config: &Config, tables: &AclTables) -> bool {
    tables.bootstrap_index() == LogIndex::ZERO
        && !secret.is_empty()
        && DatacenterRole::new(config, tables.global()).is_primary()
        && secret_hash(secret) == secret_hash(&config.acl.initial_management.0)
}

fn unknown(tables: &AclTables) -> RpcError {
    match tables.bootstrap_index() {
        LogIndex::ZERO => RpcError::unknown_token(NOT_BOOTSTRAPPED),
        _ => RpcError::AclNotFound,
    }
}

/// Caches a token. First drops deleted ones, and others while their policies need too much memory.
fn put_token(
    cache: &mut BoundedCache<Name, CachedGrant>,
    rules: &ParsedPolicyCache,
    key: Name,
    token: CachedGrant,
    exists: impl Fn(AclId) -> bool,
) {
    cache.sweep(|cached| cached.subject.identity().is_some_and(|it| exists(it.accessor)));
    while rules.is_full() && cache.evict() {}
    cache.put(key, token, TOKEN_BYTES);
}

struct CachedGrant {
    subject: AclSubject,
    /// Index that the ACL tables had when these permissions were last known to be current. `None`
    /// if the token stands in for one of the primary datacenter.
    index: Option<LogIndex>,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a token with a policy of its own, of about this size.
    fn grant(number: u8, bytes: usize, rules: &ParsedPolicyCache) -> CachedGrant {
        let [mut policy, _] = model::acl::builtin_policies();
        policy.description = "x".repeat(bytes + usize::from(number)).into();
        let identity = AclIdentity {
            accessor: AclId([number; 16]),
            policies: vec![Arc::new(policy)],
            default_allow: false,
            expires_ms: 0,
            local: false,
        };

        let subject = AclSubject::new(identity, rules, false).expect("valid");
        CachedGrant { subject, index: None }
    }

    #[test]
    fn the_memory_of_cached_policies_has_a_limit() {
        let mut cache = BoundedCache::new("tokens", MemoryShare(1));
        let rules = ParsedPolicyCache::with_limit(1 << 20);
        for number in 0..100 {
            let token = grant(number, 100_000, &rules);
            put_token(&mut cache, &rules, number.to_string().into(), token, |_| true);
            assert!(!rules.is_full(), "{}", rules.bytes());
        }
        assert!(cache.get("99").is_some() && cache.get("0").is_none());
    }

    #[test]
    fn deleted_tokens_free_their_policies() {
        let mut cache = BoundedCache::new("tokens", MemoryShare(1));
        let rules = ParsedPolicyCache::default();
        let exists = |accessor| accessor == AclId([0; 16]);
        for number in 0..100 {
            let token = grant(number, 10_000, &rules);
            put_token(&mut cache, &rules, number.to_string().into(), token, exists);
        }

        assert!(rules.bytes() < 100_000, "{}", rules.bytes());
        assert!(cache.get("0").is_some());
    }
}
