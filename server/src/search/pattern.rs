//! Finds a text in names and in the lines of files, in upper or lower case.

use std::borrow::Cow;

use model::appconfig::{FileMatch, LineMatch};
use regex::{Regex, RegexBuilder};

/// Maximum number of lines that the results have for a file. The last one only shows that there are
/// more.
const LINES_MAX: usize = FileMatch::LINES_SHOWN + 1;
/// Maximum number of characters that the results have on each side of a match.
const CONTEXT_MAX: usize = 80;
/// Begins a value that is encrypted for Spring's clients.
const CIPHER_MARK: &str = "{cipher}";

/// The text of a search.
pub(super) struct SearchPattern {
    /// In lower case.
    words: Vec<String>,
    /// Matches the whole text. `None` if the text is empty.
    phrase: Option<Regex>,
}

impl SearchPattern {
    pub(super) fn new(text: &str) -> Result<Self, regex::Error> {
        let mut expression = regex::escape(text);
        if !text.is_ascii() {
            // Java's tools save other characters than ASCII as escapes.
            let escape = |unit: u16| match u8::try_from(unit) {
                Ok(byte) if byte.is_ascii() => char::from(byte).to_string(),
                _ => format!("\\u{unit:04x}"),
            };
            expression.push('|');
            expression += &regex::escape(&text.encode_utf16().map(escape).collect::<String>());
        }
        let build = || RegexBuilder::new(&expression).case_insensitive(true).build();
        Ok(Self {
            words: text.split_whitespace().map(str::to_lowercase).collect(),
            phrase: (!text.is_empty()).then(build).transpose()?,
        })
    }

    /// Whether a name has all words.
    pub(super) fn is_in(&self, name: &str) -> bool {
        let name = name.to_lowercase();
        self.words.iter().all(|word| name.contains(word))
    }

    /// Returns the first lines of a content that have the whole text. A binary content has none.
    pub(super) fn lines(&self, content: &[u8]) -> Vec<LineMatch> {
        let Some(phrase) = &self.phrase else { return Vec::new() };
        let mut text = formats::text_for_people(content);
        if !phrase.is_match(&text) || text.contains('\0') {
            return Vec::new();
        }
        if text.contains('\r') {
            text = Cow::Owned(text.replace("\r\n", "\n").replace('\r', "\n"));
        }
        let text = without_ciphers(&text);
        let (mut lines, mut rest, mut number) = (Vec::new(), text.as_str(), 1);
        while lines.len() < LINES_MAX
            && let Some(found) = phrase.find(rest)
        {
            let (before, after) = (&rest[..found.start()], &rest[found.end()..]);
            number += memchr::memchr_iter(b'\n', before.as_bytes()).count() as u64;
            let before = before.rsplit('\n').next().unwrap_or_default().trim_start();
            let (after, following) = after.split_once('\n').unwrap_or((after, ""));
            lines.push(LineMatch {
                number,
                before: match before.char_indices().nth_back(CONTEXT_MAX - 1) {
                    Some((start @ 1.., _)) => format!("…{}", &before[start..]),
                    _ => before.to_owned(),
                },
                matched: found.as_str().to_owned(),
                after: match after.char_indices().nth(CONTEXT_MAX) {
                    Some((end, _)) => format!("{}…", &after[..end]),
                    None => after.to_owned(),
                },
            });
            (rest, number) = (following, number + 1);
        }
        lines
    }
}

/// Replaces each encrypted value by `…`, and keeps the numbers of all lines. A value ends with a
/// quote, with a tag of XML, or with a line that is not continued.
fn without_ciphers(text: &str) -> String {
    let (mut shown, mut rest) = (String::with_capacity(text.len()), text);
    while let Some((plain, value)) = rest.split_once(CIPHER_MARK) {
        let mut previous = ' ';
        let end = value.find(|next| {
            let is_escaped = std::mem::replace(&mut previous, next) == '\\';
            !is_escaped && matches!(next, '"' | '\'' | '<' | '\n')
        });
        let (value, after) = value.split_at(end.unwrap_or(value.len()));
        shown.extend([plain, CIPHER_MARK, "…"]);
        shown.extend(value.matches('\n'));
        rest = after;
    }
    shown + rest
}
