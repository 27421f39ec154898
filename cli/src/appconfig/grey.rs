//! `appconfig grey set|list|end|promote`.

use archives::FileName;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, out};
use reqwest::Method;
use serde_json::{Map, Value, json};

use super::api::{self, AppConfigApi};
use super::arguments::{ContentArgument, FILE, arguments_and_optional, file_argument, only_file};
use super::watch::split_label;
use super::{CAS, COMMENT, FORCE, OVERRIDE, VARIANT, YES, confirm, display, will_ask};

const RULE: Flag = flag("rule", Kind::Value, "Id of the rule. Not needed if there is only one.");
static SET: &[Flag] = &[
    flag("label", Kind::List, "Select clients with this label, as name=value."),
    flag("address", Kind::List, "Select clients with this IP address, or in this network."),
    flag("app", Kind::List, "Select clients that describe themselves with this app."),
    flag("node", Kind::List, "Select clients that ask the agent of this node."),
    flag("percent", Kind::Value, "Select this share of the clients. Raising it removes none."),
    flag("any", Kind::Bool, "Select clients that match one of these options, instead of all."),
    flag("priority", Kind::Value, "Rules with a higher priority are tried first. Default 0."),
    flag("rule", Kind::Value, "Change this rule. What you do not give stays as it is."),
    COMMENT,
    FORCE,
    OVERRIDE,
    VARIANT,
    YES,
];

pub(super) const COMMANDS: [Command; 4] = [
    Command {
        name: "appconfig grey set",
        summary: "Gives some clients other content than the current release.
The content is an argument, @file, or - for stdin.

    muster appconfig grey set -label=canary=true shop/db.yml @db.yml
    muster appconfig grey set -percent=5 shop/db.yml @db.yml
    muster appconfig grey set -rule=r2 -percent=25 shop/db.yml",
        arguments: "<app>/<name> [<content>]",
        flags: || SET.to_vec(),
        client: true,
        run: set,
    },
    Command {
        name: "appconfig grey list",
        summary: "Lists the grey rules of a file, in the order in which they are tried.",
        arguments: FILE,
        flags: || vec![VARIANT, FORMAT],
        client: true,
        run: |given| {
            let rules = rules(&AppConfigApi::new(given)?, &only_file(given)?)?;
            let columns = ["ID", "Release", "Priority", "Clients", "Comment"];
            display::list(given, rules, &columns, |rule| rule["Clients"] = clients(rule).into())
        },
    },
    Command {
        name: "appconfig grey end",
        summary: "Ends a grey rule, which returns its clients to the current release.",
        arguments: FILE,
        flags: || vec![RULE, VARIANT, YES],
        client: true,
        run: end,
    },
    Command {
        name: "appconfig grey promote",
        summary: "Publishes the content of a grey rule for all clients, and ends the rule.",
        arguments: FILE,
        flags: || vec![RULE, COMMENT, CAS, VARIANT, YES],
        client: true,
        run: promote,
    },
];

/// Returns the rules of a file, or the one that `-rule` names.
pub(super) fn rules(api: &AppConfigApi, file: &FileName) -> Result<Vec<Value>, Failure> {
    api::json(api.call_file(Method::GET, ("grey", file), &api.flags(&["rule"]), None)?)
}

/// Returns the rule that `-rule` names, or else the only one.
fn selected_rule(api: &AppConfigApi, file: &FileName) -> Result<Value, Failure> {
    match <[Value; 1]>::try_from(rules(api, file)?) {
        Ok([rule]) => Ok(rule),
        Err(rules) if rules.is_empty() => Err(format!("{file} has no grey rule").into()),
        Err(rules) => {
            let ids: Vec<String> = rules.iter().map(|rule| display::text(&rule["ID"])).collect();
            Err(format!("{file} has the rules {}; choose one with -rule", ids.join(", ")).into())
        }
    }
}

/// Describes the conditions of a rule, such as `label canary=true or 5 %`.
fn clients(rule: &Value) -> String {
    let describe = |condition: &Value| {
        let mut parts = Vec::new();
        for (field, before, after) in [
            ("Labels", "label ", ""),
            ("Addresses", "address ", ""),
            ("Apps", "app ", ""),
            ("Nodes", "node ", ""),
            ("Percent", "", " %"),
        ] {
            let percent = condition[field].as_f64().map(|percent| percent.to_string());
            let text = percent.unwrap_or_else(|| display::text(&condition[field]));
            parts.extend((!text.is_empty()).then(|| format!("{before}{text}{after}")));
        }
        parts.join(" and ")
    };
    let conditions = rule["Match"].as_array().into_iter().flatten();
    conditions.map(describe).collect::<Vec<_>>().join(" or ")
}

/// Returns the parts of a condition that the flags describe, each with its field.
fn parts(given: &ParsedArgs) -> Result<Vec<(&'static str, Value)>, Failure> {
    let mut parts = Vec::new();
    let mut labels = Map::new();
    for label in given.list("label") {
        let (name, value) = split_label(label)?;
        if let Value::Array(values) = labels.entry(name).or_insert_with(|| json!([])) {
            values.push(value.into());
        }
    }
    parts.extend((!labels.is_empty()).then_some(("Labels", Value::Object(labels))));
    for (flag, field) in [("address", "Addresses"), ("app", "Apps"), ("node", "Nodes")] {
        parts.extend((!given.list(flag).is_empty()).then(|| (field, json!(given.list(flag)))));
    }
    if let Some(text) = given.get("percent") {
        let percent = text.trim_end_matches('%').parse::<f64>().ok();
        let Some(percent) = percent.filter(|percent| (0.0..=100.0).contains(percent)) else {
            return Err(format!("invalid value \"{text}\" for flag -percent: use 0 to 100").into());
        };
        parts.push(("Percent", json!(percent)));
    }
    Ok(parts)
}

/// Puts a part into the conditions of a rule. It replaces a part of its kind, so that raising the
/// percentage of a rule leaves its other parts alone.
fn merge(conditions: &mut Vec<Value>, field: &str, part: Value, is_alternative: bool) {
    let has_part = |condition: &Value| !display::text(&condition[field]).is_empty();
    if conditions.iter().any(has_part) {
        let having = conditions.iter_mut().filter(|condition| has_part(condition));
        having.for_each(|condition| condition[field] = part.clone());
    } else if is_alternative || conditions.is_empty() {
        conditions.push(json!({field: part}));
    } else {
        conditions.iter_mut().for_each(|condition| condition[field] = part.clone());
    }
}

fn set(given: &ParsedArgs) -> CommandResult {
    let ([file], content) = arguments_and_optional(given, [FILE])?;
    let (file, content) =
        (file_argument(given, file)?, content.map(ContentArgument::read).transpose()?);
    content.iter().try_for_each(|content| content.confirm_if_doubtful(given))?;
    let api = AppConfigApi::new(given)?;
    let old = match (given.get("rule"), &content) {
        (Some(_), _) => selected_rule(&api, &file)?,
        (None, Some(_)) => Value::Null,
        (None, None) => return Err("a new rule needs a content; to change one, give -rule".into()),
    };
    let mut conditions = old["Match"].as_array().cloned().unwrap_or_default();
    for (field, part) in parts(given)? {
        merge(&mut conditions, field, part, given.is("any"));
    }
    if conditions.is_empty() {
        return Err("select the clients with -label, -address, -app, -node or -percent".into());
    }
    let priority = match given.get("priority") {
        Some(text) => text.parse::<i64>().map_err(|_| "the priority must be a whole number")?,
        None => old["Priority"].as_i64().unwrap_or(0),
    };
    let comment = given.get("comment").or(old["Comment"].as_str()).unwrap_or_default();
    let mut rule = json!({"Match": conditions, "Priority": priority, "Comment": comment});
    if let Some(content) = &content {
        rule["ContentBase64"] = STANDARD.encode(&content.bytes).into();
    }
    let (query, body) = (api.flags(&["rule", "force"]), rule.to_string().into_bytes());
    let response = api.call_file(Method::PUT, ("grey", &file), &query, Some(body))?;
    let label = content.map(|content| content.label(&file)).unwrap_or_default();
    let outcome = api.outcome(response, &file, &label)?;
    let (id, release) = (display::text(&outcome["Rule"]), &outcome["Release"]);
    out::line(format!("Rule {id} gives release {release} of {file} to: {}", clients(&rule)));
    display::warnings(&outcome);
    Ok(())
}

fn end(given: &ParsedArgs) -> CommandResult {
    let file = only_file(given)?;
    let api = AppConfigApi::new(given)?;
    let rule = selected_rule(&api, &file)?;
    let id = display::text(&rule["ID"]);
    confirm(given, &format!("End rule {id} of {file} ({})?", clients(&rule)))?;
    end_rule(&api, &file, &id)
}

pub(super) fn end_rule(api: &AppConfigApi, file: &FileName, id: &str) -> CommandResult {
    api::body(api.call_file(Method::DELETE, ("grey", file), &[("rule", id)], None)?)?;
    out::line(format!("Ended rule {id} of {file}"));
    Ok(())
}

fn promote(given: &ParsedArgs) -> CommandResult {
    let file = only_file(given)?;
    let api = AppConfigApi::new(given)?;
    let (rule, current) = (selected_rule(&api, &file)?, api.existing(&file)?.release);
    let id = display::text(&rule["ID"]);
    if rule["Release"].as_u64() < Some(current) && given.get("cas").is_none() {
        let diff = api.advice(&format!("diff -to=rule:{id}"), &file);
        let promote = api.advice(&format!("grey promote -rule={id} -cas={current}"), &file);
        out::errors([
            format!("Release {current} of {file} is newer than rule {id}."),
            format!("See what it would undo:  {diff}"),
            format!("Promote it anyway:       {promote}"),
        ]);
        return Err("nothing was promoted".into());
    }
    if will_ask(given) {
        let query = [("to", &*format!("rule:{id}"))];
        // A token may promote a secret file without the right to read it.
        if let Ok(lines) = api::body(api.call_file(Method::GET, ("diff", &file), &query, None)?) {
            display::lines(&lines);
        }
        confirm(given, &format!("Publish the content of rule {id} for all clients of {file}?"))?;
    }
    let mut query = api.flags(&["cas"]);
    query.push(("rule", &id));
    let response = api.call_file(Method::PUT, ("promote", &file), &query, None)?;
    let done = format!("Promoted rule {id} of {file}");
    display::outcome(&file, &api.outcome(response, &file, "")?, &done);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changing_one_part_of_a_rule_keeps_the_others() {
        let mut conditions = Vec::new();
        for (field, part, is_alternative, expected) in [
            ("Labels", json!({"zone": ["a", "b"]}), false, "label zone=a,b"),
            ("Percent", json!(5.0), false, "label zone=a,b and 5 %"),
            ("Nodes", json!(["n1"]), true, "label zone=a,b and 5 % or node n1"),
            ("Percent", json!(12.5), false, "label zone=a,b and 12.5 % or node n1"),
        ] {
            merge(&mut conditions, field, part, is_alternative);
            assert_eq!(clients(&json!({"Match": conditions})), expected);
        }
    }
}
