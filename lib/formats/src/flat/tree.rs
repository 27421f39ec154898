//! Builds the values of YAML and JSON documents that have passed their checks.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use granit_parser::{Event, Marker, ScalarStyle};
use serde_json::Value;

use super::{TypedKeySpelling, plain_scalar, problem};
use crate::DEPTH_MAX;
use crate::report::{Problem, too_deep};
use crate::yaml::{repaired, yaml_events};

/// Most members that the merge keys of a file may copy.
const MERGED_MAX: usize = 1_000_000;

type Place = Option<(u32, u32)>;
type Member = (Rc<str>, Rc<ValueNode>);

/// A value. Aliases share it, so a tree is never much larger than its file.
pub(super) struct ValueNode {
    pub(super) kind: NodeKind,
    pub(super) place: Place,
    /// The text of a YAML scalar, for its use as a key.
    text: Option<Rc<str>>,
    /// Whether it is `<<` without quotes.
    is_merge_key: bool,
    /// Number of levels of lists and maps in it. Aliases can make it higher than the file's.
    depth: usize,
}

pub(super) enum NodeKind {
    Scalar(Value),
    List(Vec<Rc<ValueNode>>),
    Map(Vec<Member>),
}

impl ValueNode {
    fn new(kind: NodeKind, place: Place) -> Self {
        let deepest = match &kind {
            NodeKind::Scalar(_) => None,
            NodeKind::List(items) => items.iter().map(|item| item.depth).max(),
            NodeKind::Map(members) => members.iter().map(|(_, member)| member.depth).max(),
        };
        let depth = deepest.map_or(0, |depth| depth + 1);
        Self { kind, place, text: None, is_merge_key: false, depth }
    }
}

/// Returns the only document of a JSON text.
pub(super) fn of_json(text: &str) -> Result<Vec<Rc<ValueNode>>, Problem> {
    fn node(value: Value) -> Rc<ValueNode> {
        let kind = match value {
            Value::Array(items) => NodeKind::List(items.into_iter().map(node).collect()),
            Value::Object(members) => NodeKind::Map(
                members.into_iter().map(|(name, value)| (name.into(), node(value))).collect(),
            ),
            scalar => NodeKind::Scalar(scalar),
        };
        Rc::new(ValueNode::new(kind, None))
    }
    let value = serde_json::from_str(text).map_err(|error| {
        let place = u32::try_from(error.line()).ok().map(|line| (line, 1));
        problem(place, error.to_string().split(" at line ").next().unwrap_or_default())
    })?;
    Ok(vec![node(value)])
}

/// Returns the documents of a YAML text.
pub(super) fn of_yaml(text: &str, keys: TypedKeySpelling) -> Result<Vec<Rc<ValueNode>>, Problem> {
    // The nodes of the collection that is being read, and at last the documents.
    let mut nodes: Vec<Rc<ValueNode>> = Vec::new();
    // For each open collection: the nodes of its parent, its anchor and its place.
    let mut open = Vec::new();
    let (mut anchors, mut merged) = (BTreeMap::new(), 0);
    let text = repaired(text);
    for item in yaml_events(&text) {
        let (event, span) = item.map_err(|error| problem(place(error.marker()), "invalid YAML"))?;
        let here = place(&span.start);
        let (node, anchor) = match event {
            Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                let is_typed = match tag {
                    Some(tag) => tag.is_yaml_core_schema() && tag.suffix() != "str",
                    None => matches!(style, ScalarStyle::Plain { .. }),
                };
                let value = if is_typed { plain_scalar(&text) } else { Value::from(&*text) };
                let text = Some(match value {
                    Value::Number(_) | Value::Bool(_) | Value::Null
                        if keys == TypedKeySpelling::Bracketed =>
                    {
                        Rc::from(format!("[{value}]"))
                    }
                    _ => Rc::from(&*text),
                });
                let is_merge_key = is_typed && value == "<<";
                (
                    ValueNode {
                        text,
                        is_merge_key,
                        ..ValueNode::new(NodeKind::Scalar(value), here)
                    },
                    anchor,
                )
            }
            Event::Alias { anchor_id: anchor, .. } => {
                nodes.extend(anchors.get(&anchor).map(Rc::clone));
                continue;
            }
            Event::MappingStart { anchor_id: anchor, .. }
            | Event::SequenceStart { anchor_id: anchor, .. } => {
                open.push((std::mem::take(&mut nodes), anchor, here));
                continue;
            }
            end @ (Event::MappingEnd { .. } | Event::SequenceEnd { .. }) => {
                let Some((outer, anchor, start)) = open.pop() else { continue };
                let inner = std::mem::replace(&mut nodes, outer);
                let kind = match end {
                    Event::MappingEnd { .. } => NodeKind::Map(members(&inner, &mut merged)?),
                    _ => NodeKind::List(inner),
                };
                (ValueNode::new(kind, start), anchor)
            }
            _ => continue,
        };
        if node.depth > DEPTH_MAX {
            return Err(problem(node.place, too_deep()));
        }
        let node = Rc::new(node);
        if anchor != 0 {
            anchors.insert(anchor, Rc::clone(&node));
        }
        nodes.push(node);
    }
    Ok(nodes)
}

/// Pairs the keys and values of a mapping. A merge key, `<<`, adds the members of other mappings
/// that this one lacks. `merged` counts the members that were looked at for this.
fn members(nodes: &[Rc<ValueNode>], merged: &mut usize) -> Result<Vec<Member>, Problem> {
    let (pairs, _) = nodes.as_chunks::<2>();
    let mut names: BTreeSet<&str> =
        pairs.iter().filter_map(|[key, _]| key.text.as_deref()).collect();
    let mut all = Vec::with_capacity(pairs.len());
    for [key, value] in pairs {
        let Some(name) = &key.text else {
            // A placeholder that was not filled in, such as `{{x}}`, is a map with a map as its key.
            all.push((format!("[{}]", java_text(key, merged)?).into(), Rc::clone(value)));
            continue;
        };
        if !key.is_merge_key {
            all.push((Rc::clone(name), Rc::clone(value)));
            continue;
        }
        let others = match &value.kind {
            NodeKind::List(items) => items.as_slice(),
            _ => std::slice::from_ref(value),
        };
        for other in others {
            let NodeKind::Map(members) = &other.kind else {
                return Err(problem(key.place, "only mappings can be merged"));
            };
            *merged += 1 + members.len();
            if *merged > MERGED_MAX {
                return Err(problem(key.place, format!("more than {MERGED_MAX} keys are merged")));
            }
            for member in members {
                if names.insert(&member.0) {
                    all.push(member.clone());
                }
            }
        }
    }
    Ok(all)
}

/// Returns a value as Java prints it. Adds the length to `copied`, because aliases can make it large.
fn java_text(node: &ValueNode, copied: &mut usize) -> Result<String, Problem> {
    let text = match &node.kind {
        NodeKind::Scalar(Value::String(text)) => text.clone(),
        NodeKind::Scalar(Value::Null) => String::new(),
        NodeKind::Scalar(value) => value.to_string(),
        NodeKind::List(items) => {
            let items = items.iter().map(|item| java_text(item, copied));
            format!("[{}]", items.collect::<Result<Vec<_>, _>>()?.join(", "))
        }
        NodeKind::Map(members) => {
            let pair = |(name, value): &Member| {
                let typed = name.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
                Ok(format!("{}={}", typed.unwrap_or(name), java_text(value, copied)?))
            };
            format!("{{{}}}", members.iter().map(pair).collect::<Result<Vec<_>, _>>()?.join(", "))
        }
    };
    *copied += 1 + text.len();
    if *copied > MERGED_MAX { Err(problem(node.place, "the keys are too large")) } else { Ok(text) }
}

fn place(marker: &Marker) -> Place {
    u32::try_from(marker.line()).ok().zip(u32::try_from(marker.col() + 1).ok())
}
