//! Reads fields of JSON objects in which an agent leaves out what is empty.

use serde_json::Value;

/// Returns a text field, or `""` if it is missing.
pub fn text<'a>(object: &'a Value, name: &str) -> &'a str {
    object[name].as_str().unwrap_or_default()
}

/// Returns a list field, or no items if it is missing.
pub fn list<'a>(object: &'a Value, name: &str) -> &'a [Value] {
    object[name].as_array().map_or(&[], Vec::as_slice)
}
