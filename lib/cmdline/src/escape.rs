//! Escapes characters that would act on a terminal or forge lines of a log.
//!
//! Users choose names, notes and keys, and other users read them. The log and `console::out` therefore
//! pass all text through this module. Backslashes stay as they are, so escaping twice does no harm.

use std::borrow::Cow;
use std::fmt::Write as _;

use model::api::json::is_printable;
pub use model::text::shell::quoted;

/// Returns whether a character must be escaped: control characters, line separators, and invisible
/// characters such as those that change the direction of text.
fn is_unsafe(c: char) -> bool {
    match c {
        ' '..='~' => false,
        '\u{2028}' | '\u{2029}' => true,
        // Persian, Indic scripts and emoji need the two joiners.
        '\u{200c}' | '\u{200d}' => false,
        _ => c.is_control() || !(is_printable(c) || c.is_whitespace()),
    }
}

/// Returns the text as one line, with escapes such as `\n` and `\u{1b}`.
pub fn text(text: &str) -> Cow<'_, str> {
    replace(text, is_unsafe, push_escape)
}

/// Like [`text`], but keeps tabs, which indent the output of some commands and programs.
pub fn except_tabs(text: &str) -> Cow<'_, str> {
    replace(text, |c| c != '\t' && is_unsafe(c), push_escape)
}

/// Like [`text`], for a cell of a table. Two spaces separate the columns, so the second of two
/// spaces is escaped too, and so are spaces outside of ASCII, which can be as wide as two.
pub fn cell(text: &str) -> Cow<'_, str> {
    let mut previous = None;
    let must_escape = |c: char| match (previous.replace(c), c) {
        (before, ' ') => before == Some(' '),
        _ => c.is_whitespace() || is_unsafe(c),
    };
    replace(text, must_escape, push_escape)
}

/// Returns JSON with the same meaning, in which these characters have JSON's escapes. Line breaks
/// and tabs stay, because in JSON they can only stand between values.
pub fn json(json: &str) -> Cow<'_, str> {
    let push = |escaped: &mut String, c: char| {
        for unit in c.encode_utf16(&mut [0; 2]) {
            let _ = write!(escaped, "\\u{unit:04x}");
        }
    };
    replace(json, |c| !matches!(c, '\n' | '\t') && is_unsafe(c), push)
}

fn push_escape(escaped: &mut String, c: char) {
    match c {
        '\n' | '\r' | '\t' => escaped.extend(c.escape_default()),
        _ => escaped.extend(c.escape_unicode()),
    }
}

/// Replaces each character that `must_escape` selects with the text that `push` appends.
fn replace(
    text: &str,
    mut must_escape: impl FnMut(char) -> bool,
    push: impl Fn(&mut String, char),
) -> Cow<'_, str> {
    let (mut escaped, mut copied) = (String::new(), 0);
    for (at, c) in text.char_indices() {
        if must_escape(c) {
            escaped.push_str(&text[copied..at]);
            push(&mut escaped, c);
            copied = at + c.len_utf8();
        }
    }
    if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(escaped + &text[copied..]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_control_the_terminal() {
        for (raw, escaped) in [
            ("a\x1b[2J\r\n\tb\u{9b}31m\x7f", r"a\u{1b}[2J\r\n\tb\u{9b}31m\u{7f}"),
            ("\u{202e}a\u{2066}\u{200f}\u{61c}", r"\u{202e}a\u{2066}\u{200f}\u{61c}"),
            ("a\u{85}\u{2028}\u{200b}", r"a\u{85}\u{2028}\u{200b}"),
        ] {
            assert_eq!(text(raw), escaped);
            assert_eq!(text(escaped), escaped);
        }
        let ordinary = "数据库\u{3000}é  \"C:\\x\" \u{1f469}\u{200d}\u{1f4bb}";
        assert_eq!(text(ordinary), ordinary);
        assert_eq!(except_tabs("\ta\n"), "\ta\\n");
    }

    #[test]
    fn cell_cannot_forge_a_column() {
        assert_eq!(cell("a b, c"), "a b, c");
        assert_eq!(cell("a   b\tc\u{3000}d"), r"a \u{20}\u{20}b\tc\u{3000}d");
    }

    #[test]
    fn json_keeps_its_meaning() {
        let value = serde_json::json!({"a\u{9b}": ["\\\u{202e}\n\x7f\u{e0001}é"]});
        let raw = serde_json::to_string_pretty(&value).expect("JSON");
        let escaped = json(&raw);
        assert!(escaped.replace('é', "").is_ascii() && !escaped.contains('\x7f'), "{escaped}");
        assert_eq!(escaped.lines().count(), raw.lines().count());
        assert_eq!(serde_json::from_str::<serde_json::Value>(&escaped).expect("JSON"), value);
    }
}
