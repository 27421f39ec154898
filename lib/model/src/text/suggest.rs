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
            false => (strsim::osa_distance(typed, name), name),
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
