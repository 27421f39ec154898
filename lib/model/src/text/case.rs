//! Compares names without regard to case. As in Consul, ids and the names of nodes and services that
//! differ only in case are the same.

use std::cmp::Ordering;

use crate::id::Name;

/// Returns the name in lower case. Shares the allocation if it is in lower case already.
pub fn fold(name: &Name) -> Name {
    if is_folded(name) { Name::clone(name) } else { lowered(name) }
}

/// Returns a text in lower case as a new shared name.
pub fn fold_str(text: &str) -> Name {
    if is_folded(text) { text.into() } else { lowered(text) }
}

/// Whether two texts are equal without regard to case. Applying commands depends on the result, so it
/// must never change.
pub fn same(a: &str, b: &str) -> bool {
    a == b || a.eq_ignore_ascii_case(b) || (!a.is_ascii() && a.to_lowercase() == b.to_lowercase())
}

/// Orders two names without regard to the case of ASCII letters. The list of members has this order.
pub fn compare(a: &str, b: &str) -> Ordering {
    let lower = |byte: u8| byte.to_ascii_lowercase();
    a.bytes().map(lower).cmp(b.bytes().map(lower))
}

fn is_folded(text: &str) -> bool {
    // Without an early exit, the compiler checks many bytes at once.
    text.bytes().fold(true, |all, byte| all & byte.is_ascii() & !byte.is_ascii_uppercase())
}

fn lowered(text: &str) -> Name {
    if !text.is_ascii() {
        return text.to_lowercase().into();
    }
    let mut name = Name::from(text);
    Name::make_mut(&mut name).make_ascii_lowercase();
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_differ_only_in_case_are_folded_alike() {
        for (one, other) in [("web", "web"), ("Web", "wEB"), ("Übung", "übung"), ("ΟΔΟΣ", "οδος")]
        {
            assert!(same(one, other) && same(other, one), "{one}");
            assert_eq!(fold(&one.into()), fold_str(other));
        }
        assert!(!same("web", "web2"));
        assert!(compare("a", "B").is_lt() && compare("Web", "wEB").is_eq());
    }
}
