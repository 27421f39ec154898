//! `search`: finds services and files.

use client::BlockingClient;
use client::fields::{list, text};
use cmdline::flags::{Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, out, wants_json};
use serde_json::Value;

pub(crate) const COMMAND: Command = Command {
    name: "search",
    summary: "Finds services by name or address, and files by name, description, label or content.
It searches one namespace, and never the contents of secret files. The exit code is 1 if nothing is found.

    muster search 10.0.0.7
    muster search -kind=files jdbc:mysql://db-1",
    arguments: "[<text>]",
    flags: || {
        vec![
            flag("kind", Kind::Value, "Only services, or only files."),
            flag("label", Kind::Value, "Only files with this label."),
            flag("public", Kind::Bool, "Only public files."),
            flag("limit", Kind::Value, "Most results of each kind, up to 1000. Default 100."),
            FORMAT,
        ]
    },
    client: true,
    run,
};

fn run(given: &ParsedArgs) -> CommandResult {
    let (as_json, text) = (wants_json(given)?, given.rest.join(" "));
    if text.trim().is_empty() && given.get("label").is_none() && !given.is("public") {
        return Err("give the text to search for, -label or -public".into());
    }
    let mut query = vec![("q", text.as_str())];
    let flags = ["kind", "label", "public", "limit"];
    query.extend(flags.into_iter().filter_map(|name| Some((name, given.get(name)?))));
    let needs = [("service", ""), ("appconfig", "")];
    let response = BlockingClient::new(given)?.list(&needs, "/v1/search", &query)?;
    let results: Value = client::parse(&response.body)?;
    let lines = lines(&results);
    if as_json {
        out::value(&results);
    } else {
        out::lines(&lines);
    }
    if results["Truncated"] == true {
        out::error("warning: there are more results; narrow the search, or raise -limit");
    }
    let has_more = |kind, field: &str| list(&results, kind).iter().any(|it| it[field] == true);
    if has_more("Services", "MoreInstances") || has_more("Files", "MoreLines") {
        out::error("warning: only the first matches of each service and file are shown");
    }
    if results["TimedOut"] == true {
        out::error("warning: the search took too long, so results may be missing; use -kind");
    }
    match lines.is_empty() {
        true => Err("nothing found in what the token may read; see -namespace and -token".into()),
        false => Ok(()),
    }
}

/// Returns a line for each instance and line that matches, or else for its service or file.
fn lines(results: &Value) -> Vec<String> {
    let mut lines = Vec::new();
    let mut add = |owner: String, details: Vec<String>| match details.is_empty() {
        true => lines.push(owner),
        false => lines.extend(details.iter().map(|detail| format!("{owner}{detail}"))),
    };
    for service in list(results, "Services") {
        let instance = |it: &Value| format!(": {} on {}", text(it, "Address"), text(it, "Node"));
        let instances = list(service, "Instances").iter().map(instance).collect();
        add(format!("service {}", text(service, "Name")), instances);
    }
    for file in list(results, "Files") {
        let line = |it: &Value| {
            let parts = ["Before", "Match", "After"].map(|part| text(it, part));
            format!(":{}: {}", it["Line"], parts.concat())
        };
        let variant = file["Variant"].as_str().map(|it| format!(" ({it})")).unwrap_or_default();
        let name = format!("file {}/{}{variant}", text(file, "App"), text(file, "Name"));
        add(name, list(file, "Lines").iter().map(line).collect());
    }
    lines
}
