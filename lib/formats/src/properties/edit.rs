//! Changes single keys of a properties file. People edit the same file, so all other lines keep
//! their bytes.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{Property, list, write_property};
use crate::report::Problem;
use crate::source::{encode_like, text_of};

/// A key with its value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PropertyItem {
    /// The key without escapes.
    pub key: String,
    /// The value without escapes.
    pub value: String,
    /// The comment with `#` in the line above; empty if there is none.
    pub comment: String,
}

/// A change of one key. A new key is added at the end, and a repeated key is left only once.
#[derive(Debug, Clone, Copy)]
pub struct PropertyChange<'a> {
    /// The key.
    pub key: &'a str,
    /// The new value. `None` removes the key.
    pub value: Option<&'a str>,
    /// The new comment; an empty one removes it. `None` leaves the line above as it is.
    pub comment: Option<&'a str>,
}

/// A valid properties file.
#[derive(Debug, Clone)]
pub struct PropertiesFile {
    content: Vec<u8>,
    text: String,
    properties: Vec<Property>,
}

impl PropertiesFile {
    /// Reads a file. Fails with its first problem.
    pub fn parse(content: &[u8]) -> Result<Self, Problem> {
        let (text, properties) = list(content)?;
        Ok(Self { content: content.to_vec(), text, properties })
    }

    /// Returns the bytes of the file.
    pub fn content(&self) -> &[u8] {
        &self.content
    }

    /// Returns the text of the file, with `\n` as line end.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns each key once, in the order of the file.
    pub fn items(&self) -> Vec<PropertyItem> {
        let (mut items, mut places, mut end) = (Vec::new(), BTreeMap::new(), 0);
        for Property { key, value, lines } in &self.properties {
            let comment = split_comment(&self.text[end..lines.start]).1.to_owned();
            let item = PropertyItem { key: key.clone(), value: value.clone(), comment };
            let place = *places.entry(key.as_str()).or_insert(items.len());
            match items.get_mut(place) {
                Some(earlier) => *earlier = item,
                None => items.push(item),
            }
            end = lines.end;
        }
        items
    }

    /// Returns the file with these changes. Of several changes of a key, the last one counts. Fails
    /// if the result exceeds a limit, or cannot be written in the encoding of the file.
    pub fn edit(&self, changes: &[PropertyChange<'_>]) -> Result<Self, Problem> {
        let original = text_of(&self.content);
        if encode_like(&original, &self.content).as_ref() != Some(&self.content) {
            return Err(unwritable_encoding());
        }
        let mut pending: BTreeMap<_, _> = changes.iter().map(|it| (it.key, *it)).collect();
        let (mut new, mut end) = (EditedText::new(&self.text, &original), 0);
        for Property { key, value, lines } in &self.properties {
            let start = std::mem::replace(&mut end, lines.end);
            let Some(change) = pending.get_mut(key.as_str()) else {
                new.keep(start..lines.end);
                continue;
            };
            // The value is taken out, so that repetitions of the key disappear.
            let wanted = change.value.take();
            let (above, old_comment) = split_comment(&self.text[start..lines.start]);
            match change.comment.map(|comment| if wanted.is_some() { comment } else { "" }) {
                Some(comment) if comment != old_comment => {
                    new.keep(start..start + above.len());
                    new.add_comment(comment);
                }
                _ => new.keep(start..lines.start),
            }
            match wanted {
                Some(wanted) if wanted == value => new.keep(lines.clone()),
                Some(wanted) => {
                    new.add_property(key, wanted, before_value(&self.text[lines.clone()]));
                }
                None => {}
            }
        }
        new.keep(end..self.text.len());
        for change in changes.iter().filter_map(|change| pending.remove(change.key)) {
            if let Some(value) = change.value {
                new.end_last_line();
                new.add_comment(change.comment.unwrap_or_default());
                new.add_property(change.key, value, None);
            }
        }
        Self::parse(&encode_like(&new.text, &self.content).ok_or_else(unwritable_encoding)?)
    }
}

fn unwritable_encoding() -> Problem {
    let text = "this encoding cannot be written; save the file as UTF-8".to_owned();
    Problem { line: 1, column: 1, text }
}

/// Joins parts of the original text, with their own line ends, and new lines.
struct EditedText<'a> {
    original: &'a str,
    /// The position of each line end that is CRLF in the original, in the text that has only `\n`.
    long_ends: Vec<usize>,
    /// Whether the file writes other characters than ASCII as escapes, as Java's tools do.
    uses_escapes: bool,
    text: String,
}

impl<'a> EditedText<'a> {
    fn new(normalized: &str, original: &'a str) -> Self {
        let long_ends = original.match_indices("\r\n").enumerate();
        Self {
            original,
            long_ends: long_ends.map(|(earlier, (position, _))| position - earlier).collect(),
            uses_escapes: normalized.is_ascii() && normalized.contains("\\u"),
            text: String::with_capacity(original.len()),
        }
    }

    /// Copies a range of the text that has only `\n`.
    fn keep(&mut self, range: Range<usize>) {
        let place = |at: usize| at + self.long_ends.partition_point(|end| *end < at);
        self.text.push_str(&self.original[place(range.start)..place(range.end)]);
    }

    /// Adds a line with the end of the previous line, or else with the first end of the file.
    fn add_line(&mut self, line: &str) {
        let known = ["\r\n", "\n", "\r"];
        let previous = known.into_iter().find(|end| self.text.ends_with(end));
        let first = || {
            let rest = &self.original[self.original.find(['\r', '\n'])?..];
            known.into_iter().find(|end| rest.starts_with(end))
        };
        let end = previous.or_else(first).unwrap_or("\n");
        self.text.extend([line, end]);
    }

    fn add_comment(&mut self, comment: &str) {
        if !comment.is_empty() {
            self.add_line(&format!("# {}", comment.replace(char::is_control, " ")));
        }
    }

    /// Adds a property. `start` is the text to write before the value, in place of the key and `=`.
    fn add_property(&mut self, key: &str, value: &str, start: Option<&str>) {
        let key = if start.is_some() { "" } else { key };
        let mut line = String::new();
        let is_ascii = key.is_ascii() && value.is_ascii();
        write_property(&mut line, key, value, self.uses_escapes && !is_ascii);
        if let Some(start) = start {
            line.replace_range(..1, start);
        }
        self.add_line(line.trim_end_matches('\n'));
    }

    /// Makes sure that the last line neither continues in the next one, nor becomes its comment.
    fn end_last_line(&mut self) {
        if !self.text.is_empty() && !self.text.ends_with(['\r', '\n']) {
            self.add_line("");
        }
        let lines = self.text.strip_suffix('\n').unwrap_or(&self.text);
        let lines = lines.strip_suffix('\r').unwrap_or(lines);
        let last = lines.rsplit(['\r', '\n']).next().unwrap_or_default();
        if last.ends_with('\\') || !split_comment(last).1.is_empty() {
            self.add_line("");
        }
    }
}

/// Returns the beginning of a property up to its value, if that is a key without escapes and `=` or `:`.
fn before_value(property: &str) -> Option<&str> {
    const BLANKS: [char; 3] = [' ', '\t', '\u{c}'];
    let (key, rest) = property.split_once(['=', ':'])?;
    let is_plain =
        !key.trim_matches(BLANKS).contains(|c| BLANKS.contains(&c) || "\\\n".contains(c));
    is_plain.then(|| &property[..property.len() - rest.trim_start_matches(BLANKS).len()])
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn edited(content: &[u8], key: &str, value: Option<&str>) -> PropertiesFile {
        let change = PropertyChange { key, value, comment: None };
        PropertiesFile::parse(content).and_then(|file| file.edit(&[change])).expect("valid")
    }

    #[test]
    fn a_changed_key_keeps_its_separator() {
        for (before, after) in
            [("t = 5\n", "t = 20\n"), ("  t : 5\n", "  t : 20\n"), ("t a=5\n", "t=20\n")]
        {
            assert_eq!(edited(before.as_bytes(), "t", Some("20")).text(), after);
        }
    }

    #[test]
    fn other_lines_keep_their_bytes() {
        let cases: [(&[u8], Option<&str>, &[u8]); 7] = [
            (b"#why\r\nt=1\nb : x\\\r  y\r\n!c", Some("2"), b"#why\r\nt=2\r\nb : x\\\r  y\r\n!c"),
            (b"a=1\r\n#why\nt=1\\\r\n 2\rb=3", None, b"a=1\r\n#why\nb=3"),
            (b"  t : 1", Some("1"), b"  t : 1"),
            (b"a=1\nb=\\\r", Some("2"), b"a=1\nb=\\\r\rt=2\r"),
            (b"a=\\u4e2d\n", Some("\u{6587}"), b"a=\\u4e2d\nt=\\u6587\n"),
            (b"\xef\xbb\xbfa=\xe9\n", Some("\u{e9}"), b"\xef\xbb\xbfa=\xe9\nt=\xe9\n"),
            (b"\0a\0\r\0\n", Some(""), b"\0a\0\r\0\n\0t\0=\0\r\0\n"),
        ];
        for (old, value, new) in cases {
            assert_eq!(edited(old, "t", value).content(), new, "{}", old.escape_ascii());
        }
    }

    #[test]
    fn a_change_is_refused_if_the_result_would_be_read_in_another_encoding() {
        let removal = PropertyChange { key: "a", value: None, comment: None };
        let addition = PropertyChange { value: Some("1"), ..removal };
        let cases: [(&[u8], PropertyChange); 3] = [
            // Half a character of UTF-16 is missing, and the new line would complete it.
            (b"\xfe\xffbb[", PropertyChange { comment: Some("why"), ..addition }),
            // The rest of this Latin-1 is valid UTF-8, in which `b` has another value.
            (b"a=\xe9\nb=\xc3\xa9\n", removal),
            // Without its first character, nothing shows that this is UTF-16.
            (b"a\0\n\0\x2d\x4e", removal),
        ];
        for (content, change) in cases {
            let file = PropertiesFile::parse(content).expect("valid");
            let problem = file.edit(&[change]).expect_err("the other keys would change");
            assert!(problem.text.ends_with("save the file as UTF-8"), "{}", content.escape_ascii());
        }
    }

    proptest! {
        #[test]
        fn a_change_affects_only_its_key(
            text in "[ab=:#!é \\\\\r\n]{0,30}",
            key in "[abc]",
            value in proptest::option::of("(?s:[\\\\ =\r\n]|.){0,8}"),
        ) {
            let mut expected = crate::properties::parse(text.as_bytes()).expect("valid");
            let new = edited(text.as_bytes(), &key, value.as_deref());
            if !expected.contains_key(&key) {
                prop_assert!(new.content().starts_with(text.as_bytes()));
            }
            match value {
                Some(value) => expected.insert(key, value),
                None => expected.remove(&key),
            };
            prop_assert_eq!(crate::properties::parse(new.content()), Ok(expected));
        }
    }
}
