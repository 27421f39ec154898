//! Turns the bytes of a file into text.

use std::borrow::Cow;

use encoding_rs::Encoding;
use model::text::encoding::{UnicodeText, ZERO_BYTE};

use crate::report::ProblemReport;
use crate::xml;

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";
const UTF16LE_MARK: &[u8] = b"\xff\xfe";
const UTF16BE_MARK: &[u8] = b"\xfe\xff";
const LATIN_1: &str = "Latin-1";

/// Returns a content as text, without a byte order mark. Bytes that are neither UTF-8 nor UTF-16 have
/// the encoding that they declare as XML, or else Latin-1, in which every byte is a character.
pub fn text_of(content: &[u8]) -> Cow<'_, str> {
    decode(content).0
}

/// Like [`text_of`], but recognizes GBK, as the web UI does: Chinese words are longer runs of high bytes
/// than the accents of Latin-1 are. This is a guess, so the text is only for showing and searching.
pub fn text_for_people(content: &[u8]) -> Cow<'_, str> {
    let (text, encoding) = decode(content);
    let is_word = |bytes: &[u8]| bytes.iter().all(|byte| (0xa1..=0xfe).contains(byte));
    if encoding != LATIN_1 || !content.windows(4).any(is_word) {
        return text;
    }

    encoding_rs::GBK.decode_without_bom_handling_and_without_replacement(content).unwrap_or(text)
}

/// Like [`text_of`], but returns `None` for something that people would not read as text.
pub fn text_unless_binary(content: &[u8]) -> Option<Cow<'_, str>> {
    (!DecodedText::new(content).is_binary()).then(|| text_of(content))
}

/// Returns whether a text is read as Latin-1 only because nothing names its encoding.
pub fn is_taken_for_latin1(content: &[u8]) -> bool {
    let source = DecodedText::new(content);
    source.encoding == LATIN_1 && !source.is_binary()
}

/// Returns the text and the name of its encoding.
fn decode(content: &[u8]) -> (Cow<'_, str>, &'static str) {
    let marked = missing_mark(content).map(|mark| [mark, content].concat());
    let unicode = match &marked {
        Some(marked) => {
            let UnicodeText { text, encoding, has_mark, is_damaged } = UnicodeText::new(marked);
            UnicodeText { text: Cow::Owned(text.into_owned()), encoding, has_mark, is_damaged }
        }
        None => UnicodeText::new(content),
    };
    if !unicode.is_damaged {
        return (unicode.text, unicode.encoding.name());
    }

    let unmarked = content.strip_prefix(UTF8_MARK).unwrap_or(content);
    let latin1 = encoding_rs::mem::decode_latin1(unmarked);
    let declared = xml::declared_encoding(&latin1)
        .and_then(|name| Encoding::for_label_no_replacement(name.as_bytes()));
    match declared {
        Some(declared) => (declared.decode_without_bom_handling(unmarked).0, declared.name()),
        None => (latin1, LATIN_1),
    }
}

/// Returns the byte order mark that a content in UTF-16 lacks. [`crate::check`] refuses such a content,
/// but stored releases can have one, and their clients must still get its text.
fn missing_mark(content: &[u8]) -> Option<&'static [u8]> {
    match content {
        [1..=255, 0, ..] => Some(UTF16LE_MARK),
        [0, 1..=255, ..] => Some(UTF16BE_MARK),
        _ => None,
    }
}

/// Whether a content begins as UTF-16 does, but without a byte order mark.
pub(crate) fn lacks_mark(content: &[u8]) -> bool {
    missing_mark(content).is_some()
}

/// Encodes the changed text of a properties file as the original is encoded. Returns `None` if the
/// result would be read as another text: only its bytes tell which encoding a file has.
pub(crate) fn encode_like(text: &str, original: &[u8]) -> Option<Vec<u8>> {
    let (_, encoding) = decode(original);
    let is_unicode = encoding.starts_with("UTF");
    let text = if is_unicode { Cow::Borrowed(text) } else { escape_beyond_latin1(text).into() };

    let marks = [UTF8_MARK, UTF16LE_MARK, UTF16BE_MARK];
    let has_mark = |mark: &&[u8]| original.starts_with(mark) && (*mark == UTF8_MARK || is_unicode);
    let mut bytes = marks.into_iter().find(has_mark).unwrap_or_default().to_vec();
    match encoding {
        "UTF-8" => bytes.extend(text.as_bytes()),
        "UTF-16LE" => bytes.extend(text.encode_utf16().flat_map(u16::to_le_bytes)),
        "UTF-16BE" => bytes.extend(text.encode_utf16().flat_map(u16::to_be_bytes)),
        _ => bytes.extend(text.chars().filter_map(|character| u8::try_from(character).ok())),
    }

    (text_of(&bytes) == text).then_some(bytes)
}

/// Replaces each character that Latin-1 lacks with its escape for properties files.
fn escape_beyond_latin1(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) => escaped.push(char::from(byte)),
            Err(_) => escaped.push_str(&format!("\\u{unit:04X}")),
        }
    }
    escaped
}

/// A content that is decoded as by [`text_of`].
pub(crate) struct DecodedText<'a> {
    /// The text without a byte order mark. All its lines end with `\n`.
    pub(crate) text: Cow<'a, str>,
    /// The name of the encoding.
    encoding: &'static str,
    /// Whether the content is Unicode with a byte order mark.
    has_mark: bool,
    /// The name of the original line ends, for people. A text of one line has none.
    pub(crate) line_ends: Option<&'static str>,
    /// The bytes, if they are not Unicode.
    undecodable: Option<&'a [u8]>,
}

impl<'a> DecodedText<'a> {
    pub(crate) fn new(content: &'a [u8]) -> Self {
        let (text, encoding) = decode(content);
        let unmarked = content.strip_prefix(UTF8_MARK).unwrap_or(content);
        let undecodable = (!encoding.starts_with("UTF")).then_some(unmarked);
        let line_ends = line_ends_name(&text);
        let text = if text.contains('\r') { Cow::Owned(with_line_feeds(&text)) } else { text };
        let has_mark = undecodable.is_none() && Encoding::for_bom(content).is_some();
        DecodedText { text, encoding, has_mark, line_ends, undecodable }
    }

    /// Describes the encoding for people.
    pub(crate) fn encoding(&self) -> String {
        format!("{}{}", self.encoding, if self.has_mark { " with a byte order mark" } else { "" })
    }

    /// Returns whether the content is something that people would not read as text.
    pub(crate) fn is_binary(&self) -> bool {
        let is_unusual = |c: char| c.is_ascii_control() && !c.is_ascii_whitespace();
        self.text.contains('\0') || (self.undecodable.is_some() && self.text.contains(is_unusual))
    }

    /// Returns whether the text can be parsed. If not, adds the reason to the report.
    pub(crate) fn check_encoding(&self, allows_latin1: bool, report: &mut ProblemReport) -> bool {
        if let Some(offset) = self.text.find('\0') {
            report.add(offset, ZERO_BYTE);
            return false;
        }
        let Some(bytes) = self.undecodable.filter(|_| !allows_latin1) else { return true };
        let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let valid = with_line_feeds(valid);
        let column = valid.rsplit('\n').next().unwrap_or_default().chars().count();
        let text = "this character is not UTF-8; save the file as UTF-8";
        report.add_at(1 + valid.matches('\n').count(), 1 + column, text);
        false
    }
}

fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

fn line_ends_name(text: &str) -> Option<&'static str> {
    let both = text.matches("\r\n").count();
    match (text.matches('\n').count() - both, text.matches('\r').count() - both, both) {
        (0, 0, 0) => None,
        (_, 0, 0) => Some("LF"),
        (0, _, 0) => Some("CR"),
        (0, 0, _) => Some("CRLF"),
        _ => Some("mixed"),
    }
}
