//! Checks YAML 1.2, with any tags and any number of documents. Duplicate keys are a problem.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, Tag};

use crate::report::{Report, too_deep};
use crate::{DEPTH_MAX, EXPANDED_BYTES_MAX};

/// Most bytes of the prefix that a `%TAG` directive defines. The parser copies it for each use.
const TAG_PREFIX_MAX: usize = 1024;

pub(crate) fn check(text: &str, report: &mut Report) {
    let mut add = |at: &Marker, text: &str| report.add_at(at.line(), at.col() + 1, text);
    let mut document = Document::default();
    for item in Parser::new_from_str(text) {
        let (event, span) = match item {
            Ok(item) => item,
            Err(error) => return add(error.marker(), &explain(error.info())),
        };
        if document.repeats_key(&event) {
            add(&span.start, "duplicate key");
        }
        if let Err(text) = document.on_event(&event) {
            return add(&span.start, &text);
        }
    }
}

/// Rewords those errors of the parser that are frequent and hard to understand.
fn explain(error: &str) -> Cow<'_, str> {
    let advice = match error {
        "recursion limit exceeded" => return too_deep().into(),
        "mapping values are not allowed in this context" => {
            "unexpected colon: check the indentation, or put the value in quotes"
        }
        "while parsing a block mapping, did not find expected key" => {
            "expected a key: check the indentation and the quotes"
        }
        "while scanning a quoted scalar, found unexpected end of stream"
        | "invalid indentation in quoted scalar" => {
            "the quote is not closed, or its next line is not indented"
        }
        "invalid indentation" | "invalid indentation in flow construct" => {
            "wrong indentation; lines inside brackets must also be indented more than their key"
        }
        "while parsing node, found unknown anchor" => {
            "the alias names no anchor; a value that begins with * needs quotes"
        }
        _ if error.starts_with("simple key expect") => "expected a colon and a space after the key",
        _ if error.starts_with("tab") || error.ends_with(" a tab") => {
            "a tab cannot indent YAML; use spaces"
        }
        // This error would repeat a character of the file.
        _ if error.starts_with("unexpected character") => {
            "a value that begins with %, @ or ` needs quotes"
        }
        _ => error,
    };
    advice.into()
}

/// An open mapping or sequence.
struct Collection<'a> {
    /// The keys of a mapping. A sequence has none.
    keys: Option<BTreeSet<Cow<'a, str>>>,
    /// The number of complete nodes in it. In a mapping, keys and values alternate.
    nodes: usize,
    /// The id of its anchor, or 0.
    anchor: usize,
    /// Its bytes so far, as if aliases were expanded.
    size: usize,
}

/// The state of the document that is being read.
#[derive(Default)]
struct Document<'a> {
    open: Vec<Collection<'a>>,
    /// The size of each complete node with an anchor.
    anchors: BTreeMap<usize, usize>,
    /// The bytes that aliases stand for, in this and the earlier documents.
    expanded: usize,
}

impl<'a> Document<'a> {
    /// Records the event if it is a key, and returns whether its mapping has this key already.
    fn repeats_key(&mut self, event: &Event<'a>) -> bool {
        let Event::Scalar(text, style, ..) = event else { return false };
        let Some(Collection { keys: Some(keys), nodes, .. }) = self.open.last_mut() else {
            return false;
        };
        // Many parsers allow several merge keys in one mapping.
        let is_merge = text == "<<" && *style == ScalarStyle::Plain;
        nodes.is_multiple_of(2) && !is_merge && !keys.insert(text.clone())
    }

    fn on_event(&mut self, event: &Event<'a>) -> Result<(), String> {
        match event {
            Event::DocumentStart(_) => self.anchors.clear(),
            Event::Scalar(text, _, anchor, tag) => {
                check_tag(tag.as_deref())?;
                self.complete(*anchor, 1 + text.len());
            }
            Event::MappingStart(anchor, tag) | Event::SequenceStart(anchor, tag) => {
                check_tag(tag.as_deref())?;
                if self.open.len() == DEPTH_MAX {
                    return Err(too_deep());
                }
                let keys = matches!(event, Event::MappingStart(..)).then(BTreeSet::new);
                self.open.push(Collection { keys, nodes: 0, anchor: *anchor, size: 1 });
            }
            Event::MappingEnd | Event::SequenceEnd => {
                if let Some(closed) = self.open.pop() {
                    self.complete(closed.anchor, closed.size);
                }
            }
            Event::Alias(anchor) => {
                let unknown = "the alias names an anchor around it, or one of another document";
                let size = *self.anchors.get(anchor).ok_or(unknown)?;
                self.expanded += size;
                if self.expanded > EXPANDED_BYTES_MAX {
                    let limit = EXPANDED_BYTES_MAX >> 20;
                    return Err(format!("the aliases stand for more than {limit} MiB"));
                }
                self.complete(0, size);
            }
            Event::Nothing | Event::StreamStart | Event::StreamEnd | Event::DocumentEnd => {}
        }
        Ok(())
    }

    /// Counts a node that has ended.
    fn complete(&mut self, anchor: usize, size: usize) {
        if anchor != 0 {
            self.anchors.insert(anchor, size);
        }
        if let Some(parent) = self.open.last_mut() {
            parent.nodes += 1;
            parent.size += size;
        }
    }
}

fn check_tag(tag: Option<&Tag>) -> Result<(), String> {
    match tag.is_some_and(|tag| tag.handle.len() > TAG_PREFIX_MAX) {
        true => Err(format!("the prefix of the tag is longer than {TAG_PREFIX_MAX} bytes")),
        false => Ok(()),
    }
}
