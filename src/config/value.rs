//! Converts the value of a setting to the setting's type.

use agent::definition::{expected, whole_number};
use model::text::duration::GoDuration;
use serde_json::Value;

use super::keys::SettingType;
use super::origins::escaped;

/// A value that does not have the type of its setting.
#[derive(Debug)]
pub(super) struct TypeMismatch {
    /// JSON pointer from the setting to the value.
    pub(super) below: String,
    pub(super) text: String,
}

/// Converts a value to this type. If that is not possible, returns an error that names the expected
/// type.
pub(super) fn typed(kind: SettingType, value: Value) -> Result<Value, TypeMismatch> {
    let wrong = |wanted: &str, value: &Value| {
        Err(TypeMismatch { below: String::new(), text: expected(wanted, value) })
    };
    match (kind, value) {
        (SettingType::Duration, Value::String(text)) => match GoDuration::parse(text.trim()) {
            Ok(_) => Ok(Value::String(text)),
            Err(error) => Err(TypeMismatch { below: String::new(), text: error.to_string() }),
        },
        (SettingType::Text, value @ Value::String(_))
        | (SettingType::Bool, value @ Value::Bool(_))
        | (SettingType::Number, value @ Value::Number(_))
        | (SettingType::Object, value @ Value::Object(_)) => Ok(value),
        (SettingType::Int, value) => match whole_number(&value) {
            Some(number) => Ok(Value::from(number)),
            None => wrong("a whole number", &value),
        },
        (SettingType::Texts, Value::String(text)) => Ok(Value::Array(vec![Value::String(text)])),
        (SettingType::Texts, Value::Array(list)) => {
            match list.iter().position(|item| !item.is_string()) {
                None => Ok(Value::Array(list)),
                Some(i) => {
                    let text = expected("a string", list.get(i).unwrap_or(&Value::Null));
                    Err(TypeMismatch { below: format!("/{i}"), text })
                }
            }
        }
        (SettingType::TextMap, Value::Object(map)) => match map
            .iter()
            .find(|(_, it)| !it.is_string())
        {
            None => Ok(Value::Object(map)),
            Some((key, value)) => {
                let key = escaped(key);
                Err(TypeMismatch { below: format!("/{key}"), text: expected("a string", value) })
            }
        },
        (SettingType::TextMap | SettingType::Object, Value::Array(mut list)) if list.len() == 1 => {
            typed(kind, list.remove(0)).map_err(|wrong| TypeMismatch {
                below: format!("/0{}", wrong.below),
                text: wrong.text,
            })
        }
        (SettingType::Objects, Value::Array(list)) if list.iter().all(Value::is_object) => {
            Ok(Value::Array(list))
        }
        (SettingType::Objects, value @ Value::Object(_)) => Ok(Value::Array(vec![value])),
        (SettingType::Text, value) => wrong("a string", &value),
        (SettingType::Bool, value) => wrong("true or false", &value),
        (SettingType::Number, value) => wrong("a number", &value),
        (SettingType::Duration, value) => wrong("a duration such as \"10s\"", &value),
        (SettingType::Texts, value) => wrong("a list of strings", &value),
        (SettingType::TextMap | SettingType::Object, value) => wrong("an object", &value),
        (SettingType::Objects, value) => wrong("a list of objects", &value),
    }
}

/// Removes the whitespace around texts, because templates and shells often add some.
pub(super) fn trim(value: &mut Value) {
    match value {
        Value::String(text) if text.trim().len() < text.len() => *text = text.trim().to_owned(),
        Value::Array(list) => {
            list.iter_mut().filter(|item| item.is_string()).for_each(trim);
        }
        _ => {}
    }
}
