//! Finds the tokens that edits move to another namespace.

use std::collections::BTreeMap;

use model::acl::{ANONYMOUS_ACCESSOR, HomeChange, ParsedPolicyCache, TokenHome, TokenRights};
use model::{AclId, Name};

use super::objects::{AclObjects, TokenPolicies};

/// Maximum number of different sets of policies that are compiled and compared.
const COMPARISONS_MAX: usize = 1_000;

/// A move from one namespace to another.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TokenMove {
    pub(super) from: Name,
    pub(super) to: Name,
    /// Whether a mark chooses the new namespace.
    pub(super) is_marked: bool,
    /// Whether a person must agree first, because a lock could get a second holder.
    pub(super) needs_confirmation: bool,
}

/// All moves that some edits cause.
#[derive(Debug, Default)]
pub(super) struct TokenMoves {
    /// The accessor ids of the tokens for each move.
    pub(super) moves: BTreeMap<TokenMove, Vec<AclId>>,
    /// Whether [`COMPARISONS_MAX`] has left tokens out.
    pub(super) is_partial: bool,
}

impl TokenMoves {
    /// Fails if the rules of a token that the edits concern are not valid.
    pub(super) fn between(before: &AclObjects, after: &AclObjects) -> Result<Self, String> {
        let ids = |policies: &TokenPolicies| Vec::from_iter(policies.iter().map(|it| it.id));
        let cache = ParsedPolicyCache::default();
        let mut compared = BTreeMap::new();
        let mut found = Self::default();

        // The anonymous token never has a home.
        for accessor in before.accessors().filter(|it| *it != ANONYMOUS_ACCESSOR) {
            let old = before.policies_of(accessor);
            let new = after.policies_of(accessor);
            if old == new {
                continue;
            }

            let key = (ids(&old), ids(&new));
            if !compared.contains_key(&key) {
                if compared.len() >= COMPARISONS_MAX {
                    found.is_partial = true;
                    continue;
                }
                let moved =
                    TokenMove::of(&before.compile(old, &cache)?, &after.compile(new, &cache)?);
                compared.insert(key.clone(), moved);
            }
            if let Some(Some(moved)) = compared.get(&key) {
                found.moves.entry(moved.clone()).or_default().push(accessor);
            }
        }
        Ok(found)
    }
}

impl TokenMove {
    /// Compares the home and the permissions of a token before and after an edit.
    fn of(old: &TokenRights, new: &TokenRights) -> Option<Self> {
        let change = HomeChange::between(old, new)?;
        let needs_confirmation = change.needs_confirmation();
        let is_marked = matches!(new.home, TokenHome::Marked(_));
        Some(Self { from: change.from, to: change.to, is_marked, needs_confirmation })
    }
}
