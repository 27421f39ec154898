//! Caches the servers' answers about tokens (no I/O).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::Name;
use model::acl::{AclIdentity, ParsedPolicyCache};
use model::rpc::RpcError;
use tokio::time::Instant;

use super::{AclError, Caller};

/// Maximum number of tokens in the cache, including unknown ones.
pub(super) const ENTRIES_MAX: usize = 4_096;

/// Maximum length of a secret in the cache, in bytes. Longer secrets are never cached. Secrets are
/// usually UUIDs.
pub(super) const SECRET_BYTES_MAX: usize = 1_024;

/// How long the agent remembers that a token does not exist, unless the TTL is shorter. This is
/// short, because a client may try a token just before an operator creates it.
const UNKNOWN_TTL: Duration = Duration::from_secs(5);

/// Minimum time between two requests about the same known token while no server responds.
const RETRY: Duration = Duration::from_secs(5);

/// The servers' answer about a token.
#[derive(Debug, Clone)]
pub(super) enum TokenResolution {
    /// The token exists.
    Known { identity: AclIdentity, caller: Arc<Caller> },
    /// There is no such token.
    Unknown,
}

impl TokenResolution {
    /// Returns the caller. A token that has expired since the servers were asked counts as unknown.
    pub(super) fn caller(&self, now_ms: u64) -> Result<Arc<Caller>, AclError> {
        match self {
            TokenResolution::Known { identity, caller }
                if identity.expires_ms == 0 || now_ms < identity.expires_ms =>
            {
                Ok(Arc::clone(caller))
            }
            TokenResolution::Known { .. } | TokenResolution::Unknown => {
                Err(RpcError::AclNotFound.into())
            }
        }
    }
}

#[derive(Debug)]
struct Entry {
    state: TokenResolution,
    /// From this time on, the entry is no longer fresh, and the servers must be asked about the
    /// token.
    fresh_until: Instant,
    /// Value of [`TokenCache::turn`] when the entry was last used.
    used: u64,
}

/// Tokens by secret.
#[derive(Debug)]
pub(super) struct TokenCache {
    ttl: Duration,
    entries: BTreeMap<Name, Entry>,
    /// The policies of the tokens in `entries`.
    rules: Arc<ParsedPolicyCache>,
    /// Logical clock, which advances with each use.
    turn: u64,
}

impl TokenCache {
    /// Creates a cache whose entries stay fresh for `ttl`.
    pub(super) fn new(ttl: Duration) -> Self {
        Self {
            ttl,
            entries: BTreeMap::new(),
            rules: Arc::new(ParsedPolicyCache::with_limit(rt::MemoryShare::POLICIES.bytes())),
            turn: 0,
        }
    }

    /// Returns the policies that tokens in this cache must share, so that their memory is limited.
    pub(super) fn rules(&self) -> Arc<ParsedPolicyCache> {
        Arc::clone(&self.rules)
    }

    /// Returns what is known about a token, and whether it is fresh.
    pub(super) fn get(&mut self, secret: &str, now: Instant) -> Option<(TokenResolution, bool)> {
        self.turn += 1;
        let entry = self.entries.get_mut(secret)?;
        entry.used = self.turn;
        Some((entry.state.clone(), now < entry.fresh_until))
    }

    /// Records what a server said about a token.
    pub(super) fn put(&mut self, secret: &Name, state: TokenResolution, now: Instant) {
        if secret.len() > SECRET_BYTES_MAX {
            return;
        }
        if self.entries.len() >= ENTRIES_MAX && !self.entries.contains_key(secret) {
            self.make_room();
        }
        while self.rules.is_full() && !self.entries.is_empty() {
            self.make_room();
        }
        self.turn += 1;
        let ttl = match state {
            TokenResolution::Known { .. } => self.ttl,
            TokenResolution::Unknown => self.ttl.min(UNKNOWN_TTL),
        };
        let entry = Entry { state, fresh_until: now + ttl, used: self.turn };
        self.entries.insert(Name::clone(secret), entry);
    }

    /// Forgets a token.
    pub(super) fn remove(&mut self, secret: &str) {
        self.entries.remove(secret);
    }

    /// Returns the entry of a token even if it is not fresh. Call this if the servers cannot
    /// answer, or before they are asked in the background. Afterwards, the entry counts as fresh
    /// for a short time, so that not every request waits for a server.
    pub(super) fn extend(&mut self, secret: &str, now: Instant) -> Option<TokenResolution> {
        let entry = self.entries.get_mut(secret)?;
        entry.fresh_until = entry.fresh_until.max(now + RETRY);
        Some(entry.state.clone())
    }

    /// Removes an eighth of the entries. Unknown tokens are removed first, so that a client that
    /// tries random secrets cannot displace known tokens. Then the least recently used ones are
    /// removed.
    fn make_room(&mut self) {
        let rank =
            |entry: &Entry| (matches!(entry.state, TokenResolution::Known { .. }), entry.used);
        let mut ranks: Vec<_> = self.entries.values().map(rank).collect();
        ranks.sort_unstable();
        if let Some(last) = ranks.get(ranks.len() / 8) {
            self.entries.retain(|_, entry| rank(entry) > *last);
        }
    }

    #[cfg(test)]
    pub(super) fn with_rules(self, rules: ParsedPolicyCache) -> Self {
        Self { rules: Arc::new(rules), ..self }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }
}
