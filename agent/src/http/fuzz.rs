//! Properties that must hold for any path and query, however malformed.

use std::time::Duration;

use bytes::Bytes;
use http::HeaderMap;

use super::api::appconfig::client;
use super::request::params::QueryParams;
use super::request::{namespace, options, path};

/// Checks the functions that decode and clean a raw path.
pub fn path(bytes: &[u8]) {
    let escaped = path::escape_first_line([b"GET ", bytes, b" HTTP/1.1\n"].concat().into());
    assert!(escaped.iter().filter(|byte| **byte == b'\n').count() >= 1, "no line is joined");

    let Ok(raw) = std::str::from_utf8(bytes) else { return };
    let Some(decoded) = path::decode(raw) else {
        assert!(raw.contains('%'), "only escapes can be malformed");
        return;
    };
    assert!(decoded.len() <= raw.len(), "decoding never grows");
    let _ = path::has_unprintable(&decoded);
    if let Some(clean) = path::cleaned(raw) {
        assert!(clean.starts_with('/'), "{clean}");
        assert_eq!(path::cleaned(&clean), None, "what is clean stays as it is");
    }
    let again: String = decoded.iter().map(|byte| format!("%{byte:02x}")).collect();
    assert_eq!(path::decode(&again).as_deref(), Some(&*decoded), "escaped again, the same");
}

/// Checks the functions that parse and print a raw query.
pub fn query(bytes: &[u8]) {
    let Ok(raw) = std::str::from_utf8(bytes) else { return };
    let Ok(params) = QueryParams::parse(Some(raw)) else {
        let many = raw.matches('&').count() >= 1_000;
        assert!(many || raw.contains([';', '%']), "refused without a reason");
        return;
    };
    // The sorted query must have the same meaning as the original one, except for the hidden token.
    // Sorting it again must not change it.
    let sorted = params.sorted_query();
    let again = QueryParams::parse(Some(&sorted)).expect("what we write can be read");
    assert_eq!(again.sorted_query(), sorted);
    for name in ["index", "wait", "dc", "filter", "recurse"] {
        assert_eq!(params.has(name), again.has(name), "{name}");
        assert_eq!(params.bytes(name), again.bytes(name), "{name}");
        assert!(params.all(name).eq(again.all(name)), "{name}");
    }
    let rest = Bytes::from_static(b"k");
    let key = params.watch_key("/v1/kv/", "default", &rest);
    let path = b"\x07\0\0\0/v1/kv/\x07\0\0\0default\x01\0\0\0k";
    assert!(key.starts_with(path), "the path and its namespace come first");
}

/// Splits a request line in the same way as the HTTP server, and checks the parts. Also reads the
/// bytes as the header with which a client describes itself.
pub fn request(bytes: &[u8]) {
    if let Ok(client) = client::parse(bytes) {
        assert!(client.labels.iter().all(|(name, _)| !name.is_empty()), "labels have names");
    }
    let line = String::from_utf8_lossy(bytes);
    let (raw, query) = match line.split_once('?') {
        Some((raw, query)) => (raw, Some(query)),
        None => (&*line, None),
    };
    if let Some(decoded) = path::decode(raw) {
        assert!(decoded.len() <= raw.len(), "decoding never adds");
        path::has_unprintable(&decoded);
    }
    if let Some(clean) = path::cleaned(raw) {
        assert_eq!(path::cleaned(&clean), None, "a clean path leads nowhere else");
    }
    let Ok(params) = QueryParams::parse(query) else { return };
    let printed = params.sorted_query();
    let again = QueryParams::parse(Some(&printed)).map(|params| params.sorted_query());
    assert_eq!(again, Ok(printed), "what is printed can be read");
    // Any result is valid here; only a panic would be a bug.
    let _ = options::min_index(&params);
    let _ = options::wait(&params, Duration::from_secs(300), Duration::from_secs(600));
    let _ = options::consistency(&params);
    let _ = namespace::named(&params, &HeaderMap::new());
    let _ = namespace::refuse_partition(&params, &HeaderMap::new());
    let _ = options::token(&params, &HeaderMap::new());
    let _ = (params.consul_number("flags"), params.boolean("recurse"));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 512, ..ProptestConfig::default() })]

        #[test]
        fn any_path_is_decoded_consistently(
            any in proptest::collection::vec(any::<u8>(), 0..60),
            near in "(/|\\.|%2[fF]|%|[a-z]|//|\\.\\.|%ff|[<>\"#]){0,20}",
        ) {
            super::path(&any);
            super::path(near.as_bytes());
            super::path(format!("/v1/kv/{near}").as_bytes());
        }

        #[test]
        fn any_query_is_decoded_consistently(
            any in proptest::collection::vec(any::<u8>(), 0..60),
            near in "(&|=|index|wait|recurse|dc|%|%2[05]|\\+|;|[a-z]|\u{e9}){0,20}",
        ) {
            super::query(&any);
            super::query(near.as_bytes());
        }

        /// If Go's client escapes names and values, they still arrive unchanged, byte for byte.
        #[test]
        fn escaped_pairs_come_back(
            pairs in proptest::collection::vec((any::<Vec<u8>>(), any::<Vec<u8>>()), 0..8),
        ) {
            let hex = |bytes: &[u8]| bytes.iter().map(|b| format!("%{b:02X}")).collect::<String>();
            let query: Vec<String> =
                pairs.iter().map(|(name, value)| format!("{}={}", hex(name), hex(value))).collect();
            let params = super::QueryParams::parse(Some(&query.join("&"))).expect("decodable");
            for (name, _) in &pairs {
                let Ok(text) = std::str::from_utf8(name) else { continue };
                let first = pairs.iter().find(|(other, _)| other == name).map(|(_, v)| v.as_slice());
                prop_assert_eq!(params.bytes(text), first);
            }
        }
    }
}
