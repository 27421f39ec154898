//! The items in the content of a file, and their changes (no I/O).
//!
//! A properties file has an item for each key. The comment of an item is the line above it. A
//! change rewrites only the lines of its items, because people edit the same file. A file of another
//! format has the single item `content`, unless it is empty.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use adapter::http::StatusCode;
use formats::properties::{self, Property};
use model::row::AppFormatV1;
use model::text::encoding;
use serde_json::{Map, Value};

use crate::error::{ApolloError, ApolloResult};

/// The key of the only item of a file that is not a properties file.
pub(crate) const CONTENT: &str = "content";

/// A key with its value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Item {
    pub(crate) key: String,
    pub(crate) value: String,
    /// Empty if there is none.
    pub(crate) comment: String,
}

/// A content with its items.
#[derive(Debug, Clone)]
pub(crate) struct Document {
    pub(crate) format: AppFormatV1,
    pub(crate) text: String,
    /// Each key once, in the order of the file.
    pub(crate) items: Vec<Item>,
    properties: Vec<Property>,
}

impl Document {
    pub(crate) fn parse(format: AppFormatV1, content: &[u8]) -> ApolloResult<Self> {
        if format != AppFormatV1::Properties {
            let decoded = encoding::decode(content);
            let text = decoded.unwrap_or_else(|_| String::from_utf8_lossy(content)).into_owned();
            let item = Item { key: CONTENT.into(), value: text.clone(), comment: String::new() };
            let items = if text.is_empty() { Vec::new() } else { vec![item] };
            return Ok(Self { format, text, items, properties: Vec::new() });
        }
        let (text, properties) = properties::list(content).map_err(|problem| {
            let message = format!("invalid properties in line {}: {}", problem.line, problem.text);
            ApolloError::new(StatusCode::UNPROCESSABLE_ENTITY, message)
        })?;
        let (mut items, mut places, mut end) = (Vec::<Item>::new(), BTreeMap::new(), 0);
        for Property { key, value, lines } in &properties {
            let (_, comment) = split_comment(&text[end..lines.start]);
            let item = Item { key: key.clone(), value: value.clone(), comment: comment.into() };
            let place = *places.entry(key.as_str()).or_insert(items.len());
            match items.get_mut(place) {
                Some(earlier) => *earlier = item,
                None => items.push(item),
            }
            end = lines.end;
        }
        Ok(Self { format, text, items, properties })
    }

    pub(crate) fn item(&self, key: &str) -> Option<&Item> {
        self.items.iter().find(|item| item.key == key)
    }

    /// Adds the keys and values to an object. They replace those that it has.
    pub(crate) fn add_to(self, configurations: &mut Map<String, Value>) {
        configurations.extend(self.items.into_iter().map(|item| (item.key, item.value.into())));
    }

    /// Returns the document with the items `set`, and without the keys `removed`.
    pub(crate) fn changed(&self, set: &[Item], removed: &[&str]) -> ApolloResult<Self> {
        if self.format != AppFormatV1::Properties {
            if set.iter().any(|item| item.key != CONTENT) {
                return Err(ApolloError::invalid("this namespace has only the item content"));
            }
            let text = set.last().map_or(self.text.as_str(), |item| item.value.as_str());
            let text = if removed.contains(&CONTENT) { "" } else { text };
            return Self::parse(self.format, text.as_bytes());
        }
        // An item is taken out once it is written, so that repetitions of its key disappear.
        let mut changes: BTreeMap<&str, Option<&Item>> = BTreeMap::new();
        changes.extend(set.iter().map(|item| (item.key.as_str(), Some(item))));
        changes.extend(removed.iter().map(|key| (*key, None)));
        let (mut text, mut end) = (String::with_capacity(self.text.len()), 0);
        for Property { key, lines, .. } in &self.properties {
            match changes.get_mut(key.as_str()) {
                None => text.push_str(&self.text[end..lines.end]),
                Some(change) => {
                    text.push_str(split_comment(&self.text[end..lines.start]).0);
                    change.take().into_iter().for_each(|item| write_item(&mut text, item));
                }
            }
            end = lines.end;
        }
        text.push_str(&self.text[end..]);
        for item in set.iter().filter_map(|item| changes.remove(item.key.as_str()).flatten()) {
            if !text.is_empty() && !text.ends_with('\n') {
                text.push('\n');
            }
            // The last line must neither continue in the new one, nor become its comment.
            if text.ends_with("\\\n") || !split_comment(&text).1.is_empty() {
                text.push('\n');
            }
            write_item(&mut text, item);
        }
        let changed = Self::parse(self.format, text.as_bytes());
        changed.map_err(|error| ApolloError::invalid(error.message))
    }

    /// Returns the document with the changes that have led from `base` to `draft`.
    pub(crate) fn merged(&self, base: &Self, draft: &Self) -> ApolloResult<Self> {
        let mut unseen: BTreeMap<&str, &Item> =
            base.items.iter().map(|item| (item.key.as_str(), item)).collect();
        let set = draft.items.iter().filter(|item| unseen.remove(item.key.as_str()) != Some(*item));
        let set: Vec<Item> = set.cloned().collect();
        self.changed(&set, &unseen.into_keys().collect::<Vec<_>>())
    }
}

/// Splits whole lines into the comment in the last one, if it has any, and the text before it.
fn split_comment(lines: &str) -> (&str, &str) {
    let without_end = lines.strip_suffix('\n').unwrap_or(lines);
    let start = without_end.rfind('\n').map_or(0, |end| end + 1);
    match without_end[start..].trim_start().strip_prefix('#') {
        Some(comment) => (&lines[..start], comment.trim()),
        None => (lines, ""),
    }
}

fn write_item(text: &mut String, item: &Item) {
    if !item.comment.is_empty() {
        let _ = writeln!(text, "# {}", item.comment.replace(char::is_control, " "));
    }
    write_property(text, &item.key, &item.value, false);
}

/// Writes a line of a properties file. `as_java` escapes all that Java does, including characters
/// outside ASCII. Otherwise, the line has only the necessary escapes.
pub(crate) fn write_property(text: &mut String, key: &str, value: &str, as_java: bool) {
    for (part, is_key, end) in [(key, true, '='), (value, false, '\n')] {
        for (at, character) in part.char_indices() {
            let is_escaped = match character {
                '\\' => true,
                ' ' => is_key || at == 0,
                '=' | ':' | '#' | '!' => is_key || as_java,
                _ => false,
            };
            let needs_number = character.is_control()
                || character == '\u{feff}'
                || (as_java && !character.is_ascii());
            match character {
                '\n' => text.push_str("\\n"),
                '\r' => text.push_str("\\r"),
                '\t' => text.push_str("\\t"),
                _ if is_escaped => text.extend(['\\', character]),
                _ if needs_number => {
                    for unit in character.encode_utf16(&mut [0; 2]) {
                        let _ = write!(text, "\\u{unit:04X}");
                    }
                }
                _ => text.push(character),
            }
        }
        text.push(end);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn document(text: &str) -> Document {
        Document::parse(AppFormatV1::Properties, text.as_bytes()).expect("valid")
    }

    fn item(key: &str, value: &str, comment: &str) -> Item {
        Item { key: key.into(), value: value.into(), comment: comment.into() }
    }

    #[test]
    fn a_change_keeps_the_other_lines() {
        let old =
            document("# head\r\n\r\n# why\r\nz = 1\r\n  b: x\\\r\n  y\r\nz=2\r\nc 3\r\n# end");
        assert_eq!(old.items, [item("z", "2", ""), item("b", "xy", ""), item("c", "3", "")]);
        let new = old.changed(&[item("z", "9", "new"), item("a b", " ü=", "")], &["b"]);
        let text = "# head\n\n# new\nz=9\nc 3\n# end\n\na\\ b=\\ ü=\n";
        assert_eq!(new.map(|new| new.text).as_deref(), Ok(text));
    }

    #[test]
    fn other_formats_have_one_item() {
        let empty = Document::parse(AppFormatV1::Yaml, b"").expect("valid");
        assert!(empty.items.is_empty() && empty.changed(&[item("a", "1", "")], &[]).is_err());
        let filled = empty.changed(&[item(CONTENT, "a: 1\r\n", "")], &[]).expect("valid");
        assert_eq!(filled.items, [item(CONTENT, "a: 1\r\n", "")]);
    }

    #[test]
    fn a_draft_keeps_its_changes_on_a_newer_release() {
        let (base, draft) = (document("a=1\nb=1\nc=1\n"), document("a=2\nc=1\nd=1\n"));
        let merged = document("a=1\nb=1\nc=3\ne=1\n").merged(&base, &draft).expect("valid");
        assert_eq!(merged.text, "a=2\nc=3\ne=1\nd=1\n");
    }

    proptest! {
        #[test]
        fn any_item_can_be_set_in_any_file(
            text in "[ab=:# \\\\\n]{0,30}",
            key in "(?s:[ab#= ]|.){1,5}",
            value in "(?s:[\\\\ =\n]|.){0,8}",
        ) {
            let old = document(&text);
            let set = [item(&key, &value, "why")];
            let new = old.changed(&set, &[]).expect("valid");
            prop_assert_eq!(new.item(&key), set.first());
            for other in old.items.iter().filter(|other| other.key != key) {
                prop_assert_eq!(new.item(&other.key).map(|it| &it.value), Some(&other.value));
            }
            let mut line = String::new();
            write_property(&mut line, &key, &value, true);
            prop_assert!(line.is_ascii());
            prop_assert_eq!(document(&line).items, [item(&key, &value, "")]);
        }
    }
}
