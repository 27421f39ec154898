//! A limit of the agent that one token cannot use up for the others.

use std::collections::BTreeMap;

use model::Name;
use model::rpc::RpcError;
use sha2::{Digest as _, Sha256};

/// The reserve beyond a limit is the limit divided by this number.
const RESERVE_DIVISOR: usize = 8;
/// A token may use the reserve while it holds less than the limit divided by this number.
const SHARE_DIVISOR: usize = 32;

/// Counts the use of a resource for each namespace and token. Once its limit is reached, a reserve
/// remains for the tokens that hold little.
#[derive(Debug, Default)]
pub(crate) struct SharedLimit {
    held: BTreeMap<(Name, Name), usize>,
    total: usize,
    /// Whether a refusal was logged since the use was last clearly below the limit.
    has_warned: bool,
}

impl SharedLimit {
    pub(crate) fn total(&self) -> usize {
        self.total
    }

    /// Fails if the token may not take one more. `limit` names the resource in the log.
    pub(crate) fn check(
        &mut self,
        limit: &str,
        max: usize,
        namespace: &Name,
        token: &Name,
    ) -> Result<(), RpcError> {
        self.check_with_reserve(limit, max, max / RESERVE_DIVISOR, namespace, token)
    }

    /// Like [`SharedLimit::check`], with a reserve of this size.
    pub(crate) fn check_with_reserve(
        &mut self,
        limit: &str,
        max: usize,
        reserve: usize,
        namespace: &Name,
        token: &Name,
    ) -> Result<(), RpcError> {
        if self.total < max {
            self.has_warned &= self.total >= max.saturating_sub(reserve);
            return Ok(());
        }
        let held = self.held.get(&key(namespace, token)).copied().unwrap_or(0);
        if held < max / SHARE_DIVISOR && self.total < max + reserve {
            return Ok(());
        }
        if !std::mem::replace(&mut self.has_warned, true) {
            self.warn(limit, max);
        }
        Err(RpcError::Busy)
    }

    /// Counts one more for the token, and returns the total.
    pub(crate) fn add(&mut self, namespace: &Name, token: &Name) -> usize {
        *self.held.entry(key(namespace, token)).or_default() += 1;
        self.total += 1;
        self.total
    }

    /// Counts one less for the token, and returns the total.
    pub(crate) fn remove(&mut self, namespace: &Name, token: &Name) -> usize {
        let key = key(namespace, token);
        if let Some(held) = self.held.get_mut(&key) {
            *held -= 1;
            self.total -= 1;
            if *held == 0 {
                self.held.remove(&key);
            }
        }
        self.total
    }

    fn warn(&self, limit: &str, max: usize) {
        if let Some(((namespace, token), &held)) = self.held.iter().max_by_key(|(_, held)| **held) {
            let hash = Sha256::digest(token.as_bytes());
            let token_sha256 = model::text::hex(&hash[..3]);
            tracing::warn!(
                limit, max, %namespace, %token_sha256, held,
                "shared limit reached; this token holds the most"
            );
        }
    }
}

fn key(namespace: &Name, token: &Name) -> (Name, Name) {
    (Name::clone(namespace), Name::clone(token))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes as much of a limit of 64 as the token gets.
    fn fill(limit: &mut SharedLimit, token: &str) -> usize {
        let (namespace, token, before) = (Name::from("shop"), Name::from(token), limit.total());
        while limit.check("tests", 64, &namespace, &token).is_ok() {
            limit.add(&namespace, &token);
        }
        limit.total() - before
    }

    #[test]
    fn other_tokens_share_a_bounded_reserve() {
        let mut limit = SharedLimit::default();
        let taken = ["a", "b", "c", "d", "e", "f"].map(|token| fill(&mut limit, token));
        assert_eq!(taken, [64, 2, 2, 2, 2, 0]);
        limit.remove(&"shop".into(), &"a".into());
        assert_eq!(["a", "f"].map(|token| fill(&mut limit, token)), [0, 1]);
    }

    #[test]
    fn tokens_that_hold_nothing_are_forgotten() {
        let mut limit = SharedLimit::default();
        assert_eq!(limit.add(&"shop".into(), &"a".into()), 1);
        assert_eq!(limit.remove(&"shop".into(), &"a".into()), 0);
        assert!(limit.held.is_empty());
    }
}
