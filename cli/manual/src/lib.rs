//! The manual of this release, for `muster docs` and the web UI. The build script renders it from the
//! Markdown in `docs/`. Only the binary depends on this crate, so a changed page rebuilds nothing else.
//!
//! A *topic* names a page or one of its sections, as in `using/dns` and `using/dns#names`.
//!
//! | module | contents |
//! |---|---|
//! | `node` | the tree of a page |
//! | `terminal` | a page as lines of text |
//! | `search` | finds the sections that answer a question |

mod node;
mod search;
mod terminal;

use std::io::Read as _;

use flate2::read::DeflateDecoder;

use self::node::Node;
pub use self::search::{SearchHit, search};

include!(concat!(env!("OUT_DIR"), "/contents.rs"));

/// A page of the manual.
#[derive(Debug)]
pub struct Page {
    /// Its path below `docs/`, without `.md`.
    pub name: &'static str,
    /// Its first heading.
    pub title: &'static str,
    /// The result of [`Page::json`], compressed with deflate.
    packed: &'static [u8],
}

impl Page {
    /// Returns the tree of the page as JSON.
    pub fn json(&self) -> Vec<u8> {
        let mut json = Vec::new();
        DeflateDecoder::new(self.packed).read_to_end(&mut json).expect("the build has packed it");
        json
    }

    /// Returns the page for a terminal, or only the section with this anchor and its subsections. Returns
    /// `None` if there is no such section.
    pub fn lines(&self, anchor: &str) -> Option<Vec<String>> {
        let nodes = self.nodes();
        let shown = if anchor.is_empty() { &nodes[..] } else { node::section(&nodes, anchor)? };
        Some(terminal::lines(shown))
    }

    fn nodes(&self) -> Vec<Node> {
        serde_json::from_slice(&self.json()).expect("the build has written this format")
    }
}

/// Returns all pages, in the order of the index, with the translations last.
pub fn pages() -> &'static [Page] {
    PAGES
}

/// Returns the page with exactly this name.
pub fn page(name: &str) -> Option<&'static Page> {
    PAGES.iter().find(|page| page.name == name)
}

/// Returns a picture or an example by its path below `docs/`.
pub fn file(name: &str) -> Option<&'static [u8]> {
    FILES.iter().find(|(known, _)| *known == name).map(|(_, bytes)| *bytes)
}

/// Whether a topic names a page, or a section of one.
pub fn has_topic(topic: &str) -> bool {
    let (name, anchor) = topic.split_once('#').unwrap_or((topic, ""));
    page(name)
        .is_some_and(|page| anchor.is_empty() || node::section(&page.nodes(), anchor).is_some())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::node::Element;

    /// Adds the tag and the target of all elements.
    fn collect(nodes: &[Node], found: &mut BTreeSet<(String, String)>) {
        for Element(tag, target, children) in nodes.iter().filter_map(Node::element) {
            found.insert((tag.clone(), target.clone()));
            collect(children, found);
        }
    }

    #[test]
    fn all_links_lead_to_a_section_or_a_file_in_the_program() {
        let mut links = BTreeSet::new();
        let mut topics = BTreeSet::new();
        for page in pages() {
            let nodes = page.nodes();
            collect(&nodes, &mut links);
            let headings = nodes.iter().filter_map(Node::heading);
            topics.extend(headings.map(|(_, anchor)| format!("{}#{anchor}", page.name)));
            assert!(topics.insert(page.name.to_owned()) && !page.title.is_empty(), "{}", page.name);
        }

        let with = |wanted: &'static str| links.iter().filter(move |(tag, _)| tag == wanted);
        assert!(with("topic").count() > 300 && with("img").count() > 5);
        for (_, topic) in with("topic") {
            assert!(topics.contains(topic), "{topic}");
        }
        for (_, name) in with("img").chain(with("file")) {
            assert!(file(name).is_some(), "{name}");
        }
    }

    #[test]
    fn manual_adds_less_than_two_megabytes() {
        let pages = pages().iter().map(|page| page.packed.len());
        let bytes: usize = pages.chain(FILES.iter().map(|(_, bytes)| bytes.len())).sum();
        assert!(bytes < 1_500_000, "{bytes}");
    }

    #[test]
    fn section_ends_at_the_next_heading_of_its_level() {
        let page = page("using/services").expect("a page");
        let text = page.lines("register-a-service").expect("a section").join("\n");
        assert!(text.starts_with("Register a service\n") && text.contains("In a file"), "{text}");
        assert!(!text.contains("Find instances\n"), "{text}");
        assert_eq!(page.lines("no-such-section"), None);
    }
}
