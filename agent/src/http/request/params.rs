//! Parameters of the query string.
//!
//! Muster's own parameters are read with [`QueryParams::boolean`], [`QueryParams::number`] and their
//! variants, which refuse a value that they do not understand. Consul's parameters keep Consul's rules.

use std::borrow::Cow;
use std::fmt::Display;
use std::ops::RangeInclusive;

use model::text::duration::quote;
use model::text::percent::escape_query;
use model::text::shortened;
use model::text::strconv::parse_bool;

use super::path::unescape_into;
use crate::http::error::ApiError;

/// Maximum number of parameters in a query string. A query string with more parameters is rejected,
/// like one that cannot be decoded.
const PARAMS_MAX: usize = 1_024;

/// Consul's flags that many routes share. They act by their mere presence.
const SHARED_FLAGS: [&str; 5] = ["stale", "consistent", "leader", "cached", "pretty"];

/// Consul's other flags that act by their mere presence in requests that change something.
const WRITE_FLAGS: [&str; 3] = ["recurse", "prune", "wan"];

/// Decoded query parameters, in the order of the query string. Values are bytes, because the
/// `separator` of a key listing need not be UTF-8.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueryParams {
    /// All names and values, one after another. They share one allocation, because a request looks
    /// through its parameters dozens of times.
    bytes: Vec<u8>,
    /// The lengths of each name and its value in `bytes`.
    lengths: Vec<(usize, usize)>,
}

/// The query string cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct QueryStringError;

impl QueryParams {
    /// Splits a query at `&` and `=`. Like Go, rejects `;` and malformed escapes.
    pub(crate) fn parse(query: Option<&str>) -> Result<Self, QueryStringError> {
        let Some(query) = query.filter(|query| !query.is_empty()) else {
            return Ok(Self::default());
        };
        let (mut bytes, mut lengths) = (Vec::with_capacity(query.len()), Vec::new());
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            if pair.contains(';') || lengths.len() == PARAMS_MAX {
                return Err(QueryStringError);
            }
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = unescape_into(&mut bytes, name.as_bytes(), true).ok_or(QueryStringError)?;
            let value =
                unescape_into(&mut bytes, value.as_bytes(), true).ok_or(QueryStringError)?;
            lengths.push((name, value));
        }
        Ok(Self { bytes, lengths })
    }

    /// Returns the name and the value of each parameter.
    fn pairs(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut rest = self.bytes.as_slice();
        self.lengths.iter().map_while(move |(name, value)| {
            Some((rest.split_off(..*name)?, rest.split_off(..*value)?))
        })
    }

    /// Prepares a request that changes something on a route of Consul: removes the flags that are `false`
    /// or `0`. Some clients write all their booleans into the URL, and `recurse=false` must not delete a tree.
    pub(crate) fn without_false_flags(self) -> Self {
        self.without(|name, value| {
            (value == b"0" || value.eq_ignore_ascii_case(b"false"))
                && SHARED_FLAGS.iter().chain(&WRITE_FLAGS).any(|flag| flag.as_bytes() == name)
        })
    }

    /// Prepares a request on a route of Muster's own: checks the parameters that it shares with Consul's
    /// routes, and removes those flags that are false. Shared code can then read them by their presence.
    pub(crate) fn with_strict_options(mut self) -> Result<Self, ApiError> {
        // Clients leave the index empty until they have received one.
        if !self.text("index").is_empty() {
            self.number("index")?;
        }

        for flag in SHARED_FLAGS {
            if self.boolean(flag)? == Some(false) {
                self = self.without(|name, _| name == flag.as_bytes());
            }
        }
        Ok(self)
    }

    /// Removes the parameters whose name and value `is_unwanted` selects.
    fn without(self, is_unwanted: impl Fn(&[u8], &[u8]) -> bool) -> Self {
        if !self.pairs().any(|(name, value)| is_unwanted(name, value)) {
            return self;
        }

        let mut kept = Self::default();
        for (name, value) in self.pairs().filter(|(name, value)| !is_unwanted(name, value)) {
            kept.bytes.extend(name.iter().chain(value));
            kept.lengths.push((name.len(), value.len()));
        }
        kept
    }

    /// Returns whether the parameter is present, with or without a value. Consul reads flags such
    /// as `?stale` in this way.
    pub fn has(&self, name: &str) -> bool {
        self.pairs().any(|(given, _)| given == name.as_bytes())
    }

    /// Returns the first value as bytes.
    pub fn bytes(&self, name: &str) -> Option<&[u8]> {
        self.pairs().find(|(given, _)| *given == name.as_bytes()).map(|(_, value)| value)
    }

    /// Returns the first value as text; empty if the parameter is absent.
    pub fn text(&self, name: &str) -> Cow<'_, str> {
        self.bytes(name).map_or(Cow::Borrowed(""), String::from_utf8_lossy)
    }

    /// Parses a boolean in the spellings of Go's `ParseBool`. A parameter without a value is true.
    pub(crate) fn boolean(&self, name: &str) -> Result<Option<bool>, ApiError> {
        let parse = |text: &str| if text.is_empty() { Some(true) } else { parse_bool(text).ok() };
        self.parsed(name, "true or false", parse)
    }

    /// Like [`QueryParams::boolean`], for a parameter that is false if it is absent.
    pub(crate) fn is_on(&self, name: &str) -> Result<bool, ApiError> {
        Ok(self.boolean(name)?.unwrap_or(false))
    }

    /// Parses a decimal number without a sign.
    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>, ApiError> {
        self.parsed(name, "a number", parse_u64)
    }

    /// Like [`QueryParams::number`], for a number that must be in `range`.
    pub(crate) fn number_in(
        &self,
        name: &str,
        range: RangeInclusive<u32>,
    ) -> Result<Option<u32>, ApiError> {
        let expected = format_args!("a number from {} to {}", range.start(), range.end());
        self.parsed(name, expected, |text| {
            u32::try_from(parse_u64(text)?).ok().filter(|number| range.contains(number))
        })
    }

    /// Parses the first value, if the parameter is present. `expected` describes the valid values.
    pub(crate) fn parsed<T>(
        &self,
        name: &str,
        expected: impl Display,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, ApiError> {
        let Some(text) = self.bytes(name).map(String::from_utf8_lossy) else { return Ok(None) };
        parse(&text).map(Some).ok_or_else(|| invalid(name, &text, expected))
    }

    /// Parses a number of a route of Consul, which fails with status 500 and the texts of Go's `strconv`.
    pub(crate) fn consul_number(&self, name: &str) -> Result<Option<u64>, ApiError> {
        self.number(name).map_err(|_| {
            let text = self.text(name);
            let has_only_digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
            let why = if has_only_digits { "value out of range" } else { "invalid syntax" };
            ApiError::Internal(format!("strconv.ParseUint: parsing {}: {why}", quote(&text)))
        })
    }

    /// Returns all values as text.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = Cow<'a, str>> {
        self.pairs()
            .filter(move |(given, _)| *given == name.as_bytes())
            .map(|(_, value)| String::from_utf8_lossy(value))
    }

    /// Returns a key for the path, the namespace and the parameters of a request. Requests with
    /// equal keys may share an answer.
    ///
    /// The key contains the parameters in the order of the query string. It omits the parameters
    /// for the token, the wait time, the freshness of the data and the indentation.
    pub(crate) fn watch_key(&self, pattern: &str, namespace: &str, rest: &[u8]) -> Vec<u8> {
        const APART: [&[u8]; 9] = [
            b"index",
            b"wait",
            b"token",
            b"stale",
            b"consistent",
            b"leader",
            b"max_stale",
            b"cached",
            b"pretty",
        ];
        let mut key = Vec::with_capacity(pattern.len() + rest.len() + self.bytes.len() + 32);
        let mut part = |bytes: &[u8]| {
            // Write the length before each part. Otherwise, different lists of parts could result
            // in the same key.
            key.extend_from_slice(&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_le_bytes());
            key.extend_from_slice(bytes);
        };
        part(pattern.as_bytes());
        part(namespace.as_bytes());
        part(rest);
        for (name, value) in self.pairs().filter(|(name, _)| !APART.contains(name)) {
            part(name);
            part(value);
        }
        key
    }

    /// Returns the query string with all parameters sorted by name and escaped, as Go writes it.
    /// The value of `token` is replaced, because the result appears in error texts and in the log.
    pub fn sorted_query(&self) -> String {
        let mut pairs: Vec<_> = self.pairs().collect();
        pairs.sort_by_key(|(name, _)| *name);
        let mut out = String::new();
        for (name, value) in pairs {
            if !out.is_empty() {
                out.push('&');
            }
            out.extend(escape_query(name));
            out.push('=');
            match name {
                b"token" => out.push_str("hidden"),
                _ => out.extend(escape_query(value)),
            }
        }
        out
    }
}

/// Parses a number as Go's `ParseUint` does: digits only, no sign.
pub(crate) fn parse_u64(text: &str) -> Option<u64> {
    if text.bytes().all(|b| b.is_ascii_digit()) { text.parse().ok() } else { None }
}

/// Returns the error for a parameter or a field whose value is not understood.
pub(crate) fn invalid(name: &str, value: &str, expected: impl Display) -> ApiError {
    let value = quote(&shortened(value));
    ApiError::BadRequest(format!("invalid {name} {value}: expected {expected}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_is_decoded_and_flags_count_by_presence() {
        let params = QueryParams::parse(Some("stale&tag=a+b&tag=%25&wait=1s&empty=&&x=a=b"))
            .expect("decodable");
        assert!(params.has("stale") && params.has("empty") && !params.has("index"));
        assert_eq!(params.text("wait"), "1s");
        assert_eq!(params.text("none"), "");
        assert_eq!(params.text("x"), "a=b");
        assert_eq!(params.all("tag").collect::<Vec<_>>(), ["a b", "%"]);
    }

    #[test]
    fn only_flags_that_act_by_presence_are_dropped_when_false() {
        let query = "recurse=False&cas=0&prune=0&secret=false&wan=no&queue&stale=false&stale=1";
        let params = QueryParams::parse(Some(query)).expect("decodable").without_false_flags();
        assert_eq!(params.sorted_query(), "cas=0&queue=&secret=false&stale=1&wan=no");
    }

    #[test]
    fn undecodable_queries_are_refused() {
        for query in ["a=%", "a=%zz", "%f=1", "a;b"] {
            assert_eq!(QueryParams::parse(Some(query)), Err(QueryStringError), "{query}");
        }
        let many = "a&".repeat(PARAMS_MAX + 1);
        assert_eq!(QueryParams::parse(Some(&many)), Err(QueryStringError));
    }

    #[test]
    fn a_query_is_printed_sorted_and_escaped() {
        let params = QueryParams::parse(Some("cas=0&acquire=x%20/y")).expect("decodable");
        assert_eq!(params.sorted_query(), "acquire=x+%2Fy&cas=0");
        let params =
            QueryParams::parse(Some("token=s3cret&cas=0&%74oken=s3cret")).expect("decodable");
        assert_eq!(params.sorted_query(), "cas=0&token=hidden&token=hidden");
    }
}
