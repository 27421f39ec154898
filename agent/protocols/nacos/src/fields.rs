//! The parameters of a form or a JSON object. Requests have the same names in both.

use std::borrow::Cow;
use std::str::FromStr;

use adapter::http::{HttpParams, count_values};
use model::Name;
use model::api::input::{BodyValue, JsonValue as _};
use model::api::json::{Json, ObjectWriter};
use model::instance::metadata_bytes;
use model::row::NameMap;

use crate::error::{NacosError, NacosResult};

/// Maximum size of a form or a gRPC message in bytes, as in Nacos.
pub(crate) const REQUEST_BYTES_MAX: usize = 10 << 20;

/// Maximum number of values in a JSON text. Each takes about 100 bytes of memory.
const VALUES_MAX: usize = 500_000;

/// Maximum size of the metadata of an instance or a service, in bytes.
const METADATA_BYTES_MAX: usize = 64 << 10;

/// The parameters of a request. An empty text and `null` count as absent.
#[derive(Clone, Copy)]
pub(crate) enum RequestFields<'a> {
    Form(&'a HttpParams),
    Json(&'a BodyValue<'a>),
}

impl<'a> RequestFields<'a> {
    /// Returns a parameter. A JSON value that is not a text is returned as JSON.
    pub(crate) fn text(self, name: &str) -> Option<Cow<'a, str>> {
        self.given(name).filter(|text| !text.is_empty())
    }

    /// Like [`RequestFields::text`], but also returns an empty text, which removes an attribute.
    pub(crate) fn given(self, name: &str) -> Option<Cow<'a, str>> {
        match self {
            Self::Form(params) => params.get(name).map(Cow::Borrowed),
            Self::Json(object) => text_of(&object[name]),
        }
    }

    /// Returns the first of these parameters that is present.
    pub(crate) fn any(self, names: &[&str]) -> Option<Cow<'a, str>> {
        names.iter().find_map(|name| self.text(name))
    }

    pub(crate) fn required(self, name: &str) -> NacosResult<Cow<'a, str>> {
        self.text(name).ok_or_else(|| NacosError::missing(name))
    }

    pub(crate) fn number<T: FromStr>(self, name: &str) -> NacosResult<Option<T>> {
        let parsed = self.text(name).map(|text| text.trim().parse::<T>()).transpose();
        parsed.map_err(|_| NacosError::illegal(name, "a number in its range"))
    }

    /// Returns the first of these parameters as `true` or `false`.
    pub(crate) fn flag(self, names: &[&str]) -> NacosResult<Option<bool>> {
        let Some(text) = self.any(names) else { return Ok(None) };
        let is_any = |words: [&str; 5]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
        if is_any(["true", "1", "y", "yes", "on"]) {
            Ok(Some(true))
        } else if is_any(["false", "0", "n", "no", "off"]) {
            Ok(Some(false))
        } else {
            Err(NacosError::illegal(names.first().unwrap_or(&""), "true or false"))
        }
    }

    /// Returns the parameter `metadata`: a JSON object, or a text such as `a=1,b=2`.
    pub(crate) fn metadata(self) -> NacosResult<NameMap> {
        let pairs = match self {
            Self::Json(object) if object["metadata"].is_object() => pairs_of(&object["metadata"]),
            _ => self.text("metadata").map_or(Some(NameMap::new()), |text| parse_pairs(&text)),
        };
        let wanted = "a JSON object or a list such as a=1,b=2, of at most 64 KiB";
        let pairs = pairs.filter(|pairs| metadata_bytes(pairs) <= METADATA_BYTES_MAX);
        pairs.ok_or_else(|| NacosError::illegal("metadata", wanted).with_code(21_002))
    }

    /// Returns the items on the page that `pageNo` and `pageSize` select.
    pub(crate) fn page<T>(self, all: &[T]) -> NacosResult<&[T]> {
        let (number, size) = self.paging()?;
        let rest = all.get((number - 1).saturating_mul(size)..).unwrap_or_default();
        Ok(rest.get(..size).unwrap_or(rest))
    }

    /// Returns the number of the page, from 1, and its size.
    pub(crate) fn paging(self) -> NacosResult<(usize, usize)> {
        let number = self.number::<usize>("pageNo")?.unwrap_or(1).max(1);
        Ok((number, self.number::<usize>("pageSize")?.unwrap_or(100).max(1)))
    }
}

fn text_of<'a>(value: &'a BodyValue<'_>) -> Option<Cow<'a, str>> {
    match value {
        BodyValue::Null => None,
        BodyValue::Bool(value) => Some(Cow::Borrowed(if *value { "true" } else { "false" })),
        BodyValue::Text(text) => Some(Cow::Borrowed(text)),
        BodyValue::Number(number) => Some(Cow::Owned(number.to_string())),
        other => Some(Cow::Owned(other.to_serde().to_string())),
    }
}

/// Returns the members of an object as texts, without those that are `null`.
pub(crate) fn pairs_of(object: &BodyValue<'_>) -> Option<NameMap> {
    let pair = |(key, value)| Some((Name::from(key), Name::from(text_of(value)?)));
    object.is_object().then(|| object.fields().filter_map(pair).collect())
}

fn parse_pairs(text: &str) -> Option<NameMap> {
    let text = text.trim();
    // Go's client sends `null` for no metadata.
    if text == "null" {
        return Some(NameMap::new());
    }
    if text.starts_with('{') {
        return pairs_of(&parse_json(text.as_bytes()).ok()?);
    }
    let pair = |pair: &str| -> Option<(Name, Name)> {
        pair.split_once('=').map(|(key, value)| (key.into(), value.into()))
    };
    text.split(',').take(VALUES_MAX).map(pair).collect()
}

/// Parses a JSON text from a client.
pub(crate) fn parse_json(text: &[u8]) -> NacosResult<BodyValue<'_>> {
    if text.len() > VALUES_MAX && count_values(text) > VALUES_MAX {
        return Err(NacosError::invalid(format!("the request has more than {VALUES_MAX} values")));
    }
    BodyValue::parse(text).map_err(|error| NacosError::invalid(format!("bad JSON: {error}")))
}

/// Encodes an object whose fields `fill` writes.
pub(crate) fn object(fill: impl FnOnce(&mut ObjectWriter<'_>)) -> Vec<u8> {
    sized_object(0, fill)
}

/// Like [`object`], for one with a long field of this many bytes.
pub(crate) fn sized_object(bytes: usize, fill: impl FnOnce(&mut ObjectWriter<'_>)) -> Vec<u8> {
    let mut json = Json::with_capacity(bytes + 512);
    json.object(fill);
    json.into_bytes()
}

/// Writes pairs as an object.
pub(crate) fn write_pairs(json: &mut Json, pairs: &NameMap) {
    json.object(|object| pairs.iter().for_each(|(key, value)| object.key(key).text(value)));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn metadata_has_the_forms_that_clients_send() {
        for (sent, wanted) in [
            (json!({"a": 1, "b": "x", "c": null}), Some("a=1 b=x")),
            (json!(r#"{"a.b": true}"#), Some("a.b=true")),
            (json!("a=1,b=x=y"), Some("a=1 b=x=y")),
            (json!("null"), Some("")),
            (json!(null), Some("")),
            (json!("a"), None),
            (json!("{"), None),
            (json!([1]), None),
            (json!({"a": "x".repeat(64 << 10)}), None),
        ] {
            let found = RequestFields::Json(&json!({"metadata": sent}).into()).metadata().ok().map(
                |pairs| {
                    pairs.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>()
                },
            );
            assert_eq!(found.map(|pairs| pairs.join(" ")).as_deref(), wanted);
        }
    }

    #[test]
    fn pages_end_with_the_list() {
        for (query, wanted) in [
            ("pageNo=2&pageSize=2", &[3][..]),
            ("pageNo=0&pageSize=2", &[1, 2]),
            ("pageNo=1&pageSize=2147483647", &[1, 2, 3]),
            ("pageNo=18446744073709551615&pageSize=9", &[]),
        ] {
            let params = HttpParams::parse(query.as_bytes());
            assert_eq!(RequestFields::Form(&params).page(&[1, 2, 3]), Ok(wanted), "{query}");
        }
    }

    #[test]
    fn only_values_count_against_their_limit() {
        assert!(parse_json(json!([",".repeat(VALUES_MAX + 1)]).to_string().as_bytes()).is_ok());
        assert!(parse_json(format!("[{}0]", "0,".repeat(VALUES_MAX)).as_bytes()).is_err());
    }

    proptest! {
        #[test]
        fn texts_do_not_change_the_count_of_values(
            texts in prop::collection::vec(r#"[,\[{"\\a]{0,6}"#, 1..6),
        ) {
            prop_assert_eq!(count_values(json!(texts).to_string().as_bytes()), texts.len());
        }
    }
}
