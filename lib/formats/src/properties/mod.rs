//! Reads and writes properties files by the rules of `java.util.Properties.load`.
//!
//! A file that is not Unicode is Latin-1, as for Java's resource bundles. If a key is repeated, its
//! last value counts.

mod edit;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::ops::Range;

pub use self::edit::{PropertiesFile, PropertyChange, PropertyItem};
use crate::report::{Problem, ProblemReport};
use crate::source::DecodedText;

/// Most keys of a file.
pub const KEYS_MAX: usize = 10_000;
/// Most bytes of a key, in UTF-8.
pub const KEY_BYTES_MAX: usize = 256;
/// Most bytes of a value, in UTF-8.
pub const VALUE_BYTES_MAX: usize = 64 << 10;

const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

/// Returns the keys and values of a properties file, or its first problem.
pub fn parse(content: &[u8]) -> Result<BTreeMap<String, String>, Problem> {
    let (_, properties) = list(content)?;
    Ok(properties.into_iter().map(|property| (property.key, property.value)).collect())
}

/// A key with its value, and its place in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Property {
    /// The key without escapes.
    pub key: String,
    /// The value without escapes.
    pub value: String,
    /// The bytes of its lines in the text that [`list`] returns, with the last line end.
    pub lines: Range<usize>,
}

/// Returns the text of a properties file with `\n` as line end, and its properties in their order,
/// including repeated ones. Fails with the first problem.
pub fn list(content: &[u8]) -> Result<(String, Vec<Property>), Problem> {
    let source = DecodedText::new(content);
    let mut report = ProblemReport::new(&source.text);
    let mut properties = Vec::new();
    if source.check_encoding(true, &mut report) {
        properties = read(&source.text, &mut report);
    }
    let problem = report.into_problems().into_iter().next();
    problem.map_or_else(|| Ok((source.text.into_owned(), properties)), Err)
}

/// Splits the value in the lines of one valid property at its commas, as Spring Boot does for
/// `key[]=a,b`. An escaped comma is text, and a last one is ignored.
pub(crate) fn elements(lines: &str) -> Vec<String> {
    let trimmed = lines.split('\n').map(|line| (0, line.trim_start_matches(BLANKS)));
    let Some(line) = LogicalLine::read(trimmed) else { return Vec::new() };
    let (mut report, mut elements) = (ProblemReport::new(lines), Vec::new());
    let (_, mut start) = line.split();
    loop {
        let rest = line.text[start..].trim_start_matches(BLANKS);
        start = line.text.len() - rest.len();
        let end = start + plain_length(rest, |c| c == ',');
        elements.push(line.unescape(start, end, &mut report));
        start = end + 1;
        if start >= line.text.len() {
            return elements;
        }
    }
}

/// Returns the number of bytes before the first separator that is not escaped.
fn plain_length(text: &str, is_separator: fn(char) -> bool) -> usize {
    let mut is_escaped = false;
    let end = text.find(|c| {
        let is_end = !is_escaped && is_separator(c);
        is_escaped = c == '\\' && !is_escaped;
        is_end
    });
    end.unwrap_or(text.len())
}

pub(crate) fn check(text: &str, report: &mut ProblemReport) {
    read(text, report);
}

fn read(text: &str, report: &mut ProblemReport) -> Vec<Property> {
    let (mut properties, mut keys) = (Vec::new(), BTreeSet::new());
    let mut lines = text.split('\n').scan(0, |end, line| {
        let trimmed = line.trim_start_matches(BLANKS);
        *end += line.len() + 1;
        Some((*end - 1 - trimmed.len(), trimmed))
    });
    while let Some(line) = LogicalLine::read(&mut lines) {
        let (key_end, value_start) = line.split();
        let key = line.unescape(0, key_end, report);
        let value = line.unescape(value_start, line.text.len(), report);
        if key.len() > KEY_BYTES_MAX {
            report.add(line.offset(0), &format!("the key is longer than {KEY_BYTES_MAX} bytes"));
        }
        if value.len() > VALUE_BYTES_MAX {
            let text = format!("the value is longer than {} KiB", VALUE_BYTES_MAX >> 10);
            report.add(line.offset(value_start), &text);
        }
        let start = text[..line.offset(0)].trim_end_matches(BLANKS).len();
        keys.insert(key.clone());
        properties.push(Property { key, value, lines: start..text.len().min(line.end + 1) });
        if keys.len() > KEYS_MAX {
            report.add(line.offset(0), &format!("the file has more than {KEYS_MAX} keys"));
            break;
        }
    }
    properties
}

/// A line with a property, joined with the lines that continue it.
#[derive(Default)]
struct LogicalLine {
    text: String,
    /// The start of each joined part: its position in `text`, and its offset in the file.
    parts: Vec<(usize, usize)>,
    /// The offset in the file of the end of the last part.
    end: usize,
}

impl LogicalLine {
    /// Reads the next property from lines without leading blanks, each with its offset.
    fn read<'a>(lines: impl Iterator<Item = (usize, &'a str)>) -> Option<Self> {
        let mut line = LogicalLine::default();
        for (offset, text) in lines {
            if line.text.is_empty() && (text.is_empty() || text.starts_with(['#', '!'])) {
                continue;
            }
            line.parts.push((line.text.len(), offset));
            line.text.push_str(text);
            line.end = offset + text.len();
            let backslashes = text.len() - text.trim_end_matches('\\').len();
            if backslashes.is_multiple_of(2) {
                break;
            }
            line.text.pop();
        }
        Some(line).filter(|line| !line.text.is_empty())
    }

    /// Returns the offset in the file of a position in `text`.
    fn offset(&self, position: usize) -> usize {
        let later = self.parts.partition_point(|(start, _)| *start <= position);
        self.parts[..later].last().map_or(0, |(start, offset)| offset + position - start)
    }

    /// Returns the end of the key and the start of the value.
    fn split(&self) -> (usize, usize) {
        let key_end = plain_length(&self.text, |c| matches!(c, '=' | ':') || BLANKS.contains(&c));
        let rest = self.text[key_end..].trim_start_matches(BLANKS);
        let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(BLANKS);
        (key_end, self.text.len() - value.len())
    }

    /// Resolves the escapes in a part of `text`.
    fn unescape(&self, start: usize, end: usize, report: &mut ProblemReport) -> String {
        let mut rest = &self.text[start..end];
        if !rest.contains('\\') {
            return rest.to_owned();
        }
        // Two escapes can form one character, so the result is first collected in UTF-16.
        let mut units = Vec::new();
        while let Some((plain, escape)) = rest.split_once('\\') {
            units.extend(plain.encode_utf16());
            let mut chars = escape.chars();
            let letter = chars.next();
            rest = chars.as_str();
            match letter {
                Some('t') => units.push(u16::from(b'\t')),
                Some('n') => units.push(u16::from(b'\n')),
                Some('f') => units.push(u16::from(b'\x0c')),
                Some('r') => units.push(u16::from(b'\r')),
                Some('u') => match split_code_unit(rest) {
                    Some((unit, after)) => {
                        units.push(unit);
                        rest = after;
                    }
                    None => report.add(
                        self.offset(end - escape.len() - 1),
                        r"\u needs four hexadecimal digits; write \\ for a backslash",
                    ),
                },
                Some(other) => units.extend_from_slice(other.encode_utf16(&mut [0; 2])),
                None => {}
            }
        }
        units.extend(rest.encode_utf16());
        String::from_utf16_lossy(&units)
    }
}

/// Splits four hexadecimal digits from the start of a text.
fn split_code_unit(text: &str) -> Option<(u16, &str)> {
    let (digits, rest) = text.split_at_checked(4).filter(|_| !text.starts_with('+'))?;
    Some((u16::from_str_radix(digits, 16).ok()?, rest))
}

/// Writes a line of a properties file. `as_java` escapes all that Java does, including characters
/// outside ASCII. Otherwise, the line has only the necessary escapes.
pub fn write_property(text: &mut String, key: &str, value: &str, as_java: bool) {
    write_escaped(text, key, true, as_java);
    text.push('=');
    write_escaped(text, value, false, as_java);
    text.push('\n');
}

/// Writes a key or a value, as [`write_property`] does.
pub fn write_escaped(text: &mut String, part: &str, is_key: bool, as_java: bool) {
    for (at, character) in part.char_indices() {
        let is_escaped = match character {
            '\\' => true,
            ' ' => is_key || at == 0,
            '=' | ':' | '#' | '!' => is_key || as_java,
            _ => false,
        };
        let needs_number =
            character.is_control() || character == '\u{feff}' || (as_java && !character.is_ascii());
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
}
