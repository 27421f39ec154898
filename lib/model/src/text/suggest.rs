//! Suggestions for mistyped names.

/// Minimum length of an abbreviation that still matches a name, in characters.
const BEGINNING_MIN: usize = 3;

/// Returns the name that is most similar to `typed`. Considers only names that begin with `typed`,
/// and names with few enough mistakes: at most a third of the letters of `typed`, rounded up.
pub fn nearest<'a>(typed: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let length = typed.chars().count();
    let mistakes_max = length.div_ceil(3);
    names
        // Skip names that are too short to match, so that a very long text is never compared.
        .filter(|name| length <= name.len() + mistakes_max)
        .map(|name| match length >= BEGINNING_MIN && name.starts_with(typed) {
            true => (1, name),
            false => (distance(typed, name), name),
        })
        .filter(|(distance, _)| *distance <= mistakes_max)
        .min()
        .map(|(_, name)| name)
}

/// Like [`nearest`], for keys in files: case, `_` and `-` do not matter.
pub fn nearest_key<'a>(typed: &str, keys: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let plain = |key: &str| key.replace(['_', '-'], "").to_ascii_lowercase();
    let keys: Vec<(String, &str)> = keys.into_iter().map(|key| (plain(key), key)).collect();
    let found = nearest(&plain(typed), keys.iter().map(|(plain, _)| plain.as_str()))?;
    keys.iter().find(|(plain, _)| plain == found).map(|(_, key)| *key)
}

/// Returns the optimal string alignment distance: the number of letters to add, remove, replace or
/// swap with their neighbour to turn one text into the other.
fn distance(one: &str, other: &str) -> usize {
    let (one, other): (Vec<char>, Vec<char>) = (one.chars().collect(), other.chars().collect());
    // Row `i` holds the distances between the first `i` letters of `one` and each prefix of
    // `other`.
    let mut rows = vec![(0..=other.len()).collect::<Vec<usize>>()];
    for i in 1..=one.len() {
        let mut row = vec![i];
        for j in 1..=other.len() {
            let replaced = rows[i - 1][j - 1] + usize::from(one[i - 1] != other[j - 1]);
            let mut least = replaced.min(rows[i - 1][j] + 1).min(row[j - 1] + 1);
            if i > 1 && j > 1 && one[i - 1] == other[j - 2] && one[i - 2] == other[j - 1] {
                least = least.min(rows[i - 2][j - 2] + 1);
            }
            row.push(least);
        }
        rows.push(row);
    }
    rows[one.len()][other.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_compared_without_case_and_underscores() {
        let keys = ["ConnectTimeout", "retry_join", "retry_join_wan"];
        for (typed, meant) in [
            ("conect_timeout", Some("ConnectTimeout")),
            ("Retry-Join", Some("retry_join")),
            ("colour", None),
            (&"retry_join".repeat(100_000), None),
        ] {
            assert_eq!(nearest_key(typed, keys), meant);
        }
    }
}
