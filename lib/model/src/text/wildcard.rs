//! Patterns in which `*` stands for any text.

/// Whether a pattern matches the whole text. Upper and lower case differ.
pub fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = text.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    let mut parts = middle.split('*');
    inner.is_some_and(|inner| {
        parts.try_fold(inner, |rest, part| Some(rest.split_once(part)?.1)).is_some()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_characters() {
        for pattern in ["shop.yml", "*", "**", "shop*", "*.yml", "*op*y*", "s*l", "shop.yml*"] {
            assert!(matches(pattern, "shop.yml"), "{pattern}");
        }
        for pattern in ["shop", "*.json", "hop*", "*y*op*", "shop.*.yml"] {
            assert!(!matches(pattern, "shop.yml"), "{pattern}");
        }
    }
}
