//! Turns the bytes of a file into text.

use std::borrow::Cow;

use model::text::encoding;

use crate::report::Report;

/// A decoded content. Decoding never fails: bytes that are neither UTF-8 nor UTF-16 are read as
/// Latin-1, in which every byte is a character.
pub(crate) struct Source<'a> {
    /// The text without a byte order mark. All its lines end with `\n`.
    pub(crate) text: Cow<'a, str>,
    /// The name of the encoding, for people.
    pub(crate) encoding: &'static str,
    /// The name of the original line ends, for people. A text of one line has none.
    pub(crate) line_ends: Option<&'static str>,
    /// The bytes that were read as Latin-1, if any.
    undecodable: Option<&'a [u8]>,
}

impl<'a> Source<'a> {
    pub(crate) fn new(content: &'a [u8]) -> Self {
        let unmarked = content.strip_prefix(b"\xef\xbb\xbf").unwrap_or(content);
        let (text, encoding, undecodable) = match encoding::decode(content) {
            Ok(text) => (text, unicode_name(content), None),
            Err(_) => {
                let text: String = unmarked.iter().copied().map(char::from).collect();
                (Cow::Owned(text), "Latin-1", Some(unmarked))
            }
        };
        let line_ends = line_ends_name(&text);
        let text = if text.contains('\r') { Cow::Owned(with_line_feeds(&text)) } else { text };
        Source { text, encoding, line_ends, undecodable }
    }

    /// Returns whether the content is something that people would not read as text.
    pub(crate) fn is_binary(&self) -> bool {
        let is_unusual = |c: char| c.is_ascii_control() && !c.is_ascii_whitespace();
        self.text.contains('\0') || (self.undecodable.is_some() && self.text.contains(is_unusual))
    }

    /// Returns whether the text can be parsed. If not, adds the reason to the report.
    pub(crate) fn check_encoding(&self, allows_latin1: bool, report: &mut Report) -> bool {
        if let Some(offset) = self.text.find('\0') {
            report.add(offset, "zero byte: the file is binary or damaged; save it as UTF-8");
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

/// Names the encoding of a content that [`encoding::decode`] accepts.
fn unicode_name(content: &[u8]) -> &'static str {
    match content {
        [0xef, 0xbb, 0xbf, ..] => "UTF-8 with a byte order mark",
        [0xff, 0xfe, ..] => "UTF-16LE with a byte order mark",
        [0xfe, 0xff, ..] => "UTF-16BE with a byte order mark",
        [1..=255, 0, ..] => "UTF-16LE",
        [0, 1..=255, ..] => "UTF-16BE",
        _ => "UTF-8",
    }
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
