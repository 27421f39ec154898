//! `/v1/internal/acl/check`: reads the rules of a policy as the servers would, for editors and for
//! pages that describe a policy in words.

use model::acl::{PolicyRules, RulesError};
use model::api::json::Json;
use model::text::encoding;

use crate::http::call::Call;
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::{JSON_BODY_MAX, Route};

pub(super) fn routes() -> Vec<Route> {
    let route = Route::query("/v1/internal/acl/check", check).body_max(JSON_BODY_MAX);
    vec![route.needs(RoutePermission::ByHandler).in_any_namespace()]
}

async fn check(call: Call) -> Result<ApiResponse, ApiError> {
    call.caller().await?;
    let body = call.bytes()?;
    let is_stored = call.params.is_on("stored")?;
    let json = call.computed(move || {
        encoding::decode(&body).map(|text| checked(&text, is_stored)).map_err(ApiError::BadRequest)
    });
    json.await?.map(ApiResponse::json)
}

fn checked(text: &str, is_stored: bool) -> Vec<u8> {
    let parsed = match is_stored {
        true => PolicyRules::parse_stored(text).map(|rules| (rules, Vec::new())),
        false => PolicyRules::parse_with_warnings(text),
    };
    let error = parsed.as_ref().err().map(|error| match error {
        RulesError::Syntax(message) => located(message),
        RulesError::Level { rule, name, found } => {
            (place_of_level(text, rule, name.as_deref(), found), error.to_string())
        }
    });
    let (rules, warnings) = parsed.unwrap_or_default();
    let problem = |json: &mut Json, ((line, column), text): (Place, String)| {
        json.object(|fields| {
            fields.number("Line", line as u64);
            fields.number("Column", column as u64);
            fields.text("Text", &text);
        });
    };
    Json::build_object(|fields| {
        fields.name("Problems").array(error, problem);
        fields.name("Warnings").array(warnings.iter().map(|warning| located(warning)), problem);
        fields.name("Homes").texts(rules.home_marks());
        fields.name("Rules").array(rules.list(), |json, rule| {
            json.object(|fields| {
                fields.text("Resource", rule.resource.word());
                fields.text("Name", rule.name);
                fields.bool("Prefix", rule.prefix);
                fields.text("Level", rule.level.word());
                if let Some((namespace, is_prefix)) = rule.namespace {
                    fields.text("Namespace", namespace);
                    fields.bool("NamespacePrefix", is_prefix);
                }
            });
        });
    })
}

/// A line and a column, counted from 1. Each is 0 if it is unknown.
type Place = (usize, usize);

/// Separates a message from its place. Messages about HCL begin with `line 3: `, and those about
/// JSON end with ` at line 3 column 7`.
fn located(message: &str) -> (Place, String) {
    let hcl = || {
        let (line, text) = message.strip_prefix("line ")?.split_once(": ")?;
        Some(((line.parse().ok()?, 0), text))
    };
    let json = || {
        let (text, place) = message.rsplit_once(" at line ")?;
        let (line, column) = place.split_once(" column ")?;
        Some(((line.parse().ok()?, column.parse().ok()?), text))
    };
    let (place, text): (Place, &str) = hcl().or_else(json).unwrap_or(((0, 0), message));
    (place, text.to_owned())
}

/// Finds an invalid level, because parsed rules have no places: the first `found` after the first
/// `rule` and `name`. If the level is missing, returns the place of the name.
fn place_of_level(text: &str, rule: &str, name: Option<&str>, found: &str) -> Place {
    let level = Some(found).filter(|found| !found.is_empty());
    let quoted = [name, level].into_iter().flatten().map(|word| format!("\"{word}\""));
    let mut at = text.find(rule).unwrap_or(0);
    for word in quoted {
        let Some(offset) = text.get(at..).and_then(|rest| rest.find(&word)) else { return (0, 0) };
        at += offset;
    }
    let lines = text.get(..at).unwrap_or_default().split('\n');
    lines.fold((0, 0), |(line, _), before| (line + 1, before.chars().count() + 1))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn check(text: &str, is_stored: bool) -> Value {
        serde_json::from_slice(&checked(text, is_stored)).expect("JSON")
    }

    #[test]
    fn problems_have_their_place() {
        for (text, line, column) in [
            ("acl = \"read\"\nkey \"a\" {\n", 2, 0),
            ("{\"acl\": \"read\",\n \"key\" 1}", 2, 8),
            ("key \"a\" { policy = \"read\" }\r\nkey \"b\" {\r\n  policy = \"wirte\"\r\n}", 3, 12),
            ("\n\nnode \"\u{e9}\" {}", 3, 6),
            ("operator = \"list\"", 1, 12),
        ] {
            let found = check(text, false);
            let problem = &found["Problems"][0];
            assert_eq!((&problem["Line"], &problem["Column"]), (&json!(line), &json!(column)));
            assert_eq!(found["Rules"], json!([]), "{text}");
        }
    }

    #[test]
    fn rules_and_warnings_are_listed() {
        let text = "namespace \"dev\" { key_prefix \"a/\" { policy = \"list\" } }\nkye = \"x\"";
        let rule = json!({"Resource": "key", "Name": "a/", "Prefix": true, "Level": "list",
            "Namespace": "dev", "NamespacePrefix": false});
        let found = check(text, false);
        assert_eq!((&found["Rules"], &found["Warnings"][0]["Line"]), (&json!([rule]), &json!(2)));
        let repeated = "acl = \"read\"\nacl = \"deny\"";
        assert_eq!(check(repeated, false)["Problems"][0]["Line"], 2);
        assert_eq!(check(repeated, true)["Rules"][0]["Level"], "deny");
    }
}
