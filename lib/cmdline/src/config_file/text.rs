//! Parses configuration files in the encodings that editors write. Errors name the line.

pub use model::text::encoding::decode;
use serde_json::Value;

/// The language of a configuration file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigFormat {
    /// JSON only.
    Json,
    /// HCL 1, or JSON if the text begins with a bracket.
    Hcl,
}

impl ConfigFormat {
    /// Returns the language that a text is written in. As in Consul, HCL files may contain JSON.
    pub fn of(self, text: &str) -> Self {
        match text.trim_start().starts_with(['{', '[']) {
            true => Self::Json,
            false => self,
        }
    }

    /// Returns the format with this name, as in `-config-format=hcl`.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "json" => Some(Self::Json),
            "hcl" => Some(Self::Hcl),
            _ => None,
        }
    }
}

/// Beginning of the parser's error for a line break or tab inside a string.
const CONTROL: &str = "control character";

/// Parses JSON. The error names the line, the cause and what to write instead. It never quotes the
/// text, which may contain secrets.
pub fn parse(text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| {
        // If a line break inside a string caused the error, the parser reports the beginning of the
        // next line.
        let stepped = error.column() == 0 && error.to_string().starts_with(CONTROL);
        let line = error.line() - usize::from(stepped);
        format!("line {line}: {}", cause(text, &error))
    })
}

/// Returns what is wrong at the position of an error, and how to correct it.
fn cause(text: &str, error: &serde_json::Error) -> String {
    let said = error.to_string();
    let said = said.split(" at line ").next().unwrap_or_default();
    if said.starts_with(CONTROL) {
        return "a line break or another control character inside a string; write it as \\n, \\t or \
                \\u0000"
            .to_owned();
    }
    if said.starts_with("invalid escape") {
        return "a backslash in a string is written \\\\".to_owned();
    }
    if error.is_eof() {
        return "the file ends too early: a closing \", ] or } is missing".to_owned();
    }
    match found(text, error) {
        Some(blank) if blank.is_whitespace() && !blank.is_ascii() => format!(
            "a space character that JSON does not allow (U+{:04X}{}); replace it with an ordinary space",
            u32::from(blank),
            if blank == '\u{a0}' { ", a non-breaking space" } else { "" }
        ),
        Some(hidden @ ('\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')) => {
            format!("an invisible character (U+{:04X}); remove it", u32::from(hidden))
        }
        Some(quote @ ('\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}' | '\'')) => {
            format!("a string must be between \" and \", not between {quote}")
        }
        Some('/' | '#') => "JSON has no comments; remove this one".to_owned(),
        Some('`') => "the character ` is not valid in JSON; remove it".to_owned(),
        _ if said == "trailing comma" => {
            "there is a comma before the closing } or ]; remove it".to_owned()
        }
        _ if said == "expected value" => {
            "expected a string in quotes, a number, true, false, null, a list or an object"
                .to_owned()
        }
        _ if said == "recursion limit exceeded" => {
            "objects and lists may be nested at most 127 deep".to_owned()
        }
        _ if said == "trailing characters" => {
            "there is more after the end of the first value; a file may hold only one".to_owned()
        }
        _ => said.to_owned(),
    }
}

/// Returns the character at which the parser stopped.
fn found(text: &str, error: &serde_json::Error) -> Option<char> {
    let line = text.split('\n').nth(error.line().checked_sub(1)?)?;
    let at = error.column().checked_sub(1)?;
    // The parser counts columns in bytes, so a column may point into the middle of a character.
    line[line.floor_char_boundary(at)..].chars().next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_in_json_name_line_and_remedy() {
        for (text, line, said) in [
            ("{\n\u{a0} \u{a0} \"a\": 1}", 2, "U+00A0, a non-breaking space"),
            ("{\n \u{a0}\"a\": 1}", 2, "U+00A0, a non-breaking space"),
            ("{\"a\":\n\n\u{3000}1}", 3, "U+3000); replace it"),
            ("{\"a\": 1,\u{200b} \"b\": 2}", 1, "an invisible character (U+200B)"),
            ("{\n\u{201c}a\u{201d}: 1}", 2, "not between \u{201c}"),
            ("{'a': 1}", 1, "not between '"),
            ("{\n// a\n\"a\": 1}", 2, "no comments"),
            ("{\"a\": 1 # one\n}", 1, "no comments"),
            ("{\n\"a\": 1,\n}", 3, "a comma before the closing }"),
            ("```json\n{}\n```", 1, "` is not valid"),
            ("{\"a\":\nNaN}", 2, "expected a string in quotes, a number"),
            ("{\n\"a\": 1\n\"b\": 2}", 3, "expected `,` or `}`"),
            ("{\"a\": \"x\ny\"}", 1, "a line break"),
            ("{\"dir\": \"C:\\data\"}", 1, "written \\\\"),
            ("{\"a\": {\n", 2, "ends too early"),
            ("{}\n{}", 2, "more after the end"),
            (&"[".repeat(128), 1, "nested at most 127 deep"),
            (&"[".repeat(127), 1, "ends too early"),
        ] {
            let error = parse(text).expect_err(text);
            assert!(error.starts_with(&format!("line {line}: ")), "{text:?}: {error}");
            assert!(error.contains(said), "{text:?}: {error}");
        }
    }

    #[test]
    fn errors_do_not_quote_the_file() {
        for text in ["{\"encrypt\": c2VjcmV0}", "{\"encrypt\" \"c2VjcmV0\"}", "\"c2VjcmV0\" x"] {
            let error = parse(text).expect_err(text);
            assert!(!error.contains("c2V"), "{error}");
        }
    }
}
