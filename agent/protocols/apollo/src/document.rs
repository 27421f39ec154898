//! The items in the content of a file, and their changes (no I/O).
//!
//! A properties file has an item for each key. The comment of an item is the line above it. A
//! change rewrites only the lines of its items, because people edit the same file. A file of another
//! format has the single item `content`, unless it is empty.

use std::collections::BTreeMap;

use adapter::http::StatusCode;
use bytes::Bytes;
use formats::Problem;
pub(crate) use formats::properties::PropertyItem as ConfigItem;
use formats::properties::{PropertiesFile, PropertyChange};
use model::row::AppFormatV1;
use serde_json::{Map, Value};

use crate::error::{ApolloError, ApolloResult};

/// The key of the only item of a file that is not a properties file.
pub(crate) const CONTENT: &str = "content";

/// A content with its items.
#[derive(Debug, Clone)]
pub(crate) struct ParsedFile {
    pub(crate) format: AppFormatV1,
    /// The bytes to store, in the encoding of the file.
    pub(crate) content: Bytes,
    pub(crate) text: String,
    /// Each key once, in the order of the file.
    pub(crate) items: Vec<ConfigItem>,
}

impl ParsedFile {
    pub(crate) fn parse(format: AppFormatV1, content: &[u8]) -> ApolloResult<Self> {
        if format != AppFormatV1::Properties {
            let text = formats::text_of(content).into_owned();
            let item =
                ConfigItem { key: CONTENT.into(), value: text.clone(), comment: String::new() };
            let items = if text.is_empty() { Vec::new() } else { vec![item] };
            return Ok(Self { format, content: Bytes::copy_from_slice(content), text, items });
        }
        PropertiesFile::parse(content).map(Self::of_properties).map_err(|problem| {
            ApolloError::new(StatusCode::UNPROCESSABLE_ENTITY, message(&problem))
        })
    }

    fn of_properties(file: PropertiesFile) -> Self {
        Self {
            format: AppFormatV1::Properties,
            content: Bytes::copy_from_slice(file.content()),
            text: file.text().to_owned(),
            items: file.items(),
        }
    }

    pub(crate) fn item(&self, key: &str) -> Option<&ConfigItem> {
        self.items.iter().find(|item| item.key == key)
    }

    pub(crate) fn by_key(&self) -> BTreeMap<&str, &ConfigItem> {
        self.items.iter().map(|item| (item.key.as_str(), item)).collect()
    }

    /// Adds the keys and values to an object. They replace those that it has.
    pub(crate) fn add_to(self, configurations: &mut Map<String, Value>) {
        configurations.extend(self.items.into_iter().map(|item| (item.key, item.value.into())));
    }

    /// Returns the document with the items `set`, and without the keys `removed`.
    pub(crate) fn changed(&self, set: &[ConfigItem], removed: &[&str]) -> ApolloResult<Self> {
        if self.format != AppFormatV1::Properties {
            if set.iter().any(|item| item.key != CONTENT) {
                return Err(ApolloError::invalid("this namespace has only the item content"));
            }
            let text = set.last().map_or(self.text.as_str(), |item| item.value.as_str());
            let text = if removed.contains(&CONTENT) { "" } else { text };
            return Self::parse(
                self.format,
                if text == self.text { &self.content } else { text.as_bytes() },
            );
        }
        let set = set.iter().map(|ConfigItem { key, value, comment }| PropertyChange {
            key,
            value: Some(value),
            comment: Some(comment),
        });
        let removed =
            removed.iter().map(|key| PropertyChange { key, value: None, comment: Some("") });
        let changes: Vec<_> = set.chain(removed).collect();
        let changed = PropertiesFile::parse(&self.content).and_then(|file| file.edit(&changes));
        changed.map(Self::of_properties).map_err(|problem| ApolloError::invalid(message(&problem)))
    }

    /// Returns the document with the changes that have led from `base` to `draft`.
    pub(crate) fn merged(&self, base: &Self, draft: &Self) -> ApolloResult<Self> {
        let mut unseen = base.by_key();
        let set = draft.items.iter().filter(|item| unseen.remove(item.key.as_str()) != Some(*item));
        let set: Vec<ConfigItem> = set.cloned().collect();
        self.changed(&set, &unseen.into_keys().collect::<Vec<_>>())
    }
}

fn message(problem: &Problem) -> String {
    format!("invalid properties in line {}: {}", problem.line, problem.text)
}

#[cfg(test)]
mod tests {
    use formats::properties::write_property;
    use proptest::prelude::*;

    use super::*;

    fn document(text: &str) -> ParsedFile {
        ParsedFile::parse(AppFormatV1::Properties, text.as_bytes()).expect("valid")
    }

    fn item(key: &str, value: &str, comment: &str) -> ConfigItem {
        ConfigItem { key: key.into(), value: value.into(), comment: comment.into() }
    }

    #[test]
    fn a_change_keeps_the_other_lines() {
        let old =
            document("# head\r\n\r\n# why\r\nz = 1\r\n  b: x\\\r\n  y\r\nz=2\r\nc 3\r\n# end");
        assert_eq!(old.items, [item("z", "2", ""), item("b", "xy", ""), item("c", "3", "")]);
        let new = old.changed(&[item("z", "9", "new"), item("a b", " ü=", "")], &["b"]);
        let text = "# head\n\n# new\nz = 9\nc 3\n# end\n\na\\ b=\\ ü=\n";
        assert_eq!(new.map(|new| new.text).as_deref(), Ok(text));
    }

    #[test]
    fn a_change_keeps_the_encoding_and_the_line_ends() {
        let cases: [(&[u8], &[u8]); 3] = [
            (b"n=\xc9\xcc\r\nt=1\r\n", b"n=\xc9\xcc\r\nt=\\u20AC\r\n"),
            ("\u{feff}t=1\r".as_bytes(), "\u{feff}t=€\r".as_bytes()),
            (b"\xff\xfet\0", b"\xff\xfet\0=\0\xac\x20\n\0"),
        ];
        for (old, new) in cases {
            let old = ParsedFile::parse(AppFormatV1::Properties, old).expect("valid");
            assert_eq!(old.changed(&[item("t", "€", "")], &[]).expect("valid").content, new);
        }
    }

    #[test]
    fn other_formats_have_one_item() {
        let empty = ParsedFile::parse(AppFormatV1::Yaml, b"").expect("valid");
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
