//! Compiles several regular expressions within one memory limit.

use regex_automata::meta;
use regex_automata::nfa::thompson::WhichCaptures;

use super::translate::translate;
use super::{BUDGET_BYTES, one_line};

/// Maximum size of the automaton of one expression, and of its cache for matching, in bytes.
const ONE_BYTES_MAX: usize = 1 << 20;

/// A compiled expression that only tells whether a text matches.
pub(crate) type RegexMatcher = meta::Regex;

/// The memory that is left for the regular expressions of one request. The time for compiling grows
/// with the memory, so the budget limits both.
#[derive(Debug)]
pub(crate) struct RegexBudget {
    left_bytes: usize,
    /// Maximum size of the cache that each expression fills while it is used, in bytes.
    cache_bytes: usize,
}

impl RegexBudget {
    /// Creates the budget for this number of expressions.
    pub(crate) fn new(expressions: usize) -> Self {
        let cache_bytes = (BUDGET_BYTES / expressions.max(1)).min(ONE_BYTES_MAX);
        Self { left_bytes: BUDGET_BYTES, cache_bytes }
    }

    /// Compiles an expression, and subtracts its memory from the budget. Errors are like those of
    /// [`super::compile`].
    pub(crate) fn compile(&mut self, text: &str) -> Result<RegexMatcher, String> {
        let translation = translate(text)?;
        self.spend(translation.class_bytes)?;
        let config = meta::Config::new()
            .which_captures(WhichCaptures::Implicit)
            .nfa_size_limit(Some(ONE_BYTES_MAX))
            .hybrid_cache_capacity(self.cache_bytes)
            // A request would wait for states that its texts never reach.
            .dfa(false)
            // These engines need memory of their own, and mainly speed up the search for groups.
            .onepass(false)
            .backtrack(false);
        let built = meta::Builder::new().configure(config).build(&translation.text);
        let matcher = built.map_err(|error| match error.syntax_error() {
            Some(cause) => one_line(&cause.to_string(), text),
            None => format!("expression too large: `{text}`"),
        })?;
        self.spend(matcher.memory_usage())?;
        Ok(matcher)
    }

    fn spend(&mut self, bytes: usize) -> Result<(), String> {
        let exhausted = || {
            format!("all regular expressions together need more than {} MiB", BUDGET_BYTES >> 20)
        };
        self.left_bytes = self.left_bytes.checked_sub(bytes).ok_or_else(exhausted)?;
        Ok(())
    }
}
