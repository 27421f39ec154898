//! Decodes and cleans raw request paths.
//!
//! Keys are bytes, so a path is decoded exactly once and never has to be UTF-8.

use std::borrow::Cow;

use bytes::Bytes;
use percent_encoding::percent_decode;

/// Decodes the percent escapes of a path; `None` if one is malformed.
pub(crate) fn decode(raw: &str) -> Option<Cow<'_, [u8]>> {
    if !raw.as_bytes().contains(&b'%') {
        return Some(Cow::Borrowed(raw.as_bytes()));
    }
    unescape(raw.as_bytes(), false).map(Cow::Owned)
}

/// Decodes `%XX`. If `plus` is set, also decodes `+` as a space.
pub(crate) fn unescape(raw: &[u8], plus: bool) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(raw.len());
    unescape_into(&mut out, raw, plus).map(|_| out)
}

/// Like [`unescape`], but appends the decoded bytes to `out` and returns their number.
pub(crate) fn unescape_into(out: &mut Vec<u8>, raw: &[u8], plus: bool) -> Option<usize> {
    // The library passes a malformed escape on, and Go refuses it.
    let has_digits =
        |rest: &[u8]| rest.get(..2).is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit));
    if !raw.split(|byte| *byte == b'%').skip(1).all(has_digits) {
        return None;
    }

    let before = out.len();
    for (number, word) in raw.split(|byte| plus && *byte == b'+').enumerate() {
        out.extend((number > 0).then_some(b' '));
        out.extend(percent_decode(word));
    }
    Some(out.len() - before)
}

/// Escapes the characters of a request target that hyper would reject, or that it would drop with
/// everything behind them (`#`). Go's server accepts these characters, and people type them
/// (`?filter=Name=="x"`).
///
/// `front` must begin with a request, or within its first line. Otherwise, bytes of a body could be
/// mistaken for a request line.
pub(crate) fn escape_first_line(front: Bytes) -> Bytes {
    let refused = |byte: &u8| matches!(byte, b'"' | b'#' | b'<' | b'>' | b'\\' | b'^' | b'`' | b'{'..=b'}' | 0x80..);
    let end = memchr::memchr(b'\n', &front).unwrap_or(front.len());
    let (line, rest) = front.split_at(end);
    if !line.iter().any(refused) {
        return front;
    }
    let mut out = Vec::with_capacity(front.len() + 64);
    for byte in line {
        if refused(byte) {
            out.extend_from_slice(format!("%{byte:02X}").as_bytes());
        } else {
            out.push(*byte);
        }
    }
    out.extend_from_slice(rest);
    out.into()
}

/// Cleans a path that is still percent-encoded: replaces repeated slashes by one slash, resolves
/// `.` and `..`, and keeps a final slash. Returns `None` if the path is already clean.
pub(crate) fn cleaned(raw: &str) -> Option<String> {
    // Almost every path is clean, and one pass over its bytes is enough to see that.
    let is_clean = raw.starts_with('/')
        && !raw.as_bytes().windows(2).any(|pair| matches!(pair, b"//" | b"/."));
    if is_clean {
        return None;
    }
    let unclean = !raw.starts_with('/')
        || raw.contains("//")
        || raw.split('/').any(|part| part == "." || part == "..");
    if !unclean {
        return None;
    }
    let mut parts: Vec<&str> = Vec::new();
    for part in raw.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    let mut out = String::with_capacity(raw.len() + 1);
    for part in &parts {
        out.push('/');
        out.push_str(part);
    }
    if out.is_empty() || raw.ends_with('/') {
        out.push('/');
    }
    Some(out)
}

/// Whether the decoded path is exempt from the refusal of unprintable characters. The names of
/// configuration files have their own rules, and whatever is registered can be deregistered.
pub(crate) fn allows_unprintable(decoded: &[u8]) -> bool {
    ["/v1/appconfig/", "/v1/agent/service/deregister/", "/v1/agent/check/deregister/"]
        .iter()
        .any(|prefix| decoded.starts_with(prefix.as_bytes()))
}

/// Whether the decoded path contains a character that Go considers unprintable.
pub(crate) fn has_unprintable(decoded: &[u8]) -> bool {
    if decoded.iter().all(|byte| matches!(byte, 0x20..=0x7e)) {
        return false;
    }
    // Invalid UTF-8 is allowed, because keys may contain any bytes. It becomes U+FFFD here, which
    // counts as printable.
    String::from_utf8_lossy(decoded).chars().any(|c| !model::api::json::is_printable(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_decoded_once() {
        for (raw, decoded) in [
            ("/v1/kv/a", Some(&b"/v1/kv/a"[..])),
            ("/v1/kv/a%2Fb", Some(b"/v1/kv/a/b")),
            ("/v1/kv/%252F", Some(b"/v1/kv/%2F")),
            ("/v1/kv/a+b", Some(b"/v1/kv/a+b")),
            ("/v1/kv/%ff", Some(b"/v1/kv/\xff")),
            ("/v1/kv/%", None),
            ("/v1/kv/%f", None),
            ("/v1/kv/%zz", None),
        ] {
            assert_eq!(decode(raw).as_deref(), decoded, "{raw}");
        }
    }

    #[test]
    fn characters_that_go_accepts_are_escaped_in_the_first_line_only() {
        for (front, escaped) in [
            ("GET /v1/kv/a HTTP/1.1\r\nX: \"<\r\n", "GET /v1/kv/a HTTP/1.1\r\nX: \"<\r\n"),
            ("GET /a?f=N==\"x\" HTTP/1.1\r\n\"", "GET /a?f=N==%22x%22 HTTP/1.1\r\n\""),
            ("GET /<a>#b HTTP/1.1\n", "GET /%3Ca%3E%23b HTTP/1.1\n"),
            ("GET /é HTTP/1.1\n", "GET /%C3%A9 HTTP/1.1\n"),
            ("GET /<", "GET /%3C"),
            ("", ""),
        ] {
            let found = escape_first_line(Bytes::copy_from_slice(front.as_bytes()));
            assert_eq!(found, escaped, "{front}");
        }
    }

    #[test]
    fn unclean_paths_are_cleaned_as_gos_router_does() {
        for (raw, clean) in [
            ("/v1/kv/a", None),
            ("/v1/kv/a/", None),
            ("/", None),
            ("/v1/kv/a%2F%2Fb", None),
            ("/v1/kv/...", None),
            ("/v1/kv/a//b", Some("/v1/kv/a/b")),
            ("/v1/kv/a//", Some("/v1/kv/a/")),
            ("/v1/kv/./a", Some("/v1/kv/a")),
            ("/v1/kv/a/../b", Some("/v1/kv/b")),
            ("/v1/kv/a/..", Some("/v1/kv")),
            ("/../..", Some("/")),
            ("//", Some("/")),
        ] {
            assert_eq!(cleaned(raw).as_deref(), clean, "{raw}");
        }
    }

    #[test]
    fn unprintable_characters_are_found() {
        for (path, unprintable) in [
            ("/v1/kv/plain key", false),
            ("/v1/kv/\u{1f600}é", false),
            ("/v1/kv/a\nb", true),
            ("/v1/kv/\u{7f}", true),
            ("/v1/kv/\u{a0}", true),
            ("/v1/kv/\u{200b}", true),
            ("/v1/kv/\u{2028}", true),
        ] {
            assert_eq!(has_unprintable(path.as_bytes()), unprintable, "{path:?}");
        }
        assert!(!has_unprintable(b"/v1/kv/\xff\xfe"));
    }
}
