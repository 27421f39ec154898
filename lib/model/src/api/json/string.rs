//! Writes strings as Go's JSON encoder does.

/// A word whose eight bytes are all 1.
const ONES: u64 = u64::MAX / 255;

/// True for each byte that cannot be copied into a JSON string unchanged.
const SPECIAL: [bool; 256] = {
    let mut table = [false; 256];
    let mut i = 0;
    while i < 256 {
        table[i] = i < 0x20 || i >= 0x80 || matches!(i as u8, b'"' | b'\\' | b'<' | b'>' | b'&');
        i += 1;
    }
    table
};

/// Writes a string with its quotes. Bytes that are not UTF-8 become U+FFFD.
pub(super) fn write_string(out: &mut Vec<u8>, bytes: &[u8]) {
    out.reserve(bytes.len() + 2);
    out.push(b'"');
    let rest = copy_plain(out, bytes);
    if !rest.is_empty() {
        write_escaped(out, rest);
    }
    out.push(b'"');
}

/// Copies the words of eight bytes before the first [`SPECIAL`] byte. Returns the rest, which is
/// empty if there is no such byte.
///
/// Most strings are short names without special bytes. To call `memcpy` for each of them would take
/// longer than to copy them word by word.
fn copy_plain<'a>(out: &mut Vec<u8>, bytes: &'a [u8]) -> &'a [u8] {
    let Some(last) = bytes.last_chunk::<8>() else { return copy_plain_short(out, bytes) };
    let (words, _) = bytes[..bytes.len() - 1].as_chunks::<8>();
    for (i, word) in words.iter().enumerate() {
        if is_special(u64::from_ne_bytes(*word)) {
            return &bytes[8 * i..];
        }
        out.extend_from_slice(word);
    }
    if is_special(u64::from_ne_bytes(*last)) {
        return &bytes[8 * words.len()..];
    }
    // The last eight bytes may overlap the word before them.
    let overlap = 8 * (words.len() + 1) - bytes.len();
    out.truncate(out.len() - overlap);
    out.extend_from_slice(last);
    &[]
}

/// Copies up to seven bytes, unless one of them is [`SPECIAL`]. Returns the bytes that were not
/// copied.
fn copy_plain_short<'a>(out: &mut Vec<u8>, bytes: &'a [u8]) -> &'a [u8] {
    let (Some(first), Some(last)) = (bytes.first_chunk::<4>(), bytes.last_chunk::<4>()) else {
        if bytes.iter().any(|byte| SPECIAL[usize::from(*byte)]) {
            return bytes;
        }
        for byte in bytes {
            out.push(*byte);
        }
        return &[];
    };
    let [high, low] = [first, last].map(|part| u64::from(u32::from_ne_bytes(*part)));
    if is_special(high << 32 | low) {
        return bytes;
    }
    // These two parts overlap, because there are fewer than eight bytes.
    let overlap = 8 - bytes.len();
    out.extend_from_slice(first);
    out.truncate(out.len() - overlap);
    out.extend_from_slice(last);
    &[]
}

/// Returns whether any of the eight bytes of a word is [`SPECIAL`].
fn is_special(word: u64) -> bool {
    // Each expression below looks for certain bytes. If it finds one, it sets the highest bit of
    // this byte, and perhaps the highest bits of other bytes. If it finds none, it sets no highest
    // bit.
    let equal = |word: u64, byte: u8| {
        let zero_if_equal = word ^ (ONES * u64::from(byte));
        zero_if_equal.wrapping_sub(ONES) & !zero_if_equal
    };
    let control = word.wrapping_sub(ONES * 0x20) & !word;
    // `<` and `>` differ in a single bit, and so do `"` and `&`. Set this bit, so that one
    // comparison finds both characters.
    let angle = equal(word | (ONES * 0x02), b'>');
    let quote = equal(word | (ONES * 0x04), b'&');
    let found = word | control | angle | quote | equal(word, b'\\');
    found & (ONES * 0x80) != 0
}

fn write_escaped(out: &mut Vec<u8>, bytes: &[u8]) {
    let mut rest = bytes;
    loop {
        let plain = rest.iter().position(|b| SPECIAL[usize::from(*b)]).unwrap_or(rest.len());
        out.extend_from_slice(&rest[..plain]);
        rest = &rest[plain..];
        let Some(byte) = rest.first() else { break };
        if *byte < 0x80 {
            write_escape(out, *byte);
            rest = &rest[1..];
        } else {
            rest = write_character(out, rest);
        }
    }
}

fn write_escape(out: &mut Vec<u8>, byte: u8) {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    match byte {
        b'"' => out.extend_from_slice(b"\\\""),
        b'\\' => out.extend_from_slice(b"\\\\"),
        b'\n' => out.extend_from_slice(b"\\n"),
        b'\r' => out.extend_from_slice(b"\\r"),
        b'\t' => out.extend_from_slice(b"\\t"),
        0x08 => out.extend_from_slice(b"\\b"),
        0x0c => out.extend_from_slice(b"\\f"),
        byte => {
            out.extend_from_slice(b"\\u00");
            out.push(HEX[usize::from(byte >> 4)]);
            out.push(HEX[usize::from(byte & 15)]);
        }
    }
}

/// Writes the non-ASCII character at the beginning of `bytes`, and returns the remaining bytes.
fn write_character<'a>(out: &mut Vec<u8>, bytes: &'a [u8]) -> &'a [u8] {
    let head = &bytes[..bytes.len().min(4)];
    let valid = match std::str::from_utf8(head) {
        Ok(text) => text,
        // The four bytes may end in the middle of the following character. Therefore, decode only
        // the part that is valid.
        Err(error) => std::str::from_utf8(&head[..error.valid_up_to()]).unwrap_or(""),
    };
    let Some(c) = valid.chars().next() else {
        out.extend_from_slice(b"\\ufffd");
        return &bytes[1..];
    };
    match c {
        '\u{2028}' => out.extend_from_slice(b"\\u2028"),
        '\u{2029}' => out.extend_from_slice(b"\\u2029"),
        c => out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
    }
    &bytes[c.len_utf8()..]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    /// Encodes a string character by character.
    fn naive(text: &str) -> String {
        let mut out = String::from("\"");
        for c in text.chars() {
            match c {
                '"' | '\\' => out.extend(['\\', c]),
                '\n' => out.push_str("\\n"),
                '\r' => out.push_str("\\r"),
                '\t' => out.push_str("\\t"),
                '\u{8}' => out.push_str("\\b"),
                '\u{c}' => out.push_str("\\f"),
                '<' | '>' | '&' | '\0'..='\u{1f}' | '\u{2028}' | '\u{2029}' => {
                    out.push_str(&format!("\\u{:04x}", u32::from(c)));
                }
                c => out.push(c),
            }
        }
        out + "\""
    }

    /// Returns whether a text has no special bytes. Such a text must be copied completely.
    fn is_plain(text: &[u8]) -> bool {
        let mut out = b"\"".to_vec();
        let rest = copy_plain(&mut out, text);
        let copied = &text[..text.len() - rest.len()];
        assert_eq!(out.strip_prefix(b"\""), Some(copied));
        rest.is_empty()
    }

    #[test]
    fn special_bytes_are_found_at_every_position() {
        // The value of nearly every filler is one above or below that of a special byte. A mistake
        // in the calculations with whole words would be noticed there first.
        for filler in *b"a !#%';=?[]\x7f" {
            for length in 1..=17 {
                let mut text = [filler; 17];
                let text = &mut text[..length];
                assert!(is_plain(text), "{length} times {filler:#x}");
                for at in 0..length {
                    for byte in 0..=u8::MAX {
                        text[at] = byte;
                        let wanted = !SPECIAL[usize::from(byte)];
                        assert_eq!(is_plain(text), wanted, "{byte:#x} at {at} of {text:x?}");
                    }
                    text[at] = filler;
                }
            }
        }
    }

    #[test]
    fn texts_of_every_length_are_copied() {
        let text: Vec<u8> = (b'a'..=b'z').cycle().take(100).collect();
        for length in 0..text.len() {
            assert!(is_plain(&text[..length]), "{length} bytes");
        }
    }

    proptest! {
        #[test]
        fn strings_are_equal_to_those_of_a_simple_encoder(
            text in prop::collection::vec(
                prop_oneof![
                    12 => prop::char::range('a', 'z'),
                    1 => select(&['"', '\\', '<', '>', '&', '\n', '\u{7f}', '\u{2028}'][..]),
                    1 => any::<char>(),
                ],
                0..40,
            ),
        ) {
            let text: String = text.into_iter().collect();
            let mut out = b"before".to_vec();
            write_string(&mut out, text.as_bytes());
            prop_assert_eq!(String::from_utf8(out), Ok(format!("before{}", naive(&text))));
        }
    }
}
