//! The types of JSON values from which [`ObjectReader`](super::ObjectReader) reads fields.

use std::borrow::Cow;
use std::fmt;
use std::ops::Index;

use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Number, Value};

/// A parsed JSON value.
pub trait JsonValue: Sized {
    /// Returns the value `null`.
    fn null() -> Self;

    /// Returns the type of the value and its content. The fields of an object are not included.
    fn view(&self) -> JsonView<'_, Self>;

    /// Whether this is `null`.
    fn is_null(&self) -> bool {
        matches!(self.view(), JsonView::Null)
    }

    /// Returns the fields of an object in the order of the text. Other values have no fields.
    fn fields(&self) -> impl Iterator<Item = (&str, &Self)>;

    /// Converts to the type of `serde_json`.
    fn to_serde(&self) -> Cow<'_, Value>;
}

/// Type and content of a JSON value `V`.
#[derive(Debug)]
pub enum JsonView<'a, V> {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number.
    Number(&'a Number),
    /// A string.
    Text(&'a str),
    /// The elements of an array.
    List(&'a [V]),
    /// An object, see [`JsonValue::fields`].
    Object,
}

impl JsonValue for Value {
    fn null() -> Self {
        Value::Null
    }

    fn view(&self) -> JsonView<'_, Self> {
        match self {
            Value::Null => JsonView::Null,
            Value::Bool(value) => JsonView::Bool(*value),
            Value::Number(number) => JsonView::Number(number),
            Value::String(text) => JsonView::Text(text),
            Value::Array(items) => JsonView::List(items),
            Value::Object(_) => JsonView::Object,
        }
    }

    fn fields(&self) -> impl Iterator<Item = (&str, &Self)> {
        self.as_object().into_iter().flatten().map(|(name, value)| (name.as_str(), value))
    }

    fn to_serde(&self) -> Cow<'_, Value> {
        Cow::Borrowed(self)
    }
}

/// A JSON value whose texts refer to the body of the request. Only texts with escapes are copied.
///
/// This type is for frequent requests, and for large bodies with many small objects. `serde_json::Value`
/// would need an allocation for each name and each text, and a hash table for each object.
#[derive(Debug, Clone, Default, PartialEq)]
pub enum BodyValue<'a> {
    /// `null`.
    #[default]
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number.
    Number(Number),
    /// A string.
    Text(Cow<'a, str>),
    /// An array.
    List(Vec<BodyValue<'a>>),
    /// An object. A name that occurs several times in the text also occurs several times here.
    Object(Vec<(Cow<'a, str>, BodyValue<'a>)>),
}

impl<'a> BodyValue<'a> {
    /// Parses a JSON text.
    pub fn parse(text: &'a [u8]) -> serde_json::Result<Self> {
        // One check for UTF-8 is faster than serde's check of each string, but only that names the place.
        str::from_utf8(text).map_or_else(|_| serde_json::from_slice(text), serde_json::from_str)
    }

    /// Whether this is an object.
    pub fn is_object(&self) -> bool {
        matches!(self, BodyValue::Object(_))
    }

    /// Returns the text, if this is a string.
    pub fn as_str(&self) -> Option<&str> {
        if let BodyValue::Text(text) = self { Some(text) } else { None }
    }

    /// Returns the elements, if this is an array.
    pub fn as_list(&self) -> Option<&[Self]> {
        if let BodyValue::List(items) = self { Some(items) } else { None }
    }
}

/// Finds the last field with a name, or else `null`. It searches all fields, so the number of calls
/// must not depend on the input.
impl Index<&str> for BodyValue<'_> {
    type Output = Self;

    fn index(&self, name: &str) -> &Self {
        let BodyValue::Object(fields) = self else { return &BodyValue::Null };
        fields.iter().rfind(|(own, _)| own == name).map_or(&BodyValue::Null, |(_, value)| value)
    }
}

impl JsonValue for BodyValue<'_> {
    fn null() -> Self {
        BodyValue::Null
    }

    fn view(&self) -> JsonView<'_, Self> {
        match self {
            BodyValue::Null => JsonView::Null,
            BodyValue::Bool(value) => JsonView::Bool(*value),
            BodyValue::Number(number) => JsonView::Number(number),
            BodyValue::Text(text) => JsonView::Text(text),
            BodyValue::List(items) => JsonView::List(items),
            BodyValue::Object(_) => JsonView::Object,
        }
    }

    fn fields(&self) -> impl Iterator<Item = (&str, &Self)> {
        let fields = match self {
            BodyValue::Object(fields) => fields.as_slice(),
            _ => &[],
        };
        fields.iter().map(|(name, value)| (&**name, value))
    }

    fn to_serde(&self) -> Cow<'_, Value> {
        Cow::Owned(match self {
            BodyValue::Null => Value::Null,
            BodyValue::Bool(value) => Value::Bool(*value),
            BodyValue::Number(number) => Value::Number(number.clone()),
            BodyValue::Text(text) => Value::String(text.clone().into_owned()),
            BodyValue::List(items) => {
                Value::Array(items.iter().map(|item| item.to_serde().into_owned()).collect())
            }
            BodyValue::Object(fields) => {
                let field = |(name, value): &(Cow<'_, str>, Self)| {
                    (name.clone().into_owned(), value.to_serde().into_owned())
                };
                Value::Object(fields.iter().map(field).collect())
            }
        })
    }
}

impl From<Value> for BodyValue<'_> {
    fn from(value: Value) -> Self {
        match value {
            Value::Null => BodyValue::Null,
            Value::Bool(value) => BodyValue::Bool(value),
            Value::Number(number) => BodyValue::Number(number),
            Value::String(text) => BodyValue::Text(text.into()),
            Value::Array(items) => BodyValue::List(items.into_iter().map(Into::into).collect()),
            Value::Object(fields) => {
                let fields = fields.into_iter().map(|(name, value)| (name.into(), value.into()));
                BodyValue::Object(fields.collect())
            }
        }
    }
}

impl<'de> Deserialize<'de> for BodyValue<'de> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(AnyValue)
    }
}

struct AnyValue;

impl<'de> Visitor<'de> for AnyValue {
    type Value = BodyValue<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<BodyValue<'de>, E> {
        Ok(BodyValue::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<BodyValue<'de>, E> {
        Ok(BodyValue::Bool(value))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<BodyValue<'de>, E> {
        Ok(BodyValue::Number(number.into()))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<BodyValue<'de>, E> {
        Ok(BodyValue::Number(number.into()))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<BodyValue<'de>, E> {
        Ok(Number::from_f64(number).map_or(BodyValue::Null, BodyValue::Number))
    }

    fn visit_borrowed_str<E: Error>(self, text: &'de str) -> Result<BodyValue<'de>, E> {
        Ok(BodyValue::Text(Cow::Borrowed(text)))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<BodyValue<'de>, E> {
        Ok(BodyValue::Text(Cow::Owned(text.to_owned())))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<BodyValue<'de>, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = from.next_element()? {
            items.push(item);
        }
        Ok(BodyValue::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut from: A) -> Result<BodyValue<'de>, A::Error> {
        let mut fields = Vec::new();
        while let Some((FieldName(name), value)) = from.next_entry()? {
            fields.push((name, value));
        }
        Ok(BodyValue::Object(fields))
    }
}

/// The name of a field. Unlike `Cow` itself, it borrows from the body if possible.
#[derive(Deserialize)]
#[serde(transparent)]
struct FieldName<'a>(#[serde(borrow)] Cow<'a, str>);

#[cfg(test)]
mod tests {
    use super::super::{ObjectReader, first_body_value, first_value};
    use super::*;

    #[test]
    fn both_types_have_the_same_content_and_errors() {
        for body in [
            &b"null"[..],
            b" [true, 1, -2, 18446744073709551615, 1.5, 1e30, \"a\\n\\u00e9\", {}, []] rest",
            br#"{"a": {"b": [null, "x"], "\u0063": "\\"}, "a": false, "d": ""}"#,
            b"{\"\xff\": \"\\ud800\"}",
            b"",
            b"{\"a\": ",
            b"[1, 1e400]",
            b"{a}",
            &b"[".repeat(200),
        ] {
            let found = first_body_value(body).map(|value| value.to_serde().into_owned());
            assert_eq!(found, first_value(body), "{}", String::from_utf8_lossy(body));
        }
        let BodyValue::List(items) = first_body_value(br#"["ab", "\n"]"#).expect("valid") else {
            panic!("a list")
        };
        assert!(matches!(&items[0], BodyValue::Text(Cow::Borrowed("ab"))), "not copied");
    }

    #[test]
    fn both_types_find_the_same_fields() {
        for body in [r#"{"a": 1, "b": {"a": 2}, "a": [3]}"#, r#"{"\u0061": "x", "B": 1}"#, "[1]"] {
            let whole = first_value(body.as_bytes()).expect("JSON");
            let borrowed = first_body_value(body.as_bytes()).expect("JSON");
            assert_eq!(*borrowed["a"].to_serde(), whole["a"], "{body}");
            assert_eq!(*borrowed["b"]["a"].to_serde(), whole["b"]["a"], "{body}");
        }
    }

    #[test]
    fn the_last_value_of_a_field_counts() {
        fn text<V: JsonValue>(body: &V) -> String {
            let mut object = ObjectReader::new(body, "T").expect("an object");
            let text = object.text(&["Name", "Alias"]).expect("a text").to_owned();
            object.finish().expect("all names belong to the field");
            text
        }
        for (body, wanted) in [
            (r#"{"Name": "x", "name": "y", "NAME": "z"}"#, "z"),
            (r#"{"Name": "x", "name": null}"#, "x"),
            (r#"{"Name": "x", "Alias": "y"}"#, "x"),
            (r#"{"alias": "y", "Name": "x"}"#, "x"),
            (r#"{"Alias": "y", "Name": null}"#, "y"),
            (r#"{"Name": null, "Alias": null}"#, ""),
        ] {
            assert_eq!(text(&first_value(body.as_bytes()).expect("JSON")), wanted, "{body}");
            assert_eq!(text(&first_body_value(body.as_bytes()).expect("JSON")), wanted, "{body}");
        }
    }

    #[test]
    fn null_replaces_a_list_or_an_object_of_the_same_name() {
        fn has_value<V: JsonValue>(body: &V) -> bool {
            let mut object = ObjectReader::new(body, "T").expect("an object");
            let has_value = object.take(&["Name", "Alias"]).is_some();
            object.finish().expect("all names belong to the field");
            has_value
        }
        for (body, wanted) in [
            (r#"{"Name": ["x"], "name": null}"#, false),
            (r#"{"Name": {"a": 1}, "name": null}"#, false),
            (r#"{"Name": ["x"], "name": null, "NAME": []}"#, true),
            (r#"{"Name": null, "name": ["x"]}"#, true),
            (r#"{"Alias": ["x"], "Name": null}"#, true),
            (r#"{"Name": 1, "name": null}"#, true),
        ] {
            let whole = first_value(body.as_bytes()).expect("JSON");
            assert_eq!(has_value(&whole), wanted, "{body}");
            let borrowed = first_body_value(body.as_bytes()).expect("JSON");
            assert_eq!(has_value(&borrowed), wanted, "{body}");
        }
    }
}
