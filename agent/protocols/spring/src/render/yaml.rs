//! Writes YAML in block style, as Spring does.

use formats::flat::plain_scalar;
use formats::yaml_text;
use serde_json::{Map, Value};

/// Writes a document. If its only key is `document`, writes the value of that key.
pub(super) fn write(root: &Map<String, Value>) -> String {
    let mut out = String::new();
    match root.get("document").filter(|_| root.len() == 1) {
        Some(value) => write_value(value, 0, &mut out),
        None if root.is_empty() => out.push_str("{}\n"),
        None => write_map(root, 0, &mut out),
    }
    out
}

/// Writes a value that begins at the end of `out`, and whose further lines have this indentation.
fn write_value(value: &Value, indent: usize, out: &mut String) {
    match value {
        Value::Object(members) => return write_map(members, indent, out),
        Value::Array(items) => {
            for item in items {
                begin_line(indent, out);
                out.push_str("- ");
                write_value(item, indent + 2, out);
            }
            return;
        }
        Value::String(text) => write_text(text, out),
        other => out.push_str(&other.to_string()),
    }
    out.push('\n');
}

fn write_map(members: &Map<String, Value>, indent: usize, out: &mut String) {
    for (key, value) in members {
        begin_line(indent, out);
        write_text(key, out);
        out.push_str(if value.is_object() || value.is_array() { ":\n" } else { ": " });
        write_value(value, if value.is_array() { indent } else { indent + 2 }, out);
    }
}

fn begin_line(indent: usize, out: &mut String) {
    if out.ends_with('\n') {
        out.extend(std::iter::repeat_n(' ', indent));
    }
}

/// Writes a text so that YAML 1.1 and 1.2 read it as this text.
fn write_text(text: &str, out: &mut String) {
    if text.contains(yaml_text::needs_escape) {
        out.push_str(&yaml_text::quoted(text));
        return;
    }
    // A text that begins with a digit can be a date, or a number that only some parsers know.
    let is_plain = text.starts_with(|c: char| c.is_alphabetic() || matches!(c, '/' | '$' | '_'))
        && !text.ends_with([' ', ':'])
        && !text.contains(": ")
        && !text.contains(" #")
        && plain_scalar(text).is_string();
    match is_plain {
        true => out.push_str(text),
        false => out.extend(["'", &text.replace('\'', "''"), "'"]),
    }
}
