//! Quotes the arguments of commands that users are meant to paste into a shell.
//!
//! `agent/ui/js/quoting.js` does the same for the commands that the web UI composes.

use std::fmt::Write as _;

use crate::api::json::is_printable;

/// Returns a text as one word for a POSIX shell. The escaping of the log and of tables leaves it
/// unchanged, unless it has white space outside of ASCII.
pub fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "_-.,:@/+".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    if text.chars().any(is_invisible) {
        return with_escapes(text);
    }

    let mut word = format!("'{}'", text.replace('\'', r"'\''"));
    // Two spaces in a row end a column of a table.
    while word.contains("  ") {
        word = word.replace("  ", " '' ");
    }
    word
}

fn is_invisible(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{2028}' | '\u{2029}')
        || !(is_printable(c) || c.is_whitespace())
}

/// Returns the form `$'…'` (POSIX.1-2024 §2.2.4). It has no quote inside, so an older shell still reads
/// one harmless word.
fn with_escapes(text: &str) -> String {
    let mut word = "$'".to_owned();
    for c in text.chars() {
        if is_invisible(c) || c.is_whitespace() || matches!(c, '\'' | '\\') {
            for byte in c.encode_utf8(&mut [0; 4]).bytes() {
                let _ = write!(word, "\\{byte:03o}");
            }
        } else {
            word.push(c);
        }
    }
    word + "'"
}

#[cfg(test)]
mod tests {
    use super::quoted;

    #[test]
    fn words_are_quoted_only_if_a_shell_would_change_them() {
        for (text, word) in [
            ("./a-b/env", "./a-b/env"),
            ("", "''"),
            ("my cluster", "'my cluster'"),
            ("a   b", "'a '' '' b'"),
            ("https://[::1]:8501", "'https://[::1]:8501'"),
            ("it's $HOME", r"'it'\''s $HOME'"),
            ("it's\r1\u{202e}", r"$'it\047s\0151\342\200\256'"),
        ] {
            assert_eq!(quoted(text), word);
        }
    }
}
