//! Encodes a node's metadata as TXT records.

/// Returns the character-strings of one metadata entry (RFC 1464). If the key begins with
/// `rfc1035-`, they contain only the value.
pub(crate) fn strings(key: &str, value: &str) -> Box<[u8]> {
    if key.get(..8).is_some_and(|head| head.eq_ignore_ascii_case("rfc1035-")) {
        return character_strings(value.as_bytes());
    }
    character_strings(encode(key, value).as_bytes())
}

/// Formats an entry as `key=value` (RFC 1464). Backquotes are doubled. In the key, a backquote also
/// precedes each equals sign and each leading or trailing space.
fn encode(key: &str, value: &str) -> String {
    let mut text = String::with_capacity(key.len() + value.len() + 1);
    let leading = key.len() - key.trim_start_matches(' ').len();
    let trailing = key.trim_end_matches(' ').len();
    for (at, c) in key.char_indices() {
        if matches!(c, '`' | '=') || c == ' ' && (at < leading || at >= trailing) {
            text.push('`');
        }
        text.push(c);
    }
    text.push('=');
    for c in value.chars() {
        if c == '`' {
            text.push('`');
        }
        text.push(c);
    }
    text
}

/// Splits text into pieces of at most 255 bytes, each preceded by its length. Empty text becomes
/// one empty piece (RFC 1035 §3.3.14).
fn character_strings(text: &[u8]) -> Box<[u8]> {
    if text.is_empty() {
        return Box::from([0]);
    }
    let mut strings = Vec::with_capacity(text.len() + text.len() / 255 + 1);
    for piece in text.chunks(255) {
        strings.push(u8::try_from(piece.len()).unwrap_or(u8::MAX));
        strings.extend_from_slice(piece);
    }
    strings.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_values_are_escaped() {
        for (key, value, text) in [
            ("a=a", "true", "a`=a=true"),
            ("=", "\\=", "`==\\="),
            ("string2", "`abc`", "string2=``abc``"),
            ("abc ", "123 ", "abc` =123 "),
            (" abc", " 321", "` abc= 321"),
            ("a b", "c d", "a b=c d"),
            ("  ", "", "` ` ="),
        ] {
            assert_eq!(encode(key, value), text, "{key}");
        }
    }

    #[test]
    fn values_without_a_key_and_long_texts_are_encoded() {
        assert_eq!(&*strings("RFC1035-x", "v=1"), b"\x03v=1");
        assert_eq!(&*strings("rfc1035-", ""), b"\0");
        let long = strings("rfc1035-long", &"x".repeat(300));
        assert_eq!(long.len(), 302);
        assert_eq!((long[0], long[256]), (255, 45));
    }
}
