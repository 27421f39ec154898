//! The mark of a copy: the end of its release's comment, such as ` [sync config from git]`.
//!
//! A comment belongs to one release, so the history shows what the sync has written last, also after
//! a rollback. It also passes from a draft into the review of its release.

use std::fmt;

use cmdline::escape;

/// Most changes of the source that one comment describes.
pub(super) const CHANGES_MAX: usize = 8;
/// Most bytes of a subject or an author. With [`CHANGES_MAX`], a comment stays below its limit.
const TEXT_BYTES_MAX: usize = 200;

/// Says which sync has made a release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SyncMark {
    pub(super) sync: String,
    pub(super) source: SourceKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SourceKind {
    Git,
    Cluster,
}

impl SyncMark {
    /// Finds the mark. Only the end counts, because the rest of a comment is users' text.
    pub(super) fn of(comment: &str) -> Option<Self> {
        let (_, mark) = comment.strip_suffix(']')?.rsplit_once("[sync ")?;
        let (sync, source) = match mark.split_once(" from ")? {
            (sync, "git") => (sync, SourceKind::Git),
            (sync, "muster") => (sync, SourceKind::Cluster),
            _ => return None,
        };
        Some(Self { sync: sync.to_owned(), source })
    }

    /// Returns a comment with these results of [`describe_change`].
    pub(super) fn comment(&self, changes: &[String]) -> String {
        let changes = changes[..changes.len().min(CHANGES_MAX)].join("; ");
        format!("{changes} {self}").trim_start().to_owned()
    }
}

impl fmt::Display for SyncMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let source = if self.source == SourceKind::Git { "git" } else { "muster" };
        write!(f, "[sync {} from {source}]", self.sync)
    }
}

/// Describes a commit or a release of the source in one line.
pub(super) fn describe_change(subject: &str, author: &str, id: &str) -> String {
    let [subject, author] = [subject, author].map(|text| {
        let text = escape::text(text);
        text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
    });
    let comma = if author.is_empty() { "" } else { ", " };
    format!("{subject} ({author}{comma}{id})").trim_start().to_owned()
}

#[cfg(test)]
mod tests {
    use model::appconfig::limits::TEXT_BYTES_MAX as COMMENT_BYTES_MAX;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn subjects_cannot_change_the_mark(text in r"(\[sync b from git\]|[\x1b\né ]|\PC){0,300}") {
            let mark = SyncMark { sync: "a".repeat(48), source: SourceKind::Cluster };
            let comment = mark.comment(&vec![describe_change(&text, &text, &"f".repeat(64)); 20]);
            prop_assert!(comment.len() <= COMMENT_BYTES_MAX && !comment.contains(char::is_control));
            prop_assert_eq!(SyncMark::of(&comment), Some(mark));
        }
    }
}
