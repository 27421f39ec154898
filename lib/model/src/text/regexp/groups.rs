//! A regular expression that finds groups in short texts, and knows its memory.

use regex_automata::{Input, meta};

use super::{one_line, translated};

/// Estimated memory of an expression apart from its automata, in bytes.
const FIXED_BYTES: usize = 6 << 10;

/// A compiled expression. It does not grow with its use.
#[derive(Debug)]
pub struct GroupMatcher(meta::Regex);

impl GroupMatcher {
    /// Like [`super::compile`].
    pub fn new(text: &str, bytes_max: usize) -> Result<Self, String> {
        // Deterministic automata pay only for long texts, and take most of the time and memory of compiling.
        let config = meta::Config::new().nfa_size_limit(Some(bytes_max));
        let config = config.dfa(false).hybrid(false).onepass(false);
        let built = meta::Builder::new().configure(config).build(&translated(text)?);
        built.map(Self).map_err(|error| match error.syntax_error() {
            Some(cause) => one_line(&cause.to_string(), text),
            None => format!("Compiled regex exceeds size limit of {bytes_max} bytes: `{text}`"),
        })
    }

    /// Returns the memory of the expression, in bytes.
    pub fn memory(&self) -> usize {
        FIXED_BYTES + self.0.memory_usage()
    }

    /// Returns the first match and its groups, or nothing. A group that takes no part in it is empty.
    pub fn groups<'a>(&self, text: &'a str) -> Vec<&'a str> {
        let mut found = self.0.create_captures();
        self.0.search_captures_with(&mut self.0.create_cache(), &Input::new(text), &mut found);
        found
            .iter()
            .map(|span| span.and_then(|it| text.get(it.range())).unwrap_or_default())
            .collect()
    }
}
