//! Decodes text files in the encodings that editors write.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};

/// The cause and the remedy for a zero byte where text is needed.
pub const ZERO_BYTE: &str =
    "zero byte: the file is binary, or UTF-16 without a byte order mark; save it as UTF-8";

/// Bytes that were read as UTF-8, or as the UTF-16 that their byte order mark names.
#[derive(Debug)]
pub struct UnicodeText<'a> {
    /// The text without the mark. U+FFFD stands for undecodable bytes.
    pub text: Cow<'a, str>,
    /// UTF-8, UTF-16LE or UTF-16BE.
    pub encoding: &'static Encoding,
    /// Whether the bytes begin with a byte order mark.
    pub has_mark: bool,
    /// Whether some bytes are undecodable.
    pub is_damaged: bool,
}

impl<'a> UnicodeText<'a> {
    /// Reads any bytes. Most callers need [`decode`], which refuses those that are no text.
    pub fn new(bytes: &'a [u8]) -> Self {
        let (text, encoding, is_damaged) = UTF_8.decode(bytes);
        Self { text, encoding, has_mark: Encoding::for_bom(bytes).is_some(), is_damaged }
    }
}

/// Decodes a text in UTF-8, or in UTF-16 with a byte order mark, as Windows editors and PowerShell's
/// `>` write it. An error names the cause and the remedy.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    let UnicodeText { text, encoding, is_damaged, .. } = UnicodeText::new(bytes);
    if is_damaged && encoding != UTF_8 {
        return Err(
            "the file is UTF-16 with an incomplete character in it; save it as UTF-8".into()
        );
    }

    if let Some(at) = text.find('\0') {
        let line = last_line(&text[..at]);
        return Err(format!("line {line}: {ZERO_BYTE}"));
    }

    if is_damaged && let Some(chunk) = bytes.utf8_chunks().next() {
        let line = last_line(chunk.valid());
        let byte = chunk.invalid().first().copied().unwrap_or_default();
        return Err(format!(
            "line {line}: the byte 0x{byte:02X} is not UTF-8; save the file as UTF-8"
        ));
    }
    Ok(text)
}

/// Returns the number of the line in which a text ends, from 1.
fn last_line(text: &str) -> usize {
    1 + text.matches('\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn every_encoding_that_editors_save_is_read() {
        let text = "{\"name\": \"caf\u{e9} \u{1f600}\"}\r\n";
        let marked = format!("\u{feff}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:?}");
        }
        assert_eq!(decode(b"\xef\xbb\xbf").as_deref(), Ok(""));
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn undecodable_text_names_line_and_remedy() {
        let error = decode(b"{\n\"name\": \"caf\xe9\"}").expect_err("Latin-1");
        assert_eq!(error, "line 2: the byte 0xE9 is not UTF-8; save the file as UTF-8");
        for bytes in [&b"\xff\xfe{"[..], b"\xff\xfe\x00\xd8{\x00"] {
            let error = decode(bytes).expect_err("half a character");
            assert!(error.contains("incomplete character"), "{bytes:?}");
        }
    }

    #[test]
    fn zero_bytes_are_refused_with_their_likely_cause() {
        for (bytes, line) in [
            (utf16("{}", u16::to_le_bytes), 1),
            (utf16("caf\u{e9}", u16::to_be_bytes), 1),
            (utf16("\u{feff}a\nb\0", u16::to_le_bytes), 2),
            (b"a\nb\nc\0".to_vec(), 3),
        ] {
            assert_eq!(decode(&bytes), Err(format!("line {line}: {ZERO_BYTE}")), "{bytes:?}");
        }
    }
}
