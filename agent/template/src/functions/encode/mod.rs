//! Reads and writes JSON, YAML and TOML like the libraries that consul-template and confd use. The
//! output must have the same bytes, so the writers are our own.

pub(super) mod json;
pub(super) mod toml;
pub(super) mod yaml;
pub(super) mod yaml_reader;

use crate::value::{Fallible, MapKey, Value};

/// Returns the entries of a map or the fields of a record; `None` for other values.
fn members(value: &Value) -> Option<Vec<(MapKey, &Value)>> {
    match value {
        Value::Map(map) => {
            Some(map.entries().iter().map(|(key, value)| (key.clone(), value)).collect())
        }
        Value::Record(record) => {
            Some(record.fields().map(|(name, value)| (MapKey::text(name), value)).collect())
        }
        _ => None,
    }
}

/// Writes a string in double quotes, with the escapes that JSON and TOML share.
fn json_string(text: &[u8]) -> Fallible<String> {
    serde_json::to_string(&String::from_utf8_lossy(text)).map_err(|error| error.to_string())
}
