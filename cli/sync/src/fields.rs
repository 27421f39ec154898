//! Selects and compares fields of JSON objects. Releases of Consul, and Muster, differ in which
//! empty fields they write, so comparisons ignore those.

pub(crate) use client::fields::{list, text};
use serde_json::{Map, Value};

/// Returns an object with only these fields.
pub(crate) fn only(object: &Value, names: &[&str]) -> Value {
    select(object, |name| names.contains(&name))
}

/// Returns an object without these fields, and without those that each cluster generates.
pub(crate) fn without(object: &Value, names: &[&str]) -> Value {
    let generated = ["CreateIndex", "ModifyIndex", "CreateTime", "Hash", "Namespace", "Partition"];
    select(object, |name| !names.contains(&name) && !generated.contains(&name))
}

/// Returns an object with the fields whose names `keep` accepts.
pub(crate) fn select(object: &Value, keep: impl Fn(&str) -> bool) -> Value {
    let fields = object.as_object().into_iter().flatten().filter(|(name, _)| keep(name));
    Value::Object(fields.map(|(name, value)| (name.clone(), value.clone())).collect())
}

/// Removes empty fields at all depths, except inside those in which an empty value has a meaning.
pub(crate) fn compact(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(compact).collect(),
        Value::Object(fields) => {
            let fields = fields.iter().map(|(name, value)| match name.as_str() {
                "Meta" | "Weights" => (name.clone(), value.clone()),
                _ => (name.clone(), compact(value)),
            });
            Value::Object(fields.filter(|(_, value)| !is_empty(value)).collect())
        }
        other => other.clone(),
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(on) => !on,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty() || text == "0s",
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

/// Returns the sorted names of the fields that differ. Values can be secret, names are not.
pub(crate) fn differing(one: &Value, other: &Value) -> Vec<String> {
    let (one, other) = (compact(one), compact(other));
    let names = [&one, &other].into_iter().filter_map(Value::as_object).flat_map(Map::keys);
    let mut names: Vec<String> = names.filter(|name| one[name] != other[name]).cloned().collect();
    names.sort();
    names.dedup();
    names
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::differing;

    #[test]
    fn empty_fields_count_only_where_they_have_a_meaning() {
        for (one, other, names) in [
            (json!({"Tags": null, "Proxy": {"Expose": {}}}), json!({"Tags": [], "Port": 0}), ""),
            (json!({"A": 1, "B": 2}), json!({"B": 2, "A": 1}), ""),
            (json!({"Meta": {"a": ""}}), json!({"Meta": null}), "Meta"),
            (json!({"Tags": [""], "Port": 1}), json!({"Port": 2}), "Port Tags"),
        ] {
            assert_eq!(differing(&one, &other).join(" "), names, "{one} {other}");
        }
    }
}
