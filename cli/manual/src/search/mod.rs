//! Finds the sections that answer a question, and ranks them with BM25.
//!
//! There is no index. `muster docs` searches only once, and a pass over the text for each term
//! takes less time than building one.

mod pattern;
mod query;
mod section;

use std::sync::LazyLock;

use serde::Serialize;

use self::pattern::Pattern;
use self::query::{Query, synonyms_of};
use self::section::{Section, SectionKind};
use crate::PAGES;

/// Maximum number of results.
const HITS_MAX: usize = 20;

/// BM25's `k1`: the number of matches that earn half of a term's points.
const SATURATION: f32 = 2.0;
/// BM25's `b`: how much the length of a text lowers the worth of its matches, from 0 to 1.
const LENGTH_EFFECT: f32 = 0.5;
/// Bytes in a section of usual length.
const USUAL_LENGTH: f32 = 1000.0;

/// Worth of a match in these places, compared with one in the text.
const HEADING_WEIGHT: f32 = 6.0;
const PAGE_TITLE_WEIGHT: f32 = 2.0;
/// Worth of a synonym, a phrase and a lone name, compared with a word of the question.
const SYNONYM_WEIGHT: f32 = 0.5;
const PHRASE_WEIGHT: f32 = 0.4;
const NAME_WEIGHT: f32 = 2.0;

/// All sections. They take 2 MB, from the first search on.
static SECTIONS: LazyLock<Vec<Section>> =
    LazyLock::new(|| PAGES.iter().flat_map(Section::all_of).collect());

/// A section that fits a question.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct SearchHit {
    /// The page and the anchor.
    pub topic: &'static str,
    /// The title of the page, and the heading of the section if that is another one.
    pub title: &'static str,
    /// The text around the best match.
    pub excerpt: String,
}

/// Returns the sections that fit a question best. Each has over a third of its words, or all
/// parts of a name.
pub fn search(question: &str) -> Vec<SearchHit> {
    let query = Query::parse(question);
    let mut scores: Vec<SectionScore> = SECTIONS.iter().map(SectionScore::new).collect();

    for word in &query.words {
        let matches = matches_of_word(word);
        add_points(&mut scores, &matches, 1.0);
        for (score, found) in scores.iter_mut().zip(&matches) {
            score.words += usize::from(found.frequency > 0.0);
        }
    }
    for phrase in &query.phrases {
        let weight = if query.is_name { NAME_WEIGHT } else { PHRASE_WEIGHT };
        add_points(&mut scores, &matches_of(&mut [(Pattern::literal(phrase), 1.0)]), weight);
    }

    let words_min = if query.is_name { query.words.len() } else { query.words.len() / 3 + 1 };
    scores.retain(|score| score.words >= words_min);
    scores.sort_by(|a, b| b.total(&query).total_cmp(&a.total(&query)));
    scores.iter().take(HITS_MAX).map(SectionScore::hit).collect()
}

/// The matches of one term in one section.
#[derive(Default)]
struct TermMatches {
    /// Their number, weighted by their places.
    frequency: f32,
    /// Position of the first one in the text.
    first: Option<usize>,
}

/// How well a section fits the terms so far.
struct SectionScore {
    section: &'static Section,
    points: f32,
    /// Number of the question's words that it has.
    words: usize,
    /// Position for the excerpt, and the rarity of the term that stands there.
    excerpt_at: usize,
    excerpt_rarity: f32,
}

impl SectionScore {
    fn new(section: &'static Section) -> Self {
        Self { section, points: 0.0, words: 0, excerpt_at: 0, excerpt_rarity: 0.0 }
    }

    /// Prefers guides, except for a name, whose definition is in the reference.
    fn total(&self, query: &Query) -> f32 {
        let weight = match (self.section.kind, query.is_name) {
            (SectionKind::Guide, false) | (SectionKind::Reference, true) => 1.0,
            (SectionKind::Guide, true) | (SectionKind::Reference, false) => 0.75,
            (SectionKind::Links, _) => 0.5,
        };
        self.points * weight
    }

    fn hit(&self) -> SearchHit {
        let section = self.section;
        let excerpt = section.excerpt(self.excerpt_at);
        SearchHit { topic: &section.topic, title: &section.title, excerpt }
    }
}

/// Finds a word and its synonyms. A word that the manual lacks may be one that is still being
/// typed, so it is then taken for the beginning of a word.
fn matches_of_word(word: &str) -> Vec<TermMatches> {
    let mut patterns = vec![(Pattern::forms_of(word), 1.0)];
    patterns.extend(synonyms_of(word).iter().map(|it| (Pattern::forms_of(it), SYNONYM_WEIGHT)));

    let matches = matches_of(&mut patterns);
    if matches.iter().any(|found| found.frequency > 0.0) {
        return matches;
    }
    matches_of(&mut [(Pattern::literal(word), 1.0)])
}

/// Returns for each section the matches of these patterns, which have weights.
fn matches_of(patterns: &mut [(Pattern, f32)]) -> Vec<TermMatches> {
    let in_section = |section: &Section| {
        let length = section.folded_text.len() as f32 / USUAL_LENGTH;
        let text_weight = 1.0 / (1.0 - LENGTH_EFFECT + LENGTH_EFFECT * length);

        let mut found = TermMatches::default();
        for (pattern, weight) in patterns.iter_mut() {
            let in_heading = pattern.find_in(&section.folded_heading).count() as f32;
            let in_page_title = pattern.find_in(&section.folded_page_title).count() as f32;
            found.frequency +=
                *weight * (in_heading * HEADING_WEIGHT + in_page_title * PAGE_TITLE_WEIGHT);

            for at in pattern.find_in(&section.folded_text) {
                found.frequency += *weight * text_weight;
                found.first.get_or_insert(at);
            }
        }
        found
    };
    SECTIONS.iter().map(in_section).collect()
}

/// Adds the points for one term. The fewer sections have it, the more it counts.
fn add_points(scores: &mut [SectionScore], matches: &[TermMatches], weight: f32) {
    let having = matches.iter().filter(|found| found.frequency > 0.0).count();
    let rarity = ((matches.len() as f32 + 1.0) / (having as f32 + 0.5)).ln();

    for (score, found) in scores.iter_mut().zip(matches) {
        score.points += weight * rarity * found.frequency / (found.frequency + SATURATION);
        if let Some(at) = found.first.filter(|_| rarity > score.excerpt_rarity) {
            score.excerpt_at = at;
            score.excerpt_rarity = rarity;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usual_terms_lead_to_their_sections() {
        for (words, wanted) in [
            ("Leader Election", "using/locks#leader-election"),
            ("fencing", "using/locks"),
            ("fencing qqqq", "using/locks"),
            ("semaph", "using/locks#semaphores"),
            ("CPU", "operating/sizing"),
            ("latency", "operating/sizing#disk-and-write-latency"),
            ("rotate gossip key", "operating/"),
            ("迁移", "zh-CN/"),
        ] {
            let hits = search(words);
            assert!(hits[0].topic.starts_with(wanted), "{words}: {hits:#?}");
        }
    }

    #[test]
    fn nothing_is_found_for_mostly_unknown_words() {
        for words in
            ["", " ", "fencing qqqq zzzz", "quick-strat", "<img src=x> qqq", &"x".repeat(60_000)]
        {
            assert!(search(words).is_empty(), "{words}");
        }
    }

    #[test]
    fn excerpt_shows_the_word() {
        for word in ["getent", "集群"] {
            let hits = search(word);
            assert!(!hits.is_empty());
            assert!(hits.iter().all(|hit| hit.excerpt.contains(word) || hit.title.contains(word)));
        }
    }
}
