//! Finds the forms of a word, or a literal text.

use std::collections::BTreeMap;

use memchr::memmem::Finder;
use rust_stemmers::{Algorithm, Stemmer};

/// Returns the stem of an English word in lower case.
pub(super) fn stem(word: &str) -> String {
    Stemmer::create(Algorithm::English).stem(word).into_owned()
}

/// Something to find in folded text.
pub(super) struct Pattern {
    /// Finds the bytes with which each match begins.
    finder: Finder<'static>,
    /// The stem that the word at this place must have, if any.
    stem: Option<String>,
    /// Whether each word that was found so far has that stem. Stemming is the slow step.
    verdicts: BTreeMap<String, bool>,
}

impl Pattern {
    /// Matches all forms of an English word. Anything else is matched literally.
    pub(super) fn forms_of(word: &str) -> Self {
        if !word.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Self::literal(word);
        }

        // A form can differ from its stem in the last letter, as "policy" does from "polici".
        let stem = stem(word);
        let beginning = stem.strip_suffix(['e', 'i']).filter(|rest| rest.len() > 1);
        let pattern = Self::literal(beginning.unwrap_or(&stem));
        Self { stem: Some(stem), ..pattern }
    }

    /// Matches this text, but not from the middle of an English word on.
    pub(super) fn literal(text: &str) -> Self {
        Self { finder: Finder::new(text).into_owned(), stem: None, verdicts: BTreeMap::new() }
    }

    /// Returns the positions of the matches.
    pub(super) fn find_in(&mut self, text: &str) -> impl Iterator<Item = usize> {
        let Self { finder, stem: wanted, verdicts } = self;
        let bytes = text.as_bytes();

        finder.find_iter(bytes).filter(move |&at| {
            if at > 0 && bytes[at - 1].is_ascii_alphanumeric() && bytes[at].is_ascii_alphanumeric()
            {
                return false;
            }
            let Some(wanted) = wanted else { return true };

            let length = bytes[at..].iter().take_while(|it| it.is_ascii_alphanumeric()).count();
            let word = &text[at..at + length];
            verdicts.get(word).copied().unwrap_or_else(|| {
                let is_form = stem(word) == *wanted;
                verdicts.insert(word.to_owned(), is_form);
                is_form
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_match_their_forms_and_literals_match_beginnings() {
        let text = "policy policies police export ports 端口号 portal";
        for (mut pattern, wanted) in [
            (Pattern::forms_of("policies"), &[0, 7][..]),
            (Pattern::forms_of("port"), &[30]),
            (Pattern::literal("port"), &[30, 46]),
            (Pattern::forms_of("口号"), &[39]),
        ] {
            assert_eq!(pattern.find_in(text).collect::<Vec<_>>(), wanted);
        }
    }
}
