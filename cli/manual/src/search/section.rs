//! The sections of the manual, in the form in which they are searched.

use crate::Page;
use crate::node::{Node, plain_text};

/// Bytes of an excerpt before and after the beginning of its match.
const EXCERPT_BEFORE: usize = 50;
const EXCERPT_AFTER: usize = 110;

/// What a section is written for.
#[derive(Clone, Copy)]
pub(super) enum SectionKind {
    /// Explains a task.
    Guide,
    /// Lists details.
    Reference,
    /// Only leads to other sections.
    Links,
}

/// A heading, and the text up to the next one.
pub(super) struct Section {
    pub(super) topic: String,
    pub(super) title: String,
    pub(super) kind: SectionKind,
    text: String,
    /// These three are [folded](fold).
    pub(super) folded_heading: String,
    pub(super) folded_page_title: String,
    pub(super) folded_text: String,
}

impl Section {
    pub(super) fn all_of(page: &Page) -> Vec<Self> {
        let nodes = page.nodes();
        let sections = nodes.chunk_by(|_, next| next.heading().is_none());
        sections.filter_map(|nodes| Self::new(page, nodes)).collect()
    }

    fn new(page: &Page, nodes: &[Node]) -> Option<Self> {
        let (level, anchor) = nodes.first()?.heading()?;
        let heading = plain_text(&nodes[..1]).trim_end().to_owned();
        let text = plain_text(&nodes[1..]).split_ascii_whitespace().collect::<Vec<_>>().join(" ");
        let (topic, title) = match level {
            1 => (page.name.to_owned(), heading.clone()),
            _ => (format!("{}#{anchor}", page.name), format!("{} › {heading}", page.title)),
        };

        let kind = if page.name == "index" || matches!(anchor, "next-steps" | "下一步") {
            SectionKind::Links
        } else if page.name.starts_with("reference/") {
            SectionKind::Reference
        } else {
            SectionKind::Guide
        };
        Some(Self {
            topic,
            title,
            kind,
            folded_heading: fold(&heading),
            folded_page_title: fold(page.title),
            folded_text: fold(&text),
            text,
        })
    }

    /// Returns the text around a position.
    pub(super) fn excerpt(&self, at: usize) -> String {
        let start = self.text.floor_char_boundary(at.saturating_sub(EXCERPT_BEFORE));
        let end = self.text.floor_char_boundary(at + EXCERPT_AFTER);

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

/// Returns a text in lower case and with `-` for `_`, so that a setting and its flag are the same.
/// Positions stay as they were.
pub(super) fn fold(text: &str) -> String {
    text.to_ascii_lowercase().replace('_', "-")
}
