//! Decodes text files in the encodings that editors write.

use std::borrow::Cow;

/// Decodes a text in UTF-8 or UTF-16, with or without a byte order mark. Windows editors and
/// PowerShell's `>` write all of these. The text must begin with an ASCII character, as JSON, keys
/// and tokens do.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    match bytes {
        [0xef, 0xbb, 0xbf, rest @ ..] => utf8(rest),
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        // Without a byte order mark, the position of the zero byte in the first character shows
        // whether the text is little-endian or big-endian (RFC 4627 §3).
        [1..=255, 0, ..] => utf16(bytes, u16::from_le_bytes),
        [0, 1..=255, ..] => utf16(bytes, u16::from_be_bytes),
        _ => utf8(bytes),
    }
}

fn utf8(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    std::str::from_utf8(bytes).map(Cow::Borrowed).map_err(|error| {
        let (before, rest) = bytes.split_at(error.valid_up_to());
        let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
        let byte = rest.first().copied().unwrap_or_default();
        format!("line {line}: the byte 0x{byte:02X} is not UTF-8; save the file as UTF-8")
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Cow<'_, str>, String> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let text: Result<String, _> =
        char::decode_utf16(pairs.iter().map(|pair| unit(*pair))).collect();
    match text {
        Ok(text) if rest.is_empty() => Ok(Cow::Owned(text)),
        _ => {
            Err("the file is UTF-16 with an incomplete character in it; save it as UTF-8"
                .to_owned())
        }
    }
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
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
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
}
