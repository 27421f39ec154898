//! Writes the reference page from the OpenAPI document.

use serde_json::Value;

use super::document::{Document, Operation, fields, items, text};

const HEAD: &str = "# HTTP API

<!-- Generated from agent/src/http/openapi/. `UPDATE=1 cargo test --test api reference` rewrites it. -->
";

/// Returns the page as Markdown.
pub(super) fn page(document: &Document) -> String {
    let root = &document.0;
    let mut lines = vec![HEAD.to_owned(), format!("{}\n", text(&root["info"]["description"]))];
    let titles = items(&root["tags"]).map(|tag| text(&tag["name"]));
    for title in ["Shared parameters"].into_iter().chain(titles).chain(["Objects"]) {
        lines.push(format!("- {}", link(title)));
    }

    lines.push("\n## Shared parameters\n".to_owned());
    lines.push("Each request lists those that it takes. A flag needs no value.\n".to_owned());
    lines.push("| parameter | type | meaning |\n|---|---|---|".to_owned());
    for (name, parameter) in fields(&root["components"]["parameters"]) {
        lines.push(row(&format!("`{name}`"), &parameter["schema"], &parameter["description"]));
    }

    let operations = document.operations();
    for tag in items(&root["tags"]) {
        lines.push(format!("\n## {}\n\n{}", text(&tag["name"]), text(&tag["description"])));
        let own = operations.iter().filter(|each| each.description["tags"][0] == tag["name"]);
        lines.extend(own.flat_map(|operation| request(document, operation)));
    }

    lines.push("\n## Objects\n\nFields in bold are required: requests must have them, and responses always do.".to_owned());
    let mut objects: Vec<_> = fields(&root["components"]["schemas"]).collect();
    objects.sort_by_key(|(name, _)| name.to_lowercase());
    lines.extend(objects.into_iter().flat_map(|(name, schema)| object(name, schema)));
    lines.join("\n") + "\n"
}

fn request(document: &Document, operation: &Operation<'_>) -> Vec<String> {
    let Operation { name, description } = operation;
    let mut lines = vec![
        format!("\n### `{name}`\n\n{}\n", text(&description["summary"])),
        format!("- Permission: {}", text(&description["x-permission"])),
    ];
    let mut shared = Vec::new();
    for parameter in items(&description["parameters"]) {
        let name = text(&document.resolve(parameter)["name"]);
        if parameter["$ref"].is_string() {
            shared.push(format!("`{name}`"));
        } else if parameter["in"] == "query" {
            let required = if parameter["required"] == true { ", required" } else { "" };
            let (kind, meaning) = (kind(&parameter["schema"]), text(&parameter["description"]));
            lines.push(format!("- `?{name}` ({kind}{required}): {meaning}"));
        }
    }
    if !shared.is_empty() {
        lines.push(format!("- Shared parameters: {}", shared.join(", ")));
    }
    if let Some(body) = description.get("requestBody") {
        let optional = if body["required"] == true { "" } else { " (optional)" };
        lines.push(format!("- Body{optional}: {}", content(body)));
    }
    for (status, response) in fields(&description["responses"]) {
        // A response without a text of its own has the name of its status, which is no sentence.
        let meaning = text(&response["description"]);
        if meaning.ends_with('.') {
            lines.push(format!("- Status {status}: {}. {meaning}", content(response)));
        } else if status != "default" {
            lines.push(format!("- Status {status}: {}", content(response)));
        }
    }
    lines
}

/// Returns the section of an object. Neighbours with the same type and meaning share a row.
fn object(name: &str, schema: &Value) -> Vec<String> {
    let mut lines = vec![
        format!("\n### {name}\n\n{}\n", text(&schema["description"])),
        "| field | type | meaning |\n|---|---|---|".to_owned(),
    ];
    let label = |name: &str| match items(&schema["required"]).any(|each| text(each) == name) {
        true => format!("**`{name}`**"),
        false => format!("`{name}`"),
    };
    let all: Vec<_> = fields(&schema["properties"]).collect();
    for group in all.chunk_by(|one, next| one.1 == next.1) {
        let names: Vec<String> = group.iter().map(|(name, _)| label(name.as_str())).collect();
        lines.push(row(&names.join(", "), group[0].1, &group[0].1["description"]));
    }
    if let Some(others) = schema.get("additionalProperties") {
        lines.push(row("others", others, &others["description"]));
    }
    lines
}

fn row(names: &str, schema: &Value, meaning: &Value) -> String {
    format!("| {names} | {} | {} |", kind(schema), text(meaning))
}

/// Names the possible bodies of a request or response.
fn content(message: &Value) -> String {
    let each = fields(&message["content"]).map(|(media_type, media)| match media_type.as_str() {
        "application/json" => kind(&media["schema"]),
        "application/octet-stream" => "bytes".to_owned(),
        other => format!("`{other}`"),
    });
    let each: Vec<String> = each.collect();
    if each.is_empty() { "no body".to_owned() } else { each.join(" or ") }
}

/// Names the type of a schema.
fn kind(schema: &Value) -> String {
    if let Some((_, name)) = text(&schema["$ref"]).rsplit_once('/') {
        return link(name);
    }
    if let Some(choices) = schema["anyOf"].as_array() {
        return choices.iter().map(kind).collect::<Vec<_>>().join(" or ");
    }
    if let Some(values) = schema.get("additionalProperties") {
        return format!("map of {}", kind(values));
    }
    let words: Vec<String> =
        items(&schema["enum"]).map(|word| format!("`{}`", text(word))).collect();
    match (text(&schema["type"]), text(&schema["format"])) {
        ("array", _) => format!("list of {}", kind(&schema["items"])),
        ("boolean", _) if !words.is_empty() => "flag".to_owned(),
        _ if !words.is_empty() => words.join(", "),
        _ if schema["contentEncoding"] == "base64" => "base64".to_owned(),
        (_, "go-duration") => "duration".to_owned(),
        (_, "date-time") => "time".to_owned(),
        ("", _) => "any".to_owned(),
        (other, _) => other.to_owned(),
    }
}

fn link(heading: &str) -> String {
    format!("[{heading}](#{})", heading.to_lowercase().replace(',', "").replace(' ', "-"))
}
