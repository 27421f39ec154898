//! The permissions that survive a restart of the agent, by the hashes of their secrets (no I/O).

use std::collections::BTreeMap;

use model::Name;
use model::acl::{AclIdentity, RECHECK_ITEMS_MAX, TokenFingerprint, secret_hash};
use serde::{Deserialize, Serialize};

use super::OriginCluster;
use super::sealed::{LoginName, SealedSecret};
use crate::record;

/// Maximum size of all permissions, in bytes. Further tokens are listed without theirs.
const BYTES_MAX: usize = 8 << 20;

/// Maximum number of names under which clients get one token.
const LOGINS_MAX: usize = 4;

/// The SHA-256 of a token's secret.
pub(crate) type SecretHash = [u8; 32];

/// The tokens that clients of this agent have used. All times are Unix milliseconds.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct StoredTokens {
    pub(crate) origin: OriginCluster,
    tokens: BTreeMap<SecretHash, StoredToken>,
    /// Tokens whose last known answers from before a time must be removed.
    outdated: BTreeMap<SecretHash, u64>,
    /// Whether the file lacks a change.
    #[serde(skip)]
    pub(crate) is_unsaved: bool,
}

#[derive(Serialize, Deserialize)]
struct StoredToken {
    known: TokenFingerprint,
    /// The record of its [`AclIdentity`]; empty if there was no room.
    identity: Vec<u8>,
    logins: BTreeMap<LoginName, SealedSecret>,
    added_ms: u64,
    /// When the agent last had the secret.
    used_ms: u64,
    /// When the servers last confirmed the permissions.
    checked_ms: u64,
    #[serde(skip)]
    secret: Option<Name>,
}

impl StoredTokens {
    /// Records the permissions of a token that a client has presented.
    pub(super) fn put(&mut self, secret: &Name, identity: &AclIdentity, now_ms: u64) {
        let hash = secret_hash(secret);
        if !self.tokens.contains_key(&hash) {
            if self.tokens.len() >= RECHECK_ITEMS_MAX
                && let Some(oldest) =
                    self.tokens.values().min_by_key(|it| (it.used_ms, it.added_ms))
            {
                self.remove(oldest.known.secret_hash);
            }
            let new = StoredToken {
                known: TokenFingerprint::new(hash, identity),
                identity: self.encoded(identity),
                logins: BTreeMap::new(),
                added_ms: now_ms,
                used_ms: now_ms,
                checked_ms: now_ms,
                secret: None,
            };
            self.tokens.insert(hash, new);
            self.is_unsaved = true;
        }
        if !self.is_from_lost_cluster(secret) {
            self.update(hash, Some(identity), now_ms);
        }
        self.on_use(secret, now_ms);
    }

    /// Records that the servers know a token, with these permissions or else with the stored ones.
    pub(super) fn update(&mut self, hash: SecretHash, identity: Option<&AclIdentity>, now_ms: u64) {
        let Some(mut token) = self.tokens.remove(&hash) else { return };
        if let Some(new) = identity.filter(|it| TokenFingerprint::new(hash, it) != token.known) {
            (token.known, token.identity) = (TokenFingerprint::new(hash, new), self.encoded(new));
            self.outdated.insert(hash, token.checked_ms);
            self.is_unsaved = true;
        }
        token.checked_ms = now_ms;
        self.tokens.insert(hash, token);
    }

    /// Removes a token. Returns whether it was stored.
    pub(super) fn remove(&mut self, hash: SecretHash) -> bool {
        let was_stored = self.tokens.remove(&hash).is_some();
        if was_stored {
            self.outdated.insert(hash, u64::MAX);
            self.is_unsaved = true;
        }
        was_stored
    }

    /// Records that a client presents a token. Returns the record of its permissions.
    pub(super) fn on_use(&mut self, secret: &Name, now_ms: u64) -> Option<&[u8]> {
        let token = self.tokens.get_mut(&secret_hash(secret))?;
        (token.secret, token.used_ms) = (Some(Name::clone(secret)), now_ms);
        Some(&token.identity)
    }

    /// Returns the secret of a token, if a client has presented it since the start.
    pub(super) fn secret(&self, hash: SecretHash) -> Option<Name> {
        self.tokens.get(&hash)?.secret.clone()
    }

    /// Whether a token is from a cluster that has not answered again since the agent has lost it.
    pub(super) fn is_from_lost_cluster(&self, secret: &str) -> bool {
        self.origin.lost_ms.is_some_and(|lost_ms| {
            self.tokens.get(&secret_hash(secret)).is_some_and(|token| token.added_ms <= lost_ms)
        })
    }

    pub(crate) fn known(&self) -> Vec<TokenFingerprint> {
        self.tokens.values().map(|token| token.known).collect()
    }

    /// Removes the tokens whose secrets the agent has not had for `age_max_ms`.
    pub(crate) fn expire(&mut self, now_ms: u64, age_max_ms: u64) {
        self.tokens.retain(|_, token| {
            if token.secret.is_some() && now_ms.saturating_sub(token.used_ms) > age_max_ms / 64 {
                (token.used_ms, self.is_unsaved) = (now_ms, true);
            }
            let is_young = now_ms.saturating_sub(token.used_ms) <= age_max_ms;
            if !is_young {
                self.outdated.insert(token.known.secret_hash, u64::MAX);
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
        let Some(StoredToken { logins, .. }) = self.tokens.get_mut(&hash) else { return };
        logins.remove(&name);
        if logins.len() < LOGINS_MAX {
            logins.extend(sealed.map(|sealed| (name, sealed)));
        }
        self.is_unsaved = true;
    }

    pub(super) fn logins(&self, name: &LoginName) -> Vec<SealedSecret> {
        self.tokens.values().filter_map(|token| token.logins.get(name)).cloned().collect()
    }

    fn encoded(&self, identity: &AclIdentity) -> Vec<u8> {
        let used: usize = self.tokens.values().map(|token| token.identity.len()).sum();
        Some(record::encode(identity)).filter(|it| used + it.len() <= BYTES_MAX).unwrap_or_default()
    }
}
