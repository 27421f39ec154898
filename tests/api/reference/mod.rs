//! Compares the OpenAPI document of a real agent with the agent's behaviour, and with the reference
//! page. `UPDATE=1` rewrites the page.

mod document;
mod page;
mod requests;

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;
use support::http::Answer;
use support::{Muster, Network, http};

use self::document::{Document, Operation, fields, items, text};
use self::requests::VARIANTS;
use crate::permissions::requests::{ONLY_REFUSED, REQUESTS, STATUSES};
use crate::permissions::{ROOT, Setup};

const PAGE: &str = "docs/reference/api.md";

/// Shared parameters, each with a query that fails if and only if the handler reads the parameter.
const REFUSED_QUERIES: [(&str, &str); 3] =
    [("dc", "dc=nowhere"), ("filter", "filter=%28"), ("consistent", "stale&consistent")];

/// Fetches the document without a token. The agent refuses to build it if a route has no
/// description, or a description no route.
fn fetch(muster: &Muster) -> Document {
    let answer = http(&muster.address(), "GET", "/v1/openapi.json", b"").expect("a response");
    assert_eq!(answer.status, 200, "see agent/src/http/openapi/README.md:\n{}", answer.text());
    Document(answer.json())
}

/// Collects the targets of all `$ref`s within a value.
fn links<'a>(value: &'a Value, found: &mut BTreeSet<&'a str>) {
    found.extend(value["$ref"].as_str());
    for inner in items(value).chain(fields(value).map(|(_, field)| field)) {
        links(inner, found);
    }
}

#[test]
fn every_route_is_described_and_the_page_is_current() {
    let dir = tempfile::tempdir().expect("a directory");
    let muster = Muster::dev(dir.path(), &Network::new().ip(1), &[]);
    muster.wait_for_leader();
    let document = fetch(&muster);

    let (mut used, mut defined) = (BTreeSet::new(), BTreeSet::new());
    links(&document.0, &mut used);
    for (section, all) in fields(&document.0["components"]) {
        if section != "securitySchemes" {
            defined.extend(fields(all).map(|(name, _)| format!("#/components/{section}/{name}")));
        }
    }
    let used: BTreeSet<String> = used.into_iter().map(str::to_owned).collect();
    let odd: Vec<_> = used.symmetric_difference(&defined).collect();
    assert!(odd.is_empty(), "not defined, or not used: {odd:?}");

    let (path, current) = (Path::new(env!("CARGO_MANIFEST_DIR")).join(PAGE), page::page(&document));
    if crate::golden::asked("UPDATE").is_some() {
        std::fs::write(&path, &current).expect("written");
    }
    let stored = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(stored == current, "{PAGE} is out of date: run this test with UPDATE=1");
}

/// Returns whether an operation has a query parameter.
fn takes(document: &Document, operation: &Operation<'_>, name: &str) -> bool {
    let mut all = items(&operation.description["parameters"]).map(|each| document.resolve(each));
    all.any(|parameter| parameter["in"] == "query" && text(&parameter["name"]) == name)
}

/// Returns the ways in which a request differs from its description.
fn request_mistakes(
    document: &Document,
    operation: &Operation<'_>,
    target: &str,
    body: &str,
) -> Vec<String> {
    let query = target.split_once('?').into_iter().flat_map(|(_, query)| query.split('&'));
    let names = query.filter_map(|pair| pair.split('=').next());
    let unknown = names.filter(|name| !takes(document, operation, name));
    let mut wrong: Vec<String> = unknown.map(|name| format!("?{name} is not described")).collect();
    let described = &operation.description["requestBody"];
    if body.is_empty() {
        if described["required"] == true {
            wrong.push("the body is not required".to_owned());
        }
    } else if described.is_null() {
        wrong.push("the body is not described".to_owned());
    } else if let Some(media) = described["content"].get("application/json") {
        let value: Value = serde_json::from_str(body).expect(body);
        wrong.extend(document.mistakes(&media["schema"], &value, "request"));
    }
    wrong
}

/// Returns the ways in which a response differs from its description.
fn response_mistakes(
    document: &Document,
    operation: &Operation<'_>,
    answer: &Answer,
) -> Vec<String> {
    let (responses, status) = (&operation.description["responses"], answer.status);
    let response = match responses.get(status.to_string()) {
        Some(response) => response,
        None if status >= 400 => document.resolve(&responses["default"]),
        None => return vec![format!("status {status} is not described")],
    };
    let absent = fields(&response["headers"]).filter(|(name, _)| answer.header(name).is_empty());
    let mut wrong: Vec<String> = absent.map(|(name, _)| format!("{name} is missing")).collect();
    let media_type = answer.header("Content-Type").split(';').next().unwrap_or_default();
    match response["content"].get(media_type) {
        None if answer.body.is_empty() && response["content"].is_null() => {}
        None => wrong.push(format!("status {status} with {media_type:?} is not described")),
        Some(media) if media_type == "application/json" => match answer.try_json() {
            Ok(value) => wrong.extend(document.mistakes(&media["schema"], &value, "response")),
            Err(error) => wrong.push(error),
        },
        Some(_) => {}
    }
    wrong
}

/// Repeats a successful read with bad values of shared parameters. Returns the parameters for which
/// the document is wrong about whether the handler reads them.
fn parameter_mistakes(
    setup: &Setup,
    document: &Document,
    operation: &Operation<'_>,
    target: &str,
) -> Vec<String> {
    let separator = if target.contains('?') { '&' } else { '?' };
    let mut wrong = Vec::new();
    for (name, query) in REFUSED_QUERIES {
        let status = setup.send(ROOT, "GET", &format!("{target}{separator}{query}"), b"").status;
        let is_listed = takes(document, operation, name);
        if is_listed != matches!(status, 400 | 500) {
            wrong.push(format!("?{query} gets status {status}; is {name} listed: {is_listed}"));
        }
    }
    wrong
}

#[test]
fn requests_and_responses_match_the_document() {
    let mut setup = Setup::start();
    setup.create_objects();
    let document = fetch(&setup.muster);
    let mut wrong = BTreeSet::new();
    let mut unsent: BTreeSet<String> =
        document.operations().into_iter().map(|operation| operation.name).collect();
    let mut compare = |method: &str, target: &str, body: &str, answer: &Answer| {
        let operation = document.find(method, target);
        let operation = operation.unwrap_or_else(|| panic!("{method} {target} is not described"));
        let mut found = request_mistakes(&document, &operation, target, body);
        found.extend(response_mistakes(&document, &operation, answer));
        if method == "GET" && answer.status == 200 {
            found.extend(parameter_mistakes(&setup, &document, &operation, target));
        }
        wrong.extend(found.into_iter().map(|mistake| format!("{}: {mistake}", operation.name)));
        unsent.remove(&operation.name);
    };
    let mut failed = Vec::new();
    for &(status, request, body) in VARIANTS {
        let (method, target) = request.split_once(' ').expect(request);
        let (target, body) = (setup.fill(target, ROOT), setup.fill(body, ROOT));
        let answer = setup.send(ROOT, method, &target, body.as_bytes());
        if answer.status != status {
            failed.push(format!("{request}: status {}: {:.200}", answer.status, answer.text()));
        }
        compare(method, &target, &body, &answer);
    }
    for &(row, argument, body) in REQUESTS {
        // Requests that would not end, or would stop the agent, are sent without a token.
        let token = if ONLY_REFUSED.iter().any(|(name, _)| *name == row) { "" } else { ROOT };
        let (method, target) = setup.target(token, row, argument);
        let answer = setup.ask(token, (row, argument, body));
        // An error would match the document too, and leave the schema of the response unchecked.
        let may_fail = token.is_empty() || STATUSES.iter().any(|(name, _)| *name == row);
        if answer.status != 200 && !may_fail {
            failed.push(format!("{row}: status {}: {:.200}", answer.status, answer.text()));
        }
        compare(method, &target, &setup.fill(body, token), &answer);
    }
    wrong.extend(failed);
    wrong.extend(unsent.into_iter().map(|name| format!("{name}: no request was sent")));
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn no_write_for_another_datacenter_changes_ours() {
    let mut setup = Setup::start();
    setup.create_objects();

    let mut accepted = Vec::new();
    for &(row, argument, body) in REQUESTS.iter().filter(|(row, ..)| !row.starts_with("GET ")) {
        let (method, target) = setup.target(ROOT, row, argument);
        let separator = if target.contains('?') { '&' } else { '?' };
        let target = format!("{target}{separator}dc=nowhere");
        let body = if body == "$archive" { String::new() } else { setup.fill(body, ROOT) };

        let text = setup.send(ROOT, method, &target, body.as_bytes()).text();
        if !text.contains("No path to datacenter") && !text.contains("send it to an agent in") {
            accepted.push(row);
        }
    }
    // These change nothing, and have their method only for their body.
    let computations = [
        "POST /v1/agent/connect/authorize",
        "POST /v1/acl/templated-policy/preview/<name>",
        "POST /v1/internal/acl/explain",
        "POST /v1/internal/acl/check",
        "POST /v1/appconfig/check",
        "POST /v1/appconfig/properties",
        "POST /v1/appconfig/unpack",
    ];
    assert_eq!(accepted, computations);
}
