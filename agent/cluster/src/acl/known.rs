//! All that the agent knows about the tokens of its clients, by the hashes of their secrets (no I/O).
//!
//! A token is valid, missing, or not known at all. Requests, outages and the file all use the same
//! entry, so the servers' latest answer is the only one that counts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::Name;
use model::acl::{
    AclIdentity, ParsedPolicyCache, RECHECK_ITEMS_MAX, TokenFingerprint, secret_hash,
};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::OriginCluster;
use super::resolution::{TokenPermissions, TokenResolution};
use super::sealed::{LoginName, SealedSecret};
use crate::record;

/// Maximum number of valid tokens, which the leader checks with one request. Missing tokens have a
/// limit of the same size, so a client that tries random secrets cannot displace valid ones.
pub(super) const ENTRIES_MAX: usize = RECHECK_ITEMS_MAX;

/// Maximum length of a secret that is remembered, in bytes. Secrets are usually UUIDs.
pub(super) const SECRET_BYTES_MAX: usize = 1_024;

/// Maximum size of all permissions in the file, in bytes. Further tokens are listed without theirs.
const BYTES_MAX: usize = 8 << 20;

/// Maximum number of names under which clients get one token.
const LOGINS_MAX: usize = 4;

/// How long the agent remembers that a token does not exist, unless the TTL is shorter. This is
/// short, because a client may try a token just before an operator creates it.
const MISSING_TTL: Duration = Duration::from_secs(5);

/// Minimum time between two requests about the same known token while no server responds.
const RETRY: Duration = Duration::from_secs(5);

/// Number of tokens that one search for the least recently used ones finds.
const EVICTABLE_MAX: usize = 64;

/// Time of use, in milliseconds, after which the tokens of short jobs no longer displace a token.
const SHORT_LIFE_MS: u64 = 60_000;

/// The SHA-256 of a token's secret.
pub(crate) type SecretHash = [u8; 32];

/// The record in the file: the fields `origin`, `valid` and `outdated` of [`KnownTokens`].
#[derive(Default, Deserialize)]
pub(crate) struct TokenFile(
    OriginCluster,
    BTreeMap<SecretHash, ValidToken>,
    BTreeMap<SecretHash, u64>,
);

/// The tokens that clients of this agent have used. Numbers for times are Unix milliseconds.
pub(crate) struct KnownTokens {
    pub(crate) origin: OriginCluster,
    valid: BTreeMap<SecretHash, ValidToken>,
    /// The tokens that do not exist, each with the time from which the servers must be asked again.
    /// None of them is in `valid`.
    missing: BTreeMap<SecretHash, Instant>,
    /// Tokens whose last known answers from before a time must be removed.
    outdated: BTreeMap<SecretHash, u64>,
    ttl: Duration,
    /// The compiled policies of the valid tokens.
    rules: Arc<ParsedPolicyCache>,
    /// Logical clock, which advances with each use.
    turn: u64,
    /// The next tokens to remove from a full store, last first, each with its `turn` when it was chosen.
    evictable: Vec<(SecretHash, u64)>,
    /// Size of the field `identity` of all valid tokens, in bytes.
    identity_bytes: usize,
    /// Whether the agent keeps a file and last known answers.
    has_file: bool,
    /// Whether the file lacks a change.
    pub(crate) is_unsaved: bool,
}

#[derive(Serialize, Deserialize)]
struct ValidToken {
    fingerprint: TokenFingerprint,
    /// The record of its [`AclIdentity`]; empty if there is no room or no file.
    identity: Bytes,
    logins: BTreeMap<LoginName, SealedSecret>,
    added_ms: u64,
    /// When the agent last had the secret. [`KnownTokens::expire`] advances it in large steps.
    used_ms: u64,
    /// When the servers last confirmed the permissions.
    checked_ms: u64,
    /// `None` unless a client has presented it since the start.
    #[serde(skip)]
    secret: Option<Name>,
    /// Value of [`KnownTokens::turn`] at the last use.
    #[serde(skip)]
    turn: u64,
    /// Whether clients have needed it only in its first [`SHORT_LIFE_MS`] so far.
    #[serde(skip)]
    is_short_lived: bool,
    /// The permissions, and the time from which the servers must be asked again. `None` until a
    /// request needs them, and after their memory was needed for other tokens.
    #[serde(skip)]
    compiled: Option<(Arc<TokenPermissions>, Instant)>,
}

impl ValidToken {
    fn is_described_by(&self, identity: &AclIdentity) -> bool {
        TokenFingerprint::new(self.fingerprint.secret_hash, identity) == self.fingerprint
    }

    /// Drops compiled permissions that are not those of the fingerprint.
    fn drop_other_permissions(&mut self) {
        if self.compiled.as_ref().is_some_and(|(it, _)| !self.is_described_by(&it.identity)) {
            self.compiled = None;
        }
    }
}

impl KnownTokens {
    /// Creates a store in which the servers' answers stay fresh for `ttl`.
    pub(super) fn new(ttl: Duration, rules: ParsedPolicyCache) -> Self {
        Self {
            origin: OriginCluster::default(),
            valid: BTreeMap::new(),
            missing: BTreeMap::new(),
            outdated: BTreeMap::new(),
            ttl,
            rules: Arc::new(rules),
            turn: 0,
            evictable: Vec::new(),
            identity_bytes: 0,
            has_file: false,
            is_unsaved: false,
        }
    }

    /// Replaces all tokens by those of a file, and from now on keeps what the file needs.
    pub(crate) fn load(&mut self, file: TokenFile) {
        TokenFile(self.origin, self.valid, self.outdated) = file;
        self.identity_bytes = self.valid.values().map(|token| token.identity.len()).sum();
        self.missing.clear();
        self.has_file = true;
    }

    /// Returns the record of a [`TokenFile`].
    pub(crate) fn encode(&self) -> Vec<u8> {
        record::encode(&(&self.origin, &self.valid, &self.outdated))
    }

    pub(super) fn has_file(&self) -> bool {
        self.has_file
    }

    /// Returns the policies that all tokens must share, so that their memory is limited.
    pub(super) fn rules(&self) -> Arc<ParsedPolicyCache> {
        Arc::clone(&self.rules)
    }

    /// Returns the answer about a token and whether it is fresh, unless its permissions are not
    /// compiled.
    pub(super) fn get(&mut self, secret: &Name, now: Instant) -> Option<(TokenResolution, bool)> {
        let (resolution, fresh_until) = self.answer(secret)?;
        Some((resolution, now < *fresh_until))
    }

    /// Like [`KnownTokens::get`], if the servers cannot answer. Afterwards, the answer counts as
    /// fresh for a short time, so that not every request waits for a server.
    pub(super) fn extend(&mut self, secret: &Name, now: Instant) -> Option<TokenResolution> {
        let (resolution, fresh_until) = self.answer(secret)?;
        *fresh_until = (now + RETRY).max(*fresh_until);
        Some(resolution)
    }

    /// Returns the permissions of a valid token as they are in the file.
    pub(super) fn saved_identity(&mut self, secret: &Name) -> Option<AclIdentity> {
        record::decode(&self.on_use(hash_of(secret)?, secret)?.identity).ok()
    }

    /// Whether the agent could decide about a valid token without the servers.
    pub(super) fn has_permissions(&mut self, secret: &Name) -> bool {
        let token = hash_of(secret).and_then(|hash| self.on_use(hash, secret));
        token.is_some_and(|token| token.compiled.is_some() || !token.identity.is_empty())
    }

    /// Records that the servers know a token with these permissions.
    pub(super) fn put(&mut self, secret: &Name, identity: &AclIdentity, now_ms: u64) {
        let Some(hash) = hash_of(secret) else { return };
        self.missing.remove(&hash);
        if !self.valid.contains_key(&hash) {
            self.make_room();
            let new = ValidToken {
                fingerprint: TokenFingerprint::new(hash, identity),
                identity: self.encoded(identity),
                logins: BTreeMap::new(),
                added_ms: now_ms,
                used_ms: now_ms,
                checked_ms: now_ms,
                secret: None,
                turn: 0,
                is_short_lived: true,
                compiled: None,
            };
            self.identity_bytes += new.identity.len();
            self.valid.insert(hash, new);
            self.is_unsaved |= self.has_file;
        } else if self.has_file && !self.is_from_lost_cluster(secret) {
            self.confirm(hash, Some(identity), now_ms);
        }

        if let Some(token) = self.on_use(hash, secret) {
            token.is_short_lived &= now_ms.saturating_sub(token.added_ms) < SHORT_LIFE_MS;
        }
    }

    /// Removes the least recently used token if the store is full. While most tokens are short-lived,
    /// it is one of these.
    fn make_room(&mut self) {
        while self.valid.len() >= ENTRIES_MAX {
            match self.evictable.pop() {
                Some((hash, turn)) if self.valid.get(&hash).is_some_and(|it| it.turn == turn) => {
                    _ = self.remove(hash)
                }
                // This token was used or removed since the search.
                Some(_) => {}
                None => self.evictable = self.least_recently_used(),
            }
        }
    }

    /// Looks at all tokens, and returns the value for `evictable`.
    fn least_recently_used(&self) -> Vec<(SecretHash, u64)> {
        let short_lived = self.valid.values().filter(|token| token.is_short_lived).count();
        let candidates = self
            .valid
            .iter()
            .filter(|(_, token)| token.is_short_lived || short_lived <= ENTRIES_MAX / 2);
        let mut order: Vec<_> =
            candidates.map(|(hash, it)| (it.turn, it.used_ms, it.added_ms, hash)).collect();

        order.sort_unstable();
        order.truncate(EVICTABLE_MAX);
        order.into_iter().rev().map(|(turn, .., hash)| (*hash, turn)).collect()
    }

    /// Like [`KnownTokens::put`], with permissions that requests can use until the TTL has passed.
    ///
    /// If the servers may be another cluster, the file keeps the permissions that it has, until the
    /// leader's verdict says which are right.
    pub(super) fn put_compiled(
        &mut self,
        secret: &Name,
        permissions: Arc<TokenPermissions>,
        (now, now_ms): (Instant, u64),
    ) {
        self.put(secret, &permissions.identity, now_ms);
        self.set_compiled(secret, permissions, now + self.ttl);
    }

    /// Adds what was compiled from [`KnownTokens::saved_identity`], unless the token has changed
    /// since. These permissions are not fresh.
    pub(super) fn restore(
        &mut self,
        secret: &Name,
        permissions: Arc<TokenPermissions>,
        now: Instant,
    ) {
        let token = hash_of(secret).and_then(|hash| self.valid.get(&hash));
        if token
            .is_some_and(|it| it.compiled.is_none() && it.is_described_by(&permissions.identity))
        {
            self.set_compiled(secret, permissions, now);
        }
    }

    /// Records that the servers do not know a token. Returns whether it was valid.
    pub(super) fn put_missing(&mut self, secret: &str, now: Instant) -> bool {
        let Some(hash) = hash_of(secret) else { return false };
        if self.missing.len() >= ENTRIES_MAX
            && let Some(last) = end_of_first_eighth(self.missing.values().copied())
        {
            self.missing.retain(|_, fresh_until| *fresh_until > last);
        }
        self.missing.insert(hash, now + self.ttl.min(MISSING_TTL));
        self.remove(hash)
    }

    /// Forgets that a token was missing, because a server has answered a request with it since.
    pub(crate) fn on_accepted(&mut self, secret: &str) {
        if !self.missing.is_empty() {
            self.missing.remove(&secret_hash(secret));
        }
    }

    /// Forgets the answer about a token that may have been deleted or created. Its logins and its
    /// last known answers stay.
    pub(super) fn doubt(&mut self, secret: &str) {
        let Some(hash) = hash_of(secret) else { return };
        self.missing.remove(&hash);
        if let Some(token) = self.valid.get_mut(&hash) {
            self.is_unsaved |= !token.identity.is_empty();
            self.identity_bytes -= token.identity.len();
            (token.compiled, token.identity) = (None, Bytes::new());
        }
    }

    /// Records that the servers know a valid token, with these permissions or else with those of its
    /// fingerprint.
    pub(super) fn confirm(
        &mut self,
        hash: SecretHash,
        identity: Option<&AclIdentity>,
        now_ms: u64,
    ) {
        let Some(mut token) = self.valid.remove(&hash) else { return };
        self.identity_bytes -= token.identity.len();
        if let Some(new) = identity {
            let has_changed = !token.is_described_by(new);
            if has_changed {
                token.fingerprint = TokenFingerprint::new(hash, new);
                self.outdated.insert(hash, token.checked_ms);
            }
            if has_changed || token.identity.is_empty() {
                token.identity = self.encoded(new);
                self.is_unsaved |= has_changed || !token.identity.is_empty();
            }
        }
        token.drop_other_permissions();
        token.checked_ms = now_ms;
        self.identity_bytes += token.identity.len();
        self.valid.insert(hash, token);
    }

    /// Removes a valid token. Returns whether there was one.
    pub(super) fn remove(&mut self, hash: SecretHash) -> bool {
        let removed = self.valid.remove(&hash);
        self.identity_bytes -= removed.as_ref().map_or(0, |token| token.identity.len());

        let was_valid = removed.is_some();
        if was_valid && self.has_file {
            self.outdated.insert(hash, u64::MAX);
            self.is_unsaved = true;
        }
        was_valid
    }

    /// Returns the secret of a token, if a client has presented it since the start.
    pub(super) fn secret(&self, hash: SecretHash) -> Option<Name> {
        self.valid.get(&hash)?.secret.clone()
    }

    /// Whether a token is from a cluster that has not answered again since the agent has lost it.
    pub(super) fn is_from_lost_cluster(&self, secret: &str) -> bool {
        self.origin.lost_ms.is_some_and(|lost_ms| {
            self.valid.get(&secret_hash(secret)).is_some_and(|token| token.added_ms <= lost_ms)
        })
    }

    pub(crate) fn fingerprints(&self) -> Vec<TokenFingerprint> {
        self.valid.values().map(|token| token.fingerprint).collect()
    }

    /// Removes the tokens whose secrets the agent has not had for `age_max_ms`.
    pub(crate) fn expire(&mut self, now_ms: u64, age_max_ms: u64) {
        self.valid.retain(|hash, token| {
            if token.secret.is_some() && now_ms.saturating_sub(token.used_ms) > age_max_ms / 64 {
                (token.used_ms, self.is_unsaved) = (now_ms, true);
            }
            let is_young = now_ms.saturating_sub(token.used_ms) <= age_max_ms;
            if !is_young {
                self.identity_bytes -= token.identity.len();
                self.outdated.insert(*hash, u64::MAX);
                self.is_unsaved = true;
            }
            is_young
        });
    }

    /// Returns the tokens whose answers must be removed, each with the time before which they must.
    pub(crate) fn take_outdated(&mut self) -> BTreeMap<SecretHash, u64> {
        std::mem::take(&mut self.outdated)
    }

    /// Sets or removes the way in which a login yields a token.
    pub(super) fn set_login(
        &mut self,
        hash: SecretHash,
        name: LoginName,
        sealed: Option<SealedSecret>,
    ) {
        let Some(ValidToken { logins, .. }) = self.valid.get_mut(&hash) else { return };
        logins.remove(&name);
        if logins.len() < LOGINS_MAX {
            logins.extend(sealed.map(|sealed| (name, sealed)));
        }
        self.is_unsaved = true;
    }

    pub(super) fn logins(&self, name: &LoginName) -> Vec<SealedSecret> {
        self.valid.values().filter_map(|token| token.logins.get(name)).cloned().collect()
    }

    /// Returns the answer about a token, and the time until which it is fresh.
    fn answer(&mut self, secret: &Name) -> Option<(TokenResolution, &mut Instant)> {
        let hash = hash_of(secret)?;
        if self.missing.contains_key(&hash) {
            return Some((TokenResolution::Missing, self.missing.get_mut(&hash)?));
        }
        let (permissions, fresh_until) = self.on_use(hash, secret)?.compiled.as_mut()?;
        Some((TokenResolution::Valid(Arc::clone(permissions)), fresh_until))
    }

    /// Records that a client presents a valid token.
    fn on_use(&mut self, hash: SecretHash, secret: &Name) -> Option<&mut ValidToken> {
        let token = self.valid.get_mut(&hash)?;
        self.turn += 1;
        token.turn = self.turn;
        token.secret.get_or_insert_with(|| Name::clone(secret));
        Some(token)
    }

    /// Sets the permissions of a token. While the policies need too much memory, first drops those
    /// of the tokens that were used least recently.
    fn set_compiled(
        &mut self,
        secret: &Name,
        permissions: Arc<TokenPermissions>,
        fresh_until: Instant,
    ) {
        while self.rules.is_full()
            && let Some(last) = end_of_first_eighth(
                self.valid.values().filter(|it| it.compiled.is_some()).map(|it| it.turn),
            )
        {
            self.valid.values_mut().filter(|it| it.turn <= last).for_each(|it| it.compiled = None);
        }
        if let Some(token) = hash_of(secret).and_then(|hash| self.valid.get_mut(&hash)) {
            token.compiled = Some((permissions, fresh_until));
        }
    }

    fn encoded(&self, identity: &AclIdentity) -> Bytes {
        if !self.has_file {
            return Bytes::new();
        }
        let room = BYTES_MAX.saturating_sub(self.identity_bytes);
        let rules_bytes: usize = identity.policies.iter().map(|policy| policy.rules.len()).sum();
        let encoded = (rules_bytes <= room).then(|| record::encode(identity));
        encoded.filter(|it| it.len() <= room).unwrap_or_default().into()
    }
}

/// Returns the key of a token, unless its secret is too long to be remembered.
fn hash_of(secret: &str) -> Option<SecretHash> {
    (secret.len() <= SECRET_BYTES_MAX).then(|| secret_hash(secret))
}

/// Returns the highest value of the lowest eighth.
fn end_of_first_eighth<T: Ord + Copy>(values: impl Iterator<Item = T>) -> Option<T> {
    let mut values: Vec<_> = values.collect();
    values.sort_unstable();
    values.get(values.len() / 8).copied()
}

#[cfg(test)]
mod tests {
    use model::AclId;

    use super::*;
    use crate::fake::identity;

    #[test]
    fn full_store_looks_at_all_tokens_only_once_for_many_new_ones() {
        let mut known = KnownTokens::new(Duration::from_secs(30), ParsedPolicyCache::default());
        known.load(TokenFile::default());
        let permissions = identity(AclId([1; 16]), "");
        let often = Name::from("often");

        let mut searches = 0;
        for number in 0..ENTRIES_MAX + 10 * EVICTABLE_MAX {
            let before = known.evictable.len();
            known.put(&number.to_string().into(), &permissions, 0);
            known.put(&often, &permissions, 0);
            searches += usize::from(known.evictable.len() > before);
        }
        assert!((10..=11).contains(&searches), "{searches}");
        assert!(known.has_permissions(&often) && known.valid.len() == ENTRIES_MAX);

        known.doubt(&often);
        let sum: usize = known.valid.values().map(|token| token.identity.len()).sum();
        assert_eq!(known.identity_bytes, sum);
        known.valid.values_mut().for_each(|token| token.secret = None);
        known.expire(9, 1);
        assert_eq!(known.identity_bytes, 0);
    }
}
