//! Values in the rules of a policy, read from HCL or JSON.

use crate::api::input::BodyValue;
use crate::text::hcl::Data;

/// A value. Unlike `serde_json::Value`, an object keeps every value of a repeated key: the same
/// rule may be given several times, and a `deny` must not get lost.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum PolicyValue {
    Null,
    Bool(bool),
    /// A text, or a number as text.
    Text(String),
    List(Vec<PolicyValue>),
    Object(Vec<(String, PolicyValue)>),
}

impl PolicyValue {
    /// Parses JSON. As in Consul, a comma may follow the last element of an object or a list.
    pub(super) fn from_json(text: &str) -> Result<Self, serde_json::Error> {
        let mut bytes = text.as_bytes().to_vec();
        let (mut in_text, mut is_escaped, mut comma) = (false, false, None);
        for (at, byte) in text.bytes().enumerate() {
            if in_text {
                in_text = is_escaped || byte != b'"';
                is_escaped = !is_escaped && byte == b'\\';
            } else if !byte.is_ascii_whitespace() {
                if let (Some(comma), b'}' | b']') = (comma, byte) {
                    // A space keeps the positions in error messages right.
                    bytes[comma] = b' ';
                }
                comma = (byte == b',').then_some(at);
                in_text = byte == b'"';
            }
        }
        serde_json::from_slice::<BodyValue<'_>>(&bytes).map(Self::from)
    }

    /// Returns the text. `null` counts as an empty text.
    pub(super) fn text(&self) -> Option<&str> {
        match self {
            PolicyValue::Null => Some(""),
            PolicyValue::Text(text) => Some(text),
            PolicyValue::Bool(_) | PolicyValue::List(_) | PolicyValue::Object(_) => None,
        }
    }
}

impl From<Data> for PolicyValue {
    fn from(data: Data) -> Self {
        match data {
            Data::Bool(value) => PolicyValue::Bool(value),
            Data::Number(number) => PolicyValue::Text(number.to_string()),
            Data::Text(text) => PolicyValue::Text(text),
            Data::List(items) => {
                PolicyValue::List(items.into_iter().map(|item| item.data.into()).collect())
            }
            Data::Object(members) => PolicyValue::Object(
                members.into_iter().map(|(key, item)| (key, item.data.into())).collect(),
            ),
        }
    }
}

impl From<BodyValue<'_>> for PolicyValue {
    fn from(value: BodyValue<'_>) -> Self {
        match value {
            BodyValue::Null => PolicyValue::Null,
            BodyValue::Bool(value) => PolicyValue::Bool(value),
            BodyValue::Number(number) => PolicyValue::Text(match number.as_f64() {
                // Unlike `Number`, `f64` writes 1.0 as "1".
                Some(float) if number.is_f64() => float.to_string(),
                _ => number.to_string(),
            }),
            BodyValue::Text(text) => PolicyValue::Text(text.into_owned()),
            BodyValue::List(items) => {
                PolicyValue::List(items.into_iter().map(Self::from).collect())
            }
            BodyValue::Object(members) => PolicyValue::Object(
                members.into_iter().map(|(key, item)| (key.into_owned(), item.into())).collect(),
            ),
        }
    }
}
