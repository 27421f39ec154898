//! Flags for templated policies.

use cmdline::flags::ParsedArgs;
use cmdline::{Failure, config_file};
use model::text::hcl;
use serde_json::{Map, Value, json};

use super::{pair, text_argument};

/// Returns the templated policies that two flags describe. `flag` is the name of the flag for a
/// single template, whose variables are set with `-var`. `file` is the name of the flag for a file
/// with several templates.
pub(super) fn from_flags(
    given: &ParsedArgs,
    flag: &str,
    file: &str,
) -> Result<Vec<Value>, Failure> {
    match (given.get(flag), given.get(file)) {
        (Some(_), Some(_)) => Err(format!("give either -{flag} or -{file}").into()),
        (Some(name), None) => Ok(vec![named(name, variables(given)?)]),
        (None, Some(path)) => from_file(path),
        (None, None) => Ok(Vec::new()),
    }
}

fn named(name: &str, variables: Map<String, Value>) -> Value {
    let mut policy = json!({ "TemplateName": name });
    if !variables.is_empty() {
        policy["TemplateVariables"] = variables.into();
    }
    policy
}

/// Returns the variables that `-var` sets, such as `name:api`.
fn variables(given: &ParsedArgs) -> Result<Map<String, Value>, Failure> {
    let parse = |text: &String| {
        let (name, value) = pair(text)
            .ok_or_else(|| format!("invalid value \"{text}\" for flag -var: use name:value"))?;
        Ok((name.to_ascii_lowercase(), value.into()))
    };
    given.list("var").iter().map(parse).collect()
}

/// Reads templates from a file in HCL or JSON, for example
/// `TemplatedPolicy "builtin/service" { Name = "api" }`.
fn from_file(path: &str) -> Result<Vec<Value>, Failure> {
    let argument = match path {
        "-" => "-".to_owned(),
        path => format!("@{}", path.strip_prefix('@').unwrap_or(path)),
    };
    let text = text_argument(&argument)?;
    parse(&text).map_err(|error| format!("{path}: {error}").into())
}

fn parse(text: &str) -> Result<Vec<Value>, String> {
    let root = match text.trim_start().starts_with('{') {
        true => config_file::text::parse(text)?,
        false => hcl::parse(text).map_err(|error| error.to_string())?.root.to_json(),
    };
    let mut policies = Vec::new();
    for (key, value) in root.as_object().into_iter().flatten() {
        let known = key.replace('_', "").to_ascii_lowercase();
        if !matches!(known.as_str(), "templatedpolicy" | "templatedpolicies") {
            return Err(format!("unknown key \"{key}\"; use TemplatedPolicy"));
        }
        for (name, body) in objects(value)?.into_iter().flatten() {
            for body in objects(body)? {
                policies.push(described(name, body)?);
            }
        }
    }
    match policies.is_empty() {
        true => Err("there is no TemplatedPolicy".to_owned()),
        false => Ok(policies),
    }
}

/// Returns the templated policy that a block describes: its variables and its datacenters.
fn described(name: &str, body: &Map<String, Value>) -> Result<Value, String> {
    let (mut variables, mut datacenters) = (Map::new(), None);
    for (key, value) in body {
        match key.to_ascii_lowercase().as_str() {
            "datacenters" if value.is_array() => datacenters = Some(value.clone()),
            key if value.is_string() => _ = variables.insert(key.to_owned(), value.clone()),
            _ => return Err(format!("{name}: {key} has a wrong type")),
        }
    }
    let mut policy = named(name, variables);
    if let Some(datacenters) = datacenters {
        policy["Datacenters"] = datacenters;
    }
    Ok(policy)
}

/// Returns the objects that a value contains. Repeated blocks are a list, and a single one is an
/// object.
fn objects<'a>(value: &'a Value) -> Result<Vec<&'a Map<String, Value>>, String> {
    let object = |item: &'a Value| {
        item.as_object().ok_or_else(|| "expected TemplatedPolicy \"name\" { … }".to_owned())
    };
    match value {
        Value::Array(items) => items.iter().map(object).collect(),
        item => Ok(vec![object(item)?]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn templates_are_read_from_hcl_and_json() {
        let wanted = [
            json!({"TemplateName": "builtin/service", "TemplateVariables": {"name": "api"}}),
            json!({"TemplateName": "builtin/service", "TemplateVariables": {"name": "web"},
                "Datacenters": ["dc1"]}),
            json!({"TemplateName": "builtin/dns"}),
        ];
        for text in [
            "TemplatedPolicy \"builtin/service\" { Name = \"api\" }\n\
             TemplatedPolicy \"builtin/service\" { Name = \"web\" Datacenters = [\"dc1\"] }\n\
             TemplatedPolicy \"builtin/dns\" {}",
            r#"{"TemplatedPolicies": {"builtin/service": [{"name": "api"},
                {"name": "web", "datacenters": ["dc1"]}], "builtin/dns": {}}}"#,
        ] {
            assert_eq!(parse(text).expect(text), wanted);
        }
        for text in
            ["", "{}", "Foo \"a\" {}", "TemplatedPolicy = 1", "TemplatedPolicy \"a\" { b = 1 }"]
        {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
