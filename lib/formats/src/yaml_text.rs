//! Writes texts for YAML, which has more line breaks and forbidden characters than JSON.

use std::fmt::Write as _;

/// Whether a character can be written only as an escape between double quotes.
pub fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// Returns a text between double quotes, which YAML 1.1 and 1.2 read as this text.
pub fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for c in text.chars() {
        let _ = match c {
            '\n' => write!(out, "\\n"),
            '"' | '\\' => write!(out, "\\{c}"),
            _ if needs_escape(c) => write!(out, "\\u{:04x}", u32::from(c)),
            _ => write!(out, "{c}"),
        };
    }
    out + "\""
}
