//! The type of an item (no I/O). A properties file has no types, so the item's comment begins with
//! it, as in `# [type=boolean] why`. So it is part of releases, rollbacks and exports.

/// The marks of the types, by their numbers in Apollo.
pub(super) const MARKS: [&str; 4] =
    ["[type=string]", "[type=number]", "[type=boolean]", "[type=json]"];

/// Splits a stored comment into the type and the user's comment.
pub(super) fn split(stored: &str) -> (usize, &str) {
    let mut marks = MARKS.iter().enumerate();
    let marked = marks.find_map(|(number, mark)| Some((number, stored.strip_prefix(mark)?.trim())));
    marked.unwrap_or((0, stored))
}

/// Returns the comment to store. A string needs a mark only if its comment begins like one.
pub(super) fn join(number: usize, comment: &str) -> String {
    let comment = comment.trim();
    match MARKS.get(number).filter(|_| split(comment) != (number, comment)) {
        Some(mark) => format!("{mark} {comment}").trim_end().to_owned(),
        None => comment.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn type_and_comment_are_read_back(
            number in 0..MARKS.len(),
            comment in r"(\[type=(string|json)\]|[ aé]){0,4}",
        ) {
            let stored = join(number, &comment);
            prop_assert_eq!(split(&stored), (number, comment.trim()));
        }
    }
}
