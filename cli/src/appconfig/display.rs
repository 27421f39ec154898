//! Prints what the configuration centre returns.

use archives::FileName;
use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, out, wants_json};
use serde_json::Value;

use crate::all_datacenters::TableRows;
use crate::session::or_hyphen;

/// Number of digits of a hash in a table.
const HASH_DIGITS: usize = 12;

/// Returns a value for people: a text without quotes, and the items of a list with commas.
pub(super) fn text(value: &Value) -> String {
    let joined = |items: Vec<String>| items.join(",");
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => joined(items.iter().map(text).collect()),
        Value::Object(fields) => {
            joined(fields.iter().map(|(name, value)| format!("{name}={}", text(value))).collect())
        }
        other => other.to_string(),
    }
}

/// Returns a value that counts something.
pub(super) fn number(value: &Value) -> usize {
    value.as_u64().and_then(|number| number.try_into().ok()).unwrap_or(0)
}

/// Returns a number with its noun, such as `1 file` or `2 files`.
pub(super) fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Prints a list as JSON or as a table. Each column shows the field with its title, after `adapt`
/// has added or changed fields of the item.
pub(super) fn list(
    given: &ParsedArgs,
    items: Vec<Value>,
    columns: &[&str],
    adapt: fn(&mut Value),
) -> CommandResult {
    if wants_json(given)? {
        out::value(&Value::Array(items));
    } else if !items.is_empty() {
        out::print_table(columns, rows(&items, columns, adapt));
    }
    Ok(())
}

/// Returns the rows of the table that [`list`] prints.
pub(super) fn rows(items: &[Value], columns: &[&str], adapt: fn(&mut Value)) -> TableRows {
    let row = |mut item: Value| {
        adapt(&mut item);
        columns.iter().map(|field| or_hyphen(text(&item[*field]))).collect()
    };
    items.iter().filter(|item| item.is_object()).cloned().map(row).collect()
}

/// Returns the hash of a file or a release, if datacenters can be compared by it. That of a secret
/// depends on a key of the servers.
pub(super) fn comparable_hash(entry: &Value) -> Option<&str> {
    let has_none = entry["Secret"] == true || entry["Deleted"] == true || entry["Kind"] == "delete";
    entry["Hash"].as_str().filter(|hash| !has_none && hash.contains(|digit| digit != '0'))
}

/// Shortens the field `Hash` of an item for a table.
pub(super) fn shorten_hash(item: &mut Value) {
    item["Hash"] = comparable_hash(item).and_then(|hash| hash.get(..HASH_DIGITS)).into();
}

/// Prints the fields of an object, one in each line.
pub(super) fn fields(object: &Value, names: &[&str]) {
    let row = |name: &&str| vec![(*name).to_owned(), or_hyphen(text(&object[*name]))];
    out::lines(out::table(&names.iter().map(row).collect::<Vec<_>>()));
}

/// Prints a text line by line, with escapes for all that could act on a terminal.
pub(super) fn lines(bytes: &[u8]) {
    out::lines(String::from_utf8_lossy(bytes).lines());
}

/// Prints a problem in the form that editors understand.
pub(super) fn problem(label: &str, line: u64, column: u64, text: &str) {
    out::error(format!("{label}:{line}:{column}: {text}"));
}

/// Prints the problems that an agent has returned.
pub(super) fn problems(label: &str, problems: &Value) {
    for found in problems.as_array().into_iter().flatten() {
        let number = |field: &str| found[field].as_u64().unwrap_or(0);
        problem(label, number("Line"), number("Column"), &text(&found["Text"]));
    }
}

/// Prints the outcome of a change of one file. `done` says what the new release has done.
pub(super) fn outcome(file: &FileName, outcome: &Value, done: &str) {
    let release = &outcome["Release"];
    out::line(match outcome["Changed"] == true {
        true => format!("{done} as release {release}"),
        false => format!("Nothing changed: {file} stays at release {release}"),
    });
    let rules = text(&outcome["Rules"]);
    if !rules.is_empty() {
        out::error(format!("warning: the clients of these grey rules keep their content: {rules}"));
    }
    warnings(outcome);
}

/// Prints the warnings in the response to a change.
pub(super) fn warnings(outcome: &Value) {
    for warning in outcome["Warnings"].as_array().into_iter().flatten() {
        out::error(format!("warning: {}", text(warning)));
    }
}

/// Prints the files that a batch has changed or would change, and returns their number. That can be
/// more than the agent lists.
pub(super) fn batch(outcome: &Value) -> usize {
    let mut changed = number(&outcome["Releases"]);
    for file in outcome["Files"].as_array().into_iter().flatten() {
        let name: FileName = serde_json::from_value(file.clone()).unwrap_or_default();
        if file["EndedRules"].is_array() {
            out::line(format!("{name}: end of the grey rules {}", text(&file["EndedRules"])));
            changed += usize::from(file["Changed"] != true);
        }
        if file["Changed"] == true {
            let remark = if file["Deleted"] == true { ", deleted" } else { "" };
            out::line(format!("{name}: release {}{remark}", file["Release"]));
        }
    }
    warnings(outcome);
    changed
}
