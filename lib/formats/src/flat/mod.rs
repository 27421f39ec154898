//! Turns a file into flat properties as Spring does: `a: {b: [x]}` becomes `a.b[0] = x`.
//!
//! | module | contents |
//! |---|---|
//! | `tree` | builds the values of YAML and JSON documents |
//! | `scalar` | the types of plain scalars in YAML 1.1 |
//! | `entries` | reads Java's properties in XML |

mod entries;
mod scalar;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::BTreeMap;
use std::fmt::Write as _;

use model::row::AppFormatV1;
use serde_json::Value;

pub use self::scalar::plain_scalar;
use self::tree::{NodeKind, ValueNode};
use crate::report::Problem;
use crate::source::DecodedText;
use crate::{check, properties};

/// Most properties of a file, with its aliases expanded.
pub const PROPERTIES_MAX: usize = 100_000;
/// Most bytes of the keys and values of a file together, with its aliases expanded.
pub const FLAT_BYTES_MAX: usize = 16 << 20;

/// A property with its place in the file.
#[derive(Debug, Clone, PartialEq)]
pub struct FlatProperty {
    /// The whole key.
    pub key: String,
    /// A string, a number or a boolean. Null, an empty list and an empty map are `""`.
    pub value: Value,
    /// Line and column, which both begin at 1. They are not known in JSON and XML.
    pub place: Option<(u32, u32)>,
}

/// The spelling of the keys that YAML reads as numbers or booleans.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TypedKeySpelling {
    /// Their value in brackets, as in Spring: `a[404]`.
    Bracketed,
    /// Their text, which cannot be taken for an index: `a.404`.
    AsWritten,
}

/// Returns the properties of each document that has any, in the order of the file. If a key is
/// repeated, its last value counts. Formats other than properties, JSON and XML are read as YAML.
pub fn documents(format: AppFormatV1, content: &[u8]) -> Result<Vec<Vec<FlatProperty>>, Problem> {
    documents_with(format, content, TypedKeySpelling::Bracketed)
}

/// Like [`documents`], with a choice of the spelling of keys.
pub fn documents_with(
    format: AppFormatV1,
    content: &[u8],
    keys: TypedKeySpelling,
) -> Result<Vec<Vec<FlatProperty>>, Problem> {
    let mut output = FlatDocuments::default();
    if format == AppFormatV1::Xml {
        entries::read(content, &mut output)?;
        return Ok(output.finish());
    }
    if format == AppFormatV1::Properties {
        read_properties(content, &mut output)?;
        return Ok(output.finish());
    }
    let is_json = format == AppFormatV1::Json;
    let format = if is_json { format } else { AppFormatV1::Yaml };
    if let Some(problem) = check(format, content).into_iter().next() {
        return Err(problem);
    }
    let text = DecodedText::new(content).text;
    for root in if is_json { tree::of_json(&text)? } else { tree::of_yaml(&text, keys)? } {
        match &root.kind {
            NodeKind::Scalar(Value::Null) => {}
            NodeKind::Map(members) if members.is_empty() => {}
            NodeKind::Map(_) => output.add_node(&mut String::new(), &root)?,
            _ => output.add_node(&mut "document".to_owned(), &root)?,
        }
        output.end_document();
    }
    Ok(output.finish())
}

/// Reads a properties file, in which the line `#---` or `!---` begins another document.
fn read_properties(content: &[u8], output: &mut FlatDocuments) -> Result<(), Problem> {
    let (text, list) = properties::list(content)?;
    let (mut line, mut end) = (1, 0);
    let count_lines = |text: &str| u32::try_from(text.matches('\n').count()).unwrap_or(0);
    for property in list {
        let between = text.get(end..property.lines.start).unwrap_or_default();
        if separates_documents(between) {
            output.end_document();
        }
        line += count_lines(between);
        let place = Some((line, 1));
        if let Some(name) = property.key.strip_suffix("[]") {
            let lines = text.get(property.lines.clone()).unwrap_or_default();
            for (index, value) in properties::elements(lines).into_iter().enumerate() {
                output.add(FlatProperty {
                    key: format!("{name}[{index}]"),
                    value: value.into(),
                    place,
                })?;
            }
        } else if !property.key.is_empty() {
            output.add(FlatProperty { key: property.key, value: property.value.into(), place })?;
        }
        end = property.lines.end;
        line += count_lines(text.get(property.lines).unwrap_or_default());
    }
    Ok(())
}

/// Whether the lines between two properties begin another document. As in Spring, a separator is a
/// plain comment if it directly follows a comment of its kind, or if another comment follows it.
fn separates_documents(between: &str) -> bool {
    let (mut separates, mut last_mark) = (false, None);
    for line in between.lines() {
        let mark = line.trim_start().chars().next();
        if mark != last_mark && matches!(line.trim_end(), "#---" | "!---") {
            separates = true;
        } else {
            (separates, last_mark) = (separates && mark.is_none(), mark);
        }
    }
    separates
}

/// Collects the properties of a file within the limits.
#[derive(Default)]
struct FlatDocuments {
    complete: Vec<Vec<FlatProperty>>,
    current: Vec<FlatProperty>,
    /// The position of each key in `current`.
    positions: BTreeMap<String, usize>,
    count: usize,
    bytes: usize,
}

impl FlatDocuments {
    /// Adds the properties of a node whose key is `key`.
    fn add_node(&mut self, key: &mut String, node: &ValueNode) -> Result<(), Problem> {
        let length = key.len();
        let value = match &node.kind {
            NodeKind::Map(members) if !members.is_empty() => {
                for (name, member) in members {
                    if length > 0 && !name.starts_with('[') {
                        key.push('.');
                    }
                    key.push_str(name);
                    self.add_node(key, member)?;
                    key.truncate(length);
                }
                return Ok(());
            }
            NodeKind::List(items) if !items.is_empty() => {
                for (index, item) in items.iter().enumerate() {
                    let _ = write!(key, "[{index}]");
                    self.add_node(key, item)?;
                    key.truncate(length);
                }
                return Ok(());
            }
            NodeKind::Scalar(value) if !value.is_null() => value.clone(),
            _ => Value::from(""),
        };
        self.add(FlatProperty { key: key.clone(), value, place: node.place })
    }

    fn add(&mut self, property: FlatProperty) -> Result<(), Problem> {
        self.count += 1;
        self.bytes += property.key.len() + property.value.as_str().map_or(0, str::len);
        if self.count > PROPERTIES_MAX || self.bytes > FLAT_BYTES_MAX {
            let size = FLAT_BYTES_MAX >> 20;
            let text = format!("the file has more than {PROPERTIES_MAX} properties or {size} MiB");
            return Err(problem(property.place, text));
        }
        let position = *self.positions.entry(property.key.clone()).or_insert(self.current.len());
        match self.current.get_mut(position) {
            Some(earlier) => *earlier = property,
            None => self.current.push(property),
        }
        Ok(())
    }

    fn end_document(&mut self) {
        self.positions.clear();
        if !self.current.is_empty() {
            self.complete.push(std::mem::take(&mut self.current));
        }
    }

    fn finish(mut self) -> Vec<Vec<FlatProperty>> {
        self.end_document();
        self.complete
    }
}

fn problem(place: Option<(u32, u32)>, text: impl Into<String>) -> Problem {
    let (line, column) = place.unwrap_or((1, 1));
    Problem { line, column, text: text.into() }
}
