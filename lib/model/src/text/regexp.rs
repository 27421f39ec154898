//! Compiles regular expressions from users, with a memory limit. The expressions have Go's syntax.
//! Errors have one line, in the wording of Go's library.

mod budget;
mod groups;
mod translate;

use regex::{Regex, RegexBuilder};

pub(crate) use budget::{RegexBudget, RegexMatcher};
pub use groups::GroupMatcher;

/// Maximum memory for the regular expressions of one request together, in bytes. Compiling them
/// takes about a tenth of a second.
const BUDGET_BYTES: usize = 8 << 20;

/// Compiles a regular expression that needs at most `bytes_max` bytes of memory. The error text is
/// the one that Go writes after `error parsing regexp: `.
pub fn compile(text: &str, bytes_max: usize) -> Result<Regex, String> {
    let mut builder = RegexBuilder::new(&translated(text)?);
    builder.size_limit(bytes_max).dfa_size_limit(bytes_max);
    builder.build().map_err(|error| one_line(&error.to_string(), text))
}

/// Returns an expression in the syntax of the library, unless its classes are too large.
fn translated(text: &str) -> Result<String, String> {
    let translation = translate::translate(text)?;
    if translation.class_bytes > BUDGET_BYTES {
        return Err(format!("expression too large: `{text}`"));
    }
    Ok(translation.text)
}

/// Shortens an error of the regex library about the expression `text`. Such an error has several
/// lines, and only the last one describes it.
fn one_line(error: &str, text: &str) -> String {
    let last = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
    let why = match last.trim_end_matches('.') {
        // Use Go's texts for the most frequent errors.
        "unclosed group" => "missing closing )",
        "unclosed character class" => "missing closing ]",
        "unopened group" => "unexpected )",
        "repetition operator missing expression" => "missing argument to repetition operator",
        "Unicode property not found" => "invalid character class range",
        other => other,
    };
    format!("{why}: `{text}`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_match_what_they_match_in_go() {
        for (text, matching, other) in [
            ("^\\w+$", "aZ_9", "é"),
            ("^[\\w-]+$", "a-b", "a.b"),
            ("^\\d$", "7", "\u{0667}"),
            ("^[^\\d]$", "x", "7"),
            ("^\\W\\S\\D$", ".éx", "a.b"),
            ("^\\\\d$", "\\d", "7"),
            ("^\\w{1,60}\\s.$", "abc é", "abc"),
        ] {
            let compiled = compile(text, 64 << 10).expect(text);
            assert!(compiled.is_match(matching) && !compiled.is_match(other), "{text}");
        }
    }

    #[test]
    fn errors_are_one_line_and_memory_is_limited() {
        assert_eq!(compile("(a", 1 << 20).err().as_deref(), Some("missing closing ): `(a`"));
        let large = compile("(a{1000}){1000}", 1 << 20).expect_err("too large");
        assert!(large.contains("exceeds size limit"), "{large}");
        let classes = compile(&"\\pL".repeat(1_000), 1 << 20).expect_err("too large");
        assert!(classes.starts_with("expression too large"), "{classes}");
    }
}
