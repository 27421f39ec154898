//! Finds the sections that contain all words of a search, the most relevant ones first.

use std::cmp::Reverse;
use std::sync::LazyLock;

use serde::Serialize;

use crate::node::plain_text;
use crate::{PAGES, Page};

/// Number of words that count. Each takes one pass over the manual.
const WORDS_MAX: usize = 12;
/// Maximum number of results.
const HITS_MAX: usize = 20;
/// Bytes of an excerpt before and after the beginning of its match.
const EXCERPT: (usize, usize) = (50, 110);

/// All sections. They take 2 MB, from the first search on.
static SECTIONS: LazyLock<Vec<Section>> =
    LazyLock::new(|| PAGES.iter().flat_map(Section::all_of).collect());

/// A section that contains the words.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct SearchHit {
    /// The page and the anchor.
    pub topic: &'static str,
    /// The title of the page, and the heading of the section if that is another one.
    pub title: &'static str,
    /// The text around the first match.
    pub excerpt: String,
}

/// A heading, and the text up to the next one.
struct Section {
    topic: String,
    title: String,
    text: String,
    /// The heading, the title and the text in lower case. A position is the same as in the original.
    lower: [String; 3],
    /// Whether it explains a task, as opposed to listing details.
    is_guide: bool,
}

impl Section {
    fn all_of(page: &Page) -> Vec<Self> {
        let nodes = page.nodes();
        let section = |nodes: &[crate::Node]| {
            let (level, anchor) = nodes.first()?.heading()?;
            let heading = plain_text(&nodes[..1]).trim_end().to_owned();
            let text = plain_text(&nodes[1..]).split_whitespace().collect::<Vec<_>>().join(" ");
            let (topic, title) = match level {
                1 => (page.name.to_owned(), heading.clone()),
                _ => (format!("{}#{anchor}", page.name), format!("{} › {heading}", page.title)),
            };

            let lower = [&heading, &title, &text].map(|it| it.to_ascii_lowercase());
            let is_list = page.name == "index" || anchor == "next-steps";
            let is_guide = !is_list && !page.name.starts_with("reference/");
            Some(Self { topic, title, text, lower, is_guide })
        };
        nodes.chunk_by(|_, next| next.heading().is_none()).filter_map(section).collect()
    }

    /// Returns how well the section fits; `None` if it lacks a word.
    fn score(&self, words: &[&str], phrase: &str) -> Option<usize> {
        let [heading, title, text] = &self.lower;
        let mut score = 0;
        for word in words {
            let points = 10 * usize::from(heading.contains(word))
                + 5 * usize::from(title.contains(word))
                + text.matches(word).take(5).count();
            score += Some(points).filter(|points| *points > 0)?;
        }

        score +=
            30 * usize::from(heading.contains(phrase)) + 10 * usize::from(text.contains(phrase));
        Some(if self.is_guide { 2 * score } else { score })
    }

    fn excerpt(&self, words: &[&str], phrase: &str) -> String {
        let [.., lower] = &self.lower;
        let at = [phrase].iter().chain(words).find_map(|word| lower.find(word)).unwrap_or(0);
        let start = self.text.floor_char_boundary(at.saturating_sub(EXCERPT.0));
        let end = self.text.floor_char_boundary(at + EXCERPT.1);

        let mut excerpt = self.text[start..end].to_owned();
        if start > 0 {
            let cut = excerpt.find(' ').filter(|cut| start + cut < at).unwrap_or(0);
            excerpt.replace_range(..cut, "…");
        }
        if end < self.text.len() {
            excerpt.push('…');
        }
        excerpt
    }
}

/// Returns the best sections that contain all these words, in any case.
pub fn search(text: &str) -> Vec<SearchHit> {
    let text = text.to_ascii_lowercase();
    let words: Vec<&str> = text.split_whitespace().take(WORDS_MAX).collect();
    if words.is_empty() {
        return Vec::new();
    }

    let phrase = words.join(" ");
    let scored = |section: &'static Section| Some((section.score(&words, &phrase)?, section));
    let mut found: Vec<_> = SECTIONS.iter().filter_map(scored).collect();
    found.sort_by_key(|(score, _)| Reverse(*score));

    let hit = |(_, section): (usize, &'static Section)| SearchHit {
        topic: &section.topic,
        title: &section.title,
        excerpt: section.excerpt(&words, &phrase),
    };
    found.into_iter().take(HITS_MAX).map(hit).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usual_terms_lead_to_their_sections() {
        for (words, wanted) in [
            ("Leader Election", "using/locks"),
            ("fencing", "using/locks"),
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
    fn each_word_must_occur_and_the_excerpt_shows_one() {
        assert!(search("fencing qqqq").is_empty() && search(" ").is_empty());
        assert!(search(&"x".repeat(60_000)).is_empty());

        for word in ["getent", "集群"] {
            let hits = search(word);
            assert!(!hits.is_empty());
            assert!(hits.iter().all(|hit| hit.excerpt.contains(word) || hit.title.contains(word)));
        }
    }
}
