//! Finds places in a well-formed file that probably do not mean what their author intends.

use model::row::AppFormatV1;

use crate::report::{Problem, ProblemReport};
use crate::source::DecodedText;

const MISSING_SPACE: &str =
    "without a space after the colon, this is a text and not a key with a value";

/// Returns the probable mistakes in a content. So far, that is `port:8080` below a key of YAML.
pub fn doubts(format: AppFormatV1, content: &[u8]) -> Vec<Problem> {
    if format != AppFormatV1::Yaml {
        return Vec::new();
    }
    let source = DecodedText::new(content);
    let mut report = ProblemReport::new(&source.text);

    // The indentations of the previous line if it is a key without a value, and of an open block scalar.
    let mut open_key = None;
    let mut block = None;
    for (number, line) in (1..).zip(source.text.lines()) {
        let text = line.trim_start();
        let indentation = line.len() - text.len();
        if text.is_empty() || text.starts_with('#') || block.is_some_and(|at| indentation > at) {
            continue;
        }

        let text = text.split(" #").next().unwrap_or_default().trim_end();
        if open_key.is_some_and(|at| indentation > at) && lacks_space(text) {
            report.add_at(number, indentation + 1, MISSING_SPACE);
        }
        let last_word = text.rsplit(' ').next().unwrap_or_default();
        open_key = text.ends_with(':').then_some(indentation);
        block = last_word.starts_with(['|', '>']).then_some(indentation);
    }
    report.into_problems()
}

/// Whether a line is a name and a value with only a colon between them, and is not a URL.
fn lacks_space(text: &str) -> bool {
    let Some((name, value)) = text.split_once(':') else { return false };
    name.starts_with(char::is_alphabetic)
        && name.chars().all(|c| c.is_alphanumeric() || "._-".contains(c))
        && !value.is_empty()
        && !value.starts_with([' ', '\t'])
        && !value.contains("//")
        && !value.contains(": ")
        && !value.ends_with(':')
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_missing_space_below_a_key_is_reported() {
        for (text, lines) in [
            ("server:\n  port:8080\n", &[2][..]),
            ("a: 1\r\nserver: # web\r\n\r\n  # the port\r\n  port:8080\r\n", &[5]),
            ("server:\n  port: 8080\n", &[]),
            ("url:\n  jdbc:mysql://db/shop\n", &[]),
            ("hosts:\n  - db:3306\n", &[]),
            ("names:\n  a:b: 1\n", &[]),
            ("text: |\n  server:\n    port:8080\n", &[]),
        ] {
            let found = doubts(AppFormatV1::Yaml, text.as_bytes());
            assert_eq!(Vec::from_iter(found.iter().map(|it| it.line)), lines, "{text}");
        }
    }

    proptest! {
        #[test]
        fn each_doubt_names_a_line_with_a_colon(text in "[a:é |#\n]{0,40}") {
            for doubt in doubts(AppFormatV1::Yaml, text.as_bytes()) {
                let line = text.lines().nth(doubt.line as usize - 1);
                prop_assert!(line.is_some_and(|line| line.contains(':')));
            }
        }
    }
}
