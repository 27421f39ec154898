//! Finds the tokens that edits move to another namespace, and decides which moves need a confirmation.

use std::collections::BTreeMap;

use model::acl::{ANONYMOUS_ACCESSOR, Access, Authority, ParsedPolicyCache, Resource, TokenHome};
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
                    TokenMove::of(before.compile(old, &cache)?, after.compile(new, &cache)?);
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
    fn of(
        (old_home, old): (TokenHome, Authority),
        (new_home, new): (TokenHome, Authority),
    ) -> Option<Self> {
        let from = Name::from(old_home.namespace());
        let to = Name::from(new_home.namespace());
        if from == to {
            return None;
        }

        let there = new.in_namespace(&to);
        let may_write = |resource| there.allows_some(resource, Access::Write);
        let may_lock = may_write(Resource::Session) && may_write(Resource::Key);
        // No program can have used a namespace in which its token may do nothing.
        let leaves_something = old.in_namespace(&from).allows_reading_something();

        // Access must be revocable at once.
        let only_takes_away = || old.allows_more_than(&new) && !new.allows_more_than(&old);

        let needs_confirmation = may_lock && leaves_something && !only_takes_away();
        let is_marked = matches!(new_home, TokenHome::Marked(_));
        Some(Self { from, to, is_marked, needs_confirmation })
    }
}
