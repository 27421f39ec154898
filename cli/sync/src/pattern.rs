//! Patterns that select names.

use model::text::wildcard;

/// A list of patterns in which `*` stands for any text. Upper and lower case are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct NamePatterns(Vec<String>);

impl NamePatterns {
    pub(crate) fn new(patterns: &[impl AsRef<str>]) -> Self {
        Self(patterns.iter().map(|pattern| pattern.as_ref().to_lowercase()).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the patterns for the names that `rename` makes. It must keep lower-case letters.
    pub(crate) fn renamed(&self, rename: impl Fn(&str) -> String) -> Self {
        const STAR: &str = "qxzq";
        let renamed = self.0.iter().map(|pattern| rename(&pattern.replace('*', STAR)));
        Self(renamed.map(|pattern| pattern.to_lowercase().replace(STAR, "*")).collect())
    }

    /// Returns each pattern by itself, with the text that all its `NAME/` begin with.
    pub(crate) fn each_with_prefix(&self) -> impl Iterator<Item = (Self, String)> {
        self.0.iter().filter(|pattern| !pattern.is_empty()).map(|pattern| {
            let prefix = match pattern.split_once('*') {
                Some((beginning, _)) => beginning.to_owned(),
                None => format!("{pattern}/"),
            };
            (Self(vec![pattern.clone()]), prefix)
        })
    }

    /// Whether any of the patterns matches the whole name.
    pub(crate) fn matches(&self, name: &str) -> bool {
        let name = name.to_lowercase();
        self.0.iter().any(|pattern| wildcard::matches(pattern, &name))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn by_backtracking(pattern: &[char], name: &[char]) -> bool {
        match pattern.split_first() {
            None => name.is_empty(),
            Some(('*', rest)) => (0..=name.len()).any(|at| by_backtracking(rest, &name[at..])),
            Some((first, rest)) => name.first() == Some(first) && by_backtracking(rest, &name[1..]),
        }
    }

    proptest! {
        #[test]
        fn star_stands_for_any_text(pattern in "[aé*]{0,6}", name in "[aéAÉ]{0,6}") {
            let chars = |text: &str| text.to_lowercase().chars().collect::<Vec<_>>();
            let wanted = by_backtracking(&chars(&pattern), &chars(&name));
            prop_assert_eq!(NamePatterns::new(&[pattern]).matches(&name), wanted);
        }
    }
}
