//! Compares two contents of a file.

use std::time::Duration;

use model::row::AppFormatV1;
use similar::TextDiff;

use crate::properties;
use crate::source::DecodedText;

/// Most bytes of two contents together that are compared line by line.
pub const COMPARED_BYTES_MAX: usize = 2 << 20;
/// After this time, the search settles for a difference that is correct but longer than needed.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(1);

/// One side of a comparison.
#[derive(Clone, Copy)]
pub struct ComparedContent<'a> {
    /// Names this side in the head of the difference, such as `shop/db.yml (release 3)`.
    pub label: &'a str,
    /// The content. That of a file that does not exist is empty.
    pub content: &'a [u8],
}

/// The difference between two contents. Unless their bytes are equal, it has lines or a note.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// The changed lines as a unified diff, in UTF-8 and with `\n` as the end of each line.
    pub unified: String,
    /// Sentences about what the lines do not show: other line ends, another encoding, or contents
    /// that are binary or too large.
    pub notes: Vec<String>,
    /// The keys that differ, if both contents are valid properties files.
    pub keys: Option<KeyChanges>,
}

/// The keys that differ between two properties files. Each list is sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyChanges {
    /// Keys that only the new content has.
    pub added: Vec<String>,
    /// Keys with another value.
    pub changed: Vec<String>,
    /// Keys that only the old content has.
    pub removed: Vec<String>,
}

/// Compares two contents. A change of the encoding or of the line ends is one note, and does not
/// make every line differ.
pub fn compare(format: AppFormatV1, old: ComparedContent, new: ComparedContent) -> Difference {
    let mut difference = Difference::default();
    if format == AppFormatV1::Properties {
        difference.keys = compare_keys(old.content, new.content);
    }
    if old.content == new.content {
        return difference;
    }
    let sizes = format!("{} and {} bytes", old.content.len(), new.content.len());
    if old.content.len() + new.content.len() > COMPARED_BYTES_MAX {
        let limit = COMPARED_BYTES_MAX >> 20;
        let note = format!("The contents differ ({sizes}), but only {limit} MiB can be compared.");
        difference.notes.push(note);
        return difference;
    }
    let (before, after) = (DecodedText::new(old.content), DecodedText::new(new.content));
    if before.is_binary() || after.is_binary() {
        difference.notes.push(format!("The binary contents differ ({sizes})."));
        return difference;
    }
    difference.unified = TextDiff::configure()
        .timeout(SEARCH_TIME_MAX)
        .diff_lines(&*before.text, &*after.text)
        .unified_diff()
        .header(old.label, new.label)
        .to_string();
    let (from, to) = (before.encoding(), after.encoding());
    if from != to && !old.content.is_empty() && !new.content.is_empty() {
        difference.notes.push(format!("The encoding changed from {from} to {to}."));
    }
    if let (Some(from), Some(to)) = (before.line_ends, after.line_ends)
        && from != to
    {
        difference.notes.push(format!("The line ends changed from {from} to {to}."));
    }
    if difference.unified.is_empty() && difference.notes.is_empty() {
        difference.notes.push("Only line ends or a byte order mark changed.".to_owned());
    }
    difference
}

fn compare_keys(old: &[u8], new: &[u8]) -> Option<KeyChanges> {
    let (mut old, new) = (properties::parse(old).ok()?, properties::parse(new).ok()?);
    let mut changes = KeyChanges::default();
    for (key, value) in new {
        match old.remove(&key) {
            None => changes.added.push(key),
            Some(earlier) if earlier != value => changes.changed.push(key),
            Some(_) => {}
        }
    }
    changes.removed = old.into_keys().collect();
    Some(changes)
}
