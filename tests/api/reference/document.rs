//! Reads an OpenAPI document, and checks JSON values against its schemas.
//!
//! The check knows only the keywords that the agent's document uses. It is stricter than JSON Schema
//! in one way: an object with `properties` may have no other fields, unless its schema allows them.

use serde_json::Value;

/// An OpenAPI document.
pub(super) struct Document(pub(super) Value);

/// One method and path of a document.
pub(super) struct Operation<'a> {
    /// Method and path, such as `GET /v1/kv/{key}`.
    pub(super) name: String,
    pub(super) description: &'a Value,
}

/// Returns the items of a list, or nothing for any other value.
pub(super) fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Returns the fields of an object, or nothing for any other value.
pub(super) fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Returns the content of a string, or an empty one for any other value.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

impl Document {
    pub(super) fn operations(&self) -> Vec<Operation<'_>> {
        let mut all = Vec::new();
        for (path, methods) in fields(&self.0["paths"]) {
            for (method, description) in fields(methods) {
                let name = format!("{} {path}", method.to_uppercase());
                all.push(Operation { name, description });
            }
        }
        all
    }

    /// Returns the operation that a request belongs to. Fixed segments win over parameters, and the
    /// last parameter may contain slashes.
    pub(super) fn find(&self, method: &str, target: &str) -> Option<Operation<'_>> {
        let request = format!("{method} {}", target.split('?').next().unwrap_or_default());
        let sent: Vec<&str> = request.split('/').collect();
        let matching = self.operations().into_iter().filter(|operation| {
            let parts: Vec<&str> = operation.name.split('/').collect();
            let is_open = operation.name.ends_with('}') && sent.len() > parts.len();
            (is_open || sent.len() == parts.len())
                && parts.iter().zip(&sent).all(|(part, sent)| part == sent || part.starts_with('{'))
        });
        matching.max_by_key(|operation| {
            (operation.name.matches('/').count(), !operation.name.ends_with('}'))
        })
    }

    /// Follows a `$ref`, if the value is one.
    pub(super) fn resolve<'a>(&'a self, value: &'a Value) -> &'a Value {
        let Some(link) = value["$ref"].as_str() else { return value };
        let target = self.0.pointer(link.trim_start_matches('#'));
        target.unwrap_or_else(|| panic!("{link} is not defined"))
    }

    /// Returns the ways in which a value differs from a schema. `at` names the value.
    pub(super) fn mistakes(&self, schema: &Value, value: &Value, at: &str) -> Vec<String> {
        let schema = self.resolve(schema);
        if let Some(choices) = schema["anyOf"].as_array() {
            let each: Vec<_> = choices.iter().map(|one| self.mistakes(one, value, at)).collect();
            return if each.iter().any(Vec::is_empty) { Vec::new() } else { each.concat() };
        }
        let has_type = match text(&schema["type"]) {
            "" => return Vec::new(),
            "string" => value.is_string(),
            "integer" => value.is_i64() || value.is_u64(),
            "number" => value.is_number(),
            "boolean" => value.is_boolean(),
            "null" => value.is_null(),
            "array" => value.is_array(),
            "object" => value.is_object(),
            other => panic!("{at}: unknown type {other}"),
        };
        if !has_type {
            return vec![format!("{at} is not of type {}", text(&schema["type"]))];
        }
        let mut wrong = Vec::new();
        if schema["enum"].as_array().is_some_and(|allowed| !allowed.contains(value)) {
            wrong.push(format!("{at} may not be {value}"));
        }
        for item in items(value) {
            wrong.extend(self.mistakes(&schema["items"], item, &format!("{at}[]")));
        }
        for name in items(&schema["required"]).map(text).filter(|name| value.get(name).is_none()) {
            wrong.push(format!("{at}.{name} is missing"));
        }
        for (name, field) in fields(value) {
            let at = format!("{at}.{name}");
            match schema["properties"].get(name).or(schema.get("additionalProperties")) {
                Some(schema) => wrong.extend(self.mistakes(schema, field, &at)),
                None if schema["properties"].is_null() => {}
                None => wrong.push(format!("{at} is not described")),
            }
        }
        wrong
    }
}

#[test]
fn the_check_finds_each_kind_of_mistake() {
    use serde_json::json;

    let thing = json!({"type": "object", "required": ["A"], "properties": {
        "A": {"type": "integer"},
        "B": {"anyOf": [{"type": "string", "enum": ["x"]}, {"type": "null"}]},
        "C": {"type": "object", "additionalProperties": {"type": "boolean"}}}});
    let document = Document(json!({"Thing": thing}));
    let schema = json!({"type": "array", "items": {"$ref": "#/Thing"}});
    for (value, expected) in [
        (json!({"A": 1, "B": null, "C": {"any": true}}), ""),
        (json!({}), "v[].A is missing"),
        (json!({"A": 1.5}), "v[].A is not of type integer"),
        (json!({"A": 1, "B": "y"}), "v[].B may not be \"y\"; v[].B is not of type null"),
        (json!({"A": 1, "C": {"any": 1}}), "v[].C.any is not of type boolean"),
        (json!({"A": 1, "D": 1}), "v[].D is not described"),
    ] {
        assert_eq!(document.mistakes(&schema, &json!([value]), "v").join("; "), expected);
    }
}
