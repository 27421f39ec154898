//! Reads JSON the way Go's decoder does:
//!
//! - Keys match regardless of case.
//! - `null` counts as absent.
//! - If a key occurs several times, its last value counts.
//! - Only the first value of a body is read.
//! - Errors have Go's wording.

mod value;

use serde::Deserialize;
use serde_json::{Number, Value};

pub use self::value::{BodyValue, JsonValue, JsonView};
use crate::text::duration::{DurationError, GoDuration};

/// Reasons why a body is invalid. Clients match parts of the error texts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InputError {
    /// The body is empty.
    #[error("EOF")]
    Empty,
    /// The body ends within a value.
    #[error("unexpected EOF")]
    Short,
    /// The body is not JSON.
    #[error("{0}")]
    Syntax(String),
    /// The object has a field that its type does not define. This variant contains the field's name
    /// as the client wrote it.
    #[error("json: unknown field {}", crate::text::duration::quote(.0))]
    UnknownField(String),
    /// The type of a value does not match its field.
    #[error("json: cannot unmarshal {found} into Go struct field {field} of type {wanted}")]
    Type {
        /// Go's name for the type that was found.
        found: String,
        /// Name of the field, preceded by the type of the object that contains it.
        field: String,
        /// Go's name for the expected type.
        wanted: &'static str,
    },
    /// The value as a whole, not one of its fields, has the wrong type.
    #[error("json: cannot unmarshal {found} into Go value of type {wanted}")]
    Whole {
        /// Go's name for the type that was found.
        found: String,
        /// Go's name for the expected type.
        wanted: &'static str,
    },
    /// A text is not a duration.
    #[error("{0}")]
    Duration(#[from] DurationError),
    /// The named ports of a service break a rule.
    #[error("{0}")]
    Ports(String),
}

/// Parses the first JSON value of a body. Anything after it is ignored.
pub fn first_value(body: &[u8]) -> Result<Value, InputError> {
    // If serde refuses the body, replace invalid characters and try again.
    decode(body).or_else(|error| decode(&mended(body)).map_err(|_| syntax_error(body, &error)))
}

/// Like [`first_value`], but the result refers to the texts in the body and does not copy them,
/// which is much cheaper.
pub fn first_body_value(body: &[u8]) -> Result<BodyValue<'_>, InputError> {
    // Checking the whole body for UTF-8 is faster than letting serde check each string.
    let parse = |text| BodyValue::deserialize(&mut serde_json::Deserializer::from_str(text)).ok();
    match std::str::from_utf8(body).ok().and_then(parse) {
        Some(value) => Ok(value),
        None => first_value(body).map(BodyValue::from),
    }
}

/// Replaces invalid characters by U+FFFD, as Go does. Bytes that are not UTF-8 and escapes of
/// unpaired surrogates are invalid.
fn mended(body: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(body);
    let mut rest = text.as_bytes();
    let mut out = Vec::with_capacity(rest.len());
    while let Some(at) = rest.iter().position(|byte| *byte == b'\\') {
        let (before, escape) = rest.split_at(at);
        out.extend_from_slice(before);
        let length = match (surrogate(escape), escape.get(6..).and_then(surrogate)) {
            (Some(0xd800..=0xdbff), Some(0xdc00..=0xdfff)) => 12,
            (Some(_), _) => {
                out.extend_from_slice("\u{fffd}".as_bytes());
                rest = &escape[6..];
                continue;
            }
            // Skip the backslash and the escaped character.
            (None, _) => escape.len().min(2),
        };
        let (kept, after) = escape.split_at(length);
        out.extend_from_slice(kept);
        rest = after;
    }
    out.extend_from_slice(rest);
    out
}

/// Returns the surrogate (`0xd800` to `0xdfff`) if these bytes begin with the escape of one, such
/// as `\ud800`.
fn surrogate(escape: &[u8]) -> Option<u16> {
    let digits = std::str::from_utf8(escape.strip_prefix(b"\\u")?.get(..4)?).ok()?;
    u16::from_str_radix(digits, 16).ok().filter(|code| (0xd800..=0xdfff).contains(code))
}

fn decode(body: &[u8]) -> Result<Value, serde_json::Error> {
    Value::deserialize(&mut serde_json::Deserializer::from_slice(body))
}

fn syntax_error(body: &[u8], error: &serde_json::Error) -> InputError {
    if error.is_eof() {
        let empty = body.iter().all(u8::is_ascii_whitespace);
        return if empty { InputError::Empty } else { InputError::Short };
    }
    InputError::Syntax(super::syntax::error(body).unwrap_or_else(|| error.to_string()))
}

/// Returns the type of a JSON value, as Go's errors name it.
pub(crate) fn kind<V: JsonValue>(value: &V) -> String {
    match value.view() {
        JsonView::Null => "null".to_owned(),
        JsonView::Bool(_) => "bool".to_owned(),
        JsonView::Number(number) if number.is_i64() || number.is_u64() => "number".to_owned(),
        JsonView::Number(number) => format!("number {number}"),
        JsonView::Text(_) => "string".to_owned(),
        JsonView::List(_) => "array".to_owned(),
        JsonView::Object => "object".to_owned(),
    }
}

fn number<V: JsonValue>(value: &V) -> Option<&Number> {
    match value.view() {
        JsonView::Number(number) => Some(number),
        _ => None,
    }
}

/// Fields of an object that is being read. Reading a field removes it, and [`ObjectReader::finish`]
/// returns an error if fields are left.
#[derive(Debug)]
pub struct ObjectReader<'a, V = Value> {
    type_name: &'static str,
    left: Vec<(&'a str, &'a V)>,
}

impl<'a, V: JsonValue> ObjectReader<'a, V> {
    /// Returns the fields of a value, which must be an object. `null` counts as an object without
    /// fields.
    pub fn new(value: &'a V, type_name: &'static str) -> Result<Self, InputError> {
        match value.view() {
            JsonView::Null | JsonView::Object => {
                Ok(Self { type_name, left: value.fields().collect() })
            }
            _ => Err(InputError::Whole { found: kind(value), wanted: type_name }),
        }
    }

    fn mismatch(&self, name: &str, value: &V, wanted: &'static str) -> InputError {
        // If the field expects a whole number and gets another number, Go's error contains this
        // number.
        let found = match value.view() {
            JsonView::Number(number) if matches!(wanted, "int" | "uint64") => {
                format!("number {number}")
            }
            JsonView::Number(_) => "number".to_owned(),
            _ => kind(value),
        };
        // Go leaves out the package name of a type if the error names a field of that type.
        let owner = self.type_name.trim_start_matches("api.");
        InputError::Type { found, field: format!("{owner}.{name}"), wanted }
    }

    /// Returns whether the field was given. A field that is `null` counts as given.
    #[inline]
    pub fn has(&self, name: &str) -> bool {
        self.left.iter().any(|(key, _)| key.eq_ignore_ascii_case(name))
    }

    /// Removes a field and returns its value, which may be `null`. `names` contains the field's
    /// name, followed by its aliases. The name takes precedence over the aliases. If a key occurs
    /// several times, its last value counts. As in Go, a `null` after another value only counts if
    /// that value is a list or an object.
    pub fn take_nullable(&mut self, names: &[&str]) -> Option<&'a V> {
        // Most fields are absent.
        if !names.iter().any(|name| self.has(name)) {
            return None;
        }
        // The value that counts so far, and the position of its name in `names`.
        let mut found: Option<(usize, &'a V)> = None;
        self.left.retain(|(key, value)| {
            let Some(place) = names.iter().position(|name| key.eq_ignore_ascii_case(name)) else {
                return true;
            };
            let counts = found.is_none_or(|(before, known)| match known.view() {
                JsonView::Null => true,
                JsonView::List(_) | JsonView::Object if value.is_null() => place == before,
                _ => place <= before && !value.is_null(),
            });
            if counts {
                found = Some((place, *value));
            }
            false
        });
        found.map(|(_, value)| value)
    }

    /// Removes a field and returns its value. `null` counts as absent.
    pub fn take(&mut self, names: &[&str]) -> Option<&'a V> {
        self.take_nullable(names).filter(|value| !value.is_null())
    }

    /// Reads a field whose value is an object. `wanted` is Go's name for the type of the object.
    pub fn object(
        &mut self,
        name: &str,
        wanted: &'static str,
    ) -> Result<Option<&'a V>, InputError> {
        match self.take(&[name]) {
            Some(other) if !matches!(other.view(), JsonView::Object) => {
                Err(self.mismatch(name, other, wanted))
            }
            object => Ok(object),
        }
    }

    /// Reads a string field. Returns an empty string if the field is absent.
    pub fn text(&mut self, names: &[&str]) -> Result<&'a str, InputError> {
        Ok(self.text_option(names)?.unwrap_or(""))
    }

    /// Reads an optional string field.
    pub fn text_option(&mut self, names: &[&str]) -> Result<Option<&'a str>, InputError> {
        self.text_of_type(names, "string")
    }

    /// Reads a field that contains base64, and returns the text without decoding it. Returns an
    /// empty string if the field is absent.
    pub fn base64(&mut self, names: &[&str]) -> Result<&'a str, InputError> {
        Ok(self.text_of_type(names, "[]uint8")?.unwrap_or(""))
    }

    /// Reads an optional field that contains a string in JSON. `wanted` is Go's name for its type.
    fn text_of_type(
        &mut self,
        names: &[&str],
        wanted: &'static str,
    ) -> Result<Option<&'a str>, InputError> {
        let Some(value) = self.take(names) else { return Ok(None) };
        match value.view() {
            JsonView::Text(text) => Ok(Some(text)),
            _ => Err(self.mismatch(names[0], value, wanted)),
        }
    }

    /// Reads a boolean field. Returns false if the field is absent.
    pub fn bool(&mut self, names: &[&str]) -> Result<bool, InputError> {
        Ok(self.bool_option(names)?.unwrap_or(false))
    }

    /// Reads an optional boolean field.
    pub fn bool_option(&mut self, names: &[&str]) -> Result<Option<bool>, InputError> {
        let Some(value) = self.take(names) else { return Ok(None) };
        match value.view() {
            JsonView::Bool(value) => Ok(Some(value)),
            _ => Err(self.mismatch(names[0], value, "bool")),
        }
    }

    /// Reads an integer field. Returns 0 if the field is absent.
    pub fn int(&mut self, names: &[&str]) -> Result<i64, InputError> {
        Ok(self.int_option(names)?.unwrap_or(0))
    }

    /// Reads an optional integer field.
    pub fn int_option(&mut self, names: &[&str]) -> Result<Option<i64>, InputError> {
        let Some(value) = self.take(names) else { return Ok(None) };
        let found = number(value).and_then(Number::as_i64);
        found.map(Some).ok_or_else(|| self.mismatch(names[0], value, "int"))
    }

    /// Reads an unsigned 64-bit field. Returns 0 if the field is absent.
    pub fn u64(&mut self, names: &[&str]) -> Result<u64, InputError> {
        let Some(value) = self.take(names) else { return Ok(0) };
        let found = number(value).and_then(Number::as_u64);
        found.ok_or_else(|| self.mismatch(names[0], value, "uint64"))
    }

    /// Reads a number that may have a fraction. Returns 0 if the field is absent.
    pub fn float(&mut self, name: &str) -> Result<f64, InputError> {
        let Some(value) = self.take(&[name]) else { return Ok(0.0) };
        number(value).and_then(Number::as_f64).ok_or_else(|| self.mismatch(name, value, "float64"))
    }

    /// Reads a list of numbers that may have fractions. Returns an empty list if the field is
    /// absent.
    pub fn floats(&mut self, name: &str) -> Result<Vec<f64>, InputError> {
        let Some(value) = self.take(&[name]) else { return Ok(Vec::new()) };
        let JsonView::List(items) = value.view() else {
            return Err(self.mismatch(name, value, "[]float64"));
        };
        let float = |item: &V| match number(item).and_then(Number::as_f64) {
            Some(float) => Ok(float),
            // Go decodes a `null` element as 0.
            None if item.is_null() => Ok(0.0),
            None => Err(self.mismatch(name, item, "float64")),
        };
        items.iter().map(float).collect()
    }

    /// Reads a duration field: a text in Go's format, or a number of nanoseconds.
    pub fn duration(&mut self, names: &[&str]) -> Result<Option<GoDuration>, InputError> {
        let Some(value) = self.take(names) else { return Ok(None) };
        duration(value)?.map(Some).ok_or_else(|| self.mismatch(names[0], value, "time.Duration"))
    }

    /// Reads a list of strings.
    pub fn texts(&mut self, names: &[&str]) -> Result<Option<Vec<&'a str>>, InputError> {
        let Some(value) = self.take(names) else { return Ok(None) };
        let JsonView::List(items) = value.view() else {
            return Err(self.mismatch(names[0], value, "[]string"));
        };
        let mut texts = Vec::with_capacity(items.len());
        for item in items {
            match item.view() {
                JsonView::Text(text) => texts.push(text),
                // Go decodes a `null` element as an empty string.
                JsonView::Null => texts.push(""),
                _ => return Err(self.mismatch(names[0], item, "string")),
            }
        }
        Ok(Some(texts))
    }

    /// Reads a list with elements of any type.
    pub fn list(&mut self, names: &[&str]) -> Result<Option<&'a [V]>, InputError> {
        let Some(value) = self.take(names) else { return Ok(None) };
        match value.view() {
            JsonView::List(items) => Ok(Some(items)),
            _ => Err(self.mismatch(names[0], value, "[]struct")),
        }
    }

    /// Reads a map with string values.
    pub fn text_map(
        &mut self,
        names: &[&str],
    ) -> Result<Option<Vec<(&'a str, &'a str)>>, InputError> {
        let Some(entries) = self.map(names)? else { return Ok(None) };
        let mut map = Vec::with_capacity(entries.len());
        for (key, value) in entries {
            match value.view() {
                JsonView::Text(text) => map.push((key, text)),
                JsonView::Null => map.push((key, "")),
                _ => return Err(self.mismatch(names[0], value, "string")),
            }
        }
        Ok(Some(map))
    }

    /// Reads a map with values of any type. The keys of the map are data, so they keep their case.
    pub fn map(&mut self, names: &[&str]) -> Result<Option<Vec<(&'a str, &'a V)>>, InputError> {
        let Some(value) = self.take(names) else { return Ok(None) };
        match value.view() {
            JsonView::Object => Ok(Some(value.fields().collect())),
            _ => Err(self.mismatch(names[0], value, "map[string]string")),
        }
    }

    /// Removes fields that are accepted but not used.
    pub fn ignore(&mut self, names: &[&str]) {
        self.left.retain(|(key, _)| !names.iter().any(|name| key.eq_ignore_ascii_case(name)));
    }

    /// Fails if a field of the object was not read. The error names the first such field.
    pub fn finish(self) -> Result<(), InputError> {
        match self.left.first() {
            None => Ok(()),
            Some((key, _)) => Err(InputError::UnknownField((*key).to_owned())),
        }
    }
}

/// Parses a duration, which is a text in Go's format or a number of nanoseconds. The fraction of a
/// number is dropped. Returns `None` for a value of another type.
pub fn duration<V: JsonValue>(value: &V) -> Result<Option<GoDuration>, DurationError> {
    match value.view() {
        JsonView::Text(text) => GoDuration::parse(text).map(Some),
        JsonView::Number(number) => Ok(number
            .as_i64()
            .or_else(|| {
                // The cast truncates towards zero and saturates at the limits of `i64`, as
                // intended.
                #[expect(clippy::cast_possible_truncation, reason = "see above")]
                number.as_f64().map(|float| float as i64)
            })
            .map(GoDuration)),
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::first_value;

    #[test]
    fn invalid_unicode_becomes_the_replacement_character() {
        for (body, text) in [
            (&br#""\ud800""#[..], "\u{fffd}"),
            (br#""a\udfffb""#, "a\u{fffd}b"),
            (br#""\ud83d\ude00 \ude00\ud83d""#, "\u{1f600} \u{fffd}\u{fffd}"),
            (br#""\uD800\uD83D\uDE00""#, "\u{fffd}\u{1f600}"),
            (br#""\\ud800 \ud800\n""#, "\\ud800 \u{fffd}\n"),
            (b"\"\xff \\ud800\"", "\u{fffd} \u{fffd}"),
        ] {
            assert_eq!(first_value(body).expect("readable"), text);
        }
        for (body, said) in [
            (&br#""\ud80""#[..], "invalid character '\"' in \\u hexadecimal character escape"),
            (br#""\ud800\"#, "unexpected EOF"),
            (br#""\ud800"#, "unexpected EOF"),
        ] {
            assert_eq!(first_value(body).expect_err("no JSON").to_string(), said);
        }
    }
}
