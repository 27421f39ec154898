//! Turns the short notation of types, such as `[Node]?`, into JSON Schema.

use serde_json::{Value, json};

/// Returns the schema of a type.
pub(super) fn schema(text: &str) -> Result<Value, String> {
    if text.contains('|') {
        let choices = text.split('|').map(schema).collect::<Result<Vec<_>, _>>()?;
        return Ok(json!({"anyOf": choices}));
    }
    if let Some(inner) = text.strip_suffix('?') {
        return Ok(json!({"anyOf": [schema(inner)?, {"type": "null"}]}));
    }
    let between = |open: char, close: char| text.strip_prefix(open)?.strip_suffix(close);
    if let Some(item) = between('[', ']') {
        return Ok(json!({"type": "array", "items": schema(item)?}));
    }
    if let Some(value) = between('{', '}') {
        return Ok(json!({"type": "object", "additionalProperties": schema(value)?}));
    }
    if let Some(words) = between('(', ')') {
        let words: Vec<&str> = words.split(',').collect();
        return Ok(json!({"type": "string", "enum": words}));
    }
    Ok(match text {
        "string" | "integer" | "number" | "boolean" | "null" | "object" => json!({"type": text}),
        // The format `duration` of JSON Schema is that of ISO 8601, which the API does not use.
        "duration" => json!({"type": "string", "format": "go-duration"}),
        "time" => json!({"type": "string", "format": "date-time"}),
        "base64" => json!({"type": "string", "contentEncoding": "base64"}),
        // A flag counts as set whatever its value is, so clients must not send `false`.
        "flag" => json!({"type": "boolean", "enum": [true]}),
        "any" => json!({}),
        name if name.starts_with(char::is_uppercase) && name.chars().all(char::is_alphanumeric) => {
            json!({"$ref": format!("#/components/schemas/{name}")})
        }
        _ => return Err(format!("unknown type {text:?}")),
    })
}

/// Returns the `content` of a request or response, given a type or a media type.
pub(super) fn content(text: &str) -> Result<(&str, Value), String> {
    Ok(match text {
        "text/plain" => (text, json!({"schema": {"type": "string"}})),
        _ if text.contains('/') => (text, json!({})),
        _ => ("application/json", json!({"schema": schema(text)?})),
    })
}
