//! Branches and tags, and the choice of those that are copied (no I/O).

use std::collections::BTreeSet;

use crate::pattern::NamePatterns;

const BRANCHES: &str = "refs/heads/";
const TAGS: &str = "refs/tags/";
/// Maximum number of branches and tags that become labels.
pub(super) const LABELS_MAX: usize = 50;

/// A branch or a tag.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GitReference {
    /// With `refs/heads/` or `refs/tags/` in front.
    pub(super) full_name: String,
    pub(super) id: String,
}

impl GitReference {
    /// Returns `None` for other kinds of references, and for names that mean more in a refspec.
    pub(super) fn new(full_name: &str, id: &str) -> Option<Self> {
        let is_plain = !full_name.contains(['*', ':', '^', ' ', char::REPLACEMENT_CHARACTER]);
        let is_known = full_name.starts_with(BRANCHES) || full_name.starts_with(TAGS);
        (is_plain && is_known && is_id(id))
            .then(|| Self { full_name: full_name.into(), id: id.into() })
    }

    pub(super) fn name(&self) -> &str {
        &self.full_name[if self.is_tag() { TAGS.len() } else { BRANCHES.len() }..]
    }

    fn is_tag(&self) -> bool {
        self.full_name.starts_with(TAGS)
    }
}

/// The references of the remote that the options choose. They change whenever there is something to
/// fetch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ChosenReferences {
    /// Has the current files.
    pub(super) default: GitReference,
    pub(super) labels: Vec<GitReference>,
}

impl ChosenReferences {
    /// Reads the output of `git ls-remote --symref`. Without `branch`, the default is `main` or `master`
    /// as in Config Server, and else the remote's `HEAD`.
    pub(super) fn new(
        listing: &str,
        branch: Option<&str>,
        labels: &NamePatterns,
    ) -> Result<Self, String> {
        let lines = listing.lines().filter_map(|line| line.split_once('\t'));
        let mut all: Vec<_> = lines.filter_map(|(id, name)| GitReference::new(name, id)).collect();
        // A branch hides a tag with the same name.
        all.sort_by_key(GitReference::is_tag);
        let mut names = BTreeSet::new();
        all.retain(|reference| names.insert(reference.name().to_owned()));
        let find = |name: &str| all.iter().find(|reference| reference.name() == name).cloned();
        let head = listing
            .lines()
            .find_map(|line| line.strip_prefix("ref: refs/heads/")?.strip_suffix("\tHEAD"));
        let default = match branch {
            Some(name) => {
                find(name).ok_or(format!("the repository has no branch or tag {name}"))?
            }
            None => (["main", "master"].into_iter().chain(head).find_map(find))
                .ok_or("the repository has no default branch; see -branch")?,
        };
        all.retain(|reference| *reference != default && labels.matches(reference.name()));
        Ok(Self { default, labels: all })
    }
}

/// Removes the references beyond the limit from a list that has the newest first, and returns them.
/// Branches and tags each get half of the places if they need them, because a repository with hundreds
/// of branches still has clients that are pinned to its last tags.
pub(super) fn take_beyond_limit(references: &mut Vec<GitReference>) -> Vec<GitReference> {
    let tags = references.iter().filter(|reference| reference.is_tag()).count();
    let branches = references.len() - tags;
    let places_of_tags = tags.min(LABELS_MAX - branches.min(LABELS_MAX / 2));
    let mut places = [LABELS_MAX - places_of_tags, places_of_tags];
    let has_no_place = |reference: &mut GitReference| {
        let left = &mut places[usize::from(reference.is_tag())];
        std::mem::replace(left, left.saturating_sub(1)) == 0
    };
    references.extract_if(.., has_no_place).collect()
}

/// Returns whether a text is the id of an object.
pub(super) fn is_id(text: &str) -> bool {
    matches!(text.len(), 40 | 64) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the ids of the commits that the comment of a copy names.
pub(super) fn commits_in(comment: &str) -> impl Iterator<Item = &str> {
    comment.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| is_id(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn branches_and_tags_share_the_places() {
        for (branches, tags, wanted) in
            [(442, 58, (25, 25)), (3, 58, (3, 47)), (442, 3, (47, 3)), (2, 2, (2, 2))]
        {
            let names = (0..branches)
                .map(|n| format!("{BRANCHES}{n}"))
                .chain((0..tags).map(|n| format!("{TAGS}{n}")));
            let mut all: Vec<_> =
                names.filter_map(|name| GitReference::new(&name, &"a".repeat(40))).collect();
            let beyond = take_beyond_limit(&mut all);
            let kept_tags = all.iter().filter(|it| it.is_tag()).count();
            assert_eq!((all.len() - kept_tags, kept_tags), wanted);
            assert!(beyond.iter().all(|it| it.name() != "0"), "the newest stay");
        }
    }
}
