//! Operations of Go's package `path`.

use std::str::Chars;

use crate::value::Fallible;

const BAD_PATTERN: &str = "syntax error in pattern";

/// Returns the shortest path with the same meaning.
pub(super) fn clean(path: &str) -> String {
    let is_rooted = path.starts_with('/');
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => _ = parts.pop(),
            ".." if is_rooted => {}
            part => parts.push(part),
        }
    }
    match (is_rooted, parts.join("/")) {
        (true, joined) => format!("/{joined}"),
        (false, joined) if joined.is_empty() => ".".to_owned(),
        (false, joined) => joined,
    }
}

/// Returns the last element of a path.
pub(super) fn base(path: &str) -> &str {
    match path.trim_end_matches('/').rsplit('/').next() {
        _ if path.is_empty() => ".",
        None | Some("") => "/",
        Some(last) => last,
    }
}

/// Returns a path without its last element.
pub(super) fn dir(path: &str) -> String {
    clean(&path[..path.rfind('/').map_or(0, |slash| slash + 1)])
}

/// Whether a path matches a pattern with `*`, `?` and classes such as `[a-c]`. Neither `*` nor `?`
/// matches a slash.
pub(super) fn matches(pattern: &str, path: &str) -> Fallible<bool> {
    let (mut pattern, mut path) = (pattern.chars(), path.chars());
    // The rest of the pattern after the last `*`, and the rest of the path that it was tried on.
    let mut retry: Option<(Chars<'_>, Chars<'_>)> = None;
    loop {
        let is_equal = match pattern.next() {
            Some('*') => {
                retry = Some((pattern.clone(), path.clone()));
                true
            }
            None if path.as_str().is_empty() => return Ok(true),
            None => false,
            Some('?') => path.next().is_some_and(|c| c != '/'),
            Some('[') => is_in_class(&mut pattern, path.next())?,
            Some('\\') => path.next() == Some(pattern.next().ok_or(BAD_PATTERN)?),
            expected => path.next() == expected,
        };
        if !is_equal {
            let Some((after_star, rest)) = &mut retry else { return Ok(false) };
            if rest.next().is_none_or(|skipped| skipped == '/') {
                return Ok(false);
            }
            (pattern, path) = (after_star.clone(), rest.clone());
        }
    }
}

/// Reads a class after its `[`, and returns whether it contains the character.
fn is_in_class(pattern: &mut Chars<'_>, character: Option<char>) -> Fallible<bool> {
    let accept = |pattern: &mut Chars<'_>, mark| {
        pattern.as_str().starts_with(mark) && pattern.next().is_some()
    };
    let member = |pattern: &mut Chars<'_>| match pattern.next() {
        Some('\\') => pattern.next().ok_or(BAD_PATTERN),
        None | Some('-' | ']') => Err(BAD_PATTERN),
        Some(c) => Ok(c),
    };
    let (is_negated, mut is_found) = (accept(pattern, '^'), false);
    loop {
        let low = member(pattern)?;
        let high = if accept(pattern, '-') { member(pattern)? } else { low };
        is_found |= character.is_some_and(|c| (low..=high).contains(&c));
        if accept(pattern, ']') {
            return Ok(character.is_some() && is_found != is_negated);
        }
    }
}
