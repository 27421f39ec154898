//! What an edit does to the namespace of a token. The servers and the preview of commands share these rules.

use super::{
    Access, AclIdentity, Authority, ParsedPolicyCache, Resource, TokenHome, UnreadablePolicy,
};
use crate::id::Name;
use crate::rpc::{Consistency, Op, Request};

/// The parameter of HTTP with which a client confirms that its edit may move tokens.
pub const MOVE_TOKENS: &str = "move-tokens";

/// The home and the permissions of a token.
#[derive(Debug)]
pub struct TokenRights {
    /// The namespace for its requests that name none.
    pub home: TokenHome,
    /// Its compiled rules, for `default`.
    pub authority: Authority,
}

/// A token whose requests go to another namespace after an edit.
#[derive(Debug)]
pub struct HomeChange<'a> {
    /// The namespace before the edit.
    pub from: Name,
    /// The namespace after the edit.
    pub to: Name,
    old: &'a TokenRights,
    new: &'a TokenRights,
}

impl TokenRights {
    /// Compiles the policies of a token.
    pub fn of(
        mut identity: AclIdentity,
        cache: &ParsedPolicyCache,
    ) -> Result<Self, UnreadablePolicy> {
        let authority = cache.compile(&mut identity)?;
        Ok(Self { home: TokenHome::of(&identity, &authority), authority })
    }
}

impl<'a> HomeChange<'a> {
    /// Compares a token before and after an edit. Returns `None` if it keeps its namespace.
    pub fn between(old: &'a TokenRights, new: &'a TokenRights) -> Option<Self> {
        let from = Name::from(old.home.namespace());
        let to = Name::from(new.home.namespace());
        (from != to).then_some(Self { from, to, old, new })
    }

    /// Whether a person should agree first, because a lock could get a second holder at some time.
    pub fn needs_confirmation(&self) -> bool {
        let there = self.new.authority.in_namespace(&self.to);
        let may_write = |resource| there.allows_some(resource, Access::Write);
        let may_lock = may_write(Resource::Session) && may_write(Resource::Key);
        // No program can have used a namespace in which its token may do nothing.
        let leaves_something =
            self.old.authority.in_namespace(&self.from).allows_reading_something();

        may_lock && leaves_something && !self.only_takes_away()
    }

    /// Returns the first of the `locked` keys of the old namespace that the token may hold. Returns `None`
    /// if nothing may hold the edit up.
    pub fn endangered_lock<'k>(
        &self,
        mut locked: impl Iterator<Item = &'k [u8]>,
    ) -> Option<&'k [u8]> {
        let old = self.old.authority.in_namespace(&self.from);
        let key = locked.find(|key| old.allows(Resource::Key, Access::Write, key))?;
        (!self.only_takes_away()).then_some(key)
    }

    /// Such an edit is never held up, because access must be revocable at once.
    fn only_takes_away(&self) -> bool {
        let old = &self.old.authority;
        let new = &self.new.authority;
        old.allows_more_than(new) && !new.allows_more_than(old)
    }
}

/// The mode of a request that confirms the moves of its [`Op::AclWrite`].
///
/// The mode has no other effect on a write, and servers of all releases forward it. A server of 0.6.0
/// would drop a new field, and refuse a new operation.
pub const MOVES_CONFIRMED: Consistency = Consistency::Consistent;

impl Request {
    /// Whether this is an edit of access control that may move tokens away from their locks.
    pub fn confirms_moves(&self) -> bool {
        matches!(self.op, Op::AclWrite(_)) && self.consistency == MOVES_CONFIRMED
    }
}
