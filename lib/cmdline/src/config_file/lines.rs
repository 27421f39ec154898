//! Finds the line numbers of values in a configuration file, so that messages can name them.

use model::text::hcl::{Data, Node};

/// Number of words at the beginning of a message that may name keys.
const WORDS_MAX: usize = 32;

/// Line numbers of a value and of everything in it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LineNumbers {
    /// Line of the value's key, counted from 1. An element of a list has no key, so this is the
    /// line of the element itself.
    line: usize,
    is_list: bool,
    /// For an object, its members with their keys. For a list, its elements with empty keys.
    parts: Vec<(String, Self)>,
}

impl LineNumbers {
    /// Reads a JSON text, which must be valid. Also returns each key that occurs more than once in
    /// an object, with its line. The last value of such a key applies.
    pub(super) fn of_json(text: &str) -> (Self, Vec<(usize, String)>) {
        let mut cursor = Cursor { text: text.as_bytes(), offset: 0, line: 1, repeated: Vec::new() };
        let lines = cursor.value(1);
        cursor.repeated.sort();
        (lines, cursor.repeated)
    }

    /// Returns the line numbers of a value that was read from HCL, and of everything in it.
    pub(super) fn of_hcl(node: &Node) -> Self {
        let (is_list, parts) = match &node.data {
            Data::List(items) => {
                (true, items.iter().map(|item| (String::new(), Self::of_hcl(item))).collect())
            }
            Data::Object(members) => {
                let part = |(key, value): &(String, Node)| (key.clone(), Self::of_hcl(value));
                (false, members.iter().map(part).collect())
            }
            Data::Bool(_) | Data::Number(_) | Data::Text(_) => (false, Vec::new()),
        };
        Self { line: node.line, is_list, parts }
    }

    /// Returns the line of the value at a JSON pointer (RFC 6901). If the value does not exist,
    /// returns the line of its nearest existing ancestor.
    pub(super) fn line(&self, pointer: &str) -> usize {
        self.walk(pointer).last().unwrap_or(self).line
    }

    /// Returns the line of the key that a message about the value at a JSON pointer names. If it
    /// names none, returns the line of the value.
    ///
    /// Each word that is a key leads one step inwards, and so does an index after it. For example,
    /// `Route[1] Header[0] has no name` leads to the first header of the second route.
    pub(super) fn line_named_in(&self, pointer: &str, message: &str) -> usize {
        let mut at = self.walk(pointer).last().unwrap_or(self);
        let (mut is_inside, mut follows_key) = (false, false);
        let words = message.split(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '-'));
        for word in words.filter(|word| !word.is_empty()).take(WORDS_MAX) {
            let element = if follows_key && at.is_list { at.part(word) } else { None };
            // Messages leave out steps of a path, but only before the name of a field.
            let may_skip = is_inside && word.starts_with(char::is_uppercase);
            let found = element.or_else(|| at.member(word, may_skip));
            follows_key = found.is_some();
            is_inside |= follows_key;
            at = found.unwrap_or(at);
        }
        at.line
    }

    /// Returns the member whose key is this word or its plural, without regard to case and
    /// underscores. With `nested`, also searches the values of the members.
    fn member(&self, word: &str, nested: bool) -> Option<&Self> {
        fn letters(key: &str) -> impl Iterator<Item = u8> + '_ {
            key.bytes().filter(|byte| *byte != b'_').map(|byte| byte.to_ascii_lowercase())
        }
        let with_ending = |ending: &str| {
            let wanted = || letters(word).chain(ending.bytes());
            self.parts.iter().rfind(|(key, _)| letters(key).eq(wanted())).map(|(_, lines)| lines)
        };
        with_ending("").or_else(|| with_ending("s")).or_else(|| {
            let inner = if nested || self.is_list { self.parts.as_slice() } else { &[] };
            inner.iter().find_map(|(_, lines)| lines.member(word, nested))
        })
    }

    /// Returns whether there is a list at a JSON pointer.
    pub(super) fn is_list(&self, pointer: &str) -> bool {
        let depth = pointer.split('/').skip(1).count();
        let found = std::iter::once(self).chain(self.walk(pointer)).nth(depth);
        found.is_some_and(|lines| lines.is_list)
    }

    /// Returns the values along a JSON pointer, as far as they exist.
    fn walk<'a>(&'a self, pointer: &'a str) -> impl Iterator<Item = &'a Self> + 'a {
        pointer.split('/').skip(1).scan(self, |at, name| {
            *at = at.part(&name.replace("~1", "/").replace("~0", "~"))?;
            Some(*at)
        })
    }

    fn part(&self, name: &str) -> Option<&Self> {
        let part = match self.is_list {
            true => self.parts.get(name.parse::<usize>().ok()?),
            false => self.parts.iter().rfind(|(key, _)| key == name),
        };
        part.map(|(_, lines)| lines)
    }
}

/// Position in a valid JSON text.
struct Cursor<'a> {
    text: &'a [u8],
    offset: usize,
    line: usize,
    repeated: Vec<(usize, String)>,
}

impl Cursor<'_> {
    fn peek(&self) -> Option<u8> {
        self.text.get(self.offset).copied()
    }

    fn step(&mut self) {
        self.line += usize::from(self.peek() == Some(b'\n'));
        self.offset += 1;
    }

    /// Skips whitespace, colons and commas, and returns the next byte without consuming it.
    fn next_token(&mut self) -> Option<u8> {
        while let Some(b' ' | b'\t' | b'\r' | b'\n' | b':' | b',') = self.peek() {
            self.step();
        }
        self.peek()
    }

    /// Reads a value whose key is on this line.
    fn value(&mut self, line: usize) -> LineNumbers {
        let is_list = match self.next_token() {
            Some(b'{') => false,
            Some(b'[') => true,
            Some(b'"') => {
                self.skip_string();
                return LineNumbers { line, ..LineNumbers::default() };
            }
            _ => {
                while !matches!(self.peek(), None | Some(b',' | b'}' | b']' | b'\n' | b' ')) {
                    self.step();
                }
                return LineNumbers { line, ..LineNumbers::default() };
            }
        };
        self.step();
        let mut parts = Vec::new();
        let mut seen = std::collections::BTreeSet::new();
        while !matches!(self.next_token(), None | Some(b'}' | b']')) {
            let line = self.line;
            let key = if is_list { String::new() } else { self.key() };
            if !is_list && !seen.insert(key.clone()) {
                self.repeated.push((line, key.clone()));
            }
            parts.push((key, self.value(line)));
        }
        self.step();
        LineNumbers { line, is_list, parts }
    }

    fn key(&mut self) -> String {
        let start = self.offset;
        self.skip_string();
        let written = self.text.get(start..self.offset).unwrap_or_default();
        serde_json::from_slice(written).unwrap_or_default()
    }

    fn skip_string(&mut self) {
        self.step();
        while let Some(byte) = self.peek() {
            self.step();
            match byte {
                b'"' => return,
                b'\\' => self.step(),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JSON: &str = r#"{
  "data_dir": "a\"}", "ports": {"http": 1},
  "services": [
    {"name": "a"},
    {"name": "b", "meta": {"a/b": "1", "x": [1,
      {}]},
     "port": 2}
  ],
  "ports":
    {"dns": 3}
}"#;

    const HCL: &str = r#"
data_dir = "a\"}" ports { http = 1 }
service { name = "a" }

service {
  name = "b" meta = { "a/b" = "1", x = [1,
      {}] }
  port = 2
}
ports = {
  dns = 3 }
"#;

    #[test]
    fn a_pointer_leads_to_its_line() {
        let json = LineNumbers::of_json(JSON).0;
        let hcl = LineNumbers::of_hcl(&model::text::hcl::parse(HCL).expect("valid").root);
        for (pointer, in_json, in_hcl) in [
            ("", 1, 1),
            ("/data_dir", 2, 2),
            ("/services", 3, 1),
            ("/services/1", 5, 1),
            ("/services/1/meta/a~1b", 5, 1),
            ("/services/1/meta/x/1", 6, 1),
            ("/services/1/port", 7, 1),
            ("/services/1/none", 5, 1),
            ("/service/1", 1, 5),
            ("/service/1/meta/a~1b", 1, 6),
            ("/service/1/meta/x/1", 1, 7),
            ("/service/1/port", 1, 8),
            ("/ports/dns", 10, 2),
            ("/ports/1/dns", 9, 11),
        ] {
            assert_eq!(json.line(pointer), in_json, "JSON {pointer}");
            assert_eq!(hcl.line(pointer), in_hcl, "HCL {pointer}");
        }
        assert!(json.is_list("/services") && hcl.is_list("/service") && hcl.is_list("/ports"));
        assert!(!json.is_list("/services/0") && !json.is_list("/none") && !hcl.is_list(""));
    }

    #[test]
    fn repeated_keys_are_found() {
        assert_eq!(LineNumbers::of_json(JSON).1, [(9, "ports".to_owned())]);
        let text = "{\"a\": [{\"b\": 1,\n\"\\u0062\": 2}, {\"b\": {}}], \"b\": null}";
        assert_eq!(LineNumbers::of_json(text).1, [(2, "b".to_owned())]);
    }
}
