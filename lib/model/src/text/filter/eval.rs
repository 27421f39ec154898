//! Checks a parsed expression against a schema and evaluates it.

use std::borrow::Cow;

use super::FilterError;
use super::parse::{FilterOperator, ParsedExpression, parse};
use super::record::{AddressRecord, FieldValue, FilterRecord};
use super::schema::{FieldType, FilterSchema};
use crate::catalog::ports::NamedPort;
use crate::text::regexp::{RegexBudget, RegexMatcher};
use crate::text::strconv::{parse_bool, parse_int};

/// A parsed expression that was checked against a type of records.
#[derive(Debug)]
pub struct Filter(Condition);

#[derive(Debug)]
enum Condition {
    Or(Vec<Condition>),
    And(Vec<Condition>),
    Not(Box<Condition>),
    Match { path: Vec<Step>, test: Test, negative: bool },
}

/// A part of a selector: the name of a field or key, and its type.
#[derive(Debug)]
struct Step {
    name: String,
    kind: &'static FieldType,
}

#[derive(Debug)]
enum Test {
    Text(String),
    Int(i64),
    Bool(bool),
    Contains(String),
    NotEmpty,
    Matches(RegexMatcher),
}

impl Filter {
    /// Parses an expression and checks it against the type of the records.
    pub fn compile(text: &str, schema: &'static FilterSchema) -> Result<Self, FilterError> {
        let parsed = parse(text)?;
        let mut budget = RegexBudget::new(parsed.regular_expressions());
        compile(parsed, schema, &mut budget).map(Self)
    }

    /// Whether the record matches the expression.
    pub fn matches(&self, record: &dyn FilterRecord) -> bool {
        self.0.holds(record)
    }

    /// Whether the expression selects this field, a part of it, or something that contains it.
    pub fn depends_on(&self, field: &[&str]) -> bool {
        self.0.depends_on(field)
    }
}

fn compile(
    parsed: ParsedExpression,
    schema: &'static FilterSchema,
    budget: &mut RegexBudget,
) -> Result<Condition, FilterError> {
    let mut all = |parts: Vec<ParsedExpression>| {
        parts.into_iter().map(|part| compile(part, schema, budget)).collect::<Result<Vec<_>, _>>()
    };
    match parsed {
        ParsedExpression::Or(parts) => all(parts).map(Condition::Or),
        ParsedExpression::And(parts) => all(parts).map(Condition::And),
        ParsedExpression::Not(inner) => {
            Ok(Condition::Not(Box::new(compile(*inner, schema, budget)?)))
        }
        ParsedExpression::Match { selector, operator, value } => {
            let path = resolve(&selector, schema)?;
            let kind = path.last().map_or(&FieldType::Text, |step| step.kind);
            let test = test(kind, operator, value, selector.join("."), budget)?;
            Ok(Condition::Match { path, test, negative: operator.negative() })
        }
    }
}

fn resolve(selector: &[String], schema: &'static FilterSchema) -> Result<Vec<Step>, FilterError> {
    let invalid = || FilterError::Selector(selector.join("."));
    let mut path: Vec<Step> = Vec::with_capacity(selector.len());
    for name in selector {
        let kind = match path.last().map(|step| step.kind) {
            None => schema.kind(name),
            Some(FieldType::Struct(schema) | FieldType::Structs(schema)) => schema.kind(name),
            Some(FieldType::Map(kind)) => Some(*kind),
            Some(_) => None,
        };
        path.push(Step { name: name.clone(), kind: kind.ok_or_else(invalid)? });
    }
    Ok(path)
}

fn test(
    kind: &FieldType,
    operator: FilterOperator,
    value: String,
    selector: String,
    budget: &mut RegexBudget,
) -> Result<Test, FilterError> {
    use FilterOperator::{Equal, In, IsEmpty, IsNotEmpty, Matches, NotEqual, NotIn, NotMatches};
    match (kind, operator) {
        (FieldType::Text, Equal | NotEqual) => Ok(Test::Text(value)),
        (FieldType::Int, Equal | NotEqual) => match parse_int(&value) {
            Ok(number) => Ok(Test::Int(number)),
            Err(why) => Err(FilterError::Coerce { value, selector, why }),
        },
        (FieldType::Bool, Equal | NotEqual) => match parse_bool(&value) {
            Ok(truth) => Ok(Test::Bool(truth)),
            Err(why) => Err(FilterError::Coerce { value, selector, why }),
        },
        (FieldType::Text | FieldType::Texts | FieldType::Map(_), In | NotIn) => {
            Ok(Test::Contains(value))
        }
        (
            FieldType::Text | FieldType::Texts | FieldType::Map(_) | FieldType::Structs(_),
            IsEmpty | IsNotEmpty,
        ) => Ok(Test::NotEmpty),
        (FieldType::Text, Matches | NotMatches) => {
            let compiled = budget.compile(&value);
            compiled.map(Test::Matches).map_err(|why| FilterError::Regex {
                expression: value,
                why: format!("error parsing regexp: {why}"),
            })
        }
        (_, operator) => Err(FilterError::Operator { operator: operator.name(), selector }),
    }
}

impl Condition {
    fn depends_on(&self, field: &[&str]) -> bool {
        match self {
            Condition::Or(parts) | Condition::And(parts) => {
                parts.iter().any(|part| part.depends_on(field))
            }
            Condition::Not(inner) => inner.depends_on(field),
            Condition::Match { path, .. } => {
                path.iter().zip(field).all(|(step, name)| step.name == *name)
            }
        }
    }

    fn holds(&self, record: &dyn FilterRecord) -> bool {
        match self {
            Condition::Or(parts) => parts.iter().any(|part| part.holds(record)),
            Condition::And(parts) => parts.iter().all(|part| part.holds(record)),
            Condition::Not(inner) => !inner.holds(record),
            Condition::Match { path, test, negative } => {
                let Some((first, rest)) = path.split_first() else { return false };
                walk(record.field(&first.name), first.kind, rest, &|value| {
                    holds(test, *negative, value)
                })
            }
        }
    }
}

/// Follows the path into the value, and applies the test `ask` to the value at the end of the path.
/// For a list of objects, it is sufficient that one of the objects passes the test.
fn walk(
    value: FieldValue<'_>,
    kind: &'static FieldType,
    path: &[Step],
    ask: &dyn Fn(&FieldValue<'_>) -> bool,
) -> bool {
    let Some((step, rest)) = path.split_first() else { return ask(&value) };
    let name = step.name.as_str();
    let entry = match value {
        FieldValue::Record(record) => return walk(record.field(name), step.kind, rest, ask),
        FieldValue::Records(list) => {
            return list.iter().any(|record| walk(record.field(name), step.kind, rest, ask));
        }
        FieldValue::Json(json) => {
            return walk_json(json, matches!(kind, FieldType::Structs(_)), step, rest, ask);
        }
        FieldValue::Map(Some(map)) => {
            map.get(name).map(|text| FieldValue::Text(Cow::Borrowed(text)))
        }
        FieldValue::Lists(map) => map.get(name).map(|list| FieldValue::Texts(list.as_slice())),
        FieldValue::Tags(tags) => tags.get(name).map(FieldValue::Text),
        FieldValue::Addresses(map) => {
            map.get(name).map(|address| FieldValue::Record(Box::new(AddressRecord(address))))
        }
        _ => None,
    };
    match entry {
        Some(entry) => walk(entry, step.kind, rest, ask),
        None => ask(&FieldValue::Missing),
    }
}

/// Follows a path into a JSON value. `list` says whether the schema has a list of objects at this
/// point.
fn walk_json(
    json: serde_json::Value,
    list: bool,
    step: &Step,
    rest: &[Step],
    ask: &dyn Fn(&FieldValue<'_>) -> bool,
) -> bool {
    use serde_json::Value as Json;
    match json {
        Json::Array(items) => items.into_iter().any(|item| walk_json(item, false, step, rest, ask)),
        _ if list => false,
        Json::Object(mut map) => {
            let found = map.remove(&step.name).unwrap_or(Json::Null);
            walk(of_json(found, step.kind), step.kind, rest, ask)
        }
        // The stored JSON omits an object whose fields all have default values.
        _ => walk(of_json(Json::Null, step.kind), step.kind, rest, ask),
    }
}

/// Converts a JSON value to the type of its field. A value that the JSON omits becomes the default
/// of that type.
pub(super) fn of_json(json: serde_json::Value, kind: &FieldType) -> FieldValue<'static> {
    use serde_json::Value as Json;
    match (kind, json) {
        (FieldType::Text, Json::String(text)) => FieldValue::Text(Cow::Owned(text)),
        (FieldType::Text, _) => FieldValue::Text(Cow::Borrowed("")),
        (FieldType::Int, json) => FieldValue::Int(json.as_i64().unwrap_or(0)),
        (FieldType::Bool, json) => FieldValue::Bool(json.as_bool().unwrap_or(false)),
        (_, json) => FieldValue::Json(json),
    }
}

/// Whether the value passes the test. `negative` inverts the result, so a missing value passes only
/// inverted tests.
fn holds(test: &Test, negative: bool, value: &FieldValue<'_>) -> bool {
    let positive = match (test, value) {
        (Test::Text(wanted), FieldValue::Text(text)) => text == wanted,
        (Test::Int(wanted), FieldValue::Int(number)) => number == wanted,
        (Test::Bool(wanted), FieldValue::Bool(truth)) => truth == wanted,
        (Test::Contains(part), FieldValue::Text(text)) => text.contains(part.as_str()),
        (Test::Contains(item), FieldValue::Texts(list)) => list.iter().any(|text| **text == **item),
        (Test::Contains(key), FieldValue::Map(map)) => {
            map.is_some_and(|map| map.contains_key(key.as_str()))
        }
        (Test::Contains(key), FieldValue::Lists(map)) => map.contains_key(key.as_str()),
        (Test::Contains(key), FieldValue::Tags(tags)) => tags.contains_key(key),
        (Test::Contains(key), FieldValue::Addresses(map)) => map.contains_key(key.as_str()),
        (Test::NotEmpty, FieldValue::Text(text)) => !text.is_empty(),
        (Test::NotEmpty, FieldValue::Texts(list)) => !list.is_empty(),
        (Test::NotEmpty, FieldValue::Map(map)) => map.is_some_and(|map| !map.is_empty()),
        (Test::NotEmpty, FieldValue::Lists(map)) => !map.is_empty(),
        (Test::NotEmpty, FieldValue::Tags(tags)) => !tags.is_empty(),
        (Test::NotEmpty, FieldValue::Addresses(map)) => {
            map.iter().any(|(tag, tagged)| NamedPort::decode(tag, tagged).is_none())
        }
        (Test::NotEmpty, FieldValue::Records(list)) => !list.is_empty(),
        (Test::NotEmpty, FieldValue::Json(json)) => {
            json.as_array().is_some_and(|list| !list.is_empty())
                || json.as_object().is_some_and(|map| !map.is_empty())
        }
        (Test::Matches(regex), FieldValue::Text(text)) => regex.is_match(&**text),
        _ => false,
    };
    positive != negative
}
