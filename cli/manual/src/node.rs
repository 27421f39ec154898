//! The tree of a page. The web UI builds its elements from this tree, because it never parses markup.

use serde::Deserialize;

/// A part of a page.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum Node {
    Text(String),
    Element(Element),
}

/// A tag, a target, and the children. The tags are those of HTML, except for links:
///
/// | tag | target |
/// |---|---|
/// | `h1` to `h4` | the anchor |
/// | `ol` | the first number |
/// | `topic` | a page or a section of the manual |
/// | `file`, `img` | a path below `docs/` |
/// | `url` | an address outside of the manual |
/// | `source` | a path in the repository, which the program does not contain |
#[derive(Debug, Deserialize)]
pub(crate) struct Element(pub(crate) String, pub(crate) String, pub(crate) Vec<Node>);

impl Node {
    pub(crate) fn element(&self) -> Option<&Element> {
        match self {
            Self::Text(_) => None,
            Self::Element(element) => Some(element),
        }
    }

    /// Returns the level and the anchor of a heading.
    pub(crate) fn heading(&self) -> Option<(u8, &str)> {
        let Element(tag, anchor, _) = self.element()?;
        Some((tag.strip_prefix('h')?.parse().ok()?, anchor))
    }

    /// Whether the node is a part of a line.
    pub(crate) fn is_inline(&self) -> bool {
        const TAGS: [&str; 8] = ["code", "em", "strong", "topic", "file", "img", "url", "source"];
        self.element().is_none_or(|Element(tag, ..)| TAGS.contains(&tag.as_str()))
    }
}

/// Returns the text of nodes without any markup. A space follows each block and cell.
pub(crate) fn plain_text(nodes: &[Node]) -> String {
    let text = |node: &Node| match node {
        Node::Text(text) => text.clone(),
        Node::Element(Element(_, _, children)) if node.is_inline() => plain_text(children),
        Node::Element(Element(_, _, children)) => plain_text(children) + " ",
    };
    nodes.iter().map(text).collect()
}

/// Returns the heading with this anchor, and all up to the next heading that is not below it.
pub(crate) fn section<'a>(nodes: &'a [Node], anchor: &str) -> Option<&'a [Node]> {
    let start =
        nodes.iter().position(|node| node.heading().is_some_and(|(_, own)| own == anchor))?;
    let (level, _) = nodes[start].heading()?;

    let is_inside = |node: &&Node| node.heading().is_none_or(|(other, _)| other > level);
    let length = nodes[start + 1..].iter().take_while(is_inside).count();
    Some(&nodes[start..=start + length])
}
