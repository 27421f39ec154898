//! Percent-encoding of URLs.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

/// All but the unreserved characters of RFC 3986 §2.3.
pub const RESERVED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Escapes like Go's `url.QueryEscape`. Returns the parts of the result.
pub fn escape_query(bytes: &[u8]) -> impl Iterator<Item = &str> {
    percent_encode(bytes, RESERVED).map(|part| if part == "%20" { "+" } else { part })
}

#[cfg(test)]
mod tests {
    #[test]
    fn queries_are_escaped_as_by_go() {
        let escaped: String = super::escape_query(b"a-_.~ *+%20/\xff").collect();
        assert_eq!(escaped, "a-_.~+%2A%2B%2520%2F%FF");
    }
}
