//! Renders Markdown as the tree that `src/node.rs` describes.

use std::collections::BTreeSet;

use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag, TextMergeStream};
use serde_json::{Value, json};

/// A page, as the program contains it.
pub(crate) struct RenderedPage {
    /// The text of the first heading.
    pub(crate) title: String,
    pub(crate) nodes: Vec<Value>,
}

/// An element whose end has not been read yet.
#[derive(Default)]
struct OpenElement {
    tag: &'static str,
    target: String,
    children: Vec<Value>,
}

/// Renders a page. `resolve` returns the tag and the target for a link.
pub(crate) fn parse(
    source: &str,
    mut resolve: impl FnMut(&str) -> (&'static str, String),
) -> RenderedPage {
    let mut title = None;
    let mut anchors = BTreeSet::new();
    let mut parents = Vec::new();
    let mut open = OpenElement::default();

    let events = Parser::new_ext(source, Options::ENABLE_TABLES).map(|event| match event {
        Event::SoftBreak | Event::HardBreak => Event::Text(" ".into()),
        // A word in angle brackets, such as `<name>`.
        Event::InlineHtml(text) => Event::Text(text),
        event => event,
    });
    for event in TextMergeStream::new(events) {
        match event {
            Event::Start(tag) => {
                let (tag, target) = element_of(&tag, open.tag, &mut resolve);
                let element = OpenElement { tag, target, children: Vec::new() };
                parents.push(std::mem::replace(&mut open, element));
            }
            Event::End(_) => {
                let mut ended = std::mem::replace(&mut open, parents.pop().unwrap_or_default());
                if matches!(ended.tag, "h1" | "h2" | "h3" | "h4") {
                    let text: String = ended.children.iter().map(text_of).collect();
                    ended.target = new_anchor(&text, &mut anchors);
                    title.get_or_insert(text);
                }
                if !ended.tag.is_empty() {
                    open.children.push(json!([ended.tag, ended.target, ended.children]));
                }
            }
            Event::Text(text) => open.children.push(json!(*text)),
            Event::Code(text) => open.children.push(json!(["code", "", [*text]])),
            _ => {}
        }
    }
    RenderedPage { title: title.unwrap_or_default(), nodes: open.children }
}

/// Returns the tag and the target of an element. The tag is empty for what is left out, such as comments.
fn element_of(
    tag: &Tag<'_>,
    parent: &str,
    mut resolve: impl FnMut(&str) -> (&'static str, String),
) -> (&'static str, String) {
    let name = match tag {
        Tag::Link { dest_url, .. } => return resolve(dest_url),
        Tag::Image { dest_url, .. } => return ("img", resolve(dest_url).1),
        Tag::List(Some(first)) => return ("ol", first.to_string()),
        Tag::List(None) => "ul",
        Tag::Item => "li",
        Tag::Heading { level: HeadingLevel::H1, .. } => "h1",
        Tag::Heading { level: HeadingLevel::H2, .. } => "h2",
        Tag::Heading { level: HeadingLevel::H3, .. } => "h3",
        Tag::Heading { .. } => "h4",
        Tag::Paragraph => "p",
        Tag::BlockQuote(_) => "blockquote",
        Tag::CodeBlock(_) => "pre",
        Tag::Table(_) => "table",
        Tag::TableHead => "thead",
        Tag::TableRow => "tr",
        Tag::TableCell if parent == "thead" => "th",
        Tag::TableCell => "td",
        Tag::Emphasis => "em",
        Tag::Strong => "strong",
        _ => "",
    };
    (name, String::new())
}

fn text_of(node: &Value) -> String {
    match node.as_str() {
        Some(text) => text.to_owned(),
        None => node[2].as_array().into_iter().flatten().map(text_of).collect(),
    }
}

/// Returns the anchor of a heading by GitHub's rules, for which the links are written.
fn new_anchor(heading: &str, used: &mut BTreeSet<String>) -> String {
    let mut name = heading.to_lowercase().replace(' ', "-");
    name.retain(|letter| letter.is_alphanumeric() || matches!(letter, '-' | '_'));

    let mut anchor = name.clone();
    let mut repeats = 0;
    while !used.insert(anchor.clone()) {
        repeats += 1;
        anchor = format!("{name}-{repeats}");
    }
    anchor
}
